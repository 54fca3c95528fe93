//! Finds a substitute for each folder that several services of a Compose file share, since temblor gives each node its
//! own disk.
//!
//! A one-off task or the test can read a daemon's volume. A task that fills a volume for daemons can often be repeated
//! on each node. Other cases are left to the user, in a note. Only folders that start empty matter, because the others
//! are copied.

use super::host_files::{COPIES, HostFiles};
use super::notes::{Level, Notes};
use super::project::Project;
use super::roles::without_number;
use super::scripts::programs;
use super::service::{BorrowedVolume, Mount, Service, ServiceKind, Source};
use super::tasks::{target_daemons, waits_for};
use super::texts::{has_listed_word, is_in_list};
use crate::systems::mentions::mentions;

/// Words that suggest a task whose result differs each time it runs.
const NONDETERMINISTIC_WORDS: &str = "openssl keytool cfssl certutil cert certs certificates tls ssl keyfile keygen \
    random urandom uuid secret secrets genesis";

/// A service, and its mount of a shared folder.
type MountUser<'a> = (&'a Service, &'a Mount);

/// The replacement for a shared folder.
struct Substitute {
    /// The new source of the folder's mounts, such as a named volume or a host path.
    source: Source,
    /// The tasks that are useless without the sharing.
    dropped_tasks: Vec<String>,
}

/// Replaces each folder that starts empty and that several containers mount.
pub(super) fn unshare(project: &mut Project, host_files: &HostFiles, notes: &mut Notes) {
    remove_chown_tasks(project, notes);
    report_private_copies(project, host_files, notes);
    lend_volumes(project, host_files, notes);

    // Find the folders that are still shared, if only among the replicas of one service. Only "more than one" matters,
    // so each count is capped at 2.
    let mut shared: Vec<Source> = Vec::new();
    for mount in project.services.iter().flat_map(|service| &service.mounts) {
        let count = services_mounting(project, &mount.source).map(|(user, _)| user.replicas.clamp(1, 2)).sum::<usize>();
        if count > 1 && !shared.contains(&mount.source) && mount.starts_empty(host_files) {
            shared.push(mount.source.clone());
        }
    }

    for source in shared {
        let substitute = choose_substitute(project, &source, notes);
        project.services.retain(|service| !substitute.dropped_tasks.contains(&service.name));
        for mount in project.services.iter_mut().flat_map(|service| &mut service.mounts) {
            if mount.source == source {
                mount.source = substitute.source.clone();
            }
        }
    }
}

fn remove_chown_tasks(project: &mut Project, notes: &mut Notes) {
    project.services.retain(|service| {
        let programs = programs(service);
        let is_needless = service.kind == ServiceKind::Task
            && programs.iter().all(|program| is_in_list(program, "chown chmod mkdir rm"))
            && programs.iter().any(|program| program == "chown");
        if is_needless {
            let text = "the whole service (it only changes ownership, and daemons already own their files)";
            // `replace` also removes the earlier notes about the service.
            notes.replace(Level::Dropped, &service.name, text);
        }
        !is_needless
    });
}

/// Warns of each task that may write to a copy of a host folder that another service also mounts.
fn report_private_copies(project: &Project, host_files: &HostFiles, notes: &mut Notes) {
    for task in project.services.iter().filter(|service| service.kind == ServiceKind::Task) {
        for mount in task.mounts.iter().filter(|mount| !mount.is_read_only && !mount.starts_empty(host_files)) {
            let is_folder = matches!(&mount.source, Source::Host(path) if host_files.is_folder(path));
            if is_folder && services_mounting(project, &mount.source).any(|(user, _)| user.name != task.name) {
                let source_name = mount.source.shown();
                let text =
                    format!("it gets its own copy of {source_name}, so no other service sees what it writes there");
                notes.add(Level::Guessed, &task.name, text);
            }
        }
    }
}

/// Gives the test (the service that `--test` names), and the tasks that work on a daemon, read access to that daemon's
/// volumes in place of their own mounts.
fn lend_volumes(project: &mut Project, host_files: &HostFiles, notes: &mut Notes) {
    for index in 0..project.services.len() {
        let borrowed = borrowable_volumes(project, &project.services[index], host_files);
        let reader = &mut project.services[index];
        for mount in reader.mounts.extract_if(.., |mount| borrowed.iter().any(|volume| volume.path == mount.target)) {
            if !mount.is_read_only {
                let source_name = mount.source.shown();
                let text = format!("it can only read {source_name}; the node won't see anything that it writes there");
                notes.add(Level::Guessed, &reader.name, text);
            }
        }
        reader.borrowed = borrowed;
    }
}

