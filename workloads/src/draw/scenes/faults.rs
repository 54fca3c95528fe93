//! The faults of a scene, until its node is back: prelude, frame, main fault, and what happens to the others meanwhile.

use std::ops::{Range, RangeInclusive};

use super::cast::Cast;
use super::{AFTER, SHORT, Sketch, links, next};
use crate::draw::Draft;
use crate::draw::faults::links::Sure;
use crate::faults::ACTION;
use crate::plan::{Direction, Kind, Link, PartitionMode, WRITE, When};
use crate::shapes::SPLIT;

/// How long a frame outlasts the main fault on one link.
pub(super) const LATE: RangeInclusive<u64> = 5..=20;
/// A delay that is just too short to be taken for a failure.
const SLOW: RangeInclusive<u64> = 55..=90;
/// The time between two steps of a fault that restarts its node itself.
const STEP: RangeInclusive<u64> = 5..=100;

impl Draft<'_> {
    pub(super) fn add_prelude(&mut self, cast: &Cast, time: Range<u64>) {
        if self.has("disk-slow") && self.one_in(4) {
            let lasts_us = time.end - time.start + self.percent(AFTER);
            let kind = self.degradation("disk-slow", cast.focus.clone(), lasts_us / 8, false);
            self.add(When::AtUs(time.start), Some(lasts_us), kind);
            return;
        }
        let name = if self.one_in(6) { self.any_of(&["jitter", "loss", "flap"]) } else { "delay" };
        if let Some(peer) = cast.linked.get(..1).filter(|_| self.has(name)) {
            let direction = self.direction(Direction::Out);
            let (links, lasts_us) = (links(&cast.focus, peer, direction), time.end - time.start);
            let kind = match name {
                "delay" => Kind::Delay { delay_us: self.between(SLOW), links },
                name => self.disturbance(name, links, lasts_us, None),
            };
            // The end of a delay would release the packets that are on their way when the main fault begins.
            self.add(When::AtUs(time.start), Some(lasts_us + self.percent(AFTER)), kind);
        }
    }

    /// Cuts the links of the focus around the main fault. One peer gets through before the others: all at once, or packet by packet
    /// as it was sent. Returns when the cut begins.
    pub(super) fn add_frame(&mut self, Sketch { cast, time, .. }: &Sketch<'_>) -> u64 {
        let (begin_us, mut end_us) = (time.start - self.between(SHORT), time.end);
        let mode = if self.one_in(6) { self.mode() } else { PartitionMode::Hold };
        let keeps_pace = mode == PartitionMode::Hold && self.has("delay") && !self.one_in(3);
        let direction = self.direction(Direction::In);
        let (first, others) = cast.linked.split_at(1);
        for peers in [first, others].into_iter().filter(|peers| !peers.is_empty()) {
            end_us += self.between(LATE);
            let (links, lasts_us) = (links(&cast.focus, peers, direction), end_us - begin_us);
            let kind = if keeps_pace { Kind::Delay { delay_us: lasts_us, links } } else { cut("", mode, links) };
            self.add(When::AtUs(begin_us), Some(lasts_us), kind);
        }
        begin_us
    }

    /// The moment of the main fault: just after the focus has acknowledged a write or logged an event, within this time. An action
    /// often leads to such an event.
    pub(super) fn trigger(&mut self, scene: &Sketch<'_>, time: Range<u64>) -> When {
        let (events, focus) = (&self.setting.features.events, &scene.cast.focus);
        if events.is_empty() || self.one_in(3) {
            return next(WRITE, Some(focus), time.end - self.percent(*LATE.end())..time.end);
        }
        if !self.actions.is_empty() && self.one_in(2) {
            self.add_action_at(focus, time.start);
        }
        next(&self.any_of(events), Some(focus), time)
    }

    /// Returns the fault's id.
    pub(super) fn add_main(&mut self, scene: &Sketch<'_>, when: When, requested: Option<&str>) -> u32 {
        let Sketch { cast, fault, time, is_requested, swarm, .. } = scene;
        let lasts_us = time.end - time.start;
        let mut kind = match fault.name {
            name if self.degrades(name) => self.degradation(name, cast.focus.clone(), lasts_us, *is_requested),
            ACTION => self.action(requested, Some(&cast.focus)),
            "partition" => self.main_partition(scene),
            "leave" => Kind::Leave { node: cast.focus.clone() },
            "join" => Kind::Join { node: cast.focus.clone() },
            "replace" => Kind::Replace { node: cast.focus.clone() },
            "kill-all" | "rolling-restart" => self.reboot(fault.name, time.clone()).expect("they need no victim"),
            name if fault.ends_lives() || fault.class == "pause" => self.stop(name, &cast.focus, lasts_us),
            name => {
                let sure = is_requested.then(|| Sure { overtaken_us: self.percent(50) });
                let links = self.main_links(cast, *is_requested, Direction::Both);
                self.disturbance(name, links, lasts_us, sure)
            }
        };
        if fault.ends_lives() && !self.recovers() {
            self.victims.push((cast.focus.clone(), time.start));
        }
        if *is_requested {
            self.make_sure(&mut kind, lasts_us);
        }
        let id = self.add_for(when, lasts_us, kind);
        self.add_restart_for(id);
        if fault.class == "io" {
            self.provoke_io(scene);
        }
        if !is_requested && !self.actions.is_empty() && self.in_four(swarm.action) {
            // So the main fault hits the node in the middle of it.
            let lead_us = self.log_uniform(self.percent(1), self.percent(*LATE.end()));
            self.add_action_at(&cast.focus, time.start - lead_us);
        }
        if !is_requested && self.in_four(swarm.companions) {
            self.add_companions(scene);
        }
        id
    }

    /// Snapshots, renames and removals come with many writes, or with maintenance.
    fn provoke_io(&mut self, scene: &Sketch<'_>) {
        let Sketch { cast, time, .. } = scene;
        if self.one_in(2) {
            self.add_burst(scene, time.clone());
        }
        if !self.actions.is_empty() && !self.one_in(4) {
            let at_us = time.start + self.between(LATE);
            self.add_action_at(&cast.focus, at_us);
        }
    }

    /// The fault of this name that stops or crashes one node.
    pub(super) fn stop(&mut self, name: &str, node: &str, lasts_us: u64) -> Kind {
        let node = node.to_owned();
        match name {
            "pause" => Kind::Pause { node },
            "stutter" => self.stutter(node, lasts_us),
            name => {
                let (down_us, up_us) = (self.between(STEP), self.between(STEP));
                self.crash(name, node, down_us, up_us, lasts_us)
            }
        }
    }

    fn main_partition(&mut self, Sketch { cast, is_requested, .. }: &Sketch<'_>) -> Kind {
        if !is_requested && cast.is_within_role() && self.one_in(4) {
            return self.partition();
        }
        let direction = match cast.is_between_roles() {
            // Between two roles, one direction has the requests and the other the replies.
            true => self.any_of(&[Direction::In, Direction::Out, Direction::Both]),
            _ if *is_requested => Direction::Both,
            _ => self.direction(Direction::Both),
        };
        let mode = self.mode();
        let misses_leader = self.setting.reports_leader() && !cast.knows_leader && cast.focus == self.plan.nodes[0];
        match misses_leader && self.elects() {
            true => self.around_leader(direction, mode),
            false => cut(
                if *is_requested { SPLIT } else { "isolate-one" },
                mode,
                self.main_links(cast, *is_requested, direction),
            ),
        }
    }

    /// The links of the focus. Between two roles, its peers may lose theirs too; without a leader, nobody knows which of them are used.
    fn main_links(&mut self, cast: &Cast, is_requested: bool, direction: Direction) -> Vec<Link> {
        let takes_all = cast.is_between_roles() && (is_requested && !cast.knows_leader || self.one_in(3));
        let near = std::iter::once(&cast.focus).chain(cast.peers.iter().filter(|_| takes_all));
        near.flat_map(|node| links(node, &cast.linked, direction)).collect()
    }

    /// The rest of a majority, or all others, follow the focus: at once or one by one. They are back no later than it is.
    fn add_companions(&mut self, Sketch { cast, fault, time, .. }: &Sketch<'_>) {
        let count = if self.one_in(3) { cast.peers.len() } else { self.plan.nodes.len() / 2 };
        let is_at_once = self.one_in(2);
        for (at, node) in cast.peers.iter().enumerate().take(count) {
            let at_us = if is_at_once { time.start } else { self.chance.random_range(time.clone()) };
            let lasts_us = self
                .chance
                .random_range((time.end - at_us).div_ceil(4)..=time.end - at_us)
                .max(self.percent(*LATE.start()));
            let kind = match fault.name {
                "partition" => {
                    let is_new = |other: &&String| !cast.peers[..=at].contains(other);
                    let others: Vec<String> = cast.linked.iter().filter(is_new).cloned().collect();
                    cut("", self.mode(), links(node, &others, Direction::Both))
                }
                "pause" => self.stop(fault.name, node, lasts_us),
                name if fault.class == "clock" || name == "disk-slow" => {
                    self.degradation(name, node.clone(), lasts_us, false)
                }
                "kill" | "shutdown" | "lose-unsynced" if self.enlists(node) => self.stop(fault.name, node, lasts_us),
                _ => continue,
            };
            self.add_for(When::AtUs(at_us), lasts_us, kind);
        }
    }

    /// What makes it harder for the focus to catch up. Restarts would close the connections whose packets a frame keeps.
    pub(super) fn add_meanwhile(&mut self, scene: &Sketch<'_>, has_frame: bool) {
        let Sketch { cast, time, swarm, .. } = scene;
        let Some(peer) = cast.peers.first() else { return };
        let late = time.start + (time.end - time.start) * 2 / 3..time.end - (time.end - time.start) / 10;
        if self.in_four(swarm.burst) {
            self.add_burst(scene, time.clone());
        }
        if !self.actions.is_empty() && self.in_four(swarm.action) {
            let at_us = self.chance.random_range(late.clone());
            self.add_action_at(peer, at_us);
        }
        let names: Vec<&str> = ["restart", "kill", "shutdown"].into_iter().filter(|name| self.has(name)).collect();
        if !has_frame && !names.is_empty() && self.in_four(swarm.restarts) {
            let (name, count) = (self.any_of(&names), if self.one_in(4) { 1 } else { cast.peers.len() });
            for node in cast.peers.iter().take(count) {
                if self.enlists(node) {
                    let (at_us, lasts_us) = (self.chance.random_range(late.clone()), self.between(LATE));
                    let kind = self.stop(name, node, lasts_us);
                    self.add_for(When::AtUs(at_us), lasts_us, kind);
                }
            }
        }
    }
}

pub(super) fn cut(shape: &str, mode: PartitionMode, links: Vec<Link>) -> Kind {
    Kind::Partition { shape: shape.to_owned(), mode, cut: links, around_leader: None }
}
