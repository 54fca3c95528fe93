//! The one rule that turns runs into the result of a command.
//!
//! Evidence adds up: one run in which a promise held makes up for all that left it untested. Doubts don't: no number of
//! good runs makes up for one that may hide a violation.

use std::collections::BTreeMap;
use std::fmt;

use temblor_checkers::reason::Reason;
use temblor_checkers::tested::Tested;
use temblor_checkers::verdict::{Outcome, Status, Verdict};

use super::evidence::Evidence;
use super::outcome::{Doubt, RunOutcome};
use super::starts::{StartProblem, Starts, is_too_often};
use crate::host::exit::Exit;
use crate::host::text::counted;

/// At most one run in this many may lack a verdict because the host was late.
const LATE_ONE_IN: u64 = 100;

/// The runs so far.
#[derive(Clone, Debug, Default)]
pub(crate) struct Tally {
    pub runs: u64,
    /// The runs with a violation, and those whose violations are all expected.
    pub failed: u64,
    pub expected: u64,
    /// The runs that tested too little to count.
    pub untested: u64,
    /// Those of the untested runs that had nothing to judge.
    empty: u64,
    /// The inconclusive runs, apart from failed starts and those in the next three fields.
    pub undecided: u64,
    /// The runs that are inconclusive because the host was late.
    pub late: u64,
    /// The runs that are inconclusive for a reason that the user has declared in `[[expected]]`.
    pub declared: u64,
    /// The runs that temblor failed to execute.
    not_executed: u64,
    /// The attempts that were repeated because the host was late.
    pub late_attempts: u64,
    pub starts: Starts,
    /// Whether runs that could test no promise fail, even if none was due.
    fails_untested: bool,
    /// What the command itself holds against a pass.
    other_objections: Vec<String>,
    /// The evidence for each system. A command that has only one calls it `""`.
    evidence: BTreeMap<String, Evidence>,
}

/// A reason why runs are not OK.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Objection {
    Violations(u64),
    NotExecuted(u64),
    NoRun,
    Starts(StartProblem),
    /// No run had anything to judge.
    NothingTested,
    /// Each run tested too little to count.
    TooLittle,
    NoVerdict(u64),
    TooManyLate(u64),
    TooManyLateAttempts(u64),
    NoEffect {
        fault: String,
    },
    /// Promises of a system that are due have held in no run.
    Untested {
        system: String,
        reason: Reason,
        has_any_held: bool,
    },
    /// The host can't inject faults that a system claims to survive.
    Skipped(String),
    /// The command has a reason of its own.
    Other(String),
}

impl Tally {
    /// An empty tally. `fails_untested` is the flag `--fail-untested`.
    pub(crate) fn new(fails_untested: bool) -> Self {
        Self { fails_untested, ..Self::default() }
    }

    /// Adds a run of the command's only system.
    pub(crate) fn add(&mut self, outcome: &RunOutcome, evidence: &Evidence) {
        self.add_many("", outcome, evidence, 1);
    }

    /// Adds runs of a system that have the same outcome, with the sum of their evidence.
    pub(crate) fn add_many(&mut self, system: &str, outcome: &RunOutcome, evidence: &Evidence, count: u64) {
        self.runs += count;
        self.starts.add_many(outcome, count);
        self.evidence.entry(system.to_owned()).or_default().add(evidence);
        match outcome {
            RunOutcome::Failed => self.failed += count,
            RunOutcome::Expected => self.expected += count,
            RunOutcome::Untested(gap) if !outcome.has_evidence() => {
                self.untested += count;
                if gap.is_empty_run() {
                    self.empty += count;
                }
            }
            RunOutcome::Ok | RunOutcome::Untested(_) => {}
            RunOutcome::NoVerdict(Doubt::Harness) => self.not_executed += count,
            RunOutcome::NoVerdict(Doubt::Host) => self.late += count,
            RunOutcome::NoVerdict(Doubt::Expected) => self.declared += count,
            RunOutcome::NoVerdict(Doubt::NeverStarted | Doubt::CrashedAtStart) => {}
            RunOutcome::NoVerdict(Doubt::Unchecked) => self.undecided += count,
        }
    }

    /// Makes the runs inconclusive for a reason that none of them shows.
    pub(crate) fn object(&mut self, why: &str) {
        self.other_objections.push(why.to_owned());
    }

