//! Injects and heals link faults in virtual time, and queues the arrivals of frames.
//!
//! The conductor's commands call `begin_link_fault`, `heal_links` and `reset_connections`. They change the `network`,
//! which computes when each frame arrives. The arrivals go into the event `queue`, and a fault's hits are reported to
//! the conductor when it ends.

use temblor_workloads::link::ActiveFault;
use temblor_workloads::plan::Kind;

use super::cluster::Cluster;
use super::network::{LATENCY_MAX_NS, ScheduledArrival};
use super::world::{Event, World};
use crate::run::inputs::Input;
use crate::testbed::proxy::FaultImpact;
use crate::testbed::proxy::policy::FaultEffects;

/// A link, by the positions of its nodes, from and to.
type Link = (usize, usize);

impl<C: Cluster> World<'_, C> {
    /// Adds these future arrivals of frames to the event queue. `tie_break` orders those at the same time, and
    /// `progress` is what has happened to the frame so far, for the trace.
    pub(super) fn queue_arrivals(&mut self, arrivals: impl IntoIterator<Item = ScheduledArrival<C::Body>>) {
        for ScheduledArrival { at_ns, tie_break, frame, progress } in arrivals {
            self.queue.push(at_ns, tie_break, Event::Arrival(frame, progress));
        }
    }

    /// Like `queue_arrivals`, for frames that a node sends to itself. Each remembers the chain of inputs that caused
    /// it, so that a node which loops can be detected.
    pub(super) fn queue_loopback_arrivals(&mut self, arrivals: impl IntoIterator<Item = ScheduledArrival<C::Body>>) {
        for ScheduledArrival { at_ns, tie_break, frame, progress } in arrivals {
            self.queue.push(at_ns, tie_break, Event::Loopback(Box::new((frame, progress)), self.input_chains.current));
        }
    }

    /// Begins a link fault.
    pub(super) fn begin_link_fault(&mut self, id: u32, kind: &Kind, links: &[Link]) {
        for link in links {
            let (from, to) = *link;
            let fault = ActiveFault::on_link(id, kind, (&self.plan.nodes[from], &self.plan.nodes[to]));
            self.network.apply(*link, fault.expect("this fault disturbs frames"));

            // A half-open fault also closes the link's connection, which counts among its hits.
            if matches!(kind, Kind::HalfOpen { .. }) && self.is_connected(*link) {
                self.network.close(*link, id);
            }
        }
    }

    /// Heals a link fault, releases the frames that it has held or delayed, and reports its hits on each link.
    pub(super) fn heal_links(&mut self, id: u32, links: &[Link]) {
        let mut impacts = Vec::with_capacity(links.len());
        for link in links {
            let (effects, arrivals) = self.network.heal(*link, id, self.now_ns);
            self.queue_arrivals(arrivals);
            self.release_delayed(*link);
            impacts.push(FaultImpact::new(*link, &effects));
        }

        self.report(Input::LinkHits { fault: id, impacts });
    }

    /// Resets the open connections among these links. Only their frames in flight are lost.
    pub(super) fn reset_connections(&mut self, id: u32, links: &[Link]) {
        let connected: Vec<Link> = links.iter().copied().filter(|link| self.is_connected(*link)).collect();
        connected.iter().for_each(|link| self.network.reset(*link, id));

        // Each link reports one closed connection.
        let impacts = connected
            .iter()
            .map(|link| FaultImpact::new(*link, &FaultEffects { connections: 1, ..FaultEffects::default() }))
            .collect();
        self.report(Input::LinkHits { fault: id, impacts });
    }

    /// Whether a link has a connection, which it does while both ends are running.
    fn is_connected(&self, (from, to): Link) -> bool {
        self.node_handles[from].is_up && self.node_handles[to].is_up
    }

    /// Releases the delayed frames of a link, if its last fault has been healed.
    fn release_delayed(&mut self, link: Link) {
        if !self.network.is_clear(link) {
            return;
        }

        // Take the link's frames that would arrive later than any normal latency allows.
        let latest_normal_arrival_ns = self.now_ns.saturating_add(LATENCY_MAX_NS);
        let delayed = self.queue.remove_matching(|at_ns, event| match event {
            Event::Arrival(frame, _) => at_ns > latest_normal_arrival_ns && (frame.from, frame.to) == link,
            Event::Loopback(..) | Event::Wake(..) | Event::Served(..) => false,
        });

        // Queue them again to arrive soon, in their old order.
        let mut next_arrival_ns = self.network.release_delayed(link, self.now_ns);
        for (tie_break, (_, event)) in (0..).zip(delayed) {
            self.queue.push(next_arrival_ns(), tie_break, event);
        }
    }
}
