//! Counts the outcomes of a worklist's items by situation and fault, and formats them for the terminal and the HTML
//! report.

use std::collections::{BTreeMap, BTreeSet};

use maud::{Html, html};
use serde::{Deserialize, Serialize};
use temblor_workloads::draw::items::RemoteCall;

use super::Outcome;
use crate::host::text::{harmless, wrap};
use crate::report::html::safe_text;

/// The width of a row's name in the terminal.
const NAME_WIDTH: usize = 44;
/// The number of outcomes that have a column even if no item has them.
const USUAL_COLUMNS: usize = 4;

/// The levels at which the summary reports coverage, from wide to narrow. Each groups similar items into classes.
const LEVELS: [&str; 3] =
    ["pairs of a fault and a step", "of these pairs by role", "of these pairs by state of the node"];

/// One item with its outcome.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Row {
    pub system: String,
    pub situation: String,
    pub fault: String,
    pub item: String,
    pub outcome: Outcome,
    /// Whether the outcome is from another build.
    pub old: bool,
    /// Why the item was not met.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// The id of the item's class at each of the [`LEVELS`].
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub classes: Vec<u32>,
}

/// The coverage of one of the [`LEVELS`].
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct Level {
    classes: usize,
    /// The classes in which this build has tried an item.
    tried: usize,
    /// The classes in which an item has held or failed on this build.
    judged: usize,
}

/// How many items have each outcome. Results of other builds count only as `old`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Counts {
    pub held: u64,
    pub failed: u64,
    pub not_met: u64,
    pub not_tried: u64,
    pub blocked: u64,
    pub old: u64,
}

/// The counts of a whole worklist.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Table {
    #[serde(flatten)]
    pub total: Counts,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    levels: Vec<Level>,
    /// By system, situation and fault.
    systems: BTreeMap<String, Cells>,
}

/// The counts of one system, by situation and fault.
type Cells = BTreeMap<String, BTreeMap<String, Counts>>;

impl Counts {
    fn count(&mut self, row: &Row) {
        let counter = match row.outcome {
            _ if row.old => &mut self.old,
            Outcome::Held => &mut self.held,
            Outcome::Failed => &mut self.failed,
            Outcome::NotMet => &mut self.not_met,
            Outcome::Blocked => &mut self.blocked,
            Outcome::NotTried => &mut self.not_tried,
        };
        *counter += 1;
    }

    /// Each count with its title, in the order of the columns.
    fn named(self) -> [(&'static str, u64); 6] {
        [
            ("held", self.held),
            ("failed", self.failed),
            ("not met", self.not_met),
            ("not tried", self.not_tried),
            ("blocked", self.blocked),
            ("old", self.old),
        ]
    }

    /// The items that this build has tried, in a sentence; `None` if there are no items.
    pub(crate) fn tried_in_words(self) -> Option<String> {
        let all = self.named().iter().map(|(_, count)| *count).fold(0, u64::saturating_add);
        let outcomes = [
            (self.held, "held"),
            (self.failed, "failed"),
            (self.not_met, "not met (missed, or proved nothing)"),
            (self.blocked, "blocked by another failure"),
        ];
        let tried = outcomes.iter().map(|(count, _)| *count).fold(0, u64::saturating_add);
        let outcomes = outcomes.iter().filter(|(count, _)| *count > 0).map(|(count, name)| format!("{count} {name}"));
        let outcomes = if tried == 0 { String::new() } else { format!(": {}", Vec::from_iter(outcomes).join(", ")) };
        (all > 0).then(|| format!("{tried} of {all} items (recordings, targeted faults){outcomes}"))
    }

    /// The counts that are not zero: `12 held, 40 not tried`.
    pub(crate) fn in_words(self) -> String {
        let parts = self.named().into_iter().filter(|(_, count)| *count > 0);
        Vec::from_iter(parts.map(|(name, count)| format!("{count} {name}"))).join(", ")
    }
}

impl Level {
    fn count(rows: &[Row], level: usize) -> Self {
        let current = rows.iter().filter(|row| !row.old);
        Self {
            classes: count_classes(rows.iter(), level),
            tried: count_classes(current.clone().filter(|row| row.outcome != Outcome::NotTried), level),
            judged: count_classes(current.filter(|row| matches!(row.outcome, Outcome::Held | Outcome::Failed)), level),
        }
    }
}

/// The number of distinct classes that these rows have at a level.
fn count_classes<'a>(rows: impl Iterator<Item = &'a Row>, level: usize) -> usize {
    BTreeSet::from_iter(rows.filter_map(|row| Some((&row.system, row.classes.get(level)?)))).len()
}

/// Whether a situation has items that were tried, and none of them was met.
fn is_unmet(by_fault: &BTreeMap<String, Counts>) -> bool {
    by_fault.values().any(|counts| counts.not_met > 0)
        && by_fault.values().all(|counts| counts.held + counts.failed + counts.blocked + counts.old == 0)
}

impl Table {
    /// The situations in which every item that was tried was not met.
    pub(crate) fn unmet_situations(&self) -> Vec<&str> {
        let unmet = self.systems.values().flatten().filter(|(_, faults)| is_unmet(faults));
        unmet.map(|(situation, _)| situation.as_str()).collect()
    }

    /// Counts these rows.
    pub(crate) fn of(rows: &[Row]) -> Self {
        let mut table = Self::default();
        for row in rows {
            table.total.count(row);
            let faults = table.systems.entry(row.system.clone()).or_default().entry(row.situation.clone()).or_default();
            faults.entry(row.fault.clone()).or_default().count(row);
        }

        table.levels =
            (0..LEVELS.len()).map(|level| Level::count(rows, level)).filter(|level| level.classes > 0).collect();
        table
    }

