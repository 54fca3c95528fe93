//! Collects behaviours: what the nodes did, in a form that is the same from run to run. They are the coverage signal of
//! a search, which looks for new ones and aims faults at them.
//!
//! For a real system, they are log lines and disk calls, with their variable parts masked. For any other node, a
//! behaviour is its last three events: kinds of message, start or crash.
//!
//! During a run, [`Coverage`] gets the log lines, the disk calls and the packets. `collected` returns the first
//! occurrence of each behaviour, and the count of each step by node and scene.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use serde::{Deserialize, Serialize};
use temblor_workloads::draw::{ObservedBehaviour, Stage};
use temblor_workloads::plan::{Behaviour, Call};
use temblor_workloads::setting::ConnectionKind;
use temblor_workloads::workloads::RequestEnd;

use crate::host::pattern::{folded, is_stack_frame, template_of_path};
use crate::run::nodes::{Nodes, state};
use crate::run::outputs::Outputs;
use crate::run::phases::awaited::Awaited;
use crate::run::requests::clients::Pending;
use crate::run::state::Run;
use crate::systems::daemons::test_commands::When;

/// The most behaviours of a run. A log of random words has no end of them.
const BEHAVIOURS_MAX: usize = 3_000;
/// The usual limit on the steps of a run; see `record_step`.
const STEPS_MAX: usize = 12_000;
/// After so much time without packets, the next one begins a burst, in ns.
const SILENCE_NS: u64 = 10_000_000;
/// The fewest letters that a log line's template needs to count as a behaviour.
const LETTERS_MIN: usize = 4;
/// The most kinds of message.
const KINDS_MAX: usize = 200;
/// The longest name of a kind of message.
const KIND_BYTES_MAX: usize = 40;

/// What a run has shown to a search.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Observed {
    pub sightings: Vec<FirstOccurrence>,
    /// The ids of the faults that had an effect.
    pub effective: Vec<u32>,
    /// How long the first start took, in us, if no fault disturbed it.
    pub start_us: Option<u64>,
    /// Whether faults kept the first start from being completed.
    pub is_unstarted: bool,
    /// Whether the set-up seems wrong: a test that never passed failed before any fault, or the replicas never agreed
    /// before any load.
    pub has_mistake: bool,
    /// Whether some write that was acknowledged before a fault was not read afterwards.
    #[serde(default)]
    pub has_unread_writes: bool,
    /// The ids of the crashes that killed a node, even if it had no data to lose.
    pub crashes: Vec<u64>,
    /// The tests that ran to an end, each with its cases that passed.
    pub tests: BTreeMap<String, BTreeSet<String>>,
    /// The messages of the assertions that were checked.
    pub assertions: BTreeSet<String>,

    /// The steps of each node in each scene, if the plan waits for conditions.
    pub steps: Vec<SeenStep>,
    /// How many scenes have begun.
    pub scenes: usize,
    /// The positions of the scenes that began although none of their conditions held.
    pub expired: Vec<usize>,
    /// When each scene began, in ns.
    #[serde(default)]
    pub scenes_ns: Vec<u64>,
    /// The nodes that got requests in a scene and served them all: how many scenes had begun, and the name in the plan.
    #[serde(default)]
    pub served: BTreeSet<(usize, String)>,
    /// For a failed plan that chains several experiments: the time from the first possible cause of its earliest
    /// violation until that showed, in ns.
    #[serde(skip)]
    pub harm_ns: Option<RangeInclusive<u64>>,
    /// The remote calls of a run that records them.
    pub calls: super::calls::RemoteCalls,
    /// The kinds of connection between the nodes.
    #[serde(default)]
    pub connections: BTreeSet<ConnectionKind>,
    /// The ids of the faults that lost data on a connection, or reset one with data in flight.
    #[serde(default)]
    pub met_data: BTreeSet<u32>,
    /// What the run was waiting for, if it was interrupted.
    pub awaited: Option<Awaited>,
}

