//! Crashes a node at its next write to its files, before it can sync them.
//!
//! A sync takes less time than an event takes through the executor's queue. So the task that sees the write kills the
//! node itself, and reports that afterwards. The history already has the fault's invocation.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use nix::sys::signal::Signal;
use nix::unistd::Pid;
use tokio::sync::mpsc;

use super::events::ControllerEvent;
use super::network::Network;
use super::signals;
use super::writes::Watch;

/// The faults that kill their node at its next write, by fault id.
pub(super) struct Traps {
    network: Network,
    by_fault: BTreeMap<u32, Trap>,
}

struct Trap {
    node: usize,
    /// The state, shared with the task that waits for the write.
    state: Rc<Cell<State>>,
}

/// The state of a trap.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    /// The trap will kill its node at the next write.
    Armed,
    /// The trap has sent SIGKILL.
    Fired,
    /// The trap was removed, and its task must do nothing.
    Disarmed,
}

impl Traps {
    /// Creates an empty set of traps for the nodes on this network.
    pub(super) fn new(network: Network) -> Self {
        Self { network, by_fault: BTreeMap::new() }
    }

    /// Sets a trap that fires if `watch` sees a write within `wait`. Otherwise the fault's kill is left to the caller,
    /// at the end of that time.
    pub(super) fn set(
        &mut self,
        fault: u32,
        node: usize,
        pid: Pid,
        watch: Watch,
        wait: Duration,
        events: mpsc::Sender<ControllerEvent>,
    ) {
        let state = Rc::new(Cell::new(State::Armed));
        self.by_fault.insert(fault, Trap { node, state: Rc::clone(&state) });

        let network = self.network.clone();
        tokio::task::spawn_local(async move {
            let seen = tokio::time::timeout(wait, watch.await_write()).await;
            if matches!(seen, Ok(Ok(()))) && state.get() == State::Armed {
                state.set(State::Fired);
                // As in a power failure, no packet leaves the node any more.
                network.unplug(node);
                let _ = signals::send(pid, Signal::SIGKILL);
                // There is no receiver after the end of the run.
                let _ = events.send(ControllerEvent::Wrote { fault }).await;
            }
        });
    }

    /// Whether a trap has killed this node.
    pub(crate) fn have_killed(&self, node: usize) -> bool {
        self.by_fault.values().any(|trap| trap.node == node && trap.state.get() == State::Fired)
    }

    /// Removes the trap of a fault. Returns whether it killed the node.
    pub(crate) fn disarm(&mut self, fault: u32) -> bool {
        self.by_fault.remove(&fault).is_some_and(|trap| trap.state.replace(State::Disarmed) == State::Fired)
    }

    /// Removes all traps of a node. Returns the faults whose traps killed it.
    pub(crate) fn disarm_all(&mut self, node: usize) -> Vec<u32> {
        let traps = self.by_fault.iter().filter(|(_, trap)| trap.node == node);
        let mut faults: Vec<u32> = traps.map(|(fault, _)| *fault).collect();
        faults.retain(|fault| self.disarm(*fault));
        faults
    }
}
