//! Recovers the typed reasons of a plain [`Verdict`] from its sentences, for stored files and for the predicates of
//! earlier releases.
//!
//! The phrases are copies on purpose: they have to keep matching what earlier releases wrote. If a sentence is
//! reworded, add its new form here.

use crate::reason::Reason;
use crate::verdict::{Outcome, Verdict};

const NEVER_STARTED: &str = "the system never started";
const HARDLY_TESTED: [&str; 2] = ["the run was hardly tested", "the run tested almost nothing"];
const NO_FAULT: &str = "no fault of the plan had an effect";
const NO_EFFECT: &str = "was requested but had no effect";
const IS_UNKNOWN: &str = " is unknown: ";
const FAULTS_MISSED_TESTS: [&str; 2] = ["no test used a server", "no fault that had an effect"];
const CUT_SHORT: [&str; 2] = ["the history is cut short", "the run was interrupted"];

impl Verdict {
    /// The reasons of a verdict that was read from a file, recovered from its sentences. For a history at hand, use
    /// [`TypedVerdict::reasons`](crate::steps::TypedVerdict::reasons).
    pub fn parse_reasons(&self) -> Vec<Reason> {
        let has_faults = !self.counts.bites.is_empty();
        match &self.outcome {
            Outcome::Clean | Outcome::Violation => Vec::new(),
            Outcome::Nothing(sentence) => vec![parse_nothing(sentence)],
            Outcome::Inconclusive(sentences) => {
                sentences.iter().map(|sentence| parse_inconclusive(sentence, has_faults)).collect()
            }
        }
    }

    /// Whether the run is inconclusive only because too few requests were answered, or because none of its faults had
    /// an effect.
    #[deprecated(note = "use `TypedVerdict::reasons`")]
    pub fn is_hardly_tested(&self) -> bool {
        self.is_inconclusive_only_by(is_hardly_tested)
    }

    /// Whether a node ended, or ran out of time, before the system was ever ready.
    #[deprecated(note = "use `TypedVerdict::reasons`")]
    pub fn never_started(&self) -> bool {
        matches!(self.parse_reasons()[..], [Reason::NeverStarted { .. }])
    }

    /// Whether a requested fault had no effect, in a run without a violation.
    #[deprecated(note = "use `TypedVerdict::reasons`")]
    pub fn misses_a_fault(&self) -> bool {
        self.parse_reasons().iter().any(|reason| matches!(reason, Reason::NoEffect { .. }))
    }

    /// The requested faults that had no effect, if nothing but these and too few answers make the run inconclusive.
    #[deprecated(note = "use `TypedVerdict::reasons`")]
    pub fn only_misses(&self) -> Option<Vec<&str>> {
        let Outcome::Inconclusive(sentences) = &self.outcome else { return None };
        let others = sentences.iter().filter(|sentence| after_hardly_tested(sentence).is_none());
        others.map(|sentence| Some(missed_fault(sentence)?.0)).collect()
    }

    /// Whether the run is inconclusive only because faults had no effect.
    #[deprecated(note = "use `TypedVerdict::reasons`")]
    pub fn only_lacks_effects(&self) -> bool {
        self.is_inconclusive_only_by(|reason| {
            matches!(reason, Reason::NoFaultHadEffect { .. } | Reason::NoEffect { .. })
        })
    }

    /// Whether the run is inconclusive only because it tested too little: it lacks answers, effects of faults, or a
    /// kind of request that a property needs.
    #[deprecated(note = "use `TypedVerdict::reasons`")]
    pub fn only_lacks_coverage(&self) -> bool {
        self.is_inconclusive_only_by(|reason| {
            is_hardly_tested(reason) || matches!(reason, Reason::NoEffect { .. } | Reason::NoEvents { .. })
        })
    }

    /// Whether too few requests were answered, or no fault of the plan had an effect, whatever else is wrong.
    #[deprecated(note = "use `TypedVerdict::reasons`")]
    pub fn tested_little(&self) -> bool {
        let has_no_faults = self.counts.bites.is_empty();
        let shows_it =
            |reason: &Reason| is_hardly_tested(reason) || has_no_faults && matches!(reason, Reason::NoEffect { .. });
        self.parse_reasons().iter().any(shows_it)
    }

