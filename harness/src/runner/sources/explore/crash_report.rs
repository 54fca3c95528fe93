//! The account of a failure for the author of a store, beside its data directory. Both can be read without temblor.

use std::fmt::Write as _;
use std::fs;

use anyhow::{Context, Result};
use serde_json::Value;
use temblor_workloads::plan::{Call, Crash, Fault, Kind};

use super::failures::Suspect;
use super::runs::Run;
use crate::host::text::{clipped, counted, harmless, wrap};
use crate::store::logs::{last_lines, names};
use crate::store::ranking::violations;
use crate::systems::daemons::test_commands::TESTS_PASS;
use crate::testbed::disk::served::{DiskState, RecordedCall};
use super::KeptFor;
use crate::store::record::events::{self, Event, FaultEvent, Stage};

/// Their names in the folder of a run.
pub(crate) const ACCOUNT: &str = "crash.txt";
pub(crate) const DATA: &str = "crash";

/// How many calls, requests and lines of a log it shows, and how much of each, in columns.
const CALLS: usize = 12;
const REQUESTS: usize = 6;
const LINES: usize = 6;
const WIDTH: usize = 150;
/// The requests that change nothing.
const READS: [&str; 6] = ["read", "scan", "poll", "balances", "list", "watch"];

/// Writes both.
pub(super) fn write(suspect: &Suspect, trial: &Run<'_>, reason: &KeptFor) -> Result<()> {
    let (folder, mut text) = (&trial.execution.record.folder, String::new());
    let mut faults = Vec::from_iter(trial.plan.faults.iter().map(fault));
    // The crash of a state comes last, also during a close.
    if let Suspect::State(state) = suspect {
        faults[state.recording.lineage.faults.len()..].rotate_left(1);
    }
    section(&mut text, "The faults", faults.into_iter());
    let ((disk, calls, is_crash), ops) = (crash(suspect, trial), trial.ops()?);
    let prevented = if let Suspect::State(state) = suspect {
        Some(format!("(not executed: {})", call(state.call())))
    } else {
        None
    };
    let failed_syncs = calls.iter().filter(|of| of.has_failed && of.call == Call::Sync);
    let dropped = failed_syncs.map(|of| format!("but the failed sync of {} discarded its unsynced data", of.path));
    let (title, when) = if is_crash {
        ("The last calls before the crash", "as the crash left it")
    } else {
        ("The last calls of the run", "at the end of the run")
    };
    section(&mut text, title, last_calls(calls).into_iter().chain(prevented));
    section(&mut text, "What each file kept", losses(trial.execution.record.events()?).into_iter().chain(dropped));
    let (count, writes) = acknowledged(&ops);
    let some = if count > REQUESTS { format!(", the last {REQUESTS} of {count}") } else { String::new() };
    section(
        &mut text,
        &format!("The acknowledged writes{some}"),
        writes.into_iter().chain((count == 0).then(|| "none".to_owned())),
    );
    section(&mut text, "The lost or damaged writes", lost_writes(trial).into_iter());
    let logs = folder.file("nodes");
    let is_of_store =
        |name: &String| name.ends_with(".stderr") || name.ends_with(".log") && !name.contains(".prepare-");
    for name in names(&logs).into_iter().filter(is_of_store) {
        section(&mut text, &format!("The end of nodes/{name}"), last_lines(&logs.join(&name), LINES).into_iter());
    }
    let wrong = match reason {
        KeptFor::Failure(group) => group.violation.as_ref().map_or(&group.name, |cause| &cause.sentence),
        KeptFor::NoVerdict { why, .. } => why,
    };
    let _ = writeln!(
        text,
        "What is wrong:\n  {}\n\n{DATA}/ contains the data directory {when}.",
        wrap(&harmless(wrong), 2)
    );
    let data = folder.file(DATA);
    fs::create_dir(&data)
        .and_then(|()| disk.export(&data))
        .with_context(|| format!("failed to write {}", data.display()))?;
    folder.write(ACCOUNT, text.as_bytes())
}

/// The files before the recovery that failed, the calls until then, and whether there was a crash at all.
fn crash<'a>(suspect: &'a Suspect, trial: &'a Run<'_>) -> (&'a DiskState, &'a [RecordedCall], bool) {
    let recorded = match (suspect, &trial.recorded) {
        // A real kill has left the mapped pages too.
        (Suspect::State(state), Some(recorded)) if state.is_approximate() => recorded,
        (Suspect::State(state), _) => return (&state.disk, state.calls(), true),
        (Suspect::Recording(recording, _), recorded) => recorded.as_ref().unwrap_or(&recording.recorded),
    };
    let (restarts, calls) = (&recorded.points.restarts, &recorded.points.calls);
    // After an error, the damage is older than the restarts that follow without a request between them.
    let is_retried = matches!(suspect, Suspect::Recording(recording, None) if recording.lineage.error().is_some());
    let last =
        restarts.last().map(|last| restarts.iter().find(|of| is_retried && of.sent == last.sent).unwrap_or(last));
    last.map_or((&recorded.disk, calls, false), |restart| {
        (&restart.disk, &calls[..restart.calls.min(calls.len())], true)
    })
}

