//! Draws the space-time diagram of a violation as SVG, for the HTML report.
//!
//! Time runs to the right, so each [`Row`] of the [`Diagram`] (one event) becomes a column here. Columns are not to
//! scale; if much time passes between two, the page says how much. Each node has a horizontal lane with a symbol for
//! each of its events, and frames are arrows. The steps of the witness are numbered at the top. Shapes and words carry
//! the meaning; colours only repeat it.

use std::collections::BTreeSet;

use maud::{Html, html};

use super::layout::{LANE_HEIGHT, LANES_TOP, Layout, NAME_MAX, SHORT_LABEL_MAX, fault_name, label};
use super::safe_text;
use crate::host::text::{clipped, columns, harmless};
use crate::report::diagram::Times;
use crate::report::diagram::{Arrow, Diagram, Fate, Mark, MarkKind, Row, Span, SpanKind};

/// Half the width of a mark.
const MARK_RADIUS: f64 = 7.0;
/// How far to the left a frame begins if it leaves and arrives in the same column.
const SLANT: f64 = 26.0;
/// The greatest enlargement of a drawing, if there is room.
const SCALE_MAX: f64 = 1.3;
/// The smallest scale of a drawing in a narrow window, before it scrolls.
const SCALE_MIN: f64 = 0.7;
/// Where a lost frame ends on its way, from 0 to 1.
const LOST_AT: f64 = 0.8;
/// Where the label of a frame that arrived is on its way, from 0 to 1.
const LABEL_AT: f64 = 0.4;

/// The whole drawing. `number` distinguishes the names of its patterns from those of other drawings on the page, and
/// `about` describes it for screen readers.
pub(crate) fn drawing(diagram: &Diagram, number: usize, about: &str) -> Html {
    // The layout maps columns to x and lanes to y, in pixels. The lanes begin at `LANES_TOP`, and each is `LANE_HEIGHT`
    // high.
    let layout = Layout::of(diagram);
    let width = layout.width;
    let height = layout.height();
    let hatch = format!("hatch{number}");

    // The drawing fits the window as long as its words can be read.
    let max_width = width * SCALE_MAX;
    let min_width = width * SCALE_MIN;
    let style = format!("width: min(100%, {max_width:.0}px); min-width: {min_width:.0}px; height: auto");
    // Later elements cover earlier ones: backgrounds come first, then lanes, arrows and marks.
    html! {
        svg class="witness" role="img" aria-label=(safe_text(about)) style=(style) width=(width) height=(height) viewBox=(format!("0 0 {width} {height}")) {
            defs {
                pattern id=(hatch) width="8" height="8" patternUnits="userSpaceOnUse" patternTransform="rotate(45)" {
                    path d="M0 0V8" class="hatch" {}
                }
                marker id=(format!("head{number}")) viewBox="0 0 8 8" refX="8" refY="4" markerWidth="8" markerHeight="8" orient="auto" {
                    path d="M0 0L8 4L0 8Z" class="head" {}
                }
            }
            @for span in diagram.spans.iter().filter(|span| span.kind == SpanKind::Links) { (link_fault(diagram, span, &layout, &hatch)) }
            @for (at, row) in diagram.rows.iter().enumerate() { (column(row, diagram.times, at, &layout)) }
            @for at in 0..diagram.lanes.len() { (lane(diagram, at, &layout)) }
            @for span in &diagram.spans { (node_state(span, &layout, &hatch)) }
            @for at in 0..diagram.rows.len() { (gap(diagram, at, &layout)) }
            @for arrow in &diagram.arrows { (self::arrow(arrow, &layout, number)) }
            @for (at, row) in diagram.rows.iter().enumerate() {
                @for mark in &row.marks {
                    @let x = layout.x(at);
                    @let y = layout.y(mark.lane);
                    @let text = label(mark, &row.kind, &diagram.lanes);
                    (self::mark(mark, row.wrong, (x, y)))
                    (mark_label(&text, row.wrong, (x, y + label_offset(diagram, (mark.lane, at)))))
                }
            }
        }
    }
}

/// The number of the step above, the time below, and a coloured background if the event is the violation (`wrong`).
fn column(row: &Row, times: Times, at: usize, layout: &Layout) -> Html {
    let x = layout.x(at);
    let bottom = layout.bottom();
    let left = layout.left(at);
    let right = layout.right(at);
    html! {
        @if row.wrong { rect class="wrong-ground" x=(left) y="2" width=(right - left) height=(bottom - 2.0) {} }
        @if let Some(step) = row.step {
            path class="rail" d=(format!("M{x} 26V{bottom}")) {}
            circle class=(if row.wrong { "step wrong" } else { "step" }) cx=(x) cy="15" r="11" {}
            text class=(if row.wrong { "number wrong" } else { "number" }) x=(x) y="19.5" { (step) }
        }
        text class="time" x=(x) y=(bottom + 16.0) { (times.show(row.time).trim_end_matches(" ms")) }
        title { (times.show(row.time)) ": " (safe_text(&row.note)) }
    }
}

