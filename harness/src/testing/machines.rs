//! Runs a [`Check`] whose nodes are machines. The runs are made by a separate process that acts as `temblor`
//! ([`super::as_temblor`]).

use std::env;
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, anyhow};
use serde::de::DeserializeOwned;
use temblor_checkers::verdict::{Outcome, Verdict};

use super::seeds::Attempt;
use super::{Check, Passed, as_temblor, violation};
use crate::host::containment::end_with_parent;
use crate::runner::engine::outcome::{Doubt, RunOutcome};
use crate::runner::engine::scheduler::Policy;
use crate::store::folder::create_group;
use crate::store::record::facts::RunFile;
use crate::systems::System;
use crate::systems::daemons::RealSystem;

impl Check {
    /// Makes the runs, one after the other.
    pub(super) fn run_on_machines(&self) -> Result<Passed> {
        // `temblor run` repeats a late run and draws further plans by itself.
        self.run_seeds(Policy::ONCE, None, &|seed, _| self.attempt_on_machines(seed))
    }

    /// Runs the plan of a seed once. A violation is an error.
    fn attempt_on_machines(&self, seed: u64) -> Result<Attempt> {
        // Each attempt gets its own folder, because other tests write to the same results folder.
        let group = create_group(&self.folder(), &self.system.algorithm, seed)?;
        let mut verdict: Verdict = self.run_temblor(self.command_line(seed), &group)?;
        let run = group.join("latest").canonicalize().context("the run left no results directory")?;
        if verdict.outcome == Outcome::Violation {
            return Err(violation(&verdict, &run, "")?);
        }
        // A verdict's JSON lacks the reasons. Without them, an inconclusive run may hide a violation.
        verdict.reasons = RunFile::read(&run).reasons;
        let outcome = match verdict.outcome {
            Outcome::Inconclusive(_) if verdict.reasons.is_empty() => RunOutcome::NoVerdict(Doubt::Harness),
            _ => RunOutcome::of(&verdict),
        };
        Ok(Attempt { outcome, verdict, folder: group })
    }

    /// Runs `temblor` with these words and the programs of this check, and returns the JSON that it prints.
    pub(super) fn run_temblor<T: DeserializeOwned>(&self, arguments: Vec<OsString>, results: &Path) -> Result<T> {
        let mut command = as_temblor::temblor().context("failed to find the test executable")?;
        command.args(arguments).arg("--out").arg(results);
        if let Some(node) = &self.node {
            for (option, program) in [("--bin", node.named_bin()), ("--upgrade-to", node.upgrade_to.clone())] {
                command.args(program.into_iter().flat_map(|program| [option.into(), program]));
            }
            for (name, value) in &node.env {
                command.arg("--env").arg(format!("{name}={value}"));
            }
            command.arg("--").args(&node.args);
        } else if let Some(program) =
            built().and_then(|built| newer_program(System::find(&self.system, None).ok()?.real()?, &built))
        {
            command.arg("--bin").arg(program);
        }
        with_built_programs(&mut command);
        end_with_parent(&mut command);
        let output = command.output().context("failed to start temblor from the test")?;
        let stderr = String::from_utf8_lossy(&output.stderr);
        // The test harness prints lines of its own before and after the JSON.
        let before = output.stdout.split_inclusive(|byte| *byte == b'\n').take_while(|line| !line.starts_with(b"{"));
        let json = &output.stdout[before.map(<[u8]>::len).sum()..];
        let answer = serde_json::Deserializer::from_slice(json).into_iter().next();
        answer
            .ok_or_else(|| anyhow!("{}", stderr.trim().trim_start_matches("error: ")))?
            .with_context(|| format!("temblor gave no verdict; output:\n{stderr}"))
    }

    fn command_line(&self, seed: u64) -> Vec<OsString> {
        let mut line: Vec<OsString> = ["run", &self.system.algorithm, "--json"].map(OsString::from).to_vec();
        let mut add = |name: &str, value: Option<OsString>| {
            line.extend(value.map(|value| [name.into(), value]).into_iter().flatten());
        };
        add("--over", self.system.over.as_ref().map(Into::into));
        if let Some(plan) = &self.plan {
            add("--plan", Some(plan.into()));
        } else {
            add("--seed", Some(seed.to_string().into()));
            add("--nemesis", Some(self.wishes.nemesis.join(",").into()));
            add("--rate", self.rate.map(|rate| rate.to_string().into()));
            add("--workload", self.workload.as_ref().map(Into::into));
            add("--nodes", self.nodes.map(|nodes| nodes.to_string().into()));
            add("--time-limit", self.length_us.map(|length_us| format!("{length_us}us").into()));
        }
        line.extend(self.machines.then(|| "--machines".into()));
        line
    }
}

/// The folder of the programs of the package that is being tested: that of the build's profile.
fn built() -> Option<PathBuf> {
    let test = env::current_exe().ok()?;
    // Cargo puts a test in `build/PACKAGE/HASH/out`. Other build tools have only one folder in between.
    let of_cargo = test.ancestors().nth(4).filter(|folder| folder.ends_with("build"));
    Some(of_cargo.or(test.parent())?.parent()?.to_owned())
}

/// A program of the system in this folder, if it is newer than the one that the description names, which may be stale.
fn newer_program(system: &RealSystem, folder: &Path) -> Option<PathBuf> {
    let modified = |path: &Path| path.metadata().and_then(|metadata| metadata.modified()).ok();
    let names = system.description.programs.iter();
    let mut candidates =
        names.filter_map(|name| Some((folder.join(Path::new(name).file_name()?), system.located(name))));
    candidates
        .find(|(candidate, named)| modified(candidate) > named.as_deref().and_then(modified))
        .map(|(candidate, _)| candidate)
}

/// Puts the package's programs first in a command's `PATH`.
fn with_built_programs(command: &mut Command) {
    let Some(built) = built() else { return };
    let others = env::var_os("PATH").unwrap_or_default();
    if let Ok(path) = env::join_paths([built].into_iter().chain(env::split_paths(&others))) {
        command.env("PATH", path);
    }
}

#[cfg(test)]
mod tests {
    use std::fs::{self, File};
    use std::time::{Duration, SystemTime};

    use super::newer_program;
    use crate::systems::daemons::RealSystem;

    #[test]
    fn the_program_that_was_built_last_is_tested() {
        let folder = tempfile::tempdir().unwrap();
        let [debug, release] = ["debug", "release"].map(|profile| folder.path().join(profile));
        let toy = "format = 1\nabout = 'a toy'\nprograms = ['{here}/release/toy']\npromises = { lin-kv = ['linearizable'] }\n\
                   adapter = { command = ['a'], asks = ['lin-kv'] }\n";
        fs::write(folder.path().join("toy.toml"), toy).unwrap();
        let real = || RealSystem::find(folder.path().join("toy.toml").to_str().unwrap(), None).unwrap().unwrap();
        assert_eq!(newer_program(&real(), &debug), None);
        for path in [&debug, &release] {
            fs::create_dir(path).unwrap();
            File::create(path.join("toy")).unwrap();
        }
        for (age, tested) in [(9, Some(debug.join("toy"))), (0, None)] {
            let then = SystemTime::now() + Duration::from_secs(5) - Duration::from_secs(age);
            File::options().write(true).open(release.join("toy")).unwrap().set_modified(then).unwrap();
            assert_eq!(newer_program(&real(), &debug), tested);
        }
        // Then it takes the place of the other.
        let chosen = real().of_version(&debug.join("toy")).unwrap();
        assert_eq!(chosen.located("{here}/release/toy"), Some(debug.join("toy")));
    }
}
