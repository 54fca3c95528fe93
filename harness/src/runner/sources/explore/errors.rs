//! The worklist of errors: one item for each call that can fail. The first calls of each kind come first.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;

use temblor_workloads::faults::name_of;
use temblor_workloads::plan::{Call, Kind};

use super::counts::Explored;
use super::plans::Lineage;
use super::states::{Recording, State};
use super::ways::Ways;
use crate::runner::sources::worklist::{Context, Entry, Expiry, Outcome, Results, Urgency};
use crate::testbed::disk::served::{Period, Progress};

/// The items below this rank get more turns.
const URGENT: u32 = 3;
/// So many calls of a kind are all listed. Of later ones, each recording has another sample.
const LISTED: u32 = 32;
const QUEUE_MAX: usize = 20_000;
/// An item keeps the recording of its base in memory, so that must be smaller than this, in bytes.
const BASE_MAX: u64 = 16_000_000;

#[derive(Debug, Default)]
pub(super) struct Errors {
    results: Results,
    context: Context,
    /// By their places and their arrival.
    queue: BTreeMap<((Urgency, u32), u64), Item>,
    arrivals: u64,
    /// The keys of the items that wait or run.
    open: HashSet<String>,
}

/// An error at one call.
#[derive(Clone, Debug)]
pub(super) struct Item {
    entry: Entry,
    /// It ends with the error.
    pub lineage: Lineage,
    pub progress: Progress,
    /// The crash before it, if it is in a recovery or later.
    pub base: Option<Arc<State>>,
}

impl Item {
    pub fn is_urgent(&self) -> bool {
        self.entry.rank < URGENT
    }
}

impl Errors {
    /// Lists the calls of a recording that began with this state.
    pub fn add(&mut self, recording: &Recording, base: Option<&State>, ways: Ways, counts: &mut Explored) {
        let Recording { lineage, recorded, number, .. } = recording;
        if lineage.error().is_some()
            || !ways.no_room && !ways.io_error
            || base.is_some_and(|base| base.recording.recorded.memory > BASE_MAX)
        {
            return;
        }
        let (calls, base) =
            (&recorded.points.calls[base.map_or(0, |base| base.calls().len())..], base.cloned().map(Arc::new));
        let (mut seen, mut recent) = (HashMap::<String, u32>::new(), [const { String::new() }; 2]);
        for call in calls {
            let label = call.label();
            if label != recent[1] {
                recent = [std::mem::take(&mut recent[1]), label.clone()];
            }
            let Some(period) = call.progress.period.filter(|_| call.can_fail) else { continue };
            // An error in the recovery of an empty store must not stand for all others.
            let data = if base.is_some() && call.progress.ended > 0 { " with data" } else { "" };
            let kind = format!("{period:?}{data}: {label} after {}", recent[0]);
            let [of_label, of_kind] = [format!("{period:?}: {label}"), kind.clone()]
                .map(|key| *seen.entry(key).and_modify(|nth| *nth += 1).or_default());
            if of_kind >= LISTED
                && !(u64::from(of_kind) + number).is_multiple_of((of_kind.next_power_of_two() / 8).into())
            {
                continue;
            }
            for error in ways.errors(call, lineage.name()) {
                let (fault, is_rare) =
                    (name_of(&error), matches!(error, Kind::FsyncError { .. }) && call.call != Call::Sync);
                let later = match period {
                    Period::Service | Period::Recovery | Period::Closing => 0,
                    _ => 2,
                };
                let rank = of_label.min(2 + of_kind) + later + u32::from(is_rare) + (call.progress.sent / 100) as u32;
                let entry =
                    Entry { key: format!("{fault}: {kind} #{of_kind}"), rank, expiry: Expiry::Never, is_own: true };
                if self.queue.len() < QUEUE_MAX && self.open.insert(entry.key.clone()) {
                    counts.items_of(period, fault).listed +=
                        u64::from(self.results.tries(&entry.key, &self.context) == 0);
                    self.push(Item {
                        entry,
                        lineage: lineage.with_error(call, error),
                        progress: call.progress,
                        base: base.clone(),
                    });
                }
            }
        }
    }

    fn push(&mut self, item: Item) {
        self.arrivals += 1;
        self.queue.extend(self.results.place(&item.entry, &self.context).map(|place| ((place, self.arrivals), item)));
    }

    /// Whether the next item is among the first of its kind; `None` if there is none.
    pub fn is_urgent(&self) -> Option<bool> {
        self.queue.keys().next().map(|(place, _)| *place < (Urgency::Untried, URGENT))
    }

    pub fn next(&mut self) -> Option<Item> {
        self.queue.pop_first().map(|(_, item)| item)
    }

    /// Takes the outcome of an item. If its call did not come, it gets a second try without the name of its file.
    pub fn end(&mut self, mut item: Item, outcome: Outcome, counts: &mut Explored) {
        let is_first = self.results.tries(&item.entry.key, &self.context) == 0;
        self.results.record(&item.entry.key, &self.context, outcome, 0);
        let items = counts.items_of(
            item.progress.period.expect("it was listed with one"),
            name_of(&item.lineage.error().expect("it has one").fault),
        );
        items.tried += u64::from(is_first && outcome != Outcome::NotTried);
        items.count(outcome);
        if is_first && outcome == Outcome::NotMet {
            item.lineage = item.lineage.without_names();
            self.arrivals += 1;
            self.queue.insert(((Urgency::Untried, item.entry.rank + 1), self.arrivals), item);
        } else {
            self.open.remove(&item.entry.key);
        }
    }
}
