//! Fake machines of a real system, which carry out the conductor's commands for every fault.
//!
//! A seed decides what goes wrong besides: commands fail or hang, faults miss, and nodes exit by themselves.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::json;
use temblor_checkers::faults::{CallHit, CallerResult};
use temblor_checkers::status::ProcessStatus;
use temblor_workloads::chance::mix;
use temblor_workloads::plan::{Kind, Plan};

use super::executor;
use super::store::Store;
use crate::run::commands::{Admin, Command};
use crate::run::inputs::{Input, Signalled};
use crate::run::node_output::{Indication, NodeOutput};
use crate::run::outcome::{CommandStatus, Outcome};
use crate::testbed::machines::calls::{CallNotice, CallOrder};
use crate::testbed::proxy::{FaultImpact, QueueingDelaySummary};

/// A seeded random number generator that depends on no library's version.
pub(super) struct Rng {
    seed: u64,
    count: u64,
}

impl Rng {
    pub(super) fn new(seed: u64) -> Self {
        Self { seed, count: 0 }
    }

    pub(super) fn below(&mut self, bound: u64) -> u64 {
        self.count += 1;
        mix(self.seed, &[self.count]) % bound
    }

    pub(super) fn one_in(&mut self, count: u64) -> bool {
        self.below(count) == 0
    }
}

pub(super) struct Machines<'a> {
    plan: &'a Plan,
    store: Store<'a>,
    rng: Rng,
    running: BTreeSet<usize>,
    /// Nothing goes wrong before the first request, so that every run starts.
    has_started: bool,
}

impl<'a> Machines<'a> {
    pub(super) fn new(plan: &'a Plan) -> Self {
        let store = Store::new(&plan.workload, "none");
        Self { plan, store, rng: Rng::new(!plan.seed), running: BTreeSet::new(), has_started: false }
    }

    /// Executes a command, and returns what follows from it.
    pub(super) fn obey(&mut self, command: Command, now_ns: u64) -> Vec<Input> {
        match command {
            Command::SendRequest { node, .. } if !self.running.contains(&node) => Vec::new(),
            Command::SendRequest { node, .. } if self.goes_wrong(150) => self.exit(node, ProcessStatus::Code(1)),
            Command::SendRequest { .. } => {
                self.has_started = true;
                executor::obey(command, self.plan, &mut self.store, now_ns)
            }
            Command::MeasureLag => executor::obey(command, self.plan, &mut self.store, now_ns),
            Command::OnMachine { node, admin: Admin::Terminate, .. } if self.goes_wrong(3) => {
                let ended = Input::DaemonTerminated { node, daemon: "d".to_owned(), status: ProcessStatus::Code(0) };
                [ended].into_iter().chain(self.exit(node, ProcessStatus::Code(0))).collect()
            }
            Command::OnMachine { node, admin: Admin::Daemon(..), .. } if self.goes_wrong(8) => {
                self.exit(node, ProcessStatus::Code(1))
            }
            Command::OnMachine { job, admin, .. } => {
                Vec::from_iter(self.administer(&admin).map(|outcome| Input::CommandEnded { job, outcome }))
            }
            Command::Call(id, order) => Vec::from_iter(self.intercept(id, &order).map(Input::Call)),
            Command::Reread(node) => vec![Input::Reread(node)],
            Command::JudgePreview => vec![Input::Owed(None)],
            Command::Reply { .. } | Command::Probe(_) | Command::StopSenders(_) | Command::ShowProgress(_) => {
                Vec::new()
            }
            command => self.execute(command),
        }
    }

    fn goes_wrong(&mut self, one_in: u64) -> bool {
        self.has_started && self.rng.one_in(one_in)
    }

    fn execute(&mut self, command: Command) -> Vec<Input> {
        let event = match command {
            Command::Start { node, .. } => return self.start(node),
            Command::Kill(node) => return self.exit(node, ProcessStatus::KILLED),
            Command::DegradeMachine { fault, node, kind, .. } => return self.degrade(fault, node, &kind),
            Command::Pause { fault, .. } => Input::Paused(self.signal(fault)),
            Command::Resume { fault, .. } => Input::Resumed(self.signal(fault)),
            Command::InspectPause { fault } => Input::PauseInspected { fault, restless: u64::from(self.goes_wrong(6)) },
            Command::HealLinks { fault, links } | Command::ResetConnections { fault, links, .. } => {
                Input::LinkHits { fault, impacts: links.into_iter().map(|link| self.impact(link)).collect() }
            }
            Command::DamageFiles { fault, node, .. } => {
                let files = vec![json!({ "file": "log", "bytes": [9, 4] }); self.rng.below(3) as usize];
                Input::FilesDamaged { fault, node, files, synced: BTreeMap::new() }
            }
            Command::AwaitWrite { fault, .. } if self.rng.one_in(2) => Input::WriteCaught(fault),
            Command::AwaitDiskCall { fault, .. } if self.rng.one_in(2) => {
                Input::DiskCallCaught { fault, evidence: json!({ "at": { "call": "sync", "file": "log" } }) }
            }
            Command::CancelWait(fault) => Input::WaitCancelled(fault),
            Command::RestoreMachine { fault, .. } => {
                let calls = self.rng.below(3);
                Input::MachineRestored {
                    fault,
                    evidence: json!({ "calls": calls, "offset_us": 7 }),
                    has_hit: calls > 0,
                }
            }

            _ => return Vec::new(),
        };
        vec![event]
    }

