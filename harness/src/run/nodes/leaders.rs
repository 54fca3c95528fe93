//! Tracks who leads each role now, for the faults that aim at the leader and for the ending of a run.

use super::Nodes;
use crate::run::state::Run;

/// A node's claim to lead its role.
#[derive(Clone, Copy, Debug)]
pub(super) struct Claim {
    role: usize,
    /// The claim's term, or else its position among the claims for the role.
    ordinal: u64,
    has_term: bool,
    /// The incarnation of the node that made the claim.
    incarnation: u32,
}

impl Nodes {
    /// Records a node's claim to lead its role. Returns the claim's ordinal, and whether it shows a new election.
    pub(in crate::run) fn record_claim(&mut self, node: usize, term: Option<u64>, run: &Run<'_>) -> (u64, bool) {
        let role = run.layout.role_of(node);
        let latest = self.leaders.get(&role).copied();

        // Claims are ordered by their terms. One without a term counts as the next.
        let ordinal = term.unwrap_or(latest.map_or(1, |(ordinal, _)| ordinal + 1));

        // Without terms, a leader that repeats its claim looks like one that was elected again.
        let is_new_election = latest
            .is_none_or(|(latest_ordinal, leader)| ordinal > latest_ordinal && (term.is_some() || leader != node));
        self.leaders.insert(role, latest.unwrap_or((ordinal, node)).max((ordinal, node)));

        let incarnation = self.states[node].incarnation;
        self.standing_claims.insert(node, Claim { role, ordinal, has_term: term.is_some(), incarnation });
        (ordinal, is_new_election)
    }

    pub(in crate::run) fn record_step_down(&mut self, node: usize) {
        self.standing_claims.remove(&node);
    }

    /// The node that leads the role at this position. If all have stepped down, it is the one that claimed last.
    pub(in crate::run) fn leader_of(&self, role: usize) -> Option<usize> {
        let (_, latest) = *self.leaders.get(&role)?;
        if self.standing_claims.contains_key(&latest) {
            Some(latest)
        } else {
            self.earlier_leader(role).or(Some(latest))
        }
    }

    /// Whether some role has no leader among the nodes that the others can reach.
    pub(in crate::run) fn lacks_reachable_leader(&self, run: &Run<'_>) -> bool {
        // Otherwise a claim stands for ever.
        let logs_step_downs = ["steps-down", "follows"].iter().any(|key| run.guarantees.logs.contains_key(*key));
        let has_leader = |role: usize, latest: usize| {
            self.standing_claims.contains_key(&latest) && self.is_reachable_member(latest)
                || logs_step_downs && self.earlier_leader(role).is_some()
        };
        self.leaders.is_empty() || self.leaders.iter().any(|(role, (_, latest))| !has_leader(*role, *latest))
    }

    /// The reachable node with the latest claim that still stands. A claim with a term falls to any later term.
    fn earlier_leader(&self, role: usize) -> Option<usize> {
        let standing = self.standing_claims.iter().filter(|(node, claim)| {
            claim.role == role
                && !claim.has_term
                && claim.incarnation == self.states[**node].incarnation
                && self.is_reachable_member(**node)
        });
        standing.max_by_key(|(_, claim)| claim.ordinal).map(|(node, _)| *node)
    }
}
