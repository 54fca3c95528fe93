//! What many runs proved. Some random plans test little, so the others make up for a few of them.

use std::collections::BTreeMap;
use std::fmt;

use super::outcome::{Doubt, Gap, RunOutcome};
use crate::host::exit::Exit;
use crate::host::text::counted;

/// After this many failed starts in a row, or if the very first run fails to start, the system counts as one that does not start.
const UNSTARTED_MAX: u64 = 3;

/// What a command accepts among runs without a violation.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Tolerance {
    /// At most one run in so many may be untested. `None`: any number, as long as one run tested something.
    untested_one_in: Option<u64>,
    /// Whether a failed start counts as untested if the system starts in other runs. Otherwise it is undecided.
    excuses_failed_starts: bool,
    /// Whether a run holds however few requests it had, as long as the system came back. It is undecided if even that is not shown.
    needs_only_recovery: bool,
}

impl Tolerance {
    /// For a series of `--runs N`. The user expects N runs of evidence, so nearly all have to test something.
    pub const RUNS: Self = Self { untested_one_in: Some(10), excuses_failed_starts: true, needs_only_recovery: false };
    /// For `hunt`, where a system that fails to start is a finding.
    pub const HUNT: Self = Self { excuses_failed_starts: false, ..Self::RUNS };
    /// For campaigns, searches and `Check`. Their plans are short or aimed, and often miss on a correct system.
    pub const SEARCH: Self = Self { untested_one_in: None, ..Self::HUNT };
    /// For the states of `explore`. An early state has little to keep, so only the whole exploration has to test something.
    pub const EXPLORE: Self = Self { needs_only_recovery: true, ..Self::SEARCH };

    /// What an outcome counts as in a command with this tolerance.
    pub fn apply(self, outcome: RunOutcome) -> RunOutcome {
        if !self.needs_only_recovery {
            return outcome;
        }
        // A gap names what the run did not test.
        match outcome.gap() {
            Some(Gap::SomeFaults | Gap::AllFaults | Gap::Answers | Gap::AllButRecovery) => RunOutcome::Held,
            Some(Gap::Everything) => RunOutcome::Undecided(Doubt::Unchecked),
            // A property that lacks the requests which it is about has not held in this state.
            Some(Gap::Events) | None => outcome,
        }
    }
}

/// The outcomes of the runs so far.
#[derive(Debug)]
pub(crate) struct Tally {
    tolerance: Tolerance,
    pub runs: u64,
    pub failed: u64,
    pub expected: u64,
    /// The runs that tested little or nothing, and among them those that tested nothing.
    pub untested: u64,
    empty: u64,
    /// The further runs in which a requested fault had no effect.
    pub partial: u64,
    pub undecided: u64,
    not_executed: u64,
    unstarted_in_a_row: u64,
    never_starts: bool,
    /// In how many runs each requested fault had no effect.
    missed: BTreeMap<String, u64>,
}

/// A reason why runs are not OK.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Objection {
    Violations(u64),
    NotExecuted(u64),
    NoRun,
    NeverStarts,
    NothingTested,
    Undecided(u64),
    NoEffect { fault: String },
    TooManyUntested { one_in: u64 },
}

impl Tally {
    pub fn new(tolerance: Tolerance) -> Self {
        Self {
            tolerance,
            runs: 0,
            failed: 0,
            expected: 0,
            untested: 0,
            empty: 0,
            partial: 0,
            undecided: 0,
            not_executed: 0,
            unstarted_in_a_row: 0,
            never_starts: false,
            missed: BTreeMap::new(),
        }
    }

    pub fn add(&mut self, outcome: &RunOutcome) {
        self.runs += 1;
        let is_unstarted = outcome.never_started();
        self.unstarted_in_a_row = if is_unstarted { self.unstarted_in_a_row + 1 } else { 0 };
        match outcome {
            RunOutcome::Held => {}
            RunOutcome::Failed => self.failed += 1,
            RunOutcome::Expected => self.expected += 1,
            RunOutcome::Untested { gap, missed } => self.add_gap(*gap, missed),
            RunOutcome::Undecided(Doubt::Harness) => self.not_executed += 1,
            RunOutcome::Undecided(Doubt::NeverStarted) if self.tolerance.excuses_failed_starts => {
                if self.unstarted_in_a_row >= UNSTARTED_MAX.min(self.runs) {
                    self.never_starts = true;
                } else {
                    self.add_gap(Gap::Everything, &[]);
                }
            }
            RunOutcome::Undecided(_) => self.undecided += 1,
        }
    }

    fn add_gap(&mut self, gap: Gap, missed: &[String]) {
        if gap == Gap::SomeFaults {
            self.partial += 1;
        } else {
            self.untested += 1;
        }
        self.empty += u64::from(gap.is_empty_run());
        for name in missed {
            *self.missed.entry(name.clone()).or_default() += 1;
        }
    }

