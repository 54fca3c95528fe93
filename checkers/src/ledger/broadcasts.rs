//! Records broadcasts in the ledger, and gives each message its position in its sender's stream. The checkers of FIFO
//! and causal order build on these positions.
//!
//! [`Reporting`] distinguishes two kinds of senders:
//! - One that reports its broadcasts. Its stream has the order of these reports.
//! - A silent one, of which only clients' requests are known. Its stream has the order of the acknowledgements, and a
//!   message comes after those that were acknowledged before it was requested.
//!
//! A sender's kind is `Unknown` until its first report or the end of the history. Meanwhile it is tracked as a silent
//! one. When a sender loses its memory, its next incarnation begins a new, independent order.
//!
//! The judge calls `record_request`, `broadcast` and `record_acknowledgement` for those ops, and
//! `classify_silent_senders` at the end.

use super::faults::Moment;
use super::logs::events::EventKind;
use super::messages::{Id, MessageFlag};
use super::streams::{Reporting, Request, Stream};
use super::{Ledger, logs};
use crate::header::Acknowledges;
use crate::op::{Message, Node};

/// A message's position in its sender's order: the messages at the ranks `first..after` come before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct StreamPosition {
    pub sender: Node,
    /// Which incarnation of the sender, from 0.
    pub incarnation: u8,
    /// The rank of the first message of that incarnation.
    pub first: u32,
    /// The length of the stream when the message was sent.
    pub after: u32,
}

impl StreamPosition {
    /// How many messages its sender's stream had when this one was sent. If the sender reports its broadcasts, that is
    /// the message's rank.
    #[inline]
    pub(crate) fn messages_before(self) -> u32 {
        self.after
    }
}

impl Ledger {
    /// Records that a client asked `node` to broadcast a message.
    pub(crate) fn record_request(&mut self, node: Node, message: Message, at: Moment) {
        // The first mention of a message fixes its sender, so a retry at another node does not place it again.
        let id = self.messages.find_or_insert(message, node);
        if self.messages.get(id).is(MessageFlag::Invoked) {
            self.messages.get_mut(id).mark(MessageFlag::Retried);
        } else {
            self.logs.record(node, at, EventKind::Request(id));
        }

        let stream = self.streams.get_mut(node);
        let entry = self.messages.get_mut(id);
        if entry.sender != node {
            return;
        }
        // `mark` sets a flag, and returns whether it is new.
        let is_first_request = entry.mark(MessageFlag::Invoked);
        if !is_first_request || stream.reporting == Reporting::Reports {
            return;
        }

        // The sender may be silent, so place the message after all that it has acknowledged so far.
        entry.after = stream.len();
        entry.incarnation = stream.incarnation();
        let state = self.nodes.get(node);
        // The history line at which the sender last started, or this line if it is down.
        let started = if state.down.is_some() { at.index } else { state.started };
        stream.requests.push(Request { id, line: at.index, started });
    }

    /// Records the `ok` of a broadcast request. An acknowledgement without a request has no position in any order.
    pub(crate) fn record_acknowledgement(&mut self, node: Node, message: Message) {
        let id = self.messages.find_or_insert(message, node);
        let entry = self.messages.get_mut(id);

        // The reply may be recorded after a new member has taken over the sender's name. It is still the sender's.
        // `members.first` maps a member to the first one that had its name.
        let has_senders_name = self.members.first(entry.sender) == self.members.first(node);
        let node = if has_senders_name { entry.sender } else { node };
        let stream = self.streams.get_mut(node);
        if entry.sender != node {
            return;
        }
        let is_first_reply = entry.mark(MessageFlag::Acknowledged);
        if !is_first_reply || !entry.is(MessageFlag::Invoked) || stream.reporting == Reporting::Reports {
            return;
        }

        // The sender may be silent, so the message enters its stream now.
        self.streams.push_acknowledged(node, id);
    }

    /// Records a node's report of a broadcast. Returns `None` for a repetition, or if the message has another sender.
    pub(crate) fn broadcast(&mut self, node: Node, message: Message) -> Option<Id> {
        let id = self.messages.find_or_insert(message, node);
        let entry = self.messages.get_mut(id);
        if entry.sender != node || !entry.mark(MessageFlag::Broadcast) {
            return None;
        }

        let stream = self.streams.get_mut(node);
        match stream.reporting {
            Reporting::Reports => {}
            Reporting::Unknown => {
                stream.start_reporting();
                self.reporters += 1;
            }
            Reporting::Silent => {
                // The report is too late to change the order, so only note that the sender was misclassified.
                self.has_late_reporter = true;
                return Some(id);
            }
        }

        entry.after = stream.len();
        entry.incarnation = stream.incarnation();
        stream.push(id);
        Some(id)
    }

    /// Begins a new incarnation in a node's stream, because its log shows that its next broadcasts form an order of
    /// their own.
    pub(crate) fn begin_sequence(&mut self, node: Node, at: Moment) {
        self.logs.record(node, at, EventKind::NewSequence);
        self.logs.get_mut(node).sequences.push(at.index);
        self.streams.get_mut(node).begin_incarnation();
    }

    /// Marks a message as broadcast again after a crash. `distance` counts back from the sender's latest one, which is
    /// 0.
    pub(crate) fn mark_resent(&mut self, sender: Node, distance: u32) {
        let stream = self.stream(sender);
        if let Some(rank) = (0..stream.len()).nth_back(distance as usize) {
            let id = stream.at(rank);
            self.messages.get_mut(id).mark(MessageFlag::Resent);
        }
    }

