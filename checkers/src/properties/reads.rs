//! Reads: compares the content of each node with the acknowledged requests.
//!
//! A node that does not report its deliveries is judged by what it returns to reads. These are the broadcast and g-set workloads
//! of Maelstrom, and Jepsen's set-full checker (lost, never read, duplicated).
//!
//! - Complete: the final read of every correct node returns every element that a correct node acknowledged before the read began.
//!   It also returns every element in the final read of another correct node, if any read had returned the element by then: an add
//!   without a reply may take effect between two final reads. If acknowledgements bind for ever, those of faulty nodes count too.
//! - Nothing invented: every read only returns elements that a client had added by then.
//! - Nothing repeated: no read returns an element twice.
//! - Nothing lost: a read that returns an element acknowledges it too. Few systems promise that, so it is only judged if one does.
//! - Nothing refused: no read returns an element whose every add was refused. This too is only judged if it is promised.
//!
//! **Why is `broadcast` judged by reads when deliveries are there?** Such a node reports no deliveries, so we judge what its
//! clients can see: the final read of each node after the drain. A message that one node lacks is lost to the clients of that
//! node, even if other nodes have it.

use std::collections::{BTreeMap, BTreeSet};

use super::durability::{Object, despite_lateness};
use crate::ledger::answers::RecordedReply;
use crate::ledger::bits::Bits;
use crate::ledger::elements::{Element, Elements, Repetition};
use crate::ledger::messages::Id;
use crate::ledger::reads::{Read, ReadValue};
use crate::ledger::requests::NEVER;
use crate::op::Node;
use crate::proof::{OpRef, Point, Proof};
use crate::property::{Ending, Finding, Property};
use crate::tally::{Rank, Tally};

/// A node has learned nothing from others if its final read lacks all they acknowledged, and that is at least this much.
const DEAF: u64 = 3;

/// Judges that final reads are complete.
struct Complete;

/// Judges that reads invent nothing.
struct Invented;

/// Judges that reads repeat nothing.
struct Repeated;

/// Judges that what was read stays.
struct Kept;

/// Judges that a refused add has no effect.
struct Refused;

/// A final read and its elements.
struct Holding<'a> {
    read: &'a Read,
    elements: Bits,
}

/// Why a final read must contain an element.
enum Why<'a> {
    /// A node acknowledged it in this line.
    Acknowledged((u64, Node)),
    /// Another final read contains it.
    Held(&'a Read),
}

/// Gets an element, the node that it came from, a final read that has to return it, and why, if it does not.
type Visitor<'a> = dyn FnMut(Id, Node, &Read, Option<Why<'_>>) + 'a;

/// A checker of complete reads.
pub fn complete() -> Box<dyn Property> {
    Box::new(Complete)
}

/// A checker of elements that no client added.
pub fn invented() -> Box<dyn Property> {
    Box::new(Invented)
}

/// A checker of repeated elements.
pub fn repeated() -> Box<dyn Property> {
    Box::new(Repeated)
}

/// A checker of elements that were only seen in reads.
pub fn kept() -> Box<dyn Property> {
    Box::new(Kept)
}

/// A checker of elements whose adds were refused.
pub(crate) fn refused() -> Box<dyn Property> {
    Box::new(Refused)
}

impl Property for Refused {
    fn finish(self: Box<Self>, end: &Ending<'_>) -> Finding {
        let (elements, mut tally, mut exercised) = (&end.ledger.reads.elements, Tally::new(), 0);
        if !end.promises.contains_key("reads-omit-refused") {
            return Finding::of_safety(tally, 0);
        }
        for (id, line) in elements.refused() {
            let shown = elements.get(id).shown;
            exercised += u64::from(shown != NEVER || elements.sight(id).absent_ns.is_some());
            if shown != NEVER {
                tally.add(None, Rank::First, shown, || applied(id, line, end));
            }
        }
        Finding::of_safety(tally, exercised).or_unknown(unread("reads-omit-refused", &end.correct(), end))
    }
}

