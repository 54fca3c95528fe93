//! Words for the faults that change members or versions, or that hit a single process.

use super::faults::FaultSpan;
use crate::report::roster::moment;

impl FaultSpan {
    /// What it does, in a word or two for its mark; `None` for other faults.
    pub(super) fn label(&self) -> Option<String> {
        match &self.process {
            Some(process) => Some(format!("{} {process}", self.f.trim_end_matches("-process"))),
            None => self.is_change.then(|| self.f.clone()),
        }
    }

    /// What happens as it begins: `n2 leaves the cluster`; `None` for other faults.
    pub(super) fn effect(&self, nodes: &[String]) -> Option<String> {
        self.words(nodes).map(|(subject, present, _)| format!("{subject} {present}"))
    }

    /// The same, looking back: `n2 left the cluster at 7.2 s`.
    pub(super) fn as_cause(&self, nodes: &[String]) -> Option<String> {
        let article = if self.process.is_some() { "The process " } else { "" };
        self.words(nodes).map(|(subject, _, past)| format!("{article}{subject} {past} at {}", moment(self.began.1)))
    }

    /// The subject, and the rest in the present and in the past.
    fn words(&self, nodes: &[String]) -> Option<(String, &'static str, &'static str)> {
        let node = &nodes[self.node?];
        let (present, past) = match self.f.as_str() {
            _ if !self.is_change && self.process.is_none() => return None,
            "kill-process" => ("is killed", "was killed"),
            "pause-process" => ("is paused", "was paused"),
            "leave" => ("leaves the cluster", "left the cluster"),
            "join" => ("starts joining", "started joining with an empty disk"),
            "replace" => ("is replaced by an empty node", "was replaced by a node with an empty disk"),
            "upgrade" => ("gets the new version", "was upgraded to the new version"),
            _ => ("gets the old version back", "was downgraded to the old version"),
        };
        let subject = self.process.as_ref().map_or_else(|| node.clone(), |process| format!("{process} on {node}"));
        Some((subject, present, past))
    }

    /// The roles that a fault of links aims at, to follow its place: `, between db and dcs`; empty without an aim.
    pub(super) fn aim(&self) -> String {
        match self.on.split_once('/') {
            Some((one, other)) => format!(", between {one} and {other}"),
            None if self.on.is_empty() => String::new(),
            None => format!(", aimed at {}", self.on),
        }
    }
}
