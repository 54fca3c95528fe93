//! Tracks replicas that catch up only in the extra time that a drain gets on a busy host.
//!
//! In that time, a replica that stays behind can still prove a violation. One that catches up only then has not shown
//! that it settles in time, so `drained`, the last line of the history, records how long it was behind.
//!
//! `begin_extra_time` is called when the drain is repeated, `update_extra_time` at each of its polls, and
//! `record_extra_time` after the final reads.
//!
//! Their state is the recovery's `extra_time`, which is `None` in a run without extra time.

use serde_json::Value;

use super::READ_TIMEOUT_NS;
use super::obligations::Obligations;
use super::recovery::Recovery;
use crate::run::nodes::Nodes;
use crate::run::requests::Requests;
use crate::run::state::Run;

/// The time for one more round of reads, which shows the state at the end of the time to settle, in ns.
const ROUND_NS: u64 = 300_000_000;
/// After this many polls, one more round of reads has begun, however late the harness is.
const POLLS_MIN: u32 = 15;

/// What the system still lacked when the extra time began.
#[derive(Debug)]
pub(in crate::run) struct ExtraTime {
    /// When the extra time began, in ns.
    since_ns: u64,
    /// The number of polls in the extra time.
    polls: u32,
    /// A replica lacked data.
    behind: UnmetObligation,
    /// A key or a node had not been read successfully.
    unread: UnmetObligation,
}

/// One kind of obligation that may still be unmet in the extra time.
#[derive(Debug)]
struct UnmetObligation {
    /// Whether the obligation has been unmet ever since the extra time began.
    persists: bool,
    /// When fresh reads last confirmed that it is unmet, in ns.
    confirmed_ns: Option<u64>,
}

impl Recovery {
    /// Begins to track the unmet obligations, once, if the system must serve again within its time to settle.
    pub(crate) fn begin_extra_time(
        &mut self,
        run: &Run<'_>,
        nodes: &Nodes,
        requests: &Requests,
        obligations: &Obligations,
    ) {
        if run.must_recover() && self.extra_time.is_none() {
            self.extra_time = Some(ExtraTime {
                since_ns: run.now_ns,
                polls: 0,
                behind: UnmetObligation { persists: lacks_data(run, nodes, requests, obligations), confirmed_ns: None },
                unread: UnmetObligation { persists: self.owes_read(nodes), confirmed_ns: None },
            });
        }
    }

    /// Checks which obligations are still unmet, if the drain is in extra time. `are_all_answered` means that no
    /// request is open.
    pub(crate) fn update_extra_time(
        &mut self,
        are_all_answered: bool,
        run: &Run<'_>,
        nodes: &Nodes,
        requests: &Requests,
        obligations: &Obligations,
    ) {
        let Some(mut extra_time) = self.extra_time.take() else { return };
        extra_time.polls += 1;

        // Until another round of reads has had its time, an obligation may only seem unmet because of old replies.
        let round_ns = if are_all_answered { ROUND_NS } else { READ_TIMEOUT_NS };
        let has_fresh_reads =
            extra_time.polls >= POLLS_MIN && run.now_ns - extra_time.since_ns >= round_ns.min(run.task.settle_ns());

        for (obligation, is_unmet) in [
            (&mut extra_time.behind, lacks_data(run, nodes, requests, obligations)),
            (&mut extra_time.unread, self.owes_read(nodes)),
        ] {
            obligation.persists &= is_unmet;
            if obligation.persists && has_fresh_reads {
                obligation.confirmed_ns = Some(run.now_ns);
            }
        }
        self.extra_time = Some(extra_time);
    }

    /// Adds to the value of `drained` how late each obligation was met. The checker sees the unmet ones by itself.
    pub(crate) fn record_extra_time(
        &mut self,
        value: &mut Value,
        run: &Run<'_>,
        nodes: &Nodes,
        requests: &Requests,
        obligations: &Obligations,
    ) {
        // The caller has already timed out all open requests.
        self.update_extra_time(true, run, nodes, requests, obligations);
        let Some(extra_time) = &self.extra_time else { return };

        for (key, obligation) in [("behind_us", &extra_time.behind), ("unread_us", &extra_time.unread)] {
            if !obligation.persists
                && let Some(ns) = obligation.confirmed_ns
            {
                value[key] = ((ns - run.phases.drain_begun_ns) / 1_000).into();
            }
        }
    }
}

/// Whether a node, or a long-running client such as a watcher, has yet to show data that it must have.
fn lacks_data(run: &Run<'_>, nodes: &Nodes, requests: &Requests, obligations: &Obligations) -> bool {
    !obligations.are_met() || !requests.are_tasks_served(run, nodes)
}
