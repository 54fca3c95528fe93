//! The order of the start: which roles wait for which, and where each one-time job runs.
//!
//! A job that uses a daemon is a set-up step. One that only fills a volume is a preparation of each node that mounts the volume.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use super::kinds::{Kind, programs};
use super::mounts::{Borrowed, Mount, Source};
use super::project::{Condition, Project, Service};
use super::remarks::{Level, Remarks};
use super::roles::{Role, owner, stem};
use super::sources::{COPIES, Sources};
use super::texts::{Replacements, has_word, is_in, mentions};

/// Words of jobs whose result differs from one execution to the next.
const RANDOM: &str = "openssl keytool cfssl certutil cert certs certificates tls ssl keyfile keygen \
    random urandom uuid secret secrets genesis";

/// A one-time job and its place.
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
    /// For a preparation: its paths, and those at which a role has the same volumes.
    pub fn moves(&self, role: &Role) -> Replacements {
        let same = |own: &Mount| {
            let theirs = role.services().flat_map(|service| &service.mounts).find(|of| of.source == own.source)?;
            let is_moved = matches!(own.source, Source::Volume(_)) && theirs.target != own.target;
            is_moved.then(|| (own.target.clone(), theirs.target.clone()))
        };
        Replacements(self.service.mounts.iter().filter_map(same).collect())
    }
}

/// Decides what becomes of each folder that starts empty and that several containers mount. No two nodes can share one.
pub(super) fn share_volumes(project: &mut Project, sources: &Sources, remarks: &mut Remarks) {
    project.services.retain(|service| {
        let programs = programs(service);
        let only_owns = programs.iter().all(|program| is_in(program, "chown chmod mkdir rm"))
            && programs.iter().any(|of| of == "chown");
        let is_needless = service.kind == Kind::Job && only_owns;
        if is_needless {
            remarks.replace(
                Level::Dropped,
                &service.name,
                "the whole service (it only changes ownership, and daemons already own their files)",
            );
        }
        !is_needless
    });
    for job in project.services.iter().filter(|service| service.kind == Kind::Job) {
        for mount in job.mounts.iter().filter(|mount| !mount.is_read_only && !mount.is_blank(sources)) {
            let is_folder = matches!(&mount.source, Source::Host(path) if sources.is_folder(path));
            if is_folder && users(project, &mount.source).any(|(user, _)| user.name != job.name) {
                let text = format!(
                    "it gets its own copy of {}, so no other service sees what it writes there",
                    mount.source.shown()
                );
                remarks.add(Level::Guessed, &job.name, text);
            }
        }
    }
    lend_volumes(project, sources, remarks);
    let mut shared: Vec<Source> = Vec::new();
    for mount in project.services.iter().flat_map(|service| &service.mounts) {
        let count = users(project, &mount.source).map(|(user, _)| user.replicas.clamp(1, 2)).sum::<usize>();
        if count > 1 && !shared.contains(&mount.source) && mount.is_blank(sources) {
            shared.push(mount.source.clone());
        }
    }
    for source in shared {
        let (new, needless) = shared_as(project, &source, remarks);
        project.services.retain(|service| !needless.contains(&service.name));
        let mounts = project.services.iter_mut().flat_map(|service| &mut service.mounts);
        mounts.filter(|mount| mount.source == source).for_each(|mount| mount.source = new.clone());
    }
}

