//! Explores the crash states of a store from a `#[test]`.

use std::ffi::OsString;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, anyhow};

use super::Check;
use crate::campaign::records::reached::Reached;
use crate::campaign::reports::report::{closing, commands, data_directory};
use crate::campaign::reports::summary::Summary;
use crate::host::files::read_within;
use crate::runner::sources::explore::CRASH_REPORT;
use crate::store::folder::create_group;

/// The longest exploration, unless the test says otherwise.
const TIME: Duration = Duration::from_secs(600);

/// The counts of an exploration that found no failure.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Explored {
    /// The distinct states that were reopened.
    pub states: u64,
    /// The reopened states that lacked unsynced data.
    pub with_lost_data: u64,
}

impl Check {
    /// Reopens a store of one node in this many states that crashes could leave, as `temblor explore` does.
    ///
    /// ```no_run
    /// # use temblor::testing::Check;
    /// Check::by("tests/my-store.toml").explore(500);
    /// ```
    ///
    /// The variant, the faults, the workload, the program and the first seed count. [`Check::time_limit`] bounds the
    /// whole exploration.
    ///
    /// # Panics
    /// A state broke a promise: the message has the last calls, what each file kept, and the path of its data
    /// directory. Or nothing was proved.
    pub fn explore(&self, states: u32) -> Explored {
        self.try_explore(states).unwrap_or_else(|error| panic!("{error:#}"))
    }

    /// Tries crash states like [`Check::explore`], but returns an error instead of panicking.
    ///
    /// # Errors
    /// A state violated a promise, or the exploration tested too little for a verdict.
    pub fn try_explore(&self, states: u32) -> Result<Explored> {
        let group = create_group(&self.folder(), &self.system.algorithm, *self.seeds.start())?;
        let summary = self.run_temblor(self.exploration_arguments(states), &group);
        let summary: Summary = summary.inspect_err(|_| drop(std::fs::remove_dir(&group)))?;
        if summary.exit != 0 {
            return Err(failure(
                &summary,
                &group.join("latest").canonicalize().context("the exploration left no results directory")?,
            ));
        }
        std::fs::remove_dir_all(&group).context("failed to remove the exploration's directory")?;
        let reached = Reached::sum(summary.matrix.iter().filter_map(|cell| cell.reached()));
        let explored = reached.and_then(|reached| reached.explored).unwrap_or_default();
        Ok(Explored { states: explored.states, with_lost_data: explored.with_loss })
    }

    fn exploration_arguments(&self, states: u32) -> Vec<OsString> {
        let time_us = self.length_us.map_or(TIME.as_micros(), u128::from);
        let flags = [
            ("--variant", self.system.over.clone()),
            ("--workload", self.workload.clone()),
            ("--nemesis", Some(self.wishes.nemesis.join(","))),
            ("--seed", Some(self.seeds.start().to_string())),
            ("--states", Some(states.to_string())),
            ("--for", Some(format!("{time_us}us"))),
        ];
        let flags = flags.into_iter().filter_map(|(name, value)| Some([name.into(), value?.into()])).flatten();
        ["explore", &self.system.algorithm, "--json", "--fail-fast"]
            .map(OsString::from)
            .into_iter()
            .chain(flags)
            .collect()
    }
}

/// The test's error for an exploration in this folder that did not pass.
fn failure(summary: &Summary, folder: &Path) -> anyhow::Error {
    let Some(failure) = summary.failures.first() else {
        return anyhow!("{}\nfiles: {}", closing(summary), folder.display());
    };
    let account = failure.folder.as_ref().and_then(|run| read_within(&folder.join(run), CRASH_REPORT).ok());
    let account = account.unwrap_or_else(|| failure.sentence.clone());
    let data = data_directory(failure, folder).unwrap_or_default();
    let commands = commands(summary, failure, folder).join("\n");
    anyhow!(
        "VIOLATION of {}, which {} promises\n\n{account}\n{commands}\ndata directory: {data}",
        failure.property,
        failure.system
    )
}
