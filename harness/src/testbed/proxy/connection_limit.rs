//! Limits the proxy's connections: each needs file descriptors, which restarted nodes and the run's files need too.
//!
//! A node that opens more and more connections must not starve the others. So half of the capacity is first come, first
//! served, and the other half is divided evenly among the links.

use std::cell::Cell;

use nix::sys::resource::{Resource, getrlimit};

use super::framing::FrameFormat;

/// The descriptors for a node's pipes and similar.
const PER_NODE: u64 = 4;
/// The descriptors that are reserved for everything else.
const RESERVE: u64 = 32;

/// The current and the greatest number of connections.
#[derive(Debug)]
pub(super) struct ConnectionLimit {
    /// The connections that are open, on all links.
    open: Cell<u64>,
    /// The number of connections for which there are descriptors.
    capacity: u64,
    links: u64,
}

impl ConnectionLimit {
    /// The limit for a network of this size, within this process's limit on descriptors.
    pub(super) fn new(nodes: usize, framing: FrameFormat) -> Self {
        let allowed = getrlimit(Resource::RLIMIT_NOFILE).map_or(u64::MAX, |(soft, _)| soft);
        Self::under(allowed, nodes as u64, framing)
    }

    /// The limit on connections if the process may have `allowed` descriptors.
    fn under(allowed: u64, nodes: u64, framing: FrameFormat) -> Self {
        // Each link needs one descriptor for its listener.
        let links = (nodes * nodes.saturating_sub(1)).max(1);
        let left = allowed.saturating_sub(links + PER_NODE * nodes + RESERVE);

        // A connection has two sockets. HTTP responses return on the same ones, through a second handle of each.
        let per_connection = if framing == FrameFormat::Http { 4 } else { 2 };
        Self { open: Cell::new(0), capacity: left / per_connection, links }
    }

    /// Whether a link with this many connections may accept another one.
    pub(crate) fn allows_another(&self, on_link: usize) -> bool {
        let half = self.capacity / 2;
        let share_of_link = (half / self.links).max(1);
        self.open.get() < half || (on_link as u64) < share_of_link
    }

    /// Counts a new connection.
    pub(crate) fn acquire(&self) {
        self.open.set(self.open.get() + 1);
    }

    /// Counts the end of a connection.
    pub(crate) fn release(&self) {
        self.open.set(self.open.get() - 1);
    }
}

#[cfg(test)]
mod tests {
    use super::{ConnectionLimit, FrameFormat};

    #[test]
    fn a_link_that_takes_all_it_can_leaves_the_others_their_share() {
        let connection_limit = ConnectionLimit::under(1_024, 3, FrameFormat::Lines);
        let greedy = (0..)
            .take_while(|on_link| connection_limit.allows_another(*on_link))
            .inspect(|_| connection_limit.acquire())
            .count();
        let modest = (0..)
            .take_while(|on_link| connection_limit.allows_another(*on_link))
            .inspect(|_| connection_limit.acquire())
            .count();
        assert_eq!((greedy, modest), (243, 40));
    }

    #[test]
    fn where_there_is_hardly_any_room_each_link_has_one_connection() {
        let connection_limit = ConnectionLimit::under(10, 5, FrameFormat::Http);
        assert!(connection_limit.allows_another(0) && !connection_limit.allows_another(1));
    }
}
