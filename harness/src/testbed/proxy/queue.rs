//! A FIFO queue of the frames that wait on one connection of the proxy.
//!
//! A frame waits because a fault delays or holds it, because it is behind such a frame, or because the receiver does
//! not read. Delays use timestamps, not a sleep between a read and a write. So they cost latency but no throughput:
//! while one frame waits, the next ones are read.
//!
//! Consecutive frames with the same [`FrameMetadata`] form a [`Chunk`]. All bytes are in one buffer, so the frames that
//! are due leave in one write, whatever the number of chunks.

use std::collections::VecDeque;
use std::mem::size_of;
use std::ops::Range;

use super::frames;
use super::framing::FrameFormat;
use super::trace::FrameOutcome;

/// The most bytes of one write.
const WRITE_MAX: usize = 256 << 10;
/// The memory that an empty queue keeps, in bytes.
const EMPTY_CAPACITY_MAX: usize = 16 << 10;

/// The reason why frames wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Gate {
    /// The frames wait only for those before them.
    Open,
    /// This fault delays the frames until this time, in ns.
    Until(u32, u64),
    /// This fault holds the frames until it ends.
    UntilHeal(u32),
}

/// The metadata of some frames.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FrameMetadata {
    /// When the frames were read, in ns.
    pub in_ns: u64,
    /// What the frames wait for.
    pub gate: Gate,
    /// The outcome that the trace will show.
    pub what: FrameOutcome,
    /// The fault that the trace will name.
    pub fault: Option<u32>,
    /// Whether a fault made the frames wait: their own, or that of earlier ones. [`Queue::push`] sets the latter.
    pub waited_for_fault: bool,
}

impl FrameMetadata {
    /// The metadata of frames without delay.
    pub(crate) fn passing(in_ns: u64) -> Self {
        Self { in_ns, gate: Gate::Open, what: FrameOutcome::Passed, fault: None, waited_for_fault: false }
    }
}

/// What becomes of waiting frames after a fault has begun or ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Disposition {
    /// The frames keep waiting, since their fault is still in force.
    Stay,
    /// The frames may continue.
    Go,
    /// This other fault holds the frames from now on.
    Held(u32),
    /// Another fault drops the frames.
    Lost,
}

/// Consecutive frames with the same metadata.
#[derive(Debug)]
struct Chunk {
    metadata: FrameMetadata,
    /// The size of the chunk's frames, in bytes.
    length: usize,
    /// The sequence number of the last batch in the chunk.
    sequence: u64,
}

/// Frames that wait on one connection.
#[derive(Debug, Default)]
pub(crate) struct Queue {
    /// The frames of all chunks, after some that have already left.
    bytes: Vec<u8>,
    /// Where the first chunk begins in `bytes`.
    head_offset: usize,
    /// How much of the first chunk is written.
    head_written: usize,
    chunks: VecDeque<Chunk>,
    /// The highest sequence number of a chunk that has been written completely.
    last_written: u64,
}

impl Queue {
    /// Whether no frame waits.
    pub(crate) fn is_empty(&self) -> bool {
        self.chunks.is_empty()
    }

    /// The size of the queue, in bytes: frames and their metadata.
    pub(crate) fn size_bytes(&self) -> usize {
        self.bytes.len() - self.head_offset + self.chunks.len() * size_of::<Chunk>()
    }

    /// Whether a chunk is partly written, so that the rest must follow.
    pub(crate) fn is_mid_write(&self) -> bool {
        self.head_written > 0
    }

    /// The highest sequence number of a chunk that has been written completely.
    pub(crate) fn last_written(&self) -> u64 {
        self.last_written
    }

    /// Appends a batch of whole frames. The caller numbers its batches, to learn how far writing has come.
    pub(crate) fn push(&mut self, sequence: u64, mut metadata: FrameMetadata, batch: &[u8]) {
        assert!(!batch.is_empty(), "only whole frames wait");
        metadata.waited_for_fault |= self.chunks.back().is_some_and(|last| last.metadata.waited_for_fault);

        self.bytes.extend_from_slice(batch);
        match self.chunks.back_mut() {
            Some(last) if last.metadata == metadata => {
                last.length += batch.len();
                last.sequence = sequence;
            }
            _ => self.chunks.push_back(Chunk { metadata, length: batch.len(), sequence }),
        }
    }

    /// The bytes to write now; only a part if there are many.
    pub(crate) fn due(&self, now_ns: u64) -> &[u8] {
        let mut due_length = 0;
        for chunk in &self.chunks {
            if due_length >= WRITE_MAX || !chunk.metadata.gate.is_open(now_ns) {
                break;
            }
            due_length += chunk.length;
        }

        // Skip the part of the first chunk that has been written already.
        let end = self.head_offset + due_length.min(self.head_written + WRITE_MAX);
        &self.bytes[self.head_offset + self.head_written.min(due_length)..end]
    }

