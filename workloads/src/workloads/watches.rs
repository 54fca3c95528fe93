//! The `watch` workload. Each watcher follows the changes of a store from a revision on, through many requests and
//! clients.
//!
//! A node's adapter keeps a stream for each watcher. A watcher opens it again only if it has to: after an error, on
//! another node, or after its revision was compacted.

use std::collections::BTreeMap;

use serde_json::Value;

use super::clients::{self, Clients, Completion, Outcome, Reaction, RunState};
use super::request::{Effect, Record, RequestType, are_rows, column, request};
use super::storage::{Access, SUBSTITUTES_MAX, Storage};
use super::{Asked, BASE, Pattern, Workload};
use crate::chance::mix;
use crate::plan::{Ask, Operation, Plan};

pub(super) const PUT: RequestType = RequestType {
    result: Some("revision"),
    large: &["value"],
    form: Some((Value::is_u64, "a whole number")),
    ..request!("put", "watch-complete")
};
pub(super) const REMOVE: RequestType = RequestType {
    effect: Effect::Other,
    result: Some("revision"),
    form: Some((|revision| revision.is_u64() || revision.is_null(), "a whole number or null")),
    ..request!("remove", "watch-complete")
};
pub(super) const LIST: RequestType = RequestType {
    effect: Effect::Read,
    result: Some("listing"),
    record: Record::Rows("entries", "revision"),
    returned: |listing| column(listing.get_mut("entries"), 1),
    form: Some((
        |listing| listing["revision"].is_u64() && are_rows(&listing["entries"], |entry| entry.len() == 2),
        r#"like {"revision":130,"entries":[[4,17]]}"#,
    )),
    ..request!("list", "watch-consistent")
};
pub(super) const WATCH: RequestType = RequestType {
    effect: Effect::Stream,
    result: Some("changes"),
    record: Record::Rows("events", "compacted"),
    returned: |changes| column(changes.get_mut("events"), 2),
    form: Some((
        |changes| match changes.get("compacted") {
            Some(oldest) => oldest.is_u64() && changes.get("events").is_none(),
            None => are_rows(&changes["events"], |event| event.len() == 3 && event[0].is_u64()),
        },
        r#"like {"events":[[122,4,18]]} or {"compacted":150}"#,
    )),
    ..request!("watch", "watch-order")
};

pub(super) const WATCHES: Workload = Workload {
    name: "watch",
    what: "clients put and remove a few keys, while watchers follow the changes on every node",
    asks: Ask::Put,
    requests: &[&PUT, &REMOVE, &LIST, &WATCH],
    clients: |plan| Box::new(Watchers { seed: plan.seed, ..Watchers::default() }),
    pattern: Pattern::Contended,
    read: Some(Ask::List),
    storage: Some(Storage {
        accesses,
        reads_all: true,
        substitutes_max: SUBSTITUTES_MAX,
        ..Storage::cumulative(|_| Asked::List)
    }),
    ..BASE
};

fn accesses(_: &Plan, asked: Asked) -> Vec<(u64, Access)> {
    match asked {
        Asked::List => vec![(0, Access::Read)],
        Asked::Put { key, .. } => vec![(key, Access::Overwrite)],
        Asked::Remove(key) => vec![(key, Access::Delete)],
        _ => Vec::new(),
    }
}

/// The pause between two requests of a watcher, in ns. Without it, each change would cost every watcher a request.
const PAUSE_NS: u64 = 40_000_000;
/// The pause after an empty reply once the faults are healed, in ns. A node waits for a processor each time that it is
/// woken, and a run in which it waits too long proves nothing.
const IDLE_NS: u64 = 200_000_000;
/// The pause after an error, in ns.
const RETRY_NS: u64 = 100_000_000;
/// The longest pause of a slow watcher, in ns.
const SLOW_NS: u64 = 3_000_000_000;
/// A roaming watcher moves on after one reply in this many.
const REPLIES_PER_MOVE: u64 = 16;
/// A replay ends after this many requests, unless it has got changes before.
const REPLAY_REQUESTS: u64 = 10;

/// All watchers of a run.
#[derive(Debug, Default)]
struct Watchers {
    /// The plan's seed.
    seed: u64,
    /// The watchers by their numbers. A number is also that of the watcher's task, and identifies its stream.
    active: BTreeMap<u64, Watcher>,
    /// The numbers of replays that have ended, with their nodes. Using one again closes its old stream.
    free_numbers: Vec<(u64, usize)>,
    /// The highest watcher number so far.
    last_number: u64,
    /// The watcher for which each client has sent its open request.
    watcher_by_client: BTreeMap<u32, u64>,
    /// The highest revision that was acknowledged, or that a watcher got.
    highest_revision: u64,
}

#[derive(Clone, Copy, Debug)]
struct Watcher {
    /// The plan's request that began the watcher. `Watch` stays at its node, `Roam` moves between nodes, `Lag` reads
    /// slowly, and `Replay` ends once it has got the oldest changes.
    kind: Ask,
    /// The seed for the watcher's pauses and moves.
    seed: u64,
    node: usize,
    /// The revision that the watcher wants next.
    next_revision: u64,
    next_request: NextRequest,
    request_count: u64,
    /// Whether the watcher began at the first revision and has got nothing yet. It then goes on at the oldest one that
    /// is left.
    seeks_oldest: bool,
}

