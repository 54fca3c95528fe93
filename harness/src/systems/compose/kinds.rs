//! Classifies the services of a Compose file as daemons, one-off tasks or the test. A Compose file rarely states this,
//! and if a task is mistaken for a daemon, its exit is reported as a violation.
//!
//! The evidence, from strong to weak: the user's label, a dependency on the service's completion, the programs that it
//! runs, and its name. Each guess is reported to the user in a note.

use std::collections::BTreeSet;

use super::notes::{Level, Notes};
use super::project::Project;
use super::roles::without_number;
use super::scripts::{never_exits, only_idles, programs};
use super::service::{Condition, LABEL, Service, ServiceKind, WORKLOAD};
use super::texts::{has_listed_word, is_in_list, words_of};

/// Words in the names of one-off tasks and their scripts.
const TASK_WORDS: &str = "init initialize initializer initiate initiator initdb setup bootstrap migrate migration \
    migrations migrator seeder create creator createbuckets installer provision provisioner provisioning configure \
    configurator generate generator gen certgen keygen loader import job permissions";
/// Images that do one thing and exit.
const TOOLS: &str = "mc curl flyway liquibase migrate aws-cli";
/// Programs that do one thing and exit.
const CLIENTS: &str = "redis-cli valkey-cli redis-trib mongo mongosh mongoimport mongorestore psql pgbench createdb \
    mysql mysqlsh mariadb cqlsh ysqlsh nodetool etcdctl kafka-topics kafka-configs kafka-acls kafka-storage rpk zkCli \
    curl wget mc aws rabbitmqctl rabbitmqadmin clickhouse-client flyway liquibase migrate openssl keytool cfssl chown \
    chmod mkdir cp touch init sql";
/// Programs and subcommands that run a server.
const SERVERS: &str = "server serve agent start-single-node mongod mongos mysqld mariadbd postgres patroni etcd \
    cassandra sentinel nginx haproxy supervisord zkServer";

/// Words in the images and names of dashboards and monitors.
const OBSERVERS: &str = "grafana prometheus pushgateway alertmanager exporter kibana dashboard dashboards ui gui \
    webui adminer pgadmin phpmyadmin express redisinsight insight commander kafdrop akhq kowl console cadvisor \
    portainer jaeger zipkin cerebro zoonavigator etcdkeeper tabix dozzle promtail watchtower autoheal vision";
const PROXIES: &str = "haproxy nginx traefik envoy caddy lb loadbalancer balancer toxiproxy";
const TESTS: &str = "test tests tester e2e workload bench benchmark loadtest smoke checker";

