//! The causes of violations. Crashes and tests differ by their own message, and all others by property and shape.

use std::path::Path;

use serde::{Deserialize, Serialize};

use crate::host::pattern::template;
use crate::runner::execution::Execution;
use crate::runner::expected::{OF_SERVICE, sort};
use crate::store::crashes::{Crash, Crashes, is_crash};
use crate::store::ranking::Violation;
use crate::systems::System;
use crate::systems::daemons::test_commands::TESTS_PASS;

/// The properties whose shapes say little, and whose sentences quote the program.
const QUOTING: [&str; 2] = [TESTS_PASS, "survives"];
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

impl Cause {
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

    /// Whether a violation of another run in real time is its return: the same crash, or else the same property.
    pub(crate) fn has_come_back(&self, violation: Violation<'_>, run: &Path) -> bool {
        match self.crash() {
            Some(_) => self.is(&Self::of(violation, run)),
            None => self.property == violation.0.property,
        }
    }

    /// Whether both are the same failure.
    pub(crate) fn is(&self, other: &Self) -> bool {
        let are_crashes = self.crash().and(other.crash()).is_some();
        self.error == other.error && (are_crashes || (&self.property, &self.shape) == (&other.property, &other.shape))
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

/// Whether a violation is the return of an earlier one: property, shape and message are the same, apart from numbers, ids and data.
pub(crate) fn has_returned(then: Violation<'_>, now: Violation<'_>) -> bool {
    let says_the_same = || sentences(now).iter().any(|sentence| gist(sentence) == gist(&then.1.sentence));
    then.0.property == now.0.property
        && shapes(now).contains(&then.1.shape)
        && (!QUOTING.contains(&&*then.0.property) || says_the_same())
}

/// Its shape, and the same without the name of a suite.
pub(crate) fn shapes((of, witness): Violation<'_>) -> Vec<String> {
    let plain = || {
        let (test, rest) = witness.shape.split_once(": [").filter(|_| of.property == TESTS_PASS)?;
        Some(format!("{test}: {}", rest.split_once("] ")?.1))
    };
    [witness.shape.clone()].into_iter().chain(plain()).collect()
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

/// A message without numbers, ids, folders, and what stands between these brackets.
fn without_data(message: &str, opening: &str, closing: &str) -> String {
    let (mut depth, mut plain) = (0_usize, String::new());
    for c in message.chars() {
        depth += usize::from(opening.contains(c));
        plain.extend((depth == 0).then_some(c));
        depth = depth.saturating_sub(closing.contains(c).into());
    }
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
