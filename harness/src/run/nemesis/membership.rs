//! Changes of the members: a node leaves, joins, or is replaced, by the commands of the description.
//!
//! **How is a quorum kept?** A command that fails or hangs may still have had its effect. So it is repeated, on one member after the
//! other, until it succeeds, and no other change begins meanwhile. The cluster is never more than one change from a known state.

use std::collections::{BTreeSet, VecDeque};

use serde_json::{Value, json};
use temblor_workloads::faults::{class_of, name_of};
use temblor_workloads::plan::{Fault, Kind};

use super::actions::LIMIT_NS;
use super::{Active, What};
use crate::run::conductor::Conductor;
use crate::run::nodes::state::{MemberState, Stage};
use crate::run::order::{Admin, Order, Outcome, Synced};
use crate::run::phases::setup::{RETRY_NS, failure};
use crate::run::recorder::Type;
use crate::run::schedule::{ScheduleEntry, position};
use crate::store::record::facts::Blame;

/// The interval at which a change checks what it waits for, in ns.
const LOOK_NS: u64 = 20_000_000;
/// The pause before a joining node that has exited is started again, in ns.
const RESTART_NS: u64 = 500_000_000;

/// After the heal, a joining node is given up when it has exited in the same way so often, and for twice the time to settle.
const SAME_EXITS_MAX: u32 = 10;

/// The latest exits of a joining node after the heal, which all had the same status.
#[derive(Clone, Debug)]
struct SameExits {
    how: String,
    count: u32,
    first_ns: u64,
}

/// A change in force.
#[derive(Clone, Debug)]
pub(super) struct Change {
    node: usize,
    /// What is left to do; the first step is under way.
    steps: VecDeque<Step>,
    /// The `f` and the value of the `leave` or `join` that has begun.
    part: Option<(&'static str, Value)>,
    /// The member on which a command is running, and since when, in ns.
    running: Option<(usize, u64)>,
    /// How many commands this part has run, and how the last one failed.
    attempts: usize,
    failure: Option<String>,
    /// Whether the executor is killing the node, or erasing its disk.
    is_ordered: bool,
    /// No command runs before the first time, the node does not start before the second, and the third is the next check, in ns.
    retry_ns: u64,
    restart_ns: u64,
    look_ns: u64,
    is_lifted: bool,
    exits: Option<SameExits>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    BeginLeave,
    Remove,
    Kill,
    Erase,
    /// The node is out until the fault is lifted.
    Rest,
    BeginJoin,
    Add,
    Start,
    Promote,
    AwaitReady,
    /// The `leave` or the `join` is complete.
    End,
}

const LEAVE: [Step; 5] = [Step::BeginLeave, Step::Remove, Step::Kill, Step::Erase, Step::End];
const LOSS: [Step; 5] = [Step::BeginLeave, Step::Kill, Step::Erase, Step::Remove, Step::End];
const JOIN: [Step; 6] = [Step::BeginJoin, Step::Add, Step::Start, Step::Promote, Step::AwaitReady, Step::End];

impl Conductor<'_> {
    /// Begins a change.
    pub(super) fn change_members(&mut self, fault: &Fault) -> Result<(), String> {
        let (id, kind) = (fault.id, &fault.fault);
        let (node, steps) = match kind {
            Kind::Join { node } => (position(self.task.plan, node), JOIN.to_vec()),
            Kind::Replace { node } => (self.named(node)?, [&LOSS[..], &JOIN].concat()),
            Kind::Leave { node } if fault.for_us.is_none() => (self.named(node)?, LEAVE.to_vec()),
            Kind::Leave { node } => (self.named(node)?, [&LEAVE[..], &[Step::Rest], &JOIN].concat()),
            _ => unreachable!("it changes the members"),
        };
        self.check_change(kind, node)?;
        let (f, value) = (name_of(kind), json!({ "id": id, "class": class_of(kind), "node": self.name(node) }));
        if f == "replace" {
            self.recorder.nemesis(Type::Invoke, f, &value);
        }
        self.faults.insert(id, Active { f, value, what: What::Change(Change::new(node, steps)) });
        self.go_on_with_change(id);
        Ok(())
    }

    fn check_change(&self, kind: &Kind, node: usize) -> Result<(), String> {
        let (name, members) = (self.name(node), self.cluster().members_beside(node).len());
        let is_away = |active: &Active| matches!(&active.what, What::Change(change) if change.node == node);
        match kind {
            Kind::Join { .. } if self.cluster().is_member(node) || self.faults.values().any(is_away) => {
                Err(format!("{name} has joined"))
            }
            Kind::Join { .. } => Ok(()),
            _ if !self.cluster().is_member(node) => Err(format!("{name} is not a member")),
            Kind::Leave { .. } if members <= self.layout.roles[self.layout.role_of(node)].min_members => {
                Err("too few members would be left".to_owned())
            }
            Kind::Replace { .. } if members < 3 => Err("the others would not be a majority".to_owned()),
            _ => Ok(()),
        }
    }

