//! Checks the result of a launcher once it is done, and writes the notes about it at the end of the run.
//!
//! `run_launcher` calls `end_launch` on success and `explain_missing` on failure, and teardown calls `end_launcher`.
//! They use the [`Launch`] that is under way, and the executor's `launched`, which outlasts it.

use std::collections::BTreeMap;

use anyhow::{Result, bail};
use temblor_checkers::status::ProcessStatus;

use super::Launch;
use crate::executor::processes::ProcessExecutor;
use crate::host::size::shown;
use crate::host::text::counted;
use crate::testbed::launcher::Workspace;
use crate::testbed::machines::sockets::{OpenSocket, open_sockets};

impl ProcessExecutor<'_> {
    /// The rest of the sentence about a launcher that has failed. A server that has exited gets notes with its log.
    pub(super) fn explain_missing(&mut self, launch: &Launch<'_>) -> String {
        let names = &self.setup.plan.nodes;
        if let Some((node, status)) = launch.assignments.first_unforced_exit() {
            self.misbehaviours.push((node, format!("exited by itself ({status})")));
            return format!(", and the server of {} had exited ({status})", names[node]);
        }
        launch.assignments.explain_vacancies(names).map_or(String::new(), |why| format!(", and {why}"))
    }

    /// Checks what the launcher has done, and stops listening to it.
    pub(super) fn end_launch(&mut self, launch: &Launch<'_>) -> Result<()> {
        let names = &self.setup.plan.nodes;
        let servers = Vec::from_iter(self.launched.servers.iter().map(|(node, server)| (&*names[*node], server)));
        if let Some(removed) = launch.real.unmatched_removal(&servers) {
            bail!("`on-restart` removes `{removed}`, but the launcher gave no server that argument");
        }

        self.check_ports(launch)?;

        // From now on each start of a server is a restart, and what is written to the workspace comes from the run.
        let launched = &mut self.launched;
        launched.servers.values_mut().for_each(|server| server.has_run = true);
        launched.written = launched.workspace.as_ref().map(Workspace::written).unwrap_or_default();
        launched.process.iter_mut().for_each(|process| process.finish(launch.progress.stand_ins()));
        Ok(())
    }

    /// Checks that no server has the port of another node. That node's adapter would talk to it across the network.
    fn check_ports(&self, launch: &Launch<'_>) -> Result<()> {
        let mut open_ports = BTreeMap::new();
        for (node, _) in launch.assignments.ports() {
            let sockets = launch.network.within(node, || Ok(open_sockets()))?.into_iter().filter(OpenSocket::serves);
            open_ports.insert(node, Vec::from_iter(sockets.map(|socket| socket.address.port())));
        }

        // If a node's server listens, but not on the node's port, look for that port on another node.
        let names = &self.setup.plan.nodes;
        for (node, port) in launch
            .assignments
            .ports()
            .filter(|(node, port)| !open_ports[node].is_empty() && !open_ports[node].contains(port))
        {
            let is_assigned_to = |other: usize| launch.assignments.ports().any(|entry| entry == (other, port));
            if let Some((other, _)) =
                open_ports.iter().find(|(other, ports)| ports.contains(&port) && !is_assigned_to(**other))
            {
                bail!(
                    "`ports` gives {} the port {port}, but the server of {} listens there; reorder `ports`, or tell the \
                     servers apart in `started-as`",
                    names[node],
                    names[*other]
                );
            }
        }
        Ok(())
    }

    /// Ends the launcher and removes its files. Returns notes on what happened after it was done.
    pub(in super::super) async fn end_launcher(&mut self) -> Vec<String> {
        let Some(mut process) = self.launched.process.take() else { return Vec::new() };
        let late = process.end().await;

        let mut notes = Vec::new();
        if late.stand_ins > 0 {
            let servers = counted(late.stand_ins, "more server", "more servers");
            notes.push(format!("the launcher started {servers} after the cluster was ready; temblor did not run them"));
        }
        if let Some(status) = late.status.filter(|status| !ProcessStatus::parse(status).is_success()) {
            notes
                .push(format!("the launcher exited ({status}) after the cluster was ready; see nodes/launcher.stderr"));
        }

        let logs = self.setup.folder.file("nodes");
        if self.setup.plan.nodes.iter().any(|name| Workspace::background_marker(&logs, name).exists()) {
            let advice = "if the launcher has further steps, set `launcher.wait = \"exit\"`";
            notes.push(format!("a server went into the background after the launcher seemed done; {advice}"));
        }
        if self.setup.plan.surroundings.disk.is_some() && !self.conductor.run().has_failed_start() {
            notes.extend(self.note_on_shared_files());
        }
        self.launched.workspace = None;
        notes
    }

    /// A warning if the servers seem to keep data in a folder that was not copied to their disks.
    fn note_on_shared_files(&self) -> Option<String> {
        // Find the folder that has grown most since the launcher was done.
        let written = self.launched.workspace.as_ref()?.written().into_iter();
        let growth = written.map(|(folder, bytes)| {
            (bytes.saturating_sub(self.launched.written.get(&folder).copied().unwrap_or(0)), folder)
        });
        let (bytes, folder) = growth.filter(|(_, folder)| !folder.ends_with("__pycache__")).max()?;
        (bytes > 0).then(|| {
            format!(
                "{} were written to {}, which disk faults don't affect; if the servers keep their data there, move it into \
                 the project or /tmp, or add the directory to `data`",
                shown(bytes),
                folder.display()
            )
        })
    }
}
