//! Gives a machine its own `/run`, so that nodes' pid files and sockets don't collide.
//!
//! The new `/run` has the host's folders and links, because packages expect theirs. Of the host's files it has only
//! those that the machine needs, such as a script that one of its commands names.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _, OpenOptionsExt as _, symlink};
use std::path::{Path, PathBuf};
use std::{env, io};

use nix::libc::O_PATH;
use nix::mount::{MsFlags, mount};

use super::machine_spec::MachineSpec;
use super::provision::bind_again;

pub(super) const RUN: &str = "/run";
/// The older name of `/run`, which is a link on most hosts.
const VAR_RUN: &str = "/var/run";
/// The levels of folders to copy. Below them, udev and container runtimes have thousands.
const DEPTH: usize = 2;

/// Covers the host's `/run`, if it has one.
pub(super) fn mount_own(machine_spec: &MachineSpec) -> io::Result<()> {
    let Ok(run) = fs::canonicalize(RUN) else { return Ok(()) };

    // Look at the host's files first. Once they are covered, only open descriptors can reach them.
    let entries = skeleton(&run, DEPTH);
    let mut opened = Vec::new();
    for path in paths_to_keep(machine_spec, &run) {
        if let Ok(file) = File::options().read(true).custom_flags(O_PATH).open(&path) {
            opened.push((file, path));
        }
    }

    mount(Some("tmpfs"), &run, Some("tmpfs"), MsFlags::MS_NOSUID | MsFlags::MS_NODEV, Some("mode=755"))?;
    for (path, target) in entries {
        match target {
            Some(target) => symlink(target, path)?,
            None => fs::create_dir(path)?,
        }
    }
    for (file, path) in opened {
        fs::create_dir_all(path.parent().expect("it lies below /run"))?;
        bind_again(&path, &file)?;
    }

    // Where /var/run is a folder of its own, it has to show the new /run too.
    if fs::canonicalize(VAR_RUN).is_ok_and(|other| other != run) {
        bind_again(Path::new(VAR_RUN), &File::open(&run)?)?;
    }
    Ok(())
}

/// The folders below this one, parents first, and the links with their targets.
fn skeleton(folder: &Path, depth: usize) -> Vec<(PathBuf, Option<PathBuf>)> {
    let mut entries = Vec::new();
    for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
        let path = entry.path();
        if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
            entries.push((path.clone(), None));
            if depth > 1 {
                entries.extend(skeleton(&path, depth - 1));
            }
        } else if let Ok(target) = fs::read_link(&path) {
            entries.push((path, Some(target)));
        }
    }
    entries
}

/// What the machine needs of the host's `/run`. No path lies below another.
fn paths_to_keep(machine_spec: &MachineSpec, run: &Path) -> Vec<PathBuf> {
    // The paths that the machine's commands name.
    let mut paths = BTreeSet::new();
    let named = [RUN, VAR_RUN].into_iter().flat_map(|folder| machine_spec.paths_in(Path::new(folder)));
    for path in named.filter_map(|path| resolve_below(&path, run)).filter(|path| !is_daemon_state(path, run)) {
        // A script needs the files beside it, so take a file's whole folder.
        paths.insert(match path.parent() {
            Some(folder) if folder != run && path.is_file() => folder.to_owned(),
            _ => path,
        });
    }

    // The paths that every machine needs, in case they lead into /run.
    let mut needed = vec![machine_spec.data.clone(), machine_spec.logs.clone(), "/etc/resolv.conf".into()];
    needed.extend(env::current_dir().into_iter().chain(env::current_exe()));
    needed.extend(env::split_paths(&env::var_os("PATH").unwrap_or_default()));
    paths.extend(needed.iter().filter_map(|path| resolve_below(path, run)));

    paths.iter().filter(|path| !path.ancestors().skip(1).any(|above| paths.contains(above))).cloned().collect()
}

/// Resolves the links in a path; `None` unless it exists and lies strictly below `run`.
fn resolve_below(path: &Path, run: &Path) -> Option<PathBuf> {
    fs::canonicalize(path).ok().filter(|path| path.starts_with(run) && path != run)
}

/// Whether a path is a pid or lock file, or a package's folder for such files and sockets. A command names those to
/// write there, as in `postgres -k /run/postgresql`, so sharing the host's would make machines collide.
fn is_daemon_state(path: &Path, run: &Path) -> bool {
    match path.metadata() {
        Ok(metadata) if metadata.is_dir() && path.parent() == Some(run) => {
            // Everybody writes to a sticky folder, such as /run/lock.
            let is_sticky = metadata.mode() & 0o1000 != 0;
            is_sticky || fs::read_dir(path).into_iter().flatten().flatten().all(|entry| is_state_entry(&entry))
        }
        _ => is_pid_or_lock_file(path),
    }
}

/// Whether an entry is a pid or lock file, an empty folder or a socket.
fn is_state_entry(entry: &fs::DirEntry) -> bool {
    let path = entry.path();
    is_pid_or_lock_file(&path)
        || fs::read_dir(&path).is_ok_and(|mut entries| entries.next().is_none())
        || entry.file_type().is_ok_and(|kind| kind.is_socket())
}

fn is_pid_or_lock_file(path: &Path) -> bool {
    path.extension().is_some_and(|end| end == "pid" || end == "lock")
}
