//! Builds the machine of one node of a real system.
//!
//! The result is a [`MachineSpec`], which the testbed starts: the node's preparations, its daemons and its adapter.
//! This file also builds the admin commands, and the [`LogReader`]s of the node's logs. A [`NodeContext`] turns each
//! command of the description into a [`Program`].
//!
//! The executor calls these methods whenever it starts a node. They only read the description. A machine sees the run's
//! folder at another path than the host does, and `seen_inside` translates a host's path to that view.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf, absolute};
use std::sync::LazyLock;

use super::containers::Placement;
use super::description::Process;
use super::environment::prepend_to_path;
use super::forbidden::Forbidden;
use super::node_context::{CommandSpec, NodeContext, Retention};
use super::placeholders::Placeholders;
use super::ready::Ready;
use super::roles::Role;
use super::{LogReader, MemberView, RealSystem, line_buffering};
use crate::testbed::launcher::files::NodeFiles;
use crate::testbed::machines::control::{STDOUT_LOG, STDOUT_VARIABLE};
use crate::testbed::machines::{EXITED, MachineSpec, Program, address, seen_inside};

/// The variable with the folder of the description, for `{here}`.
const HERE_VARIABLE: &str = "TEMBLOR_HERE";
/// The variable with the paths that tests name, so that their machine sees them.
const PATHS_VARIABLE: &str = "TEMBLOR_PATHS";
/// The variable with a path in the image cache, so that the machine sees the cache.
const IMAGES_VARIABLE: &str = "TEMBLOR_IMAGES";
/// A command that succeeds.
static ALWAYS_SUCCEEDS: LazyLock<Vec<String>> = LazyLock::new(|| vec!["true".to_owned()]);

/// One node of a cluster.
#[derive(Clone, Copy, Debug)]
pub struct Membership<'a> {
    /// The names of all nodes.
    pub names: &'a [String],
    /// The position of this node in `names`.
    pub node: usize,
    /// Whether this is the node's first start.
    pub is_new: bool,
}

/// A command that runs on a machine beside its daemons.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum AdminCommand {
    /// The action with this name.
    Action(String),
    /// The set-up step at this position.
    Setup(usize),
    /// The node's readiness check, `ready`.
    Ready,
    /// The membership command that removes a node.
    Remove,
    /// The membership command that adds a node, before it starts.
    Add,
    /// The membership command that promotes a node, after it has started.
    Promote,
    /// The command of `[upgrade]` with this key.
    Upgrade(&'static str),
    /// The command of `[replicas]`.
    PrintCopy,
}

impl AdminCommand {
    /// The name of the command in logs and messages.
    fn log_name(&self) -> String {
        match self {
            Self::Action(name) => format!("action-{name}"),
            Self::Setup(at) => format!("setup-{}", at + 1),
            Self::Ready => "ready".to_owned(),
            Self::Remove => "member-remove".to_owned(),
            Self::Add => "member-add".to_owned(),
            Self::Promote => "member-promote".to_owned(),
            Self::Upgrade(key) => format!("upgrade-{key}"),
            Self::PrintCopy => "replicas".to_owned(),
        }
    }
}

impl RealSystem {
    /// Builds the machine of a node. At the node's first start, this also writes its files.
    ///
    /// # Errors
    /// The files can't be written.
    pub fn machine_spec(&self, cluster: Membership<'_>, data: PathBuf, logs: PathBuf) -> io::Result<MachineSpec> {
        self.machine_spec_among(cluster, &MemberView::default(), data, logs)
    }

