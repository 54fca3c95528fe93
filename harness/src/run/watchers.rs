//! Watchers: each follows the changes of a store from a revision on, through many requests and clients.
//!
//! A node's adapter keeps a stream for each watcher. A watcher opens it again only if it has to: after an error, on another node, or
//! after it was told that its revision is compacted.

use std::collections::BTreeMap;

use serde_json::Value;
use temblor_workloads::chance::mix;
use temblor_workloads::plan::Ask;

use super::client_op::Asked;
use super::conductor::Conductor;
use super::phases::Phase;
use super::requests::Outcome;
use super::schedule::ScheduleEntry;

/// The pause between two requests of a watcher, in ns. Without it, each change would cost every watcher a request.
const PAUSE_NS: u64 = 40_000_000;
/// The pause after an error, in ns.
const RETRY_NS: u64 = 100_000_000;
/// The longest pause of a slow watcher, in ns.
const SLOW_NS: u64 = 3_000_000_000;
/// A roaming watcher moves on after one in so many replies.
const STAY: u64 = 16;
/// A replay ends after so many requests, unless it has got changes before.
const REPLAY_REQUESTS: u64 = 10;

/// All watchers of a run.
#[derive(Debug, Default)]
pub(super) struct Watchers {
    active: BTreeMap<u64, Watcher>,
    /// The numbers of replays that have ended, with their nodes. Using one again closes its old stream.
    spare: Vec<(u64, usize)>,
    /// The highest number so far.
    numbered: u64,
    /// By client: the watcher for which it asks.
    served: BTreeMap<u32, u64>,
    /// The highest revision that was acknowledged, or that a watcher got.
    highest: u64,
}

#[derive(Clone, Copy, Debug)]
struct Watcher {
    /// The request of the plan that began it.
    kind: Ask,
    /// Decides its pauses and moves.
    seed: u64,
    node: usize,
    /// The revision that it wants next.
    from: u64,
    step: Step,
    requests: u64,
    /// Whether it began at the first revision and has got nothing yet. It then goes on at the oldest one that is left.
    seeks_oldest: bool,
}

/// The next request of a watcher.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    Open,
    Poll,
    List,
}

impl Watchers {
    /// Records the revision of an acknowledged change.
    pub fn acknowledged(&mut self, revision: &Value) {
        self.highest = self.highest.max(revision.as_u64().unwrap_or(0));
    }

    fn new_number(&mut self) -> u64 {
        self.numbered += 1;
        self.numbered
    }
}

impl Watcher {
    /// Takes the result of its latest request. Returns the revision of the last change in it.
    fn learn(&mut self, result: &Value) -> Option<u64> {
        if self.step == Step::List {
            // A listing from a node that is behind must not make it go back.
            self.from = self.from.max(result["revision"].as_u64()?.saturating_add(1));
            self.step = Step::Open;
            return None;
        }
        if let Some(oldest) = result["compacted"].as_u64() {
            match self.seeks_oldest && oldest > self.from {
                true => (self.from, self.step) = (oldest, Step::Open),
                false => (self.seeks_oldest, self.step) = (false, Step::List),
            }
            return None;
        }
        self.step = Step::Poll;
        let last = result["events"].as_array()?.iter().filter_map(|event| event[0].as_u64()).max()?;
        (self.from, self.seeks_oldest) = (self.from.max(last.saturating_add(1)), false);
        Some(last)
    }

    fn chance(&self) -> u64 {
        mix(self.seed, &[self.requests])
    }

    /// Goes on at any other node.
    fn move_on(&mut self, nodes: usize) {
        self.node = (self.node + 1 + (self.chance() >> 32) as usize % (nodes - 1).max(1)) % nodes;
        self.lose_stream();
    }

    fn lose_stream(&mut self) {
        if self.step == Step::Poll {
            self.step = Step::Open;
        }
    }
}

