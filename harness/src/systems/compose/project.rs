//! The first step of importing a Compose file: parses the JSON of `docker compose config` into services. Later steps
//! turn these into a *description*, the TOML file that defines a system under test.
//!
//! Each key is removed as it is read, so whatever remains is known to be unsupported. Such a key is *dropped* with a
//! *remark* to the user, or *refused* with an error if it needs access to the host.
//!
//! The import calls `read`, then classifies the services and leaves some out, and then calls `Project::check`. So
//! remarks and refusals wait in each `Service` until then. A remark's `Level` says whether something was `Dropped`,
//! `Guessed`, or left `Open` for the user to do. A *daemon* is a long-running service, which becomes a node.

use std::collections::{BTreeMap, BTreeSet};

use serde::de::DeserializeOwned;
use serde_json::{Map, Value};

use super::kinds::Kind;
use super::life::{self, Health};
use super::limits;
use super::mounts::{self, Mount};
use super::ports::{self, Published};
use super::remarks::{Level, Remarks};
use super::resolve::Resolved;
use super::texts::mentions;

/// The most services of a file.
const SERVICES_MAX: usize = 200;
/// The label by which a user corrects what a service is taken for.
pub(crate) const LABEL: &str = "temblor.as";

/// A compose file.
#[derive(Debug)]
pub(crate) struct Project {
    pub name: String,
    /// The services, sorted by name so that `n2` comes before `n10`.
    pub services: Vec<Service>,
    /// The names of its networks in Docker, which are domains too.
    pub networks: Vec<String>,
    /// The fixed IPv4 subnets of its networks.
    pub subnets: Vec<String>,
    /// The variables that have no value.
    unset: BTreeSet<String>,
}

/// A service of the Compose file. Its strings are final: Compose's variables and escapes have been resolved.
#[derive(Clone, Debug, Default)]
pub(crate) struct Service {
    pub name: String,
    /// Whether the service is a daemon, a one-time job or the test. A later step decides this.
    pub(super) kind: Kind,
    pub image: String,
    /// What its image is built from, as JSON.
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
    /// The volumes of daemons that it reads.
    pub(super) borrowed: Vec<mounts::Borrowed>,
    pub has_init: bool,
    /// The service's restart policy, in TOML.
    pub restart: Option<String>,
    /// Whether the service's image has test commands for Antithesis.
    pub has_commands: bool,
    /// The `depends_on`, by service name.
    pub needs: BTreeMap<String, Condition>,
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
    pub(super) published: Vec<Published>,
    /// The port that one of its mounted files sets.
    pub configured_port: Option<u16>,
    pub replicas: usize,
    /// The service whose network this one shares, through `network_mode: service:NAME`.
    pub shares_network_of: Option<String>,
    /// Whether Docker would restart it even after an exit with 0.
    pub always_restarts: bool,
    pub has_terminal: bool,
    /// The service's profiles, if they are all off.
    pub off_profiles: Option<Vec<String>>,
    /// The value of [`LABEL`].
    pub label: Option<String>,
    /// The keys that need access to the host. They fail the import if the service is kept.
    pub refused: Vec<String>,
    /// Remarks that are shown only if the service is kept.
    pub remarks: Vec<(Level, String)>,
    /// The `links` and `extra_hosts`: each is an alias, and the service or address that it refers to.
    aliases_for_others: Vec<(String, String)>,
}

/// What a service waits for in another, from the weakest to the strongest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Condition {
    Started,
    Healthy,
    Completed,
}

/// The keys of an object that have not been read yet.
pub(crate) struct Keys {
    /// The path to the object, for errors.
    pub place: String,
    rest: Map<String, Value>,
}

