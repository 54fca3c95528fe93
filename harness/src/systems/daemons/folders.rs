//! Expands the entries of a description's `path`, the extra folders in which its programs are looked up.
//!
//! In an entry, `~` is the user's home and a wildcard stands for any version, as in `/usr/lib/postgresql/*/bin`.

use std::cmp::Reverse;

use super::versions::Version;
use crate::host::wildcard::Wildcard;

/// The folders that an entry matches, the newest version first. An entry without a wildcard need not exist.
pub(super) fn expand_path_entry(entry: &str) -> Vec<String> {
    let entry = with_home(entry);
    let Some(first_wildcard) = entry.find(['*', '?']) else { return vec![entry] };
    let paths = Wildcard::new(&entry).paths().into_iter();
    let mut folders = Vec::from_iter(paths.filter_map(|path| path.into_os_string().into_string().ok()));
    // Digits before the first wildcard are not part of the version.
    let prefix = entry[..first_wildcard].rsplit('/').next().unwrap_or_default();
    let version = |name: &str| (Version::find_in(name.strip_prefix(prefix).unwrap_or(name)), name.to_owned());
    folders.sort_by_cached_key(|folder| Reverse(Vec::from_iter(folder.split('/').map(version))));
    folders
}

/// The entry with a leading `~` replaced by the user's home, if that is known.
fn with_home(entry: &str) -> String {
    if let Some(rest) = entry.strip_prefix("~/")
        && let Some(home) = std::env::home_dir()
    {
        return home.join(rest).display().to_string();
    }
    entry.to_owned()
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_newest_version_comes_first() {
        let folder = tempfile::tempdir().unwrap();
        for name in ["db-9.6", "db-18", "db-15", "other-20", "[v]/9/30", "[v]/10/2", "[v]/10/11"] {
            std::fs::create_dir_all(folder.path().join(name).join("bin")).unwrap();
        }
        let within = |name: &str| format!("{}/{name}/bin", folder.path().display());
        assert_eq!(super::expand_path_entry(&within("db-*")), ["db-18", "db-15", "db-9.6"].map(within));
        assert_eq!(super::expand_path_entry(&within("[v]/*/*")), ["[v]/10/11", "[v]/10/2", "[v]/9/30"].map(within));
        assert_eq!(super::expand_path_entry(&within("db-7")), [within("db-7")]);
    }
}
