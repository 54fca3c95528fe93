//! Creates and opens the folder of a campaign, which has all that is needed to resume the campaign or to report on it.
//!
//! ```text
//! campaign.toml    a copy of the campaign file
//! invocation.json  the settings from the command line: seed, budget, shard
//! runs.jsonl       the journal: a line for each finished run, synced
//! counts.json      the runs that a very long journal has no lines for
//! runs/000017/     a run that failed: history, trace, logs; the smallest plan's run in shrunk/
//! campaign.json    the result, as data
//! matrix.txt       the result, as text
//! FAILURES.md      each distinct failure, explained
//! junit.xml        the result for CI
//! index.html       the result for a browser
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
use crate::store::folder;

/// The name of the folder for temporary runs.
pub(crate) const SCRATCH: &str = ".scratch";
/// Starts the name of the folder in which the plan of a regression failed.
pub(crate) const SAVED: &str = "saved-";

/// The format version of a campaign's files.
pub(crate) const FORMAT: u32 = 1;
/// The most earlier campaigns to read.
const EARLIER_CAMPAIGNS_MAX: usize = 30;

/// The folder of a campaign's files.
#[derive(Clone, Debug)]
pub(crate) struct CampaignFolder {
    path: PathBuf,
}

/// The settings from the command line that started a campaign on one shard. They also apply whenever it is resumed.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Invocation {
    /// [`FORMAT`].
    pub format: u32,
    /// The version of temblor.
    pub temblor: String,
    /// The campaign's name and cells.
    #[serde(flatten)]
    pub outline: Outline,
    /// The folder for relative paths in the campaign file.
    pub base: PathBuf,
    /// The seed of all plans.
    pub seed: u64,
    /// The time budget in us, unless the budget is a number of runs.
    pub time_us: Option<u64>,
    /// The share of the runs that this folder has.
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
    /// Where the campaign began, so that a later invocation can tell how it has moved.
    #[serde(skip_serializing_if = "Option::is_none")]
    folder: Option<&'a str>,
}

impl Invocation {
    /// The budget.
    pub(crate) fn budget(&self) -> Budget {
        match (self.outline.runs, self.time_us) {
            (Some(runs), _) => Budget::Runs(runs),
            (None, time) => Budget::Time(time.unwrap_or(0)),
        }
    }

    /// Parses the `invocation.json` of any release; `text` is the campaign file beside it.
    fn parse(json: &str, path: &Path, text: &str) -> Result<Self> {
        let invalid = |error: serde_json::Error| usage(format!("{}: {error}", path.display()));
        let mut fields = Value::from(serde_json::from_str::<Map<String, Value>>(json).map_err(invalid)?);
        if let Some(format) = fields["format"].as_u64().filter(|format| *format > FORMAT.into()) {
            return Err(usage(format!(
                "{} has format {format}, but this temblor ({}) reads format {FORMAT}: temblor {} wrote it",
                path.display(),
                env!("CARGO_PKG_VERSION"),
                fields["temblor"].as_str().unwrap_or_default()
            )));
        }

        // Early releases recorded neither the cells nor the skipped cells (`left_out`), so both are derived from the
        // campaign file. `Purpose::Outline` reads only names, so the user's programs may be absent.
        if fields.get("cells").is_none() && fields.get("left_out").is_none() {
            let name = fields["name"].as_str().unwrap_or_default();
            let base = Path::new(fields["base"].as_str().unwrap_or_default());
            let defined = migration::definition(name, text, base, Purpose::Outline);
            let outline = Outline::of(&defined.map_err(|mistake| usage(mistake.show("campaign.toml", text)))?);
            fields["cells"] = json!(outline.cells);
            fields["left_out"] = json!(outline.left_out);
        }
        serde_json::from_value(fields).map_err(invalid)
    }

    /// Reads the campaign file by the rules of earlier releases; `None` unless that yields all cells of the outline.
    fn migrated(&self, text: &str) -> Option<Definition> {
        // With `Purpose::Resume`, reading the file starts none of its programs: it may come from a stranger.
        let definition = migration::definition(&self.outline.name, text, &self.base, Purpose::Resume).ok()?;
        self.outline.select(&definition).ok()
    }

