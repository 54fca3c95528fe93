//! Unpacks an archive of a run from an untrusted source: only the files of a run and its system, never a link, and only as much as
//! a history of that size can have.
//!
//! This module reads the table of contents at the end of an archive itself (PKWARE's APPNOTE, 4.3.12 to 4.3.16), because
//! libraries allocate memory for as many entries as it claims.

use std::fs::{self, File, Permissions};
use std::io::{self, ErrorKind, Read, Seek, SeekFrom};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use flate2::CrcReader;
use flate2::read::DeflateDecoder;

use super::zip::{LATER_NAMES, NAMES, of_file};
use crate::host::terminal::note;
use crate::store::logs;
use crate::store::manifest::{MANIFEST, SYSTEM, stays_within};

/// The longest table of contents, in bytes; that of a thousand nodes is ten times shorter.
const CONTENTS_MAX: u64 = 1 << 20;
/// The size that may always be unpacked, in bytes ...
const UNPACKED_MIN: u64 = 64 << 20;
/// ... and the greatest compression. Histories shrink to a tenth, rarely to a thirtieth.
const UNPACKED_TIMES: u64 = 100;
/// The record that ends an archive, without its comment.
const END: usize = 22;
/// The longest comment, and the position of the larger form before the end.
const AROUND_END: u64 = (1 << 16) + 20;

/// A file in an archive.
#[derive(Debug, Default)]
struct Entry {
    name: Vec<u8>,
    encrypted: bool,
    method: u64,
    crc: u64,
    packed: u64,
    unpacked: u64,
    /// The position of its own header.
    begin: u64,
    is_program: bool,
}

/// Unpacks the files of a run into a folder, and ignores all others.
///
/// # Errors
/// It is no archive, it is damaged, it has no history, or it would take more room than a run does.
pub fn unzip(mut archive: impl Read + Seek, folder: &Path) -> io::Result<()> {
    let entries = entries(&mut archive)?;
    let length = archive.seek(SeekFrom::End(0))?;
    let most = UNPACKED_MIN.saturating_add(length.saturating_mul(UNPACKED_TIMES));
    let mut left = most;
    let mut take = |entry: &Entry, name: &str| {
        let taken = unpack(&mut archive, entry, &folder.join(name), left).map_err(|error| of_file(name, &error))?;
        let too_much = || bad(format!("{name}: it would unpack to more than {} MiB, too much for a run", most >> 20));
        left = left.checked_sub(taken).ok_or_else(too_much)?;
        Ok::<_, io::Error>(())
    };
    for name in NAMES.into_iter().chain(LATER_NAMES).chain([MANIFEST]) {
        entries.iter().rfind(|entry| entry.name == name.as_bytes()).map_or(Ok(()), |entry| take(entry, name))?;
    }
    let named = entries.iter().filter_map(|entry| Some((entry, str::from_utf8(&entry.name).ok()?)));
    let named = named.filter(|(_, name)| stays_within(Path::new(name)));
    for (entry, name) in named.clone().filter(|(_, name)| Path::new(name).starts_with(SYSTEM)) {
        match name.ends_with('/') {
            true => fs::create_dir_all(folder.join(name)).map_err(|error| of_file(name, &error))?,
            false => take(entry, name)?,
        }
    }
    let is_log = |name: &str| !name.contains('/') && (logs::is_log(name) || name == logs::TIMES);
    for (entry, name) in named.filter(|(_, name)| name.strip_prefix("nodes/").is_some_and(is_log)) {
        // A verdict needs no log, and a log can be very repetitive.
        if let Err(error) = take(entry, name) {
            note(&format!("skipped the log {error}"));
            fs::remove_file(folder.join(name))
                .or_else(|error| if folder.join(name).exists() { Err(error) } else { Ok(()) })?;
            break;
        }
    }
    if folder.join("history.jsonl").exists() || folder.join("history.jsonl.zst").exists() {
        return Ok(());
    }
    Err(bad("it has no history.jsonl"))
}

