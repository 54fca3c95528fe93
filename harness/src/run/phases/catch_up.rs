//! Replicas that are still behind when the time to settle is over. A busy machine gives them more time, in which a replica that
//! stays behind can still prove a violation. One that catches up only then has not shown that it keeps the promise.

use serde_json::Value;

use super::READ_TIMEOUT_NS;
use crate::run::conductor::Conductor;

/// The time for one more round of reads, which shows the state at the end of the time to settle, in ns.
const ROUND_NS: u64 = 300_000_000;
/// After so many checks that round has begun, however late the harness is.
const LOOKS_MIN: u32 = 15;
/// The keys of `drained` for a replica that lacked data, and for one that served no read.
const KEYS: [&str; 2] = ["behind_us", "unread_us"];

/// What was owed at the end of the time to settle, in the order of [`KEYS`].
#[derive(Debug)]
pub(in crate::run) struct Overdue {
    since_ns: u64,
    /// How often it was checked.
    looks: u32,
    /// Whether it has been owed ever since.
    is_owed: [bool; 2],
    /// When that was last confirmed, in ns.
    confirmed_ns: [Option<u64>; 2],
}

impl Conductor<'_> {
    /// Begins the extra time of a system that has a time to settle.
    pub(super) fn begin_extra_time(&mut self) {
        if self.awaits_recovery() && self.phases.recovery.overdue.is_none() {
            self.phases.recovery.overdue =
                Some(Overdue { since_ns: self.now_ns, looks: 0, is_owed: self.owed(), confirmed_ns: [None; 2] });
        }
    }

    /// Checks what is still owed in it. `is_answered`: no request is open.
    pub(super) fn follow_overdue(&mut self, is_answered: bool) {
        let Some(mut overdue) = self.phases.recovery.overdue.take() else { return };
        let round_ns = if is_answered { ROUND_NS } else { READ_TIMEOUT_NS };
        overdue.looks += 1;
        let is_shown = overdue.looks >= LOOKS_MIN
            && self.now_ns - overdue.since_ns >= round_ns.min(self.task.bound_ms * 1_000_000);
        for (at, is_owed) in self.owed().into_iter().enumerate() {
            overdue.is_owed[at] &= is_owed;
            if overdue.is_owed[at] && is_shown {
                overdue.confirmed_ns[at] = Some(self.now_ns);
            }
        }
        self.phases.recovery.overdue = Some(overdue);
    }

    /// Adds what came too late to the value of `drained`. The judge sees for itself what never came.
    pub(super) fn record_overdue(&mut self, value: &mut Value) {
        self.follow_overdue(true);
        let Some(overdue) = &self.phases.recovery.overdue else { return };
        for (at, key) in KEYS.into_iter().enumerate() {
            if let Some(ns) = overdue.confirmed_ns[at].filter(|_| !overdue.is_owed[at]) {
                value[key] = ((ns - self.phases.readiness.drain_ns) / 1_000).into();
            }
        }
    }

    fn owed(&self) -> [bool; 2] {
        [!self.obligations.met() || !self.are_tasks_served(), self.owes_read()]
    }
}
