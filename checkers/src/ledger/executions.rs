//! The executions of a system's own tests: which of them count, and which have failed.

use std::collections::BTreeMap;

use serde_json::Value;

use super::contact::Contacts;
use super::faults::Moment;
use crate::op::{Kind, Node, Other};
use crate::status::ProcessStatus;
use crate::text::{quoted, shortened};

/// The `f` of their ops.
const TEST: &str = "test";

/// How many failures are kept even if they are alike, and how many in all.
const KEPT: usize = 10;
pub const SHAPES: usize = 200;
/// How many lines of its output a failure keeps.
const LINES: usize = 12;
/// Errors in a test's own code, which no fault of a server causes.
const OWN_ERRORS: [&str; 9] = [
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

/// All of them.
#[derive(Debug, Default)]
pub struct Executions {
    /// By client: the beginning of its open one, and its name if it judges.
    open: BTreeMap<u32, (Moment, Option<String>)>,
    /// The beginning of the latest success of each test, by its name. A fault may have come after its last request.
    passed: BTreeMap<String, Moment>,
    /// The first and the last line of each that has ended.
    pub spans: Vec<(u64, u64)>,
    /// Whether any was meant to run during the faults, and whether any was meant to judge what they did.
    pub has_load: bool,
    pub has_judge: bool,
    /// Whether one was the script of `temblor up`.
    pub has_script: bool,
    /// The last lines of those that judge and have run to their ends.
    pub judged: Vec<u64>,
    /// How many of the others passed, failed, and had no known outcome.
    pub load: [u64; 3],
    /// The latest one that judges and had no known outcome, in words.
    pub undecided: Option<String>,
    /// Whether that was so for one that has no second chance.
    pub lacks_final: bool,
    /// The first violations, and the number of all.
    pub failures: Vec<Failure>,
    pub failure_count: u64,
    /// The first one that failed before any fault and had never passed, in words.
    pub mistake: Option<String>,
    /// Why the first execution that neither passed nor failed leaves the run open.
    pub doubt: Option<String>,
    /// The first failed assertion of load.
    pub load_assertion: Option<String>,
    /// By the name of a load test: the first error in its own code.
    own_errors: BTreeMap<String, String>,
    /// The load that has failed since any last passed.
    streak: Option<Streak>,
    pub contacts: Contacts,
    /// How many lines of the Antithesis SDK could not be read.
    pub unread_assertions: u64,
}

/// Executions of load that failed in a row: the end of the first, what it said, and their number.
#[derive(Clone, Debug)]
pub struct Streak {
    pub name: String,
    pub node: Node,
    pub ended: Moment,
    pub cause: String,
    pub count: u64,
}

/// What has failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Part {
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
pub struct Failure {
    pub name: String,
    pub node: Node,
    pub began: Moment,
    pub ended: Moment,
    /// `code 1`, or `timeout`.
    pub status: String,
    /// The end of its output.
    pub lines: Vec<String>,
    pub part: Part,
    /// The line that says why, if the harness has picked one.
    pub cause: Option<String>,
    /// The signal that it crashed with.
    pub crash: Option<String>,
    pub streak: Option<Streak>,
    /// The beginning of the latest success of the same test.
    pub passed: Option<Moment>,
    /// Whether a fault had begun.
    pub is_disturbed: bool,
}

/// Whether a client's op is part of an execution.
pub fn is_execution(Other { f, value }: &Other) -> bool {
    f == TEST && value["name"].is_string() && value["when"].is_string()
}

impl Executions {
    /// Takes such an op. `is_disturbed` says whether any fault has begun.
    pub fn take(&mut self, (client, node): (u32, Node), (kind, at): (Kind, Moment), value: &Value, is_disturbed: bool) {
        let text = |key: &str| value[key].as_str().unwrap_or_default();
        let (name, when, judges) = (text("name"), text("when"), value["judges"] == true);
        // These commands only prepare the ground for tests.
        let is_helper = ["cleanup", "settled"].contains(&when);
        if kind == Kind::Invoke {
            self.has_load |= when == "during";
            self.has_script |= name == "script" && when == "script";
            self.has_judge |= judges && when != "before" && !is_helper;
            self.open.insert(client, (at, judges.then(|| name.to_owned())));
            return;
        }
        let Some((began, _)) = self.open.remove(&client) else { return };
        self.spans.push((began.index, at.index));
        if let Some(doubt) = value["doubt"].as_str() {
            self.doubt.get_or_insert_with(|| format!("the test {} {doubt}", shortened(name)));
        }
        let cases = || value["cases"].as_array().into_iter().flatten();
        let counts = value["counts"] == true || cases().any(|case| case["counts"] == true);
        self.judged.extend((!judges && (counts || kind == Kind::Ok && value["fail_on"] == true)).then_some(at.index));
        match (judges, kind) {
            _ if is_helper => {}
            (true, Kind::Info) => {
                let what = if ProcessStatus::parse(text("status")).is_success() {
                    "decided nothing"
                } else {
                    "did not run to its end"
                };
                self.undecided = Some(format!("{what} ({}: {})", shortened(name), text("reason")));
                self.lacks_final |= when != "during";
            }
            (true, _) => self.judged.push(at.index),
            (false, kind) => self.load[usize::from(kind != Kind::Ok) + usize::from(kind == Kind::Info)] += 1,
        }
        // What a person types at a shell is no test.
        let is_test = judges || when != "script" && !is_helper;
        match (kind, self.passed.get(name).copied()) {
            (Kind::Ok, _) => drop(self.passed.insert(name.to_owned(), began)),
            (Kind::Fail, passed) if is_test && (judges || counts || !is_disturbed) => {
                let lines = Vec::from_iter(text("output").lines().filter(|line| !line.trim().is_empty()));
                let lines = lines[lines.len().saturating_sub(LINES)..].iter().map(|line| (*line).to_owned()).collect();
                let (name, status) = (name.to_owned(), text("status").to_owned());
                let ([cause, crash], streak) =
                    (["cause", "crash"].map(|key| owned(&value[key])), self.streak.clone().filter(|_| judges));
                let failure = Failure {
                    name,
                    node,
                    began,
                    ended: at,
                    status,
                    lines,
                    part: Part::Whole,
                    cause,
                    crash,
                    streak,
                    passed,
                    is_disturbed,
                };
                match is_disturbed || passed.is_some() || when == "script" {
                    true => self.add(&failure, value, judges || !is_disturbed),
                    false => {
                        _ = self.mistake.get_or_insert_with(|| failure.as_mistake(value["cases"][0]["name"].as_str()));
                    }
                }
            }
            _ => {}
        }
        if !judges && when == "during" {
            self.follow_load((name, node), (kind, at), value);
        }
    }

    /// A load test that never passed and has an error in its own code, and that error.
    pub fn broken_load(&self) -> Option<(&String, &String)> {
        self.own_errors.iter().find(|(name, _)| !self.passed.contains_key(*name))
    }

    /// Keeps what explains a later failure.
    fn follow_load(&mut self, (name, node): (&str, Node), (kind, at): (Kind, Moment), value: &Value) {
        match kind {
            Kind::Ok => drop(self.streak.take_if(|streak| streak.name == name)),
            _ => {
                let assertion = value["cases"]
                    .as_array()
                    .into_iter()
                    .flatten()
                    .chain([value])
                    .find(|of| of["kind"] == "assertion")
                    .and_then(|of| owned(&of["cause"]));
                if let Some(cause) =
                    value["cause"].as_str().filter(|cause| OWN_ERRORS.iter().any(|error| cause.contains(error)))
                {
                    self.own_errors.entry(name.to_owned()).or_insert_with(|| cause.to_owned());
                }
                self.load_assertion = self.load_assertion.take().or(assertion);
                let cause = owned(&value["cause"]).or(owned(&value["reason"])).filter(|_| self.contacts.are_recorded);
                let first = cause.map(|cause| Streak { name: name.to_owned(), node, ended: at, cause, count: 0 });
                self.streak = self.streak.take().or(first);
                self.streak.iter_mut().filter(|streak| streak.name == name).for_each(|streak| streak.count += 1);
            }
        }
    }

    /// The first lines of those that never ended, and the name of each that judges.
    pub fn unended(&self) -> impl Iterator<Item = (u64, Option<&str>)> {
        self.open.values().map(|(began, name)| (began.index, name.as_deref()))
    }

    /// Adds all failures of an execution, or only those that count under faults.
    fn add(&mut self, whole: &Failure, value: &Value, takes_all: bool) {
        let counts = |of: &Value| takes_all || of["counts"] == true;
        let before = self.failure_count;
        for case in value["cases"].as_array().into_iter().flatten().filter(|case| counts(case)) {
            let [Some(name), message, cause, crash] =
                ["name", "message", "cause", "crash"].map(|key| owned(&case[key]))
            else {
                continue;
            };
            self.keep(Failure { part: Part::Case(name, message.unwrap_or_default()), cause, crash, ..whole.clone() });
        }
        if self.failure_count == before {
            self.keep(whole.clone());
        } else if counts(value) && value["killed"] == true {
            self.keep(Failure { part: Part::End, ..whole.clone() });
        }
        if value["more_cases"].as_u64() > Some(0) {
            self.keep(Failure { part: Part::Rest, ..whole.clone() });
        }
    }

    /// Keeps the first few, and then each that differs, so that an expected failure hides no other.
    fn keep(&mut self, mut failure: Failure) {
        self.failure_count += 1;
        let is_new = !self.failures.iter().any(|known| known.is_like(&failure));
        if self.failures.len() + 1 == SHAPES {
            failure.part = Part::Rest;
        }
        if self.failures.len() < if is_new { SHAPES } else { KEPT } {
            self.failures.push(failure);
        }
    }
}

impl Failure {
    /// Whether it was ended at its limit.
    pub fn is_timeout(&self) -> bool {
        self.status == "timeout"
    }

    fn is_like(&self, other: &Self) -> bool {
        let words = |of: &Self| of.words().replace(|c: char| c.is_ascii_digit(), "");
        let is_same_part = match (&self.part, &other.part) {
            (Part::Case(one, _), Part::Case(other, _)) => one == other,
            (one, other) => one == other,
        };
        // A busy machine may excuse one timeout and not the next.
        is_same_part
            && !self.is_timeout()
            && (&self.name, &self.status) == (&other.name, &other.status)
            && words(self) == words(other)
    }

    /// `failed (code 1)`
    pub fn how(&self) -> String {
        match self.is_timeout() {
            true => "did not end within its limit".to_owned(),
            false => format!("failed ({})", shortened(&self.status)),
        }
    }

    /// Why it failed, to follow a sentence.
    pub fn words(&self) -> String {
        match (self.message(), &self.crash) {
            (Some(message), _) => format!(": {}", quoted(message)),
            (None, Some(signal)) => format!(": {}", shortened(signal)),
            (None, None) => String::new(),
        }
    }

    /// The line of its output that says why it failed.
    pub fn message(&self) -> Option<&String> {
        let of_case = match &self.part {
            Part::Case(_, message) => Some(message).filter(|message| !message.is_empty()),
            Part::Whole => None,
            // The output is about the cases, and might match what is expected of them.
            Part::End | Part::Rest => return None,
        };
        self.crash.as_ref().or(self.cause.as_ref()).or(of_case).or(self.lines.last())
    }

    fn as_mistake(&self, case: Option<&str>) -> String {
        let case = case.map_or(String::new(), |case| format!(" in {case}"));
        let (name, how) = (shortened(&self.name), self.how());
        format!("the test {name} {how} before any fault, so the set-up is wrong{}{case}", self.words())
    }
}

fn owned(text: &Value) -> Option<String> {
    text.as_str().map(str::to_owned)
}
