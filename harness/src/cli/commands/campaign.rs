//! `temblor campaign`: starts or resumes a campaign, and publishes its result.
//!
//! [`prepare_new`] or [`prepare_resumed`] reads the campaign's [`Definition`], and [`run_campaign`] runs it. Searches
//! and explorations are campaigns too. A resumed folder may come from a stranger, so its programs need the user's
//! consent.

use std::path::{Path, PathBuf};
use std::time::SystemTime;

use anyhow::{Context, Result};

use super::{answer, answer_json, complain, note};
use crate::campaign::records::context::CampaignContext;
use crate::campaign::records::folder::{CampaignFolder, FORMAT, Invocation};
use crate::campaign::records::outline::Outline;
use crate::campaign::records::relocation::relocated;
use crate::campaign::regression::regressions;
use crate::campaign::regression::remembered;
use crate::campaign::reports::brief;
use crate::campaign::reports::services::{self, Service};
use crate::campaign::reports::summary::Summary;
use crate::campaign::reports::{junit, report};
use crate::campaign::session;
use crate::campaign::settings::definition::{Budget, Definition};
use crate::campaign::settings::shard::Shard;
use crate::campaign::settings::{presets, schedule};
use crate::cli::args::CampaignArgs;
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

/// The text of a campaign file or of a preset, before it is parsed.
pub(super) struct CampaignSource {
    /// The campaign's name, unless the text sets one.
    pub name: String,
    /// The TOML source.
    pub text: String,
    /// The folder for relative paths in the text.
    pub base: PathBuf,
}

/// A campaign that is ready to be run.
pub(super) struct PreparedCampaign {
    /// The folder for the campaign's files.
    pub folder: CampaignFolder,
    definition: Definition,
    invocation: Invocation,
}

impl PreparedCampaign {
    /// Keeps a new campaign's failures in its own folder, so that it neither runs nor changes the user's regressions.
    pub(crate) fn with_own_regressions(self) -> Result<Self> {
        let folder = self.folder.below("regressions");
        self.with_regressions(&folder)
    }

    /// Keeps the failures in the folder that all searches and explorations of the system share.
    pub(crate) fn with_remembered_failures(self) -> Result<Self> {
        let shared = remembered::folder(self.folder.path(), &self.definition.name);
        self.with_regressions(&shared)
    }

    /// Saves failures in `folder`, and marks it as trusted so that resuming needs no consent to write there.
    fn with_regressions(mut self, folder: &Path) -> Result<Self> {
        let folder = absolute(folder)?;
        remember_folder(&folder);
        self.definition.regressions.clone_from(&folder);
        self.invocation.regressions = folder;
        self.folder.record(&self.invocation)?;
        Ok(self)
    }
}

/// How much a run or a search prints of its result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Detail {
    /// One screen.
    Brief,
    /// Every property and its witnesses, or the tables of a search.
    Full,
}

impl Detail {
    pub(crate) fn of(is_verbose: bool) -> Self {
        if is_verbose { Self::Full } else { Self::Brief }
    }
}

/// Begins or continues a campaign.
pub(super) fn campaign(args: &CampaignArgs) -> Result<Exit> {
    let prepared = match &args.resume {
        Some(path) => prepare_resumed(path, args)?,
        None => prepare_new(args, read_file_or_preset(args.file.as_deref().unwrap_or_default())?)?,
    };
    run_campaign(&prepared, args)
}

/// Makes all runs that are left, and prints the result.
///
/// # Errors
/// The journal can't be read.
pub(crate) fn run_campaign(
    PreparedCampaign { folder, definition, invocation }: &PreparedCampaign,
    args: &CampaignArgs,
) -> Result<Exit> {
    // A panic in any task ends the process, and the first signal ends the runs at once.
    die_of_panics();
    let interrupts = Interrupts::listen_urgently().context("failed to listen for signals")?;
    let context = CampaignContext { definition, seed: invocation.seed, folder, shard: invocation.shard, interrupts };
    // `run_error` is what ended the runs early. The closure is called before the first run, once this process has
    // locked the journal.
    let (entries, run_error) = session::run(&context, || {
        announce(&context);
        mark_as_running(&context, args);
    })?;

    // The finished runs are reported even after an error.
    let mut summary = Summary::new(&invocation.outline, invocation.seed, &entries, &[invocation.shard]);
    summary.add_saved_runs(folder);
    if let Some(error) = &run_error {
        complain(error);
        summary.add_error();
    }
    let publish_error = publish(&summary, folder, args.json, Detail::of(args.verbose));
    if !summary.regressions.is_empty() || summary.failures.iter().any(|failure| failure.regression.is_some()) {
        let folder = report::regressions_option(folder.path());
        note(&format!(
            "saved: temblor regressions list{folder}\nafter a fix:  temblor regressions verify --close{folder}"
        ));
    }
    let link_error = if args.resume.is_none() { point_latest(&args.out, folder.path()).err() } else { None };
    let output_error = publish_error.or(link_error);
    if let Some(error) = &output_error {
        complain(error);
    }

    let exit = Exit::of_code(summary.exit);
    Ok(if output_error.is_some() { exit.worst(Exit::Failed) } else { exit })
}

