//! Lists the commands of a description, and checks them for the mistakes that their text alone shows: an empty command,
//! a relative path, or several arguments in one string. The checks run when the description is parsed.

use std::collections::BTreeSet;

use regex_lite::escape;

use super::Description;
use super::description::Process;
use super::mistakes::mistake_near;
use super::roles::Role;
use crate::config::diagnostic::Mistake;
use crate::host::text::and_listed;

/// A command, and where it runs.
struct PlacedCommand<'a> {
    command: &'a Vec<String>,
    /// Whether the command runs among the host's files, not in a container.
    is_on_host: bool,
}

fn placed(command: &Vec<String>, is_on_host: bool) -> PlacedCommand<'_> {
    PlacedCommand { command, is_on_host }
}

impl Description {
    /// Every command that the description starts, except for checkers. Some may be empty.
    pub(super) fn commands(&self) -> impl Iterator<Item = &Vec<String>> {
        self.placed_commands().into_iter().map(|placed| placed.command)
    }

    /// Every command except for checkers, with where it runs.
    fn placed_commands(&self) -> Vec<PlacedCommand<'_>> {
        let mut commands = Vec::new();
        for prepare in &self.prepare {
            for command in [&prepare.all, &prepare.first, &prepare.others] {
                commands.push(placed(command, prepare.image.is_none()));
            }
        }
        commands.extend(self.launcher.iter().map(|launcher| placed(&launcher.get_ref().command, true)));
        for process in self.process.iter().filter(|process| !process.is_launched()) {
            commands.push(placed(&process.command, process.image.is_none()));
        }
        for role in &self.roles {
            let is_role_on_host = self.processes_of(role).next().is_some_and(|(_, first)| first.image.is_none());
            for node in &role.listed {
                if let Some(command) = &node.command {
                    commands.push(placed(command, is_role_on_host && node.image.is_none()));
                }
            }
        }
        commands.extend(self.placed_commands_of_clients());
        for test in &self.test {
            commands.push(placed(&test.command, test.placement().is_on_host()));
        }
        commands
    }

    /// The client commands that run on the host. They get an adapter's environment.
    pub(super) fn commands_of_clients(&self) -> impl Iterator<Item = &Vec<String>> {
        self.placed_commands_of_clients().into_iter().filter(|placed| placed.is_on_host).map(|placed| placed.command)
    }

    /// The client commands: actions, adapters, set-up steps, readiness checks, probes, and those of membership,
    /// replicas and upgrades.
    fn placed_commands_of_clients(&self) -> Vec<PlacedCommand<'_>> {
        let mut commands = Vec::new();
        for action in &self.action {
            commands.push(placed(&action.command, action.within.is_none()));
        }
        for adapter in self.adapters() {
            commands.push(placed(&adapter.command, true));
        }
        for step in &self.setup {
            commands.push(placed(&step.command, step.placement().is_on_host()));
        }
        for ready in self.roles.iter().flat_map(Role::all_ready) {
            commands.push(placed(&ready.command, ready.within.is_none()));
        }
        for membership in self.roles.iter().filter_map(|role| role.membership.as_ref()) {
            for command in [&membership.remove, &membership.add, &membership.promote] {
                commands.push(placed(command, membership.within.is_none()));
            }
        }
        for table in &self.replica_tables {
            commands.push(placed(table.command.get_ref(), table.container.is_none()));
        }
        for process in self.process.iter().filter(|process| !process.probe.is_empty()) {
            commands.push(placed(&process.probe, process.image.is_none()));
        }
        for command in self.upgrade.commands() {
            commands.push(placed(command, self.upgrade.within.is_none()));
        }
        commands
    }

    /// Whether this text occurs in a client command or a test that runs in a container.
    pub(super) fn is_used_in_containers(&self, text: &str) -> bool {
        let tests = self.test.iter().map(|test| placed(&test.command, test.within.is_none()));
        let commands = self.placed_commands_of_clients().into_iter().chain(tests);
        let in_containers = commands.filter(|placed| !placed.is_on_host);
        in_containers.flat_map(|placed| placed.command).any(|argument| argument.contains(text))
    }

    /// Checks all commands. `text` is the source of the description, in which a mistake is located.
    pub(super) fn check_commands(&self, text: &str) -> Result<(), Mistake> {
        let host_daemons =
            Vec::from_iter(self.all_daemons().filter(|daemon| daemon.image.is_none() && !daemon.is_launched()));
        self.check_commands_are_given(&host_daemons, text)?;
        let mut memberships = self.roles.iter().filter_map(|role| role.membership.as_ref());
        if memberships.any(|membership| membership.min_members == 0) {
            return Err(mistake_near(text, "min-members", "min-members must be at least 1".to_owned()));
        }
        if self.version.is_empty() && self.process.iter().any(|daemon| !daemon.environment_since.is_empty()) {
            return Err(mistake_near(
                text,
                "environment-since",
                "environment-since needs a `version` command".to_owned(),
            ));
        }
        self.check_paths_are_absolute(&host_daemons, text)?;
        self.check_first_words(text)?;
        self.check_process_names_are_unique(text)
    }

    /// Rejects an empty command where one is required.
    fn check_commands_are_given(&self, host_daemons: &[Process], text: &str) -> Result<(), Mistake> {
        if let Some(daemon) = host_daemons.iter().find(|daemon| daemon.command.is_empty()) {
            let pattern = format!(r#"command\s*=\s*\[\s*\]|name\s*=\s*["']{}["']"#, escape(&daemon.name));
            let message = format!("a command is empty: {} needs a `command` or an `image`", daemon.name);
            return Err(mistake_near(text, &pattern, message));
        }
        let actions = self.action.iter().map(|action| &action.command);
        let adapters = self.adapters().map(|adapter| &adapter.command);
        let steps = self.setup.iter().filter(|step| step.image.is_none()).map(|step| &step.command);
        let removals =
            self.roles.iter().filter_map(|role| role.membership.as_ref()).map(|membership| &membership.remove);
        if actions.chain(adapters).chain(steps).chain(removals).any(Vec::is_empty) {
            return Err(mistake_near(
                text,
                r"(command|remove)\s*=\s*\[\s*\]|\bsetup\b",
                "a command is empty".to_owned(),
            ));
        }
        Ok(())
    }

    /// Rejects a relative path to a program or to a virtual environment.
    fn check_paths_are_absolute(&self, host_daemons: &[Process], text: &str) -> Result<(), Mistake> {
        let commands = self.commands_of_clients().chain(host_daemons.iter().map(|daemon| &daemon.command));
        let mut programs = commands.filter_map(|command| command.first()).chain(&self.programs);
        let relative_program = programs.find(|program| is_relative(program));
        let mut venvs = self.adapters().filter_map(|adapter| adapter.venv.as_ref());
        let relative_venv = venvs.find(|venv| !venv.starts_with(['/', '{']));
        if let Some(path) = relative_program.or(relative_venv) {
            let message = format!("{path} is a relative path; use {{here}}/... or an absolute path");
            return Err(mistake_near(text, &escape(path), message));
        }
        Ok(())
    }

    /// Rejects a command on the host that starts with an option or with a whole command line, instead of a program.
    fn check_first_words(&self, text: &str) -> Result<(), Mistake> {
        let on_host = self.placed_commands().into_iter().filter(|placed| placed.is_on_host);
        for program in on_host.filter_map(|placed| placed.command.first()) {
            if program.starts_with('-') {
                let message = format!("{program} is not a program; {}", self.hint_about_variants());
                return Err(mistake_near(text, &escape(program), message));
            }
            if program.split_once(' ').is_some_and(|(first, _)| !first.contains(['/', '{'])) {
                let message = "write each argument as a separate string: [\"program\", \"argument\"]";
                return Err(mistake_near(text, &escape(program), message.to_owned()));
            }
        }
        Ok(())
    }

    fn check_process_names_are_unique(&self, text: &str) -> Result<(), Mistake> {
        // Descriptions without roles and images may repeat a name, for compatibility with earlier releases.
        if !self.has_roles() && !self.has_images() {
            return Ok(());
        }
        let mut seen = BTreeSet::new();
        for Process { role, name, .. } in &self.process {
            if !seen.insert((role, name)) {
                let message = format!("{role} has two processes named {name}; give each one a unique `name`");
                return Err(mistake_near(text, &format!(r#"name\s*=\s*["']{}["']"#, escape(name)), message));
            }
        }
        Ok(())
    }

    /// The part of a message that lists the processes to which a variant can add arguments.
    fn hint_about_variants(&self) -> String {
        let mut names = Vec::new();
        for process in &self.process {
            if process.command.first().is_none_or(|program| program.starts_with('-')) {
                continue;
            }
            if self.has_roles() {
                names.push(format!("{} in role.{}", process.name, process.role));
            } else {
                names.push(process.name.clone());
            }
        }
        format!("a variant can add arguments only to {}", and_listed(names.iter().map(String::as_str)))
    }
}

/// Whether the path of a program depends on the working directory. A bare name does not: it is looked up in `PATH`.
pub(super) fn is_relative(program: &str) -> bool {
    program.contains('/') && !program.starts_with(['/', '{'])
}
