//! Holds the frames that wait on one connection of the proxy, and lets faults reorder them.
//!
//! Most frames wait in a FIFO queue, each with [`FrameMetadata`] that records why. A reordering fault takes a frame out
//! of that order: the frame waits only for its own due time, so later frames can pass it. That only counts as a hit
//! once a later frame has overtaken it.
//!
//! The connection adds frames with `push` or `push_reordered`, writes the bytes from `due`, and reports with `advance`
//! how many the socket took. It calls `reconsider` when the faults change, and `abandon` if it breaks.

use std::collections::BTreeMap;

use super::framing::FrameFormat;
use super::queue::{Disposition, FrameMetadata, Gate, Queue};

/// The frames that wait on one connection.
#[derive(Debug, Default)]
pub(super) struct Buffer {
    /// The frames that keep their order.
    in_order: Queue,
    /// The frames that a reordering fault delays, by their due times in ns and their sequence numbers.
    reordered: BTreeMap<(u64, u64), ReorderedFrame>,
    /// For each frame in `reordered` that has not been overtaken yet: its sequence number, and the fault that put it
    /// there.
    not_overtaken: BTreeMap<u64, u32>,
    /// The size of the frames in `reordered`, in bytes.
    reordered_bytes: usize,
    /// The latest sequence number. Each batch of frames gets the next one, whether it is reordered or not.
    last_sequence: u64,
    /// Reordered frames that are due. They are written before those of `in_order`.
    leaving: Queue,
    /// The fault of each overtaken frame that has not been reported yet.
    overtaken: Vec<u32>,
}

/// When a reordered frame continues, and the responsible fault.
#[derive(Clone, Copy, Debug)]
pub(super) struct Reordering {
    /// The id of the fault.
    pub fault: u32,
    /// The due time, in ns since the run began.
    pub due_ns: u64,
}

/// A frame that waits outside the FIFO queue.
#[derive(Debug)]
struct ReorderedFrame {
    metadata: FrameMetadata,
    frame: Box<[u8]>,
}

impl Buffer {
    /// Whether no frame waits.
    pub(super) fn is_empty(&self) -> bool {
        self.in_order.is_empty() && self.leaving.is_empty() && self.reordered.is_empty()
    }

    /// The size of the buffer, in bytes: the frames and their metadata.
    pub(crate) fn size_bytes(&self) -> usize {
        self.in_order.size_bytes()
            + self.leaving.size_bytes()
            + self.reordered_bytes
            + self.reordered.len() * size_of::<ReorderedFrame>()
    }

    /// Appends whole frames to those that keep their order.
    pub(super) fn push(&mut self, metadata: FrameMetadata, batch: &[u8]) {
        self.last_sequence += 1;
        self.in_order.push(self.last_sequence, metadata, batch);
    }

    /// Delays a frame until it is due, while later frames may overtake it.
    pub(crate) fn push_reordered(
        &mut self,
        Reordering { fault, due_ns }: Reordering,
        metadata: FrameMetadata,
        frame: &[u8],
    ) {
        let reordered = ReorderedFrame { metadata, frame: frame.into() };
        self.reordered_bytes += frame.len();
        self.last_sequence += 1;
        self.reordered.insert((due_ns, self.last_sequence), reordered);
        self.not_overtaken.insert(self.last_sequence, fault);
    }

    /// The bytes to write now; only a part if there are many.
    pub(super) fn due(&mut self, now_ns: u64) -> &[u8] {
        // A partly written frame must be completed first. Until then, reordered frames keep waiting, and may still be
        // overtaken.
        if !self.in_order.is_mid_write() {
            self.release_due_frames(now_ns);
        }
        self.current_queue().due(now_ns)
    }

