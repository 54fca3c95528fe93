//! `call`: one remote call is lost, delayed, or gets a wrong reply. The proxy hits the call, and this file runs the
//! write or action for which the proxy holds the reply.
//!
//! ```text
//! armed --the proxy holds a reply--> waiting for a write or an action --that is over--> released
//! any state --healed, then the proxy's result--> ended, or followed by the kill of the caller
//! ```
//!
//! The exit of a node changes nothing here, because the proxy sees its connections end.

use temblor_checkers::faults::evidence::CallEvidence;
use temblor_checkers::faults::{CallHit, CallerResult};
use temblor_workloads::faults::{Call, Delivery, Hold, Response};
use temblor_workloads::plan::{Fault, Kind, When};

use super::context::{Context, Notice};
use super::ops::{Effect, OpenOp};
use super::reboots::Reboot;
use super::running::{FaultStatus, RunningFault, RunningFaults};
use super::{Nemesis, NotApplied, POLL_NS, fault_ids, links};
use crate::run::commands::Command;
use crate::run::schedule::{ScheduleEntry, position};
use crate::testbed::machines::calls::CallOrder;

/// The longest wait for another client's write, in ns. Its adapter may make it wait for the very call that is held.
const WRITE_NS: u64 = 3_000_000_000;
/// The actions that run during held calls get ids this far above the plan's, beyond those of scripts.
const ID_GAP: usize = 10_000;

/// A fault that targets one remote call.
#[derive(Debug)]
pub(super) struct CallFault {
    id: u32,
    op: OpenOp,
    /// The fault's settings: which call it hits, and what happens to the request and the reply.
    call: Call,
    /// What the reply waits for, while the proxy holds it.
    wait: Option<Wait>,
    /// The write or action that succeeded while the reply was held.
    held_for: Option<String>,
}

/// What a held reply waits for.
#[derive(Clone, Copy, Debug)]
enum Wait {
    /// A write after the request with the number `since`: one that was sent to `node`, or else any that the proxy sees.
    Write { node: Option<usize>, since: u64, until_ns: u64 },
    /// The end of the action with this id.
    Action(u32),
}

impl Nemesis {
    /// Begins the write or the action for which the proxy holds a reply.
    pub(crate) fn on_call_held(&mut self, id: u32, caller: usize, cx: &mut Context<'_>) {
        let Some(RunningFault::Call(fault)) = self.running.get_mut(id) else { return };
        fault.wait = match &fault.call.hold {
            Some(Hold::Write) => Some(request_write(caller, cx)),
            Some(Hold::Action(name)) => {
                let action = fault_ids::unused(cx.run.task.plan, ID_GAP + self.held_call_actions);
                self.held_call_actions += 1;
                Some(request_action(action, name, caller, cx))
            }
            _ => return,
        };
        cx.notify(Notice::Wake(id));
    }

    /// Handles a write that the proxy has seen on another connection.
    pub(crate) fn on_concurrent_write(&mut self, id: u32, cx: &mut Context<'_>) {
        if let Some(RunningFault::Call(fault)) = self.running.get_mut(id)
            && let Some(Wait::Write { node: None, .. }) = fault.wait
        {
            fault.release(Some(fault.wait_description()), cx);
        }
    }

    /// Handles the proxy's result: the call that it hit, or why there was none.
    pub(crate) fn on_call_ended(&mut self, id: u32, result: Result<CallHit, &str>, cx: &mut Context<'_>) {
        self.running.update(id, cx, &mut |fault, _, cx| {
            let RunningFault::Call(fault) = fault else { return FaultStatus::Running };
            match result.clone() {
                Ok(mut hit) => {
                    hit.held_for = fault.held_for.take();
                    self.call_hits.insert(id, Some(hit.clone()));
                    fault.on_hit(hit, cx)
                }
                Err(reason) => {
                    self.call_hits.insert(id, None);
                    fault.op.conclude(Effect::Missed(reason.to_owned()), (), cx)
                }
            }
        });
    }
}

impl CallFault {
    pub(super) fn begin(fault: &Fault, cx: &mut Context<'_>) -> Result<Self, NotApplied> {
        let call = fault.fault.remote_call().expect("it is the fault of a call").clone();
        let (op, links) = links::invoke(fault, cx)?;

        let ports = op.fields.ports.clone();
        cx.outbox.push(Command::Call(fault.id, CallOrder::Arm { fault: Box::new(call.clone()), links, ports }));
        Ok(Self { id: fault.id, op, call, wait: None, held_for: None })
    }

    pub(crate) fn heal(&mut self, cx: &mut Context<'_>) -> FaultStatus {
        cx.outbox.push(Command::Call(self.id, CallOrder::Heal));
        FaultStatus::Running
    }

