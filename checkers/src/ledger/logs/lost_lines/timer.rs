//! Decides which missing messages fit into the lines that a logger on a timer still held when its program was killed.
//!
//! Those lines are of the program's last moments, the *window* of the cut. A message fits if it was sent in the window,
//! or may still have been waiting for its turn when the window began.

use super::constraints::Constraints;
use super::receiver::LogCut;
use crate::ledger::Ledger;
use crate::ledger::logs::events::EventKind;
use crate::ledger::messages::Id;
use crate::op::Node;

/// A window holds at most this many times the deliveries of the receiver's busiest period of that length.
const PEAK_MARGIN: usize = 2;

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
    /// The logger's longest delay, in ns.
    delay_ns: u64,
    windows: Vec<Window>,
}

struct Window {
    cut: LogCut,
    /// The earliest time of an event whose line the cut may have lost, in ns.
    start_ns: u64,
    /// When the last fault before the window ended, or the window's start if one was still in force, in ns.
    calm_since_ns: u64,
    /// How many more messages of a backlog the receiver can have worked off in the window.
    backlog_capacity: usize,
}

impl<'a> Timer<'a> {
    pub(super) fn new(constraints: &'a Constraints<'a>, delay_ns: u64) -> Self {
        let ledger = constraints.context.ledger;
        let receiver = constraints.receiver;
        let windows = receiver.cuts.iter().map(|cut| Window::new(ledger, receiver.node, *cut, delay_ns)).collect();
        Self { constraints, delay_ns, windows }
    }

    /// The best fit of a message among the cuts at which the promised orders allow it.
    pub(super) fn fit(&mut self, id: Id) -> Fit {
        let context = self.constraints.context;
        let ledger = context.ledger;
        let (Some(times), Some(monitor)) = (&context.times, &ledger.logs.monitor) else { return Fit::Unlikely };
        let sent_ns = times.existed_by(id);
        let in_order = self.constraints.cuts_in_order(id);

        let mut best = Fit::Never;
        for index in self.constraints.possible_cuts(id) {
            let window = &mut self.windows[index];
            // A cut that is no kill, such as a rotated file, may have lost lines of any age.
            if !ledger.logs.is_kill(self.constraints.receiver.node, window.cut.at.index) {
                best = Fit::Unlikely;
                continue;
            }

            let is_overtaken = self.constraints.is_overtaken_before(id, window.cut);
            let waited_ns = window.start_ns.saturating_sub(sent_ns.max(window.calm_since_ns));
            if in_order.contains(&index) {
                if sent_ns >= window.start_ns || !is_overtaken && waited_ns <= self.delay_ns {
                    return Fit::At(window.cut);
                }
                if !is_overtaken && window.backlog_capacity > 0 {
                    window.backlog_capacity -= 1;
                    return Fit::At(window.cut);
                }
            }
            if !is_overtaken || waited_ns <= monitor.settle_ns {
                best = Fit::Unlikely;
            }
        }
        best
    }
}

impl Window {
    fn new(ledger: &Ledger, node: Node, cut: LogCut, delay_ns: u64) -> Self {
        let start_ns = ledger.earliest_event_ns(node, cut.at.time);
        let earlier_faults = ledger.faults.all().filter(|fault| fault.began.time < start_ns);
        let ends_ns = earlier_faults.map(|fault| fault.ended.map_or(start_ns, |at| at.time.min(start_ns)));

        let earlier_events = &ledger.logs.events.of_node(node)[..cut.position as usize];
        let deliveries = earlier_events.iter().filter(|event| matches!(event.kind, EventKind::Deliver(_)));
        let deliveries_ns = Vec::from_iter(deliveries.map(|event| event.at.time));
        // A receiver that was idle may as well have taken a message, and dropped it.
        let was_delivering = deliveries_ns.last().is_some_and(|last_ns| *last_ns >= start_ns);
        let backlog_capacity = if was_delivering { PEAK_MARGIN * peak(&deliveries_ns, delay_ns) } else { 0 };

        Self { cut, start_ns, calm_since_ns: ends_ns.max().unwrap_or(0), backlog_capacity }
    }
}

/// The most of these sorted times that lie within one period.
fn peak(times_ns: &[u64], period_ns: u64) -> usize {
    let counts = times_ns.iter().enumerate().map(|(first, first_ns)| {
        times_ns[first..].partition_point(|time_ns| *time_ns < first_ns.saturating_add(period_ns))
    });
    counts.max().unwrap_or(0)
}
