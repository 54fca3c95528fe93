//! Draws a dependency cycle of transactions for the HTML report. It is a list, so that long sentences wrap; the style
//! sheet draws its arrows.

use maud::{Html, html};

use super::{Cycle, client_label};
use crate::report::html::safe_text;

impl Cycle<'_> {
    /// The cycle as HTML.
    pub(crate) fn html(&self) -> Html {
        html! {
            figure {
                ol class="cycle" {
                    @for (step, operation) in &self.members {
                        li {
                            p class="transaction" { code { (safe_text(&step.what)) } " " span class="faint" { (safe_text(&client_label(operation))) } }
                            p class=(if operation.is_wrong { "edge missed" } else { "edge" }) { (safe_text(&step.fact)) }
                        }
                    }
                    @if let Some(omitted_line) = self.omitted_line() { li { p class="transaction" { (omitted_line) } p class="edge" {} } }
                }
                figcaption class="faint" {
                    @for step in &self.supporting_steps {
                        p { code { (safe_text(&step.what)) } " (" (safe_text(&step.process)) "); " (safe_text(&step.fact)) "." }
                    }
                    p { "Each arrow means “comes before”. A dashed arrow is a read that missed a write." }
                }
            }
        }
    }
}
