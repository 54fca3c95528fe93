//! Delays the calls of built-in services: a request and its reply each take the plan's latency, as frames do.

use std::collections::BTreeMap;

use serde_json::Value;
use temblor_workloads::link::{ActiveFault, Frame, decide};
use temblor_workloads::plan::Plan;

use super::Services;
use crate::run::state::Run;

/// A request to a service, or its reply.
#[derive(Debug)]
pub(crate) struct Call {
    pub service: &'static str,
    pub node: usize,
    /// Identifies the incarnation of the node, since no later one may get the reply.
    pub incarnation: u64,
    pub body: Value,
}

/// The services, and the messages on their way to them and back.
#[derive(Debug)]
pub(crate) struct Calls {
    services: Services,
    /// Whether the plan follows Maelstrom's rules exactly.
    is_strict: bool,
    /// The plan's latency, expressed as a link fault that delays every message; `None` after the heal.
    latency: Option<ActiveFault>,
    /// The messages in flight, by their time of arrival in ns, and then in the order of sending.
    in_flight: BTreeMap<(u64, u64), (Leg, Call)>,
    /// The number of messages so far, which orders those that arrive together.
    sent_count: u64,
}

/// The direction of a message.
#[derive(Debug)]
enum Leg {
    Request,
    Reply,
}

impl Calls {
    pub(crate) fn new(plan: &Plan) -> Self {
        let surroundings = plan.surroundings;
        let latency = ActiveFault::new(0, &surroundings.latency.fault(surroundings.latency_us, Vec::new()));
        Self {
            services: Services::new(plan.seed),
            is_strict: surroundings.strict,
            latency,
            in_flight: BTreeMap::new(),
            sent_count: 0,
        }
    }

    /// Sends a node's request. The heal ends the latency.
    pub(crate) fn call(&mut self, now_ns: u64, mut call: Call, run: &Run<'_>) {
        if run.phases.has_heal_begun {
            self.latency = None;
        }
        if self.is_strict
            && let Some(body) = call.body.as_object_mut()
        {
            // Maelstrom's services reply even to a request without `msg_id`. Ours need the field, so add it.
            body.entry("msg_id").or_insert(Value::Null);
        }
        self.send(now_ns, Leg::Request, call);
    }

    /// When the next message arrives, in ns; `u64::MAX` if there is none.
    pub(crate) fn next_ns(&self) -> u64 {
        self.in_flight.first_key_value().map_or(u64::MAX, |((at_ns, _), _)| *at_ns)
    }

    /// Lets the services answer the requests that have arrived by now. Returns the next reply that has reached its
    /// node.
    pub(crate) fn reply(&mut self, now_ns: u64) -> Option<Call> {
        while self.next_ns() <= now_ns {
            let ((at_ns, _), (leg, call)) = self.in_flight.pop_first()?;
            let Leg::Request = leg else { return Some(call) };
            if let Some(body) = self.services.answer(call.service, call.node, &call.body) {
                self.send(at_ns, Leg::Reply, Call { body, ..call });
            }
        }
        None
    }

    /// How many requests the services have handled.
    pub(crate) fn served(&self) -> u64 {
        self.services.requests
    }

    /// Puts a message in flight at the time `at_ns`.
    fn send(&mut self, at_ns: u64, leg: Leg, call: Call) {
        // `decide` computes the delay of a frame, so present the message as one.
        let frame = Frame { from: call.node, to: call.node, key: call.service.as_bytes(), bytes: 0, at_ns };
        let arrives_ns = match self.latency.as_mut_slice() {
            // After the heal there is no latency, but a message must not overtake those still in flight.
            [] => self.in_flight.last_key_value().map_or(at_ns, |((last_ns, _), _)| at_ns.max(*last_ns)),
            latency => at_ns.saturating_add(decide(self.services.seed, latency, frame).delay_ns),
        };
        self.sent_count += 1;
        self.in_flight.insert((arrives_ns, self.sent_count), (leg, call));
    }
}
