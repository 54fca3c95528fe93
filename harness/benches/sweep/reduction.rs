//! Makes a command smaller as long as it fails in the same way: an option goes, a size is halved, a name is left out.

use crate::combination::{Choice, Combination, Value};
use crate::outcome::{Ending, Runner};

/// A smaller command draws another plan, so each is tried with this many seeds.
const SEEDS: u64 = 3;

/// The smallest command found in this many runs.
pub(crate) async fn reduce(runner: &Runner, mut tries: u32, kind: &Ending, mut smallest: Combination) -> Combination {
    let mut at = 0;
    loop {
        let candidates = smaller(&smallest);
        let Some(candidate) = candidates.get(at) else { return smallest };
        at += 1;
        for seed in 0..SEEDS {
            if tries == 0 {
                return smallest;
            }
            tries -= 1;
            let candidate = Combination { seed: smallest.seed + seed, ..candidate.clone() };
            if runner.run(&candidate).await == *kind {
                (smallest, at) = (candidate, 0);
                break;
            }
        }
    }
}

/// All that are one step smaller, the largest steps first.
fn smaller(of: &Combination) -> Vec<Combination> {
    let without = (0..of.options.len()).map(|at| {
        let mut options = of.options.clone();
        options.remove(at);
        Combination { options, ..of.clone() }
    });
    let with_less = of.options.iter().enumerate().flat_map(|(at, choice)| {
        less(&choice.value).into_iter().map(move |value| {
            let mut options = of.options.clone();
            options[at] = Choice { name: choice.name, value };
            Combination { options, ..of.clone() }
        })
    });
    without.chain(with_less).collect()
}

fn less(value: &Value) -> Vec<Value> {
    match value {
        Value::Set => Vec::new(),
        Value::Size(size, unit) if *size > 1 => vec![Value::Size(size / 2, unit)],
        Value::Size(..) => Vec::new(),
        Value::Names(names) if names.len() < 2 => Vec::new(),
        Value::Names(names) => (0..names.len())
            .map(|at| {
                let mut names = names.clone();
                names.remove(at);
                Value::Names(names)
            })
            .collect(),
    }
}