    /// Builds the machine of a node, like [`Self::machine_spec`], after the membership changes in `view`.
    pub(crate) fn machine_spec_among(
        &self,
        cluster: Membership<'_>,
        view: &MemberView,
        data: PathBuf,
        logs: PathBuf,
    ) -> io::Result<MachineSpec> {
        let Membership { names, node, is_new } = cluster;
        let role = self.role(&names[node]);
        // `{here}` is the folder with the description's own files.
        let description_folder = self.unpack(&logs)?;
        // The first of a role's current members founds the cluster. A node that joins sees itself last.
        let is_first = self.members(role, names, view, node).first() == Some(&node);
        let data_inside = seen_inside(&logs, &data);
        let description_folder_inside = seen_inside(&logs, &description_folder);
        let placeholders = self.placeholders(cluster, view, &data_inside, &description_folder_inside);
        let context = NodeContext {
            real: self,
            node: &names[node],
            data: &data,
            logs: &logs,
            placeholders: &placeholders,
            is_first,
            is_new,
        };

        // If a launcher starts this node's server, its recorded command and files are used.
        let launched_server = view.launched.get(&node);
        if is_new {
            if let Some(server) = launched_server {
                server.files.copy(&logs, &data, &NodeFiles::default())?;
            }
            // temblor writes the files from outside the machine, so their paths need the host's folders.
            let host_placeholders = self.placeholders(cluster, view, &data, &description_folder);
            for file in self.files_on(names, node) {
                // Daemons start in the data directory, so that is what a relative path means.
                context.write(file, &data.join(host_placeholders.fill(&file.path)))?;
            }
        }

        // This folder has links to the replacement programs that `PATH` would not lead to.
        let links_folder = self.link_replacements(&logs)?.map(|folder| seen_inside(&logs, &folder));
        let environment = || prepend_to_path(self.environment(), links_folder.as_deref());

        let processes = self.daemons_on(names, node);
        let mut daemons = Vec::new();
        for process in &processes {
            if process.is_launched() {
                let server =
                    launched_server.ok_or_else(|| io::Error::other("the launcher has not started its server"))?;
                daemons.push(self.server_program(&context, process, server)?);
                continue;
            }
            let join_arguments: &[String] = if view.joined.contains_key(&node) { &process.joined } else { &[] };
            daemons.push(self.daemon_program(&context, process, join_arguments, environment())?);
        }
        // One more container runs the test commands written for Antithesis, if this node has them.
        daemons.extend(self.test_container(&context, names)?);

        // A first node that has lost its data is prepared as a joining member, with the placeholders of one.
        let first_daemon = processes.first().map_or("", |process| &process.name);
        let joining_placeholders = self
            .view_for_rejoining(cluster, view)
            .map(|view| self.placeholders(cluster, &view, &data_inside, &description_folder_inside));
        let joining_context =
            joining_placeholders.as_ref().map(|placeholders| NodeContext { placeholders, is_first: false, ..context });
        let preparations = self.preparations(&context, joining_context.as_ref(), first_daemon, &environment())?;

        let adapter = self.adapter_program(
            &context,
            cluster,
            prepend_to_path(self.environment_of(role), links_folder.as_deref()),
        )?;
        let hosts = names.iter().enumerate().map(|(at, name)| (name.clone(), address(at))).collect();
        Ok(MachineSpec { name: names[node].clone(), hosts, preparations, daemons, adapter, data, logs })
    }

    /// The membership in which a role's first node, after its data was wiped, counts as newly joined. Its usual
    /// preparation would found a second cluster. `None` if this is not such a node, or it has no way to join.
    fn view_for_rejoining(
        &self,
        Membership { names, node, .. }: Membership<'_>,
        view: &MemberView,
    ) -> Option<MemberView> {
        let role = self.role(&names[node]);
        let members = self.members(role, names, view, node);
        // No node takes over from a `fixed_primary`. `others` is a step's command for all nodes but the first.
        let has_successor = members.len() > 1 && members[0] == node && !self.description.fixed_primary;
        let can_join = self.description.prepare.iter().any(|step| step.role == role.name && !step.others.is_empty());
        if !view.wiped.contains(&node) || !has_successor || !can_join {
            return None;
        }
        let mut joining = view.clone();
        // The generation, the number of machines that have had this name, stays the same.
        joining.joined.insert(node, view.generation(node));
        Some(joining)
    }