impl Conductor<'_> {
    /// Begins a watcher of this kind at the first revision.
    pub(super) fn begin_watcher(&mut self, kind: Ask, seed: u64, node: usize) {
        let watchers = &mut self.watchers;
        let spare = watchers.spare.iter().position(|(_, at)| *at == node).map(|at| watchers.spare.swap_remove(at).0);
        let number = spare.unwrap_or_else(|| watchers.new_number());
        let seed = mix(self.task.plan.seed, &[seed]);
        let watcher = Watcher { kind, seed, node, from: 1, step: Step::Open, requests: 0, seeks_oldest: true };
        watchers.active.insert(number, watcher);
        self.watch(number);
    }

    /// Gives each node one more watcher after the heal, which shows what is left of the past there.
    pub(super) fn begin_final_watchers(&mut self) {
        (0..self.nodes.len()).for_each(|node| self.begin_watcher(Ask::Watch, 0, node));
    }

    /// Sends the next request of a watcher.
    pub(super) fn watch(&mut self, number: u64) {
        let Some(mut watcher) = self.watchers.active.get(&number).copied() else { return };
        // The last requests of a run have to end.
        if matches!(self.phase, Phase::Reading(..) | Phase::Closing(_)) {
            return self.schedule.push(self.now_ns + RETRY_NS, ScheduleEntry::Watch(number));
        }
        watcher.requests += 1;
        if !self.is_reached(watcher.node) {
            return self.interrupt_watcher(number, watcher);
        }
        let client = self.take_client(watcher.node);
        self.watchers.active.insert(number, watcher);
        self.watchers.served.insert(client, number);
        let asked = match watcher.step {
            Step::List => Asked::List,
            step => Asked::Watch { watcher: number, from: watcher.from, open: step == Step::Open },
        };
        self.ask_as(client, watcher.node, asked);
        self.clients.exempt(client);
    }

    /// Handles the end of a watcher's request.
    pub(super) fn watched(&mut self, client: u32, outcome: Outcome<'_>) {
        let Some(number) = self.watchers.served.remove(&client) else { return };
        let Some(mut watcher) = self.watchers.active.remove(&number) else { return };
        let result = match outcome {
            Outcome::Done(result) => result,
            Outcome::Refused | Outcome::Unknown => return self.interrupt_watcher(number, watcher),
            // The adapter may still work on that request, and take events from any later stream with its number.
            Outcome::Unanswered => {
                let number = self.watchers.new_number();
                return self.interrupt_watcher(number, watcher);
            }
        };
        let last = watcher.learn(result);
        self.watchers.highest = self.watchers.highest.max(last.unwrap_or(0));
        let mut pause_ns = PAUSE_NS;
        match watcher.kind {
            Ask::Replay if last.is_some() => return self.watchers.spare.push((number, watcher.node)),
            _ if self.heals => {}
            Ask::Roam if watcher.chance().is_multiple_of(STAY) => watcher.move_on(self.nodes.len()),
            Ask::Lag if watcher.step == Step::Poll => pause_ns += watcher.chance() % SLOW_NS,
            _ => {}
        }
        self.continue_watcher(number, watcher, pause_ns);
    }

    /// Whether every watcher on a correct node has an open stream, and all known changes.
    pub(super) fn have_watchers_caught_up(&self) -> bool {
        let mut owed = self.watchers.active.values().filter(|watcher| self.is_reached(watcher.node));
        owed.all(|watcher| watcher.step == Step::Poll && watcher.from > self.watchers.highest)
    }

    fn interrupt_watcher(&mut self, number: u64, mut watcher: Watcher) {
        match watcher.kind {
            Ask::Roam => watcher.move_on(self.nodes.len()),
            _ => watcher.lose_stream(),
        }
        self.continue_watcher(number, watcher, RETRY_NS);
    }

    fn continue_watcher(&mut self, number: u64, watcher: Watcher, pause_ns: u64) {
        if watcher.kind == Ask::Replay && (self.heals || watcher.requests >= REPLAY_REQUESTS) {
            self.watchers.active.remove(&number);
            return self.watchers.spare.push((number, watcher.node));
        }
        self.watchers.active.insert(number, watcher);
        self.schedule.push(self.now_ns + pause_ns, ScheduleEntry::Watch(number));
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::{Ask, Step, Watcher};

    #[test]
    fn a_new_watcher_starts_at_the_oldest_revision_and_a_later_compaction_makes_it_list() {
        let (kind, step) = (Ask::Watch, Step::Open);
        let mut watcher = Watcher { kind, seed: 0, node: 0, from: 1, step, requests: 0, seeks_oldest: true };
        for (result, from, step) in [
            (json!({ "compacted": 40 }), 40, Step::Open),
            (json!({ "events": [] }), 40, Step::Poll),
            (json!({ "events": [[40, 1, null], [43, 1, 7]] }), 44, Step::Poll),
            (json!({ "events": [[12, 1, 5]] }), 44, Step::Poll),
            (json!({ "compacted": 60 }), 44, Step::List),
            (json!({ "revision": 70, "entries": [] }), 71, Step::Open),
        ] {
            watcher.learn(&result);
            assert_eq!((watcher.from, watcher.step), (from, step), "{result}");
        }
    }
}
