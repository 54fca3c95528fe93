//! Turns a description into the machine of a node: its files, its daemons and its adapter.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::{Path, PathBuf, absolute};
use std::sync::LazyLock;
use std::{env, io};

use super::containers::Placement;
use super::description::Prepare;
use super::folders::expanded;
use super::forbidden::Forbidden;
use super::placeholders::Words;
use super::roles::{MemberCommands, Role};
use super::site::{Life, Site, Written};
use super::{Claims, MemberView, Real};
use crate::host::wildcard::Wildcard;
use crate::testbed::machines::control::{STDOUT_LOG, STDOUT_VARIABLE};
use crate::testbed::machines::{EXITED, MachineSpec, Program, address, seen_inside};

/// The folder of daemons that are not in the usual `PATH`.
const SYSTEM_PATH: &str = "/usr/local/sbin:/usr/sbin:/sbin";
/// The variables that name a proxy, in either case.
const PROXIES: [&str; 3] = ["http_proxy", "https_proxy", "all_proxy"];

/// The variable with the folder of the description.
const HERE: &str = "TEMBLOR_HERE";
/// The variable with the paths that tests name, so that their machine sees them.
const PATHS: &str = "TEMBLOR_PATHS";
/// The same for the cache of images.
const IMAGES: &str = "TEMBLOR_IMAGES";
/// A command that succeeds.
static ALWAYS: LazyLock<Vec<String>> = LazyLock::new(|| vec!["true".to_owned()]);

/// A node among the others.
#[derive(Clone, Copy, Debug)]
pub struct Membership<'a> {
    /// All nodes.
    pub names: &'a [String],
    /// Its position.
    pub node: usize,
    /// Whether this is its first start.
    pub is_new: bool,
}

/// A command that runs on a machine beside its daemons.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum AdminCommand {
    /// The action with this name.
    Action(String),
    /// The set-up step at this position.
    Setup(usize),
    /// The `ready` of a role.
    Ready,
    /// The commands that change the members.
    Remove,
    Add,
    Promote,
    /// The command of `[upgrade]` with this key.
    Upgrade(&'static str),
}

impl Real {
    /// The machine of a node. At its first start, its files are written.
    ///
    /// # Errors
    /// They can't be written.
    pub fn machine_spec(&self, cluster: Membership<'_>, data: PathBuf, logs: PathBuf) -> io::Result<MachineSpec> {
        self.machine_spec_among(cluster, &MemberView::default(), data, logs)
    }

    /// The same in a cluster whose members have changed.
    pub(crate) fn machine_spec_among(
        &self,
        cluster: Membership<'_>,
        view: &MemberView,
        data: PathBuf,
        logs: PathBuf,
    ) -> io::Result<MachineSpec> {
        let Membership { names, node, is_new } = cluster;
        let (role, here) = (self.role(&names[node]), self.unpack(&logs)?);
        let is_first = self.members(role, names, view, node).first() == Some(&node);
        let words = self.words(cluster, view, &seen_inside(&logs, &data), &seen_inside(&logs, &here));
        let site = Site { real: self, node: &names[node], data: &data, logs: &logs, words: &words, is_first, is_new };
        if is_new {
            let outside = self.words(cluster, view, &data, &here);
            // Daemons start in the data directory, so that is what a relative path means.
            self.files_on(names, node).try_for_each(|file| site.write(file, &data.join(outside.fill(&file.path))))?;
        }
        let renamed = self.link_renamed(&logs)?.map(|folder| seen_inside(&logs, &folder));
        let base = |environment| with_first(environment, renamed.as_deref());
        let (written, mut daemons) = (self.daemons_on(names, node), Vec::new());
        for of in &written {
            let joined = if view.joined.contains_key(&node) { &of.joined[..] } else { &[] };
            let (name, command, placement) = (&*of.name, &[&of.command[..], joined].concat(), of.placement());
            let mut environment = base(self.environment());
            environment.extend(self.sdk_environment(&logs, &names[node], name));
            environment.extend(of.has_ordered_events().then(|| (STDOUT_VARIABLE.to_owned(), "1".to_owned())));
            let daemon = Written { name, command, environment: &of.environment, placement, life: Life::Daemon };
            let mut program = site.program(&daemon, environment)?;
            program.environment.extend(of.restart_variable());
            daemons.push(program);
        }
        daemons.extend(self.companion(&site, names)?);
        let preparations =
            self.preparations(&site, written.first().map_or("", |of| &of.name), &base(self.environment()))?;
        let mut adapter = match &role.adapter {
            Some(of) => self.program("adapter", &of.command, base(self.environment_of(role)), &of.environment, &words),
            None => {
                let mut environment = base(self.environment_of(role));
                // A machine sees only those folders of /tmp that it names, and its actions may need the description's.
                environment.insert(HERE.to_owned(), words.fill("{here}"));
                self.check_of(names, node).stand_in(&site, environment)?
            }
        };
        adapter.environment.extend(self.paths_of_tests().map(|paths| (PATHS.to_owned(), words.fill(&paths))));
        let roots =
            self.description.images().filter_map(|image| Some(self.image(image).ok()?.root().display().to_string()));
        adapter.environment.extend(roots.last().map(|root| (IMAGES.to_owned(), root)));
        let hosts = names.iter().enumerate().map(|(at, name)| (name.clone(), address(at))).collect();
        Ok(MachineSpec { name: names[node].clone(), hosts, preparations, daemons, adapter, data, logs })
    }

