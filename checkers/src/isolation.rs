//! Checks the isolation of transactions on lists and registers, by the dependencies between them (Adya 1999; Kingsbury
//! and Alvaro 2020).
//!
//! The ledger keeps the transactions. At the end, one `analysis` decides all `levels`. It traces each read to its write
//! (`versions`), builds the `graph` of the certain dependencies, and looks for `cycles`. Where no read shows the order
//! of some writes, a `search` finds one or proves that there is none. So a level only holds if there is an order that
//! explains every read.
//!
//! Transactions are numbered in the order in which they ended, and their micro-operations in one sequence. All
//! submodules identify them by these numbers.

pub(crate) mod analysis;
mod anomalies;
mod cycles;
mod flat_lists;
mod graph;
pub(crate) mod levels;
mod order;
mod search;
mod versions;
mod visibility;
mod witness;

use crate::steps::Actor;
use crate::verdict::{Bar, Judgement, OTHER_WORKLOAD, PropertyVerdict, Standing, Step, Witness};
use levels::{LEVELS, Level};

/// The property for one of Elle's consistency models, by any of its names; `None` if temblor can't decide that model.
pub fn property_of(model: &str) -> Option<&'static str> {
    let model = model.strip_prefix(':').unwrap_or(model);
    let is_meant = |name: &&str| name.eq_ignore_ascii_case(model);
    LEVELS.iter().find(|level| is_meant(&level.name) || level.aliases.iter().any(is_meant)).map(|level| level.name)
}

/// The properties that are isolation levels, each after all that it implies.
pub fn levels() -> impl Iterator<Item = &'static str> {
    LEVELS.iter().map(|level| level.name)
}

/// Whether a property is an isolation level.
pub fn is_level(property: &str) -> bool {
    Level::named(property).is_some()
}

/// The transactions of a witness in the order of their cycle, each as its step and its bar. Empty if the witness is not
/// a cycle.
///
/// The fact of each step describes the edge to the next one, and its bar `is_wrong` if that edge is a missed write
/// (rw). The witness's other steps of clients are evidence for the edges.
pub fn cycle(witness: &Witness) -> Vec<(&Step, &Bar)> {
    let transactions = witness.steps.iter().filter(|step| matches!(step.actor(), Actor::Client(_)));
    let bar_named = |name: String| witness.bars.iter().find(|bar_named| bar_named.what == name);

    // The members of the cycle come first, and only they have bars, which are named T1, T2 and so on.
    let members = transactions.enumerate().map_while(|(index, step)| Some((step, bar_named(witness::name(index))?)));
    if anomalies::is_cycle(&witness.shape) { members.collect() } else { Vec::new() }
}

/// The weakest levels that are broken, among the common and the promised ones.
pub fn weakest_broken(properties: &[PropertyVerdict]) -> Vec<&PropertyVerdict> {
    let broken = levels_with(properties, Judgement::Invalid);
    let is_weakest = |level: &Level| !broken.iter().any(|(other, _)| *other != level && level.implies(other));
    broken.iter().filter(|(level, _)| is_weakest(level)).map(|(_, verdict)| *verdict).collect()
}

/// The strongest levels that held, among the common and the promised ones. Empty if nothing could have broken any.
pub fn classification(properties: &[PropertyVerdict]) -> Vec<String> {
    let held = levels_with(properties, Judgement::Valid);
    if held.iter().all(|(_, verdict)| verdict.exercised == 0) && levels_with(properties, Judgement::Invalid).is_empty()
    {
        return Vec::new();
    }
    let is_strongest = |level: &Level| !held.iter().any(|(other, _)| *other != level && other.implies(level));
    let prefix = if levels_with(properties, Judgement::Unknown).is_empty() { "" } else { "at least " };
    let strongest = held.iter().filter(|(level, _)| is_strongest(level)).map(|(level, _)| level.name);
    strongest.chain(held.is_empty().then_some("none")).map(|name| format!("{prefix}{name}")).collect()
}

/// The common and the promised levels with this judgement.
fn levels_with(properties: &[PropertyVerdict], judgement: Judgement) -> Vec<(&'static Level, &PropertyVerdict)> {
    let levels = properties.iter().filter_map(|verdict| Some((Level::named(&verdict.property)?, verdict)));
    let reported = levels.filter(|(level, verdict)| level.is_common || verdict.standing != Standing::NotPromised);
    reported
        .filter(|(_, verdict)| verdict.judgement == judgement && verdict.reason.as_deref() != Some(OTHER_WORKLOAD))
        .collect()
}
