//! What the run of a line in the journal proved, and why it proved nothing if so.

use super::line_state::MarkReason;
use super::record::RunLine;
use super::status::RunMark;
use crate::runner::engine::outcome::{Doubt, Gap, RunOutcome};
use crate::runner::engine::undecided::Undecided;

impl RunLine {
    /// Why the run is undecided, if it is.
    pub(crate) fn undecided(&self) -> Option<Undecided> {
        let was_host_busy = self.reached.as_ref().is_some_and(|reached| reached.was_host_busy);
        match self.outcome() {
            RunOutcome::Undecided(doubt) if self.mark == RunMark::Undecided => {
                Some(Undecided { was_host_busy, ..Undecided::new(doubt, &self.why) })
            }
            _ => None,
        }
    }

    /// Notes that the run takes the place of an earlier attempt. If that had no verdict, the summary still lists its reason:
    /// a system that livelocks only sometimes looks like a late host.
    pub(crate) fn replace_attempt(&mut self, earlier: &Self) {
        self.again += earlier.again + 1;
        let reached = self.reached.get_or_insert_default();
        let reasons = earlier.reached.iter().flat_map(|its| its.repeated_because.clone());
        reached.repeated_because.splice(..0, reasons.chain([earlier.why.clone()]));
        earlier.reached.iter().for_each(|its| reached.undecided.add_all(&its.undecided));
        if let Some(Undecided { doubt: doubt @ (Doubt::Host | Doubt::Unchecked), why, .. }) = earlier.undecided() {
            reached.undecided.add(Undecided::new(doubt, &format!("repeated, because {why}")), None);
        }
    }

    /// Whether the run is hardly tested or undecided.
    pub(crate) fn proves_nothing(&self) -> bool {
        matches!(self.mark, RunMark::Idle | RunMark::Undecided)
    }

    /// Why the run proves nothing, if it does.
    pub(crate) fn reason(&self) -> Option<MarkReason> {
        self.reached.as_ref()?.reason
    }

    /// Whether it has violations, and all of them are expected.
    pub(crate) fn is_expected(&self) -> bool {
        let has_expected = self.reached.iter().flat_map(|reached| reached.expected.values()).any(|count| *count > 0);
        self.mark == RunMark::Violation && self.failure.is_none() && has_expected
    }

    /// Whether it repeated a failure, and was neither kept nor shrunk.
    pub(crate) fn is_repeat(&self) -> bool {
        self.failure.is_some() && self.reached.as_ref().is_some_and(|reached| reached.unexamined_repeats > 0)
    }

    /// What it proved. Whether a planted bug was found is counted separately.
    pub(crate) fn outcome(&self) -> RunOutcome {
        match self.mark {
            RunMark::Violation if self.is_expected() => RunOutcome::Expected,
            RunMark::Violation => RunOutcome::Failed,
            RunMark::Held | RunMark::Found | RunMark::Missed => RunOutcome::Held,
            RunMark::Idle => RunOutcome::untested(Gap::Everything),
            // A part of an exploration stands for many states, and none of them may lack a verdict.
            RunMark::Undecided if self.reached.as_ref().is_some_and(|reached| reached.explored.is_some()) => {
                RunOutcome::Undecided(Doubt::Unchecked)
            }
            RunMark::Undecided => RunOutcome::Undecided(self.reason().map_or(Doubt::Unchecked, MarkReason::doubt)),
            RunMark::Failed => RunOutcome::Undecided(Doubt::Harness),
        }
    }

    /// Whether a search only ran it to record steps or calls, and it held.
    pub(crate) fn is_recording(&self) -> bool {
        self.reason() == Some(MarkReason::Recording)
    }
}