/// Places the jobs, in their order, and sets `after` of the roles.
pub(super) fn placed<'a>(project: &'a Project, roles: &mut [Role<'a>], remarks: &mut Remarks) -> Vec<Job<'a>> {
    let mut waiting = Vec::from_iter(project.services.iter().filter(|service| service.kind == Kind::Job));
    order_roles(roles, remarks);
    let mut jobs: Vec<Job> = Vec::new();
    while !waiting.is_empty() {
        let is_free = |job: &&Service| waiting.iter().all(|other| !job.needs.contains_key(&other.name));
        let service = waiting.remove(waiting.iter().position(is_free).unwrap_or(0));
        let place = place(project, service, roles, &jobs);
        if let Place::Setup(on) = place {
            for earlier in jobs.iter().filter(|job| service.needs.contains_key(&job.service.name)) {
                if matches!(earlier.place, Place::Setup(its) if its != on && !add_after(roles, on, its, Condition::Completed))
                {
                    let text = format!("depends_on {} (the roles would wait for each other)", earlier.service.name);
                    remarks.add(Level::Dropped, &service.name, text);
                }
            }
            let waits = |role: &Role| role.services().any(|daemon| daemon.needs.contains_key(&service.name));
            for role in Vec::from_iter((0..roles.len()).filter(|role| waits(&roles[*role]))) {
                if !add_after(roles, role, on, Condition::Completed) {
                    let text = format!("depends_on {} (that job runs after this role has started)", service.name);
                    remarks.add(Level::Dropped, &roles[role].name, text);
                }
            }
        }
        if service.replicas > 1 {
            remarks.add(Level::Dropped, &service.name, "replicas (a job runs once)");
        }
        jobs.push(Job { service, place });
    }
    for role in roles.iter().filter(|role| jobs.is_empty() && needs_founding(role)) {
        let text = "this kind of cluster must be initialized, but no job does so. Unless something else does, add a \
             [[setup]] step";
        remarks.add(Level::Open, &role.name, text);
    }
    jobs
}

/// Lets the test, and the jobs that work on a daemon, read the volumes that they share with it.
fn lend_volumes(project: &mut Project, sources: &Sources, remarks: &mut Remarks) {
    for at in 0..project.services.len() {
        let reader = &project.services[at];
        let used = if reader.kind == Kind::Job { targets(project, reader) } else { Vec::new() };
        let lent = |mount: &Mount| {
            let is_data = |of: &Mount| {
                !of.is_read_only && (matches!(of.source, Source::Volume(_)) || of.is_written() != Some(false))
            };
            let is_up = |owner: &Service| reader.kind == Kind::Test || used.iter().any(|of| of.name == owner.name);
            let (owner, its) = users(project, &mount.source)
                .find(|(owner, its)| owner.kind.is_node() && is_up(owner) && is_data(its))?;
            let fills =
                users(project, &mount.source).any(|(user, _)| waits_for(project, user, reader)) && !mount.is_read_only;
            let borrowed = Borrowed { owner: owner.name.clone(), from: its.target.clone(), path: mount.target.clone() };
            (its.is_blank(sources) && !fills).then_some(borrowed)
        };
        let borrowed = Vec::from_iter(reader.mounts.iter().filter_map(lent));
        let reader = &mut project.services[at];
        for mount in reader.mounts.extract_if(.., |mount| borrowed.iter().any(|of| of.path == mount.target)) {
            if !mount.is_read_only {
                remarks.add(
                    Level::Guessed,
                    &reader.name,
                    format!(
                        "it can only read {}; the node won't see anything that it writes there",
                        mount.source.shown()
                    ),
                );
            }
        }
        reader.borrowed = borrowed;
    }
}

/// The source that takes the place of a shared one, and the jobs that can't run without the sharing.
fn shared_as(project: &Project, source: &Source, remarks: &mut Remarks) -> (Source, Vec<String>) {
    let (nodes, others): (Vec<_>, Vec<_>) = users(project, source).partition(|(user, _)| user.kind.is_node());
    let writers = Vec::from_iter(others.iter().filter(|(user, mount)| user.kind == Kind::Job && !mount.is_read_only));
    let early =
        Vec::from_iter(writers.iter().filter(|(job, _)| nodes.iter().any(|(node, _)| waits_for(project, node, job))));
    let (shown, place) = (source.shown(), source.place());
    let names = |users: &mut dyn Iterator<Item = &Service>| Vec::from_iter(users.map(|user| user.name.clone()));
    let can_prepare = |(job, mount): &(&Service, &Mount)| {
        let is_random = job.words().chain([&job.name, &mount.target]).any(|text| has_word(text, RANDOM));
        let is_for_one = nodes.len() == 1 && nodes[0].0.replicas == 1;
        let is_twin = |other: &&Service| {
            other.kind.is_node() && nodes.iter().any(|(node, _)| stem(&node.name) == stem(&other.name))
        };
        let is_for_whole_roles = project.services.iter().filter(is_twin).count() == nodes.len();
        let is_movable = job.texts().any(|text| mentions(text, &mount.target));
        let fits = nodes.iter().all(|(_, of)| of.target == mount.target || is_movable);
        (is_for_one || !is_random) && is_for_whole_roles && fits && targets(project, job).is_empty()
    };
    if !early.is_empty() && early.iter().all(|writer| can_prepare(writer)) {
        let text = format!("it populates {shown} separately for each node, before the node first starts");
        early.iter().for_each(|(job, _)| remarks.add(Level::Guessed, &job.name, &text));
        return (Source::Volume(shown), Vec::new());
    }
    let fill =
        format!("Put the contents at {COPIES}/{} next to the description; each service gets a copy", place.display());
    if !early.is_empty() {
        let jobs = names(&mut early.iter().map(|(job, _)| *job));
        let text = format!(
            "left out, because it populates {shown} for other services, and nodes can't share a directory. {fill}"
        );
        jobs.iter().for_each(|job| remarks.replace(Level::Open, job, &text));
        return (Source::Unfilled(place), jobs);
    }
    let all = || nodes.iter().chain(&others);
    let has_reader = all().any(|(_, mount)| mount.is_read_only) && all().any(|(_, mount)| !mount.is_read_only);
    let is_missing = matches!(source, Source::Host(_)) && all().all(|(_, mount)| mount.is_written() == Some(false));
    let level = if has_reader || !writers.is_empty() { Level::Open } else { Level::Guessed };
    for (user, _) in all().filter(|_| !is_missing) {
        let text = format!(
            "{shown} is not shared: each container has its own. If one needs what another writes, add that as a `file`"
        );
        remarks.add(level, &user.name, text);
    }
    (source.clone(), Vec::new())
}

fn users<'a>(project: &'a Project, source: &'a Source) -> impl Iterator<Item = (&'a Service, &'a Mount)> {
    let mount = move |service: &'a Service| Some((service, service.mounts.iter().find(|of| of.source == *source)?));
    project.services.iter().filter_map(mount)
}

