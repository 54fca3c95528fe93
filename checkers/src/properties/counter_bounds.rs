//! Counters whose reads are never stale (Jepsen's counter checker).
//!
//! A read includes every add that was acknowledged before it began, and may include any other that began before it
//! ended. So it lies between two sums. An eventually consistent counter does not promise this, so it is only judged if
//! it is promised.

use crate::ledger::counters::{Add, Sum};
use crate::ledger::requests::NEVER;
use crate::proof::{CitedOp, OpRef, Proof};
use crate::property::{Finding, HistoryEnd, Property};
use crate::tally::{Tally, ViolationKind};

/// The name of the property.
pub(crate) const NAME: &str = "counter-bounds";

struct CounterBounds;

/// The running totals of the positive and of the negative adds, by line.
struct RunningTotals(Vec<(u64, Totals)>);

/// The sums of the positive and of the negative amounts in a set of adds.
#[derive(Clone, Copy, Default)]
struct Totals {
    positive: i128,
    negative: i128,
}

/// A checker of the bounds of reads.
pub(crate) fn counter_bounds() -> Box<dyn Property> {
    Box::new(CounterBounds)
}

impl Property for CounterBounds {
    fn finish(self: Box<Self>, end: &HistoryEnd<'_>) -> Finding {
        let counters = &end.ledger.counters;
        let mut tally = Tally::new();
        if !end.promises.contains_key(NAME) {
            return Finding::of_safety(tally, 0);
        }

        let requested = RunningTotals::new(&counters.adds, |add| add.asked);
        // An add without an `ok` has the line `NEVER`, which is after every read.
        let acknowledged = RunningTotals::new(&counters.adds, |add| add.acknowledged);
        for read in &counters.reads {
            let certain = acknowledged.before(read.asked);
            let possible = requested.before(read.answer.at.index);

            // The lowest sum has only the certain increments but all possible decrements; the highest is the reverse.
            let lowest = certain.positive + possible.negative;
            let highest = possible.positive + certain.negative;
            if !(lowest..=highest).contains(&i128::from(read.sum)) {
                tally.add(None, ViolationKind::Independent, read.answer.at.index, || proof(read, lowest, highest, end));
            }
        }

        // The bounds leave out fractional adds. After one, neither an OK nor a violation is certain.
        let fractional_add =
            counters.non_integer.as_ref().map(|delta| format!("a client added {delta}, which is not a whole number"));
        let unread = counters.reads.is_empty().then(|| "no client read the counter".to_owned());
        Finding::of_safety(tally, counters.reads.len() as u64)
            .unknown_if_held(fractional_add.clone().or(unread))
            .unknown_if_violated(fractional_add)
    }
}

impl RunningTotals {
    /// Sums the adds, each from the line that `line` selects.
    fn new(adds: &[Add], line: fn(&Add) -> u64) -> Self {
        let mut adds: Vec<(u64, i64)> = adds.iter().map(|add| (line(add), add.delta)).collect();
        adds.sort_unstable();

        let mut totals = Totals::default();
        let mut running = Vec::with_capacity(adds.len());
        for (line, delta) in adds {
            if delta < 0 {
                totals.negative += i128::from(delta);
            } else {
                totals.positive += i128::from(delta);
            }
            running.push((line, totals));
        }
        Self(running)
    }

    /// The totals of the adds before this line.
    fn before(&self, line: u64) -> Totals {
        let count = self.0.partition_point(|(at, _)| *at < line);
        self.0[..count].last().map(|(_, totals)| *totals).unwrap_or_default()
    }
}

/// Builds the witness of a read outside `lowest..=highest`.
fn proof(read: &Sum, lowest: i128, highest: i128, end: &HistoryEnd<'_>) -> Proof {
    let client = format!("client {}", read.answer.client);
    let node = end.name(read.answer.node);
    let is_too_low = i128::from(read.sum) < lowest;
    let (bound, shape) = if is_too_low {
        (format!("at least {lowest}"), "sum-too-low")
    } else {
        (format!("at most {highest}"), "sum-too-high")
    };

    let mut cited_ops = Vec::new();
    let acknowledgements = end.ledger.counters.adds.iter().map(|add| add.acknowledged);
    if let Some(line) = acknowledgements.filter(|line| *line != NEVER && *line < read.asked).max() {
        cited_ops.push(CitedOp::find(OpRef::Line(line), "the last add that was acknowledged before the read"));
    }
    cited_ops.push(CitedOp::known(
        read.answer.at,
        &client,
        format!("reads {node}: {}", read.sum),
        format!("it should be {bound}"),
    ));

    let sentence = format!("{client} read {} from {node}, but the adds until then make {bound}", read.sum);
    Proof { sentence, cited_ops, nodes: vec![read.answer.node], messages: Vec::new(), shape, consequence_of: None }
}
