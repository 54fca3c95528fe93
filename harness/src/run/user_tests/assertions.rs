//! Reads the output of the Antithesis SDK. Assertions become ops and behaviours, and the end of the set-up lets the
//! tests begin.
//!
//! The executor passes each line to `handle_sdk_line`. The SDK writes an assertion once to declare it (`"hit": false`),
//! and again when the program reaches it. `always` and `unreachable` can fail. `sometimes` and `reachable` are only
//! goals for coverage.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use regex_lite::{Captures, Regex};
use serde_json::{Value, json};
use temblor_checkers::encoding::decode_lossy;

use super::UserTests;
use crate::host::text::clipped;
use crate::run::outputs::Outputs;
use crate::run::state::Run;
use crate::run::truncate;

/// The most different assertions of a run that hold, and the same for those that fail.
const ASSERTIONS_MAX: usize = 10_000;
/// The longest message, in columns.
const MESSAGE_MAX: usize = 300;

/// The assertions that have been reported so far.
#[derive(Debug, Default)]
pub(in crate::run) struct Assertions {
    /// The failed assertions that are in the history, each as its node, its message and its condition.
    recorded_failures: BTreeSet<(usize, String, bool)>,
    /// The other assertions that are in the history, in the same form.
    recorded_others: BTreeSet<(usize, String, bool)>,
    /// How often each assertion that some run should reach was reached.
    pub reached: BTreeMap<String, u64>,
    /// How many assertions were declared that no run has to reach.
    pub optional_declared: u64,
    /// The messages of the assertions that were evaluated, or that hold by not being reached.
    pub checked: BTreeSet<String>,
    /// The number of lines that the SDK has written.
    line_count: u64,
    /// The number of lines that could not be understood.
    pub unparsed_lines: u64,
    /// How often an `always` was evaluated.
    evaluated: u64,
    /// The kinds of assertion that were declared or reached, and `sdk` once an SDK has announced itself.
    kinds: BTreeSet<String>,
}

impl Assertions {
    /// How often an `always` was evaluated. `None` without assertions, and for a program that checks only with
    /// `unreachable`.
    pub(crate) fn evaluated(&self) -> Option<u64> {
        (self.kinds.contains("always") || !self.kinds.is_empty() && !self.kinds.contains("unreachable"))
            .then_some(self.evaluated)
    }
}

impl UserTests {
    /// Handles a line that a process has written to the SDK's file. Returns the goal for coverage that it meets, if
    /// any.
    pub(crate) fn handle_sdk_line(
        &mut self,
        node: usize,
        process: &str,
        line: &[u8],
        run: &Run<'_>,
        out: &mut Outputs,
    ) -> Option<String> {
        self.assertions.line_count += 1;
        match parse(line) {
            Some(line) if line["antithesis_assert"].is_object() => {
                return self.record_assertion(node, process, &line["antithesis_assert"], run, out);
            }
            Some(line) if line.get("antithesis_assert").is_some() => self.assertions.unparsed_lines += 1,
            Some(line) if line["antithesis_sdk"].is_object() => {
                self.assertions.kinds.insert("sdk".to_owned());
            }
            Some(line) => self.schedule.is_set_up |= line["antithesis_setup"]["status"] == "complete",
            None => self.assertions.unparsed_lines += 1,
        }
        None
    }

