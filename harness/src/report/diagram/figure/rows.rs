//! Lays out the space-time diagram of a whole short run, with a lane for each node.
//!
//! Each [`Act`] of a node or client, such as a delivery or a reply, gets a row, as do the beginnings and ends of
//! faults. Each chosen message becomes an arrow, which ends at the act that it caused, or else in a row of its own. A
//! [`Span`] covers the rows during which a fault lasts or a node is down.

use std::collections::BTreeSet;

use temblor_checkers::verdict::Witness;

use super::super::faults::FaultSpan;
use super::super::{Arrow, Diagram, Fate, Mark, MarkKind, Row, Span, SpanKind};
use super::acts::{Act, ActKind, Acts};
use super::messages::DrawnMessage;
use crate::host::text::listed;

/// A message that leaves within this time after a broadcast was sent by that broadcast, in ns.
const SOON_NS: u64 = 1_000_000;

/// The source of a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RowSource {
    /// An act, as a position in [`Acts::all`].
    Act(usize),
    /// A message that is lost or causes no act, as a position among the chosen messages.
    Message(usize),
    /// The beginning of the fault at this position.
    Begin(usize),
    /// The end of the fault at this position.
    End(usize),
    /// What is missing in the end.
    Final,
}

/// The order of rows that have the same time.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum TieBreak {
    Event,
    Loss,
    Crash,
    Final,
}

/// A row, with what is needed to sort it and to attach arrows.
struct RowEntry {
    source: RowSource,
    /// Orders the rows of equal time. The number is usually a line of the history.
    order: (TieBreak, u64),
    /// The nodes at which something happens in this row.
    nodes: Vec<usize>,
    row: Row,
}

/// The diagram of a run with the chosen messages. `violation` is the witness of a violated property, if there is one.
pub(super) fn diagram(acts: &Acts, messages: &[DrawnMessage], violation: Option<&Witness>) -> Diagram {
    let mut entries = Vec::new();
    add_acts(acts, messages, &mut entries);
    add_messages(messages, &mut entries);
    add_faults(acts, &mut entries);
    entries.extend(closing_row(acts, violation));

    entries.sort_by_key(|entry| (entry.row.time, entry.order));

    let arrows = (0..messages.len()).filter_map(|at| arrow(acts, messages, at, &entries)).collect();
    let spans = spans(acts, &entries);
    // A lane's title is its node's name. The payment workload appends `service` or `shop`.
    let lanes = acts.nodes.iter().enumerate().map(|(at, name)| acts.payments.lane_title(at, name)).collect();
    let rows = entries.into_iter().map(|entry| entry.row).collect();
    let roles = acts.roster.roles(0..acts.nodes.len());
    Diagram { lanes, rows, arrows, spans, roles, ..Diagram::default() }
}

fn add_acts(acts: &Acts, messages: &[DrawnMessage], entries: &mut Vec<RowEntry>) {
    let mut latest_ns_by_node = vec![0; acts.nodes.len()];
    let mut previous_time = 0;
    let mut tie_break = TieBreak::Event;
    for (at, act) in acts.all.iter().enumerate() {
        let cause = messages.iter().find(|message| message.act == Some(at));
        let Some(note) = note(acts, at, cause, messages) else { continue };
        // A node reports an act a little after its cause arrived. Use the arrival, but keep the node's acts in order.
        let begun = cause.and_then(|cause| cause.frame.arrived).unwrap_or(act.time);
        let time = begun.max(latest_ns_by_node[act.node]);
        latest_ns_by_node[act.node] = time;
        // Simultaneous events after a crash stay behind it.
        if matches!(act.what, ActKind::Crashes(_)) {
            tie_break = TieBreak::Crash;
        } else if time != previous_time {
            tie_break = TieBreak::Event;
        }
        previous_time = time;

        let mark = Mark { lane: act.node, kind: act.what.mark_kind(), label: act.what.label() };
        let row = Row { time, marks: vec![mark], note, ..Row::default() };
        entries.push(RowEntry {
            source: RowSource::Act(at),
            order: (tie_break, act.index),
            nodes: vec![act.node],
            row,
        });
    }
}

