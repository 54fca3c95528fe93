//! Which item of a worklist is next, and when a random plan gets the turn.

use super::Worklist;
use crate::campaign::search::learned::Progress;
use crate::campaign::search::source::{Knowledge, Source as _, Turn};
use crate::host::sort::SortCold;
use crate::runner::sources::worklist::{Outcome, Urgency};

/// Items get so many times the time of random plans, until all have been tried. Then both get the same.
const SHARE: u32 = 3;
/// Of so many turns, one is for the sweep and one for a result of an earlier build, while there are any. Once the basic and the
/// claimed faults are done, the sweep takes only half of its turns.
const TURNS: u64 = 8;
const OLD_RESULT_TURN: u64 = 2;
const SWEEP_TURN: u64 = 4;
/// These turns are for the situations that have no recording yet, and for the kinds of recovery.
const RECORDING_TURNS: [u64; 2] = [0, 3];
const RECOVERY_TURNS: [u64; 2] = [1, 5];
/// Items up to this rank don't wait for random plans, which get their share later.
const FIRST: u32 = 7;
/// While a recording is under way, items wait that are so much less promising: it will bring better ones.
const LOOKAHEAD: u32 = 14;
/// With less time left than so many short runs take, a random plan may not fit any more.
const RUNS_FOR_RANDOM_PLAN: u32 = 3;

/// The groups of the queue, in the order in which they are taken.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Group {
    /// Its last run was cut short, which happens most to runs that fail.
    Unfinished,
    /// Its node has failed to start alone.
    Suspect,
    /// This turn is reserved for items of its sort. A long list would starve them otherwise.
    Reserved,
    Untried,
    /// Outside its turns, the sweep runs only if no aimed fault is left.
    Sweep,
    /// It has a result, or belongs to another shard.
    Rest,
}

/// An item that may run now. The fields are compared from top to bottom, and the least comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Queued {
    group: Group,
    pub urgency: Urgency,
    rank: u32,
    /// Its position in the list.
    pub at: usize,
}

impl Worklist {
    /// The items that may run now, the next one first.
    pub(super) fn queue(&self, known: &Knowledge) -> Vec<Queued> {
        let progress = &known.learned.worklists[&self.name];
        let running = &known.taken[&self.name];
        let best_running_recording = running.values().flatten().min();
        let mut queue = Vec::new();
        for (at, (entry, _)) in self.items.iter().enumerate() {
            if running.contains_key(&entry.key) {
                continue;
            }
            let place = progress.results.place(entry, &self.context);
            let place = match self.goal(at) {
                // Any workload can try a kind of recovery, and one is enough.
                Some(goal) => {
                    place.filter(|_| goal.is_open).map(|(urgency, _)| (urgency.min(Urgency::Untried), entry.rank))
                }
                None => place,
            };
            let Some((urgency, rank)) = place else { continue };
            let Some(group) = self.group(at, urgency, progress) else { continue };
            let waits_for_recording = match group {
                Group::Untried => best_running_recording.is_some_and(|best| rank > best + LOOKAHEAD),
                Group::Rest => best_running_recording.is_some(),
                _ => false,
            };
            if !waits_for_recording {
                queue.push(Queued { group, urgency, rank, at });
            }
        }
        queue.sort_cold_by_key(|queued| *queued);
        queue
    }

    /// The group of an item in this turn; `None` for a plain fault that has been tried, since random plans repeat those.
    fn group(&self, at: usize, urgency: Urgency, progress: &Progress) -> Option<Group> {
        let (entry, item) = &self.items[at];
        let is_unrecorded = || {
            let (outcome, is_old) = progress.results.outcome(&entry.key, &self.context.build);
            self.planner.records_early(item) && (is_old || outcome == Outcome::NotTried)
        };
        let turn = self.turns % TURNS;
        let is_even_round = (self.turns / TURNS).is_multiple_of(2);
        let is_sweep_due = turn == SWEEP_TURN && (item.rank == 0 || is_even_round);
        match urgency {
            Urgency::Unfinished => Some(Group::Unfinished),
            Urgency::Untried if self.goal(at).is_some_and(|goal| goal.is_urgent) => Some(Group::Suspect),
            Urgency::Untried if RECOVERY_TURNS.contains(&turn) && self.goal(at).is_some() => Some(Group::Reserved),
            Urgency::Untried if RECORDING_TURNS.contains(&turn) && is_unrecorded() => Some(Group::Reserved),
            Urgency::Untried if item.is_sweep() && is_sweep_due => Some(Group::Reserved),
            Urgency::Untried if item.is_sweep() => Some(Group::Sweep),
            Urgency::Untried => Some(Group::Untried),
            _ if item.is_sweep() => None,
            Urgency::Old if turn == OLD_RESULT_TURN => Some(Group::Reserved),
            _ => Some(Group::Rest),
        }
    }

    /// Whether an item leaves this turn to a random plan, because items have had their share of the time.
    pub(super) fn yields(&self, queued: &Queued, turn: &Turn<'_>) -> bool {
        let (entry, _) = &self.items[queued.at];
        let is_near_end = turn.left <= RUNS_FOR_RANDOM_PLAN * self.shortest(turn.cell);
        // Items send no background requests, so random plans get two fifths from the start, which leaves them a third in the end.
        let lacks_background = self.has_background && 2 * self.spent_on_items > 3 * self.spent_on_others;
        if lacks_background && !is_near_end && queued.urgency != Urgency::Unfinished {
            return true;
        }
        if entry.rank <= FIRST || is_near_end {
            return false;
        }
        match queued.urgency {
            Urgency::Unfinished => false,
            Urgency::Untried | Urgency::Old if self.planner.has_only_calls() => false,
            Urgency::Untried | Urgency::Old => self.spent_on_items > SHARE * self.spent_on_others,
            Urgency::Repeated | Urgency::OfOtherShard => self.spent_on_items > self.spent_on_others,
        }
    }
}