/// Parses the output of `docker compose config`, such as `{"name": "app", "services": {"db": {"image": "redis"}}}`.
pub(crate) fn read(mut resolved: Resolved) -> Result<Project, String> {
    unescape_dollars(&mut resolved.json);
    let services = resolved.json["services"].as_object().filter(|services| !services.is_empty());
    let services = services.ok_or("it has no services")?;
    if services.len() > SERVICES_MAX {
        return Err(format!("it has {} services, and the limit is {SERVICES_MAX}", services.len()));
    }

    let name = resolved.json["name"].as_str().unwrap_or("compose").to_owned();
    let services = services.iter().map(|(service, json)| read_service(&name, service, json, &resolved));
    let mut services = services.collect::<Result<Vec<_>, _>>()?;
    services.sort_by_cached_key(|service| natural_sort_key(&service.name));

    let networks = resolved.json["networks"].as_object().into_iter().flat_map(Map::values);
    let ranges = networks.clone().filter_map(|network| network["ipam"]["config"].as_array()).flatten();
    let subnets = ranges.filter_map(|range| range["subnet"].as_str()).filter(|subnet| subnet.contains('.'));
    let networks = networks.filter_map(|network| Some(network["name"].as_str()?.to_owned())).collect();
    let mut project =
        Project { name, services, networks, subnets: subnets.map(str::to_owned).collect(), unset: resolved.unset };

    // Resolve the references between services: aliases, `volumes_from` and `network_mode`.
    project.resolve_aliases();
    mounts::inherit(&mut project.services);
    for service in &project.services {
        if let Some(other) = service.shares_network_of.as_ref().filter(|other| project.service(other).is_none()) {
            return Err(format!("services.{}.network_mode: there is no service {other}", service.name));
        }
    }
    Ok(project)
}

impl Project {
    pub fn service(&self, name: &str) -> Option<&Service> {
        self.services.iter().find(|service| service.name == name)
    }

    /// Whether another service waits until this one is healthy.
    pub fn awaits_health(&self, service: &Service) -> bool {
        self.services.iter().any(|other| other.needs.get(&service.name) == Some(&Condition::Healthy))
    }

    /// Fails if a remaining service has a refused key or an invalid image name. Otherwise passes on their remarks.
    pub fn check(&self, remarks: &mut Remarks) -> Result<(), String> {
        let mut refused = Vec::new();
        for service in &self.services {
            refused.extend(service.refused.iter().map(|key| format!("services.{}.{key}", service.name)));
        }
        if !refused.is_empty() {
            return Err(format!(
                "{}: nodes can't use the host's privileges, devices, sockets or namespaces. Remove the setting, or \
                 leave the service out with the label {LABEL}=nothing",
                refused.join("; ")
            ));
        }

        for service in &self.services {
            self.check_image_name(service)?;
            for (level, text) in &service.remarks {
                remarks.add(*level, &service.name, text);
            }
            if service.texts().any(|text| text.contains("host.docker.internal")) {
                let text =
                    "host.docker.internal does not resolve. If it refers to a node, use that node's name and port";
                remarks.add(Level::Open, &service.name, text);
            }
        }
        Ok(())
    }

    /// Rejects an image name with a missing part, as an unset variable leaves in `redis:${TAG}`.
    fn check_image_name(&self, service: &Service) -> Result<(), String> {
        let image = &service.image;
        if image.is_empty() || image.starts_with('-') || image.ends_with([':', '/', '@']) || image.contains(":-") {
            let unset = String::from_iter(self.unset.iter().map(|name| format!(" --env {name}=VALUE")));
            let hint = if unset.is_empty() { unset } else { format!("; pass the missing variables:{unset}") };
            return Err(format!("services.{}.image: \"{image}\" is not a valid image name{hint}", service.name));
        }
        Ok(())
    }

    /// Turns `links` and `extra_hosts` into aliases.
    fn resolve_aliases(&mut self) {
        for giver in 0..self.services.len() {
            for (name, target) in std::mem::take(&mut self.services[giver].aliases_for_others) {
                match self.services.iter().position(|other| other.name == target || other.addresses.contains(&target)) {
                    Some(at) => self.services[at].aliases.push(name),
                    None => {
                        self.services[giver].drop_key(&format!("extra_hosts {name}"), "it does not refer to a service")
                    }
                }
            }
        }
    }
}

impl Service {
    /// The service's entrypoint and its command.
    pub fn words(&self) -> impl Iterator<Item = &String> {
        self.entrypoint.iter().chain(&self.command).flatten()
    }

    /// The texts in which the service may name others: its command, variables and health check.
    pub fn texts(&self) -> impl Iterator<Item = &String> {
        self.words().chain(self.environment.values()).chain(self.health.iter().flat_map(|health| &health.command))
    }

    /// The names by which others reach it, its host name first.
    pub fn names(&self) -> impl Iterator<Item = &String> {
        self.hostname.iter().chain([&self.name]).chain(&self.aliases)
    }

    /// Whether a text has one of its names or addresses.
    pub fn is_named_in(&self, text: &str) -> bool {
        self.names().chain(&self.addresses).any(|name| mentions(text, name))
    }

    /// Whether the service depends on another service, or names it.
    pub fn uses(&self, other: &Service) -> bool {
        let is_beside = self.shares_network_of.as_ref() == Some(&other.name);
        self.name != other.name
            && (is_beside || self.needs.contains_key(&other.name) || self.texts().any(|text| other.is_named_in(text)))
    }

