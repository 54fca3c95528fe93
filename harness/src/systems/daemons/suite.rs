//! A description whose servers are started by its test (`harness/docs/suites.md`): it has `started-as`, but no
//! `launcher`.
//!
//! Such a test is called a suite. This file validates the description, and builds the commands of the suite and of its
//! servers.

use std::io;
use std::path::Path;

use regex_lite::escape;

use super::mistakes::mistake_near;

use super::process::Process;
use super::programs::file_name;
use super::test_commands::{Test, When};
use super::{Description, RealSystem};
use crate::config::diagnostic::Mistake;
use crate::store::event_logs::texts::PatternKey;
use crate::testbed::launcher::suite::{PrivateCopy, ServerSetup, SuiteSpec};
use crate::testbed::launcher::{DataFolder, ServerCommand, edited};

const POWER_FAILURE: &str = "power-failure";

impl Description {
    /// Whether the test starts the servers.
    pub(crate) fn has_suite(&self) -> bool {
        self.launcher.is_none() && self.process.iter().any(Process::is_launched)
    }

    /// Whether the suite's kills become power failures.
    pub(crate) fn converts_kills(&self) -> bool {
        self.has_suite() && self.guarantees().survives.iter().any(|name| name == POWER_FAILURE)
    }

    /// Makes a suite run during the faults, unless the source `text` of the description has a `when` key.
    pub(super) fn default_suite_to_during(&mut self, text: &str) {
        let has_when = regex_lite::Regex::new(r"(?m)^[^#\n]*\bwhen\s*=").expect("it is a constant").is_match(text);
        if self.has_suite() && !has_when {
            self.test.iter_mut().for_each(|test| test.when = When::During);
        }
    }

    /// Refuses the keys that have no meaning with a suite. `text` is the source of the description.
    pub(super) fn check_suite(&self, text: &str) -> Result<(), Mistake> {
        let refused = |key: &str, why: &str| Err(mistake_near(text, &format!(r"{key}\s*[=.\]]"), why.to_owned()));
        let has_steps = !self.file.is_empty() || !self.prepare.is_empty() || !self.setup.is_empty();
        let has_commands = !self.action.is_empty()
            || !self.replica_tables.is_empty()
            || self.antithesis.is_some()
            || self.roles.iter().flat_map(|role| role.all_ready()).any(|ready| ready.is_given());
        if self.adapters().next().is_some() || has_steps || has_commands {
            let why = "`started-as` needs a `launcher` that starts the process; if a test starts it, the description can't \
                       have an adapter, `ready`, [[file]], [[prepare]], [[setup]], [[action]], [replicas] or `antithesis`";
            return refused("started-as", why);
        }
        if !self.shares_localhost() {
            return refused("started-as", "a suite that starts its servers needs `localhost = \"shared\"`");
        }
        if self.roles.iter().any(|role| !role.is_added && self.launched_in(role).is_none())
            || !self.process.iter().all(Process::is_launched)
        {
            return refused(
                "started-as",
                "a suite starts all servers, so each role needs one process with `started-as`",
            );
        }
        if let Some(claim) = self.survives.iter().find(|claim| claim.get_ref().starts_with("clock")) {
            return Err(Mistake::at(claim, "the servers of a suite have no clocks of their own"));
        }
        if let Some(claim) =
            self.survives.first().filter(|_| self.process.iter().all(|process| process.data_folder.is_none()))
        {
            let why = "disk faults need to know the server's files; add `data-folder`, such as \"--data-dir <path>\"";
            return Err(Mistake::at(claim, why));
        }
        if let Some(second) = self.test.get(1) {
            return Err(Mistake::at(
                &second.name,
                "a suite is the only test; use [variant.NAME] for other parts of it",
            ));
        }
        self.test.iter().try_for_each(check_test)?;
        self.process.iter().try_for_each(|process| check_server(process, text))
    }
}

