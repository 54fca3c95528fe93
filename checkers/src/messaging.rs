//! What real messaging systems promise: order within a group, from a subscription on, and at least once.
//!
//! A *group* is a topic, a partition or a key. A *session* lasts from a start of its node, or a [`SESSION`] op, until the next one.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::op::Message;
use crate::text::excerpt;

/// The `f` of the op with which a node begins a session, as at a reconnection or in a new view.
pub const SESSION: &str = "session";
/// The longest name of a group, in bytes.
const GROUP_MAX: usize = 1_000;
/// The properties that make a node owe messages from outside its sessions.
const OF_ALL_MESSAGES: [&str; 3] = ["agreement", "uniform-agreement", "gap-free-order"];

/// Which messages a receiver owes, and in which order it may get them again.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct Messaging {
    /// From when on a receiver gets messages.
    pub subscriptions: Subscriptions,
    /// Whether redeliveries have to be in order.
    pub redelivery: Redelivery,
    /// By node: the groups that it receives. A `*` at the end of one matches any text. Other nodes receive all groups.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub subscribes: BTreeMap<String, Vec<String>>,
}

/// From when on a receiver gets messages.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Subscriptions {
    /// It gets all of them.
    #[default]
    FromStart,
    /// Each session gets a sender's messages from some point on, without holes.
    FromNow,
}

/// Whether redeliveries have to be in order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Redelivery {
    /// Only a node's first delivery of a message counts.
    #[default]
    AnyOrder,
    /// The first deliveries of each incarnation are in order too.
    InOrder,
}

/// The group that a witness is about.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Group {
    /// The numbers of its messages, in ascending order.
    pub messages: Vec<Message>,
    /// The nodes that don't subscribe to it.
    pub outsiders: Vec<String>,
}

impl Messaging {
    /// Whether these are the rules of the textbook's broadcast.
    pub fn is_default(&self) -> bool {
        *self == Self::default()
    }

    /// Whether a node owes the messages of a group.
    pub fn is_subscribed(&self, node: &str, group: &str) -> bool {
        let Some(patterns) = self.subscribes.get(node) else { return true };
        patterns.iter().any(|pattern| matches(pattern, group))
    }
}

/// Whether a pattern stands for a group. A `*` at its end matches any text.
pub(crate) fn matches(pattern: &str, group: &str) -> bool {
    match pattern.strip_suffix('*') {
        Some(prefix) => group.starts_with(prefix),
        None => group == pattern,
    }
}

impl Subscriptions {
    /// Why a property can't be promised with such subscriptions, if it can't.
    pub fn conflict(self, property: &str) -> Option<String> {
        (self == Self::FromNow && OF_ALL_MESSAGES.contains(&property)).then(|| {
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
/// The group is neither a short string nor a whole number.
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
