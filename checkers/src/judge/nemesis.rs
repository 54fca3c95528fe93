//! Applies the nemesis's ops to the ledger.
//!
//! Besides faults and changes of members or versions, these ops carry the harness's notes and the phases of the run:
//! `run` is the header, and `heal` and `drained` enclose the drain.
//!
//! An op arrives as [`Other`]: its `f`, such as `restart`, and its JSON value, such as `{"node":"n2","of":3}`. There,
//! `of` is the id of the fault that caused the op.

use serde::Deserialize as _;
use serde_json::Value;

use super::before_return::RETURN;
use super::{Judge, node_in, nodes_in};
use crate::copies;
use crate::faults::{Effect, EndedBy, FILES_INTACT, FaultChange, FaultOp, RecoveryStep};
use crate::ledger::contact::CONTACT;
use crate::ledger::faults::ReadPosition;
use crate::ledger::members::Transition;
use crate::ledger::nodes::{DiskFault, MAX_NODES, VersionChange};
use crate::logs;
use crate::op::{Kind, Names, Node, Op, Other};
use crate::property::RunEnd;
use crate::text::{quoted, shortened};

impl Judge {
    /// Handles an op of the nemesis.
    pub(super) fn nemesis_op(&mut self, op: &Op, other: &Other, names: &Names) {
        // A `part` is a piece of a client's reply that is too long for one line.
        if other.f == "part" {
            return self.record_reply_part(other);
        }
        if self.ledger.logs.monitor.as_mut().is_some_and(|monitor| monitor.record(op, other, names)) {
            return;
        }
        if op.kind == Kind::Info && self.record_note(op, other, names) {
            return;
        }
        self.advance_phase(op, other, names);

        if let Some(node) = node_in(&other.value["node"], names) {
            self.record_daemon_kill_or_version(node, op.kind, other);
            // Check how the daemons ended, if the fault sent them SIGTERM.
            self.termination(node, op.kind, other);
        }
        if let Some(transition) = self.ledger.members.record_op(op.kind, other, names) {
            if let (Transition::Joins(_), Some(name)) = (transition, other.value["node"].as_str()) {
                // A new member may reuse a name. The pending kills of its predecessor don't apply to it.
                self.ledger.faults.forget_kills(name);
            }
            self.record_membership_change(transition);
        }
        self.record_fault_op(op.kind, other, names);
    }

    /// Records an `info` op if it is a note of the harness. Returns whether it was, and so needs no further handling.
    fn record_note(&mut self, op: &Op, other: &Other, names: &Names) -> bool {
        let value = &other.value;
        match other.f.as_str() {
            // The programs whose logs are parsed got SIGTERM, or their logs have been read.
            logs::STOP => self.ledger.logs.stopped = Some(op.index),
            logs::SUMMARY => self.record_log_summary(value, names),
            // The harness or a node had to wait for a processor.
            "late" if self.tracks_service => {
                let during_ns = value["during_us"].as_u64().unwrap_or(0).saturating_mul(1_000);
                self.ledger.service.late.push((op.time.saturating_sub(during_ns), op.time));
            }
            // After the final reads, the harness writes the keys again, so the replicas have to be compared anew.
            "rewrite" if self.tracks_service => {
                self.ledger.copies.restart_final_rounds();
                self.ledger.parts.rewrite = Some(self.last);
            }
            // The nodes that the heal left down or cut off come back, which also ends their faults.
            RETURN if self.tracks_service && self.is_temblor_run => {
                self.record_return(value, names);
                self.record_fault_op(op.kind, other, names);
            }
            // Faults may hit the system's first start, so note whether that is still under way.
            "first-start" if self.tracks_service => self.ledger.service.is_first_start = value["complete"] == false,
            "impaired" => self.record_impaired(value, names),
            // A disk reports that its failed calls have left no file incomplete.
            FILES_INTACT => {
                if let Some(node) = node_in(&value["node"], names) {
                    self.advance_disk_recovery(node, RecoveryStep::FilesIntact);
                }
            }
            // The harness has compared the nodes' copies of the data.
            copies::END => self.ledger.copies.record_end(self.last, value),
            copies::ROUND => self.ledger.copies.record_round(self.last, value),
            // When one of the system's own tests used which nodes.
            CONTACT if value["test"].is_string() => self.ledger.executions.contacts.record(value, names),
            // These notes are no faults, and need no record here.
            "upgrade-command" | "quiet" | "late-reply" | "client-timeout" | "background" => {}
            _ => return false,
        }
        true
    }

