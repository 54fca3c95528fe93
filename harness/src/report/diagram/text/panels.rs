//! Formats the panels below a violation's diagram in the terminal: the nodes' orders side by side, which nodes have a
//! message, which nodes are not drawn, and the legend.
//!
//! An order is an excerpt of what a node broadcast or delivered, in which [`Item::named`] marks the messages of the
//! witness. Text from a history is escaped, wrapped and converted to the terminal's character set.

use std::collections::BTreeSet;

use super::super::{Arrangement, Diagram, Fate, Holders, Item, MarkKind, NodeOrder, OrderOf, SpanKind};
use super::glyphs::{Glyph, LEFT, RIGHT};
use super::{Paint, Style, WIDTH};
use crate::host::text::{clipped, columns, counted, folded, harmless, listed};
use crate::report::diagram::message_ids::MessageIds;
use crate::report::diagram::positions::{ComparedPosition, compare_positions};

/// The orders in which nodes broadcast and delivered. Deliveries that should agree are a table by position, which shows
/// where they differ; otherwise each order is a line. Empty if there are none.
pub(crate) fn orders(diagram: &Diagram, style: Style) -> String {
    let deliveries: Vec<&NodeOrder> = diagram.orders.iter().filter(|order| order.of == OrderOf::Deliveries).collect();
    let mut text = String::new();
    let mut lines = Vec::from_iter(&diagram.orders);
    if diagram.arrangement == Arrangement::Positions && deliveries.len() > 1 {
        lines.retain(|order| order.of == OrderOf::Broadcasts);
        text.push_str(&table(&deliveries, &diagram.ids, style));
    }

    let names: Vec<String> = lines.iter().map(|order| title(order)).collect();
    let width = names.iter().map(|name| columns(name)).max().unwrap_or(0);
    for (order, name) in lines.iter().zip(&names) {
        let items = row_of(&order.items, &diagram.ids);
        for (at, line) in folded(&items, WIDTH - width - 6).iter().enumerate() {
            let name = padded(if at == 0 { name } else { "" }, width);
            text.push_str(style.charset.text(&format!("    {name}  {line}")).trim_end());
            text.push('\n');
        }
    }
    text
}

fn padded(text: &str, width: usize) -> String {
    format!("{text}{}", " ".repeat(width - columns(text)))
}

fn title(order: &NodeOrder) -> String {
    let what = match order.of {
        OrderOf::Broadcasts => "broadcast",
        OrderOf::Deliveries => "delivered",
    };
    format!("{} {what}", clipped(&harmless(&order.node), 20))
}

/// An order in one row. Brackets mark the messages of the witness, unless all of them are.
fn row_of(items: &[Item], ids: &MessageIds) -> String {
    let are_all_in_witness = items.iter().all(|item| item.named);
    let mut words = Vec::new();
    let mut next_position = 1;
    for item in items {
        if item.position > next_position {
            words.push(format!("({} more)", item.position - next_position));
        }
        next_position = item.position + 1;
        words.push(if item.named && !are_all_in_witness {
            format!("[{}]", ids.name(item.message))
        } else {
            ids.name(item.message)
        });
    }
    words.join(" ")
}

/// The deliveries of several nodes, by position.
fn table(orders: &[&NodeOrder], ids: &MessageIds, style: Style) -> String {
    let width = ((WIDTH - 16) / orders.len().max(1) - 2).min(14);
    let cell = |text: &str| padded(&clipped(text, width), width + 2);
    let names: String = orders.iter().map(|order| cell(&harmless(&order.node))).collect();
    let mut text = style.charset.text(&format!("    delivered as  {names}")).trim_end().to_owned() + "\n";
    let mut last_position = 0;
    for ComparedPosition { position, items, is_first_difference } in compare_positions(orders) {
        if position > last_position + 1 {
            text.push_str(style.charset.text(&format!("{:>16}\n", "...")).as_str());
        }
        last_position = position;
        let cells: String = items.iter().map(|item| cell(&item_text(*item, ids))).collect();
        text.push_str(&style.charset.text(&format!("{:>16}  {}", format!("{position}."), cells.trim_end())));
        if is_first_difference {
            text.push_str(&format!("  {}", style.paint("differs", Paint::Wrong)));
        }
        text.push('\n');
    }
    text
}

fn item_text(item: Option<Item>, ids: &MessageIds) -> String {
    match item {
        Some(item) if item.named => format!("[{}]", ids.name(item.message)),
        Some(item) => format!(" {}", ids.name(item.message)),
        None => " …".to_owned(),
    }
}

/// Which nodes have each message, and which don't. Empty if the violation is not about that.
pub(crate) fn holders(diagram: &Diagram, style: Style) -> String {
    diagram.holders.iter().map(|holders| holders_of(holders, &diagram.ids, style)).collect()
}

