//! Carries the packets of a launcher's machine. The launcher is no node, so no fault hits them, and they appear in no
//! trace.

use std::sync::Arc;

use super::packet::PacketHeaders;
use super::tap::Tap;

/// Delivers a frame if it is from or for the launcher, whose address follows those of the nodes. Returns whether it
/// was.
pub(super) fn deliver(frame: &[u8], launcher: &Tap, nodes: &[Option<Arc<Tap>>]) -> bool {
    let Some(packet) = PacketHeaders::read(frame) else { return false };
    let position = nodes.len();
    if packet.to.machine == position {
        launcher.write(frame);
    } else if packet.from.machine != position {
        return false;
    } else if let Some(Some(tap)) = nodes.get(packet.to.machine) {
        tap.write(frame);
    }
    true
}
