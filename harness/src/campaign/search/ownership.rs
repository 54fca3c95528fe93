//! Splits the work of a search among its shards, which never talk to each other.
//!
//! Each situation has one owner, which records it, screens it, and tries the items that only it can know. The items
//! that all shards have inherited are split evenly. A situation that nobody has recorded gets several owners if shards
//! would be idle otherwise.

use std::collections::BTreeSet;

use temblor_workloads::chance::{mix, of_bytes};
use temblor_workloads::draw::items::Item;

use crate::campaign::settings::definition::Definition;
use crate::campaign::settings::shard::Shard;

/// One shard's share of some work that is split evenly.
#[derive(Clone, Copy, Debug)]
pub(super) struct ShardShare {
    /// The position of the shard, from 0.
    number: u64,
    /// The number of shards that split the work.
    shard_count: u64,
    /// The campaign's seed moves all work to other shards, so a host that always fails does not always lose the same
    /// items.
    seed: u64,
}

/// Whose work an item is. A shard takes the first kind of which it has any left.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Claim {
    Own,
    /// The item's situation has another owner, which may have far more to do.
    OtherSituation,
    /// The item is in another shard's share of an even split, so that shard has probably got to it.
    OtherShare,
}

/// How the items of one worklist are split.
#[derive(Debug, Default)]
pub(super) struct Ownership {
    share: ShardShare,
    /// All situations, in an order on which the shards agree.
    situations: Vec<String>,
    /// How many of them have a short prelude. These come first, and only they are worth recording more than once.
    short_situations: usize,
    inherited: Inherited,
}

/// What all shards knew when they began.
#[derive(Debug, Default)]
pub(super) struct Inherited {
    /// The situations with a recording, and the keys of their items.
    pub situations: BTreeSet<String>,
    pub items: BTreeSet<String>,
    /// The id of each kind of recovery, with the situation of its best example.
    pub recoveries: Vec<(u32, String)>,
}

/// The default share has all the work.
impl Default for ShardShare {
    fn default() -> Self {
        Self { number: 0, shard_count: 1, seed: 0 }
    }
}

impl ShardShare {
    /// The share of a shard among those that run any of the cells at these positions.
    pub(super) fn new(definition: &Definition, positions: &[usize], shard: Shard) -> Self {
        let runs_the_cells = |number: &u64| {
            let other = Shard { number: *number, of: shard.of };
            positions.iter().any(|cell_index| other.has_cell(*cell_index, definition.cells.len()))
        };
        Self {
            number: (1..shard.number).filter(runs_the_cells).count() as u64,
            shard_count: (1..=shard.of).filter(runs_the_cells).count() as u64,
            seed: definition.seed.unwrap_or(0),
        }
    }

    pub(crate) fn is_only_shard(self) -> bool {
        self.shard_count == 1
    }

    /// Whether the item or plan with this key is in this share.
    pub(super) fn has(self, key: &str) -> bool {
        self.has_id(of_bytes(key.as_bytes()))
    }

    /// Whether the entry at this position is in this share, if the shards take entries in turn.
    pub(crate) fn has_nth(self, position: usize) -> bool {
        position as u64 % self.shard_count == self.rotated_number()
    }

    fn has_id(self, id: u64) -> bool {
        mix(id, &[self.seed]) % self.shard_count == self.number
    }

    /// The position of the shard, rotated by the campaign's seed.
    fn rotated_number(self) -> u64 {
        (self.number + self.seed % self.shard_count) % self.shard_count
    }

    /// Whether an item is in this share. All items with the same step and fault go to one shard. Otherwise each shard
    /// would cover that pair first.
    fn claim(self, item: &Item, key: &str) -> Claim {
        let is_own = match item.classes.first() {
            Some(class) => self.has_id((*class).into()),
            None => self.has(key),
        };
        if is_own { Claim::Own } else { Claim::OtherShare }
    }
}

