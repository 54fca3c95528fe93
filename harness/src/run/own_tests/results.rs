//! What the end of an execution means. It has passed only if its exit code, its JUnit and its assertions all say so.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};
use temblor_checkers::status::ProcessStatus;

use super::executions::Execution;
use crate::host::pattern::contains;
use crate::run::recorder::Type;
use crate::store::failure_kinds::FailureKind;
use crate::store::load_failures::{LoadFailure, LoadFailures};
use crate::store::test_cases::{CaseEnd, CaseFailure, Junit};
use crate::store::test_output::{TEXT_MAX, crash, first_line, is_progress, kind_with_causes, messages, signal};
use crate::systems::daemons::test_commands::{TestLayout, When};

/// The status of a workload that was still running in the end, as it should be.
pub(super) const RUNNING: &str = "running";
/// The most failed cases of one op, and the most bytes for them.
const CASES_MAX: usize = 200;
const CASE_BYTES_MAX: usize = 512 << 10;
/// So many characters of a long message come before the text that `fail-on` has matched.
const BEFORE_MATCH: usize = 40;
/// How many skipped cases a reason names.
const NAMED: usize = 5;

/// What executions have shown so far.
#[derive(Debug, Default)]
pub(in crate::run) struct Results {
    /// By the name and the invocation of a test: the cases that have passed, and the fewest cases of a successful execution.
    passed: BTreeMap<(String, String), (BTreeSet<String>, usize)>,
    /// By the name of a test: the cases that have passed in any execution.
    pub passed_cases: BTreeMap<String, BTreeSet<String>>,
    pub load: LoadFailures,
}

impl Results {
    /// Decides on an execution, and adds the evidence to the value of its op.
    pub fn decide(&mut self, of: &Execution, (status, output): (&str, &str), value: &mut Value) -> Type {
        let none = Junit::default();
        let (test, junit) = (&of.test, of.junit.as_ref().unwrap_or(&none));
        let has_reported = of.junit.is_none() && has_reported_failure(test, output);
        let is_clean = ProcessStatus::parse(status).is_success() || status == RUNNING && !has_reported;
        let has_failed_case = junit.failed().next().is_some();
        let signal = signal(status, output);
        let crash = crash(signal, if is_clean || has_failed_case { "" } else { output });
        let has_crashed = crash.is_some() || junit.failed().any(|(_, failure)| failure.crash.is_some());
        let excuse =
            of.excuse.clone().or((has_crashed && of.is_degraded).then(|| "a fault hit its own machine".to_owned()));
        let is_cut_short = excuse.is_some() || of.is_cancelled;
        if of.junit.is_some() {
            let [passed, skipped] = [CaseEnd::Passed, CaseEnd::Skipped].map(|end| junit.names(end).count());
            value["junit"] = json!({ "passed": passed, "failed": junit.failed().count(), "skipped": skipped });
        }
        // Load that dies of a fault may leave half a file.
        let unread = unread(of).filter(|_| !is_cut_short && (is_clean || test.judges));
        let doubt = unread.or_else(|| self.skipped(of, is_clean && !has_failed_case).filter(|_| !is_cut_short));
        if let Some(doubt) = doubt.as_ref().filter(|_| test.judges || test.when == When::During) {
            value["doubt"] = json!(doubt);
        }
        let lacks_cases = status != RUNNING
            && !test.when.is_helper()
            && junit.names(CaseEnd::Passed).next().is_none()
            && (of.junit.is_some() || self.passed.keys().any(|(_, invocation)| *invocation == test.invocation));
        self.remember(test, junit, is_clean && !has_failed_case);
        let reason = if is_clean && !has_failed_case {
            let reason = doubt
                .map(|doubt| format!("it {doubt}"))
                .or(lacks_cases.then(|| {
                    if of.junit.is_some() { "none of its cases passed" } else { "it wrote no JUnit this time" }
                        .to_owned()
                }))
                .or(of.has_failed_assertion.then(|| "one of its assertions failed".to_owned()));
            let Some(reason) = reason else { return Type::Ok };
            reason
        } else if let Some(excuse) =
            excuse.or(of.stopped.clone().filter(|_| !has_failed_case && !has_crashed && !has_reported))
        {
            excuse
        } else {
            if signal.is_some() || status == "timeout" && of.stopped.is_none() {
                value["killed"] = true.into();
            }
            if let Some(crash) = crash {
                (value["crash"], value["counts"]) = (crash.into(), true.into());
            }
            if has_failed_case {
                self.add_cases(of, junit, value)
            } else {
                self.add_output(of, (status, output), value)
            }
            return Type::Fail;
        };
        value["reason"] = reason.into();
        Type::Info
    }

