//! Formats a witness as a Mermaid sequence diagram, for Markdown on GitHub, GitLab and many wikis.
//!
//! The source is the same [`Diagram`] as in the terminal and on the page, in the order of its rows.

use std::fmt::Write as _;

use crate::host::text::{clipped, harmless};
use crate::report::diagram::{Arrow, Diagram, Fate, MarkKind, Row, SpanKind};

/// The longest text, in columns.
const TEXT_MAX: usize = 80;

/// The diagram as a sequence diagram.
pub fn mermaid(sentence: &str, diagram: &Diagram) -> String {
    let mut text = format!("%% {}\nsequenceDiagram\n", escaped(sentence));
    participants(&mut text, diagram);
    for (at, row) in diagram.rows.iter().enumerate() {
        if let Some(gap_ns) = diagram.gap_before(at) {
            note_over_all_lanes(&mut text, diagram, &format!("{} ms later", gap_ns / 1_000_000));
        }
        for arrow in diagram.arrows.iter().filter(|arrow| arrow.last_row() == at) {
            self::arrow(&mut text, arrow);
        }
        self::row(&mut text, diagram, at, row);
        for span in diagram.spans.iter().filter(|span| span.from == at) {
            if let SpanKind::Out(lane) = span.kind {
                let _ = writeln!(text, "    Note over L{lane}: not a member");
            }
        }
    }
    text
}

/// The lanes, with a box around those of each role.
fn participants(text: &mut String, diagram: &Diagram) {
    for (lane, name) in diagram.lanes.iter().enumerate() {
        let role = diagram.roles.get(lane);
        if let Some(role) = diagram.role_from(lane) {
            // Without a colour, Mermaid would take a role such as `red` for one.
            let _ = writeln!(text, "    box transparent {}", escaped(role));
        }
        let _ = writeln!(text, "    participant L{lane} as {}", escaped(name));
        if role.is_some() && role != diagram.roles.get(lane + 1) {
            text.push_str("    end\n");
        }
    }
}

/// Writes an arrow, with the frame's content and what disturbed it.
fn arrow(text: &mut String, arrow: &Arrow) {
    let shaft = match arrow.fate {
        Fate::Arrived => "->>",
        Fate::Lost => "--x",
        Fate::Inferred => "-->>",
    };
    let words = escaped(format!("{} {}", arrow.carries, arrow.why).trim());
    let words = if words.is_empty() { "message".to_owned() } else { words };
    let _ = writeln!(text, "    L{}{shaft}L{}: {words}", arrow.sender_lane(), arrow.receiver_lane());
}

/// Writes a row's note over the lanes that it marks, or else over all. The row of an arrow needs none.
fn row(text: &mut String, diagram: &Diagram, at: usize, row: &Row) {
    let number = row.step.map_or(String::new(), |step| format!("({step}) "));
    let wrong = if row.wrong { "WRONG: " } else { "" };
    let begins_link_fault = diagram.spans.iter().any(|span| span.kind == SpanKind::Links && span.from == at);
    let lanes: Vec<usize> = row.marks.iter().filter(|mark| mark.kind != MarkKind::Has).map(|mark| mark.lane).collect();
    let words = format!("{number}{wrong}{}", row.note);
    match (lanes.as_slice(), begins_link_fault) {
        (_, true) => note_over_all_lanes(text, diagram, &words),
        ([], false) if row.note.is_empty() || diagram.arrows.iter().any(|arrow| arrow.last_row() == at) => {}
        ([], false) => note_over_all_lanes(text, diagram, &words),
        (lanes, false) => lanes.iter().for_each(|lane| {
            let _ = writeln!(text, "    Note over L{lane}: {}", escaped(&words));
        }),
    }
}

fn note_over_all_lanes(text: &mut String, diagram: &Diagram, words: &str) {
    let last = diagram.lanes.len().saturating_sub(1);
    let over = if last == 0 { "L0".to_owned() } else { format!("L0,L{last}") };
    let _ = writeln!(text, "    Note over {over}: {}", escaped(words));
}

/// A text with entities in place of everything that has a meaning in Mermaid.
fn escaped(text: &str) -> String {
    let mut safe = String::new();
    for c in clipped(&harmless(text), TEXT_MAX).chars() {
        match c {
            '#' | ';' | '<' | '>' | '"' | '\\' | '{' | '}' | '%' | '|' | '`' => {
                let _ = write!(safe, "#{};", u32::from(c));
            }
            '\n' => safe.push(' '),
            c => safe.push(c),
        }
    }
    safe
}
