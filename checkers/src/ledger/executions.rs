//! Records the results of the system's own test commands, and decides which failures are violations.
//!
//! The history shows an execution as a client's op. Its `when` is the phase of the run, such as `before` or `during`
//! the faults, or `script` for the user's command under `temblor up`.
//!
//! A test with `judges` has to pass. Any other test is load. Its failure under faults is a violation if the harness has
//! marked it with `counts`, and otherwise a doubt, unless it is a connection error or marked with `accepted`. A test that fails before any fault and has never passed shows a mistake in the set-up.
//!
//! A failure has a value like the one below. `cases` lists the test cases that failed, if they are known.
//!
//! ```text
//! {"name":"smoke","when":"during","judges":true,"status":"code 1","output":"...","cases":[{"name":"a","message":"b"}]}
//! ```

use std::collections::BTreeMap;

use serde_json::Value;

use super::contact::Contacts;
use super::faults::Moment;
use crate::op::{Kind, Node, Other};
use crate::status::ProcessStatus;
use crate::text::{quoted, shortened};

/// The `f` of an execution's ops.
const TEST: &str = "test";

/// How many failures are kept even if they are alike.
const MAX_SIMILAR_FAILURES: usize = 10;
/// How many different failures are kept.
pub(crate) const SHAPES: usize = 200;
/// How many lines of its output a failure keeps.
const MAX_OUTPUT_LINES: usize = 12;
/// How many distinct failures of load are kept as doubts.
const MAX_LOAD_DOUBTS: usize = 100;
/// How many lost files a sentence names.
const MAX_NAMED_FILES: usize = 8;
/// Errors in a test's own code, which no fault of a server causes.
const TEST_CODE_ERRORS: [&str; 9] = [
    "NameError: ",
    "UnboundLocalError: ",
    "AttributeError: module ",
    "SyntaxError: invalid syntax",
    "ImportError: ",
    "ModuleNotFoundError: ",
    "IndentationError: ",
    "ReferenceError: ",
    ": command not found",
];

/// All executions of a history.
#[derive(Debug, Default)]
pub(crate) struct Executions {
    /// By client: the beginning of its running execution, and the test's name if it judges.
    open: BTreeMap<u32, (Moment, Option<String>)>,
    /// The latest success of each test, by its name. We keep its beginning, because a fault may have come between its
    /// last request and its end.
    last_success: BTreeMap<String, Moment>,
    /// The first and the last history line of each execution that has ended.
    pub spans: Vec<(u64, u64)>,
    /// Whether any test was meant to run during the faults.
    pub has_load: bool,
    /// Whether any test was meant to judge what the faults did.
    pub has_judge: bool,
    /// Whether `temblor up`, which starts a cluster for a user's command or shell, has executed that script.
    pub has_script: bool,
    /// Whether that script has passed without using any node.
    pub is_script_idle: bool,
    /// The completion lines of the executions that decided something.
    pub judged: Vec<u64>,
    /// How many executions of load passed, failed, and had no known outcome.
    pub load: [u64; 3],
    /// The latest judging execution without a known outcome, in words.
    pub undecided: Option<String>,
    /// Whether a judging test that is not repeated had no known outcome.
    pub lacks_final: bool,
    /// The violations that are kept for witnesses.
    pub failures: Vec<Failure>,
    /// The number of all violations.
    pub failure_count: u64,
    /// The first mistake in the set-up, in words.
    pub mistake: Option<String>,
    /// The first reason why an execution's results may be incomplete, such as skipped cases. It prevents an OK.
    pub doubt: Option<String>,
    /// The distinct failures of load that nothing decides, in words.
    pub load_doubts: Vec<String>,
    /// By the name of a load test: the first sign that it is broken, in words.
    load_defects: BTreeMap<String, String>,
    /// The load that has been failing since it last passed.
    streak: Option<FailureStreak>,
    /// When tests used which nodes, if the history records that.
    pub contacts: Contacts,
    /// How many lines of the Antithesis SDK could not be read.
    pub unread_assertions: u64,
    /// Whether the test is a suite, which starts its own servers.
    pub has_suite: bool,
    /// How many executions of the suite began after its control.
    pub suite_begun: u64,
    /// How many of those ended by themselves.
    pub suite_ended: u64,
}