/// What a node did during one scene.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct SeenStep {
    /// How many scenes had begun.
    pub scene: usize,
    /// The name of the node in the plan.
    pub node: String,
    pub event: String,
    /// When the event first occurred, in us.
    pub at_us: u64,
    /// How often the event occurred.
    pub times: u32,
    /// The node's incarnation at the first occurrence.
    #[serde(default)]
    pub incarnation: u32,
}

/// The first occurrence of a behaviour in a run. `spot` has where and when that was.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct FirstOccurrence {
    pub spot: ObservedBehaviour,
    /// The beginning of its scene in the plan, in us; `None` outside all scenes.
    pub scene_us: Option<u64>,
}

/// The occurrences of one event at one node in one scene.
#[derive(Debug)]
struct StepCount {
    first_us: u64,
    first_incarnation: u32,
    times: u64,
}

/// What a real system has shown so far. Fields with the same names as in [`Observed`] mean the same.
#[derive(Debug, Default)]
pub(in crate::run) struct Coverage {
    /// The first occurrence of each behaviour in each stage of a node: first start, service or recovery.
    first_occurrences: BTreeMap<(Stage, String), FirstOccurrence>,
    /// The steps by scene, node and event.
    steps: BTreeMap<(usize, usize, String), StepCount>,
    /// The time of each node's latest packet, in ns.
    last_packet_ns: BTreeMap<usize, u64>,
    /// The faults that took effect only in part.
    pub incomplete: Vec<u32>,
    /// The name in the plan of the node that led when each fault began.
    pub leaders: BTreeMap<u32, String>,
    pub expired: Vec<usize>,
    pub scenes_ns: Vec<u64>,
    /// For each scene and node: whether all requests were served.
    pub served: BTreeMap<(usize, usize), bool>,
    pub crashes: Vec<u64>,
    pub awaited: Option<Awaited>,
    pub calls: super::calls::RemoteCalls,
}

impl Coverage {
    /// Records the template of a log line, unless it is too short to tell anything.
    pub(crate) fn record_line(&mut self, node: usize, line: &str, template: &str, run: &Run<'_>, nodes: &Nodes) {
        if template.chars().filter(|c| c.is_alphabetic()).count() >= LETTERS_MIN && !is_stack_frame(line) {
            self.record_behaviour(node, Behaviour::Logs(template).to_string(), 1, run, nodes);
        }
    }

    /// Records the pattern of `times` disk calls on a file.
    pub(crate) fn record_disk_calls(
        &mut self,
        node: usize,
        call: Call,
        path: &str,
        times: u64,
        run: &Run<'_>,
        nodes: &Nodes,
    ) {
        // A behaviour is useful only if a plan can name it.
        let behaviour = Behaviour::Calls(call, &file_pattern(path)).to_string();
        if Behaviour::parse(&behaviour).is_some() {
            self.record_behaviour(node, behaviour, times, run, nodes);
        }
    }

    /// Records whether a real system has served a request of the current scene.
    pub(crate) fn record_service(&mut self, pending: Pending, end: RequestEnd, run: &Run<'_>, nodes: &Nodes) {
        if pending.msg_id > run.phases.scenes.last_request_before_scene {
            // The node counts under its name in the plan.
            let key = (run.phases.scenes.begun, nodes.swapped_with(pending.node));
            *self.served.entry(key).or_insert(true) &= end == RequestEnd::Served;
        }
    }

    /// Records that a node has sent or received packets in this interval. Returns whether they begin a burst, as they
    /// do after a silence.
    pub(crate) fn record_packets(
        &mut self,
        node: usize,
        first_ns: u64,
        last_ns: u64,
        run: &Run<'_>,
        nodes: &Nodes,
    ) -> bool {
        let latest_ns = self.last_packet_ns.entry(node).or_default();
        let begins_burst = first_ns > *latest_ns + SILENCE_NS;
        *latest_ns = last_ns.max(*latest_ns);

        if begins_burst {
            // Every burst counts as the same step, `packets:1`.
            self.record_step(node, &Behaviour::Burst(1).to_string(), 1, run, nodes);
        }
        begins_burst
    }

