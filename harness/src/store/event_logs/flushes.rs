//! Infers from the way a program's lines arrive whether it buffers its output.
//!
//! Logs are polled, so lines that were written one by one may still arrive together. The number of writes tells them
//! apart, where it is known. A program counts as buffered only if nearly all of its lines arrive in bursts.

use temblor_checkers::logs::Flushing;

use crate::config::flushed::Flushed;

use super::texts::PatternKey;

/// No runtime has an output buffer this small, in bytes. So a shorter piece of a log was flushed on purpose.
const BUFFER_MIN: usize = 1_000;
/// The usual buffers hold at least about so many bytes.
const BLOCK_MIN: usize = 4_000;
/// A log is visibly buffered if it has more bursts than this for each line that came alone.
const BURSTS_MAX: u64 = 4;

/// What one poll has read of a log.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Piece {
    pub bytes: usize,
    /// The number of writes since the previous piece, or 0 if they are not counted.
    pub writes: usize,
    /// Whether the program has ended.
    pub is_last: bool,
    /// Whether the log is stderr alone, which runtimes don't buffer.
    pub is_of_stderr: bool,
    /// Whether the previous poll found whole lines too, so that they come faster than they are read.
    pub continues_stream: bool,
}

/// How the lines of one kind arrived in a piece.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Batch {
    /// One by one, as far as polling can tell.
    Alone,
    /// Several at once, after a pause.
    Burst { is_of_stderr: bool },
    /// As many at once as a full buffer holds.
    Block { is_of_stderr: bool },
    /// Only when the program ended.
    AtExit,
}

/// Counts how the lines of one program have arrived, on all its nodes.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Flushes {
    /// The number of pieces whose lines arrived one by one.
    alone: u64,
    /// The number of pieces whose lines arrived at once. A full buffer counts several times.
    bursts: u64,
    /// Whether a burst came from stderr, which shows no buffering by the runtime.
    has_stderr: bool,
    has_lines_at_exit: bool,
}

impl Piece {
    /// Classifies how `lines` lines with this key arrived in the piece.
    pub(crate) fn batch(self, key: PatternKey, lines: usize) -> Batch {
        let Self { bytes, writes, is_last, is_of_stderr, continues_stream } = self;
        // The lines of an election come in groups by nature.
        let is_single = bytes < BUFFER_MIN && (lines == 1 || !key.is_of_messages());
        // Writes and lines are not counted at the same moment, so their numbers may differ.
        let has_write_per_line = writes > 1 && 2 * writes > lines;
        if is_last {
            Batch::AtExit
        } else if is_single || has_write_per_line || continues_stream {
            Batch::Alone
        } else if bytes < BLOCK_MIN {
            Batch::Burst { is_of_stderr }
        } else {
            Batch::Block { is_of_stderr }
        }
    }
}

impl Flushes {
    pub(crate) fn add(&mut self, batch: Batch) {
        match batch {
            Batch::Alone => self.alone += 1,
            Batch::Burst { .. } => self.bursts += 1,
            // A single block is enough, unless other lines came alone.
            Batch::Block { .. } => self.bursts += BURSTS_MAX + 1,
            Batch::AtExit => self.has_lines_at_exit = true,
        }
        self.has_stderr |= matches!(batch, Batch::Burst { is_of_stderr: true } | Batch::Block { is_of_stderr: true });
    }

    /// Whether the program visibly buffers its lines.
    pub(crate) fn shows_buffering(self) -> bool {
        self.is_only_at_exit() || self.bursts > BURSTS_MAX * self.alone.max(1)
    }

    fn is_only_at_exit(self) -> bool {
        self.has_lines_at_exit && self.alone + self.bursts == 0
    }

    /// When the program writes its lines. `flushed` is what its description says.
    pub(crate) fn flushing(self, flushed: Option<Flushed>) -> Flushing {
        match flushed {
            _ if self.shows_buffering() => Flushing::Buffered,
            Some(Flushed::AtOnce) => Flushing::Declared,
            Some(Flushed::Within(_) | Flushed::Whenever) => Flushing::Buffered,
            None => Flushing::Undeclared,
        }
    }

    /// How long the program holds a line back at most, in us, if it is said to write on a timer and may do so.
    pub(crate) fn delay_us(self, flushed: Option<Flushed>) -> Option<u64> {
        flushed?.delay_us().filter(|_| !self.is_only_at_exit())
    }

    /// Whether a line of the program that is older than the time to settle must be in its log.
    pub(crate) fn is_up_to_date(self, flushed: Option<Flushed>) -> bool {
        let has_flushed = self.alone > 0 || self.has_stderr;
        self.flushing(flushed) == Flushing::Declared
            || self.delay_us(flushed).is_some()
            || flushed != Some(Flushed::Whenever) && has_flushed
    }
}

#[cfg(test)]
mod tests {
    use super::Flushed;
    use temblor_checkers::logs::Flushing::{Buffered, Declared, Undeclared};

    use super::{Batch, Flushes, PatternKey, Piece};

    const BURST: Batch = Batch::Burst { is_of_stderr: false };
    const BLOCK: Batch = Batch::Block { is_of_stderr: false };

    fn flushes(batches: &[&[Batch]]) -> Flushes {
        let mut flushes = Flushes::default();
        batches.concat().into_iter().for_each(|batch| flushes.add(batch));
        flushes
    }

    #[test]
    fn visible_buffering_overrules_the_description() {
        for (seen, expected) in [
            (flushes(&[]), Declared),
            (flushes(&[&[BURST; 4]]), Declared),
            (flushes(&[&[BURST; 5]]), Buffered),
            (flushes(&[&[BURST; 8], &[Batch::Alone; 2]]), Declared),
            (flushes(&[&[BURST; 9], &[Batch::Alone; 2]]), Buffered),
            (flushes(&[&[BLOCK]]), Buffered),
            (flushes(&[&[BLOCK], &[Batch::Alone; 2]]), Declared),
            (flushes(&[&[Batch::AtExit]]), Buffered),
            (flushes(&[&[Batch::Alone, Batch::AtExit]]), Declared),
        ] {
            assert_eq!(seen.flushing(Some(Flushed::AtOnce)), expected, "{seen:?}");
        }
    }

    #[test]
    fn single_lines_declare_nothing_and_overrule_nothing() {
        let seen = flushes(&[&[Batch::Alone; 9]]);
        assert_eq!([seen.flushing(None), seen.flushing(Some(Flushed::Whenever))], [Undeclared, Buffered]);
        assert_eq!([seen.is_up_to_date(None), seen.is_up_to_date(Some(Flushed::Whenever))], [true, false]);
        assert!(!flushes(&[&[BURST]]).is_up_to_date(None));
    }

    #[test]
    fn a_batch_with_a_write_for_each_line_is_no_burst() {
        let piece = |writes| Piece { bytes: 500, writes, is_last: false, is_of_stderr: false, continues_stream: false };
        let batches = [0, 1, 10, 11, 20].map(|writes| piece(writes).batch(PatternKey::Deliver, 20));
        assert_eq!(batches, [BURST, BURST, BURST, Batch::Alone, Batch::Alone]);
    }

    #[test]
    fn lines_that_come_faster_than_the_polls_are_no_burst() {
        let piece = Piece { bytes: 5_000, writes: 0, is_last: false, is_of_stderr: false, continues_stream: true };
        assert_eq!(piece.batch(PatternKey::Deliver, 200), Batch::Alone);
        assert_eq!(Piece { continues_stream: false, ..piece }.batch(PatternKey::Deliver, 200), BLOCK);
    }
}
