//! Decides the start order of a system imported from a Compose file, and where each *job* (a service that runs once)
//! runs.
//!
//! The long-running services, or *daemons*, are grouped into *roles* (nodes that run the same software), which are
//! identified by their index. temblor orders whole roles, so a `depends_on` that would make them wait for each other is
//! dropped, with a *remark* to the user. A job that uses a daemon becomes a *set-up step*. One that only fills a volume
//! becomes a *preparation* of each node that mounts the volume.
//!
//! `placed` is the entry point. A service's `needs` is its `depends_on`: a condition for each name. A role's `after`
//! has the roles that start before it, and `awaited` those of them that must also be ready.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use super::kinds::Kind;
use super::mounts::Source;
use super::project::{Condition, Project, Service};
use super::remarks::{Level, Remarks};
use super::roles::{Role, network_owner};
use super::texts::Replacements;

/// A one-time job and where it runs.
#[derive(Debug)]
pub(super) struct Job<'a> {
    pub service: &'a Service,
    pub place: Place,
}

/// Where a job runs. Roles are given by their positions.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Place {
    /// Once, on the first node of a role, after its daemons have started.
    Setup(usize),
    /// Before the first start of each node of these roles.
    Prepare(Vec<usize>),
}

impl Job<'_> {
    /// For each volume that the job and `role` mount at different paths: the job's path and the role's.
    pub fn moves(&self, role: &Role) -> Replacements {
        let mut moves = Vec::new();
        for own in self.service.mounts.iter().filter(|mount| matches!(mount.source, Source::Volume(_))) {
            let mut role_mounts = role.services().flat_map(|service| &service.mounts);
            if let Some(theirs) = role_mounts.find(|mount| mount.source == own.source)
                && theirs.target != own.target
            {
                moves.push((own.target.clone(), theirs.target.clone()));
            }
        }
        Replacements(moves)
    }
}

/// Returns the jobs in dependency order, each with its place, and records in each role which others start before it.
pub(super) fn placed<'a>(project: &'a Project, roles: &mut [Role<'a>], remarks: &mut Remarks) -> Vec<Job<'a>> {
    let mut waiting = Vec::from_iter(project.services.iter().filter(|service| service.kind == Kind::Job));
    order_roles(roles, remarks);

    let mut jobs: Vec<Job> = Vec::new();
    while !waiting.is_empty() {
        // Take a job that depends on no waiting job or, in a cycle, the first one.
        let is_free = |job: &&Service| waiting.iter().all(|other| !job.needs.contains_key(&other.name));
        let service = waiting.remove(waiting.iter().position(is_free).unwrap_or(0));
        let place = place(project, service, roles, &jobs);
        if let Place::Setup(on) = place {
            order_roles_around_step(service, on, &jobs, roles, remarks);
        }
        if service.replicas > 1 {
            remarks.add(Level::Dropped, &service.name, "replicas (a job runs once)");
        }
        jobs.push(Job { service, place });
    }

    for role in roles.iter().filter(|role| jobs.is_empty() && needs_cluster_init(role)) {
        let text = "this kind of cluster must be initialized, but no job does so. Unless something else does, add a \
             [[setup]] step";
        remarks.add(Level::Open, &role.name, text);
    }
    jobs
}

/// Orders the roles for a set-up step that runs on the role `on`. That role starts after the roles of the steps that
/// this one needs, and before the roles that need this step.
fn order_roles_around_step(step: &Service, on: usize, placed: &[Job], roles: &mut [Role], remarks: &mut Remarks) {
    for earlier in placed.iter().filter(|job| step.needs.contains_key(&job.service.name)) {
        if let Place::Setup(earlier_role) = earlier.place
            && earlier_role != on
            && !add_after(roles, on, earlier_role, Condition::Completed)
        {
            let text = format!("depends_on {} (the roles would wait for each other)", earlier.service.name);
            remarks.add(Level::Dropped, &step.name, text);
        }
    }

    for role in roles_with(roles, &|daemon| daemon.needs.contains_key(&step.name)) {
        if !add_after(roles, role, on, Condition::Completed) {
            let text = format!("depends_on {} (that job runs after this role has started)", step.name);
            remarks.add(Level::Dropped, &roles[role].name, text);
        }
    }
}

/// Whether a service depends on another, directly or not.
pub(super) fn waits_for(project: &Project, service: &Service, other: &Service) -> bool {
    let mut seen = BTreeSet::new();
    let mut open = vec![service];
    while let Some(next) = open.pop() {
        open.extend(next.needs.keys().filter(|name| seen.insert(*name)).filter_map(|name| project.service(name)));
    }
    seen.contains(&other.name)
}

/// The daemons that a job works on: those that it uses, unless they wait for it.
pub(super) fn targets<'a>(project: &'a Project, job: &Service) -> Vec<&'a Service> {
    let daemons = project.services.iter().filter(|service| service.kind.is_node());
    let used = daemons.filter(|daemon| job.uses(daemon) || waits_for(project, job, daemon));
    used.filter(|daemon| !waits_for(project, daemon, job)).collect()
}

