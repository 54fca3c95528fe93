//! Waits for the system between the scenes of a plan.
//!
//! Systems recover at different speeds, so the plan's clock stops before each scene until a probe succeeds, or until
//! one of the scene's own conditions holds.
//!
//! When `Phase::Main` runs out, the conductor takes a [`SceneWait`] from `next_scene`, and calls `poll_wait` for as
//! long as the phase is `Waiting`. Requests are numbered in the order of sending, so a number also marks a point in
//! time.

use std::collections::BTreeSet;

use temblor_workloads::plan::{Condition, SceneCheck};

use super::conditions::{awaited_nodes, is_condition_met};
use super::readiness::Readiness;
use super::recovery::Recovery;
use crate::host::text::counted;
use crate::run::connections::Connections;
use crate::run::nemesis::{Nemesis, fault_ids};
use crate::run::nodes::Nodes;
use crate::run::nodes::state::Stage;
use crate::run::outputs::Outputs;
use crate::run::requests::Requests;
use crate::run::scripts::Scripts;
use crate::run::state::Run;
use crate::run::triggers::Triggers;
use crate::run::user_tests::UserTests;

/// The interval at which the wait checks its condition, in ns.
const POLL_NS: u64 = 10_000_000;
/// The most probes that a node gets while a scene waits for its conditions.
const PROBES_MAX: u64 = 16;
/// The interval between two probes, in ns.
const PROBE_NS: u64 = 250_000_000;

/// What the waits before the scenes have found.
#[derive(Debug, Default)]
pub(in crate::run) struct Scenes {
    /// The number of scenes that were forced: they began although the system did not work.
    forced_count: usize,
    /// Whether the latest wait for a working system ended by forcing its scene.
    was_forced: bool,
}

/// What a wait looks at. It changes nothing, except that it runs the nodes' `ready` commands.
pub(in crate::run) struct Context<'a> {
    pub run: &'a Run<'a>,
    pub nodes: &'a Nodes,
    pub nemesis: &'a Nemesis,
    pub scripts: &'a Scripts,
    pub user_tests: &'a UserTests,
    pub triggers: &'a Triggers,
    pub requests: &'a Requests,
    pub recovery: &'a Recovery,
    pub connections: &'a Connections,
    pub readiness: &'a mut Readiness,
    pub out: &'a mut Outputs,
}

