//! A queue with competing consumers (Jepsen's total-queue checker; Henzinger, Sezgin and Vafeiadis 2013).
//!
//! - Nothing invented: a dequeue only returns what a client had enqueued by then, and was not refused.
//! - Dequeued once: no element is dequeued more often than it was enqueued.
//! - Dequeued in order: no element overtakes one that was acknowledged before it was sent (`queue/order.rs`).
//! - Acknowledged survives, for queues: every acknowledged element is dequeued in the end (`queue/losses.rs`).
//!
//! Clients may enqueue a value several times. A dequeue without a reply may have taken one element, at any time after
//! its request.

mod losses;
mod order;
mod record;

use serde_json::Value;

use crate::ledger::Ledger;
use crate::ledger::requests::RecordedRequest;
use crate::op::Node;
use crate::proof::{CitedOp, OpRef, Proof};
use crate::property::{Ending, Finding, Property};
use crate::tally::{Rank, Tally};
use crate::unknown::Unknown;
use record::{Element, Reply};

pub(super) use losses::losses;
pub(super) use record::{QueueHistory, REQUESTS};

/// A checker of one of the properties, with the requests so far.
struct Queue {
    record: QueueHistory,
    judge: fn(&QueueHistory, &Ending<'_>) -> Finding,
}

/// A checker of `nothing-invented`.
pub fn nothing_invented() -> Box<dyn Property> {
    Box::new(Queue { record: QueueHistory::default(), judge: check_nothing_invented })
}

/// A checker of `dequeued-once`.
pub fn dequeued_once() -> Box<dyn Property> {
    Box::new(Queue { record: QueueHistory::default(), judge: check_dequeued_once })
}

/// A checker of `dequeued-in-order`.
pub fn dequeued_in_order() -> Box<dyn Property> {
    Box::new(Queue { record: QueueHistory::default(), judge: order::check_order })
}

impl Property for Queue {
    fn wants(&self) -> &'static [&'static str] {
        REQUESTS
    }

    /// A queue that only answers dequeues accepts nothing new.
    fn only_reads(&self, f: &str, _value: &Value) -> bool {
        f != "enqueue"
    }

    fn requested(&mut self, _ledger: &Ledger, request: &RecordedRequest, f: &str, value: &Value) {
        self.record.add(request, f, value);
    }

    fn finish(self: Box<Self>, end: &Ending<'_>) -> Finding {
        let finding = (self.judge)(&self.record, end);
        Finding { unknown: self.record.unreadable.map(Unknown::checker_error).or(finding.unknown), ..finding }
    }
}

fn check_nothing_invented(record: &QueueHistory, end: &Ending<'_>) -> Finding {
    let mut tally = Tally::new();
    let mut exercised = 0;
    for (name, element) in record.elements() {
        let sent = element.sent().next().map_or(u64::MAX, |enqueue| enqueue.asked);
        exercised += element.dequeues.len() as u64;
        for dequeue in element.dequeues.iter().take_while(|dequeue| dequeue.at < sent) {
            tally.add(None, Rank::First, dequeue.at, || invention_proof(&name(), element, dequeue, end));
        }
    }
    Finding::of_safety(tally, exercised)
}

fn invention_proof(name: &str, element: &Element, dequeue: &Reply, end: &Ending<'_>) -> Proof {
    let node = end.name(dequeue.node);
    let dequeued = CitedOp::find(OpRef::Line(dequeue.at), format!("{name} is not in the queue"));
    let earlier = element.enqueues.iter().find(|enqueue| enqueue.asked < dequeue.at);
    let Some(refusal) = earlier.and_then(|enqueue| enqueue.refused()) else {
        let sentence = format!("{node} returned {name}, which no client had enqueued");
        return proof("invented", sentence, vec![dequeued], vec![dequeue.node]);
    };
    let mut cited_ops = vec![CitedOp::find(OpRef::Line(refusal), "a refused request has no effect"), dequeued];
    if dequeue.at < refusal {
        cited_ops.reverse();
    }
    proof(
        "refused-element",
        format!("{node} returned {name}, though its enqueue failed"),
        cited_ops,
        vec![dequeue.node],
    )
}

fn check_dequeued_once(record: &QueueHistory, end: &Ending<'_>) -> Finding {
    let mut tally = Tally::new();
    let mut exercised = 0;
    for (name, element) in record.elements() {
        let sent: Vec<u64> = element.sent().map(|enqueue| enqueue.asked).collect();
        exercised += element.dequeues.len() as u64;
        // An element that nobody had sent is invented, not repeated.
        let excess = element.dequeues.iter().enumerate().find_map(|(earlier, dequeue)| {
            let copies = sent.partition_point(|asked| *asked < dequeue.at);
            (1..=earlier).contains(&copies).then_some((earlier, copies))
        });
        let Some((earlier, copies)) = excess else { continue };

        let first = &element.dequeues[earlier - 1];
        let repeat = &element.dequeues[earlier];
        tally.add(None, Rank::First, repeat.at, || {
            let name = name();
            let node = end.name(repeat.node);
            let cited_ops = vec![
                CitedOp::find(OpRef::Line(first.at), format!("this removes {name} from the queue")),
                CitedOp::find(OpRef::Line(repeat.at), format!("{name} again")),
            ];
            let times = if copies == 1 { "once".to_owned() } else { format!("{copies} times") };
            let sentence = format!("{node} returned {name} again, though it was enqueued only {times}");
            proof("dequeued-again", sentence, cited_ops, vec![repeat.node, first.node])
        });
    }
    Finding::of_safety(tally, exercised)
}

fn proof(shape: &'static str, sentence: String, cited_ops: Vec<CitedOp>, mut nodes: Vec<Node>) -> Proof {
    nodes.dedup();
    Proof { sentence, cited_ops, nodes, messages: Vec::new(), shape, consequence_of: None }
}