impl Property for Kept {
    fn finish(self: Box<Self>, end: &Ending<'_>) -> Finding {
        let (elements, mut tally, mut exercised) = (&end.ledger.reads.elements, Tally::new(), 0);
        if !end.promises.contains_key("reads-lose-nothing") {
            return Finding::of_safety(tally, 0);
        }
        let correct = end.correct();
        for read in correct.iter().filter_map(|node| end.ledger.reads.last.get(node)).filter(|read| !read.is_overtaken)
        {
            let found = read.found.elements();
            let is_due = |of: &Element| of.asked != NEVER && of.shown < read.asked && of.acknowledged >= read.asked;
            for (id, element) in elements.iter().filter(|(_, element)| is_due(element)) {
                exercised += 1;
                if !found.contains(id.at()) {
                    tally.add(None, Rank::First, element.shown, || vanished(id, read, end));
                }
            }
        }
        end.finding_of_liveness(tally, exercised)
    }
}

impl Property for Complete {
    fn finish(self: Box<Self>, end: &Ending<'_>) -> Finding {
        let correct = end.correct();
        let (elements, mut tally, mut exercised) = (&end.ledger.reads.elements, Tally::new(), 0);
        let reads = correct.iter().filter_map(|node| end.ledger.reads.last.get(node));
        let holdings: Vec<Holding<'_>> = reads.map(|read| Holding { read, elements: read.found.elements() }).collect();
        let others = binding_acknowledgements(end);
        // Visits each element that a final read has to return. `None`: it does.
        let visit = |each: &mut Visitor<'_>| {
            for (id, element) in elements.iter() {
                let first = Some((element.acknowledged, element.node)).filter(|(_, node)| end.binds(*node));
                let due = first.into_iter().chain(others.get(&id).copied()).min().unwrap_or((NEVER, element.node));
                let holder = holdings.iter().find(|holding| holding.elements.contains(id.at()));
                for Holding { read, elements } in holdings.iter().filter(|holding| !holding.read.is_overtaken) {
                    let is_known = due.0 < read.asked;
                    if !is_known && (holder.is_none() || element.asked.max(element.shown) >= read.asked) {
                        continue;
                    }
                    let why = match holder.filter(|_| !is_known) {
                        Some(holding) => Why::Held(holding.read),
                        None => Why::Acknowledged(due),
                    };
                    each(id, element.node, read, (!elements.contains(id.at())).then_some(why));
                }
            }
        };
        // By node: how many elements of other nodes its final read returns, and how many it lacks.
        let mut learned: BTreeMap<Node, (u64, u64)> = BTreeMap::new();
        visit(&mut |_, source, read, gap| {
            // A single node can only forget.
            exercised += u64::from(read.answer.node != source || end.group.len() == 1);
            if read.answer.node != source {
                let (returned, lacked) = learned.entry(read.answer.node).or_default();
                *if gap.is_some() { lacked } else { returned } += 1;
            }
        });
        let mut reported = BTreeSet::new();
        visit(&mut |id, source, read, gap| {
            let Some(why) = gap else { return };
            let node = read.answer.node;
            let cause = match learned.get(&node) {
                Some((0, lacked @ DEAF..)) if node != source => Some(deaf(node, *lacked, end)),
                _ => None,
            };
            let is_first = cause.is_none() || reported.insert(node);
            let rank = if is_first { Rank::First } else { Rank::Consequence };
            tally.add(Some(source), rank, id.at() as u64, || {
                let proof = missing(id, why, read, end);
                match cause {
                    Some(sentence) if is_first => Proof { sentence, ..proof },
                    consequence_of => Proof { consequence_of, ..proof },
                }
            });
        });
        let mut finding = end.finding_of_liveness(tally, exercised);
        finding = finding.or_unknown(unread("reads-complete", &correct, end));
        despite_lateness(finding, Object::Set, end)
    }
}

/// For elements that several nodes acknowledged: the first binding acknowledgement after that of the first node.
fn binding_acknowledgements(end: &Ending<'_>) -> BTreeMap<Id, (u64, Node)> {
    let mut lines = BTreeMap::new();
    let others = end.ledger.reads.elements.other_acknowledgements();
    for (id, node, line) in others.iter().filter(|(_, node, _)| end.binds(*node)) {
        lines.entry(*id).or_insert((*line, *node));
    }
    lines
}

