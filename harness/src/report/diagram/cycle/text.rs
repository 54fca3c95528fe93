//! Draws a dependency cycle of transactions for the terminal, in 80 columns.

use super::{Cycle, client_label};
use crate::host::text::{folded, harmless};
use crate::report::diagram::text::{Charset, Paint, Style, WIDTH};

/// The prefix of each kind of line. Together they draw the cycle's arrows.
struct Margins {
    first: &'static str,
    transaction: &'static str,
    edge: &'static str,
    missed: &'static str,
    arrow: &'static str,
    last: &'static str,
}

const UNICODE: Margins = Margins {
    first: "  ╭─▶ ",
    transaction: "  │   ",
    edge: "  │   │  ",
    missed: "  │   ┆  ",
    arrow: "  │   ▼",
    last: "  ╰───╯",
};

const ASCII: Margins = Margins {
    first: "  +-> ",
    transaction: "  |   ",
    edge: "  |   |  ",
    missed: "  |   :  ",
    arrow: "  |   v",
    last: "  +---+",
};

impl Cycle<'_> {
    /// The cycle as text.
    pub(crate) fn text(&self, style: Style) -> String {
        let margins = if style.charset == Charset::Unicode { UNICODE } else { ASCII };
        // Wraps a text, with one prefix for its first line and another for the rest.
        let wrap_with_prefix = |first: &str, others: &str, words: &str, paint: Paint| -> String {
            let lines = folded(&style.charset.text(&harmless(words)), WIDTH - others.chars().count());
            let margins = std::iter::once(first).chain(std::iter::repeat(others));
            margins.zip(lines).map(|(margin, line)| format!("{margin}{}\n", style.paint(&line, paint))).collect()
        };
        let mut text = String::new();
        for (at, (step, operation)) in self.members.iter().enumerate() {
            let first = if at == 0 { margins.first } else { margins.transaction };
            text += &wrap_with_prefix(
                first,
                margins.transaction,
                &format!("{} ({})", step.what, client_label(operation)),
                Paint::Strong,
            );
            let (margin, paint) =
                if operation.is_wrong { (margins.missed, Paint::Wrong) } else { (margins.edge, Paint::Plain) };
            text += &wrap_with_prefix(margin, margin, &step.fact, paint);
            text += if at + 1 == self.members.len() + self.omitted_count { margins.last } else { margins.arrow };
            text.push('\n');
        }
        text.extend(
            self.omitted_line()
                .map(|omitted_line| format!("{}{omitted_line}\n{}\n", margins.transaction, margins.last)),
        );
        for step in &self.supporting_steps {
            text += &wrap_with_prefix(
                "      ",
                "         ",
                &format!("{} ({}); {}", step.what, step.process, step.fact),
                Paint::Faint,
            );
        }
        text
    }
}
