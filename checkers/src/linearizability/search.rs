//! The search for a linearization of one object's operations: which configurations are possible after each return.
//!
//! An operation is *open* between its call and its return, and has a *slot* meanwhile. It is *lost* if it never
//! returns. A *configuration* is one possible course of events: the object's state, the open operations that still
//! must take effect (*duties*), those that still can change the state (*options*), and the lost ones that it has used
//! (*spent*). This file follows the calls and returns; `steps` lets operations take effect.
//!
//! Operations take effect as late as possible: nothing is decided until an operation returns. Then, from every
//! configuration, open and lost operations take effect one after the other until the returning one has (Lowe 2017,
//! just-in-time linearization). If no configuration is left, no valid order exists.
//!
//! Why that is right: take any valid order, and cut it after each operation at the moment of its return. All that
//! stands before the cut was called by then, so the search can take the same steps. Conversely, each step is one that
//! the object permits, between the call and the return of its operation, so a configuration that reaches the end is a
//! valid order.
//!
//! These rules keep the configurations few. None drops the last valid order: a dropped branch has none, or another one
//! is as good.
//!
//! - **Duties.** An operation that does not change the current state, such as a matching read, takes effect at once:
//!   nobody notices.
//! - **Absorb.** A write hides open writes and appends that took effect just before it, so they lose their duty.
//! - **Unseen.** No operation takes effect only to be overwritten by the next one, unless it must: it could have been
//!   hidden.
//! - **Settle.** Values that no operation will read any more become one state.
//! - **Needed.** We never leave a value that an operation still must see if no operation can write it again before that
//!   one returns.
//! - **Sooner first.** Of two open operations with the same effect, the one that returns sooner takes effect first: in
//!   an order where it comes later, they can change places. Not if only the other one has a duty, which would remain.
//! - **Dominance.** Of two configurations, we drop the one that can do less.
//! - **Kinds.** Lost operations with the same effect form one kind with a count.
//!
//! A narrow search keeps only a few configurations after each return, and uses lost operations only where nothing else
//! leads on. If it gets stuck, it goes back, each time twice as far, and keeps four times as many until it is past that
//! place. An order that it finds is valid. That it finds none proves something only if it has dropped nothing on the
//! way, which it notes.

mod dominance;
mod steps;

use std::collections::HashSet;
use std::hash::BuildHasherDefault;

use super::configuration::{Configuration, Spent};
use super::hashing::Mixer;
use super::lost::LostOperations;
use super::operation::{Action, NEVER, TimedOperation};
use super::slots::Slots;
use super::states::{INDIFFERENT, States};

/// What a search follows, and how operations that never returned may be used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SearchMode {
    /// A few configurations at a time, and more where these lead nowhere. Of otherwise equal ones, only the one that
    /// has used the fewest lost operations.
    Narrow,
    /// All configurations, and lost operations take effect as often as needed: finding no order is a proof, but an
    /// order that used one twice is not valid.
    Generous,
    /// All configurations, and each lost operation takes effect at most once.
    Exact,
}

/// The result of a search.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SearchResult {
    /// There is a valid order.
    Order,
    /// There is none. That was certain by this position in the order of calls and returns.
    Nothing(u32),
    /// Undecided, or out of effort.
    Unknown,
}

/// A configuration on the way to a return.
#[derive(Clone, PartialEq, Eq, Hash)]
struct Reached<S> {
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
pub struct Search<'a, T, S> {
    /// The model of the object, whose states are numbers.
    states: T,
    operations: &'a [TimedOperation],
    mode: SearchMode,
    /// How often a narrow search has gone back from the place where it is stuck.
    tries: u32,
    /// The remaining effort, in comparisons of configurations or steps that take as long.
    effort: u64,
    /// The position of the current event in the order of calls and returns.
    now: u32,
    /// By slot: the open operation and its effect.
    open: Vec<OpenOperation>,
    /// The open operations that are possible in every state: writes and appends.
    unconditional: S,
    lost: LostOperations,
    configurations: Vec<Configuration<S>>,
    /// The work list for the current return.
    reached: Vec<Reached<S>>,
    /// The configurations that steps have added to the work list, so that none is added twice.
    known: HashSet<Reached<S>, BuildHasherDefault<Mixer>>,
    /// Whether a dropped configuration might have led to an order.
    has_dropped: bool,
    /// Whether a lost operation may have been used too often.
    may_have_reused_lost: bool,
}

/// The search at an earlier moment, and the event that came next.
struct Checkpoint<S> {
    next: usize,
    open: Vec<OpenOperation>,
    unconditional: S,
    lost: LostOperations,
    configurations: Vec<Configuration<S>>,
    has_dropped: bool,
}

