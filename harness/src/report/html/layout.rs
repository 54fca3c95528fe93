//! The layout of a drawing: a column for each row of the diagram, as wide as its words need. All positions are in
//! pixels.
//!
//! **Why are columns of the drawing events, and not lengths of time?** A violation often happens within a millisecond,
//! seconds after the fault that caused it. The trace viewer below has time to scale, and two other axes.

use crate::host::text::{clipped, columns, harmless};
use crate::report::diagram::row_kind::RowKind;
use crate::report::diagram::{Diagram, Mark, MarkKind, Span, SpanKind};

/// The top of the lanes, below the numbers of the steps.
pub(crate) const LANES_TOP: f64 = 40.0;
/// The height of a lane.
pub(crate) const LANE_HEIGHT: f64 = 68.0;
/// The approximate width of a character.
const CHARACTER_WIDTH: f64 = 7.4;
/// The smallest width of a column.
const COLUMN_MIN: f64 = 72.0;
/// The width of a gap in time.
const GAP_WIDTH: f64 = 46.0;
/// The longest name of a node that is not cut, in characters.
pub(crate) const NAME_MAX: usize = 16;
/// The longest label in the middle of its column, in characters. A longer one begins at its mark.
pub(super) const SHORT_LABEL_MAX: usize = 12;
/// The longest label of a link fault, in characters.
const FAULT_MAX: usize = 90;
/// The longest label of a client's request or reply, in characters.
const LABEL_MAX: usize = 36;

/// The positions in one drawing.
pub(super) struct Layout {
    /// The width of the whole drawing.
    pub width: f64,
    /// Where the lanes begin, to the right of their names.
    begin: f64,
    /// The left and right edge of each row.
    columns: Vec<(f64, f64)>,
    lanes: usize,
    /// Each link fault with the line of its label.
    labels: Vec<(Span, usize)>,
}

impl Layout {
    /// Computes the layout of a diagram.
    pub(super) fn of(diagram: &Diagram) -> Self {
        // The lanes begin to the right of the longest name.
        let names = diagram.lanes.iter().chain(&diagram.roles);
        let name_widths = names.map(|name| text_width(&clipped(&harmless(name), NAME_MAX)));
        let begin = name_widths.fold(24.0, f64::max) + 20.0;

        let mut x = begin + 10.0;
        let mut columns = Vec::new();
        for row in 0..diagram.rows.len() {
            if diagram.gap_before(row).is_some() {
                x += GAP_WIDTH;
            }
            let width = column_width(diagram, row);
            columns.push((x, x + width));
            x += width;
        }

        // The label of a link fault may reach beyond the last column.
        let labels = labels(diagram);
        let label_ends = labels.iter().map(|(span, _)| {
            let left = columns.get(span.from).map_or(x, |(left, _)| *left);
            left + text_width(&fault_name(&diagram.rows[span.from].note)) + 16.0
        });
        let width = label_ends.fold(x + 24.0, f64::max);
        Self { width: width.ceil(), begin, columns, lanes: diagram.lanes.len(), labels }
    }

    /// The height of the whole drawing.
    pub(crate) fn height(&self) -> f64 {
        let lines = self.labels.iter().map(|(_, line)| line + 1).max().unwrap_or(0);
        self.bottom() + 30.0 + 15.0 * f64::from(u32::try_from(lines).unwrap_or(0))
    }

    /// The lower edge of the lanes.
    pub(crate) fn bottom(&self) -> f64 {
        LANES_TOP + LANE_HEIGHT * f64::from(u32::try_from(self.lanes).unwrap_or(0))
    }

    /// Where lanes begin.
    pub(super) fn begin(&self) -> f64 {
        self.begin
    }

    /// Where lanes end.
    pub(super) fn end(&self) -> f64 {
        self.columns.last().map_or(self.begin, |column| column.1) + 14.0
    }

    /// The position of a row's marks.
    pub(super) fn x(&self, row: usize) -> f64 {
        self.columns[row].0 + COLUMN_MIN / 2.0
    }

