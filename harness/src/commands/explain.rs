//! `temblor explain`: each violation with its sentence, a space-time diagram and the numbered steps; the first in full.

use std::path::Path;

use anyhow::Result;
use serde_json::Value;
use temblor_checkers::verdict::{Verdict, Witness};

use super::{answer, answer_json, scene};
use crate::cli::ExplainArgs;
use crate::diagram::text::{Charset, Colours, Paint, Style, WIDTH};
use crate::exit::Exit;
use crate::explanation;
use crate::files::{RECORD_MAX, read_text};
use crate::judging::{History, options};
use crate::logged;
use crate::logs::last_lines;
use crate::render;
use crate::terminal::{answer_in_colours, is_watched};
use crate::violations::{Violation, in_full, is_broken, violations};
use crate::words::{clipped, counted, harmless};

/// The most violations to list after the first, and the most lines to show from a node's log.
const LISTED: usize = 10;

/// Explains every violation of a promised property; with none it draws what there is to see.
pub fn explain(args: &ExplainArgs) -> Result<Exit> {
    let options = options(&args.judge)?;
    let history = History::open(&args.path)?;
    let verdict = history.judge(&options)?;
    if args.judge.json {
        answer_json(&serde_json::to_string(&verdict)?)?;
        return Ok(Exit::Clean);
    }
    let style = style(args.ascii);
    if violations(&verdict).is_empty() {
        let picture = scene::drawn(&history, &verdict, None, style)?;
        let picture = picture.map_or(String::new(), |picture| format!("\n{picture}"));
        show(&format!("{}\n{picture}", render::closing(&verdict)), style)?;
        return Ok(Exit::Clean);
    }
    show(&in_words(&args.path, &history, &verdict, args.all, style)?, style)?;
    Ok(Exit::Clean)
}

/// The first violation in full, or all of them, and the others in short.
pub(super) fn in_words(path: &Path, history: &History, verdict: &Verdict, all: bool, style: Style) -> Result<String> {
    let violations = violations(verdict);
    let full = if all { violations.len() } else { 1 };
    let mut text = String::new();
    for violation in &violations[..full] {
        text.push_str(&in_full(history, *violation, style)?);
        if violation.0.property == "survives" {
            text.push_str(&log(path, violation.1, style));
        } else {
            text.push_str(&logged(path, &history.nodes()?, violation.1, style));
        }
        text.push('\n');
    }
    text.push_str(&rest(verdict, &violations[full..], full, style));
    Ok(format!("{}\n", text.trim_end()))
}

/// Prints what was drawn in this style.
pub(super) fn show(text: &str, style: Style) -> Result<()> {
    if style.colours == Colours::Ansi { answer_in_colours(text) } else { answer(text) }
}

/// The other violations: the next few as sentences, and the number of the rest.
fn rest(verdict: &Verdict, folded: &[Violation<'_>], shown: usize, style: Style) -> String {
    let all: u64 = verdict.properties.iter().filter(|property| is_broken(property)).map(|p| p.violations).sum();
    let more = all.saturating_sub(shown as u64);
    if more == 0 {
        return String::new();
    }
    let them = if more == 1 { "it" } else { "them" };
    let hint = match (folded.len() as u64, more) {
        (0, _) => ", without a kept example.".to_owned(),
        (kept, more) if kept == more => format!(" (--all shows {them} as above):"),
        (kept, _) => format!(" (--all shows {kept} of them as above):"),
    };
    let title = format!("{}{hint}", counted(more, "more violation", "more violations"));
    let mut text = explanation::lines(&title, "", style, Paint::Strong);
    let sentences = sentences(folded);
    let listed = sentences.iter().take(LISTED);
    listed.clone().for_each(|(properties, witness)| {
        text.push_str(&explanation::folded_up(&properties.join(", "), witness, style));
    });
    let left = more.saturating_sub(listed.map(|(properties, _)| properties.len() as u64).sum());
    if left > 0 && !folded.is_empty() {
        text.push_str(&format!("  and {left} more\n"));
    }
    text
}

/// Violations of several properties with the same sentence are one entry.
fn sentences<'v>(folded: &[Violation<'v>]) -> Vec<(Vec<&'v str>, &'v Witness)> {
    let mut entries: Vec<(Vec<&str>, &Witness)> = Vec::new();
    for (property, witness) in folded {
        let same = |(properties, other): &&mut (Vec<&str>, &Witness)| {
            other.sentence == witness.sentence && !properties.contains(&property.property.as_str())
        };
        match entries.iter_mut().find(same) {
            Some((properties, _)) => properties.push(&property.property),
            None => entries.push((vec![&property.property], witness)),
        }
    }
    entries
}

/// For a node that did not survive: its command, and the end of its log, if the run folder exists.
fn log(run: &Path, witness: &Witness, style: Style) -> String {
    let facts = read_text(&run.join("run.json"), RECORD_MAX).ok();
    let facts: Value = facts.and_then(|text| serde_json::from_str(&text).ok()).unwrap_or_default();
    let mut text = String::new();
    if let Some(command) = facts["node_command"].as_str() {
        text.push_str(&format!("\nNodes were started as:\n{}", explanation::lines(command, "  ", style, Paint::Plain)));
    }
    let Some(node) = &witness.node else { return text };
    let lines = last_lines(&run.join("nodes").join(format!("{node}.stderr")), LISTED);
    if !lines.is_empty() {
        text.push_str(&format!("\nThe last lines of {node}'s log:\n"));
        let fitting = |line: &String| clipped(&harmless(line), WIDTH - 2);
        lines.iter().for_each(|line| text.push_str(&format!("  {}\n", style.charset.text(&fitting(line)))));
    }
    text
}

/// What the nodes logged before a violation.
fn logged(run: &Path, nodes: &[String], witness: &Witness, style: Style) -> String {
    let mut text = String::new();
    for line in logged::around(run, nodes, witness) {
        let title = if text.is_empty() { "\nWhat the nodes logged before that:\n" } else { "" };
        let line = format!("  {:>10} ms  {}  {}", line.time_ms, line.node, line.text);
        text.push_str(&format!("{title}{}\n", style.charset.text(&clipped(&harmless(&line), WIDTH))));
    }
    text
}

/// The style for the command line's options, the locale and the terminal.
pub(super) fn style(ascii: bool) -> Style {
    let variable = |name: &str| std::env::var(name).ok();
    let charset = if ascii { Charset::Ascii } else { Charset::of_locale(variable) };
    let coloured = is_watched() && Colours::are_welcome(variable);
    let colours = if coloured { Colours::Ansi } else { Colours::Without };
    Style { charset, colours }
}
