//! Survives: no node exits, hangs or breaks the protocol, unless a fault caused it.
//!
//! Every node promises this. A fault explains an exit if the nemesis killed that node before and the exit status fits;
//! each kill explains one exit. `judge/exits.rs` has the other excuses, also for forbidden lines in a log. A node that
//! violates this property still counts as correct, and must still deliver everything.

use std::collections::{BTreeMap, VecDeque};

use crate::ledger::Ledger;
use crate::ledger::faults::Moment;
use crate::ledger::nodes::ExitCause;
use crate::logs::without_ids;
use crate::op::Node;
use crate::proof::{CitedOp, Proof};
use crate::property::{Finding, HistoryEnd, Misbehaviour, NodeReport, Property, ReportContent};
use crate::reason::NEVER_STARTED;
use crate::status::FATAL_WITHIN_NS;
use crate::steps::Details;
use crate::tally::{KEPT, Tally, ViolationKind};

/// The shape of a failure before the first start was complete. Many correct systems don't survive a fault then.
pub(super) const FIRST_START: &str = "first-start";

/// Checks `survives`.
struct Survives {
    tally: Tally<Failure>,
    /// The latest crash messages that are forbidden only by default. If the node dies of one, its exit is the witness.
    messages: VecDeque<(Failure, String)>,
    /// When each node last exited or crashed, in ns.
    deaths_ns: BTreeMap<Node, u64>,
    /// The nodes that have failed already, each with the description of its first failure.
    first_failures: Vec<(Node, String)>,
    /// The forbidden log lines that were reported after a node's first failure, without their ids, so that repeats are
    /// recognised.
    kept_forbidden_lines: Vec<String>,
}

/// An exit, a forbidden log line or another misbehaviour of a node.
struct Failure {
    node: Node,
    at: Moment,
    shape: &'static str,
    /// What the node did, as a clause that follows its name.
    description: String,
    /// The lines of the node's log, if they are the evidence.
    lines: Vec<String>,
    details: Details,
    /// The description of the node's first failure, if this is a later one.
    consequence_of: Option<String>,
}

/// A checker of `survives`.
pub(crate) fn survives() -> Box<dyn Property> {
    Box::new(Survives {
        tally: Tally::new(),
        messages: VecDeque::new(),
        deaths_ns: BTreeMap::new(),
        first_failures: Vec::new(),
        kept_forbidden_lines: Vec::new(),
    })
}

impl Survives {
    /// Counts a failure. `whole_line` is its forbidden line, if it has one.
    fn add(&mut self, mut failure: Failure, whole_line: &str) {
        // Only a node's first failure is a new violation. The later ones are its consequences.
        let earlier = self.first_failures.iter().find(|(node, _)| *node == failure.node);
        failure.consequence_of = earlier.map(|(_, description)| description.clone());
        let rank = if earlier.is_some() { ViolationKind::Consequence } else { ViolationKind::Independent };
        if earlier.is_none() {
            self.first_failures.push((failure.node, failure.description.clone()));
        } else if !failure.lines.is_empty() && self.kept_forbidden_lines.len() < KEPT {
            // A line that repeats must not crowd out the witness of another one.
            let text = without_ids(&format!("{} {whole_line}", failure.description));
            if self.kept_forbidden_lines.contains(&text) {
                return self.tally.count_more(None, 1);
            }
            self.kept_forbidden_lines.push(text);
        }
        self.tally.add(None, rank, failure.at.index, || failure);
    }

    /// Counts the crash messages that their nodes have outlived by this time.
    fn add_outlived_messages(&mut self, now_ns: u64) {
        let is_outlived = |(message, _): &mut (Failure, String)| !is_fatal(message.at.time, now_ns);
        while let Some((message, whole_line)) = self.messages.pop_front_if(is_outlived) {
            self.add(message, &whole_line);
        }
    }
}

/// Whether a crash message and an exit at these times belong together. The harness may see either first.
fn is_fatal(message_ns: u64, exit_ns: u64) -> bool {
    message_ns.abs_diff(exit_ns) <= FATAL_WITHIN_NS
}

