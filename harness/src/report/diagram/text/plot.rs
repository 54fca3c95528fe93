//! Draws a space-time diagram on a grid of characters, with time running down.
//!
//! Each row is an event, and takes as many lines as its note needs. From left to right, a line has the number of the
//! witness's step (if the event is one), the time, a vertical lane for each node, a bracket for each link fault in
//! force, and the note.
//!
//! Canvas positions are `(column, line)`. `UP`, `DOWN`, `LEFT` and `RIGHT` are bits for the neighbours that a cell's
//! box-drawing character connects to.

use super::super::{Arrow, Diagram, Fate, MarkKind, Row, Span, SpanKind};
use super::canvas::Canvas;
use super::glyphs::{DOWN, Glyph, LEFT, RIGHT, UP};
use super::{Paint, WIDTH};
use crate::host::text::{clipped, columns, folded};
use crate::report::diagram::Times;

/// The column of the first lane, after the numbers and the times.
const LANES_X: usize = 16;
/// The column before which the right-aligned times end.
const TIMES_END_X: usize = 14;
/// The smallest and greatest width of a lane, in columns.
const LANE_WIDTH_MIN: usize = 7;
const LANE_WIDTH_MAX: usize = 12;
/// The smallest width of the notes, if the lanes leave enough room.
const NOTE_MIN: usize = 31;
/// How much of [`NOTE_MIN`] the notes give up, so that names are not cut.
const NOTE_SHRINK_MAX: usize = 9;
/// The most link faults with their own column.
const BRACKETS_MAX: usize = 4;

/// The positions of all parts.
struct Layout {
    /// The distance between two lanes, in columns.
    lane_width: usize,
    /// The number of lanes.
    lanes: usize,
    /// Each link fault with its column.
    brackets: Vec<(usize, Span)>,
    /// The column in which the notes begin.
    note_x: usize,
    /// The first line of each row.
    row_y: Vec<usize>,
    /// The lines for gaps in time, with their length in ns.
    gaps: Vec<(usize, u64)>,
    /// The number of lines.
    height: usize,
}

/// Draws a diagram. Later parts cover earlier ones.
pub(crate) fn plot(diagram: &Diagram, canvas: &mut Canvas) {
    let layout = Layout::new(diagram);
    draw_heading(diagram, &layout, canvas);
    draw_lanes(diagram, &layout, canvas);
    draw_brackets(&layout, canvas);
    for at in 0..diagram.arrows.len() {
        draw_arrow(diagram, at, &layout, canvas);
    }
    for (at, row) in diagram.rows.iter().enumerate() {
        let y = layout.row_y[at];
        draw_marks(row, y, &layout, canvas);
        draw_texts(row, diagram.times, y, &layout, canvas);
    }
}

impl Layout {
    fn new(diagram: &Diagram) -> Self {
        let lanes = diagram.lanes.len();
        let brackets = columns_of_brackets(&diagram.spans);
        let bracket_columns = brackets.iter().map(|(column, _)| column + 1).max().unwrap_or(0);
        // The lanes share the width that the brackets and the notes leave.
        let free_width = WIDTH - LANES_X - 2 * bracket_columns - NOTE_MIN;
        let lane_width = (free_width / lanes.max(1)).clamp(LANE_WIDTH_MIN, LANE_WIDTH_MAX);

        // Nodes with roles have longer names, such as `broker1`. Widen the lanes for the longest that can fit.
        let name_widths = diagram.lanes.iter().take(diagram.roles.len()).map(|name| columns(name) + 1);
        let fitting_widths = name_widths
            .filter(|lane_width| *lane_width <= LANE_WIDTH_MAX && lane_width * lanes <= free_width + NOTE_SHRINK_MAX);
        let lane_width = fitting_widths.fold(lane_width, usize::max);

        let note_x = LANES_X + lane_width * lanes + 2 * bracket_columns;
        // The rows begin below the heading and one line of bare lanes.
        let mut layout = Layout { lane_width, lanes, brackets, note_x, row_y: Vec::new(), gaps: Vec::new(), height: 2 };
        for (at, row) in diagram.rows.iter().enumerate() {
            if let Some(gap_ns) = diagram.gap_before(at) {
                layout.gaps.push((layout.height, gap_ns));
                layout.height += 1;
            }
            layout.row_y.push(layout.height);
            layout.height += folded(&row.note, WIDTH - note_x).len().max(1);
        }
        layout
    }

    /// The column of a lane.
    fn x(&self, lane: usize) -> usize {
        LANES_X + self.lane_width * lane
    }

    fn is_gap(&self, y: usize) -> bool {
        self.gaps.iter().any(|(line, _)| *line == y)
    }
}

/// Gives each link fault the first column that is free during its rows. Without one, it gets no bracket.
fn columns_of_brackets(spans: &[Span]) -> Vec<(usize, Span)> {
    let mut brackets: Vec<(usize, Span)> = Vec::new();
    for span in spans.iter().filter(|span| span.kind == SpanKind::Links) {
        let free =
            (0..BRACKETS_MAX).find(|column| !brackets.iter().any(|(at, other)| at == column && overlap(span, other)));
        if let Some(column) = free {
            brackets.push((column, span.clone()));
        }
    }
    brackets
}

