//! Nodes leave and join in random histories of broadcasts and of replicated logs. `clients.rs` does the same to objects.

use std::collections::{BTreeMap, VecDeque};

use proptest::prelude::*;
use temblor_checkers::header::{Acknowledges, Crashes, Header};
use temblor_checkers::options::Options;

use crate::judge::random::{self, agrees_with_twins};
use crate::judge::replicas;
use crate::judge::script::{header, judge, ops};

/// Replaces each line `change n2 3` by the next three steps of n2 on its way out of the group and back in.
pub(super) fn with_changes(lines: impl IntoIterator<Item = String>, spares: &[String]) -> Vec<String> {
    let mut steps = BTreeMap::from_iter(spares.iter().map(|name| (name.clone(), 2)));
    let (mut all, mut rest) = (Vec::new(), VecDeque::from_iter(lines));
    while let Some(line) = rest.pop_front() {
        let Some((node, count)) = line.strip_prefix("change ").and_then(|rest| rest.split_once(' ')) else {
            all.push(line);
            continue;
        };
        let step = steps.entry(node.to_owned()).or_default();
        for _ in 0..count.parse().unwrap() {
            let what = ["invoke leave", "ok leave", "invoke join", "ok join"][*step % 4];
            if what == "invoke join" {
                complete_requests(node, &mut all, &mut rest);
            }
            all.push(format!(r#"nemesis {what} {{"id":99,"class":"membership","node":"{node}"}}"#));
            *step += 1;
        }
    }
    all
}

/// Brings forward the replies that a node still owes. It is gone before its successor starts.
fn complete_requests(node: &str, all: &mut Vec<String>, rest: &mut VecDeque<String>) {
    let word = |line: &str, at: usize| line.split(' ').nth(at).unwrap_or_default().to_owned();
    let latest = BTreeMap::from_iter(all.iter().map(|line| (word(line, 0), (word(line, 1), word(line, 3)))));
    for (client, _) in latest.iter().filter(|(_, (kind, to))| kind == "invoke" && to == node) {
        all.extend(rest.iter().position(|line| word(line, 0) == *client).and_then(|at| rest.remove(at)));
    }
}

/// These lines, with changes of members among them.
fn changing(lines: impl Strategy<Value = Vec<String>>) -> impl Strategy<Value = Vec<String>> {
    let change = (any::<prop::sample::Index>(), 1..=3u8, prop_oneof![Just(4u8), 1..=4u8]);
    (lines, prop::collection::vec(change, 1..4)).prop_map(|(mut lines, changes)| {
        for (at, node, steps) in changes {
            lines.insert(at.index(lines.len() + 1), format!("change n{node} {steps}"));
        }
        lines.push("nemesis ok drained".to_owned());
        lines
    })
}

#[test]
fn only_a_correct_sender_has_to_report_what_it_acknowledged() {
    let (crashes, ok, spares) = (Crashes::Recover, Acknowledges::Delivered, vec!["n3".to_owned()]);
    let header = Header { crashes, ok, spares, ..header(3, &["validity"]) };
    let shapes = |exit: &str, delivery: &str| {
        let lines =
            ["c1 ok n3 m4", exit, "change n3 2", delivery, "n3 broadcasts m1", "n3 delivers m1", "nemesis ok drained"];
        let lines = with_changes(lines.map(str::to_owned), &header.spares);
        let verdict = judge(Some(&header), &ops(&lines.join("\n")), &Options::default());
        Vec::from_iter(random::find(&verdict, "validity").witnesses.iter().map(|witness| witness.shape.clone()))
    };
    assert_eq!(shapes("n3 exits signal 9", "n1 delivers m4"), [""; 0]);
    assert_eq!(shapes("n3 exits signal 9", ""), ["forgotten"]);
    assert_eq!(shapes("", "n1 delivers m4"), ["acknowledged-not-taken"]);
}

proptest! {
    #![proptest_config(ProptestConfig { cases: quick_tier::cases(300), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn on_broadcasts_every_checker_agrees_with_its_twin(
        lines in changing(prop_oneof![prop::collection::vec(random::line(), 0..40), random::correct_run()]),
        (header, options) in random::terms(), has_spare in any::<bool>(),
    ) {
        let spares = Vec::from_iter(has_spare.then(|| "n3".to_owned()));
        let header = Header { requested: vec!["membership".to_owned()], spares, ..header };
        agrees_with_twins(&with_changes(lines, &header.spares), &header, &options)?;
    }

    #[test]
    fn on_logs_every_checker_agrees_with_its_twin(lines in changing(prop::collection::vec(replicas::line(), 0..30))) {
        let (header, options) = replicas::terms();
        agrees_with_twins(&with_changes(lines, &[]), &header, &options)?;
    }
}