    /// When the first frame is due, in ns; `None` if there is none or the time is unknown.
    pub(crate) fn next_due_ns(&self) -> Option<u64> {
        match self.chunks.front()?.metadata.gate {
            Gate::Open => Some(0),
            Gate::Until(_, due_ns) => Some(due_ns),
            Gate::UntilHeal(_) => None,
        }
    }

    /// Records that `count` bytes of [`Queue::due`] were written, and calls `on_written` for every completed chunk.
    pub(crate) fn advance(&mut self, count: usize, mut on_written: impl FnMut(&FrameMetadata, &[u8])) {
        self.head_written += count;
        while let Some(first) = self.chunks.front().filter(|first| first.length <= self.head_written) {
            on_written(&first.metadata, &self.bytes[self.head_offset..self.head_offset + first.length]);
            self.head_offset += first.length;
            self.head_written -= first.length;
            self.last_written = self.last_written.max(first.sequence);
            self.chunks.pop_front();
        }

        assert!(!self.is_empty() || self.head_written == 0, "more was written than waited");
        self.compact();
    }

    /// Asks `decide` what becomes of each chunk that waits for a fault, now that a fault has begun or ended.
    pub(crate) fn reconsider(&mut self, mut decide: impl FnMut(&FrameMetadata, &[u8]) -> Disposition) {
        let mut lost: Vec<Range<usize>> = Vec::new();
        let mut begin = self.head_offset;
        self.chunks.retain_mut(|chunk| {
            let range = begin..begin + chunk.length;
            begin = range.end;
            if chunk.metadata.gate == Gate::Open {
                return true;
            }

            match decide(&chunk.metadata, &self.bytes[range.clone()]) {
                Disposition::Stay => {}
                Disposition::Go => chunk.metadata.gate = Gate::Open,
                Disposition::Held(fault) => {
                    chunk.metadata.gate = Gate::UntilHeal(fault);
                    chunk.metadata.fault = Some(fault);
                }
                Disposition::Lost => {
                    push_merged(&mut lost, range);
                    return false;
                }
            }
            true
        });

        // Remove the lost bytes from the back, so that the earlier ranges stay valid.
        for range in lost.into_iter().rev() {
            self.bytes.drain(range);
        }
        self.compact();
    }

    /// Empties the queue of a broken connection: `on_written` gets the frames already written, `on_lost` all others.
    pub(crate) fn abandon(
        &mut self,
        framing: FrameFormat,
        mut on_written: impl FnMut(&FrameMetadata, &[u8]),
        mut on_lost: impl FnMut(&FrameMetadata, &[u8]),
    ) {
        for chunk in self.chunks.drain(..) {
            // Only the first chunk can be partly written. A frame counts as sent if its last byte was written.
            let batch = &self.bytes[self.head_offset..self.head_offset + chunk.length];
            let mut complete_length = 0;
            for frame in frames::each(framing, batch) {
                if complete_length + frame.len() > self.head_written {
                    break;
                }
                complete_length += frame.len();
            }

            let (sent, unsent) = batch.split_at(complete_length);
            if !sent.is_empty() {
                on_written(&chunk.metadata, sent);
            }
            if !unsent.is_empty() {
                on_lost(&chunk.metadata, unsent);
            }

            self.head_offset += chunk.length;
            self.head_written = 0;
        }
        self.compact();
    }

    /// Frees unused memory. The bytes move to the front at most once per buffer length, which keeps that cheap.
    fn compact(&mut self) {
        if self.is_empty() {
            self.head_offset = 0;
            self.head_written = 0;
            self.bytes.clear();
            self.bytes.shrink_to(EMPTY_CAPACITY_MAX);
        } else if self.head_offset > self.bytes.len() / 2 {
            self.bytes.drain(..self.head_offset);
            self.head_offset = 0;
        }
    }
}

impl Gate {
    fn is_open(self, now_ns: u64) -> bool {
        match self {
            Gate::Open => true,
            Gate::Until(_, due_ns) => due_ns <= now_ns,
            Gate::UntilHeal(_) => false,
        }
    }
}

