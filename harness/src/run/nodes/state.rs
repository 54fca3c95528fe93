//! The state of one node.
//!
//! Faults are identified by their ids, and requests by their numbers, which rise in the order of sending.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;
use temblor_checkers::faults::{DiskExcuse, RecoveryStep};
use temblor_checkers::header::Header;
use temblor_workloads::chance::mix;
use temblor_workloads::plan::Plan;

use crate::run::commands::{Command, Incarnation};
use crate::run::requests::late::TimedOut;
use crate::store::logged_errors::LoggedError;

/// One node of the cluster.
#[derive(Debug, Default)]
pub(crate) struct ClusterNode {
    /// The number of the node's incarnation, from 1; 0 before the first.
    pub incarnation: u32,
    /// The state of this incarnation.
    pub stage: Stage,
    /// The beginning of this incarnation, in ns.
    pub started_ns: u64,
    /// The longest time that an earlier incarnation spent starting since the node was last ready, in ns.
    pub unready_ns: u64,
    /// Why the node refused `init`, if it did.
    pub refusal: Option<String>,
    /// How the node's `ready` command last failed in this incarnation.
    pub(in crate::run) failed_check: Option<String>,
    /// Whether the user has been shown a failure of the `ready` command.
    pub(in crate::run) is_failed_check_shown: bool,
    /// What the node's daemons have done under their restart policies, by their names.
    pub(in crate::run) daemons: BTreeMap<String, super::restarts::DaemonState>,
    /// The fault that has ended this incarnation, or is about to.
    pub killed_by: Option<u32>,
    /// The fault that has begun this incarnation, until the node is ready.
    pub restarted_by: Option<u32>,
    /// The fault that would have restarted the node, had the heal not left it out.
    pub kept_down_by: Option<u32>,
    /// The fault that currently pauses the node.
    pub paused_by: Option<u32>,
    /// The latest fault that impaired the node, by a disk error or a damaged file, and so excuses its exit. `None` once
    /// the node has recovered.
    pub impaired_by: Option<u32>,
    /// The name of the fault in `impaired_by`.
    pub impairment: &'static str,
    /// The fault that has made a write or a sync of this incarnation fail.
    pub(in crate::run) write_failed_by: Option<u32>,
    /// How far the node has recovered from disk faults.
    pub(in crate::run) disk_excuse: DiskExcuse,
    /// Whether a disk fault has ever impaired the node.
    pub(in crate::run) was_impaired: bool,
    /// Whether this incarnation has had a memory error that is a violation.
    pub(in crate::run) has_memory_error: bool,
    /// The index of the crash in this incarnation's log, in the list of excused exits and crashes.
    pub(in crate::run) excused_crash_index: Option<usize>,
    /// The latest log line about a bad dereference since a disk error. It is a memory error if its program now exits.
    pub(in crate::run) dereference: Option<super::excuses::Dereference>,
    /// The latest programming error in the node's logs, with the time in ns.
    pub(in crate::run) last_logged_error: Option<(LoggedError, u64)>,
    /// The last disk fault after which the node stopped.
    pub stopped_after_fault: Option<u32>,
    /// When the last error of the node's disk ended, in ns, if the system claims to recover from that.
    pub disk_restored_ns: Option<u64>,
    /// The number of the latest write that the node served.
    pub last_served_write: u64,
    /// The number of the latest write that the node failed to serve.
    pub last_failed_write: u64,
    /// The daemon whose end is ending this incarnation.
    pub exited_daemon: Option<String>,
    /// Whether the history has a crash of one of the node's programs, in any incarnation.
    pub has_crashed: bool,
    /// Whether this is a node of a suite, and has no server that listens.
    pub(in crate::run) lacks_server: bool,
    /// The latest error in the node's logs, if it is not ready.
    pub error: Option<String>,
    /// The recorded forbidden lines of this incarnation, except for the excused ones.
    pub(in crate::run) forbidden_lines: super::crashes::RecordedLines,
    /// The recorded forbidden lines that this incarnation logged while it was allowed to exit.
    pub(in crate::run) excused_forbidden_lines: super::crashes::RecordedLines,
    /// How many of its dead threads are in the history.
    pub(super) dead_threads: usize,
    /// The crashes since the node last began to join the cluster. Each is identified by the node's incarnation, and the
    /// time of the last exit of one of its daemons before, in ns.
    pub(in crate::run) crashes_in_join: BTreeSet<(u32, u64)>,
    /// The durable bytes of each file, as the node reported them.
    pub synced: BTreeMap<String, u64>,
    /// Whether the node reports its syncs; if so, all other data is not durable.
    pub reports_syncs: bool,
    /// The number of reported deliveries.
    pub deliveries: u64,
    /// The number of invalid lines from the node.
    pub nonsense: u64,
    /// The requests without any reply whose time-outs passed since the node last replied in time.
    pub missed_requests: BTreeSet<u64>,
    /// All requests of this incarnation that timed out and still have no reply.
    pub(in crate::run) timed_out: BTreeMap<u64, TimedOut>,
    /// When the node last served a request that had timed out, in ns.
    pub served_late_ns: Option<u64>,
    /// The client and `msg_id` of each request that was still in its input when it exited.
    pub(in crate::run) unread_requests: Vec<(u32, u64)>,
    /// The number of the newest request, of any client, when the node last replied.
    pub latest_request_at_reply: u64,
    /// The types of replies that the node sent in the wrong form.
    pub malformed_replies: BTreeSet<&'static str>,
    /// Whether the node misbehaved or exited without a fault.
    pub has_misbehaved: bool,
    /// Whether temblor killed the node for misbehaving.
    pub is_killed_for_misbehaving: bool,
    /// Whether a program on the node answers requests. Other nodes only answer `init`.
    pub has_adapter: bool,
    /// Whether the heal has left the node out, and it has not returned.
    pub is_left_out: bool,
    /// Whether the node is a member of the cluster.
    pub membership: MemberState,
    /// Whether the node's next or current incarnation has the new version.
    pub is_upgraded: bool,
}

