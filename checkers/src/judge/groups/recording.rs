//! Keeps the ops that the judges of groups need, and assigns each to its group.

use std::collections::{BTreeMap, BTreeSet};

use super::shared_ops::SharedOps;
use crate::applied;
use crate::ledger::faults::Moment;
use crate::logs;
use crate::messaging::{self, GroupCount, Messaging, SESSION};
use crate::op::{Event, Kind, Message, Names, Node, Op, Process};

/// The reports of nodes that matter in every group.
const SHARED_REPORTS: [&str; 8] =
    ["exit", "process-start", applied::START, logs::CUT, logs::GAP, logs::AMBIGUOUS, logs::NEW_SEQUENCE, SESSION];
/// The ops of the nemesis that matter in every group, besides membership changes.
const SHARED_FAULTS: [&str; 3] = ["heal", "kill-process", logs::STOP];
/// The number of the group for all ops that name none.
const UNNAMED: u32 = 0;

/// The ops about messages, kept until the end of the history. The judge calls `assign` for each op that names a group,
/// and `add` for every op.
#[derive(Default)]
pub(in crate::judge) struct Recording {
    /// The nodes, as the file names them.
    pub(super) names: Names,
    /// The ops that belong to one group.
    grouped_ops: Vec<Op>,
    /// The ops that matter in several groups.
    pub(super) shared: SharedOps,
    /// Interns the name of each group that a message was sent or delivered in. The numbers count from 1.
    pub(super) group_numbers: BTreeMap<String, u32>,
    /// The group of each message.
    group_by_message: BTreeMap<Message, Assignment>,
    /// The line of the first broadcast that puts a message into a second group.
    pub(super) conflicting_broadcast: Option<u64>,
    /// The groups of ops without a message, by their lines.
    group_by_line: BTreeMap<u64, u32>,
    /// By line: the deliveries that may name another group than their broadcast, which may not have been read yet.
    named_deliveries: BTreeMap<u64, NamedDelivery>,
}

/// The group that a message belongs to.
#[derive(Clone, Copy)]
struct Assignment {
    group: u32,
    /// Whether the message's broadcast named the group, rather than its first delivery.
    is_by_broadcast: bool,
}

/// A delivery, with the number of the group that its line names.
#[derive(Clone, Copy)]
struct NamedDelivery {
    node: Node,
    message: Message,
    at: Moment,
    group: u32,
}

/// A delivery under another name than that of its message's group.
pub(super) struct Rerouted<'a> {
    pub node: Node,
    pub message: Message,
    pub at: Moment,
    /// The group of the message.
    pub from: &'a str,
    /// The group that the delivery names.
    pub to: &'a str,
    /// Whether senders use both groups. If not, `to` may just be the receiver's own name for `from`.
    pub are_both_groups_sent_to: bool,
}

impl Recording {
    /// Records the group that the next op names. A message belongs to the group of its broadcast, or else of its first
    /// delivery.
    pub(super) fn assign(&mut self, op: &Op, group: &str) {
        if matches!(&op.event, Event::Other(other) if other.f == SESSION) {
            return;
        }

        let next = self.group_numbers.len() as u32 + 1;
        let number = match self.group_numbers.get(group) {
            Some(number) => *number,
            None => *self.group_numbers.entry(group.to_owned()).or_insert(next),
        };

        let Some(message) = message_of(op) else {
            self.group_by_line.insert(op.index, number);
            return;
        };

        let new = Assignment { group: number, is_by_broadcast: is_send(op) };
        let assignment = self.group_by_message.entry(message).or_insert(new);

        // A broadcast overrides a delivery, but conflicts with another broadcast. Deliveries are compared in the end.
        if new.is_by_broadcast && !assignment.is_by_broadcast {
            *assignment = new;
        } else if new.is_by_broadcast && assignment.group != number {
            self.conflicting_broadcast.get_or_insert(op.index);
        } else if let Process::Node(node) = op.process
            && (!assignment.is_by_broadcast || assignment.group != number)
        {
            self.named_deliveries.insert(op.index, NamedDelivery { node, message, at: Moment::of(op), group: number });
        }
    }

    /// Keeps an op, if any group needs it.
    #[inline(never)]
    pub(crate) fn add(&mut self, op: &Op, names: &Names) {
        if self.names.len() < names.len() {
            self.names = names.of_nodes();
        }

        match (op.process, &op.event) {
            (_, Event::Request { .. } | Event::Broadcast(_) | Event::Deliver { .. }) => {
                self.grouped_ops.push(op.clone())
            }
            _ if self.group_by_line.contains_key(&op.index) => self.grouped_ops.push(op.clone()),
            (Process::Node(_), Event::Start { .. }) => self.shared.add(op),
            (Process::Node(_), Event::Other(other)) if SHARED_REPORTS.contains(&&*other.f) => self.shared.add(op),
            (Process::Node(_), Event::Other(other))
                if messaging::takes_group(&other.f) || logs::is_of_send(&other.f) =>
            {
                self.grouped_ops.push(op.clone());
            }
            (Process::Nemesis, Event::Other(other))
                if SHARED_FAULTS.contains(&&*other.f) || other.value["class"] == "membership" =>
            {
                self.shared.add(op);
            }
            _ => {}
        }
    }

    /// Whether any message has a group.
    pub(super) fn has_named_groups(&self) -> bool {
        !self.group_by_message.is_empty()
    }

