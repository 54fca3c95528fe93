//! Collects what each node claims about the entries of a shared log: the change at a revision, or the message at an
//! offset or an index.
//!
//! A checker takes either the first or the last claim about an entry for the truth. Where the nodes disagree, the
//! likelier culprit is the one that is alone with its claim.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};
use temblor_checkers::op::{Event, Kind, Names, Op, Other, Process};
use temblor_workloads::chance::of_bytes;

use super::observation::{Observation, odd_one_out};

/// The most entries to keep. The lowest are dropped.
const ENTRIES_MAX: usize = 200_000;

/// An entry's position, and a hash of the name of its log.
type EntryId = (u64, u64);

/// The nodes' claims about the entries of shared logs.
#[derive(Debug, Default)]
pub(super) struct Entries {
    /// By entry and node: a hash of each content that the node has claimed, with its first such op.
    claims: BTreeMap<EntryId, BTreeMap<usize, BTreeMap<u64, Observation>>>,
    /// The entries that the steps of the witness make claims about.
    of_witness: BTreeSet<EntryId>,
}

impl Entries {
    /// Records the claims in an op, if it has any.
    pub(super) fn record(&mut self, op: &Op, is_step: bool, names: &Names) {
        let (node, claims) = match (op.process, &op.event) {
            (Process::Client(_), Event::Other(other)) if op.kind == Kind::Ok => {
                (other.value["node"].as_str().and_then(|name| names.find(name)), claims_of_reply(other))
            }
            (Process::Node(node), Event::Other(other)) if other.f == "deliver" => {
                let value = &other.value;
                (
                    Some(node),
                    Vec::from_iter(claim(&value["group"], &value["index"], json!([value["message"], value["entry"]]))),
                )
            }
            _ => return,
        };
        let Some(node) = node.map(|node| node.at()) else { return };

        for (entry_id, content) in claims {
            let observation = Observation { index: op.index, time: op.time, node: Some(node), fact: None };
            self.claims.entry(entry_id).or_default().entry(node).or_default().entry(content).or_insert(observation);
            if is_step {
                self.of_witness.insert(entry_id);
            }
        }
        while self.claims.len() > ENTRIES_MAX {
            self.claims.pop_first();
        }
    }

    /// The first op in which a node is alone with its claim about an entry of the witness.
    pub(crate) fn odd_claim(&self) -> Option<Observation> {
        self.of_witness.iter().find_map(|entry_id| {
            let by_node = self.claims.get(entry_id)?;
            let claims_by_node =
                by_node.iter().map(|(node, contents)| (*node, Vec::from_iter(contents.keys()))).collect();
            let odd = odd_one_out(&claims_by_node)?;

            // The node may have agreed with the others at first.
            let (_, usual) = by_node.iter().find(|(node, _)| **node != odd)?;
            let deviating = by_node[&odd].iter().filter(|(content, _)| !usual.contains_key(content));
            let (_, first) = deviating.min_by_key(|(_, observation)| observation.index)?;
            let fact = format!("disagreed with all other nodes about entry {}", entry_id.0);
            Some(Observation { fact: Some(fact), ..first.clone() })
        })
    }
}

/// The claims in a reply of a key-value store with revisions, or of a Kafka-like log.
fn claims_of_reply(Other { f, value }: &Other) -> Vec<(EntryId, u64)> {
    // All revisions of a store form one log, which has no name.
    let revisions = &Value::Null;
    let rows = |list: &Value| list.as_array().cloned().unwrap_or_default();
    match f.as_str() {
        "put" | "remove" => Vec::from_iter(claim(revisions, &value["revision"], json!([value["key"], value["value"]]))),
        // Each event is `[revision, key, value]`.
        "watch" => {
            let events = rows(&value["changes"]["events"]);
            events.iter().filter_map(|event| claim(revisions, &event[0], json!([event[1], event[2]]))).collect()
        }
        "send" => Vec::from_iter(claim(&value["key"], &value["offset"], value["msg"].clone())),
        // Each message is `[offset, value]`.
        "poll" => {
            let mut claims = Vec::new();
            for (key, messages) in value["msgs"].as_object().into_iter().flatten() {
                claims.extend(rows(messages).iter().filter_map(|row| claim(&json!(key), &row[0], row[1].clone())));
            }
            claims
        }
        _ => Vec::new(),
    }
}

/// The claim that a log has this content at a position: the entry's id, and a hash of the content.
fn claim(log: &Value, position: &Value, content: Value) -> Option<(EntryId, u64)> {
    let hash = |value: &Value| of_bytes(value.to_string().as_bytes());
    Some(((position.as_u64()?, hash(log)), hash(&content)))
}
