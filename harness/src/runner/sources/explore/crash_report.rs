//! Writes the report of a failure for the author of a store: `crash.txt`, and a copy of the data directory in `crash/`.
//! Both can be read without temblor.

use std::fmt::Write as _;
use std::fs;

use anyhow::{Context, Result};
use serde_json::Value;
use temblor_checkers::faults::FaultKind;
use temblor_checkers::op;
use temblor_workloads::plan::{Call, Crash, Fault, Kind};

use super::KeptFor;
use super::crash_case::CrashCase;
use super::runs::Run;
use crate::host::text::{clipped, counted, harmless, wrap};
use crate::store::logs::{last_lines, names};
use crate::store::ranking::violations;
use crate::store::record::events::{self, Event, FaultEvent};
use crate::systems::daemons::test_commands::TESTS_PASS;
use crate::testbed::disk::served::{DiskState, RecordedCall};

/// The name of the report in the folder of a run.
pub(crate) const CRASH_REPORT: &str = "crash.txt";
/// The name of the copied data directory in the folder of a run.
pub(crate) const DATA: &str = "crash";

/// How many of the last disk calls are shown.
const SHOWN_CALLS: usize = 12;
/// How many of the last acknowledged writes are shown.
const SHOWN_WRITES: usize = 6;
/// How many of the last lines of each log are shown.
const SHOWN_LOG_LINES: usize = 6;
/// Lines are clipped to this many columns.
const WIDTH: usize = 150;
/// The requests that change nothing.
const READS: [&str; 6] = ["read", "scan", "poll", "balances", "list", "watch"];

/// The files and calls just before the recovery that failed.
struct BeforeRecovery<'a> {
    disk: &'a DiskState,
    calls: &'a [RecordedCall],
    /// If the run had no crash, these are the files and calls at its end.
    is_crash: bool,
}

/// Writes the report and the data directory into the folder of a run.
pub(super) fn write(case: &CrashCase, run: &Run<'_>, reason: &KeptFor) -> Result<()> {
    let folder = &run.execution.record.folder;
    let snapshot = before_recovery(case, run);
    let ops = run.ops()?;

    let mut text = String::new();
    add_faults(&mut text, case, run);
    add_last_calls(&mut text, case, &snapshot);
    add_file_losses(&mut text, run.execution.record.events()?, &snapshot);
    add_acknowledged_writes(&mut text, &ops);
    add_section(&mut text, "The lost or damaged writes", lost_writes(run));
    add_logs(&mut text, run);
    add_conclusion(&mut text, reason, &snapshot);

    let data = folder.file(DATA);
    fs::create_dir(&data)
        .and_then(|()| snapshot.disk.export(&data))
        .with_context(|| format!("failed to write {}", data.display()))?;
    folder.write(CRASH_REPORT, text.as_bytes())
}

/// Finds the disk and the calls that the report shows: those of the crash state, or else those at the run's last
/// restart.
fn before_recovery<'a>(case: &'a CrashCase, run: &'a Run<'_>) -> BeforeRecovery<'a> {
    let recorded = match (case, &run.recorded) {
        // The run had a real kill, which also left the pages of mapped files.
        (CrashCase::CrashState(state), Some(recorded)) if state.is_approximate() => recorded,
        (CrashCase::CrashState(state), _) => {
            return BeforeRecovery { disk: &state.disk, calls: state.calls(), is_crash: true };
        }
        (CrashCase::Recording(recording, _), recorded) => recorded.as_ref().unwrap_or(&recording.recorded),
    };

    let restarts = &recorded.points.restarts;
    let calls = &recorded.points.calls;
    let Some(last) = restarts.last() else {
        return BeforeRecovery { disk: &recorded.disk, calls, is_crash: false };
    };
    // After an injected error, the store may be restarted several times without serving a request. The damage is then
    // older than all of those restarts, so the first one is shown.
    let is_retried = matches!(case, CrashCase::Recording(recording, None) if recording.lineage.error().is_some());
    let restart =
        if is_retried { restarts.iter().find(|restart| restart.sent == last.sent).unwrap_or(last) } else { last };
    BeforeRecovery { disk: &restart.disk, calls: &calls[..restart.calls.min(calls.len())], is_crash: true }
}

