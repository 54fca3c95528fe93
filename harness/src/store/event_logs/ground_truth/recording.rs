//! Turns an observation into an adapter's reports or into log lines, and has the real log reader and judge check them.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::Path;

use serde_json::{Value, json};
use temblor_checkers::check::check;
use temblor_checkers::guarantees::Guarantees;
use temblor_checkers::header::Header;
use temblor_checkers::options::{FifoGaps, Options};
use temblor_checkers::verdict::Verdict;

use super::execution::Action;
use super::observation::{Observation, ObservedStep};
use super::setup::{EventSource, MessageNaming, Setup};
use crate::store::decompression::FromStart;
use crate::store::event_logs::files::{Settings, convert};
use crate::store::event_logs::reader::LineReader;
use crate::store::event_logs::texts::{Naming, PatternKey};
use crate::store::event_logs::{Arrival, Ending, EventLogs};

const SECOND_NS: u64 = 1_000_000_000;

/// Stands in for an executor: it records ops, and collects log lines.
struct Run<'a> {
    observation: &'a Observation,
    setup: &'a Setup,
    history: Vec<String>,
    now_ns: u64,
    logs: EventLogs,
    reader: LineReader,
}

pub(super) fn verdict(observation: &Observation, setup: &Setup) -> Verdict {
    let folder = tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir()).unwrap();
    let history = match setup.source {
        EventSource::Files => history_of_files(observation, setup, folder.path()),
        EventSource::Adapter | EventSource::Flushed | EventSource::Buffered => {
            history_of_run(observation, setup, folder.path())
        }
    };
    check(|| Ok(FromStart { file: &history, at: 0 }), &Options::default()).unwrap()
}

fn history_of_files(observation: &Observation, setup: &Setup, folder: &Path) -> File {
    let paths = Vec::from_iter(setup.nodes().map(|node| folder.join(name(node) + ".log")));
    for (node, path) in paths.iter().enumerate() {
        let lines = observation.at_node(node).map(|observed| line(observed.action, observation, setup) + "\n");
        fs::write(path, String::from_iter(lines)).unwrap();
    }

    let texts = patterns(setup).into_iter().chain([(PatternKey::Start, "up")]);
    let settings = Settings {
        texts: texts.map(|(key, text)| (key, text.to_owned())).collect(),
        crashed: names(setup, |node| !observation.is_correct(node)),
        publishers: names(setup, |node| !setup.receives(node)),
        is_settled: true,
        subscriptions: Some(setup.subscriptions),
        redelivery: Some(setup.redelivery),
        options: options(setup),
        ..Settings::default()
    };
    convert(&paths, &settings).unwrap().0
}

fn history_of_run(observation: &Observation, setup: &Setup, folder: &Path) -> File {
    let nodes = names(setup, |_| true);
    let header = json!({ "format": 1, "system": "", "nodes": nodes, "crashes": "recover", "faulty_max": nodes.len(),
        "ok": "delivered", "promises": {} });
    let header = serde_json::from_value::<Header>(header).unwrap().judged_by(&options(setup));
    let header = Header { guarantees: Some(guarantees(setup)), ..header };

    // Buffered lines don't show which messages were sent before the heal, so their user has to say that all were.
    let mut logs = EventLogs::new(&nodes, Naming::of(&patterns(setup)).unwrap(), setup.source == EventSource::Buffered);
    logs.subscriptions = setup.subscriptions;
    let reader = LineReader::new(&patterns(setup), str::to_owned);
    let mut run = Run { observation, setup, history: Vec::new(), now_ns: 0, logs, reader };
    run.op("nemesis", "info", "run", json!(header.with_checksum()));
    for observed in &observation.steps {
        run.observe(*observed);
    }
    run.finish();

    let path = folder.join("history.jsonl");
    fs::write(&path, run.history.concat()).unwrap();
    if setup.source != EventSource::Adapter {
        run.logs.merge_into(&path, &header, &BTreeMap::new(), &Default::default()).unwrap();
    }
    File::open(path).unwrap()
}

