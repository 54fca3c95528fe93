//! Groups daemons into roles: services that run the same software, and whose names differ only in a number or in a word like `replica`.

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
/// The addresses of all machines.
const SUBNET: &str = "10.77.0.0/16";

/// The nodes of one kind.
#[derive(Debug)]
pub(super) struct Role<'a> {
    /// Also the name of its first process.
    pub name: String,
    pub nodes: Vec<Node<'a>>,
    /// The positions of the roles that start before it.
    pub after: BTreeSet<usize>,
    /// Those among them that have to be ready and set up by then.
    pub awaited: BTreeSet<usize>,
    pub is_in_turn: bool,
}

/// One container of a service, with those that use its network.
#[derive(Debug)]
pub(super) struct Node<'a> {
    pub service: &'a Service,
    pub sidecars: Vec<&'a Service>,
    /// Its host name first. There is at least one.
    pub hosts: Vec<String>,
}

impl<'a> Role<'a> {
    pub fn services(&self) -> impl Iterator<Item = &'a Service> {
        self.nodes.iter().flat_map(Node::services)
    }

    pub fn has(&self, name: &str) -> bool {
        self.services().any(|service| service.name == name)
    }

    /// How many of its nodes may crash.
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
            |host: &String| roles.iter().flat_map(|role| &role.nodes).filter(|of| of.hosts.contains(host)).count();
        self.hosts.iter().find(|host| count(host) == 1 && !is_in(host, RESERVED)).unwrap_or(&self.hosts[0])
    }
}

/// The roles of the daemons, without `after`.
pub(super) fn grouped<'a>(project: &'a Project, remarks: &mut Remarks) -> Result<Vec<Role<'a>>, String> {
    let daemons = || project.services.iter().filter(|service| service.kind.is_node());
    let mut nodes = Vec::new();
    for service in daemons().filter(|service| owner(project, service).name == service.name) {
        let is_sidecar = |other: &&Service| other.name != service.name && owner(project, other).name == service.name;
        let sidecars = Vec::from_iter(daemons().filter(is_sidecar));
        for sidecar in &sidecars {
            let text = format!(
                "runs as an extra process on the same node as {}, so partitions can't separate the two",
                service.name
            );
            remarks.add(Level::Guessed, &sidecar.name, text);
        }
        for number in 1..=service.replicas.min(NODES_MAX + 1) {
            let mut node = Node { service, sidecars: sidecars.clone(), hosts: Vec::new() };
            node.hosts = hosts(project, &node, number, remarks);
            nodes.push(node);
        }
    }
    let all_hosts = Vec::from_iter(nodes.iter().flat_map(|node| node.hosts.clone()));
    let mut roles: Vec<Role> = Vec::new();
    for (stem, nodes) in groups(nodes) {
        if nodes.len() > NODES_MAX {
            return Err(format!("services.{}: a role can have at most {NODES_MAX} nodes", nodes[0].service.name));
        }
        let mut role =
            Role { name: String::new(), nodes, after: BTreeSet::new(), awaited: BTreeSet::new(), is_in_turn: false };
        order_nodes(&mut role, remarks);
        role.name = free_name(&stem, &role, &roles, &all_hosts);
        roles.push(role);
    }
    if roles.len() > ROLES_MAX {
        return Err(format!("its services need {} roles, but the limit is {ROLES_MAX}", roles.len()));
    }
    Ok(roles)
}

/// The words that take the place of fixed addresses.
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
pub(super) fn owner<'a>(project: &'a Project, service: &'a Service) -> &'a Service {
    let next = |of: &&'a Service| project.service(of.beside.as_ref()?).filter(|other| other.kind.is_node());
    let chain = Vec::from_iter(std::iter::successors(Some(service), next).take(project.services.len() + 1));
    // A longer chain is a circle.
    chain.last().copied().filter(|_| chain.len() <= project.services.len()).unwrap_or(service)
}

/// The nodes of each role, with the name that they share.
fn groups(nodes: Vec<Node>) -> Vec<(String, Vec<Node>)> {
    let keys = |name_of: &dyn Fn(&str) -> String| {
        Vec::from_iter(nodes.iter().map(|node| (name_of(&node.service.name), software(node))))
    };
    let near = keys(&|name| family(&stem(name)));
    let far = keys(&|name| family(&plain(&name.replace(|c: char| c.is_ascii_digit(), ""))));
    let count = |keys: &[(String, String)], at: usize| keys.iter().filter(|other| **other == keys[at]).count();
    let mut groups: Vec<((String, String), Vec<Node>)> = Vec::new();
    for (at, node) in nodes.into_iter().enumerate() {
        let key = match (count(&near, at), count(&far, at)) {
            (1, 1) => (plain(&node.service.name), near[at].1.clone()),
            (1, _) => far[at].clone(),
            _ => near[at].clone(),
        };
        match groups.iter_mut().find(|(other, _)| *other == key) {
            Some((_, group)) => group.push(node),
            None => groups.push((key, vec![node])),
        }
    }
    groups.into_iter().map(|((stem, _), nodes)| (stem, nodes)).collect()
}

