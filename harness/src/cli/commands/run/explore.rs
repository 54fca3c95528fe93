//! `temblor explore`: writes the campaign that the command line stands for, and runs it.

use std::path::Path;

use anyhow::Result;
use toml::{Table, Value};

use super::super::campaign::{Detail, Written, absolute, begun, conduct};
use super::search::{named, of_shard, scenario_of, set, time};
use crate::cli::CampaignArgs;
use crate::cli::args::explore::ExploreArgs;
use crate::config::node_command::NodeCommand;
use crate::config::options::SystemArgs;
use crate::host::exit::Exit;
use crate::runner::sources::explore::Store;
use crate::systems::System;

/// Explores the crash states of a system.
pub(in crate::cli::commands) fn explore(args: &ExploreArgs) -> Result<Exit> {
    let found = SystemArgs { algorithm: args.system.clone(), over: args.variant.clone(), fanout: None, http: false };
    let system = &System::find(&found, None)?.serving(args.workload.as_deref().unwrap_or_default())?;
    let foreign = NodeCommand::of(args.bin.clone(), None);
    // So a mistake is reported in the words of the command line.
    let (launch, faults) = (&system.launch(foreign.as_ref())?, &args.nemesis);
    Store {
        system,
        launch,
        foreign: None,
        init_timeout_us: 0,
        faults,
        profile: args.disk,
        states_max: None,
        shortcuts: false,
    }
    .check()?;
    let (mut file, mut scenario, mut table) =
        (Table::new(), scenario_of(system, args.variant.as_deref()), Table::new());
    set(&mut table, "disk", args.disk.map(|profile| profile.option_name()));
    set(&mut table, "shortcuts", args.no_shortcuts.then_some(false));
    set(&mut table, "states", args.states);
    set(&mut table, "fail-fast", args.fail_fast.then_some(true));
    set(&mut scenario, "node", foreign.map(Value::try_from).transpose()?);
    set(&mut scenario, "faults", Some(vec![faults.join(",")]));
    set(&mut scenario, "workloads", Some(system.workloads()));
    set(&mut scenario, "init-timeout", Some(time(args.init_timeout)));
    set(&mut scenario, "explore", Some(table));
    set(&mut file, "time", Some(time(args.time)));
    set(&mut file, "canary", Some(false));
    set(&mut file, "scenario", Some(vec![scenario]));
    let written =
        Written { name: named("explore", system), text: toml::to_string(&file)?, base: absolute(Path::new("."))? };
    let (jobs, out, json, seed) = (args.jobs, args.out.clone(), args.json, args.seed);
    let args = CampaignArgs { jobs, out, json, seed, ..of_shard(args.shard.as_deref()) };
    conduct(&begun(&args, written)?.with_remembered_failures()?, &args, Detail::Full)
}
