//! Determines which indexes of a replicated log a node got without applying each entry, and whether anybody reported
//! them.

use super::batches::Batches;
use super::{ApplyKind, ApplyReport};
use crate::ledger::Ledger;
use crate::op::Node;

/// The indexes through which a node has got its state without applying each entry: those of its snapshots, and the one
/// before the first report of each incarnation.
pub(crate) fn snapshot_indexes(reports: &[ApplyReport]) -> impl Iterator<Item = u64> {
    let incarnations = reports.split(|report| report.kind == ApplyKind::Start);
    let first_reports =
        incarnations.filter_map(|incarnation| incarnation.iter().find(|report| report.kind != ApplyKind::State));
    let snapshots = reports.iter().filter(|report| report.kind == ApplyKind::Snapshot).map(|report| report.index);
    first_reports.filter_map(|first| first.index.checked_sub(1)).chain(snapshots)
}

/// A node whose state covers an index that nobody has reported or passed over. That is a no-op, or an entry whose line
/// was lost.
pub(super) fn unreported(batches: &Batches, ledger: &Ledger) -> Option<Node> {
    // If no line can be missing, an index that nobody reported is a no-op.
    let may_lack_lines = ledger
        .nodes
        .iter()
        .any(|(node, state)| state.crashes + state.unprovoked_exits > 0 || ledger.logs.get(node).is_some());
    if !may_lack_lines && ledger.logs.gaps.is_empty() {
        return None;
    }

    // Collect the ranges of indexes whose content is known: those that a node applied, those that it jumped over, and
    // those before the first entry of a complete log.
    let mut known_ranges: Vec<(u64, u64)> = batches.all.iter().map(|batch| (batch.index, batch.index)).collect();
    known_ranges.dedup();
    known_ranges.extend(batches.jumps.iter().map(|jump| (jump.from.index + 1, jump.to.index)));
    for (node, reports) in &ledger.applied.nodes {
        if let Some(first) = reports.first()
            && first.kind != ApplyKind::Snapshot
            && !ledger.logs.may_lack_deliveries_before(*node, first.at.index)
            && ledger.logs.gaps.segment(*node, first.at.index) == 0
        {
            known_ranges.push((0, first.index));
        }
    }

    // Find the first index that no range contains.
    known_ranges.sort_unstable();
    let mut first_unknown = 1;
    for (first, last) in known_ranges {
        if first <= first_unknown {
            first_unknown = first_unknown.max(last.saturating_add(1));
        }
    }

    let mut nodes = ledger.applied.nodes.iter();
    nodes.find(|(_, reports)| snapshot_indexes(reports).any(|through| through >= first_unknown)).map(|(node, _)| *node)
}
