//! Removes operations, rules, faults, nodes and links from plans, together with the entries that depend on them.

use std::collections::BTreeSet;

use super::Shrinker;
use super::list::thin_out;
use crate::plan::{Anchor, Fault, Kind, LEADER, Plan, Seen, When};

/// Removes everything that is not needed.
pub(super) fn remove(shrinker: &mut Shrinker<'_>) {
    remove_operations(shrinker);
    thin_out(shrinker.best.rules.len(), |range| {
        let mut plan = shrinker.best.clone();
        plan.rules.drain(range);
        shrinker.attempt(without_dangling_entries(plan));
        shrinker.best.rules.len()
    });
    remove_faults(shrinker);
    thin_out(shrinker.best.nodes.len(), |range| {
        let plan = without_nodes(&shrinker.best, range);
        shrinker.attempt(plan);
        shrinker.best.nodes.len()
    });

    for fault_index in 0..shrinker.best.faults.len() {
        remove_links(shrinker, fault_index);
        remove_frames(shrinker, fault_index);
    }
}

/// Removes operations that are not needed.
fn remove_operations(shrinker: &mut Shrinker<'_>) {
    thin_out(shrinker.best.operations.len(), |range| {
        let mut plan = shrinker.best.clone();
        plan.operations.drain(range);
        shrinker.attempt(without_dangling_entries(plan));
        shrinker.best.operations.len()
    });
}

/// Removes faults that are not needed.
fn remove_faults(shrinker: &mut Shrinker<'_>) {
    thin_out(shrinker.best.faults.len(), |range| {
        let mut plan = shrinker.best.clone();
        plan.faults.drain(range);
        shrinker.attempt(without_dangling_entries(plan));
        shrinker.best.faults.len()
    });
}

/// The plan with only these faults, and those that they wait for.
pub(crate) fn keep_faults(plan: &Plan, faults: &BTreeSet<u32>) -> Plan {
    let mut needed = BTreeSet::new();
    let mut to_visit = Vec::from_iter(faults.iter().copied());
    while let Some(id) = to_visit.pop() {
        let when = plan.faults.iter().find(|fault| fault.id == id).map(|fault| &fault.when);
        let is_new = needed.insert(id);
        if is_new && let Some(When::After(Anchor { seen: Seen::Fault { id }, .. })) = when {
            to_visit.push(*id);
        }
    }
    let mut plan = plan.clone();
    plan.faults.retain(|fault| needed.contains(&fault.id));
    without_dangling_entries(plan)
}

/// Removes links from a link fault.
fn remove_links(shrinker: &mut Shrinker<'_>, fault_index: usize) {
    let count = shrinker.best.faults[fault_index].fault.links().len();
    thin_out(count, |range| {
        let mut plan = shrinker.best.clone();
        if let Some(links) = plan.faults[fault_index].fault.links_mut() {
            links.drain(range);
        }
        shrinker.attempt(plan);
        shrinker.best.faults[fault_index].fault.links().len()
    });
}

/// Removes frames from a fault that names frames.
fn remove_frames(shrinker: &mut Shrinker<'_>, fault_index: usize) {
    let count = |plan: &Plan| match &plan.faults[fault_index].fault {
        Kind::Bites { frames, .. } => frames.len(),
        _ => 0,
    };
    thin_out(count(&shrinker.best), |range| {
        let mut plan = shrinker.best.clone();
        if let Kind::Bites { frames, .. } = &mut plan.faults[fault_index].fault {
            frames.drain(range);
        }
        shrinker.attempt(plan);
        count(&shrinker.best)
    });
}

/// The plan without these nodes and everything that names them.
fn without_nodes(plan: &Plan, range: std::ops::Range<usize>) -> Plan {
    let mut plan = plan.clone();
    let removed: BTreeSet<String> = plan.nodes.drain(range).collect();
    plan.operations.retain(|operation| !removed.contains(&operation.node));
    plan.rules.retain(|rule| !removed.contains(&rule.node));
    plan.faults.retain_mut(|fault| remove_nodes_from(fault, &removed));
    for scene in &mut plan.scenes {
        scene.leader.take_if(|node| removed.contains(node));
    }
    plan.faulty.retain(|node| !removed.contains(node));
    plan.unprobed.retain(|node| !removed.contains(node));
    without_dangling_entries(plan)
}

