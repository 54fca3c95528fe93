//! Punches holes into the data files that a run keeps. Databases allocate their logs in advance, so most of a short
//! run's data is zeros.

use std::fs::{self, File};
use std::io::{self, Read as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use nix::fcntl::{FallocateFlags, fallocate};

/// The size of a hole, in bytes.
const BLOCK: usize = 256 << 10;

/// Frees the zeros of all files below a folder. Their contents stay, and links are not followed.
pub(crate) fn punch_holes(folder: &Path) {
    for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
        match entry.metadata() {
            Ok(metadata) if metadata.is_dir() => punch_holes(&entry.path()),
            // A file system without holes just keeps the zeros.
            Ok(metadata) if metadata.is_file() && metadata.len() >= BLOCK as u64 => drop(punch_file(&entry.path())),
            _ => {}
        }
    }
}

fn punch_file(path: &Path) -> io::Result<()> {
    let mut file = File::options().read(true).write(true).open(path)?;
    let metadata = file.metadata()?;
    // Skip a file that is mostly holes already. A mapped database may have a terabyte of them, which would take too
    // long to read.
    if metadata.blocks() * 512 < metadata.len() / 2 {
        return Ok(());
    }

    let zeros = vec![0; BLOCK];
    let mut block = vec![0; BLOCK];
    let flags = FallocateFlags::FALLOC_FL_PUNCH_HOLE | FallocateFlags::FALLOC_FL_KEEP_SIZE;
    for offset in (0..metadata.len() / BLOCK as u64).map(|nth| nth * BLOCK as u64) {
        file.read_exact(&mut block)?;
        if block == zeros {
            fallocate(&file, flags, offset.cast_signed(), (BLOCK as u64).cast_signed())?;
        }
    }
    file.set_modified(metadata.modified()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn zeros_are_freed_and_contents_stay() {
        let folder = tempfile::tempdir().unwrap();
        let inside = folder.path().join("nodes/n1/wal");
        let outside = folder.path().join("outside");
        fs::create_dir_all(inside.parent().unwrap()).unwrap();
        let mut bytes = vec![0; 40 * BLOCK + 3];
        (bytes[0], bytes[20 * BLOCK - 1], bytes[40 * BLOCK + 2]) = (1, 2, 3);
        fs::write(&inside, &bytes).unwrap();
        fs::write(&outside, &bytes).unwrap();
        std::os::unix::fs::symlink(&outside, folder.path().join("nodes/link")).unwrap();
        let used = |path: &Path| path.metadata().unwrap().blocks() * 512;
        let before = used(&outside);
        punch_holes(&folder.path().join("nodes"));
        assert!(fs::read(&inside).unwrap() == bytes);
        assert!(used(&inside) <= 4 * BLOCK as u64);
        assert!(used(&outside) >= before);
    }
}
