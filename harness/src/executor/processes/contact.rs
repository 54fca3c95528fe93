//! Tells the conductor what tests use.

use std::fs;
use std::os::unix::fs::FileTypeExt as _;
use std::path::Path;

use super::ProcessExecutor;
use super::network::Network;
use crate::run::inputs::Input;

impl ProcessExecutor<'_> {
    /// Reports the packets since the last time.
    pub(super) fn read_traffic(&mut self) {
        if let (Network::Packets(network), true) =
            (&self.network, self.conductor.follows_contact() || self.conductor.follows_bursts())
        {
            let exchanges = network.exchanges();
            if !exchanges.is_empty() {
                self.apply(Input::Traffic(exchanges));
            }
        }
    }

    /// Reports whether a server has a Unix socket that is meant for clients on other machines: it lies outside the nodes' own
    /// folders, or the server has no TCP port.
    pub(super) fn look_for_shared_socket(&mut self) {
        let nodes = std::path::absolute(self.setup.folder.file("nodes")).unwrap_or_default();
        let shares = |pid: i32| {
            let table = |name: &str| fs::read_to_string(format!("/proc/{pid}/net/{name}")).unwrap_or_default();
            // The state 0A is LISTEN, and only this machine reaches an address that ends in 7F.
            let is_open = |line: &str| line.contains(":0000 0A ") && !line.contains("7F:");
            let has_port = || (table("tcp") + &table("tcp6")).lines().any(is_open);
            table("unix").lines().filter_map(|line| Some(Path::new(&line[line.find(" /")? + 1..]))).any(|path| {
                let is_visible = path.metadata().is_ok_and(|facts| facts.file_type().is_socket());
                is_visible
                    && !path.starts_with("/run")
                    && !path.starts_with("/var/run")
                    && (!path.starts_with(&nodes) || !has_port())
            })
        };
        if self.conductor.follows_contact()
            && self
                .node_handles
                .iter()
                .filter(|node_handle| node_handle.life.is_some())
                .any(|node_handle| node_handle.pid.is_some_and(shares))
        {
            self.apply(Input::SharedSocket);
        }
    }
}
