//! What each service is for. A compose file rarely says so, and a one-time job that is taken for a daemon is a false violation.
//!
//! The evidence, from strong to weak: the user's label, a dependency on its completion, the programs that it runs, and its name.

use std::collections::BTreeSet;

use super::antithesis::WORKLOAD;
use super::project::{Condition, LABEL, Project, Service};
use super::remarks::{Level, Remarks};
use super::roles::stem;
use super::texts::{has_word, is_in, words_of};

/// Words in the names of one-time jobs and their scripts.
const JOBS: &str = "init initialize initializer initiate initiator initdb setup bootstrap migrate migration migrations migrator \
    seeder create creator createbuckets installer provision provisioner provisioning configure configurator generate generator \
    gen certgen keygen loader import job permissions";
/// Images that do one thing and end.
const TOOLS: &str = "mc curl flyway liquibase migrate aws-cli";
/// Programs that do so.
const CLIENTS: &str = "redis-cli valkey-cli redis-trib mongo mongosh mongoimport mongorestore psql pgbench createdb mysql mysqlsh \
    mariadb cqlsh ysqlsh nodetool etcdctl kafka-topics kafka-configs kafka-acls kafka-storage rpk zkCli curl wget mc aws rabbitmqctl \
    rabbitmqadmin clickhouse-client flyway liquibase migrate openssl keytool cfssl chown chmod mkdir cp touch init sql";
/// Programs, and first arguments, that serve.
const SERVERS: &str = "server serve agent start-single-node mongod mongos mysqld mariadbd postgres patroni etcd cassandra \
    sentinel nginx haproxy supervisord zkServer";
/// What a script does around its work.
const FILLERS: &str = "echo printf exit done fi esac sleep set true : cd export wait break test [ [[ for ) }";
/// Words before a program.
const PREFIXES: &str = "sh bash ash dash env exec do then else if elif until while ! ( { time sudo tini dumb-init";
/// Words in the images and names of dashboards and monitors.
const OBSERVERS: &str = "grafana prometheus pushgateway alertmanager exporter kibana dashboard dashboards ui gui webui adminer pgadmin \
    phpmyadmin express redisinsight insight commander kafdrop akhq kowl console cadvisor portainer jaeger zipkin cerebro zoonavigator \
    etcdkeeper tabix dozzle promtail watchtower autoheal vision";
const PROXIES: &str = "haproxy nginx traefik envoy caddy lb loadbalancer balancer toxiproxy";
const TESTS: &str = "test tests tester e2e workload bench benchmark loadtest smoke checker";

/// What a service becomes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Kind {
    #[default]
    Daemon,
    /// A daemon that only serves the system, so it gets no crashes.
    Helper,
    Job,
    Test,
    /// The container of the test commands for Antithesis.
    Workload,
    Nothing,
}

impl Kind {
    pub fn is_node(self) -> bool {
        matches!(self, Kind::Daemon | Kind::Helper)
    }
}