/// The number of events between two checkpoints.
const CHECKPOINT_INTERVAL: usize = 64;
/// From this size on, a new table is faster than emptying the old one.
const LARGE_TABLE: usize = 1 << 10;
/// How many configurations a narrow search keeps.
const NARROW_WIDTH: usize = 2;
/// The content of an unused slot.
const FREE: OpenOperation = OpenOperation { index: NEVER, action: Action::Read(INDIFFERENT) };

impl<'a, T: States, S: Slots> Search<'a, T, S> {
    /// A search over operations in the order of their calls, with limited effort.
    pub fn new(states: T, operations: &'a [TimedOperation], mode: SearchMode, effort: u64) -> Self {
        // Begin with the initial content (state 0), before the first event (position 0).
        let state = states.settle(0, 0);
        let none = S::default();
        let spent = Spent::default();
        let first = Configuration { state, duties: none.clone(), options: none.clone(), spent };
        Search {
            states,
            operations,
            mode,
            tries: 0,
            effort,
            now: 0,
            open: Vec::new(),
            unconditional: none,
            lost: LostOperations::default(),
            configurations: vec![first],
            reached: Vec::new(),
            known: HashSet::default(),
            has_dropped: false,
            may_have_reused_lost: false,
        }
    }

    /// Runs the search. An event is `2 * i` for the call of operation `i`, `2 * i + 1` for its return, or [`NEVER`] for
    /// none. Also returns the remaining effort.
    pub fn run(mut self, events: &[u32]) -> (SearchResult, u64) {
        let mut checkpoints: Vec<Checkpoint<S>> = Vec::new();
        let mut next = 0;
        let mut stuck_at = 0;
        while let Some(&event) = events.get(next) {
            if next > stuck_at {
                self.tries = 0;
            }
            if self.mode == SearchMode::Narrow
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
            if self.effort == 0 {
                return (SearchResult::Unknown, 0);
            }
            if !self.configurations.is_empty() {
                continue;
            }
            if !self.has_dropped {
                return (SearchResult::Nothing(self.now), self.effort);
            }

            // A narrow search is stuck. Go back twice as far as last time. From the fourth try on, give up instead of
            // repeating the whole search from its start.
            stuck_at = stuck_at.max(next - 1);
            checkpoints.truncate(checkpoints.len().saturating_sub((1 << self.tries) - 1).max(1));
            self.tries += 1;
            match checkpoints.last() {
                Some(checkpoint) if checkpoints.len() > 1 || self.tries < 4 => next = self.restore(checkpoint),
                _ => return (SearchResult::Unknown, self.effort),
            }
        }

        let result = if self.may_have_reused_lost { SearchResult::Unknown } else { SearchResult::Order };
        (result, self.effort)
    }

    fn checkpoint(&self, next: usize) -> Checkpoint<S> {
        Checkpoint {
            next,
            open: self.open.clone(),
            unconditional: self.unconditional.clone(),
            lost: self.lost.clone(),
            configurations: self.configurations.clone(),
            has_dropped: self.has_dropped,
        }
    }

    /// Goes back to a checkpoint, and returns the position of its next event.
    fn restore(&mut self, checkpoint: &Checkpoint<S>) -> usize {
        self.open.clone_from(&checkpoint.open);
        self.unconditional.clone_from(&checkpoint.unconditional);
        self.lost.clone_from(&checkpoint.lost);
        self.configurations.clone_from(&checkpoint.configurations);
        self.has_dropped = checkpoint.has_dropped;
        checkpoint.next
    }

    /// How many configurations to keep.
    fn width(&self) -> usize {
        if self.mode == SearchMode::Narrow { NARROW_WIDTH << (2 * self.tries) } else { usize::MAX }
    }

    /// Makes the operation with index `at` available to all configurations.
    fn handle_call(&mut self, at: u32) {
        let operation = self.operations[at as usize];
        let action = operation.action;
        // A lost operation needs no slot, and a lost read says nothing at all.
        if !operation.returned() {
            if !action.is_read() {
                self.lost.add(action);
                self.compact_lost();
            }
            return;
        }

        let slot = self.open.iter().position(|open| *open == FREE).unwrap_or(self.open.len());
        if slot == self.open.len() {
            self.open.push(FREE);
        }
        self.open[slot] = OpenOperation { index: at, action };
        if matches!(action, Action::Write(_) | Action::Append(_)) {
            self.unconditional.insert(slot);
        }

        // Rule "Duties": where the operation changes nothing, it takes effect at once.
        let Self { configurations, states, now, .. } = self;
        for configuration in configurations {
            if !action.is_read() {
                configuration.options.insert(slot);
            }
            if !changes_nothing(states, configuration.state, action, *now) {
                configuration.duties.insert(slot);
            }
        }
    }

