//! Notices when the disk of the results is full. Nobody asked for that fault, so what the system does then proves
//! nothing.

use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::time::{Duration, Instant};

use nix::sys::statvfs::statvfs;

use super::logs::{last_lines, names};

/// A disk with fewer free bytes is full: file systems refuse writes before their last block is gone.
const FULL_BYTES: u64 = 64 << 10;
/// With fewer free bytes a disk can fill up at any moment, or refuse a large file.
const LOW_BYTES: u64 = 256 << 20;
const LOW_FILES: u64 = 1_000;
/// How often a disk with more room is checked.
const INTERVAL: Duration = Duration::from_millis(100);
/// How many of the last lines of each log are searched for the error.
const SEARCHED_LINES: usize = 50;

/// When each device was last seen full. A run that frees its files must not hide that from the runs beside it.
static LAST_FULL: Mutex<BTreeMap<u64, Instant>> = Mutex::new(BTreeMap::new());

/// Why a run was stopped.
#[derive(Debug, thiserror::Error)]
#[error("the disk of {0} is full (No space left on device); free some space, or choose another disk with --out")]
pub(crate) struct DiskFull(PathBuf);

/// Watches the disk of one run.
pub(crate) struct FreeSpace {
    run: PathBuf,
    device: u64,
    begun: Instant,
    next_check: Instant,
    /// Whether the disk had little room at the latest check.
    is_low: bool,
    /// Whether it has been full at any time since `begun`.
    is_full: bool,
}

impl FreeSpace {
    pub(crate) fn of(run: &Path) -> Self {
        let device = run.metadata().map_or(0, |folder| folder.dev());
        let begun = Instant::now();
        Self { run: run.to_owned(), device, begun, next_check: begun, is_low: false, is_full: false }
    }

    /// Checks the disk if it may have filled up since the last check.
    pub(crate) fn poll(&mut self) {
        if self.is_low || Instant::now() >= self.next_check {
            self.check();
        }
    }

    /// Checks the disk now.
    pub(crate) fn check(&mut self) {
        self.next_check = Instant::now() + INTERVAL;
        let Ok(disk) = statvfs(&self.run) else { return };
        // Some file systems have no fixed size, and report zero.
        let bytes =
            if disk.blocks() == 0 { u64::MAX } else { disk.blocks_available().saturating_mul(disk.fragment_size()) };
        let files = if disk.files() == 0 { u64::MAX } else { disk.files_available() };
        self.is_low = bytes < LOW_BYTES || files < LOW_FILES;

        let mut last_full = LAST_FULL.lock().expect("nothing panics with this lock");
        if bytes < FULL_BYTES || files == 0 {
            last_full.insert(self.device, Instant::now());
        }
        self.is_full |= last_full.get(&self.device).is_some_and(|full| *full >= self.begun);
    }

    /// Looks for the error in the nodes' logs. A program may have asked for more than is free, or deleted its partial
    /// file.
    pub(crate) fn check_logs(&mut self) {
        let logs = self.run.join("nodes");
        let has_error = |name: &String| {
            let lines = last_lines(&logs.join(name), SEARCHED_LINES);
            lines.iter().any(|line| line.to_ascii_lowercase().contains("no space left on device"))
        };
        self.is_full |= self.is_low && names(&logs).iter().any(has_error);
    }

    /// The error, if the disk has been full during the run.
    pub(crate) fn error(&self) -> Option<DiskFull> {
        self.is_full.then(|| DiskFull(self.run.clone()))
    }
}