/// Unpacks a file and returns its size. It writes at most one byte more than `left`.
fn unpack(archive: &mut (impl Read + Seek), entry: &Entry, path: &Path, left: u64) -> io::Result<u64> {
    if entry.encrypted {
        return Err(bad("it is encrypted"));
    }
    if entry.unpacked > left {
        return Ok(entry.unpacked);
    }
    let header: [u8; 30] = read_at(archive, entry.begin)?;
    if !header.starts_with(b"PK\x03\x04") {
        return Err(bad("its offset does not match the archive's table of contents"));
    }
    archive.seek_relative((number(&header, 26, 2) + number(&header, 28, 2)) as i64)?;
    let packed = archive.take(entry.packed);
    let data: Box<dyn Read + '_> = match entry.method {
        0 => Box::new(packed),
        8 => Box::new(DeflateDecoder::new(packed)),
        method => return Err(bad(format!("it uses compression method {method}, but temblor only supports deflate"))),
    };
    let mut data = CrcReader::new(data);
    path.parent().map_or(Ok(()), fs::create_dir_all)?;
    let mut file = File::create(path)?;
    if entry.is_program {
        file.set_permissions(Permissions::from_mode(0o755))?;
    }
    let taken = io::copy(&mut data.by_ref().take(left.saturating_add(1)), &mut file)?;
    let whole = taken == entry.unpacked && u64::from(data.crc().sum()) == entry.crc;
    if whole || taken > left { Ok(taken) } else { Err(bad("it is damaged: its checksum or length is wrong")) }
}

/// The table of contents.
fn entries(archive: &mut (impl Read + Seek)) -> io::Result<Vec<Entry>> {
    let (begin, length) = contents(archive)?;
    if length > CONTENTS_MAX {
        return Err(bad("its table of contents is too large for a run"));
    }
    archive.seek(SeekFrom::Start(begin))?;
    let mut bytes = Vec::new();
    archive.take(length).read_to_end(&mut bytes)?;
    let (mut rest, mut entries) = (bytes.as_slice(), Vec::new());
    while let Some(head) = rest.get(..46).filter(|head| head.starts_with(b"PK\x01\x02")) {
        let [name, extra, comment] = [28, 30, 32].map(|at| number(head, at, 2) as usize);
        let cut = || bad("its table of contents is incomplete");
        let behind = rest.get(46..46 + name + extra + comment).ok_or_else(cut)?;
        entries.push(entry(head, &behind[..name], &behind[name..name + extra]));
        rest = &rest[46 + name + extra + comment..];
    }
    Ok(entries)
}

/// The position and length of the table of contents.
fn contents(archive: &mut (impl Read + Seek)) -> io::Result<(u64, u64)> {
    let length = archive.seek(SeekFrom::End(0))?;
    let from = length.saturating_sub(END as u64 + AROUND_END);
    archive.seek(SeekFrom::Start(from))?;
    let mut tail = Vec::new();
    archive.take(length - from).read_to_end(&mut tail)?;
    let ends = memchr::memmem::rfind(&tail[..tail.len().saturating_sub(END - 4)], b"PK\x05\x06");
    let at = ends.ok_or_else(|| bad("it has no table of contents, so it is incomplete or not an archive"))?;
    let (length, begin) = (number(&tail, at + 12, 4), number(&tail, at + 16, 4));
    let place = at.checked_sub(20).map(|at| &tail[at..at + 20]).filter(|place| place.starts_with(b"PK\x06\x07"));
    match place {
        Some(place) if length == u64::from(u32::MAX) || begin == u64::from(u32::MAX) => {
            let end: [u8; 56] = read_at(archive, number(place, 8, 8))?;
            Ok((number(&end, 48, 8), number(&end, 40, 8)))
        }
        _ => Ok((begin, length)),
    }
}

/// An entry of the table of contents. Numbers that don't fit into four bytes are in a separate field, one after the other.
fn entry(head: &[u8], name: &[u8], mut extra: &[u8]) -> Entry {
    let mut large: &[u8] = &[];
    while extra.len() >= 4 {
        let (kind, length) = (number(extra, 0, 2), number(extra, 2, 2) as usize);
        let end = (4 + length).min(extra.len());
        if kind == 1 {
            large = &extra[4..end];
        }
        extra = &extra[end..];
    }
    let mut size = |at: usize| match number(head, at, 4) {
        small if small < u64::from(u32::MAX) || large.len() < 8 => small,
        _ => {
            let (first, rest) = large.split_at(8);
            large = rest;
            number(first, 0, 8)
        }
    };
    let (unpacked, packed, begin) = (size(24), size(20), size(42));
    let (encrypted, method, crc) = (number(head, 8, 2) & 1 == 1, number(head, 10, 2), number(head, 16, 4));
    let is_program = head[40] & 0o100 != 0 && name.starts_with(SYSTEM.as_bytes());
    Entry { name: name.to_vec(), encrypted, method, crc, packed, unpacked, begin, is_program }
}

