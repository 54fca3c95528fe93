//! `temblor explore`: records a store's disk calls on one node, and reopens the crash states that they could have left.
//!
//! A recording is a short run whose disk calls are logged, with a crash point before each sync and each change. Each
//! crash state is judged in a run of its own, whose conductor gets the inputs of the recording up to the crash point,
//! and then the crash. So each state has an ordinary plan and an ordinary history.
//!
//! These runs have short timeouts. A failure that more time could mend is run again with the ordinary ones. Where it
//! can, a *shortcut* reopens a state on a reused machine, without an ordinary start.
//!
//! This file has the main loop. Each thread is a [`Worker`] that takes its tasks from a shared [`Explorer`].

mod confirmation;
mod counts;
mod crash_case;
mod crash_kinds;
mod crash_report;
mod errors;
mod failures;
mod frontier;
mod groups;
mod loss_cause;
mod plans;
mod queue;
mod recordings;
mod runs;
mod shortcuts;
mod states;

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use anyhow::Result;
use temblor_checkers::verdict::{Standing, Verdict};
use temblor_workloads::plan::{Plan, Profile};
use temblor_workloads::setting::Crashes;
use temblor_workloads::validity::check_against;

use crate::config::node_command::NodeCommand;
use crate::config::options::Executor;
use crate::executor::processes::Continuation;
use crate::host::exit::usage;
use crate::runner::engine::outcome::Doubt;
use crate::runner::engine::pool::Slot;
use crate::runner::sources::worklist::Outcome;
use crate::store::excused_exits::ExcusedExits;
use crate::systems::System;
use crate::systems::launch::Launch;
pub(crate) use counts::{ExplorationCounts, FaultCounts, add_all};
use crash_case::CrashCase;
use crash_kinds::CrashKinds;
pub(crate) use crash_report::{CRASH_REPORT, DATA};
use frontier::Draw;
use groups::FailureGroups;
use plans::Lineage;
use queue::{Task, WorkQueue};
use recordings::FIRST_START_SIZES;
pub(crate) use runs::FailureGroup;
#[cfg(test)]
pub(crate) use runs::outcome as outcome_of_state;
use runs::{Finding, Run, StoreRunner};
use shortcuts::{ReusedMachine, Shortcuts};
use states::{CrashState, SHORTCUT_MS, START_MS};

/// The shortest time that a store gets to open in a run with short timeouts, in us.
const READY_US: u64 = 5_000_000;
/// A slow store gets this many times its longest first start instead.
const READY_FACTOR: u64 = 10;
/// How often a thread looks for work while the first recording is made.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// The store to explore, with the options of the exploration.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Store<'a> {
    pub system: &'a System,
    pub launch: &'a Launch,
    pub foreign: Option<&'a NodeCommand>,
    pub init_timeout_us: u64,
    /// The faults, as for `--nemesis`.
    pub faults: &'a [String],
    /// The guarantees of the disk; `None` for the ones in the store's description.
    pub profile: Option<Profile>,
    /// The exploration ends after this many states.
    pub states_max: Option<u64>,
    /// Whether states may be reopened without an ordinary start.
    pub shortcuts: bool,
}

/// One exploration, which threads share.
#[derive(Debug)]
pub(crate) struct Explorer<'a> {
    /// Executes the runs.
    runner: StoreRunner<'a>,
    /// The faults that are explored.
    fault_kinds: CrashKinds,
    seed: u64,
    queue: Mutex<WorkQueue>,
    groups: Mutex<FailureGroups>,
    /// Whether states are reopened on reused machines.
    shortcuts: Shortcuts,
    /// The longest first start so far, in us.
    start_us: AtomicU64,
    /// The mean time of an operation in the latest recording without earlier faults, in us.
    operation_us: AtomicU64,
}

/// What one thread has done in one call of [`Explorer::work`]. A batch ends with the first run that has to be kept.
#[derive(Debug, Default)]
pub(crate) struct Batch {
    pub counts: ExplorationCounts,
    /// How often each promised property could have failed.
    pub exercised: BTreeMap<String, u64>,
    /// How often each expected failure was met.
    pub expected: BTreeMap<String, u64>,
    /// The exits that errors have excused, except for those of the kept run.
    pub excused_exits: ExcusedExits,
    pub kept: Option<KeptRun>,
}

/// A run with all its files.
#[derive(Debug)]
pub(crate) struct KeptRun {
    pub plan: Plan,
    pub verdict: Verdict,
    pub reason: KeptFor,
}

/// Why a run is kept.
#[derive(Debug)]
pub(crate) enum KeptFor {
    /// The run is the best example of this failure so far.
    Failure(FailureGroup),
    /// The run could not be judged.
    NoVerdict { doubt: Doubt, why: String },
    /// The run is the first with one of these exits.
    ExcusedExits(ExcusedExits),
}

