//! The remaining obligations of a run: every correct node must deliver each message that a running node acknowledged or any
//! node delivered. If a leader is promised, some node must lead.
//!
//! The controller ends a run when no obligation is left, not after a fixed time. This is not judgement: the checkers only use
//! the history. A message is dropped once every running node has it, so the memory depends on the messages in flight.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;
use temblor_checkers::header::{Acknowledges, Header};

use super::sets::{NodeSet, RunSet};

/// Open obligations of one run.
#[derive(Debug, Default)]
pub struct Obligations {
    live: NodeSet,
    /// The nodes that owe no messages, but whose logs show when they lead.
    candidates: NodeSet,
    /// The nodes that owe nothing now, but will again. A message stays open until they have it too.
    suspended: NodeSet,
    open: BTreeMap<u64, Open>,
    closed: RunSet,
    /// Whether a node must deliver what it broadcast, also if no client got a reply.
    owes_own: bool,
    /// Whether an acknowledged message is owed even if its node is gone.
    owes_acknowledged: bool,
    /// Whether some node must lead.
    owes_leader: bool,
    /// For each role that elects: the last node that claimed to lead, with its term, unless something contradicts that.
    leaders: BTreeMap<usize, Option<(usize, u64)>>,
    counter: Counter,
    /// If every node must decide on a value.
    decision: Option<Decision>,
    /// The index of a replicated log that every node must reach, and the highest one of each node.
    owed_index: Option<u64>,
    indexes: BTreeMap<usize, u64>,
    /// Whether deliveries have positions instead.
    has_positions: bool,
    /// Whether a read has lacked what its node had shown before. Then a complete read does not show that the node has settled.
    pub(super) has_gone_back: bool,
    /// Whether a message that nobody owed has been delivered after all, since this was last taken.
    has_surprise: bool,
}

/// A decision on one of the proposed values.
#[derive(Debug, Default)]
struct Decision {
    proposed_by: NodeSet,
    decided: NodeSet,
}

/// A counter with a copy on every node.
#[derive(Debug, Default)]
struct Counter {
    /// The sum of acknowledged adds; `None` if there were none.
    sum: Option<i64>,
    /// The last value from each node.
    read: BTreeMap<usize, i64>,
}

/// A message that some node still lacks.
#[derive(Debug, Default)]
struct Open {
    delivered: NodeSet,
    acknowledged_by: NodeSet,
    /// The nodes that broadcast it. They still owe it after a restart.
    broadcast_by: NodeSet,
    /// Whether it is owed whatever becomes of these nodes.
    is_owed: bool,
    /// Whether its request ended without an answer, and no node has delivered it since.
    is_in_doubt: bool,
    position: Option<u64>,
}

impl Obligations {
    /// For nodes 0 to `nodes` - 1, all of them correct.
    pub fn new(nodes: usize) -> Self {
        let mut live = NodeSet::default();
        (0..nodes).for_each(|node| live.insert(node));
        Self { live, ..Self::default() }
    }

    /// The same for a run with this header.
    #[must_use]
    pub fn promised_by(self, header: &Header) -> Self {
        let requires = |property: &str| header.require.iter().flatten().any(|name| name == property);
        let promises = |property: &str| header.promises.contains_key(property) || requires(property);
        let decision = promises("termination").then(Decision::default);
        let owes_acknowledged =
            requires("acknowledged-survives") || header.ok == Acknowledges::Delivered && header.settle_us.is_some();
        Self {
            owes_acknowledged,
            owes_own: promises("validity"),
            owes_leader: promises("eventual-leadership"),
            decision,
            ..self
        }
    }

    /// Records that `node` claims to lead the nodes of its role in this term.
    pub fn led(&mut self, role: usize, node: usize, term: u64) {
        let leader = self.leaders.entry(role).or_default();
        if (self.live.contains(node) || self.candidates.contains(node)) && leader.is_none_or(|(_, led)| led <= term) {
            *leader = Some((node, term));
        }
    }

    /// Lets a node that takes no requests count as a leader.
    pub(crate) fn add_candidate(&mut self, node: usize) {
        self.candidates.insert(node);
    }

