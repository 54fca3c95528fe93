//! Builds the command that starts a node's machine: `temblor machine SPEC`, in namespaces of its own.
//!
//! The spec file lists what the machine runs: the commands that initialize its data directory (`preparations`), its
//! daemons and its adapter. For faults, a machine may also get its own wall clock and a served disk.
//!
//! For each start, the executor calls `prepare`, then modifiers such as `with_clock`, and finally `command`.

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
use crate::testbed::disk::served::{Protection, ServedDisk};
use crate::testbed::images::WritableLayers;
use crate::testbed::launcher::SERVER_VARIABLE;
use crate::testbed::machines::{
    self, BOOT_VARIABLE, HOSTS_VARIABLE, MachineSpec, Namespace, Program, address, boot_id,
};

/// The environment variable that gives adapters and commands the name of the workload.
pub(super) const WORKLOAD: &str = "TEMBLOR_WORKLOAD";

/// Everything that one start of a machine needs.
pub(super) struct Sandbox<'a> {
    /// The machine's network namespace.
    network: Namespace,
    /// The path of the spec file.
    machine_spec: PathBuf,
    /// The user's environment variables that must not reach the machine.
    unset: Vec<OsString>,
    /// The host names of all machines that have some of their own, as JSON.
    hosts: String,
    /// The command and the environment of a launcher's server, which the spec file must not have.
    server: Option<String>,
    /// The machine's own served disk.
    disk: Option<&'a ServedDisk>,
    /// The served disks of other nodes that this machine reads, by node name.
    foreign_disks: Vec<(String, &'a ServedDisk)>,
    clock: Option<&'a WallClock>,
    /// The seed of the machine's boot id.
    seed: u64,
}

impl<'a> Sandbox<'a> {
    /// Connects the machine of a node, and writes its spec; `None` if nodes are not machines. `view` has the current
    /// members of the cluster.
    pub(super) fn prepare(
        network: &Network,
        disks: &'a Disks,
        setup: &Setup<'_>,
        launch: &Launch,
        view: &MemberView,
        node: usize,
    ) -> io::Result<Option<Self>> {
        // Only machines have a packet router. Other nodes talk through proxies on loopback.
        let Network::Packets(network) = network else { return Ok(None) };
        let Setup { plan, folder, .. } = *setup;
        let name = &plan.nodes[node];
        // The machine of a suite has the disks of its servers.
        let has_suite = launch.real.as_ref().is_some_and(|real| real.description.has_suite());
        let disk = if has_suite { None } else { disks.of(node) };
        let data = absolute(folder.data(name))?;
        let logs = data.parent().unwrap_or(Path::new("/")).to_owned();
        let Some(real) = &launch.real else {
            let machine_spec = single_program_spec(launch, &plan.nodes, node, data, logs);
            return Ok(Some(Self { disk, ..Self::begin(network, plan.seed, node, &machine_spec)? }));
        };

        // The marker exists until the preparations are complete. If a crash interrupted them, start from scratch, as an
        // operator would. What half a preparation leaves says nothing about the system.
        let marker = logs.join(machines::preparing(name));
        if marker.exists() {
            if let Some(disk) = disk {
                disk.erase();
            }
            Directory::new(&data).clear()?;
            // Also erase what the node's containers wrote on top of their images.
            WritableLayers::of(&logs, name).erase()?;
        }

        // A node without files is new, and must first be prepared.
        let is_new = match disk {
            Some(disk) => disk.is_empty(),
            None => std::fs::read_dir(&data).map_or(true, |mut entries| entries.next().is_none()),
        };
        std::fs::create_dir_all(&data)?;
        let mut machine_spec =
            real.machine_spec_among(Membership { names: &plan.nodes, node, is_new }, view, data, logs)?;
        // With `from_first_start`, faults may hit nodes that are still being set up, so each start gets the marker.
        if !machine_spec.preparations.is_empty() && (is_new || plan.surroundings.from_first_start) {
            std::fs::write(marker, "")?;
        }
        machine_spec.adapter.environment.insert(WORKLOAD.to_owned(), plan.workload.clone());
        // A new served disk begins with the files of the data directory on the host.
        if is_new && let Some(disk) = disk {
            let is_launched = view.launched.contains_key(&node);
            disk.import(&machine_spec.data, if is_launched { Protection::UntilWritten } else { Protection::Always })?;
        }

        // Collect what the spec file does not hold: a launched server's command, host names, and the disks of other
        // nodes.
        let server = machine_spec.daemons.iter_mut().find_map(|daemon| daemon.environment.remove(SERVER_VARIABLE));
        let unset = real.unset();
        let hosts = if has_suite { named_localhost(name) } else { serde_json::to_string(&real.hosts(&plan.nodes))? };
        let mut foreign_disks = Vec::new();
        for other in real.description.nodes_read_by(name) {
            let Some(position) = plan.nodes.iter().position(|name| name == other) else {
                return Err(io::Error::other(format!("`volumes` refers to {other}, but this run has no such node")));
            };
            if let Some(disk) = disks.of(position) {
                foreign_disks.push((other.to_owned(), disk));
            }
        }
        Ok(Some(Self {
            unset,
            hosts,
            server,
            disk,
            foreign_disks,
            ..Self::begin(network, plan.seed, node, &machine_spec)?
        }))
    }

