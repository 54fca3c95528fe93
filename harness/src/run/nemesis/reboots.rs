//! Faults that kill nodes, damage their files, and restart them.
//!
//! A fault takes a list of [`RebootStep`]s. Before the first one it may wait for a trigger or a shutdown
//! (`reboots/waits.rs`). Each of its nodes then goes through these states (`reboots/kills.rs` and
//! `reboots/restarts.rs`):
//!
//! ```text
//! up --killed--> dying --exited, then its files are damaged--> down
//! down --a step, or healed--> starting --ready or exited--> done
//! ```
//!
//! A start waits for the end of the old process, so that no line counts for the wrong incarnation. The op of a fault
//! that leaves its nodes down completes when they are dead; that of any other fault when they are back.

mod kills;
mod restarts;
mod waits;

use std::collections::{BTreeSet, VecDeque};

use serde::Serialize;
use serde_json::{Map, Value};
use temblor_checkers::faults::evidence::CrashEvidence;
use temblor_workloads::faults::class_of;
use temblor_workloads::plan::{Aim, Fault, Kind};
use temblor_workloads::reboot::{RebootStep, steps};

use super::NotApplied;
use super::context::{Context, Notice};
use super::ops::{self, Effect, OpenOp};
use super::running::{FaultStatus, RunningFault, RunningFaults};
use crate::run::commands::{Admin, Command};
use crate::run::schedule::{ScheduleEntry, position};

pub(super) use restarts::RestartEnd;

/// A fault that kills nodes, and may damage their files and restart them.
#[derive(Debug)]
pub(super) struct Reboot {
    id: u32,
    /// `None` once the op has completed, and for a restart that follows another fault.
    op: Option<OpenOp>,
    /// The kind of fault, such as a kill or a power failure.
    kind: Kind,
    /// The file that the damage is aimed at, if any.
    aim: Option<Box<Aim>>,
    /// The remaining steps.
    steps: VecDeque<RebootStep>,
    /// What holds up the next step, if anything.
    wait: Option<Wait>,
    /// Whether the nodes that are still down restart when the fault is healed.
    restarts_at_heal: bool,
    /// Whether the fault has been asked to end.
    is_healed: bool,

    /// The nodes that are being killed, or whose files are being damaged.
    dying: BTreeSet<usize>,
    /// The killed nodes that have not restarted.
    down: BTreeSet<usize>,
    /// The restarted nodes that are not ready yet.
    starting: BTreeSet<usize>,
    /// The nodes that lose their power while another fault has them down.
    already_down: BTreeSet<usize>,

    /// How often the fault has killed a node.
    kills: u64,
    /// How often the fault has started a node.
    starts: u64,
    /// How many of the starts ended before the node was ready.
    failed_starts: u64,
    /// What happened to each damaged file.
    damage: Vec<Value>,
    /// The evidence so far, for the op's completion.
    evidence: RebootEvidence,
}

/// What holds up the next step.
#[derive(Clone, Copy, Debug)]
enum Wait {
    /// A write of the node, or a certain call to its disk.
    Trigger { since_ns: u64 },
    /// The end of the node's daemons after SIGTERM.
    Shutdown { node: usize, since_ns: u64 },
    /// A pause between two steps.
    Timer { until_ns: u64 },
}

#[derive(Debug, Default, Serialize)]
struct RebootEvidence {
    /// The disk's description of the call that triggered the fault.
    #[serde(flatten)]
    trigger: Map<String, Value>,
    #[serde(flatten)]
    crash: CrashEvidence,
}

impl Reboot {
    pub(super) fn begin(fault: &Fault, others: &RunningFaults, cx: &mut Context<'_>) -> Result<Self, NotApplied> {
        let victim = match (fault.fault.victim(), &fault.fault) {
            (None, _) => None,
            // A machine has power even while its node is down.
            (Some(name), Kind::PowerFailure { .. }) => Some(cx.resolve(name, fault)?),
            (Some(_), _) => Some(cx.running_target(fault)?),
        };
        Self::begin_with_victim(victim, fault, others, cx)
    }