/// Consecutive failed executions of one load: the end and the cause of the first, and their number.
#[derive(Clone, Debug)]
pub(crate) struct FailureStreak {
    pub name: String,
    pub node: Node,
    pub ended: Moment,
    pub cause: String,
    pub count: u64,
}

/// Which part of an execution has failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum FailedPart {
    Whole,
    /// A case, with its name and its message.
    Case(String, String),
    /// The test was killed or timed out, which its failed cases don't explain.
    End,
    /// More cases than a history or a verdict keeps.
    Rest,
}

/// An execution that has failed, or one test case of it.
#[derive(Clone, Debug)]
pub(crate) struct Failure {
    pub name: String,
    pub node: Node,
    pub began: Moment,
    pub ended: Moment,
    /// `code 1`, or `timeout`.
    pub status: String,
    /// The end of the test's output.
    pub lines: Vec<String>,
    pub part: FailedPart,
    /// The line of output that explains the failure, if the harness has picked one.
    pub cause: Option<String>,
    /// The signal that the test crashed with.
    pub crash: Option<String>,
    /// For a judging test: the load that was failing at that time.
    pub streak: Option<FailureStreak>,
    /// The beginning of the latest success of the same test.
    pub passed: Option<Moment>,
    /// For a suite: the files that its kills had lost, in words.
    pub lost: Option<String>,
    /// Whether a fault had begun.
    pub is_disturbed: bool,
}

/// The invocation or completion of an execution.
struct TestOp<'a> {
    name: &'a str,
    /// The phase of the run.
    when: &'a str,
    /// Whether the test has to pass, unlike load.
    judges: bool,
    node: Node,
    kind: Kind,
    at: Moment,
    value: &'a Value,
}

impl TestOp<'_> {
    /// Whether the command only prepares the ground for tests.
    fn is_helper(&self) -> bool {
        ["cleanup", "settled", "control"].contains(&self.when)
    }

    /// Whether the execution, or one of its cases, failed in a way that no fault excuses.
    fn counts_under_faults(&self) -> bool {
        self.value["counts"] == true || cases(self.value).any(|case| case["counts"] == true)
    }
}

/// The files under `lost` in words, if there are any.
pub(crate) fn lost_files(value: &Value) -> Option<String> {
    let files = value["lost"].as_array().filter(|files| !files.is_empty())?;
    let named = Vec::from_iter(files.iter().take(MAX_NAMED_FILES).filter_map(Value::as_str).map(shortened)).join(", ");
    Some(match files.len().saturating_sub(MAX_NAMED_FILES) {
        0 => named,
        more => format!("{named} and {more} more"),
    })
}

/// Whether a client's op is part of an execution.
pub(crate) fn is_execution(Other { f, value }: &Other) -> bool {
    f == TEST && value["name"].is_string() && value["when"].is_string()
}

