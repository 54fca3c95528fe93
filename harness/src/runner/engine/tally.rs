//! What many runs proved. Some random plans test little, so the others make up for a few of them.

use std::collections::BTreeMap;
use std::fmt;

use super::outcome::{Doubt, Gap, RunOutcome};
use super::starts::{StartProblem, Starts, is_too_often};
use crate::host::exit::Exit;
use crate::host::text::counted;

/// At most one run in this many may lack a verdict because the host was late.
const LATE_ONE_IN: u64 = 100;
/// The gaps of runs whose verdict is OK.
const GAPS_OF_OK_RUNS: [Gap; 3] = [Gap::LeaderUnderFaults, Gap::Promises, Gap::AllButSurvival];

/// What a command accepts among runs without a violation.
#[derive(Clone, Copy, Debug)]
pub struct Tolerance {
    /// The gaps with which a run still counts as OK.
    accepted_gaps: &'static [Gap],
    /// At most one run in this many may be hardly tested. `None`: any number, as long as one run tested something.
    untested_one_in: Option<u64>,
    /// Whether failed starts fall under the rule of [`Starts`]. Otherwise each is a run without a verdict.
    excuses_failed_starts: bool,
    /// Whether a run is OK however few requests it had, as long as the system came back. It has no verdict if even that
    /// is not shown.
    needs_only_recovery: bool,
}

impl Tolerance {
    /// For a series of `--runs N`. The user expects N runs of evidence, so nearly all have to test something.
    pub const RUNS: Self = Self {
        accepted_gaps: &GAPS_OF_OK_RUNS,
        untested_one_in: Some(10),
        excuses_failed_starts: true,
        needs_only_recovery: false,
    };
    /// For campaigns and searches. Their plans are short or aimed, and often miss on a correct system.
    pub const SEARCH: Self = Self { accepted_gaps: &[Gap::LeaderUnderFaults], untested_one_in: None, ..Self::RUNS };
    /// For `Check`, which has tried a start again before it counts the run.
    pub(crate) const CHECK: Self = Self { untested_one_in: None, excuses_failed_starts: false, ..Self::RUNS };
    /// For the states of `explore`. An early state has little to keep, so only the whole exploration has to test
    /// something.
    pub(crate) const EXPLORE: Self = Self { needs_only_recovery: true, ..Self::CHECK };

    /// What an outcome counts as in a command with this tolerance.
    pub fn apply(self, outcome: RunOutcome) -> RunOutcome {
        // A gap names what the run did not test.
        match outcome.gap() {
            Some(gap) if self.accepted_gaps.contains(&gap) => RunOutcome::Ok,
            _ if !self.needs_only_recovery => outcome,
            Some(Gap::SomeFaults | Gap::AllFaults | Gap::Answers | Gap::AllButRecovery) => RunOutcome::Ok,
            Some(Gap::Everything) => RunOutcome::NoVerdict(Doubt::Unchecked),
            // A property that lacks the requests which it is about has not held in this state.
            _ => outcome,
        }
    }
}

/// The outcomes of the runs so far.
#[derive(Debug)]
pub(crate) struct Tally {
    tolerance: Tolerance,
    pub runs: u64,
    /// The runs with a violation, and those whose violations are all expected.
    pub failed: u64,
    pub expected: u64,
    /// The runs that are "OK, but untested".
    pub ok_but_untested: u64,
    /// The runs that are hardly tested.
    pub hardly_tested: u64,
    /// Those of the hardly tested runs that had nothing to judge.
    without_any_test: u64,
    /// The runs in which some faults had an effect, but a requested one had none. They don't count as hardly tested.
    pub with_missed_fault: u64,
    /// The runs without a verdict, apart from those in the next three fields.
    pub undecided: u64,
    /// The runs without a verdict because the host was late.
    pub late: u64,
    /// The runs without a verdict for a reason that the user has declared in `[[expected]]`.
    pub declared: u64,
    /// The runs that temblor failed to execute.
    not_executed: u64,
    /// The attempts that were repeated because the host was late.
    pub late_attempts: u64,
    pub starts: Starts,
    /// In how many runs each requested fault had no effect.
    missed: BTreeMap<String, u64>,
}

/// A reason why runs are not OK.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Objection {
    Violations(u64),
    NotExecuted(u64),
    NoRun,
    Starts(StartProblem),
    NothingTested,
    NoVerdict(u64),
    TooManyLate(u64),
    TooManyLateAttempts(u64),
    NoEffect { fault: String },
    TooManyUntested { one_in: u64 },
}

