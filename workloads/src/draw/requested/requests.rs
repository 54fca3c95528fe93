//! Makes sure that each fault that the user requested by name is in the plan, and has an effect there.
//!
//! A run is untested if a requested fault hits nothing. So unless the random part of the plan has one that is
//! certain to hit, it is added at a time when its nodes are up and its links are free, with client requests that cause
//! frames. Where possible it comes late, so that it spoils no template. All times are in us.
//!
//! The entry point is `add_requested_faults`.

use std::collections::BTreeSet;

use rand::seq::SliceRandom;

use crate::draw::PlanBuilder;
use crate::draw::faults::links::{FIXED_DELAY_US, Strength};
use crate::draw::requested::hits::matches_request;
use crate::faults::{ACTION, FAULTS, FaultEntry};
use crate::plan::{Kind, LEADER, Link, When};

/// A link fault lasts the run's length divided by one of these: the first for which there is a free time.
const LENGTH_DIVISORS: [u64; 4] = [6, 12, 24, 48];
/// These faults are placed first, because the others need nodes that they leave running and links that they leave open.
const PLACED_FIRST: &[&str] = &["kill", "pause", "stutter", "partition", "connection", "half-open", "flap"];
/// This many requests at once are certain to overtake each other if every other frame is delayed.
const REORDER_BURST: u64 = 16;
/// A call over HTTP has been open for this long when its connection is reset, us.
const OPEN_US: u64 = 30_000;
/// The most nodes that are tried as the target of a fault, or as the sender on its links.
const NODES_TRIED: usize = 16;

/// A time for a fault, and a node that is running then.
struct Placement {
    node: String,
    begin_us: u64,
    lasts_us: u64,
}

