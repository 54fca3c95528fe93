//! Changes every file that temblor reads at random. The result must be a value or an error with a position, never a
//! panic, a hang, or unlimited memory.
//!
//! `cargo test` does this for a few seconds, always in the same way. To run it longer, set the number of seconds; then
//! each run is different:
//!
//! ```text
//! TEMBLOR_MUTATE_S=3600 cargo test -p temblor --lib mutations
//! ```

mod mutator;
mod readers;

use std::fs;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::thread;
use std::time::{Duration, Instant};

use mutator::Rng;
use readers::{FileReader, READERS, samples};

use crate::host::terminal::{in_words, note};

/// The default duration, in milliseconds.
const DEFAULT_MS: u64 = 4_000;
/// How long to keep mutating the same file.
const TIME_PER_FILE: Duration = Duration::from_millis(50);
/// The longest time for reading a file of this size, even on a busy machine.
const READ_TIMEOUT: Duration = Duration::from_secs(60);
/// The most memory for reading a small file, in KiB.
const MEMORY_MAX: u64 = 2 << 20;
#[test]
fn whatever_is_in_a_file_it_is_read_or_refused_with_the_place() {
    let asked = std::env::var("TEMBLOR_MUTATE_S").ok().map(|text| text.parse().expect("a number of seconds"));
    let (length, seed) = match asked {
        Some(seconds) => (Duration::from_secs(seconds), crate::runner::sources::generator::fresh_seed()),
        None => (Duration::from_millis(quick_tier::cases(DEFAULT_MS)), 0),
    };
    let folder = tempfile::tempdir().expect("a folder can be made");
    let root = folder.path().to_owned();
    samples(&root).expect("the samples can be made");

    let (sender, reports) = channel();
    let work = thread::spawn(move || {
        let begun = Instant::now();
        let mut tried = vec![0; READERS.len()];
        while begun.elapsed() < length {
            for (reader, tried) in READERS.iter().zip(&mut tried) {
                // Files that are fast to read are changed more often.
                let file_begun = Instant::now();
                while *tried == 0 || file_begun.elapsed() < TIME_PER_FILE {
                    // Shows what was going on if the process stops responding.
                    let _ = sender.send((reader.file, seed + *tried));
                    // The first file stays unchanged, and must be readable.
                    try_out(reader, &root, (*tried > 0).then_some(seed + *tried));
                    *tried += 1;
                }
            }
        }
        tried.iter().sum::<u64>()
    });

    let mut last = None;
    loop {
        match reports.recv_timeout(READ_TIMEOUT) {
            Ok(now) => last = Some(now),
            Err(RecvTimeoutError::Timeout) => panic!("{last:?} is still being read after {READ_TIMEOUT:?}"),
            Err(RecvTimeoutError::Disconnected) => break,
        }
    }

    let tried = work.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
    if asked.is_some() {
        note(&format!("{tried} files were read"));
    }
    assert!(memory_kib() < MEMORY_MAX, "{} KiB were in use at {last:?}", memory_kib());
}

/// Changes one file, reads it, and restores it.
fn try_out(reader: &FileReader, root: &Path, seed: Option<u64>) {
    let path = root.join(reader.file);
    let original = fs::read(&path).expect("the sample is there");
    let change = |seed| (reader.change)(&original, &mut Rng::new(seed, reader.file));
    let changed = seed.map_or_else(|| original.clone(), change);
    fs::write(&path, &changed).expect("a sample can be changed");
    let read =
        catch_unwind(AssertUnwindSafe(|| (reader.read)(root).map_err(|error| in_words(&error).replace('\n', " "))));
    let problem = match &read {
        Err(_) => Some("a panic".to_owned()),
        Ok(Err(error)) if seed.is_none() => Some(format!("the sample is refused: {error}")),
        Ok(Err(error)) if !reader.locates_mistake(error) => Some(format!("no place: {error}")),
        _ => None,
    };
    if let Some(problem) = problem {
        let seed = seed.unwrap_or(0);
        let kept = std::env::temp_dir().join(format!("temblor-mutated-{seed}-{}", reader.file.replace('/', "-")));
        fs::write(&kept, &changed).expect("what fails can be kept");
        panic!("{}, seed {seed}: {problem}\nIt is kept in {}", reader.file, kept.display());
    }
    fs::write(&path, &original).expect("a sample can be restored");
}

/// The peak memory of this process.
fn memory_kib() -> u64 {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
    peak.and_then(|text| text.trim().trim_end_matches(" kB").parse().ok()).unwrap_or(0)
}
