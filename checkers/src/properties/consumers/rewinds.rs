//! Checks the offsets of logs that may begin in the middle of a consumer's life.
//!
//! Such a consumer may go back to offsets below its first, which it delivered before its log began. Those are no
//! swaps, but they have to be in order too. So they are checked as a log of their own, which may go back in turn.

use std::collections::BTreeSet;

use super::{Item, Receiver, skips, swaps};
use crate::ledger::Ledger;
use crate::op::Node;
use crate::property::{Finding, HistoryEnd};

/// How often a consumer may go back to below all of its offsets so far. Each time takes a pass over the rest.
const REWINDS_MAX: usize = 32;

/// Checks the order of a receiver's offsets, and that it skips none.
pub(super) fn check(mut receiver: Receiver, stride: u64, end: &HistoryEnd<'_>) -> Finding {
    let mut finding = Finding::empty();
    for rewinds in 0.. {
        let below = receiver.split_off_lower_offsets(end.ledger);
        finding = finding.worst(swaps::check(&receiver, end)).worst(skips::check_offsets(&receiver, stride, end));
        let Some(below) = below else { break };

        let has_read_on = receiver.deliveries.iter().any(|delivery| Some(delivery.item) != receiver.first_offset);
        if rewinds > 0 && !has_read_on || rewinds == REWINDS_MAX {
            let node = end.name(below.deliveries[0].node);
            let advice = "if its log has the newest lines first, reverse it; if it is whole, add --whole";
            return finding.in_doubt_if_held(Some(format!("the offsets of {node} keep going back ({advice})")));
        }
        receiver = below;
    }
    finding
}

impl Receiver {
    /// Takes the deliveries below the offset with which the logs begin. The receiver that it returns also has the
    /// delivery that follows each run of them, since that must not skip any offset either.
    fn split_off_lower_offsets(&mut self, ledger: &Ledger) -> Option<Self> {
        let first = self.first_offset_of_partial_log(ledger)?;
        self.first_offset = Some(first);

        let mut lower = Vec::new();
        let mut members_below = BTreeSet::new();
        self.deliveries.retain(|delivery| {
            if delivery.item < first {
                members_below.insert(delivery.node);
                lower.push(*delivery);
            } else if members_below.remove(&delivery.node) {
                lower.push(*delivery);
            }
            delivery.item >= first
        });
        (!lower.is_empty()).then(|| Self::sorted(self.members.clone(), lower))
    }

    /// The lowest offset with which a member's log begins, if the logs may start in the middle of a run. Returns `None`
    /// if a member jumps from a lower offset past this one, which shows that the lower one was no repeat.
    fn first_offset_of_partial_log(&self, ledger: &Ledger) -> Option<Item> {
        let summary = &ledger.logs.summary;
        if (!summary.of_files || summary.are_whole) && !ledger.consumers.has_sessions() {
            return None;
        }
        let first = self.members.iter().filter_map(|node| self.items_of(*node).next()).min()?;

        let mut steps = self.members.iter().flat_map(|node| self.items_of(*node).zip(self.items_of(*node).skip(1)));
        (!steps.any(|(from, to)| from < first && first < to)).then_some(first)
    }

    fn items_of(&self, member: Node) -> impl Iterator<Item = Item> {
        self.deliveries.iter().filter(move |delivery| delivery.node == member).map(|delivery| delivery.item)
    }
}