    /// The coverage of each level in a sentence; `None` if no item has classes.
    pub(crate) fn levels_in_words(&self) -> Option<String> {
        let parts = Vec::from_iter(LEVELS.iter().zip(&self.levels).map(|(name, Level { classes, tried, judged })| {
            format!("{tried} of {classes} {name} ({judged} with a verdict)")
        }));
        (!parts.is_empty()).then(|| format!("tried {}", parts.join("; ")))
    }

    /// The table of one system with these counts, by situation and fault.
    pub(crate) fn of_cells(system: String, cells: Cells) -> Self {
        Self { systems: [(system, cells)].into(), ..Self::default() }
    }

    /// Whether the name of any situation contains this text.
    pub(crate) fn mentions(&self, text: &str) -> bool {
        self.systems.values().flat_map(Cells::keys).any(|situation| situation.contains(text))
    }

    /// The sums for each situation and for each fault. A terminal is too narrow for all pairs.
    pub(crate) fn text(&self) -> String {
        let mut text = String::new();
        for (system, cells) in &self.systems {
            let mut situations = BTreeMap::<&str, Vec<Counts>>::new();
            let mut faults = BTreeMap::<&str, Vec<Counts>>::new();
            for (situation, by_fault) in cells {
                // Situations share a line if they differ only in what precedes them, which is in parentheses.
                let situation = situation.split(" (").next().unwrap_or(situation);
                for (fault, counts) in by_fault {
                    situations.entry(situation).or_default().push(*counts);
                    faults.entry(fault).or_default().push(*counts);
                }
            }

            text += &format!("\n{}\n", wrap(&format!("worklist of {}:", harmless(system)), 2));
            // Remote calls get a block of their own. They are recognized by the arrow in their names.
            let (calls, situations) = situations.into_iter().partition(|(name, _)| name.contains(RemoteCall::ARROW));
            for (title, rows) in [("the node", situations), ("the call", calls), ("the fault", faults)] {
                if !rows.is_empty() {
                    text += &self.block(title, &rows);
                }
            }
        }
        text
    }

    /// A heading, and a line with the sums of each of the `rows`.
    fn block(&self, title: &str, rows: &BTreeMap<&str, Vec<Counts>>) -> String {
        let mut text = self.line(title, |column| self.total.named()[column].0.to_owned());
        for (name, cells) in rows {
            text += &self.line(&format!("  {name}"), |column| {
                cells.iter().map(|counts| counts.named()[column].1).fold(0, u64::saturating_add).to_string()
            });
        }
        text
    }

    /// One line of a block. `cell` gives the text for a position in [`Counts::named`].
    fn line(&self, name: &str, cell: impl Fn(usize) -> String) -> String {
        let mut cells = String::new();
        let mut width = NAME_WIDTH;
        for (column, (title, total)) in self.total.named().into_iter().enumerate() {
            // A rare outcome only gets a column if it occurred, and takes the room from the names.
            if column >= USUAL_COLUMNS {
                if total == 0 {
                    continue;
                }
                width -= 9;
            }
            cells += &format!(" {:>1$}", cell(column), title.len().max(4) + 1);
        }

        let name = harmless(name);
        if name.chars().count() > width {
            format!("    {}\n  {:width$}{cells}\n", wrap(name.trim_start(), 6), "")
        } else {
            format!("  {name:width$}{cells}\n")
        }
    }

    /// An HTML table for each system, with a row for each situation and a column for each fault.
    pub(crate) fn markup(&self) -> Html {
        html! {
            @for (system, cells) in &self.systems {
                @let faults = BTreeSet::from_iter(cells.values().flat_map(BTreeMap::keys));
                @let has_calls = cells.keys().any(|name| name.contains(RemoteCall::ARROW));
                h3 { "Worklist of " (safe_text(system)) }
                div class="scroll" tabindex="0" role="region" aria-label={ "Worklist of " (safe_text(system)) } {
                    table {
                        thead { tr {
                            th scope="col" { @if has_calls { "The call or node" } @else { "The node" } }
                            @for fault in &faults { th scope="col" { (safe_text(fault)) } }
                        } }
                        tbody {
                            @for (situation, row) in cells {
                                tr {
                                    th scope="row" { (safe_text(situation)) }
                                    @for fault in &faults { td { (cell(row.get(*fault).copied().unwrap_or_default())) } }
                                }
                            }
                        }
                    }
                }
            }
        }
    }
}

/// The content of one cell of the HTML table.
fn cell(counts: Counts) -> Html {
    html! {
        @for (name, count) in counts.named().into_iter().filter(|(_, count)| *count > 0) {
            @let text = format!("{count} {name}").replace(' ', "\u{a0}");
            div class=[(name != "held" && name != "failed").then_some("faint")] {
                @if name == "failed" { strong { (text) } } @else { (text) }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::Table;

    #[test]
    fn a_situation_is_unmet_only_if_all_its_tries_were() {
        let situations = json!({
            "follows": { "crash": { "held": 1 }, "stall": { "not_met": 1 } },
            "leads": { "crash": { "not_tried": 1 } },
            "votes": { "crash": { "not_tried": 1 }, "no fault": { "not_met": 1 } },
        });
        let table: Table = serde_json::from_value(json!({ "systems": { "store": situations } })).unwrap();
        assert_eq!(table.unmet_situations(), ["votes"]);
    }
}
