//! `report.html`: a single file that shows why a run failed.
//!
//! The upper part is static and works without JavaScript: the verdict in a word and a sentence, the commands to repeat
//! the run, and for each violation the drawing of its witness (`drawing`), the table "why it is wrong", and the orders
//! or nodes concerned (`panels`). It uses the same [`crate::report::diagram::Diagram`] that `explain` draws in 80
//! columns.
//!
//! The lower part shows the whole trace (`explorer`): the lines of the run's files, compressed (`trace`), and a script
//! that draws them. The page's policy only allows this one script, and no requests to other servers.
//!
//! Text from nodes is not trusted: it is cut to a maximum length, control characters and direction marks are removed,
//! and the template escapes it.

mod bars;
mod drawing;
mod explorer;
mod facts;
pub(crate) mod latency;
mod layout;
mod page;
mod panels;
pub(crate) mod run;
pub(crate) mod trace;

pub(crate) use explorer::{no_script, policy};
pub(crate) use facts::Facts;
pub(crate) use facts::Invocation;
pub use page::DrawnViolation;
pub(crate) use page::{Page, property_words, word};

use maud::{DOCTYPE, Html, html};

use crate::host::text::{capitalised, clipped, harmless};

const STYLE: &str = include_str!("style.css");

/// The longest text from outside that is not cut, in columns.
const SAFE_TEXT_MAX: usize = 400;

/// Makes a text from outside safe to show.
pub(crate) fn safe_text(text: &str) -> String {
    let start: String = text.chars().take(SAFE_TEXT_MAX + 1).collect();
    clipped(&harmless(&start), SAFE_TEXT_MAX)
}

/// A folded text as one sentence.
fn sentence(folded: &str) -> String {
    capitalised(&safe_text(&folded.split_whitespace().collect::<Vec<_>>().join(" ")))
}

/// A closing line without its first word, which the page shows above it.
pub(crate) fn closing(line: &str) -> String {
    sentence(line.split_once(": ").map_or(line, |(_, rest)| rest))
}

/// A page without scripts.
pub(crate) fn document(title: &str, body: &Html) -> String {
    let markup = html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta http-equiv="Content-Security-Policy" content=(no_script());
                meta name="viewport" content="width=device-width, initial-scale=1";
                meta name="color-scheme" content="light dark";
                title { (title) }
                style { (Html::from_already_escaped_const(STYLE)) }
            }
            body { (body) }
        }
    };
    markup.into_string()
}
