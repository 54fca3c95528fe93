//! Matches remote calls to the faults that wait for them, and collects the evidence.
//!
//! The conductor arms and heals faults with [`CallOrder`]s, and reads [`CallNotice`]s. The proxy's connections all
//! share the [`Registry`]. For each call, its connection calls `choose`, then `open`, and at the reply `answered`. The
//! connection itself injects the chosen fault, and updates the public fields of its [`ArmedFault`].

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use temblor_checkers::faults::{CallHit, CallRetry, CallerResult};
use temblor_workloads::draw::items::Access;
use temblor_workloads::faults::{Call, Delivery, Hold, Response};

use super::protocols::{Head, Identity, likeness};

/// The longest wait for a reply once its fault is healed, in ns.
const HEALED_WAIT_NS: u64 = 4_000_000_000;
/// No calls are recorded while this many notices wait to be taken.
const NOTICES_MAX: usize = 40_000;
/// How many bytes of a payload are kept, to distinguish a call from others with its name.
const CONTENT_MAX: usize = 2_048;

/// The indexes of a caller and its server among the nodes, and the server's port.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Route {
    pub from: usize,
    pub to: usize,
    pub port: u16,
}

/// What the conductor wants of the fault with an id.
#[derive(Debug)]
pub(crate) enum CallOrder {
    /// Wait for a call between these pairs of a caller and a server, on one of these ports if any are listed.
    Arm { fault: Box<Call>, links: Vec<(usize, usize)>, ports: Vec<u16> },
    /// End the fault's hold.
    Release,
    /// Heal the fault.
    Heal,
}

/// What the proxy reports.
#[derive(Clone, Debug)]
pub(crate) enum CallNotice {
    /// A call has begun.
    Seen(Box<SeenCall>),
    /// The call with this id has got a reply. The ids of all calls that began meanwhile are at most `latest`.
    Answered {
        id: u64,
        latest: u64,
        /// A hash that is equal for calls that look alike.
        likeness: u64,
        access: Access,
    },
    /// The fault `id` has begun to hold its caller.
    Held { id: u32, caller: usize },
    /// The fault with this id holds its caller until another call has written, and that has now happened.
    Written(u32),
    /// The fault is over; without an effect, `hit` has the reason.
    Ended { id: u32, hit: Result<Box<Hit>, &'static str> },
}

/// A call that has begun, in a run that records them.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct SeenCall {
    /// The call's position among all calls.
    pub id: u64,
    /// The id of the call before this one on its connection.
    pub previous: Option<u64>,
    pub route: Route,
    /// The type of the latest request to an adapter.
    pub during: Option<String>,
    pub identity: Identity,
    /// Whether the call is no HTTP request, but a turn: the bytes that the caller sends until the server replies.
    pub is_turn: bool,
}

/// The evidence of a fault, with the positions of its nodes. Its `got` is what the caller got, once that is known.
type Hit = CallHit<usize>;

/// A call that waits for its reply.
#[derive(Clone, Debug)]
pub(super) struct OpenCall {
    /// The call's id, if it is recorded.
    id: Option<u64>,
    route: Route,
    identity: Identity,
    at_ns: u64,
    /// The number of the operation during which the call began; 0 before the first one.
    operation: u64,
    /// The HTTP method and path; `None` for a turn.
    line: Option<String>,
    /// The beginning of the payload.
    content: Vec<u8>,
    /// A hash by which the protocol recognizes a retry, in place of the two fields above.
    fingerprint: Option<u64>,
    /// Whether the end of its request has yet to come.
    pub is_partial: bool,
}

/// The armed faults, and the notices for the conductor. All connections of the proxy share it.
#[derive(Debug, Default)]
pub(in crate::testbed::machines) struct Registry {
    pub(super) now_ns: u64,
    /// The number of the workload's current operation, which may cause several calls. An operation begins whenever an
    /// adapter gets a request.
    pub(super) operation: u64,
    /// The type of the current operation, such as `write`.
    during: Option<String>,
    pub(super) faults: BTreeMap<u32, ArmedFault>,
    /// Whether every call is reported, so that a search can later aim faults at them.
    pub records: bool,
    /// The number of calls that have been reported.
    reported_calls: u64,
    pub(super) notices: Vec<CallNotice>,
}