impl Tally {
    pub(crate) fn new(tolerance: Tolerance) -> Self {
        Self {
            tolerance,
            runs: 0,
            failed: 0,
            expected: 0,
            ok_but_untested: 0,
            hardly_tested: 0,
            without_any_test: 0,
            with_missed_fault: 0,
            undecided: 0,
            not_executed: 0,
            late_attempts: 0,
            late: 0,
            declared: 0,
            starts: Starts::default(),
            missed: BTreeMap::new(),
        }
    }

    pub(crate) fn add(&mut self, outcome: &RunOutcome) {
        self.add_many(outcome, 1);
    }

    pub(crate) fn add_many(&mut self, outcome: &RunOutcome, count: u64) {
        self.runs += count;
        if self.tolerance.excuses_failed_starts {
            self.starts.add_many(outcome, count);
        }
        if matches!(outcome.gap(), Some(Gap::Promises | Gap::LeaderUnderFaults)) {
            self.ok_but_untested += count;
        }
        match &self.tolerance.apply(outcome.clone()) {
            RunOutcome::Ok => {}
            RunOutcome::Failed => self.failed += count,
            RunOutcome::Expected => self.expected += count,
            RunOutcome::Untested { gap, missed } => self.add_gap(*gap, missed, count),
            RunOutcome::NoVerdict(Doubt::Harness) => self.not_executed += count,
            RunOutcome::NoVerdict(Doubt::Host) => self.late += count,
            RunOutcome::NoVerdict(Doubt::Expected) => self.declared += count,
            _ if outcome.never_started() && self.tolerance.excuses_failed_starts => {}
            RunOutcome::NoVerdict(_) => self.undecided += count,
        }
    }

    fn add_gap(&mut self, gap: Gap, missed: &[String], count: u64) {
        if gap == Gap::SomeFaults {
            self.with_missed_fault += count;
        } else {
            self.hardly_tested += count;
        }
        if gap.is_empty_run() {
            self.without_any_test += count;
        }
        for name in missed {
            *self.missed.entry(name.clone()).or_default() += count;
        }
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

        // Failed starts, a late host and declared reasons are excused, up to limits of their own.
        let excused = self.starts.failed + self.late + self.declared;
        let without_any_test = self.without_any_test + excused;
        let one_in = self.tolerance.untested_one_in;
        // With a limit on untested runs, `TooManyUntested` covers a series in which each run tested just a little.
        let has_tested_nothing =
            without_any_test == self.runs || one_in.is_none() && self.hardly_tested + excused == self.runs;
        // Failed starts and a late host have objections of their own.
        if has_tested_nothing && self.starts.failed + self.late < self.runs {
            all.push(Objection::NothingTested);
        }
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

        for (fault, missed) in &self.missed {
            // An empty run lists no missed faults, and shows no effect either.
            if missed + without_any_test == self.runs {
                all.push(Objection::NoEffect { fault: fault.clone() });
            }
        }
        if let Some(one_in) = one_in
            && self.hardly_tested * one_in > self.runs - excused
        {
            all.push(Objection::TooManyUntested { one_in });
        }
        all
    }

    pub(crate) fn exit(&self) -> Exit {
        self.objections().iter().map(Objection::exit).fold(Exit::Clean, Exit::worst)
    }
}

impl Objection {
    pub(crate) fn exit(&self) -> Exit {
        match self {
            Self::Violations(_) => Exit::Violation,
            Self::NotExecuted(_) => Exit::Failed,
            Self::Starts(problem) => problem.exit(),
            Self::NoRun | Self::NothingTested => Exit::Nothing,
            Self::NoVerdict(_)
            | Self::TooManyLate(_)
            | Self::TooManyLateAttempts(_)
            | Self::NoEffect { .. }
            | Self::TooManyUntested { .. } => Exit::Inconclusive,
        }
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
                write!(f, "{} could not be checked on a late host, more than 1 in {LATE_ONE_IN}", runs(count))
            }
            Self::TooManyLateAttempts(count) => {
                write!(f, "{count} late attempts had to be repeated, so the host is too busy or the system livelocks")
            }
            Self::NothingTested => write!(f, "no run tested enough for a verdict"),
            Self::NoVerdict(count) => write!(f, "{} could not be checked", runs(count)),
            Self::NoEffect { fault } => write!(f, "`{fault}` never had an effect"),
            Self::TooManyUntested { one_in } => write!(f, "more than 1 in {one_in} were hardly tested"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Doubt, Exit, Gap, Objection, RunOutcome, Tally, Tolerance};

