//! Counters: compares the final read of each node with the adds of clients.
//!
//! The final read of a correct node must be the sum of all adds that correct nodes acknowledged before the read began,
//! plus any selection of adds with unknown outcome. If acknowledgements promise durability, those of faulty nodes count
//! too. These are Maelstrom's g-counter and pn-counter workloads, but exact: a sum within the possible range is not
//! enough.
//!
//! Adds with unknown outcome can hide an add that was lost or counted twice. If they could hide nearly all adds, the
//! result is unknown.

use std::collections::BTreeMap;

use crate::ledger::counters::Add;
use crate::ledger::reads::{Read, ReadValue};
use crate::ledger::requests::NEVER;
use crate::proof::{CitedOp, OpRef, Proof};
use crate::property::{Finding, HistoryEnd, Note, Property};
use crate::sums::Sums;
use crate::tally::{Tally, ViolationKind};
use crate::unknown::UnknownKind;

use super::reads::{client, missing_final_read};

/// The result is unknown if a read proves less than this share of the adds that it must include.
const MIN_PROVEN_PERCENT: u64 = 10;
/// The verdict gets a note if a read proves less than this share.
const NOTE_BELOW_PROVEN_PERCENT: u64 = 50;

/// Checks that final reads are sums of adds.
struct CounterSums;

/// The sums that a final read may return.
struct ExpectedSum {
    /// The sum of the adds that the read must include.
    sum: i128,
    /// By amount: how many adds the read must include.
    required: BTreeMap<i64, u64>,
    /// By amount: how many adds the read may include.
    optional: BTreeMap<i64, u64>,
}

/// The subset sums that were computed last. They are costly, and most final reads have the same optional adds.
struct SubsetSumCache {
    adds: BTreeMap<i64, u64>,
    sums: Sums,
}

/// A checker of final sums.
pub(crate) fn counter_sums() -> Box<dyn Property> {
    Box::new(CounterSums)
}

impl Property for CounterSums {
    fn finish(self: Box<Self>, end: &HistoryEnd<'_>) -> Finding {
        let counters = &end.ledger.counters;
        let mut tally = Tally::new();

        // Reads are only sums if there is a counter.
        if counters.adds.is_empty() && !end.promises.contains_key("counter-sums") {
            return Finding::of_safety(tally, 0);
        }

        let correct = end.correct();

        // A node's last answered read is not final if a later read of that node got no reply.
        let final_reads =
            correct.iter().filter_map(|node| end.ledger.reads.last.get(node)).filter(|read| !read.is_overtaken);
        let mut subset_sums = SubsetSumCache::new();
        let mut exercised = 0;
        let mut too_little_proven = None;
        let mut note = None;
        for read in final_reads {
            let line = read.answer.at.index;
            let ReadValue::Number(number) = read.found else {
                exercised += 1;
                tally.add(None, ViolationKind::Independent, line, || not_a_number_proof(read, end));
                continue;
            };

            // A read must equal the required adds, plus some subset of the optional ones.
            let expected = ExpectedSum::at(read, end);
            let optional_sums = subset_sums.get(&expected.optional);
            let excess = i128::from(number) - expected.sum;
            if !optional_sums.has(excess) {
                tally.add(None, ViolationKind::Independent, line, || {
                    wrong_sum_proof(read, &expected, optional_sums.ends(), end)
                });
            }

            // Optional adds can hide a loss, so a read may prove only some of the required ones.
            let proven = expected.count_proven(excess, optional_sums);
            let required: u64 = expected.required.values().sum();
            exercised += proven;
            if 100 * proven < MIN_PROVEN_PERCENT * required {
                let node = end.name(read.answer.node);
                let why = format!(
                    "the sum of {node} proves only {proven} of {required} adds: those without a reply could hide the \
                     rest"
                );
                too_little_proven = Some(UnknownKind::LostReplies.because(why));
            } else if 100 * proven < NOTE_BELOW_PROVEN_PERCENT * required {
                let hidden = required - proven;
                note = Some(Note::Excused(format!(
                    "adds without a reply could hide the loss of any one of {hidden} adds"
                )));
            }
        }

        let fractional_add =
            counters.non_integer.as_ref().map(|delta| format!("a client added {delta}, which is not a whole number"));
        Finding { note, ..end.finding_of_liveness(tally, exercised) }
            .unknown_if_violated(fractional_add.clone())
            .unknown_if_held(fractional_add)
            .unknown_if_held(missing_final_read("counter-sums", &correct, end))
            .unknown_if_held(too_little_proven)
    }
}

