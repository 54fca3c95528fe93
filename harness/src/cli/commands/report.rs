//! `temblor report`: a web page that shows why a run failed.

use std::ffi::OsStr;
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::Result;
use clap::ValueEnum as _;

use super::{answer, answer_json, note};
use crate::cli::args::ReportArgs;
use crate::host::exit::{Exit, usage};
use crate::report::html::Invocation;
use crate::report::html::run::{REPORT, write_for};
use crate::report::reading;
use crate::store::history::{is_archive, locate};
use crate::systems::trust::{Consent, admit_checker};

/// Writes the page and prints its path.
pub(super) fn report(args: &ReportArgs) -> Result<Exit> {
    let path = match &args.out {
        Some(path) => path.clone(),
        None if args.run == Path::new("-") => {
            return Err(usage("--out FILE is required when the history comes from stdin".to_owned()));
        }
        // Among the logs, the page would be taken for one.
        None if !args.more_logs.is_empty() => REPORT.into(),
        None => locate(&args.run).with_file_name(REPORT),
    };

    let options = args.foreign.options(&args.judge)?;
    let history = args.foreign.open(&args.paths(), &options)?;
    admit_checker(&history, Consent::of(args.trust));
    let verdict = history.judge(&options)?;

    // A history under another name has no plan, even in the folder of a run.
    let is_history_of_run =
        args.run.file_name().is_some_and(is_history) && args.run.with_file_name("plan.json").exists();
    let run = args.run.parent().filter(|_| is_history_of_run).unwrap_or(&args.run);
    let invocation = Invocation { flags: explain_flags(args), is_packed: is_archive(run), ..Invocation::of(run) };
    let folder = history.folder().filter(|_| invocation.is_packed || is_history_of_run).unwrap_or(run);
    write_for(&history, &verdict, (folder, &invocation), &path)?;

    if args.judge.json {
        answer_json(&reading::json(&history, &verdict)?)?;
    } else {
        answer(&format!("{}\n", path.display()))?;
    }
    if args.open {
        open(&path);
    }
    Ok(Exit::Clean)
}

fn is_history(name: &OsStr) -> bool {
    name.as_encoded_bytes().starts_with(b"history.jsonl")
}

/// The arguments after the first path with which `explain` comes to the same verdict.
fn explain_flags(ReportArgs { judge, foreign, more_logs, .. }: &ReportArgs) -> Vec<String> {
    let levels = (!foreign.consistency_models.is_empty()).then(|| foreign.consistency_models.join(","));
    let flags = [
        ("require", judge.require.as_ref().map(|names| names.join(","))),
        ("fifo-gaps", judge.fifo_gaps.and_then(|gaps| Some(gaps.to_possible_value()?.get_name().to_owned()))),
        ("model", foreign.model.clone()),
        ("initial", foreign.initial.as_ref().map(ToString::to_string)),
        ("consistency-models", levels),
    ];
    let flags = flags.into_iter().filter_map(|(name, value)| Some([format!("--{name}"), value?])).flatten();
    let paths = more_logs.iter().map(|path| path.display().to_string());
    paths.chain(foreign.logs.words()).chain(flags).collect()
}

/// Opens a page in the browser, or reports that this is impossible.
fn open(path: &Path) {
    let mut opener = Command::new("xdg-open");
    opener.arg(path).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    match opener.status() {
        Ok(status) if status.success() => {}
        _ => note(&format!("temblor could not start a browser (xdg-open); open {} yourself", path.display())),
    }
}
