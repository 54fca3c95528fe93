//! The grammar of scenes: each of its parts occurs in enough plans, and all plans are valid.

use super::*;
use crate::draw::requested::hits;
use crate::plan::{Anchor, Seen};
use crate::setting::{Action, Role};

/// A part of the grammar, and whether a plan has it.
type Part<'a> = (&'a str, &'a dyn Fn(&Plan) -> bool);

const PATIENCE_US: u64 = 1_000_000;

/// A real system with actions and an event.
pub(super) fn operated(nodes: usize, faulty_max: usize) -> Setting {
    let actions = [("compact", Role::Any), ("transfer", Role::Leader), ("resync", Role::Follower)];
    let actions = actions.map(|(name, on)| Action::new(name, on)).to_vec();
    let events = vec!["snapshot".to_owned()];
    let (nodes, faulty_max) = (setting(nodes).nodes, faulty_max as u32);
    Setting { patience_us: Some(PATIENCE_US), durable: false, faulty_max, nodes, actions, events, ..durable() }
}

pub(super) fn drawn(setting: &Setting, nemesis: &[&str], length_us: u64, seed: u64) -> Plan {
    let plan = draw(setting, &Wishes { length_us, rate: 5, ..options(nemesis) }, seed).unwrap();
    assert_eq!((check(&plan), check_against(&plan, setting)), (Ok(()), Ok(())), "{nemesis:?}, seed {seed}");
    plan
}

fn time(fault: &Fault) -> std::ops::Range<u64> {
    due_us(&fault.when)..due_us(&fault.when) + fault.for_us.unwrap_or(0)
}

fn waits_for(plan: &Plan, wanted: &str) -> bool {
    let waits =
        |when: &When| matches!(when, When::After(Anchor { seen: Seen::Next { event, .. }, .. }) if event == wanted);
    plan.faults.iter().any(|fault| waits(&fault.when))
}

/// Whether a fault of one kind begins while one of another is in force.
fn within(plan: &Plan, outer: impl Fn(&Kind) -> bool, inner: impl Fn(&Kind) -> bool) -> bool {
    let begins_in = |other: &Fault| {
        plan.faults
            .iter()
            .any(|fault| fault.id != other.id && inner(&fault.fault) && time(other).contains(&due_us(&fault.when)))
    };
    plan.faults.iter().filter(|fault| outer(&fault.fault)).any(begins_in)
}

#[test]
fn each_part_of_the_grammar_occurs_in_some_plans_and_not_in_others() {
    let plans: Vec<Plan> = (0..600).map(|seed| drawn(&operated(3, 3), &["all"], 30 * PATIENCE_US, seed)).collect();
    let is = |name: &'static str| move |kind: &Kind| name_of(kind) == name;
    let parts: [Part<'_>; 11] = [
        ("a pause within a delay", &|plan| within(plan, is("delay"), is("pause"))),
        ("a pause within a cut", &|plan| within(plan, is("partition"), is("pause"))),
        ("a paused majority", &|plan| within(plan, is("pause"), is("pause"))),
        ("a restart while another node is paused", &|plan| within(plan, is("pause"), Kind::is_crash)),
        ("an action during a cut", &|plan| within(plan, is("partition"), is("action"))),
        ("a shutdown", &|plan| plan.faults.iter().any(|fault| name_of(&fault.fault) == "shutdown")),
        ("a very long fault", &|plan| plan.faults.iter().any(|fault| fault.for_us > Some(6 * PATIENCE_US))),
        ("a burst", &|plan| plan.operations.len() > 300),
        ("a fault at a write", &|plan| waits_for(plan, "write")),
        ("a fault at a named event", &|plan| waits_for(plan, "snapshot")),
        ("a fault at an election", &|plan| waits_for(plan, "leader")),
    ];
    for (part, has) in parts {
        let count = plans.iter().filter(|plan| has(plan)).count();
        assert!((12..560).contains(&count), "{part} is in {count} of 600 plans");
    }
    assert!(plans.iter().any(|plan| waits_for(plan, "ready")));
}

#[test]
fn what_was_requested_of_an_operator_is_in_every_plan_of_any_length_and_model() {
    for seed in 0..quick_tier::cases(1_500_u64) {
        let nodes = 1 + seed as usize % 5;
        let setting = operated(nodes, if seed % 7 < 4 || nodes < 3 { nodes } else { (nodes - 1) / 2 });
        let nemesis =
            [["admin"].as_slice(), &["shutdown"], &["compact", "pause"], &["transfer", "resync", "kill"], &["all"]];
        let nemesis = nemesis[seed as usize / 5 % 5];
        let plan = drawn(&setting, nemesis, (1 + seed % 31) * PATIENCE_US, seed);
        for wanted in &plan.requested {
            assert!(
                plan.faults.iter().any(|fault| hits::matches_request(wanted, &fault.fault)),
                "{wanted}, seed {seed}"
            );
        }
        for fault in &plan.faults {
            let Kind::Action { name, node, .. } = &fault.fault else { continue };
            assert!(nemesis.contains(&name.as_str()) || nemesis.len() == 1, "{name}, seed {seed}");
            assert_eq!(node == "leader", name == "transfer");
            assert!(name != "resync" || node != "n1" || nodes == 1);
        }
    }
}

#[test]
fn our_own_algorithms_and_the_nodes_of_users_get_scenes_too() {
    for setting in [durable(), setting(3), Setting { has_user_nodes: true, ..setting(5) }] {
        let is_framed = |plan: &Plan| {
            within(
                plan,
                |kind| matches!(kind, Kind::Partition { shape, .. } if shape.is_empty()),
                |kind| name_of(kind) == "pause",
            )
        };
        let framed = (0..400).filter(|seed| is_framed(&drawn(&setting, &["all"], 5_000_000, *seed))).count();
        assert!((20..110).contains(&framed), "{framed} of 400");
    }
}
