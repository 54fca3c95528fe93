//! Wording for the faults that change members or versions, or that hit a single process.

use super::faults::FaultSpan;
use crate::report::roster::moment;

impl FaultSpan {
    /// The label of the fault's mark, in a word or two; `None` for other faults.
    pub(super) fn mark_label(&self) -> Option<String> {
        match &self.process {
            Some(process) => Some(format!("{} {process}", self.f.trim_end_matches("-process"))),
            None => self.changes_cluster.then(|| self.f.clone()),
        }
    }

    /// The fault's beginning in words: `n2 leaves the cluster`; `None` for other faults.
    pub(super) fn begin_clause(&self, nodes: &[String]) -> Option<String> {
        self.sentence_parts(nodes).map(|(subject, present, _)| format!("{subject} {present}"))
    }

    /// The fault as a past cause: `n2 left the cluster at 7.2 s`; `None` for other faults.
    pub(super) fn cause_sentence(&self, nodes: &[String]) -> Option<String> {
        let article = if self.process.is_some() { "The process " } else { "" };
        self.sentence_parts(nodes)
            .map(|(subject, _, past)| format!("{article}{subject} {past} at {}", moment(self.begin_ns())))
    }

    /// The subject of a sentence about the fault, and its predicate in the present and in the past tense.
    fn sentence_parts(&self, nodes: &[String]) -> Option<(String, &'static str, &'static str)> {
        let node = &nodes[self.node?];
        let (present, past) = match self.f.as_str() {
            _ if !self.changes_cluster && self.process.is_none() => return None,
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

    /// A suffix with the roles that a link fault aims at: `, between db and dcs`; empty without an aim.
    pub(super) fn aim_suffix(&self) -> String {
        match self.aim.split_once('/') {
            Some((one, other)) => format!(", between {one} and {other}"),
            None if self.aim.is_empty() => String::new(),
            None => format!(", aimed at {}", self.aim),
        }
    }
}
