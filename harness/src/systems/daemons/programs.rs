//! The programs of a real system: where they are, whether they can start, and which files take their places for another version.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Read as _};
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use anyhow::Result;
use temblor_workloads::chance::of_bytes;

use super::commands::is_relative;
use super::placeholders::Words;
use super::roles::Role;
use super::{Real, catalogue};
use crate::host::exit::usage;
use crate::host::programs::file_in;
use crate::host::text::{quoted_path, suggested};

/// The part of a script that is read, in bytes.
const SCRIPT_MAX: u64 = 256 << 10;

impl Real {
    /// The same with this program and those beside it in place of the description's programs with the same file names: another version.
    ///
    /// # Errors
    /// The description has no program with this name.
    pub fn of_version(&self, program: &Path) -> Result<Self> {
        self.with_programs(&[(file_name(&program.to_string_lossy()).to_owned(), program.to_owned())])
    }

    /// The same with each file in place of the program with this name. The other programs come from beside it, if they are there.
    pub(crate) fn with_programs(&self, files: &[(String, PathBuf)]) -> Result<Self> {
        let (programs, mut chosen) = (&self.description.programs, self.chosen.clone());
        for (name, file) in files {
            let program = self.program_named("--bin", name, file)?;
            for other in programs {
                if let Some(beside) = beside(name, file, file_name(other)) {
                    chosen.entry(other.clone()).or_insert(beside);
                }
            }
            chosen.insert(program.clone(), file.clone());
        }
        Ok(Self { chosen, identity: OnceLock::new(), python: OnceLock::new(), ..self.clone() })
    }

    /// The entry of `programs` with this file name, which an option replaces with `file`.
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

    /// The files that take the places of some of its programs.
    pub(crate) fn chosen_files(&self) -> impl Iterator<Item = &PathBuf> {
        self.chosen.values()
    }

    /// Whether a file in place of the program with this name would be used: the description names the program, or a script looks it
    /// up in `PATH`.
    pub(crate) fn uses(&self, name: &str) -> bool {
        let description = &self.description;
        let variables = description.process.iter().map(|process| &process.environment);
        let variables =
            variables.chain(description.adapters().map(|adapter| &adapter.environment)).flat_map(BTreeMap::values);
        let files = description.file.iter().flat_map(|file| [&file.text, &file.others]);
        let texts: Vec<&String> = self.commands().flatten().chain(variables).chain(files).collect();
        let listed = description.programs.iter().map(String::as_str).filter(|program| file_name(program) == name);
        let neighbours = self.folder.iter().flat_map(fs::read_dir).flatten().flatten();
        let neighbours =
            neighbours.map(|entry| entry.path().display().to_string()).filter(|path| !path.ends_with(".toml"));
        let started =
            self.commands().filter_map(|command| self.located(&command[0])).map(|path| path.display().to_string());
        let scripts =
            self.commands().flatten().filter(|word| word.contains('/')).cloned().chain(started).chain(neighbours);
        self.commands().any(|command| file_name(&command[0]) == name)
            || listed.chain([name]).any(|program| texts.iter().any(|text| mention(text, program).is_some()))
            || scripts.filter_map(|word| self.script(&word)).any(|script| mention(&script, name).is_some())
    }

    /// Where a program or a file that it needs is.
    pub fn located(&self, name: &str) -> Option<PathBuf> {
        self.in_image
            .get(name)
            .or(self.chosen.get(name))
            .cloned()
            .or_else(|| search(&self.own_words().fill(name), &self.environment()))
    }

    /// The path of its first daemon.
    pub fn first_program(&self) -> Option<PathBuf> {
        self.located(self.description.programs.first()?)
    }

    /// The missing programs and files.
    pub fn missing(&self) -> Vec<String> {
        self.missing_files().into_iter().chain(self.missing_modules()).collect()
    }

    /// The same without Python's modules, so no program starts.
    pub(crate) fn missing_files(&self) -> Vec<String> {
        let missing = self.description.programs.iter().filter(|name| self.located(name).is_none());
        let missing = missing.map(|name| self.own_words().fill(name));
        missing.filter(|name| !(name.starts_with('/') && Path::new(name).exists())).collect()
    }

