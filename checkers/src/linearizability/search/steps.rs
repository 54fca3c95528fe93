//! One step of the linearizability search: an operation takes effect, on the way to the return of the *due* operation.
//!
//! An operation is *open* between its call and its return, and has a *slot* meanwhile. It is *lost* if it never
//! returns; lost operations with one effect form a *kind*. An action *needs* the value that it must find, and *makes*
//! the value that it leaves. A [`Configuration`] has the object's state, the open operations that still must take
//! effect (*duties*), those that still can change the state (*options*), and the lost ones that it has used (*spent*).
//! All values that nobody will read are merged (*settled*) into the state [`INDIFFERENT`].
//!
//! The result of a step is kept for after the return (`keep`), queued for further steps (`reach`), or pruned by a named
//! rule. Times, such as `now`, are positions in the order of calls and returns.

use super::{Reached, Search, SearchMode, changes_nothing};
use crate::linearizability::configuration::Configuration;
use crate::linearizability::operation::{Action, NEVER};
use crate::linearizability::slots::Slots;
use crate::linearizability::states::{INDIFFERENT, Outlook, States};

/// What one step costs of the search's effort budget (`spend`), in comparisons of two configurations (about 10 ns).
const STEP_COST: usize = 8;

/// How an operation takes effect.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Source {
    /// The operation is open, in this slot.
    Open(usize),
    /// The operation never returned, and is one of this kind.
    Lost(u32),
}