    /// Counts an assertion, and records its first success and its first failure at this node in the history. Returns
    /// the goal for coverage that it meets, if any.
    fn record_assertion(
        &mut self,
        node: usize,
        process: &str,
        assertion: &Value,
        run: &Run<'_>,
        out: &mut Outputs,
    ) -> Option<String> {
        let must_be_reached = assertion["must_hit"] == true;
        let was_reached = assertion["hit"] == true;
        let condition = assertion["condition"].as_bool();
        let kind = match assertion["assert_type"].as_str() {
            _ if !assertion["hit"].is_boolean() => None,
            Some(kind @ ("always" | "sometimes")) if condition.is_some() => Some(kind),
            Some("reachability") if must_be_reached => Some("reachable"),
            Some("reachability") => Some("unreachable"),
            _ => None,
        };
        let Some(kind) = kind else {
            self.assertions.unparsed_lines += 1;
            return None;
        };
        let message =
            clipped(assertion["message"].as_str().or(assertion["id"].as_str()).unwrap_or_default(), MESSAGE_MAX);
        let holds = if kind.ends_with("reachable") { must_be_reached } else { condition == Some(true) };

        // Update the statistics.
        self.assertions.kinds.insert(kind.to_owned());
        if was_reached && kind == "always" {
            self.assertions.evaluated += 1;
        }
        let reached = &mut self.assertions.reached;
        if must_be_reached && (reached.len() < ASSERTIONS_MAX || reached.contains_key(&message)) {
            *reached.entry(message.clone()).or_default() += u64::from(was_reached && (holds || kind == "always"));
        }
        if (was_reached || !must_be_reached) && self.assertions.checked.len() < ASSERTIONS_MAX {
            self.assertions.checked.insert(message.clone());
        }
        if !was_reached {
            self.assertions.optional_declared += u64::from(!must_be_reached);
            return None;
        }

        let is_coverage_goal = matches!(kind, "sometimes" | "reachable");

        // A failed assertion keeps the test that reported it from passing.
        let has_failed = !holds && !is_coverage_goal;
        let own_executions =
            self.executions.running.values_mut().filter(|execution| {
                execution.node == node && process.strip_prefix("test-") == Some(&execution.test.name)
            });
        own_executions.for_each(|execution| execution.has_failed_assertion |= has_failed);

        // Failures have their own limit, so that successes can't crowd them out.
        let assertions = &mut self.assertions;
        let recorded = if has_failed { &mut assertions.recorded_failures } else { &mut assertions.recorded_others };
        if recorded.len() < ASSERTIONS_MAX && recorded.insert((node, message.clone(), holds)) {
            let place = format_location(&assertion["location"]);
            let details = truncate::whole(&assertion["details"]);
            let value = json!({ "process": process, "kind": kind, "message": message, "condition": condition,
                                "place": place, "details": details });
            out.recorder.node(run.name(node), "assertion", &value);
        }
        (is_coverage_goal && holds).then(|| format!("{kind}: {message}"))
    }

    /// A note if the SDK wrote nothing, or evaluated no `always` assertion.
    pub(crate) fn notes_on_sdk(&self, run: &Run<'_>) -> Option<String> {
        match self.assertions {
            Assertions { line_count: 0, .. } if run.phases.main_phase_ns > 0 => Some(
                "no process wrote to the Antithesis SDK's output file; is the SDK compiled in and enabled?".to_owned(),
            ),
            _ => (self.assertions.evaluated() == Some(0))
                .then(|| "no `always` assertion was evaluated in this run".to_owned()),
        }
    }
}

/// Reads a line. Details may have what JSON lacks: Python writes NaN, and halves of surrogate pairs for bytes that are
/// no text.
pub(crate) fn parse(line: &[u8]) -> Option<Value> {
    static SURROGATE: LazyLock<Regex> = LazyLock::new(|| Regex::new(r"\\u[dD][89a-fA-F]..").expect("it is valid"));
    static TOKEN: LazyLock<Regex> =
        LazyLock::new(|| Regex::new(r#""(?:[^"\\]|\\.)*"|NaN|-?Infinity"#).expect("it is valid"));
    serde_json::from_slice(line).ok().or_else(|| {
        let repair_token = |token: &Captures<'_>| match token[0].starts_with('"') {
            true if serde_json::from_str::<String>(&token[0]).is_ok() => token[0].to_owned(),
            true => SURROGATE.replace_all(&token[0], r"\ufffd").into_owned(),
            false => format!("\"{}\"", &token[0]),
        };
        serde_json::from_str(&TOKEN.replace_all(&decode_lossy(line).ok()?, repair_token)).ok()
    })
}

/// Formats the location of an assertion, as in `store.py:12`.
fn format_location(location: &Value) -> String {
    let file = clipped(location["file"].as_str().unwrap_or_default(), MESSAGE_MAX);
    match location["begin_line"].as_u64() {
        Some(line) if !file.is_empty() => format!("{file}:{line}"),
        _ => file,
    }
}
