//! Exploring: records short runs of a store on one node, and reopens every distinct state that a crash could have left.
//!
//! Each state is judged in a run of its own, whose conductor gets the inputs of the recording up to that point, and then the crash. So
//! it has an ordinary plan and an ordinary history. Such runs are hasty; a failure that more time could mend is tried again with patience.

mod blame;
mod confirmation;
mod counts;
mod crash_kinds;
mod crash_report;
mod errors;
mod failures;
mod frontier;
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
use crate::executor::processes::{Continuation, Interrupts, Shortcut};
use crate::host::exit::usage;
use crate::runner::sources::worklist::Outcome;
use crate::store::folder::RunFolder;
use crate::systems::System;
use crate::systems::launch::Launch;
use crate::runner::engine::outcome::{Doubt, RunOutcome};
pub(crate) use counts::{Explored, Items, add_all};
use crash_kinds::CrashKinds;
pub(crate) use crash_report::{ACCOUNT, DATA};
use failures::{FailureGroups, Suspect};
use frontier::Draw;
use plans::Lineage;
use queue::{SHORTCUT_MS, START_MS, Task, WorkQueue};
use recordings::FIRSTS;
pub(crate) use runs::FailureGroup;
use runs::{Finding, Run, Runs, outcome};
use shortcuts::Shortcuts;
use states::State;

/// How long a store may take to open in a hasty run, in us, unless a recording has taken a tenth of that.
const READY_US: u64 = 5_000_000;
/// How often a thread looks for work while the first recording is made.
const PATIENCE: Duration = Duration::from_millis(5);

/// What is explored.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Store<'a> {
    pub system: &'a System,
    pub launch: &'a Launch,
    pub foreign: Option<&'a NodeCommand>,
    pub init_timeout_us: u64,
    /// The faults, as for `--nemesis`.
    pub faults: &'a [String],
    /// The guarantees of its disk, unless they are those of its description.
    pub profile: Option<Profile>,
    /// How many states are enough.
    pub states_max: Option<u64>,
    /// Whether states may be reopened without an ordinary start.
    pub shortcuts: bool,
}

/// One exploration, which threads share.
#[derive(Debug)]
pub(crate) struct Explorer<'a> {
    trials: Runs<'a>,
    ways: CrashKinds,
    seed: u64,
    queue: Mutex<WorkQueue>,
    causes: Mutex<FailureGroups>,
    shortcuts: Shortcuts,
    /// The longest first start, and the time of an operation, in us.
    start_us: AtomicU64,
    operation_us: AtomicU64,
}

/// A part of an exploration. It ends with the first run that has to be kept.
#[derive(Debug, Default)]
pub(crate) struct Part {
    pub counts: Explored,
    /// How often each promised property could have failed.
    pub exercised: BTreeMap<String, u64>,
    /// How often each expected failure was met.
    pub expected: BTreeMap<String, u64>,
    pub kept: Option<Kept>,
}

/// A run with all its files.
#[derive(Debug)]
pub(crate) struct Kept {
    pub plan: Plan,
    pub verdict: Verdict,
    pub reason: KeptFor,
}

/// Why a run is kept.
#[derive(Debug)]
pub(crate) enum KeptFor {
    /// It is the best example of this failure so far.
    Failure(FailureGroup),
    NoVerdict { doubt: Doubt, why: String },
}

/// The work of one thread on a part.
struct Worker<'w, 'a> {
    explorer: &'w Explorer<'a>,
    interrupts: &'w Interrupts,
    /// Where a run is kept.
    folder: &'w Path,
    part: Part,
    /// Its reused machine, with the folder of that.
    shortcut: Option<(Shortcut, RunFolder)>,
    /// Whether its part should have ended.
    is_late: bool,
}

impl Store<'_> {
    /// Whether it lives in its adapter.
    fn is_library(&self) -> bool {
        self.system.setting(self.system.node_names(1)).features.roles[0].processes.is_empty()
    }

    /// Checks that it can be explored.
    pub fn check(&self) -> Result<()> {
        let (system, name) = (self.system, self.system.name());
        if system.real().is_none() {
            return Err(usage(format!("{name} is not a real system; only a description can be explored")));
        }
        system
            .check_nodes(&system.node_names(1))
            .map_err(|why| usage(format!("only one node can be explored, but {why}")))?;
        let setting = system.setting(system.node_names(1));
        if let Some(role) = setting.features.roles[1..].iter().find(|role| !role.processes.is_empty()) {
            return Err(usage(format!(
                "only one node can be explored, but {name} also has daemons in the role {}",
                role.name
            )));
        }
        if setting.crashes != Crashes::Recover || setting.features.roles[0].faulty_max == 0 {
            return Err(usage(format!(
                "{name} can't be explored, because its model does not let a single node crash and restart"
            )));
        }
        let (ways, lineage) =
            (CrashKinds::named(self.faults, &setting)?, Lineage::draw(system, self.profile, FIRSTS[0], 0)?);
        let plan = lineage.first_plan(FIRSTS[0].0, ways.last(0, lineage.name()));
        check_against(&plan, &setting).map_err(|flaw| usage(format!("{name} can't be explored: {}", flaw.what)))
    }
}

