//! Scenes that wait for conditions of their own, and lift faults.

use std::collections::BTreeSet;

use temblor_workloads::plan::{Condition, Scene};

use crate::run::conductor::Conductor;
use crate::run::nodes::state::Stage;
use crate::run::schedule::ScheduleEntry;

/// How far the faults of the plan have got, by their ids.
#[derive(Debug, Default)]
pub(in crate::run) struct Progress {
    pub begun: BTreeSet<u32>,
    /// Those that a scene has lifted, and that must not begin any more.
    pub lifted: BTreeSet<u32>,
}

impl Conductor<'_> {
    /// Whether a condition holds, in a wait that began after the request with this number.
    pub(in crate::run) fn holds(&self, condition: &Condition, since: u64) -> bool {
        match condition {
            Condition::Served(names) => names
                .iter()
                .any(|name| self.phases.recovery.writes.get(&self.addressee(name)).is_some_and(|last| *last > since)),
            Condition::Answered(names) => names.iter().all(|name| {
                let is_queued = self.requests.waiting().oldest().any(|(_, node)| self.name(node) == name);
                !is_queued && !self.is_busy_since(self.addressee(name), self.phases.scenes.first_request)
            }),
            Condition::Fault(id) => {
                self.phases.scenes.faults.lifted.contains(id)
                    || self.phases.scenes.faults.begun.contains(id) && self.nemesis.has_struck(*id)
            }
            Condition::Tested => self.has_run_its_load(),
            _ => {
                !self.phases.is_in_first_start()
                    && !self.nemesis.is_rebooting()
                    && self.nodes.iter().all(|node| node.stage != Stage::Starting)
            }
        }
    }

    /// Whether the next scene waits for a fault at a step, which has struck. More requests could repair what it has done.
    pub(in crate::run) fn is_scene_decided(&self) -> bool {
        let until = self.task.plan.scenes.get(self.phases.scenes.begun).and_then(|scene| scene.until.as_ref());
        let is_at_step =
            |id: &u32| self.planned(*id).is_some_and(|fault| fault.fault.needs_disk() || fault.when.event().is_some());
        until
            .into_iter()
            .flatten()
            .any(|condition| matches!(condition, Condition::Fault(id) if is_at_step(id)) && self.holds(condition, 0))
    }

    /// Sends a write to each node that one of these conditions waits for.
    pub(super) fn probe_for(&mut self, until: &[Condition]) {
        let names = until.iter().flat_map(|of| if let Condition::Served(names) = of { &names[..] } else { &[] });
        for node in BTreeSet::from_iter(names.map(|name| self.addressee(name))) {
            if self.nodes[node].stage == Stage::Ready {
                self.probe(node);
            }
        }
        self.phases.probe_rounds += 1;
    }

    /// Lifts the faults that end with the beginning of this scene.
    pub(super) fn lift_with_scene(&mut self, scene: &Scene) {
        for id in &scene.lifts {
            self.cancel_wait(*id);
            if self.phases.scenes.faults.lifted.insert(*id) {
                self.schedule.push(self.now_ns, ScheduleEntry::Lift(*id));
            }
        }
    }
}