    const HELD: RunOutcome = RunOutcome::Ok;
    const UNSTARTED: RunOutcome = RunOutcome::NoVerdict(Doubt::NeverStarted);

    /// The tally of this many runs with each outcome, in this order.
    fn with_gap(gap: Gap) -> RunOutcome {
        RunOutcome::Untested { gap, missed: Vec::new() }
    }

    fn tally(tolerance: Tolerance, runs: &[(u64, RunOutcome)]) -> Tally {
        let mut tally = Tally::new(tolerance);
        for (count, outcome) in runs {
            (0..*count).for_each(|_| tally.add(outcome));
        }
        tally
    }

    #[test]
    fn a_series_allows_one_untested_run_in_ten_and_a_search_any_number() {
        let little = with_gap(Gap::Events);
        let exits = |held, hardly_tested| {
            [Tolerance::RUNS, Tolerance::SEARCH]
                .map(|of| tally(of, &[(held, HELD), (hardly_tested, little.clone())]).exit())
        };
        assert_eq!(exits(9, 1), [Exit::Clean, Exit::Clean]);
        assert_eq!(exits(8, 1), [Exit::Inconclusive, Exit::Clean]);
        assert_eq!(exits(0, 5), [Exit::Inconclusive, Exit::Nothing]);
        assert_eq!(exits(0, 0), [Exit::Nothing, Exit::Nothing]);
    }

    #[test]
    fn a_requested_fault_needs_an_effect_in_one_run() {
        let missed = RunOutcome::Untested { gap: Gap::SomeFaults, missed: vec!["pause".to_owned()] };
        assert_eq!(tally(Tolerance::RUNS, &[(19, missed.clone()), (1, HELD)]).exit(), Exit::Clean);
        let never = tally(Tolerance::RUNS, &[(19, missed), (1, with_gap(Gap::Everything))]);
        assert_eq!(never.objections(), [Objection::NoEffect { fault: "pause".to_owned() }]);
    }

    #[test]
    fn no_number_of_clean_runs_makes_up_for_an_undecided_one() {
        for (doubt, exit) in [(Doubt::Unchecked, Exit::Inconclusive), (Doubt::Harness, Exit::Failed)] {
            assert_eq!(tally(Tolerance::SEARCH, &[(999, HELD), (1, RunOutcome::NoVerdict(doubt))]).exit(), exit);
        }
    }

    #[test]
    fn a_series_and_a_search_excuse_a_rare_failed_start() {
        for tolerance in [Tolerance::RUNS, Tolerance::SEARCH] {
            let exit = |held, failed| tally(tolerance, &[(held, HELD), (failed, UNSTARTED)]).exit();
            assert_eq!(
                [exit(2, 2), exit(2, 3), exit(99, 5), exit(0, 1)],
                [Exit::Clean, Exit::Inconclusive, Exit::Nothing, Exit::Nothing]
            );
            assert_eq!(tally(tolerance, &[(1, UNSTARTED), (1, with_gap(Gap::Everything))]).exit(), Exit::Nothing);
        }
        assert_eq!(tally(Tolerance::CHECK, &[(30, HELD), (1, UNSTARTED)]).exit(), Exit::Inconclusive);
    }

    #[test]
    fn a_late_host_may_cost_one_verdict_in_a_hundred_and_a_declared_reason_all_but_one() {
        for tolerance in [Tolerance::RUNS, Tolerance::SEARCH] {
            let exit =
                |held, others, doubt| tally(tolerance, &[(held, HELD), (others, RunOutcome::NoVerdict(doubt))]).exit();
            assert_eq!(
                [99, 98, 0].map(|held| exit(held, 1, Doubt::Host)),
                [Exit::Clean, Exit::Inconclusive, Exit::Inconclusive]
            );
            assert_eq!([1, 0].map(|held| exit(held, 50, Doubt::Expected)), [Exit::Clean, Exit::Nothing]);
        }
    }

    #[test]
    fn a_violation_is_never_masked_unless_it_is_expected() {
        let with = |outcome| tally(Tolerance::RUNS, &[(1, outcome), (1, RunOutcome::NoVerdict(Doubt::Harness))]).exit();
        assert_eq!([with(RunOutcome::Failed), with(RunOutcome::Expected)], [Exit::Violation, Exit::Failed]);
    }
}
