//! Exports a history as Jepsen's EDN: the requests of clients and the faults, in the form that Knossos, Elle and
//! Jepsen's checkers read.
//!
//! ```text
//! {:index 4, :time 48200000, :type :ok, :process 3, :f :cas, :value [7 [1 2]], :node "n1"}
//! ```
//!
//! Keys of registers are those of `jepsen.independent`. In temblor's JSON history, a `process` is a client's number,
//! `nemesis`, or a node's name. The ops of nodes have no place in Jepsen's, and are left out.
//!
//! The input for the line above has `"f":"cas"` and `"value":{"node":"n1","key":7,"from":1,"to":2}`. The first op,
//! `run`, lists the promised properties, and the nemesis's `heal` ends all faults.

use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader, Read, Write};

use serde_json::{Value, json};
use temblor_checkers::faults::{EndedBy, FaultChange, FaultTimeline};

use super::edn::{is_word, text_of};
use super::moments::Op;

/// An export in progress.
struct Export<'a, W> {
    out: &'a mut W,
    /// The index of the next op to write.
    index: u64,
    /// By node: the index of the invocation of its final read, and that of the reply.
    final_reads: BTreeMap<String, [u64; 2]>,
    /// By client: the beginning of the list that it is reading. temblor records a long reply in several `part` ops.
    reply_parts: BTreeMap<u64, Vec<Value>>,
    /// Works out from the ops when each fault begins and ends.
    faults: FaultTimeline,
    /// By id: the value with which each fault in force began. The line that ends it may be about something else.
    invocations: BTreeMap<u64, String>,
}

/// Writes a history, which `open` returns from its beginning. Returns the number of reports of nodes that were left
/// out.
pub(crate) fn jepsen<R: Read>(open: impl Fn() -> io::Result<R>, out: &mut impl Write) -> io::Result<u64> {
    let mut export = Export {
        out,
        index: 0,
        final_reads: final_reads(open()?)?,
        reply_parts: BTreeMap::new(),
        faults: FaultTimeline::default(),
        invocations: BTreeMap::new(),
    };
    let mut left_out = 0;
    let mut is_in_final_writes = false;
    for op in ops(open()?) {
        let op = op?;
        // `rewrite` begins the final writes. No poll follows them, so Jepsen would take these sends for lost.
        is_in_final_writes |= op["process"] == "nemesis" && op["f"] == "rewrite";
        match &op["process"] {
            Value::Number(_) if is_in_final_writes && op["f"] == "send" => {}
            Value::Number(_) => export.request(op)?,
            process if process == "nemesis" && op["f"] == "part" => export.keep_part(&op["value"]),
            process => {
                if process != "nemesis" {
                    left_out += 1;
                }
                export.start_and_stop_faults(&op)?;
            }
        }
    }
    Ok(left_out)
}

fn ops(history: impl Read) -> impl Iterator<Item = io::Result<Value>> {
    let lines = BufReader::with_capacity(1 << 18, history).split(b'\n').enumerate();
    lines.map(|(at, line)| {
        serde_json::from_slice(&line?).map_err(|error| {
            io::Error::new(io::ErrorKind::InvalidData, format!("line {} is not JSON: {error}", at + 1))
        })
    })
}

/// Finds the reads that get `:final? true`: the last of each node, if it began after the heal or there is no heal.
fn final_reads(history: impl Read) -> io::Result<BTreeMap<String, [u64; 2]>> {
    let mut final_reads = BTreeMap::new();
    let mut invoked = BTreeMap::new();
    let mut checks_every_read = false;
    for op in ops(history) {
        let op = op?;
        let index = op["index"].as_u64().unwrap_or_default();
        let client = op["process"].as_u64();
        match (op["f"].as_str(), op["type"].as_str()) {
            (Some("run"), _) => checks_every_read = op["value"]["promises"].get("counter-bounds").is_some(),
            (Some("heal"), _) if client.is_none() => {
                final_reads.clear();
                invoked.clear();
            }
            // Registers, and counters whose reads must always be current, have no final reads.
            (Some("read"), _) if checks_every_read || op["value"].get("key").is_some() => {}
            (Some("read"), Some("invoke")) => drop(invoked.insert(client, index)),
            (Some("read"), Some("ok")) => {
                if let Some(invocation) = invoked.remove(&client) {
                    final_reads.insert(op["value"]["node"].to_string(), [invocation, index]);
                }
            }
            _ => {}
        }
    }
    Ok(final_reads)
}

