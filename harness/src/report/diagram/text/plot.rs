//! Draws a diagram on a sheet: first the lanes, then arrows, marks and words.

use super::super::{Arrow, Diagram, Fate, Lasts, Row, Sort, Span};
use super::canvas::Canvas;
use super::glyphs::{DOWN, Glyph, LEFT, RIGHT, UP};
use super::{Paint, WIDTH};
use crate::host::sort::SortCold;
use crate::host::text::{clipped, columns, folded};
use crate::report::diagram::Times;

/// The column of the first lane, after the numbers and the times.
const LANES_X: usize = 16;
/// The smallest and greatest width of a lane, in columns.
const PITCH: (usize, usize) = (7, 12);
/// The smallest width of the notes, if the lanes leave enough room.
const NOTE_MIN: usize = 31;
/// How much of that the notes give up, so that names are not cut.
const NOTE_GIVES: usize = 9;
/// The most link faults with their own column.
const BANDS_MAX: usize = 4;

/// The positions of all parts.
struct Layout {
    pitch: usize,
    lanes: usize,
    /// Each link fault with its column.
    bands: Vec<(usize, Span)>,
    note_x: usize,
    /// The line of each row, and the number of its lines.
    lines: Vec<(usize, usize)>,
    /// The lines for gaps in time, with their length in ns.
    gaps: Vec<(usize, u64)>,
    height: usize,
}

/// Draws a diagram on a sheet.
pub fn plot(diagram: &Diagram, canvas: &mut Canvas) {
    let layout = Layout::of(diagram);
    head(diagram, &layout, canvas);
    lanes(diagram, &layout, canvas);
    bands(&layout, canvas);
    diagram.arrows.iter().enumerate().for_each(|(at, _)| arrow(diagram, at, &layout, canvas));
    for (at, row) in diagram.rows.iter().enumerate() {
        let y = layout.lines[at].0;
        marks(row, y, &layout, canvas);
        words(row, diagram.cluster.times, y, &layout, canvas);
    }
}

impl Layout {
    fn of(diagram: &Diagram) -> Self {
        let lanes = diagram.lanes.len();
        let bands = columns_of_bands(&diagram.spans);
        let band_columns = bands.iter().map(|(column, _)| column + 1).max().unwrap_or(0);
        let spare = WIDTH - LANES_X - 2 * band_columns - NOTE_MIN;
        let pitch = (spare / lanes.max(1)).clamp(PITCH.0, PITCH.1);
        // The names of nodes with roles are longer.
        let names = diagram.lanes.iter().take(diagram.cluster.roles.len()).map(|name| columns(name) + 1);
        let fits = |pitch: &usize| *pitch <= PITCH.1 && pitch * lanes <= spare + NOTE_GIVES;
        let pitch = names.filter(fits).fold(pitch, usize::max);
        let note_x = LANES_X + pitch * lanes + 2 * band_columns;
        let mut layout = Layout { pitch, lanes, bands, note_x, lines: Vec::new(), gaps: Vec::new(), height: 2 };
        for (at, row) in diagram.rows.iter().enumerate() {
            if let Some(passed) = diagram.gap_before(at) {
                layout.gaps.push((layout.height, passed));
                layout.height += 1;
            }
            let lines = folded(&row.note, WIDTH - note_x).len().max(1);
            layout.lines.push((layout.height, lines));
            layout.height += lines;
        }
        layout
    }

    fn x(&self, lane: usize) -> usize {
        LANES_X + self.pitch * lane
    }

    fn is_gap(&self, y: usize) -> bool {
        self.gaps.iter().any(|(line, _)| *line == y)
    }
}

/// Faults at the same time get different columns, if there are enough.
fn columns_of_bands(spans: &[Span]) -> Vec<(usize, Span)> {
    let mut bands: Vec<(usize, Span)> = Vec::new();
    for span in spans.iter().filter(|span| span.lasts == Lasts::Links) {
        let meets =
            |other: &Span| other.to.is_none_or(|to| to >= span.from) && span.to.is_none_or(|to| to >= other.from);
        let taken = |column: usize| bands.iter().any(|(at, other)| *at == column && meets(other));
        if let Some(column) = (0..BANDS_MAX).find(|column| !taken(*column)) {
            bands.push((column, span.clone()));
        }
    }
    bands
}