/// Appends a range, or extends the last one if they are adjacent, so that both are removed in one move.
fn push_merged(ranges: &mut Vec<Range<usize>>, range: Range<usize>) {
    match ranges.last_mut() {
        Some(last) if last.end == range.start => last.end = range.end,
        _ => ranges.push(range),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::{Disposition, FrameFormat, FrameMetadata, Gate, Queue};
    use crate::testbed::proxy::trace::FrameOutcome;

    fn metadata(in_ns: u64, gate: Gate) -> FrameMetadata {
        FrameMetadata { in_ns, gate, what: FrameOutcome::Passed, fault: None, waited_for_fault: gate != Gate::Open }
    }

    fn text(bytes: &[u8]) -> &str {
        std::str::from_utf8(bytes).unwrap()
    }

    #[test]
    fn delay_is_pipelined_what_came_within_one_delay_is_all_due_one_delay_later() {
        let mut queue = Queue::default();
        for n in 0..100_u64 {
            queue.push(0, metadata(n, Gate::Until(1, n + 1_000)), b"frame\n");
        }
        assert_eq!(queue.due(999), b"");
        assert_eq!(queue.next_due_ns(), Some(1_000));
        assert_eq!(queue.due(1_049).len(), 50 * 6);
        assert_eq!(queue.due(1_099).len(), 100 * 6);
    }

    #[test]
    fn a_link_keeps_its_order_so_a_frame_waits_for_those_in_front_of_it() {
        let mut queue = Queue::default();
        queue.push(0, metadata(0, Gate::Until(1, 1_000)), b"a\n");
        queue.push(0, metadata(1, Gate::Open), b"b\n");
        assert_eq!(queue.due(999), b"");
        assert_eq!(text(queue.due(1_000)), "a\nb\n");
        let mut waited_for_fault = Vec::new();
        queue.advance(4, |metadata, _| waited_for_fault.push(metadata.waited_for_fault));
        assert_eq!(waited_for_fault, [true, true]);
        assert_eq!((queue.is_empty(), queue.size_bytes()), (true, 0));
    }

    #[test]
    fn what_a_healed_fault_held_goes_on_in_order_or_is_held_or_taken_by_another() {
        let mut queue = Queue::default();
        for (fault, frame) in [(1, b"a\n"), (2, b"b\n"), (1, b"c\n"), (3, b"d\n"), (1, b"e\n")] {
            queue.push(0, metadata(0, Gate::UntilHeal(fault)), frame);
        }
        queue.reconsider(|metadata, _| match metadata.gate {
            Gate::UntilHeal(1) => Disposition::Go,
            Gate::UntilHeal(2) => Disposition::Lost,
            _ => Disposition::Stay,
        });
        assert_eq!(text(queue.due(0)), "a\nc\n");
        queue.reconsider(|_, run| if run == b"d\n" { Disposition::Held(9) } else { Disposition::Go });
        assert_eq!(text(queue.due(u64::MAX)), "a\nc\n");
        queue.reconsider(
            |metadata, _| if metadata.gate == Gate::UntilHeal(9) { Disposition::Go } else { Disposition::Stay },
        );
        assert_eq!(text(queue.due(0)), "a\nc\nd\ne\n");
    }

    #[test]
    fn when_a_connection_breaks_only_whole_written_frames_count_as_sent() {
        let (mut queue, mut sent, mut lost) = (Queue::default(), Vec::new(), Vec::new());
        queue.push(0, metadata(0, Gate::Open), b"first\nsecond\nthird\n");
        queue.push(0, metadata(1, Gate::Open), b"fourth\n");
        queue.advance(9, |_, _| panic!("no chunk is whole"));
        queue.abandon(FrameFormat::Lines, |_, run| sent.extend_from_slice(run), |_, run| lost.extend_from_slice(run));
        assert_eq!((text(&sent), text(&lost)), ("first\n", "second\nthird\nfourth\n"));
        assert!(queue.is_empty());
    }

    #[test]
    fn a_partly_written_http_message_is_lost_as_a_whole() {
        let message = "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok";
        let mut queue = Queue::default();
        queue.push(0, metadata(0, Gate::Open), message.repeat(2).as_bytes());
        queue.advance(2 * message.len() - 1, |_, _| panic!("no chunk is whole"));

        let mut sent = Vec::new();
        let mut lost = Vec::new();
        queue.abandon(FrameFormat::Http, |_, run| sent.extend_from_slice(run), |_, run| lost.extend_from_slice(run));
        assert_eq!([text(&sent), text(&lost)], [message; 2]);
    }

    proptest! {
        #[test]
        fn every_byte_comes_out_once_and_in_order_whatever_the_writes(
            frames in proptest::collection::vec((0_usize..2_000, 0_u64..4), 1..200),
            writes in proptest::collection::vec(1_usize..3_000, 1..20),
        ) {
            let (mut queue, mut expected, mut seen, mut left) = (Queue::default(), vec![], vec![], vec![]);
            let mut writes = writes.iter().cycle();
            for (length, in_ns) in frames {
                let frame = [vec![b'a' + (length % 26) as u8; length], vec![b'\n']].concat();
                queue.push(0, metadata(in_ns, Gate::Open), &frame);
                expected.extend_from_slice(&frame);
                let due = queue.due(0);
                let count = due.len().min(*writes.next().unwrap());
                seen.extend_from_slice(&due[..count]);
                queue.advance(count, |_, run| left.extend_from_slice(run));
            }
            while !queue.is_empty() {
                let due = queue.due(0).to_vec();
                seen.extend_from_slice(&due);
                queue.advance(due.len(), |_, run| left.extend_from_slice(run));
            }
            prop_assert_eq!(&seen, &expected);
            prop_assert_eq!(&left, &expected);
        }
    }
}
