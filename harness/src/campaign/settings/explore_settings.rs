//! Applies the table `explore` of a campaign file to its cells.

use toml::Spanned;

use super::cells::Cell;
use crate::config::diagnostic::Mistake;
use crate::config::options::Executor;
use crate::config::search::ExploreTable;
use crate::runner::sources::explore::Store;

impl Cell {
    /// Whether the cell is searched or explored, and so picks each plan by what earlier runs have shown.
    pub(crate) fn chooses_its_plans(&self) -> bool {
        self.search.is_some() || self.explore.is_some()
    }

    /// The store that the cell explores, if it explores one.
    pub(crate) fn explored_store(&self) -> Option<Store<'_>> {
        let table = self.explore.as_ref()?;
        Some(Store {
            system: &self.system,
            launch: &self.launch,
            foreign: self.foreign.as_ref(),
            init_timeout_us: self.init_timeout_us,
            faults: &self.faults,
            profile: table.disk,
            shortcuts: table.shortcuts.unwrap_or(true),
            states_max: table.states.map(|most| most.get().into()),
        })
    }
}

/// Makes a cell explore crash states.
pub(crate) fn configure(cell: &mut Cell, table: &Spanned<ExploreTable>) -> Result<(), Mistake> {
    cell.explore = Some(table.get_ref().clone());
    cell.search = None;
    cell.nodes = 1..=1;
    if cell.executor != Executor::Processes || cell.has_upgrade() {
        return Err(Mistake::at(
            table,
            "exploring crash states requires real processes, and can't be combined with an upgrade",
        ));
    }
    cell.explored_store().expect("it is explored").check().map_err(|error| Mistake::at(table, error.to_string()))
}
