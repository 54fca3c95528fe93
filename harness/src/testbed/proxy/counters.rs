//! Counts what the proxy did with the frames on each link.
//!
//! The sum over all links goes into `run.json`. Every frame is accounted for:
//! `frames_in + doubled = frames_out + dropped + down + reset + waiting`, where `waiting` frames are still queued.

use serde::Serialize;

use super::queueing_delay::{QueueingDelaySummary, QueueingDelays};

/// The counters of one link.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LinkCounters {
    /// The counts of connections, frames and bytes.
    pub tally: LinkTotals,
    /// The queueing delay of frames that neither a fault nor the receiver delayed: the proxy's own slowness.
    pub own: QueueingDelays,
    /// The queueing delay of frames that a fault delayed, and of those behind them.
    pub kept: QueueingDelays,
}

/// The counts of one link. Sizes include the LF that ends a frame.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct LinkTotals {
    /// Connections that the sender opened.
    pub connections: u64,
    /// Connections that were reset: by a fault, because the receiver was down, or because a frame was too long.
    pub resets: u64,
    /// Whole frames from the sender.
    pub frames_in: u64,
    /// The size of `frames_in`, in bytes.
    pub bytes_in: u64,
    /// Frames written to the receiver, second copies included.
    pub frames_out: u64,
    /// The size of `frames_out`, in bytes.
    pub bytes_out: u64,
    /// Frames lost by a fault.
    pub dropped: u64,
    /// Frames that a partition held back, to release them when it ends.
    pub held: u64,
    /// Frames that a fault delayed.
    pub delayed: u64,
    /// Second copies of frames, made by a fault.
    pub doubled: u64,
    /// Frames that a reordering fault delayed and a later frame overtook.
    pub overtaken: u64,
    /// Frames lost because the receiver was down or had closed the connection.
    pub down: u64,
    /// Frames lost because the connection was reset.
    pub reset: u64,
    /// Incomplete frames at the end of a connection, which were not forwarded.
    pub torn: u64,
    /// Frames longer than the limit, each of which cost its connection.
    pub oversized: u64,
    /// Frames that had to wait because the receiver did not read.
    pub stalled: u64,
    /// How often the sender had to wait because the queue was full.
    pub back_pressure: u64,
    /// Bytes that the receiver sent back on a one-way connection; they are discarded.
    pub backward_bytes: u64,
    /// Connections that could not be accepted, for example because of a lack of descriptors.
    pub accept_errors: u64,
}

/// A summary of all links.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct NetworkTotals {
    /// How many links there are.
    pub links: usize,
    /// The sum of all links' counts.
    pub totals: LinkTotals,
    /// The queueing delay of frames that neither a fault nor a receiver delayed.
    #[serde(rename = "residence")]
    pub queueing_delay: QueueingDelaySummary,
    /// The queueing delay of frames that a fault delayed.
    #[serde(rename = "residence_kept")]
    pub queueing_delay_kept: QueueingDelaySummary,
}

impl LinkCounters {
    /// Adds the counters of another link.
    pub fn merge(&mut self, other: &Self) {
        self.tally.merge(&other.tally);
        self.own.merge(&other.own);
        self.kept.merge(&other.kept);
    }

    /// Summarizes these counters, which are the sum over `links` links.
    pub(crate) fn facts(&self, links: usize) -> NetworkTotals {
        NetworkTotals {
            links,
            totals: self.tally,
            queueing_delay: self.own.summary(),
            queueing_delay_kept: self.kept.summary(),
        }
    }
}

impl LinkTotals {
    fn merge(&mut self, other: &Self) {
        self.connections += other.connections;
        self.resets += other.resets;
        self.frames_in += other.frames_in;
        self.bytes_in += other.bytes_in;
        self.frames_out += other.frames_out;
        self.bytes_out += other.bytes_out;
        self.dropped += other.dropped;
        self.held += other.held;
        self.delayed += other.delayed;
        self.doubled += other.doubled;
        self.overtaken += other.overtaken;
        self.down += other.down;
        self.reset += other.reset;
        self.torn += other.torn;
        self.oversized += other.oversized;
        self.stalled += other.stalled;
        self.back_pressure += other.back_pressure;
        self.backward_bytes += other.backward_bytes;
        self.accept_errors += other.accept_errors;
    }
}
