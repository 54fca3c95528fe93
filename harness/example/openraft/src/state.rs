//! The registers. They are in memory, and are made again from the last snapshot and the log behind it.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard};
use std::{fs, io};

use openraft::storage::{RaftStateMachine, Snapshot};
use openraft::{
    BasicNode, Entry, EntryPayload, LogId, OptionalSend, RaftSnapshotBuilder, SnapshotMeta, StorageError,
    StoredMembership,
};
use serde::{Deserialize, Serialize};

use crate::Types;
use crate::log::{failed, replace};

type Result<T> = std::result::Result<T, StorageError<u64>>;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Change {
    Write { key: u64, value: u64 },
    Cas { key: u64, from: u64, to: u64 },
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Outcome {
    Done,
    NoSuchKey,
    /// It is this one instead.
    OtherValue(u64),
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct State {
    applied: Option<LogId<u64>>,
    membership: StoredMembership<u64, BasicNode>,
    registers: BTreeMap<u64, u64>,
}

/// The state, and where its snapshot is.
#[derive(Clone)]
pub struct Store(Arc<Mutex<State>>, PathBuf);

impl State {
    fn change(&mut self, change: Change) -> Outcome {
        let (key, value) = match change {
            Change::Write { key, value } => (key, value),
            Change::Cas { key, from, to } => match self.registers.get(&key) {
                None => return Outcome::NoSuchKey,
                Some(other) if *other != from => return Outcome::OtherValue(*other),
                Some(_) => (key, to),
            },
        };
        self.registers.insert(key, value);
        Outcome::Done
    }

    fn checksum(&self) -> u64 {
        BuildHasherDefault::<DefaultHasher>::default().hash_one(&self.registers)
    }

    fn snapshot(self) -> Snapshot<Types> {
        let snapshot_id = self.applied.map_or(String::new(), |applied| applied.to_string());
        let meta = SnapshotMeta { last_log_id: self.applied, last_membership: self.membership.clone(), snapshot_id };
        Snapshot { meta, snapshot: Box::new(self) }
    }
}

impl Store {
    pub fn open(folder: &Path) -> io::Result<Self> {
        let path = folder.join("snapshot");
        let state = Self::saved(&path)?.unwrap_or_default();
        Ok(Self(Arc::new(Mutex::new(state)), path))
    }

    pub fn get(&self, key: u64) -> Option<u64> {
        self.state().registers.get(&key).copied()
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().expect("nobody has panicked")
    }

    fn saved(path: &Path) -> io::Result<Option<State>> {
        match fs::read(path) {
            Ok(text) => Ok(Some(serde_json::from_slice(&text)?)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    fn save(&self, state: &State) -> Result<()> {
        replace(&self.1, &serde_json::to_vec(state).expect("a state is JSON")).map_err(failed)
    }
}

impl RaftSnapshotBuilder<Types> for Store {
    async fn build_snapshot(&mut self) -> Result<Snapshot<Types>> {
        let state = self.state().clone();
        self.save(&state)?;
        Ok(state.snapshot())
    }
}

impl RaftStateMachine<Types> for Store {
    type SnapshotBuilder = Self;

    async fn applied_state(&mut self) -> Result<(Option<LogId<u64>>, StoredMembership<u64, BasicNode>)> {
        let state = self.state();
        Ok((state.applied, state.membership.clone()))
    }

    async fn apply<I>(&mut self, entries: I) -> Result<Vec<Outcome>>
    where
        I: IntoIterator<Item = Entry<Types>> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let mut state = self.state();
        let apply = |entry: Entry<Types>| {
            state.applied = Some(entry.log_id);
            match entry.payload {
                EntryPayload::Blank => Outcome::Done,
                EntryPayload::Normal(change) => {
                    let outcome = state.change(change.clone());
                    println!("applied {change:?} at index {}, state {:x}", entry.log_id.index, state.checksum());
                    outcome
                }
                EntryPayload::Membership(members) => {
                    state.membership = StoredMembership::new(Some(entry.log_id), members);
                    Outcome::Done
                }
            }
        };
        Ok(entries.into_iter().map(apply).collect())
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        self.clone()
    }

    async fn begin_receiving_snapshot(&mut self) -> Result<Box<State>> {
        Ok(Box::default())
    }

    async fn install_snapshot(&mut self, _: &SnapshotMeta<u64, BasicNode>, state: Box<State>) -> Result<()> {
        self.save(&state)?;
        let index = state.applied.map_or(0, |applied| applied.index);
        println!("installed a snapshot through index {index}, state {:x}", state.checksum());
        *self.state() = *state;
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot<Types>>> {
        Ok(Self::saved(&self.1).map_err(failed)?.map(State::snapshot))
    }
}
