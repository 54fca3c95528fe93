//! Stores the hashes of the commands that this user has allowed temblor to start.
//!
//! The hashes are in a folder in the user's home, which no archive can contain; the run folder itself proves nothing.
//! If the home directory is not writable, as in some containers, a folder among the temporary files replaces it. If
//! there is neither, the user needs `--trust` each time.

use std::collections::BTreeSet;
use std::fs::{self, DirBuilder, File};
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

use nix::unistd::geteuid;

use super::files::{RECORD_MAX, read_text, replace};

/// The file with the hashes, one per line.
const HASHES_FILE: &str = "started";
/// The most lines; after that, the older half is deleted. Otherwise a test suite that uses a new folder each time would
/// fill the disk.
const LINES_MAX: usize = 10_000;

/// The hashes that could not be saved in any folder. They are valid until this process ends.
static UNSAVED: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());

/// Whether the user has allowed the command with this hash.
pub(crate) fn contains(hash: &str) -> bool {
    UNSAVED.lock().unwrap_or_else(PoisonError::into_inner).contains(hash)
        || folders().iter().any(|folder| has_hash(folder, hash))
}

/// Records that the user allows the command with this hash.
pub(crate) fn insert(hash: &str) {
    if !folders().iter().any(|folder| has_hash(folder, hash) || append(folder, hash).is_ok()) {
        UNSAVED.lock().unwrap_or_else(PoisonError::into_inner).insert(hash.to_owned());
    }
}

/// The possible folders for hashes, the best one first.
fn folders() -> Vec<PathBuf> {
    own_folders("XDG_STATE_HOME", ".local/state")
}

/// The candidates for a folder of temblor, the best first. One is below the folder in the environment variable `name`,
/// or else below `in_home` in the home directory. The other is among the temporary files.
pub(crate) fn own_folders(name: &str, in_home: &str) -> Vec<PathBuf> {
    let variable = |name: &str| std::env::var_os(name).map(PathBuf::from).filter(|path| path.is_absolute());
    let preferred = variable(name).or_else(|| Some(variable("HOME")?.join(in_home))).map(|all| all.join("temblor"));
    preferred.into_iter().chain([std::env::temp_dir().join(format!("temblor-{}", geteuid()))]).collect()
}

/// Whether a folder belongs to this user alone. Anybody could create one with this name among the temporary files.
pub(crate) fn is_ours(folder: &Path) -> bool {
    let ours = |metadata: fs::Metadata| {
        metadata.is_dir() && metadata.uid() == geteuid().as_raw() && metadata.mode() & 0o022 == 0
    };
    fs::symlink_metadata(folder).is_ok_and(ours)
}

fn has_hash(folder: &Path, hash: &str) -> bool {
    let read = || read_text(&folder.join(HASHES_FILE), RECORD_MAX).unwrap_or_default();
    is_ours(folder) && read().lines().any(|line| line == hash)
}

fn append(folder: &Path, hash: &str) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(folder)?;
    if !is_ours(folder) {
        return Err(io::ErrorKind::PermissionDenied.into());
    }
    let path = folder.join(HASHES_FILE);
    // Each line is written in one step, so lines of several processes never mix.
    File::options().append(true).create(true).mode(0o600).open(&path)?.write_all(format!("{hash}\n").as_bytes())?;
    let text = read_text(&path, RECORD_MAX)?;
    let lines: Vec<&str> = text.split_inclusive('\n').collect();
    if lines.len() > LINES_MAX { replace(&path, lines[LINES_MAX / 2..].concat().as_bytes()) } else { Ok(()) }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    #[test]
    fn hashes_are_kept_where_nobody_else_can_write() {
        let state = tempfile::tempdir().unwrap();
        let folder = state.path().join("state/temblor");
        let names: Vec<String> = (0..=LINES_MAX).map(|number| number.to_string()).collect();
        assert!(!has_hash(&folder, "0"));
        append(&folder, &names[..LINES_MAX].join("\n")).unwrap();
        assert!(has_hash(&folder, "0"));
        append(&folder, &names[LINES_MAX]).unwrap();
        assert!(!has_hash(&folder, "0") && has_hash(&folder, "9999") && has_hash(&folder, &names[LINES_MAX]));
        assert_eq!(fs::metadata(folder.join(HASHES_FILE)).unwrap().permissions().mode() & 0o777, 0o600);
        fs::set_permissions(&folder, fs::Permissions::from_mode(0o777)).unwrap();
        assert!(!has_hash(&folder, "9999") && append(&folder, "x").is_err());
    }
}
