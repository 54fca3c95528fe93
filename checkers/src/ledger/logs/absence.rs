//! Decides what it proves that a node's log has no delivery of a message.
//!
//! The checkers of liveness call [`Ledger::absence`] at the end of a history, which reads `Ledger::logs`. They count
//! each answer other than [`Absence::Proven`] in [`Absences`], which words the caveats for the verdict.

use super::{BROADCAST, Logs, POLLING_NS, gaps};
use crate::ledger::Ledger;
use crate::ledger::bits::ones;
use crate::ledger::faults::Moment;
use crate::ledger::messages::{Id, MessageFlag};
use crate::logs::FLUSH_HINT;
use crate::op::Node;

/// The explanation for a missing delivery, from the most harmless one to a violation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Absence {
    /// The message may still have been on its way in the end.
    InFlight,
    /// The sender crashed without acknowledging the message.
    SenderCrashed,
    /// A kill has lost the line, within the bounds that the description declares.
    LostLine,
    /// A kill may have lost the line, but nothing says so. This and the next two put a property in doubt.
    CutOff,
    /// A log is buffered, so it may lack the line, or not show when the message was sent.
    Buffered,
    /// The line may be among those that were left out, because their numbers fit several incarnations of the sender.
    Ambiguous,
    /// The line may be in a gap of the log.
    InGap,
    /// The line may be unflushed, or the message on its way. The user can decide that with `flushed` or `settled`.
    Undecided,
    /// The receiver was still working through older messages, so this one may have come later.
    Queued,
    /// The message may have stayed in its sender, which the run stopped.
    InStoppedSender,
    /// Nothing explains the missing delivery.
    Proven,
}

/// How many missing deliveries of each kind there are.
#[derive(Default)]
pub(crate) struct Absences([u64; Absence::Proven as usize + 1]);

impl Ledger {
    /// Classifies a message that a receiver has not reported. In a consumer group, the best excuse of a member counts.
    pub(crate) fn absence(&self, node: Node, id: Id) -> Absence {
        self.consumers.peers(node).map(|peer| self.absence_at(peer, id)).min().unwrap_or(Absence::Proven)
    }

    /// Like [`Self::absence`], if a member of a consumer group has delivered a later message of the sender at `later`.
    /// Once this one could only come out of order, it makes no difference whether it is lost or on its way.
    pub(crate) fn absence_of_skipped(&self, node: Node, id: Id, later: Moment) -> Absence {
        let was_host_busy = self.service.late.iter().any(|(_, until_ns)| later.time < *until_ns);
        let is_too_late = self.consumers.peers(node).filter(|peer| *peer != node).all(|peer| {
            let unseen_from_ns = self.earliest_event_ns(peer, self.logs.end_ns);
            !self.is_buffered(peer) && !was_host_busy && later.time.saturating_add(POLLING_NS) < unseen_from_ns
        });
        if self.logs.monitor.is_none() || !is_too_late {
            return self.absence(node, id);
        }
        self.consumers.peers(node).map(|peer| self.absence_in_log(peer, id, true)).min().unwrap_or(Absence::Proven)
    }

    /// Returns the most harmless explanation that applies at a single node.
    fn absence_at(&self, node: Node, id: Id) -> Absence {
        let logs = &self.logs;
        if !logs.has_deliveries {
            return Absence::Proven;
        }
        let sender = self.messages.get(id).sender;
        if self.may_be_in_flight(id) && !logs.backlogs.is_behind(node, sender) {
            return if self.is_buffered(node) || self.is_buffered(sender) {
                Absence::Buffered
            } else {
                Absence::InFlight
            };
        }

        match self.absence_in_log(node, id, logs.is_due(id)) {
            Absence::Proven if logs.queued.has_backlog(node) => Absence::Queued,
            Absence::Proven if logs.queued.may_be_in_sender(id) => Absence::InStoppedSender,
            absence => absence,
        }
    }

    /// Returns the most harmless way in which a node's log may lack the line of a delivery.
    fn absence_in_log(&self, node: Node, id: Id, is_due: bool) -> Absence {
        let logs = &self.logs;
        let excuse = logs.lost.excuse(node, id);
        let is_unflushed = logs.get(node).is_some_and(|log| log.is_unflushed);
        if excuse.is_some_and(|excuse| excuse.is_declared) {
            Absence::LostLine
        } else if self.may_be_left_out(node, id) {
            Absence::Ambiguous
        } else if !logs.gaps.covers(node, id) {
            Absence::InGap
        } else if is_unflushed && self.is_buffered(node) {
            Absence::Buffered
        } else if is_unflushed || !is_due {
            Absence::Undecided
        } else if excuse.is_some() {
            Absence::CutOff
        } else {
            Absence::Proven
        }
    }

