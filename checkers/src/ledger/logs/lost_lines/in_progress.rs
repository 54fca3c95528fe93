//! Finds the messages that may have been in progress at a kill: acknowledged by the receiver, and not logged yet.
//!
//! A program that writes each line at once can lose no others. It has at most one in progress for each busy thread.

use std::collections::BTreeMap;

use super::LostLines;
use super::constraints::Constraints;
use super::receiver::LogCut;
use crate::ledger::messages::Id;
use crate::logs::Flushing;

/// Gives the busy threads at each cut of a receiver the missing messages that most need an excuse. `lost` has the
/// excuses of other receivers.
pub(super) fn assign(constraints: &Constraints<'_>, lost: &LostLines) -> BTreeMap<Id, LogCut> {
    let Constraints { cx, receiver, .. } = constraints;
    let ledger = cx.ledger;
    let mut in_progress = BTreeMap::new();
    let (Some(Flushing::Declared | Flushing::Undeclared), Some(log)) =
        (ledger.flushing(receiver.node), ledger.logs.get(receiver.node))
    else {
        return in_progress;
    };

    // A cut without a count is no kill that the run saw, but a rotated file, for example. It may have lost anything.
    let threads =
        receiver.cuts.iter().map(|cut| log.busy_threads_at_kill.get(&cut.at.index).copied().unwrap_or(u64::MAX));
    let mut free_threads = Vec::from_iter(threads);

    // Of workers that share a queue, only one needs an excuse for a message, and only if none has logged it.
    let is_in_progress_elsewhere = |id: Id| {
        cx.receivers.iter().any(|other| lost.excuse(other.node, id).is_some_and(|excuse| excuse.is_in_progress))
    };
    let ids = ledger.messages.iter().map(|(id, _)| id);
    let mut missing = Vec::from_iter(ids.filter(|id| !receiver.logged.contains(id.at())));
    missing.sort_by_cached_key(|&id| {
        let is_nowhere = cx.is_owed(id) && !cx.is_logged(id) && !is_in_progress_elsewhere(id);
        (!is_nowhere, !cx.is_needed(id), ledger.may_be_unsent(id) || ledger.logs.sends.has_failed(id))
    });

    for id in missing {
        if let Some(nth) = constraints.possible_cuts(id).find(|nth| free_threads[*nth] > 0) {
            free_threads[nth] -= 1;
            in_progress.insert(id, receiver.cuts[nth]);
        }
    }
    in_progress
}
