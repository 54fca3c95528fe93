//! Separates the violations that a user expects (the `[[expected]]` entries for known bugs) from all others. A run may
//! have both. Violations that merely follow from an expected crash count as expected too.
//!
//! An entry can match a violation's property, its shape, the sentence of its witness (which is why witnesses keep their
//! wording) and a line of a log, and can be limited to one variant of the system.
//!
//! A node that crashes breaks the property `survives`, and one that doesn't serve after the faults breaks `recovers`.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{BufRead as _, BufReader, Read as _};
use std::path::Path;

use temblor_checkers::verdict::{Judgement, PropertyVerdict, Standing, Verdict, Witness};
use temblor_workloads::plan::{Plan, Selection};

use super::engine::cause::{Cause, without_suite};
use crate::config::search::ExpectedFailure;
use crate::host::files::{PLAN_MAX, open_regular, read_text, read_within};
use crate::host::pattern::contains;
use crate::store::crashes::{Crash, crash_behind, is_crash};
use crate::store::history::History;
use crate::store::logs::{TIMES, TIMES_MS, names};
use crate::store::ranking::{Violation, broken, is_broken, violations};
use crate::store::record::events;
use crate::systems::daemons::ASSERTIONS_HOLD;
use crate::systems::daemons::test_commands::TESTS_PASS;
use crate::systems::selection::selection_of;

/// The properties that say that the system keeps serving. A node that has crashed or never came back breaks these too.
pub(crate) const SERVICE_PROPERTIES: [&str; 3] = ["recovers", "majority-serves", "availability"];
/// The shape of `recovers` in which a node exits when it is restarted after an I/O error.
const NEVER_OPENS: &str = "never-opens";
/// The longest piece of a log's line that is searched at once, in bytes.
const LINE_MAX: u64 = 1 << 16;
/// How much a sentence quotes, in characters.
const QUOTED_MAX: usize = 200;

/// The violations of a run, divided into expected ones and others.
#[derive(Debug, Default)]
pub(crate) struct SplitViolations<'v> {
    /// For the label of each expected failure, 1 if the run has it.
    pub expected_counts: BTreeMap<String, u64>,
    /// The other violations, the one that explains most first.
    pub others: Vec<Violation<'v>>,
    /// What tests, assertions or a failed checker have left open beside the violations.
    pub undecided: Option<&'v str>,
}

impl SplitViolations<'_> {
    /// Whether the run has violations, and all are expected.
    pub(crate) fn are_all_expected(&self) -> bool {
        self.others.is_empty() && self.expected_counts.values().any(|count| *count > 0)
    }
}

/// Divides the violations of the run in this folder into expected ones and others.
pub(crate) fn sort<'v>(expected: &[&ExpectedFailure], verdict: &'v Verdict, run: &Path) -> SplitViolations<'v> {
    let mut sorted = SplitViolations {
        undecided: undecided_reason(verdict),
        expected_counts: expected.iter().map(|entry| (entry.label(), 0)).collect(),
        others: violations(verdict),
    };
    // Nothing can be known of a violation without a witness.
    if sorted.others.is_empty() || broken(verdict).iter().any(|property| property.witnesses.is_empty()) {
        return sorted;
    }
    // The history is only read if the details of a crash are needed.
    let events = LazyCell::new(|| events::read(&History::open(run).ok()?).ok());
    let crash = |violation: Violation<'_>| crash_behind(violation, run, || events.as_ref());
    // Without a plan in the folder, all entries apply. A run that tests recovery from a saved disk state has none, but
    // its caller has already left out the entries of other variants.
    let selection = if expected.iter().any(|entry| entry.variant.is_some()) { selection_in(run) } else { None };

    let mut outage = ExpectedOutage::new(verdict);
    for entry in expected.iter().filter(|entry| selection.as_ref().is_none_or(|selection| entry.fits(selection))) {
        // An entry with `log` only matches violations that end after that text was logged.
        let logged_ns = entry.log.as_ref().map_or(Some(0), |text| first_logged_ns(&run.join("nodes"), text));
        let Some(logged_ns) = logged_ns else { continue };
        let is_match = |violation: &Violation<'_>| {
            matches_entry(entry, *violation, || crash(*violation)) && logged_ns <= end_ns(violation.1)
        };

        for (property, witness) in violations(verdict).into_iter().filter(is_match) {
            sorted.expected_counts.insert(entry.label(), 1);
            // An expected crash begins an outage. A node that has only logged a line that the user forbids is still up.
            if ["survives", "recovers"].contains(&&*property.property)
                && entry.causes_outage != Some(false)
                && !crash((property, witness)).is_some_and(|crash| crash.is_only_logged)
            {
                outage.add((property, witness));
            }
        }
        sorted.others.retain(|violation| !is_match(violation));
    }

    outage.remove_consequences(&mut sorted.others);
    sorted
}

