//! The description of a machine: one JSON file, which `temblor machine` reads.

use std::collections::BTreeMap;
use std::fs;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

/// What one incarnation of a machine runs, and where it keeps its files.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct MachineSpec {
    /// The machine's host name.
    pub name: String,
    /// The names and addresses of all machines, for its /etc/hosts.
    pub hosts: BTreeMap<String, Ipv4Addr>,
    /// The data directory, which is also the daemons' working directory. It survives crashes. This path is absolute,
    /// like all paths here.
    pub data: PathBuf,
    /// The folder for the daemons' logs.
    pub logs: PathBuf,
    /// The commands to run before the daemons start, one after the other.
    #[serde(default)]
    pub preparations: Vec<Program>,
    /// The daemons. If one of them ends, the machine ends.
    #[serde(default)]
    pub daemons: Vec<Program>,
    /// The adapter, which talks to the controller over stdin and stdout. If it ends, the machine ends with its exit
    /// code.
    pub adapter: Program,
}

/// A program of a machine.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Program {
    /// The program's name in logs.
    pub name: String,
    /// The program and its arguments.
    pub command: Vec<String>,
    /// Additional environment variables.
    #[serde(default)]
    pub environment: BTreeMap<String, String>,
}

impl MachineSpec {
    /// Reads a spec from a JSON file.
    ///
    /// # Errors
    /// The file can't be read, or is no valid spec.
    pub fn read(file: &Path) -> Result<Self, String> {
        let text = fs::read(file).map_err(|error| error.to_string());
        let read = text.and_then(|text| serde_json::from_slice(&text).map_err(|error| error.to_string()));
        read.map_err(|error| format!("failed to read {}: {error}", file.display()))
    }

    /// A machine that ends at once.
    pub(crate) fn of_nothing() -> Self {
        let adapter = Program { name: "nothing".to_owned(), command: vec!["true".to_owned()], environment: [].into() };
        let hosts = BTreeMap::new();
        let data = PathBuf::from("/");
        let logs = PathBuf::from("/");
        let name = "nobody".to_owned();
        Self { name, hosts, data, logs, preparations: Vec::new(), daemons: Vec::new(), adapter }
    }

    /// The file for the output of a program.
    pub fn log(&self, program: &Program) -> PathBuf {
        self.logs.join(format!("{}.{}.log", self.name, program.name))
    }

    /// The entries of `folder` that this spec mentions.
    pub(crate) fn named_in(&self, folder: &Path) -> Vec<PathBuf> {
        let mut entries = Vec::from_iter(self.paths_in(folder).iter().filter_map(|path| entry_of(folder, path)));
        entries.dedup();
        entries
    }

    /// The paths below `folder` that the spec's arguments and variables may mean, sorted.
    pub(super) fn paths_in(&self, folder: &Path) -> Vec<PathBuf> {
        let programs = self.preparations.iter().chain(&self.daemons).chain([&self.adapter]);
        let words = programs.flat_map(|program| program.command.iter().chain(program.environment.values()));
        let own_paths = [&self.data, &self.logs].map(|path| path.to_string_lossy().into_owned());
        let prefix = format!("{}/", folder.display());
        let is_separator = |c: char| ":,;= '\"".contains(c);

        // A link from elsewhere may lead into the folder.
        let link_targets =
            words.clone().filter(|word| word.starts_with('/')).filter_map(|word| fs::canonicalize(word).ok());
        let link_targets: Vec<String> = link_targets.map(|target| target.to_string_lossy().into_owned()).collect();

        // Find the folder at the start of a word or after a separator, as in `--config=FOLDER/a.conf`.
        let suffixes = words.chain(&own_paths).chain(&link_targets).flat_map(|word| {
            let starts = word.match_indices(&prefix).filter(|(at, _)| *at == 0 || word[..*at].ends_with(is_separator));
            starts.map(|(at, _)| &word[at + prefix.len()..])
        });
        // A separator may end the path or be part of a name, so `a,b` gives both `a` and `a,b`.
        let candidates =
            suffixes.flat_map(|rest| rest.match_indices(is_separator).map(|(at, _)| &rest[..at]).chain([rest]));

        let mut paths: Vec<PathBuf> = candidates.map(|entry| folder.join(entry)).collect();
        paths.sort_unstable();
        paths.dedup();
        paths.retain(|entry| entry != folder);
        paths
    }
}

/// The entry of `folder` below which a path lies.
pub(super) fn entry_of(folder: &Path, path: &Path) -> Option<PathBuf> {
    path.strip_prefix(folder).ok()?.components().next().map(|entry| folder.join(entry))
}

#[cfg(test)]
mod tests {
    use std::path::{Path, PathBuf};

    use super::{MachineSpec, Program};

    #[test]
    fn what_a_machine_speaks_of_is_found_in_any_word() {
        let program = |words: &[&str]| Program {
            name: "d".to_owned(),
            command: words.iter().map(|word| (*word).to_owned()).collect(),
            environment: [("P".to_owned(), "/bin:/tmp/tools/bin:/tmp/more".to_owned())].into(),
        };
        let machine_spec = MachineSpec {
            name: "n1".to_owned(),
            hosts: [].into(),
            data: "/tmp/run/nodes/n1".into(),
            logs: "/var/tmp/logs".into(),
            preparations: vec![],
            daemons: vec![program(&["/bin/d", "--config=/tmp/d.conf", "/tmp/"])],
            adapter: program(&["/tmp/run/a"]),
        };
        let expected = ["d.conf", "more", "run", "tools"].map(|entry| PathBuf::from("/tmp").join(entry));
        assert_eq!(machine_spec.named_in(Path::new("/tmp")), expected);

        let (hidden, other) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let (folder, link) = (hidden.path().canonicalize().unwrap(), other.path().join("link"));
        std::fs::create_dir(folder.join("target")).unwrap();
        std::os::unix::fs::symlink(folder.join("target"), &link).unwrap();
        let linked = MachineSpec { adapter: program(&[link.to_str().unwrap()]), ..machine_spec };
        assert_eq!(linked.named_in(&folder), [folder.join("target")]);
    }
}
