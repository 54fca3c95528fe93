//! What one run proved. Every command classifies its runs here; [`super::tally::Tolerance`] has the ways in which
//! commands differ.

use serde::{Deserialize, Serialize};
use temblor_checkers::reason::Reason;
use temblor_checkers::verdict::{Judgement, Outcome, Standing, Verdict};

use crate::host::exit::Exit;
use crate::report::summary::is_tested;
use crate::report::unexercised::IMPLIED;

/// What one run proved.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RunOutcome {
    /// OK: every promise held, and some could have been broken.
    Ok,
    /// The run has a violation.
    Failed,
    /// The run has violations, and the user expects all of them.
    Expected,
    /// The run is untested or hardly tested, depending on its gap. Other plans can make up for that.
    Untested {
        /// What the run did not test.
        gap: Gap,
        /// The requested faults that had no effect.
        missed: Vec<String>,
    },
    /// The run has no verdict, and may hide a violation. No other plan makes up for that.
    NoVerdict(Doubt),
}

/// What a run did not test, the largest gap last.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Gap {
    /// The verdict is "OK, but untested", because only `eventual-leadership` was exercised, and without a fault.
    LeaderUnderFaults,
    /// The verdict is "OK, but untested", because no promise was exercised.
    Promises,
    /// The verdict is OK, but the system promises only to survive and to recover.
    AllButSurvival,
    /// A search made the run without faults, only to record steps or calls.
    Recording,
    /// The planted bug did not show.
    PlantedBug,
    /// The system served, and some faults had an effect, but a requested one had none.
    SomeFaults,
    /// The system served, but no fault had an effect.
    AllFaults,
    /// Too few requests were answered, or faults took the answers that mattered.
    Answers,
    /// A promised property lacks the events that it is about.
    Events,
    /// The system recovered, but nothing happened that could break another promise.
    AllButRecovery,
    /// Nothing happened that could break a promise.
    Everything,
}

/// Why a run has no verdict, the gravest first. A verdict alone gives `NeverStarted` or `Unchecked`, which
/// `NoVerdict` in `undecided.rs` refines.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Doubt {
    /// The system never started, because a node crashed.
    CrashedAtStart,
    /// temblor or its host failed.
    Harness,
    /// A property is unknown, or the history is cut short.
    Unchecked,
    /// The system never became ready.
    NeverStarted,
    /// The host was late or suspended.
    Host,
    /// The user has declared the reason in `[[expected]]`.
    Expected,
}

impl RunOutcome {
    /// The outcome of a run that temblor completed.
    pub fn of(verdict: &Verdict) -> Self {
        match &verdict.outcome {
            // `checks` counts how often a promise other than survival could have been broken.
            Outcome::Clean => match (is_tested(verdict), checks(verdict)) {
                (true, 1..) => Self::Ok,
                (true, 0) => Self::untested(Gap::AllButSurvival),
                (false, 1..) => Self::untested(Gap::LeaderUnderFaults),
                (false, 0) => Self::untested(Gap::Promises),
            },
            Outcome::Violation => Self::Failed,
            Outcome::Nothing(_) if matches!(verdict.reasons[..], [Reason::NeverStarted { .. }]) => {
                Self::NoVerdict(Doubt::NeverStarted)
            }
            Outcome::Nothing(_) if has_recovered(verdict) => Self::untested(Gap::AllButRecovery),
            Outcome::Nothing(_) => Self::untested(Gap::Everything),
            Outcome::Inconclusive(_) => Self::inconclusive(verdict),
        }
    }

    /// An inconclusive run is only untested if another plan could make up for each of its reasons.
    fn inconclusive(verdict: &Verdict) -> Self {
        let mut largest = Gap::SomeFaults;
        let mut missed = Vec::new();
        for reason in &verdict.reasons {
            let Some(gap) = Self::gap_of(reason, verdict) else { return Self::NoVerdict(Doubt::Unchecked) };
            if let Reason::NoEffect { fault, .. } = reason {
                missed.push(fault.clone());
            }
            largest = largest.max(gap);
        }
        Self::Untested { gap: largest, missed }
    }

    /// What a run with this reason did not test; `None` if the reason may hide a violation.
    pub(super) fn gap_of(reason: &Reason, verdict: &Verdict) -> Option<Gap> {
        Some(match reason {
            // `hits` has the classes of the faults that had an effect.
            Reason::NoEffect { .. } if !verdict.counts.hits.is_empty() => Gap::SomeFaults,
            Reason::NoEffect { .. } | Reason::NoFaultHadEffect { .. } => Gap::AllFaults,
            Reason::TooFewAnswers { .. } | Reason::FaultsMissedTests { .. } | Reason::HiddenByFaults { .. } => {
                Gap::Answers
            }
            Reason::NoEvents { .. } => Gap::Events,
            // That includes any reason that is added later.
            _ => return None,
        })
    }

    /// An untested run in which no particular fault was missed.
    pub(crate) fn untested(gap: Gap) -> Self {
        Self::Untested { gap, missed: Vec::new() }
    }

    /// The outcome of a run with this exit code, which also says whether it was aborted or lost files.
    pub(crate) fn with_exit(verdict: &Verdict, exit: Exit) -> Self {
        match (Self::of(verdict), exit) {
            (_, Exit::Failed) => Self::NoVerdict(Doubt::Harness),
            (_, Exit::Inconclusive) if verdict.outcome == Outcome::Clean => Self::NoVerdict(Doubt::Unchecked),
            (outcome, _) => outcome,
        }
    }

    /// What the run did not test, if it is untested.
    pub fn gap(&self) -> Option<Gap> {
        match self {
            Self::Untested { gap, .. } => Some(*gap),
            _ => None,
        }
    }

    /// Whether the system did not start.
    pub(crate) fn never_started(&self) -> bool {
        matches!(self, Self::NoVerdict(Doubt::NeverStarted | Doubt::CrashedAtStart))
    }
}

impl Gap {
    /// Whether the run had nothing to judge.
    pub fn is_empty_run(self) -> bool {
        self >= Self::AllButRecovery
    }

    /// Whether the system served its clients, so that only the faults are missing.
    pub(crate) fn lacks_only_faults(self) -> bool {
        self <= Self::AllFaults
    }
}

/// How often a promise could have been broken. Survival alone proves nothing about a node's actions.
pub(super) fn checks(verdict: &Verdict) -> u64 {
    let promised = verdict.properties.iter().filter(|judged| judged.standing == Standing::Promised);
    promised.filter(|judged| !IMPLIED.contains(&judged.property.as_str())).map(|judged| judged.exercised).sum()
}

/// Whether the run has shown that the system comes back after its faults.
fn has_recovered(verdict: &Verdict) -> bool {
    verdict.properties.iter().any(|judged| {
        judged.property == "recovers"
            && judged.standing == Standing::Promised
            && judged.judgement == Judgement::Valid
            && judged.exercised > 0
    })
}

/// Why a run tested too little or has no verdict, in the checker's words.
pub(crate) fn reason(verdict: &Verdict) -> String {
    match &verdict.outcome {
        Outcome::Clean | Outcome::Violation => String::new(),
        Outcome::Nothing(reason) => reason.clone(),
        Outcome::Inconclusive(reasons) => reasons.join("; "),
    }
}