    /// Handles the ops that begin or end a phase of the run, or a restart.
    fn advance_phase(&mut self, op: &Op, Other { f, value }: &Other, names: &Names) {
        match (f.as_str(), op.kind) {
            ("run", _) if op.index == 0 => {
                self.apply_guarantees(names);
                // If nodes may return after the heal, start a second judge for the history up to their return, because
                // their data could repair a loss and so hide it.
                self.expect_return(op, names);
            }
            ("drained", Kind::Ok) => {
                // The importer of another tool's history notes here why that may prove less than it seems to.
                // `unsettled` concerns only liveness, and `guess` is an assumption that the importer had to make.
                self.limits.import_doubt = value["doubt"].as_str().map(str::to_owned);
                self.limits.liveness_doubt = value["unsettled"].as_str().map(str::to_owned);
                self.import_assumption = value["guess"].as_str().map(str::to_owned);
                self.drained(RunEnd::Drained, value, names);
            }
            // The harness was late, or a node was still `overloaded` with old requests, so missing events prove
            // nothing.
            ("drained", Kind::Info) => {
                let late_us = value["late_us"].as_u64().unwrap_or_default();
                self.ledger.service.overloaded = value["overloaded"].as_str().and_then(|name| names.find(name));
                self.drained(RunEnd::Late { late_us }, value, names);
            }
            ("heal", Kind::Ok | Kind::Info) => self.heal(value, names),
            ("interrupted", _) => self.interruption(value),
            ("restart", kind) if value.get("of").is_some() => self.restart_op(kind, value, names),
            // Any other invocation ends the fault-free beginning of the run.
            (_, Kind::Invoke) => self.ledger.service.disturbed(),
            _ => {}
        }
    }

    /// Passes an op to the ledger of faults. If the op ends a fault, starts timing the recovery from it.
    fn record_fault_op(&mut self, kind: Kind, Other { f, value }: &Other, names: &Names) {
        for change in self.ledger.faults.record_op(kind, &FaultOp::read(f, value), value, self.read_position(), names) {
            let FaultChange::Ended(fault, by) = change else { continue };
            self.ledger.nodes.end_fault(fault.id);

            // Start timing the system's recovery when a paused node resumes, or a fault that had an effect completes.
            // The recovery from a kill is timed from the kill itself, not from here.
            if by == EndedBy::Resume || by == EndedBy::Completion && fault.effect == Effect::Observed {
                self.ledger.recovery.fault_ended(&fault.f, self.last.time);
            }
        }
    }

    /// How far the file has been read.
    pub(super) fn read_position(&self) -> ReadPosition {
        ReadPosition { line: self.last, messages: self.ledger.messages.len() }
    }

    /// Records the end of the run, with the harness's last observations of each node.
    pub(super) fn drained(&mut self, close: RunEnd, value: &Value, names: &Names) {
        for (name, error) in value["errors"].as_object().into_iter().flatten() {
            if let Some((node, error)) = names.find(name).filter(|node| node.at() < MAX_NODES).zip(error.as_str()) {
                self.ledger.nodes.get_mut(node).error = Some(quoted(error));
            }
        }
        // Nodes whose readiness check failed, nodes whose silence may be due to load, and an unanswered final request.
        let unready = value["unready"].as_object().into_iter().flatten();
        let unready = unready.filter_map(|(name, reason)| Some((names.find(name)?, quoted(reason.as_str()?))));
        self.ledger.service.failed_checks = unready.collect();
        self.ledger.service.maybe_silent = nodes_in(&value["maybe_silent"], names).collect();
        self.ledger.service.unanswered_final = value["unanswered"].as_str().map(str::to_owned);

        // How long after the faults replicas still lagged and reads still failed, if that exceeded the time to settle;
        // and which events the nodes were able to report.
        self.limits.replica_lag_us = value["behind_us"].as_u64();
        self.limits.reads_failing_us = value["unread_us"].as_u64();
        self.limits.offered = Vec::deserialize(&value["offered"]).unwrap_or_default();
        for node in nodes_in(&value["senders_only"], names) {
            self.ledger.nodes.get_mut(node).only_sends = true;
        }
        // An assertion that must never be reached has no op while all is well.
        self.ledger.reported.assertions |= value["declared_assertions"].as_u64() > Some(0);
        self.ledger.executions.unread_assertions = value["unread_assertions"].as_u64().unwrap_or(0);

        // No more broadcasts will come, so pass on the deliveries that were held back for theirs.
        self.close = Some(close);
        self.release_all(None);
    }

