//! Histories that are too long to be written down: what the judge keeps of them, and for how long it waits.

use temblor_checkers::header::{Acknowledges, Header};
use temblor_checkers::options::Options;
use temblor_checkers::verdict::{Judgement, Standing};

use crate::judge::random::find;
use crate::judge::script::{header, judge, ops, render};

/// The logs of three nodes, one after the other. With `swaps`, n1 delivers two messages of n3 in the wrong order.
fn node_after_node(count: usize, swaps: bool) -> String {
    let mut script = String::new();
    for (node, round) in (1..=3).flat_map(|node| (0..count).map(move |round| (node, round))) {
        script += &format!("n{node} broadcasts m{}\n", 3 * round + node);
        for sender in 1..=3 {
            let is_swapped = swaps && (node, sender, round / 2) == (1, 3, 2);
            script += &format!("n{node} delivers m{}\n", 3 * (round ^ usize::from(is_swapped)) + sender);
        }
    }
    script + "nemesis ok drained"
}

#[test]
fn long_logs_of_one_node_after_the_other_are_judged_exactly() {
    let promises = ["validity", "uniform-agreement", "no-creation", "fifo-order", "causal-order", "total-order"];
    let verdict =
        |swaps| judge(Some(&header(3, &promises)), &ops(&node_after_node(20_000, swaps)), &Options::default());
    assert_eq!(render(&verdict(false)), "Clean, uniform-reliable and fifo-total");
    let swapped = verdict(true);
    assert_eq!(["no-creation", "fifo-order", "total-order"].map(|name| find(&swapped, name).violations), [0, 1, 2]);
    assert_eq!(find(&swapped, "fifo-order").witnesses[0].steps.len(), 4, "the broadcasts are far behind");
}

#[test]
fn what_is_dropped_at_a_bound_is_neither_a_violation_nor_clean() {
    let judgement = |nodes, name, script: &str| {
        find(
            &judge(
                Some(&header(nodes, &[name])),
                &ops(&format!("{script} \n nemesis ok drained")),
                &Options::default(),
            ),
            name,
        )
        .judgement
    };
    assert_eq!(judgement(1025, "no-creation", "n1 delivers m1 \n n1025 broadcasts m1"), Judgement::Unknown);
    assert_eq!(judgement(1025, "no-creation", "n1 delivers m2 \n n1025 broadcasts m1"), Judgement::Invalid);
    assert_eq!(judgement(1025, "eventual-leadership", "n1025 leads 1"), Judgement::Unknown);
    let swap =
        |incarnations| "n1 starts \n".repeat(incarnations) + "n1 broadcasts m1 \n n1 broadcasts m2 \n n2 delivers m2";
    assert_eq!(judgement(2, "fifo-order", &swap(255)), Judgement::Invalid);
    assert_eq!(judgement(2, "fifo-order", &swap(256)), Judgement::Unknown);
}

#[test]
fn ten_violations_are_shown_and_all_are_counted() {
    let many: String =
        (1..=12).map(|m| format!("n1 broadcasts m{m} \n n1 delivers m{m} \n n1 delivers m{m} \n")).collect();
    let verdict = judge(Some(&header(1, &["no-duplication"])), &ops(&many), &Options::default());
    let duplicates = find(&verdict, "no-duplication");
    assert_eq!((duplicates.violations, duplicates.witnesses.len()), (12, 10));
    assert!(duplicates.witnesses.iter().all(|witness| witness.steps.len() == 2));
}

#[test]
fn of_many_messages_that_are_acknowledged_for_ever_none_is_forgotten() {
    let forever = Header { ok: Acknowledges::Delivered, ..header(1, &["uniform-agreement"]) };
    let many: String = (1..=150).map(|m| format!("c1 asks n1 m{m} \n c1 ok n1 m{m} \n")).collect();
    let verdict = judge(Some(&forever), &ops(&format!("{many} nemesis ok drained")), &Options::default());
    let uniform = find(&verdict, "uniform-agreement");
    assert_eq!(uniform.violations, 150);
}

#[test]
fn clock_faults_that_were_not_applied_leave_room_for_one_that_excuses_a_lease() {
    let mut lines = vec!["n1 start".to_owned()];
    for id in 2..1_100 {
        for kind in ["invoke", "fail"] {
            lines.push(format!(r#"nemesis {kind} clock-{id} {{"id":{id},"class":"clock","node":"n1"}}"#));
        }
    }
    let ending = r#"
        nemesis invoke clock-jump {"id":1,"class":"clock","node":"n1"}
        nemesis ok clock-jump {"id":1,"class":"clock","node":"n1"}
        c1 invoke acquire n1 {"key":0,"lease_ms":9}
        c1 ok acquire n1 {"key":0,"lease_ms":9,"token":7}
        c1 invoke renew n1 {"key":0,"token":7,"lease_ms":9}
        c1 fail renew n1 {"key":0,"token":7,"lease_ms":9,"error_code":22}
        nemesis ok drained"#;
    let verdict = judge(Some(&header(1, &["lease-kept"])), &ops(&(lines.join("\n") + ending)), &Options::default());
    std::assert_matches!(find(&verdict, "lease-kept").standing, Standing::NotInForce(_));
}
