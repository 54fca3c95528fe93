//! The timestamps by which nodes without a leader put messages or values into one order. Frames don't show them, so they are counted
//! as the nodes do it: `node/src/layers/lamport_order.rs` for messages, `node/src/registers.rs` for values.

use std::collections::BTreeMap;

use super::acts::{Act, ActKind, Acts};
use super::messages::{DescribedFrame, is_exact};
use crate::host::sort::SortCold;

/// Lamport's timestamp, and the node that gave it, which breaks ties.
pub type Stamp = (u64, usize);

/// The timestamps of a run.
#[derive(Debug, Default)]
pub struct Stamps {
    /// Whether requests wait for a quorum, which is asked for its timestamps first.
    pub of_quorum: bool,
    /// By the key of a frame: what it carries.
    pub carried: BTreeMap<String, Stamp>,
    /// By the key of a frame and its receiver: the latest timestamp that was known there.
    pub met: BTreeMap<(String, usize), Stamp>,
}

/// Counts them in virtual time, where their order is certain, and notes at each broadcast or write which one it got.
pub fn count(acts: &mut Acts, frames: &[DescribedFrame]) -> Stamps {
    let of_quorum = frames.iter().any(|(frame, _)| frame.key.starts_with("have/"));
    let mut stamps = Stamps { of_quorum, ..Stamps::default() };
    // Each register has timestamps of its own.
    if of_quorum || acts.registers.len() > 1 || !is_exact(acts, frames) {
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
        if is_sent && !stamps.carried.contains_key(&frame.key) {
            let clock = &mut clocks[frame.from];
            if !frame.key.starts_with("stamp-") {
                *clock = (clock.0 + 1, frame.from);
                note(acts, *clock, time);
            }
            stamps.carried.insert(frame.key.clone(), (clock.0, frame.from));
        } else if !is_sent && !stamps.met.contains_key(&place) {
            let clock = &mut clocks[frame.to];
            stamps.met.insert(place, *clock);
            *clock = stamps.carried[&frame.key].max(*clock);
            clock.0 += u64::from(frame.key.starts_with("message/"));
        }
    }
    stamps
}

/// Notes a timestamp at what its node did at this time.
fn note(acts: &mut Acts, stamp: Stamp, time: u64) {
    let text = format!(" with timestamp {}", acts.stamp(stamp));
    let begins = |act: &&mut Act| {
        act.node == stamp.1 && matches!(&act.what, ActKind::Broadcasts(_) | ActKind::Asked(_) | ActKind::Replied(..))
    };
    // Of a request that was answered at once only the reply is drawn.
    if let Some(act) = acts.all.iter_mut().rev().filter(begins).min_by_key(|act| act.time.abs_diff(time)) {
        act.more = text;
    }
}
