//! The search for a valid order: which configurations are possible after each return.
//!
//! Operations take effect as late as possible: nothing is decided until an operation returns. Then, from every configuration,
//! open and lost operations take effect one after the other until the returning one has (Lowe 2017, just-in-time linearization).
//! If no configuration is left, no valid order exists.
//!
//! Why that is right: take any valid order, and cut it after each operation at the moment of its return. All that stands before the
//! cut was called by then, so the search can take the same steps. Conversely, each step is one that the object permits, between the
//! call and the return of its operation, so a configuration that reaches the end is a valid order.
//!
//! These rules keep the configurations few. None drops the last valid order: a dropped branch has none, or another one is as good.
//!
//! - **Duties.** An operation that does not change the current state, such as a matching read, takes effect at once: nobody notices.
//! - **Absorb.** A write hides open writes and appends that took effect just before it, so they lose their duty.
//! - **Unseen.** No operation takes effect only to be overwritten by the next one, unless it must: it could have been hidden.
//! - **Settle.** Values that no operation will read any more become one state.
//! - **Needed.** We never leave a value that an operation still must see if no operation can write it again before that one returns.
//! - **Sooner first.** Of two open operations with the same effect, the one that returns sooner takes effect first: in an order where it
//!   comes later, they can change places. Not if only the other one has a duty, which would remain.
//! - **Dominance.** Of two configurations, we drop the one that can do less.
//! - **Kinds.** Lost operations with the same effect form one kind with a count.
//!
//! A narrow search keeps only a few configurations after each return, and uses lost operations only where nothing else leads on. If it
//! gets stuck, it goes back, each time twice as far, and keeps four times as many until it is past that place. An order that it finds
//! is valid. That it finds none proves something only if it has dropped nothing on the way, which it notes.

mod dominance;

use std::collections::HashSet;
use std::hash::BuildHasherDefault;

use super::configuration::{Configuration, Spent};
use super::hashing::Mixer;
use super::lost::LostOperations;
use super::operation::{Action, NEVER, TimedOperation};
use super::slots::Slots;
use super::states::{INDIFFERENT, Outlook, States};

/// What a search follows, and how operations that never returned may be used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SearchMode {
    /// A few ways at a time, and more where these lead nowhere. Of several ways to the same point, only the one that uses fewest.
    Narrow,
    /// All ways, and operations that never returned take effect as often as needed: finding no order is a proof, but an order that used one
    /// twice is not valid.
    Generous,
    /// All ways.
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

/// How an operation takes effect.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Source {
    /// It is open, in this slot.
    Open(usize),
    /// It never returned, and is one of this kind.
    Lost(u32),
}

/// A configuration on the way to a return, and whether no operation has noticed the last step.
type Reached<S> = (Configuration<S>, bool);

/// A running search.
pub struct Search<'a, T, S> {
    states: T,
    operations: &'a [TimedOperation],
    mode: SearchMode,
    /// How often a narrow search has gone back from the place where it is stuck.
    tries: u32,
    /// The remaining effort, in comparisons of configurations or steps that take as long.
    effort: u64,
    now: u32,
    /// By slot: the open operation and its effect.
    open: Vec<(u32, Action)>,
    /// The open operations that are possible in every state: writes and appends.
    everywhere: S,
    lost: LostOperations,
    configurations: Vec<Configuration<S>>,
    reached: Vec<Reached<S>>,
    known: HashSet<Reached<S>, BuildHasherDefault<Mixer>>,
    /// Whether a dropped way might have led to an order.
    has_dropped: bool,
    /// Whether a lost operation may have been used too often.
    has_borrowed: bool,
}

/// The search at an earlier moment, and the event that came next.
struct Mark<S> {
    next: usize,
    open: Vec<(u32, Action)>,
    everywhere: S,
    lost: LostOperations,
    configurations: Vec<Configuration<S>>,
    has_dropped: bool,
}

