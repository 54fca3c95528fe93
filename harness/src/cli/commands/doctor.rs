//! `temblor doctor`: one line per feature, with the command that enables it if it does not work.

use std::path::Path;

use anyhow::{Context, Result};
use serde_json::json;
use temblor_checkers::options::Options;
use temblor_workloads::draw::{Wishes, draw};

use super::{answer, answer_json};
use crate::cli::args::DoctorArgs;
use crate::cli::doctor::{self, Diagnosis, Health, NodesAllowed, examine, nodes_allowed, of_start_check};
use crate::config::options::{Executor, SystemArgs};
use crate::executor::processes::{Interrupts, check_start};
use crate::host::containment::probe;
use crate::host::exit::Exit;
use crate::host::text::{counted, wrap};
use crate::runner::engine::settings::RunSettings;
use crate::runner::execution::{INIT_TIMEOUT_US, block_on, die_of_panics, execute, open};
use crate::systems::System;
use crate::testbed::machines::examine_contained;

/// The column after the names.
const INDENT: usize = 22;
/// The number of nodes in the trial run.
const NODES: u64 = 3;
/// The length of the trial run's main phase, in us.
const LENGTH_US: u64 = 200_000;

/// Checks this host. The exit code is 5 if runs on real processes don't work.
pub(crate) fn doctor(args: &DoctorArgs) -> Result<Exit> {
    // The probe forks, so it must come before the first thread.
    let probe = probe();
    let machines = examine_contained();
    let launchers = crate::testbed::launcher::examine_contained();
    die_of_panics();

    let mut checks = block_on(check_nodes())?;
    checks.extend(examine(&probe, &args.out));
    checks.extend([doctor::machines(&machines), doctor::disks(), doctor::clocks(), doctor::images(&args.out)]);
    checks.push(doctor::launchers(&launchers));

    let nodes = nodes_allowed();
    let works = !checks.iter().any(Diagnosis::prevents_runs);
    if args.json {
        let document = json!({ "format": 1, "works": works, "checks": checks, "nodes": nodes });
        answer_json(&serde_json::to_string_pretty(&document)?)?;
    } else {
        let lines: String = checks.iter().map(format_check).collect();
        answer(&format!("{lines}\n{}\n{}\n", cluster_size_table(&nodes), wrap(&closing_line(&checks), 0)))?;
    }
    Ok(if works { Exit::Clean } else { Exit::Failed })
}

/// The checks that start nodes: a single one, and then a small run.
async fn check_nodes() -> Result<Vec<Diagnosis>> {
    let system = SystemArgs { algorithm: "retransmit".to_owned(), over: None, fanout: None, http: false };
    let system = System::find(&system, None)?;
    let folder = tempfile::tempdir().context("failed to create a directory for the nodes")?;
    let mut checks = of_start_check(&check_start(&system.launch(None)?, folder.path()).await);
    if !checks.iter().any(Diagnosis::prevents_runs) {
        let run = check_trial_run(&system, folder.path()).await.unwrap_or_else(|error| {
            Diagnosis::missing("run", format!("{error:#}"))
                .enabled_by("temblor run retransmit --nodes 3 --nemesis none")
        });
        checks.push(run.required());
    }
    Ok(checks)
}

/// A short run without faults.
async fn check_trial_run(system: &System, folder: &Path) -> Result<Diagnosis> {
    let nodes = (1..=NODES).map(|number| format!("n{number}")).collect();
    let wishes = Wishes { nemesis: vec!["none".to_owned()], length_us: LENGTH_US, ..Wishes::default() };
    let plan = draw(&system.setting(nodes), &wishes, 1)?;
    let launch = system.launch(None)?;
    let settings = RunSettings {
        system: system.clone(),
        launch,
        foreign: None,
        executor: Executor::Processes,
        init_timeout_us: INIT_TIMEOUT_US,
        options: Options::default(),
    };

    let runner = settings.runner()?;
    let spec = runner.spec(&plan, folder);
    let execution = execute(&spec, open(&spec)?, &Interrupts::default(), None).await?;

    let counts = &execution.record.verdict.counts;
    let summary = format!("{NODES} nodes, {}", counted(counts.deliveries, "delivery", "deliveries"));
    Ok(match execution.exit() {
        Exit::Clean => Diagnosis::ok("run", format!("{summary}: all required properties held")),
        Exit::Nothing | Exit::Failed => {
            Diagnosis::missing("run", format!("{summary}: the run produced nothing to check"))
                .enabled_by("temblor run retransmit --nodes 3 --nemesis none")
        }
        _ => Diagnosis::limited("run", format!("{summary}: the run did not pass"))
            .enabled_by("temblor run retransmit --nodes 3 --nemesis none"),
    })
}

