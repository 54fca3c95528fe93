//! The executions of tests: how each begins, how long it may take, and how it ends.
//!
//! The outcome is unknown if the test could not do its work: its own machine was hit, or temblor ended it early.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use temblor_checkers::status::ProcessStatus;
use temblor_workloads::chance::mix;

use super::results::{RUNNING, Results, has_reported_failure};
use super::turns::Slot;
use super::{Context, OwnTests};
use crate::host::text::seconds;
use crate::run::commands::Command;
use crate::run::conductor::Conductor;
use crate::run::nodes::state::Stage;
use crate::run::order::{Admin, Order, Outcome};
use crate::run::recorder::Type;
use crate::store::test_cases::Junit;
use crate::systems::daemons::test_commands::{Manner, TestLayout, When};
use crate::testbed::machines::control::{FLOODED, JobId};

/// How long a machine may take to confirm that it has ended one, in ns.
const CANCEL_NS: u64 = 2_000_000_000;
/// How much of the output of a success is recorded, and of anything else, in characters.
const OUTPUT_OF_SUCCESS: usize = 400;
const OUTPUT_OF_FAILURE: usize = 4_000;
/// How often one that is over its limit looks for the heal, in ns.
const HEAL_LOOK_NS: u64 = 100_000_000;
/// How many lines of its output a mistake in the set-up shows.
const LINES_SHOWN: usize = 20;

/// Those that are running.
#[derive(Debug, Default)]
pub(in crate::run) struct Executions {
    pub running: BTreeMap<u32, Execution>,
    count: u32,
    /// When a fault was last in force, in ns.
    pub disturbed_ns: Option<u64>,
    /// The limit of one that has failed by reaching it, in us.
    pub missed_limit_us: Option<u64>,
    /// When the heal was complete, in ns.
    pub healed_ns: Option<u64>,
    /// The node of each fault of a disk or a clock that is in force.
    degraded: BTreeMap<u32, usize>,
    pub results: Results,
}

impl Executions {
    pub fn is_degraded(&self, node: usize) -> bool {
        self.degraded.values().any(|its| *its == node)
    }
}

#[derive(Debug)]
pub(in crate::run) struct Execution {
    pub test: TestLayout,
    /// Its place among the tests; one that a script has asked for has none, but the connection that waits for it.
    pub slot: Result<Slot, u64>,
    pub node: usize,
    client: u32,
    value: Value,
    pub begun_ns: u64,
    /// Its limit, or the end of the wait for its machine, in ns.
    pub until_ns: u64,
    /// Why a failure would prove nothing.
    pub excuse: Option<String>,
    /// Why temblor has ended it, unless that is a failure.
    pub stopped: Option<String>,
    pub is_cancelled: bool,
    /// Whether any fault had begun before its end, and whether one has hit its machine's disk or clock.
    is_disturbed: bool,
    pub is_degraded: bool,
    /// Its first and its last use of the system, in ns.
    pub contact_ns: Option<(u64, u64)>,
    pub junit: Option<Junit>,
    pub has_failed_assertion: bool,
    pub has_torn_assertion: bool,
}

impl Execution {
    /// Whether it may fail without a violation.
    pub fn is_load(&self) -> bool {
        self.test.when == When::During && !self.test.judges && self.is_disturbed
    }

    /// Whether it has yet to reach its limit or the end of the faults.
    pub fn ends_by_itself(&self, now_ns: u64) -> bool {
        self.test.when == When::During && !self.test.until_end && (now_ns - self.begun_ns) / 1_000 < self.test.limit_us
    }
}

impl OwnTests {
    /// Ends an execution for this reason. Without a reason it has failed.
    pub(in crate::run) fn cancel(&mut self, cx: &mut Context<'_>, id: u32, why: Option<&str>) {
        let Some(execution) = self.executions.running.get_mut(&id).filter(|of| !of.is_cancelled) else { return };
        execution.stopped = why.map(str::to_owned);
        (execution.is_cancelled, execution.until_ns) = (true, cx.now_ns + CANCEL_NS);
        let node = execution.node;
        cx.orders.push(Command::Job { job: JobId::Test(id), node, admin: Admin::Cancel });
    }

