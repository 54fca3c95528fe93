//! How temblor learns that a node serves: by its health check, or else by a connection to its port. Without `--test`, these are the tests.

use super::kinds::Kind;
use super::mounts::Source;
use super::project::{Health, Project, Service};
use super::remarks::{Level, Remarks};
use super::roles::{Node, Role};
use super::texts::{Replacements, has_word, is_in, string, words_of};

/// The usual ports, by the last word in the name of a service or an image.
const PORTS: &str = "sentinel:26379 etcd:2379 pd:2379 tikv:20160 tidb:4000 patroni:8008 pgpool:5432 postgres:5432 postgresql:5432 \
    redis:6379 valkey:6379 mongo:27017 mongodb:27017 mongos:27017 zookeeper:2181 keeper:9181 kafka:9092 redpanda:9092 cassandra:9042 \
    scylla:9042 nats:4222 rabbitmq:5672 cockroach:26257 minio:9000 elasticsearch:9200 opensearch:9200 consul:8301 clickhouse:9000 \
    mysql:3306 mariadb:3306 memcached:11211 vault:8200";
/// Words that may follow that one.
const PARTS: &str = "node server cluster db primary secondary master replica slave standby arbiter \
    agent broker repmgr stack community enterprise";
/// The shortest and the longest time to get ready, in seconds.
const LIMITS_S: (u64, u64) = (90, 600);

/// What makes the load and judges.
#[derive(Debug)]
pub(super) enum Workload {
    /// The service with this name.
    Service(String),
    /// A command on the host, as the keys of a test.
    Command(String),
    /// Nothing but the checks of readiness.
    Checks,
}

/// What shows that a node serves.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Check {
    /// A command in the container of its first process, in TOML.
    Health(String),
    Port(u16),
    Nothing,
}

/// The checks of one role.
#[derive(Debug)]
pub(super) struct Checks<'a> {
    pub role: &'a Role<'a>,
    /// One for each node.
    pub each: Vec<Check>,
    ports: Vec<Option<u16>>,
    limit_s: u64,
}

impl Workload {
    pub fn service(&self) -> Option<&str> {
        if let Workload::Service(name) = self { Some(name) } else { None }
    }
}

impl<'a> Checks<'a> {
    pub fn new(project: &Project, role: &'a Role<'a>, texts: &Replacements, remarks: &mut Remarks) -> Self {
        let ports = Vec::from_iter(role.nodes.iter().map(|node| port(project, node)));
        let commands = |texts_of: &dyn Fn(&Node) -> Replacements| {
            Vec::from_iter(role.nodes.iter().map(|node| Some(texts_of(node).list(&health(node.service)?.command))))
        };
        // Checks that differ only in the node's own name are one check.
        let general = commands(&|node| texts.with(&node.hosts[0], "{host}"));
        let literal = commands(&|_| texts.clone());
        let commands = if !are_equal(&literal) && are_equal(&general) { general } else { literal };
        let mut each = Vec::new();
        for ((node, command), port) in role.nodes.iter().zip(commands).zip(&ports) {
            let name = &node.service.name;
            if node.service.health.is_some() && command.is_none() {
                remarks.add(Level::Dropped, name, "healthcheck (it can't fail)");
            }
            for sidecar in node.sidecars.iter().filter(|sidecar| sidecar.health.is_some()) {
                remarks.add(Level::Dropped, &sidecar.name, "healthcheck (a node has only that of its first process)");
            }
            let check = command.map(Check::Health).or(port.map(Check::Port)).unwrap_or(Check::Nothing);
            match check {
                Check::Health(_) => {}
                Check::Port(port) => remarks.add(
                    Level::Guessed,
                    name,
                    format!("ready when port {port} accepts a connection, for lack of a health check"),
                ),
                Check::Nothing => remarks.add(
                    Level::Open,
                    name,
                    "no health check and no known port, so it counts as ready at once. Give it `ready`",
                ),
            }
            each.push(check);
        }
        let limits = role.nodes.iter().filter_map(|node| Some(health(node.service)?.limit_s));
        Self { role, each, ports, limit_s: limits.max().unwrap_or(0).clamp(LIMITS_S.0, LIMITS_S.1) }
    }

    /// The check that all its nodes have.
    pub fn common(&self) -> Option<&Check> {
        self.each.first().filter(|_| are_equal(&self.each))
    }

    /// The line `ready = ...` for a check.
    pub fn ready(&self, check: &Check) -> String {
        let (process, limit_s) = (string(&self.role.name), self.limit_s);
        match check {
            Check::Health(command) => {
                format!("ready = {{ in = {process}, limit = \"{limit_s}s\", command = {command} }}\n")
            }
            Check::Port(port) => format!(
                "ready = {{ limit = \"{limit_s}s\", command = [\"bash\", \"-c\", \"exec 2>&- 3<>/dev/tcp/{{address}}/{port}\"] }}\n"
            ),
            Check::Nothing => String::new(),
        }
    }

