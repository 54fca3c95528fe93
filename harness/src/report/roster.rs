//! Formats the [`Roster`] of a run: the nodes' roles, when they were not members, and which version each ran when.

use anyhow::Result;
use temblor_checkers::verdict::Verdict;

use crate::host::text::{clipped, counted, harmless, listed, wrap};
use crate::report::diagram::{Table, TableRow};
use crate::store::history::History;
use crate::store::roster::{Period, Roster, RosterEntry};

/// The most periods to name for one node.
const PERIODS_MAX: usize = 4;
/// The greatest width of a version's description, in columns.
const VERSION_MAX: usize = 200;

/// Lines for a terminal about members and versions; empty if neither changed.
pub(crate) fn text(history: &History, verdict: &Verdict) -> Result<String> {
    let roster = history.roster(verdict)?;
    let versions = ["old", "new"].into_iter().filter_map(|name| Some((name, roster.versions.get(name)?)));
    let mut lines =
        Vec::from_iter(versions.map(|(name, text)| format!("{name} version: {}", clipped(text, VERSION_MAX))));

    let nodes = roster.by_role();
    let (not_upgraded, upgraded): (Vec<&RosterEntry>, Vec<_>) =
        nodes.iter().filter(|node| !node.versions.is_empty()).partition(|node| node.periods_of("new").is_empty());
    for node in upgraded {
        lines.push(format!("{} ran the new version {}", node.name, during(&node.periods_of("new"))));
    }
    if !not_upgraded.is_empty() {
        lines.push(format!("{} ran only the old version", listed(not_upgraded.iter().map(|node| node.name.as_str()))));
    }

    let absent = nodes.iter().filter(|node| !node.absences.is_empty());
    lines.extend(absent.map(|node| format!("{} was not a member {}", node.name, during(&node.absences))));
    Ok(lines.iter().map(|line| wrap(&harmless(line).replace('\n', " "), 2) + "\n").collect())
}

/// A table of roles, membership and versions, without empty columns; `None` if all nodes were alike.
pub(crate) fn table(roster: &Roster) -> Option<Table> {
    type Column = (&'static str, fn(&RosterEntry) -> String);
    let columns: [Column; 5] = [
        ("node", |node| node.name.clone()),
        ("role", |node| node.role.as_ref().map_or_else(String::new, |(_, name)| name.clone())),
        ("not a member", |node| during(&node.absences)),
        ("ran the old version", |node| during(&node.periods_of("old"))),
        ("ran the new version", |node| during(&node.periods_of("new"))),
    ];

    let nodes = roster.by_role();
    let columns = Vec::from_iter(columns.iter().filter(|(_, cell)| nodes.iter().any(|node| !cell(node).is_empty())));
    let cells = |node: &RosterEntry| columns.iter().map(|(_, cell)| cell(node)).collect();
    let rows = nodes.iter().map(|node| TableRow { cells: cells(node), ..TableRow::default() }).collect();

    let version =
        |name: &str| Some(format!("The {name} version is {}.", clipped(roster.versions.get(name)?, VERSION_MAX)));
    let title = Vec::from_iter(["old", "new"].into_iter().filter_map(version)).join(" ");
    let head = columns.iter().map(|(title, _)| (*title).to_owned()).collect();
    (columns.len() > 1).then_some(Table { title, head, rows })
}

/// A time since the run began: `7.2 s`.
pub(crate) fn moment(ns: u64) -> String {
    format!("{}.{} s", ns / 1_000_000_000, ns / 100_000_000 % 10)
}

/// Periods in words: `from 7.2 s to 9.0 s, and from 12.5 s`; empty without any period.
fn during(periods: &[Period]) -> String {
    let period = |period: &Period| match (period.from, period.to) {
        (0, None) => "during the whole run".to_owned(),
        (0, Some(to)) => format!("until {}", moment(to)),
        (from, None) => format!("from {}", moment(from)),
        (from, Some(to)) => format!("from {} to {}", moment(from), moment(to)),
    };

    let mut parts = Vec::from_iter(periods.iter().take(PERIODS_MAX).map(period));
    if periods.len() > PERIODS_MAX {
        parts.push(counted(periods.len() - PERIODS_MAX, "more time", "more times"));
    }
    match parts.split_last() {
        Some((last, others @ [_, ..])) => format!("{}, and {last}", others.join(", ")),
        _ => parts.concat(),
    }
}
