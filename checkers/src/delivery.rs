//! A delivery, in the form in which checkers receive it.

use crate::ledger::StreamPosition;
use crate::ledger::faults::Moment;
use crate::ledger::messages::Id;
use crate::op::{Message, Node};

/// A delivery.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Delivery {
    /// The node.
    pub node: Node,
    /// The message.
    pub id: Id,
    /// The position in the sender's order, if any.
    pub position: Option<StreamPosition>,
    /// The line.
    pub at: Moment,
    /// Whether this incarnation of the node had already delivered the message, perhaps in a lost line.
    pub is_repeat: bool,
    /// Whether the node need not show all earlier messages: it joined without a past, or its log has gaps.
    pub is_partial: bool,
    /// Whether a kill may have lost earlier lines of the node's log.
    pub follows_kill: bool,
    /// Whether the node is not the sender, and a fault was in force at some time between broadcast and delivery.
    pub disturbed: bool,
    /// Whether this delivery is `disturbed`, or could have overtaken one: the node delivered a disturbed message after
    /// this one was broadcast.
    pub contested: bool,
}

/// A delivery of a message that no node broadcast.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SpuriousDelivery {
    /// The node.
    pub node: Node,
    /// The message.
    pub message: Message,
    /// The line.
    pub at: Moment,
}