    fn remember(&mut self, test: &TestLayout, junit: &Junit, is_complete: bool) {
        self.passed_cases.entry(test.name.clone()).or_default().extend(junit.names(CaseEnd::Passed).cloned());
        if junit.names(CaseEnd::Passed).next().is_some() && matches!(test.when, When::Before | When::During) {
            let (names, fewest) = self.passed.entry((test.name.clone(), test.invocation.clone())).or_default();
            names.extend(junit.names(CaseEnd::Passed).cloned());
            if is_complete && (*fewest == 0 || junit.cases.len() < *fewest) {
                *fewest = junit.cases.len();
            }
        }
    }

    /// The cases that passed earlier, and did not run after the heal. Some runners leave a skipped case or module out.
    fn skipped(&self, of: &Execution, is_complete: bool) -> Option<String> {
        let (test, junit) = (&of.test, of.junit.as_ref().filter(|_| of.test.when == When::After)?);
        let ran =
            BTreeSet::from_iter(junit.cases.iter().filter(|case| case.end != CaseEnd::Skipped).map(|case| &case.name));
        let (skipped, mut names) = (BTreeSet::from_iter(junit.names(CaseEnd::Skipped)), BTreeSet::new());
        for ((name, invocation), (passed, fewest)) in &self.passed {
            let is_same = *invocation == test.invocation;
            let has_shrunk = is_same && is_complete && junit.cases.len() < *fewest;
            let is_skipped = |case: &&String| {
                !ran.contains(case) && (has_shrunk || (is_same || *name == test.name) && skipped.contains(case))
            };
            names.extend(passed.iter().filter(is_skipped).map(String::as_str));
        }
        let more = if names.len() > NAMED { format!(" and {} more", names.len() - NAMED) } else { String::new() };
        let names = Vec::from_iter(names.into_iter().take(NAMED));
        (!names.is_empty())
            .then(|| format!("skipped {}{more} after the heal, which had passed before", names.join(", ")))
    }

    fn add_cases(&mut self, of: &Execution, junit: &Junit, value: &mut Value) {
        let counts =
            |(name, failure): &(&str, &CaseFailure)| failure.crash.is_some() || is_named(&of.test, name, failure);
        let (named, mut others): (Vec<_>, Vec<_>) = junit.failed().partition(counts);
        others.iter().for_each(|(name, failure)| self.add_load(of, name, &failure.cause, failure.kind));
        if of.is_load() {
            others.sort_by_key(|(_, failure)| failure.kind);
        }
        let (mut cases, mut bytes) = (Vec::new(), 0);
        for (name, failure) in named.iter().chain(&others).take(CASES_MAX) {
            let mut case = json!(failure);
            case["name"] = json!(name);
            if cases.len() < named.len() {
                case["counts"] = true.into();
                if let Some(cause) = cause_with_match(&of.test, name, failure) {
                    case["cause"] = cause.into();
                }
            }
            bytes += case.to_string().len();
            cases.extend((bytes <= CASE_BYTES_MAX).then_some(case));
        }
        if let Some(more @ 1..) = (named.len() + if of.is_load() { 0 } else { others.len() }).checked_sub(cases.len()) {
            value["more_cases"] = more.into();
        }
        if let Some(cause) = cases.iter().find_map(|case| case.get("cause")) {
            value["cause"] = cause.clone();
        }
        value["cases"] = cases.into();
    }

