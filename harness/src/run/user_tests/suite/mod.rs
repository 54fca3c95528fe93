//! Judges a suite (`harness/docs/suites.md`). A suite was not written for faults, so each of its executions is compared
//! with a control that had none.
//!
//! This file follows the servers. `control.rs` has the control, `incidents.rs` decides which crashes are violations,
//! and `cases.rs` which failed cases are.

mod cases;
mod control;
mod incidents;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde_json::{Value, json};

use crate::run::conductor::Conductor;
use crate::store::case_lines::CaseLine;
use crate::testbed::machines::traffic::Exchange;
use cases::ExecutionState;
pub(crate) use control::Control;
pub(in crate::run) use control::REFUSAL;
use incidents::IncidentKind;

/// The share of unsynced data that survives in every other execution, in ppm. The others lose all of it.
const KEEP_PPM: u32 = 500_000;

/// What the executor has seen of a suite.
#[derive(Clone, Debug)]
pub(crate) enum SuiteEvent {
    /// The control of an earlier run.
    Control(Arc<Control>),
    /// The suite has started a server, perhaps in a case that it names.
    Started {
        node: usize,
        process: String,
        pid: i32,
        folder: Option<String>,
        case: Option<String>,
    },
    /// A server runs without a node. The reason with the most `missing` nodes is the one that is reported.
    NoNode {
        why: String,
        missing: usize,
    },
    /// A server that a fault has killed runs again. `is_abandoned`: the suite has removed its files meanwhile.
    Restarted {
        node: usize,
        is_abandoned: bool,
    },
    Listens {
        node: usize,
        pid: i32,
        port: Option<u16>,
    },
    Crashed {
        node: usize,
        status: String,
    },
    /// The suite has sent a fatal signal to a server's main process, or to another one.
    Provoked {
        node: usize,
        is_main: bool,
    },
    /// A server has exited. `is_signalled`: the suite has asked for that.
    Ended {
        node: usize,
        status: String,
        is_signalled: bool,
    },
    /// A kill by the suite has become a power failure, which has changed these files.
    PowerFailed {
        node: usize,
        folder: String,
        files: Vec<Value>,
    },
    /// A power failure has spared a folder, because its server has never synced.
    NeverSynced {
        node: usize,
        folder: String,
    },
    /// Several servers use one data folder at once.
    SharedFolder,
    Case(CaseLine),
}

#[derive(Debug, Default)]
pub(in crate::run) struct Suite {
    control: Option<Arc<Control>>,
    is_control_reused: bool,
    /// The number of executions after the control.
    executions: u64,
    /// The server on each node.
    servers: BTreeMap<usize, Server>,
    /// The number of servers so far. Each begins as a cluster of its own.
    server_count: u64,
    /// The clusters in which a server has claimed to lead. Their numbers are in the history.
    led: BTreeSet<u64>,
    progress: ExecutionState,
}

#[derive(Debug)]
struct Server {
    process: String,
    /// The server's first process, and those that listen.
    pids: BTreeSet<i32>,
    ports: BTreeSet<u16>,
    has_listened: bool,
    case: Option<String>,
    /// Whether an earlier server of this execution had its data folder.
    is_successor: bool,
    folder: Option<String>,
    cluster: u64,
    /// The nodes to whose present servers this one has sent packets.
    peers: BTreeSet<usize>,
    started_ns: u64,
    /// Whether the suite has made the server crash, so that it may log anything.
    is_provoked: bool,
    /// Whether the suite has made one of the server's other processes crash, in the present case.
    has_provoked_child: bool,
    /// What the server has to recover from, and since when, in ns.
    recovery: Option<(RecoveryCause, u64)>,
}

#[derive(Clone, Debug)]
enum RecoveryCause {
    /// A fault has killed the server.
    Fault,
    /// The suite has killed the last server with its folder, and these files have changed.
    PowerFailure(Vec<String>),
}

