//! Trust: decides whether temblor may start a command from a file.
//!
//! A run folder, an archive, a campaign's folder and a regression name the nodes' program, and all of them may come
//! from strangers. temblor starts such a command only if this user has started it here before, with the same arguments,
//! environment and working directory, or with `--trust`.
//!
//! A history may name a checker program. The same rule holds for it, and its files must be unchanged. But a history can
//! be judged without it, so an untrusted checker is no error: its property is unknown (`store/checker.rs`).
//!
//! temblor's own nodes need no trust, because their command never comes from a file.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use anyhow::Result;
use sha2::{Digest as _, Sha256};

use crate::host::exit::usage;
use crate::host::terminal::note;
use crate::host::text::hex;
use crate::host::text::{harmless, quoted, quoted_path};
use crate::host::trusted;
use crate::store::checker::Program;
use crate::store::history::History;
use crate::systems::launch::Launch;

/// The user's decision about a command from a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Consent {
    /// The user did not pass `--trust`.
    Missing,
    /// The user passed `--trust`.
    Given,
}

impl Consent {
    /// Whether `--trust` was on the command line.
    pub fn of(trust: bool) -> Self {
        if trust { Self::Given } else { Self::Missing }
    }
}

/// Allows the commands from `file`, or returns an error that lists them and explains `--trust`.
///
/// # Errors
/// One of the commands was never started in this folder, and there is no `--trust`.
pub(crate) fn admit<'a>(launches: impl IntoIterator<Item = &'a Launch>, file: &Path, consent: Consent) -> Result<()> {
    let is_untrusted = |launch: &&Launch| !hashes(launch).any(|hash| trusted::contains(&hash));
    let mut untrusted: BTreeMap<String, &Launch> = BTreeMap::new();
    untrusted.extend(
        launches
            .into_iter()
            .flat_map(Launch::versions)
            .filter(is_untrusted)
            .map(|launch| (command_text(launch), launch)),
    );

    if consent == Consent::Given {
        untrusted.keys().for_each(|command| note(&format!("trusted: {command}")));
        untrusted.values().for_each(|launch| remember(launch));
        return Ok(());
    }
    if untrusted.is_empty() {
        return Ok(());
    }

    let commands: String = untrusted.keys().map(|command| format!("   | {command}\n")).collect();
    Err(usage(format!(
        "{} wants to start programs that you have never started in this directory:\n{commands}They will run with \
         your permissions. If you trust the author of this file, add --trust.",
        file.display()
    )))
}

/// Remembers that the user has started a command here. If that is impossible, `--trust` will be necessary.
pub(crate) fn remember(launch: &Launch) {
    launch.versions().flat_map(hashes).for_each(|hash| trusted::insert(&hash));
}

/// With `--trust`, allows the checker program of a history, if it has one.
pub(crate) fn admit_checker(history: &History, consent: Consent) {
    // An invalid history is ignored here, because the judge reports it.
    let checker = (consent == Consent::Given).then(|| history.own_checker().ok()).flatten().flatten();
    if let Some(program) = checker.as_ref().map(Program::of).filter(|program| !program.is_trusted()) {
        note(&format!("trusted: {program}"));
        program.trust();
    }
}

/// Allows temblor to write to a folder that `file` names, if it is below the current one or the user has named it
/// before.
///
/// # Errors
/// The folder is elsewhere and unknown, and there is no `--trust`.
pub(crate) fn admit_folder(named: &Path, file: &Path, consent: Consent) -> Result<()> {
    if consent == Consent::Given || is_below_current_folder(named) || trusted::contains(&hash_of_folder(named)) {
        return Ok(());
    }
    let file = file.display();
    let named = named.display();
    Err(usage(format!("{file} wants to write to {named}. If you trust the author of this file, add --trust.")))
}

/// Remembers that the user lets temblor write to this folder.
pub(crate) fn remember_folder(named: &Path) {
    trusted::insert(&hash_of_folder(named));
}

/// Whether an absolute path, which need not exist yet, leads to a place below the current folder.
fn is_below_current_folder(path: &Path) -> bool {
    let existing = path.ancestors().find_map(|path| path.canonicalize().ok());
    let is_below = existing.zip(std::env::current_dir().ok()).is_some_and(|(path, here)| path.starts_with(here));
    is_below && path.iter().all(|part| part != "..")
}

fn hash_of_folder(path: &Path) -> String {
    hex(&Sha256::digest(path.as_os_str().as_bytes()))
}

