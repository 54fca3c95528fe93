//! Finds a substitute for each folder that several services of a Compose file share, since temblor gives each node its
//! own disk.
//!
//! *Daemons* are the services that become nodes, and *jobs* are those that run once. A job or the test can read a
//! daemon's volume. A job that fills a volume for daemons can often be repeated on each node. Other cases are left to
//! the user, in a *remark* of the level `Open`. Only folders that start empty matter, because the others are copied.
//!
//! `unshare` is the entry point. A job's `targets` are the daemons that it uses and that don't wait for it.
//! `waits_for(project, a, b)` is whether `a` depends on `b`, directly or not. The *description* is the TOML file that
//! the import writes.

use super::jobs::{targets, waits_for};
use super::kinds::Kind;
use super::mounts::{Borrowed, Mount, Source};
use super::project::{Project, Service};
use super::remarks::{Level, Remarks};
use super::roles::stem;
use super::scripts::programs;
use super::sources::{COPIES, Sources};
use super::texts::{has_word, is_in, mentions};

/// Words of jobs whose result differs from one execution to the next.
const RANDOM: &str = "openssl keytool cfssl certutil cert certs certificates tls ssl keyfile keygen \
    random urandom uuid secret secrets genesis";

/// A service, and its mount of a shared folder.
type User<'a> = (&'a Service, &'a Mount);

/// What becomes of a shared folder.
struct Substitute {
    /// The new source of the folder's mounts, such as a named volume or a host path.
    source: Source,
    /// The jobs that are useless without the sharing.
    dropped_jobs: Vec<String>,
}

/// Replaces each folder that starts empty and that several containers mount. `sources` gives access to the files in the
/// Compose file's folder.
pub(super) fn unshare(project: &mut Project, sources: &Sources, remarks: &mut Remarks) {
    remove_chown_jobs(project, remarks);
    report_private_copies(project, sources, remarks);
    lend_volumes(project, sources, remarks);

    // Find the folders that are still shared, if only among the replicas of one service. Two replicas prove that.
    let mut shared: Vec<Source> = Vec::new();
    for mount in project.services.iter().flat_map(|service| &service.mounts) {
        let count = users(project, &mount.source).map(|(user, _)| user.replicas.clamp(1, 2)).sum::<usize>();
        if count > 1 && !shared.contains(&mount.source) && mount.starts_empty(sources) {
            shared.push(mount.source.clone());
        }
    }

    for source in shared {
        let substitute = choose_substitute(project, &source, remarks);
        project.services.retain(|service| !substitute.dropped_jobs.contains(&service.name));
        for mount in project.services.iter_mut().flat_map(|service| &mut service.mounts) {
            if mount.source == source {
                mount.source = substitute.source.clone();
            }
        }
    }
}

fn remove_chown_jobs(project: &mut Project, remarks: &mut Remarks) {
    project.services.retain(|service| {
        let programs = programs(service);
        let is_needless = service.kind == Kind::Job
            && programs.iter().all(|program| is_in(program, "chown chmod mkdir rm"))
            && programs.iter().any(|program| program == "chown");
        if is_needless {
            let text = "the whole service (it only changes ownership, and daemons already own their files)";
            // `replace` also removes the earlier remarks about the service.
            remarks.replace(Level::Dropped, &service.name, text);
        }
        !is_needless
    });
}

/// Warns of each job that may write to a copy of a host folder that another service also mounts. Unlike an `Open`
/// remark, a `Guessed` one does not require the user to act.
fn report_private_copies(project: &Project, sources: &Sources, remarks: &mut Remarks) {
    for job in project.services.iter().filter(|service| service.kind == Kind::Job) {
        for mount in job.mounts.iter().filter(|mount| !mount.is_read_only && !mount.starts_empty(sources)) {
            let is_folder = matches!(&mount.source, Source::Host(path) if sources.is_folder(path));
            if is_folder && users(project, &mount.source).any(|(user, _)| user.name != job.name) {
                let shown = mount.source.shown();
                let text = format!("it gets its own copy of {shown}, so no other service sees what it writes there");
                remarks.add(Level::Guessed, &job.name, text);
            }
        }
    }
}

/// Gives the test (the service that `--test` names), and the jobs that work on a daemon, read access to that daemon's
/// volumes in place of their own mounts.
fn lend_volumes(project: &mut Project, sources: &Sources, remarks: &mut Remarks) {
    for index in 0..project.services.len() {
        let borrowed = borrowable_volumes(project, &project.services[index], sources);
        let reader = &mut project.services[index];
        for mount in reader.mounts.extract_if(.., |mount| borrowed.iter().any(|volume| volume.path == mount.target)) {
            if !mount.is_read_only {
                let shown = mount.source.shown();
                let text = format!("it can only read {shown}; the node won't see anything that it writes there");
                remarks.add(Level::Guessed, &reader.name, text);
            }
        }
        reader.borrowed = borrowed;
    }
}

