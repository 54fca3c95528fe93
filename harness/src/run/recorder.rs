//! The recorder: appends ops to a history as they happen.
//!
//! Ops are collected while a batch of input is handled, and written with a single write(2), before any consequence (a
//! request, a fault) leaves. Written data survives a SIGKILL of the controller in the page cache. In virtual time, a
//! run has no effects outside, so more ops may be collected.

use std::io::{self, Write};

use serde::Serialize;
use serde_json::{Map, Value};
use temblor_checkers::faults::FaultOp;
use temblor_checkers::header::Header;
use temblor_workloads::plan::Plan;
use temblor_workloads::workloads::{Asked, request::Record};

use crate::host::text::write_number;
use crate::run::coverage::hits::Hits;
use crate::run::truncate;

/// Writes one history.
pub struct Recorder {
    /// The history file; `None` keeps everything in the buffer.
    file: Option<Box<dyn Write>>,
    /// The most bytes that may wait in the buffer.
    piece: usize,
    /// The ops that have not been written yet, as lines of JSON.
    buffer: Vec<u8>,
    /// The index of the next op, which is also the number of ops so far.
    next_index: u64,
    /// The time that the caller has set for the following ops.
    now_ns: u64,
    /// The time of the latest op. No later op gets an earlier one.
    last_op_ns: u64,
    /// The first error in writing the file.
    failure: Option<io::Error>,
    /// The node that served the request whose completion is next.
    served_by: Option<String>,
    /// Whether an op of the nemesis has ended as `ok`.
    pub(super) has_any_fault_hit: bool,
    /// The ids of the faults that had an effect. Only the runs of real systems track them.
    pub(super) effective_faults: Option<std::collections::BTreeSet<u32>>,
    /// The nodes that each fault has hit, for the statistics by role.
    pub(super) hits: Hits,
    /// Whether the history has a `late-reply`, which must be merged with its request after the run.
    pub(crate) has_late_replies: bool,
    /// What kept the run from ending properly, such as a busy host. It goes into `run.json`.
    pub(crate) blame: Option<crate::store::record::facts::Blame>,
}

/// The type of an op.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Type {
    /// The operation was requested.
    Invoke,
    /// The operation took effect.
    Ok,
    /// The operation definitely had no effect.
    Fail,
    /// An indication, or an unknown outcome.
    Info,
}

impl Type {
    fn text(self) -> &'static str {
        match self {
            Type::Invoke => "invoke",
            Type::Ok => "ok",
            Type::Fail => "fail",
            Type::Info => "info",
        }
    }
}

/// A client's request, for the value of its op.
#[derive(Clone, Copy, Debug)]
pub struct ClientOp<'a> {
    /// The client's number.
    pub client: u32,
    /// The node that gets the request.
    pub node: &'a str,
    /// The operation and its arguments.
    pub asked: Asked,
}

impl Recorder {
    /// Begins a history with its first line. It is written to `file` in pieces of at least this size; without a file it
    /// stays in memory.
    ///
    /// # Errors
    /// The first line can't be written.
    pub fn begin(file: Option<Box<dyn Write>>, piece: usize, header: &Header) -> io::Result<Self> {
        let mut recorder = Self {
            file,
            piece,
            buffer: Vec::with_capacity(64 << 10),
            next_index: 0,
            now_ns: 0,
            last_op_ns: 0,
            failure: None,
            served_by: None,
            has_any_fault_hit: false,
            effective_faults: None,
            hits: Hits::default(),
            has_late_replies: false,
            blame: None,
        };
        recorder.begin_op();
        recorder.write_string("nemesis");
        recorder.finish_line(Type::Info, "run", &header.with_checksum());
        recorder.flush();
        match recorder.failure.take() {
            Some(error) => Err(error),
            None => Ok(recorder),
        }
    }

    /// Sets the time of the following ops, in ns.
    pub(crate) fn set_time(&mut self, now_ns: u64) {
        self.now_ns = now_ns;
    }

    /// Names the node that served the request whose completion is recorded next.
    pub(super) fn set_server(&mut self, node: Option<&str>) {
        self.served_by = node.map(str::to_owned);
    }

    /// Records a client's op. The plan holds the arguments of some requests, such as transactions. `error` says why the
    /// request failed or why its outcome is unknown.
    pub(super) fn client_op(&mut self, plan: &Plan, kind: Type, request: ClientOp<'_>, error: Option<(&str, &str)>) {
        self.begin_client_line(plan, kind, &Map::new(), request);
        self.write_raw("}");
        if let Some((code, text)) = error {
            self.write_raw(",\"error\":[");
            self.write_string(&truncate::text(code));
            self.write_raw(",");
            self.write_string(&truncate::text(text));
            self.write_raw("]");
        }
        self.end_client_line();
    }

    /// Records an op of a user's test or script, with any `f`. The caller ensures that the value fits in a line.
    pub(super) fn custom_client_op(
        &mut self,
        client: u32,
        kind: Type,
        f: &str,
        value: &Value,
        error: Option<(&str, &str)>,
    ) {
        self.begin_op();
        self.write_integer(client.into());
        self.finish_line(kind, f, value);
        if let Some((code, text)) = error {
            // Reopen the finished line to append the error.
            self.buffer.truncate(self.buffer.len() - "}\n".len());
            self.write_field("error", &serde_json::json!([code, truncate::text(text)]));
            self.write_raw("}\n");
        }
    }

