//! Builds a search's worklist. Items with a lower [`Item::rank`] run first.
//!
//! There are three kinds of item:
//! - A recording has no fault, and shows the victim's steps.
//! - An [`Injection`] repeats a recording with one fault at one step.
//! - A sweep item tries one fault that the user allows, at no particular step.
//!
//! Each [`State`] has a series of preludes, from short to long. A longer one is recorded sooner while an event that the
//! description declares has not occurred. It gets items only if it brings an event or a call that no shorter one has
//! brought.
//!
//! The entry point is `list`, which yields more items as recordings come in. A [`Script`] writes an item's plan. Here,
//! scripts only answer what is possible, and write nothing.

use std::collections::BTreeSet;

use super::injection::{FaultMode, Injection};
use super::preludes::{self, PLAIN};
use super::script::Script;
use super::situations::{Situation, State};
use super::{CrashState, DiskSummary, Item, ItemPlanner, Recordings, Step, Task, priority};
use crate::faults::ACTION;
use crate::faults::traits::ON_ALL;
use crate::plan::{Behaviour, Call, IoPoint, LEADER};
use crate::setting::Role;

/// The fault of a single remote call, whose items come from `call_items`.
const CALL: &str = crate::faults::Call::NAME;
/// The longest time for the writes of a prelude, in seconds.
const WRITING_MAX: u64 = 60;
/// What a second of such writes adds to the rank of an item, since each of its runs repeats them.
const PER_SECOND: u32 = 1;
/// The penalty for a role that is probably just a dependency of what the user tests.
const OTHER_ROLE: u32 = 8;
/// The ranks in the sweep: of the basic faults and those that the description claims to survive, and of their variants.
const BASIC_FAULT: u32 = 10;
const VARIANT: u32 = 20;
/// The penalty for a fault during a cluster's first start, which few claim to survive.
const FORMING_CLUSTER: u32 = 24;
/// Breaks ties in favour of situations with calls of their own.
const NO_OWN_WORK: u32 = 1;
/// The reduced penalty for an ordinary step during a start or an action, where it belongs to rare work. `ORDINARY` is
/// the penalty for a step of ordinary service, which random plans hit anyway.
const ORDINARY_IN_RARE_WORK: u32 = priority::ORDINARY / 4;
/// The factor for the penalty of a common step at which an action is held, because the hold may catch other work.
const HELD_STEP_WEIGHT: u32 = 3;

/// The states that every role is checked for. Each of its actions adds one.
const STATES: [State; 12] = [
    State::Follows,
    State::IsFarBehind,
    State::IsNeeded,
    State::Joins,
    State::Recovers,
    State::IsDeposed,
    State::Leads,
    State::BacksUp,
    State::IsElected,
    State::Leaves,
    State::Votes,
    State::FirstStart,
];

/// Lists the items of one role.
struct Listing<'a> {
    planner: &'a ItemPlanner,
    role: usize,
    /// Every situation that the role can be in.
    candidates: Vec<Candidate<'a>>,
}

/// A situation that the role can be in.
struct Candidate<'a> {
    situation: Situation,
    /// The rank of its recording.
    rank: u32,
    /// The victim's steps in the recording. `None` until the situation is recorded.
    steps: Option<&'a [Step]>,
    /// The victim's files in the recording, and the writes that a power failure could have torn.
    disk: Option<&'a DiskSummary>,
}

struct RankedInjection {
    rank: u32,
    injection: Injection,
}

impl ItemPlanner {
    /// All items that these recordings allow, by their ranks.
    pub fn list(&self, recordings: &Recordings) -> Vec<Item> {
        let mut items = self.call_items(recordings);
        items.extend(self.connection_items());
        for role in 0..self.roles.len() {
            let has_faults =
                self.allowed_faults.iter().any(|allowed| allowed.role == role && allowed.fault.name != CALL);
            if !has_faults {
                continue;
            }
            let listing = Listing { planner: self, role, candidates: self.candidates(role, recordings) };
            items.extend(listing.sweep(State::Leads));
            items.extend(listing.sweep(State::Follows));
            items.extend(listing.recordings_and_injections());
        }
        items.sort_by_key(|item| item.rank);
        items
    }

