//! The cluster of `lockstep`: real processes with a virtual clock (node/PROTOCOL.md).
//!
//! A process gets one line, and the controller waits for its `idle`; meanwhile no other process runs. It runs on the
//! controller's core, because a round trip over a pipe takes 8 us there and twenty times as long across cores. A
//! process is killed if it writes outside an answer, never ends an answer, or closes its output. Each case has its own
//! message.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::rc::Rc;
use std::time::Duration;

use serde_json::{Value, json};
use temblor_node::journal::Files;
use temblor_workloads::plan::Plan;

use super::answer::{self, AnswerLine};
use super::cluster::{Cluster, Emitted, NodeExit, NodeInput, PeerFrame, Reaction};
use super::one_core::OneCore;
use super::process::{INIT_TIMEOUT, LockstepProcess};
use crate::host::containment::end_with_parent;
use crate::host::text::clipped;
use crate::run::commands::{Incarnation, OutgoingRequest};
use crate::run::envelope::{OBSERVE, topology};
use crate::store::logs::last_lines;
use crate::systems::launch::Launch;
use crate::testbed::disk::directory::Directory;
use crate::testbed::disk::faults::Disk;

/// How much to show of the input at which a node failed, in columns.
const INPUT_WIDTH: usize = 300;
/// How many lines to show from the log of a node that failed.
const LOG_LINES: usize = 5;
/// The look-ahead in `init`, in ns.
const LOOKAHEAD_NS: u64 = 1_000_000;
/// The environment of a node, except for its data directory.
const ENVIRONMENT: &[(&str, &str)] =
    &[("PATH", "/usr/local/bin:/usr/bin:/bin"), ("LC_ALL", "C.UTF-8"), ("TZ", "UTC"), ("PYTHONHASHSEED", "0")];

/// Nodes as processes.
pub struct Lockstep {
    /// How to start a node's program.
    launch: Launch,
    names: Vec<String>,
    /// The `topology` message, if the workload needs one.
    topology: Option<Value>,
    folder: PathBuf,
    /// The process of each node; `None` while it is down.
    processes: Vec<Option<LockstepProcess>>,
    /// The kinds of events that each node offered to report in its reply to `init`.
    offers: Vec<Vec<String>>,
    init_timeout: Duration,
    /// Keeps this thread and the nodes on one core, until it is dropped.
    _core: OneCore,
}

/// The body of a frame, as unparsed JSON.
pub(super) type RawBody = Rc<[u8]>;

impl Lockstep {
    /// The nodes of this plan, whose logs and data go to `folder`; none has started yet.
    pub fn new(launch: Launch, plan: &Plan, folder: PathBuf) -> Self {
        let names = plan.nodes.clone();
        let topology = topology(plan);
        let processes = names.iter().map(|_| None).collect();
        let offers = vec![Vec::new(); names.len()];
        Self { launch, names, topology, folder, processes, offers, init_timeout: INIT_TIMEOUT, _core: OneCore::take() }
    }

    /// Sets the time that each node gets to answer `init`.
    #[must_use]
    pub(crate) fn with_init_timeout(self, init_timeout: Duration) -> Self {
        Self { init_timeout, ..self }
    }

    fn spawn(&self, node: usize) -> io::Result<LockstepProcess> {
        let name = &self.names[node];
        let data = self.folder.join(name);
        fs::create_dir_all(&data)?;
        let mut command = Command::new(&self.launch.program);
        command.args(&self.launch.arguments).env_clear().envs(ENVIRONMENT.iter().copied());
        command.envs(&self.launch.environment).env("TEMBLOR_DATA_DIR", &data).process_group(0);
        command.stdin(Stdio::piped()).stdout(Stdio::piped());
        command.stderr(File::options().append(true).create(true).open(self.log(node))?);
        end_with_parent(&mut command);
        LockstepProcess::spawn(command, self.init_timeout)
    }

    fn directory(&self, node: usize) -> Directory {
        Directory::new(&self.folder.join(&self.names[node]))
    }

    fn log(&self, node: usize) -> PathBuf {
        self.folder.join(format!("{}.stderr", self.names[node]))
    }

    /// Passes the next input to a process, and reads the answer. `rest` is the part of the line after the input's
    /// number.
    fn exchange(&mut self, node: usize, now_ns: u64, src: &str, rest: &[u8]) -> Reaction<RawBody> {
        let Some(process) = &mut self.processes[node] else { return Reaction::silence(None) };
        let name = &self.names[node];
        let asked = process.ask(|line, input| {
            write!(line, "{{\"src\":\"{src}\",\"dest\":\"{name}\",\"now\":{now_ns},\"input\":{input}")
                .expect("writing to memory does not fail");
            line.extend_from_slice(rest);
            line.push(b'}');
        });
        Reaction { end: asked.err(), ..parse_answer(node, &self.names, process.answer()) }
    }
}

impl Cluster for Lockstep {
    type Body = RawBody;

