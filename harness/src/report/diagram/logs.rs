//! A table of the nodes' replicated logs at the last step of a witness: where they differ, and what each node has
//! committed.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;
use temblor_checkers::op::{Names, Node, Other};

use super::{Table, TableRow};

/// The most log entries to remember; the oldest are dropped.
const ENTRIES_MAX: usize = 65_536;
/// The number of entries to show around each important one.
const CONTEXT_ENTRIES: u64 = 2;
/// The most nodes for which all logs are shown.
const COLUMNS_MAX: usize = 7;
/// The most entries to show in total.
const ROWS_MAX: usize = 12;

/// One node's replicated log.
#[derive(Clone, Debug, Default)]
struct Log {
    /// By index: the term, and the hash of all entries up to here.
    entries: BTreeMap<u64, (u64, String)>,
    committed: u64,
}

/// The replicated logs of all nodes, collected op by op.
#[derive(Debug, Default)]
pub(super) struct Logs {
    by_node: BTreeMap<usize, Log>,
}

impl Logs {
    /// Records a node's report about its log.
    pub(super) fn record(&mut self, node: Node, other: &Other) {
        let number = |key: &str| other.value.get(key).and_then(Value::as_u64);
        let f = other.f.as_str();
        let index = number("index");
        if !matches!(f, "append" | "truncate" | "commit" | "snapshot") {
            return;
        }

        let log = self.by_node.entry(node.at()).or_default();
        match (f, index, number("from")) {
            ("append" | "snapshot", Some(index), _) => {
                let hash = other.value.get("hash").and_then(Value::as_str).unwrap_or_default();
                log.entries.insert(index, (number("term").unwrap_or_default(), hash.to_owned()));
                if log.entries.len() > ENTRIES_MAX {
                    log.entries.pop_first();
                }
                if f == "snapshot" {
                    log.committed = log.committed.max(index);
                }
            }
            ("truncate", _, Some(from)) => drop(log.entries.split_off(&from)),
            ("commit", Some(index), _) => log.committed = log.committed.max(index),
            _ => {}
        }
    }

    /// The entries around these indices, and around the first difference between two logs; `None` if no node has a log.
    pub(super) fn table(&self, mentioned: &BTreeSet<u64>, names: &Names) -> Option<Table> {
        let indices: BTreeSet<u64> = self.by_node.values().flat_map(|log| log.entries.keys().copied()).collect();
        let first_difference = indices.iter().copied().find(|index| self.differs(*index));
        let important: Vec<u64> = mentioned.iter().copied().chain(first_difference).collect();

        let near = |index: &u64| important.iter().any(|other| other.abs_diff(*index) <= CONTEXT_ENTRIES);
        let mut shown: Vec<u64> = indices.into_iter().filter(near).collect();
        while shown.len() > ROWS_MAX {
            let at = shown.iter().rposition(|index| !important.contains(index)).unwrap_or(shown.len() - 1);
            shown.remove(at);
        }
        if shown.is_empty() {
            return None;
        }

        // Nodes with empty logs are shown too, if there is room.
        let all: Vec<(usize, &str)> = names.iter().map(|(node, name)| (node.at(), name)).collect();
        let fits_all = all.len() <= COLUMNS_MAX;
        let nodes: Vec<(usize, &str)> =
            all.into_iter().filter(|(at, _)| fits_all || self.by_node.contains_key(at)).collect();

        let rows = shown.iter().map(|index| self.row(*index, Some(*index) == first_difference, &nodes));
        Some(Table {
            title: "The logs at the last step (* is committed)".to_owned(),
            head: std::iter::once("entry".to_owned()).chain(nodes.iter().map(|(_, name)| (*name).to_owned())).collect(),
            rows: rows.collect(),
        })
    }

    /// Whether two nodes have different entries here.
    fn differs(&self, index: u64) -> bool {
        let mut entries = self.by_node.values().filter_map(|log| log.entries.get(&index));
        let first = entries.next();
        entries.any(|entry| Some(entry) != first)
    }

    fn row(&self, index: u64, is_first_difference: bool, nodes: &[(usize, &str)]) -> TableRow {
        let mut hashes: Vec<&str> = Vec::new();
        for (_, hash) in self.by_node.values().filter_map(|log| log.entries.get(&index)) {
            if !hashes.contains(&hash.as_str()) {
                hashes.push(hash);
            }
        }

        let cell = |(node, _): &(usize, &str)| {
            let Some((log, (term, hash))) =
                self.by_node.get(node).and_then(|log| Some((log, log.entries.get(&index)?)))
            else {
                return "none".to_owned();
            };
            // Entries of the same term may still differ, or the entries before them may. Letters distinguish them.
            let which = hashes.iter().position(|other| other == hash).unwrap_or(0);
            let letter = char::from(b'a' + u8::try_from(which.min(25)).unwrap_or(25));
            let letter = if hashes.len() > 1 { format!(" {letter}") } else { String::new() };
            let committed = if index <= log.committed { " *" } else { "" };
            format!("term {term}{letter}{committed}")
        };
        let cells = std::iter::once(index.to_string()).chain(nodes.iter().map(cell)).collect();
        TableRow {
            cells,
            wrong: is_first_difference,
            remark: if is_first_difference { "differs".to_owned() } else { String::new() },
        }
    }
}
