//! Decides whether an execution is `ok`, `fail` or `info` in the history.
//!
//! It has passed only if its exit code, its JUnit report and its assertions all say so. It is `info` if it has an
//! excuse, such as a fault on its own machine, or if its results are incomplete (`doubt`), for example because cases
//! were skipped.
//!
//! A failure of load counts as a violation (`counts`) if it is a crash, or matches one of the test's `fail-on` patterns.
//! Otherwise it is a doubt, unless it is a connection error or `may-fail` matches it (`accepted`).
//!
//! `Results::decide` is called once as each execution ends. A test's `when` says
//! whether it runs before, during or after the faults.
//! `contains(text, pattern)` matches with wildcards, and a failure without a JUnit case has `""` as its case name.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use super::execution::Execution;
use crate::host::pattern::contains;
use crate::run::outcome::CommandStatus;
use crate::run::recorder::Type;
use crate::store::failure_kinds::FailureKind;
use crate::store::load_failures::{LoadFailure, LoadFailures, pattern_for};
use crate::store::test_cases::{CaseEnd, CaseFailure, Junit};
use crate::store::test_output::{
    TEXT_MAX, crash, earlier_failures, first_line, is_progress, kind_with_causes, line_after_exception, messages,
    signal,
};
use crate::systems::daemons::test_commands::{TestLayout, When};

/// The most failed cases that one op lists.
const CASES_MAX: usize = 200;
/// The most bytes for those cases.
const CASE_BYTES_MAX: usize = 512 << 10;
/// How many characters of a long message are kept before the text that `fail-on` has matched.
const BEFORE_MATCH: usize = 40;
/// How many skipped cases a reason names.
const NAMED_CASES_MAX: usize = 5;

/// The results of the executions so far.
#[derive(Debug, Default)]
pub(in crate::run) struct Results {
    /// What has passed before the faults were healed, by a test's name and invocation (its full command).
    baselines: BTreeMap<(String, String), Baseline>,
    /// For each test: the cases that have passed in any execution.
    pub passed_cases: BTreeMap<String, BTreeSet<String>>,
    /// The failures of load that are no violation.
    pub load: LoadFailures,
}

/// What earlier executions of a test have achieved, against which a later one is compared.
#[derive(Debug, Default)]
struct Baseline {
    passed: BTreeSet<String>,
    /// The fewest cases of a successful execution; 0 if there was none.
    fewest_cases: usize,
}

impl Results {
    /// Decides the outcome of an execution, and adds the evidence to the value of its op.
    pub(crate) fn decide(
        &mut self,
        execution: &Execution,
        status: CommandStatus,
        output: &str,
        value: &mut Value,
    ) -> Type {
        let test = &execution.test;
        let no_junit = Junit::default();
        let junit = execution.junit.as_ref().unwrap_or(&no_junit);
        if execution.junit.is_some() {
            let [passed, skipped] = [CaseEnd::Passed, CaseEnd::Skipped].map(|end| junit.names(end).count());
            value["junit"] = json!({ "passed": passed, "failed": junit.failed().count(), "skipped": skipped });
        }

        let has_printed_failure = execution.junit.is_none() && has_reported_failure(test, output);
        let has_clean_exit = status.is_success() || (status == CommandStatus::StillRunning && !has_printed_failure);
        let has_failed_case = junit.failed().next().is_some();
        let has_succeeded = has_clean_exit && !has_failed_case;

        // A crash is a signal such as SIGSEGV. The output is searched for one only if no failed case explains the
        // status. A fault of the test's own disk or clock (`has_disk_or_clock_fault`) excuses a crash.
        let signal = match status {
            CommandStatus::Exited(status) => signal(status, output),
            _ => None,
        };
        // A suite was not written for faults, and its output has the crashes of its servers.
        let crash =
            crash(signal, if has_clean_exit || has_failed_case { "" } else { output }).filter(|_| !execution.is_suite);
        let has_crashed = crash.is_some() || junit.failed().any(|(_, failure)| failure.crash.is_some());
        let mut excuse = execution.excuse.clone();
        if excuse.is_none() && has_crashed && execution.has_disk_or_clock_fault {
            excuse = Some("a fault hit its own machine".to_owned());
        }

        // If temblor has cancelled the execution, `stop_reason` has the reason, unless that counts as a failure.
        let is_cut_short = excuse.is_some() || execution.is_cancelled;
        let doubt = if is_cut_short { None } else { self.reason_for_doubt(execution, has_clean_exit, has_succeeded) };
        // A doubt in the op leaves the verdict of the whole run open.
        if doubt.is_some() && (test.judges || test.when == When::During) {
            value["doubt"] = json!(doubt);
        }

        // Being stopped by temblor does not excuse a failure that the test had already shown.
        let why_unknown = if has_succeeded {
            doubt.map(|doubt| format!("it {doubt}")).or_else(|| self.reason_not_passed(execution, junit, status))
        } else if has_failed_case || has_crashed || has_printed_failure {
            excuse
        } else {
            excuse.or_else(|| execution.stop_reason.clone())
        };
        self.update_baseline(test, junit, has_succeeded);
        if let Some(reason) = why_unknown {
            value["reason"] = reason.into();
            return Type::Info;
        }
        if has_succeeded {
            return Type::Ok;
        }

        // With `killed`, the checker can report the signal or timeout as a failure beside the failed cases.
        if signal.is_some() || (status == CommandStatus::TimedOut && execution.stop_reason.is_none()) {
            value["killed"] = true.into();
        }
        if let Some(crash) = crash {
            value["crash"] = crash.into();
            value["counts"] = true.into();
        }
        if has_failed_case {
            self.add_cases(execution, junit, value);
        } else {
            self.add_cause_from_output(execution, status, output, value);
        }
        Type::Fail
    }

