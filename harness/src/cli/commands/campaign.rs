//! `temblor campaign`: many runs from one file, with one result.

use std::path::{Path, PathBuf};
use std::time::SystemTime;

use anyhow::{Context, Result};

use super::{answer, answer_json, complain, note};
use crate::campaign::cells::Cell;
use crate::campaign::definition::{Budget, Definition};
use crate::campaign::folder::{CampaignFolder, FORMAT, Invocation};
use crate::campaign::outline::Outline;
use crate::campaign::pool::CampaignContext;
use crate::campaign::records::relocation::relocated;
use crate::campaign::regression::remembered;
use crate::campaign::regressions::{self, Regression};
use crate::campaign::reports::brief;
use crate::campaign::services::{self, Service};
use crate::campaign::session;
use crate::campaign::shard::Shard;
use crate::campaign::summary::Summary;
use crate::campaign::{junit, presets, report, schedule};
use crate::cli::CampaignArgs;
use crate::executor::processes::Interrupts;
use crate::host::exit::{Exit, usage};
use crate::host::files::{RECORD_MAX, read_named};
use crate::host::terminal::control;
use crate::host::text::{counted, harmless, seconds, wrap};
use crate::runner::execution::die_of_panics;
use crate::runner::sources::generator;
use crate::store::folder::point_latest;
use crate::systems::launch::Launch;
use crate::systems::trust::{Consent, admit, admit_folder, remember, remember_folder};

/// A campaign file, or a preset.
pub struct Written {
    /// Its name.
    pub name: String,
    /// Its text.
    pub text: String,
    /// The folder for relative paths in it.
    pub base: PathBuf,
}

/// A campaign that is ready to be run.
pub struct Prepared {
    /// For its files.
    pub folder: CampaignFolder,
    definition: Definition,
    invocation: Invocation,
}

impl Prepared {
    /// Keeps the failures of a new campaign in its own folder, so that it neither runs nor changes the user's regressions.
    pub(crate) fn with_own_regressions(self) -> Result<Self> {
        let own = self.folder.below("regressions");
        self.with_regressions(&own)
    }

    /// Keeps the failures in the folder that all searches and explorations of the system share.
    pub(crate) fn with_remembered_failures(self) -> Result<Self> {
        let shared = remembered::folder(self.folder.path(), &self.definition.name);
        self.with_regressions(&shared)
    }

    fn with_regressions(mut self, folder: &Path) -> Result<Self> {
        let own = absolute(folder)?;
        remember_folder(&own);
        (self.definition.regressions, self.invocation.regressions) = (own.clone(), own);
        self.folder.record(&self.invocation)?;
        Ok(self)
    }
}

/// How much a search prints of its result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Detail {
    /// One screen.
    Brief,
    /// Its tables too.
    Full,
}

impl Detail {
    pub(crate) fn of(is_verbose: bool) -> Self {
        if is_verbose { Self::Full } else { Self::Brief }
    }
}

/// Begins or continues a campaign.
pub fn campaign(args: &CampaignArgs, detail: Detail) -> Result<Exit> {
    let prepared = match &args.resume {
        Some(path) => resumed(path, args)?,
        None => begun(args, asked(args.file.as_deref().unwrap_or_default())?)?,
    };
    conduct(&prepared, args, detail)
}

/// Makes all runs that are left, and prints the result.
///
/// # Errors
/// The journal can't be read.
pub fn conduct(
    Prepared { folder, definition, invocation }: &Prepared,
    args: &CampaignArgs,
    detail: Detail,
) -> Result<Exit> {
    die_of_panics();
    let interrupts = Interrupts::listen_urgently().context("failed to listen for signals")?;
    let context = CampaignContext { definition, seed: invocation.seed, folder, shard: invocation.shard, interrupts };
    let (entries, failed) = session::run(&context, || {
        announce(&context);
        mark_as_running(&context, args);
    })?;
    failed.iter().for_each(complain);
    let mut summary = Summary::of_entries(&invocation.outline, invocation.seed, &entries, &[invocation.shard]);
    summary.add_saved_runs(folder);
    let unpublished = publish(&summary, folder, args.json, detail);
    if !summary.regressions.is_empty() || summary.failures.iter().any(|failure| failure.regression.is_some()) {
        let folder = report::regressions_option(folder.path());
        note(&format!(
            "saved: temblor regressions list{folder}\nafter a fix:  temblor regressions verify --close{folder}"
        ));
    }
    let unlinked = if args.resume.is_none() { point_latest(&args.out, folder.path()).err() } else { None };
    let unpublished = unpublished.or(unlinked);
    let exit = Exit::of_code(summary.exit);
    // Other problems never hide a violation.
    unpublished.iter().for_each(complain);
    let whole = failed.is_none() && unpublished.is_none();
    Ok(if whole { exit } else { exit.worst(Exit::Failed) })
}

