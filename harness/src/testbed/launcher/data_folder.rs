//! Finds the folder in which a server of a suite keeps its files, by the description's key `data-folder`, such as
//! `--data-dir <path>`.
//!
//! The words of that pattern have to follow each other in the server's arguments, in its environment, or at the start
//! of a line in a file that an argument names. A text without `<path>` is itself the path.

use std::fs;
use std::io::Read as _;
use std::path::{Path, PathBuf};

use regex_lite::{Regex, escape};

use super::{ServerCommand, tokens};
use crate::host::files::open_regular;
use crate::host::paths::normalized;

const PATH: &str = "<path>";
const ANY: &str = "<*>";
/// How much of a configuration file is read, in bytes.
const FILE_MAX: u64 = 1 << 20;

#[derive(Clone, Debug)]
pub(crate) enum DataFolder {
    Fixed(PathBuf),
    Words(Vec<Regex>),
}

impl DataFolder {
    /// The patterns of well-known servers, the most specific first.
    pub(crate) const USUAL: [&str; 12] = [
        "--data-dir <path>",
        "--datadir <path>",
        "--data <path>",
        "--dbpath <path>",
        "--store_dir <path>",
        "-sd <path>",
        "--dir <path>",
        "-D <path>",
        "dataDir=<path>",
        "store_dir: <path>",
        "dir <path>",
        "PGDATA=<path>",
    ];

    /// The index of the first pattern in [`Self::USUAL`] that fits a server.
    pub(crate) fn guess(command: &ServerCommand) -> Option<usize> {
        Self::USUAL.iter().position(|text| Self::parse(text).is_ok_and(|pattern| pattern.find(command).is_some()))
    }

    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        if text.replace(PATH, "").replace(ANY, "").contains(['<', '>']) {
            return Err(format!("unknown placeholder; use {PATH} or {ANY}"));
        }
        match text.matches(PATH).count() {
            0 if !text.trim().is_empty() && !text.starts_with('-') && !text.contains(ANY) => {
                Ok(Self::Fixed(text.into()))
            }
            1 => {
                let compile = |word: &str| {
                    let expression = escape(word).replace(&escape(PATH), "(.+)").replace(&escape(ANY), ".*");
                    Regex::new(&format!("(?s)^{expression}$")).map_err(|_| "the pattern is too long".to_owned())
                };
                tokens(text.split_whitespace()).into_iter().map(compile).collect::<Result<_, _>>().map(Self::Words)
            }
            _ => {
                Err(format!("`data-folder` must be a path, or a pattern with one {PATH} such as \"--data-dir {PATH}\""))
            }
        }
    }

    /// The folder of a server, as an absolute path without links. It need not exist yet.
    pub(crate) fn find(&self, command: &ServerCommand) -> Option<PathBuf> {
        let path = match self {
            Self::Fixed(path) => command.folder.join(path),
            Self::Words(words) => command.folder.join(search(words, command)?),
        };
        let (existing, resolved) = path.ancestors().find_map(|above| Some((above, fs::canonicalize(above).ok()?)))?;
        Some(normalized(&resolved.join(path.strip_prefix(existing).ok()?)))
    }
}

/// Arguments override variables, and those override files. Within each, the last match wins.
fn search(words: &[Regex], command: &ServerCommand) -> Option<String> {
    let arguments = tokens(command.arguments.iter().skip(1).map(String::as_str));
    let in_arguments = || (0..arguments.len()).rev().find_map(|at| path_at_start(words, &arguments[at..]));
    let in_variables =
        || command.environment.iter().find_map(|(name, value)| path_at_start(words, &[&format!("{name}={value}")]));
    let in_files = || arguments.iter().rev().find_map(|name| path_in_file(words, &command.folder.join(name)));
    in_arguments().or_else(in_variables).or_else(in_files)
}

fn path_in_file(words: &[Regex], path: &Path) -> Option<String> {
    let mut text = String::new();
    // /dev/stdin would be the tracer's.
    open_regular(path).ok().filter(|_| !path.starts_with("/dev"))?.take(FILE_MAX).read_to_string(&mut text).ok()?;
    let path = text.lines().rev().find_map(|line| path_at_start(words, &Vec::from_iter(line.split_whitespace())))?;
    Some(path.trim_end_matches([',', ';']).trim_matches(['"', '\'']).to_owned())
}

fn path_at_start(words: &[Regex], tokens: &[&str]) -> Option<String> {
    let captures = words.iter().zip(tokens.get(..words.len())?).map(|(word, token)| word.captures(token));
    captures.collect::<Option<Vec<_>>>()?.iter().find_map(|captures| Some(captures.get(1)?.as_str().to_owned()))
}

#[cfg(test)]
mod tests {
    use super::{DataFolder, ServerCommand};

    #[test]
    fn the_folder_is_found_in_arguments_variables_and_files() {
        let scratch = tempfile::tempdir().unwrap();
        let here = scratch.path().canonicalize().unwrap();
        std::fs::write(here.join("db.conf"), "dir first\ndir \"second\"\n# dir third\ndataDir=a/../zk\n").unwrap();
        std::os::unix::fs::symlink(&here, here.join("link")).unwrap();

        for (pattern, arguments, expected) in [
            ("--data-dir <path>", "db --data-dir a --data-dir=link/b", Some("b")),
            ("-D<path>", "db -Dc", Some("c")),
            ("serve <*> <path>", "db serve 1 d", Some("d")),
            ("PGDATA=<path>", "db", Some("e")),
            ("dir <path>", "db db.conf", Some("second")),
            ("dataDir=<path>", "db --config=db.conf", Some("zk")),
            ("data", "db", Some("data")),
            ("--data-dir <path>", "db --data-dir", None),
        ] {
            let command = ServerCommand {
                arguments: arguments.split(' ').map(str::to_owned).collect(),
                environment: [("PGDATA".to_owned(), "e".to_owned())].into(),
                folder: here.clone(),
                ..ServerCommand::default()
            };
            let actual = DataFolder::parse(pattern).unwrap().find(&command);
            assert_eq!(actual, expected.map(|name| here.join(name)), "{pattern}");
        }
    }

    #[test]
    fn a_pattern_needs_one_path() {
        for pattern in ["", "--data-dir", "<path> <path>", "--data-dir <dir>", "a <*>"] {
            assert!(DataFolder::parse(pattern).is_err(), "{pattern}");
        }
    }
}
