//! Describes what a run is waiting for at the moment that it is interrupted.
//!
//! The user can then tell a node that hangs after its restart from a run that was merely long. Each `LagAfter*` phase
//! counts as the phase before it.

use serde::{Deserialize, Serialize};

use super::Phase;
use crate::run::nemesis::Nemesis;
use crate::run::nodes::Nodes;
use crate::run::state::Run;

/// What a run waited for when it was interrupted.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Awaited {
    /// The words that complete "waited for ...".
    pub what: String,
    /// Whether the run had waited for longer than a healthy system needs.
    pub is_overdue: bool,
}

/// Describes the current wait: for the node that has been unready the longest, or else for the end of the phase.
pub(in crate::run) fn awaited(run: &Run<'_>, nodes: &Nodes, nemesis: &Nemesis) -> Awaited {
    let slowest = (0..nodes.len()).map(|node| (nodes.unready_ns(node, run), node)).max();
    if let Some((waited_ns, node)) = slowest
        && waited_ns > 0
    {
        let what = format!("{} to get ready, for {} s", run.name(node), waited_ns / 1_000_000_000);
        return Awaited { what, is_overdue: is_restart_overdue(node, waited_ns, run, nodes, nemesis) };
    }

    let what = match run.phases.current {
        Phase::Starting(_) | Phase::LagAfterStart => "the setup",
        Phase::Preparing { .. } | Phase::FinalTests { .. } | Phase::LagAfterTests(..) => "a test",
        Phase::Comparing(..) | Phase::LagAfterComparison(_) => "the replicas to agree",
        Phase::WarmingUp { .. } => "the logs to show that the system works",
        Phase::Main(_) => "the end of its plan",
        Phase::Waiting(_) => "the system, before its next scene",
        Phase::Healing { .. } | Phase::LagAfterHeal { .. } => "its faults to end",
        Phase::Draining(_)
        | Phase::LagBeforeDemand { .. }
        | Phase::Demanding(_)
        | Phase::LagAfterDemand(_)
        | Phase::LagAfterDrain { .. } => "the system to serve and catch up after the heal",
        _ => "its final requests",
    };
    Awaited { what: what.to_owned(), is_overdue: false }
}

/// Whether a node was restarted, and has been unready for longer than faults or a slow start can explain.
fn is_restart_overdue(node: usize, waited_ns: u64, run: &Run<'_>, nodes: &Nodes, nemesis: &Nemesis) -> bool {
    // Allow the time to settle, or five times as long as the cluster's first start took.
    let settle_ns = run.task.settle_ns();
    let first_start_ns = run.phases.main_phase_ns;
    let allowed_ns = settle_ns.max(5 * first_start_ns);

    // Under faults a node may have a reason not to get ready. So none may be active, and in a cluster the plan
    // must also have been over for the allowed time.
    let is_undisturbed = nemesis.is_undisturbed()
        && (nodes.len() == 1 || run.now_ns.saturating_sub(run.run_time_ns(run.task.plan.length_us)) > allowed_ns);
    is_undisturbed && nodes[node].incarnation > 1 && waited_ns > allowed_ns
}
