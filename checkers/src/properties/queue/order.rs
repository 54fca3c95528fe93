//! Dequeued in order: if a was acknowledged before b was sent, no client gets b before a client asks for the dequeue that returns a.
//!
//! For distinct values, no other pattern breaks the order of a linearizable queue (Henzinger, Sezgin and Vafeiadis 2013). A broker
//! may put back an element whose consumer got no reply, so each such dequeue makes one overtaken element undecided. Of a value
//! that was enqueued several times, only the first copy is judged.

use super::proof;
use super::record::{Element, Record, Reply};
use crate::proof::{OpRef, Point, Proof};
use crate::property::{Ending, Finding};
use crate::tally::{Rank, Tally};

/// The way of a value's first copy through the queue.
struct Passage {
    name: String,
    /// The line of the first request that may have enqueued it.
    sent: u64,
    /// The line of the first acknowledgement.
    acknowledged: Option<u64>,
    /// Its dequeue that began first.
    first_asked: Reply,
    /// Its dequeue that ended first.
    first_returned: Reply,
}

pub(super) fn overtakings(record: &Record, end: &Ending<'_>) -> Finding {
    let mut passages: Vec<Passage> = record.elements().filter_map(|(name, of)| Passage::of(name(), of)).collect();
    passages.sort_by_key(|passage| passage.sent);
    // For each position: of the passages from there on, the one that left the queue first.
    let mut fastest: Vec<&Passage> = passages.iter().collect();
    for at in (1..fastest.len()).rev() {
        if fastest[at].first_returned.at < fastest[at - 1].first_returned.at {
            fastest[at - 1] = fastest[at];
        }
    }
    let (mut overtaken, mut exercised) = (Vec::new(), 0);
    for early in &passages {
        let Some(acknowledged) = early.acknowledged else { continue };
        let next = passages.partition_point(|later| later.sent < acknowledged);
        let Some(late) = fastest.get(next) else { continue };
        exercised += u64::from(passages[next].sent < early.first_returned.at);
        if late.first_returned.at < early.first_asked.asked {
            overtaken.push((early, *late));
        }
    }
    overtaken.sort_by_key(|(_, late)| late.first_returned.at);
    let (mut tally, mut unknown) = (Tally::new(), None);
    let mut unanswered = record.unanswered.iter().peekable();
    for (early, late) in overtaken {
        let is_in_time = |asked: &&u64| **asked < late.first_returned.at;
        if record.unanswered_drains.first().filter(is_in_time).or_else(|| unanswered.next_if(is_in_time)).is_some() {
            let (early, late) = (&early.name, &late.name);
            unknown.get_or_insert_with(|| {
                format!("{late} overtook {early}, but a dequeue without a reply may have held {early} for a while")
            });
        } else {
            tally.add(None, Rank::First, early.first_asked.at, || overtaking(early, late, end));
        }
    }
    Finding::of_safety(tally, exercised).or_unknown(unknown.or_else(|| repeated(record)))
}

fn repeated(record: &Record) -> Option<String> {
    let (name, _) = record.elements().find(|(_, element)| element.sent().count() > 1)?;
    Some(format!("{} was enqueued more than once, and its copies can't be told apart", name()))
}

fn overtaking(early: &Passage, late: &Passage, end: &Ending<'_>) -> Proof {
    let (a, b) = (&early.name, &late.name);
    let acknowledged = early.acknowledged.map(|line| (line, format!("{a} is in the queue")));
    let steps = acknowledged.into_iter().chain([
        (late.sent, format!("{b} comes after {a}")),
        (late.first_returned.at, format!("{b} leaves first")),
        (early.first_asked.at, format!("{a} was still in the queue")),
    ]);
    let points = steps.map(|(line, fact)| Point::find(OpRef::Line(line), fact)).collect();
    let node = late.first_returned.node;
    let sentence = format!("{} returned {b} while {a}, which was enqueued earlier, was still waiting", end.name(node));
    proof("overtaken", sentence, points, vec![node, early.first_asked.node])
}

impl Passage {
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
