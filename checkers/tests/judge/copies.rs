//! `replicas-agree` on random rounds: compared with its twin, on replicas that are slow but correct, and on flawed ones.

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;
use serde_json::{Value, json};
use temblor_checkers::check::check;
use temblor_checkers::options::Options;
use temblor_checkers::verdict::{Judgement, PropertyVerdict};

use crate::judge::random::find;
use crate::judge::script::header;
use crate::judge::twin::copies::{Line, Rounds, agrees, violations};

const NODES: [&str; 3] = ["n1", "n2", "n3"];
const PARTS: usize = 2;
/// The time to agree of the simulated replicas, in rounds.
const WITHIN: usize = 4;

/// The verdict on rounds that are one second apart.
fn judged(rounds: &Rounds, within: usize) -> PropertyVerdict {
    let mut lines: Vec<(usize, &str, &str, &str, Value)> =
        vec![(0, "nemesis", "info", "run", json!(header(3, &["replicas-agree"])))];
    lines.extend(NODES.map(|node| (0, node, "info", "start", json!({ "incarnation": 1 }))));
    for (at, round) in rounds.iter().enumerate() {
        for (node, parts) in NODES.into_iter().zip(round) {
            for (part, line) in parts.iter().enumerate() {
                let mut value = json!({ "part": format!("p{part}") });
                if let Some(Line { position, members, state }) = line {
                    value["position"] = json!(position);
                    value["members"] = members.iter().map(|member| NODES[*member]).collect();
                    value["state"] = json!(state);
                }
                lines.push((at, node, "info", "copy", value));
            }
        }
        lines.push((at, "nemesis", "info", "compare", json!({ "answered": NODES, "within_us": within * 1_000_000 })));
    }
    lines.extend(
        [("info", "compared"), ("ok", "drained")].map(|(kind, f)| (rounds.len(), "nemesis", kind, f, json!({}))),
    );
    let text = String::from_iter(lines.into_iter().enumerate().map(|(index, (at, process, kind, f, value))| {
        let time = at * 1_000_000_000;
        json!({ "index": index, "time": time, "process": process, "type": kind, "f": f, "value": value }).to_string()
            + "\n"
    }));
    find(&check(|| Ok(text.as_bytes()), &Options::default()).unwrap(), "replicas-agree").clone()
}

fn shapes(verdict: &PropertyVerdict) -> Vec<&str> {
    let mut shapes = Vec::from_iter(verdict.witnesses.iter().map(|witness| &*witness.shape));
    shapes.sort();
    shapes
}

/// Rounds in which most lines repeat those of the round before.
fn random_rounds() -> impl Strategy<Value = Rounds> {
    let members = prop_oneof![8 => Just(vec![0, 1, 2]), 1 => Just(vec![0, 1]), 1 => Just(vec![1, 2])];
    let line = (prop::option::weighted(0.8, 0..3u64), members, 0..3u64);
    let line =
        prop::option::weighted(0.9, line.prop_map(|(position, members, state)| Line { position, members, state }));
    let changes = vec(vec((0..3usize, 0..PARTS, line.clone()), 0..2), 2..5);
    (vec(vec(line, PARTS), 3), changes).prop_map(|(first, changes)| {
        let mut rounds = vec![first];
        for changes in changes {
            let mut round = rounds[rounds.len() - 1].clone();
            changes.into_iter().for_each(|(node, part, line)| round[node][part] = line);
            rounds.push(round);
        }
        rounds
    })
}

/// What a simulated replica prints as its position.
#[derive(Clone, Copy, Debug)]
enum Position {
    Unknown,
    Applied,
    /// It has the whole log long before it has applied it.
    Received,
    /// Heartbeats follow the entries, and each replica reports them so many rounds late.
    WithHeartbeats(u64),
}

fn positions() -> impl Strategy<Value = Position> {
    select(
        &[
            Position::Unknown,
            Position::Applied,
            Position::Received,
            Position::WithHeartbeats(0),
            Position::WithHeartbeats(1),
        ][..],
    )
}

