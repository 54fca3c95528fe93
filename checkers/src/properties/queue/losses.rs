//! Acknowledged survives, for a queue: clients dequeue every acknowledged element before they find the queue empty for good.
//!
//! The queue is empty for good once the last dequeue of every correct node, after the heal, has found it so. In a history without a
//! heal, the last dequeue of all counts. Each dequeue without a reply explains one missing element.

use super::proof;
use super::record::{Record, Reply};
use crate::op::Node;
use crate::proof::{OpRef, Point, Proof};
use crate::property::{Close, Ending, Finding, Remark, listed};
use crate::tally::{Rank, Tally};
use crate::unknown::{Unknown, UnknownKind};

/// The most final dequeues in a witness.
const SHOWN: usize = 3;
/// Dequeues without a reply may explain missing elements only if clients got one in so many.
const ONE_IN: usize = 10;
/// If at least this many are missing, they may explain only one acknowledged element in so many.
const MANY: usize = 10;
const MISSING_ONE_IN: usize = 4;

/// An acknowledged element that no dequeue returned.
struct Missing {
    name: String,
    /// The line of its acknowledgement.
    acknowledged: u64,
    by: Node,
    /// How many copies of it were dequeued.
    dequeued: usize,
}

/// The losses of a queue.
pub fn losses(record: &Record, end: &Ending<'_>) -> Finding {
    let (returned, missing) = missing(record);
    let finding = |tally, unknown: Option<Unknown>| {
        Finding::of_safety(tally, returned as u64).or_unknown(record.unreadable.clone()).or_unknown(unknown)
    };
    let undecided =
        |missing: &Missing, why: &str| Some(Unknown::from(format!("no dequeue returns {}, but {why}", missing.name)));
    let Some(first) = missing.first() else { return finding(Tally::new(), None) };
    let empties = match empties(record, end) {
        Ok(empties) => empties,
        Err(why) => return finding(Tally::new(), undecided(first, &why)),
    };
    let emptied = empties.iter().map(|reply| reply.asked).min().unwrap_or(0);
    let (gone, waiting) = missing.split_at(missing.partition_point(|missing| missing.acknowledged < emptied));
    let (unanswered, mut tally) = (record.unanswered.len(), Tally::new());
    // Nobody knows which elements those dequeues took, so the first ones stand for them.
    for lost in gone.iter().skip(unanswered).filter(|_| record.unanswered_drains.is_empty()) {
        tally.add(None, Rank::First, lost.acknowledged, || lost.proof(gone.len(), unanswered, &empties, end));
    }
    let unknown = match waiting.first() {
        Some(waiting) => undecided(waiting, "it came after the queue was drained"),
        None if !record.unanswered_drains.is_empty() => undecided(first, "a drain without a reply may have taken it"),
        None if is_too_much_missing(returned, gone.len()) => Some(UnknownKind::LostReplies.because(format!(
            "clients got only {returned} of {} acknowledged elements: dequeues without a reply may have taken the rest",
            returned + gone.len()
        ))),
        None => None,
    };
    let excused = format!(
        "{} of {} acknowledged elements never came out, and only dequeues without a reply excuse them",
        gone.len(),
        returned + gone.len()
    );
    Finding { remark: Some(Remark::Excused(excused)), ..finding(tally, unknown) }
}

fn is_too_much_missing(returned: usize, gone: usize) -> bool {
    let all = returned + gone;
    returned * ONE_IN < all || gone >= MANY && gone * MISSING_ONE_IN > all
}

/// How many acknowledged elements were dequeued, and the others in the order of their acknowledgements.
fn missing(record: &Record) -> (usize, Vec<Missing>) {
    let (mut returned, mut missing) = (0, Vec::new());
    for (name, element) in record.elements() {
        let mut copies: Vec<_> = element.acknowledged().map(|(line, enqueue)| (line, enqueue.node)).collect();
        copies.sort_unstable();
        returned += copies.len().min(element.dequeues.len());
        let left = copies.into_iter().skip(element.dequeues.len());
        let dequeued = element.dequeues.len();
        missing.extend(left.map(|(acknowledged, by)| Missing { name: name(), acknowledged, by, dequeued }));
    }
    missing.sort_by_key(|missing| missing.acknowledged);
    (returned, missing)
}

/// The dequeues that found the queue empty for good, or why there is no such evidence.
fn empties(record: &Record, end: &Ending<'_>) -> Result<Vec<Reply>, String> {
    let correct = end.correct();
    match end.close {
        _ if correct.is_empty() || end.has_too_many_faulty() => {
            return Err("more nodes are down than the model allows".to_owned());
        }
        Close::Late { .. } => return Err("the machine was busy".to_owned()),
        Close::CutShort => return Err("the history is cut short".to_owned()),
        Close::Drained => {}
    }
    let Some(healed) = end.ledger.service.healed else {
        let last = record.last.values().max_by_key(|(reply, _)| reply.asked).filter(|(_, is_empty)| *is_empty);
        return last.map(|(reply, _)| vec![*reply]).ok_or_else(|| "no client drained the queue".to_owned());
    };
    let empty = |node: Node| match record.last.get(&node) {
        Some((reply, true)) if reply.asked > healed.index => Ok(*reply),
        _ => Err(format!("the final dequeues at {} never found the queue empty", end.name(node))),
    };
    correct.into_iter().map(empty).collect()
}

impl Missing {
    fn proof(&self, gone: usize, unanswered: usize, empties: &[Reply], end: &Ending<'_>) -> Proof {
        let (name, by) = (&self.name, end.name(self.by));
        let again = if self.dequeued > 0 { " again" } else { "" };
        let mut shown: Vec<&Reply> = empties.iter().take(SHOWN).collect();
        shown.sort_by_key(|reply| reply.at);
        let mut points = vec![Point::find(OpRef::Line(self.acknowledged), format!("{name} must survive"))];
        points.extend(
            shown.iter().map(|reply| Point::find(OpRef::Line(reply.at), format!("no client got {name}{again}"))),
        );
        let nodes = listed(empties.iter().map(|reply| end.name(reply.node).to_owned()).collect());
        let mut sentence =
            format!("{by} acknowledged {name}{again}, but no client got it{again}, and the queue is empty on {nodes}");
        if unanswered > 0 {
            sentence +=
                &format!("; {gone} elements are missing, and dequeues without a reply explain only {unanswered}");
        }
        let nodes = std::iter::once(self.by).chain(shown.iter().map(|reply| reply.node)).collect();
        proof("lost-element", sentence, points, nodes)
    }
}
