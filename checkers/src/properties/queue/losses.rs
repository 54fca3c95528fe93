//! Checks that a queue loses nothing: clients dequeue every acknowledged element before they find the queue empty for
//! good.
//!
//! The queue is empty for good once the last dequeue of every correct node, after the heal, has found it so. In a
//! history without a heal, the last dequeue of all counts. Each dequeue without a reply explains one missing element.

use super::proof;
use super::record::{Dequeue, QueueHistory};
use crate::op::Node;
use crate::proof::{CitedOp, OpRef, Proof};
use crate::property::{Finding, HistoryEnd, RunEnd, listed};
use crate::tally::{Tally, ViolationKind};
use crate::unknown::{Unknown, UnknownKind};

/// The most final dequeues in a witness.
const WITNESS_DEQUEUES_MAX: usize = 3;
/// An OK requires that clients got at least one in this many acknowledged elements.
const RETURNED_ONE_IN: usize = 10;
/// From this many missing elements on, the stricter limit [`MISSING_ONE_IN`] applies too.
const MANY_MISSING: usize = 10;
/// Dequeues without a reply may then excuse at most one in this many acknowledged elements.
const MISSING_ONE_IN: usize = 4;

/// An acknowledged element that no dequeue returned.
struct Missing {
    name: String,
    /// The line of the element's acknowledgement.
    acknowledged: u64,
    /// The node that acknowledged the element.
    acknowledged_by: Node,
    /// How many copies of the element were dequeued.
    dequeued: usize,
}

/// Checks `acknowledged-survives` for a queue.
pub(crate) fn losses(history: &QueueHistory, end: &HistoryEnd<'_>) -> Finding {
    let (returned, missing) = missing_elements(history);
    // An op whose element is unreadable takes precedence over all other reasons for an unknown result.
    let mut finding = Finding::of_safety(Tally::new(), returned as u64).unknown_if_held(history.unreadable.clone());
    let Some(first) = missing.first() else { return finding };
    let empty_replies = match final_empty_replies(history, end) {
        Ok(empty_replies) => empty_replies,
        Err(why) => return finding.unknown_if_held(Some(first.unknown_because(&why))),
    };

    // An element that was acknowledged after one of these dequeues began may still be waiting in the queue.
    let emptied_line = empty_replies.iter().map(|reply| reply.invoke_line).min().unwrap_or(0);
    let (gone, waiting) = missing.split_at(missing.partition_point(|missing| missing.acknowledged < emptied_line));

    // Each dequeue without a reply excuses one element, and a `drain` request without one excuses all. Nobody knows
    // which elements the dequeues took, so the first ones stand for them.
    let unanswered = history.unanswered_dequeues.len();
    if history.unanswered_drains.is_empty() {
        for lost in gone.iter().skip(unanswered) {
            finding.tally.add(None, ViolationKind::Independent, lost.acknowledged, || {
                lost.proof(gone.len(), unanswered, &empty_replies, end)
            });
        }
    }

    let total = returned + gone.len();
    let unknown = if let Some(waiting) = waiting.first() {
        Some(waiting.unknown_because("it came after the queue was drained"))
    } else if !history.unanswered_drains.is_empty() {
        Some(first.unknown_because("a drain without a reply may have taken it"))
    } else if is_too_much_missing(returned, gone.len()) {
        Some(UnknownKind::LostReplies.because(format!(
            "clients got only {returned} of {total} acknowledged elements: dequeues without a reply may have taken \
             the rest"
        )))
    } else {
        None
    };

    let excused = format!(
        "{} of {total} acknowledged elements never came out, and only dequeues without a reply excuse them",
        gone.len()
    );
    finding.unknown_if_held(unknown).untested_if_held(Some(excused))
}

/// Whether so many elements need an excuse that the run earns no OK.
fn is_too_much_missing(returned: usize, gone: usize) -> bool {
    let all = returned + gone;
    returned * RETURNED_ONE_IN < all || gone >= MANY_MISSING && gone * MISSING_ONE_IN > all
}

