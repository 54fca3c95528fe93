//! The times for reading nodes during the drain if they report nothing, with growing pauses.

/// The first time, in ns since the drain began.
const FIRST_NS: u64 = 100_000_000;

/// The schedule of these reads.
#[derive(Debug)]
pub struct ReadSchedule {
    next_ns: u64,
    gap_ns: u64,
}

impl ReadSchedule {
    /// The drain begins.
    pub fn begin(now_ns: u64) -> Self {
        Self { next_ns: now_ns + FIRST_NS, gap_ns: FIRST_NS }
    }

    /// Whether a read is due; the next one then follows after twice the pause.
    pub fn is_due(&mut self, now_ns: u64) -> bool {
        let due = now_ns >= self.next_ns;
        if due {
            self.gap_ns *= 2;
            self.next_ns = now_ns + self.gap_ns;
        }
        due
    }
}
