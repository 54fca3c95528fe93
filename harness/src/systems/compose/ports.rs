//! Reads the ports that the services of a Compose file publish, and guesses the port on which each one serves.
//!
//! Tests reach the published ports at `localhost`, as they would under Docker. The guessed port is probed to find out
//! when a node without a health check is ready.
//!
//! The import calls [`read`] for each service, then [`read_settings`] once. It calls [`localhost`] and
//! [`likeliest_port`] when it writes the description.

use std::collections::BTreeSet;

use regex_lite::{Captures, Regex};
use serde_json::Value;

use super::host_files::HostFiles;
use super::keys::UnreadKeys;
use super::notes::{Level, Notes};
use super::project::Project;
use super::roles::{Node, Role};
use super::service::{PublishedPort, Service, ServiceKind, Source};
use super::texts::{has_listed_word, is_in_list, toml_array, words_of};
use crate::systems::daemons::node_name;

/// The usual ports, by the last word in the name of a service or an image.
const USUAL_PORTS: &str = "sentinel:26379 etcd:2379 pd:2379 tikv:20160 tidb:4000 patroni:8008 pgpool:5432 \
    postgres:5432 postgresql:5432 redis:6379 valkey:6379 mongo:27017 mongodb:27017 mongos:27017 zookeeper:2181 \
    keeper:9181 kafka:9092 redpanda:9092 cassandra:9042 scylla:9042 nats:4222 rabbitmq:5672 cockroach:26257 \
    minio:9000 elasticsearch:9200 opensearch:9200 consul:8301 clickhouse:9000 mysql:3306 mariadb:3306 memcached:11211 \
    vault:8200";
/// Words that may follow the software's name, as in `redis-replica`.
const NAME_SUFFIXES: &str = "node server cluster db primary secondary master replica slave standby arbiter \
    agent broker repmgr stack community enterprise";
/// The most entries of `localhost`.
const PUBLISHED_MAX: usize = 256;

/// Takes `expose` and `ports` out of a service's unread `keys`. An entry of `ports` looks like
/// `{"target": 6379, "published": "7001"}`.
pub(super) fn read(service: &mut Service, keys: &mut UnreadKeys) -> Result<(), String> {
    for mut port in keys.take_each("ports")? {
        let protocol = port.take_text("protocol")?.unwrap_or("tcp".to_owned());
        let Some(target) = port.take::<Option<u16>>("target")?.filter(|target| *target > 0) else { continue };
        if protocol == "tcp" {
            service.ports.push(target);
        }

        // The host's side is a number, or a string with a number or a range.
        let published = port.take::<Value>("published")?;
        let published = published.as_str().map_or_else(|| published.to_string(), str::to_owned);
        let (first, last) = published.split_once('-').unwrap_or((&published, &published));
        if !is_in_list(&protocol, "tcp udp") {
            service.drop_key(&format!("the port {target}"), "it is neither TCP nor UDP");
        } else if ["null", "", "0"].contains(&first) {
            service.drop_key(&format!("the port {target}"), "it has no fixed number on localhost");
        } else if let (Ok(first), Ok(last)) = (first.parse(), last.parse()) {
            service.published.push(PublishedPort { host_ports: first..=last, target, is_udp: protocol == "udp" });
        } else {
            return Err(format!("{}.published: {published} is neither a port nor a range", port.json_path));
        }
    }

    for port in keys.take::<Vec<String>>("expose")? {
        service.ports.extend(port.trim_end_matches("/tcp").parse::<u16>());
        service.drop_key("expose", "nodes and tests can reach every port");
    }
    Ok(())
}

/// Looks for a line such as `port 7001` in the mounted files that a command names.
pub(super) fn read_settings(project: &mut Project, host_files: &HostFiles) {
    let setting = Regex::new(r"(?m)^(?:port|clientPort)[ \t=:]+(\d+)").expect("it is a pattern");
    for service in &mut project.services {
        service.configured_port = expanded_words(service).iter().find_map(|word| {
            let text = mounted_text(service, word, host_files)?;
            leading_port(&setting.captures(&text)?[1])
        });
    }
}

/// The content of the mounted text file at this path of a service's container.
fn mounted_text(service: &Service, path: &str, host_files: &HostFiles) -> Option<String> {
    service.mounts.iter().find_map(|mount| match (&mount.source, path.strip_prefix(&mount.target)?) {
        (Source::Text(text, _), "") => Some(text.clone()),
        (Source::Host(file), "") => host_files.text(file),
        (Source::Host(folder), rest) => host_files.text(&folder.join(rest.strip_prefix('/')?)),
        _ => None,
    })
}