/// The next request of a watcher.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum NextRequest {
    /// Opens a new stream.
    Open,
    /// Gets the next changes from the open stream.
    Poll,
    /// Reads all keys, to skip the revisions that were compacted.
    List,
}

impl Watcher {
    /// Records the result of the watcher's latest request. Returns the revision of the last change in it.
    fn record_result(&mut self, result: &Value) -> Option<u64> {
        if self.next_request == NextRequest::List {
            // A listing from a node that is behind must not move the watcher back.
            self.next_revision = self.next_revision.max(result["revision"].as_u64()?.saturating_add(1));
            self.next_request = NextRequest::Open;
            return None;
        }

        // The wanted revision was compacted. A new watcher starts at the oldest one left, and any other catches up by
        // listing the store.
        if let Some(oldest) = result["compacted"].as_u64() {
            if self.seeks_oldest && oldest > self.next_revision {
                self.next_revision = oldest;
                self.next_request = NextRequest::Open;
            } else {
                self.seeks_oldest = false;
                self.next_request = NextRequest::List;
            }
            return None;
        }

        self.next_request = NextRequest::Poll;
        let last = result["events"].as_array()?.iter().filter_map(|event| event[0].as_u64()).max()?;
        self.next_revision = self.next_revision.max(last.saturating_add(1));
        self.seeks_oldest = false;
        Some(last)
    }

    fn random(&self) -> u64 {
        mix(self.seed, &[self.request_count])
    }

    /// Moves the watcher to any other node.
    fn move_on(&mut self, nodes: usize) {
        self.node = (self.node + 1 + (self.random() >> 32) as usize % (nodes - 1).max(1)) % nodes;
        self.lose_stream();
    }

    fn lose_stream(&mut self) {
        if self.next_request == NextRequest::Poll {
            self.next_request = NextRequest::Open;
        }
    }
}

impl Clients for Watchers {
    fn spawn(&mut self, operation: &Operation, node: usize) -> Option<u64> {
        operation.ask.begins_task().then(|| self.begin(operation.ask, operation.number, node))
    }

    /// Gives each node one more watcher, which shows the old changes that the node still has.
    fn healed(&mut self, run: &RunState<'_>) -> Vec<u64> {
        (0..run.plan.nodes.len()).map(|node| self.begin(Ask::Watch, 0, node)).collect()
    }

    fn wake(&mut self, number: u64, run: &RunState<'_>) -> clients::Step {
        let Some(mut watcher) = self.active.get(&number).copied() else { return clients::Step::End };
        watcher.request_count += 1;
        if !(run.is_reachable)(watcher.node) {
            return self
                .retry_after_error(number, watcher, run)
                .map_or(clients::Step::End, |(_, ns)| clients::Step::Pause(ns));
        }
        self.active.insert(number, watcher);
        let asked = match watcher.next_request {
            NextRequest::List => Asked::List,
            next_request => {
                Asked::Watch { watcher: number, from: watcher.next_revision, open: next_request == NextRequest::Open }
            }
        };
        clients::Step::Send(watcher.node, asked)
    }

    fn assign(&mut self, number: u64, client: u32) {
        self.watcher_by_client.insert(client, number);
    }

    fn completed(&mut self, completion: &Completion<'_>, run: &RunState<'_>) -> Reaction {
        if let (Asked::Put { .. } | Asked::Remove(_), Outcome::Done(revision)) = (completion.asked, completion.outcome)
        {
            self.highest_revision = self.highest_revision.max(revision.as_u64().unwrap_or(0));
        }
        Reaction { wake: self.record_completion(completion, run), ..Reaction::default() }
    }

    /// Every watcher on a correct node has an open stream, and all known changes.
    fn are_served(&self, run: &RunState<'_>) -> bool {
        let mut reachable = self.active.values().filter(|watcher| (run.is_reachable)(watcher.node));
        reachable
            .all(|watcher| watcher.next_request == NextRequest::Poll && watcher.next_revision > self.highest_revision)
    }
}

impl Watchers {
    /// Begins a watcher of this kind at the first revision. Returns its number.
    fn begin(&mut self, kind: Ask, seed: u64, node: usize) -> u64 {
        let number = match self.free_numbers.iter().position(|(_, old_node)| *old_node == node) {
            Some(index) => self.free_numbers.swap_remove(index).0,
            None => self.new_number(),
        };
        let seed = mix(self.seed, &[seed]);
        let watcher = Watcher {
            kind,
            seed,
            node,
            next_revision: 1,
            next_request: NextRequest::Open,
            request_count: 0,
            seeks_oldest: true,
        };
        self.active.insert(number, watcher);
        number
    }

    fn new_number(&mut self) -> u64 {
        self.last_number += 1;
        self.last_number
    }

