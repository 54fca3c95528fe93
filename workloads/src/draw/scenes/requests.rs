//! Adds the client requests that expose the effects of a *scene*, a group of overlapping faults around one node, the
//! *focus*. They come just before the faults, during them, and as soon as the focus is back. Except in bursts they all
//! use one key, so that the reads check the writes.
//!
//! The scene's *point* holds the choices that shape it, its *cast* the focus and its peers, and its `time` that of the
//! main fault. The *steady* operations are the plan's background load. `setting.asks` is the workload's kind of write.
//! Times without `_us` are percentages of the *pace*, which is about the system's failure time-out.
//!
//! Each scene calls `add_requests` once, after its main fault is added; its other parts use the remaining helpers. A
//! *real* system is one that a description file defines. The first node stands for the leader, and `swarm.steady` is
//! the number of steady operations, which come first in the plan.

use std::ops::Range;

use super::grammar::Value::{Burst, ByClock, LargeValues, LongHolders, ManyClients};
use super::{AFTER, BEFORE, BRIEF, SCENE_MAX, SCENE_MIN, Sketch};
use crate::draw::{Draft, due_us};
use crate::faults::traits::{AT_CALL, CRASHES, HOLDS_UP, ON_LINKS};
use crate::plan::{Anchor, Ask, Seen, When};

/// The usual minimum and maximum of writes in a burst. Under heavy load they rise to half and to `BURST_TIMES` times
/// the number of steady requests in the same period.
const BURST: (u64, u64) = (8, 160);
const BURST_TIMES: u64 = 2;
/// The fewest and the most requests that one node gets at once, and how many of them may be open.
const AT_ONCE: (u64, u64) = (6, 24);
const OPEN: u32 = 8;
/// The time between a write in doubt and the reads that look for it, in percent of the pace.
const STEP: u64 = 5;

