//! File descriptors: proxies between all nodes need many, so temblor raises the limit before it opens anything.

use anyhow::{Context, Result, bail};
use nix::sys::resource::{Resource, getrlimit, setrlimit};

use crate::host::text::counted;

/// A listener and the two ends of a connection for each link.
const PER_LINK: u64 = 3;
/// Three pipes for each node, and one descriptor to wait for it. Nodes in network namespaces need two more pipes, but
/// no proxied links.
const PER_NODE: u64 = 4;
/// Files, signals, the runtime itself.
const PER_RUN: u64 = 64;
/// The descriptors for the runtime, the reaper and the files of a run without nodes.
const MINIMUM: u64 = 32;

/// Ensures that there are enough descriptors for this many simultaneous runs with this many nodes each.
///
/// # Errors
/// The hard limit is too low. The message has both numbers, and nothing has been opened yet.
pub(crate) fn provide(nodes: usize, runs: usize) -> Result<()> {
    let needed = needed(nodes as u64) * runs as u64;
    let (soft, hard) = getrlimit(Resource::RLIMIT_NOFILE).context("failed to read the open file limit")?;
    if needed > hard {
        let at_once = if runs > 1 { format!(" in {runs} parallel runs") } else { String::new() };
        bail!(
            "{nodes} nodes{at_once} need {needed} open files, but the limit is {hard}, enough for {}; \
             root can raise it: ulimit -n {needed}",
            counted(nodes_within(hard), "node", "nodes")
        );
    }

    if needed > soft {
        raise_open_file_limit()?;
    }
    Ok(())
}

/// Raises the soft limit on open files to the hard limit.
pub(super) fn raise_open_file_limit() -> Result<()> {
    let raised =
        getrlimit(Resource::RLIMIT_NOFILE).and_then(|(_, hard)| setrlimit(Resource::RLIMIT_NOFILE, hard, hard));
    raised.context("failed to raise the open file limit")
}

/// Ensures that there are enough descriptors for every command, even without nodes; otherwise the runtime would panic.
///
/// # Errors
/// The hard limit is too low.
pub(crate) fn provide_least() -> Result<()> {
    let (soft, hard) = getrlimit(Resource::RLIMIT_NOFILE).context("failed to read the open file limit")?;
    if hard < MINIMUM {
        bail!("the open file limit is {hard}, but temblor needs {MINIMUM}; root can raise it: ulimit -n {MINIMUM}");
    }
    if soft < MINIMUM {
        raise_open_file_limit()?;
    }
    Ok(())
}

/// The largest number of nodes within a limit.
fn nodes_within(limit: u64) -> usize {
    (0_u64..).take_while(|nodes| needed(*nodes) <= limit).count().saturating_sub(1)
}

/// The number of descriptors for a run with this many nodes.
pub(crate) fn needed(nodes: u64) -> u64 {
    PER_LINK * nodes * nodes.saturating_sub(1) + PER_NODE * nodes + PER_RUN
}

#[cfg(test)]
mod tests {
    use super::{needed, nodes_within};

    #[test]
    fn five_nodes_need_few_and_a_hundred_need_many() {
        assert_eq!(needed(5), 144);
        assert_eq!(needed(100), 30_164);
    }

    #[test]
    fn what_is_affordable_is_the_most_that_needs_no_more() {
        for limit in [256, 1_024, 20_000] {
            let most = nodes_within(limit) as u64;
            assert!(needed(most) <= limit && needed(most + 1) > limit, "{limit}: {most}");
        }
        assert_eq!(nodes_within(10), 0);
    }
}