    /// Records which node leads the first role of a real system as this fault begins.
    pub(crate) fn note_leader_at(&mut self, fault: u32, run: &Run<'_>, nodes: &Nodes) {
        if run.task.is_real
            && let Some(leader) = nodes.leader_of(0)
        {
            self.leaders.insert(fault, run.name(nodes.swapped_with(leader)).to_owned());
        }
    }

    /// Records a step.
    pub(crate) fn record_step(&mut self, node: usize, event: &str, times: u64, run: &Run<'_>, nodes: &Nodes) {
        // Log lines get the lowest limit and named events (`None`) the highest, so that a verbose log can't crowd out
        // the other steps.
        let limit = match Behaviour::parse(event) {
            Some(Behaviour::Logs(_)) => STEPS_MAX / 2,
            Some(_) => STEPS_MAX,
            None => 2 * STEPS_MAX,
        };

        if run.records_steps() && self.steps.len() < limit {
            let key = (run.phases.scenes.begun, nodes.swapped_with(node), event.to_owned());
            let first =
                StepCount { first_us: run.now_ns / 1_000, first_incarnation: nodes[node].incarnation, times: 0 };
            self.steps.entry(key).or_insert(first).times += times;
        }
    }

    /// Counts a behaviour as a step, and records its first occurrence if it is new for the node's stage.
    fn record_behaviour(&mut self, node: usize, behaviour: String, times: u64, run: &Run<'_>, nodes: &Nodes) {
        self.record_step(node, &behaviour, times, run, nodes);
        let state = &nodes[node];
        let stage = match (state.stage, state.incarnation) {
            (state::Stage::Ready, _) => Stage::Service,
            // A node that is still joining the cluster counts as recovering, even in its first incarnation.
            (_, 1) if nodes.is_member(node) => Stage::FirstStart,
            _ => Stage::Recovery,
        };

        let key = (stage, behaviour);
        // The current scene's start in the plan and the time since it began, in us.
        let scene = run.current_scene_times();
        if let Some(existing) = self.first_occurrences.get_mut(&key) {
            existing.spot.times += times;
        } else if self.first_occurrences.len() < BEHAVIOURS_MAX {
            let mut spot = ObservedBehaviour::default();
            spot.behaviour.clone_from(&key.1);
            spot.stage = stage;
            spot.node = run.name(nodes.swapped_with(node)).to_owned();
            spot.after_us = scene.map_or(0, |(_, after_us)| after_us);
            spot.times = times;
            spot.after_start_us = (run.now_ns - state.started_ns) / 1_000;
            self.first_occurrences.insert(key, FirstOccurrence { spot, scene_us: scene.map(|(at_us, _)| at_us) });
        }
    }

    /// Maps each behaviour to its folded name, which has a `*` for a word that varies in an otherwise fixed text.
    fn folded_names(&self) -> BTreeMap<&str, String> {
        let mut names = BTreeMap::new();
        for (kind, separator) in [("log:", ':'), ("disk:", ' ')] {
            let all =
                self.first_occurrences.keys().map(|(_, name)| name.as_str()).filter(|name| name.starts_with(kind));
            let parts = Vec::from_iter(all.filter_map(|name| Some((name, name.split_once(separator)?))));
            let texts = folded(&Vec::from_iter(parts.iter().map(|(_, (_, text))| *text)));

            for ((name, (head, _)), text) in parts.iter().zip(texts) {
                names.insert(*name, format!("{head}{separator}{text}"));
            }
        }
        names
    }

