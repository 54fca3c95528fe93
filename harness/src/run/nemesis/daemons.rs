//! Faults of a single daemon: it is killed and started again, or stopped and continued, while the rest of its node goes on.

use serde_json::json;
use temblor_checkers::header::Crashes;
use temblor_workloads::faults::{class_of, name_of};
use temblor_workloads::plan::{Fault, Kind};

use super::{Active, What};
use crate::run::conductor::Conductor;
use crate::run::nodes::state::MemberState;
use crate::run::order::{Admin, Order, Outcome};
use crate::run::phases::setup::{RETRY_NS, failure};
use crate::run::recorder::Type;
use crate::run::schedule::ScheduleEntry;
use crate::testbed::machines::control::DaemonOrder;

/// Such a fault in force.
#[derive(Clone, Debug)]
pub(super) struct DaemonFault {
    node: usize,
    name: String,
    /// The order that ends it.
    ending: DaemonOrder,
    /// When the first order was confirmed, in ns.
    hit_ns: Option<u64>,
    is_lifted: bool,
    /// Whether the daemon runs again, and the fault only waits until its node is ready.
    is_restarted: bool,
}

impl DaemonFault {
    /// Whether the daemon is hit, and stays so.
    pub(super) fn is_in_force(&self) -> bool {
        self.hit_ns.is_some() && !self.is_lifted
    }
}

