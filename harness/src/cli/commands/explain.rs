//! `temblor explain`: each violation with its sentence, a space-time diagram and the numbered steps; the first in full.

use std::path::Path;

use anyhow::Result;
use temblor_checkers::verdict::{Verdict, Witness};

use super::{answer, answer_json, scene};
use crate::cli::args::ExplainArgs;
use crate::host::exit::Exit;
use crate::host::files::read_within;
use crate::host::terminal::{Paint, answer_in_colours, is_watched};
use crate::host::text::counted;
use crate::report::diagram::text::{Charset, Colours, Style};
use crate::report::roster;
use crate::report::violations::{Violation, in_full, is_broken, limit_of, notes_of, violations};
use crate::report::{explanation, reading, summary};
use crate::runner::engine::outcome::RunOutcome;
use crate::runner::sources::explore::CRASH_REPORT;
use crate::store::history::History;
use crate::systems::trust::{Consent, admit_checker};

/// The most violations to list after the first.
const LISTED_MAX: usize = 10;

/// Explains every violation of a promised property. Without any, draws the run instead.
pub(super) fn explain(args: &ExplainArgs) -> Result<Exit> {
    let options = args.foreign.options(&args.judge)?;
    let history = args.foreign.open(&args.paths(), &options)?;
    admit_checker(&history, Consent::of(args.trust));
    let verdict = history.judge(&options)?;
    let never_started = RunOutcome::of(&verdict).never_started();
    if args.judge.json {
        answer_json(&reading::json(&history, &verdict)?)?;
        return Ok(Exit::Clean);
    }

    let style = style(args.ascii);
    if !reading::sentences(&history, &verdict).is_empty() {
        answer(&format!("{}\n", style.charset.text(&reading::text(&history, &verdict))))?;
    }
    let nodes = roster::text(&history, &verdict)?;
    if !nodes.is_empty() {
        answer(&format!("{}\n", style.charset.text(&nodes)))?;
    }

    if violations(&verdict).is_empty() {
        let picture = scene::drawn(&history, &verdict, None, style)?;
        let picture = picture.map_or(String::new(), |picture| format!("\n{picture}"));
        show(&format!("{}\n{picture}", summary::closing(&verdict)), style)?;
        if let Some(run) = history.folder().filter(|_| never_started) {
            answer(&style.charset.text(&notes_of(run)))?;
        }
        return Ok(Exit::Clean);
    }

    show(&in_words(&args.path, &history, &verdict, args.all, style)?, style)?;
    if let Ok(crash_report) = read_within(history.folder().unwrap_or(&args.path), CRASH_REPORT) {
        answer(&format!("\n{crash_report}"))?;
    }
    Ok(Exit::Clean)
}

/// The first violation in full, or all of them, and the others in short.
pub(super) fn in_words(path: &Path, history: &History, verdict: &Verdict, all: bool, style: Style) -> Result<String> {
    let violations = violations(verdict);
    let full_count = if all { violations.len() } else { 1 };
    let mut text = String::new();
    for violation in &violations[..full_count] {
        text.push_str(&in_full(path, history, verdict, *violation, style)?);
        text.push('\n');
    }
    if let Some(limit) = history.folder().and_then(limit_of) {
        text.push_str(&format!("note: {limit}\n\n"));
    }
    text.push_str(&other_violations_text(verdict, &violations[full_count..], full_count, style));
    Ok(format!("{}\n", text.trim_end()))
}

/// Prints what was drawn in this style.
pub(super) fn show(text: &str, style: Style) -> Result<()> {
    if style.colours == Colours::Ansi { answer_in_colours(text) } else { answer(text) }
}

/// Lists the next few of the other violations as sentences, and counts the rest.
fn other_violations_text(verdict: &Verdict, others: &[Violation<'_>], shown: usize, style: Style) -> String {
    let total: u64 = verdict.properties.iter().filter(|property| is_broken(property)).map(|p| p.violations).sum();
    let remaining = total.saturating_sub(shown as u64);
    if remaining == 0 {
        return String::new();
    }

    // The verdict counts all violations, but keeps the witnesses of only some.
    let them = if remaining == 1 { "it" } else { "them" };
    let hint = match (others.len() as u64, remaining) {
        (0, _) => ", with no example recorded.".to_owned(),
        (with_witness, remaining) if with_witness == remaining => format!(" (--all shows {them} in full):"),
        (with_witness, _) => format!(" (--all shows {with_witness} of them in full):"),
    };
    let title = format!("{}{hint}", counted(remaining, "more violation", "more violations"));
    let mut text = explanation::lines(&title, "", style, Paint::Strong);

    let sentences = group_by_sentence(others);
    let listed = sentences.iter().take(LISTED_MAX);
    for (properties, witness) in listed.clone() {
        text.push_str(&explanation::folded_up(&properties.join(", "), witness, style));
    }
    let unlisted = remaining.saturating_sub(listed.map(|(properties, _)| properties.len() as u64).sum());
    if unlisted > 0 && !others.is_empty() {
        text.push_str(&format!("  and {unlisted} more\n"));
    }
    text
}

/// Groups the violations of several properties that have the same sentence.
fn group_by_sentence<'v>(violations: &[Violation<'v>]) -> Vec<(Vec<&'v str>, &'v Witness)> {
    let mut entries: Vec<(Vec<&str>, &Witness)> = Vec::new();
    for (property, witness) in violations {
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

/// The style for the command line's options, the locale and the terminal.
pub(super) fn style(ascii: bool) -> Style {
    let variable = |name: &str| std::env::var(name).ok();
    let charset = if ascii { Charset::Ascii } else { Charset::of_locale(variable) };
    let coloured = is_watched() && Colours::are_welcome(variable);
    let colours = if coloured { Colours::Ansi } else { Colours::Without };
    Style { charset, colours }
}
