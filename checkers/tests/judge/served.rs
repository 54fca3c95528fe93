//! Seeded runs of clients against an object in memory. A request takes effect at some moment after it was sent: before its `ok`, never
//! if it fails, and perhaps long after its time-out.

use serde_json::Value;
use temblor_checkers::header::Header;
use temblor_checkers::options::{FifoGaps, Options};
use temblor_checkers::verdict::Judgement;

use crate::judge::script::{header, judge, ops};
use crate::judge::twin::{Past, Violated};
use crate::linearizability::dice::Dice;

const SEEDS: u64 = 300;
const NODES: u32 = 2;

/// An object that may be faulty.
pub(super) trait Served {
    /// The request that shows its final state.
    const FINAL: &str;
    fn new(dice: &mut Dice) -> Self;
    fn initially(&self) -> Option<Value>;
    fn request(&mut self, dice: &mut Dice) -> (&'static str, Value);
    /// Carries out a request, and adds the result to its value; `false` if it is refused. A slip is a wrong step.
    fn apply(&mut self, f: &str, value: &mut Value, slip: Option<u32>) -> bool;
}

/// An open request, and whether it succeeded once it has taken effect.
struct Open {
    client: u32,
    node: u32,
    f: &'static str,
    value: Value,
    succeeded: Option<bool>,
}

impl Open {
    fn line(&self, kind: &str) -> String {
        format!("c{} {kind} {} n{} {}", self.client, self.f, self.node, self.value)
    }
}

/// Holds each checker to its twin. It never finds fault with a correct object, and often with one that slips.
pub(super) fn agrees_with_twins<S: Served>(twins: &[(&str, Violated)]) {
    let names: Vec<&str> = twins.iter().map(|(name, _)| *name).collect();
    let (mut violated, mut held) = (vec![0; twins.len()], vec![0; twins.len()]);
    for seed in 0..quick_tier::cases(SEEDS) {
        let (mut dice, slips) = (Dice(seed), if seed % 3 == 0 { 0 } else { 15 });
        let mut object = S::new(&mut dice);
        let header = Header { initially: object.initially(), ..header(NODES as usize, &names) };
        let script = run(&mut object, &mut dice, slips).join("\n");
        let ops = ops(&script);
        let (verdict, past) =
            (judge(Some(&header), &ops, &Options::default()), Past::new(&header, &ops, FifoGaps::default()));
        for (at, (name, twin)) in twins.iter().enumerate() {
            let found = verdict.properties.iter().find(|found| found.property == *name).unwrap();
            let is_violated = found.judgement == Judgement::Invalid;
            assert_eq!(is_violated, twin(&past), "{name}, seed {seed}:\n{script}");
            assert!(slips > 0 || !is_violated, "a false alarm of {name}, seed {seed}:\n{script}");
            assert!(found.witnesses.iter().all(|witness| (1..=4).contains(&witness.steps.len())), "{name}");
            violated[at] += u64::from(is_violated);
            held[at] += u64::from(found.judgement == Judgement::Valid && found.exercised > 0);
        }
    }
    assert!(
        violated.iter().chain(&held).all(|count| *count >= quick_tier::cases(SEEDS) / 50),
        "{names:?}: {violated:?}, {held:?}"
    );
}

fn run<S: Served>(object: &mut S, dice: &mut Dice, slips: u32) -> Vec<String> {
    let (mut lines, mut open, mut late) = (Vec::new(), Vec::<Open>::new(), Vec::<Open>::new());
    let timeouts = [0, 5, 20][dice.below(3) as usize];
    let apply = |object: &mut S, request: &mut Open, dice: &mut Dice| {
        let slip = dice.chance(slips).then(|| dice.below(1_000));
        request.succeeded = Some(object.apply(request.f, &mut request.value, slip));
    };
    for client in 0..dice.below(80) {
        let at = dice.below(3) as usize;
        match open.get_mut(at) {
            None => {
                let (f, value) = object.request(dice);
                open.push(Open { client, node: 1 + dice.below(NODES), f, value, succeeded: None });
                lines.push(open[open.len() - 1].line("invoke"));
            }
            Some(request) if dice.chance(timeouts) => {
                lines.push(request.line("info"));
                late.extend(Some(open.remove(at)).filter(|request| request.succeeded.is_none()));
            }
            Some(request @ Open { succeeded: None, .. }) => apply(object, request, dice),
            Some(Open { succeeded: Some(succeeded), .. }) => {
                let kind = if *succeeded { "ok" } else { "fail" };
                lines.push(open.remove(at).line(kind));
            }
        }
        if dice.chance(5) {
            late.pop().iter_mut().for_each(|request| apply(object, request, dice));
        }
    }
    lines.push("nemesis ok heal {}".to_owned());
    let (first, rounds) = (100, if dice.chance(80) { 10 } else { 1 });
    for client in first..first + rounds * NODES {
        let value = serde_json::json!({});
        let mut request = Open { client, node: 1 + client % NODES, f: S::FINAL, value, succeeded: None };
        lines.push(request.line("invoke"));
        apply(object, &mut request, dice);
        lines.push(request.line("ok"));
    }
    lines.push("nemesis ok drained".to_owned());
    lines
}
