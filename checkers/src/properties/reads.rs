//! Reads: compares the content of each node with the acknowledged requests.
//!
//! A node that does not report its deliveries is judged by what it returns to reads. These are the broadcast and g-set
//! workloads of Maelstrom, and Jepsen's set-full checker (lost, never read, duplicated).
//!
//! - Complete: the final read of every correct node returns every element that a correct node acknowledged before the
//!   read began. It also returns every element in the final read of another correct node, if any read had returned the
//!   element by then: an add without a reply may take effect between two final reads. If acknowledgements promise
//!   durability, those of faulty nodes count too.
//! - Nothing invented: every read only returns elements that a client had added by then.
//! - Nothing repeated: no read returns an element twice.
//! - Nothing lost: a read that returns an element acknowledges it too. Few systems promise that, so it is only judged
//!   if one does.
//! - Nothing refused: no read returns an element whose every add was refused. This too is only judged if it is
//!   promised.
//!
//! Each correct node's final read is checked on its own: a message that one node lacks is lost to the clients of that
//! node, even if other nodes have it.
//!
//! All are checked at the end of the history. A node's last answered read is final unless a later one got no reply. An
//! acknowledgement is binding if it still counts at the end ([`HistoryEnd::acknowledgements_count`]); that of a faulty node may not.

use std::collections::{BTreeMap, BTreeSet};

use super::durability::{Object, despite_lateness};
use crate::ledger::answers::RecordedReply;
use crate::ledger::bits::Bits;
use crate::ledger::elements::{Element, Elements, Repetition};
use crate::ledger::messages::Id;
use crate::ledger::reads::{Read, ReadValue};
use crate::ledger::requests::NEVER;
use crate::op::Node;
use crate::proof::{CitedOp, OpRef, Proof};
use crate::property::{Finding, HistoryEnd, Property};
use crate::tally::{Tally, ViolationKind};

/// A node counts as isolated if its final read lacks all that other nodes acknowledged, and that is at least this many
/// elements.
const ISOLATED_MIN: u64 = 3;

/// Checks that final reads are complete.
struct ReadsComplete;

/// Checks that reads invent nothing.
struct ReadsInventNothing;

/// Checks that reads repeat nothing.
struct ReadsRepeatNothing;

/// Checks that an element which a read has returned is in the final reads.
struct ReadsLoseNothing;

/// Checks that a refused add has no effect.
struct ReadsOmitRefused;

/// The last read of a node, with its elements as a set.
struct LastRead<'a> {
    read: &'a Read,
    /// A bit set, indexed by an element's `id.at()`.
    elements: Bits,
}

/// Why a final read must contain an element.
enum Reason<'a> {
    /// A node acknowledged the element in this line.
    Acknowledged((u64, Node)),
    /// Another final read contains the element.
    InOtherRead(&'a Read),
}

/// An element that a final read has to return.
struct RequiredElement<'a> {
    id: Id,
    /// The node at which the element was added.
    source: Node,
    read: &'a Read,
    why: Reason<'a>,
    /// Whether the read contains the element.
    is_returned: bool,
}

/// Enumerates the elements that each final read has to return. There are too many pairs to store them.
struct RequiredElements<'a> {
    /// The last read of each correct node.
    reads: Vec<LastRead<'a>>,
    /// For elements that several nodes acknowledged: the line and node of the first later acknowledgement that is
    /// binding.
    later_acknowledgements: BTreeMap<Id, (u64, Node)>,
}

/// How many elements from other nodes a final read returns, and how many it lacks.
#[derive(Default)]
struct LearnedCounts {
    returned: u64,
    lacked: u64,
}

/// A checker of complete reads.
pub(crate) fn complete() -> Box<dyn Property> {
    Box::new(ReadsComplete)
}

/// A checker of elements that no client added.
pub(crate) fn invented() -> Box<dyn Property> {
    Box::new(ReadsInventNothing)
}

