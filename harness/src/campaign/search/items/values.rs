//! The items that drawn variants add to a worklist. Each value is tried alone, never in combination with others.
//!
//! A value gets one recording, and items only for the steps that the defaults never showed. Another number of nodes
//! changes every situation, so it gets a whole list.

use std::collections::BTreeSet;

use anyhow::Result;
use temblor_workloads::draw::items::{Item, Recordings};
use temblor_workloads::plan::Selection;

use super::Worklist;
use crate::campaign::search::learned::Learned;
use crate::campaign::search::source::Knowledge;
use crate::campaign::settings::cells::Cell;

/// One value of a drawn variant.
pub(super) struct DrawnValue {
    /// The choices that the value adds to those of its cell: `batch-limit=1`.
    pub label: String,
    /// The cell with this value.
    pub cell: Cell,
    /// The name of the defaults' worklist, if this one only has the steps that it lacks.
    pub defaults: Option<String>,
}

/// The worklists of this shard's values beside that of a cell; none if another workload has their items.
pub(super) fn lists(defaults: &Worklist, cell: &Cell) -> Result<Vec<Worklist>> {
    let Some(real) = cell.system.real().filter(|_| defaults.context.is_first_workload) else { return Ok(Vec::new()) };
    let pinned = &real.description.selection.choices;
    let mut lists = Vec::new();
    for (position, choices) in real.description.single_values(cell.is_sized()).into_iter().enumerate() {
        if !defaults.ownership.share().has_nth(position) {
            continue;
        }
        let added = choices.clone().into_iter().filter(|(name, _)| !pinned.contains_key(name));
        let label = Selection::default().with_choices(added.collect()).to_string();
        let varied = cell.with_choices(choices)?;
        let has_same_nodes = varied.nodes_of(0) == cell.nodes_of(0);
        let value = DrawnValue { label, cell: varied, defaults: has_same_nodes.then(|| defaults.name.clone()) };
        // The faults that the user has named may need more nodes than this value has.
        lists.extend(defaults.for_value(value).ok());
    }
    Ok(lists)
}

impl Worklist {
    /// Whether the system starts with the value of this list, as far as is known.
    pub(super) fn is_valid(&self, knowledge: &Knowledge, cell: &Cell) -> bool {
        let Some(value) = &self.value else { return true };
        let choices = value.cell.system.selection().choices;
        !knowledge.invalid_draws.iter().any(|draw| draw.rules_out(cell, &choices))
    }
}

impl DrawnValue {
    /// Keeps those of the value's items that add something to the defaults' list.
    pub(crate) fn keep_new(&self, items: &mut Vec<Item>, own_recordings: &Recordings, learned: &Learned) {
        let Some(defaults) = &self.defaults else { return };
        let Some(default_recordings) = learned.worklists.get(defaults).map(|progress| &progress.recordings) else {
            return items.clear();
        };

        let is_own_recording = |item: &&Item| item.is_recording() && !item.is_of_calls();
        // The situation with the most steps has the best chance to show a new one.
        let step_count = |item: &&Item| default_recordings.get(&item.situation).map(|recording| recording.steps.len());
        let with_most_steps =
            items.iter().filter(is_own_recording).filter(|item| step_count(item).is_some()).max_by_key(step_count);
        let situation = own_recordings.keys().next().or(with_most_steps.map(|item| &item.situation)).cloned();

        let default_events = BTreeSet::from_iter(
            default_recordings.values().flat_map(|recording| &recording.steps).map(|step| &step.event),
        );
        items.retain(|item| {
            Some(&item.situation) == situation.as_ref()
                && (item.is_recording() || item.step().is_some_and(|step| !default_events.contains(&step.event)))
        });
    }
}