/// A fault, from its arming until its end has been reported.
#[derive(Debug, Default)]
pub(super) struct ArmedFault {
    fault: Call,
    /// The pairs of a caller and a server whose calls may be hit.
    links: Vec<(usize, usize)>,
    /// The servers' ports on which calls may be hit; empty for all.
    ports: Vec<u16>,
    /// The number of matching calls so far.
    matching_calls: u32,
    /// Whether a matching call could not get the fault's HTTP status, because it was not HTTP/1.1.
    could_not_send_status: bool,
    /// The evidence, from the moment when a call is chosen. It is cleared if that call ends without an effect.
    pub hit: Option<Hit>,
    /// The chosen call, which its connection stores here so that its retry can be recognized.
    pub call: Option<OpenCall>,
    /// Whether a retry of that call, or a call with the same content, has been answered since.
    pub is_retry_answered: bool,
    /// Whether the caller is being held.
    pub is_held: bool,
    /// Whether the conductor has ended the hold.
    pub is_released: bool,
    /// Whether the call's connection still has to do something for the fault.
    pub has_pending_work: bool,
    /// When the conductor healed the fault, in ns.
    pub healed_ns: Option<u64>,
}

impl Registry {
    /// Executes an order for the fault `id`.
    pub(crate) fn execute(&mut self, id: u32, order: CallOrder) {
        match (order, self.faults.get_mut(&id)) {
            (CallOrder::Arm { fault, links, ports }, _) => {
                self.faults.insert(id, ArmedFault { fault: *fault, links, ports, ..ArmedFault::default() });
            }
            (CallOrder::Release, Some(armed)) => armed.is_released = true,
            (CallOrder::Heal, Some(armed)) => _ = armed.healed_ns.get_or_insert(self.now_ns),
            (_, None) => {}
        }
    }

    /// Records that an adapter gets a request of this type.
    pub(crate) fn begin_operation(&mut self, kind: &str) {
        self.operation += 1;
        self.during = Some(kind.to_owned());
    }

    /// Removes the healed faults that have finished or run out of time, and returns the notices since the last call.
    pub(crate) fn take_notices(&mut self) -> Vec<CallNotice> {
        let Self { faults, notices, now_ns, .. } = self;
        faults.retain(|&id, armed| {
            let is_over = armed
                .healed_ns
                .is_some_and(|healed_ns| !armed.has_pending_work || *now_ns > healed_ns + HEALED_WAIT_NS);
            if is_over {
                notices.push(CallNotice::Ended { id, hit: armed.take_evidence() });
            }
            !is_over
        });
        std::mem::take(notices)
    }

    /// Counts a call for each waiting fault that it matches. Returns the first fault that is due, provided that no
    /// other fault is acting on the connection (`is_connection_free`).
    pub(super) fn choose(&mut self, route: Route, head: &Head, is_connection_free: bool) -> Option<(u32, Call)> {
        let mut chosen = None;
        for (id, armed) in self.faults.iter_mut().filter(|(_, armed)| armed.hit.is_none() && armed.healed_ns.is_none())
        {
            let Some(name) = armed.matching_name(route, head, self.during.as_ref()) else { continue };

            let mut fault = armed.fault.clone();
            if matches!(fault.caller, Response::Status(_)) && !head.is_http1() {
                // Only HTTP/1.1 can get a status. A fault that names its call skips this one. A generated fault has no
                // name and can't know the protocol, so it closes the connection instead.
                fault.caller = Response::Close;
                armed.could_not_send_status = true;
                if fault.name.is_some() {
                    continue;
                }
            }

            armed.matching_calls = armed.matching_calls.saturating_add(1);
            // If the nth call could not be hit, a later one takes its place, unless the fault is `exact` (it has a
            // call's full name instead of a pattern).
            let is_due = armed.matching_calls == fault.nth || armed.matching_calls > fault.nth && !fault.exact;
            if is_due && is_connection_free && chosen.is_none() {
                let hit = Hit {
                    from: route.from,
                    to: route.to,
                    port: route.port,
                    name: name.to_owned(),
                    full_name: head.identity.full_name.clone().filter(|full| full != name),
                    at_ns: self.now_ns,
                    ..Hit::default()
                };

                armed.hit = Some(hit);
                // The connection has yet to delay or drop a call that the server must not get now.
                armed.has_pending_work = fault.server != Delivery::Now;
                chosen = Some((*id, fault));
            }
        }
        chosen
    }

