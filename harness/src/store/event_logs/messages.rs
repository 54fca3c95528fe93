//! Turns the events in programs' logs into the ops of a broadcast history, by deciding which message each line means.
//!
//! A line names a message by an id, or by a number that its sender counts up. A number may be ambiguous, because a
//! restarted sender can begin its numbers anew, in another of its [`Sender::epochs`]. For example, if n2 logs the
//! broadcasts 1, 2, restarts, and logs 1 again, it has two epochs, and a later delivery of "1 from n2" fits both.
//!
//! There are three passes: identify all broadcasts, match the deliveries with them, and assemble each node's ops
//! (`assembly`). A delivery without a logged broadcast is handled in `unlogged`. What stays uncertain goes into the
//! logs' `summary`, which the checker reads.

mod assembly;
mod unlogged;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use serde_json::json;
use temblor_checkers::applied::START;
use temblor_checkers::logs::AMBIGUOUS;
use temblor_checkers::messaging::{SESSION, Subscriptions};
use temblor_checkers::options::FifoGaps;

use super::senders::Sender;
use super::sends::mark_retries;
use super::texts::PatternKey;
use super::{
    Arrival, Ending, Event, EventKind, EventLogs, HashMap, LogSegment, MessageIndex, Op, OrderPromises, Symbol,
};

/// What identifies a message: its number or the symbol of its id, and the scope in which that is unique.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct MessageName {
    origin: Origin,
    message_key: u64,
}

/// The scope in which a message's key is unique.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Origin {
    /// The id is unique by itself.
    Any,
    /// The key is unique within this epoch of this sender.
    Node { node: u16, epoch: u32 },
    /// The sender has this name, which means no known node.
    Unknown(Symbol),
}

/// The ops of all logs.
pub(super) struct ResolvedOps {
    /// The ops of each node, in order.
    pub by_node: Vec<VecDeque<(Arrival, Op)>>,
    pub messages: Vec<MessageName>,
    /// The group of each message that has one.
    pub groups: HashMap<MessageIndex, Symbol>,
}

/// The ops that a history has before the events from the logs are added.
#[derive(Clone, Copy, Default)]
pub(super) struct AlreadyRecorded {
    /// Clients' requests to broadcast.
    pub has_requests: bool,
    /// The nodes' claims to lead, from before the final SIGTERM.
    pub has_leaders: bool,
}

/// The state that the three passes share.
struct MessageResolver<'a> {
    logs: &'a mut EventLogs,
    /// The guarantees under test, which narrow down what a number can mean.
    promised: OrderPromises,
    /// Whether clients name the messages, so that logs need not.
    has_requests: bool,
    /// By node: what its log shows about its numbers.
    senders: Vec<Sender>,
    /// A cache of the node that each sender's name means.
    nodes_by_symbol: HashMap<Symbol, Option<usize>>,
    /// The messages that have been identified so far, and the index of each among them.
    messages: Vec<MessageName>,
    indexes: HashMap<MessageName, MessageIndex>,
    /// By message whose `broadcast` line has been seen: the node that logged it. The line of an outcome may come first.
    broadcasters: HashMap<MessageIndex, usize>,
    groups: HashMap<MessageIndex, Symbol>,
    /// By node and segment: the broadcasts whose lines were lost there, by their numbers.
    unlogged: BTreeMap<(usize, usize), BTreeMap<u64, MessageIndex>>,
    /// Whether some delivery has no broadcast, and missing lines can't explain that.
    has_unsent_delivery: bool,
    /// The messages whose broadcast may be among missing lines, though it is unknown where.
    unplaced: BTreeSet<MessageIndex>,
    /// The messages of earlier segments that were broadcast again in a segment which did not end in a kill. They carry
    /// their sender's order across its restart.
    resent: BTreeSet<MessageIndex>,
}

