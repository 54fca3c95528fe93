//! Runs several items as a chain in one cluster, because starting and stopping a cluster costs more than most items do.
//!
//! A later episode could repair what an earlier one has damaged. So each has its own keys and ends by reading them, and
//! the next one begins only if the system works and its replicas agree.
//!
//! `chain_position` tells the worklist where an item may stand in a chain. `add_episodes` then writes the items of one
//! plan with a [`Script`], which only adds entries to the plan.

use std::ops::Range;

use super::injection::{FaultMode, Injection};
use super::script::Script;
use super::situations::{Situation, State};
use super::{CrashState, Item, Task, calls};
use crate::plan::{Ask, Condition};

/// Where an item may stand in a chain.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ChainPosition {
    /// The item needs a new cluster.
    First,
    /// The item leaves the cluster as healthy as it found it.
    Anywhere,
    /// The fault excuses its node for the rest of the run, or changes the members.
    Last,
    /// The item needs a run of its own.
    Alone,
}

/// The part of a plan that tries one item. Scenes are identified by their indices in the plan.
#[derive(Clone, Debug)]
pub struct Episode {
    /// The name of the victim in the plan.
    pub victim: String,
    /// All scenes of the episode.
    pub scenes: Range<usize>,
    /// The scenes whose waits come while the victim is in its situation.
    pub situation: Range<usize>,
    /// The scenes whose conditions have to hold, or else healthy copies may have hidden the damage.
    pub ending: Vec<usize>,
    /// The nodes that have to serve the reads before its last scene, because another episode follows.
    pub readers: Vec<String>,
    /// The ids of the link faults that have to hit data in flight.
    pub needs_data: Vec<u32>,
    /// The ids of the faults that have to take effect.
    pub(super) faults: Vec<u32>,
    /// Whether the victim's calls are counted from its next start.
    pub(super) counts_from_start: bool,
}

impl Situation {
    /// Whether the victim misses so many writes that its peers may have discarded them. That is repeatable only on
    /// nodes that have just started, because a leader that has repaired a peer often keeps its log for a while.
    pub(super) fn needs_fresh_nodes(&self) -> bool {
        let lags = matches!(self.state, State::IsFarBehind | State::IsNeeded | State::IsDeposed);
        lags && self.prelude.writes > 0 && !self.prelude.restarts
    }
}

impl<'a> Script<'a> {
    pub(crate) fn chain_position(&self, injection: &Injection) -> ChainPosition {
        let Situation { state, prelude, .. } = self.situation;
        // A node that joins is absent until then, so earlier episodes would lack their victim.
        if !self.allows_chains() || matches!(state, State::FirstStart | State::Joins) {
            return ChainPosition::Alone;
        }

        // An action or a start works through all earlier data, so only a new cluster repeats the calls of the
        // recording.
        let counts_calls = injection.nth > 1 && self.situation.is_rare_work();

        // A long prelude was recorded on a new cluster. Nodes that can't be restarted are only fresh in a new one.
        let needs_new_cluster =
            !prelude.is_short() || counts_calls || self.situation.needs_fresh_nodes() && self.allowed_crash().is_none();
        // Much data would slow down every later episode.
        let must_be_last = !prelude.is_short()
            || *state == State::Leaves
            || matches!(injection.mode, FaultMode::Error | FaultMode::Exact(CrashState::Damaged { .. }));
        match (needs_new_cluster, must_be_last) {
            (true, true) => ChainPosition::Alone,
            (true, false) => ChainPosition::First,
            (false, true) => ChainPosition::Last,
            (false, false) => ChainPosition::Anywhere,
        }
    }

    /// Whether each episode can be judged on its own, and leaves the cluster fit for the next.
    fn allows_chains(&self) -> bool {
        let main_request = self.builder.setting.main_request;
        // Most workloads judge only the final reads, when a peer may have repaired the victim.
        let episode_can_show_damage =
            self.planner.compares_replicas || self.planner.judges_each_read || self.planner.setting.nodes.len() == 1;
        // Tests judge a whole run, and locks are held throughout it.
        let has_tests = self.planner.has_tests || self.builder.has_no_requests();
        let can_be_judged_in_parts = !has_tests && ![Ask::Acquire, Ask::Own].contains(&main_request);
        episode_can_show_damage
            && can_be_judged_in_parts
            && self.builder.setting.nodes_restart()
            && !self.builder.limits_crashes()
    }

    /// Adds the episodes of these items.
    pub(crate) fn add_episodes(&mut self, items: &'a [Item], round: u32) -> Vec<Episode> {
        let mut episodes = Vec::new();
        for (at, item) in items.iter().enumerate() {
            let first_scene = self.builder.plan.scenes.len();
            self.begin_episode(&item.victim_situation, at);
            let mut needs_data = Vec::new();

            // Each task returns the ids of its faults, and the scenes during which the victim is in its situation.
            let (faults, situation) = match &item.task {
                Task::Record => self.add_situation_with_fault(None),
                Task::Inject(injection) => self.add_situation_with_fault(Some(injection)),
                Task::Call(fault, requests) => self
                    .add_call_episode(fault.as_ref().map(|fault| fault.kind(round == calls::BY_POSITION)), *requests),
                Task::Break(connection, pattern) => {
                    let added = self.add_break_episode(connection, *pattern);
                    self.ending = added.reconnect_scenes;
                    needs_data = added.needs_data;
                    (vec![added.first], 0..0)
                }
                Task::Sweep { fault_index } => (vec![self.add_sweep_episode(*fault_index)], 0..0),
            };

            let readers = if at + 1 < items.len() { self.end_episode() } else { Vec::new() };
            let ending = if item.is_recording() { Vec::new() } else { std::mem::take(&mut self.ending) };
            let scenes = first_scene..self.builder.plan.scenes.len();
            episodes.push(Episode {
                victim: self.victim.clone(),
                scenes,
                situation,
                ending,
                readers,
                needs_data,
                faults,
                counts_from_start: self.counts_from_start,
            });
        }
        episodes
    }

    /// Brings all nodes back and reads the episode's keys. Returns the nodes that have to serve those reads.
    fn end_episode(&mut self) -> Vec<String> {
        // Sweep items share a plan even then, and are judged only at its end.
        if !self.allows_chains() {
            return Vec::new();
        }

        let victim = [self.victim.clone()];
        self.isolate_only(&[]);
        self.wait(Condition::Ready, None);
        self.wait(Condition::Served(victim.to_vec()), None);
        // A peer can serve wrong data although all copies agree.
        if self.nodes().len() > 1 {
            self.read(&self.connected_peers());
        }
        if self.planner.compares_replicas || self.nodes().len() == 1 {
            self.read(&victim);
        } else {
            self.read_from(0, &victim);
        }
        self.serving_among(&victim)
    }
}
