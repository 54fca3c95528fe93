//! Evaluates the conditions that a scene waits for.
//!
//! The plan's clock stops before a scene until one of the conditions in its `until` list holds, so that the plan keeps
//! its order on a system of any speed.

use std::collections::BTreeSet;

use temblor_workloads::plan::Condition;

use super::recovery::Recovery;
use super::scenes::Context;
use crate::run::nemesis::{Nemesis, fault_ids};
use crate::run::nodes::Nodes;
use crate::run::nodes::state::Stage;
use crate::run::requests::Requests;
use crate::run::scripts::Scripts;
use crate::run::state::Run;

/// Whether a condition holds, in a wait that began after the request with this number.
pub(super) fn is_condition_met(condition: &Condition, after_request: u64, cx: &Context<'_>) -> bool {
    match condition {
        Condition::Served(names) => {
            names.iter().any(|name| has_served_write_since(name, after_request, cx.run, cx.nodes, cx.recovery))
        }
        Condition::Answered(names) => names.iter().all(|name| has_answered_scene(name, cx.run, cx.nodes, cx.requests)),
        Condition::Fault(id) => has_fault_hit(*id, cx.run, cx.nemesis),

        Condition::Connected { node, port } => cx.connections.has_connected(cx.nodes.resolve_name(node, cx.run), *port),
        Condition::Leads(name) => {
            let node = cx.nodes.resolve_name(name, cx.run);
            cx.nodes.leader_of(cx.run.layout.role_of(node)) == Some(node)
        }

        // The user's tests that serve as load have run.
        Condition::Tested => cx.user_tests.has_run_its_load(cx.run),
        // `Condition::Ready`: no node is starting or being restarted.
        _ => {
            !cx.run.phases.is_in_first_start()
                && !cx.nemesis.is_rebooting()
                && cx.nodes.iter().all(|node| node.stage != Stage::Starting)
        }
    }
}

/// Whether a fault is over, or has taken effect. One that waits for a disk call must have met that call.
fn has_fault_hit(id: u32, run: &Run<'_>, nemesis: &Nemesis) -> bool {
    let faults = &run.phases.scenes.faults;
    faults.healed.contains(&id) || faults.begun.contains(&id) && nemesis.has_hit(id)
}

/// Whether the named node has served a write that was sent after request number `after_request`.
fn has_served_write_since(name: &str, after_request: u64, run: &Run<'_>, nodes: &Nodes, recovery: &Recovery) -> bool {
    recovery.last_write_by_node.get(&nodes.resolve_request_target(name, run)).is_some_and(|last| *last > after_request)
}

/// Whether the named node has no queued operation, and no open request from the current scene.
fn has_answered_scene(name: &str, run: &Run<'_>, nodes: &Nodes, requests: &Requests) -> bool {
    let is_queued = requests.waiting().oldest().any(|(_, node)| run.name(node) == name);
    !is_queued
        && !requests.is_busy_since(nodes.resolve_request_target(name, run), run.phases.scenes.last_request_before_scene)
}

/// Whether the next scene waits for a fault that is aimed at a disk call or an event, and that fault has hit. No
/// more operations are then sent, because they could repair its damage.
pub(in crate::run) fn has_awaited_fault_hit(run: &Run<'_>, nemesis: &Nemesis, scripts: &Scripts) -> bool {
    let Some(next_scene) = run.task.plan.scenes.get(run.phases.scenes.begun) else { return false };
    next_scene.until.iter().flatten().any(|condition| {
        let Condition::Fault(id) = condition else { return false };
        let is_aimed = fault_ids::find(*id, run, scripts)
            .is_some_and(|fault| fault.fault.needs_disk() || fault.when.event().is_some());
        is_aimed && has_fault_hit(*id, run, nemesis)
    })
}

/// The nodes that these conditions wait for, and that therefore get probes.
pub(super) fn awaited_nodes(until: &[Condition], run: &Run<'_>, nodes: &Nodes) -> BTreeSet<usize> {
    let mut awaited = BTreeSet::new();
    for condition in until {
        match condition {
            Condition::Served(names) => {
                awaited.extend(names.iter().map(|name| nodes.resolve_request_target(name, run)))
            }
            // A client may connect only when it gets a request.
            Condition::Connected { node, .. } if !run.task.plan.operations.is_empty() => {
                awaited.insert(nodes.resolve_request_target(node, run));
            }
            _ => {}
        }
    }

    awaited
}
