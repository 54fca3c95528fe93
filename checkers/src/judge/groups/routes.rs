//! Checks "no creation" for groups: a message must not arrive in another group that senders use, unless the description
//! has a route to it.

use super::recording::Rerouted;
use crate::messaging::Messaging;
use crate::op::Names;
use crate::proof::{CitedOp, OpRef, Proof};
use crate::property::Finding;
use crate::tally::{Tally, ViolationKind};
use crate::text::quoted;

/// Counts each delivery in another group as a violation, unless a route allows it or the receiver merely uses an alias.
pub(super) fn judge(rerouted: &[Rerouted<'_>], messaging: &Messaging, names: &Names) -> Finding {
    let mut tally = Tally::new();
    for delivery in rerouted
        .iter()
        .filter(|delivery| delivery.are_both_groups_sent_to && !messaging.has_route(delivery.from, delivery.to))
    {
        tally.add(None, ViolationKind::Independent, delivery.at.index, || proof(delivery, names));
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
