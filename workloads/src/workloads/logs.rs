//! The `kafka` workload: clients append messages to logs, poll from their own offsets on, and commit those offsets.
//!
//! A poll returns a list of `[offset, message]` pairs for each log. A run ends with polls that read each log from its
//! beginning to its end.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::clients::{Clients, Completion, EMPTY_CONTEXT, Fact, Next, Outcome, Reaction, RunState, Turn};
use super::request::{Effect, RequestType, column, items, request};
use super::storage::{Access, Storage};
use super::{Asked, BASE, Finals, Pattern, RequestContext, Workload};
use crate::plan::{Ask, Plan};

pub(super) const SEND: RequestType =
    RequestType { result: Some("offset"), large: &["msg"], ..request!("send", "offsets-unique") };
pub(super) const POLL: RequestType = RequestType {
    effect: Effect::Read,
    result: Some("msgs"),
    returned: |logs| {
        logs.as_object_mut()
            .into_iter()
            .flat_map(|logs| logs.values_mut())
            .flat_map(|log| column(Some(log), 1))
            .collect()
    },
    ..request!("poll", "polls-in-order")
};
pub(super) const COMMIT: RequestType = request!("commit_offsets", "commits-never-behind");
pub(super) const COMMITTED: RequestType = RequestType {
    result: Some("offsets"),
    form: Some((are_offsets, "a map from keys to whole numbers")),
    ..request!("list_committed_offsets", "commits-never-ahead")
};

pub(super) const KAFKA: Workload = Workload {
    name: "kafka",
    what: "clients append messages to logs, and poll the logs from their own offsets",
    asks: Ask::Send,
    algorithm: "kafka",
    requests: &[&SEND, &POLL, &COMMIT, &COMMITTED],
    properties: &["offsets-unique", "sends-in-order", "polls-invent-nothing", "polls-in-order", "no-lost-message"],
    finals: Finals::Series(|key| Asked::Poll { key, from: 0 }),
    settles_unseen: true,
    clients: |_| Box::<Consumers>::default(),
    pattern: Pattern::Contended,
    read: Some(Ask::Poll),
    storage: Some(Storage { accesses, read_instead: Some(Ask::Committed), ..Storage::cumulative(read) }),
    ..BASE
};

/// The bit that sets the committed offset of a log apart from its messages, among the stored keys.
const COMMIT_BIT: u64 = 1 << 63;

/// What a request does to its keys. Only a poll from the beginning can show every message, so only that counts as a
/// read.
fn accesses(_: &Plan, asked: Asked) -> Vec<(u64, Access)> {
    match asked {
        Asked::Send { key, .. } => vec![(key, Access::Append)],
        Asked::Poll { key, from: 0 } => vec![(key, Access::Read)],
        Asked::Commit { key, .. } => vec![(key ^ COMMIT_BIT, Access::Overwrite)],
        Asked::Committed(key) => vec![(key ^ COMMIT_BIT, Access::Read)],
        _ => Vec::new(),
    }
}

/// The request that reads a stored key: a log, or its committed offset.
fn read(key: u64) -> Asked {
    if key & COMMIT_BIT == 0 { Asked::Poll { key, from: 0 } } else { Asked::Committed(key ^ COMMIT_BIT) }
}

fn are_offsets(result: &Value) -> bool {
    let is_offset = |offset: &Value| offset.is_null() || offset.is_i64() || offset.is_u64();
    result.is_null() || result.as_object().is_some_and(|offsets| offsets.values().all(is_offset))
}

/// A client's next offsets in up to three logs with consecutive keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Positions {
    first_key: u64,
    count: u8,
    offsets: [u64; 3],
}

impl Positions {
    fn keys_and_offsets(self) -> impl Iterator<Item = (u64, u64)> {
        (self.first_key..=u64::MAX).zip(self.offsets).take(self.count.into())
    }

    pub(super) fn keys(self) -> Value {
        self.keys_and_offsets().map(|(key, _)| key.to_string()).collect()
    }

    /// The offsets minus `distance`, by key. Logs that were not read that far are left out.
    pub(super) fn offsets_minus(self, distance: u64) -> Value {
        self.keys_and_offsets().filter_map(|(key, next)| Some((key.to_string(), next.checked_sub(distance)?))).collect()
    }
}

/// What the clients have learned about the logs.
#[derive(Debug, Default)]
struct Consumers {
    /// The next offset to poll, by client and log.
    offsets: BTreeMap<(u32, u64), u64>,
    /// The clients that are reading a log to its end, after the heal.
    final_readers: BTreeSet<u32>,
}

