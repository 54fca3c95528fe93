//! The sniffer: finds frames of temblor's own protocol (`node/PROTOCOL.md`) in packets.
//!
//! Packets have no frames. But a node writes the key of a frame with its name before it, which a search can find
//! anywhere. A frame that TCP resends counts again, and one whose key is split over two packets is missed. That is good
//! enough to trigger a fault, but not as evidence.

use memchr::memmem;

/// The watched frames.
#[derive(Default)]
pub(super) struct Sniffer {
    watches: Vec<Watch>,
}

/// A callback that waits for a frame.
struct Watch {
    /// The position of the link.
    link: usize,
    /// The bytes to find in the packet.
    text: Vec<u8>,
    /// The number of frames that must still arrive.
    remaining: u64,
    call: PacketCallback,
}

/// The function to call when a watched frame arrives.
pub(super) type PacketCallback = Box<dyn FnOnce() + Send>;

impl Sniffer {
    /// Calls `call` when the `nth` frame with this key from now on arrives on a link, counted from 1.
    pub(crate) fn watch(&mut self, link: usize, key: &str, nth: u64, call: PacketCallback) {
        let text = format!("\"key\":{}", serde_json::json!(key)).into_bytes();
        self.watches.push(Watch { link, text, remaining: nth, call });
    }

    /// Searches a new packet.
    pub(super) fn scan(&mut self, link: usize, packet: &[u8]) {
        if self.watches.is_empty() {
            return;
        }
        let due = self.watches.extract_if(.., |watch| {
            if watch.link == link {
                watch.remaining = watch.remaining.saturating_sub(memmem::find_iter(packet, &watch.text).count() as u64);
            }
            watch.remaining == 0
        });
        due.collect::<Vec<_>>().into_iter().for_each(|watch| (watch.call)());
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::channel;

    use super::Sniffer;

    #[test]
    fn the_nth_frame_of_a_key_is_seen_on_its_link_once() {
        let (sender, receiver) = channel();
        let mut sniffer = Sniffer::default();
        sniffer.watch(3, "relay/1", 3, Box::new(move || sender.send(()).unwrap()));
        let packet = br#"..{"src":"n1","dest":"n2","key":"relay/1","body":{}}..{"key":"relay/17"}..{"key":"relay/1","#;
        sniffer.scan(2, packet);
        sniffer.scan(3, packet);
        assert!(receiver.try_recv().is_err());
        sniffer.scan(3, packet);
        assert!(receiver.try_recv().is_ok());
        sniffer.scan(3, packet);
        assert!(receiver.try_recv().is_err());
    }
}
