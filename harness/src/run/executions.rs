//! The executions of tests: how each begins, and what its end means.
//!
//! Exit code 0 is `ok`, and any other is `fail`. The outcome is unknown if the test could not do its work: its own machine was
//! hit, its limit came under a fault, or the run ended first.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use temblor_workloads::chance::mix;

use super::conductor::Conductor;
use super::node::Stage;
use super::order::{Admin, Order, Outcome};
use super::recorder::Type;
use super::test_turns::Slot;
use crate::host::text::seconds;
use crate::systems::daemons::test_commands::{TestLayout, When};
use crate::testbed::machines::control::{FLOODED, JobId};

/// How long a machine may take to confirm that it has ended one, in ns.
const CANCEL_NS: u64 = 2_000_000_000;
/// How much of the output of a success is recorded, in characters.
const OUTPUT_OF_SUCCESS: usize = 400;
/// How many lines of its output a mistake in the set-up shows.
const LINES_SHOWN: usize = 20;

/// Those that are running.
#[derive(Debug, Default)]
pub(super) struct Executions {
    pub running: BTreeMap<u32, Execution>,
    count: u32,
    /// When a fault was last in force, in ns.
    pub disturbed_ns: Option<u64>,
    /// The limit of one that has failed by reaching it, in us.
    pub missed_limit_us: Option<u64>,
}

#[derive(Debug)]
pub(super) struct Execution {
    pub test: TestLayout,
    /// Its place among the tests; one that a script has asked for has none, but the connection that waits for it.
    pub slot: Result<Slot, u64>,
    node: usize,
    client: u32,
    value: Value,
    begun_ns: u64,
    /// Its limit, or the end of the wait for its machine, in ns.
    pub until_ns: u64,
    /// Why a failure would prove nothing.
    pub excuse: Option<String>,
    is_cancelled: bool,
}

