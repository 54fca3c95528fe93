//! The outline of a campaign: the names of its cells. A summary needs no more, so shards can be merged on a host that
//! has neither the tested programs nor their descriptions.

use serde::{Deserialize, Serialize};

use super::record::RunLine;
use crate::campaign::settings::definition::{Budget, Definition};
use crate::campaign::settings::schedule;

/// What a campaign runs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Outline {
    /// The campaign's name.
    pub name: String,
    /// The hash of the campaign file.
    pub hash: String,
    /// How many runs, over all shards; `None` if the budget is a time.
    pub runs: Option<u64>,
    /// All cells, which take turns.
    pub cells: Vec<Combination>,
    /// Cells outside a model, which are skipped.
    pub left_out: Vec<String>,
}

/// The names of one cell.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Combination {
    /// The cell's row in the matrix: the system.
    pub row: String,
    /// The cell's column: the faults.
    pub under: String,
    /// The sizes of the cell's clusters, and its executor.
    pub on: String,
}

impl Combination {
    /// The cell's row and column. Several cells may share them.
    pub(crate) fn place(&self) -> (&str, &str) {
        (&self.row, &self.under)
    }
}

impl Outline {
    /// The outline of a definition.
    pub(crate) fn of(definition: &Definition) -> Self {
        let cells = definition.cells.iter().map(|cell| Combination {
            row: cell.row(),
            under: cell.fault_list(),
            on: format!("{}, {}", cell.sizes(), cell.executor.name()),
        });
        Self {
            name: definition.name.clone(),
            hash: definition.hash.clone(),
            runs: match definition.budget {
                Budget::Runs(runs) => Some(runs),
                Budget::Time(_) => None,
            },
            cells: cells.collect(),
            left_out: definition.left_out.clone(),
        }
    }

    /// Narrows a definition to these cells, in this order. The error is the first one that it lacks.
    pub(crate) fn select(&self, definition: &Definition) -> Result<Definition, &Combination> {
        let mut offered: Vec<_> = Self::of(definition).cells.into_iter().zip(&definition.cells).collect();
        let mut cells = Vec::new();
        for wanted in &self.cells {
            let index = offered.iter().position(|(combination, _)| combination == wanted).ok_or(wanted)?;
            cells.push(offered.remove(index).1.clone());
        }
        Ok(Definition { cells, left_out: self.left_out.clone(), ..definition.clone() })
    }

    /// The row and column of a run. A shard of another version may have had other cells. If none fits, the run's own
    /// names are used.
    pub(crate) fn place<'a>(&'a self, run: &'a RunLine) -> (&'a str, &'a str) {
        // A row is `SYSTEM`, or `SCENARIO: SYSTEM`.
        let fits = |cell: &&Combination| {
            let scenario = cell.row.strip_suffix(&run.system);
            cell.under == run.under
                && scenario.is_some_and(|name| name.is_empty() || name.strip_suffix(": ") == Some(&run.scenario))
        };
        let cell = std::iter::once(self.cell(run.number)).chain(&self.cells).find(fits);
        cell.map_or((&run.system, &run.under), Combination::place)
    }

    /// The cell of the run with this number.
    pub(crate) fn cell(&self, run_number: u64) -> &Combination {
        &self.cells[schedule::cell(run_number, self.cells.len())]
    }
}
