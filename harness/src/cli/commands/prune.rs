//! `temblor prune`: deletes old runs from a results folder, except for violations; or images from the cache.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result};
use serde_json::Value;

use super::{answer, note};
use crate::cli::args::PruneArgs;
use crate::host::exit::{Exit, usage};
use crate::host::files::{RECORD_MAX, read_text};
use crate::host::text::counted;
use crate::store::folder::stamp;
use crate::testbed::images;

/// The length of the date at the beginning of a folder's name: `20261124T081500Z`.
const STAMP_LENGTH: usize = 16;

/// Deletes old runs.
pub(crate) fn prune(args: &PruneArgs) -> Result<Exit> {
    let mut folders = folders(&args.results)?;
    // Newest first, because the names begin with the date.
    folders.sort_by(|a, b| b.file_name().cmp(&a.file_name()));
    let keep_count = args.keep.unwrap_or(0) as usize;
    let cutoff = args.older_than.map(|us| {
        let moment = SystemTime::now().checked_sub(Duration::from_micros(us)).unwrap_or(SystemTime::UNIX_EPOCH);
        stamp(moment)
    });
    let is_old = |path: &PathBuf| cutoff.as_ref().is_none_or(|cutoff| stamp_of(path) < *cutoff);

    let mut deleted = 0;
    let mut kept_violations = 0;
    for path in folders.iter().skip(keep_count).filter(|path| is_old(path)) {
        if !args.violations && shows_a_violation(path) {
            kept_violations += 1;
            continue;
        }
        deleted += 1;
        answer(&format!("{}\n", path.display()))?;
        if !args.dry_run {
            fs::remove_dir_all(path).with_context(|| format!("failed to remove {}", path.display()))?;
        }
    }

    // Remove the link `latest` if its run is gone.
    let latest = args.results.join("latest");
    if !args.dry_run && latest.is_symlink() && !latest.exists() {
        fs::remove_file(&latest).with_context(|| format!("failed to remove {}", latest.display()))?;
    }

    let verb = if args.dry_run { "would be deleted" } else { "deleted" };
    let kept = if kept_violations > 0 {
        format!("; kept {kept_violations} with a violation (use --violations to delete them)")
    } else {
        String::new()
    };
    note(&format!("{} {verb}, {} left{kept}", counted(deleted, "directory", "directories"), folders.len() - deleted));
    Ok(Exit::Clean)
}

/// Deletes the images that no run is using.
pub(super) fn images(args: &PruneArgs) -> Result<Exit> {
    let age = Duration::from_micros(args.older_than.unwrap_or(0));
    let deleted = images::prune(|used| used.elapsed().unwrap_or_default() >= age, args.dry_run)?;
    deleted.iter().try_for_each(|path| answer(&format!("{}\n", path.display())))?;
    let (_, count, _) = images::cache_usage()?;
    let (verb, left) =
        if args.dry_run { ("would be deleted", count.saturating_sub(deleted.len())) } else { ("deleted", count) };
    note(&format!("{} {verb}, {left} left", counted(deleted.len(), "image", "images")));
    Ok(Exit::Clean)
}

/// The folders in `results` that temblor created: runs, and groups of runs.
fn folders(results: &Path) -> Result<Vec<PathBuf>> {
    let entries = fs::read_dir(results);
    let entries = entries.map_err(|error| usage(format!("failed to read {}: {error}", results.display())))?;
    let mut folders = Vec::new();
    for entry in entries {
        let path = entry.with_context(|| format!("failed to read {}", results.display()))?.path();
        let has_temblor_files =
            ["plan.json", "campaign.toml", "matrix.txt"].iter().any(|name| path.join(name).exists());
        let has_stamp = stamp_of(&path).ends_with('Z') && stamp_of(&path).as_bytes().get(8) == Some(&b'T');
        if has_temblor_files && has_stamp && path.is_dir() && !path.is_symlink() {
            folders.push(path);
        }
    }
    Ok(folders)
}

fn stamp_of(path: &Path) -> String {
    let name = path.file_name().map(|name| name.to_string_lossy().into_owned()).unwrap_or_default();
    name.get(..STAMP_LENGTH).unwrap_or_default().to_owned()
}

/// Whether a run or a campaign has a violation. Unreadable ones count too, and are kept.
fn shows_a_violation(path: &Path) -> bool {
    let read =
        |name: &str| -> Option<Value> { serde_json::from_str(&read_text(&path.join(name), RECORD_MAX).ok()?).ok() };
    if path.join("plan.json").exists() {
        return read("verdict.json").is_none_or(|verdict| verdict["outcome"] == "violation");
    }
    if path.join("campaign.toml").exists() {
        return read("campaign.json").is_none_or(|campaign| campaign["exit"] == 1);
    }
    let findings = read("matrix.json");
    findings.is_none_or(|matrix| matrix.to_string().contains("\"violation\""))
}