/// Removes an earlier result and points the link `latest` here, so that `explain` finds the campaign and sees that it
/// has not ended, even after a kill. Errors are ignored, because they show again at the end.
fn mark_as_running(CampaignContext { definition, folder, .. }: &CampaignContext<'_>, args: &CampaignArgs) {
    let _ = std::fs::remove_file(folder.below("campaign.json"));

    // The link stays where it is if the campaign reads its inputs through it.
    let programs = definition.cells.iter().map(|cell| &cell.launch.program);
    let mut inputs = [&definition.regressions, &definition.base].into_iter().chain(programs);
    if args.resume.is_none() && !inputs.any(|path| path.iter().any(|name| name == "latest")) {
        let _ = point_latest(&args.out, folder.path());
    }
}

/// Prepares a new campaign, and creates its folder.
///
/// # Errors
/// The file has a mistake, or its folder can't be made.
pub(crate) fn prepare_new(
    args: &CampaignArgs,
    CampaignSource { name, text, base }: CampaignSource,
) -> Result<PreparedCampaign> {
    let defined = Definition::new(&name, &text, &base);
    let file = args.file.as_ref().unwrap_or(&name);
    let mut definition = defined.map_err(|mistake| usage(mistake.show(file, &text)))?;

    let seed = match (&args.seed, &args.seed_from) {
        (Some(seed), _) => *seed,
        // The only value of `--seed-from` is `date`.
        (None, Some(_)) => schedule::seed_of_day(SystemTime::now()),
        (None, None) => definition.seed.unwrap_or_else(generator::fresh_seed),
    };
    let shard = match &args.shard {
        Some(text) => Shard::parse(text, |name| std::env::var(name).ok())?,
        None => Shard::default(),
    };
    definition.seed = Some(seed);
    apply_overrides(args, &mut definition)?;

    let time_us = match definition.budget {
        Budget::Runs(_) => None,
        Budget::Time(time) => Some(time),
    };
    let invocation = Invocation {
        format: FORMAT,
        temblor: env!("CARGO_PKG_VERSION").to_owned(),
        // The outline has what the summary needs of the definition, such as its name and cells.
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
    // Fail before creating any files if the scratch folder, `$TEMBLOR_SCRATCH`, is not writable.
    CampaignFolder::check_scratch()?;
    let folder = CampaignFolder::create(&args.out, &text, &invocation)?;

    // The user has chosen these programs and this folder, so resuming will need no further consent.
    user_programs(&definition).for_each(remember);
    remember_folder(&definition.regressions);
    Ok(PreparedCampaign { folder, definition, invocation })
}

/// Lets the command line override the settings of the campaign file.
fn apply_overrides(args: &CampaignArgs, definition: &mut Definition) -> Result<()> {
    match (args.runs, args.time) {
        (Some(runs), _) => definition.budget = Budget::Runs(runs),
        (None, Some(time)) => definition.budget = Budget::Time(time),
        (None, None) => {}
    }
    definition.jobs = args.jobs.map(|jobs| jobs as usize).or(definition.jobs);
    definition.canary &= !args.no_canary;
    // `keep` selects the runs whose folders are kept.
    definition.keep = args.keep.unwrap_or(definition.keep);
    if let Some(regressions) = &args.regressions {
        definition.regressions = absolute(regressions)?;
    }
    Ok(())
}

/// Prepares to resume the campaign in this folder.
fn prepare_resumed(path: &Path, args: &CampaignArgs) -> Result<PreparedCampaign> {
    let (folder, text, invocation) = CampaignFolder::open(path)?;
    // If the project has moved, its paths are updated.
    let (text, invocation) = relocated(&folder, &text, &invocation).unwrap_or((text, invocation));
    let mut definition = CampaignFolder::define(&text, &invocation)?;
    definition.jobs = args.jobs.map(|jobs| jobs as usize).or(definition.jobs);

    // Consent comes first, because checking a launch runs the programs to ask for their versions and modules.
    admit(user_programs(&definition), path, Consent::of(args.trust))?;
    for cell in &definition.cells {
        // This only checks that the nodes can be launched; it starts none.
        cell.system.launch(cell.foreign.as_ref())?;
    }
    admit_folder(&definition.regressions, path, Consent::of(args.trust))?;

    if invocation.temblor != env!("CARGO_PKG_VERSION") {
        note(&format!(
            "this campaign was started by temblor {}; the remaining seeds may generate different plans",
            invocation.temblor
        ));
    }
    Ok(PreparedCampaign { folder, definition, invocation })
}

/// The launch commands that come from the user: their node programs, and the commands in their descriptions.
fn user_programs(definition: &Definition) -> impl Iterator<Item = &Launch> {
    definition.cells.iter().filter(|cell| cell.foreign.is_some() || cell.launch.is_described()).map(|cell| &cell.launch)
}

/// The campaign file with this name or, if there is none, the preset.
fn read_file_or_preset(file: &str) -> Result<CampaignSource> {
    let path = Path::new(file);
    if !path.exists()
        && let Some(preset) = presets::find(file)
    {
        return Ok(CampaignSource {
            name: preset.name.to_owned(),
            text: preset.text.to_owned(),
            base: absolute(Path::new("."))?,
        });
    }

    let text = read_named(path, RECORD_MAX).map_err(|error| {
        let known: Vec<&str> = presets::PRESETS.iter().map(|preset| preset.name).collect();
        usage(format!("failed to read the campaign {file}: {error}; the presets are {}", known.join(", ")))
    })?;
    let name = path.file_stem().map_or_else(|| "campaign".to_owned(), |name| name.to_string_lossy().into_owned());
    let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."));
    Ok(CampaignSource { name, text, base: absolute(folder)? })
}

pub(crate) fn absolute(path: &Path) -> Result<PathBuf> {
    std::path::absolute(path).with_context(|| format!("failed to find {}", path.display()))
}

/// Prints what the campaign is about to do.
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

    if overlooks_local_regressions(context) {
        note("skipping the failures in ./regressions; to run them, add --regressions regressions");
    }
}

