//! `silent-drop`: a connection is lost, and the end that opened it is not notified.

use serde::{Deserialize, Serialize};

use super::Definition;
use crate::faults::FaultEntry;
use crate::faults::table::fair_loss;
use crate::faults::traits::{ISOLATES, LASTS, NEEDS_PACKETS, ON_LINKS, Traits};
use crate::plan::{Number, PartitionMode};

/// Like `half-open`, but healing it resets nothing: `{"silent-drop":{"links":[["n1","n2"]]}}`. The end that opened a
/// connection is reset when it next sends anything, even a keepalive.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct SilentDrop {}

impl Definition for SilentDrop {
    const ENTRY: FaultEntry = FaultEntry {
        name: "silent-drop",
        class: "connection",
        what: "like half-open, but afterwards the open end is reset only when it next sends; used only if you select \
            it by name",
        parameters: "links",
        evidence: "closed connections and lost packets on each link",
        within: fair_loss,
    };
    const TRAITS: Traits = ON_LINKS.or(ISOLATES).or(LASTS).or(NEEDS_PACKETS);
    const ODDS: [u32; 2] = [1, 1];

    fn generate(_: &mut dyn FnMut(Number) -> u64) -> Self {
        Self {}
    }

    fn blocks(&self) -> Option<PartitionMode> {
        Some(PartitionMode::Drop)
    }
}
