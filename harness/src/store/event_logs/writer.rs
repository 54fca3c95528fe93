//! Writes the events from programs' logs into a history, as lines of JSON.
//!
//! After a run, they are merged with the ops that it recorded. Each event goes where its line was read: its [`Arrival`]
//! has the time, and the length of the history by then. All ops are renumbered, and each remembers the number of its
//! log line among the [`Quotes`].
//!
//! There can be millions of events, so their JSON is put together from pieces that are serialized once.
//!
//! A line looks like `{"index":4,"time":900,"process":"n1","type":"info","f":"deliver","value":"n2:7"}`.

use std::collections::{BTreeMap, VecDeque};
use std::io::{self, BufRead as _, BufReader, BufWriter, Write};
use std::path::Path;

use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Value, json};
use temblor_checkers::applied::STATE;
use temblor_checkers::header::Header;
use temblor_checkers::logs::{GAP, STOP, SUMMARY};

use super::messages::{AlreadyRecorded, ResolvedOps};
use super::texts::PatternKey;
use super::{Applied, Arrival, EventLogs, HashMap, MessageIndex, Op, OrderPromises, SendStage, Symbol};
use crate::host::files::{Draft, open_regular};
use crate::host::text::write_number;
use crate::store::event_logs::quotes::{Quote, Quotes};

/// In a history whose ids are numbers, other ids are numbered from here on.
const SUBSTITUTE_IDS_FROM: u64 = 1 << 52;

/// A history that is being written.
pub(super) struct Writer<'a> {
    out: BufWriter<&'a mut dyn Write>,
    /// The line being built.
    line: Vec<u8>,
    /// The time of the latest op. Times never go back.
    time_ns: u64,
    /// By op: the number of its quote, or 0.
    quotes: Vec<u32>,
    /// The text of each [`Symbol`].
    strings: &'a [String],
    /// The names of nodes and the ids of messages, as JSON.
    nodes: Vec<String>,
    ids: Vec<String>,
    /// By node: the ops that are still to be written.
    queues: Vec<VecDeque<(Arrival, Op)>>,
    /// By message: the length of the history at which its broadcast arrived; `None` once that is written.
    broadcast_arrivals: Vec<Option<u32>>,
    /// By message: the symbol of its group, until its first op has named that.
    groups: HashMap<MessageIndex, Symbol>,
}

/// An op that a run has recorded.
#[derive(Deserialize)]
struct RecordedOp<'a> {
    time: u64,
    #[serde(borrow)]
    process: &'a RawValue,
    f: String,
    #[serde(borrow)]
    value: &'a RawValue,
}

impl RecordedOp<'_> {
    /// A node's process is its name, while a client's is a number.
    fn is_of_client(&self) -> bool {
        !self.process.get().starts_with('"')
    }

    fn is_nemesis(&self, f: &str) -> bool {
        self.f == f && self.process.get() == r#""nemesis""#
    }
}

/// The history that a run has recorded.
#[derive(Clone, Copy)]
struct RunHistory<'a> {
    path: &'a Path,
    header: &'a Header,
    /// By the index of an op: the number of its log line among `quotes`.
    op_quotes: &'a BTreeMap<u64, u32>,
    quotes: &'a Quotes,
    /// The present time, in ns, if the run is still going on.
    preview_ns: Option<u64>,
}

/// What the recorded ops show about messages.
#[derive(Default)]
struct RecordedMessages {
    /// Whether there are `broadcast` ops already.
    has_requests: bool,
    /// Whether the ids of messages are JSON numbers.
    has_numbers: bool,
}

impl EventLogs {
    /// Adds the events to the history of their run, in one step. `op_quotes` has the quotes of the ops that it already
    /// has. Returns the quote of each op.
    pub(crate) fn merge_into(
        self,
        path: &Path,
        header: &Header,
        op_quotes: &BTreeMap<u64, u32>,
        quotes: &Quotes,
    ) -> io::Result<Vec<u32>> {
        let mut draft = Draft::of(path)?;
        let history = RunHistory { path, header, op_quotes, quotes, preview_ns: None };
        let quotes = self.merge(&history, draft.file())?;
        draft.keep().map(|()| quotes)
    }

