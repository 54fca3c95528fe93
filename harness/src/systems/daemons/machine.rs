//! Turns a *description*, the TOML file of a real system, into the *machine* (set of namespaces) of one node.
//!
//! The result is a [`MachineSpec`], which the testbed starts: the node's preparations, its *daemons* (the system's
//! processes) and its *adapter* (the client). This file also builds the commands of an operator, the environment of the
//! programs, and the watchers of the node's logs ([`Claims`]).
//!
//! [`Real`] is the loaded description, and a *role* is a kind of node in it. A command as the user wrote it
//! ([`Written`]) has placeholders such as `{name}`, whose values are [`Words`]. A [`Site`] has one node's values and
//! folders, and turns such a command into a [`Program`]. [`seen_inside`] maps a host's path to the machine's.
//!
//! A `MemberView` lists the nodes that are absent, have `joined` the running cluster, or were `wiped` of their files. A
//! `Placement` says whether a command runs on the host's files or in a container, and a `Life` which of that
//! container's files are kept. *Chosen* programs are those that the user has replaced with `--bin`.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::{Path, PathBuf, absolute};
use std::sync::LazyLock;
use std::{env, io};

use super::containers::Placement;
use super::description::Process;
use super::folders::expanded;
use super::forbidden::Forbidden;
use super::placeholders::Words;
use super::python::without_shim;
use super::ready::Ready;
use super::roles::Role;
use super::site::{Life, Site, Written};
use super::{Claims, MemberView, Real, line_buffering};
use crate::host::wildcard::Wildcard;
use crate::testbed::launcher::files::NodeFiles;
use crate::testbed::machines::control::{STDOUT_LOG, STDOUT_VARIABLE};
use crate::testbed::machines::{EXITED, MachineSpec, Program, address, seen_inside};

/// The folders of daemons that are not in the usual `PATH`.
pub(crate) const SYSTEM_PATH: &str = "/usr/local/sbin:/usr/sbin:/sbin";
/// The variables that name a proxy, in either case.
const PROXIES: [&str; 3] = ["http_proxy", "https_proxy", "all_proxy"];

/// The variable with the folder of the description.
const HERE: &str = "TEMBLOR_HERE";
/// The variable with the paths that tests name, so that their machine sees them.
const PATHS: &str = "TEMBLOR_PATHS";
/// The variable with a path in the image cache, so that the machine sees the cache.
const IMAGES: &str = "TEMBLOR_IMAGES";
/// A command that succeeds.
static ALWAYS: LazyLock<Vec<String>> = LazyLock::new(|| vec!["true".to_owned()]);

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

impl Real {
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
        let here = self.unpack(&logs)?;
        // The first of a role's current members founds the cluster. A node that joins sees itself last.
        let is_first = self.members(role, names, view, node).first() == Some(&node);
        let words = self.words(cluster, view, &seen_inside(&logs, &data), &seen_inside(&logs, &here));
        let site = Site { real: self, node: &names[node], data: &data, logs: &logs, words: &words, is_first, is_new };

        let launched = view.launched.get(&node);
        if is_new {
            if let Some(server) = launched {
                server.files.copy(&logs, &data, &NodeFiles::default())?;
            }
            // temblor writes the files from outside the machine, so their paths need the host's folders.
            let host_words = self.words(cluster, view, &data, &here);
            for file in self.files_on(names, node) {
                // Daemons start in the data directory, so that is what a relative path means.
                site.write(file, &data.join(host_words.fill(&file.path)))?;
            }
        }

        // This folder has links to the chosen programs that `PATH` would not lead to.
        let renamed = self.link_renamed(&logs)?.map(|folder| seen_inside(&logs, &folder));
        let environment = || prepend_to_path(self.environment(), renamed.as_deref());

        let processes = self.daemons_on(names, node);
        let mut daemons = Vec::new();
        for process in &processes {
            if process.is_launched() {
                let server = launched.ok_or_else(|| io::Error::other("the launcher has not started its server"))?;
                daemons.push(self.server_program(&site, process, server)?);
                continue;
            }
            let joined: &[String] = if view.joined.contains_key(&node) { &process.joined } else { &[] };
            daemons.push(self.daemon_program(&site, process, joined, environment())?);
        }
        // One more container runs the test commands written for Antithesis, if this node has them.
        daemons.extend(self.companion(&site, names)?);

        // A first node that has lost its data is prepared as a joining member, with the placeholders of one.
        let first_daemon = processes.first().map_or("", |process| &process.name);
        let joining_words = self
            .view_for_rejoining(cluster, view)
            .map(|view| self.words(cluster, &view, &seen_inside(&logs, &data), &seen_inside(&logs, &here)));
        let joining_site = joining_words.as_ref().map(|words| Site { words, is_first: false, ..site });
        let preparations = self.preparations(&site, joining_site.as_ref(), first_daemon, &environment())?;

