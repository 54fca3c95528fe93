//! Dequeued in order: if a was acknowledged before b was sent, no client gets b before a client asks for the dequeue
//! that returns a.
//!
//! For distinct values, no other pattern breaks the order of a linearizable queue (Henzinger, Sezgin and Vafeiadis
//! 2013). A broker may put back an element whose consumer got no reply, so each such dequeue leaves the result unknown
//! for one overtaken element. Of a value that was enqueued several times, only the first copy is judged.

use super::proof;
use super::record::{Element, QueueHistory, Reply};
use crate::proof::{CitedOp, OpRef, Proof};
use crate::property::{Ending, Finding};
use crate::tally::{Rank, Tally};

/// When the first copy of a value entered and left the queue.
struct ElementTimes {
    name: String,
    /// The line of the first request that may have enqueued the value.
    sent: u64,
    /// The line of the first acknowledgement.
    acknowledged: Option<u64>,
    /// The value's dequeue that began first.
    first_asked: Reply,
    /// The value's dequeue that ended first.
    first_returned: Reply,
}

pub(super) fn check_order(record: &QueueHistory, end: &Ending<'_>) -> Finding {
    let mut elements: Vec<ElementTimes> =
        record.elements().filter_map(|(name, element)| ElementTimes::of(name(), element)).collect();
    elements.sort_by_key(|element| element.sent);
    // For each position: of the elements from there on, the one that left the queue first.
    let mut first_to_leave: Vec<&ElementTimes> = elements.iter().collect();
    for at in (1..first_to_leave.len()).rev() {
        if first_to_leave[at].first_returned.at < first_to_leave[at - 1].first_returned.at {
            first_to_leave[at - 1] = first_to_leave[at];
        }
    }

    // Compare each element with the first to leave among those that were sent after its acknowledgement.
    let mut overtaken = Vec::new();
    let mut exercised = 0;
    for early in &elements {
        let Some(acknowledged) = early.acknowledged else { continue };
        let next = elements.partition_point(|later| later.sent < acknowledged);
        let Some(late) = first_to_leave.get(next) else { continue };
        if elements[next].sent < early.first_returned.at {
            exercised += 1;
        }
        if late.first_returned.at < early.first_asked.asked {
            overtaken.push((early, *late));
        }
    }
    overtaken.sort_by_key(|(_, late)| late.first_returned.at);

    // A dequeue without a reply excuses one overtaken element, and a `drain` request without one excuses all.
    let mut tally = Tally::new();
    let mut unknown = None;
    let mut unanswered = record.unanswered.iter().peekable();
    for (early, late) in overtaken {
        let is_in_time = |asked: &&u64| **asked < late.first_returned.at;
        if record.unanswered_drains.first().filter(is_in_time).or_else(|| unanswered.next_if(is_in_time)).is_some() {
            let early = &early.name;
            let late = &late.name;
            unknown.get_or_insert_with(|| {
                format!("{late} overtook {early}, but a dequeue without a reply may have held {early} for a while")
            });
        } else {
            tally.add(None, Rank::First, early.first_asked.at, || overtaking_proof(early, late, end));
        }
    }
    Finding::of_safety(tally, exercised).unknown_if_held(unknown.or_else(|| repeated_enqueue(record)))
}

/// Why the order is unknown, if a value was enqueued more than once.
fn repeated_enqueue(record: &QueueHistory) -> Option<String> {
    let (name, _) = record.elements().find(|(_, element)| element.sent().count() > 1)?;
    Some(format!("{} was enqueued more than once, and its copies can't be told apart", name()))
}

fn overtaking_proof(early: &ElementTimes, late: &ElementTimes, end: &Ending<'_>) -> Proof {
    let a = &early.name;
    let b = &late.name;
    let acknowledged = early.acknowledged.map(|line| (line, format!("{a} is in the queue")));
    let facts = acknowledged.into_iter().chain([
        (late.sent, format!("{b} comes after {a}")),
        (late.first_returned.at, format!("{b} leaves first")),
        (early.first_asked.at, format!("{a} was still in the queue")),
    ]);
    let cited_ops = facts.map(|(line, fact)| CitedOp::find(OpRef::Line(line), fact)).collect();
    let node = late.first_returned.node;
    let sentence = format!("{} returned {b} while {a}, which was enqueued earlier, was still waiting", end.name(node));
    proof("overtaken", sentence, cited_ops, vec![node, early.first_asked.node])
}

impl ElementTimes {
    /// `None` unless a client sent the value, and got it afterwards.
    fn of(name: String, element: &Element) -> Option<Self> {
        let sent = element.sent().next()?.asked;
        Some(Self {
            name,
            sent,
            acknowledged: element.acknowledged().map(|(line, _)| line).min(),
            first_asked: *element.dequeues.iter().min_by_key(|dequeue| dequeue.asked)?,
            first_returned: *element.dequeues.first().filter(|dequeue| sent < dequeue.at)?,
        })
    }
}
