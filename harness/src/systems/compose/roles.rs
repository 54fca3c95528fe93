//! Groups the daemons of a Compose file into roles, by which a description sets the start order and limits crashes.
//!
//! Services share a role if they run the same software, and their names differ only in a number or in a word like
//! `replica`. A daemon that shares another's network is a sidecar, and runs on the same node.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use super::notes::{Level, Notes};
use super::project::Project;
use super::service::{Condition, Service, ServiceKind, Source};
use super::texts::{Replacements, has_listed_word, is_in_list};
use crate::systems::mentions::mentions;

/// The limits of a description. Tests need one more role.
const ROLES_MAX: usize = 31;
const NODES_MAX: usize = 100;
/// Names that mean something else in a description.
const RESERVED: &str = "first others all peer leader n node";
/// Endings that number a service as digits do, as in `node-a` or `redis-one`.
const COUNTING_SUFFIXES: &str = "a b c d e f one two three four five six seven first second third";
/// Words for the first node of a replicated system, and for the others.
const LEADERS: &str = "primary master leader seed";
const FOLLOWERS: &str = "secondary replica slave standby follower arbiter";
/// The subnet in which temblor puts all nodes.
const SUBNET: &str = "10.77.0.0/16";

/// The nodes of one kind.
#[derive(Debug)]
pub(super) struct Role<'a> {
    /// The name of the role, and of its first process.
    pub name: String,
    pub nodes: Vec<Node<'a>>,
    /// The indices of the roles that start before this one.
    pub after: BTreeSet<usize>,
    /// The roles in `after` that must also be ready and set up before this one starts.
    pub awaited: BTreeSet<usize>,
    /// Whether the nodes start one after another.
    pub starts_in_turn: bool,
}

/// One replica of a service, with the sidecars that use its network.
#[derive(Debug)]
pub(super) struct Node<'a> {
    pub service: &'a Service,
    pub sidecars: Vec<&'a Service>,
    /// The node's host name, followed by its aliases. Never empty.
    pub hosts: Vec<String>,
}

impl<'a> Role<'a> {
    pub(crate) fn services(&self) -> impl Iterator<Item = &'a Service> {
        self.nodes.iter().flat_map(Node::services)
    }

    pub(super) fn has(&self, name: &str) -> bool {
        self.services().any(|service| service.name == name)
    }

    /// How many of the role's nodes may crash. Helpers, such as load balancers, are not under test and never do.
    pub(crate) fn faulty(&self) -> &'static str {
        match self.nodes.len() {
            _ if self.services().all(|service| service.kind == ServiceKind::Helper) => "none",
            1 => "all",
            2 => "all-but-one",
            _ => "minority",
        }
    }
}

impl<'a> Node<'a> {
    pub(crate) fn services(&self) -> impl Iterator<Item = &'a Service> {
        [self.service].into_iter().chain(self.sidecars.iter().copied())
    }

    /// A host name that no other node has, if there is one.
    pub(crate) fn unique_host(&self, roles: &[Role]) -> &String {
        let count =
            |host: &String| roles.iter().flat_map(|role| &role.nodes).filter(|node| node.hosts.contains(host)).count();
        self.hosts.iter().find(|host| count(host) == 1 && !is_in_list(host, RESERVED)).unwrap_or(&self.hosts[0])
    }
}

/// Groups the daemons into named roles. Their `after` and `awaited` stay empty, for a later step to fill.
pub(super) fn group_daemons<'a>(project: &'a Project, notes: &mut Notes) -> Result<Vec<Role<'a>>, String> {
    let nodes = create_nodes(project, notes);
    let all_hosts = Vec::from_iter(nodes.iter().flat_map(|node| node.hosts.clone()));

    let mut roles: Vec<Role> = Vec::new();
    for (base_name, nodes) in group_nodes(nodes) {
        if nodes.len() > NODES_MAX {
            return Err(format!("services.{}: a role can have at most {NODES_MAX} nodes", nodes[0].service.name));
        }
        let mut role = Role {
            name: String::new(),
            nodes,
            after: BTreeSet::new(),
            awaited: BTreeSet::new(),
            starts_in_turn: false,
        };
        order_nodes(&mut role, notes);
        role.name = unused_role_name(&base_name, &role, &roles, &all_hosts);
        roles.push(role);
    }

    if roles.len() > ROLES_MAX {
        return Err(format!("its services need {} roles, but the limit is {ROLES_MAX}", roles.len()));
    }
    Ok(roles)
}

