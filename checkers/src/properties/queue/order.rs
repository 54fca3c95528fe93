//! Dequeued in order: if a was acknowledged before b was sent, no client gets b before a client asks for the dequeue
//! that returns a.
//!
//! For distinct values, no other pattern breaks the order of a linearizable queue (Henzinger, Sezgin and Vafeiadis
//! 2013). A broker may put back an element whose consumer got no reply, so each such dequeue leaves the result unknown
//! for one overtaken element. Of a value that was enqueued several times, only the first copy is judged.

use super::proof;
use super::record::{Dequeue, Element, QueueHistory};
use crate::proof::{CitedOp, OpRef, Proof};
use crate::property::{Finding, HistoryEnd};
use crate::tally::{Tally, ViolationKind};

/// When the first copy of a value entered and left the queue.
struct ElementTimes {
    name: String,
    /// The line of the first request that may have enqueued the value.
    sent: u64,
    /// The line of the first acknowledgement.
    acknowledged: Option<u64>,
    /// The value's dequeue that began first.
    first_begun: Dequeue,
    /// The value's dequeue that ended first.
    first_ended: Dequeue,
}

/// Checks `dequeued-in-order`.
pub(super) fn check_order(history: &QueueHistory, end: &HistoryEnd<'_>) -> Finding {
    let mut elements: Vec<ElementTimes> =
        history.elements().filter_map(|(name, element)| ElementTimes::of(name(), element)).collect();
    elements.sort_by_key(|element| element.sent);
    let first_to_leave = first_to_leave_from_each(&elements);

    // Compare each element with the first to leave among those that were sent after its acknowledgement.
    let mut overtaken = Vec::new();
    let mut exercised = 0;
    for early in &elements {
        let Some(acknowledged) = early.acknowledged else { continue };
        let next = elements.partition_point(|later| later.sent < acknowledged);
        let Some(late) = first_to_leave.get(next) else { continue };

        // The order is tested only if a later element was sent while this one was still in the queue.
        if elements[next].sent < early.first_ended.reply_line {
            exercised += 1;
        }
        if late.first_ended.reply_line < early.first_begun.invoke_line {
            overtaken.push((early, *late));
        }
    }
    overtaken.sort_by_key(|(_, late)| late.first_ended.reply_line);

    // A dequeue without a reply excuses one overtaken element, and a `drain` request without one excuses all.
    let mut tally = Tally::new();
    let mut unknown = None;
    let mut unanswered = history.unanswered_dequeues.iter().peekable();
    for (early, late) in overtaken {
        let began_before_overtaking = |invoke_line: &&u64| **invoke_line < late.first_ended.reply_line;
        if history
            .unanswered_drains
            .first()
            .filter(began_before_overtaking)
            .or_else(|| unanswered.next_if(began_before_overtaking))
            .is_some()
        {
            let early = &early.name;
            let late = &late.name;
            unknown.get_or_insert_with(|| {
                format!("{late} overtook {early}, but a dequeue without a reply may have held {early} for a while")
            });
        } else {
            tally.add(None, ViolationKind::Independent, early.first_begun.reply_line, || {
                overtaking_proof(early, late, end)
            });
        }
    }
    Finding::of_safety(tally, exercised).unknown_if_held(unknown.or_else(|| repeated_enqueue(history)))
}

/// For each index: of the elements from there on, the one that left the queue first.
fn first_to_leave_from_each(elements: &[ElementTimes]) -> Vec<&ElementTimes> {
    let mut first: Vec<&ElementTimes> = elements.iter().collect();
    for index in (1..first.len()).rev() {
        if first[index].first_ended.reply_line < first[index - 1].first_ended.reply_line {
            first[index - 1] = first[index];
        }
    }
    first
}

/// Why the order is unknown, if a value was enqueued more than once.
fn repeated_enqueue(history: &QueueHistory) -> Option<String> {
    let (name, _) = history.elements().find(|(_, element)| element.sent().count() > 1)?;
    Some(format!("{} was enqueued more than once, and its copies can't be told apart", name()))
}

fn overtaking_proof(early: &ElementTimes, late: &ElementTimes, end: &HistoryEnd<'_>) -> Proof {
    let early_name = &early.name;
    let late_name = &late.name;
    let acknowledged = early.acknowledged.map(|line| (line, format!("{early_name} is in the queue")));
    let facts = acknowledged.into_iter().chain([
        (late.sent, format!("{late_name} comes after {early_name}")),
        (late.first_ended.reply_line, format!("{late_name} leaves first")),
        (early.first_begun.reply_line, format!("{early_name} was still in the queue")),
    ]);
    let cited_ops = facts.map(|(line, fact)| CitedOp::find(OpRef::Line(line), fact)).collect();
    let node = late.first_ended.node;
    let sentence = format!(
        "{} returned {late_name} while {early_name}, which was enqueued earlier, was still waiting",
        end.name(node)
    );
    proof("overtaken", sentence, cited_ops, vec![node, early.first_begun.node])
}

impl ElementTimes {
    /// `None` unless a client sent the value, and got it afterwards.
    fn of(name: String, element: &Element) -> Option<Self> {
        let sent = element.sent().next()?.invoke_line;
        Some(Self {
            name,
            sent,
            acknowledged: element.acknowledged().map(|(line, _)| line).min(),
            first_begun: *element.dequeues.iter().min_by_key(|dequeue| dequeue.invoke_line)?,
            first_ended: *element.dequeues.first().filter(|dequeue| sent < dequeue.reply_line)?,
        })
    }
}
