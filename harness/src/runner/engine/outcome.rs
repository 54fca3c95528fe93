//! What one run proved. Every command classifies its runs here, and adds them up in a [`super::tally::Tally`].

use serde::{Deserialize, Serialize};
use temblor_checkers::reason::Reason;
use temblor_checkers::tested::IMPLIED;
use temblor_checkers::verdict::{Judgement, Outcome, Standing, Verdict};

use crate::host::exit::Exit;

/// What one run proved.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RunOutcome {
    /// Each promise held or is untested.
    Ok,
    /// The run has a violation.
    Failed,
    /// The run has violations, and the user expects all of them.
    Expected,
    /// The run tested too little. Other plans can make up for that.
    Untested(Gap),
    /// The run has no verdict, and may hide a violation. No other plan makes up for that.
    NoVerdict(Doubt),
}

/// What a run did not test, the largest gap last.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Gap {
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
            Outcome::Clean => Self::Ok,
            Outcome::Violation => Self::Failed,
            Outcome::Nothing(_) if matches!(verdict.reasons[..], [Reason::NeverStarted { .. }]) => {
                Self::NoVerdict(Doubt::NeverStarted)
            }
            // Whether the required promises were tested is decided for all runs together.
            _ if matches!(verdict.reasons[..], [Reason::Untested { .. }]) => Self::Ok,
            Outcome::Nothing(_) if has_recovered(verdict) => Self::Untested(Gap::AllButRecovery),
            Outcome::Nothing(_) => Self::Untested(Gap::Everything),
            Outcome::Inconclusive(_) => Self::inconclusive(verdict),
        }
    }

    /// An inconclusive run is only untested if another plan could make up for each of its reasons.
    fn inconclusive(verdict: &Verdict) -> Self {
        let mut largest = Gap::SomeFaults;
        for reason in &verdict.reasons {
            let gap = match reason {
                _ if !reason.is_gap() => return Self::NoVerdict(Doubt::Unchecked),
                // `hits` has the classes of the faults that had an effect.
                Reason::NoEffect { .. } if !verdict.counts.hits.is_empty() => Gap::SomeFaults,
                Reason::NoEffect { .. } | Reason::NoFaultHadEffect { .. } => Gap::AllFaults,
                Reason::NoEvents { .. } => Gap::Events,
                Reason::Untested { .. } => continue,
                _ => Gap::Answers,
            };
            largest = largest.max(gap);
        }
        Self::Untested(largest)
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
            Self::Untested(gap) => Some(*gap),
            _ => None,
        }
    }

    /// Whether the promises that held in the run count as tested.
    pub(crate) fn has_evidence(&self) -> bool {
        matches!(
            self,
            Self::Ok
                | Self::Failed
                | Self::Expected
                | Self::Untested(Gap::SomeFaults)
                | Self::NoVerdict(Doubt::Expected)
        )
    }

    /// Whether the run had nothing to judge.
    pub(crate) fn is_empty_run(&self) -> bool {
        self.never_started() || self.gap().is_some_and(Gap::is_empty_run)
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
