//! Finds and signals a [`Family`]: a process that temblor started, and all its descendants, whatever their process
//! group or session.
//!
//! The kernel forgets the grandparents of an orphan, processes can leave groups and sessions, and many databases
//! overwrite their own environment to show a title in ps(1). But every process inherits its resource limits, and hardly
//! any program changes them. So each family is marked with its own value of a limit that does not matter to it: the
//! processor time of real-time threads, here about seventy thousand years. Every process with exactly this limit
//! belongs to the family.
//!
//! A machine has a PID namespace, and everything in it belongs to the family too, whatever its limits.
//!
//! temblor can't reach processes that another program starts for a node, such as a container started by its daemon, nor
//! processes with another user's rights (sudo), unless this user is root. If an administrator has set this limit,
//! temblor only reaches the process group.

use std::collections::BTreeSet;
use std::process::Command;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{SystemTime, UNIX_EPOCH};

use nix::sys::resource::Resource::RLIMIT_RTTIME;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use super::pids::{self, ProcEntry, ProcessState};
use super::{StoppedProcesses, process};

/// The smallest value of the limit that marks a family, in microseconds.
const MARK_MIN: u64 = 1 << 61;
/// The number of rounds for a family that keeps starting processes.
const ROUNDS_MAX: u32 = 100;
/// The number of bits that distinguish the families of one controller; the others distinguish controllers.
const COUNTER_BITS: u32 = 22;

/// A process that temblor started, and all its descendants.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Family {
    mark: u64,
}

impl Family {
    /// Creates a family, whose first member will be the process of `command`. If the kernel allows it, no member can
    /// signal a process outside the family. If memory runs out, the kernel kills a member before the controller.
    pub fn found(command: &mut Command) -> Self {
        static COUNT: AtomicU64 = AtomicU64::new(0);
        let count = COUNT.fetch_add(1, Ordering::Relaxed) & ((1 << COUNTER_BITS) - 1);
        let mark = MARK_MIN | (controller_id() << COUNTER_BITS) | count;
        process::set_soft_limit(command, RLIMIT_RTTIME, mark);
        process::confine_signals(command);
        process::offer_to_oom_killer(command);
        Self { mark }
    }

    /// The family of a process that has not been waited for; `None` if it has none.
    pub fn of(pid: Pid) -> Option<Self> {
        let mark = process::soft_limit(pid, RLIMIT_RTTIME)?;
        (MARK_MIN..MARK_MIN << 1).contains(&mark).then_some(Self { mark })
    }

    /// Sends a signal to all members but `first`. Parents usually come before their children, or after them for
    /// SIGCONT, so that no parent sees a stopped child.
    pub fn signal(self, first: Pid, signal: Signal) {
        let mut members = self.members();
        members.retain(|member| member.pid != first);
        if signal == Signal::SIGCONT {
            members.reverse();
        }
        send(&members, signal);
    }

    /// Stops all members but `first`, to see what they are doing.
    pub(crate) fn stop_descendants(self, first: Pid) -> StoppedProcesses {
        let mut members = self.members();
        members.retain(|member| member.pid != first);
        StoppedProcesses::of(&members)
    }

    /// Sends SIGKILL to all members. Returns whether any is still alive.
    ///
    /// A process that got SIGKILL can't fork. So once a search finds no new process, all members have got it.
    pub fn end(self) -> bool {
        let mut killed = BTreeSet::new();
        for _ in 0..ROUNDS_MAX {
            let members = self.members();
            // Parents usually come first, so that none reacts to the end of its children.
            let new_members: Vec<ProcEntry> =
                members.iter().copied().filter(|member| killed.insert(member.pid)).collect();
            if new_members.is_empty() {
                return members.iter().any(|member| member.state() != ProcessState::Dead);
            }
            send(&new_members, Signal::SIGKILL);
        }
        true
    }

    /// Whether no member is stopped any more. Stopped processes get SIGCONT again, and so do those that will stop as
    /// soon as the kernel releases them.
    pub fn goes_on(self) -> bool {
        let in_state =
            |state| self.members().into_iter().filter(move |member| member.state() == state).collect::<Vec<_>>();
        let stopped = in_state(ProcessState::Stopped);
        send(&in_state(ProcessState::Uninterruptible), Signal::SIGCONT);
        send(&stopped, Signal::SIGCONT);
        stopped.is_empty()
    }

    /// The names of all members in /proc.
    pub fn folders(self) -> Vec<i32> {
        Self::folders_of(&[self])
    }

    /// The names of the programs that living members run.
    pub fn programs(self) -> Vec<String> {
        let living = self.members().into_iter().filter(|member| member.state() != ProcessState::Dead);
        let names = living.filter_map(|member| std::fs::read_to_string(format!("/proc/{}/comm", member.folder)).ok());
        names.map(|name| name.trim_end().to_owned()).collect()
    }

    /// All members by rising pid, including zombies.
    fn members(self) -> Vec<ProcEntry> {
        Self::members_of(&[self])
    }

    /// Like [`Family::folders`] for several families, with one pass over /proc.
    pub(crate) fn folders_of(families: &[Self]) -> Vec<i32> {
        if families.is_empty() {
            return Vec::new();
        }
        Self::members_of(families).iter().map(|member| member.folder).collect()
    }

