//! The kinds of faults, as written in a plan.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::call::Call;
use super::{AroundLeader, Bite, Crash, IoPoint, Link, PartitionMode, PlannedFate};

/// The longest time in a plan, us: a year.
pub const TIME_MAX_US: u64 = 366 * 24 * 3_600 * 1_000_000;

/// A kind of fault. Each has a row in [`FAULTS`](crate::faults::FAULTS).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub enum Kind {
    /// Nodes lose their power at once: `{"power-failure":{"nodes":["n1","n2"]}}`. They restart as after a kill.
    PowerFailure {
        /// The nodes' names, or `leader`. Absent: all.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        nodes: Vec<String>,
        /// How much of their unsynced data survives, in millionths.
        #[serde(default)]
        keep_ppm: u32,
        /// The longest wait for a write of the first node, us.
        #[serde(default, skip_serializing_if = "is_zero")]
        wait_us: u64,
    },
    /// SIGKILL; only a part of the node's unsynced data survives:
    /// `{"lose-unsynced":{"node":"n2","keep_ppm":500000,"wait_us":100000}}`. The node restarts as after a kill.
    LoseUnsynced {
        /// A node's name, or `leader`.
        node: String,
        /// How much survives, in millionths of its bytes. The cut may be within a record.
        keep_ppm: u32,
        /// The longest wait for a write of the node, us. A node that syncs every write has nothing to lose at other
        /// times.
        #[serde(default, skip_serializing_if = "is_zero")]
        wait_us: u64,
        /// Whether to wait for a new file instead of any write.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        new_file: bool,
    },
    /// SIGKILL; the last bytes that the node had synced become zeros.
    TornWrite {
        /// A node's name, or `leader`.
        node: String,
        /// The number of bytes in each file, from 1.
        bytes: u64,
    },
    /// SIGKILL; the last bytes that the node had synced are lost.
    TruncateTail {
        /// A node's name, or `leader`.
        node: String,
        /// The number of bytes in each file, from 1.
        bytes: u64,
    },
    /// SIGKILL; one bit that the node had synced flips.
    Bitflip {
        /// A node's name, or `leader`.
        node: String,
        /// The position in each file, in millionths of its length.
        at_ppm: u32,
    },
    /// SIGKILL; all files of the node are lost.
    Wipe {
        /// A node's name, or `leader`.
        node: String,
    },
    /// Writes that need more room fail with ENOSPC: `{"disk-full":{"node":"n2"}}`.
    DiskFull {
        /// A node's name, or `leader`.
        node: String,
        /// The room that is left at first.
        #[serde(default, skip_serializing_if = "is_zero")]
        free_bytes: u64,
    },
    /// Each sync takes longer: `{"disk-slow":{"node":"n2","delay_us":50000}}`.
    DiskSlow {
        /// A node's name, or `leader`.
        node: String,
        /// The extra time, us.
        delay_us: u64,
        /// Whether each write is delayed too.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        writes: bool,
    },
    /// A sync that has data to write fails with EIO, and drops that data.
    FsyncError {
        /// A node's name, or `leader`.
        node: String,
        /// How many calls fail. Absent: all.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        count: Option<u32>,
        /// A pattern for their files, as in an [`IoPoint`].
        #[serde(default, skip_serializing_if = "Option::is_none")]
        file: Option<String>,
    },
    /// A read fails with EIO.
    ReadError {
        /// A node's name, or `leader`.
        node: String,
        /// How many calls fail. Absent: all.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        count: Option<u32>,
        /// A pattern for their files, as in an [`IoPoint`].
        #[serde(default, skip_serializing_if = "Option::is_none")]
        file: Option<String>,
    },
    /// The node crashes at a call on its disk: `{"crash-at-io":{"node":"n2","at":{"call":"rename"}}}`. It restarts as
    /// after a kill.
    CrashAtIo {
        /// A node's name, or `leader`.
        node: String,
        /// The call. The fault waits for it until the fault is healed.
        at: IoPoint,
        /// How the node crashes.
        #[serde(default)]
        crash: Crash,
    },
    /// One call on the node's disk takes long, while its other threads go on.
    StallAtIo {
        /// A node's name, or `leader`.
        node: String,
        /// The call. The fault waits for it until the fault is healed.
        at: IoPoint,
        /// The longest time for which the call is held, us.
        stall_us: u64,
        /// How the node crashes at the end of that time, if it does.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        crash: Option<Crash>,
    },
    /// The node's wall clock is ahead until the fault is healed: `{"clock-jump":{"node":"n2","offset_us":5000000}}`.
    ClockJump {
        /// A node's name, or `leader`.
        node: String,
        /// How far, us; negative if it is behind.
        offset_us: i64,
    },
    /// The node's wall clock runs too fast until the fault is healed.
    ClockDrift {
        /// A node's name, or `leader`.
        node: String,
        /// How many millionths the clock gains; negative if it is too slow.
        rate_ppm: i64,
    },
    /// The node's wall clock alternates between being ahead and being right.
    ClockStrobe {
        /// A node's name, or `leader`.
        node: String,
        /// How far the clock is ahead, us; negative if it is behind.
        offset_us: i64,
        /// How long each turn lasts, us, from 1.
        period_us: u64,
    },
    /// SIGKILL: `{"kill":{"node":"n2"}}`. If the model allows it, the node restarts after `for_us` or at the heal.
    Kill {
        /// A node's name, or `leader`.
        node: String,
    },
    /// SIGKILL to every running node: `{"kill-all":{}}`. They restart as after a kill.
    KillAll {},
    /// SIGKILL, then an immediate restart: `{"restart":{"node":"n2"}}`.
    Restart {
        /// A node's name, or `leader`.
        node: String,
    },
    /// One node after the other is killed and restarted: `{"rolling-restart":{"down_us":50000,"up_us":200000}}`.
    RollingRestart {
        /// How long each is down, us.
        down_us: u64,
        /// How long each is up before the next one's turn, us.
        up_us: u64,
    },
    /// The node is killed several times, each time soon after its restart:
    /// `{"crash-loop":{"node":"n2","kills":4,"down_us":1000,"up_us":5000}}`.
    CrashLoop {
        /// A node's name, or `leader`.
        node: String,
        /// How often the node is killed, from 1.
        kills: u32,
        /// How long the node is down each time, us.
        down_us: u64,
        /// How long the node is up in between, us.
        up_us: u64,
    },
    /// The node is killed, restarted, and killed again before it can have recovered.
    CrashDuringRecovery {
        /// A node's name, or `leader`.
        node: String,
        /// How long the node is down each time, us.
        down_us: u64,
        /// How long the node is up in between, us.
        up_us: u64,
    },
    /// SIGSTOP, and SIGCONT after `for_us`: `{"pause":{"node":"n2"}}`.
    Pause {
        /// A node's name, or `leader`.
        node: String,
    },
    /// Alternating SIGSTOP and SIGCONT: `{"stutter":{"node":"n2","stopped_us":20000,"running_us":5000}}`.
    Stutter {
        /// A node's name, or `leader`.
        node: String,
        /// How long the node is stopped, us, from 1.
        stopped_us: u64,
        /// How long the node runs in between, us, from 1.
        running_us: u64,
    },
    /// Directed link cuts: `{"partition":{"shape":"isolate-one","mode":"drop","cut":[["n1","n2"]]}}`.
    Partition {
        /// A label for the shape of the cut.
        #[serde(default, skip_serializing_if = "String::is_empty")]
        shape: String,
        /// What happens to blocked frames.
        #[serde(default)]
        mode: PartitionMode,
        /// The cut links, each `[from, to]`.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        cut: Vec<Link>,
        /// Instead of `cut`: the links between the leader's group and the rest, when the fault is due.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        around_leader: Option<AroundLeader>,
    },
    /// The receiver's end of each connection closes. The sender's end stays open, but its data is lost. When the fault
    /// is healed, the sender's end is reset.
    HalfOpen {
        /// The links.
        links: Vec<Link>,
    },
    /// All open connections are reset, and the data in flight is lost. This takes no time.
    ResetConnections {
        /// The links.
        links: Vec<Link>,
    },
    /// Like `half-open`, but healing it resets nothing: `{"silent-drop":{"links":[["n1","n2"]]}}`. The end that opened a
    /// connection is reset when it next sends anything, even a keepalive.
    SilentDrop {
        /// The links.
        links: Vec<Link>,
    },
    /// One remote call is lost, delayed, or gets a wrong reply.
    Call(Call),
    /// Single frames are lost, duplicated or delayed. This describes the effects of faults frame by frame.
    Bites {
        /// The frames and their outcomes.
        frames: Vec<Bite>,
        /// Nodes whose other frames are lost, because the node had not sent them when it was killed.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        silent: Vec<String>,
    },
    /// Each frame is delayed by the same time; the link keeps its order.
    Delay {
        /// How long, us.
        delay_us: u64,
        /// The links.
        links: Vec<Link>,
    },
    /// Each frame is sent twice with this probability.
    Duplicate {
        /// The probability in millionths.
        chance_ppm: u32,
        /// The links.
        links: Vec<Link>,
    },
    /// The links are cut and restored in turns, beginning with a cut. A cut drops frames.
    Flap {
        /// How long the links work, us, from 1.
        up_us: u64,
        /// How long the links are cut, us, from 1.
        down_us: u64,
        /// The links.
        links: Vec<Link>,
    },
    /// Each frame is delayed by a random time; the link keeps its order.
    Jitter {
        /// The longest delay, us.
        delay_max_us: u64,
        /// If not 0: the mean of an exponential distribution, us. Most frames take less, a few much longer.
        #[serde(default, skip_serializing_if = "is_zero")]
        mean_us: u64,
        /// The links.
        links: Vec<Link>,
    },
    /// Each frame is lost with this probability: `{"loss":{"chance_ppm":200000,"links":[["n1","n2"]]}}`.
    Loss {
        /// The probability in millionths.
        chance_ppm: u32,
        /// The links.
        links: Vec<Link>,
    },
    /// Each link carries a limited number of bytes per second. Any further frames wait.
    Rate {
        /// Bytes per second, from 1.
        bytes_per_second: u64,
        /// The links.
        links: Vec<Link>,
    },
    /// A frame is delayed with this probability, and later frames overtake it.
    Reorder {
        /// The probability in millionths.
        chance_ppm: u32,
        /// The delay, us.
        delay_us: u64,
        /// The links.
        links: Vec<Link>,
    },
    /// A command of the description runs on a node's machine, for at most `for_us`:
    /// `{"action":{"name":"compact","node":"n2"}}`.
    Action {
        /// The action's name in the description.
        name: String,
        /// A node's name, or `leader`.
        node: String,
        /// The other node that the command may name. Absent: the next one.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        peer: Option<String>,
    },
    /// SIGTERM to the daemons of a real system: `{"shutdown":{"node":"n2"}}`. The node restarts as after a kill.
    Shutdown {
        /// A node's name, or `leader`.
        node: String,
    },
    /// A member is removed, and its disk erased: `{"leave":{"node":"n2"}}`. It joins again after `for_us`, or else
    /// stays out.
    Leave {
        /// A node's name, or `leader`.
        node: String,
    },
    /// A node that was not started with the others becomes a member.
    Join {
        /// The node's name, which scenes never reassign.
        node: String,
    },
    /// A member is lost with its disk. It is removed, and an empty node joins under its name.
    Replace {
        /// A node's name, or `leader`.
        node: String,
    },
    /// A node is stopped, and started with the new version: `{"upgrade":{"node":"n2"}}`.
    Upgrade {
        /// A node's name, or `leader`. If it has that version, the next node of its role that lacks it is meant.
        node: String,
    },
    /// A node is stopped, and started with the old version.
    Downgrade {
        /// A node's name, or `leader`. If it has the old version, the next node of its role that has the new one is
        /// meant.
        node: String,
    },
}

