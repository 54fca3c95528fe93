//! Translates a Compose file into a description (`harness/docs/compose.md`).
//!
//! Compose itself resolves the file to JSON. `kinds` classifies its services as daemons, one-off tasks and the test.
//! `roles` groups the daemons, `tasks` decides where each task runs, and `description` writes the TOML. Every step
//! reports what it has guessed, dropped or left to the user in [`Notes`].

mod antithesis;
pub(crate) mod checks;
mod container;
mod description;
pub(crate) mod host_files;
mod keys;
mod kinds;
mod lifecycle;
mod limits;
mod mounts;
pub(crate) mod notes;
pub(crate) mod parse;
mod ports;
pub(crate) mod project;
pub(crate) mod resolve;
mod roles;
mod scripts;
mod service;
mod shared_volumes;
mod tasks;
pub(crate) mod texts;

use self::checks::Workload;
use self::description::Outline;
use self::host_files::HostFiles;
use self::notes::Notes;
use self::project::Project;

/// A generated description, with the notes for its user.
pub(crate) struct Translation {
    pub text: String,
    /// The number of nodes of each role.
    pub sizes: Vec<(String, usize)>,
    pub notes: Notes,
}

/// Writes the description of a project.
pub(crate) fn translate(
    name: &str,
    mut project: Project,
    workload: &Workload,
    host_files: &mut HostFiles,
    mut notes: Notes,
) -> Result<Translation, String> {
    antithesis::find(&mut project, workload.service(), host_files);
    kinds::classify_services(&mut project, workload.service(), &mut notes)?;
    mounts::locate(&mut project, host_files);
    ports::read_settings(&mut project, host_files);
    shared_volumes::unshare(&mut project, host_files, &mut notes);
    project.check(&mut notes)?;
    let mut roles = roles::group_daemons(&project, &mut notes)?;
    let tasks = tasks::place_tasks(&project, &mut roles, &mut notes);
    let outline = Outline { name, project: &project, roles: &roles, tasks: &tasks, workload };
    let text = description::write_description(outline, host_files, &mut notes)?;
    let sizes = roles.iter().map(|role| (role.name.clone(), role.nodes.len())).collect();
    Ok(Translation { text, sizes, notes })
}
