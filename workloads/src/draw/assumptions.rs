//! What the planner assumes about a system: how it reaches agreement, and how long its nodes wait before they react.
//!
//! A fault matters if it lasts about as long as an election or a retry, so templates and scenes scale with the
//! patience.

use crate::setting::{Crashes, Setting};

/// The number of elections that fit into a model's time to recover.
const ELECTIONS: u64 = 30;
/// The number of retries that fit into a model's time to recover.
const RETRIES: u64 = 10;

impl Setting {
    /// The system's patience, us. If the setting has none, it is estimated from the model's time to recover.
    pub(super) fn assumed_patience_us(&self) -> u64 {
        if let Some(patience_us) = self.patience_us {
            return patience_us;
        }
        let waits = if self.elects_leaders() || self.decides_one_value() { ELECTIONS } else { RETRIES };
        (self.recovery_us() / waits).max(1_000)
    }

    /// Whether nodes elect leaders, one after the other.
    pub(super) fn elects_leaders(&self) -> bool {
        self.consensus && self.leader
    }

    /// Whether nodes agree on a single value. Nothing is left to decide afterwards, so faults must strike at once.
    pub(super) fn decides_one_value(&self) -> bool {
        self.consensus && !self.leader && !self.is_real()
    }

    /// Whether crashed nodes come back.
    pub(super) fn nodes_restart(&self) -> bool {
        self.crashes == Crashes::Recover
    }

    /// How long the model gives the system to recover, us.
    pub(super) fn recovery_us(&self) -> u64 {
        self.bound_ms.saturating_mul(1_000)
    }
}
