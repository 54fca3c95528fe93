//! Majority serves: some request at a healthy majority gets an answer within a bound. `ledger/majority.rs` says what
//! healthy means.

use crate::ledger::majority::Stall;
use crate::proof::{CitedOp, OpRef, Proof};
use crate::property::{Finding, HistoryEnd, Property, listed};
use crate::tally::{Tally, ViolationKind};
use crate::text::seconds;

/// The name of the property.
pub(crate) const NAME: &str = "majority-serves";

struct MajorityServes;

/// A checker of `majority-serves`.
pub(crate) fn majority_serves() -> Box<dyn Property> {
    Box::new(MajorityServes)
}

impl Property for MajorityServes {
    fn finish(self: Box<Self>, end: &HistoryEnd<'_>) -> Finding {
        let ledger = end.ledger;
        let mut tally = Tally::new();
        let Some(bound_ns) = ledger.serves_within_ns() else {
            let why = "the history has no bound for it; `serves-within` under [majority] in a description sets one";
            return Finding::of_safety(tally, 0).unknown_if_held(end.promises.contains_key(NAME).then_some(why));
        };

        // A stall is a period in which a healthy majority answered nothing. Excused ones are reported only if there is
        // no other, and then as inconclusive.
        let (excused, proven): (Vec<&Stall>, Vec<&Stall>) =
            ledger.majorities.stalls.iter().partition(|stall| is_excused(stall, bound_ns, end));
        let doubt = (proven.is_empty() && !excused.is_empty())
            .then(|| "the harness or a node waited for a processor".to_owned());
        for stall in if proven.is_empty() { excused } else { proven } {
            tally.add(None, ViolationKind::Independent, stall.since.index, || stall_proof(stall, bound_ns, end));
        }
        Finding::of_safety(tally, ledger.majorities.exercised).unknown_if_violated(doubt)
    }
}

/// Whether a stall would be within the bound if the time in which the host was busy did not count.
fn is_excused(Stall { since, until, .. }: &Stall, bound_ns: u64, end: &HistoryEnd<'_>) -> bool {
    (until.time - since.time).saturating_sub(end.ledger.service.late_ns(since.time, until.time)) <= bound_ns
}

/// Whether `name` is this property, and a stall that had ended by `line` violated it.
pub(crate) fn was_violated_by(name: &str, line: u64, end: &HistoryEnd<'_>) -> bool {
    if name != NAME {
        return false;
    }
    let Some(bound_ns) = end.ledger.serves_within_ns() else { return false };
    end.ledger.majorities.stalls.iter().any(|stall| stall.until.index <= line && !is_excused(stall, bound_ns, end))
}

fn stall_proof(stall: &Stall, bound_ns: u64, end: &HistoryEnd<'_>) -> Proof {
    let nodes = listed(stall.nodes.iter().map(|node| end.name(*node).to_owned()).collect());
    let length = seconds(stall.until.time - stall.since.time);
    let bound = seconds(bound_ns);
    let sentence = format!("a healthy majority ({nodes}) answered no request for {length}; the bound is {bound}");

    let mut cited_ops = vec![CitedOp::find(OpRef::Line(stall.since.index), "from here on no request gets an answer")];
    let mut request_lines = stall.lines.clone();
    request_lines.sort_unstable();
    cited_ops.extend(request_lines.into_iter().filter(|(line, _)| *line != stall.since.index).map(
        |(line, has_ended)| {
            let fact = if has_ended { "the bound has passed" } else { "it still waits when the bound has passed" };
            CitedOp::find(OpRef::Line(line), fact)
        },
    ));
    // The fault behind the stall is usually outside the majority.
    let others = end.processes.iter().filter(|node| !stall.nodes.contains(node));
    let nodes = stall.nodes.iter().chain(others).copied().collect();
    Proof { sentence, cited_ops, nodes, messages: Vec::new(), shape: "stalled", consequence_of: None }
}
