//! The keys, locks and logs that stay without service after the heal, while the rest of the system is back.

use crate::ledger::attempts::{Access, Part};
use crate::ledger::faults::Moment;
use crate::ledger::parts::{Failures, PartState};
use crate::ledger::service::Period;
use crate::proof::{OpRef, Point, Proof};
use crate::property::Ending;
use crate::text::seconds;

/// A part that clients asked for after the heal, always in vain.
pub(super) struct Unserved<'a> {
    part: &'a Part,
    state: &'a PartState,
    access: Access,
}

/// All of them, unless the whole system is away.
pub(super) fn unserved<'a>(end: &Ending<'a>) -> impl Iterator<Item = Unserved<'a>> {
    let parts = &end.ledger.parts;
    let each = parts.all.iter().filter(|_| parts.back_ns.is_some());
    let each =
        each.flat_map(|(part, state)| [Access::Read, Access::Write].map(|access| Unserved { part, state, access }));
    each.filter(|it| it.state.of(it.access).was_tried && !it.state.of(it.access).is_back)
}

impl Unserved<'_> {
    /// The proof that it is gone: it was served before, and every correct node has refused it for longer than the time to settle.
    pub(super) fn proof(&self, healed: Moment, settle_ns: u64, end: &Ending<'_>) -> Option<Proof> {
        let (served, failures) = (self.state.last_success(self.access)?, self.failures()?);
        let (first, last) = (failures.first.0, failures.last.0);
        let since_ns = failures.since_ns.max(end.ledger.parts.back_ns?);
        let is_long = last.time >= failures.owed_ns.saturating_add(settle_ns) && last.time >= since_ns + settle_ns / 2;
        let before = end.ledger.service.of(Period::Calm).and(&end.ledger.service.of(Period::Faulty));
        // A system that never took a write, or never served a read, was probably set up wrongly.
        let was_read =
            |state: &PartState| state.of(Access::Read).last_success.is_some() || state.of(Access::Read).is_back;
        let is_owed = match self.access {
            Access::Read => end.ledger.parts.all.values().any(was_read),
            Access::Write => matches!(self.part, Part::Requests(_)) || before.writes().succeeded > 0,
        };
        if !is_long || !is_owed || !end.correct().iter().all(|node| failures.nodes.contains(node)) {
            return None;
        }
        let attempt = |(at, error): &(Moment, Option<String>), which: &str| {
            let error = error.as_ref().map_or(String::new(), |error| format!(": {error}"));
            Point::find(OpRef::Line(at.index), format!("the {which} attempt{error}"))
        };
        let mut points = vec![Point::find(OpRef::Line(served.index), "the last success"), super::heal(healed, end)];
        points.push(attempt(&failures.first, "first"));
        points.extend((first != last).then(|| attempt(&failures.last, "last")));
        let sentence = format!(
            "{} in the {} after the heal, while the rest was served; {} failed{}",
            self.in_words(),
            seconds(last.time - healed.time),
            if failures.count == 1 { "1 attempt".to_owned() } else { format!("{} attempts", failures.count) },
            self.errors(),
        );
        let shape = match (self.part, self.access) {
            (Part::Requests(_), _) => "unserved",
            (_, Access::Read) => "unreadable",
            (_, Access::Write) => "unwritable",
        };
        Some(Proof {
            sentence,
            points,
            nodes: end.processes.to_vec(),
            messages: Vec::new(),
            shape,
            consequence_of: None,
        })
    }

    /// Why the run can't be clean, even without a proof. A probe may use a key once, and a kind of request may be tried once.
    pub(super) fn doubt(&self, end: &Ending<'_>) -> Option<String> {
        let is_rewritten = |rewrite: Moment| self.failures().is_some_and(|of| of.last.0.index > rewrite.index);
        let is_owed =
            self.state.last_success(self.access).is_some() || end.ledger.parts.rewrite.is_some_and(is_rewritten);
        // Without that phase, nobody has waited for a lease or repeated a write.
        let was_pursued = self.access == Access::Read || end.ledger.parts.rewrite.is_some();
        (is_owed && was_pursued && !matches!(self.part, Part::Requests(_)))
            .then(|| format!("{} after the heal{}", self.in_words(), self.errors()))
    }

    /// The line of the first failure.
    pub(super) fn began(&self) -> u64 {
        self.failures().map_or(0, |failures| failures.first.0.index)
    }

    fn failures(&self) -> Option<&Failures> {
        self.state.of(self.access).failures.as_ref()
    }

    fn in_words(&self) -> String {
        let part = self.part;
        match (part, self.access) {
            (Part::Requests(_), _) => format!("no {part} request succeeded"),
            (Part::Lock(_), _) => format!("nobody got {part}"),
            (_, Access::Read) => format!("no read of {part} succeeded"),
            (_, Access::Write) => format!("no write of {part} succeeded"),
        }
    }

    fn errors(&self) -> String {
        let errors = self.failures().map_or(&[][..], |failures| &failures.errors);
        if errors.is_empty() { String::new() } else { format!(" ({})", errors.join(", ")) }
    }
}
