//! The journal: decides about the files of stable storage, without touching them.
//!
//! Records are appended to the file of the newest generation. After a compaction, the log begins a new generation in a new
//! file, whose first record has the number of records that must follow. The old file is deleted only in a later step. So after
//! a crash at any byte, one generation is complete. Real files and a simulated disk use the same decisions.
//!
//! **Why is the data of a step stored completely or not at all?** A frame only counts as received together with the upper
//! layers' reaction to it. If a crash could keep one record and tear the other, the frame would never reach the upper layers
//! again, and its message would be lost.
//!
//! **Why does a compaction begin a new file, and delete the old one only in a later step?** At a crash, temblor removes all
//! data without a reported sync. If a new file had replaced the old one, nothing complete might be left. With two generations
//! side by side, any crash is safe.

use std::collections::BTreeMap;

use crate::indication::Indication;
use crate::records::{self, Damaged, Records};
use crate::stack::Stored;

/// The position of no layer, for the first record of a generation, which has the number of those that follow.
const COUNT: u32 = u32::MAX >> 1;

/// The files of a node by name.
pub type Files = BTreeMap<String, Vec<u8>>;

/// The position of the next record.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct JournalWriter {
    /// From 1; 0 while there is no file.
    generation: u64,
    /// The length of the newest file, in bytes.
    length: u64,
    /// Files of earlier generations.
    stale: Vec<String>,
}

/// The changes to files, in order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FileChange {
    /// Create a file with these bytes.
    Create(String, Vec<u8>),
    /// Append bytes to a file.
    Append(String, Vec<u8>),
    /// Cut a file to this length.
    Cut(String, u64),
    /// Delete a file.
    Remove(String),
    /// Make all changes of this file durable, including its creation; it has this many bytes.
    Sync(String, u64),
}

impl FileChange {
    /// The node's report of this action, if it makes something durable.
    pub fn report(&self) -> Option<Indication> {
        match self {
            Self::Sync(file, bytes) => Some(Indication::Synced { file: file.clone(), bytes: *bytes }),
            _ => None,
        }
    }
}

/// A damaged file that a crash can't explain.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{file} is damaged: {damaged}")]
pub struct DamagedFile {
    /// The file.
    pub file: String,
    /// The position and the problem.
    pub damaged: Damaged,
}

impl JournalWriter {
    /// Reads the records of the newest complete generation. Returns them with the actions that must come before any new record.
    ///
    /// # Errors
    /// A record before the end of a file is damaged.
    pub fn open(files: &Files) -> Result<(Self, Records, Vec<FileChange>), DamagedFile> {
        let mut generations: Vec<(u64, &String)> =
            files.keys().filter_map(|name| Some((generation(name)?, name))).collect();
        generations.sort_unstable();
        let mut actions = Vec::new();
        while let Some((generation, file)) = generations.pop() {
            let parsed = records::parse(&files[file]);
            let (mut records, good) = parsed.map_err(|damaged| DamagedFile { file: file.clone(), damaged })?;
            if !is_whole(generation, &records) {
                actions.push(FileChange::Remove(file.clone()));
                continue;
            }
            if good < files[file].len() {
                actions.push(FileChange::Cut(file.clone(), good as u64));
            }
            // Data from before the crash may not be durable yet, and from now on anything may depend on it.
            actions.push(FileChange::Sync(file.clone(), good as u64));
            records.retain(|(layer, _)| *layer != COUNT);
            let stale = generations.into_iter().map(|(_, name)| name.clone()).collect();
            return Ok((Self { generation, length: good as u64, stale }, records, actions));
        }
        Ok((Self::default(), Vec::new(), actions))
    }

    /// The actions that store this; `read` returns the bytes of a file. All later output waits for the last action.
    ///
    /// # Errors
    /// What `read` gave is damaged.
    pub fn take(
        &mut self,
        stored: Vec<Stored>,
        read: impl Fn(&str) -> Vec<u8>,
    ) -> Result<Vec<FileChange>, DamagedFile> {
        let mut actions = Vec::new();
        if !stored.is_empty() {
            actions.extend(std::mem::take(&mut self.stale).into_iter().map(FileChange::Remove));
        }
        let urgent = stored.iter().any(|stored| !matches!(stored, Stored::Lazy(..)));
        if stored.iter().any(|stored| matches!(stored, Stored::Instead(..))) {
            let old = if self.generation == 0 { Vec::new() } else { read(&name(self.generation)) };
            actions.push(self.begin(&old, stored)?);
        } else if !stored.is_empty() {
            let step: Records = stored.into_iter().flat_map(in_addition).collect();
            actions.push(self.append(&step));
        }
        if urgent {
            actions.push(FileChange::Sync(name(self.generation), self.length));
        }
        Ok(actions)
    }

    fn append(&mut self, step: &[(u32, Vec<u8>)]) -> FileChange {
        let mut bytes = Vec::new();
        records::append(&mut bytes, step);
        self.length += bytes.len() as u64;
        if self.generation == 0 {
            self.generation = 1;
            return FileChange::Create(name(1), bytes);
        }
        FileChange::Append(name(self.generation), bytes)
    }