/// Whether `./regressions` has failures of the campaign's systems that the user may expect it to retry.
/// `temblor regressions add` writes there, but a campaign looks beside its file.
fn overlooks_local_regressions(context: &CampaignContext<'_>) -> bool {
    let definition = context.definition;
    let local = Path::new("regressions");
    let uses_local = local.canonicalize().ok() == definition.regressions.canonicalize().ok();
    let uses_campaign_folder =
        absolute(context.folder.path()).is_ok_and(|folder| definition.regressions.starts_with(folder));
    let shares_with_searches = remembered::is_used(context);
    if uses_local || uses_campaign_folder || shares_with_searches {
        return false;
    }

    let Ok(saved_failures) = regressions::load(local) else { return false };
    let local = absolute(local).unwrap_or_default();
    // A failure belongs to a cell with the same system and program. `base` is the folder for its relative paths.
    saved_failures.iter().any(|saved| definition.cells.iter().any(|cell| saved.is_of(cell, &saved.base(&local))))
}

/// Writes a campaign's reports, prints its result, and passes that to CI. Tries all three, and returns the first error.
pub(super) fn publish(summary: &Summary, folder: &CampaignFolder, json: bool, detail: Detail) -> Option<anyhow::Error> {
    // Control characters are escaped, because people also read these files on terminals.
    let text = harmless(&report::text(summary, folder.path()));
    let failures = harmless(&report::failures(summary, folder.path()));
    let data = serde_json::to_string_pretty(summary).expect("a summary is plain data") + "\n";
    let files = [
        ("campaign.json", &data),
        ("matrix.txt", &text),
        ("FAILURES.md", &failures),
        ("junit.xml", &junit::junit(summary, folder.path())),
        ("index.html", &crate::campaign::reports::page::page(summary, folder.path())),
    ];
    let written = files.iter().try_for_each(|(name, text)| folder.write(name, text));

    let brief = if detail == Detail::Brief { brief::text(summary, folder.path()) } else { None };
    let printed = if json { answer_json(data.trim_end()) } else { answer(brief.as_ref().unwrap_or(&text)) };
    let reported = report_to_ci(summary, folder, &text, &failures);

    note(&format!("page:  {}", folder.below("index.html").display()));
    note(&format!("files: {}", folder.path().display()));
    written.and(printed).and(reported).err()
}

/// On GitHub, adds annotations and a step summary. On GitLab, adds a section to the job's log.
fn report_to_ci(summary: &Summary, folder: &CampaignFolder, text: &str, failures: &str) -> Result<()> {
    match Service::of_environment(|name| std::env::var(name).ok()) {
        Some(Service::GitHub(step_summary)) => {
            crate::host::terminal::workflow_commands(services::annotations(summary, folder.path()).trim_end());
            if let Some(path) = step_summary {
                append(&path, &services::step_summary(summary, failures))?;
            }
        }
        Some(Service::GitLab) => {
            // `control` prints GitLab's markers with their control characters intact.
            control(services::SECTION_BEGINS);
            note(services::section(summary, text).trim_end());
            control(services::SECTION_ENDS);
        }
        None => {}
    }
    Ok(())
}

fn append(path: &Path, text: &str) -> Result<()> {
    use std::io::Write as _;
    let file = std::fs::OpenOptions::new().append(true).create(true).open(path);
    let written = file.and_then(|mut file| file.write_all(text.as_bytes()));
    written.with_context(|| format!("failed to write the step summary {}", path.display()))
}
