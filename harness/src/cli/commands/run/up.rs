//! `temblor up`: starts a real system's cluster, and keeps it running for a [`Script`], which is the user's command or
//! shell.
//!
//! The script runs as the system's only test, on a client machine of its own, and may inject faults with `temblor ctl`.
//! A [`Relay`] connects it to the user's terminal. The plan that is executed has no requests or faults. The run's
//! folder instead gets a plan with the script's faults, which can be replayed without the script.

use std::path::Path;

use anyhow::{Context, Result};
use temblor_workloads::plan::{Fault, Plan, TIME_MAX_US};
use temblor_workloads::workloads::TESTS;

use super::{FinishedRun, finish, report, runner};
use crate::cli::args::{RunArgs, UpArgs};
use crate::cli::commands::campaign::Detail;
use crate::config::options::{Executor, JudgeArgs, SystemArgs, WishArgs};
use crate::executor::processes::{Interrupts, control_folder};
use crate::host::exit::{Exit, usage};
use crate::host::relay::Relay;
use crate::host::terminal::{is_interactive, note, show_run_events};
use crate::report::html::{self, run::REPORT};
use crate::runner::engine::outcome::RunOutcome;
use crate::runner::execution::{block_on, die_of_panics, execute, open};
use crate::runner::sources::generator;
use crate::store::history::History;
use crate::store::record::facts::ScriptedFaults;
use crate::systems::System;
use crate::systems::daemons::test_commands::{Script, TESTS_PASS, Test, When};
use crate::systems::needs::can_serve_disks;
use crate::systems::trust::remember;
use crate::testbed::machines::control::CONTROL_INSIDE;

/// The name of the script in the history and in logs, and that of the folder of its pipes.
const SCRIPT_NAME: &str = "script";
/// The most requests in the replayable plan.
const OPERATIONS_MAX: u64 = 100_000;

/// Runs the cluster until the script has ended.
pub(in crate::cli::commands) fn up(args: &UpArgs) -> Result<Exit> {
    let script = Script { command: args.command.clone(), is_plain: args.plain };
    let args = run_args(args);
    // Let a panic in any task end the process, and print the run's progress as it happens.
    die_of_panics();
    show_run_events();
    let interrupts = Interrupts::listen().context("failed to listen for signals")?;
    let run = block_on(run_script(&args, &script, &interrupts))?;

    // A user who only looked around in a shell, without any recorded request, expects no verdict.
    let verdict = run.record.verdict();
    let has_started = !RunOutcome::of(verdict).never_started();
    let is_open = matches!(run.exit, Exit::Inconclusive | Exit::Nothing);
    if is_shell(&script) && has_started && verdict.counts.invoked == 0 && is_open {
        run.notes.iter().for_each(|text| note(text));
        note(&format!("files: {}", run.record.folder.path().display()));
        return Ok(Exit::Clean);
    }

    report(&RunArgs { plan: Some(run.record.folder.file("plan.json")), ..args }, &run, Detail::Brief)?;
    Ok(run.exit)
}

/// Translates the arguments to those of `temblor run`.
fn run_args(args: &UpArgs) -> RunArgs {
    // Whatever else the user requires, the script has to pass and no node may crash.
    let mut judge = JudgeArgs { require: args.require.clone(), ..JudgeArgs::default() };
    if let Some(required) = &mut judge.require {
        judge
            .implied
            .extend([TESTS_PASS, "survives"].map(str::to_owned).into_iter().filter(|name| !required.contains(name)));
        required.extend(judge.implied.clone());
    }
    RunArgs {
        system: SystemArgs { algorithm: args.system.clone(), over: args.variant.clone(), fanout: None, http: false },
        bug: None,
        bin: args.programs.bin.clone(),
        upgrade_to: args.programs.upgrade_to.clone(),
        bin_args: Vec::new(),
        env: Vec::new(),
        wishes: WishArgs { nodes: args.nodes, seed: args.seed, beyond_model: args.beyond_model, ..WishArgs::default() },
        plan: None,
        executor: Executor::Processes,
        verify: false,
        machines: true,
        init_timeout: args.init_timeout,
        log_stderr: false,
        runs: 1,
        keep_going: false,
        out: args.out.clone(),
        judge,
    }
}

/// Whether a person types the commands.
fn is_shell(script: &Script) -> bool {
    script.command.is_empty() && is_interactive()
}