/// Creates a node for each replica of each daemon that is not a sidecar.
fn create_nodes<'a>(project: &'a Project, notes: &mut Notes) -> Vec<Node<'a>> {
    let daemons = project.services.iter().filter(|service| service.kind.is_node());
    let mut nodes = Vec::new();
    for service in daemons.clone().filter(|service| network_owner(project, service).name == service.name) {
        let name = &service.name;
        let sidecars = Vec::from_iter(
            daemons.clone().filter(|other| other.name != *name && network_owner(project, other).name == *name),
        );
        for sidecar in &sidecars {
            let text =
                format!("runs as an extra process on the same node as {name}, so partitions can't separate the two");
            notes.add(Level::Guessed, &sidecar.name, text);
        }

        // One node over the limit is enough for the caller to reject the role.
        for number in 1..=service.replicas.min(NODES_MAX + 1) {
            let mut node = Node { service, sidecars: sidecars.clone(), hosts: Vec::new() };
            node.hosts = host_names(project, &node, number, notes);
            nodes.push(node);
        }
    }
    nodes
}

/// Maps the file's fixed subnets to temblor's own, and its fixed addresses to placeholders like `{pg1.address}`.
pub(super) fn addresses(project: &Project, roles: &[Role], notes: &mut Notes) -> Replacements {
    let mut replacements = Vec::from_iter(project.subnets.iter().map(|subnet| (subnet.clone(), SUBNET.to_owned())));
    for node in roles.iter().flat_map(|role| &role.nodes) {
        for address in &node.service.addresses {
            replacements.push((address.clone(), format!("{{{}.address}}", node.unique_host(roles))));
            notes.add(Level::Dropped, &node.service.name, "ipv4_address (replaced with {HOST.address})");
        }
    }
    replacements.retain(|(old, _)| !old.is_empty());
    Replacements(replacements)
}

/// A name without its last number: `pg` of `pg-0`, `shard1` of `shard1-b`.
pub(super) fn without_number(name: &str) -> String {
    let is_digit = |c: char| c.is_ascii_digit();
    if let Some((head, _)) = name.rsplit_once(['-', '_', '.']).filter(|(_, last)| is_in_list(last, COUNTING_SUFFIXES)) {
        return slug(head);
    }
    match name.rfind(is_digit) {
        // One letter after the last digit is the counter: `shard1b` becomes `shard1`.
        Some(at) if at + 2 == name.len() && is_in_list(&name[at + 1..], COUNTING_SUFFIXES) => slug(&name[..=at]),
        Some(at) => slug(&format!("{}{}", name[..at].trim_end_matches(is_digit), &name[at + 1..])),
        None => slug(name),
    }
}

/// A name of lower-case letters, digits and single hyphens, which begins with a letter or is empty.
pub(super) fn slug(name: &str) -> String {
    let parts = Vec::from_iter(name.split(|c: char| !c.is_ascii_alphanumeric()).filter(|part| !part.is_empty()));
    let name = parts.join("-").to_ascii_lowercase();
    let name = name.trim_start_matches(|c: char| !c.is_ascii_alphabetic());
    name[..name.len().min(32)].trim_end_matches('-').to_owned()
}

/// The daemon whose network a service uses; else the service itself.
pub(super) fn network_owner<'a>(project: &'a Project, service: &'a Service) -> &'a Service {
    let mut current = service;
    for _ in 0..project.services.len() {
        match current.shares_network_of.as_ref().and_then(|name| project.service(name)) {
            Some(next) if next.kind.is_node() => current = next,
            _ => return current,
        }
    }
    // A chain that is longer than the list of services is a cycle.
    service
}

/// Nodes with equal keys form a role.
#[derive(Clone, PartialEq)]
struct GroupKey {
    name: String,
    software: String,
}

