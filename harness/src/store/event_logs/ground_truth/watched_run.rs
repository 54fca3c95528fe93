//! Stands in for a run that watches its logs: it takes lines and faults with their times, and has the real reader and
//! judge check them.

use std::collections::BTreeMap;
use std::fs::{self, File};

use serde_json::{Value, json};
use temblor_checkers::check::check;
use temblor_checkers::guarantees::Guarantees;
use temblor_checkers::header::Header;
use temblor_checkers::logs::Flushing;
use temblor_checkers::messaging::Messaging;
use temblor_checkers::options::Options;
use temblor_checkers::verdict::PropertyVerdict;

use crate::store::decompression::FromStart;
use crate::store::event_logs::reader::LineReader;
use crate::store::event_logs::texts::{Naming, PatternKey};
use crate::store::event_logs::{Arrival, Ending, EventLogs};

/// The nodes are n0 to n3. Only n0 has `broadcast` patterns, and only the others have the rest.
pub(super) const NODES: usize = 4;
/// A buffered log is written once it has so many lines.
const BUFFER_LINES: usize = 3;

/// A history and its logs, which a test builds step by step.
pub(super) struct WatchedRun {
    pub now_ms: u64,
    header: Header,
    history: Vec<String>,
    logs: EventLogs,
    reader: LineReader,
    flushing: Flushing,
    buffers: [Vec<String>; NODES],
    /// By node: the id of its latest fault.
    faults: [usize; NODES],
}

impl WatchedRun {
    pub(super) fn new(
        property: &str,
        patterns: &[(PatternKey, &str)],
        messaging: Messaging,
        flushing: Flushing,
    ) -> Self {
        let names = Vec::from_iter((0..NODES).map(name));
        let header = json!({ "format": 1, "system": "", "nodes": names, "crashes": "recover", "faulty_max": NODES,
            "ok": "delivered", "promises": { property: "always" }, "settle_us": 1_000_000 });

        let mut guarantees = Guarantees::default();
        for (key, _) in patterns {
            let nodes = if *key == PatternKey::Broadcast { &names[..1] } else { &names[1..] };
            guarantees.logs.insert(key.name().to_owned(), nodes.to_vec());
        }
        guarantees.watches_logs = true;
        guarantees.messaging = messaging;

        let mut logs = EventLogs::new(&names, Naming::of(patterns).unwrap(), true);
        logs.subscriptions = guarantees.messaging.subscriptions;
        let mut run = Self {
            now_ms: 0,
            header: Header { guarantees: Some(guarantees), ..serde_json::from_value(header).unwrap() },
            history: Vec::new(),
            logs,
            reader: LineReader::new(patterns, str::to_owned),
            flushing,
            buffers: Default::default(),
            faults: [0; NODES],
        };
        run.op("nemesis", "info", "run", &json!(run.header.with_checksum()));
        (0..NODES).for_each(|node| run.start(node));
        run
    }

    pub(super) fn log(&mut self, node: usize, line: String) {
        self.buffers[node].push(line);
        if self.flushing != Flushing::Buffered || self.buffers[node].len() == BUFFER_LINES {
            self.flush(node);
        }
    }

    /// Kills a node and starts it again. Its buffer is lost.
    pub(super) fn restart(&mut self, node: usize) {
        self.buffers[node].clear();
        self.faults[node] = self.history.len();
        self.fault("invoke", "kill", node);
        self.logs.set_busy_threads(node, Some(0));
        self.logs.end(node, self.arrival(), Ending::Killed);
        self.op(&name(node), "info", "exit", &json!({ "status": "signal 9" }));
        self.fault("ok", "kill", node);
        self.start(node);
    }

    pub(super) fn pause(&mut self, node: usize) {
        self.faults[node] = self.history.len();
        self.fault("invoke", "pause", node);
        self.fault("ok", "pause", node);
    }

    pub(super) fn resume(&mut self, node: usize) {
        self.fault("invoke", "resume", node);
        self.fault("ok", "resume", node);
    }

    /// Ends the run. Returns the verdict on its property, and its history for a failed assertion.
    pub(super) fn finish(mut self) -> (PropertyVerdict, String) {
        self.op("nemesis", "ok", "heal", &json!({}));
        for node in 0..NODES {
            self.flush(node);
            self.logs.end(node, self.arrival(), Ending::Complete);
            self.logs.set_flushing(node, self.flushing);
        }
        self.op("nemesis", "ok", "drained", &json!({}));

        let folder = tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir()).unwrap();
        let path = folder.path().join("history.jsonl");
        fs::write(&path, self.history.concat()).unwrap();
        self.logs.merge_into(&path, &self.header, &BTreeMap::new(), &Default::default()).unwrap();

        let file = File::open(&path).unwrap();
        let verdict = check(|| Ok(FromStart { file: &file, at: 0 }), &Options::default()).unwrap();
        let promised = verdict.properties.into_iter().find(|it| self.header.promises.contains_key(&it.property));
        (promised.unwrap(), fs::read_to_string(path).unwrap())
    }

    fn start(&mut self, node: usize) {
        self.op(&name(node), "info", "start", &json!({ "incarnation": 1 }));
        self.logs.begin(node, self.arrival());
    }

    fn flush(&mut self, node: usize) {
        for line in std::mem::take(&mut self.buffers[node]) {
            for matched in self.reader.read(&line) {
                // A run records claims to lead at once, because faults aim at leaders.
                if matched.key == PatternKey::Leader {
                    self.op(&name(node), "info", "leader", &matched.claim());
                }
                self.logs.push(node, 0, self.arrival(), matched);
            }
        }
    }

    fn arrival(&self) -> Arrival {
        Arrival { ops: self.history.len() as u32, quote: 0, ns: self.now_ms * 1_000_000 }
    }

    fn fault(&mut self, kind: &str, f: &str, node: usize) {
        let class = if f == "kill" { f } else { "pause" };
        self.op("nemesis", kind, f, &json!({ "id": self.faults[node], "class": class, "node": name(node) }));
    }

    fn op(&mut self, process: &str, kind: &str, f: &str, value: &Value) {
        let op = json!({ "index": self.history.len(), "time": self.now_ms * 1_000_000, "process": process, "type": kind,
            "f": f, "value": value });
        self.history.push(format!("{op}\n"));
    }
}

pub(super) fn name(node: usize) -> String {
    format!("n{node}")
}
