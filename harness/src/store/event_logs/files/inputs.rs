//! Turns the arguments of `temblor check` into logs: which files are read, under which names, and which are left out.
//!
//! A log usually belongs to one node, and gives it its name. So a stray file or a rotated part must not become a log of
//! its own: the checker would see a node that has missed most messages.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};

use anyhow::Result;

use super::NODES_MAX;
use super::lines::is_pipe;
use crate::host::exit::usage;

/// The endings of compressed files.
const COMPRESSED: [&str; 2] = [".gz", ".zst"];

/// The logs that the arguments name.
#[derive(Default)]
pub(super) struct Inputs {
    pub logs: Vec<Log>,
    /// The other entries of the directories that the user named.
    pub left_out: Vec<PathBuf>,
}

/// Files that are read as one, in this order.
#[derive(Default)]
pub(super) struct Log {
    /// The log's name; empty until one is chosen.
    pub name: String,
    /// Whether the user gave it its name.
    pub is_named: bool,
    pub paths: Vec<PathBuf>,
    /// Whether the file was found in a directory, and nothing in its name says that it is a log.
    pub is_guessed: bool,
}

impl Inputs {
    /// Finds and names the logs. Each argument is `FILE`, `NAME=FILE`, `-` or a directory.
    pub(crate) fn from_arguments(arguments: &[PathBuf]) -> Result<Self> {
        let mut inputs = Self::default();
        for argument in arguments {
            // This file marks the `nodes` folder of a run that temblor made.
            if argument.join(crate::store::logs::TIMES).exists() {
                let advice = "check the run's directory instead, or list one log per node";
                return Err(usage(format!("{} has several logs for each node; {advice}", argument.display())));
            }
            inputs.add(argument).map_err(|error| usage(format!("failed to open {}: {error}", argument.display())))?;
        }
        if !(1..=NODES_MAX).contains(&inputs.logs.len()) {
            return Err(usage(format!("found {} log files, but temblor needs 1 to {NODES_MAX}", inputs.logs.len())));
        }
        let paths = inputs.logs.iter().flat_map(|log| &log.paths);
        inputs.left_out.retain(|path| !paths.clone().any(|read| read == path));
        if distinct(paths.filter(|path| is_pipe(path)).map(Some)).is_none() {
            return Err(usage(
                "a pipe can be read only once; if nodes share it, add --text 'node=PATTERN' with <node>".to_owned(),
            ));
        }
        inputs.refuse_rotated_parts()?;
        inputs.name_logs()?;
        Ok(inputs)
    }

    /// Fails if one unnamed file looks like an older part of another.
    fn refuse_rotated_parts(&self) -> Result<()> {
        let unnamed = self.logs.iter().filter(|log| log.name.is_empty());
        let unnamed: Vec<PathBuf> = unnamed.map(|log| log.paths[0].clone()).collect();
        for old in &unnamed {
            let Some(new) = rotated_from(old, &unnamed) else { continue };
            let old = old.display();
            let new = new.display();
            return Err(usage(format!(
                "{old} looks like a rotated part of {new}; to join them, write NAME={old} NAME={new}"
            )));
        }
        Ok(())
    }

    /// Adds one argument. Files with the same `NAME=` are joined into one log.
    pub(super) fn add(&mut self, argument: &Path) -> io::Result<()> {
        let (name, path) = match argument.to_str().and_then(|text| text.split_once('=')) {
            Some((name, path)) if !argument.exists() => (name, Path::new(path)),
            _ => ("", argument),
        };

        if path != Path::new("-") && path.metadata()?.is_dir() {
            let first = self.logs.len();
            self.add_directory(path)?;
            match &mut self.logs[first..] {
                _ if name.is_empty() => {}
                [only] => {
                    name.clone_into(&mut only.name);
                    only.is_named = true;
                }
                _ => return Err(io::Error::other(format!("write {name}=FILE for each of its logs, oldest first"))),
            }
            return Ok(());
        }

        match self.logs.iter_mut().find(|log| !name.is_empty() && log.name == name) {
            Some(log) => log.paths.push(path.to_owned()),
            None => self.logs.push(Log {
                name: name.to_owned(),
                is_named: !name.is_empty(),
                paths: vec![path.to_owned()],
                is_guessed: false,
            }),
        }
        Ok(())
    }

    /// Adds a directory's `.output` files (as university courses name them), or else its `.log` files, or else all
    /// files. Rotated parts are left out.
    fn add_directory(&mut self, directory: &Path) -> io::Result<()> {
        let entries =
            directory.read_dir()?.flatten().filter(|entry| !entry.file_name().as_encoded_bytes().starts_with(b"."));
        let mut paths: Vec<PathBuf> = entries.map(|entry| entry.path()).collect();
        paths.sort();

        let has = |path: &Path, ending: &str| uncompressed(path).ends_with(ending) && path.is_file();
        let ending = [".output", ".log"].into_iter().find(|ending| paths.iter().any(|path| has(path, ending)));
        let (candidates, others): (Vec<_>, Vec<_>) =
            paths.into_iter().partition(|path| has(path, ending.unwrap_or_default()));
        self.left_out.extend(others);

        for path in &candidates {
            if candidates.len() <= NODES_MAX && rotated_from(path, &candidates).is_some() {
                self.left_out.push(path.clone());
            } else {
                self.logs.push(Log { paths: vec![path.clone()], is_guessed: ending.is_none(), ..Log::default() });
            }
        }
        Ok(())
    }