/// Formats one check as a line, with the command that enables the feature below it.
fn format_check(check: &Diagnosis) -> String {
    let state = match check.state {
        Health::Ok => "ok",
        Health::Limited => "limited",
        Health::Missing => "MISSING",
    };
    let mut text = format!("{state:<8} {:<12} {}\n", check.name, wrap(&check.found, INDENT));
    if let Some(command) = &check.enable {
        // A command is never wrapped, so that people can copy it.
        let indent = INDENT.min(78_usize.saturating_sub(command.chars().count()));
        text.push_str(&format!("{:indent$}$ {command}\n", ""));
    }
    text
}

/// The sizes of clusters that the limit of open files allows.
fn cluster_size_table(nodes: &[NodesAllowed]) -> String {
    let row = |name: &str, cell: &dyn Fn(&NodesAllowed) -> String| {
        let cells: String = nodes.iter().map(|size| format!("{:>7}", cell(size))).collect();
        format!("{name:<INDENT$}{cells}\n")
    };
    [
        row("nodes", &|size| size.nodes.to_string()),
        row("open files", &|size| size.open_files.to_string()),
        row("allowed", &|size| if size.allowed { "yes" } else { "no" }.to_owned()),
    ]
    .concat()
}

/// The closing line.
fn closing_line(checks: &[Diagnosis]) -> String {
    let names = |matches: &dyn Fn(&Diagnosis) -> bool| {
        checks.iter().filter(|check| matches(check)).map(|check| check.name).collect::<Vec<_>>().join(", ")
    };
    let prevented = names(&Diagnosis::prevents_runs);
    let limited = names(&|check| check.state != Health::Ok);
    match (prevented.as_str(), limited.as_str()) {
        ("", "") => "OK: basic runs work, and so do all other features.".to_owned(),
        ("", limited) => format!("OK: basic runs work. These features are limited or missing: {limited}."),
        (prevented, _) => format!("NO: basic runs do not work. Failed checks: {prevented}."),
    }
}

#[cfg(test)]
mod tests {
    use super::{closing_line, cluster_size_table, format_check};
    use crate::cli::doctor::{Diagnosis, nodes_allowed};

    #[test]
    fn what_is_missing_is_said_with_its_command_in_80_columns() {
        let check = Diagnosis::limited("cgroup v2", "word ".repeat(40)).enabled_by("x".repeat(70));
        let text = format_check(&check);
        assert!(text.lines().all(|line| line.chars().count() <= 80), "{text}");
        assert!(text.lines().last().unwrap().trim_start().starts_with("$ xxx"));
        assert!(cluster_size_table(&nodes_allowed()).lines().all(|line| line.chars().count() <= 80));
    }

    #[test]
    fn the_closing_line_names_what_is_in_the_way() {
        let (good, less) = (Diagnosis::ok("node", ""), Diagnosis::limited("timers", ""));
        let bad = Diagnosis::missing("loopback", "").required();
        assert!(closing_line(std::slice::from_ref(&good)).starts_with("OK: "));
        assert_eq!(
            closing_line(&[good.clone(), less.clone()]),
            "OK: basic runs work. These features are limited or missing: timers."
        );
        assert_eq!(closing_line(&[good, less, bad]), "NO: basic runs do not work. Failed checks: loopback.");
    }
}