    fn start(&mut self, node: usize) -> Vec<Input> {
        if self.goes_wrong(60) {
            return vec![Input::NotStarted { node, why: "no such program".to_owned() }];
        }

        self.running.insert(node);
        let mut events = vec![Input::Started(node)];
        if self.goes_wrong(20) {
            events.extend(self.exit(node, ProcessStatus::Code(2)));
        } else if !self.goes_wrong(20) {
            events.push(Input::Ready { node, reports_syncs: false });
            if self.rng.one_in(3) {
                let claim = Indication::Leader(self.rng.count);
                events.push(Input::Output { node, output: NodeOutput::Indication(claim) });
            }
        }
        events
    }

    fn exit(&mut self, node: usize, status: ProcessStatus) -> Vec<Input> {
        if !self.running.remove(&node) {
            return Vec::new();
        }
        vec![Input::Exited { node, status, why: None }]
    }

    fn degrade(&mut self, fault: u32, node: usize, kind: &Kind) -> Vec<Input> {
        let is_error = matches!(kind, Kind::DiskFull { .. } | Kind::FsyncError { .. } | Kind::ReadError { .. });
        if !is_error || self.goes_wrong(4) {
            return Vec::new();
        }

        let mut events = vec![Input::DiskCallFailed { fault, node }];
        if self.rng.one_in(3) {
            events.extend(self.exit(node, ProcessStatus::Code(1)));
        }
        events
    }

    fn signal(&mut self, fault: u32) -> Signalled {
        let seen = !self.goes_wrong(10);
        let restless = u64::from(self.goes_wrong(20));
        Signalled { fault, seen, after_ns: 5_000, restless, relay: self.goes_wrong(20).then_some("docker") }
    }

    fn impact(&mut self, (from, to): (usize, usize)) -> FaultImpact {
        let frames = self.rng.below(3);
        let queueing_delay = QueueingDelaySummary { frames, p50_ns: 2_000, p99_ns: 4_000, max_ns: 5_000 };
        FaultImpact { from, to, frames, connections: self.rng.below(2), queueing_delay }
    }

    /// The outcome of an operator's order; `None` if its command hangs.
    fn administer(&mut self, admin: &Admin) -> Option<Outcome> {
        let status = match admin {
            Admin::Cancel => "signal 9",
            _ if self.goes_wrong(12) => return Some(Outcome::Refused("the machine is busy".to_owned())),
            Admin::Terminate => {
                let statuses = BTreeMap::from([("d".to_owned(), "code 0".to_owned())]);
                return Some(Outcome::Terminated { statuses, is_complete: !self.goes_wrong(6) });
            }
            Admin::Daemon(..) => return Some(Outcome::Done("signal 9".to_owned())),
            Admin::Run { .. } | Admin::Test { .. } if self.goes_wrong(3) => return None,
            _ if self.goes_wrong(12) => return None,
            _ if self.goes_wrong(5) => "code 1",
            _ => "code 0",
        };
        Some(Outcome::Ran { status: CommandStatus::parse(status), output: "output".to_owned() })
    }

    fn intercept(&mut self, id: u32, order: &CallOrder) -> Option<CallNotice> {
        match order {
            CallOrder::Arm { links, .. } => Some(CallNotice::Held { id, caller: links.first()?.0 }),
            CallOrder::Release => None,
            CallOrder::Heal if self.goes_wrong(3) => Some(CallNotice::Ended { id, hit: Err("no such call came") }),
            CallOrder::Heal => {
                let mut hit = CallHit { to: 1, ..CallHit::default() };
                hit.set_result(CallerResult::NoReply, 0);
                Some(CallNotice::Ended { id, hit: Ok(Box::new(hit)) })
            }
        }
    }
}
