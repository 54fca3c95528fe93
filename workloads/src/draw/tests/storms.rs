//! Storms stay within the model, the options and the limits.

use std::collections::BTreeSet;

use super::roles::three_roles;
use super::{durable, options, settings};
use crate::draw::{StormLimits, Wishes, draw_storm};
use crate::faults::name_of;
use crate::plan::{Ask, Plan};
use crate::setting::Setting;
use crate::validity::{check, check_against};

fn storms(setting: &Setting, options: &Wishes, limits: StormLimits) -> Vec<Plan> {
    (0..200).filter_map(|seed| draw_storm(setting, options, limits, seed).unwrap()).collect()
}

fn faults(plan: &Plan) -> BTreeSet<&'static str> {
    plan.faults.iter().map(|fault| name_of(&fault.fault)).collect()
}

#[test]
fn every_storm_is_within_the_model() {
    let of_sets = (three_roles(3), Wishes { workload: "g-set".to_owned(), ..options(&["all"]) });
    for (setting, options) in settings().into_iter().map(|setting| (setting, options(&["all"]))).chain([of_sets]) {
        let plans = storms(&setting, &options, StormLimits::default());
        assert_eq!(plans.len(), 200);
        for plan in plans {
            check(&plan).unwrap();
            check_against(&plan, &setting).unwrap();
            let victims: BTreeSet<&str> = plan.faults.iter().filter_map(|fault| fault.fault.victim()).collect();
            assert!(victims.len() <= setting.faulty_max as usize, "{}", plan.to_json());
        }
    }
}

#[test]
fn each_fault_is_on_in_some_storms_and_off_in_others() {
    let plans = storms(&durable(), &options(&["all"]), StormLimits::default());
    for name in ["loss", "jitter", "duplicate", "reorder", "partition", "restart", "lose-unsynced", "pause"] {
        let count = plans.iter().filter(|plan| faults(plan).contains(name)).count();
        assert!((15..185).contains(&count), "{name}: {count}");
    }
}

#[test]
fn a_storm_has_only_the_faults_that_were_named() {
    for name in ["loss", "partition", "restart"] {
        let plans = storms(&durable(), &options(&[name]), StormLimits::default());
        assert!(
            !plans.is_empty() && plans.iter().all(|plan| faults(plan) == [name].into() && plan.faulty.is_empty()),
            "{name}"
        );
    }
    for name in ["none", "stutter"] {
        assert_eq!(storms(&durable(), &options(&[name]), StormLimits::default()), []);
    }
}

#[test]
fn a_storm_scales_with_the_patience_and_keeps_its_limits() {
    let real = Setting { patience_us: Some(1_000_000), ..durable() };
    let within =
        |us: u64| storms(&real, &options(&["all"]), StormLimits { length_max_us: Some(us), ..StormLimits::default() });
    assert_eq!(within(2_900_000), []);
    assert_eq!(within(9_000_000).iter().filter(|plan| (3_000_000..=9_000_000).contains(&plan.length_us)).count(), 200);
    let fixed = StormLimits { keeps_length: true, keeps_rate: true, length_max_us: None };
    let plans = storms(&durable(), &Wishes { rate: 10, ..options(&["all"]) }, fixed);
    assert_eq!(plans.iter().filter(|plan| (plan.length_us, plan.operations.len()) == (3_000_000, 30)).count(), 200);
}

#[test]
fn a_storm_waits_for_the_tests_that_are_its_only_load() {
    let setting = Setting { main_request: Ask::Own, patience_us: Some(1_000_000), ..durable() };
    let plans = storms(&setting, &Wishes { workload: "tests".to_owned(), ..options(&["all"]) }, StormLimits::default());
    assert!(!plans.is_empty());
    for plan in plans {
        assert_eq!(Vec::from_iter(plan.scenes.iter().map(|scene| scene.at_us)), [0]);
        check(&plan).unwrap();
    }
}
