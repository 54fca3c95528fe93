//! Lists the actions that make up a fault which kills nodes: kills, waits and restarts. They are the same on real
//! processes and in virtual time.
//!
//! **Why does `lose-unsynced` wait for a write?** A node that syncs every write has unsynced data only for a fraction
//! of a millisecond, and no timer can hit that. On real processes the kernel reports the write (inotify), and we send
//! the signal before we record the event, because a sync takes no longer than writing a line of the history. In virtual
//! time, the node dies at the input that changes its files, before any output leaves.

use std::collections::VecDeque;

use crate::plan::Kind;

/// One step. Each begins when the previous one is done.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RebootStep {
    /// Wait until the node writes to its files in this way, or this time has passed, us.
    AwaitWrite(String, u64, Write),
    /// Send SIGKILL, unless the node is already down.
    Kill(String),
    /// Wait for this time, us.
    Wait(u64),
    /// Restart a node that this fault has killed.
    Start(String),
}

/// The kind of write that a fault waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Write {
    /// A change to any file.
    Any,
    /// The creation of a file.
    NewFile,
}

/// The steps of a fault that kills nodes, with `leader` replaced by `target`. Empty for any other fault. A fault of
/// several nodes hits `nodes`.
pub fn steps(kind: &Kind, target: &str, nodes: &[String]) -> VecDeque<RebootStep> {
    let kill = || RebootStep::Kill(target.to_owned());
    let crash_loop = |kills: u32, down_us: u64, up_us: u64| {
        let cycle = [kill(), RebootStep::Wait(down_us), RebootStep::Start(target.to_owned()), RebootStep::Wait(up_us)];
        let mut steps: VecDeque<RebootStep> = (0..kills).flat_map(|_| cycle.clone()).collect();

        // No wait follows the last restart.
        steps.pop_back();
        steps
    };

    match kind {
        Kind::KillAll {} => nodes.iter().cloned().map(RebootStep::Kill).collect(),
        Kind::Restart { .. } | Kind::Upgrade { .. } | Kind::Downgrade { .. } => {
            [kill(), RebootStep::Start(target.to_owned())].into()
        }
        Kind::CrashLoop { kills, down_us, up_us, .. } => crash_loop(*kills, *down_us, *up_us),
        Kind::CrashDuringRecovery { down_us, up_us, .. } => crash_loop(2, *down_us, *up_us),
        Kind::RollingRestart { down_us, up_us } => {
            let cycle = |node: &String| {
                let kill = RebootStep::Kill(node.clone());
                let start = RebootStep::Start(node.clone());
                [kill, RebootStep::Wait(*down_us), start, RebootStep::Wait(*up_us)]
            };
            nodes.iter().flat_map(cycle).collect()
        }
        Kind::LoseUnsynced { wait_us, new_file, .. } if *wait_us > 0 => {
            let write = if *new_file { Write::NewFile } else { Write::Any };
            [RebootStep::AwaitWrite(target.to_owned(), *wait_us, write), kill()].into()
        }
        Kind::PowerFailure { wait_us, .. } => {
            let wait = (*wait_us > 0).then(|| RebootStep::AwaitWrite(target.to_owned(), *wait_us, Write::Any));
            wait.into_iter().chain(nodes.iter().cloned().map(RebootStep::Kill)).collect()
        }
        kind if kind.is_crash() => [kill()].into(),
        _ => VecDeque::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::{RebootStep, Write, steps};
    use crate::plan::Kind;

    #[test]
    fn a_crash_loop_ends_with_a_start() {
        let kind = Kind::CrashLoop { node: "n2".to_owned(), kills: 2, down_us: 3, up_us: 5 };
        let (kill, start) = (RebootStep::Kill("n2".to_owned()), RebootStep::Start("n2".to_owned()));
        let all =
            [kill.clone(), RebootStep::Wait(3), start.clone(), RebootStep::Wait(5), kill, RebootStep::Wait(3), start];
        assert_eq!(steps(&kind, "n2", &[]), all);
    }

    #[test]
    fn what_takes_the_unsynced_waits_for_a_write_if_it_is_to() {
        let kind = |wait_us| Kind::LoseUnsynced { node: "n2".to_owned(), keep_ppm: 0, wait_us, new_file: false };
        let kill = RebootStep::Kill("n2".to_owned());
        assert_eq!(steps(&kind(7), "n2", &[]), [RebootStep::AwaitWrite("n2".to_owned(), 7, Write::Any), kill.clone()]);
        assert_eq!(steps(&kind(0), "n2", &[]), [kill]);
    }

    #[test]
    fn a_rolling_restart_comes_to_everybody_and_a_kill_of_all_too() {
        let nodes = ["n1".to_owned(), "n2".to_owned()];
        let rolling = steps(&Kind::RollingRestart { down_us: 3, up_us: 5 }, "", &nodes);
        assert_eq!(rolling.iter().filter(|step| matches!(step, RebootStep::Start(_))).count(), 2);
        assert_eq!(steps(&Kind::KillAll {}, "", &nodes).len(), 2);
    }
}
