//! Runs several items as a chain in one cluster, because starting and stopping a cluster costs more than most items do.
//!
//! A later episode could repair what an earlier one has damaged. So each has its own keys and ends by reading them, and
//! the next one begins only if the system works and its replicas agree.

use std::ops::Range;

use super::injection::{FaultMode, Injection};
use super::script::Script;
use super::situations::{Situation, State};
use super::{CrashState, Item, Task, calls};
use crate::plan::{Ask, Condition};

/// Where an item may stand in a chain.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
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
#[non_exhaustive]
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
    /// Whether the victim misses so much that its peers may have discarded it. A leader that has just repaired a peer
    /// often keeps its log for a while, so this only recurs on nodes that have just started.
    pub(super) fn needs_fresh_nodes(&self) -> bool {
        let lags = matches!(self.state, State::IsFarBehind | State::IsNeeded | State::IsDeposed);
        lags && self.prelude.writes > 0 && !self.prelude.restarts
    }
}

impl<'a> Script<'a> {
    pub fn chain_position(&self, injection: &Injection) -> ChainPosition {
        let Situation { state, prelude, .. } = self.situation;
        // A node that joins is absent until then, so earlier episodes would lack their victim.
        if !self.allows_chains() || matches!(state, State::FirstStart | State::Joins) {
            return ChainPosition::Alone;
        }

        // An action or a start works through all earlier data, so only a new cluster repeats the calls of the
        // recording.
        let counts_calls = injection.nth > 1 && self.situation.is_rare_work();
        let is_first =
            !prelude.is_short() || counts_calls || self.situation.needs_fresh_nodes() && self.crash_target().is_none();
        // Much data would slow down every later episode.
        let is_last = !prelude.is_short()
            || *state == State::Leaves
            || matches!(injection.mode, FaultMode::Error | FaultMode::Exact(CrashState::Damaged { .. }));
        match (is_first, is_last) {
            (true, true) => ChainPosition::Alone,
            (true, false) => ChainPosition::First,
            (false, true) => ChainPosition::Last,
            (false, false) => ChainPosition::Anywhere,
        }
    }

    fn allows_chains(&self) -> bool {
        let asks = self.builder.setting.main_request();
        // Most workloads judge only the final reads, when a peer may have repaired the victim.
        let sees_damage =
            self.planner.compares_replicas || self.planner.judges_each_read || self.planner.setting.nodes.len() == 1;
        // Tests judge a whole run, and locks are held throughout it.
        let has_tests = self.planner.has_tests || self.builder.has_no_requests();
        let has_episodes = !has_tests && ![Ask::Acquire, Ask::Own].contains(&asks);
        sees_damage && has_episodes && self.builder.setting.nodes_restart() && !self.builder.limits_crashes()
    }

    /// Adds the episodes of these items.
    pub fn play_all(&mut self, items: &'a [Item], round: u32) -> Vec<Episode> {
        let mut episodes = Vec::new();
        for (at, item) in items.iter().enumerate() {
            let first_scene = self.builder.plan.scenes.len();
            self.begin_episode(&item.victim_situation, at);
            let mut needs_data = Vec::new();
            let (faults, situation) = match &item.task {
                Task::Record => self.play(None),
                Task::Inject(injection) => self.play(Some(injection)),
                Task::Call(fault, requests) => {
                    self.play_calls(fault.as_ref().map(|fault| fault.kind(round == calls::BY_POSITION)), *requests)
                }
                Task::Break(connection, pattern) => {
                    let added = self.play_break(connection, *pattern);
                    self.ending = added.reconnect_scenes;
                    needs_data = added.needs_data;
                    (vec![added.first], 0..0)
                }
                Task::Sweep { target } => (vec![self.play_plain(*target)], 0..0),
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
        // Plain faults share a plan in any case, and then leave their verdict to its end.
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
