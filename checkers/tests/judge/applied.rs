//! Replicated logs at random: with no-ops, batches, snapshots, replays, and flawed replicas.

use serde_json::json;
use temblor_checkers::check::check;
use temblor_checkers::options::Options;
use temblor_checkers::verdict::Judgement;

use crate::judge::random::find;
use crate::judge::twin::applied::{Line, has_duplicate, has_fork, has_gap};
use crate::linearizability::dice::Dice;

const PROPERTIES: [&str; 3] = ["state-machine-safety", "gap-free-order", "no-duplication"];
const SEEDS: u64 = 2_000;

/// The lines of three correct replicas, one after the other. A life may begin or end within a batch.
fn correct(dice: &mut Dice, batch_max: u32) -> Vec<Line> {
    let first = [0, 1, 1 << 40, u64::MAX - 11][dice.below(4) as usize];
    let indexes: Vec<u64> =
        (first..=first + 11).flat_map(|index| vec![index; dice.below(batch_max + 3).min(batch_max) as usize]).collect();
    let has_states = dice.chance(50);
    let mut lines = Vec::new();
    for node in 1..=3 {
        let mut next = 0;
        for incarnation in 1..=1 + dice.below(3) {
            next = dice.below(next as u32 + 1) as usize;
            while next < indexes.len() && dice.chance(90) {
                let is_snapshot = dice.chance(15);
                if is_snapshot {
                    let through = indexes[next].saturating_add(dice.below(4).into());
                    next = indexes.partition_point(|index| *index <= through) - 1;
                }
                let number = next as u64 + 1;
                lines.push(Line {
                    node,
                    incarnation,
                    index: indexes[next],
                    message: (!is_snapshot).then_some(number),
                    state: has_states.then_some(number),
                });
                next += 1;
            }
        }
    }
    lines
}

fn violated(lines: &[Line]) -> [bool; 3] {
    let header = json!({ "format": 1, "system": "log", "nodes": ["n1", "n2", "n3"], "crashes": "recover", "faulty_max": 3, "ok": "taken", "promises": {} });
    let mut ops = vec![("nemesis".to_owned(), "run", header)];
    for incarnation in lines.chunk_by(|a, b| (a.node, a.incarnation) == (b.node, b.incarnation)) {
        let node = format!("n{}", incarnation[0].node);
        ops.push((node.clone(), "program-start", json!({})));
        for Line { index, message, state, .. } in incarnation {
            let f = if message.is_some() { "deliver" } else { "installed" };
            ops.push((node.clone(), f, json!({ "index": index, "message": message, "state": state })));
        }
    }
    let line = |(at, (process, f, value))| {
        json!({ "index": at, "time": at, "process": process, "type": "info", "f": f, "value": value }).to_string()
            + "\n"
    };
    let history: String = ops.into_iter().enumerate().map(line).collect();
    let options = Options { require: Some(PROPERTIES.map(str::to_owned).into()), ..Options::default() };
    let verdict = check(|| Ok(history.as_bytes()), &options).unwrap();
    PROPERTIES.map(|name| find(&verdict, name).judgement == Judgement::Invalid)
}

#[test]
fn a_correct_log_violates_nothing() {
    for seed in 0..quick_tier::cases(SEEDS) {
        let batch_max = 1 + seed as u32 % 4;
        let lines = correct(&mut Dice(seed), batch_max);
        let place = |line: &Line| (line.node, line.incarnation, line.index, line.message.is_some());
        // Unless some node shows a batch, two parts of one look exactly like a fork.
        if batch_max > 1 && !lines.array_windows().any(|[first, second]| place(first) == place(second)) {
            continue;
        }
        assert_eq!(violated(&lines), [false; 3], "seed {seed}: {lines:?}");
    }
}

#[test]
fn on_a_flawed_log_the_checkers_agree_with_their_twins() {
    let mut counts = [0; 3];
    for seed in 0..quick_tier::cases(SEEDS) {
        let dice = &mut Dice(seed);
        let mut lines = correct(dice, 1);
        if lines.iter().filter(|line| line.message.is_some()).count() < 2 {
            continue;
        }
        let at = dice.below(lines.len() as u32) as usize;
        match dice.below(4) {
            0 => lines[at].message = lines[at].message.and(Some(999)),
            1 => lines[at].state = Some(999),
            2 => _ = lines.remove(at),
            _ => lines.iter_mut().filter(|line| line.message == Some(3)).for_each(|line| line.message = Some(1)),
        }
        let flaws = [has_fork(&lines), has_gap(&lines), has_duplicate(&lines)];
        assert_eq!(violated(&lines), [flaws[0], flaws[0] || flaws[1], flaws[2]], "seed {seed}: {lines:?}");
        counts.iter_mut().zip(flaws).for_each(|(count, is_flawed)| *count += u64::from(is_flawed));
    }
    assert!(counts.iter().all(|count| *count > quick_tier::cases(SEEDS) / 20), "{counts:?}");
}