impl Draft<'_> {
    /// Adds a scene's requests to the plan being drafted. The focus is away from `away_us` on, and `main` is the id of
    /// the main fault.
    pub(super) fn add_requests(&mut self, scene: &Sketch<'_>, away_us: u64, main: u32) {
        let Sketch { point, time, slot, .. } = scene;
        // A scene during the nodes' first start has no requests.
        if slot.is_first_start {
            return;
        }

        // Clients mostly avoid a focus that is crashed, paused or slowed (`HOLDS_UP`) at a fixed time (`ByClock`). One
        // that is only cut off has to get requests, or nobody sees what it does alone. So does one whose fault waits
        // for a disk call (`AT_CALL`).
        let needs_work = point.fault.has(AT_CALL) || slot.requested.is_some() && point.fault.class == "disk";
        if point.fault.has(CRASHES.or(HOLDS_UP)) && !needs_work && point.is(ByClock) && !self.one_in(5) {
            self.divert_from_focus(scene, away_us);
        }

        // The end of a crash, or of a fault that waits for an event, is not known in advance, so a read waits for it.
        // That is left out if faults that the user named are added later, since they need fixed times.
        let is_uncertain = (!point.is(ByClock) || point.fault.ends_lives()) && !self.adds_requested_later();
        let has_time = time.end + self.percent(SCENE_MIN) < self.plan.length_us;
        self.surround_with_requests(scene, slot.time.start, (is_uncertain && has_time).then_some(main));
        if point.fault.has(ON_LINKS) && self.setting.is_real() && !scene.cast.peers.is_empty() {
            self.add_writes_in_doubt(scene);
        }

        // Add the load that the point chose; `Burst` as the argument only names that choice. Values are enlarged later.
        match point.value_on_axis_of(Burst) {
            Burst => self.add_burst(scene, time.clone()),
            ManyClients => {
                let just_before_us = time.start.saturating_sub(self.log_uniform_us(1..=*BRIEF.start()));
                for at_us in [just_before_us, time.end + 1] {
                    self.add_many_clients(scene, at_us.max(slot.time.start));
                }
            }
            LargeValues => self.scenery.large.push(slot.time.start..time.end),
            // Some clients each take a lock, and keep renewing it beyond this scene.
            LongHolders => self.add_long_holders(slot.time.start..time.end + self.percent(SCENE_MAX)),
            _ => {}
        }
    }

    /// Until the nodes notice a fault of links, a write may take effect without a reply. So the nodes at its ends get
    /// one each, the leader last, and the others look for it before it is overwritten. Later reads show whether a retry
    /// has applied it again.
    fn add_writes_in_doubt(&mut self, scene: &Sketch<'_>) {
        let Sketch { cast, time, .. } = scene;
        let leader = self.plan.nodes[0].clone();
        let mut nodes = Vec::from_iter([&cast.focus].into_iter().chain(cast.peers.iter().take(2)));
        nodes.sort_by_key(|node| **node == leader);
        self.allow_open_requests();

        for (nth, node) in (0..).zip(&nodes) {
            let at_us = time.start + self.percent(STEP + nth * 2 * STEP);
            self.request(scene, When::AtUs(at_us), node, self.setting.asks);
            let last = nodes.len() - 1;
            let witness = if *node == nodes[last] { nodes[last - 1] } else { nodes[last] };
            self.request(scene, When::AtUs(at_us + self.percent(STEP)), witness, self.read());
        }

        for at_us in [time.end - (time.end - time.start) / 3, time.end + self.percent(AFTER - STEP)] {
            for node in &nodes {
                self.request(scene, When::AtUs(at_us), node, self.read());
            }
        }
    }

    /// Raises the plan's limit on concurrent requests to [`OPEN`] for each serving node.
    pub(in crate::draw) fn allow_open_requests(&mut self) {
        let most = OPEN * self.setting.serving().len().max(1) as u32;
        self.plan.clients_max = self.plan.clients_max.map(|usual| usual.max(most));
    }

    /// Sends many requests to the focus at once. A third are writes, and the rest are reads. In the watch workload,
    /// whose write is `Put`, the rest watch the node's oldest changes (`Replay`).
    fn add_many_clients(&mut self, scene: &Sketch<'_>, at_us: u64) {
        self.allow_open_requests();
        for nth in 0..self.log_uniform(AT_ONCE.0, AT_ONCE.1) {
            let ask = match self.setting.asks {
                write if nth % 3 == 0 => write,
                Ask::Put => Ask::Replay,
                _ => self.read(),
            };
            self.request(scene, When::AtUs(at_us + nth), &scene.cast.focus, ask);
        }
    }

    /// A few writes at these nodes, the last one at the end of this time.
    pub(super) fn add_writes(&mut self, scene: &Sketch<'_>, nodes: &[String], time: Range<u64>) {
        for (part, node) in [50, 80, 98].into_iter().zip(nodes.iter().cycle()) {
            self.request(scene, When::AtUs(time.start + (time.end - time.start) * part / 100), node, self.setting.asks);
        }
    }

    /// Reads at every replica, three times within this time.
    pub(super) fn ask_all(&mut self, scene: &Sketch<'_>, time: Range<u64>) {
        for part in [2, 20, 90] {
            for node in scene.cast.peers.iter().chain([&scene.cast.focus]) {
                self.request(scene, When::AtUs(time.start + (time.end - time.start) * part / 100), node, self.read());
            }
        }
    }

    /// Sends the requests for the focus to its peers, from just before this time until it is back.
    fn divert_from_focus(&mut self, Sketch { cast, time, swarm, .. }: &Sketch<'_>, away_us: u64) {
        if cast.peers.is_empty() {
            return;
        }

        let margin_us = self.percent(*BRIEF.start());
        let within = self.first_from(away_us.saturating_sub(margin_us), swarm.steady)
            ..self.first_from(time.end + margin_us, swarm.steady);

        for operation in self.plan.operations[within].iter_mut().filter(|operation| operation.node == cast.focus) {
            operation.node.clone_from(&cast.peers[self.chance.random_range(0..cast.peers.len())]);
        }
    }

    /// Adds a write before the faults, more at the peers during them, and a read when the focus is due back. Another
    /// read follows the actual end of the fault with the id `uncertain`, unless the focus is killed for good.
    fn surround_with_requests(&mut self, scene: &Sketch<'_>, at_us: u64, uncertain: Option<u32>) {
        let Sketch { cast, time, .. } = scene;
        let write = self.setting.asks;
        let read = self.read();

        // Read at every node first, since those that the previous scene restarted have just got ready.
        for node in cast.peers.iter().chain([&cast.focus]) {
            self.request(scene, When::AtUs(at_us), node, read);
        }

        self.request(scene, When::AtUs(at_us + self.percent(BEFORE / 2)), &cast.focus, write);
        for (nth, peer) in (1..=3).zip(cast.peers.iter().cycle()) {
            self.request(scene, When::AtUs(time.end - (time.end - time.start) * nth / 10), peer, write);
        }

        self.request(scene, When::AtUs(time.end + 1), &cast.focus, read);
        if let Some(id) = uncertain
            && self.survives(&cast.focus)
        {
            self.request(scene, When::After(Anchor { seen: Seen::Fault { id }, delay_us: 0 }), &cast.focus, read);
        }
    }

    /// Reads and writes at the focus in this time, in which it may lead.
    pub(super) fn add_checks(&mut self, scene: &Sketch<'_>, time: Range<u64>) {
        for (nth, ask) in (0..).zip([self.read(), self.setting.asks, self.read(), self.setting.asks]) {
            self.request(scene, When::AtUs(time.start + (time.end - time.start) * nth / 4), &scene.cast.focus, ask);
        }
    }

    /// So many writes at the peers in this time that they compact their logs.
    pub(super) fn add_burst(&mut self, scene: &Sketch<'_>, time: Range<u64>) {
        let steady = scene.swarm.steady;
        let usual = (self.first_from(time.end, steady) - self.first_from(time.start, steady)) as u64;
        let count = self.log_uniform(BURST.0.max(usual / 2), BURST.1.max(BURST_TIMES * usual));

        // A single node gets the writes itself if its fault waits for a disk call.
        let alone = scene.cast.peers.is_empty() && scene.point.fault.has(AT_CALL);
        let nodes = if alone { std::slice::from_ref(&scene.cast.focus) } else { &scene.cast.peers };
        for (nth, peer) in (0..count).zip(nodes.iter().cycle()) {
            let at_us = time.start + (u128::from(time.end - time.start) * u128::from(nth) / u128::from(count)) as u64;
            // Follow the keys of the steady load, so that no register gets more requests than the checker can order.
            self.request_for(self.key_at(at_us, steady), When::AtUs(at_us), peer, self.setting.asks);
        }
    }

    /// Adds a request for the scene's key.
    fn request(&mut self, scene: &Sketch<'_>, when: When, node: &str, ask: Ask) {
        self.request_for(self.key_at(scene.time.start, scene.swarm.steady), when, node, ask);
    }

    /// Adds a request, unless it would come after the run. `key` is `None` if the user wants no requests at all.
    fn request_for(&mut self, key: Option<u64>, when: When, node: &str, ask: Ask) {
        let Some(key) = key else { return };
        if when.earliest_us().is_some_and(|at_us| at_us >= self.plan.length_us) {
            return;
        }

        // In the payment workload the first node is the server, which is only reached through another node.
        let serves = self.setting.asks == Ask::Charge && node == self.plan.nodes[0];
        let node = if serves { self.any_client() } else { node.to_owned() };
        self.add_request(when, node, ask, key);
    }

    /// The request that shows what a node has; a write if there is none.
    pub(in crate::draw) fn read(&self) -> Ask {
        let write = self.setting.asks;
        // Broadcast nodes are read only if they are judged by their content, not by their reported deliveries.
        let can_read = self.setting.reads || write != Ask::Broadcast;
        if can_read { self.workload.read.unwrap_or(write) } else { write }
    }

    /// The key of the first steady operation from this time on.
    fn key_at(&self, at_us: u64, steady: usize) -> Option<u64> {
        Some(self.plan.operations[self.first_from(at_us, steady).min(steady.checked_sub(1)?)].key)
    }

    /// The position of the first steady operation from this time on.
    fn first_from(&self, at_us: u64, steady: usize) -> usize {
        self.plan.operations[..steady].partition_point(|operation| due_us(&operation.when) < at_us)
    }
}
