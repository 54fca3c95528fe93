//! The plans of an exploration. Each is an ordinary one: a closed loop whose faults wait for single calls.

use std::sync::Arc;

use anyhow::Result;
use temblor_workloads::chance::mix;
use temblor_workloads::draw::Wishes;
use temblor_workloads::plan::{
    Aim, Anchor, Ask, CloseBy, Crash, Fault, IoPoint, Kind, OPERATIONS_DONE, Plan, Profile, STARTS, Seen, When,
};

use crate::config::options::Executor;
use crate::runner::sources::generator::draw_for;
use crate::systems::System;
use crate::systems::daemons::test_commands;
use crate::testbed::disk::served::{Period, Progress, RecordedCall};

/// How many operations follow a crash or an error in a recording, and how many crashes may follow each other.
const OPERATIONS_AFTER: usize = 10;
pub(super) const DEPTH_MAX: usize = 5;
/// How long tests make load in their place, in us.
const LOAD_US: u64 = 2_000_000;
/// Only the first operations may read everything. Each state would get all their replies again.
const READERS_MAX: usize = 20;
/// The longest main phase, in us.
const LENGTH_US: u64 = 300_000_000;
/// How long a sync takes, in us: enough for a reply that was sent before it to be in the history.
const SYNC_US: u64 = 1_000;
/// The largest value of a recording with large ones, in bytes. Their mean is a quarter of that.
const LARGE: u32 = 70_001;

/// The requests of a recording, and the faults that have led to it.
#[derive(Clone, Debug)]
pub(super) struct Lineage {
    /// A plan with more operations than any of its runs sends, and no faults.
    base: Arc<Plan>,
    /// The position of the store's node.
    pub node: usize,
    pub faults: Vec<Fault>,
    /// For each of them, which such call it is on any file.
    ordinals: Vec<u32>,
    /// How its recording closes a library.
    pub close_by: Option<CloseBy>,
}

impl Lineage {
    /// A new one, with room for a first recording of so many operations by so many clients.
    pub fn draw(
        system: &System,
        profile: Option<Profile>,
        (operations, clients): (usize, u32),
        seed: u64,
    ) -> Result<Self> {
        let count = (operations + (DEPTH_MAX + 1) * OPERATIONS_AFTER) as u64;
        let (workload, nemesis) = (system.workloads()[0].to_owned(), vec!["none".to_owned()]);
        let wishes = Wishes { workload, nemesis, length_us: 12_000 * count, rate: 100, ..Wishes::default() };
        let mut plan = draw_for(Executor::Processes, system, system.node_names(1), &wishes, seed)?;
        let reads_all = |ask: Ask, number| {
            ask == Ask::Look
                || plan
                    .bodies
                    .get(&number)
                    .is_some_and(|of| of["type"] == "scan" || of["type"] == "read" && plan.requests.is_empty())
        };
        let all = std::mem::take(&mut plan.operations).into_iter().enumerate();
        plan.operations =
            all.filter(|(at, of)| *at < READERS_MAX || !reads_all(of.ask, of.number)).map(|(_, of)| of).collect();
        (plan.clients_max, plan.overdue_us, plan.length_us) = (Some(clients), None, LENGTH_US);
        (plan.scenes, plan.faults, plan.requested, plan.faulty) = Default::default();
        let mut disk = system.described_disk(Default::default());
        (disk.profile, disk.sync_us) = (profile.unwrap_or(disk.profile), SYNC_US);
        let tests = system.real().and_then(|real| real.tests(seed).ok()).unwrap_or_default();
        let surroundings = &mut plan.surroundings;
        (surroundings.disk, surroundings.closed_loop, surroundings.queued_max_us) = (Some(disk), true, None);
        surroundings.from_first_start = tests.iter().all(|test| test.when != test_commands::When::Before);
        plan.surroundings.disk = system.disk(&plan, Executor::Processes);
        let main = system.setting(plan.nodes.clone()).features.roles[0].nodes[0].clone();
        let node = plan.nodes.iter().position(|name| *name == main).expect("the main role has a node");
        Ok(Self { base: Arc::new(plan), node, faults: Vec::new(), ordinals: Vec::new(), close_by: None })
    }

    /// The same with large values, if the workload can have them.
    pub fn draw_large(system: &System, profile: Option<Profile>, size: (usize, u32), seed: u64) -> Result<Self> {
        let mut lineage = Self::draw(system, profile, size, seed)?;
        let plan = Arc::make_mut(&mut lineage.base);
        let bytes = |number: u64| LARGE >> (mix(seed, &[number]) % 8);
        if plan.workload == "batches" {
            let writes = plan.bodies.values_mut().filter_map(|body| body.get_mut("writes")?.as_array_mut()).flatten();
            writes
                .filter(|write| !write[1].is_null())
                .zip(0..)
                .for_each(|(write, number)| write[1] = bytes(number).into());
        } else if system.setting(plan.nodes.clone()).features.large_values {
            plan.sizes.extend(
                plan.operations.iter().filter(|of| of.ask == Ask::Write).map(|of| (of.number, bytes(of.number))),
            );
        }
        Ok(lineage)
    }

    pub fn has_operations(&self) -> bool {
        !self.base.operations.is_empty()
    }

    /// The same with faults that count the calls on all files, in case a name is random and its pattern does not show it.
    pub fn without_names(&self) -> Self {
        let mut lineage = self.clone();
        for (fault, nth) in lineage.faults.iter_mut().zip(&self.ordinals) {
            let at = point_of(fault).expect("each waits for a call");
            (at.file, at.nth) = (None, *nth);
        }
        lineage
    }