/// Whether two spans share a row. One without an end lasts to the bottom.
fn overlap(one: &Span, other: &Span) -> bool {
    other.to.is_none_or(|to| to >= one.from) && one.to.is_none_or(|to| to >= other.from)
}

fn draw_heading(diagram: &Diagram, layout: &Layout, canvas: &mut Canvas) {
    if diagram.rows.iter().any(|row| row.step.is_some()) {
        canvas.text((2, 0), "#", Paint::Faint);
    }
    canvas.text((12, 0), "ms", Paint::Faint);
    for (lane, name) in diagram.lanes.iter().enumerate() {
        canvas.text((layout.x(lane), 0), &shortened_name(name, layout.lane_width - 1), Paint::Strong);
    }
}

/// Draws the name of each role above its first lane.
pub(super) fn roles(diagram: &Diagram, canvas: &mut Canvas) {
    let layout = Layout::new(diagram);
    let roles = &diagram.roles;
    for lane in 0..roles.len() {
        let Some(role) = diagram.role_from(lane) else { continue };
        let lanes = roles[lane..].iter().take_while(|other| *other == role).count();
        canvas.text((9, 0), "roles", Paint::Faint);
        canvas.text((layout.x(lane), 0), &clipped(role, lanes * layout.lane_width - 1), Paint::Faint);
    }
}

/// A name within a width. Its number stays, because only that tells the nodes of a role apart.
fn shortened_name(name: &str, width: usize) -> String {
    let word = name.trim_end_matches(|c: char| c.is_ascii_digit());
    match width.checked_sub(name.len() - word.len()) {
        Some(room @ 2..) => clipped(word, room) + &name[word.len()..],
        _ => clipped(name, width),
    }
}

fn draw_lanes(diagram: &Diagram, layout: &Layout, canvas: &mut Canvas) {
    for y in 1..layout.height {
        for lane in 0..layout.lanes {
            let at = (layout.x(lane), y);
            match node_state(diagram, lane, y, layout) {
                Some(SpanKind::Out(_)) => canvas.glyph(at, Glyph::Out, Paint::Fault),
                Some(SpanKind::Down(_)) => {}
                _ if layout.is_gap(y) => canvas.glyph(at, Glyph::Gap, Paint::Faint),
                Some(SpanKind::Paused(_)) => canvas.glyph(at, Glyph::Paused, Paint::Fault),
                _ => canvas.line(at, UP | DOWN, Paint::Plain),
            }
        }
    }

    for (y, gap_ns) in &layout.gaps {
        let length = format!("+{} ms", gap_ns / 1_000_000);
        canvas.text((TIMES_END_X.saturating_sub(columns(&length)), *y), &length, Paint::Faint);
    }
}

/// The state of a lane's node at a line. Being out of the cluster hides being down, which hides being paused.
fn node_state(diagram: &Diagram, lane: usize, y: usize, layout: &Layout) -> Option<SpanKind> {
    let active = diagram.spans.iter().filter(|span| {
        let begin = layout.row_y[span.from];
        let end = span.to.map_or(layout.height, |row| layout.row_y[row]);
        begin <= y && y < end
    });
    [SpanKind::Out(lane), SpanKind::Down(lane), SpanKind::Paused(lane)]
        .into_iter()
        .find(|state| active.clone().any(|span| span.kind == *state))
}

fn draw_brackets(layout: &Layout, canvas: &mut Canvas) {
    for (column, span) in &layout.brackets {
        let x = layout.x(layout.lanes) + 2 * column;
        let begin = layout.row_y[span.from];
        let end = span.to.map_or(layout.height - 1, |row| layout.row_y[row]);
        for y in begin..=end {
            let up = if y > begin { UP } else { 0 };
            let down = if y < end || span.to.is_none() { DOWN } else { 0 };
            let corner = if (y == begin) || (y == end && span.to.is_some()) { RIGHT } else { 0 };
            canvas.line((x, y), up | down | corner, Paint::Fault);
        }
    }
}

