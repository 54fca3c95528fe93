//! Decides which missing messages fit into the lines that a logger on a timer still held when its program was killed.
//!
//! Those lines are of the program's last moments, the *window* of the cut. A message fits if it was sent in the window,
//! or may still have been waiting for its turn when the window began.

use super::constraints::Constraints;
use super::receiver::LogCut;
use crate::ledger::logs::events::EventKind;
use crate::ledger::messages::Id;

/// Whether a missing message fits into the window of a cut.
#[derive(Clone, Copy)]
pub(super) enum Fit {
    At(LogCut),
    /// Only if the system delivered it late or out of turn.
    Unlikely,
    /// The system had had its time, and had gone on to later messages.
    Never,
}

/// The windows of one receiver's cuts.
pub(super) struct Timer<'a> {
    constraints: &'a Constraints<'a>,
    windows: Vec<Window>,
}

struct Window {
    cut: LogCut,
    /// The earliest time of an event whose line the cut may have lost, in ns.
    start_ns: u64,
    /// When the last fault before the window ended, or the window's start if one was still in force, in ns.
    calm_since_ns: u64,
    /// Whether the last lines that were written show the receiver at work.
    was_delivering: bool,
}

impl<'a> Timer<'a> {
    pub(super) fn new(constraints: &'a Constraints<'a>) -> Self {
        let ledger = constraints.context.ledger;
        let node = constraints.receiver.node;
        let window = |&cut: &LogCut| {
            let start_ns = ledger.earliest_event_ns(node, cut.at.time);
            let earlier_faults = ledger.faults.all().filter(|fault| fault.began.time < start_ns);
            let ends_ns = earlier_faults.map(|fault| fault.ended.map_or(start_ns, |at| at.time.min(start_ns)));
            let mut earlier_events = ledger.logs.events.of_node(node)[..cut.position as usize].iter();
            let last_delivery = earlier_events.rfind(|event| matches!(event.kind, EventKind::Deliver(_)));
            Window {
                cut,
                start_ns,
                calm_since_ns: ends_ns.max().unwrap_or(0),
                was_delivering: last_delivery.is_some_and(|event| event.at.time >= start_ns),
            }
        };
        Self { constraints, windows: constraints.receiver.cuts.iter().map(window).collect() }
    }

    /// The best fit of a message among the cuts at which the promised orders allow it.
    pub(super) fn fit(&self, id: Id) -> Fit {
        let context = self.constraints.context;
        let ledger = context.ledger;
        let (Some(times), Some(monitor)) = (&context.times, &ledger.logs.monitor) else { return Fit::Unlikely };
        let sent_ns = times.existed_by(id);
        let delay_ns = ledger.habits(self.constraints.receiver.node).delay_ns.unwrap_or(0);
        let in_order = self.constraints.cuts_in_order(id);

        let mut best = Fit::Never;
        for index in self.constraints.possible_cuts(id) {
            let Window { cut, start_ns, calm_since_ns, was_delivering } = self.windows[index];
            let is_overtaken = self.constraints.is_overtaken_before(id, cut);
            let waited_ns = start_ns.saturating_sub(sent_ns.max(calm_since_ns));
            let is_overdue = waited_ns > monitor.settle_ns;
            // A receiver that was idle for longer than the delay may as well have taken the message, and dropped it.
            let was_waiting = !is_overtaken && (waited_ns <= delay_ns || was_delivering);

            // A cut that is no kill, such as a rotated file, may have lost lines of any age.
            let is_kill = ledger.logs.is_kill(self.constraints.receiver.node, cut.at.index);
            if is_kill && in_order.contains(&index) && (sent_ns >= start_ns || was_waiting) {
                return Fit::At(cut);
            }
            if !(is_kill && is_overtaken && is_overdue) {
                best = Fit::Unlikely;
            }
        }
        best
    }
}
