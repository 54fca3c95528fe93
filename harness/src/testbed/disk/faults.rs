//! Applies the damage of a crash to a node's files.
//!
//! A crash may lose unsynced data; the crash-recovery model allows that. Only faults outside the model damage synced
//! data.
//!
//! A database may have gigabytes of files. So temblor only reads names, lengths and the bytes that a fault changes, in
//! chunks. The evidence names at most a hundred files, because lines of the history have a limit too.

use std::collections::BTreeMap;
use std::io;

use serde_json::{Value, json};
use temblor_node::journal::Files;
use temblor_workloads::chance::of_bytes;
use temblor_workloads::plan::Kind;

use super::survival::{appended, fraction};

/// The number of bytes to read or write at once, and the most changed bytes to hash.
const CHUNK_SIZE: usize = 64 << 10;
/// The most files to name in the evidence; the others are only counted.
pub(super) const NAMED_MAX: usize = 100;

/// The files of a node that is down. Every access may fail.
pub trait Disk {
    /// The length of each file, by name.
    fn lengths(&self) -> io::Result<BTreeMap<String, u64>>;
    /// Where the data of a file of this length ends, if only zeros follow.
    fn end_of_data(&self, _file: &str, length: u64) -> u64 {
        length
    }
    /// The next position in a file at which it has data.
    fn next_data(&self, _file: &str, from: u64) -> u64 {
        from
    }
    /// Fills `bytes` from a position in a file.
    fn read(&self, file: &str, from: u64, bytes: &mut [u8]) -> io::Result<()>;
    /// Overwrites a file with `bytes` from a position on.
    fn write(&mut self, file: &str, from: u64, bytes: &[u8]) -> io::Result<()>;
    /// Truncates a file to this length.
    fn cut(&mut self, file: &str, length: u64) -> io::Result<()>;
    /// Removes a file.
    fn remove(&mut self, file: &str) -> io::Result<()>;
    /// Removes what is left once all files are gone: folders and links.
    fn clear(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// The known syncs of a node.
pub(crate) struct Syncs<'a> {
    /// The durable bytes of each file, as reported by the node.
    pub durable: &'a mut BTreeMap<String, u64>,
    /// Whether the node reports its syncs; if so, all other data is not durable.
    pub is_reported: &'a dyn Fn(&str) -> bool,
}

/// The damage to one file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Damage {
    /// The file is truncated to this length.
    Truncate(u64),
    /// The file has only zeros from this offset on.
    Zeroes(u64),
    /// One bit of this byte flips.
    Flip(u64),
    Remove,
}

/// Applies the damage of a fault that has killed a node. Returns the evidence for the history, which leaves out
/// unchanged files.
pub(crate) fn inflict(kind: &Kind, disk: &mut dyn Disk, syncs: Syncs<'_>) -> Vec<Value> {
    let lengths = match disk.lengths() {
        Ok(lengths) => lengths,
        Err(error) => return vec![json!({ "error": error.to_string() })],
    };

    let mut evidence = Vec::new();
    for (file, length) in lengths {
        let is_sync_known = syncs.durable.contains_key(&file) || (syncs.is_reported)(&file);
        let synced = is_sync_known.then(|| syncs.durable.get(&file).copied().unwrap_or(0));
        let Some(damage) = damage_of(kind, disk.end_of_data(&file, length), synced) else { continue };
        let file_evidence = apply_damage(disk, &file, length, damage);

        // Unsynced data that survives is on the disk afterwards.
        let new_length = match damage {
            Damage::Truncate(new_length) if file_evidence.is_ok() => new_length,
            Damage::Remove if file_evidence.is_ok() => 0,
            _ => length,
        };
        if kind.keep_ppm().is_some() {
            syncs.durable.insert(file.clone(), new_length);
        } else {
            syncs.durable.entry(file.clone()).and_modify(|durable| *durable = new_length.min(*durable));
        }
        evidence
            .extend(file_evidence.unwrap_or_else(|error| Some(json!({ "file": file, "error": error.to_string() }))));
    }

    let mut evidence = truncate_evidence(evidence);
    if matches!(kind, Kind::Wipe { .. }) {
        evidence.extend(disk.clear().err().map(|error| json!({ "error": error.to_string() })));
    }
    evidence
}

/// The evidence for the first files, and the number of the others.
pub(super) fn truncate_evidence(mut evidence: Vec<Value>) -> Vec<Value> {
    let omitted = evidence.len().saturating_sub(NAMED_MAX);
    evidence.truncate(NAMED_MAX);
    if omitted > 0 {
        evidence.push(json!({ "more": omitted }));
    }
    evidence
}