/// Refuses the keys of `[[test]]` that a suite can't have.
fn check_test(test: &Test) -> Result<(), Mistake> {
    let why = if test.when != When::During {
        "starts its own servers, so it can only have when = \"during\"; its control runs before the faults anyway"
    } else if test.on.is_some() || !test.placement().is_on_host() {
        "starts its own servers, so it can't have `on`, `in` or `image`"
    } else if test.copies.is_some_and(|copies| copies > 1) || test.until_end || test.is_background() {
        "starts its own servers, so it can't have `copies`, `until-end` or `kinds`"
    } else {
        return Ok(());
    };
    Err(Mistake::at(&test.name, format!("the test {} {why}", test.name.get_ref())))
}

/// Refuses the keys of `[[process]]` that a server of a suite can't have.
fn check_server(process: &Process, text: &str) -> Result<(), Mistake> {
    let refused = |key: &str, why: &str| Err(mistake_near(text, &format!(r"{}\s*=", escape(key)), why.to_owned()));
    if let Some(Err(why)) = process.data_folder.as_deref().map(DataFolder::parse) {
        return refused("data-folder", &why);
    }
    if let Some((key, _)) = process.texts().into_iter().find(|(key, _)| *key != PatternKey::Leader) {
        return refused(
            key.name(),
            "the servers of a suite can have the patterns `leader`, `events` and `forbidden` only",
        );
    }
    if process.has_log_file() {
        return refused("log-file", "temblor reads only the stdout and stderr of a suite's servers");
    }
    if process.restart.is_some() {
        return refused("restart", "the suite decides whether its servers restart after an exit");
    }
    Ok(())
}

impl RealSystem {
    /// The command that runs the suite. The script of `temblor up` works on the user's own files.
    pub(crate) fn suite_command(
        &self,
        names: &[String],
        logs: &Path,
        socket: String,
        suite: Vec<String>,
    ) -> io::Result<Vec<String>> {
        let data_folder = |node: usize| self.launched_on(&names[node]).data_folder.clone();
        let patterns = self
            .server_patterns(names)
            .into_iter()
            .map(|pattern| (pattern.text, data_folder(pattern.nodes[0])))
            .collect();
        let copy = PrivateCopy { logs: logs.to_owned(), kept: self.kept_paths() };
        SuiteSpec { patterns, socket: Some(socket), private_copy: self.description.script.is_none().then_some(copy) }
            .command(suite)
    }

    /// How a server of the suite runs on this node. The description may add arguments and variables.
    pub(crate) fn place(&self, node: &str, logs: &Path, command: &ServerCommand, has_disk: bool) -> ServerSetup {
        let process = self.launched_on(node);
        let placeholders = self.static_placeholders().with("name", node);
        let replacement =
            self.replacements.iter().find(|(program, _)| file_name(program) == file_name(&command.program));
        let arguments = [command.arguments.clone(), placeholders.fill_all(&process.command)].concat();

        // The first argument is the program's name, which `on-restart` does not edit.
        let (argv0, rest) = arguments.split_at(arguments.len().min(1));
        let (on_restart, _) = edited(rest, &process.on_restart.remove, &placeholders.fill_all(&process.on_restart.add));
        let environment = self.environment_for_version(process);
        ServerSetup {
            log: logs.join(format!("{node}.{}.log", process.name)),
            program: replacement.map_or(command.program.clone(), |(_, file)| file.display().to_string()),
            restart_arguments: [argv0, &on_restart].concat(),
            arguments,
            environment: environment.iter().map(|(name, value)| (name.clone(), placeholders.fill(value))).collect(),
            has_disk,
        }
    }

    /// A cache key for the suite's run without faults: all that its result depends on, besides the plan's nodes and
    /// disk.
    pub(crate) fn identity_of_suite(&self) -> String {
        format!("{:?}", (&self.folder, &self.replacements, &self.description.process, &self.description.test))
    }
}
