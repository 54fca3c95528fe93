//! Marks where a log lacks lines although its program went on, and finds the signs that a log lacks its beginning.
//!
//! In a run, only a rotation leaves such a gap. These methods work on the nodes' events, before they become ops.

use std::collections::{BTreeMap, BTreeSet};

use super::{Arrival, Event, EventKind, EventLogs, NodeLog};

/// Programs number their messages from 0 or from 1.
pub(super) const FIRST_NUMBER: u64 = 1;

/// What shows that a log lacks its beginning.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum LateBeginning {
    /// The log's broadcasts count up by one from this number.
    FirstBroadcast(u64),
    /// No `start` line precedes its events.
    NoStart,
    /// Deliveries count up by one, but no log has a sender's first message.
    NoFirstMessage,
    /// The numbers in another log show that, and logs are usually cut together.
    LikeOthers,
}

impl EventLogs {
    /// Records that lines of a node are missing after those that it has by now.
    pub(crate) fn add_gap(&mut self, node: usize, at: Arrival) {
        let segment = self.nodes[node].segments.last_mut().expect("a program starts before it logs");
        if segment.events.last().is_none_or(|last| last.kind != EventKind::Gap) {
            segment.events.push(Event { at, ..Event::gap() });
        }
    }

    /// Records that lines of a node are missing before its first.
    pub(super) fn add_first_gap(&mut self, node: usize) {
        self.nodes[node].segments[0].events.insert(0, Event::gap());
    }

    /// Records that lines of a node may be missing anywhere.
    pub(super) fn make_sparse(&mut self, node: usize) {
        let log = &mut self.nodes[node];
        if std::mem::replace(&mut log.is_sparse, true) {
            return;
        }

        // Put a gap first and after each broadcast, so that an unlogged broadcast finds a place that fits its number.
        for segment in &mut log.segments {
            for event in std::mem::replace(&mut segment.events, vec![Event::gap()]) {
                let is_broadcast = matches!(event.kind, EventKind::Broadcast { .. });
                segment.events.push(event);
                if is_broadcast {
                    segment.events.push(Event::gap());
                }
            }
        }
    }

    pub(super) fn has_gap(&self, node: usize) -> bool {
        self.nodes[node].events().any(|kind| *kind == EventKind::Gap)
    }

    /// One of these senders whose numbers seem to begin anew at some node: they go back across a gap, or return to a
    /// first number that the node may have delivered before.
    pub(super) fn restarted_sender(&self, senders: &BTreeSet<usize>) -> Option<usize> {
        for log in self.nodes.iter().filter(|_| self.naming.has_numbers && !senders.is_empty()) {
            // By sender: the latest number, and how many gaps came before it.
            let mut latest = BTreeMap::new();
            let mut gap_count = 0;
            let mut first_numbers = BTreeMap::new();
            for kind in log.events() {
                if *kind == EventKind::Gap || log.is_sparse {
                    gap_count += 1;
                }
                let EventKind::Deliver { sender: Some(symbol), message_key } = *kind else { continue };
                let is_first_again = message_key <= FIRST_NUMBER
                    && (gap_count > 0 || *first_numbers.get(&symbol).unwrap_or(&message_key) <= message_key);
                first_numbers.entry(symbol).or_insert(message_key);
                if let Some((previous, earlier_gap_count)) = latest.insert(symbol, (message_key, gap_count))
                    && message_key <= previous
                    && (is_first_again || earlier_gap_count < gap_count)
                    && let Some(sender) = self.node_called(self.strings.text(symbol))
                    && senders.contains(&sender)
                {
                    return Some(sender);
                }
            }
        }
        None
    }

    /// Whether a log without a first `start` line may still be whole, because that pattern may only match restarts.
    pub(super) fn may_begin_with_first_incarnation(&self, node: usize) -> bool {
        let first_number = self.nodes[node].events().find_map(EventKind::broadcast);
        !(0..self.nodes.len()).any(|other| self.begins_with_start(other))
            && (!self.naming.has_broadcasts || first_number.is_some_and(|number| number <= FIRST_NUMBER))
    }

