//! Builds the plans of an exploration. Each is an ordinary plan: a closed loop whose faults wait for single disk calls.
//!
//! A first recording begins with the store's first start. Further recordings continue from a crash state, or repeat a
//! run with an error at one call. A [`Lineage`] holds the workload and the faults so far, from which the plan of each
//! of these runs is made.

use std::sync::Arc;

use anyhow::Result;
use serde_json::Value;
use temblor_workloads::chance::mix;
use temblor_workloads::draw::Wishes;
use temblor_workloads::plan::{
    Aim, Anchor, Ask, CloseBy, Crash, Fault, IoPoint, Kind, OPERATIONS_DONE, Operation, Plan, Profile, STARTS, Seen,
    When,
};

use crate::config::options::Executor;
use crate::runner::sources::generator::draw_for;
use crate::systems::System;
use crate::systems::daemons::test_commands;
use crate::testbed::disk::served::{Period, Progress, RecordedCall};

/// How many operations follow a crash or an error in a recording.
const OPERATIONS_AFTER: usize = 10;
/// How many crashes may follow each other.
pub(super) const DEPTH_MAX: usize = 5;
/// How long the load lasts if tests make it instead of operations, in us.
const LOAD_US: u64 = 2_000_000;
/// Only this many of the first operations may read everything, because each state would get all their replies again.
const FULL_READS_UNTIL: usize = 20;
/// The longest main phase, in us.
const LENGTH_US: u64 = 300_000_000;
/// How long a sync takes, in us: enough for a reply that was sent before it to be in the history.
const SYNC_US: u64 = 1_000;
/// The largest value of a recording with large ones, in bytes. Their mean is a quarter of that.
const LARGE_VALUE_BYTES: u32 = 70_001;
/// A large value is [`LARGE_VALUE_BYTES`] halved fewer than this many times.
const LARGE_HALVINGS: u64 = 8;
/// The rate at which the workload is drawn, in operations per second.
const DRAWN_RATE: u32 = 100;
/// The time that is drawn for each operation that is needed, in us. At that rate, it gives a fifth more than needed.
const DRAWN_US_PER_OPERATION: u64 = 12_000;
/// A workload of this length, in us, has each kind of operation. A short one may lack a rare kind.
const COMPLETE_US: u64 = 10_000_000;

/// The size of a recording that begins with the first start.
#[derive(Clone, Copy, Debug)]
pub(super) struct RecordingSize {
    pub operations: usize,
    pub clients: u32,
}

/// An operation that reads everything.
#[derive(Clone, Debug)]
struct FullRead {
    operation: Operation,
    body: Option<Value>,
}

/// The requests of a recording, and the faults that have led to it. Of a [`Progress`] in its run, `sent` counts the
/// requests so far, and `period` says what the store was doing.
#[derive(Clone, Debug)]
pub(super) struct Lineage {
    /// A plan with more operations than any of its runs sends, and no faults.
    base: Arc<Plan>,
    /// An operation that reads everything, if the workload has one.
    full_read: Option<FullRead>,
    /// The position of the store's node.
    pub node: usize,
    pub faults: Vec<Fault>,
    /// For each fault, the number of its call among such calls on all files.
    ordinals: Vec<u32>,
    /// How the recording closes a library.
    pub close_by: Option<CloseBy>,
}

