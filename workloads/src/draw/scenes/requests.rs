//! Adds the client requests that expose the effects of a scene. They come just before the faults, during them, and as
//! soon as the focus (the node that the main fault hits) is back. Except in bursts they all use one key, so that the
//! reads check the writes.
//!
//! Each scene calls `add_requests` once, after its main fault is added, and its other parts use the remaining helpers.
//! The plan already has its steady load, which is the first `swarm.steady_count` operations. The first node stands for
//! the leader. Times without `_us` are percentages of the patience.

use std::ops::Range;

use super::grammar::SceneChoice::{AtFixedTime, Burst, LargeValues, LongHolders, ManyClients};
use super::{AFTER, BEFORE, BRIEF, SCENE_MAX, SCENE_MIN, SceneContext};
use crate::draw::{PlanBuilder, due_us};
use crate::faults::traits::{AT_CALL, CRASHES, ON_LINKS, STALLS};
use crate::plan::{Anchor, Ask, Seen, When};

/// The usual minimum and maximum of writes in a burst. Under heavy load they rise to half and to `BURST_FACTOR` times
/// the number of steady requests in the same period.
const BURST: (u64, u64) = (8, 160);
const BURST_FACTOR: u64 = 2;
/// The fewest and the most requests that one node gets at once, and how many of them may be open.
const AT_ONCE: (u64, u64) = (6, 24);
const OPEN_PER_NODE: u32 = 8;
/// The time between a write that may get no reply and the read that looks for it.
const READ_DELAY: u64 = 5;

