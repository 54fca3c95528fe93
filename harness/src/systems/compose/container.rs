//! Builds the description keys that start one Compose service as a container. Keys that all nodes of a role share are
//! split from those that differ between nodes.

use std::fmt::{self, Display};

use super::host_files::HostFiles;
use super::mounts::{self, Storage};
use super::notes::{Level, Notes};
use super::service::Service;
use super::texts::{Replacements, here_relative_path, key, literal_string, toml_array};

/// The description keys that run one service, with their values in TOML. `Display` prints them.
#[derive(Clone, Debug, Default)]
pub(super) struct Container {
    keys: Vec<(String, String)>,
    storage: Storage,
}

impl Container {
    pub(super) fn new(
        service: &Service,
        replacements: &Replacements,
        host_files: &mut HostFiles,
        notes: &mut Notes,
    ) -> Result<Self, String> {
        let image = match host_files.image(&service.image) {
            Some(path) if path.is_relative() => here_relative_path(&path),
            _ => literal_string(&service.image),
        };
        if service.build.is_some() {
            notes.add(Level::ToDo, &service.name, "temblor does not build images. Run `docker compose build` first");
        }
        let keys = [
            ("image", Some(image)),
            ("entrypoint", service.entrypoint.as_ref().map(|words| replacements.list(words))),
            ("command", service.command.as_ref().map(|words| replacements.list(words))),
            ("user", service.user.as_ref().map(|user| replacements.text(user))),
            ("folder", service.folder.as_ref().map(|folder| replacements.text(folder))),
        ];
        let daemon_keys = [
            ("stop-signal", service.stop_signal.as_ref().map(|name| replacements.text(name))),
            ("init", service.has_init.then(|| "true".to_owned())),
            ("tmpfs", (!service.tmpfs.is_empty()).then(|| Replacements::default().list(&service.tmpfs))),
            ("restart", service.restart.clone()),
        ];
        let keys = keys
            .into_iter()
            .chain(daemon_keys.into_iter().filter(|_| service.kind.is_node()))
            .filter_map(|(key, value)| Some((key.to_owned(), value?)));
        let variables = service
            .environment
            .iter()
            .map(|(name, value)| (format!("environment.{}", key(name)), replacements.text(value)));
        Ok(Self {
            keys: keys.chain(variables).collect(),
            storage: mounts::storage(service, replacements, host_files, notes)?,
        })
    }

    /// Removes the keys that all containers share, and returns them. A process needs an image, so the first container's
    /// image counts as shared.
    pub(crate) fn take_common(containers: &mut [Container]) -> Container {
        let mut common = containers[0].clone();
        let has_one_entrypoint = containers.iter().all(|other| other.value("entrypoint") == common.value("entrypoint"));
        common.keys.retain(|pair| {
            let is_common = containers.iter().all(|other| other.keys.contains(pair));
            // A command belongs to its entrypoint.
            pair.0 == "image" || (is_common && (pair.0 != "command" || has_one_entrypoint))
        });
        common.storage.data.retain(|path| containers.iter().all(|other| other.storage.data.contains(path)));
        common.storage.files.retain(|file| containers.iter().all(|other| other.storage.files.contains(file)));
        for container in containers {
            container.keys.retain(|pair| !common.keys.contains(pair));
            container.storage.data.retain(|path| !common.storage.data.contains(path));
            container.storage.files.retain(|file| !common.storage.files.contains(file));
        }
        common
    }

    /// Adapts the keys to a `[[prepare]]` table, which has its command under `all`.
    pub(crate) fn for_preparation(mut self) -> Self {
        let command = self.value("command").map_or("[]".to_owned(), str::to_owned);
        self.keys.retain(|(key, _)| key != "command");
        self.keys.insert(1, ("all".to_owned(), command));
        self
    }

    /// Adapts the keys to a set-up step or a test. Those have no disk, so volumes become folders of the container.
    pub(crate) fn for_one_execution(mut self) -> Self {
        for path in std::mem::take(&mut self.storage.data) {
            let path = literal_string(&format!("{path}/.keep"));
            self.storage.files.push(format!("{{ path = {path}, text = \"\" }}"));
        }
        self
    }

    fn value(&self, key: &str) -> Option<&str> {
        self.keys.iter().find(|(other, _)| other == key).map(|(_, value)| &**value)
    }
}

impl Display for Container {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.keys.iter().try_for_each(|(key, value)| writeln!(out, "{key} = {value}"))?;
        let data = Vec::from_iter(self.storage.data.iter().map(|path| literal_string(path)));
        let lists = [("data", &data), ("file", &self.storage.files)];
        lists
            .iter()
            .filter(|(_, list)| !list.is_empty())
            .try_for_each(|(key, list)| writeln!(out, "{key} = {}", toml_array(list)))
    }
}