    fn begins_with_start(&self, node: usize) -> bool {
        self.nodes[node].events().find(|kind| **kind != EventKind::Gap) == Some(&EventKind::Start)
    }

    /// The nodes among `nodes` whose logs show that they lack their beginning. `logs_starts` says whether a node has a
    /// `start` pattern.
    pub(super) fn late_beginnings(
        &self,
        nodes: &[usize],
        logs_starts: impl Fn(usize) -> bool,
    ) -> BTreeMap<usize, LateBeginning> {
        let mut late = BTreeMap::new();
        if self.naming.has_numbers && self.naming.has_broadcasts {
            let first = |node: &usize| Some((*node, LateBeginning::FirstBroadcast(self.nodes[*node].late_number()?)));
            late.extend(nodes.iter().filter_map(first));
            // With one counter for all senders, most of them begin above 1.
            if !late.is_empty() && self.has_common_counter() {
                late.clear();
            }
        }

        // A log that begins with a `start` line is whole. Any other gets the best sign that applies to it.
        let sign = if !late.is_empty() {
            Some(LateBeginning::LikeOthers)
        } else {
            (self.naming.has_numbers && self.lacks_first_messages()).then_some(LateBeginning::NoFirstMessage)
        };
        for node in nodes.iter().filter(|node| !self.begins_with_start(**node)) {
            if let Some(sign) = logs_starts(*node).then_some(LateBeginning::NoStart).or(sign) {
                late.entry(*node).or_insert(sign);
            }
        }
        late
    }

    /// Whether all senders take their numbers from one counter.
    fn has_common_counter(&self) -> bool {
        let mut numbers = Vec::from_iter(self.nodes.iter().flat_map(NodeLog::events).filter_map(EventKind::broadcast));
        numbers.sort_unstable();
        numbers[0] <= FIRST_NUMBER && numbers.array_windows().all(|[first, second]| second - first == 1)
    }

    /// Whether deliveries count up by one, although no line has a first number.
    fn lacks_first_messages(&self) -> bool {
        let mut counts_up = false;
        for log in &self.nodes {
            let mut latest = BTreeMap::new();
            for kind in log.events() {
                match *kind {
                    EventKind::Broadcast { message_key } | EventKind::Deliver { message_key, .. }
                        if message_key <= FIRST_NUMBER =>
                    {
                        return false;
                    }
                    EventKind::Deliver { sender, message_key } => {
                        counts_up |= latest.insert(sender, message_key) == Some(message_key - 1)
                    }
                    _ => {}
                }
            }
        }
        counts_up
    }
}

impl NodeLog {
    pub(super) fn events(&self) -> impl Iterator<Item = &EventKind> {
        self.segments.iter().flat_map(|segment| &segment.events).map(|event| &event.kind)
    }

    /// The log's first number, if that is above the one at which programs start, and the later ones skip none.
    fn late_number(&self) -> Option<u64> {
        let from_first = self.events().skip_while(|kind| kind.broadcast().is_none());
        let mut numbers = from_first.take_while(|kind| **kind != EventKind::Gap).filter_map(EventKind::broadcast);
        let first = numbers.next().filter(|first| *first > FIRST_NUMBER)?;
        numbers.try_fold(first, |last, next| (next.saturating_sub(last) <= 1).then_some(last.max(next))).map(|_| first)
    }
}

impl Event {
    fn gap() -> Self {
        Self { at: Arrival::default(), stream: 0, group: None, kind: EventKind::Gap }
    }
}

impl EventKind {
    pub(super) fn broadcast(&self) -> Option<u64> {
        if let Self::Broadcast { message_key } = self { Some(*message_key) } else { None }
    }
}
