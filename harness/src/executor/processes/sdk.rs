//! Reads the files of the Antithesis SDK while they grow. Each start of a process has a folder with two of them.

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, Read as _, Seek as _, SeekFrom};
use std::path::{Path, PathBuf};

use super::ProcessExecutor;
use crate::host::files::open_regular;
use crate::run::inputs::Input;
use crate::run::own_tests::assertions::parse;
use crate::systems::daemons::{Extent, sdk_folder};

/// The file of the SDKs, and that of programs without one.
const FILES: [&str; 2] = ["local.jsonl", "sdk.jsonl"];
/// The most that is read at once, in bytes. A longer line is not read.
const PIECE: u64 = 4 << 20;
/// So many bytes before the position show whether a file was written anew.
const MARK: usize = 256;

/// How far each file has been read, and the bytes before that position.
pub(super) type SdkFiles = BTreeMap<PathBuf, (u64, Vec<u8>)>;

impl ProcessExecutor<'_> {
    /// Tells the conductor what the processes of a node have written since the last time.
    pub(super) fn read_sdk(&mut self, node: usize, extent: Extent) {
        for (process, folder) in self.sdk_folders(node) {
            for path in FILES.map(|name| folder.join(name)) {
                while let Ok(piece) = next_piece(&path, self.sdk.entry(path.clone()).or_default()) {
                    // Where two processes share a file, one may leave a hole.
                    let lines =
                        piece.split(|byte| [b'\n', 0].contains(byte)).filter(|line| !line.trim_ascii().is_empty());
                    for line in lines {
                        self.apply(Input::SdkLine { node, process: process.clone(), line: line.to_vec() });
                    }
                    if piece.is_empty() || matches!(extent, Extent::Piece) {
                        break;
                    }
                }
            }
        }
    }

    /// Removes the files of an execution that has ended. A run may have thousands. Returns whether one ends within a line.
    pub(super) fn forget_sdk(&mut self, node: usize, id: u32) -> bool {
        let mut is_torn = false;
        let tag = format!("@{id}@1");
        for (_, folder) in
            self.sdk_folders(node).into_iter().filter(|(_, folder)| folder.to_string_lossy().ends_with(&tag))
        {
            let mut files = self.sdk.iter().filter(|(path, _)| path.starts_with(&folder));
            is_torn |= files.any(|(path, (read, _))| path.metadata().is_ok_and(|facts| facts.len() > *read));
            self.sdk.retain(|path, _| !path.starts_with(&folder));
            // They only take room.
            let _ = fs::remove_dir_all(folder);
        }
        is_torn
    }

    /// The folders of a node, each with the name of its process.
    fn sdk_folders(&self, node: usize) -> Vec<(String, PathBuf)> {
        if !self.collects_assertions() {
            return Vec::new();
        }
        let entries = fs::read_dir(sdk_folder(&self.setup.folder.file("nodes"), &self.setup.plan.nodes[node]));
        let named =
            |entry: fs::DirEntry| Some((entry.file_name().to_str()?.split_once('@')?.0.to_owned(), entry.path()));
        entries.into_iter().flatten().flatten().filter_map(named).collect()
    }

    pub(super) fn collects_assertions(&self) -> bool {
        self.setup.launch.real.as_ref().is_some_and(|real| real.description.antithesis.is_some())
    }
}

/// The next whole lines of a file. If another process has emptied it, they are its first ones.
fn next_piece(path: &Path, (position, mark): &mut (u64, Vec<u8>)) -> io::Result<Vec<u8>> {
    let (mut file, mut piece) = (open_regular(path)?, Vec::new());
    file.seek(SeekFrom::Start(*position - mark.len() as u64))?;
    file.take(mark.len() as u64 + PIECE).read_to_end(&mut piece)?;
    if !piece.starts_with(mark) {
        (*position, *mark) = (0, Vec::new());
        return next_piece(path, &mut (0, Vec::new())).inspect(|piece| advance(position, mark, piece));
    }
    piece.drain(..mark.len());
    let whole = memchr::memrchr(b'\n', &piece).map(|end| end + 1);
    // The last line may be complete without its line break.
    let rest = piece[whole.unwrap_or(0)..].trim_ascii();
    let whole = (rest.is_empty() || rest.ends_with(b"}") && parse(rest).is_some()).then_some(piece.len()).or(whole);
    piece.truncate(whole.unwrap_or(if piece.len() as u64 == PIECE { piece.len() } else { 0 }));
    advance(position, mark, &piece);
    Ok(piece)
}

fn advance(position: &mut u64, mark: &mut Vec<u8>, piece: &[u8]) {
    *position += piece.len() as u64;
    mark.extend(&piece[piece.len().saturating_sub(MARK)..]);
    mark.drain(..mark.len().saturating_sub(MARK));
}

#[cfg(test)]
mod tests {
    use super::next_piece;

    #[test]
    fn whole_lines_are_read_once_and_a_file_that_was_emptied_from_its_beginning() {
        let (file, mut state) = (tempfile::NamedTempFile::new().unwrap(), (0, Vec::new()));
        let mut read = |text: &str| {
            std::fs::write(&file, text).unwrap();
            String::from_utf8(next_piece(file.path(), &mut state).unwrap()).unwrap()
        };
        let pieces = ["a\nb", "a\nb\n", "a\nb\n", "c\nd\ne\n", "c\nd\ne\nf\n"].map(&mut read);
        assert_eq!(pieces, ["a\n", "b\n", "", "c\nd\ne\n", "f\n"]);
    }
}
