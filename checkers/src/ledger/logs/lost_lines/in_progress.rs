//! Finds the messages that may have been in progress at a kill: acknowledged by the receiver, and not logged yet.
//!
//! A program that writes each line at once can lose no others. It has at most one in progress for each busy thread.

use std::collections::BTreeMap;

use super::LostLines;
use super::constraints::Constraints;
use super::receiver::LogCut;
use crate::ledger::messages::Id;
use crate::logs::Flushing;

/// Chooses the missing messages that a receiver's busy threads are assumed to have been handling, each with the cut
/// (the place of the kill in its log). Those that most need an excuse come first. `lost` has the excuses of other
/// receivers.
pub(super) fn assign(constraints: &Constraints<'_>, lost: &LostLines) -> BTreeMap<Id, LogCut> {
    let Constraints { context, receiver, .. } = constraints;
    let ledger = context.ledger;
    let mut in_progress = BTreeMap::new();
    let (Some(Flushing::Declared | Flushing::Undeclared), Some(log)) =
        (ledger.flushing(receiver.node), ledger.logs.get(receiver.node))
    else {
        return in_progress;
    };

    // A cut without a count is no kill that the run saw, but a rotated file, for example. It may have lost anything.
    let threads = receiver.cuts.iter().map(|cut| log.busy_threads_at_kill.get(&cut.at.index).copied());
    let logs_first = ledger.habits(receiver.node).acknowledges_first == Some(false);
    let mut free_threads = Vec::from_iter(threads.map(|busy| match busy {
        Some(_) if logs_first => 0,
        busy => busy.unwrap_or(u64::MAX),
    }));

    // Of workers that share a queue, only one needs an excuse for a message, and only if none has logged it.
    let is_in_progress_elsewhere = |id: Id| {
        context.receivers.iter().any(|other| lost.excuse(other.node, id).is_some_and(|excuse| excuse.is_in_progress))
    };
    let ids = ledger.messages.iter().map(|(id, _)| id);
    let mut missing = Vec::from_iter(ids.filter(|id| !receiver.logged.contains(id.at())));

    // First the owed messages that nothing else explains, then the others that a property needs. `false` sorts first.
    missing.sort_by_cached_key(|&id| {
        let lacks_any_excuse = context.is_owed(id) && !context.is_logged(id) && !is_in_progress_elsewhere(id);
        (!lacks_any_excuse, !context.is_needed(id), ledger.may_be_unsent(id) || ledger.logs.sends.has_failed(id))
    });

    for id in missing {
        if let Some(cut_index) = constraints.possible_cuts(id).find(|cut_index| free_threads[*cut_index] > 0) {
            free_threads[cut_index] -= 1;
            in_progress.insert(id, receiver.cuts[cut_index]);
        }
    }
    in_progress
}
