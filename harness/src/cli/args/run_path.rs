//! Resolves the argument that names a run. `results/latest` is a link that the next run moves, so a command that reads
//! a run several times, or makes new runs, has to follow it only once.

use std::ffi::OsString;
use std::path::{Component, Path, PathBuf};

use anyhow::Result;
use clap::builder::{OsStringValueParser, TypedValueParser};
use serde_json::Value;

use crate::campaign::records::folder::{CampaignFolder, Invocation};
use crate::campaign::records::journal;
use crate::campaign::reports::summary::Summary;
use crate::host::files::read_within;
use crate::host::terminal::note;
use crate::host::text::{clipped, counted, harmless, quoted_path};
use crate::store::history::unfinished_campaign;

/// The most other failures of a campaign to name.
const NAMED: usize = 10;

/// Reads the path of a run. A link is followed once, here.
pub(crate) fn run_path() -> impl TypedValueParser<Value = PathBuf> {
    OsStringValueParser::new().map(followed)
}

fn followed(path: OsString) -> PathBuf {
    let path = PathBuf::from(path);
    // The link to a pipe names no file.
    if path.starts_with("/dev/fd") || path.starts_with("/proc/self/fd") {
        return path;
    }
    let target = path.read_link().ok().filter(|target| !target.as_os_str().is_empty());
    target.and_then(|target| Some(path.parent()?.join(target))).unwrap_or(path)
}

/// What `campaign.json` would say, for a campaign that has not written it.
fn summary_so_far(path: &Path) -> Result<Value> {
    let (folder, _, Invocation { outline, seed, shard, .. }) = CampaignFolder::open(path)?;
    let mut summary = Summary::new(&outline, seed, &journal::read_entries(&folder.journal())?, &[shard]);
    summary.add_saved_runs(&folder);
    Ok(serde_json::to_value(summary)?)
}

/// The run that a path means. That of a search or campaign means its first failure, and a note names the others.
pub(in crate::cli) fn chosen_run(path: &Path) -> PathBuf {
    let advice = unfinished_campaign(path);
    let summary = match advice {
        Some(_) => summary_so_far(path).unwrap_or_default(),
        None => serde_json::from_str(&read_within(path, "campaign.json").unwrap_or_default()).unwrap_or_default(),
    };
    let failures = summary["failures"].as_array().map_or(&[][..], Vec::as_slice);
    let run_of = |failure: &Value| {
        let below = Path::new(failure["folder"].as_str()?);
        // The campaign may come from a stranger.
        let is_inside = below.components().all(|part| matches!(part, Component::Normal(_)));
        let run = path.join(below);
        (is_inside && run.is_dir()).then_some(run)
    };
    let Some((first, run)) = failures.iter().enumerate().find_map(|(at, failure)| Some((at, run_of(failure)?))) else {
        return path.to_owned();
    };
    advice.iter().for_each(|advice| note(advice));
    note(&format!("failure {} of {}: {}", first + 1, failures.len(), quoted_path(&run)));
    for (at, other) in failures.iter().enumerate().filter(|(at, _)| *at != first).take(NAMED) {
        let sentence = harmless(other["sentence"].as_str().unwrap_or_default());
        note(&clipped(&format!("also, failure {}: {sentence}", at + 1), 80));
        run_of(other).iter().for_each(|run| note(&format!("  {}", quoted_path(run))));
    }
    if let more @ 1.. = failures.len().saturating_sub(1 + NAMED) {
        note(&format!("FAILURES.md has {}", counted(more, "more failure", "more failures")));
    }
    run
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn a_link_is_followed_when_it_is_named_and_other_paths_stay() {
        let results = tempfile::tempdir().unwrap();
        let latest = results.path().join("latest");
        symlink("one", &latest).unwrap();
        assert_eq!(followed(latest.clone().into()), results.path().join("one"));
        symlink("/somewhere/else", results.path().join("far")).unwrap();
        assert_eq!(followed(results.path().join("far").into()), PathBuf::from("/somewhere/else"));
        for other in ["-", "results/none", "/", ""] {
            assert_eq!(followed(other.into()), PathBuf::from(other));
        }
    }
}
