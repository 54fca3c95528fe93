//! Draws clients' operations for a terminal, each as a horizontal bar from its request to its reply, to show which
//! overlap.
//!
//! The axis is not to scale: [`place`] numbers the times at which an operation begins or ends, and these ticks are
//! evenly spaced.

use temblor_checkers::verdict::Bar;

use super::glyphs::{LEFT, RIGHT};
use super::{Charset, Paint, Style, WIDTH};
use crate::host::text::{clipped, columns, harmless};
use crate::report::diagram::Times;
use crate::report::diagram::bars::{Placed, place};

/// The width of an operation's name, in columns.
const LABEL_MAX: usize = 24;
/// The greatest distance between two ticks, in columns.
const TICK_WIDTH_MAX: usize = 5;
/// The columns of a line that are reserved for the two times, the spacing and a margin.
const RESERVED: usize = 31;

/// One line per operation, with the times of its request and its reply; empty if there are none.
pub(crate) fn bars(bars: &[Bar], times: Times, style: Style) -> String {
    let (placed, ticks) = place(bars);
    if placed.is_empty() {
        return String::new();
    }
    // The labels get the width that they need, and the ticks share the rest.
    let clients =
        label_column(placed.iter().map(|Placed { bar, .. }| format!("client {} at {}", bar.client, bar.node)), style);
    let operations = label_column(placed.iter().map(|placed| placed.bar.what.clone()), style);
    let room = WIDTH.saturating_sub(clients.width + operations.width + RESERVED).max(ticks);
    let tick_width = (room / (ticks + 1)).clamp(1, TICK_WIDTH_MAX);

    let mut text = format!("{:>12} {:>9}\n", "request", "reply");
    for (at, placed) in placed.iter().enumerate() {
        let bar_text = bar_text(placed, tick_width, ticks, style.charset);
        let paint = if placed.bar.is_wrong { Paint::Wrong } else { Paint::Plain };
        let time = |at_ns: u64| times.show(at_ns).trim_end_matches(" ms").to_owned();
        let begin = time(placed.bar.begin_ns);
        let end = placed.bar.end_ns.map_or("none".to_owned(), time);
        let line = format!("{begin:>12} {end:>9}  {}  {}  ", clients.cells[at], operations.cells[at]);
        text.push_str(&format!("{line}{}\n", style.paint(bar_text.trim_end(), paint)));
    }
    text
}

/// Labels that are padded to the same width.
struct LabelColumn {
    cells: Vec<String>,
    width: usize,
}

/// Escapes labels for the terminal, cuts long ones, and pads the rest.
fn label_column(labels: impl Iterator<Item = String>, style: Style) -> LabelColumn {
    let labels = Vec::from_iter(labels.map(|label| clipped(&style.charset.text(&harmless(&label)), LABEL_MAX)));
    let width = labels.iter().map(|label| columns(label)).max().unwrap_or(0);
    let cells = labels.iter().map(|label| format!("{label}{}", " ".repeat(width - columns(label)))).collect();
    LabelColumn { cells, width }
}

/// One bar: `├───┤`, or a dashed line to the right edge for an operation without a reply. `placed.from` and `placed.to`
/// are the ticks of its request and reply, and `ticks` is the number of all ticks.
fn bar_text(placed: &Placed<'_>, tick_width: usize, ticks: usize, charset: Charset) -> String {
    let solid = charset.line(LEFT | RIGHT, false);
    let dashed = charset.line(LEFT | RIGHT, true);
    let [begin, end] = if charset == Charset::Unicode { ['├', '┤'] } else { ['|', '|'] };
    let to = placed.to.unwrap_or(ticks);
    let length = (to.saturating_sub(placed.from) * tick_width).saturating_sub(1);

    let mut bar_text = " ".repeat(placed.from * tick_width);
    bar_text.push(begin);
    match placed.to {
        Some(_) => {
            bar_text.extend(std::iter::repeat_n(solid, length));
            bar_text.push(end);
        }
        None => bar_text.extend(std::iter::repeat_n(dashed, length + 1)),
    }

    if placed.bar.is_wrong {
        bar_text.push_str(if charset == Charset::Unicode { " ✗" } else { " <- wrong" });
    }
    bar_text
}

#[cfg(test)]
mod tests {
    use temblor_checkers::verdict::Bar;

    use super::{Charset, Style, Times, bars};
    use crate::report::diagram::text::Colours;

    fn bar(client: u32, what: &str, (begin_ns, end_ns): (u64, Option<u64>), is_wrong: bool) -> Bar {
        let node = "n1".to_owned();
        let lines = Vec::new();
        Bar { client, node, what: what.to_owned(), begin_ns, end_ns, lines, is_wrong }
    }

    #[test]
    fn what_overlaps_does_so_in_the_picture() {
        let ops = [
            bar(4, "write 2", (1_000_000, Some(3_000_000)), false),
            bar(1, "write 3", (2_000_000, None), false),
            bar(7, "read 2", (5_000_000, Some(6_000_000)), true),
        ];
        let drawn = bars(&ops, Times::Measured, Style { charset: Charset::Unicode, colours: Colours::Without });
        // Without a first line that begins at the left, the blanks would not be compared.
        let drawn = format!("ms\n{drawn}");
        expect_test::expect![[r#"
            ms
                 request     reply
                   1.000     3.000  client 4 at n1  write 2  ├───────┤
                   2.000      none  client 1 at n1  write 3      ├┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄┄
                   5.000     6.000  client 7 at n1  read 2               ├───┤ ✗
        "#]]
        .assert_eq(&drawn);
    }
}
