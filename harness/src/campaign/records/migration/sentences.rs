//! Recovers typed state from the sentences of releases up to 0.5, which stored no other. It is called only where a
//! file is opened.
//!
//! The phrases are copies on purpose: they have to keep matching what those releases wrote.

use serde::{Deserialize, Deserializer};
use temblor_checkers::steps::Details;

use crate::campaign::records::line_state::{MarkReason, Replays, RetryState, Shrinking, TriageState};
use crate::runner::engine::cause::Signature;
use crate::systems::daemons::ASSERTIONS_HOLD;
use crate::systems::daemons::test_commands::TESTS_PASS;

// The phrases by which the state is recognized.
const NEVER_STARTED: &str = "the system never started";
const UNTRIED: &str = "not replayed yet; ";
const UNREPRODUCED: &str = "not reproduced in ";
const UNSHRUNK: &str = "not shrunk yet";
const UNFINISHED: &str = "shrinking stopped early";

/// What the sentence of a saved failure shows, and its file may lack.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Recovered {
    /// The error, if release 0.5 stored a wrong one.
    pub error: Option<String>,
    /// The details by which a failed test or assertion is recognized in another run.
    pub signature: Option<Signature>,
}

impl Recovered {
    /// Reads a failure with this witness. `stored_error` is the error in its file.
    pub(crate) fn of(property: &str, shape: &str, sentence: &str, stored_error: Option<&str>) -> Self {
        let error = stored_error.and_then(|stored| corrected_error(property, shape, sentence, stored));
        Self { error, signature: signature(property, shape, sentence) }
    }
}

/// The reason behind the sentence of a run that proves nothing.
pub(super) fn mark_reason(why: &str) -> Option<MarkReason> {
    match why {
        "a recording without faults" => Some(MarkReason::Recording),
        "clients sent no requests after the first fault" => Some(MarkReason::TooLate),
        _ if why.starts_with(NEVER_STARTED) => Some(MarkReason::NeverStarted),
        _ => None,
    }
}

/// The state behind the sentence of a retry.
pub(super) fn retry_state(why: &str) -> RetryState {
    match why {
        "another shard runs it" => RetryState::OtherShard,
        _ if why.contains(NEVER_STARTED) => RetryState::NeverStarted,
        _ => RetryState::Other,
    }
}

/// The state of a failure with this note. `is_virtual` says whether virtual time has reproduced it.
pub(super) fn triage_state(note: &str, is_virtual: bool) -> TriageState {
    let without_situation = note.strip_suffix("; the first in its situation");
    let is_first_in_situation = without_situation.is_some();
    let note = without_situation.unwrap_or(note);
    let replays = if note.starts_with(UNTRIED) {
        Replays::Pending
    } else if note.starts_with(UNREPRODUCED) {
        Replays::Unreproduced
    } else if is_virtual {
        Replays::NotNeeded
    } else {
        Replays::Reproduced
    };
    let shrinking = if note.contains(UNFINISHED) {
        Shrinking::Unfinished
    } else if is_virtual || note.contains("shrunk to ") || note.contains("no smaller plan failed") {
        Shrinking::Finished
    } else if note.contains("has no virtual clock") || note.contains("it does not recur in virtual time") {
        Shrinking::NeedsProcesses
    } else if note.contains(UNSHRUNK) {
        Shrinking::Pending
    } else {
        Shrinking::Skipped
    };
    let shrinking_note = note.strip_prefix(UNTRIED).unwrap_or_default().to_owned();
    TriageState { replays, shrinking, shrinking_note, is_first_in_situation, ..TriageState::default() }
}

/// Reads the note on a failure, and replaces the phrases of the first releases.
pub(crate) fn read_note<'de, D: Deserializer<'de>>(from: D) -> Result<String, D::Error> {
    let earlier = [
        ("there was no time to try it again; ", UNTRIED),
        ("there was no time to shrink it further", UNFINISHED),
        ("there was no time to shrink it", UNSHRUNK),
        ("did not return in ", UNREPRODUCED),
    ];
    Ok(earlier.into_iter().fold(String::deserialize(from)?, |note, (old, new)| note.replace(old, new)))
}

/// The signature of a saved test failure or assertion, from the shape and the sentence of its witness.
fn signature(property: &str, shape: &str, sentence: &str) -> Option<Signature> {
    match property {
        ASSERTIONS_HOLD => {
            let details =
                Details { is_unreachable: sentence.contains("\", which must be unreachable"), ..Details::default() };
            Some(Signature::of(&details))
        }
        TESTS_PASS => Some(signature_of_test(without_case(shape, sentence))),
        _ => None,
    }
}

/// If the name of a test's case looked like a quote or a status, release 0.5 stored the wrong part of the sentence as
/// the error. The error is then taken from the sentence again.
fn corrected_error(property: &str, shape: &str, sentence: &str, stored: &str) -> Option<String> {
    let is_from_sentence = property == TESTS_PASS && signature_of_test(sentence).test_error() == stored;
    is_from_sentence.then(|| signature_of_test(without_case(shape, sentence)).test_error())
}

/// The sentence about a test without the name of its case. That name begins the sentence, and ends the shape.
fn without_case<'a>(shape: &str, sentence: &'a str) -> &'a str {
    let ends = sentence.match_indices(" of the test ").map(|(end, _)| end);
    let end_of_case = ends.filter(|end| shape.ends_with(&sentence[..*end])).last();
    &sentence[end_of_case.unwrap_or(0)..]
}

/// Parses a sentence such as `... of the test T failed (code 1) without any fault: "MESSAGE"`.
fn signature_of_test(sentence: &str) -> Signature {
    let quote = sentence.split_once(": \"");
    let head = quote.map_or(sentence, |(head, _)| head);
    let is_status = |part: &&str| part.starts_with("signal ") || part.starts_with("code ");
    let details = Details {
        is_before_faults: head.ends_with("without any fault"),
        status: head.split(['(', ')']).find(is_status).map(str::to_owned),
        message: quote.map(|(_, message)| message.strip_suffix('"').unwrap_or(message).to_owned()),
        ..Details::default()
    };
    Signature::of(&details)
}
