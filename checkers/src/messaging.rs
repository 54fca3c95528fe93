//! The ways in which a real messaging system may differ from textbook broadcast: it orders messages only within a
//! group, a subscriber gets them only from its subscription on, and it may deliver them more than once.

mod wildcards;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::Value;

pub use self::wildcards::Wildcards;
use crate::op::Message;
use crate::text::excerpt;

/// The `f` of the op with which a node begins a session, as at a reconnection or in a new view. A start of the node
/// begins one too.
pub const SESSION: &str = "session";
/// The longest name of a group, in bytes.
pub const GROUP_MAX: usize = 1_000;
/// The properties that make a node owe messages from outside its sessions.
const NEED_ALL_MESSAGES: [&str; 3] = ["agreement", "uniform-agreement", "gap-free-order"];
/// The properties that need a receiver's whole order, which the members of a consumer group don't have.
const NEED_WHOLE_ORDER: [&str; 6] =
    ["causal-order", "total-order", "uniform-total-order", "one-order", "gap-free-order", "stable-log"];

/// Which messages a receiver owes, and in which order it may get them again.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Messaging {
    /// From when on a receiver gets messages.
    pub subscriptions: Subscriptions,
    /// Whether redeliveries have to be in order.
    pub redelivery: Redelivery,
    /// By node: the filters of the groups that it receives. Other nodes receive all groups.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub subscribes: BTreeMap<String, Vec<String>>,
    /// The dialect of all filters.
    #[serde(skip_serializing_if = "Wildcards::is_default")]
    pub wildcards: Wildcards,
    /// By the filter of some groups: the filters of the other groups in which their messages may arrive.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub routes: BTreeMap<String, Vec<String>>,
    /// The sets of nodes that share their messages, and so count as one receiver each.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub consumer_groups: Vec<Vec<String>>,
    /// Whether a restart forgets everything, so that a delivery binds the other nodes only while its node stays up.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub restart_forgets: bool,
}

/// From when on a receiver gets messages.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Subscriptions {
    /// A receiver gets all messages.
    #[default]
    FromStart,
    /// Each session gets a sender's messages from some point on, without holes.
    FromNow,
}

/// Whether redeliveries have to be in order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Redelivery {
    /// Only a node's first delivery of a message counts.
    #[default]
    AnyOrder,
    /// The first deliveries of each incarnation are in order too.
    InOrder,
}

/// The group that a witness is about.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Group {
    /// The numbers of the group's messages, in ascending order.
    pub messages: Vec<Message>,
    /// The nodes that don't subscribe to the group.
    pub outsiders: Vec<String>,
}

/// How many messages a history has under one name of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupCount {
    /// The group's name.
    pub name: String,
    /// How many messages were sent under this name.
    pub sent: u64,
    /// How many deliveries had this name.
    pub delivered: u64,
}

/// The places at which receivers skipped messages for good.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Gaps {
    /// How many gaps there are.
    pub count: u64,
    /// How many deliveries are missing in all gaps.
    pub messages: u64,
}

impl Gaps {
    pub(crate) fn add(&mut self, other: Self) {
        self.count += other.count;
        self.messages = self.messages.saturating_add(other.messages);
    }

    /// Counts a missing delivery, which begins a gap or continues one.
    pub(crate) fn add_message(&mut self, is_first: bool) {
        self.add(Self { count: is_first.into(), messages: 1 });
    }
}

impl Messaging {
    /// Whether these are the rules of the textbook's broadcast.
    pub fn is_default(&self) -> bool {
        *self == Self::default()
    }

    /// Whether a node owes the messages of a group.
    pub fn is_subscribed(&self, node: &str, group: &str) -> bool {
        let Some(filters) = self.subscribes.get(node) else { return true };
        filters.iter().any(|filter| self.wildcards.matches(filter, group))
    }

    /// Why a property can't be promised under these rules, if it can't.
    pub fn conflict(&self, property: &str) -> Option<String> {
        if !self.consumer_groups.is_empty() && NEED_WHOLE_ORDER.contains(&property) {
            return Some(format!(
                "{property} can't be checked for a consumer group, whose members run in parallel; fifo-order checks the \
                 order within each partition"
            ));
        }
        self.subscriptions.conflict(property)
    }

    /// Two nodes that share an MQTT subscription but are not in one consumer group, and its filter. Each would seem to
    /// lack the messages of the other.
    pub fn undeclared_sharing(&self) -> Option<([&str; 2], &str)> {
        let mut first_nodes = BTreeMap::new();
        for (node, filters) in &self.subscribes {
            for filter in filters.iter().filter(|filter| filter.starts_with("$share/")) {
                let first = *first_nodes.entry(filter).or_insert(node);
                let is_declared =
                    self.consumer_groups.iter().any(|group| group.contains(first) && group.contains(node));
                if first != node && !is_declared {
                    return Some(([first, node], filter));
                }
            }
        }
        None
    }

    /// Whether the messages of one group may arrive in another.
    pub(crate) fn has_route(&self, from: &str, to: &str) -> bool {
        let routes = self.routes.iter().filter(|(filter, _)| self.wildcards.matches(filter, from));
        routes.flat_map(|(_, filters)| filters).any(|filter| self.wildcards.matches(filter, to))
    }
}

impl Subscriptions {
    /// Why a property can't be promised with such subscriptions, if it can't.
    pub fn conflict(self, property: &str) -> Option<String> {
        (self == Self::FromNow && NEED_ALL_MESSAGES.contains(&property)).then(|| {
            format!(
                "{property} can't be checked with subscriptions from-now, because a node may miss messages between its sessions; \
                 fifo-order checks that it misses none within one"
            )
        })
    }
}

/// The group that the value of a node's op names, if any.
///
/// # Errors
/// The group is neither a short string nor an integer.
pub fn group_of(value: &Value) -> Result<Option<String>, String> {
    match &value["group"] {
        Value::Null => Ok(None),
        Value::String(name) if name.len() <= GROUP_MAX => Ok(Some(name.clone())),
        Value::Number(number) if !number.is_f64() => Ok(Some(number.to_string())),
        other => Err(format!(
            "a group must be a whole number, or a string of up to {GROUP_MAX} bytes; found {}",
            excerpt(other)
        )),
    }
}

/// Whether the `group` of a node's op with this `f` is a group of messages. Elections have groups of their own.
pub fn takes_group(f: &str) -> bool {
    ["broadcast", "deliver", crate::applied::INSTALLED, crate::applied::STATE, SESSION, crate::logs::SEND].contains(&f)
}
