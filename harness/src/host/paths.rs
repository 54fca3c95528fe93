//! Computes relative paths, so that files that refer to each other can move together.

use std::io;
use std::path::{Component, Path, PathBuf, absolute};

/// The relative path from `folder` to `path`: `../my-node` from `tests` to `my-node`. Neither needs to exist.
///
/// # Errors
/// The current folder is gone.
pub(crate) fn seen_from(folder: &Path, path: &Path) -> io::Result<PathBuf> {
    Ok(relative(&normalized(&absolute(folder)?), &normalized(&absolute(path)?)))
}

/// The relative path from `folder` to `path`, which have the same base. If there is none, the path stays as it is.
pub(crate) fn relative(folder: &Path, path: &Path) -> PathBuf {
    pathdiff::diff_paths(path, folder).unwrap_or_else(|| path.to_owned())
}

/// The name of a description's file without `.toml`, in any case; `None` if it has another ending.
pub(crate) fn description_stem(name: &str) -> Option<&str> {
    let (stem, ending) = name.rsplit_once('.')?;
    ending.eq_ignore_ascii_case("toml").then_some(stem)
}

/// Whether the name of a system is the path of a description.
pub(crate) fn is_description(name: &str) -> bool {
    description_stem(name).is_some()
}

/// Converts the name of a system in a file in `folder` for use in a file in `other`. Only the relative path of a
/// description changes.
///
/// # Errors
/// The current folder is gone.
pub(crate) fn system_seen_from(other: &Path, folder: &Path, name: &str) -> io::Result<String> {
    match is_description(name) && Path::new(name).is_relative() {
        true => Ok(seen_from(other, &folder.join(name))?.to_string_lossy().into_owned()),
        false => Ok(name.to_owned()),
    }
}

/// A path without `.` and `..`, whatever links it has. `..` never leads above its beginning.
pub(crate) fn normalized(path: &Path) -> PathBuf {
    let mut plain = PathBuf::new();
    for part in path.components() {
        match part {
            Component::ParentDir => drop(plain.pop()),
            Component::CurDir => {}
            part => plain.push(part),
        }
    }
    plain
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::seen_from;

    #[test]
    fn the_way_leads_from_the_folder_to_the_file() {
        for (folder, path, way) in [
            ("tests", "./node", "../node"),
            (".", "tests/../node", "node"),
            ("/a/b", "/a/c/d", "../c/d"),
            ("/a", "/a/b", "b"),
            ("a/../b", "b/c", "c"),
        ] {
            assert_eq!(seen_from(Path::new(folder), Path::new(path)).unwrap(), Path::new(way), "{folder} {path}");
        }
    }
}