/// The nodes of each role, with the name that they share.
fn group_nodes(nodes: Vec<Node>) -> Vec<(String, Vec<Node>)> {
    // A narrow key ignores the last number of a name, which keeps `shard1-a` and `shard2-a` apart. A wide key ignores
    // all digits.
    let mut narrow_keys = Vec::new();
    let mut wide_keys = Vec::new();
    for node in &nodes {
        let without_digits = node.service.name.replace(|c: char| c.is_ascii_digit(), "");
        narrow_keys.push(GroupKey {
            name: without_leader_words(&without_number(&node.service.name)),
            software: software_fingerprint(node),
        });
        wide_keys.push(GroupKey {
            name: without_leader_words(&slug(&without_digits)),
            software: software_fingerprint(node),
        });
    }

    // Each node uses the narrowest key that it shares with another. A node that shares neither keeps its full name.
    let is_shared = |keys: &[GroupKey], index: usize| keys.iter().filter(|key| **key == keys[index]).count() > 1;
    let mut groups: Vec<(GroupKey, Vec<Node>)> = Vec::new();
    for (index, node) in nodes.into_iter().enumerate() {
        let key = if is_shared(&narrow_keys, index) {
            narrow_keys[index].clone()
        } else if is_shared(&wide_keys, index) {
            wide_keys[index].clone()
        } else {
            GroupKey { name: slug(&node.service.name), software: narrow_keys[index].software.clone() }
        };
        match groups.iter_mut().find(|(other, _)| *other == key) {
            Some((_, group)) => group.push(node),
            None => groups.push((key, vec![node])),
        }
    }
    groups.into_iter().map(|(key, nodes)| (key.name, nodes)).collect()
}

/// A slug without the words that tell a primary from its replicas.
fn without_leader_words(name: &str) -> String {
    Vec::from_iter(name.split('-').filter(|word| !is_in_list(word, LEADERS) && !is_in_list(word, FOLLOWERS))).join("-")
}

/// A fingerprint of what the nodes of a role must have in common. A description can vary only the first process from
/// node to node, so the sidecars must be identical.
fn software_fingerprint(node: &Node) -> String {
    let service = node.service;
    // Compose names a built image after its service, so that name is no evidence of different software.
    let origin = if service.build.is_some() && service.image.ends_with(&service.name) {
        "built".to_owned()
    } else {
        service.image_name().replace(|c: char| c.is_ascii_digit(), "")
    };
    let sidecars = String::from_iter(node.sidecars.iter().copied().map(sidecar_fingerprint));
    format!("{origin} {:?} {sidecars}", service.stop_signal)
}

/// The settings of a sidecar, without the names of its volumes, since each node has its own.
fn sidecar_fingerprint(sidecar: &Service) -> String {
    let Service { image, entrypoint, command, environment, user, folder, restart, tmpfs, has_init, .. } = sidecar;
    let mounts = Vec::from_iter(sidecar.mounts.iter().map(|mount| match &mount.source {
        Source::Volume(_) => (&mount.target, None),
        source => (&mount.target, Some(source)),
    }));
    format!("{:?}", (image, entrypoint, command, environment, user, folder, restart, tmpfs, has_init, mounts))
}

/// The names by which Docker's DNS would know the container with this number.
fn host_names(project: &Project, node: &Node, number: usize, notes: &mut Notes) -> Vec<String> {
    let service = node.service;
    let numbered = ["-", "_"].map(|mark| format!("{}{mark}{}{mark}{number}", project.name, service.name));

    // The numbered and qualified names that Docker generates are kept only if some service mentions them.
    let mut qualified = Vec::new();
    for name in service.names().chain(&numbered) {
        qualified.extend(project.networks.iter().map(|network| format!("{name}.{network}")));
    }
    let mentioned = numbered
        .iter()
        .chain(&qualified)
        .filter(|name| project.services.iter().flat_map(Service::texts).any(|text| mentions(text, name)));

    let replica_name = if service.replicas > 1 { Some(&numbered[0]) } else { None };
    let names = service.hostname.iter().chain(replica_name).chain(node.services().flat_map(Service::names));
    let mut hosts = Vec::new();
    for name in names.chain(mentioned) {
        if !is_valid_host_name(name) {
            notes.add(Level::Dropped, &service.name, format!("the name \"{name}\" (it can't be a node's host name)"));
        } else if !hosts.contains(name) {
            hosts.push(name.clone());
        }
    }
    if hosts.is_empty() {
        hosts.push(format!("{}-host-{number}", slug(&format!("a-{}", service.name))));
    }
    hosts
}

