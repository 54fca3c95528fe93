//! Random delivery logs in mode `recover`, compared with the naive twin.

use proptest::prelude::*;
use temblor_checkers::header::{Crashes, Header};
use temblor_checkers::options::Options;
use temblor_checkers::verdict::Judgement;

use crate::judge::random::find;
use crate::judge::script::{header, judge, ops};
use crate::judge::twin::{Past, TWINS};

/// What two nodes report: mostly the log as it is, over several lives, now and then something else.
fn reports() -> impl Strategy<Value = Vec<String>> {
    let report = (1..=2u32, 1..=5u32, prop::option::weighted(0.1, 1..=5u32), prop::bool::weighted(0.1));
    prop::collection::vec(report, 0..20).prop_map(|reports| {
        let mut lines: Vec<String> = (1..=5).map(|m| format!("n1 broadcasts m{m}")).collect();
        for (node, position, message, starts) in reports {
            if starts {
                lines.push(format!("nemesis invoke kill {{\"class\":\"kill\",\"node\":\"n{node}\"}}"));
                lines.push(format!("n{node} exits signal 9"));
                lines.push(format!("n{node} starts"));
            }
            lines.push(format!("n{node} delivers m{} @{position}", message.unwrap_or(position)));
        }
        lines
    })
}

/// This many messages are delivered in all, at the positions of their numbers.
const MESSAGES: u64 = 6;

/// What a node reports in one life: a snapshot through a position, if not 0, and the deliveries behind it up to another.
#[derive(Clone, Debug)]
struct Incarnation {
    through: u64,
    last: u64,
    /// One of the deliveries has the wrong message.
    wrong: Option<u64>,
}

fn incarnation(wrong: impl Strategy<Value = Option<u64>>) -> impl Strategy<Value = Incarnation> {
    (0..=MESSAGES, 0..=MESSAGES, wrong).prop_map(|(through, last, wrong)| Incarnation { through, last, wrong })
}

/// The lives of n2 and of n3, the last of which comes as far as it can, and the order in which the nodes' lines are read.
fn incarnations(
    wrong: impl Strategy<Value = Option<u64>> + Clone,
) -> impl Strategy<Value = ([Vec<Incarnation>; 2], Vec<usize>)> {
    let of_node = || {
        prop::collection::vec(incarnation(wrong.clone()), 1..4).prop_map(|mut incarnations| {
            incarnations[0].through = 0;
            incarnations.last_mut().expect("there is one at least").last = MESSAGES;
            incarnations
        })
    };
    ([of_node(), of_node()], prop::collection::vec(0..3usize, 0..60))
}

/// The lines of these lives, a step at a time: each snapshot as the node reports it, or spelled out as the deliveries that it stands for.
fn lines_of(incarnations: &[Vec<Incarnation>; 2], order: &[usize], is_spelled_out: bool) -> Vec<String> {
    let first = (1..=MESSAGES).map(|m| format!("n1 delivers m{m} @{m}")).collect();
    let others = (2..).zip(incarnations).map(|(node, incarnations)| {
        let of_incarnation =
            |(nth, incarnation): (usize, &Incarnation)| of_incarnation(node, nth, incarnation, is_spelled_out);
        incarnations.iter().enumerate().flat_map(of_incarnation).collect()
    });
    let mut waiting: Vec<std::collections::VecDeque<String>> = [first].into_iter().chain(others).collect();
    let broadcasts = (1..=MESSAGES).map(|m| format!("n{} broadcasts m{m}", m % 3 + 1));
    let mut lines: Vec<String> = broadcasts.collect();
    for node in order.iter().copied().chain((0..3).flat_map(|node| std::iter::repeat_n(node, 60))) {
        let step = waiting[node].pop_front();
        lines.extend(step.iter().flat_map(|step| step.split(';')).map(str::to_owned));
    }
    lines.push("nemesis ok drained".to_owned());
    lines
}

/// The steps of a life, each of one line or more.
fn of_incarnation(node: u8, nth: usize, incarnation: &Incarnation, is_spelled_out: bool) -> Vec<String> {
    let mut lines = Vec::new();
    if nth > 0 {
        let kill = format!("nemesis invoke kill {{\"class\":\"kill\",\"node\":\"n{node}\"}}");
        lines.push(format!("{kill};n{node} exits signal 9;n{node} starts"));
    }
    let delivery = |position: u64, message: u64| format!("n{node} delivers m{message} @{position}");
    if incarnation.through > 0 && is_spelled_out {
        lines.push((1..=incarnation.through).map(|at| delivery(at, at)).collect::<Vec<_>>().join(";"));
    } else if incarnation.through > 0 {
        let bytes = (1..=incarnation.through).flat_map(u64::to_le_bytes);
        let fnv = |hash: u64, byte: u8| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01B3);
        let hash = bytes.fold(0xCBF2_9CE4_8422_2325, fnv);
        lines.push(format!("n{node} installed {{\"through\":{},\"hash\":\"{hash:016x}\"}}", incarnation.through));
    }
    let message = |at: u64| if incarnation.wrong == Some(at) { at % MESSAGES + 1 } else { at };
    lines.extend((incarnation.through + 1..=incarnation.last).map(|at| delivery(at, message(at))));
    lines
}

/// What is violated of all that a delivery log promises.
fn violated(lines: &[String]) -> Vec<String> {
    let promises =
        ["stable-log", "no-duplication", "fifo-order", "causal-order", "gap-free-order", "agreement", "validity"];
    let recover = Header { crashes: Crashes::Recover, ..header(3, &promises) };
    let verdict = judge(Some(&recover), &ops(&lines.join("\n")), &Options::default());
    let invalid = verdict.properties.iter().filter(|p| p.promised.is_some() && p.judgement != Judgement::Valid);
    invalid.map(|property| property.property.clone()).collect()
}

proptest! {
    #![proptest_config(ProptestConfig { cases: quick_tier::cases(1000), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn an_incarnation_may_go_on_from_an_earlier_snapshot_than_the_incarnation_before((incarnations, order) in incarnations(Just(None))) {
        prop_assert_eq!(violated(&lines_of(&incarnations, &order, false)), Vec::<String>::new());
    }

    #[test]
    fn a_snapshot_is_judged_like_the_deliveries_that_it_stands_for((incarnations, order) in incarnations(prop::option::weighted(0.2, 1..=MESSAGES))) {
        let (short, long) = (violated(&lines_of(&incarnations, &order, false)), violated(&lines_of(&incarnations, &order, true)));
        prop_assert_eq!(short.is_empty(), long.is_empty(), "{:?} {:?}", short, long);
    }

    #[test]
    fn stable_log_agrees_with_its_twin(lines in reports()) {
        let recover = Header { crashes: Crashes::Recover, ..header(2, &["stable-log", "no-duplication"]) };
        let ops = ops(&lines.join("\n"));
        let options = Options::default();
        let verdict = judge(Some(&recover), &ops, &options);
        let past = Past::new(&recover, &ops, options.fifo_gaps.unwrap_or_default());
        let (_, twin) = TWINS.iter().find(|(name, _)| *name == "stable-log").expect("every checker has a twin");
        let expected = twin(&past).len() as u64;
        let found = find(&verdict, "stable-log");
        prop_assert_eq!(found.violations, expected);
        prop_assert_eq!(found.judgement == Judgement::Invalid, expected > 0);
    }
}
