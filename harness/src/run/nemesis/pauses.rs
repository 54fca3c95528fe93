//! `pause`: a node is stopped until the fault is healed, or until the node exits.
//!
//! ```text
//! Stopping --stopped--> Stopped --healed, then inspected--> Continuing --continued--> ended
//! any state --the node exits, then inspected--> ended, without a `resume`
//! ```
//!
//! Only the executor's observations count as evidence, because a busy host stops a process late. And a node that writes
//! while it is stopped runs somewhere else, perhaps in a container. So the op completes at the inspection, when this is
//! known.

use temblor_checkers::faults::evidence::PauseEvidence;
use temblor_workloads::plan::Fault;

use super::context::Context;
use super::ops::{self, Effect, OpenOp};
use super::running::FaultStatus;
use super::{NodeExit, NotApplied};
use crate::host::text::counted;
use crate::run::commands::Command;
use crate::run::inputs::Signalled;

/// A running pause.
#[derive(Debug)]
pub(super) struct Pause {
    id: u32,
    op: OpenOp,
    node: usize,
    state: State,
    /// Whether the fault has been asked to end. That may happen before the node has stopped.
    is_healed: bool,
    /// Whether the node has exited during the pause.
    has_exited: bool,
}

#[derive(Debug)]
enum State {
    /// SIGSTOP has been ordered.
    Stopping,
    Stopped {
        since_ns: u64,
        /// The evidence for the inspection; `None` if the node did not stop, which is recorded at once.
        evidence: Option<PauseEvidence>,
    },
    /// SIGCONT has been ordered, and the `resume` op is open.
    Continuing { since_ns: u64, resume: OpenOp },
}

impl Pause {
    pub(super) fn begin(fault: &Fault, cx: &mut Context<'_>) -> Result<Self, NotApplied> {
        let node = stop_target(fault, cx)?;
        let op = OpenOp::invoke(ops::at_node(fault, cx.name(node)), cx);
        Ok(Self { id: fault.id, op, node, state: State::Stopping, is_healed: false, has_exited: false })
    }

    pub(crate) fn has_stopped(&self) -> bool {
        !matches!(self.state, State::Stopping)
    }

    pub(crate) fn heal(&mut self, cx: &mut Context<'_>) -> FaultStatus {
        if !self.is_healed && matches!(self.state, State::Stopped { .. }) {
            cx.outbox.push(Command::InspectPause { fault: self.id });
        }
        self.is_healed = true;
        FaultStatus::Running
    }

    /// Handles the result of SIGSTOP.
    pub(crate) fn on_stopped(&mut self, signal: &Signalled, cx: &mut Context<'_>) -> FaultStatus {
        let State::Stopping = self.state else { return FaultStatus::Running };
        let evidence = PauseEvidence { after_us: Some(signal.after_ns / 1_000), ..PauseEvidence::default() };

        // The pause misses if the kernel did not confirm the stop, or if the node only relays to a service elsewhere.
        if signal.seen && signal.relay.is_none() {
            self.state = State::Stopped { since_ns: cx.now_ns, evidence: Some(evidence) };
        } else {
            let reason = signal.relay.map_or_else(|| "some of its processes did not stop".to_owned(), uses_relay);
            self.op.complete(Effect::Missed(reason), evidence, cx);
            self.state = State::Stopped { since_ns: cx.now_ns, evidence: None };
        }

        if self.is_healed {
            cx.outbox.push(Command::InspectPause { fault: self.id });
        }
        FaultStatus::Running
    }

    /// Handles the amount of output since the node was stopped, and lets the node continue if it is still there.
    pub(crate) fn on_inspected(&mut self, bytes_written: u64, cx: &mut Context<'_>) -> FaultStatus {
        if let State::Stopped { evidence: Some(evidence), .. } = &self.state {
            // A stopped process can't write, so any output means that the service runs elsewhere.
            let effect = match bytes_written {
                0 => Effect::Observed,
                bytes => Effect::Missed(runs_elsewhere(bytes)),
            };
            self.op.complete(effect, evidence, cx);
        }

        if self.has_exited {
            return FaultStatus::Ended;
        }
        if let State::Stopped { since_ns, .. } = self.state {
            self.resume(since_ns, cx);
        }
        FaultStatus::Running
    }

    /// Handles the result of SIGCONT.
    pub(crate) fn on_continued(&mut self, signal: &Signalled, cx: &mut Context<'_>) -> FaultStatus {
        let State::Continuing { since_ns, resume } = &mut self.state else { return FaultStatus::Running };
        let evidence = PauseEvidence { stopped_us: Some(cx.us_since(*since_ns)), ..PauseEvidence::default() };
        resume.complete(Effect::observed_if(signal.seen), evidence, cx);

        // After an exit, another fault may have stopped the node's next incarnation.
        if !self.has_exited {
            cx.nodes[self.node].paused_by = None;
        }
        FaultStatus::Ended
    }

    pub(crate) fn on_node_exit(&mut self, exit: &NodeExit<'_>, cx: &mut Context<'_>) -> FaultStatus {
        if exit.node == self.node && !self.has_exited {
            self.has_exited = true;
            cx.nodes[self.node].paused_by = None;
            cx.outbox.push(Command::InspectPause { fault: self.id });
        }
        FaultStatus::Running
    }

    fn resume(&mut self, since_ns: u64, cx: &mut Context<'_>) {
        assert_eq!(cx.nodes[self.node].paused_by, Some(self.id), "only a stopped node resumes");

        let mut resume = *self.op.fields.clone();
        resume.f = "resume".to_owned();
        self.state = State::Continuing { since_ns, resume: OpenOp::invoke(resume, cx) };
        cx.outbox.push(Command::Resume { fault: self.id, node: self.node });
    }
}

/// Orders the node of a fault to stop, unless it is down or another fault stops it. Returns the node.
pub(super) fn stop_target(fault: &Fault, cx: &mut Context<'_>) -> Result<usize, NotApplied> {
    let node = cx.running_target(fault)?;
    if cx.nodes[node].paused_by.is_some() {
        return Err(NotApplied(format!("{} is paused already", cx.name(node))));
    }

    cx.nodes[node].paused_by = Some(fault.id);
    cx.outbox.push(Command::Pause { fault: fault.id, node });
    Ok(node)
}

/// Why stopping a node that runs this program is no pause.
pub(super) fn uses_relay(program: &str) -> String {
    format!("it uses {program}, so its service may keep running elsewhere")
}

/// Why stopping a node that went on writing was no pause.
pub(super) fn runs_elsewhere(bytes_written: u64) -> String {
    let bytes = counted(bytes_written, "byte", "bytes");
    format!(
        "it wrote {bytes} while all of its processes were stopped, so it runs somewhere else, perhaps in a container"
    )
}
