//! Turns the events in programs' logs into the ops of a broadcast history, by deciding which message each line means.
//!
//! A line names a message by a *key*: an id, or a number that its sender counts up. That may be ambiguous, because a
//! restarted sender can begin its numbers anew. A *segment* is what a node logged from one start to the next, and an
//! *epoch* is a range of segments that share one series of numbers. Strings from the logs are interned as *words*, and
//! a message's *position* is its index in `messages`. An `Arrival` says when a line was read.
//!
//! There are three passes: name all broadcasts, match the deliveries with them, and assemble each node's ops
//! (`assembly`). A delivery without a logged broadcast is handled in `unlogged`. What stays uncertain goes into the
//! logs' `summary`, which the checker reads.
//!
//! For example, if n2 logs the broadcasts 1, 2, restarts, and logs 1 again, it has two epochs, and a later delivery of
//! "1 from n2" fits both. `naming` says what the user's patterns capture: numbers, senders, or *groups* (topics).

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
use super::texts::Key;
use super::{Arrival, Ending, Event, EventLogs, HashMap, HashSet, Op, Promised, Segment, What};

/// What tells one message from another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Name {
    origin: Origin,
    key: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Origin {
    /// The id is unique by itself.
    Any,
    /// The key is unique within this epoch of this sender.
    Node { node: u16, epoch: u32 },
    /// A word that names no node.
    Unknown(u32),
}

/// The ops of all logs.
pub(super) struct Resolved {
    /// The ops of each node, in order.
    pub ops: Vec<VecDeque<(Arrival, Op)>>,
    pub messages: Vec<Name>,
    /// By message: the word of its group.
    pub groups: HashMap<u32, u32>,
}

/// The state that the three passes share.
struct Resolver<'a> {
    logs: &'a mut EventLogs,
    /// The guarantees under test, which narrow down what a number can mean.
    promised: Promised,
    /// Whether clients name the messages, so that logs need not.
    has_requests: bool,
    /// By node: what its log shows about its numbers.
    senders: Vec<Sender>,
    /// The node that each word names.
    called: HashMap<u32, Option<usize>>,
    positions: HashMap<Name, u32>,
    messages: Vec<Name>,
    /// The messages whose `broadcast` line has been named. The line of an outcome may come first.
    has_broadcast: HashSet<u32>,
    groups: HashMap<u32, u32>,
    /// The inferred broadcasts that each node and segment lacks: their positions, by number.
    unlogged: BTreeMap<(usize, usize), BTreeMap<u64, u32>>,
    /// Whether some delivery has no broadcast, and missing lines can't explain that.
    has_invention: bool,
    /// The messages whose broadcast may be among missing lines, though it is unknown where.
    anonymous: BTreeSet<u32>,
    /// The messages of earlier segments that were broadcast again in a segment which did not end in a kill. They carry
    /// their sender's order across its restart.
    resent: BTreeSet<u32>,
}

