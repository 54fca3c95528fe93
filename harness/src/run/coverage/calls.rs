//! The remote calls of a run that records them, and the steps that a search makes of them.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeBounds;

use serde::{Deserialize, Serialize};
use temblor_workloads::chance::{mix, of_bytes};
use temblor_workloads::draw::items::{Access, Occurrence, RemoteCall, Step};

use crate::host::pattern::folded;
use crate::run::conductor::Conductor;
use crate::run::order::Places;
use crate::run::schedule::position;
use crate::testbed::machines::calls::SeenCall;

/// The most calls of a recording.
pub(crate) const CALLS_MAX: usize = 20_000;

/// By their ids, which are in the order of their beginnings.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct RemoteCalls(BTreeMap<u64, Recorded>);

/// What the conductor knows about a call.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(in crate::run) struct Circumstances {
    pub scene: usize,
    pub roles: (String, String),
    /// The names of the tests that are running.
    pub tests: Vec<String>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Recorded {
    seen: SeenCall,
    circumstances: Circumstances,
    /// Once it has a reply: what it looked like, and the id of the latest call by then.
    answer: Option<(u64, u64)>,
}

impl Conductor<'_> {
    /// All links, or those that a fault of the plan may mean: within a role, names can change places.
    pub(crate) fn links_with_calls(&self, all: bool) -> Places {
        let (plan, count) = (self.task.plan, self.nodes.len());
        let role = |name: &String| self.layout.role_of(position(plan, name));
        let links = plan.faults.iter().filter(|of| of.fault.remote_call().is_some()).flat_map(|of| of.fault.links());
        let roles = Vec::from_iter(links.map(|(from, to)| (role(from), role(to))));
        let pairs = (0..count).flat_map(|from| (0..count).map(move |to| (from, to)));
        pairs
            .filter(|(from, to)| all || roles.contains(&(self.layout.role_of(*from), self.layout.role_of(*to))))
            .collect()
    }

    pub(in crate::run) fn record_call(&mut self, call: SeenCall) {
        let role = |node| self.layout.roles[self.layout.role_of(node)].name.clone();
        let circumstances = Circumstances {
            scene: self.phases.scenes_begun(),
            roles: (role(call.route.from), role(call.route.to)),
            tests: self.own_tests.running_names(),
        };
        if self.sightings.calls.add(call, circumstances) {
            self.report.notes.push(format!("only the first {CALLS_MAX} remote calls were recorded"));
        }
    }
}

impl RemoteCalls {
    /// Returns whether this was the last call that it has room for.
    pub(in crate::run) fn add(&mut self, seen: SeenCall, circumstances: Circumstances) -> bool {
        if self.0.len() == CALLS_MAX {
            return false;
        }
        self.0.insert(seen.id, Recorded { seen, circumstances, answer: None });
        self.0.len() == CALLS_MAX
    }

    pub(in crate::run) fn answer(&mut self, id: u64, likeness: u64, latest: u64, access: Access) {
        if let Some(call) = self.0.get_mut(&id) {
            (call.answer, call.seen.identity.access) = (Some((likeness, latest)), access);
        }
    }

