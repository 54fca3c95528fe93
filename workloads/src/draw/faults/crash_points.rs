//! Moves kills and pauses into the middle of a node's handling of an input, for the executors with virtual time.
//!
//! On real processes a kill may come between any two system calls. In virtual time a node handles each input
//! atomically. So a plan has to ask explicitly for a crash that leaves some frames sent and others not, or a message
//! delivered but not reported.

use std::collections::BTreeSet;

use crate::chance::mix;
use crate::faults::{class_of, name_of};
use crate::plan::{Anchor, Fault, Kind, LEADER, Plan, Seen, When};

/// Salts the hashes of this file.
const SALT: u64 = 0x50_4F_49_4E_54_53;
/// The input that a fault hits is drawn log-uniformly from the first 2^`OCTAVES` inputs of an incarnation.
const OCTAVES: u64 = 10;
/// Replaces [`OCTAVES`] if the inputs are counted from the time at which the fault was due.
const OCTAVES_SOON: u64 = 4;
/// A fault lets at most this many of an input's outputs through. Few inputs cause more.
const CUT_MAX: u64 = 6;

/// Moves most timed kills and a quarter of the timed pauses to a point within an input of their node. That is usually
/// one of the next inputs, so that they keep their place in a template, and sometimes any input.
///
/// A node may get no more inputs, and a moved fault would then never strike. So for each requested name, the last fault
/// that finds its node up stays, and so do the other faults of that node.
pub fn to_points(plan: &mut Plan) {
    // Scenes move the plan's times, but inputs are counted from a time of the run.
    if !plan.scenes.is_empty() {
        return;
    }

    let requested = Vec::from_iter(plan.requested.iter().filter_map(|name| last_with_name(plan, name)));
    let fixed_ids = BTreeSet::from_iter(requested.iter().map(|fault| fault.id));
    let fixed_nodes = BTreeSet::from_iter(requested.iter().filter_map(|fault| fault.fault.target()).map(str::to_owned));

    for fault in &mut plan.faults {
        let is_fixed =
            fixed_ids.contains(&fault.id) || fault.fault.target().is_some_and(|node| fixed_nodes.contains(node));
        if !is_fixed && let Some(seen) = draw_input(fault, plan.seed) {
            fault.when = When::After(Anchor { seen, delay_us: 0 });
        }
    }
}

/// The last fault with this name or class that finds its node up, or else the last one.
fn last_with_name<'a>(plan: &'a Plan, name: &str) -> Option<&'a Fault> {
    let matching = Vec::from_iter(
        plan.faults.iter().filter(|fault| name_of(&fault.fault) == name || class_of(&fault.fault) == name),
    );
    matching.iter().rfind(|fault| finds_node_up(plan, fault)).or(matching.last()).copied()
}

/// Draws the point within an input to which `fault` moves. `None` if it keeps its trigger.
fn draw_input(fault: &Fault, seed: u64) -> Option<Seen> {
    // Each `purpose` gives an independent random number.
    let draw = |purpose: u64| mix(seed, &[SALT, u64::from(fault.id), purpose]);
    let When::AtUs(at_us) = fault.when else { return None };
    let (node, moves) = match &fault.fault {
        // These faults already wait for a write.
        Kind::LoseUnsynced { wait_us: 1.., .. } | Kind::PowerFailure { wait_us: 1.., .. } => return None,
        Kind::Pause { node } => (node.as_str(), draw(0).is_multiple_of(4)),
        kind => (kind.victim()?, !draw(0).is_multiple_of(4)),
    };
    if !moves {
        return None;
    }

    // Draw the input's number log-uniformly, and how many of its outputs come before the fault.
    let is_soon = node == LEADER || !draw(4).is_multiple_of(4);
    let octave = 1 << (draw(1) % if is_soon { OCTAVES_SOON } else { OCTAVES });
    let count = octave + draw(2) % octave;
    let cut = (draw(3) % (CUT_MAX + 1)) as u32;
    let since_us = if is_soon { at_us } else { 0 };
    Some(Seen::Input { node: node.to_owned(), count, cut, since_us })
}

/// Whether the node of `fault` is up when the fault is due, as far as the plan's fixed times show.
fn finds_node_up(plan: &Plan, fault: &Fault) -> bool {
    let When::AtUs(at_us) = fault.when else { return false };
    let Some(node) = fault.fault.target() else { return true };
    !plan.faults.iter().any(|other| {
        let crashes_node = other.fault.is_crash() && other.fault.victim().is_none_or(|victim| victim == node);
        let When::AtUs(begin_us) = other.when else { return false };
        let down_us = if other.fault.leaves_down() { other.for_us.unwrap_or(u64::MAX) } else { 1 };
        other.id != fault.id && crashes_node && (begin_us..=begin_us.saturating_add(down_us)).contains(&at_us)
    })
}

#[cfg(test)]
mod tests {
    use super::to_points;
    use crate::plan::{Fault, Kind, Plan, When};
    use crate::validity;

    #[test]
    fn most_kills_move_into_a_step_and_the_plan_still_makes_sense() {
        let mut moved = 0;
        for seed in 0..100 {
            let kill = Fault {
                id: 1,
                when: When::AtUs(9),
                for_us: None,
                on: None,
                fault: Kind::Kill { node: "n1".to_owned() },
            };
            let text = r#"{"format":1,"algorithm":"fifo","seed":0,"nodes":["n1","n2"],"length_us":100}"#;
            let mut plan = Plan { seed, faults: vec![kill], ..Plan::parse(text).unwrap() };
            to_points(&mut plan);
            moved += u64::from(plan.faults[0].when.needs_virtual_time());
            validity::check(&plan).unwrap();
        }
        assert!((60..90).contains(&moved), "{moved}");
    }
}
