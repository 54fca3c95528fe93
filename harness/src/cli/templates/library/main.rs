//! The adapter of %NAME%. As it is written, it keeps a map in one file: put the calls of your library in its place.

mod adapter;

use std::error::Error;
use std::fs::{self, File};
use std::io::{ErrorKind, Write};
use std::sync::Mutex;

use adapter::Failure;
use serde_json::{Map, Value, json};

fn main() -> Result<(), Box<dyn Error>> {
    // Open the store here, so that an error ends the node and is quoted. Small buffers and segments bring compactions within reach.
    std::env::set_current_dir(std::env::var("TEMBLOR_DATA_DIR")?)?;
    let entries: Map<String, Value> = match fs::read("store") {
        Err(error) if error.kind() == ErrorKind::NotFound => Map::new(),
        bytes => serde_json::from_slice(&bytes?)?,
    };
    File::open(".")?.sync_all()?;
    let store = Mutex::new(entries);
    // Each request has a thread.
    let answer = |kind: &str, body: &Value| match kind {
        // Put and delete keys, all or none, and return when that is durable.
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
        // Read all keys at one moment.
        "scan" => Ok(json!({ "entries": *store.lock()? })),
        _ => Err(Failure::Refused(10, format!("{kind} is not supported"))),
    };
    // Close the store here. Many write a checkpoint then, and crashes hit that too.
    let close = || drop(store.lock());
    adapter::serve_and_close(|_nodes| true, answer, close);
    Ok(())
}
