//! Evaluates the conditions that a scene waits for, and heals the faults that a scene ends.
//!
//! The plan's clock stops before a scene until one of the conditions in its `until` list holds, so that the plan keeps
//! its order on a system of any speed. Meanwhile the conductor polls `is_condition_met`, and `probe_awaited_nodes`
//! sends probes.
//!
//! These methods only read the state of the run, except for `phases.scenes.faults`, which tracks the faults that scenes
//! have healed.

use std::collections::BTreeSet;

use temblor_workloads::plan::Condition;

use crate::run::conductor::Conductor;
use crate::run::nodes::state::Stage;
use crate::run::schedule::ScheduleEntry;

/// How far the faults of the plan have got, by their ids.
#[derive(Debug, Default)]
pub(in crate::run) struct FaultProgress {
    /// The faults that have begun.
    pub begun: BTreeSet<u32>,
    /// The faults that a scene has healed, and that must not begin any more.
    pub healed: BTreeSet<u32>,
}

impl Conductor<'_> {
    /// Whether a condition holds, in a wait that began after the request with this number.
    pub(in crate::run) fn is_condition_met(&self, condition: &Condition, after_request: u64) -> bool {
        match condition {
            Condition::Served(names) => names.iter().any(|name| self.has_served_write_since(name, after_request)),
            Condition::Answered(names) => names.iter().all(|name| self.has_answered_scene(name)),
            // The fault is over, or has taken effect. One that waits for a disk call must have met that call.
            Condition::Fault(id) => {
                self.phases.scenes.faults.healed.contains(id)
                    || self.phases.scenes.faults.begun.contains(id) && self.nemesis.has_hit(*id)
            }

            Condition::Connected { node, port } => {
                self.connections.has_connected(self.cluster().resolve_name(node), *port)
            }
            Condition::Leads(name) => {
                let node = self.cluster().resolve_name(name);
                self.cluster().leader_of(self.layout.role_of(node)) == Some(node)
            }

            // The user's tests that serve as load have run.
            Condition::Tested => self.has_run_its_load(),
            // `Condition::Ready`: no node is starting or being restarted.
            _ => {
                !self.phases.is_in_first_start()
                    && !self.nemesis.is_rebooting()
                    && self.nodes.iter().all(|node| node.stage != Stage::Starting)
            }
        }
    }

    /// Whether the named node has served a write that was sent after request number `after_request`.
    fn has_served_write_since(&self, name: &str, after_request: u64) -> bool {
        self.phases
            .recovery
            .last_write_by_node
            .get(&self.resolve_request_target(name))
            .is_some_and(|last| *last > after_request)
    }

    /// Whether the named node has no queued operation, and no open request from the current scene.
    fn has_answered_scene(&self, name: &str) -> bool {
        let is_queued = self.requests.waiting().oldest().any(|(_, node)| self.name(node) == name);
        !is_queued
            && !self.is_busy_since(self.resolve_request_target(name), self.phases.scenes.last_request_before_scene)
    }

    /// Whether the next scene waits for a fault that is aimed at a disk call or an event, and that fault has hit. No
    /// more operations are then sent, because they could repair its damage.
    pub(in crate::run) fn has_awaited_fault_hit(&self) -> bool {
        let Some(next_scene) = self.task.plan.scenes.get(self.phases.scenes.begun) else { return false };
        next_scene.until.iter().flatten().any(|condition| {
            let Condition::Fault(id) = condition else { return false };
            let is_aimed =
                self.fault_by_id(*id).is_some_and(|fault| fault.fault.needs_disk() || fault.when.event().is_some());
            // A fault's condition ignores the request number.
            is_aimed && self.is_condition_met(condition, 0)
        })
    }

    /// Sends a write to each node that one of these conditions waits for.
    pub(super) fn probe_awaited_nodes(&mut self, until: &[Condition]) {
        let mut nodes = BTreeSet::new();
        for condition in until {
            match condition {
                Condition::Served(names) => nodes.extend(names.iter().map(|name| self.resolve_request_target(name))),
                // A client may connect only when it gets a request.
                Condition::Connected { node, .. } if !self.task.plan.operations.is_empty() => {
                    nodes.insert(self.resolve_request_target(node));
                }
                _ => {}
            }
        }

        for node in nodes {
            if self.nodes[node].stage == Stage::Ready {
                self.send_probe(node);
            }
        }
        // The next round of probes writes different values.
        self.phases.probe_rounds += 1;
    }

    /// Heals the faults with these ids. Those that have not begun are dropped.
    pub(super) fn heal_or_drop(&mut self, ids: &[u32]) {
        for id in ids {
            // The fault may still be waiting for its trigger.
            self.cancel_wait(*id);
            if self.phases.scenes.faults.healed.insert(*id) {
                self.schedule.push(self.now_ns, ScheduleEntry::Lift(*id));
            }
        }
    }
}
