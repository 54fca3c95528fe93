//! Finds the programs of a real system on the host, and checks that they can start.
//!
//! To test another version, the user can replace entries of the description's `programs` with other files (`--bin`).
//! This file also substitutes those replacements into commands and texts.
//!
//! The checks run before a command's first run. They read the description, and `RealSystem::replacements`, which maps
//! an entry of `programs` to the user's file.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Read as _};
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use anyhow::Result;
use temblor_workloads::chance::of_bytes;

use super::commands::is_relative;
use super::placeholders::Placeholders;
use super::roles::Role;
use super::{RealSystem, catalogue};
use crate::host::exit::usage;
use crate::host::paths::is_description;
use crate::host::programs::file_in;
use crate::host::text::{quoted_path, suggested};

/// How much of a script is read, in bytes.
const SCRIPT_MAX: u64 = 256 << 10;

impl RealSystem {
    /// Returns another version of the system: `program` and the files beside it replace the programs of the same names.
    ///
    /// # Errors
    /// The description has no program with this name.
    pub fn of_version(&self, program: &Path) -> Result<Self> {
        self.with_programs(&[(file_name(&program.to_string_lossy()).to_owned(), program.to_owned())])
    }

    /// Returns the system with each named program replaced by its file. Other programs are replaced by files beside
    /// that one, if there are any.
    pub(crate) fn with_programs(&self, files: &[(String, PathBuf)]) -> Result<Self> {
        let programs = &self.description.programs;
        let mut replacements = self.replacements.clone();
        for (name, file) in files {
            let program = self.program_named("--bin", name, file)?;
            for other in programs {
                if let Some(sibling) = sibling_program(name, file, file_name(other)) {
                    replacements.entry(other.clone()).or_insert(sibling);
                }
            }
            replacements.insert(program.clone(), file.clone());
        }
        Ok(Self { replacements, identity: OnceLock::new(), python: OnceLock::new(), ..self.clone() })
    }

    /// The entry of `programs` with this file name. `option` and `file`, its replacement, are for the error message.
    pub(crate) fn program_named(&self, option: &str, name: &str, file: &Path) -> Result<&String> {
        let programs = &self.description.programs;
        programs.iter().find(|program| file_name(program) == name).ok_or_else(|| {
            let names: Vec<&str> = programs.iter().map(|program| file_name(program)).collect();
            usage(match names.first() {
                None => format!("{option} replaces one of the description's `programs`, but it lists none"),
                Some(first) => format!(
                    "{name} is not one of the description's `programs` ({}); specify which to replace: {option} \
                     {first}={}",
                    names.join(", "),
                    quoted_path(file)
                ),
            })
        })
    }

    /// The files that replace programs of the description.
    pub(crate) fn replacement_files(&self) -> impl Iterator<Item = &PathBuf> {
        self.replacements.values()
    }

    /// Whether a replacement for the program with this name would be used: the description mentions the program, or a
    /// script looks it up in `PATH`.
    pub(crate) fn uses(&self, name: &str) -> bool {
        self.commands().any(|command| file_name(&command[0]) == name)
            || self.description_mentions(name)
            || self.script_mentions(name)
    }

    /// Whether a command, an environment variable or a file mentions a program, by its name or its listed path.
    fn description_mentions(&self, name: &str) -> bool {
        let description = &self.description;
        let mut texts: Vec<&String> = self.commands().flatten().collect();
        texts.extend(description.process.iter().flat_map(|process| process.variables()));
        texts.extend(
            description
                .process
                .iter()
                .flat_map(|process| &process.started_as)
                .flat_map(|started_as| started_as.patterns()),
        );
        texts.extend(description.adapters().flat_map(|adapter| adapter.environment.values()));
        texts.extend(description.file.iter().flat_map(|file| [&file.text, &file.others]));
        let listed = description.programs.iter().map(String::as_str).filter(|program| file_name(program) == name);
        listed.chain([name]).any(|program| texts.iter().any(|text| find_mention(text, program).is_some()))
    }

    /// Whether a program is mentioned in a script that a command names, or that lies beside the description.
    fn script_mentions(&self, name: &str) -> bool {
        let arguments = self.commands().flatten().filter(|argument| argument.contains('/')).cloned();
        let started =
            self.commands().filter_map(|command| self.located(&command[0])).map(|path| path.display().to_string());
        let entries = self.folder.iter().flat_map(fs::read_dir).flatten().flatten();
        let neighbours = entries.map(|entry| entry.path().display().to_string()).filter(|path| !is_description(path));

        let paths = arguments.chain(started).chain(neighbours);
        paths.filter_map(|path| self.script_text(&path)).any(|script| find_mention(&script, name).is_some())
    }

