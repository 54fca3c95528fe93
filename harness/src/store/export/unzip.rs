//! Unpacks the zip archive of a run, which may come from anybody. It only writes the files of a run and of the tested
//! system, never a link, and no more bytes than a history could plausibly compress into that archive.
//!
//! This module reads the table of contents at the end of an archive itself (PKWARE's APPNOTE, 4.3.12 to 4.3.16),
//! because libraries allocate memory for as many entries as it claims.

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
/// The size that may always be unpacked, in bytes.
const UNPACKED_MIN: u64 = 64 << 20;
/// The further bytes allowed for each byte of the archive. Histories shrink to a tenth, rarely to a thirtieth.
const UNPACKED_RATIO_MAX: u64 = 100;
/// The length of the record that ends an archive, without its comment.
const END_RECORD_BYTES: usize = 22;
/// Room for the longest comment after that record, and for the ZIP64 locator before it.
const COMMENT_AND_LOCATOR_MAX: u64 = (1 << 16) + 20;

/// A file in an archive.
#[derive(Debug, Default)]
struct Entry {
    name: Vec<u8>,
    encrypted: bool,
    /// The compression method: 0 for none, 8 for deflate.
    method: u64,
    crc: u64,
    /// The compressed and the original size, as the archive claims them.
    compressed_bytes: u64,
    original_bytes: u64,
    /// The offset of the file's local header.
    header_offset: u64,
    /// Whether the file is an executable of the tested system.
    is_program: bool,
}

/// Unpacks files within one limit for their total size.
struct Unpacker<'a, R> {
    archive: R,
    folder: &'a Path,
    limit_bytes: u64,
    left_bytes: u64,
}

/// Unpacks the files of a run into a folder, and ignores all others.
///
/// # Errors
/// The input is not an archive, is damaged, has no history, or would take more room than a run does.
pub fn unzip(mut archive: impl Read + Seek, folder: &Path) -> io::Result<()> {
    let entries = read_table_of_contents(&mut archive)?;
    let length = archive.seek(SeekFrom::End(0))?;
    let limit_bytes = UNPACKED_MIN.saturating_add(length.saturating_mul(UNPACKED_RATIO_MAX));
    let mut unpacker = Unpacker { archive, folder, limit_bytes, left_bytes: limit_bytes };

    // The run's own files have fixed names. Of two entries with one name, the last counts.
    for name in NAMES.into_iter().chain(LATER_NAMES).chain([MANIFEST]) {
        if let Some(entry) = entries.iter().rfind(|entry| entry.name == name.as_bytes()) {
            unpacker.extract(entry, name)?;
        }
    }

    // The files of the system may have any names that stay within the folder.
    let named = entries.iter().filter_map(|entry| Some((entry, str::from_utf8(&entry.name).ok()?)));
    let named = named.filter(|(_, name)| stays_within(Path::new(name)));
    for (entry, name) in named.clone().filter(|(_, name)| Path::new(name).starts_with(SYSTEM)) {
        if name.ends_with('/') {
            fs::create_dir_all(folder.join(name)).map_err(|error| of_file(name, &error))?;
        } else {
            unpacker.extract(entry, name)?;
        }
    }

    // Logs come last, and may fail: a verdict needs none, and a repetitive one can exceed the limit.
    for (entry, name) in named.filter(|(_, name)| is_node_log(name)) {
        if let Err(error) = unpacker.extract(entry, name) {
            note(&format!("skipped the log {error}"));
            let partial = folder.join(name);
            if let Err(error) = fs::remove_file(&partial)
                && partial.exists()
            {
                return Err(error);
            }
            break;
        }
    }

    if folder.join("history.jsonl").exists() || folder.join("history.jsonl.zst").exists() {
        return Ok(());
    }
    Err(invalid_data("it has no history.jsonl"))
}

/// Whether a name is that of a log directly in `nodes/`, or of the file with the logs' times.
fn is_node_log(name: &str) -> bool {
    name.strip_prefix("nodes/").is_some_and(|name| !name.contains('/') && (logs::is_log(name) || name == logs::TIMES))
}

