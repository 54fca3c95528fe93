//! Faults of single remote calls. The proxy hits the call; here is what happens meanwhile, and the record.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use temblor_workloads::faults::{Call, Delivery, Hold, Response};
use temblor_workloads::plan::{Fault, Kind, When};

use super::{AWAITED_NS, Active, What};
use crate::run::commands::Command;
use crate::run::conductor::Conductor;
use crate::run::nemesis::fault_ids;
use crate::run::order::Places;
use crate::run::schedule::ScheduleEntry;
use crate::testbed::machines::calls::{CallNotice, CallOrder, Hit};

/// The longest wait for another client's write, in ns. Its adapter may make it wait for the very call that is held.
const WRITE_NS: u64 = 3_000_000_000;
/// The ids of the actions begin so far above those of the plan, beyond those of scripts.
const ID_GAP: usize = 10_000;

/// The remote calls of a run.
#[derive(Debug, Default)]
pub(in crate::run) struct Calls {
    /// The evidence of the faults that have ended, by their ids.
    pub hits: BTreeMap<u32, Value>,
    actions: usize,
}

/// Such a fault in force.
#[derive(Clone, Debug)]
pub(super) struct CallFault {
    fault: Call,
    wait: Option<Wait>,
    /// What has really happened while its caller waited.
    held_for: Option<String>,
}

#[derive(Clone, Copy, Debug)]
enum Wait {
    /// For a write at this node after the request with this number, or one that the proxy sees.
    Write {
        node: Option<usize>,
        since: u64,
        until_ns: u64,
    },
    Action(u32),
}

