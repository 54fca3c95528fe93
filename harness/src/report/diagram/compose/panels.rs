//! Builds the panels below the diagram of a witness.
//!
//! For a violation of order, they compare the orders in which nodes broadcast and delivered. For a violation of
//! liveness, they list which nodes have each message in the end, and who tried to send it to the others ([`Holders`]).

use super::super::evidence::OpMeaning;
use super::super::{Arrangement, Holders, NodeOrder, OrderOf, messages_of};
use super::{DiagramDraft, RowSource};

impl DiagramDraft<'_> {
    /// The orders to compare, with those of broadcasts first; empty unless the violation is about an order.
    pub(super) fn orders(&self) -> Vec<NodeOrder> {
        if !self.is_about_order() {
            return Vec::new();
        }
        let mut orders = Vec::new();

        let excerpts = &self.history.tracks;
        for excerpt in excerpts {
            // The order of a node's broadcasts only matters if it has several messages of the witness.
            let witness_messages = excerpt.items.iter().filter(|item| item.named).count();
            if excerpt.of == OrderOf::Deliveries || witness_messages > 1 {
                let node = self.history.nodes[excerpt.node].clone();
                orders.push(NodeOrder { node, of: excerpt.of, items: excerpt.items.clone() });
            }
        }

        orders.sort_by_key(|order| order.of == OrderOf::Deliveries);
        orders
    }

    /// How to lay out the orders: by position if all nodes should share one order, unless the witness is a cycle.
    pub(super) fn arrangement(&self) -> Arrangement {
        let has_one_order =
            ["total-order", "uniform-total-order", "one-order", "gap-free-order"].contains(&self.property);
        if has_one_order && self.witness.shape != "cycle" { Arrangement::Positions } else { Arrangement::Rows }
    }

    /// Whether the violation is about an order, and so about several distinct messages.
    fn is_about_order(&self) -> bool {
        messages_of(self.witness).len() > 1 && !self.is_about_liveness()
    }

    /// Whether the diagram includes the end of the drain, at which all messages were due.
    pub(super) fn is_about_liveness(&self) -> bool {
        self.entries
            .iter()
            .any(|entry| matches!(entry.source, RowSource::Op(op) if self.history.ops()[op].what == OpMeaning::Drained))
    }

    /// The holders of each message of the witness; empty unless the violation is about liveness.
    pub(super) fn holders(&self) -> Vec<Holders> {
        if !self.is_about_liveness() {
            return Vec::new();
        }
        self.witness.messages.iter().map(|message| self.final_state.holders_of(*message)).collect()
    }
}
