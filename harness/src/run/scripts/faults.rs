//! Accepts the faults that scripts request, and follows them until they are in force or healed.

use std::sync::Arc;

use serde_json::json;
use temblor_workloads::faults::name_of;
use temblor_workloads::plan::{Fault, TIME_MAX_US, When};
use temblor_workloads::validity::{check, check_against};

use super::shorthand::Injection;
use super::{Context, Response, Scripts, Wait};
use crate::run::nemesis::{Nemesis, fault_ids};
use crate::run::nodes::Nodes;
use crate::run::outputs::Outputs;
use crate::run::recorder::Type;
use crate::run::schedule::{Schedule, ScheduleEntry};
use crate::run::state::Run;
use crate::run::user_tests::suite::{REFUSAL, Suite};

/// The most faults that scripts may inject in a run.
const FAULTS_MAX: usize = 1_000;
/// The ids of scripted faults begin this far above the plan's, which needs further ids to repeat its own faults.
const ID_GAP: usize = 1_000;

impl Scripts {
    /// Queues a fault, if faults are possible now.
    pub(super) fn request_fault(
        &mut self,
        injection: Injection,
        run: &Run<'_>,
        nodes: &Nodes,
        suite: &mut Suite,
    ) -> Result<Response, String> {
        suite.note_request_for_fault();
        if suite.is_control_pending(run) {
            return Err(REFUSAL.to_owned());
        }
        if !run.is_in_main_phase() {
            return Ok(Response::OutOfPhase("faults are possible only between the tests before them and the heal"));
        }
        Ok(Response::Wait(Wait::Queued(self.accept_fault(injection, run, nodes, suite)?)))
    }

    /// Checks a fault, and gives it an id.
    fn accept_fault(
        &mut self,
        injection: Injection,
        run: &Run<'_>,
        nodes: &Nodes,
        suite: &Suite,
    ) -> Result<u32, String> {
        if self.faults.len() >= FAULTS_MAX {
            return Err(format!("scripts can inject at most {FAULTS_MAX} faults per run"));
        }

        let gap = if run.task.plan.faults.is_empty() { 0 } else { ID_GAP };
        // `unused` gives the nth id that the run's plan does not use.
        let mut ids = (gap + self.faults.len()..).map(|nth| fault_ids::unused(run.task.plan, nth));
        let id = ids.find(|id| !self.faults.contains_key(id)).expect("scripts have few faults");
        // Turn the request's shorthand into a fault as a plan has it, which begins now.
        let fault = self.parse_injection(injection, id, When::AtUs(run.plan_time_us()), run, nodes, suite)?;
        self.check_machines(&fault, run)?;

        // The fault must be valid together with all earlier ones.
        let (setting, plan) = self.validation.as_mut().expect("only such a run has a socket");
        plan.faults.push(fault.clone());
        if let Err(flaw) = check(plan).and_then(|()| check_against(plan, setting)) {
            plan.faults.pop();
            return Err(flaw.what);
        }
        self.faults.insert(id, Arc::new(fault));
        Ok(id)
    }

    /// Checks that the machines of this run can have a fault.
    fn check_machines(&self, Fault { fault, .. }: &Fault, run: &Run<'_>) -> Result<(), String> {
        let lacks = match fault {
            _ if fault.needs_virtual_time() => "virtual time",
            _ if fault.is_of_disk() && run.task.header.disk.is_none() => {
                "disks managed by temblor; see --disk and --plain"
            }
            _ if fault.is_of_clock() && !self.has_clocks => "machines with their own clocks, as in `temblor up`",
            _ if fault.changes_version() && run.task.header.versions.is_empty() => "a new version; see --upgrade-to",
            _ => return Ok(()),
        };
        Err(format!("{} needs {lacks}", name_of(fault)))
    }

    /// Heals these faults, and returns the wait for their end.
    pub(super) fn heal(&mut self, ids: Vec<u32>, run: &Run<'_>, nemesis: &Nemesis, schedule: &mut Schedule) -> Wait {
        let now_us = run.plan_time_us();
        for id in ids.iter().filter(|id| nemesis.is_running(**id)) {
            schedule.push(run.now_ns, ScheduleEntry::HealFault(*id));

            // Record how long the fault lasted. An instant fault has no duration, unless it keeps a node down.
            let faults = self.validation.iter_mut().flat_map(|(_, plan)| &mut plan.faults);
            for fault in faults.filter(|fault| fault.id == *id && (!fault.fault.is_instant() || fault.fault.is_crash()))
            {
                let begun_us = fault.when.earliest_us_mut().map_or(0, |at_us| *at_us);
                fault.for_us = Some(now_us.saturating_sub(begun_us).max(1));
            }
        }

        // Allow twice the time that a node may take to start and the system to recover.
        let until_ns = run.now_ns + 2 * (run.task.ready_ns() + run.task.settle_ns());
        Wait::Healed(ids, until_ns)
    }

    /// Heals all faults, and lets none of the plan begin for a while.
    pub(super) fn pause_faults(&mut self, for_us: u64, cx: &mut Context<'_>) -> Wait {
        let for_us = for_us.min(TIME_MAX_US);
        self.quiet_until_ns = self.quiet_until_ns.max(cx.run.now_ns + for_us * 1_000);
        cx.out.recorder.nemesis(Type::Info, "quiet", &json!({ "for_us": for_us }));
        self.heal(Vec::from_iter(cx.nemesis.running_ids()), cx.run, cx.nemesis, cx.schedule)
    }
}

/// Checks whether a fault that has begun is in force, or faults that were healed are over.
pub(in crate::run) fn poll_wait(
    wait: Wait,
    run: &Run<'_>,
    nemesis: &Nemesis,
    out: &Outputs,
) -> Result<Response, String> {
    Ok(match wait {
        Wait::InForce(id) if !nemesis.is_running(id) => {
            Response::Reply(json!({ "id": id, "effect": out.recorder.had_effect(id) }))
        }
        Wait::InForce(id) if nemesis.is_in_force(id) => Response::Reply(json!({ "id": id })),
        Wait::Healed(ids, _) if are_healed(&ids, nemesis) => {
            let mut fields = json!({ "lifted": ids });
            // For a single `call` fault, the reply also says which remote call it hit.
            if let [id] = ids[..]
                && let Some(hit) = nemesis.hit_of(id)
            {
                fields["hit"] = json!(hit);
            }
            Response::Reply(fields)
        }
        Wait::Healed(_, until_ns) if until_ns <= run.now_ns => {
            return Err("the faults were healed, but a restarted node did not become ready".to_owned());
        }
        wait => Response::Wait(wait),
    })
}

/// Whether these faults are over. If no other fault is running, the nemesis must also be idle, which it is not
/// while a command that belongs to an upgrade still runs.
fn are_healed(ids: &[u32], nemesis: &Nemesis) -> bool {
    ids.iter().all(|id| !nemesis.is_running(*id)) && (nemesis.running_ids().next().is_some() || nemesis.is_idle())
}
