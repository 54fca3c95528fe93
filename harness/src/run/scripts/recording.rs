//! The operations that a program records itself. Each `invoke` is in the history before the program gets its reply.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::{Map, Value, json};
use temblor_checkers::applied::{INSTALLED, START, STATE};
use temblor_checkers::isolation::is_level;
use temblor_checkers::table::find;

use crate::run::conductor::Conductor;
use crate::run::phases::Phase;
use crate::run::recorder::Type;
use crate::run::truncate;

/// The most bytes of values that are recorded in a run, and the most processes.
const BYTES_MAX: usize = 256 << 20;
const PROCESSES_MAX: usize = 10_000;
/// What a line of a history has beside its value, in bytes.
const LINE: usize = 80;
/// The operations: each with the keys of its invocation, and the key that its `ok` has to add.
const OPERATIONS: [(&str, &[&str], Option<&str>); 6] = [
    ("read", &["key"], Some("value")),
    ("write", &["key", "value"], None),
    ("cas", &["key", "from", "to"], None),
    ("delete", &["key"], None),
    ("txn", &["txn"], Some("txn")),
    ("broadcast", &["node", "message"], None),
];

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Invocation {
    f: String,
    value: Map<String, Value>,
    /// A name for the process, if that is not the connection.
    process: Option<String>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Completion {
    /// What the reply adds to the value.
    #[serde(default)]
    value: Map<String, Value>,
    error: Option<String>,
    process: Option<String>,
}

/// The processes that record operations: connections, and those with names.
#[derive(Debug, Default)]
pub(super) struct Recording {
    processes: BTreeMap<Result<String, u64>, Process>,
    bytes: usize,
}

#[derive(Debug)]
struct Process {
    client: u32,
    /// The `f` and the value of its open operation.
    open: Option<(String, Map<String, Value>)>,
}

impl Recording {
    /// Counts a line with this value against the limit.
    pub fn count(&mut self, value: &Value) {
        self.bytes += LINE + value.to_string().len();
    }
}

impl Conductor<'_> {
    pub(super) fn record_invocation(&mut self, connection: u64, invocation: Invocation) -> Result<Value, String> {
        let Invocation { f, mut value, process } = invocation;
        self.check_invocation(&f, &value)?;
        let node = value.entry("node").or_insert_with(|| self.name(self.layout.roles[0].nodes[0]).into());
        *node = self.name(self.node_named(node.as_str().unwrap_or_default(), 0)?).into();
        if f == "broadcast" {
            self.check_message(value["node"].as_str().unwrap_or_default(), &value["message"], true)?;
        }
        let (process, recording) = (process.ok_or(connection), &mut self.scripts.recording);
        match recording.processes.get(&process) {
            Some(Process { open: Some((f, _)), .. }) => return Err(format!("this process already has a pending {f}")),
            None if recording.processes.len() >= PROCESSES_MAX => {
                return Err(format!("the limit of {PROCESSES_MAX} processes has been reached"));
            }
            _ => {}
        }
        let process = recording
            .processes
            .entry(process)
            .or_insert_with(|| Process { client: self.requests.new_client(), open: None });
        recording.bytes += 2 * (LINE + json!(value).to_string().len());
        self.recorder.any_client(process.client, Type::Invoke, &f, &json!(value), None);
        process.open = Some((f, value));
        Ok(json!({}))
    }

    fn check_invocation(&self, f: &str, value: &Map<String, Value>) -> Result<(), String> {
        let known = || OPERATIONS.map(|(name, ..)| name).join(", ");
        let (_, keys, _) = OPERATIONS
            .iter()
            .find(|(name, ..)| *name == f)
            .ok_or_else(|| format!("unknown f {f} (known: {})", known()))?;
        self.check_recordable(f)?;
        match keys.iter().find(|key| !value.contains_key(**key)) {
            Some(key) => Err(format!("the value of {f} needs `{key}`")),
            None => check_value(f, value),
        }
    }

    /// Checks that an op with this `f` would be judged.
    pub(super) fn check_recordable(&self, f: &str) -> Result<(), String> {
        let header = self.task.header;
        let (example, reports): (_, &[&str]) = match f {
            "txn" => ("serializable", &[]),
            "broadcast" | "deliver" => ("fifo-order", &["deliver"]),
            INSTALLED | STATE => ("gap-free-order", &["deliver"]),
            START => ("gap-free-order", &["deliver", "leader"]),
            "leader" | "follows" | "steps-down" | "term" | "vote" => {
                ("one-leader-per-term", &["leader", "term", "vote"])
            }
            _ => ("linearizable", &[]),
        };
        let judges = |name: &String| {
            name == example
                || name == "state-machine-safety" && reports.contains(&"deliver")
                || f == "txn" && is_level(name)
                || find(name).and_then(|it| it.report()).is_some_and(|it| reports.contains(&it))
        };
        if !header.require.as_ref().map_or_else(|| header.promises.keys().any(judges), |names| names.iter().any(judges))
        {
            return Err(format!(
                "no promised property checks {f}; add tests = [\"{example}\"] to [promises], or use --require"
            ));
        }
        if !self.task.plan.operations.is_empty() {
            return Err(
                "this run checks the adapter's requests; to record your own operations, use -w tests".to_owned()
            );
        }
        if matches!(self.phases.current(), Phase::Judged(..) | Phase::Over) {
            return Err("the run is over".to_owned());
        }
        if self.scripts.recording.bytes > BYTES_MAX {
            return Err(format!("a run can record at most {} MB of operations", BYTES_MAX >> 20));
        }
        Ok(())
    }

    pub(super) fn record_completion(
        &mut self,
        connection: u64,
        kind: Type,
        completion: Completion,
    ) -> Result<Value, String> {
        let (name, recording) = (completion.process.ok_or(connection), &mut self.scripts.recording);
        let open = recording.processes.get_mut(&name).and_then(|process| Some((process.open.clone()?, process)));
        let ((f, mut value), process) = open.ok_or("this process has no pending operation")?;
        let result = OPERATIONS
            .iter()
            .find(|(name, ..)| *name == f)
            .and_then(|(.., result)| *result)
            .filter(|_| kind == Type::Ok);
        match (result, completion.value.keys().find(|key| Some(key.as_str()) != result)) {
            (_, Some(key)) => return Err(format!("this completion of {f} does not take `{key}`")),
            (Some(key), _) if !completion.value.contains_key(key) => {
                return Err(format!("a successful {f} needs `{key}` in its value"));
            }
            _ => {}
        }
        let asked = value.get("txn").and_then(Value::as_array).cloned().unwrap_or_default();
        value.extend(completion.value);
        check_value(&f, &value)?;
        let done = value.get("txn").and_then(Value::as_array).map_or(&[][..], Vec::as_slice);
        let is_same =
            |(asked, done): (&Value, &Value)| asked == done || asked[0] == "r" && done[0] == "r" && asked[1] == done[1];
        if asked.len() != done.len() || !asked.iter().zip(done).all(is_same) {
            return Err("a successful txn must repeat its steps, with only the read results filled in".to_owned());
        }
        let error = completion.error.as_deref().unwrap_or_default();
        let error = (kind != Type::Ok).then_some((if kind == Type::Fail { "refused" } else { "unknown" }, error));
        recording.bytes += json!(value).to_string().len();
        self.recorder.any_client(process.client, kind, &f, &value.into(), error);
        process.open = None;
        if kind == Type::Info {
            recording.processes.remove(&name);
        }
        Ok(json!({}))
    }

    /// Handles the end of a connection. What it had asked for may still happen.
    pub(in crate::run) fn disconnected(&mut self, now_ns: u64, connection: u64) {
        self.set_time(now_ns);
        if let Some(Process { client, open: Some((f, value)) }) =
            self.scripts.recording.processes.remove(&Err(connection))
        {
            self.recorder.any_client(client, Type::Info, &f, &value.into(), Some(("unknown", "its connection ended")));
        }
    }
}

/// Checks what the judge would skip or could not read.
fn check_value(f: &str, value: &Map<String, Value>) -> Result<(), String> {
    let is_step = |step: &Value| {
        step.as_array().is_some_and(|step| step.len() == 3) && ["r", "w", "append"].iter().any(|f| step[0] == *f)
    };
    if f == "txn" && !value["txn"].as_array().is_some_and(|steps| steps.iter().all(is_step)) {
        return Err(r#"write a txn as [["r",KEY,null],["w",KEY,VALUE],["append",KEY,VALUE]]"#.to_owned());
    }
    truncate::excess(&json!(value)).map_or(Ok(()), |why| Err(format!("the value {why}")))
}
