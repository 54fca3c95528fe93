//! Puts the ops of a node into their final order, once the message of each log line is known.
//!
//! Each [`LogSegment`] comes with a draft that has an op for each of its lines. This file adds the inferred broadcasts
//! whose lines were lost, and two marks for the checker. A `cut` op says that lines may be missing at the end of a
//! segment. `NEW_SEQUENCE` says that later broadcasts owe no order to earlier ones.
//!
//! This is the resolver's last pass. It reads the `unlogged`, `unplaced` and `resent` messages that the others found.

use std::collections::{BTreeMap, VecDeque};

use serde_json::json;
use temblor_checkers::applied::START;
use temblor_checkers::logs::NEW_SEQUENCE;

use super::MessageResolver;
use crate::store::event_logs::{Arrival, LogSegment, MessageIndex, Op};

impl MessageResolver<'_> {
    /// The sender's number for a message, if this op is its broadcast.
    fn broadcast_number(&self, op: &Op) -> Option<u64> {
        let Op::Broadcast(message) = op else { return None };
        Some(self.messages[*message as usize].message_key)
    }

    /// Puts each missing broadcast into the first gap that its number allows, or else at the end. In a later place, it
    /// would seem to depend causally on deliveries that came after it. `unlogged` has them by their numbers.
    fn with_unlogged(
        &self,
        draft: Vec<(Arrival, Op)>,
        unlogged: BTreeMap<u64, MessageIndex>,
        ended: Arrival,
    ) -> Vec<(Arrival, Op)> {
        // The numbers of the logged broadcasts that are still to come.
        let mut logged = VecDeque::from_iter(draft.iter().filter_map(|(_, op)| self.broadcast_number(op)));
        let mut unlogged = unlogged.into_iter().peekable();
        let mut node_ops = Vec::with_capacity(draft.len() + unlogged.len());

        for (at, op) in draft {
            if matches!(op, Op::Broadcast(_)) {
                logged.pop_front();
            }
            while let Op::Gap { .. } = op
                && let Some((_, message)) =
                    unlogged.next_if(|(number, _)| logged.front().is_none_or(|next| number < next))
            {
                node_ops.push((at, Op::Broadcast(message)));
            }
            node_ops.push((at, op));
        }
        node_ops.extend(unlogged.map(|(_, message)| (ended, Op::Broadcast(message))));
        node_ops
    }

    /// Whether all broadcasts of a node are ordered, even across its restarts. `drafts` has a list for each segment.
    fn has_one_order(&self, node: usize, drafts: &[Vec<(Arrival, Op)>]) -> bool {
        if self.logs.naming.has_numbers {
            // One series of numbers must span all segments.
            return self.senders[node].epochs[0].len() == drafts.len();
        }

        // Acknowledgements order the messages of a publisher across its restarts, as they do those of a client.
        let is_publisher = drafts.iter().flatten().all(|(_, op)| op.delivered().is_none());
        is_publisher && self.logs.nodes[node].logs_acknowledgements
    }

    /// All ops of a node, with the broadcasts that it did not log and the marks between its segments.
    ///
    /// `is_pending` is scratch space, by message: whether the current segment has its broadcast, and that is not placed
    /// yet.
    pub(super) fn assemble(
        &mut self,
        node: usize,
        segments: &[LogSegment],
        drafts: Vec<Vec<(Arrival, Op)>>,
        is_pending: &mut [bool],
    ) -> VecDeque<(Arrival, Op)> {
        let mut node_ops = VecDeque::with_capacity(drafts.iter().map(Vec::len).sum::<usize>() + 2);
        let has_one_order = self.has_one_order(node, &drafts);
        // Whether the order of the node's broadcasts carries over from the previous segment.
        let mut keeps_order = true;

        for (nth, (segment, mut draft)) in segments.iter().zip(drafts).enumerate() {
            if let Some(unlogged) = self.unlogged.remove(&(node, nth)) {
                draft = self.with_unlogged(draft, unlogged, segment.ended);
            }
            // If some message was provably never sent (`has_unsent_delivery`), drop the deliveries of `unplaced` ones,
            // whose broadcast may be in any missing lines. The checker would take them for never sent too, and might
            // show one of them as its proof.
            if self.has_unsent_delivery {
                draft.retain(|(_, op)| match op {
                    Op::Deliver(message) | Op::DeliverInOtherGroup(message, _) => !self.unplaced.contains(message),
                    _ => true,
                });
            }

            // Queue the segment's broadcasts in the order of their lines.
            let mut pending = VecDeque::new();
            for (at, op) in &draft {
                if let Op::Broadcast(message) = *op {
                    pending.push_back((at.quote, message));
                    is_pending[message as usize] = true;
                }
            }

            // This segment needs a `NEW_SEQUENCE` mark, unless the order has carried over from the previous one.
            let mut due_mark = (!keeps_order && !has_one_order).then(|| Op::other(NEW_SEQUENCE, json!({})));
            // `resent` has the broadcasts that are sent again later, as distances from the segment's last one.
            let resent = pending.iter().rev().enumerate().filter(|(_, (_, message))| self.resent.contains(message));
            let resent = Vec::from_iter(resent.map(|(distance, _)| distance));
            // The order carries over into the next segment if messages are resent, or if the broadcasting process kept
            // running (`intact`). But a mark that is due stays due through a segment without broadcasts.
            keeps_order = segment.intact.broadcasts && (keeps_order || !pending.is_empty()) || !resent.is_empty();

            // A new sequence begins with the segment if the restart has a known place: a `start` line, or a later point
            // in the history than the previous start. Otherwise it begins with the first broadcast.
            let has_start_line = matches!(draft.first(), Some((_, Op::Other(op))) if op.0 == START);
            if nth > 0
                && (has_start_line || segment.began.history_length() > segments[nth - 1].began.history_length())
                && !pending.is_empty()
            {
                node_ops.extend(due_mark.take().map(|op| (segment.began, op)));
            }

            for (at, op) in draft {
                // A program may log that it delivered its own message, or `Applied` it from a replicated log, before
                // the broadcast. So the first mention of a message places its broadcast, after all earlier ones.
                while let Op::Broadcast(message)
                | Op::Deliver(message)
                | Op::DeliverInOtherGroup(message, _)
                | Op::Applied(Some(message), _) = op
                    && is_pending[message as usize]
                {
                    let (quote, next) = pending.pop_front().expect("this one is among them");
                    node_ops.extend(due_mark.take().map(|op| (at, op)));
                    node_ops.push_back((Arrival { quote, ..at }, Op::Broadcast(next)));
                    is_pending[next as usize] = false;
                }
                if !matches!(op, Op::Broadcast(_)) {
                    node_ops.push_back((at, op));
                }
            }
            // Only a segment that ended in a kill or unflushed gets a cut, which passes `resent` on to the checker.
            node_ops.extend(segment.cut(&resent).map(|op| (segment.ended, op)));
        }
        node_ops
    }
}
