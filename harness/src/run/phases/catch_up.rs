//! Tracks replicas that catch up only in extra time.
//!
//! After the faults are healed, a system has a promised time to settle (the *drain*). If the host was busy, the drain
//! gets *extra time*, in which a replica that stays behind can still prove a violation. One that catches up only then
//! has not shown that it keeps the promise, so `drained`, the last line of the history, says how long it was behind.
//!
//! `begin_extra_time` is called when the drain is repeated, `update_overdue` at each of its polls, and `record_overdue`
//! after the final reads. `task.bound_ms` is the time to settle, which first began at `readiness.drain_ns`.

use serde_json::Value;

use super::READ_TIMEOUT_NS;
use crate::run::conductor::Conductor;

/// The time for one more round of reads, which shows the state at the end of the time to settle, in ns.
const ROUND_NS: u64 = 300_000_000;
/// After this many polls, one more round of reads has begun, however late the harness is.
const POLLS_MIN: u32 = 15;

/// What the system still lacked when the extra time began.
#[derive(Debug)]
pub(in crate::run) struct Overdue {
    /// When the extra time began, in ns.
    since_ns: u64,
    /// How often the shortfalls have been checked.
    polls: u32,
    /// A replica lacked data.
    behind: Shortfall,
    /// A key or a node had not been read successfully.
    unread: Shortfall,
}

/// One way in which the system may not have settled.
#[derive(Debug)]
struct Shortfall {
    /// Whether the shortfall has existed ever since the extra time began.
    persists: bool,
    /// When fresh reads last confirmed the shortfall, in ns.
    confirmed_ns: Option<u64>,
}

impl Conductor<'_> {
    /// Begins to track the shortfalls, once, if the system must serve again within its time to settle (`must_recover`).
    pub(super) fn begin_extra_time(&mut self) {
        if self.must_recover() && self.phases.recovery.overdue.is_none() {
            self.phases.recovery.overdue = Some(Overdue {
                since_ns: self.now_ns,
                polls: 0,
                behind: Shortfall { persists: self.lacks_data(), confirmed_ns: None },
                unread: Shortfall { persists: self.owes_read(), confirmed_ns: None },
            });
        }
    }

    /// Checks which shortfalls persist, if the drain is in extra time. `is_answered` means that no request is open.
    pub(super) fn update_overdue(&mut self, is_answered: bool) {
        let Some(mut overdue) = self.phases.recovery.overdue.take() else { return };
        overdue.polls += 1;

        // Until another round of reads has had its time, a shortfall may only reflect old replies.
        let round_ns = if is_answered { ROUND_NS } else { READ_TIMEOUT_NS };
        let has_fresh_reads = overdue.polls >= POLLS_MIN
            && self.now_ns - overdue.since_ns >= round_ns.min(self.task.bound_ms * 1_000_000);

        for (shortfall, exists) in [(&mut overdue.behind, self.lacks_data()), (&mut overdue.unread, self.owes_read())] {
            shortfall.persists &= exists;
            if shortfall.persists && has_fresh_reads {
                shortfall.confirmed_ns = Some(self.now_ns);
            }
        }
        self.phases.recovery.overdue = Some(overdue);
    }

    /// Adds to the value of `drained` how long each resolved shortfall lasted. The checker sees the others by itself.
    pub(super) fn record_overdue(&mut self, value: &mut Value) {
        // The caller has already timed out all open requests.
        self.update_overdue(true);
        let Some(overdue) = &self.phases.recovery.overdue else { return };

        for (key, shortfall) in [("behind_us", &overdue.behind), ("unread_us", &overdue.unread)] {
            if !shortfall.persists
                && let Some(ns) = shortfall.confirmed_ns
            {
                value[key] = ((ns - self.phases.readiness.drain_ns) / 1_000).into();
            }
        }
    }

    /// Whether a node, or a long-running client such as a watcher, has yet to show data that it must have.
    fn lacks_data(&self) -> bool {
        !self.obligations.met() || !self.are_tasks_served()
    }
}
