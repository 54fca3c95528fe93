//! Runs the commands that send background requests, repeatedly during the main phase. Nothing waits for them, and they
//! don't affect the verdict.
//!
//! The conductor calls `advance` on each timer, and `handle_outcome` when a command ends. The commands are in
//! `layout.background`. A command prints `ok KIND` for each request that succeeds.

use std::collections::BTreeMap;

use serde_json::json;
use temblor_workloads::chance::mix;

use super::execution::TestInstance;
use super::instances::{instances_of, may_run, server_of};
use crate::host::text::clipped;
use crate::run::commands::Admin;
use crate::run::nemesis::Nemesis;
use crate::run::nodes::Nodes;
use crate::run::outcome::{CommandStatus, Outcome};
use crate::run::outputs::Outputs;
use crate::run::recorder::Type;
use crate::run::state::Run;
use crate::systems::daemons::Layout;
use crate::testbed::machines::control::{CommandId, Successes};

/// The pause before a command runs again after it has ended with code 0, in ns.
const PAUSE_AFTER_SUCCESS_NS: u64 = 10_000_000;
/// The pause before a command runs again after any other outcome, in ns.
const PAUSE_AFTER_FAILURE_NS: u64 = 200_000_000;
/// The least time that background requests get, in ns. A shrunk plan may be shorter than a command needs to start.
const SPAN_MIN_NS: u64 = 1_000_000_000;
/// Sets the seeds of these commands apart from those of tests.
const SEED_SALT: u64 = 0x42_41_43_4B;
/// How much of a command's last line a note shows, in columns.
const LINE_MAX: usize = 200;

/// The background commands of a run.
#[derive(Debug, Default)]
pub(in crate::run) struct Background {
    /// The running commands, by their ids.
    running: BTreeMap<u32, Running>,
    /// The number of commands so far, which is also the id of the latest.
    count: u32,
    /// When each instance of a command may run again, in ns.
    next_ns: BTreeMap<TestInstance, u64>,
    /// When the first command was started, in ns.
    begun_ns: Option<u64>,
    /// Whether no command may start any more.
    is_stopped: bool,
    /// How often each kind has succeeded, by the position of its test.
    successes: BTreeMap<usize, BTreeMap<String, u64>>,
    /// The latest line of each test that reports no success.
    last_lines: BTreeMap<usize, String>,
}

#[derive(Debug)]
struct Running {
    instance: TestInstance,
    /// The incarnation of the command's node.
    incarnation: u32,
    /// The command's deadline, in ns; `None` once it has been cancelled.
    until_ns: Option<u64>,
}

impl Background {
    /// When a command has to be started or ended next, in ns.
    pub(crate) fn next_ns(&self, now_ns: u64) -> Option<u64> {
        let limits = self.running.values().filter_map(|running| running.until_ns);
        let pauses = self.next_ns.values().copied().filter(|_| !self.is_stopped);
        limits.chain(pauses).filter(|at_ns| (now_ns + 1..u64::MAX).contains(at_ns)).min()
    }

    /// Until when the heal has to wait for background requests that have only just begun, in ns.
    pub(crate) fn awaited_until_ns(&self, now_ns: u64) -> Option<u64> {
        let Self { begun_ns, is_stopped, .. } = self;
        begun_ns.map(|begun_ns| begun_ns + SPAN_MIN_NS).filter(|until_ns| !is_stopped && *until_ns > now_ns)
    }

    /// How often each kind that the run has sent succeeded. Kinds of several tests have their test's name in front.
    pub(crate) fn success_counts(&self, layout: &Layout) -> BTreeMap<String, u64> {
        let mut all = BTreeMap::new();
        for (test, counts) in &self.successes {
            let name = &layout.background[*test].name;
            let prefix = if layout.has_several_background_tests { format!("{name}/") } else { String::new() };
            all.extend(counts.iter().map(|(kind, count)| (format!("{prefix}{kind}"), *count)));
        }
        all
    }

    /// Adds a note for each command of which no request succeeded, because it is probably broken.
    pub(crate) fn note_unsuccessful(&self, layout: &Layout, notes: &mut Vec<String>) {
        let Self { successes, last_lines, .. } = self;
        for (test, _) in successes.iter().filter(|(_, counts)| counts.values().all(|count| *count == 0)) {
            let last = last_lines
                .get(test)
                .map_or(String::new(), |line| format!("; its last line: {}", clipped(line, LINE_MAX)));
            notes.push(format!("{} never printed `ok KIND`{last}", layout.background[*test].name));
        }
    }

