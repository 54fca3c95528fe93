//! Decides whether a fault of the plan is certain to hit, and which faults have to stay for the user's requests.
//!
//! The planner asks this before it adds a requested fault, and before it removes others to make room. All times are in
//! us.

use std::collections::BTreeSet;
use std::ops::Range;

use crate::draw::timeline::{Timeline, is_blocking};
use crate::draw::{due_us, overlaps};
use crate::faults::{Call, name_of};
use crate::plan::{Anchor, Fault, Kind, LEADER, Link, Seen, When};

/// A pause of a node that is killed later needs this long to show, us.
const PAUSE_VISIBLE_US: u64 = 200_000;

impl Timeline<'_> {
    /// Whether a fault is certain to find its nodes alive. A link fault also needs requests that can be steered to it.
    pub(crate) fn is_certain_to_hit(&self, fault: &Fault) -> bool {
        let When::AtUs(begin_us) = fault.when else { return false };
        if begin_us > 0 && self.setting.decides_one_value() && !fault.fault.links().is_empty() {
            // Nodes that agree on a single value may have fallen silent by then.
            return false;
        }

        let end_us = begin_us.saturating_add(fault.for_us.unwrap_or(u64::MAX)).min(self.plan.length_us);
        match &fault.fault {
            // These need a write to lose, and a node that stores little may write only at the beginning.
            Kind::LoseUnsynced { .. } | Kind::PowerFailure { .. } => begin_us == 0,
            // Other faults on a served disk depend on I/O that the plan does not show.
            kind if kind.needs_disk() => false,
            kind if kind.is_crash() => {
                let is_up = |node: &String| !self.is_down_besides(node, begin_us..begin_us + 1, fault.id);
                let mut nodes_hit =
                    self.plan.nodes.iter().filter(|node| kind.victim().is_none_or(|victim| victim == *node));
                begin_us < self.plan.length_us && nodes_hit.any(is_up)
            }
            kind if let Some(node) = kind.paused_node() => {
                let visible_until = begin_us.saturating_add(PAUSE_VISIBLE_US);
                // The pause must name a node, rather than whoever leads, and find it up.
                let finds_node =
                    self.plan.nodes.iter().any(|name| name == node) && !self.is_down(node, begin_us..visible_until);
                // A pause of the leader may have stopped this node already.
                let finds_node = finds_node && !self.is_paused(LEADER, begin_us..begin_us + 1);
                finds_node && begin_us < end_us && self.victims.death_us(node) > visible_until
            }
            Kind::Partition { cut: links, .. }
            | Kind::HalfOpen { links }
            | Kind::SilentDrop { links }
            | Kind::Call(Call { links, .. }) => {
                links.iter().any(|link| self.is_link_active(link, begin_us..end_us))
                    && self.has_requests_in(begin_us, end_us)
            }
            Kind::Delay { links, .. } | Kind::Jitter { links, .. } | Kind::Rate { links, .. } => {
                let is_open =
                    |link: &Link| self.is_link_active(link, begin_us..end_us) && !self.is_cut(link, begin_us..end_us);
                links.iter().any(is_open) && self.has_requests_in(begin_us, end_us)
            }
            // An HTTP connection lasts for only one call, so a reset may find none.
            Kind::ResetConnections { .. } if self.setting.http => false,
            Kind::ResetConnections { links } => {
                links.iter().any(|link| self.is_link_active(link, begin_us..begin_us + 1))
            }
            // Whether any other fault hits depends on chance.
            _ => false,
        }
    }

    /// Whether a request is due in this time at a node that is up.
    fn has_requests_in(&self, begin_us: u64, end_us: u64) -> bool {
        self.plan.operations.iter().any(|operation| {
            let at_us = due_us(&operation.when);
            (begin_us..end_us).contains(&at_us) && !self.is_down(&operation.node, at_us..at_us + 1)
        })
    }

    /// Whether a sender has a link on which the fault `name` can act during `time`.
    pub(crate) fn has_free_link(&self, from: &str, time: Range<u64>, name: &str) -> bool {
        // A connection that is reset need not carry anything.
        let may_be_cut = name == "reset-connections";
        self.links_from(from)
            .iter()
            .any(|link| self.is_link_active(link, time.clone()) && (may_be_cut || !self.is_cut(link, time.clone())))
    }

    /// Whether `fault` keeps a node down or paused during `time`, or cuts a link. Kills for good don't count, since
    /// they can't be undone.
    pub(crate) fn disturbs(&self, fault: &Fault, time: Range<u64>) -> bool {
        match &fault.fault {
            kind if kind.is_crash() => {
                let mut nodes_hit =
                    self.plan.nodes.iter().filter(|node| kind.victim().is_none_or(|victim| victim == *node));
                self.setting.nodes_restart() && nodes_hit.any(|node| self.keeps_down(fault, node, time.clone()))
            }
            kind if kind.paused_node().is_some() => overlaps(fault, &time),
            kind => is_blocking(kind) && overlaps(fault, &time),
        }
    }

    /// The ids of the faults that have to stay: for each requested name the last one that is certain to hit, and those
    /// that a request waits for.
    pub(crate) fn required_faults(&self) -> BTreeSet<u32> {
        let best_match = |name: &String| {
            let matching = || self.plan.faults.iter().rev().filter(|fault| matches_request(name, &fault.fault));
            matching().find(|fault| self.is_certain_to_hit(fault)).or_else(|| matching().next())
        };
        let waited_for = self.plan.faults.iter().filter(|fault| self.is_awaited(fault));
        self.plan.requested.iter().filter_map(best_match).chain(waited_for).map(|fault| fault.id).collect()
    }

    /// Whether a request waits for the end of this fault.
    pub(crate) fn is_awaited(&self, fault: &Fault) -> bool {
        let waits =
            |when: &When| matches!(when, When::After(Anchor { seen: Seen::Fault { id }, .. }) if *id == fault.id);
        self.plan.operations.iter().any(|operation| waits(&operation.when))
    }
}

/// Whether `wanted` names this fault, its class or its action. A class excludes the faults that are newer than it, so
/// that old seeds keep their plans.
pub(in crate::draw) fn matches_request(wanted: &str, kind: &Kind) -> bool {
    wanted == name_of(kind) || kind.is_in_class(wanted) || matches!(kind, Kind::Action { name, .. } if name == wanted)
}