/// Sets the kind of each service, and removes those that are left out.
pub(super) fn classify_services(project: &mut Project, test: Option<&str>, notes: &mut Notes) -> Result<(), String> {
    remove_inactive(project, test, notes);

    let kinds = project.services.iter().map(|service| classify(project, service, test, notes));
    let kinds = kinds.collect::<Result<Vec<_>, _>>()?;
    for (service, kind) in project.services.iter_mut().zip(kinds) {
        service.kind = kind;
        // Keys in `refused` fail the import later. A test may ask for the host's network, though: it only wants the
        // published ports, which it gets at localhost.
        if matches!(kind, ServiceKind::Test | ServiceKind::AntithesisWorkload) {
            service.refused.retain(|key| key != "network_mode is host");
        }
    }
    project.services.retain(|service| service.kind != ServiceKind::Omitted);
    remove_observers(project, notes);

    // Without any other daemon, the helpers are the system under test.
    if project.services.iter().all(|service| service.kind != ServiceKind::Daemon) {
        for helper in project.services.iter_mut().filter(|service| service.kind == ServiceKind::Helper) {
            helper.kind = ServiceKind::Daemon;
        }
    }
    for helper in project.services.iter().filter(|service| service.kind == ServiceKind::Helper) {
        notes.add(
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

/// Returns the kind of one service. `test` is the service that `--test` names.
fn classify(
    project: &Project,
    service: &Service,
    test: Option<&str>,
    notes: &mut Notes,
) -> Result<ServiceKind, String> {
    let name = &service.name;
    // The `antithesis` module has already marked that service.
    if service.kind == ServiceKind::AntithesisWorkload {
        return Ok(ServiceKind::AntithesisWorkload);
    }
    if test == Some(name) {
        if never_exits(service) {
            return Err(format!(
                "services.{name}: its command never exits, so it can't be the test; give it one that does. If its \
                 image contains Antithesis commands, add the label {LABEL}={WORKLOAD}"
            ));
        }
        return Ok(ServiceKind::Test);
    }

    match service.label.as_deref() {
        Some("daemon") => Ok(ServiceKind::Daemon),
        Some("job") => Ok(ServiceKind::Task),
        Some("nothing") => {
            notes.add(Level::Dropped, name, "the whole service (excluded by its label)");
            Ok(ServiceKind::Omitted)
        }
        Some(WORKLOAD) => Err(format!("services.{name}.labels: only one service can be the {WORKLOAD}")),
        Some(other) => {
            Err(format!("services.{name}.labels: {LABEL} must be daemon, job, {WORKLOAD} or nothing, not {other}"))
        }
        None if awaited_conditions(project, service).any(|condition| condition == Condition::Completed) => {
            Ok(ServiceKind::Task)
        }
        None => Ok(guess_kind(project, service, notes)),
    }
}

/// Removes the services that `docker compose up` would not start, unless the test needs them.
fn remove_inactive(project: &mut Project, test: Option<&str>, notes: &mut Notes) {
    // Collect the test's transitive dependencies. No chain is longer than the number of services.
    let mut needed = BTreeSet::from_iter(test.map(str::to_owned));
    for _ in 0..project.services.len() {
        let more = needed
            .iter()
            .filter_map(|name| project.service(name))
            .flat_map(|service| service.depends_on.keys().cloned());
        needed.extend(Vec::from_iter(more));
    }

    project.services.retain(|service| {
        // `disabled_profiles` lists the service's Compose profiles if none of them is enabled.
        let why = match &service.disabled_profiles {
            _ if test == Some(&service.name) => return true,
            _ if service.replicas == 0 => "it has 0 replicas".to_owned(),
            Some(profiles) if !needed.contains(&service.name) => {
                format!("its profile is off; --env COMPOSE_PROFILES={} turns it on", profiles.join(","))
            }
            _ => return true,
        };
        notes.add(Level::Dropped, &service.name, format!("the whole service ({why})"));
        false
    });
}

/// Guesses the kind of an unlabelled service from its command and its name.
fn guess_kind(project: &Project, service: &Service, notes: &mut Notes) -> ServiceKind {
    let others = || project.services.iter().filter(|other| other.name != service.name);
    // A service must stay up if another one uses its network.
    let hosts_sidecar = others().any(|other| other.shares_network_of.as_ref() == Some(&service.name));
    if hosts_sidecar || programs(service).iter().any(|program| is_server(program)) {
        return kind_of_daemon(service);
    }

    // An idle service runs only shell fillers, such as `echo`, and waits. It is left out, unless it has a health check,
    // or may write to a mount with `echo ... >`.
    let is_client =
        has_listed_word(&service.name, "client cli box toolbox shell") || has_listed_word(service.image_name(), "box");
    let is_idle = match service.command_words().next() {
        Some(_) => only_idles(service),
        None => is_in_list(service.image_name(), "busybox alpine ubuntu debian") || (service.has_terminal && is_client),
    };
    let may_write_mount = !service.mounts.is_empty() && service.command_words().any(|word| word.contains('>'));
    if is_idle && service.health.is_none() && !may_write_mount {
        report_guess(service, "left out, because it runs nothing by itself", notes);
        return ServiceKind::Omitted;
    }

    // A service whose command loops or waits for ever can't be a task, whatever its name.
    let has_task_name = words_of(&service.name)
        .iter()
        .any(|word| is_in_list(word, TASK_WORDS) || word.ends_with("setup") || word.ends_with("init"));
    if never_exits(service) {
        return if has_task_name || is_client { ServiceKind::Helper } else { kind_of_daemon(service) };
    }

    // If another service mentions this one's host name, it probably connects to it.
    let is_mentioned = others().any(|other| other.texts().any(|text| service.is_named_in(text)));
    let seems_daemon = is_mentioned || service.always_restarts || !service.ports.is_empty();
    let is_single_instance =
        service.replicas == 1 && others().all(|other| without_number(&other.name) != without_number(&service.name));
    if is_single_instance && !seems_daemon && !has_task_name && is_test(project, service) {
        report_guess(service, "left out, because it looks like a test or a client; --test SERVICE runs it", notes);
        return ServiceKind::Omitted;
    }

    // The last program of a command decides whether the container exits.
    let last_program = programs(service).pop().unwrap_or_default();
    let ends_with_client = is_idle
        || is_in_list(&last_program, CLIENTS)
        || (service.entrypoint.is_none() && is_in_list(service.image_name(), TOOLS));
    // A script with such a name often prepares a daemon and then becomes it, so that alone is weak evidence.
    let has_task_script = has_listed_word(&last_program, TASK_WORDS);
    // A task's name suffices, unless the service seems a daemon and its command does not suggest a task either. Without
    // such a name, the command must suggest a task, and nothing may seem to connect to the service.
    let is_task = if has_task_name {
        ends_with_client || has_task_script || !seems_daemon
    } else {
        (ends_with_client && !is_mentioned && service.ports.is_empty())
            || (has_task_script && is_single_instance && !seems_daemon)
    };
    if is_task {
        report_guess(service, "treated as a one-time job, which must exit with 0", notes);
        ServiceKind::Task
    } else {
        kind_of_daemon(service)
    }
}

/// Reports why a service is not a node, and how to overrule that.
fn report_guess(service: &Service, text: &str, notes: &mut Notes) {
    notes.add(Level::Guessed, &service.name, format!("{text}. To make it a node, add the label {LABEL}=daemon"));
}

/// The kind of a long-running service. A proxy is only a helper, which never crashes.
fn kind_of_daemon(service: &Service) -> ServiceKind {
    let is_proxy = has_listed_word(service.image_name(), PROXIES) || has_listed_word(&service.name, PROXIES);
    if is_proxy { ServiceKind::Helper } else { ServiceKind::Daemon }
}

/// Whether a service's name ends like that of a test or a client, and nothing waits for it.
pub(super) fn is_test(project: &Project, service: &Service) -> bool {
    let words = words_of(&service.name);
    let has_test_name =
        words.last().is_some_and(|word| is_in_list(word, TESTS) || is_in_list(word, "client cli runner"));
    has_test_name && project.services.len() > 1 && awaited_conditions(project, service).next().is_none()
}

/// Removes the single dashboards and monitors that the system does not use, and the tasks that only set those up.
/// Those that the system needs become helpers.
fn remove_observers(project: &mut Project, notes: &mut Notes) {
    let (observers, others): (Vec<&Service>, Vec<&Service>) =
        project.services.iter().partition(|service| is_observer(project, service));
    // Without any other daemon, the observers are the system under test.
    if others.iter().all(|other| other.kind != ServiceKind::Daemon) {
        return;
    }

    let decisions = observers.iter().map(|observer| (observer.name.clone(), is_needed(observer, &observers, &others)));
    for (name, is_kept) in Vec::from_iter(decisions) {
        if is_kept {
            for service in &mut project.services {
                if service.name == name && service.kind.is_node() {
                    service.kind = ServiceKind::Helper;
                }
            }
        } else {
            let text = format!(
                "left out, because it looks like a dashboard or a monitor. To make it a node, add the \
                 label {LABEL}=daemon"
            );
            // `replace` drops the earlier notes on this service, which no longer apply.
            notes.replace(Level::Guessed, &name, text);
            project.services.retain(|service| service.name != name);
        }
    }
}

/// Whether a service looks like a dashboard or a monitor. Only exporters count if there are several instances.
fn is_observer(project: &Project, service: &Service) -> bool {
    let peers = project.services.iter().filter(|other| without_number(&other.name) == without_number(&service.name));
    // Count the instances. Only "one or more than one" matters, so each count is capped at 2.
    let is_single_instance = peers.map(|peer| peer.replicas.min(2)).sum::<usize>() == 1;
    let has_observer_name =
        has_listed_word(service.image_name(), OBSERVERS) || has_listed_word(&service.name, OBSERVERS);
    let is_monitor = is_single_instance || has_listed_word(service.image_name(), "exporter");
    service.label.is_none()
        && !matches!(service.kind, ServiceKind::Test | ServiceKind::AntithesisWorkload)
        && has_observer_name
        && is_monitor
}

/// Whether the `system` uses an observer, or may be set up by it.
fn is_needed(observer: &Service, observers: &[&Service], system: &[&Service]) -> bool {
    let uses_only_system =
        system.iter().any(|other| observer.uses(other)) && !observers.iter().any(|other| observer.uses(other));
    system.iter().any(|other| other.uses(observer)) || (uses_only_system && may_set_up_system(observer))
}

/// Whether a service is a task, keeps itself alive with a loop or a wait, or runs a client or a mounted script. Such a
/// service is more than a plain dashboard, and may set the system up.
fn may_set_up_system(service: &Service) -> bool {
    let is_client = |program: &String| {
        is_in_list(program, CLIENTS) && !is_in_list(program, "chown chmod mkdir cp touch")
            || has_listed_word(program, TASK_WORDS)
    };
    let is_script =
        |word: &str| word.ends_with(".sh") && service.mounts.iter().any(|mount| word.starts_with(&mount.target));
    service.kind == ServiceKind::Task
        || never_exits(service)
        || programs(service).iter().any(is_client)
        || service.command_words().flat_map(|word| word.split([' ', ';', '\n'])).any(is_script)
}

/// The conditions, such as `service_healthy`, with which other services depend on `service`.
fn awaited_conditions<'a>(project: &'a Project, service: &'a Service) -> impl Iterator<Item = Condition> {
    project.services.iter().filter_map(|other| other.depends_on.get(&service.name).copied())
}

fn is_server(program: &str) -> bool {
    is_in_list(program, SERVERS)
        || (has_listed_word(program, "server sentinel") && !has_listed_word(program, TASK_WORDS))
}
