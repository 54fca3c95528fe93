//! Draws a whole short run as a space-time diagram for teaching: every node, what it did, the messages that led to
//! that, and those that were lost.
//!
//! The diagram of a witness ([`super::compose`]) shows only the few events that prove a violation. A [`Figure`] shows
//! everything, in the words of a lecture, so that a reader who knows nothing else of the run can tell what happened.

mod acts;
mod clocks;
mod described_frame;
mod messages;
mod phrases;
mod rows;
mod stamps;

use std::io::Read;

use anyhow::Result;
use temblor_checkers::verdict::{Bar, Witness};

use super::{Diagram, Item, NodeOrder, OrderOf, Table, frames};
use acts::{Act, ActKind, Acts};
use phrases::FrameSubject;

/// The most nodes that fit beside the notes.
const NODES_MAX: usize = 6;
/// The most messages to choose from.
const FRAMES_MAX: usize = 4_096;
/// With more drawn messages than this, only those that led to something are kept.
const DRAWN_MAX: usize = 60;
/// Events this soon after the last act belong to it, ns.
const AFTERMATH_NS: u64 = 20_000_000;

/// The drawing of a whole run.
#[derive(Debug)]
pub(crate) struct Figure {
    /// The diagram.
    pub diagram: Diagram,
    /// The operations on registers.
    pub bars: Vec<Bar>,
}

/// What a figure should emphasize.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Focus<'a> {
    /// Message types of algorithms, such as `vote`, that are drawn here although they usually aren't.
    pub steps: &'a [&'a str],
    /// The witness of a violated property: the last row says what is missing in the end.
    pub lost: Option<&'a Witness>,
    /// Whether to add a table of logical clocks.
    pub clocks: bool,
}

/// Draws a run; `None` if nothing happened, or too much.
///
/// # Errors
/// The history or the trace can't be read.
pub(crate) fn draw(history: impl Read, trace: Option<Box<dyn Read + '_>>, focus: Focus<'_>) -> Result<Option<Figure>> {
    let Some(mut acts) = acts::read(history)? else { return Ok(None) };
    if acts.all.is_empty() || acts.nodes.len() > NODES_MAX {
        return Ok(None);
    }

    // Read the frames, without those of temblor's own probes.
    let mut described = Vec::new();
    if let Some(trace) = trace {
        frames::each(trace, &acts.nodes, |frame| {
            let is_probe =
                |subject: &FrameSubject| subject.message.is_some_and(|message| acts.probes.asked_for(message));
            let subject = FrameSubject::of_key(&frame.key).filter(|subject| !is_probe(subject));
            described.extend(subject.map(|subject| (frame, subject)));
            described.len() < FRAMES_MAX
        })?;
    }

    // Choose the messages among the frames that were sent up to the last act.
    let until_ns = acts.all.iter().map(|act| act.time).max().unwrap_or(0) + AFTERMATH_NS;
    described.sort_by_key(|(frame, _)| frame.sent);
    let drawn_count = described.partition_point(|(frame, _)| frame.sent <= until_ns);
    messages::add_timeouts(&mut acts, &described[..drawn_count]);
    let stamps = stamps::count(&mut acts, &described[..drawn_count]);
    let mut chosen = messages::choose(&acts, &described, drawn_count, &stamps, focus.steps);
    if chosen.len() > DRAWN_MAX {
        chosen.retain(|message| message.act.is_some());
    }

    let diagram = rows::diagram(&acts, &chosen, focus.lost);
    let clocks = focus.clocks.then(|| clocks::table(&acts));
    let tables = acts.tables().into_iter().chain(clocks).collect();
    let orders = acts.orders();
    // A witness's operations are preferred, because they mark the one that does not fit.
    let bars =
        focus.lost.map(|witness| witness.bars.clone()).filter(|bars| !bars.is_empty()).unwrap_or(acts.operations);
    Ok(Some(Figure { diagram: Diagram { tables, orders, ..diagram }, bars }))
}

impl Acts {
    /// The tables of the payment workload's charges and of the elections, if the run has any.
    fn tables(&self) -> Vec<Table> {
        [self.payments.all(), self.elections.all(&self.nodes)].into_iter().flatten().collect()
    }

    /// The order in which each node delivered, if there are several messages.
    fn orders(&self) -> Vec<NodeOrder> {
        let delivered = |node: usize| {
            let own_acts = self.all.iter().filter(move |act| act.node == node);
            let messages = own_acts.filter_map(|Act { what, .. }| match what {
                ActKind::Delivers(message) => Some(*message),
                _ => None,
            });
            messages.zip(1..).map(|(message, position)| Item { position, message, named: true }).collect()
        };
        let order =
            |node: usize| NodeOrder { node: self.nodes[node].clone(), of: OrderOf::Deliveries, items: delivered(node) };
        let orders: Vec<NodeOrder> = (0..self.nodes.len()).map(order).collect();
        let has_one_message = orders.iter().all(|order| order.items.len() < 2);
        if has_one_message { Vec::new() } else { orders.into_iter().filter(|order| !order.items.is_empty()).collect() }
    }
}