impl EventLogs {
    /// Turns all events into ops. The flags say what the history has already: clients' requests to broadcast, and the
    /// claims to lead from before the final SIGTERM.
    pub(super) fn resolve(&mut self, mut promised: Promised, has_requests: bool, records_leaders: bool) -> Resolved {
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
        let mut all = self.take_segments(records_leaders);
        // Without broadcast lines, the order between a node's broadcasts and its deliveries is unknown.
        self.summary.separate_streams |= naming.has_numbers && !naming.has_broadcasts;
        let senders =
            Vec::from_iter(all.iter().zip(&self.nodes).map(|(log, node)| Sender::new(log, naming, node.is_flushed)));
        // Leave validity or agreement undecided if a receiver lacks a message of a sender whose numbers began anew.
        self.compare_reused_numbers(&all, &senders);

        let mut resolver = Resolver {
            logs: self,
            promised,
            has_requests,
            senders,
            called: HashMap::default(),
            positions: HashMap::default(),
            messages: Vec::new(),
            has_broadcast: HashSet::default(),
            unlogged: BTreeMap::new(),
            has_invention: false,
            anonymous: BTreeSet::new(),
            resent: BTreeSet::new(),
            groups: HashMap::default(),
        };
        // Each pass needs the results of the previous one for all nodes.
        for (node, segments) in all.iter_mut().enumerate() {
            resolver.name_broadcasts(node, segments);
            resolver.logs.decide_sends(node, segments);
        }
        let mut drafts = Vec::new();
        for (node, segments) in all.iter_mut().enumerate() {
            drafts.push(resolver.translate(node, segments));
        }
        if forbids_gaps && !has_requests {
            resolver.infer_skipped();
        }
        // Scratch space for `assemble`: by position, whether a broadcast has yet to be placed among the ops.
        let mut is_pending = vec![false; resolver.messages.len()];
        let mut ops = Vec::new();
        for (node, drafts) in drafts.into_iter().enumerate() {
            ops.push(resolver.assemble(node, &all[node], drafts, &mut is_pending));
        }

        let summary = &mut resolver.logs.summary;
        // `anonymous` tells the checker that a delivery may lack a broadcast op. That must not excuse an invention.
        summary.anonymous &= !resolver.has_invention;
        summary.has_invention = resolver.has_invention;
        Resolved { ops, messages: resolver.messages, groups: resolver.groups }
    }

    /// Takes the segments of each node, without the events that would appear twice in the history.
    fn take_segments(&mut self, records_leaders: bool) -> Vec<Vec<Segment>> {
        let mut all = Vec::new();
        for node in &mut self.nodes {
            let mut segments = std::mem::take(&mut node.segments);
            for segment in &mut segments {
                // A program may write the same lines to two files. Keep one copy, and note the lines that don't fit.
                for (key, quote) in segment.choose_streams(&mut self.summary) {
                    self.stray_lines.entry(key).or_insert_with(|| (node.name.clone(), quote));
                }
                // The history has all claims to lead, except those read after the final SIGTERM (`AFTER_STOP`).
                if records_leaders {
                    segment.events.retain(|event| {
                        let is_claim = matches!(&event.what, What::Election(fact) if fact.key == Key::Leader);
                        !is_claim || event.at.ops == Arrival::AFTER_STOP
                    });
                }
            }

            mark_retries(&mut segments, self.naming.has_numbers, node.logs_acknowledgements);
            // Numbers that begin anew reveal a restart that nothing else has shown.
            if self.naming.has_numbers {
                segments = segments.into_iter().flat_map(Segment::split_at_restarts).collect();
            }
            all.push(segments);
        }
        all
    }

    /// A message's id in the history: `n2:7`, or `n2/3:7` once its sender's numbers have begun for the third time.
    pub(super) fn id_of(&self, Name { origin, key }: Name) -> String {
        let key = if self.naming.has_numbers { &key.to_string() } else { &self.words.texts[key as usize] };
        match origin {
            Origin::Any => key.clone(),
            Origin::Node { node, epoch: 0 } => format!("{}:{key}", self.nodes[usize::from(node)].name),
            Origin::Node { node, epoch } => format!("{}/{}:{key}", self.nodes[usize::from(node)].name, epoch + 1),
            Origin::Unknown(word) => format!("{}:{key}", self.words.texts[word as usize]),
        }
    }
}