    /// Records a report of `node`; a node that steps down or enters a later term does not lead any more.
    pub fn record_report(&mut self, node: usize, kind: &str, value: &Value) {
        match kind {
            "installed" => _ = self.installed_through(node, value["through"].as_u64().unwrap_or(0)),
            "steps-down" => self.end_leadership(node, |_| true),
            "term" | "follows" => self.end_leadership(node, |led| value["term"].as_u64() > Some(led)),
            _ => {}
        }
    }

    /// Records the end of `node`.
    pub fn exited(&mut self, node: usize) {
        self.end_leadership(node, |_| true);
    }

    fn end_leadership(&mut self, node: usize, is_over: impl Fn(u64) -> bool) {
        for leader in self.leaders.values_mut() {
            leader.take_if(|(leader, term)| *leader == node && is_over(*term));
        }
    }

    /// Records that `node` broadcast `message`.
    pub fn broadcast(&mut self, node: usize, message: u64) {
        if let Some(decision) = &mut self.decision {
            decision.proposed_by.insert(node);
        }
        if self.owes_own && !self.closed.contains(message) {
            self.open.entry(message).or_default().broadcast_by.insert(node);
        }
    }

    /// Makes all nodes owe `message`, whatever becomes of its sender.
    pub(crate) fn owe(&mut self, message: u64) {
        if !self.closed.contains(message) {
            self.open.entry(message).or_default().is_owed = true;
        }
    }

    /// Lets `node` owe none of its broadcasts so far, unless it acknowledges them or some node delivers them.
    pub(crate) fn excuse_unacknowledged(&mut self, node: usize) {
        for open in self.open.values_mut() {
            open.broadcast_by.remove(node);
        }
    }

    /// Records that nobody knows whether `message` was sent. It may still arrive at any time.
    pub(crate) fn doubt(&mut self, message: u64) {
        if !self.closed.contains(message) {
            let open = self.open.entry(message).or_default();
            open.is_in_doubt = open.delivered.is_empty();
        }
    }

    /// Records that `node` delivers nothing. The others still owe what it acknowledges.
    pub(crate) fn only_sends(&mut self, node: usize) {
        self.live.remove(node);
        self.candidates.insert(node);
    }

    /// Whether a message that nobody owed has been delivered since the last call. All nodes owe it now.
    pub(crate) fn take_surprise(&mut self) -> bool {
        std::mem::take(&mut self.has_surprise)
    }

    /// Records that `node` acknowledged `message`.
    pub fn acknowledged(&mut self, node: usize, message: u64) {
        if let Some(decision) = &mut self.decision {
            decision.proposed_by.insert(node);
        }
        if !self.closed.contains(message) {
            let open = self.open.entry(message).or_default();
            open.acknowledged_by.insert(node);
            open.is_owed |= self.owes_acknowledged;
        }
    }

    /// Every node has to show its messages again: one that was restarted may have to catch up on what it once had.
    pub fn reopen(&mut self) {
        for open in self.open.values_mut() {
            open.is_owed |= !std::mem::take(&mut open.delivered).is_empty();
        }
        let closed = std::mem::take(&mut self.closed).runs.into_iter().flat_map(|(first, last)| first..=last);
        self.open.extend(closed.map(|message| (message, Open { is_owed: true, ..Open::default() })));
    }

    /// Records an add to the counter.
    pub fn counted(&mut self, delta: i64) {
        self.counter.sum = Some(self.counter.sum.unwrap_or(0).saturating_add(delta));
    }

    /// Earlier values of the counter may have been correct at that time.
    pub fn recount(&mut self) {
        self.counter.read.clear();
    }

    /// Records the counter's value on `node`.
    pub fn summed(&mut self, node: usize, value: i64) {
        self.counter.read.insert(node, value);
    }

    /// `node` delivered `message`.
    pub fn delivered(&mut self, node: usize, message: u64) {
        if let Some(decision) = &mut self.decision {
            decision.decided.insert(node);
        }
        if self.closed.contains(message) {
            return;
        }
        let open = self.open.entry(message).or_default();
        if std::mem::take(&mut open.is_in_doubt) && open.owed(&self.live) == 0 {
            self.has_surprise = true;
        }
        open.delivered.insert(node);
        if open.delivered.covers(&self.live) && open.delivered.covers(&self.suspended) {
            self.close(message);
        }
    }