/// The damage of a fault to a file of this length, with its durable part; `synced` is `None` if that is unknown.
fn damage_of(kind: &Kind, length: u64, synced: Option<u64>) -> Option<Damage> {
    // Only a power failure has `keep_ppm`, the share of the unsynced data that survives.
    if let Some(keep_ppm) = kind.keep_ppm() {
        return Some(Damage::Truncate(appended(synced?.min(length), length, keep_ppm)));
    }
    Some(match kind {
        Kind::TruncateTail { bytes, .. } => Damage::Truncate(length.saturating_sub(*bytes)),
        Kind::TornWrite { bytes, .. } => Damage::Zeroes(length.saturating_sub(*bytes)),
        Kind::Bitflip { at_ppm, .. } if length > 0 => Damage::Flip(fraction(length - 1, *at_ppm)),
        Kind::Wipe { .. } => Damage::Remove,
        _ => return None,
    })
}

/// Changes a file, and returns the evidence if its content is different now.
fn apply_damage(disk: &mut dyn Disk, file: &str, length: u64, damage: Damage) -> io::Result<Option<Value>> {
    let new_length = match damage {
        Damage::Truncate(new_length) if new_length == length => return Ok(None),
        Damage::Truncate(new_length) => {
            disk.cut(file, new_length)?;
            new_length
        }
        Damage::Remove => {
            disk.remove(file)?;
            0
        }
        Damage::Zeroes(from) => return zero_tail(disk, file, length, from),
        Damage::Flip(at) => {
            let at = disk.next_data(file, at);
            let mut byte = [0];
            disk.read(file, at, &mut byte)?;
            let flipped = [byte[0] ^ (1 << (at % 8))];
            disk.write(file, at, &flipped)?;
            return Ok(Some(change_evidence(file, length, at, [&byte, &flipped])));
        }
    };
    Ok(Some(json!({ "file": file, "bytes": [length, new_length] })))
}

/// Overwrites the end of a file with zeros; no evidence if it already had only zeros there.
fn zero_tail(disk: &mut dyn Disk, file: &str, length: u64, from: u64) -> io::Result<Option<Value>> {
    let mut from = from;
    let end = disk.end_of_data(file, length);
    let mut file_evidence = None;
    while from < end {
        let size = usize::try_from(end - from).unwrap_or(usize::MAX).min(CHUNK_SIZE);
        let mut before = vec![0; size];
        let after = vec![0; size];
        disk.read(file, from, &mut before)?;
        if let Some(first_nonzero) = before.iter().position(|byte| *byte != 0) {
            disk.write(file, from, &after)?;
            file_evidence.get_or_insert_with(|| {
                change_evidence(
                    file,
                    length,
                    from + first_nonzero as u64,
                    [&before[first_nonzero..], &after[first_nonzero..]],
                )
            });
        }
        from += size as u64;
    }
    Ok(file_evidence)
}

/// The evidence that a file has changed from a position on.
fn change_evidence(file: &str, length: u64, at: u64, versions: [&[u8]; 2]) -> Value {
    let hash = versions.map(|bytes| format!("{:016x}", of_bytes(bytes)));
    json!({ "file": file, "bytes": [length, length], "at": at, "hash": hash })
}

/// The files of a simulated disk.
impl Disk for &mut Files {
    fn lengths(&self) -> io::Result<BTreeMap<String, u64>> {
        Ok(self.iter().map(|(file, bytes)| (file.clone(), bytes.len() as u64)).collect())
    }

    fn read(&self, file: &str, from: u64, bytes: &mut [u8]) -> io::Result<()> {
        let contents = self.get(file).and_then(|contents| contents.get(from as usize..)?.get(..bytes.len()));
        bytes.copy_from_slice(contents.ok_or(io::ErrorKind::UnexpectedEof)?);
        Ok(())
    }

    fn write(&mut self, file: &str, from: u64, bytes: &[u8]) -> io::Result<()> {
        let contents =
            self.get_mut(file).and_then(|contents| contents.get_mut(from as usize..)?.get_mut(..bytes.len()));
        contents.ok_or(io::ErrorKind::UnexpectedEof)?.copy_from_slice(bytes);
        Ok(())
    }

    fn cut(&mut self, file: &str, length: u64) -> io::Result<()> {
        self.get_mut(file).ok_or(io::ErrorKind::NotFound)?.truncate(length as usize);
        Ok(())
    }