impl<'a> Explorer<'a> {
    /// A new one, for a store that was [checked](Store::check).
    pub fn new(store: Store<'a>, seed: u64, scratch: tempfile::TempDir) -> Result<Self> {
        let ways = CrashKinds::named(store.faults, &store.system.setting(store.system.node_names(1)))?;
        let lineage = Lineage::draw(store.system, store.profile, FIRSTS[0], seed)?;
        store.system.check_needs(&lineage.first_plan(1, ways.last(0, lineage.name())), Executor::Processes)?;
        let (queue, causes, start_us, operation_us) = Default::default();
        Ok(Self {
            trials: Runs::new(store, scratch)?,
            ways,
            seed,
            shortcuts: Shortcuts::of(&store),
            queue,
            causes,
            start_us,
            operation_us,
        })
    }

    /// Works until `is_enough` says so, or a run has to be kept. That gets this folder.
    pub fn work(&self, folder: &Path, interrupts: &Interrupts, is_enough: impl Fn(&Part) -> bool) -> Result<Part> {
        let mut worker =
            Worker { explorer: self, interrupts, folder, part: Part::default(), shortcut: None, is_late: false };
        while worker.part.kept.is_none() && !self.is_done() && interrupts.count() == 0 {
            worker.is_late = is_enough(&worker.part);
            // States that have failed are decided even when the time is up.
            if worker.is_late && self.queue().again.is_empty() {
                break;
            }
            let task = self.queue().next(self.ways);
            match task {
                Some(Task::Draw(draw)) => worker.draw(&draw)?,
                Some(Task::Reopen(state)) => worker.reopen(*state)?,
                Some(Task::Record(number, source)) => {
                    let recorded = worker.record(number, source);
                    self.queue().under_way -= 1;
                    recorded?;
                }
                None => std::thread::sleep(PATIENCE),
            }
        }
        if let Some((shortcut, folder)) = worker.shortcut {
            drop(shortcut);
            self.trials.release(&folder);
        }
        Ok(worker.part)
    }

    /// Whether more work would be of no use.
    pub fn is_done(&self) -> bool {
        let queue = self.queue();
        let has_enough = self.trials.store.states_max.is_some_and(|most| queue.total.states >= most);
        queue.is_hopeless || has_enough && queue.again.is_empty()
    }

    /// The counts of all its parts so far.
    pub fn total(&self) -> Explored {
        self.queue().total.clone()
    }

    fn queue(&self) -> MutexGuard<'_, WorkQueue> {
        self.queue.lock().expect("a panic ends the process")
    }

    /// How long a store may take to open in a hasty run, in us.
    fn ready_us(&self) -> u64 {
        (10 * self.start_us.load(Ordering::Relaxed)).max(READY_US).min(self.trials.store.init_timeout_us)
    }
}

impl<'w> Worker<'w, '_> {
    fn draw(&mut self, Draw { recording, point, number }: &Draw) -> Result<()> {
        let ways = self.explorer.ways;
        let turn = match &recording.recorded.points.points[*point] {
            rare if rare.is_rare_tear => ways.turn_of_tear(),
            // After a reply, the first crash takes all that is unsynced.
            first if first.follows_reply => 0,
            _ => *point,
        };
        let state = State::new(recording, *point, ways.crash(turn, *number), *number);
        let digest = state.disk.digest();
        let mut counts = Explored::default();
        let cost = state.cost() + if self.explorer.shortcuts.are_used() { SHORTCUT_MS } else { START_MS };
        let mut queue = self.explorer.queue();
        let drawn = queue.frontier.admit(&state, digest, cost, ways);
        let is_new = drawn.is_new && !queue.is_known(&state, digest);
        if is_new {
            queue.count(&state, digest, cost, &mut counts);
        }
        drop(queue);
        if ways.is_first_of_its_kind(turn, *number) {
            counts.items_of(state.period(), state.fault()).tried = 1;
        }
        self.count(&Explored {
            exhausted: drawn.has_exhausted.into(),
            kinds_tried: drawn.is_first_of_kind.into(),
            ..counts
        });
        if is_new { self.reopen(state) } else { Ok(()) }
    }

    fn reopen(&mut self, state: State) -> Result<()> {
        let mut counts = Explored::default();
        let period = state.period();
        let fault = state.fault();
        let result =
            if let Some((judged, is_cached)) = self.by_shortcut(&state)?.filter(|(judged, _)| outcome(judged) == RunOutcome::Held) {
                (counts.shortcuts, counts.cached) = (1, is_cached.into());
                self.explorer.shortcuts.count(true);
                self.explorer.queue().offer(&state);
                self.count_chances(&judged.verdict);
                Outcome::Held
            } else {
                let trial = self.try_state(&state)?;
                if trial.finding == Finding::Held {
                    self.explorer.shortcuts.count(false);
                    self.explorer.queue().offer(&state);
                }
                self.follow_up(Suspect::State(Box::new(state)), trial)?
            };
        counts.items_of(period, fault).count(result);
        self.count(&counts);
        Ok(())
    }

    /// A hasty run with an ordinary start.
    fn try_state(&self, state: &State) -> Result<Run<'w>> {
        self.explorer.trials.run(state.plan(), self.hastily(state), self.interrupts)
    }

    fn hastily<'s>(&self, state: &'s State) -> Continuation<'s> {
        let (node, hasty_ready_us) = (state.recording.lineage.node, Some(self.explorer.ready_us()));
        Continuation { node, past: Some(state.past()), hasty_ready_us, records: false, recorded: None }
    }

    fn count(&mut self, counts: &Explored) {
        self.part.counts.add(counts);
        self.explorer.queue().total.add(counts);
    }

    /// Counts the chances to fail in a run that has held.
    fn count_chances(&mut self, verdict: &Verdict) {
        for property in verdict.properties.iter().filter(|property| property.standing == Standing::Promised) {
            *self.part.exercised.entry(property.property.clone()).or_default() += property.exercised;
        }
    }
}
