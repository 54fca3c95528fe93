//! One step of the linearizability search: an operation takes effect in a [`Configuration`], on the way to the return
//! of the operation in the slot `returning`.
//!
//! The result of a step is kept for after the return (`keep_unless_dominated`), queued for further steps (`enqueue`),
//! or pruned by one of the rules that the parent module names. Times, such as `now`, are positions in the order of
//! calls and returns.
//!
//! `Search::explore` calls the two `step_` methods for each item of the work list. They read `open_operations`,
//! `unanswered` and `states`, and add to `work_list` and `configurations`.

use super::{Search, SearchMode, WorkItem, changes_nothing};
use crate::linearizability::configuration::Configuration;
use crate::linearizability::operation::{Action, NEVER};
use crate::linearizability::slots::Slots;
use crate::linearizability::states::{Outlook, States, UNOBSERVED};

/// What one step costs of the search's budget, in comparisons of two configurations (about 10 ns).
const STEP_COST: usize = 8;

/// Which operation takes effect in a step.
#[derive(Clone, Copy, PartialEq, Eq)]
enum StepSource {
    /// The operation is open, in this slot.
    Open(usize),
    /// The operation never returned, and has the effect with this number.
    Unanswered(u32),
}

impl<T: States, S: Slots> Search<'_, T, S> {
    /// Takes every possible step of an open operation from here, on the way to the return of the operation in slot
    /// `returning`.
    pub(super) fn step_open_operations(&mut self, from: &WorkItem<S>, returning: usize) {
        self.spend(STEP_COST);
        for slot in from.configuration.available.iter() {
            self.step(from, StepSource::Open(slot), self.open_operations[slot].action, returning);
        }
    }

    /// Takes every possible step of an unanswered operation from here, on the way to the return of the operation in
    /// slot `returning`.
    pub(super) fn step_unanswered_operations(&mut self, from: &WorkItem<S>, returning: usize) {
        for effect in 0..self.unanswered.len() as u32 {
            if self.unanswered.is_left(effect, &from.configuration.used) {
                self.step(from, StepSource::Unanswered(effect), self.unanswered.action(effect), returning);
            }
        }
    }

    /// Lets one operation take effect, unless a rule shows that no valid order depends on this step.
    fn step(
        &mut self,
        WorkItem { configuration: from, is_unseen }: &WorkItem<S>,
        source: StepSource,
        action: Action,
        returning: usize,
    ) {
        self.spend(STEP_COST);

        // Rule "Unseen": don't overwrite the last step if no operation has noticed it (`is_unseen`). The same write
        // without that step is as good.
        let is_write = matches!(action, Action::Write(_));
        if *is_unseen && is_write {
            return;
        }
        let Some(state) = self.states.step(from.state, action) else { return };
        let state = self.states.merge_if_unobserved(state, self.now);

        // Unless the operation is the returning one, skip a step that gains nothing: it leaves the state as it is (a
        // write may still absorb required operations), or leads to one that nobody reads. A required cas can't be
        // hidden behind a write, so it may have to take that step.
        let is_returning = source == StepSource::Open(returning);
        let is_required = matches!(source, StepSource::Open(slot) if from.required.has(slot));
        let must_be_seen = is_required && matches!(action, Action::Cas(..));
        if state == from.state && !is_returning && !is_write {
            return;
        }
        // `unobserved_is_worst` is false if a refused cas, which needs "any other value", can profit from that state.
        if state == UNOBSERVED && self.states.unobserved_is_worst() && !is_returning && !must_be_seen {
            return;
        }
        if self.has_sooner_equivalent(from, source, action, is_required) {
            return;
        }

        // Take the step. A relaxed search never uses up an unanswered operation, so an order that it finds may be
        // invalid.
        let mut to = from.clone();
        to.state = state;
        match source {
            StepSource::Open(slot) => to = to.without(slot),
            StepSource::Unanswered(_) if self.mode == SearchMode::Relaxed => self.may_have_reused_unanswered = true,
            StepSource::Unanswered(effect) => to.used.add(effect),
        }
        // Rule "Absorb": the open writes and appends (`open_writes`) may have taken effect just before this write,
        // which hides them.
        if is_write {
            to.required.subtract(&self.open_writes);
        }
        let Self { states, open_operations, now, .. } = self;
        // Rule "No-op": an operation that is possible in the new state and leaves it as it is takes effect at once.
        // `retain` returns whether it removed one, that is, whether some operation has noticed the new state.
        let is_seen = to.required.retain(|slot| !changes_nothing(states, state, open_operations[slot].action, *now));

        // Drop the result if nothing has changed, or if the old state is still needed and can't come back ("Needed").
        let gains_nothing = state == from.state && !is_returning && to.required == from.required;
        if gains_nothing || state != from.state && self.is_needed_but_unreachable(from.state, &to) {
            return;
        }

        if is_returning {
            self.keep_unless_dominated(to.without(returning));
        } else {
            self.continue_towards(returning, to, !is_seen && !must_be_seen);
        }
    }

    /// Handles a configuration that an operation other than the returning one has led to. Keeps it if the returning
    /// operation fits its state. Searches on from it too, unless that operation is a read, which gains nothing from
    /// taking effect later.
    #[inline]
    fn continue_towards(&mut self, returning: usize, to: Configuration<S>, is_unseen: bool) {
        let returning_action = self.open_operations[returning].action;
        let is_returning_satisfied = if returning_action.is_read() {
            !to.required.has(returning)
        } else {
            changes_nothing(&mut self.states, to.state, returning_action, self.now)
        };

        if is_returning_satisfied {
            self.keep_unless_dominated(to.clone().without(returning));
        }
        if !is_returning_satisfied || !returning_action.is_read() {
            self.enqueue(WorkItem { configuration: to, is_unseen });
        }
    }

    /// Whether an open operation with the same effect returns sooner. That one goes first, since the two can be swapped
    /// in an order where it comes later. That does not hold if only this operation is required.
    fn has_sooner_equivalent(
        &self,
        from: &Configuration<S>,
        source: StepSource,
        action: Action,
        is_required: bool,
    ) -> bool {
        let end = match source {
            StepSource::Open(slot) => self.return_position(slot),
            StepSource::Unanswered(_) => NEVER,
        };
        from.available.iter().any(|slot| {
            self.open_operations[slot].action == action
                && (!is_required || from.required.has(slot))
                && self.return_position(slot) < end
        })
    }

    /// Continues from this configuration later, if it is new.
    fn enqueue(&mut self, item: WorkItem<S>) {
        // A beam search treats configurations as equal if they differ only in the unanswered operations used.
        let ignores_used = self.mode == SearchMode::Beam;
        let mut key = item.clone();
        if ignores_used {
            key.configuration.used.clear();
        }
        if self.visited.insert(key) {
            self.work_list.push(item);
        } else {
            // The dropped configuration may have had other unanswered operations left, so finding no order is no proof
            // now.
            self.has_dropped |= ignores_used && !self.unanswered.is_empty();
        }
    }

    /// Whether the operation in this slot, which returns now, needs another value than the current one, and no
    /// operation can write that value in time.
    pub(super) fn cannot_find_needed_value(&mut self, slot: usize, configuration: &Configuration<S>) -> bool {
        let Some(needed) = self.open_operations[slot].action.needs() else { return false };
        needed != configuration.state
            && self.states.outlook(needed, self.now).next_written_at > self.now
            && !self.can_be_written(needed, configuration)
    }

    /// Whether an operation still must see this state, but none can lead to it again in time.
    pub(super) fn is_needed_but_unreachable(&mut self, state: u32, configuration: &Configuration<S>) -> bool {
        let Outlook { last_needed_at, next_written_at } = self.states.outlook(state, self.now);
        let needs_before_next_write = |slot: usize| {
            self.open_operations[slot].action.needs() == Some(state) && self.return_position(slot) < next_written_at
        };
        configuration.state != state
            && (last_needed_at > self.now || configuration.required.iter().any(needs_before_next_write))
            && !self.can_be_written(state, configuration)
    }

    /// When the operation in this slot returns.
    fn return_position(&self, slot: usize) -> u32 {
        self.operations[self.open_operations[slot].index as usize].end
    }

    /// Whether an operation that was called can lead to this state.
    fn can_be_written(&self, state: u32, configuration: &Configuration<S>) -> bool {
        configuration.available.iter().any(|slot| self.open_operations[slot].action.makes() == Some(state))
            || self.unanswered.makes(state, &configuration.used)
    }
}