impl<W: Write> Export<'_, W> {
    /// Writes the invocation or completion of a client's request.
    fn request(&mut self, mut op: Value) -> io::Result<()> {
        let earlier_parts = self.reply_parts.remove(&op["process"].as_u64().unwrap_or_default()).unwrap_or_default();
        let node = op["value"].as_object_mut().and_then(|fields| fields.shift_remove("node")).unwrap_or_default();
        let f = op["f"].as_str().unwrap_or_default();
        let fields = &op["value"];

        // In Jepsen, a read of a missing key (Maelstrom's code 20) succeeds, and a dequeue from an empty queue fails.
        let is_absent = f == "read" && fields.get("key").is_some() && op["error"][0] == "code 20";
        let (kind, error) = match op["type"].as_str().unwrap_or_default() {
            "fail" if is_absent => ("ok", None),
            "ok" if f == "dequeue" && fields["value"].is_null() => ("fail", Some(":empty".to_owned())),
            kind => (kind, op.get("error").map(text_of)),
        };

        if f == "poll" && kind == "invoke" {
            // Jepsen's polls name no offsets; only an `assign` lets a client move.
            let keys: Vec<&String> = fields["offsets"].as_object().into_iter().flatten().map(|(key, _)| key).collect();
            for kind in ["invoke", "ok"] {
                self.write(&op, kind, "assign", &text_of(&json!(keys)))?;
            }
        }
        let (f, mut rest) = jepsen_operation(f, fields, kind == "ok", earlier_parts);
        if !node.is_null() {
            rest += &format!(", :node {}", text_of(&node));
        }
        if let Some(error) = error {
            rest += &format!(", :error {error}");
        }
        if self.final_reads.get(&node.to_string()).is_some_and(|read| read.iter().any(|index| op["index"] == *index)) {
            rest.push_str(", :final? true");
        }
        self.write(&op, kind, f, &rest)
    }

    /// Keeps the first part of a long list until its client's reply.
    fn keep_part(&mut self, value: &Value) {
        let items = value.get("messages").unwrap_or(&value["value"]).as_array().into_iter().flatten();
        self.reply_parts.entry(value["client"].as_u64().unwrap_or_default()).or_default().extend(items.cloned());
    }

    /// Writes a `start-` for each fault that begins with this op, and a `stop-` for each that ends.
    fn start_and_stop_faults(&mut self, op: &Value) -> io::Result<()> {
        for change in Op::of(op).advance(&mut self.faults) {
            let (verb, fault, value) = match change {
                FaultChange::Began(fault) => {
                    self.invocations.insert(fault.id, text_of(&op["value"]));
                    ("start", fault, text_of(&op["value"]))
                }
                // A pause has had its stop already, at `Resuming`, when its node was told to continue.
                FaultChange::Ended(fault, _) if fault.resumed.is_some() => continue,
                FaultChange::Resuming(fault)
                | FaultChange::NotApplied(fault)
                | FaultChange::Ended(fault, EndedBy::Completion | EndedBy::Resume) => {
                    self.invocations.remove(&fault.id);
                    ("stop", fault, text_of(&op["value"]))
                }
                // An op about something else has ended the fault, so the stop repeats the value of the start.
                FaultChange::Ended(fault, _) => {
                    let value = self.invocations.remove(&fault.id).unwrap_or_else(|| "nil".to_owned());
                    ("stop", fault, value)
                }
                _ => continue,
            };

            // Jepsen records each action of its nemesis before and after it.
            for _ in 0..2 {
                self.write(op, "info", &format!("{verb}-{}", fault.f), &value)?;
            }
        }
        Ok(())
    }

    /// Writes an op with the time and the process of `op`. `rest` is its value and any further keys.
    fn write(&mut self, op: &Value, kind: &str, f: &str, rest: &str) -> io::Result<()> {
        let process = op["process"].as_u64().map_or(":nemesis".to_owned(), |client| client.to_string());
        let time = text_of(&op["time"]);
        let kind = keyword(&kind.into());
        let f = keyword(&f.into());
        let index = self.index;
        self.index += 1;
        writeln!(self.out, "{{:index {index}, :time {time}, :type {kind}, :process {process}, :f {f}, :value {rest}}}")
    }
}

