//! Records what a run has observed about its programs' logs, and when it gave the system time without faults.
//!
//! A system promises to work once it has had `settle` without faults. The run checks that in each long fault-free
//! period, and in the demand, which begins `settle` after the heal. If deliveries are still missing then, the run may
//! stop the senders, and go on with the demand until the receivers are idle.

use std::collections::BTreeMap;

use crate::ledger::Ledger;
use crate::ledger::faults::Moment;
use crate::logs::{DEMAND, FAULT_FREE, Flushing, Summary};
use crate::op::{Names, Node, Op, Other};

/// Exists if temblor followed the logs during the run, rather than reading log files afterwards.
#[derive(Clone, Default)]
pub(crate) struct LogMonitor {
    /// How long the system may take to recover, in ns.
    pub settle_ns: u64,
    pub habits: BTreeMap<Node, LogHabits>,
    /// The fault-free periods before the heal: when each began, in ns, and the line that ends it.
    pub fault_free_periods: Vec<(u64, Moment)>,
    /// The time of the latest heal, in ns.
    pub heal_ns: u64,
    /// The latest demand since then.
    pub demand: Option<Demand>,
    pub stopped_senders: Option<StoppedSenders>,
}

/// How the programs of a node write their lines.
#[derive(Clone, Copy, Default)]
pub(crate) struct LogHabits {
    /// `None` if the run did not monitor the log.
    pub flushing: Option<Flushing>,
    /// For a buffered log: how long its program runs at most before it writes a line, in ns, if that is declared.
    pub delay_ns: Option<u64>,
    /// Whether the program acknowledges a message before it logs it, if that is declared.
    pub acknowledges_first: Option<bool>,
}

impl LogHabits {
    /// Whether a line may come any time after its event.
    fn is_buffered(self) -> bool {
        self.flushing == Some(Flushing::Buffered) && self.delay_ns.is_none()
    }
}

#[derive(Clone, Copy)]
pub(crate) struct Demand {
    pub began: Moment,
    /// `None` while the demand lasts. The run then checks its history so far, to learn what is still owed.
    pub ended: Option<Moment>,
    /// Whether the demand has ended while something was still owed.
    pub is_unmet: bool,
}

/// The clients that got SIGTERM during the demand, after which nobody sends any more.
#[derive(Clone)]
pub(crate) struct StoppedSenders {
    pub at: Moment,
    pub nodes: Vec<Node>,
}

impl LogMonitor {
    pub(crate) fn new(settle_us: u64) -> Self {
        Self { settle_ns: settle_us.saturating_mul(1_000), ..Self::default() }
    }

    /// Records an op of the nemesis if it is about a demand or a fault-free period. Returns whether it is.
    pub(crate) fn record(&mut self, op: &Op, Other { f, value }: &Other, names: &Names) -> bool {
        match (f.as_str(), &mut self.demand) {
            (DEMAND, Some(demand)) if let Some(stopped) = value["stopped"].as_array() => {
                demand.ended = None;
                let nodes = stopped.iter().filter_map(|name| names.find(name.as_str()?)).collect();
                self.stopped_senders.get_or_insert(StoppedSenders { at: Moment::of(op), nodes });
            }
            (DEMAND, _) if value["ended"] != true => {
                self.demand = Some(Demand { began: Moment::of(op), ended: None, is_unmet: false });
            }
            (DEMAND, Some(demand)) => {
                demand.ended = Some(Moment::of(op));
                demand.is_unmet = value["met"] == false;
            }
            (FAULT_FREE, _) => {
                let during_ns = value["during_us"].as_u64().unwrap_or(0).saturating_mul(1_000);
                self.fault_free_periods.push((op.time.saturating_sub(during_ns), Moment::of(op)));
            }
            _ => return false,
        }
        true
    }

    /// Records a heal. An earlier demand no longer counts.
    pub(crate) fn heal(&mut self, at: Moment) {
        self.heal_ns = at.time;
        self.demand = None;
    }

    /// When the senders were stopped, or else when the demand ended, in a history that ends at `last`.
    pub(crate) fn end_of_load(&self, last: Moment) -> Moment {
        let stop = self.stopped_senders.as_ref().map(|stopped| stopped.at);
        stop.or_else(|| self.demand?.ended).unwrap_or(last)
    }

    /// Takes the nodes' habits from the summary of the logs.
    pub(crate) fn record_habits(&mut self, summary: &Summary, names: &Names) {
        self.habits.clear();
        for (name, flushing) in &summary.flushing {
            let habits = LogHabits {
                flushing: Some(*flushing),
                delay_ns: summary.flush_delays_us.get(name).map(|us| us.saturating_mul(1_000)),
                acknowledges_first: summary.acknowledges_first.get(name).copied(),
            };
            self.habits.extend(names.find(name).map(|node| (node, habits)));
        }
    }

    pub(crate) fn has_buffered(&self) -> bool {
        self.habits.values().any(|habits| habits.is_buffered())
    }

    /// The longest time for which a logger on a timer holds a line back, in ns.
    pub(crate) fn longest_delay_ns(&self) -> u64 {
        self.habits.values().filter_map(|habits| habits.delay_ns).max().unwrap_or(0)
    }
}

impl Ledger {
    pub(crate) fn habits(&self, node: Node) -> LogHabits {
        let habits = self.logs.monitor.as_ref().and_then(|monitor| monitor.habits.get(&self.members.first(node)));
        habits.copied().unwrap_or_default()
    }

    /// When a node writes its lines; `None` if the run did not monitor its log.
    pub(crate) fn flushing(&self, node: Node) -> Option<Flushing> {
        self.habits(node).flushing
    }

    /// The earliest time of an event whose line a node had not written before `written_ns`. A logger's timer only
    /// counts the time in which its process could run.
    pub(crate) fn earliest_event_ns(&self, node: Node, written_ns: u64) -> u64 {
        let Some(mut left_ns) = self.habits(node).delay_ns else { return written_ns };
        let suspensions = self.faults.all_that_affect_time().filter(|fault| fault.suspends());
        let own = suspensions.filter(|fault| fault.node == Some(node) || fault.nodes.contains(&node));
        let mut stops = Vec::from_iter(own.map(|fault| (fault.began.time, fault.ended.map_or(u64::MAX, |at| at.time))));
        stops.extend(&self.service.late);
        stops.sort_unstable_by_key(|(_, until_ns)| std::cmp::Reverse(*until_ns));

        // Go back in time, and skip each stop on the way.
        let mut earliest_ns = written_ns;
        for (from_ns, until_ns) in stops {
            let running_ns = earliest_ns.saturating_sub(until_ns);
            if running_ns >= left_ns {
                break;
            }
            left_ns -= running_ns;
            earliest_ns = earliest_ns.min(from_ns);
        }
        earliest_ns.saturating_sub(left_ns)
    }

    /// Whether the log of a node may have lost lines at some place after this one.
    pub(crate) fn may_lack_lines_after(&self, node: Node, line: u64) -> bool {
        let is_cut = self.logs.get(node).is_some_and(|log| log.is_unflushed || log.last_cut > Some(line));
        self.logs.gaps.is_after(node, line) || is_cut && self.flushing(node) != Some(Flushing::Declared)
    }

    /// Whether the run knows that a node buffers its lines, and not for how long.
    pub(crate) fn is_buffered(&self, node: Node) -> bool {
        self.habits(node).is_buffered()
    }
}