/// What the row of an act says; `None` for a request that was answered at once, whose reply says it all.
fn note(acts: &Acts, at: usize, cause: Option<&DrawnMessage>, messages: &[DrawnMessage]) -> Option<String> {
    let act = &acts.all[at];
    let suffix = &act.note_suffix;
    // A reply has two texts. `alone` is the one for when its request has no row.
    let act_note = match &act.what {
        ActKind::Requested(_) if replied_at_once(acts, at, messages) => return None,
        ActKind::Replied(_, alone)
            if request_of(acts, at).is_none_or(|request| replied_at_once(acts, request, messages)) =>
        {
            alone.clone() + suffix
        }
        what => what.note(&acts.nodes[act.node]) + suffix,
    };
    let Some(cause) = cause else { return Some(act_note) };

    if matches!(act.what, ActKind::Replied(..)) {
        let quorum = quorum(acts, cause, messages);
        if !quorum.is_empty() {
            return Some(format!("{quorum} are a quorum: {act_note}"));
        }
    }

    // The caption of the cause is a clause to append, a quotation, or a statement of its own.
    Some(match cause.note.as_str() {
        "" => act_note,
        more if more.starts_with(',') => format!("{act_note}{more}"),
        before if before.ends_with('"') => format!("{before} {act_note}"),
        before => format!("{before}; {act_note}"),
    })
}

/// The nodes whose answers a reply needed, if it needed some; `n1 and n2`.
fn quorum(acts: &Acts, cause: &DrawnMessage, messages: &[DrawnMessage]) -> String {
    // A frame's key begins with its message type, as in `vote/3`. Only the answers of a register's replicas, to a
    // query (`have`) or to a write (`stored`), form a quorum.
    let message_type = cause.frame.key.split('/').next();
    if !matches!(message_type, Some("have" | "stored")) {
        return String::new();
    }

    let answered = messages.iter().filter(|message| {
        (&message.frame.key, message.frame.to) == (&cause.frame.key, cause.frame.to)
            && message.frame.arrived.is_some_and(|time| Some(time) <= cause.frame.arrived)
    });
    let nodes: BTreeSet<usize> = answered.map(|message| message.frame.from).chain([cause.frame.to]).collect();
    let names = listed(nodes.iter().map(|node| acts.nodes[*node].as_str()));
    names.rsplit_once(", ").map_or(names.clone(), |(others, last)| format!("{others} and {last}"))
}

/// The request that a reply belongs to.
fn request_of(acts: &Acts, reply: usize) -> Option<usize> {
    acts.all[..reply]
        .iter()
        .rposition(|act| act.node == acts.all[reply].node && matches!(act.what, ActKind::Requested(_)))
}

/// Whether nothing is drawn between a request and its reply.
fn replied_at_once(acts: &Acts, request: usize, messages: &[DrawnMessage]) -> bool {
    let Act { node, time: from, .. } = acts.all[request];
    let later = acts.all[request + 1..].iter().find(|act| act.node == node && matches!(act.what, ActKind::Replied(..)));
    let Some(to) = later.map(|act| act.time) else { return false };

    from == to
        || !messages.iter().any(|DrawnMessage { frame, .. }| {
            let time = if frame.to == node { frame.arrived } else { Some(frame.sent) };
            (frame.to == node || frame.from == node) && time.is_some_and(|time| from <= time && time <= to)
        })
}

/// Adds a row for each message that caused no act.
fn add_messages(messages: &[DrawnMessage], entries: &mut Vec<RowEntry>) {
    for (at, DrawnMessage { frame, note, .. }) in
        messages.iter().enumerate().filter(|(_, message)| message.act.is_none())
    {
        let (order, nodes) = match frame.arrived {
            Some(_) => ((TieBreak::Event, 0), vec![frame.to]),
            None => ((TieBreak::Loss, at as u64), Vec::new()),
        };
        let row = Row { time: frame.arrived.unwrap_or(frame.sent), note: note.clone(), ..Row::default() };
        entries.push(RowEntry { source: RowSource::Message(at), order, nodes, row });
    }
}

