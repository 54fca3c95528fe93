//! Records the remote calls (such as HTTP requests) between nodes, so that a search can aim a fault at each.
//!
//! A fault names its target as "the nth call of this kind". A kind ([`RemoteCall`]) consists of the roles of caller and
//! server, the port, a name or a pattern for names, and optionally a hash of the payload without its values. This file
//! groups the calls into one step for each kind, and numbers their occurrences exactly as a fault would count them.
//!
//! During a run, the conductor stores each call with `record_call`, and its reply with `answer`. The search then calls
//! `steps`. Each occurrence has three numbers, from 1: `nth` among the calls with its name and payload hash, `position`
//! among those with its name, and `loose_position` among those with its loose name (see [`Numbering`]).

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeBounds;

use serde::{Deserialize, Serialize};
use temblor_workloads::chance::{mix, of_bytes};
use temblor_workloads::draw::items::{Access, Occurrence, RemoteCall, Step};

use super::behaviours::Coverage;
use crate::host::pattern::folded;
use crate::run::commands::Places;
use crate::run::outputs::Outputs;
use crate::run::schedule::position;
use crate::run::state::Run;
use crate::testbed::machines::calls::SeenCall;

/// The most calls of a recording.
pub(crate) const CALLS_MAX: usize = 20_000;

/// The recorded calls by their ids, which are in the order of their beginnings.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct RemoteCalls(BTreeMap<u64, RecordedCall>);

/// What the conductor knows about a call.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(in crate::run) struct CallContext {
    /// How many scenes had begun.
    pub scene: usize,
    /// The roles of the caller and of the server.
    pub roles: (String, String),
    /// The names of the tests that are running.
    pub tests: Vec<String>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct RecordedCall {
    /// The call as the proxy has seen it: its route, name and payload.
    seen: SeenCall,
    /// The state of the run when the call began.
    circumstances: CallContext,
    /// Once the call has a reply: a hash of what it looked like, and the id of the latest call by then.
    answer: Option<(u64, u64)>,
}

impl RemoteCalls {
    /// Records a call if there is room. Returns whether it took the last place.
    pub(in crate::run) fn add(&mut self, seen: SeenCall, circumstances: CallContext) -> bool {
        if self.0.len() == CALLS_MAX {
            return false;
        }
        self.0.insert(seen.id, RecordedCall { seen, circumstances, answer: None });
        self.0.len() == CALLS_MAX
    }

    /// Records the reply to a call. `likeness` is a hash of what the call looked like, `latest` the id of the newest
    /// call so far, and `access` what the call may have done to the server's data.
    pub(in crate::run) fn answer(&mut self, id: u64, likeness: u64, latest: u64, access: Access) {
        if let Some(call) = self.0.get_mut(&id) {
            call.answer = Some((likeness, latest));
            call.seen.identity.access = access;
        }
    }

    /// The kinds of call in these scenes. Their occurrences are counted as by a fault that begins with the first of
    /// them.
    pub(crate) fn steps(&self, scenes: &impl RangeBounds<usize>) -> Vec<Step> {
        let calls = Vec::from_iter(self.0.values().filter(|call| scenes.contains(&call.circumstances.scene)));
        let patterns = patterns(&calls);
        let mut numbering = Numbering::new(&patterns);
        // The ports of servers that may have several clients at once. Elsewhere, a fault that holds a call until
        // another client writes is unlikely to work, so the search ranks it lower.
        let shared_ports = BTreeSet::from_iter(
            calls.iter().filter(|call| self.may_have_concurrent_client(call)).map(|call| call.seen.route.port),
        );

        // Each kind has the id of its first call, which orders the steps.
        let mut kinds: BTreeMap<RemoteCall, (u64, Vec<Occurrence>)> = BTreeMap::new();
        for call in calls {
            let (mut kind, mut occurrence) = numbering.add(call);

            // A turn (what a client sends until the server speaks) is a call only if it gets a reply.
            if call.seen.is_turn && call.answer.is_none() {
                continue;
            }

            kind.is_to_s3 = call.seen.identity.is_to_s3;
            occurrence.access = call.seen.identity.access;
            occurrence.context = self.context_hash(call);
            occurrence.is_alone = !shared_ports.contains(&kind.port);
            let (_, occurrences) = kinds.entry(kind).or_insert((call.seen.id, Vec::new()));
            occurrences.push(occurrence);
        }

        let in_order = kinds.into_iter().map(|(kind, (first, occurrences))| (first, kind.step(occurrences)));
        BTreeMap::from_iter(in_order).into_values().collect()
    }