    /// Classifies the messages in `lacking`, a bit mask of the ids from 64 * `word` on. Returns those that the node
    /// provably lacks, and counts the others in `absences`.
    #[inline]
    pub(crate) fn proven_absent(&self, node: Node, word: usize, lacking: u64, absences: &mut Absences) -> u64 {
        if !self.logs.has_deliveries {
            return lacking;
        }

        let mut proven = 0;
        for bit in ones(lacking) {
            match self.absence(node, Id((64 * word + bit) as u32)) {
                Absence::Proven => proven |= 1 << bit,
                other => absences.add(other),
            }
        }
        proven
    }

    /// Whether a message was sent too late to be due, and the logs are timely enough to show that.
    pub(crate) fn may_be_in_flight(&self, id: Id) -> bool {
        let logs = &self.logs;
        let Some(due) = &logs.due else { return false };

        // Logs that are only written at the end don't show which messages had enough time to arrive.
        let shows_times = if logs.monitor.as_ref().is_some_and(|monitor| !monitor.has_buffered()) {
            true
        } else if logs.declares(BROADCAST) {
            logs.messages_at_heal != Some(0)
        } else {
            !due.is_empty() || logs.has_due_elsewhere
        };
        shows_times && !due.contains(id.at())
    }

    /// Whether the log parser may have dropped the delivery as ambiguous, because its number fits several incarnations
    /// of its sender. That takes a sender that has restarted, or an unknown one.
    pub(crate) fn may_be_left_out(&self, node: Node, id: Id) -> bool {
        let message = self.messages.get(id);
        let has_restarted =
            self.logs.may_have_lost_lines(message.sender) || self.nodes.get(message.sender).incarnations > 1;
        self.logs.is_ambiguous_before(node, u64::MAX) && (has_restarted || !message.is(MessageFlag::Broadcast))
    }
}

impl Absences {
    pub(crate) fn add(&mut self, absence: Absence) {
        self.0[absence as usize] += 1;
    }

    /// Whether a missing delivery is neither excused nor proven, because its message was not due or its log not
    /// flushed.
    pub(crate) fn has_undecided(&self) -> bool {
        self.count(Absence::Undecided) > 0
    }

    /// Why the missing deliveries leave a property unknown, if they do.
    pub(crate) fn unknown(&self, logs: &Logs) -> Option<String> {
        let undecided = self.count(Absence::Undecided);
        if undecided > 0 {
            let why = "lines may be unflushed, or messages still on their way; if your senders finish before the end, set `settled = true`";
            let key = if logs.monitor.is_some() { ", and if lines are written at once, `flushed = true`" } else { "" };
            return Some(format!("the logs lack deliveries ({undecided}), but {why}{key}"));
        }
        let queued = self.count(Absence::Queued);
        if queued > 0 {
            let advice = "send more slowly, or raise `model.settle`";
            return Some(format!(
                "the receivers were still working through a backlog, and lack {queued} of its messages; {advice}"
            ));
        }
        let in_senders = self.count(Absence::InStoppedSender);
        if in_senders > 0 {
            let advice = "if a sender passes its messages on by itself, set `server = true` in its role";
            return Some(format!(
                "the logs lack deliveries ({in_senders}) of the last messages before the senders were stopped ({advice})"
            ));
        }
        gaps::may_hide(self.count(Absence::InGap), "deliveries")
    }

    /// Why the missing deliveries put a property in doubt, if they do.
    pub(crate) fn doubt(&self, logs: &Logs) -> Option<String> {
        let lacking = |absence, why: &str| {
            let count = self.count(absence);
            (count > 0).then(|| format!("the logs lack deliveries ({count}), but {why}"))
        };
        logs.cut_off(self.count(Absence::CutOff))
            .or_else(|| lacking(Absence::Buffered, &format!("a log is buffered ({FLUSH_HINT})")))
            .or_else(|| lacking(Absence::Ambiguous, "their numbers fit several incarnations (log a unique <id>)"))
    }

    /// Whether some delivery is missing that was not just on its way.
    pub(crate) fn has_loss(&self) -> bool {
        let losses =
            [Absence::SenderCrashed, Absence::LostLine, Absence::CutOff, Absence::Buffered, Absence::Ambiguous];
        losses.into_iter().any(|absence| self.count(absence) > 0)
    }

    /// The losses that a fact or the description excuses, in words.
    pub(crate) fn excused_losses(&self) -> Option<String> {
        let causes =
            [(Absence::SenderCrashed, "a crash of their sender"), (Absence::LostLine, "the lost end of a log")];
        let notes = Vec::from_iter(causes.into_iter().filter_map(|(absence, cause)| self.note(absence, cause)));
        (!notes.is_empty()).then(|| notes.join("; "))
    }

    /// The deliveries that were not due, in words.
    pub(crate) fn in_flight(&self) -> Option<String> {
        self.note(Absence::InFlight, "the end of the run")
    }

    fn note(&self, absence: Absence, cause: &str) -> Option<String> {
        let count = self.count(absence);
        (count > 0).then(|| format!("missing deliveries that {cause} can explain: {count}"))
    }

    fn count(&self, absence: Absence) -> u64 {
        self.0[absence as usize]
    }
}