/// Adds the beginnings and ends of faults, up to the last row so far.
fn add_faults(acts: &Acts, entries: &mut Vec<RowEntry>) {
    let last = entries.iter().map(|entry| entry.row.time).max().unwrap_or(0);
    for (at, fault) in acts.faults.all().iter().enumerate() {
        if !needs_rows(fault) || fault.begin_ns() > last {
            continue;
        }

        let (begin_note, end_note) = fault_notes(fault, &acts.nodes);
        entries.push(fault_entry(RowSource::Begin(at), fault.began, begin_note));
        // A change of members or versions is permanent, so it has no end to show.
        if !fault.changes_cluster
            && let Some(ended) = fault.ended.filter(|(_, time)| *time <= last)
        {
            entries.push(fault_entry(RowSource::End(at), ended, end_note.to_owned()));
        }
    }
}

/// Whether a fault gets rows: link faults, pauses, and those with a label, which hit one process or change members or
/// versions. A kill shows as a crash, and `bites`, a list of rules for single frames, shows in the arrows.
fn needs_rows(fault: &FaultSpan) -> bool {
    fault.f != "bites" && (fault.node.is_none() || fault.pauses() || fault.mark_label().is_some())
}

fn fault_entry(source: RowSource, (index, time): (u64, u64), note: String) -> RowEntry {
    RowEntry { source, order: (TieBreak::Event, index), nodes: Vec::new(), row: Row { time, note, ..Row::default() } }
}

/// The notes for the beginning and the end of a fault.
fn fault_notes(fault: &FaultSpan, nodes: &[String]) -> (String, &'static str) {
    // Faults of one process, and changes of members or versions, have their own text: `n2 leaves the cluster`.
    if let Some(effect) = fault.begin_clause(nodes) {
        return (effect, "it runs again");
    }

    // The links, and any groups of nodes that the fault was restricted to: `n1 | n2, between db and dcs`. With `&[]`,
    // no node's links are listed first.
    let place = fault.place(nodes, &[]) + &fault.aim_suffix();
    match (fault.f.as_str(), fault.mode.as_str()) {
        ("partition", "hold") => (format!("messages are held back: {place}"), "and arrive now"),
        ("partition", _) => (format!("a partition cuts {place}"), "the partition ends"),
        ("loss", _) => (format!("messages are lost: {place}"), "the loss ends"),
        ("delay", _) => (format!("messages are late: {place}"), "the delay ends"),
        ("duplicate", _) => (format!("messages arrive twice: {place}"), "no more duplicates"),
        ("stutter", _) => (format!("{} stutters: many short pauses", nodes[fault.node.unwrap_or(0)]), "that ends"),
        // A pause whose node exited instead of continuing.
        _ if fault.ends_with_node => (format!("{} is paused", nodes[fault.node.unwrap_or(0)]), "that ends the pause"),
        _ if fault.pauses() => (format!("{} is paused", nodes[fault.node.unwrap_or(0)]), "it continues"),
        (name, _) => (format!("{name}: {place}"), "that ends"),
    }
}

/// The last row: which nodes lack a message that they should have delivered.
fn closing_row(acts: &Acts, violation: Option<&Witness>) -> Option<RowEntry> {
    // Nothing is missing until the run has drained: the faults have healed, and the system has settled.
    let (index, time) = acts.drained?;
    let has = |node: usize, message: u64| acts.has_done(node, &ActKind::Delivers(message));
    let up: Vec<usize> = (0..acts.nodes.len()).filter(|node| acts.is_up(*node) && acts.is_receiver(*node)).collect();
    // Prefer the message of a violation that is about this moment, and then any that some node delivered.
    let witnessed = violation.filter(|witness| witness.steps.iter().any(|step| step.index == index));
    let witnessed = witnessed.and_then(|witness| witness.messages.first().copied());
    let delivered = acts.all.iter().filter_map(|act| match act.what {
        ActKind::Delivers(message) => Some(message),
        _ => None,
    });
    let message = witnessed.into_iter().chain(delivered).find(|message| up.iter().any(|node| !has(*node, *message)))?;

    let mark_kind = |node: usize| if has(node, message) { MarkKind::Has } else { MarkKind::Lacks };
    let marks = up.iter().map(|node| Mark { lane: *node, kind: mark_kind(*node), label: String::new() }).collect();
    let missing = up.iter().filter(|node| !has(**node, message)).map(|node| acts.nodes[*node].as_str());
    let note = format!("in the end, m{message} is missing at {}", listed(missing));
    let row = Row { time, marks, note, wrong: true, ..Row::default() };
    Some(RowEntry { source: RowSource::Final, order: (TieBreak::Final, index), nodes: up, row })
}