    /// Excuses the executions whose machines the next orders hit.
    pub(in crate::run) fn excuse_executions(&mut self, cx: &Context<'_>) {
        if cx.layout.tests.is_empty() {
            return;
        }
        self.executions.degraded.retain(|fault, _| cx.nemesis.is_running(*fault));
        for order in cx.orders.iter() {
            if let Order::Degrade { fault, node, .. }
            | Order::AwaitIo { fault, node, .. }
            | Order::Damage { fault, node, .. } = order
            {
                self.executions.degraded.insert(*fault, *node);
            }
        }
        for execution in self.executions.running.values_mut() {
            execution.is_degraded |= self.executions.degraded.values().any(|node| *node == execution.node);
            let hits = |order: &Order| match order {
                Order::Stop { node, .. } | Order::Kill(node) | Order::CutPower(node) => *node == execution.node,
                Order::Administer { node, admin: Admin::Terminate, .. } => *node == execution.node,
                _ => false,
            };
            if cx.orders.iter().any(hits) {
                execution.excuse.get_or_insert_with(|| "a fault hit its own machine".to_owned());
            }
        }
    }

    /// Adds what the execution whose outcome comes next has left in files.
    pub(in crate::run) fn add_files(&mut self, id: u32, junit: Option<Box<Junit>>, has_torn_assertion: bool) {
        if let Some(execution) = self.executions.running.get_mut(&id) {
            (execution.junit, execution.has_torn_assertion) = (junit.map(|junit| *junit), has_torn_assertion);
        }
    }
}

