//! The timer queue of a run: the plan's operations and faults, and internal timers such as time-outs.
//!
//! An entry of the plan is due at a time, or some time after its [`Anchor`]: an event such as a delivery, an election,
//! a frame or a node's nth input. An anchor fires only once. The entries of a scene are queued only when the scene
//! begins. A rule of the plan makes a node broadcast when it delivers a certain message.
//!
//! The run's event loop takes due entries with `pop`, and reports events through `delivered`, `led`, `fault_ended`,
//! `frame_seen` and `within_input`. `drop_plan` ends the main phase.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap, HashMap, VecDeque};

use temblor_workloads::plan::{Anchor, LEADER, Plan, Seen, When};
use temblor_workloads::workloads::Asked;

use crate::host::text::counted;

/// An entry of the schedule.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ScheduleEntry {
    /// The operation at this position in the plan.
    Operation(usize),
    /// The beginning of the fault at this position in the plan.
    Fault(usize),
    /// The end of the fault with this id.
    HealFault(u32),
    /// A change of state in the fault with this id.
    Turn(u32),
    /// The reaction of the rule at this position in the plan.
    Rule(usize),
    /// A write that is not in the plan, and tests whether this node serves after the heal.
    Probe(usize),
    /// A read of this node's content, with the request to send.
    Read(usize, Asked),
    /// The next request of a client that paused, such as the holder of a lock.
    Release(u32),
    /// The next step of the task with this number, such as a watcher.
    Watch(u64),
    /// A client whose node was down may ask again.
    Rested,
    /// This client's request with this `msg_id` becomes overdue: it stays open, but another client may step in.
    Overdue(u32, u64),
    /// The time-out of this client's request; the second number is its `msg_id`.
    Timeout(u32, u64),
}

/// A frame anchor, which the proxy must watch for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FrameAnchor {
    /// The sender's position.
    pub from: usize,
    /// The receiver's position.
    pub to: usize,
    /// The name of the frame, such as `relay/17`.
    pub key: String,
    /// The occurrence, from 1.
    pub nth: u64,
}

/// A node with a number of deliveries, or with a message, for which an entry waits.
type NodeNumber = (usize, u64);
/// The entries, with their delays in ns.
type Waiting = Vec<(u64, ScheduleEntry)>;

/// The schedule of one run.
#[derive(Debug, Default)]
pub(crate) struct Schedule {
    /// The queued entries as `(due_ns, sequence number, entry)`, the earliest first.
    queue: BinaryHeap<Reverse<(u64, u64, ScheduleEntry)>>,
    /// The last sequence number, which keeps entries with the same time in order.
    last_sequence: u64,
    /// The entries of each scene that has not begun.
    scenes: VecDeque<Waiting>,
    /// The entries that wait for a node's nth delivery.
    on_delivery_count: BTreeMap<NodeNumber, Waiting>,
    /// The entries that wait for a node to deliver a message. This is a hash map because every delivery looks here, a
    /// plan may have a million rules, and nothing depends on their order.
    on_message: HashMap<NodeNumber, Waiting>,
    /// The entries that wait for a leader, as `(lowest term, delay_ns, entry)`.
    on_leader: Vec<(u64, u64, ScheduleEntry)>,
    /// The entries that wait for the end of the fault with this id.
    on_fault_end: BTreeMap<u32, Waiting>,
    /// The entries that wait for a frame, with their delays in ns. An anchor that has fired has `nth == 0`.
    on_frame: Vec<(FrameAnchor, u64, ScheduleEntry)>,
    /// The entries that wait for a node's nth input, as `(cut, delay_ns, entry)`; see `LaterInput` for the cut.
    on_input: BTreeMap<NodeNumber, Vec<(u32, u64, ScheduleEntry)>>,
    /// Anchors for inputs that are counted from some time on.
    on_later_input: Vec<LaterInput>,
    /// The entries with a `Seen::Next` anchor ("the next event of a kind after some time") that have begun to wait.
    /// They come due twice: at that time, and after the wait. The caller maintains this set.
    pub(super) waited: BTreeSet<ScheduleEntry>,
}

/// An anchor for an input that is counted from some time on.
#[derive(Clone, Copy, Debug)]
struct LaterInput {
    /// The node; `None` for the leader at that time.
    node: Option<usize>,
    since_ns: u64,
    /// The number of remaining inputs, including this one.
    inputs_left: u64,
    /// How many outputs the node produces for the input before the anchor fires.
    cut: u32,
    delay_ns: u64,
    due: ScheduleEntry,
}

impl ScheduleEntry {
    /// A timer of the running fault with this id, at which it changes its state.
    pub(crate) fn fault_timer(id: u32) -> Self {
        Self::Turn(id)
    }
}

