//! A service of a Compose file, as the steps of the import see it. `parse` fills it in, and later steps refine it.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::path::PathBuf;

use super::notes::Level;
use crate::systems::mentions::mentions;

/// The label with which a user overrides the guessed kind of a service.
pub(crate) const LABEL: &str = "temblor.as";
/// The label value that marks a service as the Antithesis workload.
pub(super) const WORKLOAD: &str = "workload";

/// A service of the Compose file. Its strings are final: Compose's variables and escapes have been resolved.
#[derive(Clone, Debug, Default)]
pub(crate) struct Service {
    pub name: String,
    /// Whether the service is a daemon, a one-off task or the test. A later step decides this.
    pub(super) kind: ServiceKind,
    pub image: String,
    /// The key `build`, as JSON.
    pub build: Option<String>,
    pub entrypoint: Option<Vec<String>>,
    pub command: Option<Vec<String>>,
    pub user: Option<String>,
    /// The `working_dir`.
    pub folder: Option<String>,
    pub stop_signal: Option<String>,
    pub environment: BTreeMap<String, String>,
    pub(super) mounts: Vec<Mount>,
    /// The service's folders in memory.
    pub tmpfs: Vec<String>,
    /// The volumes of daemons that the service reads.
    pub(super) borrowed: Vec<BorrowedVolume>,
    pub has_init: bool,
    /// The service's restart policy, in TOML.
    pub restart: Option<String>,
    /// Whether the service's image has test commands for Antithesis.
    pub has_antithesis_commands: bool,
    /// The condition that the service waits for in each of its dependencies, by their names.
    pub depends_on: BTreeMap<String, Condition>,
    pub(super) health: Option<Health>,
    /// Whether the service turns off the health check of its image.
    pub disables_health_check: bool,
    pub hostname: Option<String>,
    /// The service's other names, besides that of the service.
    pub aliases: Vec<String>,
    /// The service's fixed IPv4 addresses.
    pub addresses: Vec<String>,
    /// The service's TCP ports in the container.
    pub ports: Vec<u16>,
    pub(super) published: Vec<PublishedPort>,
    /// The port that one of the service's mounted files sets.
    pub configured_port: Option<u16>,
    pub replicas: usize,
    /// The service whose network this one shares, through `network_mode: service:NAME`.
    pub shares_network_of: Option<String>,
    /// Whether Docker would restart the service even after an exit with 0.
    pub always_restarts: bool,
    pub has_terminal: bool,
    /// The service's profiles, if they are all off.
    pub disabled_profiles: Option<Vec<String>>,
    /// The value of [`LABEL`].
    pub label: Option<String>,
    /// The keys that need access to the host. They fail the import if the service is kept.
    pub refused: Vec<String>,
    /// Notes that are shown only if the service is kept.
    pub notes: Vec<(Level, String)>,
    /// The `links` and `extra_hosts`: each is an alias, and the service or address that it refers to.
    pub(super) aliases_for_others: Vec<(String, String)>,
}

/// What a service becomes in the description.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum ServiceKind {
    /// A long-running service, which becomes a node.
    #[default]
    Daemon,
    /// A daemon that only serves the system, so it gets no crashes.
    Helper,
    /// A service that runs once, and must exit with 0.
    Task,
    /// The service that `--test` names.
    Test,
    /// The container with test commands that were written for Antithesis, a hosted testing service.
    AntithesisWorkload,
    /// A service that is left out.
    Omitted,
}

/// What a service waits for in another, from the weakest to the strongest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Condition {
    Started,
    Healthy,
    Completed,
}

/// The key `healthcheck`. The image supplies the settings that it omits.
#[derive(Clone, Debug, Default)]
pub(super) struct Health {
    pub command: Vec<String>,
    /// Whether the last word of the command is for the image's shell.
    pub is_script: bool,
    /// The check's durations in us, by their keys in a description.
    pub times: BTreeMap<String, u64>,
    pub retries: Option<u32>,
}

/// A volume, file or folder that is mounted in a container.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Mount {
    pub target: String,
    pub source: Source,
    pub is_read_only: bool,
}

/// Where the content of a mount comes from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Source {
    /// A volume, by a name that is the same in all services that share it.
    Volume(String),
    Host(PathBuf),
    /// A config or a secret, and its mode.
    Text(String, Option<String>),
    /// A folder below the copies, which the user has to fill.
    Unfilled(PathBuf),
    /// All mounts of another service. None is left once the file has been read.
    Service(String),
}

/// A daemon's volume that a task or the test reads.
#[derive(Clone, Debug)]
pub(super) struct BorrowedVolume {
    /// The daemon's service.
    pub owner: String,
    /// The volume's path in the daemon's container.
    pub from: String,
    /// The volume's path in the reader's container.
    pub path: String,
}

/// A container's port that is published on the host.
#[derive(Clone, Debug)]
pub(super) struct PublishedPort {
    /// The ports on the host. Each replica uses the first that is free.
    pub host_ports: RangeInclusive<u16>,
    /// The port in the container.
    pub target: u16,
    pub is_udp: bool,
}

impl Service {
    /// The service's entrypoint and its command.
    pub(crate) fn command_words(&self) -> impl Iterator<Item = &String> {
        self.entrypoint.iter().chain(&self.command).flatten()
    }

    /// The texts in which the service may name others: its command, variables and health check.
    pub(crate) fn texts(&self) -> impl Iterator<Item = &String> {
        self.command_words()
            .chain(self.environment.values())
            .chain(self.health.iter().flat_map(|health| &health.command))
    }

    /// The names by which others reach the service, its host name first.
    pub(crate) fn names(&self) -> impl Iterator<Item = &String> {
        self.hostname.iter().chain([&self.name]).chain(&self.aliases)
    }

    /// Whether a text has one of the service's names or addresses.
    pub(crate) fn is_named_in(&self, text: &str) -> bool {
        self.names().chain(&self.addresses).any(|name| mentions(text, name))
    }

    /// Whether the service depends on another service, or names it.
    pub(crate) fn uses(&self, other: &Service) -> bool {
        let shares_network = self.shares_network_of.as_ref() == Some(&other.name);
        self.name != other.name
            && (shares_network
                || self.depends_on.contains_key(&other.name)
                || self.texts().any(|text| other.is_named_in(text)))
    }

    /// The service's image without the tag or the digest.
    pub(crate) fn repository(&self) -> &str {
        let image = self.image.split('@').next().unwrap_or_default();
        image.rsplit_once(':').filter(|(_, tag)| !tag.contains('/')).map_or(image, |(repository, _)| repository)
    }

    /// The last part of the image's repository: `redis` for `bitnami/redis:7`.
    pub(crate) fn image_name(&self) -> &str {
        self.repository().rsplit('/').next().unwrap_or_default()
    }

    /// Notes for the user that a key was ignored, and why.
    pub(crate) fn drop_key(&mut self, key: &str, why: &str) {
        self.notes.push((Level::Dropped, format!("{key} ({why})")));
    }
}

impl ServiceKind {
    pub(crate) fn is_node(self) -> bool {
        matches!(self, ServiceKind::Daemon | ServiceKind::Helper)
    }
}
