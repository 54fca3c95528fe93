//! A node: Raft's leader election over stdin and stdout, without a log.
//!
//! A node with no leader starts a new term, and becomes leader if a majority votes
//! for it. Each node votes once per term, so a term has at most one leader.
//! Ongaro and Ousterhout 2014, section 5.2.
//!
//! ```text
//! cargo build
//! temblor run election --bin target/debug/node --nemesis kill,partition
//! ```

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::hash::{BuildHasher, RandomState};
use std::io::{self, BufRead, ErrorKind};
use std::path::PathBuf;
use std::sync::mpsc::{channel, RecvTimeoutError};
use std::time::{Duration, Instant};

use serde_json::{json, Value};

/// The time between a leader's heartbeats.
const HEARTBEAT: Duration = Duration::from_millis(50);
/// A node's election timeout is one to two times this long.
const TIMEOUT_MS: u64 = 250;
const REPORTS: [&str; 5] = ["term", "vote", "leader", "follows", "steps-down"];

/// The state of this node.
struct Node {
    me: String,
    nodes: Vec<String>,
    /// The events that temblor wants to see.
    watched: Vec<String>,
    /// The current term, and this node's vote in it. Both are on disk.
    term: u64,
    voted_for: Option<String>,
    /// The leader of this term, and the votes for this node in it.
    leader: Option<String>,
    votes: BTreeSet<String>,
    deadline: Instant,
}

impl Node {
    fn start(init: &Value) -> Self {
        let body = &init["body"];
        let (term, voted_for) = match fs::read(folder().join("state.json")) {
            Err(error) if error.kind() == ErrorKind::NotFound => (0, None),
            read => serde_json::from_slice(&read.expect("the state can be read")).expect("the state is whole"),
        };
        let node = Self {
            me: body["node_id"].as_str().unwrap_or_default().to_owned(),
            nodes: strings(&body["node_ids"]).collect(),
            watched: strings(&body["observe"]).filter(|what| REPORTS.contains(&what.as_str())).collect(),
            term,
            voted_for,
            leader: None,
            votes: BTreeSet::new(),
            deadline: election_deadline(),
        };
        node.reply(init, json!({ "type": "init_ok", "observe": node.watched }));
        node.report(json!({ "type": "term" }));
        node
    }

    fn handle(&mut self, line: &Value) {
        let src = line["src"].as_str().unwrap_or_default();
        match (line["body"]["type"].as_str().unwrap_or_default(), line["body"]["term"].as_u64()) {
            (kind, Some(term)) => self.receive(src, kind, term),
            ("topology", _) => self.reply(line, json!({ "type": "topology_ok" })),
            _ => self.reply(line, json!({ "type": "error", "code": 10, "text": "this node only elects" })),
        }
    }

    fn receive(&mut self, peer: &str, kind: &str, term: u64) {
        if term > self.term {
            self.enter(term);
        }
        match kind {
            _ if term < self.term => self.send(peer, "newer_term"),
            "request_vote" if self.voted_for.is_none() || self.voted_for.as_deref() == Some(peer) => {
                self.vote(peer.to_owned());
                self.send(peer, "grant_vote");
            }
            "grant_vote" => self.count_vote(peer.to_owned()),
            "heartbeat" => {
                if self.leader.is_none() {
                    self.leader = Some(peer.to_owned());
                    self.report(json!({ "type": "follows", "leader": peer }));
                }
                self.deadline = election_deadline();
            }
            _ => {}
        }
    }

    fn on_deadline(&mut self) {
        if self.leads() {
            self.send_to_all("heartbeat");
            self.deadline = Instant::now() + HEARTBEAT;
        } else {
            self.enter(self.term + 1);
            self.vote(self.me.clone());
            self.send_to_all("request_vote");
            self.count_vote(self.me.clone());
        }
    }

    fn enter(&mut self, term: u64) {
        if self.leads() {
            self.report(json!({ "type": "steps-down" }));
            self.deadline = election_deadline();
        }
        (self.term, self.voted_for, self.leader) = (term, None, None);
        self.votes.clear();
        self.save().expect("the state can be saved");
        self.report(json!({ "type": "term" }));
    }

    fn vote(&mut self, candidate: String) {
        self.voted_for = Some(candidate);
        self.save().expect("the state can be saved");
        self.report(json!({ "type": "vote", "for": self.voted_for }));
        self.deadline = election_deadline();
    }

    fn count_vote(&mut self, voter: String) {
        // A set, because links may duplicate a vote.
        self.votes.insert(voter);
        let quorum = self.nodes.len() / 2 + 1;
        if self.leader.is_none() && self.votes.len() >= quorum {
            self.leader = Some(self.me.clone());
            self.report(json!({ "type": "leader" }));
            self.deadline = Instant::now();
        }
    }

    fn leads(&self) -> bool {
        self.leader.as_ref() == Some(&self.me)
    }

    /// Makes term and vote durable. A crash leaves either the old file or the new one.
    fn save(&self) -> io::Result<()> {
        let new = folder().join("state.new");
        fs::write(&new, json!([self.term, self.voted_for]).to_string())?;
        File::open(&new)?.sync_all()?;
        fs::rename(new, folder().join("state.json"))?;
        File::open(folder())?.sync_all()
    }

    fn report(&self, mut body: Value) {
        if self.watched.iter().any(|what| body["type"] == *what) {
            body["term"] = self.term.into();
            self.write("observer", body);
        }
    }

    fn send_to_all(&self, kind: &str) {
        self.nodes.iter().filter(|node| **node != self.me).for_each(|peer| self.send(peer, kind));
    }

    fn send(&self, peer: &str, kind: &str) {
        self.write(peer, json!({ "type": kind, "term": self.term }));
    }

    fn reply(&self, request: &Value, mut body: Value) {
        body["in_reply_to"] = request["body"]["msg_id"].clone();
        self.write(request["src"].as_str().unwrap_or_default(), body);
    }

    fn write(&self, dest: &str, body: Value) {
        println!("{}", json!({ "src": self.me, "dest": dest, "body": body }));
    }
}

/// The timeout is random, so that candidates rarely split the vote.
fn election_deadline() -> Instant {
    Instant::now() + Duration::from_millis(TIMEOUT_MS + RandomState::new().hash_one(0) % TIMEOUT_MS)
}

fn folder() -> PathBuf {
    std::env::var_os("TEMBLOR_DATA_DIR").expect("temblor names a data directory").into()
}

fn strings(list: &Value) -> impl Iterator<Item = String> + '_ {
    list.as_array().into_iter().flatten().filter_map(Value::as_str).map(str::to_owned)
}

fn main() {
    let (lines, inbox) = channel();
    std::thread::spawn(move || {
        for line in io::stdin().lock().lines().map_while(Result::ok) {
            let line: Value = serde_json::from_str(&line).expect("a line is an envelope");
            lines.send(line).expect("the node listens");
        }
    });
    let Ok(init) = inbox.recv() else { return };
    let mut node = Node::start(&init);
    loop {
        match inbox.recv_timeout(node.deadline.saturating_duration_since(Instant::now())) {
            Ok(line) => node.handle(&line),
            Err(RecvTimeoutError::Timeout) => {}
            // The run is over.
            Err(RecvTimeoutError::Disconnected) => return,
        }
        if Instant::now() >= node.deadline {
            node.on_deadline();
        }
    }
}
