//! Writes the ops from logs, each where its line arrived among the other ops of a run.

use std::collections::{BTreeMap, VecDeque};
use std::io::{self, BufRead as _, BufReader, BufWriter, Write};
use std::path::Path;

use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Value, json};
use temblor_checkers::applied::STATE;
use temblor_checkers::header::Header;
use temblor_checkers::logs::{GAP, STOP, SUMMARY};

use super::messages::Resolved;
use super::texts::Key;
use super::{Applied, Arrival, EventLogs, HashMap, Op, Promised};
use crate::host::files::{Draft, open_regular};
use crate::host::text::write_number;
use crate::store::event_logs::quotes::{Quote, Quotes};

/// In a history whose ids are numbers, other ids are numbered from here on.
const NUMBERED: u64 = 1 << 52;

/// A history that is being written.
pub(super) struct Writer<'a> {
    out: BufWriter<&'a mut dyn Write>,
    line: Vec<u8>,
    time_ns: u64,
    /// By op: the number of its quote, or 0.
    quotes: Vec<u32>,
    words: &'a [String],
    /// The names of nodes and the ids of messages, as JSON.
    nodes: Vec<String>,
    ids: Vec<String>,
    ops: Vec<VecDeque<(Arrival, Op)>>,
    /// By message: when its broadcast is due, until that is written.
    due: Vec<Option<u32>>,
    /// By message: the word of its group, until its first op has named that.
    groups: HashMap<u32, u32>,
}

/// An op that a run has recorded.
#[derive(Deserialize)]
struct Recorded<'a> {
    time: u64,
    #[serde(borrow)]
    process: &'a RawValue,
    f: String,
    #[serde(borrow)]
    value: &'a RawValue,
}

impl EventLogs {
    /// Adds the events to the history of their run, in one step. `recorded` has the quotes of the ops that it already has.
    /// Returns the quote of each op.
    pub fn merge_into(
        mut self,
        path: &Path,
        header: &Header,
        recorded: &BTreeMap<u64, u32>,
        quotes: &Quotes,
    ) -> io::Result<Vec<u32>> {
        let lines = || open_regular(path).map(|file| BufReader::new(file).lines());
        let (mut has_requests, mut has_numbers) = (false, false);
        for (index, line) in (0..).zip(lines()?) {
            let line = line?;
            let op: Recorded<'_> = serde_json::from_str(&line)?;
            if op.f == "heal" && op.process.get() == r#""nemesis""# {
                self.heal = Some(index);
            }
            if header.checker.is_none() && ["broadcast", "deliver"].contains(&&*op.f) {
                let value: Value = serde_json::from_str(op.value.get())?;
                has_numbers |= value.get("message").unwrap_or(&value).is_number();
                has_requests |= op.f == "broadcast";
                let is_logged =
                    if op.f == "broadcast" { self.naming.has_broadcasts } else { self.naming.has_deliveries };
                self.summary.unordered.extend((is_logged && op.process.get().starts_with('"')).then_some(op.f));
            }
        }
        let (resolved, mut draft) = (self.resolve(Promised::of(header), has_requests, true), Draft::of(path)?);
        for (key, (node, quote)) in &self.stray_lines {
            if let Some(Quote { file, line, text }) = quotes.get(*quote).pop() {
                let line = format!("{file}:{line}: {text:?}");
                self.summary.stray_lines.insert(key.name().to_owned(), (node.clone(), line));
            }
        }

        let mut writer = Writer::new(draft.file(), &self, resolved, has_numbers);
        let mut summary = Some(json!(self.summary));
        for (index, line) in (0..).zip(lines()?) {
            let line = line?;
            let op: Recorded<'_> = serde_json::from_str(&line)?;
            writer.events_until(index, op.time)?;
            if let Some(summary) = summary.take_if(|_| op.f == "drained" && op.process.get() == r#""nemesis""#) {
                writer.time_ns = op.time;
                writer.op("nemesis", "info", STOP, &json!({}))?;
                writer.events_until(Arrival::AFTER_STOP, op.time)?;
                writer.op("nemesis", "info", SUMMARY, &summary)?;
            }
            let (_, rest) = line.split_once(r#""process":"#).expect("it was parsed");
            writer.begin(op.time, recorded.get(&index.into()).copied().unwrap_or(0));
            writer.end(rest)?;
        }
        if let Some(summary) = summary {
            writer.events_until(Arrival::AFTER_STOP, u64::MAX)?;
            writer.op("nemesis", "info", SUMMARY, &summary)?;
        }
        let quotes = writer.finish()?;
        draft.keep().map(|()| quotes)
    }
}

impl<'a> Writer<'a> {
    pub fn new(
        out: &'a mut dyn Write,
        logs: &'a EventLogs,
        Resolved { ops, messages, groups }: Resolved,
        has_numbers: bool,
    ) -> Self {
        let mut due = vec![None; messages.len()];
        for (at, op) in ops.iter().flatten() {
            if let Op::Broadcast(message) = op {
                due[*message as usize] = Some(at.ops);
            }
        }
        let id = |(substitute, name): (u64, _)| match logs.id_of(name) {
            id if has_numbers => id.parse().ok().filter(|number| *number < NUMBERED).unwrap_or(substitute).to_string(),
            id => Value::from(id).to_string(),
        };
        let (nodes, ids) =
            (logs.nodes.iter().map(|node| json!(node.name).to_string()), (NUMBERED..).zip(messages).map(id));
        let out = BufWriter::with_capacity(1 << 16, out);
        Self {
            out,
            line: Vec::new(),
            time_ns: 0,
            quotes: Vec::new(),
            words: &logs.words.texts,
            nodes: nodes.collect(),
            ids: ids.collect(),
            ops,
            due,
            groups,
        }
    }