    fn members_of(families: &[Self]) -> Vec<ProcEntry> {
        let is_marked = |entry: &ProcEntry| {
            let mark = process::soft_limit(entry.pid, RLIMIT_RTTIME);
            families.iter().any(|family| mark == Some(family.mark))
        };
        let (mut members, others): (Vec<ProcEntry>, Vec<ProcEntry>) = pids::visible().into_iter().partition(is_marked);
        let namespaces: BTreeSet<u64> = members.iter().filter_map(ProcEntry::child_pid_namespace).collect();
        if !namespaces.is_empty() {
            members.extend(
                others.iter().filter(|other| other.pid_namespace().is_some_and(|inode| namespaces.contains(&inode))),
            );
            members.sort_unstable_by_key(|member| member.pid);
        }
        members
    }
}

/// The progress of pausing a family with SIGSTOP.
#[derive(Debug)]
pub struct Halt {
    family: Family,
    /// Members that are stopped or dead, or will stop before they run again.
    inactive: BTreeSet<Pid>,
    /// Members that got a SIGSTOP from this process.
    signalled: BTreeSet<Pid>,
}

impl Halt {
    /// Starts pausing a family whose first process is already stopped.
    pub fn new(family: Family, first: Pid) -> Self {
        Self { family, inactive: BTreeSet::from([first]), signalled: BTreeSet::new() }
    }

    /// Whether all members are stopped. Running members get SIGSTOP again.
    ///
    /// A process may start another one just before it stops. So the family only counts as stopped if every member was
    /// already seen inactive before the search began; then none was left to start another one. A process that got
    /// SIGSTOP while it was in the kernel is inactive too: it stops before it does anything else. A parent whose child
    /// was stopped between vfork and exec waits in this way as long as the child is stopped.
    pub fn is_complete(&mut self) -> bool {
        loop {
            let mut members = self.family.members();
            members.retain(|member| !self.inactive.contains(&member.pid));
            if members.is_empty() {
                return true;
            }
            let (running, inactive): (Vec<_>, Vec<_>) = members.into_iter().partition(|member| match member.state() {
                ProcessState::Running => true,
                ProcessState::Uninterruptible => !self.signalled.contains(&member.pid),
                ProcessState::Stopped | ProcessState::Dead => false,
            });
            self.inactive.extend(inactive.iter().map(|member| member.pid));
            self.signalled.extend(running.iter().map(|member| member.pid));
            send(&running, Signal::SIGSTOP);
            if !running.is_empty() {
                return false;
            }
        }
    }
}

/// Signals these processes.
fn send(members: &[ProcEntry], signal: Signal) {
    for member in members {
        // A process that has died since needs no signal.
        let _ = kill(member.pid, signal);
    }
}

/// A number that is unique among the controllers on this host.
fn controller_id() -> u64 {
    static NUMBER: OnceLock<u64> = OnceLock::new();
    *NUMBER.get_or_init(|| {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let mixed = (now.as_nanos() as u64) ^ (u64::from(std::process::id()) << 20);
        mixed & ((MARK_MIN >> COUNTER_BITS) - 1)
    })
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader};
    use std::os::unix::process::ExitStatusExt;
    use std::process::{Command, Stdio};
    use std::thread::yield_now;

    use nix::sys::signal::Signal;
    use nix::unistd::Pid;

    use super::{Family, Halt};

    /// A shell whose child has left its session, and that child's child has lost its parent and its environment.
    fn start() -> (Family, std::process::Child) {
        let script = "setsid sh -c '(env -i sleep 1000 & echo); exec sleep 1000' & sleep 1000";
        let mut command = Command::new("sh");
        let family = Family::found(command.args(["-c", script]).stdout(Stdio::piped()));
        let mut child = command.spawn().unwrap();
        BufReader::new(child.stdout.take().unwrap()).read_line(&mut String::new()).unwrap();
        (family, child)
    }

    #[test]
    fn everybody_stands_still_goes_on_and_dies_whoever_the_parent_is() {
        let (family, mut child) = start();
        let first = Pid::from_raw(child.id().cast_signed());
        assert_eq!(Family::of(first), Some(family));
        while family.members().len() < 4 {
            yield_now();
        }
        nix::sys::signal::kill(first, Signal::SIGSTOP).unwrap();
        family.signal(first, Signal::SIGSTOP);
        let mut halt = Halt::new(family, first);
        while !halt.is_complete() {
            yield_now();
        }
        assert!(!family.goes_on(), "all but the first had to be woken");
        while !family.goes_on() {
            yield_now();
        }
        while family.end() {
            yield_now();
        }
        assert_eq!(child.wait().unwrap().signal(), Some(9));
    }

    #[test]
    fn families_are_told_apart() {
        let ((one, mut first), (other, mut second)) = (start(), start());
        assert!(one != other && Family::of(Pid::this()).is_none());
        while one.end() {
            first.try_wait().unwrap();
        }
        assert!(second.try_wait().unwrap().is_none());
        while other.end() {
            second.try_wait().unwrap();
        }
    }
}