impl Ownership {
    /// Splits the situations of these recordings, which are in the order of their ranks.
    pub(super) fn new(share: ShardShare, recordings: &[Item], inherited: Inherited) -> Self {
        let (short, long): (Vec<_>, Vec<_>) = recordings.iter().partition(|item| item.is_short());
        let situations = short.iter().chain(&long).map(|item| item.situation.clone()).collect();
        Self { share, situations, short_situations: short.len(), inherited }
    }

    /// Gives the items of each rank an order of this shard's own. Situations share many steps, and their owners would
    /// otherwise all begin with the same ones.
    pub(crate) fn break_ties(&self, items: &mut [Item]) {
        if !self.share.is_only_shard() {
            items.sort_by_cached_key(|item| {
                (item.rank, mix(of_bytes(item.text.as_bytes()), &[self.share.rotated_number()]))
            });
        }
    }

    pub(crate) fn share(&self) -> ShardShare {
        self.share
    }

    /// Whose work the item with this key is.
    pub(crate) fn claim(&self, item: &Item, key: &str) -> Claim {
        // Remote calls are counted anew in each search, so every shard needs their recording.
        if self.share.is_only_shard() || item.is_of_calls() && item.is_recording() {
            return Claim::Own;
        }
        // All shards know these items, so they are split evenly. The others belong to the owners of their situation.
        if item.is_sweep() || item.is_of_calls() || self.inherited.items.contains(key) {
            return self.share.claim(item, key);
        }

        match self.share_among_owners(&item.situation) {
            None => Claim::OtherSituation,
            Some(_) if item.is_recording() => Claim::Own,
            Some(share) => share.claim(item, key),
        }
    }

    /// Whether this shard is the first owner of a situation, which screens it.
    pub(crate) fn screens(&self, situation: &str) -> bool {
        match self.position(situation) {
            Some(position) => self.share.has_nth(position),
            None => self.share.has(situation),
        }
    }

    /// Whether this shard tries the failed recovery with this id. The others may know nothing of one that it has just
    /// found.
    pub(crate) fn owns_failed_recovery(&self, id: u32) -> bool {
        let inherited = self.inherited.recoveries.iter().find(|(known, _)| *known == id);
        inherited.is_none_or(|(_, situation)| self.screens(situation))
    }

    /// The share of this shard among the owners of a situation; `None` if it is not one of them.
    fn share_among_owners(&self, situation: &str) -> Option<ShardShare> {
        // The first shards own one situation each. The remaining ones are spare.
        let count = self.situations.len() as u64;
        let spare_shards = self.share.shard_count.saturating_sub(count);
        let may_share = spare_shards > 0 && !self.inherited.situations.contains(situation);
        let position = match self.position(situation) {
            Some(position) if may_share && position < self.short_situations => position as u64,
            _ => return self.screens(situation).then(ShardShare::default),
        };

        // The spare shards go round the short situations, so the most promising ones get the most owners.
        let short = self.short_situations as u64;
        let owners = 1 + spare_shards.saturating_sub(position).div_ceil(short);
        let number = match self.share.rotated_number().checked_sub(count) {
            None if self.share.rotated_number() == position => 0,
            Some(spare) if spare % short == position => 1 + spare / short,
            _ => return None,
        };
        Some(ShardShare { number, shard_count: owners, seed: self.share.seed })
    }

    fn position(&self, situation: &str) -> Option<usize> {
        self.situations.iter().position(|known| known == situation)
    }
}

#[cfg(test)]
mod tests {
    use temblor_workloads::draw::Wishes;
    use temblor_workloads::draw::items::{ItemPlanner, Recordings, Step};

    use super::{Claim, Inherited, Item, Ownership, ShardShare};
    use crate::config::options::SystemArgs;
    use crate::systems::System;

    fn key(item: &Item) -> String {
        format!("{}: {}", item.situation, item.text)
    }