    /// Drops the kinds of lost operations that no longer matter, and renumbers the rest in all configurations.
    fn compact_lost(&mut self) {
        if let Some(numbers) = self.lost.tidy(&self.states, self.now) {
            for configuration in &mut self.configurations {
                configuration.spent.renumber(&numbers);
            }
        }
    }

    /// Replaces the configurations with those in which a returning operation has taken effect.
    fn handle_return(&mut self, operation: u32) {
        let slot = self.open.iter().position(|open| open.index == operation).expect("what returns was called");

        // Nothing changes if the operation has already taken effect in every configuration.
        if !self
            .configurations
            .iter()
            .any(|configuration| configuration.duties.has(slot) || configuration.options.has(slot))
        {
            self.close(slot);
            return;
        }

        self.settle();
        self.seed_work_list(slot);
        self.explore(slot);

        // Free the slot, and forget the lost operations that every remaining configuration has used.
        self.close(slot);
        self.retire_spent();
    }

    /// Distributes the configurations at the return of the operation in `slot`. Those in which it can still take effect
    /// go on the work list. Those in which it need not are kept, unless its value is still needed and can't come back.
    fn seed_work_list(&mut self, slot: usize) {
        // The value that the operation leaves behind, if it is a write or a compare-and-set.
        let made = self.open[slot].action.makes();
        self.reached.clear();
        match self.known.capacity() {
            0..LARGE_TABLE => self.known.clear(),
            _ => self.known = HashSet::default(),
        }

        for configuration in std::mem::take(&mut self.configurations) {
            let has_duty = configuration.duties.has(slot);
            // It is too late if the operation must see another value, which nothing can write before this return.
            if has_duty && self.is_too_late(slot, &configuration) {
                continue;
            }
            if has_duty || configuration.options.has(slot) {
                self.reached.push(Reached { configuration: configuration.clone(), is_unseen: false });
            }
            if !has_duty {
                let done = configuration.without(slot);
                if !made.is_some_and(|value| self.is_out_of_reach(value, &done)) {
                    // `keep` adds it to `configurations`, subject to rule "Dominance".
                    self.keep(done);
                }
            }
        }
    }

    /// Takes steps from the work list until it, the width or the effort is exhausted. Open operations are tried first.
    /// `try_open` and `try_lost` add a result to `configurations` if the operation in `slot` has taken effect in it,
    /// and to `reached` if the search must go on from it.
    fn explore(&mut self, slot: usize) {
        // How many entries of the work list have been tried with open operations, and how many with lost ones.
        let mut open = 0;
        let mut lost = 0;
        while self.effort > 0 {
            if self.configurations.len() >= self.width() {
                self.has_dropped = true;
                break;
            }

            if open < self.reached.len() {
                let from = self.reached[open].clone();
                open += 1;
                self.try_open(&from, slot);
            } else if lost < self.reached.len() && !self.lost.is_empty() {
                // The narrowest search uses lost operations only if nothing else has led on.
                if self.width() == NARROW_WIDTH && !self.configurations.is_empty() {
                    self.has_dropped = true;
                    break;
                }
                let from = self.reached[lost].clone();
                lost += 1;
                self.try_lost(&from, slot);
            } else {
                break;
            }
        }
    }

    /// Frees a slot for another operation.
    fn close(&mut self, slot: usize) {
        self.open[slot] = FREE;
        self.unconditional.remove(slot);
    }

    /// Merges the states of values that no operation will read any more.
    fn settle(&mut self) {
        let Self { configurations, states, open, now, .. } = self;
        for configuration in configurations {
            let state = states.settle(configuration.state, *now);
            if state != configuration.state {
                configuration.state = state;
                configuration.duties.retain(|slot| !changes_nothing(states, state, open[slot].action, *now));
            }
        }
    }

    /// Pays for comparisons of configurations. The more operations are open, the more each costs.
    fn spend(&mut self, comparisons: usize) {
        self.effort = self.effort.saturating_sub((comparisons * (1 + self.open.len() / 64)) as u64);
    }
}

/// Whether an action leaves the state as it is, so that it may take effect right now.
#[inline]
fn changes_nothing(states: &mut impl States, state: u32, action: Action, now: u32) -> bool {
    states.step(state, action).is_some_and(|after| after == state || states.settle(after, now) == state)
}
