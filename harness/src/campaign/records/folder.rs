//! The folder of a campaign.
//!
//! ```text
//! campaign.toml    what was asked for, word by word
//! invocation.json  what the command line said: seed, budget, shard
//! runs.jsonl       a line for each finished run, synced
//! counts.json      the runs that a very long journal has no lines for
//! runs/000017/     a run that failed: history, trace, logs; the smallest plan's run in shrunk/
//! campaign.json    what it came to, as data
//! matrix.txt       the same for people
//! FAILURES.md      each distinct failure, explained
//! junit.xml        the same for CI
//! index.html       the same for a browser
//! ```

use std::cmp::Reverse;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::migration;
use super::outline::{Combination, Outline};
use crate::campaign::settings::definition::{Budget, Definition, Purpose};
use crate::campaign::settings::shard::Shard;
use crate::config::options::Keep;
use crate::host::exit::usage;
use crate::host::files::{RECORD_MAX, read_text, read_within, remove_folder, replace};
use crate::host::paths::seen_from;
use crate::host::sort::SortCold;
use crate::store::folder;

/// The name of the folder for temporary runs.
pub const SCRATCH: &str = ".scratch";
/// Starts the name of the folder in which the plan of a regression failed.
pub(crate) const SAVED: &str = "saved-";

/// The format version of a campaign's files.
pub const FORMAT: u32 = 1;
/// The most earlier campaigns to read.
const EARLIER: usize = 30;

/// The folder of a campaign's files.
#[derive(Clone, Debug)]
pub struct CampaignFolder {
    path: PathBuf,
}

/// The command line's settings for all sessions of a campaign on one shard.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Invocation {
    /// [`FORMAT`].
    pub format: u32,
    /// The version of temblor.
    pub temblor: String,
    /// What it runs.
    #[serde(flatten)]
    pub outline: Outline,
    /// Where the campaign file's paths begin.
    pub base: PathBuf,
    /// The seed of all plans.
    pub seed: u64,
    /// How long, in us, if the budget is no number of runs.
    pub time_us: Option<u64>,
    /// Which shard.
    pub shard: Shard,
    /// The most simultaneous runs.
    pub jobs: Option<usize>,
    /// Whether the campaign must find a planted bug.
    pub canary: bool,
    /// Which run folders to keep.
    pub keep: Keep,
    /// The folder that keeps failures for the next campaign.
    pub regressions: PathBuf,
}

/// The content of `invocation.json`.
#[derive(Serialize)]
struct RecordedInvocation<'a> {
    #[serde(flatten)]
    invocation: &'a Invocation,
    /// Where the campaign began, so that a later session can tell how it has moved.
    #[serde(skip_serializing_if = "Option::is_none")]
    folder: Option<&'a str>,
}

impl Invocation {
    /// The budget.
    pub fn budget(&self) -> Budget {
        match (self.outline.runs, self.time_us) {
            (Some(runs), _) => Budget::Runs(runs),
            (None, time) => Budget::Time(time.unwrap_or(0)),
        }
    }

    /// Parses the `invocation.json` of any release; `text` is the campaign file beside it.
    fn parse(json: &str, place: &Path, text: &str) -> Result<Self> {
        let wrong = |error: serde_json::Error| usage(format!("{}: {error}", place.display()));
        let mut fields = Value::from(serde_json::from_str::<Map<String, Value>>(json).map_err(wrong)?);
        let word = |key: &str| fields[key].as_str().unwrap_or_default();
        if let Some(format) = fields["format"].as_u64().filter(|format| *format > FORMAT.into()) {
            return Err(usage(format!(
                "{} has format {format}, but this temblor ({}) reads format {FORMAT}: temblor {} wrote it",
                place.display(),
                env!("CARGO_PKG_VERSION"),
                word("temblor")
            )));
        }
        if fields.get("cells").is_none() && fields.get("left_out").is_none() {
            let defined = migration::definition(word("name"), text, Path::new(word("base")), Purpose::Outline);
            let outline = Outline::of(&defined.map_err(|mistake| usage(mistake.show("campaign.toml", text)))?);
            (fields["cells"], fields["left_out"]) = (json!(outline.cells), json!(outline.left_out));
        }
        serde_json::from_value(fields).map_err(wrong)
    }