    /// The program of one daemon. `join_arguments` has the extra arguments of a node that joins a running cluster.
    fn daemon_program(
        &self,
        context: &NodeContext<'_>,
        process: &Process,
        join_arguments: &[String],
        mut environment: BTreeMap<String, String>,
    ) -> io::Result<Program> {
        // These variables make the Antithesis SDK log its assertions, if the system uses it.
        environment.extend(self.sdk_environment(context.logs, context.node, &process.name));
        // If the order of log lines is checked, ask the machine to log stdout apart from stderr.
        if process.has_ordered_events() {
            environment.insert(STDOUT_VARIABLE.to_owned(), "1".to_owned());
        }
        let command = [&process.command[..], join_arguments].concat();
        let spec = CommandSpec {
            name: &process.name,
            command: &command,
            environment: &self.environment_for_version(process),
            placement: process.placement(),
            retention: Retention::Daemon,
        };
        let mut program = context.program(&spec, environment)?;
        line_buffering::enable(context, process, &mut program)?;
        // The machine reads the daemon's restart policy from this variable.
        program.environment.extend(process.restart_variable());
        Ok(program)
    }

    /// The adapter of a node. If its role has none, the node's readiness check takes the adapter's place.
    fn adapter_program(
        &self,
        context: &NodeContext<'_>,
        cluster: Membership<'_>,
        mut environment: BTreeMap<String, String>,
    ) -> io::Result<Program> {
        // A machine sees only the folders of /tmp that its programs name. `HERE_VARIABLE`, `PATHS_VARIABLE` and
        // `IMAGES_VARIABLE` name those that actions, tests and containers may need later.
        let mut program = match &self.role(context.node).adapter {
            Some(adapter) => {
                self.program("adapter", &adapter.command, environment, &adapter.environment, context.placeholders)
            }
            None => {
                environment.insert(HERE_VARIABLE.to_owned(), context.placeholders.fill("{here}"));
                self.ready_check_of(cluster.names, cluster.node).adapter_substitute(context, environment)?
            }
        };

        if let Some(paths) = self.paths_of_tests() {
            program.environment.insert(PATHS_VARIABLE.to_owned(), context.placeholders.fill(&paths));
        }
        // Any one image will do, since `IMAGES_VARIABLE` only has to point into the cache.
        let images = self.description.images().filter_map(|reference| self.image(reference).ok());
        if let Some(image) = images.last() {
            program.environment.insert(IMAGES_VARIABLE.to_owned(), image.root().display().to_string());
        }
        Ok(program)
    }

    /// The programs that run before a node's first start. They share the volumes of `daemon`, the node's first daemon.
    /// Each step runs its command `all`, and then `first` on the first node or `others` on the rest. With `joining`,
    /// the node runs `others` with those placeholders.
    fn preparations(
        &self,
        context: &NodeContext<'_>,
        joining: Option<&NodeContext<'_>>,
        daemon: &str,
        base: &BTreeMap<String, String>,
    ) -> io::Result<Vec<Program>> {
        let role = self.role(context.node);
        if !context.is_new {
            return Ok(Vec::new());
        }
        let preparations = self.description.prepare.iter().filter(|prepare| prepare.role == role.name);
        let mut programs = Vec::new();
        for (index, prepare) in preparations.enumerate() {
            let name = format!("prepare-{}", index + 1);
            for command in prepare.commands(joining.unwrap_or(context).is_first) {
                let context = match joining {
                    Some(joining) if *command == prepare.others => joining,
                    _ => context,
                };
                let spec = CommandSpec {
                    name: &name,
                    command,
                    environment: &prepare.environment,
                    placement: prepare.placement(),
                    retention: Retention::Preparation(daemon),
                };
                programs.push(context.program(&spec, base.clone())?);
            }
        }
        Ok(programs)
    }

