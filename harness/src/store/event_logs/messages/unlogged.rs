//! Explains deliveries whose broadcast is in no log.
//!
//! The line may have been lost at the end of a *segment* (what a node logged from one start to the next), or in a *gap*
//! (lines missing in the middle of a log). If the message's number shows where, its broadcast is inferred there. If
//! not, the message stays *anonymous*. If no missing lines can explain it, it is an *invention*, which violates "no
//! creation".
//!
//! An *epoch* is a range of a sender's segments that share one series of numbers. A *position* identifies a message.
//!
//! A message's `Name` is its `origin` (sender and epoch) and its `key` (number or id), and `at` is when its delivery
//! was read. `lost_in` and `gap_with` return the segment whose lost end or gap could hold the broadcast. The `summary`
//! passes the counts to the checker.

use super::{Name, Origin, Resolver};
use crate::store::event_logs::Arrival;
use crate::store::event_logs::senders::Sender;

impl Resolver<'_> {
    /// The position of a delivered message. If no log has its broadcast, this looks for missing lines that could.
    pub(super) fn delivered(&mut self, name: Name, at: Arrival) -> u32 {
        // All logged broadcasts have a position by now. Those that clients requested are in the history already.
        let (position, is_new) = self.position(name);
        if !is_new || self.has_requests && name.origin == Origin::Any {
            return position;
        }

        let is_explained = match name.origin {
            // The line names no sender, so the lost end of any node's first epoch (0) will do.
            Origin::Any if self.senders.iter().any(|sender| sender.lost_in(0, name.key, at).is_some()) => true,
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
                let lost_end = self.senders[node].lost_in(epoch, name.key, at);
                let segment = lost_end.or_else(|| self.senders[node].gap_with(epoch, name.key));
                if lost_end.is_none() && segment.is_some() {
                    self.logs.summary.in_gaps += 1;
                }

                // Infer the broadcast only if the sender's numbers rise, and at most one lost end fits: the messages of
                // different segments have no order.
                let has_one_place = self.senders[node].lost_ends(epoch, name.key, at).nth(1).is_none();
                if let Some(segment) = segment
                    && has_one_place
                    && self.senders[node].is_rising()
                {
                    self.infer(node, segment, name.key, position);
                    if lost_end.is_some() {
                        self.infer_previous(node, epoch, segment, name.key, at);
                    }
                    return position;
                }
                segment.is_some()
            }
        };
        if is_explained {
            self.anonymous.insert(position);
            self.logs.summary.anonymous = true;
            self.logs.summary.unlogged += 1;
        } else {
            self.has_invention = true;
        }
        position
    }

    /// Records that a segment of a node lacks the broadcast of this message.
    fn infer(&mut self, node: usize, segment: usize, number: u64, position: u32) {
        self.unlogged.entry((node, segment)).or_default().insert(number, position);
        self.logs.summary.unlogged += 1;
    }

    /// If all logs count up by one, the number before this one was broadcast too, though perhaps no node delivered it.
    fn infer_previous(&mut self, node: usize, epoch: usize, segment: usize, number: u64, at: Arrival) {
        // The logs must begin at 0 or 1, and this number must not be the first.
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
}
