//! Handles untrusted trees of files: resolves paths so that they stay inside, copies trees, and removes them.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs::{self, File, Permissions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, symlink};
use std::path::{Component, Path, PathBuf};

use nix::errno::Errno;

use crate::testbed::disk::directory::entries;

/// The most links on one path, as in Linux.
const LINKS_MAX: usize = 40;

/// Where a path leads if `root` is `/`. The result lies below `root` and has no link in it; its end need not exist.
pub(crate) fn resolve(root: &Path, path: &Path) -> io::Result<PathBuf> {
    let parts = |path: &Path| Vec::from_iter(path.components().rev().map(|part| part.as_os_str().to_owned()));
    let mut resolved = root.to_owned();
    let mut unresolved: Vec<OsString> = parts(path);
    let mut links_followed = 0;
    while let Some(part) = unresolved.pop() {
        if part == "/" {
            root.clone_into(&mut resolved);
        } else if part == ".." {
            if resolved != root {
                resolved.pop();
            }
        } else if part != "." {
            resolved.push(part);
            let Ok(target) = fs::read_link(&resolved) else { continue };
            links_followed += 1;
            if links_followed > LINKS_MAX {
                return Err(Errno::ELOOP.into());
            }
            resolved.pop();
            unresolved.extend(parts(&target));
        }
    }
    assert!(resolved.starts_with(root), "{} has left {}", resolved.display(), root.display());
    Ok(resolved)
}

/// Like [`resolve`], but a link at the end of the path is not followed.
pub(super) fn resolve_parent(root: &Path, path: &Path) -> io::Result<PathBuf> {
    match path.parent().zip(path.file_name()) {
        Some((parent, name)) => Ok(resolve(root, parent)?.join(name)),
        None => resolve(root, path),
    }
}

/// Whether a path is absolute, names something below `/`, and has no `..`.
pub(crate) fn is_plain(path: &str) -> bool {
    let path = Path::new(path);
    path.is_absolute() && path.file_name().is_some() && path.components().all(|part| part != Component::ParentDir)
}

/// Copies a file, or a folder with its links. The owner can read and remove all of the copy. Devices, pipes and sockets
/// are left out.
pub(crate) fn copy(from: &Path, to: &Path) -> io::Result<()> {
    let metadata = from.metadata()?;
    let below = if metadata.is_dir() { entries(from)? } else { Vec::new() };

    let mut copies_by_inode: BTreeMap<(u64, u64), PathBuf> = BTreeMap::new();
    for (source, metadata) in [(from.to_owned(), metadata)].into_iter().chain(below) {
        let rest = source.strip_prefix(from).expect("it lies below");
        let target = if rest.as_os_str().is_empty() { to.to_owned() } else { to.join(rest) };

        if metadata.is_dir() {
            if !target.symlink_metadata().is_ok_and(|metadata| metadata.is_dir()) {
                remove(&target)?;
                fs::create_dir(&target)?;
            }
            fs::set_permissions(&target, Permissions::from_mode(metadata.mode() & 0o1777 | 0o700))?;
            continue;
        }
        remove(&target)?;

        if metadata.is_symlink() {
            symlink(fs::read_link(&source)?, &target)?;
        } else if let Some(first) = copies_by_inode.get(&(metadata.dev(), metadata.ino())) {
            fs::hard_link(first, &target)?;
        } else if metadata.is_file() {
            let mut file = File::create_new(&target)?;
            io::copy(&mut File::open(&source)?, &mut file)?;
            file.set_permissions(Permissions::from_mode(metadata.mode() & 0o777 | 0o600))?;
            file.set_modified(metadata.modified()?)?;
            if metadata.nlink() > 1 {
                copies_by_inode.insert((metadata.dev(), metadata.ino()), target);
            }
        }
    }
    Ok(())
}

/// Removes whatever has this path, if anything does.
pub(crate) fn remove(path: &Path) -> io::Result<()> {
    match path.symlink_metadata() {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        Ok(metadata) if metadata.is_dir() => fs::remove_dir_all(path).or_else(|_| {
            grant_owner_access(path);
            fs::remove_dir_all(path)
        }),
        _ => fs::remove_file(path),
    }
}

/// Lets the owner into each folder below this one.
pub(super) fn grant_owner_access(folder: &Path) {
    let mut folders = vec![folder.to_owned()];
    while let Some(folder) = folders.pop() {
        // Whoever needs the folder reports that it is still closed.
        let _ = fs::set_permissions(&folder, Permissions::from_mode(0o700));
        let below = fs::read_dir(&folder).into_iter().flatten().flatten();
        folders
            .extend(below.filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir())).map(|entry| entry.path()));
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;
    use std::path::Path;

    use super::resolve;

    #[test]
    fn no_link_leads_out_of_the_root() {
        let root = tempfile::tempdir().unwrap();
        let root = root.path();
        std::fs::create_dir(root.join("d")).unwrap();
        for (link, target) in [("d/up", "../../.."), ("d/absolute", "/etc"), ("twice", "d/absolute"), ("loop", "loop")]
        {
            symlink(target, root.join(link)).unwrap();
        }
        for (path, resolved) in
            [("/d/up/x", "x"), ("twice/passwd", "etc/passwd"), ("../../d", "d"), ("no/../twice", "etc")]
        {
            assert_eq!(resolve(root, Path::new(path)).unwrap(), root.join(resolved), "{path}");
        }
        assert!(resolve(root, Path::new("loop/x")).is_err());
    }
}
