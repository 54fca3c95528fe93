//! The faults that wait for calls, and their evidence. All connections and the harness share them.

use std::collections::BTreeMap;

use serde::Serialize;
use temblor_workloads::faults::{Call, Delivery, Hold, Response};

use super::names;
use super::parser::Head;

/// The longest wait for the reply to a late call, once its fault is lifted, in ns.
const LATE_NS: u64 = 4_000_000_000;
/// The most kinds of call that wait to be taken.
const SEEN_MAX: usize = 2_000;

/// The positions of a caller and its server, and the server's port.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub(crate) struct Route {
    pub from: usize,
    pub to: usize,
    pub port: u16,
}

/// What the conductor wants of the fault with an id.
#[derive(Debug)]
pub(crate) enum CallOrder {
    Arm {
        fault: Box<Call>,
        links: Vec<(usize, usize)>,
        ports: Vec<u16>,
    },
    /// End its hold.
    Release,
    Lift,
}

/// What the proxy reports.
#[derive(Clone, Debug)]
pub(crate) enum CallNotice {
    /// So many calls with this name came after a request of this type.
    Seen {
        route: Route,
        during: Option<String>,
        name: String,
        times: u32,
    },
    Held {
        id: u32,
        caller: usize,
    },
    /// Another connection has written to the server meanwhile.
    Written(u32),
    /// The fault is over; without an effect, this says why.
    Ended {
        id: u32,
        hit: Result<Box<Hit>, &'static str>,
    },
}

/// The evidence of a fault.
#[derive(Clone, Debug, Default, Serialize)]
pub(crate) struct Hit {
    #[serde(flatten)]
    pub route: Route,
    name: String,
    at_ns: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reply: Option<String>,
    pub got: Option<String>,
    pub got_ns: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub late_ns: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub retry: Option<Retry>,
}

#[derive(Clone, Debug, Serialize)]
pub(crate) struct Retry {
    pub to: usize,
    at_ns: u64,
    reply: String,
}

/// A call that waits for its reply.
#[derive(Clone, Debug)]
pub(super) struct OpenCall {
    pub route: Route,
    pub name: String,
    pub at_ns: u64,
    pub operation: u64,
    pub during: Option<String>,
    /// Its path and the beginning of its payload, by which its retry is known.
    pub content: Vec<u8>,
}

#[derive(Debug, Default)]
pub(in crate::testbed::machines) struct Registry {
    pub(super) now_ns: u64,
    /// How many requests adapters have got, and the type of the last one.
    pub(super) operation: u64,
    pub(super) during: Option<String>,
    pub(super) faults: BTreeMap<u32, Armed>,
    pub records: bool,
    seen: BTreeMap<(Route, Option<String>, String), u32>,
    pub(super) notices: Vec<CallNotice>,
}

#[derive(Debug, Default)]
pub(super) struct Armed {
    fault: Call,
    links: Vec<(usize, usize)>,
    ports: Vec<u16>,
    counted: u32,
    /// Whether a call with its name could not get a status.
    lacked_http: bool,
    /// Its call, while a connection has it or once it has struck.
    pub hit: Option<Hit>,
    pub call: Option<OpenCall>,
    pub is_held: bool,
    pub is_released: bool,
    /// Whether its connection still has to do something.
    pub is_pending: bool,
    pub lifted_ns: Option<u64>,
}

impl Registry {
    pub fn obey(&mut self, id: u32, order: CallOrder) {
        match (order, self.faults.get_mut(&id)) {
            (CallOrder::Arm { fault, links, ports }, _) => {
                _ = self.faults.insert(id, Armed { fault: *fault, links, ports, ..Armed::default() })
            }
            (CallOrder::Release, Some(armed)) => armed.is_released = true,
            (CallOrder::Lift, Some(armed)) => _ = armed.lifted_ns.get_or_insert(self.now_ns),
            (_, None) => {}
        }
    }

    /// An adapter gets a request of this type.
    pub fn begin_operation(&mut self, kind: &str) {
        (self.operation, self.during) = (self.operation + 1, Some(kind.to_owned()));
    }

