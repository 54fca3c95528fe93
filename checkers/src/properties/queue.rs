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
use crate::property::{Finding, HistoryEnd, Property};
use crate::tally::{Tally, ViolationKind};
use crate::unknown::Unknown;
use record::{Dequeue, Element};

pub(super) use losses::losses;
pub(super) use record::{QueueHistory, REQUESTS};

/// A checker of one of the properties, with the requests so far.
struct Queue {
    history: QueueHistory,
    /// Checks the property at the end.
    check: fn(&QueueHistory, &HistoryEnd<'_>) -> Finding,
}

/// A checker of `nothing-invented`.
pub(crate) fn nothing_invented() -> Box<dyn Property> {
    Box::new(Queue { history: QueueHistory::default(), check: check_nothing_invented })
}

/// A checker of `dequeued-once`.
pub(crate) fn dequeued_once() -> Box<dyn Property> {
    Box::new(Queue { history: QueueHistory::default(), check: check_dequeued_once })
}

/// A checker of `dequeued-in-order`.
pub(crate) fn dequeued_in_order() -> Box<dyn Property> {
    Box::new(Queue { history: QueueHistory::default(), check: order::check_order })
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
        self.history.add(request, f, value);
    }

    fn finish(self: Box<Self>, end: &HistoryEnd<'_>) -> Finding {
        let finding = (self.check)(&self.history, end);
        Finding { unknown: self.history.unreadable.map(Unknown::checker_error).or(finding.unknown), ..finding }
    }
}

/// Reports each dequeue that ended before any enqueue of its element that may have taken effect began.
fn check_nothing_invented(history: &QueueHistory, end: &HistoryEnd<'_>) -> Finding {
    let mut tally = Tally::new();
    let mut exercised = 0;
    for (name, element) in history.elements() {
        let first_enqueue_line = element.sent().next().map_or(u64::MAX, |enqueue| enqueue.invoke_line);
        exercised += element.dequeues.len() as u64;
        for dequeue in element.dequeues.iter().take_while(|dequeue| dequeue.reply_line < first_enqueue_line) {
            tally.add(None, ViolationKind::Independent, dequeue.reply_line, || {
                invention_proof(&name(), element, dequeue, end)
            });
        }
    }
    Finding::of_safety(tally, exercised)
}

fn invention_proof(name: &str, element: &Element, dequeue: &Dequeue, end: &HistoryEnd<'_>) -> Proof {
    let node = end.name(dequeue.node);
    let dequeued = CitedOp::find(OpRef::Line(dequeue.reply_line), format!("{name} is not in the queue"));
    let earlier = element.enqueues.iter().find(|enqueue| enqueue.invoke_line < dequeue.reply_line);
    let Some(refusal) = earlier.and_then(|enqueue| enqueue.refused()) else {
        let sentence = format!("{node} returned {name}, which no client had enqueued");
        return proof("invented", sentence, vec![dequeued], vec![dequeue.node]);
    };
    let mut cited_ops = vec![CitedOp::find(OpRef::Line(refusal), "a refused request has no effect"), dequeued];
    if dequeue.reply_line < refusal {
        cited_ops.reverse();
    }
    proof(
        "refused-element",
        format!("{node} returned {name}, though its enqueue failed"),
        cited_ops,
        vec![dequeue.node],
    )
}

/// Reports each element that was dequeued more often than it was enqueued.
fn check_dequeued_once(history: &QueueHistory, end: &HistoryEnd<'_>) -> Finding {
    let mut tally = Tally::new();
    let mut exercised = 0;
    for (name, element) in history.elements() {
        let enqueue_lines: Vec<u64> = element.sent().map(|enqueue| enqueue.invoke_line).collect();
        exercised += element.dequeues.len() as u64;
        // Find the first dequeue before which all enqueued copies had already been dequeued. If no copy had been
        // enqueued, the element is invented rather than repeated, which is another property's concern.
        let excess = element.dequeues.iter().enumerate().find_map(|(earlier_dequeues, dequeue)| {
            let copies = enqueue_lines.partition_point(|invoke_line| *invoke_line < dequeue.reply_line);
            (1..=earlier_dequeues).contains(&copies).then_some((earlier_dequeues, copies))
        });
        let Some((earlier_dequeues, copies)) = excess else { continue };

        let first = &element.dequeues[earlier_dequeues - 1];
        let repeat = &element.dequeues[earlier_dequeues];
        tally.add(None, ViolationKind::Independent, repeat.reply_line, || {
            let name = name();
            let node = end.name(repeat.node);
            let cited_ops = vec![
                CitedOp::find(OpRef::Line(first.reply_line), format!("this removes {name} from the queue")),
                CitedOp::find(OpRef::Line(repeat.reply_line), format!("{name} again")),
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
