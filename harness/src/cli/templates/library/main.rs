//! The adapter for %NAME%. This example keeps a map in one file; replace that with calls to your library.

mod adapter;

use std::error::Error;
use std::fs::{self, File};
use std::io::{ErrorKind, Write};
use std::sync::Mutex;

use adapter::Failure;
use serde_json::{Map, Value, json};

fn main() -> Result<(), Box<dyn Error>> {
    // Open the store here, so that temblor reports any error. Use small buffers and segments to trigger compactions.
    std::env::set_current_dir(std::env::var("TEMBLOR_DATA_DIR")?)?;
    let entries: Map<String, Value> = match fs::read("store") {
        Err(error) if error.kind() == ErrorKind::NotFound => Map::new(),
        bytes => serde_json::from_slice(&bytes?)?,
    };
    File::open(".")?.sync_all()?;
    let store = Mutex::new(entries);
    // Each request runs in its own thread.
    let answer = |kind: &str, body: &Value| match kind {
        // Put and delete keys atomically, and return once they are durable.
        "batch" => {
            let mut entries = store.lock()?;
            for (key, value) in serde_json::from_value::<Vec<(String, Option<String>)>>(body["writes"].clone())? {
                match value {
                    Some(value) => entries.insert(key, value.into()),
                    None => entries.remove(&key),
                };
            }
            let mut file = File::create("store.new")?;
            file.write_all(&serde_json::to_vec(&*entries)?)?;
            file.sync_all()?;
            fs::rename("store.new", "store")?;
            File::open(".")?.sync_all()?;
            Ok(json!({}))
        }
        // Read a consistent snapshot of all keys.
        "scan" => Ok(json!({ "entries": *store.lock()? })),
        _ => Err(Failure::Refused(10, format!("{kind} is not supported"))),
    };
    // Close the store here. Many stores write a checkpoint on close, and temblor tests crashes there too.
    let close = || drop(store.lock());
    adapter::serve_and_close(|_nodes| true, answer, close);
    Ok(())
}
