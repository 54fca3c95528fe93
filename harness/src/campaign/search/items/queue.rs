//! Chooses the next items of a worklist.
//!
//! Similar items form classes, from wide to narrow. An item's *level* is the widest of its classes that no item has
//! covered yet. Every other pick takes the best rank. The others are drawn from the lowest level, because any ranking
//! buries some bugs.

use std::collections::{HashMap, HashSet};

use foldhash::fast::RandomState;
use temblor_workloads::draw::items::{ChainPosition, Item};
use temblor_workloads::generator::Generator;

use super::Wanted;
use crate::campaign::search::failed_recoveries::RecoveryGoal;
use crate::campaign::search::ownership::Claim;
use crate::runner::sources::worklist::Urgency;

/// What each level adds to a rank. The last is for items without a new class.
const LEVEL_PENALTIES: [u32; 5] = [0, 1, 2, 6, 10];
/// What each earlier try adds, so that repetitions go round the whole list.
const PENALTY_PER_TRY: u32 = 8;
/// A class is covered by one verdict, or by this many tries that were not met.
const MISSES_MAX: u32 = 2;

/// An item that may run now.
#[derive(Clone, Copy, Debug)]
pub(super) struct QueuedItem<'a> {
    /// The item's position in the worklist.
    pub list_index: usize,
    pub item: &'a Item,
    /// Whether the item is this shard's work.
    pub claim: Claim,
    /// The failed recovery that the item has to reproduce, if screening has added it.
    pub goal: Option<&'a RecoveryGoal>,
    /// How much the item needs a run, given its earlier results.
    pub urgency: Urgency,
    /// How often the item has been tried in vain, or repeated.
    pub tries: u32,
    /// Where in a chain the item may run.
    pub position: ChainPosition,
}

/// The items that may run now. A queue is built anew for each plan.
#[derive(Debug)]
pub(super) struct Queue<'a> {
    /// The items, in the order of the list.
    pub waiting: Vec<QueuedItem<'a>>,
    /// How many picks the search has made.
    pub picks: u64,
    /// Whether the recordings are made under another workload, whose steps come more or less often.
    pub has_other_requests: bool,
    /// How often each class was missed. A verdict, or an item that is running, counts as [`MISSES_MAX`].
    misses_by_class: HashMap<u32, u32, RandomState>,
    rng: Generator,
}

impl QueuedItem<'_> {
    /// Whether the item still lacks a result, so that its run is no mere repetition.
    pub(crate) fn is_open(&self) -> bool {
        self.urgency <= Urgency::Missed
    }

    pub(crate) fn is_first_try(&self) -> bool {
        self.is_open() && self.tries == 0
    }

    /// Whether this is the first try of an item that comes before the recordings.
    fn is_early(&self) -> bool {
        self.item.is_early() && self.is_first_try()
    }

    /// Whether the item is a first recording with a short prelude, which the first workload makes on behalf of all.
    pub(crate) fn is_shared_recording(&self) -> bool {
        self.item.is_recording() && self.item.is_short() && self.is_open()
    }

    /// The item's sort key if it is at this level.
    fn order(&self, level: usize) -> (Urgency, u32) {
        let urgency = match self.urgency {
            Urgency::Old | Urgency::Missed => Urgency::Untried,
            other => other,
        };
        let rank = self.item.rank + LEVEL_PENALTIES[level];
        (urgency, rank.saturating_add(self.tries.saturating_mul(PENALTY_PER_TRY)))
    }
}

impl<'a> Queue<'a> {
    pub(super) fn new(picks: u64, seed: u64) -> Self {
        Self {
            waiting: Vec::new(),
            picks,
            has_other_requests: false,
            misses_by_class: HashMap::default(),
            rng: Generator::new(seed),
        }
    }

    /// Adds an item to the coverage of its classes. One without an urgency is running, or done.
    pub(super) fn count(&mut self, item: &Item, urgency: Option<Urgency>) {
        let misses = match urgency {
            None | Some(Urgency::Repeated) => MISSES_MAX,
            Some(Urgency::Missed) => 1,
            Some(_) => return,
        };
        item.classes.iter().for_each(|class| *self.misses_by_class.entry(*class).or_default() += misses);
    }

    /// Whether some pair of a step and a fault has yet to be tried, or recorded.
    pub(crate) fn has_untried_pairs(&self) -> bool {
        self.waiting.iter().any(|queued| queued.is_open() && self.level(queued.item) == 0)
    }