    /// Reads the campaign file, and selects the cells that the campaign began with. This release may derive others from
    /// the same file, because it knows more algorithms or allows more faults.
    fn as_begun(&self, text: &str) -> Result<Definition> {
        let Self { outline, base, .. } = self;
        let current = match Definition::with_purpose(&outline.name, text, base, Purpose::Resume) {
            Ok(current) => current,
            Err(mistake) => return self.migrated(text).ok_or_else(|| usage(mistake.show("campaign.toml", text))),
        };

        // `select` fails with a cell of the outline that the definition lacks. Then try the rules of earlier releases.
        match outline.select(&current).or_else(|missing| self.migrated(text).ok_or(missing)) {
            Ok(definition) => Ok(definition),
            // An equal count suffices: a real system is named by its file's path, which depends on the current folder.
            Err(_) if current.cells.len() == outline.cells.len() => Ok(current),
            // These are the cell's system, its faults, and its sizes and executor.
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
    /// The folder can't be written.
    pub(crate) fn create(results: &Path, text: &str, invocation: &Invocation) -> Result<Self> {
        let shard = match invocation.shard.of {
            1 => String::new(),
            count => format!("-{}of{count}", invocation.shard.number),
        };
        let label = format!("campaign-{}{shard}", invocation.outline.name);
        let path = folder::create_group(results, &label, invocation.seed)?;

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

    /// Opens the folder of an existing campaign. Also returns the text of its campaign file, and its settings.
    ///
    /// # Errors
    /// The folder is not that of a campaign.
    pub(crate) fn open(path: &Path) -> Result<(Self, String, Invocation)> {
        let text = read_required(path, "campaign.toml")?;
        let invocation = read_required(path, "invocation.json")?;
        refuse_links(path)?;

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
    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// The journal.
    pub(crate) fn journal(&self) -> PathBuf {
        self.path.join("runs.jsonl")
    }

    /// The folder of the run with this number, relative to this one.
    pub(crate) fn run(run_number: u64) -> String {
        format!("runs/{run_number:06}")
    }

    /// The folder of the run in which the plan of a regression failed, relative to this one.
    pub(crate) fn run_of_saved(name: &str) -> String {
        format!("runs/{SAVED}{}", name.replace('/', "-"))
    }

    /// A path inside the campaign's folder.
    pub(crate) fn below(&self, name: &str) -> PathBuf {
        self.path.join(name)
    }

    /// Writes a file in one step, so that readers see either the old or the new version.
    ///
    /// # Errors
    /// The file can't be written.
    pub(crate) fn write(&self, name: &str, text: &str) -> Result<()> {
        let path = self.path.join(name);
        replace(&path, text.as_bytes()).with_context(|| format!("failed to write {}", path.display()))
    }

    /// Creates a subfolder, if necessary.
    ///
    /// # Errors
    /// The subfolder can't be created.
    pub(crate) fn make(&self, name: &str) -> Result<PathBuf> {
        let path = self.path.join(name);
        fs::create_dir_all(&path).with_context(|| format!("failed to create {}", path.display()))?;
        Ok(path)
    }

    /// Deletes a subfolder with all its files, if it exists.
    ///
    /// # Errors
    /// The subfolder can't be deleted.
    pub(crate) fn remove(&self, name: &str) -> Result<()> {
        remove_folder(&self.path.join(name))
    }

    /// Builds a campaign's definition from the text of its file and the command line's settings.
    ///
    /// # Errors
    /// The file is no longer valid, for example because a program is gone.
    pub(crate) fn define(text: &str, invocation: &Invocation) -> Result<Definition> {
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

/// Reads a file that every campaign folder has.
fn read_required(folder: &Path, name: &str) -> Result<String> {
    let path = folder.join(name);
    read_text(&path, RECORD_MAX).map_err(|error| {
        let folder = path.parent().unwrap_or(&path).display();
        usage(format!("{folder} is not a campaign directory: failed to read {name}: {error}"))
    })
}

/// Fails if a path that temblor deletes, extends or copies is a symbolic link. The folder may come from a stranger.
fn refuse_links(folder: &Path) -> Result<()> {
    let runs = fs::read_dir(folder.join("runs")).into_iter().flatten().flatten().map(|run| run.path());
    let mut written = ["runs", "runs.jsonl", SCRATCH].map(|name| folder.join(name)).into_iter().chain(runs);
    match written.find(|path| path.is_symlink()) {
        Some(link) => Err(usage(format!("{} is a symbolic link; temblor won't write through it", link.display()))),
        None => Ok(()),
    }
}

/// The folder name and the `campaign.json` of each earlier campaign with this name beside `folder`, latest first.
pub(crate) fn before(folder: &Path, campaign: &str) -> Vec<(String, Value)> {
    let Ok(own) = folder.canonicalize() else { return Vec::new() };
    let Some(Ok(siblings)) = own.parent().map(fs::read_dir) else { return Vec::new() };

    // The names of folders begin with the time, so they sort chronologically. `sort_by_key` is a stable sort.
    let mut paths: Vec<PathBuf> = siblings.flatten().map(|entry| entry.path()).collect();
    paths.retain(|path| !path.is_symlink() && name(path) < name(&own));
    paths.sort_by_key(|path| Reverse(name(path)));

    let results = paths.iter().filter_map(|path| Some((name(path), read_json(path, "campaign.json")?)));
    results.filter(|(_, result)| result["name"] == campaign).take(EARLIER_CAMPAIGNS_MAX).collect()
}

fn read_json(folder: &Path, name: &str) -> Option<Value> {
    serde_json::from_str(&read_within(folder, name).ok()?).ok()
}

/// The path from the current folder to the regressions of a campaign; `None` if they are not on this host.
pub(crate) fn regressions_of(folder: &Path) -> Option<PathBuf> {
    let invocation = read_json(folder, "invocation.json")?;
    let recorded = PathBuf::from(invocation["regressions"].as_str()?);

    // A path with an extension is the `NAME.regressions` of a search. `temblor merge` collects those beside the merged
    // campaign, so prefer that copy.
    let merged = folder.with_file_name(recorded.file_name()?);
    let path = if recorded.extension().is_some() && merged.is_dir() { merged } else { recorded };
    seen_from(Path::new("."), &path).ok().filter(|path| path.is_dir())
}

/// The name of a folder.
pub(crate) fn name(path: &Path) -> String {
    path.file_name().unwrap_or_default().to_string_lossy().into_owned()
}