impl Schedule {
    /// All entries of `plan`, whose main phase begins at `start_ns`. Rules wait for their deliveries.
    pub(crate) fn new(plan: &Plan, start_ns: u64) -> Self {
        let mut schedule = Self { scenes: vec![Vec::new(); plan.scenes.len()].into(), ..Self::default() };

        // In a closed loop, operations follow each other instead of the clock.
        if !plan.surroundings.closed_loop {
            for (at, operation) in plan.operations.iter().enumerate() {
                schedule.add_planned(plan, &operation.when, start_ns, ScheduleEntry::Operation(at));
            }
        }
        for (at, fault) in plan.faults.iter().enumerate() {
            schedule.add_planned(plan, &fault.when, start_ns, ScheduleEntry::Fault(at));
        }
        for (at, rule) in plan.rules.iter().enumerate() {
            let node = position(plan, &rule.node);
            schedule.on_message.entry((node, rule.on_deliver)).or_default().push((0, ScheduleEntry::Rule(at)));
        }
        schedule
    }

    /// Adds an entry at `at_ns`. Entries with the same time keep their order.
    pub(crate) fn push(&mut self, at_ns: u64, due: ScheduleEntry) {
        self.last_sequence += 1;
        self.queue.push(Reverse((at_ns, self.last_sequence, due)));
    }

    /// Schedules a read, which is sent after the entries that are already due.
    pub(super) fn push_read(&mut self, now_ns: u64, node: usize, asked: Asked) {
        self.push(now_ns, ScheduleEntry::Read(node, asked));
    }

    /// Begins the next scene.
    pub(super) fn begin_scene(&mut self, now_ns: u64) {
        let waiting = self.scenes.pop_front();
        self.queue_waiting(now_ns, waiting);
    }

    /// When the next entry is due.
    pub(crate) fn next_ns(&self) -> Option<u64> {
        self.queue.peek().map(|Reverse((at, _, _))| *at)
    }

    /// The next entry that is due by `now_ns`.
    pub(crate) fn pop(&mut self, now_ns: u64) -> Option<ScheduleEntry> {
        if self.next_ns()? > now_ns {
            return None;
        }
        self.queue.pop().map(|Reverse((_, _, due))| due)
    }

    /// Removes the queued faults whose positions in the plan satisfy `fits`, and returns those positions.
    pub(super) fn take_faults(&mut self, fits: impl Fn(usize) -> bool) -> BTreeSet<usize> {
        let mut taken = BTreeSet::new();
        self.queue.retain(|Reverse((_, _, due))| match due {
            ScheduleEntry::Fault(at) if fits(*at) => {
                taken.insert(*at);
                false
            }
            _ => true,
        });
        taken
    }

    /// Removes all entries except time-outs and the next steps of paused clients and of tasks. Returns notes on the
    /// operations and faults that never ran.
    pub(crate) fn drop_plan(&mut self) -> Vec<String> {
        let untriggered = self.count_untriggered();
        let late = self.count_not_yet_due();

        self.queue.retain(|Reverse((_, _, due))| {
            matches!(due, ScheduleEntry::Timeout(..) | ScheduleEntry::Release(_) | ScheduleEntry::Watch(_))
        });
        *self = Self { queue: std::mem::take(&mut self.queue), last_sequence: self.last_sequence, ..Self::default() };

        let mut notes = Vec::new();
        for (count, why) in [
            (untriggered, "never started: the triggering event did not happen in time"),
            (late, "came too late: the main phase had ended"),
        ] {
            if count > 0 {
                notes.push(format!("{} of the plan {why}", counted(count, "entry", "entries")));
            }
        }
        notes
    }

    /// The number of operations and faults whose anchors have not fired.
    fn count_untriggered(&self) -> usize {
        let waiting = self.on_delivery_count.values().chain(self.on_message.values()).chain(self.on_fault_end.values());
        let without_rules = waiting.flatten().filter(|(_, due)| !matches!(due, ScheduleEntry::Rule(_))).count();
        let awaiting_inputs = self.on_input.values().map(Vec::len).sum::<usize>() + self.on_later_input.len();
        without_rules + awaiting_inputs + self.on_leader.len() + self.unseen_frames()
    }

    /// The number of operations and faults whose time or scene has not come. Ends of faults and changes of their states
    /// don't count, because all faults are about to be healed.
    fn count_not_yet_due(&self) -> usize {
        let queued = self.queue.iter().map(|Reverse((_, _, due))| due);
        let planned = queued.filter(|due| matches!(due, ScheduleEntry::Operation(_) | ScheduleEntry::Fault(_)));
        planned.count() + self.scenes.iter().map(Vec::len).sum::<usize>()
    }

    /// The frame anchors that were not seen.
    fn unseen_frames(&self) -> usize {
        self.on_frame.iter().filter(|(anchor, ..)| anchor.nth > 0).count()
    }

    /// Records that `node` delivered `message`, its `count`-th delivery.
    pub(crate) fn delivered(&mut self, now_ns: u64, node: usize, count: u64, message: u64) {
        if !self.on_delivery_count.is_empty() {
            let waiting = self.on_delivery_count.remove(&(node, count));
            self.queue_waiting(now_ns, waiting);
        }
        if !self.on_message.is_empty() {
            let waiting = self.on_message.remove(&(node, message));
            self.queue_waiting(now_ns, waiting);
        }
    }

