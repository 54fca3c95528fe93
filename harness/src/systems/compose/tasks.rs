//! Decides the start order of the roles imported from a Compose file, and where each one-off task runs.
//!
//! temblor orders whole roles, so a `depends_on` that would make two roles wait for each other is dropped, with a note.
//! A task that uses a daemon becomes a set-up step. A task that only fills a volume becomes a preparation of each node
//! that mounts the volume. Roles are identified by their index.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use super::notes::{Level, Notes};
use super::project::Project;
use super::roles::{Role, network_owner};
use super::service::{Condition, Service, ServiceKind, Source};
use super::texts::Replacements;

/// A service that runs once and exits, such as a migration. Users label it `job`.
#[derive(Debug)]
pub(super) struct Task<'a> {
    pub service: &'a Service,
    pub placement: TaskPlacement,
}

/// Where a task runs. Roles are given by their indices.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum TaskPlacement {
    /// As a `[[setup]]` step: once, on the first node of this role, after its daemons have started.
    Setup(usize),
    /// As a `[[prepare]]` command: before the first start of each node of these roles.
    Prepare(Vec<usize>),
}

impl Task<'_> {
    /// For each volume that the task and `role` mount at different paths: the task's path and the role's.
    pub(crate) fn moves(&self, role: &Role) -> Replacements {
        let mut moves = Vec::new();
        for task_mount in self.service.mounts.iter().filter(|mount| matches!(mount.source, Source::Volume(_))) {
            let mut role_mounts = role.services().flat_map(|service| &service.mounts);
            if let Some(role_mount) = role_mounts.find(|mount| mount.source == task_mount.source)
                && role_mount.target != task_mount.target
            {
                moves.push((task_mount.target.clone(), role_mount.target.clone()));
            }
        }
        Replacements(moves)
    }
}

/// Returns the tasks in dependency order, each with its place, and records in each role which others start before it.
pub(super) fn place_tasks<'a>(project: &'a Project, roles: &mut [Role<'a>], notes: &mut Notes) -> Vec<Task<'a>> {
    let mut waiting = Vec::from_iter(project.services.iter().filter(|service| service.kind == ServiceKind::Task));
    order_roles(roles, notes);

    let mut tasks: Vec<Task> = Vec::new();
    while !waiting.is_empty() {
        // Take a task that depends on no waiting task or, in a cycle, the first one.
        let is_ready = |task: &&Service| waiting.iter().all(|other| !task.depends_on.contains_key(&other.name));
        let service = waiting.remove(waiting.iter().position(is_ready).unwrap_or(0));
        let placement = choose_placement(project, service, roles, &tasks);
        if let TaskPlacement::Setup(step_role) = placement {
            order_roles_around_step(service, step_role, &tasks, roles, notes);
        }
        if service.replicas > 1 {
            notes.add(Level::Dropped, &service.name, "replicas (a job runs once)");
        }
        tasks.push(Task { service, placement });
    }

    for role in roles.iter().filter(|role| tasks.is_empty() && needs_cluster_init(role)) {
        let text = "this kind of cluster must be initialized, but no job does so. Unless something else does, add a \
             [[setup]] step";
        notes.add(Level::ToDo, &role.name, text);
    }
    tasks
}

/// Orders the roles for a set-up step that runs on `step_role`. That role starts after the roles of the steps that this
/// one needs, and before the roles that need this step.
fn order_roles_around_step(
    step: &Service,
    step_role: usize,
    earlier_tasks: &[Task],
    roles: &mut [Role],
    notes: &mut Notes,
) {
    for earlier in earlier_tasks.iter().filter(|task| step.depends_on.contains_key(&task.service.name)) {
        if let TaskPlacement::Setup(earlier_role) = earlier.placement
            && earlier_role != step_role
            && !add_after(roles, step_role, earlier_role, Condition::Completed)
        {
            let text = format!("depends_on {} (the roles would wait for each other)", earlier.service.name);
            notes.add(Level::Dropped, &step.name, text);
        }
    }

    for role in roles_with(roles, &|daemon| daemon.depends_on.contains_key(&step.name)) {
        if !add_after(roles, role, step_role, Condition::Completed) {
            let text = format!("depends_on {} (that job runs after this role has started)", step.name);
            notes.add(Level::Dropped, &roles[role].name, text);
        }
    }
}

/// Whether a service depends on another, directly or not.
pub(super) fn waits_for(project: &Project, service: &Service, other: &Service) -> bool {
    let mut seen = BTreeSet::new();
    let mut unvisited = vec![service];
    while let Some(next) = unvisited.pop() {
        unvisited
            .extend(next.depends_on.keys().filter(|name| seen.insert(*name)).filter_map(|name| project.service(name)));
    }
    seen.contains(&other.name)
}

/// The daemons that a task works on: those that it uses, unless they wait for it.
pub(super) fn target_daemons<'a>(project: &'a Project, task: &Service) -> Vec<&'a Service> {
    let daemons = project.services.iter().filter(|service| service.kind.is_node());
    let used = daemons.filter(|daemon| task.uses(daemon) || waits_for(project, task, daemon));
    used.filter(|daemon| !waits_for(project, daemon, task)).collect()
}

