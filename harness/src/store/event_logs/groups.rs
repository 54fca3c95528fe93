//! Handles logs in which each group has its own ids or numbers, such as message 1 of topic a and message 1 of topic b.
//!
//! This runs once, before messages are identified, and rewrites the `message_key` of the nodes' events.

use super::texts::PatternKey;
use super::{Event, EventKind, EventLogs, HashMap, HashSet};

impl EventLogs {
    /// If one id or number occurs in two groups, names every message by its group too: `a/1`. Numbers then count as
    /// ids.
    pub(super) fn qualify_reused_names(&mut self, has_requests: bool) {
        if !self.has_name_in_two_groups() {
            return;
        }

        let without_group = self.all_events().find(|(_, event)| event.message_key().is_some() && event.group.is_none());
        let without_group = without_group.map(|(_, event)| &event.kind);
        if without_group.is_some() || has_requests {
            let advice = match without_group {
                Some(EventKind::Send { .. }) => "add <group> to the patterns for outcomes",
                Some(_) => "add <group> to the `deliver` pattern",
                None => "log the number from each request",
            };
            return self
                .skip(PatternKey::Broadcast, format!("two groups have a message with the same name ({advice})"));
        }

        let segments = self.nodes.iter_mut().flat_map(|node| &mut node.segments);
        for event in segments.flat_map(|segment| &mut segment.events) {
            let (Some(message_key), Some(group)) = (event.message_key(), event.group) else { continue };
            let name = if self.naming.has_numbers {
                &message_key.to_string()
            } else {
                &self.strings.texts[message_key as usize]
            };
            let qualified = format!("{}/{name}", self.strings.text(group));

            let symbol = self.strings.intern(&qualified);
            match &mut event.kind {
                EventKind::Broadcast { message_key }
                | EventKind::Send { message_key, .. }
                | EventKind::Deliver { message_key, .. } => *message_key = symbol.into(),
                EventKind::Applied(applied) => applied.id = Some(symbol),
                _ => unreachable!("no other event names a message"),
            }
        }
        self.naming.has_numbers = false;
    }

    fn has_name_in_two_groups(&self) -> bool {
        // A message that has a `broadcast` line may be delivered in several groups, such as a dead-letter topic.
        let broadcast: HashSet<u64> = self.all_events().filter_map(|(_, event)| event.kind.broadcast()).collect();

        let mut groups = HashMap::default();
        self.all_events().any(|(node, event)| {
            let (Some(message_key), Some(group)) = (event.message_key(), event.group) else { return false };
            let scope = match &event.kind {
                EventKind::Deliver { .. } if broadcast.contains(&message_key) => return false,
                EventKind::Deliver { sender, .. } => Scope::Deliveries { node, sender: *sender },
                EventKind::Applied(applied) => Scope::Deliveries { node, sender: applied.sender },
                _ => Scope::Broadcasts { node: self.naming.has_senders.then_some(node) },
            };
            *groups.entry((scope, message_key)).or_insert(group) != group
        })
    }

    fn all_events(&self) -> impl Iterator<Item = (usize, &Event)> {
        self.nodes.iter().enumerate().flat_map(|(node, log)| {
            log.segments.iter().flat_map(|segment| &segment.events).map(move |event| (node, event))
        })
    }
}

/// The lines among which an id or a number means one message.
#[derive(PartialEq, Eq, Hash)]
enum Scope {
    Broadcasts { node: Option<usize> },
    Deliveries { node: usize, sender: Option<u32> },
}

impl Event {
    /// The number of the event's message, or the symbol of its id.
    fn message_key(&self) -> Option<u64> {
        match &self.kind {
            EventKind::Broadcast { message_key }
            | EventKind::Send { message_key, .. }
            | EventKind::Deliver { message_key, .. } => Some(*message_key),
            EventKind::Applied(applied) => applied.id.map(u64::from),
            _ => None,
        }
    }
}
