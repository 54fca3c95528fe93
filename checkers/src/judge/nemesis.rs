//! The ops of the nemesis: faults, changes of members and versions, the heal and the end.

use serde::Deserialize as _;
use serde_json::Value;

use super::Judge;
use super::first_ending::RETURN;
use crate::copies;
use crate::faults::{Effect, EndedBy, FILES_INTACT, FaultChange, FaultOp, RecoveryStep};
use crate::ledger::contact::CONTACT;
use crate::ledger::faults::Position;
use crate::ledger::members::Transition;
use crate::ledger::nodes::{Impairment, MAX_NODES, VersionChange};
use crate::logs;
use crate::op::{Kind, Names, Node, Op, Other};
use crate::property::Close;
use crate::text::{quoted, shortened};

impl Judge {
    /// Takes an op of the nemesis.
    pub(super) fn nemesis(&mut self, op: &Op, other: &Other, names: &Names) {
        match (other.f.as_str(), op.kind) {
            ("run", _) if op.index == 0 => {
                self.first_line(&other.value, names);
                self.expect_return(op, &other.value, names);
            }
            (logs::STOP, Kind::Info) => return self.ledger.logs.stopped = Some(op.index),
            (logs::SUMMARY, Kind::Info) => return self.logs_read(&other.value),
            ("late", Kind::Info) if self.follows => {
                let since_ns =
                    op.time.saturating_sub(other.value["during_us"].as_u64().unwrap_or(0).saturating_mul(1_000));
                return self.ledger.service.late.push((since_ns, op.time));
            }
            ("rewrite", Kind::Info) if self.follows => {
                self.ledger.copies.restart_final_rounds();
                return self.ledger.parts.rewrite = Some(self.last);
            }
            (RETURN, Kind::Info) if self.follows && self.conducted => {
                self.take_return(&other.value, names);
                return self.follow_fault(op.kind, other, names);
            }
            ("first-start", Kind::Info) if self.follows => {
                return self.ledger.service.is_first_start = other.value["complete"] == false;
            }
            ("drained", Kind::Ok) => {
                [self.limits.doubt, self.limits.unsettled] =
                    ["doubt", "unsettled"].map(|key| other.value[key].as_str().map(str::to_owned));
                self.guess = other.value["guess"].as_str().map(str::to_owned);
                self.drained(Close::Drained, &other.value, names);
            }
            ("drained", Kind::Info) => {
                let late_us = other.value.get("late_us").and_then(Value::as_u64).unwrap_or_default();
                self.ledger.service.overloaded = other.value["overloaded"].as_str().and_then(|name| names.find(name));
                self.drained(Close::Late { late_us }, &other.value, names);
            }
            ("heal", Kind::Ok | Kind::Info) => self.heal(&other.value, names),
            ("interrupted", _) => self.interruption(&other.value),
            ("restart", kind) if other.value.get("of").is_some() => self.restart_op(kind, &other.value, names),
            ("impaired", Kind::Info) => return self.impairment(&other.value, names),
            (FILES_INTACT, Kind::Info) => {
                let Some(node) = node_in(&other.value["node"], names) else { return };
                return self.recover(node, RecoveryStep::FilesIntact);
            }
            ("upgrade-command" | "quiet" | "late-reply" | "client-timeout" | "background", Kind::Info) => return,
            (copies::END, Kind::Info) => return self.ledger.copies.take_end(self.last, &other.value),
            (copies::ROUND, Kind::Info) => return self.ledger.copies.take_round(self.last, &other.value),
            (CONTACT, Kind::Info) if other.value["test"].is_string() => {
                return self.ledger.executions.contacts.take(&other.value, names);
            }
            ("part", _) => return self.part(other),
            (_, Kind::Invoke) => self.ledger.service.disturbed(),
            _ => {}
        }
        if let Some(node) = node_in(&other.value["node"], names) {
            self.fault_of_node(node, op.kind, other);
            self.termination(node, op.kind, other);
        }
        if let Some(transition) = self.ledger.members.take(op.kind, other, names) {
            if let (Transition::Joins(_), Some(name)) = (transition, other.value["node"].as_str()) {
                self.ledger.faults.forget_kills(name);
            }
            self.transition(transition);
        }
        self.follow_fault(op.kind, other, names);
    }