        let adapter =
            self.adapter_program(&site, cluster, prepend_to_path(self.environment_of(role), renamed.as_deref()))?;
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

    /// The program of one daemon. `joined` has the extra arguments of a node that joins a running cluster.
    fn daemon_program(
        &self,
        site: &Site<'_>,
        process: &Process,
        joined: &[String],
        mut environment: BTreeMap<String, String>,
    ) -> io::Result<Program> {
        // These variables make the Antithesis SDK log its assertions, if the system uses it.
        environment.extend(self.sdk_environment(site.logs, site.node, &process.name));
        // If the order of log lines is checked, ask the machine to log stdout apart from stderr.
        if process.has_ordered_events() {
            environment.insert(STDOUT_VARIABLE.to_owned(), "1".to_owned());
        }
        let command = [&process.command[..], joined].concat();
        let written = Written {
            name: &process.name,
            command: &command,
            environment: &self.environment_for_version(process),
            placement: process.placement(),
            life: Life::Daemon,
        };
        let mut program = site.program(&written, environment)?;
        line_buffering::enable(site, process, &mut program)?;
        // The machine reads the daemon's restart policy from this variable.
        program.environment.extend(process.restart_variable());
        Ok(program)
    }

    /// The adapter of a node. If its role has none, the node's readiness check stands in for it.
    fn adapter_program(
        &self,
        site: &Site<'_>,
        cluster: Membership<'_>,
        mut environment: BTreeMap<String, String>,
    ) -> io::Result<Program> {
        // A machine sees only the folders of /tmp that its programs name. `HERE`, `PATHS` and `IMAGES` name those that
        // actions, tests and containers may need later.
        let mut program = match &self.role(site.node).adapter {
            Some(adapter) => self.program("adapter", &adapter.command, environment, &adapter.environment, site.words),
            None => {
                environment.insert(HERE.to_owned(), site.words.fill("{here}"));
                self.check_of(cluster.names, cluster.node).stand_in(site, environment)?
            }
        };

        if let Some(paths) = self.paths_of_tests() {
            program.environment.insert(PATHS.to_owned(), site.words.fill(&paths));
        }
        // Any one image will do, since `IMAGES` only has to point into the cache.
        let images = self.description.images().filter_map(|written| self.image(written).ok());
        if let Some(image) = images.last() {
            program.environment.insert(IMAGES.to_owned(), image.root().display().to_string());
        }
        Ok(program)
    }

    /// The programs that run before a node's first start. They share the volumes of `daemon`, the node's first daemon.
    /// Each step runs its command `all`, and then `first` on the first node or `others` on the rest. With `joining`,
    /// the node runs `others` with those placeholders.
    fn preparations(
        &self,
        site: &Site<'_>,
        joining: Option<&Site<'_>>,
        daemon: &str,
        base: &BTreeMap<String, String>,
    ) -> io::Result<Vec<Program>> {
        let role = self.role(site.node);
        if !site.is_new {
            return Ok(Vec::new());
        }
        let preparations = self.description.prepare.iter().filter(|prepare| prepare.role == role.name);
        let mut programs = Vec::new();
        for (at, prepare) in preparations.enumerate() {
            let name = format!("prepare-{}", at + 1);
            for command in prepare.commands(joining.unwrap_or(site).is_first) {
                let site = match joining {
                    Some(joining) if *command == prepare.others => joining,
                    _ => site,
                };
                let written = Written {
                    name: &name,
                    command,
                    environment: &prepare.environment,
                    placement: prepare.placement(),
                    life: Life::Preparation(daemon),
                };
                programs.push(site.program(&written, base.clone())?);
            }
        }
        Ok(programs)
    }