    /// Releases the reply if its wait is over.
    pub(crate) fn on_timer(&mut self, others: &RunningFaults, cx: &mut Context<'_>) -> FaultStatus {
        match self.wait {
            Some(Wait::Write { since, .. }) if cx.last_write > since => self.release(Some(self.wait_description()), cx),
            Some(Wait::Write { until_ns, .. }) if cx.now_ns >= until_ns => self.release(None, cx),
            Some(Wait::Write { node: Some(node), since, .. }) if !cx.clients.has_open_request_since(node, since) => {
                self.release(None, cx);
            }
            Some(Wait::Action(action)) if others.get(action).is_none() => {
                self.release(cx.recorder.had_effect(action).then(|| self.wait_description()), cx);
            }
            Some(_) => cx.schedule_in(POLL_NS / 2, ScheduleEntry::fault_timer(self.id)),
            None => {}
        }
        FaultStatus::Running
    }

    /// What the reply waits for, in words.
    fn wait_description(&self) -> String {
        match &self.call.hold {
            Some(Hold::Action(name)) => name.clone(),
            _ => "a write".to_owned(),
        }
    }

    /// Lets the proxy pass the reply on. `held_for` is the write or action that has succeeded meanwhile.
    fn release(&mut self, held_for: Option<String>, cx: &mut Context<'_>) {
        self.held_for = held_for;
        self.wait = None;
        cx.outbox.push(Command::Call(self.id, CallOrder::Release));
    }

    /// Completes the op with the call that was hit, and kills the caller if the fault asks for that.
    fn on_hit(&mut self, hit: CallHit, cx: &mut Context<'_>) -> FaultStatus {
        if let Some(missing_part) = missing_effect(&self.call, &hit) {
            cx.notify(Notice::Incomplete(self.id));
            cx.note(format!("call #{} took effect only in part: {missing_part}", self.id));
        }

        let caller = position(cx.run.task.plan, &hit.from);
        let ended = self.op.conclude(Effect::Observed, CallEvidence::new(hit), cx);
        if self.call.caller == Response::Kill {
            Reboot::killing_and_restarting(self.id, caller, cx).into_follow_up()
        } else {
            ended
        }
    }
}

/// Asks for a write at the least busy node, preferably not the caller.
fn request_write(caller: usize, cx: &mut Context<'_>) -> Wait {
    let mut node = None;
    if !cx.run.task.plan.operations.is_empty() {
        let serving = (0..cx.nodes.len()).filter(|node| cx.nodes.takes_requests(*node));
        node = serving.min_by_key(|node| (*node == caller, cx.clients.busy_at(*node)));
    }

    if let Some(node) = node {
        cx.notify(Notice::Write(node));
    }
    Wait::Write { node, since: cx.clients.latest_msg_id(), until_ns: cx.now_ns + WRITE_NS }
}

/// Asks for an action at the leader of the role that has it, or else at a node of that role other than the caller.
fn request_action(id: u32, name: &str, caller: usize, cx: &mut Context<'_>) -> Wait {
    let roles = &cx.run.layout.roles;
    let role = roles.iter().position(|role| role.actions.iter().any(|action| action == name)).unwrap_or(0);
    let fallback = roles[role].nodes.iter().copied().min_by_key(|node| (!cx.nodes[*node].is_up(), *node == caller));
    let node = cx.nodes.leader_of(role).or(fallback).unwrap_or(caller);

    // A fault has the plan's name for its node, which a scene may have swapped.
    let node = cx.name(cx.nodes.swapped_with(node)).to_owned();
    let action = Kind::Action { name: name.to_owned(), node, peer: None };
    cx.notify(Notice::Inject(Box::new(Fault { id, when: When::AtUs(0), for_us: None, on: None, fault: action })));
    Wait::Action(id)
}

/// The part of a fault that did not happen although it hit a call. A search does not count it then.
fn missing_effect(call: &Call, hit: &CallHit) -> Option<&'static str> {
    if call.server == Delivery::Late && hit.late_ns.is_none() {
        return Some("the server closed the connection before the late call was due");
    }
    if call.server == Delivery::Late && hit.reply.is_none() {
        return Some("the server did not answer the late call in time");
    }
    if hit.unfinished {
        return Some("the server's reply had not ended");
    }

    // A reply that is held until the fault is healed waits for nothing else, and its caller is meant to give up.
    if call.hold == Some(Hold::Lift) {
        return None;
    }
    if call.hold.is_some() && hit.held_for.is_none() {
        return Some("the write or action that it waited for did not succeed");
    }
    if call.caller != Response::Silence && hit.got == Some(CallerResult::NoReply) {
        return Some("the caller gave up while its reply was held");
    }
    None
}