    /// Passes an op to the ledger of faults, and begins to measure the recovery from a fault that it lifts.
    fn follow_fault(&mut self, kind: Kind, Other { f, value }: &Other, names: &Names) {
        for change in self.ledger.faults.take(kind, &FaultOp::read(f, value), value, self.position(), names) {
            let FaultChange::Ended(fault, by) = change else { continue };
            self.ledger.nodes.end_fault(fault.id);

            // There is no recovery from a fault without an effect, and a killed node recovers from its kill.
            if by == EndedBy::Resume || by == EndedBy::Completion && fault.effect == Effect::Observed {
                self.ledger.recovery.over(&fault.f, self.last.time);
            }
        }
    }

    /// How far the file has been read.
    pub(super) fn position(&self) -> Position {
        Position { line: self.last, messages: self.ledger.messages.len() }
    }

    pub(super) fn drained(&mut self, close: Close, value: &Value, names: &Names) {
        for (name, error) in value["errors"].as_object().into_iter().flatten() {
            if let Some((node, error)) = names.find(name).filter(|node| node.at() < MAX_NODES).zip(error.as_str()) {
                self.ledger.nodes.get_mut(node).error = Some(quoted(error));
            }
        }
        let unready = value["unready"].as_object().into_iter().flatten();
        let unready = unready.filter_map(|(name, reason)| Some((names.find(name)?, quoted(reason.as_str()?))));
        self.ledger.service.failed_checks = unready.collect();
        let silent = value["maybe_silent"].as_array().into_iter().flatten();
        self.ledger.service.maybe_silent = silent.filter_map(|name| node_in(name, names)).collect();
        self.ledger.service.unanswered_final = value["unanswered"].as_str().map(str::to_owned);
        [self.limits.behind_us, self.limits.unread_us] = ["behind_us", "unread_us"].map(|key| value[key].as_u64());
        self.limits.offered = Vec::deserialize(&value["offered"]).unwrap_or_default();
        for node in value["senders_only"].as_array().into_iter().flatten().filter_map(|name| node_in(name, names)) {
            self.ledger.nodes.get_mut(node).only_sends = true;
        }
        // An assertion that must never be reached has no op while all is well.
        self.ledger.reported.assertions |= value["declared_assertions"].as_u64() > Some(0);
        self.ledger.executions.unread_assertions = value["unread_assertions"].as_u64().unwrap_or(0);
        self.close = Some(close);
        self.release_all(None);
    }

    fn logs_read(&mut self, value: &Value) {
        if let Ok(summary) = logs::Summary::deserialize(value) {
            (self.ledger.logs.summary, self.ledger.logs.has_summary) = (summary, true);
        }
    }

    /// Takes the beginning or the end of a restart that a fault makes.
    fn restart_op(&mut self, kind: Kind, value: &Value, names: &Names) {
        let Some(node) = node_in(&value["node"], names) else { return };
        match kind {
            Kind::Invoke => self.begin_restart(node),
            Kind::Ok => {
                self.ledger.service.unready.remove(&node);
                self.recover(node, RecoveryStep::Ready);
            }
            // The harness could not start it.
            Kind::Fail => drop(self.ledger.service.unready.remove(&node)),
            Kind::Info => {}
        }
    }

    fn begin_restart(&mut self, node: Node) {
        let service = &mut self.ledger.service;
        if service.unready.insert(node, self.last).is_some() || service.is_first_start {
            let state = self.ledger.nodes.get_mut(node);
            state.unready_lives.push(state.lives.saturating_add(state.program_starts));
        }
    }

    fn heal(&mut self, value: &Value, names: &Names) {
        self.ledger.logs.named_at_heal = Some(self.ledger.messages.len());
        (self.conducted, self.quotes_errors) = (true, self.follows);
        if let Some(count) = value["planned_faults"].as_u64() {
            self.ledger.service.planned_faults = count;
        }
        let left = value["faulty"].as_array().into_iter().flatten().filter_map(|name| node_in(name, names));
        left.for_each(|node| self.ledger.nodes.get_mut(node).unhealed = true);
        self.ledger.applied.heal = Some(self.last.index);
        self.ledger.reads.healed(self.last.index);
        self.ledger.requests.heal(self.last.index);
        self.ledger.service.heal(self.last);
        if value["unasked"] == true {
            self.ledger.service.unread.clear();
        }
        let unsupported = value["unsupported"].as_array().into_iter().flatten().filter_map(Value::as_str);
        self.ledger.service.unsupported = unsupported.map(str::to_owned).collect();
    }