    /// The recordings of etcd, and its items if each had the same steps.
    fn list() -> (Vec<Item>, Vec<Item>) {
        let args = SystemArgs { algorithm: "etcd".to_owned(), over: None, fanout: None, http: false };
        let system = System::find(&args, None).unwrap();
        let wishes = Wishes { workload: "lin-kv".to_owned(), nemesis: vec!["all".to_owned()], ..Wishes::default() };
        let mut planner = ItemPlanner::new(system.setting(system.node_names(3)), wishes).unwrap();
        planner.has_disks = true;

        let recordings = planner.list(&Recordings::new()).into_iter().filter(Item::is_recording);
        let situations = Vec::from_iter(recordings);
        let steps = Step::of_events([(0, "disk:write log", 9), (1, "disk:rename head", 1)].into_iter());
        let items = planner.list(&situations.iter().map(|item| (item.situation.clone(), steps.clone())).collect());
        (situations, items)
    }

    fn shards(shard_count: u64, situations: &[Item], inherited: impl Fn() -> Inherited) -> Vec<Ownership> {
        (0..shard_count)
            .map(|number| Ownership::new(ShardShare { number, shard_count, seed: 5 }, situations, inherited()))
            .collect()
    }

    fn owners<'a>(shards: &'a [Ownership], item: &Item) -> Vec<&'a Ownership> {
        shards.iter().filter(|shard| shard.claim(item, &key(item)) == Claim::Own).collect()
    }

    #[test]
    fn on_the_first_night_each_item_has_one_owner_and_that_records_its_situation() {
        let (situations, items) = list();
        for shard_count in [1, 2, 7, 16, 150] {
            let shards = shards(shard_count, &situations, Inherited::default);
            for recording in items.iter().filter(|item| item.is_recording()) {
                let recorders = owners(&shards, recording);
                let is_shared = shard_count as usize > situations.len() && recording.is_short();
                assert_eq!(recorders.len() > 1, is_shared, "{} among {shard_count}", recording.situation);
                assert_eq!(recorders.iter().filter(|shard| shard.screens(&recording.situation)).count(), 1);

                let aimed = items.iter().filter(|item| item.situation == recording.situation && item.step().is_some());
                for item in aimed {
                    let [owner] = owners(&shards, item)[..] else { panic!("{} among {shard_count}", key(item)) };
                    assert_eq!(owner.claim(recording, &key(recording)), Claim::Own);
                }
            }
            assert!(shards.iter().all(|shard| items.iter().any(|item| shard.claim(item, &key(item)) == Claim::Own)));
        }
    }

    #[test]
    fn shards_agree_on_ranks_but_break_ties_differently() {
        let (situations, items) = list();
        let order_of = |shard: &Ownership| {
            let mut items = items.clone();
            shard.break_ties(&mut items);
            assert!(items.is_sorted_by_key(|item| item.rank));
            Vec::from_iter(items.iter().map(key))
        };

        let shards = shards(2, &situations, Inherited::default);
        assert_ne!(order_of(&shards[0]), order_of(&shards[1]));
        assert_eq!(order_of(&Ownership::default()), Vec::from_iter(items.iter().map(key)));
    }

    #[test]
    fn inherited_items_are_split_and_a_new_step_stays_with_the_shard_that_saw_it() {
        let (situations, items) = list();
        let is_new = |item: &Item| item.text.contains("rename");
        let inherited = || Inherited {
            situations: situations.iter().map(|item| item.situation.clone()).collect(),
            items: items.iter().filter(|item| !item.is_recording() && !is_new(item)).map(key).collect(),
            recoveries: vec![(7, situations[0].situation.clone())],
        };

        for shard_count in [3, 100] {
            let shards = shards(shard_count, &situations, inherited);
            let mut with_other_owner = 0;
            for item in &items {
                let [owner] = owners(&shards, item)[..] else { panic!("{} among {shard_count}", key(item)) };
                let has_recorded = owner.screens(&item.situation);
                assert!(has_recorded || !item.is_recording() && !is_new(item), "{}", key(item));
                with_other_owner += usize::from(!has_recorded);
            }
            assert!(with_other_owner > items.len() / 5);

            assert_eq!(shards.iter().filter(|shard| shard.owns_failed_recovery(7)).count(), 1);
            assert!(shards.iter().all(|shard| shard.owns_failed_recovery(8)));
        }
    }
}