/// The mounts of `reader` that hold the data of a daemon which is up while `reader` runs.
fn borrowable_volumes(project: &Project, reader: &Service, sources: &Sources) -> Vec<Borrowed> {
    let used_daemons = if reader.kind == Kind::Job { targets(project, reader) } else { Vec::new() };
    let mut borrowed = Vec::new();
    for mount in &reader.mounts {
        let lender = users(project, &mount.source).find(|(user, user_mount)| {
            let is_up = reader.kind == Kind::Test || used_daemons.iter().any(|daemon| daemon.name == user.name);
            user.kind.is_node() && is_up && may_hold_data(user_mount)
        });
        let Some((owner, owner_mount)) = lender else { continue };

        // Read access is not enough for a job that fills the folder for services that wait for it.
        let fills =
            !mount.is_read_only && users(project, &mount.source).any(|(user, _)| waits_for(project, user, reader));
        if owner_mount.starts_empty(sources) && !fills {
            borrowed.push(Borrowed {
                owner: owner.name.clone(),
                from: owner_mount.target.clone(),
                path: mount.target.clone(),
            });
        }
    }
    borrowed
}

/// Whether a mount is writable, and either a volume or at a path that doesn't look like configuration.
fn may_hold_data(mount: &Mount) -> bool {
    // `is_written` guesses from the mount's path whether the container writes there; `None` if that is unclear.
    !mount.is_read_only && (matches!(mount.source, Source::Volume(_)) || mount.is_written() != Some(false))
}

/// Decides what replaces a shared folder: a private one for each container, a volume that a job fills on each node, or
/// a folder that the user has to fill (`Unfilled`).
fn choose_substitute(project: &Project, source: &Source, remarks: &mut Remarks) -> Substitute {
    // Writers are the jobs that may write to the folder. Fillers are the writers for which one of its nodes waits.
    let (nodes, others): (Vec<_>, Vec<_>) = users(project, source).partition(|(user, _)| user.kind.is_node());
    let writers = Vec::from_iter(others.iter().filter(|(user, mount)| user.kind == Kind::Job && !mount.is_read_only));
    let fillers =
        Vec::from_iter(writers.iter().filter(|(job, _)| nodes.iter().any(|(node, _)| waits_for(project, node, job))));
    let shown = source.shown();

    // If no job fills the folder before the nodes start, the mounts stay as they are: each container gets its own.
    if fillers.is_empty() {
        let all = [&nodes[..], &others[..]].concat();
        let has_reader_and_writer =
            all.iter().any(|(_, mount)| mount.is_read_only) && all.iter().any(|(_, mount)| !mount.is_read_only);
        let level = if has_reader_and_writer || !writers.is_empty() { Level::Open } else { Level::Guessed };
        // An empty host folder that all of them only read is missing input, not a way to exchange files.
        let is_missing =
            matches!(source, Source::Host(_)) && all.iter().all(|(_, mount)| mount.is_written() == Some(false));
        if !is_missing {
            let text = format!(
                "{shown} is not shared: each container has its own. If one needs what another writes, add that as a \
                 `file`"
            );
            for (user, _) in all {
                remarks.add(level, &user.name, &text);
            }
        }
        return Substitute { source: source.clone(), dropped_jobs: Vec::new() };
    }

    if fillers.iter().all(|(job, mount)| can_run_on_each_node(project, job, mount, &nodes)) {
        let text = format!("it populates {shown} separately for each node, before the node first starts");
        for (job, _) in fillers {
            remarks.add(Level::Guessed, &job.name, &text);
        }
        // A job is later placed on the nodes with which it shares a volume, so a host folder has to become one.
        return Substitute { source: Source::Volume(shown), dropped_jobs: Vec::new() };
    }

    // The user has to supply what the jobs would have written, at `place` within the folder of copied files (`COPIES`).
    let place = source.place();
    let fill =
        format!("Put the contents at {COPIES}/{} next to the description; each service gets a copy", place.display());
    let text =
        format!("left out, because it populates {shown} for other services, and nodes can't share a directory. {fill}");
    let dropped_jobs = Vec::from_iter(fillers.iter().map(|(job, _)| job.name.clone()));
    for job in &dropped_jobs {
        remarks.replace(Level::Open, job, &text);
    }
    Substitute { source: Source::Unfilled(place), dropped_jobs }
}

/// Whether a job that fills `mount` can instead run on each of `nodes`, before that node first starts.
fn can_run_on_each_node(project: &Project, job: &Service, mount: &Mount, nodes: &[User]) -> bool {
    // Nodes that expect the same keys or certificates must not each get their own.
    let is_random = job.words().chain([&job.name, &mount.target]).any(|text| has_word(text, RANDOM));
    let is_for_one = nodes.len() == 1 && nodes[0].0.replicas == 1;

    // The job would run on all daemons whose names differ only in a number, so all of them must mount the folder.
    let daemons = project.services.iter().filter(|service| service.kind.is_node());
    let peers = daemons.filter(|daemon| nodes.iter().any(|(node, _)| stem(&node.name) == stem(&daemon.name)));
    let is_for_all_peers = peers.count() == nodes.len();

    // The job must write to the node's path. A path that its command or variables spell out can be rewritten.
    let is_movable = job.texts().any(|text| mentions(text, &mount.target));
    let paths_fit = is_movable || nodes.iter().all(|(_, node_mount)| node_mount.target == mount.target);

    let needs_running_daemon = !targets(project, job).is_empty();
    (is_for_one || !is_random) && is_for_all_peers && paths_fit && !needs_running_daemon
}

/// The services that mount `source`.
fn users<'a>(project: &'a Project, source: &'a Source) -> impl Iterator<Item = User<'a>> {
    project.services.iter().filter_map(move |service| {
        let mount = service.mounts.iter().find(|mount| mount.source == *source)?;
        Some((service, mount))
    })
}
