//! Translates a Compose file into a description (`harness/docs/compose.md`).
//!
//! Compose itself resolves the file to JSON. Its services are sorted into daemons, one-time jobs and the test. The daemons are grouped
//! into roles, and the jobs are placed among those.

mod antithesis;
pub(crate) mod checks;
mod container;
mod description;
mod jobs;
mod kinds;
mod life;
mod limits;
mod mounts;
mod ports;
pub(crate) mod project;
pub(crate) mod remarks;
pub(crate) mod resolve;
mod roles;
mod scripts;
mod shared_volumes;
pub(crate) mod sources;
pub(crate) mod texts;

use self::checks::Workload;
use self::description::Outline;
use self::project::Project;
use self::remarks::Remarks;
use self::sources::Sources;

/// A description, and what its reader has to know.
pub(crate) struct Translation {
    pub text: String,
    /// The number of nodes of each role.
    pub sizes: Vec<(String, usize)>,
    pub remarks: Remarks,
}

/// Writes the description of a project.
pub(crate) fn translate(
    name: &str,
    mut project: Project,
    workload: &Workload,
    sources: &mut Sources,
    mut remarks: Remarks,
) -> Result<Translation, String> {
    antithesis::find(&mut project, workload.service(), sources);
    kinds::sort(&mut project, workload.service(), &mut remarks)?;
    mounts::locate(&mut project, sources);
    ports::read_settings(&mut project, sources);
    shared_volumes::unshare(&mut project, sources, &mut remarks);
    project.check(&mut remarks)?;
    let mut roles = roles::grouped(&project, &mut remarks)?;
    let jobs = jobs::placed(&project, &mut roles, &mut remarks);
    let outline = Outline { name, project: &project, roles: &roles, jobs: &jobs, workload };
    let text = description::written(outline, sources, &mut remarks)?;
    let sizes = roles.iter().map(|role| (role.name.clone(), role.nodes.len())).collect();
    Ok(Translation { text, sizes, remarks })
}
