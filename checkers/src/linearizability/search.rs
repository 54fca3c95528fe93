//! The search for a linearization of one object's operations: which configurations are possible after each return.
//!
//! An operation is open between its call and its return, and occupies one of the [`Slots`] meanwhile. Operations that
//! never return are kept apart, as [`UnansweredOperations`]. This file follows the calls and returns; `steps` lets
//! operations take effect in each [`Configuration`].
//!
//! Operations take effect as late as possible: nothing is decided until an operation returns. Then, from every
//! configuration, open and unanswered operations take effect one after the other until the returning one has (Lowe
//! 2017, just-in-time linearization). If no configuration is left, no valid order exists.
//!
//! Why that is right: take any valid order, and cut it after each operation at the moment of its return. All that
//! stands before the cut was called by then, so the search can take the same steps. Conversely, each step is one that
//! the object permits, between the call and the return of its operation, so a configuration that reaches the end is a
//! valid order.
//!
//! These rules keep the configurations few. None drops the last valid order: a dropped branch has none, or another one
//! is as good.
//!
//! - **No-op.** An operation that does not change the current state, such as a matching read, takes effect at once:
//!   nobody notices.
//! - **Absorb.** A write hides open writes and appends that took effect just before it, so they are no longer required.
//! - **Unseen.** No operation takes effect only to be overwritten by the next one, unless it must: it could have been
//!   hidden.
//! - **Merge.** Values that no operation will read any more become one state.
//! - **Needed.** We never leave a value that an operation still must see if no operation can write it again before that
//!   one returns.
//! - **Sooner first.** Of two open operations with the same effect, the one that returns sooner takes effect first: in
//!   an order where it comes later, they can be swapped. That does not hold if only the other one is required, since it
//!   would remain so.
//! - **Dominance.** Of two configurations, we drop the one that can do less.
//! - **Counts.** Unanswered operations with the same effect are only counted.
//!
//! A beam search keeps only a few configurations after each return, and uses unanswered operations only where nothing
//! else leads on. If it gets stuck, it goes back, each time twice as far, and keeps four times as many until it is past
//! that position. An order that it finds is valid. That it finds none proves something only if it has dropped nothing
//! on the way, which it records.

mod dominance;
mod steps;

use std::collections::HashSet;
use std::hash::BuildHasherDefault;

use super::configuration::{Configuration, UsedUnanswered};
use super::hashing::Mixer;
use super::operation::{Action, NEVER, TimedOperation};
use super::slots::Slots;
use super::states::{States, UNOBSERVED};
use super::unanswered::UnansweredOperations;

/// What a search follows, and how operations that never returned may be used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SearchMode {
    /// A few configurations at a time, and more where these lead nowhere. Of otherwise equal ones, only the one that
    /// has used the fewest unanswered operations.
    Beam,
    /// All configurations, and unanswered operations take effect as often as needed: finding no order is a proof, but
    /// an order that used one twice is not valid.
    Relaxed,
    /// All configurations, and each unanswered operation takes effect at most once.
    Exact,
}

/// The result of a search.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SearchResult {
    /// There is a valid order.
    Order,
    /// There is no valid order. That was certain by this position in the order of calls and returns.
    Nothing(u32),
    /// The search was inconclusive, or ran out of budget.
    Unknown,
}

/// A configuration on the way to a return.
#[derive(Clone, PartialEq, Eq, Hash)]
struct WorkItem<S> {
    configuration: Configuration<S>,
    /// Whether no operation has observed the last step's result. If so, rule "Unseen" forbids a write as the next step.
    is_unseen: bool,
}

/// The operation in a slot.
#[derive(Clone, Copy, PartialEq, Eq)]
struct OpenOperation {
    /// The position in [`Search::operations`].
    index: u32,
    action: Action,
}

