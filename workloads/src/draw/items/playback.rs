//! Writes the part of a plan that brings a [`Situation`] about, and injects the item's fault there.
//!
//! The entry point is `add_situation_with_fault`. It calls `prepare`, arms the fault, calls `enter_situation`, and lets
//! `add_ending` write the rest. Nothing runs here: the methods of [`Script`] only add entries to the plan. Within the
//! victim's role, the first node stands for the leader.

use std::ops::Range;

use super::injection::Injection;
use super::script::{FAILURE_DETECTED, RequestMix, Script};
use super::situations::{FEW_WRITES, Prelude, Situation, State};
use crate::draw::scenes::triggers::next_event;
use crate::plan::{Ask, Condition, Kind, PartitionMode, STARTS, SceneCheck, When};
use crate::setting::Role;

/// The most requests that come before everything else.
const WARM_UP_REQUESTS: u64 = 12;
/// How long a node's work may go on after it has served again, in percent of the patience.
const LINGER: u64 = 100;
/// Replaces [`LINGER`] for a long prelude.
const LONG_LINGER: u64 = 1_000;
/// How long a node may take to write its latest changes in the background, in percent of the patience.
const FLUSH: u64 = 30;
/// The wait for an event ends when its fault is healed, so this bound is never reached, us.
const FOR_EVER_US: u64 = 3_600_000_000;