/// The description's line `localhost = [...]`, which forwards the published ports. Empty if there are none.
pub(super) fn localhost(roles: &[Role], notes: &mut Notes) -> String {
    let mut entries = Vec::new();
    let mut used_ports = BTreeSet::new();
    let nodes = roles
        .iter()
        .flat_map(|role| (1..).zip(&role.nodes).map(|(number, node)| (node_name(&role.name, number), node)));
    for (name, node) in nodes {
        for PublishedPort { host_ports, target, is_udp } in node.services().flat_map(|service| &service.published) {
            let protocol = if *is_udp { ", protocol = \"udp\"" } else { "" };
            let mut note_dropped = |why: String| notes.add(Level::Dropped, &node.service.name, why);
            match host_ports.clone().find(|port| !used_ports.contains(&(*port, is_udp))) {
                Some(_) if entries.len() == PUBLISHED_MAX => {
                    note_dropped(format!("additional ports (localhost supports at most {PUBLISHED_MAX})"))
                }
                Some(port) => {
                    used_ports.insert((port, is_udp));
                    entries.push(format!("{{ port = {port}, node = \"{name}\", to = {target}{protocol} }}"));
                }
                None => {
                    note_dropped(format!("a second use of the port {} (localhost has one address)", host_ports.start()))
                }
            }
        }
    }

    if entries.is_empty() { String::new() } else { format!("localhost = {}\n", toml_array(&entries)) }
}

/// The port on which a node most likely serves.
/// The evidence is tried from strong to weak.
pub(super) fn likeliest_port(project: &Project, node: &Node) -> Option<u16> {
    let service = node.service;
    let words = expanded_words(service);
    let command = Vec::from_iter(words.iter().map(String::as_str));

    // A port that is set explicitly: by an option, in a mounted file or in a variable.
    let option = command.array_windows().find(|[flag, _]| *flag == "--port").and_then(|[_, port]| leading_port(port));
    if let Some(port) = option.or(service.configured_port).or_else(|| port_from_settings(service, &command)) {
        return Some(port);
    }

    // Clients may have the image of a server, or be named after one, but don't open its port.
    let is_server =
        service.kind == ServiceKind::Daemon && !has_listed_word(&service.name, "consumer producer client worker");
    let default = if is_server { default_port(service, &command) } else { None };
    let mentioned =
        Vec::from_iter(project.services.iter().flat_map(Service::texts).flat_map(|text| ports_in(text, node)));

    // A port under `ports` or `expose` may have no listener, so the software's default is safer, provided that the file
    // confirms it or that nothing could have changed it.
    let has_default_settings = mentioned.is_empty() && has_stock_configuration(service);
    if let Some(port) = default
        && (has_default_settings || service.ports.contains(&port) || mentioned.contains(&port))
    {
        return Some(port);
    }
    if let Some(port) = service.ports.iter().find(|port| mentioned.contains(port)).or(service.ports.first()) {
        return Some(*port);
    }
    if is_server && let Some(port) = advertised_port(node) {
        return Some(port);
    }

    // Kafka has no port but those of its listeners, so there a mentioned port beats the default.
    let has_listeners = service.environment.keys().any(|name| name.ends_with("_LISTENERS"));
    let first_mentioned = mentioned.first().copied();
    if has_listeners { first_mentioned.or(default) } else { default.or(first_mentioned) }
}

/// The default port of a service's software, judging by its mode, else its name, else its image.
fn default_port(service: &Service, command: &[&str]) -> Option<u16> {
    let modes = [("--configsvr", 27019), ("--shardsvr", 27018), ("--sentinel", 26379), ("redis-sentinel", 26379)];
    let by_mode = modes.into_iter().find(|(word, _)| command.contains(word)).map(|(_, port)| port);
    by_mode.or_else(|| usual_port(&service.name)).or_else(|| usual_port(service.image_name()))
}

/// Whether a service runs a known image, mounts no files, and has none of its listed ports in its texts.
fn has_stock_configuration(service: &Service) -> bool {
    let has_files = service.mounts.iter().any(|mount| !matches!(mount.source, Source::Volume(_)));
    let sets_port = service.ports.iter().any(|port| service.texts().any(|text| text.contains(&port.to_string())));
    usual_port(service.image_name()).is_some() && !has_files && !sets_port
}

