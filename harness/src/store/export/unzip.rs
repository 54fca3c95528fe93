//! Unpacks the zip archive of a run, which may come from anybody. It only writes the files of a run and of the tested
//! system, never a link, and no more bytes than a history could plausibly compress into that archive.

use std::cell::Cell;
use std::fs::{self, File, Permissions};
use std::io::{self, ErrorKind, Read, Seek, SeekFrom};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use zip::ZipArchive;
use zip::read::{ArchiveOffset, Config};
use zip::result::ZipError;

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
/// The most bytes that are read in search of the table of contents. A comment of up to 64 KiB may follow it.
const SEARCH_MAX: u64 = 1 << 17;

/// An archive that seems to end once its budget of bytes has been read.
struct Budgeted<'a, R> {
    archive: R,
    budget: &'a Cell<u64>,
}

/// Unpacks files within one limit for their total size.
struct Unpacker<'a, R> {
    archive: ZipArchive<R>,
    folder: &'a Path,
    limit_bytes: u64,
    left_bytes: u64,
}

/// Unpacks the files of a run into a folder, and ignores all others.
///
/// # Errors
/// The input is not an archive, is damaged, has no history, or would take more room than a run does.
pub(crate) fn unzip(mut archive: impl Read + Seek, folder: &Path) -> io::Result<()> {
    let length = archive.seek(SeekFrom::End(0))?;
    let budget = Cell::new(0);
    let archive = open(Budgeted { archive, budget: &budget })?;
    let named = archive.file_names_raw().enumerate();
    let mut named =
        Vec::from_iter(named.filter_map(|(index, name)| Some((index, str::from_utf8(name).ok()?.to_owned()))));
    named.retain(|(_, name)| stays_within(Path::new(name)));

    let limit_bytes = UNPACKED_MIN.saturating_add(length.saturating_mul(UNPACKED_RATIO_MAX));
    let mut unpacker = Unpacker { archive, folder, limit_bytes, left_bytes: limit_bytes };

    // The run's own files have fixed names. Of two entries with one name, the last counts.
    for name in NAMES.into_iter().chain(LATER_NAMES).chain([MANIFEST]) {
        if let Some(index) = unpacker.archive.index_for_name(name) {
            unpacker.extract(index, name)?;
        }
    }

    // The files of the system may have any names that stay within the folder.
    for (index, name) in named.iter().filter(|(_, name)| Path::new(name).starts_with(SYSTEM)) {
        if name.ends_with('/') {
            fs::create_dir_all(folder.join(name)).map_err(|error| of_file(name, &error))?;
        } else {
            unpacker.extract(*index, name)?;
        }
    }

    // Logs come last, and may fail: a verdict needs none, and a repetitive one can exceed the limit.
    for (index, name) in named.iter().filter(|(_, name)| is_node_log(name)) {
        if let Err(error) = unpacker.extract(*index, name) {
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

/// Reads the table of contents, which stays in memory and so has a limit.
fn open<R: Read + Seek>(archive: Budgeted<'_, R>) -> io::Result<ZipArchive<Budgeted<'_, R>>> {
    let budget = archive.budget;
    budget.set(CONTENTS_MAX + SEARCH_MAX);
    let opened = ZipArchive::with_config(Config { archive_offset: ArchiveOffset::Known(0) }, archive);
    if budget.replace(u64::MAX) == 0 {
        return Err(invalid_data("its table of contents is too large for a run"));
    }
    opened.map_err(|error| match error {
        ZipError::InvalidArchive(_) => {
            invalid_data("it has no table of contents, so it is incomplete or not an archive")
        }
        error => error.into(),
    })
}

/// Whether a name is that of a log directly in `nodes/`, or of the file with the logs' times.
fn is_node_log(name: &str) -> bool {
    name.strip_prefix("nodes/").is_some_and(|name| !name.contains('/') && (logs::is_log(name) || name == logs::TIMES))
}

impl<R: Read + Seek> Unpacker<'_, R> {
    fn extract(&mut self, index: usize, name: &str) -> io::Result<()> {
        self.write_entry(index, name).map_err(|error| of_file(name, &error))
    }

    fn write_entry(&mut self, index: usize, name: &str) -> io::Result<()> {
        let mut entry = self.archive.by_index(index).map_err(|error| match error {
            ZipError::UnsupportedArchive(ZipError::PASSWORD_REQUIRED) => invalid_data("it is encrypted"),
            ZipError::CompressionMethodNotSupported(method) => {
                invalid_data(format!("it uses compression method {method}, but temblor only supports deflate"))
            }
            error => error.into(),
        })?;
        // The library yields no more bytes than an entry claims to have.
        let Some(left_bytes) = self.left_bytes.checked_sub(entry.size()) else {
            let limit_mib = self.limit_bytes >> 20;
            return Err(invalid_data(format!("it would unpack to more than {limit_mib} MiB, too much for a run")));
        };
        self.left_bytes = left_bytes;

        let path = self.folder.join(name);
        path.parent().map_or(Ok(()), fs::create_dir_all)?;
        let mut file = File::create(path)?;
        if name.starts_with(SYSTEM) && entry.unix_mode().is_some_and(|mode| mode & 0o100 != 0) {
            file.set_permissions(Permissions::from_mode(0o755))?;
        }

        match io::copy(&mut entry, &mut file) {
            Ok(written) if written == entry.size() => Ok(()),
            Err(error) if error.kind() != ErrorKind::InvalidData => Err(error),
            _ => Err(invalid_data("it is damaged: its checksum or length is wrong")),
        }
    }
}

impl<R: Read> Read for Budgeted<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.archive.by_ref().take(self.budget.get()).read(buffer)?;
        self.budget.update(|left| left - count as u64);
        Ok(count)
    }
}

impl<R: Seek> Seek for Budgeted<'_, R> {
    fn seek(&mut self, position: SeekFrom) -> io::Result<u64> {
        self.archive.seek(position)
    }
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
        assert!(refused(&lying).contains("its checksum or length is wrong"), "{}", refused(&lying));
        let written = std::fs::metadata(folder.path().join("history.jsonl")).unwrap().len();
        assert!(written <= 1, "{written}");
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
        let with_logs = |count: usize| {
            let names = Vec::from_iter((0..count).map(|number| format!("other/{number:0>1000}.log")));
            let names = names.iter().map(String::as_str).chain(["history.jsonl"]);
            let options = SimpleFileOptions::default().compression_method(CompressionMethod::Stored);
            packed(&Vec::from_iter(names.map(|name| (name, &b"x"[..]))), options)
        };
        assert_eq!(unpacked(&with_logs(950)), Ok(b"x".to_vec()));
        assert!(unpacked(&with_logs(1_200)).unwrap_err().contains("table of contents is too large"));
    }
}
