//! Checks "no creation" for groups: a message must not arrive in another group that senders use, unless the description
//! has a route to it.

use super::recording::Rerouted;
use crate::messaging::Messaging;
use crate::op::Names;
use crate::proof::{CitedOp, OpRef, Proof};
use crate::property::Finding;
use crate::tally::{Rank, Tally};
use crate::text::quoted;

pub(super) fn judge(rerouted: &[Rerouted<'_>], messaging: &Messaging, names: &Names) -> Finding {
    let mut tally = Tally::new();
    for delivery in rerouted.iter().filter(|it| it.are_both_sent && !messaging.has_route(it.from, it.to)) {
        tally.add(None, Rank::First, delivery.at.index, || proof(delivery, names));
    }
    Finding::of_safety(tally, 0)
}

fn proof(&Rerouted { node, message, at, from, to, .. }: &Rerouted<'_>, names: &Names) -> Proof {
    let name = names.name(node);
    let [from, to] = [from, to].map(quoted);
    Proof {
        sentence: format!("m{message} was sent in group {from}, but {name} delivered it in {to}"),
        cited_ops: vec![
            CitedOp::find(OpRef::Broadcast(message), format!("in group {from}")),
            CitedOp::delivery(at, name, message, format!("in group {to}; if that is intended, declare it in `routes`")),
        ],
        nodes: vec![node],
        messages: vec![message],
        shape: "misrouted",
        consequence_of: None,
    }
}
