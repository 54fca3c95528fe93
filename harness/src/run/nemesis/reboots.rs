//! Faults that kill nodes, damage their files, and restart them.
//!
//! Each step waits for the effects of the previous one: a start waits for the end of the old process, so that no line counts
//! for the wrong life. If a node is killed before it is ready, this is normal, and counted.

mod state;

use std::collections::VecDeque;

use serde_json::{Value, json};
use temblor_checkers::header::Crashes;
use temblor_workloads::faults::{class_of, name_of};
use temblor_workloads::plan::{Kind, READY};
use temblor_workloads::reboot::{RebootStep, steps};

use super::machines::merge;
use super::{Active, What};
use crate::run::conductor::Conductor;
use crate::run::nodes::state::{ClusterNode, MemberState, Stage};
use crate::run::order::{Admin, Order, Outcome, Synced};
use crate::run::recorder::Type;
use crate::run::schedule::{ScheduleEntry, position};
pub(super) use state::Reboot;
use state::cuts_power;

const UNREPORTED: &str =
    "the nodes report no syncs, so lose-unsynced had nothing to drop; use --disk ext4 to let temblor track syncs";

impl Conductor<'_> {
    /// Begins such a fault, with its length in us, if it has one.
    pub(super) fn reboot(&mut self, id: u32, kind: &Kind, for_us: Option<u64>) -> Result<(), String> {
        // A machine has power even while its node is down.
        let is_of_power = matches!(kind, Kind::PowerFailure { .. });
        let victim =
            kind.victim().map(|name| if is_of_power { self.named(name) } else { self.target(name) }).transpose()?;
        self.reboot_of(id, kind, victim, for_us)
    }

    /// The same, once its single node is known, if it has one.
    pub(super) fn reboot_of(
        &mut self,
        id: u32,
        kind: &Kind,
        victim: Option<usize>,
        for_us: Option<u64>,
    ) -> Result<(), String> {
        let (f, mut value) = (name_of(kind), json!({ "id": id, "class": class_of(kind) }));
        let is_of_power = matches!(kind, Kind::PowerFailure { .. });
        let is_graceful = matches!(kind, Kind::Shutdown { .. }) || kind.changes_version() && self.task.is_real;
        let stopping = victim.filter(|_| is_graceful);
        if let Some(node) = stopping.filter(|node| self.stopped_by(*node).is_some()) {
            return Err(format!("{} is shutting down", self.name(node)));
        }
        let nodes = self.hit_by(kind)?;
        let first_up = nodes.iter().find(|node| self.nodes[**node].is_up()).map(|node| self.name(*node));
        let nodes: Vec<String> = nodes.into_iter().map(|node| self.name(node).to_owned()).collect();
        if is_of_power {
            value["nodes"] = json!(nodes);
        }
        let target = match victim {
            Some(victim) => {
                let name = self.name(victim);
                value["node"] = json!(name);
                name
            }
            None => first_up.or(is_of_power.then_some("")).ok_or("every node is down")?,
        };
        self.recorder.nemesis(Type::Invoke, f, &value);
        let comes_back = for_us.is_some() || self.task.header.crashes == Crashes::Recover;
        let returns = comes_back || !matches!(kind, Kind::Kill { .. });
        let mut reboot = Reboot::new(kind, steps(kind, target, &nodes), returns);
        reboot.steps.retain(|step| first_up.is_some() || !matches!(step, RebootStep::AwaitWrite(..)));
        reboot.stopping = stopping.map(|node| (node, self.now_ns));
        self.orders.extend(stopping.map(|node| Order::Administer { fault: id, node, admin: Admin::Terminate }));
        if let Some(node) = victim.filter(|_| kind.needs_disk()) {
            reboot.awaits_since_ns = Some(self.now_ns);
            self.orders.push(Order::AwaitIo { fault: id, node, kind: kind.clone() });
        }
        self.faults.insert(id, Active { f, value, what: What::Reboot(reboot) });
        self.go_on(id);
        Ok(())
    }

    /// The nodes that a fault names, each once, or else all.
    fn hit_by(&self, kind: &Kind) -> Result<Vec<usize>, String> {
        let mut nodes = Vec::new();
        for name in kind.victims() {
            nodes.extend(Some(self.named(name)?).filter(|node| !nodes.contains(node)));
        }
        Ok(if nodes.is_empty() { self.all_aimed_at() } else { nodes })
    }

    /// Restarts a node that has stopped because of a fault, whose op has ended.
    pub(in crate::run) fn restart_stopped(&mut self, id: u32, f: &'static str, node: usize) {
        let mut reboot = Reboot::new(&Kind::Kill { node: self.name(node).to_owned() }, VecDeque::new(), true);
        reboot.is_lifted = true;
        reboot.is_told = true;

        // The fault may be restarting another node already.
        let active = self.faults.entry(id).or_insert(Active { f, value: Value::Null, what: What::Reboot(reboot) });
        if let What::Reboot(reboot) = &mut active.what {
            reboot.down.insert(node);
        }
        self.go_on(id);
    }

    /// Kills and restarts a node for a fault whose op has ended.
    pub(super) fn restart_running(&mut self, id: u32, f: &'static str, node: usize) {
        let name = self.name(node).to_owned();
        let mut reboot = Reboot::new(&Kind::Kill { node: name.clone() }, [RebootStep::Kill(name)].into(), true);
        (reboot.is_lifted, reboot.is_told) = (true, true);
        self.faults.insert(id, Active { f, value: Value::Null, what: What::Reboot(reboot) });
        self.go_on(id);
    }

    /// Whether a fault is still killing and restarting nodes.
    pub(in crate::run) fn is_rebooting(&self) -> bool {
        self.faults.values().any(|active| matches!(&active.what, What::Reboot(reboot) if reboot.is_under_way()))
    }

    /// Whether a fault has a node down, and will restart it.
    pub(super) fn is_kept_down(&self, node: usize) -> bool {
        let keeps = |reboot: &Reboot| reboot.down.contains(&node) || reboot.dying.contains(&node);
        self.faults.values().any(|active| matches!(&active.what, What::Reboot(reboot) if keeps(reboot)))
    }

    /// Handles the end of a shutdown's daemons. The kill that follows ends the adapter, and whatever has not ended in time.
    pub(super) fn terminated(&mut self, id: u32, outcome: Outcome) {
        let Some(Active { what: What::Reboot(reboot), value, .. }) = self.faults.get_mut(&id) else { return };
        let Some((_, since_ns)) = reboot.stopping.take() else { return };
        match outcome {
            Outcome::Terminated { statuses, is_complete: true } => {
                (value["statuses"], value["stopped_us"]) = (json!(statuses), json!((self.now_ns - since_ns) / 1_000));
            }
            Outcome::Refused(why) => value["reason"] = json!(why),
            _ => value["reason"] = json!("the daemons did not end within 10 s of SIGTERM, and were killed"),
        }
        self.go_on(id);
    }

    /// Records how a process has ended after SIGTERM. The shutdown may never be complete.
    pub(in crate::run) fn add_status(&mut self, node: usize, daemon: &str, status: &str) {
        if let Some(active) = self.stopped_by(node).and_then(|id| self.faults.get_mut(&id)) {
            active.value["statuses"][daemon] = json!(status);
        }
        self.note_termination(node, daemon, status);
    }

    /// Ends the shutdown of a node that has exited meanwhile.
    pub(in crate::run) fn end_shutdown_of(&mut self, node: usize) {
        if let Some(id) = self.stopped_by(node) {
            // In a closed loop, a crash has restarted it already.
            if let Some(Active { what: What::Reboot(reboot), .. }) = self.faults.get_mut(&id)
                && self.task.plan.surroundings.closed_loop
            {
                reboot.steps.clear();
            }
            self.terminated(id, Outcome::Refused("the node exited before its daemons had ended".to_owned()));
        }
    }

    /// The shutdown that waits for the daemons of a node.
    pub(in crate::run) fn stopped_by(&self, node: usize) -> Option<u32> {
        let stops = |reboot: &Reboot| reboot.stopping.is_some_and(|(its, _)| its == node);
        self.faults.iter().find_map(|(id, active)| matches!(&active.what, What::Reboot(of) if stops(of)).then_some(*id))
    }

    /// Continues after a pause, or after the longest wait for a write.
    pub(super) fn turn_reboot(&mut self, id: u32) {
        let awaits = |active: &Active| matches!(&active.what, What::Reboot(of) if of.awaits_since_ns.is_some());
        if self.task.header.disk.is_some() && self.faults.get(&id).is_some_and(awaits) {
            // Otherwise the disk would stop at a later write, and nobody would kill its node.
            return self.orders.push(Order::Forget(id));
        }
        self.stop_waiting(id);
        self.go_on(id);
    }

    /// Ends the fault, and restarts the nodes that are still down.
    pub(super) fn lift_reboot(&mut self, id: u32) {
        let Some(Active { what: What::Reboot(reboot), .. }) = self.faults.get_mut(&id) else { return };
        (reboot.is_lifted, reboot.rests_until_ns) = (true, 0);
        if reboot.awaits_since_ns.is_some() {
            // If the node has already written, this fault is killing it.
            return self.orders.push(Order::Forget(id));
        }
        if reboot.stopping.is_none() {
            reboot.steps.clear();
        }
        self.go_on(id);
    }

    /// Handles the write of the node that this fault waits for.
    pub(in crate::run) fn wrote(&mut self, id: u32) {
        if self.stop_waiting(id) {
            self.note_disruption();
            self.go_on(id);
        }
    }

    /// Handles the call that this fault waits for.
    pub(in crate::run) fn caught(&mut self, id: u32, evidence: Value) {
        self.faults.entry(id).and_modify(|active| merge(&mut active.value, evidence));
        self.wrote(id);
    }

    /// The node had not written when the wait ended.
    pub(in crate::run) fn forgotten(&mut self, id: u32) {
        self.stop_waiting(id);
        if let Some(Active { what: What::Reboot(reboot), value, .. }) = self.faults.get_mut(&id) {
            if reboot.is_lifted {
                reboot.steps.clear();
            }
            if reboot.kind.needs_disk() {
                value["reason"] = json!("no such call came");
            }
            self.go_on(id);
        }
    }

    /// Handles the end of a node that this fault killed.
    pub(in crate::run) fn dead(&mut self, id: u32, node: usize, status: &str) {
        // The power may have failed since the kill. That comes first, because this fault may restart the node at once.
        let awaits = |(other, active): (&u32, &Active)| match &active.what {
            What::Reboot(of) if of.were_down.contains(&node) && of.dying.contains(&node) => {
                Some((*other, of.kind.clone()))
            }
            _ => None,
        };
        for (other, kind) in Vec::from_iter(self.faults.iter().filter_map(awaits)) {
            self.damage(other, node, kind);
        }
        let name = self.name(node);
        let Some(Active { what: What::Reboot(reboot), f, value }) = self.faults.get_mut(&id) else { return };
        if *f == "kill" {
            value["status"] = json!(status);
        } else {
            let value = json!({ "of": id, "class": "kill", "node": name, "status": status });
            self.recorder.nemesis(Type::Ok, "kill", &value);
        }
        let kind = reboot.kind.clone();
        if cuts_power(&kind) { self.damage(id, node, kind) } else { self.damaged(id, node, Vec::new()) }
    }

    fn damage(&mut self, id: u32, node: usize, kind: Kind) {
        let state = &self.nodes[node];
        let (bytes, is_complete) = (state.synced.clone(), state.reports_syncs);
        let synced = Synced { bytes, reported: self.reported_files(), is_complete };
        self.orders.push(Order::Damage { fault: id, node, kind, synced });
    }

    /// Handles the damage to a killed node's files.
    pub(in crate::run) fn damaged(&mut self, id: u32, node: usize, mut files: Vec<Value>) {
        let name = self.name(node);
        let is_founded = !self.phases.is_in_first_start();
        let Some(Active { what: What::Reboot(reboot), .. }) = self.faults.get_mut(&id) else { return };
        if matches!(reboot.kind, Kind::PowerFailure { .. }) {
            files.iter_mut().for_each(|file| file["node"] = json!(name));
        }
        if is_founded && matches!(reboot.kind, Kind::Wipe { .. }) {
            self.view.wiped.insert(node);
        }
        let reports = |node: &ClusterNode| node.reports_syncs || !node.synced.is_empty();
        let is_blind = self.task.header.disk.is_none() && !self.nodes.iter().any(reports);
        let is_named = self.task.plan.requested.iter().any(|name| name == "lose-unsynced");
        if is_blind && is_named && !self.report.notes.iter().any(|note| note == UNREPORTED) {
            self.report.notes.push(UNREPORTED.to_owned());
        }
        let impairs = reboot.kind.damages() && !files.is_empty() && self.task.header.disk.is_some();
        reboot.damage.extend(files);
        reboot.dying.remove(&node);
        reboot.down.extend((!reboot.were_down.contains(&node)).then_some(node));
        if impairs {
            self.nodes[node].has_damaged_files = true;
            self.impair(id, node);
        }
        self.go_on(id);
    }

    /// Handles a node that is ready, which is the evidence if a fault restarted it.
    pub(in crate::run) fn restarted(&mut self, node: usize) {
        let Some(id) = self.is_started_by(node) else { return };
        let state = &self.nodes[node];
        let ready_us = (self.now_ns - state.started_ns) / 1_000;
        let value =
            json!({ "of": id, "node": self.name(node), "incarnation": state.incarnation, "ready_us": ready_us });
        self.recorder.nemesis(Type::Ok, "restart", &value);
        self.reached.restarts += 1;
        self.happened(READY, node);
        self.go_on(id);
    }

    /// Handles a node that ended before it was ready.
    pub(in crate::run) fn ended_early(&mut self, node: usize, is_killed: bool) {
        let Some(id) = self.is_started_by(node) else { return };
        if let Some(Active { what: What::Reboot(reboot), .. }) = self.faults.get_mut(&id) {
            reboot.before_ready += 1;
        }
        let how = if is_killed { "killed" } else { "exited" };
        let value = json!({ "of": id, "node": self.name(node), "reason": format!("{how} before it was ready") });
        self.recorder.nemesis(Type::Info, "restart", &value);
        self.go_on(id);
    }

    /// Handles a node that failed to start. Returns whether a fault had restarted it.
    pub(in crate::run) fn not_restarted(&mut self, node: usize, why: &str) -> bool {
        let Some(id) = self.is_started_by(node) else { return false };
        if let Some(Active { what: What::Reboot(reboot), .. }) = self.faults.get_mut(&id) {
            reboot.starts -= 1;
        }
        let incarnation = self.nodes[node].incarnation;
        let value = json!({ "of": id, "node": self.name(node), "incarnation": incarnation, "reason": why });
        self.recorder.nemesis(Type::Fail, "restart", &value);
        self.go_on(id);
        true
    }

    /// Takes the fault that restarted a node and waits for it.
    fn is_started_by(&mut self, node: usize) -> Option<u32> {
        if let Some(id) = self.phases.faulty_nodes().end_restart(node) {
            return Some(id);
        }
        self.faults.iter_mut().find_map(|(id, active)| match &mut active.what {
            What::Reboot(reboot) => reboot.starting.remove(&node).then_some(*id),
            _ => None,
        })
    }

    /// Ends the wait for a write. Returns whether there was one.
    fn stop_waiting(&mut self, id: u32) -> bool {
        let Some(Active { what: What::Reboot(reboot), value, .. }) = self.faults.get_mut(&id) else { return false };
        let since_ns = reboot.awaits_since_ns.take();
        if let Some(since_ns) = since_ns {
            value["waited_us"] = json!((self.now_ns - since_ns) / 1_000);
        }
        since_ns.is_some()
    }

    /// Executes steps until one must wait, or none is left.
    fn go_on(&mut self, id: u32) {
        let Some(mut active) = self.faults.remove(&id) else { return };
        let What::Reboot(reboot) = &mut active.what else {
            self.faults.insert(id, active);
            return;
        };
        let rests = self.take_steps(id, active.f, reboot);
        let is_quiet = !rests && reboot.dying.is_empty();
        if is_quiet && reboot.kind.leaves_down() {
            self.complete_reboot_op(active.f, reboot, &mut active.value);
            reboot.is_lifted |= self.task.plan.surroundings.closed_loop && reboot.returns;
        }
        if is_quiet && reboot.is_lifted {
            for node in std::mem::take(&mut reboot.down) {
                if self.cluster().stays_faulty(node) {
                    self.phases.faulty_nodes().keep_down(node, id, active.f);
                } else {
                    self.start_again(id, node, reboot);
                }
            }
        }
        // A real node that is cut off for good may never get ready, and nobody needs it to.
        let cut_off =
            reboot.starting.iter().copied().filter(|node| self.task.is_real && self.cluster().stays_faulty(*node));
        for node in cut_off.collect::<Vec<_>>() {
            reboot.starting.remove(&node);
            if self.task.plan.surroundings.faulty_return {
                self.phases.faulty_nodes().adopt_restart(node, id);
                continue;
            }
            let value = json!({ "of": id, "node": self.name(node), "reason": "cut off for good before it was ready" });
            self.recorder.nemesis(Type::Info, "restart", &value);
        }
        let is_over = is_quiet && reboot.starting.is_empty();
        if is_over {
            self.complete_reboot_op(active.f, reboot, &mut active.value);
        }
        let stays = reboot.returns && reboot.kind.leaves_down() && !reboot.is_lifted;
        if is_over && !stays {
            self.schedule.fault_ended(self.now_ns, id);
        } else {
            self.faults.insert(id, active);
        }
    }

    /// Completes the fault's op, once.
    fn complete_reboot_op(&mut self, f: &str, reboot: &mut Reboot, value: &mut Value) {
        if !std::mem::replace(&mut reboot.is_told, true) {
            let has_bitten = reboot.add_evidence(f, value);
            self.sightings.crashes.extend(value["id"].as_u64().filter(|_| reboot.kills > 0 && !reboot.kind.damages()));
            self.recorder.nemesis(if has_bitten { Type::Ok } else { Type::Info }, f, &*value);
        }
    }

    /// Whether there are more steps to wait for.
    fn take_steps(&mut self, id: u32, f: &str, reboot: &mut Reboot) -> bool {
        if reboot.awaits_since_ns.is_some() || reboot.stopping.is_some() || self.now_ns < reboot.rests_until_ns {
            return true;
        }
        // An operator waits for each node. Only a plan with scenes has the time for that.
        if matches!(reboot.kind, Kind::RollingRestart { .. })
            && !self.task.plan.scenes.is_empty()
            && reboot.starting.iter().any(|node| !self.cluster().stays_faulty(*node))
        {
            return true;
        }
        while let Some(step) = reboot.steps.pop_front() {
            match step {
                RebootStep::Kill(node) => self.kill_for(id, f, position(self.task.plan, &node), reboot),
                step if !reboot.dying.is_empty() => {
                    reboot.steps.push_front(step);
                    return true;
                }
                RebootStep::Start(node) => {
                    let node = position(self.task.plan, &node);
                    if reboot.down.remove(&node) {
                        self.start_again(id, node, reboot);
                    }
                }
                RebootStep::Wait(us) => {
                    reboot.rests_until_ns = self.now_ns + us * 1_000;
                    self.schedule.push(reboot.rests_until_ns, ScheduleEntry::Turn(id));
                    return true;
                }
                RebootStep::AwaitWrite(node, wait_us, write) => {
                    reboot.awaits_since_ns = Some(self.now_ns);
                    self.schedule.push(self.now_ns + wait_us * 1_000, ScheduleEntry::Turn(id));
                    let node = position(self.task.plan, &node);
                    self.orders.push(Order::AwaitWrite { fault: id, node, write, wait_us });
                    return true;
                }
            }
        }
        false
    }

    fn kill_for(&mut self, id: u32, f: &str, node: usize, reboot: &mut Reboot) {
        // What a crashed process has written is in the memory of its machine until the power fails.
        if !self.nodes[node].is_up() && matches!(reboot.kind, Kind::PowerFailure { .. }) {
            reboot.dying.insert(node);
            reboot.were_down.insert(node);
            self.orders.push(Order::CutPower(node));
            if self.nodes[node].stage == Stage::Down {
                self.damage(id, node, reboot.kind.clone());
            }
        }
        if !self.nodes[node].is_up() {
            return;
        }
        if f != "kill" {
            let value = json!({ "of": id, "class": "kill", "node": self.name(node) });
            self.recorder.nemesis(Type::Invoke, "kill", &value);
        }
        self.nodes[node].killed_by = Some(id);
        reboot.kills += 1;
        reboot.dying.insert(node);
        if cuts_power(&reboot.kind) {
            self.orders.push(Order::CutPower(node));
        }
        self.orders.push(Order::Kill(node));
    }

    fn start_again(&mut self, id: u32, node: usize, reboot: &mut Reboot) {
        if self.nodes[node].stage != Stage::Down || self.nodes[node].membership == MemberState::Out {
            return;
        }
        let value = json!({ "of": id, "node": self.name(node), "incarnation": self.nodes[node].incarnation + 1 });
        self.recorder.nemesis(Type::Invoke, "restart", &value);
        reboot.starts += 1;
        reboot.starting.insert(node);
        self.begin_life(node);
    }
}