    fn is_inconclusive_only_by(&self, is_allowed: fn(&Reason) -> bool) -> bool {
        matches!(self.outcome, Outcome::Inconclusive(_)) && self.parse_reasons().iter().all(is_allowed)
    }
}

fn is_hardly_tested(reason: &Reason) -> bool {
    matches!(
        reason,
        Reason::TooFewAnswers { .. }
            | Reason::NoFaultHadEffect { .. }
            | Reason::FaultsMissedTests { .. }
            | Reason::HiddenByFaults { .. }
    )
}

fn parse_nothing(sentence: &str) -> Reason {
    if let Some(rest) = sentence.strip_prefix(NEVER_STARTED) {
        return Reason::NeverStarted { why: after_colon(rest).to_owned() };
    }
    let why = sentence.to_owned();
    if sentence.contains(" before any fault, so the set-up is wrong") {
        Reason::WrongSetUp { why }
    } else {
        Reason::NothingHappened { why }
    }
}

fn parse_inconclusive(sentence: &str, has_faults: bool) -> Reason {
    if let Some(rest) = after_hardly_tested(sentence) {
        return parse_hardly_tested(after_colon(rest));
    }
    if let Some((fault, rest)) = missed_fault(sentence) {
        return Reason::NoEffect { fault: fault.to_owned(), why: in_parentheses(rest) };
    }
    if CUT_SHORT.iter().any(|phrase| sentence.starts_with(phrase)) {
        return Reason::CutShort { why: sentence.to_owned() };
    }
    let Some((property, why)) = unknown_property(sentence) else {
        return Reason::Unresolved { why: sentence.to_owned() };
    };
    let lacks_requests = why.starts_with("the history has no `") && why.ends_with(" requests");
    // Without a fault to explain them, missing deliveries and replies may hide a bug.
    let lacks_deliveries = has_faults && why.ends_with("no node reported `deliver`");
    if lacks_requests || lacks_deliveries {
        Reason::NoEvents { property, why }
    } else if has_faults && why.ends_with("dequeues without a reply may have taken the rest") {
        Reason::HiddenByFaults { property, why }
    } else {
        Reason::Unknown { property, why }
    }
}

/// The rest of a sentence that calls the run hardly tested.
fn after_hardly_tested(sentence: &str) -> Option<&str> {
    HARDLY_TESTED.iter().find_map(|phrase| sentence.strip_prefix(phrase))
}

/// Parses what follows "the run was hardly tested: ".
fn parse_hardly_tested(rest: &str) -> Reason {
    if let Some(rest) = rest.strip_prefix(NO_FAULT) {
        Reason::NoFaultHadEffect { why: in_parentheses(rest) }
    } else if let Some((property, why)) = unknown_property(rest) {
        Reason::HiddenByFaults { property, why }
    } else if FAULTS_MISSED_TESTS.iter().any(|phrase| rest.starts_with(phrase)) {
        Reason::FaultsMissedTests { why: rest.to_owned() }
    } else {
        Reason::TooFewAnswers { why: rest.to_owned() }
    }
}

/// The requested fault that had no effect according to a sentence, and the rest of the sentence.
fn missed_fault(sentence: &str) -> Option<(&str, &str)> {
    let (fault, rest) = sentence.strip_prefix('`')?.split_once("` ")?;
    Some((fault, rest.strip_prefix(NO_EFFECT)?))
}

/// The property and the cause in "PROPERTY is unknown: CAUSE".
fn unknown_property(sentence: &str) -> Option<(String, String)> {
    let (property, why) = sentence.split_once(IS_UNKNOWN)?;
    Some((property.to_owned(), why.to_owned()))
}

fn after_colon(text: &str) -> &str {
    text.strip_prefix(": ").unwrap_or(text)
}

fn in_parentheses(text: &str) -> String {
    text.strip_prefix(" (").and_then(|text| text.strip_suffix(')')).unwrap_or(text).to_owned()
}
