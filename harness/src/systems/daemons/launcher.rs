//! Builds the programs for the keys `launcher` and `started-as` of a description (`harness/docs/launchers.md`).
//!
//! A process with `started-as` has no command of its own. The launcher starts it, and a run records that start as a
//! [`LaunchedServer`].

mod keys;

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result};

use super::node_context::NodeContext;
use super::process::Process;
use super::{RealSystem, line_buffering};
use crate::systems::sources::is_private;
use crate::testbed::launcher::files::{FileChooser, NodeFiles};
use crate::testbed::launcher::{
    LauncherSpec, NodeCopy, Roots, SERVER_VARIABLE, ServerCommand, ServerStart, View, Workspace, edited,
};
use crate::testbed::machines::control::{SDK_VARIABLE, STDOUT_LOG, STDOUT_VARIABLE};
use crate::testbed::machines::{MachineSpec, Program};
pub(crate) use keys::Wait;
pub(super) use keys::{Launcher, OnRestart, StartedAs};

/// The variable with the paths that the launcher names, so that each node's machine sees them too.
const PATHS_VARIABLE: &str = "TEMBLOR_PATHS";

/// The server that a launcher has started on a node.
#[derive(Clone, Debug)]
pub(crate) struct LaunchedServer {
    pub command: ServerCommand,
    /// The files that the server gets on its disk.
    pub files: NodeFiles,
    /// The folders of the host of which the launcher has a private copy.
    pub roots: Roots,
    /// Whether the launcher is done, so that any further start is a restart.
    pub has_run: bool,
}

/// One pattern of `started-as`, in a run.
#[derive(Clone, Debug)]
pub(crate) struct ServerPattern {
    pub text: String,
    /// The name of the `[[process]]` that has the pattern.
    pub process: String,
    /// The nodes that can take a matching server, in the order of their numbers.
    pub nodes: Vec<usize>,
    /// The entries of these nodes in the process's `ports`, if it has any.
    pub ports: Vec<u16>,
}

impl RealSystem {
    pub(crate) fn has_launcher(&self) -> bool {
        self.description.launcher.is_some()
    }

    fn launcher(&self) -> &Launcher {
        self.description.launcher.as_ref().expect("only a description with a launcher has launched processes").get_ref()
    }

    /// When the launcher counts as done, and the most time that it has.
    pub(crate) fn launcher_times(&self) -> (Wait, Duration) {
        (self.launcher().wait, self.launcher().limit)
    }

    /// The folder in which the launcher starts.
    pub(crate) fn launcher_folder(&self) -> Result<PathBuf> {
        let description_folder = self.folder.clone().unwrap_or_default();
        let folder = description_folder.join(self.static_placeholders().fill(&self.launcher().folder));
        folder.canonicalize().with_context(|| format!("the launcher's folder {} does not exist", folder.display()))
    }

    /// Why the launcher can't start, as far as files show.
    pub(super) fn obstacle_to_launcher(&self) -> Option<String> {
        let launcher = self.description.launcher.as_ref()?.get_ref();
        let folder = match self.launcher_folder() {
            Ok(folder) => folder,
            Err(error) => return Some(format!("can't start: {error}")),
        };
        let mut command = launcher.command.clone();
        if super::commands::is_relative(&command[0]) {
            command[0] = folder.join(command[0].trim_start_matches("./")).display().to_string();
        }
        self.obstacle_to_command(&command, self.environment(), &launcher.environment)
    }

    /// The patterns of all launched processes, for a run with these nodes.
    pub(crate) fn server_patterns(&self, names: &[String]) -> Vec<ServerPattern> {
        let description = &self.description;
        let mut patterns = Vec::new();
        for (position, role) in description.roles.iter().enumerate() {
            let Some((process, started_as)) = description.launched_in(role) else { continue };
            let nodes = description.nodes_of(position, names);
            let pattern = |text: &String, range: Range<usize>| ServerPattern {
                text: text.clone(),
                process: process.name.clone(),
                nodes: nodes[range.clone()].to_vec(),
                ports: process.ports.get(range).unwrap_or_default().to_vec(),
            };
            match started_as {
                StartedAs::All(text) => patterns.push(pattern(text, 0..nodes.len())),
                StartedAs::Each(texts) => {
                    patterns.extend(texts.iter().zip(0..nodes.len()).map(|(text, at)| pattern(text, at..at + 1)));
                }
            }
        }
        patterns
    }

    /// The machine of the launcher.
    pub(crate) fn launcher_spec(&self, names: &[String], logs: &Path, roots: &Roots) -> Result<MachineSpec> {
        let environment = self.client_environment(&self.description.roles[0], logs)?;
        let Launcher { command, environment: overrides, .. } = self.launcher();
        let program = self.program("launcher", command, environment, overrides, &self.static_placeholders());
        let launch = LauncherSpec {
            command: program.command,
            folder: self.launcher_folder()?,
            patterns: self.server_patterns(names).into_iter().map(|pattern| pattern.text).collect(),
            view: self.view(logs, roots, None),
        };
        Ok(launch.machine_spec(program.environment)?)
    }

