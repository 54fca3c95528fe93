//! Groups the *daemons* (long-running services) of a Compose file into *roles*, the groups of like nodes by which a
//! *description* (temblor's TOML file for a system) sets the start order and limits crashes.
//!
//! Services share a role if they run the same software, and their names differ only in a number or in a word like
//! `replica`. A *sidecar* is a daemon that shares another's network, and so runs on the same node. *Remarks* list for
//! the user what was guessed or dropped.
//!
//! `grouped` is the entry point. A service's `needs` are its `depends_on`, and its `product()` is its image's name
//! without registry and tag. `is_in` and `has_word` look up a word, or any word of a name, in a list that is separated
//! by spaces. `sort_cold_by_key` sorts like `sort_by_key`.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use super::kinds::Kind;
use super::mounts::Source;
use super::project::{Condition, Project, Service};
use super::remarks::{Level, Remarks};
use super::texts::{Replacements, has_word, is_in, mentions};
use crate::host::sort::SortCold;

/// The limits of a description. Tests need one more role.
const ROLES_MAX: usize = 31;
const NODES_MAX: usize = 100;
/// Names that mean something else in a description.
const RESERVED: &str = "first others all peer leader n node";
/// Endings that count like numbers.
const COUNTERS: &str = "a b c d e f one two three four five six seven first second third";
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
    /// The positions of the roles that start before it.
    pub after: BTreeSet<usize>,
    /// The roles in `after` that must also be ready and set up before this one starts.
    pub awaited: BTreeSet<usize>,
    /// Whether the nodes start one after another.
    pub starts_in_turn: bool,
}

/// One container of a service, with those that use its network.
#[derive(Debug)]
pub(super) struct Node<'a> {
    pub service: &'a Service,
    pub sidecars: Vec<&'a Service>,
    /// The node's host name, followed by its aliases. Never empty.
    pub hosts: Vec<String>,
}

impl<'a> Role<'a> {
    pub fn services(&self) -> impl Iterator<Item = &'a Service> {
        self.nodes.iter().flat_map(Node::services)
    }

    pub fn has(&self, name: &str) -> bool {
        self.services().any(|service| service.name == name)
    }

    /// How many of the role's nodes may crash. Helpers, such as load balancers, are not under test and never do.
    pub fn faulty(&self) -> &'static str {
        match self.nodes.len() {
            _ if self.services().all(|service| service.kind == Kind::Helper) => "none",
            1 => "all",
            2 => "all-but-one",
            _ => "minority",
        }
    }
}

impl<'a> Node<'a> {
    pub fn services(&self) -> impl Iterator<Item = &'a Service> {
        [self.service].into_iter().chain(self.sidecars.iter().copied())
    }

    /// A host name that no other node has, if there is one.
    pub fn own_host(&self, roles: &[Role]) -> &String {
        let count =
            |host: &String| roles.iter().flat_map(|role| &role.nodes).filter(|node| node.hosts.contains(host)).count();
        self.hosts.iter().find(|host| count(host) == 1 && !is_in(host, RESERVED)).unwrap_or(&self.hosts[0])
    }
}

/// Groups the daemons into named roles. Their `after` and `awaited` stay empty, for a later step to fill.
pub(super) fn grouped<'a>(project: &'a Project, remarks: &mut Remarks) -> Result<Vec<Role<'a>>, String> {
    let nodes = create_nodes(project, remarks);
    let all_hosts = Vec::from_iter(nodes.iter().flat_map(|node| node.hosts.clone()));

    let mut roles: Vec<Role> = Vec::new();
    for (stem, nodes) in groups(nodes) {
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
        order_nodes(&mut role, remarks);
        role.name = free_name(&stem, &role, &roles, &all_hosts);
        roles.push(role);
    }

    if roles.len() > ROLES_MAX {
        return Err(format!("its services need {} roles, but the limit is {ROLES_MAX}", roles.len()));
    }
    Ok(roles)
}

/// Creates a node for each replica of each daemon that is not a sidecar.
fn create_nodes<'a>(project: &'a Project, remarks: &mut Remarks) -> Vec<Node<'a>> {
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
            remarks.add(Level::Guessed, &sidecar.name, text);
        }

        // One node over the limit is enough for the caller to reject the role.
        for number in 1..=service.replicas.min(NODES_MAX + 1) {
            let mut node = Node { service, sidecars: sidecars.clone(), hosts: Vec::new() };
            node.hosts = hosts(project, &node, number, remarks);
            nodes.push(node);
        }
    }
    nodes
}

/// Maps the file's fixed subnets to temblor's own, and its fixed addresses to placeholders like `{pg1.address}`.
pub(super) fn addresses(project: &Project, roles: &[Role], remarks: &mut Remarks) -> Replacements {
    let mut replacements = Vec::from_iter(project.subnets.iter().map(|subnet| (subnet.clone(), SUBNET.to_owned())));
    for node in roles.iter().flat_map(|role| &role.nodes) {
        for address in &node.service.addresses {
            replacements.push((address.clone(), format!("{{{}.address}}", node.own_host(roles))));
            remarks.add(Level::Dropped, &node.service.name, "ipv4_address (replaced with {HOST.address})");
        }
    }
    replacements.retain(|(old, _)| !old.is_empty());
    Replacements(replacements)
}

