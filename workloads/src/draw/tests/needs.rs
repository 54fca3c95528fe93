//! Plans for what a promise needs.

use super::roles::{cluster, role};
use super::*;
use crate::draw::{Need, draw_for_needs};

const NEEDS: [Need; 4] = [Need::Restart, Need::FaultyNode, Need::LeaderChange, Need::Outage(1_000_000)];

#[test]
fn a_plan_for_a_need_is_valid_and_has_only_a_chosen_fault() {
    let real = Setting { patience_us: Some(200_000), ..durable() };
    let mut leased = role("app", 2, 2, &["app"]);
    leased.leader = true;
    let mut db = role("db", 3, 1, &["db"]);
    db.serves = true;
    let with_roles = cluster(vec![db, leased]);

    let mut plans = 0;
    for setting in settings().into_iter().chain([real, with_roles]) {
        for name in ["kill", "pause", "partition"] {
            let workload = workloads::of(setting.main_request).next().unwrap().name.to_owned();
            let options = Wishes { workload, ..options(&[name]) };
            for need in NEEDS.into_iter().filter(|need| need.is_reachable(&setting, &options)) {
                let plan = draw_for_needs(&setting, &options, &[need], 1, 7).unwrap();
                assert_eq!((check(&plan), check_against(&plan, &setting)), (Ok(()), Ok(())), "{}", plan.to_json());
                assert_eq!(Vec::from_iter(plan.faults.iter().map(|fault| name_of(&fault.fault))), [name]);
                plans += 1;
            }
        }
    }
    assert!(plans > 40, "{plans}");
}

#[test]
fn a_need_is_out_of_reach_without_its_fault_or_its_time() {
    let reachable = |names: &[&str]| NEEDS.map(|need| need.is_reachable(&durable(), &options(names)));
    assert_eq!(reachable(&["kill"]), [true; 4]);
    assert_eq!(reachable(&["partition"]), [false, false, true, true]);
    assert_eq!(reachable(&["none"]), [false; 4]);
    assert_eq!(reachable(&["duplicate"]), [false; 4]);
    assert!(!Need::Outage(options(&[]).length_us).is_reachable(&durable(), &options(&["kill"])));
}
