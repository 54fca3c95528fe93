//! The served disks of a run, and what the conductor's orders do to them.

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
use crate::run::order::Event;
use crate::store::record::facts::DiskFacts;
use crate::testbed::disk::served::{DiskSettings, LIMIT, Notice, ServedDisk, seed_of};

/// The disks of all nodes; none if the plan has none.
pub(super) struct Disks {
    all: Vec<ServedDisk>,
    /// The node of each fault that waits for a call, to crash at it.
    awaited: BTreeMap<u32, usize>,
}

impl Disks {
    /// Call this within a `LocalSet`.
    pub fn open(plan: &Plan, is_scripted: bool, events: &mpsc::Sender<ControllerEvent>) -> io::Result<Self> {
        let Some(disk) = plan.surroundings.disk else { return Ok(Self { all: Vec::new(), awaited: BTreeMap::new() }) };
        let (woken, events) = (Arc::new(Notify::new()), events.clone());
        let revalidates = is_scripted || plan.faults.iter().any(|fault| matches!(fault.fault, Kind::ReadError { .. }));
        let open = |node: usize| {
            let (sync, limit) = (Duration::from_micros(disk.sync_us), disk.limit_bytes.unwrap_or(LIMIT));
            let (seed, woken) = (seed_of(plan.seed, node), Arc::clone(&woken));
            ServedDisk::new(DiskSettings { profile: disk.profile, sync, limit, seed, revalidates }, move || {
                woken.notify_one()
            })
        };
        let all = (0..plan.nodes.len()).map(open).collect::<io::Result<_>>()?;
        tokio::task::spawn_local(async move {
            loop {
                tokio::select! {
                    () = woken.notified() => drop(events.send(ControllerEvent::Disk).await),
                    () = events.closed() => return,
                }
            }
        });
        Ok(Self { all, awaited: BTreeMap::new() })
    }

    /// That of a single node, without faults, and with syncs that take no time.
    pub fn single(plan: &Plan) -> io::Result<Self> {
        let disk = plan.surroundings.disk.unwrap_or_default();
        let settings = DiskSettings {
            profile: disk.profile,
            sync: Duration::ZERO,
            limit: disk.limit_bytes.unwrap_or(LIMIT),
            seed: 0,
            revalidates: false,
        };
        Ok(Self { all: vec![ServedDisk::new(settings, || {})?], awaited: BTreeMap::new() })
    }

    pub fn of(&self, node: usize) -> Option<&ServedDisk> {
        self.all.get(node)
    }

    pub fn write_back(&self) {
        self.all.iter().for_each(ServedDisk::write_back);
    }

    /// The disk on which this fault is about to wait for a call.
    pub fn awaiting(&mut self, fault: u32, node: usize) -> Option<&ServedDisk> {
        self.awaited.extend(self.of(node).map(|_| (fault, node)));
        self.of(node)
    }

    /// Lets a node die that has just got SIGKILL. None of its processes may live to see its calls fail.
    pub fn release(&self, node: usize, pid: Pid) {
        let Some(release) = self.of(node).map(ServedDisk::release) else { return };
        let family = Family::of(pid);
        tokio::task::spawn_local(async move {
            family.inspect(|family| _ = family.end());
            release();
        });
    }

    /// The most memory of each disk, for `run.json`.
    pub fn facts(&self, plan: &Plan) -> BTreeMap<String, DiskFacts> {
        let disks = plan.nodes.iter().zip(&self.all);
        disks.map(|(name, disk)| (name.clone(), DiskFacts { peak_bytes: disk.peak_memory() })).collect()
    }
}

impl ProcessExecutor<'_> {
    /// Tells the conductor what has happened on the disks.
    pub(super) fn heed_disks(&mut self) {
        for node in 0..self.disks.all.len() {
            for notice in self.disks.all[node].notices() {
                match notice {
                    Notice::Stopped(fault) => _ = self.end_wait_on_disk(fault),
                    Notice::Failed(fault) => self.notify(Event::Impaired { fault, node }),
                    Notice::Intact => self.observe(Input::FilesIntact(node)),
                    Notice::Overflowed(what) => self.notify(Event::Overflowed { node, what }),
                }
            }
        }
    }

    /// Tells it the calls that a node has made since the last time.
    pub(super) fn read_calls(&mut self, node: usize) {
        for ((call, path), times) in self.disks.of(node).map(ServedDisk::calls).unwrap_or_default() {
            self.observe(Input::DiskCalls { node, call, path, times });
        }
    }

    /// Ends a fault's wait for a call. Returns whether it was waiting on a served disk.
    pub(super) fn end_wait_on_disk(&mut self, fault: u32) -> bool {
        let Some(node) = self.disks.awaited.remove(&fault) else { return false };
        match self.disks.all[node].end(fault) {
            Some(evidence) => {
                self.capture_after(fault, node);
                self.notify(Event::Caught { fault, evidence });
            }
            None => self.notify(Event::Forgotten(fault)),
        }
        true
    }

    /// Writes the files of all disks to the run folder. Returns a note for each that failed.
    pub(super) fn keep_files(&self) -> Vec<String> {
        let each = self.setup.plan.nodes.iter().zip(&self.disks.all).filter_map(|(name, disk)| {
            let error = disk.export(&self.setup.folder.data(name)).err()?;
            Some(format!("failed to save all of {name}'s files: {error}"))
        });
        each.collect()
    }
}
