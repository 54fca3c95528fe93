//! The causes of violations. Crashes and tests differ by their own message, and all others by property and shape.

use std::cmp::Reverse;
use std::path::Path;

use serde::{Deserialize, Serialize};
use temblor_checkers::verdict::Verdict;

use crate::host::pattern::template;
use crate::runner::execution::Execution;
use crate::runner::expected::{OF_SERVICE, sort};
use crate::runner::trial::Failure;
use crate::store::crashes::{Crash, Crashes, is_crash};
use crate::store::ranking::{Violation, violations};
use crate::systems::System;
use crate::systems::daemons::ASSERTIONS_HOLD;
use crate::systems::daemons::test_commands::TESTS_PASS;

/// The properties whose shapes say little, and whose sentences quote the program.
const QUOTING: [&str; 2] = [TESTS_PASS, "survives"];
/// The properties whose shapes name a test or an assertion, so that another shape is another failure.
const NAMING: [&str; 2] = [TESTS_PASS, ASSERTIONS_HOLD];
/// How much a sentence quotes, in characters.
const QUOTED: usize = 200;
/// So many words of a test's message count. Its witness cuts it at a place that depends on the length of its numbers.
const TEST_WORDS: usize = 12;
/// What a process logs so soon after a forbidden line, and its exit, belong to the same crash, in ns.
const DYING_NS: u64 = 3_000_000_000;

/// One failure of a run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Cause {
    pub property: String,
    pub shape: String,
    /// The sentence of the witness, with the program's own error.
    pub sentence: String,
    /// For a crash or a test: that error without numbers and ids.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

/// How a violation compares with a known failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Likeness {
    Different,
    /// It breaks the same property in another way, and no error tells the two apart. In real time that is a matter of chance.
    Similar,
    Same,
}

impl Cause {
    /// A failure of which only the property and the shape are known.
    pub(crate) fn of_failure(failure: &Failure) -> Self {
        Self { property: failure.property.clone(), shape: failure.shape.clone(), ..Self::default() }
    }

    /// That of a violation of the run in this folder.
    pub(crate) fn of(violation: Violation<'_>, run: &Path) -> Self {
        Self::new(violation, Crashes::of(run).behind(violation).as_ref())
    }

    fn new((of, witness): Violation<'_>, crash: Option<&Crash>) -> Self {
        let mut sentence = witness.sentence.clone();
        let error = match crash {
            Some(Crash { error: Some(error), .. }) => Some(without_data(error, "[", "]")),
            Some(Crash { status: Some(status), .. }) => Some(format!("no message, {status}")),
            Some(_) => Some(format!("no message, {}", witness.shape)),
            None => (of.property == TESTS_PASS).then(|| {
                let (_, status, message) = gist(&sentence);
                let words = message.trim_end_matches(['"', '.']).split_whitespace().take(TEST_WORDS);
                Vec::from_iter(status.into_iter().chain(words)).join(" ")
            }),
        };
        if let Some(error) = crash.and_then(|crash| crash.error_beyond(&sentence)) {
            let title = if sentence.contains('"') { "; its error" } else { "" };
            sentence = format!("{sentence}{title}: \"{error}\"");
        }
        Self { property: of.property.clone(), shape: witness.shape.clone(), sentence, error }
    }

    /// Its error, if it is a crash. One crash can break several properties, in several shapes.
    pub(crate) fn crash(&self) -> Option<&str> {
        self.error.as_deref().filter(|_| is_crash(&self.property, &self.shape))
    }

    /// Compares a violation of another run with this failure. Every command decides by this whether a failure has returned.
    pub(crate) fn compare(&self, now: &Self) -> Likeness {
        if let (Some(error), Some(its)) = (self.crash(), now.crash()) {
            return if error == its { Likeness::Same } else { Likeness::Different };
        }
        // Earlier releases saved no errors, and runs in memory have no logs to read one from.
        let has_other_error = self.error.is_some() && now.error.is_some() && self.error != now.error;
        let has_shape =
            self.shape == now.shape || without_suite(&now.property, &now.shape).as_ref() == Some(&self.shape);
        if self.property != now.property
            || has_other_error
            || is_crash(&self.property, &self.shape) != is_crash(&now.property, &now.shape)
            || NAMING.contains(&&*self.property) && !has_shape
        {
            return Likeness::Different;
        }
        if has_shape && self.quotes_the_same(now) { Likeness::Same } else { Likeness::Similar }
    }

