//! `temblor run --for`: writes the campaign that the command line stands for, and runs it.

mod tables;

use std::path::Path;

use anyhow::Result;
use toml::{Table, Value};

use super::super::campaign::{Detail, Written, absolute, begun, campaign, conduct};
use crate::cli::{CampaignArgs, RunArgs, SearchArgs, WishArgs};
use crate::host::exit::Exit;
use crate::host::terminal::note;
use crate::runner::sources::generator;
use crate::systems::System;
use tables::Tables;

/// Continues the search in a folder.
pub(super) fn resume(args: &RunArgs, search: &SearchArgs) -> Result<Exit> {
    for flag in
        search.typed.iter().filter(|flag| !["resume", "trust", "jobs", "json", "verbose"].contains(&flag.as_str()))
    {
        note(&format!("--{flag} has no effect: a resumed search keeps its settings"));
    }
    if !args.system.algorithm.is_empty() {
        note(&format!("{} has no effect: a resumed search keeps its system", args.system.algorithm));
    }
    campaign(
        &CampaignArgs { resume: search.resume.clone(), trust: search.trust, ..of_campaign(args, search) },
        Detail::of(search.verbose),
    )
}

/// Searches for bugs in a system.
pub(super) fn search(args: &RunArgs, search: &SearchArgs, system: &System) -> Result<Exit> {
    // So a mistake is reported in the words of the command line.
    let mut wishes = WishArgs { time_limit: args.wishes.requests.and(args.wishes.time_limit), ..args.wishes.clone() };
    wishes.nemesis = system.with_upgrade(&wishes.nemesis, args.foreign().as_ref())?;
    generator::drawn(system, &wishes, args.executor, 0)?;
    let file = Tables::of(args, search, system)?.into_file();
    let written =
        Written { name: named("search", system), text: toml::to_string(&file)?, base: absolute(Path::new("."))? };
    let args = CampaignArgs { seed: args.wishes.seed, ..of_campaign(args, search) };
    conduct(&begun(&args, written)?.with_remembered_failures()?, &args, Detail::of(search.verbose))
}

/// The name of the campaign of a verb.
pub(super) fn named(verb: &str, system: &System) -> String {
    let file = system.name().rsplit('/').next().unwrap_or_default().replace(".toml", "");
    format!("{verb}-{}", crate::host::paths::description_stem(&file).unwrap_or(&file).replace(' ', "-"))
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
    CampaignArgs {
        jobs: search.jobs,
        out: args.out.clone(),
        json: args.judge.json,
        ..of_shard(search.shard.as_deref())
    }
}

/// Shards need the same seed, so without one they take that of the day.
pub(super) fn of_shard(shard: Option<&str>) -> CampaignArgs {
    CampaignArgs {
        shard: shard.map(str::to_owned),
        seed_from: shard.map(|_| "date".to_owned()),
        ..CampaignArgs::default()
    }
}

pub(super) fn set(table: &mut Table, key: &str, value: Option<impl Into<Value>>) {
    table.extend(value.map(|value| (key.to_owned(), value.into())));
}

pub(super) fn time(us: u64) -> String {
    if us.is_multiple_of(1_000_000) { format!("{}s", us / 1_000_000) } else { format!("{us}us") }
}