    /// Registers a call that begins. If it is recorded, it becomes the `previous` one of its connection.
    pub(super) fn open(&mut self, route: Route, head: Head, previous: &mut Option<u64>) -> OpenCall {
        let Head { identity, line, fingerprint, .. } = head;
        let mut id = None;
        // A turn has no full name if it only carries HTTP/2 streams, which are the real calls.
        if self.records && identity.full_name.is_some() && self.notices.len() < NOTICES_MAX {
            self.reported_calls += 1;
            id = Some(self.reported_calls);
            self.notices.push(CallNotice::Seen(Box::new(SeenCall {
                id: self.reported_calls,
                previous: previous.replace(self.reported_calls),
                route,
                during: self.during.clone(),
                identity: identity.clone(),
                is_turn: line.is_none(),
            })));
        }

        OpenCall {
            id,
            route,
            identity,
            at_ns: self.now_ns,
            operation: self.operation,
            line,
            content: Vec::new(),
            fingerprint,
            is_partial: true,
        }
    }

    /// Handles the server's reply to any call, which may be the write or the retry that a fault waits for. `hit_by` is
    /// the fault on the call's own connection, for which the call is no retry.
    pub(super) fn answered(&mut self, call: &OpenCall, status: &str, hit_by: Option<u32>) {
        let access = call.identity.access;
        if let Some(id) = call.id {
            let likeness = likeness(&call.content);
            self.notices.push(CallNotice::Answered { id, latest: self.reported_calls, likeness, access });
        }

        // Any reply to a turn counts as success. HTTP needs a 2xx status, and gRPC needs OK.
        let is_accepted = call.line.is_none() || status.starts_with('2') || status == "OK";
        let has_written = is_accepted && access != Access::Reads && call.identity.full_name.is_some();
        for (id, armed) in &mut self.faults {
            let (Some(_), Some(hit_call)) = (&armed.hit, &armed.call) else { continue };
            if call.at_ns <= hit_call.at_ns {
                continue;
            }

            // `Hold::Write` holds the caller until a different write to the same port has succeeded.
            let is_competing_write =
                has_written && call.route.port == hit_call.route.port && !call.has_content_of(hit_call);
            if armed.is_held && armed.fault.hold == Some(Hold::Write) && is_competing_write {
                self.notices.push(CallNotice::Written(*id));
            }
            if hit_by != Some(*id) {
                armed.detect_retry(call, status);
            }
        }
    }
}

impl OpenCall {
    /// Appends to the payload, up to [`CONTENT_MAX`] bytes.
    pub(super) fn add(&mut self, payload: &[u8]) {
        self.content.extend(payload.iter().take(CONTENT_MAX - self.content.len()));
    }

    /// Records that a later part of the turn may change the server's data.
    pub(crate) fn record_write(&mut self) {
        self.identity.access = Access::Writes;
    }

    /// Whether two calls have the same request, as far as that is known.
    fn has_content_of(&self, other: &Self) -> bool {
        if self.fingerprint.is_some() {
            return self.fingerprint == other.fingerprint;
        }
        if self.line.is_none() {
            return self.content == other.content;
        }

        // A server of HTTP may reply before it has all of a request.
        (&self.line, self.identity.name()) == (&other.line, other.identity.name())
            && (self.content == other.content || self.is_prefix_of(other) || other.is_prefix_of(self))
    }