    /// Whether a change is under way, or a node waits to come back.
    pub(in crate::run) fn has_change(&self) -> bool {
        self.faults.values().any(|active| matches!(active.what, What::Change(_)))
    }

    /// Whether a change is under way.
    pub(in crate::run) fn is_changing(&self) -> bool {
        let is_active = |change: &Change| change.is_lifted || change.steps.front() != Some(&Step::Rest);
        self.faults.values().any(|active| matches!(&active.what, What::Change(change) if is_active(change)))
    }

    /// Lets a node that has left join again. The heal has dropped the next check of any change.
    pub(super) fn lift_change(&mut self, id: u32) {
        if let Some(change) = self.change(id) {
            (change.is_lifted, change.look_ns) = (true, 0);
            self.go_on_with_change(id);
        }
    }

    pub(super) fn turn_change(&mut self, id: u32) {
        let now_ns = self.now_ns;
        // Before the heal, that would let the next change begin.
        let settle_ns = self.task.bound_ms.saturating_mul(1_000_000);
        let joining = self.change(id).map(|change| (change.node, change.keeps_exiting(now_ns, settle_ns)));
        if self.phases.heals()
            && joining.is_some_and(|(node, keeps_exiting)| keeps_exiting || self.cluster().has_failed_to_join(node))
        {
            self.give_up_change();
        } else if self.change(id).is_some_and(|change| change.look_ns <= now_ns) {
            self.go_on_with_change(id);
        }
    }

    /// Handles the end of a command.
    pub(super) fn change_attempted(&mut self, id: u32, outcome: &Outcome) {
        let now_ns = self.now_ns;
        let Some(change) = self.change(id).filter(|change| change.running.is_some()) else { return };
        (change.running, change.failure) = (None, failure(outcome));
        match change.failure {
            Some(_) => change.retry_ns = now_ns + RETRY_NS,
            None => drop(change.steps.pop_front()),
        }
        self.go_on_with_change(id);
    }

    /// Handles the end of an erasure, if this is the id of a change.
    pub(in crate::run) fn erased(&mut self, id: u32, files: &[Value]) {
        let Some(change) = self.change(id) else { return };
        change.failure =
            files.iter().find_map(|file| Some(format!("an error while erasing: {}", file["error"].as_str()?)));
        // Otherwise it never ends: a node with old files is not a new member.
        if change.failure.is_none() {
            change.is_ordered = false;
            change.steps.pop_front();
            self.go_on_with_change(id);
        }
    }

    /// Handles the end of a node, which may be the one that changes, or the one that runs a command.
    pub(in crate::run) fn change_meets_exit(
        &mut self,
        node: usize,
        killed_by: Option<u32>,
        (status, how): (&str, &str),
    ) {
        let name = self.name(node);
        for (id, active) in &mut self.faults {
            let What::Change(change) = &mut active.what else { continue };
            change.running.take_if(|(member, _)| *member == node);
            if change.node == node {
                change.restart_ns = self.now_ns + RESTART_NS;
                if killed_by.is_none() && self.phases.heals() {
                    change.count_exit(how, self.now_ns);
                }
            }
            if killed_by == Some(*id) {
                change.is_ordered = false;
                self.recorder.nemesis(
                    Type::Ok,
                    "kill",
                    &json!({ "of": id, "class": "kill", "node": name, "status": status }),
                );
            }
        }
    }

    /// Ends the changes that are unfinished after the heal. Nobody knows whether their nodes are members.
    pub(in crate::run) fn give_up_change(&mut self) {
        let open = self.faults.iter().filter(|(_, active)| matches!(active.what, What::Change(_)));
        for id in open.map(|(id, _)| *id).collect::<Vec<_>>() {
            let Some(Active { what: What::Change(change), f, mut value }) = self.faults.remove(&id) else { continue };
            let (name, reason) = (self.name(change.node), change.obstacle());
            self.orders.extend(change.running.map(|(node, _)| Order::Administer {
                fault: id,
                node,
                admin: Admin::Cancel,
            }));
            self.obligations.crashed(change.node);
            if change.exits.as_ref().is_some_and(|exits| exits.count >= SAME_EXITS_MAX) {
                self.recorder.blame = Some(Blame::ExitsOf(name.to_owned()));
                self.explain(change.node, "kept exiting while it was joining".to_owned());
            }
            if let Some((part, mut value)) = change.part {
                (value["attempts"], value["reason"]) = (json!(change.attempts), json!(reason));
                self.recorder.nemesis(Type::Info, part, &value);
                self.report.notes.push(format!("{name} did not {part}: {reason}"));
            }
            if f == "replace" {
                value["reason"] = json!(reason);
                self.recorder.nemesis(Type::Info, f, &value);
            }
        }
    }