/// A node's line with its name and role. A rule separates the lanes of different roles.
fn lane(diagram: &Diagram, at: usize, layout: &Layout) -> Html {
    let y = layout.y(at);
    // The line is interrupted while the node is down or not a member.
    let absences = diagram.spans.iter().filter(|span| [SpanKind::Down(at), SpanKind::Out(at)].contains(&span.kind));
    let mut interruptions: Vec<(f64, f64)> = absences.map(|span| layout.span(span)).collect();
    interruptions.sort_by(|one, other| one.0.total_cmp(&other.0));
    let mut path = String::new();
    let mut from = layout.begin();
    for (begin, end) in interruptions {
        path.push_str(&format!("M{from} {y}H{}", begin.max(from)));
        from = end.max(from);
    }
    path.push_str(&format!("M{from} {y}H{}", layout.end()));

    // `role_from` is `Some` at the first lane of a role.
    html! {
        path class="lane" d=(path) {}
        text class="name" x="8" y=(y + 5.0) { (clipped(&harmless(&diagram.lanes[at]), NAME_MAX)) title { (safe_text(&diagram.lanes[at])) } }
        @if let Some(role) = diagram.roles.get(at) {
            text class="name role" x="8" y=(y + 20.0) { (clipped(&harmless(role), NAME_MAX)) }
        }
        @if at > 0 && diagram.role_from(at).is_some() {
            path class="rail" d=(format!("M0 {}H{}", y - LANE_HEIGHT / 2.0, layout.end())) {}
        }
    }
}

/// A link fault: a hatched background over all lanes, with its name below them.
fn link_fault(diagram: &Diagram, span: &Span, layout: &Layout, hatch: &str) -> Html {
    let (from, to) = layout.span(span);
    // Names that would overlap go on separate lines of text.
    let line = layout.label_line(span);
    let top = LANES_TOP - 6.0;
    let bottom = layout.bottom();
    html! {
        rect class="fault-ground" x=(from) y=(top) width=(to - from) height=(bottom - top) fill=(format!("url(#{hatch})")) {}
        path class="fault-edge" d=(format!("M{from} {top}V{bottom}")) {}
        @if span.to.is_some() { path class="fault-edge" d=(format!("M{to} {top}V{bottom}")) {} }
        text class="fault-name" x=(from + 4.0) y=(bottom + 34.0 + 15.0 * line) { (fault_name(&diagram.rows[span.from].note)) }
    }
}

/// A node that is paused, down, or not a member.
fn node_state(span: &Span, layout: &Layout, hatch: &str) -> Html {
    let (from, to) = layout.span(span);
    html! {
        @match span.kind {
            SpanKind::Paused(lane) => {
                rect class="paused" x=(from) y=(layout.y(lane) - 10.0) width=(to - from) height="20" fill=(format!("url(#{hatch})")) {}
                text class="fault-word" x=(from + 10.0) y=(layout.y(lane) + 24.0) { "paused" }
            }
            SpanKind::Down(lane) => {
                path class="down" d=(format!("M{from} {}H{to}", layout.y(lane))) {}
                text class="fault-word" x=(from + 12.0) y=(layout.y(lane) + 18.0) { "down" }
            }
            SpanKind::Out(lane) => {
                path class="down" d=(format!("M{from} {}H{to}", layout.y(lane))) {}
                text class="fault-word" x=(from + 12.0) y=(layout.y(lane) + 31.0) { "not a member" }
            }
            SpanKind::Links => {}
        }
    }
}

/// A gap in time: the lanes are interrupted, and the length is below.
fn gap(diagram: &Diagram, at: usize, layout: &Layout) -> Html {
    let Some(gap_ns) = diagram.gap_before(at) else { return html! {} };
    let x = layout.gap_x(at);
    html! {
        @for lane in 0..diagram.lanes.len() {
            rect class="break" x=(x - 5.0) y=(layout.y(lane) - 4.0) width="10" height="8" {}
            path class="lane" d=(format!("M{} {y0}l4 -12M{} {y0}l4 -12", x - 7.0, x + 1.0, y0 = layout.y(lane) + 6.0)) {}
        }
        text class="time gap" x=(x) y=(LANES_TOP - 4.0) { "+" (gap_ns / 1_000_000) " ms" }
    }
}

