//! Makes sure that each fault that the user *requested* by name is in the plan, and has an effect there.
//!
//! A run is inconclusive if a requested fault hits nothing. So unless the random part of the plan has one that is sure
//! to hit, it is added at a time when its nodes are up and its links are free, with client requests (*broadcasts*) that
//! cause *frames* (messages between nodes). Where possible it comes late, so that it spoils no *story* (scripted
//! sequence of faults). All times are in us.
//!
//! The entry point is `add_requested_faults`. `self.add(when, length, kind)` appends a fault to the plan. `death_us` is
//! when a node is killed for good, and `is_down` also covers crashes with a restart. `ends_lives` marks a crash,
//! `elects` a system with elections, and `patience_us` is its failure time-out.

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

/// A link fault lasts the run's length divided by one of these: the first for which there is a free time.
const PARTS: [u64; 4] = [6, 12, 24, 48];
/// These faults are placed first, because the others need nodes that they leave running and links that they leave open.
const BEFORE: &[&str] = &["kill", "pause", "stutter", "partition", "connection", "half-open", "flap"];
/// This many broadcasts at once are sure to overtake each other if every other frame is set aside.
const FLURRY: u64 = 16;
/// A call over HTTP has been open for this long when its connection is reset, us.
const OPEN_US: u64 = 30_000;
/// The most nodes that are tried as the target of a fault, or as the sender on its links.
const SENDERS: usize = 16;

/// A time for a fault, and a node that is running then.
struct Placement {
    node: String,
    begin: u64,
    lasts: u64,
}