/// A checker of repeated elements.
pub(crate) fn repeated() -> Box<dyn Property> {
    Box::new(ReadsRepeatNothing)
}

/// A checker that elements which were read, but never acknowledged, are kept.
pub(crate) fn kept() -> Box<dyn Property> {
    Box::new(ReadsLoseNothing)
}

/// A checker of elements whose adds were refused.
pub(crate) fn refused() -> Box<dyn Property> {
    Box::new(ReadsOmitRefused)
}

impl Property for ReadsOmitRefused {
    fn finish(self: Box<Self>, end: &HistoryEnd<'_>) -> Finding {
        let elements = &end.ledger.reads.elements;
        let mut tally = Tally::new();
        let mut exercised = 0;
        if !end.promises.contains_key("reads-omit-refused") {
            return Finding::of_safety(tally, 0);
        }

        for (id, line) in elements.refused() {
            let first_read_line = elements.get(id).shown;
            // A refusal is tested once any read has returned the element or lacked it.
            if first_read_line != NEVER || elements.latest_reads(id).absent_ns.is_some() {
                exercised += 1;
            }
            if first_read_line != NEVER {
                tally.add(None, ViolationKind::Independent, first_read_line, || refused_proof(id, line, end));
            }
        }
        Finding::of_safety(tally, exercised).unknown_if_held(missing_final_read(
            "reads-omit-refused",
            &end.correct(),
            end,
        ))
    }
}

impl Property for ReadsLoseNothing {
    fn finish(self: Box<Self>, end: &HistoryEnd<'_>) -> Finding {
        let elements = &end.ledger.reads.elements;
        let mut tally = Tally::new();
        let mut exercised = 0;
        if !end.promises.contains_key("reads-lose-nothing") {
            return Finding::of_safety(tally, 0);
        }

        let correct = end.correct();
        for read in correct.iter().filter_map(|node| end.ledger.reads.last.get(node)).filter(|read| !read.is_overtaken)
        {
            let found = read.found.elements();
            // Take the elements that a client added and an earlier read returned (`shown` is that line), but that were
            // not acknowledged before this read. Invented and acknowledged elements have their own properties. `NEVER`
            // is greater than every line.
            let seen_but_unacknowledged = elements.iter().filter(|(_, element)| {
                element.asked != NEVER && element.shown < read.asked && element.acknowledged >= read.asked
            });
            for (id, element) in seen_but_unacknowledged {
                exercised += 1;
                if !found.contains(id.at()) {
                    tally.add(None, ViolationKind::Independent, element.shown, || vanished_proof(id, read, end));
                }
            }
        }
        // Unlike one of safety, this finding is inconclusive if the history was cut short or the host was too busy.
        end.finding_of_liveness(tally, exercised)
    }
}

impl Property for ReadsComplete {
    fn finish(self: Box<Self>, end: &HistoryEnd<'_>) -> Finding {
        let correct = end.correct();
        let requirements = RequiredElements::new(&correct, end);

        // First count what each node has learned from the others. Only that tests the property, unless `end.group` (the
        // serving members) is a single node, which can only forget.
        let mut exercised = 0;
        let mut from_others: BTreeMap<Node, LearnedCounts> = BTreeMap::new();
        requirements.visit(end, |required| {
            let node = required.read.answer.node;
            if node != required.source {
                exercised += 1;
                let counts = from_others.entry(node).or_default();
                if required.is_returned {
                    counts.returned += 1;
                } else {
                    counts.lacked += 1;
                }
            } else if end.group.len() == 1 {
                exercised += 1;
            }
        });

        let tally = report_missing(&requirements, &from_others, end);
        let finding = end.finding_of_liveness(tally, exercised).unknown_if_held(missing_final_read(
            "reads-complete",
            &correct,
            end,
        ));

        // A busy machine puts losses in doubt, except those of elements that were read once and have long been gone.
        despite_lateness(finding, Object::Set, end)
    }
}