    /// Why one of its commands can't start, as far as its files show that. The text follows the name of the system.
    pub(crate) fn obstacle(&self) -> Option<String> {
        let description = &self.description;
        let mut venvs = description.roles.iter().filter_map(|role| self.venv(role));
        if let Some(venv) = venvs.find(|venv| !venv.join("bin/python3").exists()) {
            return Some(format!(
                "needs a virtual environment for its adapter; try: python3 -m venv {}",
                quoted_path(&venv)
            ));
        }
        let none = BTreeMap::new();
        let prepared = description.prepare.iter().filter(|prepare| prepare.image.is_none());
        let prepared =
            prepared.flat_map(|of| [&of.all, &of.first, &of.others].map(|command| (command, &of.environment)));
        let prepared = prepared.map(|(command, own)| (command, self.environment(), own));
        let daemons = Vec::from_iter(description.all_daemons().filter(|daemon| daemon.image.is_none()));
        let daemons = daemons.iter().map(|of| (&of.command, self.environment(), &of.environment));
        let is_on_host =
            |command: &&Vec<String>| description.commands_of_clients().any(|its| std::ptr::eq(its, *command));
        let clients = description.roles.iter().enumerate().flat_map(|(at, role)| {
            let (adapter, actions) =
                (role.adapter.as_ref(), description.action.iter().filter(|of| of.role == role.name));
            let steps =
                description.setup.iter().filter(move |step| description.place_of(step).is_ok_and(|(its, _)| its == at));
            let commands = (adapter.map(|adapter| &adapter.command).into_iter())
                .chain(role.all_ready().map(|ready| &ready.command))
                .chain(actions.map(|action| &action.command))
                .chain(steps.map(|step| &step.command))
                .chain(role.membership.iter().flat_map(|of| [&of.remove, &of.add, &of.promote]))
                .chain(description.upgrade.commands().filter(move |_| at == 0));
            let own = adapter.map_or(&none, |adapter| &adapter.environment);
            commands.filter(is_on_host).map(move |command| (command, self.environment_of(role), own))
        });
        // A relative path counts from the folder of its test.
        let tests = description.test.iter().filter(|of| of.placement().is_on_host() && !is_relative(&of.command[0]));
        let tests = tests.map(|test| (&test.command, self.adapter_environment(), &test.environment));
        let unstartable =
            prepared.chain(daemons).chain(clients).chain(tests).find_map(|(command, mut environment, own)| {
                environment.extend(own.iter().map(|(name, value)| (name.clone(), self.own_words().fill(value))));
                self.cannot_start(self.command(command, &self.own_words()).first()?, &environment)
            });
        unstartable.or_else(|| self.tests(0).err())
    }

    fn cannot_start(&self, program: &str, environment: &BTreeMap<String, String>) -> Option<String> {
        let script = match search(program, environment) {
            Some(file) if file.metadata().ok()?.permissions().mode() & 0o111 == 0 => {
                return Some(format!("needs {program}, which is not executable; try chmod +x {}", quoted_path(&file)));
            }
            Some(file) => self.script(&file.to_string_lossy())?,
            // It is bundled, or differs from node to node.
            None if program.contains('{') => self.script(program)?,
            None if !program.contains('/') => {
                let listed = self.description.programs.iter().map(|listed| file_name(listed));
                let (line, meant) = (self.line_of(program), suggested(program, listed));
                return Some(format!("needs {program}{line}, which is not in PATH{meant}"));
            }
            // A preparation may build it.
            None => {
                return self
                    .description
                    .prepare
                    .is_empty()
                    .then(|| format!("needs {program}{}, which does not exist", self.line_of(file_name(program))));
            }
        };
        let mut words = script.strip_prefix("#!")?.lines().next()?.split_whitespace();
        let interpreter =
            words.find(|word| file_name(word) != "env" && !word.starts_with('-') && !word.contains('='))?;
        let is_there = self.chosen.contains_key(interpreter) || search(interpreter, environment).is_some();
        (!is_there).then(|| format!("needs {interpreter} to run {}, but it is not installed", file_name(program)))
    }

    /// The text of the file that a word names; `None` for a compiled program.
    fn script(&self, word: &str) -> Option<String> {
        if let (None, Some(name)) = (&self.folder, word.strip_prefix("{here}/")) {
            return catalogue::text(name).map(str::to_owned);
        }
        let path = Some(PathBuf::from(self.own_words().fill(word))).filter(|path| path.is_file())?;
        let mut text = String::new();
        File::open(path).ok()?.take(SCRIPT_MAX).read_to_string(&mut text).ok()?;
        Some(text)
    }