/// A name without its last number: `pg` of `pg-0`, `shard1` of `shard1-b`.
pub(super) fn stem(name: &str) -> String {
    let is_digit = |c: char| c.is_ascii_digit();
    if let Some((head, _)) = name.rsplit_once(['-', '_', '.']).filter(|(_, last)| is_in(last, COUNTERS)) {
        return plain(head);
    }
    match name.rfind(is_digit) {
        // One letter after the last digit is the counter: `shard1b` becomes `shard1`.
        Some(at) if at + 2 == name.len() && is_in(&name[at + 1..], COUNTERS) => plain(&name[..=at]),
        Some(at) => plain(&format!("{}{}", name[..at].trim_end_matches(is_digit), &name[at + 1..])),
        None => plain(name),
    }
}

/// A name of lower-case letters, digits and single hyphens, which begins with a letter or is empty.
pub(super) fn plain(name: &str) -> String {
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
fn groups(nodes: Vec<Node>) -> Vec<(String, Vec<Node>)> {
    // A narrow key ignores the last number of a name, which keeps `shard1-a` and `shard2-a` apart. A wide key ignores
    // all digits.
    let mut narrow = Vec::new();
    let mut wide = Vec::new();
    for node in &nodes {
        let without_digits = node.service.name.replace(|c: char| c.is_ascii_digit(), "");
        narrow.push(GroupKey { name: family(&stem(&node.service.name)), software: software(node) });
        wide.push(GroupKey { name: family(&plain(&without_digits)), software: software(node) });
    }

    // Each node uses the narrowest key that it shares with another. A node that shares neither keeps its full name.
    let is_shared = |keys: &[GroupKey], index: usize| keys.iter().filter(|key| **key == keys[index]).count() > 1;
    let mut groups: Vec<(GroupKey, Vec<Node>)> = Vec::new();
    for (index, node) in nodes.into_iter().enumerate() {
        let key = if is_shared(&narrow, index) {
            narrow[index].clone()
        } else if is_shared(&wide, index) {
            wide[index].clone()
        } else {
            GroupKey { name: plain(&node.service.name), software: narrow[index].software.clone() }
        };
        match groups.iter_mut().find(|(other, _)| *other == key) {
            Some((_, group)) => group.push(node),
            None => groups.push((key, vec![node])),
        }
    }
    groups.into_iter().map(|(key, nodes)| (key.name, nodes)).collect()
}

/// A plain name without the words that tell a primary from its replicas.
fn family(name: &str) -> String {
    Vec::from_iter(name.split('-').filter(|word| !is_in(word, LEADERS) && !is_in(word, FOLLOWERS))).join("-")
}

/// A fingerprint of what the nodes of a role must have in common. A description can vary only the first process from
/// node to node, so the sidecars must be identical.
fn software(node: &Node) -> String {
    let service = node.service;
    // Compose names a built image after its service, so that name is no evidence of different software.
    let origin = if service.build.is_some() && service.image.ends_with(&service.name) {
        "built".to_owned()
    } else {
        service.product().replace(|c: char| c.is_ascii_digit(), "")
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
fn hosts(project: &Project, node: &Node, number: usize, remarks: &mut Remarks) -> Vec<String> {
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
            remarks.add(Level::Dropped, &service.name, format!("the name \"{name}\" (it can't be a node's host name)"));
        } else if !hosts.contains(name) {
            hosts.push(name.clone());
        }
    }
    if hosts.is_empty() {
        hosts.push(format!("{}-host-{number}", plain(&format!("a-{}", service.name))));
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
    match service.needs.get(&other.name) {
        Some(Condition::Healthy | Condition::Completed) => true,
        // A replica waits for its primary, unless that has a health check: the check may need the replicas, and
        // Compose does not wait for it here.
        Some(Condition::Started) => has_word(&other.name, LEADERS) && other.health.is_none(),
        None => false,
    }
}

/// Puts a role's primary first. If one node must wait for another, all start in turn, in dependency order.
fn order_nodes(role: &mut Role, remarks: &mut Remarks) {
    role.nodes.sort_cold_by_key(|node| !has_word(&node.service.name, LEADERS));
    let services = Vec::from_iter(role.nodes.iter().map(|node| node.service));
    if services.iter().any(|service| stem(&service.name) != stem(&services[0].name)) {
        let text = format!("in the same role as {}", services[0].name);
        for service in &services[1..] {
            remarks.add(Level::Guessed, &service.name, &text);
        }
    }

    role.starts_in_turn = services.iter().any(|service| services.iter().any(|other| must_wait_for(service, other)));
    if !role.starts_in_turn {
        for service in &services {
            if services.iter().any(|other| service.needs.contains_key(&other.name)) {
                remarks.add(Level::Dropped, &service.name, "depends_on within its role (these nodes start together)");
            }
        }
        return;
    }

    // Sort topologically. If only cycles are left, the first waiting node goes next.
    let mut waiting = std::mem::take(&mut role.nodes);
    while !waiting.is_empty() {
        let is_free = |node: &Node| waiting.iter().all(|other| !node.service.needs.contains_key(&other.service.name));
        role.nodes.push(waiting.remove(waiting.iter().position(is_free).unwrap_or(0)));
    }
}

/// Chooses an unused name for a role, as close to `stem` as possible.
fn free_name(stem: &str, role: &Role, others: &[Role], all_hosts: &[String]) -> String {
    let is_vague = stem.is_empty() || is_in(stem, RESERVED);
    let base = if is_vague { "server" } else { stem };
    let names =
        [base.to_owned(), format!("{base}-node")].into_iter().chain((2..).map(|count| format!("{base}-{count}-node")));
    let mut unused = names.filter(|name| !is_in(name, RESERVED) && others.iter().all(|other| other.name != *name));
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
