//! The smallest failing plan so far, in the folder of the original run. Shrinking a real system can take an hour, and a
//! search that is killed meanwhile must not lose it. `temblor shrink` reads and writes the same file.

use temblor_workloads::plan::Plan;

use crate::campaign::records::record::RunLine;
use crate::host::terminal::note;
use crate::runner::engine::cause::Cause;
use crate::runner::replay::PastRun;
use crate::store::shrunk::{Progress, SHRUNK, Shrunk};
use crate::systems::System;

/// The checkpoint file of one failure.
pub(super) struct Checkpoint<'a> {
    /// `None` for a later failure of a run that has several. The file belongs to the first one.
    past: Option<&'a PastRun>,
    property: String,
}

impl<'a> Checkpoint<'a> {
    pub(super) fn new(run: &RunLine, cause: &Cause, past: &'a PastRun) -> Self {
        // An expected failure is not among the causes, but `explain` may show it first.
        let has_expected =
            run.reached().into_iter().flat_map(|reached| reached.expected.values()).any(|count| *count > 0);
        let is_first = !has_expected && run.causes().first().is_some_and(|first| first.is_same_failure(cause));
        Self { past: is_first.then_some(past), property: cause.property.clone() }
    }

    pub(super) fn load(&self, system: &System) -> Option<Plan> {
        self.past?.shrunk_plan(system)
    }

    /// Saves a plan. An error is only a warning, because shrinking can continue without the file.
    pub(super) fn save(&self, plan: &Plan, progress: &Progress) {
        let Some(past) = self.past else { return };
        if let Err(error) = Shrunk::write(&past.folder, plan, &self.property, progress) {
            note(&format!("warning: failed to write {}: {error}", past.folder.join(SHRUNK).display()));
        }
    }
}