    /// Stores the log parser's summary, which says what was missing or unclear in the programs' logs.
    fn record_log_summary(&mut self, value: &Value, names: &Names) {
        if let Ok(summary) = logs::Summary::deserialize(value) {
            if let Some(monitor) = &mut self.ledger.logs.monitor {
                monitor.record_habits(&summary, names);
            }
            self.ledger.logs.summary = summary;
            self.ledger.logs.has_summary = true;
        }
    }

    /// Handles the beginning or the end of a restart that a fault makes.
    fn restart_op(&mut self, kind: Kind, value: &Value, names: &Names) {
        let Some(node) = node_in(&value["node"], names) else { return };
        match kind {
            Kind::Invoke => self.begin_restart(node),
            Kind::Ok => {
                self.ledger.service.unready.remove(&node);
                self.advance_disk_recovery(node, RecoveryStep::Ready);
            }
            // The harness could not start it.
            Kind::Fail => drop(self.ledger.service.unready.remove(&node)),
            Kind::Info => {}
        }
    }

    /// Marks a node as not ready. If it had not become ready since its previous start, that incarnation is noted.
    fn begin_restart(&mut self, node: Node) {
        let service = &mut self.ledger.service;
        if service.unready.insert(node, self.last).is_some() || service.is_first_start {
            let state = self.ledger.nodes.get_mut(node);
            // The incarnation's number counts the node's starts, plus those that its own program reported.
            state.unready_incarnations.push(state.incarnations.saturating_add(state.program_starts));
        }
    }

    /// Records the heal. The nodes that its value lists as `faulty` stay down or cut off.
    fn heal(&mut self, value: &Value, names: &Names) {
        self.is_temblor_run = true;
        self.keeps_errors = self.tracks_service;
        if let Some(count) = value["planned_faults"].as_u64() {
            self.ledger.service.planned_faults = count;
        }
        if let Some(count) = value["held_back"].as_u64() {
            self.ledger.service.held_back = count;
        }
        for node in nodes_in(&value["faulty"], names) {
            self.ledger.nodes.get_mut(node).left_out_by_heal = true;
        }

        // Mark this line in each record that distinguishes the events after the heal.
        self.ledger.logs.messages_at_heal = Some(self.ledger.messages.len());
        if let Some(monitor) = &mut self.ledger.logs.monitor {
            monitor.heal(self.last);
        }
        self.ledger.applied.heal = Some(self.last.index);
        self.ledger.reads.healed(self.last.index);
        self.ledger.requests.heal(self.last.index);
        self.ledger.service.heal(self.last);

        // Don't expect the final reads that the harness won't send, or requests that the system does not offer.
        if value["unasked"] == true {
            self.ledger.service.unread.clear();
        }
        let unsupported = value["unsupported"].as_array().into_iter().flatten().filter_map(Value::as_str);
        self.ledger.service.unsupported = unsupported.map(str::to_owned).collect();
    }

    /// Records that the run ended early, and whether the harness or a busy host is to blame.
    fn interruption(&mut self, value: &Value) {
        let reason = value["reason"].as_str().unwrap_or("unknown reason");
        self.interrupted = Some(reason.to_owned());
        self.was_ended_by_harness |= value.get("late_us").is_some() || value["harness"] == true;
        if value["unstarted"] == true && self.requests.asked == 0 {
            self.ledger.service.unstarted = Some(reason.to_owned());
        }
    }

    /// Records a step of a node's recovery from a fault of its disk, if the system must serve again.
    pub(super) fn advance_disk_recovery(&mut self, node: Node, step: RecoveryStep) {
        if self.tracks_service {
            self.ledger.nodes.get_mut(node).recover(step);
        }
    }