/// Gives each service its kind, and removes those that become nothing.
pub(super) fn sort(project: &mut Project, test: Option<&str>, remarks: &mut Remarks) -> Result<(), String> {
    remove_inactive(project, test, remarks);
    let mut kinds = Vec::new();
    for service in &project.services {
        kinds.push(match service.label.as_deref() {
            _ if service.kind == Kind::Workload => Kind::Workload,
            _ if test == Some(&service.name) && waits_for_ever(service) => {
                return Err(format!(
                    "services.{}: its command never exits, so it can't be the test; give it one that does. If its \
                     image contains Antithesis commands, add the label {LABEL}={WORKLOAD}",
                    service.name
                ));
            }
            _ if test == Some(&service.name) => Kind::Test,
            Some("daemon") => Kind::Daemon,
            Some("job") => Kind::Job,
            Some("nothing") => {
                remarks.add(Level::Dropped, &service.name, "the whole service (excluded by its label)");
                Kind::Nothing
            }
            Some(WORKLOAD) => {
                return Err(format!("services.{}.labels: only one service can be the {WORKLOAD}", service.name));
            }
            Some(other) => {
                return Err(format!(
                    "services.{}.labels: {LABEL} must be daemon, job, {WORKLOAD} or nothing, not {other}",
                    service.name
                ));
            }
            None if dependents(project, service).any(|condition| condition == Condition::Completed) => Kind::Job,
            None => guessed(project, service, remarks),
        });
    }
    project.services.iter_mut().zip(kinds).for_each(|(service, kind)| service.kind = kind);
    // It only wants the published ports, which its machine has.
    for test in project.services.iter_mut().filter(|service| matches!(service.kind, Kind::Test | Kind::Workload)) {
        test.refused.retain(|key| key != "network_mode is host");
    }
    remove_observers(project, remarks);
    if project.services.iter().all(|service| service.kind != Kind::Daemon) {
        project.services.iter_mut().filter(|of| of.kind == Kind::Helper).for_each(|of| of.kind = Kind::Daemon);
    }
    for helper in project.services.iter().filter(|service| service.kind == Kind::Helper) {
        remarks.add(
            Level::Guessed,
            &helper.name,
            "treated as a supporting service, so temblor never crashes it (faulty = \"none\")",
        );
    }
    if project.services.iter().any(|service| service.kind.is_node()) {
        return Ok(());
    }
    Err(format!(
        "none of the enabled services is a daemon. Mark one with the label {LABEL}=daemon, or turn a profile on with \
         --env COMPOSE_PROFILES=NAME"
    ))
}

/// The programs that a service runs, in their order, without folders and endings. A script counts with each of its statements.
pub(super) fn programs(service: &Service) -> Vec<String> {
    statements(service).into_iter().map(|words| words[0].clone()).filter(|program| !is_in(program, FILLERS)).collect()
}

/// Removes the services that `docker compose up` would not start, unless the test needs them.
fn remove_inactive(project: &mut Project, test: Option<&str>, remarks: &mut Remarks) {
    let mut needed = BTreeSet::from_iter(test.map(str::to_owned));
    for _ in 0..project.services.len() {
        let more = needed.iter().filter_map(|name| project.service(name)).flat_map(|of| of.needs.keys().cloned());
        needed.extend(Vec::from_iter(more));
    }
    project.services.retain(|service| {
        let why = match &service.off_profiles {
            _ if test == Some(&service.name) => return true,
            _ if service.replicas == 0 => "it has 0 replicas".to_owned(),
            Some(profiles) if !needed.contains(&service.name) => {
                format!("its profile is off; --env COMPOSE_PROFILES={} turns it on", profiles.join(","))
            }
            _ => return true,
        };
        remarks.add(Level::Dropped, &service.name, format!("the whole service ({why})"));
        false
    });
}

fn guessed(project: &Project, service: &Service, remarks: &mut Remarks) -> Kind {
    let mut because = |kind: Kind, text: &str| {
        remarks.add(Level::Guessed, &service.name, format!("{text}. To make it a node, add the label {LABEL}=daemon"));
        kind
    };
    let others = || project.services.iter().filter(|other| other.name != service.name);
    let is_client = has_word(&service.name, "client cli box toolbox shell") || has_word(service.product(), "box");
    let is_idle = match service.words().next() {
        Some(_) => !has_options(service) && statements(service).iter().all(|of| is_in(&of[0], FILLERS) || is_wait(of)),
        None => is_in(service.product(), "busybox alpine ubuntu debian") || (service.has_terminal && is_client),
    };
    let has_job_name = words_of(&service.name)
        .iter()
        .any(|word| is_in(word, JOBS) || word.ends_with("setup") || word.ends_with("init"));
    if others().any(|other| other.beside.as_ref() == Some(&service.name))
        || programs(service).iter().any(|of| is_server(of))
    {
        return kind_of_daemon(service);
    }
    if is_idle
        && service.health.is_none()
        && (service.mounts.is_empty() || !service.words().any(|word| word.contains('>')))
    {
        return because(Kind::Nothing, "left out, because it runs nothing by itself");
    }
    if waits_for_ever(service) {
        return if has_job_name || is_client { Kind::Helper } else { kind_of_daemon(service) };
    }
    let is_named = others().any(|other| other.texts().any(|text| service.is_named_in(text)));
    let seems_daemon = is_named || service.always_restarts || !service.ports.is_empty();
    let is_alone = service.replicas == 1 && others().all(|other| stem(&other.name) != stem(&service.name));
    if is_alone && !seems_daemon && !has_job_name && is_test(project, service) {
        return because(Kind::Nothing, "left out, because it looks like a test or a client; --test SERVICE runs it");
    }
    let last = programs(service).pop().unwrap_or_default();
    let ends_with_client =
        is_idle || is_in(&last, CLIENTS) || (service.entrypoint.is_none() && is_in(service.product(), TOOLS));
    // A script with such a name often prepares a daemon and then becomes it, so that alone is weak evidence.
    let has_job_script = has_word(&last, JOBS);
    let is_job = if has_job_name {
        ends_with_client || has_job_script || !seems_daemon
    } else {
        (ends_with_client && !is_named && service.ports.is_empty()) || (has_job_script && is_alone && !seems_daemon)
    };
    if is_job {
        because(Kind::Job, "treated as a one-time job, which must exit with 0")
    } else {
        kind_of_daemon(service)
    }
}