    /// The first occurrences under their folded names. Those that share a name are merged, and their counts added.
    fn merged_first_occurrences(&self, names: &BTreeMap<&str, String>) -> Vec<FirstOccurrence> {
        let mut merged: BTreeMap<(Stage, String), FirstOccurrence> = BTreeMap::new();
        for ((stage, behaviour), occurrence) in &self.first_occurrences {
            let name = names.get(behaviour.as_str()).unwrap_or(behaviour);
            let existing = merged
                .entry((*stage, name.clone()))
                .and_modify(|existing| existing.spot.times += occurrence.spot.times)
                .or_insert_with(|| occurrence.clone());
            existing.spot.behaviour.clone_from(name);
        }
        merged.into_values().collect()
    }

    /// The steps under their folded names.
    fn seen_steps(&self, names: &BTreeMap<&str, String>, run: &Run<'_>) -> Vec<SeenStep> {
        self.steps
            .iter()
            .map(|((scene, node, event), count)| SeenStep {
                scene: *scene,
                node: run.name(*node).to_owned(),
                event: names.get(event.as_str()).unwrap_or(event).clone(),
                at_us: count.first_us,
                times: u32::try_from(count.times).unwrap_or(u32::MAX),
                incarnation: count.first_incarnation,
            })
            .collect()
    }

    /// What the coverage and the recorder know of the run. The other fields have their defaults.
    pub(crate) fn collected(&self, run: &Run<'_>, out: &Outputs) -> Observed {
        // A search injects faults into the first start only if it knows how long that takes. The time is withheld if
        // tests or a set-up event have to come before any fault. It is unknown if the plan began without waiting for
        // the nodes to be ready (`from_first_start`), or never began.
        let needs_preparation = run.layout.awaits_setup
            || run.layout.has_launcher
            || run.layout.has_suite
            || run.layout.tests.iter().any(|test| test.when == When::Before);
        let has_plain_start =
            !run.task.plan.surroundings.from_first_start && run.phases.main_phase_ns > 0 && !needs_preparation;

        let names = self.folded_names();
        let effective = out.recorder.effective_faults.iter().flatten().copied();
        let served = self.served.iter().filter(|(_, is_served)| **is_served);
        Observed {
            sightings: self.merged_first_occurrences(&names),
            effective: effective.filter(|id| !self.incomplete.contains(id)).collect(),
            start_us: has_plain_start.then_some(run.phases.main_phase_ns / 1_000),
            is_unstarted: run.phases.is_in_first_start(),
            crashes: self.crashes.clone(),
            steps: self.seen_steps(&names, run),
            scenes: run.phases.scenes.begun,
            expired: self.expired.clone(),
            scenes_ns: self.scenes_ns.clone(),
            served: served.map(|((scene, node), _)| (*scene, run.name(*node).to_owned())).collect(),
            calls: self.calls.clone(),
            awaited: self.awaited.clone(),
            ..Observed::default()
        }
    }
}

/// The template of a path. A name like `tmp123` keeps its letters, or a fault at it would hit any file beside it.
fn file_pattern(path: &str) -> String {
    let pattern = template_of_path(path);
    let stem = path.rsplit('/').next().unwrap_or(path).trim_end_matches(|c: char| c.is_ascii_digit());

    // A letter after `f` tells a word from a hexadecimal number.
    let is_word = (3..8).contains(&stem.len())
        && stem.bytes().all(|byte| byte.is_ascii_lowercase())
        && stem.bytes().any(|byte| byte > b'f');
    match pattern.strip_suffix('*') {
        Some(folder) if is_word && (folder.is_empty() || folder.ends_with('/')) => format!("{folder}{stem}*"),
        _ => pattern,
    }
}

/// The behaviours of nodes that exchange messages.
#[derive(Debug, Default)]
pub(crate) struct Sequences {
    /// The kinds of event so far.
    kinds: Vec<String>,
    /// The last three events of each node, one in each byte and the newest lowest, as 1 + their index in `kinds`.
    recent: Vec<u32>,
    /// When each sequence came first, in ns, and how often.
    occurrences: BTreeMap<u32, (u64, u64)>,
}