/// A parameter that a generated link fault needs. The planner draws it, or takes a fixed value if the fault must hit.
#[derive(Clone, Copy, Debug)]
pub enum Number {
    /// The minimum, the maximum and the fixed value. Small values are drawn more often.
    Between(u64, u64, u64),
    /// A delay, us.
    Delay,
    /// A delay during which later frames overtake, us.
    Overtaken,
    /// The length of one phase of an alternating fault, us. The fixed value is the fault's length divided by this
    /// number.
    Turn(u64),
}

/// The range of a fault's probability, in millionths.
const CHANCE: Number = Number::Between(100_000, 900_000, 800_000);

/// The links of a fault that names some, shared or mutable like `kind`.
macro_rules! links_of {
    ($kind:expr) => {
        match $kind {
            Kind::Partition { cut: links, .. }
            | Kind::Loss { links, .. }
            | Kind::Duplicate { links, .. }
            | Kind::Delay { links, .. }
            | Kind::Jitter { links, .. }
            | Kind::Reorder { links, .. }
            | Kind::Rate { links, .. }
            | Kind::Flap { links, .. }
            | Kind::ResetConnections { links }
            | Kind::HalfOpen { links }
            | Kind::SilentDrop { links }
            | Kind::Call(Call { links, .. }) => Some(links),
            _ => None,
        }
    };
}