    /// Whether the runs are not OK, although none of them is worse than untested.
    pub(crate) fn lacks_only_evidence(&self) -> bool {
        let objections = self.objections();
        !objections.is_empty() && objections == self.gaps()
    }

    /// The promises of each system.
    pub(crate) fn promises(&self) -> impl Iterator<Item = (&str, &Tested)> {
        self.evidence.iter().map(|(system, evidence)| (system.as_str(), &evidence.promises))
    }

    /// Everything that keeps the runs from being OK, the gravest first.
    pub(crate) fn objections(&self) -> Vec<Objection> {
        if self.runs == 0 {
            return vec![Objection::NoRun];
        }
        let mut all = Vec::new();
        if self.failed > 0 {
            all.push(Objection::Violations(self.failed));
        }
        if self.not_executed > 0 {
            all.push(Objection::NotExecuted(self.not_executed));
        }
        all.extend(self.starts.problem().map(Objection::Starts));
        if self.undecided > 0 {
            all.push(Objection::NoVerdict(self.undecided));
        }
        if self.late * LATE_ONE_IN > self.runs {
            all.push(Objection::TooManyLate(self.late));
        }
        // Repetitions would hide a system that livelocks only sometimes.
        if is_too_often(self.late_attempts, self.runs) {
            all.push(Objection::TooManyLateAttempts(self.late_attempts));
        }

        all.extend(self.other_objections.iter().cloned().map(Objection::Other));

        // A violation or a doubt says more than the lack of evidence that comes with it.
        if self.failed + self.not_executed + self.undecided == 0 {
            all.extend(self.gaps());
        }
        all
    }

    /// What the runs have not tested.
    fn gaps(&self) -> Vec<Objection> {
        // Failed starts and a late host have objections of their own.
        let spoiled = self.starts.failed + self.late;
        if spoiled == self.runs {
            return Vec::new();
        }
        if self.empty + spoiled == self.runs {
            return vec![Objection::NothingTested];
        }

        let mut gaps = Vec::new();
        let has_any_held = self.promises().any(|(_, promises)| !promises.is_nothing_tested());
        let are_all_accepted = self.expected + self.declared + self.empty + spoiled == self.runs;
        let is_too_little = self.untested + spoiled == self.runs;
        for (system, Evidence { promises, faults, skipped }) in &self.evidence {
            let missed = faults.iter().filter(|(_, had_effect)| !**had_effect);
            gaps.extend(missed.map(|(fault, _)| Objection::NoEffect { fault: fault.clone() }));

            let mut promises = promises.clone();
            if !has_any_held && (self.fails_untested || are_all_accepted) {
                promises.demand_where(|_| true);
            }
            if let Some(reason) = promises.shortfall().filter(|_| !is_too_little) {
                gaps.push(Objection::Untested { system: system.clone(), reason, has_any_held });
            }
            gaps.extend(skipped.iter().cloned().map(Objection::Skipped));
        }
        if is_too_little {
            gaps.push(Objection::TooLittle);
        }
        gaps
    }

    pub(crate) fn exit(&self) -> Exit {
        self.objections().iter().map(Objection::exit).fold(Exit::Clean, Exit::worst)
    }

    /// The result in a sentence: its word, what the runs were, and what keeps them from being OK.
    pub(crate) fn closing(&self, runs: &str) -> String {
        let mut text = format!("{}: {runs}", self.exit().word());
        for objection in self.objections().iter().filter(|objection| !matches!(objection, Objection::Violations(_))) {
            text += &format!("; {objection}");
        }
        text
    }

    /// The due promises that have held in no run, if another plan may make the runs OK.
    pub(crate) fn wanted_promises(&self) -> Option<Vec<&str>> {
        let objections = self.objections();
        let is_gap = |objection: &Objection| {
            matches!(objection, Objection::TooLittle | Objection::NoEffect { .. } | Objection::Untested { .. })
        };
        let has_only_gaps = objections.iter().all(|other| is_gap(other) || matches!(other, Objection::Skipped(_)));
        if !has_only_gaps || !objections.iter().any(is_gap) {
            return None;
        }
        // Without any run that counts, nothing is known about single promises.
        let has_evidence = !objections.contains(&Objection::TooLittle);
        Some(self.promises().flat_map(|(_, promises)| promises.missing()).filter(|_| has_evidence).collect())
    }

