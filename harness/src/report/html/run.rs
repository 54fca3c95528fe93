//! Builds the HTML report of a run from its history, and writes it to a file.

use std::fs::File;
use std::io;
use std::path::Path;

use anyhow::{Context, Result};
use temblor_checkers::options::Options;
use temblor_checkers::verdict::Verdict;

use super::trace::{Packed, TraceInfo, ViewerViolation, pack};
use super::{DrawnViolation, Facts, Invocation, Page, latency};
use crate::host::files::replace;
use crate::report::diagram::Diagram;
use crate::report::violations::{self, diagram, is_broken, violations};
use crate::report::{reading, roster, summary};
use crate::store::history::{History, unpacked};

/// The name of the page in a run folder.
pub(crate) const REPORT: &str = "report.html";

/// This many violations are shown in full.
const IN_FULL_MAX: usize = 8;

/// A run with more bytes shows only its first violation in full, because each takes a pass over the whole trace.
const LARGE_RUN_BYTES: u64 = 128 << 20;

/// The page of a run folder, as text.
///
/// # Errors
/// The run's history can't be read.
pub(crate) fn page(folder: &Path) -> Result<String> {
    let history = History::open(folder)?;
    let verdict = history.judge(&Options::default())?;
    page_for(&history, &verdict, folder, &Invocation::of(folder))
}

/// Writes the page of a history to `path`, in one step; its other files are in `folder`.
///
/// # Errors
/// The history can't be read, the page can't be written.
pub(crate) fn write(history: &History, verdict: &Verdict, folder: &Path, path: &Path) -> Result<()> {
    write_for(history, verdict, (folder, &Invocation::of(folder)), path)
}

/// Like [`write`](fn@write), for a run that the user has named in another way.
pub(crate) fn write_for(
    history: &History,
    verdict: &Verdict,
    (folder, invocation): (&Path, &Invocation),
    path: &Path,
) -> Result<()> {
    let html = page_for(history, verdict, folder, invocation)?;
    replace(path, html.as_bytes()).with_context(|| format!("failed to write {}", path.display()))
}

pub(crate) fn page_for(history: &History, verdict: &Verdict, folder: &Path, invocation: &Invocation) -> Result<String> {
    let all = violations(verdict);
    let shown_max = if history.bytes_about() > LARGE_RUN_BYTES { 1 } else { IN_FULL_MAX };
    let shown = &all[..all.len().min(shown_max)];

    // Draw each violation, and call its messages by the system's own ids.
    let diagrams = shown.iter().map(|violation| diagram(history, verdict, *violation));
    let diagrams: Vec<Diagram> = diagrams.collect::<Result<_>>()?;
    let witnesses: Vec<_> =
        shown.iter().zip(&diagrams).map(|((_, witness), diagram)| diagram.ids.witness(witness)).collect();
    let drawn = shown.iter().zip(&witnesses).zip(&diagrams);
    let drawn: Vec<DrawnViolation<'_>> = drawn
        .map(|(((property, _), witness), diagram)| DrawnViolation { property: &property.property, witness, diagram })
        .collect();

    let broken = verdict.properties.iter().filter(|property| is_broken(property));
    let violation_count: u64 = broken.map(|property| property.violations).sum();
    let facts = Facts::with(folder, !all.is_empty(), invocation);
    let logged = match all.first().zip(diagrams.first()) {
        Some(((_, witness), diagram)) => violations::selected_lines(folder, history, witness, diagram)?,
        None => Vec::new(),
    };
    let more = violation_count.saturating_sub(drawn.len() as u64);

    // Both of these read the whole history, so they run in parallel.
    let (packed, latency) = std::thread::scope(|scope| {
        let latency = scope.spawn(|| latency::read(history.bytes()?).with_context(|| history.failed()));
        (packed(history, verdict, shown), latency.join().expect("reading does not panic"))
    });
    let packed = packed?;
    let latency = if history.has_times() { latency? } else { latency::LatencySeries::default() };

    let error = all.first().and_then(|first| violations::crash_error_sentence(folder, *first));
    let nodes = roster::table(history.roster(verdict)?);
    let page = Page {
        verdict: &summary::with_named_faults(verdict),
        violations: &drawn,
        more,
        logged: &logged,
        facts: &facts,
        latency: &latency,
        trace: &packed,
        conversion_notes: &reading::sentences(history, verdict),
        nodes: nodes.as_ref(),
        error: error.as_deref(),
    };
    Ok(page.html())
}

/// The lines of the run's files, as the page holds them.
fn packed(history: &History, verdict: &Verdict, violations: &[violations::Violation<'_>]) -> Result<Packed> {
    let shown = violations.iter().map(|(property, witness)| ViewerViolation {
        property: property.property.clone(),
        sentence: witness.sentence.clone(),
        steps: witness.steps.iter().map(|step| (step.index + 1, step.time)).collect(),
    });
    let nodes = history.roster(verdict)?.by_role().into_iter().map(|node| node.name.clone()).collect();
    let about = TraceInfo { nodes, violations: shown.collect(), ..TraceInfo::default() };
    let messages = history.trace().map(File::open).transpose().with_context(|| history.failed())?;
    let open_trace = || messages.as_ref().map(unpacked).transpose();
    let open_history = || history.bytes().map(Some).map_err(io::Error::other);
    pack(&open_history, &open_trace, history.bytes_about(), about).with_context(|| history.failed())
}
