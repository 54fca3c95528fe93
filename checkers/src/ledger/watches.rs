//! Records what clients saw of an etcd-style store, for the checkers of watches. Each `put` or `remove` is a [`Change`]
//! with a revision. Watchers poll these changes, and a [`Listing`] shows all keys at one revision.
//!
//! Each request of a watcher names the revision that it expects next, so every reply can be judged by itself.
//!
//! The values of replies look like this. `open` asks for a new stream, and an event is `[revision, key, value]`.
//!
//! ```text
//! put     {"key":4,"value":17,"revision":9}
//! watch   {"watcher":1,"from":9,"open":true,"changes":{"events":[[9,4,17]]}}
//! list    {"listing":{"revision":9,"entries":[[4,17]]}}
//! ```

use std::collections::BTreeMap;

use serde_json::Value;

use super::changes::{Change, Changes, Effect};
use super::faults::Moment;
use super::messages::Id;
use super::requests::RecordedRequest;
use super::values::Values;
use crate::op::{Kind, Node};

/// A reply with at least one change.
#[derive(Debug)]
pub(crate) struct Batch {
    /// The line of the reply.
    pub line: u64,
    /// The node that sent it.
    pub node: Node,
    /// The watcher.
    pub watcher: u64,
    /// The first revision that the watcher wanted.
    pub from: u64,
    /// The line that shows why: the request that opened the stream, or the stream's previous batch.
    pub previous: u64,
    /// The changes, in the order of the reply.
    pub changes: Vec<Change>,
}

/// The state of a watcher after its latest reply.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Watcher {
    /// The node of its latest request.
    pub node: Node,
    /// The line of its latest reply.
    pub replied: Moment,
    /// The next revision that it wants; `None` after an error or a compaction.
    pub next: Option<u64>,
    /// Since when its stream has been open and empty, ns.
    pub quiet_ns: u64,
    /// The line of the stream's latest batch, or else of the request that opened it.
    previous: u64,
}

/// The state of the store at a revision.
#[derive(Debug)]
pub(crate) struct Listing {
    /// The line of the reply.
    pub line: u64,
    /// The node that sent it.
    pub node: Node,
    /// The revision.
    pub revision: u64,
    /// The value of each key.
    pub entries: BTreeMap<Id, Id>,
}

/// All that clients learned of the store.
#[derive(Default)]
pub(crate) struct Watches {
    /// Which changes were requested, and at which revisions they appeared.
    pub changes: Changes,
    /// What watchers got, in the order of the history.
    pub batches: Vec<Batch>,
    /// Each watcher, by its number.
    pub watchers: BTreeMap<u64, Watcher>,
    /// Each reply of an open stream: its line, its node, and the revision that is wanted next.
    pub(crate) positions: Vec<(u64, Node, u64)>,
    /// The listings.
    pub listings: Vec<Listing>,
    /// Interns keys and values as `Id`s.
    pub values: Values,
    /// The line of the first reply that does not have the form of its request.
    pub unreadable: Option<u64>,
    /// By client: the first parts of a long reply.
    parts: BTreeMap<u32, Vec<Value>>,
}

impl Watches {
    /// Records a client's `put` or `remove`, or its reply.
    pub(crate) fn change(&mut self, request: &RecordedRequest, value: &Value) {
        let effect = self.intern_effect(&value["key"], &value["value"]);
        let revision = value["revision"].as_u64();

        // Every `ok` needs a revision, except that of a `remove` which found no key.
        let is_removal = effect.1.is_none();
        let found_nothing = is_removal && value.get("revision") == Some(&Value::Null);
        if request.kind == Kind::Ok && revision.is_none() && !found_nothing {
            self.unreadable.get_or_insert(request.at.index);
        } else {
            self.changes.request(request, effect, revision);
        }
    }

    /// Records the first events or entries of a long reply.
    pub(crate) fn part(&mut self, client: u32, items: &[Value]) {
        self.parts.entry(client).or_default().extend_from_slice(items);
    }

