use super::{Entry, Expiry, Outcome, Results, SearchContext, Urgency};

fn context(build: &str, search: &str) -> SearchContext {
    SearchContext {
        workload: "lin-kv".to_owned(),
        is_first_workload: true,
        build: build.to_owned(),
        search: search.to_owned(),
    }
}

fn urgency(results: &Results, expiry: Expiry, context: &SearchContext) -> Option<Urgency> {
    results.urgency(&Entry { key: "a".to_owned(), expiry }, context)
}

fn with(outcomes: &[Outcome]) -> Results {
    let mut results = Results::default();
    outcomes.iter().for_each(|outcome| results.record("a", &context("v1", "monday"), *outcome, 1));
    results
}

#[test]
fn a_new_build_makes_results_old_and_former_failures_urgent() {
    let (results, same, new) = (with(&[Outcome::Held]), context("v1", "tuesday"), context("v2", "tuesday"));
    assert_eq!(urgency(&results, Expiry::NewBuild, &same), Some(Urgency::Repeated));
    assert_eq!(urgency(&results, Expiry::NewSearch, &same), Some(Urgency::Untried));
    assert_eq!(urgency(&results, Expiry::NewBuild, &new), Some(Urgency::Old));
    assert_eq!(urgency(&with(&[Outcome::Failed, Outcome::Held]), Expiry::NewBuild, &new), Some(Urgency::OnceFailed));
    assert_eq!(
        [results.outcome("a", "v1"), results.outcome("a", "v2")],
        [(Outcome::Held, false), (Outcome::Held, true)]
    );
}

#[test]
fn a_cut_item_comes_first_a_missed_one_gets_a_second_try_and_a_failed_one_none() {
    let after = |outcomes: &[Outcome]| urgency(&with(outcomes), Expiry::NewBuild, &context("v1", "monday"));
    assert_eq!(after(&[Outcome::NotTried]), Some(Urgency::Unfinished));
    assert_eq!(after(&[Outcome::NotMet]), Some(Urgency::Missed));
    assert_eq!(after(&[Outcome::NotMet; 2]), Some(Urgency::Repeated));
    assert_eq!(after(&[Outcome::Failed]), None);
}

#[test]
fn a_shard_that_missed_an_item_twice_does_not_hide_that_it_held_in_another() {
    let (held, missed) = (&[Outcome::Held][..], &[Outcome::NotMet; 2][..]);
    for (one, other) in [(held, missed), (missed, held)] {
        let mut results = with(one);
        results.unite(with(other));
        assert_eq!(results.outcome("a", "v1").0, Outcome::Held);
    }
}

#[test]
fn no_shard_hides_the_failure_of_another() {
    for (one, other) in [(Outcome::Held, Outcome::Failed), (Outcome::Failed, Outcome::Held)] {
        let mut results = with(&[one]);
        results.unite(with(&[other]));
        assert_eq!(results.outcome("a", "v1").0, Outcome::Failed);
    }
}

#[test]
fn a_blocked_item_gets_a_second_try_and_is_stored_as_not_met() {
    let after = |outcomes: &[Outcome]| {
        let results = with(outcomes);
        (results.outcome("a", "v1").0, urgency(&results, Expiry::NewBuild, &context("v1", "monday")))
    };
    assert_eq!(after(&[Outcome::NotMet, Outcome::Blocked]), (Outcome::Blocked, Some(Urgency::Missed)));
    assert_eq!(after(&[Outcome::Blocked; 2]), (Outcome::Blocked, None));
    assert_eq!(after(&[Outcome::Blocked, Outcome::Held]), (Outcome::Held, Some(Urgency::Repeated)));
    assert_eq!(after(&[Outcome::Blocked, Outcome::Failed]), (Outcome::Failed, None));
    assert!(serde_json::to_string(&with(&[Outcome::Blocked])).unwrap().contains(r#""outcome":"not-met""#));
}

#[test]
fn an_item_keeps_its_reason_until_it_is_met() {
    let (mut results, context) = (Results::default(), context("v1", "monday"));
    results.record("a", &context, Outcome::NotMet, 1);
    results.set_reason("a", &context, "no effect");
    results.record("a", &context, Outcome::NotTried, 2);
    assert_eq!(results.reason("a").as_deref(), Some("no effect"));
    results.record("a", &context, Outcome::Held, 3);
    results.record("a", &context, Outcome::NotMet, 4);
    results.set_reason("a", &context, "no effect");
    assert_eq!(results.reason("a"), None);
}
