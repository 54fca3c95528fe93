//! The leading part of a node: how its reign begins and ends, with the leader, scouts and commanders.

use super::MultiPaxos;
use super::leader::{Reign, Role};
use super::message::{Message, PValue, Proposal, Slot};
use super::scout::Scout;
use super::{ALIVE, ALIVE_NS, BATCH, INCARNATION, PASSED_ON, WINDOW};
use crate::consensus::ballot::Ballot;
use crate::id::NodeId;
use crate::indication::Indication;
use crate::layer::{Context, To};
use crate::replication::Command;

impl MultiPaxos {
    /// Starts a scout with a new ballot, because the active leader was silent for too long.
    pub(super) fn scout(&mut self, cx: &mut Context<'_>) {
        let ballot = self.leader.next_ballot(self.acceptor.ballot_num(), cx);
        self.leader.role = Role::Scouting(Scout::new(ballot));
        self.send_all(Message::P1a { ballot, slot: self.replica.slot_out }, cx);
    }

    /// Handles a scout's request. This node's own leader becomes passive and watches the other one.
    pub(super) fn p1a(&mut self, from: NodeId, ballot: Ballot, slot: Slot, cx: &mut Context<'_>) {
        if self.acceptor.ballot_num() < Some(ballot) {
            self.preempted(ballot, cx);
            self.watch(cx);
        }
        let answer = self.acceptor.p1a(ballot, slot, cx);
        self.send(from, answer, cx);
    }

    /// Handles an acceptor that has adopted the ballot. If it has removed slots that this replica has not performed, its report
    /// is incomplete: this node first requests the decisions, then the acceptor's reply again.
    pub(super) fn p1b(
        &mut self,
        from: NodeId,
        ballot: Ballot,
        collected: Slot,
        accepted: Vec<PValue>,
        cx: &mut Context<'_>,
    ) {
        let slot = self.replica.slot_out;
        let Some(scout) = self.leader.scout(ballot) else { return };
        if collected > slot {
            return self.send(from, Message::CatchUp { slot }, cx);
        }
        if scout.p1b(from, accepted, cx) {
            let proposals = scout.proposals(slot, self.replica.last(), cx);
            self.adopted(ballot, proposals, cx);
        }
    }

    /// Makes this leader active after a majority has adopted its ballot. It proposes the values that may have been decided, and
    /// nothing else for their slots.
    fn adopted(&mut self, ballot: Ballot, proposals: Vec<(Slot, Proposal)>, cx: &mut Context<'_>) {
        let mut reign = Reign { ballot, slot_in: self.replica.last() + 1, commanders: Default::default() };
        let open = proposals.into_iter().filter(|(slot, _)| !self.replica.knows(*slot));
        let pvalues: Vec<PValue> = open.map(|(slot, command)| reign.spawn(slot, command)).collect();
        self.leader.role = Role::Active(reign);
        self.followed = Some(ballot);
        cx.indicate(Indication::Leader { term: ballot.term() });
        self.send_heartbeats(cx);
        pvalues.into_iter().for_each(|pvalue| self.send_all(Message::P2a { pvalue }, cx));
        let own: Vec<Command> = self.replica.requests.open(cx.me(), INCARNATION).take(PASSED_ON).collect();
        self.propose(&own, cx);
    }

    /// Proposes commands for the next slots, if this leader is active and they have no slot yet.
    pub(super) fn propose(&mut self, commands: &[Command], cx: &mut Context<'_>) {
        for command in commands {
            let (known, limit) = (self.replica.holds(command), self.replica.slot_out + WINDOW);
            let Some(reign) = self.leader.reign() else { return };
            if !known && !reign.proposes(command) && reign.slot_in < limit {
                let pvalue = reign.spawn(reign.slot_in, Some(command.clone()));
                self.send_all(Message::P2a { pvalue }, cx);
            }
        }
    }

    /// Handles an acceptor's reply to a commander. With a majority, the slot is decided.
    pub(super) fn p2b(&mut self, from: NodeId, ballot: Ballot, slot: Slot, cx: &mut Context<'_>) {
        let Some(reign) = self.leader.reign().filter(|reign| reign.ballot == ballot) else { return };
        let Some(commander) = reign.commanders.get_mut(&slot) else { return };
        if commander.p2b(from, cx) {
            let command = commander.pvalue.command.clone();
            reign.commanders.remove(&slot);
            cx.send(To::Others, Message::Decision { slot, command: command.clone() }.packet());
            self.decide(slot, vec![command], cx);
        }
    }

    /// Handles a higher ballot.
    pub(super) fn preempted(&mut self, by: Ballot, cx: &mut Context<'_>) {
        if self.leader.preempted(by) {
            self.watch(cx);
        }
    }

    /// Sends heartbeats.
    pub(super) fn send_heartbeats(&mut self, cx: &mut Context<'_>) {
        if let Some(reign) = self.leader.reign() {
            let alive = Message::Alive { ballot: reign.ballot, slot: self.replica.slot_out };
            cx.send(To::Others, alive.packet());
            cx.timer(ALIVE, ALIVE_NS);
        }
    }

    /// Resends everything that has not been answered since the last time.
    pub(super) fn retry(&mut self, cx: &mut Context<'_>) {
        let slot = self.replica.slot_out;
        let mut again: Vec<(NodeId, Message)> = Vec::new();
        match &self.leader.role {
            Role::Passive => {}
            Role::Scouting(scout) => {
                let missing = cx.others().filter(|node| scout.waitfor(*node));
                again.extend(missing.map(|node| (node, Message::P1a { ballot: scout.ballot, slot })));
            }
            Role::Active(reign) => {
                for commander in reign.commanders.range(..self.fresh).map(|(_, commander)| commander).take(BATCH) {
                    let missing = cx.others().filter(|node| commander.waitfor(*node));
                    again.extend(missing.map(|node| (node, Message::P2a { pvalue: commander.pvalue.clone() })));
                }
                self.fresh = reign.slot_in;
            }
        }
        again.into_iter().for_each(|(node, message)| self.send(node, message, cx));
        self.pass_on_open(cx);
        let own = self.replica.requests.due(&self.replica.deliveries, cx);
        own.into_iter().for_each(|asked| self.take(asked, cx));
        self.retry_later(cx);
    }
}
