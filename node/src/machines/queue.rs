//! A FIFO queue for competing consumers (the workload `queue`).
//!
//! ```text
//! enqueue v: queue := queue ∘ v
//! dequeue:   remove the first element, and answer it        // null where there is none
//! ```

use std::collections::VecDeque;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::bugs::Bug;
use crate::layer::Context;
use crate::reply::{Reply, UNAVAILABLE};

/// The planted bugs show when so many elements are waiting.
const BACKLOG: usize = 3;

/// The requests for it.
pub(crate) const REQUESTS: &[&str] = &["enqueue", "dequeue"];

/// An operation on the queue.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "snake_case")]
pub enum Operation {
    /// Adds an element at the end.
    Enqueue {
        /// The element.
        value: Value,
    },
    /// Takes the first element.
    Dequeue,
}

/// The queue.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct Queue {
    elements: VecDeque<Value>,
}

impl Queue {
    /// The next operation.
    pub(crate) fn apply(&mut self, operation: &Operation, cx: &Context<'_>) -> Reply {
        let is_long = self.elements.len() >= BACKLOG;
        let slips = |bug| is_long && cx.bug(bug);
        match operation {
            Operation::Enqueue { .. } if slips(Bug::DropsWhenFull) => Reply::Done,
            Operation::Enqueue { value } => {
                let copies = if slips(Bug::StoresTwice) { 2 } else { 1 };
                self.elements.extend(std::iter::repeat_n(value.clone(), copies));
                if slips(Bug::KeepsRefused) { Reply::refused(UNAVAILABLE, "the queue is full") } else { Reply::Done }
            }
            Operation::Dequeue if slips(Bug::TakesNewest) => Reply::value("value", &self.elements.pop_back()),
            Operation::Dequeue => Reply::value("value", &self.elements.pop_front()),
        }
    }
}
