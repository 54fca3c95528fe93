//! Faults that stop nodes: `pause`, and `stutter`, which stops and continues a node in turns.
//!
//! Only the executor's observations count as evidence, because a busy machine stops a process late. So a turn of a stutter begins
//! with the report of its effect, and the time in which the node was stopped is measured, not taken from the plan.
//!
//! A stopped node writes nothing. If it writes, it runs somewhere else, in a container or on another machine, and was never
//! paused. So a pause is recorded at its end, when this is known.

use serde_json::{Value, json};

use super::{Active, What};
use crate::host::text::counted;
use crate::run::conductor::Conductor;
use crate::run::order::{Order, Signalled};
use crate::run::recorder::Type;
use crate::run::schedule::ScheduleEntry;

/// A node that is stopped until the fault ends.
#[derive(Clone, Copy, Debug)]
pub(super) struct Pause {
    node: usize,
    state: State,
    /// How long the node took to stop, in ns, until this is recorded.
    after_ns: Option<u64>,
    is_lifted: bool,
    /// Whether the node's life has ended.
    has_exited: bool,
}

/// A node that is stopped and continued in turns.
#[derive(Clone, Copy, Debug)]
pub(super) struct Stutter {
    node: usize,
    stopped_us: u64,
    running_us: u64,
    state: State,
    /// Whether the fault has ended and only waits until the node runs.
    is_lifted: bool,
    /// How often the node was seen stopped.
    stops: u64,
    /// The total time in which it was stopped, in ns.
    stopped_ns: u64,
    /// Its output while it was stopped, in bytes.
    restless: u64,
}

/// The state of such a fault.
#[derive(Clone, Copy, Debug)]
enum State {
    /// The node must stop.
    Stopping,
    /// It has been stopped since then, in ns.
    Stopped(u64),
    /// It must continue, after it was stopped since then, in ns.
    Continuing(u64),
    /// It runs.
    Running,
}

impl Pause {
    pub(super) fn has_stopped(&self) -> bool {
        !matches!(self.state, State::Stopping)
    }
}