    /// The service's image without the tag or the digest.
    pub fn repository(&self) -> &str {
        let image = self.image.split('@').next().unwrap_or_default();
        image.rsplit_once(':').filter(|(_, tag)| !tag.contains('/')).map_or(image, |(repository, _)| repository)
    }

    /// The last part of the image's repository: `redis` for `bitnami/redis:7`.
    pub fn product(&self) -> &str {
        self.repository().rsplit('/').next().unwrap_or_default()
    }

    /// Notes for the user that a key was ignored, and why.
    pub fn drop_key(&mut self, key: &str, why: &str) {
        self.remarks.push((Level::Dropped, format!("{key} ({why})")));
    }
}

impl Keys {
    pub fn new(place: String, json: &Value) -> Result<Self, String> {
        match json {
            Value::Object(rest) => Ok(Self { place, rest: rest.clone() }),
            Value::Null => Ok(Self { place, rest: Map::new() }),
            _ => Err(format!("{place}: expected an object, as written by `docker compose config --format json`")),
        }
    }

    /// Takes a key out; an absent one has the default of its type.
    pub fn take<T: DeserializeOwned + Default>(&mut self, key: &str) -> Result<T, String> {
        let Some(value) = self.rest.shift_remove(key).filter(|value| !value.is_null()) else { return Ok(T::default()) };
        let source = "as written by `docker compose config --format json`";
        serde_json::from_value(value).map_err(|error| format!("{}.{key}: {error}, {source}", self.place))
    }

    /// Removes a key whose value is a list of objects.
    pub fn take_each(&mut self, key: &str) -> Result<Vec<Keys>, String> {
        let entries = self.take::<Vec<Value>>(key)?;
        entries.iter().enumerate().map(|(at, json)| Keys::new(format!("{}.{key}[{at}]", self.place), json)).collect()
    }

    pub fn take_object(&mut self, key: &str) -> Result<Keys, String> {
        Keys::new(format!("{}.{key}", self.place), &self.take(key)?)
    }

    /// Removes a key whose value is a string. An empty string counts as absent.
    pub fn take_text(&mut self, key: &str) -> Result<Option<String>, String> {
        Ok(self.take::<Option<String>>(key)?.filter(|text| !text.is_empty()))
    }

    /// The unread keys, except those that are null, false or an empty object.
    pub fn left(&self) -> impl Iterator<Item = &String> {
        let is_blank =
            |value: &Value| value.is_null() || *value == false || value.as_object().is_some_and(Map::is_empty);
        self.rest.iter().filter(move |(_, value)| !is_blank(value)).map(|(key, _)| key)
    }
}

fn read_service(project: &str, name: &str, json: &Value, resolved: &Resolved) -> Result<Service, String> {
    let mut keys = Keys::new(format!("services.{name}"), json)?;
    let mut service = Service { name: name.to_owned(), ..Service::default() };
    service.build = keys.take::<Option<Value>>("build")?.map(|build| build.to_string());
    let built = service.build.as_ref().map(|_| format!("{project}-{name}"));
    service.image = keys.take_text("image")?.or(built).unwrap_or_default();
    let profiles = keys.take("profiles")?;
    service.off_profiles = resolved.inactive.contains(name).then_some(profiles);

    // Each reader removes the keys that it supports. `life` reads dependencies, replicas, restarts and health checks.
    read_process(&mut service, &mut keys)?;
    life::read(&mut service, &mut keys)?;
    read_network(&mut service, &mut keys)?;
    ports::read(&mut service, &mut keys)?;
    limits::read(&mut service, &mut keys)?;
    mounts::read(&mut service, &mut keys, resolved)?;
    let mut labels = keys.take_object("labels")?;
    service.label = labels.take_text(LABEL)?;

    for key in keys.left() {
        note_unsupported(&mut service, key, &keys);
    }
    if labels.left().next().is_some() {
        note_unsupported(&mut service, "labels", &keys);
    }
    Ok(service)
}

/// Refuses or drops a key that no reader has used.
fn note_unsupported(service: &mut Service, key: &str, keys: &Keys) {
    match (key, keys.rest.get(key).and_then(Value::as_str)) {
        ("privileged" | "devices" | "device_cgroup_rules" | "gpus" | "use_api_socket", _) => {
            service.refused.push(key.to_owned())
        }
        ("pid" | "ipc" | "uts" | "userns_mode" | "cgroup", Some("host")) => {
            service.refused.push(format!("{key} is host"))
        }
        ("pre_start" | "post_start", _) => {
            service.remarks.push((Level::Open, format!("{key} does not run. Write its commands as [[setup]] steps")));
        }
        _ => service.drop_key(key, "not supported in descriptions"),
    }
}