/// Chooses where a job runs, given the jobs that were placed `earlier`.
fn place(project: &Project, job: &Service, roles: &[Role], earlier: &[Job]) -> Place {
    // A job that shares a daemon's network runs on that daemon's role.
    if let Some(host) = roles.iter().position(|role| role.has(&network_owner(project, job).name)) {
        return Place::Setup(host);
    }

    // A job that needs daemons or other set-up steps runs on the last of their roles to start.
    let targets = targets(project, job);
    let mut used = roles_with(roles, &|daemon| targets.iter().any(|target| target.name == daemon.name));
    for other in earlier.iter().filter(|other| job.needs.contains_key(&other.service.name)) {
        if let Place::Setup(on) = other.place {
            used.push(on);
        }
    }
    if let Some(on) = last_to_start(roles, used.into_iter()) {
        return Place::Setup(on);
    }

    // A job that daemons wait for prepares the roles with which it shares a volume.
    let dependents = roles_with(roles, &|daemon| waits_for(project, daemon, job));
    let sharers = roles_with(roles, &|daemon| share_a_volume(daemon, job));
    if !dependents.is_empty() && !sharers.is_empty() {
        return Place::Prepare(sharers);
    }

    // The job's script may name any daemon, so it runs after all that don't wait for it.
    match last_to_start(roles, (0..roles.len()).filter(|role| !dependents.contains(role))) {
        Some(on) => Place::Setup(on),
        None => Place::Prepare(dependents),
    }
}

/// The indices of the roles that have a matching service.
fn roles_with(roles: &[Role], matches: &dyn Fn(&Service) -> bool) -> Vec<usize> {
    (0..roles.len()).filter(|role| roles[*role].services().any(matches)).collect()
}

/// The candidate that starts after the most other roles. The lowest index wins a tie.
fn last_to_start(roles: &[Role], candidates: impl Iterator<Item = usize>) -> Option<usize> {
    candidates.max_by_key(|role| (ancestors(roles, *role).len(), Reverse(*role)))
}

fn share_a_volume(daemon: &Service, job: &Service) -> bool {
    let mut volumes = daemon.mounts.iter().filter(|mount| matches!(mount.source, Source::Volume(_)));
    volumes.any(|volume| job.mounts.iter().any(|mount| mount.source == volume.source))
}

/// Whether a role's nodes form a cluster only on a command, which a README often leaves to the reader. That is so for
/// MongoDB, Redis and CockroachDB.
fn needs_cluster_init(role: &Role) -> bool {
    let has = |service: &Service, part: &str| service.texts().any(|text| text.contains(part));
    let awaits_command = role.services().all(|service| {
        has(service, "--replSet")
            || has(service, "--cluster-enabled")
            || (service.product() == "cockroach" && has(service, "--join"))
    });
    awaits_command && !role.services().any(|service| has(service, "initiate"))
}

/// Turns `depends_on` between daemons into the start order of their roles.
fn order_roles(roles: &mut [Role], remarks: &mut Remarks) {
    let mut edges = BTreeSet::new();
    for (later, role) in roles.iter().enumerate() {
        for (name, condition) in role.services().flat_map(|service| &service.needs) {
            if let Some(earlier) = roles.iter().position(|other| other.has(name))
                && earlier != later
            {
                edges.insert((Reverse(*condition), later, earlier));
            }
        }
    }

    // The strongest conditions (completed, then healthy, then started) come first, so a cycle loses its weakest edge.
    for (Reverse(condition), later, earlier) in edges {
        if !add_after(roles, later, earlier, condition) {
            let text = format!("depends_on {} (the roles would wait for each other)", roles[earlier].name);
            remarks.add(Level::Dropped, &roles[later].name, text);
        }
    }
}

/// Makes the role `later` start after `earlier`. Returns false, and changes nothing, if that would create a cycle.
fn add_after(roles: &mut [Role], later: usize, earlier: usize, condition: Condition) -> bool {
    if later == earlier || ancestors(roles, earlier).contains(&later) {
        return false;
    }

    roles[later].after.insert(earlier);
    // With a stronger condition, the earlier role must also be ready and set up.
    if condition > Condition::Started {
        roles[later].awaited.insert(earlier);
    }
    true
}

/// All roles that start before one.
pub(super) fn ancestors(roles: &[Role], role: usize) -> BTreeSet<usize> {
    let mut seen = BTreeSet::new();
    let mut open = vec![role];
    while let Some(next) = open.pop() {
        open.extend(roles[next].after.iter().filter(|earlier| seen.insert(**earlier)));
    }
    seen
}
