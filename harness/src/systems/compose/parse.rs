//! Parses the JSON of `docker compose config` into a [`Project`], which is the first step of importing a Compose file.
//!
//! An unsupported key is dropped with a note, or refused with an error if it needs access to the host. Later steps
//! leave some services out, so notes and refusals wait in each [`Service`] until [`Project::check`].

use std::collections::BTreeMap;

use serde_json::{Map, Value};

use super::keys::UnreadKeys;
use super::notes::Level;
use super::project::Project;
use super::resolve::Resolved;
use super::service::{LABEL, Service};
use super::{lifecycle, limits, mounts, ports};

/// The most services of a file.
const SERVICES_MAX: usize = 200;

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

fn read_service(project: &str, name: &str, json: &Value, resolved: &Resolved) -> Result<Service, String> {
    let mut keys = UnreadKeys::new(format!("services.{name}"), json)?;
    let mut service = Service { name: name.to_owned(), ..Service::default() };
    service.build = keys.take::<Option<Value>>("build")?.map(|build| build.to_string());
    let built = service.build.as_ref().map(|_| format!("{project}-{name}"));
    service.image = keys.take_text("image")?.or(built).unwrap_or_default();
    let profiles = keys.take("profiles")?;
    service.disabled_profiles = resolved.inactive.contains(name).then_some(profiles);

    // Each reader removes the keys that it supports.
    read_process(&mut service, &mut keys)?;
    lifecycle::read(&mut service, &mut keys)?;
    read_network(&mut service, &mut keys)?;
    ports::read(&mut service, &mut keys)?;
    limits::read(&mut service, &mut keys)?;
    mounts::read(&mut service, &mut keys, resolved)?;
    let mut labels = keys.take_object("labels")?;
    service.label = labels.take_text(LABEL)?;

    for key in keys.remaining() {
        note_unsupported(&mut service, key, &keys);
    }
    if labels.remaining().next().is_some() {
        note_unsupported(&mut service, "labels", &keys);
    }
    Ok(service)
}

/// Refuses or drops a key that no reader has used.
fn note_unsupported(service: &mut Service, key: &str, keys: &UnreadKeys) {
    match (key, keys.peek_text(key)) {
        ("privileged" | "devices" | "device_cgroup_rules" | "gpus" | "use_api_socket", _) => {
            service.refused.push(key.to_owned())
        }
        ("pid" | "ipc" | "uts" | "userns_mode" | "cgroup", Some("host")) => {
            service.refused.push(format!("{key} is host"))
        }
        ("pre_start" | "post_start", _) => {
            service.notes.push((Level::ToDo, format!("{key} does not run. Write its commands as [[setup]] steps")));
        }
        _ => service.drop_key(key, "not supported in descriptions"),
    }
}

/// Reads the keys that define the container's process.
fn read_process(service: &mut Service, keys: &mut UnreadKeys) -> Result<(), String> {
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
fn read_network(service: &mut Service, keys: &mut UnreadKeys) -> Result<(), String> {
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
        let mut network = UnreadKeys::new(format!("{}.networks.{name}", keys.json_path), json)?;
        service.aliases.extend(network.take::<Vec<String>>("aliases")?);
        service.addresses.extend(network.take_text("ipv4_address")?);
        network.remaining().for_each(|key| service.drop_key(key, "temblor sets up the network"));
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
