//! What became of the failures of earlier campaigns, in words: fixed, unclear, or not run. Those that are still there stand with the
//! failures.

use std::collections::BTreeMap;

use serde_json::Value;

use crate::campaign::records::failure_summary::FailureSummary;
use crate::campaign::records::identity::Identity;
use crate::campaign::records::record::{RegressionLine, Today};
use crate::host::text::counted;

/// How many campaigns in a row had no time for a failure; `campaigns` are the results of earlier ones, latest first.
pub fn waited(name: &str, campaigns: &[(String, Value)]) -> usize {
    let is_it = |line: &Value| line["name"] == name && line["today"] == "untried";
    let had_no_time =
        |(_, read): &&(String, Value)| read["regressions"].as_array().is_some_and(|all| all.iter().any(is_it));
    campaigns.iter().take_while(had_no_time).count()
}

/// A line for each of them; those that did not run are counted. `failures` are all that there are now.
pub fn lines(regressions: &[RegressionLine], failures: &[FailureSummary]) -> Vec<String> {
    let others = || others(regressions, failures);
    let mut lines: Vec<String> = others().filter_map(line).collect();
    let mut not_run: BTreeMap<&str, usize> = BTreeMap::new();
    for regression in others().filter(|regression| regression.today == Today::NotRun) {
        *not_run.entry(&regression.why).or_default() += 1;
    }
    let those =
        |(why, count): (&str, usize)| format!("not run: {} ({why})", counted(count, "regression", "regressions"));
    lines.extend(not_run.into_iter().map(those));
    lines
}

/// The same for the closing line: `1 fixed`, `4 not run`.
pub fn counts(regressions: &[RegressionLine], failures: &[FailureSummary]) -> Vec<String> {
    let of = |today: Today| others(regressions, failures).filter(|regression| regression.today == today).count();
    let words = [
        (Today::Fixed, "fixed"),
        (Today::NotSeen, "not seen again"),
        (Today::NotRun, "not run"),
        (Today::FailsOtherwise, "unclear"),
    ];
    let counts = words.into_iter().map(|(today, word)| (of(today), word)).filter(|(count, _)| *count > 0);
    counts.map(|(count, word)| format!("{count} {word}")).collect()
}

/// All but those that stand with the failures.
pub fn others<'a>(
    regressions: &'a [RegressionLine],
    failures: &'a [FailureSummary],
) -> impl Iterator<Item = &'a RegressionLine> {
    let is_known = |failure: &FailureSummary, name: &String| {
        !failure.is_new && [&failure.regression, &failure.back].contains(&&Some(name.clone()))
    };
    let is_there = move |name| failures.iter().any(|failure| is_known(failure, name));
    regressions.iter().filter(move |regression| regression.today != Today::Fails && !is_there(&regression.name))
}

fn line(regression: &RegressionLine) -> Option<String> {
    let Identity { system, symptom, .. } = &regression.identity;
    let (word, why) = match regression.today {
        Today::Fails | Today::NotRun => return None,
        _ => words(regression),
    };
    Some(format!("{word}: {system}: {symptom}: {why}"))
}

/// What became of one of them.
pub fn in_words(regression: &RegressionLine) -> String {
    let (word, why) = words(regression);
    format!("{word}: {why}")
}

/// The same as a word, and the reason.
pub fn words(regression: &RegressionLine) -> (&'static str, &str) {
    let why = regression.why.as_str();
    match regression.today {
        Today::Fails => ("still there", why),
        Today::FailsOtherwise if regression.identity.error().is_some() => {
            ("unclear", "its plan now fails with another error, which may hide it")
        }
        Today::FailsOtherwise if regression.other_symptom().is_some() => {
            ("unclear", "its plan now fails in another way, which may hide it")
        }
        Today::FailsOtherwise => ("unclear", "its plan now fails without faults too, so another failure may hide it"),
        Today::Fixed => ("fixed", why),
        Today::NotSeen => ("not seen again", why),
        Today::Unclear => ("unclear", why),
        Today::NotRun => ("not run", why),
        Today::Untried => ("not tried again", why),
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