    /// Records a read of all that `node` has. It owes again what it had shown before, and lacks now.
    pub(crate) fn holds_only(&mut self, node: usize, messages: &BTreeSet<u64>) {
        for message in std::mem::take(&mut self.closed).runs.into_iter().flat_map(|(first, last)| first..=last) {
            if messages.contains(&message) {
                self.closed.insert(message);
            } else {
                self.open.insert(message, Open { delivered: self.live.clone(), is_owed: true, ..Open::default() });
            }
        }
        for (_, open) in self.open.iter_mut().filter(|(message, _)| !messages.contains(message)) {
            self.has_gone_back |= open.delivered.contains(node);
            open.delivered.remove(node);
        }
    }

    /// Records the position of a delivered message.
    pub fn placed(&mut self, message: u64, position: u64) {
        self.has_positions = true;
        if let Some(open) = self.open.get_mut(&message) {
            open.position = Some(position);
        }
    }

    pub fn has_positions(&self) -> bool {
        self.has_positions
    }

    /// Records a snapshot through a position. Returns whether it has a message that the node lacked.
    pub fn installed_through(&mut self, node: usize, through: u64) -> bool {
        let is_new =
            |open: &Open| open.position.is_some_and(|position| position <= through) && !open.delivered.contains(node);
        let new: Vec<u64> = self.open.iter().filter(|(_, open)| is_new(open)).map(|(message, _)| *message).collect();
        new.iter().for_each(|message| self.delivered(node, *message));
        !new.is_empty()
    }

    /// Records that `node` has the state at an index. Returns whether that is its highest so far.
    pub fn reached_index(&mut self, node: usize, index: u64) -> bool {
        let is_ahead = self.indexes.get(&node) < Some(&index);
        if is_ahead {
            self.indexes.insert(node, index);
        }
        is_ahead
    }

    /// Every node must reach this index. That replaces the delivery of its message, which a snapshot may skip.
    pub fn owe_index(&mut self, index: u64, message: Option<u64>) {
        self.owed_index = self.owed_index.max(Some(index));
        if let Some(message) = message {
            self.close(message);
        }
    }

    /// Records that a fault crashed `node`, which ends all its obligations and all others to it.
    pub fn crashed(&mut self, node: usize) {
        self.live.remove(node);
        self.candidates.remove(node);
        self.exited(node);
        self.open.values_mut().for_each(|open| open.broadcast_by.remove(node));
        self.suspended.remove(node);

        let complete = self
            .open
            .iter()
            .filter(|(_, open)| open.delivered.covers(&self.live) && open.delivered.covers(&self.suspended));
        for message in Vec::from_iter(complete.map(|(message, _)| *message)) {
            self.close(message);
        }
    }

    /// Stops waiting for `node` until it resumes.
    pub(crate) fn suspend(&mut self, node: usize) {
        if self.live.contains(node) {
            self.live.remove(node);
            self.suspended.insert(node);
        }
        self.candidates.remove(node);
        self.exited(node);
    }

    /// Lets a suspended node owe all that it has missed.
    pub(crate) fn resume(&mut self, node: usize) {
        if self.suspended.contains(node) {
            self.suspended.remove(node);
            self.live.insert(node);
        }
    }

    /// Records that `node` begins anew, with an empty disk: it owes all that the others have.
    pub fn joined(&mut self, node: usize) {
        self.indexes.remove(&node);
        if self.owed_index.is_none() {
            let closed = std::mem::take(&mut self.closed).runs.into_iter().flat_map(|(first, last)| first..=last);
            self.open.extend(closed.map(|message| (message, Open { delivered: self.live.clone(), ..Open::default() })));
        }
        for open in self.open.values_mut() {
            open.is_owed |= !open.delivered.is_empty();
            open.delivered.remove(node);
        }
        self.live.insert(node);
    }

    /// The number of missing (message, node) pairs, of nodes without a decision, and one for a missing leader.
    pub fn unmet(&self) -> usize {
        let deliveries: usize = self.open.values().map(|open| open.owed(&self.live)).sum();
        deliveries + usize::from(self.lacks_leader()) + self.miscounting() + self.undecided() + self.behind()
    }

