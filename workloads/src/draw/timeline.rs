//! Answers what the faults of a plan so far mean at a given time: which nodes are down or paused, and which links are
//! cut. A fault that waits for an event counts from its earliest time, if it has one. All times are in us.

use std::ops::Range;

use super::victims::Victims;
use super::{due_us, overlaps};
use crate::faults::traits::{ISOLATES, ON_LINKS};
use crate::plan::{Ask, Fault, Kind, LEADER, Link, Plan};
use crate::setting::Setting;

/// The approximate start-up time of temblor's own nodes, us.
const START_US: u64 = 100_000;

/// A read-only view of a plan under construction.
pub(super) struct Timeline<'a> {
    pub setting: &'a Setting,
    pub plan: &'a Plan,
    pub victims: &'a Victims,
}

/// The time for which a fault keeps a node down.
struct Outage {
    /// The time from the beginning of the fault.
    after_us: u64,
    lasts_us: u64,
}

impl Timeline<'_> {
    /// Whether a crash keeps `node` down at some moment of `time`, as far as the plan's times show.
    pub(super) fn is_down(&self, node: &str, time: Range<u64>) -> bool {
        self.is_down_besides(node, time, 0)
    }

    /// Whether a crash other than the fault `id` has a node down at some moment of `time`. No fault has the id 0.
    pub(crate) fn is_down_besides(&self, node: &str, time: Range<u64>, id: u32) -> bool {
        let mut others = self.plan.faults.iter().filter(|fault| fault.id != id && crashes_node(&fault.fault, node));
        others.any(|fault| self.keeps_down(fault, node, time.clone()))
    }

    /// Whether `fault`, a crash that hits `node`, keeps it down at some moment of `time`.
    pub(super) fn keeps_down(&self, fault: &Fault, node: &str, time: Range<u64>) -> bool {
        let outage = match fault.for_us {
            Some(for_us) => Outage { after_us: 0, lasts_us: for_us.saturating_add(self.start_us()) },
            None => self.outage(&fault.fault, node),
        };
        let begin_us = due_us(&fault.when).saturating_add(outage.after_us);
        begin_us < time.end && time.start < begin_us.saturating_add(outage.lasts_us)
    }

    /// The outage of `node` in a crash without a length. It is endless unless the fault restarts the node by itself.
    fn outage(&self, kind: &Kind, node: &str) -> Outage {
        let lasts_us = match kind {
            Kind::RollingRestart { down_us, up_us } => {
                let position = self.plan.nodes.iter().position(|other| other == node).unwrap_or(0);
                return Outage { after_us: position as u64 * (down_us + up_us), lasts_us: down_us + self.start_us() };
            }
            Kind::Restart { .. } => self.start_us(),
            Kind::CrashLoop { kills, down_us, up_us, .. } => u64::from(*kills) * (down_us + up_us) + self.start_us(),
            Kind::CrashDuringRecovery { down_us, up_us, .. } => 2 * down_us + up_us + self.start_us(),
            _ => u64::MAX,
        };
        Outage { after_us: 0, lasts_us }
    }

    /// How long a node takes to start, us. A real system also has to find its peers.
    fn start_us(&self) -> u64 {
        self.setting.patience_us.map_or(START_US, |patience_us| START_US.max(patience_us))
    }

    /// Whether `node` is paused at some moment of `time`.
    pub(crate) fn is_paused(&self, node: &str, time: Range<u64>) -> bool {
        self.plan.faults.iter().any(|fault| fault.fault.paused_node() == Some(node) && overlaps(fault, &time))
    }

    /// Whether a node is neither down nor paused during `time`. A pause of the leader counts, since any node may lead.
    pub(super) fn is_running(&self, node: &str, time: Range<u64>) -> bool {
        !self.is_down(node, time.clone()) && !self.is_paused(node, time.clone()) && !self.is_paused(LEADER, time)
    }

    /// The only node that the others talk to, if there is one: a server, or a fixed leader.
    pub(crate) fn central_node(&self) -> Option<&String> {
        let has_centre =
            self.setting.main_request == Ask::Charge || self.setting.leader && !self.setting.nodes_restart();
        if has_centre { self.plan.nodes.first() } else { None }
    }

    /// Whether a link ever carries frames.
    pub(crate) fn carries_frames(&self, (from, to): &Link) -> bool {
        self.central_node().is_none_or(|centre| centre == from || centre == to)
    }

    /// The links from a node that ever carry frames.
    pub(crate) fn links_from(&self, from: &str) -> Vec<Link> {
        let others = self.plan.nodes.iter().filter(|other| *other != from);
        others.map(|other| (from.to_owned(), other.clone())).filter(|link| self.carries_frames(link)).collect()
    }

    /// Whether both ends of a link are alive all this time, and its sender is not paused.
    pub(crate) fn is_link_active(&self, link: &Link, time: Range<u64>) -> bool {
        let (from, to) = link;
        let is_up = |node: &str| self.victims.death_us(node) >= time.end && !self.is_down(node, time.clone());
        self.carries_frames(link) && is_up(from) && is_up(to) && !self.is_paused(from, time.clone())
    }

    /// Whether a fault that blocks this link falls into this time.
    pub(super) fn is_cut(&self, link: &Link, time: Range<u64>) -> bool {
        self.plan.faults.iter().any(|fault| {
            // The links of a partition around the leader are not known in advance.
            let may_cut_any_link = matches!(fault.fault, Kind::Partition { around_leader: Some(_), .. });
            let blocks = is_blocking(&fault.fault) && overlaps(fault, &time);
            blocks && (may_cut_any_link || fault.fault.links().contains(link))
        })
    }

    /// Whether two nodes are up throughout `time`, with messages for a partition to block.
    pub(crate) fn has_traffic(&self, time: Range<u64>) -> bool {
        let up = self.plan.nodes.iter().filter(|node| !self.is_down(node, time.clone()));
        up.take(2).count() == 2 && !self.is_silent(time)
    }

    /// Whether half-open connections swallow the traffic of all directed links at some moment of `time`.
    fn is_silent(&self, time: Range<u64>) -> bool {
        let link_count = self.plan.nodes.len() * (self.plan.nodes.len() - 1);
        let hits_all_links = |kind: &Kind| matches!(kind, Kind::HalfOpen { links } if links.len() == link_count);
        self.plan.faults.iter().any(|fault| hits_all_links(&fault.fault) && overlaps(fault, &time))
    }

    /// The time until which two nodes that communicate are alive. If all talk only to a central node, that must be one
    /// of them.
    pub(crate) fn communication_end_us(&self) -> u64 {
        let mut deaths: Vec<u64> = self.plan.nodes.iter().map(|node| self.victims.death_us(node)).collect();
        deaths.sort_unstable();
        let second_to_last = deaths.len().checked_sub(2).map_or(0, |at| deaths[at]);
        let centre = self.central_node().map_or(u64::MAX, |centre| self.victims.death_us(centre));
        second_to_last.min(centre).min(self.plan.length_us).max(1)
    }
}

/// Whether a fault lets nothing pass on its links, at least at times.
pub(super) fn is_blocking(kind: &Kind) -> bool {
    kind.has(ON_LINKS) && kind.has(ISOLATES) || matches!(kind, Kind::Flap { .. })
}

/// Whether a fault crashes this node. A crash that names no nodes hits all.
fn crashes_node(kind: &Kind, node: &str) -> bool {
    let victims = kind.victims();
    kind.is_crash() && (victims.is_empty() || victims.contains(&node))
}
