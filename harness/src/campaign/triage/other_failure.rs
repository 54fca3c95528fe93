//! Saves a different failure that has shown during the replay of another. It may be too rare to show again.

use std::path::Path;

use anyhow::Result;

use super::{RetryResults, find_saved, pick_free_name};
use crate::campaign::records::context::CampaignContext;
use crate::campaign::records::folder::CampaignFolder;
use crate::campaign::records::identity::with_error;
use crate::campaign::records::journal;
use crate::campaign::records::line_state::ReplayFailure;
use crate::campaign::regression::regressions::Regression;
use crate::campaign::settings::cells::Cell;
use crate::config::options::Executor;
use crate::runner::engine::cause::Cause;
use crate::runner::replay::PastRun;
use crate::runner::trial::Failure;
use crate::store::folder::move_run;

/// Saves the failure of a run's replay as a regression, and moves the replay into the folder of that run. Returns
/// `None` if the failure is known.
pub(super) fn save(
    context: &CampaignContext<'_>,
    run_number: u64,
    cell: &Cell,
    cause: &Cause,
    replay: &Path,
) -> Result<Option<ReplayFailure>> {
    let definition = context.definition;
    let failure = Failure { property: cause.property.clone(), shape: cause.shape.clone() };
    let shape = with_error(&cause.shape, cause.error.as_deref());
    let plan = PastRun::open(replay)?.plan;
    let mut regression =
        Regression::new(cell, Executor::Processes, &definition.base, &failure, &shape, &cause.sentence, plan);
    regression.under = [cell.fault_list()].into();

    let entries = journal::read_entries(&context.folder.journal())?;
    let retry_results = RetryResults::from_iter(entries.regressions().map(|line| (line.name.clone(), line.outcome)));
    if find_saved(context, cell, &regression, &retry_results)?.is_some() {
        return Ok(None);
    }
    pick_free_name(context, cell, &mut regression, &retry_results)?;
    if !regression.keep(&definition.regressions)? {
        return Ok(None);
    }

    let replay_folder = format!("{}/{}", CampaignFolder::run(run_number), regression.name());
    move_run(replay, &context.folder.below(&replay_folder))?;
    Ok(Some(ReplayFailure { system: cell.system_label(), cause: cause.clone(), regression: regression.name() }))
}