impl Run<'_> {
    fn observe(&mut self, ObservedStep { second, node, action }: ObservedStep) {
        self.now_ns = second as u64 * SECOND_NS;
        let reports = self.setup.source == EventSource::Adapter;

        match action {
            Action::Start => {
                self.op(name(node), "info", "start", json!({ "incarnation": 1 }));
                self.logs.begin(node, self.arrival());
            }
            Action::Kill => {
                let fault = json!({ "id": second, "class": "kill", "node": name(node) });
                self.op("nemesis", "invoke", "kill", fault.clone());
                self.logs.end(node, self.arrival(), Ending::Killed);
                self.op(name(node), "info", "exit", json!({ "status": "signal 9" }));
                self.op("nemesis", "ok", "kill", fault);
            }
            Action::Request(message) => self.request("invoke", node, message),
            Action::Acknowledge(message) => self.request("ok", node, message),
            Action::Broadcast(message) if reports && self.setup.groups > 1 => {
                self.op(
                    name(node),
                    "info",
                    "broadcast",
                    json!({ "message": message, "group": self.setup.group(message) }),
                );
            }
            Action::Broadcast(message) if reports => self.op(name(node), "info", "broadcast", json!(message)),
            Action::Deliver(message) if reports => self.op(name(node), "info", "deliver", json!(message)),
            Action::Follow { term, leader } if reports => {
                self.op(name(node), "info", "follows", json!({ "term": term, "leader": name(leader) }));
            }
            _ => self.read_line(node, action),
        }
    }

    fn read_line(&mut self, node: usize, action: Action) {
        for matched in self.reader.read(&line(action, self.observation, self.setup)) {
            // A run records claims to lead at once, because faults aim at leaders.
            if matched.key == PatternKey::Leader && self.arrival().ops != Arrival::AFTER_STOP {
                self.op(name(node), "info", "leader", matched.claim());
            }
            self.logs.push(node, 0, self.arrival(), matched);
        }
    }

    fn finish(&mut self) {
        self.now_ns = self.observation.end as u64 * SECOND_NS;
        for node in self.setup.nodes().filter(|node| self.observation.is_correct(*node)) {
            self.logs.end(node, self.arrival(), Ending::Complete);
        }

        let publishers =
            names(self.setup, |node| self.setup.source == EventSource::Adapter && !self.setup.receives(node));
        self.op("nemesis", "ok", "heal", json!({}));
        self.op("nemesis", "ok", "drained", json!({ "senders_only": publishers }));
    }

    fn arrival(&self) -> Arrival {
        let has_stopped = self.now_ns == self.observation.end as u64 * SECOND_NS;
        let ops = if has_stopped { Arrival::AFTER_STOP } else { self.history.len() as u32 };
        Arrival { ops, quote: 0, ns: self.now_ns }
    }

    fn request(&mut self, kind: &str, node: usize, message: usize) {
        self.op(message, kind, "broadcast", json!({ "node": name(node), "message": message }));
    }

    fn op(&mut self, process: impl Into<Value>, kind: &str, f: &str, value: Value) {
        let op = json!({ "index": self.history.len(), "time": self.now_ns, "process": process.into(), "type": kind,
            "f": f, "value": value });
        self.history.push(format!("{op}\n"));
    }
}

fn guarantees(setup: &Setup) -> Guarantees {
    let mut guarantees = Guarantees::default();
    guarantees.messaging.subscriptions = setup.subscriptions;
    guarantees.messaging.redelivery = setup.redelivery;
    if setup.source == EventSource::Adapter {
        return guarantees;
    }

    for (key, _) in patterns(setup) {
        let nodes = names(setup, |node| match key {
            PatternKey::Broadcast => setup.sends(node),
            PatternKey::Deliver => setup.receives(node),
            _ => true,
        });
        guarantees.logs.insert(key.name().to_owned(), nodes);
    }
    guarantees
}

fn options(setup: &Setup) -> Options {
    Options {
        require: Some(setup.promises.iter().map(|name| (*name).to_owned()).collect()),
        fifo_gaps: setup.allows_gaps.then_some(FifoGaps::Allowed),
        ..Options::default()
    }
}

fn patterns(setup: &Setup) -> [(PatternKey, &'static str); 2] {
    match setup.naming {
        _ if setup.is_election() => {
            [(PatternKey::Leader, "won <term>"), (PatternKey::Follows, "following <node> in <term>")]
        }
        MessageNaming::Ids if setup.groups > 1 => {
            [(PatternKey::Broadcast, "sent <id> in <group>"), (PatternKey::Deliver, "got <id> from <*> in <group>")]
        }
        _ if setup.groups > 1 => {
            [(PatternKey::Broadcast, "sent <number> in <group>"), (PatternKey::Deliver, "got <number> from <sender>")]
        }
        MessageNaming::Ids => [(PatternKey::Broadcast, "sent <id>"), (PatternKey::Deliver, "got <id>")],
        _ => [(PatternKey::Broadcast, "sent <number>"), (PatternKey::Deliver, "got <number> from <sender>")],
    }
}

fn line(action: Action, observation: &Observation, setup: &Setup) -> String {
    match action {
        Action::Start => "up".to_owned(),
        Action::Broadcast(message) => {
            format!("sent {} in {}", label(message, observation, setup), setup.group(message))
        }
        Action::Deliver(message) => {
            let sender = name(observation.messages[message].sender);
            format!("got {} from {sender} in {}", label(message, observation, setup), setup.group(message))
        }
        Action::Lead { term } => format!("won {term}"),
        Action::Follow { term, leader } => format!("following {} in {term}", name(leader)),
        Action::Kill | Action::Request(_) | Action::Acknowledge(_) => String::new(),
    }
}

/// The id or the number of a message.
fn label(message: usize, observation: &Observation, setup: &Setup) -> usize {
    let labelled = &observation.messages[message];
    let of_sender = observation.messages[..=message].iter().filter(|other| other.sender == labelled.sender);
    match setup.naming {
        MessageNaming::Ids => message,
        MessageNaming::Numbers => of_sender.count(),
        MessageNaming::NumbersPerIncarnation => {
            of_sender.filter(|other| other.incarnation == labelled.incarnation).count()
        }
    }
}

fn name(node: usize) -> String {
    format!("n{}", node + 1)
}

fn names(setup: &Setup, is_meant: impl Fn(usize) -> bool) -> Vec<String> {
    setup.nodes().filter(|node| is_meant(*node)).map(name).collect()
}
