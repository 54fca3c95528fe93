//! Keeps the evidence of lost writes in a history.
//!
//! A disruption is any moment at which a system may lose data: a fault begins or ends, a node exits or restarts, the
//! leader changes, or a node stops answering. If clients overwrote a key before any of them read it, the loss would
//! never show. So in a plan with `keeps_evidence`:
//!
//! - After a disruption, a key is not overwritten until it has been read. Meanwhile its requests go to another key, one
//!   of its [`Substitutes`].
//! - The keys with the last acknowledged writes are retired, and never written again. A replica that has lost these
//!   writes still lacks them when it becomes the leader.
//! - A key is read after concurrent writes, because otherwise either of them may count as the last one.
//!
//! The harness calls `route`, `sent` and `ended` for each request, and sends the extra reads from `take_reads`.
//! Requests are numbered in the order in which they are sent.

mod keys;

use std::collections::{BTreeMap, BTreeSet};

use self::keys::{Keys, StoredKey};
use super::clients::EMPTY_CONTEXT;
use super::storage::{Access, Storage, Substitutes};
use super::{Asked, RequestContext, Workload};
use crate::plan::{Ask, Plan};

/// Substitutes lie a power of ten apart, within these limits. So all keys fit into 32 bits.
const STRIDES: [u32; 4] = [1_000, 10_000, 100_000, 1_000_000];
/// How many keys above the plan's are reserved for probes.
const PROBED_KEYS: u64 = 2;
/// How many outages of one node count as disruptions, until the next call of `disrupted`. An overloaded system has
/// outages all the time.
const OUTAGES_MAX: u8 = 2;

/// The state of the stored keys in one run.
#[derive(Debug)]
pub struct Evidence {
    /// How the workload's requests access keys. With `reads_all`, each read is a scan of all keys.
    storage: &'static Storage,
    /// Whether requests may be changed and added. Otherwise they are only observed.
    is_active: bool,
    has_replicas: bool,
    /// The distance between a key and its substitutes; `None` if there are none. With a stride of 1000, generation 2 of
    /// key 7 is sent as 2007.
    stride: Option<u32>,
    keys: Keys,
    /// The requests in flight, by their numbers.
    open: BTreeMap<u64, OpenRequest>,
    /// The number of the latest request that was sent.
    latest_request: u64,
    /// The keys that acknowledged writes have changed since the latest disruption. Each has the `change_count` of its
    /// latest change, which orders them.
    changed_keys: BTreeMap<StoredKey, u64>,
    /// How many acknowledged writes have changed a key so far.
    change_count: u64,
    /// The keys whose concurrent writes have ended in an unknown order.
    ambiguous_keys: Vec<StoredKey>,
    /// The reads that have been sent since the latest disruption, each with its node.
    sent_reads: BTreeSet<(usize, StoredKey)>,
    /// The reads among those that have failed.
    failed_reads: BTreeSet<(usize, StoredKey)>,
    /// The reads to send next, each with its node.
    due_reads: Vec<(usize, StoredKey)>,
    /// The nodes that have acknowledged a write since their last outage.
    serving_nodes: BTreeSet<usize>,
    /// How many outages of each node have counted as disruptions.
    outages: BTreeMap<usize, u8>,
    /// Whether a write has replaced an acknowledged one that nobody had read since a disruption.
    has_overwritten_unread: bool,
}

#[derive(Debug)]
struct OpenRequest {
    node: usize,
    accesses: Vec<(StoredKey, Access)>,
}

/// Where an operation of the plan goes.
#[derive(Clone, Copy, Debug)]
pub struct Route {
    /// The operation to send.
    pub ask: Ask,
    /// The operation's key.
    pub key: u64,
    substitutes: Substitutes,
}

/// How a request ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RequestEnd {
    /// The request succeeded. For a read, that includes "no such key".
    Served,
    /// The system does not know such requests.
    Unsupported,
    /// The request had no effect, because its node can't serve now.
    Unavailable,
    /// The request had no effect for another reason, such as a conflict.
    Refused,
    /// The request may have had an effect.
    Unknown,
}

impl Route {
    /// The route that changes nothing.
    pub fn direct(ask: Ask, key: u64) -> Self {
        Self { ask, key, substitutes: Substitutes::default() }
    }

    /// Puts the substitutes into a request whose keys are in its body.
    pub fn apply(self, mut asked: Asked) -> Asked {
        if let Asked::Body(body) = &mut asked {
            body.substitutes = self.substitutes;
        }
        asked
    }
}