/// A replica's line in a round, after it has applied some of the entries.
fn line(position: Position, (applied, entries): (u64, u64), round: usize, node: usize) -> Line {
    let position = match position {
        Position::Unknown => None,
        Position::Applied => Some(applied),
        Position::Received => Some(entries),
        Position::WithHeartbeats(_) if applied < entries => Some(applied),
        Position::WithHeartbeats(lag) => Some(entries + 1 + round as u64 - lag * (node as u64 % 2)),
    };
    Line { position, members: vec![0, 1, 2], state: applied }
}

/// n1 has all entries. Each other node takes a step after each of its pauses: it applies entries of one part, which it may lack until then.
fn slow_rounds(position: Position, entries: u64, steps: &[Vec<(usize, usize, u64)>], lacks_parts: bool) -> Rounds {
    let mut applied = [[entries; PARTS], [0; PARTS], [0; PARTS]];
    let mut steps = Vec::from_iter(steps.iter().map(|steps| (0, steps.iter().cycle().peekable())));
    let mut rounds = Vec::new();
    while rounds.last().is_none_or(|round: &Vec<_>| !(0..PARTS).all(|part| agrees(round, part))) {
        for (own, (waited, steps)) in applied[1..].iter_mut().zip(&mut steps) {
            *waited += 1;
            if let Some((_, part, count)) = steps.next_if(|(pause, ..)| *waited >= *pause) {
                let part = if own[*part] < entries { *part } else { 1 - *part };
                own[part] = entries.min(own[part] + count);
                *waited = 0;
            }
        }
        let copy = |node: usize, done: u64| {
            (done > 0 || !lacks_parts).then(|| line(position, (done, entries), rounds.len(), node))
        };
        rounds.push(Vec::from_iter((0..3).map(|node| applied[node].map(|done| copy(node, done)).to_vec())));
    }
    rounds
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(quick_tier::cases(256)))]

    #[test]
    fn the_checker_agrees_with_its_twin(rounds in random_rounds()) {
        let verdict = judged(&rounds, rounds.len() - 1);
        let mut expected = violations(&rounds);
        expected.sort();
        prop_assert_eq!(shapes(&verdict), expected);
        let has_agreed = |part| rounds.iter().any(|round| agrees(round, part));
        prop_assert!(verdict.judgement != Judgement::Valid || (0..PARTS).all(has_agreed));
    }

    #[test]
    fn replicas_that_make_progress_within_the_time_never_violate_it(
        position in positions(),
        entries in 1..6u64,
        steps in vec(vec((1..=WITHIN, 0..PARTS, 1..3u64), 1..4), 2),
        lacks_parts: bool,
    ) {
        let rounds = slow_rounds(position, entries, &steps, lacks_parts);
        for count in 1..rounds.len() {
            prop_assert_eq!(judged(&rounds[..count].to_vec(), WITHIN).judgement, Judgement::Unknown, "after {} rounds", count);
        }
        prop_assert_eq!(judged(&rounds, WITHIN).judgement, Judgement::Valid);
    }

    #[test]
    fn each_flaw_has_its_shape(position in positions(), node in 0..3usize, flaw in select(&["diverged", "stuck", "members"][..])) {
        let copy = |round: usize, at: usize| match flaw {
            _ if at != node => Some(line(position, (5, 5), round, at)),
            "diverged" => Some(Line { state: 9, ..line(position, (5, 5), round, at) }),
            "stuck" => Some(line(position, (2, 5), round, at)),
            _ => None,
        };
        let rounds = Vec::from_iter((0..=WITHIN).map(|round| Vec::from_iter((0..3).map(|at| vec![copy(round, at)]))));
        // The positions are all that tells the first two flaws apart.
        let expected = match (flaw, position) {
            ("diverged", Position::Unknown) => "stuck",
            ("stuck", Position::Received) => "diverged",
            _ => flaw,
        };
        let verdict = judged(&rounds, WITHIN);
        prop_assert_eq!(shapes(&verdict), [expected]);
        prop_assert!(verdict.witnesses[0].sentence.starts_with(NODES[node]), "{}", verdict.witnesses[0].sentence);
    }
}
