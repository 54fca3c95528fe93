//! The sandbox of a node: where its processes start. A node with its own machine has a network, and a file that describes the
//! machine.

use std::ffi::OsString;
use std::io;
use std::path::{Path, PathBuf, absolute};

use temblor_workloads::chance::mix;
use tokio::process::Command;

use super::disks::Disks;
use super::network::Network;
use super::{Launch, Setup};
use crate::systems::daemons::{MemberView, Membership};
use crate::testbed::clock::WallClock;
use crate::testbed::disk::directory::Directory;
use crate::testbed::disk::faults::Disk as _;
use crate::testbed::disk::served::ServedDisk;
use crate::testbed::images::WritableLayers;
use crate::testbed::machines::{
    self, BOOT_VARIABLE, HOSTS_VARIABLE, MachineSpec, Namespace, Program, address, boot_id,
};

/// The variable that tells adapters and commands the workload.
pub(super) const WORKLOAD: &str = "TEMBLOR_WORKLOAD";

/// The sandbox of a machine.
pub struct Sandbox<'a> {
    network: Namespace,
    machine_spec: PathBuf,
    /// The variables of the user that must not reach it.
    unset: Vec<OsString>,
    /// The host names of all machines that have some of their own, as JSON.
    hosts: String,
    disk: Option<&'a ServedDisk>,
    /// The served disks of other nodes that its commands read.
    views: Vec<(String, &'a ServedDisk)>,
    clock: Option<&'a WallClock>,
    /// Decides its boot id.
    seed: u64,
}

impl<'a> Sandbox<'a> {
    /// Connects the machine of a node, and writes its description; `None` if nodes are not machines.
    pub(super) fn prepare(
        network: &Network,
        disks: &'a Disks,
        setup: &Setup<'_>,
        (launch, view): (&Launch, &MemberView),
        node: usize,
    ) -> io::Result<Option<Self>> {
        let Network::Packets(network) = network else { return Ok(None) };
        let Setup { plan, folder, .. } = *setup;
        let (name, disk) = (&plan.nodes[node], disks.of(node));
        let data = absolute(folder.data(name))?;
        let logs = data.parent().unwrap_or(Path::new("/")).to_owned();
        if let Some(real) = &launch.real {
            let is_empty = || std::fs::read_dir(&data).map_or(true, |mut entries| entries.next().is_none());
            // An operator would begin again too. What half a preparation leaves says nothing about the system.
            let mark = logs.join(machines::preparing(name));
            if mark.exists() {
                disk.inspect(|disk| disk.erase());
                Directory::new(&data).clear()?;
                WritableLayers::of(&logs, name).erase()?;
            }
            let is_new = disk.map_or_else(is_empty, ServedDisk::is_empty);
            std::fs::create_dir_all(&data)?;
            let mut machine_spec =
                real.machine_spec_among(Membership { names: &plan.nodes, node, is_new }, view, data, logs)?;
            if !machine_spec.preparations.is_empty() && (is_new || plan.surroundings.from_first_start) {
                std::fs::write(mark, "")?;
            }
            machine_spec.adapter.environment.insert(WORKLOAD.to_owned(), plan.workload.clone());
            disk.filter(|_| is_new).map_or(Ok(()), |disk| disk.import(&machine_spec.data))?;
            let (unset, hosts) = (real.unset(), serde_json::to_string(&real.hosts(&plan.nodes))?);
            let mut views = Vec::new();
            for other in real.description.nodes_read_by(name) {
                let absent = || io::Error::other(format!("`volumes` refers to {other}, but this run has no such node"));
                let at = plan.nodes.iter().position(|its| its == other).ok_or_else(absent)?;
                views.extend(disks.of(at).map(|disk| (other.to_owned(), disk)));
            }
            return Ok(Some(Self {
                unset,
                hosts,
                disk,
                views,
                ..Self::begin(network, plan.seed, node, &machine_spec)?
            }));
        }
        let command = [vec![launch.program.to_string_lossy().into_owned()], launch.arguments.clone()].concat();
        let machine_spec = MachineSpec {
            name: name.clone(),
            hosts: plan.nodes.iter().enumerate().map(|(at, name)| (name.clone(), address(at))).collect(),
            data,
            preparations: Vec::new(),
            daemons: Vec::new(),
            adapter: Program { name: "node".to_owned(), command, environment: launch.environment.clone() },
            logs,
        };
        Ok(Some(Self { disk, ..Self::begin(network, plan.seed, node, &machine_spec)? }))
    }

    fn begin(
        network: &machines::MachineNetwork,
        seed: u64,
        node: usize,
        machine_spec: &MachineSpec,
    ) -> io::Result<Self> {
        let path = machine_spec.logs.join(format!("{}.machine.json", machine_spec.name));
        std::fs::write(&path, serde_json::to_vec_pretty(machine_spec)?)?;
        let (network, seed) = (network.begin_life(node)?, mix(seed, &[node as u64]));
        let (unset, hosts, disk, views, clock) = Default::default();
        Ok(Self { network, machine_spec: path, unset, hosts, disk, views, clock, seed })
    }

    /// The same, with a clock of its own if there is one.
    pub fn with_clock(self, clock: Option<&'a WallClock>) -> Self {
        Self { clock, ..self }
    }

    /// The same after so many losses of power.
    pub fn after(self, boots: u64) -> Self {
        Self { seed: mix(self.seed, &[boots]), ..self }
    }

    /// The same for a machine that gets its disks later.
    pub fn without_disk(self) -> Self {
        Self { disk: None, ..self }
    }

    /// Replaces its adapter with a program that only waits. That keeps the arguments, since a machine sees the folders that they name.
    pub fn leave_out_adapter(&self) -> io::Result<()> {
        let mut machine_spec = MachineSpec::read(&self.machine_spec).map_err(io::Error::other)?;
        machine_spec
            .adapter
            .command
            .splice(..0, ["/bin/sh", "-c", "while read -r line; do :; done"].map(str::to_owned));
        std::fs::write(&self.machine_spec, serde_json::to_vec(&machine_spec)?)
    }

    /// The command that starts the machine.
    pub fn command(self) -> io::Result<Command> {
        let mut command = Command::new(std::env::current_exe()?);
        command.arg("machine").arg(self.machine_spec).env(HOSTS_VARIABLE, self.hosts);
        command.env(BOOT_VARIABLE, boot_id_of(self.seed));
        for name in self.unset {
            command.env_remove(name);
        }
        self.disk.map(|disk| disk.connect(command.as_std_mut())).transpose()?;
        ServedDisk::show(&self.views, command.as_std_mut())?;
        self.clock.map(|clock| clock.give_to(command.as_std_mut())).transpose()?;
        self.network.enclose(command.as_std_mut());
        Ok(command)
    }
}

/// The boot id of a node in a plan with this seed, after so many losses of power.
pub(super) fn boot_id_after(seed: u64, node: usize, boots: u64) -> String {
    boot_id_of(mix(mix(seed, &[node as u64]), &[boots]))
}

fn boot_id_of(seed: u64) -> String {
    boot_id(u128::from(seed) << 64 | u128::from(mix(seed, &[0])))
}
