//! The part of a diagram below its rows: the orders side by side, and which nodes have a message at the end.

use std::collections::BTreeMap;

use super::super::evidence::OpMeaning;
use super::super::orders::Track;
use super::super::{Arrangement, Holders, Item, NodeOrder, OrderOf, messages_of, passage};
use super::{Origin, Scene};
use crate::host::sort::SortCold;
use crate::host::text::listed;
use crate::store::roster::RosterEntry;

/// The most nodes without a message for which the diagram names the senders.
const TRIED_MAX: usize = 4;

impl Scene<'_> {
    pub(super) fn orders(&self) -> Vec<NodeOrder> {
        if !self.is_about_order() {
            return Vec::new();
        }
        let broadcasts = |of: OrderOf| of == OrderOf::Broadcasts;
        let several = |items: &[Item]| items.iter().filter(|item| item.named).count() > 1;
        let tracks = self.evidence.tracks.iter().filter(|track| !broadcasts(track.of) || several(&track.items));
        let order = |track: &Track| NodeOrder {
            node: self.evidence.nodes[track.node].clone(),
            of: track.of,
            items: track.items.clone(),
        };
        let mut orders: Vec<NodeOrder> = tracks.map(order).collect();
        orders.sort_cold_by_key(|order| !broadcasts(order.of));
        orders
    }

    pub(super) fn arrangement(&self) -> Arrangement {
        let shared = ["total-order", "uniform-total-order", "one-order", "gap-free-order"].contains(&self.property);
        if shared && self.witness.shape != "cycle" { Arrangement::Positions } else { Arrangement::Rows }
    }

    /// Whether the violation is about an order, and so about several messages.
    fn is_about_order(&self) -> bool {
        messages_of(self.witness).len() > 1 && !self.is_about_liveness()
    }

    pub(super) fn is_about_liveness(&self) -> bool {
        self.entries
            .iter()
            .any(|entry| matches!(entry.origin, Origin::Op(op) if self.evidence.seen[op].what == OpMeaning::Drained))
    }

    pub(super) fn holders(&self) -> Vec<Holders> {
        let messages = if self.is_about_liveness() { self.witness.messages.as_slice() } else { &[] };
        let holders = |message: &u64| {
            let mut holders = Holders { message: *message, ..Holders::default() };
            for (node, name) in
                self.evidence.nodes.iter().enumerate().filter(|(node, _)| !self.roster.is_backend(*node))
            {
                if self.evidence.steps.details().group.as_ref().is_some_and(|group| group.outsiders.contains(name)) {
                    continue;
                }
                let list = match (self.has(node, *message), self.is_down(node)) {
                    (true, false) => &mut holders.has,
                    (true, true) => &mut holders.had,
                    (false, true) => &mut holders.down,
                    (false, false) => &mut holders.lacks,
                };
                list.push(name.clone());
            }
            holders.tried = self.tried(*message, &holders);
            holders.given_up = self.given_up(*message, &holders);
            holders
        };
        messages.iter().map(holders).collect()
    }

    /// For each node without the message: which nodes sent it there, and which ones have it but did not send it.
    fn tried(&self, message: u64, holders: &Holders) -> Vec<String> {
        let known = self.frames.arrived.keys().chain(self.frames.lost.keys()).any(|(sent, _)| *sent == message);
        let nodes = &self.evidence.nodes;
        let lacking = (0..nodes.len()).filter(|node| known && holders.lacks.contains(&nodes[*node]));
        let senders = |to: usize| {
            let mut sent: BTreeMap<usize, (usize, u64)> = BTreeMap::new();
            for frame in self.frames.arrived.get(&(message, to)).into_iter().flatten() {
                sent.entry(frame.from).or_default().0 += 1;
            }
            for lost in self.frames.lost.get(&(message, to)).into_iter().flatten() {
                sent.entry(lost.first.from).or_default().1 += lost.count;
            }
            let by = |(from, (arrived, lost)): (&usize, &(usize, u64))| match (arrived, lost) {
                (0, lost) => format!("{} ({lost} lost)", nodes[*from]),
                (_, 0) => format!("{} (arrived)", nodes[*from]),
                (_, lost) => format!("{} (arrived, {lost} lost before)", nodes[*from]),
            };
            let by: Vec<String> = sent.iter().map(by).collect();
            let silent = (0..nodes.len()).filter(|node| !sent.contains_key(node) && *node != to);
            let silent = silent.filter(|node| holders.has.contains(&nodes[*node])).map(|node| nodes[node].as_str());
            let silent = listed(silent);
            let by = if by.is_empty() { "by nobody".to_owned() } else { format!("by {}", by.join(", ")) };
            let not = if silent.is_empty() { String::new() } else { format!(", not by {silent}") };
            format!("to {} {by}{not}", nodes[to])
        };
        lacking.take(TRIED_MAX).map(senders).collect()
    }

    /// The nodes to which a message was never sent again after the end of the fault that lost it.
    fn given_up(&self, message: u64, holders: &Holders) -> Vec<(String, String)> {
        let nodes = &self.evidence.nodes;
        if holders.has.is_empty() {
            // Nobody could.
            return Vec::new();
        }
        let given_up = |to: usize| {
            let lost = self.frames.lost.get(&(message, to))?.iter().max_by_key(|lost| lost.last)?;
            let fault = self.evidence.faults.iter().find(|fault| Some(fault.id) == lost.first.fault)?;
            let is_over = fault.ended.is_some_and(|(_, time)| time > lost.last);
            let arrived = self.frames.arrived.contains_key(&(message, to));
            (is_over && !arrived).then(|| (fault.name(), nodes[to].clone()))
        };
        let lacking = (0..nodes.len()).filter(|node| holders.lacks.contains(&nodes[*node]));
        lacking.filter_map(given_up).collect()
    }

    /// Whether the latest process with a node's name has delivered a message.
    pub(super) fn has(&self, node: usize, message: u64) -> bool {
        passage::deliveries(self.evidence, message, node).any(|(_, time)| time >= self.newcomer_since(node))
    }

    /// Whether a node is down at the end of the reading, or is no member.
    pub(super) fn is_down(&self, node: usize) -> bool {
        if self.roster.nodes.get(node).is_some_and(RosterEntry::is_out) {
            return true;
        }
        let lives = self.evidence.seen.iter().rev().filter(|seen| seen.node == Some(node));
        let mut ends = lives.filter_map(|seen| match seen.what {
            OpMeaning::Exits(_) => Some(true),
            OpMeaning::Starts(_) => Some(false),
            _ => None,
        });
        ends.next().unwrap_or(false)
    }
}