/// The mounts of `reader` that hold the data of a daemon which is up while `reader` runs.
fn borrowable_volumes(project: &Project, reader: &Service, host_files: &HostFiles) -> Vec<BorrowedVolume> {
    let used_daemons = if reader.kind == ServiceKind::Task { target_daemons(project, reader) } else { Vec::new() };
    let mut borrowed = Vec::new();
    for mount in &reader.mounts {
        let lender = services_mounting(project, &mount.source).find(|(user, user_mount)| {
            let is_up = reader.kind == ServiceKind::Test || used_daemons.iter().any(|daemon| daemon.name == user.name);
            user.kind.is_node() && is_up && may_hold_data(user_mount)
        });
        let Some((owner, owner_mount)) = lender else { continue };

        // Read access is not enough for a task that fills the folder for services that wait for it.
        let fills_for_others = !mount.is_read_only
            && services_mounting(project, &mount.source).any(|(user, _)| waits_for(project, user, reader));
        if owner_mount.starts_empty(host_files) && !fills_for_others {
            borrowed.push(BorrowedVolume {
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

/// Decides what replaces a shared folder: a private one for each container, a volume that a task fills on each node, or
/// a folder that the user has to fill (`Unfilled`).
fn choose_substitute(project: &Project, source: &Source, notes: &mut Notes) -> Substitute {
    // Writers are the tasks that may write to the folder. Fillers are the writers for which one of its nodes waits.
    let (nodes, others): (Vec<_>, Vec<_>) =
        services_mounting(project, source).partition(|(user, _)| user.kind.is_node());
    let writers =
        Vec::from_iter(others.iter().filter(|(user, mount)| user.kind == ServiceKind::Task && !mount.is_read_only));
    let fillers =
        Vec::from_iter(writers.iter().filter(|(task, _)| nodes.iter().any(|(node, _)| waits_for(project, node, task))));
    let source_name = source.shown();

    // If no task fills the folder before the nodes start, the mounts stay as they are: each container gets its own.
    if fillers.is_empty() {
        let all_users = [&nodes[..], &others[..]].concat();
        let has_reader_and_writer = all_users.iter().any(|(_, mount)| mount.is_read_only)
            && all_users.iter().any(|(_, mount)| !mount.is_read_only);
        let level = if has_reader_and_writer || !writers.is_empty() { Level::ToDo } else { Level::Guessed };
        // An empty host folder that all of them only read is missing input, not a way to exchange files.
        let is_missing =
            matches!(source, Source::Host(_)) && all_users.iter().all(|(_, mount)| mount.is_written() == Some(false));
        if !is_missing {
            let text = format!(
                "{source_name} is not shared: each container has its own. If one needs what another writes, add \
                 that as a `file`"
            );
            for (user, _) in all_users {
                notes.add(level, &user.name, &text);
            }
        }
        return Substitute { source: source.clone(), dropped_tasks: Vec::new() };
    }

    if fillers.iter().all(|(task, mount)| can_run_on_each_node(project, task, mount, &nodes)) {
        let text = format!("it populates {source_name} separately for each node, before the node first starts");
        for (task, _) in fillers {
            notes.add(Level::Guessed, &task.name, &text);
        }
        // A task is later placed on the nodes with which it shares a volume, so a host folder has to become one.
        return Substitute { source: Source::Volume(source_name), dropped_tasks: Vec::new() };
    }

    // The user has to supply what the tasks would have written, at `copy_path` within the folder of copied files
    // (`COPIES`).
    let copy_path = source.copy_path();
    let instruction = format!(
        "Put the contents at {COPIES}/{} next to the description; each service gets a copy",
        copy_path.display()
    );
    let text = format!(
        "left out, because it populates {source_name} for other services, and nodes can't share a directory. \
         {instruction}"
    );
    let dropped_tasks = Vec::from_iter(fillers.iter().map(|(task, _)| task.name.clone()));
    for task in &dropped_tasks {
        notes.replace(Level::ToDo, task, &text);
    }
    Substitute { source: Source::Unfilled(copy_path), dropped_tasks }
}

/// Whether a task that fills `mount` can instead run on each of `nodes`, before that node first starts.
fn can_run_on_each_node(project: &Project, task: &Service, mount: &Mount, nodes: &[MountUser]) -> bool {
    // Nodes that expect the same keys or certificates must not each get their own.
    let is_random = task
        .command_words()
        .chain([&task.name, &mount.target])
        .any(|text| has_listed_word(text, NONDETERMINISTIC_WORDS));
    let is_for_one = nodes.len() == 1 && nodes[0].0.replicas == 1;

    // The task would run on all daemons whose names differ only in a number, so all of them must mount the folder.
    let daemons = project.services.iter().filter(|service| service.kind.is_node());
    let peers = daemons
        .filter(|daemon| nodes.iter().any(|(node, _)| without_number(&node.name) == without_number(&daemon.name)));
    let is_for_all_peers = peers.count() == nodes.len();

    // The task must write to the node's path. A path that its command or variables spell out can be rewritten.
    let is_movable = task.texts().any(|text| mentions(text, &mount.target));
    let paths_fit = is_movable || nodes.iter().all(|(_, node_mount)| node_mount.target == mount.target);

    let needs_running_daemon = !target_daemons(project, task).is_empty();
    (is_for_one || !is_random) && is_for_all_peers && paths_fit && !needs_running_daemon
}

/// The services that mount `source`.
fn services_mounting<'a>(project: &'a Project, source: &'a Source) -> impl Iterator<Item = MountUser<'a>> {
    project.services.iter().filter_map(move |service| {
        let mount = service.mounts.iter().find(|mount| mount.source == *source)?;
        Some((service, mount))
    })
}
