//! Works out the state of the nodes at the end of a witness: which are down, which have each message, and who tried to
//! send it to the others. Nodes are positions in `history.nodes`.

use std::collections::BTreeMap;

use temblor_checkers::verdict::Witness;

use super::super::evidence::{HistoryExcerpt, OpMeaning};
use super::super::frames::Frames;
use super::super::{Holders, drawn_frame};
use crate::host::text::listed;
use crate::store::roster::{Roster, RosterEntry};

/// The most nodes without a message for which the diagram names the senders.
const TRIED_MAX: usize = 4;

/// The state of the nodes at the end of the excerpt. It does not depend on what the diagram draws.
pub(super) struct FinalState<'a> {
    pub witness: &'a Witness,
    pub history: &'a HistoryExcerpt,
    pub frames: &'a Frames,
    pub roster: &'a Roster,
}

/// How many frames with one message arrived and were lost on one link.
#[derive(Default)]
struct Attempts {
    arrived: usize,
    lost: u64,
}

impl FinalState<'_> {
    /// Which nodes have a message and which lack it, with the attempts to send it to those.
    pub(super) fn holders_of(&self, message: u64) -> Holders {
        let mut holders = Holders { message, ..Holders::default() };
        for (node, name) in self.history.nodes.iter().enumerate().filter(|(node, _)| self.owes_delivery(*node)) {
            let group = match (self.has(node, message), self.is_down(node)) {
                (true, false) => &mut holders.has,
                (true, true) => &mut holders.had,
                (false, true) => &mut holders.down,
                (false, false) => &mut holders.lacks,
            };
            group.push(name.clone());
        }

        // Who sent the message is only known if the trace names it in some frame.
        let nodes = &self.history.nodes;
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

    /// Whether a node has delivered a message. If it was replaced by an empty node, only the newcomer counts.
    pub(super) fn has(&self, node: usize, message: u64) -> bool {
        drawn_frame::deliveries(self.history, message, node).any(|(_, time)| time >= self.newcomer_since(node))
    }

    /// Whether a node is down at the end of the excerpt, or is not a member of the cluster.
    pub(super) fn is_down(&self, node: usize) -> bool {
        if self.roster.nodes.get(node).is_some_and(RosterEntry::is_out) {
            return true;
        }
        // The node's last start or exit decides.
        let latest_first = self.history.ops().iter().rev().filter(|op| op.node == Some(node));
        let mut is_down_after = latest_first.filter_map(|op| match op.what {
            OpMeaning::Exits(_) => Some(true),
            OpMeaning::Starts(_) => Some(false),
            _ => None,
        });
        is_down_after.next().unwrap_or(false)
    }

    /// Whether a node should deliver the messages. Brokers, publishers and nodes outside their topic need not.
    fn owes_delivery(&self, node: usize) -> bool {
        let name = &self.history.nodes[node];
        // `group` is the topic of the witness's messages, and its `outsiders` don't subscribe to it.
        !self.roster.is_backend(node)
            && self.roster.nodes.get(node).is_none_or(|entry| !entry.only_sends)
            && self.witness.details.group.as_ref().is_none_or(|group| !group.outsiders.contains(name))
    }

    /// Which nodes sent a message to `to`, and which ones have it but did not: `to n3 by n1 (2 lost), not by n2`.
    fn describe_senders(&self, holders: &Holders, to: usize) -> String {
        let nodes = &self.history.nodes;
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
        let non_senders =
            listed(others.filter(|node| holders.has.contains(&nodes[*node])).map(|node| nodes[node].as_str()));
        let not_by = if non_senders.is_empty() { String::new() } else { format!(", not by {non_senders}") };
        format!("to {} {by}{not_by}", nodes[to])
    }

    /// The name of the fault that dropped the last copy of a message for `to`, if it then ended and no copy arrived.
    fn fault_without_retry(&self, message: u64, to: usize) -> Option<String> {
        let lost = self.frames.lost.get(&(message, to))?.iter().max_by_key(|lost| lost.last)?;
        let fault = self.history.faults.iter().find(|fault| Some(fault.id) == lost.first.fault)?;

        let is_over = fault.end_ns().is_some_and(|end_ns| end_ns > lost.last);
        let arrived = self.frames.arrived.contains_key(&(message, to));
        (is_over && !arrived).then(|| fault.name())
    }

    /// When the last replacement of a node began to join, in ns; 0 if the node was never replaced.
    fn newcomer_since(&self, node: usize) -> u64 {
        self.roster.nodes.get(node).and_then(|entry| entry.joins.last().copied()).unwrap_or(0)
    }
}
