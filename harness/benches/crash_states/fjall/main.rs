//! The adapter of fjall, with `SyncAll` for every batch.

#[path = "../../../systems/adapter.rs"]
mod adapter;

use std::sync::RwLock;

use adapter::Failure;
use fjall::{Database, Keyspace, KeyspaceCreateOptions, PersistMode};
use serde_json::{json, Map, Value};

fn batch(db: &Database, keyspace: &Keyspace, body: &Value) -> Result<Value, Failure> {
    let mut batch = db.batch().durability(Some(PersistMode::SyncAll));
    for (key, value) in serde_json::from_value::<Vec<(String, Option<String>)>>(body["writes"].clone())? {
        match value {
            Some(value) => batch.insert(keyspace, key, value),
            None => batch.remove(keyspace, key),
        }
    }
    batch.commit()?;
    Ok(json!({}))
}

fn scan(keyspace: &Keyspace) -> Result<Value, Failure> {
    let mut entries = Map::new();
    for entry in keyspace.iter() {
        let (key, value) = entry.into_inner()?;
        entries.insert(String::from_utf8_lossy(&key).into(), String::from_utf8_lossy(&value).into());
    }
    Ok(json!({ "entries": entries }))
}

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let db = Database::builder(std::env::var("TEMBLOR_DATA_DIR")? + "/store").open()?;
    let store = RwLock::new(Some((db.keyspace("entries", KeyspaceCreateOptions::default)?, db)));
    let answer = |kind: &str, body: &Value| match (kind, &*store.read()?) {
        ("batch", Some((keyspace, db))) => batch(db, keyspace, body),
        ("scan", Some((keyspace, _))) => scan(keyspace),
        _ => Err(Failure::Refused(10, format!("{kind} is not supported"))),
    };
    adapter::serve_and_close(|_nodes| true, answer, || drop(store.write().map(|mut store| store.take())));
    Ok(())
}
