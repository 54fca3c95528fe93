//! The keys that start a container, and their split into what the nodes of a role share and what each has alone.

use std::fmt::{self, Display};

use super::mounts::{self, Storage};
use super::project::Service;
use super::remarks::{Level, Remarks};
use super::sources::Sources;
use super::texts::{Replacements, array, from_here, key};

/// Keys of a description with their values, all in TOML.
#[derive(Clone, Debug, Default)]
pub(super) struct Container {
    keys: Vec<(String, String)>,
    storage: Storage,
}

impl Container {
    pub fn new(
        service: &Service,
        texts: &Replacements,
        sources: &mut Sources,
        remarks: &mut Remarks,
    ) -> Result<Self, String> {
        let image = match sources.image(&service.image) {
            Some(path) if path.is_relative() => from_here(&path),
            _ => Replacements::default().text(&service.image),
        };
        if service.build.is_some() {
            remarks.add(Level::Open, &service.name, "temblor does not build images. Run `docker compose build` first");
        }
        let keys = [
            ("image", Some(image)),
            ("entrypoint", service.entrypoint.as_ref().map(|words| texts.list(words))),
            ("command", service.command.as_ref().map(|words| texts.list(words))),
            ("user", service.user.as_ref().map(|user| texts.text(user))),
            ("folder", service.folder.as_ref().map(|folder| texts.text(folder))),
        ];
        let of_daemon = [
            ("stop-signal", service.stop_signal.as_ref().map(|name| texts.text(name))),
            ("init", service.has_init.then(|| "true".to_owned())),
            ("tmpfs", (!service.tmpfs.is_empty()).then(|| Replacements::default().list(&service.tmpfs))),
            ("restart", service.restart.clone()),
        ];
        let keys = keys
            .into_iter()
            .chain(of_daemon.into_iter().filter(|_| service.kind.is_node()))
            .filter_map(|(key, value)| Some((key.to_owned(), value?)));
        let variables =
            service.environment.iter().map(|(name, value)| (format!("environment.{}", key(name)), texts.text(value)));
        Ok(Self { keys: keys.chain(variables).collect(), storage: mounts::storage(service, texts, sources, remarks)? })
    }

    /// Takes out what all have in common. A process needs an image, so that of the first counts as common.
    pub fn take_common(all: &mut [Container]) -> Container {
        let mut common = all[0].clone();
        let has_one_entrypoint = all.iter().all(|other| other.value("entrypoint") == common.value("entrypoint"));
        common.keys.retain(|pair| {
            let is_common = all.iter().all(|other| other.keys.contains(pair));
            // A command belongs to its entrypoint.
            pair.0 == "image" || (is_common && (pair.0 != "command" || has_one_entrypoint))
        });
        common.storage.data.retain(|path| all.iter().all(|other| other.storage.data.contains(path)));
        common.storage.files.retain(|file| all.iter().all(|other| other.storage.files.contains(file)));
        for own in all {
            own.keys.retain(|pair| !common.keys.contains(pair));
            own.storage.data.retain(|path| !common.storage.data.contains(path));
            own.storage.files.retain(|file| !common.storage.files.contains(file));
        }
        common
    }

    /// The same for a preparation, whose command has another key.
    pub fn for_preparation(mut self) -> Self {
        let command = self.value("command").map_or("[]".to_owned(), str::to_owned);
        self.keys.retain(|(key, _)| key != "command");
        self.keys.insert(1, ("all".to_owned(), command));
        self
    }

    /// The same for a set-up step or a test. It has no disk, so its volumes are folders of its own container.
    pub fn for_one_execution(mut self) -> Self {
        for path in std::mem::take(&mut self.storage.data) {
            let path = Replacements::default().text(&format!("{path}/.keep"));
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
        let data = Vec::from_iter(self.storage.data.iter().map(|path| Replacements::default().text(path)));
        let lists = [("data", &data), ("file", &self.storage.files)];
        lists
            .iter()
            .filter(|(_, list)| !list.is_empty())
            .try_for_each(|(key, list)| writeln!(out, "{key} = {}", array(list)))
    }
}
