//! A delivery, as checkers hear of it.

use crate::ledger::StreamPosition;
use crate::ledger::faults::Moment;
use crate::ledger::messages::Id;
use crate::op::{Message, Node};

/// A delivery.
#[derive(Clone, Copy, Debug)]
pub struct Delivery {
    /// The node.
    pub node: Node,
    /// The message.
    pub id: Id,
    /// The position in the sender's order, if any.
    pub place: Option<StreamPosition>,
    /// The line.
    pub at: Moment,
    /// Whether this life of the node had already delivered the message, perhaps in a lost line.
    pub again: bool,
    /// Whether the node need not show all earlier messages: it joined without a past, or its log has gaps.
    pub is_partial: bool,
    /// Whether a kill may have cut lines off the node's log before.
    pub follows_kill: bool,
    /// Whether the node is not the sender, and a fault was in force at some time between broadcast and delivery.
    pub disturbed: bool,
    /// Whether it is disturbed, or the node delivered another disturbed message after this one was broadcast: this one could have
    /// overtaken it.
    pub contested: bool,
}

/// A delivery of a message that no node broadcast.
#[derive(Clone, Copy, Debug)]
pub struct Invention {
    /// The node.
    pub node: Node,
    /// The message.
    pub message: Message,
    /// The line.
    pub at: Moment,
}
