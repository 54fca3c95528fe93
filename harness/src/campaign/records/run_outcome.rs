//! Converts between what a run proved and its line in the journal, which also says why a run proved nothing.

use super::line_state::MarkReason;
use super::record::RunLine;
use super::status::RunMark;
use crate::runner::engine::evidence::Evidence;
use crate::runner::engine::outcome::{Doubt, Gap, RunOutcome};
use crate::runner::engine::undecided::NoVerdict;

impl RunLine {
    /// Why the run has no verdict, if it has none.
    pub(crate) fn undecided(&self) -> Option<NoVerdict> {
        let was_host_busy = self.details.as_ref().is_some_and(|details| details.was_host_busy);
        match self.outcome() {
            RunOutcome::NoVerdict(doubt) if self.mark == RunMark::NoVerdict => {
                Some(NoVerdict { was_host_busy, ..NoVerdict::new(doubt, &self.why) })
            }
            _ => None,
        }
    }

    /// Notes that the run takes the place of an earlier attempt. If that had no verdict, the summary still lists its
    /// reason: a system that livelocks only sometimes looks like a late host.
    pub(crate) fn replace_attempt(&mut self, earlier: &Self) {
        self.again += earlier.again + 1;
        let details = self.details_mut();
        let reasons = earlier.details.iter().flat_map(|replaced| replaced.repeated_because.clone());
        details.repeated_because.splice(..0, reasons.chain([earlier.why.clone()]));
        if let Some(replaced) = &earlier.details {
            details.undecided.add_all(&replaced.undecided);
        }
        if let Some(NoVerdict { doubt: doubt @ (Doubt::Host | Doubt::Unchecked), why, .. }) = earlier.undecided() {
            details.undecided.add(NoVerdict::new(doubt, &format!("repeated, because {why}")), None);
        }
    }

    /// Whether the run is untested or has no verdict.
    pub(crate) fn proves_nothing(&self) -> bool {
        matches!(self.mark, RunMark::Untested | RunMark::NoVerdict)
    }

    /// Why the run proves nothing, if it does.
    pub(crate) fn reason(&self) -> Option<MarkReason> {
        self.details.as_ref()?.reason
    }

    /// Whether the run has violations, and all of them are expected.
    pub(crate) fn is_expected(&self) -> bool {
        let has_expected =
            self.reached().into_iter().flat_map(|reached| reached.expected.values()).any(|count| *count > 0);
        self.mark == RunMark::Violation && self.failure.is_none() && has_expected
    }

    /// Whether the run repeated a failure, and was neither kept nor shrunk.
    pub(crate) fn is_repeat(&self) -> bool {
        self.failure.is_some() && self.details.as_ref().is_some_and(|details| details.caveats.unexamined_repeats > 0)
    }

    /// What the run proved. Whether a planted bug was found is counted separately.
    pub(crate) fn outcome(&self) -> RunOutcome {
        match self.mark {
            RunMark::Violation if self.is_expected() => RunOutcome::Expected,
            RunMark::Violation => RunOutcome::Failed,
            RunMark::Ok | RunMark::Found | RunMark::Missed => RunOutcome::Ok,
            RunMark::Untested if self.is_partly_tested() => RunOutcome::Untested(Gap::Answers),
            RunMark::Untested => RunOutcome::Untested(Gap::Everything),
            // A batch of an exploration stands for many states, and none of them may lack a verdict.
            RunMark::NoVerdict if self.reached().is_some_and(|reached| reached.explored.is_some()) => {
                RunOutcome::NoVerdict(Doubt::Unchecked)
            }
            RunMark::NoVerdict => RunOutcome::NoVerdict(self.reason().map_or(Doubt::Unchecked, MarkReason::doubt)),
            RunMark::DidNotRun => RunOutcome::NoVerdict(Doubt::Harness),
        }
    }

    pub(super) fn is_partly_tested(&self) -> bool {
        self.details.as_ref().is_some_and(|details| details.is_partly_tested)
    }

    /// What the runs of this line add to the evidence for their system. The cells account for their faults.
    pub(crate) fn evidence(&self) -> Evidence {
        let mut evidence = Evidence::default();
        // A run with a planted bug is no test of the system.
        if matches!(self.mark, RunMark::Found | RunMark::Missed) {
            return evidence;
        }

        let counts = self.outcome().has_evidence();
        for (property, checks) in &self.exercised {
            evidence.promises.add_checks(property, if counts { *checks } else { 0 });
        }
        if let Some(reached) = self.reached() {
            evidence.promises.demand_where(|_| reached.fail_unexercised);
            for (property, cause) in &reached.untested {
                evidence.promises.demand(property);
                if !cause.is_empty() {
                    evidence.promises.add_cause(property, cause);
                }
            }
            evidence.skipped.extend(reached.unavailable.iter().cloned());
        }
        evidence
    }

    /// Whether a search made the run only to record steps or calls, and it had no violation.
    pub(crate) fn is_recording(&self) -> bool {
        self.reason() == Some(MarkReason::Recording)
    }
}

impl RunMark {
    /// The mark that the journal stores for a run with this outcome.
    pub(super) fn of_outcome(outcome: &RunOutcome) -> Self {
        match outcome {
            RunOutcome::Ok => Self::Ok,
            RunOutcome::Failed | RunOutcome::Expected => Self::Violation,
            RunOutcome::Untested(Gap::PlantedBug) => Self::Missed,
            RunOutcome::Untested(_) => Self::Untested,
            RunOutcome::NoVerdict(Doubt::Harness) => Self::DidNotRun,
            RunOutcome::NoVerdict(_) => Self::NoVerdict,
        }
    }
}
