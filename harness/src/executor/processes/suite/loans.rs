//! Puts the data folder of a suite's server on a served disk while the server runs, and writes the files back when it
//! exits. The disk may lose power first.
//!
//! The tracer's reports call `load_folder_onto_disk`, `serve_suite_folder` and `return_folder`, in that order. The
//! state is `served_folders` in the suite's current execution, and the executor's `disks`.

use std::io;
use std::os::fd::OwnedFd;
use std::path::PathBuf;

use serde_json::Value;
use temblor_workloads::chance::mix;
use temblor_workloads::plan::Kind;

use crate::executor::processes::ProcessExecutor;
use crate::run::inputs::Input;
use crate::run::user_tests::suite::SuiteEvent;
use crate::testbed::disk::served::SuiteFolder;
use crate::testbed::launcher::suite::{Reply, ServerId};

/// A server's data folder, while its files are on the served disk of a node.
///
/// It outlasts a kill by temblor, because a fault may damage the files then.
pub(super) struct ServedFolder {
    /// The server that uses the folder.
    pub owner: ServerId,
    path: PathBuf,
    /// The original folder, to which the files are written back.
    files: SuiteFolder,
    /// Whether a server may still use the files on the disk.
    pub is_mounted: bool,
    /// Whether several servers have used the folder at once.
    is_shared: bool,
}

