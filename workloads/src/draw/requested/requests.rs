//! Faults requested by name: each must be in the plan, and find its nodes alive and frames in flight.

use std::collections::BTreeSet;
use std::ops::Range;

use rand::seq::SliceRandom;

use crate::draw::faults::links::{SURE_DELAY_US, Sure};
use crate::draw::faults::random::is_blocking;
use crate::draw::{Draft, due_us, overlaps};
use crate::faults::{ACTION, FAULTS, FaultEntry, class_of, name_of};
use crate::plan::{self, Kind, LEADER, Link, When};

/// A pause of a node that is killed later needs this long to show, us.
const SEEN_US: u64 = 200_000;

/// A stage is such a part of the run: a sixth, or less where that is in the way of something.
const PARTS: [u64; 4] = [6, 12, 24, 48];
/// Others look for nodes that these leave alive and going, and for links that these do not block.
const BEFORE: &[&str] = &["kill", "pause", "stutter", "partition", "connection", "half-open", "flap"];
/// This many broadcasts at once are sure to overtake each other if every other frame is set aside.
const FLURRY: u64 = 16;
/// A call over HTTP has been open for this long when its connection is reset, us.
const OPEN_US: u64 = 30_000;
/// This many nodes are tried as sender.
const SENDERS: usize = 16;

/// A time, and a node that is alive and going then, with others of which one at least is alive.
struct Stage {
    begin: u64,
    lasts: u64,
    from: String,
    others: Vec<String>,
}