    /// Records that a node claims to lead `term`.
    pub(crate) fn led(&mut self, now_ns: u64, term: u64) {
        let fired = Vec::from_iter(self.on_leader.extract_if(.., |(lowest_term, _, _)| *lowest_term <= term));
        for (_, delay, due) in fired {
            self.push(now_ns + delay, due);
        }
    }

    /// Records the end of the fault with this id.
    pub(crate) fn fault_ended(&mut self, now_ns: u64, id: u32) {
        let waiting = self.on_fault_end.remove(&id);
        self.queue_waiting(now_ns, waiting);
    }

    /// The frame anchors for the proxy; [`Schedule::frame_seen`] takes their positions.
    pub(crate) fn frame_anchors(&self) -> impl Iterator<Item = &FrameAnchor> {
        self.on_frame.iter().map(|(anchor, _, _)| anchor)
    }

    /// Records that the frame for the anchor at this position was seen.
    pub(crate) fn frame_seen(&mut self, now_ns: u64, at: usize) {
        if let Some((anchor, delay, due)) = self.on_frame.get_mut(at) {
            // Mark the anchor as fired. It stays in the list, because the proxy refers to anchors by position.
            anchor.nth = 0;
            let at_ns = now_ns + *delay;
            let due = *due;
            self.push(at_ns, due);
        }
    }

    /// Counts the `count`-th input of a node, and removes the entries that it triggers. Returns for each the number of
    /// outputs after which it fires, its delay in ns, and the entry. `leads` says whether the node is the leader.
    pub(crate) fn within_input(
        &mut self,
        now_ns: u64,
        node: usize,
        count: u64,
        leads: bool,
    ) -> Vec<(u32, u64, ScheduleEntry)> {
        let mut triggered = if self.on_input.is_empty() {
            Vec::new()
        } else {
            self.on_input.remove(&(node, count)).unwrap_or_default()
        };

        self.on_later_input.retain_mut(|later| {
            if later.since_ns <= now_ns && later.node.map_or(leads, |awaited| awaited == node) {
                later.inputs_left -= 1;
            }
            if later.inputs_left == 0 {
                triggered.push((later.cut, later.delay_ns, later.due));
            }
            later.inputs_left > 0
        });
        triggered
    }

    /// Queues the entries that have waited for an event, each after its delay.
    fn queue_waiting(&mut self, now_ns: u64, waiting: Option<Waiting>) {
        for (delay, due) in waiting.into_iter().flatten() {
            self.push(now_ns + delay, due);
        }
    }

    /// Adds an entry of the plan to the queue, to its scene, or to its anchor.
    fn add_planned(&mut self, plan: &Plan, when: &When, start_ns: u64, due: ScheduleEntry) {
        match when {
            // `scenes_until` counts the scenes that begin by then. The entry is timed from the start of the last one.
            When::AtUs(at_us) => match plan.scenes_until(*at_us).checked_sub(1) {
                Some(scene) => self.scenes[scene].push(((at_us - plan.scenes[scene].at_us) * 1_000, due)),
                None => self.push(start_ns + at_us * 1_000, due),
            },
            When::After(anchor) => self.add_anchored(plan, anchor, start_ns, due),
        }
    }

    /// Lets an entry wait for its anchor.
    fn add_anchored(&mut self, plan: &Plan, anchor: &Anchor, start_ns: u64, due: ScheduleEntry) {
        let delay = anchor.delay_us * 1_000;
        match &anchor.seen {
            Seen::Deliveries { node, count } => {
                self.on_delivery_count.entry((position(plan, node), *count)).or_default().push((delay, due));
            }
            Seen::Deliver { node, message } => {
                self.on_message.entry((position(plan, node), *message)).or_default().push((delay, due));
            }
            Seen::Leader { term } => self.on_leader.push((*term, delay, due)),
            // The name `LEADER` stands for whichever node leads at the time.
            Seen::Input { node, count, cut, since_us } if *since_us > 0 || node == LEADER => {
                let node = (node != LEADER).then(|| position(plan, node));
                let since_ns = start_ns + since_us * 1_000;
                self.on_later_input.push(LaterInput {
                    node,
                    since_ns,
                    inputs_left: *count,
                    cut: *cut,
                    delay_ns: delay,
                    due,
                });
            }
            Seen::Input { node, count, cut, .. } => {
                self.on_input.entry((position(plan, node), *count)).or_default().push((*cut, delay, due));
            }
            // This entry is queued for `from_us`, and only then begins to wait for the next such event.
            Seen::Next { from_us, .. } => self.add_planned(plan, &When::AtUs(*from_us), start_ns, due),
            Seen::Fault { id } => self.on_fault_end.entry(*id).or_default().push((delay, due)),
            Seen::Frame { from, to, key, nth } => {
                let from = position(plan, from);
                let to = position(plan, to);
                self.on_frame.push((FrameAnchor { from, to, key: key.clone(), nth: *nth }, delay, due));
            }
        }
    }
}

/// The position of a node, which a valid plan always has.
pub(crate) fn position(plan: &Plan, node: &str) -> usize {
    plan.nodes.iter().position(|name| name == node).expect("a validated plan names only its own nodes")
}
