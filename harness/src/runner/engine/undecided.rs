//! Runs without a verdict: what kept each from one, and their counts by reason.

use std::path::Path;

use serde::{Deserialize, Serialize};
use temblor_checkers::reason::NEVER_STARTED;
use temblor_checkers::reason::Reason;
use temblor_checkers::table::{self, PropertyKind};
use temblor_checkers::verdict::Verdict;

use super::outcome::{Doubt, RunOutcome, reason};
use crate::host::pattern::{contains, template};
use crate::host::text::{clipped, counted, harmless};
use crate::store::crashes::{ExitError, errors_at_exits, logged_panic};
use crate::store::excused_exits::list_with_runs;
use crate::store::record::RunRecord;
use crate::store::record::facts::Blame;
use crate::systems::System;

/// The line above the list.
pub(crate) const HEADING: &str = "Inconclusive runs:";
/// The note on one failed start that may have lacked CPU time.
pub(crate) const BUSY_HOST: &str = "the host was busy during this start";
/// How many different reasons of each kind are listed.
const LISTED_MAX: usize = 20;
/// How much of a reason or an error is kept, in columns.
const WHY_MAX: usize = 500;
/// Phrases of reasons, each with an earlier wording. An `undecided` entry may quote either.
const FORMER_WORDINGS: [(&str, &str); 5] = [
    (" is in doubt: ", " is unknown: "),
    ("the host was", "the machine was"),
    ("the run tested too little", "the run tested almost nothing"),
    ("no check ran", "no test that judges ran"),
    ("it needs `[replicas]` and at least two nodes", "that takes `[replicas]`, and two nodes that have started"),
];

/// Why one run has no verdict.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct NoVerdict {
    #[serde(rename = "kind")]
    pub doubt: Doubt,
    pub why: String,
    /// The label of the entry in `[[expected]]` that matches it.
    #[serde(skip)]
    pub expected: Option<String>,
    /// Whether the host was busy during its failed start. That varies from run to run, so it is not a part of the
    /// reason.
    #[serde(skip)]
    pub was_host_busy: bool,
}

/// The counts of runs without a verdict by their reasons, the gravest first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct NoVerdictRuns(Vec<Group>);

/// The runs that lack a verdict for the same reason.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Group {
    /// The reason of the group's first run. It is empty in the group that counts all runs for which there is no room.
    #[serde(flatten)]
    reason: NoVerdict,
    count: u64,
    /// How many of them failed to start while the host was busy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    on_busy_host: Option<u64>,
    /// The folder of a kept run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    run: Option<String>,
}

impl NoVerdict {
    pub(crate) fn new(doubt: Doubt, why: &str) -> Self {
        Self { doubt, why: why.to_owned(), expected: None, was_host_busy: false }
    }

    /// Finds out why a run of this system has no verdict; `None` if it has one, or only tested too little.
    pub(super) fn of(run: &RunRecord, system: &System) -> Option<Self> {
        let RunOutcome::NoVerdict(doubt) = RunOutcome::of(&run.verdict) else { return None };
        let errors = || errors_at_exits(run.path(), run.events().unwrap_or_default());
        let mut missing_verdict = Self::new(doubt, &reason(run.verdict()));

        // For a failed start, quote the node's error, preferably that of a crash.
        if doubt == Doubt::NeverStarted {
            let mut errors = errors();
            errors.extend(logged_panic(run.path()));
            let crash = errors.iter().find(|error| error.is_crash);
            missing_verdict.doubt = if crash.is_some() { Doubt::CrashedAtStart } else { doubt };
            missing_verdict.why += &quote(crash.or(errors.first()));
            return Some(missing_verdict);
        }

        // Otherwise, blame a late host, or quote the node whose exits prevented the verdict.
        let mut quoted = String::new();
        match &run.facts().blame {
            Some(Blame::Host) if may_be_late(run.verdict()) => missing_verdict.doubt = Doubt::Host,
            Some(Blame::ExitsOf(node)) => quoted = quote(errors().iter().rfind(|error| error.node == *node)),
            _ => {}
        }
        missing_verdict.why += &quoted;

        // Only the reasons that may hide a violation need an entry in `[[expected]]`.
        let reasons = run.verdict.reasons.iter().filter(|reason| !reason.is_gap());
        missing_verdict.mark_if_expected(&Vec::from_iter(reasons.map(|reason| format!("{reason}{quoted}"))), system);
        Some(missing_verdict)
    }