impl Resolver<'_> {
    fn name(&self, node: usize, epoch: usize, key: u64) -> Name {
        let origin = Origin::Node { node: node as u16, epoch: epoch as u32 };
        Name { origin: if self.has_senders() { origin } else { Origin::Any }, key }
    }

    /// Whether the sender is part of a message's name. Ids that clients have chosen are unique without it.
    fn has_senders(&self) -> bool {
        self.logs.naming.has_senders && (self.logs.naming.has_numbers || !self.has_requests)
    }

    /// The position of a message, and whether it is new.
    fn position(&mut self, name: Name) -> (u32, bool) {
        let next = self.messages.len() as u32;
        let position = *self.positions.entry(name).or_insert(next);
        let is_new = position == next;
        if is_new {
            self.messages.push(name);
        }
        (position, is_new)
    }

    /// Replaces the key of each broadcast by the position of its message, and drops repeated ones.
    fn name_broadcasts(&mut self, node: usize, segments: &mut [Segment]) {
        for (nth, segment) in segments.iter_mut().enumerate() {
            let epoch = self.senders[node].epoch_of(nth);
            let first_of_segment = self.messages.len() as u32;
            segment.events.retain_mut(|event| {
                let key = match &mut event.what {
                    What::Broadcast { key } => key,
                    What::Send { key, .. } => {
                        let (position, _) = self.position(self.name(node, epoch, *key));
                        self.assign_group(position, event.group);
                        *key = position.into();
                        return true;
                    }
                    _ => return true,
                };
                let name = self.name(node, epoch, *key);
                let (position, _) = self.position(name);
                let is_new = self.has_broadcast.insert(position);
                // A repetition within one segment, or of a number, is a retransmission. An id from elsewhere may be
                // reused.
                let is_from_other_segment = !is_new && position < first_of_segment;
                if is_from_other_segment && !self.logs.naming.has_numbers {
                    self.note_reused_id(name);
                }
                if is_from_other_segment && segment.ending != Ending::Killed {
                    self.resent.insert(position);
                }

                self.assign_group(position, event.group);
                *key = position.into();
                is_new
            });
        }
    }

    /// Records the first id that may stand for two different messages.
    fn note_reused_id(&mut self, name: Name) {
        if self.logs.summary.reused.is_some() {
            return;
        }
        let id = self.logs.id_of(name);
        if self.logs.naming.has_groups {
            // Leave undecided all that depends on broadcast lines. A `Key` is a kind of line, not a message's key.
            self.logs.skip(Key::Broadcast, format!("{id:?} was broadcast twice (give each message a unique <id>)"));
        }
        self.logs.summary.reused = Some(id);
    }

    /// Gives a message the group (its topic) that its first line names.
    fn assign_group(&mut self, position: u32, group: Option<u32>) {
        if let Some(group) = group {
            self.groups.entry(position).or_insert(group);
        }
    }

    /// Gives a delivery the group that its line names.
    fn in_group(&mut self, op: Op, group: Option<u32>) -> Op {
        let Some((position, group)) = op.delivered().zip(group) else { return op };
        let known = *self.groups.entry(position).or_insert(group);
        if known != group && matches!(op, Op::Deliver(_)) { Op::Reroute(position, group) } else { op }
    }

    /// The node that a delivery names as its sender, if senders matter and the name is known.
    fn sender(&mut self, word: Option<u32>) -> Option<usize> {
        if !self.has_senders() {
            return None;
        }
        let word = word?;
        let logs = &mut *self.logs;
        *self.called.entry(word).or_insert_with(|| {
            let name = logs.words.texts[word as usize].clone();
            let node = logs.node_called(&name);
            if node.is_none() {
                logs.note_unknown(Key::Deliver, &name);
            }
            node
        })
    }

    /// Turns the events of a node into a draft of its ops, one list for each segment.
    fn translate(&mut self, node: usize, segments: &mut [Segment]) -> Vec<Vec<(Arrival, Op)>> {
        let mut drafts = Vec::new();
        let mut has_ambiguous_op = false;
        for (nth, segment) in segments.iter_mut().enumerate() {
            // Only in a first segment without missing lines are all of the node's deliveries so far known.
            let is_whole = nth == 0 && !self.senders[node].has_gaps();
            let mut refuted = self.refutations(segment, is_whole);
            let mut ops = Vec::with_capacity(segment.events.len());

            // A restarted node may get any earlier message again, so its numbers may look out of order.
            if nth > 0 && !self.promised.at_most_once && !refuted.is_empty() {
                refuted.clear();
                let fact = format!("{} delivered numbers out of order after its restart", self.logs.nodes[node].name);
                self.logs.leave_undecided(&["fifo-order", "causal-order"], &fact);
            }

            for Event { at, what, group, .. } in std::mem::take(&mut segment.events) {
                let op = match what {
                    What::Broadcast { key } => Some(Op::Broadcast(key as u32)),
                    What::Send { key, step } => Some(Op::Send(key as u32, step)),
                    What::Start => Some(Op::other(START, json!({}))),
                    // The node subscribes anew, or enters a new view.
                    What::Session { is_confirmed } => {
                        let mut value =
                            group.map_or(json!({}), |word| json!({ "group": self.logs.words.texts[word as usize] }));
                        if is_confirmed {
                            value["confirmed"] = true.into();
                        }
                        Some(Op::other(SESSION, value))
                    }
                    // Lines are missing here or, in a sparse log, anywhere.
                    What::Gap => Some(Op::Gap { is_anywhere: self.logs.nodes[node].is_sparse }),
                    // An entry, a snapshot or a state at an index of a replicated log.
                    What::Applied(applied) => {
                        let name =
                            applied.id.and_then(|id| self.delivered_name(applied.sender, id.into(), at, &mut refuted));
                        Some(Op::Applied(name.map(|name| self.delivered(name, at)), applied))
                    }
                    What::Election(fact) => self.logs.election_op(node, &fact),
                    What::Deliver { sender, key } => match self.delivered_name(sender, key, at, &mut refuted) {
                        // `delivered` returns the message's position, and infers an unlogged broadcast if it can.
                        Some(name) => Some(Op::Deliver(self.delivered(name, at))),
                        None => {
                            self.logs.summary.ambiguous += 1;
                            // One op is enough to tell the checker that this node's deliveries are incomplete.
                            if has_ambiguous_op {
                                continue;
                            }
                            has_ambiguous_op = true;
                            Some(Op::other(AMBIGUOUS, json!({})))
                        }
                    },
                };
                ops.extend(op.map(|op| (at, self.in_group(op, group))));
            }
            drafts.push(ops);
        }
        drafts
    }

    /// Finds the restarted senders whose messages this segment delivers out of order, whichever epochs they are from.
    /// For each, returns the most favourable epoch of every delivery, so that the checker can show the violation.
    /// `is_first` means that the segment has all of its node's deliveries from the beginning.
    fn refutations(&mut self, segment: &Segment, is_first: bool) -> BTreeMap<usize, VecDeque<usize>> {
        let mut numbers: BTreeMap<usize, Vec<(u64, Arrival)>> = BTreeMap::new();
        if self.senders.iter().any(|sender| sender.epochs.len() > 1) {
            for event in &segment.events {
                if let What::Deliver { sender, key } = event.what
                    && let Some(sender) = self.sender(sender).filter(|sender| self.senders[*sender].epochs.len() > 1)
                {
                    numbers.entry(sender).or_default().push((key, event.at));
                }
            }
        }
        let mut refuted = BTreeMap::new();
        for (sender, numbers) in numbers {
            if let Some(epochs) = self.senders[sender].refutation(&numbers, self.promised, is_first) {
                refuted.insert(sender, epochs.into());
            }
        }
        refuted
    }

    /// The message that a delivery names; `None` if it fits several epochs of its sender.
    fn delivered_name(
        &mut self,
        word: Option<u32>,
        key: u64,
        at: Arrival,
        refuted: &mut BTreeMap<usize, VecDeque<usize>>,
    ) -> Option<Name> {
        let Some(sender) = self.sender(word) else {
            let origin = match word {
                Some(word) if self.has_senders() => Origin::Unknown(word),
                _ => Origin::Any,
            };
            return Some(Name { origin, key });
        };
        let epoch = match refuted.get_mut(&sender) {
            Some(epochs) => epochs.pop_front()?,
            // Only the sender's first epoch had begun when this line was read.
            None if self.senders[sender].epochs_by(at) == 1 => 0,
            None => return None,
        };
        Some(self.name(sender, epoch, key))
    }
}
