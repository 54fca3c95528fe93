//! The keys of the frames in which the bundled algorithms carry a message.
//!
//! A template that waits for a frame has to know its key. The key is unknown for a system that is not in the table, and
//! where the run decides which node sends what (gossip, a leader). Templates then only wait for deliveries.

use crate::setting::Setting;

/// What is known of an algorithm's frames.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::draw) struct FrameKeys {
    /// The frame with message 17 has the key `<data>/17`.
    pub data: &'static str,
    /// Whether receivers pass on what they receive, in frames with the same key.
    pub relays: bool,
    /// Whether receivers acknowledge, and senders send again.
    pub acknowledges: bool,
}

const SENT_ONCE: FrameKeys = FrameKeys { data: "send", relays: false, acknowledges: false };
const SENT_AGAIN: FrameKeys = FrameKeys { data: "send", relays: false, acknowledges: true };
const RELAYED: FrameKeys = FrameKeys { data: "relay", relays: true, acknowledges: true };
const STAMPED: FrameKeys = FrameKeys { data: "message", relays: false, acknowledges: true };

/// The frames of the system under test, if it is a bundled one. FIFO and causal order add no frames to the layer below.
pub(in crate::draw) fn of(setting: &Setting) -> Option<FrameKeys> {
    let below = setting.over.as_deref().unwrap_or("eager");
    let name = if ["fifo", "causal"].contains(&setting.algorithm.as_str()) { below } else { &setting.algorithm };
    match name {
        "best-effort" => Some(SENT_ONCE),
        "retransmit" => Some(SENT_AGAIN),
        "eager" | "eager-uniform" => Some(RELAYED),
        "total-lamport" => Some(STAMPED),
        _ => None,
    }
}
