//! Stable log: in crash mode `recover` a node's delivery log never changes, even across restarts.
//!
//! Each position keeps its message for good, and no position is skipped. A restarted node can't know which reports were
//! read, so it may report the same positions again; these are not duplicates. An installed snapshot replaces the
//! deliveries that other nodes have at these positions, and its hash must match theirs. Cachin, Guerraoui and Rodrigues
//! 2011, 3.5 (logged delivery).

use crate::ledger::Ledger;
use crate::ledger::faults::Moment;
use crate::op::Node;
use crate::proof::{CitedOp, OpRef, Proof};
use crate::property::{Finding, HistoryEnd, LogError, NodeReport, Property, ReportContent};
use crate::steps::Action;
use crate::tally::{Tally, ViolationKind};

/// Checks stable logs.
struct StableLog {
    tally: Tally<(Node, Moment, LogError)>,
    /// How often a position was reported again.
    repeated_positions: u64,
}

/// A checker of stable logs.
pub(crate) fn stable_log() -> Box<dyn Property> {
    Box::new(StableLog { tally: Tally::new(), repeated_positions: 0 })
}

impl Property for StableLog {
    fn reported(&mut self, _ledger: &Ledger, report: &NodeReport) {
        match report.what {
            ReportContent::Repeated => self.repeated_positions += 1,
            ReportContent::LogError(error) => {
                self.repeated_positions += 1;
                let NodeReport { node, at, .. } = *report;
                self.tally.add(None, ViolationKind::Independent, at.index, || (node, at, error));
            }
            _ => {}
        }
    }

    fn finish(self: Box<Self>, end: &HistoryEnd<'_>) -> Finding {
        Finding::of_safety(self.tally.map(|(node, at, error)| proof(node, at, error, end)), self.repeated_positions)
    }
}

fn proof(node: Node, at: Moment, error: LogError, end: &HistoryEnd<'_>) -> Proof {
    let name = end.name(node);
    let (sentence, cited_ops, messages) = match error {
        LogError::Other { position, before, after } => {
            let sentence =
                format!("{name} delivered m{before} at position {position}, and later m{after} at the same position");
            let earlier = OpRef::DeliveryBefore(before, node, at.index);
            let cited_ops = vec![
                CitedOp::find(earlier, format!("m{before} is delivered at position {position}")),
                CitedOp::known(at, name, format!("delivers m{after} at position {position}"), "a different message")
                    .doing(Action::Delivers(after)),
            ];
            (sentence, cited_ops, vec![before, after])
        }
        LogError::Skipped { expected, position, message } => {
            let sentence = format!("{name} delivered m{message} at position {position}, but nothing at {expected}");
            let what = format!("delivers m{message} at position {position}");
            let cited_op = CitedOp::known(at, name, what, format!("it skipped position {expected}"));
            (sentence, vec![cited_op.doing(Action::Delivers(message))], vec![message])
        }
        LogError::Snapshot { through } => {
            let sentence = format!(
                "{name} installed a snapshot up to position {through} that differs from what other nodes delivered"
            );
            let what = format!("installs a snapshot up to position {through}");
            (sentence, vec![CitedOp::known(at, name, what, "its hash does not match these deliveries")], Vec::new())
        }
    };
    Proof { sentence, cited_ops, nodes: vec![node], messages, shape: "displaced", consequence_of: None }
}
