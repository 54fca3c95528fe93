//! Decides which log files are those of senders, and which those of receivers.
//!
//! The user's flags or a description's roles say which patterns apply to which node. Senders that deliveries name, but
//! that have no log, are added as nodes once all files are read.

use std::collections::BTreeSet;
use std::fmt;

use anyhow::Result;
use temblor_checkers::messaging::Messaging;

use super::{Conversion, NODES_MAX, PatternKey, Settings};
use crate::host::exit::usage;
use crate::host::text::listed;
use crate::store::event_logs::{Arrival, Ending, EventKind, EventLogs};

/// The name of the only sender, if it has no log.
const UNLOGGED_SENDER: &str = "the sender";

/// The roles of a description, which gives each of them its own patterns.
pub(crate) trait Roles: fmt::Debug {
    /// Whether a pattern belongs only to other roles than that of the node with this name.
    fn excludes(&self, node: &str, key: PatternKey, pattern: &str) -> bool;

    /// Which messages the nodes with these names owe.
    fn messaging_of(&self, nodes: &[String]) -> Messaging;
}

impl Settings {
    /// Which messages the nodes with these names owe. Flags override the description.
    pub(super) fn messaging(&self, nodes: &[String]) -> Messaging {
        let mut messaging = self.roles.as_ref().map(|roles| roles.messaging_of(nodes)).unwrap_or_default();
        messaging.subscriptions = self.subscriptions.unwrap_or(messaging.subscriptions);
        messaging.redelivery = self.redelivery.unwrap_or(messaging.redelivery);
        messaging.wildcards = self.wildcards.unwrap_or(messaging.wildcards);
        messaging.restart_forgets |= self.restart_forgets;
        for (from, to) in &self.routes {
            messaging.routes.entry(from.clone()).or_default().extend_from_slice(to);
        }
        messaging
    }

    /// Whether the log of a node is searched for a pattern.
    pub(super) fn applies(&self, node: &str, (key, pattern): (PatternKey, &str)) -> bool {
        self.roles.as_ref().is_none_or(|roles| !roles.excludes(node, key, pattern))
    }
}

impl Conversion<'_> {
    /// Whether a node is expected to log this kind of event.
    pub(super) fn is_expected_to_log(&self, node: usize, key: PatternKey) -> bool {
        if key == PatternKey::Deliver && self.publishers.contains(&node) {
            return false;
        }
        let name = &self.reading.nodes[node].name;
        self.patterns.iter().any(|&(other, text)| other == key && self.settings.applies(name, (key, text)))
    }

    /// What is assumed about senders.
    pub(super) fn role_sentences(&self) -> Vec<String> {
        let mut sentences = Vec::new();
        if self.reading.naming.has_one_sender() {
            sentences.push("assumed: one sender (if not, add <sender> to the `deliver` pattern)".to_owned());
        }

        let matches = &self.reading.matches;
        for &node in &self.members {
            let only_sends = matches.has_at(node, PatternKey::Broadcast) && !matches.has_at(node, PatternKey::Deliver);
            if only_sends && self.is_expected_to_log(node, PatternKey::Deliver) {
                let name = &self.reading.nodes[node].name;
                sentences.push(format!(
                    "assumed: {name} only sends, but just for the orders (for validity and agreement, add --publishers {name})"
                ));
            }
        }
        sentences
    }
}

impl EventLogs {
    /// Adds the senders that deliveries name, but that have no log. Their numbers then still have an order.
    pub(super) fn add_senders(&mut self) {
        let senders = self.nodes.iter().flat_map(|log| log.events()).filter_map(|kind| match kind {
            EventKind::Deliver { sender, .. } => *sender,
            _ => None,
        });
        for symbol in BTreeSet::from_iter(senders) {
            if self.nodes.len() < NODES_MAX {
                self.add_sender(&self.strings.texts[symbol as usize].clone());
            }
        }
    }

    /// Adds a node without a log, unless one has this name.
    fn add_sender(&mut self, name: &str) {
        if self.node_called(name).is_none() {
            let node = self.nodes.len();
            self.add_node(name);
            self.begin(node, Arrival::default());
            self.end(node, Arrival::default(), Ending::Killed);
        }
    }

    /// Gives all deliveries the same sender, because their lines have only a number.
    pub(super) fn assume_one_sender(&mut self) -> Result<()> {
        let senders = self.nodes.iter().filter(|log| log.events().any(|kind| kind.broadcast().is_some()));
        let name = match Vec::from_iter(senders.map(|log| log.name.as_str()))[..] {
            [] => UNLOGGED_SENDER.to_owned(),
            [name] => name.to_owned(),
            ref names => {
                let names = listed(names.iter().copied());
                return Err(usage(format!(
                    "several nodes broadcast ({names}), so a `deliver` pattern with <number> needs <sender> too"
                )));
            }
        };

        self.add_sender(&name);
        self.naming.has_senders = true;
        let symbol = self.strings.intern(&name);
        for log in &mut self.nodes {
            let mut numbers = BTreeSet::new();
            for event in log.segments.iter_mut().flat_map(|segment| &mut segment.events) {
                let EventKind::Deliver { sender, message_key: number } = &mut event.kind else { continue };
                *sender = Some(symbol);
                if !numbers.insert(*number) {
                    self.summary.repeated_number.get_or_insert(*number);
                }
            }
        }
        Ok(())
    }
}
