//! Decides which message each line means, and adds the broadcasts that killed programs did not get to log.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use serde_json::json;
use temblor_checkers::applied::START;
use temblor_checkers::logs::{AMBIGUOUS, NEW_SEQUENCE};
use temblor_checkers::messaging::{SESSION, Subscriptions};
use temblor_checkers::options::FifoGaps;

use super::senders::Sender;
use super::texts::Key;
use super::{Arrival, Ending, Event, EventLogs, HashMap, Op, Promised, Segment, What};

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
    Node {
        node: u16,
        epoch: u32,
    },
    /// A word that names no node.
    Unknown(u32),
}

/// The ops of all logs.
pub(super) struct Resolved {
    /// By node.
    pub ops: Vec<VecDeque<(Arrival, Op)>>,
    pub messages: Vec<Name>,
    /// By message: the word of its group.
    pub groups: HashMap<u32, u32>,
}

struct Resolver<'a> {
    logs: &'a mut EventLogs,
    promised: Promised,
    /// Whether clients name the messages, so that logs need not.
    has_requests: bool,
    senders: Vec<Sender>,
    /// The node that each word names.
    called: HashMap<u32, Option<usize>>,
    positions: HashMap<Name, u32>,
    messages: Vec<Name>,
    groups: HashMap<u32, u32>,
    /// By node and segment: the broadcasts that it lacks, by their numbers.
    unlogged: BTreeMap<(usize, usize), BTreeMap<u64, u32>>,
    /// Whether some delivery has no broadcast, and missing lines can't explain that.
    has_invention: bool,
    /// The messages whose missing broadcast they can explain, but not place.
    anonymous: BTreeSet<u32>,
    /// The messages of earlier lives that a life which never crashed has broadcast again.
    resent: BTreeSet<u32>,
}