    /// Whether more runs would only fail to start too.
    pub fn never_starts(&self) -> bool {
        self.never_starts
    }

    /// Everything that keeps the runs from being OK, the gravest first.
    pub fn objections(&self) -> Vec<Objection> {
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
        if self.never_starts {
            all.push(Objection::NeverStarts);
        }
        let one_in = self.tolerance.untested_one_in;
        // With a limit on untested runs, `TooManyUntested` covers a series in which each run tested just a little.
        if self.empty == self.runs || one_in.is_none() && self.untested == self.runs {
            all.push(Objection::NothingTested);
        }
        if self.undecided > 0 {
            all.push(Objection::Undecided(self.undecided));
        }
        for (fault, missed) in &self.missed {
            // An empty run lists no missed faults, and shows no effect either.
            if missed + self.empty == self.runs {
                all.push(Objection::NoEffect { fault: fault.clone() });
            }
        }
        if let Some(one_in) = one_in
            && self.untested * one_in > self.runs
        {
            all.push(Objection::TooManyUntested { one_in });
        }
        all
    }

    pub fn exit(&self) -> Exit {
        self.objections().iter().map(Objection::exit).fold(Exit::Clean, Exit::worst)
    }
}

impl Objection {
    pub fn exit(&self) -> Exit {
        match self {
            Self::Violations(_) => Exit::Violation,
            Self::NotExecuted(_) => Exit::Failed,
            Self::NoRun | Self::NeverStarts | Self::NothingTested => Exit::Nothing,
            Self::Undecided(_) | Self::NoEffect { .. } | Self::TooManyUntested { .. } => Exit::Inconclusive,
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
            Self::NeverStarts => write!(f, "the system does not start"),
            Self::NothingTested => write!(f, "no run tested enough for a verdict"),
            Self::Undecided(count) => write!(f, "{} could not be checked", runs(count)),
            Self::NoEffect { fault } => write!(f, "`{fault}` never had an effect"),
            Self::TooManyUntested { one_in } => write!(f, "more than 1 in {one_in} tested little or nothing"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Doubt, Exit, Gap, Objection, RunOutcome, Tally, Tolerance};

    const HELD: RunOutcome = RunOutcome::Held;
    const UNSTARTED: RunOutcome = RunOutcome::Undecided(Doubt::NeverStarted);

    /// The tally of so many runs with each outcome, in this order.
    fn tally(tolerance: Tolerance, runs: &[(u64, RunOutcome)]) -> Tally {
        let mut tally = Tally::new(tolerance);
        for (count, outcome) in runs {
            (0..*count).for_each(|_| tally.add(outcome));
        }
        tally
    }

    #[test]
    fn a_series_allows_one_untested_run_in_ten_and_a_search_any_number() {
        let little = RunOutcome::untested(Gap::Events);
        let exits = |held, untested| {
            [Tolerance::RUNS, Tolerance::SEARCH].map(|of| tally(of, &[(held, HELD), (untested, little.clone())]).exit())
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
        let never = tally(Tolerance::RUNS, &[(19, missed), (1, RunOutcome::untested(Gap::Everything))]);
        assert_eq!(never.objections(), [Objection::NoEffect { fault: "pause".to_owned() }]);
    }

    #[test]
    fn no_number_of_clean_runs_makes_up_for_an_undecided_one() {
        for (doubt, exit) in [(Doubt::Unchecked, Exit::Inconclusive), (Doubt::Harness, Exit::Failed)] {
            assert_eq!(tally(Tolerance::SEARCH, &[(999, HELD), (1, RunOutcome::Undecided(doubt))]).exit(), exit);
        }
    }

    #[test]
    fn only_a_series_excuses_a_rare_failed_start() {
        assert_eq!(tally(Tolerance::RUNS, &[(30, HELD), (2, UNSTARTED)]).exit(), Exit::Clean);
        assert_eq!(tally(Tolerance::HUNT, &[(30, HELD), (1, UNSTARTED)]).exit(), Exit::Inconclusive);
        assert!(tally(Tolerance::RUNS, &[(30, HELD), (3, UNSTARTED)]).never_starts());
        assert!(tally(Tolerance::RUNS, &[(1, UNSTARTED)]).never_starts());
    }

    #[test]
    fn a_violation_is_never_masked_unless_it_is_expected() {
        let with = |outcome| tally(Tolerance::RUNS, &[(1, outcome), (1, RunOutcome::Undecided(Doubt::Harness))]).exit();
        assert_eq!([with(RunOutcome::Failed), with(RunOutcome::Expected)], [Exit::Violation, Exit::Failed]);
    }
}
