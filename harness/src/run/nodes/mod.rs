//! The nodes of a run: their state, their roles, their output, and how they exit.

mod cluster;
mod crashes;
mod excuses;
mod leaders;
mod lifecycle;
mod logged_errors;
mod offers;
pub(super) mod outputs;
pub(crate) mod restarts;
mod starts;
pub(super) mod state;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::ops::{Deref, DerefMut};

use self::offers::Offers;
use self::state::ClusterNode;
use crate::run::commands::Places;
use crate::store::excused_exits::ObservedExit;
use crate::store::logged_errors::LoggedErrors;
use crate::systems::daemons::{Layout, MemberView};

/// The nodes, and what the run knows about them as a cluster. As a slice, it has the state of each node by its position
/// in the plan.
#[derive(Debug)]
pub(crate) struct Nodes {
    states: Vec<ClusterNode>,
    /// The cluster's membership as it is shown to the system's commands.
    pub(super) members: MemberView,
    /// The latest claim to lead each role, as `(term, node)`. Claims without a term are numbered in their order.
    pub leaders: BTreeMap<usize, (u64, usize)>,
    /// By node: its latest claim, unless its log shows that it has stepped down since.
    standing_claims: BTreeMap<usize, leaders::Claim>,
    /// By the id of a partition in force: the links that it cuts.
    pub cut_links: BTreeMap<u32, Places>,
    /// The kinds of events that nodes announced they would report, and those they did report.
    pub(super) offers: Offers,
    /// For each role, the two nodes whose names have changed places. A plan can't know who will lead, so a scene may
    /// swap one name with that of the current leader.
    swapped: BTreeMap<usize, (usize, usize)>,
    /// The exits and crashes that faults have excused.
    excused_exits: Vec<ObservedExit>,
    /// The programming errors in the logs, without the latest one of each node.
    logged_errors: LoggedErrors,
}

impl Nodes {
    /// So many nodes with these roles, of which none has started.
    pub(crate) fn new(count: usize, layout: &Layout) -> Self {
        let state_of = |node| ClusterNode { has_adapter: layout.role(node).serves, ..ClusterNode::default() };
        Self {
            states: (0..count).map(state_of).collect(),
            members: MemberView::default(),
            leaders: BTreeMap::new(),
            standing_claims: BTreeMap::new(),
            cut_links: BTreeMap::new(),
            offers: Offers::default(),
            swapped: BTreeMap::new(),
            excused_exits: Vec::new(),
            logged_errors: LoggedErrors::default(),
        }
    }

    pub(crate) fn members(&self) -> &MemberView {
        &self.members
    }
}

impl Deref for Nodes {
    type Target = [ClusterNode];

    fn deref(&self) -> &Self::Target {
        &self.states
    }
}

impl DerefMut for Nodes {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.states
    }
}
