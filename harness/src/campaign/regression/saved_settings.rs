//! Saves and restores the settings of a regression's run, so that a failure is retried as it was found.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Result;
use clap::ValueEnum as _;
use serde_json::Value;
use temblor_workloads::plan::{Plan, TIME_MAX_US};

use super::regressions::Regression;
use crate::campaign::records::folder::CampaignFolder;
use crate::campaign::settings::cells::Cell;
use crate::config::node_command::NodeCommand;
use crate::config::options::Executor;
use crate::host::exit::usage;
use crate::host::files::read_within;
use crate::host::terminal::note;
use crate::host::text::{seconds, wrap};
use crate::runner::engine::settings::RunSettings;
use crate::runner::execution::INIT_TIMEOUT_US;
use crate::runner::replay::PastRun;
use crate::systems::launch::Launch;
use crate::systems::selection::selection_of;

impl Regression {
    /// Saves the settings of the failed run; `base` is the folder of the campaign file. Each field is named, so a new
    /// one can't be forgotten.
    pub(crate) fn set_settings(&mut self, settings: &RunSettings, base: &Path) {
        let RunSettings { system, launch, foreign, executor, init_timeout_us, options } = settings;
        // Only `in_machines` is saved. The plan names the system, and the command follows from that and from the user's
        // node (`foreign`).
        let Launch { in_machines, log_stderr: _, program: _, arguments: _, environment: _, real: _, upgrade: _ } =
            launch;
        self.bug = system.bug().map(str::to_owned);
        self.node = foreign.as_ref().map(|node| node.seen_from(base));
        self.executor = executor.name().to_owned();
        self.judged_by = options.clone();
        if *executor != Executor::Sim {
            self.plan.surroundings.machines = *in_machines;
            self.plan.surroundings.init_timeout_us = Some(*init_timeout_us);
        }
    }

    /// The settings that repeat the failed run, with `launch` as the command of its nodes.
    pub(crate) fn settings(&self, mut launch: Launch, foreign: Option<NodeCommand>) -> Result<RunSettings> {
        let executor = Executor::from_str(&self.executor, false)
            .map_err(|_| usage(format!("{} specifies an unknown executor, {}", self.name(), self.executor)))?;
        let system = self.system()?.played_by(self.node.as_ref());
        system.runs_on(executor)?;
        launch.in_machines |= self.plan.surroundings.machines;
        let init_timeout_us = self.plan.surroundings.init_timeout_us.unwrap_or(INIT_TIMEOUT_US).min(TIME_MAX_US);
        let options = self.judged_by.clone();
        Ok(RunSettings { system, launch, foreign, executor, init_timeout_us, options }.on(executor))
    }

    /// The settings with the regression's own program, whose path is relative to `base`. The user must have trusted
    /// that program.
    pub(crate) fn settings_from(&self, base: &Path) -> Result<RunSettings> {
        self.settings(self.launch_admitted(base)?, self.node.as_ref().map(|node| node.placed(base)))
    }

    /// The settings in a campaign, which may expect more failures than the description does.
    pub(crate) fn settings_in(&self, cell: &Cell, base: &Path) -> Result<RunSettings> {
        let mut settings = self.settings_from(base)?;
        settings.system.expected.clone_from(&cell.system.expected);
        Ok(settings)
    }

    /// Gives another plan the regression's system and settings. Only this system has been trusted, and only its path is
    /// adjusted when the folder moves.
    pub(crate) fn with_own_settings(&self, mut plan: Plan) -> Plan {
        plan.algorithm.clone_from(&self.plan.algorithm);
        plan.over = selection_of(&self.plan).with_choices(selection_of(&plan).choices).to_text();
        plan.surroundings.machines = self.plan.surroundings.machines;
        plan.surroundings.init_timeout_us = self.plan.surroundings.init_timeout_us;
        plan
    }

    /// Adds the settings that releases before 0.5 did not save, and reports where they come from: the failed run, if
    /// one of these results folders still has it, or else `otherwise`, or else the defaults.
    pub(crate) fn recover_settings(&mut self, results: &[PathBuf], otherwise: Option<&RunSettings>) {
        if self.plan.surroundings.init_timeout_us.is_some() || self.executor == Executor::Sim.name() {
            return;
        }
        let (source, machines, init_timeout_us) = match (self.find_run(results), otherwise) {
            (Some(run), _) => {
                let source = format!("those of {}", run.folder.display());
                (source, run.in_machines, run.init_timeout_us.unwrap_or(INIT_TIMEOUT_US))
            }
            (None, Some(settings)) => {
                ("this campaign's as defaults".to_owned(), settings.launch.in_machines, settings.init_timeout_us)
            }
            (None, None) => ("the defaults".to_owned(), false, INIT_TIMEOUT_US),
        };
        self.plan.surroundings.machines = machines;
        self.plan.surroundings.init_timeout_us = Some(init_timeout_us);

        // Only simple nodes on real processes can run either with or without machines.
        let has_choice = self.needs_real_time() && self.system().is_ok_and(|system| system.real().is_none());
        let machines = match (has_choice, machines) {
            (false, _) => "",
            (true, true) => ", with --machines",
            (true, false) => ", without --machines",
        };
        let flags = format!("--init-timeout {}s{machines}", seconds(init_timeout_us));
        note(&wrap(&format!("{} was saved without some settings; using {source}: {flags}", self.name()), 2));
    }

    /// The earliest failed run that the regression can have been saved from.
    fn find_run(&self, results: &[PathBuf]) -> Option<PastRun> {
        let mut folders =
            Vec::from_iter(results.iter().flat_map(fs::read_dir).flatten().flatten().map(|run| run.path()));
        folders.sort();
        let json = |folder: &Path, file: &str| serde_json::from_str::<Value>(&read_within(folder, file).ok()?).ok();
        let name = self.name();
        let file_name = |plan: &Plan| Path::new(&plan.algorithm).file_name().map(ToOwned::to_owned);
        let program = |node: &Option<NodeCommand>| node.as_ref().map(NodeCommand::short_name);

        // A folder holds either a campaign, whose summary names the failure's first run, or a single run.
        folders.iter().find_map(|folder| {
            if let Some(summary) = json(folder, "campaign.json") {
                let failure = summary["failures"].as_array()?.iter().find(|failure| failure["regression"] == name)?;
                return PastRun::open(&folder.join(CampaignFolder::run(failure["runs"][0].as_u64()?))).ok();
            }

            // A single run must have violated the same property, with the same seed, system and program.
            let is_broken = |judged: &&Value| judged["property"] == self.property && judged["judgement"] == "invalid";
            json(folder, "verdict.json")?["properties"].as_array()?.iter().find(is_broken)?;
            PastRun::open(folder).ok().filter(|run| {
                run.plan.seed == self.plan.seed
                    && file_name(&run.plan) == file_name(&self.plan)
                    && program(&run.foreign) == program(&self.node)
            })
        })
    }
}

/// The folders that may have the runs of these regressions. A search keeps its regressions among its results.
pub(crate) fn results_near(regressions: &Path) -> Vec<PathBuf> {
    let above = regressions.parent().unwrap_or(regressions);
    vec![above.to_owned(), above.join("results"), PathBuf::from("results")]
}