    /// Ends the commands that have had their time, and starts those that are due.
    pub(crate) fn advance(&mut self, run: &Run<'_>, nodes: &Nodes, nemesis: &Nemesis, out: &mut Outputs) {
        // A machine that has ended sends no outcome.
        self.running.retain(|_, running| {
            let node = &nodes[running.instance.node];
            node.is_up() && node.incarnation == running.incarnation
        });
        let now_ns = run.now_ns;
        self.cancel_background(|until_ns| until_ns <= now_ns, out);

        let is_on_hold = self.is_stopped || run.is_checking_scene();
        if !run.is_in_main_phase() || is_on_hold || run.phases.is_in_first_start() {
            return;
        }
        for instance in instances_of(&run.layout.background, |_| true, run, nodes) {
            let is_due = self.next_ns.get(&instance).is_none_or(|next_ns| *next_ns <= run.now_ns)
                && self.running.values().all(|running| running.instance != instance);
            if is_due && may_run(instance, nodes, nemesis) {
                self.start_background(instance, run, nodes, out);
            }
        }
    }

    fn start_background(&mut self, instance: TestInstance, run: &Run<'_>, nodes: &Nodes, out: &mut Outputs) {
        let test = &run.layout.background[instance.test];
        let until_ns = if test.until_end { u64::MAX } else { run.now_ns + test.limit_us * 1_000 };

        self.begun_ns.get_or_insert(run.now_ns);
        self.count += 1;
        let id = self.count;
        self.running
            .insert(id, Running { instance, incarnation: nodes[instance.node].incarnation, until_ns: Some(until_ns) });
        self.successes
            .entry(instance.test)
            .or_insert_with(|| test.kinds.iter().map(|kind| (kind.clone(), 0)).collect());

        // Each command gets its own 31-bit seed.
        let seed = run.task.plan.surroundings.test_seed.unwrap_or(run.task.plan.seed);
        let seed = (mix(seed, &[SEED_SALT, id.into()]) >> 33) as u32;
        let admin = Admin::Test { test: instance.test, server: server_of(instance, run, nodes), seed };
        out.order_machine_command(CommandId::Background(id), instance.node, admin);
    }

    /// Ends the background requests for good.
    pub(crate) fn stop(&mut self, out: &mut Outputs) {
        self.is_stopped = true;
        self.cancel_background(|_| true, out);
    }

    /// Ends the commands that are running. They start again once the replicas have been compared.
    pub(crate) fn interrupt(&mut self, out: &mut Outputs) {
        self.cancel_background(|_| true, out);
    }

    /// Cancels the running commands for whose deadline `is_over` holds.
    fn cancel_background(&mut self, is_over: impl Fn(u64) -> bool, out: &mut Outputs) {
        let mut cancelled = Vec::new();
        for (id, running) in &mut self.running {
            if running.until_ns.take_if(|until_ns| is_over(*until_ns)).is_some() {
                cancelled.push((*id, running.instance.node));
            }
        }
        for (id, node) in cancelled {
            out.order_machine_command(CommandId::Background(id), node, Admin::Cancel);
        }
    }

    /// Handles the outcome of a command, and records which of its requests have succeeded.
    pub(crate) fn handle_outcome(&mut self, id: u32, outcome: &Outcome, run: &Run<'_>, out: &mut Outputs) {
        let Some(Running { instance, until_ns, .. }) = self.running.remove(&id) else { return };

        // The machine has counted the command's `ok` lines, and sends the counts as JSON.
        let (status, mut report) = match outcome {
            Outcome::Ran { status, output } => (*status, serde_json::from_str(output).unwrap_or_default()),
            Outcome::Refused(why) => {
                (CommandStatus::NotStarted, Successes { last_line: why.clone(), ..Successes::default() })
            }
            Outcome::Done(_) | Outcome::Terminated { .. } => unreachable!("a command has no such outcome"),
        };

        let test = &run.layout.background[instance.test];
        let has_succeeded = until_ns.is_some() && status.is_success();
        let status = if until_ns.is_none() { "stopped".to_owned() } else { status.to_string() };
        report.counts.retain(|kind, _| test.kinds.contains(kind));
        let value =
            json!({ "node": run.name(instance.node), "name": test.name, "status": status, "ok": report.counts });
        out.recorder.nemesis(Type::Info, "background", &value);

        for (kind, count) in report.counts {
            *self.successes.entry(instance.test).or_default().entry(kind).or_default() += count;
        }
        if !report.last_line.is_empty() {
            self.last_lines.insert(instance.test, report.last_line);
        }

        let pause_ns = if has_succeeded { PAUSE_AFTER_SUCCESS_NS } else { PAUSE_AFTER_FAILURE_NS };
        self.next_ns.insert(instance, run.now_ns + pause_ns);
    }
}