    /// The kinds of call in these scenes. Their occurrences are counted as by a fault that begins with the first of them.
    pub fn steps(&self, scenes: &impl RangeBounds<usize>) -> Vec<Step> {
        let calls = Vec::from_iter(self.0.values().filter(|call| scenes.contains(&call.circumstances.scene)));
        let patterns = patterns(&calls);
        let distinct = BTreeSet::from_iter(patterns.values().map(String::as_str));
        let shared =
            BTreeSet::from_iter(calls.iter().filter(|call| self.has_rival(call)).map(|call| call.seen.route.port));
        let (mut counts, mut loose_counts) = (BTreeMap::new(), BTreeMap::new());
        let mut kinds: BTreeMap<RemoteCall, (u64, Vec<Occurrence>)> = BTreeMap::new();
        for call in calls {
            let identity = &call.seen.identity;
            let matching = distinct.iter().filter(|pattern| identity.name_for(Some(pattern), false).is_some());
            let loose = call.kind(identity.name(), true).loose_name();
            let loose_position = loose.map_or(0, |name| count(&mut loose_counts, &call.kind(&name, false)));
            let mut own = None;
            for (name, exact) in [(identity.name(), true)].into_iter().chain(matching.map(|pattern| (*pattern, false)))
            {
                let mut occurrence = Occurrence::default();
                let mut kind = call.kind(name, exact);
                (occurrence.position, occurrence.loose_position) = (count(&mut counts, &kind), loose_position);
                kind.payload = Some(identity.payload());
                occurrence.nth = count(&mut counts, &kind);
                if exact || patterns.get(identity.name()).is_some_and(|pattern| pattern == name) {
                    own = Some((kind, occurrence));
                }
            }
            // A fault for the calls with that name would count this one too.
            if let Some(other) = &identity.by_first_bytes {
                let mut kind = call.kind(other.name(), true);
                let is_renamed = other.name() != identity.name();
                if is_renamed {
                    count(&mut counts, &kind);
                }
                if is_renamed || other.shape != identity.shape {
                    kind.payload = Some(other.payload());
                    count(&mut counts, &kind);
                }
            }
            // A last word that gets no reply is no call.
            if let Some((mut kind, mut occurrence)) = own.filter(|_| call.answer.is_some() || !call.seen.is_turn) {
                (kind.is_to_s3, occurrence.access) = (identity.is_to_s3, identity.access);
                (occurrence.context, occurrence.is_alone) = (self.context(call), !shared.contains(&kind.port));
                kinds.entry(kind).or_insert((call.seen.id, Vec::new())).1.push(occurrence);
            }
        }
        let in_order = kinds.into_iter().map(|(kind, (first, occurrences))| (first, kind.step(occurrences)));
        BTreeMap::from_iter(in_order).into_values().collect()
    }

    /// A hash of what a call looked like, what came before it on its connection, and its test.
    fn context(&self, call: &Recorded) -> u32 {
        let before = call.seen.previous.and_then(|id| self.0.get(&id)).map(|before| &before.seen.identity);
        // How its bytes were split is chance.
        let before = before.map(|its| (&its.full_name, &its.short_name, its.shape, its.access, its.is_to_s3));
        let text = format!("{before:?} {:?}", call.circumstances.tests);
        mix(of_bytes(text.as_bytes()), &[call.answer.map_or(0, |(likeness, _)| likeness)]) as u32
    }

    /// Whether another client could write while a call waits for its reply.
    fn has_rival(&self, call: &Recorded) -> bool {
        let latest = call.answer.map_or(call.seen.id, |(_, latest)| latest);
        let mut meanwhile = self.0.range(call.seen.id..=latest).skip(1);
        call.circumstances.tests.len() != 1
            || meanwhile.any(|(_, other)| other.answer.is_some() && other.seen.route.port == call.seen.route.port)
    }
}

impl Recorded {
    fn kind(&self, name: &str, exact: bool) -> RemoteCall {
        let mut kind = RemoteCall::default();
        (kind.roles, kind.port) = (self.circumstances.roles.clone(), self.seen.route.port);
        (kind.during, kind.name, kind.exact) = (self.seen.during.clone(), name.to_owned(), exact);
        kind
    }
}

fn count(counts: &mut BTreeMap<RemoteCall, u32>, kind: &RemoteCall) -> u32 {
    *counts.entry(kind.clone()).and_modify(|count| *count += 1).or_insert(1)
}

/// The pattern for each name whose path has many siblings, since such a part is probably another one in each run.
fn patterns<'c>(calls: &[&'c Recorded]) -> BTreeMap<&'c str, String> {
    let names = BTreeSet::from_iter(calls.iter().map(|call| call.seen.identity.name()));
    let paths =
        Vec::from_iter(names.iter().map(|name| name.split(' ').find(|word| word.starts_with('/')).unwrap_or("")));
    let mut patterns = BTreeMap::new();
    for ((name, path), folded) in names.iter().zip(&paths).zip(folded(&paths)) {
        if folded != *path && folded.matches('/').count() == path.matches('/').count() {
            patterns.insert(*name, name.replacen(path, &folded, 1));
        }
    }
    // Siblings that were a `*` from the beginning belong to their pattern too.
    let masked = Vec::from_iter(patterns.values().filter_map(|pattern| names.get(pattern.as_str()).copied()));
    patterns.extend(masked.into_iter().map(|name| (name, name.to_owned())));
    patterns
}
