//! The tables below a violation's drawing in the HTML report: why it is wrong, the nodes' orders side by side, which
//! nodes have a message, and quoted log lines.
//!
//! The first table has a line for each step of the witness, and for the other events in the [`Diagram`]. An order is an
//! excerpt of what a node broadcast or delivered, in which [`Item::named`] marks the messages of the witness.

use maud::{Html, html};
use temblor_checkers::verdict::{Step, Witness};

use super::safe_text;
use crate::host::text::{counted, listed};
use crate::report::diagram::message_ids::MessageIds;
use crate::report::diagram::positions::compare_positions;
use crate::report::diagram::row_kind::RowKind;
use crate::report::diagram::{Arrangement, Diagram, Holders, Item, NodeOrder, OrderOf, Row, Table};

/// The numbered steps with their reasons, and between them, without numbers, the other events of the drawing.
pub(super) fn steps(witness: &Witness, diagram: &Diagram) -> Html {
    let context_rows = diagram.rows.iter().enumerate().filter(|(_, row)| row.step.is_none() && !row.note.is_empty());
    let mut context_rows = context_rows.peekable();

    // Events to the left of a step in the drawing are above it in the table.
    let mut rows = Vec::new();
    for (at, step) in witness.steps.iter().enumerate() {
        let drawn_at = diagram.rows.iter().position(|row| row.step == Some(at + 1)).unwrap_or(0);
        while let Some((position, row)) = context_rows.next_if(|(position, _)| *position < drawn_at) {
            rows.push(context_row(position, row, diagram));
        }
        rows.push(step_row(at, step, diagram));
    }
    rows.extend(context_rows.map(|(position, row)| context_row(position, row, diagram)));

    // The steps of another tool's history have their lines in that file.
    let line_title = if diagram.has_moved_lines(&witness.steps) { "Line of the file" } else { "Line of history.jsonl" };
    let titles = ["#", "Time", "Who", "What", "Why it matters", line_title];
    html! {
        table class="steps" tabindex="0" {
            caption { "Why it is wrong" }
            thead { tr { @for title in titles { th scope="col" { (title) } } } }
            tbody { @for row in rows { (row) } }
        }
        @if let Some(note) = diagram.line_note(&witness.steps) { p class="faint" { (note) } }
    }
}

/// The table row of the step at position `at`. Its line number links to the op in the trace viewer.
fn step_row(at: usize, step: &Step, diagram: &Diagram) -> Html {
    let number = at + 1;
    html! {
        tr class=(if is_wrong(diagram, number) { "wrong" } else { "" }) {
            th scope="row" { (number) }
            td class="n" { (diagram.times.show(step.time)) }
            td { (safe_text(&step.process)) }
            td { (safe_text(&step.what)) (safe_text(&step_details(diagram, number))) }
            td { @for (at, line) in step.fact.lines().enumerate() { @if at > 0 { br; } (safe_text(line)) } }
            td class="n" { a href=(format!("#e={}", step.index + 1)) { (diagram.file_line(at, step)) } }
        }
    }
}

/// What the drawing adds to a step: the result of an operator's command, or the node that served a request.
fn step_details(diagram: &Diagram, step: usize) -> String {
    let Some(row) = diagram.rows.iter().find(|row| row.step == Some(step)) else { return String::new() };
    match &row.kind {
        RowKind::Action { result, .. } if !result.is_empty() => format!(" ({result})"),
        RowKind::Client { server: Some(server), .. } => format!(" (served by {server})"),
        _ => String::new(),
    }
}

/// The table row of an event that is not a step.
fn context_row(at: usize, row: &Row, diagram: &Diagram) -> Html {
    let class = if row.wrong { "aside wrong" } else { "aside" };
    html! {
        tr class=(class) {
            td {}
            td class="n" { (diagram.times.show(row.time)) }
            td { (safe_text(&subject(at, row, diagram))) }
            td colspan="2" { (safe_text(&row.note)) }
            td {}
        }
    }
}

/// The subject of a row: a node, a message between two nodes, or the nemesis.
fn subject(at: usize, row: &Row, diagram: &Diagram) -> String {
    let name = |lane: usize| diagram.lanes[lane].as_str();
    let frame = diagram.arrows.iter().find(|arrow| arrow.last_row() == at || arrow.first_row() == at);
    match (row.marks.first(), frame) {
        (Some(mark), _) => name(mark.lane).to_owned(),
        (None, Some(arrow)) => format!("{} → {}", name(arrow.sender_lane()), name(arrow.receiver_lane())),
        (None, None) => "nemesis".to_owned(),
    }
}

/// Whether the step with this number is the one that broke the property.
fn is_wrong(diagram: &Diagram, step: usize) -> bool {
    diagram.rows.iter().any(|row| row.wrong && row.step == Some(step))
}

/// The orders in which nodes broadcast and delivered; empty if the violation is not about an order.
pub(super) fn orders(diagram: &Diagram) -> Html {
    let deliveries: Vec<&NodeOrder> = diagram.orders.iter().filter(|order| order.of == OrderOf::Deliveries).collect();
    let by_position = diagram.arrangement == Arrangement::Positions && deliveries.len() > 1;
    let lines: Vec<&NodeOrder> =
        diagram.orders.iter().filter(|order| !by_position || order.of == OrderOf::Broadcasts).collect();
    html! {
        @if !lines.is_empty() { (sequences(&lines, &diagram.ids)) }
        @if by_position { (positions(&deliveries, &diagram.ids)) }
    }
}