    /// The path of a program or file that the system needs: in its image, among the replacement files, or on the host.
    pub(crate) fn located(&self, name: &str) -> Option<PathBuf> {
        if let Some(file) = self.in_image.get(name).or(self.replacements.get(name)) {
            return Some(file.clone());
        }

        let name = self.static_placeholders().fill(name);
        find_in_path(&name, &self.environment()).or_else(|| self.library_in_path(&name))
    }

    /// A file in the description's `path` that need not be executable, such as a jar.
    fn library_in_path(&self, name: &str) -> Option<PathBuf> {
        if name.contains('/') {
            return None;
        }
        self.described_path().iter().map(|folder| Path::new(folder).join(name)).find(|file| file.is_file())
    }

    /// The path of the first entry of `programs`.
    pub fn first_program(&self) -> Option<PathBuf> {
        self.located(self.description.programs.first()?)
    }

    /// The programs, files and Python modules that the system needs and the host lacks.
    pub fn missing(&self) -> Vec<String> {
        self.missing_files().into_iter().chain(self.missing_modules()).collect()
    }

    /// The missing programs and files. Unlike [`Self::missing`], this starts no Python to look for modules.
    pub(crate) fn missing_files(&self) -> Vec<String> {
        let missing = self.description.programs.iter().filter(|name| self.located(name).is_none());
        let missing = missing.map(|name| self.static_placeholders().fill(name));
        missing.filter(|name| !(name.starts_with('/') && Path::new(name).exists())).collect()
    }

    /// Why one of the system's commands can't start, judging by files alone. The text continues a sentence that begins
    /// with the system's name, as in "etcd needs ...".
    pub(crate) fn obstacle(&self) -> Option<String> {
        self.obstacle_to_venvs()
            .or_else(|| self.obstacle_to_preparations())
            .or_else(|| self.obstacle_to_launcher())
            .or_else(|| self.obstacle_to_daemons())
            .or_else(|| self.obstacle_to_clients())
            .or_else(|| self.obstacle_to_tests())
    }

    /// Reports an adapter's virtual environment that has not been created.
    fn obstacle_to_venvs(&self) -> Option<String> {
        let mut venvs = self.description.roles.iter().filter_map(|role| self.venv(role));
        let venv = venvs.find(|venv| !venv.join("bin/python3").exists())?;
        Some(format!("needs a virtual environment for its adapter; try: python3 -m venv {}", quoted_path(&venv)))
    }

    /// Why a `[[prepare]]` command without an image can't start.
    fn obstacle_to_preparations(&self) -> Option<String> {
        for prepare in self.description.prepare.iter().filter(|prepare| prepare.image.is_none()) {
            for command in [&prepare.all, &prepare.first, &prepare.others] {
                if let Some(why) = self.obstacle_to_command(command, self.environment(), &prepare.environment) {
                    return Some(why);
                }
            }
        }
        None
    }

    /// Why a daemon without an image can't start.
    fn obstacle_to_daemons(&self) -> Option<String> {
        let mut daemons =
            self.description.all_daemons().filter(|daemon| daemon.image.is_none() && !daemon.is_launched());
        daemons.find_map(|daemon| self.obstacle_to_command(&daemon.command, self.environment(), &daemon.environment))
    }

    /// Why an adapter, or another command on the host that gets an adapter's environment, can't start.
    fn obstacle_to_clients(&self) -> Option<String> {
        let no_variables = BTreeMap::new();
        for (position, role) in self.description.roles.iter().enumerate() {
            let overrides = role.adapter.as_ref().map_or(&no_variables, |adapter| &adapter.environment);
            for command in self.host_client_commands(position) {
                if let Some(why) = self.obstacle_to_command(command, self.environment_of(role), overrides) {
                    return Some(why);
                }
            }
        }
        None
    }

