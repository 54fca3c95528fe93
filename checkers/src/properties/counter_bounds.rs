//! Counters whose reads are never stale (Jepsen's counter checker).
//!
//! A read includes every add that was acknowledged before it began, and may include any other that began before it ended. So
//! it lies between two sums. An eventually consistent counter does not promise this, so it is only judged if it is promised.

use crate::ledger::counters::{Add, Sum};
use crate::ledger::requests::NEVER;
use crate::proof::{OpRef, Point, Proof};
use crate::property::{Ending, Finding, Property};
use crate::tally::{Rank, Tally};

/// Its name.
pub const NAME: &str = "counter-bounds";

struct CounterBounds;

/// The running totals of the positive and of the negative adds, by line.
struct Totals(Vec<(u64, [i128; 2])>);

/// A checker of the bounds of reads.
pub fn counter_bounds() -> Box<dyn Property> {
    Box::new(CounterBounds)
}

impl Property for CounterBounds {
    fn finish(self: Box<Self>, end: &Ending<'_>) -> Finding {
        let (counters, mut tally, mut exercised) = (&end.ledger.counters, Tally::new(), 0);
        if !end.promises.contains_key(NAME) {
            return Finding::of_safety(tally, 0);
        }
        let (asked, acknowledged) =
            (Totals::of(&counters.adds, |add| add.asked), Totals::of(&counters.adds, |add| add.acknowledged));
        for read in &counters.reads {
            let (must, may) = (acknowledged.before(read.asked), asked.before(read.answer.at.index));
            let (least, most) = (must[0] + may[1], may[0] + must[1]);
            exercised += 1;
            if !(least..=most).contains(&i128::from(read.sum)) {
                tally.add(None, Rank::First, read.answer.at.index, || proof(read, least, most, end));
            }
        }
        let not_whole =
            counters.not_whole.as_ref().map(|delta| format!("a client added {delta}, which is not a whole number"));
        let unread = counters.reads.is_empty().then(|| "no client read the counter".to_owned());
        Finding::of_safety(tally, exercised).or_unknown(not_whole.clone().or(unread)).or_doubt(not_whole)
    }
}

impl Totals {
    fn of(adds: &[Add], line: fn(&Add) -> u64) -> Totals {
        let mut adds: Vec<(u64, i64)> = adds.iter().map(|add| (line(add), add.delta)).collect();
        adds.sort_unstable();
        let mut totals = [0; 2];
        let running = adds.into_iter().map(|(line, delta)| {
            totals[usize::from(delta < 0)] += i128::from(delta);
            (line, totals)
        });
        Totals(running.collect())
    }

    fn before(&self, line: u64) -> [i128; 2] {
        self.0[..self.0.partition_point(|(at, _)| *at < line)].last().map_or([0; 2], |(_, totals)| *totals)
    }
}

fn proof(read: &Sum, least: i128, most: i128, end: &Ending<'_>) -> Proof {
    let (client, node, is_low) =
        (format!("client {}", read.answer.client), end.name(read.answer.node), i128::from(read.sum) < least);
    let (bound, shape) =
        if is_low { (format!("at least {least}"), "sum-too-low") } else { (format!("at most {most}"), "sum-too-high") };
    let is_due = |add: &&Add| add.acknowledged != NEVER && add.acknowledged < read.asked;
    let latest = end.ledger.counters.adds.iter().filter(is_due).map(|add| add.acknowledged).max();
    let latest =
        latest.map(|line| Point::find(OpRef::Line(line), "the last add that was acknowledged before the read"));
    let mut points: Vec<Point> = latest.into_iter().collect();
    points.push(Point::known(
        read.answer.at,
        &client,
        format!("reads {node}: {}", read.sum),
        format!("it should be {bound}"),
    ));
    let sentence = format!("{client} read {} from {node}, but the adds until then make {bound}", read.sum);
    Proof { sentence, points, nodes: vec![read.answer.node], messages: Vec::new(), shape, consequence_of: None }
}