/// A running search. `T` models the object, and `S` is a bit set of slots.
pub(super) struct Search<'a, T, S> {
    /// The model of the object, whose states are numbers.
    states: T,
    operations: &'a [TimedOperation],
    mode: SearchMode,
    /// How often a beam search has gone back from the position where it is stuck.
    backtracks: u32,
    /// The remaining budget, in comparisons of configurations or steps that take as long.
    budget: u64,
    /// The position of the current event in the order of calls and returns.
    now: u32,
    /// By slot: the open operation and its effect.
    open_operations: Vec<OpenOperation>,
    /// The open operations that are possible in every state: writes and appends.
    open_writes: S,
    /// The operations that were called and will never return.
    unanswered: UnansweredOperations,
    /// The configurations that are possible after the last return.
    configurations: Vec<Configuration<S>>,
    /// The work list for the current return.
    work_list: Vec<WorkItem<S>>,
    /// The configurations that steps have added to the work list, so that none is added twice.
    visited: HashSet<WorkItem<S>, BuildHasherDefault<Mixer>>,
    /// Whether a dropped configuration might have led to an order.
    has_dropped: bool,
    /// Whether an unanswered operation may have been used too often.
    may_have_reused_unanswered: bool,
}

/// The fields of a [`Search`] at an earlier moment, to which a beam search can go back.
struct Checkpoint<S> {
    /// The position of the event that comes next.
    next: usize,
    open_operations: Vec<OpenOperation>,
    open_writes: S,
    unanswered: UnansweredOperations,
    configurations: Vec<Configuration<S>>,
    has_dropped: bool,
}

/// The number of events between two checkpoints.
const CHECKPOINT_INTERVAL: usize = 64;
/// From this size on, a new table is faster than emptying the old one.
const LARGE_TABLE: usize = 1 << 10;
/// How many configurations a beam search keeps.
const BEAM_WIDTH: usize = 2;
/// The content of an unused slot.
const FREE_SLOT: OpenOperation = OpenOperation { index: NEVER, action: Action::Read(UNOBSERVED) };

impl<'a, T: States, S: Slots> Search<'a, T, S> {
    /// A search over operations in the order of their calls, with a limited budget.
    pub(super) fn new(states: T, operations: &'a [TimedOperation], mode: SearchMode, budget: u64) -> Self {
        // Begin with the initial content (state 0), before the first event (position 0).
        let state = states.merge_if_unobserved(0, 0);
        let no_slots = S::default();
        let used = UsedUnanswered::default();
        let first = Configuration { state, required: no_slots.clone(), available: no_slots.clone(), used };
        Search {
            states,
            operations,
            mode,
            backtracks: 0,
            budget,
            now: 0,
            open_operations: Vec::new(),
            open_writes: no_slots,
            unanswered: UnansweredOperations::default(),
            configurations: vec![first],
            work_list: Vec::new(),
            visited: HashSet::default(),
            has_dropped: false,
            may_have_reused_unanswered: false,
        }
    }

    /// Runs the search. An event is `2 * i` for the call of operation `i`, `2 * i + 1` for its return, or [`NEVER`] for
    /// none. Also returns the remaining budget.
    pub(super) fn run(mut self, events: &[u32]) -> (SearchResult, u64) {
        let mut checkpoints: Vec<Checkpoint<S>> = Vec::new();
        let mut next = 0;

        // The furthest position at which a beam search has run out of configurations.
        let mut stuck_at = 0;
        while let Some(&event) = events.get(next) {
            // Once past the position where it was stuck, the beam narrows again.
            if next > stuck_at {
                self.backtracks = 0;
            }
            if self.mode == SearchMode::Beam
                && checkpoints.last().is_none_or(|checkpoint| checkpoint.next + CHECKPOINT_INTERVAL <= next)
            {
                checkpoints.push(self.checkpoint(next));
            }

            self.now = next as u32;
            next += 1;
            if event == NEVER {
                continue;
            }
            let operation = event >> 1;
            let is_call = event & 1 == 0;
            if is_call {
                self.handle_call(operation);
                continue;
            }

            self.handle_return(operation);

            if self.budget == 0 {
                return (SearchResult::Unknown, 0);
            }
            if !self.configurations.is_empty() {
                continue;
            }

            // No configuration is left. That is a proof, unless the beam has dropped some.
            if !self.has_dropped {
                return (SearchResult::Nothing(self.now), self.budget);
            }

            // A beam search is stuck. Go back twice as far as last time. From the fourth try on, give up instead of
            // repeating the whole search from its start.
            stuck_at = stuck_at.max(next - 1);
            checkpoints.truncate(checkpoints.len().saturating_sub((1 << self.backtracks) - 1).max(1));
            self.backtracks += 1;
            match checkpoints.last() {
                Some(checkpoint) if checkpoints.len() > 1 || self.backtracks < 4 => next = self.restore(checkpoint),
                _ => return (SearchResult::Unknown, self.budget),
            }
        }

        let result = if self.may_have_reused_unanswered { SearchResult::Unknown } else { SearchResult::Order };
        (result, self.budget)
    }