    /// The campaign file with the combinations that it began with: this version may know more algorithms, or allow more faults.
    fn as_begun(&self, text: &str) -> Result<Definition> {
        let Self { outline, base, .. } = self;
        let today = Definition::with_purpose(&outline.name, text, base, Purpose::Resume);
        let migrated = || outline.select(&migration::definition(&outline.name, text, base, Purpose::Resume).ok()?).ok();
        let today = match today {
            Ok(today) => today,
            Err(mistake) => return migrated().ok_or_else(|| usage(mistake.show("campaign.toml", text))),
        };
        match outline.select(&today).or_else(|lacking| migrated().ok_or(lacking)) {
            Ok(definition) => Ok(definition),
            // A description has another name when it is seen from another folder.
            Err(_) if today.cells.len() == outline.cells.len() => Ok(today),
            Err(Combination { row, under, on }) => Err(usage(format!(
                "campaign.toml: the campaign started with {row} under {under} ({on}), which can't run here; \
                 start a new campaign to see why"
            ))),
        }
    }
}

impl CampaignFolder {
    /// Creates the folder of a new campaign in `results`.
    ///
    /// # Errors
    /// It can't be written.
    pub fn create(results: &Path, text: &str, invocation: &Invocation) -> Result<Self> {
        let shard = match invocation.shard.of {
            1 => String::new(),
            of => format!("-{}of{of}", invocation.shard.number),
        };
        let what = format!("campaign-{}{shard}", invocation.outline.name);
        let path = folder::create_group(results, &what, invocation.seed)?;
        let folder = Self { path };
        folder.write("campaign.toml", text)?;
        folder.record(invocation)?;
        folder.make("runs")?;
        Ok(folder)
    }

    /// Writes the settings of a new campaign.
    pub(crate) fn record(&self, invocation: &Invocation) -> Result<()> {
        let path = self.path.canonicalize().ok();
        let recorded = RecordedInvocation { invocation, folder: path.as_deref().and_then(Path::to_str) };
        self.write("invocation.json", &(serde_json::to_string_pretty(&recorded)? + "\n"))
    }

    /// Opens the folder of an existing campaign, with its definition and its settings.
    ///
    /// # Errors
    /// It is none.
    pub fn open(path: &Path) -> Result<(Self, String, Invocation)> {
        let read = |name: &str| {
            let path = path.join(name);
            read_text(&path, RECORD_MAX).map_err(|error| {
                usage(format!(
                    "{} is not a campaign directory: failed to read {name}: {error}",
                    path.parent().unwrap_or(&path).display()
                ))
            })
        };
        let (text, invocation) = (read("campaign.toml")?, read("invocation.json")?);
        // The folder may come from a stranger, and temblor deletes, extends and copies files in it.
        let runs = fs::read_dir(path.join("runs")).into_iter().flatten().flatten().map(|run| run.path());
        let mut changed = ["runs", "runs.jsonl", SCRATCH].map(|name| path.join(name)).into_iter().chain(runs);
        if let Some(link) = changed.find(|path| path.is_symlink()) {
            return Err(usage(format!("{} is a symbolic link; temblor won't write through it", link.display())));
        }
        let place = path.join("invocation.json");
        let invocation = Invocation::parse(&invocation, &place, &text)?;
        if invocation.outline.cells.is_empty() {
            return Err(usage(format!("{}: the campaign has nothing to run", place.display())));
        }
        if !invocation.shard.is_sound() {
            return Err(usage(format!("{}: shard {} does not exist", place.display(), invocation.shard)));
        }
        Ok((Self { path: path.to_owned() }, text, invocation))
    }