    fn change(&mut self, id: u32) -> Option<&mut Change> {
        match &mut self.faults.get_mut(&id)?.what {
            What::Change(change) => Some(change),
            _ => None,
        }
    }

    /// Takes steps until one must wait, or none is left.
    fn go_on_with_change(&mut self, id: u32) {
        let Some(Active { what: What::Change(mut change), f, value }) = self.faults.remove(&id) else { return };
        while change.steps.front().copied().is_some_and(|step| self.take_step(step, id, (f, &value), &mut change)) {
            change.steps.pop_front();
        }
        if change.steps.is_empty() {
            if f == "replace" {
                self.recorder.nemesis(Type::Ok, f, &value);
            }
            return self.schedule.fault_ended(self.now_ns, id);
        }
        if change.look_ns <= self.now_ns {
            change.look_ns = self.now_ns + LOOK_NS;
            self.schedule.push(change.look_ns, ScheduleEntry::Turn(id));
        }
        self.faults.insert(id, Active { f, value, what: What::Change(change) });
    }

    /// Works on a step of the fault with this op. Returns whether it is done.
    fn take_step(&mut self, step: Step, id: u32, op: (&str, &Value), change: &mut Change) -> bool {
        let (node, role) = (change.node, &self.layout.roles[self.layout.role_of(change.node)]);
        let (adds, promotes) = (role.adds, role.promotes);
        if matches!(step, Step::Start | Step::Promote | Step::AwaitReady) {
            self.keep_running(change);
        }
        let is_ready = self.nodes[node].is_up() && self.nodes[node].stage == Stage::Ready;
        change.exits.take_if(|_| is_ready);
        match step {
            Step::BeginLeave | Step::BeginJoin => self.begin_part(step == Step::BeginJoin, id, op, change),
            Step::Remove => return self.run_command(id, Admin::Remove(node), change),
            Step::Add if adds => return self.run_command(id, Admin::Add(node), change),
            Step::Promote if promotes => return self.run_command(id, Admin::Promote(node), change),
            Step::Add | Step::Promote => {}
            Step::Kill => return self.take_down(id, change),
            Step::Erase => {
                let (kind, synced) = (Kind::Wipe { node: self.name(node).to_owned() }, Synced::default());
                let is_first = !std::mem::replace(&mut change.is_ordered, true);
                self.orders.extend(is_first.then_some(Order::Damage { fault: id, node, kind, synced }));
                return false;
            }
            // Another node may have begun to leave meanwhile.
            Step::Rest => return change.is_lifted && !self.has_other_change(),
            Step::Start => return self.nodes[node].is_up(),
            Step::AwaitReady => return is_ready,
            Step::End => self.end_part(change),
        }
        true
    }

    fn has_other_change(&self) -> bool {
        self.faults.values().any(|active| matches!(&active.what, What::Change(other) if other.part.is_some()))
    }

    fn begin_part(&mut self, is_join: bool, id: u32, (f, value): (&str, &Value), change: &mut Change) {
        let (node, part) = (change.node, if is_join { "join" } else { "leave" });
        let value =
            if f == part { value.clone() } else { json!({ "of": id, "class": value["class"], "node": value["node"] }) };
        self.recorder.nemesis(Type::Invoke, part, &value);
        (change.part, change.attempts) = (Some((part, value)), 0);
        if is_join {
            let generation = self.view.generation(node) + u32::from(self.nodes[node].incarnation > 0);
            self.view.joined.insert(node, generation);
            self.view.absent.remove(&node);
        } else {
            self.nodes[node].membership = MemberState::Leaving;
            self.obligations.crashed(node);
        }
    }

    fn end_part(&mut self, change: &mut Change) {
        let (node, Some((part, mut value))) = (change.node, change.part.take()) else { return };
        match part {
            "join" => self.nodes[node].membership = MemberState::Member,
            _ => drop(self.view.absent.insert(node)),
        }
        let members: Vec<&str> =
            self.cluster().members_beside(node).into_iter().map(|member| self.name(member)).collect();
        (value["members"], value["attempts"]) = (json!(members), json!(change.attempts));
        self.recorder.nemesis(Type::Ok, part, &value);
    }

