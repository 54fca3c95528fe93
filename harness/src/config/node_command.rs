//! The user's own program as a node.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

/// The command line, the same for all nodes of a run. Each node finds its own data directory in `TEMBLOR_DATA_DIR`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub struct NodeCommand {
    /// The program: a path, or a name that a shell would find. With `upgrade_to`, empty means the installed version of a real system.
    #[serde(default)]
    pub bin: PathBuf,
    /// Its arguments.
    #[serde(default)]
    pub args: Vec<String>,
    /// Additional environment variables.
    #[serde(default)]
    pub env: BTreeMap<String, String>,
    /// The version to which nodes are upgraded, written like `bin`. It gets the same arguments and environment.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub upgrade_to: Option<PathBuf>,
}

impl NodeCommand {
    /// The command for `--bin` and `--upgrade-to`, without arguments; `None` if there is neither.
    pub(crate) fn of(bin: Option<PathBuf>, upgrade_to: Option<PathBuf>) -> Option<Self> {
        let is_named = bin.is_some() || upgrade_to.is_some();
        is_named.then(|| Self { bin: bin.unwrap_or_default(), upgrade_to, ..Self::default() })
    }

    /// The value of `--bin`.
    pub(crate) fn named_bin(&self) -> Option<PathBuf> {
        Some(self.bin.clone()).filter(|bin| !bin.as_os_str().is_empty())
    }

    /// The command without its upgrade; `None` if nothing is left of it.
    pub(crate) fn old_version(&self) -> Option<Self> {
        Some(Self { upgrade_to: None, ..self.clone() }).filter(|old| *old != Self::default())
    }

    /// The command of an upgraded node.
    pub(crate) fn new_version(&self) -> Option<Self> {
        Some(Self { bin: self.upgrade_to.clone()?, upgrade_to: None, ..self.clone() })
    }

    /// The command with its path relative to `folder`. A plain name stays, and is searched as in a shell.
    #[must_use]
    pub(crate) fn placed(&self, folder: &Path) -> Self {
        self.with_paths(|bin| {
            let is_path = bin.components().count() > 1 || bin.starts_with(".");
            let is_path = is_path && (!has_tag(bin) || bin.starts_with(".") || folder.join(bin).exists());
            if is_path { folder.join(bin) } else { bin.to_owned() }
        })
    }

    /// The same command with a path relative to `folder`, if the program is in there. Then it also works in a copy of the
    /// folder.
    #[must_use]
    pub(crate) fn seen_from(&self, folder: &Path) -> Self {
        self.with_paths(|bin| {
            bin.strip_prefix(folder).map_or_else(|_| bin.to_owned(), |below| Path::new(".").join(below))
        })
    }

    /// The files in `bin`. For a real system it may be `NAME=PATH,NAME=PATH`, with the names of the programs that they replace.
    pub(crate) fn files(&self) -> Vec<(Option<String>, PathBuf)> {
        let mut files: Vec<(Option<String>, PathBuf)> = Vec::new();
        if self.named_bin().is_none() {
            return files;
        }
        for part in self.bin.to_str().filter(|_| !self.bin.exists()).unwrap_or_default().split(',') {
            match (part.split_once('=').filter(|(name, _)| !name.contains('/')), files.last_mut()) {
                (Some((name, path)), _) => files.push((Some(name.to_owned()), path.into())),
                (None, Some((_, path))) => path.as_mut_os_string().push(format!(",{part}")),
                (None, None) => return vec![(None, self.bin.clone())],
            }
        }
        files
    }

    /// The files of both versions.
    pub(crate) fn all_files(&self) -> impl Iterator<Item = PathBuf> + use<> {
        let new = self.new_version().map(|new| new.files()).unwrap_or_default();
        self.files().into_iter().chain(new).map(|(_, file)| file)
    }

    /// The same with each of these files changed.
    pub(crate) fn with_paths(&self, change: impl Fn(&Path) -> PathBuf) -> Self {
        let upgrade_to = self.new_version().map(|new| new.changed_bin(&change));
        Self { bin: self.changed_bin(&change), upgrade_to, ..self.clone() }
    }

    fn changed_bin(&self, change: impl Fn(&Path) -> PathBuf) -> PathBuf {
        let named = |(name, path): (Option<String>, PathBuf)| Some(format!("{}={}", name?, change(&path).display()));
        let named: Option<Vec<String>> = self.files().into_iter().map(named).collect();
        named.map_or_else(|| change(&self.bin), |named| named.join(",").into())
    }

    /// The name of its file, or those of both versions.
    pub(crate) fn short_name(&self) -> String {
        self.name(|bin| bin.file_name().map_or(bin, Path::new).display().to_string())
    }

    /// The program with its arguments, unchanged.
    pub(crate) fn long_name(&self) -> String {
        let arguments: String = self.args.iter().map(|argument| format!(" {argument}")).collect();
        self.name(|bin| bin.display().to_string()) + &arguments
    }

    fn name(&self, of: impl Fn(&Path) -> String) -> String {
        match (of(&self.bin), self.upgrade_to.as_deref().map(&of)) {
            (only, None) => only,
            (old, Some(new)) if old == new => format!("upgrade of {new}"),
            (old, Some(new)) if old.is_empty() => format!("upgrade to {new}"),
            (old, Some(new)) => format!("upgrade from {old} to {new}"),
        }
    }
}

/// Whether a value ends as the reference of an image does, with a tag or a digest.
pub(crate) fn has_tag(value: &Path) -> bool {
    value.file_name().is_some_and(|name| name.as_encoded_bytes().contains(&b':'))
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::NodeCommand;

    #[test]
    fn a_command_means_the_same_program_in_every_copy_of_its_folder() {
        for (bin, there) in [("./node", "/copy/node"), ("a/../b", "/copy/a/../b"), ("/bin/sh", "/bin/sh"), ("sh", "sh")]
        {
            let written = NodeCommand { bin: bin.into(), ..NodeCommand::default() };
            let kept = written.placed(Path::new("/first")).seen_from(Path::new("/first"));
            assert_eq!(kept.placed(Path::new("/copy")).bin, Path::new(there), "{bin}");
            let upgrade = |path: &str| NodeCommand::of(None, Some(format!("a={path},b=c").into())).unwrap();
            let kept = upgrade(bin).placed(Path::new("/first")).seen_from(Path::new("/first"));
            assert_eq!(kept.placed(Path::new("/copy")), upgrade(there));
        }
    }
}
