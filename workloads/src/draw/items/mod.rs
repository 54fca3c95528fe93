//! The items of a search's worklist, and a short plan for each.
//!
//! ```text
//! requests ─▶ prelude ─▶ situation ─▶ one fault at one step ─▶ ending
//! ```
//!
//! A recording brings one node, the victim, into a situation and shows its steps there. Each further item repeats that
//! with one fault at one step. Nothing here knows a system, a file or a bug by name.

mod aims;
mod calls;
mod chain;
mod connections;
mod ending;
mod injection;
mod listing;
mod playback;
mod preludes;
mod priority;
mod remote;
mod script;
mod situations;
mod states;
mod steps;
mod sweep;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use super::breaks::{BreakPattern, Connection};
use super::requested::selection;
use super::requested::targets::{self, AllowedFault};
use super::{DrawError, Wishes};
use crate::faults::VERSION;
use crate::plan::Plan;
use crate::setting::Setting;
use crate::validity;
use crate::workloads::Workload;
pub use chain::{ChainPosition, Episode};
use injection::{FaultMode, Injection};
pub use remote::{Access, Occurrence, RemoteCall};
use script::Script;
use situations::{Situation, State};
pub use states::{CrashState, DiskSummary};
pub use steps::Step;

/// The steps of each recorded situation, by its name.
pub type Recordings = BTreeMap<String, Vec<Step>>;

/// Lists the items of a real system, and draws their plans.
#[derive(Debug)]
pub struct ItemPlanner {
    setting: Setting,
    /// The setting of each role, as if that role were the whole system.
    roles: Vec<Setting>,
    options: Wishes,
    workload: &'static Workload,
    /// The faults that the user allows, each with a role that may get it.
    allowed_faults: Vec<AllowedFault>,
    /// Whether the host can serve disks, so that calls can be seen and hit.
    pub has_disks: bool,
    /// Whether faults may come during the first start.
    pub has_first_start: bool,
    /// What recordings have shown about the victim's files, by situation.
    pub disks: BTreeMap<String, DiskSummary>,
    /// Whether runs compare the nodes' own copies.
    pub compares_replicas: bool,
    /// Whether a promise is broken by any read that misses an acknowledged write, and not only by a final one.
    pub judges_each_read: bool,
    /// Whether the user's tests judge a run, which they only do as a whole.
    pub has_tests: bool,
    /// The situations whose crash states are screened. This has no effect on the list.
    pub screened: BTreeSet<String>,
}

/// One test of a situation: its recording, or one fault.
#[derive(Clone, Debug)]
pub struct Item {
    /// The name of the situation: `is far behind (250 writes)`.
    pub situation: String,
    /// The kind of fault: `crash before`.
    pub fault: &'static str,
    /// The fault with its step. It is unique within the situation.
    pub text: String,
    /// Lower ranks are more likely to find something.
    pub rank: u32,
    /// Where the item may stand in a chain.
    pub position: ChainPosition,
    /// The events that a run must show to prove that it reached the situation.
    pub proofs: Vec<String>,
    /// The ids of the four coverage classes of the item, from wide to narrow. The first depends on its fault and step.
    /// The others add the victim's role, its state, and whether this is the step's first occurrence or its last. Empty
    /// for other occurrences, and if the item is not aimed at a step.
    pub classes: Vec<u32>,
    /// The situation that `situation` names.
    victim_situation: Situation,
    task: Task,
}

/// What an item's plan does.
#[derive(Clone, Debug)]
enum Task {
    /// Brings the situation about without a fault, to list its steps.
    Record,
    /// Brings the situation about, with one fault at one step.
    Inject(Injection),
    /// The fault of a remote call, or the recording of all such calls.
    Call(Option<calls::CallFault>, calls::Requests),
    /// The faults of one client's connections.
    Break(Connection, BreakPattern),
    /// The fault at this index in `allowed_faults`, at no particular step.
    Sweep { fault_index: usize },
}

/// The plan for some items.
#[derive(Clone, Debug)]
pub struct ItemPlan {
    /// The plan.
    pub plan: Plan,
    /// For each item, the ids of the faults that have to take effect.
    pub faults: Vec<Vec<u32>>,
    /// For each item, its part of the plan. `victim`, `scenes`, `ending` and `counts_from_start` repeat those of the
    /// first.
    pub episodes: Vec<Episode>,
    /// The name of the victim in the plan.
    pub victim: String,
    /// The indices of the scenes that begin while the victim is in its situation.
    pub scenes: Range<usize>,
    /// An event that the victim must show to prove that it reached the situation.
    pub proof: Option<&'static str>,
    /// The positions of the scenes whose conditions have to hold, or else healthy copies may have hidden the damage.
    pub ending: Vec<usize>,
    /// Whether the victim's calls are counted from its next start.
    pub counts_from_start: bool,
    /// Whether the fault may hit another call than the recorded one, so that the item can fail, but not hold.
    pub is_approximate: bool,
}

impl Item {
    fn new(
        situation: String,
        fault: &'static str,
        text: String,
        rank: u32,
        victim_situation: Situation,
        task: Task,
    ) -> Self {
        let position = ChainPosition::Alone;
        Self { situation, fault, text, rank, position, proofs: Vec::new(), classes: Vec::new(), victim_situation, task }
    }

