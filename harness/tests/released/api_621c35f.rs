//! Code against the API of 621c35f, after the upgrade steps of the changelog.

#![allow(dead_code, deprecated, reason = "that it compiles is the test")]

use temblor_checkers::judge::{FifoGaps, Options};
use temblor_node::layer::{Context, Identity};
use temblor_node::{choice, id::NodeId, packet::Payload};

pub fn is_history(bytes: &[u8]) -> bool {
    let options = Options { require: None, fifo_gaps: Some(FifoGaps::Forbidden), ..Options::default() };
    temblor_checkers::check::check(|| Ok(bytes), &options).is_ok()
}

pub fn two_of(identity: &Identity, nodes: &[NodeId]) -> Vec<NodeId> {
    choice::chosen(identity, 1, &[], nodes, 2)
}

pub fn answer(cx: &mut Context<'_>, value: Payload) {
    cx.answer(1, "value", value);
}
