//! What the Antithesis SDK writes: assertions become ops and behaviours, and the end of the set-up lets the tests begin.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use regex_lite::{Captures, Regex};
use serde_json::{Value, json};

use crate::host::text::clipped;
use crate::run::conductor::Conductor;
use crate::run::truncate;

/// The most different assertions of a run that hold, and the same for those that fail.
const ASSERTIONS_MAX: usize = 10_000;
/// The longest message, in columns.
const MESSAGE_MAX: usize = 300;

/// What has come so far.
#[derive(Debug, Default)]
pub(in crate::run) struct Assertions {
    /// The node, the message and the condition of each that is recorded, by whether it has failed.
    recorded: [BTreeSet<(usize, String, bool)>; 2],
    /// How often each was reached that some run should reach.
    pub reached: BTreeMap<String, u64>,
    /// How many were announced that no run has to reach.
    pub declared: u64,
    /// The messages of those that were evaluated, or that hold by not being reached.
    pub checked: BTreeSet<String>,
    lines: u64,
    pub unread: u64,
    /// How often an `always` was evaluated.
    evaluated: u64,
    /// The kinds that were announced or reached, and `sdk` once one has introduced itself.
    kinds: BTreeSet<String>,
}

impl Assertions {
    /// How often an `always` was evaluated. `None` without assertions, and for a program that checks only with `unreachable`.
    pub fn evaluated(&self) -> Option<u64> {
        (self.kinds.contains("always") || !self.kinds.is_empty() && !self.kinds.contains("unreachable"))
            .then_some(self.evaluated)
    }
}

impl Conductor<'_> {
    /// Takes a line that a process has written.
    pub(in crate::run) fn sdk_wrote(&mut self, now_ns: u64, node: usize, process: &str, line: &[u8]) {
        self.set_time(now_ns);
        self.own_tests.assertions.lines += 1;
        match parse(line) {
            Some(line) if line["antithesis_assert"].is_object() => {
                self.asserted(node, process, &line["antithesis_assert"])
            }
            Some(line) if line.get("antithesis_assert").is_some() => self.own_tests.assertions.unread += 1,
            Some(line) if line["antithesis_sdk"].is_object() => {
                self.own_tests.assertions.kinds.insert("sdk".to_owned());
            }
            Some(line) => self.own_tests.turns.is_set_up |= line["antithesis_setup"]["status"] == "complete",
            None => self.own_tests.assertions.unread += 1,
        }
    }

    fn asserted(&mut self, node: usize, process: &str, of: &Value) {
        let (must_hit, is_hit, condition) = (of["must_hit"] == true, of["hit"] == true, of["condition"].as_bool());
        let kind = match of["assert_type"].as_str() {
            _ if !of["hit"].is_boolean() => return self.own_tests.assertions.unread += 1,
            Some(kind @ ("always" | "sometimes")) if condition.is_some() => kind,
            Some("reachability") if must_hit => "reachable",
            Some("reachability") => "unreachable",
            _ => return self.own_tests.assertions.unread += 1,
        };
        let message = clipped(of["message"].as_str().or(of["id"].as_str()).unwrap_or_default(), MESSAGE_MAX);
        let holds = if kind.ends_with("reachable") { must_hit } else { condition == Some(true) };
        self.own_tests.assertions.kinds.insert(kind.to_owned());
        self.own_tests.assertions.evaluated += u64::from(is_hit && kind == "always");
        let reached = &mut self.own_tests.assertions.reached;
        if must_hit && (reached.len() < ASSERTIONS_MAX || reached.contains_key(&message)) {
            *reached.entry(message.clone()).or_default() += u64::from(is_hit && (holds || kind == "always"));
        }
        if (is_hit || !must_hit) && self.own_tests.assertions.checked.len() < ASSERTIONS_MAX {
            self.own_tests.assertions.checked.insert(message.clone());
        }
        if !is_hit {
            self.own_tests.assertions.declared += u64::from(!must_hit);
            return;
        }
        let is_goal = matches!(kind, "sometimes" | "reachable");
        if is_goal && holds {
            self.wrote_line(self.now_ns, node, &format!("{kind}: {message}"));
        }
        let writers = self
            .own_tests
            .executions
            .running
            .values_mut()
            .filter(|of| of.node == node && process.strip_prefix("test-") == Some(&of.test.name));
        writers.for_each(|execution| execution.has_failed_assertion |= !holds && !is_goal);
        let recorded = &mut self.own_tests.assertions.recorded[usize::from(!holds && !is_goal)];
        if recorded.len() < ASSERTIONS_MAX && recorded.insert((node, message.clone(), holds)) {
            let (place, details) = (place(&of["location"]), truncate::whole(&of["details"]));
            let value = json!({ "process": process, "kind": kind, "message": message, "condition": condition,
                                "place": place, "details": details });
            self.recorder.node(self.name(node), "assertion", &value);
        }
    }

    /// Notes about output that is missing.
    pub(crate) fn notes_on_sdk(&self) -> Option<String> {
        match self.own_tests.assertions {
            Assertions { lines: 0, .. } if self.report.main_phase_ns > 0 => Some(
                "no process wrote to the Antithesis SDK's output file; is the SDK compiled in and enabled?".to_owned(),
            ),
            _ => (self.own_tests.assertions.evaluated() == Some(0))
                .then(|| "no `always` assertion was evaluated in this run".to_owned()),
        }
    }
}

/// Reads a line. Details may have what JSON lacks: Python writes NaN, and halves of surrogate pairs for bytes that are no text.
pub(crate) fn parse(line: &[u8]) -> Option<Value> {
    static SURROGATE: LazyLock<Regex> = LazyLock::new(|| Regex::new(r"\\u[dD][89a-fA-F]..").expect("it is valid"));
    static TOKEN: LazyLock<Regex> =
        LazyLock::new(|| Regex::new(r#""(?:[^"\\]|\\.)*"|NaN|-?Infinity"#).expect("it is valid"));
    serde_json::from_slice(line).ok().or_else(|| {
        let valid = |token: &Captures<'_>| match token[0].starts_with('"') {
            true if serde_json::from_str::<String>(&token[0]).is_ok() => token[0].to_owned(),
            true => SURROGATE.replace_all(&token[0], r"\ufffd").into_owned(),
            false => format!("\"{}\"", &token[0]),
        };
        serde_json::from_str(TOKEN.replace_all(&String::from_utf8_lossy(line), valid).trim_start_matches('\u{feff}'))
            .ok()
    })
}

/// `store.py:12`
fn place(location: &Value) -> String {
    let file = clipped(location["file"].as_str().unwrap_or_default(), MESSAGE_MAX);
    match location["begin_line"].as_u64().filter(|_| !file.is_empty()) {
        Some(line) => format!("{file}:{line}"),
        None => file,
    }
}