impl<T: States, S: Slots> Search<'_, T, S> {
    /// Takes every possible step of an open operation from here, on the way to the return of the operation in slot
    /// `due`.
    pub(super) fn try_open(&mut self, from: &Reached<S>, due: usize) {
        self.spend(STEP_COST);
        for slot in from.configuration.options.iter() {
            self.step(from, Source::Open(slot), self.open[slot].action, due);
        }
    }

    /// Takes every possible step of a lost operation from here, on the way to the return of the operation in slot
    /// `due`.
    pub(super) fn try_lost(&mut self, from: &Reached<S>, due: usize) {
        for kind in 0..self.lost.len() as u32 {
            if self.lost.is_left(kind, &from.configuration.spent) {
                self.step(from, Source::Lost(kind), self.lost.action(kind), due);
            }
        }
    }

    /// Lets one operation take effect, unless a rule shows that no valid order depends on this step.
    fn step(
        &mut self,
        Reached { configuration: from, is_unseen }: &Reached<S>,
        source: Source,
        action: Action,
        due: usize,
    ) {
        self.spend(STEP_COST);

        // Rule "Unseen": don't overwrite the last step if no operation has noticed it (`is_unseen`). The same write
        // without that step is as good.
        let is_write = matches!(action, Action::Write(_));
        if *is_unseen && is_write {
            return;
        }
        let Some(state) = self.states.step(from.state, action) else { return };
        let state = self.states.settle(state, self.now);

        // Unless the operation is due, skip a step that gains nothing: it leaves the state as it is (a write may still
        // fulfil duties), or leads to one that nobody reads. A cas with a duty can't be hidden behind a write, so it
        // may have to take that step.
        let is_due = source == Source::Open(due);
        let has_duty = matches!(source, Source::Open(slot) if from.duties.has(slot));
        let must_be_seen = has_duty && matches!(action, Action::Cas(..));
        if state == from.state && !is_due && !is_write {
            return;
        }
        // `indifferent_is_worst` is false if a refused cas, which needs "any other value", can profit from that state.
        if state == INDIFFERENT && self.states.indifferent_is_worst() && !is_due && !must_be_seen {
            return;
        }
        if self.has_sooner_twin(from, source, action, has_duty) {
            return;
        }

        // Take the step. A generous search never uses up a lost operation, so an order that it finds may be invalid.
        let mut to = from.clone();
        to.state = state;
        match source {
            Source::Open(slot) => to = to.without(slot),
            Source::Lost(_) if self.mode == SearchMode::Generous => self.may_have_reused_lost = true,
            Source::Lost(kind) => to.spent.add(kind),
        }
        // Rule "Absorb": the open writes and appends (`unconditional`) may have taken effect just before this write,
        // which hides them.
        if is_write {
            to.duties.subtract(&self.unconditional);
        }
        let Self { states, open, now, .. } = self;
        // Rule "Duties": an operation that is possible in the new state and leaves it as it is takes effect at once.
        // `retain` returns whether it removed a duty, that is, whether some operation has noticed the new state.
        let is_seen = to.duties.retain(|slot| !changes_nothing(states, state, open[slot].action, *now));

        // Drop the result if nothing has changed, or if the old state is still needed and can't come back ("Needed").
        let is_idle = state == from.state && !is_due && to.duties == from.duties;
        if is_idle || state != from.state && self.is_out_of_reach(from.state, &to) {
            return;
        }

        if is_due {
            self.keep(to.without(due));
        } else {
            self.continue_towards(due, to, !is_seen && !must_be_seen);
        }
    }

    /// Handles a configuration that another operation than the due one has led to. Keeps it if the due operation fits
    /// its state. Searches on from it too, unless that operation is a read, which gains nothing from taking effect
    /// later.
    #[inline]
    fn continue_towards(&mut self, due: usize, to: Configuration<S>, is_unseen: bool) {
        let due_action = self.open[due].action;
        let is_due_satisfied = if due_action.is_read() {
            !to.duties.has(due)
        } else {
            changes_nothing(&mut self.states, to.state, due_action, self.now)
        };

        if is_due_satisfied {
            self.keep(to.clone().without(due));
        }
        if !is_due_satisfied || !due_action.is_read() {
            self.reach(Reached { configuration: to, is_unseen });
        }
    }

    /// Whether an open operation with the same effect returns sooner. That one goes first, since the two can change
    /// places in an order where it comes later. That does not hold if only this operation has a duty.
    fn has_sooner_twin(&self, from: &Configuration<S>, source: Source, action: Action, has_duty: bool) -> bool {
        let end = match source {
            Source::Open(slot) => self.end_of(slot),
            Source::Lost(_) => NEVER,
        };
        from.options.iter().any(|slot| {
            self.open[slot].action == action && (!has_duty || from.duties.has(slot)) && self.end_of(slot) < end
        })
    }

    /// Continues from this configuration later, if it is new.
    fn reach(&mut self, reached: Reached<S>) {
        // A narrow search treats configurations as equal if they differ only in the lost operations used.
        let ignores_spent = self.mode == SearchMode::Narrow;
        let mut point = reached.clone();
        if ignores_spent {
            point.configuration.spent.clear();
        }
        if self.known.insert(point) {
            self.reached.push(reached);
        } else {
            // The dropped configuration may have had other lost operations left, so finding no order is no proof now.
            self.has_dropped |= ignores_spent && !self.lost.is_empty();
        }
    }

    /// Whether the operation in this slot, which returns now, can't find what it needs.
    pub(super) fn is_too_late(&mut self, slot: usize, configuration: &Configuration<S>) -> bool {
        let Some(needed) = self.open[slot].action.needs() else { return false };
        // `made` is the next call that writes the needed value.
        needed != configuration.state
            && self.states.outlook(needed, self.now).made > self.now
            && !self.can_make(needed, configuration)
    }

    /// Whether an operation still must see this state, but none can lead to it again in time.
    pub(super) fn is_out_of_reach(&mut self, state: u32, configuration: &Configuration<S>) -> bool {
        // `made` is the next call that writes the state. `needed` is the last call that needs it and returns before
        // that.
        let Outlook { needed, made } = self.states.outlook(state, self.now);
        let needs = |slot: usize| self.open[slot].action.needs() == Some(state) && self.end_of(slot) < made;
        configuration.state != state
            && (needed > self.now || configuration.duties.iter().any(needs))
            && !self.can_make(state, configuration)
    }

    /// When the operation in this slot returns.
    fn end_of(&self, slot: usize) -> u32 {
        self.operations[self.open[slot].index as usize].end
    }

    /// Whether an operation that was called can lead to this state.
    fn can_make(&self, state: u32, configuration: &Configuration<S>) -> bool {
        configuration.options.iter().any(|slot| self.open[slot].action.makes() == Some(state))
            || self.lost.makes(state, &configuration.spent)
    }
}
