//! No lost update: holders of a lock load a resource, and store a new value based on it. If two stores that took effect
//! are based on the same value, one has overwritten the other unseen (Berenson et al. 1995). A lease alone can't
//! prevent that, because its holder may stall; the resource has to check fencing tokens (Kleppmann 2016).
//!
//! A store took effect if it was acknowledged, or if a load returned its value. Each store has a value of its own.
//!
//! The checker runs at the end, on the loads and stores in the ledger. Keys and values are interned as [`Id`]s.

use std::collections::{BTreeMap, BTreeSet};

use crate::ledger::messages::Id;
use crate::ledger::resources::{Load, Store};
use crate::op::Kind;
use crate::proof::{CitedOp, OpRef, Proof};
use crate::property::{Finding, HistoryEnd, Property};
use crate::tally::{Tally, ViolationKind};

struct NoLostUpdate;

/// A store that took effect.
#[derive(Clone, Copy)]
struct Update<'a> {
    store: &'a Store,
    /// The load from which the stored value was computed.
    base: Load,
    /// The line that proves that the store took effect.
    line: u64,
}

/// A checker of `no-lost-update`.
pub(crate) fn no_lost_update() -> Box<dyn Property> {
    Box::new(NoLostUpdate)
}

impl Property for NoLostUpdate {
    fn finish(self: Box<Self>, end: &HistoryEnd<'_>) -> Finding {
        let mut tally = Tally::new();
        let first_loads = check_loads(&mut tally, end);

        let mut first_update_by_base = BTreeMap::new();
        let mut updated_keys = BTreeSet::new();
        let mut exercised = 0;
        for store in unrefused_stores(end) {
            let Some(update) = Update::if_effective(store, &first_loads) else { continue };

            // Only a key's second and later updates can lose one, and so test the property.
            if !updated_keys.insert(store.key) {
                exercised += 1;
            }

            // A second update from the same value of a key has overwritten the first.
            let first = *first_update_by_base.entry((store.key, update.base.value)).or_insert(update);
            if !std::ptr::eq(first.store, store) {
                tally.add(None, ViolationKind::Independent, update.line, || lost_update_proof(first, update, end));
            }
        }
        Finding::of_safety(tally, exercised)
    }
}

impl<'a> Update<'a> {
    /// The update that a store made, if it is based on a load and is known to have taken effect.
    fn if_effective(store: &'a Store, first_loads: &BTreeMap<(Id, Id), u64>) -> Option<Self> {
        let line = if store.request.kind == Kind::Ok {
            store.request.at.index
        } else {
            *first_loads.get(&(store.key, store.value))?
        };
        Some(Update { store, base: store.base?, line })
    }
}

/// The stores that may have taken effect, in the order of their requests.
fn unrefused_stores<'a>(end: &HistoryEnd<'a>) -> impl DoubleEndedIterator<Item = &'a Store> {
    end.ledger.resources.stores.values().filter(|store| store.request.kind != Kind::Fail)
}

/// Reports loads of values that no store had written yet. Returns the line of the first load of each key
/// and value.
fn check_loads(tally: &mut Tally<Proof>, end: &HistoryEnd<'_>) -> BTreeMap<(Id, Id), u64> {
    // In reverse, so that the earliest request for a value stays in the map.
    let first_requests: BTreeMap<(Id, Id), u64> =
        unrefused_stores(end).rev().map(|store| ((store.key, store.value), store.request.asked.index)).collect();

    let mut first_loads = BTreeMap::new();
    for load in &end.ledger.resources.loads {
        let Some(value) = load.value else { continue };
        first_loads.entry((load.key, value)).or_insert(load.line);

        let requested = first_requests.get(&(load.key, value));
        if requested.is_none_or(|line| *line > load.line) {
            tally.add(None, ViolationKind::Independent, load.line, || {
                invented_value_proof(load, requested.is_some(), end)
            });
        }
    }
    first_loads
}

/// Explains that two updates replaced the same value.
fn lost_update_proof(first: Update<'_>, second: Update<'_>, end: &HistoryEnd<'_>) -> Proof {
    let text = |id| end.ledger.resources.values.text(id);
    let base = first.base.value.map_or("null".to_owned(), text);
    let key = text(first.store.key);
    let [one, other] = [first, second].map(|update| update.store.request);
    let sentence = format!(
        "clients {} and {} both replaced {base} in resource {key}, so one update is lost",
        one.client, other.client
    );

    // Show both loads and both effects, in the order of the history.
    let mut facts = Vec::new();
    for update in [first, second] {
        let value = text(update.store.value);
        facts.push((update.base.line, format!("it computes {value} from {base}")));
        facts.push((update.line, format!("{value} took effect")));
    }
    facts.sort();
    let cited_ops = facts.into_iter().map(|(line, fact)| CitedOp::find(OpRef::Line(line), fact)).collect();

    let mut nodes = vec![other.node, one.node];
    nodes.dedup();
    Proof { sentence, cited_ops, nodes, messages: Vec::new(), shape: "lost-update", consequence_of: None }
}

/// Explains that a load returned a value which no store can have written by then.
fn invented_value_proof(load: &Load, is_stored_later: bool, end: &HistoryEnd<'_>) -> Proof {
    let resources = &end.ledger.resources;
    let text = |id| resources.values.text(id);
    let name = end.name(load.node);
    let value = load.value.map(text).unwrap_or_default();
    let key = text(load.key);
    let why =
        if is_stored_later { "before any accepted request stored it" } else { "though no accepted request stored it" };
    let sentence = format!("{name} returned {value} for resource {key}, {why}");

    // If a store of this value was refused, show that too.
    let refused = resources
        .stores
        .values()
        .find(|store| store.request.kind == Kind::Fail && store.key == load.key && Some(store.value) == load.value);
    let refusal =
        refused.map(|store| CitedOp::find(OpRef::Line(store.request.at.index), "a refused store must not take effect"));
    let cited_ops = refusal.into_iter().chain([CitedOp::find(OpRef::Line(load.line), "this is impossible")]).collect();
    Proof { sentence, cited_ops, nodes: vec![load.node], messages: Vec::new(), shape: "invented", consequence_of: None }
}
