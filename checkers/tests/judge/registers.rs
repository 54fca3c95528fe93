//! Registers: random histories compared with the naive twin.

use proptest::prelude::*;
use temblor_checkers::header::{Header, Refusals};
use temblor_checkers::options::{FifoGaps, Options};
use temblor_checkers::verdict::Judgement;

use crate::judge::random::{agrees_with_twins, find};
use crate::judge::script::{header, judge, ops};
use crate::judge::twin::{Past, TWINS, could_be_stale};

/// A line about one of two registers.
fn line() -> impl Strategy<Value = String> {
    let (client, key) = (1..=4u8, 1..=2u8);
    let value = || prop::sample::select(vec!["-", "1", "2"]);
    (0..16u8, client, key, value(), value()).prop_map(|(kind, c, k, a, b)| match kind {
        0..=2 => format!("c{c} gets n1 x{k}"),
        3..=5 => format!("c{c} got n1 x{k} {a}"),
        6..=7 => format!("c{c} puts n1 x{k} {a}"),
        8..=9 => format!("c{c} put n1 x{k} {a}"),
        10 => format!("c{c} loses n1 x{k} {a}"),
        11..=12 => format!("c{c} swaps n1 x{k} {a} {b}"),
        13 => format!("c{c} swapped n1 x{k} {a} {b}"),
        14 => format!("c{c} kept n1 x{k} {a} {b}"),
        _ => format!("c{c} {}", if a == "-" { "busy n1".to_owned() } else { format!("absent n1 x{k}") }),
    })
}

/// Each step moves a client on: it asks, its operation takes effect, or it gets the reply.
fn correct_history(steps: &[(usize, bool)]) -> Vec<String> {
    let (mut lines, mut held, mut written) = (Vec::new(), "-".to_owned(), 0);
    let mut open: [Option<(Option<u32>, Option<String>)>; 3] = Default::default();
    for &(client, writes) in steps {
        open[client] = match open[client].take() {
            None if writes => {
                written += 1;
                lines.push(format!("c{client} puts n1 x1 {written}"));
                Some((Some(written), None))
            }
            None => {
                lines.push(format!("c{client} gets n1 x1"));
                Some((None, None))
            }
            Some((value, None)) => {
                held = value.map_or(held, |value| value.to_string());
                Some((value, Some(format!("c{client} {} n1 x1 {held}", if value.is_some() { "put" } else { "got" }))))
            }
            Some((_, Some(reply))) => {
                lines.push(reply);
                None
            }
        };
    }
    lines
}

proptest! {
    #![proptest_config(ProptestConfig { cases: quick_tier::cases(1000), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn on_any_lines_about_registers_the_checker_agrees_with_its_twin(
        lines in prop::collection::vec(line(), 0..24), observes in any::<bool>(),
    ) {
        let names: Vec<&str> = TWINS.iter().map(|(name, _)| *name).collect();
        let refusals = if observes { Refusals::Observe } else { Refusals::Ignore };
        let header = Header { refusals, ..header(3, &names) };
        let lines: Vec<String> = lines.into_iter().chain(["nemesis ok drained".to_owned()]).collect();
        agrees_with_twins(&lines, &header, &Options::default())?;
    }

    #[test]
    fn one_bad_read_in_a_correct_history_has_a_true_explanation(
        steps in prop::collection::vec((0..3_usize, any::<bool>()), 10..30), bad in any::<prop::sample::Index>(), value in 0..6_u8,
    ) {
        let mut lines = correct_history(&steps);
        let reads = Vec::from_iter((0..lines.len()).filter(|at| lines[*at].contains(" got ")));
        if !reads.is_empty() {
            let line = &mut lines[*bad.get(&reads)];
            let value = if value == 0 { "-".to_owned() } else { value.to_string() };
            *line = format!("{} {value}", line.rsplit_once(' ').unwrap().0);
        }
        // The judge of scripts checks the claims.
        let verdict = judge(Some(&header(1, &["linearizable"])), &ops(&lines.join("\n")), &Options::default());
        for witness in &find(&verdict, "linearizable").witnesses {
            prop_assert!(!witness.sentence.contains("fits no order"), "{}", witness.sentence);
        }
    }

    #[test]
    fn exercised_are_answers_that_could_have_been_stale(
        mut lines in prop::collection::vec(line(), 0..24), observes in any::<bool>(),
    ) {
        // A write of the initial value makes it new again.
        let renews = |line: &String| line.ends_with('-') && (line.contains(" puts ") || line.contains(" swaps "));
        lines.retain(|line| !renews(line));
        let refusals = if observes { Refusals::Observe } else { Refusals::Ignore };
        let header = Header { refusals, ..header(3, &["linearizable"]) };
        let ops = ops(&(lines.join("\n") + "\nnemesis ok drained"));
        let verdict = judge(Some(&header), &ops, &Options::default());
        let property = find(&verdict, "linearizable");
        if property.judgement != Judgement::Invalid {
            let past = Past::new(&header, &ops, FifoGaps::default());
            prop_assert_eq!(property.exercised, could_be_stale(&past));
        }
    }
}

#[test]
fn a_refusal_for_another_reason_says_nothing_of_a_key_that_is_a_text() {
    let header = Header { refusals: Refusals::Observe, ..header(1, &["linearizable"]) }.with_checksum();
    let line = |index: usize, client: u32, kind: &str, rest: &str| {
        format!("{{\"index\":{index},\"time\":{index},\"process\":{client},\"type\":\"{kind}\",{rest}}}\n")
    };
    let (write, cas) = (
        r#""f":"write","value":{"node":"n1","key":"a","value":1}"#,
        r#""f":"cas","value":{"node":"n1","key":"a","from":1,"to":2}"#,
    );
    let run = format!(
        "{{\"index\":0,\"time\":0,\"process\":\"nemesis\",\"type\":\"info\",\"f\":\"run\",\"value\":{}}}\n",
        serde_json::to_string(&header).unwrap()
    );
    let refused = format!("{cas},\"error\":[\"code 11\",\"not now\"]");
    let history = run
        + &line(1, 1, "invoke", write)
        + &line(2, 1, "ok", write)
        + &line(3, 2, "invoke", cas)
        + &line(4, 2, "fail", &refused);
    let verdict = temblor_checkers::check::check(|| Ok(history.as_bytes()), &Options::default()).unwrap();
    let judged = verdict.properties.iter().find(|judged| judged.property == "linearizable").unwrap();
    assert_eq!(judged.judgement, Judgement::Valid);
}
