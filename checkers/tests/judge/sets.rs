//! Sets at random, and their statistics: reads during the run and in the end.

use proptest::prelude::*;
use serde_json::{Value, json};
use temblor_checkers::options::Options;
use temblor_checkers::statistics::{Availability, Quantiles, Statistics};

use crate::judge::clients::{Turn, agree, runs};
use crate::judge::script::{header, judge, ops};

const SETS: [&str; 3] = ["reads-complete", "reads-invent-nothing", "reads-repeat-nothing"];

/// The statistics of a history with this script.
fn statistics(script: &str) -> Statistics {
    let script = format!("n1 starts\n{script}\nnemesis ok drained");
    judge(Some(&header(2, &SETS)), &ops(&script), &Options::default()).statistics.expect("there are requests")
}

#[test]
fn an_element_is_stable_once_no_read_lacks_it() {
    // A line takes 1 ms. Element 1 is known at 2 ms; the last read without it is asked for at 5 ms, though another ends after it.
    let statistics = statistics(
        r#"c1 invoke add n1 {"element":1}
           c1 ok add n1 {"element":1}
           c3 invoke read n2 {}
           c1 invoke add n1 {"element":2}
           c4 invoke read n2 {}
           c4 ok read n2 {"value":[]}
           c3 ok read n2 {"value":[]}
           c5 invoke read n1 {}
           c5 ok read n1 {"value":[1,1,2]}
           c1 invoke add n1 {"element":3}
           c1 fail add n1 {"element":3}
           c6 invoke add n1 {"element":4}
           c6 ok add n1 {"element":4}
           c5 invoke read n1 {}
           c5 ok read n1 {"value":[1,2]}"#,
    );
    let visibility = statistics.visibility.expect("there are reads");
    let counts = [visibility.attempts, visibility.stable, visibility.lost, visibility.never_read, visibility.stale];
    assert_eq!(counts, [4, 2, 1, 1, 1]);
    assert_eq!(visibility.duplicated, 1);
    // The last read of n2 lacks 1, and that of n1 lacks 4, which n2 never had.
    assert_eq!((visibility.partly_missing, visibility.missing_at), (1, ["n2".to_owned()].into()));
    assert_eq!(visibility.gone, 1);
    let quantiles = Quantiles { least_us: 0, median_us: 3_000, p95_us: 3_000, p99_us: 3_000, longest_us: 3_000 };
    assert_eq!(visibility.stable_latencies, Some(quantiles));
    assert_eq!(statistics.availability["add"], Availability { asked: 4, ok: 2 });
    assert_eq!(statistics.availability["read"], Availability { asked: 4, ok: 4 });
}

fn ask(turn: &Turn) -> (&'static str, Value) {
    match turn.pick % 5 {
        0..=2 => ("add", json!({ "element": turn.numbers[0] })),
        _ => ("read", json!({})),
    }
}

fn answer(turn: &Turn, f: &'static str, value: &mut Value) {
    if f == "read" {
        value["value"] = json!(turn.numbers[..turn.numbers.len().min(usize::from(turn.pick) % 5)]);
    }
}

/// Latencies as Jepsen defines them: every read is asked of every element.
fn latencies(lines: &[(u64, Vec<i64>)], known_ns: u64, element: i64) -> Option<u64> {
    let last =
        |has: bool| lines.iter().filter(|(_, list)| list.contains(&element) == has).map(|(asked, _)| *asked).max();
    let (present, absent) = (last(true)?, last(false));
    absent.is_none_or(|absent| absent < present).then(|| absent.map_or(0, |absent| absent.saturating_sub(known_ns)))
}

proptest! {
    #![proptest_config(ProptestConfig { cases: quick_tier::cases(1000), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn on_any_requests_for_a_set_every_checker_agrees_with_its_twin(run in runs()) {
        agree(&run, ask, answer)?;
    }

    #[test]
    fn latencies_are_those_of_every_read_and_every_element(
        reads in prop::collection::vec((0..6usize, prop::collection::vec(0..4i64, 0..5)), 0..12),
    ) {
        // Element e is added at line 2e + 1; then come the reads, some of which are asked for early and answered late.
        let mut lines: Vec<String> = Vec::new();
        for element in 0..4 {
            lines.push(format!("c1 invoke add n1 {{\"element\":{element}}}"));
            lines.push(format!("c1 ok add n1 {{\"element\":{element}}}"));
        }
        let mut waiting = std::collections::VecDeque::new();
        let mut all = Vec::new();
        for (client, (delay, list)) in (10..).zip(&reads) {
            waiting.insert(waiting.len().min(*delay), (client, lines.len() as u64 + 1, list.clone()));
            lines.push(format!("c{client} invoke read n1 {{}}"));
            if client % 2 == 0 && let Some((client, asked, list)) = waiting.pop_back() {
                lines.push(format!("c{client} ok read n1 {{\"value\":{list:?}}}"));
                all.push((asked * 1_000_000, list));
            }
        }
        let Some(visibility) = statistics(&lines.join("\n")).visibility else { return Ok(()) };
        let expected = (0..4).filter_map(|element| latencies(&all, (element as u64 * 2 + 2) * 1_000_000, element));
        let mut expected: Vec<u64> = expected.map(|ns| ns / 1_000).collect();
        expected.sort();
        prop_assert_eq!(visibility.stable, expected.len() as u64);
        prop_assert_eq!(visibility.stable_latencies.map(|q| (q.least_us, q.longest_us)), expected.first().copied().zip(expected.last().copied()));
    }
}
