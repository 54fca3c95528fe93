//! From what happened to rows, arrows and spans.

use std::collections::BTreeSet;

use temblor_checkers::verdict::Witness;

use super::super::faults::FaultSpan;
use super::super::{Arrow, Cluster, Diagram, Fate, Lasts, Mark, Row, Sort, Span};
use super::acts::{Act, ActKind, Acts};
use super::messages::DrawnMessage;
use crate::host::sort::SortCold;
use crate::host::text::listed;

/// An answer leaves so soon, ns.
const SOON_NS: u64 = 1_000_000;

/// The source of a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Origin {
    /// An act, as a position in [`Acts::all`].
    Act(usize),
    /// A message that arrives without being followed by an act, or is lost, as a position in the choice.
    Sent(usize),
    Begin(usize),
    End(usize),
    /// What is missing in the end.
    Close,
}

/// A row in its place.
struct Entry {
    origin: Origin,
    /// The time, and the order of what happened at the same time.
    place: (u64, u8, u64),
    /// The nodes with something to see.
    nodes: Vec<usize>,
    row: Row,
}

/// The rows of a run, with its messages and faults.
pub fn diagram(acts: &Acts, sent: &[DrawnMessage], lost: Option<&Witness>) -> Diagram {
    let mut entries = Vec::new();
    add_acts(acts, sent, &mut entries);
    add_messages(sent, &mut entries);
    add_faults(acts, &mut entries);
    entries.extend(close(acts, lost));
    entries.sort_cold_by_key(|entry| entry.place);
    let arrows = sent.iter().enumerate().filter_map(|(at, _)| arrow(acts, sent, at, &entries)).collect();
    let spans = spans(acts, &entries);
    let lanes = acts.nodes.iter().enumerate().map(|(at, name)| acts.payments.role(at, name)).collect();
    let rows = entries.into_iter().map(|entry| entry.row).collect();
    let cluster = Cluster { roles: acts.roster.roles(0..acts.nodes.len()), ..Cluster::default() };
    Diagram { lanes, rows, arrows, spans, cluster, ..Diagram::default() }
}

fn add_acts(acts: &Acts, sent: &[DrawnMessage], entries: &mut Vec<Entry>) {
    let mut latest = vec![0; acts.nodes.len()];
    let mut rank = (0, 0);
    for (at, act) in acts.all.iter().enumerate() {
        let cause = sent.iter().find(|sent| sent.act == Some(at));
        let Some(note) = note(acts, at, cause, sent) else { continue };
        // A node reports what it did a little later than the message arrived.
        let begun = cause.and_then(|cause| cause.frame.arrived).unwrap_or(act.time);
        let time = begun.max(latest[act.node]);
        latest[act.node] = time;
        // Simultaneous events after a crash stay behind it.
        let own = if matches!(act.what, ActKind::Crashes(_)) { 2 } else { 0 };
        rank = if time == rank.0 { (time, own.max(rank.1)) } else { (time, own) };
        let mark = Mark { lane: act.node, sort: act.what.sort(), label: act.what.label() };
        let row = Row { time, marks: vec![mark], note, ..Row::default() };
        entries.push(Entry { origin: Origin::Act(at), place: (time, rank.1, act.index), nodes: vec![act.node], row });
    }
}

/// What the row of an act says; `None` for a request that was answered at once, whose reply says it all.
fn note(acts: &Acts, at: usize, cause: Option<&DrawnMessage>, sent: &[DrawnMessage]) -> Option<String> {
    let act = &acts.all[at];
    let more = &act.more;
    let own = match &act.what {
        ActKind::Asked(_) if replied_at_once(acts, at, sent) => return None,
        ActKind::Replied(_, alone) if asked_for(acts, at).is_none_or(|asked| replied_at_once(acts, asked, sent)) => {
            alone.clone() + more
        }
        what => what.note(&acts.nodes[act.node]) + more,
    };
    let quorum = cause.filter(|_| matches!(act.what, ActKind::Replied(..))).map(|cause| quorum(acts, cause, sent));
    if let Some(quorum) = quorum.filter(|quorum| !quorum.is_empty()) {
        return Some(format!("{quorum} are a quorum: {own}"));
    }
    Some(match cause.map(|cause| cause.note.as_str()).unwrap_or_default() {
        "" => own,
        more if more.starts_with(',') => format!("{own}{more}"),
        before if before.ends_with('"') => format!("{before} {own}"),
        before => format!("{before}; {own}"),
    })
}

