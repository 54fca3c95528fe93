//! A store with revisions as its clients saw it: the changes, what each watcher got, and the listings.
//!
//! Each request of a watcher names the revision that it expects next, so every reply can be judged by itself.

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
pub struct Batch {
    /// Its line.
    pub line: u64,
    /// The node that sent it.
    pub node: Node,
    /// The watcher.
    pub watcher: u64,
    /// The first revision that the watcher wanted.
    pub from: u64,
    /// The line that shows why: the request that opened the stream, or the stream's previous batch.
    pub previous: u64,
    /// Its changes, in their order.
    pub changes: Vec<Change>,
}

/// The state of a watcher after its latest reply.
#[derive(Clone, Copy, Debug)]
pub struct Watcher {
    /// The node of its latest request.
    pub node: Node,
    /// The line of its latest reply.
    pub replied: Moment,
    /// The next revision that it wants; `None` after an error or a compaction.
    pub next: Option<u64>,
    /// Since when its stream has been open and empty, ns.
    pub quiet_ns: u64,
    /// As in a batch.
    previous: u64,
}

/// The state of the store at a revision.
#[derive(Debug)]
pub struct Listing {
    /// Its line.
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
pub struct Watches {
    /// Its changes.
    pub changes: Changes,
    /// What watchers got, in the order of the history.
    pub batches: Vec<Batch>,
    /// Each watcher, by its number.
    pub watchers: BTreeMap<u64, Watcher>,
    /// Each reply of an open stream: its line, its node, and the revision that is wanted next.
    pub(crate) positions: Vec<(u64, Node, u64)>,
    /// The listings.
    pub listings: Vec<Listing>,
    /// Keys and values.
    pub values: Values,
    /// The line of the first reply that does not have the form of its request.
    pub unreadable: Option<u64>,
    /// By client: the first parts of a long reply.
    parts: BTreeMap<u32, Vec<Value>>,
}

impl Watches {
    /// Takes a client's `put` or `remove`, or its reply.
    pub fn change(&mut self, request: &RecordedRequest, value: &Value) {
        let effect = self.effect(&value["key"], &value["value"]);
        let revision = value["revision"].as_u64();
        let found_nothing = effect.1.is_none() && value.get("revision") == Some(&Value::Null);
        match request.kind == Kind::Ok && revision.is_none() && !found_nothing {
            true => drop(self.unreadable.get_or_insert(request.at.index)),
            false => self.changes.request(request, effect, revision),
        }
    }

    /// Takes the first events or entries of a long reply.
    pub fn part(&mut self, client: u32, items: &[Value]) {
        self.parts.entry(client).or_default().extend_from_slice(items);
    }

    /// Takes a watcher's request, or its reply.
    pub fn watch(&mut self, request: &RecordedRequest, value: &Value) {
        if request.kind != Kind::Invoke && self.reply(request, value).is_none() {
            self.unreadable.get_or_insert(request.at.index);
        }
    }

    /// Takes a client's `list`, or its reply.
    pub fn list(&mut self, request: &RecordedRequest, value: &Value) {
        if request.kind == Kind::Ok && self.listing(request, &value["listing"]).is_none() {
            self.unreadable.get_or_insert(request.at.index);
        }
    }

    /// An effect in words: `key 4 = 17`, `key 4 removed`.
    pub fn text(&self, (key, value): Effect) -> String {
        let value = value.map_or("removed".to_owned(), |value| format!("= {}", self.values.text(value)));
        format!("key {} {value}", self.values.text(key))
    }

    fn reply(&mut self, reply: &RecordedRequest, value: &Value) -> Option<()> {
        let (number, from) = (value["watcher"].as_u64()?, value["from"].as_u64()?);
        let (node, replied) = (reply.node, reply.at);
        let opened = Watcher { node, replied, next: None, quiet_ns: reply.asked.time, previous: reply.asked.index };
        let goes_on = |old: &Watcher| value["open"] != true && old.node == node && old.next == Some(from);
        let old = self.watchers.insert(number, opened).filter(goes_on).unwrap_or(opened);
        if reply.kind != Kind::Ok || value["changes"]["compacted"].is_u64() {
            return Some(());
        }
        let events = self.items(reply.client, &value["changes"]["events"])?;
        let changes: Vec<Change> = events.iter().map(|event| self.event(event)).collect::<Option<_>>()?;
        let mut watcher = Watcher { replied, next: Some(from), ..old };
        if let Some(last) = changes.iter().map(|change| change.revision).max() {
            watcher.next = Some(from.max(last.saturating_add(1)));
            (watcher.quiet_ns, watcher.previous) = (replied.time, replied.index);
            for change in &changes {
                self.changes.sight(*change, reply);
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
        self.positions.extend(watcher.next.map(|next| (replied.index, node, next)));
        self.watchers.insert(number, watcher);
        Some(())
    }

    fn listing(&mut self, reply: &RecordedRequest, listing: &Value) -> Option<()> {
        let (items, revision) = (self.items(reply.client, &listing["entries"])?, listing["revision"].as_u64()?);
        let entry = |entry: &Value| Some((self.values.place(entry.get(0)?), self.values.place(entry.get(1)?)));
        let entries = items.iter().map(entry).collect::<Option<_>>()?;
        self.changes.compare(reply, revision, u64::lt);
        self.listings.push(Listing { line: reply.at.index, node: reply.node, revision, entries });
        Some(())
    }

    /// A list with its earlier parts.
    fn items(&mut self, client: u32, last: &Value) -> Option<Vec<Value>> {
        let mut items = self.parts.remove(&client).unwrap_or_default();
        items.extend_from_slice(last.as_array()?);
        Some(items)
    }

    fn event(&mut self, event: &Value) -> Option<Change> {
        Some(Change { revision: event.get(0)?.as_u64()?, effect: self.effect(event.get(1)?, event.get(2)?) })
    }

    fn effect(&mut self, key: &Value, value: &Value) -> Effect {
        (self.values.place(key), (!value.is_null()).then(|| self.values.place(value)))
    }
}
