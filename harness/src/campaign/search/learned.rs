//! What searches pass on to the next one: `NAME.learned.json`, beside their folders.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use nix::fcntl::{Flock, FlockArg};
use serde::{Deserialize, Serialize};
use temblor_workloads::draw::items::Step;
use temblor_workloads::plan::Plan;

use crate::campaign::records::folder::CampaignFolder;
use crate::host::exit::usage;
use crate::host::files::{read_text, replace};
use crate::run::coverage::calls::CALLS_MAX;
use crate::runner::sources::feedback::Memory;
use crate::runner::sources::screening::Findings;
use crate::runner::sources::worklist::Results;

/// The format of the file.
const FORMAT: u32 = 1;
/// The greatest size of the file, in bytes.
pub(super) const FILE_MAX: u64 = 512 << 20;
/// The most steps of a recording, other than remote calls.
const STEPS_MAX: usize = 500;
/// The copy in the folder of a shard, for `temblor merge`.
pub(super) const OF_SHARD: &str = "learned.json";
/// The file in the folder of a shard with what it knew at its first start.
const INHERITED: &str = "inherited.json";

/// The content of the file.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Learned {
    format: u32,
    /// What random plans have shown about each system, by its name.
    #[serde(default)]
    pub systems: BTreeMap<String, Memory>,
    /// The progress of each worklist, by system, size and faults. All workloads share one.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub worklists: BTreeMap<String, WorklistProgress>,
}

/// How far a worklist has got.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct WorklistProgress {
    /// By situation.
    pub recordings: BTreeMap<String, Recording>,
    /// The outcomes of the items.
    pub results: Results,
    /// The random plans that were cut short, by their keys among the results.
    pub unfinished: BTreeMap<String, Plan>,
    pub screening: Findings,
}

/// The steps of one situation.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Recording {
    pub build: String,
    /// When the recording was made, in seconds since 1970.
    pub at: u64,
    pub steps: Vec<Step>,
}

impl Default for Learned {
    fn default() -> Self {
        Self { format: FORMAT, systems: BTreeMap::new(), worklists: BTreeMap::new() }
    }
}

impl Recording {
    /// Adds the steps of another recording. That of a newer build replaces this one, and so does a newer one of remote
    /// calls, which counts them.
    pub(crate) fn unite(&mut self, other: Self) {
        if self.has_calls() || other.has_calls() {
            if other.at >= self.at {
                *self = other;
            }
            return;
        }
        if self.build == other.build {
            // Log lines are not added, because which line of a group stands for it is a matter of chance.
            let is_new =
                |step: &Step| !step.event.starts_with("log:") && self.steps.iter().all(|own| own.event != step.event);
            self.steps.extend(Vec::from_iter(other.steps.into_iter().filter(is_new)));
        } else if other.at >= self.at {
            *self = other;
        }
        self.steps.truncate(STEPS_MAX);
    }

    fn has_calls(&self) -> bool {
        self.steps.iter().any(|step| !step.calls.is_empty())
    }
}

impl Learned {
    /// Adds what another shard or search has learned.
    pub(crate) fn unite(&mut self, other: Self) {
        other.systems.into_iter().for_each(|(name, memory)| self.systems.entry(name).or_default().unite(memory));
        for (name, theirs) in other.worklists {
            let WorklistProgress { recordings, results, unfinished, screening } =
                self.worklists.entry(name).or_default();
            theirs
                .recordings
                .into_iter()
                .for_each(|(name, recording)| recordings.entry(name).or_default().unite(recording));
            results.unite(theirs.results);
            screening.unite(theirs.screening);
            unfinished.extend(theirs.unfinished);
            // A plan that has a result has been finished, or given up, by some search.
            unfinished.retain(|key, _| results.outcome(key, "") == Default::default());
        }
    }

    /// The recordings and findings by which the shards split their work. A shard keeps them from its first invocation,
    /// since the others know nothing of what it has learned before it is resumed.
    pub(super) fn inherited(&self, shard: &CampaignFolder) -> Result<Self> {
        let path = shard.below(INHERITED);
        if path.exists() {
            return read_with_advice(
                &path,
                "copy this file from another shard, or delete it and risk repeating their items",
            );
        }

        let mut inherited = Self::default();
        for (name, progress) in &self.worklists {
            let copy = inherited.worklists.entry(name.clone()).or_default();
            copy.recordings = progress.recordings.clone();
            copy.screening = progress.screening.clone();
        }
        shard.write(INHERITED, &(serde_json::to_string(&inherited)? + "\n"))?;
        Ok(inherited)
    }

    /// Writes the file, together with what other searches have written there meanwhile.
    pub(crate) fn save(mut self, path: &Path) -> Result<()> {
        // Some network file systems can't lock a folder. There, two searches that end at the same moment may lose an
        // update.
        let _lock =
            path.parent().and_then(|folder| Flock::lock(File::open(folder).ok()?, FlockArg::LockExclusive).ok());
        self.unite(read(path)?);
        replace(path, (serde_json::to_string(&self)? + "\n").as_bytes())
            .with_context(|| format!("failed to write {}", path.display()))
    }
}

/// The file for the campaign with this folder and this name.
pub(super) fn path_for(folder: &Path, name: &str) -> Result<PathBuf> {
    let folder = folder.canonicalize().with_context(|| format!("failed to find {}", folder.display()))?;
    let name: String = name.chars().map(|c| if c.is_ascii_alphanumeric() { c } else { '-' }).take(100).collect();
    Ok(folder.with_file_name(format!("{name}.learned.json")))
}

/// What earlier searches have left in this file.
pub(crate) fn read(path: &Path) -> Result<Learned> {
    read_with_advice(path, "delete this file to start the search from scratch")
}

/// Reads a learned file. If it is damaged, the error ends with this advice.
pub(super) fn read_with_advice(path: &Path, advice: &str) -> Result<Learned> {
    let wrong = |why: String| usage(format!("{}: {why}; {advice}", path.display()));
    let text = match read_text(path, FILE_MAX) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Learned::default()),
        read => read.map_err(|error| wrong(error.to_string()))?,
    };
    let learned: Learned = serde_json::from_str(&text).map_err(|error| wrong(error.to_string()))?;

    if learned.format != FORMAT {
        return Err(wrong(format!("it has format {}, but this temblor reads format {FORMAT}", learned.format)));
    }
    for (name, recording) in learned.worklists.values().flat_map(|progress| &progress.recordings) {
        let most = if recording.has_calls() { CALLS_MAX } else { STEPS_MAX };
        if recording.steps.iter().map(|step| step.calls.len().max(1)).sum::<usize>() > most {
            return Err(wrong(format!("the recording {name:?} has more than {most} steps")));
        }
    }
    match learned.systems.iter().find(|(_, memory)| !memory.is_plausible()) {
        Some((name, _)) => Err(wrong(format!("{name:?} has an impossible time or count"))),
        None => Ok(learned),
    }
}
