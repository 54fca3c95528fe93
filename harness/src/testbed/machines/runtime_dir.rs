//! A machine's own `/run`. It has the host's folders and links, because packages expect theirs, but none of its files.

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
/// Its older name, which is a link on most hosts.
const VAR_RUN: &str = "/var/run";
/// The levels of folders to copy. Below them, udev and container runtimes have thousands.
const DEPTH: usize = 2;

/// Covers the host's `/run`, if it has one.
pub(super) fn mount_own(machine_spec: &MachineSpec) -> io::Result<()> {
    let Ok(run) = fs::canonicalize(RUN) else { return Ok(()) };
    let entries = skeleton(&run, DEPTH);
    let open = |path: PathBuf| Some((File::options().read(true).custom_flags(O_PATH).open(&path).ok()?, path));
    let shown = Vec::from_iter(visible(machine_spec, &run).into_iter().filter_map(open));
    mount(Some("tmpfs"), &run, Some("tmpfs"), MsFlags::MS_NOSUID | MsFlags::MS_NODEV, Some("mode=755"))?;
    for (path, target) in entries {
        match target {
            Some(target) => symlink(target, path)?,
            None => fs::create_dir(path)?,
        }
    }
    for (file, path) in shown {
        fs::create_dir_all(path.parent().expect("it lies below /run"))?;
        bind_again(&path, &file)?;
    }
    if fs::canonicalize(VAR_RUN).is_ok_and(|other| other != run) {
        bind_again(Path::new(VAR_RUN), &File::open(&run)?)?;
    }
    Ok(())
}

/// The folders below this one, parents first, and the links with their targets.
fn skeleton(folder: &Path, depth: usize) -> Vec<(PathBuf, Option<PathBuf>)> {
    let mut found = Vec::new();
    for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
        let path = entry.path();
        if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
            found.push((path.clone(), None));
            if depth > 1 {
                found.extend(skeleton(&path, depth - 1));
            }
        } else if let Ok(target) = fs::read_link(&path) {
            found.push((path, Some(target)));
        }
    }
    found
}

/// What the machine needs of the host's `/run`. No path lies below another.
fn visible(machine_spec: &MachineSpec, run: &Path) -> Vec<PathBuf> {
    let real = |path: PathBuf| fs::canonicalize(path).ok().filter(|path| path.starts_with(run) && path != run);
    let named = [RUN, VAR_RUN].into_iter().flat_map(|folder| machine_spec.paths_in(Path::new(folder)));
    // A script needs the files beside it.
    let with_siblings = |path: PathBuf| match path.parent() {
        Some(folder) if folder != run && path.is_file() => folder.to_owned(),
        _ => path,
    };
    let named = named.filter_map(real).filter(|path| !is_daemon_state(path, run)).map(with_siblings);
    let mut needed = vec![machine_spec.data.clone(), machine_spec.logs.clone(), "/etc/resolv.conf".into()];
    needed.extend(env::current_dir().into_iter().chain(env::current_exe()));
    needed.extend(env::split_paths(&env::var_os("PATH").unwrap_or_default()));
    let all = BTreeSet::from_iter(needed.into_iter().filter_map(real).chain(named));
    all.iter().filter(|path| !path.ancestors().skip(1).any(|above| all.contains(above))).cloned().collect()
}

/// Whether it is a pid or lock file, or a package's folder for such files and sockets. A command names those to write there, as in
/// `postgres -k /run/postgresql`, so the host's would make machines collide.
fn is_daemon_state(path: &Path, run: &Path) -> bool {
    let is_lock = |path: &Path| path.extension().is_some_and(|end| end == "pid" || end == "lock");
    let is_empty = |path: &Path| fs::read_dir(path).is_ok_and(|mut entries| entries.next().is_none());
    let is_state = |entry: fs::DirEntry| {
        let path = entry.path();
        is_lock(&path) || is_empty(&path) || entry.file_type().is_ok_and(|kind| kind.is_socket())
    };
    match path.metadata() {
        Ok(of) if of.is_dir() && path.parent() == Some(run) => {
            // Everybody writes to a sticky folder, such as /run/lock.
            of.mode() & 0o1000 != 0 || fs::read_dir(path).into_iter().flatten().flatten().all(is_state)
        }
        _ => is_lock(path),
    }
}