/// The arrow of the message at position `at`; `None` if the act that it caused has no row.
fn arrow(acts: &Acts, all: &[DrawnMessage], at: usize, entries: &[RowEntry]) -> Option<Arrow> {
    let DrawnMessage { frame, act, carries, .. } = &all[at];
    let source = act.map_or(RowSource::Message(at), RowSource::Act);
    let end = entries.iter().position(|entry| entry.source == source)?;
    let from = departure_row(acts, &all[at], &entries[..end]).unwrap_or(end);

    let fate = if frame.arrived.is_some() { Fate::Arrived } else { Fate::Lost };
    let carries = carries.map_or(String::new(), |message| format!("m{message}"));
    Some(Arrow { from: (frame.from, from), to: (frame.to, end), fate, carries, why: String::new() })
}

/// The row among the `earlier` ones in which an arrow begins; `None` if it stays in the row where it arrives.
fn departure_row(acts: &Acts, message: &DrawnMessage, earlier: &[RowEntry]) -> Option<usize> {
    let frame = &message.frame;
    let at_sender = |entry: &RowEntry| entry.nodes.contains(&frame.from);

    // The broadcast is no candidate if the sender did something else before this copy left: then it was sent again.
    let broadcast = earlier.iter().rposition(|entry| is_broadcast_of(acts, entry, message));
    let broadcast =
        broadcast.filter(|row| !earlier[row + 1..].iter().any(|entry| at_sender(entry) && entry.row.time < frame.sent));

    // A late message begins at the broadcast, or else at the sender's last row before it left.
    if matches!(frame.fate.as_str(), "delayed" | "held") {
        return broadcast
            .or_else(|| earlier.iter().rposition(|entry| at_sender(entry) && entry.row.time <= frame.sent));
    }

    // Any other begins at the broadcast only if it left right then, and the sender acted while it travelled.
    let row = broadcast?;
    let left_at_once = frame.sent.saturating_sub(earlier[row].row.time) <= SOON_NS;
    let sender_acted = earlier[row..].iter().any(|entry| at_sender(entry) && entry.row.time > frame.sent);
    (left_at_once && sender_acted).then_some(row)
}

/// Whether a row shows the sender of a message broadcasting its content.
fn is_broadcast_of(acts: &Acts, entry: &RowEntry, message: &DrawnMessage) -> bool {
    let (RowSource::Act(at), Some(content)) = (entry.source, message.carries) else { return false };
    acts.all[at].what == ActKind::Broadcasts(content) && entry.nodes == [message.frame.from]
}

/// The spans of link faults, pauses and crashed nodes.
fn spans(acts: &Acts, entries: &[RowEntry]) -> Vec<Span> {
    let find = |source: RowSource| entries.iter().position(|entry| entry.source == source);
    let mut spans = Vec::new();
    for (row, entry) in entries.iter().enumerate() {
        match entry.source {
            // Of the faults with rows, those without a label are the link faults and the pauses of whole nodes.
            RowSource::Begin(at) if acts.faults.all()[at].mark_label().is_none() => {
                let node = acts.faults.all()[at].node;
                let kind = node.map_or(SpanKind::Links, SpanKind::Paused);
                spans.push(Span { kind, from: row, to: find(RowSource::End(at)) });
            }
            RowSource::Act(at) if matches!(acts.all[at].what, ActKind::Crashes(_)) => {
                let node = acts.all[at].node;
                let restart = acts.all[at..].iter().position(|act| act.node == node && act.what == ActKind::Recovers);
                let to = restart.and_then(|offset| find(RowSource::Act(at + offset)));
                spans.push(Span { kind: SpanKind::Down(node), from: row, to });
            }
            _ => {}
        }
    }
    spans
}