impl EventLogs {
    /// Turns all events into ops.
    pub(super) fn resolve(&mut self, mut promised: OrderPromises, recorded: AlreadyRecorded) -> ResolvedOps {
        let AlreadyRecorded { has_requests, has_leaders } = recorded;
        let forbids_gaps = promised.fifo == Some(FifoGaps::Forbidden);
        if self.naming.has_groups {
            // A sender's numbers may arrive in any order, if they are of different groups.
            promised.fifo = None;
            // If two groups use the same key, the group becomes part of every key: `a/1`.
            self.qualify_reused_names(has_requests);
        } else if self.subscriptions == Subscriptions::FromNow {
            // A node that subscribes late misses earlier numbers.
            promised.fifo = promised.fifo.and(Some(FifoGaps::Allowed));
        }

        let naming = self.naming;
        let mut segments_by_node = self.take_segments(has_leaders);
        // Without broadcast lines, the order between a node's broadcasts and its deliveries is unknown.
        self.summary.separate_streams |= naming.has_numbers && !naming.has_broadcasts;
        let senders =
            Vec::from_iter(segments_by_node.iter().zip(&self.nodes).map(|(log, node)| Sender::new(log, naming, node)));
        // Leave validity or agreement unknown if a receiver lacks a message of a sender whose numbers began anew.
        self.compare_reused_numbers(&segments_by_node, &senders);

        let mut resolver = MessageResolver {
            logs: self,
            promised,
            has_requests,
            senders,
            nodes_by_symbol: HashMap::default(),
            indexes: HashMap::default(),
            messages: Vec::new(),
            broadcasters: HashMap::default(),
            unlogged: BTreeMap::new(),
            has_unsent_delivery: false,
            unplaced: BTreeSet::new(),
            resent: BTreeSet::new(),
            groups: HashMap::default(),
        };

        // Each pass needs the results of the previous one for all nodes.
        for (node, segments) in segments_by_node.iter_mut().enumerate() {
            resolver.identify_broadcasts(node, segments);
            resolver.logs.decide_sends(node, segments);
        }
        let mut drafts = Vec::new();
        for (node, segments) in segments_by_node.iter_mut().enumerate() {
            drafts.push(resolver.draft_ops(node, segments));
        }
        if forbids_gaps && !has_requests {
            resolver.infer_skipped();
        }

        // Scratch space for `assemble`: by message, whether its broadcast has yet to be placed among the ops.
        let mut is_pending = vec![false; resolver.messages.len()];
        let mut node_ops = Vec::new();
        for (node, drafts) in drafts.into_iter().enumerate() {
            node_ops.push(resolver.assemble(node, &segments_by_node[node], drafts, &mut is_pending));
        }

        let summary = &mut resolver.logs.summary;
        // `anonymous` tells the checker that a delivery may lack a broadcast op. That must not excuse a message that
        // was provably never sent.
        summary.anonymous &= !resolver.has_unsent_delivery;
        summary.has_invention = resolver.has_unsent_delivery;
        ResolvedOps { by_node: node_ops, messages: resolver.messages, groups: resolver.groups }
    }

    /// Takes the segments of each node, without the events that would appear twice in the history.
    fn take_segments(&mut self, has_leaders: bool) -> Vec<Vec<LogSegment>> {
        let mut segments_by_node = Vec::new();
        for node in &mut self.nodes {
            let mut segments = std::mem::take(&mut node.segments);
            for segment in &mut segments {
                // A program may write the same lines to two files. Keep one copy, and note the lines that don't fit.
                for (key, quote) in segment.choose_streams(&mut self.summary) {
                    self.stray_lines.entry(key).or_insert_with(|| (node.name.clone(), quote));
                }
                // The history has all claims to lead, except those read after the final SIGTERM (`AFTER_STOP`).
                if has_leaders {
                    segment.events.retain(|event| {
                        let is_claim =
                            matches!(&event.kind, EventKind::Election(matched) if matched.key == PatternKey::Leader);
                        !is_claim || event.at.history_length() == Arrival::AFTER_STOP
                    });
                }
            }

            mark_retries(&mut segments, self.naming.has_numbers, node.logs_acknowledgements);
            // Numbers that begin anew reveal a restart that nothing else has shown.
            if self.naming.has_numbers {
                segments = segments.into_iter().flat_map(LogSegment::split_at_restarts).collect();
            }
            segments_by_node.push(segments);
        }
        segments_by_node
    }

    /// A message's id in the history: `n2:7`, or `n2/3:7` once its sender's numbers have begun for the third time.
    pub(super) fn id_of(&self, MessageName { origin, message_key }: MessageName) -> String {
        let message_key =
            if self.naming.has_numbers { &message_key.to_string() } else { &self.strings.texts[message_key as usize] };
        match origin {
            Origin::Any => message_key.clone(),
            Origin::Node { node, epoch: 0 } => format!("{}:{message_key}", self.nodes[usize::from(node)].name),
            Origin::Node { node, epoch } => {
                format!("{}/{}:{message_key}", self.nodes[usize::from(node)].name, epoch + 1)
            }
            Origin::Unknown(symbol) => format!("{}:{message_key}", self.strings.text(symbol)),
        }
    }
}

