//! Describes what faults did to the disks and clocks of nodes, for the explanation of a violation: a sentence for each
//! blamed fault, and a table of the files.
//!
//! The source is the JSON value of the op that completes a fault. For a disk fault, that has a list of `files`; see
//! [`FileChange`].

use std::collections::BTreeSet;

use serde_json::Value;

use super::faults::FaultSpan;
use super::{Table, TableRow};
use crate::host::text::{and_listed, capitalised, clipped, counted, harmless, seconds};

/// The most clauses in the sentence of one fault.
const CLAUSES_MAX: usize = 3;
/// The most files in the table.
const FILES_MAX: usize = 8;
/// The greatest width of a file's name in a sentence, in columns.
const NAME_MAX: usize = 48;
const POWER_FAILED: &str = "The power failed";

/// What one file of a node has lost.
struct FileChange<'a> {
    node: &'a str,
    /// The file's entry in that list:
    ///
    /// - `file`: the path;
    /// - `bytes`: the lengths before and after the fault;
    /// - `differ`, `at`: how many bytes changed, and where;
    /// - `name`: set if the directory entry was `lost`, came `back`, or points to an older file again;
    /// - `renamed_from`: the old path, if a rename was lost.
    file: &'a Value,
}

/// What these faults did, each without its last full stop.
pub(super) fn sentences(faults: &[&FaultSpan]) -> Vec<String> {
    let mut sentences: Vec<String> = Vec::new();
    for text in faults.iter().copied().filter_map(sentence) {
        let is_repeat =
            sentences.iter().any(|earlier| earlier.starts_with(POWER_FAILED)) && text.starts_with(POWER_FAILED);
        sentences.push(if is_repeat { format!("{POWER_FAILED} again{}", &text[POWER_FAILED.len()..]) } else { text });
    }
    sentences
}

/// What one fault did; `None` if it had no effect on a disk or a clock.
fn sentence(fault: &FaultSpan) -> Option<String> {
    // Damage to files on an ordinary disk is already in words.
    if !fault.damage.is_empty() {
        return Some(format!("{} {}", capitalised(&fault.name()), fault.damage));
    }

    let value = fault.completion_value.as_ref()?;
    let name = capitalised(&fault.name());
    let node = value["node"].as_str().unwrap_or_default();
    let files = changed_files(value);
    let time = |key: &str| format!("{} s", seconds(value[key].as_i64().unwrap_or(0).unsigned_abs()));

    Some(match fault.f.as_str() {
        "power-failure" | "lose-unsynced" => format!("{POWER_FAILED}{}", unsynced_sentence(&files)),
        "crash-at-io" => format!("{name} crashed {node} {}{}", crash_point(&value["at"]), unsynced_sentence(&files)),
        "stall-at-io" => {
            let end = if value["kills"].is_null() { "" } else { ", and then crashed it" };
            format!(
                "{name} held {node} for {} {}{end}{}",
                time("stalled_us"),
                crash_point(&value["at"]),
                unsynced_sentence(&files)
            )
        }
        "disk-full" => format!("{name} left no room for {}", hit_calls(value, "write", "writes")),
        "disk-slow" => format!("{name} added {} to {}", time("delay_us"), hit_calls(value, "call", "calls")),
        "fsync-error" => {
            format!("{name} failed {}, whose data never reached the disk", hit_calls(value, "sync", "syncs"))
        }
        "read-error" => format!("{name} failed {}", hit_calls(value, "read", "reads")),
        "wipe" => format!("{name} removed all files of {node}"),
        "bitflip" | "torn-write" | "truncate-tail" => {
            format!("{name} damaged {} on {node}: {}", files.first()?.name(), files.first()?.change())
        }
        // All remaining faults with a `completion_value` are those of clocks.
        _ => {
            let direction = if value["offset_us"].as_i64().is_some_and(i64::is_negative) { "behind" } else { "ahead" };
            let bound = if fault.f == "clock-jump" { "" } else { "up to " };
            let reads = counted(value["reads"].as_u64().unwrap_or(0), "time", "times");
            format!(
                "{name} put the clock of {node} {bound}{} {direction}, and {node} read it {reads}",
                time("offset_us")
            )
        }
    })
}