impl Executions {
    /// Records the invocation or completion of an execution. `is_disturbed` says whether any fault has begun.
    pub(crate) fn record(
        &mut self,
        client: u32,
        node: Node,
        kind: Kind,
        at: Moment,
        value: &Value,
        is_disturbed: bool,
    ) {
        let name = text(value, "name");
        let when = text(value, "when");
        let judges = value["judges"] == true;
        let op = TestOp { name, when, judges, node, kind, at, value };
        let is_suite = value["suite"] == true;
        if kind == Kind::Invoke {
            self.has_suite |= is_suite;
            self.suite_begun += u64::from(is_suite && when == "during");
            self.has_load |= when == "during";
            self.has_script |= name == "script" && when == "script";
            self.has_judge |= judges && when != "before" && !op.is_helper();
            self.open.insert(client, (at, judges.then(|| name.to_owned())));
            return;
        }

        let Some((began, _)) = self.open.remove(&client) else { return };
        self.spans.push((began.index, at.index));
        if let Some(doubt) = value["doubt"].as_str() {
            self.doubt.get_or_insert_with(|| format!("the test {} {doubt}", shortened(name)));
        }
        self.count_outcome(&op);
        self.is_script_idle |= kind == Kind::Ok && value["idle"] == true;
        let has_ended_by_itself = !["timeout", ""].contains(&text(value, "status"));
        if is_suite && when == "during" && has_ended_by_itself {
            self.suite_ended += 1;
        }

        // A script that does not judge is what a person types at a shell, so its failure is ignored.
        let is_load = when != "script" && !op.is_helper();
        // Load may fail once a fault has begun. The cases of a suite may fail at any time.
        let is_unexcused = op.counts_under_faults() || !is_disturbed && !is_suite;
        if kind == Kind::Ok {
            self.last_success.insert(name.to_owned(), began);
        } else if kind == Kind::Fail && (judges || is_load && is_unexcused) {
            self.record_failure(&op, began, is_disturbed);
        }

        if !judges && when == "during" {
            self.track_load(&op);
        }
    }

    /// Counts a completion, to show later whether the tests decided anything.
    fn count_outcome(&mut self, op: &TestOp<'_>) {
        // Load decides something too if it fails in a way that counts, or passes although it has patterns for such
        // failures (`fail_on`). So does a suite. Its cases are independent, so some may fail.
        let is_suite = op.value["suite"] == true;
        let has_run = op.kind == Kind::Ok || is_suite && op.value["junit"]["passed"].as_u64() > Some(0);
        if !op.judges
            && !op.is_helper()
            && (op.counts_under_faults() || has_run && (is_suite || op.value["fail_on"] == true))
        {
            self.judged.push(op.at.index);
        }
        if op.is_helper() {
            return;
        }

        if !op.judges {
            let [passed, failed, unknown] = &mut self.load;
            match op.kind {
                Kind::Ok => *passed += 1,
                Kind::Info => *unknown += 1,
                _ => *failed += 1,
            }
        } else if op.kind == Kind::Info {
            let has_exited_cleanly = ProcessStatus::parse(text(op.value, "status")).is_success();
            let what = if has_exited_cleanly { "decided nothing" } else { "did not run to its end" };
            self.undecided = Some(format!("{what} ({}: {})", shortened(op.name), text(op.value, "reason")));
            self.lacks_final |= op.when != "during";
        } else {
            self.judged.push(op.at.index);
        }
    }

    /// Records a failure that no fault excuses, as a violation or as a mistake in the set-up.
    fn record_failure(&mut self, op: &TestOp<'_>, began: Moment, is_disturbed: bool) {
        let value = op.value;
        let output = Vec::from_iter(text(value, "output").lines().filter(|line| !line.trim().is_empty()));
        let failure = Failure {
            name: op.name.to_owned(),
            node: op.node,
            began,
            ended: op.at,
            status: text(value, "status").to_owned(),
            lines: output[output.len().saturating_sub(MAX_OUTPUT_LINES)..]
                .iter()
                .map(|line| (*line).to_owned())
                .collect(),
            part: FailedPart::Whole,
            cause: owned_text(&value["cause"]),
            crash: owned_text(&value["crash"]),
            streak: if op.judges { self.streak.clone() } else { None },
            passed: self.last_success.get(op.name).copied(),
            lost: lost_files(value),
            is_disturbed,
        };

        // The control of a suite has shown that its set-up is right.
        if value["suite"] == true {
            self.add_failed_cases(&failure, value, op.judges);
        } else if is_disturbed || failure.passed.is_some() || op.when == "script" {
            // Every failed case counts if the test judges, or if no fault has begun.
            self.add_failed_cases(&failure, value, op.judges || !is_disturbed);
        } else {
            self.mistake.get_or_insert_with(|| failure.as_mistake(value["cases"][0]["name"].as_str()));
        }
    }

