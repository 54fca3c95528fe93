//! Turns a campaign file into a [`Definition`], checking all names in it so that nothing can fail later.
//!
//! Each `[[scenario]]` of the file expands to cells: all combinations of its executors, systems, programs, cluster
//! sizes and faults. A cell that can't run is left out, and the reason is recorded.

mod builder;
mod checks;

use std::path::{Path, PathBuf};

use temblor_workloads::chance::{mix, of_bytes};

use self::builder::Builder;
use super::cells::Cell;
use super::file::{self, CampaignFile};
use crate::config::diagnostic::Mistake;
use crate::config::options::Keep;

/// The budget of a campaign.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Budget {
    /// This many runs, over all shards.
    Runs(u64),
    /// This much time on each shard, in us.
    Time(u64),
}

/// Why a campaign file is read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    Run,
    /// Only to name the cells, so the user's programs may be absent.
    Outline,
    /// To resume a campaign. Its folder may be a stranger's, so none of its programs starts before the user has
    /// consented.
    Resume,
}

/// Changes or drops a cell before it is checked.
pub(crate) type Adapt = fn(Cell) -> Option<Cell>;

/// A campaign, ready to be run.
#[derive(Clone, Debug)]
pub struct Definition {
    /// The campaign's name in reports.
    pub name: String,
    /// The folder for relative paths in its file.
    pub base: PathBuf,
    /// The seed of all plans; `None` until it is chosen.
    pub seed: Option<u64>,
    /// The budget of a campaign.
    pub budget: Budget,
    /// The most simultaneous runs, if set.
    pub jobs: Option<usize>,
    /// Whether the campaign must first find a planted bug.
    pub canary: bool,
    /// The folder that keeps failures for the next campaign.
    pub regressions: PathBuf,
    /// The share of the time budget for regressions, in percent.
    pub regressions_share: u8,
    /// How many smaller plans to try for a failure.
    pub shrink: u64,
    /// Which run folders to keep.
    pub keep: Keep,
    /// All cells, in the order of the file.
    pub cells: Vec<Cell>,
    /// Why cells are skipped, for example because the system does not claim to tolerate their faults.
    pub left_out: Vec<String>,
    /// A hash of the file, which is the same for all shards.
    pub hash: String,
}

impl Definition {
    /// Reads a campaign file; `folder` is for its relative paths.
    ///
    /// # Errors
    /// Something in it does not exist, or nothing would be run.
    pub fn new(name: &str, text: &str, folder: &Path) -> Result<Self, Mistake> {
        Self::with_purpose(name, text, folder, Purpose::Run)
    }

    pub(crate) fn with_purpose(name: &str, text: &str, folder: &Path, purpose: Purpose) -> Result<Self, Mistake> {
        // As the `Adapt` function, `Some` keeps every cell unchanged.
        Self::of_file(file::parse(text)?, name, text, folder, purpose, Some)
    }

    /// The positions of the cells that differ from this one only in their workloads, including its own.
    pub(crate) fn workload_siblings(&self, index: usize) -> Vec<usize> {
        let cell = &self.cells[index];
        // Only a real system with several workloads has a cell for each; `served` then names this cell's.
        let has_cell_per_workload = cell.system.served().is_some();
        if !has_cell_per_workload {
            return vec![index];
        }
        (0..self.cells.len()).filter(|other| is_same_but_for_workload(cell, &self.cells[*other])).collect()
    }

    /// The cell of a recorded run. A shard of a search rotates through all workloads of a system, so the run's number
    /// only determines the system, and `workload` selects among its cells.
    pub(crate) fn cell_of_run(&self, run_number: u64, workload: &str) -> &Cell {
        // The cells take turns.
        let index = super::schedule::cell(run_number, self.cells.len());
        let mut candidates = [index].into_iter().chain(self.workload_siblings(index)).map(|index| &self.cells[index]);
        candidates.find(|cell| cell.workloads.contains(&workload)).unwrap_or(&self.cells[index])
    }

    /// Builds the definition from a file that is parsed already. `text` is its source.
    pub(crate) fn of_file(
        file: CampaignFile,
        name: &str,
        text: &str,
        folder: &Path,
        purpose: Purpose,
        adapt: Adapt,
    ) -> Result<Self, Mistake> {
        let mut cells = Vec::new();
        let mut left_out = Vec::new();
        for scenario in &file.scenario {
            let before = cells.len();
            let mut builder = Builder {
                scenario: scenario.get_ref(),
                folder,
                purpose,
                adapt,
                cells: &mut cells,
                left_out: &mut left_out,
            };
            // This appends each cell of the scenario to `cells` or to `left_out`.
            builder.expand()?;
            if cells.len() == before {
                let why = left_out.last().map_or(String::new(), |last| format!(": {last}"));
                return Err(Mistake::at(scenario, format!("this scenario can't run{why}")));
            }

            // A cell with a planted bug always runs that bug's fixed plan, so it neither searches nor explores.
            for cell in cells[before..].iter_mut().filter(|cell| cell.planted.is_none()) {
                super::search_settings::configure(cell, &file, scenario.get_ref())?;
                if let Some(table) = &scenario.get_ref().explore {
                    super::explore_settings::configure(cell, table)?;
                }
            }
        }

        if cells.is_empty() {
            return Err(Mistake {
                message: "the file has no [[scenario]], so there is nothing to run".to_owned(),
                span: None,
            });
        }
        Ok(Self::assemble(file, name, folder, text, cells, left_out))
    }

    /// Combines the cells with the file's general settings. The default budget is one run for each cell.
    fn assemble(
        file: CampaignFile,
        name: &str,
        folder: &Path,
        text: &str,
        cells: Vec<Cell>,
        left_out: Vec<String>,
    ) -> Self {
        let budget = match (file.runs, file.time) {
            (Some(runs), _) => Budget::Runs(runs),
            (None, Some(time)) => Budget::Time(time),
            (None, None) => Budget::Runs(cells.len() as u64),
        };
        Self {
            name: file.name.unwrap_or_else(|| name.to_owned()),
            base: folder.to_owned(),
            seed: file.seed,
            budget,
            jobs: file.jobs,
            canary: file.canary,
            regressions: folder.join(file.regressions),
            regressions_share: file.regressions_share,
            shrink: file.shrink,
            keep: file.keep,
            cells,
            left_out,
            hash: format!("{:016x}", mix(0, &[of_bytes(text.as_bytes())])),
        }
    }
}

/// Whether two cells have the same scenario, system, program, faults and cluster size.
fn is_same_but_for_workload(one: &Cell, other: &Cell) -> bool {
    one.scenario == other.scenario
        && one.system.name() == other.system.name()
        && one.program == other.program
        && one.fault_list() == other.fault_list()
        && one.nodes == other.nodes
}

#[cfg(test)]
mod tests;