/// Whether a service depends on another, directly or not.
fn waits_for(project: &Project, service: &Service, other: &Service) -> bool {
    let (mut seen, mut open) = (BTreeSet::new(), vec![service]);
    while let Some(next) = open.pop() {
        open.extend(next.needs.keys().filter(|name| seen.insert(*name)).filter_map(|name| project.service(name)));
    }
    seen.contains(&other.name)
}

/// The daemons that a job works on: those that it uses, unless they wait for it.
fn targets<'a>(project: &'a Project, job: &Service) -> Vec<&'a Service> {
    let is_target = |of: &&Service| (job.uses(of) || waits_for(project, job, of)) && !waits_for(project, of, job);
    project.services.iter().filter(|service| service.kind.is_node()).filter(is_target).collect()
}

fn place(project: &Project, job: &Service, roles: &[Role], earlier: &[Job]) -> Place {
    let positions = |is_so: &dyn Fn(&Service) -> bool| {
        Vec::from_iter((0..roles.len()).filter(|at| roles[*at].services().any(is_so)))
    };
    let targets = targets(project, job);
    let mut used = positions(&|daemon| targets.iter().any(|target| target.name == daemon.name));
    let before = earlier.iter().filter(|other| job.needs.contains_key(&other.service.name));
    used.extend(before.filter_map(|other| if let Place::Setup(on) = other.place { Some(on) } else { None }));
    let dependents = positions(&|daemon| waits_for(project, daemon, job));
    let shares = |daemon: &Service| {
        daemon
            .mounts
            .iter()
            .any(|of| matches!(of.source, Source::Volume(_)) && job.mounts.iter().any(|own| own.source == of.source))
    };
    let sharers = positions(&|daemon| shares(daemon));
    let last =
        |among: &mut dyn Iterator<Item = usize>| among.max_by_key(|at| (ancestors(roles, *at).len(), Reverse(*at)));
    let host = roles.iter().position(|role| role.has(&owner(project, job).name));
    match host.or_else(|| last(&mut used.into_iter())) {
        Some(on) => Place::Setup(on),
        None if !dependents.is_empty() && !sharers.is_empty() => Place::Prepare(sharers),
        None => {
            // Its script may name any daemon, so it runs after all that don't wait for it.
            let free = last(&mut (0..roles.len()).filter(|at| !dependents.contains(at)));
            free.map_or(Place::Prepare(dependents), Place::Setup)
        }
    }
}

/// Whether its nodes form a cluster only on a command, which a README often leaves to the reader: MongoDB, Redis or CockroachDB.
fn needs_founding(role: &Role) -> bool {
    let has = |service: &Service, part: &str| service.texts().any(|text| text.contains(part));
    let waits = |of: &Service| {
        has(of, "--replSet") || has(of, "--cluster-enabled") || (of.product() == "cockroach" && has(of, "--join"))
    };
    role.services().all(waits) && !role.services().any(|service| has(service, "initiate"))
}

/// Turns `depends_on` between daemons into `after` and `after-start`.
fn order_roles(roles: &mut [Role], remarks: &mut Remarks) {
    let mut edges = BTreeSet::new();
    for (later, role) in roles.iter().enumerate() {
        for (name, condition) in role.services().flat_map(|service| &service.needs) {
            let earlier = roles.iter().position(|other| other.has(name)).filter(|earlier| *earlier != later);
            edges.extend(earlier.map(|earlier| (Reverse(*condition), later, earlier)));
        }
    }
    // The strongest conditions come first, so a circle loses its weakest.
    for (Reverse(condition), later, earlier) in edges {
        if !add_after(roles, later, earlier, condition) {
            let text = format!("depends_on {} (the roles would wait for each other)", roles[earlier].name);
            remarks.add(Level::Dropped, &roles[later].name, text);
        }
    }
}

/// Lets one role start after another, unless that closes a circle.
fn add_after(roles: &mut [Role], later: usize, earlier: usize, condition: Condition) -> bool {
    let is_possible = later != earlier && !ancestors(roles, earlier).contains(&later);
    roles[later].after.extend(is_possible.then_some(earlier));
    roles[later].awaited.extend((is_possible && condition > Condition::Started).then_some(earlier));
    is_possible
}

/// All roles that start before one.
pub(super) fn ancestors(roles: &[Role], role: usize) -> BTreeSet<usize> {
    let (mut seen, mut open) = (BTreeSet::new(), vec![role]);
    while let Some(next) = open.pop() {
        open.extend(roles[next].after.iter().filter(|earlier| seen.insert(**earlier)));
    }
    seen
}
