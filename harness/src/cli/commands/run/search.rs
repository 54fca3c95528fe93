//! `temblor run --for`: writes the campaign that the command line stands for, and runs it.

use std::path::Path;

use anyhow::Result;
use toml::{Table, Value};

use super::super::campaign::{Written, absolute, begun, campaign, conduct};
use crate::cli::{CampaignArgs, RunArgs, SearchArgs};
use crate::host::exit::Exit;
use crate::runner::generator;
use crate::systems::System;

/// Continues the search in a folder.
pub(super) fn resume(args: &RunArgs, search: &SearchArgs) -> Result<Exit> {
    campaign(&CampaignArgs { resume: search.resume.clone(), trust: search.trust, ..of_campaign(args, search) })
}

/// Searches for bugs in a system.
pub(super) fn search(args: &RunArgs, search: &SearchArgs, system: &System) -> Result<Exit> {
    // So a mistake is reported in the words of the command line.
    let mut wishes = crate::cli::WishArgs { time_limit: None, ..args.wishes.clone() };
    wishes.nemesis = system.with_upgrade(&wishes.nemesis, args.foreign().as_ref())?;
    generator::drawn(system, &wishes, args.executor, 0)?;
    let mut file = Table::new();
    set(&mut file, "time", search.time.map(time));
    set(&mut file, "canary", Some(false));
    set(&mut file, "search", Some(settings(args, search)));
    set(&mut file, "scenario", Some(vec![scenario(args, search, system)?]));
    let written =
        Written { name: named("search", system), text: toml::to_string(&file)?, base: absolute(Path::new("."))? };
    let args = CampaignArgs { seed: args.wishes.seed, ..of_campaign(args, search) };
    conduct(&begun(&args, written)?.with_own_regressions()?, &args)
}

/// The name of the campaign of a verb.
pub(super) fn named(verb: &str, system: &System) -> String {
    format!("{verb}-{}", system.name().rsplit('/').next().unwrap_or_default().replace(".toml", "").replace(' ', "-"))
}

/// A scenario that names a system, with the layer or the variant that the user has chosen.
pub(super) fn scenario_of(system: &System, over: Option<&str>) -> Table {
    // Without that word, a space in a path would begin the name of a variant.
    let (algorithm, mut table) = (system.algorithm(), Table::new());
    let over = over.or(algorithm.contains(' ').then_some("default"));
    set(
        &mut table,
        "algorithms",
        Some(vec![over.map_or(algorithm.to_owned(), |over| format!("{algorithm} over {over}"))]),
    );
    table
}

fn of_campaign(args: &RunArgs, search: &SearchArgs) -> CampaignArgs {
    CampaignArgs { jobs: search.jobs, out: args.out.clone(), json: args.judge.json, ..CampaignArgs::default() }
}

/// The table `[search]`.
fn settings(args: &RunArgs, search: &SearchArgs) -> Table {
    let (mut table, shape) = (Table::new(), &args.wishes.transactions);
    set(&mut table, "feedback", search.no_feedback.then_some(false));
    set(&mut table, "fail-fast", search.fail_fast.then_some(true));
    set(&mut table, "settle", args.wishes.settle.map(time));
    set(&mut table, "disk", args.wishes.disk.map(|profile| profile.name()));
    set(&mut table, "machines", args.machines.then_some(true));
    set(&mut table, "require", args.judge.require.clone());
    set(&mut table, "key-count", shape.key_count);
    set(&mut table, "min-txn-length", shape.min_txn_length);
    set(&mut table, "max-txn-length", shape.max_txn_length);
    set(&mut table, "max-writes-per-key", shape.max_writes_per_key);
    table
}

fn scenario(args: &RunArgs, search: &SearchArgs, system: &System) -> Result<Table> {
    let (mut table, wishes) = (scenario_of(system, args.system.over.as_deref()), &args.wishes);
    let faults = if wishes.nemesis.is_empty() { system.nemesis() } else { wishes.nemesis.clone() };
    let workload = system.real().map(|_| system.workloads()[0]).or(wishes.workload.as_deref());
    set(&mut table, "bug", args.bug.as_deref());
    set(&mut table, "node", args.foreign().map(Value::try_from).transpose()?);
    set(&mut table, "faults", Some(vec![faults.join(",")]));
    set(&mut table, "nodes", wishes.nodes.map(|nodes| vec![i64::from(nodes)]));
    set(&mut table, "executors", Some(vec![args.executor.name()]));
    set(&mut table, "workloads", workload.map(|name| vec![name]));
    set(&mut table, "time-limit", wishes.time_limit.map(time));
    set(&mut table, "rate", search.has_rate.then_some(wishes.rate));
    set(&mut table, "chain-depth", Some(wishes.chain_depth));
    set(&mut table, "burst-size", Some(wishes.burst_size));
    set(&mut table, "topology", Some(wishes.topology.name()));
    set(&mut table, "nemesis-interval", wishes.nemesis_interval.map(time));
    set(&mut table, "latency", (wishes.latency > 0).then(|| time(wishes.latency)));
    set(&mut table, "concurrency", wishes.concurrency.map(|clients| clients.text()));
    set(&mut table, "fanout", args.system.fanout);
    set(&mut table, "http", args.system.http.then_some(true));
    set(&mut table, "beyond-model", wishes.beyond_model.then_some(true));
    set(&mut table, "init-timeout", Some(time(args.init_timeout)));
    Ok(table)
}

pub(super) fn set(table: &mut Table, key: &str, value: Option<impl Into<Value>>) {
    table.extend(value.map(|value| (key.to_owned(), value.into())));
}

pub(super) fn time(us: u64) -> String {
    if us.is_multiple_of(1_000_000) { format!("{}s", us / 1_000_000) } else { format!("{us}us") }
}