impl Kind {
    /// Builds the link fault with this name, with parameters from `choose`.
    ///
    /// # Panics
    /// If `name` is not a link fault.
    pub fn disturbance(name: &str, links: Vec<Link>, mut choose: impl FnMut(Number) -> u64) -> Kind {
        match name {
            "loss" => Kind::Loss { chance_ppm: choose(CHANCE) as u32, links },
            "duplicate" => Kind::Duplicate { chance_ppm: choose(CHANCE) as u32, links },
            "reorder" => {
                let chance_ppm = choose(Number::Between(100_000, 900_000, 500_000)) as u32;
                Kind::Reorder { chance_ppm, delay_us: choose(Number::Overtaken), links }
            }
            "delay" => Kind::Delay { delay_us: choose(Number::Delay), links },
            "jitter" => Kind::Jitter { delay_max_us: choose(Number::Delay), mean_us: 0, links },
            "rate" => Kind::Rate { bytes_per_second: choose(Number::Between(10_000, 1_000_000, 20_000)), links },
            "flap" => Kind::Flap { up_us: choose(Number::Turn(16)), down_us: choose(Number::Turn(4)), links },
            "half-open" => Kind::HalfOpen { links },
            "reset-connections" => Kind::ResetConnections { links },
            "silent-drop" => Kind::SilentDrop { links },
            Call::NAME => Kind::Call(Call::generate(links, choose)),
            _ => unreachable!("{name} is not a link fault"),
        }
    }

