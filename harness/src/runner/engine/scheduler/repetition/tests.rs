//! What each command does with each kind of run. The manual's table of that is generated here.

use std::fmt::Write as _;
use std::slice::from_ref;
use std::time::Duration;

use super::{Attempt, Class, Concurrency, Doubt, Gap, Limit, Next, Policy, RunOutcome, final_class, next};
use crate::runner::engine::tally::{Tally, Tolerance};

const MANUAL: &str = include_str!("../../../../../docs/verdicts.md");

const COMMANDS: [(&str, Policy, Tolerance); 4] = [
    ("`--runs`", Policy::RUNS, Tolerance::RUNS),
    ("Campaign", Policy::CAMPAIGN, Tolerance::SEARCH),
    ("Search", Policy::SEARCH, Tolerance::SEARCH),
    ("`Check`", Policy::CHECK_ON_PROCESSES, Tolerance::CHECK),
];

fn undecided(doubt: Doubt) -> Attempt {
    Attempt::new(RunOutcome::NoVerdict(doubt))
}

/// What follows each attempt at a plan that always ends like this, with all its attempts.
fn course(policy: &Policy, attempt: &Attempt) -> (Vec<Next>, Vec<Attempt>) {
    let (mut steps, mut attempts) = (Vec::new(), vec![attempt.clone()]);
    loop {
        steps.push(next(policy, &attempts, Duration::MAX));
        let Some(&Next::Repeat(concurrency)) = steps.last() else { return (steps, attempts) };
        attempts.push(Attempt {
            concurrency,
            had_concurrent_runs: concurrency != Concurrency::Alone,
            ..attempt.clone()
        });
    }
}

fn steps_in_words(steps: &[Next]) -> &'static str {
    use Concurrency::{Alone, Any, Fewer};
    use Next::{Keep, Repeat, ReplacePlan};
    match steps {
        [Keep] => "",
        [ReplacePlan] => "another plan; ",
        [Repeat(Alone), Keep] => "repeated alone; ",
        [Repeat(Fewer), Keep] => "repeated beside fewer runs; ",
        [Repeat(Any), Repeat(Any), Keep] => "repeated twice; ",
        [Repeat(Any), Repeat(Alone), Keep] => "repeated, then alone; ",
        [Repeat(Any), Repeat(Any), Repeat(Any), Repeat(Any), Keep] => "repeated four times; ",
        other => panic!("no words for {other:?}"),
    }
}

/// The exit code of a hundred runs, if one, twenty or all of them have this outcome.
fn exits_in_words(tolerance: Tolerance, outcome: &RunOutcome) -> String {
    let exits = [1, 20, 100].map(|count| {
        let mut tally = Tally::new(tolerance);
        for run in 0..100 {
            tally.add(if run % (100 / count) == 0 { outcome } else { &RunOutcome::Ok });
        }
        tally.exit().code()
    });
    format!("{} / {} / {}", exits[0], exits[1], exits[2])
}

#[test]
fn the_manual_has_the_table_of_policies_and_tolerances() {
    let rows = [
        ("Violation", Attempt::new(RunOutcome::Failed)),
        ("Untested", Attempt::new(RunOutcome::untested(Gap::Promises))),
        ("Hardly tested", Attempt::new(RunOutcome::untested(Gap::Answers))),
        ("The host was late", undecided(Doubt::Host)),
        ("The system failed to start", undecided(Doubt::NeverStarted)),
        ("A node crashed at the start", undecided(Doubt::CrashedAtStart)),
        ("temblor failed", undecided(Doubt::Harness)),
        ("No verdict for another reason", undecided(Doubt::Unchecked)),
    ];
    let mut table = format!("| Run | {} |\n|{}\n", COMMANDS.map(|(name, ..)| name).join(" | "), " --- |".repeat(5));
    for (name, attempt) in rows {
        let cells = COMMANDS.map(|(command, policy, tolerance)| {
            // `Check` ends at an error, and doesn't look into why a run has no verdict.
            let attempt = match (command, &attempt.outcome) {
                ("`Check`", RunOutcome::NoVerdict(Doubt::Harness)) => return "5 / 5 / 5".to_owned(),
                ("`Check`", RunOutcome::NoVerdict(Doubt::Host)) => undecided(Doubt::Unchecked),
                _ => attempt.clone(),
            };
            let attempt = Attempt::new(tolerance.apply(attempt.outcome.clone()));
            let (steps, attempts) = course(&policy, &attempt);
            let class = final_class(&policy, &attempts, Class::new(attempt.outcome, ""));
            format!("{}{}", steps_in_words(&steps), exits_in_words(tolerance, &class.outcome))
        });
        writeln!(table, "| {name} | {} |", cells.join(" | ")).unwrap();
    }
    assert!(MANUAL.contains(&table), "docs/verdicts.md needs this table:\n{table}");
}

#[test]
fn a_limit_excuses_a_violation_only_beside_other_runs_and_whatever_the_time() {
    let killed = Attempt { limit: Some(Limit::Memory), ..Attempt::new(RunOutcome::Failed) };
    let beside_others = Attempt { had_concurrent_runs: true, ..killed.clone() };
    assert_eq!(next(&Policy::ONCE, from_ref(&beside_others), Duration::ZERO), Next::Repeat(Concurrency::Alone));
    assert_eq!(next(&Policy::SEARCH, &[beside_others, killed], Duration::MAX), Next::Keep);
}

#[test]
fn a_preempted_run_is_repeated_unless_it_has_a_violation() {
    let stopped = Attempt { was_preempted: true, had_concurrent_runs: true, ..undecided(Doubt::Unchecked) };
    let after = |attempts: &[Attempt]| next(&Policy::ONCE, attempts, Duration::MAX);
    assert_eq!(after(from_ref(&stopped)), Next::Repeat(Concurrency::Any));
    assert_eq!(after(&[stopped.clone(), stopped.clone()]), Next::Repeat(Concurrency::Alone));
    assert_eq!(after(&[Attempt { outcome: RunOutcome::Failed, ..stopped }]), Next::Keep);
}

#[test]
fn a_late_host_stays_an_excuse_only_while_repetitions_are_left() {
    let late = undecided(Doubt::Host);
    let outcome = |attempts: &[Attempt]| {
        final_class(&Policy::CAMPAIGN, attempts, Class::new(late.outcome.clone(), "late")).outcome
    };
    assert_eq!(next(&Policy::CAMPAIGN, from_ref(&late), Duration::ZERO), Next::Keep);
    assert_eq!(outcome(&[late.clone(), late.clone()]), late.outcome);
    assert_eq!(outcome(&[late.clone(), late.clone(), late.clone()]), RunOutcome::NoVerdict(Doubt::Unchecked));
}

#[test]
fn shrinking_repeats_a_late_run_beside_fewer_and_fewer_runs() {
    let late = Attempt { is_late: true, ..undecided(Doubt::Unchecked) };
    let (steps, _) = course(&Policy::SHRINK, &late);
    assert_eq!(steps, [Next::Repeat(Concurrency::Fewer), Next::Repeat(Concurrency::Alone), Next::Keep]);
    assert_eq!(course(&Policy::SHRINK, &undecided(Doubt::Unchecked)).0, [Next::Keep]);
}