/// The nodes whose answers a reply needed, if it needed some; `n1 and n2`.
fn quorum(acts: &Acts, cause: &DrawnMessage, sent: &[DrawnMessage]) -> String {
    let step = cause.frame.key.split('/').next();
    if !matches!(step, Some("have" | "stored")) {
        return String::new();
    }
    let answered = sent.iter().filter(|sent| {
        (&sent.frame.key, sent.frame.to) == (&cause.frame.key, cause.frame.to)
            && sent.frame.arrived.is_some_and(|time| Some(time) <= cause.frame.arrived)
    });
    let nodes: BTreeSet<usize> = answered.map(|sent| sent.frame.from).chain([cause.frame.to]).collect();
    let names = listed(nodes.iter().map(|node| acts.nodes[*node].as_str()));
    names.rsplit_once(", ").map_or(names.clone(), |(others, last)| format!("{others} and {last}"))
}

/// The request that a reply belongs to.
fn asked_for(acts: &Acts, reply: usize) -> Option<usize> {
    let here =
        |at: &usize| acts.all[*at].node == acts.all[reply].node && matches!(acts.all[*at].what, ActKind::Asked(_));
    (0..reply).rev().find(here)
}

/// Whether nothing is drawn between a request and its reply.
fn replied_at_once(acts: &Acts, asked: usize, sent: &[DrawnMessage]) -> bool {
    let Act { node, time: from, .. } = acts.all[asked];
    let later = acts.all[asked + 1..].iter().find(|act| act.node == node && matches!(act.what, ActKind::Replied(..)));
    let Some(to) = later.map(|act| act.time) else { return false };
    from == to
        || !sent.iter().any(|sent| {
            let time = if sent.frame.to == node { sent.frame.arrived } else { Some(sent.frame.sent) };
            (sent.frame.to == node || sent.frame.from == node) && time.is_some_and(|time| from <= time && time <= to)
        })
}

fn add_messages(sent: &[DrawnMessage], entries: &mut Vec<Entry>) {
    for (at, DrawnMessage { frame, note, .. }) in sent.iter().enumerate().filter(|(_, sent)| sent.act.is_none()) {
        let (place, nodes) = match frame.arrived {
            Some(time) => ((time, 0, 0), vec![frame.to]),
            None => ((frame.sent, 1, at as u64), Vec::new()),
        };
        let row = Row { time: place.0, note: note.clone(), ..Row::default() };
        entries.push(Entry { origin: Origin::Sent(at), place, nodes, row });
    }
}

fn add_faults(acts: &Acts, entries: &mut Vec<Entry>) {
    let last = entries.iter().map(|entry| entry.place.0).max().unwrap_or(0);
    let shown = acts
        .faults
        .all()
        .iter()
        .enumerate()
        .filter(|(_, fault)| fault.node.is_none() || fault.pauses() || fault.label().is_some());
    for (at, fault) in shown.filter(|(_, fault)| fault.f != "bites" && fault.began.1 <= last) {
        let (begins, ends) = words(fault, &acts.nodes);
        let mut add = |origin, (index, time): (u64, u64), note: String| {
            let row = Row { time, note, ..Row::default() };
            entries.push(Entry { origin, place: (time, 0, index), nodes: Vec::new(), row });
        };
        add(Origin::Begin(at), fault.began, begins);
        if let Some(ended) = fault.ended.filter(|(_, time)| *time <= last && !fault.is_change) {
            add(Origin::End(at), ended, ends.to_owned());
        }
    }
}

/// What a fault does, and its end.
fn words(fault: &FaultSpan, nodes: &[String]) -> (String, &'static str) {
    if let Some(effect) = fault.effect(nodes) {
        return (effect, "it runs again");
    }
    let place = fault.place(nodes, &[]) + &fault.aim();
    match (fault.f.as_str(), fault.mode.as_str()) {
        ("partition", "hold") => (format!("messages are held back: {place}"), "and arrive now"),
        ("partition", _) => (format!("a partition cuts {place}"), "the partition ends"),
        ("loss", _) => (format!("messages are lost: {place}"), "the loss ends"),
        ("delay", _) => (format!("messages are late: {place}"), "the delay ends"),
        ("duplicate", _) => (format!("messages arrive twice: {place}"), "no more duplicates"),
        ("stutter", _) => (format!("{} stutters: many short pauses", nodes[fault.node.unwrap_or(0)]), "that ends"),
        _ if fault.ends_with_node => (format!("{} is paused", nodes[fault.node.unwrap_or(0)]), "that ends the pause"),
        _ if fault.pauses() => (format!("{} is paused", nodes[fault.node.unwrap_or(0)]), "it continues"),
        (name, _) => (format!("{name}: {place}"), "that ends"),
    }
}

