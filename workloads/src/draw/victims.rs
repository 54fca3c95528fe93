//! The nodes that a plan has crashed or damaged so far. The model limits both for each role.

/// The victims of a plan, or of one role in it.
#[derive(Clone, Debug, Default)]
pub(super) struct Victims {
    /// The crashes that count towards the model's limit.
    crashed: Vec<CrashedNode>,
    /// The nodes of a real system whose files the plan damages.
    pub damaged: Vec<String>,
}

#[derive(Clone, Debug)]
struct CrashedNode {
    node: String,
    /// The earliest time at which the node is killed for good, us; `u64::MAX` if it restarts.
    death_us: u64,
}

impl Victims {
    /// The victims of all roles together.
    pub(super) fn of_all(roles: &[Self]) -> Self {
        Self {
            crashed: roles.iter().flat_map(|role| role.crashed.clone()).collect(),
            damaged: roles.iter().flat_map(|role| role.damaged.clone()).collect(),
        }
    }

    /// Records that `node` crashes and restarts, unless it is a victim already.
    pub(crate) fn record_restart(&mut self, node: &str) {
        if !self.has_crashed(node) {
            self.record_death(node, u64::MAX);
        }
    }

    /// Records that `node` is killed for good, at `death_us` or later.
    pub(crate) fn record_death(&mut self, node: &str, death_us: u64) {
        self.crashed.push(CrashedNode { node: node.to_owned(), death_us });
    }

    pub(crate) fn has_crashed(&self, node: &str) -> bool {
        self.crashed.iter().any(|crashed| crashed.node == node)
    }

    /// How much of the model's limit on crashes is used.
    pub(crate) fn crash_count(&self) -> usize {
        self.crashed.len()
    }

    pub(crate) fn first_crashed(&self) -> Option<&str> {
        Some(&self.crashed.first()?.node)
    }

    /// When the plan kills `node` for good at the earliest, us; `u64::MAX` if it never does.
    pub(crate) fn death_us(&self, node: &str) -> u64 {
        let crashes = self.crashed.iter().filter(|crashed| crashed.node == node);
        crashes.map(|crashed| crashed.death_us).min().unwrap_or(u64::MAX)
    }

    /// The earliest [`Self::death_us`] of any victim. `None` if there are no victims.
    pub(crate) fn first_death_us(&self) -> Option<u64> {
        self.crashed.iter().map(|crashed| crashed.death_us).min()
    }

    /// Whether the plan never kills `node` for good.
    pub(super) fn survives(&self, node: &str) -> bool {
        self.death_us(node) == u64::MAX
    }
}