impl Property for Invented {
    fn finish(self: Box<Self>, end: &Ending<'_>) -> Finding {
        let (elements, mut tally) = (&end.ledger.reads.elements, Tally::new());
        for (id, answer) in &elements.invented {
            tally.add(None, Rank::First, answer.at.index, || invented_element(*id, answer, elements, end));
        }
        let unknown = unread("reads-invent-nothing", &end.correct(), end);
        Finding::of_safety(tally, elements.seen).or_unknown(unknown)
    }
}

impl Property for Repeated {
    fn finish(self: Box<Self>, end: &Ending<'_>) -> Finding {
        let (elements, mut tally) = (&end.ledger.reads.elements, Tally::new());
        for (id, repetition) in &elements.repeated {
            let order = repetition.answer.at.index;
            tally.add(None, Rank::First, order, || repeats(*id, repetition, elements, end));
        }
        let unknown = unread("reads-repeat-nothing", &end.correct(), end);
        Finding::of_safety(tally, elements.seen).or_unknown(unknown)
    }
}

/// Why a promised property is unknown, if a correct node was never read.
pub fn unread(property: &str, correct: &[Node], end: &Ending<'_>) -> Option<String> {
    let promised = end.promises.contains_key(property);
    let is_read = |node| end.ledger.reads.last.get(node).is_some_and(|read| !read.is_overtaken);
    let unread = correct.iter().find(|node| !is_read(*node));
    let node = unread.filter(|_| promised)?;
    let name = end.name(*node);
    let has_adapter = end.ledger.guarantees.is_some();
    Some(if has_adapter && end.ledger.service.read_after_heal.get(node) == Some(&false) {
        format!("every final read of {name} failed (if only the leader serves reads, have the adapter forward them)")
    } else {
        format!("no client read {name} in the end")
    })
}

/// The problem of a node that knows only its clients' requests.
fn deaf(node: Node, lacked: u64, end: &Ending<'_>) -> String {
    let things = if end.ledger.reads.elements.is_set { "elements" } else { "messages" };
    let is_empty = end.ledger.reads.last.get(&node).is_some_and(|read| read.found == ReadValue::Elements(Vec::new()));
    let node = end.name(node);
    if is_empty {
        return format!("the final read of {node} is empty, but other nodes acknowledged {lacked} {things}");
    }
    format!(
        "{node} learned nothing from other nodes: its final read lacks all {lacked} {things} that they acknowledged"
    )
}

fn missing(id: Id, why: Why<'_>, read: &Read, end: &Ending<'_>) -> Proof {
    let elements = &end.ledger.reads.elements;
    let (name, node) = (elements.name(id), end.name(read.answer.node));
    let mut points = begins(id, elements);
    let (sentence, source) = match why {
        Why::Held(other) => {
            points.push(point(other, format!("{name} is there"), end));
            let holder = end.name(other.answer.node);
            (format!("the final read of {holder} holds {name}, but that of {node} does not"), elements.get(id).node)
        }
        Why::Acknowledged((line, by)) => {
            points.push(Point::find(OpRef::Line(line), format!("every node must return {name} from now on")));
            let by_name = end.name(by);
            (format!("{by_name} acknowledged {name}, but the final read of {node} lacks it"), by)
        }
    };
    points.push(point(read, format!("{name} is missing"), end));
    let nodes = vec![read.answer.node, source];
    Proof { sentence, points, nodes, messages: messages(id, elements), shape: "missing-in-read", consequence_of: None }
}

fn vanished(id: Id, read: &Read, end: &Ending<'_>) -> Proof {
    let elements = &end.ledger.reads.elements;
    let (name, node) = (elements.name(id), read.answer.node);
    let mut points = begins(id, elements);
    points.push(Point::find(OpRef::Line(elements.get(id).shown), format!("{name} is there")));
    points.push(point(read, format!("{name} is missing"), end));
    let sentence = format!("a read returned {name}, but the final read of {} lacks it", end.name(node));
    Proof {
        sentence,
        points,
        nodes: vec![node],
        messages: messages(id, elements),
        shape: "vanished",
        consequence_of: None,
    }
}