/// Chooses where a task runs, given the tasks that were placed `earlier`.
fn choose_placement(project: &Project, task: &Service, roles: &[Role], earlier: &[Task]) -> TaskPlacement {
    // A task that shares a daemon's network runs on that daemon's role.
    if let Some(host) = roles.iter().position(|role| role.has(&network_owner(project, task).name)) {
        return TaskPlacement::Setup(host);
    }

    // A task that needs daemons or other set-up steps runs on the last of their roles to start.
    let target_daemons = target_daemons(project, task);
    let mut needed_roles = roles_with(roles, &|daemon| target_daemons.iter().any(|target| target.name == daemon.name));
    for other in earlier.iter().filter(|other| task.depends_on.contains_key(&other.service.name)) {
        if let TaskPlacement::Setup(step_role) = other.placement {
            needed_roles.push(step_role);
        }
    }
    if let Some(step_role) = last_to_start(roles, needed_roles.into_iter()) {
        return TaskPlacement::Setup(step_role);
    }

    // A task that daemons wait for prepares the roles with which it shares a volume.
    let dependents = roles_with(roles, &|daemon| waits_for(project, daemon, task));
    let sharers = roles_with(roles, &|daemon| share_a_volume(daemon, task));
    if !dependents.is_empty() && !sharers.is_empty() {
        return TaskPlacement::Prepare(sharers);
    }

    // The task's script may name any daemon, so it runs after all that don't wait for it.
    match last_to_start(roles, (0..roles.len()).filter(|role| !dependents.contains(role))) {
        Some(step_role) => TaskPlacement::Setup(step_role),
        None => TaskPlacement::Prepare(dependents),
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

fn share_a_volume(daemon: &Service, task: &Service) -> bool {
    let mut volumes = daemon.mounts.iter().filter(|mount| matches!(mount.source, Source::Volume(_)));
    volumes.any(|volume| task.mounts.iter().any(|mount| mount.source == volume.source))
}

/// Whether a role's nodes form a cluster only on a command, which a README often leaves to the reader. That is so for
/// MongoDB, Redis and CockroachDB.
fn needs_cluster_init(role: &Role) -> bool {
    let has = |service: &Service, part: &str| service.texts().any(|text| text.contains(part));
    let awaits_command = role.services().all(|service| {
        has(service, "--replSet")
            || has(service, "--cluster-enabled")
            || (service.image_name() == "cockroach" && has(service, "--join"))
    });
    awaits_command && !role.services().any(|service| has(service, "initiate"))
}

/// Turns `depends_on` between daemons into the start order of their roles.
fn order_roles(roles: &mut [Role], notes: &mut Notes) {
    let mut edges = BTreeSet::new();
    for (later, role) in roles.iter().enumerate() {
        for (name, condition) in role.services().flat_map(|service| &service.depends_on) {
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
            notes.add(Level::Dropped, &roles[later].name, text);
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

/// All roles that start before `role`, directly or not.
pub(super) fn ancestors(roles: &[Role], role: usize) -> BTreeSet<usize> {
    let mut seen = BTreeSet::new();
    let mut unvisited = vec![role];
    while let Some(next) = unvisited.pop() {
        unvisited.extend(roles[next].after.iter().filter(|earlier| seen.insert(**earlier)));
    }
    seen
}