    /// The same for a failure without a failed case.
    fn add_output(&mut self, of: &Execution, (status, output): (&str, &str), value: &mut Value) {
        // A traceback quotes source code, so other lines may have the message of an assertion that was never evaluated.
        let mut texts = messages(output);
        if of.junit.is_some() {
            texts.drain(..texts.len().saturating_sub(1));
        }
        let last = texts.last().map_or("", String::as_str);
        let (cause, kind) = (first_line(last), kind_with_causes(FailureKind::of(last, "", false), output));
        let mut failure = CaseFailure { kind, cause, message: String::new(), texts, crash: None };
        let line = matching_line(of.test.fail_on.iter(), output)
            .filter(|_| of.junit.is_none() && !is_named(&of.test, "", &failure));
        if let Some(line) = line {
            failure.cause = line.chars().take(TEXT_MAX).collect();
            failure.kind = FailureKind::of(line, "", false);
        }
        if line.is_some() || is_named(&of.test, "", &failure) {
            value["counts"] = true.into();
            failure.cause = cause_with_match(&of.test, "", &failure).unwrap_or(failure.cause);
        } else if value.get("crash").is_none() {
            self.add_load(of, "", if failure.cause.is_empty() { status } else { &failure.cause }, failure.kind);
        }
        if !failure.cause.is_empty() {
            (value["cause"], value["kind"]) = (failure.cause.into(), json!(failure.kind));
        }
    }

    fn add_load(&mut self, of: &Execution, case: &str, message: &str, kind: FailureKind) {
        if of.is_load() {
            self.load.add(LoadFailure {
                kind,
                test: of.test.name.clone(),
                case: case.to_owned(),
                message: message.to_owned(),
                count: 1,
            });
        }
    }
}

/// Whether load that has not exited has printed a message of `fail-on`. It may hang afterwards, or go on in other threads.
pub(super) fn has_reported_failure(test: &TestLayout, output: &str) -> bool {
    // A single word may be the name of a case, which runners also print when it passes.
    let is_message = |text: &&String| text.trim().contains(' ') && !text.trim().ends_with(':');
    let mut assertions = output.lines().filter(|line| line.starts_with("AssertionError"));
    matching_line(test.fail_on.iter().filter(is_message), output).is_some()
        || assertions.any(|line| matching_line(test.fail_on.iter(), line).is_some())
}

/// The last line of an output that has one of these texts, and is neither quoted source code nor a runner's progress.
fn matching_line<'a, 't>(texts: impl Iterator<Item = &'t String>, output: &'a str) -> Option<&'a str> {
    let texts = Vec::from_iter(texts.filter(|text| !contains("", text)));
    output.lines().rfind(|line| {
        !line.starts_with([' ', '>']) && !is_progress(line) && texts.iter().any(|text| contains(line, text))
    })
}

/// Whether `fail-on` names a failure. A case alone does not name its broken connections, which a correct system causes too.
fn is_named(test: &TestLayout, case: &str, CaseFailure { texts, kind, .. }: &CaseFailure) -> bool {
    test.fail_on.iter().any(|pattern| match contains(&format!("{case}: "), pattern) {
        true => *kind != FailureKind::Connection,
        false => texts.iter().any(|text| contains(&format!("{case}: {text}"), pattern)),
    })
}

/// The cause with the text of `fail-on` that has matched, if that is further on in the message.
fn cause_with_match(test: &TestLayout, case: &str, CaseFailure { cause, texts, .. }: &CaseFailure) -> Option<String> {
    let found_in = |text: &String| test.fail_on.iter().find(|pattern| contains(&format!("{case}: {text}"), pattern));
    let (text, pattern) =
        texts.iter().find_map(|text| Some((text, found_in(text)?))).filter(|_| found_in(cause).is_none())?;
    let first = first_line(text);
    if found_in(&first).is_some() {
        return Some(first);
    }
    let beginning = String::from_iter(first.chars().take(BEFORE_MATCH));
    Some(format!("{beginning} ... {pattern}").chars().take(TEXT_MAX).collect())
}

fn unread(of: &Execution) -> Option<String> {
    let junit = of
        .junit
        .as_ref()
        .and_then(|junit| junit.damage.as_ref())
        .map(|why| format!("wrote JUnit that can't be read ({why})"));
    junit.or(of.has_torn_assertion.then(|| "left half a line in the file of the Antithesis SDK".to_owned()))
}