impl<R: Read + Seek> Unpacker<'_, R> {
    fn extract(&mut self, entry: &Entry, name: &str) -> io::Result<()> {
        let path = self.folder.join(name);
        let size = unpack(&mut self.archive, entry, &path, self.left_bytes).map_err(|error| of_file(name, &error))?;
        if size > self.left_bytes {
            let limit_mib = self.limit_bytes >> 20;
            return Err(invalid_data(format!(
                "{name}: it would unpack to more than {limit_mib} MiB, too much for a run"
            )));
        }
        self.left_bytes -= size;
        Ok(())
    }
}

/// Unpacks a file and returns its size. A size above `left_bytes` means that the file is too large, and was not
/// completed.
fn unpack(archive: &mut (impl Read + Seek), entry: &Entry, path: &Path, left_bytes: u64) -> io::Result<u64> {
    if entry.encrypted {
        return Err(invalid_data("it is encrypted"));
    }
    if entry.original_bytes > left_bytes {
        return Ok(entry.original_bytes);
    }

    let header: [u8; 30] = read_at(archive, entry.header_offset)?;
    if !header.starts_with(b"PK\x03\x04") {
        return Err(invalid_data("its offset does not match the archive's table of contents"));
    }
    // The data follows the header's name and extra field.
    archive.seek_relative((little_endian(&header, 26, 2) + little_endian(&header, 28, 2)) as i64)?;
    let packed = archive.take(entry.compressed_bytes);
    let data: Box<dyn Read + '_> = match entry.method {
        0 => Box::new(packed),
        8 => Box::new(DeflateDecoder::new(packed)),
        method => {
            return Err(invalid_data(format!(
                "it uses compression method {method}, but temblor only supports deflate"
            )));
        }
    };

    let mut data = CrcReader::new(data);
    path.parent().map_or(Ok(()), fs::create_dir_all)?;
    let mut file = File::create(path)?;
    if entry.is_program {
        file.set_permissions(Permissions::from_mode(0o755))?;
    }

    // The claimed size may be a lie. One byte more than allowed reveals that.
    let written = io::copy(&mut data.by_ref().take(left_bytes.saturating_add(1)), &mut file)?;
    let is_intact = written == entry.original_bytes && u64::from(data.crc().sum()) == entry.crc;
    if is_intact || written > left_bytes {
        Ok(written)
    } else {
        Err(invalid_data("it is damaged: its checksum or length is wrong"))
    }
}

/// Reads the table of contents (the central directory).
fn read_table_of_contents(archive: &mut (impl Read + Seek)) -> io::Result<Vec<Entry>> {
    let (begin, length) = find_table_of_contents(archive)?;
    if length > CONTENTS_MAX {
        return Err(invalid_data("its table of contents is too large for a run"));
    }

    archive.seek(SeekFrom::Start(begin))?;
    let mut bytes = Vec::new();
    archive.take(length).read_to_end(&mut bytes)?;
    // Each entry has 46 fixed bytes, followed by three fields whose lengths are among them.
    let mut rest = bytes.as_slice();
    let mut entries = Vec::new();
    while let Some(head) = rest.get(..46).filter(|head| head.starts_with(b"PK\x01\x02")) {
        let [name, extra, comment] = [28, 30, 32].map(|at| little_endian(head, at, 2) as usize);
        let Some(variable_fields) = rest.get(46..46 + name + extra + comment) else {
            return Err(invalid_data("its table of contents is incomplete"));
        };
        entries.push(parse_entry(head, &variable_fields[..name], &variable_fields[name..name + extra]));
        rest = &rest[46 + name + extra + comment..];
    }
    Ok(entries)
}

