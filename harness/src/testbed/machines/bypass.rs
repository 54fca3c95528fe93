//! Carries the packets of a launcher's machine. It is no node, so they meet no fault, and appear in no trace.

use super::packet::PacketHeaders;
use super::switch::Switch;

impl Switch {
    /// Delivers a frame if it is from or for the launcher, whose address follows those of the nodes. Returns whether it was.
    pub(super) fn bypass(&self, frame: &[u8]) -> bool {
        let Some(launcher) = &self.launcher else { return false };
        let Some(packet) = PacketHeaders::read(frame) else { return false };
        let position = self.taps.len();
        if packet.to.machine == position {
            launcher.write(frame);
        } else if packet.from.machine != position {
            return false;
        } else if let Some(Some(tap)) = self.taps.get(packet.to.machine) {
            tap.write(frame);
        }
        true
    }
}
