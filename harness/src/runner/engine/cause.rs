//! Decides whether two violations are the same failure, so that commands can group runs and recognise a bug again.
//!
//! A [`Cause`] keeps the parts of a violation that stay the same between runs. Crashes and failed tests differ by their
//! own message, with its data masked, and all others by property and shape.
//!
//! Some properties have rules of their own: `survives` (no node crashes or logs a forbidden line), [`copies::PROPERTY`]
//! (replicas end up equal), and those in [`SERVICE_PROPERTIES`] (the system keeps serving).
//!
//! For example, a panic may have the property `survives`, the shape `exit` and the error `MESSAGE, raised in LOCATION`.
//! The cause of a regression may have been saved by an earlier release of temblor.

mod masking;

use std::cmp::Reverse;
use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use temblor_checkers::copies;
use temblor_checkers::status::ProcessStatus;
use temblor_checkers::steps::Details;

pub(crate) use self::masking::wording;
use self::masking::{differ_only_in_numbers, without_data};
use crate::runner::expected::{SERVICE_PROPERTIES, sort};
use crate::runner::trial::Failure;
use crate::store::crashes::{Crash, crash_behind, is_crash};
use crate::store::error_line::SEGFAULT;
use crate::store::ranking::{Violation, is_outage, violations};
use crate::store::record::RunRecord;
use crate::systems::System;
use crate::systems::daemons::ASSERTIONS_HOLD;
use crate::systems::daemons::test_commands::TESTS_PASS;

/// The properties whose witnesses report what the program itself said or did.
const WITH_SIGNATURE: [&str; 3] = [TESTS_PASS, ASSERTIONS_HOLD, "survives"];
/// The properties whose shapes name a test or an assertion, so that another shape is another failure.
const NAMED_BY_SHAPE: [&str; 2] = [TESTS_PASS, ASSERTIONS_HOLD];
/// How many words of a test's message are compared. A witness cuts the message at a place that depends on the length
/// of its numbers.
const TEST_WORDS: usize = 12;
/// What a process logs within this time after a forbidden line, and its exit, belong to the same crash, in ns.
const SAME_CRASH_NS: u64 = 3_000_000_000;

/// Separates the error of a crash from its location in the source code. Regressions store both as one text.
const LOCATION_SEPARATOR: &str = ", raised in ";

/// One failure of a run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Cause {
    pub property: String,
    pub shape: String,
    /// The sentence of the witness, with the program's own error.
    pub sentence: String,
    /// For a crash or a test: that error without numbers and ids. For replicas: the fields in which they differ.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    /// For a test, an assertion or a program that has failed, if its witness is known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub signature: Option<Signature>,
}

/// The details of a witness that stay the same when its failure returns in another run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Signature {
    /// Whether a test failed before any fault.
    pub is_before_faults: bool,
    /// Whether an assertion marks a place that must never be reached.
    pub is_unreachable: bool,
    /// The exit status, if it says more than the message does.
    pub status: Option<String>,
    /// The program's message without numbers, ids, lists, maps and folders.
    pub message: String,
}

impl Signature {
    pub(crate) fn of(details: &Details) -> Self {
        // The exit code of a test runner may count its failed cases, so it only matters without a message.
        let status = details.status.clone().filter(|status| match ProcessStatus::parse(status) {
            ProcessStatus::Signal(_) => true,
            ProcessStatus::Code(_) => details.message.is_none(),
            _ => false,
        });

        // Saved regressions are named by a hash of the masked message, which ended in a quotation mark when they were
        // saved. Append one, so that the names stay the same.
        let message = details.message.as_ref().map_or(String::new(), |message| format!("{message}\""));
        Self {
            is_before_faults: details.is_before_faults,
            is_unreachable: details.is_unreachable,
            status,
            message: without_data(&message, "[{", "]}"),
        }
    }

    /// The error of a failed test: its status and the beginning of its message.
    pub(crate) fn test_error(&self) -> String {
        let words = self.message.trim_end_matches(['"', '.']).split_whitespace().take(TEST_WORDS);
        Vec::from_iter(self.status.as_deref().into_iter().chain(words)).join(" ")
    }
}