/// The last row: which nodes lack a message that they should have delivered.
fn close(acts: &Acts, lost: Option<&Witness>) -> Option<Entry> {
    let (index, time) = acts.drained?;
    let has = |node: usize, message: u64| acts.is_at(node, &ActKind::Delivers(message));
    let up: Vec<usize> = (0..acts.nodes.len()).filter(|node| acts.is_up(*node) && acts.is_receiver(*node)).collect();
    let witnessed = lost.filter(|witness| witness.steps.iter().any(|step| step.index == index));
    let witnessed = witnessed.and_then(|witness| witness.messages.first().copied());
    let delivered = acts.all.iter().filter_map(|act| match act.what {
        ActKind::Delivers(message) => Some(message),
        _ => None,
    });
    let is_missing = |message: &u64| up.iter().any(|node| !has(*node, *message));
    let message = witnessed.into_iter().chain(delivered).find(is_missing)?;
    let sort = |node: usize| if has(node, message) { Sort::Has } else { Sort::Lacks };
    let marks = up.iter().map(|node| Mark { lane: *node, sort: sort(*node), label: String::new() }).collect();
    let missing = up.iter().filter(|node| !has(**node, message)).map(|node| acts.nodes[*node].as_str());
    let note = format!("in the end, m{message} is missing at {}", listed(missing));
    let row = Row { time, marks, note, wrong: true, step: None };
    Some(Entry { origin: Origin::Close, place: (time, 3, index), nodes: up, row })
}

/// The arrow of a message. It stays in the row where the message arrives, unless that is late, or its sender has broadcast it and done
/// something else meanwhile.
fn arrow(acts: &Acts, all: &[DrawnMessage], at: usize, entries: &[Entry]) -> Option<Arrow> {
    let DrawnMessage { frame, act, carries, .. } = &all[at];
    let origin = act.map_or(Origin::Sent(at), Origin::Act);
    let end = entries.iter().position(|entry| entry.origin == origin)?;
    let broadcasts = |entry: &Entry| {
        let Origin::Act(at) = entry.origin else { return false };
        carries.is_some_and(|message| acts.all[at].what == ActKind::Broadcasts(message)) && entry.nodes == [frame.from]
    };
    let at_sender = |entry: &Entry| entry.nodes.contains(&frame.from);
    let cause = entries[..end].iter().rposition(|entry| at_sender(entry) && entry.place.0 <= frame.sent);
    let begin = entries[..end].iter().rposition(broadcasts).filter(|begin| {
        // Copies that were sent again later begin later.
        entries[begin + 1..end].iter().filter(|entry| at_sender(entry)).all(|entry| entry.place.0 >= frame.sent)
    });
    let busy = |entry: &Entry| at_sender(entry) && entry.place.0 > frame.sent;
    let late = matches!(frame.fate.as_str(), "delayed" | "held");
    let is_prompt = |begin: &usize| frame.sent.saturating_sub(entries[*begin].place.0) <= SOON_NS;
    let left = if late { begin.or(cause) } else { begin.filter(is_prompt) };
    let from = left.filter(|begin| late || entries[*begin..end].iter().any(busy)).unwrap_or(end);
    let fate = if frame.arrived.is_some() { Fate::Arrived } else { Fate::Lost };
    let carries = carries.map_or(String::new(), |message| format!("m{message}"));
    Some(Arrow { from: (frame.from, from), to: (frame.to, end), fate, carries, why: String::new() })
}

fn spans(acts: &Acts, entries: &[Entry]) -> Vec<Span> {
    let find = |origin: Origin| entries.iter().position(|entry| entry.origin == origin);
    let mut spans = Vec::new();
    for (row, entry) in entries.iter().enumerate() {
        match entry.origin {
            Origin::Begin(at) if acts.faults.all()[at].label().is_none() => {
                let node = acts.faults.all()[at].node;
                let lasts = node.map_or(Lasts::Links, Lasts::Paused);
                spans.push(Span { lasts, from: row, to: find(Origin::End(at)) });
            }
            Origin::Act(at) if matches!(acts.all[at].what, ActKind::Crashes(_)) => {
                let node = acts.all[at].node;
                let again = |later: &usize| acts.all[*later].node == node && acts.all[*later].what == ActKind::Recovers;
                let to = (at..acts.all.len()).find(again).and_then(|later| find(Origin::Act(later)));
                spans.push(Span { lasts: Lasts::Down(node), from: row, to });
            }
            _ => {}
        }
    }
    spans
}