    /// Records that a node crashed, and may have lost the broadcasts that it had neither acknowledged nor resent.
    pub(crate) fn record_sender_crash(&mut self, node: Node) {
        // Only real systems have `guarantees`. Bundled algorithms lose nothing: they store before they report.
        let is_real_system = self.guarantees.is_some();
        if is_real_system {
            let messages = &self.messages;
            self.streams.get_mut(node).crash(|id| messages.get(id).outlasts_crash());
        }
    }

    /// Treats the exit or start of one of a node's daemons as a crash of the sender. If the node's broadcasts are
    /// parsed from its log, that crash is recorded at the `log-cut` op instead, which marks where lines may be missing.
    pub(crate) fn record_daemon_restart(&mut self, node: Node) {
        if !self.logs.declares_at(logs::BROADCAST, node) {
            self.record_sender_crash(node);
        }
    }

    /// Classifies every sender without a report as silent, at the end of the history.
    pub(crate) fn classify_silent_senders(&mut self) {
        self.streams.close();
    }

    /// The messages of one sender, in its order.
    pub(crate) fn stream(&self, sender: Node) -> &Stream {
        self.streams.get(sender)
    }

    /// The streams of all senders.
    pub(crate) fn streams(&self) -> impl Iterator<Item = (Node, &Stream)> {
        self.streams.iter()
    }

    /// A message's position in its sender's order. `None` if the sender's kind is unknown, if the report or request
    /// that would place the message is missing, or if the sender had [too many
    /// incarnations](Self::has_too_many_incarnations).
    #[inline]
    pub(crate) fn position(&self, id: Id) -> Option<StreamPosition> {
        let entry = self.messages.get(id);
        let sender = entry.sender;
        let stream = self.stream(sender);
        let is_placed = match stream.reporting {
            Reporting::Reports => entry.is(MessageFlag::Broadcast),
            Reporting::Silent => entry.is(MessageFlag::Invoked),
            Reporting::Unknown => false,
        };
        if !is_placed {
            return None;
        }

        let first = stream.incarnation_begins(entry.incarnation)?;
        Some(StreamPosition { sender, incarnation: entry.incarnation, first, after: entry.after })
    }

    /// Whether FIFO order puts the message at this rank before the one at this position.
    pub(crate) fn precedes(&self, rank: u32, position: StreamPosition) -> bool {
        let stream = self.stream(position.sender);
        (position.first..position.after).contains(&rank)
            && stream.skip_unsent(rank, stream.epoch(position.after)) == rank
    }

    /// The position that a sender's next message would get.
    pub(crate) fn end_of_stream(&self, sender: Node) -> StreamPosition {
        let stream = self.stream(sender);
        let first = stream.incarnation_begins(stream.incarnation()).unwrap_or(stream.len());
        StreamPosition { sender, incarnation: stream.incarnation(), first, after: stream.len() }
    }

    /// The rank of a message. A silent sender's message has none until it is acknowledged.
    pub(crate) fn rank(&self, id: Id) -> Option<u32> {
        let position = self.position(id)?;
        match self.stream(position.sender).reporting {
            Reporting::Reports => Some(position.after),
            _ => self.streams.acknowledgement_rank(id),
        }
    }

    /// Whether a message's position is final, so that its deliveries can be checked: either the checkers have seen the
    /// report of its broadcast (`PositionFinal`), or none will come.
    #[inline]
    pub(crate) fn has_final_position(&self, id: Id) -> bool {
        let entry = self.messages.get(id);
        entry.is(MessageFlag::PositionFinal) || self.stream(entry.sender).reporting == Reporting::Silent
    }

    /// Whether the sender reported the broadcast of a message, or acknowledged the request and is still bound by that.
    /// `self.ok` says what an acknowledgement promises. One that only means "taken" binds until the sender crashes.
    pub(crate) fn counts_as_broadcast(&self, id: Id) -> bool {
        let entry = self.messages.get(id);
        let has_crashed = self.nodes.get(entry.sender).crashes > 0;
        let is_binding = self.ok == Acknowledges::Delivered || !has_crashed;
        entry.is(MessageFlag::Broadcast)
            || entry.is(MessageFlag::Acknowledged) && is_binding
            || self.logs.sends.counts_as_broadcast(id)
    }

    /// Whether the sender of a message crashed without acknowledging or resending it, so that it may never have left.
    pub(crate) fn may_be_unsent(&self, id: Id) -> bool {
        let entry = self.messages.get(id);
        let has_crashed = match self.logs.sends.last_attempt(id) {
            Some(attempt) => self.logs.get(entry.sender).is_some_and(|log| log.last_cut > Some(attempt.index)),
            None => self.stream(entry.sender).has_crashed_after(entry.after),
        };
        has_crashed && !entry.outlasts_crash()
    }

    /// Whether some messages have no position, because their sender had more incarnations than a `u8` distinguishes.
    pub(crate) fn has_too_many_incarnations(&self) -> bool {
        self.streams.iter().any(|(_, stream)| stream.incarnation() == u8::MAX)
            && self.messages.iter().any(|(_, message)| message.incarnation == u8::MAX)
    }
}