    /// The commands of the role at this position that get its adapter's environment and run outside any container.
    fn host_client_commands(&self, position: usize) -> Vec<&Vec<String>> {
        let description = &self.description;
        let role = &description.roles[position];
        let mut commands: Vec<&Vec<String>> = Vec::new();
        if let Some(adapter) = &role.adapter {
            commands.push(&adapter.command);
        }
        commands.extend(role.all_ready().map(|ready| &ready.command));
        for action in &description.action {
            if action.role == role.name {
                commands.push(&action.command);
            }
        }
        for step in &description.setup {
            if description.target_of_step(step).is_ok_and(|(step_role, _)| step_role == position) {
                commands.push(&step.command);
            }
        }
        if let Some(membership) = &role.membership {
            commands.extend([&membership.remove, &membership.add, &membership.promote]);
        }
        commands.extend(description.replicas_of(&role.name).map(|table| table.command.get_ref()));
        if position == 0 {
            commands.extend(description.upgrade.commands());
        }
        // Compare addresses: an equal command may run in a container elsewhere.
        commands.retain(|command| description.commands_of_clients().any(|on_host| std::ptr::eq(on_host, *command)));
        commands
    }

    /// Why a test on the host can't start, or why the tests can't be listed.
    fn obstacle_to_tests(&self) -> Option<String> {
        for test in &self.description.test {
            // A relative path counts from the folder of its test, so it is not checked here.
            if !test.placement().is_on_host() || is_relative(&test.command[0]) {
                continue;
            }
            if let Some(why) = self.obstacle_to_command(&test.command, self.adapter_environment(), &test.environment) {
                return Some(why);
            }
        }
        self.tests(0).err()
    }

    /// Why a command can't start in `environment`, to which it adds its `overrides` variables. An empty command is
    /// fine.
    pub(super) fn obstacle_to_command(
        &self,
        command: &[String],
        mut environment: BTreeMap<String, String>,
        overrides: &BTreeMap<String, String>,
    ) -> Option<String> {
        let placeholders = self.static_placeholders();
        environment.extend(overrides.iter().map(|(name, value)| (name.clone(), placeholders.fill(value))));
        let command = self.command(command, &placeholders);
        self.obstacle_to_program(command.first()?, &environment)
    }

    /// Why a program can't start: it is missing or not executable, or it is a script whose interpreter is missing.
    fn obstacle_to_program(&self, program: &str, environment: &BTreeMap<String, String>) -> Option<String> {
        let script = match find_in_path(program, environment) {
            Some(file) if file.metadata().ok()?.permissions().mode() & 0o111 == 0 => {
                return Some(format!("needs {program}, which is not executable; try chmod +x {}", quoted_path(&file)));
            }
            Some(file) => self.script_text(&file.to_string_lossy())?,
            // A placeholder is left, so the program is bundled, or differs from node to node.
            None if program.contains('{') => self.script_text(program)?,
            None if !program.contains('/') => {
                let listed = self.description.programs.iter().map(|listed| file_name(listed));
                let line = self.line_of(program);
                let suggestion = suggested(program, listed);
                return Some(format!("needs {program}{line}, which is not in PATH{suggestion}"));
            }
            // A `[[prepare]]` command may build the program.
            None if !self.description.prepare.is_empty() => return None,
            None => return Some(format!("needs {program}{}, which does not exist", self.line_of(file_name(program)))),
        };

        let interpreter = interpreter_of(&script)?;
        if self.replacements.contains_key(interpreter) || find_in_path(interpreter, environment).is_some() {
            return None;
        }
        Some(format!("needs {interpreter} to run {}, but it is not installed", file_name(program)))
    }

    /// The text of the file that an argument names; `None` if there is no such file, or it is a compiled program.
    fn script_text(&self, argument: &str) -> Option<String> {
        // A bundled system has no folder: its files are compiled into temblor.
        if self.folder.is_none()
            && let Some(name) = argument.strip_prefix("{here}/")
        {
            return catalogue::text(name).map(str::to_owned);
        }
        let path = PathBuf::from(self.static_placeholders().fill(argument));
        if !path.is_file() {
            return None;
        }
        let mut text = String::new();
        File::open(path).ok()?.take(SCRIPT_MAX).read_to_string(&mut text).ok()?;
        Some(text)
    }

    /// Returns a command with its placeholders filled in, and the user's replacements in place of its programs.
    pub(super) fn command(&self, command: &[String], placeholders: &Placeholders) -> Vec<String> {
        let mut filled = Vec::new();
        for (position, argument) in command.iter().enumerate() {
            // A later word that equals a bare name may mean anything, as in `psql -U postgres`. If it is a program,
            // `PATH` finds it.
            let is_replaced = |program: &String| match position {
                0 => file_name(program) == file_name(argument),
                _ => program == argument && program.contains('/'),
            };
            match self.replacements.iter().find(|(program, _)| is_replaced(program)) {
                Some((_, file)) => filled.push(file.display().to_string()),
                None => filled.extend(
                    placeholders.spread(argument, |placeholders| self.fill_with_replacements(argument, placeholders)),
                ),
            }
        }
        filled
    }

