//! Finds a real system by its name or path, and loads it as a [`RealSystem`].
//!
//! The bundled systems are the files of `harness/systems`, compiled into the binary. Any other system is a `.toml` file
//! of the user's. The other files of this module add the methods that run a [`RealSystem`].

use std::collections::BTreeMap;
use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf, absolute};
use std::sync::OnceLock;

use anyhow::Result;
use serde_json::Value;

use super::description::Description;
use super::python::Python;
use crate::host::exit::usage;
use crate::host::files::{PLAN_MAX, read_named};
use crate::host::paths::is_description;

/// Embeds files of `harness/systems`, each as its name and its text.
macro_rules! files {
    ($($name:literal),*) => { &[$(($name, include_str!(concat!("../../../systems/", $name)))),*] };
}

/// The name and text of every file of the bundled systems.
const FILES: &[(&str, &str)] = files!(
    "adapter.py",
    "automerge.cjs",
    "automerge.toml",
    "clients.py",
    "corosync.py",
    "corosync.toml",
    "etcd.py",
    "etcd.toml",
    "etcd_admin.py",
    "etcd_replicas.py",
    "kazoo.toml",
    "kazoo_election.py",
    "mariadb.py",
    "mariadb.toml",
    "mariadb_server.py",
    "mongodb.py",
    "mongodb.toml",
    "mongodb_admin.py",
    "mosquitto.py",
    "mosquitto.toml",
    "nats.py",
    "nats.toml",
    "nats-core.toml",
    "nats_admin.py",
    "nats_consumer.py",
    "nats_replicas.py",
    "nats_core.py",
    "patroni.py",
    "patroni.toml",
    "patroni_admin.py",
    "patroni_replicas.py",
    "pgbench_balances.sql",
    "postgresql.py",
    "postgresql.sh",
    "postgresql.toml",
    "postgresql_admin.py",
    "rabbitmq.py",
    "rabbitmq.toml",
    "rabbitmq_admin.py",
    "redis.py",
    "redis.toml",
    "redis_admin.py",
    "redis_replicas.py",
    "replicas.py",
    "sqlite.py",
    "sqlite.toml",
    "toy.py",
    "toy.toml",
    "toy_admin.py",
    "toy_store.py",
    "transactions.py",
    "zookeeper.py",
    "zookeeper.toml",
    "zookeeper_admin.py",
    "zookeeper_replicas.py"
);

/// The bundled systems: their names and descriptions.
pub fn bundled() -> impl Iterator<Item = (&'static str, &'static str)> {
    FILES.iter().filter_map(|(file, text)| Some((file.strip_suffix(".toml")?, *text)))
}

/// The files that a bundled system needs beside its description: the files that it names, and those that they name or
/// import.
pub(crate) fn files_of(system: &str) -> impl Iterator<Item = (&'static str, &'static str)> {
    let mut needed =
        Vec::from_iter(FILES.iter().copied().filter(|(file, _)| file.strip_suffix(".toml") == Some(system)));
    while let Some(file) = next_needed(&needed) {
        needed.push(file);
    }
    // The first file is the description itself.
    needed.into_iter().skip(1)
}

/// The first bundled script that one of the `needed` files refers to, and that is not among them yet.
fn next_needed(needed: &[(&'static str, &'static str)]) -> Option<(&'static str, &'static str)> {
    let mut scripts = FILES.iter().copied().filter(|(name, _)| !name.ends_with(".toml"));
    scripts.find(|script| {
        let (name, _) = script;
        !needed.contains(script) && needed.iter().any(|(_, text)| refers_to(text, name))
    })
}

/// Whether a text has a path to this file, or imports it as a Python module.
fn refers_to(text: &str, file: &str) -> bool {
    let module = file.trim_end_matches(".py");
    let imports_module = |line: &str| {
        let mut words = line.split_whitespace();
        matches!(words.next(), Some("import" | "from")) && words.next() == Some(module)
    };
    text.contains(&format!("/{file}")) || text.lines().any(imports_module)
}

/// The text of a bundled file.
pub(super) fn text(name: &str) -> Option<&'static str> {
    FILES.iter().find(|(file, _)| *file == name).map(|(_, text)| *text)
}

