//! The ports of a service: those that it publishes, and the one on which it most likely serves.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use regex_lite::{Captures, Regex};
use serde_json::Value;

use super::kinds::Kind;
use super::mounts::Source;
use super::project::{Keys, Project, Service};
use super::remarks::{Level, Remarks};
use super::roles::{Node, Role};
use super::sources::Sources;
use super::texts::{array, has_word, is_in, words_of};
use crate::systems::daemons::node_name;

/// The usual ports, by the last word in the name of a service or an image.
const PORTS: &str = "sentinel:26379 etcd:2379 pd:2379 tikv:20160 tidb:4000 patroni:8008 pgpool:5432 postgres:5432 postgresql:5432 \
    redis:6379 valkey:6379 mongo:27017 mongodb:27017 mongos:27017 zookeeper:2181 keeper:9181 kafka:9092 redpanda:9092 cassandra:9042 \
    scylla:9042 nats:4222 rabbitmq:5672 cockroach:26257 minio:9000 elasticsearch:9200 opensearch:9200 consul:8301 clickhouse:9000 \
    mysql:3306 mariadb:3306 memcached:11211 vault:8200";
/// Words that may follow that one.
const PARTS: &str = "node server cluster db primary secondary master replica slave standby arbiter \
    agent broker repmgr stack community enterprise";
/// The most entries of `localhost`.
const PUBLISHED_MAX: usize = 256;

/// A port of a container on the host.
#[derive(Clone, Debug)]
pub(super) struct Published {
    /// Each replica takes the first of these that is free.
    outside: RangeInclusive<u16>,
    target: u16,
    is_udp: bool,
}

pub(super) fn read(service: &mut Service, keys: &mut Keys) -> Result<(), String> {
    for mut port in keys.take_each("ports")? {
        let protocol = port.take_text("protocol")?.unwrap_or("tcp".to_owned());
        let Some(target) = port.take::<Option<u16>>("target")?.filter(|target| *target > 0) else { continue };
        service.ports.extend((protocol == "tcp").then_some(target));
        let written = port.take::<Value>("published")?;
        let written = written.as_str().map_or_else(|| written.to_string(), str::to_owned);
        let (first, last) = written.split_once('-').unwrap_or((&written, &written));
        match first.parse().ok().zip(last.parse().ok()) {
            _ if !is_in(&protocol, "tcp udp") => {
                service.drop_key(&format!("the port {target}"), "it is neither TCP nor UDP")
            }
            _ if ["null", "", "0"].contains(&first) => {
                service.drop_key(&format!("the port {target}"), "it has no fixed number on localhost")
            }
            Some((first, last)) => {
                service.published.push(Published { outside: first..=last, target, is_udp: protocol == "udp" })
            }
            None => return Err(format!("{}.published: {written} is neither a port nor a range", port.place)),
        }
    }
    for port in keys.take::<Vec<String>>("expose")? {
        service.ports.extend(port.trim_end_matches("/tcp").parse::<u16>());
        service.drop_key("expose", "nodes and tests can reach every port");
    }
    Ok(())
}

/// Looks for a line such as `port 7001` in the mounted files that a command names.
pub(super) fn read_settings(project: &mut Project, sources: &Sources) {
    let setting = Regex::new(r"(?m)^(?:port|clientPort)[ \t=:]+(\d+)").expect("it is a pattern");
    for service in &mut project.services {
        let text_at = |path: &str| {
            service.mounts.iter().find_map(|mount| match (&mount.source, path.strip_prefix(&mount.target)?) {
                (Source::Text(text, _), "") => Some(text.clone()),
                (Source::Host(file), "") => sources.text(file),
                (Source::Host(folder), rest) => sources.text(&folder.join(rest.strip_prefix('/')?)),
                _ => None,
            })
        };
        let port = expanded_words(service).iter().find_map(|word| number(&setting.captures(&text_at(word)?)?[1]));
        service.configured_port = port;
    }
}

/// The line `localhost = [...]`, if any node publishes a port.
pub(super) fn localhost(roles: &[Role], remarks: &mut Remarks) -> String {
    let (mut entries, mut taken) = (Vec::new(), BTreeSet::new());
    let nodes = roles
        .iter()
        .flat_map(|role| (1..).zip(&role.nodes).map(|(number, node)| (node_name(&role.name, number), node)));
    for (name, node) in nodes {
        for Published { outside, target, is_udp } in node.services().flat_map(|service| &service.published) {
            let protocol = if *is_udp { ", protocol = \"udp\"" } else { "" };
            let mut dropped = |why: String| remarks.add(Level::Dropped, &node.service.name, why);
            match outside.clone().find(|port| !taken.contains(&(*port, is_udp))) {
                Some(_) if entries.len() == PUBLISHED_MAX => {
                    dropped(format!("additional ports (localhost supports at most {PUBLISHED_MAX})"))
                }
                Some(port) => {
                    taken.insert((port, is_udp));
                    entries.push(format!("{{ port = {port}, node = \"{name}\", to = {target}{protocol} }}"));
                }
                None => dropped(format!("a second use of the port {} (localhost has one address)", outside.start())),
            }
        }
    }
    if entries.is_empty() { String::new() } else { format!("localhost = {}\n", array(&entries)) }
}