    /// Moves the frames whose time has come from `reordered` to `leaving`.
    fn release_due_frames(&mut self, now_ns: u64) {
        while let Some(first) = self.reordered.first_entry() {
            let (due_ns, sequence) = *first.key();
            if due_ns > now_ns {
                break;
            }

            let ReorderedFrame { metadata, frame } = first.remove();
            self.not_overtaken.remove(&sequence);
            self.reordered_bytes -= frame.len();
            self.leaving.push(sequence, FrameMetadata { gate: Gate::Open, ..metadata }, &frame);
            self.record_overtaking(sequence);
        }
    }

    /// When the next frame is due, in ns; `None` if there is none or the time is unknown.
    pub(crate) fn next_due_ns(&self) -> Option<u64> {
        let reordered = self.reordered.keys().next().map(|(due_ns, _)| *due_ns);
        let in_order = [self.in_order.next_due_ns(), self.leaving.next_due_ns()];
        in_order.into_iter().chain([reordered]).flatten().min()
    }

    /// Records that `count` bytes of [`Buffer::due`] were written, and calls `on_written` with the completed batches.
    /// Returns the fault of each frame that has been overtaken since the last call.
    pub(crate) fn advance(&mut self, count: usize, on_written: impl FnMut(&FrameMetadata, &[u8])) -> Vec<u32> {
        self.current_queue().advance(count, on_written);
        self.record_overtaking(self.in_order.last_written());
        std::mem::take(&mut self.overtaken)
    }

    /// Asks `decide` what becomes of each delayed frame, now that a fault has begun or ended. A reordered frame can
    /// only become due at once, or keep waiting.
    pub(crate) fn reconsider(&mut self, mut decide: impl FnMut(&FrameMetadata, &[u8]) -> Disposition) {
        self.in_order.reconsider(&mut decide);

        let waiting = std::mem::take(&mut self.reordered);
        for ((due_ns, sequence), reordered) in waiting {
            let due_ns = if decide(&reordered.metadata, &reordered.frame) == Disposition::Go { 0 } else { due_ns };
            self.reordered.insert((due_ns, sequence), reordered);
        }
    }

    /// Empties the buffer of a broken connection: `on_written` gets the frames already written, `on_lost` all others.
    pub(crate) fn abandon(
        &mut self,
        framing: FrameFormat,
        mut on_written: impl FnMut(&FrameMetadata, &[u8]),
        mut on_lost: impl FnMut(&FrameMetadata, &[u8]),
    ) {
        self.leaving.abandon(framing, &mut on_written, &mut on_lost);
        self.in_order.abandon(framing, &mut on_written, &mut on_lost);

        self.reordered_bytes = 0;
        self.not_overtaken.clear();
        for reordered in std::mem::take(&mut self.reordered).into_values() {
            on_lost(&reordered.metadata, &reordered.frame);
        }
    }

    /// Records that the frame numbered `passing` leaves, and so overtakes all earlier frames in `reordered`.
    fn record_overtaking(&mut self, passing: u64) {
        while let Some(first) = self.not_overtaken.first_entry().filter(|first| *first.key() < passing) {
            self.overtaken.push(first.remove());
        }
    }

    /// The queue to write from next.
    fn current_queue(&mut self) -> &mut Queue {
        if self.leaving.is_empty() { &mut self.in_order } else { &mut self.leaving }
    }
}

#[cfg(test)]
mod tests {
    use super::{Buffer, Reordering};
    use crate::testbed::proxy::queue::{Disposition, FrameMetadata, Gate};
    use crate::testbed::proxy::trace::FrameOutcome;

    fn passing(in_ns: u64) -> FrameMetadata {
        FrameMetadata::passing(in_ns)
    }

    fn delayed(fault: u32, due_ns: u64) -> FrameMetadata {
        FrameMetadata {
            gate: Gate::Until(fault, due_ns),
            what: FrameOutcome::Delayed,
            fault: Some(fault),
            waited_for_fault: true,
            ..passing(0)
        }
    }

    fn by_seven(due_ns: u64) -> Reordering {
        Reordering { fault: 7, due_ns }
    }