    /// The keys of a set-up step or a test that runs the health check: on all nodes if they have the same, else on the first.
    pub fn health_keys(&self) -> Option<String> {
        let Check::Health(command) = &self.each[0] else { return None };
        let (role, which) = (&self.role.name, if self.common().is_some() { "all" } else { "first" });
        Some(format!("on = \"{role}.{which}\"\nin = \"{role}\"\ncommand = {command}\nlimit = \"{}s\"\n", self.limit_s))
    }
}

/// The keys of each test that stands in for a real one.
pub(super) fn stand_ins(all: &[Checks], roles: &[Role], remarks: &mut Remarks) -> Vec<String> {
    let (mut tests, mut places) = (Vec::new(), String::new());
    for checks in all {
        let keys = checks.health_keys();
        let covered = keys.as_ref().map_or(0, |_| if checks.common().is_some() { checks.each.len() } else { 1 });
        tests.extend(keys.map(|keys| format!("name = \"{}-is-healthy\"\n{keys}", checks.role.name)));
        for (node, port) in checks.role.nodes.iter().zip(&checks.ports).skip(covered) {
            places.extend(port.map(|port| format!(" {}/{port}", node.own_host(roles))));
        }
    }
    if !places.is_empty() {
        let script = string(&format!("for place in{places}; do (exec 3<>/dev/tcp/$place) || exit 1; done"));
        tests.push(format!("name = \"ports-are-open\"\ncommand = [\"bash\", \"-c\", {script}]\n"));
    }
    if tests.is_empty() {
        let advice = "Replace the command of each [[test]] with one that uses the system, and exits with 0 if it works";
        remarks.add(
            Level::Open,
            "",
            format!("There is no --test, no health check and no known port, so the test fails. {advice}"),
        );
        return vec![format!("name = \"missing\"\ncommand = [\"sh\", \"-c\", \"echo '{advice}' >&2; exit 1\"]\n")];
    }
    let text = "There is no --test, so the tests check only that the nodes come back, and not that any data is right. Write a real \
                [[test]], or pass --test SERVICE or --test COMMAND";
    remarks.add(Level::Open, "", text);
    tests
}

fn are_equal<T: PartialEq>(all: &[T]) -> bool {
    all.iter().all(|one| *one == all[0])
}

/// Its health check, unless that always passes.
fn health(service: &Service) -> Option<&Health> {
    service.health.as_ref().filter(|health| {
        let is_script = health.command.len() == 3 && health.command[1] == "-c";
        let script = if is_script { health.command[2].clone() } else { health.command.join(" ") };
        let script = script.trim().trim_end_matches(';');
        let passes = |text: &str| {
            let program = text.split_whitespace().next().and_then(|word| word.rsplit('/').next()).unwrap_or("true");
            text.trim() == "exit 0" || (is_in(program, "true : echo") && !text.contains(['|', '&', ';', '>', '\n']))
        };
        let is_excused =
            is_script && !script.contains("exit 1") && script.rsplit_once("||").is_some_and(|(_, last)| passes(last));
        !passes(script) && !is_excused
    })
}

/// The port on which a node most likely serves.
fn port(project: &Project, node: &Node) -> Option<u16> {
    let service = node.service;
    let command = Vec::from_iter(service.words().flat_map(|word| word.split([' ', '=', '\n'])));
    let option = command.windows(2).find(|pair| pair[0] == "--port").and_then(|pair| number(pair[1]));
    let by_option = [("--configsvr", 27019), ("--shardsvr", 27018), ("--sentinel", 26379), ("redis-sentinel", 26379)];
    let by_option = by_option.into_iter().find(|(word, _)| command.contains(word)).map(|(_, port)| port);
    let by_image = usual_port(service.product());
    let usual = by_option.or_else(|| usual_port(&service.name)).or(by_image);
    // These may have the image of a server, or be named after one.
    let is_server = service.kind == Kind::Daemon && !has_word(&service.name, "consumer producer client worker");
    let usual = usual.filter(|_| is_server);
    let mut named = Vec::new();
    for text in project.services.iter().flat_map(Service::texts) {
        for place in node.hosts.iter().chain(&service.addresses).map(|host| format!("{host}:")) {
            let is_whole = |at: &usize| !text[..*at].ends_with(|c: char| c.is_alphanumeric() || "-_.".contains(c));
            let places = text.match_indices(&place).map(|(at, _)| at).filter(is_whole);
            named.extend(places.filter_map(|at| number(&text[at + place.len()..])));
        }
    }
    // A published port may be one that nothing listens on, so the usual one is safer, unless something could have changed it.
    let is_set = |port: &u16| service.texts().any(|text| text.contains(&port.to_string()));
    let has_files = service.mounts.iter().any(|mount| !matches!(mount.source, Source::Volume(_)));
    let is_unchanged = by_image.is_some() && !has_files && named.is_empty() && !service.ports.iter().any(is_set);
    let confirmed = usual.filter(|port| is_unchanged || service.ports.contains(port) || named.contains(port));
    let listed = service.ports.iter().copied().find(|port| named.contains(port)).or(service.ports.first().copied());
    // Kafka has no port but those of its listeners.
    let has_listeners = service.environment.keys().any(|name| name.ends_with("_LISTENERS"));
    let usual = usual.filter(|_| !has_listeners || named.is_empty());
    option.or(confirmed).or(listed).or(usual).or(named.first().copied())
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