    fn text(body: &RawBody) -> &[u8] {
        body
    }

    fn start(&mut self, node: usize, incarnation: Incarnation, now_ns: u64) -> Reaction<RawBody> {
        match self.spawn(node) {
            Ok(process) => self.processes[node] = Some(process),
            Err(error) => return Reaction::silence(Some(NodeExit::NotStarted(format!("{}: {error}", self.launch)))),
        }

        let init = json!({
            "type": "init", "msg_id": 1, "node_id": self.names[node], "node_ids": self.names,
            "incarnation": incarnation.number, "seed": incarnation.seed, "observe": OBSERVE,
            "clock": "virtual", "lookahead": LOOKAHEAD_NS,
        });
        let mut answer = self.exchange(node, now_ns, "c0", format!(",\"body\":{init}").as_bytes());
        let observe = self.processes[node].as_ref().map(LockstepProcess::observe).unwrap_or_default();
        let is_maelstrom_style = observe.is_empty() && answer.end.is_none();
        self.offers[node] = observe.to_vec();

        // A node that offers to report no events also gets Maelstrom's `topology`, as part of the same step.
        if is_maelstrom_style && let Some(topology) = self.topology.clone() {
            let topology_answer = self.exchange(node, now_ns, "c0", format!(",\"body\":{topology}").as_bytes());
            answer.said.extend(topology_answer.said);
            answer.wake = topology_answer.wake;
            answer.end = topology_answer.end;
        }
        answer
    }

    fn input(&mut self, node: usize, now_ns: u64, input: NodeInput<RawBody>) -> Reaction<RawBody> {
        match input {
            NodeInput::Request(request) => {
                self.input(node, now_ns, NodeInput::RequestWithBody(request, request.asked.body(request.msg_id)))
            }
            NodeInput::RequestWithBody(OutgoingRequest { client, .. }, body) => {
                let body = format!(",\"body\":{body}");
                self.exchange(node, now_ns, &format!("c{client}"), body.as_bytes())
            }
            NodeInput::Frame(PeerFrame { from, key, body, .. }) => {
                let rest = [b",\"key\":\"", key.as_bytes(), b"\",\"body\":", &body].concat();
                let src = self.names[from].clone();
                self.exchange(node, now_ns, &src, &rest)
            }
            NodeInput::Served(service, body) => {
                self.exchange(node, now_ns, service, format!(",\"body\":{body}").as_bytes())
            }
            NodeInput::Wake => self.exchange(node, now_ns, "c0", br#","body":{"type":"wake"}"#),
        }
    }

    fn kill(&mut self, node: usize) {
        self.processes[node] = None;
    }

    fn files(&self, node: usize) -> io::Result<Files> {
        self.directory(node).contents()
    }

    fn reports_syncs(&self, node: usize) -> bool {
        self.offers[node].iter().any(|f| f == "synced")
    }

    fn offers(&self, node: usize) -> &[String] {
        &self.offers[node]
    }

    fn disk(&mut self, node: usize) -> Box<dyn Disk + '_> {
        Box::new(self.directory(node))
    }

    fn replace(&mut self, node: usize, file: &str, bytes: &[u8]) -> io::Result<()> {
        self.directory(node).replace(file, bytes)
    }

    /// The node's command, the input at which it failed, and the end of its log.
    fn records(&self, node: usize) -> Vec<String> {
        let name = &self.names[node];
        let mut records = vec![format!("{name}'s command was: {}", self.launch)];
        let line = self.processes[node].as_ref().map(|process| String::from_utf8_lossy(process.line()));
        records.extend(line.map(|line| format!("{name}'s input was: {}", clipped(line.trim_end(), INPUT_WIDTH))));
        let log = last_lines(&self.log(node), LOG_LINES);
        if log.is_empty() {
            records.push(format!("{name} wrote nothing to stderr"));
        }
        records.extend(log.iter().map(|line| format!("{name} stderr: {line}")));
        records
    }
}

/// Parses a node's answer.
fn parse_answer(node: usize, names: &[String], bytes: &[u8]) -> Reaction<RawBody> {
    let mut answer = Reaction::silence(None);
    for line in bytes.split_inclusive(|byte| *byte == b'\n') {
        match answer::read(line, names) {
            AnswerLine::Idle { wake, .. } => answer.wake = wake,
            AnswerLine::Frame { to, key, body } => {
                let frame = PeerFrame { from: node, to, key: key.into(), body: body.into(), bytes: line.len() };
                answer.said.push(Emitted::Frame(frame));
            }
            AnswerLine::NodeOutput(said) => answer.said.push(Emitted::Said(said)),
            AnswerLine::Call(service, body) => answer.said.push(Emitted::Call(service, body)),
            // `LockstepProcess` has already handled these lines.
            AnswerLine::Init(_) | AnswerLine::InvalidIdle(_) => {}
        }
    }
    answer
}
