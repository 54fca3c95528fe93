//! Creates the served disks of a run, one for each node, and relays their notices to the conductor.
//!
//! A served disk runs on another thread and sees every file system call. It can fail a call, or freeze at one until its
//! node is killed.
//!
//! A crash at a call begins with `register_wait`. When the disk freezes, it wakes the event loop, which calls
//! `report_disk_notices`. The conductor then orders the kill, and `release` unblocks the dying node.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use nix::unistd::Pid;
use temblor_workloads::plan::{Kind, Plan};
use tokio::sync::{Notify, mpsc};

use super::ProcessExecutor;
use super::events::ControllerEvent;
use crate::host::containment::Family;
use crate::run::inputs::Input;
use crate::store::record::facts::DiskFacts;
use crate::testbed::disk::served::{DiskSettings, LIMIT, Notice, ServedDisk, seed_of};

/// The disks of all nodes; none if the plan has none.
pub(super) struct Disks {
    all: Vec<Arc<ServedDisk>>,
    /// The faults that wait for a call in order to crash a node there: the node, by fault id.
    waiting_faults: BTreeMap<u32, usize>,
}

impl Disks {
    /// Creates the disks that the plan asks for. `is_scripted` means that a script may request further faults. Call
    /// this within a `LocalSet`.
    pub(super) fn open(plan: &Plan, is_scripted: bool, events: &mpsc::Sender<ControllerEvent>) -> io::Result<Self> {
        let Some(disk) = plan.surroundings.disk else {
            return Ok(Self { all: Vec::new(), waiting_faults: BTreeMap::new() });
        };
        // A read can only fail if it reaches the disk, so the kernel must not answer it from its cache.
        let revalidates = is_scripted || plan.faults.iter().any(|fault| matches!(fault.fault, Kind::ReadError { .. }));
        let has_notice = Arc::new(Notify::new());
        let mut all = Vec::new();
        for node in 0..plan.nodes.len() {
            let settings = DiskSettings {
                profile: disk.profile,
                sync: Duration::from_micros(disk.sync_us),
                limit: disk.limit_bytes.unwrap_or(LIMIT),
                seed: seed_of(plan.seed, node),
                revalidates,
            };
            let has_notice = Arc::clone(&has_notice);
            all.push(Arc::new(ServedDisk::new(settings, move || has_notice.notify_one())?));
        }

        // Wake the event loop whenever a disk has a notice.
        let events = events.clone();
        tokio::task::spawn_local(async move {
            loop {
                tokio::select! {
                    () = has_notice.notified() => drop(events.send(ControllerEvent::Disk).await),
                    () = events.closed() => return,
                }
            }
        });
        Ok(Self { all, waiting_faults: BTreeMap::new() })
    }

    /// Creates the disk of a single node, without faults, and with syncs that take no time.
    pub(super) fn single(plan: &Plan) -> io::Result<Self> {
        let disk = plan.surroundings.disk.unwrap_or_default();
        let settings = DiskSettings {
            profile: disk.profile,
            sync: Duration::ZERO,
            limit: disk.limit_bytes.unwrap_or(LIMIT),
            seed: 0,
            revalidates: false,
        };
        Ok(Self { all: vec![Arc::new(ServedDisk::new(settings, || {})?)], waiting_faults: BTreeMap::new() })
    }

    /// The disk of a node, if this run serves disks.
    pub(super) fn of(&self, node: usize) -> Option<&ServedDisk> {
        self.all.get(node).map(Arc::as_ref)
    }

    /// The same, for another thread.
    pub(super) fn shared(&self, node: usize) -> Option<Arc<ServedDisk>> {
        self.all.get(node).cloned()
    }

    /// Makes everything that the nodes have written durable.
    pub(crate) fn write_back(&self) {
        self.all.iter().for_each(|disk| disk.write_back());
    }

    /// Registers that a fault waits for a call of `node`, and returns the node's disk; `None` without served disks.
    pub(crate) fn register_wait(&mut self, fault: u32, node: usize) -> Option<&ServedDisk> {
        let disk = self.all.get(node)?;
        self.waiting_faults.insert(fault, node);
        Some(disk)
    }

    /// Fails the blocked calls of a node that has just got SIGKILL, so that it can die. All its descendants are killed
    /// first, because none may live to see a call fail.
    pub(crate) fn release(&self, node: usize, pid: Pid) {
        let Some(release) = self.of(node).map(ServedDisk::release) else { return };
        let family = Family::of(pid);
        tokio::task::spawn_local(async move {
            if let Some(family) = family {
                family.end();
            }
            release();
        });
    }

    /// The peak memory of each disk, for `run.json`.
    pub(crate) fn facts(&self, plan: &Plan) -> BTreeMap<String, DiskFacts> {
        let disks = plan.nodes.iter().zip(&self.all);
        disks.map(|(name, disk)| (name.clone(), DiskFacts { peak_bytes: disk.peak_memory() })).collect()
    }
}

impl ProcessExecutor<'_> {
    /// Reports the disks' new notices to the conductor.
    pub(super) fn report_disk_notices(&mut self) {
        for node in 0..self.disks.all.len() {
            for notice in self.disks.all[node].notices() {
                match notice {
                    // The disk has frozen at the call that the fault was waiting for.
                    Notice::Stopped(fault) => _ = self.end_wait_on_disk(fault),
                    // The fault has made its first call fail.
                    Notice::Failed(fault) => self.report(Input::DiskCallFailed { fault, node }),
                    // The failed calls have left no file incomplete.
                    Notice::Intact => self.report_unless_short_timeouts(Input::FilesIntact(node)),
                    // The disk would take too much memory, and serves no more.
                    Notice::Overflowed(what) => self.report(Input::DiskOverflowed { node, what }),
                }
            }
        }
    }

    /// Reports a node's new file system calls to the conductor.
    pub(super) fn read_disk_calls(&mut self, node: usize) {
        for ((call, path), times) in self.disks.of(node).map(ServedDisk::calls).unwrap_or_default() {
            self.report_unless_short_timeouts(Input::DiskCalls { node, call, path, times });
        }
    }

    /// Ends a fault's wait for a call, and reports whether the call came or not. Returns
    /// `false` if the fault was not waiting on a served disk.
    pub(super) fn end_wait_on_disk(&mut self, fault: u32) -> bool {
        let Some(node) = self.disks.waiting_faults.remove(&fault) else { return false };
        match self.disks.all[node].end(fault) {
            Some(evidence) => {
                // Copy the disk, if the run's caller asked for its state after this fault.
                self.capture_after(fault, node);
                self.report(Input::DiskCallCaught { fault, evidence });
            }
            None => self.report(Input::WaitCancelled(fault)),
        }
        true
    }

    /// Writes the files of all disks to the run folder. Returns a note for each that failed.
    pub(super) fn save_files(&self) -> Vec<String> {
        let mut notes = Vec::new();
        for (name, disk) in self.setup.plan.nodes.iter().zip(&self.disks.all) {
            if let Err(error) = disk.export(&self.setup.folder.data(name)) {
                notes.push(format!("failed to save all of {name}'s files: {error}"));
            }
        }
        notes
    }
}