    /// Begins a fault whose single node is known, if it has one.
    pub(crate) fn begin_with_victim(
        victim: Option<usize>,
        fault: &Fault,
        others: &RunningFaults,
        cx: &mut Context<'_>,
    ) -> Result<Self, NotApplied> {
        let kind = &fault.fault;

        // A shutdown sends SIGTERM before the kill, and so does the upgrade of a real system.
        let is_graceful = matches!(kind, Kind::Shutdown { .. }) || kind.changes_version() && cx.run.task.is_real;
        if is_graceful
            && let Some(node) = victim
            && others.is_shutting_down(node)
        {
            return Err(NotApplied(format!("{} is shutting down", cx.name(node))));
        }

        // Find the nodes to hit. Only a power failure can hit nodes that are all down.
        let mut nodes = nodes_of(fault, cx)?;
        nodes.retain(|node| !cx.nodes[*node].lacks_server);
        if cx.run.layout.has_suite && (nodes.is_empty() || victim.is_some_and(|node| cx.nodes[node].lacks_server)) {
            return Err(NotApplied("no server runs there".to_owned()));
        }
        let first_up = nodes.iter().copied().find(|node| cx.nodes[*node].is_up());
        let target = victim.or(first_up).map(|node| cx.name(node));
        let is_power_failure = matches!(kind, Kind::PowerFailure { .. });
        if target.is_none() && !is_power_failure {
            return Err(NotApplied("every node is down".to_owned()));
        }

        // Plan the steps. Without a running node, no write could trigger the kill.
        let names = Vec::from_iter(nodes.iter().map(|node| cx.name(*node).to_owned()));
        let mut reboot = Self::new(fault.id, kind.clone());
        reboot.aim = fault.on.clone().map(Box::new);
        reboot.restarts_at_heal = fault.for_us.is_some() || cx.allows_restarts() || !matches!(kind, Kind::Kill { .. });
        reboot.steps = steps(kind, target.unwrap_or_default(), &names);
        if first_up.is_none() {
            reboot.steps.retain(|step| !matches!(step, RebootStep::AwaitWrite(..)));
        }

        let mut op = ops::of(fault);
        op.node = victim.map(|node| cx.name(node).to_owned());
        if is_power_failure {
            op.nodes = names;
        }
        reboot.op = Some(OpenOp::invoke(op, cx));

        // The first step may have to wait for the daemons to end, or for a disk call.
        match victim {
            Some(node) if is_graceful => {
                reboot.wait = Some(Wait::Shutdown { node, since_ns: cx.now_ns });
                cx.administer(fault.id, node, Admin::Terminate);
            }
            Some(node) if kind.needs_disk() => {
                reboot.wait = Some(Wait::Trigger { since_ns: cx.now_ns });
                cx.outbox.push(Command::AwaitDiskCall { fault: fault.id, node, kind: kind.clone() });
            }
            _ => {}
        }
        Ok(reboot)
    }

    /// The restart of a node that has stopped because of the fault with this id.
    pub(crate) fn restarting(id: u32, node: usize, cx: &Context<'_>) -> Self {
        let kind = Kind::Kill { node: cx.name(node).to_owned() };
        Self { is_healed: true, down: BTreeSet::from([node]), ..Self::new(id, kind) }
    }

    /// The kill and the restart of a running node, after the fault with this id.
    pub(crate) fn killing_and_restarting(id: u32, node: usize, cx: &Context<'_>) -> Self {
        let name = cx.name(node).to_owned();
        let steps = VecDeque::from([RebootStep::Kill(name.clone())]);
        Self { is_healed: true, steps, ..Self::new(id, Kind::Kill { node: name }) }
    }

    /// Lets this reboot take the place of a fault that has ended.
    pub(crate) fn into_follow_up(self) -> FaultStatus {
        FaultStatus::FollowedBy(Box::new(RunningFault::Reboot(self)))
    }

    fn new(id: u32, kind: Kind) -> Self {
        Self {
            id,
            op: None,
            kind,
            aim: None,
            steps: VecDeque::new(),
            wait: None,
            restarts_at_heal: true,
            is_healed: false,
            dying: BTreeSet::new(),
            down: BTreeSet::new(),
            starting: BTreeSet::new(),
            already_down: BTreeSet::new(),
            kills: 0,
            starts: 0,
            failed_starts: 0,
            damage: Vec::new(),
            evidence: RebootEvidence::default(),
        }
    }

    /// Whether the fault is still going to kill or start a node, without being healed.
    pub(crate) fn is_under_way(&self) -> bool {
        !self.kind.leaves_down() || matches!(self.wait, Some(Wait::Shutdown { .. })) || !self.dying.is_empty()
    }

    /// Whether the nodes stay down, or the fault waits for its call.
    pub(crate) fn is_in_force(&self) -> bool {
        if self.is_armed() { self.kind.needs_disk() } else { !self.is_under_way() }
    }

    /// Whether the fault's op has completed.
    pub(crate) fn is_op_complete(&self) -> bool {
        self.op.is_none()
    }

    pub(crate) fn is_healed(&self) -> bool {
        self.is_healed
    }

    pub(crate) fn changes_version(&self) -> bool {
        self.kind.changes_version()
    }

    /// The nodes that the fault has hit, and not started again.
    pub(super) fn victims(&self) -> impl Iterator<Item = usize> {
        self.dying.iter().chain(&self.down).copied()
    }

    /// Skips the remaining steps, and restarts the nodes that are still down.
    pub(crate) fn heal(&mut self, cx: &mut Context<'_>) -> FaultStatus {
        self.is_healed = true;
        match self.wait {
            // If the node has just written, the executor is killing it already.
            Some(Wait::Trigger { .. }) => return self.disarm(cx),
            // The daemons have got their signal, so the kill has to follow.
            Some(Wait::Shutdown { .. }) => {}
            Some(Wait::Timer { .. }) | None => {
                self.wait = None;
                self.steps.clear();
            }
        }
        self.advance(cx)
    }