/// A plain name without the words that tell a primary from its replicas.
fn family(name: &str) -> String {
    Vec::from_iter(name.split('-').filter(|word| !is_in(word, LEADERS) && !is_in(word, FOLLOWERS))).join("-")
}

/// What the nodes of a role must have in common. Only its first process can differ from node to node.
fn software(node: &Node) -> String {
    let origin = |of: &Service| {
        if of.build.is_some() && of.image.ends_with(&of.name) {
            "built".to_owned()
        } else {
            of.product().replace(|c: char| c.is_ascii_digit(), "")
        }
    };
    let sidecars = node.sidecars.iter().map(|of| {
        let mounts = of
            .mounts
            .iter()
            .map(|of| (&of.target, Some(&of.source).filter(|source| !matches!(source, Source::Volume(_)))));
        format!(
            "{:?}",
            (
                &of.image,
                &of.entrypoint,
                &of.command,
                &of.environment,
                &of.user,
                &of.folder,
                &of.restart,
                &of.tmpfs,
                of.has_init,
                Vec::from_iter(mounts)
            )
        )
    });
    format!("{} {:?} {}", origin(node.service), node.service.stop_signal, String::from_iter(sidecars))
}

/// The names by which Docker's DNS would know the container with this number.
fn hosts(project: &Project, node: &Node, number: usize, remarks: &mut Remarks) -> Vec<String> {
    let service = node.service;
    let numbered = ["-", "_"].map(|mark| format!("{}{mark}{}{mark}{number}", project.name, service.name));
    let is_used = |name: &&String| project.services.iter().flat_map(Service::texts).any(|text| mentions(text, name));
    let own = (service.replicas > 1).then_some(&numbered[0]);
    let names = service.hostname.iter().chain(own).chain(node.services().flat_map(Service::names));
    let mut hosts = Vec::new();
    let qualified = |name: &String| Vec::from_iter(project.networks.iter().map(|network| format!("{name}.{network}")));
    let qualified = Vec::from_iter(service.names().chain(&numbered).flat_map(qualified));
    for name in names.chain(numbered.iter().chain(&qualified).filter(is_used)) {
        let is_plain = name.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c));
        let is_taken = name == "localhost" || name.parse::<Ipv4Addr>().is_ok();
        if !is_plain || !name.starts_with(|c: char| c.is_ascii_alphanumeric()) || name.len() > 63 || is_taken {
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

/// Puts a primary first. Lets the nodes start in turn if one waits until another is healthy, or a replica waits for its primary.
fn order_nodes(role: &mut Role, remarks: &mut Remarks) {
    role.nodes.sort_cold_by_key(|node| !has_word(&node.service.name, LEADERS));
    let services = Vec::from_iter(role.nodes.iter().map(|node| node.service));
    let needs = |service: &Service| {
        Vec::from_iter(services.iter().filter_map(|other| Some((*other, *service.needs.get(&other.name)?))))
    };
    // A health check of the primary may need the replicas, and Compose does not wait for it here.
    let is_strict = |(other, need): &(&Service, Condition)| {
        *need > Condition::Started || (has_word(&other.name, LEADERS) && other.health.is_none())
    };
    role.is_in_turn = services.iter().any(|service| needs(service).iter().any(is_strict));
    if services.iter().any(|service| stem(&service.name) != stem(&services[0].name)) {
        let text = format!("in the same role as {}", services[0].name);
        services[1..].iter().for_each(|service| remarks.add(Level::Guessed, &service.name, &text));
    }
    if !role.is_in_turn {
        for service in services.iter().filter(|service| !needs(service).is_empty()) {
            remarks.add(Level::Dropped, &service.name, "depends_on within its role (these nodes start together)");
        }
        return;
    }
    let mut waiting = std::mem::take(&mut role.nodes);
    while !waiting.is_empty() {
        let is_free = |node: &Node| waiting.iter().all(|other| !node.service.needs.contains_key(&other.service.name));
        role.nodes.push(waiting.remove(waiting.iter().position(is_free).unwrap_or(0)));
    }
}

/// A name for a role. temblor calls its nodes NAME1, NAME2 and so on, and none of these may be the host name of another node.
fn free_name(stem: &str, role: &Role, others: &[Role], all_hosts: &[String]) -> String {
    let is_free = |name: &String| {
        let mark = if name.ends_with(|c: char| c.is_ascii_digit()) { "-" } else { "" };
        let is_clear = role.nodes.iter().zip(1..).all(|(node, number)| {
            let own = format!("{name}{mark}{number}");
            all_hosts.iter().filter(|host| host.eq_ignore_ascii_case(&own)).count()
                == usize::from(node.hosts.contains(&own))
        });
        !name.is_empty() && !is_in(name, RESERVED) && is_clear && others.iter().all(|other| other.name != *name)
    };
    let is_vague = stem.is_empty() || is_in(stem, RESERVED);
    let base = if is_vague { "server" } else { stem };
    let names =
        [base.to_owned(), format!("{base}-node")].into_iter().chain((2..).map(|count| format!("{base}-{count}-node")));
    names.into_iter().find(is_free).expect("there are more names than hosts")
}