impl Sequences {
    /// Records an event of this kind at a node, and counts the sequence that it completes.
    pub(crate) fn record_event(&mut self, now_ns: u64, node: usize, kind: &str) {
        let Some(index) = self.intern(kind) else { return };
        self.recent.resize(self.recent.len().max(node + 1), 0);
        let sequence = (self.recent[node] << 8 | (index as u32 + 1)) & 0xff_ffff;
        self.recent[node] = sequence;

        if self.occurrences.len() < BEHAVIOURS_MAX || self.occurrences.contains_key(&sequence) {
            let (_, times) = self.occurrences.entry(sequence).or_insert((now_ns, 0));
            *times += 1;
        }
    }

    /// The index of a kind, which is added if it is new. `None` if that would exceed the limits.
    fn intern(&mut self, kind: &str) -> Option<usize> {
        if let Some(index) = self.kinds.iter().position(|existing| existing == kind) {
            return Some(index);
        }
        if self.kinds.len() >= KINDS_MAX || kind.len() > KIND_BYTES_MAX {
            return None;
        }
        self.kinds.push(kind.to_owned());
        Some(self.kinds.len() - 1)
    }

    /// Records a message. `key` is the sender's name for it, such as `vote/17`, which is of the kind `vote`. An unnamed
    /// message has a hash as its key, and the `type` in its body as its kind.
    pub(crate) fn received(&mut self, now_ns: u64, node: usize, key: &str, body: &[u8]) {
        if !crate::testbed::proxy::frames::is_hash(key.as_bytes()) {
            let kind = key.split('/').next().unwrap_or(key).trim_end_matches(|c: char| c.is_ascii_digit());
            return self.record_event(now_ns, node, kind);
        }

        // Find the string after `"type"`, without parsing the JSON.
        let after =
            memchr::memmem::find(body, b"\"type\"").and_then(|at| body[at + 6..].split(|byte| *byte == b'"').nth(1));
        self.record_event(now_ns, node, after.and_then(|kind| str::from_utf8(kind).ok()).unwrap_or("message"));
    }

    /// All sequences as behaviours, with their times counted from `main_phase_ns`, when the plan began.
    pub(crate) fn observed(&self, main_phase_ns: u64) -> Observed {
        let mut sightings = Vec::with_capacity(self.occurrences.len());
        for (sequence, (at_ns, times)) in &self.occurrences {
            let kinds =
                sequence.to_be_bytes().into_iter().filter(|at| *at > 0).map(|at| &*self.kinds[usize::from(at) - 1]);
            let spot = ObservedBehaviour {
                behaviour: kinds.collect::<Vec<_>>().join(", "),
                after_us: at_ns.saturating_sub(main_phase_ns) / 1_000,
                times: *times,
                ..ObservedBehaviour::default()
            };
            sightings.push(FirstOccurrence { spot, scene_us: None });
        }
        Observed { sightings, ..Observed::default() }
    }
}

#[cfg(test)]
mod tests {
    use super::Sequences;

    #[test]
    fn a_behaviour_is_the_last_three_kinds_that_one_node_met() {
        let mut sequences = Sequences::default();
        sequences.record_event(0, 0, "start");
        sequences.record_event(0, 1, "start");
        sequences.received(1_000, 0, "vote/17", b"");
        sequences.received(2_000, 0, "00ff00ff00ff00ff", br#"{"n":1,"type": "append","x":2}"#);
        sequences.record_event(3_000, 0, "crash");
        let seen = sequences
            .observed(0)
            .sightings
            .into_iter()
            .map(|first| (first.spot.behaviour, first.spot.after_us, first.spot.times));
        let expected =
            [("start", 0, 2), ("start, vote", 1, 1), ("start, vote, append", 2, 1), ("vote, append, crash", 3, 1)];
        assert_eq!(Vec::from_iter(seen), expected.map(|(text, us, times)| (text.to_owned(), us, times)));
    }
}
