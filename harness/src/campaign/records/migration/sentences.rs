//! Recovers typed state from the sentences of releases up to 0.5, which stored no other. The public functions that take
//! plain lines use it too.
//!
//! The phrases are copies on purpose: they have to keep matching what those releases wrote.

use serde::{Deserialize, Deserializer};
use temblor_checkers::steps::Details;

use crate::campaign::records::entry::{Entries, Entry};
use crate::campaign::records::line_state::{MarkReason, Replays, RetryState, Shrinking, TriageState};
use crate::campaign::records::record::Line;
use crate::runner::engine::cause::Signature;
use crate::systems::daemons::ASSERTIONS_HOLD;
use crate::systems::daemons::test_commands::TESTS_PASS;

// The phrases by which the state is recognized.
const NEVER_STARTED: &str = "the system never started";
const UNTRIED: &str = "not replayed yet; ";
const UNREPRODUCED: &str = "not reproduced in ";
const UNSHRUNK: &str = "not shrunk yet";
const UNFINISHED: &str = "shrinking stopped early";

/// The entries for lines that came without their state.
pub(crate) fn entries(lines: &[Line]) -> Entries {
    lines.iter().cloned().map(entry).collect()
}

/// A line with the state that its sentences show.
pub(crate) fn entry(line: Line) -> Entry {
    match line {
        Line::Triage(triage) => {
            let state = triage_state(&triage.unshrunk, triage.reproduced.is_some());
            Entry::triage(triage, state)
        }
        Line::Regression(regression) => {
            let state = retry_state(&regression.why);
            Entry::regression(regression, state)
        }
        Line::Run(mut run) => {
            // Since 0.6, each run that proves nothing has a reason.
            if run.reason().is_none()
                && run.proves_nothing()
                && let Some(reason) = mark_reason(&run.why)
            {
                run.reached.get_or_insert_default().reason = Some(reason);
            }
            Entry::plain(Line::Run(run))
        }
        line => Entry::plain(line),
    }
}

/// The reason behind the sentence of a run that proves nothing.
fn mark_reason(why: &str) -> Option<MarkReason> {
    match why {
        "a recording without faults" => Some(MarkReason::Recording),
        "clients sent no requests after the first fault" => Some(MarkReason::TooLate),
        _ if why.starts_with(NEVER_STARTED) => Some(MarkReason::NeverStarted),
        _ => None,
    }
}

/// The state behind the sentence of a retry.
fn retry_state(why: &str) -> RetryState {
    match why {
        "another shard runs it" => RetryState::OtherShard,
        _ if why.contains(NEVER_STARTED) => RetryState::NeverStarted,
        _ => RetryState::Other,
    }
}

/// The state of a failure with this note. `is_virtual` says whether virtual time has reproduced it.
pub(crate) fn triage_state(note: &str, is_virtual: bool) -> TriageState {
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
pub(crate) fn signature(property: &str, shape: &str, sentence: &str) -> Option<Signature> {
    match property {
        ASSERTIONS_HOLD => {
            let mut details = Details::default();
            details.is_unreachable = sentence.contains("\", which must be unreachable");
            Some(Signature::of(&details))
        }
        TESTS_PASS => Some(signature_of_test(without_case(shape, sentence))),
        _ => None,
    }
}

/// The error of a saved failure. If the name of a test's case looked like a quote or a status, release 0.5 stored the
/// wrong part of the sentence. The error is then taken from the sentence again.
pub(crate) fn error(property: &str, shape: &str, sentence: &str, stored: &str) -> String {
    if property == TESTS_PASS && signature_of_test(sentence).test_error() == stored {
        signature_of_test(without_case(shape, sentence)).test_error()
    } else {
        stored.to_owned()
    }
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
    let mut details = Details::default();
    details.is_before_faults = head.ends_with("without any fault");
    details.status = head.split(['(', ')']).find(is_status).map(str::to_owned);
    details.message = quote.map(|(_, message)| message.strip_suffix('"').unwrap_or(message).to_owned());
    Signature::of(&details)
}
