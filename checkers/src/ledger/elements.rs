//! Records the elements that clients added to a set or broadcast, and which reads returned them.
//!
//! There may be as many reads as elements, and each read returns thousands of elements. So each element keeps only a
//! few numbers. Reads are numbered from 1 in the order of their replies. A read only touches the elements that it
//! returns; that it lacked an element shows when a later read returns that element, or at the end.

use std::collections::BTreeMap;

use serde_json::Value;

use super::answers::RecordedReply;
use super::faults::Moment;
use super::messages::Id;
use super::requests::{NEVER, RecordedRequest};
use super::values::Values;
use crate::op::{Kind, Message, Node};

/// How many elements to remember that reads returned but no client added.
const UNKNOWN_ELEMENTS_MAX: usize = 1 << 20;

/// One element: 56 bytes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Element {
    /// The line of its first request, or [`NEVER`].
    pub asked: u64,
    /// The line of its first `ok`, or [`NEVER`].
    pub acknowledged: u64,
    /// The line of the first reply to a read that contains it, or [`NEVER`].
    pub shown: u64,
    /// When the element was first known to exist, ns: its first `ok`, or the first read that returned it.
    pub known_ns: u64,
    /// The last read that returned it. Before there is one, the last read before the element was first mentioned.
    last_returned_by: u32,
    /// The read with the latest request that returned it, or 0.
    latest_present: u32,
    /// The read with the latest request that lacked it, as far as known by now, or 0.
    latest_absent: u32,
    /// The node that acknowledged it, or else the first one that received a request for it.
    pub node: Node,
}

/// The latest reads with and without an element.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LatestReads {
    /// When the latest read that returned it was requested, ns.
    pub present_ns: Option<u64>,
    /// When the latest read that lacked it was requested, ns.
    pub absent_ns: Option<u64>,
}

/// An element that one reply contains more than once.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Repetition {
    /// The first such reply.
    pub answer: RecordedReply,
    /// How often that reply contains the element.
    pub times: u32,
}

/// All elements that clients asked for or read.
#[derive(Default)]
pub(crate) struct Elements {
    /// The JSON value of each element.
    pub values: Values,
    /// Whether the elements are those of a set, not broadcast messages.
    pub is_set: bool,
    elements: Vec<Element>,
    /// Elements that were read before any client added them, with the first such reply.
    pub invented: BTreeMap<Id, RecordedReply>,
    /// Elements that one reply contained more than once.
    pub repeated: BTreeMap<Id, Repetition>,
    /// How many elements all replies contained in total, without repetitions.
    pub seen: u64,
    /// Whether reads returned more unknown elements than are kept.
    pub has_dropped: bool,
    /// Further acknowledgements of an element by other nodes, with their lines.
    further_acknowledgements: Vec<(Id, Node, u64)>,
    /// How many adds of an element were refused, and the line of the last refusal.
    refusals: BTreeMap<Id, (u64, u64)>,
    /// How many adds of an element followed its first.
    further_adds: BTreeMap<Id, u64>,
    /// By the number of a read: when it was requested, ns. Entry 0 is unused, since that number means "no read".
    read_times_ns: Vec<u64>,
    /// The reads that were requested later than all reads with a higher number, in order. The first one above any
    /// number is therefore the latest-requested read above it.
    undominated_reads: Vec<u32>,
}

impl Elements {
    /// An element.
    pub(crate) fn get(&self, id: Id) -> &Element {
        &self.elements[id.at()]
    }