impl PlanBuilder<'_> {
    /// Adds each requested fault that the plan lacks, or has only where it may miss.
    pub(in crate::draw) fn add_requested_faults(&mut self) {
        let mut requested = self.plan.requested.clone();
        requested.sort_by_key(|name| self.placement_order(name));

        // An extra fault would break the user's interval between faults. So an existing disk or clock fault is made
        // certain to hit instead. In the strict plans of `temblor test`, any existing fault has to do.
        if self.options.interval_us.is_some() {
            requested.retain(|wanted| !self.ensure_effect_of_first(wanted));
        }
        if self.is_strict_maelstrom() {
            requested.retain(|wanted| !self.plan.faults.iter().any(|fault| matches_request(wanted, &fault.fault)));
        }

        for wanted in requested {
            self.add_requested(&wanted);
        }
    }

    /// Sorts crashes first if the system's nodes restart, then the faults in [`PLACED_FIRST`], then the rest.
    fn placement_order(&self, name: &str) -> usize {
        if self.setting.nodes_restart() && FAULTS.iter().any(|fault| is_crash_named(fault, name)) {
            return 0;
        }
        1 + PLACED_FIRST.iter().position(|first| *first == name).unwrap_or(PLACED_FIRST.len())
    }

    fn add_requested(&mut self, wanted: &str) {
        let already_hits = self
            .plan
            .faults
            .iter()
            .any(|fault| matches_request(wanted, &fault.fault) && self.timeline().is_certain_to_hit(fault));
        match wanted {
            // Whatever other partitions there are, the plan gets a split: one that is too long to go unnoticed. To keep
            // to an interval, the split replaces an existing partition.
            "partition" if self.options.interval_us.is_some() && already_hits => self.turn_partition_into_split(),
            "partition" => self.add_split(),
            // Where the leader is known, it is paused until the others have replaced it.
            "pause" if self.can_depose_leader() => self.add_deposing_fault(Kind::Pause { node: LEADER.to_owned() }),
            _ if already_hits => {}
            // `wanted` may name a class of faults, of which one is picked at random.
            _ => match self.rng.any_of(&self.faults_named(wanted)).name {
                ACTION => {
                    // An action runs before any other fault can be in its way. `None` prefers no node.
                    let kind = self.draw_action(Some(wanted), None);
                    self.add_fault(When::AtUs(0), None, kind);
                }
                name => self.add_hitting_fault(name),
            },
        }
    }

    /// Adds a fault of this name that finds its nodes alive, and requests for it to disturb.
    fn add_hitting_fault(&mut self, name: &str) {
        match name {
            _ if self.is_crash_with_restart(name) => self.add_hitting_crash(name),
            _ if self.is_degradation(name) => self.add_hitting_degradation(name),
            "kill" => self.add_kill(self.plan.length_us / 10 * 9),
            "pause" | "stutter" => self.add_hitting_pause(name),
            _ => self.add_hitting_link_fault(name),
        }
    }

    /// Adds a lasting fault of a disk or a clock, and a restart if the fault shows only then.
    fn add_hitting_degradation(&mut self, name: &str) {
        let Placement { node, begin_us, lasts_us } = self.place_node_fault();
        if self.options.rate > 0 {
            self.add_workload_request(&node, When::AtUs(begin_us + lasts_us / 8));
        }

        // `true` asks for parameters with which the fault must hit.
        let kind = self.draw_degradation(name, node, lasts_us, true);
        let id = self.add_timed_fault(When::AtUs(begin_us), lasts_us, kind);
        self.add_restart_for(id);
    }

    fn add_hitting_pause(&mut self, name: &str) {
        let Placement { node, begin_us, lasts_us } = self.place_node_fault();
        let phase_us = (lasts_us / 8).max(1);
        let kind = if name == "stutter" {
            Kind::Stutter { node, stopped_us: phase_us, running_us: phase_us }
        } else {
            Kind::Pause { node }
        };
        self.add_fault(When::AtUs(begin_us), Some(lasts_us), kind);
    }

    /// Adds a fault on the links of one sender, and requests that make it send.
    fn add_hitting_link_fault(&mut self, name: &str) {
        let Placement { node: from, begin_us, lasts_us } = self.place_link_fault(name);
        let mut links = self.timeline().links_from(&from);
        let mut reorder_delay_us = lasts_us.min(FIXED_DELAY_US);
        if self.setting.elects_leaders() {
            // The leader sends most, but is unknown, so the incoming links are hit too. A reordered frame has to wait
            // for the leader's next one.
            let others = self.plan.nodes.iter().filter(|other| **other != from);
            links.extend(others.map(|other| (other.clone(), from.clone())));
            reorder_delay_us = lasts_us.min(self.setting.assumed_patience_us() / 2);
        }
        let kind = self.draw_link_fault(name, links, lasts_us, Strength::Fixed { reorder_delay_us });

        if self.options.rate > 0 {
            // With five requests, a random fault misses them all in at most one of 3,000 plans, even without other
            // load.
            for eighth in 1..=5 {
                self.add_workload_request(&from, When::AtUs(begin_us + lasts_us * eighth / 8));
            }
            if name == "reorder" {
                for nth in 0..REORDER_BURST {
                    self.add_workload_request(&from, When::AtUs(begin_us + lasts_us / 8 + nth * 100));
                }
            }
        }

        if !kind.is_instant() {
            self.add_fault(When::AtUs(begin_us), Some(lasts_us), kind);
        } else if self.setting.http {
            self.add_http_resets(kind.links(), begin_us, lasts_us);
        } else {
            self.add_fault(When::AtUs(begin_us), None, kind);
        }
    }

    /// Resets HTTP connections, which last for only one call. A delay keeps the first call open until the reset.
    fn add_http_resets(&mut self, links: &[Link], begin_us: u64, lasts_us: u64) {
        // Both directions are hit, because a connection belongs to the link of the end that opened it.
        let reversed = links.iter().map(|(from, to)| (to.clone(), from.clone()));
        let links = Vec::from_iter(BTreeSet::from_iter(links.iter().cloned().chain(reversed)));
        let delay = Kind::Delay { links: links.clone(), delay_us: 2 * OPEN_US };
        self.add_fault(When::AtUs(begin_us), Some((lasts_us / 2).max(1)), delay);

        // A second reset follows, because a delay of packets holds up the handshake too.
        let open_us = (lasts_us / 4).min(OPEN_US);
        for waited_us in [open_us, open_us + 3 * OPEN_US] {
            self.add_fault(
                When::AtUs(begin_us + lasts_us / 8 + waited_us),
                None,
                Kind::ResetConnections { links: links.clone() },
            );
        }
    }

    /// Finds a surviving node, and a time in which it is neither down nor paused.
    fn place_node_fault(&mut self) -> Placement {
        let length = self.plan.length_us;
        let first = self.draw_survivor();
        let others = self.plan.nodes.iter().filter(|node| **node != first && self.victims.survives(node));
        let nodes: Vec<&String> = std::iter::once(&first).chain(others).take(NODES_TRIED).collect();

        // Prefer a long fault, and then a late one. The starts are in sixteenths of the run.
        let begins = [10, 12, 8, 6, 4, 2, 0, 13, 11, 9, 7, 5, 3, 1, 14, 15].map(|part| length / 16 * part);
        for lasts_us in [4, 8, 16, 32, 64].map(|part| (length / part).max(1)) {
            for begin_us in begins {
                if let Some(&node) =
                    nodes.iter().find(|node| self.timeline().is_running(node, begin_us..begin_us + lasts_us))
                {
                    return Placement { node: node.clone(), begin_us, lasts_us };
                }
            }
        }

        // No time is free, so `make_room` removes other faults, and returns when the freed time begins.
        let lasts_us = (length / 4).max(1);
        Placement { node: first, begin_us: self.make_room(length, lasts_us), lasts_us }
    }

    /// Finds a time and a sender without other faults in the way. No fault can hit a frame that a partition drops.
    fn place_link_fault(&mut self, name: &str) -> Placement {
        let survivors = self.plan.nodes.iter().filter(|node| self.victims.survives(node)).count();
        let first_death = self.victims.first_death_us();
        // Where only one node survives, everything has to happen before the first death.
        let horizon_us = first_death.filter(|_| survivors < 2).unwrap_or(self.plan.length_us);
        if self.setting.decides_one_value() {
            // Once the single value is decided, the nodes fall silent.
            return Placement { node: self.draw_node_alive_at(0), begin_us: 0, lasts_us: (horizon_us / 4).max(1) };
        }

        // The fault must outlast an election: until a node leads, there may be no frames to disturb.
        let shortest = if self.setting.elects_leaders() {
            (2 * self.setting.assumed_patience_us()).min(horizon_us / 3)
        } else {
            0
        };
        let divisors: &[u64] = if shortest > horizon_us / LENGTH_DIVISORS[0] { &[3] } else { &LENGTH_DIVISORS };
        for &parts in divisors.iter().filter(|parts| horizon_us / **parts >= shortest) {
            if let Some(placement) = self.free_placement(horizon_us, parts, name) {
                return placement;
            }
        }

        // No time is free, so other faults are removed.
        let lasts_us = (horizon_us / LENGTH_DIVISORS[0]).max(shortest).max(1);
        let begin_us = self.make_room(horizon_us, lasts_us);
        Placement { node: self.draw_survivor(), begin_us, lasts_us }
    }

    /// A random time of length `horizon_us / parts`, and a sender with a link that is free then.
    fn free_placement(&mut self, horizon_us: u64, parts: u64, name: &str) -> Option<Placement> {
        let lasts_us = (horizon_us / parts).max(1);
        let mut senders = self.plan.nodes.clone();
        senders.shuffle(&mut self.rng);
        senders.truncate(NODES_TRIED);

        // The candidate times overlap by half.
        let begins = (0..2 * parts - 1).map(|at| horizon_us * at / (2 * parts));
        let mut candidates: Vec<(u64, &String)> =
            begins.flat_map(|begin_us| senders.iter().map(move |from| (begin_us, from))).collect();
        candidates.shuffle(&mut self.rng);

        let (begin_us, from) = candidates
            .into_iter()
            .find(|(begin_us, from)| self.timeline().has_free_link(from, *begin_us..begin_us + lasts_us, name))?;
        Some(Placement { node: from.clone(), begin_us, lasts_us })
    }
}

/// Whether `fault` is a crash, and has this name or class.
fn is_crash_named(fault: &FaultEntry, name: &str) -> bool {
    fault.is_crash() && (fault.name == name || fault.class == name)
}