impl EventLogs {
    /// `records_leaders` says that a run has recorded the claims to lead before its final SIGTERM.
    pub(super) fn resolve(&mut self, mut promised: Promised, has_requests: bool, records_leaders: bool) -> Resolved {
        if self.naming.has_groups {
            // A sender's numbers may arrive in any order, if they are of different groups.
            promised.fifo = None;
            self.qualify_reused_names(has_requests);
        } else if self.subscriptions == Subscriptions::FromNow {
            promised.fifo = promised.fifo.and(Some(FifoGaps::Allowed));
        }

        let (naming, mut all) = (self.naming, Vec::new());
        for node in &mut self.nodes {
            let mut segments = std::mem::take(&mut node.segments);
            for segment in &mut segments {
                for (key, quote) in segment.choose_streams(&mut self.summary) {
                    self.stray_lines.entry(key).or_insert_with(|| (node.name.clone(), quote));
                }
                let is_leader = |event: &Event| matches!(&event.what, What::Election(fact) if fact.key == Key::Leader);
                segment
                    .events
                    .retain(|event| !(records_leaders && event.at.ops != Arrival::AFTER_STOP && is_leader(event)));
            }
            all.push(if naming.has_numbers {
                segments.into_iter().flat_map(Segment::split_at_restarts).collect()
            } else {
                segments
            });
        }
        self.summary.separate_streams |= naming.has_numbers && !naming.has_broadcasts;
        let senders = Vec::from_iter(all.iter().map(|of| Sender::new(of, naming.has_numbers, naming.has_broadcasts)));
        self.compare_reused_numbers(&all, &senders);
        let (called, positions, messages, unlogged, anonymous) = Default::default();
        let mut resolver = Resolver {
            logs: self,
            promised,
            has_requests,
            senders,
            called,
            positions,
            messages,
            unlogged,
            has_invention: false,
            anonymous,
            resent: BTreeSet::new(),
            groups: HashMap::default(),
        };
        all.iter_mut().enumerate().for_each(|(node, segments)| resolver.name_broadcasts(node, segments));
        let drafts =
            Vec::from_iter(all.iter_mut().enumerate().map(|(node, segments)| resolver.translate(node, segments)));
        let mut is_pending = vec![false; resolver.messages.len()];
        let each = all.iter().zip(drafts).enumerate();
        let ops =
            each.map(|(node, (segments, drafts))| resolver.complete(node, segments, drafts, &mut is_pending)).collect();
        let summary = &mut resolver.logs.summary;
        summary.anonymous &= !resolver.has_invention;
        summary.has_invention = resolver.has_invention;
        Resolved { ops, messages: resolver.messages, groups: resolver.groups }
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

    /// The ids of clients are unique, whoever sends them.
    fn has_senders(&self) -> bool {
        self.logs.naming.has_senders && (self.logs.naming.has_numbers || !self.has_requests)
    }

    /// The position of a message, and whether it is new.
    fn position(&mut self, name: Name) -> (u32, bool) {
        let next = self.messages.len() as u32;
        let position = *self.positions.entry(name).or_insert(next);
        self.messages.extend((position == next).then_some(name));
        (position, position == next)
    }

    /// Replaces the key of each broadcast by the position of its message, and drops repeated ones.
    fn name_broadcasts(&mut self, node: usize, segments: &mut [Segment]) {
        for (nth, segment) in segments.iter_mut().enumerate() {
            let (epoch, first) = (self.senders[node].epoch_of(nth), self.messages.len() as u32);
            segment.events.retain_mut(|event| {
                let What::Broadcast { key } = &mut event.what else { return true };
                let name = self.name(node, epoch, *key);
                let (position, is_new) = self.position(name);
                // Within one start of a program, or with numbers that go on, that is a retransmission.
                if position < first && !self.logs.naming.has_numbers && self.logs.summary.reused.is_none() {
                    let id = self.logs.id_of(name);
                    if self.logs.naming.has_groups {
                        self.logs.skip(
                            Key::Broadcast,
                            format!("{id:?} was broadcast twice (give each message a unique <id>)"),
                        );
                    }
                    self.logs.summary.reused = Some(id);
                }
                if position < first && segment.ending != Ending::Killed {
                    self.resent.insert(position);
                }
                self.assign_group(position, event.group);
                *key = position.into();
                is_new
            });
        }
    }

    /// Gives a message the group that its first line names.
    fn assign_group(&mut self, position: u32, group: Option<u32>) {
        if let Some(group) = group {
            self.groups.entry(position).or_insert(group);
        }
    }

    fn sender(&mut self, word: Option<u32>) -> Option<usize> {
        let (word, logs) = (word.filter(|_| self.has_senders())?, &mut *self.logs);
        *self.called.entry(word).or_insert_with(|| {
            let name = logs.words.texts[word as usize].clone();
            let node = logs.node_called(&name);
            if node.is_none() {
                logs.note_unknown(Key::Deliver, &name);
            }
            node
        })
    }

    /// The ops for the lines of a node, by segment.
    fn translate(&mut self, node: usize, segments: &mut [Segment]) -> Vec<Vec<(Arrival, Op)>> {
        let (mut drafts, mut is_marked) = (Vec::new(), false);
        for (nth, segment) in segments.iter_mut().enumerate() {
            let is_whole = nth == 0 && !self.senders[node].has_gaps();
            let (mut refuted, mut ops) =
                (self.refutations(segment, is_whole), Vec::with_capacity(segment.events.len()));

            // A restarted node may get any earlier message again, so its numbers may look out of order.
            if nth > 0 && !self.promised.at_most_once && !refuted.is_empty() {
                refuted.clear();
                let fact = format!("{} delivered numbers out of order after its restart", self.logs.nodes[node].name);
                self.logs.leave_undecided(&["fifo-order", "causal-order"], &fact);
            }

            for Event { at, what, group, .. } in std::mem::take(&mut segment.events) {
                let op = match what {
                    What::Broadcast { key } => Some(Op::Broadcast(key as u32)),
                    What::Start => Some(Op::other(START, json!({}))),
                    What::Session => {
                        let value =
                            group.map_or(json!({}), |word| json!({ "group": self.logs.words.texts[word as usize] }));
                        Some(Op::other(SESSION, value))
                    }
                    What::Gap => Some(Op::Gap { is_anywhere: self.logs.nodes[node].is_sparse }),
                    What::Applied(applied) => {
                        let name = applied.id.and_then(|id| self.meant(applied.sender, id.into(), at, &mut refuted));
                        Some(Op::Applied(name.map(|name| self.delivered(name, at)), applied))
                    }
                    What::Election(fact) => self.logs.election_op(node, &fact),
                    What::Deliver { sender, key } => match self.meant(sender, key, at, &mut refuted) {
                        Some(name) => Some(Op::Deliver(self.delivered(name, at))),
                        None => {
                            self.logs.summary.ambiguous += 1;
                            (!std::mem::replace(&mut is_marked, true)).then(|| Op::other(AMBIGUOUS, json!({})))
                        }
                    },
                };
                if let Some(position) = op.as_ref().and_then(Op::delivered) {
                    self.assign_group(position, group);
                }
                ops.extend(op.map(|op| (at, op)));
            }
            drafts.push(ops);
        }
        drafts
    }

    /// By restarted sender: the epochs of its messages in this segment, if they are out of order however one reads them.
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
        let refute =
            |sender: usize, numbers: Vec<_>| self.senders[sender].refutation(&numbers, self.promised, is_first);
        numbers.into_iter().filter_map(|(sender, numbers)| Some((sender, refute(sender, numbers)?.into()))).collect()
    }