impl Conductor<'_> {
    /// Begins a test, or this command of a script.
    pub(in crate::run) fn execute(&mut self, test: TestLayout, node: usize, slot: Result<Slot, (u64, Vec<String>)>) {
        self.own_tests.executions.count += 1;
        let (id, client) = (self.own_tests.executions.count, self.requests.new_client());
        let seed = self.task.plan.surroundings.test_seed.unwrap_or(self.task.plan.seed);
        let seed = (mix(seed, &[self.own_tests.executions.count.into()]) >> 33) as u32;
        let (name, when, judges) = (&test.name, test.when, test.judges);
        let mut value = json!({ "node": self.name(node), "name": name, "when": when, "judges": judges, "seed": seed });
        if !test.fail_on.is_empty() {
            value["fail_on"] = true.into();
        }
        let (slot, admin) = match slot {
            Ok(slot) => (Ok(slot), Admin::Test { test: slot.test, server: self.server_of(slot), seed }),
            Err((connection, command)) => {
                value["command"] = json!(command);
                (Err(connection), Admin::Execute(command))
            }
        };
        self.recorder.any_client(client, Type::Invoke, "test", &value, None);
        self.order_job(JobId::Test(id), node, admin);
        let (begun_ns, until_ns) =
            (self.now_ns, if test.until_end { u64::MAX } else { self.now_ns + test.limit_us * 1_000 });
        let execution = Execution {
            test,
            slot,
            node,
            client,
            value,
            begun_ns,
            until_ns,
            excuse: None,
            is_cancelled: false,
            stopped: None,
            is_disturbed: false,
            is_degraded: false,
            contact_ns: None,
            junit: None,
            has_failed_assertion: false,
            has_torn_assertion: false,
        };
        self.own_tests.executions.running.insert(id, execution);
    }

    /// The node whose words a test gets: its own or, on a client machine, one of the main role for each copy.
    pub(super) fn server_of(&self, Slot { node, copy, .. }: Slot) -> usize {
        let members = self.cluster().members_beside(self.layout.roles[0].nodes[0]);
        let up =
            Vec::from_iter(members.iter().copied().filter(|node| !self.phases.heals() || self.nodes[*node].is_up()));
        let has_daemons = self.layout.roles[self.layout.role_of(node)].has_daemons;
        up.get(copy % up.len().max(1)).copied().filter(|_| !has_daemons).unwrap_or(node)
    }

    /// Ends those that have reached their limits.
    pub(super) fn limit_executions(&mut self) {
        if !self.nemesis.is_idle() {
            self.own_tests.executions.disturbed_ns = Some(self.now_ns);
        }
        let overdue = self.own_tests.executions.running.iter().filter(|(_, of)| of.until_ns <= self.now_ns);
        for (id, is_cancelled) in Vec::from_iter(overdue.map(|(id, of)| (*id, of.is_cancelled))) {
            match is_cancelled {
                true => self.conclude_execution(id, "timeout", ""),
                false => self.reach_limit(id),
            }
        }
    }

    /// Faults may hold a test up. So one that judges gets the time to settle and its whole limit from the heal.
    fn reach_limit(&mut self, id: u32) {
        let is_whole = self.nemesis.is_idle()
            && (0..self.nodes.len()).all(|node| self.cluster().is_reached(node) || !self.cluster().is_member(node));
        let Some(execution) = self.own_tests.executions.running.get_mut(&id) else { return };
        let (settle_ns, TestLayout { when, judges, limit_us, .. }) = (self.task.bound_ms * 1_000_000, &execution.test);
        let is_disturbed = *when == When::During
            && self.own_tests.executions.disturbed_ns.map(|ns| ns + settle_ns) >= Some(execution.begun_ns);
        let is_patient = is_disturbed && *judges && !self.task.plan.surroundings.closed_loop;
        let (limit, limit_ns) = (format!("it reached its limit of {} s", seconds(*limit_us)), limit_us * 1_000);
        match self.own_tests.executions.healed_ns.map_or(self.now_ns + HEAL_LOOK_NS, |ns| ns + settle_ns + limit_ns) {
            until_ns if is_patient && self.now_ns < until_ns => execution.until_ns = until_ns,
            _ if is_patient && is_whole => {
                self.sample_since_heal(limit_ns);
                self.cancel(id, None);
            }
            _ if is_disturbed => self.cancel(id, Some(&format!("{limit} under faults"))),
            _ if *judges => self.cancel(id, None),
            _ => self.cancel(id, Some(&limit)),
        }
    }

    pub(super) fn cancel(&mut self, id: u32, why: Option<&str>) {
        self.with_own_tests(|tests, cx| tests.cancel(cx, id, why));
    }

    /// Ends those on a node that has exited, or all.
    pub(in crate::run) fn end_executions(&mut self, node: Option<usize>, why: &str) {
        let there = self.own_tests.executions.running.iter().filter(|(_, of)| node.is_none_or(|node| node == of.node));
        for id in Vec::from_iter(there.map(|(id, _)| *id)) {
            self.own_tests
                .executions
                .running
                .entry(id)
                .and_modify(|of| _ = of.excuse.get_or_insert_with(|| why.to_owned()));
            self.conclude_execution(id, "", "");
        }
    }

    /// The test whose execution has this id.
    pub(crate) fn test_of(&self, id: u32) -> Option<&TestLayout> {
        self.own_tests.executions.running.get(&id).map(|execution| &execution.test)
    }

    /// Handles the outcome of an execution.
    pub(in crate::run) fn executed(&mut self, id: u32, outcome: &Outcome) {
        let Some(execution) = self.own_tests.executions.running.get_mut(&id) else { return };
        let (status, output, excuse) = match outcome {
            Outcome::Ran { status, output } if status == FLOODED => {
                (&**status, &**output, Some(format!("it wrote {status}")))
            }
            Outcome::Ran { status, output } if execution.is_cancelled && !ProcessStatus::parse(status).is_success() => {
                ("timeout", &**output, None)
            }
            Outcome::Ran { status, output } => (&**status, &**output, None),
            Outcome::Refused(why) => ("not started", &**why, Some(why.clone())),
            Outcome::Done(_) | Outcome::Terminated { .. } => unreachable!("a command has no such outcome"),
        };
        // Before any fault, that is a mistake in the set-up like any other.
        let is_first = self.own_tests.executions.disturbed_ns.is_none()
            && !self.own_tests.turns.passed.contains_key(&execution.test.name);
        execution.excuse = execution.excuse.take().or(excuse.filter(|_| !is_first));
        self.conclude_execution(id, status, output);
    }

    fn conclude_execution(&mut self, id: u32, mut status: &str, output: &str) {
        let Some(mut of) = self.own_tests.executions.running.remove(&id) else { return };
        self.record_contact(&of);
        let is_lost = |node: &usize| self.nodes[*node].impaired_by.is_some() && self.nodes[*node].stage != Stage::Ready;
        let lost = (0..self.nodes.len()).filter(|_| matches!(of.test.when, When::After | When::Settled)).find(is_lost);
        of.excuse = of.excuse.or(lost.map(|node| format!("{} is down after a fault of its disk", self.name(node))));
        of.is_disturbed = self.own_tests.executions.disturbed_ns.is_some();
        if of.test.until_end && status == "timeout" && !self.phases.is_in_a_hurry() {
            // One that hangs is still running too.
            match self.is_unseen(&of)
                || of.junit.is_none() && has_reported_failure(&of.test, output)
                || of.contact_ns.map(|(_, last_ns)| last_ns) >= self.own_tests.executions.disturbed_ns
            {
                true => status = RUNNING,
                false => of.stopped = Some("it was still running, but used no server after the last fault".to_owned()),
            }
        }
        let mut value = of.value.take();
        let kind = self.own_tests.executions.results.decide(&of, (status, output), &mut value);
        let Execution { test, slot, node, client, begun_ns, is_cancelled, excuse, .. } = of;
        let end = |length: usize| String::from_iter(output.chars().skip(output.chars().count().saturating_sub(length)));
        (value["status"], value["output"]) =
            (json!(status), json!(end(if kind == Type::Ok { OUTPUT_OF_SUCCESS } else { OUTPUT_OF_FAILURE })));
        if test.when == When::Cleanup && kind != Type::Ok && self.own_tests.turns.is_last_attempt {
            value["doubt"] = "did not succeed within its limit after the heal".into();
        }
        self.recorder.any_client(client, kind, "test", &value, None);
        let has_passed = self.own_tests.turns.passed.contains_key(&test.name);
        if kind == Type::Fail && status == "timeout" {
            self.own_tests.executions.missed_limit_us = Some(test.limit_us);
            let hint = format!(
                "{} never finished; if it is meant to run until it finds something, set `until-end = true`",
                test.name
            );
            let is_endless = test.when == When::During
                && test.manner == Manner::Free
                && !has_passed
                && !self.report.notes.contains(&hint);
            self.report.notes.extend(is_endless.then_some(hint));
        }
        let is_test = test.when == When::During || test.judges && test.when != When::Script;
        if kind == Type::Fail && self.own_tests.executions.disturbed_ns.is_none() && !has_passed && is_test {
            self.note_mistake(&test.name, node, output);
        }
        self.own_tests.turns.was_cut |= kind == Type::Info && (is_cancelled || excuse.is_some());
        match slot {
            Ok(slot) => self.end_turn(slot, kind, self.now_ns - begun_ns),
            Err(connection) => {
                self.reply(connection, Ok(json!({ "status": status, "output": end(OUTPUT_OF_FAILURE) })))
            }
        }
    }

    fn note_mistake(&mut self, test: &str, node: usize, output: &str) {
        if std::mem::replace(&mut self.own_tests.turns.has_mistake, true) {
            return;
        }
        let (name, lines) = (self.name(node), Vec::from_iter(output.lines().filter(|line| !line.trim().is_empty())));
        let is_local = ["localhost", "127.0.0.1", "::1"].iter().any(|host| output.contains(host));
        let hint = (is_local && !self.layout.roles[self.layout.role_of(node)].has_daemons).then(|| {
            format!(
                "the test runs on {name}, where no server listens on localhost; \
                 add `localhost = [PORT]` to the description to forward a port"
            )
        });
        let shown =
            lines[lines.len().saturating_sub(LINES_SHOWN)..].iter().map(|line| format!("{name} {test}: {line}"));
        self.report.notes.extend(shown.chain([format!("log: nodes/{name}.test-{test}.log")]).chain(hint));
    }
}