    /// The same with its last fault at a slightly earlier call, in case threads in the background make fewer this time.
    pub fn earlier(&self) -> Self {
        let mut lineage = self.clone();
        lineage.faults.last_mut().and_then(point_of).into_iter().for_each(|at| at.nth = (at.nth * 3 / 4).max(1));
        lineage
    }

    /// A plan of a similar lineage, with these faults in place of that one's.
    pub fn apply_to(&self, plan: &Plan) -> Plan {
        let mut plan = plan.clone();
        plan.faults[..self.faults.len()].clone_from_slice(&self.faults);
        plan
    }

    pub fn seed(&self) -> u64 {
        self.base.seed
    }

    pub fn name(&self) -> &str {
        &self.base.nodes[self.node]
    }

    /// The error among its faults, if it has one.
    pub fn error(&self) -> Option<&Fault> {
        self.faults.iter().find(|fault| fault.on.is_some())
    }

    /// The id of its next fault. That decides what a loss of power takes, so each draw at a point has another.
    pub fn next_id(&self, draw: u32) -> u32 {
        self.faults.last().map_or(0, |fault| fault.id) + 1 + draw
    }

    /// The same with a crash just before a call.
    pub fn with_crash(&self, call: &RecordedCall, crash: Crash, draw: u32, tears: bool) -> Self {
        let mut at = call.point();
        at.tear = tears.then_some(draw);
        self.with((self.next_id(draw), call), None, Kind::CrashAtIo { node: self.name().to_owned(), at, crash })
    }

    /// The same with an error for a call.
    pub fn with_error(&self, call: &RecordedCall, error: Kind) -> Self {
        let mut aim = Aim::from(String::new());
        aim.at = Some(call.point());
        self.with((self.next_id(0), call), Some(aim), error)
    }

    /// The plan that ends with its last fault, when the run has got so far.
    pub fn plan_until(&self, progress: Progress) -> Plan {
        match progress.period {
            Some(Period::Closing) => self.plan_of(progress.sent, 0, Kind::Shutdown { node: self.name().to_owned() }),
            _ => self.plan(progress.sent.max(1), progress.at_us + 2 * LOAD_US),
        }
    }

    /// The plan that goes on from there for a while, and ends with this crash.
    pub fn plan_beyond(&self, progress: Progress, last: Kind) -> Plan {
        self.plan_of(progress.sent + OPERATIONS_AFTER, progress.at_us + LOAD_US, last)
    }

    /// The plan of a first recording with so many operations.
    pub fn first_plan(&self, operations: usize, last: Kind) -> Plan {
        self.plan_of(operations, LOAD_US * u64::from(operations.max(16).ilog2() - 3), last)
    }

    fn plan_of(&self, operations: usize, load_us: u64, last: Kind) -> Plan {
        let mut plan = self.plan(operations, load_us + LOAD_US);
        let when = if plan.operations.is_empty() { When::AtUs(load_us) } else { at_next(OPERATIONS_DONE, None) };
        plan.faults.push(Fault { id: self.next_id(0), when, for_us: None, on: None, fault: last });
        plan
    }

    /// The length only matters if tests make the load.
    fn plan(&self, operations: usize, length_us: u64) -> Plan {
        let (base, mut surroundings) = (&*self.base, self.base.surroundings);
        surroundings.close_by = self.close_by;
        let operations = base.operations[..operations.min(base.operations.len())].to_vec();
        let numbers = || operations.iter().map(|operation| operation.number);
        Plan {
            bodies: numbers().filter_map(|number| Some((number, base.bodies.get(&number)?.clone()))).collect(),
            sizes: numbers().filter_map(|number| Some((number, *base.sizes.get(&number)?))).collect(),
            length_us: if operations.is_empty() { length_us } else { base.length_us },
            operations,
            faults: self.faults.clone(),
            format: base.format,
            algorithm: base.algorithm.clone(),
            over: base.over.clone(),
            workload: base.workload.clone(),
            nodes: base.nodes.clone(),
            requests: base.requests.clone(),
            seed: base.seed,
            clients_max: base.clients_max,
            settle_us: base.settle_us,
            surroundings,
            ..Plan::default()
        }
    }

    /// All faults wait from the beginning, and count the calls of all lives.
    fn with(&self, (id, call): (u32, &RecordedCall), on: Option<Aim>, fault: Kind) -> Self {
        let when = match self.base.surroundings.from_first_start {
            true => at_next(STARTS, Some(self.name().to_owned())),
            false => When::AtUs(0),
        };
        let faults = self.faults.iter().cloned().chain([Fault { id, when, for_us: None, on, fault }]);
        Self {
            base: Arc::clone(&self.base),
            faults: faults.collect(),
            ordinals: [&self.ordinals[..], &[call.nth_of_all]].concat(),
            ..*self
        }
    }
}

fn at_next(event: &str, node: Option<String>) -> When {
    When::After(Anchor {
        seen: Seen::Next { event: event.to_owned(), node, from_us: 0, within_us: LENGTH_US },
        delay_us: 0,
    })
}

fn point_of(fault: &mut Fault) -> Option<&mut IoPoint> {
    match &mut fault.fault {
        Kind::CrashAtIo { at, .. } => Some(at),
        _ => fault.on.as_mut()?.at.as_mut(),
    }
}