/// Reports each element that a final read lacks. A node that has learned nothing from the others is one violation, and
/// all further elements that it lacks from them are consequences.
fn report_missing(
    requirements: &RequiredElements<'_>,
    from_others: &BTreeMap<Node, LearnedCounts>,
    end: &HistoryEnd<'_>,
) -> Tally<Proof> {
    let mut tally = Tally::new();
    let mut isolated_nodes = BTreeSet::new();
    requirements.visit(end, |RequiredElement { id, source, read, why, is_returned }| {
        if is_returned {
            return;
        }

        let node = read.answer.node;
        let isolation = match from_others.get(&node) {
            Some(&LearnedCounts { returned: 0, lacked }) if lacked >= ISOLATED_MIN && node != source => {
                Some(isolation_sentence(node, lacked, end))
            }
            _ => None,
        };
        let is_first = isolation.is_none() || isolated_nodes.insert(node);
        let rank = if is_first { ViolationKind::Independent } else { ViolationKind::Consequence };
        tally.add(Some(source), rank, id.at() as u64, || {
            let proof = missing_proof(id, why, read, end);
            match isolation {
                Some(sentence) if is_first => Proof { sentence, ..proof },
                consequence_of => Proof { consequence_of, ..proof },
            }
        });
    });
    tally
}

impl<'a> RequiredElements<'a> {
    fn new(correct: &[Node], end: &HistoryEnd<'a>) -> Self {
        let reads = correct.iter().filter_map(|node| end.ledger.reads.last.get(node));
        Self {
            reads: reads.map(|read| LastRead { read, elements: read.found.elements() }).collect(),
            later_acknowledgements: binding_acknowledgements(end),
        }
    }

    /// Calls `visitor` for each element and each final read that has to return it.
    fn visit(&self, end: &HistoryEnd<'_>, mut visitor: impl FnMut(RequiredElement<'a>)) {
        for (id, element) in end.ledger.reads.elements.iter() {
            let first_acknowledgement =
                end.acknowledgements_count(element.node).then_some((element.acknowledged, element.node));
            let earliest_binding =
                first_acknowledgement.into_iter().chain(self.later_acknowledgements.get(&id).copied()).min();
            // A read that is not final owes nothing, but still shows that its node had the element.
            let holder = self.reads.iter().find(|last| last.elements.contains(id.at()));

            for LastRead { read, elements } in self.reads.iter().filter(|last| !last.read.is_overtaken) {
                let why = if let Some((line, node)) = earliest_binding
                    && line < read.asked
                {
                    Reason::Acknowledged((line, node))
                } else if let Some(holder) = holder
                    && element.asked < read.asked
                    && element.shown < read.asked
                {
                    Reason::InOtherRead(holder.read)
                } else {
                    continue;
                };
                visitor(RequiredElement {
                    id,
                    source: element.node,
                    read,
                    why,
                    is_returned: elements.contains(id.at()),
                });
            }
        }
    }
}

/// For elements that several nodes acknowledged: the first binding acknowledgement after that of the first node.
fn binding_acknowledgements(end: &HistoryEnd<'_>) -> BTreeMap<Id, (u64, Node)> {
    let mut lines = BTreeMap::new();
    let others = end.ledger.reads.elements.other_acknowledgements();
    for (id, node, line) in others.iter().filter(|(_, node, _)| end.acknowledgements_count(*node)) {
        lines.entry(*id).or_insert((*line, *node));
    }
    lines
}

impl Property for ReadsInventNothing {
    fn finish(self: Box<Self>, end: &HistoryEnd<'_>) -> Finding {
        let elements = &end.ledger.reads.elements;
        let mut tally = Tally::new();
        for (id, answer) in &elements.invented {
            tally.add(None, ViolationKind::Independent, answer.at.index, || invented_proof(*id, answer, elements, end));
        }
        let unknown = missing_final_read("reads-invent-nothing", &end.correct(), end);
        // Each element in each reply exercises the property; `seen` is their total.
        Finding::of_safety(tally, elements.seen).unknown_if_held(unknown)
    }
}

