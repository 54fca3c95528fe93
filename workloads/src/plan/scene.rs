//! The scenes of a plan, and the conditions that they wait for.

use std::collections::BTreeSet;
use std::ops::Range;

use serde::{Deserialize, Serialize};

use super::{Plan, When};

/// The beginning of a scene, which lasts until the next one. The plan's clock stops here until all nodes are ready and
/// a write has succeeded.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Scene {
    /// When the scene begins, us.
    pub at_us: u64,
    /// The longest wait, us.
    pub wait_us: u64,
    /// From now on, this name in the plan and the name of its role's current leader are swapped. Absent: names keep
    /// their meaning.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leader: Option<String>,
    /// The wait ends as soon as one of these holds. Absent: it ends when the system works.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub until: Option<Vec<Condition>>,
    /// The ids of the faults that are healed when the scene begins. Those that have not begun by then are dropped.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[serde(rename = "lifts")]
    pub heals: Vec<u32>,
    /// The ids of later faults that are dropped if a condition in `until` holds.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub skips: Vec<u32>,
    /// The check of the replicas after the wait. If it fails, the rest of the plan is skipped, and the end of the run
    /// judges them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub check: Option<SceneCheck>,
}

/// What has to be true of a real system for its plan to go on. Later load and faults could repair a wrong copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum SceneCheck {
    /// No two replicas keep different states at the same position. They may lag.
    NoDivergence,
    /// The system works, all replicas agree, and the latest registers can be written again. Such a scene begins a new
    /// episode.
    Recovered,
}

/// What a scene can wait for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub enum Condition {
    /// No node is starting.
    Ready,
    /// One of these nodes has acknowledged one more write.
    Served(Vec<String>),
    /// All requests to these nodes have ended.
    Answered(Vec<String>),
    /// The fault with this id has struck. An action, a restart or a change of the members has ended.
    Fault(u32),
    /// Every test of the load has ended once.
    Tested,
    /// Since the latest fault of links began, the node has opened a TCP connection, or resumed one that had lost
    /// packets.
    Connected {
        /// The node's name.
        node: String,
        /// The server's port. Absent: any.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        port: Option<u16>,
    },
    /// This node is the latest of its role to have claimed the leadership.
    Leads(String),
}

impl Scene {
    /// A scene that waits until the system works.
    pub(crate) fn new(at_us: u64, wait_us: u64, leader: Option<String>) -> Self {
        Self { at_us, wait_us, leader, until: None, heals: Vec::new(), skips: Vec::new(), check: None }
    }

    /// The nodes that the scene names.
    pub(crate) fn nodes(&self) -> impl Iterator<Item = &String> {
        let named = self.until.iter().flatten().flat_map(|condition| match condition {
            Condition::Served(nodes) | Condition::Answered(nodes) => &nodes[..],
            Condition::Connected { node, .. } | Condition::Leads(node) => std::slice::from_ref(node),
            Condition::Tested | Condition::Ready | Condition::Fault(_) => &[],
        });
        named.chain(&self.leader)
    }

    /// Removes the references to all other nodes and faults. If nothing is left to wait for, the scene begins at once.
    pub(crate) fn retain(&mut self, nodes: &BTreeSet<String>, faults: &BTreeSet<u32>) {
        self.heals.retain(|id| faults.contains(id));
        self.skips.retain(|id| faults.contains(id));
        let Some(until) = self.until.as_mut().filter(|until| !until.is_empty()) else { return };
        until.retain_mut(|condition| match condition {
            Condition::Served(named) | Condition::Answered(named) => {
                named.retain(|node| nodes.contains(node));
                !named.is_empty()
            }
            Condition::Connected { node, .. } | Condition::Leads(node) => nodes.contains(node),
            Condition::Fault(id) => faults.contains(id),
            Condition::Tested | Condition::Ready => true,
        });
        if until.is_empty() {
            self.wait_us = 0;
        }
    }
}

impl Plan {
    /// The times of the plan's episodes, in us. A plan without [`SceneCheck::Recovered`] is one episode.
    pub fn episodes(&self) -> Vec<Range<u64>> {
        let checks = self.scenes.iter().filter(|scene| scene.check == Some(SceneCheck::Recovered));
        let begins = checks.map(|scene| scene.at_us).filter(|at_us| (1..self.length_us).contains(at_us));
        let bounds = Vec::from_iter([0].into_iter().chain(begins).chain([self.length_us]));
        bounds.array_windows().map(|&[from_us, until_us]| from_us..until_us).collect()
    }

    /// How many scenes have begun by this time.
    pub fn scenes_until(&self, at_us: u64) -> usize {
        self.scenes.partition_point(|scene| scene.at_us <= at_us)
    }

    /// How often the names of these nodes have changed their meaning by this moment; `None` if that depends on the run.
    pub(crate) fn renamings(&self, when: &When, nodes: &[String]) -> Option<usize> {
        let renames = |scene: &&Scene| scene.leader.as_ref().is_some_and(|name| nodes.contains(name));
        let count = |scenes: &[Scene]| scenes.iter().filter(renames).count();
        match when.earliest_us() {
            Some(at_us) => Some(count(&self.scenes[..self.scenes_until(at_us)])),
            None => (count(&self.scenes) == 0).then_some(0),
        }
    }
}
