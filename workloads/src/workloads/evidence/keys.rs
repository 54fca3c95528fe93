//! Tracks the writes and reads of each stored key, and chooses the key that takes the next write.
//!
//! A write may have been lost in a disruption, such as a fault or a change of leader. Overwriting its key would hide
//! that. So until the key has been read, its writes go to a substitute key. The original key and its substitutes are
//! numbered as generations.
//!
//! Requests are identified by their numbers, which grow in the order in which they are sent.

use std::collections::BTreeMap;

/// A key of the plan and a generation, which is 0 for the key itself and n for its nth substitute.
pub(super) type StoredKey = (u64, u8);

/// A key of the plan may always have this many generations in use, even beyond the limit on substitutes: one for its
/// last write, one for its last acknowledged write, and one for the next.
const IN_USE_MIN: usize = 3;

/// What has happened to one generation of a key. The `first_*` and `last_*` fields are request numbers.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct KeyState {
    /// The first request that may have written the key.
    pub first_write: u64,
    /// The latest write that was sent.
    pub last_write: u64,
    /// How many writes are in flight.
    pub open_writes: u32,
    /// Whether a write was acknowledged or had an unknown outcome.
    pub has_data: bool,
    /// Whether any write was acknowledged.
    pub is_acknowledged: bool,
    /// Whether the last acknowledged write gave the key a value.
    pub has_value: bool,
    /// Whether the key's writes replace each other, as puts and deletes do, but not appends.
    pub writes_replace: bool,
    /// Whether writes have overlapped since the key last had no open write.
    pub has_overlap: bool,
    /// The latest read that succeeded.
    pub last_read: u64,
    /// Whether the key is never written again, because it had the last acknowledged put or delete before a disruption.
    pub is_retired: bool,
}

/// All stored keys of a run.
#[derive(Debug, Default)]
pub(super) struct Keys {
    states: BTreeMap<StoredKey, KeyState>,
    /// By key of the plan: the generation that was written last.
    last_written: BTreeMap<u64, u8>,
    /// By key of the plan: the generation of the last write that was acknowledged.
    last_acknowledged: BTreeMap<u64, u8>,
    /// How many keys have been retired, and how many substitutes have been added. `substitutes_max` limits both.
    retired_count: usize,
    substitute_count: usize,
    substitutes_max: usize,
    /// The last request before the latest disruption.
    pub last_before_disruption: u64,
    /// The latest read of all keys that succeeded.
    pub last_scan: u64,
}

impl KeyState {
    pub(crate) fn may_have_data(&self) -> bool {
        self.has_data || self.open_writes > 0
    }
}

impl Keys {
    pub(super) fn new(substitutes_max: usize) -> Self {
        Self { substitutes_max, ..Self::default() }
    }

    pub(super) fn state(&mut self, key: StoredKey) -> &mut KeyState {
        self.states.entry(key).or_default()
    }

    pub(super) fn all(&self) -> impl Iterator<Item = (StoredKey, &KeyState)> {
        self.states.iter().map(|(key, state)| (*key, state))
    }

    /// The generation that reads of this key of the plan go to.
    pub(super) fn current(&self, planned_key: u64) -> u8 {
        self.last_written.get(&planned_key).copied().unwrap_or(0)
    }

    /// Whether the key has data from before the latest disruption, and has not been read since.
    pub(crate) fn is_unread(&self, key: StoredKey) -> bool {
        self.states.get(&key).is_some_and(|state| {
            state.may_have_data()
                && state.first_write <= self.last_before_disruption
                && state.last_read.max(self.last_scan) <= self.last_before_disruption
        })
    }

    pub(super) fn begin_write(&mut self, key: StoredKey, request: u64) {
        let (planned_key, generation) = key;
        self.last_written.insert(planned_key, generation);

        let state = self.state(key);
        if !state.may_have_data() {
            state.first_write = request;
        }
        state.last_write = request;
        state.has_overlap |= state.open_writes > 0;
        state.open_writes += 1;
    }

    /// Records that a write of this key was acknowledged.
    pub(super) fn acknowledge(&mut self, key: StoredKey) {
        let (planned_key, generation) = key;
        self.last_acknowledged.insert(planned_key, generation);
        self.state(key).is_acknowledged = true;
    }

