//! Records when tests used which nodes. A fault counts for a test only if it hit one of those nodes meanwhile.

use serde_json::Value;

use super::faults::RecordedFault;
use crate::op::{Names, Node};

/// The `f` of the op that lists the nodes which a test has used.
pub(crate) const CONTACT: &str = "contact";
/// A test that resumes within this time counts as having used its servers throughout, in ns.
const MAX_PAUSE_NS: u64 = 1_000_000_000;

/// All `contact` ops of a history. Histories of older releases have none.
#[derive(Debug, Default)]
pub(crate) struct Contacts {
    /// Whether the history has any such op.
    pub are_recorded: bool,
    spans: Vec<Span>,
}

/// A time in which a test on one machine used some nodes.
#[derive(Debug)]
struct Span {
    /// The node on which the test ran.
    machine: Option<Node>,
    from_ns: u64,
    until_ns: u64,
    /// The nodes that the test used; `None` if the harness could not observe that.
    nodes: Option<Vec<Node>>,
}

/// How well a history shows that a fault affected a test.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Overlap {
    /// The fault was in force while the test ran, but the nodes that the test used are unknown.
    InTime,
    /// The fault hit a node or a link that the test was using.
    InUse,
}

impl Contacts {
    /// Records the value of a `contact` op.
    pub(crate) fn record(&mut self, value: &Value, names: &Names) {
        self.are_recorded = true;
        let Some((mut from_ns, until_ns)) = value["from_ns"].as_u64().zip(value["until_ns"].as_u64()) else { return };

        let node = |name: &Value| names.find(name.as_str()?);
        let machine = node(&value["node"]);
        let nodes = value["nodes"].as_array().map(|all| all.iter().filter_map(node).collect());

        // Close a short gap to the previous span of the same machine.
        let previous = self
            .spans
            .iter()
            .rfind(|span| span.machine == machine)
            .filter(|span| span.nodes.is_some() && nodes.is_some());
        if let Some(previous) = previous.filter(|previous| from_ns.saturating_sub(previous.until_ns) <= MAX_PAUSE_NS) {
            from_ns = from_ns.min(previous.until_ns);
        }
        self.spans.push(Span { machine, from_ns, until_ns, nodes });
    }

    /// Whether no test was seen to use any node.
    pub(crate) fn is_empty(&self) -> bool {
        self.spans.is_empty()
    }

    /// The best evidence that this fault affected a test, if there is any.
    pub(crate) fn overlap(&self, fault: &RecordedFault) -> Option<Overlap> {
        let hits_any = |used: &[Node]| match (&fault.links[..], fault.node, &fault.nodes[..]) {
            // A fault that names no link and no node acts on the whole system.
            ([], None, []) => true,
            ([], node, nodes) => node.iter().chain(nodes).any(|node| used.contains(node)),
            (links, ..) => links.iter().any(|(from, to)| used.contains(from) && used.contains(to)),
        };

        let is_during_fault = |span: &&Span| {
            fault.had_effect()
                && fault.onset_ns() <= span.until_ns
                && fault.ended.is_none_or(|ended| span.from_ns <= ended.time)
        };

        let classify = |span: &Span| {
            span.nodes.as_ref().map_or(Some(Overlap::InTime), |used| hits_any(used).then_some(Overlap::InUse))
        };
        self.spans.iter().filter(is_during_fault).filter_map(classify).max()
    }
}
