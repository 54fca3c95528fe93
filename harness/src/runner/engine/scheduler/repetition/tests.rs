//! What each command does with each kind of run.

use std::slice::from_ref;
use std::time::Duration;

use super::{Attempt, Class, Concurrency, Doubt, Gap, Limit, Next, Policy, RunOutcome, final_class, next};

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

const POLICIES: [Policy; 4] = [Policy::RUNS, Policy::CAMPAIGN, Policy::SEARCH, Policy::CHECK];

#[test]
fn no_command_repeats_a_doubt_or_a_failed_start() {
    for policy in POLICIES {
        for doubt in [Doubt::Unchecked, Doubt::NeverStarted, Doubt::CrashedAtStart] {
            assert_eq!(course(&policy, &undecided(doubt)).0, [Next::Keep]);
        }
        let on_late_host = Attempt { is_late: true, is_final: true, ..undecided(Doubt::Unchecked) };
        assert_eq!(course(&policy, &on_late_host).0, [Next::Keep]);
    }
}

#[test]
fn a_plan_that_is_late_in_every_attempt_is_a_doubt() {
    for policy in POLICIES {
        let (steps, attempts) = course(&policy, &undecided(Doubt::Host));
        let class = final_class(&policy, &attempts, Class::new(RunOutcome::NoVerdict(Doubt::Host), ""));
        assert!(steps.len() > 1);
        assert_eq!(class.outcome, RunOutcome::NoVerdict(Doubt::Unchecked));
    }
}

#[test]
fn a_campaign_replaces_a_plan_that_tested_too_little() {
    assert_eq!(course(&Policy::CAMPAIGN, &Attempt::new(RunOutcome::Untested(Gap::Answers))).0, [Next::ReplacePlan]);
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
