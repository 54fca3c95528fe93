//! A table of the leader and the votes of each election term, with a column for each node.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;
use temblor_checkers::op::{Node, Other};

use super::{Table, TableRow};

/// The most terms to remember; the oldest are dropped.
const TERMS_MAX: usize = 256;
/// The most terms to show.
const ROWS_MAX: usize = 8;

/// What one node did in one term.
#[derive(Clone, Debug, Default)]
struct Participation {
    leads: bool,
    votes: Vec<String>,
    follows: BTreeSet<String>,
}

/// The elections in a history, collected op by op.
#[derive(Debug, Default)]
pub(super) struct Elections {
    terms: BTreeMap<u64, BTreeMap<usize, Participation>>,
}

impl Elections {
    /// Records that a node claims to lead.
    pub(crate) fn record_leader(&mut self, node: Node, term: u64) {
        self.participation(node, term).leads = true;
    }

    /// Records a node's `vote` or `follows` op, and ignores all others.
    pub(super) fn record(&mut self, node: Node, other: &Other) {
        let Some(term) = other.value.get("term").and_then(Value::as_u64) else { return };
        let name = |key: &str| other.value.get(key).and_then(Value::as_str).map(str::to_owned);
        match (other.f.as_str(), name("for"), name("leader")) {
            ("vote", Some(candidate), _) => {
                let votes = &mut self.participation(node, term).votes;
                if !votes.contains(&candidate) {
                    votes.push(candidate);
                }
            }
            ("follows", _, Some(leader)) => {
                self.participation(node, term).follows.insert(leader);
            }
            _ => {}
        }
    }

    fn participation(&mut self, node: Node, term: u64) -> &mut Participation {
        while self.terms.len() >= TERMS_MAX && !self.terms.contains_key(&term) {
            self.terms.pop_first();
        }
        self.terms.entry(term).or_default().entry(node.at()).or_default()
    }

    /// For whom a node voted first in a term.
    pub(super) fn vote(&self, node: usize, term: u64) -> Option<&str> {
        self.terms.get(&term)?.get(&node)?.votes.first().map(String::as_str)
    }

    /// The table of all terms; `None` if nobody was elected.
    pub(super) fn all(&self, names: &[String]) -> Option<Table> {
        let participations = || self.terms.values().flat_map(BTreeMap::values);
        if participations().any(|participation| participation.leads)
            && participations().any(|participation| !participation.votes.is_empty())
        {
            self.table(&self.terms.keys().copied().collect(), names)
        } else {
            None
        }
    }

    /// The table around these terms; `None` if one of them has no entry.
    pub(super) fn table(&self, mentioned: &BTreeSet<u64>, names: &[String]) -> Option<Table> {
        let near = |term: &u64| mentioned.iter().any(|mentioned| mentioned.abs_diff(*term) <= 1);
        let mut shown: Vec<u64> = self.terms.keys().copied().filter(near).collect();
        // Named terms stay; of their neighbours, the oldest are dropped first.
        while shown.len() > ROWS_MAX {
            let at = shown.iter().position(|term| !mentioned.contains(term)).unwrap_or(0);
            shown.remove(at);
        }
        if shown.is_empty() {
            return None;
        }
        let nodes: BTreeSet<usize> = shown.iter().flat_map(|term| self.terms[term].keys().copied()).collect();
        let name = |node: usize| names.get(node).cloned().unwrap_or_default();
        let rows = shown.iter().map(|term| row(*term, &self.terms[term], &nodes));
        Some(Table {
            title: "Terms and who took part".to_owned(),
            head: std::iter::once("term".to_owned()).chain(nodes.iter().map(|node| name(*node))).collect(),
            rows: rows.collect(),
        })
    }
}

fn row(term: u64, participations: &BTreeMap<usize, Participation>, nodes: &BTreeSet<usize>) -> TableRow {
    let leaders = participations.values().filter(|participation| participation.leads).count();
    let has_double_vote = participations.values().any(|participation| participation.votes.len() > 1);
    let remark = match (leaders > 1, has_double_vote) {
        (true, _) => "two leaders",
        (false, true) => "voted twice",
        _ => "",
    };
    let cell = |node: &usize| participations.get(node).map_or_else(String::new, cell_text);
    let cells = std::iter::once(term.to_string()).chain(nodes.iter().map(cell)).collect();
    TableRow { cells, wrong: !remark.is_empty(), remark: remark.to_owned() }
}

fn cell_text(participation: &Participation) -> String {
    let mut words = Vec::new();
    if participation.leads {
        words.push("leads".to_owned());
    }
    if !participation.votes.is_empty() {
        words.push(format!("votes for {}", participation.votes.join(" and ")));
    }
    // A node usually follows the candidate that it voted for, so only another leader is named.
    if !participation.leads && participation.follows.iter().any(|leader| !participation.votes.contains(leader)) {
        let leaders: Vec<&str> = participation.follows.iter().map(String::as_str).collect();
        words.push(format!("follows {}", leaders.join(" and ")));
    }
    words.join(", ")
}
