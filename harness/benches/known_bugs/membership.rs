//! The published bugs that need a change of the members.

use serde_json::Value;

use crate::bugs::{Bug, Control, Package, Source, Violation};

pub(crate) const BUGS: &[Bug] = &[Bug {
    name: "nats-membership",
    address: "https://github.com/nats-io/nats-server/issues/7545",
    run: "nats --variant hasty",
    affected: Package { program: "nats-server", version: "2.9.10", source: Source::Debian("nats-server") },
    fits: |found| found.property == "acknowledged-survives" && is_lost_in_removal(found),
    control: Control::Variant("default"),
}];

/// Whether the message was acknowledged at most 5 s before a removal began, which then succeeded without a majority.
/// That sets it apart from the messages that this version loses in any partition.
fn is_lost_in_removal(Violation { witness, history, .. }: &Violation<'_>) -> bool {
    let indices = witness["steps"].as_array().into_iter().flatten().filter_map(|step| step["index"].as_u64());
    let Some(sent) = indices.map(|index| index as usize).find(|index| history[*index]["f"] == "send") else {
        return false;
    };
    let time = |index: usize| history[index]["time"].as_u64().unwrap_or(0);
    let mut leaves = (sent..history.len()).filter(|index| history[*index]["f"] == "leave");
    let (Some(begun), Some(ended)) = (leaves.next(), leaves.next()) else { return false };
    time(begun) < time(sent) + 5_000_000_000 && is_cut(&history[..ended], &history[ended]["value"]["members"])
}

/// Whether the link between these two nodes is cut after these ops.
fn is_cut(ops: &[Value], pair: &Value) -> bool {
    let partitions = || ops.iter().filter(|op| op["f"] == "partition");
    let is_open = |begun: &&Value| partitions().filter(|op| op["value"]["id"] == begun["value"]["id"]).count() == 1;
    partitions().filter(is_open).filter_map(|op| op["value"]["cut"].as_array()).flatten().any(|link| link == pair)
}
