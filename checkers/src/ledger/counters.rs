//! Records the adds to a counter, whether each was acknowledged, and the reads of its sum.

use std::collections::BTreeMap;

use serde_json::Value;

use super::answers::RecordedReply;
use super::reads::as_integer;
use super::requests::{NEVER, RecordedRequest};
use crate::op::{Kind, Node};
use crate::text::excerpt;

/// One add.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Add {
    /// The amount.
    pub delta: i64,
    /// The line of its request.
    pub asked: u64,
    /// The line of its `ok`, or [`NEVER`].
    pub acknowledged: u64,
    /// The node that received the request.
    pub node: Node,
}

/// A read that returned an integer.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Sum {
    /// The number.
    pub sum: i64,
    /// The line of its request.
    pub asked: u64,
    /// The reply.
    pub answer: RecordedReply,
}

/// All adds of a history, except those that definitely failed.
#[derive(Debug, Default)]
pub(crate) struct Counters {
    /// In the order of the file.
    pub adds: Vec<Add>,
    /// The reads, in the order of their replies.
    pub reads: Vec<Sum>,
    /// An amount that is not an integer, if a client sent one.
    pub non_integer: Option<String>,
    /// By client: its open add.
    open: BTreeMap<u32, usize>,
}

impl Counters {
    /// Records a client's read, or its reply.
    pub(crate) fn read(&mut self, request: &RecordedRequest, value: &Value) {
        let answer = RecordedReply { at: request.at, client: request.client, node: request.node };
        let sum = value.get("value").and_then(as_integer).filter(|_| request.kind == Kind::Ok);
        self.reads.extend(sum.map(|sum| Sum { sum, asked: request.asked.index, answer }));
    }

    /// Records a client's add, or its reply.
    pub(crate) fn record_add(&mut self, request: &RecordedRequest, delta: &Value) {
        let Some(delta) = as_integer(delta) else {
            self.non_integer.get_or_insert_with(|| excerpt(delta));
            return;
        };
        let node = request.node;
        let asked = request.asked.index;
        let open = self.open.remove(&request.client);
        let mut add = || {
            self.adds.push(Add { delta, asked, acknowledged: NEVER, node });
            self.adds.len() - 1
        };
        match request.kind {
            Kind::Invoke => {
                let add = add();
                self.open.insert(request.client, add);
            }
            Kind::Ok => {
                let add = open.unwrap_or_else(add);
                self.adds[add].acknowledged = request.at.index;
            }
            // A failed add had no effect.
            Kind::Fail => open.into_iter().for_each(|add| self.adds[add].delta = 0),
            Kind::Info => {}
        }
    }
}