fn applied(id: Id, refusal: u64, end: &Ending<'_>) -> Proof {
    let elements = &end.ledger.reads.elements;
    let (name, Element { node, shown, .. }) = (elements.name(id), *elements.get(id));
    let mut facts = [(refusal, format!("so {name} must never be there")), (shown, format!("{name} is there"))];
    facts.sort();
    let mut points = begins(id, elements);
    points.extend(facts.map(|(line, fact)| Point::find(OpRef::Line(line), fact)));
    let sentence = format!("{} refused to add {name}, but a read returned it", end.name(node));
    Proof { sentence, points, nodes: vec![node], messages: Vec::new(), shape: "refused-but-read", consequence_of: None }
}

fn invented_element(id: Id, answer: &RecordedReply, elements: &Elements, end: &Ending<'_>) -> Proof {
    let (name, node) = (elements.name(id), end.name(answer.node));
    let asked = if elements.is_set { "added" } else { "asked to broadcast" };
    let asked = if elements.get(id).asked == NEVER { asked.to_owned() } else { format!("had {asked} by then") };
    let sentence = format!("{} of {node} holds {name}, which no client {asked}", which(answer, end));
    let points = vec![answered(answer, format!("{name} is there"), end)];
    Proof {
        sentence,
        points,
        nodes: vec![answer.node],
        messages: Vec::new(),
        shape: "invented-read",
        consequence_of: None,
    }
}

fn repeats(id: Id, repetition: &Repetition, elements: &Elements, end: &Ending<'_>) -> Proof {
    let Repetition { answer, times } = repetition;
    let (name, node) = (elements.name(id), end.name(answer.node));
    let times = if *times == 2 { "twice".to_owned() } else { format!("{times} times") };
    let sentence = format!("{} of {node} holds {name} {times}", which(answer, end));
    let mut points = begins(id, elements);
    points.push(answered(answer, format!("{name} is there {times}"), end));
    let nodes = vec![answer.node];
    Proof { sentence, points, nodes, messages: messages(id, elements), shape: "read-twice", consequence_of: None }
}

/// The line of the first request for an element, if any.
fn begins(id: Id, elements: &Elements) -> Vec<Point> {
    let asked = Some(elements.get(id).asked).filter(|asked| *asked != NEVER);
    let begins = |line| Point::find(OpRef::Line(line), format!("{} begins here", elements.name(id)));
    asked.map(begins).into_iter().collect()
}

/// An element as a message number, for the diagram.
fn messages(id: Id, elements: &Elements) -> Vec<u64> {
    elements.values.number(id).filter(|_| !elements.is_set).into_iter().collect()
}

fn which(answer: &RecordedReply, end: &Ending<'_>) -> &'static str {
    let last = end.ledger.reads.last.get(&answer.node);
    if last.is_some_and(|read| read.answer.at == answer.at) { "the final read" } else { "a read" }
}

fn point(read: &Read, fact: String, end: &Ending<'_>) -> Point {
    let what = match &read.found {
        ReadValue::Elements(list) => {
            let noun = if end.ledger.reads.elements.is_set { "element" } else { "message" };
            let count = list.len();
            format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
        }
        ReadValue::Number(number) => number.to_string(),
        ReadValue::Other(other) => other.clone(),
    };
    let what = format!("reads {}: {what}", end.name(read.answer.node));
    Point::known(read.answer.at, &client(read), what, fact)
}

/// A reply, not necessarily the last one of its node.
fn answered(answer: &RecordedReply, fact: String, end: &Ending<'_>) -> Point {
    match end.ledger.reads.last.get(&answer.node).filter(|read| read.answer.at == answer.at) {
        Some(read) => point(read, fact, end),
        None => {
            let what = format!("reads {}", end.name(answer.node));
            Point::known(answer.at, &format!("client {}", answer.client), what, fact)
        }
    }
}

/// The client that read it.
pub fn client(read: &Read) -> String {
    format!("client {}", read.answer.client)
}