impl Lineage {
    /// Draws a workload with enough operations for a first recording of this size and all that may follow it.
    pub(super) fn draw(system: &System, profile: Option<Profile>, size: RecordingSize, seed: u64) -> Result<Self> {
        let count = (size.operations + (DEPTH_MAX + 1) * OPERATIONS_AFTER) as u64;
        let wishes = Wishes {
            workload: system.workloads()[0].to_owned(),
            nemesis: vec!["none".to_owned()],
            length_us: DRAWN_US_PER_OPERATION * count,
            rate: DRAWN_RATE,
            ..Wishes::default()
        };
        let mut plan = draw_for(Executor::Processes, system, system.node_names(1), &wishes, seed)?;
        let mut full_read = find_full_read(&plan);
        if full_read.is_none() {
            let longer = Wishes { length_us: COMPLETE_US, ..wishes };
            full_read = find_full_read(&draw_for(Executor::Processes, system, system.node_names(1), &longer, seed)?);
        }

        // Keep only the operations: the exploration adds its own faults, and ends each run when those are done.
        drop_late_full_reads(&mut plan);
        plan.clients_max = Some(size.clients);
        plan.overdue_us = None;
        plan.length_us = LENGTH_US;
        plan.scenes = Default::default();
        plan.faults = Vec::new();
        plan.requested = Default::default();
        plan.faulty = Default::default();
        set_surroundings(&mut plan, system, profile, seed);

        // The store runs on the first node of the main role.
        let main = system.setting(plan.nodes.clone()).roles[0].nodes[0].clone();
        let node = plan.nodes.iter().position(|name| *name == main).expect("the main role has a node");
        Ok(Self { base: Arc::new(plan), full_read, node, faults: Vec::new(), ordinals: Vec::new(), close_by: None })
    }

    /// Draws a workload whose values are large, if the workload allows that.
    pub(crate) fn draw_large(
        system: &System,
        profile: Option<Profile>,
        size: RecordingSize,
        seed: u64,
    ) -> Result<Self> {
        let mut lineage = Self::draw(system, profile, size, seed)?;

        // The workload `batches` has the sizes of its values in its request bodies, and all others in `sizes`.
        let plan = Arc::make_mut(&mut lineage.base);
        let bytes = |number: u64| LARGE_VALUE_BYTES >> (mix(seed, &[number]) % LARGE_HALVINGS);
        if plan.workload == "batches" {
            let writes = plan.bodies.values_mut().filter_map(|body| body.get_mut("writes")?.as_array_mut()).flatten();
            // A write is a key and a value, and a null value deletes the key.
            for (write, number) in writes.filter(|write| !write[1].is_null()).zip(0..) {
                write[1] = bytes(number).into();
            }
        } else if system.setting(plan.nodes.clone()).large_values {
            for operation in &plan.operations {
                if operation.ask == Ask::Write {
                    plan.sizes.insert(operation.number, bytes(operation.number));
                }
            }
        }
        Ok(lineage)
    }

    /// The plan in which a read and a power failure follow the last crash, which came at this progress.
    ///
    /// A kill leaves unsynced writes in the page cache. A store that serves them has to keep them, but its next write
    /// would sync them by accident.
    pub(crate) fn plan_read_after(&mut self, progress: Progress) -> Plan {
        self.insert_read(progress);
        self.close_by = None;
        let power_failure = Kind::PowerFailure { nodes: vec![self.name().to_owned()], keep_ppm: 0, wait_us: 0 };
        self.plan_ending_with(progress.sent + 1, 0, power_failure)
    }

    /// Makes a read the next operation after this progress, if the workload has one that shows the last write.
    fn insert_read(&mut self, progress: Progress) {
        let plan = Arc::make_mut(&mut self.base);
        let Some(last) = progress.sent.checked_sub(1).and_then(|at| plan.operations.get(at)).cloned() else { return };
        let FullRead { operation: read, body } = match &self.full_read {
            Some(read) => read.clone(),
            None if last.ask.belongs_to(Ask::Write) => {
                FullRead { operation: Operation { ask: Ask::Read, ..last.clone() }, body: None }
            }
            None => return,
        };

        let used = plan.operations.iter().map(|operation| operation.number).chain(plan.bodies.keys().copied());
        let number = used.max().unwrap_or(0) + 1;
        if let Some(body) = body {
            plan.bodies.insert(number, body);
        }
        plan.operations.insert(progress.sent, Operation { number, when: last.when, ..read });
    }