    /// The message that a delivery names; `None` if it fits several incarnations of its sender.
    fn meant(
        &mut self,
        word: Option<u32>,
        key: u64,
        at: Arrival,
        refuted: &mut BTreeMap<usize, VecDeque<usize>>,
    ) -> Option<Name> {
        let Some(sender) = self.sender(word) else {
            return Some(Name {
                origin: word.filter(|_| self.has_senders()).map_or(Origin::Any, Origin::Unknown),
                key,
            });
        };
        let only = (self.senders[sender].epochs_by(at) == 1).then_some(0);
        Some(self.name(sender, refuted.get_mut(&sender).map_or(only, VecDeque::pop_front)?, key))
    }

    /// The position of a delivered message. If no log has its broadcast, this looks for missing lines that could.
    fn delivered(&mut self, name: Name, at: Arrival) -> u32 {
        let (position, is_new) = self.position(name);
        if !is_new || self.has_requests && name.origin == Origin::Any {
            return position;
        }
        let is_explained = match name.origin {
            Origin::Any if self.senders.iter().any(|sender| sender.lost_in(0, name.key, at).is_some()) => true,
            Origin::Any => {
                let has_gaps = self.senders.iter().any(Sender::has_gaps);
                self.logs.summary.in_gaps += u64::from(has_gaps);
                has_gaps
            }
            Origin::Unknown(_) => true,
            Origin::Node { node, epoch } => {
                let (node, epoch) = (usize::from(node), epoch as usize);
                let lost_end = self.senders[node].lost_in(epoch, name.key, at);
                let segment = lost_end.or_else(|| self.senders[node].gap_with(epoch, name.key));
                self.logs.summary.in_gaps += u64::from(segment != lost_end);
                // The messages of different lives have no order, so a broadcast that fits several gets no place.
                let has_one_place = self.senders[node].lost_ends(epoch, name.key, at).nth(1).is_none();
                if let Some(segment) = segment.filter(|_| has_one_place && self.senders[node].is_rising()) {
                    self.infer(node, segment, name.key, position);
                    if lost_end.is_some() {
                        self.infer_previous(node, epoch, segment, name.key, at);
                    }
                    return position;
                }
                segment.is_some()
            }
        };
        self.has_invention |= !is_explained;
        self.anonymous.extend(is_explained.then_some(position));
        self.logs.summary.anonymous |= is_explained;
        self.logs.summary.unlogged += u64::from(is_explained);
        position
    }

    fn infer(&mut self, node: usize, segment: usize, number: u64, position: u32) {
        self.unlogged.entry((node, segment)).or_default().insert(number, position);
        self.logs.summary.unlogged += 1;
    }

    /// If all logs count up by one, the number before this one was broadcast too, though perhaps no node delivered it.
    fn infer_previous(&mut self, node: usize, epoch: usize, segment: usize, number: u64, at: Arrival) {
        let base = self.senders.iter().filter_map(Sender::base).max().filter(|base| *base <= 1 && *base < number);
        let is_certain = segment == 0 && base.is_some() && self.senders.iter().all(|sender| sender.is_consecutive);
        if is_certain
            && self.senders[node].epochs[epoch].len() == 1
            && self.senders[node].lost_in(epoch, number - 1, at).is_some()
            && let (position, true) = self.position(self.name(node, epoch, number - 1))
        {
            self.infer(node, segment, number - 1, position);
        }
    }

