//! `stutter`: a node is stopped and continued in turns.
//!
//! ```text
//! Stopping --stopped--> Stopped --timer or healed--> Continuing --continued--> Running --timer--> Stopping
//! Running --healed--> ended
//! any state --the node exits--> ended
//! ```
//!
//! A busy host stops a process late. So each timer starts when the executor reports the signal's effect, and the time
//! in which the node was stopped is measured, not taken from the plan.

use temblor_checkers::faults::evidence::StutterEvidence;
use temblor_workloads::plan::{Fault, Kind};

use super::context::Context;
use super::ops::{self, Effect, OpenOp};
use super::pauses::{runs_elsewhere, stop_target, uses_relay};
use super::running::FaultStatus;
use super::{NodeExit, NotApplied};
use crate::run::commands::Command;
use crate::run::inputs::Signalled;
use crate::run::schedule::ScheduleEntry;

/// A running stutter.
#[derive(Debug)]
pub(super) struct Stutter {
    id: u32,
    op: OpenOp,
    node: usize,
    /// The planned length of each stop.
    stopped_us: u64,
    /// The planned time between two stops.
    running_us: u64,
    state: State,
    /// Whether the fault has been asked to end. It does once the node runs.
    is_healed: bool,
    /// How often the node was seen stopped.
    stops: u64,
    /// The total length of the stops, in ns.
    stopped_in_all_ns: u64,
    /// The node's output during the stops.
    bytes_written: u64,
}

#[derive(Clone, Copy, Debug)]
enum State {
    Stopping,
    Stopped { since_ns: u64 },
    Continuing { since_ns: u64 },
    Running,
}

impl Stutter {
    pub(super) fn begin(fault: &Fault, cx: &mut Context<'_>) -> Result<Self, NotApplied> {
        let Kind::Stutter { stopped_us, running_us, .. } = fault.fault else { unreachable!("it is a stutter") };
        let node = stop_target(fault, cx)?;

        let mut op = ops::at_node(fault, cx.name(node));
        op.settings = ops::settings(&fault.fault);
        Ok(Self {
            id: fault.id,
            op: OpenOp::invoke(op, cx),
            node,
            stopped_us,
            running_us,
            state: State::Stopping,
            is_healed: false,
            stops: 0,
            stopped_in_all_ns: 0,
            bytes_written: 0,
        })
    }

    pub(crate) fn heal(&mut self, cx: &mut Context<'_>) -> FaultStatus {
        self.is_healed = true;
        match self.state {
            State::Running => self.conclude(cx),
            State::Stopped { .. } => self.on_timer(cx),
            // The executor's next report moves the fault on.
            State::Stopping | State::Continuing { .. } => FaultStatus::Running,
        }
    }

    pub(crate) fn on_timer(&mut self, cx: &mut Context<'_>) -> FaultStatus {
        match self.state {
            State::Running => {
                self.state = State::Stopping;
                cx.outbox.push(Command::Pause { fault: self.id, node: self.node });
            }
            State::Stopped { since_ns } => {
                self.state = State::Continuing { since_ns };
                cx.outbox.push(Command::Resume { fault: self.id, node: self.node });
            }
            State::Stopping | State::Continuing { .. } => {}
        }
        FaultStatus::Running
    }

    /// Handles the result of SIGSTOP.
    pub(crate) fn on_stopped(&mut self, signal: &Signalled, cx: &mut Context<'_>) -> FaultStatus {
        if let Some(program) = signal.relay {
            self.op.fields.reason = Some(uses_relay(program));
        } else if signal.seen {
            self.stops += 1;
        }

        self.state = State::Stopped { since_ns: cx.now_ns };
        self.stay_for(self.stopped_us, cx)
    }

    /// Handles the result of SIGCONT.
    pub(crate) fn on_continued(&mut self, signal: &Signalled, cx: &mut Context<'_>) -> FaultStatus {
        // `restless` is the node's output during the stop, in bytes.
        self.bytes_written += signal.restless;
        if signal.seen
            && let State::Continuing { since_ns } = self.state
        {
            self.stopped_in_all_ns += cx.now_ns - since_ns;
        }

        self.state = State::Running;
        self.stay_for(self.running_us, cx)
    }

    pub(crate) fn on_node_exit(&mut self, exit: &NodeExit<'_>, cx: &mut Context<'_>) -> FaultStatus {
        if exit.node == self.node { self.conclude(cx) } else { FaultStatus::Running }
    }

    /// Sets the timer for the current state, unless the fault was healed while a signal was on its way.
    fn stay_for(&mut self, length_us: u64, cx: &mut Context<'_>) -> FaultStatus {
        if self.is_healed {
            return self.heal(cx);
        }
        cx.schedule_in(length_us * 1_000, ScheduleEntry::fault_timer(self.id));
        FaultStatus::Running
    }

    fn conclude(&mut self, cx: &mut Context<'_>) -> FaultStatus {
        cx.nodes[self.node].paused_by = None;

        let evidence = StutterEvidence { stops: self.stops, stopped_in_all_us: self.stopped_in_all_ns / 1_000 };
        let effect = match self.bytes_written {
            0 => Effect::observed_if(self.stops > 0),
            bytes => Effect::Missed(runs_elsewhere(bytes)),
        };
        self.op.conclude(effect, evidence, cx)
    }
}
