//! The conductor's view of one node.

use std::collections::{BTreeMap, BTreeSet};

use temblor_checkers::faults::{DiskExcuse, RecoveryStep};
use temblor_checkers::header::Header;
use temblor_workloads::chance::mix;
use temblor_workloads::plan::Plan;

use crate::run::order::{Life, Order};
use crate::run::requests::late::TimedOut;

/// One node of the cluster.
#[derive(Debug, Default)]
pub struct ClusterNode {
    /// The number of its life, from 1; 0 before the first.
    pub incarnation: u32,
    /// The state of this life.
    pub stage: Stage,
    /// The beginning of this life, in ns.
    pub started_ns: u64,
    /// The longest of its earlier lives since it was last ready, in ns.
    pub unready_ns: u64,
    /// Why it refused its introduction, if it did.
    pub refusal: Option<String>,
    /// How its `ready` command last failed in this life, and whether the user has been told.
    pub(in crate::run) failed_check: Option<String>,
    pub(in crate::run) is_check_told: bool,
    /// What its daemons have done under their restart policies, by their names.
    pub(in crate::run) supervised: BTreeMap<String, super::restarts::Supervised>,
    /// The fault that has ended this life, or is about to.
    pub killed_by: Option<u32>,
    /// The fault that has begun this life, until the node is ready.
    pub restarted_by: Option<u32>,
    /// The fault that would have restarted the node, had the heal not left it out.
    pub kept_down_by: Option<u32>,
    /// The fault that stops it.
    pub stopped_by: Option<u32>,
    /// The latest fault that gave it a reason to stop: an error of its disk, or a damaged file. `None` once it has recovered.
    pub impaired_by: Option<u32>,
    /// The fault that has made a write or a sync of this life fail.
    pub(in crate::run) failed_write: Option<u32>,
    /// How far it has recovered from such faults.
    pub(in crate::run) disk_excuse: DiskExcuse,
    /// Whether such a fault has ever hit it.
    pub(in crate::run) was_impaired: bool,
    /// Whether this life has had a memory error that is a violation.
    pub(in crate::run) has_memory_error: bool,
    /// The position among the excused stops of the crash in this life's log.
    pub(in crate::run) logged_crash: Option<usize>,
    /// The latest line since an error of its disk that is a memory error if its program now ends.
    pub(in crate::run) dereference: Option<super::excuses::Dereference>,
    /// The last fault of its disk after which it stopped.
    pub stopped_after: Option<u32>,
    /// When the last error of its disk ended, in ns, if the system claims to recover from that.
    pub restored_ns: Option<u64>,
    /// The numbers of the latest write that it served, and of the latest one that it did not.
    pub written: u64,
    pub unwritten: u64,
    /// The daemon whose end is ending this life.
    pub ended_daemon: Option<String>,
    /// Whether the history has a crash of one of its programs, in any life.
    pub has_crashed: bool,
    /// The latest error in its logs, if it is not ready.
    pub error: Option<String>,
    /// The forbidden lines of this life that are recorded, by whether they were excused.
    pub(in crate::run) forbidden_lines: [super::crashes::RecordedLines; 2],
    /// The lives that have crashed in its latest join: that of the node, and the last exit of one of its daemons before, in ns.
    pub(in crate::run) crashes_in_join: BTreeSet<(u32, u64)>,
    /// The durable bytes of each file, as the node reported them.
    pub synced: BTreeMap<String, u64>,
    /// Whether it reports its syncs; if so, all other data is not durable.
    pub reports_syncs: bool,
    /// The number of reported deliveries.
    pub deliveries: u64,
    /// The number of invalid lines from it.
    pub nonsense: u64,
    /// The requests without any reply whose time-outs passed since the node last replied in time.
    pub ignored: BTreeSet<u64>,
    /// All requests of this life that timed out and still have no reply.
    pub(in crate::run) timed_out: BTreeMap<u64, TimedOut>,
    /// When it last served one of them, in ns.
    pub served_late_ns: Option<u64>,
    /// The client and `msg_id` of each request that was still in its input when it exited.
    pub(in crate::run) unread: Vec<(u32, u64)>,
    /// The number of the newest request, of any client, when the node last replied.
    pub answered: u64,
    /// The types of replies that it sent in the wrong form.
    pub misfits: BTreeSet<&'static str>,
    /// Whether it misbehaved or exited without a fault.
    pub is_troubled: bool,
    /// Whether the harness ended it for its misbehaviour.
    pub is_expelled: bool,
    /// Whether it is a member of the cluster.
    pub membership: MemberState,
    /// Whether its next or current life has the new version.
    pub is_upgraded: bool,
}

/// The state of a node's life.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Stage {
    /// It is down.
    #[default]
    Down,
    /// It has started, but has not answered its introduction.
    Starting,
    /// It is ready.
    Ready,
}

/// A node's place in the cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum MemberState {
    /// It is a member.
    #[default]
    Member,
    /// It may still run, but is being removed.
    Leaving,
    /// It must not run.
    Out,
    /// It has been started, and is being added.
    Joining,
}

impl ClusterNode {
    /// Begins a life, which is not blamed for the open requests of an earlier one.
    pub fn begin(&mut self, now_ns: u64) {
        self.incarnation += 1;
        (self.stage, self.started_ns) = (Stage::Starting, now_ns);
        (self.refusal, self.error, self.forbidden_lines) = Default::default();
        (self.failed_check, self.logged_crash, self.has_memory_error) = (None, None, false);
        self.dereference = None;
        self.failed_write = None;
        self.disk_excuse.advance(RecoveryStep::Started);
        self.supervised.values_mut().for_each(|daemon| daemon.begin(now_ns));
        self.ignored.clear();
        self.timed_out.clear();
    }

    /// The order that starts the current life of the node at this position.
    pub fn start_order(&self, node: usize, plan: &Plan) -> Order {
        let seed = mix(plan.seed, &[node as u64, u64::from(self.incarnation)]);
        Order::Start { node, life: Life { incarnation: self.incarnation, seed } }
    }

    /// Records a step of its recovery from the faults of its disk. After the last one, they excuse nothing.
    pub(in crate::run) fn recover(&mut self, step: RecoveryStep, header: &Header) {
        // Without a time to settle, the checker does not follow the requests, and so does not see the recovery.
        if header.settle_us.is_some() && self.disk_excuse.advance(step) {
            self.impaired_by = None;
            self.restored_ns = None;
            self.dereference = None;
        }
    }

    /// Whether this life began after an error of the disk from which the system claims to recover.
    pub fn has_to_recover(&self) -> bool {
        self.restored_ns.is_some_and(|restored_ns| self.started_ns >= restored_ns)
    }

    /// Whether its answer to the introduction is missing.
    pub fn is_awaited(&self) -> bool {
        self.stage == Stage::Starting && self.refusal.is_none()
    }

    /// Whether it is running, and no fault is about to end it.
    pub fn is_up(&self) -> bool {
        self.stage != Stage::Down && self.killed_by.is_none()
    }
}
