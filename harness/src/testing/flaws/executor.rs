//! Conducts the run of a real system in virtual time, with a [`Store`] in place of its machines.

use std::collections::VecDeque;

use serde_json::Value;
use temblor_checkers::header::Header;
use temblor_checkers::status::ProcessStatus;
use temblor_workloads::plan::Plan;

use super::store::Store;
use crate::run::commands::{Command, OutgoingRequest};
use crate::run::conductor::{Conductor, Task};
use crate::run::coverage::behaviours::Observed;
use crate::run::inputs::Input;
use crate::run::lateness::Lateness;
use crate::run::node_output::{Answer, NodeOutput, Reply};
use crate::run::outcome::{CommandStatus, Outcome};
use crate::run::recorder::Recorder;
use crate::run::requests::large_values::wire_body;
use crate::systems::System;

/// How long everything takes: a start, a request, a test. In ns.
const LATENCY_NS: u64 = 1_000_000;

/// The history of a plan, and what its run has shown to a search.
pub(super) fn run(system: &System, plan: &Plan, mut store: Store<'_>) -> (Vec<u8>, Observed) {
    run_on(system, plan, &mut |command, now_ns| obey(command, plan, &mut store, now_ns))
}

/// Runs a plan on `machines`, which get each command with its time in ns, and return what follows from it.
pub(super) fn run_on(
    system: &System,
    plan: &Plan,
    machines: &mut dyn FnMut(Command, u64) -> Vec<Input>,
) -> (Vec<u8>, Observed) {
    let description = &system.real().unwrap().description;
    let mut guarantees = description.guarantees();
    guarantees.faulty_return = !plan.faulty.is_empty();
    let header = Header { guarantees: Some(guarantees.clone()), ..system.header(plan).unwrap() };
    let recorder = Recorder::begin(None, 0, &header).unwrap();
    let task =
        Task { plan, header: &header, bound_ms: system.bound_ms(plan), init_timeout_us: 10_000_000, is_real: true };
    let layout = description.layout(plan, &header.spares, &description.test);
    let mut conductor = Conductor::new(task, recorder).with_system(layout, guarantees);
    conduct(&mut conductor, machines);
    let observed = conductor.observed();
    (conductor.into_parts().0.finish().unwrap(), observed)
}

/// Takes a new conductor to the end of its run.
pub(super) fn conduct(conductor: &mut Conductor<'_>, machines: &mut dyn FnMut(Command, u64) -> Vec<Input>) {
    let mut now_ns = 0;
    let mut pending = VecDeque::new();
    conductor.apply(now_ns, Input::Begin);
    while !conductor.is_over() {
        while conductor.wake(now_ns) {}
        for command in conductor.commands() {
            let inputs = machines(command, now_ns);
            pending.extend(inputs.into_iter().map(|input| (now_ns + LATENCY_NS, input)));
        }
        let next_ns = conductor.next_ns().unwrap_or(u64::MAX).min(conductor.look_ns()).max(now_ns);
        if pending.front().is_some_and(|(at_ns, _)| *at_ns <= next_ns) {
            let (at_ns, input) = pending.pop_front().unwrap();
            now_ns = at_ns;
            conductor.apply(now_ns, input);
        } else {
            assert!(next_ns < u64::MAX, "the conductor waits for nothing");
            now_ns = next_ns;
            conductor.look(now_ns);
        }
    }
}

/// Executes a command on a store.
pub(super) fn obey(command: Command, plan: &Plan, store: &mut Store<'_>, now_ns: u64) -> Vec<Input> {
    match command {
        Command::OnMachine { job, .. } => vec![Input::CommandEnded {
            job,
            outcome: Outcome::Ran { status: CommandStatus::SUCCESS, output: String::new() },
        }],
        Command::Start { node, .. } => vec![Input::Started(node), Input::Ready { node, reports_syncs: false }],
        Command::Kill(node) => {
            store.restart();
            vec![Input::Exited { node, status: ProcessStatus::KILLED, why: None }]
        }
        Command::SendRequest { node, request: OutgoingRequest { client, msg_id, asked } } => {
            let body: Value = serde_json::from_str(&wire_body(asked, plan, msg_id)).unwrap();
            let kind = body["type"].as_str().unwrap();
            let reply = match store.serve(kind, &body, now_ns / 1_000_000) {
                Ok(fields) => Reply::Told(format!("{kind}_ok"), fields),
                Err(code) => Reply::Refused(code, String::new()),
            };
            vec![Input::Output { node, output: NodeOutput::Answer(Answer { client, in_reply_to: msg_id, reply }) }]
        }
        Command::MeasureLag => vec![Input::LagMeasured(Lateness::default())],
        Command::ResetLag
        | Command::ExplainMisbehaviour { .. }
        | Command::DisturbLinks { .. }
        | Command::HealLinks { .. } => Vec::new(),
        other => panic!("these plans never lead to {other:?}"),
    }
}