impl Conductor<'_> {
    /// Begins a test, or this command of a script.
    pub(super) fn execute(&mut self, test: TestLayout, node: usize, slot: Result<Slot, (u64, Vec<String>)>) {
        self.executions.count += 1;
        let (id, client) = (self.executions.count, self.clients.make());
        let seed = (mix(self.task.plan.seed, &[self.executions.count.into()]) >> 33) as u32;
        let (name, when, judges) = (&test.name, test.when, test.judges);
        let mut value = json!({ "node": self.name(node), "name": name, "when": when, "judges": judges, "seed": seed });
        let (slot, admin) = match slot {
            Ok(slot) => (Ok(slot), Admin::Test { test: slot.test, server: self.server_of(slot), seed }),
            Err((connection, command)) => {
                value["command"] = json!(command);
                (Err(connection), Admin::Execute(command))
            }
        };
        self.recorder.any_client(client, Type::Invoke, "test", &value, None);
        self.order_job(JobId::Test(id), node, admin);
        let (begun_ns, until_ns) = (self.now_ns, self.now_ns + test.limit_us * 1_000);
        let execution =
            Execution { test, slot, node, client, value, begun_ns, until_ns, excuse: None, is_cancelled: false };
        self.executions.running.insert(id, execution);
    }

    /// The node whose words a test gets: its own or, on a client machine, one of the main role for each copy.
    fn server_of(&self, Slot { node, copy, .. }: Slot) -> usize {
        let members = self.members_beside(self.layout.roles[0].nodes[0]);
        let up = Vec::from_iter(members.iter().copied().filter(|node| !self.heals || self.nodes[*node].is_up()));
        let has_daemons = self.layout.roles[self.layout.role_of(node)].has_daemons;
        up.get(copy % up.len().max(1)).copied().filter(|_| !has_daemons).unwrap_or(node)
    }

    /// Ends those that have reached their limits.
    pub(super) fn limit_executions(&mut self) {
        if !self.is_nemesis_idle() {
            self.executions.disturbed_ns = Some(self.now_ns);
        }
        let overdue = self.executions.running.iter().filter(|(_, of)| of.until_ns <= self.now_ns);
        for (id, is_cancelled) in Vec::from_iter(overdue.map(|(id, of)| (*id, of.is_cancelled))) {
            match is_cancelled {
                true => self.conclude_execution(id, "timeout", ""),
                false => self.cancel(id, None),
            }
        }
    }

    /// Ends one at its limit, or for this reason.
    pub(super) fn cancel(&mut self, id: u32, why: Option<&str>) {
        let Some(execution) = self.executions.running.get_mut(&id).filter(|of| !of.is_cancelled) else { return };
        let recovering_ns = self.executions.disturbed_ns.map(|ns| ns + self.task.bound_ms * 1_000_000);
        let is_disturbed = execution.test.when == When::During && recovering_ns >= Some(execution.begun_ns);
        let limit = format!("it reached its limit of {} s", seconds(execution.test.limit_us));
        let excuse = match why {
            Some(why) => Some(why.to_owned()),
            None if is_disturbed => Some(format!("{limit} under faults")),
            None => (!execution.test.judges).then_some(limit),
        };
        execution.excuse = execution.excuse.take().or(excuse);
        (execution.is_cancelled, execution.until_ns) = (true, self.now_ns + CANCEL_NS);
        let node = execution.node;
        self.order_job(JobId::Test(id), node, Admin::Cancel);
    }

    /// Excuses those whose machines the next orders hit.
    pub(super) fn excuse_executions(&mut self) {
        for execution in self.executions.running.values_mut() {
            let hits = |order: &Order| match order {
                Order::Stop { node, .. } | Order::Kill(node) | Order::CutPower(node) => *node == execution.node,
                Order::Administer { node, admin: Admin::Terminate, .. } => *node == execution.node,
                _ => false,
            };
            if self.orders.iter().any(hits) {
                execution.excuse.get_or_insert_with(|| "a fault hit its own machine".to_owned());
            }
        }
    }

    /// Ends those on a node that has exited, or all.
    pub(super) fn end_executions(&mut self, node: Option<usize>, why: &str) {
        let there = self.executions.running.iter().filter(|(_, of)| node.is_none_or(|node| node == of.node));
        for id in Vec::from_iter(there.map(|(id, _)| *id)) {
            self.executions.running.entry(id).and_modify(|of| _ = of.excuse.get_or_insert_with(|| why.to_owned()));
            self.conclude_execution(id, "", "");
        }
    }

    /// The test whose execution has this id.
    pub(crate) fn test_of(&self, id: u32) -> Option<&TestLayout> {
        self.executions.running.get(&id).map(|execution| &execution.test)
    }

    /// Adds the test cases that have failed to the execution whose outcome comes next.
    pub(super) fn add_cases(&mut self, id: u32, cases: Vec<Value>) {
        if let Some(execution) = self.executions.running.get_mut(&id).filter(|_| !cases.is_empty()) {
            execution.value["cases"] = cases.into();
        }
    }

    /// Handles the outcome of an execution.
    pub(super) fn executed(&mut self, id: u32, outcome: &Outcome) {
        let Some(execution) = self.executions.running.get_mut(&id) else { return };
        let (status, output, excuse) = match outcome {
            Outcome::Ran { status, output } if status == FLOODED => {
                (&**status, &**output, Some(format!("it wrote {status}")))
            }
            Outcome::Ran { status, output } if execution.is_cancelled && status != "code 0" => {
                ("timeout", &**output, None)
            }
            Outcome::Ran { status, output } => (&**status, &**output, None),
            Outcome::Refused(why) => ("not started", &**why, Some(why.clone())),
            Outcome::Done(_) | Outcome::Terminated { .. } => unreachable!("a command has no such outcome"),
        };
        // Before any fault, that is a mistake in the set-up like any other.
        let is_first = self.executions.disturbed_ns.is_none() && !self.turns.passed.contains_key(&execution.test.name);
        execution.excuse = execution.excuse.take().or(excuse.filter(|_| !is_first));
        self.conclude_execution(id, status, output);
    }

    fn conclude_execution(&mut self, id: u32, status: &str, output: &str) {
        let Some(Execution { test, slot, node, client, mut value, excuse, begun_ns, .. }) =
            self.executions.running.remove(&id)
        else {
            return;
        };
        let is_lost = |node: &usize| self.nodes[*node].impaired_by.is_some() && self.nodes[*node].stage != Stage::Ready;
        let lost = (0..self.nodes.len()).filter(|_| test.when == When::After).find(is_lost);
        let excuse = excuse.or(lost.map(|node| format!("{} is down after a fault of its disk", self.name(node))));
        let kind = match excuse {
            _ if status == "code 0" => Type::Ok,
            Some(_) => Type::Info,
            None => Type::Fail,
        };
        let skipped = if kind == Type::Ok { output.chars().count().saturating_sub(OUTPUT_OF_SUCCESS) } else { 0 };
        (value["status"], value["output"]) = (json!(status), json!(String::from_iter(output.chars().skip(skipped))));
        if let Some(excuse) = excuse.filter(|_| kind == Type::Info) {
            value["reason"] = excuse.into();
        }
        self.recorder.any_client(client, kind, "test", &value, None);
        if kind == Type::Fail && status == "timeout" {
            self.executions.missed_limit_us = Some(test.limit_us);
        }
        let is_first = self.executions.disturbed_ns.is_none() && !self.turns.passed.contains_key(&test.name);
        if kind == Type::Fail && is_first && test.when != When::Script {
            self.note_mistake(&test.name, node, output);
        }
        match slot {
            Ok(slot) => self.end_turn(slot, kind, self.now_ns - begun_ns),
            Err(connection) => self.reply(connection, Ok(json!({ "status": status, "output": output }))),
        }
    }

    fn note_mistake(&mut self, test: &str, node: usize, output: &str) {
        if std::mem::replace(&mut self.turns.has_mistake, true) {
            return;
        }
        let (name, lines) = (self.name(node), Vec::from_iter(output.lines().filter(|line| !line.trim().is_empty())));
        let shown =
            lines[lines.len().saturating_sub(LINES_SHOWN)..].iter().map(|line| format!("{name} {test}: {line}"));
        self.report.notes.extend(shown.chain([format!("log: nodes/{name}.test-{test}.log")]));
    }
}