    /// Builds an operator's command for a node with this data directory. `peer` is the node that `{peer.…}` stands for.
    /// On the host, the command gets the adapter's environment.
    pub(crate) fn admin_command(
        &self,
        which: &AdminCommand,
        (cluster, view): (Membership<'_>, &MemberView),
        peer: usize,
        data: &Path,
    ) -> io::Result<Program> {
        let node = &cluster.names[cluster.node];
        let role = self.role(node);
        let ready = self.check_of(cluster.names, cluster.node);
        let name = which.log_name();
        let Some((command, placement)) = self.find_admin_command(which, role, &ready) else {
            return Err(io::Error::other(format!("the description has no command for {name}")));
        };

        let data = absolute(data)?;
        let logs = data.parent().unwrap_or(Path::new("/"));
        let mut words = self
            .words(cluster, view, &seen_inside(logs, &data), &seen_inside(logs, &self.unpack(logs)?))
            .with("peer.name", &cluster.names[peer])
            .with("peer.number", self.number(cluster.names, peer).to_string())
            .with("peer.address", address(peer).to_string());
        if role.membership.is_some() {
            words = words.with("peer.generation", view.generation(peer).to_string());
        }

        // The description's variables (`own`) override those that temblor provides (`base`).
        let mut base = self.client_environment(role, logs)?;
        let mut own = match &role.adapter {
            Some(adapter) if placement.is_on_host() => adapter.environment.clone(),
            _ => BTreeMap::new(),
        };
        if let AdminCommand::Setup(at) = which {
            base.extend(self.sdk_environment(logs, node, &name));
            own.extend(self.description.setup[*at].environment.clone());
        }
        if *which == AdminCommand::PrintCopy
            && let Some(table) = self.description.replicas_of(&role.name)
        {
            own.extend(table.environment.clone());
        }

        // With `is_first`, any files of the command are written without their extra text for the other nodes.
        let site = Site { real: self, node, data: &data, logs, words: &words, is_first: true, is_new: false };
        let program = site.program(&Written { environment: &own, ..Written::once(&name, command, placement) }, base)?;
        // `limited` wraps the check so that it ends at its timeout.
        if *which == AdminCommand::Ready { ready.limited(program) } else { Ok(program) }
    }

    /// Looks up an operator's command, and where it runs, for a node with this role and this readiness check.
    fn find_admin_command<'a>(
        &'a self,
        which: &AdminCommand,
        role: &'a Role,
        ready: &'a Ready,
    ) -> Option<(&'a Vec<String>, Placement<'a>)> {
        let description = &self.description;
        let membership = role.membership.as_ref();
        match which {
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
            AdminCommand::Ready if ready.command.is_empty() => Some((&ALWAYS, Placement::default())),
            AdminCommand::Ready => Some((&ready.command, Placement::within(&ready.within))),
            AdminCommand::PrintCopy => description
                .replicas_of(&role.name)
                .map(|table| (table.command.get_ref(), Placement::within(&table.container))),
            AdminCommand::Remove => membership.map(|table| (&table.remove, Placement::within(&table.within))),
            AdminCommand::Add => membership.map(|table| (&table.add, Placement::within(&table.within))),
            AdminCommand::Promote => membership.map(|table| (&table.promote, Placement::within(&table.within))),
        }
    }

    /// The environment of an operator or a test on a node of this role.
    pub(super) fn client_environment(&self, role: &Role, logs: &Path) -> io::Result<BTreeMap<String, String>> {
        let renamed = self.link_renamed(logs)?.map(|folder| seen_inside(logs, &folder));
        Ok(prepend_to_path(self.environment_of(role), renamed.as_deref()))
    }

    /// Builds a program that runs among the host's files. The description's variables, `own`, override `environment`.
    pub(super) fn program(
        &self,
        name: &str,
        command: &[String],
        mut environment: BTreeMap<String, String>,
        own: &BTreeMap<String, String>,
        words: &Words,
    ) -> Program {
        // `with_chosen` and `command` fill in the placeholders and the chosen programs.
        environment.extend(own.iter().map(|(name, value)| (name.clone(), self.with_chosen(value, words))));
        let mut filled = self.command(command, words);
        // If the command is a Python script, this may put an interpreter in front.
        self.use_python(command, &mut filled, &mut environment);
        Program { name: name.to_owned(), command: filled, environment }
    }

    /// The base environment of all programs: a `PATH` in which the programs that the user chose come first.
    pub(super) fn environment(&self) -> BTreeMap<String, String> {
        let chosen = self.description.programs.iter().filter_map(|name| self.chosen.get(name)?.parent());
        let mut folders: Vec<String> = chosen.map(|folder| folder.display().to_string()).collect();
        folders.dedup();
        // `without_shim` puts the real `python3` ahead of a version manager's slow wrapper.
        folders.extend(env::var("PATH").map(|path| without_shim(&path, SYSTEM_PATH)));
        folders.extend(self.own_path());
        folders.push(SYSTEM_PATH.to_owned());
        BTreeMap::from([("PATH".to_owned(), folders.join(":"))])
    }

    /// The folders of the description's `path`.
    pub(super) fn own_path(&self) -> Vec<String> {
        self.own_words().fill_all(&self.description.path).iter().flat_map(|entry| expanded(entry)).collect()
    }

    /// The base environment, within the Python virtual environment of the main role, if it has one.
    pub(super) fn adapter_environment(&self) -> BTreeMap<String, String> {
        self.environment_of(&self.description.roles[0])
    }

    /// The base environment, within the Python virtual environment of this role, if it has one.
    pub(super) fn environment_of(&self, role: &Role) -> BTreeMap<String, String> {
        let Some(venv) = self.venv(role) else { return self.environment() };
        let mut environment = prepend_to_path(self.environment(), Some(&venv.join("bin")));
        environment.insert("VIRTUAL_ENV".to_owned(), venv.display().to_string());
        environment
    }