    /// The reason for a run whose violations are all expected, and which leaves something else open.
    pub(super) fn beside_violations(why: &str, system: &System) -> Self {
        let mut missing_verdict = Self::new(Doubt::Unchecked, why);
        missing_verdict.mark_if_expected(&[why.to_owned()], system);
        missing_verdict
    }

    /// Marks the lack of a verdict as expected if each of its reasons is. So one entry can't hide a new reason beside
    /// the known one.
    fn mark_if_expected(&mut self, reasons: &[String], system: &System) {
        let entries = system.expected_without_verdict();
        let entry_for = |why: &String| {
            entries.iter().find(|entry| entry.undecided.as_ref().is_some_and(|text| is_declared_by(why, text)))
        };
        let matches: Option<Vec<_>> = reasons.iter().map(entry_for).collect();
        if let Some(entry) = matches.as_ref().and_then(|matches| matches.first()) {
            self.doubt = Doubt::Expected;
            self.expected = Some(entry.label());
        }
    }

    /// What distinguishes this reason from others: its words without numbers.
    pub(crate) fn key(&self) -> String {
        format!("{:?} {}", self.doubt, template(&self.why))
    }
}

/// Whether the text of an `undecided` entry matches a reason, in its current wording or in an earlier one.
fn is_declared_by(why: &str, text: &str) -> bool {
    let mut earlier = why.to_owned();
    for (current, released) in FORMER_WORDINGS {
        earlier = earlier.replace(current, released);
    }
    contains(why, text) || contains(&earlier, text)
}

/// A node's own words, to follow a reason; empty if it left none.
fn quote(error: Option<&ExitError>) -> String {
    let message = error.and_then(|error| error.message.as_ref());
    message.map_or(String::new(), |message| format!(": \"{}\"", clipped(message, WHY_MAX)))
}

/// Whether a late host can be the cause of all that a verdict leaves open.
fn may_be_late(verdict: &Verdict) -> bool {
    verdict.checker_error.is_none() && verdict.reasons.iter().all(may_come_from_lateness)
}

/// Whether a late host can be the cause of this reason. It can't keep a safety property from being checked.
fn may_come_from_lateness(reason: &Reason) -> bool {
    match reason {
        Reason::Unknown { property, .. } => {
            table::find(property).is_none_or(|checker| checker.kind != PropertyKind::Safety)
        }
        Reason::InDoubt { .. } => false,
        _ => true,
    }
}

impl Group {
    fn in_words(&self) -> String {
        let (one, many) = match self.reason.doubt {
            Doubt::CrashedAtStart => ("crash at the start", "crashes at the start"),
            Doubt::NeverStarted => ("failed start", "failed starts"),
            Doubt::Host => ("run on a late host", "runs on a late host"),
            Doubt::Expected => ("run, as expected", "runs, as expected"),
            Doubt::Unchecked | Doubt::Harness => ("run", "runs"),
        };
        let why = if self.reason.why.is_empty() { "other reasons" } else { &self.reason.why };
        // In a list of many runs, "never started" would be untrue of the system.
        let why = why.strip_prefix(NEVER_STARTED).and_then(|rest| rest.strip_prefix(": ")).unwrap_or(why);
        let busy = match self.on_busy_host {
            None => String::new(),
            Some(_) if self.count == 1 => format!("; {BUSY_HOST}"),
            Some(count) => format!("; the host was busy during {count} of them"),
        };
        harmless(&format!("{}: {}{busy}", counted(self.count, one, many), clipped(why, 2 * WHY_MAX))).to_string()
    }
}

impl NoVerdictRuns {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The number of runs of this kind.
    pub(crate) fn count(&self, doubt: Doubt) -> u64 {
        self.0.iter().filter(|group| group.reason.doubt == doubt).map(|group| group.count).fold(0, u64::saturating_add)
    }

    /// Counts a run, whose files may be in a folder.
    pub(crate) fn add(&mut self, reason: NoVerdict, run: Option<String>) {
        let on_busy_host = reason.was_host_busy.then_some(1);
        self.add_group(Group { reason, count: 1, on_busy_host, run });
    }

    pub(crate) fn add_all(&mut self, others: &Self) {
        others.0.iter().cloned().for_each(|group| self.add_group(group));
    }