fn head(diagram: &Diagram, layout: &Layout, canvas: &mut Canvas) {
    if diagram.rows.iter().any(|row| row.step.is_some()) {
        canvas.text((2, 0), "#", Paint::Faint);
    }
    canvas.text((12, 0), "ms", Paint::Faint);
    for (lane, name) in diagram.lanes.iter().enumerate() {
        canvas.text((layout.x(lane), 0), &fitted(name, layout.pitch - 1), Paint::Strong);
    }
}

/// The name of each role above its first lane.
pub fn roles(diagram: &Diagram, canvas: &mut Canvas) {
    let (layout, roles) = (Layout::of(diagram), &diagram.cluster.roles);
    for lane in 0..roles.len() {
        let Some(role) = diagram.cluster.role_from(lane) else { continue };
        let lanes = roles[lane..].iter().take_while(|other| *other == role).count();
        canvas.text((9, 0), "roles", Paint::Faint);
        canvas.text((layout.x(lane), 0), &clipped(role, lanes * layout.pitch - 1), Paint::Faint);
    }
}

/// A name within a width. Its number stays, because only that tells the nodes of a role apart.
fn fitted(name: &str, width: usize) -> String {
    let word = name.trim_end_matches(|c: char| c.is_ascii_digit());
    match width.checked_sub(name.len() - word.len()) {
        Some(room @ 2..) => clipped(word, room) + &name[word.len()..],
        _ => clipped(name, width),
    }
}

fn lanes(diagram: &Diagram, layout: &Layout, canvas: &mut Canvas) {
    for y in 1..layout.height {
        for lane in 0..layout.lanes {
            let at = (layout.x(lane), y);
            match state(diagram, lane, y, layout) {
                Some(Lasts::Out(_)) => canvas.glyph(at, Glyph::Out, Paint::Fault),
                Some(Lasts::Down(_)) => {}
                _ if layout.is_gap(y) => canvas.glyph(at, Glyph::Gap, Paint::Faint),
                Some(Lasts::Paused(_)) => canvas.glyph(at, Glyph::Paused, Paint::Fault),
                _ => canvas.line(at, UP | DOWN, Paint::Plain),
            }
        }
    }
    for (y, passed) in &layout.gaps {
        let length = format!("+{} ms", passed / 1_000_000);
        canvas.text((14_usize.saturating_sub(columns(&length)), *y), &length, Paint::Faint);
    }
}

/// The state of a lane at a line.
fn state(diagram: &Diagram, lane: usize, y: usize, layout: &Layout) -> Option<Lasts> {
    let here = |span: &&Span| {
        let begin = layout.lines[span.from].0;
        let end = span.to.map_or(layout.height, |row| layout.lines[row].0);
        let mine = matches!(span.lasts, Lasts::Down(l) | Lasts::Paused(l) | Lasts::Out(l) if l == lane);
        mine && begin <= y && y < end
    };
    let mut states: Vec<Lasts> = diagram.spans.iter().filter(here).map(|span| span.lasts).collect();
    states.sort_cold_by_key(|lasts| (!matches!(lasts, Lasts::Out(_)), !matches!(lasts, Lasts::Down(_))));
    states.first().copied()
}

fn bands(layout: &Layout, canvas: &mut Canvas) {
    for (column, span) in &layout.bands {
        let x = layout.x(layout.lanes) + 2 * column;
        let begin = layout.lines[span.from].0;
        let end = span.to.map_or(layout.height - 1, |row| layout.lines[row].0);
        for y in begin..=end {
            let up = if y > begin { UP } else { 0 };
            let down = if y < end || span.to.is_none() { DOWN } else { 0 };
            let corner = if (y == begin) || (y == end && span.to.is_some()) { RIGHT } else { 0 };
            canvas.line((x, y), up | down | corner, Paint::Fault);
        }
    }
}

