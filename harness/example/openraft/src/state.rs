//! The registers. They are in memory, and are made again from the last snapshot and the log behind it.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard};
use std::{fmt, fs, io};

use futures_util::{Stream, TryStreamExt as _};
use openraft::alias::{EntryOf, LogIdOf, SnapshotMetaOf, SnapshotOf, StoredMembershipOf};
use openraft::storage::{EntryResponder, RaftStateMachine, Snapshot};
use openraft::{EntryPayload, OptionalSend, RaftSnapshotBuilder, SnapshotMeta, StoredMembership};
use serde::{Deserialize, Serialize};

use crate::Types;
use crate::log::replace;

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
    applied: Option<LogIdOf<Types>>,
    membership: StoredMembershipOf<Types>,
    registers: BTreeMap<u64, u64>,
}

/// The state, and where its snapshot is.
#[derive(Clone)]
pub struct Store(Arc<Mutex<State>>, PathBuf);

impl fmt::Display for Change {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{self:?}")
    }
}

impl State {
    fn apply(&mut self, entry: EntryOf<Types>) -> Outcome {
        self.applied = Some(entry.log_id);
        match entry.payload {
            EntryPayload::Blank => Outcome::Done,
            EntryPayload::Normal(change) => {
                let outcome = self.change(change.clone());
                println!("applied {change} at index {}, state {:x}", entry.log_id.index, self.checksum());
                outcome
            }
            EntryPayload::Membership(members) => {
                self.membership = StoredMembership::new(Some(entry.log_id), members);
                Outcome::Done
            }
        }
    }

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

    fn snapshot(self) -> SnapshotOf<Types, State> {
        let meta = SnapshotMeta { last_log_id: self.applied, last_membership: self.membership.clone() };
        Snapshot { meta, snapshot: self }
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

    fn save(&self, state: &State) -> io::Result<()> {
        replace(&self.1, &serde_json::to_vec(state).expect("a state is JSON"))
    }
}

impl RaftSnapshotBuilder<Types> for Store {
    type SnapshotData = State;

    async fn build_snapshot(&mut self) -> io::Result<SnapshotOf<Types, State>> {
        let state = self.state().clone();
        self.save(&state)?;
        Ok(state.snapshot())
    }
}

impl RaftStateMachine<Types> for Store {
    type SnapshotData = State;
    type SnapshotBuilder = Self;

    async fn applied_state(&mut self) -> io::Result<(Option<LogIdOf<Types>>, StoredMembershipOf<Types>)> {
        let state = self.state();
        Ok((state.applied, state.membership.clone()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<Types>>> + Unpin + OptionalSend,
    {
        while let Some((entry, responder)) = entries.try_next().await? {
            let outcome = self.state().apply(entry);
            if let Some(responder) = responder {
                responder.send(outcome);
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        self.clone()
    }

    async fn install_snapshot(&mut self, _: &SnapshotMetaOf<Types>, state: State) -> io::Result<()> {
        self.save(&state)?;
        let index = state.applied.map_or(0, |applied| applied.index);
        println!("installed a snapshot through index {index}, state {:x}", state.checksum());
        *self.state() = state;
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<SnapshotOf<Types, State>>> {
        Ok(Self::saved(&self.1)?.map(State::snapshot))
    }
}