/// The position and length of the table of contents.
fn find_table_of_contents(archive: &mut (impl Read + Seek)) -> io::Result<(u64, u64)> {
    let length = archive.seek(SeekFrom::End(0))?;
    let from = length.saturating_sub(END_RECORD_BYTES as u64 + COMMENT_AND_LOCATOR_MAX);
    archive.seek(SeekFrom::Start(from))?;
    let mut tail = Vec::new();
    archive.take(length - from).read_to_end(&mut tail)?;

    // The record that ends the archive has the table's length at byte 12, and its position at byte 16.
    let ends = memchr::memmem::rfind(&tail[..tail.len().saturating_sub(END_RECORD_BYTES - 4)], b"PK\x05\x06");
    let at = ends.ok_or_else(|| invalid_data("it has no table of contents, so it is incomplete or not an archive"))?;
    let length = little_endian(&tail, at + 12, 4);
    let begin = little_endian(&tail, at + 16, 4);

    // If a number does not fit into four bytes, a locator before this record points to the ZIP64 record.
    let locator = at.checked_sub(20).map(|at| &tail[at..at + 20]).filter(|bytes| bytes.starts_with(b"PK\x06\x07"));
    match locator {
        Some(locator) if length == u64::from(u32::MAX) || begin == u64::from(u32::MAX) => {
            let end: [u8; 56] = read_at(archive, little_endian(locator, 8, 8))?;
            Ok((little_endian(&end, 48, 8), little_endian(&end, 40, 8)))
        }
        _ => Ok((begin, length)),
    }
}

/// Parses an entry of the table of contents.
fn parse_entry(head: &[u8], name: &[u8], extra: &[u8]) -> Entry {
    // The ZIP64 field has only the numbers that don't fit into four bytes, in this order.
    let mut zip64 = zip64_field(extra);
    let original_bytes = widen(little_endian(head, 24, 4), &mut zip64);
    let compressed_bytes = widen(little_endian(head, 20, 4), &mut zip64);
    let header_offset = widen(little_endian(head, 42, 4), &mut zip64);

    // Byte 40 has the low bits of the Unix mode.
    let is_program = head[40] & 0o100 != 0 && name.starts_with(SYSTEM.as_bytes());
    Entry {
        name: name.to_vec(),
        encrypted: little_endian(head, 8, 2) & 1 == 1,
        method: little_endian(head, 10, 2),
        crc: little_endian(head, 16, 4),
        compressed_bytes,
        original_bytes,
        header_offset,
        is_program,
    }
}

/// The content of the ZIP64 field among an entry's extra fields; empty if there is none.
fn zip64_field(mut extra: &[u8]) -> &[u8] {
    let mut zip64: &[u8] = &[];
    while extra.len() >= 4 {
        let kind = little_endian(extra, 0, 2);
        let length = little_endian(extra, 2, 2) as usize;
        let end = (4 + length).min(extra.len());
        if kind == 1 {
            zip64 = &extra[4..end];
        }
        extra = &extra[end..];
    }
    zip64
}

/// Returns a four-byte number or, if that has overflowed, takes the next one from the ZIP64 field.
fn widen(small: u64, zip64: &mut &[u8]) -> u64 {
    if small < u64::from(u32::MAX) || zip64.len() < 8 {
        return small;
    }
    let (first, rest) = zip64.split_at(8);
    *zip64 = rest;
    little_endian(first, 0, 8)
}

/// The little-endian number with this many bytes at a position.
fn little_endian(bytes: &[u8], at: usize, length: usize) -> u64 {
    bytes[at..at + length].iter().rev().fold(0, |number, byte| number << 8 | u64::from(*byte))
}

fn read_at<const N: usize>(archive: &mut (impl Read + Seek), place: u64) -> io::Result<[u8; N]> {
    let mut bytes = [0; N];
    archive.seek(SeekFrom::Start(place))?;
    archive.read_exact(&mut bytes)?;
    Ok(bytes)
}

fn invalid_data(what: impl Into<String>) -> io::Error {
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
            for zip64 in [false, true] {
                let archive = packed(&files, SimpleFileOptions::default().compression_method(method).large_file(zip64));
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
        let end = archive.len() - END_RECORD_BYTES;
        archive[end + 12..end + 16].copy_from_slice(&(50_u32 << 20).to_le_bytes());
        assert!(unpacked(&archive).unwrap_err().contains("table of contents is too large"));
    }
}