    /// Names each log after its file or its directory.
    fn name_logs(&mut self) -> Result<()> {
        for (position, log) in (1..).zip(&mut self.logs) {
            let path = &log.paths[0];
            if log.name.is_empty()
                && (path == Path::new("-")
                    || path.starts_with("/dev") && is_pipe(path)
                    || path.starts_with("/proc/self/fd"))
            {
                log.name = format!("pipe{position}");
            }
        }
        // Use the first of these rules that gives all logs different names.
        let naming_rules: [fn(&Path) -> Option<&str>; 4] = [
            |path| path.file_name()?.to_str()?.split('.').next(),
            |path| path.file_stem()?.to_str(),
            |path| path.file_name()?.to_str(),
            |path| path.parent()?.file_name()?.to_str(),
        ];
        let names = naming_rules.into_iter().find_map(|rule| self.names_by(rule));
        let names = names.ok_or_else(|| usage("each log needs a unique name; write NAME=FILE".to_owned()))?;
        for (log, name) in self.logs.iter_mut().zip(names) {
            log.name = name;
        }
        Ok(())
    }

    /// The names of all logs, with the missing ones derived from their paths; `None` unless all are valid and distinct.
    fn names_by(&self, derive: fn(&Path) -> Option<&str>) -> Option<Vec<String>> {
        let names =
            self.logs.iter().map(|log| if log.name.is_empty() { derive(&log.paths[0]) } else { Some(&*log.name) });
        distinct(names.map(|name| name.filter(|name| is_valid_name(name)).map(str::to_owned)))
    }
}

pub(super) fn is_valid_name(name: &str) -> bool {
    (1..=255).contains(&name.len()) && name != "nemesis"
}

/// The last number in a name.
pub(super) fn number_in(name: &str) -> Option<u64> {
    name.rsplit(|c: char| !c.is_ascii_digit()).find(|digits| !digits.is_empty())?.parse().ok()
}

/// All values, if none is missing or repeated.
pub(super) fn distinct<T: Ord>(values: impl Iterator<Item = Option<T>>) -> Option<Vec<T>> {
    values.collect::<Option<Vec<T>>>().filter(|all| BTreeSet::from_iter(all).len() == all.len())
}

/// The file of which this one is an older part: `n1.log` for `n1.log.1`, `n1.log.gz`, `n1.log-20261229` or
/// `n1-2026-12-29.log`.
fn rotated_from<'a>(path: &Path, others: &'a [PathBuf]) -> Option<&'a PathBuf> {
    let name = uncompressed(path);
    others.iter().find(|other| *other != path && is_rotated_name(&name, &other.to_string_lossy()))
}

/// Whether `old` is `current`, perhaps with a counter or a date at its end or before `.log`.
fn is_rotated_name(old: &str, current: &str) -> bool {
    if let Some(appended) = old.strip_prefix(current)
        && (appended.is_empty() || is_stamp(appended) && (current.ends_with(".log") || !may_number_node(appended)))
    {
        return true;
    }

    let inserted = current.strip_suffix(".log").and_then(|stem| old.strip_prefix(stem)?.strip_suffix(".log"));
    inserted.is_some_and(|text| is_stamp(text) && !may_number_node(text))
}

/// Whether a suffix is a counter or a date, such as `.1` or `-20261229`.
fn is_stamp(suffix: &str) -> bool {
    suffix.starts_with(['.', '-', '_']) && suffix.chars().all(|c| c.is_ascii_digit() || ".-_:TZ".contains(c))
}

/// Whether a suffix could be a node's number: `node-2` is another node, and no part of `node`.
fn may_number_node(suffix: &str) -> bool {
    !suffix.starts_with('.') && suffix.len() <= 8
}

/// A path without its `.gz` or `.zst`.
fn uncompressed(path: &Path) -> String {
    let name = path.to_string_lossy();
    COMPRESSED.iter().find_map(|ending| name.strip_suffix(ending)).unwrap_or(&name).to_owned()
}

#[cfg(test)]
mod tests {
    use super::Inputs;

    #[test]
    fn the_only_log_of_a_named_directory_counts_as_named() {
        let folder = tempfile::tempdir().unwrap();
        std::fs::write(folder.path().join("server.log"), "").unwrap();

        let inputs = Inputs::from_arguments(&[format!("n3={}", folder.path().display()).into()]).unwrap();
        assert_eq!(inputs.logs[0].name, "n3");
        assert!(inputs.logs[0].is_named);
    }
}