/// Reads the keys that define the container's process.
fn read_process(service: &mut Service, keys: &mut Keys) -> Result<(), String> {
    service.entrypoint = keys.take("entrypoint")?;
    if let Some(words) = &mut service.entrypoint
        && *words == [""]
    {
        words.clear();
    }
    // Docker takes an empty command for none.
    service.command = keys.take::<Option<Vec<String>>>("command")?.filter(|words| !words.is_empty());
    service.folder = keys.take_text("working_dir")?;
    service.stop_signal = keys.take_text("stop_signal")?.map(|signal| signal_name(&signal));
    service.user = keys.take_text("user")?.filter(|user| !user.starts_with(':'));
    service.has_init = keys.take("init")?;

    for (name, value) in keys.take::<BTreeMap<String, Option<String>>>("environment")? {
        match value {
            Some(value) => drop(service.environment.insert(name, value)),
            None => service.drop_key(&format!("environment.{name}"), "it comes from the shell; pass it with --env"),
        }
    }

    for key in ["tty", "stdin_open"] {
        if keys.take(key)? {
            service.has_terminal = true;
            service.drop_key(key, "daemons run without a terminal");
        }
    }
    Ok(())
}

/// The full name of a signal: `SIGTERM` for `term` or `15`.
fn signal_name(signal: &str) -> String {
    let name = signal.to_ascii_uppercase();
    if let Ok(number) = name.parse::<i32>()
        && let Ok(signal) = nix::sys::signal::Signal::try_from(number)
    {
        return signal.to_string();
    }
    if name.starts_with("SIG") { name } else { format!("SIG{name}") }
}

/// Reads a service's host names, addresses and network mode.
fn read_network(service: &mut Service, keys: &mut Keys) -> Result<(), String> {
    service.hostname = keys.take_text("hostname")?;
    service.aliases.extend(keys.take_text("container_name")?);
    if let Some(domain) = keys.take_text("domainname")? {
        service.aliases.push(format!("{}.{domain}", service.hostname.as_ref().unwrap_or(&service.name)));
    }

    let networks = keys.take::<BTreeMap<String, Value>>("networks")?;
    if networks.keys().any(|name| name != "default") {
        service.drop_key("networks", "all nodes share one network");
    }
    for (name, json) in &networks {
        let mut network = Keys::new(format!("{}.networks.{name}", keys.place), json)?;
        service.aliases.extend(network.take::<Vec<String>>("aliases")?);
        service.addresses.extend(network.take_text("ipv4_address")?);
        network.left().for_each(|key| service.drop_key(key, "temblor sets up the network"));
    }

    match keys.take_text("network_mode")? {
        Some(mode) if mode == "host" || mode.starts_with("container:") => {
            service.refused.push(format!("network_mode is {mode}"))
        }
        Some(mode) if mode.starts_with("service:") => {
            service.shares_network_of = mode.split_once(':').map(|(_, name)| name.to_owned())
        }
        Some(_) => service.drop_key("network_mode", "all nodes share one network"),
        None => {}
    }

    for link in keys.take::<Vec<String>>("links")? {
        if let Some((target, alias)) = link.split_once(':') {
            service.aliases_for_others.push((alias.to_owned(), target.to_owned()));
        }
    }
    for host in keys.take::<Vec<String>>("extra_hosts")? {
        if let Some((alias, target)) = host.split_once(['=', ':']) {
            service.aliases_for_others.push((alias.to_owned(), target.to_owned()));
        }
    }
    Ok(())
}

/// A key by which `n2` comes before `n10`.
fn natural_sort_key(name: &str) -> Vec<(usize, Vec<u8>)> {
    let runs = name.as_bytes().chunk_by(|one, next| one.is_ascii_digit() == next.is_ascii_digit());
    runs.map(|run| (if run[0].is_ascii_digit() { run.len() } else { 0 }, run.to_vec())).collect()
}

/// Turns `$$` into `$` in all strings, because Compose doubles each `$` in its output.
fn unescape_dollars(json: &mut Value) {
    match json {
        Value::String(text) => *text = text.replace("$$", "$"),
        Value::Array(values) => values.iter_mut().for_each(unescape_dollars),
        Value::Object(values) => values.values_mut().for_each(unescape_dollars),
        _ => {}
    }
}
