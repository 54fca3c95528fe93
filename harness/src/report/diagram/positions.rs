//! Lines up the delivery orders of several nodes by position, for the tables that show where a total order broke.
//!
//! Each order is only an excerpt, in which [`Item::named`] marks the messages of the witness.

use std::collections::BTreeSet;

use super::{Item, NodeOrder};

/// What each node delivered at one position.
pub(crate) struct ComparedPosition {
    pub position: u64,
    /// One entry for each order; `None` where its excerpt lacks this position.
    pub items: Vec<Option<Item>>,
    /// Whether this is the first of the listed positions at which two nodes disagree.
    pub is_first_difference: bool,
}

/// The positions that are worth showing, in ascending order.
pub(crate) fn compare_positions(orders: &[&NodeOrder]) -> Vec<ComparedPosition> {
    let positions = BTreeSet::from_iter(orders.iter().flat_map(|order| &order.items).map(|item| item.position));

    let mut rows = Vec::new();
    let mut has_differed = false;
    for position in positions {
        let items = Vec::from_iter(orders.iter().map(|order| item_at(order, position)));
        // Later parts of an order may have nothing beside them; then only the witness's messages are shown.
        if items.contains(&None) && !items.iter().flatten().any(|item| item.named) {
            continue;
        }

        let differs = BTreeSet::from_iter(items.iter().flatten().map(|item| item.message)).len() > 1;
        rows.push(ComparedPosition { position, items, is_first_difference: differs && !has_differed });
        has_differed |= differs;
    }
    rows
}

fn item_at(order: &NodeOrder, position: u64) -> Option<Item> {
    order.items.iter().find(|item| item.position == position).copied()
}
