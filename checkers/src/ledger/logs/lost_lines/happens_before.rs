//! Decides which messages were sent only after a kill, and so can't be among the lines that it lost.
//!
//! A cut marks the kill in a log. A send follows it if the times of the run say so, or by happens-before (Lamport
//! 1978): the sender had delivered a message that was itself sent after the cut.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use super::delivery_order::SenderOrder;
use super::precedence::{GraphBuilder, Precedence, Vertex};
use super::receiver::Receiver;
use super::{AssumedDeliveries, Context};
use crate::ledger::logs::estimates::send_times::Certainty;
use crate::ledger::logs::events::{EventKind, LogEvent};
use crate::ledger::messages::Id;
use crate::logs::Flushing;
use crate::op::Node;

/// The order of sends and cuts. The vertex of a message stands for its send.
pub(super) struct HappensBefore {
    graph: Precedence,
    certainty: Certainty,
    /// The vertices of each node's cuts.
    cuts: BTreeMap<Node, Vec<Vertex>>,
}

impl HappensBefore {
    /// `placements` has the deliveries that the lost lines are assumed to hold.
    pub(super) fn new(context: &Context<'_>, certainty: Certainty, assumed_deliveries: &AssumedDeliveries) -> Self {
        let mut builder = GraphBuilder::new(context.ledger.messages.len());
        let mut cuts = BTreeMap::new();
        for (node, events) in context.ledger.logs.events.iter() {
            cuts.insert(node, add_log(&mut builder, (node, events), certainty, assumed_deliveries, context));
        }
        Self { graph: builder.forwards(), certainty, cuts }
    }

    pub(crate) fn has_cycle(&self) -> bool {
        self.graph.has_cycle()
    }

    /// By message: how many cuts of this receiver came before it was sent.
    pub(crate) fn cuts_before_send(&self, receiver: &Receiver, context: &Context<'_>) -> Vec<u32> {
        // Start with the estimate from the arrival times of lines.
        let moments = Vec::from_iter(receiver.cuts.iter().map(|cut| cut.at));
        let mut counts = match &context.times {
            Some(times) => times.count_passed(&moments, self.certainty),
            None => vec![0; context.ledger.messages.len()],
        };

        // A flushed sender logs a message before it sends it, and all logs are read just before a cut is recorded.
        // temblor records a probe itself, so that holds for a probe however its node logs.
        let logs = &context.ledger.logs;
        for (node, events) in logs.events.iter() {
            let is_flushed = context.ledger.flushing(node) == Some(Flushing::Declared);
            // Of several attempts to send a message, the first one counts.
            for event in events.iter().rev() {
                if let EventKind::Broadcast(id) | EventKind::Send(id) = event.kind
                    && (is_flushed || logs.sends.is_probe(id))
                {
                    counts[id.at()] = moments.partition_point(|cut| cut.index < event.at.index) as u32;
                }
            }
        }

        // Propagate along happens-before: a message inherits the highest count of the sends and cuts that precede it.
        let late_messages = (0..).zip(counts.iter().copied()).filter(|(_, count)| *count > 0);
        let mut sources = Vec::from_iter(late_messages.chain(self.cuts[&receiver.node].iter().copied().zip(1..)));
        sources.sort_unstable_by_key(|(_, count)| Reverse(*count));
        for (count, inherited) in counts.iter_mut().zip(self.graph.first_to_reach(sources)) {
            *count = inherited.unwrap_or(0).max(*count);
        }

        // A message that some log showed before a cut existed by then, however late its sender logged it.
        if let Some(times) = &context.times {
            for (id, count) in (0..).map(Id).zip(&mut counts) {
                *count = (*count).min(moments.partition_point(|cut| cut.time <= times.existed_by(id)) as u32);
            }
        }
        counts
    }
}

/// Adds the events of one node, and returns the vertices of its cuts.
fn add_log(
    builder: &mut GraphBuilder,
    (node, events): (Node, &[LogEvent]),
    certainty: Certainty,
    assumed_deliveries: &AssumedDeliveries,
    context: &Context<'_>,
) -> Vec<Vertex> {
    // Causal order can only be promised by a program that logs each event as it happens. Any other may send a batch of
    // messages, deliver some more, and only then log the batch.
    let logs_promptly = certainty == Certainty::Likely || context.promises.sender_order == SenderOrder::Causal;
    let logs_late = context.times.as_ref().is_some_and(|times| times.logs_late(node));
    let has_one_stream = context.ledger.logs.has_one_stream(node);

    // `latest` is the vertex of the node's last delivery or cut. `before_batch` is the last one that certainly precedes
    // the current run of broadcasts, even if that run was logged late.
    let mut cuts = Vec::new();
    let mut latest = None;
    let mut before_batch = None;
    let mut is_in_batch = false;
    for (position, event) in (0..).zip(events) {
        match event.kind {
            EventKind::Deliver(id) => {
                if std::mem::take(&mut is_in_batch) && !logs_late {
                    before_batch = latest;
                }
                latest = Some(builder.add_after(latest.into_iter().chain([id.0])));
            }
            EventKind::DeliveryLogCut => {
                let lost = assumed_deliveries.get(&(node, position)).into_iter().flatten().map(|id| id.0);
                latest = Some(builder.add_after(latest.into_iter().chain(lost)));
                before_batch = latest;
                cuts.extend(latest);
            }
            EventKind::Broadcast(id) if has_one_stream => {
                builder.add_edge(if logs_promptly { latest } else { before_batch }, id);
                is_in_batch = true;
            }
            _ => {}
        }
    }
    cuts
}
