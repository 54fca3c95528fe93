//! The only reason to repeat a run: its own history records that the machine was late.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use super::{Ended, Temblor};

/// The most runs for one verdict.
pub const TRIES: usize = 5;

impl Temblor {
    /// Makes a run that has to end with this exit code. A late run is repeated only if it has no verdict.
    #[track_caller]
    pub fn in_time(&self, run: impl Fn() -> Ended, code: i32) -> Ended {
        // That reason also hides the one that a test of an inconclusive run asks for.
        let is_hidden =
            |ended: &Ended| Vec::from_iter(ended.out.split_whitespace()).join(" ").contains("but the machine was busy");
        let stands =
            |ended: &Ended| !matches!(ended.code, Some(3 | 4)) || ended.code == Some(code) && !is_hidden(ended);
        self.repeat_if_late(run, stands).expect(code)
    }

    /// Runs a plan whose violation depends on its timing, which a late run may miss.
    #[track_caller]
    pub fn violate_in_time(&self, words: &str) -> Ended {
        self.repeat_if_late(|| self.run(words), |ended| !matches!(ended.code, Some(0 | 3))).expect(1)
    }

    /// Makes a run in this folder. Unless its result stands, it is repeated if it has left a history that records lateness.
    pub fn repeat_if_late<T>(&self, run: impl Fn() -> T, stands: impl Fn(&T) -> bool) -> T {
        for _ in 1..TRIES {
            let (before, result) = (histories(self.folder()), run());
            let is_late = |path| fs::read_to_string(path).is_ok_and(|history| records_lateness(&history));
            if stands(&result) || !histories(self.folder()).difference(&before).any(|path| is_late(path.clone())) {
                return result;
            }
        }
        run()
    }
}

/// Whether the text of a history says that the harness or a node waited for a core.
pub fn records_lateness(history: &str) -> bool {
    history.contains(r#""delayed_us":"#) || history.contains(r#""late_us":"#)
}

fn histories(folder: &Path) -> BTreeSet<PathBuf> {
    let history = folder.join("history.jsonl");
    if history.is_file() {
        return [history].into();
    }
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    entries
        .filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()))
        .flat_map(|entry| histories(&entry.path()))
        .collect()
}