// The builder's setting is that of the victim's role. `planner.setting` describes the whole system.
impl Script<'_> {
    /// Whether the system, with the faults that the user allows, can have the situation.
    pub(crate) fn is_possible(&self) -> bool {
        let Situation { state, prelude, .. } = self.situation;
        let node_count = self.nodes().len();
        let has_leader = self.builder.setting.leader;
        let can_isolate = self.allowed_isolation().is_some();

        let has_peers = self.has_peers();

        let has_state = match state {
            State::BacksUp | State::Votes | State::IsNeeded if !has_peers => false,
            State::Follows => true,
            // The first node leads either by election or as a fixed primary.
            State::Leads => (has_leader || !self.has_failover()) && node_count > 1,
            State::BacksUp => node_count > 2 && can_isolate,
            State::IsElected | State::Votes => has_leader && node_count > 2 && can_isolate && self.has_failover(),
            State::IsDeposed => has_leader && node_count > 1 && can_isolate && self.has_failover(),
            State::IsFarBehind | State::IsNeeded => node_count > 1 && can_isolate,
            // The crash must hit the whole node, not just one of its processes.
            State::Recovers => {
                self.allowed_crash().is_some_and(|allowed| allowed.aim.is_none_or(|aim| aim.process.is_none()))
            }
            State::Joins => self.first_allowed(&["join", "replace"]).is_some(),
            State::Leaves => self.first_allowed(&["leave"]).is_some(),
            State::Acts(action) => self.builder.actions.contains(action),
            State::FirstStart => {
                // Faults must be allowed during the first start, and one of them must kill nodes.
                self.planner.has_first_start && self.builder.fault_kinds.iter().any(|fault| fault.is_crash())
            }
        };

        // Long preludes are for the thresholds of a store, which only requests or tests can reach.
        let is_client = self.planner.is_client_role(self.situation.role);
        let prelude_has_use = prelude.is_short() || !is_client && !self.planner.has_no_client_load();

        // Restarting all other nodes needs a fault model that does not limit how many may crash.
        has_state
            && prelude_has_use
            && (has_peers || !prelude.peer_lags && !prelude.restarts)
            && (!prelude.is_busy || !self.planner.has_no_client_load())
            && (!prelude.peer_lags || node_count > 2 && can_isolate)
            && (!prelude.restarts || self.allowed_crash().is_some() && !self.builder.limits_crashes())
            && (!prelude.actions || self.builder.actions.iter().any(|action| action.on == Role::Any))
    }

    /// Whether the nodes of the victim's role may depend on each other, unlike the clients of a server.
    pub(crate) fn has_peers(&self) -> bool {
        let setting = &self.planner.setting;
        let role = &setting.roles[self.situation.role];
        !self.planner.is_client_role(self.situation.role) || setting.roles_communicate(role, role)
    }

    /// Whether the other nodes have to serve while the first one is isolated. Only the main role (0) can have a fixed
    /// primary, without which nothing is served.
    pub(crate) fn has_failover(&self) -> bool {
        self.situation.role > 0 || !self.planner.setting.fixed_primary
    }

    /// The largest minority that has neither the first node nor the last one.
    pub(crate) fn minority(&self) -> Vec<String> {
        self.nodes().iter().skip(1).take((self.nodes().len() - 1) / 2).cloned().collect()
    }

    /// A minority with the first node. It is as large as [`Self::minority`], and disjoint from it.
    pub(crate) fn first_minority(&self) -> Vec<String> {
        let minority = self.minority();
        self.nodes().iter().filter(|node| !minority.contains(node)).take(minority.len()).cloned().collect()
    }

    /// A trigger for the victim's next `event`.
    pub(crate) fn at_victim_event(&self, event: &str) -> When {
        next_event(event, Some(&self.victim), self.now_us..self.now_us + FOR_EVER_US)
    }

    /// The trigger from which the victim's disk calls are counted.
    pub(crate) fn call_counting_trigger(&self) -> When {
        if self.counts_from_start { self.at_victim_event(STARTS) } else { self.now() }
    }

    /// Writes the plan of a recording, or of this fault. Returns the ids of the faults that must take effect for the
    /// run to count, and the positions of the situation's scenes.
    pub(crate) fn add_situation_with_fault(&mut self, injection: Option<&Injection>) -> (Vec<u32>, Range<usize>) {
        let fault_keeping_victim_down = self.prepare();

        // If the victim is isolated by a kill, its situation begins with a start too.
        let is_killed = self.allowed_isolation().is_some_and(|allowed| allowed.fault.is_crash())
            && !self.connected_nodes().contains(&self.victim);
        self.counts_from_start = self.situation.is_start() || is_killed;

        // Arm the fault before the situation begins. Most faults cut the following waits short when they strike.
        let first_scene = self.builder.plan.scenes.len();
        let mut fault = injection.and_then(|injection| self.arm(injection));
        let awaited = if injection.is_some_and(Injection::ends_situation) { fault } else { None };
        let cause = self.enter_situation(fault_keeping_victim_down, awaited);

        // Give the victim's background work some time, unless the fault is due right at the end of the situation.
        let is_long = self.situation.prelude.is_long && matches!(self.situation.state, State::Follows | State::Leads);
        let is_at_end = injection.is_some_and(Injection::is_at_end);
        let linger_us = self.builder.percent_of_patience(if is_long { LONG_LINGER } else { LINGER });
        self.wait_for(Vec::from_iter(awaited.map(Condition::Fault)), if is_at_end { 0 } else { linger_us });
        let scenes = first_scene..self.builder.plan.scenes.len();

        if is_at_end && let Some(injection) = injection {
            let id = self.inject(injection);
            self.wait(Condition::Fault(id), None);
            fault = Some(id);
        }
        self.add_ending(injection.zip(fault));

        // A fault that hits a step proves the situation. Without a fault, the situation's cause needs an effect
        // instead. So does an action or a change of members before a fault at its end, since no step shows that it took
        // place.
        let is_command = matches!(self.situation.state, State::Acts(_) | State::Joins | State::Leaves);
        let needs_cause = fault.is_none() || is_at_end && is_command;
        let mut required = Vec::from_iter(fault);
        if needs_cause {
            required.extend(cause);
        }
        (required, scenes)
    }

    /// Waits for the system, and gives it some data.
    pub(crate) fn warm_up(&mut self) {
        if self.situation.state == State::FirstStart {
            self.wait_until_it_works();
        } else {
            self.wait_and_look_up_leader();
        }

        if self.episode == 0 {
            // In a workload with leases, clients of the other nodes take locks, and renew them until all faults end.
            self.hold_locks();
        } else {
            // The run goes on only if the replicas have recovered from the previous episode.
            self.builder.plan.scenes.last_mut().expect("one has begun").check = Some(SceneCheck::Recovered);
            // Restart all nodes if the victim is to miss many writes: a leader that has just repaired a peer often
            // keeps its log for a while.
            if self.situation.needs_fresh_nodes() {
                for node in self.nodes() {
                    self.restart(node);
                }
                self.wait_and_look_up_leader();
            }
        }

        let count = WARM_UP_REQUESTS.min(u64::from(self.builder.options.rate) / 2).max(FEW_WRITES);
        self.send(self.nodes(), count, None, RequestMix::Usual);
        self.send_each_kind();
        self.wait(Condition::Answered(self.nodes().to_vec()), None);
    }

    /// Writes everything before the situation. Returns the fault that keeps the victim down, if there is one.
    fn prepare(&mut self) -> Option<u32> {
        let state = &self.situation.state;
        let victim = [self.victim.clone()];
        let leader = &self.nodes()[..1];
        if *state == State::FirstStart {
            self.builder.plan.surroundings.from_first_start = true;
            return None;
        }
        self.warm_up();

        // Isolate the nodes that have to miss the prelude's writes.
        match state {
            State::Follows | State::Leads => return None,
            State::BacksUp | State::IsElected => self.isolate_only(&self.minority()),
            State::Votes | State::IsNeeded | State::IsFarBehind => self.isolate_only(&victim),
            State::IsDeposed => {
                // The cut is silent, because the victim must not notice it before it has accepted the writes.
                self.isolate(&victim, PartitionMode::Drop);
                // Send the writes just after the cut has begun.
                self.now_us += 2_000;
                self.send(&victim, 2 * FEW_WRITES, None, RequestMix::WritesOnly);
                self.wait(Condition::Served(self.connected_peers()), None);
            }
            _ if self.situation.prelude.peer_lags => {
                let (_up_to_date, lagging) = self.minorities_by_freshness();
                self.isolate_only(&lagging);
            }
            _ => {}
        }
        self.add_prelude(&if *state == State::IsDeposed { self.connected_peers() } else { leader.to_vec() });

        // Some states need one more step: the loss of the quorum, a delete for the action to meet, or the crash.
        match state {
            State::IsNeeded => {
                self.isolate(&self.minority(), PartitionMode::Reset);
                // Wait until the other nodes have given up on the minority.
                self.wait_for(Vec::new(), self.builder.percent_of_patience(FAILURE_DETECTED));
            }
            State::Acts(_) => {
                self.delete();
                // Background writes of the prelude would shift the count of the action's calls.
                self.wait_for(Vec::new(), self.builder.percent_of_patience(FLUSH));
            }
            State::Recovers => {
                let allowed = self.first_allowed(&["kill"])?;
                let id = self.add_fault(self.now(), allowed.aim, Kind::Kill { node: self.victim.clone() });
                self.wait(Condition::Fault(id), None);
                return Some(id);
            }
            _ => {}
        }
        None
    }

    fn send_prelude(&mut self, nodes: &[String]) {
        let Prelude { writes, is_long, .. } = self.situation.prelude;
        let begin_us = self.now_us;
        self.send(nodes, writes.max(FEW_WRITES), None, RequestMix::WritesOnly);
        if is_long && self.builder.setting.large_values {
            // The writes in this time get large values when the plan is finished.
            self.builder.deferred.large_value_times.push(begin_us..self.now_us);
        }
    }

    fn add_prelude(&mut self, writers: &[String]) {
        let Prelude { writes, restarts, actions, is_long, .. } = self.situation.prelude;
        // Transactions and locks would only conflict with each other in a burst.
        if writes > 0 && !is_long && [Ask::Write, Ask::Add, Ask::Put].contains(&self.builder.setting.main_request) {
            self.write_in_burst(writers, writes);
        } else {
            self.send_prelude(writers);
            self.wait(Condition::Answered(writers.to_vec()), None);
        }

        if is_long {
            self.wait_for(Vec::new(), self.builder.percent_of_patience(LONG_LINGER));
        }
        if actions {
            self.run_all_actions();
        }
        if restarts {
            for node in self.connected_peers() {
                self.restart(&node);
            }
            self.wait(Condition::Ready, None);
        }
        if restarts || actions {
            self.wait(Condition::Served(self.connected_nodes()), None);
        }
    }

    /// Runs each action that suits any node on all present nodes at once, one action after another.
    fn run_all_actions(&mut self) {
        for action in self.builder.actions.clone().iter().filter(|action| action.on == Role::Any) {
            let ids = Vec::from_iter(self.connected_nodes().iter().map(|node| self.add_action(&action.name, node)));
            for id in ids {
                self.wait(Condition::Fault(id), None);
            }
        }
    }

    /// Brings the situation about, and waits until it is over or the fault `awaited` has struck.
    /// `fault_keeping_victim_down` is the fault that keeps the victim down. Returns the fault that causes the
    /// situation.
    fn enter_situation(&mut self, fault_keeping_victim_down: Option<u32>, awaited: Option<u32>) -> Option<u32> {
        let node = self.victim.clone();
        let leader = &self.nodes()[..1];
        let served = Condition::Served(vec![node.clone()]);
        // The first of the faults that now isolate nodes.
        let isolation = self.isolations.first().map(|isolation| isolation.fault_id);

        let (end, cause) = match &self.situation.state {
            State::Follows | State::Leads | State::BacksUp => {
                // Without a leader, a node may receive none of the writes of others.
                let writers = if self.builder.setting.leader { leader.to_vec() } else { self.connected_nodes() };
                self.send_prelude(&writers);
                (Condition::Answered(writers), isolation)
            }
            State::IsElected | State::Votes => {
                // The leader goes and the lagging nodes return. The victim wins if it has the writes, or else votes.
                self.isolate_only(&self.first_minority());
                (Condition::Served(self.connected_nodes()), isolation)
            }
            State::IsNeeded => {
                self.isolate_only(&self.minority());
                (Condition::Served(self.connected_nodes()), isolation)
            }
            State::IsFarBehind | State::IsDeposed => {
                self.isolate_only(&[]);
                (served, isolation)
            }
            State::Recovers => {
                match fault_keeping_victim_down {
                    Some(id) => self.heal(id),
                    None => self.restart(&node),
                }
                self.wait(Condition::Ready, awaited);
                (served, fault_keeping_victim_down)
            }
            State::FirstStart => (Condition::Ready, None),
            state @ (State::Joins | State::Leaves | State::Acts(_)) => {
                let id = match state {
                    State::Acts(action) => self.add_action(&action.name, &node),
                    State::Leaves => self.add_fault(self.now(), None, Kind::Leave { node }),
                    _ if self.first_allowed(&["join"]).is_some() => {
                        self.add_fault(self.now(), None, Kind::Join { node })
                    }
                    _ => self.add_fault(self.now(), None, Kind::Replace { node }),
                };
                (Condition::Fault(id), Some(id))
            }
        };

        if self.situation.prelude.is_busy {
            self.overwrite(leader, self.situation.prelude.writes);
        }
        self.wait(end, awaited);

        // A node may pass writes on before it has caught up, but can't answer a read.
        if matches!(self.situation.state, State::IsFarBehind | State::IsDeposed) {
            // Read key 0 at the victim.
            self.builder.add_request(self.now(), self.victim.clone(), self.builder.read_request(), 0);
            self.wait(Condition::Answered(vec![self.victim.clone()]), awaited);
        }
        cause
    }
}
