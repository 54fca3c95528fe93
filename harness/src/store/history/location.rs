//! Finds the history that a path on the command line means, or explains why there is none.
//!
//! The path may be a file, the folder of a run, or a folder of another tool such as Jepsen. A frequent mistake is the
//! folder of a campaign, which holds many runs.

use std::path::{Path, PathBuf};

use anyhow::Result;

use super::foreign;
use crate::host::exit::usage;
use crate::host::files::is_there;
use crate::host::text::quoted_path;
use crate::store::folder::history_of;

/// The file of the history that `path` means, whether it exists or not.
pub(crate) fn locate(path: &Path) -> PathBuf {
    let temblor_history = history_of(path);
    if path.is_dir() && !temblor_history.exists() {
        foreign::find(path).unwrap_or(temblor_history)
    } else {
        temblor_history
    }
}

/// Checks that there is a history at `path`; if not, that is a mistake in the command line.
pub(crate) fn present(path: &Path) -> Result<()> {
    let history = locate(path);
    if path == Path::new("-") || is_there(&history)? { Ok(()) } else { Err(absent(path, &history)) }
}

/// The error for a path without a history, with advice that fits what is there instead.
fn absent(path: &Path, history: &Path) -> anyhow::Error {
    if let Err(error) = refuse_campaign(path) {
        return error;
    }
    if path.join("test.jepsen").is_file() {
        let why = "temblor can't read test.jepsen, and the test wrote no history.edn, history.txt or jepsen.log";
        return usage(format!("{}: {why}", path.display()));
    }
    if path.is_dir() {
        let advice = "pass a run directory, such as results/latest, or use `temblor check --text` for log files";
        return usage(format!("{} has no history.jsonl; {advice}", path.display()));
    }
    usage(format!("{} does not exist; `temblor run` writes its history to results/latest", history.display()))
}

/// What to do about a campaign in this folder that has not written its reports; `None` for any other folder.
pub(crate) fn unfinished_campaign(path: &Path) -> Option<String> {
    let is_unfinished = path.join("invocation.json").is_file() && !path.join("campaign.json").exists();
    let path = quoted_path(path);
    is_unfinished.then(|| {
        format!(
            "{path} is a campaign or search that was killed, or is still running.\n\
             To continue it:  temblor campaign --resume {path}\n\
             To get a copy with reports:  temblor merge {path}"
        )
    })
}

/// Fails if `path` is a campaign instead of a run. A search is a campaign too, so `results/latest` is often one.
pub(crate) fn refuse_campaign(path: &Path) -> Result<()> {
    if let Some(advice) = unfinished_campaign(path) {
        return Err(usage(format!("{advice}\nIts failed runs, if any, are in {}", path.join("runs").display())));
    }
    if path.join("campaign.json").is_file() {
        let runs = std::fs::read_dir(path.join("runs")).into_iter().flatten().flatten().map(|entry| entry.path());
        let first = runs.filter(|run| run.is_dir()).min();
        let example = match first {
            Some(run) => format!(", such as {}; runs.jsonl in the same directory lists all results", run.display()),
            None => " (it kept none, because only failed runs are saved)".to_owned(),
        };
        return Err(usage(format!("{} is a campaign; choose one of its runs{example}", path.display())));
    }
    Ok(())
}
