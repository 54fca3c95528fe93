//! Limits: the number of nodes that the limit of open files allows.

use nix::sys::resource::{Resource, getrlimit};
use serde::Serialize;

use super::{Diagnosis, grouped};
use crate::executor::processes::needed_descriptors;

/// The most nodes in a run.
const NODES_MAX: u64 = 128;
/// The sizes to show.
const SIZES: &[u64] = &[3, 5, 10, 25, 50, 100, NODES_MAX];

/// The needs of a run with this many nodes, and whether the limit allows them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct NodesAllowed {
    /// The number of nodes.
    pub nodes: u64,
    /// The number of open files that they need.
    pub open_files: u64,
    /// Whether the limit allows them.
    pub allowed: bool,
}

/// Clusters of several sizes.
pub(crate) fn nodes_allowed() -> Vec<NodesAllowed> {
    let limit = limit();
    let row = |nodes: u64| NodesAllowed { nodes, open_files: needed_descriptors(nodes), allowed: fits(nodes, limit) };
    SIZES.iter().map(|nodes| row(*nodes)).collect()
}

/// Whether the limit of open files allows clusters of every size.
pub(crate) fn open_files() -> Diagnosis {
    of_limit(limit()).required()
}

fn of_limit(limit: u64) -> Diagnosis {
    let nodes_max = (1..=NODES_MAX).rev().find(|nodes| fits(*nodes, limit)).unwrap_or(0);
    let needed = needed_descriptors(NODES_MAX);
    let raise = format!("sudo prlimit --pid $$ --nofile={needed}:{needed}");
    let allowed = if limit == u64::MAX { "no limit".to_owned() } else { format!("limit {}", grouped(limit)) };
    match nodes_max {
        NODES_MAX => Diagnosis::ok("open files", format!("{allowed}, enough for {NODES_MAX} nodes")),
        2.. => Diagnosis::limited("open files", format!("{allowed}, enough for {nodes_max} nodes")).enabled_by(raise),
        _ => Diagnosis::missing("open files", format!("{allowed}, too low for 2 nodes")).enabled_by(raise),
    }
}

/// The hard limit, because a run raises the soft one itself.
fn limit() -> u64 {
    getrlimit(Resource::RLIMIT_NOFILE).map_or(0, |(_, hard)| hard)
}

fn fits(nodes: u64, limit: u64) -> bool {
    needed_descriptors(nodes) <= limit
}

#[cfg(test)]
mod tests {
    use super::of_limit;
    use crate::cli::doctor::Health;

    #[test]
    fn the_limit_decides_how_many_nodes_there_can_be() {
        for (limit, state, found) in [
            (u64::MAX, Health::Ok, "no limit, enough for 128 nodes"),
            (20_000, Health::Limited, "limit 20,000, enough for 81 nodes"),
            (1_024, Health::Limited, "limit 1,024, enough for 17 nodes"),
            (64, Health::Missing, "limit 64, too low for 2 nodes"),
        ] {
            let check = of_limit(limit);
            assert_eq!((check.state, check.found.as_str()), (state, found));
        }
    }
}