    fn quotes_the_same(&self, now: &Self) -> bool {
        if !QUOTING.contains(&&*self.property) || self.sentence.is_empty() || now.sentence.is_empty() {
            return true;
        }
        let then = gist(&self.sentence);
        let now = gist(&now.sentence);
        // A test's error has been compared already, without the end that its witness may have cut.
        if self.error.is_some() { then.0 == now.0 } else { then == now }
    }

    /// The violation among these, of the run in this folder, that is most like this failure; `None` if all are different.
    pub(crate) fn find_in(&self, violations: &[Violation<'_>], run: &Path) -> Option<(Self, Likeness)> {
        let crashes = Crashes::of(run);
        let causes = violations.iter().map(|violation| Self::new(*violation, crashes.behind(*violation).as_ref()));
        let best = causes.min_by_key(|now| Reverse(self.compare(now)))?;
        let likeness = self.compare(&best);
        (likeness > Likeness::Different).then_some((best, likeness))
    }

    /// Whether both are listed as one failure, whatever their sentences say.
    pub(crate) fn is(&self, other: &Self) -> bool {
        let unworded = Self { sentence: String::new(), ..self.clone() };
        self.error == other.error && unworded.compare(other) == Likeness::Same
    }
}

/// The failures among the ranked violations of the run in this folder: the first one, and each other crash.
pub(crate) fn causes(violations: &[Violation<'_>], run: &Path) -> Vec<Cause> {
    let (crashes, mut all) = (Crashes::of(run), Vec::<Cause>::new());
    let mut seen: Vec<(&Option<String>, Crash)> = Vec::new();
    for (of, witness) in violations.iter().copied() {
        let crash = crashes.behind((of, witness));
        let is_further = crash.as_ref().is_some_and(|crash| {
            let mut earlier = seen.iter().filter(|(node, _)| **node == witness.node).map(|(_, earlier)| earlier);
            match &*of.property {
                "survives" => !earlier.any(|of| of.life == crash.life && of.time_ns.abs_diff(crash.time_ns) < DYING_NS),
                // A node that only waits may wait for the one that has crashed.
                _ => crash.status.is_some() && crash.error.is_some() && earlier.next().is_none(),
            }
        });
        let cause = Cause::new((of, witness), crash.as_ref());
        if all.is_empty() || is_further && !all.iter().any(|known| known.is(&cause)) {
            all.push(cause);
        }
        seen.extend(crash.map(|crash| (&witness.node, crash)));
    }
    // Without the node that has crashed, the service may be gone before the crash counts as a violation.
    let has_ended = seen.first().is_some_and(|(_, crash)| crash.status.is_some());
    if all.len() > 1 && OF_SERVICE.contains(&&*all[0].property) && !(all[0].crash().is_some() && has_ended) {
        all.remove(0);
    }
    all
}

/// The same for a whole run, without the failures that are expected.
pub(crate) fn causes_in(Execution { verdict, folder, .. }: &Execution, system: &System) -> Vec<Cause> {
    causes(&sort(&system.expected_failures(), verdict, folder.path()).others, folder.path())
}

/// The failure that commands take from the run in this folder: the first one that the user does not expect, or else the first.
pub(crate) fn main_cause(verdict: &Verdict, system: &System, run: &Path) -> Option<Cause> {
    let unexpected = sort(&system.expected_failures(), verdict, run).others;
    Some(Cause::of(unexpected.into_iter().chain(violations(verdict)).next()?, run))
}

/// Its shape, and the same without the name of a suite.
pub(crate) fn shapes((of, witness): Violation<'_>) -> Vec<String> {
    [witness.shape.clone()].into_iter().chain(without_suite(&of.property, &witness.shape)).collect()
}

/// The shape of a failed test case as earlier releases wrote it.
pub(crate) fn without_suite(property: &str, shape: &str) -> Option<String> {
    if property != TESTS_PASS {
        return None;
    }
    let (test, rest) = shape.split_once(": [")?;
    Some(format!("{test}: {}", rest.split_once("] ")?.1))
}

/// Its sentence, and the one that quotes the message of the case or the last line of the test, as stored entries may.
pub(crate) fn sentences((of, witness): Violation<'_>) -> Vec<String> {
    let former = || {
        let (head, _) = witness.sentence.split_once(": \"").filter(|_| of.property == TESTS_PASS)?;
        let mut lines = witness.steps.iter().rfind(|step| step.process != "nemesis")?.fact.lines();
        let case = head.rsplit_once(" of the test ").map(|(case, _)| case);
        let message = case
            .and_then(|case| lines.next()?.strip_prefix(case)?.strip_prefix(": "))
            .filter(|message| !message.is_empty());
        let words = Vec::from_iter(message.or(lines.next_back())?.split_whitespace()).join(" ");
        Some(match words.char_indices().nth(QUOTED) {
            Some((end, _)) => format!("{head}: \"{}...\"", &words[..end]),
            None => format!("{head}: \"{words}\""),
        })
    };
    [witness.sentence.clone()].into_iter().chain(former()).collect()
}

/// What a sentence says of the cause: whether it needed no fault, the exit status, and the message without lists, maps and folders.
fn gist(sentence: &str) -> (bool, Option<&str>, String) {
    let (head, message) = sentence.split_once(": \"").unwrap_or((sentence, ""));
    // The code of a runner may count its failed cases.
    let status = head
        .split(['(', ')'])
        .find(|part| part.starts_with("signal ") || message.is_empty() && part.starts_with("code "));
    (head.ends_with("without any fault"), status, without_data(message, "[{", "]}"))
}

/// The words of a witness's sentence without its numbers, names and data. Two bugs can share a property and a shape, but seldom this.
pub(crate) fn wording(sentence: &str) -> String {
    let plain = without_brackets(sentence, "[{", "]}");
    // Quoted values are data, and a list has more of the small words the longer it is.
    let unquoted = plain.split('"').step_by(2).flat_map(str::split_whitespace);
    let words = unquoted
        .filter(|word| !word.contains(|c: char| c.is_ascii_digit()))
        .map(|word| word.trim_matches(|c: char| !c.is_alphabetic()))
        .filter(|word| !["", "and", "more", "is", "are", "was", "were", "it", "them"].contains(word));
    Vec::from_iter(words).join(" ")
}

fn without_brackets(message: &str, opening: &str, closing: &str) -> String {
    let mut depth = 0_usize;
    let mut plain = String::new();
    for c in message.chars() {
        depth += usize::from(opening.contains(c));
        plain.extend((depth == 0).then_some(c));
        depth = depth.saturating_sub(closing.contains(c).into());
    }
    plain
}

/// A message without numbers, ids, folders, and what stands between these brackets.
fn without_data(message: &str, opening: &str, closing: &str) -> String {
    let plain = without_brackets(message, opening, closing);
    // A structured log line has its message within braces.
    let text = if plain.contains(char::is_alphabetic) { &plain } else { message };
    let words = Vec::from_iter(text.split_whitespace().filter_map(|word| word.rsplit('/').next()));
    // A sign belongs to its number, and the parts of an id need not all have digits.
    let (text, ends_word) = (words.join(" "), |c: char| !c.is_alphanumeric() && c != '-');
    let masked = text.split_inclusive(ends_word).flat_map(|part| {
        let (word, end) = part.split_at(part.trim_end_matches(ends_word).len());
        [if word.contains(|c: char| c.is_ascii_digit()) { "0" } else { word }, end]
    });
    template(&String::from_iter(masked))
}

#[cfg(test)]
mod tests {
    use super::{gist, without_data};

    #[test]
    fn long_numbers_and_ids_make_no_other_crash() {
        let error = |id: &str, end: &str| without_data(&format!("{} {end}", format!("at {id} ").repeat(9)), "[", "]");
        assert_eq!(error("-7", "is torn"), error("0b1e2c3d-aabe-4f00-beef-00aa11bb22cc", "is torn"));
        assert_ne!(error("12345678901234567890", "is torn"), error("12345678901234567890", "is lost"));
    }

    #[test]
    fn numbers_data_and_folders_make_no_other_cause() {
        let then = gist(r#"the test t failed (code 1) on n1 under faults: "/a/t.py: 3 are lost: [a, b]""#);
        assert_eq!(then, gist(r#"the test t failed (code 2) on n2 after the heal: "/b/c/t.py: 14 are lost: [c]""#));
        for other in [
            r#"the test t failed (code 1) on n1 under faults: "/a/t.py: 3 are doubled: [a, b]""#,
            r#"the test t failed (code 1) on n1 without any fault: "/a/t.py: 3 are lost: [a, b]""#,
            r#"the test t failed (signal 6) on n1 under faults: "/a/t.py: 3 are lost: [a, b]""#,
        ] {
            assert_ne!(then, gist(other));
        }
    }
}