    /// The fault's parameters, if it is the fault of a remote call.
    pub fn remote_call(&self) -> Option<&Call> {
        if let Kind::Call(call) = self { Some(call) } else { None }
    }

    /// The affected links. Empty for a fault of processes, if the links are only known when the fault is due, and for a
    /// fault that names frames ([`Kind::links_of_frames`]).
    pub fn links(&self) -> &[Link] {
        links_of!(self).map_or(&[][..], Vec::as_slice)
    }

    /// The affected links, mutable; `None` for a fault of processes.
    pub fn links_mut(&mut self) -> Option<&mut Vec<Link>> {
        links_of!(self)
    }

    /// The links of a fault that names frames, each once: those of its frames, and all links from its silent nodes.
    pub fn links_of_frames(&self, nodes: &[String]) -> Vec<Link> {
        let Kind::Bites { frames, silent } = self else { return Vec::new() };
        let of_silent = silent.iter().flat_map(|from| nodes.iter().map(move |to| (from.clone(), to.clone())));
        let links = frames.iter().map(|listed| listed.link.clone()).chain(of_silent.filter(|(from, to)| from != to));
        links.collect::<BTreeSet<Link>>().into_iter().collect()
    }

    /// Whether this needs virtual time, because it sets the arrival times of frames.
    pub fn needs_virtual_time(&self) -> bool {
        let Kind::Bites { frames, .. } = self else { return false };
        frames.iter().any(|frame| matches!(frame.fate, PlannedFate::AtUs(_)))
    }
}

fn is_zero(time_us: &u64) -> bool {
    *time_us == 0
}
