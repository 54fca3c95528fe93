//! Records what a run has observed about its programs' logs, and when it gave the system time without faults.
//!
//! A system promises to work once it has had `settle` without faults. The run checks that in each long fault-free
//! period, and in the demand, which begins `settle` after the heal.

use std::collections::BTreeMap;

use crate::ledger::Ledger;
use crate::ledger::faults::Moment;
use crate::logs::{DEMAND, FAULT_FREE, Flushing};
use crate::op::{Node, Op, Other};

/// Exists if temblor followed the logs during the run, rather than reading log files afterwards.
#[derive(Clone, Default)]
pub(crate) struct LogMonitor {
    /// How long the system may take to recover, in ns.
    pub settle_ns: u64,
    /// By node: whether its program writes each line at once.
    pub flushing: BTreeMap<Node, Flushing>,
    /// The fault-free periods before the heal: when each began, in ns, and the line that ends it.
    pub fault_free_periods: Vec<(u64, Moment)>,
    /// The time of the latest heal, in ns.
    pub heal_ns: u64,
    /// The latest demand since then.
    pub demand: Option<Demand>,
}

#[derive(Clone, Copy)]
pub(crate) struct Demand {
    pub began: Moment,
    /// `None` while the demand lasts. The run then checks its history so far, to learn what is still owed.
    pub ended: Option<Moment>,
}

impl LogMonitor {
    pub(crate) fn new(settle_us: u64) -> Self {
        Self { settle_ns: settle_us.saturating_mul(1_000), ..Self::default() }
    }

    /// Records an op of the nemesis if it is about a demand or a fault-free period. Returns whether it is.
    pub(crate) fn record(&mut self, op: &Op, Other { f, value }: &Other) -> bool {
        match (f.as_str(), &mut self.demand) {
            (DEMAND, _) if value["ended"] != true => {
                self.demand = Some(Demand { began: Moment::of(op), ended: None });
            }
            (DEMAND, Some(demand)) => demand.ended = Some(Moment::of(op)),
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

    pub(crate) fn has_buffered(&self) -> bool {
        self.flushing.values().any(|flushing| *flushing == Flushing::Buffered)
    }

    /// Whether the user has not said of some program whether it flushes its lines.
    pub(crate) fn has_undeclared(&self) -> bool {
        self.flushing.values().any(|flushing| *flushing == Flushing::Undeclared)
    }
}

impl Ledger {
    /// When a node writes its lines; `None` if the run did not monitor its log.
    pub(crate) fn flushing(&self, node: Node) -> Option<Flushing> {
        self.logs.monitor.as_ref()?.flushing.get(&self.members.first(node)).copied()
    }

    /// Whether the log of a node may have lost lines at some place after this one.
    pub(crate) fn may_lack_lines_after(&self, node: Node, line: u64) -> bool {
        let is_cut = self.logs.get(node).is_some_and(|log| log.is_unflushed || log.last_cut > Some(line));
        self.logs.gaps.is_after(node, line) || is_cut && self.flushing(node) != Some(Flushing::Declared)
    }

    /// Whether the run knows that a node buffers its lines.
    pub(crate) fn is_buffered(&self, node: Node) -> bool {
        self.flushing(node) == Some(Flushing::Buffered)
    }
}
