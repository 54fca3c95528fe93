//! Builds the graph of the orders in which a receiver has to deliver messages. It limits what lost lines can hold.
//!
//! An edge from every earlier message would make the graph quadratic. So an extra vertex stands for each prefix of an
//! order, and a message only gets an edge from the prefix before it.

use super::AssumedDeliveries;
use super::precedence::{GraphBuilder, Precedence, Vertex};
use super::receiver::Receiver;
use crate::header::Crashes;
use crate::ledger::Ledger;
use crate::ledger::logs::events::EventKind;
use crate::ledger::streams::Reporting;

/// An order of messages, to be followed in either direction.
pub(super) struct DeliveryOrder {
    pub to_later: Precedence,
    pub to_earlier: Precedence,
}

/// The order that senders impose. Each includes the one before.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum SenderOrder {
    None,
    Fifo,
    Causal,
}

impl From<GraphBuilder> for DeliveryOrder {
    fn from(builder: GraphBuilder) -> Self {
        Self { to_later: builder.forwards(), to_earlier: builder.backwards() }
    }
}

/// An order of senders, together with the order in which these peers logged or lost their messages.
pub(crate) fn logged_order(
    senders: SenderOrder,
    peers: &[&Receiver],
    assumed_deliveries: &AssumedDeliveries,
    ledger: &Ledger,
) -> GraphBuilder {
    let mut builder = sender_order(senders, ledger);
    peers.iter().for_each(|peer| add_logged_order(&mut builder, peer, assumed_deliveries));
    builder
}

/// The graph of FIFO or causal order. It has no edges if the logs don't show the order of their lines.
pub(crate) fn sender_order(order: SenderOrder, ledger: &Ledger) -> GraphBuilder {
    let mut builder = GraphBuilder::new(ledger.messages.len());
    if order >= SenderOrder::Fifo && ledger.logs.are_ordered() {
        add_fifo_order(&mut builder, ledger);
    }
    if order == SenderOrder::Causal && ledger.logs.are_ordered() {
        add_causes(&mut builder, ledger);
    }
    builder
}

/// FIFO order: a message follows the earlier ones of its sender.
fn add_fifo_order(builder: &mut GraphBuilder, ledger: &Ledger) {
    // By sender and rank: a vertex that follows this message and all before it.
    let mut prefixes: Vec<Vec<Vertex>> = Vec::new();
    for (_, stream) in ledger.streams() {
        let mut sender_prefixes = Vec::new();
        for rank in 0..stream.len() {
            let first = stream.incarnation_begins(stream.incarnation_of(rank)).unwrap_or(rank);
            let previous_prefix =
                stream.nearest_predecessor(first..rank).map(|previous| sender_prefixes[previous as usize]);
            sender_prefixes.push(builder.add_after(previous_prefix.into_iter().chain([stream.at(rank).0])));
        }
        prefixes.push(sender_prefixes);
    }

    for (id, _) in ledger.messages.iter() {
        let Some(position) = ledger.position(id) else { continue };
        let previous = ledger.stream(position.sender).nearest_predecessor(position.first..position.messages_before());
        builder.add_edge(previous.map(|rank| prefixes[position.sender.at()][rank as usize]), id);
    }
}

/// Causal order: a message follows all that its sender had delivered.
fn add_causes(builder: &mut GraphBuilder, ledger: &Ledger) {
    for (node, events) in ledger.logs.events.iter() {
        let has_only_requests = ledger.stream(node).reporting != Reporting::Reports;
        let has_one_stream = ledger.logs.has_one_stream(node);

        // A vertex that follows all deliveries of the node so far.
        let mut past = None;
        for event in events {
            match event.kind {
                EventKind::Deliver(id) => past = Some(builder.add_after(past.into_iter().chain([id.0]))),
                EventKind::Broadcast(id) if has_one_stream => builder.add_edge(past, id),
                EventKind::Request(id) if has_only_requests => builder.add_edge(past, id),
                EventKind::Start if has_only_requests || ledger.crashes == Crashes::Stop => past = None,
                EventKind::NewSequence => past = None,
                _ => {}
            }
        }
    }
}

/// Total order: a message follows all that this receiver logged before it, or is assumed to have lost before it.
fn add_logged_order(builder: &mut GraphBuilder, receiver: &Receiver, assumed_deliveries: &AssumedDeliveries) {
    let mut lost = assumed_deliveries.range((receiver.node, 0)..=(receiver.node, u32::MAX)).peekable();
    let mut past = None;

    for first in receiver.first_lines.iter().map(Some).chain([None]) {
        // Insert the deliveries that are assumed at the cuts before this line. The final `None` takes the rest.
        let position = first.map_or(u32::MAX, |first| first.position);
        while let Some((_, messages)) = lost.next_if(|((_, cut), _)| *cut < position) {
            messages.iter().for_each(|id| builder.add_edge(past, *id));
            past = Some(builder.add_after(messages.iter().map(|id| id.0)));
        }

        if let Some(first) = first {
            builder.add_edge(past, first.id);
            past = Some(first.id.0);
        }
    }
}

/// Total order, as far as this receiver shows it even if some of its lines repeat lost ones.
pub(crate) fn add_proven_order(builder: &mut GraphBuilder, receiver: &Receiver) {
    let mut prefixes: Vec<Vertex> = Vec::new();
    for first in &receiver.first_lines {
        let earliest = receiver.earliest_position(*first);
        let before = receiver.first_lines.partition_point(|other| other.position < earliest);
        builder.add_edge(prefixes[..before].last().copied(), first.id);

        prefixes.push(builder.add_after(prefixes.last().copied().into_iter().chain([first.id.0])));
    }
}
