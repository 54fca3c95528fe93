//! The folders in a description's `path`, where `~` is the user's home and `*` stands for any version.

use std::cmp::Reverse;

use super::versions::numbers;
use crate::host::wildcard::Wildcard;

/// The folders that an entry means, the newest version first.
pub(super) fn expanded(entry: &str) -> Vec<String> {
    let home = entry.strip_prefix("~/").zip(std::env::home_dir()).map(|(rest, home)| home.join(rest));
    let entry = home.map_or_else(|| entry.to_owned(), |path| path.display().to_string());
    let Some(first) = entry.find(['*', '?']) else { return vec![entry] };
    let paths = Wildcard::new(&entry).paths().into_iter();
    let mut folders = Vec::from_iter(paths.filter_map(|path| path.into_os_string().into_string().ok()));
    // Digits before the first wildcard are no version.
    let prefix = entry[..first].rsplit('/').next().unwrap_or_default();
    let version = |name: &str| (numbers(name.strip_prefix(prefix).unwrap_or(name)), name.to_owned());
    folders.sort_by_cached_key(|folder| Reverse(Vec::from_iter(folder.split('/').map(version))));
    folders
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
        assert_eq!(super::expanded(&within("db-*")), ["db-18", "db-15", "db-9.6"].map(within));
        assert_eq!(super::expanded(&within("[v]/*/*")), ["[v]/10/11", "[v]/10/2", "[v]/9/30"].map(within));
        assert_eq!(super::expanded(&within("db-7")), [within("db-7")]);
    }
}
