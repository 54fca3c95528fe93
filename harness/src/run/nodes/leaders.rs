//! Tracks who leads each role now, for the faults that aim at the leader and for the ending of a run.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use super::Nodes;
use crate::run::state::Run;

/// A node's claim to lead its role.
#[derive(Clone, Copy, Debug)]
pub(super) struct Claim {
    role: usize,
    /// The claim's term, or else its position among the claims for the role.
    ordinal: u64,
    /// Whether the claim lasts until the node's log shows its end. Any other falls to a later claim.
    has_logged_end: bool,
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
        let has_logged_end =
            term.is_none() && ["steps-down", "follows"].iter().any(|key| run.guarantees.logs.contains_key(*key));
        self.standing_claims.insert(node, Claim { role, ordinal, has_logged_end, incarnation });
        (ordinal, is_new_election)
    }

    pub(in crate::run) fn record_step_down(&mut self, node: usize) {
        self.standing_claims.remove(&node);
    }

    /// The node that leads the role at this position. If all have stepped down, it is the one that claimed last.
    pub(in crate::run) fn leader_of(&self, role: usize) -> Option<usize> {
        let (_, latest) = *self.leaders.get(&role)?;
        let mut rival = self.best_connected_leader(role);
        if self.standing_claims.contains_key(&latest) {
            // Without a quorum, a node that is cut off elects itself, while the others keep their leader.
            rival =
                rival.filter(|rival| self.states[*rival].paused_by.is_none() && self.cuts(*rival) < self.cuts(latest));
        }
        rival.or(Some(latest))
    }

    /// Whether some role has no leader among the nodes that the others can reach.
    pub(in crate::run) fn lacks_reachable_leader(&self) -> bool {
        let mut roles = self.leaders.iter();
        self.leaders.is_empty()
            || roles.any(|(role, (_, latest))| {
                let does_latest_lead = self.standing_claims.contains_key(latest) && self.is_reachable_member(*latest);
                !does_latest_lead && self.best_connected_leader(*role).is_none()
            })
    }

    /// Of the reachable nodes whose logs show that they still lead, the one with the fewest cuts and the latest claim.
    fn best_connected_leader(&self, role: usize) -> Option<usize> {
        let standing = self.standing_claims.iter().filter(|(node, claim)| {
            claim.role == role
                && claim.has_logged_end
                && claim.incarnation == self.states[**node].incarnation
                && self.is_reachable_member(**node)
        });
        standing.max_by_key(|(node, claim)| (Reverse(self.cuts(**node)), claim.ordinal)).map(|(node, _)| *node)
    }

    /// How many of a node's links are cut, counting each direction.
    fn cuts(&self, node: usize) -> usize {
        let links = self.cut_links.values().flatten().filter(|(from, to)| *from == node || *to == node);
        links.collect::<BTreeSet<_>>().len()
    }
}