impl Property for ReadsRepeatNothing {
    fn finish(self: Box<Self>, end: &HistoryEnd<'_>) -> Finding {
        let elements = &end.ledger.reads.elements;
        let mut tally = Tally::new();
        for (id, repetition) in &elements.repeated {
            let order = repetition.answer.at.index;
            tally.add(None, ViolationKind::Independent, order, || repeated_proof(*id, repetition, elements, end));
        }
        let unknown = missing_final_read("reads-repeat-nothing", &end.correct(), end);
        Finding::of_safety(tally, elements.seen).unknown_if_held(unknown)
    }
}

/// Why a promised property is unknown, if a correct node was never read.
pub(crate) fn missing_final_read(property: &str, correct: &[Node], end: &HistoryEnd<'_>) -> Option<String> {
    if !end.promises.contains_key(property) {
        return None;
    }
    let node = correct.iter().find(|node| end.ledger.reads.last.get(node).is_none_or(|read| read.is_overtaken))?;
    let name = end.name(*node);

    // A real system is reached through an adapter, which the user can change to make such reads succeed.
    let is_real_system = end.ledger.guarantees.is_some();
    let all_reads_failed = end.ledger.service.read_after_heal.get(node) == Some(&false);
    Some(if is_real_system && all_reads_failed {
        format!("every final read of {name} failed (if only the leader serves reads, have the adapter forward them)")
    } else {
        format!("no client read {name} in the end")
    })
}