    /// Why the results of an execution may be incomplete. `has_clean_exit` means that its exit status shows no failure.
    fn reason_for_doubt(&self, execution: &Execution, has_clean_exit: bool, has_succeeded: bool) -> Option<String> {
        // Load that dies of a fault may leave half a file, which is no reason for doubt.
        if (has_clean_exit || execution.test.judges)
            && let Some(damage) = damaged_file(execution)
        {
            return Some(damage);
        }
        self.describe_skipped_cases(execution, has_succeeded)
    }

    /// Why an execution has not passed, although neither its status nor any case has failed.
    fn reason_not_passed(&self, execution: &Execution, junit: &Junit, status: CommandStatus) -> Option<String> {
        // Commands that are still running, or only prepare for other tests, need no cases.
        let needs_cases = status != CommandStatus::StillRunning && !execution.test.when.is_helper();
        if needs_cases && junit.names(CaseEnd::Passed).next().is_none() {
            if execution.junit.is_some() {
                return Some("none of its cases passed".to_owned());
            }
            if self.baselines.keys().any(|(_, invocation)| *invocation == execution.test.invocation) {
                return Some("it wrote no JUnit this time".to_owned());
            }
        }
        // A test reports these assertions through the Antithesis SDK.
        execution.has_failed_assertion.then(|| "one of its assertions failed".to_owned())
    }

    /// Records the cases that have passed, and updates the test's baseline.
    fn update_baseline(&mut self, test: &TestLayout, junit: &Junit, has_succeeded: bool) {
        self.passed_cases.entry(test.name.clone()).or_default().extend(junit.names(CaseEnd::Passed).cloned());
        if junit.names(CaseEnd::Passed).next().is_some() && matches!(test.when, When::Before | When::During) {
            let baseline = self.baselines.entry((test.name.clone(), test.invocation.clone())).or_default();
            baseline.passed.extend(junit.names(CaseEnd::Passed).cloned());
            if has_succeeded && (baseline.fewest_cases == 0 || junit.cases.len() < baseline.fewest_cases) {
                baseline.fewest_cases = junit.cases.len();
            }
        }
    }

    /// Describes the cases that passed earlier, and did not run after the faults were healed.
    fn describe_skipped_cases(&self, execution: &Execution, has_succeeded: bool) -> Option<String> {
        let test = &execution.test;
        if test.when != When::After {
            return None;
        }
        let junit = execution.junit.as_ref()?;
        let ran =
            BTreeSet::from_iter(junit.cases.iter().filter(|case| case.end != CaseEnd::Skipped).map(|case| &case.name));
        let skipped = BTreeSet::from_iter(junit.names(CaseEnd::Skipped));

        let mut names = BTreeSet::new();
        for ((name, invocation), baseline) in &self.baselines {
            let is_same_command = *invocation == test.invocation;
            let is_same_test = is_same_command || *name == test.name;

            // Some runners leave a skipped case or module out, so in a shorter report every missing case counts.
            let has_shrunk = is_same_command && has_succeeded && junit.cases.len() < baseline.fewest_cases;
            for case in &baseline.passed {
                if !ran.contains(case) && (has_shrunk || (is_same_test && skipped.contains(case))) {
                    names.insert(case.as_str());
                }
            }
        }

        let more = if names.len() > NAMED_CASES_MAX {
            format!(" and {} more", names.len() - NAMED_CASES_MAX)
        } else {
            String::new()
        };
        let names = Vec::from_iter(names.into_iter().take(NAMED_CASES_MAX));
        (!names.is_empty())
            .then(|| format!("skipped {}{more} after the heal, which had passed before", names.join(", ")))
    }