/// A command as in a shell, in one line.
fn command_text(launch: &Launch) -> String {
    if let Some(real) = launch.real.as_ref().filter(|_| launch.is_described()) {
        let command = |words: &[String]| words.iter().map(|word| quoted(word)).collect::<Vec<_>>().join(" ");
        let version = Some(&real.description.version[..]).filter(|version| !version.is_empty());
        let commands = real.commands().chain(version).map(command).collect::<Vec<_>>().join("; ");
        return in_one_line(&(commands + &files_suffix(real.replacement_files()) + &images_suffix(launch)));
    }

    let variables = launch.environment.iter().map(|(name, value)| format!("{name}={}", quoted(value)));
    let program = quoted(&launch.program.display().to_string());
    let words: Vec<String> =
        variables.chain([program]).chain(launch.arguments.iter().map(|word| quoted(word))).collect();
    in_one_line(&(words.join(" ") + &files_suffix(other_files(launch)) + &images_suffix(launch)))
}

fn images_suffix(launch: &Launch) -> String {
    let images = Vec::from_iter(launch.images().iter().map(|(name, digest)| format!("{} {digest:.19}", quoted(name))));
    if images.is_empty() { String::new() } else { format!(" (images: {})", images.join(", ")) }
}

fn files_suffix<'a>(files: impl Iterator<Item = &'a PathBuf>) -> String {
    let files: Vec<String> = files.map(|file| quoted_path(file)).collect();
    if files.is_empty() { String::new() } else { format!(" (with {})", files.join(", ")) }
}

fn in_one_line(text: &str) -> String {
    harmless(text).replace('\n', "\\n")
}

/// The files that were chosen for a real system, beside its first program.
fn other_files(launch: &Launch) -> impl Iterator<Item = &PathBuf> {
    launch.real.iter().flat_map(|real| real.replacement_files()).filter(|file| **file != launch.program)
}

/// The hashes of a command, any of which is enough to trust it.
fn hashes(launch: &Launch) -> impl Iterator<Item = String> {
    [hash(launch)].into_iter().chain(hash_across_renames(launch))
}

/// Identifies a command. The same command in another folder is different, because its relative paths lead to other
/// files.
fn hash(launch: &Launch) -> String {
    let folder = std::env::current_dir().unwrap_or_default();
    digest([folder.into_os_string()].into_iter().chain(hashed_parts(launch)))
}

/// Like [`hash`], but it stays the same if the current folder is renamed, because it uses that folder's inode instead
/// of its path. No copy or archive has the same inode.
fn hash_across_renames(launch: &Launch) -> Option<String> {
    let folder = std::env::current_dir().ok()?;
    let metadata = folder.metadata().ok()?;
    // Inode numbers are reused, so the time of creation counts too.
    let identity = format!("{} {} {:?}", metadata.dev(), metadata.ino(), metadata.created().ok()?);

    // Replace the current folder with a zero byte, which no word of a command can contain.
    let prefix = format!("{}/", folder.to_str()?);
    let relative = hashed_parts(launch).into_iter().map(|part| Some(part.to_str()?.replace(&prefix, "\0").into()));
    let relative: Vec<OsString> = relative.collect::<Option<_>>()?;
    Some(digest([identity.into()].into_iter().chain(relative)))
}

/// Everything that makes up a command.
fn hashed_parts(launch: &Launch) -> Vec<OsString> {
    let mut parts = vec![launch.program.clone().into_os_string(), launch.arguments.len().to_string().into()];
    parts.extend(launch.arguments.iter().map(OsString::from));
    parts.extend(launch.environment.iter().flat_map(|(name, value)| [name, value]).map(OsString::from));
    parts.extend(launch.real.iter().filter_map(|real| real.own_text()).map(OsString::from));
    parts.extend(other_files(launch).map(OsString::from));
    parts.extend(launch.images().values().map(OsString::from));
    parts
}

fn digest(parts: impl Iterator<Item = OsString>) -> String {
    let mut hash = Sha256::new();
    for part in parts {
        hash.update((part.len() as u64).to_le_bytes());
        hash.update(part.as_bytes());
    }
    hex(&hash.finalize())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn command(environment: &[(&str, &str)], arguments: &[&str]) -> Launch {
        let environment = environment.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        let arguments = arguments.iter().map(|word| (*word).to_owned()).collect();
        Launch { program: PathBuf::from("/bin/node"), arguments, environment, ..Launch::default() }
    }

    #[test]
    fn every_word_of_a_command_counts() {
        let commands = [
            command(&[], &[]),
            command(&[], &["a"]),
            command(&[], &["a", ""]),
            command(&[], &["a", "b"]),
            command(&[], &["ab"]),
            command(&[("a", "b")], &[]),
            command(&[("LD_PRELOAD", "x.so")], &["a"]),
        ];
        let mut hashes: Vec<String> = commands.iter().map(hash).collect();
        hashes.sort();
        hashes.dedup();
        assert_eq!(hashes.len(), commands.len());
        assert_eq!(
            command_text(&command(&[("A", "x y")], &["-c", "a\n\u{1b}b"])),
            "A='x y' /bin/node -c 'a\\n\\u{1b}b'"
        );
    }
}
