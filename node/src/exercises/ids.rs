//! Unique ids: a node combines its name, its incarnation and a counter, without asking others (Maelstrom's workload `unique-ids`).
//!
//! A restarted node has lost its counter, so the id includes the number of the incarnation; otherwise ids would repeat.

use serde_json::value::RawValue;

use crate::bugs::Bug;
use crate::id::NodeId;
use crate::layer::{Context, Layer, To};
use crate::packet::{Packet, Payload};

/// A generator of ids.
#[derive(Debug, Default)]
pub(crate) struct Ids {
    count: u64,
}

impl Layer for Ids {
    /// The number of the request; its other fields don't matter.
    fn request(&mut self, _: To, packet: Packet, cx: &mut Context<'_>) {
        let Some((number, _)) = cx.read::<(u64, &RawValue)>(cx.me(), &packet) else { return };
        self.count += 1;
        let (me, incarnation, count) = (cx.me(), cx.identity.incarnation, self.count);
        let id = match () {
            () if cx.bug(Bug::IdsWithoutName) => format!("{incarnation}-{count}"),
            () if cx.bug(Bug::IdsWithoutIncarnation) => format!("{me}-{count}"),
            () => format!("{me}-{incarnation}-{count}"),
        };
        cx.answer(number, "id", Payload::encode(&id));
    }

    fn receive(&mut self, _: NodeId, _: Packet, _: &mut Context<'_>) {}

    fn takes(&self, kind: &str) -> bool {
        kind == "generate"
    }
}
