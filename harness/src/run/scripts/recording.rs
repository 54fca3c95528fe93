//! Lets a user's program add its own operations to the history, over the run's control socket.
//!
//! The program acts as a Jepsen client: it reports an `invoke`, calls the system, and reports `ok`, `fail` or `info`.
//! Each `invoke` is in the history before the program gets its reply. An operation that the checker would skip or
//! misread is rejected, so that a run cannot pass on unchecked operations.
//!
//! For example, `{"op":"invoke","f":"read","value":{"key":1}}` goes to `record_invocation`, and a later
//! `{"op":"ok","value":{"value":7}}` to `record_completion`.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::{Map, Value, json};
use temblor_checkers::applied::{INSTALLED, START, STATE};
use temblor_checkers::isolation::is_level;
use temblor_checkers::table::find;

use super::nodes::node_named;
use super::{Context, Scripts};
use crate::run::outputs::Outputs;
use crate::run::phases::Phase;
use crate::run::recorder::Type;
use crate::run::state::Run;
use crate::run::truncate;

/// The most bytes of values that are recorded in a run.
const BYTES_MAX: usize = 256 << 20;
/// The most processes at a time.
const PROCESSES_MAX: usize = 10_000;
/// What a line of a history has beside its value, in bytes.
const LINE_OVERHEAD: usize = 80;
/// The operations that a program may record.
const OPERATIONS: [Signature; 6] = [
    Signature { f: "read", arguments: &["key"], result: Some("value") },
    Signature { f: "write", arguments: &["key", "value"], result: None },
    Signature { f: "cas", arguments: &["key", "from", "to"], result: None },
    Signature { f: "delete", arguments: &["key"], result: None },
    Signature { f: "txn", arguments: &["txn"], result: Some("txn") },
    Signature { f: "broadcast", arguments: &["node", "message"], result: None },
];

/// The form of one kind of operation.
struct Signature {
    f: &'static str,
    /// The keys that the value of the invocation must have.
    arguments: &'static [&'static str],
    /// The key that an `ok` has to add.
    result: Option<&'static str>,
}

/// A process is identified by the name that the program gives it, or else by its connection.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
enum ProcessId {
    Named(String),
    Connection(u64),
}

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
    processes: BTreeMap<ProcessId, Process>,
    /// An estimate of the bytes that scripts have added to the history.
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
    pub(super) fn count(&mut self, value: &Value) {
        self.bytes += LINE_OVERHEAD + value.to_string().len();
    }
}

impl Scripts {
    /// Validates and records an `invoke`. Returns the reply for the program.
    pub(super) fn record_invocation(
        &mut self,
        connection: u64,
        invocation: Invocation,
        cx: &mut Context<'_>,
    ) -> Result<Value, String> {
        let Invocation { f, mut value, process } = invocation;
        self.check_invocation(&f, &value, cx.run)?;

        // The node defaults to the first one. `leader` is replaced by the leader of the first role.
        let node = value.entry("node").or_insert_with(|| cx.run.name(cx.run.layout.roles[0].nodes[0]).into());
        *node = cx.run.name(node_named(node.as_str().unwrap_or_default(), 0, cx.run, cx.nodes, cx.suite)?).into();
        if f == "broadcast" {
            // The message's id must be valid. `true` marks a send, which also claims the id for this node.
            self.check_message(value["node"].as_str().unwrap_or_default(), &value["message"], true, cx.run)?;
        }

        let process = process.map_or(ProcessId::Connection(connection), ProcessId::Named);
        let recording = &mut self.recording;
        match recording.processes.get(&process) {
            Some(Process { open: Some((f, _)), .. }) => return Err(format!("this process already has a pending {f}")),
            None if recording.processes.len() >= PROCESSES_MAX => {
                return Err(format!("the limit of {PROCESSES_MAX} processes has been reached"));
            }
            _ => {}
        }
        let process =
            recording.processes.entry(process).or_insert_with(|| Process { client: cx.clients.create(), open: None });

        // The value is counted twice, because the completion repeats it.
        recording.bytes += 2 * (LINE_OVERHEAD + json!(value).to_string().len());
        // Append the op to the history, without an error.
        cx.out.recorder.custom_client_op(process.client, Type::Invoke, &f, &json!(value), None);
        process.open = Some((f, value));
        Ok(json!({}))
    }

    fn check_invocation(&self, f: &str, value: &Map<String, Value>, run: &Run<'_>) -> Result<(), String> {
        let Some(signature) = OPERATIONS.iter().find(|signature| signature.f == f) else {
            return Err(format!("unknown f {f} (known: {})", OPERATIONS.map(|signature| signature.f).join(", ")));
        };
        self.check_recordable(f, run)?;

        match signature.arguments.iter().find(|key| !value.contains_key(**key)) {
            Some(key) => Err(format!("the value of {f} needs `{key}`")),
            None => check_value(f, value),
        }
    }

