//! Counters: compares the final read of each node with the adds of clients.
//!
//! The final read of a correct node must be the sum of all adds that correct nodes acknowledged before the read began, plus any
//! selection of adds with unknown outcome. If acknowledgements bind for ever, those of faulty nodes count too. These are
//! Maelstrom's g-counter and pn-counter workloads, but exact: a sum within the possible range is not enough.
//!
//! Adds with unknown outcome can hide an add that was lost or counted twice. If they could hide nearly all adds, the result is unknown.

use std::collections::BTreeMap;

use crate::ledger::counters::Add;
use crate::ledger::reads::{Read, ReadValue};
use crate::ledger::requests::NEVER;
use crate::proof::{OpRef, Point, Proof};
use crate::property::{Ending, Finding, Property, Remark};
use crate::sums::Sums;
use crate::tally::{Rank, Tally};
use crate::unknown::UnknownKind;

use super::reads::{client, unread};

/// Final reads are sums.
struct CounterSums;

/// The expected result of a final read.
struct Due {
    /// The sum of the adds that it must include.
    sum: i128,
    /// How many adds of each amount it must include.
    must: BTreeMap<i64, u64>,
    /// How many adds of each amount it may include.
    may: BTreeMap<i64, u64>,
}

/// A checker of final sums.
pub fn counter_sums() -> Box<dyn Property> {
    Box::new(CounterSums)
}

impl Property for CounterSums {
    fn finish(self: Box<Self>, end: &Ending<'_>) -> Finding {
        let (counters, mut tally, mut exercised) = (&end.ledger.counters, Tally::new(), 0);
        // Reads are only sums if there is a counter.
        if counters.adds.is_empty() && !end.promises.contains_key("counter-sums") {
            return Finding::of_safety(tally, 0);
        }
        let correct = end.correct();
        let (mut vague, mut sums) = (None, (BTreeMap::new(), Sums::of(&BTreeMap::new())));
        let reads = correct.iter().filter_map(|node| end.ledger.reads.last.get(node)).filter(|read| !read.is_overtaken);
        let mut remark = None;
        for read in reads {
            let order = read.answer.at.index;
            let due = due(read, end);
            if sums.0 != due.may {
                sums = (due.may.clone(), Sums::of(&due.may));
            }
            let ReadValue::Number(number) = read.found else {
                exercised += 1;
                tally.add(None, Rank::First, order, || no_number(read, end));
                continue;
            };
            let rest = i128::from(number) - due.sum;
            if !sums.1.has(rest) {
                tally.add(None, Rank::First, order, || wrong(read, &due, sums.1.ends(), end));
            }
            let shows = shown(&due, rest, &sums.1);
            let all: u64 = due.must.values().sum();
            if 10 * shows < all {
                let node = end.name(read.answer.node);
                let why = format!(
                    "the sum of {node} proves only {shows} of {all} adds: those without a reply could hide the rest"
                );
                vague = Some(UnknownKind::LostReplies.because(why));
            } else if 2 * shows < all {
                let hidden = all - shows;
                remark = Some(Remark::Excused(format!(
                    "adds without a reply could hide the loss of any one of {hidden} adds"
                )));
            }
            exercised += shows;
        }
        let not_whole =
            || counters.not_whole.as_ref().map(|delta| format!("a client added {delta}, which is not a whole number"));
        Finding { remark, ..end.finding_of_liveness(tally, exercised) }
            .or_doubt(not_whole())
            .or_unknown(not_whole())
            .or_unknown(unread("counter-sums", &correct, end))
            .or_unknown(vague)
    }
}

/// How many of the required adds would show in the sum if they were lost or counted twice.
fn shown(due: &Due, rest: i128, sums: &Sums) -> u64 {
    let is_shown = |delta: i128| delta != 0 && !(sums.has(rest - delta) && sums.has(rest + delta));
    due.must.iter().filter(|(delta, _)| is_shown(i128::from(**delta))).map(|(_, count)| count).sum()
}

fn due(read: &Read, end: &Ending<'_>) -> Due {
    let mut due = Due { sum: 0, must: BTreeMap::new(), may: BTreeMap::new() };
    for add in end.ledger.counters.adds.iter().filter(|add| add.asked < read.answer.at.index && add.delta != 0) {
        if is_due(add, read, end) {
            due.sum += i128::from(add.delta);
            *due.must.entry(add.delta).or_default() += 1;
        } else {
            *due.may.entry(add.delta).or_default() += 1;
        }
    }
    due
}

fn is_due(add: &Add, read: &Read, end: &Ending<'_>) -> bool {
    add.acknowledged != NEVER && add.acknowledged < read.asked && end.binds(add.node)
}

fn wrong(read: &Read, due: &Due, (least, greatest): (i128, i128), end: &Ending<'_>) -> Proof {
    let ReadValue::Number(number) = read.found else { return no_number(read, end) };
    let (node, sum) = (end.name(read.answer.node), due.sum);
    let known = match (least, greatest) {
        (0, 0) => format!("the acknowledged adds make {sum}"),
        _ => format!("the acknowledged adds make {sum}, and adds without a reply change that by {least} to {greatest}"),
    };
    let missing = sum - i128::from(number);
    let explains = |add: &&Add| is_due(add, read, end) && [missing, -missing].contains(&i128::from(add.delta));
    let mut points = Vec::new();
    if let Some(add) = end.ledger.counters.adds.iter().rev().find(explains) {
        let fact = if i128::from(add.delta) == missing {
            "the sum would be right without this add"
        } else {
            "the sum would be right if this add counted twice"
        };
        points.push(Point::find(OpRef::Line(add.asked), fact));
        points.push(Point::find(OpRef::Line(add.acknowledged), "every node must count it now, exactly once"));
    }
    points.push(point(read, format!("it should be {sum}"), end));
    let sentence = format!("the final read of {node} is {number}, but {known}");
    Proof {
        sentence,
        points,
        nodes: vec![read.answer.node],
        messages: Vec::new(),
        shape: "wrong-sum",
        consequence_of: None,
    }
}

fn no_number(read: &Read, end: &Ending<'_>) -> Proof {
    let sentence = format!("the final read of {} is not a whole number", end.name(read.answer.node));
    let points = vec![point(read, "a counter must return its sum".to_owned(), end)];
    Proof {
        sentence,
        points,
        nodes: vec![read.answer.node],
        messages: Vec::new(),
        shape: "no-sum",
        consequence_of: None,
    }
}

fn point(read: &Read, fact: String, end: &Ending<'_>) -> Point {
    let found = match &read.found {
        ReadValue::Number(number) => number.to_string(),
        ReadValue::Other(other) => other.clone(),
        ReadValue::Elements(_) => "a list".to_owned(),
    };
    let what = format!("reads {}: {found}", end.name(read.answer.node));
    Point::known(read.answer.at, &client(read), what, fact)
}
