//! A diagram as text: at most 80 columns, in Unicode or in ASCII, with colours or without.
//!
//! ```text
//!   #       ms  n1         n2
//!   1   12.138  │          │           ┌ partition 1 cuts n1 → n2
//!   2   33.603  ◆ m1       │           │ broadcasts m1
//! ```
//!
//! From left to right: the number of the step, the time, the lanes, a column for each link fault, and a note. Lines
//! consist of cells (`canvas`), so lines can cross, lanes continue below a long note, and nothing shifts.

mod bars;
mod canvas;
mod glyphs;
mod panels;
mod plot;
mod tables;

pub use crate::host::terminal::Paint;
pub use glyphs::Charset;
pub use panels::{holders, legend, orders, others};
pub use tables::tables;

use super::Diagram;
pub use bars::bars;
pub(crate) use bars::bars_with;
use canvas::Canvas;

/// The width in columns.
pub const WIDTH: usize = 80;

/// The style of a diagram.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Style {
    /// The character set.
    pub charset: Charset,
    /// Whether to use colours.
    pub colours: Colours,
}

/// Whether to use colours.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Colours {
    /// No colours; the characters alone show everything.
    Without,
    /// ANSI colours, which only repeat what the characters show.
    Ansi,
}

impl Colours {
    /// Whether the environment allows colours (`NO_COLOR`, no-color.org; `TERM=dumb`).
    pub fn are_welcome(variable: impl Fn(&str) -> Option<String>) -> bool {
        let unwanted = variable("NO_COLOR").is_some_and(|value| !value.is_empty());
        !unwanted && variable("TERM").as_deref() != Some("dumb")
    }
}

impl Style {
    /// A text in this colour.
    pub fn paint(&self, text: &str, paint: Paint) -> String {
        match (self.colours, paint) {
            (Colours::Without, _) | (_, Paint::Plain) => text.to_owned(),
            (Colours::Ansi, paint) => format!("\u{1b}[{}m{text}\u{1b}[0m", paint.code()),
        }
    }
}

/// The diagram itself: lanes, rows, arrows, faults.
pub fn diagram(diagram: &Diagram, style: Style) -> String {
    let mut roles = Canvas::default();
    let mut canvas = Canvas::default();
    plot::roles(diagram, &mut roles);
    plot::plot(diagram, &mut canvas);
    roles.print(style) + &canvas.print(style)
}
