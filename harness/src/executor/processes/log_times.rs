//! Records when the nodes' logs grow, because many programs write no time in their lines. The logs themselves stay as
//! they are.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Write as _;
use std::path::PathBuf;
use std::time::Duration;

use crate::host::clock::RunClock;
use crate::store::logs::{TIMES, TIMES_MS, names};

/// Polls the logs in this folder until the task is dropped. For each log that has grown, a line with the run's time in
/// ms, the log's length and its name is appended to the file [`TIMES`].
pub(super) async fn record(folder: PathBuf, clock: RunClock) {
    let mut lengths: BTreeMap<String, u64> = BTreeMap::new();
    loop {
        tokio::time::sleep(Duration::from_millis(TIMES_MS)).await;

        let mut lines = String::new();
        for name in names(&folder) {
            let length = folder.join(&name).metadata().map_or(0, |facts| facts.len());
            if length > lengths.get(&name).copied().unwrap_or(0) {
                lines.push_str(&format!("{} {length} {name}\n", clock.now_ns() / 1_000_000));
                lengths.insert(name, length);
            }
        }

        if !lines.is_empty() {
            // Like a log, this file is not worth a failed run.
            let file = File::options().append(true).create(true).open(folder.join(TIMES));
            let _ = file.and_then(|mut file| file.write_all(lines.as_bytes()));
        }
    }
}