// A `Draft` is a plan (a run's schedule of requests and faults) under construction. Its `setting` describes the system,
// and its `options` are the user's, such as the `rate` of requests per second.
impl Draft<'_> {
    /// Adds each requested fault that the plan lacks, or has only where it may miss.
    pub(in crate::draw) fn add_requested_faults(&mut self) {
        let mut requested = self.plan.requested.clone();
        requested.sort_by_key(|name| self.placement_order(name));

        // An extra fault would break the user's interval between faults. So an existing disk or clock fault is made
        // sure to hit instead, and in the strict plans of `temblor test`, any existing fault has to do.
        if self.options.interval_us.is_some() {
            requested.retain(|wanted| !self.ensure_effect_of_first(wanted));
        }
        if self.is_strict() {
            requested.retain(|wanted| !self.plan.faults.iter().any(|fault| is(wanted, &fault.fault)));
        }

        for wanted in requested {
            self.add_requested(&wanted);
        }
    }

    /// Sorts crashes first if the system's nodes restart (`recovers`), then the faults in [`BEFORE`], then the rest.
    fn placement_order(&self, name: &str) -> usize {
        if self.recovers() && FAULTS.iter().any(|fault| is_crash(fault, name)) {
            return 0;
        }
        1 + BEFORE.iter().position(|first| *first == name).unwrap_or(BEFORE.len())
    }

    fn add_requested(&mut self, wanted: &str) {
        let is_there = self.plan.faults.iter().any(|fault| is(wanted, &fault.fault) && self.is_sure_to_hit(fault));
        match wanted {
            // Whatever other partitions there are, the plan gets a split: one that is too long to go unnoticed. To keep
            // to an interval, the split replaces an existing partition.
            "partition" if self.options.interval_us.is_some() && is_there => self.turn_partition_into_split(),
            "partition" => self.split(),
            // Where the leader is known, it is paused until the others have replaced it.
            "pause" if self.may_depose() => self.depose(Kind::Pause { node: LEADER.to_owned() }),
            _ if is_there => {}
            // `wanted` may name a class of faults, of which one is picked at random.
            _ => match self.any_of(&self.faults_named(wanted)).name {
                ACTION => {
                    // An operator's command runs before any other fault can be in its way. `None` prefers no node.
                    let kind = self.action(Some(wanted), None);
                    self.add(When::AtUs(0), None, kind);
                }
                name => self.add_surely(name),
            },
        }
    }

    /// Whether a fault is sure to find its nodes alive and, on links, requests that [`Draft::aim`] can steer there.
    pub(in crate::draw) fn is_sure_to_hit(&self, fault: &plan::Fault) -> bool {
        let When::AtUs(begin) = fault.when else { return false };
        if begin > 0 && self.decides_once() && !fault.fault.links().is_empty() {
            // Nodes that agree on a single value may have fallen silent by then.
            return false;
        }

        let end = begin.saturating_add(fault.for_us.unwrap_or(u64::MAX)).min(self.plan.length_us);
        match &fault.fault {
            // These need a write to lose, and a node that stores little may write only at the beginning.
            Kind::LoseUnsynced { .. } | Kind::PowerFailure { .. } => begin == 0,
            // Other faults on temblor's own disk depend on I/O that the plan does not show.
            kind if kind.needs_disk() => false,
            kind if kind.ends_lives() => {
                let is_up = |node: &String| !self.is_down_besides(node, begin..begin + 1, fault.id);
                let mut hit = self.plan.nodes.iter().filter(|node| kind.victim().is_none_or(|victim| victim == *node));
                begin < self.plan.length_us && hit.any(is_up)
            }
            Kind::Pause { node } | Kind::Stutter { node, .. } => {
                let seen = begin.saturating_add(SEEN_US);
                // The pause must name a node, rather than whoever leads, and find it up.
                let known = self.plan.nodes.contains(node) && !self.is_down(node, begin..seen);
                // A pause of the leader may have stopped this node already.
                let known = known && !self.is_paused(LEADER, begin..begin + 1);
                known && begin < end && self.death_us(node) > seen
            }
            Kind::Partition { cut: links, .. } | Kind::HalfOpen { links } => {
                links.iter().any(|link| self.is_link_active(link, begin..end)) && self.broadcasts_in(begin, end)
            }
            Kind::Delay { links, .. } | Kind::Jitter { links, .. } | Kind::Rate { links, .. } => {
                let free = |link: &Link| self.is_link_active(link, begin..end) && !self.is_cut(link, begin..end);
                links.iter().any(free) && self.broadcasts_in(begin, end)
            }
            // A connection of HTTP only lasts for one call.
            Kind::ResetConnections { .. } if self.setting.http => false,
            Kind::ResetConnections { links } => links.iter().any(|link| self.is_link_active(link, begin..begin + 1)),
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

    /// Adds a fault of this name that finds its nodes alive, and requests for it to disturb.
    fn add_surely(&mut self, name: &str) {
        match name {
            // A crash with a restart.
            _ if self.reboots(name) => self.reboot_surely(name),
            // A lasting fault of a disk or a clock.
            _ if self.degrades(name) => self.add_sure_degradation(name),
            "kill" => self.begin_kill(self.plan.length_us / 10 * 9),
            "pause" | "stutter" => self.add_sure_pause(name),
            _ => self.add_sure_link_fault(name),
        }
    }

    /// Adds a lasting fault of a disk or a clock, and a restart if the fault shows only then.
    fn add_sure_degradation(&mut self, name: &str) {
        let Placement { node, begin, lasts } = self.place_node_fault();
        if self.options.rate > 0 {
            self.broadcast(&node, When::AtUs(begin + lasts / 8));
        }

        // `true` asks for parameters that are sure to have an effect.
        let kind = self.degradation(name, node, lasts, true);
        let id = self.add_for(When::AtUs(begin), lasts, kind);
        self.add_restart_for(id);
    }

    fn add_sure_pause(&mut self, name: &str) {
        let Placement { node, begin, lasts } = self.place_node_fault();
        let turn_us = (lasts / 8).max(1);
        let kind = if name == "stutter" {
            Kind::Stutter { node, stopped_us: turn_us, running_us: turn_us }
        } else {
            Kind::Pause { node }
        };
        self.add(When::AtUs(begin), Some(lasts), kind);
    }

    /// Adds a fault on the links of one sender, and requests that make it send.
    fn add_sure_link_fault(&mut self, name: &str) {
        let Placement { node: from, begin, lasts } = self.place_link_fault(name);
        let mut links = self.links_from(&from);
        let mut overtaken_us = lasts.min(SURE_DELAY_US);
        if self.elects() {
            // The leader sends most, but is unknown, so the incoming links are hit too. A reordered frame has to wait
            // for the leader's next one.
            let others = self.plan.nodes.iter().filter(|other| **other != from);
            links.extend(others.map(|other| (other.clone(), from.clone())));
            overtaken_us = lasts.min(self.patience_us() / 2);
        }
        // `Sure` replaces the fault's random parameters with fixed ones.
        let kind = self.disturbance(name, links, lasts, Some(Sure { overtaken_us }));

        if self.options.rate > 0 {
            // With five requests, a random fault misses them all in at most one of 3,000 plans, even without other
            // load.
            for step in 1..=5 {
                self.broadcast(&from, When::AtUs(begin + lasts * step / 8));
            }
            if name == "reorder" {
                for nth in 0..FLURRY {
                    self.broadcast(&from, When::AtUs(begin + lasts / 8 + nth * 100));
                }
            }
        }

        if !kind.is_instant() {
            self.add(When::AtUs(begin), Some(lasts), kind);
        } else if self.setting.http {
            self.add_http_resets(kind.links(), begin, lasts);
        } else {
            self.add(When::AtUs(begin), None, kind);
        }
    }

    /// Resets HTTP connections, which last for only one call. A delay keeps the first call open until the reset.
    fn add_http_resets(&mut self, links: &[Link], begin: u64, lasts: u64) {
        // Both directions are hit, because a connection belongs to the link of the end that opened it.
        let reversed = links.iter().map(|(from, to)| (to.clone(), from.clone()));
        let links = Vec::from_iter(BTreeSet::from_iter(links.iter().cloned().chain(reversed)));
        let delay = Kind::Delay { links: links.clone(), delay_us: 2 * OPEN_US };
        self.add(When::AtUs(begin), Some((lasts / 2).max(1)), delay);

        // A second reset follows, because a delay of packets holds up the handshake too.
        let open_us = (lasts / 4).min(OPEN_US);
        for waited_us in [open_us, open_us + 3 * OPEN_US] {
            self.add(When::AtUs(begin + lasts / 8 + waited_us), None, Kind::ResetConnections { links: links.clone() });
        }
    }

    /// A node that lives, and a time in which nothing has it down or paused already.
    fn place_node_fault(&mut self) -> Placement {
        let length = self.plan.length_us;
        let first = self.survivor();
        let others = self.plan.nodes.iter().filter(|node| **node != first && self.survives(node));
        let nodes: Vec<&String> = std::iter::once(&first).chain(others).take(SENDERS).collect();

        // Prefer a long fault, and then a late one. The starts are in sixteenths of the run.
        let begins = [10, 12, 8, 6, 4, 2, 0, 13, 11, 9, 7, 5, 3, 1, 14, 15].map(|part| length / 16 * part);
        for lasts in [4, 8, 16, 32, 64].map(|part| (length / part).max(1)) {
            for begin in begins {
                if let Some(&node) = nodes.iter().find(|node| self.is_running(node, begin..begin + lasts)) {
                    return Placement { node: node.clone(), begin, lasts };
                }
            }
        }

        // No time is free, so `make_room` removes other faults, and returns when the freed time begins.
        let lasts = (length / 4).max(1);
        Placement { node: first, begin: self.make_room(length, lasts), lasts }
    }

    /// Whether a node is neither down nor paused during `time`. A pause of the leader counts, since any node may lead.
    fn is_running(&self, node: &str, time: Range<u64>) -> bool {
        !self.is_down(node, time.clone()) && !self.is_paused(node, time.clone()) && !self.is_paused(LEADER, time)
    }

    /// A time and a sender without other faults in the way: no fault can hit a frame that a partition drops.
    fn place_link_fault(&mut self, name: &str) -> Placement {
        let survivors = self.plan.nodes.iter().filter(|node| self.survives(node)).count();
        // `victims` has each crashed node with the time at which it is killed for good; `u64::MAX` if it restarts.
        let first_death = self.victims.iter().map(|(_, since)| *since).min();
        // Where only one node survives, everything has to happen before the first death.
        let horizon = first_death.filter(|_| survivors < 2).unwrap_or(self.plan.length_us);
        if self.decides_once() {
            // Once the single value is decided, the nodes fall silent.
            return Placement { node: self.alive_at(0), begin: 0, lasts: (horizon / 4).max(1) };
        }

        // The fault must outlast an election: until somebody leads, there may be no frames to disturb.
        let least = if self.elects() { (2 * self.patience_us()).min(horizon / 3) } else { 0 };
        let divisors: &[u64] = if least > horizon / PARTS[0] { &[3] } else { &PARTS };
        for &parts in divisors.iter().filter(|parts| horizon / **parts >= least) {
            if let Some(placement) = self.free_place(horizon, parts, name) {
                return placement;
            }
        }

        // No time is free, so other faults are removed.
        let lasts = (horizon / PARTS[0]).max(least).max(1);
        let begin = self.make_room(horizon, lasts);
        Placement { node: self.survivor(), begin, lasts }
    }

    /// A random time of length `horizon / parts`, and a sender with a link that is free then.
    fn free_place(&mut self, horizon: u64, parts: u64, name: &str) -> Option<Placement> {
        let lasts = (horizon / parts).max(1);
        let mut senders = self.plan.nodes.clone();
        senders.shuffle(&mut self.chance);
        senders.truncate(SENDERS);

        // The candidate times overlap by half.
        let begins = (0..2 * parts - 1).map(|at| horizon * at / (2 * parts));
        let mut places: Vec<(u64, &String)> =
            begins.flat_map(|begin| senders.iter().map(move |from| (begin, from))).collect();
        places.shuffle(&mut self.chance);

        let (begin, from) =
            places.into_iter().find(|(begin, from)| self.has_free_link(from, *begin..begin + lasts, name))?;
        Some(Placement { node: from.clone(), begin, lasts })
    }

    /// Whether a sender has a link on which the fault `name` can act during `time`.
    fn has_free_link(&self, from: &str, time: Range<u64>, name: &str) -> bool {
        // A connection that is reset need not carry anything.
        let may_be_cut = name == "reset-connections";
        self.links_from(from)
            .iter()
            .any(|link| self.is_link_active(link, time.clone()) && (may_be_cut || !self.is_cut(link, time.clone())))
    }

    /// The links from a node that ever carry frames.
    fn links_from(&self, from: &str) -> Vec<Link> {
        let others = self.plan.nodes.iter().filter(|other| *other != from);
        others.map(|other| (from.to_owned(), other.clone())).filter(|link| self.carries(link)).collect()
    }

    /// Whether both ends of a link are alive all this time, and its sender is not paused.
    fn is_link_active(&self, (from, to): &Link, time: Range<u64>) -> bool {
        // If the nodes talk only to a centre, such as a server, all other links are idle.
        let carries = self.centre().is_none_or(|centre| centre == from || centre == to);
        let is_up = |node: &str| self.death_us(node) >= time.end && !self.is_down(node, time.clone());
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

/// Whether `fault` is a crash, and has this name or class.
fn is_crash(fault: &FaultEntry, name: &str) -> bool {
    fault.ends_lives() && (fault.name == name || fault.class == name)
}

/// Whether `wanted` names this fault, its class or its command. A class excludes the faults that later versions of
/// temblor added (`is_added`), so that old seeds keep their plans.
pub(in crate::draw) fn is(wanted: &str, kind: &Kind) -> bool {
    wanted == name_of(kind)
        || wanted == class_of(kind) && !kind.is_added()
        || matches!(kind, Kind::Action { name, .. } if name == wanted)
}
