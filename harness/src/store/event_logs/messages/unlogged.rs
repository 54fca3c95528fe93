//! Explains deliveries whose broadcast is in no log, for the [`MessageResolver`].
//!
//! The line may have been lost at the end of an incarnation's log, or in a gap in the middle of a log. If the message's
//! number shows where, its broadcast is inferred there. If not, the message stays `unplaced`. If no missing lines can
//! explain it, it was never sent, which violates `no-creation`.
//!
//! These methods run in the resolver's second pass. They ask its `senders` where lines may be missing, and add to its
//! `unlogged` and `unplaced` messages.

use super::{MessageName, MessageResolver, Origin};
use crate::store::event_logs::senders::Sender;
use crate::store::event_logs::{Arrival, MessageIndex};

impl MessageResolver<'_> {
    /// The index of a delivered message. If no log has its broadcast, this looks for missing lines that could.
    ///
    /// `at` is when the delivery was read. It matters if the sender flushes each line, because such a sender can only
    /// lose the lines of messages from just before its end.
    pub(super) fn resolve_delivery(&mut self, name: MessageName, at: Arrival) -> MessageIndex {
        // All logged broadcasts have an index by now, so only a new message lacks one. If clients choose the ids
        // (`has_requests`), the broadcast of an id without a sender (`Any`) is in the history already, as a request.
        let (message, is_new) = self.intern_message(name);
        if !is_new || self.has_requests && name.origin == Origin::Any {
            return message;
        }

        let is_explained = match name.origin {
            // The line names no sender, so the lost end of any node's first epoch (0) will do, or else any gap.
            Origin::Any
                if self
                    .senders
                    .iter()
                    .any(|sender| sender.segment_with_lost_end(0, name.message_key, at).is_some()) =>
            {
                true
            }
            Origin::Any => {
                let has_gaps = self.senders.iter().any(Sender::has_gaps);
                if has_gaps {
                    self.logs.summary.in_gaps += 1;
                }
                has_gaps
            }
            // The sender is no known node, so there is no log to contradict the line.
            Origin::Unknown(_) => true,
            Origin::Node { node, epoch } => {
                let node = usize::from(node);
                let epoch = epoch as usize;
                let lost_end = self.senders[node].segment_with_lost_end(epoch, name.message_key, at);
                let segment = lost_end.or_else(|| self.senders[node].segment_with_gap(epoch, name.message_key));
                if lost_end.is_none() && segment.is_some() {
                    self.logs.summary.in_gaps += 1;
                }

                // Infer the broadcast only if the sender's numbers rise, and at most one lost end fits: the messages of
                // different segments have no order.
                let has_one_place =
                    self.senders[node].segments_with_lost_ends(epoch, name.message_key, at).nth(1).is_none();
                if let Some(segment) = segment
                    && has_one_place
                    && self.senders[node].is_rising()
                {
                    self.infer_broadcast(node, segment, name.message_key, message);
                    if lost_end.is_some() {
                        self.infer_previous(node, epoch, segment, name.message_key, at);
                    }
                    return message;
                }
                segment.is_some()
            }
        };
        if is_explained {
            // The summary tells the checker how many messages missing lines explain (`unlogged`), and how many of those
            // only a gap explains (`in_gaps`).
            self.unplaced.insert(message);
            self.logs.summary.anonymous = true;
            self.logs.summary.unlogged += 1;
        } else {
            self.has_unsent_delivery = true;
        }
        message
    }

    /// Infers the messages that all receivers have skipped, of each sender that logs no broadcasts. Its numbers count
    /// its messages in equal steps. One message stands for each gap, since the numbers may be huge.
    pub(super) fn infer_skipped(&mut self) {
        let mut skipped = Vec::new();
        for (&(node, segment), numbers) in
            self.unlogged.iter().filter(|((node, _), _)| !self.senders[*node].has_broadcast_lines())
        {
            let pairs = || numbers.keys().zip(numbers.keys().skip(1));
            let Some(increment) = pairs().map(|(lower, higher)| higher - lower).min() else { continue };
            let gaps = pairs().filter(|(lower, higher)| *higher - *lower > increment);
            skipped.extend(gaps.map(|(lower, _)| (node, segment, lower + increment)));
        }

        for (node, segment, number) in skipped {
            let epoch = self.senders[node].epoch_of(segment);
            let (message, is_new) = self.intern_message(self.name(node, epoch, number));
            if is_new {
                self.infer_broadcast(node, segment, number, message);
                self.logs.summary.assumes_numbers = true;
            }
        }
    }

    /// Records that a segment of a node lacks the broadcast of this message.
    fn infer_broadcast(&mut self, node: usize, segment: usize, number: u64, message: MessageIndex) {
        self.unlogged.entry((node, segment)).or_default().insert(number, message);
        self.logs.summary.unlogged += 1;
    }

    /// If all logs count up by one, the number before this one was broadcast too, though perhaps no node delivered it.
    fn infer_previous(&mut self, node: usize, epoch: usize, segment: usize, number: u64, at: Arrival) {
        // All senders must count from 0 or 1, and this number must be above that.
        let first_number = self
            .senders
            .iter()
            .filter_map(Sender::first_number)
            .max()
            .filter(|first_number| *first_number <= 1 && *first_number < number);
        // That is only known for first segments. The segment must also be the only one of its epoch, so that the
        // previous number can't belong to another.
        let is_certain =
            segment == 0 && first_number.is_some() && self.senders.iter().all(|sender| sender.is_consecutive);
        if is_certain
            && self.senders[node].epochs[epoch].len() == 1
            && self.senders[node].segment_with_lost_end(epoch, number - 1, at).is_some()
            && let (message, is_new) = self.intern_message(self.name(node, epoch, number - 1))
            && is_new
        {
            self.infer_broadcast(node, segment, number - 1, message);
        }
    }
}