/// Each order as a line.
fn sequences(orders: &[&NodeOrder], ids: &MessageIds) -> Html {
    html! {
        table class="orders" tabindex="0" {
            caption { "The order of deliveries" }
            tbody {
                @for order in orders {
                    tr {
                        th scope="row" { (safe_text(&order.node)) @if order.of == OrderOf::Broadcasts { " broadcast" } @else { " delivered" } }
                        td { ol class="sequence" { (items(&order.items, ids)) } }
                    }
                }
            }
        }
    }
}

/// The items of an order, with a count wherever the excerpt skips positions.
fn items(items: &[Item], ids: &MessageIds) -> Html {
    html! {
        @for (at, item) in items.iter().enumerate() {
            @let next = if at == 0 { 1 } else { items[at - 1].position + 1 };
            @if item.position > next { li class="more" { "… " (item.position - next) " more" } }
            li class=(if item.named { "named" } else { "" }) { span class="position" { (item.position) } " " (ids.name(item.message)) }
        }
    }
}

/// The deliveries of several nodes, by position, with a mark at the first row that differs.
fn positions(orders: &[&NodeOrder], ids: &MessageIds) -> Html {
    html! {
        table class="positions" tabindex="0" {
            caption { "Delivered as number …" }
            thead { tr {
                th scope="col" { "Position" }
                @for order in orders { th scope="col" { (safe_text(&order.node)) } }
                th scope="col" { span class="unseen" { "Remark" } }
            } }
            tbody {
                @for row in compare_positions(orders) {
                    tr class=(if row.is_first_difference { "wrong" } else { "" }) {
                        th scope="row" { (row.position) }
                        @for item in &row.items {
                            @match item {
                                Some(item) => td class=(if item.named { "named" } else { "" }) { (ids.name(item.message)) },
                                None => td { "…" },
                            }
                        }
                        td { @if row.is_first_difference { "first difference" } }
                    }
                }
            }
        }
    }
}

/// Which nodes have each message, and which don't.
pub(super) fn holders(diagram: &Diagram) -> Html {
    html! { @for holders in &diagram.holders { (holders_of(holders, &diagram.ids)) } }
}

/// The table of one message: a row for each group of nodes, by whether they delivered it and whether they are down.
fn holders_of(holders: &Holders, ids: &MessageIds) -> Html {
    let rows = [
        ("delivered it", &holders.has, ""),
        ("delivered it, then went down", &holders.had, ""),
        ("never delivered it", &holders.lacks, "wrong"),
        ("is down, so need not deliver it", &holders.down, ""),
    ];
    html! {
        table class="holders" tabindex="0" {
            caption { "Who has " (ids.name(holders.message)) }
            tbody {
                @for (title, names, class) in rows.iter().filter(|(_, names, _)| !names.is_empty()) {
                    tr class=(class) {
                        th scope="row" { (title) }
                        td { (safe_text(&listed(names.iter().map(String::as_str)))) }
                        td class="n" { (counted(names.len(), "node", "nodes")) }
                    }
                }
                @for tried in &holders.tried { tr { th scope="row" { "it was sent" } td colspan="2" { (safe_text(tried)) } } }
            }
        }
    }
}

/// The diagram's further tables, such as election terms or logs, and its hint on how to get a better one.
pub(super) fn tables(diagram: &Diagram) -> Html {
    html! { @for table in &diagram.tables { (self::table(table)) } @if let Some(advice) = &diagram.advice { p { (advice) } } }
}

/// Any table, with a column of notes if a row has one.
pub(super) fn table(table: &Table) -> Html {
    let has_notes = table.rows.iter().any(|row| !row.remark.is_empty());
    html! {
        table tabindex="0" {
            @if !table.title.is_empty() { caption { (safe_text(&table.title)) } }
            thead { tr {
                @for title in &table.head { th scope="col" { (safe_text(title)) } }
                @if has_notes { th scope="col" { span class="unseen" { "Remark" } } }
            } }
            tbody {
                @for row in &table.rows {
                    tr class=(if row.wrong { "wrong" } else { "" }) {
                        @for (at, cell) in row.cells.iter().enumerate() {
                            @if at == 0 && !cell.is_empty() { th scope="row" { (safe_text(cell)) } } @else { td { (safe_text(cell)) } }
                        }
                        @if has_notes { td { (safe_text(&row.remark)) } }
                    }
                }
            }
        }
    }
}

/// The log lines that the steps were made from.
pub(super) fn quotes(diagram: &Diagram) -> Html {
    html! {
        @if !diagram.quotes.is_empty() {
            table tabindex="0" {
                caption { "The log lines behind these steps" }
                thead { tr { th scope="col" { "Step" } th scope="col" { "Place" } th scope="col" { "Line" } } }
                tbody {
                    @for (step, quote) in &diagram.quotes {
                        tr { th scope="row" { (step) } td { (safe_text(&quote.file)) ":" (quote.line) } td { (safe_text(&quote.text)) } }
                    }
                }
            }
        }
    }
}
