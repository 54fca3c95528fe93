//! Prepares the replay of a run that came in an archive, perhaps from another computer.
//!
//! The run names paths that only its sender has. An archive may hold the system's files, such as its description, in
//! the folder [`SYSTEM`], listed in a [`Manifest`]. This module points the run at those, and finds local replacements
//! for the programs that were not packed. In a [`PastRun`], the paths are in `plan.algorithm` (the description),
//! `foreign` (the programs of `--bin`) and `script` (the user's command that injected faults).
//!
//! `open_to_repeat` is the entry point. The parent module calls `relocate` whenever it opens a run, and
//! `start_of_packed` when it enters the run's working directory. The user consents to start a stranger's programs with
//! `--trust`.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf, absolute};

use anyhow::{Context, Result};

use super::{Files, PastRun};
use crate::config::node_command::has_tag;
use crate::host::paths::relative;
use crate::host::terminal::note;
use crate::host::text::{quoted_path, wrap};
use crate::store::checker::sha256;
use crate::store::history::{is_archive, unzipped_in};
use crate::store::manifest::{Manifest, SYSTEM};
use crate::systems::program::searched;
use crate::systems::trust::Consent;

/// The folder among the results in which archives are unpacked.
const UNPACKED: &str = "unpacked";

impl PastRun {
    /// Opens a run for a command that makes new runs in `out`. An archive is unpacked there for good if the new runs
    /// will refer to its packed files, or if the command writes its result into the run's folder (`is_written`).
    pub(crate) fn open_to_repeat(run: &Path, out: &Path, is_written: bool, consent: Consent) -> Result<Self> {
        let mut past = Self::open(run)?;
        let mut files = Files::Packed;

        // Packed files need the user's consent. The originals, at the paths that the run names, need none if the user
        // has started them before.
        if past.manifest.is_some() && consent == Consent::Missing && Self::was_made_here(run)? {
            note(&wrap("using your own copy of the system's files; pass --trust to use the ones in the archive", 0));
            files = Files::Original;
            past = Self::open_with(run, files)?;
        }

        if is_archive(run) && (past.manifest.is_some() || is_written) {
            let folder = unpack(run, &out.join(UNPACKED))?;
            note(&format!("unpacked: {}", folder.display()));
            // `origin` stays the path that the user named.
            past = Self { origin: run.to_owned(), ..Self::open_with(&folder, files)? };
        }

        if let Some(manifest) = &past.manifest {
            // Warn of the source folders that were only packed in part.
            for project in manifest.projects.iter().filter(|project| project.missing_count > 0) {
                note(&wrap(&project.summary(), 0));
            }
            link_programs(manifest, &past.folder.join(SYSTEM))?;
        }
        // A run has probably come from elsewhere too if it names a working directory (`started_in`) that
        // `recorded_start` can't find here.
        let lacks_working_directory = past.started_in.is_some() && past.recorded_start().is_none();
        if is_archive(run) || past.manifest.is_some() || lacks_working_directory {
            past.find_programs();
        }
        Ok(past)
    }

    /// Whether the user has the files that a run names, and has started them before.
    fn was_made_here(run: &Path) -> Result<bool> {
        let mut past = Self::open_with(run, Files::Original)?;

        let working_dir = std::env::current_dir()?;
        // The clone is a dummy for the output path that `enter_working_directory` makes absolute.
        let is_trusted =
            past.enter_working_directory(&mut working_dir.clone()).is_ok() && past.check_already_trusted().is_ok();
        std::env::set_current_dir(working_dir)?;
        Ok(is_trusted)
    }

    /// Fails if the run's programs are missing, or can't be started without new consent.
    fn check_already_trusted(&self) -> Result<()> {
        // Build the nodes' command without running any of the user's programs, not even to ask for a version.
        let launch = self.system()?.untrusted_launch(self.foreign.as_ref())?;
        self.admit_programs(&launch, Consent::Missing)
    }

    /// Lets the packed files take the place of the sender's.
    pub(super) fn relocate(&mut self) -> Result<()> {
        let Some(manifest) = &self.manifest else { return Ok(()) };
        let system = self.folder.join(SYSTEM);
        if let Some(description) = &manifest.description {
            self.plan.algorithm = system.join(description).to_string_lossy().into_owned();
        }

        let system = system.canonicalize()?;
        for word in self.script.iter_mut().flat_map(|script| &mut script.command) {
            *word = manifest.relocated(word, &system);
        }
        Ok(())
    }