/// Jepsen's function and value for a request. `earlier_parts` has the first parts of a long list.
fn jepsen_operation<'a>(f: &'a str, fields: &Value, is_ok: bool, mut earlier_parts: Vec<Value>) -> (&'a str, String) {
    let field = |name: &str| text_of(&fields[name]);
    let result = |name: &str| if is_ok { field(name) } else { "nil".to_owned() };
    let key = field("key");
    let is_keyed = fields.get("key").is_some();

    match f {
        "read" if is_keyed => (f, format!("[{key} {}]", result("value"))),
        "write" | "delete" if is_keyed => ("write", format!("[{key} {}]", field("value"))),
        "append" if is_keyed => (f, format!("[{key} {}]", field("value"))),
        "cas" if is_keyed => (f, format!("[{key} [{} {}]]", field("from"), field("to"))),
        "read" => match fields.get("messages").unwrap_or(&fields["value"]) {
            Value::Array(last) => {
                earlier_parts.extend_from_slice(last);
                (f, text_of(&Value::Array(earlier_parts)))
            }
            _ => (f, result("value")),
        },
        "add" => (f, field(if fields.get("element").is_some() { "element" } else { "delta" })),
        "broadcast" => (f, field("message")),
        "echo" => (f, if is_ok { format!("{{:echo {}}}", field("echo")) } else { field("echo") }),
        "generate" => (f, result("id")),
        "send" if is_ok => (f, format!("[[:send {key} [{} {}]]]", field("offset"), field("msg"))),
        "send" => (f, format!("[[:send {key} {}]]", field("msg"))),
        "poll" if is_ok => (f, format!("[[:poll {}]]", map(&fields["msgs"], |key| text_of(&key.into())))),
        "poll" => (f, "[[:poll]]".to_owned()),
        "txn" => (f, transaction(&fields["txn"])),
        "balances" if is_ok => {
            ("read", map(&fields["balances"], |key| text_of(&key.parse::<i64>().map_or(key.into(), Value::from))))
        }
        "balances" => ("read", "nil".to_owned()),
        "enqueue" => (f, field("value")),
        "dequeue" | "drain" => (f, result("value")),
        _ => (f, text_of(fields)),
    }
}

/// The micro-operations of a transaction, such as `[[:r 1 nil] [:append 1 2]]`.
fn transaction(micro_operations: &Value) -> String {
    let micro_operations = micro_operations.as_array().into_iter().flatten();
    let micro_operations = micro_operations.map(|micro_operation| {
        format!("[{} {} {}]", keyword(&micro_operation[0]), text_of(&micro_operation[1]), text_of(&micro_operation[2]))
    });
    format!("[{}]", micro_operations.collect::<Vec<_>>().join(" "))
}

/// An EDN map whose keys are written by `key`, instead of as keywords.
fn map(object: &Value, key: impl Fn(&str) -> String) -> String {
    let entries =
        object.as_object().into_iter().flatten().map(|(name, value)| format!("{} {}", key(name), text_of(value)));
    format!("{{{}}}", entries.collect::<Vec<_>>().join(", "))
}

fn keyword(word: &Value) -> String {
    word.as_str().filter(|word| is_word(word)).map_or_else(|| text_of(word), |word| format!(":{word}"))
}
