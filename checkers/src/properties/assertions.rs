//! Assertions hold: no condition that must always hold is false, and no place that must be unreachable is reached.
//!
//! An assertion that is never reached is no violation, because only many runs together can show that it is unreachable.

use std::collections::BTreeSet;

use serde_json::Value;

use crate::ledger::Ledger;
use crate::ledger::executions::SHAPES;
use crate::ledger::faults::Moment;
use crate::op::Node;
use crate::proof::{CitedOp, Proof};
use crate::property::{Finding, HistoryEnd, NodeReport, Note, Property, ReportContent};
use crate::steps::Details;
use crate::tally::{KEPT, Tally, ViolationKind};
use crate::text::{interned, quoted, shortened};

/// Checks the assertions that a system reports through the SDK.
struct Assertions {
    /// The failures, each with its node, its moment and the SDK's report.
    tally: Tally<(Node, Moment, Value)>,
    /// The messages of the assertions that could have failed.
    checked: BTreeSet<String>,
    /// The messages of the assertions that have failed.
    failed: BTreeSet<String>,
    /// The number of witnesses in the tally.
    witnesses: usize,
}

/// A checker of `assertions-hold`.
pub(crate) fn assertions_hold() -> Box<dyn Property> {
    Box::new(Assertions {
        tally: Tally::keeping_all(),
        failed: BTreeSet::new(),
        witnesses: 0,
        checked: BTreeSet::new(),
    })
}

impl Property for Assertions {
    fn reported(&mut self, _: &Ledger, report: &NodeReport) {
        let ReportContent::Asserted(value) = &report.what else { return };
        let has_failed = match value["kind"].as_str() {
            Some("always") => value["condition"] == false,
            Some("unreachable") => true,
            _ => return,
        };
        self.checked.insert(value["message"].as_str().unwrap_or_default().to_owned());

        // Each message gets a witness, so that an expected failure hides no other.
        let is_new = has_failed && self.failed.insert(value["message"].to_string());
        if has_failed && !is_new && self.witnesses >= KEPT {
            self.tally.count_more(None, 1);
        } else if has_failed {
            self.witnesses += 1;
            self.tally
                .add(None, ViolationKind::Independent, report.at.index, || (report.node, report.at, value.clone()));
        }
    }

    fn finish(self: Box<Self>, end: &HistoryEnd<'_>) -> Finding {
        let unknown = match end.ledger.executions.unread_assertions {
            0 => (self.witnesses > SHAPES).then(|| format!("more than {SHAPES} assertions failed")),
            unread => Some(format!("{unread} of the lines that the SDK wrote could not be read")),
        };
        let finding = Finding::of_safety(
            self.tally.map(|(node, at, value)| proof(node, at, &value, end)),
            self.checked.len() as u64,
        );
        Finding { note: unknown.clone().map(Note::Undecided), ..finding }.unknown_if_held(unknown)
    }
}

/// Builds the witness of a failed assertion. `value` is the SDK's report.
fn proof(node: Node, at: Moment, value: &Value, end: &HistoryEnd<'_>) -> Proof {
    let text = |key: &str| value[key].as_str().unwrap_or_default();
    let name = end.name(node);
    let message = quoted(text("message"));
    let failure = match text("kind") {
        "always" => format!("found {message} to be false"),
        _ => format!("reached {message}, which must be unreachable"),
    };

    let location =
        Some(text("place")).filter(|location| !location.is_empty()).map(|location| format!(" at {location}"));
    let details = Some(value["details"].to_string()).filter(|details| !["null", "{}"].contains(&details.as_str()));
    let details_excerpt = details.as_ref().map(|details| match details.char_indices().nth(200) {
        Some((end, _)) => format!("; details: {}...", &details[..end]),
        None => format!("; details: {details}"),
    });
    let fact = details.map_or("it has no details".to_owned(), |details| details.chars().take(2_000).collect());

    let process = shortened(text("process"));
    let location = location.unwrap_or_default();
    let details = Details { is_unreachable: text("kind") != "always", ..Details::default() };
    Proof {
        sentence: format!("{process} on {name} {failure}{location}{}", details_excerpt.unwrap_or_default()),
        cited_ops: vec![
            CitedOp::known(at, name, format!("fails an assertion in {process}"), fact).with_details(details),
        ],
        nodes: [node].into_iter().chain(end.processes.iter().copied().filter(|other| *other != node)).collect(),
        messages: Vec::new(),
        shape: interned(text("message")),
        consequence_of: None,
    }
}
