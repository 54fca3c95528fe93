//! The results folder: whether it is writable, its free space, and whether synced data is on a disk.

use std::fs::File;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use nix::sys::statfs::{TMPFS_MAGIC, statfs};
use nix::sys::statvfs::statvfs;

use super::{Diagnosis, ms};
use crate::host::text::quoted_path;

/// With less free space than this, a run may not finish. In bytes.
const FREE_MIN: u64 = 64 << 20;
/// With this much free space, a run will finish. In bytes.
const FREE_ENOUGH: u64 = 1 << 30;
/// The number of syncs to try; the median counts.
const SYNCS: usize = 5;

/// The checks of the results folder.
pub(super) fn results(folder: &Path) -> Vec<Diagnosis> {
    let existing_folder = existing(folder);
    let shown = folder.display();
    let scratch = match tempfile::Builder::new().prefix(".temblor-doctor-").tempdir_in(&existing_folder) {
        Ok(scratch) => scratch,
        Err(error) => {
            let found = format!("failed to write to {shown}: {error}");
            return vec![
                Diagnosis::missing("results", found)
                    .enabled_by(format!("chmod u+rwx {}", quoted_path(&existing_folder)))
                    .required(),
            ];
        }
    };
    vec![space(folder, &existing_folder).required(), syncs(scratch.path())]
}

/// The results folder or, if it does not exist yet, the nearest existing one above it.
fn existing(folder: &Path) -> PathBuf {
    let mut ancestors =
        folder.ancestors().map(|above| if above.as_os_str().is_empty() { Path::new(".") } else { above });
    ancestors.find(|above| above.exists()).unwrap_or(Path::new(".")).to_owned()
}

fn space(folder: &Path, existing_folder: &Path) -> Diagnosis {
    let shown = folder.display();
    let free = match statvfs(existing_folder) {
        Ok(system) => system.blocks_available() * system.fragment_size(),
        Err(error) => {
            return Diagnosis::limited("results", format!("{shown} is writable; its free space is unknown: {error}"));
        }
    };
    let found = format!("{shown} is writable, {} free", size(free));
    let remedy = format!("du -sh {shown}/* | sort -h | tail");
    match free {
        FREE_ENOUGH.. => Diagnosis::ok("results", found),
        FREE_MIN.. => Diagnosis::limited("results", found).enabled_by(remedy),
        _ => Diagnosis::missing("results", found).enabled_by(remedy),
    }
}

/// Whether fsync works, and how long it takes.
fn syncs(folder: &Path) -> Diagnosis {
    const ELSEWHERE: &str = "temblor run fifo --out ~/temblor-results";
    let in_memory = statfs(folder).is_ok_and(|system| system.filesystem_type() == TMPFS_MAGIC);
    match time_of_sync(folder) {
        Ok(_) if in_memory => {
            Diagnosis::limited("fsync", "results use memory, not a disk (tmpfs)").enabled_by(ELSEWHERE)
        }
        Ok(time) => Diagnosis::ok("fsync", format!("works and takes {}", ms(time))),
        Err(error) => Diagnosis::limited("fsync", format!("refused: {error}")).enabled_by(ELSEWHERE),
    }
}

fn time_of_sync(folder: &Path) -> io::Result<Duration> {
    let mut file = File::create(folder.join("synced"))?;
    let mut times = Vec::with_capacity(SYNCS);
    for _ in 0..SYNCS {
        file.write_all(&[b'x'; 4_096])?;
        let begun = Instant::now();
        file.sync_all()?;
        times.push(begun.elapsed());
    }
    times.sort_unstable();
    Ok(times[SYNCS / 2])
}

fn size(bytes: u64) -> String {
    if bytes >= 1 << 30 { format!("{} GiB", bytes >> 30) } else { format!("{} MiB", bytes >> 20) }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::{existing, results};
    use crate::cli::doctor::Health;

    #[test]
    fn a_folder_that_is_not_there_yet_is_judged_by_the_one_above() {
        let folder = tempfile::tempdir().unwrap();
        assert_eq!(existing(&folder.path().join("a/b")), folder.path());
        assert_eq!(existing(Path::new("no-such-folder")), Path::new("."));
    }

    #[test]
    fn nothing_is_left_in_the_folder() {
        let folder = tempfile::tempdir().unwrap();
        results(folder.path());
        assert_eq!(std::fs::read_dir(folder.path()).unwrap().count(), 0);
    }

    #[test]
    fn a_file_is_no_place_for_results() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let checks = results(file.path());
        assert_eq!(checks[0].state, Health::Missing);
        assert!(checks[0].prevents_runs());
    }
}
