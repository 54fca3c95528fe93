//! Actions: the commands that an operator runs. One that exits with 0 is `ok`; any other may still have had its effect.

use serde_json::json;
use temblor_workloads::faults::{class_of, name_of};
use temblor_workloads::plan::{Fault, Kind};

use super::{Active, What};
use crate::run::conductor::Conductor;
use crate::run::order::{Admin, Order, Outcome};
use crate::run::recorder::Type;
use crate::run::schedule::ScheduleEntry;

/// How long a command may take unless its fault or its description says so, in ns.
pub(super) const LIMIT_NS: u64 = 10_000_000_000;

/// A command that is running.
#[derive(Clone, Debug)]
pub(super) struct Action {
    name: String,
    node: usize,
    begun_ns: u64,
    /// The end of the limit in its description, in ns. The heal waits until then.
    until_ns: Option<u64>,
}

impl Conductor<'_> {
    /// Begins an action.
    pub(super) fn act_on(&mut self, fault: &Fault) -> Result<(), String> {
        let kind @ Kind::Action { name, node, peer } = &fault.fault else { unreachable!("it is an action") };
        let (id, node) = (fault.id, self.target(node)?);
        let members = self.cluster().members_beside(node);
        let peer = peer
            .as_ref()
            .map(|peer| self.cluster().meant(peer))
            .filter(|peer| *peer != node && self.cluster().is_member(*peer));
        let peer = peer.or(members.iter().find(|other| **other > node).or(members.first()).copied()).unwrap_or(node);
        let (f, here, there) = (name_of(kind), self.name(node), self.name(peer));
        let value = json!({ "id": id, "class": class_of(kind), "node": here, "name": name, "peer": there });
        self.recorder.nemesis(Type::Invoke, f, &value);
        let limit_us = self.layout.roles[self.layout.role_of(node)].action_limits.get(name);
        let until_ns =
            limit_us.filter(|_| fault.for_us.is_none()).map(|us| self.now_ns.saturating_add(us.saturating_mul(1_000)));
        let what = What::Action(Action { name: name.clone(), node, begun_ns: self.now_ns, until_ns });
        self.faults.insert(id, Active { f, value, what });
        self.orders.push(Order::Administer { fault: id, node, admin: Admin::Run { action: name.clone(), peer } });
        if fault.for_us.is_none() {
            self.schedule.push(until_ns.unwrap_or(self.now_ns + LIMIT_NS), ScheduleEntry::Lift(id));
        }
        Ok(())
    }

    /// Whether a command is running.
    pub(in crate::run) fn is_acting(&self) -> bool {
        self.faults.values().any(|active| matches!(active.what, What::Action(_)))
    }

    /// Kills a command whose time is over.
    pub(super) fn lift_action(&mut self, id: u32) {
        let Some(Active { what: What::Action(action), .. }) = self.faults.get(&id) else { return };
        if let Some(until_ns) =
            action.until_ns.filter(|until_ns| self.now_ns < *until_ns && !self.phases.is_in_a_hurry())
        {
            self.schedule.push(until_ns, ScheduleEntry::Lift(id));
            return self.phases.prolong_heal(until_ns);
        }
        self.orders.push(Order::Administer { fault: id, node: action.node, admin: Admin::Cancel });
        self.give_up_action(id, "it was still running when its time was over");
    }

    /// Ends the actions on a node that has exited.
    pub(in crate::run) fn end_actions_of(&mut self, node: usize) {
        let is_there = |active: &Active| matches!(&active.what, What::Action(action) if action.node == node);
        let ids: Vec<u32> = self.faults.iter().filter(|(_, active)| is_there(active)).map(|(id, _)| *id).collect();
        ids.into_iter().for_each(|id| self.give_up_action(id, "its node exited"));
    }

    /// Handles the outcome of an action. One that was given up has none any more.
    pub(super) fn acted(&mut self, id: u32, outcome: Outcome) {
        let Some(Active { what: What::Action(action), value, .. }) = self.faults.get_mut(&id) else { return };
        match outcome {
            Outcome::Ran { status, output } => {
                let has_succeeded = status == "code 0";
                self.reached
                    .acted(&action.name, if has_succeeded { Ok(()) } else { Err(format!("{status}: {output}")) });
                value["took_us"] = json!((self.now_ns - action.begun_ns) / 1_000);
                (value["status"], value["output"]) = (json!(status), json!(output));
                self.conclude(id, has_succeeded);
            }
            Outcome::Refused(why) => self.give_up_action(id, &why),
            Outcome::Done(_) | Outcome::Terminated { .. } => {}
        }
    }

    fn give_up_action(&mut self, id: u32, why: &str) {
        let Some(Active { what: What::Action(action), value, .. }) = self.faults.get_mut(&id) else { return };
        self.reached.acted(&action.name, Err(why.to_owned()));
        value["reason"] = json!(why);
        self.conclude(id, false);
    }
}