    /// What runs before the first start of a node whose first daemon has this name.
    fn preparations(&self, site: &Site<'_>, daemon: &str, base: &BTreeMap<String, String>) -> io::Result<Vec<Program>> {
        let role = &self.role(site.node).name;
        let all = self.description.prepare.iter().filter(|prepare| site.is_new && prepare.role == *role);
        let commands =
            (1..).zip(all).flat_map(|(number, of)| of.commands(site.is_first).map(move |it| (number, of, it)));
        let program = |(number, of, command): (usize, &Prepare, &Vec<String>)| {
            let (name, life) = (&format!("prepare-{number}"), Life::Preparation(daemon));
            site.program(
                &Written { name, command, environment: &of.environment, placement: of.placement(), life },
                base.clone(),
            )
        };
        commands.map(program).collect()
    }

    /// An operator's command on a node with this data directory. It gets the adapter's environment.
    pub(crate) fn admin_command(
        &self,
        which: &AdminCommand,
        (cluster, view): (Membership<'_>, &MemberView),
        peer: usize,
        data: &Path,
    ) -> io::Result<Program> {
        let (description, role) = (&self.description, self.role(&cluster.names[cluster.node]));
        let changes = role.membership.as_ref();
        let of_members = |command: fn(&MemberCommands) -> &Vec<String>| {
            changes.map(|of| (command(of), Placement::within(&of.within)))
        };
        let step = if let AdminCommand::Setup(step) = which { description.setup.get(*step) } else { None };
        let ready = self.check_of(cluster.names, cluster.node);
        let (name, command) = match which {
            AdminCommand::Action(name) => {
                let action =
                    description.action.iter().find(|action| action.name.get_ref() == name && action.role == role.name);
                (format!("action-{name}"), action.map(|action| (&action.command, Placement::within(&action.within))))
            }
            AdminCommand::Setup(at) => {
                (format!("setup-{}", at + 1), step.map(|step| (&step.command, step.placement())))
            }
            AdminCommand::Upgrade(key) => {
                let placement = Placement::within(&description.upgrade.within);
                (format!("upgrade-{key}"), description.upgrade.command(key).map(|command| (command, placement)))
            }
            AdminCommand::Ready => {
                // Other nodes of its role have one.
                let command = if ready.command.is_empty() { &*ALWAYS } else { &ready.command };
                ("ready".to_owned(), Some((command, Placement::within(&ready.within))))
            }
            AdminCommand::Remove => ("member-remove".to_owned(), of_members(|of| &of.remove)),
            AdminCommand::Add => ("member-add".to_owned(), of_members(|of| &of.add)),
            AdminCommand::Promote => ("member-promote".to_owned(), of_members(|of| &of.promote)),
        };
        let (command, placement) =
            command.ok_or_else(|| io::Error::other(format!("the description has no command for {name}")))?;
        let data = absolute(data)?;
        let logs = data.parent().unwrap_or(Path::new("/"));
        let mut words = self
            .words(cluster, view, &seen_inside(logs, &data), &seen_inside(logs, &self.unpack(logs)?))
            .with("peer.name", &cluster.names[peer])
            .with("peer.number", self.number(cluster.names, peer).to_string())
            .with("peer.address", address(peer).to_string());
        if changes.is_some() {
            words = words.with("peer.generation", view.generation(peer).to_string());
        }
        let (mut base, node) = (self.client_environment(role, logs)?, &cluster.names[cluster.node]);
        let adapter = role.adapter.as_ref().filter(|_| placement.is_on_host());
        let mut own = adapter.map(|adapter| adapter.environment.clone()).unwrap_or_default();
        if let Some(step) = step {
            base.extend(self.sdk_environment(logs, node, &name));
            own.extend(step.environment.clone());
        }
        let site = Site { real: self, node, data: &data, logs, words: &words, is_first: true, is_new: false };
        let program = site.program(&Written { environment: &own, ..Written::once(&name, command, placement) }, base)?;
        if *which == AdminCommand::Ready { ready.limited(program) } else { Ok(program) }
    }

    /// The environment of an operator or a test on a node of this role.
    pub(super) fn client_environment(&self, role: &Role, logs: &Path) -> io::Result<BTreeMap<String, String>> {
        let renamed = self.link_renamed(logs)?.map(|folder| seen_inside(logs, &folder));
        Ok(with_first(self.environment_of(role), renamed.as_deref()))
    }

    pub(super) fn program(
        &self,
        name: &str,
        command: &[String],
        mut environment: BTreeMap<String, String>,
        own: &BTreeMap<String, String>,
        words: &Words,
    ) -> Program {
        environment.extend(own.iter().map(|(name, value)| (name.clone(), self.with_chosen(value, words))));
        let mut command = self.command(command, words);
        self.use_python(&mut command, &mut environment);
        Program { name: name.to_owned(), command, environment }
    }

    /// The environment of its programs.
    pub(super) fn environment(&self) -> BTreeMap<String, String> {
        let chosen = self.description.programs.iter().filter_map(|name| self.chosen.get(name)?.parent());
        let mut folders: Vec<String> = chosen.map(|folder| folder.display().to_string()).collect();
        folders.dedup();
        folders.extend(env::var("PATH"));
        folders.extend(self.own_words().fill_all(&self.description.path).iter().flat_map(|entry| expanded(entry)));
        folders.push(SYSTEM_PATH.to_owned());
        BTreeMap::from([("PATH".to_owned(), folders.join(":"))])
    }

    /// The same within the virtual environment of the main role's adapter, or of the first one.
    pub(super) fn adapter_environment(&self) -> BTreeMap<String, String> {
        self.environment_of(&self.description.roles[0])
    }

    /// The same for any role.
    pub(super) fn environment_of(&self, role: &Role) -> BTreeMap<String, String> {
        let Some(venv) = self.venv(role) else { return self.environment() };
        let mut environment = with_first(self.environment(), Some(&venv.join("bin")));
        environment.insert("VIRTUAL_ENV".to_owned(), venv.display().to_string());
        environment
    }

    pub(super) fn venv(&self, role: &Role) -> Option<PathBuf> {
        Some(self.own_words().fill(role.adapter.as_ref().unwrap_or(&self.description.adapter).venv.as_ref()?).into())
    }

    /// The words that are known before a run.
    pub(super) fn own_words(&self) -> Words {
        self.folder.iter().fold(Words::default(), |words, here| words.with("here", here.to_string_lossy()))
    }

    /// The user's variables that must not reach its programs. No machine can reach a proxy.
    pub(crate) fn unset(&self) -> Vec<OsString> {
        let is_unset = |name: &str| {
            let matches = |text: &String| Wildcard::new(text).matches(name);
            PROXIES.contains(&&*name.to_lowercase()) || self.description.unset.iter().any(matches)
        };
        env::vars_os().map(|(name, _)| name).filter(|name| is_unset(&name.to_string_lossy())).collect()
    }

    /// The logs of a node's daemons, from now on. Of the words in its texts, only `{name}` is known here.
    pub fn claims(&self, logs: &Path, node: &str) -> Vec<Claims> {
        let (words, daemons) = (Words::default().with("name", node), self.description.processes_of(self.role(node)));
        daemons.map(|(_, of)| Claims::of_daemon(logs.join(format!("{node}.{}.log", of.name)), of, &words)).collect()
    }

    /// The logs of a node with this data directory, from now on: those of each daemon with its position in the description, and the
    /// node's stderr if it has an adapter.
    pub(crate) fn logs_of(
        &self,
        (cluster, view): (Membership<'_>, &MemberView),
        data: &Path,
        stderr: PathBuf,
    ) -> Vec<(Option<usize>, Claims)> {
        let (node, data) = (&cluster.names[cluster.node], absolute(data).unwrap_or_else(|_| data.to_owned()));
        let logs = data.parent().unwrap_or(Path::new("/"));
        let here = self.folder.clone().unwrap_or_default();
        let words = self.words(cluster, view, &seen_inside(logs, &data), &seen_inside(logs, &here));
        let of_adapter = self.role(node).adapter.as_ref().map(|adapter| {
            let forbidden = Forbidden::new("adapter", &adapter.forbidden, &adapter.allowed, &words);
            // From there on the machine quotes a daemon.
            (None, Claims::new(stderr, Vec::new()).forbidding(forbidden).until(EXITED))
        });
        let mut all = Vec::new();
        for (at, daemon) in self.description.processes_of(self.role(node)) {
            let (log, open) =
                (logs.join(format!("{node}.{}.log", daemon.name)), |path| Claims::of_daemon(path, daemon, &words));
            let stdout = daemon.has_ordered_events().then(|| open(log.with_extension(STDOUT_LOG)));
            let file = daemon.log_path(&words).map(|path| open(data.join(&path)).on_disk(path));
            let stderr = open(log).unbuffered(stdout.is_some());
            all.extend([stderr].into_iter().chain(stdout).chain(file).map(|log| (Some(at), log)));
        }
        all.extend(of_adapter);
        all
    }
}

/// An environment in which the programs of this folder are found first.
fn with_first(mut environment: BTreeMap<String, String>, folder: Option<&Path>) -> BTreeMap<String, String> {
    if let Some((folder, path)) = folder.zip(environment.get_mut("PATH")) {
        *path = format!("{}:{path}", folder.display());
    }
    environment
}