impl Conductor<'_> {
    /// Stops a node until the fault ends.
    pub(super) fn pause(&mut self, id: u32, target: &str) -> Result<(), String> {
        let node = self.stoppable(target)?;
        let value = json!({ "id": id, "class": "pause", "node": self.name(node) });
        let pause = Pause { node, state: State::Stopping, after_ns: None, is_lifted: false, has_exited: false };
        self.stop(id, node, Active { f: "pause", value, what: What::Pause(pause) });
        Ok(())
    }

    /// Stops and continues a node in turns, with these lengths, in us.
    pub(super) fn stutter(&mut self, id: u32, target: &str, stopped_us: u64, running_us: u64) -> Result<(), String> {
        let node = self.stoppable(target)?;
        let value = json!({ "id": id, "class": "pause", "node": self.name(node),
                            "stopped_us": stopped_us, "running_us": running_us });
        let (state, is_lifted, stops, stopped_ns, restless) = (State::Stopping, false, 0, 0, 0);
        let stutter = Stutter { node, stopped_us, running_us, state, is_lifted, stops, stopped_ns, restless };
        self.stop(id, node, Active { f: "stutter", value, what: What::Stutter(stutter) });
        Ok(())
    }

    fn stop(&mut self, id: u32, node: usize, active: Active) {
        self.recorder.nemesis(Type::Invoke, active.f, &active.value);
        self.faults.insert(id, active);
        self.nodes[node].stopped_by = Some(id);
        self.orders.push(Order::Stop { fault: id, node });
    }

    /// Ends a pause: the node continues once it was seen stopped and did not write in the meantime.
    pub(super) fn lift_pause(&mut self, id: u32) {
        let Some(Active { what: What::Pause(pause), .. }) = self.faults.get_mut(&id) else { return };
        let is_first = !std::mem::replace(&mut pause.is_lifted, true);
        if let (true, State::Stopped(_)) = (is_first, pause.state) {
            self.orders.push(Order::Inspect { fault: id });
        }
    }

    /// Handles the output of a node that should have been stopped; if there is any, it was not paused.
    pub(in crate::run) fn inspected(&mut self, id: u32, restless: u64) {
        let Some(Active { what: What::Pause(pause), value, .. }) = self.faults.get_mut(&id) else { return };
        if let Some(after_ns) = pause.after_ns.take() {
            let mut value = value.clone();
            value["after_us"] = json!(after_ns / 1_000);
            if restless > 0 {
                value["reason"] = elsewhere(restless);
            }
            self.recorder.nemesis(if restless == 0 { Type::Ok } else { Type::Info }, "pause", &value);
        }
        if pause.has_exited {
            self.faults.remove(&id);
            self.schedule.fault_ended(self.now_ns, id);
        } else if let State::Stopped(since_ns) = pause.state {
            pause.state = State::Continuing(since_ns);
            self.recorder.nemesis(Type::Invoke, "resume", &*value);
            self.orders.push(Order::Continue { fault: id, node: pause.node });
        }
    }

    /// Ends a stutter; the node runs afterwards.
    pub(super) fn lift_stutter(&mut self, id: u32) {
        let Some(Active { what: What::Stutter(stutter), .. }) = self.faults.get_mut(&id) else { return };
        stutter.is_lifted = true;
        match stutter.state {
            State::Running => self.conclude_stutter(id),
            State::Stopped(_) => self.turn_stutter(id),
            // The next report will continue it.
            State::Stopping | State::Continuing(_) => {}
        }
    }

    /// Ends a turn of a stutter.
    pub(super) fn turn_stutter(&mut self, id: u32) {
        let Some(Active { what: What::Stutter(stutter), .. }) = self.faults.get_mut(&id) else { return };
        let node = stutter.node;
        match stutter.state {
            State::Running => {
                stutter.state = State::Stopping;
                self.orders.push(Order::Stop { fault: id, node });
            }
            State::Stopped(since_ns) => {
                stutter.state = State::Continuing(since_ns);
                self.orders.push(Order::Continue { fault: id, node });
            }
            State::Stopping | State::Continuing(_) => {}
        }
    }

    /// Handles the result of a stop.
    pub(in crate::run) fn stopped(&mut self, signalled: Signalled) {
        let (id, now_ns) = (signalled.fault, self.now_ns);
        let relayed =
            signalled.relay.map(|relay| format!("it uses {relay}, so its service may keep running elsewhere"));
        let has_stopped = signalled.seen && relayed.is_none();
        match self.faults.get_mut(&id) {
            Some(Active { what: What::Pause(pause), value, .. }) => {
                pause.state = State::Stopped(now_ns);
                pause.after_ns = has_stopped.then_some(signalled.after_ns);
                if !has_stopped {
                    let mut value = value.clone();
                    value["after_us"] = json!(signalled.after_ns / 1_000);
                    value["reason"] = json!(relayed.as_deref().unwrap_or("some of its processes did not stop"));
                    self.recorder.nemesis(Type::Info, "pause", &value);
                }
                if pause.is_lifted {
                    self.orders.push(Order::Inspect { fault: id });
                }
            }
            Some(Active { what: What::Stutter(stutter), value, .. }) => {
                stutter.stops += u64::from(has_stopped);
                if let Some(reason) = relayed {
                    value["reason"] = json!(reason);
                }
                stutter.state = State::Stopped(now_ns);
                let (is_lifted, lasts_us) = (stutter.is_lifted, stutter.stopped_us);
                if is_lifted {
                    self.turn_stutter(id);
                } else {
                    self.schedule.push(now_ns + lasts_us * 1_000, ScheduleEntry::Turn(id));
                }
            }
            _ => {}
        }
    }

    /// Handles the result of a continuation.
    pub(in crate::run) fn continued(&mut self, signalled: Signalled) {
        let (id, now_ns) = (signalled.fault, self.now_ns);
        match self.faults.get_mut(&id) {
            Some(Active {
                what: What::Pause(Pause { node, state: State::Continuing(since_ns), .. }), value, ..
            }) => {
                value["stopped_us"] = json!((now_ns - *since_ns) / 1_000);
                self.recorder.nemesis(seen(signalled), "resume", &*value);
                self.nodes[*node].stopped_by = None;
                self.faults.remove(&id);
                self.schedule.fault_ended(now_ns, id);
            }
            Some(Active { what: What::Stutter(stutter), .. }) => {
                stutter.restless += signalled.restless;
                if let (State::Continuing(since_ns), true) = (stutter.state, signalled.seen) {
                    stutter.stopped_ns += now_ns - since_ns;
                }
                stutter.state = State::Running;
                let (is_lifted, lasts_us) = (stutter.is_lifted, stutter.running_us);
                if is_lifted {
                    self.conclude_stutter(id);
                } else {
                    self.schedule.push(now_ns + lasts_us * 1_000, ScheduleEntry::Turn(id));
                }
            }
            _ => {}
        }
    }

    /// A dead node is neither continued nor stopped again.
    pub(in crate::run) fn end_pauses_of(&mut self, node: usize) {
        let Some(id) = self.nodes[node].stopped_by.take() else { return };
        match self.faults.get_mut(&id).map(|active| &mut active.what) {
            Some(What::Stutter(_)) => self.conclude_stutter(id),
            Some(What::Pause(pause)) => {
                pause.has_exited = true;
                self.orders.push(Order::Inspect { fault: id });
            }
            _ => {}
        }
    }

    fn conclude_stutter(&mut self, id: u32) {
        let Some(Active { what: What::Stutter(stutter), value, .. }) = self.faults.get_mut(&id) else { return };
        let Stutter { node, stops, stopped_ns, restless, .. } = *stutter;
        value["stops"] = json!(stops);
        value["stopped_in_all_us"] = json!(stopped_ns / 1_000);
        if restless > 0 {
            value["reason"] = elsewhere(restless);
        }
        self.nodes[node].stopped_by = None;
        self.conclude(id, stops > 0 && restless == 0);
    }

    /// A running node that no other fault stops.
    fn stoppable(&self, target: &str) -> Result<usize, String> {
        let node = self.target(target)?;
        match self.nodes[node].stopped_by {
            None => Ok(node),
            Some(_) => Err(format!("{} is paused already", self.name(node))),
        }
    }
}

/// Why stopping a node was not a pause.
fn elsewhere(bytes: u64) -> Value {
    let wrote = counted(bytes, "byte", "bytes");
    json!(format!(
        "it wrote {wrote} while all of its processes were stopped, so it runs somewhere else, perhaps in a container"
    ))
}

/// Whether there is evidence.
fn seen(signalled: Signalled) -> Type {
    if signalled.seen { Type::Ok } else { Type::Info }
}
