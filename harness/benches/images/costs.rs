//! The time that an image takes: at each start of a node, and once to unpack it.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use crate::figures::median;
use crate::{Run, empty, recipes, temblor};

pub(crate) const COLUMNS: &[&str] = &["cost", "measured on", "time", "compared with", "result", "aim"];

pub(crate) const ROWS: [Row; 3] = [
    Row { name: "a node's start", measure: start },
    Row { name: "unpacking, plain layers", measure: |scratch| unpacking("none", scratch) },
    Row { name: "unpacking, gzip", measure: |scratch| unpacking("gzip", scratch) },
];

const ADDED_MAX_MS: f64 = 50.0;
const RATIO_MAX: f64 = 1.5;
/// How often the things that are compared take turns.
const ROUNDS: usize = 5;
const STARTS_PER_RUN: u64 = 10;
const KILL_INTERVAL_US: u64 = 250_000;

/// One comparison.
pub(crate) struct Row {
    pub name: &'static str,
    /// Gets the scratch folder, and returns the cells after the name.
    pub measure: fn(&Path) -> Result<String>,
}

/// The time from the restart of a node until its daemon has reported, from an image and from the host.
fn start(scratch: &Path) -> Result<String> {
    let (image, plan) = (recipes::idle()?.archive(scratch)?, scratch.join("plan.json"));
    fs::write(&plan, kills().to_string())?;
    let (mut from_image, mut from_host) = (Vec::new(), Vec::new());
    for _ in 0..ROUNDS {
        from_host.extend(starts_ms(temblor(scratch).arg("start.toml").arg("--plan").arg(&plan), scratch)?);
        from_image.extend(starts_ms(idle(&image, scratch).arg("--plan").arg(&plan), scratch)?);
    }
    let (image_ms, host_ms) = (median(&mut from_image), median(&mut from_host));
    let added_ms = image_ms - host_ms;
    Ok(format!(
        "{} and {} starts | {image_ms:.1} ms | from the host: {host_ms:.1} ms | {added_ms:.1} ms more | \
         under {ADDED_MAX_MS} ms: {}",
        from_image.len(),
        from_host.len(),
        if added_ms < ADDED_MAX_MS { "met" } else { "missed" },
    ))
}

/// A plan that kills the node again and again.
fn kills() -> Value {
    let fault = json!({"kill": {"node": "n1"}});
    let kill = |id| json!({"id": id, "when": {"at_us": id * KILL_INTERVAL_US}, "for_us": 20_000, "fault": fault});
    json!({
        "format": 1,
        "algorithm": "start.toml",
        "workload": "tests",
        "seed": 1,
        "nodes": ["n1", "client1"],
        "length_us": (STARTS_PER_RUN + 1) * KILL_INTERVAL_US,
        "operations": [],
        "faults": Vec::from_iter((1..=STARTS_PER_RUN).map(kill)),
        "rules": [],
    })
}

/// A run of the daemon that does nothing, from this image.
fn idle(image: &Path, scratch: &Path) -> Command {
    let mut command = temblor(scratch);
    command.args(["start.toml", "--variant", "image", "--bin"]).arg(image);
    command
}

fn starts_ms(command: &mut Command, scratch: &Path) -> Result<Vec<f64>> {
    let faults = Run::expecting("clean", command, scratch)?.faults()?;
    let times = Vec::from_iter(faults.iter().filter_map(|op| op["value"]["ready_us"].as_f64()).map(|us| us / 1e3));
    ensure!(!times.is_empty(), "no node was restarted");
    Ok(times)
}

/// How much longer a short run takes with an empty cache than with a full one, against `tar -x` of the same layers.
fn unpacking(compression: &str, scratch: &Path) -> Result<String> {
    let layout = recipes::postgresql()?.layout(compression, scratch)?;
    let (layers, target) = (layers(&layout)?, scratch.join("unpacked"));
    let run = || {
        let flags = ["--nemesis", "none", "--time-limit", "100ms", "--seed", "1"];
        Run::expecting("clean", idle(&layout, scratch).args(flags), scratch).map(drop)
    };
    let (mut cold, mut cached, mut by_tar) = (Vec::new(), Vec::new(), Vec::new());
    for _ in 0..ROUNDS {
        empty(&scratch.join("cache"))?;
        empty(&target)?;
        cold.push(seconds(run, scratch)?);
        cached.push(seconds(run, scratch)?);
        by_tar.push(seconds(|| layers.iter().try_for_each(|layer| untar(layer, &target)), scratch)?);
    }
    let (cached_s, tar_s) = (median(&mut cached), median(&mut by_tar));
    let own_s = median(&mut cold) - cached_s;
    let bytes = layers.iter().map(|layer| Ok(layer.metadata()?.len())).sum::<Result<u64>>()?;
    Ok(format!(
        "PostgreSQL, {} MB | {own_s:.2} s; the rest of the run: {cached_s:.2} s | `tar -x`: {tar_s:.2} s | \
         {:.2} times | within {RATIO_MAX}: {}",
        bytes / 1_000_000,
        own_s / tar_s,
        if own_s <= RATIO_MAX * tar_s { "met" } else { "missed" },
    ))
}

/// The files of the layers in an OCI layout, the lowest first.
fn layers(layout: &Path) -> Result<Vec<PathBuf>> {
    let read = |file: PathBuf| -> Result<Value> { Ok(serde_json::from_slice(&fs::read(file)?)?) };
    let blob =
        |entry: &Value| layout.join("blobs").join(entry["digest"].as_str().unwrap_or_default().replace(':', "/"));
    let manifest = read(blob(&read(layout.join("index.json"))?["manifests"][0]))?;
    Ok(manifest["layers"].as_array().context("the manifest has no layers")?.iter().map(blob).collect())
}

fn untar(layer: &Path, target: &Path) -> Result<()> {
    let status = Command::new("tar").args(["--no-same-owner", "-xf"]).arg(layer).current_dir(target).status()?;
    ensure!(status.success(), "tar failed on {}", layer.display());
    Ok(())
}

/// How long some work takes. Earlier writes reach the disk first, so that they don't slow it down.
fn seconds(work: impl Fn() -> Result<()>, scratch: &Path) -> Result<f64> {
    ensure!(Command::new("sync").arg("--file-system").arg(scratch).status()?.success(), "sync failed");
    let begun = Instant::now();
    work()?;
    Ok(begun.elapsed().as_secs_f64())
}