    pub(crate) fn has_operations(&self) -> bool {
        !self.base.operations.is_empty()
    }

    /// A copy whose faults count the calls on all files, in case a name is random and its pattern does not show it.
    pub(crate) fn without_names(&self) -> Self {
        let mut lineage = self.clone();
        for (fault, nth) in lineage.faults.iter_mut().zip(&self.ordinals) {
            let at = point_of(fault).expect("each waits for a call");
            at.file = None;
            at.nth = *nth;
        }
        lineage
    }

    /// A copy whose last fault comes a quarter earlier, in case background threads make fewer calls this time.
    pub(crate) fn earlier(&self) -> Self {
        let mut lineage = self.clone();
        if let Some(at) = lineage.faults.last_mut().and_then(point_of) {
            at.nth = (at.nth * 3 / 4).max(1);
        }
        lineage
    }

    /// Copies the plan of a similar lineage, and replaces that lineage's faults with the faults of this one.
    pub(crate) fn apply_to(&self, plan: &Plan) -> Plan {
        let mut plan = plan.clone();
        plan.faults[..self.faults.len()].clone_from_slice(&self.faults);
        plan
    }

    pub(crate) fn seed(&self) -> u64 {
        self.base.seed
    }

    /// The name of the store's node.
    pub(super) fn name(&self) -> &str {
        &self.base.nodes[self.node]
    }

    /// The injected error among the faults, if there is one.
    pub(super) fn error(&self) -> Option<&Fault> {
        // Only errors are aimed with `on`. A crash has its call in its kind.
        self.faults.iter().find(|fault| fault.on.is_some())
    }

    /// The id of the next fault. The id decides what a power failure loses, so each draw at a point gets its own.
    pub(crate) fn next_id(&self, draw: u32) -> u32 {
        self.faults.last().map_or(0, |fault| fault.id) + 1 + draw
    }

    /// A copy that ends with a crash just before a call.
    pub(crate) fn with_crash(&self, call: &RecordedCall, crash: Crash, draw: u32, tears: bool) -> Self {
        let mut at = call.point();
        at.tear = if tears { Some(draw) } else { None };
        self.with_fault(self.next_id(draw), call, None, Kind::CrashAtIo { node: self.name().to_owned(), at, crash })
    }

    /// A copy that ends with an error for a call.
    pub(crate) fn with_error(&self, call: &RecordedCall, error: Kind) -> Self {
        let mut aim = Aim::from(String::new());
        aim.at = Some(call.point());
        self.with_fault(self.next_id(0), call, Some(aim), error)
    }

    /// The plan that ends with the lineage's last fault, which strikes when the run has made this progress.
    pub(crate) fn plan_until(&self, progress: Progress) -> Plan {
        match progress.period {
            Some(Period::Closing) => {
                self.plan_ending_with(progress.sent, 0, Kind::Shutdown { node: self.name().to_owned() })
            }
            _ => self.plan(progress.sent.max(1), progress.at_us + 2 * LOAD_US),
        }
    }

    /// The plan that continues for a while after this progress, and ends with the fault `last`.
    pub(crate) fn plan_beyond(&self, progress: Progress, last: Kind) -> Plan {
        self.plan_ending_with(progress.sent + OPERATIONS_AFTER, progress.at_us + LOAD_US, last)
    }

    /// The plan of a first recording with this many operations, which ends with the fault `last`.
    pub(crate) fn first_plan(&self, operations: usize, last: Kind) -> Plan {
        // Load from tests lasts one `LOAD_US` below 32 operations, and one more for each doubling.
        let load_us = LOAD_US * u64::from(operations.max(16).ilog2() - 3);
        self.plan_ending_with(operations, load_us, last)
    }

