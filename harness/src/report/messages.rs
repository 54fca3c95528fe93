//! Formats the lines of a summary about messages: the groups that a history has, and how many messages its receivers
//! skipped.

use temblor_checkers::messaging::GroupCount;
use temblor_checkers::verdict::{Standing, Verdict};

use crate::host::text::{clipped, counted, wrap};

/// The most groups to name.
const GROUPS_MAX: usize = 8;
/// The most characters of a group's name.
const NAME_WIDTH: usize = 40;

/// The lines, each with its newline. Empty for a history without groups and gaps.
pub(crate) fn text(verdict: &Verdict) -> String {
    [groups(&verdict.groups), gaps(verdict)].into_iter().flatten().map(|line| wrap(&line, 2) + "\n").collect()
}

/// Lists the groups. Of many, the smallest are named, since a mistake in a pattern makes a small one.
fn groups(groups: &[GroupCount]) -> Option<String> {
    let has_sends = groups.iter().any(|group| group.sent > 0);
    let mut shown = Vec::from_iter(groups);
    if shown.len() > GROUPS_MAX {
        shown.sort_by_key(|group| group.sent.min(group.delivered));
        shown.truncate(GROUPS_MAX);
    }

    let each = shown.iter().map(|GroupCount { name, sent, delivered, .. }| {
        let counts = if has_sends { format!("{sent}/{delivered}") } else { delivered.to_string() };
        format!("{:?} {counts}", clipped(name, NAME_WIDTH))
    });
    let mut list = Vec::from_iter(each).join(", ");
    if groups.len() > shown.len() {
        list += &format!(" and {} more", groups.len() - shown.len());
    }
    let counts = if has_sends { "sent/delivered" } else { "delivered" };
    (!groups.is_empty()).then(|| format!("groups ({counts}): {list}"))
}

/// Counts the gaps that violate a promised FIFO order. That property counts every delivery after a gap.
fn gaps(verdict: &Verdict) -> Option<String> {
    let fifo = verdict.properties.iter().find(|property| property.property == "fifo-order")?;
    (verdict.gaps.count > 0 && fifo.standing == Standing::Promised && fifo.violations > 0).then(|| {
        let lost = counted(verdict.gaps.messages, "message", "messages");
        format!("receivers skipped {lost} for good, in {}", counted(verdict.gaps.count, "gap", "gaps"))
    })
}