/// One thread of an exploration, while it works on a batch.
struct Worker<'w, 'a> {
    explorer: &'w Explorer<'a>,
    slot: &'w Slot,
    /// The folder that a kept run is moved to.
    folder: &'w Path,
    batch: Batch,
    /// The machine for shortcuts, once one has been tried.
    machine: Option<ReusedMachine>,
    /// Whether the batch should have ended already.
    is_overdue: bool,
}

impl Store<'_> {
    /// The faults that the store is explored with, without `all` and classes. Empty if [`Store::check`] refuses them.
    pub(crate) fn fault_names(&self) -> Vec<String> {
        let kinds = CrashKinds::named(self.faults, &self.system.setting(self.system.node_names(1)));
        kinds.unwrap_or_default().names_requested().map(str::to_owned).collect()
    }

    /// Whether the store runs inside its adapter, without a daemon.
    fn is_library(&self) -> bool {
        self.system.setting(self.system.node_names(1)).roles[0].processes.is_empty()
    }

    /// Checks that the store can be explored.
    pub(crate) fn check(&self) -> Result<()> {
        let system = self.system;
        let name = system.name();
        if system.real().is_none() {
            return Err(usage(format!("{name} is not a real system; only a description can be explored")));
        }
        if system.real().is_some_and(|real| real.has_launcher() || real.description.has_suite()) {
            return Err(usage(format!(
                "{name} has a launcher, which `explore` can't repeat; give its server a `command`"
            )));
        }

        system
            .check_nodes(&system.node_names(1))
            .map_err(|why| usage(format!("only one node can be explored, but {why}")))?;
        let setting = system.setting(system.node_names(1));
        if let Some(role) = setting.roles[1..].iter().find(|role| !role.processes.is_empty()) {
            return Err(usage(format!(
                "only one node can be explored, but {name} also has daemons in the role {}",
                role.name
            )));
        }

        if setting.crashes != Crashes::Recover || setting.roles[0].faulty_max == 0 {
            return Err(usage(format!(
                "{name} can't be explored, because its model does not let a single node crash and restart"
            )));
        }

        // The plan of a first recording must fit the system's model.
        let kinds = CrashKinds::named(self.faults, &setting)?;
        let size = FIRST_START_SIZES[0];
        let lineage = Lineage::draw(system, self.profile, size, 0)?;
        let plan = lineage.first_plan(size.operations, kinds.final_crash(0, lineage.name()));
        check_against(&plan, &setting).map_err(|flaw| usage(format!("{name} can't be explored: {}", flaw.what)))
    }
}

impl<'a> Explorer<'a> {
    /// Starts an exploration of a store that was [checked](Store::check).
    pub(crate) fn new(store: Store<'a>, seed: u64, scratch: tempfile::TempDir) -> Result<Self> {
        let kinds = CrashKinds::named(store.faults, &store.system.setting(store.system.node_names(1)))?;
        let lineage = Lineage::draw(store.system, store.profile, FIRST_START_SIZES[0], seed)?;
        store.system.check_needs(&lineage.first_plan(1, kinds.final_crash(0, lineage.name())), Executor::Processes)?;
        Ok(Self {
            runner: StoreRunner::new(store, scratch)?,
            fault_kinds: kinds,
            seed,
            shortcuts: Shortcuts::of(&store),
            queue: Mutex::default(),
            groups: Mutex::default(),
            start_us: AtomicU64::new(0),
            operation_us: AtomicU64::new(0),
        })
    }

    /// Runs tasks until `is_enough` returns true, or a run has to be kept. A kept run is moved to `folder`.
    pub(crate) fn work(&self, folder: &Path, slot: &Slot, is_enough: impl Fn(&Batch) -> bool) -> Result<Batch> {
        let mut worker =
            Worker { explorer: self, slot, folder, batch: Batch::default(), machine: None, is_overdue: false };
        while worker.batch.kept.is_none() && !self.is_done() && slot.interrupts.count() == 0 {
            worker.is_overdue = is_enough(&worker.batch);
            // States that have failed are decided even when the time is up.
            if worker.is_overdue && self.queue().retries.is_empty() {
                break;
            }

            let task = self.queue().next(self.fault_kinds);
            match task {
                Some(Task::Draw(draw)) => worker.draw(&draw)?,
                Some(Task::Reopen(state)) => worker.reopen(*state)?,
                Some(Task::Record(number, source)) => {
                    let recorded = worker.record(number, source);
                    self.queue().recordings_in_progress -= 1;
                    recorded?;
                }
                None => std::thread::sleep(POLL_INTERVAL),
            }
        }

        // Shut the reused machine down before its folder goes to another run.
        if let Some(ReusedMachine { shortcut, folder }) = worker.machine {
            drop(shortcut);
            self.runner.release(&folder);
        }
        Ok(worker.batch)
    }

