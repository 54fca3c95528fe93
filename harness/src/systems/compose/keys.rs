//! Reads the keys of a JSON object from `docker compose config`. Each key is removed as it is read, so whatever remains
//! is known to be unsupported.

use serde::de::DeserializeOwned;
use serde_json::{Map, Value};

/// The keys of an object that have not been read yet.
pub(crate) struct UnreadKeys {
    /// The path to the object, for errors.
    pub json_path: String,
    unread: Map<String, Value>,
}

impl UnreadKeys {
    pub(super) fn new(json_path: String, json: &Value) -> Result<Self, String> {
        match json {
            Value::Object(unread) => Ok(Self { json_path, unread: unread.clone() }),
            Value::Null => Ok(Self { json_path, unread: Map::new() }),
            _ => Err(format!("{json_path}: expected an object, as written by `docker compose config --format json`")),
        }
    }

    /// Removes a key, and returns its value. An absent key gives the default of its type.
    pub(super) fn take<T: DeserializeOwned + Default>(&mut self, key: &str) -> Result<T, String> {
        let Some(value) = self.unread.shift_remove(key).filter(|value| !value.is_null()) else {
            return Ok(T::default());
        };
        let source = "as written by `docker compose config --format json`";
        serde_json::from_value(value).map_err(|error| format!("{}.{key}: {error}, {source}", self.json_path))
    }

    /// Removes a key whose value is a list of objects.
    pub(crate) fn take_each(&mut self, key: &str) -> Result<Vec<UnreadKeys>, String> {
        let entries = self.take::<Vec<Value>>(key)?;
        entries
            .iter()
            .enumerate()
            .map(|(at, json)| UnreadKeys::new(format!("{}.{key}[{at}]", self.json_path), json))
            .collect()
    }

    pub(crate) fn take_object(&mut self, key: &str) -> Result<UnreadKeys, String> {
        UnreadKeys::new(format!("{}.{key}", self.json_path), &self.take(key)?)
    }

    /// Removes a key whose value is a string. An empty string counts as absent.
    pub(crate) fn take_text(&mut self, key: &str) -> Result<Option<String>, String> {
        Ok(self.take::<Option<String>>(key)?.filter(|text| !text.is_empty()))
    }

    /// The value of an unread key, if it is a string.
    pub(crate) fn peek_text(&self, key: &str) -> Option<&str> {
        self.unread.get(key)?.as_str()
    }

    /// The unread keys, except those that are null, false or an empty object.
    pub(crate) fn remaining(&self) -> impl Iterator<Item = &String> {
        let is_blank =
            |value: &Value| value.is_null() || *value == false || value.as_object().is_some_and(Map::is_empty);
        self.unread.iter().filter(move |(_, value)| !is_blank(value)).map(|(key, _)| key)
    }
}