impl Suite {
    /// Joins the clusters of two servers that have sent each other packets.
    pub fn join_clusters(&mut self, &Exchange { from, to, last_ns, .. }: &Exchange) {
        let Self { servers, led, .. } = self;
        let Some((sender, receiver)) = servers.get(&from).zip(servers.get(&to)) else { return };
        if last_ns < sender.started_ns.max(receiver.started_ns) {
            return;
        }

        let mut clusters = [sender.cluster, receiver.cluster];
        clusters.sort_by_key(|cluster| (!led.contains(cluster), *cluster));
        if receiver.peers.contains(&from) {
            servers
                .values_mut()
                .filter(|server| server.cluster == clusters[1])
                .for_each(|server| server.cluster = clusters[0]);
        }
        servers.entry(from).and_modify(|sender| _ = sender.peers.insert(to));
    }

    /// The name of the cluster of a suite's server.
    pub fn cluster_of_server(&self, node: usize) -> Option<String> {
        self.servers.get(&node).map(|server| format!("cluster {}", server.cluster))
    }

    pub fn note_leading_server(&mut self, node: usize) {
        self.led.extend(self.servers.get(&node).map(|server| server.cluster));
    }

    /// Adds the server of a node to its status.
    pub fn add_server_status(&self, node: usize, status: &mut Value) {
        if let Some(server) = self.servers.get(&node) {
            status["pids"] = json!(server.pids);
            status["ports"] = json!(server.ports);
        }
    }

    /// Records that the suite has asked for a fault.
    pub fn note_request_for_fault(&mut self) {
        self.progress.note_request();
    }

    pub fn asks_for_faults(&self) -> bool {
        self.control.as_ref().is_some_and(|control| control.has_asked)
    }
}

