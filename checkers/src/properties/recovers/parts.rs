//! Finds the keys, locks and logs that stay without service after the heal, while the rest of the system is back.

use crate::ledger::attempts::{Access, DataItem};
use crate::ledger::faults::Moment;
use crate::ledger::parts::{DataItemState, Failures};
use crate::ledger::service::Period;
use crate::proof::{CitedOp, OpRef, Proof};
use crate::property::Ending;
use crate::text::seconds;

/// A key, lock or log for which every request of one kind (read or write) failed after the heal.
pub(super) struct Unserved<'a> {
    part: &'a DataItem,
    state: &'a DataItemState,
    access: Access,
}

/// Everything that stayed unserved; nothing if the whole system never came back.
pub(super) fn unserved<'a>(end: &Ending<'a>) -> impl Iterator<Item = Unserved<'a>> {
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
    pub(super) fn proof(&self, healed: Moment, settle_ns: u64, end: &Ending<'_>) -> Option<Proof> {
        let served = self.state.last_success(self.access)?;
        let failures = self.failures()?;
        let first = failures.first.0;
        let last = failures.last.0;
        let since_ns = failures.since_ns.max(end.ledger.parts.back_ns?);
        let is_long = last.time >= failures.owed_ns.saturating_add(settle_ns) && last.time >= since_ns + settle_ns / 2;
        let before = end.ledger.service.of(Period::FaultFree).and(&end.ledger.service.of(Period::Faulty));
        // A system that never took a write, or never served a read, was probably set up wrongly.
        let was_read =
            |state: &DataItemState| state.of(Access::Read).last_success.is_some() || state.of(Access::Read).is_back;
        let must_be_served = match self.access {
            Access::Read => end.ledger.parts.all.values().any(was_read),
            Access::Write => matches!(self.part, DataItem::Requests(_)) || before.writes().succeeded > 0,
        };
        if !is_long || !must_be_served || !end.correct().iter().all(|node| failures.nodes.contains(node)) {
            return None;
        }

        let attempt_point = |(at, error): &(Moment, Option<String>), which: &str| {
            let error = error.as_ref().map_or(String::new(), |error| format!(": {error}"));
            CitedOp::find(OpRef::Line(at.index), format!("the {which} attempt{error}"))
        };
        let mut cited_ops =
            vec![CitedOp::find(OpRef::Line(served.index), "the last success"), super::heal_point(healed, end)];
        cited_ops.push(attempt_point(&failures.first, "first"));
        if first != last {
            cited_ops.push(attempt_point(&failures.last, "last"));
        }

        let sentence = format!(
            "{} in the {} after the heal, while the rest was served; {} failed{}",
            self.describe(),
            seconds(last.time - healed.time),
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

    /// Why the run can't pass, even without a witness. A probe may use a key once, and a kind of request may be tried
    /// once.
    pub(super) fn doubt(&self, end: &Ending<'_>) -> Option<String> {
        let is_rewritten =
            |rewrite: Moment| self.failures().is_some_and(|failures| failures.last.0.index > rewrite.index);
        let must_be_served =
            self.state.last_success(self.access).is_some() || end.ledger.parts.rewrite.is_some_and(is_rewritten);
        // Without the final rewrite of all keys, nobody has waited for a lease or repeated a write.
        let was_retried = self.access == Access::Read || end.ledger.parts.rewrite.is_some();
        (must_be_served && was_retried && !matches!(self.part, DataItem::Requests(_)))
            .then(|| format!("{} after the heal{}", self.describe(), self.errors()))
    }

    /// The line of the first failure.
    pub(super) fn first_failure_line(&self) -> u64 {
        self.failures().map_or(0, |failures| failures.first.0.index)
    }

    fn failures(&self) -> Option<&Failures> {
        self.state.of(self.access).failures.as_ref()
    }

    fn describe(&self) -> String {
        let part = self.part;
        match (part, self.access) {
            (DataItem::Requests(_), _) => format!("no {part} request succeeded"),
            (DataItem::Lock(_), _) => format!("nobody got {part}"),
            (_, Access::Read) => format!("no read of {part} succeeded"),
            (_, Access::Write) => format!("no write of {part} succeeded"),
        }
    }

    fn errors(&self) -> String {
        let errors = self.failures().map_or(&[][..], |failures| &failures.errors);
        if errors.is_empty() { String::new() } else { format!(" ({})", errors.join(", ")) }
    }
}