    /// A hash that is equal for calls that probably run the same code. It covers what the call looked like, the
    /// previous call on its connection, and the running tests.
    fn context_hash(&self, call: &RecordedCall) -> u32 {
        let before = call.seen.previous.and_then(|id| self.0.get(&id)).map(|before| &before.seen.identity);
        // `by_first_bytes` is left out, because it depends on how the bytes happened to be split.
        let before = before.map(|call| (&call.full_name, &call.short_name, call.shape, call.access, call.is_to_s3));
        let text = format!("{before:?} {:?}", call.circumstances.tests);
        mix(of_bytes(text.as_bytes()), &[call.answer.map_or(0, |(likeness, _)| likeness)]) as u32
    }

    /// Whether another client could write while a call waits for its reply. That is ruled out only if a single test is
    /// running, and no other answered call to the same port began meanwhile.
    fn may_have_concurrent_client(&self, call: &RecordedCall) -> bool {
        let latest = call.answer.map_or(call.seen.id, |(_, latest)| latest);
        let mut meanwhile = self.0.range(call.seen.id..=latest).skip(1);
        call.circumstances.tests.len() != 1
            || meanwhile.any(|(_, other)| other.answer.is_some() && other.seen.route.port == call.seen.route.port)
    }
}

/// Counts calls under every kind by which a fault could match them.
struct Numbering<'a> {
    /// The pattern for each name that has one.
    patterns: &'a BTreeMap<&'a str, String>,
    distinct_patterns: BTreeSet<&'a str>,
    /// The number of calls so far of each kind.
    counts: BTreeMap<RemoteCall, u32>,
    /// The counts by loose name, in which every part of the path is a wildcard: `POST /*/*`.
    loose_counts: BTreeMap<RemoteCall, u32>,
}

impl<'a> Numbering<'a> {
    fn new(patterns: &'a BTreeMap<&'a str, String>) -> Self {
        let distinct_patterns = patterns.values().map(String::as_str).collect();
        Self { patterns, distinct_patterns, counts: BTreeMap::new(), loose_counts: BTreeMap::new() }
    }

    /// Counts a call. Returns its kind and numbers under the pattern for its name, or else under the exact name.
    fn add(&mut self, call: &RecordedCall) -> (RemoteCall, Occurrence) {
        let identity = &call.seen.identity;
        let exact = call.kind(identity.name(), true);
        let loose_position =
            exact.loose_name().map_or(0, |name| count(&mut self.loose_counts, &call.kind(&name, false)));

        let mut chosen = count_occurrence(&mut self.counts, call, exact);
        for pattern in &self.distinct_patterns {
            // `false`, here and for `kind`, means that the name is a pattern and not exact.
            let is_match = identity.name_for(Some(pattern), false).is_some();
            if !is_match {
                continue;
            }
            let counted = count_occurrence(&mut self.counts, call, call.kind(pattern, false));
            if self.patterns.get(identity.name()).is_some_and(|its_pattern| its_pattern == pattern) {
                chosen = counted;
            }
        }
        self.count_by_first_bytes(call);

        let (kind, mut occurrence) = chosen;
        occurrence.loose_position = loose_position;
        (kind, occurrence)
    }

    /// Also counts a call under the name and shape that its first bytes alone give it, if those differ. Faults in plans
    /// from before version 0.6 identify calls that way.
    fn count_by_first_bytes(&mut self, call: &RecordedCall) {
        let identity = &call.seen.identity;
        let Some(other) = &identity.by_first_bytes else { return };

        let mut kind = call.kind(other.name(), true);
        let is_renamed = other.name() != identity.name();
        if is_renamed {
            count(&mut self.counts, &kind);
        }
        if is_renamed || other.shape != identity.shape {
            kind.payload = Some(other.payload());
            count(&mut self.counts, &kind);
        }
    }
}