    /// Whether more work would be of no use.
    pub(crate) fn is_done(&self) -> bool {
        let queue = self.queue();
        let has_enough = self.runner.store.states_max.is_some_and(|most| queue.total.states >= most);
        queue.is_hopeless || has_enough && queue.retries.is_empty()
    }

    /// The counts of all batches so far.
    pub(crate) fn total(&self) -> ExplorationCounts {
        self.queue().total.clone()
    }

    fn queue(&self) -> MutexGuard<'_, WorkQueue> {
        self.queue.lock().expect("a panic ends the process")
    }

    /// How long a store may take to open in a run with short timeouts, in us.
    fn ready_us(&self) -> u64 {
        (READY_FACTOR * self.start_us.load(Ordering::Relaxed)).max(READY_US).min(self.runner.store.init_timeout_us)
    }
}

impl<'w> Worker<'w, '_> {
    /// Builds the next state of a crash point, and reopens it unless it has been tried.
    fn draw(&mut self, Draw { recording, point, number }: &Draw) -> Result<()> {
        let kinds = self.explorer.fault_kinds;
        let crash_point = &recording.recorded.points.points[*point];
        // The rotation selects the crash with which this point begins.
        let rotation = if crash_point.is_rare_tear {
            kinds.rotation_for_tearing()
        } else if crash_point.follows_reply {
            // After a reply, the first crash drops all unsynced data.
            0
        } else {
            *point
        };
        let state = CrashState::new(recording, *point, kinds.crash(rotation, *number), *number);

        // Charge the state's cost, and find out whether it is new.
        let digest = state.disk.digest();
        let mut counts = ExplorationCounts::default();
        let start_ms = if self.explorer.shortcuts.are_used() { SHORTCUT_MS } else { START_MS };
        let cost = state.cost() + start_ms;
        let mut queue = self.explorer.queue();
        let drawn = queue.frontier.admit(&state, digest, cost, kinds);
        let is_new = drawn.is_new && queue.claim(&state, digest);
        if is_new {
            queue.count(&state, digest, cost, &mut counts);
        }
        drop(queue);

        if kinds.is_first_of_its_kind(rotation, *number) {
            counts.items_of(state.period(), state.fault()).tried = 1;
        }
        self.count(&ExplorationCounts {
            exhausted: drawn.has_exhausted.into(),
            kinds_tried: drawn.is_first_of_kind.into(),
            ..counts
        });
        if is_new { self.reopen(state) } else { Ok(()) }
    }

    /// Judges a state, and counts the outcome.
    fn reopen(&mut self, state: CrashState) -> Result<()> {
        let mut counts = ExplorationCounts::default();
        let period = state.period();
        let fault = state.fault();

        // Try the shortcut first. Only a pass is trusted, and a state that passes may be the base of a new recording.
        let outcome = if let Some(result) = self.try_shortcut(&state)?
            && result.has_passed()
        {
            counts.shortcuts = 1;
            counts.cached = result.is_cached.into();
            self.explorer.shortcuts.count_hit();
            self.explorer.queue().offer(&state);
            self.count_exercised(&result.verdict);
            Outcome::Held
        } else {
            let run = self.try_state(&state)?;
            if run.finding == Finding::Passed {
                self.explorer.shortcuts.count_miss();
                self.explorer.queue().offer(&state);
            }
            self.handle_finding(CrashCase::CrashState(Box::new(state)), run)?
        };
        counts.items_of(period, fault).count(outcome);
        self.count(&counts);
        Ok(())
    }

    /// Reopens a state with an ordinary start, in a run with short timeouts.
    fn try_state(&self, state: &CrashState) -> Result<Run<'w>> {
        self.explorer.runner.run(state.plan(), self.short_timeout_continuation(state), self.slot)
    }

    /// The settings for a run with short timeouts that continues from a state and does not record.
    fn short_timeout_continuation<'s>(&self, state: &'s CrashState) -> Continuation<'s> {
        Continuation {
            node: state.recording.lineage.node,
            past: Some(state.past()),
            short_ready_timeout_us: Some(self.explorer.ready_us()),
            records: false,
            recorded: None,
        }
    }

    /// Adds counts to this batch and to the total.
    fn count(&mut self, counts: &ExplorationCounts) {
        self.batch.counts.add(counts);
        self.explorer.queue().total.add(counts);
    }

    /// Counts how often each promised property could have failed in a run that passed.
    fn count_exercised(&mut self, verdict: &Verdict) {
        for property in verdict.properties.iter().filter(|property| property.standing == Standing::Promised) {
            *self.batch.exercised.entry(property.property.clone()).or_default() += property.exercised;
        }
    }
}
