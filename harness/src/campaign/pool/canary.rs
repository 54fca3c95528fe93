//! The canary: a campaign must first find a planted bug; otherwise its OK means nothing.
//!
//! For each executor of the campaign, temblor runs the demonstration of a planted bug in one of the campaign's
//! algorithms, or in `fifo` if none of them has one. On real processes, bugs of consensus can't be canaries, because
//! the clock decides which node leads.

use anyhow::Result;
use temblor_node::bugs::{BUGS, BugEntry};

use crate::campaign::records::context::CampaignContext;
use crate::campaign::records::record::CanaryLine;
use crate::campaign::settings::cells::demonstration;
use crate::config::options::{Executor, SystemArgs};
use crate::runner::planted_bugs::violates;
use crate::runner::trial::Trials;
use crate::systems::{Subject, System};

/// The planted bug for campaigns whose algorithms have none that always shows.
const FALLBACK_BUG: &str = "skips-gap";
/// The number of attempts on real processes, where a demonstration may fail.
const ATTEMPTS: usize = 3;

/// The executors of a campaign, each with its planted bug.
pub(crate) fn canaries(context: &CampaignContext<'_>) -> Vec<(Executor, &'static BugEntry)> {
    let executors = [Executor::Processes, Executor::Lockstep, Executor::Sim];
    let used =
        executors.into_iter().filter(|executor| context.definition.cells.iter().any(|cell| cell.executor == *executor));
    used.map(|executor| (executor, bug(context, executor))).collect()
}

/// A planted bug in one of the campaign's algorithms that always shows on this executor, or else the fallback.
fn bug(context: &CampaignContext<'_>, executor: Executor) -> &'static BugEntry {
    let always_shows = |entry: &&BugEntry| executor != Executor::Processes || !entry.is_of_consensus();
    let first_bug_of = |algorithm: &str| BUGS.iter().filter(|entry| entry.algorithm == algorithm).find(always_shows);
    let cells = context.definition.cells.iter().filter(|cell| cell.executor == executor && !cell.has_user_program());
    let own_bug =
        cells.map(|cell| cell.system.setting(Vec::new()).algorithm).find_map(|algorithm| first_bug_of(&algorithm));
    own_bug.or_else(|| temblor_node::bugs::find(FALLBACK_BUG)).expect("the bug stands in the table")
}

/// Runs the demonstration of a planted bug, and returns whether the checker found it.
///
/// # Errors
/// The demonstration can't be run.
pub(crate) fn look(context: &CampaignContext<'_>, executor: Executor, entry: &'static BugEntry) -> Result<CanaryLine> {
    let args = SystemArgs { algorithm: entry.algorithm.to_owned(), over: None, fanout: None, http: false };
    let system = System::find(&args, Some(entry.name))?;
    let launch = system.launch(None)?;
    let scratch = context.scratch()?;
    let plan = demonstration(entry)?;
    let subject = Subject { system: &system, launch: &launch };
    let (trials, attempts) = match executor {
        Executor::Processes => (Trials::on_processes(subject, scratch.path()), ATTEMPTS),
        executor => (Trials::new(subject, executor, scratch.path())?, 1),
    };
    let mut found = false;
    for _ in 0..attempts {
        found = found || violates(&trials.run(&plan)?.verdict, entry.property);
    }
    Ok(CanaryLine {
        executor: executor.name().to_owned(),
        bug: entry.name.to_owned(),
        property: entry.property.to_owned(),
        found,
    })
}
