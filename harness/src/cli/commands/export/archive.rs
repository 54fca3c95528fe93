//! `temblor export --format zip`: packs a run with all that someone else needs to repeat it, and lists the contents.

use std::io::BufWriter;
use std::path::PathBuf;
use std::path::{Path, absolute};

use anyhow::{Context, Result};
use serde_json::Value;

use super::{destination, note, write_atomically};
use crate::cli::args::ExportArgs;
use crate::host::exit::{Exit, usage};
use crate::host::files::{PLAN_MAX, is_there, open_within, read_text};
use crate::host::info;
use crate::host::paths::relative;
use crate::host::text::{counted, first_listed, quoted_path, wrap};
use crate::report::html::Invocation;
use crate::report::html::run::{REPORT, page_for};
use crate::runner::replay::PastRun;
use crate::store::export::{Additions, zip_with};
use crate::store::folder::history_of;
use crate::store::history::{History, refuse_campaign};
use crate::store::manifest::{Project, SYSTEM};
use crate::store::record::facts::{RunFile, SystemIdentity};
use crate::systems::sources::Sources;

/// Writes the archive, and tells the user what it contains and what a replay still needs.
pub(super) fn pack(args: &ExportArgs) -> Result<Exit> {
    if !args.run.is_dir() || !is_there(&history_of(&args.run))? {
        refuse_campaign(&args.run)?;
        return Err(usage(format!("{} is not a run directory; `temblor run` creates one", args.run.display())));
    }
    let path = destination(args)?.context("an archive has a name")?;
    let failed = || format!("failed to pack {}", args.run.display());
    let record = RunFile::read(&args.run);
    let (mut additions, notes) = system_files(&args.run, &record).with_context(failed)?;
    additions.page = report_page(&args.run);

    write_atomically(&path, |file| {
        let names = zip_with(&args.run, &additions, BufWriter::new(file)).with_context(failed)?;

        let (logs, run_files): (Vec<_>, Vec<_>) =
            names.iter().map(String::as_str).partition(|name| name.starts_with("nodes/"));
        note(&wrap(
            &format!("packed: {}, and {} in nodes/", run_files.join(", "), counted(logs.len(), "file", "files")),
            2,
        ));
        let files = additions.system.iter().flat_map(|(manifest, _)| &manifest.files);
        files.for_each(|file| note(&format!("  {SYSTEM}/{}", file.display())));
        let projects = additions.system.iter().flat_map(|(manifest, _)| &manifest.projects).map(Project::summary);
        notes.into_iter().chain(projects).chain(replay_requirements(&record)).for_each(|text| note(&wrap(&text, 2)));
        Ok(())
    })?;
    note(&format!("to replay it: temblor replay {} --trust", quoted_path(&path)));
    Ok(Exit::Clean)
}

/// The files of the user's own system, and notes on those that are omitted or have changed.
fn system_files(run: &Path, record: &RunFile) -> Result<(Additions, Vec<String>)> {
    // A history without a plan can be packed too.
    let Ok(mut past) = PastRun::open(run) else { return Ok(Default::default()) };
    // A run that was unpacked from an archive already has these files.
    if let Some(manifest) = past.manifest {
        let root = run.join(SYSTEM);
        manifest.files.iter().try_for_each(|file| open_within(&root, &file.to_string_lossy()).map(drop))?;
        return Ok((Additions { system: Some((manifest, root)), ..Additions::default() }, Vec::new()));
    }
    if past.description().is_none() && past.script.is_none() {
        return Ok(Default::default());
    }

    // The run's paths are relative to where it began, so collect the files from there.
    let original_dir = std::env::current_dir()?;
    past.enter_working_directory(&mut original_dir.clone())?;
    let description = past.description().map(absolute).transpose()?;
    let is_gone = description.as_ref().is_some_and(|file| !file.exists());
    let script = past.script.as_ref().map(|script| &script.command[..]);
    let sources = (!is_gone).then(|| Sources::collect(description.as_deref(), script).map(Sources::with_projects));
    std::env::set_current_dir(&original_dir)?;
    let Some(sources) = sources.transpose()? else {
        let text = format!("not packed: {}, which no longer exists; a replay needs it", past.plan.algorithm);
        return Ok((Additions::default(), vec![text]));
    };

    let display_path = |path: &Path| {
        (if path == original_dir { original_dir.clone() } else { relative(&original_dir, path) }).display().to_string()
    };
    let omitted = sources.omissions().into_iter().map(|(why, paths)| {
        let separator = if paths.len() > 1 { "; each is" } else { "," };
        format!(
            "not packed: {}{separator} {}",
            first_listed(paths.iter().map(|path| display_path(path)), paths.len()),
            why.reason()
        )
    });
    let changed = description.iter().flat_map(|file| changed_files(file, &record.system.0));
    let changed =
        changed.map(|name| format!("{name} has changed since the run; the archive contains the current version"));
    let notes = omitted.chain(changed).collect();
    let manifest = sources.manifest();
    let root = manifest.root.clone();
    Ok((Additions { page: None, system: Some((manifest, root)), description: sources.portable_description() }, notes))
}

/// The description and the files of its adapter that no longer have the hashes of the run.
fn changed_files(description: &Path, identity: &Value) -> Vec<String> {
    let description_hash =
        description.file_name().map(|name| (name.to_string_lossy().into_owned(), &identity["description"]));
    let adapter = identity["adapter"].as_object().into_iter().flatten().map(|(name, hash)| (name.clone(), hash));
    let differs = |(name, recorded): &(String, &Value)| {
        let path = description.with_file_name(name);
        // The hash of a description is that of its decoded text.
        let content = if path == description { read_text(&path, PLAN_MAX).map(Vec::from) } else { std::fs::read(path) };
        let current = content.map(|bytes| info::hash(&bytes));
        recorded.as_str().zip(current.ok()).is_some_and(|(recorded, current)| recorded != current)
    };
    description_hash.into_iter().chain(adapter).filter(differs).map(|(name, _)| name).collect()
}

/// Notes on the versions and images that a replay needs.
fn replay_requirements(record: &RunFile) -> Vec<String> {
    let requirements_of = |bin: &Option<PathBuf>, system: &SystemIdentity| {
        let images = system.image_hashes().map(|(name, hash)| format!("the image {name} {hash:.19}"));
        let program = system.version().map(str::to_owned).or(bin.as_ref().map(|bin| bin.display().to_string()));
        Vec::from_iter(program.into_iter().chain(images).map(|what| format!("a replay needs: {what}")))
    };
    let mut needs = requirements_of(&record.bin, &record.system);
    if let Some(new) = &record.upgrade {
        needs.extend(requirements_of(&new.bin, &new.system));
    }
    needs
}

/// A report whose commands work in the unpacked archive; `None` if the run's own report shows more, or none can be
/// built.
fn report_page(run: &Path) -> Option<String> {
    let history = History::open(run).ok()?;
    let verdict = history.judge(&history.options().ok()?).ok()?;
    let is_needed = Exit::from(&verdict) == Exit::Violation || !run.join(REPORT).exists();
    is_needed.then(|| page_for(&history, &verdict, run, &Invocation::in_archive()).ok())?
}
