//! Draws clients' operations for the HTML report, each as a horizontal bar from its request to its reply.

use maud::{Html, html};
use temblor_checkers::verdict::Bar;

use super::safe_text;
use crate::report::diagram::Times;
use crate::report::diagram::bars::{Placed, place};

/// The width of a column, in px.
const COLUMN_WIDTH: f64 = 46.0;
/// The height of a row, in px.
const ROW_HEIGHT: f64 = 32.0;
/// The thickness of a bar, in px.
const BAR_HEIGHT: f64 = 12.0;
/// The width of an operation that took no time, in px.
const BAR_WIDTH_MIN: f64 = 6.0;

/// A table with a row for each operation: the client, the operation, its beginning and its end; empty if there are
/// none. `number` is the violation's position on the page.
pub(crate) fn bars(bars: &[Bar], times: Times, number: usize) -> Html {
    let (placed, columns) = place(bars);
    let width = (columns as f64 + 0.5) * COLUMN_WIDTH;
    let height = placed.len() as f64 * ROW_HEIGHT;
    html! {
        @if !placed.is_empty() {
            div class="scroll" tabindex="0" role="region" aria-label=(format!("Violation {}: the order of the operations", number + 1)) {
                table class="bars" {
                    caption { "Requests in order, not to scale" }
                    tbody {
                        @for (at, operation) in placed.iter().enumerate() {
                            tr class=(if operation.bar.is_wrong { "wrong" } else { "" }) {
                                th scope="row" { (safe_text(&operation.bar.what)) }
                                td { "client " (operation.bar.client) " at " (safe_text(&operation.bar.node)) }
                                td class="n" { (times.show(operation.bar.begin_ns)) }
                                td class="n" { (operation.bar.end_ns.map_or("no reply".to_owned(), |ns| times.show(ns))) }
                                @if at == 0 {
                                    td rowspan=(placed.len()) class="picture" {
                                        svg width=(width) height=(height) viewBox=(format!("0 0 {width} {height}")) preserveAspectRatio="none" aria-hidden="true" {
                                            @for (row, operation) in placed.iter().enumerate() { (bar(operation, row, columns)) }
                                        }
                                    }
                                }
                            }
                        }
                    }
                }
            }
        }
    }
}

/// One operation's bar. Without a reply, it reaches the last of the `columns`.
fn bar(placed: &Placed<'_>, row: usize, columns: usize) -> Html {
    let x = placed.from as f64 * COLUMN_WIDTH + 4.0;
    let y = row as f64 * ROW_HEIGHT + (ROW_HEIGHT - BAR_HEIGHT) / 2.0;
    let width = ((placed.to.unwrap_or(columns) as f64 - placed.from as f64) * COLUMN_WIDTH).max(BAR_WIDTH_MIN);
    let class = match (placed.bar.is_wrong, placed.to) {
        (true, _) => "bar wrong",
        (false, None) => "bar open",
        (false, Some(_)) => "bar",
    };
    html! { rect class=(class) x=(x) y=(y) width=(width) height=(BAR_HEIGHT) rx="3" {} }
}