impl RecordedCall {
    /// The kind of this call under an `exact` name or a pattern, with any payload.
    fn kind(&self, name: &str, exact: bool) -> RemoteCall {
        RemoteCall {
            roles: self.circumstances.roles.clone(),
            port: self.seen.route.port,
            // Kinds also differ by `during`, the type of the workload's latest request at the time of the call.
            during: self.seen.during.clone(),
            name: name.to_owned(),
            exact,
            ..RemoteCall::default()
        }
    }
}

impl Coverage {
    /// Stores a call, with the current scene, the roles of its ends, and the running tests.
    pub(crate) fn record_call(&mut self, call: SeenCall, tests: Vec<String>, run: &Run<'_>, out: &mut Outputs) {
        let role = |node| run.layout.role(node).name.clone();
        let circumstances =
            CallContext { scene: run.phases.scenes.begun, roles: (role(call.route.from), role(call.route.to)), tests };
        if self.calls.add(call, circumstances) {
            out.notes.push(format!("only the first {CALLS_MAX} remote calls were recorded"));
        }
    }
}

impl Run<'_> {
    /// The links on which calls are intercepted: `all`, or those between the roles that a call fault of the plan names.
    /// Whole roles count, because their nodes can swap names during the run.
    pub(crate) fn links_with_calls(&self, all: bool) -> Places {
        let plan = self.task.plan;
        let layout = &self.layout;
        let mut role_pairs = Vec::new();
        for planned in plan.faults.iter().filter(|planned| planned.fault.remote_call().is_some()) {
            for (from, to) in planned.fault.links() {
                role_pairs.push((layout.role_of(position(plan, from)), layout.role_of(position(plan, to))));
            }
        }

        let count = plan.nodes.len();
        let links = (0..count).flat_map(|from| (0..count).map(move |to| (from, to)));
        links.filter(|(from, to)| all || role_pairs.contains(&(layout.role_of(*from), layout.role_of(*to)))).collect()
    }
}

/// Increments the count of a kind, and returns it.
fn count(counts: &mut BTreeMap<RemoteCall, u32>, kind: &RemoteCall) -> u32 {
    *counts.entry(kind.clone()).and_modify(|count| *count += 1).or_insert(1)
}

/// Counts a call under `kind`, first with any payload and then with its own. Returns the latter kind and both counts.
fn count_occurrence(
    counts: &mut BTreeMap<RemoteCall, u32>,
    call: &RecordedCall,
    mut kind: RemoteCall,
) -> (RemoteCall, Occurrence) {
    let position = count(counts, &kind);
    kind.payload = Some(call.seen.identity.payload());
    let nth = count(counts, &kind);
    (kind, Occurrence { position, nth, ..Occurrence::default() })
}

/// Maps each name whose path has many siblings to a pattern, such as `GET /orders/*`. The part that varies is
/// probably different in each run.
fn patterns<'c>(calls: &[&'c RecordedCall]) -> BTreeMap<&'c str, String> {
    let names = BTreeSet::from_iter(calls.iter().map(|call| call.seen.identity.name()));
    let paths =
        Vec::from_iter(names.iter().map(|name| name.split(' ').find(|word| word.starts_with('/')).unwrap_or("")));

    let mut patterns = BTreeMap::new();
    // `folded` returns the paths in order, with `*` for a word that varies among otherwise equal ones. A result is
    // ignored if a `*` has swallowed a slash.
    for ((name, path), folded) in names.iter().zip(&paths).zip(folded(&paths)) {
        if folded != *path && folded.matches('/').count() == path.matches('/').count() {
            patterns.insert(*name, name.replacen(path, &folded, 1));
        }
    }

    // A recorded name may already contain `*` and equal one of the patterns. Map it to itself.
    let masked = Vec::from_iter(patterns.values().filter_map(|pattern| names.get(pattern.as_str()).copied()));
    patterns.extend(masked.into_iter().map(|name| (name, name.to_owned())));
    patterns
}
