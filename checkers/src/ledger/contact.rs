//! When tests used which nodes. A fault counts for a test only if it hit one of them meanwhile.

use serde_json::Value;

use super::faults::RecordedFault;
use crate::op::{Names, Node};

/// The `f` of these ops.
pub const CONTACT: &str = "contact";
/// Load that is back within this time has kept its servers in use, in ns.
const GAP_NS: u64 = 1_000_000_000;

/// All of them. Histories from before these ops have none.
#[derive(Debug, Default)]
pub struct Contacts {
    pub are_recorded: bool,
    spans: Vec<Span>,
}

#[derive(Debug)]
struct Span {
    machine: Option<Node>,
    from_ns: u64,
    until_ns: u64,
    /// `None` if the harness could not see them.
    nodes: Option<Vec<Node>>,
}

/// How well a history shows that a fault met a test.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Met {
    InTime,
    InUse,
}

impl Contacts {
    pub fn take(&mut self, value: &Value, names: &Names) {
        self.are_recorded = true;
        let Some((mut from_ns, until_ns)) = value["from_ns"].as_u64().zip(value["until_ns"].as_u64()) else { return };
        let node = |name: &Value| names.find(name.as_str()?);
        let (machine, nodes) =
            (node(&value["node"]), value["nodes"].as_array().map(|all| all.iter().filter_map(node).collect()));
        let before = self
            .spans
            .iter()
            .rfind(|span| span.machine == machine)
            .filter(|span| span.nodes.is_some() && nodes.is_some());
        if let Some(before) = before.filter(|before| from_ns.saturating_sub(before.until_ns) <= GAP_NS) {
            from_ns = from_ns.min(before.until_ns);
        }
        self.spans.push(Span { machine, from_ns, until_ns, nodes });
    }

    /// Whether tests ran, and used nothing.
    pub fn is_empty(&self) -> bool {
        self.spans.is_empty()
    }

    pub fn met(&self, fault: &RecordedFault) -> Option<Met> {
        let hits = |used: &[Node]| match (&fault.links[..], fault.node, &fault.nodes[..]) {
            ([], None, []) => true,
            ([], node, nodes) => node.iter().chain(nodes).any(|node| used.contains(node)),
            (links, ..) => links.iter().any(|(from, to)| used.contains(from) && used.contains(to)),
        };
        let overlaps = |span: &&Span| {
            fault.had_effect()
                && fault.onset_ns() <= span.until_ns
                && fault.ended.is_none_or(|ended| span.from_ns <= ended.time)
        };
        let met = |span: &Span| span.nodes.as_ref().map_or(Some(Met::InTime), |used| hits(used).then_some(Met::InUse));
        self.spans.iter().filter(overlaps).filter_map(met).max()
    }
}
