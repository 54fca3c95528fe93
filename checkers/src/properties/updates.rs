//! No lost update: holders of a lock load a resource, and store a new value based on it. If two stores that took effect are based on
//! the same value, one has overwritten the other unseen (Berenson et al. 1995). A lease alone can't prevent that, because its holder
//! may stall; the resource has to check fencing tokens (Kleppmann 2016).
//!
//! A store took effect if it was acknowledged, or if a load returned its value. Each store has a value of its own.

use std::collections::{BTreeMap, BTreeSet};

use crate::ledger::messages::Id;
use crate::ledger::resources::{Load, Store};
use crate::op::Kind;
use crate::proof::{OpRef, Point, Proof};
use crate::property::{Ending, Finding, Property};
use crate::tally::{Rank, Tally};

struct NoLostUpdate;

/// A store that took effect.
#[derive(Clone, Copy)]
struct Update<'a> {
    store: &'a Store,
    base: Load,
    /// The line that proves its effect.
    line: u64,
}

/// A checker of `no-lost-update`.
pub fn no_lost_update() -> Box<dyn Property> {
    Box::new(NoLostUpdate)
}

impl Property for NoLostUpdate {
    fn finish(self: Box<Self>, end: &Ending<'_>) -> Finding {
        let (resources, mut tally) = (&end.ledger.resources, Tally::new());
        let possible = || resources.stores.values().filter(|store| store.request.kind != Kind::Fail);
        let asked: BTreeMap<(Id, Id), u64> =
            possible().rev().map(|store| ((store.key, store.value), store.request.asked.index)).collect();
        let mut loaded = BTreeMap::new();
        for load in &resources.loads {
            let Some(value) = load.value else { continue };
            loaded.entry((load.key, value)).or_insert(load.line);
            let asked = asked.get(&(load.key, value));
            if asked.is_none_or(|asked| *asked > load.line) {
                tally.add(None, Rank::First, load.line, || invented(load, asked.is_some(), end));
            }
        }
        let updates = possible().filter_map(|store| {
            let acknowledged = (store.request.kind == Kind::Ok).then_some(&store.request.at.index);
            let line = *acknowledged.or_else(|| loaded.get(&(store.key, store.value)))?;
            Some(Update { store, base: store.base?, line })
        });
        let (mut firsts, mut updated, mut exercised) = (BTreeMap::new(), BTreeSet::new(), 0);
        for update in updates {
            exercised += u64::from(!updated.insert(update.store.key));
            let first: Update<'_> = *firsts.entry((update.store.key, update.base.value)).or_insert(update);
            if !std::ptr::eq(first.store, update.store) {
                tally.add(None, Rank::First, update.line, || lost(first, update, end));
            }
        }
        Finding::of_safety(tally, exercised)
    }
}

fn lost(first: Update<'_>, second: Update<'_>, end: &Ending<'_>) -> Proof {
    let text = |id| end.ledger.resources.values.text(id);
    let (base, key) = (first.base.value.map_or("null".to_owned(), text), text(first.store.key));
    let [one, other] = [first, second].map(|update| update.store.request);
    let sentence = format!(
        "clients {} and {} both replaced {base} in resource {key}, so one update is lost",
        one.client, other.client
    );
    let steps = |update: Update<'_>| {
        let value = text(update.store.value);
        [(update.base.line, format!("it computes {value} from {base}")), (update.line, format!("{value} took effect"))]
    };
    let mut steps = [first, second].map(steps).concat();
    steps.sort();
    let points = steps.into_iter().map(|(line, fact)| Point::find(OpRef::Line(line), fact)).collect();
    let mut nodes = vec![other.node, one.node];
    nodes.dedup();
    Proof { sentence, points, nodes, messages: Vec::new(), shape: "lost-update", consequence_of: None }
}

fn invented(load: &Load, is_stored_later: bool, end: &Ending<'_>) -> Proof {
    let resources = &end.ledger.resources;
    let text = |id| resources.values.text(id);
    let (name, value, key) = (end.name(load.node), load.value.map(text).unwrap_or_default(), text(load.key));
    let why =
        if is_stored_later { "before any accepted request stored it" } else { "though no accepted request stored it" };
    let sentence = format!("{name} returned {value} for resource {key}, {why}");
    let is_refused =
        |store: &&Store| store.request.kind == Kind::Fail && (store.key, Some(store.value)) == (load.key, load.value);
    let refused = resources.stores.values().find(is_refused);
    let refusal =
        refused.map(|store| Point::find(OpRef::Line(store.request.at.index), "a refused store must not take effect"));
    let points = refusal.into_iter().chain([Point::find(OpRef::Line(load.line), "this is impossible")]).collect();
    Proof { sentence, points, nodes: vec![load.node], messages: Vec::new(), shape: "invented", consequence_of: None }
}