    /// A load test that never passed and seems to be broken, and the sign of that.
    pub(crate) fn broken_load(&self) -> Option<(&String, &String)> {
        self.load_defects.iter().find(|(name, _)| !self.last_success.contains_key(*name))
    }

    /// Keeps the errors of load, which may explain a later failure of a judging test.
    fn track_load(&mut self, op: &TestOp<'_>) {
        let TestOp { name, node, at, value, .. } = *op;
        if op.kind == Kind::Ok {
            self.streak.take_if(|streak| streak.name == name);
            return;
        }

        if let Some(cause) = value["cause"].as_str()
            && TEST_CODE_ERRORS.iter().any(|error| cause.contains(error))
        {
            let defect = format!("has an error in its own code: {}", quoted(cause));
            self.load_defects.entry(name.to_owned()).or_insert(defect);
        }
        let cases = &value["junit"];
        if cases["passed"] == 0 && cases["failed"] == 0 && cases["skipped"] != 0 && value["suite"] != true {
            self.load_defects.entry(name.to_owned()).or_insert_with(|| "skipped all of its cases".to_owned());
        }
        if op.kind == Kind::Fail {
            self.record_load_doubts(op);
        }

        // Only one test's streak is followed at a time, and none in old histories, which record no contacts.
        if self.streak.is_none()
            && self.contacts.are_recorded
            && let Some(cause) = owned_text(&value["cause"]).or_else(|| owned_text(&value["reason"]))
        {
            self.streak = Some(FailureStreak { name: name.to_owned(), node, ended: at, cause, count: 0 });
        }
        if let Some(streak) = &mut self.streak
            && streak.name == name
        {
            streak.count += 1;
        }
    }

    /// Records the failures in an execution of load that are neither violations nor excused.
    fn record_load_doubts(&mut self, op: &TestOp<'_>) {
        let whole = cases(op.value).next().is_none().then_some(op.value);
        for failure in cases(op.value).chain(whole) {
            if failure["counts"] == true || failure["accepted"] == true || failure["kind"] == "connection" {
                continue;
            }
            let case = if whole.is_some() { String::new() } else { format!("{}: ", text(failure, "name")) };
            let causes = [text(failure, "cause"), text(failure, "message"), text(op.value, "status")];
            let message = format!("{case}{}", causes.into_iter().find(|cause| !cause.is_empty()).unwrap_or_default());

            // The harness suggests a pattern that also matches other numbers and ids.
            let pattern = Value::from(failure["pattern"].as_str().unwrap_or(&message));
            let advice =
                format!("if that is a bug, add `fail-on = [{pattern}]` to the test; if not, `may-fail = [{pattern}]`");
            let is_new = self.load_doubts.iter().all(|known| !known.ends_with(&format!("({advice})")));
            if is_new && self.load_doubts.len() < MAX_LOAD_DOUBTS {
                self.load_doubts.push(format!(
                    "the test {} failed with {} ({advice})",
                    shortened(op.name),
                    quoted(&message)
                ));
            }
        }
    }

    /// The invocation line of each execution that never ended, with the test's name if it judges.
    pub(crate) fn unended(&self) -> impl Iterator<Item = (u64, Option<&str>)> {
        self.open.values().map(|(began, name)| (began.index, name.as_deref()))
    }