    /// A plan with the fault `last` after its operations, or after `load_us` if tests make the load.
    fn plan_ending_with(&self, operations: usize, load_us: u64, last: Kind) -> Plan {
        let mut plan = self.plan(operations, load_us + LOAD_US);
        let when = if plan.operations.is_empty() { When::AtUs(load_us) } else { at_next(OPERATIONS_DONE, None) };
        plan.faults.push(Fault { id: self.next_id(0), when, for_us: None, on: None, fault: last });
        plan
    }

    /// A plan with the first operations and all faults of the lineage. The length only matters if tests make the load.
    fn plan(&self, operations: usize, length_us: u64) -> Plan {
        let base = &*self.base;
        let mut surroundings = base.surroundings;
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

    /// A copy with one more fault at a call. All faults wait from the beginning, and count calls across restarts.
    fn with_fault(&self, id: u32, call: &RecordedCall, on: Option<Aim>, fault: Kind) -> Self {
        let when = if self.base.surroundings.from_first_start {
            at_next(STARTS, Some(self.name().to_owned()))
        } else {
            When::AtUs(0)
        };
        let faults = self.faults.iter().cloned().chain([Fault { id, when, for_us: None, on, fault }]);
        Self {
            base: Arc::clone(&self.base),
            full_read: self.full_read.clone(),
            faults: faults.collect(),
            ordinals: [&self.ordinals[..], &[call.nth_of_all]].concat(),
            ..*self
        }
    }
}

/// Removes the operations that read everything, except among the first [`FULL_READS_UNTIL`].
fn drop_late_full_reads(plan: &mut Plan) {
    for (position, operation) in std::mem::take(&mut plan.operations).into_iter().enumerate() {
        if position < FULL_READS_UNTIL || !reads_all(plan, &operation) {
            plan.operations.push(operation);
        }
    }
}

fn find_full_read(plan: &Plan) -> Option<FullRead> {
    let operation = plan.operations.iter().find(|operation| reads_all(plan, operation))?;
    Some(FullRead { operation: operation.clone(), body: plan.bodies.get(&operation.number).cloned() })
}

fn reads_all(plan: &Plan, operation: &Operation) -> bool {
    let body = plan.bodies.get(&operation.number);
    operation.ask == Ask::Look
        || body.is_some_and(|body| body["type"] == "scan" || body["type"] == "read" && plan.requests.is_empty())
}

/// Gives a plan its disk, and makes it a closed loop.
fn set_surroundings(plan: &mut Plan, system: &System, profile: Option<Profile>, seed: u64) {
    let mut disk = system.described_disk(Default::default());
    disk.profile = profile.unwrap_or(disk.profile);
    disk.sync_us = SYNC_US;
    let tests = system.real().and_then(|real| real.tests(seed).ok()).unwrap_or_default();
    if let Some(real) = system.real() {
        // Background requests would differ between a recording and its crash states.
        let mut selection = real.description.selection_of_plan(seed);
        selection.choices.retain(|name, _| real.description.is_drawn(name));
        plan.over = selection.to_text();
    }

    let surroundings = &mut plan.surroundings;
    surroundings.disk = Some(disk);
    surroundings.closed_loop = true;
    // Each crash state is read before any write, and its run has to send the same requests as the recording.
    surroundings.keeps_evidence = false;
    surroundings.queued_max_us = None;
    surroundings.from_first_start = tests.iter().all(|test| test.when != test_commands::When::Before);
    plan.surroundings.disk = system.disk(plan, Executor::Processes);
}

/// The moment at which this event next happens.
fn at_next(event: &str, node: Option<String>) -> When {
    When::After(Anchor {
        seen: Seen::Next { event: event.to_owned(), node, from_us: 0, within_us: LENGTH_US },
        delay_us: 0,
    })
}

/// The disk call that a fault waits for.
fn point_of(fault: &mut Fault) -> Option<&mut IoPoint> {
    match &mut fault.fault {
        Kind::CrashAtIo { at, .. } => Some(at),
        _ => fault.on.as_mut()?.at.as_mut(),
    }
}