impl Clients for Consumers {
    fn request(&mut self, plan: &Plan, turn: Turn) -> Asked {
        let offset = |key: u64| self.offsets.get(&(turn.client, key)).copied().unwrap_or(0);
        // Two logs are in use at a time, so the third does not exist yet.
        let first_key = turn.key - turn.key % 2;
        let offsets = [0, 1, 2].map(|nth| offset(first_key.saturating_add(nth)));
        let positions = |count| Positions { first_key, count, offsets };

        // In a strict plan, some requests name several logs or none, as those of Maelstrom's clients do.
        let asked = turn.to_request_with(RequestContext { offset: offset(turn.key), ..EMPTY_CONTEXT });
        match (asked, turn.corner_case(plan)) {
            (Asked::Poll { .. }, Some(0)) => Asked::PollSeveral(positions(0)),
            (Asked::Poll { .. }, Some(1..=2)) => Asked::PollSeveral(positions(3)),
            (Asked::Poll { .. }, Some(3..=10)) => Asked::PollSeveral(positions(2)),
            (Asked::Commit { .. }, Some(0..=10)) => Asked::CommitSeveral(positions(2)),
            (Asked::Committed(_), Some(0..=10)) => Asked::CommittedSeveral(positions(3)),
            (plain, _) => plain,
        }
    }

    fn completed(&mut self, &Completion { client, asked, outcome, .. }: &Completion<'_>, _: &RunState<'_>) -> Reaction {
        let is_final = self.final_readers.remove(&client);
        let mut reaction = Reaction::default();
        let Outcome::Done(result) = outcome else { return reaction };
        let keys = match asked {
            Asked::Poll { key, .. } => vec![key],
            Asked::PollSeveral(logs) => logs.keys_and_offsets().map(|(key, _)| key).collect(),
            _ => Vec::new(),
        };
        if let Asked::Send { message, .. } = asked {
            reaction.facts.push(Fact::Acknowledged(message));
        }

        // Move the client past the messages that it got. A final reader polls again until it gets none.
        for key in keys {
            let pairs = items(&result[key.to_string()]);
            reaction.facts.extend(pairs.iter().filter_map(|pair| pair[1].as_u64()).map(Fact::Holds));
            let Some(last_offset) = pairs.iter().filter_map(|pair| pair[0].as_u64()).max() else { continue };
            let from = last_offset.saturating_add(1);
            self.offsets.insert((client, key), from);
            if is_final {
                self.final_readers.insert(client);
                reaction.next = Next::Send(Asked::Poll { key, from });
            }
        }
        reaction
    }

    fn begin_series(&mut self, client: u32) {
        self.final_readers.insert(client);
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::{Ask, Asked, Clients, Consumers, Next, Outcome};
    use crate::workloads::tests::{asked, complete};

    fn polled(clients: &mut Consumers, messages: &Value) -> Next {
        complete(clients, 1, Asked::Poll { key: 4, from: 0 }, Outcome::Done(messages)).next
    }

    #[test]
    fn a_client_polls_on_from_where_it_is() {
        let clients = &mut Consumers::default();
        polled(clients, &json!({ "4": [[7, 70], [9, 90]], "5": [[30, 1]] }));
        assert_eq!(asked(clients, 1, Ask::Poll), Asked::Poll { key: 4, from: 10 });
        assert_eq!(asked(clients, 2, Ask::Poll), Asked::Poll { key: 4, from: 0 });
    }

    #[test]
    fn a_client_commits_what_it_has_read() {
        let clients = &mut Consumers::default();
        assert_eq!(asked(clients, 1, Ask::Commit), Asked::Poll { key: 4, from: 0 });
        polled(clients, &json!({ "4": [[7, 70]] }));
        assert_eq!(asked(clients, 1, Ask::Commit), Asked::Commit { key: 4, offset: 7 });
    }

    #[test]
    fn a_log_is_read_to_its_end() {
        let clients = &mut Consumers::default();
        clients.begin_series(1);
        assert_eq!(polled(clients, &json!({ "4": [[7, 70]] })), Next::Send(Asked::Poll { key: 4, from: 8 }));
        assert_eq!(polled(clients, &json!({ "4": [] })), Next::Free);
        assert_eq!(polled(clients, &json!({ "4": [[9, 1]] })), Next::Free);
    }
}
