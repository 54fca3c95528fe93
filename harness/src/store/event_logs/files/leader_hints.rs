//! Looks for signs in the lines about leaders that temblor's assumptions are wrong: nodes have other numbers than their
//! names suggest, or there are several consensus groups.

use std::collections::{BTreeMap, BTreeSet};

use crate::store::event_logs::texts::{LineMatch, PatternKey};

/// What systems call a consensus group.
const GROUP_WORDS: [&str; 5] = ["group", "region", "shard", "partition", "tablet"];
/// What may precede `id` in the name of a field with a node's own ID. Processes, threads and requests have IDs too.
const ID_PREFIXES: [&str; 9] = ["", "my", "local", "node", "server", "member", "broker", "replica", "raft"];
/// The most occurrences of `id` to examine, which bounds the time for a very long line.
const ID_FIELDS_MAX: usize = 20;

/// What the `leader` and `follows` lines so far contain besides their placeholders.
#[derive(Default)]
pub(super) struct LeaderHints {
    /// By node: the first `id=N` of its lines, or `None` if that varies.
    ids: BTreeMap<usize, Option<u64>>,
    /// A word for a group in a `leader` line whose pattern has no `<group>`.
    pub group_word: Option<&'static str>,
}

impl LeaderHints {
    /// Examines a matched line of a node, if it is about a leader.
    pub(super) fn add(&mut self, node: usize, matched: &LineMatch, line: &str) {
        if !matches!(matched.key, PatternKey::Leader | PatternKey::Follows) {
            return;
        }
        let line = line.to_ascii_lowercase();
        if matched.key == PatternKey::Leader && matched.group.is_none() && self.group_word.is_none() {
            self.group_word = GROUP_WORDS.into_iter().find(|word| line.contains(word));
        }

        // An id is the writer's own unless it is that of the leader which the line names.
        let names_leader = |id: &u64| matched.node.as_ref().is_some_and(|leader| *leader == id.to_string());
        if let Some(id) = first_id(&line).filter(|id| !names_leader(id)) {
            self.ids.entry(node).or_insert(Some(id)).take_if(|earlier| *earlier != id);
        }
    }

    /// A node whose lines carry the number that temblor gave to another one, and that number.
    pub(crate) fn misnumbered(&self, numbers: &[Option<u64>]) -> Option<(usize, u64)> {
        let ids: Vec<(usize, u64)> = self.ids.iter().map(|(node, id)| Some((*node, (*id)?))).collect::<Option<_>>()?;
        // An id that nodes share is that of their cluster or their group.
        let distinct: BTreeSet<u64> = ids.iter().map(|(_, id)| *id).collect();
        if ids.len() < 2 || distinct.len() < ids.len() {
            return None;
        }
        ids.into_iter().find(|(node, id)| numbers[*node] != Some(*id) && numbers.contains(&Some(*id)))
    }
}

/// The number in `id=2`, `myid:2` or `"node_id": 2`.
fn first_id(line: &str) -> Option<u64> {
    let names_node = |at: &usize| {
        let mut words = line[..*at].trim_end_matches(['_', '-', '.']).rsplit(|c: char| !c.is_ascii_alphabetic());
        words.next().is_some_and(|prefix| ID_PREFIXES.contains(&prefix))
    };
    line.match_indices("id").map(|(at, _)| at).take(ID_FIELDS_MAX).filter(names_node).find_map(|at| {
        let value = line[at + 2..].trim_start_matches('"').strip_prefix(['=', ':'])?.trim_start_matches([' ', '"']);
        value.split(|c: char| !c.is_ascii_alphanumeric()).next()?.parse().ok()
    })
}
