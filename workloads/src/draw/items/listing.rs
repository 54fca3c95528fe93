//! From recordings to items.
//!
//! A state has a series of preludes, from short to long. A longer one is recorded sooner while a declared event has not come, and
//! gets items only if it brings an event or a call that no shorter one has brought.

use std::collections::BTreeSet;

use super::injection::{Injection, Mode};
use super::script::Script;
use super::situations::{Prelude, Situation, State};
use super::{Item, ItemPlanner, Recordings, Step, Task, priority};
use crate::faults::ACTION;
use crate::faults::traits::ON_ALL;
use crate::plan::{Behaviour, Call, LEADER};
use crate::setting::Role;

/// This fault has items of its own.
const CALL: &str = crate::faults::Call::NAME;
/// The longest time for the writes of a prelude, in seconds.
const WRITING_MAX: u64 = 60;
/// What a second of such writes adds to the rank of an item.
const PER_SECOND: u64 = 1;
const PLAIN: Prelude = Prelude { writes: 0, restarts: false, actions: false, is_long: false, is_busy: false };
const SOME: Prelude = Prelude { writes: 250, ..PLAIN };
const BUSY: Prelude = Prelude { is_busy: true, ..SOME };
const MANY: Prelude = Prelude { writes: 1_200, is_long: true, ..PLAIN };
const MOST: Prelude = Prelude { writes: 12_000, ..PLAIN };

/// The preludes of a state, each with the rank of its recording.
fn preludes(state: &State) -> Vec<(Prelude, u32)> {
    match state {
        State::IsFarBehind => vec![
            (SOME, 0),
            (Prelude { restarts: true, ..SOME }, 0),
            (Prelude { actions: true, ..SOME }, 18),
            (BUSY, 14),
            (MANY, 20),
            (Prelude { actions: true, restarts: true, ..MANY }, 28),
            (MOST, 40),
        ],
        State::Follows => vec![(PLAIN, 0), (SOME, 14), (MANY, 24), (MOST, 40)],
        State::Leads => vec![(PLAIN, 9), (SOME, 21), (MANY, 32)],
        State::Recovers => vec![(PLAIN, 7), (SOME, 18), (Prelude { actions: true, ..SOME }, 24)],
        State::Acts(_) => vec![(PLAIN, 8), (BUSY, 24), (Prelude { actions: true, ..SOME }, 21), (MANY, 32)],
        State::Joins => vec![(PLAIN, 0), (SOME, 16), (BUSY, 20)],
        State::IsDeposed => vec![(PLAIN, 7), (Prelude { restarts: true, ..SOME }, 20)],
        State::IsNeeded => vec![(PLAIN, 0), (SOME, 20)],
        State::BacksUp | State::IsElected | State::Leaves => vec![(PLAIN, 10)],
        State::Votes | State::FirstStart => vec![(PLAIN, 12)],
    }
}

/// The items of one role in the making.
struct Listing<'a> {
    planner: &'a ItemPlanner,
    role: usize,
    /// Its possible situations, each with the rank of its recording and the steps of that.
    situations: Vec<(Situation, u32, Option<&'a [Step]>)>,
    items: Vec<Item>,
}

impl ItemPlanner {
    /// All items that these recordings allow, by their ranks.
    pub fn list(&self, recordings: &Recordings) -> Vec<Item> {
        let mut items = self.call_items(recordings);
        for role in (0..self.roles.len())
            .filter(|role| self.targets.iter().any(|target| target.role == *role && target.fault.name != CALL))
        {
            let mut listing = Listing { planner: self, role, situations: Vec::new(), items: Vec::new() };
            listing.add_sweep();
            let are_clients = self.setting.has_roles() && self.setting.features.roles[role].processes.is_empty();
            if !are_clients {
                listing.add_situations(recordings);
            }
            items.extend(listing.items);
        }
        priority::spread(&mut items);
        items
    }
}

