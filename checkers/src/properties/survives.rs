//! Survives: no node exits, hangs or breaks the protocol, unless a fault caused it.
//!
//! Every node promises this. A fault explains an exit if the nemesis killed that node before and the exit status fits;
//! each kill explains one exit. `judge/exits.rs` has the other excuses, also for forbidden lines in a log. A node that
//! violates this property still counts as correct, and must still deliver everything.

use crate::ledger::Ledger;
use crate::ledger::faults::Moment;
use crate::ledger::nodes::ExitCause;
use crate::logs::without_ids;
use crate::op::Node;
use crate::proof::{CitedOp, Proof};
use crate::property::{Finding, HistoryEnd, Misbehaviour, NodeReport, Property, ReportContent};
use crate::reason::NEVER_STARTED;
use crate::steps::Details;
use crate::tally::{KEPT, Tally, ViolationKind};

/// The shape of a failure before the first start was complete. Many correct systems don't survive a fault then.
pub(super) const FIRST_START: &str = "first-start";

/// Checks `survives`.
struct Survives {
    tally: Tally<Failure>,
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
    Box::new(Survives { tally: Tally::new(), first_failures: Vec::new(), kept_forbidden_lines: Vec::new() })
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
            ReportContent::Logged(description, logged, full_line) => {
                whole_line = full_line;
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
        let shape = if ledger.service.is_first_start { FIRST_START } else { shape };

        // Only a node's first failure is a new violation. The later ones are its consequences.
        let earlier = self.first_failures.iter().find(|(node, _)| *node == report.node);
        let consequence_of = earlier.map(|(_, description)| description.clone());
        let rank = if consequence_of.is_some() { ViolationKind::Consequence } else { ViolationKind::Independent };
        if consequence_of.is_none() {
            self.first_failures.push((report.node, description.clone()));
        } else if !lines.is_empty() && self.kept_forbidden_lines.len() < KEPT {
            // A line that repeats must not crowd out the witness of another one.
            let text = without_ids(&format!("{description} {whole_line}"));
            if self.kept_forbidden_lines.contains(&text) {
                return self.tally.count_more(None, 1);
            }
            self.kept_forbidden_lines.push(text);
        }
        let failure = Failure { node: report.node, at: report.at, shape, description, lines, details, consequence_of };
        self.tally.add(None, rank, report.at.index, || failure);
    }

    fn finish(self: Box<Self>, end: &HistoryEnd<'_>) -> Finding {
        let started_nodes = end.ledger.nodes.iter().filter(|(_, state)| state.seen).count() as u64;
        // If the system never started, the cause is the set-up far more often than the system.
        let doubt = end.ledger.service.unstarted.as_ref().map(|_| NEVER_STARTED.to_owned());
        Finding::of_safety(self.tally.map(|failure| failure.into_proof(end)), started_nodes)
            .unknown_if_violated(doubt)
            .unknown_if_held(excused_silence(end))
    }
}

/// The exit status or the offending line of a report, by which similar failures are grouped.
fn details_of(report: &ReportContent) -> Details {
    let mut details = Details::default();
    match report {
        ReportContent::Exited(_, status, _) => details.status = Some(status.clone()),
        ReportContent::Nonsense(line) => details.message = Some(line.clone()),
        ReportContent::Logged(_, quoted, _) => {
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
