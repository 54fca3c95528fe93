//! The templates in drawn plans: their situations occur in enough of them.

use super::*;

#[test]
fn a_real_system_loses_its_leader_for_longer_than_it_takes_to_replace_it_and_has_time_between_faults() {
    let patience_us = 1_000_000;
    let real = |nodes: usize| {
        let nodes = setting(nodes).nodes;
        Setting { patience_us: Some(patience_us), durable: false, faulty_max: nodes.len() as u32, nodes, ..durable() }
    };
    let wanted = [["partition"].as_slice(), &["partition", "kill", "pause"], &["all"]];
    for (real, nemesis) in [real(2), real(3)].iter().flat_map(|real| wanted.map(|nemesis| (real, nemesis))) {
        for seed in 0..quick_tier::cases(300) {
            let plan = draw(real, &Wishes { length_us: 20 * patience_us, ..options(nemesis) }, seed).unwrap();
            check_against(&plan, real).unwrap();
            let ends = plan.scenes.iter().skip(1).map(|scene| scene.at_us);
            // The heal ends the faults of the last scene.
            let ends: Vec<u64> = ends.chain([u64::MAX]).collect();
            for fault in &plan.faults {
                let begin = due_us(&fault.when);
                assert!(begin < plan.length_us, "{:?}", plan.faults);
                assert!(begin + fault.for_us.unwrap_or(0) < ends[plan.scenes_until(begin) - 1], "{:?}", plan.faults);
            }
            for wanted in nemesis.iter().filter(|name| **name != "all") {
                let deposes = |fault: &Fault| {
                    let is_at_leader = plan.scenes[plan.scenes_until(due_us(&fault.when)) - 1].leader.is_some()
                        && fault.fault.target().is_none_or(|node| node == "n1");
                    is_at_leader && fault.for_us.is_none_or(|for_us| for_us >= 3 * patience_us)
                };
                assert!(
                    plan.faults.iter().any(|fault| class_of(&fault.fault) == *wanted && deposes(fault)),
                    "{:?}",
                    plan.faults
                );
            }
        }
    }
}

#[test]
fn scenes_keep_to_any_model_workload_and_length() {
    for (workload, seed) in crate::workloads::WORKLOADS.iter().cycle().zip(0..3_000_u64) {
        let nodes = setting(2 + seed as usize % 5).nodes;
        let faulty_max = [nodes.len(), (nodes.len() - 1) / 2][seed as usize % 7 % 2] as u32;
        let (patience_us, leader) = (Some(seed % 11 * 100_000), seed % 13 > 3);
        let real = Setting {
            patience_us,
            durable: false,
            faulty_max,
            nodes,
            leader,
            main_request: workload.asks,
            ..durable()
        };
        let options = Wishes {
            workload: workload.name.to_owned(),
            length_us: 6_000 + seed % 11 * (600_000 + seed * 999),
            rate: 5,
            ..options(&["all"])
        };
        let plan = draw(&real, &options, seed).unwrap();
        assert_eq!((check(&plan), check_against(&plan, &real)), (Ok(()), Ok(())), "seed {seed}");
        assert!(!plan.scenes.is_empty() && Plan::parse(&plan.to_json()).unwrap() == plan, "seed {seed}");
    }
}

#[test]
fn where_one_value_is_decided_several_propose_at_once_and_faults_come_with_the_first_frames() {
    let paxos = Setting { leader: false, ..durable() };
    let (mut duels, mut early) = (0, 0);
    for plan in plans_in_any_tier(paxos, &["all"]).take(500) {
        let first: BTreeSet<&str> =
            plan.operations.iter().filter(|op| due_us(&op.when) < 5_000).map(|op| op.node.as_str()).collect();
        duels += u32::from(first.len() > 1);
        early += u32::from(plan.faults.iter().any(|fault| due_us(&fault.when) < 5_000));
    }
    assert!(duels > 250 && early > 400, "{duels} duels, {early} with early faults");
}

#[test]
fn answers_of_a_first_reign_arrive_in_a_second_one() {
    let held = |fault: &Fault| match &fault.fault {
        Kind::Partition { shape, mode: PartitionMode::Hold, cut, .. } => {
            // All lead to or from one node, and not both ways.
            let one_way = cut.iter().all(|(from, to)| !cut.contains(&(to.clone(), from.clone())));
            shape == "regimes" && one_way && fault.for_us > Some(300_000)
        }
        _ => false,
    };
    let plans_with_templates = plans_in_any_tier(durable(), &["all"]).filter(|plan| !chooses_scenes(plan.seed));
    let plans = plans_with_templates.take(500).filter(|plan| plan.faults.iter().any(held)).count();
    assert!(plans > 50, "{plans} of 500");
}

#[test]
fn in_some_plans_a_minority_stays_faulty_and_some_nodes_are_left_alone_after_the_heal() {
    let (mut faulty, mut unprobed) = (0, 0);
    for plan in plans_in_any_tier(durable(), &["all"]).take(500) {
        assert!(plan.faulty.len() <= 2);
        faulty += u32::from(!plan.faulty.is_empty());
        unprobed += u32::from(!plan.unprobed.is_empty());
    }
    assert!((50..300).contains(&faulty) && (100..300).contains(&unprobed), "{faulty} {unprobed}");
    assert!(plans(setting(5), &["all"]).take(500).all(|plan| plan.faulty.is_empty()));
}

#[test]
fn in_some_plans_all_who_may_die_do_so_at_once_and_leave_what_was_decided_to_one() {
    let is_left = |plan: &Plan| {
        let deaths = plan.faults.iter().filter(|fault| fault.for_us.is_none() && fault.fault.victim().is_some());
        let deaths: Vec<u64> = deaths.map(|fault| due_us(&fault.when)).collect();
        plan.faulty.len() == 2 && deaths.len() == 2 && deaths[0].abs_diff(deaths[1]) < 25_000
    };
    let left = plans_in_any_tier(durable(), &["all"]).take(1_000).filter(is_left).count();
    assert!(left > 5, "{left} of 1000");
}

#[test]
fn in_some_plans_all_but_the_leader_forget_at_once_what_they_did_not_sync() {
    let forget = |plan: &Plan| {
        let loses = |kind: &Kind| matches!(kind, Kind::LoseUnsynced { wait_us: 0, keep_ppm: 0, .. });
        let losses: Vec<_> = plan.faults.iter().filter(|fault| loses(&fault.fault)).collect();
        losses.iter().any(|fault| losses.iter().filter(|other| other.when == fault.when).count() == 2)
    };
    let forgotten = plans_in_any_tier(durable(), &["all"]).take(1_000).filter(forget).count();
    assert!(forgotten > 10, "{forgotten} of 1000");
}
