//! Shows scripts the state of the nodes, finds the node that a name means, and checks commands for it.

use serde_json::{Value, json};
use temblor_workloads::plan::TIME_MAX_US;

use super::{Context, Response, Scripts};
use crate::host::text::suggested;
use crate::run::nemesis::fault_ids;
use crate::run::nodes::Nodes;
use crate::run::nodes::state::Stage;
use crate::run::phases::Phase;
use crate::run::state::Run;
use crate::run::user_tests::suite::Suite;
use crate::systems::daemons::test_commands::{Overlap, TestLayout};
use crate::systems::daemons::{NodeSubset, test_commands};

/// The most commands that scripts may have running.
const COMMANDS_MAX: usize = 64;

impl Scripts {
    pub(super) fn status(&self, cx: &Context<'_>) -> Value {
        let states = Vec::from_iter((0..cx.nodes.len()).map(|node| node_status(node, cx.run, cx.nodes, cx.suite)));
        let leader = cx.nodes.leader_of(0).map(|node| cx.run.name(node));
        let faults = cx
            .nemesis
            .running_ids()
            .filter_map(|id| Some(json!({ "id": id, "fault": fault_ids::find(id, cx.run, self)?.fault })));
        json!({ "nodes": states, "leader": leader, "faults": Vec::from_iter(faults) })
    }
}

fn node_status(node: usize, run: &Run<'_>, nodes: &Nodes, suite: &Suite) -> Value {
    let state = match nodes[node].stage {
        _ if !nodes.is_member(node) => "no member",
        Stage::Down => "down",
        _ if nodes[node].paused_by.is_some() => "paused",
        Stage::Starting => "starting",
        Stage::Ready => "up",
    };
    let role = run.layout.role_of(node);

    let mut status = json!({
        "name": run.name(node),
        "role": run.layout.roles[role].name,
        "address": crate::testbed::machines::address(node).to_string(),
        "state": state,
        "leads": nodes.leader_of(role) == Some(node),
    });
    suite.add_server_status(node, &mut status);
    status
}

/// The index of the named node. `leader` means the leader of this role.
pub(super) fn node_named(
    name: &str,
    role: usize,
    run: &Run<'_>,
    nodes: &Nodes,
    suite: &Suite,
) -> Result<usize, String> {
    if name == "leader" {
        return nodes.leader_of(role).ok_or_else(|| "no node has claimed to lead".to_owned());
    }

    if let Some(node) = suite.node_of_server(name, run) {
        return node;
    }

    let names = &run.task.plan.nodes;
    names.iter().position(|node| node == name).ok_or_else(|| {
        let meant = suggested(name, names.iter().map(String::as_str).chain(["leader"]));
        format!("unknown node {name}{meant} (known: {}, leader)", names.join(", "))
    })
}

/// Checks a script's command for a node. It runs as a test whose failure is no violation.
pub(super) fn exec(
    node: &str,
    command: Vec<String>,
    limit_us: Option<u64>,
    running_commands: usize,
    run: &Run<'_>,
    nodes: &Nodes,
    suite: &Suite,
) -> Result<Response, String> {
    let node = node_named(node, 0, run, nodes, suite)?;
    if command.is_empty() {
        return Err("the command is empty".to_owned());
    }
    if running_commands >= COMMANDS_MAX {
        return Err(format!("at most {COMMANDS_MAX} commands can run at a time"));
    }
    // In `LagAfterTests`, the final tests are over, and the run waits to learn how busy the host was.
    if matches!(run.phases.current, Phase::LagAfterTests(..) | Phase::Over) {
        return Err("the run is over".to_owned());
    }
    if run.layout.has_suite && run.layout.role(node).has_daemons {
        return Err("the servers of a suite share its files and processes, so run the command yourself".to_owned());
    }
    if !nodes[node].is_up() {
        return Err(format!("{} is down", run.name(node)));
    }
    if nodes[node].paused_by.is_some() {
        return Err(format!("{} is paused", run.name(node)));
    }

    let limit_us = limit_us.unwrap_or(TIME_MAX_US).min(TIME_MAX_US);
    // The command runs once, regardless of other tests (`Free`), and need not send packets
    // (`has_unobservable_contact`). Its failure does not affect the verdict (`judges`).
    let test = TestLayout {
        kinds: Vec::new(),
        name: "exec".to_owned(),
        when: test_commands::When::Script,
        overlap: Overlap::Free,
        role: 0,
        which: NodeSubset::First,
        copies: 1,
        judges: false,
        limit_us,
        invocation: String::new(),
        fail_on: Vec::new(),
        may_fail: Vec::new(),
        until_end: false,
        is_unseen: true,
    };
    Ok(Response::Execute { test: Box::new(test), node, command })
}
