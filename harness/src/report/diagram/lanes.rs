//! Chooses the nodes that get a lane: first those in the witness, then those that sent or lost its messages.

use temblor_checkers::steps::{Actor, Subject};
use temblor_checkers::verdict::Witness;

use super::drawn_frame::DrawnFrame;
use super::evidence::{HistoryExcerpt, OpMeaning, RelevantOp};
use super::frames::Frames;
use super::messages_of;
use crate::store::roster::Roster;

/// The most lanes that fit beside their notes.
const LANES_MAX: usize = 6;
/// Other nodes only get a lane while there are fewer lanes than this.
const BYSTANDERS_MAX: usize = 4;

/// The nodes that get a lane, role by role. `drawn` are further frames that need lanes, and `hit` the victims of blamed
/// faults.
pub(super) fn choose(
    witness: &Witness,
    history: &HistoryExcerpt,
    frames: &Frames,
    (drawn, hit): (&[DrawnFrame], &[usize]),
    roster: &Roster,
) -> Vec<usize> {
    let mut chosen = Vec::new();

    // The nodes of the witness come first, then those that faults hit.
    let witness_nodes =
        step_nodes(witness, history).chain(mentioned_nodes(witness, history)).chain(senders(witness, history));
    for node in witness_nodes.chain(hit.iter().copied()).chain(fault_victims(witness, history, roster)) {
        add(&mut chosen, node, LANES_MAX);
    }

    // If only clients saw the violation, the backend that led at the first step, or its successor, served them.
    let is_election = |op: &&RelevantOp| matches!(op.what, OpMeaning::Leads(_)) && is_about_requests(witness);
    let leaders = history.ops().iter().filter(is_election).filter_map(|op| op.node);
    for node in leaders.clone().filter(|node| roster.is_backend(*node)).take(2) {
        add(&mut chosen, node, LANES_MAX);
    }

    // Any room that is left goes to the ends of arrows, the latest leaders, and the senders of relevant frames.
    for node in drawn.iter().flat_map(|frame| [frame.from, frame.to]) {
        add(&mut chosen, node, BYSTANDERS_MAX + 1);
    }
    for node in leaders.rev().chain(frame_senders(frames, &concerned(witness, history))) {
        add(&mut chosen, node, BYSTANDERS_MAX);
    }

    chosen.sort_by_key(|node| roster.sort_key(*node));
    chosen
}

/// Whether only clients can see the violation. Then it helps to know which node led.
pub(crate) fn is_about_requests(witness: &Witness) -> bool {
    !witness.steps.iter().any(|step| matches!(step.actor(), Actor::Node(_)))
}

/// The nodes that the witness is about; only what reaches them matters.
pub(crate) fn concerned(witness: &Witness, history: &HistoryExcerpt) -> Vec<usize> {
    let mut all: Vec<usize> = step_nodes(witness, history).chain(mentioned_nodes(witness, history)).collect();
    all.sort_unstable();
    all.dedup();
    all
}

/// Gives a node a lane, unless it has one or there are `limit` lanes already.
fn add(chosen: &mut Vec<usize>, node: usize, limit: usize) {
    if chosen.len() < limit && !chosen.contains(&node) {
        chosen.push(node);
    }
}

/// The nodes of the steps, with that which broke the property first.
fn step_nodes<'a>(witness: &'a Witness, history: &'a HistoryExcerpt) -> impl Iterator<Item = usize> + 'a {
    let violating_node = history.violating_node(witness);
    let steps = witness.steps.iter().map(|step| step.index);
    let acted = steps.filter_map(|index| history.ops().iter().find(|op| op.index == index)?.node);
    violating_node.into_iter().chain(acted)
}

/// The nodes that a fault in the witness hit, if they may have no step of their own: backends, and nodes whose
/// membership or version changed.
fn fault_victims<'a>(
    witness: &'a Witness,
    history: &'a HistoryExcerpt,
    roster: &'a Roster,
) -> impl Iterator<Item = usize> + 'a {
    let steps =
        history.faults.iter().filter(|fault| witness.steps.iter().any(|step| step.index == fault.begin_index()));
    steps.filter_map(|fault| fault.node.filter(|node| fault.changes_cluster || roster.is_backend(*node)))
}

/// The nodes that the witness speaks of, with or without a step.
fn mentioned_nodes(witness: &Witness, history: &HistoryExcerpt) -> impl Iterator<Item = usize> {
    witness.subjects().filter_map(|subject| match subject {
        Subject::Node(name) => history.nodes.iter().position(|node| node == name),
        _ => None,
    })
}

/// The nodes that broadcast the messages of the witness.
fn senders<'a>(witness: &Witness, history: &'a HistoryExcerpt) -> impl Iterator<Item = usize> + 'a {
    let messages = messages_of(witness);
    let sent =
        history.ops().iter().filter(move |op| matches!(&op.what, OpMeaning::Broadcast(m) if messages.contains(m)));
    sent.filter_map(|op| op.node)
}

/// The senders of the messages that these nodes received or missed.
fn frame_senders(frames: &Frames, concerned: &[usize]) -> Vec<usize> {
    let arrived = frames.arrived.iter().filter(|((_, to), _)| concerned.contains(to));
    let first = arrived.flat_map(|(_, frames)| frames.iter().take(2).map(|frame| frame.from));
    let lost = frames.lost.iter().filter(|((_, to), _)| concerned.contains(to));
    let lost = lost.flat_map(|(_, lost)| lost.iter().map(|lost| lost.first.from));
    let before = frames.last_before.iter().flatten().map(|frame| frame.from);
    before.chain(first).chain(lost).collect()
}
