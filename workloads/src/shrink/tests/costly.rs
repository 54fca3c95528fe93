use super::super::{Candidate, Mentioned, Oracle, RankedFault, Suspects, shrink_costly};
use super::{plan, scenes};
use crate::plan::{Ask, Operation, Plan, When};

/// Fails as long as the plan has certain entries. Its first violation blames two faults, and has a step soon after the
/// first.
struct Blames {
    holds: fn(&Plan) -> bool,
    tried: Vec<Candidate>,
    is_shrunk: bool,
}

impl Oracle for Blames {
    fn fails(&mut self, plan: &Plan) -> bool {
        (self.holds)(plan)
    }

    fn first_failing(&mut self, candidates: &[Candidate]) -> Option<usize> {
        candidates.iter().position(|candidate| {
            self.tried.push(candidate.clone());
            self.fails(&candidate.plan)
        })
    }

    fn best(&mut self, _: &Plan) {
        self.is_shrunk = true;
    }

    fn mentioned(&self) -> Option<Mentioned> {
        Some(Mentioned { keys: [7].into(), numbers: [].into(), end_us: u64::MAX })
    }

    fn suspects(&self) -> Option<Suspects> {
        let suspects = Suspects { faults: [4, 8].into(), steps_us: vec![950_000, u64::MAX], ..Suspects::default() };
        (!self.is_shrunk).then_some(suspects)
    }

    fn goes_on(&self) -> bool {
        true
    }
}

/// Requests for twenty registers.
fn registers() -> Plan {
    let of_twenty = |operation: Operation| Operation { ask: Ask::Write, key: operation.number % 20, ..operation };
    Plan { operations: plan().operations.into_iter().map(of_twenty).collect(), rules: vec![], ..plan() }
}

fn shrunk(plan: Plan, holds: fn(&Plan) -> bool) -> (Plan, Vec<Candidate>) {
    let mut oracle = Blames { holds, tried: Vec::new(), is_shrunk: false };
    (shrink_costly(plan, &mut oracle), oracle.tried)
}

fn has(plan: &Plan, id: u32) -> bool {
    plan.faults.iter().any(|fault| fault.id == id)
}

fn asks(plan: &Plan, number: u64) -> bool {
    plan.operations.iter().any(|operation| operation.number == number)
}

#[test]
fn the_blamed_fault_next_to_a_step_comes_first_alone_and_in_a_short_run() {
    let mut original = registers();
    original.faults[7].when = When::AtUs(4_000_000);
    let (small, tried) = shrunk(original, |plan| has(plan, 4) && asks(plan, 47));
    assert_eq!((tried[0].what.as_str(), tried[0].plan.length_us), ("only loss #4", 1_432_100));
    assert_eq!((small.operations.len(), small.faults.len()), (1, 1));
    assert!(tried.len() < 12, "{}", tried.len());
}

#[test]
fn if_the_blamed_fault_is_not_enough_its_scene_comes_next() {
    let original = Plan { scenes: scenes(&[0, 800_000, 1_400_000]), ..registers() };
    let (small, tried) = shrunk(original, |plan| has(plan, 5));
    assert_eq!([&tried[0].what, &tried[1].what], ["only loss #4", "only scene 2"]);
    assert_eq!((small.length_us, small.scenes.len(), small.faults.len()), (600_000, 1, 1));
    assert_eq!(small.faults[0].when, When::AtUs(317_280));
}

#[test]
fn faults_that_nothing_blames_are_found_too() {
    let original = Plan { scenes: scenes(&[0, 800_000, 1_400_000, 1_900_000, 3_000_000]), ..registers() };
    let (small, _) = shrunk(original, |plan| has(plan, 1) && has(plan, 9));
    assert_eq!((small.faults.len(), small.scenes.len()), (2, 2));
}

#[test]
fn no_fault_is_kept_that_only_luck_replaces() {
    let (small, _) = shrunk(registers(), |plan| !plan.faults.is_empty() || plan.seed == 8);
    assert!(small.faults.is_empty());
}

#[test]
fn a_watch_keeps_requests_for_keys_that_its_violation_does_not_mention() {
    let mut original = registers();
    original.operations.iter_mut().for_each(|operation| operation.ask = Ask::Put);
    let (small, tried) = shrunk(original, |plan| asks(plan, 48));
    assert!(tried.iter().all(|candidate| candidate.what != "only the requests of the violation"));
    assert_eq!(small.operations.len(), 1);
}

#[test]
fn thirty_thousand_requests_and_their_sizes_go_in_a_few_dozen_runs() {
    let write =
        |number| Operation { ask: Ask::Write, ..Operation::broadcast(When::AtUs(900_000 + number), "n1", number) };
    let sizes = (1..=300).map(|number| (number, 900)).collect();
    let original = Plan { operations: (1..=30_000).map(write).collect(), sizes, ..registers() };
    let (small, tried) = shrunk(original, |plan| has(plan, 4) && asks(plan, 47));
    assert_eq!((small.operations.len(), small.sizes.len()), (1, 0));
    assert!(tried.len() < 60, "{}", tried.len());
}

#[test]
fn most_requests_go_soon_after_the_faults() {
    let write =
        |number| Operation { ask: Ask::Write, ..Operation::broadcast(When::AtUs(900_000 + number), "n1", number) };
    let original = Plan { operations: (1..=3_000).map(write).collect(), ..registers() };
    let (_, tried) = shrunk(original, |plan| has(plan, 4) && !plan.operations.is_empty());
    let first_small = tried.iter().position(|candidate| candidate.plan.operations.len() < 60).unwrap();
    assert!(first_small < 10 && tried[first_small].plan.faults.len() == 1, "{first_small}");
}

#[test]
fn the_best_suspects_run_alone_and_then_in_pairs_without_the_time_between_them() {
    let mut original = Plan { length_us: 60_000_000, ..registers() };
    original.faults[7].when = When::AtUs(40_000_000);
    let ranking = vec![RankedFault::new(8, 41_000_000, None), RankedFault::new(4, 1_000_000, None)];
    let suspects = Suspects { ranking, first_bad_us: 41_500_000, ..Suspects::default() };

    let round = suspects.first_round(&original);
    let names = Vec::from_iter(round.iter().map(|candidate| candidate.what.as_str()));
    assert_eq!(names, ["only partition #8", "only loss #4", "no faults", "only loss #4, partition #8", "no faults"]);
    assert_eq!((&round[0].plan.faults[0].when, round[0].plan.length_us), (&When::AtUs(700_000), 2_900_000));
    assert!(round[3].plan.length_us < 5_000_000);
    assert_eq!([round[2].plan.length_us, round[4].plan.length_us], [4_000_000, 43_500_000]);

    let unsure = Suspects { may_need_no_fault: true, ..suspects };
    assert_eq!(unsure.first_round(&original)[0].plan, round[4].plan);
}