    /// Handles an `impaired` op, with which a fault gives a node a reason to stop: a disk fault until the node has
    /// recovered, and the fault of one daemon until the node's next start.
    fn record_impaired(&mut self, value: &Value, names: &Names) {
        let Some(node) = node_in(&value["node"], names) else { return };
        let ledger = &mut self.ledger;
        let id = value["of"].as_u64();
        let state = ledger.nodes.get_mut(node);
        if id.is_some_and(|id| ledger.faults.is_of_process(id)) {
            state.has_lost_daemon = true;
            return;
        }

        let fault = id.and_then(|id| Some((id, ledger.faults.name(id)?)));
        // An unknown fault may have done anything to the files.
        let (id, name) = fault.unwrap_or_default();
        // The node is excused until it has restarted, serves, and has intact files.
        state.disk_excuse.begin(id, name);

        // A fault that the system claims to recover from excuses the node only until it restarts after the fault.
        // `transient_faults` lists those transient faults; any other one marks the node as damaged.
        let is_claimed =
            |f: &str| ledger.guarantees.iter().flat_map(|guarantees| &guarantees.recovers_from).any(|name| name == f);
        match fault.filter(|(_, f)| is_claimed(f)) {
            Some((id, _)) => state.transient_faults.push(id),
            None => state.is_damaged = true,
        }

        let fault = fault.map_or("a fault of its disk".to_owned(), |(id, f)| format!("{} #{id}", shortened(f)));
        state.disk_fault = Some(DiskFault { at: self.last, fault });
        self.keeps_errors = self.tracks_service;
    }

    /// Records the kill of a single daemon, or the version that a node will run after its next start.
    fn record_daemon_kill_or_version(&mut self, node: Node, kind: Kind, Other { f, value }: &Other) {
        let change = VersionChange::of(f, value);
        match (f.as_str(), kind) {
            // The node stays up, but may lose all that a crash loses, such as its unsent broadcasts
            // (`record_daemon_restart`). The crash counts from the invocation, and is taken back if the kill fails.
            ("kill-process", Kind::Invoke) => self.ledger.nodes.get_mut(node).crashes += 1,
            ("kill-process", Kind::Ok | Kind::Info) => self.ledger.record_daemon_restart(node),
            ("kill-process", Kind::Fail) => {
                let crashes = &mut self.ledger.nodes.get_mut(node).crashes;
                *crashes = crashes.saturating_sub(1);
            }
            (_, Kind::Invoke) if change.is_some() => self.ledger.nodes.get_mut(node).next_version = change,
            (_, Kind::Fail) if change.is_some() => self.ledger.nodes.get_mut(node).next_version = None,
            _ => {}
        }
    }

    /// Updates what a node owes when it leaves or joins the cluster.
    fn record_membership_change(&mut self, transition: Transition) {
        let ledger = &mut self.ledger;
        match transition {
            Transition::Leaves(node) | Transition::Joins(node) | Transition::Joined(node) if node.at() >= MAX_NODES => {
            }
            // A node can hand over what it has acknowledged only if no fault has put it out of action.
            Transition::Leaves(node) => ledger.nodes.get_mut(node).left_gracefully = !ledger.is_out_of_action(node),
            Transition::Joins(node) => {
                // `size` is set if the header announced a fixed cluster. Checkers then forget a message once all nodes
                // have it, so record that they may lack what they need to judge the new node.
                if ledger.size.take().is_some() {
                    ledger.joined_unannounced = self.counts.deliveries > 0;
                    self.orders.joined_unannounced();
                }
                // Decide whether the node owes the old messages, and give it the log patterns of the first node that
                // had its name.
                ledger.expect_join(node);
                ledger.logs.inherit(ledger.members.first(node), node);
            }
            Transition::Joined(node) => {
                // A node that need not deliver old messages has to deliver those from now on.
                let state = ledger.nodes.get_mut(node);
                if let Some(first_owed) = &mut state.first_owed_id {
                    *first_owed = ledger.messages.len();
                }

                // The node is ready, so whatever happened on the way is no excuse.
                state.crashes = 0;
                state.left_out_by_heal = false;
                ledger.service.unready.remove(&node);
            }
        }
    }
}
