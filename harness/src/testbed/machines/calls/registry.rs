//! The faults that wait for calls, and their evidence. All connections and the harness share them.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use temblor_checkers::faults::{CallHit, CallRetry, CallerResult};
use temblor_workloads::draw::items::Access;
use temblor_workloads::faults::{Call, Delivery, Hold, Response};

use super::protocols::{Head, Identity, likeness};

/// The longest wait for a reply once its fault is lifted, in ns.
const LATE_NS: u64 = 4_000_000_000;
/// No calls are recorded while so many notices wait to be taken.
const NOTICES_MAX: usize = 40_000;
/// So many bytes tell a call from others with its name.
const CONTENT_MAX: usize = 2_048;

/// The positions of a caller and its server, and the server's port.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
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
    Seen(Box<SeenCall>),
    /// The call with this id has got a reply. The ids of all calls that began meanwhile are at most `latest`.
    Answered {
        id: u64,
        latest: u64,
        likeness: u64,
        access: Access,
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

/// A call that has begun, in a run that records them.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct SeenCall {
    /// Its position among all calls, and that of the one before it on its connection.
    pub id: u64,
    pub previous: Option<u64>,
    pub route: Route,
    /// The type of the latest request to an adapter.
    pub during: Option<String>,
    pub identity: Identity,
    pub is_turn: bool,
}

/// The evidence of a fault, with the positions of its nodes.
type Hit = CallHit<usize>;

/// A call that waits for its reply.
#[derive(Clone, Debug)]
pub(super) struct OpenCall {
    /// Its id, if it is recorded.
    id: Option<u64>,
    route: Route,
    identity: Identity,
    at_ns: u64,
    operation: u64,
    /// Its retry is known by these: its path, the beginning of its payload, and what a protocol makes of them.
    line: Option<String>,
    content: Vec<u8>,
    fingerprint: Option<u64>,
    /// Whether the end of its request has yet to come.
    pub is_partial: bool,
}

#[derive(Debug, Default)]
pub(in crate::testbed::machines) struct Registry {
    pub(super) now_ns: u64,
    /// How many requests adapters have got, and the type of the last one.
    pub(super) operation: u64,
    during: Option<String>,
    pub(super) faults: BTreeMap<u32, Armed>,
    pub records: bool,
    recorded: u64,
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
    /// Whether a call like it has been answered since.
    pub is_repeated: bool,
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
        let Self { faults, notices, now_ns, .. } = self;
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
    pub(super) fn choose(&mut self, route: Route, head: &Head, is_free: bool) -> Option<(u32, Call)> {
        let mut chosen = None;
        for (id, armed) in self.faults.iter_mut().filter(|(_, of)| of.hit.is_none() && of.lifted_ns.is_none()) {
            let Some(name) = armed.name_of(route, head, self.during.as_ref()) else { continue };
            let mut fault = armed.fault.clone();
            if matches!(fault.caller, Response::Status(_)) && !head.is_http1() {
                // A generated fault can't know the protocol.
                (fault.caller, armed.lacked_http) = (Response::Close, true);
                if fault.name.is_some() {
                    continue;
                }
            }
            armed.counted = armed.counted.saturating_add(1);
            // An exact fault means one call, and no later one takes its place.
            let is_due = armed.counted == fault.nth || armed.counted > fault.nth && !fault.exact;
            if is_due && is_free && chosen.is_none() {
                let mut hit = Hit::default();
                hit.from = route.from;
                hit.to = route.to;
                hit.port = route.port;
                hit.name = name.to_owned();
                hit.full_name = head.identity.full_name.clone().filter(|full| full != name);
                hit.at_ns = self.now_ns;

                armed.hit = Some(hit);
                armed.is_pending = fault.server != Delivery::Now;
                chosen = Some((*id, fault));
            }
        }
        chosen
    }

    /// Takes a call that begins. If it is recorded, it becomes the `previous` one of its connection.
    pub(super) fn open(&mut self, route: Route, head: Head, previous: &mut Option<u64>) -> OpenCall {
        let Head { identity, line, fingerprint, .. } = head;
        let mut id = None;
        if self.records && identity.full_name.is_some() && self.notices.len() < NOTICES_MAX {
            self.recorded += 1;
            id = Some(self.recorded);
            self.notices.push(CallNotice::Seen(Box::new(SeenCall {
                id: self.recorded,
                previous: previous.replace(self.recorded),
                route,
                during: self.during.clone(),
                identity: identity.clone(),
                is_turn: line.is_none(),
            })));
        }
        let (at_ns, operation) = (self.now_ns, self.operation);
        OpenCall { id, route, identity, at_ns, operation, line, content: Vec::new(), fingerprint, is_partial: true }
    }

