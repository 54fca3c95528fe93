//! Nodes in virtual time: how they start and end, how they handle an input, and how their output takes effect.

use std::collections::BTreeMap;

use temblor_node::journal::Files;
use temblor_workloads::chance::mix;
use temblor_workloads::reboot::Write;

use super::cluster::{Cluster, Emitted, Input, NodeExit, PeerFrame, Reaction};
use super::world::{Event, World};
use crate::run::order::{self, Life, Misdeed};
use crate::run::schedule::ScheduleEntry;
use crate::run::services::Call;

/// The shortest time from an input to the next wake-up, in ns, so that a node can't stop time.
const LOOKAHEAD_NS: u64 = 1_000_000;
/// The most inputs within a virtual millisecond, if each one caused the next without other nodes.
const SPIN_MAX: u64 = 10_000;
/// How long a service takes to reply, in ns.
const SERVICE_NS: u64 = 500_000;
/// The status of a life that the harness ended.
const KILLED: &str = "signal 9";

/// A fault that waits for a write.
#[derive(Clone, Copy, Debug)]
pub(super) struct Trap {
    pub fault: u32,
    pub node: usize,
    pub write: Write,
}

impl<C: Cluster> World<'_, C> {
    /// Starts a node.
    pub(super) fn start(&mut self, node: usize, life: Life) {
        let node_handle = &mut self.node_handles[node];
        (node_handle.is_up, node_handle.is_stopped, node_handle.is_interrupted, node_handle.incarnation) =
            (true, false, false, life.incarnation);
        self.sequences.iter_mut().for_each(|of| of.met(self.now_ns, node, "start"));
        self.notify(order::Event::Started(node));
        let answer = self.cluster.start(node, life, self.now_ns);
        let is_ready = answer.end.is_none();
        self.react(node, answer);
        if is_ready {
            self.conductor.apply(
                self.now_ns,
                crate::run::inputs::Input::Offered { node, reports: self.cluster.offers(node).to_vec() },
            );
            let reports_syncs = self.cluster.reports_syncs(node);
            self.notify(order::Event::Ready { node, reports_syncs });
        }
    }

    /// Kills a node, if it is running.
    pub(super) fn kill(&mut self, node: usize) {
        if self.node_handles[node].is_up {
            self.cluster.kill(node);
            self.exit(node, KILLED.to_owned(), None);
        }
    }

    fn exit(&mut self, node: usize, status: String, why: Option<String>) {
        let node_handle = &mut self.node_handles[node];
        (node_handle.is_up, node_handle.wake, node_handle.unsaid) = (false, None, None);
        node_handle.inbox.clear();
        self.sequences.iter_mut().for_each(|of| of.met(self.now_ns, node, "crash"));
        self.traps.retain(|trap| trap.node != node);
        self.notify(order::Event::Exited { node, status, why });
    }

    /// Handles a node that exited or must be ended.
    fn ended(&mut self, node: usize, end: NodeExit) {
        let misdeed = match end {
            NodeExit::Exited { status, why } => {
                self.exit(node, status, Some(why));
                // The details for the user are kept until then.
                self.obey();
                if !self.node_handles[node].is_up {
                    self.cluster.kill(node);
                }
                return;
            }
            NodeExit::NotStarted(why) => {
                self.node_handles[node].is_up = false;
                return self.notify(order::Event::NotStarted { node, why });
            }
            NodeExit::Silent(reason) => Misdeed::Silent(reason),
            NodeExit::Flood { bytes } => Misdeed::Flood(bytes),
            NodeExit::Clockless => {
                self.is_clockless = true;
                Misdeed::Breach("did not accept the virtual clock that init offers".to_owned())
            }
            NodeExit::Breach(reason) => Misdeed::Breach(reason),
        };
        self.notify(order::Event::Misbehaved { node, misdeed });
        self.obey();
    }

    /// Continues a node, with its remaining output and the inputs that arrived in the meantime.
    pub(super) fn resume(&mut self, node: usize) {
        if let Some(answer) = self.node_handles[node].unsaid.take() {
            self.react(node, answer);
        }
        while !(self.node_handles[node].is_stopped || self.node_handles[node].is_interrupted)
            && self.node_handles[node].is_up
            && let Some(input) = self.node_handles[node].inbox.pop_front()
        {
            self.take(node, input);
        }
    }

    /// Handles an event from the event queue.
    pub(super) fn happen(&mut self, event: Event<C::Body>) {
        match event {
            Event::Arrival(frame, fate) => {
                if self.network.arrived(self.now_ns, &frame, fate, self.node_handles[frame.to].is_up) {
                    self.hand(frame.to, Input::Frame(frame));
                }
            }
            Event::Return(returned, chain) => {
                self.chains.next = Some(chain);
                let (frame, fate) = *returned;
                self.happen(Event::Arrival(frame, fate));
                self.chains.next = None;
            }
            Event::Served(node, incarnation, service, reply) => {
                if u64::from(self.node_handles[node].incarnation) == incarnation {
                    self.hand(node, Input::Served(service, reply));
                }
            }
            Event::Wake(node, incarnation) => {
                let node_handle = &mut self.node_handles[node];
                if node_handle.incarnation == incarnation && node_handle.wake.is_some_and(|wake| wake <= self.now_ns) {
                    node_handle.wake = None;
                    self.hand(node, Input::Wake);
                }
            }
        }
    }

    /// Passes an input to a node, or keeps it while the node is stopped or in the middle of a step. Inputs for a crashed node are
    /// lost.
    pub(super) fn hand(&mut self, node: usize, input: Input<C::Body>) {
        match &mut self.node_handles[node] {
            node_handle if !node_handle.is_up => {}
            node_handle if node_handle.is_stopped || node_handle.is_interrupted => node_handle.inbox.push_back(input),
            _ => self.take(node, input),
        }
    }

    fn take(&mut self, node: usize, input: Input<C::Body>) {
        self.inputs += 1;
        if let (Some(sequences), Input::Frame(frame)) = (&mut self.sequences, &input) {
            sequences.received(self.now_ns, node, &frame.key, C::text(&frame.body));
        }
        let (spins, is_trapped) = (self.spins(node), self.traps.iter().any(|trap| trap.node == node));
        let before = if is_trapped { self.cluster.files(node).unwrap_or_default() } else { Files::new() };
        let answer = self.cluster.input(node, self.now_ns, input);
        self.node_handles[node].taken += 1;
        let cuts = self.conductor.within_input(self.now_ns, node, self.node_handles[node].taken);
        let sprung = if is_trapped && answer.end.is_none() { self.sprung(node, &before) } else { Vec::new() };
        if !sprung.is_empty() {
            // None of its output has left, so reports about syncs don't count either.
            self.spring(sprung);
            cuts.into_iter().for_each(|(_, delay_ns, due)| self.conductor.follow(self.now_ns, delay_ns, due));
        } else if cuts.is_empty() {
            self.react(node, answer);
        } else {
            self.react_with_cuts(node, answer, cuts);
        }
        if spins && self.node_handles[node].is_up {
            let spins = format!("loops: it caused more than {SPIN_MAX} inputs within one virtual millisecond");
            self.ended(node, NodeExit::Breach(spins));
        }
    }

    /// Finds the chain of a node's next input. Returns whether the node has continued it too often in this millisecond.
    fn spins(&mut self, node: usize) -> bool {
        let Some(chain) = self.chains.next.take() else {
            self.chains.count += 1;
            self.chains.current = self.chains.count;
            return false;
        };
        self.chains.current = chain;
        let (now_ms, own) = (self.now_ns / 1_000_000, &mut self.node_handles[node].own);
        if own.0 != now_ms {
            *own = (now_ms, BTreeMap::new());
        }
        let inputs = own.1.entry(chain).or_default();
        *inputs += 1;
        *inputs > SPIN_MAX
    }

    /// Kills a node for the faults that waited for its write.
    fn spring(&mut self, sprung: Vec<u32>) {
        self.traps.retain(|trap| !sprung.contains(&trap.fault));
        sprung.into_iter().for_each(|fault| self.notify(order::Event::Wrote(fault)));
        self.obey();
    }

    /// The faults that waited for the writes of an input. Files that it replaced or deleted after its last sync are restored,
    /// because a crash in the middle of the input comes before that.
    fn sprung(&mut self, node: usize, before: &Files) -> Vec<u32> {
        let Ok(after) = self.cluster.files(node) else { return Vec::new() };
        let comes = |write: Write| match write {
            Write::Any => after != *before,
            Write::NewFile => after.keys().any(|file| !before.contains_key(file)),
        };
        let sprung = self.traps.iter().filter(|trap| trap.node == node && comes(trap.write));
        let sprung: Vec<u32> = sprung.map(|trap| trap.fault).collect();
        let is_kept = |(file, bytes): &(&String, &Vec<u8>)| after.get(*file).is_some_and(|now| now.starts_with(bytes));
        for (file, bytes) in before.iter().filter(|file| !sprung.is_empty() && !is_kept(file)) {
            // If that fails, the file stays as the input left it.
            let _ = self.cluster.replace(node, file, bytes);
        }
        sprung
    }

    /// Applies a node's outputs, in order.
    fn react(&mut self, node: usize, answer: Reaction<C::Body>) {
        for output in answer.said {
            self.emit(node, output);
        }
        let wake = answer.wake.map(|wake| wake.max(self.now_ns + LOOKAHEAD_NS));
        let node_handle = &mut self.node_handles[node];
        if wake != node_handle.wake
            && let Some(at_ns) = wake
        {
            let tie = mix(self.plan.seed, &[node as u64, at_ns]);
            self.queue.enter(at_ns, tie, Event::Wake(node, node_handle.incarnation));
        }
        node_handle.wake = wake;
        if let Some(end) = answer.end {
            self.ended(node, end);
        }
    }

    /// Applies a node's outputs up to each cut, where something happens. After that, the rest may be lost (the node was killed)
    /// or come later (it was stopped).
    fn react_with_cuts(
        &mut self,
        node: usize,
        mut answer: Reaction<C::Body>,
        mut cuts: Vec<(u32, u64, ScheduleEntry)>,
    ) {
        cuts.sort_by_key(|(cut, ..)| *cut);
        let life = self.node_handles[node].incarnation;
        let mut heard = 0;
        // Other orders may be carried out before the one that kills it, and some of them are requests to it.
        self.node_handles[node].is_interrupted = true;
        for (cut, delay_ns, due) in cuts {
            let more = (cut as usize).saturating_sub(heard).min(answer.said.len());
            heard += more;
            answer.said.drain(..more).collect::<Vec<_>>().into_iter().for_each(|output| self.emit(node, output));
            self.conductor.follow(self.now_ns, delay_ns, due);
            self.obey();
            // If the node restarted immediately, it is running, but the rest belongs to an earlier life.
            if !self.node_handles[node].is_up || self.node_handles[node].incarnation != life {
                return;
            }
        }
        self.node_handles[node].is_interrupted = false;
        self.node_handles[node].unsaid = Some(answer);
        if !self.node_handles[node].is_stopped {
            self.resume(node);
        }
    }

    fn emit(&mut self, node: usize, output: Emitted<C::Body>) {
        match output {
            Emitted::Frame(frame) => self.send(node, frame),
            Emitted::Said(said) => self.notify(order::Event::Said { node, said }),
            Emitted::Call(service, body) => {
                let life = self.node_handles[node].incarnation.into();
                self.services.call(self.now_ns, Call { service, node, life, body }, &self.conductor);
                self.serve();
            }
        }
    }

    /// Puts the replies of services that are due on the event queue.
    pub(super) fn serve(&mut self) {
        while let Some(Call { service, node, life, body }) = self.services.reply(self.now_ns) {
            let at_ns = self.now_ns + SERVICE_NS;
            let tie = mix(self.plan.seed, &[node as u64, at_ns]);
            self.queue.enter(at_ns, tie, Event::Served(node, life, service, body));
        }
    }

    fn send(&mut self, node: usize, frame: PeerFrame<C::Body>) {
        self.sniff(&frame);
        let returns = frame.to == node;
        let departures = self.network.send(self.now_ns, frame).into_iter().flatten();
        if returns { self.depart_and_return(departures) } else { self.depart(departures) }
    }

    /// Counts a frame that the plan waits for.
    fn sniff(&mut self, frame: &PeerFrame<C::Body>) {
        let (conductor, now_ns) = (&mut self.conductor, self.now_ns);
        self.watches.retain_mut(|(at, anchor)| {
            if (anchor.from, anchor.to) != (frame.from, frame.to) || *anchor.key != *frame.key {
                return true;
            }
            anchor.nth -= 1;
            if anchor.nth == 0 {
                conductor.react(now_ns, order::Event::Seen(*at));
            }
            anchor.nth > 0
        });
    }
}
