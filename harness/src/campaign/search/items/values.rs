//! The items that drawn variants add to a worklist. They add, and never multiply: each value is tried alone.
//!
//! A value gets one recording, and items only for the steps that the defaults never showed. Another number of nodes changes every
//! situation, so it gets a whole list.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::Result;
use temblor_workloads::draw::items::{Item, Recordings};
use temblor_workloads::plan::Selection;

use super::Worklist;
use crate::campaign::records::record::RunLine;
use crate::campaign::search::learned::Learned;
use crate::campaign::search::source::{Chosen, Knowledge, Source, Turn};
use crate::campaign::settings::cells::Cell;
use crate::run::coverage::behaviours::Observed;
use crate::runner::sources::worklist::Row;

/// The items of the defaults get so many times the time of all values together.
const SHARE: u32 = 3;

/// One value of a drawn variant.
pub(super) struct DrawnValue {
    /// The choices that it adds to those of its combination: `batch-limit=1`.
    pub label: String,
    /// The combination with it.
    pub cell: Cell,
    /// The name of the defaults' worklist, if this one only has the steps that it lacks.
    pub defaults: Option<String>,
}

/// The worklists of all values, which take turns.
pub(in crate::campaign) struct ValueLists {
    lists: Vec<Worklist>,
    next: usize,
    spent_on_values: Duration,
    spent_on_defaults: Duration,
}

impl ValueLists {
    /// Those beside the worklist of a combination; `None` if it has no drawn variants, or another workload has their items.
    pub fn of(defaults: &Worklist, cell: &Cell) -> Result<Option<Self>> {
        let Some(real) = cell.system.real().filter(|_| defaults.context.is_first_workload) else { return Ok(None) };
        let pinned = &real.description.selection.choices;
        let mut lists = Vec::new();
        for choices in real.description.single_values(cell.is_sized()) {
            let added = choices.clone().into_iter().filter(|(name, _)| !pinned.contains_key(name));
            let label = Selection::default().with_choices(added.collect()).to_string();
            let varied = cell.with_choices(choices)?;
            let has_same_nodes = varied.nodes_of(0) == cell.nodes_of(0);
            let value = DrawnValue { label, cell: varied, defaults: has_same_nodes.then(|| defaults.name.clone()) };
            // The faults that the user has named may need more nodes than this value has.
            lists.extend(defaults.for_value(value).ok());
        }
        let all = Self { lists, next: 0, spent_on_values: Duration::ZERO, spent_on_defaults: Duration::ZERO };
        Ok(Some(all).filter(|all| !all.lists.is_empty()))
    }

    fn spent_on(&mut self, chosen: &Chosen) -> Option<&mut Duration> {
        chosen.items.as_ref()?;
        Some(if chosen.value.is_some() { &mut self.spent_on_values } else { &mut self.spent_on_defaults })
    }

    /// Whether the system starts with the value of a list, as far as is known.
    fn is_valid(list: &Worklist, known: &Knowledge, cell: &Cell) -> bool {
        let choices = list.value.as_ref().map(|value| value.cell.system.selection().choices).unwrap_or_default();
        !known.invalid_draws.iter().any(|draw| draw.rules_out(cell, &choices))
    }
}

impl DrawnValue {
    /// Keeps those of its items that add something to the defaults' list. `own` are its recordings.
    pub fn keep_new(&self, items: &mut Vec<Item>, own: &Recordings, learned: &Learned) {
        let Some(defaults) = &self.defaults else { return };
        let Some(usual) = learned.worklists.get(defaults).map(|progress| &progress.recordings) else {
            return items.clear();
        };
        let is_own_recording = |item: &&Item| item.is_recording() && !item.is_of_calls();
        // The situation with the most steps has the best chance to show a new one.
        let steps = |item: &&Item| usual.get(&item.situation).map(|recording| recording.steps.len());
        let richest = items.iter().filter(is_own_recording).filter(|item| steps(item).is_some()).max_by_key(steps);
        let situation = own.keys().next().or(richest.map(|item| &item.situation)).cloned();
        let seen = BTreeSet::from_iter(usual.values().flat_map(|recording| &recording.steps).map(|step| &step.event));
        items.retain(|item| {
            Some(&item.situation) == situation.as_ref()
                && (item.is_recording() || item.step().is_some_and(|step| !seen.contains(&step.event)))
        });
    }
}

impl Source for ValueLists {
    fn shortest(&self, _: &Cell) -> Duration {
        // A search doesn't go on for their sake.
        Duration::MAX
    }

    fn next(&mut self, known: &mut Knowledge, turn: &Turn<'_>) -> Result<Option<Chosen>> {
        // Once the defaults' list is done, its items still repeat, so the values keep their share.
        if turn.is_first || self.spent_on_values * SHARE >= self.spent_on_defaults {
            return Ok(None);
        }
        for at in (self.next..self.lists.len()).chain(0..self.next) {
            if Self::is_valid(&self.lists[at], known, turn.cell)
                && let Some(chosen) = self.lists[at].next(known, turn)?
            {
                self.next = (at + 1) % self.lists.len();
                return Ok(Some(chosen));
            }
        }
        Ok(None)
    }

    fn begin(&mut self, chosen: &Chosen) {
        if let Some(spent) = self.spent_on(chosen) {
            *spent += chosen.expected;
        }
        self.lists.iter_mut().for_each(|list| list.begin(chosen));
    }

    fn end(&mut self, known: &mut Knowledge, cell: &Cell, chosen: &Chosen, result: Option<(&RunLine, &Observed)>) {
        if let Some(spent) = self.spent_on(chosen) {
            *spent = *spent - chosen.expected + Duration::from_millis(result.map_or(0, |(line, _)| line.took_ms));
        }
        self.lists.iter_mut().for_each(|list| list.end(known, cell, chosen, result));
    }

    fn rows(&mut self, known: &mut Knowledge, cell: &Cell) -> Vec<Row> {
        let mut rows = Vec::new();
        for list in &mut self.lists {
            if Self::is_valid(list, known, cell) {
                rows.extend(list.rows(known, cell));
            }
        }
        rows
    }
}