impl<'a> Listing<'a> {
    fn add(&mut self, place: &Situation, (fault, text): (&'static str, String), rank: u32, task: Task) {
        let writing = place.prelude.writes / u64::from(self.planner.wishes.rate) * PER_SECOND;
        // The main role comes first.
        let rank = rank + writing as u32 + 8 * u32::from(self.role > 0);
        self.items.push(Item { situation: place.name(self.planner), fault, text, rank, place: place.clone(), task });
    }

    fn add_sweep(&mut self) {
        let (planner, role) = (self.planner, self.role);
        for place in [State::Leads, State::Follows].map(|state| Situation::plain(role, state)) {
            let (script, mut seen) = (Script::new(planner, &place, 0, 0), BTreeSet::new());
            for (at, target) in planner.targets.iter().enumerate().filter(|(_, target)| target.role == role) {
                let fault = target.fault;
                let text = target.aim.as_ref().map_or(fault.name.to_owned(), |aim| format!("{}:{aim}", fault.name));
                let is_repeated = place.is_of_leader() && (fault.has(ON_ALL) || fault.name == "join");
                if script.is_possible()
                    && ![ACTION, CALL].contains(&fault.name)
                    && !is_repeated
                    && seen.insert(text.clone())
                {
                    let rank = if fault.name == fault.class || fault.is_of_machines() { 0 } else { 2 };
                    self.add(
                        &place,
                        ("plain fault", text),
                        rank,
                        Task::Sweep { target: at, is_alone: script.needs_own_plan(target) },
                    );
                }
            }
        }
    }

    fn add_situations(&mut self, recordings: &'a Recordings) {
        use State::*;
        let (planner, features) = (self.planner, &self.planner.roles[self.role].features);
        let states = [
            Follows,
            IsFarBehind,
            IsNeeded,
            Joins,
            Recovers,
            IsDeposed,
            Leads,
            BacksUp,
            IsElected,
            Leaves,
            Votes,
            FirstStart,
        ];
        for state in states.into_iter().chain(features.actions.iter().cloned().map(Acts)) {
            for (prelude, rank) in preludes(&state) {
                let place = Situation { role: self.role, state: state.clone(), prelude };
                if prelude.writes <= WRITING_MAX * u64::from(planner.wishes.rate)
                    && Script::new(planner, &place, 0, 0).is_possible()
                {
                    let steps = recordings.get(&place.name(planner)).map(Vec::as_slice);
                    self.situations.push((place, rank, steps));
                }
            }
        }
        let lacks_event = features.events.iter().any(|event| self.having(event).next().is_none());
        for (at, (place, rank, steps)) in self.situations.clone().into_iter().enumerate() {
            let shorter = Vec::from_iter(
                self.situations[..at].iter().filter(|(of, ..)| of.state == place.state).map(|(.., steps)| *steps),
            );
            let is_goal = lacks_event && !shorter.is_empty() && shorter.iter().all(Option::is_some);
            self.add(
                &place,
                ("no fault", "record its steps".to_owned()),
                if is_goal { rank * 2 / 3 } else { rank },
                Task::Record,
            );
            let known =
                BTreeSet::from_iter(shorter.iter().flatten().flat_map(|steps| steps.iter().map(|step| &*step.event)));
            let is_news = |step: &Step| !step.is_line() && step.event != LEADER && !known.contains(&*step.event);
            if let Some(steps) = steps.filter(|steps| shorter.is_empty() || steps.iter().any(is_news)) {
                self.add_injections(&place, steps);
            }
        }
    }

    /// The situations that have this step.
    fn having(&self, event: &str) -> impl Iterator<Item = &Situation> {
        let has = move |steps: &[Step]| steps.iter().any(|step| step.event == event);
        self.situations.iter().filter(move |(.., steps)| steps.is_some_and(has)).map(|(place, ..)| place)
    }

    /// Whether it is a call on a file that never gets any data, such as a lock.
    fn is_on_empty_file(&self, step: &Step) -> bool {
        let Some((Call::Create | Call::Unlink | Call::Allocate, file)) = step.call() else { return false };
        [Call::Write, Call::Rename]
            .iter()
            .all(|call| self.having(&Behaviour::Calls(*call, file).to_string()).next().is_none())
    }

    fn is_written(&self, file: &str) -> bool {
        self.having(&Behaviour::Calls(Call::Write, file).to_string()).next().is_some()
    }

    /// What a step adds to a rank, the less peculiar it is to its situation.
    fn commonness(&self, place: &Situation, step: &Step) -> u32 {
        let is_service =
            |place: &Situation| matches!(place.state, State::Follows | State::Leads) && place.prelude == PLAIN;
        match Vec::from_iter(self.having(&step.event).filter(|other| other.state != State::FirstStart)) {
            _ if is_service(place) || place.state == State::BacksUp => 0,
            others if others.iter().any(|other| is_service(other)) => {
                priority::ORDINARY / if place.is_start() || matches!(place.state, State::Acts(_)) { 4 } else { 1 }
            }
            others if others.iter().any(|other| other.state != place.state) => priority::SHARED,
            _ => 0,
        }
    }

    /// Adds the faults at these steps.
    fn add_injections(&mut self, place: &Situation, steps: &[Step]) {
        let is_exclusive = |step: &Step| {
            step.call().is_some()
                && self.having(&step.event).all(|other| other.state == place.state || other.state == State::FirstStart)
        };
        let has_own_work = steps.iter().any(|step| is_exclusive(step) && !self.is_on_empty_file(step));
        let mut all = self.held_actions(place, if has_own_work { 0 } else { priority::ORDINARY });
        for step in steps.iter().map(Some).chain([None]) {
            // The first sync of a new file differs from all later ones.
            let is_new = |file| steps.iter().any(|step| step.call() == Some((Call::Create, file)));
            let is_first_sync = matches!(step.and_then(Step::call), Some((Call::Sync, file)) if is_new(file));
            let is_on_directory =
                matches!(step.and_then(Step::call), Some((Call::Sync, file)) if !self.is_written(file));
            let commonness = step.map_or(0, |step| {
                self.commonness(place, step) + priority::ORDINARY * u32::from(self.is_on_empty_file(step))
            });
            for (depth, nth) in (0..).zip(step.map_or(vec![1], Step::occurrences)) {
                let injections = Mode::ALL.map(|mode| Injection { mode, step: step.cloned(), nth });
                all.extend(injections.map(|injection| {
                    let extra = match injection.mode {
                        Mode::TornWrite if is_on_directory => priority::ORDINARY,
                        Mode::TornWrite if is_first_sync && nth == 1 => 0,
                        _ => commonness,
                    };
                    (priority::of(&injection, depth) + extra + u32::from(!has_own_work), injection)
                }));
            }
        }
        let script = Script::new(self.planner, place, 0, 0);
        // Few clusters claim to survive a crash while they form.
        let extra = if place.state == State::FirstStart && script.nodes().len() > 1 { 24 } else { 0 };
        for (rank, injection) in all.into_iter().filter(|(_, injection)| script.permit(injection).is_some()) {
            self.add(
                place,
                (injection.mode.name(), injection.in_words()),
                (rank + extra).saturating_sub(priority::bonus(&place.state, &injection)),
                Task::Inject(injection),
            );
        }
    }

    /// The actions that can be held open during a situation, with their ranks plus this.
    fn held_actions(&self, place: &Situation, extra: u32) -> Vec<(u32, Injection)> {
        let (mut all, mut seen) = (Vec::new(), BTreeSet::new());
        for (acting, _, steps) in
            self.situations.iter().filter(|(acting, ..)| acting.state != place.state && !place.is_start())
        {
            let (State::Acts(action), Some(steps)) = (&acting.state, steps) else { continue };
            if action.on != Role::Any && acting.is_of_leader() != place.is_of_leader() {
                continue;
            }
            // A call that changes names would hold the lock of its directory, and stop the rest of the node too.
            let held = steps.iter().filter(|step| matches!(step.call(), Some((Call::Sync | Call::Write, _))));
            for step in
                held.map(Some).chain([None]).filter(|step| seen.insert((&action.name, step.map(|step| &step.event))))
            {
                let injection = Injection { mode: Mode::Action(action.name.clone()), step: step.cloned(), nth: 1 };
                all.push((
                    priority::of(&injection, 0) + extra + step.map_or(0, |step| 3 * self.commonness(acting, step)),
                    injection,
                ));
            }
        }
        all
    }
}
