//! What a run is waiting for, in case it is cut short from outside.

use serde::{Deserialize, Serialize};

use super::Phase;
use crate::run::conductor::Conductor;
use crate::run::nodes::state::Stage;

/// What a run waited for when it was interrupted.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Awaited {
    pub what: String,
    /// Whether it had waited for longer than a healthy system needs.
    pub is_overdue: bool,
}

impl Conductor<'_> {
    /// The longest that a node has been starting without getting ready since, in ns. A fault may have restarted it meanwhile.
    pub(in crate::run) fn unready_ns(&self, node: usize) -> u64 {
        let state = &self.nodes[node];
        match state.stage {
            Stage::Ready => 0,
            Stage::Starting => state.unready_ns.max(self.now_ns.saturating_sub(state.started_ns)),
            _ => state.unready_ns,
        }
    }

    pub(in crate::run) fn awaited(&self) -> Awaited {
        if let Some((waited_ns, node)) =
            (0..self.nodes.len()).map(|node| (self.unready_ns(node), node)).max().filter(|(ns, _)| *ns > 0)
        {
            // Under faults a node may have a reason not to get ready.
            let usual_ns = (self.task.bound_ms * 1_000_000).max(5 * self.report.main_phase_ns);
            let is_undisturbed = self.nemesis.is_undisturbed()
                && (self.nodes.len() == 1
                    || self.now_ns.saturating_sub(self.due_ns(self.task.plan.length_us)) > usual_ns);
            let what = format!("{} to get ready, for {} s", self.name(node), waited_ns / 1_000_000_000);
            return Awaited {
                what,
                is_overdue: is_undisturbed && self.nodes[node].incarnation > 1 && waited_ns > usual_ns,
            };
        }
        let what = match self.phases.current {
            Phase::Starting(_) | Phase::Excusing => "the setup",
            Phase::Preparing { .. } | Phase::Judging { .. } | Phase::Judged(..) => "a test",
            Phase::Comparing(..) | Phase::Compared(_) => "the replicas to agree",
            Phase::Main(_) => "the end of its plan",
            Phase::Waiting(_) => "the system, before its next scene",
            Phase::Healing { .. } | Phase::ExcusingRestart { .. } => "its faults to end",
            Phase::Draining(_) | Phase::Weighing { .. } => "the system to serve and catch up after the heal",
            _ => "its final requests",
        };
        Awaited { what: what.to_owned(), is_overdue: false }
    }
}