/// States that a node has none of the `lacked` elements that other nodes acknowledged.
fn isolation_sentence(node: Node, lacked: u64, end: &HistoryEnd<'_>) -> String {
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

/// Explains that a final read lacks an element.
fn missing_proof(id: Id, why: Reason<'_>, read: &Read, end: &HistoryEnd<'_>) -> Proof {
    let elements = &end.ledger.reads.elements;
    let name = elements.name(id);
    let node = end.name(read.answer.node);

    let mut cited_ops = cite_request(id, elements);
    let (sentence, source) = match why {
        Reason::InOtherRead(other) => {
            cited_ops.push(cite_last_read(other, format!("{name} is there"), end));
            let holder = end.name(other.answer.node);
            (format!("the final read of {holder} holds {name}, but that of {node} does not"), elements.get(id).node)
        }
        Reason::Acknowledged((line, by)) => {
            cited_ops.push(CitedOp::find(OpRef::Line(line), format!("every node must return {name} from now on")));
            let by_name = end.name(by);
            (format!("{by_name} acknowledged {name}, but the final read of {node} lacks it"), by)
        }
    };
    cited_ops.push(cite_last_read(read, format!("{name} is missing"), end));

    let nodes = vec![read.answer.node, source];
    Proof {
        sentence,
        cited_ops,
        nodes,
        messages: messages(id, elements),
        shape: "missing-in-read",
        consequence_of: None,
    }
}

/// Explains that a final read lacks an element which an earlier read returned.
fn vanished_proof(id: Id, read: &Read, end: &HistoryEnd<'_>) -> Proof {
    let elements = &end.ledger.reads.elements;
    let name = elements.name(id);
    let node = read.answer.node;
    let mut cited_ops = cite_request(id, elements);
    cited_ops.push(CitedOp::find(OpRef::Line(elements.get(id).shown), format!("{name} is there")));
    cited_ops.push(cite_last_read(read, format!("{name} is missing"), end));
    let sentence = format!("a read returned {name}, but the final read of {} lacks it", end.name(node));
    Proof {
        sentence,
        cited_ops,
        nodes: vec![node],
        messages: messages(id, elements),
        shape: "vanished",
        consequence_of: None,
    }
}

/// Explains that a read returned an element, though its add was refused in line `refusal`.
fn refused_proof(id: Id, refusal: u64, end: &HistoryEnd<'_>) -> Proof {
    let elements = &end.ledger.reads.elements;
    let name = elements.name(id);
    let Element { node, shown, .. } = *elements.get(id);

    // The read may have come before the refusal.
    let mut facts = [(refusal, format!("so {name} must never be there")), (shown, format!("{name} is there"))];
    facts.sort();
    let mut cited_ops = cite_request(id, elements);
    cited_ops.extend(facts.map(|(line, fact)| CitedOp::find(OpRef::Line(line), fact)));
    let sentence = format!("{} refused to add {name}, but a read returned it", end.name(node));
    Proof {
        sentence,
        cited_ops,
        nodes: vec![node],
        messages: Vec::new(),
        shape: "refused-but-read",
        consequence_of: None,
    }
}

/// Explains that a read returned an element which no client had added.
fn invented_proof(id: Id, answer: &RecordedReply, elements: &Elements, end: &HistoryEnd<'_>) -> Proof {
    let name = elements.name(id);
    let node = end.name(answer.node);
    let asked = if elements.is_set { "added" } else { "asked to broadcast" };
    let asked = if elements.get(id).asked == NEVER { asked.to_owned() } else { format!("had {asked} by then") };
    let sentence = format!("{} of {node} holds {name}, which no client {asked}", describe_read(answer, end));
    let cited_ops = vec![cite_reply(answer, format!("{name} is there"), end)];
    Proof {
        sentence,
        cited_ops,
        nodes: vec![answer.node],
        messages: Vec::new(),
        shape: "invented-read",
        consequence_of: None,
    }
}

/// Explains that a read returned an element more than once.
fn repeated_proof(id: Id, repetition: &Repetition, elements: &Elements, end: &HistoryEnd<'_>) -> Proof {
    let Repetition { answer, times } = repetition;
    let name = elements.name(id);
    let node = end.name(answer.node);
    let times = if *times == 2 { "twice".to_owned() } else { format!("{times} times") };
    let sentence = format!("{} of {node} holds {name} {times}", describe_read(answer, end));
    let mut cited_ops = cite_request(id, elements);
    cited_ops.push(cite_reply(answer, format!("{name} is there {times}"), end));
    let nodes = vec![answer.node];
    Proof { sentence, cited_ops, nodes, messages: messages(id, elements), shape: "read-twice", consequence_of: None }
}

/// The line of the first request for an element, if any.
fn cite_request(id: Id, elements: &Elements) -> Vec<CitedOp> {
    match elements.get(id).asked {
        NEVER => Vec::new(),
        line => vec![CitedOp::find(OpRef::Line(line), format!("{} begins here", elements.name(id)))],
    }
}

/// An element as a message number, for the diagram.
fn messages(id: Id, elements: &Elements) -> Vec<u64> {
    if elements.is_set { Vec::new() } else { Vec::from_iter(elements.values.number(id)) }
}

fn describe_read(answer: &RecordedReply, end: &HistoryEnd<'_>) -> &'static str {
    let last = end.ledger.reads.last.get(&answer.node);
    if last.is_some_and(|read| read.answer.at == answer.at) { "the final read" } else { "a read" }
}

/// A node's last read as an op of a witness, with the size of its result.
fn cite_last_read(read: &Read, fact: String, end: &HistoryEnd<'_>) -> CitedOp {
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
    CitedOp::known(read.answer.at, &client(read), what, fact)
}

/// Any reply to a read as an op of a witness. Only the last one of each node has its result recorded.
fn cite_reply(answer: &RecordedReply, fact: String, end: &HistoryEnd<'_>) -> CitedOp {
    match end.ledger.reads.last.get(&answer.node).filter(|read| read.answer.at == answer.at) {
        Some(read) => cite_last_read(read, fact, end),
        None => {
            let what = format!("reads {}", end.name(answer.node));
            CitedOp::known(answer.at, &format!("client {}", answer.client), what, fact)
        }
    }
}

/// Names the client of a read.
pub(crate) fn client(read: &Read) -> String {
    format!("client {}", read.answer.client)
}