fn add_faults(text: &mut String, case: &CrashCase, run: &Run<'_>) {
    let mut faults = Vec::from_iter(run.plan.faults.iter().map(describe_fault));
    // The crash of a state comes last, even if the plan lists a shutdown after it.
    if let CrashCase::CrashState(state) = case {
        faults[state.recording.lineage.faults.len()..].rotate_left(1);
    }
    add_section(text, "The faults", faults);
}

fn add_last_calls(text: &mut String, case: &CrashCase, snapshot: &BeforeRecovery<'_>) {
    let mut lines = last_calls(snapshot.calls);
    if let CrashCase::CrashState(state) = case {
        lines.push(format!("(not executed: {})", describe_call(state.call())));
    }
    let title = if snapshot.is_crash { "The last calls before the crash" } else { "The last calls of the run" };
    add_section(text, title, lines);
}

/// Lists what each crash, and each failed sync, took from the files.
fn add_file_losses(text: &mut String, events: &[Event], snapshot: &BeforeRecovery<'_>) {
    let is_crash = |fault: &&FaultEvent| {
        fault.kind != op::Kind::Invoke
            && (fault.has_killed || fault.op.kind() == FaultKind::Kill && fault.op.id.is_some())
    };
    let crashes = Vec::from_iter(events::faults(events).filter(is_crash));
    let mut lines = Vec::new();
    for (index, crash) in crashes.iter().enumerate() {
        let prefix = if crashes.len() > 1 { format!("crash {}: ", index + 1) } else { String::new() };
        for lost in crash.lost_files.iter() {
            lines.push(format!("{prefix}{}", describe_loss(lost)));
        }
        if crash.lost_files.is_empty() {
            lines.push(format!("{prefix}everything that was written to it"));
        }
    }

    for call in snapshot.calls {
        if call.has_failed && call.call == Call::Sync {
            lines.push(format!("but the failed sync of {} discarded its unsynced data", call.path));
        }
    }
    add_section(text, "What each file kept", lines);
}

/// Lists the last writes that were acknowledged before the last crash.
fn add_acknowledged_writes(text: &mut String, ops: &[Value]) {
    let last_crash = ops.iter().rposition(|op| op["f"] == "exit").unwrap_or(ops.len());
    let is_write =
        |op: &&Value| op["process"].is_u64() && op["type"] == "ok" && !READS.iter().any(|read| op["f"] == *read);
    let writes = Vec::from_iter(ops[..last_crash].iter().filter(is_write));
    let count = writes.len();
    let mut lines = Vec::from_iter(writes[count.saturating_sub(SHOWN_WRITES)..].iter().copied().map(describe_write));
    if count == 0 {
        lines.push("none".to_owned());
    }
    let extent = if count > SHOWN_WRITES { format!(", the last {SHOWN_WRITES} of {count}") } else { String::new() };
    add_section(text, &format!("The acknowledged writes{extent}"), lines);
}

/// Quotes the end of each of the store's logs.
fn add_logs(text: &mut String, run: &Run<'_>) {
    let logs = run.execution.record.folder.file("nodes");
    for name in names(&logs) {
        let is_of_store = name.ends_with(".stderr") || name.ends_with(".log") && !name.contains(".prepare-");
        if is_of_store {
            add_section(text, &format!("The end of nodes/{name}"), last_lines(&logs.join(&name), SHOWN_LOG_LINES));
        }
    }
}

fn add_conclusion(text: &mut String, reason: &KeptFor, snapshot: &BeforeRecovery<'_>) {
    let problem = match reason {
        KeptFor::Failure(group) => group.violation.as_ref().map_or(&group.name, |cause| &cause.sentence),
        KeptFor::NoVerdict { why, .. } => why,
        KeptFor::ExcusedExits(_) => "the store exited after the error, which is allowed",
    };
    let problem = wrap(&harmless(problem), 2);
    let when = if snapshot.is_crash { "as the crash left it" } else { "at the end of the run" };
    let _ = writeln!(text, "What is wrong:\n  {problem}\n\n{DATA}/ contains the data directory {when}.");
}