/// Lets `explain` find the campaign, and see that it has not ended, even if it is killed. An error here shows again in the end.
fn mark_as_running(CampaignContext { definition, folder, .. }: &CampaignContext<'_>, args: &CampaignArgs) {
    let _ = std::fs::remove_file(folder.below("campaign.json"));
    // Moving the link would take away what the campaign reads through it.
    let programs = definition.cells.iter().map(|cell| &cell.launch.program);
    let mut inputs = [&definition.regressions, &definition.base].into_iter().chain(programs);
    if args.resume.is_none() && !inputs.any(|path| path.iter().any(|name| name == "latest")) {
        let _ = point_latest(&args.out, folder.path());
    }
}

/// A new campaign, with its folder.
///
/// # Errors
/// The file has a mistake, or its folder can't be made.
pub fn begun(args: &CampaignArgs, Written { name, text, base }: Written) -> Result<Prepared> {
    let defined = Definition::new(&name, &text, &base);
    let file = args.file.as_ref().unwrap_or(&name);
    let mut definition = defined.map_err(|mistake| usage(mistake.show(file, &text)))?;
    let seed = match (&args.seed, &args.seed_from) {
        (Some(seed), _) => *seed,
        (None, Some(_)) => schedule::seed_of_day(SystemTime::now()),
        (None, None) => definition.seed.unwrap_or_else(generator::fresh_seed),
    };
    match (args.runs, args.time) {
        (Some(runs), _) => definition.budget = Budget::Runs(runs),
        (None, Some(time)) => definition.budget = Budget::Time(time),
        (None, None) => {}
    }
    let variable = |name: &str| std::env::var(name).ok();
    let shard = args.shard.as_ref().map(|text| Shard::parse(text, variable)).transpose()?.unwrap_or_default();
    definition.seed = Some(seed);
    definition.jobs = args.jobs.map(|jobs| jobs as usize).or(definition.jobs);
    definition.canary &= !args.no_canary;
    definition.keep = args.keep.unwrap_or(definition.keep);
    if let Some(regressions) = &args.regressions {
        definition.regressions = absolute(regressions)?;
    }
    let time_us = match definition.budget {
        Budget::Runs(_) => None,
        Budget::Time(time) => Some(time),
    };
    let invocation = Invocation {
        format: FORMAT,
        temblor: env!("CARGO_PKG_VERSION").to_owned(),
        outline: Outline::of(&definition),
        base,
        seed,
        time_us,
        shard,
        jobs: definition.jobs,
        canary: definition.canary,
        keep: definition.keep,
        regressions: definition.regressions.clone(),
    };
    CampaignFolder::check_scratch()?;
    let folder = CampaignFolder::create(&args.out, &text, &invocation)?;
    // This makes it possible to resume it.
    foreign(&definition).for_each(remember);
    remember_folder(&definition.regressions);
    Ok(Prepared { folder, definition, invocation })
}

/// A resumed campaign.
fn resumed(path: &Path, args: &CampaignArgs) -> Result<Prepared> {
    let (folder, text, invocation) = CampaignFolder::open(path)?;
    let (text, invocation) = relocated(&folder, &text, &invocation).unwrap_or((text, invocation));
    let mut definition = CampaignFolder::define(&text, &invocation)?;
    definition.jobs = args.jobs.map(|jobs| jobs as usize).or(definition.jobs);
    admit(foreign(&definition), path, Consent::of(args.trust))?;
    // Only now may their versions and modules be asked for.
    definition.cells.iter().try_for_each(|cell| cell.system.launch(cell.foreign.as_ref()).map(drop))?;
    admit_folder(&definition.regressions, path, Consent::of(args.trust))?;
    if invocation.temblor != env!("CARGO_PKG_VERSION") {
        note(&format!(
            "this campaign was started by temblor {}; the remaining seeds may generate different plans",
            invocation.temblor
        ));
    }
    Ok(Prepared { folder, definition, invocation })
}

/// The commands of the user's own programs.
fn foreign(definition: &Definition) -> impl Iterator<Item = &Launch> {
    let is_foreign = |cell: &&Cell| cell.foreign.is_some() || cell.launch.is_described();
    definition.cells.iter().filter(is_foreign).map(|cell| &cell.launch)
}