fn kind_of_daemon(service: &Service) -> Kind {
    let is_proxy = has_word(service.product(), PROXIES) || has_word(&service.name, PROXIES);
    if is_proxy { Kind::Helper } else { Kind::Daemon }
}

/// Whether its name ends like that of a test or a client, and nothing waits for it.
pub(super) fn is_test(project: &Project, service: &Service) -> bool {
    let words = words_of(&service.name);
    let has_name = words.last().is_some_and(|word| is_in(word, TESTS) || is_in(word, "client cli runner"));
    has_name && project.services.len() > 1 && dependents(project, service).next().is_none()
}

/// Removes the single dashboards and monitors that the system does not use, and the jobs that only set those up.
fn remove_observers(project: &mut Project, remarks: &mut Remarks) {
    project.services.retain(|service| service.kind != Kind::Nothing);
    let looks_on = |service: &Service| {
        let is_twin = |other: &&Service| stem(&other.name) == stem(&service.name);
        let is_alone = project.services.iter().filter(is_twin).map(|twin| twin.replicas.min(2)).sum::<usize>() == 1;
        let has_name = has_word(service.product(), OBSERVERS) || has_word(&service.name, OBSERVERS);
        let is_monitor = is_alone || has_word(service.product(), "exporter");
        service.label.is_none() && !matches!(service.kind, Kind::Test | Kind::Workload) && has_name && is_monitor
    };
    let (observers, others): (Vec<&Service>, Vec<&Service>) =
        project.services.iter().partition(|service| looks_on(service));
    let is_used = |observer: &Service| {
        let works_on_system =
            others.iter().any(|other| observer.uses(other)) && !observers.iter().any(|other| observer.uses(other));
        others.iter().any(|other| other.uses(observer)) || works_on_system && has_own_work(observer)
    };
    let has_system = others.iter().any(|other| other.kind == Kind::Daemon);
    let uses = Vec::from_iter(observers.iter().filter(|_| has_system).map(|of| (of.name.clone(), is_used(of))));
    for (name, is_used) in uses {
        if is_used {
            project
                .services
                .iter_mut()
                .filter(|of| of.name == name && of.kind.is_node())
                .for_each(|of| of.kind = Kind::Helper);
        } else {
            let text = format!(
                "left out, because it looks like a dashboard or a monitor. To make it a node, add the \
                 label {LABEL}=daemon"
            );
            remarks.replace(Level::Guessed, &name, text);
            project.services.retain(|service| service.name != name);
        }
    }
}

