//! What it proves that a node's log has no delivery of a message.

use super::events::EventKind;
use super::{BROADCAST, gaps, lost_lines};
use crate::ledger::Ledger;
use crate::ledger::bits::{Bits, ones};
use crate::ledger::messages::{Id, MessageFlag};
use crate::ledger::streams::Reporting;
use crate::op::Node;

/// The meaning of a missing delivery, from the most harmless one on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Absence {
    /// The message may still have been on its way in the end.
    InFlight,
    /// Its sender crashed without acknowledging it.
    Abandoned,
    /// A kill may have cut off the line.
    LostLine,
    /// The line may be among those that were left out, because their numbers fit several lives of the sender.
    Ambiguous,
    /// A kill can have cut off the line, but that is not plausible.
    Implausible,
    /// The line may be in a gap of the log.
    InGap,
    /// The line may be unflushed, or the message on its way. The user could have that decided.
    Undecided,
    Proven,
}

/// How many missing deliveries of each kind there are.
#[derive(Default)]
pub struct Absences([u64; Absence::Proven as usize + 1]);

impl Ledger {
    /// What it means if a receiver has not reported a message.
    pub fn absence(&self, node: Node, id: Id) -> Absence {
        let logs = &self.logs;
        if !logs.has_deliveries {
            return Absence::Proven;
        }
        if self.may_be_in_flight(id) && !logs.backlogs.is_behind(node, self.messages.get(id).sender) {
            return Absence::InFlight;
        }

        let excuse = logs.lost.excuse(node, id);
        if excuse.is_some_and(|excuse| excuse.is_plausible) {
            Absence::LostLine
        } else if self.may_be_left_out(node, id) {
            Absence::Ambiguous
        } else if !logs.gaps.covers(node, id) {
            Absence::InGap
        } else if !logs.is_due(id) || logs.get(node).is_some_and(|log| log.is_unflushed) {
            Absence::Undecided
        } else if excuse.is_some() {
            Absence::Implausible
        } else {
            Absence::Proven
        }
    }

    /// Takes the messages from 64 * `word` on that a node lacks, one bit each. Returns those that it provably lacks.
    #[inline]
    pub fn proven_absent(&self, node: Node, word: usize, lacking: u64, absences: &mut Absences) -> u64 {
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

    /// Whether a message first showed up after the heal, in logs that do show earlier ones in time.
    pub fn may_be_in_flight(&self, id: Id) -> bool {
        let logs = &self.logs;
        let Some(due) = &logs.due else { return false };

        // Logs that are only written in the end don't show which messages had their time.
        let shows_times = if logs.declares(BROADCAST) {
            logs.named_at_heal != Some(0)
        } else {
            !due.is_empty() || logs.has_due_elsewhere
        };
        shows_times && !due.contains(id.at())
    }

    /// Whether the delivery may have been left out. That happens only to the messages of a sender that restarted.
    pub fn may_be_left_out(&self, node: Node, id: Id) -> bool {
        let message = self.messages.get(id);
        let has_restarted = self.logs.has_cut(message.sender) || self.nodes.get(message.sender).lives > 1;
        self.logs.is_ambiguous_before(node, u64::MAX) && (has_restarted || !message.is(MessageFlag::Broadcast))
    }

    /// The messages that provably existed at the heal; `None` if all have had their time to arrive.
    pub fn due_messages(&self) -> Option<Bits> {
        let heal = self.applied.heal.filter(|_| !self.logs.summary.settled)?;
        let mut due = Bits::default();
        for event in self.logs.events.iter().flat_map(|(_, events)| events).filter(|event| event.at.index < heal) {
            if let EventKind::Deliver(id) | EventKind::Broadcast(id) | EventKind::Request(id) = event.kind {
                due.insert(id.at());
            }
        }

        // A sender's line may come late. Its message is older than the next one, though, which a receiver may have shown.
        for (_, stream) in self.streams().filter(|(_, stream)| stream.reporting == Reporting::Reports) {
            let is_shown = |rank: &u32| {
                let id = stream.at(*rank);
                due.contains(id.at()) && !self.messages.get(id).is(MessageFlag::Invoked)
            };
            for rank in 0..(0..stream.len()).rfind(is_shown).unwrap_or(0) {
                due.insert(stream.at(rank).at());
            }
        }
        Some(due)
    }
}

impl Absences {
    pub fn add(&mut self, absence: Absence) {
        self.0[absence as usize] += 1;
    }

    /// Whether a delivery that was due had to be excused.
    pub fn has_excused_loss(&self) -> bool {
        self.count(Absence::Abandoned) + self.count(Absence::LostLine) + self.count(Absence::Ambiguous) > 0
    }

    /// Whether a missing delivery is neither excused nor proven, because its message was not due or its log not flushed.
    pub fn has_undecided(&self) -> bool {
        self.count(Absence::Undecided) > 0
    }

    /// Why they leave a property unknown, if they do.
    pub fn unknown(&self) -> Option<String> {
        let undecided = self.count(Absence::Undecided);
        if undecided > 0 {
            let why = "lines may be unflushed, or messages still on their way; if your senders finish before the end, set `settled = true`";
            return Some(format!("the logs lack deliveries ({undecided}), but {why}"));
        }
        gaps::unproven(self.count(Absence::InGap), "deliveries")
            .or_else(|| lost_lines::implausible(self.count(Absence::Implausible)))
    }

    /// What was excused, in words.
    pub fn notes(&self) -> [Option<String>; 4] {
        let causes = [
            (Absence::Abandoned, "a crash of their sender"),
            (Absence::LostLine, "the lost end of a log"),
            (Absence::Ambiguous, "reused numbers"),
            (Absence::InFlight, "the end of the run"),
        ];
        causes.map(|(absence, cause)| {
            let count = self.count(absence);
            (count > 0).then(|| format!("missing deliveries that {cause} can explain: {count}"))
        })
    }

    fn count(&self, absence: Absence) -> u64 {
        self.0[absence as usize]
    }
}
