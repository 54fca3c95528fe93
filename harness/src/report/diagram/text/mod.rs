//! A diagram as text: at most 80 columns, in Unicode or in ASCII, with colours or without.
//!
//! ```text
//!   #       ms  n1         n2
//!   1   12.138  │          │           ┌ partition 1 cuts n1 → n2
//!   2   33.603  ◆ m1       │           │ broadcasts m1
//! ```
//!
//! From left to right: the event's number in the witness, its time, a lane for each node, a bracket for each link
//! fault, and a note. Everything is drawn on a grid of characters (`canvas`), so lines can cross without shifting any
//! text.
//!
//! [`diagram()`] draws that picture. Other functions format the parts that the caller prints below it:
//!
//! - `bars`: the clients' operations, each as a bar from its request to its reply;
//! - [`orders`]: the orders in which nodes broadcast and delivered;
//! - [`holders`]: which nodes have a message, and which lack it;
//! - [`tables()`]: tables, such as that of the election terms;
//! - [`others`]: the nodes that have no lane;
//! - [`legend`]: the meaning of the symbols.

mod bars;
mod canvas;
mod glyphs;
mod panels;
mod plot;
mod tables;

pub(crate) use crate::host::terminal::Paint;
pub use glyphs::Charset;
pub(crate) use panels::{holders, legend, orders, others};
pub(crate) use tables::tables;

use super::Diagram;
pub(crate) use bars::bars;
use canvas::Canvas;

/// The width in columns.
pub(crate) const WIDTH: usize = 80;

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
    /// Whether the user's environment allows colours: `NO_COLOR` (no-color.org) is unset or empty, and `TERM` is not
    /// `dumb`. `env_var` looks up an environment variable.
    pub(crate) fn are_welcome(env_var: impl Fn(&str) -> Option<String>) -> bool {
        let has_no_color = env_var("NO_COLOR").is_some_and(|value| !value.is_empty());
        !has_no_color && env_var("TERM").as_deref() != Some("dumb")
    }
}

impl Style {
    /// Wraps a text in the ANSI codes of a colour, if this style uses colours.
    pub(crate) fn paint(&self, text: &str, paint: Paint) -> String {
        match (self.colours, paint) {
            (Colours::Without, _) | (_, Paint::Plain) => text.to_owned(),
            (Colours::Ansi, paint) => format!("\u{1b}[{}m{text}\u{1b}[0m", paint.code()),
        }
    }
}

/// The diagram itself: lanes, rows, arrows, faults.
pub(crate) fn diagram(diagram: &Diagram, style: Style) -> String {
    // The names of the nodes' roles get a line of their own, above the picture.
    let mut role_heading = Canvas::default();
    plot::roles(diagram, &mut role_heading);

    let mut picture = Canvas::default();
    plot::plot(diagram, &mut picture);
    role_heading.print(style) + &picture.print(style)
}