/// How a violation compares with a known failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Likeness {
    Different,
    /// The same property broke in another shape, and no error tells the two apart. On real processes, the shape depends
    /// on timing.
    Similar,
    Same,
}

impl Cause {
    /// A failure of which only the property and the shape are known.
    pub(crate) fn of_failure(failure: &Failure) -> Self {
        Self { property: failure.property.clone(), shape: failure.shape.clone(), ..Self::default() }
    }

    /// The cause of a violation of this run.
    pub(crate) fn of(violation: Violation<'_>, run: &RunRecord) -> Self {
        Self::new(violation, crash(violation, run).as_ref())
    }

    fn new((judged, witness): Violation<'_>, crash: Option<&Crash>) -> Self {
        let property = judged.property.clone();
        let details = &witness.details;
        let signature = Signature::of(details);

        // `without_data` masks numbers, ids, folders, and whatever stands between the given brackets.
        let error = match crash {
            Some(Crash { error: Some(error), place: Some(place), .. }) => {
                Some(format!("{}{LOCATION_SEPARATOR}{place}", without_data(error, "[", "]")))
            }
            Some(Crash { error: Some(error), .. }) => Some(without_data(error, "[", "]")),
            Some(Crash { status: Some(status), .. }) => Some(format!("no message, {status}")),
            Some(_) => Some(format!("no message, {}", witness.shape)),
            // Replicas that differ in other fields are another failure.
            None if property == copies::PROPERTY => details.message.as_deref().map(fields_without_data),
            None => (property == TESTS_PASS).then(|| signature.test_error()),
        };

        let mut sentence = crash.map_or(witness.sentence.clone(), |crash| crash.in_sentence(&witness.sentence));
        if let Some(place) = crash.and_then(|crash| crash.place.as_ref()).filter(|place| !sentence.contains(*place)) {
            sentence = format!("{sentence} (in {place})");
        }

        let signature = WITH_SIGNATURE.contains(&&*property).then_some(signature);
        Self { property, shape: witness.shape.clone(), sentence, error, signature }
    }

    /// The error of this failure, if it is a crash. One crash can break several properties, in several shapes.
    pub(crate) fn crash_error(&self) -> Option<&str> {
        if is_crash(&self.property, &self.shape) { self.error.as_deref() } else { None }
    }

    /// Compares a violation of another run with this failure. Every command uses this to see if a failure has returned.
    pub(crate) fn compare(&self, new: &Self) -> Likeness {
        if let (Some(known_error), Some(new_error)) = (self.crash_error(), new.crash_error()) {
            return compare_crashes(known_error, new_error);
        }
        if self.property != new.property {
            return Likeness::Different;
        }

        // For replicas, one common field is enough to be similar. Which fields a bug leaves different, and whether a
        // replica gets stuck over it, depends on the requests that came after it.
        if self.property == copies::PROPERTY && self.shares_a_field(new) {
            let is_identical = self.shape == new.shape && self.error == new.error;
            return if is_identical { Likeness::Same } else { Likeness::Similar };
        }

        // A missing error matches any: earlier releases saved none, and runs in memory have no logs to read one from.
        let has_other_error = self.error.is_some() && new.error.is_some() && !self.has_error_of(new);
        if has_other_error || is_crash(&self.property, &self.shape) != is_crash(&new.property, &new.shape) {
            return Likeness::Different;
        }

        let shapes_match = self.shape == new.shape
            || has_random_shape(&self.property)
            || without_suite(&new.property, &new.shape).as_ref() == Some(&self.shape);
        if !shapes_match && NAMED_BY_SHAPE.contains(&&*self.property) {
            return Likeness::Different;
        }
        if shapes_match && self.has_signature_of(new) { Likeness::Same } else { Likeness::Similar }
    }

    /// Whether both have the same error apart from its location, or both have none.
    fn has_error_of(&self, other: &Self) -> bool {
        match (&self.error, &other.error) {
            // For replicas, the error lists the names of fields, which must not be taken for hexadecimal numbers.
            (Some(error), Some(other)) if self.property != copies::PROPERTY => {
                differ_only_in_numbers(split_location(error).0, split_location(other).0)
            }
            (error, other) => error == other,
        }
    }

