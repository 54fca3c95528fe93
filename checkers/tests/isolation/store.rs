//! A simulated store with clients, for long histories. The benchmark uses this too.

use std::collections::BTreeMap;

use super::Dice;
use super::history::{Data, Op, Outcome, Txn, drained, header, line};

/// How many keys are in use at a time, and after how many writes a key is replaced.
const KEYS: u32 = 10;
const WRITES_PER_KEY: u32 = 32;
/// How many commits a replica may be behind.
const LAG: u32 = 40;

/// What a transaction reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Isolation {
    /// The state at its commit.
    Strict,
    /// The same, but if it only reads, the state of a replica.
    StaleReads,
    /// The state at its start. It fails if another one has written one of its keys since.
    Snapshot,
    /// With each read some state between its start and its commit.
    Committed,
    /// The state of a replica, whatever it writes.
    Replicas,
}

/// A run of a store.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Run {
    pub data: Data,
    pub isolation: Isolation,
    pub clients: u32,
    pub transactions: u64,
    pub seed: u64,
}

struct Store {
    run: Run,
    dice: Dice,
    /// The keys in use, each with the number of its writes so far.
    live: Vec<(u32, u32)>,
    keys: u32,
    commits: u32,
    /// By key: the commit and the value of each write.
    writes: BTreeMap<u32, Vec<(u32, u32)>>,
}

impl Run {
    /// Passes each line of its history to `write`.
    pub(crate) fn history(self, mut write: impl FnMut(&str)) {
        let live = (0..KEYS).map(|key| (key, 0)).collect();
        let mut store =
            Store { run: self, dice: Dice(self.seed), live, keys: KEYS, commits: 0, writes: BTreeMap::new() };
        // By client: its transaction, and how many commits there were at its start, until it has run.
        let mut open: Vec<Option<(Txn, Option<u32>)>> = vec![None; self.clients as usize];
        let (mut index, mut sent, mut text) = (1, 0, String::new());
        write(header());
        while index <= 2 * self.transactions {
            let client = store.dice.below(self.clients);
            let slot = &mut open[client as usize];
            match slot {
                None if sent == self.transactions => continue,
                None => {
                    let txn = Txn { client, called: index, ended: 0, outcome: Outcome::Ok, ops: store.request() };
                    line(&mut text, self.data, &txn, index);
                    (*slot, sent) = (Some((txn, Some(store.commits))), sent + 1);
                }
                Some((txn, start @ Some(_))) => {
                    store.execute(txn, start.take().unwrap_or_default());
                    continue;
                }
                Some((txn, None)) => {
                    line(&mut text, self.data, txn, index);
                    *slot = None;
                }
            }
            write(&std::mem::take(&mut text));
            index += 1;
        }
        write(&drained(index));
    }
}

impl Store {
    /// One to four micro-operations. Writes are blind, as in Maelstrom.
    fn request(&mut self) -> Vec<Op> {
        let op = |store: &mut Store| {
            let (key, written) = &mut store.live[store.dice.below(KEYS) as usize];
            if store.dice.chance(50) {
                return Op::Read(*key, Vec::new());
            }
            *written += 1;
            let write = Op::Write(*key, *written);
            if *written == WRITES_PER_KEY {
                (*key, *written, store.keys) = (store.keys, 0, store.keys + 1);
            }
            write
        };
        (0..=self.dice.below(4)).map(|_| op(self)).collect()
    }

    fn execute(&mut self, txn: &mut Txn, start: u32) {
        let Run { data, isolation, .. } = self.run;
        let own =
            txn.ops.iter().filter_map(|op| if let Op::Write(key, value) = op { Some((*key, *value)) } else { None });
        let own: Vec<(u32, u32)> = own.collect();
        let has_changed =
            |key| self.writes.get(key).and_then(|all| all.last()).is_some_and(|(commit, _)| *commit > start);
        if isolation == Isolation::Snapshot && own.iter().any(|(key, _)| has_changed(key)) {
            return txn.outcome = Outcome::Fail;
        }
        if self.dice.chance(1) {
            txn.outcome = Outcome::Info;
            if self.dice.chance(50) {
                return;
            }
        }
        let replica = self.commits.saturating_sub(self.dice.below(LAG));
        self.commits += 1;
        for op in &mut txn.ops {
            match op {
                Op::Write(key, value) => self.writes.entry(*key).or_default().push((self.commits, *value)),
                Op::Read(key, read) => {
                    let all = self.writes.get(key).map_or(&[][..], Vec::as_slice);
                    let seen = match isolation {
                        _ if all.last().is_some_and(|(commit, _)| *commit == self.commits) => self.commits,
                        Isolation::StaleReads if own.is_empty() => replica,
                        Isolation::Strict | Isolation::StaleReads => self.commits,
                        Isolation::Snapshot => start,
                        Isolation::Committed => start + self.dice.below(self.commits - start),
                        Isolation::Replicas => replica,
                    };
                    let visible = &all[..all.partition_point(|(commit, _)| *commit <= seen)];
                    let hidden = if data == Data::Lists { 0 } else { visible.len().saturating_sub(1) };
                    *read = visible[hidden..].iter().map(|(_, value)| *value).collect();
                }
            }
        }
    }
}