    /// Adds the failed cases to the value of the op, as far as they fit. Those that count come first.
    fn add_cases(&mut self, execution: &Execution, junit: &Junit, value: &mut Value) {
        let (violating, mut others): (Vec<_>, Vec<_>) = junit.failed().partition(|(name, failure)| {
            failure.crash.is_some()
                || execution.fault_requesting_cases.contains(*name)
                || matches_fail_on(&execution.test, name, failure)
        });
        for (name, failure) in &others {
            self.tally_load_failure(execution, name, &failure.cause, failure);
        }
        if execution.is_load() {
            // Doubts come first, so that none is left out of the op.
            others.sort_by_cached_key(|(name, failure)| (is_harmless(&execution.test, name, failure), failure.kind));
        }

        let mut cases = Vec::new();
        let mut bytes = 0;
        for (name, failure) in violating.iter().chain(&others).take(CASES_MAX) {
            let mut case = json!(failure);
            case["name"] = json!(name);
            if cases.len() < violating.len() {
                case["counts"] = true.into();
                if let Some(cause) = cause_with_match(&execution.test, name, failure) {
                    case["cause"] = cause.into();
                }
            } else {
                mark_load_failure(execution, name, &failure.cause, failure, &mut case);
            }
            bytes += case.to_string().len();
            if bytes <= CASE_BYTES_MAX {
                cases.push(case);
            }
        }

        // For load, only omitted cases that count are worth a mention.
        let relevant = violating.len() + if execution.is_load() { 0 } else { others.len() };
        if relevant > cases.len() {
            value["more_cases"] = (relevant - cases.len()).into();
        }
        if let Some(cause) = cases.iter().find_map(|case| case.get("cause")) {
            value["cause"] = cause.clone();
        }
        value["cases"] = cases.into();
    }

    /// Adds the cause of a failure without a failed case to the value of the op, by reading the output.
    fn add_cause_from_output(&mut self, execution: &Execution, status: CommandStatus, output: &str, value: &mut Value) {
        // Error messages are preferred to raw lines: a traceback quotes source code, which may have the message of an
        // assertion that was never evaluated. If there is a JUnit report, only the last message is used.
        let mut texts = messages(output);
        if execution.junit.is_some() {
            texts.drain(..texts.len().saturating_sub(1));
        }
        let last = texts.last().map_or("", String::as_str);
        let cause = first_line(last);
        // Only the text can classify this failure: there is no type name (`""`), and no runner's verdict (`false`).
        // `kind_with_causes` recognizes an error that merely wraps a broken connection.
        let kind = kind_with_causes(FailureKind::of(last, "", false), output);
        let mut failure = CaseFailure { kind, cause, message: String::new(), texts, crash: None };
        if kind == FailureKind::Connection
            && let Some(line) = line_after_exception(output)
        {
            failure.kind = FailureKind::of(&line, "", false);
            failure.cause = line;
        }

        if execution.junit.is_none() && is_harmless(&execution.test, "", &failure) {
            for (message, kind) in earlier_failures(output) {
                let earlier = CaseFailure { kind, cause: first_line(&message), ..failure.clone() };
                if !is_harmless(&execution.test, "", &earlier) {
                    failure = earlier;
                    break;
                }
            }
        }

        // Without a report or a matching message, any other line may match `fail-on`.
        let mut counts = matches_fail_on(&execution.test, "", &failure);
        if !counts
            && execution.junit.is_none()
            && let Some(line) = matching_line(execution.test.fail_on.iter(), output)
        {
            failure.cause = line.chars().take(TEXT_MAX).collect();
            failure.kind = FailureKind::of(line, "", false);
            counts = true;
        }

        if counts {
            value["counts"] = true.into();
            failure.cause = cause_with_match(&execution.test, "", &failure).unwrap_or(failure.cause);
        } else if value.get("crash").is_none() {
            let message = if failure.cause.is_empty() { status.to_string() } else { failure.cause.clone() };
            self.tally_load_failure(execution, "", &message, &failure);
            mark_load_failure(execution, "", &message, &failure, value);
        }
        if !failure.cause.is_empty() {
            value["cause"] = failure.cause.into();
            value["kind"] = json!(failure.kind);
        }
    }

    /// Tallies a failure that does not count, if the execution is load.
    fn tally_load_failure(&mut self, execution: &Execution, case: &str, message: &str, failure: &CaseFailure) {
        if execution.is_load() {
            self.load.add(LoadFailure {
                kind: failure.kind,
                is_accepted: is_accepted(&execution.test, case, message, failure),
                test: execution.test.name.clone(),
                case: case.to_owned(),
                message: message.to_owned(),
                count: 1,
            });
        }
    }
}