    /// Whether no obligation is left.
    pub fn met(&self) -> bool {
        let is_settled = !self.lacks_leader() && self.miscounting() == 0 && self.undecided() == 0 && self.behind() == 0;
        is_settled && self.open.values().all(|open| open.owed(&self.live) == 0)
    }

    /// Whether every node has reported exactly the sum of acknowledged adds, if there is a counter.
    pub fn is_exact(&self) -> bool {
        let Counter { sum, read } = &self.counter;
        sum.is_none_or(|sum| self.live.iter().all(|node| read.get(&node) == Some(&sum)))
    }

    /// The number of nodes with an incomplete counter. Adds without a reply may or may not count; if all nodes agree, they are
    /// complete.
    fn miscounting(&self) -> usize {
        let Counter { sum: Some(sum), read } = &self.counter else { return 0 };
        let said: Vec<Option<&i64>> = self.live.iter().map(|node| read.get(&node)).collect();
        let agreed = said.windows(2).all(|two| two[0] == two[1]) && !said.contains(&None);
        if agreed { 0 } else { said.iter().filter(|value| **value != Some(sum)).count().max(1) }
    }

    /// The number of nodes that must decide, since a running node proposed a value, and have not.
    fn undecided(&self) -> usize {
        let owed = self.decision.iter().filter(|decision| decision.proposed_by.meets(&self.live));
        owed.map(|decision| self.live.without(&decision.decided)).sum()
    }

    /// The number of nodes that have not reached the owed index.
    fn behind(&self) -> usize {
        let Some(owed) = &self.owed_index else { return 0 };
        self.live.iter().filter(|node| self.indexes.get(node) < Some(owed)).count()
    }

    fn lacks_leader(&self) -> bool {
        self.owes_leader && (!self.leaders.contains_key(&0) || self.leaders.values().any(Option::is_none))
    }

    fn close(&mut self, message: u64) {
        self.open.remove(&message);
        self.closed.insert(message);
    }
}

