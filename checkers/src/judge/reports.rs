//! Dispatches the ops of nodes other than broadcasts and deliveries: exits, terms, log entries and misbehaviour.
//!
//! Some ops only update the ledger. The others become a [`NodeReport`], which every checker receives. If events are
//! parsed from programs' logs, further ops mark where those logs are incomplete.
//!
//! An op arrives as [`Other`]: its `f`, such as `vote`, and its JSON value, such as `{"term":3,"for":"n2"}`.

use serde_json::Value;

use super::Judge;
use crate::applied;
use crate::copies;
use crate::faults::RecoveryStep;
use crate::ledger::faults::Moment;
use crate::ledger::members::Members;
use crate::ledger::nodes::{CrashRecovery, ExitCause};
use crate::ledger::replicated_log::Entry;
use crate::ledger::tenures::Following;
use crate::logs;
use crate::messaging::SESSION;
use crate::op::{Names, Node, Other};
use crate::properties::payloads::DAMAGED;
use crate::property::{Misbehaviour, NodeReport, ReportContent};

impl Judge {
    /// Handles a node's op that the parser has left as JSON.
    pub(super) fn other_node_op(&mut self, node: Node, other: &Other, names: &Names) {
        let text = |key: &str| other.value.get(key).and_then(Value::as_str);
        let what = match other.f.as_str() {
            // The op names an index of a replicated log. Such ops are collected, and compared at the end.
            f if applied::has_index(f, &other.value) => return self.record_applied(node, other),
            // A program that temblor did not start reports its own start.
            applied::START => return self.program_started(node),
            "process-start" => return self.process_started(node, &other.value),
            "exit" => return self.exit(node, &other.value, names),
            "process-exit" => return self.process_exit(node, &other.value),
            "dead-thread" => return self.dead_thread(node, &other.value),
            "server-failure" => return self.server_failure(node, &other.value),
            SESSION => return self.ledger.consumers.record_session(node, self.last),
            "forbidden-line" => self.forbidden_line(node, &other.value),
            // The node's own copy of a part of the data, for comparing replicas.
            copies::COPY => return self.ledger.copies.record_copy(names.name(node), self.last, &other.value),
            "assertion" => Some(ReportContent::Asserted(other.value.clone())),
            // Lines are missing here, so the node's applied entries may resume anywhere, as after a restart.
            logs::GAP if self.ledger.logs.are_declared() => {
                // With `anywhere`, lines may be missing between any two lines of the node's log.
                self.ledger.logs.gaps.add(node, self.last.index, other.value["anywhere"] == true);
                return self.ledger.applied.restart(node, self.last);
            }
            f if logs::is_of_send(f) && self.ledger.logs.are_declared() => return self.record_send(node, other),
            logs::CUT | logs::AMBIGUOUS | logs::NEW_SEQUENCE if self.ledger.logs.are_declared() => {
                return self.log_mark(node, other);
            }

            // A snapshot stands for earlier deliveries. It is ignored if messages are checked by topic or session
            // (`expects_groups`) or no longer at all (`has_dropped_deliveries`), or if the node serves no clients.
            "installed" if self.expects_groups() => None,
            "installed" if self.ledger.members.serves(node) && !self.limits.has_dropped_deliveries => {
                let hash = text("hash").and_then(|digits| u64::from_str_radix(digits, 16).ok());
                if let Some(through) = other.value.get("through").and_then(Value::as_u64) {
                    self.record_snapshot(node, through, hash);
                }
                None
            }
            // A server of the payments workload has charged a card.
            "charged" => {
                self.ledger.payments.charged(self.last, node, &other.value);
                None
            }
            DAMAGED => return self.damaged_deliveries.add(node, self.last, &other.value),
            "nonsense" => Some(ReportContent::Nonsense(text("line").unwrap_or_default().to_owned())),
            // A fault has given the node a reason to stop.
            "silent" if self.ledger.may_stop(node) => None,
            f => {
                misbehaviour(f, &other.value).or_else(|| consensus_report(f, &other.value, names, &self.ledger.members))
            }
        };

        if let Some(what) = what {
            self.notify_checkers(&NodeReport { node, at: self.last, what, group: election_group(other) });
        }

        // Two ops name a leader without becoming a `Follows` report: a `steps-down`, and a `follows` without a term.
        let term = other.value["term"].as_u64();
        if (other.f == "steps-down" || other.f == "follows" && term.is_none())
            && let Some(leader) = other.value.get("leader")
        {
            let leader = leader.as_str().and_then(|name| names.find(name));
            let leader = leader.map(|leader| self.ledger.members.first(leader));
            let group = election_group(other);
            self.ledger.tenures.follow(Following { node, group, leader, term, began: self.last, ended: None });
        }
    }

    /// Tells all checkers about an event of a node in the current line.
    pub(super) fn report(&mut self, node: Node, what: ReportContent) {
        self.report_at(node, self.last, what);
    }

    /// Tells all checkers about an event of a node in an earlier line.
    pub(super) fn report_at(&mut self, node: Node, at: Moment, what: ReportContent) {
        self.notify_checkers(&NodeReport { node, at, what, group: None });
    }