impl ProcessExecutor<'_> {
    /// Loads the data folder of a server onto the disk of its node, unless that disk is still in use.
    pub(super) fn load_folder_onto_disk(&mut self, id: ServerId) -> io::Result<Reply> {
        let node = self.node_of(id).expect("only a server with a node has a disk");
        let execution = self.suite.execution.as_mut().expect("the report belongs to it");
        let folder = execution.connection.descriptor()?;
        // Other servers may still use the folder of the node's last one.
        if execution.served_folders.get(&node).is_some_and(|served_folder| served_folder.is_mounted) {
            return Ok(Reply::Refused);
        }

        let path = execution.servers[&id].folder.clone().unwrap_or_default();
        let disk = self.disks.of(node).expect("the server was told that it has one");
        let files = disk.borrow(folder).map_err(|error| io::Error::other(format!("{}: {error}", path.display())))?;
        execution
            .served_folders
            .insert(node, ServedFolder { owner: id, path, files, is_mounted: true, is_shared: false });
        Ok(Reply::Done)
    }

    /// Begins to serve the mount of a node's data folder.
    pub(super) fn serve_suite_folder(&mut self, node: usize, network: &OwnedFd) -> io::Result<()> {
        let connection = &self.execution().connection;
        let device = connection.descriptor()?;
        let processes = connection.descriptor()?;
        self.disks.of(node).expect("it has borrowed a folder").serve_suite_folder(device, network, processes)
    }

    /// The node whose disk has this server's folder.
    fn node_serving_folder_of(&mut self, owner: ServerId) -> Option<usize> {
        self.execution()
            .served_folders
            .iter()
            .find(|(_, served_folder)| served_folder.owner == owner)
            .map(|(node, _)| *node)
    }

    /// Records that another server uses this one's folder too, which rules out a power failure.
    pub(super) fn note_shared_folder(&mut self, owner: ServerId) {
        if let Some(node) = self.node_serving_folder_of(owner) {
            self.execution().served_folders.entry(node).and_modify(|served_folder| served_folder.is_shared = true);
            self.report_suite_event(SuiteEvent::SharedFolder);
        }
    }

    /// Fails the blocked disk calls of a server that is being killed, so that it can die.
    pub(super) fn release_disk(&mut self, server: ServerId) {
        if let Some(disk) = self.node_serving_folder_of(server).and_then(|node| self.disks.of(node)) {
            let release = disk.release();
            release();
        }
    }

    /// Makes the data in all folders durable, because the suite has synced the whole file system.
    pub(super) fn sync_served_folders(&mut self) {
        let served_folders = self.suite.execution.iter().flat_map(|execution| execution.served_folders.keys());
        served_folders.filter_map(|node| self.disks.of(*node)).for_each(|disk| disk.sync());
    }

    /// Writes the files of a served disk back to their folder. If the suite has killed the server, the disk may lose
    /// power first.
    pub(super) fn return_folder(&mut self, owner: ServerId, is_killed: bool) {
        let Some(node) = self.node_serving_folder_of(owner) else { return };
        let execution = self.suite.execution.as_mut().expect("the report belongs to it");
        let served_folder = execution.served_folders.get_mut(&node).expect("it was found");
        let disk = self.disks.of(node).expect("it has a loan");
        served_folder.is_mounted = false;
        if disk.has_synced() {
            execution.synced.insert(served_folder.path.clone());
        }

        // A kill may become a power failure, in which `keep_ppm` of the unsynced data survives. A folder that was never
        // synced is spared, since it would lose everything.
        let folder = served_folder.path.display().to_string();
        let keep_ppm = if is_killed { self.conductor.keep_ppm_after_kill() } else { None };
        let event = match keep_ppm {
            Some(keep_ppm) if execution.synced.contains(&served_folder.path) => {
                disk.cut_power();
                disk.end_incarnation();
                let seed = mix(self.setup.plan.seed, &[execution.connection.execution.into(), owner.into()]);
                Some(SuiteEvent::PowerFailed { node, folder, files: disk.lose_unsynced(seed, keep_ppm) })
            }
            _ => {
                disk.end_incarnation();
                (keep_ppm.is_some() && disk.has_unsynced_data()).then_some(SuiteEvent::NeverSynced { node, folder })
            }
        };

        // Remember the folder only while its server exists, since a fault may still damage it.
        self.write_back_folder(node, false);
        let execution = self.execution();
        execution.served_folders.retain(|_, served_folder| {
            served_folder.is_mounted || execution.servers.contains_key(&served_folder.owner)
        });
        if let Some(event) = event {
            self.report_suite_event(event);
        }
    }

    /// Whether a power failure may hit the disk of a suite's node. It must not hit servers on other nodes.
    pub(in crate::executor::processes) fn has_exclusive_folder(&self, node: usize) -> bool {
        self.suite
            .execution
            .as_ref()
            .and_then(|execution| execution.served_folders.get(&node))
            .is_some_and(|served_folder| !served_folder.is_shared)
    }

    /// Damages the folder of a server that a fault has killed. Returns the evidence.
    pub(in crate::executor::processes) fn damage_served_folder(
        &mut self,
        fault: u32,
        node: usize,
        kind: &Kind,
        file: Option<&str>,
    ) -> Vec<Value> {
        let execution = self.suite.execution.as_ref();
        let served_folder = execution
            .and_then(|execution| execution.served_folders.get(&node))
            .filter(|served_folder| !served_folder.is_mounted && !served_folder.is_shared);
        let (Some(execution), Some(served_folder), Some(disk)) = (execution, served_folder, self.disks.of(node)) else {
            return Vec::new();
        };
        if kind.keep_ppm().is_some() && !execution.synced.contains(&served_folder.path) {
            if disk.has_unsynced_data() {
                self.report_suite_event(SuiteEvent::NeverSynced {
                    node,
                    folder: served_folder.path.display().to_string(),
                });
            }
            return Vec::new();
        }

        let files = disk.damage(fault, kind, file);
        self.write_back_folder(node, true);
        files
    }

    /// Copies the files from a node's disk to the original folder. A failure ends the run.
    fn write_back_folder(&mut self, node: usize, is_damaged: bool) {
        let served_folder = self.suite.execution.as_mut().and_then(|execution| execution.served_folders.get_mut(&node));
        let (Some(served_folder), Some(disk)) = (served_folder, self.disks.of(node)) else { return };
        match disk.copy_back(&mut served_folder.files, is_damaged) {
            // The suite has removed the folder.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => {
                let why = format!("failed to write {} back from its disk: {error}", served_folder.path.display());
                self.report(Input::HostFailed(why));
            }
            Ok(()) => {}
        }
    }
}
