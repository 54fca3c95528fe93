//! A fault requested by name is in every plan, and has something to disturb.

use super::*;

#[test]
fn what_was_asked_for_by_name_finds_live_nodes_and_frames_on_their_way() {
    let wanted = ["partition", "pause", "loss", "kill"];
    for plan in plans(setting(5), &wanted).chain(plans(setting(2), &wanted)) {
        assert_eq!(plan.requested, wanted);
        let is_certain = |fault: &&Fault| match &fault.fault {
            Kind::Kill { .. } => true,
            Kind::Pause { node } | Kind::Stutter { node, .. } => {
                lasts(&plan, fault).is_some_and(|(begin, _)| dies_us(&plan, node) > begin + 200_000)
            }
            Kind::Partition { .. } => is_met(&plan, fault),
            _ => is_met(&plan, fault) && !is_shadowed(&plan, fault),
        };
        let kinds =
            plan.faults.iter().filter(is_certain).flat_map(|fault| [name_of(&fault.fault), class_of(&fault.fault)]);
        let named: BTreeSet<&str> = kinds.collect();
        assert!(wanted.iter().all(|name| named.contains(name)), "{named:?}: {}", plan.to_json());
    }
}

#[test]
fn a_class_that_was_asked_for_is_in_every_plan() {
    for plan in plans(setting(3), &["link"]) {
        assert!(plan.faults.iter().any(|fault| class_of(&fault.fault) == "link" && is_met(&plan, fault)));
    }
}

#[test]
fn whoever_asks_for_partitions_gets_a_split_that_outlasts_a_retry_with_requests_on_both_sides() {
    for (system, patience_us) in [(setting(3), 200_000), (setting(5), 200_000), (durable(), 100_000)] {
        let in_turns = Wishes { interval_us: Some(500_000), ..options(&["partition"]) };
        let in_turns = (0..100).map(|seed| draw(&system, &in_turns, seed).unwrap());
        for plan in plans(system.clone(), &["partition"]).take(500).chain(in_turns) {
            let is_split = |fault: &&Fault| matches!(&fault.fault, Kind::Partition { shape, .. } if shape == SPLIT);
            let split = plan.faults.iter().find(is_split).unwrap();
            let (begin, end) = lasts(&plan, split).unwrap();
            assert!(end - begin >= patience_us, "{}", plan.to_json());
            let links = split.fault.links();
            let asked: BTreeSet<&str> = plan
                .operations
                .iter()
                .filter(|op| (begin..end).contains(&due_us(&op.when)))
                .map(|op| &*op.node)
                .collect();
            let parted = |(from, to): &Link| asked.contains(from.as_str()) && asked.contains(to.as_str());
            assert!(links.iter().any(parted), "{}", plan.to_json());
        }
    }
}

#[test]
fn a_pause_that_was_asked_for_finds_its_node_up_whoever_crashes_besides() {
    let reborn = Setting { crashes: Crashes::Recover, faulty_max: 2, ..setting(2) };
    for plan in plans(reborn, &["rolling-restart", "stutter"]).take(500) {
        let is_up = |node: &str, at_us: u64| {
            plan.faults.iter().all(|fault| {
                let (Kind::RollingRestart { down_us, up_us }, When::AtUs(begin)) = (&fault.fault, &fault.when) else {
                    return true;
                };
                let place = plan.nodes.iter().position(|other| other == node).unwrap() as u64;
                let falls = begin + place * (down_us + up_us);
                !(falls..falls + down_us).contains(&at_us)
            })
        };
        let meets = |fault: &Fault| match (&fault.fault, &fault.when) {
            (Kind::Stutter { node, .. }, When::AtUs(begin)) => is_up(node, *begin),
            _ => false,
        };
        assert!(plan.faults.iter().any(meets), "{}", plan.to_json());
    }
}

/// Whether a kill that is due at a time has this node down then, whatever the fault of this id does.
fn is_killed(plan: &Plan, node: &str, at_us: u64, besides: u32) -> bool {
    plan.faults.iter().filter(|fault| fault.id != besides).any(|fault| {
        let hits = match &fault.fault {
            Kind::Kill { node: killed } => killed == node,
            kind => matches!(kind, Kind::KillAll {}),
        };
        hits && lasts(plan, fault).is_some_and(|(begin, end)| (begin..end).contains(&at_us))
    })
}

#[test]
fn a_split_parts_nodes_that_are_up_and_speak_whoever_crashes_besides() {
    let short = Wishes { length_us: 1_100_000, rate: 11, ..options(&["kill", "partition"]) };
    let durable = Setting { leader: false, consensus: false, ..durable() };
    for seed in 0..quick_tier::cases(SEEDS) {
        let plan = draw(&durable, &short, seed).unwrap();
        let speaks_over = |(from, to): &Link, (begin, end): (u64, u64)| {
            plan.operations.iter().filter(|op| op.node == *from && (begin..end).contains(&due_us(&op.when))).any(|op| {
                let at_us = due_us(&op.when);
                !is_killed(&plan, from, at_us, 0) && !is_killed(&plan, to, at_us, 0)
            })
        };
        let parts = |fault: &Fault| {
            let time = lasts(&plan, fault);
            let cut = matches!(fault.fault, Kind::Partition { .. });
            cut && time.is_some_and(|time| fault.fault.links().iter().any(|link| speaks_over(link, time)))
        };
        assert!(plan.faults.iter().any(parts), "{}", plan.to_json());
    }
}

#[test]
fn a_cut_between_two_nodes_has_something_to_block() {
    let two = Setting { nodes: setting(2).nodes, faulty_max: 0, ..durable() };
    for plan in plans(two, &["half-open", "link", "partition"]) {
        let of = |name: &'static str| plan.faults.iter().filter(move |fault| name_of(&fault.fault) == name);
        let is_silent = |(begin, end): (u64, u64)| {
            let takes_all = |fault: &&Fault| fault.fault.links().len() == 2;
            let mut times = of("half-open").filter(takes_all).filter_map(|fault| lasts(&plan, fault));
            times.any(|(from, until)| from <= begin && end <= until)
        };
        let times = of("partition").filter_map(|fault| lasts(&plan, fault));
        assert!(times.into_iter().any(|time| !is_silent(time)), "{}", plan.to_json());
    }
}

#[test]
fn a_crash_that_was_asked_for_finds_somebody_up_however_many_others_there_are() {
    let store = Setting { leader: false, consensus: false, nodes: setting(3).nodes, faulty_max: 3, ..durable() };
    for (wanted, others) in [("crash-during-recovery", "kill"), ("rolling-restart", "kill-all"), ("stutter", "kill")] {
        let short = Wishes { length_us: 1_700_000, ..options(&[wanted, others]) };
        for seed in 0..quick_tier::cases(SEEDS) {
            let plan = draw(&store, &short, seed).unwrap();
            let meets = |fault: &&Fault| {
                let hits = |node: &&String| fault.fault.target().is_none_or(|target| target == **node);
                let up = |node: &String| !is_killed(&plan, node, due_us(&fault.when), fault.id);
                name_of(&fault.fault) == wanted && plan.nodes.iter().filter(hits).any(up)
            };
            assert!(plan.faults.iter().any(|fault| meets(&fault)), "{wanted}: {}", plan.to_json());
        }
    }
}