impl SubsetSumCache {
    fn new() -> Self {
        let adds = BTreeMap::new();
        Self { sums: Sums::of(&adds), adds }
    }

    /// The sums of all subsets of `adds`, which counts the adds by amount.
    fn get(&mut self, adds: &BTreeMap<i64, u64>) -> &Sums {
        if self.adds != *adds {
            *self = Self { adds: adds.clone(), sums: Sums::of(adds) };
        }
        &self.sums
    }
}

impl ExpectedSum {
    /// Sorts the adds that began before the reply to `read` into required and optional ones.
    fn at(read: &Read, end: &HistoryEnd<'_>) -> Self {
        let mut expected = Self { sum: 0, required: BTreeMap::new(), optional: BTreeMap::new() };
        for add in end.ledger.counters.adds.iter().filter(|add| add.asked < read.answer.at.index && add.delta != 0) {
            if is_required(add, read, end) {
                expected.sum += i128::from(add.delta);
                *expected.required.entry(add.delta).or_default() += 1;
            } else {
                *expected.optional.entry(add.delta).or_default() += 1;
            }
        }
        expected
    }

    /// How many of the required adds would show in a read if they were lost or counted twice. The read exceeds their
    /// sum by `excess`.
    fn count_proven(&self, excess: i128, optional_sums: &Sums) -> u64 {
        let is_proven =
            |delta: i128| delta != 0 && !(optional_sums.has(excess - delta) && optional_sums.has(excess + delta));
        self.required.iter().filter(|(delta, _)| is_proven(i128::from(**delta))).map(|(_, count)| count).sum()
    }
}

/// Whether `read` must include `add`: it was acknowledged before the read, by a node whose acknowledgements count.
fn is_required(add: &Add, read: &Read, end: &HistoryEnd<'_>) -> bool {
    add.acknowledged != NEVER && add.acknowledged < read.asked && end.acknowledgements_count(add.node)
}

/// Builds the witness of a wrong sum. The optional adds can change the sum by `least` to `greatest`.
fn wrong_sum_proof(
    read: &Read,
    expected: &ExpectedSum,
    (least, greatest): (i128, i128),
    end: &HistoryEnd<'_>,
) -> Proof {
    let ReadValue::Number(number) = read.found else { return not_a_number_proof(read, end) };
    let node = end.name(read.answer.node);
    let sum = expected.sum;
    let expectation = match (least, greatest) {
        (0, 0) => format!("the acknowledged adds make {sum}"),
        _ => format!("the acknowledged adds make {sum}, and adds without a reply change that by {least} to {greatest}"),
    };

    // Cite an add that would explain the difference by being lost or counted twice, if there is one.
    let missing = sum - i128::from(number);
    let explains = |add: &&Add| is_required(add, read, end) && [missing, -missing].contains(&i128::from(add.delta));
    let mut cited_ops = Vec::new();
    if let Some(add) = end.ledger.counters.adds.iter().rev().find(explains) {
        let fact = if i128::from(add.delta) == missing {
            "the sum would be right without this add"
        } else {
            "the sum would be right if this add counted twice"
        };
        cited_ops.push(CitedOp::find(OpRef::Line(add.asked), fact));
        cited_ops.push(CitedOp::find(OpRef::Line(add.acknowledged), "every node must count it now, exactly once"));
    }
    cited_ops.push(cited_op(read, format!("it should be {sum}"), end));

    let sentence = format!("the final read of {node} is {number}, but {expectation}");
    Proof {
        sentence,
        cited_ops,
        nodes: vec![read.answer.node],
        messages: Vec::new(),
        shape: "wrong-sum",
        consequence_of: None,
    }
}

fn not_a_number_proof(read: &Read, end: &HistoryEnd<'_>) -> Proof {
    let sentence = format!("the final read of {} is not a whole number", end.name(read.answer.node));
    let cited_ops = vec![cited_op(read, "a counter must return its sum".to_owned(), end)];
    Proof {
        sentence,
        cited_ops,
        nodes: vec![read.answer.node],
        messages: Vec::new(),
        shape: "no-sum",
        consequence_of: None,
    }
}

fn cited_op(read: &Read, fact: String, end: &HistoryEnd<'_>) -> CitedOp {
    let found = match &read.found {
        ReadValue::Number(number) => number.to_string(),
        ReadValue::Other(other) => other.clone(),
        ReadValue::Elements(_) => "a list".to_owned(),
    };
    let what = format!("reads {}: {found}", end.name(read.answer.node));
    CitedOp::known(read.answer.at, &client(read), what, fact)
}
