//! Writes the plan of an item from beginning to end: requests, faults, and the waits between them.

use std::collections::BTreeSet;

use super::ItemPlanner;
use super::situations::Situation;
use crate::chance::mix;
use crate::draw::Draft;
use crate::draw::requested::selection;
use crate::draw::requested::targets::Target;
use crate::draw::scenes::links::{cut, links};
use crate::generator::Generator;
use crate::plan::{Aim, Ask, Condition, Direction, Disk, Kind, PartitionMode, Plan, Scene, When};
use crate::workloads::LEASE_MS;

/// The least time between two scenes, us.
const TICK_US: u64 = 1_000;
/// The longest wait for an election or for a node to catch up, in percent of the patience.
pub(super) const ELECTION: u64 = 800;
/// The time after which the others have given a node up.
pub(super) const ABSENCE: u64 = 300;
/// The number of keys that a batch of requests uses.
const KEYS: u64 = 2;
const REGISTERS_MAX: u64 = 40;
/// Locks are held for a while, so many requests need more of them.
const LOCKS: u64 = 12;
/// The locks that are held throughout, their most renewals, and how often each is asked for after a fault.
const HELD: std::ops::Range<u64> = 1_000_000..1_000_008;
const RENEWALS: u64 = 200;
const CONTENDERS: u64 = 4;

/// A plan in the making. Its draft has the setting of the victim's role, whose first node stands for the leader.
pub(super) struct Script<'a> {
    pub planner: &'a ItemPlanner,
    pub situation: &'a Situation,
    pub draft: Draft<'a>,
    pub victim: String,
    /// The time of the next entry, us.
    pub now_us: u64,
    /// The faults that keep nodes away, each with these nodes.
    pub absences: Vec<(u32, Vec<String>)>,
    /// How often its item has been tried.
    pub round: u32,
    /// The positions of the scenes that wait for the system to serve in the ending.
    pub ending: Vec<usize>,
    /// Whether the victim's calls are counted from its start, and not from the beginning of its situation.
    pub counts_from_start: bool,
    /// How many episodes came before the present one.
    pub episode: usize,
    /// The first key and the position of the first operation of that episode.
    first_key: u64,
    first_operation: usize,
    /// The first key that no request has used.
    next_key: u64,
}

impl<'a> Script<'a> {
    pub fn new(planner: &'a ItemPlanner, situation: &'a Situation, round: u32, seed: u64) -> Self {
        let ItemPlanner { setting, roles, wishes, workload, .. } = planner;
        let targets = planner.targets.iter().filter(|target| target.role == situation.role).cloned().collect();
        let mut draft = Draft::new((setting, roles), wishes, workload, targets, seed);
        draft.slow_links();
        draft.allow_open_requests();
        let role = &roles[situation.role];
        (draft.setting, draft.plan.nodes, draft.actions) = (role, role.nodes.clone(), selection::actions(role, wishes));
        let victim = situation.victim(&role.nodes);
        Self {
            planner,
            situation,
            draft,
            victim,
            now_us: 0,
            absences: Vec::new(),
            round,
            ending: Vec::new(),
            counts_from_start: false,
            episode: 0,
            first_key: 0,
            first_operation: 0,
            next_key: 0,
        }
    }

    /// Begins the episode with this number. It has the same requests wherever it stands, apart from their keys.
    pub fn begin_episode(&mut self, situation: &'a Situation, number: usize) {
        self.situation = situation;
        self.victim = situation.victim(self.nodes());
        self.episode = number;
        self.first_key = self.next_key;
        self.first_operation = self.draft.plan.operations.len();
        self.draft.chance = Generator::new(mix(0, &[self.round.into()]));
    }

    /// The first of these faults that the user allows for this role.
    pub fn allowed(&self, names: &[&str]) -> Option<Target> {
        let named = |name: &&str| {
            self.draft.targets.iter().filter(|of| of.fault.name == *name).min_by_key(|of| of.aim.is_some())
        };
        names.iter().find_map(named).cloned()
    }

    /// The fault that permits a plain crash with a restart.
    pub fn crash(&self) -> Option<Target> {
        self.allowed(&["kill", "restart"]).filter(|_| self.draft.recovers())
    }