fn is_valid_host_name(name: &str) -> bool {
    let is_plain = name.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c));
    let is_reserved = name == "localhost" || name.parse::<Ipv4Addr>().is_ok();
    is_plain && name.starts_with(|c: char| c.is_ascii_alphanumeric()) && name.len() <= 63 && !is_reserved
}

/// Whether `service` must not start until `other`, in the same role, is ready.
fn must_wait_for(service: &Service, other: &Service) -> bool {
    match service.depends_on.get(&other.name) {
        Some(Condition::Healthy | Condition::Completed) => true,
        // A replica waits for its primary, unless that has a health check: the check may need the replicas, and
        // Compose does not wait for it here.
        Some(Condition::Started) => has_listed_word(&other.name, LEADERS) && other.health.is_none(),
        None => false,
    }
}

/// Puts a role's primary first. If one node must wait for another, all start in turn, in dependency order.
fn order_nodes(role: &mut Role, notes: &mut Notes) {
    role.nodes.sort_by_key(|node| !has_listed_word(&node.service.name, LEADERS));
    let services = Vec::from_iter(role.nodes.iter().map(|node| node.service));
    if services.iter().any(|service| without_number(&service.name) != without_number(&services[0].name)) {
        let text = format!("in the same role as {}", services[0].name);
        for service in &services[1..] {
            notes.add(Level::Guessed, &service.name, &text);
        }
    }

    role.starts_in_turn = services.iter().any(|service| services.iter().any(|other| must_wait_for(service, other)));
    if !role.starts_in_turn {
        for service in &services {
            if services.iter().any(|other| service.depends_on.contains_key(&other.name)) {
                notes.add(Level::Dropped, &service.name, "depends_on within its role (these nodes start together)");
            }
        }
        return;
    }

    // Sort topologically. If only cycles are left, the first waiting node goes next.
    let mut waiting = std::mem::take(&mut role.nodes);
    while !waiting.is_empty() {
        let has_no_waiting_dependency =
            |node: &Node| waiting.iter().all(|other| !node.service.depends_on.contains_key(&other.service.name));
        role.nodes.push(waiting.remove(waiting.iter().position(has_no_waiting_dependency).unwrap_or(0)));
    }
}

/// Chooses an unused name for a role, as close to `wanted` as possible.
fn unused_role_name(wanted: &str, role: &Role, others: &[Role], all_hosts: &[String]) -> String {
    let is_unusable = wanted.is_empty() || is_in_list(wanted, RESERVED);
    let base = if is_unusable { "server" } else { wanted };
    let names =
        [base.to_owned(), format!("{base}-node")].into_iter().chain((2..).map(|count| format!("{base}-{count}-node")));
    let mut unused = names.filter(|name| !is_in_list(name, RESERVED) && others.iter().all(|other| other.name != *name));
    unused.find(|name| are_node_names_free(name, role, all_hosts)).expect("there are more names than hosts")
}

/// Whether none of NAME1, NAME2 and so on, as temblor would call the role's nodes, is the host name of another node.
fn are_node_names_free(name: &str, role: &Role, all_hosts: &[String]) -> bool {
    let separator = if name.ends_with(|c: char| c.is_ascii_digit()) { "-" } else { "" };
    role.nodes.iter().zip(1..).all(|(node, number)| {
        let node_name = format!("{name}{separator}{number}");
        let uses = all_hosts.iter().filter(|host| host.eq_ignore_ascii_case(&node_name)).count();
        let own_uses = usize::from(node.hosts.contains(&node_name));
        uses == own_uses
    })
}