impl Conductor<'_> {
    /// Marks the nodes of a suite as having no server yet, so that no fault hits them. The suite's own machine never
    /// gets one.
    pub(in crate::run) fn vacate_nodes(&mut self) {
        self.nodes.iter_mut().for_each(|node| node.is_vacant = self.layout.has_suite);
    }

    /// How much unsynced data survives if the suite kills a server now, in ppm; `None` if that is a plain kill.
    pub(crate) fn keep_ppm_after_kill(&self) -> Option<u32> {
        let keep_ppm = if self.user_tests.suite.executions % 2 == 1 { 0 } else { KEEP_PPM };
        (self.layout.converts_kills && !self.is_in_control()).then_some(keep_ppm)
    }

    pub(in crate::run) fn handle_suite_event(&mut self, now_ns: u64, event: SuiteEvent) {
        self.set_time(now_ns);
        let suite = &mut self.user_tests.suite;
        match event {
            SuiteEvent::Control(control) => {
                suite.control = Some(control);
                suite.is_control_reused = true;
            }
            SuiteEvent::Started { node, process, pid, folder, case } => {
                self.server_started(node, process, pid, folder, case)
            }
            SuiteEvent::NoNode { why, missing } => {
                suite.progress.missing_nodes = suite.progress.missing_nodes.take().max(Some((missing, why)));
            }
            SuiteEvent::Restarted { node, is_abandoned } => {
                // Many servers don't survive a kill during their first start.
                if let Some(server) = suite.servers.get_mut(&node).filter(|server| server.has_listened) {
                    server.recovery = (!is_abandoned).then_some((RecoveryCause::Fault, now_ns));
                }
            }
            SuiteEvent::Listens { node, pid, port } => {
                if let Some(server) = suite.servers.get_mut(&node) {
                    server.pids.insert(pid);
                    server.ports.extend(port);
                    server.has_listened = true;
                    self.nodes[node].is_vacant = false;
                }
            }
            SuiteEvent::Crashed { node, status } => self.add_incident(node, IncidentKind::Crash(status)),
            SuiteEvent::Provoked { node, is_main } => {
                if let Some(server) = suite.servers.get_mut(&node) {
                    server.is_provoked |= is_main;
                    server.has_provoked_child |= !is_main;
                }
            }
            SuiteEvent::Ended { node, status, is_signalled } => self.server_ended(node, status, is_signalled),
            SuiteEvent::PowerFailed { node, folder, files } => {
                let names = files.iter().filter_map(|file| Some(file["file"].as_str()?.to_owned()));
                suite.progress.killed.insert(folder.clone(), Some(names.collect()));
                self.recorder.node(
                    self.name(node),
                    "server-power-failure",
                    &json!({ "folder": folder, "files": files }),
                );
            }
            SuiteEvent::NeverSynced { node, folder } => {
                suite.progress.killed.insert(folder, None);
                let process = self.layout.role(node).name.clone();
                let process = suite.servers.get(&node).map_or(process, |server| server.process.clone());
                self.note_once(format!(
                    "{process} had never synced its data folder when it was killed, so temblor kept its unsynced data; if \
                     the suite switches syncing off, switch it on"
                ));
            }
            SuiteEvent::SharedFolder => {
                self.note_once("several servers used one data folder at once, so no power failure hit that".to_owned());
            }
            SuiteEvent::Case(case) => self.case_ended(case),
        }
    }

    fn server_started(&mut self, node: usize, process: String, pid: i32, folder: Option<String>, case: Option<String>) {
        let mut value = json!({ "process": process, "pid": pid });
        if let Some(folder) = &folder {
            value["folder"] = folder.as_str().into();
        }
        self.recorder.node(self.name(node), "server-start", &value);

        let suite = &mut self.user_tests.suite;
        let lost = suite.progress.note_start(folder.as_deref());
        suite.server_count += 1;
        suite.servers.values_mut().for_each(|other| _ = other.peers.remove(&node));
        // A member that restarts stays in its cluster. Once all have stopped, the folder may be that of a new one.
        let former = folder.as_ref().and_then(|folder| suite.progress.clusters.get(folder)).copied();
        let cluster = former.filter(|former| suite.servers.values().any(|other| other.cluster == *former));
        let server = Server {
            process,
            pids: BTreeSet::from([pid]),
            ports: BTreeSet::new(),
            has_listened: false,
            case,
            is_successor: former.is_some(),
            folder,
            cluster: cluster.unwrap_or(suite.server_count),
            peers: BTreeSet::new(),
            started_ns: self.now_ns,
            is_provoked: false,
            has_provoked_child: false,
            recovery: lost.map(|files| (RecoveryCause::PowerFailure(files), self.now_ns)),
        };
        suite.servers.insert(node, server);
    }

    fn server_ended(&mut self, node: usize, status: String, is_signalled: bool) {
        let Some(server) = self.user_tests.suite.servers.get(&node) else { return };
        let value = json!({ "process": server.process, "status": status, "by_suite": is_signalled });
        self.recorder.node(self.name(node), "server-exit", &value);
        if !is_signalled {
            self.note_exit_of_server(node, status);
        }

        let Suite { servers, progress, .. } = &mut self.user_tests.suite;
        progress.clusters.extend(servers.remove(&node).and_then(|server| Some((server.folder?, server.cluster))));
        self.nodes[node].is_vacant = true;
        // The next cluster counts its terms anew.
        self.leaders.retain(|_, (_, leader)| *leader != node);
    }

    /// The node that a script means by `port:N` or `pid:N`; `None` for any other name.
    pub(in crate::run) fn node_of_server(&self, name: &str) -> Option<Result<usize, String>> {
        let (kind, number) = name.split_once(':').filter(|(kind, _)| ["port", "pid"].contains(kind))?;
        if !self.layout.has_suite {
            return Some(Err(format!("{name} names a server that a test has started, but temblor starts these")));
        }
        let has_it = |server: &Server| match kind {
            "port" => number.parse().is_ok_and(|port| server.ports.contains(&port)),
            _ => number.parse().is_ok_and(|pid| server.pids.contains(&pid)),
        };

        let servers = &self.user_tests.suite.servers;
        Some(match Vec::from_iter(servers.iter().filter(|(_, server)| has_it(server)))[..] {
            [(node, _)] => Ok(*node),
            [] => {
                let shown = |(node, server): (&usize, &Server)| {
                    format!("{} has pids {:?} and ports {:?}", self.name(*node), server.pids, server.ports)
                };
                let known = Vec::from_iter(servers.iter().map(shown)).join("; ");
                Err(format!("no server has {kind} {number} ({})", if known.is_empty() { "none runs" } else { &known }))
            }
            _ => Err(format!("several servers have {kind} {number}; name one by its pid")),
        })
    }

    fn note_once(&mut self, note: String) {
        if !self.report.notes.contains(&note) {
            self.report.notes.push(note);
        }
    }
}