    /// The fault that permits a crash at a call. A kill may come at any moment, so it may come then.
    pub fn crash_at_call(&self) -> Option<Target> {
        let is_of_node = |target: &Target| target.aim.as_ref().is_none_or(|aim| aim.process.is_none());
        self.allowed(&["crash-at-io"]).or_else(|| self.crash().filter(is_of_node))
    }

    pub fn power_failure(&self) -> Option<Target> {
        self.allowed(&["power-failure", "lose-unsynced"])
    }

    /// The fault that takes a node away from its peers.
    pub fn isolation(&self) -> Option<Target> {
        let is_among_peers = |target: &Target| {
            target.aim.as_ref().is_none_or(|aim| aim.peer.as_ref().is_none_or(|peer| *peer == aim.role))
        };
        let kill = || self.allowed(&["kill"]).filter(|_| self.draft.recovers() && !self.draft.limits_crashes());
        self.allowed(&["partition"]).filter(is_among_peers).or_else(|| self.allowed(&["pause"])).or_else(kill)
    }

    pub fn nodes(&self) -> &'a [String] {
        &self.planner.roles[self.situation.role].nodes
    }

    /// The nodes that are not away.
    pub fn present(&self) -> Vec<String> {
        let is_present = |node: &&String| self.absences.iter().all(|(_, away)| !away.contains(node));
        self.nodes().iter().filter(is_present).cloned().collect()
    }

    /// The same without the victim.
    pub fn others(&self) -> Vec<String> {
        self.present().into_iter().filter(|node| *node != self.victim).collect()
    }

    /// The nodes at the other end of the links of these ones. Clients keep their links, so that they see what a node does alone.
    pub fn far_ends(&self, target: &Target, near: &[String]) -> Vec<String> {
        let (whole, peer) = (&self.planner.setting, target.aim.as_ref().and_then(|aim| aim.peer.as_ref()));
        let roles = whole
            .features
            .roles
            .iter()
            .filter(|role| peer.map_or(!role.processes.is_empty(), |peer| *peer == role.name));
        let servers = Vec::from_iter(roles.flat_map(|role| &role.nodes).filter(|node| !near.contains(node)).cloned());
        if servers.is_empty() {
            whole.nodes.iter().filter(|node| !near.contains(node)).cloned().collect()
        } else {
            servers
        }
    }

    /// A cut around these nodes.
    pub fn partition(&self, target: &Target, near: &[String], direction: Direction, mode: PartitionMode) -> Kind {
        let (far, mode) = (self.far_ends(target, near), if self.draft.may_lose() { mode } else { PartitionMode::Hold });
        cut("", mode, near.iter().flat_map(|node| links(node, &far, direction)).collect())
    }

    pub fn now(&self) -> When {
        When::AtUs(self.now_us)
    }

    /// Adds a fault that lasts until it is lifted.
    pub fn add(&mut self, when: When, aim: Option<Aim>, kind: Kind) -> u32 {
        let id = self.draft.add(when, None, kind);
        let role = self.draft.setting.features.roles.first().filter(|_| self.planner.setting.has_roles());
        self.draft.plan.faults.last_mut().expect("it was just added").on = aim.or(role.map(|role| Aim::at(&role.name)));
        id
    }

    /// Takes these nodes away.
    pub fn isolate(&mut self, nodes: &[String], mode: PartitionMode) {
        let Some(target) = self.isolation() else { return };
        let is_cut = target.fault.is_of_links();
        for group in nodes.chunks(if is_cut { nodes.len().max(1) } else { 1 }) {
            let kind = match target.fault.name {
                "partition" => self.partition(&target, group, Direction::Both, mode),
                "pause" => Kind::Pause { node: group[0].clone() },
                _ => Kind::Kill { node: group[0].clone() },
            };
            let id = self.add(self.now(), target.aim.clone(), kind);
            self.absences.push((id, group.to_vec()));
        }
    }

    /// Takes just these nodes away, and lets all others come back.
    pub fn isolate_only(&mut self, nodes: &[String]) {
        let stays = |(_, away): &(u32, Vec<String>)| away.iter().all(|node| nodes.contains(node));
        let (kept, lifted): (Vec<_>, Vec<_>) = std::mem::take(&mut self.absences).into_iter().partition(stays);
        self.absences = kept;
        // After a reset, no old packets arrive, and no connection waits for its next retransmission.
        self.isolate(
            &Vec::from_iter(self.present().into_iter().filter(|node| nodes.contains(node))),
            PartitionMode::Reset,
        );
        lifted.into_iter().for_each(|(id, _)| self.lift(id));
    }

    /// Crashes a node in the mildest way that is allowed, and starts it again at once.
    pub fn restart(&mut self, node: &str) {
        let Some(target) = self.crash().or_else(|| self.power_failure().filter(|_| self.draft.recovers())) else {
            return;
        };
        let node = node.to_owned();
        let kind = match target.fault.name {
            "kill" => Kind::Kill { node },
            "restart" => Kind::Restart { node },
            "power-failure" => Kind::PowerFailure { nodes: vec![node], keep_ppm: 1_000_000, wait_us: 0 },
            _ => Kind::LoseUnsynced { node, keep_ppm: 1_000_000, wait_us: 0, new_file: false },
        };
        let for_us = kind.leaves_down().then_some(TICK_US / 2);
        self.add(self.now(), target.aim, kind);
        self.draft.plan.faults.last_mut().expect("it was just added").for_us = for_us;
    }

    /// Runs an action on a node.
    pub fn act(&mut self, name: &str, node: &str) -> u32 {
        self.add(self.now(), None, Kind::Action { name: name.to_owned(), node: node.to_owned(), peer: None })
    }

    /// Ends a fault.
    pub fn lift(&mut self, id: u32) {
        let is_new = |fault: &crate::plan::Fault| fault.id == id && fault.when.earliest_us() == Some(self.now_us);
        if self.draft.plan.scenes.last().is_none_or(|scene| scene.at_us < self.now_us)
            || self.draft.plan.faults.iter().any(is_new)
        {
            self.wait_for(Vec::new(), 0);
        }
        self.draft.plan.scenes.last_mut().expect("one has begun").lifts.push(id);
    }

    pub fn settle_us(&self) -> u64 {
        self.draft.setting.bound_ms.saturating_mul(1_000)
    }

    /// Waits until the whole system works. From then on the first name may stand for the leader.
    pub fn wait_until_it_works(&mut self, names_leader: bool) {
        self.now_us += if self.now_us == 0 { 0 } else { TICK_US };
        let leader = self.nodes().first().filter(|_| names_leader && self.draft.setting.leader).cloned();
        self.draft.plan.scenes.push(Scene::new(self.now_us, self.settle_us(), leader));
    }

    /// Waits until one of these holds, for at most this time.
    pub fn wait_for(&mut self, until: Vec<Condition>, wait_us: u64) {
        self.now_us += TICK_US;
        self.draft.plan.scenes.push(Scene { until: Some(until), ..Scene::new(self.now_us, wait_us, None) });
    }

    /// Waits until this holds, or this fault has struck, for as long as that may take on a healthy system.
    pub fn wait(&mut self, condition: Condition, or_fault: Option<u32>) {
        let election_us = self.draft.percent(ELECTION).max(1_000_000).min(self.settle_us());
        let (condition, wait_us) = match condition {
            // Tests make the load, and nothing shows which node serves them.
            Condition::Served(_) if self.draft.has_no_requests() => (None, self.draft.percent(ABSENCE)),
            Condition::Answered(_) if self.draft.has_no_requests() => (None, self.draft.percent(30)),
            Condition::Served(nodes) => (Some(Condition::Served(self.addressees(&nodes))), election_us),
            Condition::Answered(nodes) => (Some(Condition::Answered(self.addressees(&nodes))), election_us),
            Condition::Ready if !self.absences.is_empty() => (Some(condition), election_us),
            Condition::Tested | Condition::Ready | Condition::Fault(_) => (Some(condition), self.settle_us()),
        };
        self.wait_for(condition.into_iter().chain(or_fault.map(Condition::Fault)).collect(), wait_us);
    }

    /// The nodes that take the requests for these.
    pub fn addressees(&self, nodes: &[String]) -> Vec<String> {
        let serving = self.planner.setting.serving();
        let own = Vec::from_iter(nodes.iter().filter(|node| serving.contains(node)).cloned());
        if own.is_empty() { serving } else { own }
    }

    /// Sends so many requests to these nodes in turn, within this time or at the workload's rate. They are writes, or else of all
    /// kinds. Registers are new each time, so that no write covers the loss of an earlier one.
    pub fn send(&mut self, nodes: &[String], count: u64, within_us: Option<u64>, are_writes: bool) {
        let (write, rate) = (self.draft.setting.asks, u64::from(self.draft.wishes.rate));
        let within_us = within_us.unwrap_or(count * 1_000_000 / rate);
        let count = count.min(within_us.saturating_mul(rate).div_ceil(1_000_000));
        let keys = match write {
            Ask::Acquire => LOCKS,
            Ask::Write => (count / 10).clamp(KEYS, REGISTERS_MAX),
            _ => KEYS,
        };
        for (nth, node) in (0..count).zip(self.addressees(nodes).iter().cycle()) {
            let ask = if are_writes || nth < keys { write } else { self.draft.draw_ask(nth + 1).0 };
            let key = self.next_key
                + match write {
                    // One pair after the other, so that each part of a log has the last value of some register. The two take turns,
                    // or the write that a fault interrupts would replace the last acknowledged one.
                    Ask::Write if are_writes => (nth * keys / count / 2 * 2 + nth % 2) % keys,
                    _ if nth < keys => nth,
                    _ => self.draft.chance.random_range(0..keys),
                };
            self.draft.add_request(When::AtUs(self.now_us + within_us * nth / count), node.clone(), ask, key);
        }
        self.now_us += within_us;
        self.next_key += if write == Ask::Write { keys } else { 0 };
    }

    /// Makes so many writes as fast as these nodes serve them. A system that batches them needs fewer syncs and packets.
    pub fn write_in_burst(&mut self, nodes: &[String], count: u64) {
        let begin_us = self.now_us;
        let first = self.draft.plan.operations.len();
        self.send(nodes, count, None, true);
        let paced_us = self.now_us - begin_us;

        self.now_us = begin_us;
        for operation in &mut self.draft.plan.operations[first..] {
            self.now_us += 1;
            operation.when = When::AtUs(self.now_us);
        }
        self.wait_for(vec![Condition::Answered(self.addressees(nodes))], 2 * paced_us + self.settle_us());
    }

    /// Sends each kind of request to some nodes. A promise is only judged if the history has its requests.
    pub fn send_each_kind(&mut self) {
        let setting = self.draft.setting;
        let is_offered = |ask: &&Ask| {
            ask.belongs_to(setting.asks) && ask.parts() > 0 && ask.unsupported_by(&setting.features).is_none()
        };
        for ask in
            Ask::ALL.iter().filter(is_offered).filter(|ask| **ask != setting.asks && setting.asks != Ask::Broadcast)
        {
            for node in self.addressees(self.nodes()).into_iter().take(2) {
                // What follows an acquisition needs a lock that is free.
                let key = if setting.asks == Ask::Acquire { LOCKS + self.draft.broadcasts } else { self.first_key };
                self.draft.add_request(self.now(), node, *ask, key);
            }
        }
    }

    /// Sends so many writes for the keys that are in use.
    pub fn overwrite(&mut self, nodes: &[String], count: u64) {
        let next_key = std::mem::replace(&mut self.next_key, self.first_key);
        self.send(nodes, count, None, true);
        self.next_key = self.next_key.max(next_key);
    }

    /// Makes so many writes at these nodes, and waits for the replies.
    pub fn write(&mut self, nodes: &[String], count: u64) {
        self.send(nodes, count, None, true);
        self.wait(Condition::Answered(nodes.to_vec()), None);
    }

    fn has_leases(&self) -> bool {
        self.draft.setting.asks == Ask::Acquire && self.draft.setting.features.renewals
    }

    /// Clients of the other nodes take locks, and renew them until the heal.
    pub fn hold_locks(&mut self) {
        let nodes = self.addressees(&self.others());
        let keys = if self.has_leases() { HELD } else { 0..0 };
        for (key, node) in keys.zip(nodes.iter().cycle()) {
            // Each holder takes a client, and no node has more than its share of them.
            self.draft
                .plan
                .clients_max
                .iter_mut()
                .for_each(|most| *most += self.planner.setting.serving().len() as u32);
            // So their renewals are spread over a lease.
            self.now_us += self.lease_us() / 3 / (HELD.end - HELD.start);
            self.draft.add_request(self.now(), node.clone(), Ask::Renew, key);
            self.draft.plan.bodies.insert(self.draft.broadcasts, serde_json::json!({ "renewals": RENEWALS }));
        }
    }

    /// Other clients ask for these locks, during half a lease.
    pub fn contend(&mut self) {
        let nodes = self.addressees(&self.others());
        let keys = if self.has_leases() { HELD } else { 0..0 };
        for (key, node) in (0..CONTENDERS).flat_map(|_| keys.clone()).zip(nodes.iter().cycle()) {
            self.now_us += self.lease_us() / 2 / CONTENDERS / (HELD.end - HELD.start);
            self.draft.add_request(self.now(), node.clone(), Ask::Acquire, key);
        }
    }

    fn lease_us(&self) -> u64 {
        1_000 * self.draft.setting.features.lease_ms.unwrap_or(LEASE_MS)
    }

    /// Deletes a key, if the workload can. Maintenance often goes wrong where the latest change has left nothing.
    pub fn delete(&mut self) {
        let ask = match self.draft.setting.asks {
            Ask::Write if self.draft.setting.features.deletes => Ask::Delete,
            Ask::Put => Ask::Remove,
            _ => return,
        };
        let leader = self.addressees(&self.nodes()[..1]);
        self.write(&leader, 1);
        self.draft.add_request(self.now(), leader[0].clone(), ask, self.next_key.saturating_sub(KEYS));
        self.wait(Condition::Answered(leader), None);
    }

    /// Reads the keys of the episode and the oldest ones of the run at these nodes, and waits for the replies.
    pub fn read(&mut self, nodes: &[String]) {
        self.read_from(self.first_operation, nodes);
    }

    /// Like [`Self::read`], for the keys of all operations from this position on.
    pub fn read_from(&mut self, first_operation: usize, nodes: &[String]) {
        let read = self.draft.read();
        let operations = &self.draft.plan.operations;
        let meant = operations.iter().take(KEYS as usize).chain(&operations[first_operation..]);
        let keys = meant.map(|operation| if read.is_keyed() { operation.key } else { 0 });
        for key in BTreeSet::from_iter(keys) {
            self.addressees(nodes).into_iter().for_each(|node| self.draft.add_request(self.now(), node, read, key));
        }
        self.wait(Condition::Answered(nodes.to_vec()), None);
    }

    /// The whole plan.
    pub fn finish(self) -> Plan {
        let Self { mut draft, planner, now_us, .. } = self;
        (draft.setting, draft.plan.nodes, draft.plan.length_us) =
            (&planner.setting, planner.setting.serving(), now_us + TICK_US);
        draft.steady = draft.broadcasts;
        let begin_us = draft.plan.scenes.iter().find(|scene| scene.until.is_none()).map_or(0, |scene| scene.at_us);
        if draft.setting.asks == Ask::Put {
            draft.draw_watches();
        }

        // Watchers begin at 0, when the first start may be under way.
        for at_us in draft.plan.operations.iter_mut().filter_map(|operation| operation.when.earliest_us_mut()) {
            *at_us = begin_us.max(*at_us);
        }
        draft.plan.nodes.clone_from(&planner.setting.nodes);
        draft.sort();
        draft.enlarge_scenes();
        draft.add_details();
        draft.plan.surroundings.short_drain = true;
        draft.plan.surroundings.disk = planner.has_disks.then(Disk::default).or(draft.plan.surroundings.disk);
        draft.plan
    }
}