/// The state of a node's incarnation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Stage {
    /// The node is down.
    #[default]
    Down,
    /// The node has started, but has not answered `init`.
    Starting,
    /// The node is ready.
    Ready,
}

/// Whether a node is a member of the cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum MemberState {
    /// The node is a member.
    #[default]
    Member,
    /// The node may still run, but is being removed.
    Leaving,
    /// The node must not run.
    Out,
    /// The node has been started, and is being added.
    Joining,
}

impl ClusterNode {
    /// Begins an incarnation, which is not blamed for the open requests of an earlier one.
    pub(crate) fn begin(&mut self, now_ns: u64) {
        self.incarnation += 1;
        self.stage = Stage::Starting;
        self.started_ns = now_ns;

        // Forget what went wrong in the last incarnation.
        self.refusal = None;
        self.error = None;
        self.forbidden_lines = Default::default();
        self.excused_forbidden_lines = Default::default();
        self.failed_check = None;
        self.excused_crash_index = None;
        self.has_memory_error = false;
        self.dereference = None;
        self.write_failed_by = None;

        self.disk_excuse.advance(RecoveryStep::Started);
        for daemon in self.daemons.values_mut() {
            daemon.begin(now_ns);
        }
        self.missed_requests.clear();
        self.timed_out.clear();
    }

    /// The command that starts the current incarnation of the node at this position.
    pub(crate) fn start_command(&self, node: usize, plan: &Plan) -> Command {
        let seed = mix(plan.seed, &[node as u64, u64::from(self.incarnation)]);
        Command::Start { node, incarnation: Incarnation { number: self.incarnation, seed } }
    }

    /// Records a step of the node's recovery from disk faults. After the last one, they excuse nothing.
    pub(in crate::run) fn recover(&mut self, step: RecoveryStep, header: &Header) {
        // `advance` returns whether the recovery is complete. It is tracked only if the history states a time to settle
        // (`settle_us`): otherwise the checker does not follow the requests, and would not see it.
        if header.settle_us.is_some() && self.disk_excuse.advance(step) {
            self.impaired_by = None;
            self.disk_restored_ns = None;
            self.dereference = None;
        }
    }

    /// Records a report of how many bytes of a file are durable, if it is well-formed.
    pub(crate) fn record_sync(&mut self, report: &Value) {
        if let Some((file, bytes)) = report["file"].as_str().zip(report["bytes"].as_u64()) {
            self.synced.insert(file.to_owned(), bytes);
        }
    }

    /// Whether this incarnation began after an error of the disk from which the system claims to recover.
    pub(crate) fn must_survive_disk_error(&self) -> bool {
        self.disk_restored_ns.is_some_and(|disk_restored_ns| self.started_ns >= disk_restored_ns)
    }

    /// Whether the node's answer to `init` is missing.
    pub(crate) fn awaits_init_reply(&self) -> bool {
        self.stage == Stage::Starting && self.refusal.is_none()
    }

    /// Whether the node is running, and no fault is about to end it.
    pub(crate) fn is_up(&self) -> bool {
        self.stage != Stage::Down && self.killed_by.is_none()
    }
}
