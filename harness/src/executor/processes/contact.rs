//! Reports how the user's tests reach the servers: by packets, or through a Unix socket.
//!
//! A passing test says little about a fault unless it was in contact with the system. The conductor infers contact from
//! packets, so it must also know when tests can bypass the network.
//!
//! The `read_*` methods are called at each poll of the logs, and take their data from the executor's `network`.
//! `detect_shared_socket` runs once, before the first test, and looks into `/proc`.

use std::fs;
use std::os::unix::fs::FileTypeExt as _;
use std::path::Path;

use super::ProcessExecutor;
use super::network::Network;
use crate::run::inputs::Input;

impl ProcessExecutor<'_> {
    /// Reports the packets since the last call, if the conductor needs them: because tests run during faults, or
    /// because it times faults by bursts of packets.
    pub(super) fn read_traffic(&mut self) {
        let Network::Packets(network) = &self.network else { return };
        if !self.conductor.run().watches_test_traffic()
            && !self.conductor.tracks_bursts()
            && self.real_with_suite().is_none()
        {
            return;
        }

        let exchanges = network.exchanges();
        if !exchanges.is_empty() {
            self.report(Input::Traffic(exchanges));
        }
    }

    /// Reports the connections that the nodes of a real system have opened or resumed since the last call.
    pub(super) fn read_connections(&mut self) {
        if let Network::Packets(network) = &self.network
            && let Some(report) = network.report_connections()
        {
            self.report(Input::Connections(report));
        }
    }

    /// Reports whether a running server has a Unix socket that is meant for clients on other nodes.
    pub(super) fn detect_shared_socket(&mut self) {
        let tests_run_during_faults = self.conductor.run().watches_test_traffic();
        if !tests_run_during_faults {
            return;
        }

        let nodes_folder = std::path::absolute(self.setup.folder.file("nodes")).unwrap_or_default();
        let running = self.node_handles.iter().filter(|handle| handle.process.is_some());
        if running.filter_map(|handle| handle.pid).any(|pid| has_shared_socket(pid, &nodes_folder)) {
            self.report(Input::SharedSocket);
        }
    }
}

/// Whether the network namespace of `pid` has a Unix socket for other nodes. A socket in the nodes' own folders only
/// counts if the server has no TCP port.
fn has_shared_socket(pid: i32, nodes_folder: &Path) -> bool {
    for line in socket_table(pid, "unix").lines() {
        // Only sockets with a path count. Those under /run belong to the system's own services.
        let Some(space) = line.find(" /") else { continue };
        let path = Path::new(&line[space + 1..]);
        let is_visible = path.metadata().is_ok_and(|metadata| metadata.file_type().is_socket());
        if !is_visible || path.starts_with("/run") || path.starts_with("/var/run") {
            continue;
        }
        if !path.starts_with(nodes_folder) || !has_tcp_port(pid) {
            return true;
        }
    }
    false
}

/// Whether the network namespace of `pid` listens on a TCP port that other nodes can reach.
fn has_tcp_port(pid: i32) -> bool {
    let sockets = socket_table(pid, "tcp") + &socket_table(pid, "tcp6");
    // The state 0A is LISTEN. Addresses are little-endian, so one that ends in 7F is on loopback.
    sockets.lines().any(|line| line.contains(":0000 0A ") && !line.contains("7F:"))
}

/// The kernel's table of sockets, one per line. A `unix` line ends with the path, if any. A `tcp` line begins with the
/// local address, remote address and state: `0: 0100007F:1F90 00000000:0000 0A`.
fn socket_table(pid: i32, protocol: &str) -> String {
    fs::read_to_string(format!("/proc/{pid}/net/{protocol}")).unwrap_or_default()
}