    /// Records a watcher's request, or its reply.
    pub(crate) fn watch(&mut self, request: &RecordedRequest, value: &Value) {
        if request.kind != Kind::Invoke && self.record_reply(request, value).is_none() {
            self.unreadable.get_or_insert(request.at.index);
        }
    }

    /// Records a client's `list`, or its reply.
    pub(crate) fn list(&mut self, request: &RecordedRequest, value: &Value) {
        if request.kind == Kind::Ok && self.record_listing(request, &value["listing"]).is_none() {
            self.unreadable.get_or_insert(request.at.index);
        }
    }

    /// An effect in words: `key 4 = 17`, `key 4 removed`.
    pub(crate) fn text(&self, (key, value): Effect) -> String {
        let value = value.map_or("removed".to_owned(), |value| format!("= {}", self.values.text(value)));
        format!("key {} {value}", self.values.text(key))
    }

    /// Advances a watcher by one reply. Returns `None` if the reply is malformed.
    fn record_reply(&mut self, reply: &RecordedRequest, value: &Value) -> Option<()> {
        let number = value["watcher"].as_u64()?;
        let from = value["from"].as_u64()?;
        let node = reply.node;
        let replied = reply.at;

        // Reset the watcher first, so that an error or a compaction leaves it without a stream. The old stream
        // continues only if the request resumes it, at the same node and revision.
        let opened = Watcher { node, replied, next: None, quiet_ns: reply.asked.time, previous: reply.asked.index };
        let old = match self.watchers.insert(number, opened) {
            Some(old) if value["open"] != true && old.node == node && old.next == Some(from) => old,
            _ => opened,
        };
        if reply.kind != Kind::Ok || value["changes"]["compacted"].is_u64() {
            return Some(());
        }

        let events = self.join_parts(reply.client, &value["changes"]["events"])?;
        let changes: Vec<Change> = events.iter().map(|event| self.parse_event(event)).collect::<Option<_>>()?;
        let mut watcher = Watcher { replied, next: Some(from), ..old };
        if let Some(last) = changes.iter().map(|change| change.revision).max() {
            watcher.next = Some(from.max(last.saturating_add(1)));
            watcher.quiet_ns = replied.time;
            watcher.previous = replied.index;
            // Note at which revision each change was seen, to compare that with what other clients saw.
            for change in &changes {
                self.changes.observe(*change, reply);
            }
            self.batches.push(Batch {
                line: replied.index,
                node,
                watcher: number,
                from,
                previous: old.previous,
                changes,
            });
        }

        if let Some(next) = watcher.next {
            self.positions.push((replied.index, node, next));
        }
        self.watchers.insert(number, watcher);
        Some(())
    }

    /// Records a listing. Returns `None` if it is malformed.
    fn record_listing(&mut self, reply: &RecordedRequest, listing: &Value) -> Option<()> {
        let items = self.join_parts(reply.client, &listing["entries"])?;
        let revision = listing["revision"].as_u64()?;
        let entries = items
            .iter()
            .map(|entry| Some((self.values.intern(entry.get(0)?), self.values.intern(entry.get(1)?))))
            .collect::<Option<_>>()?;

        // The listing is stale if its revision is lower than one that was known before the request.
        self.changes.compare(reply, revision, u64::lt);
        self.listings.push(Listing { line: reply.at.index, node: reply.node, revision, entries });
        Some(())
    }

    /// Reassembles a list that the history has split over several lines, given its last part.
    fn join_parts(&mut self, client: u32, last: &Value) -> Option<Vec<Value>> {
        let mut items = self.parts.remove(&client).unwrap_or_default();
        items.extend_from_slice(last.as_array()?);
        Some(items)
    }

    /// Parses `[revision, key, value]`.
    fn parse_event(&mut self, event: &Value) -> Option<Change> {
        Some(Change { revision: event.get(0)?.as_u64()?, effect: self.intern_effect(event.get(1)?, event.get(2)?) })
    }

    /// Interns a key and its new value. Null means that the key is removed.
    fn intern_effect(&mut self, key: &Value, value: &Value) -> Effect {
        (self.values.intern(key), (!value.is_null()).then(|| self.values.intern(value)))
    }
}