/// What a failed checker, the tests or the assertions have left undecided.
fn undecided_reason(verdict: &Verdict) -> Option<&str> {
    let mut open = verdict.properties.iter().filter(|property| may_be_undecided(property));
    verdict.checker_error.as_deref().or_else(|| open.find_map(|property| property.reason.as_deref()))
}

/// Whether this is the verdict on the user's tests or assertions, and its `reason` may name unfinished checks.
fn may_be_undecided(property: &PropertyVerdict) -> bool {
    // A violated property's `reason` says what would stay open without the violations. Assertions that count for the
    // outcome (`Promised`) may also be unknown. Unknown tests are ignored, since a failed assertion may be the cause.
    match &*property.property {
        TESTS_PASS => is_broken(property),
        ASSERTIONS_HOLD => property.standing == Standing::Promised && property.judgement != Judgement::Valid,
        _ => false,
    }
}

/// Whether a violation has the property, shape and sentence of an entry. The entry's `witness` is a part of the
/// sentence, with `*` as a wildcard, and may include the crash's error.
fn matches_entry(
    entry: &ExpectedFailure,
    violation: Violation<'_>,
    read_crash: impl FnOnce() -> Option<Crash>,
) -> bool {
    let (property, witness) = violation;
    entry.property.as_ref().is_none_or(|name| *name == property.property)
        && entry.shape.as_ref().is_none_or(|shape| shapes(violation).contains(shape))
        && entry.witness.as_ref().is_none_or(|text| {
            sentences(violation).iter().any(|sentence| contains(sentence, text))
                || read_crash().is_some_and(|crash| {
                    // The sentence may quote only the beginning of a long error.
                    contains(&crash.in_sentence(&witness.sentence), text)
                        || crash.error.is_some_and(|error| contains(&error, text))
                })
        })
}

/// The time for which expected failures have kept nodes down.
struct ExpectedOutage<'v> {
    verdict: &'v Verdict,
    /// When the first node went down; `u64::MAX` if none did.
    down_ns: u64,
    /// When the last node served again; `u64::MAX` if one never did.
    back_ns: u64,
    /// The nodes with an expected crash.
    crashed: BTreeSet<&'v str>,
    /// The nodes that are down in the end without an expected failure, each with the index of its last start.
    unexplained: BTreeMap<String, u64>,
}

impl<'v> ExpectedOutage<'v> {
    fn new(verdict: &'v Verdict) -> Self {
        // `last_starts` has the nodes that are down or not ready at the end, and that no fault excuses.
        let unexplained = verdict.down.last_starts.clone();
        Self { verdict, down_ns: u64::MAX, back_ns: 0, crashed: BTreeSet::new(), unexplained }
    }

    /// Extends the outage by an expected violation of `survives` or `recovers`.
    fn add(&mut self, (property, witness): Violation<'v>) {
        self.down_ns = self.down_ns.min(begin_ns(witness));
        self.back_ns = self.back_ns.max(end_of_outage_ns((property, witness), self.verdict));
        // `is_crash` covers all shapes in which one node fails, including a restart that hangs (`never-ready`).
        if is_crash(&property.property, &witness.shape) {
            self.crashed.extend(witness.node.as_deref());
        }
        self.unexplained.retain(|node, start| !is_since_start(witness, node, *start));
    }