    /// Whether the role at this position is neither the main one, nor a checked client, nor a server of main clients.
    fn is_dependency(&self, role: usize) -> bool {
        let roles = &self.setting.roles;
        role > 0 && if roles[role].is_server() { roles[0].is_server() } else { !roles[role].is_checked }
    }

    /// The situations that a role can have. Those of one state are ordered from short to long.
    fn candidates<'a>(&'a self, role: usize, recordings: &'a Recordings) -> Vec<Candidate<'a>> {
        let are_clients = self.setting.has_roles() && self.setting.roles[role].processes.is_empty();
        if are_clients {
            return Vec::new();
        }

        let actions = self.roles[role].actions.iter().cloned().map(State::Acts);
        let writes_max = WRITING_MAX * u64::from(self.options.rate);
        let mut candidates = Vec::new();
        for state in STATES.into_iter().chain(actions) {
            for &(prelude, rank) in preludes::of(&state) {
                let situation = Situation { role, state: state.clone(), prelude };
                if prelude.writes <= writes_max && Script::for_queries(self, &situation).is_possible() {
                    let steps = recordings.get(&situation.name(self)).map(Vec::as_slice);
                    let disk = self.disks.get(&situation.name(self));
                    candidates.push(Candidate { situation, rank, steps, disk });
                }
            }
        }
        candidates
    }
}