    /// Chooses the files for a server that the launcher has just started for this node.
    pub(crate) fn launched(&self, node: &str, command: ServerCommand, workspace: &Workspace) -> Result<LaunchedServer> {
        let folder = self.launcher_folder()?;
        let data =
            self.launched_on(node).data.iter().map(|path| folder.join(self.static_placeholders().fill(path))).collect();
        let files = FileChooser { workspace, command: &command, data, is_secret: is_private }.files()?;
        Ok(LaunchedServer { command, files, roots: workspace.roots.clone(), has_run: false })
    }

    /// The logs to which the server of a node writes.
    pub(crate) fn server_logs(&self, node: &str, logs: &Path) -> [PathBuf; 2] {
        let log = logs.join(format!("{node}.{}.log", self.launched_on(node).name));
        [log.with_extension(STDOUT_LOG), log]
    }

    /// An entry of `on-restart.remove` that none of these servers has, by their nodes' names.
    pub(crate) fn unmatched_removal(&self, servers: &[(&str, &LaunchedServer)]) -> Option<&String> {
        for process in self.description.process.iter().filter(|process| process.is_launched()) {
            let removed = &process.on_restart.remove;
            let role_servers = servers.iter().filter(|(node, _)| self.role(node).name == process.role);
            // The second result of `edited` says, for each entry of `removed`, whether it matched.
            let matches =
                Vec::from_iter(role_servers.map(|(_, server)| edited(&server.command.arguments[1..], removed, &[]).1));
            if let Some(unmatched) = (0..removed.len()).find(|at| !matches.iter().any(|matched| matched[*at])) {
                return Some(&removed[unmatched]);
            }
        }
        None
    }

    /// The daemon for a launched process. Its [`SERVER_VARIABLE`] must not be written to a file.
    pub(super) fn server_program(
        &self,
        context: &NodeContext<'_>,
        process: &Process,
        server: &LaunchedServer,
    ) -> io::Result<Program> {
        // The description may add arguments and variables, and `--bin` may replace the program.
        let mut command = server.command.clone();
        let fill_all = |words: &[String]| context.placeholders.fill_all(words);
        let name = super::programs::file_name(&command.program);
        if let Some((_, file)) =
            self.replacements.iter().find(|(program, _)| super::programs::file_name(program) == name)
        {
            command.program = file.display().to_string();
        }
        command.arguments.extend(fill_all(&process.command));
        let variables = self.environment_for_version(process);
        command
            .environment
            .extend(variables.iter().map(|(name, value)| (name.clone(), context.placeholders.fill(value))));
        command.environment.extend(self.sdk_environment(context.logs, context.node, &process.name));

        // Make the server flush its log after each line. `enable` works on a `Program`, so build a temporary one.
        let path = command.folder.join(&command.program).display().to_string();
        let mut buffered = Program { name: String::new(), command: vec![path], environment: command.environment };
        line_buffering::enable(context, process, &mut buffered)?;
        command.environment = buffered.environment;

        // These variables are for the machine.
        let mut environment = BTreeMap::from([(PATHS_VARIABLE.to_owned(), self.paths_of_launcher())]);
        environment
            .extend(command.environment.get(SDK_VARIABLE).map(|folder| (SDK_VARIABLE.to_owned(), folder.clone())));
        environment.extend(process.restart_variable());
        if process.has_ordered_events() {
            environment.insert(STDOUT_VARIABLE.to_owned(), "1".to_owned());
        }

        // The daemon is temblor itself: it mounts the node's files, and then executes the server that this variable
        // describes.
        let OnRestart { remove, add } = &process.on_restart;
        let (restart_arguments, _) = edited(&command.arguments[1..], remove, &fill_all(add));
        let background_marker = (!server.has_run).then(|| Workspace::background_marker(context.logs, context.node));
        let start = ServerStart { command, restart_arguments, background_marker };
        environment.insert(SERVER_VARIABLE.to_owned(), serde_json::to_string(&start)?);

        let copy = NodeCopy { data: context.data.to_owned(), mounts: server.files.mounts() };
        let command = ServerStart::daemon_command(&self.view(context.logs, &server.roots, Some(copy)))?;
        Ok(Program { name: process.name.clone(), command, environment })
    }

    /// The process with `started-as` that runs on this node.
    pub(super) fn launched_on(&self, node: &str) -> &Process {
        self.description.launched_in(self.role(node)).expect("only such a node gets a server").0
    }

    /// The view of the file system that the launcher gets, or with `copy` a server on its node.
    fn view(&self, logs: &Path, roots: &Roots, copy: Option<NodeCopy>) -> View {
        View { logs: logs.to_owned(), roots: roots.clone(), kept: self.kept_paths(), copy }
    }

    /// The paths of the host that have to stay visible, even in a temporary folder.
    pub(super) fn kept_paths(&self) -> Vec<PathBuf> {
        self.folder.iter().chain(self.replacement_files()).cloned().collect()
    }

    /// The launcher's arguments and variables as one text, in which a machine looks for the paths to keep visible.
    fn paths_of_launcher(&self) -> String {
        let Launcher { command, environment, .. } = self.launcher();
        let words = Vec::from_iter(
            command.iter().chain(environment.values()).map(|word| self.static_placeholders().fill(word)),
        );
        words.join(" ")
    }
}