    /// Adds all failures of an execution, or only those that count under faults.
    fn add_failed_cases(&mut self, execution: &Failure, value: &Value, do_all_cases_count: bool) {
        let counts = |failure: &Value| do_all_cases_count || failure["counts"] == true;
        let count_before = self.failure_count;
        for case in cases(value).filter(|case| counts(case)) {
            let Some(name) = owned_text(&case["name"]) else { continue };
            let part = FailedPart::Case(name, text(case, "message").to_owned());
            let cause = owned_text(&case["cause"]);
            let crash = owned_text(&case["crash"]);
            self.keep_failure(Failure { part, cause, crash, lost: lost_files(case), ..execution.clone() });
        }

        // The execution itself is a failure if no case accounts for it.
        if self.failure_count == count_before {
            self.keep_failure(execution.clone());
        } else if counts(value) && value["killed"] == true {
            self.keep_failure(Failure { part: FailedPart::End, ..execution.clone() });
        }
        if value["more_cases"].as_u64() > Some(0) {
            self.keep_failure(Failure { part: FailedPart::Rest, ..execution.clone() });
        }
    }

    /// Keeps the first few failures, and then each that differs, so that one that the user has declared as expected
    /// hides no other.
    fn keep_failure(&mut self, mut failure: Failure) {
        self.failure_count += 1;
        let is_new = !self.failures.iter().any(|known| known.is_like(&failure));
        // The last failure that fits stands for all that don't.
        if self.failures.len() + 1 == SHAPES {
            failure.part = FailedPart::Rest;
        }

        let limit = if is_new { SHAPES } else { MAX_SIMILAR_FAILURES };
        if self.failures.len() < limit {
            self.failures.push(failure);
        }
    }
}

impl Failure {
    /// Whether the test was stopped at its time limit.
    pub(crate) fn is_timeout(&self) -> bool {
        self.status == "timeout"
    }

    /// Whether two failures differ only in the numbers in their messages.
    fn is_like(&self, other: &Self) -> bool {
        let words = |failure: &Self| failure.words().replace(|c: char| c.is_ascii_digit(), "");
        let is_same_part = match (&self.part, &other.part) {
            (FailedPart::Case(one, _), FailedPart::Case(other, _)) => one == other,
            (one, other) => one == other,
        };
        // A busy machine may excuse one timeout and not the next.
        is_same_part
            && !self.is_timeout()
            && (&self.name, &self.status) == (&other.name, &other.status)
            && words(self) == words(other)
    }

    /// How the execution ended, such as `failed (code 1)`.
    pub(crate) fn how(&self) -> String {
        if self.is_timeout() {
            "did not end within its limit".to_owned()
        } else {
            format!("failed ({})", shortened(&self.status))
        }
    }

    /// Why the test failed, as a suffix for a sentence.
    pub(crate) fn words(&self) -> String {
        match (self.message(), &self.crash) {
            (Some(message), _) => format!(": {}", quoted(message)),
            (None, Some(signal)) => format!(": {}", shortened(signal)),
            (None, None) => String::new(),
        }
    }

    /// The line of output that says why the test failed.
    pub(crate) fn message(&self) -> Option<&String> {
        let case_message = match &self.part {
            FailedPart::Case(_, message) => Some(message).filter(|message| !message.is_empty()),
            FailedPart::Whole => None,
            // The output describes the listed cases. Quoted here, it could make this failure pass for an expected one.
            FailedPart::End | FailedPart::Rest => return None,
        };
        self.crash.as_ref().or(self.cause.as_ref()).or(case_message).or(self.lines.last())
    }

    /// Describes a failure before any fault as a mistake in the set-up.
    fn as_mistake(&self, case: Option<&str>) -> String {
        let case = case.map_or(String::new(), |case| format!(" in {case}"));
        let name = shortened(&self.name);
        let how = self.how();
        format!("the test {name} {how} before any fault, so the set-up is wrong{}{case}", self.words())
    }
}

/// The test cases that a completion lists.
fn cases(value: &Value) -> impl Iterator<Item = &Value> {
    value["cases"].as_array().into_iter().flatten()
}

fn text<'a>(value: &'a Value, key: &str) -> &'a str {
    value[key].as_str().unwrap_or_default()
}

fn owned_text(text: &Value) -> Option<String> {
    text.as_str().map(str::to_owned)
}