    /// Runs a command on the next member that can, or ends one whose time is over. Its success ends the step.
    fn run_command(&mut self, id: u32, admin: Admin, change: &mut Change) -> bool {
        if let Some((node, since_ns)) = &mut change.running {
            // A paused machine responds when it continues.
            if self.now_ns.saturating_sub(*since_ns) > LIMIT_NS {
                *since_ns = u64::MAX;
                self.orders.push(Order::Administer { fault: id, node: *node, admin: Admin::Cancel });
            }
            return false;
        }
        let mut able = self.cluster().members_beside(change.node);
        able.retain(|node| self.cluster().is_reached(*node) && self.nodes[*node].stopped_by.is_none());
        if !able.is_empty() && self.now_ns >= change.retry_ns {
            let node = able[change.attempts % able.len()];
            (change.running, change.attempts) = (Some((node, self.now_ns)), change.attempts + 1);
            self.orders.push(Order::Administer { fault: id, node, admin });
        }
        false
    }

    /// Kills the node unless it is down. Returns whether it is.
    fn take_down(&mut self, id: u32, change: &mut Change) -> bool {
        let node = change.node;
        self.nodes[node].membership = MemberState::Out;
        if self.nodes[node].is_up() {
            self.recorder.nemesis(Type::Invoke, "kill", &json!({ "of": id, "class": "kill", "node": self.name(node) }));
            (self.nodes[node].killed_by, change.is_ordered) = (Some(id), true);
            self.orders.push(Order::Kill(node));
        }
        self.nodes[node].stage == Stage::Down
    }

    /// Starts a joining node that is down, as a service manager would: it may give up when it can't reach the cluster.
    fn keep_running(&mut self, change: &Change) {
        let node = change.node;
        if self.nodes[node].membership == MemberState::Out {
            // An operator installs the version that all others have.
            let versions: BTreeSet<bool> =
                self.cluster().members_beside(node).into_iter().map(|other| self.is_upgraded(other)).collect();
            let state = &mut self.nodes[node];
            state.is_upgraded = versions.first().copied().filter(|_| versions.len() == 1).unwrap_or(state.is_upgraded);
            (state.membership, state.impaired_by, state.deliveries) = (MemberState::Joining, None, 0);
            state.crashes_in_join.clear();
            if self.layout.roles[self.layout.role_of(node)].serves {
                self.obligations.joined(node);
            }
        }
        let is_due = self.now_ns >= change.restart_ns && !self.cluster().has_failed_to_join(node);
        if self.nodes[node].stage == Stage::Down && !self.is_kept_down(node) && is_due {
            self.begin_life(node);
        }
    }
}

impl Change {
    fn new(node: usize, steps: Vec<Step>) -> Self {
        let (part, running, failure) = (None, None, None);
        let (retry_ns, restart_ns, look_ns, is_ordered, is_lifted) = (0, 0, 0, false, false);
        Self {
            node,
            steps: steps.into(),
            part,
            running,
            attempts: 0,
            failure,
            is_ordered,
            retry_ns,
            restart_ns,
            look_ns,
            is_lifted,
            exits: None,
        }
    }

    fn count_exit(&mut self, how: &str, now_ns: u64) {
        match &mut self.exits {
            Some(exits) if exits.how == how => exits.count += 1,
            exits => *exits = Some(SameExits { how: how.to_owned(), count: 1, first_ns: now_ns }),
        }
    }

    /// Whether the node has gone on exiting long after the cluster should have been able to take it.
    fn keeps_exiting(&self, now_ns: u64, settle_ns: u64) -> bool {
        // Only between two lives, because the current one may be the one that succeeds.
        now_ns < self.restart_ns
            && self
                .exits
                .as_ref()
                .is_some_and(|exits| exits.count >= SAME_EXITS_MAX && (now_ns - exits.first_ns) / 2 >= settle_ns)
    }

    /// Why it has not gone on.
    fn obstacle(&self) -> String {
        if let Some(SameExits { how, count: count @ 2.., .. }) = &self.exits
            && matches!(self.steps.front(), Some(Step::Start | Step::AwaitReady))
        {
            return format!("it never got ready, and exited {count} times in a row after the heal ({how})");
        }
        let command = match self.steps.front() {
            Some(Step::Remove) => "`remove`",
            Some(Step::Add) => "`add`",
            Some(Step::Promote) => "`promote`",
            Some(Step::Start | Step::AwaitReady) => return "it never got ready".to_owned(),
            _ => "the change",
        };
        match &self.failure {
            Some(failure) => format!("{command} never succeeded; it last ended with {failure}"),
            None => format!("{command} never ended"),
        }
    }
}