    /// Takes the server's reply to any call. It is no retry for a fault that has its connection, which is `hit_by`.
    pub(super) fn answered(&mut self, call: &OpenCall, reply: &str, hit_by: Option<u32>) {
        let access = call.identity.access;
        if let Some(id) = call.id {
            let likeness = likeness(&call.content);
            self.notices.push(CallNotice::Answered { id, latest: self.recorded, likeness, access });
        }
        let is_accepted = call.line.is_none() || reply.starts_with('2') || reply == "OK";
        let has_written = is_accepted && access != Access::Reads && call.identity.full_name.is_some();
        for (id, Armed { fault, hit, call: first, is_held, is_repeated, .. }) in &mut self.faults {
            let (Some(hit), Some(first)) = (hit, first) else { continue };
            if call.at_ns <= first.at_ns {
                continue;
            }
            let is_rival = has_written && call.route.port == first.route.port && !call.has_content_of(first);
            if *is_held && fault.hold == Some(Hold::Write) && is_rival {
                self.notices.push(CallNotice::Written(*id));
            }
            if hit_by == Some(*id)
                || call.route.from != first.route.from
                || hit.got_ns.is_none_or(|got_ns| call.at_ns < got_ns)
            {
                continue;
            }
            // A retry may have a new id or time in it, or be encrypted.
            let is_of_same_request = call.identity.name() == first.identity.name()
                && call.operation == first.operation
                && call.operation > 0;
            if is_of_same_request || call.has_content_of(first) {
                hit.retry.get_or_insert_with(|| CallRetry::new(call.route.to, call.at_ns, Some(reply.to_owned())));
            }
            *is_repeated |= hit.retry.is_some() || (&call.line, &call.content) == (&first.line, &first.content);
        }
    }
}

impl OpenCall {
    pub fn add(&mut self, payload: &[u8]) {
        self.content.extend(payload.iter().take(CONTENT_MAX - self.content.len()));
    }

    pub fn note_write(&mut self) {
        self.identity.access = Access::Writes;
    }

    fn has_content_of(&self, other: &Self) -> bool {
        if self.fingerprint.is_some() {
            return self.fingerprint == other.fingerprint;
        }
        if self.line.is_none() {
            return self.content == other.content;
        }
        // A server of HTTP may reply before it has all of a request.
        let is_part_of = |part: &Self, whole: &Self| part.is_partial && whole.content.starts_with(&part.content);
        (&self.line, self.identity.name()) == (&other.line, other.identity.name())
            && (self.content == other.content || is_part_of(self, other) || is_part_of(other, self))
    }
}

impl Armed {
    /// The caller has been waiting since this time. That stands as the evidence if it gives up first.
    pub fn keep_waiting(&mut self, since_ns: u64) {
        self.is_pending = true;
        if let Some(hit) = self.hit.as_mut().filter(|hit| hit.got.is_none()) {
            hit.set_result(CallerResult::NoReply, since_ns);
        }
    }

    /// Whether it has been lifted, and must strike now to do so at all.
    pub fn is_running_out(&self, now_ns: u64) -> bool {
        self.lifted_ns.is_some_and(|lifted_ns| now_ns > lifted_ns + LATE_NS / 2)
    }

    /// The name under which it counts a call, if it does.
    fn name_of<'h>(&self, Route { from, to, port }: Route, head: &'h Head, during: Option<&String>) -> Option<&'h str> {
        let fault = &self.fault;
        let fits = self.links.contains(&(from, to))
            && (self.ports.is_empty() || self.ports.contains(&port))
            && fault.port.is_none_or(|its| its == port)
            && fault.during.as_ref().is_none_or(|its| Some(its) == during);
        let name = |identity: &'h Identity| {
            let has_shape = fault.payload.as_ref().is_none_or(|its| *its == identity.payload());
            let by_path = identity.short_name.as_deref().filter(|_| !fault.exact && fault.name == head.line);
            by_path.or_else(|| identity.name_for(fault.name.as_deref(), fault.exact)).filter(|_| has_shape)
        };
        head.identity.readings().find_map(name).filter(|_| fits)
    }
}