    /// The folder itself.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The journal.
    pub fn journal(&self) -> PathBuf {
        self.path.join("runs.jsonl")
    }

    /// The folder of run `k`, relative to this one.
    pub fn run(k: u64) -> String {
        format!("runs/{k:06}")
    }

    /// The folder of the run in which the plan of a regression failed, relative to this one.
    pub(crate) fn run_of_saved(name: &str) -> String {
        format!("runs/{SAVED}{}", name.replace('/', "-"))
    }

    /// A path inside it.
    pub fn below(&self, name: &str) -> PathBuf {
        self.path.join(name)
    }

    /// Writes a file in one step, so that readers see either the old or the new version.
    ///
    /// # Errors
    /// It can't be written.
    pub fn write(&self, name: &str, text: &str) -> Result<()> {
        let path = self.path.join(name);
        replace(&path, text.as_bytes()).with_context(|| format!("failed to write {}", path.display()))
    }

    /// Creates a folder inside it, if necessary.
    ///
    /// # Errors
    /// It can't be made.
    pub fn make(&self, name: &str) -> Result<PathBuf> {
        let path = self.path.join(name);
        fs::create_dir_all(&path).with_context(|| format!("failed to create {}", path.display()))?;
        Ok(path)
    }

    /// Deletes a folder inside it with all its files, if it exists.
    ///
    /// # Errors
    /// It is still there.
    pub fn remove(&self, name: &str) -> Result<()> {
        remove_folder(&self.path.join(name))
    }

    /// The definition from its file and the command line's settings.
    ///
    /// # Errors
    /// The file can no longer be read as one: a program is gone.
    pub fn define(text: &str, invocation: &Invocation) -> Result<Definition> {
        let defined = invocation.as_begun(text)?;
        Ok(Definition {
            seed: Some(invocation.seed),
            budget: invocation.budget(),
            jobs: invocation.jobs,
            canary: invocation.canary,
            keep: invocation.keep,
            regressions: invocation.regressions.clone(),
            ..defined
        })
    }
}

/// The results of earlier campaigns with the same name in the same results folder, and the names of their folders, latest first.
pub fn before(folder: &Path, campaign: &str) -> Vec<(String, Value)> {
    let Ok(own) = folder.canonicalize() else { return Vec::new() };
    let siblings = own.parent().map(fs::read_dir).into_iter().flatten().flatten().flatten();
    // The names of folders begin with the time, so later campaigns can be skipped.
    let is_earlier = |path: &PathBuf| !path.is_symlink() && name(path) < name(&own);
    let mut paths: Vec<PathBuf> = siblings.map(|entry| entry.path()).filter(is_earlier).collect();
    paths.sort_cold_by_key(|path| Reverse(name(path)));
    let read = |path: PathBuf| {
        let read: Value = serde_json::from_str(&read_within(&path, "campaign.json").ok()?).ok()?;
        (read["name"] == campaign).then(|| (name(&path), read))
    };
    paths.into_iter().filter_map(read).take(EARLIER).collect()
}

/// The regressions of the campaign in this folder, as seen from the current one; `None` if they are not on this machine.
pub(crate) fn regressions_of(folder: &Path) -> Option<PathBuf> {
    let invocation: Value = serde_json::from_str(&read_within(folder, "invocation.json").ok()?).ok()?;
    let recorded = PathBuf::from(invocation["regressions"].as_str()?);
    // `merge` collects those of a search beside its own folder.
    let merged = folder.with_file_name(recorded.file_name()?);
    let path = if recorded.extension().is_some() && merged.is_dir() { merged } else { recorded };
    seen_from(Path::new("."), &path).ok().filter(|path| path.is_dir())
}

/// The name of a folder.
pub fn name(path: &Path) -> String {
    path.file_name().unwrap_or_default().to_string_lossy().into_owned()
}
