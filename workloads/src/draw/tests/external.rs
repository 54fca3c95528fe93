//! Plans for other people's systems: real ones, and users' own nodes.

use super::*;

fn real(nodes: usize) -> Setting {
    let (faulty_max, nodes) = (nodes as u32, setting(nodes).nodes);
    Setting { patience_us: Some(200_000), durable: false, leader: false, faulty_max, nodes, ..durable() }
}

#[test]
fn a_single_node_that_recovers_is_killed_and_paused() {
    for system in [real(1), Setting { leader: true, ..real(1) }, Setting { nodes: setting(1).nodes, ..durable() }] {
        for name in ["kill", "pause", "all"] {
            for plan in plans(system.clone(), &[name]).take(200) {
                assert_eq!((check(&plan), check_against(&plan, &system)), (Ok(()), Ok(())));
                let is_meant = |fault: &Fault| name == "all" || class_of(&fault.fault) == name;
                assert!(plan.faults.iter().any(is_meant) && plan.faulty.is_empty(), "{}", plan.to_json());
            }
        }
    }
    assert!(draw(&setting(1), &options(&["kill"]), 1).is_err());
}

#[test]
fn no_fault_looks_for_a_leader_that_nobody_reports() {
    for system in [
        real(3),
        Setting { has_user_nodes: true, ..durable() },
        Setting { has_user_nodes: true, leader: true, ..setting(5) },
    ] {
        for plan in plans(system, &["all", "partition", "pause"]).take(500) {
            assert!(!plan.to_json().contains(LEADER), "{}", plan.to_json());
        }
    }
}

#[test]
fn path_and_variant_of_a_real_system_do_not_change_its_plans() {
    let other = Setting { algorithm: "../b/store.toml".to_owned(), over: Some("fast".to_owned()), ..real(3) };
    for (one, other) in plans(real(3), &["all"]).zip(plans(other, &["all"])).take(50) {
        assert_eq!(Plan { algorithm: one.algorithm.clone(), over: None, ..other }, one);
    }
}

/// The lengths of the partitions in a plan of `temblor test`, us.
fn partitions(length_us: u64, interval_us: u64, seed: u64) -> Vec<u64> {
    let options = Wishes { length_us, interval_us: Some(interval_us), requests: Some(5), ..options(&["partition"]) };
    let plan = draw(&Setting { has_user_nodes: true, ..setting(5) }, &options, seed).unwrap();
    assert_eq!(check(&plan), Ok(()));
    plan.faults.iter().filter_map(|fault| fault.for_us).collect()
}

#[test]
fn faults_of_a_test_vary_around_the_interval_until_the_end() {
    for seed in 0..20 {
        assert!((10_000_000..=12_500_000).contains(&partitions(20_000_000, 10_000_000, seed)[0]));
        assert_eq!(partitions(5_000_000, 10_000_000, seed), [4_500_000]);
        let many = partitions(60_000_000, 200_000, seed);
        assert!((130..170).contains(&many.len()), "{}", many.len());
        assert!(many.iter().any(|us| *us < 50_000) && many.iter().any(|us| *us > 350_000));
    }
}