/// The straight line between the centres of an arrow's ends, as `(x, y)`.
struct Segment {
    from: (f64, f64),
    to: (f64, f64),
}

impl Segment {
    fn extent(&self) -> (f64, f64) {
        (self.to.0 - self.from.0, self.to.1 - self.from.1)
    }

    /// The point at this fraction of the way.
    fn at(&self, fraction: f64) -> (f64, f64) {
        let (dx, dy) = self.extent();
        (self.from.0 + dx * fraction, self.from.1 + dy * fraction)
    }

    /// Moves a point by this distance in the segment's direction.
    fn advance(&self, (x, y): (f64, f64), distance: f64) -> (f64, f64) {
        let (dx, dy) = self.extent();
        let length = dx.hypot(dy).max(1.0);
        (x + dx / length * distance, y + dy / length * distance)
    }
}

fn arrow(arrow: &Arrow, layout: &Layout, number: usize) -> Html {
    // If nothing else happened while the frame travelled, both ends have the same
    // column, and the arrow is slanted to give it a width.
    let mut segment = Segment { from: layout.point(arrow.from), to: layout.point(arrow.to) };
    let is_in_one_column = arrow.first_row() == arrow.last_row();
    if is_in_one_column {
        segment.from.0 -= SLANT;
    }

    // Keep clear of the marks at both ends.
    let lost = arrow.fate == Fate::Lost;
    let (x1, y1) = segment.advance(segment.from, if is_in_one_column { 0.0 } else { MARK_RADIUS + 2.0 });
    let (x2, y2) = if lost { segment.at(LOST_AT) } else { segment.advance(segment.to, -(MARK_RADIUS + 3.0)) };

    let class = match arrow.fate {
        Fate::Arrived => "frame",
        Fate::Lost => "frame lost",
        Fate::Inferred => "frame inferred",
    };
    let head = (!lost).then(|| format!("url(#head{number})"));

    // The frame's content and what disturbed it, as in "m17 dropped by partition #3".
    let words = [arrow.carries.as_str(), arrow.why.as_str()];
    let words = words.iter().filter(|word| !word.is_empty()).copied().collect::<Vec<_>>().join(" ");
    // The label is beside the arrow, or beside the cross at its end, on the side of the next column.
    let (x, y) = segment.at(if lost { LOST_AT } else { LABEL_AT });
    let x = x + 8.0;
    let y = y + 5.0;
    // An inferred arrow joins a broadcast to its delivery, whose marks already name the message.
    let needs_label = arrow.fate != Fate::Inferred;

    html! {
        path class=(class) d=(format!("M{x1:.1} {y1:.1}L{x2:.1} {y2:.1}")) marker-end=[head] { title { (safe_text(&words)) } }
        @if lost { path class="cross" d=(format!("M{:.1} {:.1}l10 10m0 -10l-10 10", x2 - 5.0, y2 - 5.0)) {} }
        @if needs_label {
            @let class = if arrow.why.is_empty() { "message" } else { "why" };
            text class=(class) x=(format!("{x:.1}")) y=(format!("{y:.1}")) { (safe_text(&words)) }
        }
    }
}

/// How far below its mark a label goes. It goes above, unless an arrow joins the mark to a higher lane.
fn label_offset(diagram: &Diagram, (lane, row): (usize, usize)) -> f64 {
    let above = |from: (usize, usize), to: (usize, usize)| to == (lane, row) && from.0 < lane;
    let crossed = diagram.arrows.iter().any(|arrow| above(arrow.from, arrow.to) || above(arrow.to, arrow.from));
    if crossed { 23.0 } else { -13.0 }
}

fn mark(mark: &Mark, wrong: bool, (x, y): (f64, f64)) -> Html {
    // In the column of a missing message, the nodes that have it are not at fault.
    let wrong = wrong && mark.kind != MarkKind::Has;
    let class = format!("mark {}{}", css_class(mark.kind), if wrong { " wrong" } else { "" });
    html! { path class=(class) d=(shape(mark.kind, x, y)) { title { (meaning(mark.kind)) " " (safe_text(&mark.label)) } } }
}

