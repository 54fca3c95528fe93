//! What a run knows about each stored key, and the choice of the key that takes a write.
//!
//! Requests are identified by their numbers, which grow in the order in which they are sent.

use std::collections::BTreeMap;

/// A key of the plan and a generation, which is 0 for the key itself and n for its nth substitute.
pub(super) type Key = (u64, u8);

/// Beyond the limit on substitutes, a key of the plan still has this many generations in use: for its last write, its
/// last acknowledged one, and the next.
const IN_USE_MIN: usize = 3;

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct KeyState {
    /// The first request that may have written the key.
    pub first_write: u64,
    /// The latest write that was sent.
    pub last_write: u64,
    pub open_writes: u32,
    /// Whether a write was acknowledged or had an unknown outcome.
    pub has_data: bool,
    pub is_acknowledged: bool,
    /// Whether the last acknowledged write gave the key a value.
    pub has_value: bool,
    /// Whether the key's writes replace each other.
    pub is_overwritten: bool,
    /// Whether writes have overlapped since the key last had no open write.
    pub has_overlap: bool,
    /// The latest read that succeeded.
    pub last_read: u64,
    /// Whether the key is never written again, because it had the last acknowledged put or delete before a disruption.
    pub is_retired: bool,
}

#[derive(Debug, Default)]
pub(super) struct Keys {
    states: BTreeMap<Key, KeyState>,
    /// By key of the plan: the generation that was written last.
    current: BTreeMap<u64, u8>,
    /// By key of the plan: the generation of the last write that was acknowledged.
    acknowledged: BTreeMap<u64, u8>,
    retired: usize,
    substitutes: usize,
    substitutes_max: usize,
    /// The last request before the latest disruption.
    pub disrupted_at: u64,
    /// The latest read of all keys that succeeded.
    pub last_scan: u64,
}

impl KeyState {
    pub fn may_have_data(&self) -> bool {
        self.has_data || self.open_writes > 0
    }
}

impl Keys {
    pub fn new(substitutes_max: usize) -> Self {
        Self { substitutes_max, ..Self::default() }
    }

    pub fn state(&mut self, key: Key) -> &mut KeyState {
        self.states.entry(key).or_default()
    }

    pub fn all(&self) -> impl Iterator<Item = (Key, &KeyState)> {
        self.states.iter().map(|(key, state)| (*key, state))
    }

    /// The generation that reads of this key of the plan go to.
    pub fn current(&self, key: u64) -> u8 {
        self.current.get(&key).copied().unwrap_or(0)
    }

    /// Whether the key has data from before the latest disruption, and has not been read since.
    pub fn is_unread(&self, key: Key) -> bool {
        self.states.get(&key).is_some_and(|state| {
            state.may_have_data()
                && state.first_write <= self.disrupted_at
                && state.last_read.max(self.last_scan) <= self.disrupted_at
        })
    }

    pub fn begin_write(&mut self, key: Key, request: u64) {
        self.current.insert(key.0, key.1);
        let state = self.state(key);
        if !state.may_have_data() {
            state.first_write = request;
        }
        state.last_write = request;
        state.has_overlap |= state.open_writes > 0;
        state.open_writes += 1;
    }

    pub fn acknowledge(&mut self, key: Key) {
        self.acknowledged.insert(key.0, key.1);
        self.state(key).is_acknowledged = true;
    }

    /// Retires a key, if a substitute can take its place.
    pub fn retire(&mut self, key: Key) {
        if self.retired < self.substitutes_max && usize::from(u8::MAX - self.newest(key.0)) > IN_USE_MIN {
            self.retired += 1;
            self.state(key).is_retired = true;
        }
    }

    /// The generation that takes the next write to this key of the plan. Old keys come first, because some bugs need
    /// overwrites.
    pub fn writable(&mut self, key: u64) -> u8 {
        let Some(oldest) = self.oldest_in_use(key) else { return self.add_or_reuse(key) };
        let newest = self.newest(key);
        let is_writable = |generation: &u8| !self.is_protected((key, *generation));
        [oldest, self.current(key), newest].into_iter().find(is_writable).unwrap_or_else(|| self.add_or_reuse(key))
    }

    /// The generations of this key of the plan that are worth reading after a disruption: the two that were written
    /// last before it, and the one that writes return to.
    pub fn worth_reading(&self, key: u64) -> Vec<Key> {
        let mut old = Vec::from_iter(self.generations(key));
        old.retain(|(_, state)| state.may_have_data() && state.last_write <= self.disrupted_at);
        old.sort_by_key(|(_, state)| std::cmp::Reverse(state.last_write));
        let awaited = self.oldest_in_use(key).map(|generation| (key, generation)).filter(|key| self.is_unread(*key));
        old.into_iter().take(2).map(|(generation, _)| (key, generation)).chain(awaited).collect()
    }

    fn generations(&self, key: u64) -> impl DoubleEndedIterator<Item = (u8, &KeyState)> {
        self.states.range((key, 0)..=(key, u8::MAX)).map(|((_, generation), state)| (*generation, state))
    }

    fn newest(&self, key: u64) -> u8 {
        self.generations(key).next_back().map_or(0, |(generation, _)| generation)
    }

    /// Whether the key holds evidence that a write must not replace. One without an acknowledged write has nothing to
    /// lose, so the writes that pile up during an outage contend for one key.
    fn is_protected(&self, key: Key) -> bool {
        self.states.get(&key).is_some_and(|state| state.is_retired || state.is_acknowledged && self.is_unread(key))
    }

    fn is_retired(&self, key: Key) -> bool {
        self.states.get(&key).is_some_and(|state| state.is_retired)
    }

    fn oldest_in_use(&self, key: u64) -> Option<u8> {
        (0..=self.newest(key)).find(|generation| !self.is_retired((key, *generation)))
    }

    /// Adds a generation for `key`, or reuses the stalest one. Neither the last write of a key nor its last
    /// acknowledged one is ever given up.
    fn add_or_reuse(&mut self, key: u64) -> u8 {
        let newest = self.newest(key);
        let in_use = self.generations(key).filter(|(_, state)| !state.is_retired).count();
        if newest < u8::MAX && (self.substitutes < self.substitutes_max || in_use < IN_USE_MIN) {
            self.substitutes += 1;
            self.state((key, newest + 1));
            return newest + 1;
        }

        let is_last =
            |generation: u8| generation == self.current(key) || self.acknowledged.get(&key) == Some(&generation);
        let others = self.generations(key).filter(|(generation, _)| !is_last(*generation));
        let stalest = others.min_by_key(|(_, state)| (state.is_retired, state.last_write));
        let generation = stalest.map_or(0, |(generation, _)| generation);

        // Its old value is given up, so it need not be read before the next disruption.
        let first_write = self.disrupted_at + 1;
        let state = self.state((key, generation));
        state.is_retired = false;
        state.first_write = first_write;
        generation
    }
}