/// The port on which a node most likely serves.
pub(super) fn likeliest(project: &Project, node: &Node) -> Option<u16> {
    let service = node.service;
    let words = expanded_words(service);
    let command = Vec::from_iter(words.iter().map(String::as_str));
    let option = command.windows(2).find(|pair| pair[0] == "--port").and_then(|pair| number(pair[1]));
    let by_option = [("--configsvr", 27019), ("--shardsvr", 27018), ("--sentinel", 26379), ("redis-sentinel", 26379)];
    let by_option = by_option.into_iter().find(|(word, _)| command.contains(word)).map(|(_, port)| port);
    let by_image = usual_port(service.product());
    let usual = by_option.or_else(|| usual_port(&service.name)).or(by_image);
    // These may have the image of a server, or be named after one.
    let is_server = service.kind == Kind::Daemon && !has_word(&service.name, "consumer producer client worker");
    let usual = usual.filter(|_| is_server);
    let named = Vec::from_iter(project.services.iter().flat_map(Service::texts).flat_map(|text| ports_in(text, node)));

    // A list of peers also names ports that only a leader opens, so only a variable with this one address counts.
    let addresses = service.environment.values().filter(|value| !value.contains([',', ';', ' ']));
    let own = addresses
        .flat_map(|value| ports_in(value, node).into_iter().filter(|port| value.ends_with(&format!(":{port}"))))
        .next();

    // A published port may be one that nothing listens on, so the usual one is safer, unless something could have changed it.
    let is_set = |port: &u16| service.texts().any(|text| text.contains(&port.to_string()));
    let has_files = service.mounts.iter().any(|mount| !matches!(mount.source, Source::Volume(_)));
    let is_unchanged = by_image.is_some() && !has_files && named.is_empty() && !service.ports.iter().any(is_set);
    let confirmed = usual.filter(|port| is_unchanged || service.ports.contains(port) || named.contains(port));
    let listed = service.ports.iter().copied().find(|port| named.contains(port)).or(service.ports.first().copied());
    // Kafka has no port but those of its listeners.
    let has_listeners = service.environment.keys().any(|name| name.ends_with("_LISTENERS"));
    let usual = usual.filter(|_| !has_listeners || named.is_empty());
    option
        .or(service.configured_port)
        .or_else(|| of_settings(service, &command))
        .or(confirmed)
        .or(listed)
        .or(own.filter(|_| is_server))
        .or(usual)
        .or(named.first().copied())
}

/// The ports that follow a name or an address of this node in a text.
fn ports_in(text: &str, node: &Node) -> Vec<u16> {
    let mut ports = Vec::new();
    for place in node.hosts.iter().chain(&node.service.addresses).map(|host| format!("{host}:")) {
        let is_whole = |at: &usize| !text[..*at].ends_with(|c: char| c.is_alphanumeric() || "-_.".contains(c));
        let places = text.match_indices(&place).map(|(at, _)| at).filter(is_whole);
        ports.extend(places.filter_map(|at| number(&text[at + place.len()..])));
    }
    ports
}

/// The port that its variables or its command choose. Services often share their variables, so a name alone proves little.
fn of_settings(service: &Service, command: &[&str]) -> Option<u16> {
    let (product, usual) = (service.product().to_ascii_uppercase(), usual_port(service.product()));
    let value = |name: &str| service.environment.get(name)?.parse::<u16>().ok().filter(|port| *port > 0);
    let is_used = |port: &u16| command.contains(&&*port.to_string());
    let of_image = match usual {
        Some(5432) => value("PGPORT"),
        Some(3306) => value("MYSQL_TCP_PORT"),
        _ => None,
    };
    let is_listed =
        |port: &u16| service.ports.contains(port) || service.published.iter().any(|of| of.outside.contains(port));
    let general = value("PORT").filter(|port| is_used(port) || usual.is_none() && is_listed(port));
    // `7001:6379` is a common slip for a server that was moved to 7001.
    let mut moved = service.published.iter().filter(|of| !of.is_udp).map(|of| *of.outside.start());
    let announces = command.iter().any(|word| has_word(word, "announce advertise advertised public external"));
    let moved = moved.find(is_used).filter(|_| !announces && !service.ports.iter().any(is_used));
    of_image.or_else(|| value(&format!("{product}_PORT_NUMBER"))).or(general).or(moved)
}

/// The words of its command, with the values of its variables.
fn expanded_words(service: &Service) -> Vec<String> {
    let variable = Regex::new(r"\$(?:(\w+)|\{(\w+)(?::?-([^}]*))?\})").expect("it is a pattern");
    let value = |found: &Captures| {
        let set = found.get(1).or(found.get(2)).and_then(|name| service.environment.get(name.as_str()));
        // Only ports and paths matter here.
        set.filter(|text| text.len() <= 200)
            .cloned()
            .or(found.get(3).map(|usual| usual.as_str().to_owned()))
            .unwrap_or("$".to_owned())
    };
    let script = Vec::from_iter(service.words().map(|word| variable.replace_all(word, value))).join(" ");
    script.split([' ', '=', '\n', ';', '"', '\'']).filter(|word| !word.is_empty()).map(str::to_owned).collect()
}

/// The usual port of the software that the name of a service or an image ends with.
fn usual_port(name: &str) -> Option<u16> {
    let word = words_of(name).into_iter().rfind(|word| word.len() > 1 && !is_in(word, PARTS))?;
    let mut known = PORTS.split_whitespace().filter_map(|entry| entry.split_once(':'));
    known.find(|(other, _)| *other == word).and_then(|(_, port)| number(port))
}

/// The port at the beginning of a text.
fn number(text: &str) -> Option<u16> {
    text.split(|c: char| !c.is_ascii_digit()).next()?.parse().ok().filter(|port| *port > 0)
}