/// The distance between the numeric keys of this plan and their substitutes; `None` if it has no such substitutes.
pub(crate) fn stride(plan: &Plan, workload: &Workload) -> Option<u32> {
    let storage = workload.storage.filter(|storage| storage.substitutes_max > 0 && plan.surroundings.keeps_evidence)?;
    if storage.has_named_keys {
        return STRIDES.last().copied();
    }
    let largest = plan.operations.iter().flat_map(|operation| workload.keys(plan, operation)).max().unwrap_or(0);
    STRIDES.into_iter().find(|stride| u64::from(*stride) > largest.saturating_add(PROBED_KEYS))
}

impl Evidence {
    /// The state at the beginning of a run; `None` if the workload stores no data.
    pub fn new(plan: &Plan, workload: &'static Workload) -> Option<Self> {
        let storage = workload.storage.as_ref()?;
        let stride = stride(plan, workload);
        Some(Self {
            storage,
            is_active: plan.surroundings.keeps_evidence && storage.has_overwrites(),
            has_replicas: plan.nodes.len() > 1,
            stride,
            keys: Keys::new(stride.map_or(0, |_| storage.substitutes_max)),
            open: BTreeMap::new(),
            latest_request: 0,
            changed_keys: BTreeMap::new(),
            change_count: 0,
            ambiguous_keys: Vec::new(),
            sent_reads: BTreeSet::new(),
            failed_reads: BTreeSet::new(),
            due_reads: Vec::new(),
            serving_nodes: BTreeSet::new(),
            outages: BTreeMap::new(),
            has_overwritten_unread: false,
        })
    }

    /// Records a moment at which the system may lose data.
    pub fn disrupted(&mut self) {
        self.outages.clear();
        self.protect_keys();
    }

    /// Records that a node has failed to serve a request. A failover that no node reports shows only in this way.
    pub fn outage(&mut self, node: usize) {
        let outages = self.outages.entry(node).or_default();
        if self.is_active && self.serving_nodes.remove(&node) && *outages < OUTAGES_MAX {
            *outages += 1;
            self.protect_keys();
        }
    }

    /// Decides where the operation with this number and key goes. Reads at its node may become due.
    pub fn route(&mut self, plan: &Plan, node: usize, (ask, number, key): (Ask, u64, u64)) -> Route {
        let mut route = Route::direct(ask, key);
        if !self.is_active {
            return route;
        }

        // Find the keys that the operation may write. The client's value and log offset are dummies: without them,
        // `Asked::of` would turn a `cas` or an offset commit into a read.
        let asked = Asked::of(ask, number, key, &RequestContext { value: Some(0), offset: 1, ..EMPTY_CONTEXT });
        let accesses = self.accesses(plan, asked);
        let Some(stride) = self.stride else {
            route.ask = self.route_without_substitutes(plan, node, (ask, number, key), &accesses);
            return route;
        };

        // An overwrite goes to a generation in which it can't hide a loss, and any other access to the one written
        // last.
        route.substitutes.stride = stride;
        for (((key, _), access), generation) in accesses.into_iter().zip(&mut route.substitutes.generations) {
            *generation = if access.replaces() { self.keys.writable(key) } else { self.keys.current(key) };
            // Read the two generations written last before the disruption, and the oldest one in use if it is unread.
            self.due_reads.extend(self.keys.keys_to_read(key).into_iter().map(|key| (node, key)));
        }
        // A plain request has its only key at position 0. A body gets its substitutes later, in `Route::apply`.
        if ask.is_keyed() && !matches!(asked, Asked::Body(_)) {
            route.key = route.substitutes.key(0, key);
        }
        route
    }

    /// Where there are no substitutes, an overwrite of an unread key becomes a read. Returns the kind of request to
    /// send.
    fn route_without_substitutes(
        &mut self,
        plan: &Plan,
        node: usize,
        (ask, number, key): (Ask, u64, u64),
        accesses: &[(StoredKey, Access)],
    ) -> Ask {
        let Some(read) = self.storage.read_instead else { return ask };
        if ask == read || accesses.iter().any(|(key, access)| access.replaces() && self.keys.is_unread(*key)) {
            return read;
        }

        // Read the unread keys early, so that few overwrites have to be dropped.
        for (key, _) in self.accesses(plan, Asked::of(read, number, key, &EMPTY_CONTEXT)) {
            if self.keys.is_unread(key) {
                self.due_reads.push((node, key));
            }
        }
        ask
    }

