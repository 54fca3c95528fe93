//! Reliable links over fair-loss links: acknowledge, resend, remove duplicates.
//!
//! A frame is resent until it is acknowledged, with a pause that doubles up to a limit. Links only lose a finite number
//! of frames in a row, so it arrives in the end, and is delivered once. (Kleppmann, lectures, section "Broadcast
//! algorithms": "use reliable links (retry + deduplicate)"; Cachin, Guerraoui and Rodrigues 2011, algorithms 2.1 and
//! 2.2, with acknowledgements.)
//!
//! ```text
//! on request to send m to Nj do
//!     unacknowledged[j] := unacknowledged[j] ∪ {(seq[j], m)}
//!     send data(seq[j], m) to Nj; seq[j] := seq[j] + 1
//! on time-out do
//!     send every (seq, m) ∈ unacknowledged[j] that is due to Nj again
//! on receiving data(seq, m) from Nj do
//!     send ack(seq) to Nj
//!     if seq ∉ received[j] then received[j] := received[j] ∪ {seq}; deliver m
//! on receiving ack(seq) from Nj do
//!     unacknowledged[j] := unacknowledged[j] - {(seq, m)}
//! ```
//!
//! In the crash-stop model, a sender can't know that a receiver has crashed, so it never gives up. This traffic is
//! limited: at most [`WINDOW`] frames per receiver are resent at a time, oldest first. Each acknowledgement of one of
//! them releases the next overdue frame. So after a long partition, the backlog leaves as fast as the receiver
//! acknowledges, not at the pace of the time-outs. Frames for a crashed node stay in memory: about 300 bytes each,
//! including the text.
//!
//! Numbers begin at 0 after each start of a node. In the crash-stop model nodes never restart; if one does, its frames
//! are acknowledged but look like copies.
//!
//! Durable links continue after a crash: a frame is stored before it is sent, and its receipt before it is
//! acknowledged. All data of a step is stored completely or not at all, so a frame only counts as received together
//! with the upper layer's reaction. (Cachin, Guerraoui and Rodrigues 2011, 2.4.4, logged perfect links.)
//!
//! This is one [`Layer`] of a node's protocol stack, and does no I/O: its [`Context`] sends downwards, delivers
//! upwards, and stores records. `cx.bug(..)` is true if that bug was planted on purpose, for the checkers to find.
//!
//! The stack calls `request` for a message from above, `receive` for one from below, `timeout` when the timer fires,
//! and `recover` with the stored records after a restart.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use super::sequence::SequenceSet;
use crate::bugs::Bug;
use crate::id::NodeId;
use crate::layer::{Context, Layer, Nanos, To};
use crate::packet::{Key, Packet, Payload};

/// The pause before an unacknowledged frame is resent.
pub const RETRY_FIRST_NS: Nanos = 25_000_000;
/// The longest pause between two retransmissions: a tenth of the time that deliveries may take once faults end.
pub const RETRY_MAX_NS: Nanos = 200_000_000;
/// The most frames per receiver to resend at a time.
pub const WINDOW: usize = 64;

/// The shortest log to compact, in records.
const COMPACT_MIN: u64 = 1_000;

/// The id of the layer's only timer.
const RETRY: u32 = 0;

/// Reliable links to every other node.
#[derive(Debug, Default)]
pub struct ReliableLinks {
    /// The number of records, if the links are durable.
    stored: Option<u64>,
    peers: BTreeMap<NodeId, Peer>,
    /// When the timer fires, if it is set.
    armed: Option<Nanos>,
}

#[derive(Debug, Default)]
struct Peer {
    /// The number of the next frame.
    seq: u64,
    /// By number, which is the order of their first sending.
    unacknowledged: BTreeMap<u64, Frame>,
    /// Frames below this number were resent, or acknowledged earlier.
    retried_to: u64,
    /// The number of unacknowledged frames below `retried_to`; at most [`WINDOW`].
    retrying: usize,
    received: SequenceSet,
}

/// A message that awaits its acknowledgement.
#[derive(Debug)]
struct Frame {
    /// The name of the protocol step, such as `relay/17`, by which faults recognize the frame.
    key: Key,
    body: Payload,
    /// When to resend the frame.
    due: Nanos,
    pause: Nanos,
    /// How often the frame has been sent.
    sent: u32,
}

/// The records of a link on stable storage.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Record {
    /// A frame, until it is acknowledged.
    Sent { to: NodeId, seq: u64, key: String, body: Box<RawValue> },
    /// A frame was acknowledged. If this record is lost, the frame is sent once more.
    Acknowledged { to: NodeId, seq: u64 },
    /// A frame was received.
    Received { from: NodeId, seq: u64 },
    /// A link after a compaction: the next number, and the received numbers.
    Link { with: NodeId, seq: u64, received: SequenceSet },
}

