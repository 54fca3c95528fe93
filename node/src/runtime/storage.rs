//! Stable storage: the files of a [journal](crate::journal) in the node's data directory.
//!
//! **Why does a node sync its files when it starts?** Data from before the crash may only be in the machine's memory. So the
//! node makes it durable, and reports that, before anything depends on it.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::PathBuf;

use anyhow::{Context, Result};

use crate::journal::{FileChange, Files, generation};

/// The data directory. Files are created when they are needed.
pub(super) struct Storage {
    directory: Option<PathBuf>,
    /// The current file, with its name.
    open: Option<(String, File)>,
}

impl Storage {
    /// The storage in a directory. Without one, nothing can be stored.
    pub(super) fn new(directory: Option<PathBuf>) -> Self {
        Self { directory, open: None }
    }

    /// All files of the journal.
    pub(super) fn files(&self) -> Result<Files> {
        let Some(directory) = &self.directory else { return Ok(Files::new()) };
        let failed = || format!("failed to read {}", directory.display());
        let entries = match fs::read_dir(directory) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Files::new()),
            entries => entries.with_context(failed)?,
        };
        let mut files = Files::new();
        for entry in entries {
            let entry = entry.with_context(failed)?;
            if let (Ok(name), true) = (entry.file_name().into_string(), entry.path().is_file())
                && generation(&name).is_some()
            {
                files.insert(name, fs::read(entry.path()).with_context(failed)?);
            }
        }
        Ok(files)
    }

    /// The bytes of a file. One that can't be read shows as a damaged one.
    pub(super) fn read(&self, name: &str) -> Vec<u8> {
        let path = self.directory.as_ref().map(|directory| directory.join(name));
        path.and_then(|path| fs::read(path).ok()).unwrap_or_default()
    }

    /// Carries out an action of the journal.
    pub(super) fn act(&mut self, action: FileChange) -> Result<()> {
        let directory = self.directory.clone();
        let directory = directory.context("TEMBLOR_DATA_DIR is not set, and there is something to store")?;
        let path = |name: &str| directory.join(name);
        match action {
            FileChange::Create(name, bytes) => {
                let file = File::options().create_new(true).write(true).open(path(&name));
                let mut file = file.with_context(|| format!("failed to create {name}"))?;
                file.write_all(&bytes).with_context(|| format!("failed to write {name}"))?;
                // The name of a new file is durable only once its directory is.
                File::open(&directory)?.sync_all().context("failed to sync the data directory")?;
                self.open = Some((name, file));
            }
            FileChange::Append(name, bytes) => {
                let file = self.file(&name)?;
                file.write_all(&bytes).with_context(|| format!("failed to append to {name}"))?;
            }
            FileChange::Cut(name, length) => {
                let file = self.file(&name)?;
                file.set_len(length).with_context(|| format!("failed to cut the torn tail of {name}"))?;
            }
            FileChange::Remove(name) => {
                fs::remove_file(path(&name)).with_context(|| format!("failed to remove {name}"))?;
            }
            FileChange::Sync(name, _) => {
                self.file(&name)?.sync_data().with_context(|| format!("failed to sync {name}"))?;
            }
        }
        Ok(())
    }

    /// Opens the file with this name for appending.
    fn file(&mut self, name: &str) -> Result<&mut File> {
        if self.open.as_ref().is_none_or(|(open, _)| open != name) {
            let path = self.directory.as_deref().context("there is no data directory")?.join(name);
            let file = File::options().append(true).open(path).with_context(|| format!("failed to open {name}"))?;
            self.open = Some((name.to_owned(), file));
        }
        Ok(&mut self.open.as_mut().expect("it was just opened").1)
    }
}

#[cfg(test)]
mod tests {
    use super::Storage;
    use crate::journal::{Files, JournalWriter, apply};
    use crate::stack::Stored::{Instead, Lazy, Record};

    #[test]
    fn real_files_are_those_of_a_simulated_disk_in_every_incarnation() {
        let directory = tempfile::tempdir().unwrap();
        let mut files = Files::new();
        let incarnations = [
            vec![vec![Lazy(0, b"one".into())], vec![Record(1, b"other".into())]],
            vec![vec![Record(0, b"two".into())], vec![Instead(0, vec![b"snapshot".into()])]],
            vec![vec![Record(0, b"three".into())], vec![], vec![Record(1, b"last".into())]],
        ];
        for (steps, found) in incarnations.into_iter().zip([0, 2, 2]) {
            let mut storage = Storage::new(Some(directory.path().to_owned()));
            assert_eq!(storage.files().unwrap(), files);
            let (mut journal, records, actions) = JournalWriter::open(&files).unwrap();
            assert_eq!(records.len(), found);
            let mut act = |actions: Vec<_>| {
                actions.iter().for_each(|action| apply(&mut files, action));
                actions.into_iter().for_each(|action| storage.act(action).unwrap());
            };
            act(actions);
            for stored in steps {
                let read = |name: &str| std::fs::read(directory.path().join(name)).unwrap();
                act(journal.take(stored, read).unwrap());
            }
            // The next record was torn by a crash.
            if let Some((name, file)) = files.iter_mut().next_back() {
                file.extend_from_slice(&[5, 0, 0]);
                std::fs::write(directory.path().join(name), file).unwrap();
            }
        }
    }
}
