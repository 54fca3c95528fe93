//! Turns a description into the machine of a node: its files, its daemons and its adapter.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::{Path, PathBuf, absolute};
use std::{env, fs, io};

use super::description::Process;
use super::words::Words;
use super::{Claims, Real};
use crate::testbed::machines::{Blueprint, Program, address, address6, seen_inside};

/// The folder of daemons that are not in the usual `PATH`.
const SYSTEM_PATH: &str = "/usr/local/sbin:/usr/sbin:/sbin";
/// The variables that name a proxy, in either case.
const PROXIES: [&str; 3] = ["http_proxy", "https_proxy", "all_proxy"];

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
        let words = self.words(cluster, &seen_inside(&logs, &data), &seen_inside(&logs, &here));
        if is_new {
            let outside = self.words(cluster, &data, &here);
            for file in &description.file {
                let text = format!("{}{}", file.text, if node == 0 { "" } else { &file.others });
                // Daemons start in the data directory, so that is what a relative path means.
                write(&data.join(outside.fill(&file.path)), &self.with_chosen(&text, &words))?;
            }
        }
        let renamed = self.link_renamed(&logs)?.map(|folder| seen_inside(&logs, &folder));
        let program = |name: &str, command: &[String], base, own: &BTreeMap<String, String>| {
            self.program(name, command, with_first(base, renamed.as_deref()), own, &words)
        };
        let preparations = description.prepare.iter().enumerate().filter(|_| is_new).filter_map(|(at, prepare)| {
            let command = if node == 0 { &prepare.first } else { &prepare.others };
            let name = format!("prepare-{}", at + 1);
            (!command.is_empty()).then(|| program(&name, command, self.environment(), &BTreeMap::new()))
        });
        let daemon = |of: &Process| program(&of.name, &of.command, self.environment(), &of.environment);
        let adapter = &description.adapter;
        Ok(Blueprint {
            name: names[node].clone(),
            hosts: names.iter().enumerate().map(|(at, name)| (name.clone(), address(at))).collect(),
            preparations: preparations.collect(),
            daemons: description.process.iter().map(daemon).collect(),
            adapter: program("adapter", &adapter.command, self.adapter_environment(), &adapter.environment),
            data,
            logs,
        })
    }

    /// The command of an action on a node with this data directory. It gets the adapter's environment.
    pub(crate) fn action(&self, name: &str, cluster: Membership<'_>, peer: usize, data: &Path) -> io::Result<Program> {
        let action = self.description.action.iter().find(|action| action.name.get_ref() == name);
        let action = action.ok_or_else(|| io::Error::other(format!("the description has no action {name}")))?;
        let data = absolute(data)?;
        let logs = data.parent().unwrap_or(Path::new("/"));
        let words = self
            .words(cluster, &seen_inside(logs, &data), &seen_inside(logs, &self.unpack(logs)?))
            .with("peer.name", &cluster.names[peer])
            .with("peer.number", (peer + 1).to_string())
            .with("peer.address", address(peer).to_string());
        let renamed = self.link_renamed(logs)?.map(|folder| seen_inside(logs, &folder));
        let (base, own) =
            (with_first(self.adapter_environment(), renamed.as_deref()), &self.description.adapter.environment);
        Ok(self.program(&format!("action-{name}"), &action.command, base, own, &words))
    }

    fn program(
        &self,
        name: &str,
        command: &[String],
        mut environment: BTreeMap<String, String>,
        own: &BTreeMap<String, String>,
        words: &Words,
    ) -> Program {
        environment.extend(own.iter().map(|(name, value)| (name.clone(), self.with_chosen(value, words))));
        Program { name: name.to_owned(), command: self.command(command, words), environment }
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
        let chosen = self.description.programs.iter().filter_map(|name| self.chosen.get(name)?.parent());
        let mut folders: Vec<String> = chosen.map(|folder| folder.display().to_string()).collect();
        folders.dedup();
        folders.extend(env::var("PATH"));
        folders.extend(self.own_words().fill_all(&self.description.path));
        folders.push(SYSTEM_PATH.to_owned());
        BTreeMap::from([("PATH".to_owned(), folders.join(":"))])
    }

    /// The same within the adapter's virtual environment.
    pub(super) fn adapter_environment(&self) -> BTreeMap<String, String> {
        let Some(venv) = self.venv() else { return self.environment() };
        let mut environment = with_first(self.environment(), Some(&venv.join("bin")));
        environment.insert("VIRTUAL_ENV".to_owned(), venv.display().to_string());
        environment
    }

    pub(super) fn venv(&self) -> Option<PathBuf> {
        Some(self.own_words().fill(self.description.adapter.venv.as_ref()?).into())
    }

    /// The words that are known before a run.
    pub(super) fn own_words(&self) -> Words {
        self.folder.iter().fold(Words::default(), |words, here| words.with("here", here.to_string_lossy()))
    }

    /// The user's variables that must not reach its programs. No machine can reach a proxy.
    pub(crate) fn unset(&self) -> Vec<OsString> {
        let is_unset = |name: &str| {
            let matches = |text: &String| text.strip_suffix('*').map_or(name == text, |first| name.starts_with(first));
            PROXIES.contains(&&*name.to_lowercase()) || self.description.unset.iter().any(matches)
        };
        env::vars_os().map(|(name, _)| name).filter(|name| is_unset(&name.to_string_lossy())).collect()
    }

    /// The logs of a node's daemons, from now on.
    pub fn claims(&self, logs: &Path, node: &str) -> Vec<Claims> {
        let claims = |process: &Process| {
            let events = process.events.iter().map(|(name, texts)| (name.get_ref().clone(), texts.clone()));
            let log = logs.join(format!("{node}.{}.log", process.name));
            Claims::new(log, process.leader.clone()).with_events(events.collect())
        };
        self.description.process.iter().map(claims).collect()
    }
}

/// An environment in which the programs of this folder are found first.
fn with_first(mut environment: BTreeMap<String, String>, folder: Option<&Path>) -> BTreeMap<String, String> {
    if let Some((folder, path)) = folder.zip(environment.get_mut("PATH")) {
        *path = format!("{}:{path}", folder.display());
    }
    environment
}

fn write(path: &Path, text: &str) -> io::Result<()> {
    if let Some(folder) = path.parent() {
        fs::create_dir_all(folder)?;
    }
    fs::write(path, text)
}
