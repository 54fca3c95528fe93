//! Chooses the file of a served disk that a fault damages.
//!
//! A real system has many files. Damage to all of them would always hit one that it checks first, so a fault takes just
//! one: mostly one that was written lately or, for a flipped bit, a large one. Many files are longer than their data,
//! and damage to the zeros at their end would go unnoticed.

use std::collections::BTreeMap;
use std::io;

use serde_json::Value;
use temblor_workloads::chance::mix;
use temblor_workloads::plan::Kind;

use super::protected::Protected;
use crate::testbed::disk::faults::{Disk, Syncs, inflict};
use crate::testbed::disk::model::{Contents, Ino, Volume};

/// How many files count as written lately.
const RECENT: usize = 4;

/// Damages a file that fits the pattern, and returns the evidence.
pub(super) fn apply(fault: (&Kind, Option<&str>), volume: &mut Volume, protected: &Protected, seed: u64) -> Vec<Value> {
    // Sync first, so that the fault loses nothing but what it damages.
    volume.sync_all();
    let mut targets = TargetFiles::choose(fault, volume, protected, seed);
    let evidence = inflict(fault.0, &mut targets, Syncs { durable: &mut [].into(), is_reported: &|_| false });
    volume.sync_all();
    evidence
}

/// The chosen files, as a [`Disk`] on which `inflict` does the damage.
struct TargetFiles<'a> {
    volume: &'a mut Volume,
    files: BTreeMap<String, Ino>,
}

impl<'a> TargetFiles<'a> {
    /// Chooses the files that this fault damages.
    pub(crate) fn choose(
        (kind, pattern): (&Kind, Option<&str>),
        volume: &'a mut Volume,
        protected: &Protected,
        seed: u64,
    ) -> Self {
        let is_wipe = matches!(kind, Kind::Wipe { .. });
        let all = volume.walk().into_iter().map(|(path, ino)| (path.display().to_string(), ino));
        let is_eligible = |(path, ino): &(String, Ino)| {
            let has_data =
                volume.get(*ino).is_ok_and(|inode| inode.is_file() && (is_wipe || inode.file.live.end_of_data() > 0));
            has_data
                && !protected.covers(volume, path, *ino)
                && pattern.is_none_or(|pattern| super::is_meant(pattern, path))
        };
        let mut files: Vec<(String, Ino)> = all.filter(is_eligible).collect();

        // A search derives a pattern such as `./*.log` from numbered files. It also fits `audit.log`, so prefer the
        // files whose own pattern it is.
        let has_exact_pattern = |path: &str| {
            pattern
                .and_then(|pattern| pattern.strip_prefix("./"))
                .is_some_and(|exact| super::pattern_of_file(path) == exact)
        };
        if files.iter().any(|(path, _)| has_exact_pattern(path)) {
            files.retain(|(path, _)| has_exact_pattern(path));
        }

        if !is_wipe && !files.is_empty() {
            files = vec![files.swap_remove(choose_file(kind, volume, &files, seed))];
        }
        Self { volume, files: files.into_iter().collect() }
    }

    fn ino(&self, file: &str) -> io::Result<Ino> {
        self.files.get(file).copied().ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    fn contents(&self, file: &str) -> io::Result<&Contents> {
        Ok(&self.volume.get(self.ino(file)?)?.file.live)
    }
}

/// The position of the file to damage. Each one has a chance, since small files often matter most.
fn choose_file(kind: &Kind, volume: &Volume, files: &[(String, Ino)], seed: u64) -> usize {
    let inodes: Vec<_> = files.iter().flat_map(|(_, ino)| volume.get(*ino)).collect();
    let mut write_times: Vec<u64> = inodes.iter().map(|inode| inode.written).collect();
    write_times.sort_unstable();
    let recent_since = write_times[write_times.len().saturating_sub(RECENT)];
    let weights = inodes.iter().map(|inode| match kind {
        // For one seed in four, all files are equally likely.
        _ if mix(seed, &[0]).is_multiple_of(4) => 1,
        Kind::Bitflip { .. } => inode.file.live.end_of_data(),
        _ if inode.written >= recent_since => u64::from(inode.file.live.end_of_data().ilog2() + 1),
        _ => 0,
    });

    let mut total = 0;
    let mut cumulative_weights = Vec::new();
    for weight in weights {
        total += weight;
        cumulative_weights.push(total);
    }
    let draw = mix(seed, &[1]) % total;
    cumulative_weights.partition_point(|sum| *sum <= draw)
}

impl Disk for TargetFiles<'_> {
    fn lengths(&self) -> io::Result<BTreeMap<String, u64>> {
        self.files.keys().map(|file| Ok((file.clone(), self.contents(file)?.size))).collect()
    }

    fn end_of_data(&self, file: &str, length: u64) -> u64 {
        self.contents(file).map_or(length, Contents::end_of_data)
    }

    fn next_data(&self, file: &str, from: u64) -> u64 {
        self.contents(file).ok().and_then(|contents| contents.next_data(from)).unwrap_or(from)
    }

    fn read(&self, file: &str, from: u64, bytes: &mut [u8]) -> io::Result<()> {
        io::Read::read_exact(&mut &self.contents(file)?.read(from, bytes.len() as u64)[..], bytes)
    }

    fn write(&mut self, file: &str, from: u64, bytes: &[u8]) -> io::Result<()> {
        Ok(self.volume.write_mapped(self.ino(file)?, from, bytes).map(drop)?)
    }

    fn cut(&mut self, file: &str, length: u64) -> io::Result<()> {
        Ok(self.volume.truncate(self.ino(file)?, length)?)
    }

    /// Only empties the file. `clear` then removes all names at once.
    fn remove(&mut self, file: &str) -> io::Result<()> {
        self.cut(file, 0)
    }

    fn clear(&mut self) -> io::Result<()> {
        self.volume.clear();
        Ok(())
    }
}