    /// Does all that is possible now.
    pub(crate) fn advance(&mut self, cx: &mut Context<'_>) -> FaultStatus {
        let are_steps_done = self.take_steps(cx) && self.dying.is_empty();
        if are_steps_done && self.kind.leaves_down() {
            self.complete(cx);
            // A closed-loop plan can't go on without its node, so that is restarted at once.
            self.is_healed |= cx.run.task.plan.surroundings.closed_loop && self.restarts_at_heal;
        }
        if are_steps_done && self.is_healed {
            self.restart_all(cx);
        }

        self.stop_awaiting_faulty(cx);
        if !are_steps_done || !self.starting.is_empty() {
            return FaultStatus::Running;
        }

        self.complete(cx);
        let awaits_heal = self.restarts_at_heal && self.kind.leaves_down() && !self.is_healed;
        if awaits_heal { FaultStatus::Running } else { FaultStatus::Ended }
    }

    /// Takes steps until one has to wait. Returns whether all are done.
    fn take_steps(&mut self, cx: &mut Context<'_>) -> bool {
        self.wait.take_if(|wait| matches!(*wait, Wait::Timer { until_ns } if until_ns <= cx.now_ns));
        if self.awaits_ready_node(cx) {
            return false;
        }

        while self.wait.is_none() {
            let Some(step) = self.steps.pop_front() else { return true };
            match step {
                // Several kills in a row happen at once.
                RebootStep::Kill(name) => self.kill(position(cx.run.task.plan, &name), cx),
                // Any other step waits until the killed nodes are dead.
                step if !self.dying.is_empty() => {
                    self.steps.push_front(step);
                    return false;
                }
                RebootStep::Start(name) => {
                    let node = position(cx.run.task.plan, &name);
                    if self.down.remove(&node) {
                        self.restart(node, cx);
                    }
                }
                RebootStep::Wait(wait_us) => {
                    self.wait = Some(Wait::Timer { until_ns: cx.now_ns + wait_us * 1_000 });
                    cx.schedule_in(wait_us * 1_000, ScheduleEntry::fault_timer(self.id));
                }

                // The next step follows at the node's next write, or when the timer fires.
                RebootStep::AwaitWrite(name, wait_us, write) => {
                    self.wait = Some(Wait::Trigger { since_ns: cx.now_ns });
                    cx.schedule_in(wait_us * 1_000, ScheduleEntry::fault_timer(self.id));
                    let node = position(cx.run.task.plan, &name);
                    cx.outbox.push(Command::AwaitWrite { fault: self.id, node, write, wait_us });
                }
            }
        }
        false
    }

    /// In a rolling restart, an operator waits for each node. Only a plan with scenes has the time for that.
    fn awaits_ready_node(&self, cx: &Context<'_>) -> bool {
        matches!(self.kind, Kind::RollingRestart { .. })
            && !cx.run.task.plan.scenes.is_empty()
            && self.starting.iter().any(|node| !cx.nodes.is_left_out(*node))
    }

    /// Completes the op, unless that has happened.
    fn complete(&mut self, cx: &mut Context<'_>) {
        let Some(mut op) = self.op.take() else { return };
        if self.kills > 0 && !self.kind.damages() {
            cx.notify(Notice::Crashed(self.id));
        }

        let effect = Effect::observed_if(self.had_effect());
        if !matches!(self.kind, Kind::Kill { .. }) {
            self.evidence.crash.kills = Some(self.kills);
        }
        if !self.kind.leaves_down() {
            self.evidence.crash.starts = Some(self.starts);
            self.evidence.crash.before_ready = Some(self.failed_starts);
        }
        if self.cuts_power() {
            self.evidence.crash.files = Some(std::mem::take(&mut self.damage));
        }
        op.complete(effect, &self.evidence, cx);
    }

    /// Whether the fault has killed a node as planned and, if it is a fault of the disk, has damaged a file.
    fn had_effect(&self) -> bool {
        // It does not matter how the old version ended.
        if self.kind.changes_version() {
            return self.starts > 0;
        }

        let has_hit = self.kills > 0 || !self.already_down.is_empty();
        let lacks_damage = class_of(&self.kind) == "disk" && self.damage.is_empty();
        has_hit && !lacks_damage && self.evidence.crash.reason.is_none()
    }
}

/// The nodes that a fault names, each once; or else all that it is aimed at.
fn nodes_of(fault: &Fault, cx: &Context<'_>) -> Result<Vec<usize>, NotApplied> {
    let mut named = Vec::new();
    for name in fault.fault.victims() {
        let node = cx.resolve(name, fault)?;
        if !named.contains(&node) {
            named.push(node);
        }
    }
    if !named.is_empty() {
        return Ok(named);
    }

    Ok(match &fault.on {
        Some(aim) if !aim.role.is_empty() => cx.run.layout.roles[cx.run.role_named(&aim.role)].nodes.clone(),
        _ => (0..cx.nodes.len()).filter(|node| !cx.run.is_spared(*node)).collect(),
    })
}
