//! Runs the custom checker program that a history names: finds its files, decides whether it may start, and gets its
//! answer.
//!
//! The history may come from a stranger. So the program starts only if the user has allowed exactly this command with
//! exactly these files ([`crate::systems::trust`]). Whatever goes wrong with it, its property is unknown, and the
//! reason says why.

mod process;

use std::collections::BTreeMap;
use std::fmt;
use std::io::{self, BufRead as _, BufReader, BufWriter, Read, Write as _};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::Result;
use serde_json::json;
use sha2::{Digest as _, Sha256};
use temblor_checkers::own::{Answer, OwnChecker};
use tempfile::NamedTempFile;

use crate::host::files::open_regular;
use crate::host::programs;
use crate::host::text::hex;
use crate::host::text::{abridged, harmless, quoted, quoted_path};
use crate::host::trusted;

/// The placeholder in a checker's command for the folder of the description.
pub(crate) const HERE: &str = "{here}";
/// The placeholder for the file with the history.
pub(crate) const HISTORY: &str = "{history}";
/// The variable with the folder of the logs.
const LOGS: &str = "TEMBLOR_LOGS";
/// The longest time limit of a checker, in us.
pub(crate) const LIMIT_MAX_US: u64 = 3_600_000_000;
/// The most characters of a command that a message shows.
const SHOWN_MAX: usize = 2_000;

/// A checker program on this machine.
pub(crate) struct Program<'a> {
    checker: &'a OwnChecker,
    folder: PathBuf,
}

impl<'a> Program<'a> {
    /// The program in its recorded folder. If that is gone, the project may have moved: then the last parts of the
    /// folder's path lead from the current folder to its files.
    pub(crate) fn of(checker: &'a OwnChecker) -> Self {
        let recorded = Path::new(&checker.folder);
        let parts = Vec::from_iter(recorded.iter());
        let current_folder = std::env::current_dir().unwrap_or_default();

        if !recorded.is_dir() {
            // Try ever shorter ends of the path: `/old/project/test` may now be `project/test`, `test` or `.`.
            for first in (1..=parts.len()).take(64) {
                let moved = Self { checker, folder: current_folder.join(PathBuf::from_iter(&parts[first..])) };
                if moved.folder.is_dir() && checker.hashes.keys().all(|name| moved.file(name).is_some()) {
                    return moved;
                }
            }
        }
        Self { checker, folder: recorded.to_owned() }
    }

    /// The hashes of the program and of the files among its arguments, as they are now. The error says why it can't
    /// start.
    pub(crate) fn hashes(&self) -> Result<BTreeMap<String, String>, String> {
        let (program, arguments) = self.checker.command.split_first().ok_or("its command is empty")?;
        let absent = if program.contains('/') { "does not exist" } else { "is not in PATH" };
        let file = self.file(program).ok_or_else(|| format!("{} {absent}", self.with_folder(program)))?;
        if file.metadata().is_ok_and(|metadata| metadata.permissions().mode() & 0o111 == 0) {
            return Err(format!("{0} is not executable; try chmod +x {0}", quoted_path(&file)));
        }

        // An interpreter's script must exist too.
        if let Some(script) = arguments.first().filter(|word| {
            !program.contains('/') && word.starts_with(HERE) && !Path::new(&self.with_folder(word)).exists()
        }) {
            return Err(format!("{} does not exist", self.with_folder(script)));
        }

        // A file may follow an option: --rules=rules.json.
        let named = arguments.iter().flat_map(|word| [Some(word.as_str()), word.split_once('=').map(|(_, rest)| rest)]);
        let files = named.flatten().filter(|name| self.folder.join(self.with_folder(name)).is_file());
        files.chain([program.as_str()]).map(|name| Ok((name.to_owned(), self.hash(name)?))).collect()
    }

    /// Whether the user has allowed the program.
    pub(crate) fn is_trusted(&self) -> bool {
        trusted::contains(&self.identity())
    }

    /// Whether the program is allowed, and its files are those of the run.
    pub(crate) fn is_ready(&self) -> bool {
        self.is_trusted()
            && self.checker.hashes.iter().all(|(name, recorded_hash)| self.hash(name).as_ref() == Ok(recorded_hash))
    }

    /// Remembers that the user allows the program.
    pub(crate) fn trust(&self) {
        trusted::insert(&self.identity());
    }

    /// Runs the program on the first `ops` lines of a history, which may have a folder of logs.
    pub(crate) fn ask<R: Read>(&self, history: impl FnOnce() -> Result<R>, ops: u64, logs: Option<&Path>) -> Answer {
        self.answer(history, ops, logs).unwrap_or_else(Answer::failed)
    }