    /// Records that the request with this number was sent to this node.
    pub fn sent(&mut self, plan: &Plan, request: u64, node: usize, asked: Asked) {
        let accesses = self.accesses(plan, asked);
        for (key, access) in &accesses {
            if *access == Access::Read {
                self.sent_reads.insert((node, self.key_to_read(*key)));
                continue;
            }

            let (planned_key, generation) = *key;
            let is_last_unread = self.keys.is_unread(*key) && self.keys.current(planned_key) == generation;
            self.keys.begin_write(*key, request);
            let state = self.keys.state(*key);
            state.writes_replace = access.replaces();
            self.has_overwritten_unread |= state.writes_replace && state.is_acknowledged && is_last_unread;
        }

        self.latest_request = request;
        if !accesses.is_empty() {
            self.open.insert(request, OpenRequest { node, accesses });
        }
    }

    /// Records the end of a request. A read at its node may become due.
    pub fn ended(&mut self, request: u64, end: RequestEnd) {
        let Some(OpenRequest { node, accesses }) = self.open.remove(&request) else { return };
        if end == RequestEnd::Served {
            self.record_success(node, &accesses);
        }
        for (key, access) in accesses {
            match access {
                Access::Read => self.end_read(request, node, key, end),
                Access::Append | Access::Overwrite | Access::Delete => self.end_write(key, end),
            }
        }

        // Read the keys whose last write is in doubt, even if this node has read them before.
        if !self.ambiguous_keys.is_empty() && !self.must_postpone_scan() {
            for key in std::mem::take(&mut self.ambiguous_keys) {
                self.sent_reads.remove(&(node, self.key_to_read(key)));
                self.due_reads.push((node, key));
            }
        }
    }

    /// Whether a scan should wait for open writes. A scan is costly, so one serves for all that were open together.
    fn must_postpone_scan(&self) -> bool {
        let mut accesses = self.open.values().flat_map(|request| &request.accesses);
        self.storage.reads_all && accesses.any(|(_, access)| access.replaces())
    }

    /// Removes and returns the reads that are due, each with its node. Those that a node already got are skipped.
    pub fn take_reads(&mut self) -> Vec<(usize, Asked)> {
        let mut reads = Vec::new();
        for (node, key) in std::mem::take(&mut self.due_reads) {
            if self.sent_reads.insert((node, self.key_to_read(key))) {
                reads.push((node, self.read_request(key)));
            }
        }
        reads
    }

    /// The reads of the keys that can be overwritten, and that nobody has read since the latest disruption.
    pub fn missing_reads(&self) -> BTreeSet<Asked> {
        if !self.is_active {
            return BTreeSet::new();
        }
        let unread = self.keys.all().filter(|(key, state)| state.writes_replace && self.keys.is_unread(*key));
        unread.map(|(key, _)| self.read_request(key)).collect()
    }

    /// The numeric substitute keys so far.
    pub fn substitutes(&self) -> impl Iterator<Item = u64> {
        let keys = self.keys.all().map(|(key, _)| key);
        keys.filter(|(_, generation)| *generation > 0 && !self.storage.has_named_keys).map(|key| self.sent_key(key))
    }

    /// The numeric keys, substitutes included, that may have data from after the request with this number.
    pub fn written_since(&self, request: u64) -> impl Iterator<Item = u64> {
        let written = self.keys.all().filter(move |(_, state)| state.last_write > request && state.may_have_data());
        written.map(|(key, _)| self.sent_key(key))
    }

    /// The numeric keys, substitutes included, whose last acknowledged write was a delete.
    pub fn deleted(&self) -> impl Iterator<Item = u64> {
        let deleted = self.keys.all().filter(|(_, state)| state.is_acknowledged && !state.has_value);
        deleted.map(|(key, _)| self.sent_key(key))
    }

    /// Whether the last acknowledged write of each key was read after each disruption, before it was overwritten.
    pub fn is_complete(&self) -> bool {
        !self.has_overwritten_unread
            && self.keys.all().all(|(key, state)| !state.is_acknowledged || !self.keys.is_unread(key))
    }

    /// Handles a disruption: all keys with data become unread, and the last writes are retired.
    fn protect_keys(&mut self) {
        self.keys.last_before_disruption = self.latest_request;
        self.sent_reads.clear();
        self.failed_reads.clear();
        self.retire_last_writes();
    }

