//! A few runs of the benchmark `sensitivity`: each workload that stores something sees the loss of an acknowledged write.

#![allow(dead_code, reason = "the benchmark uses the rest of its modules")]

#[path = "../../benches/sensitivity/cluster.rs"]
mod cluster;
#[path = "../../benches/sensitivity/damage.rs"]
mod damage;
#[path = "../../benches/sensitivity/simulation.rs"]
mod simulation;
#[path = "../../src/testing/flaws/store.rs"]
mod store;
#[path = "../../benches/sensitivity/subjects.rs"]
mod subjects;

use serde_json::Value;
use temblor::internal::Exit;

use crate::command::Temblor;
use cluster::Placement;
use damage::Damage;
use simulation::Subject;
use subjects::SUBJECTS;

const SEEDS: u64 = 4;

fn registers() -> Subject {
    Subject::new("lin-kv", "linearizable").unwrap()
}

#[apply(trial!)]
fn every_workload_sees_a_loss_on_all_copies_and_nothing_else() {
    let mut wrong = Vec::new();
    for (label, workload, promises) in SUBJECTS.into_iter().filter(|(label, workload, _)| label == workload) {
        let (subject, mut damaged) = (Subject::new(workload, promises).unwrap(), 0);
        // Before the failover, the primary may hand out the lost element, or take a higher commit.
        let may_be_repaired = ["queue", "kafka"].contains(&workload);
        for placement in [Placement::SingleNode].into_iter().chain((!may_be_repaired).then_some(Placement::Failover)) {
            for seed in 1..=SEEDS {
                let plan = subject.plan(placement, seed).unwrap();
                for damage in [Damage::None, Damage::LastWrite, Damage::Everything] {
                    let trial = subject.run(&plan, placement, damage).unwrap();
                    let expected = if trial.is_damaged { Exit::Violation } else { Exit::Clean };
                    wrong.extend((trial.exit != expected).then_some((label, placement, damage, seed, trial.exit)));
                    damaged += u64::from(trial.is_damaged);
                }
            }
        }
        assert!(damaged >= SEEDS, "{label}: {damaged}");
    }
    assert_eq!(wrong, []);
}

#[apply(trial!)]
fn a_plan_without_the_field_sends_only_its_own_keys() {
    let subject = registers();
    let mut plan = subject.plan(Placement::SingleNode, 1).unwrap();
    let has_substitutes = |history: &str| history.contains(r#""key":100"#);
    assert!(has_substitutes(&subject.run(&plan, Placement::SingleNode, Damage::None).unwrap().history));
    plan.surroundings.keeps_evidence = false;
    assert!(!has_substitutes(&subject.run(&plan, Placement::SingleNode, Damage::None).unwrap().history));
}

#[apply(trial!)]
fn keys_from_before_a_restart_are_still_overwritten_and_deleted() {
    let (subject, mut kinds) = (registers(), Vec::new());
    for seed in 1..=SEEDS {
        let plan = subject.plan(Placement::SingleNode, seed).unwrap();
        let history = subject.run(&plan, Placement::SingleNode, Damage::None).unwrap().history;
        let ops = Vec::from_iter(history.lines().map(|line| serde_json::from_str::<Value>(line).unwrap()));
        let [kill, heal] = ["kill", "heal"].map(|f| ops.iter().position(|op| op["f"] == f).unwrap());
        let is_old =
            |op: &Value| ops[..kill].iter().any(|old| old["f"] == "write" && old["value"]["key"] == op["value"]["key"]);
        kinds.extend(ops[kill..heal].iter().filter(|op| op["type"] == "ok" && is_old(op)).map(|op| op["f"].clone()));
    }
    for f in ["write", "cas", "delete"] {
        assert!(kinds.iter().filter(|kind| *kind == f).count() >= SEEDS as usize, "{f}");
    }
}

#[apply(trial!)]
fn temblor_test_keeps_the_rules_of_maelstrom() {
    let temblor = Temblor::new();
    for (words, keeps) in [("run kv", true), ("test -w lin-kv --nemesis partition", false), ("run g-set", false)] {
        temblor.run(&format!("{words} -x sim --time-limit 2s --seed 1"));
        assert_eq!(temblor.read("results/latest/plan.json").contains("keeps_evidence"), keeps, "{words}");
    }
}
