//! Formats the explanation of one violation for the terminal, at most 80 columns wide: a headline, the likely cause,
//! the space-time diagram with its panels, and a table of the steps.
//!
//! Below the diagram, each step of the witness is listed with what it shows. A witness may also have clients'
//! operations, which are drawn as intervals, or be a dependency cycle of transactions.

use temblor_checkers::verdict::{Bar, Step, Witness};

use crate::host::terminal::Paint;
use crate::host::text::{clipped, columns, folded, harmless};
use crate::report::diagram::Diagram;
use crate::report::diagram::cycle::Cycle;
use crate::report::diagram::message_ids::MessageIds;
use crate::report::diagram::text::{self, Style, WIDTH};

/// The greatest width of a process's name in the table of steps.
const WHO_MAX: usize = 16;
/// The width at which the action of a step is wrapped.
const WHAT_MAX: usize = 36;

/// Everything about one violation.
pub fn in_full(property: &str, witness: &Witness, diagram: &Diagram, style: Style) -> String {
    // Call the messages by the system's own ids, if it has any.
    let witness = &diagram.ids.witness(witness);
    format!(
        "{}{}\n{}{}",
        headline(property, witness, style),
        picture(witness, diagram, style),
        steps(witness, diagram, style),
        quotes(diagram, style)
    )
}

/// The log lines that the steps were made from.
fn quotes(diagram: &Diagram, style: Style) -> String {
    let mut text = String::new();
    for (step, quote) in &diagram.quotes {
        // Never wrapped, so that a terminal can link it.
        text += &format!("  {step:>2}  {}:{}\n", style.charset.text(&harmless(&quote.file)), quote.line);
        text += &lines(&quote.text, "      | ", style, Paint::Plain);
    }
    if text.is_empty() { text } else { format!("\nThe log lines behind these steps:\n{text}") }
}

/// The likely cause of a violation, its cycle if it has one, and its diagram with the panels.
pub(crate) fn picture(witness: &Witness, diagram: &Diagram, style: Style) -> String {
    let cause = String::from_iter(diagram.cause_paragraphs().iter().map(|cause| lines(cause, "", style, Paint::Fault)));
    let cycle = Cycle::of(witness);
    // The bars of a long cycle would not fit the width.
    let bars = if cycle.as_ref().is_some_and(Cycle::is_long) { &[] } else { &witness.bars[..] };
    let cycle = cycle.map_or(String::new(), |cycle| cycle.text(style) + "\n");
    format!("{cause}\n{cycle}{}", drawing(bars, diagram, style))
}

/// A diagram, with the operations above it and what belongs to it below.
pub(crate) fn drawing(bars: &[Bar], diagram: &Diagram, style: Style) -> String {
    let mut text = String::new();
    let bars = text::bars(bars, diagram.times, style);
    if !bars.is_empty() {
        text.push_str(&format!("{bars}\n"));
    }
    text.push_str(&text::diagram(diagram, style));
    text.push('\n');

    let below = [text::orders(diagram, style), text::holders(diagram, style), text::tables(diagram, style)];
    for panel in below.iter().filter(|panel| !panel.is_empty()) {
        text.push_str(&format!("{panel}\n"));
    }

    text.push_str(&text::legend(diagram, style));
    text.push_str(&text::others(diagram, style));
    if let Some(advice) = &diagram.advice {
        text.push_str(&lines(advice, "    ", style, Paint::Faint));
    }
    text
}

/// Only the sentence, and the earlier violation that caused this one.
pub(crate) fn headline(property: &str, witness: &Witness, style: Style) -> String {
    let sentence = format!("{property}: {}.", witness.sentence.trim_end_matches('.'));
    let mut text = lines(&sentence, "", style, Paint::Wrong);
    if let Some(earlier) = &witness.consequence_of {
        let consequence = format!("A consequence of an earlier violation: {earlier}.");
        text.push_str(&lines(&consequence, "", style, Paint::Faint));
    }
    text
}

/// One line for a violation that is not shown in full.
pub(crate) fn folded_up(property: &str, witness: &Witness, style: Style) -> String {
    let witness = MessageIds::of(witness).witness(witness);
    let follows = witness.consequence_of.as_ref().map_or(String::new(), |earlier| format!(" (because {earlier})"));
    lines(&format!("{property}: {}{follows}", witness.sentence), "  ", style, Paint::Plain)
}

/// Escapes the control characters of an untrusted text, then wraps and indents it.
pub(crate) fn lines(text: &str, indent: &str, style: Style, paint: Paint) -> String {
    let text = style.charset.text(&harmless(text));
    let lines = folded(&text, WIDTH - indent.len());
    lines.iter().map(|line| format!("{indent}{}\n", style.paint(line, paint))).collect()
}

/// The numbered steps: time, process, action, line of the history, and below each the reason.
fn steps(witness: &Witness, diagram: &Diagram, style: Style) -> String {
    let cells = Vec::from_iter(witness.steps.iter().map(|step| StepCells::new(step, style)));
    let who_width = cells.iter().map(|cells| columns(&cells.who)).fold("who".len(), usize::max);
    let what_width =
        cells.iter().flat_map(|cells| &cells.what).map(|line| columns(line)).fold("what".len(), usize::max);
    // Further lines of a step are indented past the number, the time and the process.
    let indent = " ".repeat(who_width + 22);
    let cycle = Cycle::of(witness);

    let mut text =
        format!("  {:>2} {:>13}  {}  {}  line\n", "#", "time", padded("who", who_width), padded("what", what_width));
    for (at, (step, cells)) in witness.steps.iter().zip(&cells).enumerate() {
        let number = at + 1;
        let time = diagram.times.show(step.time);
        let who = padded(&cells.who, who_width);
        let first = padded(cells.what.first().map_or("", String::as_str), what_width);
        text.push_str(&format!("  {number:>2} {time:>13}  {who}  {first}  {}\n", diagram.file_line(at, step)));
        for line in cells.what.iter().skip(1) {
            text.push_str(&format!("{indent}{line}\n"));
        }

        // Add the step's fact, unless the picture of the cycle already states it.
        if !cycle.as_ref().is_some_and(|cycle| cycle.explains(step)) {
            // A fact of several lines is the output of a program, which needs the whole width.
            let indent = if step.fact.contains('\n') { "     | " } else { &indent };
            text.extend(step.fact.lines().map(|line| lines(line, indent, style, Paint::Faint)));
        }
    }
    if let Some(note) = diagram.line_note(&witness.steps) {
        text.push_str(&lines(&note, "    ", style, Paint::Faint));
    }
    text
}

/// The texts of a step, escaped and fitted to their columns.
struct StepCells {
    who: String,
    /// The lines of the action.
    what: Vec<String>,
}

impl StepCells {
    fn new(step: &Step, style: Style) -> Self {
        Self {
            who: clipped(&style.charset.text(&harmless(&step.process)), WHO_MAX),
            what: folded(&style.charset.text(&harmless(&step.what)), WHAT_MAX),
        }
    }
}

fn padded(text: &str, width: usize) -> String {
    format!("{text}{}", " ".repeat(width.saturating_sub(columns(text))))
}