/// Whether a failure of load is no doubt.
fn is_harmless(test: &TestLayout, case: &str, failure: &CaseFailure) -> bool {
    failure.kind == FailureKind::Connection || is_accepted(test, case, &failure.cause, failure)
}

/// Whether a `may-fail` pattern matches a failure with this message. Other lines of the output don't count, because they
/// may be about an earlier, harmless error.
fn is_accepted(test: &TestLayout, case: &str, message: &str, failure: &CaseFailure) -> bool {
    let whole_message = failure.texts.iter().filter(|text| first_line(text) == message).map(String::as_str);
    let texts = Vec::from_iter([message].into_iter().chain(whole_message).map(|text| format!("{case}: {text}")));
    test.may_fail.iter().any(|pattern| texts.iter().any(|text| contains(text, pattern)))
}

/// Adds to a failure of load that does not count either that it is accepted, or the pattern that would decide it.
fn mark_load_failure(execution: &Execution, case: &str, message: &str, failure: &CaseFailure, value: &mut Value) {
    if !execution.is_load() || failure.kind == FailureKind::Connection {
        return;
    }
    if is_accepted(&execution.test, case, message, failure) {
        value["accepted"] = true.into();
    } else {
        value["pattern"] = pattern_for(if failure.kind == FailureKind::Assertion { case } else { "" }, message).into();
    }
}

/// Whether load that has not exited has printed a message of `fail-on`. It may hang afterwards, or go on in other
/// threads.
pub(super) fn has_reported_failure(test: &TestLayout, output: &str) -> bool {
    // A single word, or a text that ends in `:`, may be the name of a case, which runners also print when it passes. So
    // it matches only in the line of a failed assertion.
    let phrases = test.fail_on.iter().filter(|text| text.trim().contains(' ') && !text.trim().ends_with(':'));
    let mut assertions = output.lines().filter(|line| line.starts_with("AssertionError"));
    matching_line(phrases, output).is_some()
        || assertions.any(|line| matching_line(test.fail_on.iter(), line).is_some())
}

/// The last line of an output that has one of these texts, and is neither quoted source code nor a runner's progress.
pub(super) fn matching_line<'a, 't>(texts: impl Iterator<Item = &'t String>, output: &'a str) -> Option<&'a str> {
    // Patterns that match anything are ignored.
    let texts = Vec::from_iter(texts.filter(|text| !contains("", text)));
    output.lines().rfind(|line| {
        !line.starts_with([' ', '>']) && !is_progress(line) && texts.iter().any(|text| contains(line, text))
    })
}

/// Whether a `fail-on` pattern matches a failure. A pattern that matches the name of the case alone does not match its
/// broken connections, which a correct system causes too.
fn matches_fail_on(test: &TestLayout, case: &str, CaseFailure { texts, kind, .. }: &CaseFailure) -> bool {
    test.fail_on.iter().any(|pattern| {
        if contains(&format!("{case}: "), pattern) {
            *kind != FailureKind::Connection
        } else {
            texts.iter().any(|text| contains(&format!("{case}: {text}"), pattern))
        }
    })
}

/// The cause with the text of `fail-on` that has matched, if that is further on in the message.
fn cause_with_match(test: &TestLayout, case: &str, CaseFailure { cause, texts, .. }: &CaseFailure) -> Option<String> {
    if matching_pattern(test, case, cause).is_some() {
        return None;
    }
    let (text, pattern) = texts.iter().find_map(|text| Some((text, matching_pattern(test, case, text)?)))?;

    let first = first_line(text);
    if matching_pattern(test, case, &first).is_some() {
        return Some(first);
    }
    let beginning = String::from_iter(first.chars().take(BEFORE_MATCH));
    Some(format!("{beginning} ... {pattern}").chars().take(TEXT_MAX).collect())
}

/// The first `fail-on` pattern that matches `CASE: TEXT`.
fn matching_pattern<'a>(test: &'a TestLayout, case: &str, text: &str) -> Option<&'a String> {
    test.fail_on.iter().find(|pattern| contains(&format!("{case}: {text}"), pattern))
}

/// Describes a result file of an execution that cannot be read.
fn damaged_file(execution: &Execution) -> Option<String> {
    if let Some(junit) = &execution.junit
        && let Some(why) = &junit.damage
    {
        return Some(format!("wrote JUnit that can't be read ({why})"));
    }
    execution.has_torn_assertion.then(|| "left half a line in the file of the Antithesis SDK".to_owned())
}