/// The last calls, after the one that failed. A series of writes to one file is one line.
fn last_calls(calls: &[RecordedCall]) -> Vec<String> {
    let is_plain = |of: &RecordedCall| of.call == Call::Write && !of.has_failed;
    let all = Vec::from_iter(calls.chunk_by(|one, next| is_plain(one) && is_plain(next) && one.path == next.path));
    let line = |series: &&[RecordedCall]| match series {
        [one] if one.has_failed => format!("{} (FAILED)", call(one)),
        [one] => call(one),
        _ => format!(
            "{}, after {} to it",
            call(&series[series.len() - 1]),
            counted(series.len() - 1, "other write", "other writes")
        ),
    };
    let (earlier, last) = all.split_at(all.len().saturating_sub(CALLS));
    earlier
        .iter()
        .filter(|series| series[0].has_failed)
        .flat_map(|series| [line(series), "...".to_owned()])
        .chain(last.iter().map(line))
        .collect()
}

/// What each crash in a history has taken from the files.
fn losses(events: &[Event]) -> Vec<String> {
    let is_crash = |fault: &&FaultEvent| {
        fault.stage != Stage::Began && (fault.has_killed || fault.name == "kill" && fault.id.is_some())
    };
    let (crashes, mut lines) = (Vec::from_iter(events::faults(events).filter(is_crash)), Vec::new());
    for (crash, nth) in crashes.iter().zip(1..) {
        let lost = &crash.lost_files;
        let all = lost.iter().map(file).chain(lost.is_empty().then(|| "everything that was written to it".to_owned()));
        lines.extend(all.map(|line| if crashes.len() > 1 { format!("crash {nth}: {line}") } else { line }));
    }
    lines
}

/// What the reads after the recovery have found wrong.
fn lost_writes(trial: &Run<'_>) -> Vec<String> {
    let mut lines = Vec::new();
    for (of, witness) in violations(trial.execution.record.verdict()) {
        if !["recovers", "survives", TESTS_PASS].contains(&&*of.property) && !lines.contains(&witness.sentence) {
            lines.push(witness.sentence.clone());
        }
    }
    let properties = trial.execution.record.verdict().properties.iter();
    let more: u64 = properties.map(|of| of.violations.saturating_sub(of.witnesses.len() as u64)).sum();
    lines.extend((more > 0 && !lines.is_empty()).then(|| format!("and {more} more; history.jsonl lists every read")));
    lines
}

fn section(text: &mut String, title: &str, lines: impl Iterator<Item = String>) {
    let lines: String =
        lines.map(|line| format!("  {}\n", clipped(&harmless(&line).replace('\n', " "), WIDTH))).collect();
    if !lines.is_empty() {
        let _ = writeln!(text, "{title}:\n{lines}");
    }
}

fn fault(Fault { on, fault, .. }: &Fault) -> String {
    let at = match fault {
        Kind::CrashAtIo { at, .. } => Some(at),
        _ => on.as_ref().and_then(|aim| aim.at.as_ref()),
    };
    let at =
        at.map(|at| format!("{} number {} of {}", at.call.name(), at.nth, at.file.as_deref().unwrap_or("any file")));
    let what = match fault {
        Kind::DiskFull { .. } => "ENOSPC for",
        Kind::FsyncError { .. } => "EIO for",
        Kind::CrashAtIo { crash: Crash::Kill, .. } => "a kill just before",
        Kind::CrashAtIo { .. } => "a power failure just before",
        Kind::Kill { .. } => "a kill",
        Kind::Shutdown { .. } => "the store is closed",
        _ => "a power failure",
    };
    format!("{what} {}", at.unwrap_or("after the workload".to_owned()))
}

fn call(RecordedCall { call, path, old_path, bytes, .. }: &RecordedCall) -> String {
    match (call, old_path) {
        (_, Some(old)) => format!("rename {old} to {path}"),
        (Call::Truncate, _) => format!("truncate {path} to {}", counted(bytes.end, "byte", "bytes")),
        (Call::Write | Call::Allocate | Call::Punch, _) => {
            format!("{} {path}, {} at {}", call.name(), counted(bytes.end - bytes.start, "byte", "bytes"), bytes.start)
        }
        _ => format!("{} {path}", call.name()),
    }
}

/// A line for the evidence of a loss of power.
fn file(lost: &Value) -> String {
    let (name, [before, after]) = (lost["file"].as_str().unwrap_or_default(), [0, 1].map(|at| &lost["bytes"][at]));
    let differ = counted(lost["differ"].as_u64().unwrap_or(0), "written byte is", "written bytes are");
    match (lost["name"].as_str(), lost["more"].as_u64()) {
        (_, Some(more)) => format!("{more} more files lost data"),
        (Some("lost"), _) => format!("{name}: nothing; the file is gone"),
        (Some("back"), _) => format!("{name}: reappeared with {after} bytes, though it was removed or renamed"),
        (Some(_), _) => format!("{name}: reverted to the older file, with {after} bytes"),
        (None, _) if before == after => format!("{name}: still {after} bytes long, but {differ} missing"),
        (None, _) => format!("{name}: {after} of {before} bytes; {differ} missing"),
    }
}

/// How many writes were acknowledged before the last crash, and the last ones.
fn acknowledged(ops: &[Value]) -> (usize, Vec<String>) {
    let crash = ops.iter().rposition(|op| op["f"] == "exit").unwrap_or(ops.len());
    let is_write = |op: &&Value| op["process"].is_u64() && op["type"] == "ok" && !READS.iter().any(|f| op["f"] == *f);
    let writes = Vec::from_iter(ops[..crash].iter().filter(is_write));
    let line = |op: &&Value| {
        let mut fields = op["value"].clone();
        fields.as_object_mut().map(|fields| fields.shift_remove("node"));
        format!("{} {fields}", op["f"].as_str().unwrap_or_default())
    };
    (writes.len(), writes[writes.len().saturating_sub(REQUESTS)..].iter().map(line).collect())
}
