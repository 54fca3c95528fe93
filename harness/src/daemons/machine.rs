//! Turns a description into the machine of a node: its files, its daemons and its adapter.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::{env, fs, io};

use super::description::{File, Process};
use super::words::Words;
use super::{Claims, Real};
use crate::machines::{Blueprint, Program, address, address6};

/// The folder of daemons that are not in the usual `PATH`.
const SYSTEM_PATH: &str = "/usr/local/sbin:/usr/sbin:/sbin";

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

impl Real {
    /// The machine of a node. At its first start, its files are written.
    ///
    /// # Errors
    /// They can't be written.
    pub fn blueprint(&self, cluster: Membership<'_>, data: PathBuf, logs: PathBuf) -> io::Result<Blueprint> {
        let (description, Membership { names, node, is_new }) = (&self.description, cluster);
        let here = self.unpack(&logs)?;
        let words = self.words(cluster, &data, &here);
        if is_new {
            description.file.iter().try_for_each(|file| write(file, &words, node))?;
        }
        let command = |command: &[String]| -> Vec<String> {
            let placed = |word: &String| self.chosen(word).map(|path| path.to_string_lossy().into_owned());
            command.iter().map(|word| placed(word).unwrap_or_else(|| words.fill(word))).collect()
        };
        let preparations = description.prepare.iter().enumerate().filter(|_| is_new).filter_map(|(at, prepare)| {
            let command = command(if node == 0 { &prepare.first } else { &prepare.others });
            let name = format!("prepare-{}", at + 1);
            (!command.is_empty()).then(|| Program { name, command, environment: self.environment() })
        });
        let daemon = |process: &Process| {
            let own = process.environment.iter().map(|(name, value)| (name.clone(), words.fill(value)));
            let environment = self.environment().into_iter().chain(own).collect();
            Program { name: process.name.clone(), command: command(&process.command), environment }
        };
        let command = words.fill_all(&description.adapter.command);
        Ok(Blueprint {
            name: names[node].clone(),
            hosts: names.iter().enumerate().map(|(at, name)| (name.clone(), address(at))).collect(),
            preparations: preparations.collect(),
            daemons: description.process.iter().map(daemon).collect(),
            adapter: Program { name: "adapter".to_owned(), command, environment: self.environment() },
            data,
            logs,
        })
    }

    fn words(&self, Membership { names, node, .. }: Membership<'_>, data: &Path, here: &Path) -> Words {
        let of_node = |at: usize| {
            Words::default()
                .with("name", &names[at])
                .with("number", (at + 1).to_string())
                .with("address", address(at).to_string())
                .with("address6", address6(at).to_string())
                .with("first.address", address(0).to_string())
                .with("majority", (names.len() / 2 + 1).to_string())
        };
        let each = self.description.each.iter().map(|(key, text)| {
            let entries: Vec<String> = (0..names.len()).map(|at| of_node(at).fill(text)).collect();
            // Lines need no commas.
            (key, entries.join(if text.ends_with('\n') { "" } else { "," }))
        });
        let words = of_node(node).with("data", data.to_string_lossy()).with("here", here.to_string_lossy());
        each.fold(words, |words, (key, list)| words.with(key, list))
    }

    /// The environment of its programs.
    pub(super) fn environment(&self) -> BTreeMap<String, String> {
        let mut path = env::var("PATH").unwrap_or_default();
        if let Some(first) = &self.first {
            path = format!("{}:{path}", first.display());
        }
        let here = self.folder.as_deref().unwrap_or(Path::new("")).display().to_string();
        for folder in self.description.path.iter().map(String::as_str).chain([SYSTEM_PATH]) {
            path = format!("{path}:{}", folder.replace("{here}", &here));
        }
        BTreeMap::from([("PATH".to_owned(), path)])
    }

    /// The logs of a node's daemons that show the leader, from now on.
    pub fn claims(&self, logs: &Path, node: &str) -> Vec<Claims> {
        let speaking = self.description.process.iter().filter(|process| !process.leader.is_empty());
        let log = |process: &Process| logs.join(format!("{node}.{}.log", process.name));
        speaking.map(|process| Claims::new(log(process), process.leader.clone())).collect()
    }

    /// Where the chosen version of one of its programs is, if there is one.
    pub(super) fn chosen(&self, program: &str) -> Option<PathBuf> {
        let chosen = self.first.as_ref()?.join(Path::new(program).file_name()?);
        let is_program = self.description.programs.iter().any(|name| name == program);
        (is_program && chosen.is_file()).then_some(chosen)
    }

    /// The path of its first daemon.
    pub fn first_program(&self) -> Option<PathBuf> {
        self.located(self.description.programs.first()?)
    }

    /// The missing programs and files.
    pub fn missing(&self) -> Vec<String> {
        let is_there =
            |name: &&String| self.located(name).is_some() || Path::new(name).is_absolute() && Path::new(name).exists();
        let here = self.folder.as_deref().unwrap_or(Path::new("")).display().to_string();
        let missing = self.description.programs.iter().filter(|name| !is_there(name));
        missing.map(|name| name.replace("{here}", &here)).collect()
    }
}

fn write(file: &File, words: &Words, node: usize) -> io::Result<()> {
    let path = PathBuf::from(words.fill(&file.path));
    if let Some(folder) = path.parent() {
        fs::create_dir_all(folder)?;
    }
    let others = if node == 0 { "" } else { &file.others };
    fs::write(path, words.fill(&format!("{}{others}", file.text)))
}
