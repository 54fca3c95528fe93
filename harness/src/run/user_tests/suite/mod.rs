//! Judges a suite (`harness/docs/suites.md`). A suite was not written for faults, so each of its executions is compared
//! with a control that had none.
//!
//! This file follows the servers. `control.rs` has the control, `incidents.rs` decides which crashes are violations,
//! and `cases.rs` which failed cases are.
//!
//! The executor's reports arrive at `handle_event`. A suite may start many clusters, each with its own elections.
//! Servers belong to one cluster once they have exchanged packets.

mod cases;
mod control;
mod incidents;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde_json::{Value, json};
use temblor_checkers::status::ProcessStatus;

use crate::run::nemesis::Nemesis;
use crate::run::nodes::Nodes;
use crate::run::outputs::Outputs;
use crate::run::state::Run;
use crate::store::case_lines::CaseLine;
use crate::testbed::machines::traffic::Exchange;
use cases::ExecutionState;
use incidents::IncidentKind;

pub(crate) use control::Control;
pub(in crate::run) use control::REFUSAL;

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
        status: ProcessStatus,
    },
    /// The suite has sent a fatal signal to a server's main process, or to another one.
    Provoked {
        node: usize,
        is_main: bool,
    },
    /// A server has exited. `is_signalled`: the suite has asked for that.
    Ended {
        node: usize,
        status: ProcessStatus,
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

/// What the conductor knows about a suite.
#[derive(Debug, Default)]
pub(in crate::run) struct Suite {
    /// The result of the execution without faults, once it is known.
    pub control: Option<Arc<Control>>,
    /// Whether the control comes from an earlier run.
    pub is_control_reused: bool,
    /// The number of executions after the control.
    executions: u64,
    /// The server on each node.
    servers: BTreeMap<usize, Server>,
    /// The number of servers so far. Each begins as a cluster of its own.
    server_count: u64,
    /// The clusters in which a server has claimed to lead. Their numbers are in the history.
    clusters_with_leader: BTreeSet<u64>,
    /// The state of the execution that is under way.
    current: ExecutionState,
}

/// A server that the suite has started.
#[derive(Debug)]
struct Server {
    process: String,
    /// The server's first process, and those that listen.
    pids: BTreeSet<i32>,
    /// The ports on which the server listens.
    ports: BTreeSet<u16>,
    /// Whether the server has ever opened a port.
    has_listened: bool,
    /// The case that has started the server, if the runner names it.
    case: Option<String>,
    /// Whether an earlier server of this execution had its data folder.
    reuses_folder: bool,
    folder: Option<String>,
    /// The number of the server's cluster.
    cluster: u64,
    /// The nodes to whose present servers this one has sent packets.
    peers: BTreeSet<usize>,
    started_ns: u64,
    /// Whether the suite has made the server crash, so that it may log anything.
    is_crashed_by_suite: bool,
    /// Whether the suite has made one of the server's other processes crash, in the present case.
    has_child_crashed_by_suite: bool,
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
    pub(crate) fn join_clusters(&mut self, &Exchange { from, to, last_ns, .. }: &Exchange) {
        let Self { servers, clusters_with_leader, .. } = self;
        let Some((sender, receiver)) = servers.get(&from).zip(servers.get(&to)) else { return };
        if last_ns < sender.started_ns.max(receiver.started_ns) {
            return;
        }

        // Once packets have gone both ways, merge the second cluster into the first. One that has had a leader keeps
        // its number, which is already in the history.
        let mut clusters = [sender.cluster, receiver.cluster];
        clusters.sort_by_key(|cluster| (!clusters_with_leader.contains(cluster), *cluster));
        if receiver.peers.contains(&from) {
            servers
                .values_mut()
                .filter(|server| server.cluster == clusters[1])
                .for_each(|server| server.cluster = clusters[0]);
        }
        servers.entry(from).and_modify(|sender| _ = sender.peers.insert(to));
    }

    pub(crate) fn has_server(&self, node: usize) -> bool {
        self.servers.contains_key(&node)
    }

    /// Takes the reason why the control ends the run, if it does, and whether that is a mistake in the set-up.
    pub(crate) fn take_control_failure(&mut self) -> Option<(String, bool)> {
        self.current.control_failure.take()
    }

    /// The name of the cluster of a suite's server.
    pub(crate) fn cluster_of_server(&self, node: usize) -> Option<String> {
        self.servers.get(&node).map(|server| format!("cluster {}", server.cluster))
    }

    pub(crate) fn note_leading_server(&mut self, node: usize) {
        self.clusters_with_leader.extend(self.servers.get(&node).map(|server| server.cluster));
    }

    /// Adds the server of a node to its status.
    pub(crate) fn add_server_status(&self, node: usize, status: &mut Value) {
        if let Some(server) = self.servers.get(&node) {
            status["pids"] = json!(server.pids);
            status["ports"] = json!(server.ports);
        }
    }

    /// Records that the suite has asked for a fault.
    pub(crate) fn note_request_for_fault(&mut self) {
        self.current.note_request();
    }

    pub(crate) fn asks_for_faults(&self) -> bool {
        self.control.as_ref().is_some_and(|control| control.has_requested_fault)
    }

    /// How much unsynced data survives if the suite kills a server now, in ppm; `None` if that is a plain kill.
    pub(crate) fn keep_ppm_after_kill(&self, run: &Run<'_>) -> Option<u32> {
        let keep_ppm = if self.executions % 2 == 1 { 0 } else { KEEP_PPM };
        (run.layout.converts_kills && !self.is_control_pending(run)).then_some(keep_ppm)
    }

    /// Updates the suite's state for something that the executor has seen.
    pub(crate) fn handle_event(
        &mut self,
        event: SuiteEvent,
        run: &Run<'_>,
        nodes: &mut Nodes,
        nemesis: &Nemesis,
        out: &mut Outputs,
    ) {
        match event {
            SuiteEvent::Control(control) => {
                self.control = Some(control);
                self.is_control_reused = true;
            }
            SuiteEvent::Started { node, process, pid, folder, case } => {
                let mut value = json!({ "process": process, "pid": pid });
                if let Some(folder) = &folder {
                    value["folder"] = folder.as_str().into();
                }
                out.recorder.node(run.name(node), "server-start", &value);
                self.add_server(node, process, pid, folder, case, run);
            }
            SuiteEvent::NoNode { why, missing } => {
                self.current.missing_nodes = self.current.missing_nodes.take().max(Some((missing, why)));
            }
            SuiteEvent::Restarted { node, is_abandoned } => {
                // Many servers don't survive a kill during their first start.
                if let Some(server) = self.servers.get_mut(&node).filter(|server| server.has_listened) {
                    server.recovery = (!is_abandoned).then_some((RecoveryCause::Fault, run.now_ns));
                }
            }

            // Faults may hit a node once its server listens.
            SuiteEvent::Listens { node, pid, port } => {
                if let Some(server) = self.servers.get_mut(&node) {
                    server.pids.insert(pid);
                    server.ports.extend(port);
                    server.has_listened = true;
                    nodes[node].lacks_server = false;
                }
            }
            SuiteEvent::Crashed { node, status } => {
                self.add_incident(node, IncidentKind::Crash(status), run, nodes, nemesis, out)
            }
            SuiteEvent::Provoked { node, is_main } => {
                if let Some(server) = self.servers.get_mut(&node) {
                    server.is_crashed_by_suite |= is_main;
                    server.has_child_crashed_by_suite |= !is_main;
                }
            }
            SuiteEvent::Ended { node, status, is_signalled } => {
                let Some(server) = self.servers.get(&node) else { return };
                let value =
                    json!({ "process": server.process, "status": status.to_string(), "by_suite": is_signalled });
                out.recorder.node(run.name(node), "server-exit", &value);
                if !is_signalled {
                    self.note_exit_of_server(node, status, run, nodes, nemesis, out);
                }
                self.remove_server(node, nodes);
            }
            // Remember the lost files for the next server that starts on this folder.
            SuiteEvent::PowerFailed { node, folder, files } => {
                let names = files.iter().filter_map(|file| Some(file["file"].as_str()?.to_owned()));
                self.current.lost_files_by_folder.insert(folder.clone(), Some(names.collect()));
                out.recorder.node(run.name(node), "server-power-failure", &json!({ "folder": folder, "files": files }));
            }
            SuiteEvent::NeverSynced { node, folder } => {
                self.current.lost_files_by_folder.insert(folder, None);
                let process = run.layout.role(node).name.clone();
                let process = self.servers.get(&node).map_or(process, |server| server.process.clone());
                out.note_once(format!(
                    "{process} had never synced its data folder when it was killed, so temblor kept its unsynced data; if \
                     the suite switches syncing off, switch it on"
                ));
            }
            SuiteEvent::SharedFolder => {
                out.note_once("several servers used one data folder at once, so no power failure hit that".to_owned());
            }
            SuiteEvent::Case(case) => self.handle_case_end(case, run, nodes, nemesis, out),
        }
    }

    /// Adds a new server, and finds its cluster and the files that its folder has lost.
    fn add_server(
        &mut self,
        node: usize,
        process: String,
        pid: i32,
        folder: Option<String>,
        case: Option<String>,
        run: &Run<'_>,
    ) {
        let lost = self.current.note_start(folder.as_deref());
        self.server_count += 1;
        self.servers.values_mut().for_each(|other| _ = other.peers.remove(&node));
        // A member that restarts stays in its cluster. Once all have stopped, the folder may be that of a new one.
        let former_cluster = folder.as_ref().and_then(|folder| self.current.cluster_by_folder.get(folder)).copied();
        let cluster =
            former_cluster.filter(|former_cluster| self.servers.values().any(|other| other.cluster == *former_cluster));
        let server = Server {
            process,
            pids: BTreeSet::from([pid]),
            ports: BTreeSet::new(),
            has_listened: false,
            case,
            reuses_folder: former_cluster.is_some(),
            folder,
            cluster: cluster.unwrap_or(self.server_count),
            peers: BTreeSet::new(),
            started_ns: run.now_ns,
            is_crashed_by_suite: false,
            has_child_crashed_by_suite: false,
            recovery: lost.map(|files| (RecoveryCause::PowerFailure(files), run.now_ns)),
        };
        self.servers.insert(node, server);
    }

    /// Removes a server that has exited, and frees its node.
    fn remove_server(&mut self, node: usize, nodes: &mut Nodes) {
        let Suite { servers, current, .. } = self;
        current
            .cluster_by_folder
            .extend(servers.remove(&node).and_then(|server| Some((server.folder?, server.cluster))));
        nodes[node].lacks_server = true;
        // The next cluster counts its terms anew.
        nodes.leaders.retain(|_, (_, leader)| *leader != node);
    }

    /// The node that a script means by `port:N` or `pid:N`; `None` for any other name.
    pub(crate) fn node_of_server(&self, name: &str, run: &Run<'_>) -> Option<Result<usize, String>> {
        let (kind, number) = name.split_once(':').filter(|(kind, _)| ["port", "pid"].contains(kind))?;
        if !run.layout.has_suite {
            return Some(Err(format!("{name} names a server that a test has started, but temblor starts these")));
        }
        let is_named = |server: &Server| match kind {
            "port" => number.parse().is_ok_and(|port| server.ports.contains(&port)),
            _ => number.parse().is_ok_and(|pid| server.pids.contains(&pid)),
        };

        let servers = &self.servers;
        Some(match Vec::from_iter(servers.iter().filter(|(_, server)| is_named(server)))[..] {
            [(node, _)] => Ok(*node),
            [] => {
                let shown = |(node, server): (&usize, &Server)| {
                    format!("{} has pids {:?} and ports {:?}", run.name(*node), server.pids, server.ports)
                };
                let known = Vec::from_iter(servers.iter().map(shown)).join("; ");
                Err(format!("no server has {kind} {number} ({})", if known.is_empty() { "none runs" } else { &known }))
            }
            _ => Err(format!("several servers have {kind} {number}; name one by its pid")),
        })
    }
}