    /// Removes the violations that the outage explains.
    fn remove_consequences(&self, violations: &mut Vec<Violation<'_>>) {
        // A loss of service during the outage follows from it, unless another node failed by itself.
        let are_back = are_back(self.verdict, &self.crashed);
        violations.retain(|&(property, witness)| {
            let overlaps = end_ns(witness) >= self.down_ns && !is_after((property, witness), self.back_ns);
            let is_lost_service = SERVICE_PROPERTIES.contains(&&*property.property) && overlaps;
            !is_lost_service || is_other_crash(witness, &self.crashed, are_back)
        });

        // `down.properties` would hold if a fault had killed the nodes that are down. They are excused if all those
        // nodes have an expected failure.
        if self.unexplained.is_empty() {
            violations.retain(|(property, _)| !self.verdict.down.properties.contains(&property.property));
        }
    }
}

/// When the node of an expected crash had restarted and served again, in ns; `u64::MAX` if it never did.
fn end_of_outage_ns((property, witness): Violation<'_>, verdict: &Verdict) -> u64 {
    match witness.node.as_ref().and_then(|node| verdict.down.back_since_ns.get(node)) {
        Some(&back_ns) if property.property == "survives" && back_ns > end_ns(witness) => back_ns,
        _ => u64::MAX,
    }
}

/// Whether a violation of one of [`SERVICE_PROPERTIES`] is about a later time than this.
fn is_after((property, witness): Violation<'_>, time_ns: u64) -> bool {
    match &*property.property {
        "recovers" => end_ns(witness) > time_ns,
        "majority-serves" => begin_ns(witness) > time_ns,
        // Availability is a share of the whole run.
        _ => false,
    }
}

/// Whether `crashed` has any nodes, and all of them are up and serving in the end.
fn are_back(verdict: &Verdict, crashed: &BTreeSet<&str>) -> bool {
    if crashed.is_empty() || crashed.iter().any(|node| verdict.down.last_starts.contains_key(*node)) {
        return false;
    }

    // Any failure to recover may be theirs, unless it is the crash of another node.
    violations(verdict).iter().filter(|(property, _)| property.property == "recovers").all(|(_, witness)| {
        witness.node.as_deref().is_some_and(|node| !crashed.contains(node)) && is_crash("recovers", &witness.shape)
    })
}

/// Whether a witness is the failed restart of a node outside `crashed`. A node that only hangs may be waiting for
/// those, so it counts only once they are back.
fn is_other_crash(witness: &Witness, crashed: &BTreeSet<&str>, are_back: bool) -> bool {
    let is_own_failure = witness.shape == NEVER_OPENS || are_back && is_crash("recovers", &witness.shape);
    is_own_failure && witness.node.as_deref().is_some_and(|node| !crashed.contains(node))
}

/// Whether a witness is about this node, after the start whose op has this index.
fn is_since_start(witness: &Witness, node: &str, start: u64) -> bool {
    witness.node.as_deref() == Some(node) && witness.steps.iter().any(|step| step.index >= start)
}

/// The variant and values that the plan in this run folder selects, if there is a plan.
fn selection_in(run: &Path) -> Option<Selection> {
    let plan = Plan::parse(&read_text(&run.join("plan.json"), PLAN_MAX).ok()?).ok()?;
    Some(selection_of(&plan))
}

/// Whether an entry matches a saved failure, apart from its `variant`, and its `log`, which only a run can show.
pub(crate) fn describes(entry: &ExpectedFailure, saved: &Cause) -> bool {
    let plain_shape = without_suite(&saved.property, &saved.shape);
    entry.property.as_ref().is_none_or(|name| *name == saved.property)
        && entry.shape.as_ref().is_none_or(|shape| *shape == saved.shape || Some(shape) == plain_shape.as_ref())
        && entry.witness.as_ref().is_none_or(|text| contains(&saved.sentence, text))
}

