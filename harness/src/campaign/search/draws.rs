//! The drawn variants of a search: those of each random plan, and the draws that it avoids because the system does not
//! start with them.

use anyhow::Result;
use serde::{Deserialize, Serialize};
use temblor_workloads::plan::Selection;

use crate::campaign::settings::cells::Cell;
use crate::systems::daemons::Choices;

/// Choices with which a system fails to start, although it starts without any one of them.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct InvalidDraw {
    pub system: String,
    pub choices: Choices,
    /// Why the system did not start.
    pub error: String,
}

impl InvalidDraw {
    /// Whether this invalid draw rules out these choices in a cell.
    pub(crate) fn rules_out(&self, cell: &Cell, choices: &Choices) -> bool {
        self.system == cell.system.name() && self.choices.iter().all(|(name, value)| choices.get(name) == Some(value))
    }

    pub(crate) fn in_words(&self) -> String {
        let choices = Selection::default().with_choices(self.choices.clone());
        format!("{} does not start with {choices}, so the search avoided that draw: {}", self.system, self.error)
    }
}

impl Cell {
    /// Whether the user has fixed the cell's number of nodes, so that no drawn variant may set it.
    pub(super) fn is_sized(&self) -> bool {
        self.search.as_ref().is_none_or(|search| search.is_sized)
    }

    /// The cell with these choices, and with the number of nodes that they ask for.
    pub(crate) fn with_choices(&self, choices: Choices) -> Result<Self> {
        let system = self.system.with_choices(choices)?;
        let nodes = if self.is_sized() { self.nodes.clone() } else { system.nodes()..=system.nodes() };
        Ok(Self { system, nodes, ..self.clone() })
    }

    /// The cells for the random plan of a seed, to be tried in turn: with drawn variants, and with the defaults. Both
    /// send background requests. Empty if the description offers no choices.
    pub(super) fn drawn(&self, seed: u64, invalid: &[InvalidDraw]) -> Result<Vec<Self>> {
        let Some(real) = self.system.real().filter(|real| real.description.has_choices()) else {
            return Ok(Vec::new());
        };
        let description = &real.description;
        let is_avoided = |choices: &Choices| invalid.iter().any(|draw| draw.rules_out(self, choices));
        let mut all =
            vec![description.draw_variants(seed, self.is_sized(), is_avoided), description.selection.choices.clone()];
        all.dedup();
        all.into_iter().map(|choices| self.with_choices(description.with_background(choices))).collect()
    }
}