    /// Whether the item's prelude has at most a few hundred writes.
    pub fn is_short(&self) -> bool {
        self.victim_situation.prelude.is_short()
    }

    /// Whether the item's run shows the steps of its situation.
    pub fn is_recording(&self) -> bool {
        matches!(self.task, Task::Record | Task::Call(None, _))
    }

    /// Whether this is one of the few best items, which even the shortest search should try.
    pub fn is_promising(&self) -> bool {
        self.rank < if self.is_recording() { priority::PROMISING_RECORDING } else { priority::PROMISING }
    }

    /// Whether the item records or disturbs remote calls.
    pub fn is_of_calls(&self) -> bool {
        matches!(self.task, Task::Call(..))
    }

    /// Whether the item breaks a kind of connection.
    pub fn is_of_connection(&self) -> bool {
        matches!(self.task, Task::Break(..))
    }

    /// Whether the item is a plain fault at no particular step, which every search should try.
    pub fn is_sweep(&self) -> bool {
        matches!(self.task, Task::Sweep { .. })
    }

    /// The step at which the item's fault is aimed.
    pub fn step(&self) -> Option<&Step> {
        if let Task::Inject(injection) = &self.task { injection.step.as_ref() } else { None }
    }

    /// Whether the item is aimed at a later occurrence of its step. Other requests than the recorded ones may never get
    /// that far.
    pub fn counts_steps(&self) -> bool {
        matches!(&self.task, Task::Inject(injection) if injection.nth > 1)
    }

    /// The index of the victim's role.
    pub fn role(&self) -> usize {
        self.victim_situation.role
    }

    /// Whether the victim is still a member afterwards, and so has to start on the files that a crash leaves.
    pub fn keeps_its_victim(&self) -> bool {
        self.victim_situation.state != State::Leaves
    }

    /// Whether the item tests the first start.
    pub fn is_of_first_start(&self) -> bool {
        self.victim_situation.state == State::FirstStart
    }

    /// Whether the item's fault only counts if it has torn or damaged a file.
    pub fn changes_files(&self) -> bool {
        match &self.task {
            Task::Inject(Injection { mode: FaultMode::Exact(state), .. }) => state.changes_files(),
            _ => false,
        }
    }
}

impl ItemPlanner {
    /// A planner for the faults and the workload in these options.
    pub fn new(setting: Setting, options: Wishes) -> Result<Self, DrawError> {
        let workload = selection::workload(&options.workload, &setting)?;
        let (mut allowed_faults, _) = targets::choose(&setting, &options)?;
        allowed_faults.retain(|allowed| allowed.fault.class != VERSION && setting.is_real() && options.rate > 0);
        Ok(Self {
            roles: setting.by_role(),
            setting,
            options,
            workload,
            allowed_faults,
            has_disks: false,
            has_first_start: false,
            compares_replicas: false,
            judges_each_read: false,
            has_tests: false,
            disks: BTreeMap::new(),
            screened: BTreeSet::new(),
        })
    }

    /// The names of the faults that plans may have.
    pub fn faults(&self) -> Vec<&'static str> {
        targets::distinct_kinds(self.allowed_faults.iter()).into_iter().map(|fault| fault.name).collect()
    }

    /// Whether the system is a single node.
    pub fn has_one_node(&self) -> bool {
        self.setting.nodes.len() == 1
    }

    /// Whether the role at this position consists of clients.
    fn is_client_role(&self, role: usize) -> bool {
        self.setting.has_roles() && !self.setting.roles[role].is_server()
    }

    /// Whether neither requests nor tests make any load, so that the programs have to make their own.
    fn has_no_client_load(&self) -> bool {
        !self.has_tests && super::has_no_requests(self.workload, &self.setting)
    }

    /// The plan for one item, or for a chain of items of one role. `None` if the model does not allow it. `round`
    /// counts the earlier tries of the item. In round 0 the plan has the same requests as the recording.
    pub fn draw(&self, items: &[Item], round: u32, seed: u64) -> Option<ItemPlan> {
        let first = items.first()?;
        let is_approximate = matches!(first.task, Task::Call(Some(_), _)) && round == calls::BY_POSITION;
        // Calls are counted, so their requests stay the same.
        let mut script = Script::new(self, &first.victim_situation, if first.is_of_calls() { 0 } else { round }, seed);
        let episodes = script.add_episodes(items, round);
        let mut plan = script.finish();
        if first.is_of_calls() {
            plan.surroundings.disk = None;
            calls::add_each_request(&mut plan);
        }
        validity::check(&plan).and_then(|()| validity::check_against(&plan, &self.setting)).ok()?;

        let Episode { victim, situation: scenes, ending, counts_from_start, .. } = episodes[0].clone();
        Some(ItemPlan {
            plan,
            faults: episodes.iter().map(|episode| episode.faults.clone()).collect(),
            episodes,
            victim,
            scenes,
            ending,
            counts_from_start,
            is_approximate,
            proof: first.victim_situation.proof().filter(|_| first.is_recording()),
        })
    }
}
