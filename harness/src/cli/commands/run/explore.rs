//! `temblor explore`: writes the campaign that the command line stands for, and runs it.

use std::path::Path;

use anyhow::Result;
use toml::{Table, Value};

use super::super::campaign::{CampaignSource, absolute, prepare_new, run_campaign};
use super::search::{campaign_name, scenario_of, set, shard_args, time};
use crate::cli::args::{CampaignArgs, ExploreArgs};
use crate::config::node_command::NodeCommand;
use crate::config::options::SystemArgs;
use crate::host::exit::Exit;
use crate::runner::sources::explore::Store;
use crate::systems::System;

/// Explores the crash states of a system.
pub(in crate::cli::commands) fn explore(args: &ExploreArgs) -> Result<Exit> {
    let system_args =
        SystemArgs { algorithm: args.system.clone(), over: args.variant.clone(), fanout: None, http: false };
    let system = &System::find(&system_args, None)?.serving(args.workload.as_deref().unwrap_or_default())?;
    let foreign = NodeCommand::of(args.bin.clone(), None);
    // Check the options first, so that a mistake is reported in terms of the command line, not of the campaign file.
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

    let mut table = Table::new();
    set(&mut table, "disk", args.disk.map(|profile| profile.option_name()));
    set(&mut table, "shortcuts", args.no_shortcuts.then_some(false));
    set(&mut table, "states", args.states);
    set(&mut table, "fail-fast", args.fail_fast.then_some(true));

    let mut scenario = scenario_of(system, args.variant.as_deref());
    set(&mut scenario, "node", foreign.map(Value::try_from).transpose()?);
    set(&mut scenario, "faults", Some(vec![faults.join(",")]));
    set(&mut scenario, "workloads", Some(system.workloads()));
    set(&mut scenario, "init-timeout", Some(time(args.init_timeout)));
    set(&mut scenario, "explore", Some(table));

    let mut file = Table::new();
    set(&mut file, "time", Some(time(args.time)));
    set(&mut file, "canary", Some(false));
    set(&mut file, "scenario", Some(vec![scenario]));
    let source = CampaignSource {
        name: campaign_name("explore", system),
        text: toml::to_string(&file)?,
        base: absolute(Path::new("."))?,
    };

    let args = CampaignArgs {
        jobs: args.jobs,
        out: args.out.clone(),
        json: args.json,
        verbose: true,
        seed: args.seed,
        ..shard_args(args.shard.as_deref())
    };
    run_campaign(&prepare_new(&args, source)?.with_remembered_failures()?, &args)
}
