//! Clients and their open requests.
//!
//! A client has at most one open request, so each request gets a free client, or a new one if all are busy. A client
//! whose request ended with an unknown outcome is never used again (Jepsen's rule).

use std::collections::BTreeMap;

use temblor_workloads::workloads::{Asked, request::Effect};

/// An open request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Pending {
    /// The node that the request was sent to.
    pub node: usize,
    /// The operation and its arguments.
    pub asked: Asked,
    /// The request's number in the run.
    pub msg_id: u64,
}

/// All clients of a run.
#[derive(Debug, Default)]
pub(crate) struct Clients {
    /// The number of clients so far. They are numbered from 1.
    client_count: u32,
    /// Free clients, each with the node of its last request.
    free: Vec<(u32, usize)>,
    /// The number of requests so far.
    request_count: u64,
    /// The open request of each client.
    pending: BTreeMap<u32, Pending>,
    /// The clients whose open request is not overdue, each with its node. Only they count towards the plan's limit.
    busy: BTreeMap<u32, usize>,
    /// The number of busy clients at each node.
    busy_at: BTreeMap<usize, usize>,
    /// The number of clients that are backing off.
    backing_off: usize,
    /// In a strict plan, each client numbers its own requests. This has its last request's id on the wire, and that
    /// request's number in the run.
    wire_ids: BTreeMap<u32, (u64, u64)>,
}

impl Clients {
    /// Takes a free client, or a new one. With `only_node`, it must be one that sends requests to that node.
    /// `preferred` is preferred.
    pub(crate) fn take(&mut self, only_node: Option<usize>, preferred: Option<u32>) -> u32 {
        let fits = |(_, node): &(u32, usize)| only_node.is_none_or(|only_node| only_node == *node);
        let is_preferred = |free: &(u32, usize)| fits(free) && Some(free.0) == preferred;
        if let Some(at) = self.free.iter().rposition(is_preferred).or_else(|| self.free.iter().rposition(fits)) {
            return self.free.remove(at).0;
        }
        self.create()
    }

    /// Takes the client of this node that has been free for longest, or a new one until the node has its share.
    pub(crate) fn take_in_turn(&mut self, node: usize, share: usize) -> u32 {
        let fits = |free: &(u32, usize)| free.1 == node;
        let node_clients = self.free.iter().filter(|free| fits(free)).count() + self.open_count_at(node);
        match self.free.iter().position(fits) {
            Some(at) if node_clients >= share => self.free.remove(at).0,
            _ => self.create(),
        }
    }

    /// Creates a client that has never been used.
    pub(in crate::run) fn create(&mut self) -> u32 {
        self.client_count += 1;
        self.client_count
    }

    /// Returns the id on the wire for the request with the number `msg_id`. Each client counts these from 1.
    pub(crate) fn next_wire_id(&mut self, client: u32, msg_id: u64) -> u64 {
        let last = self.wire_ids.entry(client).or_default();
        *last = (last.0 + 1, msg_id);
        last.0
    }

    /// Translates a reply's `in_reply_to` into the request's number in the run; `None` if the client has sent another
    /// request since.
    pub(crate) fn run_id_of_reply(&self, client: u32, in_reply_to: u64) -> Option<u64> {
        match self.wire_ids.get(&client) {
            Some((on_wire, msg_id)) => (*on_wire == in_reply_to).then_some(*msg_id),
            None => Some(in_reply_to),
        }
    }

    /// Records the request of a taken client to `node`.
    pub(crate) fn open_request(&mut self, client: u32, node: usize, asked: Asked) -> Pending {
        // The number 1 belongs to `init`.
        self.request_count += 1;
        let pending = Pending { node, asked, msg_id: self.request_count + 1 };
        self.pending.insert(client, pending);
        self.exempt_from_limit(client);
        self.busy.insert(client, node);
        *self.busy_at.entry(node).or_default() += 1;
        pending
    }

    /// The number of the latest request of all clients.
    pub(crate) fn latest_msg_id(&self) -> u64 {
        self.request_count + 1
    }

    /// The request of `client` with this number, if it is still open.
    pub(crate) fn open(&self, client: u32, msg_id: u64) -> Option<Pending> {
        self.open_of(client).filter(|pending| pending.msg_id == msg_id)
    }

    /// The open request of `client`, if any.
    pub(crate) fn open_of(&self, client: u32) -> Option<Pending> {
        self.pending.get(&client).copied()
    }

    /// Ends the client's request with a known result, which makes the client free again.
    pub(crate) fn release(&mut self, client: u32) {
        if let Some(pending) = self.close(client) {
            self.free.push((client, pending.node));
        }
    }

