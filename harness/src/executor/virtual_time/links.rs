//! Injects and heals link faults in virtual time, and queues the arrivals of frames.

use temblor_workloads::link::ActiveFault;
use temblor_workloads::plan::Kind;

use super::cluster::Cluster;
use super::network::{LATENCY_MAX_NS, ScheduledArrival};
use super::world::{Event, World};
use crate::run::order;
use crate::testbed::proxy::FaultImpact;
use crate::testbed::proxy::policy::FaultEffects;

/// A link, by the positions of its nodes, from and to.
type Link = (usize, usize);

impl<C: Cluster> World<'_, C> {
    /// Adds the arrivals of a frame to the event queue.
    pub(super) fn depart(&mut self, departures: impl IntoIterator<Item = ScheduledArrival<C::Body>>) {
        for ScheduledArrival { at_ns, tie, frame, transit } in departures {
            self.queue.enter(at_ns, tie, Event::Arrival(frame, transit));
        }
    }

    /// Adds a node's frame to itself to the event queue.
    pub(super) fn depart_and_return(&mut self, departures: impl IntoIterator<Item = ScheduledArrival<C::Body>>) {
        for ScheduledArrival { at_ns, tie, frame, transit } in departures {
            self.queue.enter(at_ns, tie, Event::Return(Box::new((frame, transit)), self.chains.current));
        }
    }

    /// Begins a link fault.
    pub(super) fn begin_link_fault(&mut self, id: u32, kind: &Kind, links: &[Link]) {
        for link in links {
            let fault = ActiveFault::on_link(id, kind, (&self.plan.nodes[link.0], &self.plan.nodes[link.1]));
            self.network.apply(*link, fault.expect("this fault disturbs frames"));
            if matches!(kind, Kind::HalfOpen { .. }) && self.is_open(*link) {
                self.network.close(*link, id);
            }
        }
    }

    /// Heals a link fault, and releases the frames that it has delayed.
    pub(super) fn heal_links(&mut self, id: u32, links: &[Link]) {
        let mut bites = Vec::with_capacity(links.len());
        for link in links {
            let (effects, departures) = self.network.heal(*link, id, self.now_ns);
            self.depart(departures);
            self.release_delayed(*link);
            bites.push(FaultImpact::new(*link, &effects));
        }
        self.report_event(order::Event::Bitten { fault: id, bites });
    }

    /// Resets the open connections among these links. Only their frames in flight are lost.
    pub(super) fn reset(&mut self, id: u32, links: &[Link]) {
        let open: Vec<Link> = links.iter().copied().filter(|link| self.is_open(*link)).collect();
        open.iter().for_each(|link| self.network.reset(*link, id));
        let bites = open
            .iter()
            .map(|link| FaultImpact::new(*link, &FaultEffects { connections: 1, ..FaultEffects::default() }))
            .collect();
        self.report_event(order::Event::Bitten { fault: id, bites });
    }

    /// Whether a link has a connection, which it does while both ends are running.
    fn is_open(&self, (from, to): Link) -> bool {
        self.node_handles[from].is_up && self.node_handles[to].is_up
    }

    /// Releases the delayed frames of a link, if its last fault has been healed.
    fn release_delayed(&mut self, link: Link) {
        if !self.network.is_clear(link) {
            return;
        }
        let soon_ns = self.now_ns.saturating_add(LATENCY_MAX_NS);
        let delayed = self.queue.take(|at_ns, event| match event {
            Event::Arrival(frame, _) => at_ns > soon_ns && (frame.from, frame.to) == link,
            Event::Return(..) | Event::Wake(..) | Event::Served(..) => false,
        });
        let mut arrival_ns = self.network.release_delayed(link, self.now_ns);
        for (tie, (_, event)) in (0..).zip(delayed) {
            self.queue.enter(arrival_ns(), tie, event);
        }
    }
}