    /// The next generation: the content of `old`, and all records of a step that replaces something.
    fn begin(&mut self, old: &[u8], step: Vec<Stored>) -> Result<FileChange, DamagedFile> {
        let before = name(self.generation.max(1));
        let (mut all, _) = records::parse(old).map_err(|damaged| DamagedFile { file: before.clone(), damaged })?;
        all.retain(|(of, _)| *of != COUNT);
        for stored in step {
            if let Stored::Instead(layer, _) = &stored {
                all.retain(|(of, _)| of != layer);
            }
            all.extend(in_addition(stored));
        }
        let count = (all.len() as u64).to_le_bytes().to_vec();
        all.insert(0, (COUNT, count));
        let mut bytes = Vec::new();
        all.iter().for_each(|record| records::append(&mut bytes, std::slice::from_ref(record)));
        if self.generation > 0 {
            self.stale.push(before);
        }
        self.generation = self.generation.max(1) + 1;
        self.length = bytes.len() as u64;
        Ok(FileChange::Create(name(self.generation), bytes))
    }
}

/// The new records.
fn in_addition(stored: Stored) -> Records {
    match stored {
        Stored::Record(layer, record) | Stored::Lazy(layer, record) => vec![(layer, record)],
        Stored::Instead(layer, records) => records.into_iter().map(|record| (layer, record)).collect(),
    }
}

/// Applies an action to files in memory.
pub fn apply(files: &mut Files, action: &FileChange) {
    match action {
        FileChange::Create(name, bytes) => {
            files.insert(name.clone(), bytes.clone());
        }
        FileChange::Append(name, bytes) => files.entry(name.clone()).or_default().extend_from_slice(bytes),
        FileChange::Cut(name, length) => files.entry(name.clone()).or_default().truncate(*length as usize),
        FileChange::Remove(name) => {
            files.remove(name);
        }
        FileChange::Sync(..) => {}
    }
}

/// `stable.log`, `stable.2.log`, `stable.3.log`, ...
fn name(generation: u64) -> String {
    if generation == 1 { "stable.log".to_owned() } else { format!("stable.{generation}.log") }
}

/// The generation in the name of a file, if it is one of the journal.
pub(crate) fn generation(file: &str) -> Option<u64> {
    let number = file.strip_prefix("stable.")?.strip_suffix("log")?;
    if number.is_empty() { Some(1) } else { number.strip_suffix('.')?.parse().ok() }
}

/// Whether the first records of a generation are complete.
fn is_whole(generation: u64, records: &Records) -> bool {
    let count = |record: &[u8]| Some(u64::from_le_bytes(record.try_into().ok()?));
    match records.first() {
        Some((COUNT, record)) => count(record).is_some_and(|count| records.len() as u64 > count),
        _ => generation == 1,
    }
}

#[cfg(test)]
mod tests {
    use super::{FileChange, Files, JournalWriter, apply};
    use crate::stack::Stored;

    fn record(layer: u32, text: &str) -> Stored {
        Stored::Record(layer, text.into())
    }

    fn store(journal: &mut JournalWriter, files: &mut Files, stored: Vec<Stored>) -> Vec<FileChange> {
        let actions = journal.take(stored, |name| files[name].clone()).unwrap();
        actions.iter().for_each(|action| apply(files, action));
        actions
    }

    fn records(files: &Files) -> Vec<(u32, String)> {
        let records = JournalWriter::open(files).unwrap().1.into_iter();
        records.map(|(layer, record)| (layer, String::from_utf8(record).unwrap())).collect()
    }

    #[test]
    fn a_crash_at_any_byte_of_a_compaction_finds_the_old_records_or_the_new_ones() {
        let (mut journal, mut files) = (JournalWriter::default(), Files::new());
        store(&mut journal, &mut files, vec![record(0, "one"), record(1, "other")]);
        let before = records(&files);
        let mut after = files.clone();
        store(&mut journal, &mut after, vec![Stored::Instead(0, vec![b"snapshot".to_vec()]), record(0, "two")]);
        let whole = [(1, "other"), (0, "snapshot"), (0, "two")].map(|(layer, text)| (layer, text.to_owned()));
        assert_eq!(records(&after), whole);
        let length = after["stable.2.log"].len();
        for kept in 0..length {
            let mut torn = after.clone();
            torn.get_mut("stable.2.log").unwrap().truncate(kept);
            let found = records(&torn);
            assert_eq!(found, before, "{kept}");
        }
        store(&mut journal, &mut after, vec![record(0, "three")]);
        assert!(!after.contains_key("stable.log"), "it is removed once the next one is known to be durable");
        assert_eq!(records(&after).len(), 4);
    }

    #[test]
    fn a_damaged_file_is_refused_by_name() {
        let (mut journal, mut files) = (JournalWriter::default(), Files::new());
        store(&mut journal, &mut files, vec![record(0, "one"), record(0, "two")]);
        files.get_mut("stable.log").unwrap()[3] ^= 0x40;
        let error = JournalWriter::open(&files).unwrap_err().to_string();
        assert!(error.contains("stable.log is damaged") && error.contains("byte 0"), "{error}");
    }

    #[test]
    fn only_what_has_to_be_durable_is_synced() {
        let (mut journal, mut files) = (JournalWriter::default(), Files::new());
        let lazy = store(&mut journal, &mut files, vec![Stored::Lazy(0, b"one".to_vec())]);
        assert!(!lazy.iter().any(|action| matches!(action, FileChange::Sync(..))));
        let stored = store(&mut journal, &mut files, vec![record(0, "two")]);
        assert_eq!(stored.last(), Some(&FileChange::Sync("stable.log".to_owned(), 38)));
        assert_eq!(store(&mut journal, &mut files, vec![]), []);
    }
}