    /// Puts each missing broadcast into the first gap that its number allows, or else at the end. A later place would give it false causes.
    fn with_unlogged(
        &self,
        draft: Vec<(Arrival, Op)>,
        unlogged: BTreeMap<u64, u32>,
        ended: Arrival,
    ) -> Vec<(Arrival, Op)> {
        let number =
            |op: &Op| if let Op::Broadcast(position) = op { Some(self.messages[*position as usize].key) } else { None };
        let mut logged = VecDeque::from_iter(draft.iter().filter_map(|(_, op)| number(op)));
        let mut unlogged = unlogged.into_iter().peekable();
        let mut ops = Vec::with_capacity(draft.len() + unlogged.len());
        for (at, op) in draft {
            if number(&op).is_some() {
                logged.pop_front();
            }
            while let Op::Gap { .. } = op
                && let Some((_, position)) =
                    unlogged.next_if(|(number, _)| logged.front().is_none_or(|next| number < next))
            {
                ops.push((at, Op::Broadcast(position)));
            }
            ops.push((at, op));
        }
        ops.extend(unlogged.map(|(_, position)| (ended, Op::Broadcast(position))));
        ops
    }

    /// All ops of a node, with the broadcasts that it did not log and the marks between its segments.
    fn complete(
        &mut self,
        node: usize,
        segments: &[Segment],
        drafts: Vec<Vec<(Arrival, Op)>>,
        is_pending: &mut [bool],
    ) -> VecDeque<(Arrival, Op)> {
        let mut ops = VecDeque::with_capacity(drafts.iter().map(Vec::len).sum::<usize>() + 2);
        let has_one_order = self.logs.naming.has_numbers && self.senders[node].epochs[0].len() == segments.len();
        let mut keeps_order = true;
        for (nth, (segment, mut draft)) in segments.iter().zip(drafts).enumerate() {
            if let Some(unlogged) = self.unlogged.remove(&(node, nth)) {
                draft = self.with_unlogged(draft, unlogged, segment.ended);
            }
            // The judge would take them for inventions too, and might show one of them as its witness.
            if self.has_invention {
                draft.retain(|(_, op)| !matches!(op, Op::Deliver(position) if self.anonymous.contains(position)));
            }
            let broadcast = |(at, op): &(Arrival, Op)| {
                if let Op::Broadcast(position) = op { Some((at.quote, *position)) } else { None }
            };
            let mut pending = VecDeque::from_iter(draft.iter().filter_map(broadcast));
            pending.iter().for_each(|(_, position)| is_pending[*position as usize] = true);
            let mut sequence = (!keeps_order && !has_one_order).then(|| Op::other(NEW_SEQUENCE, json!({})));
            let resent = pending.iter().rev().enumerate().filter(|(_, (_, position))| self.resent.contains(position));
            let resent = Vec::from_iter(resent.map(|(distance, _)| distance));
            keeps_order = segment.intact.broadcasts && (keeps_order || !pending.is_empty()) || !resent.is_empty();

            // If neither temblor nor a `start` line has shown the restart, only the first broadcast does.
            let has_start_line = matches!(draft.first(), Some((_, Op::Other(op))) if op.0 == START);
            if nth > 0 && (has_start_line || segment.began.ops > segments[nth - 1].began.ops) && !pending.is_empty() {
                ops.extend(sequence.take().map(|op| (segment.began, op)));
            }
            for (at, op) in draft {
                // A program may log the delivery of its own message before the broadcast.
                while let Op::Broadcast(position) | Op::Deliver(position) | Op::Applied(Some(position), _) = op
                    && is_pending[position as usize]
                {
                    let (quote, next) = pending.pop_front().expect("this one is among them");
                    ops.extend(sequence.take().map(|op| (at, op)));
                    ops.push_back((Arrival { quote, ..at }, Op::Broadcast(next)));
                    is_pending[next as usize] = false;
                }
                ops.extend((!matches!(op, Op::Broadcast(_))).then_some((at, op)));
            }
            ops.extend(segment.cut(&resent).map(|op| (segment.ended, op)));
        }
        ops
    }
}
