//! The matrix as people see it: systems are rows, sets of faults columns. Versions and settings of a single system are
//! compared side by side, so there they are the columns.

use super::summary::CellSummary;
use crate::host::text::columns;

/// The greatest width of systems side by side, in columns.
const WIDTH: usize = 70;

/// The cells of a campaign, with the titles of their rows and columns.
#[derive(Debug)]
pub(crate) struct Matrix<'a> {
    /// The titles of the rows.
    pub rows: Vec<&'a str>,
    /// The titles of the columns.
    pub heads: Vec<&'a str>,
    /// Whether the systems are the columns.
    pub is_turned: bool,
    cells: &'a [CellSummary],
}

impl<'a> Matrix<'a> {
    /// Arranges the cells.
    pub(crate) fn new(cells: &'a [CellSummary]) -> Self {
        let mut systems: Vec<&str> = Vec::new();
        let mut faults: Vec<&str> = Vec::new();
        for cell in cells {
            if !systems.contains(&cell.system.as_str()) {
                systems.push(&cell.system);
            }
            if !faults.contains(&cell.under.as_str()) {
                faults.push(&cell.under);
            }
        }

        // The systems become the columns if their names begin with the same word, and fit side by side.
        let first_word = |system: &str| system.split(' ').next().map(str::to_owned);
        let are_alike = systems.array_windows().all(|[system, next]| first_word(system) == first_word(next));
        let is_turned =
            systems.len() > 1 && are_alike && systems.iter().map(|name| 2 + columns(name)).sum::<usize>() <= WIDTH;
        let (rows, heads) = if is_turned { (faults, systems) } else { (systems, faults) };
        Self { rows, heads, is_turned, cells }
    }

    /// The cell in this row and column, if there is one.
    pub(crate) fn at(&self, row: &str, head: &str) -> Option<&'a CellSummary> {
        let (system, under) = if self.is_turned { (head, row) } else { (row, head) };
        self.cells.iter().find(|cell| cell.system == system && cell.under == under)
    }
}