/// Draws an arrow: horizontal if it fits into one row. Otherwise it goes to a column beside its target, and then down.
fn draw_arrow(diagram: &Diagram, at: usize, layout: &Layout, canvas: &mut Canvas) {
    let Arrow { from: (from_lane, from_row), to: (to_lane, to_row), fate: outcome, .. } = diagram.arrows[at];
    let x_from = layout.x(from_lane);
    let x_to = layout.x(to_lane);
    let y_from = layout.row_y[from_row];
    let y_to = layout.row_y[to_row];

    let rightward = x_from < x_to;
    let (ahead, back) = if rightward { (RIGHT, LEFT) } else { (LEFT, RIGHT) };
    let before_target = |distance: usize| if rightward { x_to - distance } else { x_to + distance };

    // `turn` is the column in which the arrow goes down. The column next to the target is kept for the head.
    let turn = if y_from == y_to { x_to } else { before_target(2 + descent_column(diagram, at)) };
    draw_shaft((x_from, y_from), ahead, outcome, canvas);
    for x in between(x_from, turn) {
        draw_shaft((x, y_from), LEFT | RIGHT, outcome, canvas);
    }
    if y_from != y_to {
        draw_shaft((turn, y_from), back | DOWN, outcome, canvas);
        for y in y_from + 1..y_to {
            draw_shaft((turn, y), UP | DOWN, outcome, canvas);
        }
        draw_shaft((turn, y_to), UP | ahead, outcome, canvas);
        for x in between(turn, x_to) {
            draw_shaft((x, y_to), LEFT | RIGHT, outcome, canvas);
        }
    }

    // A lost message stops short of its target's lane.
    if outcome == Fate::Lost {
        canvas.glyph((before_target(2), y_to), Glyph::Lost, Paint::Fault);
        canvas.text((before_target(1), y_to), " ", Paint::Plain);
    } else {
        let head = if rightward { Glyph::HeadRight } else { Glyph::HeadLeft };
        canvas.glyph((before_target(1), y_to), head, Paint::Plain);
    }
}

/// Draws one cell of an arrow, which connects to its neighbours in these directions.
fn draw_shaft(at: (usize, usize), directions: u8, outcome: Fate, canvas: &mut Canvas) {
    match outcome {
        Fate::Arrived => canvas.line(at, directions, Paint::Plain),
        Fate::Lost => canvas.line(at, directions, Paint::Fault),
        Fate::Inferred => canvas.dashes(at, directions, Paint::Plain),
    }
}

/// The columns between two others.
fn between(a: usize, b: usize) -> std::ops::Range<usize> {
    a.min(b) + 1..a.max(b)
}

/// Which of the three columns beside its target an arrow goes down in, to avoid earlier arrows.
fn descent_column(diagram: &Diagram, at: usize) -> usize {
    diagram.arrows[..at].iter().filter(|other| is_in_the_way(other, &diagram.arrows[at])).count() % 3
}

/// Whether `other` goes down on the same side of the same lane as `arrow`, during some of the same rows.
fn is_in_the_way(other: &Arrow, arrow: &Arrow) -> bool {
    let Arrow { from: (sender, first_row), to: (receiver, last_row), .. } = *arrow;
    let Arrow { from: (other_sender, other_first), to: (other_receiver, other_last), .. } = *other;

    let is_same_side = other_receiver == receiver && (other_sender < receiver) == (sender < receiver);
    is_same_side && other_first != other_last && other_first <= last_row && first_row <= other_last
}

fn draw_marks(row: &Row, y: usize, layout: &Layout, canvas: &mut Canvas) {
    for mark in &row.marks {
        // In the row of a missing message, the nodes that have it are not at fault.
        let wrong = row.wrong && !matches!(mark.kind, MarkKind::Has);
        let paint = if wrong { Paint::Wrong } else { Paint::Strong };
        let x = layout.x(mark.lane);
        canvas.glyph((x, y), Glyph::Mark(mark.kind), paint);
        let limit_x = if mark.lane + 1 < layout.lanes { x + layout.lane_width } else { layout.x(layout.lanes) };
        draw_label(&mark.label, LabelAnchor { x, y, limit_x, paint }, canvas);
    }
}

/// A mark with a label: its position, the column before which the label must end, and its colour.
struct LabelAnchor {
    x: usize,
    y: usize,
    limit_x: usize,
    paint: Paint,
}

/// Writes a label after its mark, or before it, if no line is in the way. Otherwise the note has it.
fn draw_label(label: &str, LabelAnchor { x, y, limit_x, paint }: LabelAnchor, canvas: &mut Canvas) {
    let width = columns(label);
    if width == 0 {
        return;
    }

    let places = [
        (x + 1, format!(" {label} ")),
        (x + 1, format!(" {label}")),
        (x.saturating_sub(width + 2), format!(" {label} ")),
    ];
    for (at, text) in places {
        let is_within_lanes = at + 1 > LANES_X.min(x) && at + columns(text.trim_end()) < limit_x;
        if is_within_lanes && canvas.is_free((at, y), columns(&text)) {
            canvas.text((at, y), &text, paint);
            return;
        }
    }
}

/// Draws the step number, the time and the note of a row.
fn draw_texts(row: &Row, times: Times, y: usize, layout: &Layout, canvas: &mut Canvas) {
    if let Some(step) = row.step {
        let number = format!("{step:>3}");
        canvas.text((0, y), &number, Paint::Strong);
    }

    let time = times.show(row.time);
    let time = time.trim_end_matches(" ms");
    canvas.text((TIMES_END_X.saturating_sub(columns(time)), y), time, Paint::Plain);

    let paint = if row.wrong { Paint::Wrong } else { Paint::Plain };
    for (line, note) in folded(&row.note, WIDTH - layout.note_x).iter().enumerate() {
        canvas.text((layout.note_x, y + line), note, paint);
    }
}
