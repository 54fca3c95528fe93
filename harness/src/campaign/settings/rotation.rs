//! Maps each run of a shard to its cell.
//!
//! Runs are dealt in turn to the shards, and also to the cells. If the two counts have a common divisor, a shard gets
//! only some cells. A search would then lack its other workloads, so its runs go round all workloads of their system.

use super::definition::Definition;
use super::schedule;
use super::shard::Shard;

/// The cells of one shard's runs.
pub(crate) struct Rotation {
    /// For each cell, those that differ from it only in their workloads.
    workloads: Vec<Workloads>,
    /// After this many run numbers, the shard has met each of its cells once.
    period: u64,
}

/// The positions of the cells that differ only in their workloads.
struct Workloads {
    all: Vec<usize>,
    /// Whether the shard's run numbers lead to each of them anyway.
    are_all_met: bool,
}

impl Rotation {
    pub(crate) fn new(definition: &Definition, shard: Shard) -> Self {
        let cells = definition.cells.len();
        let mut workloads = Vec::new();
        for (cell_index, cell) in definition.cells.iter().enumerate() {
            let all = if cell.search.is_some() { definition.workload_siblings(cell_index) } else { vec![cell_index] };
            let are_all_met = all.iter().all(|other| shard.has_cell(*other, cells));
            workloads.push(Workloads { all, are_all_met });
        }

        let met = (0..cells).filter(|cell_index| shard.has_cell(*cell_index, cells)).count();
        Self { workloads, period: shard.of * met as u64 }
    }

    /// The position of a run's cell.
    pub(crate) fn cell(&self, run_number: u64) -> usize {
        let cell_index = schedule::cell(run_number, self.workloads.len());
        let Workloads { all, are_all_met } = &self.workloads[cell_index];
        if *are_all_met {
            return cell_index;
        }

        // The first runs keep their workloads, so that a few runs of many shards cover all of them.
        let position =
            all.iter().position(|other| *other == cell_index).expect("a combination is among its own workloads");
        all[schedule::cell(position as u64 + run_number / self.period, all.len())]
    }
}

#[cfg(test)]
mod tests {
    use super::{Definition, Rotation, Shard};
    use crate::campaign::settings::definition::Purpose;

    #[test]
    fn each_shard_of_a_search_has_all_workloads_equally_often() {
        let folder = tempfile::tempdir().unwrap();
        let promises = "promises = { lin-kv = ['linearizable'], echo = ['echoes-exact'], g-set = ['reads-complete'], \
                        lock = ['mutual-exclusion'] }";
        let adapter = "adapter = { command = ['sh'], asks = ['lin-kv', 'echo', 'g-set', 'lock'] }";
        std::fs::write(
            folder.path().join("store.toml"),
            format!("format = 1\nabout = 'a store'\n{promises}\n{adapter}"),
        )
        .unwrap();

        let text =
            "search = {}\n[[scenario]]\nsystems = ['store.toml']\nworkloads = ['lin-kv', 'echo', 'g-set', 'lock']";
        let definition = Definition::with_purpose("night", text, folder.path(), Purpose::Outline);
        let definition = definition.unwrap();
        assert_eq!(definition.cells.len(), 4);

        for of in 1..=12 {
            for number in 1..=of {
                let shard = Shard { number, of };
                let rotation = Rotation::new(&definition, shard);
                let mut counts = [0; 4];
                for run_number in (0..of * 8).filter(|run_number| shard.has(*run_number)) {
                    counts[rotation.cell(run_number)] += 1;
                    // The first runs, and all without a common divisor, have the cell of their number.
                    assert!(
                        of % 2 == 0 && run_number >= 4 || rotation.cell(run_number) as u64 == run_number % 4,
                        "run {run_number} of {shard}"
                    );
                }
                assert_eq!(counts, [2; 4], "{shard}");
            }
        }
    }
}
