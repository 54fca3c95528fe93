//! Reports other than broadcasts and deliveries: exits, terms, logs and misbehaviour.

use serde_json::Value;

use super::Judge;
use crate::applied;
use crate::copies;
use crate::faults::RecoveryStep;
use crate::ledger::faults::Moment;
use crate::ledger::members::Members;
use crate::ledger::nodes::{Comeback, ExitCause};
use crate::ledger::replicated_log::Entry;
use crate::logs;
use crate::op::{Names, Node, Other};
use crate::property::{Misbehaviour, NodeReport, ReportContent};

impl Judge {
    /// Takes a report that is kept as JSON.
    pub(super) fn other(&mut self, node: Node, other: &Other, names: &Names) {
        let text = |key: &str| other.value.get(key).and_then(Value::as_str);
        let misbehaved = |misdeed: Misbehaviour, what: String| Some(ReportContent::Misbehaved(misdeed, what));
        let what = match other.f.as_str() {
            f if applied::has_index(f, &other.value) => return self.applied(node, other),
            applied::START => return self.program_started(node),
            "process-start" => return self.process_started(node, &other.value),
            "exit" => return self.exit(node, &other.value, names),
            "process-exit" => return self.process_exit(node, &other.value),
            "forbidden-line" => self.forbidden_line(node, &other.value),
            copies::COPY => return self.ledger.copies.take_copy(names.name(node), self.last, &other.value),
            "assertion" => Some(ReportContent::Asserted(other.value.clone())),
            logs::GAP if self.ledger.logs.are_declared() => {
                self.ledger.logs.gaps.add(node, self.last.index, other.value["anywhere"] == true);
                return self.ledger.applied.restart(node, self.last);
            }
            logs::CUT | logs::AMBIGUOUS | logs::NEW_SEQUENCE if self.ledger.logs.are_declared() => {
                return self.log_mark(node, other);
            }
            "installed" if self.expects_groups() => None,
            "installed" if self.ledger.members.serves(node) && !self.limits.has_overflowed => {
                let hash = text("hash").and_then(|digits| u64::from_str_radix(digits, 16).ok());
                if let Some(through) = other.value.get("through").and_then(Value::as_u64) {
                    self.installed(node, through, hash);
                }
                None
            }
            "charged" => {
                self.ledger.payments.charged(self.last, node, &other.value);
                None
            }
            "nonsense" => Some(ReportContent::Nonsense(text("line").unwrap_or_default().to_owned())),
            "silent" if self.ledger.may_stop(node) => None,
            "silent" => {
                let reason = text("reason").unwrap_or("unknown reason");
                misbehaved(Misbehaviour::Silent, format!("did not reply: {reason}"))
            }
            "breach" => misbehaved(
                Misbehaviour::Breach,
                text("reason").unwrap_or("broke the contract of a virtual clock").to_owned(),
            ),
            "flood" => misbehaved(Misbehaviour::Flood, "wrote more output than temblor accepts".to_owned()),
            f => replicated(f, &other.value, names, &self.ledger.members),
        };
        if let Some(what) = what {
            let is_of_election = ["leader", "follows", "vote", "term", "steps-down"].contains(&other.f.as_str());
            let group = other.value.get("group").filter(|_| is_of_election);
            let group = group.map(|group| group.as_str().map_or_else(|| group.to_string(), str::to_owned));
            self.pass_report(&NodeReport { node, at: self.last, what, group });
        }
    }

    pub(super) fn report(&mut self, node: Node, what: ReportContent) {
        self.report_at(node, self.last, what);
    }

    pub(super) fn report_at(&mut self, node: Node, at: Moment, what: ReportContent) {
        self.pass_report(&NodeReport { node, at, what, group: None });
    }

    fn pass_report(&mut self, report: &NodeReport) {
        for checker in &mut self.checkers {
            checker.reported(&self.ledger, report);
        }
        self.ledger.reported.take(&report.what);
        if let ReportContent::Exited(ExitCause::Itself, ..)
        | ReportContent::Logged(..)
        | ReportContent::Misbehaved(..) = report.what
        {
            self.ledger.nodes.get_mut(report.node).comeback = Comeback::NotRestarted;
        }
        if self.ledger.logs.are_declared()
            && let ReportContent::Leads(_)
            | ReportContent::Claims { .. }
            | ReportContent::StepsDown(_)
            | ReportContent::Follows(..) = report.what
        {
            self.ledger.logs.gaps.note_role(report.node, report.at.index);
        }
        // A leader may name itself as the one that it follows.
        let follows_itself = matches!(report.what, ReportContent::Follows(_, leader) if leader == self.ledger.members.first(report.node));
        if report.group.is_none() && !follows_itself {
            self.ledger.replicas.take(report.node, &report.what);
        }
    }

    fn process_started(&mut self, node: Node, value: &Value) {
        // Of several daemons, another one may have got the error of the disk.
        if value["only"] == true {
            self.recover(node, RecoveryStep::Started);
        }

        self.ledger.nodes.get_mut(node).comeback.restart();
        self.ledger.daemon_restarts(node);
        if !self.ledger.logs.has_deliveries {
            self.ledger.applied.restart(node, self.last);
        }
    }

    fn log_mark(&mut self, node: Node, Other { f, value }: &Other) {
        let (log, line) = (self.ledger.logs.get_mut(node), self.last.index);
        match f.as_str() {
            logs::CUT if value["final"] == true => log.is_unflushed = true,
            logs::CUT => self.cut_log(node, value),
            logs::AMBIGUOUS => log.ambiguous = log.ambiguous.or(Some(line)),
            _ => self.ledger.begin_sequence(node, self.last),
        }
    }
}

/// A report about a replica's term or log; `None` if it is something else.
fn replicated(f: &str, value: &Value, names: &Names, members: &Members) -> Option<ReportContent> {
    let number = |key: &str| value.get(key).and_then(Value::as_u64);
    let node = |key: &str| Some(members.first(names.find(value.get(key)?.as_str()?)?));
    let entry = || {
        let hash = u64::from_str_radix(value.get("hash")?.as_str()?, 16).ok()?;
        Some(Entry { index: number("index").filter(|index| *index > 0)?, term: number("term")?, hash })
    };
    Some(match f {
        "leader" => ReportContent::Claims { term: number("term") },
        "steps-down" => ReportContent::StepsDown(number("term")),
        "follows" => ReportContent::Follows(number("term")?, node("leader")?),
        "term" => ReportContent::Term(number("term")?),
        "vote" => ReportContent::Voted(number("term")?, node("for")?),
        "append" => ReportContent::Appended(entry()?),
        "truncate" => ReportContent::Truncated(number("from")?),
        "snapshot" => ReportContent::Snapshot(entry()?),
        "commit" => ReportContent::Committed(number("index")?),
        _ => return None,
    })
}