    /// Keeps only the first of these groups that has any items: this shard's open items, those of other shards, and
    /// this shard's repetitions.
    pub(crate) fn keep_most_needed(&mut self) {
        // Helping with another shard's situation costs a recording, so a shard finishes one before it records the next.
        let need = |queued: &QueuedItem<'_>| {
            let is_extra_recording = queued.claim != Claim::Own && queued.item.is_recording();
            (!queued.is_open(), queued.claim, is_extra_recording, is_extra_recording && !queued.item.is_short())
        };
        let greatest_need = self.waiting.iter().map(need).min();
        self.waiting.retain(|queued| Some(need(queued)) == greatest_need);
    }

    /// Drops the items that the next plan may not try.
    pub(super) fn keep(&mut self, wanted: Wanted<'_>) {
        // The first workload tries most items, so their steps should be counted with its requests.
        let may_record = !self.has_other_requests || self.waiting.iter().all(|queued| queued.item.is_recording());
        let is_left_to_first_workload =
            |queued: &QueuedItem<'_>| queued.is_shared_recording() && queued.urgency != Urgency::Unfinished;
        self.waiting.retain(|queued| wanted(queued) && (may_record || !is_left_to_first_workload(queued)));
    }

    /// Takes the items of the next plan, in their order.
    pub(crate) fn take_chain(&mut self, length_max: usize) -> Vec<QueuedItem<'a>> {
        if length_max > 1
            && let Some(alone) = self.take_best_if_alone()
        {
            return vec![alone];
        }

        // The other items must have the first one's role, and a position in the chain that is still free.
        let Some(first) = self.take(|_| true) else { return Vec::new() };
        let mut chain = vec![first];
        while first.position != ChainPosition::Alone && chain.len() < length_max {
            let is_free = |position| match position {
                ChainPosition::First | ChainPosition::Last => chain.iter().all(|taken| taken.position != position),
                _ => position == ChainPosition::Anywhere,
            };
            let urgency_limit = first.urgency.max(Urgency::Missed);
            match self.take(|next| {
                next.item.role() == first.item.role() && next.urgency <= urgency_limit && is_free(next.position)
            }) {
                Some(next) => chain.push(next),
                None => break,
            }
        }
        chain.sort_by_key(|queued| queued.position);
        chain
    }

    /// Takes the best item if it needs a run of its own while others don't. Otherwise their chains would skip it again
    /// and again.
    fn take_best_if_alone(&mut self) -> Option<QueuedItem<'a>> {
        let best = self.best(|_| true)?;
        let has_chains =
            self.waiting.iter().any(|queued| queued.position == ChainPosition::Anywhere && !queued.item.is_sweep());
        (best.position == ChainPosition::Alone && best.claim == Claim::Own && has_chains).then(|| self.remove(best))
    }

    /// Takes the next item that fits: the best one, or at every other pick a random one.
    fn take(&mut self, fits: impl Fn(&QueuedItem<'_>) -> bool) -> Option<QueuedItem<'a>> {
        let mut picked = self.best(&fits)?;
        if picked.claim != Claim::Own {
            // The item's owner goes by ranks and levels, so a random item is the least likely to be done twice.
            let candidates = Vec::from_iter(self.waiting.iter().copied().filter(fits));
            picked = candidates[self.rng.random_range(0..candidates.len())];
        } else if picked.urgency >= Urgency::Untried && !picked.item.is_recording() && !picked.is_early() {
            // Urgent items, early ones and recordings keep their order.
            self.picks += 1;
            if self.picks.is_multiple_of(2) {
                picked = self.draw(fits).unwrap_or(picked);
            }
        }
        Some(self.remove(picked))
    }

    fn remove(&mut self, picked: QueuedItem<'a>) -> QueuedItem<'a> {
        let position =
            self.waiting.binary_search_by_key(&picked.list_index, |queued| queued.list_index).expect("it was waiting");
        self.waiting.remove(position);
        self.count(picked.item, None);
        picked
    }

    /// The first item with the lowest order, among those that fit.
    fn best(&self, fits: impl Fn(&QueuedItem<'_>) -> bool) -> Option<QueuedItem<'a>> {
        let mut best = None;
        for queued in &self.waiting {
            // Levels are slow to look up, and most items would lose even at level 0.
            let is_beaten = best.is_some_and(|(order, _)| order <= queued.order(0));
            if is_beaten || !fits(queued) {
                continue;
            }

            let order = queued.order(self.level(queued.item));
            if best.is_none_or(|(best_order, _)| order < best_order) {
                best = Some((order, *queued));
            }
        }
        best.map(|(_, queued)| queued)
    }

    /// Draws a situation, and one of its items of the lowest level. Those that no build has tried come first.
    fn draw(&mut self, fits: impl Fn(&QueuedItem<'_>) -> bool) -> Option<QueuedItem<'a>> {
        let mut lowest = None;
        let mut candidates = Vec::new();
        for queued in
            self.waiting.iter().filter(|queued| queued.is_open() && !queued.item.is_of_calls() && fits(queued))
        {
            let tier = (self.level(queued.item), !queued.item.is_short(), queued.urgency);
            if lowest.is_none_or(|lowest| tier < lowest) {
                lowest = Some(tier);
                candidates.clear();
            }
            if lowest == Some(tier) {
                candidates.push(*queued);
            }
        }
        if candidates.is_empty() {
            return None;
        }

        let situations: HashSet<_, RandomState> = candidates.iter().map(|queued| &queued.item.situation).collect();
        let mut situations = Vec::from_iter(situations);
        situations.sort_unstable();
        let situation = situations[self.rng.random_range(0..situations.len())];
        candidates.retain(|queued| queued.item.situation == *situation);
        Some(candidates[self.rng.random_range(0..candidates.len())])
    }

    /// The position of the item's widest class that is not covered yet. An item without a step is at level 0.
    fn level(&self, item: &Item) -> usize {
        if item.classes.is_empty() && item.step().is_none() {
            return 0;
        }
        // An item that counts calls is unreliable under another workload than the recorded one, so it comes last.
        if self.has_other_requests && item.counts_steps() {
            return LEVEL_PENALTIES.len() - 1;
        }
        let is_open = |class: &u32| self.misses_by_class.get(class).is_none_or(|misses| *misses < MISSES_MAX);
        item.classes.iter().position(is_open).unwrap_or(LEVEL_PENALTIES.len() - 1)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use temblor_workloads::draw::Wishes;
    use temblor_workloads::draw::items::{ItemPlanner, Recordings, Step};

    use super::{ChainPosition, Claim, Item, Queue, QueuedItem, Urgency};
    use crate::config::options::SystemArgs;
    use crate::systems::System;

    /// The aimed items of a system that takes the same steps in all situations.
    fn list() -> (ItemPlanner, Vec<Item>) {
        list_under(&["all"])
    }

    fn list_under(faults: &[&str]) -> (ItemPlanner, Vec<Item>) {
        let args = SystemArgs { algorithm: "etcd".to_owned(), over: None, fanout: None, http: false };
        let system = System::find(&args, None).unwrap();
        let nemesis = faults.iter().map(|name| (*name).to_owned()).collect();
        let wishes = Wishes { workload: "lin-kv".to_owned(), nemesis, ..Wishes::default() };
        let mut planner = ItemPlanner::new(system.setting(system.node_names(3)), wishes).unwrap();
        planner.has_disks = true;
        planner.compares_replicas = true;

        let steps = Step::of_events(
            [(0, "disk:write log", 9), (1, "disk:sync log", 9), (2, "disk:rename head", 1)].into_iter(),
        );
        let recordings = planner.list(&Recordings::new()).into_iter().map(|item| (item.situation, steps.clone()));
        let items = planner.list(&recordings.collect()).into_iter().filter(|item| item.step().is_some()).collect();
        (planner, items)
    }

    fn queue(items: &[Item]) -> Queue<'_> {
        let mut queue = Queue::new(0, 1);
        for (list_index, item) in items.iter().enumerate() {
            queue.waiting.push(QueuedItem {
                list_index,
                item,
                claim: Claim::Own,
                goal: None,
                urgency: Urgency::Untried,
                tries: 0,
                position: item.position,
            });
        }
        queue
    }

    #[test]
    fn a_level_is_covered_after_twice_as_many_picks_as_it_has_classes() {
        let (_, items) = list();
        for level in 0..2 {
            let classes = BTreeSet::from_iter(items.iter().filter_map(|item| item.classes.get(level)));
            assert!(2 * classes.len() < items.len());

            let mut queue = queue(&items);
            let picks = (0..2 * classes.len()).map(|_| queue.take_chain(1)[0].item);
            assert_eq!(BTreeSet::from_iter(picks.filter_map(|item| item.classes.get(level))), classes);
        }
    }

    #[test]
    fn a_prelude_that_brings_another_event_makes_another_state() {
        let (planner, _) = list();
        let situations = ["is far behind (250 writes)", "is far behind (250 writes, restarts)"];
        for (extra, is_same_state) in [("disk:sync index", true), ("snapshot-received", false)] {
            let shorter = Step::of_events([(1, "disk:rename head", 1)].into_iter());
            let longer = Step::of_events([(0, extra, 1), (1, "disk:rename head", 1)].into_iter());
            let items = planner.list(&situations.map(str::to_owned).into_iter().zip([shorter, longer]).collect());

            let renames = Vec::from_iter(items.iter().filter(|item| item.text == "crash after rename head"));
            assert_eq!(renames[0].classes[..2], renames[1].classes[..2]);
            assert_eq!(renames[0].classes[2] == renames[1].classes[2], is_same_state);
        }
    }

    #[test]
    fn another_workload_draws_first_occurrences() {
        let (_, items) = list();
        for has_other_requests in [false, true] {
            let mut queue = Queue { has_other_requests, ..queue(&items) };
            let picks = Vec::from_iter((0..60).map(|_| queue.take_chain(1)[0].item));
            let mut drawn = picks.iter().skip(1).step_by(2);
            assert_eq!(drawn.any(|item| item.counts_steps()), !has_other_requests);
        }
    }

    #[test]
    fn another_workload_records_only_if_it_has_nothing_else_to_try() {
        let (planner, aimed) = list();
        let recording = planner.list(&Recordings::new()).into_iter().find(Item::is_recording).unwrap();
        let items = [recording, aimed[0].clone()];
        for (has_other_requests, listed, records) in [(false, 2, true), (true, 2, false), (true, 1, true)] {
            let mut queue = Queue { has_other_requests, ..queue(&items[..listed]) };
            queue.keep(&|_| true);
            assert_eq!(queue.waiting.iter().any(|queued| queued.item.is_recording()), records);
        }
    }

    #[test]
    fn a_shard_helps_the_others_before_it_repeats_an_item() {
        let (planner, aimed) = list();
        let recording = planner.list(&Recordings::new()).into_iter().find(Item::is_recording).unwrap();
        let items = [aimed[0].clone(), aimed[1].clone(), recording, aimed[2].clone(), aimed[3].clone()];
        let claims = [Claim::Own, Claim::OtherSituation, Claim::OtherSituation, Claim::OtherShare, Claim::Own];

        for first in 0..items.len() {
            let mut queue = queue(&items);
            queue.waiting.iter_mut().zip(claims).for_each(|(queued, claim)| queued.claim = claim);
            queue.waiting[4].urgency = Urgency::Repeated;
            queue.waiting.drain(..first);
            queue.keep_most_needed();
            assert_eq!(Vec::from_iter(queue.waiting.iter().map(|queued| queued.list_index)), [first]);
        }
    }

    #[test]
    fn no_episode_precedes_the_join_of_its_victim() {
        let (_, items) = list_under(&["all", "membership"]);
        let joins = Vec::from_iter(items.iter().filter(|item| item.situation.starts_with("joins")));
        assert_ne!(joins.len(), 0);
        assert!(joins.iter().all(|item| item.position == ChainPosition::Alone));
    }

    #[test]
    fn no_chain_passes_over_a_better_item_that_runs_alone() {
        let (_, mut items) = list();
        items.iter_mut().for_each(|item| item.rank += 100);
        for item in &mut items[..3] {
            (item.rank, item.position) = (0, ChainPosition::Alone);
        }

        let mut queue = queue(&items);
        let taken = BTreeSet::from_iter((0..3).flat_map(|_| queue.take_chain(16)).map(|queued| queued.list_index));
        assert_eq!(taken, BTreeSet::from([0, 1, 2]));
    }

    #[test]
    fn each_chain_has_a_valid_plan_and_nothing_follows_an_io_error() {
        let (planner, items) = list();
        let mut queue = queue(&items);
        let mut errors = 0;
        for _ in 0..10 {
            let chain = Vec::from_iter(queue.take_chain(16).iter().map(|queued| queued.item.clone()));
            assert_eq!(planner.draw(&chain, 0, 1).unwrap().plan.episodes().len(), chain.len());

            let (last, others) = chain.split_last().unwrap();
            assert!(others.iter().all(|item| item.fault != "disk error" && item.position < ChainPosition::Last));
            errors += u32::from(last.fault == "disk error");
        }
        assert_ne!(errors, 0);
    }
}