    /// The history of a run that is still going on, as it would be if the run ended at this time. It lacks the requests
    /// that are no broadcasts, since those take long to check.
    pub(crate) fn into_preview(self, path: &Path, header: &Header, now_ns: u64) -> io::Result<Vec<u8>> {
        let mut preview = Vec::new();
        let history = RunHistory {
            path,
            header,
            op_quotes: &BTreeMap::new(),
            quotes: &Quotes::default(),
            preview_ns: Some(now_ns),
        };
        self.merge(&history, &mut preview)?;
        Ok(preview)
    }

    /// Writes the recorded ops and the events from the logs, in the order in which they arrived.
    fn merge(mut self, history: &RunHistory<'_>, out: &mut dyn Write) -> io::Result<Vec<u32>> {
        let RunHistory { path, header, op_quotes, quotes, preview_ns } = *history;
        let RecordedMessages { has_requests, has_numbers } = self.scan_history(path, header)?;
        // Decide which message each log line means. The promised guarantees (FIFO, at most once) narrow that down.
        let resolved = self.resolve(OrderPromises::of(header), AlreadyRecorded { has_requests, has_leaders: true });

        // The summary is an op that tells the checker what the logs can't prove. If a node has spread one kind of event
        // (`key`) over several files, the summary quotes one such stray line as an example.
        for (key, (node, quote)) in &self.stray_lines {
            if let Some(Quote { file, line, text }) = quotes.get(*quote).pop() {
                let line = format!("{file}:{line}: {text:?}");
                self.summary.stray_lines.insert(key.name().to_owned(), (node.clone(), line));
            }
        }

        let mut writer = Writer::new(out, &self, resolved, has_numbers);
        let mut summary = Some(json!(self.summary));
        for (index, line) in (0..).zip(BufReader::new(open_regular(path)?).lines()) {
            let line = line?;
            let op: RecordedOp<'_> = serde_json::from_str(&line)?;
            writer.write_events_until(index, op.time)?;
            if preview_ns.is_some() && op.is_of_client() && op.f != "broadcast" {
                continue;
            }
            // `drained` ends the run. Before it go a `STOP` op for the final SIGTERM, the events that programs logged
            // after that signal, and the summary.
            if op.is_nemesis("drained")
                && let Some(summary) = summary.take()
            {
                writer.time_ns = op.time;
                writer.write_op("nemesis", "info", STOP, &json!({}))?;
                writer.write_events_until(Arrival::AFTER_STOP, op.time)?;
                writer.write_op("nemesis", "info", SUMMARY, &summary)?;
            }
            // Copy the recorded op, with a new index.
            let (_, rest) = line.split_once(r#""process":"#).expect("it was parsed");
            writer.begin_line(op.time, op_quotes.get(&index.into()).copied().unwrap_or(0));
            writer.end_line(rest)?;
        }
        // A run that ended early has no `drained`.
        if let Some(summary) = summary {
            writer.write_events_until(Arrival::AFTER_STOP, u64::MAX)?;
            writer.write_op("nemesis", "info", SUMMARY, &summary)?;
        }
        if let Some(now_ns) = preview_ns {
            writer.advance_to(now_ns);
            writer.write_op("nemesis", "ok", "drained", &json!({}))?;
        }
        writer.finish()
    }

    /// Reads the recorded history once, for its heal and for the messages that it has already.
    fn scan_history(&mut self, path: &Path, header: &Header) -> io::Result<RecordedMessages> {
        let mut messages = RecordedMessages::default();
        for (index, line) in (0..).zip(BufReader::new(open_regular(path)?).lines()) {
            let line = line?;
            let op: RecordedOp<'_> = serde_json::from_str(&line)?;
            // Messages that were sent after the heal may not have had time to arrive.
            if op.is_nemesis("heal") {
                self.heal = Some(index);
            }
            // With a custom checker, these ops can mean anything.
            if header.checker.is_some() || !["broadcast", "deliver"].contains(&&*op.f) {
                continue;
            }

            let value: Value = serde_json::from_str(op.value.get())?;
            messages.has_numbers |= value.get("message").unwrap_or(&value).is_number();
            messages.has_requests |= op.f == "broadcast";

            // If nodes both report and log a kind of event, the two sources have no common order.
            let is_logged = if op.f == "broadcast" { self.naming.has_broadcasts } else { self.naming.has_deliveries };
            if is_logged && !op.is_of_client() {
                self.summary.unordered.insert(op.f);
            }
        }
        Ok(messages)
    }
}

impl<'a> Writer<'a> {
    /// Prepares to write these ops. With `has_numbers`, the ids of messages are written as numbers.
    pub(super) fn new(
        out: &'a mut dyn Write,
        logs: &'a EventLogs,
        ResolvedOps { by_node: queues, messages, groups }: ResolvedOps,
        has_numbers: bool,
    ) -> Self {
        let mut broadcast_arrivals = vec![None; messages.len()];
        for (at, op) in queues.iter().flatten() {
            if let Op::Broadcast(message) | Op::Send(message, SendStage::Attempt | SendStage::Probe) = op {
                broadcast_arrivals[*message as usize].get_or_insert(at.history_length());
            }
        }
        let nodes = logs.nodes.iter().map(|node| json!(node.name).to_string());
        // If ids must be numbers, one that is not a number below `SUBSTITUTE_IDS_FROM` gets a unique substitute.
        let ids = (SUBSTITUTE_IDS_FROM..).zip(messages).map(|(substitute, name)| {
            let id = logs.id_of(name);
            if has_numbers {
                id.parse().ok().filter(|number| *number < SUBSTITUTE_IDS_FROM).unwrap_or(substitute).to_string()
            } else {
                Value::from(id).to_string()
            }
        });
        let out = BufWriter::with_capacity(1 << 16, out);
        Self {
            out,
            line: Vec::new(),
            time_ns: 0,
            quotes: Vec::new(),
            strings: &logs.strings.texts,
            nodes: nodes.collect(),
            ids: ids.collect(),
            queues,
            broadcast_arrivals,
            groups,
        }
    }