/// The port in a variable that holds only the node's own address. Lists of peers are ignored, because they also name
/// ports that only a leader opens.
fn advertised_port(node: &Node) -> Option<u16> {
    let mut addresses = node.service.environment.values().filter(|value| !value.contains([',', ';', ' ']));
    addresses.find_map(|value| ports_in(value, node).into_iter().find(|port| value.ends_with(&format!(":{port}"))))
}

/// The ports that follow a name or an address of this node in a text.
fn ports_in(text: &str, node: &Node) -> Vec<u16> {
    let mut ports = Vec::new();
    for prefix in node.hosts.iter().chain(&node.service.addresses).map(|host| format!("{host}:")) {
        let starts_word = |at: &usize| !text[..*at].ends_with(|c: char| c.is_alphanumeric() || "-_.".contains(c));
        let starts = text.match_indices(&prefix).map(|(at, _)| at).filter(starts_word);
        ports.extend(starts.filter_map(|at| leading_port(&text[at + prefix.len()..])));
    }
    ports
}

/// The port that a service's variables or command select.
fn port_from_settings(service: &Service, command: &[&str]) -> Option<u16> {
    let image_name = service.image_name().to_ascii_uppercase();
    let usual = usual_port(service.image_name());
    let is_in_command = |port: &u16| command.contains(&&*port.to_string());

    // Services often share their variables, so a variable counts only for the software that reads it. The usual port
    // identifies PostgreSQL and MySQL. Other variables name their product, as in `REDIS_PORT_NUMBER`.
    let specific = match usual {
        Some(5432) => port_variable(service, "PGPORT"),
        Some(3306) => port_variable(service, "MYSQL_TCP_PORT"),
        _ => None,
    };
    if let Some(port) = specific.or_else(|| port_variable(service, &format!("{image_name}_PORT_NUMBER"))) {
        return Some(port);
    }
    if let Some(port) = port_variable(service, "PORT") {
        let is_listed = service.ports.contains(&port)
            || service.published.iter().any(|published| published.host_ports.contains(&port));
        if is_in_command(&port) || (usual.is_none() && is_listed) {
            return Some(port);
        }
    }

    // People who move a server to 7001 often publish `7001:6379` by mistake. So a host port in the command counts,
    // unless the command may only announce it, or also has a container port.
    let announces = command.iter().any(|word| has_listed_word(word, "announce advertise advertised public external"));
    if announces || service.ports.iter().any(is_in_command) {
        return None;
    }
    service.published.iter().filter(|port| !port.is_udp).map(|port| *port.host_ports.start()).find(is_in_command)
}

fn port_variable(service: &Service, name: &str) -> Option<u16> {
    service.environment.get(name)?.parse().ok().filter(|port| *port > 0)
}

/// The words of a service's command, with `$NAME`, `${NAME}` and `${NAME:-default}` expanded.
fn expanded_words(service: &Service) -> Vec<String> {
    let variable = Regex::new(r"\$(?:(\w+)|\{(\w+)(?::?-([^}]*))?\})").expect("it is a pattern");
    let value = |reference: &Captures| variable_value(service, reference);
    let script = Vec::from_iter(service.command_words().map(|word| variable.replace_all(word, value))).join(" ");
    script.split([' ', '=', '\n', ';', '"', '\'']).filter(|word| !word.is_empty()).map(str::to_owned).collect()
}

/// The value of a reference to a variable, whose name is in group 1 or 2 and whose default is in group 3.
fn variable_value(service: &Service, reference: &Captures) -> String {
    let name = reference.get(1).or(reference.get(2));
    match name.and_then(|name| service.environment.get(name.as_str())) {
        // Only ports and paths matter here, so long values are ignored. `$` stands in for an unknown value.
        Some(value) if value.len() <= 200 => value.clone(),
        _ => reference.get(3).map_or("$", |default| default.as_str()).to_owned(),
    }
}

/// The usual port of the software that the name of a service or an image ends with.
fn usual_port(name: &str) -> Option<u16> {
    let word = words_of(name).into_iter().rfind(|word| word.len() > 1 && !is_in_list(word, NAME_SUFFIXES))?;
    let mut known = USUAL_PORTS.split_whitespace().filter_map(|entry| entry.split_once(':'));
    known.find(|(other, _)| *other == word).and_then(|(_, port)| leading_port(port))
}

/// The port at the beginning of a text.
fn leading_port(text: &str) -> Option<u16> {
    text.split(|c: char| !c.is_ascii_digit()).next()?.parse().ok().filter(|port| *port > 0)
}