    fn interruption(&mut self, value: &Value) {
        let reason = value["reason"].as_str().unwrap_or("unknown reason");
        self.interrupted = Some(reason.to_owned());
        self.starved |= value.get("late_us").is_some() || value["harness"] == true;
        if value["unstarted"] == true && self.requests.asked == 0 {
            self.ledger.service.unstarted = Some(reason.to_owned());
        }
    }

    /// Records a step of a node's recovery from a fault of its disk, in a history whose requests are followed.
    pub(super) fn recover(&mut self, node: Node, step: RecoveryStep) {
        if self.follows {
            self.ledger.nodes.get_mut(node).recover(step);
        }
    }

    /// A fault of a disk excuses a node until it has recovered. The fault of one process only excuses this life.
    fn impairment(&mut self, value: &Value, names: &Names) {
        let Some(node) = node_in(&value["node"], names) else { return };
        let (ledger, id) = (&mut self.ledger, value["of"].as_u64());
        let state = ledger.nodes.get_mut(node);
        if id.is_some_and(|id| ledger.faults.is_of_process(id)) {
            state.lacks_process = true;
            return;
        }
        let fault = id.and_then(|id| Some((id, ledger.faults.name(id)?)));
        // An unknown fault may have done anything to the files.
        let (id, name) = fault.unwrap_or_default();
        state.disk_excuse.begin(id, name);

        let is_claimed = |f: &str| ledger.guarantees.iter().flat_map(|of| &of.recovers_from).any(|name| name == f);
        match fault.filter(|(_, f)| is_claimed(f)) {
            Some((id, _)) => state.passing_errors.push(id),
            None => state.is_damaged = true,
        }
        let fault = fault.map_or("a fault of its disk".to_owned(), |(id, f)| format!("{} #{id}", shortened(f)));
        state.impairment = Some(Impairment { at: self.last, fault });
        self.quotes_errors = self.follows;
    }

    fn fault_of_node(&mut self, node: Node, kind: Kind, Other { f, value }: &Other) {
        let change = VersionChange::of(f, value);
        match (f.as_str(), kind) {
            // The node stays up, but may lose all that a crash loses.
            ("kill-process", Kind::Invoke) => self.ledger.nodes.get_mut(node).crashes += 1,
            ("kill-process", Kind::Ok | Kind::Info) => self.ledger.daemon_restarts(node),
            ("kill-process", Kind::Fail) => {
                let crashes = &mut self.ledger.nodes.get_mut(node).crashes;
                *crashes = crashes.saturating_sub(1);
            }
            (_, Kind::Invoke) if change.is_some() => self.ledger.nodes.get_mut(node).next_version = change,
            (_, Kind::Fail) if change.is_some() => self.ledger.nodes.get_mut(node).next_version = None,
            _ => {}
        }
    }

    fn transition(&mut self, transition: Transition) {
        let ledger = &mut self.ledger;
        match transition {
            Transition::Leaves(node) | Transition::Joins(node) | Transition::Joined(node) if node.at() >= MAX_NODES => {
            }
            Transition::Leaves(node) => ledger.nodes.get_mut(node).left_in_order = !ledger.is_broken(node),
            Transition::Joins(node) => {
                // Checkers forget a message once all nodes have it, unless they expect new ones.
                if ledger.size.take().is_some() {
                    ledger.joined_unannounced = self.counts.deliveries > 0;
                    self.orders.joined_unannounced();
                }
                ledger.expect_join(node);
                ledger.logs.inherit(ledger.members.first(node), node);
            }
            Transition::Joined(node) => {
                let (named, state) = (ledger.messages.len(), ledger.nodes.get_mut(node));
                state.owes_from = state.owes_from.map(|_| named);
                // It is ready, so whatever happened on the way is no excuse.
                (state.crashes, state.unhealed) = (0, false);
                ledger.service.unready.remove(&node);
            }
        }
    }
}

/// The node with this name, if the judge supports it.
pub(super) fn node_in(name: &Value, names: &Names) -> Option<Node> {
    names.find(name.as_str()?).filter(|node| node.at() < MAX_NODES)
}