    /// Checks that an op with this `f` would be judged. This also serves the events that a program records for a node,
    /// such as `deliver` or `leader`.
    pub(super) fn check_recordable(&self, f: &str, run: &Run<'_>) -> Result<(), String> {
        let header = run.task.header;

        // `example` is one property that checks `f`. So does any property that reads one of these `reports`.
        let (example, reports): (_, &[&str]) = match f {
            "txn" => ("serializable", &[]),
            "broadcast" | "deliver" => ("fifo-order", &["deliver"]),
            // A node has installed a snapshot, or reports the hash of its state.
            INSTALLED | STATE => ("gap-free-order", &["deliver"]),
            // A program that temblor did not start reports its own start.
            START => ("gap-free-order", &["deliver", "leader"]),
            "leader" | "follows" | "steps-down" | "works" | "term" | "vote" => {
                ("one-leader-per-term", &["leader", "term", "vote"])
            }
            _ => ("linearizable", &[]),
        };
        // `--require` replaces the properties that the system promises.
        let is_checked = match &header.require {
            Some(required) => required.iter().any(|name| name == example || also_checks(name, f, reports)),
            None => header.promises.keys().any(|name| name == example || also_checks(name, f, reports)),
        };
        if !is_checked {
            return Err(format!(
                "no promised property checks {f}; add tests = [\"{example}\"] to [promises], or use --require"
            ));
        }

        // A program's operations can't be mixed with those that temblor sends through the adapter.
        if !run.task.plan.operations.is_empty() {
            return Err(
                "this run checks the adapter's requests; to record your own operations, use -w tests".to_owned()
            );
        }
        // In `LagAfterTests`, the final tests have already ended.
        if matches!(run.phases.current, Phase::LagAfterTests(..) | Phase::Over) {
            return Err("the run is over".to_owned());
        }
        if self.recording.bytes > BYTES_MAX {
            return Err(format!("a run can record at most {} MB of operations", BYTES_MAX >> 20));
        }
        Ok(())
    }

    /// Validates and records the completion of a process's open operation. Returns the reply for the program.
    pub(super) fn record_completion(
        &mut self,
        connection: u64,
        kind: Type,
        completion: Completion,
        out: &mut Outputs,
    ) -> Result<Value, String> {
        let name = completion.process.map_or(ProcessId::Connection(connection), ProcessId::Named);
        let recording = &mut self.recording;
        let open = recording.processes.get_mut(&name).and_then(|process| Some((process.open.clone()?, process)));
        let ((f, mut value), process) = open.ok_or("this process has no pending operation")?;

        // The checks work on a copy, so that a rejected completion leaves the operation open.
        check_result_keys(&f, kind, &completion.value)?;
        let invoked_steps = txn_steps(&value).to_vec();
        value.extend(completion.value);
        check_value(&f, &value)?;
        if !are_same_steps(&invoked_steps, txn_steps(&value)) {
            return Err("a successful txn must repeat its steps, with only the read results filled in".to_owned());
        }

        let error = completion.error.as_deref().unwrap_or_default();
        let error = (kind != Type::Ok).then_some((if kind == Type::Fail { "refused" } else { "unknown" }, error));
        // The result may have enlarged the value, which is counted again in full. So `bytes` is an overestimate.
        recording.bytes += json!(value).to_string().len();
        out.recorder.custom_client_op(process.client, kind, &f, &value.into(), error);

        // As in Jepsen, a process is never used again after an `info`.
        process.open = None;
        if kind == Type::Info {
            recording.processes.remove(&name);
        }
        Ok(json!({}))
    }

    /// Handles the end of a connection. Its open operation may still take effect, and so ends as `info`.
    pub(crate) fn handle_disconnect(&mut self, connection: u64, out: &mut Outputs) {
        if let Some(Process { client, open: Some((f, value)) }) =
            self.recording.processes.remove(&ProcessId::Connection(connection))
        {
            out.recorder.custom_client_op(
                client,
                Type::Info,
                &f,
                &value.into(),
                Some(("unknown", "its connection ended")),
            );
        }
    }
}

/// Rejects a value that the checker would skip or could not read.
fn check_value(f: &str, value: &Map<String, Value>) -> Result<(), String> {
    if f == "txn" && !value["txn"].as_array().is_some_and(|steps| steps.iter().all(is_txn_step)) {
        return Err(r#"write a txn as [["r",KEY,null],["w",KEY,VALUE],["append",KEY,VALUE]]"#.to_owned());
    }
    // A line of the history limits the size and the nesting of its value.
    truncate::excess(&json!(value)).map_or(Ok(()), |why| Err(format!("the value {why}")))
}

/// Whether a property checks ops with this `f`, or the events that nodes report under these names.
fn also_checks(property: &str, f: &str, reports: &[&str]) -> bool {
    // Each isolation level checks `txn`. The table of checkers (`find`) lists only one report for a property; for
    // `state-machine-safety` that is `commit`, so its deliveries are a special case.
    (property == "state-machine-safety" && reports.contains(&"deliver"))
        || (f == "txn" && is_level(property))
        || find(property).and_then(|checker| checker.report()).is_some_and(|report| reports.contains(&report))
}

/// Checks that an `ok` adds exactly the result of its operation, and that any other completion adds nothing.
fn check_result_keys(f: &str, kind: Type, added: &Map<String, Value>) -> Result<(), String> {
    let signature = OPERATIONS.iter().find(|signature| signature.f == f);
    let result = if kind == Type::Ok { signature.and_then(|signature| signature.result) } else { None };

    if let Some(key) = added.keys().find(|key| Some(key.as_str()) != result) {
        return Err(format!("this completion of {f} does not take `{key}`"));
    }
    if let Some(key) = result
        && !added.contains_key(key)
    {
        return Err(format!("a successful {f} needs `{key}` in its value"));
    }
    Ok(())
}

fn txn_steps(value: &Map<String, Value>) -> &[Value] {
    value.get("txn").and_then(Value::as_array).map_or(&[], Vec::as_slice)
}

fn is_txn_step(step: &Value) -> bool {
    step.as_array().is_some_and(|step| step.len() == 3) && ["r", "w", "append"].iter().any(|f| step[0] == *f)
}

/// Whether two lists of steps differ at most in the values of their reads.
fn are_same_steps(invoked: &[Value], completed: &[Value]) -> bool {
    invoked.len() == completed.len()
        && invoked
            .iter()
            .zip(completed)
            .all(|(before, after)| before == after || (before[0] == "r" && after[0] == "r" && before[1] == after[1]))
}