    /// All elements, in the order of their first mention.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (Id, &Element)> {
        self.elements.iter().enumerate().map(|(at, element)| (Id(at as u32), element))
    }

    /// Whether any client has read elements.
    pub(crate) fn are_read(&self) -> bool {
        !self.read_times_ns.is_empty()
    }

    /// The name of an element in a sentence: `m17` for a broadcast message, `17` for an element of a set.
    pub(crate) fn name(&self, id: Id) -> String {
        let text = self.values.text(id);
        if !self.is_set && self.values.number(id).is_some() { format!("m{text}") } else { text }
    }

    /// Records a client's add of an element, or its reply.
    pub(crate) fn add(&mut self, request: &RecordedRequest, element: &Value) {
        let id = self.values.intern(element);
        self.is_set = true;
        self.ensure_entry(id);
        match request.kind {
            Kind::Invoke if self.get(id).asked != NEVER => *self.further_adds.entry(id).or_default() += 1,
            Kind::Fail => {
                let (count, line) = self.refusals.entry(id).or_default();
                *count += 1;
                *line = request.at.index;
            }
            _ => {}
        }
        self.record_request(request.kind, id, request.at, request.node);
    }

    /// Records a client's broadcast, or its reply.
    pub(crate) fn broadcast(&mut self, kind: Kind, message: Message, at: Moment, node: Node) {
        let id = self.values.intern_number(message);
        self.record_request(kind, id, at, node);
    }

    /// Records the invocation or the completion of an add or a broadcast.
    fn record_request(&mut self, kind: Kind, id: Id, Moment { index, time }: Moment, node: Node) {
        self.ensure_entry(id);
        let element = &mut self.elements[id.at()];
        let is_first = (element.asked, element.acknowledged) == (NEVER, NEVER);
        if is_first && matches!(kind, Kind::Invoke | Kind::Ok) {
            element.node = node;
        }
        match kind {
            Kind::Invoke => element.asked = element.asked.min(index),
            Kind::Ok if element.acknowledged == NEVER => {
                element.acknowledged = index;
                element.node = node;
                element.known_ns = element.known_ns.min(time);
            }
            Kind::Ok if element.node != node => self.further_acknowledgements.push((id, node, index)),
            Kind::Ok | Kind::Fail | Kind::Info => {}
        }
    }

    /// Interns a value that a read has returned. `None` if there are too many that no client added.
    #[inline]
    pub(crate) fn read(&mut self, value: &Value) -> Option<Id> {
        if let Some(id) = self.values.find(value) {
            return Some(id);
        }
        if self.invented.len() >= UNKNOWN_ELEMENTS_MAX {
            self.has_dropped = true;
            return None;
        }
        let id = self.values.intern(value);
        self.ensure_entry(id);
        Some(id)
    }

    /// Records the elements of a reply, whose request was sent at `asked_ns`.
    pub(crate) fn answered(&mut self, answer: RecordedReply, asked_ns: u64, list: &[Id]) {
        if self.read_times_ns.is_empty() {
            self.read_times_ns.push(0);
        }
        let number = self.read_times_ns.len() as u32;
        self.read_times_ns.push(asked_ns);

        for id in list {
            let element = &mut self.elements[id.at()];
            if element.last_returned_by == number {
                self.record_repetition(*id, answer);
                continue;
            }

            self.seen += 1;
            element.known_ns = element.known_ns.min(answer.at.time);
            element.shown = element.shown.min(answer.at.index);

            // All reads since the last one that returned the element have lacked it.
            if element.last_returned_by + 1 < number {
                let lacked = latest_requested_after(&self.undominated_reads, element.last_returned_by);
                element.latest_absent = requested_later(&self.read_times_ns, element.latest_absent, lacked);
            }
            element.latest_present = requested_later(&self.read_times_ns, element.latest_present, number);
            element.last_returned_by = number;
            if element.asked == NEVER {
                self.invented.entry(*id).or_insert(answer);
            }
        }

        while self.undominated_reads.last().is_some_and(|read| self.read_times_ns[*read as usize] <= asked_ns) {
            self.undominated_reads.pop();
        }
        self.undominated_reads.push(number);
    }

    /// The latest reads with and without an element.
    pub(crate) fn latest_reads(&self, id: Id) -> LatestReads {
        let element = self.get(id);
        let latest_absent = requested_later(
            &self.read_times_ns,
            element.latest_absent,
            latest_requested_after(&self.undominated_reads, element.last_returned_by),
        );
        let time = |read: u32| (read > 0).then(|| self.read_times_ns[read as usize]);
        LatestReads { present_ns: time(element.latest_present), absent_ns: time(latest_absent) }
    }

    /// Every further acknowledgement of an element by another node: element, node and line.
    pub(crate) fn other_acknowledgements(&self) -> &[(Id, Node, u64)] {
        &self.further_acknowledgements
    }

    /// The elements whose every add was refused, each with the line of the last refusal.
    pub(crate) fn refused(&self) -> impl Iterator<Item = (Id, u64)> {
        self.refusals.iter().filter_map(|(id, (count, line))| {
            let are_all_refused = *count > self.further_adds.get(id).copied().unwrap_or(0);
            (are_all_refused && self.get(*id).acknowledged == NEVER).then_some((*id, *line))
        })
    }

    /// Adds the state of an element that has just been interned.
    fn ensure_entry(&mut self, id: Id) {
        if id.at() == self.elements.len() {
            let last_returned_by = self.read_times_ns.len().saturating_sub(1) as u32;
            self.elements.push(Element {
                asked: NEVER,
                acknowledged: NEVER,
                shown: NEVER,
                known_ns: u64::MAX,
                last_returned_by,
                latest_present: 0,
                latest_absent: 0,
                node: Node(0),
            });
        }
    }

    /// Notes that a reply has an element again. Only the first such reply is counted.
    #[cold]
    fn record_repetition(&mut self, id: Id, answer: RecordedReply) {
        let repetition = self.repeated.entry(id).or_insert(Repetition { answer, times: 1 });
        repetition.times += u32::from(repetition.answer.at == answer.at);
    }
}

/// The latest-requested read among those with a higher number than `read`, or 0.
fn latest_requested_after(undominated_reads: &[u32], read: u32) -> u32 {
    undominated_reads.get(undominated_reads.partition_point(|other| *other <= read)).copied().unwrap_or(0)
}

/// The one of two reads that was requested later; 0 means none.
fn requested_later(reads: &[u64], a: u32, b: u32) -> u32 {
    if b > 0 && (a == 0 || reads[b as usize] >= reads[a as usize]) { b } else { a }
}
