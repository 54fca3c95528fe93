//! Formats a failure as a bug report in Markdown. Everything that comes from the run is put into code blocks, so it is
//! never rendered as markup.

use std::fmt::Write as _;
use std::path::{Path, PathBuf};

use anyhow::Result;
use serde_json::Value;
use temblor_checkers::verdict::Verdict;

use super::diagram::text::{Charset, Colours, Style};
use super::summary;
use super::violations::{Violation, in_full};
use crate::host::files::read_within;
use crate::host::info;
use crate::host::text::{counted, harmless, listed, wrap};
use crate::store::history::History;
use crate::store::record::facts::{RunFile, SystemIdentity};
use crate::store::replays::{Count, Replays};

/// The report on one violation of the run in this folder. `started` has lines on the programs that ran, and `commands`
/// repeat it.
pub(crate) fn markdown(
    folder: &Path,
    (history, verdict): (&History, &Verdict),
    violation: Violation<'_>,
    started: &[String],
    commands: &str,
) -> Result<String> {
    let plan = read_within(folder, "plan.json").ok().and_then(|text| serde_json::from_str::<Value>(&text).ok());
    let plan = plan.unwrap_or_default();
    let run_file = RunFile::read(folder);
    let (property, _) = violation;
    let name = &property.property;
    let definition = verdict.definition(name);
    let promise = format!("{name}: {}", definition.unwrap_or("a property defined by the system's own checker"));
    let style = Style { charset: Charset::Ascii, colours: Colours::Without };

    let mut text = String::from(
        "temblor, a fault-injection test harness, found a violation of one of this system's guarantees.\n",
    );
    section(&mut text, "Expected behaviour", &wrap(&promise, 0));
    section(&mut text, "What happened", &in_full(folder, history, verdict, violation, style)?);
    // A bug report gives the median times to recover, and not the longest outages.
    let mut shown = summary::with_named_faults(verdict);
    shown.outages = None;
    let figures = summary::figures(&shown);
    let lines = settings(&run_file, &plan).into_iter().chain(started.iter().cloned()).chain(figures);
    section(&mut text, "Versions and settings", &Vec::from_iter(lines).join("\n"));
    let _ = write!(text, "\n## How often it reproduces\n{}\n", frequency(&run_file, Replays::read(folder)));
    section(&mut text, "Steps to reproduce", commands);
    Ok(text)
}

/// Appends a heading, and a code block whose fence is longer than any in its text.
fn section(text: &mut String, heading: &str, body: &str) {
    let longest = body.split(|c| c != '`').map(str::len).max().unwrap_or(0);
    let fence = "`".repeat(longest.max(2) + 1);
    let lines = Vec::from_iter(body.trim_end().lines().map(harmless));
    let _ = write!(text, "\n## {heading}\n{fence}text\n{}\n{fence}\n", lines.join("\n"));
}

/// The lines of the section on versions and settings.
fn settings(run_file: &RunFile, plan: &Value) -> Vec<String> {
    let text = |value: &Value| value.as_str().map(str::to_owned);
    let path = |path: &Option<PathBuf>| path.as_ref().map(|path| path.display().to_string());
    let images = |system: &SystemIdentity| {
        let all = Vec::from_iter(system.image_hashes().map(|(name, hash)| format!("{name} {hash}")));
        (!all.is_empty()).then(|| all.join(", "))
    };
    let upgrade = run_file.upgrade.clone().unwrap_or_default();
    let old = &run_file.system;
    let new = &upgrade.system;
    let facts = [
        ("system", text(&plan["algorithm"])),
        ("variant", text(&plan["over"])),
        ("planted bug", run_file.bug.clone()),
        ("program", path(&run_file.bin)),
        ("version", old.version().map(str::to_owned)),
        ("images", images(old)),
        ("upgraded to", new.version().map(str::to_owned).or_else(|| path(&upgrade.bin))),
        ("new images", images(new)),
        ("nodes", plan["nodes"].as_array().map(|nodes| listed(nodes.iter().filter_map(Value::as_str)))),
        ("workload", text(&plan["workload"]).filter(|name| !name.is_empty())),
        ("seed", plan["seed"].as_u64().map(|seed| seed.to_string())),
        ("executor", run_file.executor.clone()),
        ("temblor", run_file.temblor.clone()),
        ("machine", (!run_file.machine.is_null()).then(|| info::in_words(&run_file.machine))),
    ];
    facts.into_iter().filter_map(|(name, value)| Some(wrap(&format!("{name}: {}", value?), 2))).collect()
}

/// A sentence on how often the violation reproduces.
fn frequency(run_file: &RunFile, replays: Option<Replays>) -> String {
    if let Some("sim" | "lockstep") = run_file.executor.as_deref() {
        return "Always: it ran in virtual time, which is deterministic.".to_owned();
    }
    let Some(Replays { count, is_part, control }) = replays else {
        return "Not measured. Run `temblor replay` to find out.".to_owned();
    };

    let plan = if is_part { "the part of the plan that failed" } else { "the same plan" };
    let mut text = format!("In {} of {} of {plan}.", count.returned, counted(count.runs, "replay", "replays"));
    if let Some(Count { runs, returned }) = control {
        let _ = write!(text, " Without any fault, in {returned} of {}.", counted(runs, "run", "runs"));
    }
    text
}

#[cfg(test)]
mod tests {
    #[test]
    fn no_text_ends_its_block() {
        let mut text = String::new();
        super::section(&mut text, "Log", "a\n````\n# b\n");
        assert_eq!(text, "\n## Log\n`````text\na\n````\n# b\n`````\n");
    }
}
