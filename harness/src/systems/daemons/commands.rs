//! The commands of a description, and the mistakes that their text shows.

use std::collections::BTreeSet;

use regex_lite::escape;

use super::Description;
use super::mistakes::near;
use crate::config::diagnostic::Mistake;
use crate::host::text::and_listed;

impl Description {
    /// The commands that it starts, besides its checkers. Some may be empty.
    pub(super) fn commands(&self) -> impl Iterator<Item = &Vec<String>> {
        let prepared = self.prepare.iter().flat_map(|prepare| [&prepare.all, &prepare.first, &prepare.others]);
        let tests = self.test.iter().map(|test| &test.command);
        prepared
            .chain(self.process.iter().map(|process| &process.command))
            .chain(self.commands_of_clients())
            .chain(tests)
    }

    /// Those of them that get an adapter's environment.
    pub(super) fn commands_of_clients(&self) -> impl Iterator<Item = &Vec<String>> {
        let of_members = self.roles.iter().filter_map(|role| role.membership.as_ref());
        (self.action.iter().map(|action| &action.command))
            .chain(self.adapters().map(|adapter| &adapter.command))
            .chain(self.setup.iter().map(|step| &step.command))
            .chain(self.roles.iter().map(|role| &role.ready))
            .chain(of_members.flat_map(|of| [&of.remove, &of.add, &of.promote]))
            .chain(self.upgrade.commands())
    }

    pub(super) fn check_commands(&self, text: &str) -> Result<(), Mistake> {
        let refused = |pattern: &str, message: &str| Err(near(text, pattern, message.to_owned()));
        let of_members = self.roles.iter().filter_map(|role| role.membership.as_ref());
        let commands = (self.process.iter().map(|process| &process.command))
            .chain(self.action.iter().map(|action| &action.command))
            .chain(self.adapters().map(|adapter| &adapter.command))
            .chain(self.setup.iter().map(|step| &step.command))
            .chain(of_members.clone().map(|of| &of.remove));
        if commands.clone().any(Vec::is_empty) {
            return refused(r"(command|remove)\s*=\s*\[\s*\]", "a command is empty");
        }
        if of_members.clone().any(|of| of.min_members == 0) {
            return refused("min-members", "min-members must be at least 1");
        }
        let venv =
            self.adapters().filter_map(|adapter| adapter.venv.as_ref()).find(|venv| !venv.starts_with(['/', '{']));
        let started = self.commands_of_clients().chain(commands).filter_map(|command| command.first());
        if let Some(program) = started.chain(&self.programs).find(|program| is_relative(program)).or(venv) {
            let message = format!("{program} is a relative path; write {{here}}/... or an absolute one");
            return refused(&escape(program), &message);
        }
        for program in self.commands().filter_map(|command| command.first()) {
            if program.starts_with('-') {
                return refused(&escape(program), &format!("{program} is not a program; {}", self.extendable()));
            }
            if program.split_once(' ').is_some_and(|(first, _)| !first.contains(['/', '{'])) {
                return refused(
                    &escape(program),
                    "each word of a command is a text of its own: [\"program\", \"argument\"]",
                );
            }
        }
        let mut names = BTreeSet::new();
        // Without roles, earlier releases have allowed that.
        match self.process.iter().find(|of| self.has_roles() && !names.insert((&of.role, &of.name))) {
            Some(twin) => {
                let message = format!(
                    "{} has two processes named {}; logs and faults need one name for each",
                    twin.role, twin.name
                );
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
