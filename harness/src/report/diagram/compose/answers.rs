//! Builds the panels below the diagram of a *witness* (the few ops that prove a violation).
//!
//! For a violation of order, they compare the orders in which nodes broadcast and delivered. For one of liveness, they
//! list the *holders* of each message: which nodes have it in the end, and who tried to send it to the others. The data
//! comes from the *evidence* (the relevant ops and faults of the history) and from the *frames* (network messages) that
//! carried each broadcast message. Nodes are positions in `evidence.nodes`.
//!
//! `Draft` is the diagram under construction, with its rows in `entries`. `frames.arrived` and `frames.lost` are keyed
//! by message and receiver. An entry of `lost` stands for `count` frames, from the frame `first` to the time `last`.

use std::collections::BTreeMap;

use super::super::evidence::OpMeaning;
use super::super::{Arrangement, Holders, NodeOrder, OrderOf, messages_of, passage};
use super::{Draft, Origin};
use crate::host::sort::SortCold;
use crate::host::text::listed;
use crate::store::roster::RosterEntry;

/// The most nodes without a message for which the diagram names the senders.
const TRIED_MAX: usize = 4;

/// How many frames with one message arrived and were lost on one link.
#[derive(Default)]
struct Attempts {
    arrived: usize,
    lost: u64,
}

