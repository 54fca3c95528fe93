//! How much of etcd's capacity a run uses: the requests a second of `temblor run etcd`, which is offered more than it
//! can carry, and those of direct clients that send the requests of its history again.
//!
//! If `TEMBLOR_BASELINE` names another temblor, such as a release, the two also take turns.

use std::ffi::OsStr;
use std::io;
use std::path::Path;
use std::process::Command;
use std::{env, fmt, fs};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};
use temblor::internal::MachineNetwork;

use crate::etcd::{self, Load, Request};
use crate::figures::median;

const PROGRAM: &str = env!("CARGO_BIN_EXE_temblor");
/// Pairs of runs in a comparison with the baseline.
const ROUNDS: usize = 5;
/// Open requests at a time, over all three nodes.
const CLIENTS: usize = 60;
/// The requests a second that the run is offered, and for how many seconds.
const OFFERED: u32 = 12_000;
const SECONDS: u32 = 5;
/// The flag of `etcd.toml` that changes what a request costs etcd.
const FLAGS: &[&str] = &["--snapshot-count=100"];

/// Requests a second.
pub(crate) struct Rates {
    run: f64,
    loopback: f64,
    routed: f64,
    /// The median ratio of our rate to that of the baseline.
    to_baseline: Option<f64>,
}

impl fmt::Display for Rates {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { run, loopback, routed, to_baseline } = self;
        write!(f, "a run {run:.0} a second, {:.2} of direct clients on loopback ({loopback:.0}), ", run / loopback)?;
        write!(f, "{:.2} of those between machines ({routed:.0})", run / routed)?;
        if let Some(ratio) = to_baseline {
            write!(f, ", {ratio:.2} of the baseline")?;
        }
        Ok(())
    }
}

/// Measures all three, with the data in memory.
pub(crate) fn measure(network: &MachineNetwork) -> io::Result<Rates> {
    let (requests, run) = overload(PROGRAM.as_ref())?;
    let load = Load { requests, clients: CLIENTS, nodes: 3, flags: FLAGS };
    let loopback = etcd::on_loopback(&load)?;
    let routed = etcd::between_machines(network, &load)?;
    let to_baseline = env::var_os("TEMBLOR_BASELINE").map(|baseline| compare(&baseline)).transpose()?;
    Ok(Rates { run, loopback, routed, to_baseline })
}

fn compare(baseline: &OsStr) -> io::Result<f64> {
    let mut ratios = Vec::new();
    for _ in 0..ROUNDS {
        let (_, ours) = overload(PROGRAM.as_ref())?;
        let (_, theirs) = overload(baseline)?;
        println!("requests a second: {ours:.0}, the baseline {theirs:.0}");
        ratios.push(ours / theirs);
    }
    Ok(median(&mut ratios))
}

/// Makes one run with this temblor, and returns what it [`served`].
fn overload(program: &OsStr) -> io::Result<(Vec<Request>, f64)> {
    let folder = tempfile::tempdir_in("/dev/shm")?;
    let words =
        format!("run etcd --nemesis none --seed 1 --rate {OFFERED} --concurrency {CLIENTS} --time-limit {SECONDS}");
    let mut command = Command::new(program);
    let output = command.args(words.split(' ')).arg("--out").arg(folder.path()).output()?;
    // An overloaded run may be inconclusive.
    if !matches!(output.status.code(), Some(0 | 3)) {
        let said = [output.stdout, output.stderr].concat();
        return Err(io::Error::other(format!("temblor {words}: {}", String::from_utf8_lossy(&said))));
    }
    served(&folder.path().join("latest"))
}

/// The requests that a run sent before the heal, and how many got a definite answer in each second.
fn served(folder: &Path) -> io::Result<(Vec<Request>, f64)> {
    let plan: Value = serde_json::from_slice(&fs::read(folder.join("plan.json"))?)?;
    let (mut requests, mut times_ns) = (Vec::new(), Vec::new());
    for line in fs::read_to_string(folder.join("history.jsonl"))?.lines() {
        let op: Value = serde_json::from_str(line)?;
        match (op["f"].as_str(), op["type"].as_str()) {
            (Some("heal"), _) => break,
            _ if !op["process"].is_number() => {}
            (Some(f), Some("invoke")) => requests.push(request(f, &op["value"], &plan["sizes"])?),
            // A failed comparison is an answer of etcd too; other failures are not.
            (f, Some(kind)) if kind == "ok" || (kind == "fail" && f == Some("cas")) => {
                times_ns.extend(op["time"].as_f64())
            }
            _ => {}
        }
    }
    let [first_ns, .., last_ns] = times_ns[..] else { return Err(io::Error::other("the run served no requests")) };
    Ok((requests, times_ns.len() as f64 * 1e9 / (last_ns - first_ns)))
}

/// The request that `etcd.py` makes for an operation.
fn request(f: &str, fields: &Value, sizes: &Value) -> io::Result<Request> {
    let key = STANDARD.encode(format!("register/{}", fields["key"]));
    let value = |field: &str| {
        let number = fields[field].to_string();
        let size = sizes[&number].as_u64().unwrap_or_default() as usize;
        STANDARD.encode(number.clone() + &"x".repeat(size.saturating_sub(number.len())))
    };
    let (path, body) = match f {
        "read" => ("range", json!({ "key": key })),
        "write" => ("put", json!({ "key": key, "value": value("value") })),
        "delete" => ("deleterange", json!({ "key": key })),
        "cas" => {
            let compare = json!([{ "key": key, "target": "VALUE", "value": value("from") }]);
            let success = json!([{ "request_put": { "key": key, "value": value("to") } }]);
            ("txn", json!({ "compare": compare, "success": success, "failure": [{ "request_range": { "key": key } }] }))
        }
        other => return Err(io::Error::other(format!("the direct client has no request for {other}"))),
    };
    Ok(Request::new(path, &body))
}
