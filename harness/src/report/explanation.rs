//! The explanation of one violation as text, at most 80 columns wide: the sentence, the diagram with its panels, and the
//! numbered steps with their reasons.

use temblor_checkers::verdict::{Bar, Step, Witness};

use crate::host::terminal::Paint;
use crate::host::text::{clipped, columns, folded, harmless};
use crate::report::diagram::Diagram;
use crate::report::diagram::cycle::Cycle;
use crate::report::diagram::message_ids::MessageIds;
use crate::report::diagram::text::{self, Style, WIDTH};

/// The greatest widths of a name and of an action in the table of steps.
const WHO_MAX: usize = 16;
const WHAT_MAX: usize = 36;

/// Everything about one violation.
pub fn in_full(property: &str, witness: &Witness, diagram: &Diagram, style: Style) -> String {
    let witness = &diagram.cluster.ids.witness(witness);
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
    for (step, quote) in &diagram.cluster.quotes {
        // Never wrapped, so that a terminal can link it.
        text += &format!("  {step:>2}  {}:{}\n", style.charset.text(&harmless(&quote.file)), quote.line);
        text += &lines(&quote.text, "      | ", style, Paint::Plain);
    }
    if text.is_empty() { text } else { format!("\nThe log lines behind these steps:\n{text}") }
}

/// What made it possible, the diagram, and what belongs to it.
pub fn picture(witness: &Witness, diagram: &Diagram, style: Style) -> String {
    let cause = String::from_iter(diagram.cause_paragraphs().iter().map(|cause| lines(cause, "", style, Paint::Fault)));
    let cycle = Cycle::of(witness);
    // The bars of a long cycle would not fit the width.
    let bars = if cycle.as_ref().is_some_and(Cycle::is_long) { &[] } else { &witness.bars[..] };
    let cycle = cycle.map_or(String::new(), |cycle| cycle.text(style) + "\n");
    format!("{cause}\n{cycle}{}", drawing(bars, diagram, style))
}

/// A diagram, with the operations above it and what belongs to it below.
pub fn drawing(bars: &[Bar], diagram: &Diagram, style: Style) -> String {
    let mut text = String::new();
    let bars = text::bars_with(bars, diagram.cluster.times, style);
    if !bars.is_empty() {
        text.push_str(&format!("{bars}\n"));
    }
    text.push_str(&text::diagram(diagram, style));
    text.push('\n');
    let below = [text::orders(diagram, style), text::holders(diagram, style), text::tables(diagram, style)];
    below.iter().filter(|panel| !panel.is_empty()).for_each(|panel| text.push_str(&format!("{panel}\n")));
    text.push_str(&text::legend(diagram, style));
    text.push_str(&text::others(diagram, style));
    text.extend(diagram.advice.iter().map(|advice| lines(advice, "    ", style, Paint::Faint)));
    text
}

/// Only the sentence, and the earlier violation that caused this one.
pub fn headline(property: &str, witness: &Witness, style: Style) -> String {
    let sentence = format!("{property}: {}.", witness.sentence.trim_end_matches('.'));
    let mut text = lines(&sentence, "", style, Paint::Wrong);
    if let Some(earlier) = &witness.consequence_of {
        let consequence = format!("A consequence of an earlier violation: {earlier}.");
        text.push_str(&lines(&consequence, "", style, Paint::Faint));
    }
    text
}

/// One line for a violation that is not shown in full.
pub fn folded_up(property: &str, witness: &Witness, style: Style) -> String {
    let witness = MessageIds::of_sentence(witness).witness(witness);
    let follows = witness.consequence_of.as_ref().map_or(String::new(), |earlier| format!(" (because {earlier})"));
    lines(&format!("{property}: {}{follows}", witness.sentence), "  ", style, Paint::Plain)
}

/// Wraps and indents a text from outside.
pub fn lines(text: &str, indent: &str, style: Style, paint: Paint) -> String {
    let text = style.charset.text(&harmless(text));
    let lines = folded(&text, WIDTH - indent.len());
    lines.iter().map(|line| format!("{indent}{}\n", style.paint(line, paint))).collect()
}

/// The numbered steps: time, process, action, line of the history, and below each the reason.
fn steps(witness: &Witness, diagram: &Diagram, style: Style) -> String {
    let who_of = |step: &Step| clipped(&style.charset.text(&harmless(&step.process)), WHO_MAX);
    let what_of = |step: &Step| folded(&style.charset.text(&harmless(&step.what)), WHAT_MAX);
    let wide =
        |part: &dyn Fn(&Step) -> usize, least: usize| witness.steps.iter().map(part).max().unwrap_or(0).max(least);
    let who = wide(&|step| columns(&who_of(step)), 3);
    let what = wide(&|step| what_of(step).iter().map(|line| columns(line)).max().unwrap_or(0), 4);
    let padded = |text: &str, width: usize| format!("{text}{}", " ".repeat(width.saturating_sub(columns(text))));
    let (indent, cycle) = (" ".repeat(who + 22), Cycle::of(witness));
    let mut text = format!("  {:>2} {:>13}  {}  {}  line\n", "#", "time", padded("who", who), padded("what", what));
    for (at, step) in witness.steps.iter().enumerate() {
        let (number, time) = (at + 1, diagram.cluster.times.show(step.time));
        let done = what_of(step);
        let first = done.first().map_or("", String::as_str);
        let (who, first) = (padded(&who_of(step), who), padded(first, what));
        text.push_str(&format!("  {number:>2} {time:>13}  {who}  {first}  {}\n", diagram.file_line(at, step)));
        done.iter().skip(1).for_each(|line| text.push_str(&format!("{indent}{line}\n")));
        if !cycle.as_ref().is_some_and(|cycle| cycle.explains(step)) {
            // The output of a program needs the whole width.
            let indent = if step.fact.contains('\n') { "     | " } else { &indent };
            text.extend(step.fact.lines().map(|line| lines(line, indent, style, Paint::Faint)));
        }
    }
    text.extend(diagram.line_note(&witness.steps).map(|note| lines(&note, "    ", style, Paint::Faint)));
    text
}