    /// Records the completion of a request. Returns its watcher and the pause in ns, if that watcher goes on.
    fn record_completion(&mut self, completion: &Completion<'_>, run: &RunState<'_>) -> Option<(u64, u64)> {
        let number = self.watcher_by_client.remove(&completion.client)?;
        let mut watcher = self.active.remove(&number)?;
        let result = match completion.outcome {
            Outcome::Done(result) => result,
            Outcome::Refused | Outcome::Unsent | Outcome::Unknown => {
                return self.retry_after_error(number, watcher, run);
            }
            // The adapter may still work on that request, and take events from any later stream with its number.
            Outcome::Unanswered => {
                let number = self.new_number();
                return self.retry_after_error(number, watcher, run);
            }
        };

        let last_revision = watcher.record_result(result);
        self.highest_revision = self.highest_revision.max(last_revision.unwrap_or(0));

        let mut pause_ns = PAUSE_NS;
        match watcher.kind {
            Ask::Replay if last_revision.is_some() => return self.end(number, watcher),
            _ if run.is_healed && last_revision.is_none() && watcher.next_request == NextRequest::Poll => {
                pause_ns = IDLE_NS
            }
            _ if run.is_healed => {}
            Ask::Roam if watcher.random().is_multiple_of(REPLIES_PER_MOVE) => watcher.move_on(run.plan.nodes.len()),
            Ask::Lag if watcher.next_request == NextRequest::Poll => pause_ns += watcher.random() % SLOW_NS,
            _ => {}
        }
        self.schedule(number, watcher, pause_ns, run)
    }

    /// Schedules a watcher whose request failed or could not be sent. Returns its number and its pause in ns, unless it
    /// ends.
    fn retry_after_error(&mut self, number: u64, mut watcher: Watcher, run: &RunState<'_>) -> Option<(u64, u64)> {
        match watcher.kind {
            Ask::Roam => watcher.move_on(run.plan.nodes.len()),
            _ => watcher.lose_stream(),
        }
        self.schedule(number, watcher, RETRY_NS, run)
    }

    /// Puts a watcher back among the active ones. Returns its number and `pause_ns`, unless it is a replay that is
    /// over.
    fn schedule(&mut self, number: u64, watcher: Watcher, pause_ns: u64, run: &RunState<'_>) -> Option<(u64, u64)> {
        if watcher.kind == Ask::Replay && (run.is_healed || watcher.request_count >= REPLAY_REQUESTS) {
            return self.end(number, watcher);
        }
        self.active.insert(number, watcher);
        Some((number, pause_ns))
    }

    /// Ends a watcher. Always returns `None`, since nothing is left to schedule.
    fn end(&mut self, number: u64, watcher: Watcher) -> Option<(u64, u64)> {
        self.active.remove(&number);
        self.free_numbers.push((number, watcher.node));
        None
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::{Ask, Clients, Completion, IDLE_NS, NextRequest, Outcome, PAUSE_NS, Watcher, Watchers};
    use crate::plan::Plan;
    use crate::workloads::Asked;
    use crate::workloads::clients::RunState;

    #[test]
    fn after_the_heal_a_watcher_that_gets_nothing_asks_less_often() {
        let plan = Plan::parse(r#"{"format":1,"algorithm":"etcd","seed":1,"nodes":["n1"],"length_us":9}"#).unwrap();
        for (is_healed, result, pause_ns) in [
            (false, json!({ "events": [] }), PAUSE_NS),
            (true, json!({ "events": [] }), IDLE_NS),
            (true, json!({ "events": [[1, 1, 7]] }), PAUSE_NS),
            (true, json!({ "compacted": 40 }), PAUSE_NS),
        ] {
            let mut watchers = Watchers::default();
            let watcher = watchers.begin(Ask::Watch, 0, 0);
            watchers.assign(watcher, 0);
            let completion =
                Completion::new(0, 0, Asked::Watch { watcher, from: 1, open: true }, Outcome::Done(&result));
            let reaction = watchers.completed(&completion, &RunState::new(&plan, is_healed, &|_| true));
            assert_eq!(reaction.wake, Some((watcher, pause_ns)), "{result}");
        }
    }

    #[test]
    fn a_new_watcher_starts_at_the_oldest_revision_and_a_later_compaction_makes_it_list() {
        let (kind, next_request) = (Ask::Watch, NextRequest::Open);
        let mut watcher =
            Watcher { kind, seed: 0, node: 0, next_revision: 1, next_request, request_count: 0, seeks_oldest: true };
        for (result, from, next_request) in [
            (json!({ "compacted": 40 }), 40, NextRequest::Open),
            (json!({ "events": [] }), 40, NextRequest::Poll),
            (json!({ "events": [[40, 1, null], [43, 1, 7]] }), 44, NextRequest::Poll),
            (json!({ "events": [[12, 1, 5]] }), 44, NextRequest::Poll),
            (json!({ "compacted": 60 }), 44, NextRequest::List),
            (json!({ "revision": 70, "entries": [] }), 71, NextRequest::Open),
        ] {
            watcher.record_result(&result);
            assert_eq!((watcher.next_revision, watcher.next_request), (from, next_request), "{result}");
        }
    }
}