/// The system calls that a fault hit, as in `3 writes of 1.wal on n1`. `one` and `many` are the words for them.
fn hit_calls(value: &Value, one: &str, many: &str) -> String {
    let node = value["node"].as_str().unwrap_or_default();
    let names: BTreeSet<String> = changed_files(value).iter().map(FileChange::name).collect();
    let place =
        if names.len() > 2 { counted(names.len(), "file", "files") } else { Vec::from_iter(names).join(" and ") };
    format!("{} of {place} on {node}", counted(value["calls"].as_u64().unwrap_or(0), one, many))
}

/// The files that these faults have changed; `None` if there are none.
pub(super) fn table(faults: &[&FaultSpan]) -> Option<Table> {
    let mut rows = Vec::new();
    for (fault, value) in faults.iter().filter_map(|fault| Some((fault, fault.completion_value.as_ref()?))) {
        let mut changed: Vec<FileChange<'_>> =
            changed_files(value).into_iter().filter(|loss| loss.file["bytes"].is_array()).collect();
        changed.sort_by_key(|loss| std::cmp::Reverse(loss.changed_bytes()));
        for loss in changed {
            let cells = vec![format!("#{}", fault.id), loss.node.to_owned(), loss.path().to_owned(), loss.change()];
            rows.push(TableRow { cells, ..TableRow::default() });
        }
    }

    let more = if rows.len() > FILES_MAX {
        format!(" ({FILES_MAX} of {}; the history has more)", rows.len())
    } else {
        String::new()
    };
    rows.truncate(FILES_MAX);
    let head = ["fault", "node", "file", "change"].map(str::to_owned).into();
    (!rows.is_empty()).then(|| Table { title: format!("What the faults did to files{more}:"), head, rows })
}

/// The entries of `files` in the value of a fault's completion.
fn changed_files(value: &Value) -> Vec<FileChange<'_>> {
    let files = value["files"].as_array().into_iter().flatten().filter(|file| file["file"].is_string());
    files
        .map(|file| FileChange { node: file["node"].as_str().or(value["node"].as_str()).unwrap_or_default(), file })
        .collect()
}

