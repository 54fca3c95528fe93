//! Chooses the nodes that get a lane: first those in the witness, then those that sent or lost its messages.

use temblor_checkers::steps::{Actor, Subject};
use temblor_checkers::verdict::Witness;

use super::drawn_frame::DrawnFrame;
use super::evidence::{Evidence, OpMeaning, RelevantOp};
use super::frames::Frames;
use super::messages_of;
use crate::host::sort::SortCold;
use crate::store::roster::Roster;

/// The most lanes that fit beside their notes.
const LANES_MAX: usize = 6;
/// Other nodes only get a lane while there are fewer lanes than this.
const BYSTANDERS_MAX: usize = 4;

/// The nodes that get a lane, role by role. `drawn` are further frames that need lanes, and `hit` the victims of blamed
/// faults.
pub fn choose(
    witness: &Witness,
    evidence: &Evidence,
    frames: &Frames,
    (drawn, hit): (&[DrawnFrame], &[usize]),
    roster: &Roster,
) -> Vec<usize> {
    let mut chosen = Vec::new();
    let named = steps(witness, evidence).chain(subjects(evidence)).chain(senders(witness, evidence));
    named.for_each(|node| add(&mut chosen, node, LANES_MAX));
    hit.iter()
        .copied()
        .chain(fault_victims(witness, evidence, roster))
        .for_each(|node| add(&mut chosen, node, LANES_MAX));
    let leads = |op: &&RelevantOp| matches!(op.what, OpMeaning::Leads(_)) && is_about_requests(witness);
    // Behind clients, the node that led at the first step and its successor are the ones that served.
    let leaders = evidence.seen.iter().filter(leads).filter_map(|op| op.node);
    leaders.filter(|node| roster.is_backend(*node)).take(2).for_each(|node| add(&mut chosen, node, LANES_MAX));
    drawn.iter().flat_map(|frame| [frame.from, frame.to]).for_each(|node| add(&mut chosen, node, BYSTANDERS_MAX + 1));
    for node in evidence.seen.iter().rev().filter(leads).filter_map(|op| op.node) {
        add(&mut chosen, node, BYSTANDERS_MAX);
    }
    for node in frame_senders(frames, &concerned(witness, evidence)) {
        add(&mut chosen, node, BYSTANDERS_MAX);
    }
    chosen.sort_cold_by_key(|node| roster.rank(*node));
    chosen
}

/// Whether only clients can see the violation. Then it helps to know which node led.
pub fn is_about_requests(witness: &Witness) -> bool {
    !witness.steps.iter().any(|step| matches!(step.actor(), Actor::Node(_)))
}

/// The nodes that the witness is about; only what reaches them matters.
pub fn concerned(witness: &Witness, evidence: &Evidence) -> Vec<usize> {
    let mut all: Vec<usize> = steps(witness, evidence).chain(subjects(evidence)).collect();
    all.sort_unstable();
    all.dedup();
    all
}

fn add(chosen: &mut Vec<usize>, node: usize, limit: usize) {
    if chosen.len() < limit && !chosen.contains(&node) {
        chosen.push(node);
    }
}

/// The nodes of the steps, with that which broke the property first.
fn steps<'a>(witness: &'a Witness, evidence: &'a Evidence) -> impl Iterator<Item = usize> + 'a {
    let violating_node = witness.node.as_ref().and_then(|name| evidence.nodes.iter().position(|node| node == name));
    let steps = witness.steps.iter().map(|step| step.index);
    let acted = steps.filter_map(|index| evidence.seen.iter().find(|op| op.index == index)?.node);
    violating_node.into_iter().chain(acted)
}

/// The nodes of faults among the steps that no other step need name: they changed, or they are behind those that serve.
fn fault_victims<'a>(
    witness: &'a Witness,
    evidence: &'a Evidence,
    roster: &'a Roster,
) -> impl Iterator<Item = usize> + 'a {
    let steps = evidence.faults.iter().filter(|fault| witness.steps.iter().any(|step| step.index == fault.began.0));
    steps.filter_map(|fault| fault.node.filter(|node| fault.is_change || roster.is_backend(*node)))
}

/// The nodes that the witness speaks of, with or without a step.
fn subjects(evidence: &Evidence) -> impl Iterator<Item = usize> + '_ {
    evidence.steps.subjects().filter_map(|subject| match subject {
        Subject::Node(name) => evidence.nodes.iter().position(|node| node == name),
        _ => None,
    })
}

fn senders<'a>(witness: &Witness, evidence: &'a Evidence) -> impl Iterator<Item = usize> + 'a {
    let messages = messages_of(witness);
    let sent =
        evidence.seen.iter().filter(move |op| matches!(&op.what, OpMeaning::Broadcast(m) if messages.contains(m)));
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
