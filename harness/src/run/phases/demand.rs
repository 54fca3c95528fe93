//! Checks that a system whose events come from logs works again after `settle`.
//!
//! The demand follows the drain. It lasts until the logs show all that the promises require, including a fresh message,
//! or until what is missing has had another `settle`. The conductor does not see those events, so it asks the executor.
//!
//! Deliveries that are missing then may be behind a backlog. So if the senders are only clients, they are stopped, and
//! the demand goes on while the receivers make progress.
//!
//! During the main phase, the conductor only records the fault-free periods that are longer than `settle`.
//!
//! The [`Demand`] lives in `Phase::Demanding`. Each poll has the executor judge a preview of the history.

use temblor_checkers::logs::Owed;

use crate::run::connections::Connections;
use crate::run::lateness::Lateness;
use crate::run::nodes::Nodes;
use crate::run::state::Run;
use crate::systems::daemons::test_commands::When;

/// The state of a demand.
#[derive(Clone, Copy, Debug)]
pub(in crate::run) struct Demand {
    /// When the demand began, in ns.
    pub begun_ns: u64,
    /// When the latest preview was requested, in ns.
    pub preview_requested_ns: u64,
    /// When the next preview is due, in ns.
    pub poll_ns: u64,
    /// Whether the drain's obligations were met.
    pub was_drain_complete: bool,
    /// The result of the latest preview, if the history could be judged.
    pub owed: Option<Owed>,
    /// Whether the drain repeated an earlier one.
    pub is_extra_time: bool,
    /// The lag during the drain before the demand.
    pub drain_lag: Lateness,
    pub are_senders_stopped: bool,
}

impl Demand {
    pub(in crate::run) fn is_met(&self) -> bool {
        self.owed.is_some_and(|owed| !owed.lacks_delivery && !owed.lacks_leader)
    }

    pub(in crate::run) fn lacks_delivery(&self) -> bool {
        self.owed.is_some_and(|owed| owed.lacks_delivery)
    }
}

/// The nodes that log sends, if the run can end its load by stopping them.
pub(in crate::run) fn stoppable_senders(run: &Run<'_>, nodes: &Nodes, connections: &Connections) -> Vec<usize> {
    let senders = run.nodes_that_log("broadcast");
    let has_later_checks = !run.task.plan.operations.is_empty()
        || run.layout.tests.iter().any(|test| !matches!(test.when, When::Before | When::During))
        || !nodes.absent_nodes().is_empty();
    let are_clients = senders.iter().all(|node| run.layout.role(*node).only_sends && !connections.is_called(*node));
    if are_clients && !has_later_checks { senders } else { Vec::new() }
}