impl Listing<'_> {
    /// Each allowed fault once on a node in this state, at no particular step.
    fn sweep(&self, state: State) -> Vec<Item> {
        let situation = Situation::plain(self.role, state);
        let script = Script::for_queries(self.planner, &situation);
        if !script.is_possible() {
            return Vec::new();
        }

        let mut items: Vec<Item> = Vec::new();
        for (at, allowed) in self.planner.allowed_faults.iter().enumerate() {
            let fault = allowed.fault;
            let has_own_items = [ACTION, CALL].contains(&fault.name);
            // A fault of all nodes, or the join of a new one, is not aimed at the leader. One sweep is enough.
            let is_same_for_follower = situation.starts_as_leader() && (fault.has(ON_ALL) || fault.name == "join");
            if allowed.role != self.role || has_own_items || is_same_for_follower {
                continue;
            }

            let text = match &allowed.aim {
                Some(aim) => format!("{}:{aim}", fault.name),
                None => fault.name.to_owned(),
            };
            if items.iter().any(|item| item.text == text) {
                continue;
            }

            // A basic fault gives its class its name, like `kill`. Disk and clock faults are only here if the
            // description claims to survive them.
            let rank = if fault.name == fault.class || fault.is_disk_or_clock_fault() { BASIC_FAULT } else { VARIANT };
            let item = self.item(&situation, "plain fault", text, rank, Task::Sweep { fault_index: at });
            // The position says where the item may stand if several share one run.
            items.push(Item { position: script.sweep_position(allowed), ..item });
        }
        items
    }

    /// A recording of each situation, and the injections for those that have been recorded.
    fn recordings_and_injections(&self) -> Vec<Item> {
        let declared = &self.planner.roles[self.role].events;
        let lacks_event = declared.iter().any(|event| !self.is_recorded(event));
        let mut items = Vec::new();
        for (at, candidate) in self.candidates.iter().enumerate() {
            let situation = &candidate.situation;
            let shorter = self.with_shorter_prelude(at);
            let is_next_longer = !shorter.is_empty() && shorter.iter().all(|other| other.steps.is_some());
            // A longer prelude may bring the missing event, so the next one is recorded sooner.
            let rank = if lacks_event && is_next_longer { candidate.rank * 2 / 3 } else { candidate.rank };
            items.push(self.item(situation, "no fault", "record its steps".to_owned(), rank, Task::Record));

            let Some(steps) = candidate.steps else { continue };

            if shorter.is_empty() || steps.iter().any(|step| is_new_step(step, &shorter)) {
                items.extend(self.allowed_items(candidate, self.injections(situation, steps)));
            }
            items.extend(self.allowed_items(candidate, self.torn_writes(candidate, &shorter)));
            // The candidate's index selects the variant of the damage.
            items.extend(self.allowed_items(candidate, self.damages(candidate, &shorter, at as u32)));
        }
        items
    }

    /// The candidates that are like the one at `index`, but have a shorter prelude.
    fn with_shorter_prelude(&self, index: usize) -> Vec<&Candidate<'_>> {
        let Situation { state, prelude, .. } = &self.candidates[index].situation;
        let same_state = self.candidates[..index].iter().filter(|other| other.situation.state == *state);
        // Preludes whose writes a minority of nodes misses (`peer_lags`) form a series of their own.
        same_state.filter(|other| other.situation.prelude.peer_lags == prelude.peer_lags).collect()
    }

    /// A torn write at each call and file where one was possible, except those that a shorter prelude covers.
    fn torn_writes(&self, candidate: &Candidate<'_>, shorter: &[&Candidate<'_>]) -> Vec<RankedInjection> {
        let covered = shorter.iter().filter_map(|other| other.disk).flat_map(|disk| &disk.tearable);
        let mut torn_writes = Vec::new();
        for at in candidate.disk.iter().flat_map(|disk| &disk.tearable) {
            if covered.clone().all(|other| (other.call, &other.file) != (at.call, &at.file)) {
                // Tear at the first such call, in the first (0) of the numbered ways.
                let injection = CrashState::torn(&IoPoint { nth: 1, ..at.clone() }, 0).injection();
                let common_step_penalty =
                    injection.step.as_ref().map_or(0, |step| self.common_step_penalty(&candidate.situation, step));
                torn_writes
                    .push(RankedInjection { rank: priority::of(&injection, 0) + common_step_penalty, injection });
            }
        }
        torn_writes
    }

    /// Each kind of damage to each kind of file: in ordinary service, and after the work that first creates it. The
    /// files that requests change get it again after each prelude, since a log may only be able to repair recent data.
    fn damages(&self, candidate: &Candidate<'_>, shorter: &[&Candidate<'_>], variant: u32) -> Vec<RankedInjection> {
        let in_service = Vec::from_iter(self.candidates.iter().filter(|other| is_service(&other.situation)));
        let mut covered = Vec::from_iter(shorter.iter().filter_map(|other| other.disk));
        if !is_service(&candidate.situation) {
            covered.extend(in_service.iter().filter_map(|other| other.disk));
        }

        let mut damages = Vec::new();
        for file in candidate.disk.iter().flat_map(|disk| &disk.files) {
            let has_grown =
                candidate.situation.prelude.writes > 0 && in_service.iter().any(|other| other.changes(file));
            if !has_grown && covered.iter().any(|disk| disk.files.contains(file)) {
                continue;
            }
            let penalty = if has_grown || candidate.changes(file) { 0 } else { priority::ORDINARY };
            for state in CrashState::damages(file, variant % CrashState::VARIANTS) {
                let injection = state.injection();
                damages.push(RankedInjection { rank: priority::of(&injection, 0) + penalty, injection });
            }
        }
        damages
    }

    /// The faults at the steps of a situation, and at its end.
    fn injections(&self, situation: &Situation, steps: &[Step]) -> Vec<RankedInjection> {
        let has_own_work = steps.iter().any(|step| self.is_own_work(situation, step));
        let mut held = self.held_actions(situation);
        let mut aimed = Vec::new();
        for step in steps {
            aimed.extend(self.faults_at(situation, step));
        }

        // An injection without a step comes at the end of the situation.
        for mode in FaultMode::ALL {
            let injection = Injection { mode, step: None, nth: 1 };
            aimed.push(RankedInjection { rank: priority::of(&injection, 0), injection });
        }

        // Prefer the situations that make disk calls which no other state makes.
        if !has_own_work {
            for action in &mut held {
                action.rank += priority::ORDINARY;
            }
            for fault in &mut aimed {
                fault.rank += NO_OWN_WORK;
            }
        }
        held.into_iter().chain(aimed).collect()
    }

    /// The items for those of these faults that the user allows.
    fn allowed_items(&self, candidate: &Candidate<'_>, faults: Vec<RankedInjection>) -> Vec<Item> {
        let situation = &candidate.situation;
        let script = Script::for_queries(self.planner, situation);
        let recorded = candidate.steps.unwrap_or_default().iter().map(|step| step.event.as_str());
        let events = BTreeSet::from_iter(recorded.filter(|event| self.is_specific_event(event)));

        let mut items = Vec::new();
        for RankedInjection { mut rank, injection } in faults {
            if script.allowed_fault_for(&injection).is_none() {
                continue;
            }

            if situation.state == State::FirstStart && script.nodes().len() > 1 {
                rank += FORMING_CLUSTER;
            }

            // A leader that is slow or half cut off may go on acting as one.
            if situation.state == State::Leads && matches!(injection.mode, FaultMode::Stall | FaultMode::Cut(_)) {
                rank = rank.saturating_sub(priority::STALE_LEADER_BONUS);
            }

            // The basic test of durability: the power fails just after a write that no other follower has.
            if situation.state == State::BacksUp && injection.mode == FaultMode::PowerLoss && injection.is_at_end() {
                rank = priority::OF_DECIDING_COPY;
            }

            // An action that stops just short of its end has done all its work, but has not recorded that.
            if matches!(situation.state, State::Acts(_)) && injection.precedes_last_write() {
                rank = priority::BEFORE_COMPLETION;
            }

            // A search uses the position to chain several items in one run, and the classes to measure coverage.
            items.push(Item {
                position: script.chain_position(&injection),
                proofs: self.proofs(candidate, &injection),
                classes: priority::classes(situation, &events, &injection),
                ..self.item(situation, injection.mode.name(), injection.in_words(), rank, Task::Inject(injection))
            });
        }
        items
    }

    /// The events that a run must show to prove that it reached the situation: those specific to it that came before
    /// the fault's step in the recording.
    fn proofs(&self, candidate: &Candidate<'_>, injection: &Injection) -> Vec<String> {
        // `ends_situation` is false only for an action. Its step is not one of the situation, and holding it may keep
        // any event away.
        if !injection.ends_situation() {
            return Vec::new();
        }

        let steps = candidate.steps.unwrap_or_default();
        let count = match &injection.step {
            Some(fault_step) => steps.iter().position(|step| step.event == fault_step.event).unwrap_or(0),
            None => steps.len(),
        };

        let events = steps[..count].iter().map(|step| &step.event);
        // `proof()` is the event that the state itself requires: becoming leader, for `IsElected`.
        events
            .filter(|event| candidate.situation.proof() == Some(event) || self.is_specific_event(event))
            .cloned()
            .collect()
    }

    /// Whether an event is declared, and does not occur in ordinary service.
    fn is_specific_event(&self, event: &str) -> bool {
        let is_declared = self.planner.roles[self.role].events.iter().any(|declared| declared == event);
        is_declared && !self.situations_with(event).any(|other| matches!(other.state, State::Follows | State::Leads))
    }

    /// Each kind of fault at the chosen occurrences of a step.
    fn faults_at(&self, situation: &Situation, step: &Step) -> Vec<RankedInjection> {
        let synced = match step.call() {
            Some((Call::Sync, file)) => Some(file),
            _ => None,
        };

        // A path that is synced but never written is taken for a directory.
        let syncs_directory = synced.is_some_and(|file| !self.is_called(Call::Write, file));
        let mut common_step_penalty = self.common_step_penalty(situation, step);
        if self.is_on_empty_file(step) {
            common_step_penalty += priority::ORDINARY;
        }

        // The occurrences come most promising first, and `depth` penalizes the later ones.
        let mut faults = Vec::new();
        for (depth, nth) in (0..).zip(step.occurrences()) {
            for mode in FaultMode::ALL {
                let penalty = match mode {
                    // `PartialLoss` is a power failure that keeps some unsynced data. A directory has no file data.
                    FaultMode::PartialLoss if syncs_directory => priority::ORDINARY,
                    _ => common_step_penalty,
                };
                let injection = Injection { mode, step: Some(step.clone()), nth };
                faults.push(RankedInjection { rank: priority::of(&injection, depth) + penalty, injection });
            }
        }
        faults
    }

    /// The actions that can be stalled at one of their disk calls during a situation.
    fn held_actions(&self, situation: &Situation) -> Vec<RankedInjection> {
        if situation.is_start() {
            return Vec::new();
        }

        let mut actions = Vec::new();
        let mut seen = BTreeSet::new();
        for Candidate { situation: acting, steps, .. } in &self.candidates {
            let State::Acts(action) = &acting.state else { continue };
            let Some(steps) = steps else { continue };
            // Here, `Role` says where an action runs: on any node, on the leader or on a follower.
            let runs_on_victim = action.on == Role::Any || acting.starts_as_leader() == situation.starts_as_leader();
            if acting.state == situation.state || !runs_on_victim {
                continue;
            }

            // Only syncs and writes are held. A call that changes names would hold the lock of its directory, and stop
            // the rest of the node too.
            let holdable = steps.iter().filter(|step| matches!(step.call(), Some((Call::Sync | Call::Write, _))));
            for step in holdable.map(Some).chain([None]) {
                if !seen.insert((&action.name, step.map(|step| &step.event))) {
                    continue;
                }
                let injection = Injection { mode: FaultMode::Action(action.name.clone()), step: step.cloned(), nth: 1 };
                let common_step_penalty = step.map_or(0, |step| self.common_step_penalty(acting, step));
                actions.push(RankedInjection {
                    rank: priority::of(&injection, 0) + HELD_STEP_WEIGHT * common_step_penalty,
                    injection,
                });
            }
        }
        actions
    }

    /// An item, with the penalties for its prelude and its role.
    fn item(&self, situation: &Situation, fault: &'static str, text: String, mut rank: u32, task: Task) -> Item {
        let writing_seconds = situation.prelude.writes / u64::from(self.planner.options.rate);
        rank += writing_seconds as u32 * PER_SECOND;
        if self.planner.is_dependency(self.role) {
            rank += OTHER_ROLE;
        }
        Item::new(situation.name(self.planner), fault, text, rank, situation.clone(), task)
    }

    /// The penalty for a step that is not specific to its situation: large if ordinary service has it too, and small if
    /// just another state has.
    fn common_step_penalty(&self, situation: &Situation, step: &Step) -> u32 {
        // These situations exist to test the ordinary steps.
        if is_service(situation) || situation.state == State::BacksUp {
            0
        } else if self.situations_with(&step.event).any(is_service) {
            if situation.is_rare_work() { ORDINARY_IN_RARE_WORK } else { priority::ORDINARY }
        } else if self.is_shared(situation, step) {
            priority::SHARED
        } else {
            0
        }
    }

    /// Whether a step is a call on data that only this state makes.
    fn is_own_work(&self, situation: &Situation, step: &Step) -> bool {
        step.call().is_some() && !self.is_shared(situation, step) && !self.is_on_empty_file(step)
    }

    /// Whether another state has this step too. The first start does not count, since it creates everything.
    fn is_shared(&self, situation: &Situation, step: &Step) -> bool {
        self.situations_with(&step.event)
            .any(|other| other.state != situation.state && other.state != State::FirstStart)
    }

    /// Whether a step is a call on a file that never gets any data, such as a lock.
    fn is_on_empty_file(&self, step: &Step) -> bool {
        let Some((Call::Create | Call::Unlink | Call::Allocate, file)) = step.call() else { return false };
        !self.is_called(Call::Write, file) && !self.is_called(Call::Rename, file)
    }

    fn is_called(&self, call: Call, file: &str) -> bool {
        self.is_recorded(&Behaviour::Calls(call, file).to_string())
    }

    fn is_recorded(&self, event: &str) -> bool {
        self.situations_with(event).next().is_some()
    }

    fn situations_with(&self, event: &str) -> impl Iterator<Item = &Situation> {
        self.candidates.iter().filter(move |candidate| candidate.has_step(event)).map(|candidate| &candidate.situation)
    }
}

impl Candidate<'_> {
    fn has_step(&self, event: &str) -> bool {
        self.steps.is_some_and(|steps| steps.iter().any(|step| step.event == event))
    }

    /// Whether the recording writes or renames this file.
    fn changes(&self, file: &str) -> bool {
        [Call::Write, Call::Rename].iter().any(|call| self.has_step(&Behaviour::Calls(*call, file).to_string()))
    }
}

/// Whether a situation is ordinary service: leading or following, with no special prelude.
fn is_service(situation: &Situation) -> bool {
    matches!(situation.state, State::Follows | State::Leads) && situation.prelude == PLAIN
}

/// Whether a step is one that no shorter prelude has led to. Log lines and elections don't count.
fn is_new_step(step: &Step, shorter: &[&Candidate<'_>]) -> bool {
    !step.is_log_line() && step.event != LEADER && !shorter.iter().any(|other| other.has_step(&step.event))
}
