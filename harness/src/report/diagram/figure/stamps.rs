//! Recomputes the timestamps by which nodes without a leader order messages or values. Frames don't show them, so they
//! are counted as the nodes do it: `node/src/layers/lamport_order.rs` for messages, `node/src/registers.rs` for values.

use std::collections::BTreeMap;

use super::super::frames::TracedFrame;
use super::acts::{Act, ActKind, Acts};
use super::described_frame::{DescribedFrame, is_virtual_time};

/// Lamport's timestamp, and the node that gave it, which breaks ties.
pub(super) type Stamp = (u64, usize);

/// The timestamps of a run.
#[derive(Debug, Default)]
pub(super) struct Stamps {
    /// Whether requests wait for a quorum, which is asked for its timestamps first.
    pub uses_quorum: bool,
    /// By the key of a frame: the timestamp that it carries.
    pub in_frame: BTreeMap<String, Stamp>,
    /// By the key of a frame and its receiver: the latest timestamp that was known there.
    pub at_receiver: BTreeMap<(String, usize), Stamp>,
}

/// The two ends of a frame's way. An arrival sorts first, because a node answers at the time at which it is asked.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum FrameEnd {
    Arrival,
    Send,
}

/// Computes the timestamps, and appends each to the note of its broadcast or write. That needs virtual time, where
/// their order is certain.
pub(super) fn count(acts: &mut Acts, frames: &[DescribedFrame]) -> Stamps {
    let uses_quorum = frames.iter().any(|(frame, _)| frame.key.starts_with("have/"));
    let mut stamps = Stamps { uses_quorum, ..Stamps::default() };
    // The rules below cover neither timestamps that come from a quorum, nor several registers with a clock each.
    if uses_quorum || acts.registers.len() > 1 || !is_virtual_time(acts, frames) {
        return stamps;
    }

    let mut clocks = vec![(0, 0); acts.nodes.len()];
    for (time, end, frame) in sends_and_arrivals(frames) {
        let copy = (frame.key.clone(), frame.to);
        match end {
            // A new message or value advances the sender's clock. A `stamp-` frame only announces that clock.
            FrameEnd::Send if !stamps.in_frame.contains_key(&frame.key) => {
                let clock = &mut clocks[frame.from];
                if !frame.key.starts_with("stamp-") {
                    *clock = (clock.0 + 1, frame.from);
                    annotate_act(acts, *clock, time);
                }
                stamps.in_frame.insert(frame.key.clone(), (clock.0, frame.from));
            }
            // The receiver catches up with the frame's timestamp, and counts the arrival of a message as an event.
            FrameEnd::Arrival if !stamps.at_receiver.contains_key(&copy) => {
                let clock = &mut clocks[frame.to];
                stamps.at_receiver.insert(copy, *clock);
                *clock = stamps.in_frame[&frame.key].max(*clock);
                if frame.key.starts_with("message/") {
                    clock.0 += 1;
                }
            }
            // Further copies change no clock.
            FrameEnd::Send | FrameEnd::Arrival => {}
        }
    }
    stamps
}

/// The times at which the frames with timestamps were sent and arrived, in order.
fn sends_and_arrivals(frames: &[DescribedFrame]) -> Vec<(u64, FrameEnd, &TracedFrame)> {
    let mut events = Vec::new();
    for (frame, _) in frames {
        if ["message/", "put/", "stamp-"].iter().any(|prefix| frame.key.starts_with(prefix)) {
            events.push((frame.sent, FrameEnd::Send, frame));
            events.extend(frame.arrived.map(|time| (time, FrameEnd::Arrival, frame)));
        }
    }
    events.sort_by_key(|(time, end, frame)| (*time, *end, frame.key.clone()));
    events
}

/// Appends a timestamp to the note of what its node did at this time.
fn annotate_act(acts: &mut Acts, stamp: Stamp, time: u64) {
    let text = format!(" with timestamp {}", acts.stamp(stamp));
    let can_have_stamp = |act: &&mut Act| {
        act.node == stamp.1
            && matches!(&act.what, ActKind::Broadcasts(_) | ActKind::Requested(_) | ActKind::Replied(..))
    };
    // If a request was answered at once, only its reply is drawn.
    if let Some(act) = acts.all.iter_mut().rev().filter(can_have_stamp).min_by_key(|act| act.time.abs_diff(time)) {
        act.note_suffix = text;
    }
}