/// What the conductor has to do after a poll of the wait.
#[derive(Debug, PartialEq, Eq)]
pub(in crate::run) enum WaitStep {
    /// Poll again later.
    Wait,
    /// Probe those of these nodes that are ready, and poll again.
    Probe(BTreeSet<usize>),
    /// Probe each node that has no open request after the one with this number, and poll again.
    ProbeIdleNodes { since: u64 },
    /// Go on to the scene.
    Over,
    /// Go on to the scene, one of whose conditions holds.
    ConditionMet,
    /// Go on to the scene, although none of its conditions holds.
    Expired,
    /// Skip the rest of the plan, for this reason.
    CutShort(&'static str),
}

/// The wait before a scene.
#[derive(Debug)]
pub(in crate::run) struct SceneWait {
    /// The deadline of the wait, in ns.
    until_ns: u64,
    /// The time of the next check, in ns.
    pub poll_ns: u64,
    /// The time of the next round of probes, in ns.
    probe_ns: u64,
    /// When the wait began.
    begun_ns: u64,
    /// The number of the last request before all nodes were ready.
    last_request_before_ready: u64,
    /// Whether all nodes have been ready since the wait began.
    was_ready: bool,
    /// The check that is under way, once all other waiting is over.
    pub check: Option<PendingCheck>,
}

/// The checks before a scene, in their order.
#[derive(Clone, Copy, Debug)]
pub(in crate::run) enum PendingCheck {
    Replicas(SceneCheck),
    Keys,
    /// A replica may diverge only when a damaged key is overwritten.
    ReplicasAfterKeys,
}

impl SceneWait {
    /// Continues the wait for a check that is under way.
    pub(crate) fn for_check(self, check: PendingCheck, now_ns: u64) -> Self {
        Self { check: Some(check), poll_ns: now_ns + POLL_NS, ..self }
    }
}

impl Scenes {
    /// Ends the wait if the system works, or has had its time.
    pub(crate) fn poll_wait(&mut self, wait: &mut SceneWait, cx: &mut Context<'_>) -> WaitStep {
        let plan = cx.run.task.plan;

        if let Some(until) = &plan.scenes[cx.run.phases.scenes.begun].until {
            return poll_conditions(wait, until, cx);
        }

        // The wait does not run out while a user's script pauses the faults, or the user's tests have yet
        // to use the system.
        let awaits_test_traffic = !plan.faults.is_empty()
            && cx.user_tests.awaits_test_traffic(wait.begun_ns, cx.run, cx.nodes, cx.nemesis, cx.scripts);
        if cx.scripts.are_faults_paused(cx.run) || awaits_test_traffic {
            wait.until_ns = wait.until_ns.max(cx.run.now_ns + plan.scenes[cx.run.phases.scenes.begun].wait_us * 1_000);
        }

        // Only a write that was sent after all nodes were ready shows that the system works.
        let is_fault_free = is_fault_free_for_scene(cx);
        let is_ready = is_fault_free
            && cx.nodes.iter().all(|node| node.stage != Stage::Starting)
            && !cx.run.phases.is_in_first_start();
        if !is_ready {
            wait.last_request_before_ready = cx.requests.clients.latest_msg_id();
            wait.was_ready = false;
        }
        let is_working = is_ready && !awaits_test_traffic && has_worked_since(wait.last_request_before_ready, cx);
        let is_expired = cx.run.now_ns >= wait.until_ns;
        // Passed readiness checks count until they are reset, and must not outlive this wait or a disturbance.
        if is_working || !is_ready || is_expired {
            cx.readiness.reset(cx.out);
        }

        if is_working {
            self.was_forced = false;
            return WaitStep::Over;
        }
        // No fault is running (`is_idle`), so none will restart a node.
        let is_cluster_down =
            is_fault_free && cx.nemesis.is_idle() && cx.nodes.iter().all(|node| node.stage == Stage::Down);
        if is_cluster_down || is_expired {
            return self.force_or_skip_scene(wait, is_cluster_down, cx.run, cx.nemesis);
        }

        wait.poll_ns = cx.run.now_ns + POLL_NS;
        if !is_ready || cx.run.now_ns < wait.probe_ns {
            return WaitStep::Wait;
        }
        wait.probe_ns = cx.run.now_ns + PROBE_NS;
        WaitStep::ProbeIdleNodes { since: wait.last_request_before_ready }
    }

    /// Ends a wait although the system does not work. Skips the rest of the plan if a real system should work by now.
    fn force_or_skip_scene(
        &mut self,
        wait: &SceneWait,
        is_cluster_down: bool,
        run: &Run<'_>,
        nemesis: &Nemesis,
    ) -> WaitStep {
        if run.task.is_real {
            let scene = &run.task.plan.scenes[run.phases.scenes.begun];

            // A wait counts against the system only if it allowed the full time to recover, and was not the first. A
            // handwritten plan may wait for less, or be about a system that never serves.
            let allowed_full_recovery = scene.wait_us / 1_000 >= run.task.bound_ms && run.phases.scenes.begun > 0;
            // Nodes that got ready during the wait had only a part of it, which is excused unless the previous wait ran
            // out too. `is_undisturbed` means that no fault is running, except crashes whose nodes have restarted.
            let had_enough_time =
                (allowed_full_recovery && (wait.was_ready || self.was_forced)) || run.phases.is_in_first_start();
            if is_cluster_down || (had_enough_time && nemesis.is_undisturbed()) {
                return WaitStep::CutShort("the system was unavailable although no fault was active");
            }
            if scene.check == Some(SceneCheck::Recovered) {
                return WaitStep::CutShort("the system had not recovered from the last episode");
            }
        }

        self.was_forced = true;
        self.forced_count += 1;
        WaitStep::Over
    }