    /// Retires the keys of the last put and the last delete since the previous disruption. Some bugs only show when old
    /// data is overwritten, so either key may stay in use if few were changed.
    fn retire_last_writes(&mut self) {
        let mut newest_first = Vec::from_iter(std::mem::take(&mut self.changed_keys));
        newest_first.sort_by_key(|(_, nth)| std::cmp::Reverse(*nth));
        let last_changed = newest_first.first().map(|(key, _)| *key);
        let (puts, deletes): (Vec<StoredKey>, Vec<StoredKey>) =
            newest_first.into_iter().map(|(key, _)| key).partition(|key| self.keys.state(*key).has_value);
        let has_other_put = puts.len() > 1;

        // A single node keeps its only put key in use. With replicas, an overwrite could hide that one lost the put.
        if (self.has_replicas || has_other_put)
            && let Some(put) = puts.first()
        {
            self.keys.retire(*put);
        }

        // The deleted key is retired if a key with a put stays in use or, among replicas, if it had the very last
        // write.
        let retires_delete = if self.has_replicas {
            has_other_put || last_changed == deletes.first().copied()
        } else {
            !puts.is_empty()
        };
        if retires_delete && let Some(delete) = deletes.first() {
            self.keys.retire(*delete);
        }
    }

    fn record_success(&mut self, node: usize, accesses: &[(StoredKey, Access)]) {
        for (key, access) in accesses.iter().filter(|(_, access)| *access != Access::Read) {
            self.serving_nodes.insert(node);
            self.keys.acknowledge(*key);
            // `has_value` says whether the last acknowledged write left a value. Deleting an absent key is no change.
            let had_value = std::mem::replace(&mut self.keys.state(*key).has_value, *access != Access::Delete);
            if had_value || *access != Access::Delete {
                self.change_count += 1;
                self.changed_keys.insert(*key, self.change_count);
            }
        }

        // The node serves again, so its failed reads are worth another try.
        for read in Vec::from_iter(self.failed_reads.iter().copied().filter(|(at, _)| *at == node)) {
            self.failed_reads.remove(&read);
            self.sent_reads.remove(&read);
        }
    }

    fn end_read(&mut self, request: u64, node: usize, key: StoredKey, end: RequestEnd) {
        // An unsupported read counts as done, or the key would stay protected for ever.
        if !matches!(end, RequestEnd::Served | RequestEnd::Unsupported) {
            self.failed_reads.insert((node, self.key_to_read(key)));
            return;
        }
        let last = if self.storage.reads_all { &mut self.keys.last_scan } else { &mut self.keys.state(key).last_read };
        *last = request.max(*last);
    }

    fn end_write(&mut self, key: StoredKey, end: RequestEnd) {
        let state = self.keys.state(key);
        state.open_writes -= 1;
        // `has_data` means that some write, even a delete, may have taken effect.
        state.has_data |= matches!(end, RequestEnd::Served | RequestEnd::Unknown);

        // When the last of several overlapping writes ends, a read has to show which one won. That is needed only if
        // writes are blind (they don't read the old value), and tried only if the node has answered.
        let is_ambiguous = state.open_writes == 0 && std::mem::take(&mut state.has_overlap) && state.is_acknowledged;
        let has_answered = matches!(end, RequestEnd::Served | RequestEnd::Refused);
        let is_wanted = self.is_active && self.storage.has_blind_writes && !self.ambiguous_keys.contains(&key);
        if is_ambiguous && has_answered && is_wanted {
            self.ambiguous_keys.push(key);
        }
    }

    /// The keys of a request as it is sent.
    fn accesses(&self, plan: &Plan, asked: Asked) -> Vec<(StoredKey, Access)> {
        let substitutes = if let Asked::Body(body) = asked { body.substitutes } else { Substitutes::default() };

        let accesses = (self.storage.accesses)(plan, asked).into_iter().enumerate();
        accesses
            .map(|(position, (number, access))| (self.resolve_key(number, position, &substitutes), access))
            .collect()
    }

    /// The key of the plan and the generation for the key `number`, which has this position in its request.
    fn resolve_key(&self, number: u64, position: usize, substitutes: &Substitutes) -> StoredKey {
        match self.stride.map(u64::from) {
            // A named key's `number` is a hash, so it does not encode the generation as a numeric key does.
            Some(stride) if self.storage.has_named_keys => (number % stride, substitutes.generation(position)),
            Some(stride) => (number % stride, (substitutes.key(position, number) / stride) as u8),
            None => (number, 0),
        }
    }

    /// The number under which a key is sent.
    fn sent_key(&self, (key, generation): StoredKey) -> u64 {
        key + u64::from(generation) * self.stride.map_or(0, u64::from)
    }

    /// The key whose read returns this one.
    fn key_to_read(&self, key: StoredKey) -> StoredKey {
        if self.storage.reads_all { (0, 0) } else { key }
    }

    fn read_request(&self, key: StoredKey) -> Asked {
        (self.storage.read)(self.sent_key(self.key_to_read(key)))
    }
}

#[cfg(test)]
mod tests;