/// Whether it runs a client or a script of the project. Those may set the system up, whatever the service is called.
fn has_own_work(service: &Service) -> bool {
    let is_client = |program: &String| {
        is_in(program, CLIENTS) && !is_in(program, "chown chmod mkdir cp touch") || has_word(program, JOBS)
    };
    let is_script =
        |word: &str| word.ends_with(".sh") && service.mounts.iter().any(|mount| word.starts_with(&mount.target));
    service.kind == Kind::Job
        || waits_for_ever(service)
        || programs(service).iter().any(is_client)
        || service.words().flat_map(|word| word.split([' ', ';', '\n'])).any(is_script)
}

/// What the other services wait for in this one.
fn dependents<'a>(project: &'a Project, service: &'a Service) -> impl Iterator<Item = Condition> {
    project.services.iter().filter_map(|other| other.needs.get(&service.name).copied())
}

fn is_server(program: &str) -> bool {
    is_in(program, SERVERS) || (has_word(program, "server sentinel") && !has_word(program, JOBS))
}

/// Whether its command begins with an option for the image's entrypoint.
fn has_options(service: &Service) -> bool {
    service.words().next().is_some_and(|word| word.starts_with('-'))
}

pub(super) fn waits_for_ever(service: &Service) -> bool {
    let statements = statements(service);
    let loops = service.words().any(|word| {
        (word.contains("while true") || word.contains("while :")) && !word.contains("break") && !word.contains("exit")
    });
    loops || statements.iter().any(|words| is_wait(words))
}

/// Whether a statement only keeps its container alive.
fn is_wait(words: &[String]) -> bool {
    let is_long = |time: &String| {
        time.starts_with("inf") || time.ends_with(['d', 'h']) || time.parse().is_ok_and(|s: u64| s >= 3600)
    };
    match &*words[0] {
        "tail" => words.iter().any(|word| word.eq_ignore_ascii_case("-f")),
        "sleep" => words.get(1).is_some_and(is_long),
        _ => false,
    }
}

/// The statements of its command, each with its program first. This is no shell: it only has to find the programs.
fn statements(service: &Service) -> Vec<Vec<String>> {
    let mut script = String::new();
    let mut is_script = false;
    for word in service.words() {
        // Only the argument of a shell has statements; another one may be JavaScript or SQL.
        script += &if is_script { unquoted(word) } else { word.replace([';', '\n', '|', '&'], " ") };
        script.push(' ');
        is_script = word.starts_with('-') && !word.starts_with("--") && word.contains('c');
    }
    let statement = |text: &str| {
        let name = |word: &str| word.rsplit('/').next().unwrap_or(word).trim_end_matches(".sh").to_owned();
        let is_prefix = |word: &&str| is_in(&name(word), PREFIXES) || word.starts_with('-') || word.contains('=');
        let mut words = Vec::from_iter(text.split_whitespace().skip_while(is_prefix).map(str::to_owned));
        *words.first_mut()? = name(words.first()?);
        // These have one program for the server and its clients.
        let has_verb = is_in(&words[0], "cockroach consul vault clickhouse") && words.len() > 1;
        Some(words.split_off(usize::from(has_verb))).filter(|words| !words[0].starts_with('#'))
    };
    let begins_with_option = usize::from(has_options(service));
    script.split([';', '\n', '|', '&']).skip(begins_with_option).filter_map(statement).collect()
}

/// A script without what is in quotes or in a here-document, and with continued lines joined.
fn unquoted(script: &str) -> String {
    let script = script.replace("\\\n", " ").replace(">&", ">").replace("&>", ">");
    let (mut plain, mut quote, mut end) = (String::new(), None, None);
    for line in script.lines() {
        if end.is_some() || (quote.is_none() && line.trim_start().starts_with('#')) {
            end.take_if(|end| *end == line.trim());
            continue;
        }
        for c in line.chars().chain(['\n']) {
            match quote {
                Some(open) => quote = Some(open).filter(|open| *open != c),
                None if "'\"".contains(c) => quote = Some(c),
                None => plain.push(c),
            }
        }
        let marker = line.split_once("<<").and_then(|(_, rest)| rest.split_whitespace().next());
        end = marker.map(|word| word.trim_matches(['-', '\'', '"'])).filter(|word| !word.starts_with('<'));
    }
    plain
}
