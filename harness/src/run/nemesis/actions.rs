//! `action`: a command that an operator runs.
//!
//! ```text
//! running --the command ends, its time is over, or its node exits--> ended
//! ```
//!
//! A command that exits with 0 is `ok`. Any other is `info`, because it may still have had its effect.

use temblor_checkers::faults::evidence::ActionEvidence;
use temblor_workloads::plan::{Fault, Kind};

use super::context::{Context, Notice};
use super::ops::{self, Effect, OpenOp};
use super::running::FaultStatus;
use super::{NodeExit, NotApplied};
use crate::run::commands::Admin;
use crate::run::outcome::Outcome;
use crate::run::schedule::ScheduleEntry;

/// How long a command may take unless its fault or its description says so, in ns.
pub(super) const LIMIT_NS: u64 = 10_000_000_000;

/// An operator's command, such as a compaction, that is running as a fault.
#[derive(Debug)]
pub(super) struct Action {
    id: u32,
    op: OpenOp,
    /// The name of the action in the description.
    name: String,
    node: usize,
    begun_ns: u64,
    /// The end of the limit in the description, in ns. The heal waits until then.
    described_deadline_ns: Option<u64>,
}

impl Action {
    /// Starts the command on the fault's node, and sets its time limit.
    pub(super) fn begin(fault: &Fault, cx: &mut Context<'_>) -> Result<Self, NotApplied> {
        let Kind::Action { name, peer, .. } = &fault.fault else { unreachable!("it is an action") };
        let node = cx.running_target(fault)?;
        let peer = choose_peer(node, peer.as_deref(), cx);

        let mut op = ops::at_node(fault, cx.name(node));
        op.peer = Some(cx.name(peer).to_owned());
        let op = OpenOp::invoke(op, cx);
        cx.administer(fault.id, node, Admin::Run { action: name.clone(), peer });

        // A fault with its own length ends then. Otherwise the description's limit for this action applies, or the
        // default.
        let mut described_deadline_ns = None;
        if fault.for_us.is_none() {
            let limit_ns = cx.run.layout.role(node).action_limits.get(name).map(|us| us.saturating_mul(1_000));
            described_deadline_ns = limit_ns.map(|limit_ns| cx.now_ns.saturating_add(limit_ns));
            cx.schedule_in(limit_ns.unwrap_or(LIMIT_NS), ScheduleEntry::HealFault(fault.id));
        }
        Ok(Self { id: fault.id, op, name: name.clone(), node, begun_ns: cx.now_ns, described_deadline_ns })
    }

    /// Kills the command, unless its description gives it more time.
    pub(crate) fn heal(&mut self, cx: &mut Context<'_>) -> FaultStatus {
        if let Some(described_deadline_ns) = self.described_deadline_ns
            && cx.now_ns < described_deadline_ns
            && !cx.run.phases.is_plan_abandoned()
        {
            cx.schedule.push(described_deadline_ns, ScheduleEntry::HealFault(self.id));
            cx.notify(Notice::ProlongHeal(described_deadline_ns));
            return FaultStatus::Running;
        }

        cx.administer(self.id, self.node, Admin::Cancel);
        self.give_up("it was still running when its time was over", cx)
    }

    /// Handles the end of the command.
    pub(crate) fn on_result(&mut self, outcome: &Outcome, cx: &mut Context<'_>) -> FaultStatus {
        let (status, output) = match outcome {
            Outcome::Ran { status, output } => (status, output),
            Outcome::Refused(reason) => return self.give_up(reason, cx),
            Outcome::Done(_) | Outcome::Terminated { .. } => return FaultStatus::Running,
        };

        let has_succeeded = status.is_success();
        let result = if has_succeeded { Ok(()) } else { Err(format!("{status}: {output}")) };
        cx.notify(Notice::Acted { name: self.name.clone(), result });

        let evidence = ActionEvidence {
            took_us: Some(cx.us_since(self.begun_ns)),
            status: Some(status.to_string()),
            output: Some(output.clone()),
        };
        self.op.conclude(Effect::observed_if(has_succeeded), evidence, cx)
    }

    pub(crate) fn on_node_exit(&mut self, exit: &NodeExit<'_>, cx: &mut Context<'_>) -> FaultStatus {
        if exit.node == self.node { self.give_up("its node exited", cx) } else { FaultStatus::Running }
    }

    /// Ends the fault as missed, for this reason.
    fn give_up(&mut self, reason: &str, cx: &mut Context<'_>) -> FaultStatus {
        cx.notify(Notice::Acted { name: self.name.clone(), result: Err(reason.to_owned()) });
        self.op.conclude(Effect::Missed(reason.to_owned()), (), cx)
    }
}

/// The planned peer if that is another member, or else the next member of the node's role.
fn choose_peer(node: usize, planned: Option<&str>, cx: &Context<'_>) -> usize {
    if let Some(peer) = planned.map(|name| cx.nodes.resolve_name(name, cx.run))
        && peer != node
        && cx.nodes.is_member(peer)
    {
        return peer;
    }

    let members = cx.nodes.members_of_same_role(node, cx.run);
    members.iter().find(|other| **other > node).or(members.first()).copied().unwrap_or(node)
}