impl MessageResolver<'_> {
    /// The name of a message that a node sent in this epoch.
    fn name(&self, node: usize, epoch: usize, message_key: u64) -> MessageName {
        let origin = Origin::Node { node: node as u16, epoch: epoch as u32 };
        MessageName { origin: if self.has_senders() { origin } else { Origin::Any }, message_key }
    }

    /// Whether the sender is part of a message's name. Ids that clients have chosen are unique without it.
    fn has_senders(&self) -> bool {
        self.logs.naming.has_senders && (self.logs.naming.has_numbers || !self.has_requests)
    }

    /// The index of a message, and whether it is new.
    fn intern_message(&mut self, name: MessageName) -> (MessageIndex, bool) {
        let next = self.messages.len() as u32;
        let message = *self.indexes.entry(name).or_insert(next);
        let is_new = message == next;
        if is_new {
            self.messages.push(name);
        }
        (message, is_new)
    }

    /// Replaces the key of each broadcast and send by the index of its message, and drops repeated broadcasts.
    fn identify_broadcasts(&mut self, node: usize, segments: &mut [LogSegment]) {
        for (nth, segment) in segments.iter_mut().enumerate() {
            let epoch = self.senders[node].epoch_of(nth);
            let first_message_of_segment = self.messages.len() as u32;
            segment.events.retain_mut(|event| {
                let message_key = match &mut event.kind {
                    EventKind::Broadcast { message_key } => message_key,
                    EventKind::Send { message_key, .. } => {
                        let (message, _) = self.intern_message(self.name(node, epoch, *message_key));
                        self.assign_group(message, event.group);
                        *message_key = message.into();
                        return true;
                    }
                    _ => return true,
                };
                let name = self.name(node, epoch, *message_key);
                let (message, _) = self.intern_message(name);
                let is_new = !self.broadcasters.contains_key(&message);
                let first_node = *self.broadcasters.entry(message).or_insert(node);
                if first_node != node && !self.has_requests {
                    self.note_shared_id(name, [first_node, node]);
                }
                // A repeated broadcast is a retransmission. Only an id from an earlier segment may also be a new
                // message that reuses it.
                let is_from_other_segment = !is_new && message < first_message_of_segment;
                if is_from_other_segment && !self.logs.naming.has_numbers {
                    self.note_reused_id(name);
                }
                if is_from_other_segment && segment.ending != Ending::Killed {
                    self.resent.insert(message);
                }

                self.assign_group(message, event.group);
                *message_key = message.into();
                is_new
            });
        }
    }

    /// Records that two nodes have sent the same id. A delivery of either message would hide the loss of the other.
    fn note_shared_id(&mut self, name: MessageName, nodes: [usize; 2]) {
        if self.logs.summary.skipped.contains_key(PatternKey::Broadcast.name()) {
            return;
        }
        let id = self.logs.id_of(name);
        let [first, second] = nodes.map(|node| &self.logs.nodes[node].name);
        let advice = "give each message a unique <id>, or add <sender> to the `deliver` pattern";
        self.logs.skip(PatternKey::Broadcast, format!("{first} and {second} both sent {id:?} ({advice})"));
    }

    /// Records the first id that may stand for two different messages.
    fn note_reused_id(&mut self, name: MessageName) {
        if self.logs.summary.reused.is_some() {
            return;
        }
        let id = self.logs.id_of(name);
        if self.logs.naming.has_groups {
            // Leave unknown all that depends on broadcast lines.
            self.logs
                .skip(PatternKey::Broadcast, format!("{id:?} was broadcast twice (give each message a unique <id>)"));
        }
        self.logs.summary.reused = Some(id);
    }

    /// Gives a message the group that its first line names.
    fn assign_group(&mut self, message: MessageIndex, group: Option<Symbol>) {
        if let Some(group) = group {
            self.groups.entry(message).or_insert(group);
        }
    }

    /// Records the group that a delivery's line names. If its message has another group, the op says so.
    fn with_group(&mut self, op: Op, group: Option<Symbol>) -> Op {
        let Some((message, group)) = op.delivered().zip(group) else { return op };
        let first_group = *self.groups.entry(message).or_insert(group);
        if first_group != group && matches!(op, Op::Deliver(_)) { Op::DeliverInOtherGroup(message, group) } else { op }
    }

    /// The node that a delivery names as its sender, if senders matter and the name is known.
    fn sender(&mut self, symbol: Option<Symbol>) -> Option<usize> {
        if !self.has_senders() {
            return None;
        }
        let symbol = symbol?;
        let logs = &mut *self.logs;
        *self.nodes_by_symbol.entry(symbol).or_insert_with(|| {
            let name = logs.strings.texts[symbol as usize].clone();
            let node = logs.node_called(&name);
            if node.is_none() {
                logs.note_unknown(PatternKey::Deliver, &name);
            }
            node
        })
    }

    /// Turns the events of a node into a draft of its ops, one list for each segment.
    fn draft_ops(&mut self, node: usize, segments: &mut [LogSegment]) -> Vec<Vec<(Arrival, Op)>> {
        let mut drafts = Vec::new();
        let mut has_ambiguous_op = false;
        for (nth, segment) in segments.iter_mut().enumerate() {
            // Only in a first segment without missing lines are all of the node's deliveries so far known.
            let has_all_deliveries = nth == 0 && !self.senders[node].has_gaps();
            let mut out_of_order = self.out_of_order_senders(segment, has_all_deliveries);
            let mut node_ops = Vec::with_capacity(segment.events.len());

            // A restarted node may get any earlier message again, so its numbers may look out of order.
            if nth > 0 && !self.promised.at_most_once && !out_of_order.is_empty() {
                out_of_order.clear();
                let reason = format!("{} delivered numbers out of order after its restart", self.logs.nodes[node].name);
                self.logs.leave_unknown(&["fifo-order", "causal-order"], &reason);
            }

            for Event { at, kind, group, .. } in std::mem::take(&mut segment.events) {
                let op = match kind {
                    EventKind::Broadcast { message_key } => Some(Op::Broadcast(message_key as u32)),
                    EventKind::Send { message_key, stage } => Some(Op::Send(message_key as u32, stage)),
                    EventKind::Start => Some(Op::other(START, json!({}))),

                    EventKind::Session { is_confirmed } => {
                        let mut value =
                            group.map_or(json!({}), |symbol| json!({ "group": self.logs.strings.text(symbol) }));
                        if is_confirmed {
                            value["confirmed"] = true.into();
                        }
                        Some(Op::other(SESSION, value))
                    }
                    // Lines are missing here or, in a sparse log, anywhere.
                    EventKind::Gap => Some(Op::Gap { is_anywhere: self.logs.nodes[node].is_sparse }),

                    EventKind::Applied(applied) => {
                        let name = applied
                            .id
                            .and_then(|id| self.delivered_name(applied.sender, id.into(), at, &mut out_of_order));
                        Some(Op::Applied(name.map(|name| self.resolve_delivery(name, at)), applied))
                    }
                    EventKind::Election(matched) => self.logs.election_op(node, &matched),
                    EventKind::Deliver { sender, message_key } => {
                        match self.delivered_name(sender, message_key, at, &mut out_of_order) {
                            Some(name) => Some(Op::Deliver(self.resolve_delivery(name, at))),
                            None => {
                                self.logs.summary.ambiguous += 1;
                                // One op is enough to tell the checker that this node's deliveries are incomplete.
                                if has_ambiguous_op {
                                    continue;
                                }
                                has_ambiguous_op = true;
                                Some(Op::other(AMBIGUOUS, json!({})))
                            }
                        }
                    }
                };
                node_ops.extend(op.map(|op| (at, self.with_group(op, group))));
            }
            drafts.push(node_ops);
        }
        drafts
    }

    /// Finds the restarted senders whose messages this segment delivers out of order, whichever epochs they are from.
    /// For each, returns the most favourable epoch of every delivery, so that the checker can show the violation.
    /// `has_all_deliveries` means that the segment has all of its node's deliveries from the beginning.
    fn out_of_order_senders(
        &mut self,
        segment: &LogSegment,
        has_all_deliveries: bool,
    ) -> BTreeMap<usize, VecDeque<usize>> {
        let mut numbers: BTreeMap<usize, Vec<(u64, Arrival)>> = BTreeMap::new();
        if self.senders.iter().any(|sender| sender.epochs.len() > 1) {
            for event in &segment.events {
                if let EventKind::Deliver { sender, message_key } = event.kind
                    && let Some(sender) = self.sender(sender).filter(|sender| self.senders[*sender].epochs.len() > 1)
                {
                    numbers.entry(sender).or_default().push((message_key, event.at));
                }
            }
        }
        let mut out_of_order = BTreeMap::new();
        for (sender, numbers) in numbers {
            if let Some(epochs) =
                self.senders[sender].epochs_if_out_of_order(&numbers, self.promised, has_all_deliveries)
            {
                out_of_order.insert(sender, epochs.into());
            }
        }
        out_of_order
    }

    /// The message that a delivery names; `None` if it fits several epochs of its sender.
    fn delivered_name(
        &mut self,
        symbol: Option<Symbol>,
        message_key: u64,
        at: Arrival,
        out_of_order: &mut BTreeMap<usize, VecDeque<usize>>,
    ) -> Option<MessageName> {
        let Some(sender) = self.sender(symbol) else {
            let origin = match symbol {
                Some(symbol) if self.has_senders() => Origin::Unknown(symbol),
                _ => Origin::Any,
            };
            return Some(MessageName { origin, message_key });
        };
        let epoch = match out_of_order.get_mut(&sender) {
            Some(epochs) => epochs.pop_front()?,
            // Only the sender's first epoch had begun when this line was read.
            None if self.senders[sender].epochs_begun_by(at) == 1 => 0,
            None => return None,
        };
        Some(self.name(sender, epoch, message_key))
    }
}