    /// Counts a client that backs off for a moment, because its node is down.
    pub(crate) fn begin_backoff(&mut self) {
        self.backing_off += 1;
    }

    /// Ends the back-off of one client.
    pub(crate) fn end_backoff(&mut self) {
        self.backing_off = self.backing_off.saturating_sub(1);
    }

    /// Ends the client's request with a known result, but keeps the client for its next request.
    pub(crate) fn keep_for_next(&mut self, client: u32) {
        self.close(client);
    }

    /// Ends the client's request with an unknown outcome; the client is never used again.
    pub(crate) fn abandon(&mut self, client: u32) {
        self.close(client);
    }

    fn close(&mut self, client: u32) -> Option<Pending> {
        self.exempt_from_limit(client);
        self.pending.remove(&client)
    }

    /// Lets another client step in if this request is still open. It stays open.
    pub(crate) fn mark_overdue(&mut self, client: u32, msg_id: u64) {
        if self.open(client, msg_id).is_some() {
            self.exempt_from_limit(client);
        }
    }

    /// Exempts the client's open request from the plan's limit on clients.
    pub(crate) fn exempt_from_limit(&mut self, client: u32) {
        if let Some(node) = self.busy.remove(&client) {
            *self.busy_at.entry(node).or_default() -= 1;
        }
    }

    /// The number of open requests to this node that are not overdue.
    pub(crate) fn busy_at(&self, node: usize) -> usize {
        self.busy_at.get(&node).copied().unwrap_or(0)
    }

    /// Whether this limit on clients allows one more request.
    pub(crate) fn has_room(&self, clients_max: Option<u32>) -> bool {
        clients_max.is_none_or(|limit| self.busy.len() + self.backing_off < limit as usize)
    }

    /// The number of open requests to this node.
    pub(crate) fn open_count_at(&self, node: usize) -> usize {
        self.pending.values().filter(|pending| pending.node == node).count()
    }

    /// Whether a node's content is being read.
    pub(crate) fn has_open_read(&self) -> bool {
        self.pending.values().any(|pending| pending.asked.is_read())
    }

    /// The open requests, except for those of watchers, which always have one.
    pub(crate) fn open_except_watchers(&self) -> impl Iterator<Item = &Pending> {
        self.pending.values().filter(|pending| pending.asked.request_type().effect != Effect::Stream)
    }

    /// Whether a node has an open request that is newer than the one with this number.
    pub(crate) fn has_open_request_since(&self, node: usize, since: u64) -> bool {
        self.open_except_watchers().any(|pending| pending.node == node && pending.msg_id > since)
    }

    /// All open requests, to one node or to all.
    pub(crate) fn unanswered(&self, node: Option<usize>) -> Vec<(u32, Pending)> {
        let of_node = |pending: &Pending| node.is_none_or(|node| pending.node == node);
        self.pending.iter().filter(|(_, pending)| of_node(pending)).map(|(c, p)| (*c, *p)).collect()
    }
}

#[cfg(test)]
mod tests {
    use temblor_workloads::workloads::Asked::Broadcast;

    use super::Clients;

    #[test]
    fn a_client_has_one_request_outstanding_and_is_used_again_after_it() {
        let mut clients = Clients::default();
        let (first, second) = (clients.take(None, None), clients.take(None, None));
        assert_ne!(first, second);
        clients.open_request(first, 0, Broadcast(10));
        clients.release(first);
        assert_eq!(clients.take(None, None), first);
    }

    #[test]
    fn a_client_that_keeps_to_its_node_is_not_used_for_another() {
        let mut clients = Clients::default();
        let first = clients.take(Some(0), None);
        clients.open_request(first, 0, Broadcast(10));
        clients.release(first);
        let second = clients.take(Some(1), None);
        assert_ne!(second, first);
        assert_eq!(clients.take(Some(0), None), first);
    }

    #[test]
    fn a_client_without_a_known_result_is_never_used_again() {
        let mut clients = Clients::default();
        let first = clients.take(None, None);
        clients.open_request(first, 0, Broadcast(10));
        clients.abandon(first);
        assert_ne!(clients.take(None, None), first);
    }

    #[test]
    fn a_late_reply_matches_nothing() {
        let mut clients = Clients::default();
        let client = clients.take(None, None);
        let old = clients.open_request(client, 0, Broadcast(10));
        clients.release(client);
        assert_eq!(clients.take(None, None), client);
        clients.open_request(client, 0, Broadcast(11));
        assert_eq!(clients.open(client, old.msg_id), None);
    }
}