/// The panel of one message: a line for each group of nodes, by whether they delivered it and whether they crashed.
fn holders_of(holders: &Holders, ids: &MessageIds, style: Style) -> String {
    let message = style.charset.text(&clipped(&ids.name(holders.message), 20));
    let mut rows = vec![
        (format!("{message} delivered at"), &holders.has, Paint::Plain),
        (format!("{message} delivered, then crashed"), &holders.had, Paint::Fault),
        (format!("{message} missing at"), &holders.lacks, Paint::Wrong),
        ("crashed without it".to_owned(), &holders.down, Paint::Fault),
    ];
    rows.retain(|(_, names, _)| !names.is_empty());

    let attempts_title = format!("{message} was sent");
    let mut width = rows.iter().map(|(title, ..)| columns(title)).max().unwrap_or(0);
    if !holders.tried.is_empty() {
        width = width.max(columns(&attempts_title));
    }

    let mut text = String::new();
    for (title, names, paint) in &rows {
        let names =
            format!("{}  ({})", listed(names.iter().map(String::as_str)), counted(names.len(), "node", "nodes"));
        for (at, line) in folded(&harmless(&names), WIDTH - width - 6).iter().enumerate() {
            let title = padded(if at == 0 { title } else { "" }, width);
            text.push_str(&format!("    {title}  {}\n", style.paint(&style.charset.text(line), *paint)));
        }
    }
    // For nodes that lack the message, say who sent it there.
    for attempt in &holders.tried {
        for (at, line) in folded(&harmless(attempt), WIDTH - width - 6).iter().enumerate() {
            let title = padded(if at == 0 { &attempts_title } else { "" }, width);
            text.push_str(&format!("    {title}  {}\n", style.charset.text(line)));
        }
    }
    text
}

/// The nodes that the diagram leaves out. Empty if it shows all.
pub(crate) fn others(diagram: &Diagram, style: Style) -> String {
    if diagram.others.is_empty() {
        return String::new();
    }
    let names = listed(diagram.others.iter().map(String::as_str));
    let text = format!("Not drawn: {}.", harmless(&names));
    let lines = folded(&style.charset.text(&text), WIDTH - 4);
    lines.iter().map(|line| format!("    {}\n", style.paint(line, Paint::Faint))).collect()
}

/// The legend: the meaning of the marks in this diagram.
pub(crate) fn legend(diagram: &Diagram, style: Style) -> String {
    let lines = fill_lines(legend_entries(diagram, style));
    lines.iter().map(|line| format!("    {}\n", style.paint(line, Paint::Faint))).collect()
}

/// A symbol and its meaning for each kind of mark, arrow and node state that the diagram uses.
fn legend_entries(diagram: &Diagram, style: Style) -> Vec<String> {
    let glyph = |glyph: Glyph| style.charset.glyph(glyph).to_string();
    let kinds: BTreeSet<MarkKind> =
        diagram.rows.iter().flat_map(|row| row.marks.iter().map(|mark| mark.kind)).collect();
    let mut entries: Vec<String> =
        kinds.iter().map(|kind| format!("{} {}", glyph(Glyph::Mark(*kind)), meaning(*kind))).collect();

    let outcomes: BTreeSet<Fate> = diagram.arrows.iter().map(|arrow| arrow.fate).collect();
    let shaft = |dashed: bool| style.charset.line(LEFT | RIGHT, dashed).to_string();
    for outcome in outcomes {
        entries.push(match outcome {
            Fate::Arrived => format!("{}{} message", shaft(false), glyph(Glyph::HeadRight)),
            Fate::Lost => format!("{}{} message lost", shaft(false), glyph(Glyph::Lost)),
            Fate::Inferred => format!("{}{} from its broadcast", shaft(true), glyph(Glyph::HeadRight)),
        });
    }

    if diagram.spans.iter().any(|span| matches!(span.kind, SpanKind::Paused(_))) {
        entries.push(format!("{} paused", glyph(Glyph::Paused)));
    }
    if diagram.spans.iter().any(|span| matches!(span.kind, SpanKind::Out(_))) {
        entries.push(format!("{} not a member", glyph(Glyph::Out)));
    }
    entries
}

/// Puts as many entries on each line as fit.
fn fill_lines(entries: Vec<String>) -> Vec<String> {
    let mut lines = vec![String::new()];
    for entry in entries {
        let last = lines.last_mut().expect("there is a line");
        if last.is_empty() {
            *last = entry;
        } else if columns(last) + 3 + columns(&entry) <= WIDTH - 4 {
            last.push_str(&format!("   {entry}"));
        } else {
            lines.push(entry);
        }
    }
    lines
}

fn meaning(kind: MarkKind) -> &'static str {
    match kind {
        MarkKind::Broadcast => "broadcast",
        MarkKind::Delivery => "delivery",
        MarkKind::Client => "request or reply of a client",
        MarkKind::Leader => "leader",
        MarkKind::End => "crash",
        MarkKind::Start => "starts again",
        MarkKind::Has => "has it",
        MarkKind::Lacks => "lacks it",
        MarkKind::Other => "another step of a node",
    }
}
