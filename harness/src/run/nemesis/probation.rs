//! The time after an error of a disk from which a system claims to recover.
//!
//! Many stores refuse writes from then on, until they are restarted. So a node that stayed up is restarted, unless it shows that it
//! takes writes again. That waits until the model allows one more node of its role to be down.

use serde_json::Value;
use temblor_checkers::header::Crashes;

use super::{AWAITED_NS, Active, What};
use crate::run::conductor::Conductor;
use crate::run::nodes::state::Stage;
use crate::run::schedule::ScheduleEntry;

/// How long a node has to show that, in ns.
const PROBATION_NS: u64 = 1_000_000_000;

/// A node in that time.
#[derive(Clone, Copy, Debug)]
pub(super) struct Probation {
    node: usize,
    /// The number of the last request before the error ended.
    since: u64,
}

impl Conductor<'_> {
    /// Whether the system claims to recover from the fault with this name.
    pub(super) fn recovers_from(&self, f: &str) -> bool {
        self.task.header.crashes == Crashes::Recover && self.guarantees.recovers_from.iter().any(|name| name == f)
    }

    /// Begins that time, after the fault with this id and name.
    pub(super) fn begin_probation(&mut self, id: u32, f: &'static str, node: usize) {
        let what = What::Probation(Probation { node, since: self.requests.clients().latest() });
        self.faults.insert(id, Active { f, value: Value::Null, what });
        self.schedule.push(self.now_ns + if self.phases.heals() { 0 } else { PROBATION_NS }, ScheduleEntry::Lift(id));
    }

    /// Ends it, with a restart if the node needs one.
    pub(super) fn lift_probation(&mut self, id: u32) {
        let Some(&Active { what: What::Probation(Probation { node, since }), f, .. }) = self.faults.get(&id) else {
            return;
        };
        let (state, most) = (&self.nodes[node], self.faulty_max_beside(node));
        let takes_writes = state.written > since && state.unwritten <= since;
        let others = Vec::from_iter(self.cluster().members_beside(node).into_iter().filter(|other| *other != node));
        let is_away = |other: &&usize| !self.cluster().is_reached(**other) || self.nodes[**other].stage != Stage::Ready;
        let is_gone = |other: &&usize| {
            self.cluster().stays_faulty(**other)
                || self.nodes[**other].stage == Stage::Down && !self.is_kept_down(**other)
        };
        let is_busy = state.stopped_by.is_some() || self.stopped_by(node).is_some() || self.has_daemon_fault(node);
        if takes_writes || !self.cluster().is_reached(node) || others.iter().filter(is_gone).count() >= most {
            self.faults.remove(&id);
        } else if is_busy || others.iter().filter(is_away).count() >= most {
            self.schedule.push(self.now_ns + AWAITED_NS, ScheduleEntry::Lift(id));
        } else {
            self.faults.remove(&id);
            self.restart_running(id, f, node);
        }
    }

    /// Ends that time for a node that has exited, or that has waited for the others in vain.
    pub(in crate::run) fn end_probation_of(&mut self, node: usize) {
        self.faults.retain(|_, active| !matches!(active.what, What::Probation(of) if of.node == node));
    }

    /// How many nodes with the role of this one may be down.
    fn faulty_max_beside(&self, node: usize) -> usize {
        let (header, name) = (self.task.header, self.name(node));
        let role = header.roles.iter().find(|role| role.nodes.iter().any(|its| its == name));
        role.map_or(header.faulty_max, |role| role.faulty_max) as usize
    }
}
