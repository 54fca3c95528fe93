//! A table for a violation of `replicas-agree`: the state of each replica, side by side.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;
use temblor_checkers::copies::{COPY, DifferencePath};
use temblor_checkers::op::{Node, Other};

use super::{Table, TableRow};
use crate::host::text::clipped;

/// The most fields in the table.
const FIELDS_MAX: usize = 12;
/// The greatest width of a value, in columns.
const VALUE_MAX: usize = 24;

/// The values of the `copy` ops that are steps, by their nodes.
#[derive(Debug, Default)]
pub(super) struct Copies {
    by_node: BTreeMap<Node, Value>,
}

impl Copies {
    /// Records a step of the witness, if it is a `copy` op with a node's state.
    pub(super) fn record(&mut self, node: Node, Other { f, value }: &Other) {
        if f == COPY && value.get("state").is_some() {
            self.by_node.insert(node, value.clone());
        }
    }

    /// A column for each node, and a row for each field; those that differ come first. `None` without any copy.
    pub(super) fn table(&self, nodes: &[String]) -> Option<Table> {
        let part = self.by_node.values().next()?["part"].as_str().unwrap_or_default();

        // Builds the row of a field, which `value` picks out of a node's copy.
        let row = |name: &str, value: &dyn Fn(&Value) -> Option<&Value>| {
            let values = Vec::from_iter(self.by_node.values().map(value));
            let path = path_to_show(&values);
            let cells = values.iter().map(|value| value.and_then(|value| path.follow(value)));
            let cells = cells.map(|value| value.as_ref().map_or("-".to_owned(), cell_text));
            let wrong = values.iter().any(|value| *value != values[0]);
            let remark = if wrong { "differs" } else { "" }.to_owned();
            TableRow {
                cells: [clipped(&format!("{name}{path}"), VALUE_MAX)].into_iter().chain(cells).collect(),
                wrong,
                remark,
            }
        };

        // A state that is an object gets a row for each key, and any other state a single row.
        let names = BTreeSet::from_iter(
            self.by_node.values().filter_map(|copy| copy["state"].as_object()).flat_map(|state| state.keys()),
        );
        let mut fields = Vec::from_iter(names.into_iter().map(|name| row(name, &|copy| copy["state"].get(name))));
        if self.by_node.values().any(|copy| !copy["state"].is_object()) {
            fields = vec![row("state", &|copy| copy.get("state"))];
        }
        fields.sort_by_key(|row| !row.wrong);
        fields.truncate(FIELDS_MAX);

        // Replicas of a correct system may be at different positions, so that row is never marked.
        let position =
            TableRow { wrong: false, remark: String::new(), ..row("position", &|copy| copy.get("position")) };
        let rows = [position, row("members", &|copy| copy.get("members"))].into_iter().chain(fields).collect();
        let head = ["field".to_owned()]
            .into_iter()
            .chain(self.by_node.keys().filter_map(|node| nodes.get(node.at()).cloned()));
        Some(Table {
            title: format!("Each node's own copy of {}", clipped(part, VALUE_MAX)),
            head: head.collect(),
            rows,
        })
    }
}

/// The path within a field to show: the whole field, unless two different values would look the same.
fn path_to_show(values: &[Option<&Value>]) -> DifferencePath {
    let mut pairs = values.iter().flatten().flat_map(|one| values.iter().flatten().map(move |other| (one, other)));
    let alike = pairs.find(|(one, other)| one != other && cell_text(one) == cell_text(other));
    alike.map(|(one, other)| DifferencePath::between(one, other)).unwrap_or_default()
}

fn cell_text(value: &Value) -> String {
    let text = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    clipped(
        &value.as_array().map_or_else(|| text(value), |list| Vec::from_iter(list.iter().map(text)).join(",")),
        VALUE_MAX,
    )
}