    /// Records a reply with a named value. The first parts of a long list have their own lines.
    pub fn returned(&mut self, request: ClientOp<'_>, name: &str, value: &Value) {
        self.result_in_plan(&Plan::default(), request, Some(name), value);
    }

    /// Like [`Self::returned`], but takes the plan, which holds the arguments of some requests. Without a `name`, the
    /// value is an object, and each of its fields is a result.
    pub(super) fn result_in_plan(&mut self, plan: &Plan, request: ClientOp<'_>, name: Option<&str>, value: &Value) {
        // The type of the request says how its result is kept within the maximum length of a line.
        let value = match (request.asked.request_type().record, value, name) {
            (Record::List, Value::Array(list), Some(name)) => self.write_leading_parts(request, name, list),
            (Record::Rows(rows, number), ..) => self.write_leading_rows(request, value, rows, number),
            (Record::Exact | Record::Reply, ..) => value.clone(),
            _ => truncate::whole(value),
        };
        let results = match (name, value) {
            (Some(name), value) => Map::from_iter([(name.to_owned(), value)]),
            (None, Value::Object(fields)) => fields,
            (None, _) => Map::new(),
        };

        self.begin_client_line(plan, Type::Ok, &results, request);
        results.iter().for_each(|(name, value)| self.write_field(name, value));
        self.write_raw("}");
        self.end_client_line();
    }

    /// Like [`Recorder::write_leading_parts`], for a result with two fields: `rows` names a list of rows, and `number`
    /// an integer. Long cells are shortened one by one, so that the rest of their row stays readable.
    fn write_leading_rows(&mut self, request: ClientOp<'_>, result: &Value, rows: &str, number: &str) -> Value {
        let mut fields = Map::from_iter(result[number].as_u64().map(|value| (number.to_owned(), value.into())));
        if let Some(list) = result[rows].as_array() {
            let list: Vec<Value> = list.iter().map(truncate::row).collect();
            fields.insert(rows.to_owned(), self.write_leading_parts(request, rows, &list));
        }
        Value::Object(fields)
    }

    /// Ends a client's line, with the node that served the request if that is known.
    fn end_client_line(&mut self) {
        if let Some(node) = self.served_by.take() {
            self.write_raw(",\"served_by\":");
            self.write_string(&node);
        }
        self.write_raw("}\n");
    }

    /// Splits a long list into parts that fit in a line. Writes a `part` op for each but the last, and returns the
    /// last, which belongs in the reply's own op.
    fn write_leading_parts(&mut self, request: ClientOp<'_>, name: &str, list: &[Value]) -> Value {
        let mut rest = list;
        loop {
            let part;
            (part, rest) = rest.split_at(truncate::part(rest));
            let part: Value = part.iter().map(truncate::whole).collect();
            if rest.is_empty() {
                return part;
            }
            let value = serde_json::json!({ "client": request.client, "node": request.node, name: part });
            self.begin_op();
            self.write_string("nemesis");
            self.finish_line(Type::Info, "part", &value);
        }
    }

    /// Writes the first part of a client's line, up to the fields of the reply.
    fn begin_client_line(&mut self, plan: &Plan, kind: Type, results: &Map<String, Value>, request: ClientOp<'_>) {
        self.begin_op();
        self.write_integer(u64::from(request.client));
        self.write_raw(",\"type\":\"");
        self.write_raw(kind.text());
        self.write_raw("\",\"f\":\"");
        self.write_raw(request.asked.f());
        self.write_raw("\",\"value\":{\"node\":");
        self.write_string(request.node);
        match request.asked.message() {
            Some(message) => {
                self.write_raw(",\"message\":");
                self.write_integer(message);
            }
            None => {
                // Repeat the request's arguments, except for those that a result of the same name replaces.
                let value = request.asked.value_in(plan);
                let asked = value.as_object().into_iter().flatten().filter(|(key, _)| !results.contains_key(*key));
                asked.for_each(|(key, value)| self.write_field(key, value));
            }
        }
    }

    /// Records that a node broadcast a message.
    pub fn broadcast(&mut self, node: &str, message: u64) {
        self.begin_indication(node, "broadcast");
        self.write_integer(message);
        self.write_raw("}\n");
    }

    /// Records a delivery, with its position if the node has a delivery log.
    pub fn delivery(&mut self, node: &str, message: u64, position: Option<u64>) {
        self.begin_indication(node, "deliver");
        match position {
            None => self.write_integer(message),
            Some(position) => {
                self.write_raw("{\"message\":");
                self.write_integer(message);
                self.write_raw(",\"pos\":");
                self.write_integer(position);
                self.write_raw("}");
            }
        }
        self.write_raw("}\n");
    }

    /// Writes a node's line up to the value.
    fn begin_indication(&mut self, node: &str, f: &str) {
        self.begin_op();
        self.write_string(node);
        self.write_raw(",\"type\":\"info\",\"f\":\"");
        self.write_raw(f);
        self.write_raw("\",\"value\":");
    }