    /// The name of each group, by its number.
    fn names_by_number(&self) -> Vec<Option<&str>> {
        let mut names = vec![None; self.group_numbers.len() + 1];
        for (name, number) in &self.group_numbers {
            names[*number as usize] = Some(name.as_str());
        }
        names
    }

    /// Returns a function that maps a message to the name of its group.
    pub(crate) fn groups_of_messages<'a>(&'a self) -> impl Fn(Message) -> Option<&'a str> + 'a {
        let names = self.names_by_number();
        move |message| names[self.group_by_message.get(&message)?.group as usize]
    }

    /// Returns a function that decides whether a node subscribes to the group of a message. A message without a group
    /// is only for the nodes that subscribe to all.
    pub(crate) fn subscriptions<'a>(&'a self, messaging: &'a Messaging) -> impl Fn(Node, Message) -> bool + 'a {
        let group_of = self.groups_of_messages();
        move |node, message| {
            let name = self.names.name(node);
            match group_of(message) {
                Some(group) => messaging.is_subscribed(name, group),
                None => !messaging.subscribes.contains_key(name),
            }
        }
    }

    /// The deliveries that name another group than their message has, in the order of their lines.
    pub(super) fn rerouted(&self) -> Vec<Rerouted<'_>> {
        let names = self.names_by_number();
        let sent = self.group_by_message.values().filter(|assignment| assignment.is_by_broadcast);
        let sent = BTreeSet::from_iter(sent.map(|assignment| assignment.group));

        let each = self.named_deliveries.values().filter_map(|&NamedDelivery { node, message, at, group }| {
            let assignment = self.group_by_message.get(&message).filter(|assignment| assignment.group != group)?;
            let are_both_groups_sent_to = assignment.is_by_broadcast && sent.contains(&group);
            Some(Rerouted {
                node,
                message,
                at,
                from: names[assignment.group as usize]?,
                to: names[group as usize]?,
                are_both_groups_sent_to,
            })
        });
        each.collect()
    }

    /// How many messages were sent and delivered under each name, in the order of the names.
    pub(super) fn counts(&self) -> Vec<GroupCount> {
        let mut sent = vec![0; self.group_numbers.len() + 1];
        for assignment in self.group_by_message.values().filter(|assignment| assignment.is_by_broadcast) {
            sent[assignment.group as usize] += 1;
        }

        let mut delivered = vec![0; self.group_numbers.len() + 1];
        for op in self.grouped_ops.iter().filter(|op| is_delivery(op)) {
            let number =
                self.named_deliveries.get(&op.index).map_or_else(|| self.group_number_of(op), |named| named.group);
            delivered[number as usize] += 1;
        }

        let each = self.group_numbers.iter().map(|(name, number)| GroupCount {
            name: name.clone(),
            sent: sent[*number as usize],
            delivered: delivered[*number as usize],
        });
        each.collect()
    }

    /// Each group that has ops: its name, if it has one, and the ops that belong to it alone.
    pub(super) fn groups(&self, rerouted: &[Rerouted<'_>]) -> impl Iterator<Item = (Option<&str>, Vec<&Op>)> {
        let copy_lines = self.lines_of_extra_copies(rerouted);
        let mut groups = Vec::from_iter(self.names_by_number().into_iter().map(|name| (name, Vec::new())));
        for op in self.grouped_ops.iter().filter(|op| !copy_lines.contains(&op.index)) {
            groups[self.group_number_of(op) as usize].1.push(op);
        }
        groups.into_iter().filter(|(_, ops)| !ops.is_empty())
    }

    /// The lines of the rerouted deliveries whose node also got the message in its own group. They are no duplicates.
    fn lines_of_extra_copies(&self, rerouted: &[Rerouted<'_>]) -> BTreeSet<u64> {
        let mut lines: BTreeMap<(Node, Message), Vec<u64>> = BTreeMap::new();
        for delivery in rerouted {
            lines.entry((delivery.node, delivery.message)).or_default().push(delivery.at.index);
        }

        // Look for a delivery of the same message at the same node that is not rerouted.
        let mut copy_lines = BTreeSet::new();
        for op in self.grouped_ops.iter().filter(|op| !lines.is_empty() && is_delivery(op)) {
            if let (Process::Node(node), Some(message)) = (op.process, message_of(op))
                && let Some(lines) = lines.get(&(node, message)).filter(|lines| lines.binary_search(&op.index).is_err())
            {
                copy_lines.extend(lines);
            }
        }
        copy_lines
    }

    /// The number of the group that an op belongs to.
    fn group_number_of(&self, op: &Op) -> u32 {
        let number = match message_of(op) {
            Some(message) => self.group_by_message.get(&message).map(|assignment| &assignment.group),
            None => self.group_by_line.get(&op.index),
        };
        number.copied().unwrap_or(UNNAMED)
    }
}

/// The message that an op requests, broadcasts or delivers.
pub(super) fn message_of(op: &Op) -> Option<Message> {
    match &op.event {
        Event::Request { message, .. } | Event::Broadcast(message) | Event::Deliver { message, .. } => Some(*message),
        Event::Other(other) if matches!(op.process, Process::Node(_)) => other.message(),
        _ => None,
    }
}

fn is_send(op: &Op) -> bool {
    match &op.event {
        Event::Other(other) => other.f == logs::SEND,
        event => matches!(event, Event::Broadcast(_)),
    }
}

fn is_delivery(op: &Op) -> bool {
    match &op.event {
        Event::Other(other) => other.f == "deliver" && op.kind == Kind::Info,
        event => matches!(event, Event::Deliver { .. }),
    }
}