    /// A command with its words filled in, and with the chosen programs.
    pub(super) fn command(&self, command: &[String], words: &Words) -> Vec<String> {
        let placed = |(at, word): (usize, &String)| {
            let is_meant = |program: &String| program == word || at == 0 && file_name(program) == file_name(word);
            let chosen = self.chosen.iter().find(|(program, _)| is_meant(program));
            let filled = || words.spread(word, |words| self.with_chosen(word, words));
            chosen.map_or_else(filled, |(_, file)| vec![file.display().to_string()])
        };
        command.iter().enumerate().flat_map(placed).collect()
    }

    /// A text with its words filled in, and with the chosen files in place of paths, as in a class path.
    pub(super) fn with_chosen(&self, text: &str, words: &Words) -> String {
        let paths = self.chosen.iter().filter(|(program, _)| program.contains('/'));
        match paths.filter_map(|(program, file)| Some((mention(text, program)?, program.len(), file))).min() {
            Some((at, length, file)) => {
                format!(
                    "{}{}{}",
                    words.fill(&text[..at]),
                    file.display(),
                    self.with_chosen(&text[at + length..], words)
                )
            }
            None => words.fill(text),
        }
    }

    /// A folder in `logs` in which scripts find the chosen files that `PATH` would not lead to; `None` if there are none.
    pub(super) fn link_renamed(&self, logs: &Path) -> io::Result<Option<PathBuf>> {
        let environment = self.environment();
        let chosen = self.chosen.iter().map(|(program, file)| (file_name(program), file));
        let links: Vec<_> = chosen.filter(|(name, file)| search(name, &environment).as_ref() != Some(*file)).collect();
        // A run may have two versions.
        let folder = logs.join(format!("programs-{:016x}.d", of_bytes(format!("{links:?}").as_bytes())));
        for (name, file) in links.iter().filter(|(name, _)| !folder.join(name).is_symlink()) {
            fs::create_dir_all(&folder)?;
            symlink(file, folder.join(name))?;
        }
        Ok((!links.is_empty()).then_some(folder))
    }

    /// The roles whose daemons start the program with this name; the main role if no command shows it. Empty without roles.
    pub(crate) fn roles_using(&self, name: &str) -> Vec<&str> {
        let description = &self.description;
        let servers = description.roles.iter().filter(|role| description.processes_of(role).next().is_some());
        let servers = servers.filter(|_| description.has_roles());
        let mentions = |word: &String| {
            file_name(word) == name
                || mention(word, name).is_some()
                || self.script(word).is_some_and(|script| mention(&script, name).is_some())
        };
        let starts = |role: &&Role| description.processes_of(role).any(|(_, of)| of.command.iter().any(mentions));
        let mut roles: Vec<&Role> = servers.clone().filter(starts).collect();
        // A daemon may start it by itself, as Patroni starts postgres.
        roles.extend(servers.take(usize::from(roles.is_empty())));
        roles.into_iter().map(|role| &*role.name).collect()
    }
}

pub(super) fn file_name(program: &str) -> &str {
    program.rsplit('/').next().unwrap_or(program)
}

/// A file by its absolute path, or by its name as in a shell.
fn search(name: &str, environment: &BTreeMap<String, String>) -> Option<PathBuf> {
    file_in(name.as_ref(), environment.get("PATH")?.as_ref())
}

/// The program `other` beside the file that replaces `name`. If redis-server becomes valkey-server, redis-sentinel becomes
/// valkey-sentinel.
fn beside(name: &str, file: &Path, other: &str) -> Option<PathBuf> {
    let renamed = || {
        let ((old, _), (new, _)) = (name.split_once('-')?, file.file_name()?.to_str()?.split_once('-')?);
        Some(format!("{new}{}", other.strip_prefix(old)?))
    };
    renamed().into_iter().chain([other.to_owned()]).map(|other| file.with_file_name(other)).find(|file| file.is_file())
}

/// Where a text has a name as a whole, and not as a part of a longer name or path.
fn mention(text: &str, name: &str) -> Option<usize> {
    let goes_on = |c: char| c.is_alphanumeric() || "/._-".contains(c);
    let mut places = text.match_indices(name).map(|(at, _)| at);
    places.find(|at| !text[..*at].ends_with(goes_on) && !text[at + name.len()..].starts_with(goes_on))
}