/// How many acknowledged elements were dequeued, and the others in the order of their acknowledgements.
fn missing_elements(history: &QueueHistory) -> (usize, Vec<Missing>) {
    let mut returned = 0;
    let mut missing = Vec::new();
    // `name` is a closure that formats the element's value.
    for (name, element) in history.elements() {
        // A value may be enqueued several times. Its dequeues account for the earliest copies.
        let mut copies: Vec<_> = element.acknowledged().map(|(line, enqueue)| (line, enqueue.node)).collect();
        copies.sort_unstable();
        returned += copies.len().min(element.dequeues.len());
        let undequeued = copies.into_iter().skip(element.dequeues.len());
        let dequeued = element.dequeues.len();
        missing.extend(undequeued.map(|(acknowledged, acknowledged_by)| Missing {
            name: name(),
            acknowledged,
            acknowledged_by,
            dequeued,
        }));
    }

    missing.sort_by_key(|missing| missing.acknowledged);
    (returned, missing)
}

/// The dequeues that found the queue empty for good, or why there is no such evidence.
fn final_empty_replies(history: &QueueHistory, end: &HistoryEnd<'_>) -> Result<Vec<Dequeue>, String> {
    let correct = end.correct();
    // `RunEnd::Drained` is the normal end of a run, and is unrelated to draining the queue.
    match end.close {
        _ if correct.is_empty() || end.has_too_many_faulty() => {
            return Err("more nodes are down than the model allows".to_owned());
        }
        RunEnd::Late { .. } => return Err("the host was busy".to_owned()),
        RunEnd::CutShort => return Err("the history is cut short".to_owned()),
        RunEnd::Drained => {}
    }

    let Some(healed) = end.ledger.service.healed else {
        let last =
            history.last_dequeues.values().max_by_key(|(reply, _)| reply.invoke_line).filter(|(_, is_empty)| *is_empty);
        return last.map(|(reply, _)| vec![*reply]).ok_or_else(|| "no client drained the queue".to_owned());
    };

    let mut replies = Vec::new();
    for node in correct {
        match history.last_dequeues.get(&node) {
            Some((reply, true)) if reply.invoke_line > healed.index => replies.push(*reply),
            _ => return Err(format!("the final dequeues at {} never found the queue empty", end.name(node))),
        }
    }
    Ok(replies)
}

impl Missing {
    /// An unknown result: the element is missing, but `why` keeps that from proving a loss.
    fn unknown_because(&self, why: &str) -> Unknown {
        Unknown::from(format!("no dequeue returns {}, but {why}", self.name))
    }

    /// Explains the loss. `gone` counts all missing elements, and `unanswered` the dequeues without a reply.
    fn proof(&self, gone: usize, unanswered: usize, empty_replies: &[Dequeue], end: &HistoryEnd<'_>) -> Proof {
        let name = &self.name;
        let acknowledged_by = end.name(self.acknowledged_by);
        let again = if self.dequeued > 0 { " again" } else { "" };

        let mut shown: Vec<&Dequeue> = empty_replies.iter().take(WITNESS_DEQUEUES_MAX).collect();
        shown.sort_by_key(|reply| reply.reply_line);
        let mut cited_ops = vec![CitedOp::find(OpRef::Line(self.acknowledged), format!("{name} must survive"))];
        cited_ops.extend(
            shown
                .iter()
                .map(|reply| CitedOp::find(OpRef::Line(reply.reply_line), format!("no client got {name}{again}"))),
        );

        let nodes = listed(empty_replies.iter().map(|reply| end.name(reply.node).to_owned()).collect());
        let mut sentence = format!(
            "{acknowledged_by} acknowledged {name}{again}, but no client got it{again}, and the queue is empty on \
             {nodes}"
        );
        if unanswered > 0 {
            sentence +=
                &format!("; {gone} elements are missing, and dequeues without a reply explain only {unanswered}");
        }

        let nodes = std::iter::once(self.acknowledged_by).chain(shown.iter().map(|reply| reply.node)).collect();
        proof("lost-element", sentence, cited_ops, nodes)
    }
}