    /// Retires a key, if a substitute can take its place.
    pub(crate) fn retire(&mut self, key: StoredKey) {
        if self.retired_count < self.substitutes_max && usize::from(u8::MAX - self.newest(key.0)) > IN_USE_MIN {
            self.retired_count += 1;
            self.state(key).is_retired = true;
        }
    }

    /// The generation that takes the next write to this key of the plan. Old generations are preferred, because some
    /// bugs need overwrites.
    pub(super) fn writable(&mut self, planned_key: u64) -> u8 {
        let Some(oldest) = self.oldest_in_use(planned_key) else { return self.add_or_reuse(planned_key) };
        let newest = self.newest(planned_key);
        let is_writable = |generation: &u8| !self.is_protected((planned_key, *generation));
        [oldest, self.current(planned_key), newest]
            .into_iter()
            .find(is_writable)
            .unwrap_or_else(|| self.add_or_reuse(planned_key))
    }

    /// The generations of a key of the plan that should be read after a disruption: the two that were written last
    /// before it, and the oldest one in use, to which writes return once it has been read.
    pub(crate) fn keys_to_read(&self, key: u64) -> Vec<StoredKey> {
        let mut written_before = Vec::from_iter(self.generations(key));
        written_before.retain(|(_, state)| state.may_have_data() && state.last_write <= self.last_before_disruption);
        written_before.sort_by_key(|(_, state)| std::cmp::Reverse(state.last_write));
        let next_written =
            self.oldest_in_use(key).map(|generation| (key, generation)).filter(|key| self.is_unread(*key));
        written_before.into_iter().take(2).map(|(generation, _)| (key, generation)).chain(next_written).collect()
    }

    fn generations(&self, planned_key: u64) -> impl DoubleEndedIterator<Item = (u8, &KeyState)> {
        self.states
            .range((planned_key, 0)..=(planned_key, u8::MAX))
            .map(|((_, generation), state)| (*generation, state))
    }

    fn newest(&self, planned_key: u64) -> u8 {
        self.generations(planned_key).next_back().map_or(0, |(generation, _)| generation)
    }

    /// Whether a write must not replace the key, because that could hide a loss. A key without an acknowledged write
    /// has nothing to lose, so the writes that pile up during an outage contend for one key.
    fn is_protected(&self, key: StoredKey) -> bool {
        self.states.get(&key).is_some_and(|state| state.is_retired || state.is_acknowledged && self.is_unread(key))
    }

    fn is_retired(&self, key: StoredKey) -> bool {
        self.states.get(&key).is_some_and(|state| state.is_retired)
    }

    fn oldest_in_use(&self, planned_key: u64) -> Option<u8> {
        (0..=self.newest(planned_key)).find(|generation| !self.is_retired((planned_key, *generation)))
    }

    /// Adds a generation for a key of the plan or, at the limit, reuses the one that was written longest ago. It never
    /// reuses the one with the last write, or with the last acknowledged write.
    fn add_or_reuse(&mut self, planned_key: u64) -> u8 {
        let newest = self.newest(planned_key);
        let in_use = self.generations(planned_key).filter(|(_, state)| !state.is_retired).count();
        if newest < u8::MAX && (self.substitute_count < self.substitutes_max || in_use < IN_USE_MIN) {
            self.substitute_count += 1;
            self.state((planned_key, newest + 1));
            return newest + 1;
        }

        let has_last_write = |generation: u8| {
            generation == self.current(planned_key) || self.last_acknowledged.get(&planned_key) == Some(&generation)
        };
        let others = self.generations(planned_key).filter(|(generation, _)| !has_last_write(*generation));
        let stalest = others.min_by_key(|(_, state)| (state.is_retired, state.last_write));
        let generation = stalest.map_or(0, |(generation, _)| generation);

        // Its old value is given up, so it need not be read before the next disruption.
        let first_write = self.last_before_disruption + 1;
        let state = self.state((planned_key, generation));
        state.is_retired = false;
        state.first_write = first_write;
        generation
    }
}
