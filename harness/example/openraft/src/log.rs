//! The log and the vote, on disk before anybody hears of them.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Write as _};
use std::ops::RangeBounds;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard};

use openraft::alias::{EntryOf, LogIdOf, VoteOf};
use openraft::storage::{IOFlushed, LogState, RaftLogStorage};
use openraft::{OptionalSend, RaftLogReader};

use crate::Types;

#[derive(Clone)]
pub struct Log(Arc<Mutex<Files>>);

/// `log` has the last purged entry's id in its first line, and then an entry a line.
struct Files {
    folder: PathBuf,
    log: File,
    purged: Option<LogIdOf<Types>>,
    entries: BTreeMap<u64, EntryOf<Types>>,
    vote: Option<VoteOf<Types>>,
}

/// Writes a file as a whole or not at all.
pub fn replace(path: &Path, text: &[u8]) -> io::Result<()> {
    let new = path.with_extension("new");
    let mut file = File::create(&new)?;
    file.write_all(text)?;
    file.sync_all()?;
    fs::rename(&new, path)?;
    File::open(path.parent().expect("it is in a folder"))?.sync_all()
}

impl Log {
    pub fn open(folder: &Path) -> io::Result<Self> {
        let text = fs::read_to_string(folder.join("log")).unwrap_or_default();
        let mut lines = text.lines();
        let purged = lines.next().map_or(Ok(None), serde_json::from_str)?;
        // The last line may be half an entry, if the node died while it wrote that.
        let entries = lines.map_while(|line| serde_json::from_str(line).ok());
        let entries = entries.map(|entry: EntryOf<Types>| (entry.log_id.index, entry)).collect();
        let vote = match fs::read(folder.join("vote")) {
            Ok(text) => Some(serde_json::from_slice(&text)?),
            Err(_) => None,
        };
        let log = OpenOptions::new().append(true).create(true).open(folder.join("log"))?;
        let mut files = Files { folder: folder.to_owned(), log, purged, entries, vote };
        files.rewrite()?;
        Ok(Self(Arc::new(Mutex::new(files))))
    }

    fn files(&self) -> MutexGuard<'_, Files> {
        self.0.lock().expect("nobody has panicked")
    }
}

impl Files {
    fn rewrite(&mut self) -> io::Result<()> {
        let mut text = serde_json::to_vec(&self.purged)?;
        text.push(b'\n');
        for entry in self.entries.values() {
            serde_json::to_writer(&mut text, entry)?;
            text.push(b'\n');
        }
        replace(&self.folder.join("log"), &text)?;
        self.log = OpenOptions::new().append(true).open(self.folder.join("log"))?;
        Ok(())
    }

    fn append(&mut self, entries: impl IntoIterator<Item = EntryOf<Types>>) -> io::Result<()> {
        let mut text = Vec::new();
        for entry in entries {
            serde_json::to_writer(&mut text, &entry)?;
            text.push(b'\n');
            self.entries.insert(entry.log_id.index, entry);
        }
        self.log.write_all(&text)?;
        self.log.sync_data()
    }
}

impl RaftLogReader<Types> for Log {
    async fn try_get_log_entries<R: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: R,
    ) -> io::Result<Vec<EntryOf<Types>>> {
        Ok(self.files().entries.range(range).map(|(_, entry)| entry.clone()).collect())
    }

    async fn read_vote(&mut self) -> io::Result<Option<VoteOf<Types>>> {
        Ok(self.files().vote)
    }
}

impl RaftLogStorage<Types> for Log {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<Types>> {
        let files = self.files();
        let last = files.entries.values().next_back().map(|entry| entry.log_id);
        Ok(LogState { last_purged_log_id: files.purged, last_log_id: last.or(files.purged) })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &VoteOf<Types>) -> io::Result<()> {
        let mut files = self.files();
        files.vote = Some(*vote);
        replace(&files.folder.join("vote"), &serde_json::to_vec(vote).expect("a vote is JSON"))
    }

    /// `openraft` can do without, but then a leader that restarts answers reads before it has applied its log again.
    async fn save_committed(&mut self, committed: Option<LogIdOf<Types>>) -> io::Result<()> {
        let path = self.files().folder.join("committed");
        replace(&path, &serde_json::to_vec(&committed).expect("an id is JSON"))
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogIdOf<Types>>> {
        let text = fs::read(self.files().folder.join("committed")).unwrap_or(b"null".to_vec());
        Ok(serde_json::from_slice(&text)?)
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<Types>) -> io::Result<()>
    where
        I: IntoIterator<Item = EntryOf<Types>> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        callback.io_completed(self.files().append(entries));
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogIdOf<Types>>) -> io::Result<()> {
        let mut files = self.files();
        files.entries.split_off(&last.map_or(0, |last| last.index + 1));
        files.rewrite()
    }

    async fn purge(&mut self, to: LogIdOf<Types>) -> io::Result<()> {
        let mut files = self.files();
        files.entries = files.entries.split_off(&(to.index + 1));
        files.purged = Some(to);
        files.rewrite()
    }
}