    /// Makes the verdict of one run stand for all runs, so that it agrees with the exit code.
    pub(crate) fn restate(&self, verdict: &mut Verdict) {
        let exit = self.exit();
        if !matches!(exit, Exit::Clean | Exit::Inconclusive | Exit::Nothing) || verdict.outcome == Outcome::Violation {
            return;
        }

        for property in verdict.properties.iter_mut().filter(|property| property.status == Some(Status::Untested)) {
            let checks = self.promises().map(|(_, promises)| promises.checks(&property.property)).sum();
            if checks > 0 {
                property.restate_as_held(checks, "by another plan");
            }
        }

        // The run's own reasons have the details, unless other runs have made up for them.
        let objections = self.objections();
        let mut reasons = std::mem::take(&mut verdict.reasons);
        reasons.retain(|reason| match reason {
            Reason::Untested { .. } => false,
            Reason::NoEffect { fault, .. } => objections.contains(&Objection::NoEffect { fault: fault.clone() }),
            _ => objections.iter().any(Objection::is_about_whole_runs),
        });
        let has_own_reason = !reasons.is_empty();
        for objection in objections {
            match objection {
                Objection::Untested { reason, .. } => reasons.push(reason),
                Objection::Skipped(why) => reasons.push(Reason::Unresolved { why }),
                other if !has_own_reason => reasons.push(Reason::Unresolved { why: other.to_string() }),
                _ => {}
            }
        }

        let sentences = Vec::from_iter(reasons.iter().map(Reason::to_string));
        verdict.outcome = match exit {
            Exit::Clean => Outcome::Clean,
            Exit::Nothing => Outcome::Nothing(sentences.join("; ")),
            _ => Outcome::Inconclusive(sentences),
        };
        verdict.reasons = reasons;
    }
}

impl Objection {
    pub(crate) fn exit(&self) -> Exit {
        match self {
            Self::Violations(_) => Exit::Violation,
            Self::NotExecuted(_) => Exit::Failed,
            Self::Starts(problem) => problem.exit(),
            Self::NoRun | Self::NothingTested | Self::Untested { has_any_held: false, .. } => Exit::Nothing,
            Self::TooLittle
            | Self::NoVerdict(_)
            | Self::TooManyLate(_)
            | Self::TooManyLateAttempts(_)
            | Self::NoEffect { .. }
            | Self::Untested { .. }
            | Self::Skipped(_)
            | Self::Other(_) => Exit::Inconclusive,
        }
    }

    fn is_about_whole_runs(&self) -> bool {
        !matches!(self, Self::NoEffect { .. } | Self::Untested { .. } | Self::Skipped(_))
    }
}