    /// Lets the time pass until the next op, unless it is later already.
    pub(super) fn advance_to(&mut self, time_ns: u64) {
        self.time_ns = self.time_ns.max(time_ns);
    }

    /// Writes an op that has no log line, at the time of the previous op.
    pub(crate) fn write_op(&mut self, process: &str, kind: &str, f: &str, value: &Value) -> io::Result<()> {
        self.begin_line(0, 0);
        self.end_line(&format!(r#"{},"type":"{kind}","f":"{f}","value":{value}}}"#, json!(process)))
    }

    /// Writes the events that had arrived when the recorded history had the length `recorded_length`. Nodes take turns,
    /// and a delivery waits for its broadcast, so that logs which arrive at once still read like one run.
    pub(crate) fn write_events_until(&mut self, recorded_length: u32, latest_ns: u64) -> io::Result<()> {
        let mut previous = None;
        while let Some(node) = self.next_node(recorded_length, latest_ns, previous) {
            previous = Some(node);
            self.write_next(node, latest_ns)?;
        }
        Ok(())
    }

    /// The node whose op comes next: one that awaits no broadcast, then the earliest, then the next after `previous`.
    fn next_node(&self, recorded_length: u32, latest_ns: u64, previous: Option<usize>) -> Option<usize> {
        let heads = self.queues.iter().enumerate().filter_map(|(node, queue)| Some((node, queue.front()?)));
        let arrived = heads.filter(|(_, (at, _))| at.history_length() <= recorded_length);

        // If all await a broadcast, their logs contradict each other, and the checker will say so.
        let (node, _) = arrived.min_by_key(|(node, (at, op))| {
            let broadcast_due = op.delivered().and_then(|message| self.broadcast_arrivals[message as usize]);
            let awaits_broadcast = broadcast_due.is_some_and(|length| length <= recorded_length);
            let has_had_turn = Some(*node) <= previous;
            (awaits_broadcast, at.ns.min(latest_ns), has_had_turn, *node)
        })?;
        Some(node)
    }

    /// Writes the next op of a node, with a time of at most `latest_ns`.
    fn write_next(&mut self, node: usize, latest_ns: u64) -> io::Result<()> {
        let (at, op) = self.queues[node].pop_front().expect("it is this node's turn");
        self.begin_line(at.ns.min(latest_ns), at.quote);

        let value_with_group = match op {
            Op::Broadcast(message) | Op::Deliver(message) if !self.groups.is_empty() => self.value_with_group(message),
            Op::DeliverInOtherGroup(message, group) => Some(self.value_in_group(message, group)),
            _ => None,
        };
        let (f, value) = match op {
            Op::Broadcast(message) => {
                self.broadcast_arrivals[message as usize] = None;
                ("broadcast", &self.ids[message as usize])
            }
            Op::Deliver(message) | Op::DeliverInOtherGroup(message, _) => ("deliver", &self.ids[message as usize]),
            Op::Send(message, stage) => (stage.f(), &self.value_of_send(message, stage)),
            // Log lines are missing here. With `anywhere`, they may also be missing before each later line.
            Op::Gap { is_anywhere: true } => (GAP, &json!({ "anywhere": true }).to_string()),
            Op::Gap { is_anywhere: false } => (GAP, &json!({}).to_string()),
            Op::Applied(message, applied) => return self.write_applied(node, message, &applied),
            // Any other op is already a pair of `f` and value.
            Op::Other(other) => (other.0, &other.1.to_string()),
        };

        let value = value_with_group.as_ref().unwrap_or(value);
        for part in [&self.nodes[node], r#","type":"info","f":""#, f, r#"","value":"#, value] {
            self.line.extend_from_slice(part.as_bytes());
        }
        self.end_line("}")
    }

    /// The value for the first op of a message that has a group; `None` for any other op.
    fn value_with_group(&mut self, message: MessageIndex) -> Option<String> {
        let group = self.groups.remove(&message)?;
        Some(self.value_in_group(message, group))
    }

    fn value_in_group(&self, message: MessageIndex, group: Symbol) -> String {
        format!(r#"{{"message":{},"group":{}}}"#, self.ids[message as usize], json!(self.strings[group as usize]))
    }

    /// The value for an attempt or the outcome of a send.
    fn value_of_send(&mut self, message: MessageIndex, stage: SendStage) -> String {
        let mut fields = format!(r#""message":{}"#, self.ids[message as usize]);
        if let SendStage::Attempt | SendStage::Probe = stage {
            self.broadcast_arrivals[message as usize] = None;
            if let Some(group) = self.groups.remove(&message) {
                fields += &format!(r#","group":{}"#, json!(self.strings[group as usize]));
            }
        }
        fields += match stage {
            SendStage::Probe => r#","probe":true"#,
            SendStage::Unanswered => r#","unanswered":true"#,
            _ => "",
        };
        format!("{{{fields}}}")
    }

    /// Completes the line of an entry, a snapshot or a state at an index of a replicated log.
    fn write_applied(&mut self, node: usize, message: Option<MessageIndex>, applied: &Applied) -> io::Result<()> {
        let f = if applied.key == PatternKey::State { STATE } else { applied.key.name() };
        let message = message.map_or([""; 3], |message| [r#""message":"#, &self.ids[message as usize], ","]);
        let head = [&self.nodes[node], r#","type":"info","f":""#, f, r#"","value":{"#];
        for part in head.into_iter().chain(message).chain([r#""index":"#]) {
            self.line.extend_from_slice(part.as_bytes());
        }
        write_number(&mut self.line, applied.index);

        for (key, symbol) in
            [(r#","entry":"#, applied.entry), (r#","state":"#, applied.hash), (r#","group":"#, applied.group)]
        {
            if let Some(symbol) = symbol {
                self.line.extend_from_slice(key.as_bytes());
                serde_json::to_writer(&mut self.line, &self.strings[symbol as usize])?;
            }
        }
        self.end_line("}}")
    }

    /// Begins the line of the next op, up to `"process":`.
    fn begin_line(&mut self, time_ns: u64, quote: u32) {
        self.time_ns = self.time_ns.max(time_ns);
        self.line.clear();
        self.line.extend_from_slice(br#"{"index":"#);
        write_number(&mut self.line, self.quotes.len() as u64);
        self.line.extend_from_slice(br#","time":"#);
        write_number(&mut self.line, self.time_ns);
        self.line.extend_from_slice(br#","process":"#);
        self.quotes.push(quote);
    }

    /// Appends the rest of the line, and writes it.
    fn end_line(&mut self, rest: &str) -> io::Result<()> {
        self.line.extend_from_slice(rest.as_bytes());
        self.line.push(b'\n');
        self.out.write_all(&self.line)
    }

    /// Flushes the history. Returns the number of each op's quote.
    pub(super) fn finish(mut self) -> io::Result<Vec<u32>> {
        self.out.flush().map(|()| self.quotes)
    }
}
