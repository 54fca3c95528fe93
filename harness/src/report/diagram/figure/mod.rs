//! A short run as a whole, drawn as the lectures draw theirs: every node, what it did, the messages that led to that, and those
//! that were lost.
//!
//! The diagram of a witness ([`super::compose`]) shows the few events that prove a violation. A figure shows everything, and in
//! the lectures' words, so that a reader who knows nothing else of the run can tell what happened.

mod acts;
mod clocks;
mod messages;
mod phrases;
mod rows;
mod stamps;

use std::io::Read;

use anyhow::Result;
use temblor_checkers::verdict::{Bar, Witness};

use super::{Diagram, Item, NodeOrder, OrderOf, Table, frames};
use crate::host::sort::SortCold;
use acts::{Act, ActKind, Acts};
use phrases::FrameSubject;

/// The most nodes that fit beside the notes.
const NODES_MAX: usize = 6;
/// The most messages to choose from.
const FRAMES_MAX: usize = 4_096;
/// Where more messages are drawn, only those are that led to something.
const SENT_MAX: usize = 60;
/// Events this soon after the last act belong to it, ns.
const AFTERMATH_NS: u64 = 20_000_000;

/// The drawing.
#[derive(Debug)]
pub struct Figure {
    /// The diagram.
    pub diagram: Diagram,
    /// The operations on registers.
    pub bars: Vec<Bar>,
}

/// What a figure is for.
#[derive(Clone, Copy, Debug, Default)]
pub struct Focus<'a> {
    /// Steps of algorithms that are drawn here, though not usually.
    pub steps: &'a [&'a str],
    /// How a property was lost: the last row says what is missing in the end.
    pub lost: Option<&'a Witness>,
    /// Whether it is about logical clocks.
    pub clocks: bool,
}

/// Draws a run; `None` if nothing happened, or too much.
///
/// # Errors
/// The history or the trace can't be read.
pub fn draw(history: impl Read, trace: Option<Box<dyn Read + '_>>, focus: Focus<'_>) -> Result<Option<Figure>> {
    let Some(mut acts) = acts::read(history)? else { return Ok(None) };
    if acts.all.is_empty() || acts.nodes.len() > NODES_MAX {
        return Ok(None);
    }
    let mut known = Vec::new();
    if let Some(trace) = trace {
        frames::each(trace, &acts.nodes, |frame| {
            let is_probe =
                |content: &FrameSubject| content.message.is_some_and(|message| acts.probes.asked_for(message));
            let content = FrameSubject::of_key(&frame.key).filter(|content| !is_probe(content));
            known.extend(content.map(|content| (frame, content)));
            known.len() < FRAMES_MAX
        })?;
    }
    let until = acts.all.iter().map(|act| act.time).max().unwrap_or(0) + AFTERMATH_NS;
    known.sort_cold_by_key(|(frame, _)| frame.sent);
    let drawn_count = known.partition_point(|(frame, _)| frame.sent <= until);
    messages::add_timeouts(&mut acts, &known[..drawn_count]);
    let stamps = stamps::count(&mut acts, &known[..drawn_count]);
    let mut sent = messages::choose(&acts, &known, drawn_count, &stamps, focus.steps);
    if sent.len() > SENT_MAX {
        sent.retain(|sent| sent.act.is_some());
    }
    let diagram = rows::diagram(&acts, &sent, focus.lost);
    let clocks = focus.clocks.then(|| clocks::table(&acts));
    let tables = acts.tables().into_iter().chain(clocks).collect();
    let orders = acts.orders();
    // Those of a witness include the one that does not fit.
    let bars = focus.lost.map(|witness| witness.bars.clone()).filter(|bars| !bars.is_empty()).unwrap_or(acts.bars);
    Ok(Some(Figure { diagram: Diagram { tables, orders, ..diagram }, bars }))
}

impl Acts {
    /// The charges and what came of them; the elections, if there was one.
    fn tables(&self) -> Vec<Table> {
        [self.payments.all(), self.elections.all(&self.nodes)].into_iter().flatten().collect()
    }

    /// The order in which each node delivered, if there are several messages.
    fn orders(&self) -> Vec<NodeOrder> {
        let delivered = |node: usize| {
            let here = self.all.iter().filter(move |act| act.node == node);
            let messages = here.filter_map(|Act { what, .. }| match what {
                ActKind::Delivers(message) => Some(*message),
                _ => None,
            });
            messages.zip(1..).map(|(message, position)| Item { position, message, named: true }).collect()
        };
        let order =
            |node: usize| NodeOrder { node: self.nodes[node].clone(), of: OrderOf::Deliveries, items: delivered(node) };
        let orders: Vec<NodeOrder> = (0..self.nodes.len()).map(order).collect();
        let is_one = orders.iter().all(|order| order.items.len() < 2);
        if is_one { Vec::new() } else { orders.into_iter().filter(|order| !order.items.is_empty()).collect() }
    }
}