/// The little-endian number with this many bytes at a position.
fn number(bytes: &[u8], at: usize, length: usize) -> u64 {
    bytes[at..at + length].iter().rev().fold(0, |number, byte| number << 8 | u64::from(*byte))
}

fn read_at<const N: usize>(archive: &mut (impl Read + Seek), place: u64) -> io::Result<[u8; N]> {
    let mut bytes = [0; N];
    archive.seek(SeekFrom::Start(place))?;
    archive.read_exact(&mut bytes)?;
    Ok(bytes)
}

fn bad(what: impl Into<String>) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, what.into())
}

#[cfg(test)]
mod tests {
    use std::io::{Cursor, Write as _};

    use zip::write::SimpleFileOptions;
    use zip::{CompressionMethod, ZipWriter};

    use super::*;

    fn packed(files: &[(&str, &[u8])], options: SimpleFileOptions) -> Vec<u8> {
        let mut archive = ZipWriter::new(Cursor::new(Vec::new()));
        for (name, bytes) in files {
            archive.start_file(*name, options).unwrap();
            archive.write_all(bytes).unwrap();
        }
        archive.finish().unwrap().into_inner()
    }

    /// The result for an archive: the history or the error.
    fn unpacked(archive: &[u8]) -> Result<Vec<u8>, String> {
        let folder = tempfile::tempdir().unwrap();
        unzip(Cursor::new(archive), folder.path()).map_err(|error| error.to_string())?;
        Ok(std::fs::read(folder.path().join("history.jsonl")).unwrap())
    }

    #[test]
    fn whatever_a_library_packs_is_unpacked() {
        let history: Vec<u8> = (0..100_000_u32).flat_map(u32::to_le_bytes).collect();
        let files: [(&str, &[u8]); 3] = [("plan.json", b"{}"), ("history.jsonl", &history), ("../other", b"x")];
        for method in [CompressionMethod::Stored, CompressionMethod::Deflated] {
            for large in [false, true] {
                let archive = packed(&files, SimpleFileOptions::default().compression_method(method).large_file(large));
                assert!(unpacked(&archive).unwrap() == history);
                let mut damaged = archive.clone();
                damaged[1_000] ^= 1;
                assert!(unpacked(&damaged).unwrap_err().starts_with("history.jsonl: "));
                assert!(unpacked(&archive[..archive.len() - 30]).is_err());
            }
        }
    }

    #[test]
    fn an_archive_that_unpacks_to_a_thousand_times_its_size_is_refused_with_little_unpacked() {
        let archive = packed(&[("history.jsonl", &vec![b' '; 80 << 20])], SimpleFileOptions::default());
        assert!(archive.len() < 100 << 10);
        let folder = tempfile::tempdir().unwrap();
        let refused = |archive: &[u8]| unzip(Cursor::new(archive), folder.path()).unwrap_err().to_string();
        assert!(refused(&archive).contains("it would unpack to more than 7"), "{}", refused(&archive));
        // A false size in the archive does not help either.
        let mut lying = archive;
        let at = memchr::memmem::rfind(&lying, b"PK\x01\x02").unwrap() + 24;
        lying[at..at + 4].copy_from_slice(&[1, 0, 0, 0]);
        assert!(refused(&lying).contains("it would unpack to more than 7"), "{}", refused(&lying));
        let written = std::fs::metadata(folder.path().join("history.jsonl")).unwrap().len();
        assert!(written <= 80 << 20, "{written}");
    }

    #[test]
    fn only_logs_and_the_files_of_the_system_are_unpacked_beside_the_run() {
        let names =
            ["history.jsonl", "nodes/n1.log", "system/a/b.py", "system/../c", "/system/d", "nodes/e/f.log", "g"];
        let archive = packed(&names.map(|name| (name, &b"x"[..])), SimpleFileOptions::default());
        let folder = tempfile::tempdir().unwrap();
        unzip(Cursor::new(archive), folder.path()).unwrap();
        assert_eq!(names.map(|name| folder.path().join(name).exists()), [true, true, true, false, false, false, false]);
    }

    #[test]
    fn an_archive_with_more_entries_than_any_run_is_refused_before_they_are_read() {
        let mut archive = packed(&[("history.jsonl", b"")], SimpleFileOptions::default());
        let end = archive.len() - END;
        archive[end + 12..end + 16].copy_from_slice(&(50_u32 << 20).to_le_bytes());
        assert!(unpacked(&archive).unwrap_err().contains("table of contents is too large"));
    }
}
