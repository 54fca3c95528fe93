//! Real systems from images, each under faults and with the verdict that it must get.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Result, ensure};
use serde_json::Value;

use crate::recipes::{self, Recipe};
use crate::{Run, temblor};

pub(crate) const COLUMNS: &[&str] = &["system", "acknowledged requests", "faults that took effect", "verdict"];

pub(crate) const ROWS: [Row; 5] = [
    Row {
        name: "PostgreSQL",
        words: "postgresql.toml --nemesis kill,power-failure,shutdown --time-limit 30s",
        images: &[("--bin", recipes::postgresql)],
        broken: None,
    },
    Row {
        name: "Redis, `appendfsync always`",
        words: "redis.toml --nemesis kill,power-failure --time-limit 30s",
        images: &[("--bin", recipes::redis)],
        broken: None,
    },
    Row {
        name: "Redis, `appendfsync no`",
        words: "redis.toml --variant unsynced --nemesis power-failure --time-limit 12s --settle 3s",
        images: &[("--bin", recipes::redis)],
        broken: Some("acknowledged-survives"),
    },
    Row {
        name: "ZooKeeper, 3 nodes",
        words: "zookeeper.toml --nemesis kill,pause,partition --time-limit 30s",
        images: &[("--bin", recipes::zookeeper)],
        broken: None,
    },
    Row {
        name: "etcd, 3 nodes, upgraded",
        words: "etcd --nemesis kill,partition --time-limit 20s",
        images: &[("--bin", recipes::old_etcd), ("--upgrade-to", recipes::new_etcd)],
        broken: None,
    },
];

/// The flag that names an image, and how that is made.
type Image = (&'static str, fn() -> Result<Recipe>);

/// One run of a system.
pub(crate) struct Row {
    pub name: &'static str,
    /// The arguments of `temblor run`, without the images.
    words: &'static str,
    images: &'static [Image],
    /// The property that the run must violate. Without one, it must be clean.
    broken: Option<&'static str>,
}

/// The cells of a row, after its name.
pub(crate) fn measure(row: &Row, scratch: &Path) -> Result<String> {
    let mut command = temblor(scratch);
    command.args(row.words.split(' ')).args(["--seed", "1"]);
    for (flag, recipe) in row.images {
        command.arg(flag).arg(recipe()?.archive(scratch)?);
    }
    let run = Run::expecting(if row.broken.is_some() { "violation" } else { "clean" }, &mut command, scratch)?;
    let verdict = match row.broken {
        None => "clean".to_owned(),
        Some(property) => format!("`{property}` violated {} times, as expected", violations(&run, property)?),
    };
    Ok(format!("{} | {} | {verdict}", run.verdict["counts"]["acknowledged"], tally(&run.faults()?)))
}

fn violations(run: &Run, property: &str) -> Result<u64> {
    let mut properties = run.verdict["properties"].as_array().into_iter().flatten();
    let count = properties.find(|entry| entry["property"] == property).and_then(|entry| entry["violations"].as_u64());
    ensure!(count > Some(0), "{} does not violate {property}", run.folder.display());
    Ok(count.unwrap_or_default())
}

/// How many faults of each class took effect. A step of a fault has no `id`, and is not counted.
fn tally(faults: &[Value]) -> String {
    let mut counts = BTreeMap::new();
    for op in faults.iter().filter(|op| !op["value"]["id"].is_null()) {
        let name = match op["value"]["class"].as_str() {
            // These classes have more than the faults that are asked for here.
            Some("disk" | "admin" | "version") => op["f"].as_str(),
            class => class,
        };
        *counts.entry(name.unwrap_or("unknown")).or_insert(0) += 1;
    }
    Vec::from_iter(counts.iter().map(|(name, count)| format!("{name} {count}"))).join(", ")
}
