//! `temblor demo`: the preset `demo` with a few options, and a planted bug to look at.

use std::path::Path;

use anyhow::{Context, Result};

use super::campaign::{CampaignSource, absolute, prepare_new, run_campaign};
use super::note;
use crate::campaign::records::journal;
use crate::campaign::records::record::Line;
use crate::campaign::records::status::RunMark;
use crate::campaign::settings::presets;
use crate::cli::args::{CampaignArgs, DemoArgs};
use crate::config::options::{Executor, SystemArgs};
use crate::host::exit::Exit;
use crate::host::text::quoted_path;
use crate::store::folder::point_latest;
use crate::systems::System;

/// Runs the preset.
pub(crate) fn demo(args: &DemoArgs) -> Result<Exit> {
    for name in &args.algorithms {
        System::find(&SystemArgs { algorithm: name.clone(), over: None, fanout: None, http: false }, None)?;
    }
    let campaign_args = CampaignArgs {
        seed: Some(args.seed),
        out: args.out.clone(),
        json: args.json,
        verbose: true,
        ..CampaignArgs::default()
    };
    let source = CampaignSource { name: "demo".to_owned(), text: text(args)?, base: absolute(Path::new("."))? };
    let prepared = prepare_new(&campaign_args, source)?.with_own_regressions()?;
    let exit = run_campaign(&prepared, &campaign_args)?;
    let lines = journal::read(&prepared.folder.journal())?;
    let runs = lines.iter().filter_map(|line| if let Line::Run(run) = line { Some(run) } else { None });
    // A violation by a correct algorithm matters more than a planted bug.
    let shown = runs.filter(|run| matches!(run.mark, RunMark::Found | RunMark::Violation)).max_by_key(|run| run.mark);
    if let Some(folder) = shown.and_then(|run| run.folder.as_ref()) {
        let run = prepared.folder.below(folder);
        point_latest(&args.out, &run)?;
        note(&format!("why:   temblor explain {}", quoted_path(&run)));
    }
    Ok(exit)
}

/// The text of the preset, with the changes from the command line.
fn text(args: &DemoArgs) -> Result<String> {
    let preset = presets::find("demo").context("demo is a preset")?;
    let mut file: toml::Table = preset.text.parse().context("a preset is in TOML")?;
    let scenario = &mut file["scenario"][0];
    if !args.algorithms.is_empty() {
        let over_all = |name: &String| format!("{name} over all");
        scenario["algorithms"] = args.algorithms.iter().map(over_all).collect::<Vec<String>>().into();
    }
    let executors = match args.executor {
        Some(executor) => vec![executor],
        None if args.full => vec![Executor::Processes, Executor::Lockstep, Executor::Sim],
        None => vec![Executor::Processes],
    };
    scenario["executors"] = executors.into_iter().map(Executor::name).collect::<Vec<&str>>().into();
    scenario["planted-bugs"] = if args.full { "all" } else { "one" }.into();
    scenario["time-limit"] = format!("{}us", args.time_limit).into();
    Ok(file.to_string())
}
