//! Outages: the times in which clients asked, and no node answered.

use serde::{Deserialize, Serialize};

/// One outage of a real system.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Outage {
    /// When the first request without an answer was sent, us since the run began.
    pub from_us: u64,
    /// How long the outage lasted, us.
    pub length_us: u64,
    /// Whether the system answered again.
    pub has_ended: bool,
    /// The name of the fault behind the outage, such as `partition`.
    pub fault: Option<String>,
    /// That fault in words: `kill #3 of n2`.
    pub cause: Option<String>,
}
