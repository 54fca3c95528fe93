//! Runs the plans with which a campaign or a search tests the promises that its own plans have left untested.

use anyhow::Result;
use temblor_workloads::draw::Need;
use temblor_workloads::plan::Plan;

use super::WorkerPool;
use crate::campaign::records::record::RunLine;
use crate::campaign::records::status::RunMark;
use crate::campaign::search::PlanRequest;
use crate::campaign::settings::cells::Cell;
use crate::config::options::Executor;
use crate::runner::engine::pool::Slot;
use crate::runner::engine::scheduler::Request;
use crate::runner::engine::tally::Tally;
use crate::runner::sources::further::Further;

/// On real processes, a search makes this many runs from one further plan to the next, since its own plans may do as well.
const RUNS_BETWEEN: u64 = 3;

/// What the search of a system has tested so far.
#[derive(Clone, Default)]
pub(super) struct SearchEvidence {
    tally: Tally,
    further_plans: u64,
    /// The number of runs after which the next further plan may begin.
    next_after: u64,
}

impl SearchEvidence {
    pub(super) fn add(&mut self, line: &RunLine) {
        // A violation or a doubt already decides the result, but must not keep other promises from being tested.
        if matches!(line.mark, RunMark::Ok | RunMark::Untested) || line.is_expected() {
            self.tally.add(&line.outcome(), &line.evidence());
        }
    }
}

impl WorkerPool<'_> {
    /// Runs further plans until a run that is OK has tested its promises. The line that it returns stands for them all.
    pub(super) fn run_further_plans(
        &self,
        mut line: RunLine,
        cell: &Cell,
        request: Request,
        slot: &Slot,
    ) -> Result<RunLine> {
        let seed = line.seed;
        let scope = cell.scope(seed);
        for nth in 1.. {
            if line.mark != RunMark::Ok {
                break;
            }
            let mut tally = Tally::default();
            tally.add(&line.outcome(), &line.evidence());
            let Some(further) = Further::after(&tally, &scope, seed, nth) else { break };

            // The new run takes over the folder.
            line.folder = None;
            let plan = cell.further_plan(&further)?;
            let Some(result) = self.run_until_counted(line.number, &plan, None, request, slot)? else { break };
            let mut later = self.keep_or_remove_files(result, slot)?;
            match later.mark {
                RunMark::Untested if later.folder.is_none() => continue,
                RunMark::Ok => later.add_counts(&line),
                _ => {}
            }
            later.again += 1;
            line = later;
        }
        Ok(line)
    }

    /// The plan that a search should run next, if its runs have left a promise untested.
    pub(super) fn further_plan_of_search(&self, request: &PlanRequest<'_>) -> Result<Option<Plan>> {
        // In virtual time, a search makes so many runs that it needs none, unless their number is fixed.
        let is_virtual = request.cell.executor != Executor::Processes;
        if is_virtual && self.time_budget.is_some() {
            return Ok(None);
        }
        let scope = request.cell.scope(request.seed);
        let mut state = self.state();
        let main_cell = state.main_cell(request.cell_index);
        let evidence = &mut state.cell_progress[main_cell].evidence;

        if evidence.tally.runs < evidence.next_after {
            return Ok(None);
        }
        let Some(further) = Further::after(&evidence.tally, &scope, request.seed, evidence.further_plans + 1) else {
            return Ok(None);
        };
        // On real processes, the search's own plans are better for a promise that any fault can test.
        if !scope.needs_of(&further.promises).iter().any(|need| is_virtual || *need != Need::AnyFault) {
            return Ok(None);
        }
        let plan = request.cell.further_plan(&further)?;
        if u128::from(plan.length_us) > request.left.as_micros() {
            return Ok(None);
        }

        evidence.further_plans += 1;
        evidence.next_after = evidence.tally.runs + if is_virtual { 1 } else { RUNS_BETWEEN };
        Ok(Some(plan))
    }
}