impl Record {
    fn sent(to: NodeId, seq: u64, key: &Key, body: &Payload) -> Self {
        Self::Sent { to, seq, key: key.as_str().to_owned(), body: body.raw().to_owned() }
    }
}

/// The layer's message; an acknowledgement has no content.
#[derive(Serialize, Deserialize)]
struct Message<'a> {
    r#type: Type,
    seq: u64,
    #[serde(borrow, default, skip_serializing_if = "Option::is_none")]
    m: Option<&'a RawValue>,
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Type {
    Data,
    Ack,
}

impl Layer for ReliableLinks {
    fn request(&mut self, to: To, packet: Packet, cx: &mut Context<'_>) {
        match to {
            To::Others => cx.others().for_each(|node| self.send(node, &packet, cx)),
            To::One(node) => self.send(node, &packet, cx),
        }
        self.arm(cx.now + RETRY_FIRST_NS, cx);
    }

    fn receive(&mut self, from: NodeId, packet: Packet, cx: &mut Context<'_>) {
        match cx.read(from, &packet) {
            Some(Message { r#type: Type::Data, seq, m: Some(m) }) => {
                // Acknowledge duplicates too, since the first acknowledgement may have been lost.
                let ack = Message { r#type: Type::Ack, seq, m: None };
                cx.send(To::One(from), Packet { key: packet.key.ack(), payload: Payload::encode(&ack) });

                let new = self.peers.entry(from).or_default().received.insert(seq);
                if new {
                    self.store(&Record::Received { from, seq }, cx);
                }
                if new || cx.bug(Bug::NoDeduplication) {
                    cx.deliver(from, Packet { key: packet.key.clone(), payload: Payload::from_wire(m) });
                }
            }
            Some(Message { r#type: Type::Ack, seq, .. }) => self.acknowledged(from, seq, cx),
            Some(Message { r#type: Type::Data, m: None, .. }) => cx.complain(format!("{from} sent data without data")),
            None => {}
        }
    }

    fn timeout(&mut self, _: u32, cx: &mut Context<'_>) {
        self.armed = None;
        if let Some(next) = self.peers.iter_mut().filter_map(|(node, peer)| peer.send_again(*node, cx)).min() {
            self.arm(next, cx);
        }
    }

    fn recover(&mut self, records: &[Vec<u8>], cx: &mut Context<'_>) {
        self.stored = Some(records.len() as u64);
        for record in records {
            self.restore(serde_json::from_slice(record).expect("a record is as this layer wrote it"), cx);
        }
        self.arm(cx.now + RETRY_FIRST_NS, cx);
    }
}

impl ReliableLinks {
    /// Links that continue after a crash.
    pub fn durable() -> Self {
        Self { stored: Some(0), ..Self::default() }
    }

    fn restore(&mut self, record: Record, cx: &Context<'_>) {
        match record {
            Record::Sent { to, seq, key, body } => {
                let peer = self.peers.entry(to).or_default();
                peer.unacknowledged.insert(seq, Frame::new(Key::from_wire(&key), Payload::from_wire(&body), cx.now));
                peer.seq = peer.seq.max(seq + 1);
            }
            Record::Acknowledged { to, seq } => {
                self.peers.entry(to).or_default().unacknowledged.remove(&seq);
            }
            Record::Received { from, seq } => {
                self.peers.entry(from).or_default().received.insert(seq);
            }
            Record::Link { with, seq, received } => {
                let peer = self.peers.entry(with).or_default();
                peer.seq = seq;
                peer.received = received;
            }
        }
    }

    fn store(&mut self, record: &Record, cx: &mut Context<'_>) {
        let Some(stored) = &mut self.stored else { return };
        *stored += 1;
        let bytes = serde_json::to_vec(record).expect("a layer's records are plain data");
        match record {
            Record::Acknowledged { .. } => cx.store_lazily(bytes),
            _ => cx.store(bytes),
        }
        self.compact(cx);
    }

    /// Rewrites the log once most of it is obsolete.
    fn compact(&mut self, cx: &mut Context<'_>) {
        let live: usize = self.peers.values().map(|peer| 1 + peer.unacknowledged.len()).sum();
        if self.stored.is_none_or(|stored| stored < COMPACT_MIN.max(4 * live as u64)) {
            return;
        }

        let links = self.peers.iter().flat_map(|(with, peer)| peer.records(*with));
        let records: Vec<Vec<u8>> =
            links.map(|record| serde_json::to_vec(&record).expect("a layer's records are plain data")).collect();
        self.stored = Some(records.len() as u64);
        cx.rewrite(records);
    }

    fn send(&mut self, node: NodeId, packet: &Packet, cx: &mut Context<'_>) {
        let peer = self.peers.entry(node).or_default();
        let seq = peer.seq;
        peer.seq += 1;
        let body = Payload::encode(&Message { r#type: Type::Data, seq, m: Some(packet.payload.raw()) });
        peer.unacknowledged.insert(seq, Frame::new(packet.key.clone(), body.clone(), cx.now));

        if self.stored.is_some() {
            self.store(&Record::sent(node, seq, &packet.key, &body), cx);
        }
        cx.send(To::One(node), Packet { key: packet.key.clone(), payload: body });
    }

    fn acknowledged(&mut self, from: NodeId, seq: u64, cx: &mut Context<'_>) {
        let peer = self.peers.entry(from).or_default();
        let known = peer.unacknowledged.remove(&seq).is_some();
        assert!(known || !cx.bug(Bug::DiesOfSecondAck), "an acknowledgement of {seq} that nobody waits for");
        if known {
            self.store(&Record::Acknowledged { to: from, seq }, cx);
        }

        // If the frame was being resent, its place in the window goes to the next overdue one.
        let peer = self.peers.entry(from).or_default();
        if known && seq < peer.retried_to {
            peer.retrying -= 1;
            peer.fill_window(from, cx);
            if let Some(next) = peer.next_due(0, cx) {
                self.arm(next, cx);
            }
        }
    }

    /// Sets the timer, unless it is set for an earlier time.
    fn arm(&mut self, at: Nanos, cx: &mut Context<'_>) {
        if self.armed.is_none_or(|armed| at < armed) {
            self.armed = Some(at);
            cx.timer(RETRY, at.saturating_sub(cx.now));
        }
    }
}

impl Peer {
    /// All records of a link for stable storage.
    fn records(&self, with: NodeId) -> Vec<Record> {
        let link = Record::Link { with, seq: self.seq, received: self.received.clone() };
        let sent = self.unacknowledged.iter().map(|(seq, frame)| Record::sent(with, *seq, &frame.key, &frame.body));
        [link].into_iter().chain(sent).collect()
    }

    /// Resends the frames that are due. Returns when the next one is due.
    fn send_again(&mut self, node: NodeId, cx: &mut Context<'_>) -> Option<Nanos> {
        let old_window_end = self.retried_to;
        let mut next = None;
        for frame in self.unacknowledged.range_mut(..self.retried_to).map(|(_, frame)| frame) {
            if frame.due <= cx.now && frame.is_retried(cx) {
                frame.send_again(node, cx);
            }
            if frame.is_retried(cx) {
                next = Some(frame.due.min(next.unwrap_or(Nanos::MAX)));
            }
        }

        self.fill_window(node, cx);
        next.into_iter().chain(self.next_due(old_window_end, cx)).min()
    }

    /// Resends overdue frames that were sent only once, as far as the window allows.
    fn fill_window(&mut self, node: NodeId, cx: &mut Context<'_>) {
        while self.retrying < WINDOW {
            let next = self.unacknowledged.range_mut(self.retried_to..).next();
            let Some((seq, frame)) = next.filter(|(_, frame)| frame.due <= cx.now) else { return };
            frame.send_again(node, cx);
            self.retried_to = seq + 1;
            self.retrying += 1;
        }
    }

    /// When the next frame is due, among those from the number `first` on.
    fn next_due(&self, first: u64, cx: &Context<'_>) -> Option<Nanos> {
        let retrying = self.unacknowledged.range(first..self.retried_to).filter(|(_, frame)| frame.is_retried(cx));
        // The first frame beyond the window counts only if there is room for it.
        let waiting = if self.retrying < WINDOW { self.unacknowledged.range(self.retried_to..).next() } else { None };
        retrying.chain(waiting).map(|(_, frame)| frame.due).min()
    }
}

impl Frame {
    /// A frame that counts as first sent at `now`.
    fn new(key: Key, body: Payload, now: Nanos) -> Self {
        Self { key, body, due: now + RETRY_FIRST_NS, pause: RETRY_FIRST_NS, sent: 1 }
    }

    /// Resends the frame, and lengthens the next pause.
    fn send_again(&mut self, node: NodeId, cx: &mut Context<'_>) {
        self.pause = (self.pause * 2).min(RETRY_MAX_NS);
        self.due = cx.now + self.pause;
        self.sent += 1;
        let payload = if cx.bug(Bug::RetryChangesMessage) { altered(&self.body) } else { self.body.clone() };
        cx.send(To::One(node), Packet { key: self.key.clone(), payload });
    }

    /// Whether the frame is still resent: always, unless the planted bug gives up after three attempts.
    fn is_retried(&self, cx: &Context<'_>) -> bool {
        self.sent < 3 || !cx.bug(Bug::RetryGivesUp)
    }
}

/// Corrupts a resent frame for the bug `retry-changes-message`: message 17 becomes 90000017.
fn altered(body: &Payload) -> Payload {
    let text = body.raw().get().replace("\"m\":{\"type\":\"send\",\"m\":", "\"m\":{\"type\":\"send\",\"m\":900000");
    serde_json::from_str::<&RawValue>(&text).map_or_else(|_| body.clone(), Payload::from_wire)
}