    fn is_prefix_of(&self, whole: &Self) -> bool {
        self.is_partial && whole.content.starts_with(&self.content)
    }
}

impl ArmedFault {
    /// Takes the fault's evidence, or the reason why it had no effect.
    fn take_evidence(&mut self) -> Result<Box<Hit>, &'static str> {
        match self.hit.take() {
            Some(hit) if hit.got.is_some() => Ok(Box::new(hit)),
            Some(_) => Err("the call was still under way"),
            None if self.could_not_send_status => {
                Err("only a call in plain HTTP/1.1 can get a status; HTTP/2 has no statuses yet")
            }
            None => Err("no such call came"),
        }
    }

    /// Records an answered call as the retry of the one that was hit, if it is that.
    fn detect_retry(&mut self, call: &OpenCall, status: &str) {
        let (Some(hit), Some(hit_call)) = (&mut self.hit, &self.call) else { return };
        // A retry comes from the same caller, after it has got the fault's result.
        if call.route.from != hit_call.route.from || hit.got_ns.is_none_or(|got_ns| call.at_ns < got_ns) {
            return;
        }

        // The same name within one operation is enough, since a retry may have a new id or time in it, or be encrypted.
        let is_same_operation = call.identity.name() == hit_call.identity.name()
            && call.operation == hit_call.operation
            && call.operation > 0;
        if is_same_operation || call.has_content_of(hit_call) {
            hit.retry.get_or_insert_with(|| CallRetry::new(call.route.to, call.at_ns, Some(status.to_owned())));
        }
        self.is_retry_answered |=
            hit.retry.is_some() || (&call.line, &call.content) == (&hit_call.line, &hit_call.content);
    }

    /// Records that the caller has been waiting since this time. That stands as the evidence if it gives up first.
    pub(crate) fn record_no_reply_since(&mut self, since_ns: u64) {
        self.has_pending_work = true;
        if let Some(hit) = self.hit.as_mut().filter(|hit| hit.got.is_none()) {
            hit.set_result(CallerResult::NoReply, since_ns);
        }
    }

    /// Whether the fault was healed so long ago that it must act now to do so at all.
    pub(crate) fn is_about_to_expire(&self, now_ns: u64) -> bool {
        self.healed_ns.is_some_and(|healed_ns| now_ns > healed_ns + HEALED_WAIT_NS / 2)
    }

    /// The name under which a call matches the fault, if it does. `during` is the type of the current operation.
    fn matching_name<'h>(
        &self,
        Route { from, to, port }: Route,
        head: &'h Head,
        during: Option<&String>,
    ) -> Option<&'h str> {
        let fault = &self.fault;
        // The port must suit both the conductor's order and the plan's fault.
        let is_in_scope = self.links.contains(&(from, to))
            && (self.ports.is_empty() || self.ports.contains(&port))
            && fault.port.is_none_or(|wanted| wanted == port)
            && fault.during.as_ref().is_none_or(|wanted| Some(wanted) == during);
        if !is_in_scope {
            return None;
        }

        // A call may have two identities: by its whole request, and by its first bytes alone. Either may match.
        head.identity.alternatives().find_map(|identity| {
            // A shape is a hash of the payload's structure, as a search has recorded it.
            if fault.payload.as_ref().is_some_and(|shape| *shape != identity.payload()) {
                return None;
            }
            // A fault may give the actual HTTP method and path instead of a pattern for the name.
            if !fault.exact
                && fault.name == head.line
                && let Some(name) = &identity.short_name
            {
                return Some(name.as_str());
            }
            // Match the fault's name or pattern. Without one, any call that has a short name matches.
            identity.name_for(fault.name.as_deref(), fault.exact)
        })
    }
}