    /// The Python virtual environment of a role's adapter. A role without an adapter uses that of the first adapter.
    pub(super) fn venv(&self, role: &Role) -> Option<PathBuf> {
        let adapter = role.adapter.as_ref().unwrap_or(&self.description.adapter);
        let venv = adapter.venv.as_ref()?;
        Some(self.own_words().fill(venv).into())
    }

    /// The placeholders that are known before a run: only `{here}`, and only for the user's own description.
    pub(super) fn own_words(&self) -> Words {
        match &self.folder {
            Some(here) => Words::default().with("here", here.to_string_lossy()),
            None => Words::default(),
        }
    }

    /// The user's variables that must not reach the programs: those in `unset`, and proxies, which no machine can
    /// reach.
    pub(crate) fn unset(&self) -> Vec<OsString> {
        env::vars_os().map(|(name, _)| name).filter(|name| self.must_unset(&name.to_string_lossy())).collect()
    }

    fn must_unset(&self, variable: &str) -> bool {
        PROXIES.contains(&&*variable.to_lowercase())
            || self.description.unset.iter().any(|pattern| Wildcard::new(pattern).matches(variable))
    }

    /// Watchers of the logs of a node's daemons, from now on. Of the placeholders in patterns, only `{name}` is filled
    /// in.
    pub fn claims(&self, logs: &Path, node: &str) -> Vec<Claims> {
        let words = Words::default().with("name", node);
        let mut watchers = Vec::new();
        for (_, daemon) in self.description.processes_of(self.role(node)) {
            watchers.push(Claims::of_daemon(logs.join(format!("{node}.{}.log", daemon.name)), daemon, &words));
        }
        watchers
    }

    /// Watchers of all logs of a node with this data directory, from now on. A daemon's logs come with the daemon's
    /// position in the description. If the node has an adapter, its `stderr` comes last, without a position.
    pub(crate) fn logs_of(
        &self,
        (cluster, view): (Membership<'_>, &MemberView),
        data: &Path,
        stderr: PathBuf,
    ) -> Vec<(Option<usize>, Claims)> {
        let node = &cluster.names[cluster.node];
        let data = absolute(data).unwrap_or_else(|_| data.to_owned());
        let logs = data.parent().unwrap_or(Path::new("/"));
        let here = self.folder.clone().unwrap_or_default();
        let words = self.words(cluster, view, &seen_inside(logs, &data), &seen_inside(logs, &here));

        let adapter_watcher = self.role(node).adapter.as_ref().map(|adapter| {
            let forbidden = Forbidden::new(super::Hit::ADAPTER, &adapter.forbidden, &adapter.allowed, &words);
            // The empty list means no patterns for leader claims. After `EXITED`, its report that a daemon exited, the
            // machine quotes that daemon's log, which is not the adapter's output.
            Claims::new(stderr, Vec::new()).with_events(&adapter.events, &words).forbidding(forbidden).until(EXITED)
        });

        let mut watchers = Vec::new();
        for (at, daemon) in self.description.processes_of(self.role(node)) {
            let log = logs.join(format!("{node}.{}.log", daemon.name));
            for watcher in daemon_log_watchers(daemon, log, &data, &words) {
                watchers.push((Some(at), watcher));
            }
        }
        if let Some(watcher) = adapter_watcher {
            watchers.push((None, watcher));
        }
        watchers
    }
}

/// The watchers of a daemon's main `log` and, if it has them, of its separate stdout and its own log file in `data`.
fn daemon_log_watchers(daemon: &Process, log: PathBuf, data: &Path, words: &Words) -> Vec<Claims> {
    let stdout = daemon.has_ordered_events().then(|| Claims::of_daemon(log.with_extension(STDOUT_LOG), daemon, words));
    // `on_disk` marks a log that the daemon writes itself, at this path in its data directory.
    let own_file = daemon.log_path(words).map(|path| Claims::of_daemon(data.join(&path), daemon, words).on_disk(path));
    // If stdout has a log of its own, the main log is stderr alone, whose lines arrive at once.
    let main = Claims::of_daemon(log, daemon, words).unbuffered(stdout.is_some());
    [Some(main), stdout, own_file].into_iter().flatten().collect()
}

/// Puts a folder first in the `PATH` of an environment.
fn prepend_to_path(mut environment: BTreeMap<String, String>, folder: Option<&Path>) -> BTreeMap<String, String> {
    if let Some((folder, path)) = folder.zip(environment.get_mut("PATH")) {
        *path = format!("{}:{path}", folder.display());
    }
    environment
}
