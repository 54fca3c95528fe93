//! Measures a lag that a sender's log shares with others.
//!
//! Comparing the logs can't show such a lag, but a kill can: the messages whose `broadcast` lines it lost go on
//! trickling into the other logs for that long.

use std::collections::BTreeMap;

use super::{BLOCK_NS, has_arrival_time};
use crate::ledger::logs::events::EventKind;
use crate::ledger::logs::{BROADCAST, Logs};
use crate::op::Node;

/// This many separate arrivals come from a logger that lags, and not from a few flushes or a healed link.
const TRICKLE_ARRIVALS: usize = 4;

/// The longest time for which messages with lost `broadcast` lines kept showing up after a kill, in ns. `delivered` has
/// the time of each message's first delivery, and `unlogged` that of the messages which are known from their deliveries
/// alone.
pub(super) fn shared_lag_ns(logs: &Logs, delivered: &[u64], unlogged: &[u64]) -> u64 {
    // By the time of a cut: when the messages whose lines it lost showed up.
    let mut by_cut: BTreeMap<u64, Vec<u64>> = BTreeMap::new();
    for (_, events) in logs.events.iter().filter(|(node, _)| logs.declares_at(BROADCAST, *node)) {
        for (position, cut) in events.iter().enumerate().filter(|(_, event)| event.kind == EventKind::BroadcastLogCut) {
            let arrivals = by_cut.entry(cut.at.time).or_default();

            // A lost broadcast whose number shows its position is put just before the cut.
            for event in events[..position].iter().rev().take_while(|event| event.at.time == cut.at.time) {
                if let EventKind::Broadcast(id) = event.kind {
                    arrivals.push(delivered[id.at()]);
                }
            }
        }
    }
    // The other lost broadcasts have no known sender, and count for the latest cut.
    for &arrival in unlogged {
        if let Some((_, arrivals)) = by_cut.range_mut(..=arrival).next_back() {
            arrivals.push(arrival);
        }
    }

    // Lines that came out of one buffer together count as a single arrival.
    let mut longest_ns = 0;
    for (cut_ns, mut arrivals) in by_cut {
        arrivals.retain(|time| (cut_ns..u64::MAX).contains(time));
        arrivals.sort_unstable();
        arrivals.dedup_by(|later, earlier| *later - *earlier < BLOCK_NS);
        if arrivals.len() >= TRICKLE_ARRIVALS {
            longest_ns = longest_ns.max(arrivals[arrivals.len() - 1] - cut_ns);
        }
    }
    longest_ns
}

/// By receiver: the longest time by which its log showed a delivery before the sender's log showed the broadcast. A
/// receiver has no entry if none of its deliveries has a `broadcast` line.
pub(super) fn leads_ns(logs: &Logs, messages: usize) -> BTreeMap<Node, u64> {
    let mut broadcast_ns = vec![None; messages];
    for event in logs.events.iter().flat_map(|(_, events)| events) {
        if let EventKind::Broadcast(id) = event.kind {
            broadcast_ns[id.at()] = Some(event.at.time);
        }
    }

    let mut leads = BTreeMap::new();
    for (node, events) in logs.events.iter() {
        let leads_of_deliveries =
            events.iter().filter(|event| has_arrival_time(event.at, logs)).filter_map(|event| match event.kind {
                EventKind::Deliver(id) => Some(broadcast_ns[id.at()]?.saturating_sub(event.at.time)),
                _ => None,
            });
        leads.extend(leads_of_deliveries.max().map(|lead| (node, lead)));
    }
    leads
}