impl Draft<'_> {
    /// Whatever was asked for by name, and is not there yet with room to bite, is put in once.
    pub(in crate::draw) fn add_what_was_requested(&mut self) {
        let mut requested = self.plan.requested.clone();
        let order = |name: &str| match self.recovers() && FAULTS.iter().any(|fault| is_crash(fault, name)) {
            true => 0,
            false => 1 + BEFORE.iter().position(|first| *first == name).unwrap_or(BEFORE.len()),
        };
        requested.sort_by_key(|name| order(name));
        if self.wishes.interval_us.is_some() {
            requested.retain(|wanted| !self.make_first_sure(wanted));
        }
        if self.is_strict() {
            // One more would not keep to the interval.
            requested.retain(|wanted| !self.plan.faults.iter().any(|fault| is(wanted, &fault.fault)));
        }
        for wanted in requested {
            let is_there =
                self.plan.faults.iter().any(|fault| is(&wanted, &fault.fault) && self.is_sure_to_bite(fault));
            if wanted == "partition" {
                // Each such plan has a split that somebody has to notice, whatever other cuts there are. Where a person sets
                // the interval, that holds, if it leaves room for any.
                match self.wishes.interval_us.is_some() && is_there {
                    true => self.turn_partition_into_split(),
                    false => self.split(),
                }
                continue;
            }
            if wanted == "pause" && self.may_depose() {
                self.depose(Kind::Pause { node: LEADER.to_owned() });
                continue;
            }
            if is_there {
                continue;
            }
            match self.any_of(&self.meant_by(&wanted)).name {
                ACTION => {
                    // Before any other fault is in its way.
                    let kind = self.action(Some(&wanted), None);
                    self.add(When::AtUs(0), None, kind);
                }
                name => self.add_surely(name),
            }
        }
    }

    /// Whether a fault finds its nodes alive, and broadcasts that [`Draft::aim`] can turn to it.
    pub(in crate::draw) fn is_sure_to_bite(&self, fault: &plan::Fault) -> bool {
        let When::AtUs(begin) = fault.when else { return false };
        if begin > 0 && self.decides_once() && !fault.fault.links().is_empty() {
            // By then nobody may have anything to say.
            return false;
        }
        let end = begin.saturating_add(fault.for_us.unwrap_or(u64::MAX)).min(self.plan.length_us);
        match &fault.fault {
            Kind::LoseUnsynced { .. } | Kind::PowerFailure { .. } => begin == 0,
            kind if kind.needs_disk() => false,
            kind if kind.ends_lives() => {
                let is_up = |node: &String| !self.is_down_besides(node, begin..begin + 1, fault.id);
                let mut hit = self.plan.nodes.iter().filter(|node| kind.victim().is_none_or(|victim| victim == *node));
                begin < self.plan.length_us && hit.any(is_up)
            }
            Kind::Pause { node } | Kind::Stutter { node, .. } => {
                let seen = begin.saturating_add(SEEN_US);
                let known = self.plan.nodes.contains(node) && !self.is_down(node, begin..seen);
                // This node may be the leader.
                let known = known && !self.is_paused(LEADER, begin..begin + 1);
                known && begin < end && self.dies_us(node) > seen
            }
            Kind::Partition { cut: links, .. } | Kind::HalfOpen { links } => {
                links.iter().any(|link| self.is_going(link, begin..end)) && self.broadcasts_in(begin, end)
            }
            Kind::Delay { links, .. } | Kind::Jitter { links, .. } | Kind::Rate { links, .. } => {
                let free = |link: &Link| self.is_going(link, begin..end) && !self.is_cut(link, begin..end);
                links.iter().any(free) && self.broadcasts_in(begin, end)
            }
            // A connection of HTTP only lasts for one call.
            Kind::ResetConnections { .. } if self.setting.http => false,
            Kind::ResetConnections { links } => links.iter().any(|link| self.is_going(link, begin..begin + 1)),
            // All others leave it to chance.
            _ => false,
        }
    }

    /// Whether anything is to be broadcast in this time, by a node that is up.
    fn broadcasts_in(&self, begin: u64, end: u64) -> bool {
        self.plan.operations.iter().any(|operation| {
            let at_us = due_us(&operation.when);
            (begin..end).contains(&at_us) && !self.is_down(&operation.node, at_us..at_us + 1)
        })
    }

    /// A fault of this name that finds its nodes alive, and broadcasts for it to disturb.
    fn add_surely(&mut self, name: &str) {
        if self.reboots(name) {
            return self.reboot_surely(name);
        }
        if self.degrades(name) {
            let (node, begin, lasts) = self.stage_of_pause();
            if self.wishes.rate > 0 {
                self.broadcast(&node, When::AtUs(begin + lasts / 8));
            }
            let kind = self.degradation(name, node, lasts, true);
            let id = self.add_for(When::AtUs(begin), lasts, kind);
            return self.add_restart_for(id);
        }
        if name == "kill" {
            // Late, so that it spoils no story.
            return self.begin_kill(self.plan.length_us / 10 * 9);
        }
        if name == "pause" || name == "stutter" {
            let (node, begin, lasts) = self.stage_of_pause();
            let turn_us = (lasts / 8).max(1);
            let stutter = || Kind::Stutter { node: node.clone(), stopped_us: turn_us, running_us: turn_us };
            let kind = if name == "stutter" { stutter() } else { Kind::Pause { node } };
            self.add(When::AtUs(begin), Some(lasts), kind);
            return;
        }
        let Stage { begin, lasts, from, others } = self.stage(name);
        let links = others.iter().map(|other| (from.clone(), other.clone()));
        let mut links: Vec<Link> = links.filter(|link| self.carries(link)).collect();
        let mut overtaken_us = lasts.min(SURE_DELAY_US);
        if self.elects() {
            // The leader sends most, and repeatedly: we don't know which node leads, and a frame has to wait for the next.
            links.extend(others.iter().map(|other| (other.clone(), from.clone())));
            overtaken_us = lasts.min(self.patience_us() / 2);
        }
        let kind = self.disturbance(name, links, lasts, Some(Sure { overtaken_us }));
        if self.wishes.rate > 0 {
            // Enough that chance misses them all in one of 3,000 plans at most, if nothing else is under way.
            for step in 1..=5 {
                self.broadcast(&from, When::AtUs(begin + lasts * step / 8));
            }
            let together = if name == "reorder" { FLURRY } else { 0 };
            for nth in 0..together {
                self.broadcast(&from, When::AtUs(begin + lasts / 8 + nth * 100));
            }
        }
        let for_us = (!kind.is_instant()).then_some(lasts);
        if self.setting.http && kind.is_instant() {
            // A delay keeps the first call open until its connection is reset.
            let (links, open_us) = (kind.links().to_vec(), (lasts / 4).min(OPEN_US));
            let reversed = Vec::from_iter(links.iter().map(|(from, to)| (to.clone(), from.clone())));
            let both = BTreeSet::from_iter(links.into_iter().chain(reversed));
            let links = Vec::from_iter(both);
            self.add(
                When::AtUs(begin),
                Some((lasts / 2).max(1)),
                Kind::Delay { links: links.clone(), delay_us: 2 * OPEN_US },
            );
            // On machines the delay holds up the handshake too, and a connection belongs to the link of the end that opened it.
            for waited_us in [open_us, open_us + 3 * OPEN_US] {
                self.add(
                    When::AtUs(begin + lasts / 8 + waited_us),
                    None,
                    Kind::ResetConnections { links: links.clone() },
                );
            }
            return;
        }
        self.add(When::AtUs(begin), for_us, kind);
    }

    /// A node that lives, and a time in which nothing has it down or paused already.
    fn stage_of_pause(&mut self) -> (String, u64, u64) {
        let (length, first) = (self.plan.length_us, self.survivor());
        let others = self.plan.nodes.iter().filter(|node| **node != first && self.dies_us(node) == u64::MAX);
        let nodes: Vec<&String> = std::iter::once(&first).chain(others).take(SENDERS).collect();
        let is_free = |(node, begin, lasts): &(&String, u64, u64)| {
            let time = *begin..begin + lasts;
            // This node may be the leader.
            !self.is_down(node, time.clone()) && !self.is_paused(node, time.clone()) && !self.is_paused(LEADER, time)
        };
        // Late if possible, so that it spoils no story.
        let begins = [10, 12, 8, 6, 4, 2, 0, 13, 11, 9, 7, 5, 3, 1, 14, 15].map(|part| length / 16 * part);
        let times = [4, 8, 16, 32, 64].into_iter().flat_map(|part| begins.map(|begin| (begin, (length / part).max(1))));
        let mut places = times.flat_map(|(begin, lasts)| nodes.iter().map(move |node| (*node, begin, lasts)));
        if let Some((node, begin, lasts)) = places.find(is_free) {
            return (node.clone(), begin, lasts);
        }
        let lasts = (length / 4).max(1);
        (first, self.make_room(length, lasts), lasts)
    }

    /// A time and a sender without other faults in the way: no fault can hit a frame that a partition drops.
    fn stage(&mut self, name: &str) -> Stage {
        let survivors = self.plan.nodes.iter().filter(|node| self.dies_us(node) == u64::MAX).count();
        let first_death = self.victims.iter().map(|(_, since)| *since).min();
        // Where only one node survives, everything has to happen before the first death.
        let horizon = first_death.filter(|_| survivors < 2).unwrap_or(self.plan.length_us);
        if self.decides_once() {
            // Later nobody has anything to say.
            let (from, lasts) = (self.alive_at(0), (horizon / 4).max(1));
            let others = self.plan.nodes.iter().filter(|other| **other != from).cloned().collect();
            return Stage { begin: 0, lasts, from, others };
        }
        // Until somebody leads there may be nothing on the way that could be disturbed.
        let least = if self.elects() { (2 * self.patience_us()).min(horizon / 3) } else { 0 };
        let parts = [3].into_iter().filter(|_| least > horizon / PARTS[0]).chain(PARTS);
        let found =
            parts.filter(|parts| horizon / parts >= least).find_map(|parts| self.free_place(horizon, parts, name));
        let (begin, lasts, from) = found.unwrap_or_else(|| {
            let lasts = (horizon / PARTS[0]).max(least).max(1);
            (self.make_room(horizon, lasts), lasts, self.survivor())
        });
        let others = self.plan.nodes.iter().filter(|other| **other != from).cloned().collect();
        Stage { begin, lasts, from, others }
    }

    /// A time of a part of the run, and a sender with a link that is free then.
    fn free_place(&mut self, horizon: u64, parts: u64, name: &str) -> Option<(u64, u64, String)> {
        let lasts = (horizon / parts).max(1);
        let mut senders = self.plan.nodes.clone();
        senders.shuffle(&mut self.chance);
        senders.truncate(SENDERS);
        // Each begins half a stage after the one before.
        let begins = (0..2 * parts - 1).map(|at| horizon * at / (2 * parts));
        let mut places: Vec<(u64, &String)> =
            begins.flat_map(|begin| senders.iter().map(move |from| (begin, from))).collect();
        places.shuffle(&mut self.chance);
        let fits = |(begin, from): &(u64, &String)| {
            let time = *begin..begin + lasts;
            // A connection that is reset need not carry anything.
            let free = |link| name == "reset-connections" || !self.is_cut(link, time.clone());
            self.links_from(from).iter().any(|link| self.is_going(link, time.clone()) && free(link))
        };
        let (begin, from) = places.into_iter().find(fits)?;
        Some((begin, lasts, from.clone()))
    }

    fn links_from(&self, from: &str) -> Vec<Link> {
        let others = self.plan.nodes.iter().filter(|other| *other != from);
        others.map(|other| (from.to_owned(), other.clone())).filter(|link| self.carries(link)).collect()
    }

    /// Whether both ends of a link are alive all this time, and its sender is not paused.
    fn is_going(&self, (from, to): &Link, time: Range<u64>) -> bool {
        let carries = self.centre().is_none_or(|centre| centre == from || centre == to);
        let is_up = |node: &str| self.dies_us(node) >= time.end && !self.is_down(node, time.clone());
        carries && is_up(from) && is_up(to) && !self.is_paused(from, time.clone())
    }

    /// Whether a fault that blocks this link falls into this time.
    fn is_cut(&self, link: &Link, time: Range<u64>) -> bool {
        self.plan.faults.iter().any(|fault| {
            let anywhere = matches!(fault.fault, Kind::Partition { around_leader: Some(_), .. });
            let blocks = is_blocking(&fault.fault) && overlaps(fault, &time);
            blocks && (anywhere || fault.fault.links().contains(link))
        })
    }
}

/// Whether a name or a class means a fault that ends lives: others look for nodes that are up.
fn is_crash(fault: &FaultEntry, name: &str) -> bool {
    fault.ends_lives() && (fault.name == name || fault.class == name)
}

/// Whether a fault is what a name or a class means.
pub(in crate::draw) fn is(wanted: &str, kind: &Kind) -> bool {
    wanted == name_of(kind)
        || wanted == class_of(kind) && !kind.is_added()
        || matches!(kind, Kind::Action { name, .. } if name == wanted)
}