impl Property for Survives {
    fn reported(&mut self, ledger: &Ledger, report: &NodeReport) {
        let mut lines = Vec::new();
        let mut whole_line = "";
        let (shape, description) = match &report.what {
            ReportContent::Exited(ExitCause::Kill, ..) => return,
            ReportContent::Exited(ExitCause::Itself, status, None) => ("exit", format!("exited by itself ({status})")),
            ReportContent::Exited(ExitCause::Itself, status, Some(daemon)) => {
                ("exit", format!("stopped because its daemon {daemon} exited by itself ({status})"))
            }
            ReportContent::Logged { description, lines: logged, first_line, .. } => {
                whole_line = first_line;
                lines.clone_from(logged);
                ("forbidden-line", description.clone())
            }
            ReportContent::Misbehaved(misbehaviour, description) => (shape_of(*misbehaviour), description.clone()),
            ReportContent::Nonsense(line) => ("nonsense", format!("printed a line that is not a message: {line:?}")),
            _ => return,
        };

        let details = details_of(&report.what);

        // Mention an upgrade or a downgrade that preceded the failure.
        let description = match ledger.nodes.get(report.node).version {
            // A crash on an upgrade's SIGTERM is recorded only after the next start, so it did not come after the
            // upgrade.
            Some(_) if shape == "crash" => description,
            Some(change) if shape == "exit" => format!("{description} after its {}", change.name()),
            Some(change) => format!("{description} (after its {})", change.name()),
            None => description,
        };
        let is_death = matches!(shape, "exit" | "crash");
        let shape = if ledger.service.is_first_start { FIRST_START } else { shape };
        let NodeReport { node, at, .. } = *report;
        let failure = Failure { node, at, shape, description, lines, details, consequence_of: None };

        self.add_outlived_messages(at.time);
        if is_death {
            self.messages.retain(|(message, _)| message.node != node);
            self.deaths_ns.insert(node, at.time);
        }
        if !matches!(report.what, ReportContent::Logged { is_implied: true, .. }) {
            self.add(failure, whole_line);
        } else if !self.deaths_ns.get(&node).is_some_and(|death_ns| is_fatal(at.time, *death_ns)) {
            self.messages.push_back((failure, whole_line.to_owned()));
        }
    }

    fn finish(mut self: Box<Self>, end: &HistoryEnd<'_>) -> Finding {
        self.add_outlived_messages(u64::MAX);
        let started_nodes = end.ledger.nodes.iter().filter(|(_, state)| state.seen).count() as u64;
        // If the system never started, the cause is the set-up far more often than the system.
        let doubt = end.ledger.service.unstarted.as_ref().map(|_| NEVER_STARTED.to_owned());
        let suspected_crash = end.ledger.suspected_crash.as_ref().filter(|_| doubt.is_none());
        Finding::of_safety(self.tally.map(|failure| failure.into_proof(end)), started_nodes)
            .unknown_if_violated(doubt)
            .unknown_if_held(excused_silence(end))
            .in_doubt_if_held(suspected_crash.map(|(node, what)| format!("{} {what}", end.name(*node))))
    }
}

/// The exit status or the offending line of a report, by which similar failures are grouped.
fn details_of(report: &ReportContent) -> Details {
    let mut details = Details::default();
    match report {
        ReportContent::Exited(_, status, _) => details.status = Some(status.clone()),
        ReportContent::Nonsense(line) => details.message = Some(line.clone()),
        ReportContent::Logged { lines: quoted, .. } => {
            details.message = quoted.first().map(|line| line.trim_matches('"').to_owned());
        }
        _ => {}
    }
    details
}

/// Why it is unknown whether a node still works, if its silence had to be excused.
fn excused_silence(end: &HistoryEnd<'_>) -> Option<String> {
    let node = end.ledger.service.maybe_silent.first()?;
    Some(format!("{} left requests unanswered, but {}", end.name(*node), end.excuse()?))
}

impl Failure {
    fn into_proof(self, end: &HistoryEnd<'_>) -> Proof {
        let name = end.name(self.node);
        let cited_op = match self.lines.is_empty() {
            true => CitedOp::known(self.at, name, self.description.clone(), "a correct node never does this"),
            false => CitedOp::known(self.at, name, "logs a forbidden text".to_owned(), self.lines.join(" ")),
        };
        Proof {
            sentence: format!("{name} {}", self.description),
            cited_ops: vec![cited_op.with_details(self.details)],
            nodes: vec![self.node],
            messages: Vec::new(),
            shape: self.shape,
            consequence_of: self.consequence_of.map(|description| format!("{name} {description}")),
        }
    }
}

fn shape_of(misbehaviour: Misbehaviour) -> &'static str {
    match misbehaviour {
        Misbehaviour::Silent => "silent",
        Misbehaviour::Flood => "flood",
        Misbehaviour::Breach => "breach",
        Misbehaviour::Crash => "crash",
    }
}