    fn remove(&mut self, file: &str) -> io::Result<()> {
        Files::remove(self, file).map(drop).ok_or_else(|| io::ErrorKind::NotFound.into())
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use serde_json::{Value, json};
    use temblor_node::journal::Files;
    use temblor_workloads::plan::Kind;

    use super::{CHUNK_SIZE, NAMED_MAX, Syncs, inflict};
    use crate::testbed::disk::directory::Directory;

    /// A file of 100 bytes after the fault, its durable part, and the evidence.
    fn inflict_fault(kind: &Kind, synced: Option<u64>) -> (Option<Vec<u8>>, Option<u64>, Vec<Value>) {
        let mut files: Files = [("stable.log".to_owned(), (0..100).collect())].into();
        let mut durable: BTreeMap<String, u64> =
            synced.map(|synced| ("stable.log".to_owned(), synced)).into_iter().collect();
        let evidence = inflict(kind, &mut &mut files, Syncs { durable: &mut durable, is_reported: &|_| false });
        (files.remove("stable.log"), durable.remove("stable.log"), evidence)
    }

    #[test]
    fn only_what_was_not_synced_is_lost_and_a_part_of_it_may_stay() {
        let kind = |keep_ppm| Kind::LoseUnsynced { node: "n1".to_owned(), keep_ppm, wait_us: 0, new_file: false };
        let lost = |kind: &Kind, synced| {
            let (bytes, durable, evidence) = inflict_fault(kind, synced);
            (bytes.unwrap().len(), durable, evidence.len())
        };
        assert_eq!(lost(&kind(0), Some(60)), (60, Some(60), 1));
        assert_eq!(lost(&kind(500_000), Some(60)), (80, Some(80), 1));
        assert_eq!(lost(&kind(1_000_000), Some(60)), (100, Some(100), 0));
        assert_eq!(lost(&kind(0), Some(100)), (100, Some(100), 0));
        assert_eq!(lost(&kind(0), None), (100, None, 0), "nobody knows what of it was synced");
    }

    #[test]
    fn what_was_synced_is_damaged_where_the_fault_says() {
        let node = || "n1".to_owned();
        let (cut, durable, _) = inflict_fault(&Kind::TruncateTail { node: node(), bytes: 7 }, Some(100));
        assert_eq!((cut.unwrap().len(), durable), (93, Some(93)));
        let (torn, _, evidence) = inflict_fault(&Kind::TornWrite { node: node(), bytes: 7 }, Some(100));
        assert_eq!((evidence[0]["at"].as_u64(), torn.unwrap()[93..].to_vec()), (Some(93), vec![0; 7]));
        let (flipped, _, evidence) = inflict_fault(&Kind::Bitflip { node: node(), at_ppm: 500_000 }, Some(100));
        assert_eq!((evidence[0]["at"].as_u64(), flipped.unwrap()[49]), (Some(49), 49 ^ 2));
        assert_eq!(inflict_fault(&Kind::Wipe { node: node() }, Some(100)).0, None);
    }

    #[test]
    fn files_are_not_read_whatever_their_length_and_only_some_are_named() {
        let folder = tempfile::tempdir().unwrap();
        // A terabyte of zeros: reading it would never end.
        let length = 1_u64 << 40;
        for number in 0..NAMED_MAX + 5 {
            let file = std::fs::File::create(folder.path().join(format!("{number:03}"))).unwrap();
            file.set_len(length).unwrap();
        }
        let mut disk = Directory::new(folder.path());
        let mut inflict_fault = |kind: &Kind| {
            let syncs = Syncs { durable: &mut BTreeMap::new(), is_reported: &|_| true };
            inflict(kind, &mut disk, syncs)
        };
        let node = || "n1".to_owned();
        let evidence = inflict_fault(&Kind::Bitflip { node: node(), at_ppm: 1_000_000 });
        assert_eq!(evidence.len(), NAMED_MAX + 1);
        assert_eq!((&evidence[0]["at"], &evidence[NAMED_MAX]), (&json!(length - 1), &json!({ "more": 5 })));
        let evidence = inflict_fault(&Kind::TornWrite { node: node(), bytes: 3 * CHUNK_SIZE as u64 });
        assert_eq!(evidence[0]["at"], json!(length - 1));
        assert!(inflict_fault(&Kind::TornWrite { node: node(), bytes: 8 }).is_empty(), "there are zeroes already");
        let evidence =
            inflict_fault(&Kind::LoseUnsynced { node: node(), keep_ppm: 500_000, wait_us: 0, new_file: false });
        assert_eq!(evidence[0]["bytes"], json!([length, length / 2]));
    }
}