/// The shape of a violation, and the same without the name of a test suite.
fn shapes((judged, witness): Violation<'_>) -> Vec<String> {
    [witness.shape.clone()].into_iter().chain(without_suite(&judged.property, &witness.shape)).collect()
}

/// The sentences that an entry may match: the witness's own and, for a failed test, that of earlier releases.
fn sentences((property, witness): Violation<'_>) -> Vec<String> {
    let mut sentences = vec![witness.sentence.clone()];
    if property.property == TESTS_PASS {
        sentences.extend(former_test_sentence(witness));
    }
    sentences
}

/// The sentence of a failed test in earlier releases, which quoted the case's message, or else the test's last line.
fn former_test_sentence(witness: &Witness) -> Option<String> {
    let (head, _) = witness.sentence.split_once(": \"")?;

    // The test's step has its output, which begins with `CASE: MESSAGE` if the sentence names a case.
    let mut lines = witness.steps.iter().rfind(|step| step.process != "nemesis")?.fact.lines();
    let case = head.rsplit_once(" of the test ").map(|(case, _)| case);
    let message = case
        .and_then(|case| lines.next()?.strip_prefix(case)?.strip_prefix(": "))
        .filter(|message| !message.is_empty());

    let words = Vec::from_iter(message.or(lines.next_back())?.split_whitespace()).join(" ");
    Some(match words.char_indices().nth(QUOTED_MAX) {
        Some((end, _)) => format!("{head}: \"{}...\"", &words[..end]),
        None => format!("{head}: \"{words}\""),
    })
}

fn begin_ns(witness: &Witness) -> u64 {
    witness.steps.iter().map(|step| step.time).min().unwrap_or(u64::MAX)
}

fn end_ns(witness: &Witness) -> u64 {
    witness.steps.iter().map(|step| step.time).max().unwrap_or(u64::MAX)
}

/// The earliest time of the run at which a log in this folder may have got a line with this text, in ns.
fn first_logged_ns(folder: &Path, text: &str) -> Option<u64> {
    let times = read_within(folder, TIMES).unwrap_or_default();
    let logs = names(folder).into_iter();
    logs.filter_map(|name| Some(earliest_write_ns(&times, &name, first_line(&folder.join(&name), text)?))).min()
}

/// The earliest time at which the log `name` may have grown beyond `offset`. `times` has lines `MS LENGTH NAME`.
fn earliest_write_ns(times: &str, name: &str, offset: u64) -> u64 {
    let entries = times.lines().filter_map(|line| {
        let mut words = line.splitn(3, ' ');
        Some((words.next()?.parse::<u64>().ok()?, words.next()?.parse::<u64>().ok()?, words.next()?))
    });
    let grown_ms = entries.clone().find(|(_, length, log)| *log == name && *length > offset).map(|(ms, ..)| ms);
    let grown_ms = grown_ms.or_else(|| entries.map(|(ms, ..)| ms).max()).unwrap_or(0);

    // Go back a few intervals: the lengths are recorded every `TIMES_MS`, and that may be late.
    grown_ms.saturating_sub(4 * TIMES_MS).saturating_mul(1_000_000)
}

/// The byte offset of the first line with this text.
fn first_line(log: &Path, text: &str) -> Option<u64> {
    let mut reader = BufReader::new(open_regular(log).ok()?);
    let mut line = Vec::new();
    let mut offset = 0;

    while reader.by_ref().take(LINE_MAX).read_until(b'\n', &mut line).ok()? > 0 {
        if contains(&String::from_utf8_lossy(&line), text) {
            return Some(offset);
        }
        offset += line.len() as u64;
        line.clear();
    }
    None
}

#[cfg(test)]
mod tests;
