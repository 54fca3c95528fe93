//! Follows the files in which programs report assertions through the Antithesis SDK, and passes their lines to the
//! conductor. Each start of a process has its own folder, whose name begins with `PROCESS@`.

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, Read as _, Seek as _, SeekFrom};
use std::path::{Path, PathBuf};

use super::{ProcessExecutor, Setup};
use crate::host::files::open_regular;
use crate::run::inputs::Input;
use crate::run::user_tests::assertions::parse;
use crate::systems::daemons::{Extent, sdk_folder};

/// The file of the SDKs, and that of programs without one.
const FILES: [&str; 2] = ["local.jsonl", "sdk.jsonl"];
/// The most that is read at once, in bytes. A longer line is not read.
const PIECE: u64 = 4 << 20;
/// The length of [`Cursor::tail`], in bytes.
const TAIL_MAX: usize = 256;

/// The SDK's files, and how far each has been read.
pub(super) struct SdkFiles {
    /// The folder of each node; `None` unless the description turns on Antithesis assertions.
    node_folders: Option<Vec<PathBuf>>,
    cursors: BTreeMap<PathBuf, Cursor>,
}

/// A read position in a file that another process may truncate.
#[derive(Default)]
struct Cursor {
    position: u64,
    /// The bytes just before `position`. If the file no longer has them, it was rewritten.
    tail: Vec<u8>,
}

impl SdkFiles {
    pub(super) fn new(setup: &Setup<'_>) -> Self {
        let is_enabled = setup.launch.real.as_ref().is_some_and(|real| real.description.antithesis.is_some());
        let logs = setup.folder.file("nodes");
        let node_folders = is_enabled.then(|| setup.plan.nodes.iter().map(|name| sdk_folder(&logs, name)).collect());
        Self { node_folders, cursors: BTreeMap::new() }
    }

    pub(crate) fn is_enabled(&self) -> bool {
        self.node_folders.is_some()
    }

    /// Removes the files of the finished test execution `id`, since a run may have thousands. Returns whether one of
    /// the files ends in the middle of a line.
    pub(crate) fn remove_execution(&mut self, node: usize, id: u32) -> bool {
        let mut is_torn = false;
        // A test's folder is named `TEST@ID@START`, and each execution starts only once.
        let tag = format!("@{id}@1");
        for (_, folder) in self.process_folders(node) {
            if !folder.to_string_lossy().ends_with(&tag) {
                continue;
            }
            // All complete lines have been read, so any further bytes are a torn one.
            let mut files = self.cursors.iter().filter(|(path, _)| path.starts_with(&folder));
            is_torn |= files.any(|(path, cursor)| path.metadata().is_ok_and(|file| file.len() > cursor.position));

            self.cursors.retain(|path, _| !path.starts_with(&folder));
            // If this fails, the files only take room.
            let _ = fs::remove_dir_all(folder);
        }
        is_torn
    }

    /// The folders of a node, each with the name of its process.
    fn process_folders(&self, node: usize) -> Vec<(String, PathBuf)> {
        let Some(node_folders) = &self.node_folders else { return Vec::new() };
        let entries = fs::read_dir(&node_folders[node]).into_iter().flatten().flatten();
        entries.filter_map(|entry| Some((process_name(&entry)?, entry.path()))).collect()
    }
}

impl ProcessExecutor<'_> {
    /// Reports the new lines of all processes of a node. `Extent::Piece` limits that to one read per file.
    pub(super) fn read_sdk(&mut self, node: usize, extent: Extent) {
        for (process, folder) in self.sdk.process_folders(node) {
            for name in FILES {
                self.read_sdk_file(node, &process, &folder.join(name), extent);
            }
        }
    }

    fn read_sdk_file(&mut self, node: usize, process: &str, path: &Path, extent: Extent) {
        while let Ok(piece) = next_piece(path, self.sdk.cursors.entry(path.to_owned()).or_default()) {
            // Zero bytes separate lines too: where two processes share a file, one may leave a hole.
            let lines = piece.split(|byte| [b'\n', 0].contains(byte)).filter(|line| !line.trim_ascii().is_empty());
            for line in lines {
                self.report(Input::SdkLine { node, process: process.to_owned(), line: line.to_vec() });
            }
            if piece.is_empty() || matches!(extent, Extent::Piece) {
                break;
            }
        }
    }
}

fn process_name(folder: &fs::DirEntry) -> Option<String> {
    Some(folder.file_name().to_str()?.split_once('@')?.0.to_owned())
}

/// Reads the next complete lines of a file. If another process has rewritten the file, reading starts over.
fn next_piece(path: &Path, cursor: &mut Cursor) -> io::Result<Vec<u8>> {
    let mut file = open_regular(path)?;
    let mut piece = Vec::new();
    file.seek(SeekFrom::Start(cursor.position - cursor.tail.len() as u64))?;
    file.take(cursor.tail.len() as u64 + PIECE).read_to_end(&mut piece)?;
    if !piece.starts_with(&cursor.tail) {
        *cursor = Cursor::default();
        return next_piece(path, cursor);
    }

    piece.drain(..cursor.tail.len());
    piece.truncate(complete_length(&piece));

    cursor.position += piece.len() as u64;
    cursor.tail.extend(&piece[piece.len().saturating_sub(TAIL_MAX)..]);
    cursor.tail.drain(..cursor.tail.len().saturating_sub(TAIL_MAX));
    Ok(piece)
}

/// The length of a piece without its incomplete last line.
fn complete_length(piece: &[u8]) -> usize {
    let last_line_start = memchr::memrchr(b'\n', piece).map_or(0, |end| end + 1);
    let last_line = piece[last_line_start..].trim_ascii();

    // The last line may be complete without its line break.
    let is_complete = last_line.is_empty() || last_line.ends_with(b"}") && parse(last_line).is_some();
    // A line that fills a whole piece is consumed, or reading would never get past it.
    let is_too_long = last_line_start == 0 && piece.len() as u64 == PIECE;
    if is_complete || is_too_long { piece.len() } else { last_line_start }
}

#[cfg(test)]
mod tests {
    use super::{Cursor, next_piece};

    #[test]
    fn whole_lines_are_read_once_and_a_file_that_was_emptied_from_its_beginning() {
        let (file, mut state) = (tempfile::NamedTempFile::new().unwrap(), Cursor::default());
        let mut read = |text: &str| {
            std::fs::write(&file, text).unwrap();
            String::from_utf8(next_piece(file.path(), &mut state).unwrap()).unwrap()
        };
        let pieces = ["a\nb", "a\nb\n", "a\nb\n", "c\nd\ne\n", "c\nd\ne\nf\n"].map(&mut read);
        assert_eq!(pieces, ["a\n", "b\n", "", "c\nd\ne\n", "f\n"]);
    }
}
