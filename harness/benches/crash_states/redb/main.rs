//! The adapter of redb, with its default durability.

#[path = "../../../systems/adapter.rs"]
mod adapter;

use std::sync::RwLock;

use adapter::Failure;
use redb::{Database, ReadableDatabase, ReadableTable, TableDefinition, TableError};
use serde_json::{json, Map, Value};

const TABLE: TableDefinition<&str, &str> = TableDefinition::new("entries");

fn batch(db: &Database, body: &Value) -> Result<Value, Failure> {
    let transaction = db.begin_write()?;
    let mut table = transaction.open_table(TABLE)?;
    for (key, value) in serde_json::from_value::<Vec<(String, Option<String>)>>(body["writes"].clone())? {
        match value {
            Some(value) => table.insert(&*key, &*value)?,
            None => table.remove(&*key)?,
        };
    }
    drop(table);
    transaction.commit()?;
    Ok(json!({}))
}

fn scan(db: &Database) -> Result<Value, Failure> {
    let table = match db.begin_read()?.open_table(TABLE) {
        Err(TableError::TableDoesNotExist(_)) => return Ok(json!({ "entries": {} })),
        table => table?,
    };
    let entries = table.iter()?.map(|entry| entry.map(|(key, value)| (key.value().to_owned(), value.value().into())));
    Ok(json!({ "entries": entries.collect::<Result<Map<_, _>, _>>()? }))
}

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let db = RwLock::new(Some(Database::create(std::env::var("TEMBLOR_DATA_DIR")? + "/store")?));
    let answer = |kind: &str, body: &Value| match (kind, &*db.read()?) {
        ("batch", Some(db)) => batch(db, body),
        ("scan", Some(db)) => scan(db),
        _ => Err(Failure::Refused(10, format!("{kind} is not supported"))),
    };
    adapter::serve_and_close(|_nodes| true, answer, || drop(db.write().map(|mut db| db.take())));
    Ok(())
}