    /// Builds an operator's command for a node with this data directory. `peer` is the node that `{peer.…}` stands for.
    /// On the host, the command gets the adapter's environment.
    pub(crate) fn admin_command(
        &self,
        kind: &AdminCommand,
        (cluster, view): (Membership<'_>, &MemberView),
        peer: usize,
        data: &Path,
    ) -> io::Result<Program> {
        let node = &cluster.names[cluster.node];
        let role = self.role(node);
        let ready = self.ready_check_of(cluster.names, cluster.node);
        let name = kind.log_name();
        let Some((command, placement)) = self.find_admin_command(kind, role, &ready) else {
            return Err(io::Error::other(format!("the description has no command for {name}")));
        };

        let data = absolute(data)?;
        let logs = data.parent().unwrap_or(Path::new("/"));
        let mut placeholders = self
            .placeholders(cluster, view, &seen_inside(logs, &data), &seen_inside(logs, &self.unpack(logs)?))
            .with("peer.name", &cluster.names[peer])
            .with("peer.number", self.number(cluster.names, peer).to_string())
            .with("peer.address", address(peer).to_string());
        if role.membership.is_some() {
            placeholders = placeholders.with("peer.generation", view.generation(peer).to_string());
        }

        // The description's variables override those that temblor provides in `base_environment`.
        let mut base_environment = self.client_environment(role, logs)?;
        let mut overrides = match &role.adapter {
            Some(adapter) if placement.is_on_host() => adapter.environment.clone(),
            _ => BTreeMap::new(),
        };
        if let AdminCommand::Setup(at) = kind {
            base_environment.extend(self.sdk_environment(logs, node, &name));
            overrides.extend(self.description.setup[*at].environment.clone());
        }
        if *kind == AdminCommand::PrintCopy
            && let Some(table) = self.description.replicas_of(&role.name)
        {
            overrides.extend(table.environment.clone());
        }

        // With `is_first`, any files of the command are written without their extra text for the other nodes.
        let context = NodeContext {
            real: self,
            node,
            data: &data,
            logs,
            placeholders: &placeholders,
            is_first: true,
            is_new: false,
        };
        let program = context.program(
            &CommandSpec { environment: &overrides, ..CommandSpec::once(&name, command, placement) },
            base_environment,
        )?;
        // `limited` wraps the check so that it ends at its timeout.
        if *kind == AdminCommand::Ready { ready.limited(program) } else { Ok(program) }
    }

    /// Looks up an operator's command, and where it runs, for a node with this role and this readiness check.
    fn find_admin_command<'a>(
        &'a self,
        kind: &AdminCommand,
        role: &'a Role,
        ready: &'a Ready,
    ) -> Option<(&'a Vec<String>, Placement<'a>)> {
        let description = &self.description;
        let membership = role.membership.as_ref();
        match kind {
            AdminCommand::Action(name) => {
                let mut actions = description.action.iter();
                let action = actions.find(|action| action.name.get_ref() == name && action.role == role.name)?;
                Some((&action.command, Placement::within(&action.within)))
            }
            AdminCommand::Setup(at) => description.setup.get(*at).map(|step| (&step.command, step.placement())),
            AdminCommand::Upgrade(key) => {
                Some((description.upgrade.command(key)?, Placement::within(&description.upgrade.within)))
            }
            // This node may have no check, although other nodes of its role have one. Its image may have no `true`.
            AdminCommand::Ready if ready.command.is_empty() => Some((&ALWAYS_SUCCEEDS, Placement::default())),
            AdminCommand::Ready => Some((&ready.command, Placement::within(&ready.within))),
            AdminCommand::PrintCopy => description
                .replicas_of(&role.name)
                .map(|table| (table.command.get_ref(), Placement::within(&table.container))),
            AdminCommand::Remove => membership.map(|table| (&table.remove, Placement::within(&table.within))),
            AdminCommand::Add => membership.map(|table| (&table.add, Placement::within(&table.within))),
            AdminCommand::Promote => membership.map(|table| (&table.promote, Placement::within(&table.within))),
        }
    }