    /// Whether two failures of replicas have a differing field in common.
    fn shares_a_field(&self, other: &Self) -> bool {
        let (Some(fields), Some(other_fields)) = (&self.error, &other.error) else { return false };
        fields.split(' ').any(|field| other_fields.split(' ').any(|other| other == field))
    }

    /// Whether the signatures agree, as far as both are known.
    fn has_signature_of(&self, new: &Self) -> bool {
        let (Some(known), Some(new)) = (&self.signature, &new.signature) else { return true };
        // If there is an `error`, `compare` has checked it already. The full messages are then not compared, because
        // witnesses cut them at different places.
        if self.error.is_some() { known.is_before_faults == new.is_before_faults } else { known == new }
    }

    /// The violation among these, of this run, that is most like this failure; `None` if all are different.
    pub(crate) fn find_in(&self, violations: &[Violation<'_>], run: &RunRecord) -> Option<(Self, Likeness)> {
        let causes = violations.iter().map(|violation| Self::of(*violation, run));
        let best = causes.min_by_key(|new| Reverse(self.compare(new)))?;
        let likeness = self.compare(&best);
        (likeness > Likeness::Different).then_some((best, likeness))
    }

    /// Whether reports list both as one failure. Unlike `compare`, this ignores signatures, and a missing error only
    /// matches a missing one.
    pub(crate) fn is_same_failure(&self, other: &Self) -> bool {
        let unsigned = Self { signature: None, ..self.clone() };
        self.has_error_of(other) && unsigned.compare(other) == Likeness::Same
    }
}

/// Whether one bug gives violations of this property in any shape. A lost write looks stale or out of order, depending
/// on the requests that follow it.
pub(crate) fn has_random_shape(property: &str) -> bool {
    property == "linearizable"
}

/// Compares the errors of two crashes. That of a segfault is [`SEGFAULT`], followed by the function if it is known.
fn compare_crashes(known: &str, new: &str) -> Likeness {
    if known == new {
        return Likeness::Same;
    }

    if known.starts_with(SEGFAULT) && new.starts_with(SEGFAULT) {
        // A segfault that was saved without a function matches any. Others are similar, because a corrupt heap shows
        // in another function each time.
        return if known == SEGFAULT { Likeness::Same } else { Likeness::Similar };
    }
    compare_locations(known, new)
}

/// Compares the errors of two crashes that differ, perhaps only in their locations.
fn compare_locations(error: &str, other: &str) -> Likeness {
    match (split_location(error), split_location(other)) {
        ((message, _), (other, _)) if !differ_only_in_numbers(message, other) => Likeness::Different,
        // Two locations in one Rust file are similar, because lines move as a file is edited.
        ((_, Some(place)), (_, Some(other))) => match (place.split_once(".rs:"), other.split_once(".rs:")) {
            (Some((file, _)), Some((other, _))) if file == other => Likeness::Similar,
            _ => Likeness::Different,
        },
        // Earlier releases saved no locations, and a log may lack its backtrace.
        _ => Likeness::Same,
    }
}

fn split_location(error: &str) -> (&str, Option<&str>) {
    error.rsplit_once(LOCATION_SEPARATOR).map_or((error, None), |(message, place)| (message, Some(place)))
}

/// The fields in which replicas differ, each once, and without digits: a field may be named after a key.
fn fields_without_data(fields: &str) -> String {
    let names = BTreeSet::from_iter(fields.split(' ').map(|field| field.replace(|c: char| c.is_ascii_digit(), "")));
    Vec::from_iter(names).join(" ")
}

/// The crash behind a violation, if any, with the error from its node's logs.
fn crash(violation: Violation<'_>, run: &RunRecord) -> Option<Crash> {
    crash_behind(violation, run.path(), || run.events().ok())
}

/// The failures among the ranked violations of a run: the first one, each other crash, and the first anomaly.
pub(crate) fn causes(violations: &[Violation<'_>], run: &RunRecord) -> Vec<Cause> {
    let mut causes = Vec::<Cause>::new();
    let mut crashes_so_far: Vec<(&Option<String>, Crash)> = Vec::new();
    for (judged, witness) in violations.iter().copied() {
        let crash = crash((judged, witness), run);
        let is_separate = crash.as_ref().is_some_and(|crash| {
            let earlier = crashes_so_far.iter().filter(|(node, _)| **node == witness.node).map(|(_, earlier)| earlier);
            is_separate_crash(&judged.property, crash, earlier)
        });
        let cause = Cause::new((judged, witness), crash.as_ref());
        if causes.is_empty() || is_separate && !causes.iter().any(|known| known.is_same_failure(&cause)) {
            causes.push(cause);
        }
        crashes_so_far.extend(crash.map(|crash| (&witness.node, crash)));
    }

    // A crash can end the service before it counts as a violation itself. So if the first cause is a loss of service
    // and crashes follow, keep only those, unless the first cause is itself a crash in which a process exited.
    let has_first_exited = crashes_so_far.first().is_some_and(|(_, crash)| crash.status.is_some());
    if causes.len() > 1
        && SERVICE_PROPERTIES.contains(&&*causes[0].property)
        && !(causes[0].crash_error().is_some() && has_first_exited)
    {
        causes.remove(0);
    }

    // If all causes so far are outages (crashes, or a lack of service), add the first case of wrong or lost data.
    if causes.iter().all(|cause| is_outage(&cause.property)) {
        let anomaly = violations.iter().find(|violation| is_anomaly(**violation, run));
        causes.extend(anomaly.map(|violation| Cause::of(*violation, run)));
    }
    causes
}

/// Whether a crash is a failure of its own, given the `earlier` crashes of the same node.
fn is_separate_crash<'a>(property: &str, crash: &Crash, mut earlier: impl Iterator<Item = &'a Crash>) -> bool {
    if property == "survives" {
        return !earlier.any(|known| {
            known.start_index == crash.start_index && known.time_ns.abs_diff(crash.time_ns) < SAME_CRASH_NS
        });
    }

    // The node must have exited with an error. One that only hangs may be waiting for another that has crashed.
    crash.status.is_some() && crash.error.is_some() && earlier.next().is_none()
}

/// Whether a violation is about wrong or lost data, which a node that is merely down would not cause.
fn is_anomaly((judged, witness): Violation<'_>, run: &RunRecord) -> bool {
    let property = judged.property.as_str();
    // A node that is down can fail a test, or leave a replica stuck or missing. It can't make replicas diverge.
    let may_need_all_nodes = property == TESTS_PASS || property == copies::PROPERTY && witness.shape != "diverged";
    let is_explained_by_down_nodes = run.verdict.down.properties.contains(&judged.property);
    !is_outage(property)
        && !SERVICE_PROPERTIES.contains(&property)
        && !may_need_all_nodes
        && witness.consequence_of.is_none()
        && !is_explained_by_down_nodes
}

/// The failures of a whole run, without those that the user expects.
pub(crate) fn causes_in(run: &RunRecord, system: &System) -> Vec<Cause> {
    causes(&sort(&system.expected_failures(), &run.verdict, run.path()).others, run)
}

/// The failure that commands take from a run: the first one that the user does not expect, or else the first.
pub(crate) fn main_cause(run: &RunRecord, system: &System) -> Option<Cause> {
    let unexpected = sort(&system.expected_failures(), &run.verdict, run.path()).others;
    Some(Cause::of(unexpected.into_iter().chain(violations(run.verdict())).next()?, run))
}

/// The shape of a failed test case as earlier releases wrote it: `test: [suite] case` becomes `test: case`.
pub(crate) fn without_suite(property: &str, shape: &str) -> Option<String> {
    if property != TESTS_PASS {
        return None;
    }
    let (test, rest) = shape.split_once(": [")?;
    Some(format!("{test}: {}", rest.split_once("] ")?.1))
}

#[cfg(test)]
mod tests;
