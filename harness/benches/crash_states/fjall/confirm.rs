//! Shows without temblor that fjall can't open a journal whose last, unsynced batch is missing a page: `cargo run --bin confirm`.

use std::error::Error;
use std::fs::File;
use std::hash::{BuildHasher, RandomState};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::process::{self, Command};

use fjall::{Database, KeyspaceCreateOptions, PersistMode};

/// Commits one value, writes another one, and exits before the second sync.
fn write_and_crash(store: &Path) -> fjall::Result<()> {
    let db = Database::builder(store).open()?;
    let keyspace = db.keyspace("entries", KeyspaceCreateOptions::default)?;
    keyspace.insert("committed", "value")?;
    db.persist(PersistMode::SyncAll)?;
    // The journal compresses values, and this one has to span several pages.
    keyspace.insert("unsynced", Vec::from_iter((0..20_000).map(|at| RandomState::new().hash_one(at) as u8)))?;
    db.persist(PersistMode::Buffer)?;
    process::exit(0)
}

fn has_commit(store: &Path) -> fjall::Result<bool> {
    let db = Database::builder(store).open()?;
    db.keyspace("entries", KeyspaceCreateOptions::default)?.contains_key("committed")
}

fn main() -> Result<(), Box<dyn Error>> {
    if let Some(store) = std::env::args().nth(1) {
        return Ok(write_and_crash(store.as_ref())?);
    }
    for (lost, pages) in [("nothing", 0), ("its end", 4), ("a page in its middle", 1)] {
        let store = tempfile::tempdir()?;
        assert!(Command::new(std::env::current_exe()?).arg(store.path()).status()?.success());
        File::options().write(true).open(store.path().join("0.jnl"))?.write_all_at(&vec![0; pages * 4096], 8192)?;
        println!("the unsynced batch loses {lost}: {:?}", has_commit(store.path()));
    }
    Ok(())
}