    /// Writes everything that is due at this time, `chunk_size` bytes at a time. Returns the bytes, and the faults of
    /// overtaken frames.
    fn written(buffer: &mut Buffer, now_ns: u64, chunk_size: usize) -> (String, Vec<u32>) {
        let (mut bytes, mut overtaken) = (Vec::new(), Vec::new());
        loop {
            let due = buffer.due(now_ns);
            let count = due.len().min(chunk_size);
            if count == 0 {
                return (String::from_utf8(bytes).unwrap(), overtaken);
            }
            bytes.extend_from_slice(&due[..count]);
            overtaken.extend(buffer.advance(count, |_, _| {}));
        }
    }

    #[test]
    fn what_comes_later_overtakes_a_frame_that_is_set_aside_whatever_the_writes() {
        for chunk_size in 1..10 {
            let mut buffer = Buffer::default();
            buffer.push(passing(0), b"a\n");
            buffer.push_reordered(by_seven(100), delayed(7, 100), b"b\n");
            buffer.push(passing(0), b"c\nd\n");
            assert_eq!(written(&mut buffer, 99, chunk_size), ("a\nc\nd\n".to_owned(), vec![7]), "{chunk_size}");
            assert_eq!(buffer.next_due_ns(), Some(100));
            assert_eq!(written(&mut buffer, 100, chunk_size), ("b\n".to_owned(), vec![]), "{chunk_size}");
            assert_eq!((buffer.is_empty(), buffer.size_bytes()), (true, 0));
        }
    }

    #[test]
    fn a_frame_set_aside_behind_which_nothing_leaves_was_not_overtaken() {
        let mut buffer = Buffer::default();
        buffer.push(passing(0), b"a\n");
        buffer.push_reordered(by_seven(100), delayed(7, 100), b"b\n");
        assert_eq!(written(&mut buffer, 200, 100), ("b\na\n".to_owned(), vec![]));
    }

    #[test]
    fn frames_set_aside_leave_when_they_are_due_even_if_what_is_in_order_has_to_wait() {
        let mut buffer = Buffer::default();
        buffer.push(delayed(1, 500), b"a\n");
        buffer.push_reordered(by_seven(300), delayed(7, 300), b"late\n");
        buffer.push_reordered(by_seven(200), delayed(7, 200), b"early\n");
        assert_eq!(written(&mut buffer, 300, 100).0, "early\nlate\n");
        assert_eq!(written(&mut buffer, 500, 100).0, "a\n");
    }

    #[test]
    fn a_frame_that_is_begun_is_ended_before_one_that_was_set_aside() {
        let mut buffer = Buffer::default();
        buffer.push(passing(0), b"long\n");
        buffer.push_reordered(by_seven(10), delayed(7, 10), b"aside\n");
        buffer.due(0);
        buffer.advance(2, |_, _| {});
        assert_eq!(written(&mut buffer, 10, 100).0, "ng\naside\n");
    }

    #[test]
    fn when_its_fault_is_healed_a_frame_set_aside_goes_on_and_with_its_connection_it_is_lost() {
        let mut buffer = Buffer::default();
        buffer.push_reordered(by_seven(1_000), delayed(7, 1_000), b"a\n");
        buffer.reconsider(|_, _| Disposition::Stay);
        assert_eq!(written(&mut buffer, 10, 100).0, "");
        buffer.reconsider(|_, _| Disposition::Go);
        assert_eq!(written(&mut buffer, 10, 100).0, "a\n");
        buffer.push_reordered(by_seven(1_000), delayed(7, 1_000), b"b\n");
        let mut lost = Vec::new();
        buffer.abandon(
            super::FrameFormat::Lines,
            |_, _| panic!("nothing was written"),
            |_, frame| lost.extend_from_slice(frame),
        );
        assert_eq!((lost.as_slice(), buffer.is_empty(), buffer.size_bytes()), (b"b\n".as_slice(), true, 0));
    }
}
