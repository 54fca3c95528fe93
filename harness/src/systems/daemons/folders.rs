//! The folders in a description's `path`, where `~` is the user's home and `*` stands for any version.

use std::cmp::Reverse;
use std::path::Path;

use super::versions::numbers;

/// The folders that an entry means, the newest version first.
pub(super) fn expanded(entry: &str) -> Vec<String> {
    let home = entry.strip_prefix("~/").zip(std::env::home_dir()).map(|(rest, home)| home.join(rest));
    let entry = home.map_or_else(|| entry.to_owned(), |path| path.display().to_string());
    let Some((before, after)) = entry.split_once('*') else { return vec![entry] };
    let (parent, prefix) = before.rsplit_once('/').unwrap_or((".", before));
    let (suffix, rest) = after.split_at(after.find('/').unwrap_or(after.len()));
    let names = Path::new(&format!("{parent}/")).read_dir().into_iter().flatten().flatten();
    let names = names.filter_map(|entry| entry.file_name().into_string().ok());
    let mut names =
        Vec::from_iter(names.filter(|name| name.strip_prefix(prefix).is_some_and(|of| of.ends_with(suffix))));
    names.sort_by_cached_key(|name| Reverse((numbers(&name[prefix.len()..]), name.clone())));
    names.iter().map(|name| format!("{parent}/{name}{rest}")).collect()
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_newest_version_comes_first() {
        let folder = tempfile::tempdir().unwrap();
        for name in ["db-9.6", "db-18", "db-15", "other-20"] {
            std::fs::create_dir(folder.path().join(name)).unwrap();
        }
        let within = |name: &str| format!("{}/{name}/bin", folder.path().display());
        assert_eq!(super::expanded(&within("db-*")), ["db-18", "db-15", "db-9.6"].map(within));
        assert_eq!(super::expanded(&within("db-7")), [within("db-7")]);
    }
}