    /// Like [`Self::ask`]. The error says why the program could not be run.
    fn answer<R: Read>(
        &self,
        history: impl FnOnce() -> Result<R>,
        ops: u64,
        logs: Option<&Path>,
    ) -> Result<Answer, String> {
        let (program, arguments) = self.checker.command.split_first().ok_or("its checker has no command")?;
        if !self.is_trusted() {
            let command = abridged(&self.to_string(), SHOWN_MAX);
            return Err(format!("you have never started its checker here; if you trust it, add --trust: {command}"));
        }
        for name in self.checker.hashes.keys().chain([program]) {
            let hash = self.hash(name).map_err(|why| format!("its checker can't start: {why}"))?;
            if self.checker.hashes.get(name) != Some(&hash) {
                return Err(format!("its checker has changed since the run: {}", self.with_folder(name)));
            }
        }

        let failed = |error: anyhow::Error| format!("failed to copy the history for its checker: {error:#}");
        let copy = history().and_then(|history| Ok(copy(history, ops)?)).map_err(failed)?;

        let mut command = Command::new(self.file(program).unwrap_or_default());
        let parts_around_history =
            |word: &String| word.split(HISTORY).map(|part| self.with_folder(part)).collect::<Vec<_>>();
        command.args(arguments.iter().map(|word| parts_around_history(word).join(&copy.path().to_string_lossy())));
        command.current_dir(&self.folder).stdin(copy.reopen().map_err(|error| failed(error.into()))?);
        command.env_remove(LOGS).envs(logs.map(|logs| (LOGS, logs)));
        let limit = Duration::from_micros(self.checker.limit_us.min(LIMIT_MAX_US));
        process::answer(command, limit, ops).map_err(|what| format!("its checker {what}"))
    }

    /// The file that a word of the command names. The program is also looked up in `PATH`.
    fn file(&self, name: &str) -> Option<PathBuf> {
        let is_searched = self.checker.command.first().is_some_and(|program| program == name) && !name.contains('/');
        if !is_searched {
            return Some(self.folder.join(self.with_folder(name))).filter(|file| file.is_file());
        }
        // The checker starts in its folder, so relative entries count from there.
        let path = std::env::var_os("PATH")?;
        let path =
            std::env::join_paths(std::env::split_paths(&path).map(|entry| self.folder.join(entry))).unwrap_or(path);
        programs::file_in(self.with_folder(name).as_ref(), &path)
    }

    fn hash(&self, name: &str) -> Result<String, String> {
        let file = self.file(name).ok_or_else(|| format!("{} is missing", self.with_folder(name)))?;
        sha256(&file).map_err(|error| format!("failed to read {}: {error}", file.display()))
    }

    /// A word of the command, with the folder in place of [`HERE`].
    fn with_folder(&self, word: &str) -> String {
        word.replace(HERE, &self.folder.to_string_lossy())
    }

    /// The hash under which the user's consent is stored. It covers the folder, the command and the files.
    fn identity(&self) -> String {
        let OwnChecker { command, hashes, .. } = self.checker;
        let parts = json!(["checker", self.folder.to_string_lossy(), command, hashes]);
        hex(&Sha256::digest(parts.to_string()))
    }
}

/// The command as in a shell, in one line.
impl fmt::Display for Program<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let words: Vec<String> = self.checker.command.iter().map(|word| quoted(&self.with_folder(word))).collect();
        f.write_str(&harmless(&words.join(" ")).replace('\n', "\\n"))
    }
}

pub(crate) fn sha256(path: &Path) -> io::Result<String> {
    let mut file = open_regular(path)?;
    let mut hash = Sha256::new();
    let mut piece = vec![0; 64 << 10];
    while let length @ 1.. = file.read(&mut piece)? {
        hash.update(&piece[..length]);
    }
    Ok(hex(&hash.finalize()))
}

/// Copies a history for the program: unpacked, without a torn last line, and without a way to damage the run.
fn copy(history: impl Read, ops: u64) -> io::Result<NamedTempFile> {
    let file = tempfile::Builder::new().prefix("temblor-history-").suffix(".jsonl").tempfile()?;
    let mut out = BufWriter::new(file.as_file());
    for (line, _) in BufReader::new(history).split(b'\n').zip(0..ops) {
        out.write_all(&line?)?;
        out.write_all(b"\n")?;
    }
    out.flush()?;
    drop(out);
    Ok(file)
}
