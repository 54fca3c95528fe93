//! The ops that matter in several groups, such as restarts and sessions.
//!
//! Between two of its own ops, a group only needs the first and the last shared op of each kind. Leaving out the others
//! keeps the time linear, however many groups and reconnections a history has.

use std::collections::BTreeMap;

use serde_json::Value;

use crate::logs;
use crate::messaging::{self, SESSION};
use crate::op::{Event, Node, Op, Process};

#[derive(Default)]
pub(super) struct SharedOps {
    /// The ops that are never left out: those of the nemesis, and log cuts that carry details.
    always_needed: Vec<Op>,
    /// The ops that repeat, by node and `f`.
    by_kind: BTreeMap<(Option<Node>, String), Vec<Op>>,
    /// The `session` ops that name groups, by their filter and node.
    pub sessions: BTreeMap<String, BTreeMap<Node, Vec<Op>>>,
}

impl SharedOps {
    /// Files an op under its kind.
    pub(super) fn add(&mut self, op: &Op) {
        let node = if let Process::Node(node) = op.process { Some(node) } else { None };
        let (f, value) = match &op.event {
            Event::Other(other) => (other.f.as_str(), &other.value),
            _ => ("start", &Value::Null),
        };
        let filter = if f == SESSION { messaging::group_of(value).ok().flatten() } else { None };

        let list = match (node, filter) {
            (Some(node), Some(filter)) => self.sessions.entry(filter).or_default().entry(node).or_default(),
            (None, _) if f != "kill-process" => &mut self.always_needed,
            _ if f == logs::CUT && !is_plain_cut(value) => &mut self.always_needed,
            _ => self.by_kind.entry((node, f.to_owned())).or_default(),
        };
        list.push(op.clone());
    }

    /// The history restricted to a group: its own ops, and the shared ones that it needs. `filters` are those of the
    /// sessions that apply to it.
    pub(super) fn merge_into<'a>(&'a self, group_ops: Vec<&'a Op>, filters: &[&str]) -> Vec<&'a Op> {
        let sessions = filters.iter().flat_map(|filter| self.sessions[*filter].values());
        let mut ops = Vec::from_iter(&self.always_needed);
        for same_kind in self.by_kind.values().chain(sessions) {
            add_first_and_last(same_kind, &group_ops, &mut ops);
        }

        ops.extend(group_ops);
        ops.sort_by_key(|op| op.index);
        ops
    }
}

/// Whether a `log-cut` only says that lines may be lost, so that another one can stand for it. Others name resent
/// broadcasts, or threads that were busy with a message.
fn is_plain_cut(value: &Value) -> bool {
    value.as_object().is_none_or(|fields| fields.iter().all(|(key, field)| key == "busy" && *field == 0))
}

/// Adds the first and the last op of a kind from each interval between a group's own ops.
fn add_first_and_last<'a>(mut same_kind: &'a [Op], mut group_ops: &[&Op], ops: &mut Vec<&'a Op>) {
    while let Some(first) = same_kind.first() {
        // The interval runs from `first` to the group's next own op.
        group_ops = &group_ops[group_ops.partition_point(|op| op.index < first.index)..];
        let until = group_ops.first().map_or(u64::MAX, |op| op.index);
        let (interval, rest) = same_kind.split_at(same_kind.partition_point(|op| op.index <= until));
        ops.push(first);
        ops.extend(interval[1..].last());
        same_kind = rest;
    }
}