/// The number of events between two marks.
const SPAN: usize = 64;
/// The cost of one operation taking effect, in comparisons of two configurations (about ten nanoseconds each).
const STEP: usize = 8;
/// From this size on, a new table is faster than emptying the old one.
const LARGE: usize = 1 << 10;
/// How many configurations a narrow search keeps.
const FEW: usize = 2;
/// No operation.
const FREE: (u32, Action) = (NEVER, Action::Read(INDIFFERENT));

impl<'a, T: States, S: Slots> Search<'a, T, S> {
    /// A search over operations in the order of their calls, with limited effort.
    pub fn new(states: T, operations: &'a [TimedOperation], mode: SearchMode, effort: u64) -> Self {
        let state = states.settle(0, 0);
        let (none, spent) = (S::default(), Spent::default());
        let first = Configuration { state, duties: none.clone(), options: none.clone(), spent };
        Search {
            states,
            operations,
            mode,
            tries: 0,
            effort,
            now: 0,
            open: Vec::new(),
            everywhere: none,
            lost: LostOperations::default(),
            configurations: vec![first],
            reached: Vec::new(),
            known: HashSet::default(),
            has_dropped: false,
            has_borrowed: false,
        }
    }

    /// Runs the search. Also returns the remaining effort.
    pub fn run(mut self, events: &[u32]) -> (SearchResult, u64) {
        let mut marks: Vec<Mark<S>> = Vec::new();
        let (mut next, mut stuck_at) = (0, 0);
        while let Some(event) = events.get(next) {
            if next > stuck_at {
                self.tries = 0;
            }
            if self.mode == SearchMode::Narrow && marks.last().is_none_or(|mark| mark.next + SPAN <= next) {
                marks.push(self.mark(next));
            }
            self.now = next as u32;
            next += 1;
            match event {
                &NEVER => continue,
                call if call & 1 == 0 => {
                    self.call(call >> 1);
                    continue;
                }
                end if !self.end(end >> 1) => return (SearchResult::Unknown, 0),
                _ if !self.configurations.is_empty() => continue,
                _ if !self.has_dropped => return (SearchResult::Nothing(self.now), self.effort),
                _ => {}
            }
            stuck_at = stuck_at.max(next - 1);
            marks.truncate(marks.len().saturating_sub((1 << self.tries) - 1).max(1));
            self.tries += 1;
            match marks.last() {
                Some(mark) if marks.len() > 1 || self.tries < 4 => next = self.go_back(mark),
                _ => return (SearchResult::Unknown, self.effort),
            }
        }
        (if self.has_borrowed { SearchResult::Unknown } else { SearchResult::Order }, self.effort)
    }

    fn mark(&self, next: usize) -> Mark<S> {
        Mark {
            next,
            open: self.open.clone(),
            everywhere: self.everywhere.clone(),
            lost: self.lost.clone(),
            configurations: self.configurations.clone(),
            has_dropped: self.has_dropped,
        }
    }

    fn go_back(&mut self, mark: &Mark<S>) -> usize {
        self.open.clone_from(&mark.open);
        self.everywhere.clone_from(&mark.everywhere);
        self.lost.clone_from(&mark.lost);
        self.configurations.clone_from(&mark.configurations);
        self.has_dropped = mark.has_dropped;
        mark.next
    }

    /// How many configurations to keep.
    fn width(&self) -> usize {
        if self.mode == SearchMode::Narrow { FEW << (2 * self.tries) } else { usize::MAX }
    }

