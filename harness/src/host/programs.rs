//! Finds programs as a shell does.

use std::env;
use std::ffi::OsStr;
use std::path::{Path, PathBuf, absolute};

/// The executable files with this name in the folders of `path`, in their order.
pub(crate) fn all_in(name: &Path, path: &OsStr) -> Vec<PathBuf> {
    let executables = which::which_in_all(name, Some(path), ".").into_iter().flatten();
    executables.filter_map(|file| absolute(file).ok()).collect()
}

/// The program with this name in the user's `PATH`.
pub(crate) fn find(name: &str) -> Option<PathBuf> {
    all_in(name.as_ref(), &env::var_os("PATH")?).into_iter().next()
}

/// The program with this name in `path`, or else any file of that name: it may be a library, or lack only `chmod +x`.
pub(crate) fn file_in(name: &Path, path: &OsStr) -> Option<PathBuf> {
    let program = (name.components().count() == 1).then(|| all_in(name, path).into_iter().next()).flatten();
    program.or_else(|| env::split_paths(path).map(|folder| folder.join(name)).find(|file| file.is_file()))
}

#[cfg(test)]
mod tests {
    use std::fs::{self, Permissions};
    use std::os::unix::fs::PermissionsExt;

    #[test]
    fn a_namesake_that_cannot_run_hides_no_program() {
        let root = tempfile::tempdir().unwrap();
        let folders = ["folder", "plain", "program"].map(|name| root.path().join(name));
        fs::create_dir_all(folders[0].join("db")).unwrap();
        for (folder, mode) in folders[1..].iter().zip([0o644, 0o755]) {
            fs::create_dir(folder).unwrap();
            fs::write(folder.join("db"), "").unwrap();
            fs::set_permissions(folder.join("db"), Permissions::from_mode(mode)).unwrap();
        }
        let found_in = |count| super::file_in("db".as_ref(), &std::env::join_paths(&folders[..count]).unwrap());
        assert_eq!([1, 2, 3].map(found_in), [None, Some(folders[1].join("db")), Some(folders[2].join("db"))]);
    }
}
