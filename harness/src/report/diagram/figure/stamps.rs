//! Recomputes the timestamps by which nodes without a leader order messages or values. Frames don't show them, so they
//! are counted as the nodes do it: `node/src/layers/lamport_order.rs` for messages, `node/src/registers.rs` for values.

use std::collections::BTreeMap;

use super::acts::{Act, ActKind, Acts};
use super::described_frame::{DescribedFrame, is_virtual_time};
use crate::host::sort::SortCold;

/// Lamport's timestamp, and the node that gave it, which breaks ties.
pub type Stamp = (u64, usize);

/// The timestamps of a run.
#[derive(Debug, Default)]
pub struct Stamps {
    /// Whether requests wait for a quorum, which is asked for its timestamps first.
    pub uses_quorum: bool,
    /// By the key of a frame: the timestamp that it carries.
    pub in_frame: BTreeMap<String, Stamp>,
    /// By the key of a frame and its receiver: the latest timestamp that was known there.
    pub at_receiver: BTreeMap<(String, usize), Stamp>,
}

/// Computes the timestamps, and appends each to the note of its broadcast or write. That needs virtual time, where
/// their order is certain.
pub fn count(acts: &mut Acts, frames: &[DescribedFrame]) -> Stamps {
    let uses_quorum = frames.iter().any(|(frame, _)| frame.key.starts_with("have/"));
    let mut stamps = Stamps { uses_quorum, ..Stamps::default() };
    // Each register has timestamps of its own.
    if uses_quorum || acts.registers.len() > 1 || !is_virtual_time(acts, frames) {
        return stamps;
    }
    let is_stamped = |key: &str| ["message/", "put/", "stamp-"].iter().any(|step| key.starts_with(step));
    let stamped = frames.iter().map(|(frame, _)| frame).filter(|frame| is_stamped(&frame.key));
    let mut events: Vec<_> = stamped
        .flat_map(|frame| [Some((frame.sent, true, frame)), frame.arrived.map(|time| (time, false, frame))])
        .flatten()
        .collect();
    // A node answers at the time at which it is asked.
    events.sort_cold_by_key(|(time, is_sent, frame)| (*time, *is_sent, frame.key.clone()));
    let mut clocks = vec![(0, 0); acts.nodes.len()];
    for (time, is_sent, frame) in events {
        let place = (frame.key.clone(), frame.to);
        if is_sent && !stamps.in_frame.contains_key(&frame.key) {
            let clock = &mut clocks[frame.from];
            if !frame.key.starts_with("stamp-") {
                *clock = (clock.0 + 1, frame.from);
                annotate_act(acts, *clock, time);
            }
            stamps.in_frame.insert(frame.key.clone(), (clock.0, frame.from));
        } else if !is_sent && !stamps.at_receiver.contains_key(&place) {
            let clock = &mut clocks[frame.to];
            stamps.at_receiver.insert(place, *clock);
            *clock = stamps.in_frame[&frame.key].max(*clock);
            clock.0 += u64::from(frame.key.starts_with("message/"));
        }
    }
    stamps
}

/// Appends a timestamp to the note of what its node did at this time.
fn annotate_act(acts: &mut Acts, stamp: Stamp, time: u64) {
    let text = format!(" with timestamp {}", acts.stamp(stamp));
    let begins = |act: &&mut Act| {
        act.node == stamp.1
            && matches!(&act.what, ActKind::Broadcasts(_) | ActKind::Requested(_) | ActKind::Replied(..))
    };
    // If a request was answered at once, only its reply is drawn.
    if let Some(act) = acts.all.iter_mut().rev().filter(begins).min_by_key(|act| act.time.abs_diff(time)) {
        act.note_suffix = text;
    }
}