/// Draws an arrow: horizontal if it fits into one row. Otherwise it goes to a column beside the target's lane, and then down.
fn arrow(diagram: &Diagram, at: usize, layout: &Layout, canvas: &mut Canvas) {
    let Arrow { from, to, fate, .. } = diagram.arrows[at].clone();
    let (x_from, x_to) = (layout.x(from.0), layout.x(to.0));
    let (y_from, y_to) = (layout.lines[from.1].0, layout.lines[to.1].0);
    let rightward = x_from < x_to;
    let step = |x: usize, by: usize| if rightward { x - by } else { x + by };
    let (ahead, back) = if rightward { (RIGHT, LEFT) } else { (LEFT, RIGHT) };
    let paint = if fate == Fate::Lost { Paint::Fault } else { Paint::Plain };
    let dashed = fate == Fate::Inferred;
    let mut put = |x: usize, y: usize, directions: u8| match dashed {
        true => canvas.dashes((x, y), directions, paint),
        false => canvas.line((x, y), directions, paint),
    };
    let turn = if y_from == y_to { x_to } else { step(x_to, 2 + channel(diagram, at)) };
    put(x_from, y_from, ahead);
    between(x_from, turn).for_each(|x| put(x, y_from, LEFT | RIGHT));
    if y_from != y_to {
        put(turn, y_from, back | DOWN);
        (y_from + 1..y_to).for_each(|y| put(turn, y, UP | DOWN));
        put(turn, y_to, UP | ahead);
        between(turn, x_to).for_each(|x| put(x, y_to, LEFT | RIGHT));
    }
    match (fate, rightward) {
        (Fate::Lost, _) => {
            canvas.glyph((step(x_to, 2), y_to), Glyph::Lost, Paint::Fault);
            canvas.text((step(x_to, 1), y_to), " ", Paint::Plain);
        }
        (_, true) => canvas.glyph((step(x_to, 1), y_to), Glyph::HeadRight, Paint::Plain),
        (_, false) => canvas.glyph((step(x_to, 1), y_to), Glyph::HeadLeft, Paint::Plain),
    }
}

/// The columns between two others.
fn between(a: usize, b: usize) -> std::ops::Range<usize> {
    a.min(b) + 1..a.max(b)
}

/// The column beside a lane in which an arrow goes down, away from other arrows at the same time.
fn channel(diagram: &Diagram, at: usize) -> usize {
    let this = &diagram.arrows[at];
    let alike = |other: &&Arrow| {
        let side = (other.from.0 < other.to.0) == (this.from.0 < this.to.0);
        let meets = other.from.1 <= this.to.1 && this.from.1 <= other.to.1;
        other.to.0 == this.to.0 && side && meets && other.from.1 != other.to.1
    };
    diagram.arrows[..at].iter().filter(alike).count() % 3
}

fn marks(row: &Row, y: usize, layout: &Layout, canvas: &mut Canvas) {
    for mark in &row.marks {
        let wrong = row.wrong && !matches!(mark.sort, Sort::Has);
        let paint = if wrong { Paint::Wrong } else { Paint::Strong };
        let x = layout.x(mark.lane);
        canvas.glyph((x, y), Glyph::Mark(mark.sort), paint);
        let room = if mark.lane + 1 < layout.lanes { x + layout.pitch } else { layout.x(layout.lanes) };
        label(&mark.label, Place { x, y, room, paint }, canvas);
    }
}

/// A mark with a label: its position, the last free column for the label, and its colour.
struct Place {
    x: usize,
    y: usize,
    room: usize,
    paint: Paint,
}

/// Writes a label after its mark, or before it, if no line is in the way. Otherwise the note has it.
fn label(label: &str, Place { x, y, room, paint }: Place, canvas: &mut Canvas) {
    let width = columns(label);
    let places = [
        (x + 1, format!(" {label} ")),
        (x + 1, format!(" {label}")),
        (x.saturating_sub(width + 2), format!(" {label} ")),
    ];
    let fits = |(at, text): &&(usize, String)| {
        let within = at + 1 > LANES_X.min(x) && at + columns(text.trim_end()) < room;
        within && canvas.is_free((*at, y), columns(text))
    };
    if let (true, Some((at, text))) = (width > 0, places.iter().find(fits)) {
        canvas.text((*at, y), text, paint);
    }
}

fn words(row: &Row, times: Times, y: usize, layout: &Layout, canvas: &mut Canvas) {
    if let Some(step) = row.step {
        let number = format!("{step:>3}");
        canvas.text((0, y), &number, Paint::Strong);
    }
    let time = times.show(row.time);
    let time = time.trim_end_matches(" ms");
    canvas.text((14_usize.saturating_sub(columns(time)), y), time, Paint::Plain);
    let paint = if row.wrong { Paint::Wrong } else { Paint::Plain };
    for (line, note) in folded(&row.note, WIDTH - layout.note_x).iter().enumerate() {
        canvas.text((layout.note_x, y + line), note, paint);
    }
}
