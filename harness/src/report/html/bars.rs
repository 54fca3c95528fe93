//! The bars of operations, for the page.

use maud::{Markup, html};
use temblor_checkers::verdict::Bar;

use super::safe_text;
use crate::report::diagram::Times;
use crate::report::diagram::bars::{Placed, place};

/// The width of a column, the height of a row, and the thickness of a bar, in px.
const COLUMN: f64 = 46.0;
const ROW: f64 = 32.0;
const THICK: f64 = 12.0;

/// A table with a row for each operation: the client, the operation, its beginning and its end; empty if there are none.
pub fn bars(bars: &[Bar], times: Times, number: usize) -> Markup {
    let (placed, moments) = place(bars);
    let (width, height) = ((moments as f64 + 0.5) * COLUMN, placed.len() as f64 * ROW);
    html! {
        @if !placed.is_empty() {
            div class="scroll" tabindex="0" role="region" aria-label=(format!("Violation {}: the order of the operations", number + 1)) {
                table class="bars" {
                    caption { "Requests in order, not to scale" }
                    tbody {
                        @for (at, one) in placed.iter().enumerate() {
                            tr class=(if one.bar.is_wrong { "wrong" } else { "" }) {
                                th scope="row" { (safe_text(&one.bar.what)) }
                                td { "client " (one.bar.client) " at " (safe_text(&one.bar.node)) }
                                td class="n" { (times.show(one.bar.begin_ns)) }
                                td class="n" { (one.bar.end_ns.map_or("no reply".to_owned(), |ns| times.show(ns))) }
                                @if at == 0 {
                                    td rowspan=(placed.len()) class="picture" {
                                        svg width=(width) height=(height) viewBox=(format!("0 0 {width} {height}")) preserveAspectRatio="none" aria-hidden="true" {
                                            @for (row, one) in placed.iter().enumerate() { (bar(one, row, moments)) }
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

fn bar(placed: &Placed<'_>, row: usize, moments: usize) -> Markup {
    let (x, y) = (placed.from as f64 * COLUMN + 4.0, row as f64 * ROW + (ROW - THICK) / 2.0);
    let width = (placed.to.unwrap_or(moments) as f64 - placed.from as f64) * COLUMN;
    let class = match (placed.bar.is_wrong, placed.to) {
        (true, _) => "bar wrong",
        (false, None) => "bar open",
        (false, Some(_)) => "bar",
    };
    html! { rect class=(class) x=(x) y=(y) width=(width) height=(THICK) rx="3" {} }
}