    /// Adds runs to the group with the same reason. Once a kind has too many groups, new reasons share one without
    /// words.
    fn add_group(&mut self, new: Group) {
        let key = new.reason.key();
        let same_kind = self.0.iter().filter(|group| group.reason.doubt == new.reason.doubt).count();
        match self.0.iter_mut().find(|group| group.reason.key() == key) {
            Some(same) => {
                same.count = same.count.saturating_add(new.count);
                same.on_busy_host = same.on_busy_host.into_iter().chain(new.on_busy_host).reduce(u64::saturating_add);
                same.run = same.run.take().or(new.run);
            }
            None if same_kind < LISTED_MAX || new.reason.why.is_empty() => {
                self.0.push(new);
                self.0.sort_by_key(|group| (group.reason.doubt, group.reason.why.is_empty()));
            }
            None => self.add_group(Group { reason: NoVerdict::new(new.reason.doubt, ""), ..new }),
        }
    }

    /// Each group in words, with the folder of its run. A relative folder is below `base`.
    pub(crate) fn listed(&self, base: &Path) -> Vec<(String, Option<String>)> {
        let folder = |run: &String| harmless(&base.join(run).display().to_string()).to_string();
        self.0.iter().map(|group| (group.in_words(), group.run.as_ref().map(folder))).collect()
    }

    /// The list for a terminal; empty if there are none.
    pub(crate) fn text(&self, base: &Path) -> String {
        list_with_runs(HEADING, self.listed(base))
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::{Doubt, LISTED_MAX, NoVerdict, NoVerdictRuns, is_declared_by};

    #[test]
    fn an_entry_that_quotes_an_earlier_release_still_matches() {
        let why = "tests-pass is unknown: t reached its limit while the host was busy";
        for text in ["the host was busy", "limit while the machine", "t reached * machine was busy"] {
            assert!(is_declared_by(why, text), "{text}");
        }
        assert!(!is_declared_by(why, "the machine was so busy"));
        assert!(!is_declared_by("tests-pass is unknown: no check ran to its end", "the machine was busy"));
        assert!(is_declared_by("tests-pass is unknown: no check ran to its end", "no test that judges"));
    }

    #[test]
    fn runs_are_counted_by_their_reason_with_crashes_first() {
        let mut all = NoVerdictRuns::default();
        all.add(NoVerdict::new(Doubt::Host, "n1 waited 300 ms"), None);
        all.add(NoVerdict::new(Doubt::NeverStarted, "port 7001 is in use"), Some("runs/2".to_owned()));
        all.add(NoVerdict::new(Doubt::NeverStarted, "port 7002 is in use"), Some("runs/3".to_owned()));
        all.add(NoVerdict::new(Doubt::CrashedAtStart, "assertion failed"), Some("runs/4".to_owned()));
        expect_test::expect![[r#"
            Inconclusive runs:
              1 crash at the start: assertion failed
                run: results/runs/4
              2 failed starts: port 7001 is in use
                run: results/runs/2
              1 run on a late host: n1 waited 300 ms
        "#]]
        .assert_eq(&all.text(Path::new("results")));
    }

    #[test]
    fn a_busy_host_does_not_split_the_starts_with_one_error() {
        let mut all = NoVerdictRuns::default();
        for (why, was_host_busy) in [("in use", false), ("in use", true), ("in use", true), ("not ready", true)] {
            all.add(NoVerdict { was_host_busy, ..NoVerdict::new(Doubt::NeverStarted, why) }, None);
        }
        let stored: NoVerdictRuns = serde_json::from_str(&serde_json::to_string(&all).unwrap()).unwrap();
        expect_test::expect![[r#"
            Inconclusive runs:
              3 failed starts: in use; the host was busy during 2 of them
              1 failed start: not ready; the host was busy during this start
        "#]]
        .assert_eq(&stored.text(Path::new("")));
    }

    #[test]
    fn many_different_reasons_leave_room_for_a_crash() {
        let mut all = NoVerdictRuns::default();
        (0..LISTED_MAX + 5)
            .for_each(|length| all.add(NoVerdict::new(Doubt::NeverStarted, &"z ".repeat(length + 1)), None));
        all.add(NoVerdict::new(Doubt::CrashedAtStart, "panic"), None);
        let listed = all.listed(Path::new(""));
        assert_eq!(
            (&*listed[0].0, &*listed[LISTED_MAX + 1].0),
            ("1 crash at the start: panic", "5 failed starts: other reasons")
        );
    }
}
