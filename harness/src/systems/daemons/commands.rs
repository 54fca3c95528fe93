//! The commands of a description, and the mistakes that their text shows.

use std::collections::BTreeSet;

use regex_lite::escape;

use super::Description;
use super::mistakes::near;
use super::roles::Role;
use crate::config::diagnostic::Mistake;
use crate::host::text::and_listed;

impl Description {
    /// The commands that it starts, besides its checkers. Some may be empty.
    pub(super) fn commands(&self) -> impl Iterator<Item = &Vec<String>> {
        self.placed_commands().map(|(command, _)| command)
    }

    /// The same, each with whether it runs among the host's files.
    fn placed_commands(&self) -> impl Iterator<Item = (&Vec<String>, bool)> {
        let prepared =
            self.prepare.iter().flat_map(|of| [&of.all, &of.first, &of.others].map(|it| (it, of.image.is_none())));
        let of_nodes = self.roles.iter().flat_map(|role| {
            let is_usual = self.processes_of(role).next().is_some_and(|(_, first)| first.image.is_none());
            role.listed.iter().filter_map(move |node| Some((node.command.as_ref()?, is_usual && node.image.is_none())))
        });
        prepared
            .chain(self.process.iter().map(|process| (&process.command, process.image.is_none())))
            .chain(of_nodes)
            .chain(self.placed_commands_of_clients())
            .chain(self.test.iter().map(|test| (&test.command, test.placement().is_on_host())))
    }

    /// Those of them that get an adapter's environment.
    pub(super) fn commands_of_clients(&self) -> impl Iterator<Item = &Vec<String>> {
        self.placed_commands_of_clients().filter(|(_, is_on_host)| *is_on_host).map(|(command, _)| command)
    }

    fn placed_commands_of_clients(&self) -> impl Iterator<Item = (&Vec<String>, bool)> {
        let of_members = self.roles.iter().filter_map(|role| role.membership.as_ref());
        (self.action.iter().map(|action| (&action.command, action.within.is_none())))
            .chain(self.adapters().map(|adapter| (&adapter.command, true)))
            .chain(self.setup.iter().map(|step| (&step.command, step.placement().is_on_host())))
            .chain(self.roles.iter().flat_map(Role::all_ready).map(|ready| (&ready.command, ready.within.is_none())))
            .chain(of_members.flat_map(|of| [&of.remove, &of.add, &of.promote].map(|it| (it, of.within.is_none()))))
            .chain(self.upgrade.commands().map(|command| (command, self.upgrade.within.is_none())))
    }

    /// Whether a command in a container, other than a daemon, has this word.
    pub(super) fn has_commands_within(&self, word: &str) -> bool {
        let tests = self.test.iter().map(|test| (&test.command, test.within.is_none()));
        let within = self.placed_commands_of_clients().chain(tests).filter(|(_, is_on_host)| !is_on_host);
        within.flat_map(|(command, _)| command).any(|text| text.contains(word))
    }

    pub(super) fn check_commands(&self, text: &str) -> Result<(), Mistake> {
        let refused = |pattern: &str, message: &str| Err(near(text, pattern, message.to_owned()));
        let of_members = self.roles.iter().filter_map(|role| role.membership.as_ref());
        let daemons = Vec::from_iter(self.all_daemons().filter(|daemon| daemon.image.is_none()));
        if let Some(daemon) = daemons.iter().find(|daemon| daemon.command.is_empty()) {
            let place = format!(r#"command\s*=\s*\[\s*\]|name\s*=\s*["']{}["']"#, escape(&daemon.name));
            return refused(&place, &format!("a command is empty: {} needs a `command` or an `image`", daemon.name));
        }
        let mut commands = (self.action.iter().map(|action| &action.command))
            .chain(self.adapters().map(|adapter| &adapter.command))
            .chain(self.setup.iter().filter(|step| step.image.is_none()).map(|step| &step.command))
            .chain(of_members.clone().map(|of| &of.remove));
        if commands.any(Vec::is_empty) {
            return refused(r"(command|remove)\s*=\s*\[\s*\]|\bsetup\b", "a command is empty");
        }
        if of_members.clone().any(|of| of.min_members == 0) {
            return refused("min-members", "min-members must be at least 1");
        }
        let venv =
            self.adapters().filter_map(|adapter| adapter.venv.as_ref()).find(|venv| !venv.starts_with(['/', '{']));
        let started =
            self.commands_of_clients().chain(daemons.iter().map(|of| &of.command)).filter_map(|of| of.first());
        if let Some(program) = started.chain(&self.programs).find(|program| is_relative(program)).or(venv) {
            let message = format!("{program} is a relative path; use {{here}}/... or an absolute path");
            return refused(&escape(program), &message);
        }
        for program in self.placed_commands().filter(|(_, is_on_host)| *is_on_host).filter_map(|(of, _)| of.first()) {
            if program.starts_with('-') {
                return refused(&escape(program), &format!("{program} is not a program; {}", self.extendable()));
            }
            if program.split_once(' ').is_some_and(|(first, _)| !first.contains(['/', '{'])) {
                return refused(
                    &escape(program),
                    "write each argument as a separate string: [\"program\", \"argument\"]",
                );
            }
        }
        let mut names = BTreeSet::new();
        // Without roles, earlier releases have allowed that.
        match self
            .process
            .iter()
            .find(|of| (self.has_roles() || self.has_images()) && !names.insert((&of.role, &of.name)))
        {
            Some(twin) => {
                let message =
                    format!("{} has two processes named {}; give each one a unique `name`", twin.role, twin.name);
                refused(&format!(r#"name\s*=\s*["']{}["']"#, escape(&twin.name)), &message)
            }
            None => Ok(()),
        }
    }

    /// The processes whose commands a variant can extend, in words.
    fn extendable(&self) -> String {
        let whole =
            self.process.iter().filter(|of| of.command.first().is_some_and(|program| !program.starts_with('-')));
        let names: Vec<String> = whole
            .map(|of| if self.has_roles() { format!("{} in role.{}", of.name, of.role) } else { of.name.clone() })
            .collect();
        format!("a variant can add arguments only to {}", and_listed(names.iter().map(String::as_str)))
    }
}

/// Whether it is a path that depends on where a program starts.
pub(super) fn is_relative(program: &str) -> bool {
    program.contains('/') && !program.starts_with(['/', '{'])
}