    fn checkpoint(&self, next: usize) -> Checkpoint<S> {
        Checkpoint {
            next,
            open_operations: self.open_operations.clone(),
            open_writes: self.open_writes.clone(),
            unanswered: self.unanswered.clone(),
            configurations: self.configurations.clone(),
            has_dropped: self.has_dropped,
        }
    }

    /// Goes back to a checkpoint, and returns the position of its next event.
    fn restore(&mut self, checkpoint: &Checkpoint<S>) -> usize {
        self.open_operations.clone_from(&checkpoint.open_operations);
        self.open_writes.clone_from(&checkpoint.open_writes);
        self.unanswered.clone_from(&checkpoint.unanswered);
        self.configurations.clone_from(&checkpoint.configurations);
        self.has_dropped = checkpoint.has_dropped;
        checkpoint.next
    }

    /// How many configurations to keep: four times as many after each backtrack, and all outside a beam search.
    fn beam_width(&self) -> usize {
        if self.mode == SearchMode::Beam { BEAM_WIDTH << (2 * self.backtracks) } else { usize::MAX }
    }

    /// Makes the operation with this index available to all configurations.
    fn handle_call(&mut self, index: u32) {
        let operation = self.operations[index as usize];
        let action = operation.action;
        // An unanswered operation needs no slot, and an unanswered read says nothing at all.
        if !operation.returned() {
            if !action.is_read() {
                self.unanswered.add(action);
                self.compact_unanswered();
            }
            return;
        }

        let slot =
            self.open_operations.iter().position(|open| *open == FREE_SLOT).unwrap_or(self.open_operations.len());
        if slot == self.open_operations.len() {
            self.open_operations.push(FREE_SLOT);
        }
        self.open_operations[slot] = OpenOperation { index, action };
        if matches!(action, Action::Write(_) | Action::Append(_)) {
            self.open_writes.insert(slot);
        }

        // Rule "No-op": where the operation changes nothing, it takes effect at once.
        let Self { configurations, states, now, .. } = self;
        for configuration in configurations {
            if !action.is_read() {
                configuration.available.insert(slot);
            }
            if !changes_nothing(states, configuration.state, action, *now) {
                configuration.required.insert(slot);
            }
        }
    }

    /// Drops the unanswered operations that no longer matter, and renumbers the rest in all configurations.
    fn compact_unanswered(&mut self) {
        if let Some(numbers) = self.unanswered.compact(&self.states, self.now) {
            for configuration in &mut self.configurations {
                configuration.used.renumber(&numbers);
            }
        }
    }

    /// Replaces the configurations with those in which a returning operation has taken effect.
    fn handle_return(&mut self, operation: u32) {
        let slot =
            self.open_operations.iter().position(|open| open.index == operation).expect("what returns was called");

        // Nothing changes if the operation has already taken effect in every configuration.
        if !self
            .configurations
            .iter()
            .any(|configuration| configuration.required.has(slot) || configuration.available.has(slot))
        {
            self.free_slot(slot);
            return;
        }

        self.merge_unobserved_states();
        self.seed_work_list(slot);
        self.explore(slot);

        // Free the slot, and forget the unanswered operations that every remaining configuration has used.
        self.free_slot(slot);
        self.retire_used_unanswered();
    }