    /// The working directory for a replay of packed files. Adjusts the run's paths so that they work from there.
    pub(super) fn start_of_packed(&mut self) -> Result<Option<PathBuf>> {
        // `start` is where the replay starts. It and `description` are relative to the packed folder.
        let Some(Manifest { start, description, .. }) = &self.manifest else { return Ok(None) };
        if let Some(description) = description {
            self.plan.algorithm = relative(start, description).to_string_lossy().into_owned();
        }
        self.foreign = self.foreign.as_ref().map(|node| node.with_paths(absolute_if_present));

        let start = self.folder.join(SYSTEM).join(start);
        Ok(Some(start.canonicalize().with_context(|| format!("failed to find {}", start.display()))?))
    }

    /// Replaces each program of `--bin` that only the sender has by one with the same name.
    fn find_programs(&mut self) {
        let run = self.origin.canonicalize().unwrap_or_default();
        let places = Vec::from_iter(run.ancestors().chain(self.recorded_start()).chain([Path::new(".")]));
        self.foreign = self.foreign.as_ref().map(|node| node.with_paths(|file| find_program(file, &places)));
    }
}

fn absolute_if_present(file: &Path) -> PathBuf {
    absolute(file).ok().filter(|file| file.exists()).unwrap_or_else(|| file.to_owned())
}

/// The path to use for a program: `file` if it is in one of `places` or in `PATH`, and else a replacement if there is
/// one.
fn find_program(file: &Path, places: &[&Path]) -> PathBuf {
    let exists = places.iter().any(|place| place.join(file).exists()) || searched(file).exists();
    // A name with a tag refers to an image.
    if exists || has_tag(file) || file.as_os_str().is_empty() {
        return file.to_owned();
    }

    if let Some(replacement) = find_by_name(file) {
        report_replacement(&replacement, file);
        return replacement;
    }

    let advice = format!("the run is missing {}; put your copy in this directory, or use --bin", file.display());
    note(&wrap(&advice, 0));
    file.to_owned()
}

/// Unpacks an archive below `parent`, unless that was done before, and returns its folder. The folder's name has a
/// hash, so trust in one archive does not extend to another.
fn unpack(archive: &Path, parent: &Path) -> Result<PathBuf> {
    let hash = sha256(archive).with_context(|| format!("failed to read {}", archive.display()))?;
    let folder = parent.join(format!("{:.60}-{hash:.20}", archive.file_stem().unwrap_or_default().to_string_lossy()));

    if !folder.is_dir() {
        let failed = || format!("failed to create {}", folder.display());
        fs::create_dir_all(parent).with_context(failed)?;
        // Unpack into a temporary folder. The result is `None` if the file can't be opened as an archive.
        let draft = unzipped_in(archive, parent)?.with_context(failed)?;
        // Another process may have been faster.
        fs::rename(draft.path(), &folder)
            .or_else(|error| if folder.is_dir() { Ok(()) } else { Err(error) })
            .with_context(failed)?;
    }
    Ok(folder)
}

/// Links each program and image that the archive lacks to the user's own, or says where it belongs.
fn link_programs(manifest: &Manifest, system: &Path) -> Result<()> {
    for program in manifest.programs.iter().filter(|program| !system.join(program).exists()) {
        let place = system.join(program);
        let parent = place.parent().expect("it is below a folder");
        // Never write outside `system`: a folder that was unpacked by another tool may have symbolic links.
        let existing = parent.ancestors().find_map(|folder| folder.canonicalize().ok());
        anyhow::ensure!(
            existing.is_some_and(|folder| system.canonicalize().is_ok_and(|ours| folder.starts_with(ours))),
            "{} points outside its directory",
            place.display()
        );
        fs::create_dir_all(parent).with_context(|| format!("failed to create {}", parent.display()))?;
        // `root` is the sender's folder that was packed, which may exist here too.
        let original = manifest.root.join(program);
        match find_by_name(program).or(original.exists().then_some(original)) {
            Some(replacement) => {
                report_replacement(&replacement, program);
                let _ = fs::remove_file(&place);
                symlink(replacement, &place).with_context(|| format!("failed to create {}", place.display()))?;
            }
            None => {
                let name = quoted_path(Path::new(program.file_name().unwrap_or_default()));
                note(&wrap(
                    &format!(
                        "the archive is missing the system's {name}; put your copy in this directory or on your PATH"
                    ),
                    0,
                ));
            }
        }
    }
    Ok(())
}

/// The file with the same name in the current folder or in `PATH`.
fn find_by_name(file: &Path) -> Option<PathBuf> {
    absolute(searched(Path::new(file.file_name()?))).ok().filter(|found| found.exists())
}

fn report_replacement(replacement: &Path, original: &Path) {
    note(&wrap(&format!("using {} in place of the run's {}", replacement.display(), original.display()), 0));
}