impl PlanBuilder<'_> {
    /// Adds a scene's requests. The focus is unreachable from `unreachable_us` on.
    pub(super) fn add_requests(&mut self, scene: &SceneContext<'_>, unreachable_us: u64, main_fault_id: u32) {
        let SceneContext { spec, time, window, .. } = scene;
        // A scene during the nodes' first start has no requests.
        if window.is_first_start {
            return;
        }

        // Clients mostly avoid a focus that crashes or stalls at a fixed time. But a disk fault needs requests to hit
        // anything. A focus that is only cut off keeps its requests too, or nobody would see what it does alone.
        let needs_requests = spec.fault.has(AT_CALL) || window.requested.is_some() && spec.fault.class == "disk";
        if spec.fault.has(CRASHES.or(STALLS)) && !needs_requests && spec.is(AtFixedTime) && !self.rng.one_in(5) {
            self.divert_from_focus(scene, unreachable_us);
        }

        // The end of a crash, or of a fault that waits for an event, is not known in advance, so a read waits for it.
        // That is left out if faults that the user named are added later, since they need fixed times.
        let end_is_unknown = (!spec.is(AtFixedTime) || spec.fault.is_crash()) && !self.adds_requested_later();
        let has_time = time.end + self.percent_of_patience(SCENE_MIN) < self.plan.length_us;
        self.surround_with_requests(scene, window.time.start, (end_is_unknown && has_time).then_some(main_fault_id));
        if spec.fault.has(ON_LINKS) && self.setting.is_real() && !scene.participants.peers.is_empty() {
            self.add_indeterminate_writes(scene);
        }

        // Add the load that the spec chose. Large values are filled in when the plan is finished.
        match spec.load() {
            Burst => self.add_burst(scene, time.clone()),
            ManyClients => {
                let just_before_us = time.start.saturating_sub(self.log_uniform_us(1..=*BRIEF.start()));
                for at_us in [just_before_us, time.end + 1] {
                    self.add_many_clients(scene, at_us.max(window.time.start));
                }
            }
            LargeValues => self.deferred.large_value_times.push(window.time.start..time.end),
            // Some clients each take a lock, and keep renewing it beyond this scene.
            LongHolders => self.add_long_holders(window.time.start..time.end + self.percent_of_patience(SCENE_MAX)),
            _ => {}
        }
    }

    /// Adds writes just after a link fault has begun, when they may take effect without a reply. Up to three nodes get
    /// one each, the leader last, and another node reads it before it is overwritten.
    fn add_indeterminate_writes(&mut self, scene: &SceneContext<'_>) {
        let SceneContext { participants, time, .. } = scene;
        let leader = self.presumed_leader().to_owned();
        let mut nodes = Vec::from_iter([&participants.focus].into_iter().chain(participants.peers.iter().take(2)));
        nodes.sort_by_key(|node| **node == leader);
        self.allow_open_requests();

        for (nth, node) in (0..).zip(&nodes) {
            let at_us = time.start + self.percent_of_patience(READ_DELAY + nth * 2 * READ_DELAY);
            self.add_scene_request(scene, When::AtUs(at_us), node, self.setting.main_request);
            let last = nodes.len() - 1;
            let reader = if *node == nodes[last] { nodes[last - 1] } else { nodes[last] };
            self.add_scene_request(
                scene,
                When::AtUs(at_us + self.percent_of_patience(READ_DELAY)),
                reader,
                self.read_request(),
            );
        }

        // Later reads show whether a retry has applied a write again.
        for at_us in [time.end - (time.end - time.start) / 3, time.end + self.percent_of_patience(AFTER - READ_DELAY)] {
            for node in &nodes {
                self.add_scene_request(scene, When::AtUs(at_us), node, self.read_request());
            }
        }
    }

    /// Raises the plan's limit on concurrent requests to [`OPEN_PER_NODE`] for each serving node.
    pub(in crate::draw) fn allow_open_requests(&mut self) {
        let open_max = OPEN_PER_NODE * self.setting.serving_nodes().len().max(1) as u32;
        self.plan.clients_max = self.plan.clients_max.map(|usual| usual.max(open_max));
    }

    /// Sends many requests to the focus at once. A third are writes, and the rest are reads. In the watch workload,
    /// whose write is `Put`, the rest watch the node's oldest changes (`Replay`).
    fn add_many_clients(&mut self, scene: &SceneContext<'_>, at_us: u64) {
        self.allow_open_requests();
        for nth in 0..self.rng.log_uniform(AT_ONCE.0, AT_ONCE.1) {
            let ask = match self.setting.main_request {
                write if nth % 3 == 0 => write,
                Ask::Put => Ask::Replay,
                _ => self.read_request(),
            };
            self.add_scene_request(scene, When::AtUs(at_us + nth), &scene.participants.focus, ask);
        }
    }

    /// Adds a few writes at `nodes`, the last one at the end of `time`.
    pub(super) fn add_writes(&mut self, scene: &SceneContext<'_>, nodes: &[String], time: Range<u64>) {
        for (part, node) in [50, 80, 98].into_iter().zip(nodes.iter().cycle()) {
            self.add_scene_request(
                scene,
                When::AtUs(time.start + (time.end - time.start) * part / 100),
                node,
                self.setting.main_request,
            );
        }
    }

    /// Adds three reads at every replica during `time`.
    pub(super) fn read_all_replicas(&mut self, scene: &SceneContext<'_>, time: Range<u64>) {
        for part in [2, 20, 90] {
            for node in scene.participants.peers.iter().chain([&scene.participants.focus]) {
                self.add_scene_request(
                    scene,
                    When::AtUs(time.start + (time.end - time.start) * part / 100),
                    node,
                    self.read_request(),
                );
            }
        }
    }

    /// Sends the requests for the focus to its peers, from just before this time until it is back.
    fn divert_from_focus(
        &mut self,
        SceneContext { participants, time, swarm, .. }: &SceneContext<'_>,
        unreachable_us: u64,
    ) {
        if participants.peers.is_empty() {
            return;
        }

        let margin_us = self.percent_of_patience(*BRIEF.start());
        let within = self.first_steady_index(unreachable_us.saturating_sub(margin_us), swarm.steady_count)
            ..self.first_steady_index(time.end + margin_us, swarm.steady_count);

        for operation in
            self.plan.operations[within].iter_mut().filter(|operation| operation.node == participants.focus)
        {
            operation.node.clone_from(&participants.peers[self.rng.random_range(0..participants.peers.len())]);
        }
    }

    /// Adds a write before the faults, more at the peers during them, and a read when the focus is due back. Another
    /// read follows the actual end of the fault with the id `awaited_fault`, unless the focus is killed for good.
    fn surround_with_requests(&mut self, scene: &SceneContext<'_>, at_us: u64, awaited_fault: Option<u32>) {
        let SceneContext { participants, time, .. } = scene;
        let write = self.setting.main_request;
        let read = self.read_request();

        // Read at every node first, since those that the previous scene restarted have just got ready.
        for node in participants.peers.iter().chain([&participants.focus]) {
            self.add_scene_request(scene, When::AtUs(at_us), node, read);
        }

        self.add_scene_request(
            scene,
            When::AtUs(at_us + self.percent_of_patience(BEFORE / 2)),
            &participants.focus,
            write,
        );
        for (nth, peer) in (1..=3).zip(participants.peers.iter().cycle()) {
            self.add_scene_request(scene, When::AtUs(time.end - (time.end - time.start) * nth / 10), peer, write);
        }

        self.add_scene_request(scene, When::AtUs(time.end + 1), &participants.focus, read);
        if let Some(id) = awaited_fault
            && self.victims.survives(&participants.focus)
        {
            self.add_scene_request(
                scene,
                When::After(Anchor { seen: Seen::Fault { id }, delay_us: 0 }),
                &participants.focus,
                read,
            );
        }
    }

    /// Adds reads and writes at the focus during `time`, in which it may lead.
    pub(super) fn add_checks(&mut self, scene: &SceneContext<'_>, time: Range<u64>) {
        for (nth, ask) in
            (0..).zip([self.read_request(), self.setting.main_request, self.read_request(), self.setting.main_request])
        {
            self.add_scene_request(
                scene,
                When::AtUs(time.start + (time.end - time.start) * nth / 4),
                &scene.participants.focus,
                ask,
            );
        }
    }

    /// Adds enough writes at the peers during `time` that they compact their logs.
    pub(super) fn add_burst(&mut self, scene: &SceneContext<'_>, time: Range<u64>) {
        let steady_count = scene.swarm.steady_count;
        let usual = (self.first_steady_index(time.end, steady_count)
            - self.first_steady_index(time.start, steady_count)) as u64;
        let count = self.rng.log_uniform(BURST.0.max(usual / 2), BURST.1.max(BURST_FACTOR * usual));

        // A single node gets the writes itself if its fault waits for a disk call.
        let alone = scene.participants.peers.is_empty() && scene.spec.fault.has(AT_CALL);
        let nodes = if alone { std::slice::from_ref(&scene.participants.focus) } else { &scene.participants.peers };
        for (nth, peer) in (0..count).zip(nodes.iter().cycle()) {
            let at_us = time.start + (u128::from(time.end - time.start) * u128::from(nth) / u128::from(count)) as u64;
            // Follow the keys of the steady load, so that no register gets more requests than the checker can order.
            self.add_keyed_request(
                self.key_at(at_us, steady_count),
                When::AtUs(at_us),
                peer,
                self.setting.main_request,
            );
        }
    }

    /// Adds a request for the scene's key.
    fn add_scene_request(&mut self, scene: &SceneContext<'_>, when: When, node: &str, ask: Ask) {
        self.add_keyed_request(self.key_at(scene.time.start, scene.swarm.steady_count), when, node, ask);
    }

    /// Adds a request, unless it would come after the run. `key` is `None` if the user wants no requests at all.
    fn add_keyed_request(&mut self, key: Option<u64>, when: When, node: &str, ask: Ask) {
        let Some(key) = key else { return };
        if when.earliest_us().is_some_and(|at_us| at_us >= self.plan.length_us) {
            return;
        }

        // In the payment workload the first node is the server, which is only reached through another node.
        let serves = self.setting.main_request == Ask::Charge && node == self.plan.nodes[0];
        let node = if serves { self.any_client() } else { node.to_owned() };
        self.add_request(when, node, ask, key);
    }

    /// The type of request that shows a node's data, or the workload's write if it has no read.
    pub(in crate::draw) fn read_request(&self) -> Ask {
        let write = self.setting.main_request;
        // Broadcast nodes are read only if they are judged by their content, not by their reported deliveries.
        let can_read = self.setting.reads || write != Ask::Broadcast;
        if can_read { self.workload.read.unwrap_or(write) } else { write }
    }

    /// The key of the first steady operation from this time on.
    fn key_at(&self, at_us: u64, steady_count: usize) -> Option<u64> {
        Some(self.plan.operations[self.first_steady_index(at_us, steady_count).min(steady_count.checked_sub(1)?)].key)
    }

    /// The position of the first steady operation from this time on.
    fn first_steady_index(&self, at_us: u64, steady_count: usize) -> usize {
        self.plan.operations[..steady_count].partition_point(|operation| due_us(&operation.when) < at_us)
    }
}