    /// Distributes the configurations at the return of the operation in `slot`. Those in which it can still take effect
    /// go on the work list. Those in which it need not are kept, unless its value is still needed and can't come back.
    fn seed_work_list(&mut self, slot: usize) {
        // The value that the operation leaves behind, if it is a write or a compare-and-set.
        let written_value = self.open_operations[slot].action.makes();
        self.work_list.clear();
        match self.visited.capacity() {
            0..LARGE_TABLE => self.visited.clear(),
            _ => self.visited = HashSet::default(),
        }

        for configuration in std::mem::take(&mut self.configurations) {
            let is_required = configuration.required.has(slot);
            // It is too late if the operation must see another value, which nothing can write before this return.
            if is_required && self.cannot_find_needed_value(slot, &configuration) {
                continue;
            }
            if is_required || configuration.available.has(slot) {
                self.work_list.push(WorkItem { configuration: configuration.clone(), is_unseen: false });
            }
            if !is_required {
                let finished = configuration.without(slot);
                if !written_value.is_some_and(|value| self.is_needed_but_unreachable(value, &finished)) {
                    // `keep_unless_dominated` adds it to `configurations`, subject to rule "Dominance".
                    self.keep_unless_dominated(finished);
                }
            }
        }
    }

    /// Takes steps from the work list until it, the width or the budget is exhausted. Open operations are tried first.
    /// `step_open_operations` and `step_unanswered_operations` add a result to `configurations` if the operation in
    /// `slot` has taken effect in it, and to `work_list` if the search must go on from it.
    fn explore(&mut self, slot: usize) {
        // How many entries of the work list have been tried with open operations, and how many with unanswered ones.
        let mut tried_open = 0;
        let mut tried_unanswered = 0;
        while self.budget > 0 {
            if self.configurations.len() >= self.beam_width() {
                self.has_dropped = true;
                break;
            }

            if tried_open < self.work_list.len() {
                let from = self.work_list[tried_open].clone();
                tried_open += 1;
                self.step_open_operations(&from, slot);
            } else if tried_unanswered < self.work_list.len() && !self.unanswered.is_empty() {
                // The narrowest beam uses unanswered operations only if nothing else has led on.
                if self.beam_width() == BEAM_WIDTH && !self.configurations.is_empty() {
                    self.has_dropped = true;
                    break;
                }
                let from = self.work_list[tried_unanswered].clone();
                tried_unanswered += 1;
                self.step_unanswered_operations(&from, slot);
            } else {
                break;
            }
        }
    }

    /// Frees a slot for another operation.
    fn free_slot(&mut self, slot: usize) {
        self.open_operations[slot] = FREE_SLOT;
        self.open_writes.remove(slot);
    }

    /// Merges the states of values that no operation will read any more.
    fn merge_unobserved_states(&mut self) {
        let Self { configurations, states, open_operations, now, .. } = self;
        for configuration in configurations {
            let state = states.merge_if_unobserved(configuration.state, *now);
            if state != configuration.state {
                configuration.state = state;
                configuration
                    .required
                    .retain(|slot| !changes_nothing(states, state, open_operations[slot].action, *now));
            }
        }
    }

    /// Pays for comparisons of configurations. The more operations are open, the more each costs.
    fn spend(&mut self, comparisons: usize) {
        self.budget = self.budget.saturating_sub((comparisons * (1 + self.open_operations.len() / 64)) as u64);
    }
}

/// Whether an action leaves the state as it is, so that it may take effect right now.
#[inline]
fn changes_nothing(states: &mut impl States, state: u32, action: Action, now: u32) -> bool {
    states.step(state, action).is_some_and(|after| after == state || states.merge_if_unobserved(after, now) == state)
}