/// The words at a mark: in the middle if they are short, else from the mark to the right, where there is room.
fn mark_label(label: &str, wrong: bool, (x, y): (f64, f64)) -> Html {
    // `columns` is the width of a text in characters, as is `SHORT_LABEL_MAX`.
    let class = match (columns(label) > SHORT_LABEL_MAX, wrong) {
        (false, false) => "label",
        (false, true) => "label wrong",
        (true, false) => "label long",
        (true, true) => "label long wrong",
    };
    let x = if columns(label) > SHORT_LABEL_MAX { x - MARK_RADIUS } else { x };
    html! { @if !label.is_empty() { text class=(class) x=(x) y=(y) { (safe_text(label)) } } }
}

/// A shape for each kind of mark, so that nobody depends on colours.
fn shape(kind: MarkKind, x: f64, y: f64) -> String {
    let circle = |r: f64| format!("M{} {y}a{r} {r} 0 1 0 {} 0a{r} {r} 0 1 0 {} 0Z", x - r, 2.0 * r, -2.0 * r);
    match kind {
        MarkKind::Broadcast => format!("M{x} {}l8 8l-8 8l-8 -8Z", y - 8.0),
        MarkKind::Delivery => circle(MARK_RADIUS),
        MarkKind::Has => format!("{}M{} {y}l3 4l6 -8", circle(MARK_RADIUS + 2.0), x - 4.0),
        MarkKind::Client => format!("M{} {}h12v12h-12Z", x - 6.0, y - 6.0),
        MarkKind::Leader => format!("M{x} {}l9 15h-18Z", y - 9.0),
        MarkKind::End => format!("M{} {}l12 12m0 -12l-12 12", x - 6.0, y - 6.0),
        MarkKind::Start => format!("M{} {}l11 7l-11 7Z", x - 4.0, y - 7.0),
        MarkKind::Lacks => format!("{}M{} {}l10 10", circle(MARK_RADIUS), x - 5.0, y - 5.0),
        MarkKind::Other => circle(4.0),
    }
}

/// The name of the kind in the style sheet.
fn css_class(kind: MarkKind) -> &'static str {
    match kind {
        MarkKind::Broadcast => "broadcast",
        MarkKind::Delivery => "delivery",
        MarkKind::Client => "client",
        MarkKind::Leader => "leader",
        MarkKind::End => "end",
        MarkKind::Start => "start",
        MarkKind::Has => "has",
        MarkKind::Lacks => "lacks",
        MarkKind::Other => "other",
    }
}

/// The meaning of a mark.
pub(super) fn meaning(kind: MarkKind) -> &'static str {
    match kind {
        MarkKind::Broadcast => "broadcast",
        MarkKind::Delivery => "delivery",
        MarkKind::Client => "request or reply of a client",
        MarkKind::Leader => "claims to lead",
        MarkKind::End => "killed, or exits",
        MarkKind::Start => "starts again",
        MarkKind::Has => "has delivered it by now",
        MarkKind::Lacks => "has not delivered it yet",
        MarkKind::Other => "another step of a node",
    }
}

/// The legend of a diagram.
pub(super) fn legend(diagram: &Diagram) -> Html {
    let kinds: BTreeSet<MarkKind> =
        diagram.rows.iter().flat_map(|row| row.marks.iter().map(|mark| mark.kind)).collect();
    let outcomes: BTreeSet<Fate> = diagram.arrows.iter().map(|arrow| arrow.fate).collect();
    html! {
        ul class="legend" {
            @for kind in kinds {
                li {
                    svg width="22" height="22" aria-hidden="true" { path class=(format!("mark {}", css_class(kind))) d=(shape(kind, 11.0, 11.0)) {} }
                    (meaning(kind))
                }
            }
            @for outcome in outcomes {
                li {
                    svg width="34" height="22" aria-hidden="true" {
                        @match outcome {
                            Fate::Arrived => { path class="frame" d="M2 11H26" {} path class="head" d="M26 7L33 11L26 15Z" {} }
                            Fate::Inferred => { path class="frame inferred" d="M2 11H26" {} path class="head" d="M26 7L33 11L26 15Z" {} }
                            Fate::Lost => { path class="frame lost" d="M2 11H24" {} path class="cross" d="M20 6l10 10m0 -10l-10 10" {} }
                        }
                    }
                    @match outcome { Fate::Arrived => "message", Fate::Inferred => "from its broadcast; path unknown", Fate::Lost => "message lost" }
                }
            }
            @if diagram.spans.iter().any(|span| !matches!(span.kind, SpanKind::Down(_) | SpanKind::Out(_))) {
                li {
                    svg width="34" height="22" aria-hidden="true" {
                        path class="fault-edge" d="M2 2V20M32 2V20" {}
                        path class="hatch" d="M4 18L16 4M12 20L26 4M22 20L32 8" {}
                    }
                    "active fault"
                }
            }
        }
    }
}
