//! Measures how long temblor and the nodes wait for a CPU, so that an overloaded host is not mistaken for a slow
//! system.
//!
//! The conductor orders `begin_lag_measurement` at the start of a timed phase, and `report_lag` at its end. Both work
//! on the executor's `lag`. In the result, `crowd_ns` is the wait of the host's other processes.

use nix::unistd::Pid;

use super::ProcessExecutor;
use super::lag_monitor::LagMonitor;
use super::processor::{Waits, cpu_pressure_ns};
use crate::host::clock::RunClock;
use crate::run::inputs::Input;
use crate::run::lateness::Lateness;
use crate::systems::daemons::Extent;

/// The shortest delay that a history records, in ns.
const DELAY_MIN_NS: u64 = 10_000_000;

/// The measurement of the lag that is under way.
pub(super) struct LagMeasurement {
    /// Measures how late the event loop's timers fire.
    timer: LagMonitor,
    /// How long the nodes had waited for a CPU when the measurement began.
    waits: Waits,
    /// How long any task on the host had waited for a CPU at that time, in ns.
    cpu_pressure_ns: u64,
}

impl LagMeasurement {
    /// Starts the timer. Call this within a `LocalSet`.
    pub(super) fn new(clock: RunClock) -> Self {
        Self { timer: LagMonitor::start(clock), waits: Waits::default(), cpu_pressure_ns: 0 }
    }

    fn restart(&mut self, nodes: impl Iterator<Item = Pid>) {
        self.timer.reset();
        self.waits = Waits::of(nodes);
        self.cpu_pressure_ns = cpu_pressure_ns();
    }

    /// The lag of the harness and the nodes so far.
    fn lag_so_far(&self) -> Lateness {
        Lateness { harness_ns: self.timer.worst_ns(), node_ns: self.waits.longest_since_ns(), crowd_ns: 0 }
    }

    /// How long any task on the host has waited, in ns. Some contention is normal, so only half of it counts.
    fn host_wait_ns(&self) -> u64 {
        cpu_pressure_ns().saturating_sub(self.cpu_pressure_ns) / 2
    }

    /// The delay that an idle host would not have caused, in ns. A node's short waits add up, so they only count once
    /// they reach a tenth of the measured time.
    fn delay_ns(&self, Lateness { harness_ns, node_ns, .. }: Lateness) -> u64 {
        if node_ns >= self.waits.span_ns() / 10 { harness_ns.max(node_ns) } else { harness_ns }
    }
}

impl ProcessExecutor<'_> {
    /// Begins a new measurement. An exploration's runs with short timeouts measure nothing.
    pub(super) fn begin_lag_measurement(&mut self) {
        if self.continuation.has_short_timeouts {
            return;
        }

        // Close the previous measurement first.
        self.report_delay(self.lag.lag_so_far());

        let processes = self.node_handles.iter().filter_map(|handle| handle.process.as_ref());
        self.lag.restart(processes.map(|process| process.pid));
    }

    /// Reports the lag since the measurement began. First the conductor gets all complete log lines, and the latest
    /// error of each node that is not ready.
    pub(super) fn report_lag(&mut self) {
        self.read_all_logs(Extent::Lines);
        self.report_latest_errors();
        if self.continuation.has_short_timeouts {
            // If a run with short timeouts times out, it is repeated with the ordinary ones.
            return self.report(Input::LagMeasured(Lateness::default()));
        }

        let lag = self.lag.lag_so_far();
        self.report_delay(lag);
        self.report(Input::LagMeasured(Lateness { crowd_ns: self.lag.host_wait_ns(), ..lag }));
    }

    /// Reports a noticeable delay, which explains to the user why the plan's timing was missed.
    fn report_delay(&mut self, lag: Lateness) {
        let delay_ns = self.lag.delay_ns(lag);
        if delay_ns >= DELAY_MIN_NS {
            self.report(Input::Delayed(delay_ns));
        }
    }
}
