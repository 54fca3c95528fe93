//! Extracts the options of a Jepsen test from its log and its results. The history itself has none.

use serde_json::Value;

use crate::edn::{Dialect, Parser, items, key_text};

/// The checkers of a test that don't judge what its clients saw.
const AUXILIARY_CHECKERS: [&str; 9] =
    ["stats", "exceptions", "ex", "perf", "timeline", "clock", "crash", "net", "availability"];

/// What is known about the test that wrote a history.
#[derive(Clone, Debug, Default)]
pub(super) struct TestOptions {
    pub is_maelstrom: bool,
    /// The consistency models that the test checked, by Elle's names.
    pub consistency_models: Vec<String>,
    /// The total of a bank.
    pub total: Option<i64>,
    /// Whether the balances of a bank may be negative.
    pub allows_overdraft: bool,
    /// Whether the test's own checker accepted the history, if that is known.
    pub was_valid: Option<bool>,
}

impl TestOptions {
    /// Reads the beginning of a log, and `results.edn`. Either may be empty.
    pub(super) fn of(log: &str, results: &str) -> TestOptions {
        let models = ["expected-consistency-model", "consistency-models", "consistency-model"];
        let models = models.iter().find_map(|name| find_option(log, name)).unwrap_or_default();
        let consistency_models = match (items(&models), models.as_str()) {
            (Some(models), _) => models.iter().map(key_text).collect(),
            (None, models) => models.into_iter().flat_map(|models| models.split(',')).map(str::to_owned).collect(),
        };

        let verdict = Parser::new(results.as_bytes(), Dialect::Edn).form(0).unwrap_or_default();
        TestOptions {
            is_maelstrom: log.contains("maelstrom.") || results.contains(":msgs-per-op"),
            consistency_models,
            total: find_option(log, "total-amount").and_then(|total| total.as_i64().or(total.as_str()?.parse().ok())),
            allows_overdraft: find_option(log, "negative-balances?").is_some_and(|allows| allows == true),
            was_valid: was_valid(&verdict),
        }
    }
}

/// The verdict of the workload's checker. The verdict of the whole test may also depend on auxiliary checkers.
fn was_valid(results: &Value) -> Option<bool> {
    let verdict = results.get("workload").unwrap_or(results);
    let failed = verdict.as_object()?.iter().filter(|(_, part)| part["valid?"] == false);
    let (auxiliary, others): (Vec<_>, Vec<_>) =
        failed.partition(|(name, _)| AUXILIARY_CHECKERS.contains(&name.as_str()));
    let only_auxiliary_failed = !auxiliary.is_empty() && others.is_empty();
    if only_auxiliary_failed { None } else { verdict["valid?"].as_bool() }
}

/// The value of an option in the test's map, or else in its command line.
fn find_option(log: &str, name: &str) -> Option<Value> {
    let text_after_option = |prefix: &str| {
        let word = format!("{prefix}{name}");
        let rests = log.match_indices(&word).map(|(at, found)| &log[at + found.len()..]);
        rests.filter_map(|rest| rest.strip_prefix([' ', '\r', '\n', '='])).next()
    };
    let in_map = text_after_option(":").and_then(|rest| Parser::new(rest.as_bytes(), Dialect::Edn).form(0).ok());
    let in_command_line =
        || Some(Value::from(text_after_option("--")?.split_whitespace().next()?.trim_matches(['"', '\''])));
    in_map.filter(|value| !value.is_null()).or_else(in_command_line)
}