    /// Records any other indication of a node.
    pub fn node(&mut self, node: &str, f: &str, value: &impl Serialize) {
        self.begin_op();
        self.write_string(node);
        self.finish_line_shortened(Type::Info, f, value);
    }

    /// Records an op of the nemesis.
    pub fn nemesis(&mut self, kind: Type, f: &str, value: &impl Serialize) {
        self.begin_op();
        self.write_string("nemesis");
        // A `resume` succeeds also after a pause that stopped nothing.
        self.has_any_fault_hit |= kind == Type::Ok && f != "resume";
        self.finish_line_shortened(kind, f, value);
    }

    /// Records an op of a fault, with its evidence and the reason if it missed.
    pub(super) fn fault(&mut self, kind: Type, op: &FaultOp, evidence: Value, reason: Option<&str>) {
        if kind == Type::Ok
            && op.kind().is_fault()
            && let Some(effective_faults) = &mut self.effective_faults
        {
            effective_faults.extend(op.id.and_then(|id| u32::try_from(id).ok()));
        }
        if self.effective_faults.is_some() {
            self.hits.note(kind, op, &evidence);
        }
        self.nemesis(kind, &op.f, &op.to_value(evidence, reason));
    }

    /// Whether the fault with this id has completed with `ok`. Only the runs of real systems keep track.
    pub(super) fn had_effect(&self, id: u32) -> bool {
        self.effective_faults.as_ref().is_some_and(|ids| ids.contains(&id))
    }

    /// Records a reply that came after its time-out. Its value fits in a line.
    pub(super) fn late_reply(&mut self, value: &Value) {
        self.has_late_replies = true;
        self.begin_op();
        self.write_string("nemesis");
        self.finish_line(Type::Info, "late-reply", value);
    }

    /// Writes the collected ops, if there are enough for a piece.
    pub fn write(&mut self) {
        if self.buffer.len() > self.piece {
            self.flush();
        }
    }

    /// Writes the collected ops. After an error, which [`Recorder::failure`] returns, nothing more is written, so the
    /// file ends with a complete history or with one incomplete line.
    pub fn flush(&mut self) {
        let Some(file) = &mut self.file else { return };
        if self.failure.is_none()
            && let Err(error) = file.write_all(&self.buffer)
        {
            self.failure = Some(error);
        }
        self.buffer.clear();
    }

    /// Why writing the history failed, if it did.
    pub(crate) fn failure(&self) -> Option<&io::Error> {
        self.failure.as_ref()
    }

    /// Ends the history. Returns the part that was kept in memory.
    ///
    /// # Errors
    /// Why it could not be written.
    pub fn finish(mut self) -> io::Result<Vec<u8>> {
        self.flush();
        self.failure.map_or(Ok(self.buffer), Err)
    }

    /// The number of ops.
    pub fn ops(&self) -> u64 {
        self.next_index
    }

    /// Writes the beginning of a line, up to the value of `process`.
    fn begin_op(&mut self) {
        self.last_op_ns = self.last_op_ns.max(self.now_ns);
        self.write_raw("{\"index\":");
        self.write_integer(self.next_index);
        self.write_raw(",\"time\":");
        self.write_integer(self.last_op_ns);
        self.write_raw(",\"process\":");
        self.next_index += 1;
    }

    /// Like `finish_line`, but writes the value again in a shortened form if it is too long or too deep.
    fn finish_line_shortened(&mut self, kind: Type, f: &str, value: &impl Serialize) {
        let begin = self.buffer.len();
        let value_begin = self.finish_line(kind, f, value);
        if !truncate::is_plain(&self.buffer[value_begin..]) {
            self.buffer.truncate(begin);
            let value = serde_json::to_value(value).expect("values of ops are plain data");
            self.finish_line(kind, f, &truncate::shortened(value));
        }
    }

    /// Writes the rest of a line, whatever its length. Returns the offset of its value in the buffer.
    fn finish_line(&mut self, kind: Type, f: &str, value: &impl Serialize) -> usize {
        self.write_raw(",\"type\":\"");
        self.write_raw(kind.text());
        self.write_raw("\",\"f\":");
        self.write_string(f);
        self.write_raw(",\"value\":");
        let begin = self.buffer.len();
        serde_json::to_writer(&mut self.buffer, value).expect("values of ops are plain data");
        self.write_raw("}\n");
        begin
    }

    fn write_field(&mut self, key: &str, value: &Value) {
        self.write_raw(",");
        self.write_string(key);
        self.write_raw(":");
        serde_json::to_writer(&mut self.buffer, value).expect("values of ops are plain data");
    }

    fn write_raw(&mut self, text: &str) {
        self.buffer.extend_from_slice(text.as_bytes());
    }

    fn write_string(&mut self, text: &str) {
        serde_json::to_writer(&mut self.buffer, text).expect("a string is always JSON");
    }

    fn write_integer(&mut self, number: u64) {
        write_number(&mut self.buffer, number);
    }
}

#[cfg(test)]
mod tests;