/// Describes any earlier call that failed, and then the last calls. A series of writes to one file is one line.
fn last_calls(calls: &[RecordedCall]) -> Vec<String> {
    let is_good_write = |call: &RecordedCall| call.call == Call::Write && !call.has_failed;
    let all = Vec::from_iter(
        calls.chunk_by(|call, next| is_good_write(call) && is_good_write(next) && call.path == next.path),
    );
    let (earlier, last) = all.split_at(all.len().saturating_sub(SHOWN_CALLS));
    let mut lines = Vec::new();
    for series in earlier {
        if series[0].has_failed {
            lines.push(describe_series(series));
            lines.push("...".to_owned());
        }
    }
    lines.extend(last.iter().copied().map(describe_series));
    lines
}

/// Describes the violations that the reads after the recovery found.
fn lost_writes(run: &Run<'_>) -> Vec<String> {
    let verdict = run.execution.record.verdict();
    let mut lines = Vec::new();
    for (judged, witness) in violations(verdict) {
        let is_about_data = !["recovers", "survives", TESTS_PASS].contains(&&*judged.property);
        if is_about_data && !lines.contains(&witness.sentence) {
            lines.push(witness.sentence.clone());
        }
    }
    let more: u64 =
        verdict.properties.iter().map(|judged| judged.violations.saturating_sub(judged.witnesses.len() as u64)).sum();
    if more > 0 && !lines.is_empty() {
        lines.push(format!("and {more} more; history.jsonl lists every read"));
    }
    lines
}

/// Adds a title with its indented lines, unless there are none.
fn add_section(text: &mut String, title: &str, lines: impl IntoIterator<Item = String>) {
    let lines: String =
        lines.into_iter().map(|line| format!("  {}\n", clipped(&harmless(&line).replace('\n', " "), WIDTH))).collect();
    if !lines.is_empty() {
        let _ = writeln!(text, "{title}:\n{lines}");
    }
}

fn describe_fault(Fault { on, fault, .. }: &Fault) -> String {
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

/// Describes a single call, or a series of writes to one file.
fn describe_series(series: &[RecordedCall]) -> String {
    match series {
        [call] if call.has_failed => format!("{} (FAILED)", describe_call(call)),
        [call] => describe_call(call),
        _ => {
            let last = describe_call(&series[series.len() - 1]);
            format!("{last}, after {} to it", counted(series.len() - 1, "other write", "other writes"))
        }
    }
}

fn describe_call(RecordedCall { call, path, old_path, bytes, .. }: &RecordedCall) -> String {
    match (call, old_path) {
        (_, Some(old)) => format!("rename {old} to {path}"),
        (Call::Truncate, _) => format!("truncate {path} to {}", counted(bytes.end, "byte", "bytes")),
        (Call::Write | Call::Allocate | Call::Punch, _) => {
            format!("{} {path}, {} at {}", call.name(), counted(bytes.end - bytes.start, "byte", "bytes"), bytes.start)
        }
        _ => format!("{} {path}", call.name()),
    }
}

/// Describes what a power failure took from one file. `lost` is the history's record of that: the length before and
/// after (`bytes`), the changed bytes (`differ`), and what became of the file's `name`.
fn describe_loss(lost: &Value) -> String {
    let name = lost["file"].as_str().unwrap_or_default();
    let before = &lost["bytes"][0];
    let after = &lost["bytes"][1];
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

/// Describes a write in the history, without its node.
fn describe_write(op: &Value) -> String {
    let mut value = op["value"].clone();
    if let Some(fields) = value.as_object_mut() {
        fields.shift_remove("node");
    }
    format!("{} {value}", op["f"].as_str().unwrap_or_default())
}