    /// Writes the spec file and gets a network namespace without traces of the machine's earlier starts. The sandbox
    /// has no disk or clock yet.
    fn begin(
        network: &machines::MachineNetwork,
        seed: u64,
        node: usize,
        machine_spec: &MachineSpec,
    ) -> io::Result<Self> {
        Ok(Self { seed: mix(seed, &[node as u64]), ..Self::new(network.begin_incarnation(node)?, machine_spec)? })
    }

    /// The machine of a launcher, without the user's variables in `unset`.
    pub(super) fn of_launcher(
        network: Namespace,
        machine_spec: &MachineSpec,
        unset: Vec<OsString>,
    ) -> io::Result<Self> {
        let hosts = named_localhost(&machine_spec.name);
        Ok(Self { unset, hosts, ..Self::new(network, machine_spec)? })
    }

    fn new(network: Namespace, machine_spec: &MachineSpec) -> io::Result<Self> {
        let path = machine_spec.logs.join(format!("{}.machine.json", machine_spec.name));
        std::fs::write(&path, serde_json::to_vec_pretty(machine_spec)?)?;
        Ok(Self {
            network,
            machine_spec: path,
            unset: Vec::new(),
            hosts: String::new(),
            server: None,
            disk: None,
            foreign_disks: Vec::new(),
            clock: None,
            seed: 0,
        })
    }

    /// Gives the machine a wall clock of its own, if there is one.
    pub(crate) fn with_clock(self, clock: Option<&'a WallClock>) -> Self {
        Self { clock, ..self }
    }

    /// Gives the machine the boot id that it has after this many power failures.
    pub(crate) fn after_power_failures(self, power_failures: u64) -> Self {
        Self { seed: mix(self.seed, &[power_failures]), ..self }
    }

    /// Leaves out the served disk, for a machine that mounts its disks later.
    pub(crate) fn without_disk(self) -> Self {
        Self { disk: None, ..self }
    }

    /// Replaces the adapter with a program that only waits, to test the daemons' recovery without a client. The
    /// arguments stay, since a machine sees the folders that they name.
    pub(crate) fn leave_out_adapter(&self) -> io::Result<()> {
        let mut machine_spec = MachineSpec::read(&self.machine_spec).map_err(io::Error::other)?;
        machine_spec
            .adapter
            .command
            .splice(..0, ["/bin/sh", "-c", "while read -r line; do :; done"].map(str::to_owned));
        std::fs::write(&self.machine_spec, serde_json::to_vec(&machine_spec)?)
    }

    /// The command that starts the machine.
    pub(super) fn command(self) -> io::Result<Command> {
        let mut command = Command::new(std::env::current_exe()?);
        command.arg("machine").arg(self.machine_spec).env(HOSTS_VARIABLE, self.hosts);
        command.env(BOOT_VARIABLE, boot_id_of(self.seed));
        command.envs(self.server.map(|server| (SERVER_VARIABLE, server)));
        for name in self.unset {
            command.env_remove(name);
        }
        // Give the process its own disk, read access to the other disks, its clock, and its network namespace.
        if let Some(disk) = self.disk {
            disk.connect(command.as_std_mut())?;
        }
        ServedDisk::show(&self.foreign_disks, command.as_std_mut())?;
        if let Some(clock) = self.clock {
            clock.give_to(command.as_std_mut())?;
        }
        self.network.enclose(command.as_std_mut());
        Ok(command)
    }
}

/// The host names for the machine of a launcher or a suite. Its own name has to lead to the servers, wherever they run.
fn named_localhost(machine: &str) -> String {
    serde_json::json!({ machine: ["localhost"] }).to_string()
}

/// The spec of a machine without daemons, on which the node's own program takes the place of the adapter.
fn single_program_spec(launch: &Launch, names: &[String], node: usize, data: PathBuf, logs: PathBuf) -> MachineSpec {
    let command = [vec![launch.program.to_string_lossy().into_owned()], launch.arguments.clone()].concat();
    MachineSpec {
        name: names[node].clone(),
        hosts: names.iter().enumerate().map(|(at, name)| (name.clone(), address(at))).collect(),
        data,
        preparations: Vec::new(),
        daemons: Vec::new(),
        adapter: Program { name: "node".to_owned(), command, environment: launch.environment.clone() },
        logs,
    }
}

/// The boot id of a node in a plan with this seed, after so many losses of power.
pub(super) fn boot_id_after(seed: u64, node: usize, power_failures: u64) -> String {
    boot_id_of(mix(mix(seed, &[node as u64]), &[power_failures]))
}

fn boot_id_of(seed: u64) -> String {
    boot_id(u128::from(seed) << 64 | u128::from(mix(seed, &[0])))
}