impl fmt::Display for Objection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let runs = |count: &u64| counted(count, "run", "runs");
        match self {
            Self::Violations(count) => write!(f, "{} had a violation", runs(count)),
            Self::NotExecuted(count) => write!(f, "{} could not be executed", runs(count)),
            Self::NoRun => write!(f, "no run finished"),
            Self::Starts(problem) => problem.fmt(f),
            Self::TooManyLate(count) => {
                write!(f, "a late host spoiled {}, more than 1 in {LATE_ONE_IN}", runs(count))
            }
            Self::TooManyLateAttempts(count) => {
                write!(f, "{count} late attempts had to be repeated, so the host is too busy or the system livelocks")
            }
            Self::NothingTested | Self::TooLittle => write!(f, "no run tested enough for a verdict"),
            Self::NoVerdict(count) => write!(f, "{} may hide a violation", runs(count)),
            Self::NoEffect { fault } => write!(f, "`{fault}` never had an effect"),
            Self::Untested { system, reason, .. } if system.is_empty() => reason.fmt(f),
            Self::Untested { system, reason, .. } => write!(f, "in {system}, {reason}"),
            Self::Skipped(why) | Self::Other(why) => f.write_str(why),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Doubt, Evidence, Exit, Objection, RunOutcome, Tally};
    use crate::runner::engine::outcome::Gap;

    const HELD: RunOutcome = RunOutcome::Ok;

    /// The tally of this many runs with each outcome, in this order.
    fn tally(runs: &[(u64, RunOutcome)]) -> Tally {
        let mut tally = Tally::default();
        for (count, outcome) in runs {
            (0..*count).for_each(|_| tally.add(outcome, &Evidence::default()));
        }
        tally
    }

    /// A run with this many checks of two promises, which are both due.
    fn checks(order: u64, log: u64) -> Evidence {
        let mut evidence = Evidence::default();
        evidence.promises.add_checks("fifo-order", order);
        evidence.promises.add_checks("stable-log", log);
        evidence.promises.demand_where(|_| true);
        evidence
    }

    #[test]
    fn one_good_run_makes_up_for_any_number_that_tested_too_little() {
        let exit = |held, gap| tally(&[(held, HELD), (99, RunOutcome::Untested(gap))]).exit();
        assert_eq!([exit(1, Gap::Events), exit(1, Gap::Everything)], [Exit::Clean; 2]);
        assert_eq!([exit(0, Gap::Events), exit(0, Gap::Everything)], [Exit::Inconclusive, Exit::Nothing]);
        assert_eq!(tally(&[]).exit(), Exit::Nothing);
    }

    #[test]
    fn each_due_promise_has_to_hold_in_some_run() {
        let mut tally = Tally::default();
        let exits = [checks(0, 0), checks(5, 0), checks(0, 1)].map(|evidence| {
            tally.add(&HELD, &evidence);
            (tally.exit(), tally.wanted_promises().map(|names| names.join(",")))
        });
        let wanted = |names: &str| Some(names.to_owned());
        assert_eq!(
            exits,
            [
                (Exit::Nothing, wanted("fifo-order,stable-log")),
                (Exit::Inconclusive, wanted("stable-log")),
                (Exit::Clean, None)
            ]
        );
    }

    #[test]
    fn the_evidence_of_one_system_is_none_for_another() {
        let mut tally = Tally::default();
        tally.add_many("raft", &HELD, &checks(1, 1), 1);
        tally.add_many("zab", &HELD, &checks(1, 0), 1);
        let sentence = "in zab, stable-log is untested: nothing happened that could violate it";
        assert_eq!(Vec::from_iter(tally.objections().iter().map(Objection::to_string)), [sentence]);
    }

    #[test]
    fn a_requested_fault_needs_an_effect_in_one_run() {
        let pause = |had_effect| Evidence { faults: [("pause".to_owned(), had_effect)].into(), ..Evidence::default() };
        let mut tally = Tally::default();
        tally.add(&RunOutcome::Untested(Gap::SomeFaults), &pause(false));
        // This plan was drawn for a promise, and has no pause.
        tally.add(&HELD, &Evidence::default());
        assert_eq!(tally.objections(), [Objection::NoEffect { fault: "pause".to_owned() }]);
        tally.add(&HELD, &pause(true));
        assert_eq!(tally.exit(), Exit::Clean);
    }

    #[test]
    fn no_number_of_good_runs_buries_a_doubt() {
        let exit = |doubt| tally(&[(999, HELD), (1, RunOutcome::NoVerdict(doubt))]).exit();
        assert_eq!([Doubt::Unchecked, Doubt::NeverStarted, Doubt::CrashedAtStart].map(exit), [Exit::Inconclusive; 3]);
        assert_eq!(exit(Doubt::Harness), Exit::Failed);
    }

    #[test]
    fn a_late_host_may_cost_one_verdict_in_a_hundred() {
        let exit = |held| tally(&[(held, HELD), (1, RunOutcome::NoVerdict(Doubt::Host))]).exit();
        assert_eq!([99, 98, 0].map(exit), [Exit::Clean, Exit::Inconclusive, Exit::Inconclusive]);
    }

    #[test]
    fn runs_with_only_expected_failures_or_doubts_need_evidence_too() {
        for outcome in [RunOutcome::Expected, RunOutcome::NoVerdict(Doubt::Expected)] {
            let exit = |checks| {
                let mut evidence = Evidence::default();
                evidence.promises.add_checks("tests-pass", checks);
                let mut tally = Tally::default();
                tally.add(&outcome, &evidence);
                tally.exit()
            };
            assert_eq!([0, 1].map(exit), [Exit::Nothing, Exit::Clean]);
        }
    }

    #[test]
    fn a_violation_is_never_masked_unless_it_is_expected() {
        let with = |outcome| tally(&[(1, outcome), (1, RunOutcome::NoVerdict(Doubt::Harness))]).exit();
        assert_eq!([with(RunOutcome::Failed), with(RunOutcome::Expected)], [Exit::Violation, Exit::Failed]);
    }
}