    /// Passes a report to the checkers, and only then records it, so that they can compare it with the earlier state.
    fn notify_checkers(&mut self, report: &NodeReport) {
        self.checkers.reported(&self.ledger, report);
        self.ledger.reported.record(&report.what);
        self.ledger.record_tenure(report);

        // After a failure without an excuse, the node has to restart and serve again to count as recovered.
        if let ReportContent::Exited(ExitCause::Itself, ..)
        | ReportContent::Logged { .. }
        | ReportContent::Misbehaved(..) = report.what
        {
            self.ledger.nodes.get_mut(report.node).crash_recovery = CrashRecovery::NotRestarted;
        }

        // Remember the last line that says whether the node leads, since a later gap in its output may hide a change.
        if self.ledger.logs.are_declared()
            && let ReportContent::Leads(_)
            | ReportContent::Claims { .. }
            | ReportContent::StepsDown(_)
            | ReportContent::Follows(..) = report.what
        {
            self.ledger.logs.gaps.note_role(report.node, report.at.index);
        }

        // Track terms and logs, unless there are several consensus groups. A leader that names itself is no follower.
        let follows_itself = match report.what {
            ReportContent::Follows(_, leader) => leader == self.ledger.members.first(report.node),
            _ => false,
        };
        if report.group.is_none() && !follows_itself {
            self.ledger.replicas.record(report.node, &report.what);
        }
    }

    /// Records the start of one daemon of a node.
    fn process_started(&mut self, node: Node, value: &Value) {
        // Only the restart of a node's sole daemon counts as recovery from a disk error. Of several, another one may
        // have got the error.
        if value["only"] == true {
            self.advance_disk_recovery(node, RecoveryStep::Started);
        }

        // As with a restart of the whole node, unsent broadcasts may be lost, and entries may be applied again.
        self.ledger.nodes.get_mut(node).crash_recovery.restart();
        self.ledger.record_daemon_restart(node);
        // If deliveries are parsed from logs, `record_log_cut` records this restart at its place in the log.
        if !self.ledger.logs.has_deliveries {
            self.ledger.applied.restart(node, self.last);
            self.ledger.lose_volatile_state(node, self.last);
        }
    }

    /// Records a mark in a program's log: unflushed lines may be lost here, ambiguous deliveries are left out from here
    /// on, or a new sequence of broadcasts begins.
    fn log_mark(&mut self, node: Node, Other { f, value }: &Other) {
        let log = self.ledger.logs.get_mut(node);
        let line = self.last.index;
        match f.as_str() {
            // The program ran until the end, but its last lines may be missing.
            logs::CUT if value["final"] == true => log.is_unflushed = true,
            logs::CUT => self.record_log_cut(node, value),
            logs::AMBIGUOUS => log.ambiguous = log.ambiguous.or(Some(line)),
            _ => self.ledger.begin_sequence(node, self.last),
        }
    }
}

/// The consensus group that an op about an election names, in a system that has several.
fn election_group(Other { f, value }: &Other) -> Option<String> {
    if !["leader", "follows", "vote", "term", "steps-down", "works"].contains(&f.as_str()) {
        return None;
    }
    let group = value.get("group")?;
    Some(group.as_str().map_or_else(|| group.to_string(), str::to_owned))
}

/// Parses the harness's observation that a node broke the protocol; `None` for any other op.
fn misbehaviour(f: &str, value: &Value) -> Option<ReportContent> {
    let reason_or = |default| value["reason"].as_str().unwrap_or(default);
    let (kind, what) = match f {
        "silent" => (Misbehaviour::Silent, format!("did not reply: {}", reason_or("unknown reason"))),
        "breach" => (Misbehaviour::Breach, reason_or("broke the contract of a virtual clock").to_owned()),
        "flood" => (Misbehaviour::Flood, "wrote more output than temblor accepts".to_owned()),
        _ => return None,
    };
    Some(ReportContent::Misbehaved(kind, what))
}

/// Parses an entry of a replicated log, whose indexes count from 1.
fn log_entry(value: &Value) -> Option<Entry> {
    let hash = u64::from_str_radix(value["hash"].as_str()?, 16).ok()?;
    let index = value["index"].as_u64().filter(|index| *index > 0)?;
    Some(Entry { index, term: value["term"].as_u64()?, hash })
}

/// A report about a replica's term or log; `None` if it is something else.
fn consensus_report(f: &str, value: &Value, names: &Names, members: &Members) -> Option<ReportContent> {
    let number = |key: &str| value.get(key).and_then(Value::as_u64);

    // Peers know a node only by its name, so a name always maps to the first member that had it.
    let node = |key: &str| Some(members.first(names.find(value.get(key)?.as_str()?)?));

    Some(match f {
        "leader" => ReportContent::Claims { term: number("term") },
        "steps-down" => ReportContent::StepsDown(number("term")),
        "works" => ReportContent::Works,
        "follows" => ReportContent::Follows(number("term")?, node("leader")?),
        "term" => ReportContent::Term(number("term")?),
        "vote" => ReportContent::Voted(number("term")?, node("for")?),
        "append" => ReportContent::Appended(log_entry(value)?),
        "truncate" => ReportContent::Truncated(number("from")?),
        "snapshot" => ReportContent::Snapshot(log_entry(value)?),
        "commit" => ReportContent::Committed(number("index")?),
        _ => return None,
    })
}
