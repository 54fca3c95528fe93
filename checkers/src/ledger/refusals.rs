//! Records which nodes left each kind of request without an answer before the heal, and why. This explains a run that
//! tested too little.

use std::collections::BTreeMap;

use super::bits::Bits;
use super::reply::Reply;
use crate::op::Node;

#[derive(Debug, Default)]
pub(crate) struct Refusals {
    /// By kind of request, as in [`Reply::kind`]: its first error, in quotes.
    errors: BTreeMap<usize, String>,
    /// The nodes that gave no answer to a request of each kind.
    refusing_nodes: BTreeMap<usize, Vec<Node>>,
    /// The nodes at which a write succeeded.
    writing_nodes: Bits,
}

impl Refusals {
    /// Records the end of a request to this node.
    pub(crate) fn record(&mut self, reply: Reply, node: Node, error: Option<&str>) {
        if reply.is_success && reply.is_write {
            self.writing_nodes.insert(node.at());
        }
        if reply.is_answer {
            return;
        }

        let nodes = self.refusing_nodes.entry(reply.kind).or_default();
        if !nodes.contains(&node) {
            nodes.push(node);
        }
        if let Some(error) = error {
            self.errors.entry(reply.kind).or_insert_with(|| error.to_owned());
        }
    }

    /// The first error of a request of this kind.
    pub(crate) fn error(&self, kind: usize) -> Option<&str> {
        self.errors.get(&kind).map(String::as_str)
    }

    /// Whether only nodes that accepted no write at all have refused this kind, as followers do.
    pub(crate) fn are_only_at_non_writers(&self, kind: usize) -> bool {
        self.refusing_nodes
            .get(&kind)
            .is_some_and(|nodes| !nodes.iter().any(|node| self.writing_nodes.contains(node.at())))
    }
}
