//! Puts the data folder of a suite's server on a served disk while the server runs, and writes the files back when it
//! exits. The disk may lose power first.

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
pub(super) struct Loan {
    pub owner: ServerId,
    path: PathBuf,
    files: SuiteFolder,
    pub is_mounted: bool,
    /// Whether several servers have used the folder at once.
    is_shared: bool,
}

impl ProcessExecutor<'_> {
    /// Loads the data folder of a server onto the disk of its node, unless that disk is still in use.
    pub(super) fn borrow_folder(&mut self, id: ServerId) -> io::Result<Reply> {
        let node = self.node_of(id).expect("only a server with a node has a disk");
        let execution = self.suite.execution.as_mut().expect("the report belongs to it");
        let folder = execution.connection.descriptor()?;
        // Other servers may still use the folder of the node's last one.
        if execution.loans.get(&node).is_some_and(|loan| loan.is_mounted) {
            return Ok(Reply::Refused);
        }

        let path = execution.servers[&id].folder.clone().unwrap_or_default();
        let disk = self.disks.of(node).expect("the server was told that it has one");
        let files = disk.borrow(folder).map_err(|error| io::Error::other(format!("{}: {error}", path.display())))?;
        execution.loans.insert(node, Loan { owner: id, path, files, is_mounted: true, is_shared: false });
        Ok(Reply::Done)
    }

    /// Begins to serve the mount of a node's data folder.
    pub(super) fn serve_suite_folder(&mut self, node: usize, network: &OwnedFd) -> io::Result<()> {
        let connection = &self.execution().connection;
        let device = connection.descriptor()?;
        let processes = connection.descriptor()?;
        self.disks.of(node).expect("it has borrowed a folder").serve_suite_folder(device, network, processes)
    }

    fn node_with_loan(&mut self, owner: ServerId) -> Option<usize> {
        self.execution().loans.iter().find(|(_, loan)| loan.owner == owner).map(|(node, _)| *node)
    }

    pub(super) fn note_shared_folder(&mut self, owner: ServerId) {
        if let Some(node) = self.node_with_loan(owner) {
            self.execution().loans.entry(node).and_modify(|loan| loan.is_shared = true);
            self.report_suite_event(SuiteEvent::SharedFolder);
        }
    }

    pub(super) fn release_disk(&mut self, server: ServerId) {
        if let Some(disk) = self.node_with_loan(server).and_then(|node| self.disks.of(node)) {
            disk.release()();
        }
    }

    pub(super) fn sync_loans(&mut self) {
        let loans = self.suite.execution.iter().flat_map(|execution| execution.loans.keys());
        loans.filter_map(|node| self.disks.of(*node)).for_each(|disk| disk.sync());
    }

    /// Writes the files of a served disk back to their folder. If the suite has killed the server, the disk may lose
    /// power first.
    pub(super) fn return_folder(&mut self, owner: ServerId, is_killed: bool) {
        let Some(node) = self.node_with_loan(owner) else { return };
        let execution = self.suite.execution.as_mut().expect("the report belongs to it");
        let loan = execution.loans.get_mut(&node).expect("it was found");
        let disk = self.disks.of(node).expect("it has a loan");
        loan.is_mounted = false;
        if disk.has_synced() {
            execution.synced.insert(loan.path.clone());
        }

        let folder = loan.path.display().to_string();
        let keep_ppm = if is_killed { self.conductor.keep_ppm_after_kill() } else { None };
        let event = match keep_ppm {
            Some(keep_ppm) if execution.synced.contains(&loan.path) => {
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

        self.write_back_folder(node, false);
        let execution = self.execution();
        execution.loans.retain(|_, loan| loan.is_mounted || execution.servers.contains_key(&loan.owner));
        if let Some(event) = event {
            self.report_suite_event(event);
        }
    }

    /// Whether a power failure may hit the disk of a suite's node. It must not hit servers on other nodes.
    pub(in crate::executor::processes) fn has_exclusive_loan(&self, node: usize) -> bool {
        self.suite
            .execution
            .as_ref()
            .and_then(|execution| execution.loans.get(&node))
            .is_some_and(|loan| !loan.is_shared)
    }

    /// Damages the folder of a server that a fault has killed. Returns the evidence.
    pub(in crate::executor::processes) fn damage_loan(
        &mut self,
        fault: u32,
        node: usize,
        kind: &Kind,
        file: Option<&str>,
    ) -> Vec<Value> {
        let execution = self.suite.execution.as_ref();
        let loan = execution
            .and_then(|execution| execution.loans.get(&node))
            .filter(|loan| !loan.is_mounted && !loan.is_shared);
        let (Some(execution), Some(loan), Some(disk)) = (execution, loan, self.disks.of(node)) else {
            return Vec::new();
        };
        if kind.keep_ppm().is_some() && !execution.synced.contains(&loan.path) {
            if disk.has_unsynced_data() {
                self.report_suite_event(SuiteEvent::NeverSynced { node, folder: loan.path.display().to_string() });
            }
            return Vec::new();
        }

        let files = disk.damage(fault, kind, file);
        self.write_back_folder(node, true);
        files
    }

    fn write_back_folder(&mut self, node: usize, is_damaged: bool) {
        let loan = self.suite.execution.as_mut().and_then(|execution| execution.loans.get_mut(&node));
        let (Some(loan), Some(disk)) = (loan, self.disks.of(node)) else { return };
        match disk.copy_back(&mut loan.files, is_damaged) {
            // The suite has removed the folder.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => {
                let why = format!("failed to write {} back from its disk: {error}", loan.path.display());
                self.report(Input::HostFailed(why));
            }
            Ok(()) => {}
        }
    }
}
