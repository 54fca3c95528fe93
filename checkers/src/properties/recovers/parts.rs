//! Finds the keys, locks and logs that stay without service after the heal, while the rest of the system is back.

use crate::ledger::attempts::{Access, DataItem};
use crate::ledger::faults::Moment;
use crate::ledger::parts::{DataItemState, Failures};
use crate::ledger::service::Period;
use crate::proof::{CitedOp, OpRef, Proof};
use crate::property::HistoryEnd;
use crate::text::seconds;

/// A key, lock or log for which every request of one kind (read or write) failed after the heal.
pub(super) struct Unserved<'a> {
    part: &'a DataItem,
    state: &'a DataItemState,
    access: Access,
}

/// Everything that stayed unserved; nothing if the whole system never came back.
pub(super) fn unserved<'a>(end: &HistoryEnd<'a>) -> impl Iterator<Item = Unserved<'a>> {
    let parts = &end.ledger.parts;
    let is_system_back = parts.back_ns.is_some();
    parts
        .all
        .iter()
        .flat_map(|(part, state)| [Access::Read, Access::Write].map(|access| Unserved { part, state, access }))
        .filter(move |candidate| {
            let attempts = candidate.state.of(candidate.access);
            is_system_back && attempts.was_tried && !attempts.is_back
        })
}

impl Unserved<'_> {
    /// The witness that the part is gone: it was served before, and every correct node has refused it for longer than
    /// the time to settle.
    pub(super) fn proof(&self, healed: Moment, settle_ns: u64, end: &HistoryEnd<'_>) -> Option<Proof> {
        let last_success = self.state.last_success(self.access)?;
        let failures = self.failures()?;
        let first_failure = failures.first.0;
        let last_failure = failures.last.0;

        // The failures must last for the time to settle after service was due (`owed_ns`), and for half of it after
        // both they began and the rest of the system was back.
        let since_ns = failures.since_ns.max(end.ledger.parts.back_ns?);
        let has_failed_long_enough = last_failure.time >= failures.owed_ns.saturating_add(settle_ns)
            && last_failure.time >= since_ns + settle_ns / 2;
        if !has_failed_long_enough
            || !self.has_system_served_such_access(end)
            || !end.correct().iter().all(|node| failures.nodes.contains(node))
        {
            return None;
        }

        let cite_attempt = |(at, error): &(Moment, Option<String>), which: &str| {
            let error = error.as_ref().map_or(String::new(), |error| format!(": {error}"));
            CitedOp::find(OpRef::Line(at.index), format!("the {which} attempt{error}"))
        };
        let mut cited_ops =
            vec![CitedOp::find(OpRef::Line(last_success.index), "the last success"), super::cite_heal(healed, end)];
        cited_ops.push(cite_attempt(&failures.first, "first"));
        if first_failure != last_failure {
            cited_ops.push(cite_attempt(&failures.last, "last"));
        }

        let sentence = format!(
            "{} in the {} after the heal, while the rest was served; {} failed{}",
            self.describe(),
            seconds(last_failure.time - healed.time),
            if failures.count == 1 { "1 attempt".to_owned() } else { format!("{} attempts", failures.count) },
            self.errors(),
        );
        let shape = match (self.part, self.access) {
            (DataItem::Requests(_), _) => "unserved",
            (_, Access::Read) => "unreadable",
            (_, Access::Write) => "unwritable",
        };
        Some(Proof {
            sentence,
            cited_ops,
            nodes: end.processes.to_vec(),
            messages: Vec::new(),
            shape,
            consequence_of: None,
        })
    }

    /// Whether the system has ever served this kind of access. If not, it was probably set up wrongly.
    fn has_system_served_such_access(&self, end: &HistoryEnd<'_>) -> bool {
        let service = &end.ledger.service;
        let before_heal = service.of(Period::FaultFree).and(&service.of(Period::Faulty));
        let was_read =
            |state: &DataItemState| state.of(Access::Read).last_success.is_some() || state.of(Access::Read).is_back;
        match self.access {
            Access::Read => end.ledger.parts.all.values().any(was_read),
            Access::Write => matches!(self.part, DataItem::Requests(_)) || before_heal.writes().succeeded > 0,
        }
    }

    /// A reason why the run can't pass, although the failures prove no violation. Returns `None` if the failures mean
    /// nothing: a probe may use a key only once, and a kind of request may be tried only once.
    pub(super) fn doubt(&self, end: &HistoryEnd<'_>) -> Option<String> {
        let failed_in_rewrite =
            |rewrite: Moment| self.failures().is_some_and(|failures| failures.last.0.index > rewrite.index);
        let must_be_served =
            self.state.last_success(self.access).is_some() || end.ledger.parts.rewrite.is_some_and(failed_in_rewrite);
        // Without the final rewrite of all keys, nobody has waited for a lease or repeated a write.
        let was_retried = self.access == Access::Read || end.ledger.parts.rewrite.is_some();
        (must_be_served && was_retried && !matches!(self.part, DataItem::Requests(_)))
            .then(|| format!("{} after the heal{}", self.describe(), self.errors()))
    }

    /// The line of the first failure.
    pub(super) fn first_failure_line(&self) -> u64 {
        self.failures().map_or(0, |failures| failures.first.0.index)
    }

    /// The failed attempts after the heal.
    fn failures(&self) -> Option<&Failures> {
        self.state.of(self.access).failures.as_ref()
    }

    /// What stayed unserved, as the beginning of a sentence.
    fn describe(&self) -> String {
        let part = self.part;
        match (part, self.access) {
            (DataItem::Requests(_), _) => format!("no {part} request succeeded"),
            (DataItem::Lock(_), _) => format!("nobody got {part}"),
            (_, Access::Read) => format!("no read of {part} succeeded"),
            (_, Access::Write) => format!("no write of {part} succeeded"),
        }
    }

    /// The errors of the failed attempts in parentheses, or nothing.
    fn errors(&self) -> String {
        let errors = self.failures().map_or(&[][..], |failures| &failures.errors);
        if errors.is_empty() { String::new() } else { format!(" ({})", errors.join(", ")) }
    }
}