    /// Adds a note about the scenes that did not begin with a working system.
    pub(crate) fn note_forced_scenes(&self, run: &Run<'_>, out: &mut Outputs) {
        let forced = self.forced_count;
        if forced > 0 {
            out.notes.push(format!(
                "the plan continued before the system had recovered, in {forced} of {}",
                counted(run.phases.scenes.begun, "wait", "waits")
            ));
        }
    }
}

/// The wait for the next scene, if there is one.
pub(in crate::run) fn next_scene(run: &Run<'_>, requests: &Requests) -> Option<SceneWait> {
    let scene = run.task.plan.scenes.get(run.phases.scenes.begun)?;
    if scene.at_us >= run.task.plan.length_us || run.phases.scenes.is_cut_short {
        return None;
    }

    // A plan may begin before the cluster is up. During this first start, nodes get their start-up time on top of
    // the wait.
    let startup_ns = if run.phases.is_in_first_start()
        && scene.until.as_ref().is_none_or(|until| until.contains(&Condition::Ready))
    {
        run.task.ready_ns()
    } else {
        0
    };

    Some(SceneWait {
        until_ns: run.now_ns + startup_ns + scene.wait_us * 1_000,
        poll_ns: run.now_ns,
        probe_ns: run.now_ns,
        begun_ns: run.now_ns,
        last_request_before_ready: requests.clients.latest_msg_id(),
        was_ready: true,
        check: None,
    })
}

/// Whether nothing holds up the next scene: a script's pause, a reboot, an action, a membership change, or an entry
/// of the plan that waits for an event.
fn is_fault_free_for_scene(cx: &Context<'_>) -> bool {
    let plan = cx.run.task.plan;

    // A queued change counts too, because it begins a moment after the one before it.
    let has_queued_change = cx.nemesis.queued_changes().iter().any(|at| plan.faults[*at].fault.changes_members());
    !cx.scripts.are_faults_paused(cx.run)
        && !cx.nemesis.is_rebooting()
        && !cx.nemesis.is_running_action()
        && !cx.nemesis.is_changing_members()
        && !has_queued_change
        && cx.triggers.are_over(cx.run.now_ns)
}

/// Whether a write after request number `since` has succeeded, or the plan has no operations. If the user's tests
/// make all the load, the nodes' readiness checks decide instead.
fn has_worked_since(since: u64, cx: &mut Context<'_>) -> bool {
    if cx.run.has_only_tests() {
        return cx.readiness.are_all_ready(cx.run, cx.nodes, cx.out);
    }
    cx.recovery.last_write > since || cx.run.task.plan.operations.is_empty()
}

/// Ends the wait if one of the scene's conditions holds, or its time is over.
fn poll_conditions(wait: &mut SceneWait, until: &[Condition], cx: &mut Context<'_>) -> WaitStep {
    let scene = &cx.run.task.plan.scenes[cx.run.phases.scenes.begun];
    let is_expired = cx.run.now_ns >= wait.until_ns;

    let is_met = until.iter().any(|condition| is_condition_met(condition, wait.last_request_before_ready, cx));
    if is_met || awaits_only_removed_faults(until, cx.run, cx.scripts) {
        // This scene ends (`heals`) a fault once the user's tests have run under it. Report a test that hung.
        if until.contains(&Condition::Tested)
            && !scene.heals.is_empty()
            && let Some(test) = cx.user_tests.overdue_test(cx.run)
        {
            let note = format!(
                "{test} was still waiting at its limit, so the fault was lifted; its client may have no timeout"
            );
            cx.out.notes.push(note);
        }
        return if is_met { WaitStep::ConditionMet } else { WaitStep::Over };
    }

    // Skip the rest if a node has had the full time to get ready, without faults. The final heal waits for it
    // again.
    if is_expired
        && cx.run.task.is_real
        && until.contains(&Condition::Ready)
        && scene.wait_us / 1_000 >= cx.run.task.bound_ms
        && cx.nemesis.is_undisturbed()
    {
        return WaitStep::CutShort("a node did not become ready although no fault was active");
    }
    if is_expired {
        // A wait without conditions is a plain pause, which is meant to run out.
        return if until.is_empty() { WaitStep::Over } else { WaitStep::Expired };
    }

    wait.poll_ns = (cx.run.now_ns + POLL_NS).min(wait.until_ns);
    if cx.run.now_ns < wait.probe_ns {
        return WaitStep::Wait;
    }
    wait.probe_ns = cx.run.now_ns + (scene.wait_us * 1_000 / PROBES_MAX).max(POLL_NS);
    WaitStep::Probe(awaited_nodes(until, cx.run, cx.nodes))
}

/// Whether all conditions name faults that the plan lacks. Any fault can be removed from a plan.
fn awaits_only_removed_faults(until: &[Condition], run: &Run<'_>, scripts: &Scripts) -> bool {
    !until.is_empty()
        && until
            .iter()
            .all(|condition| matches!(condition, Condition::Fault(id) if fault_ids::find(*id, run, scripts).is_none()))
}
