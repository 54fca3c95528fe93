//! Crash points: kills and pauses in the middle of a node's step, for executors that know such moments.
//!
//! On real processes a kill may come between any two system calls. In virtual time a step is done at once, so what a crash in the
//! middle of it leaves behind (some frames sent, others not; delivered and not reported) has to be asked for.

use std::collections::BTreeSet;

use crate::chance::mix;
use crate::faults::{class_of, name_of};
use crate::plan::{Anchor, Fault, Kind, LEADER, Plan, Seen, When};

/// Sets these draws apart from all others.
const POINTS: u64 = 0x50_4F_49_4E_54_53;
/// Of all inputs of a life the first are hit as often as all up to this power of two: log-uniform.
const OCTAVES: u64 = 10;
/// The same for the inputs that follow the time at which a fault was due.
const OCTAVES_SOON: u64 = 4;
/// Few steps have more outputs than this.
const CUT_MAX: u64 = 6;

/// Moves most of the kills and a quarter of the pauses that are due at a time to a point within some input of their node: mostly
/// one of the next, so that they stay where their story has them, now and then any. Of each that was asked for by name the last one
/// that finds its node up stays, as does whatever else hits that node: a node may have no more inputs, and then it would never come.
pub fn to_points(plan: &mut Plan) {
    // Scenes move the plan's times, but inputs are counted from a time of the run.
    if !plan.scenes.is_empty() {
        return;
    }
    let seed = plan.seed;
    let last = |name: &String| {
        let meant = |fault: &&Fault| [name_of(&fault.fault), class_of(&fault.fault)].contains(&name.as_str());
        let meant: Vec<&Fault> = plan.faults.iter().filter(meant).collect();
        meant.iter().rfind(|fault| finds_up(plan, fault)).or(meant.last()).copied()
    };
    let stay: Vec<&Fault> = plan.requested.iter().filter_map(last).collect();
    let nodes: BTreeSet<String> = stay.iter().filter_map(|fault| fault.fault.target()).map(str::to_owned).collect();
    let stay: BTreeSet<u32> = stay.iter().map(|fault| fault.id).collect();
    let moves = |fault: &&mut Fault| {
        !stay.contains(&fault.id) && !fault.fault.target().is_some_and(|node| nodes.contains(node))
    };
    for fault in plan.faults.iter_mut().filter(moves) {
        let draw = |purpose: u64| mix(seed, &[POINTS, u64::from(fault.id), purpose]);
        let When::AtUs(at_us) = fault.when else { continue };
        let (node, moves) = match &fault.fault {
            // It chooses its moment by itself.
            Kind::LoseUnsynced { wait_us: 1.., .. } | Kind::PowerFailure { wait_us: 1.., .. } => continue,
            Kind::Pause { node } => (node.as_str(), draw(0).is_multiple_of(4)),
            kind => match kind.victim() {
                Some(node) => (node, !draw(0).is_multiple_of(4)),
                None => continue,
            },
        };
        if !moves {
            continue;
        }
        let soon = node == LEADER || !draw(4).is_multiple_of(4);
        let octave = 1 << (draw(1) % if soon { OCTAVES_SOON } else { OCTAVES });
        let count = octave + draw(2) % octave;
        let cut = (draw(3) % (CUT_MAX + 1)) as u32;
        let since_us = if soon { at_us } else { 0 };
        let seen = Seen::Input { node: node.to_owned(), count, cut, since_us };
        fault.when = When::After(Anchor { seen, delay_us: 0 });
    }
}

/// Whether no other fault has the node of this one down, as far as the plan says when.
fn finds_up(plan: &Plan, fault: &Fault) -> bool {
    let When::AtUs(at_us) = fault.when else { return false };
    let Some(node) = fault.fault.target() else { return true };
    !plan.faults.iter().any(|other| {
        let hits = other.fault.ends_lives() && other.fault.victim().is_none_or(|victim| victim == node);
        let When::AtUs(begin) = other.when else { return false };
        let lasts = if other.fault.leaves_down() { other.for_us.unwrap_or(u64::MAX) } else { 1 };
        other.id != fault.id && hits && (begin..=begin.saturating_add(lasts)).contains(&at_us)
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
