//! Builds the graph of the orders in which a receiver has to deliver messages.

use super::Placements;
use super::precedence::{Builder, Precedence, Vertex};
use super::receiver::Receiver;
use crate::header::Crashes;
use crate::ledger::Ledger;
use crate::ledger::logs::events::EventKind;
use crate::ledger::streams::Reporting;

/// An order of messages, to be followed in either direction.
pub struct DeliveryOrder {
    pub to_later: Precedence,
    pub to_earlier: Precedence,
}

/// The order that senders impose. Each includes the one before.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum SenderOrder {
    None,
    Fifo,
    Causal,
}

impl From<Builder> for DeliveryOrder {
    fn from(builder: Builder) -> Self {
        Self { to_later: builder.forwards(), to_earlier: builder.backwards() }
    }
}

/// An order of senders, together with the order in which these peers logged or lost their messages.
pub fn logged_order(senders: SenderOrder, peers: &[&Receiver], placements: &Placements, ledger: &Ledger) -> Builder {
    let mut builder = sender_order(senders, ledger);
    peers.iter().for_each(|peer| add_logged_order(&mut builder, peer, placements));
    builder
}

/// An order of senders, if the logs show it.
pub fn sender_order(order: SenderOrder, ledger: &Ledger) -> Builder {
    let mut builder = Builder::new(ledger.messages.len());
    if order >= SenderOrder::Fifo && ledger.logs.are_ordered() {
        add_fifo_order(&mut builder, ledger);
    }
    if order == SenderOrder::Causal && ledger.logs.are_ordered() {
        add_causes(&mut builder, ledger);
    }
    builder
}

/// FIFO order: a message follows the earlier ones of its sender.
fn add_fifo_order(builder: &mut Builder, ledger: &Ledger) {
    // By sender and rank: a vertex that follows this message and all before it.
    let mut prefixes: Vec<Vec<Vertex>> = Vec::new();
    for (_, stream) in ledger.streams() {
        let mut of_sender = Vec::new();
        for rank in 0..stream.len() {
            let first = stream.incarnation_begins(stream.incarnation_of(rank)).unwrap_or(rank);
            let shorter = stream.nearest_predecessor(first..rank).map(|previous| of_sender[previous as usize]);
            of_sender.push(builder.add_after(shorter.into_iter().chain([stream.at(rank).0])));
        }
        prefixes.push(of_sender);
    }

    for (id, _) in ledger.messages.iter() {
        let Some(position) = ledger.position(id) else { continue };
        let previous = ledger.stream(position.sender).nearest_predecessor(position.first..position.after);
        builder.order(previous.map(|rank| prefixes[position.sender.at()][rank as usize]), id);
    }
}

/// Causal order: a message follows all that its sender had delivered.
fn add_causes(builder: &mut Builder, ledger: &Ledger) {
    for (node, events) in ledger.logs.events.iter() {
        let has_only_requests = ledger.stream(node).reporting != Reporting::Reports;
        let has_one_stream = ledger.logs.has_one_stream(node);

        let mut past = None;
        for event in events {
            match event.kind {
                EventKind::Deliver(id) => past = Some(builder.add_after(past.into_iter().chain([id.0]))),
                EventKind::Broadcast(id) if has_one_stream => builder.order(past, id),
                EventKind::Request(id) if has_only_requests => builder.order(past, id),
                EventKind::Start if has_only_requests || ledger.crashes == Crashes::Stop => past = None,
                EventKind::NewSequence => past = None,
                _ => {}
            }
        }
    }
}

/// Total order: a message follows all that this receiver logged before it, or is assumed to have lost before it.
fn add_logged_order(builder: &mut Builder, receiver: &Receiver, placements: &Placements) {
    let mut lost = placements.range((receiver.node, 0)..=(receiver.node, u32::MAX)).peekable();
    let mut past = None;

    for first in receiver.firsts.iter().map(Some).chain([None]) {
        let position = first.map_or(u32::MAX, |first| first.position);
        while let Some((_, messages)) = lost.next_if(|((_, cut), _)| *cut < position) {
            messages.iter().for_each(|id| builder.order(past, *id));
            past = Some(builder.add_after(messages.iter().map(|id| id.0)));
        }

        if let Some(first) = first {
            builder.order(past, first.id);
            past = Some(first.id.0);
        }
    }
}

/// Total order, as far as this receiver shows it even if some of its lines repeat lost ones.
pub fn add_proven_order(builder: &mut Builder, receiver: &Receiver) {
    let mut prefixes: Vec<Vertex> = Vec::new();
    for first in &receiver.firsts {
        let earliest = receiver.earliest_position(*first);
        let before = receiver.firsts.partition_point(|other| other.position < earliest);
        builder.order(prefixes[..before].last().copied(), first.id);

        prefixes.push(builder.add_after(prefixes.last().copied().into_iter().chain([first.id.0])));
    }
}