    fn call(&mut self, at: u32) {
        let operation = self.operations[at as usize];
        let action = operation.action;
        if !operation.returned() {
            if !action.is_read() {
                self.lost.add(action);
                self.tidy();
            }
            return;
        }
        let slot = self.open.iter().position(|open| *open == FREE).unwrap_or(self.open.len());
        if slot == self.open.len() {
            self.open.push(FREE);
        }
        self.open[slot] = (at, action);
        if matches!(action, Action::Write(_) | Action::Append(_)) {
            self.everywhere.insert(slot);
        }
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

    fn tidy(&mut self) {
        if let Some(numbers) = self.lost.tidy(&self.states, self.now) {
            self.configurations.iter_mut().for_each(|configuration| configuration.spent.renumber(&numbers));
        }
    }

    /// An operation returns, so it must have taken effect by now. Returns whether the effort was enough.
    fn end(&mut self, operation: u32) -> bool {
        let slot = self.open.iter().position(|open| open.0 == operation).expect("what returns was called");
        let made = self.open[slot].1.makes();
        // It has already taken effect in every configuration, so nothing changes.
        let concerns = |one: &Configuration<S>| one.duties.has(slot) || one.options.has(slot);
        if !self.configurations.iter().any(concerns) {
            self.close(slot);
            return self.effort > 0;
        }
        self.settle();
        self.reached.clear();
        match self.known.capacity() {
            0..LARGE => self.known.clear(),
            _ => self.known = HashSet::default(),
        }
        for configuration in std::mem::take(&mut self.configurations) {
            let has_duty = configuration.duties.has(slot);
            if has_duty && self.is_too_late(slot, &configuration) {
                continue;
            }
            if has_duty || configuration.options.has(slot) {
                self.reached.push((configuration.clone(), false));
            }
            if !has_duty {
                let done = configuration.without(slot);
                if !made.is_some_and(|value| self.is_out_of_reach(value, &done)) {
                    self.keep(done);
                }
            }
        }
        // Up to here open and lost operations were tried.
        let (mut open, mut lost) = (0, 0);
        while self.effort > 0 {
            if self.configurations.len() >= self.width() {
                self.has_dropped = true;
                break;
            }
            if open < self.reached.len() {
                let from = self.reached[open].clone();
                open += 1;
                self.follow(&from, slot);
            } else if lost < self.reached.len() && !self.lost.is_empty() {
                if self.width() == FEW && !self.configurations.is_empty() {
                    self.has_dropped = true;
                    break;
                }
                let from = self.reached[lost].clone();
                lost += 1;
                self.follow_lost(&from, slot);
            } else {
                break;
            }
        }
        self.close(slot);
        self.forgive();
        self.effort > 0
    }

    /// Frees a slot for another operation.
    fn close(&mut self, slot: usize) {
        self.open[slot] = FREE;
        self.everywhere.remove(slot);
    }

    /// Merges the states of values that no operation will read any more.
    fn settle(&mut self) {
        let Self { configurations, states, open, now, .. } = self;
        for configuration in configurations {
            let state = states.settle(configuration.state, *now);
            if state != configuration.state {
                configuration.state = state;
                configuration.duties.retain(|slot| !changes_nothing(states, state, open[slot].1, *now));
            }
        }
    }

    /// Takes every possible step of an open operation from here, on the way to the return of the operation in slot `due`.
    fn follow(&mut self, from: &Reached<S>, due: usize) {
        self.spend(STEP);
        for slot in from.0.options.iter() {
            self.step(from, Source::Open(slot), self.open[slot].1, due);
        }
    }

    /// The same with the operations that never returned.
    fn follow_lost(&mut self, from: &Reached<S>, due: usize) {
        for kind in 0..self.lost.len() as u32 {
            if self.lost.is_left(kind, &from.0.spent) {
                self.step(from, Source::Lost(kind), self.lost.action(kind), due);
            }
        }
    }

    /// One operation takes effect.
    fn step(&mut self, (from, is_unseen): &Reached<S>, source: Source, action: Action, due: usize) {
        self.spend(STEP);
        let is_write = matches!(action, Action::Write(_));
        if *is_unseen && is_write {
            return;
        }
        let Some(state) = self.states.step(from.state, action) else { return };
        let state = self.states.settle(state, self.now);
        let is_due = source == Source::Open(due);
        let has_duty = matches!(source, Source::Open(slot) if from.duties.has(slot));
        let must_be_seen = has_duty && matches!(action, Action::Cas(..));
        if state == from.state && !is_due && !is_write {
            return;
        }
        if state == INDIFFERENT && self.states.indifferent_is_worst() && !is_due && !must_be_seen {
            return;
        }
        if self.has_sooner_twin(from, source, action, has_duty) {
            return;
        }
        let mut to = from.clone();
        to.state = state;
        match source {
            Source::Open(slot) => to = to.without(slot),
            Source::Lost(_) if self.mode == SearchMode::Generous => self.has_borrowed = true,
            Source::Lost(kind) => to.spent.add(kind),
        }
        if is_write {
            to.duties.subtract(&self.everywhere);
        }
        let Self { states, open, now, .. } = self;
        let is_seen = to.duties.retain(|slot| !changes_nothing(states, state, open[slot].1, *now));
        let is_idle = state == from.state && !is_due && to.duties == from.duties;
        if is_idle || state != from.state && self.is_out_of_reach(from.state, &to) {
            return;
        }
        if is_due {
            return self.keep(to.without(due));
        }
        let due_action = self.open[due].1;
        let is_served = match due_action.is_read() {
            true => !to.duties.has(due),
            false => changes_nothing(&mut self.states, state, due_action, self.now),
        };
        if is_served {
            self.keep(to.clone().without(due));
        }
        if !is_served || !due_action.is_read() {
            self.reach((to, !is_seen && !must_be_seen));
        }
    }

    /// Whether an open operation with the same effect returns sooner, and can as well take effect now.
    fn has_sooner_twin(&self, from: &Configuration<S>, source: Source, action: Action, has_duty: bool) -> bool {
        let end = match source {
            Source::Open(slot) => self.end_of(slot),
            Source::Lost(_) => NEVER,
        };
        from.options
            .iter()
            .any(|slot| self.open[slot].1 == action && (!has_duty || from.duties.has(slot)) && self.end_of(slot) < end)
    }

    /// Pays for comparisons of configurations. The more operations are open, the more each costs.
    fn spend(&mut self, comparisons: usize) {
        self.effort = self.effort.saturating_sub((comparisons * (1 + self.open.len() / 64)) as u64);
    }

    /// Continues from this configuration later, if it is new.
    fn reach(&mut self, reached: Reached<S>) {
        let is_thrifty = self.mode == SearchMode::Narrow;
        let mut point = reached.clone();
        if is_thrifty {
            point.0.spent.clear();
        }
        if self.known.insert(point) {
            self.reached.push(reached);
        } else {
            self.has_dropped |= is_thrifty && !self.lost.is_empty();
        }
    }

    /// Whether the operation in this slot, which returns now, can't find what it needs.
    fn is_too_late(&mut self, slot: usize, configuration: &Configuration<S>) -> bool {
        let needed = self.open[slot].1.needs().filter(|state| *state != configuration.state);
        needed.is_some_and(|state| {
            self.states.outlook(state, self.now).made > self.now && !self.can_make(state, configuration)
        })
    }

    /// Whether an operation still must see this state, but none can lead to it again in time.
    fn is_out_of_reach(&mut self, state: u32, configuration: &Configuration<S>) -> bool {
        let Outlook { needed, made } = self.states.outlook(state, self.now);
        let needs = |slot: usize| self.open[slot].1.needs() == Some(state) && self.end_of(slot) < made;
        configuration.state != state
            && (needed > self.now || configuration.duties.iter().any(needs))
            && !self.can_make(state, configuration)
    }

    fn end_of(&self, slot: usize) -> u32 {
        self.operations[self.open[slot].0 as usize].end
    }

    /// Whether an operation that was called can lead to this state.
    fn can_make(&self, state: u32, configuration: &Configuration<S>) -> bool {
        configuration.options.iter().any(|slot| self.open[slot].1.makes() == Some(state))
            || self.lost.makes(state, &configuration.spent)
    }
}

/// Whether an action leaves the state as it is, so that it may take effect right now.
#[inline]
fn changes_nothing(states: &mut impl States, state: u32, action: Action, now: u32) -> bool {
    states.step(state, action).is_some_and(|after| after == state || states.settle(after, now) == state)
}
