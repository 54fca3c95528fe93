//! `temblor run --for`: writes the campaign that the command line stands for, and runs it.

mod tables;

use std::path::Path;

use anyhow::Result;
use toml::{Table, Value};

use super::super::campaign::{CampaignSource, absolute, campaign, prepare_new, run_campaign};
use crate::cli::args::{CampaignArgs, RunArgs, SearchArgs};
use crate::config::options::WishArgs;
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
    campaign(&CampaignArgs { resume: search.resume.clone(), trust: search.trust, ..campaign_args(args, search) })
}

/// Searches for bugs in a system.
pub(super) fn search(args: &RunArgs, search: &SearchArgs, system: &System) -> Result<Exit> {
    // Draw one plan first, so that a mistake is reported in terms of the command line, not of the campaign file.
    let mut wishes = WishArgs { time_limit: args.wishes.requests.and(args.wishes.time_limit), ..args.wishes.clone() };
    wishes.nemesis = system.with_upgrade(&wishes.nemesis, args.foreign().as_ref())?;
    generator::drawn(system, &wishes, args.executor, 0)?;
    let file = Tables::of(args, search, system)?.into_file();
    let source = CampaignSource {
        name: campaign_name("search", system),
        text: toml::to_string(&file)?,
        base: absolute(Path::new("."))?,
    };
    let args = CampaignArgs { seed: args.wishes.seed, ..campaign_args(args, search) };
    run_campaign(&prepare_new(&args, source)?.with_remembered_failures()?, &args)
}

/// The name of the campaign that a subcommand generates for a system.
pub(super) fn campaign_name(verb: &str, system: &System) -> String {
    let file = system.name().rsplit('/').next().unwrap_or_default().replace(".toml", "");
    format!("{verb}-{}", crate::host::paths::description_stem(&file).unwrap_or(&file).replace(' ', "-"))
}

/// A scenario that names a system, with the layer or the variant that the user has chosen.
pub(super) fn scenario_of(system: &System, over: Option<&str>) -> Table {
    // Without an explicit variant, a space in a path would begin the name of one.
    let algorithm = system.algorithm();
    let over = over.or(algorithm.contains(' ').then_some("default"));
    let mut table = Table::new();
    set(
        &mut table,
        "algorithms",
        Some(vec![over.map_or(algorithm.to_owned(), |over| format!("{algorithm} over {over}"))]),
    );
    table
}

fn campaign_args(args: &RunArgs, search: &SearchArgs) -> CampaignArgs {
    CampaignArgs {
        jobs: search.jobs,
        out: args.out.clone(),
        json: args.judge.json,
        verbose: search.verbose,
        ..shard_args(search.shard.as_deref())
    }
}

/// The campaign's arguments for a shard. All shards need the same seed, so by default they derive it from the date.
pub(super) fn shard_args(shard: Option<&str>) -> CampaignArgs {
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