    /// The left edge of a row.
    pub(crate) fn left(&self, row: usize) -> f64 {
        self.columns[row].0
    }

    /// The right edge of a row's marks.
    pub(crate) fn right(&self, row: usize) -> f64 {
        self.columns[row].0 + COLUMN_MIN
    }

    /// The middle of the gap before a row.
    pub(crate) fn gap_x(&self, row: usize) -> f64 {
        self.columns[row].0 - GAP_WIDTH / 2.0
    }

    /// The middle of a lane.
    pub(super) fn y(&self, lane: usize) -> f64 {
        LANES_TOP + LANE_HEIGHT * (f64::from(u32::try_from(lane).unwrap_or(0)) + 0.5)
    }

    /// A position on a lane: lane and row.
    pub(crate) fn point(&self, (lane, row): (usize, usize)) -> (f64, f64) {
        (self.x(row), self.y(lane))
    }

    /// The beginning and end of a span.
    pub(crate) fn span(&self, span: &Span) -> (f64, f64) {
        (self.x(span.from), span.to.map_or(self.end(), |row| self.x(row)))
    }

    /// The line of a fault's label, from 0, so that labels never overlap.
    pub(crate) fn label_line(&self, span: &Span) -> f64 {
        let line = self.labels.iter().find(|(other, _)| other == span).map_or(0, |(_, line)| *line);
        f64::from(u32::try_from(line).unwrap_or(0))
    }
}

/// The width that the labels of a row's marks and arrows need.
fn column_width(diagram: &Diagram, row: usize) -> f64 {
    let marks = &diagram.rows[row].marks;
    let mark_widths = marks.iter().map(|mark| {
        let text = label(mark, &diagram.rows[row].kind, &diagram.lanes);
        text_width(&text) + if columns(&text) > SHORT_LABEL_MAX { COLUMN_MIN / 2.0 } else { 16.0 }
    });

    // An arrow's label has the frame's content and what disturbed it, and is to the right of where it ends.
    let labelled_arrows =
        diagram.arrows.iter().filter(|arrow| arrow.last_row() == row && (!arrow.why.is_empty() || marks.is_empty()));
    let arrow_widths = labelled_arrows
        .map(|arrow| COLUMN_MIN / 2.0 + text_width(&arrow.why) + text_width(&arrow.carries).max(text_width("m1000 ")));
    mark_widths.chain(arrow_widths).fold(COLUMN_MIN, f64::max)
}

fn text_width(text: &str) -> f64 {
    f64::from(u32::try_from(columns(text)).unwrap_or(u32::MAX)) * CHARACTER_WIDTH
}

/// The label of a mark. That of a client's op says what it did, without the names of the client and the node.
pub(super) fn label(mark: &Mark, kind: &RowKind, lanes: &[String]) -> String {
    let action = match kind {
        RowKind::Event { name } | RowKind::Action { name, .. } if mark.kind == MarkKind::Other => return name.clone(),
        RowKind::Client { what, server } if mark.kind == MarkKind::Client && mark.label.is_empty() => {
            server.as_ref().map_or(what.clone(), |server| format!("{what} (served by {server})"))
        }
        _ => return mark.label.clone(),
    };

    // The lane already shows the node, so remove its name with the word that introduces it.
    let node = &lanes[mark.lane];
    let action = action.replacen(&format!("node {node}"), node, 1);
    let place = [
        format!(" at {node}"),
        format!(" from {node}"),
        format!(" of {node}"),
        format!(" {node}:"),
        format!(" {node}"),
    ];
    let place = place.iter().find(|place| action.contains(place.as_str())).map_or("", String::as_str);
    clipped(&harmless(&action.replacen(place, "", 1)), LABEL_MAX)
}

/// The label of a link fault.
pub(crate) fn fault_name(note: &str) -> String {
    clipped(&harmless(note), FAULT_MAX)
}

/// Gives each link fault its own line.
fn labels(diagram: &Diagram) -> Vec<(Span, usize)> {
    let links = diagram.spans.iter().filter(|span| span.kind == SpanKind::Links);
    links.enumerate().map(|(line, span)| (span.clone(), line)).collect()
}
