//! Describes for the reports what became of a campaign's regressions.
//!
//! A campaign retries each regression, and records the result in a [`RegressionLine`]. Those that still fail are listed
//! with the campaign's failures. This file covers the others: fixed, not seen again, unclear or not run.

use std::collections::BTreeMap;

use serde_json::Value;

use crate::campaign::records::failure_summary::FailureSummary;
use crate::campaign::records::identity::Identity;
use crate::campaign::records::record::{RegressionLine, RetryOutcome};
use crate::host::text::counted;

/// How many campaigns in a row had no time for a regression. `campaigns` has their `campaign.json`, latest first.
pub(crate) fn waited(name: &str, campaigns: &[(String, Value)]) -> usize {
    campaigns.iter().take_while(|(_, summary)| was_untried(name, summary)).count()
}

/// Whether a campaign's summary says that time ran out for a regression. The key `today` has the result of its retry.
fn was_untried(name: &str, summary: &Value) -> bool {
    let Some(regressions) = summary["regressions"].as_array() else { return false };
    regressions.iter().any(|line| line["name"] == name && line["today"] == "untried")
}

/// A line for each regression that is not among the campaign's `failures`. Those that belong to another shard or
/// campaign (`NotRun`) are only counted, unlike those for which time ran out (`Untried`).
pub(crate) fn lines(regressions: &[RegressionLine], failures: &[FailureSummary]) -> Vec<String> {
    let mut lines = Vec::new();
    let mut not_run: BTreeMap<&str, usize> = BTreeMap::new();
    for regression in others(regressions, failures) {
        if regression.outcome == RetryOutcome::NotRun {
            *not_run.entry(&regression.why).or_default() += 1;
        } else {
            let Identity { system, symptom, .. } = &regression.identity;
            let (word, why) = words(regression);
            lines.push(format!("{word}: {system}: {symptom}: {why}"));
        }
    }

    for (why, count) in not_run {
        lines.push(format!("not run: {} ({why})", counted(count, "regression", "regressions")));
    }
    lines
}

/// Counts the regressions that are not among the `failures`, for the closing line: `1 fixed`, `4 not run`.
pub(crate) fn counts(regressions: &[RegressionLine], failures: &[FailureSummary]) -> Vec<String> {
    // `Unclear` and `Untried` are left out: the summary already gives them as reasons for an inconclusive result.
    let words = [
        (RetryOutcome::Fixed, "fixed"),
        (RetryOutcome::NotSeen, "not seen again"),
        (RetryOutcome::NotRun, "not run"),
        (RetryOutcome::FailsOtherwise, "unclear"),
    ];

    let mut counts = Vec::new();
    for (result, word) in words {
        let count = others(regressions, failures).filter(|regression| regression.outcome == result).count();
        if count > 0 {
            counts.push(format!("{count} {word}"));
        }
    }
    counts
}

/// The regressions that the reports don't list among the campaign's failures.
pub(crate) fn others<'a>(
    regressions: &'a [RegressionLine],
    failures: &'a [FailureSummary],
) -> impl Iterator<Item = &'a RegressionLine> {
    regressions.iter().filter(move |regression| {
        regression.outcome != RetryOutcome::Fails
            && !failures.iter().any(|failure| is_return_of(failure, &regression.name))
    })
}

/// Whether a failure is the regression with this name, or resembles it although the saved plan passed.
fn is_return_of(failure: &FailureSummary, name: &str) -> bool {
    let FailureSummary { is_new, regression: saved_as, back: resembled_regression, .. } = failure;
    !is_new && (saved_as.as_deref() == Some(name) || resembled_regression.as_deref() == Some(name))
}

/// The result of a regression's retry, as `word: reason`.
pub(crate) fn in_words(regression: &RegressionLine) -> String {
    let (word, why) = words(regression);
    format!("{word}: {why}")
}

/// The result of a regression's retry as a word, and the reason.
pub(crate) fn words(regression: &RegressionLine) -> (&'static str, &str) {
    let why = regression.why.as_str();
    match regression.outcome {
        RetryOutcome::Fails => ("still there", why),
        // `FailsOtherwise` means that the saved plan shows another failure, or now fails even without its faults. Only
        // a crash or a failed test has an `error`.
        RetryOutcome::FailsOtherwise if regression.identity.error().is_some() => {
            ("unclear", "its plan now fails with another error, which may hide it")
        }
        RetryOutcome::FailsOtherwise if regression.other_symptom().is_some() => {
            ("unclear", "its plan now fails in another way, which may hide it")
        }
        RetryOutcome::FailsOtherwise => {
            ("unclear", "its plan now fails without faults too, so another failure may hide it")
        }
        RetryOutcome::Fixed => ("fixed", why),
        RetryOutcome::NotSeen => ("not seen again", why),
        RetryOutcome::Unclear => ("unclear", why),
        RetryOutcome::NotRun => ("not run", why),
        RetryOutcome::Untried => ("not tried again", why),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::waited;

    #[test]
    fn a_failure_waits_until_a_campaign_has_time_for_it() {
        let campaign = |a: &str, b: &str| {
            let lines = json!([{ "name": "a", "today": a }, { "name": "b", "today": b }]);
            (String::new(), json!({ "regressions": lines }))
        };
        let latest_first = [campaign("fails", "untried"), campaign("untried", "untried"), campaign("untried", "fixed")];
        assert_eq!(["a", "b", "c"].map(|name| waited(name, &latest_first)), [0, 2, 0]);
    }
}
