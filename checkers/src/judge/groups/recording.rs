//! The ops that the judges of groups need, and the group of each.

use std::collections::BTreeMap;

use crate::applied;
use crate::logs;
use crate::messaging::{self, Messaging, SESSION};
use crate::op::{Event, Message, Names, Node, Op, Process};

/// The reports of nodes that matter in every group.
const SHARED_REPORTS: [&str; 8] =
    ["exit", "process-start", applied::START, logs::CUT, logs::GAP, logs::AMBIGUOUS, logs::NEW_SEQUENCE, SESSION];
/// The ops of the nemesis that do, besides changes of the members.
const SHARED_FAULTS: [&str; 3] = ["heal", "kill-process", logs::STOP];
/// The number of the group that has all ops for which none is named.
const UNNAMED: u32 = 0;

#[derive(Default)]
pub(in crate::judge) struct Recording {
    /// The nodes, as the file names them.
    pub(super) names: Names,
    /// The ops that belong to one group, and those that belong to all.
    own: Vec<Op>,
    shared: Vec<Op>,
    /// The number of each named group, from 1.
    numbers: BTreeMap<String, u32>,
    of_messages: BTreeMap<Message, Assignment>,
    /// The line of the first broadcast that puts a message into a second group.
    pub(super) conflict: Option<u64>,
    /// The groups of ops without a message, by their lines.
    of_lines: BTreeMap<u64, u32>,
}

#[derive(Clone, Copy)]
struct Assignment {
    group: u32,
    is_by_broadcast: bool,
}

impl Recording {
    /// Records the group that the next op names. A message belongs to the group of its broadcast, or else of its first delivery.
    pub(super) fn assign(&mut self, op: &Op, group: &str) {
        if session_pattern(op).is_some() {
            return;
        }

        let next = self.numbers.len() as u32 + 1;
        let number = match self.numbers.get(group) {
            Some(number) => *number,
            None => *self.numbers.entry(group.to_owned()).or_insert(next),
        };

        let Some(message) = message_of(op) else {
            self.of_lines.insert(op.index, number);
            return;
        };

        let is_by_broadcast = match &op.event {
            Event::Other(other) => other.f == logs::SEND,
            event => matches!(event, Event::Broadcast(_)),
        };
        let new = Assignment { group: number, is_by_broadcast };
        let known = self.of_messages.entry(message).or_insert(new);
        if new.is_by_broadcast && !known.is_by_broadcast {
            *known = new;
        } else if new.is_by_broadcast && known.group != number {
            self.conflict.get_or_insert(op.index);
        }
    }

    /// Keeps an op, if any group needs it.
    #[inline(never)]
    pub fn add(&mut self, op: &Op, names: &Names) {
        if self.names.len() < names.len() {
            self.names = names.of_nodes();
        }

        let list = match (op.process, &op.event) {
            (_, Event::Request { .. } | Event::Broadcast(_) | Event::Deliver { .. }) => &mut self.own,
            _ if self.of_lines.contains_key(&op.index) => &mut self.own,
            (Process::Node(_), Event::Start { .. }) => &mut self.shared,
            (Process::Node(_), Event::Other(other)) if SHARED_REPORTS.contains(&&*other.f) => &mut self.shared,
            (Process::Node(_), Event::Other(other))
                if messaging::takes_group(&other.f) || logs::is_of_send(&other.f) =>
            {
                &mut self.own
            }
            (Process::Nemesis, Event::Other(other))
                if SHARED_FAULTS.contains(&&*other.f) || other.value["class"] == "membership" =>
            {
                &mut self.shared
            }
            _ => return,
        };
        list.push(op.clone());
    }

    /// Whether any message has a group.
    pub(super) fn has_names(&self) -> bool {
        !self.of_messages.is_empty()
    }

    /// Whether any `session` op is only for some groups.
    pub(super) fn has_group_sessions(&self) -> bool {
        self.own.iter().chain(&self.shared).any(|op| session_group(op).is_some())
    }

    /// Whether a pattern matches any group.
    pub(super) fn has_group(&self, pattern: &str) -> bool {
        self.numbers.keys().any(|name| messaging::matches(pattern, name))
    }

    /// Tells the name of a message's group.
    pub fn groups_of_messages<'a>(&'a self) -> impl Fn(Message) -> Option<&'a str> + 'a {
        let names = BTreeMap::from_iter(self.numbers.iter().map(|(name, number)| (*number, name.as_str())));
        move |message| Some(names[&self.of_messages.get(&message)?.group])
    }

    /// Tells whether a node subscribes to the group of a message. A message without a group is only for the nodes that
    /// subscribe to all.
    pub fn subscriptions<'a>(&'a self, messaging: &'a Messaging) -> impl Fn(Node, Message) -> bool + 'a {
        let group_of = self.groups_of_messages();
        move |node, message| {
            let name = self.names.name(node);
            match group_of(message) {
                Some(group) => messaging.is_subscribed(name, group),
                None => !messaging.subscribes.contains_key(name),
            }
        }
    }

    /// Each group that has ops: its name, if it has one, and the history restricted to it.
    pub(super) fn groups(&self) -> impl Iterator<Item = (Option<&str>, Vec<&Op>)> {
        let mut groups = vec![(None, Vec::new()); self.numbers.len() + 1];
        for (name, number) in &self.numbers {
            groups[*number as usize].0 = Some(name.as_str());
        }
        for op in &self.own {
            let number = match message_of(op) {
                Some(message) => self.of_messages.get(&message).map(|known| &known.group),
                None => self.of_lines.get(&op.index),
            };
            groups[number.copied().unwrap_or(UNNAMED) as usize].1.push(op);
        }

        groups.into_iter().filter(|(_, ops)| !ops.is_empty()).map(|(name, mut ops)| {
            ops.extend(self.shared.iter().filter(|op| {
                session_pattern(op).is_none_or(|pattern| messaging::matches(pattern, name.unwrap_or_default()))
            }));
            ops.sort_by_key(|op| op.index);
            (name, ops)
        })
    }
}

/// The pattern of a `session` op that is for several groups.
fn session_pattern(op: &Op) -> Option<&str> {
    session_group(op).filter(|group| group.ends_with('*'))
}

/// The group or pattern that a `session` op names.
fn session_group(op: &Op) -> Option<&str> {
    match &op.event {
        Event::Other(other) if other.f == SESSION => other.value["group"].as_str(),
        _ => None,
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