    /// What has happened since the last time.
    pub fn take_notices(&mut self) -> Vec<CallNotice> {
        let Self { faults, notices, seen, now_ns, .. } = self;
        notices.extend(std::mem::take(seen).into_iter().map(|((route, during, name), times)| CallNotice::Seen {
            route,
            during,
            name,
            times,
        }));
        faults.retain(|&id, armed| {
            let is_over = armed.lifted_ns.is_some_and(|lifted_ns| !armed.is_pending || *now_ns > lifted_ns + LATE_NS);
            let why = match armed.hit {
                Some(_) => "the call was still under way",
                None if armed.lacked_http => {
                    "only a call in plain HTTP/1.1 can get a status; HTTP/2 has no statuses yet"
                }
                None => "no such call came",
            };
            notices.extend(is_over.then(|| CallNotice::Ended {
                id,
                hit: armed.hit.take().filter(|hit| hit.got.is_some()).map(Box::new).ok_or(why),
            }));
            !is_over
        });
        std::mem::take(notices)
    }

    /// Counts a call. Returns the fault that hits it, if its connection is free for one.
    pub(super) fn begin(&mut self, route: Route, head: &Head, is_free: bool) -> Option<(u32, Call)> {
        let mut chosen = None;
        for (id, armed) in self.faults.iter_mut().filter(|(_, of)| {
            of.hit.is_none() && of.lifted_ns.is_none() && of.is_for(route, head, self.during.as_ref())
        }) {
            let mut fault = armed.fault.clone();
            if matches!(fault.caller, Response::Status(_)) && head.line.is_none() {
                // A generated fault can't know the protocol.
                (fault.caller, armed.lacked_http) = (Response::Close, true);
                if fault.name.is_some() {
                    continue;
                }
            }
            armed.counted = armed.counted.saturating_add(1);
            if armed.counted >= fault.nth && is_free && chosen.is_none() {
                armed.hit = Some(Hit { route, name: head.name.clone(), at_ns: self.now_ns, ..Hit::default() });
                armed.is_pending = fault.server != Delivery::Now;
                chosen = Some((*id, fault));
            }
        }
        chosen
    }

    /// Takes the server's reply to any call.
    pub(super) fn answered(&mut self, call: &OpenCall, reply: &str) {
        // A last word that gets no reply is no call.
        if self.records && self.seen.len() < SEEN_MAX {
            *self.seen.entry((call.route, call.during.clone(), call.name.clone())).or_default() += 1;
        }
        for (id, Armed { fault, hit, call: first, is_held, .. }) in &mut self.faults {
            let (Some(hit), Some(first)) = (hit, first) else { continue };
            if *is_held
                && fault.hold == Some(Hold::Write)
                && call.at_ns > first.at_ns
                && call.route.port == first.route.port
                && !Call::only_reads(&call.name)
                && call.content != first.content
                && (reply.starts_with('2') || !call.name.contains(" /"))
            {
                self.notices.push(CallNotice::Written(*id));
            }
            // A retry may have a new id or time in it, or be encrypted.
            let is_same = call.content == first.content
                || call.name == first.name && call.operation == first.operation && call.operation > 0;
            if is_same
                && call.route.from == first.route.from
                && hit.got.is_some()
                && call.at_ns >= hit.got_ns
                && call.at_ns > first.at_ns
            {
                hit.retry.get_or_insert_with(|| Retry {
                    to: call.route.to,
                    at_ns: call.at_ns,
                    reply: reply.to_owned(),
                });
            }
        }
    }
}

impl Armed {
    fn is_for(&self, Route { from, to, port }: Route, head: &Head, during: Option<&String>) -> bool {
        let is_named = |pattern: &String| head.line.as_ref() == Some(pattern) || names::matches(pattern, &head.name);
        self.links.contains(&(from, to))
            && (self.ports.is_empty() || self.ports.contains(&port))
            && self.fault.port.is_none_or(|its| its == port)
            && self.fault.during.as_ref().is_none_or(|its| Some(its) == during)
            && self.fault.name.as_ref().is_none_or(is_named)
    }
}