impl Open {
    /// The nodes in `live` that must still deliver it: none if only crashed nodes know the message, and no node delivered it.
    fn owed(&self, live: &NodeSet) -> usize {
        if !self.is_owed
            && self.delivered.is_empty()
            && !self.acknowledged_by.meets(live)
            && !self.broadcast_by.meets(live)
        {
            return 0;
        }
        live.without(&self.delivered)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use serde_json::json;

    use super::{Decision, Obligations, RunSet};

    #[test]
    fn an_acknowledged_message_is_owed_to_every_node() {
        let mut owed = Obligations::new(3);
        owed.acknowledged(0, 7);
        assert_eq!(owed.unmet(), 3);
        (0..3).for_each(|node| owed.delivered(node, 7));
        assert!(owed.met());
    }

    #[test]
    fn a_message_whose_sender_crashed_unheard_is_not_owed() {
        let mut owed = Obligations::new(3);
        owed.acknowledged(0, 7);
        owed.crashed(0);
        assert!(owed.met());
    }

    #[test]
    fn a_message_that_one_node_delivered_is_owed_to_the_rest() {
        let mut owed = Obligations::new(3);
        owed.acknowledged(0, 7);
        owed.delivered(0, 7);
        owed.crashed(0);
        assert_eq!(owed.unmet(), 2);
    }

    #[test]
    fn a_node_owes_its_own_broadcasts_until_it_is_down_for_good() {
        let mut owed = Obligations { owes_own: true, ..Obligations::new(2) };
        owed.broadcast(0, 7);
        owed.broadcast(1, 8);
        assert_eq!(owed.unmet(), 4);
        owed.exited(0);
        assert_eq!(owed.unmet(), 4);
        owed.crashed(0);
        assert_eq!(owed.unmet(), 1);
    }

    #[test]
    fn a_suspended_node_owes_what_it_has_missed_once_it_resumes() {
        let mut owed = Obligations::new(2);
        owed.suspend(1);
        owed.delivered(0, 7);
        assert!(owed.met());

        owed.resume(1);
        assert_eq!(owed.unmet(), 1);
    }

    #[test]
    fn an_unacknowledged_message_of_a_killed_sender_is_owed_only_once_it_arrives() {
        let mut owed = Obligations { owes_own: true, ..Obligations::new(3) };
        owed.broadcast(0, 7);
        owed.excuse_unacknowledged(0);
        owed.doubt(7);
        assert!(owed.met());

        owed.delivered(1, 7);
        assert_eq!((owed.take_surprise(), owed.unmet()), (true, 2));
        owed.delivered(2, 7);
        assert_eq!((owed.take_surprise(), owed.unmet()), (false, 1));
    }

    #[test]
    fn a_snapshot_settles_the_messages_in_it() {
        let mut owed = Obligations::new(2);
        owed.acknowledged(0, 7);
        owed.reached_index(0, 4);
        owed.owe_index(4, Some(7));
        owed.reached_index(1, 3);
        assert_eq!(owed.unmet(), 1);
        owed.reached_index(1, 5);
        assert!(owed.met());
        owed.joined(1);
        assert_eq!(owed.unmet(), 1);
    }

    #[test]
    fn each_role_that_has_elected_owes_a_leader() {
        let mut owed = Obligations { owes_leader: true, ..Obligations::new(3) };
        owed.led(0, 0, 7);
        owed.led(1, 1, 1);
        owed.exited(1);
        assert!(!owed.met());
        owed.led(1, 2, 2);
        assert!(owed.met());
    }

    #[test]
    fn a_decision_is_owed_once_a_value_is_proposed() {
        let mut owed = Obligations { decision: Some(Decision::default()), ..Obligations::new(2) };
        assert!(owed.met());
        owed.broadcast(0, 7);
        owed.delivered(0, 8);
        owed.delivered(1, 8);
        assert!(owed.met());
        let mut owed = Obligations { decision: Some(Decision::default()), ..Obligations::new(2) };
        owed.broadcast(1, 7);
        assert_eq!(owed.unmet(), 2);
        owed.crashed(1);
        assert!(owed.met());
    }

    #[test]
    fn a_leader_is_owed_until_one_leads_and_stays() {
        let mut owed = Obligations { owes_leader: true, ..Obligations::new(3) };
        let enters =
            |owed: &mut Obligations, node, term: u64| owed.record_report(node, "term", &json!({ "term": term }));
        assert_eq!((owed.met(), owed.unmet()), (false, 1));
        owed.led(0, 0, 4);
        enters(&mut owed, 0, 4);
        enters(&mut owed, 1, 5);
        owed.exited(1);
        assert!(owed.met());
        enters(&mut owed, 0, 5);
        assert!(!owed.met());
        owed.led(0, 1, 5);
        owed.led(0, 0, 4);
        assert!(owed.met());
        owed.exited(1);
        assert!(!owed.met());
        owed.led(0, 1, 6);
        assert!(owed.met());
        // A node that is cut off for good does not count as a leader.
        owed.crashed(1);
        owed.led(0, 1, 7);
        assert!(!owed.met());
    }

    #[test]
    fn what_a_later_read_lacks_is_owed_again() {
        let mut owed = Obligations::new(2);
        for (node, message) in [(0, 7), (1, 7), (0, 8), (1, 8)] {
            owed.delivered(node, message);
        }
        owed.holds_only(1, &[7].into());
        assert_eq!(owed.unmet(), 1);
        owed.delivered(1, 8);
        assert!(owed.met());
    }

    #[test]
    fn a_late_second_delivery_opens_nothing() {
        let mut owed = Obligations::new(2);
        owed.delivered(0, 7);
        owed.delivered(1, 7);
        owed.delivered(1, 7);
        assert!(owed.met());
    }

    #[test]
    fn runs_hold_what_a_set_holds() {
        let (mut runs, mut set) = (RunSet::default(), BTreeSet::new());
        let mut number = 1_u64;
        for _ in 0..2_000 {
            number = number.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            let small = (number >> 33) % 500;
            runs.insert(small);
            set.insert(small);
        }
        assert!((0..600).all(|n| runs.contains(n) == set.contains(&n)));
        assert!(runs.runs.len() < 40);
    }
}