    pub fn op(&mut self, process: &str, kind: &str, f: &str, value: &Value) -> io::Result<()> {
        self.begin(0, 0);
        self.end(&format!(r#"{},"type":"{kind}","f":"{f}","value":{value}}}"#, json!(process)))
    }

    /// Writes the events that had arrived when the history had so many ops. Nodes take turns, and a delivery waits for its
    /// broadcast, so that logs which arrive at once still read like one run.
    pub fn events_until(&mut self, ops: u32, latest_ns: u64) -> io::Result<()> {
        let mut previous = None;
        loop {
            let heads = self
                .ops
                .iter()
                .enumerate()
                .filter_map(|(node, of)| Some((node, of.front()?)))
                .filter(|(_, (at, _))| at.ops <= ops);
            let waits =
                |op: &Op| op.delivered().and_then(|message| self.due[message as usize]).is_some_and(|due| due <= ops);
            // If all wait, their logs contradict each other, and the judge will say so.
            let turn = |(node, (at, op)): &(usize, &(Arrival, Op))| {
                (waits(op), at.ns.min(latest_ns), Some(*node) <= previous, *node)
            };
            let Some((node, _)) = heads.min_by_key(turn) else { return Ok(()) };
            previous = Some(node);
            self.write_next(node, latest_ns)?;
        }
    }

    fn write_next(&mut self, node: usize, latest_ns: u64) -> io::Result<()> {
        let (at, op) = self.ops[node].pop_front().expect("it is this node's turn");
        self.begin(at.ns.min(latest_ns), at.quote);
        let with_group = match op {
            Op::Broadcast(message) | Op::Deliver(message) if !self.groups.is_empty() => self.with_group(message),
            _ => None,
        };
        let (f, value) = match op {
            Op::Broadcast(message) => {
                self.due[message as usize] = None;
                ("broadcast", &self.ids[message as usize])
            }
            Op::Deliver(message) => ("deliver", &self.ids[message as usize]),
            Op::Gap { is_anywhere: true } => (GAP, &json!({ "anywhere": true }).to_string()),
            Op::Gap { is_anywhere: false } => (GAP, &json!({}).to_string()),
            Op::Applied(message, applied) => return self.write_applied(node, message, &applied),
            Op::Other(other) => (other.0, &other.1.to_string()),
        };
        let value = with_group.as_ref().unwrap_or(value);
        for part in [&self.nodes[node], r#","type":"info","f":""#, f, r#"","value":"#, value] {
            self.line.extend_from_slice(part.as_bytes());
        }
        self.end("}")
    }

    /// The value for the first op of a message that has a group.
    fn with_group(&mut self, message: u32) -> Option<String> {
        let group = json!(self.words[self.groups.remove(&message)? as usize]);
        Some(format!(r#"{{"message":{},"group":{group}}}"#, self.ids[message as usize]))
    }

    fn write_applied(&mut self, node: usize, message: Option<u32>, applied: &Applied) -> io::Result<()> {
        let f = if applied.key == Key::State { STATE } else { applied.key.name() };
        let message = message.map_or([""; 3], |message| [r#""message":"#, &self.ids[message as usize], ","]);
        let head = [&self.nodes[node], r#","type":"info","f":""#, f, r#"","value":{"#];
        for part in head.into_iter().chain(message).chain([r#""index":"#]) {
            self.line.extend_from_slice(part.as_bytes());
        }
        write_number(&mut self.line, applied.index);
        for (key, word) in
            [(r#","entry":"#, applied.entry), (r#","state":"#, applied.hash), (r#","group":"#, applied.group)]
        {
            if let Some(word) = word {
                self.line.extend_from_slice(key.as_bytes());
                serde_json::to_writer(&mut self.line, &self.words[word as usize])?;
            }
        }
        self.end("}}")
    }

    fn begin(&mut self, time_ns: u64, quote: u32) {
        self.time_ns = self.time_ns.max(time_ns);
        self.line.clear();
        self.line.extend_from_slice(br#"{"index":"#);
        write_number(&mut self.line, self.quotes.len() as u64);
        self.line.extend_from_slice(br#","time":"#);
        write_number(&mut self.line, self.time_ns);
        self.line.extend_from_slice(br#","process":"#);
        self.quotes.push(quote);
    }

    fn end(&mut self, rest: &str) -> io::Result<()> {
        self.line.extend_from_slice(rest.as_bytes());
        self.line.push(b'\n');
        self.out.write_all(&self.line)
    }

    /// Returns the number of each op's quote.
    pub fn finish(mut self) -> io::Result<Vec<u32>> {
        self.out.flush().map(|()| self.quotes)
    }
}
