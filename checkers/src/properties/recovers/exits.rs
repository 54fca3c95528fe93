//! A daemon with a restart policy may exit until the time to settle has passed after the heal, and no longer.

use std::collections::BTreeMap;

use super::{heal, missing};
use crate::ledger::Ledger;
use crate::ledger::faults::Moment;
use crate::op::Node;
use crate::proof::{Point, Proof};
use crate::property::{Ending, NodeReport, ReportContent};
use crate::tally::{Rank, Tally};
use crate::text::seconds;

/// The exits of such daemons.
#[derive(Default)]
pub(super) struct Exits {
    pub has_any: bool,
    /// The last one of each node after the heal.
    last: BTreeMap<Node, Exit>,
}

struct Exit {
    at: Moment,
    daemon: String,
    status: String,
    error: Option<String>,
}

impl Exits {
    pub fn take(&mut self, ledger: &Ledger, report: &NodeReport) {
        let ReportContent::ProcessExited { daemon, status, error, .. } = &report.what else { return };
        self.has_any = true;
        if ledger.service.healed.is_some() {
            let exit = Exit { at: report.at, daemon: daemon.clone(), status: status.clone(), error: error.clone() };
            self.last.insert(report.node, exit);
        }
    }

    /// Adds those that came too late. Returns the doubt about the first one that has an excuse.
    pub fn judge(&self, healed: Moment, settle_ns: u64, tally: &mut Tally<Proof>, end: &Ending<'_>) -> Option<String> {
        let (ledger, mut doubt) = (end.ledger, None);
        for (node, exit) in &self.last {
            let owes_nothing = ledger.faulty(*node) || ledger.nodes.get(*node).is_excused();
            if owes_nothing || exit.at.time.saturating_sub(healed.time) <= settle_ns {
                continue;
            }
            let proof = exit.proof(*node, healed, end);
            let is_late = ledger.service.late_ns(healed.time, exit.at.time) > 0;
            match missing(end).or(is_late.then(|| "the harness or a node waited for a processor".to_owned())) {
                Some(excuse) => doubt = doubt.or(Some(format!("{}, but {excuse}", proof.sentence))),
                None => tally.add(None, Rank::First, exit.at.index, || proof),
            }
        }
        doubt
    }
}

impl Exit {
    fn proof(&self, node: Node, healed: Moment, end: &Ending<'_>) -> Proof {
        let (Exit { at, daemon, status, error }, name) = (self, end.name(node));
        let (after, error) = (seconds(at.time - healed.time), error.as_ref().map(|error| format!(": {error}")));
        let exit = Point::known(*at, name, format!("loses {daemon} ({status})"), "the time to settle is over");
        Proof {
            sentence: format!(
                "{daemon} on {name} still exited ({status}) {after} after the heal{}",
                error.unwrap_or_default()
            ),
            points: vec![heal(healed, end), exit],
            nodes: vec![node],
            messages: Vec::new(),
            shape: "keeps-exiting",
            consequence_of: None,
        }
    }
}