    /// Builds a program that runs among the host's files. The description's variables, `overrides`, override
    /// `environment`.
    pub(super) fn program(
        &self,
        name: &str,
        command: &[String],
        mut environment: BTreeMap<String, String>,
        overrides: &BTreeMap<String, String>,
        placeholders: &Placeholders,
    ) -> Program {
        environment.extend(
            overrides.iter().map(|(name, value)| (name.clone(), self.fill_with_replacements(value, placeholders))),
        );
        let mut filled = self.command(command, placeholders);
        // If the command is a Python script, this may put an interpreter in front.
        self.use_python(command, &mut filled, &mut environment);
        Program { name: name.to_owned(), command: filled, environment }
    }

    /// The placeholders that are known before a run: only `{here}`, and only for the user's own description.
    pub(super) fn static_placeholders(&self) -> Placeholders {
        match &self.folder {
            Some(description_folder) => Placeholders::default().with("here", description_folder.to_string_lossy()),
            None => Placeholders::default(),
        }
    }

    /// Readers for the logs of a node's daemons, from now on. Of the placeholders in patterns, only `{name}` is filled
    /// in.
    pub fn claims(&self, logs: &Path, node: &str) -> Vec<LogReader> {
        let placeholders = Placeholders::default().with("name", node);
        let mut readers = Vec::new();
        for (_, daemon) in self.description.processes_of(self.role(node)) {
            readers.push(LogReader::of_daemon(logs.join(format!("{node}.{}.log", daemon.name)), daemon, &placeholders));
        }
        readers
    }

    /// Readers of all logs of a node with this data directory, from now on. A daemon's logs come with the daemon's
    /// position in the description. If the node has an adapter, its `stderr` comes last, without a position.
    pub(crate) fn log_readers(
        &self,
        (cluster, view): (Membership<'_>, &MemberView),
        data: &Path,
        stderr: PathBuf,
    ) -> Vec<(Option<usize>, LogReader)> {
        let node = &cluster.names[cluster.node];
        let data = absolute(data).unwrap_or_else(|_| data.to_owned());
        let logs = data.parent().unwrap_or(Path::new("/"));
        let description_folder = self.folder.clone().unwrap_or_default();
        let placeholders =
            self.placeholders(cluster, view, &seen_inside(logs, &data), &seen_inside(logs, &description_folder));

        let adapter_reader = self.role(node).adapter.as_ref().map(|adapter| {
            let forbidden =
                Forbidden::new(super::ForbiddenMatch::ADAPTER, &adapter.forbidden, &adapter.allowed, &placeholders);
            // The empty list means no patterns for leader claims. After `EXITED`, its report that a daemon exited, the
            // machine quotes that daemon's log, which is not the adapter's output.
            LogReader::new(stderr, Vec::new())
                .with_events(&adapter.events, &placeholders)
                .forbidding(forbidden)
                .until(EXITED)
        });

        let mut readers = Vec::new();
        for (position, daemon) in self.description.processes_of(self.role(node)) {
            let log = logs.join(format!("{node}.{}.log", daemon.name));
            for reader in daemon_log_readers(daemon, log, &data, &placeholders) {
                readers.push((Some(position), reader));
            }
        }
        if let Some(reader) = adapter_reader {
            readers.push((None, reader));
        }
        readers
    }
}

/// The readers of a daemon's main `log` and, if it has them, of its separate stdout and its own log file in `data`.
fn daemon_log_readers(daemon: &Process, log: PathBuf, data: &Path, placeholders: &Placeholders) -> Vec<LogReader> {
    let stdout =
        daemon.has_ordered_events().then(|| LogReader::of_daemon(log.with_extension(STDOUT_LOG), daemon, placeholders));
    // `on_disk` marks a log that the daemon writes itself, at this path in its data directory.
    let log_file = daemon
        .log_path(placeholders)
        .map(|path| LogReader::of_daemon(data.join(&path), daemon, placeholders).on_disk(path));
    // If stdout has a log of its own, the main log is stderr alone, whose lines arrive at once.
    let main = LogReader::of_daemon(log, daemon, placeholders).unbuffered(stdout.is_some());
    [Some(main), stdout, log_file].into_iter().flatten().collect()
}