impl Conductor<'_> {
    /// Begins such a fault.
    pub(super) fn hit_daemon(&mut self, fault: &Fault) -> Result<(), String> {
        let (id, kind, name) = (fault.id, &fault.fault, fault.process().expect("it is a fault of one process"));
        let node = self.target(kind.target().expect("such a fault names its node"))?;
        let restarted = self.daemon_faults(node).find(|(_, other)| other.name == name && other.is_restarted);
        // A pause leaves the wait to the earlier fault; a kill takes it over.
        if let Some(earlier) = restarted.map(|(id, _)| id).filter(|_| kind.ends_lives()) {
            self.conclude(earlier, true);
        }
        if self.daemon_faults(node).any(|(_, other)| other.name == name && !other.is_restarted) {
            return Err(format!("another fault has hit {name} on {}", self.name(node)));
        }
        let (f, order, ending) = match kind {
            Kind::Pause { .. } => ("pause-process", DaemonOrder::Stop, DaemonOrder::Continue),
            _ if self.task.header.crashes == Crashes::Stop => {
                return Err("the model lets no process restart".to_owned());
            }
            _ => ("kill-process", DaemonOrder::Kill, DaemonOrder::Start),
        };
        let value = json!({ "id": id, "class": class_of(kind), "fault": name_of(kind), "node": self.name(node), "process": name });
        self.recorder.nemesis(Type::Invoke, f, &value);
        let is_lifted = matches!(kind, Kind::Restart { .. });
        let what = What::Daemon(DaemonFault {
            node,
            name: name.to_owned(),
            ending,
            hit_ns: None,
            is_lifted,
            is_restarted: false,
        });
        self.faults.insert(id, Active { f, value, what });
        self.orders.push(Order::Administer { fault: id, node, admin: Admin::Daemon(name.to_owned(), order) });
        Ok(())
    }

    /// Lets the daemon run again, once it is known to be hit.
    pub(super) fn lift_daemon_fault(&mut self, id: u32) {
        let Some(Active { what: What::Daemon(fault), .. }) = self.faults.get_mut(&id) else { return };
        if fault.is_restarted {
            // Also after a failed check, and after the heal, which drops the next one.
            self.orders.push(Order::Administer { fault: id, node: fault.node, admin: Admin::CheckReady });
        } else if !std::mem::replace(&mut fault.is_lifted, true) && fault.hit_ns.is_some() {
            self.orders.push(fault.ending(id));
        }
    }

    /// Handles the effect of the first order, or of the last one.
    pub(super) fn daemon_obeyed(&mut self, id: u32, outcome: Outcome) {
        let ready_ns = self.now_ns + self.task.ready_ns();
        let Some(Active { what: What::Daemon(fault), value, .. }) = self.faults.get_mut(&id) else { return };
        match (outcome, fault.hit_ns) {
            (outcome, _) if fault.is_restarted => match failure(&outcome) {
                Some(_) => self.schedule.push(self.now_ns + RETRY_NS, ScheduleEntry::Lift(id)),
                None => self.conclude(id, true),
            },
            (Outcome::Done(effect), None) => {
                (fault.hit_ns, value["status"]) = (Some(self.now_ns), json!(effect));
                self.orders.extend(fault.is_lifted.then(|| fault.ending(id)));
            }
            (Outcome::Done(_), Some(hit_ns)) => {
                value["lasted_us"] = json!((self.now_ns - hit_ns) / 1_000);
                if fault.ending == DaemonOrder::Start {
                    self.phases.await_daemons_until(ready_ns);
                    self.reached.restarts += 1;
                    fault.is_restarted = self.layout.roles[self.layout.role_of(fault.node)].has_ready;
                }
                if fault.is_restarted { self.lift_daemon_fault(id) } else { self.conclude(id, true) }
            }
            (Outcome::Refused(why), hit_ns) => {
                value["reason"] = json!(why);
                self.conclude(id, hit_ns.is_some());
            }
            (Outcome::Ran { .. } | Outcome::Terminated { .. }, _) => {}
        }
    }

    /// Ends the faults whose daemons have had their time to get ready. Returns what became of the first one.
    pub(in crate::run) fn give_up_daemons(&mut self) -> Option<String> {
        let all =
            (0..self.nodes.len()).flat_map(|node| self.daemon_faults(node)).filter(|(_, fault)| fault.is_restarted);
        let reason = |fault: &DaemonFault| {
            format!("{} never got ready after {} was restarted", self.name(fault.node), fault.name)
        };
        let late: Vec<(u32, String)> = all.map(|(id, fault)| (id, reason(fault))).collect();
        late.iter().for_each(|(id, _)| self.conclude(*id, true));
        late.into_iter().next().map(|(_, reason)| reason)
    }

    /// Whether one of a node's daemons is hit.
    pub(super) fn has_daemon_fault(&self, node: usize) -> bool {
        self.daemon_faults(node).next().is_some()
    }

    /// The fault that has given a node a reason to exit by itself: an adapter or a daemon need not outlive a daemon beside it.
    pub(in crate::run) fn blame_daemon_fault(&mut self, node: usize, is_by_itself: bool) -> Option<u32> {
        let is_kill = |(_, fault): &(u32, &DaemonFault)| {
            fault.ending == DaemonOrder::Start && !fault.is_restarted && is_by_itself
        };
        let (id, _) = self.daemon_faults(node).find(is_kill)?;
        self.recorder.nemesis(Type::Info, "impaired", &json!({ "of": id, "node": self.name(node) }));
        Some(id)
    }

    /// Ends such faults on a node that has exited, and restarts it if one of them is the cause.
    pub(in crate::run) fn end_daemon_faults_of(&mut self, node: usize, cause: Option<u32>) {
        let ended: Vec<(u32, bool)> =
            self.daemon_faults(node).map(|(id, fault)| (id, fault.hit_ns.is_some())).collect();
        for (id, is_hit) in ended {
            self.faults.entry(id).and_modify(|active| active.value["reason"] = json!("its node exited"));
            self.conclude(id, is_hit || cause == Some(id));
        }
        if let Some(id) = cause.filter(|_| self.nodes[node].membership == MemberState::Member) {
            let note = format!("{} exited while one of its daemons was killed, and was restarted", self.name(node));
            self.report.notes.extend((!self.report.notes.contains(&note)).then_some(note));
            self.restart_stopped(id, "kill-process", node);
        }
    }

    fn daemon_faults(&self, node: usize) -> impl Iterator<Item = (u32, &DaemonFault)> {
        self.faults.iter().filter_map(move |(id, active)| match &active.what {
            What::Daemon(fault) if fault.node == node => Some((*id, fault)),
            _ => None,
        })
    }
}

impl DaemonFault {
    fn ending(&self, id: u32) -> Order {
        Order::Administer { fault: id, node: self.node, admin: Admin::Daemon(self.name.clone(), self.ending) }
    }
}