/// The campaign file or preset with this name.
fn asked(file: &str) -> Result<Written> {
    let path = Path::new(file);
    if !path.exists()
        && let Some(preset) = presets::find(file)
    {
        let (name, text) = (preset.name.to_owned(), preset.text.to_owned());
        return Ok(Written { name, text, base: absolute(Path::new("."))? });
    }
    let text = read_named(path, RECORD_MAX).map_err(|error| {
        let known: Vec<&str> = presets::PRESETS.iter().map(|preset| preset.name).collect();
        usage(format!("failed to read the campaign {file}: {error}; the presets are {}", known.join(", ")))
    })?;
    let name = path.file_stem().map_or_else(|| "campaign".to_owned(), |name| name.to_string_lossy().into_owned());
    let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."));
    Ok(Written { name, text, base: absolute(folder)? })
}

pub fn absolute(path: &Path) -> Result<PathBuf> {
    std::path::absolute(path).with_context(|| format!("failed to find {}", path.display()))
}

fn announce(context: &CampaignContext<'_>) {
    let definition = context.definition;
    let budget = match definition.budget {
        Budget::Runs(runs) => counted(runs, "run", "runs"),
        Budget::Time(time) => format!("{} s", seconds(time)),
    };
    let shard = if context.shard.of > 1 { format!(", shard {}", context.shard) } else { String::new() };
    let cells = counted(definition.cells.len(), "combination", "combinations");
    note(&wrap(&format!("{}: {cells}, {budget}{shard}, seed {}", definition.name, context.seed), 0));
    note(&format!("files: {}", context.folder.path().display()));
    // `temblor regressions add` writes here, but a campaign looks beside its file.
    let here = Path::new("regressions");
    let is_ours = |kept: &Regression| {
        definition.cells.iter().any(|cell| kept.is_of(cell, &kept.base(&absolute(here).unwrap_or_default())))
    };
    let is_elsewhere = here.canonicalize().ok() != definition.regressions.canonicalize().ok();
    let has_own = absolute(context.folder.path()).is_ok_and(|folder| definition.regressions.starts_with(folder));
    if is_elsewhere
        && !has_own
        && !remembered::is_used(context)
        && regressions::load(here).is_ok_and(|all| all.iter().any(is_ours))
    {
        note("skipping the failures in ./regressions; to run them, add --regressions regressions");
    }
}

/// Writes and prints the result of a campaign. If writing fails, that is the result.
pub fn publish(summary: &Summary, folder: &CampaignFolder, json: bool, detail: Detail) -> Option<anyhow::Error> {
    // People also read these files on terminals.
    let text = harmless(&report::text(summary, folder.path()));
    let failures = harmless(&report::failures(summary, folder.path()));
    let data = serde_json::to_string_pretty(summary).expect("a summary is plain data") + "\n";
    let files = [
        ("campaign.json", &data),
        ("matrix.txt", &text),
        ("FAILURES.md", &failures),
        ("junit.xml", &junit::junit(summary, folder.path())),
        ("index.html", &crate::campaign::page::page(summary, folder.path())),
    ];
    let written = files.iter().try_for_each(|(name, text)| folder.write(name, text));
    let brief = if detail == Detail::Brief { brief::text(summary, folder.path()) } else { None };
    let said = if json { answer_json(data.trim_end()) } else { answer(brief.as_ref().unwrap_or(&text)) };
    let served = match Service::of_environment(|name| std::env::var(name).ok()) {
        Some(Service::GitHub(path)) => {
            crate::host::terminal::workflow_commands(services::annotations(summary, folder.path()).trim_end());
            path.map_or(Ok(()), |path| append(&path, &services::step_summary(summary, &failures)))
        }
        Some(Service::GitLab) => {
            control(services::SECTION_BEGINS);
            note(services::section(summary, &text).trim_end());
            control(services::SECTION_ENDS);
            Ok(())
        }
        None => Ok(()),
    };
    note(&format!("page:  {}", folder.below("index.html").display()));
    note(&format!("files: {}", folder.path().display()));
    written.and(said).and(served).err()
}

fn append(path: &Path, text: &str) -> Result<()> {
    use std::io::Write as _;
    let file = std::fs::OpenOptions::new().append(true).create(true).open(path);
    let written = file.and_then(|mut file| file.write_all(text.as_bytes()));
    written.with_context(|| format!("failed to write the step summary {}", path.display()))
}