/// A real system, with the settings of the selected variant.
#[derive(Clone, Debug)]
pub struct RealSystem {
    /// The parsed description.
    pub description: Description,
    /// The TOML source of the description.
    pub(super) text: String,
    /// The folder of the description; `None` for a bundled system.
    pub(super) folder: Option<PathBuf>,
    /// The files that replace entries of `programs`, if the user chose another version.
    pub(super) replacements: BTreeMap<String, PathBuf>,
    /// The host's paths of the `programs` that come from an image, if the user chose an image as the version.
    pub(super) in_image: BTreeMap<String, PathBuf>,
    /// The images that the user chose, each with the process or role that it is for.
    pub(super) replacement_images: Vec<(Option<String>, PathBuf)>,
    /// The cached result of [`Self::identity`].
    pub(super) identity: OnceLock<Value>,
    /// The cached result of the search for a Python that has the description's `python-modules`.
    pub(super) python: OnceLock<Option<Python>>,
}

impl RealSystem {
    /// The system with this name, or from a file; `None` if there is none.
    ///
    /// # Errors
    /// The description is invalid, or can't be read, or has no such variant.
    pub fn find(name: &str, variant: Option<&str>) -> Result<Option<Self>> {
        if let Some((_, text)) = bundled().find(|(bundled, _)| *bundled == name) {
            let description = Description::parse(text, variant).map_err(|mistake| usage(mistake.show(name, text)))?;
            return Ok(Some(Self::new(description, text.to_owned(), None)));
        }
        if !is_description(name) {
            return Ok(None);
        }
        let path = Path::new(name);
        let text = read_named(path, PLAN_MAX).map_err(|error| usage(format!("failed to read {name}: {error}")))?;
        let description = Description::parse(&text, variant).map_err(|mistake| usage(mistake.show(name, &text)))?;
        let folder = absolute(path)?.parent().map(Path::to_owned).unwrap_or_default();
        Ok(Some(Self::new(description, text, Some(folder))))
    }

    fn new(description: Description, text: String, folder: Option<PathBuf>) -> Self {
        Self {
            description,
            text,
            folder,
            replacements: BTreeMap::new(),
            in_image: BTreeMap::new(),
            replacement_images: Vec::new(),
            identity: OnceLock::new(),
            python: OnceLock::new(),
        }
    }

    /// Parses the description again, under the selection `over` and for this workload. Replaced programs and images
    /// stay. `name` is for error messages.
    pub(crate) fn selecting(&self, name: &str, over: Option<&str>, workload: &str) -> Result<Self> {
        let mut description =
            Description::parse(&self.text, over).map_err(|mistake| usage(mistake.show(name, &self.text)))?;
        if !description.workload.is_empty() {
            description.declare_reads(workload);
        }
        let mut real = Self { description, replacement_images: Vec::new(), ..self.clone() };
        for (name, image) in &self.replacement_images {
            real = real.with_image("--bin", name.as_deref(), image)?;
        }
        // No choice changes the programs, and asking one for its version can take seconds.
        real.identity.clone_from(&self.identity);
        Ok(real)
    }

    /// How often the description's text has this placeholder.
    pub(crate) fn uses_of_placeholder(&self, name: &str) -> usize {
        self.text.matches(&format!("{{{name}}}")).count()
    }

    /// Whether the description is the user's own file.
    pub(crate) fn is_own(&self) -> bool {
        self.folder.is_some()
    }

    /// Whether the description is compiled into temblor.
    pub(crate) fn is_bundled(&self) -> bool {
        self.folder.is_none()
    }

    /// The text of the description, if that is the user's own file.
    pub(crate) fn own_text(&self) -> Option<&str> {
        if self.is_bundled() { None } else { Some(&self.text) }
    }

    /// The suffix ` (line N)` for the first use of a word in the user's description; empty for a bundled system.
    pub(crate) fn line_of(&self, word: &str) -> String {
        self.own_text().map(|text| super::mistakes::line_of(text, word)).unwrap_or_default()
    }

    /// The commands that the description starts.
    pub fn commands(&self) -> impl Iterator<Item = &[String]> {
        let commands = self.description.commands().map(Vec::as_slice).chain(self.description.checks());
        commands.filter(|command| !command.is_empty())
    }

    /// Returns the folder that `{here}` stands for. The first call for a bundled system writes its scripts into `logs`.
    pub(super) fn unpack(&self, logs: &Path) -> io::Result<PathBuf> {
        if let Some(folder) = &self.folder {
            return Ok(folder.clone());
        }
        let folder = logs.join("system");
        if !folder.exists() {
            fs::create_dir_all(&folder)?;
            for (name, text) in FILES.iter().filter(|(name, _)| !name.ends_with(".toml")) {
                fs::write(folder.join(name), text)?;
                fs::set_permissions(folder.join(name), Permissions::from_mode(0o755))?;
            }
        }
        Ok(folder)
    }
}