    /// Returns a text with its placeholders filled in, and the paths of programs (as in a class path) changed to the
    /// user's replacements.
    pub(super) fn fill_with_replacements(&self, text: &str, placeholders: &Placeholders) -> String {
        let paths = self.replacements.iter().filter(|(program, _)| program.contains('/'));
        let mentions = paths.filter_map(|(program, file)| Some((find_mention(text, program)?, program.len(), file)));
        let Some((at, length, file)) = mentions.min() else { return placeholders.fill(text) };
        let before = placeholders.fill(&text[..at]);
        let after = self.fill_with_replacements(&text[at + length..], placeholders);
        format!("{before}{}{after}", file.display())
    }

    /// Creates a folder in `logs` with links to the replacement files that scripts would not find in `PATH` under their
    /// old names. Returns that folder, or `None` if no link is needed.
    pub(super) fn link_replacements(&self, logs: &Path) -> io::Result<Option<PathBuf>> {
        let environment = self.environment();
        let replacements = self.replacements.iter().map(|(program, file)| (file_name(program), file));
        let links: Vec<_> =
            replacements.filter(|(name, file)| find_in_path(name, &environment).as_ref() != Some(*file)).collect();
        if links.is_empty() {
            return Ok(None);
        }

        // A run may have two versions, so each set of links gets its own folder.
        let folder = logs.join(format!("programs-{:016x}.d", of_bytes(format!("{links:?}").as_bytes())));
        for (name, file) in links.iter().filter(|(name, _)| !folder.join(name).is_symlink()) {
            fs::create_dir_all(&folder)?;
            symlink(file, folder.join(name))?;
        }
        Ok(Some(folder))
    }

    /// The roles whose daemons start the program with this name; the main role if no command shows it. Empty without
    /// roles.
    pub(crate) fn roles_using(&self, name: &str) -> Vec<&str> {
        let description = &self.description;
        if !description.has_roles() {
            return Vec::new();
        }
        let mentions_program = |argument: &String| {
            file_name(argument) == name
                || find_mention(argument, name).is_some()
                || self.script_text(argument).is_some_and(|script| find_mention(&script, name).is_some())
        };
        let starts_program = |role: &&Role| {
            description.processes_of(role).any(|(_, daemon)| daemon.command.iter().any(mentions_program))
        };

        let mut roles: Vec<&Role> = description.roles.iter().filter(starts_program).collect();
        if roles.is_empty() {
            // A daemon may start the program by itself, as Patroni starts postgres.
            let main_role = description.roles.iter().find(|role| description.processes_of(role).next().is_some());
            roles.extend(main_role);
        }
        roles.into_iter().map(|role| &*role.name).collect()
    }
}

/// The last component of a program's path.
pub(super) fn file_name(program: &str) -> &str {
    program.rsplit('/').next().unwrap_or(program)
}

/// The interpreter in a script's `#!` line. `env` is skipped, with its options and variables.
fn interpreter_of(script: &str) -> Option<&str> {
    let mut arguments = script.strip_prefix("#!")?.lines().next()?.split_whitespace();
    arguments.find(|argument| file_name(argument) != "env" && !argument.starts_with('-') && !argument.contains('='))
}

/// Finds a file by its absolute path, or by its name in the `PATH` of `environment`.
fn find_in_path(name: &str, environment: &BTreeMap<String, String>) -> Option<PathBuf> {
    file_in(name.as_ref(), environment.get("PATH")?.as_ref())
}

/// Finds the program `other` beside the file that replaces `name`. If redis-server becomes valkey-server,
/// redis-sentinel becomes valkey-sentinel.
fn sibling_program(name: &str, file: &Path, other: &str) -> Option<PathBuf> {
    let renamed = || {
        let (old, _) = name.split_once('-')?;
        let (new, _) = file.file_name()?.to_str()?.split_once('-')?;
        Some(format!("{new}{}", other.strip_prefix(old)?))
    };
    renamed().into_iter().chain([other.to_owned()]).map(|other| file.with_file_name(other)).find(|file| file.is_file())
}

/// The first position at which a text has `name` as a whole, and not as a part of a longer name or path.
fn find_mention(text: &str, name: &str) -> Option<usize> {
    let continues_name = |c: char| c.is_alphanumeric() || "/._-".contains(c);
    let mut positions = text.match_indices(name).map(|(at, _)| at);
    positions.find(|at| !text[..*at].ends_with(continues_name) && !text[at + name.len()..].starts_with(continues_name))
}
