//! The counts of a worklist by situation and fault, for the terminal and for the page.

use std::collections::{BTreeMap, BTreeSet};

use maud::{Markup, html};
use serde::{Deserialize, Serialize};
use temblor_workloads::draw::items::RemoteCall;

use super::Outcome;
use crate::host::text::{harmless, wrap};
use crate::report::html::safe_text;

/// The width of a row's name in the terminal.
const NAME_WIDTH: usize = 44;
/// So many outcomes have a column even if no item has them.
const USUAL_COLUMNS: usize = 4;

/// The levels that the summary reports.
const LEVELS: [&str; 3] = ["at each step", "in each role", "in each state"];

/// One item with its outcome.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Row {
    pub system: String,
    pub situation: String,
    pub fault: String,
    pub item: String,
    pub outcome: Outcome,
    /// Whether that is from another build.
    pub old: bool,
    /// Why it was not met.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// The id of its class at each level.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub classes: Vec<u32>,
}

/// How many classes a level has, and in how many of them this build has tried an item, and has got a verdict on one.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct Level {
    classes: usize,
    tried: usize,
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

type Cells = BTreeMap<String, BTreeMap<String, Counts>>;

impl Counts {
    fn count(&mut self, row: &Row) {
        *match row.outcome {
            _ if row.old => &mut self.old,
            Outcome::Held => &mut self.held,
            Outcome::Failed => &mut self.failed,
            Outcome::NotMet => &mut self.not_met,
            Outcome::Blocked => &mut self.blocked,
            Outcome::NotTried => &mut self.not_tried,
        } += 1;
    }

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

    /// `12 held, 40 not tried`
    pub fn in_words(self) -> String {
        let parts = self.named().into_iter().filter(|(_, count)| *count > 0);
        Vec::from_iter(parts.map(|(name, count)| format!("{count} {name}"))).join(", ")
    }
}

impl Level {
    fn count(rows: &[Row], level: usize) -> Self {
        let with_at_least = |least: Outcome| {
            let rows = rows.iter().filter(|row| least == Outcome::NotTried || !row.old && row.outcome >= least);
            BTreeSet::from_iter(rows.filter_map(|row| Some((&row.system, row.classes.get(level)?)))).len()
        };
        Self {
            classes: with_at_least(Outcome::NotTried),
            tried: with_at_least(Outcome::NotMet),
            judged: with_at_least(Outcome::Held),
        }
    }
}

impl Table {
    /// The situations in which every item that was tried was not met.
    pub fn unmet_situations(&self) -> Vec<&str> {
        let is_unmet = |faults: &BTreeMap<String, Counts>| {
            faults.values().any(|of| of.not_met > 0)
                && faults.values().all(|of| of.held + of.failed + of.blocked + of.old == 0)
        };
        let unmet = self.systems.values().flatten().filter(|(_, faults)| is_unmet(faults));
        unmet.map(|(situation, _)| situation.as_str()).collect()
    }

    pub fn of(rows: &[Row]) -> Self {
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

    /// How far each level is; `None` if no item is aimed at a step.
    pub fn levels_in_words(&self) -> Option<String> {
        let parts =
            Vec::from_iter(LEVELS.iter().zip(&self.levels).map(|(name, Level { classes, tried, judged })| {
                format!("{name} {tried} of {classes} ({judged} judged)")
            }));
        (!parts.is_empty()).then(|| format!("faults tried: {}", parts.join(", ")))
    }

    /// The table of one system with these counts, by situation and fault.
    pub fn of_cells(system: String, cells: Cells) -> Self {
        Self { systems: [(system, cells)].into(), ..Self::default() }
    }

    pub fn mentions(&self, text: &str) -> bool {
        self.systems.values().flat_map(Cells::keys).any(|situation| situation.contains(text))
    }

    /// The sums for each situation, whatever its prelude, and for each fault. A terminal is too narrow for all pairs.
    pub fn text(&self) -> String {
        let mut text = String::new();
        for (system, cells) in &self.systems {
            let (mut situations, mut faults) =
                (BTreeMap::<&str, Vec<Counts>>::new(), BTreeMap::<&str, Vec<Counts>>::new());
            for (situation, (fault, counts)) in
                cells.iter().flat_map(|(name, row)| row.iter().map(move |cell| (name, cell)))
            {
                situations.entry(situation.split(" (").next().unwrap_or(situation)).or_default().push(*counts);
                faults.entry(fault).or_default().push(*counts);
            }
            text += &format!("\n{}\n", wrap(&format!("worklist of {}:", harmless(system)), 2));
            let (calls, situations) = situations.into_iter().partition(|(name, _)| name.contains(RemoteCall::ARROW));
            let blocks = [("the node", situations), ("the call", calls), ("the fault", faults)];
            text.extend(
                blocks.iter().filter(|(_, rows)| !rows.is_empty()).map(|(title, rows)| self.block(title, rows)),
            );
        }
        text
    }

    fn block(&self, title: &str, rows: &BTreeMap<&str, Vec<Counts>>) -> String {
        let all = self.total.named().into_iter().enumerate();
        let columns = Vec::from_iter(all.filter(|(at, (_, count))| *at < USUAL_COLUMNS || *count > 0));
        let width = NAME_WIDTH - 9 * (columns.len() - USUAL_COLUMNS);
        let line = |name: &str, cell: &dyn Fn(usize) -> String| {
            let cells = columns.iter().map(|(at, (title, _))| format!(" {:>1$}", cell(*at), title.len().max(4) + 1));
            let (name, cells) = (harmless(name), String::from_iter(cells));
            if name.chars().count() > width {
                format!("    {}\n  {:width$}{cells}\n", wrap(name.trim_start(), 6), "")
            } else {
                format!("  {name:width$}{cells}\n")
            }
        };
        let sum = |all: &[Counts], at: usize| {
            all.iter().map(|counts| counts.named()[at].1).fold(0, u64::saturating_add).to_string()
        };
        line(title, &|at| self.total.named()[at].0.to_owned())
            + &String::from_iter(rows.iter().map(|(name, all)| line(&format!("  {name}"), &|at| sum(all, at))))
    }

    pub fn markup(&self) -> Markup {
        html! {
            @for (system, cells) in &self.systems {
                @let faults = BTreeSet::from_iter(cells.values().flat_map(BTreeMap::keys));
                h3 { "Worklist of " (safe_text(system)) }
                div class="scroll" tabindex="0" role="region" aria-label={ "Worklist of " (safe_text(system)) } {
                    table {
                        thead { tr { th scope="col" { @if cells.keys().any(|name| name.contains(RemoteCall::ARROW)) { "The call or node" } @else { "The node" } } @for fault in &faults { th scope="col" { (safe_text(fault)) } } } }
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

fn cell(counts: Counts) -> Markup {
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
