//! The machine's side of a served disk.

use std::fs::{self, File};
use std::io;
use std::path::Path;

/// Makes everything below the data directory durable. It must not call `sync` or `syncfs`, which lead here.
pub(crate) fn sync_all(data: &Path) -> io::Result<()> {
    for entry in fs::read_dir(data)? {
        let entry = entry?;
        match entry.file_type()? {
            kind if kind.is_dir() => sync_all(&entry.path())?,
            kind if kind.is_file() => File::open(entry.path())?.sync_all()?,
            _ => {}
        }
    }
    File::open(data)?.sync_all()
}
