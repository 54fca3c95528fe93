//! Checks that daemons with a restart policy stop exiting: they may exit until the time to settle has passed after the
//! heal, and no longer.

use std::collections::BTreeMap;

use super::{cite_heal, unavailable_node};
use crate::ledger::Ledger;
use crate::ledger::faults::Moment;
use crate::op::Node;
use crate::proof::{CitedOp, Proof};
use crate::property::{HistoryEnd, NodeReport, ReportContent};
use crate::tally::{Tally, ViolationKind};
use crate::text::seconds;

/// The exits of daemons with a restart policy.
#[derive(Default)]
pub(super) struct Exits {
    /// Whether any such daemon exited, even before the heal.
    pub has_any: bool,
    /// The last exit on each node after the heal.
    last_exits: BTreeMap<Node, Exit>,
}

struct Exit {
    at: Moment,
    daemon: String,
    status: String,
    error: Option<String>,
}

impl Exits {
    /// Records a report, if it is the exit of a daemon.
    pub(super) fn record(&mut self, ledger: &Ledger, report: &NodeReport) {
        let ReportContent::ProcessExited { daemon, status, error, .. } = &report.what else { return };
        self.has_any = true;
        if ledger.service.healed.is_some() {
            let exit = Exit { at: report.at, daemon: daemon.clone(), status: status.clone(), error: error.clone() };
            self.last_exits.insert(report.node, exit);
        }
    }

    /// Adds a violation for each exit that came too late. Returns a doubt about the first late exit that has an excuse.
    pub(super) fn check(
        &self,
        healed: Moment,
        settle_ns: u64,
        tally: &mut Tally<Proof>,
        end: &HistoryEnd<'_>,
    ) -> Option<String> {
        let ledger = end.ledger;
        let mut doubt = None;
        for (node, exit) in &self.last_exits {
            let may_stay_down = ledger.faulty(*node) || ledger.nodes.get(*node).is_excused();
            if may_stay_down || exit.at.time.saturating_sub(healed.time) <= settle_ns {
                continue;
            }
            let proof = exit.proof(*node, healed, end);
            let was_host_busy = ledger.service.late_ns(healed.time, exit.at.time) > 0;
            match unavailable_node(end)
                .or(was_host_busy.then(|| "the harness or a node waited for a processor".to_owned()))
            {
                Some(excuse) => doubt = doubt.or(Some(format!("{}, but {excuse}", proof.sentence))),
                None => tally.add(None, ViolationKind::Independent, exit.at.index, || proof),
            }
        }
        doubt
    }
}

impl Exit {
    fn proof(&self, node: Node, healed: Moment, end: &HistoryEnd<'_>) -> Proof {
        let Exit { at, daemon, status, error } = self;
        let name = end.name(node);
        let after = seconds(at.time - healed.time);
        let error = error.as_ref().map(|error| format!(": {error}"));
        let exit = CitedOp::known(*at, name, format!("loses {daemon} ({status})"), "the time to settle is over");
        Proof {
            sentence: format!(
                "{daemon} on {name} still exited ({status}) {after} after the heal{}",
                error.unwrap_or_default()
            ),
            cited_ops: vec![cite_heal(healed, end), exit],
            nodes: vec![node],
            messages: Vec::new(),
            shape: "keeps-exiting",
            consequence_of: None,
        }
    }
}