impl Draft<'_> {
    /// The orders to compare, with those of broadcasts first; empty unless the violation is about an order. A *track*
    /// is the relevant part of one node's sequence of broadcasts or of deliveries.
    pub(super) fn orders(&self) -> Vec<NodeOrder> {
        if !self.is_about_order() {
            return Vec::new();
        }
        let mut orders = Vec::new();
        for track in &self.evidence.tracks {
            // The order of a node's broadcasts only matters if it has several messages that the witness has `named`.
            let witness_messages = track.items.iter().filter(|item| item.named).count();
            if track.of == OrderOf::Deliveries || witness_messages > 1 {
                let node = self.evidence.nodes[track.node].clone();
                orders.push(NodeOrder { node, of: track.of, items: track.items.clone() });
            }
        }
        // A stable sort, like `sort_by_key` but quicker to compile.
        orders.sort_cold_by_key(|order| order.of == OrderOf::Deliveries);
        orders
    }

    /// How to lay out the orders: by position if all nodes should share one order, unless the witness is a cycle.
    pub(super) fn arrangement(&self) -> Arrangement {
        let shared = ["total-order", "uniform-total-order", "one-order", "gap-free-order"].contains(&self.property);
        if shared && self.witness.shape != "cycle" { Arrangement::Positions } else { Arrangement::Rows }
    }

    /// Whether the violation is about an order, and so about several distinct messages.
    fn is_about_order(&self) -> bool {
        messages_of(self.witness).len() > 1 && !self.is_about_liveness()
    }

    /// Whether the diagram includes the *drain*: the moment when the faults have healed and the system has settled.
    pub(super) fn is_about_liveness(&self) -> bool {
        // A row that shows an op has that op's position in `seen`, the relevant ops in the history's order.
        self.entries
            .iter()
            .any(|entry| matches!(entry.origin, Origin::Op(op) if self.evidence.seen[op].what == OpMeaning::Drained))
    }

    /// The holders of each message of the witness; empty unless the violation is about liveness.
    pub(super) fn holders(&self) -> Vec<Holders> {
        if !self.is_about_liveness() {
            return Vec::new();
        }
        self.witness.messages.iter().map(|message| self.holders_of(*message)).collect()
    }

    fn holders_of(&self, message: u64) -> Holders {
        let mut holders = Holders { message, ..Holders::default() };
        for (node, name) in self.evidence.nodes.iter().enumerate().filter(|(node, _)| self.owes_delivery(*node)) {
            let list = match (self.has(node, message), self.is_down(node)) {
                (true, false) => &mut holders.has,
                (true, true) => &mut holders.had,
                (false, true) => &mut holders.down,
                (false, false) => &mut holders.lacks,
            };
            list.push(name.clone());
        }

        // Who sent the message is only known if the trace names it in some frame.
        let nodes = &self.evidence.nodes;
        let lacking = Vec::from_iter((0..nodes.len()).filter(|node| holders.lacks.contains(&nodes[*node])));
        if self.frames.arrived.keys().chain(self.frames.lost.keys()).any(|(sent, _)| *sent == message) {
            holders.tried = lacking.iter().take(TRIED_MAX).map(|to| self.describe_senders(&holders, *to)).collect();
        }

        // `given_up` lists the losses that nobody retried. Only a running node that has the message could have done so.
        if !holders.has.is_empty() {
            for to in lacking {
                if let Some(fault) = self.fault_without_retry(message, to) {
                    holders.given_up.push((fault, nodes[to].clone()));
                }
            }
        }
        holders
    }

    /// Whether a node should deliver the messages. Brokers, publishers and nodes outside their topic need not.
    fn owes_delivery(&self, node: usize) -> bool {
        let name = &self.evidence.nodes[node];
        // `group` is the topic of the witness's messages, and its `outsiders` don't subscribe to it.
        !self.roster.is_backend(node)
            && self.roster.nodes.get(node).is_none_or(|entry| !entry.only_sends)
            && self.evidence.steps.details().group.as_ref().is_none_or(|group| !group.outsiders.contains(name))
    }

    /// Which nodes sent a message to `to`, and which ones have it but did not: `to n3 by n1 (2 lost), not by n2`.
    fn describe_senders(&self, holders: &Holders, to: usize) -> String {
        let nodes = &self.evidence.nodes;
        let mut by_sender: BTreeMap<usize, Attempts> = BTreeMap::new();
        for frame in self.frames.arrived.get(&(holders.message, to)).into_iter().flatten() {
            by_sender.entry(frame.from).or_default().arrived += 1;
        }
        for lost in self.frames.lost.get(&(holders.message, to)).into_iter().flatten() {
            by_sender.entry(lost.first.from).or_default().lost += lost.count;
        }

        let senders = Vec::from_iter(by_sender.iter().map(|(from, attempts)| match attempts {
            Attempts { arrived: 0, lost } => format!("{} ({lost} lost)", nodes[*from]),
            Attempts { lost: 0, .. } => format!("{} (arrived)", nodes[*from]),
            Attempts { lost, .. } => format!("{} (arrived, {lost} lost before)", nodes[*from]),
        }));
        let by = if senders.is_empty() { "by nobody".to_owned() } else { format!("by {}", senders.join(", ")) };

        let others = (0..nodes.len()).filter(|node| !by_sender.contains_key(node) && *node != to);
        let silent = listed(others.filter(|node| holders.has.contains(&nodes[*node])).map(|node| nodes[node].as_str()));
        let not = if silent.is_empty() { String::new() } else { format!(", not by {silent}") };
        format!("to {} {by}{not}", nodes[to])
    }

    /// The name of the fault that dropped the last copy of a message for `to`, if it then ended and no copy arrived.
    fn fault_without_retry(&self, message: u64, to: usize) -> Option<String> {
        let lost = self.frames.lost.get(&(message, to))?.iter().max_by_key(|lost| lost.last)?;
        let fault = self.evidence.faults.iter().find(|fault| Some(fault.id) == lost.first.fault)?;

        // `ended` has the line of the history and the time at which the fault ended.
        let is_over = fault.ended.is_some_and(|(_, time)| time > lost.last);
        let arrived = self.frames.arrived.contains_key(&(message, to));
        (is_over && !arrived).then(|| fault.name())
    }

    /// Whether a node has delivered a message. If it was replaced by an empty node, only the newcomer counts.
    pub(super) fn has(&self, node: usize, message: u64) -> bool {
        // `deliveries` yields the op and the time of each delivery of this message at this node.
        passage::deliveries(self.evidence, message, node).any(|(_, time)| time >= self.newcomer_since(node))
    }

    /// Whether a node is down at the end of the evidence, or is not a member of the cluster.
    pub(super) fn is_down(&self, node: usize) -> bool {
        if self.roster.nodes.get(node).is_some_and(RosterEntry::is_out) {
            return true;
        }
        // The node's last start or exit decides.
        let latest_first = self.evidence.seen.iter().rev().filter(|seen| seen.node == Some(node));
        let mut ends = latest_first.filter_map(|seen| match seen.what {
            OpMeaning::Exits(_) => Some(true),
            OpMeaning::Starts(_) => Some(false),
            _ => None,
        });
        ends.next().unwrap_or(false)
    }
}