/// The first listed loss of each node, as a further sentence. Nodes that lost the same kind of thing share a clause.
fn unsynced_sentence(files: &[FileChange<'_>]) -> String {
    let mut nodes_with_loss = BTreeSet::new();
    let mut groups: Vec<Vec<&FileChange<'_>>> = Vec::new();
    for loss in files {
        // A lost rename is listed under both names, of which the new one says more.
        let is_old_name =
            files.iter().any(|other| other.node == loss.node && other.file["renamed_from"] == loss.path());
        if is_old_name || !nodes_with_loss.insert(loss.node) {
            continue;
        }
        // Two losses are of the same kind if they read the same without their amounts.
        match groups.iter_mut().find(|group| group[0].loss_words("") == loss.loss_words("")) {
            Some(group) => group.push(loss),
            None => groups.push(vec![loss]),
        }
    }
    let clauses: Vec<String> = groups.iter().take(CLAUSES_MAX).map(|group| loss_clause(group)).collect();
    match nodes_with_loss.len() {
        0 => String::new(),
        count => {
            format!(". {}, which {} had not synced", clauses.join(", and "), if count == 1 { "it" } else { "they" })
        }
    }
}

/// Losses of one kind in words: `n1 and n2 lost the last 10 to 40 bytes of 1.wal`.
fn loss_clause(group: &[&FileChange<'_>]) -> String {
    let least = group.iter().map(|loss| loss.amount()).min().unwrap_or(0);
    let most = group.iter().map(|loss| loss.amount()).max().unwrap_or(0);
    let amount = if least == most { bytes(most) } else { format!("{} to {}", with_separators(least), bytes(most)) };

    // The list has ranges such as `n1-n3`. Spell those out, unless a hyphen may be part of a name.
    let nodes: BTreeSet<&str> = group.iter().map(|loss| loss.node).collect();
    let has_no_hyphens = !nodes.iter().any(|node| node.contains('-'));
    let nodes = and_listed(nodes.into_iter());
    format!("{} lost {}", if has_no_hyphens { nodes.replace('-', " to ") } else { nodes }, group[0].loss_words(&amount))
}

/// The system call at which a fault struck: `just before a sync of 1.wal`.
fn crash_point(at: &Value) -> String {
    let call = match at["call"].as_str().unwrap_or_default() {
        "write" => "a write to",
        "sync" => "a sync of",
        "rename" => "the rename of",
        "unlink" => "the removal of",
        _ => "the creation of",
    };
    let target = at["to"].as_str().map_or(String::new(), |to| format!(" to {}", base_name(to)));
    let when = if at["after"] == true { "after" } else { "before" };
    let file = match at["file"].as_str().unwrap_or_default() {
        "." => "its data directory".to_owned(),
        path => base_name(path),
    };
    format!("just {when} {call} {file}{target}")
}

impl FileChange<'_> {
    fn path(&self) -> &str {
        self.file["file"].as_str().unwrap_or_default()
    }

    fn name(&self) -> String {
        base_name(self.path())
    }

    /// The file's length before and after the fault.
    fn lengths(&self) -> [u64; 2] {
        [0, 1].map(|at| self.file["bytes"][at].as_u64().unwrap_or(0))
    }

    fn changed_bytes(&self) -> u64 {
        self.file["differ"].as_u64().unwrap_or(0)
    }

    /// The number of bytes that were cut off, or else changed.
    fn amount(&self) -> u64 {
        let [before, after] = self.lengths();
        if after < before { before - after } else { self.changed_bytes() }
    }

    /// What was lost, with these words for the number of bytes.
    fn loss_words(&self, amount: &str) -> String {
        let [before, after] = self.lengths();
        let name = self.name();
        match self.file["name"].as_str() {
            Some("lost") => match self.file["renamed_from"].as_str() {
                Some(from) if base_name(from) == name => format!("the rename that moved {name} to its directory"),
                Some(from) => format!("the rename of {} to {name}", base_name(from)),
                None => format!("the file {name}"),
            },
            Some("back") => format!("the removal of {name}"),
            // The new file's data may well have been synced. Its directory was not.
            Some(_) => format!("the directory entry that replaced {name}"),
            None if after < before => format!("the last {amount} of {name}"),
            None if after > before => format!("the truncation of {name}"),
            None => format!("changes to {amount} of {name}"),
        }
    }

    /// What happened to the file, for a cell of the table.
    fn change(&self) -> String {
        let [before, after] = self.lengths();
        match (self.file["name"].as_str(), self.file["at"].as_u64()) {
            (Some("lost"), _) => format!("gone, with {}", bytes(before)),
            (Some("back"), _) => format!("back, with {}", bytes(after)),
            (Some(_), _) => "reverted to an older file".to_owned(),
            (None, Some(at)) => format!("changed at byte {}", with_separators(at)),
            (None, None) if before != after => format!("from {} to {}", with_separators(before), bytes(after)),
            (None, None) => format!("{} differ", bytes(self.changed_bytes())),
        }
    }
}

fn base_name(path: &str) -> String {
    clipped(&harmless(path.rsplit('/').next().unwrap_or(path)), NAME_MAX)
}

fn bytes(count: u64) -> String {
    counted(with_separators(count), "byte", "bytes")
}

/// A number with separators: `4,604`.
fn with_separators(number: u64) -> String {
    if number < 1_000 {
        number.to_string()
    } else {
        format!("{},{:03}", with_separators(number / 1_000), number % 1_000)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::{changed_files, unsynced_sentence};

    #[test]
    fn an_undone_rename_is_not_a_lost_file() {
        let files =
            json!([{ "file": "a.tmp", "name": "back" }, { "file": "b", "name": "lost", "renamed_from": "a.tmp" }]);
        let said = unsynced_sentence(&changed_files(&json!({ "node": "n1", "files": files })));
        assert_eq!(said, ". n1 lost the rename of a.tmp to b, which it had not synced");
    }

    #[test]
    fn nodes_that_lost_alike_share_their_words() {
        let tail = |node, after| json!({ "node": node, "file": "js/1.blk", "bytes": [5_015, after], "differ": 9 });
        let said = |files| unsynced_sentence(&changed_files(&json!({ "files": files })));
        assert_eq!(
            said(json!([tail("n1", 411), tail("n2", 411), tail("n3", 411)])),
            ". n1 to n3 lost the last 4,604 bytes of 1.blk, which they had not synced"
        );
        assert_eq!(
            said(json!([tail("n-a", 411), { "node": "n2", "file": "state", "name": "older" }, tail("n3", 5_000)])),
            ". n-a and n3 lost the last 15 to 4,604 bytes of 1.blk, and n2 lost the directory entry that replaced state, which they had not synced"
        );
    }
}
