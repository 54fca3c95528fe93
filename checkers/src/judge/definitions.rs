//! The definitions of properties in the form in which a history was judged.

use crate::table::CHECKERS;
use crate::verdict::{OrderForm, Verdict};

impl Verdict {
    /// The definition of a built-in property. If the property has several forms, this is the form that was judged.
    pub fn definition(&self, property: &str) -> Option<&'static str> {
        Some(match (property, self.order_form) {
            ("fifo-order", OrderForm::Strict) => {
                "before a message, a node has delivered all earlier messages of its sender (no gaps)"
            }
            ("fifo-order", OrderForm::GapsAllowed) => {
                "after a message, a node delivers no earlier message of its sender (gaps allowed)"
            }
            ("fifo-order", OrderForm::Sessions) => {
                "a node delivers each sender's messages in order, and misses none within a session (subscriptions from now)"
            }
            ("causal-order", OrderForm::Strict) => {
                "before a message, a node has delivered all messages that may have caused it (no gaps)"
            }
            ("causal-order", _) => "after a message, a node delivers none that may have caused it (gaps allowed)",
            _ => CHECKERS.iter().find(|checker| checker.name == property)?.definition,
        })
    }
}