impl Conductor<'_> {
    /// Lets a fault wait for its call. Its op has begun with this value.
    pub(super) fn await_remote_call(&mut self, id: u32, fault: Call, links: Places, value: Value) {
        let ports = self.nemesis.aim.as_ref().map(|aim| aim.ports.clone()).unwrap_or_default();
        self.orders.push(Command::Call(id, CallOrder::Arm { fault: Box::new(fault.clone()), links, ports }));
        self.faults.insert(
            id,
            Active { f: Call::NAME, value, what: What::Call(CallFault { fault, wait: None, held_for: None }) },
        );
    }

    pub(in crate::run) fn noticed_call(&mut self, now_ns: u64, notice: CallNotice) {
        self.set_time(now_ns);
        match notice {
            CallNotice::Seen(call) if self.is_in_main_phase() => self.record_call(*call),
            CallNotice::Answered { id, latest, likeness, access } => {
                self.sightings.calls.answer(id, likeness, latest, access)
            }
            CallNotice::Held { id, caller } => self.begin_hold(id, caller),
            CallNotice::Written(id)
                if matches!(self.call_fault(id).and_then(|of| of.wait), Some(Wait::Write { node: None, .. })) =>
            {
                self.release(id, true)
            }
            CallNotice::Ended { id, hit } => self.conclude_call(id, hit),
            _ => {}
        }
    }

    fn call_fault(&mut self, id: u32) -> Option<&mut CallFault> {
        if let What::Call(fault) = &mut self.faults.get_mut(&id)?.what { Some(fault) } else { None }
    }

    fn begin_hold(&mut self, id: u32, caller: usize) {
        let wait = match self.call_fault(id).and_then(|of| of.fault.hold.clone()) {
            Some(Hold::Write) => {
                let nodes = (0..self.nodes.len())
                    .filter(|node| self.cluster().takes_requests(*node) && !self.task.plan.operations.is_empty());
                let (node, since) = (
                    nodes.min_by_key(|node| (*node == caller, self.requests.clients().busy_at(*node))),
                    self.requests.clients().latest(),
                );
                node.inspect(|node| self.write_beside(*node));
                Wait::Write { node, since, until_ns: self.now_ns + WRITE_NS }
            }
            Some(Hold::Action(name)) => {
                let (id, node) = (
                    fault_ids::unused(self.task.plan, ID_GAP + self.nemesis.calls.actions),
                    self.node_for_action(&name, caller),
                );
                self.nemesis.calls.actions += 1;
                self.inject(
                    &Fault {
                        id,
                        when: When::AtUs(0),
                        for_us: None,
                        on: None,
                        fault: Kind::Action {
                            name,
                            node: self.name(self.cluster().meant(self.name(node))).to_owned(),
                            peer: None,
                        },
                    },
                    None,
                );
                Wait::Action(id)
            }
            _ => return,
        };
        self.call_fault(id).expect("it has a hold").wait = Some(wait);
        self.turn_call(id);
    }

    /// The leader of the role that has this action, or else a node of it other than the caller.
    fn node_for_action(&self, name: &str, caller: usize) -> usize {
        let role =
            self.layout.roles.iter().position(|role| role.actions.iter().any(|action| action == name)).unwrap_or(0);
        let nodes = self.layout.roles[role].nodes.iter().copied();
        self.cluster()
            .leader_of(role)
            .or(nodes.min_by_key(|node| (!self.nodes[*node].is_up(), *node == caller)))
            .unwrap_or(caller)
    }

    /// Ends a hold whose wait is over.
    pub(super) fn turn_call(&mut self, id: u32) {
        let has_happened = match self.call_fault(id).and_then(|of| of.wait) {
            Some(Wait::Write { since, .. }) if self.phases.last_write() > since => true,
            Some(Wait::Write { node, since, until_ns })
                if self.now_ns >= until_ns
                    || node.is_some_and(|node| !self.requests.clients().is_asked_since(node, since)) =>
            {
                false
            }
            Some(Wait::Action(action)) if !self.faults.contains_key(&action) => {
                self.recorder.effective.as_ref().is_some_and(|ids| ids.contains(&action))
            }
            Some(_) => return self.schedule.push(self.now_ns + AWAITED_NS / 2, ScheduleEntry::Turn(id)),
            None => return,
        };
        self.release(id, has_happened);
    }

    fn release(&mut self, id: u32, has_happened: bool) {
        let state = self.call_fault(id).expect("it is held");
        let what = if let Some(Hold::Action(name)) = &state.fault.hold { name } else { "a write" };
        (state.held_for, state.wait) = (has_happened.then(|| what.to_owned()), None);
        self.orders.push(Command::Call(id, CallOrder::Release));
    }

    fn conclude_call(&mut self, id: u32, hit: Result<Box<Hit>, &str>) {
        let Some(CallFault { fault, held_for, .. }) = self.call_fault(id).cloned() else { return };
        let mut evidence = Value::Null;
        if let Ok(hit) = &hit {
            evidence = json!(hit);
            (evidence["from"], evidence["to"]) = (self.name(hit.route.from).into(), self.name(hit.route.to).into());
            hit.retry.iter().for_each(|retry| evidence["retry"]["to"] = self.name(retry.to).into());
            held_for.iter().for_each(|what| evidence["held_for"] = json!(what));
        }
        if let Some(what) = hit.as_ref().ok().and_then(|hit| shortfall(&fault, hit, held_for.is_some())) {
            self.sightings.incomplete.push(id);
            self.report.notes.push(format!("call #{id} took effect only in part: {what}"));
        }
        let value = &mut self.faults.get_mut(&id).expect("it is in force").value;
        match &hit {
            Ok(_) => value["hit"] = evidence.clone(),
            Err(why) => value["reason"] = json!(why),
        }
        self.nemesis.calls.hits.insert(id, evidence);
        self.conclude(id, hit.is_ok());
        if let (Ok(hit), Response::Kill) = (hit, fault.caller) {
            self.restart_running(id, Call::NAME, hit.route.from);
        }
    }
}

/// What did not come about of a fault that has struck. A search does not count it then.
fn shortfall(fault: &Call, hit: &Hit, has_waited: bool) -> Option<&'static str> {
    let (is_late, waits) =
        (fault.server == Delivery::Late, fault.hold.as_ref().is_some_and(|hold| *hold != Hold::Lift));
    let all = [
        (is_late && hit.late_ns.is_none(), "the server closed the connection before the late call was due"),
        (is_late && hit.reply.is_none(), "the server did not answer the late call in time"),
        (hit.unfinished, "the server's reply had not ended"),
        (waits && !has_waited, "the write or action that it waited for did not succeed"),
        (
            fault.hold != Some(Hold::Lift)
                && fault.caller != Response::Silence
                && hit.got.as_deref() == Some("no reply"),
            "the caller gave up while its reply was held",
        ),
    ];
    all.into_iter().find_map(|(applies, what)| applies.then_some(what))
}
