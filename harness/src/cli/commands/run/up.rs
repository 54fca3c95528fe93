//! `temblor up`: a run in which a shell or a command takes the place of the plan.

use std::path::Path;

use anyhow::{Context, Result};
use temblor_checkers::verdict::Outcome;
use temblor_workloads::plan::{Fault, Plan, TIME_MAX_US};
use temblor_workloads::workloads::TESTS;

use super::{FinishedRun, finish, report, runner};
use crate::cli::RunArgs;
use crate::cli::args::up::UpArgs;
use crate::config::options::{Executor, JudgeArgs, SystemArgs, WishArgs};
use crate::executor::processes::{Interrupts, control_folder};
use crate::host::exit::{Exit, usage};
use crate::host::relay::Relay;
use crate::host::terminal::{follow_runs, is_interactive, note};
use crate::report::html::{self, run::REPORT};
use crate::runner::execution::{block_on, die_of_panics, execute_capturing, open};
use crate::runner::sources::generator;
use crate::store::history::History;
use crate::store::record::facts::ScriptedFaults;
use crate::systems::System;
use crate::systems::daemons::test_commands::{Script, TESTS_PASS, Test, When};
use crate::systems::needs::can_serve_disks;
use crate::systems::trust::remember;
use crate::testbed::machines::control::CONTROL_INSIDE;

/// The name of the script in the history and in logs, and that of the folder of its pipes.
const NAME: &str = "script";
/// The most requests in the plan that is kept.
const OPERATIONS_MAX: u64 = 100_000;

/// Runs the cluster until the script has ended.
pub(in crate::cli::commands) fn up(args: &UpArgs) -> Result<Exit> {
    let script = Script { command: args.command.clone(), is_plain: args.plain };
    let require =
        args.require.clone().map(|names| [names, vec![TESTS_PASS.to_owned(), "survives".to_owned()]].concat());
    let args = RunArgs {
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
        judge: JudgeArgs { require, ..JudgeArgs::default() },
    };
    die_of_panics();
    follow_runs();
    let interrupts = Interrupts::listen().context("failed to listen for signals")?;
    let run = block_on(run_script(&args, &script, &interrupts))?;
    // Whoever only looks around asks for no verdict.
    let has_started = !matches!(&run.record.verdict().outcome, Outcome::Nothing(_));
    if is_shell(&script) && has_started && run.record.verdict().counts.invoked == 0 && run.exit == Exit::Inconclusive {
        run.notes.iter().for_each(|text| note(text));
        note(&format!("files: {}", run.record.folder.path().display()));
        return Ok(Exit::Clean);
    }
    report(&RunArgs { plan: Some(run.record.folder.file("plan.json")), ..args }, &run).map(|()| run.exit)
}

/// Whether a person types the commands.
fn is_shell(script: &Script) -> bool {
    script.command.is_empty() && is_interactive()
}

/// One such run. Of the wishes, only the nodes, the seed and the model count.
pub(super) async fn run_script(args: &RunArgs, script: &Script, interrupts: &Interrupts) -> Result<FinishedRun> {
    let (described, mut relay) =
        (System::find(&args.system, None)?, Relay::new().context("failed to open a terminal")?);
    let shell = [std::env::var("SHELL").unwrap_or("/bin/sh".to_owned())];
    let command = if script.command.is_empty() { &shell[..] } else { &script.command };
    let mut test = Test::new(NAME, relay.command(command, &format!("{CONTROL_INSIDE}/{NAME}")), When::Script);
    test.folder = Some(std::env::current_dir()?.to_string_lossy().into_owned());
    let system = described.with_script(script.clone(), test.judging(!is_shell(script)))?;
    let launch = system.launch(args.foreign().as_ref())?;
    if system.real().is_some_and(|real| !real.can_find(&command[0])) {
        return Err(usage(format!("the program {} does not exist, or is not in PATH", command[0])));
    }
    let plan = live_plan(&system, &args.wishes, script)?;
    let runner = runner(args, system.clone(), launch)?;
    let order = runner.spec(&plan, &args.out);
    let folder = open(&order)?;
    script.launch().iter().for_each(remember);
    folder.write("plan.json", kept_plan(&described, &plan, Vec::new(), 1)?.to_json().as_bytes())?;
    folder.make_latest()?;
    let (logs, client) = (folder.file("nodes"), plan.nodes.last().expect("it has a client"));
    relay.begin(&control_folder(&logs)?.join(NAME), Some(&logs.join(format!("{client}.test-{NAME}.log"))))?;
    note(&format!("starting {}; its logs are in {}", system.name(), logs.display()));
    let execution = execute_capturing(&order, folder, interrupts, None).await;
    drop(relay);
    let execution = execution?;
    let record = &execution.record;
    let folder = record.path();
    let ScriptedFaults { faults, length_us } =
        record.facts().scripted.clone().unwrap_or(ScriptedFaults { faults: Vec::new(), length_us: 1 });
    record.folder.write("plan.json", kept_plan(&described, &plan, faults, length_us)?.to_json().as_bytes())?;
    if execution.exit() == Exit::Violation {
        // The page tells the plan.
        html::run::write(&History::open(folder)?, record.verdict(), folder, &Path::join(folder, REPORT))?;
    }
    finish(args, &runner.settings, &plan, execution)
}

/// The plan without faults that lasts as long as the script does.
fn live_plan(system: &System, wishes: &WishArgs, script: &Script) -> Result<Plan> {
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
    plan.surroundings.disk = (!script.is_plain && can_serve_disks()).then(|| system.described_disk(Default::default()));
    Ok(plan)
}

/// An ordinary plan of the system with the faults of a script. Those that need the script's machine are left out.
fn kept_plan(system: &System, live: &Plan, mut faults: Vec<Fault>, length_us: u64) -> Result<Plan> {
    let (length_us, nodes) =
        (length_us.clamp(1_000, TIME_MAX_US), system.main_size(&live.nodes[..live.nodes.len() - 1]));
    let rate =
        system.rate().unwrap_or(50).min(u32::try_from(OPERATIONS_MAX * 1_000_000 / length_us).unwrap_or(u32::MAX));
    let (nemesis, time_limit) = (vec!["none".to_owned()], Some(length_us));
    let wishes = WishArgs {
        nemesis,
        nodes: Some(nodes),
        time_limit,
        rate,
        chain_depth: 1,
        burst_size: 1,
        ..WishArgs::default()
    };
    let mut plan = generator::drawn(system, &wishes, Executor::Processes, live.seed)?;
    let has = |node: &str| node == "leader" || plan.nodes.iter().any(|name| name == node);
    let has_roles = system.real().is_some_and(|real| real.description.has_roles());
    faults.retain_mut(|Fault { fault, on, .. }| {
        on.take_if(|aim| !has_roles && fault.victims().is_empty() && fault.ends_lives() && aim.file.is_none());
        let had_links = !fault.links().is_empty();
        fault.links_mut().into_iter().for_each(|links| links.retain(|(from, to)| has(from) && has(to)));
        had_links != fault.links().is_empty() && fault.victims().into_iter().chain(fault.target()).all(has)
    });
    (plan.faults, plan.beyond_model) = (faults, live.beyond_model);
    // Without its profile, the plan would replay with the older rule of ext4.
    if system.disk(&plan, Executor::Processes).is_some() {
        plan.surroundings.disk = live.surroundings.disk;
    }
    Ok(plan)
}