/// Makes one run with a script. Of the options for plans, only the nodes, the seed and `--beyond-model` apply.
pub(super) async fn run_script(args: &RunArgs, script: &Script, interrupts: &Interrupts) -> Result<FinishedRun> {
    let base_system = System::find(&args.system, None)?;
    let mut relay = Relay::new().context("failed to open a terminal")?;

    // Turn the script into a test. Its failure is a violation, unless it is an interactive shell.
    let shell = [std::env::var("SHELL").unwrap_or("/bin/sh".to_owned())];
    let command = if script.command.is_empty() { &shell[..] } else { &script.command };
    let mut test =
        Test::new(SCRIPT_NAME, relay.command(command, &format!("{CONTROL_INSIDE}/{SCRIPT_NAME}")), When::Script);
    test.folder = Some(std::env::current_dir()?.to_string_lossy().into_owned());
    let system = base_system.with_script(script.clone(), test.judging(!is_shell(script)))?;
    let launch = system.launch(args.foreign().as_ref())?;
    if system.real().is_some_and(|real| !real.can_find(&command[0])) {
        return Err(usage(format!("the program {} does not exist, or is not in PATH", command[0])));
    }

    // Create the run's folder, with a provisional plan. The user typed the script's command (`script.launch()`, `None`
    // for a shell), so it is remembered as trusted.
    let plan = executed_plan(&system, &args.wishes, script)?;
    let runner = runner(args, system.clone(), launch)?;
    let spec = runner.spec(&plan, &args.out);
    let folder = open(&spec)?;
    if let Some(launch) = script.launch() {
        remember(&launch);
    }
    folder.write("plan.json", replayable_plan(&base_system, &plan, Vec::new(), 1)?.to_json().as_bytes())?;
    // `temblor ctl` finds the cluster through this link.
    folder.make_latest()?;

    let logs = folder.file("nodes");
    let client = plan.nodes.last().expect("it has a client");
    // Start the relay, with a folder for its pipes and a log that gets a copy of the script's output.
    relay.begin(
        &control_folder(&logs)?.join(SCRIPT_NAME),
        Some(&logs.join(format!("{client}.test-{SCRIPT_NAME}.log"))),
    )?;
    note(&format!("starting {}; its logs are in {}", system.name(), logs.display()));
    // This returns once the script has ended. `None`: no copies of a disk are wanted.
    let execution = execute(&spec, folder, interrupts, None).await;
    drop(relay);
    let execution = execution?;

    // Now the script's faults are known, so the replayable plan gets them.
    let record = &execution.record;
    let folder = record.path();
    let ScriptedFaults { faults, length_us } =
        record.facts().scripted.clone().unwrap_or(ScriptedFaults { faults: Vec::new(), length_us: 1 });
    record.folder.write("plan.json", replayable_plan(&base_system, &plan, faults, length_us)?.to_json().as_bytes())?;
    if execution.exit() == Exit::Violation {
        // Rewrite the HTML report, which shows the plan.
        html::run::write(&History::open(folder)?, record.verdict(), folder, &Path::join(folder, REPORT))?;
    }
    finish(args, &runner.settings, &plan, execution)
}

/// The plan without faults that lasts as long as the script does.
fn executed_plan(system: &System, wishes: &WishArgs, script: &Script) -> Result<Plan> {
    let nodes = system.node_names(wishes.nodes.unwrap_or(system.nodes()));
    system.check_nodes(&nodes)?;
    let setting = system.setting(nodes);
    let mut plan = Plan {
        algorithm: setting.algorithm,
        over: setting.over,
        workload: TESTS.to_owned(),
        seed: wishes.seed.unwrap_or_else(generator::fresh_seed),
        nodes: setting.nodes,
        length_us: TIME_MAX_US,
        beyond_model: wishes.beyond_model,
        ..Plan::default()
    };

    // Disk faults need temblor's in-memory file system, which `--plain` turns off.
    if !script.is_plain && can_serve_disks() {
        plan.surroundings.disk = Some(system.described_disk(Default::default()));
    }
    Ok(plan)
}

/// An ordinary plan of the system with the faults of a script. Those that need the script's machine are left out.
/// `length_us` is how long the script ran, or 1 if that is not known.
fn replayable_plan(system: &System, executed: &Plan, mut faults: Vec<Fault>, length_us: u64) -> Result<Plan> {
    // Draw a workload without faults, as long as the script ran. The last node is the script's machine.
    let length_us = length_us.clamp(1_000, TIME_MAX_US);
    let rate_max = u32::try_from(OPERATIONS_MAX * 1_000_000 / length_us).unwrap_or(u32::MAX);
    let options = WishArgs {
        nemesis: vec!["none".to_owned()],
        nodes: Some(system.main_size(&executed.nodes[..executed.nodes.len() - 1])),
        time_limit: Some(length_us),
        rate: system.rate().unwrap_or(50).min(rate_max),
        // These two only shape broadcast workloads: the answers in a chain, and the messages in a burst.
        chain_depth: 1,
        burst_size: 1,
        ..WishArgs::default()
    };
    let mut plan = generator::drawn(system, &options, Executor::Processes, executed.seed)?;

    faults.retain_mut(|fault| adapt_fault(fault, system, &plan.nodes));
    plan.faults = faults;
    plan.beyond_model = executed.beyond_model;

    // Keep the disk's profile, which says what survives a crash. A plan without one gets ext4 before Linux 5.6.
    if system.disk(&plan, Executor::Processes).is_some() {
        plan.surroundings.disk = executed.surroundings.disk;
    }
    Ok(plan)
}

/// Adapts a script's fault to a cluster with only these nodes. Returns whether the fault still applies.
fn adapt_fault(Fault { fault, on, .. }: &mut Fault, system: &System, nodes: &[String]) -> bool {
    // `on` narrows a fault to a role or a file. A fault that kills and names no victim hits all nodes, so it was
    // narrowed to the servers' role to spare the script's machine. Undo that if the system has no roles of its own.
    let has_roles = system.real().is_some_and(|real| real.description.has_roles());
    let kills_all = fault.is_crash() && fault.victims().is_empty();
    if kills_all && !has_roles {
        on.take_if(|aim| aim.file.is_none());
    }

    let exists = |node: &str| node == "leader" || nodes.iter().any(|name| name == node);
    let had_links = !fault.links().is_empty();
    if let Some(links) = fault.links_mut() {
        links.retain(|(from, to)| exists(from) && exists(to));
    }
    let lost_all_links = had_links && fault.links().is_empty();
    !lost_all_links && fault.victims().into_iter().chain(fault.target()).all(exists)
}