/// Removes nodes from a fault. Returns whether anything of it is left.
fn remove_nodes_from(fault: &mut Fault, removed: &BTreeSet<String>) -> bool {
    if let Some(links) = fault.fault.links_mut() {
        let had_links = !links.is_empty();
        links.retain(|(from, to)| !removed.contains(from) && !removed.contains(to));
        return !had_links || !links.is_empty();
    }
    match &mut fault.fault {
        // This fault lists the fate of single frames.
        Kind::Bites { frames, silent } => {
            frames.retain(|listed| !removed.contains(&listed.link.0) && !removed.contains(&listed.link.1));
            silent.retain(|node| !removed.contains(node));
            !frames.is_empty() || !silent.is_empty()
        }
        Kind::Action { node, peer, .. } => {
            peer.take_if(|peer| removed.contains(peer));
            !removed.contains(node)
        }
        Kind::PowerFailure { nodes, .. } if !nodes.is_empty() => {
            nodes.retain(|node| !removed.contains(node));
            !nodes.is_empty()
        }
        kind => kind.target().is_none_or(|node| !removed.contains(node)),
    }
}

/// Removes entries that wait for missing ones, until none is left, and the sizes and bodies of missing requests.
pub(crate) fn without_dangling_entries(mut plan: Plan) -> Plan {
    loop {
        let counts_before = (plan.operations.len(), plan.rules.len(), plan.faults.len());
        let contents = PlanContents::of(&plan);
        plan.operations.retain(|operation| contents.can_occur(&operation.when));
        plan.rules.retain(|rule| contents.messages.contains(&rule.on_deliver));
        plan.faults.retain(|fault| contents.can_occur(&fault.when));
        if counts_before == (plan.operations.len(), plan.rules.len(), plan.faults.len()) {
            plan.scenes.iter_mut().for_each(|scene| scene.retain(&contents.nodes, &contents.faults));
            plan.sizes.retain(|number, _| contents.messages.contains(number));
            plan.bodies.retain(|number, _| contents.messages.contains(number));
            return plan;
        }
    }
}

/// The entries of a plan that others may wait for.
struct PlanContents {
    nodes: BTreeSet<String>,
    /// The numbers of the operations, and of the messages that rules broadcast.
    messages: BTreeSet<u64>,
    faults: BTreeSet<u32>,
}

impl PlanContents {
    fn of(plan: &Plan) -> Self {
        let operations = plan.operations.iter().map(|operation| operation.number);
        Self {
            nodes: plan.nodes.iter().cloned().collect(),
            messages: operations.chain(plan.rules.iter().map(|rule| rule.broadcast)).collect(),
            faults: plan.faults.iter().map(|fault| fault.id).collect(),
        }
    }

    /// Whether the plan still has everything that this trigger waits for.
    fn can_occur(&self, when: &When) -> bool {
        match when {
            When::AtUs(_) => true,
            When::After(Anchor { seen, .. }) => self.can_observe(seen),
        }
    }

    fn can_observe(&self, seen: &Seen) -> bool {
        match seen {
            Seen::Deliveries { node, .. } => self.nodes.contains(node),
            Seen::Input { node, .. } => node == LEADER || self.nodes.contains(node),
            Seen::Deliver { node, message } => self.nodes.contains(node) && self.messages.contains(message),
            Seen::Leader { .. } => true,
            Seen::Next { node, .. } => node.as_ref().is_none_or(|node| self.nodes.contains(node)),
            Seen::Frame { from, to, .. } => self.nodes.contains(from) && self.nodes.contains(to),
            Seen::Fault { id } => self.faults.contains(id),
        }
    }
}
