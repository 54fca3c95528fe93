//! `temblor test`: runs a node written for Maelstrom, by translating Maelstrom's options to those of `temblor run`.
//!
//! Where the two tools differ, this command behaves like Maelstrom: the names of nodes, the defaults, neighbours only
//! for the broadcast workload, and ten quiet seconds before the last reads. A fault without an effect is tolerated.
//!
//! With one of temblor's bundled algorithms, or without a program, it is `temblor run` with Maelstrom's default rate,
//! length and faults.

mod faults;

use anyhow::Result;
use temblor_checkers::isolation::{levels, property_of};
use temblor_node::algorithms;
use temblor_workloads::draw::Latency;
use temblor_workloads::plan::Ask;
use temblor_workloads::workloads::{WORKLOADS, Workload};

use super::{note, run};
use crate::cli::args::{Distribution, RunArgs, SearchArgs, TestArgs};
use crate::config::options::{SystemArgs, WishArgs};
use crate::config::transactions::TransactionArgs;
use crate::host::exit::{Exit, usage};
use crate::host::files::{PLAN_MAX, read_named};
use crate::host::text::{suggested, wrap};
use crate::runner::sources::generator;
use crate::systems::System;

/// Maelstrom's default for transactions.
const MODEL: &str = "strict-serializable";
/// Maelstrom's default workload.
const WORKLOAD: &str = "lin-kv";
/// Maelstrom's default number of nodes.
const NODE_COUNT: u16 = 5;
/// Maelstrom's interval between faults, and its quiet time before the final reads, in us.
const WAIT_US: u64 = 10_000_000;

/// Tests a node. `search_args` has the flags for a series of runs, such as `--for` and `--resume`.
pub(super) fn test(args: &TestArgs, search_args: &SearchArgs) -> Result<Exit> {
    let mut run = as_run(args);
    if search_args.resume.is_some() {
        return run::run(&run, search_args);
    }

    // Decide what runs. If exactly one of the program's arguments came without `--` (a bare word), it may be meant as
    // the algorithm.
    if args.has_bare_word && is_algorithm(&run) {
        run.system.algorithm = run.bin_args.remove(0);
        note_wrapped(&format!(
            "{} is taken as the algorithm; put -- before it if it is for the program",
            run.system.algorithm
        ));
    }
    name_nodes(args, &mut run.wishes)?;
    match (run.system.algorithm.as_str(), &run.bin, &run.wishes.workload) {
        ("", Some(_), _) => as_maelstrom(&mut run)?,
        ("", None, _) if run.upgrade_to.is_some() => {
            return Err(usage("name the old version too: `--bin ./old-node --upgrade-to ./my-node`".to_owned()));
        }
        ("", None, None) => return Err(usage("name a program: `temblor test -w echo --bin ./my-node`".to_owned())),
        _ => {}
    }

    // Decide what is checked: consistency models (`with_levels`) and availability become required properties. Without
    // an algorithm, `or_of` takes that of the workload.
    let system = System::find(&run.system.or_of(run.wishes.workload.as_deref())?, None)?;
    let workload = run.wishes.workload.clone().unwrap_or_else(|| system.workloads()[0].to_owned());
    let system = system.serving(&workload)?;
    fit_transactions(&workload, &system, &mut run.wishes.transactions)?;
    run = run::with_levels(&run, &system)?;
    if args.availability.is_some() {
        // `require` replaces the algorithm's promises, so a list with only availability would check nothing else.
        let Some(required) = &mut run.judge.require else {
            return Err(usage("with an algorithm, --availability needs --require and the other properties".to_owned()));
        };
        required.push("availability".to_owned());
    }

    // Adapt the faults to the system, and print the notes on all options that are not taken literally.
    // With `--for` (`search_args.time`), the faults are fitted to a search rather than a single run.
    for text in args.ignored.notes() {
        note_wrapped(&text);
    }
    for text in faults::fit(args, &system, &mut run.wishes, search_args.time.is_some()) {
        note_wrapped(&text);
    }

    let exit = run::run(&run, search_args)?;
    // Unlike `temblor run`, this command has no faults by default, so it points out when there were none.
    faults::report_none(&run, &system, exit)?;
    Ok(exit)
}

/// Prints a note, wrapped to the terminal's width.
fn note_wrapped(text: &str) {
    note(&wrap(text, 0));
}

/// Whether the program's first argument names an algorithm for the workload. Maelstrom's workloads don't count: a
/// program for several of them often takes the name as its argument.
fn is_algorithm(run: &RunArgs) -> bool {
    let Some(word) = run.bin_args.first().filter(|word| algorithms::system(word, None).is_ok()) else { return false };
    let Some(workload) = run.wishes.workload.as_deref() else { return true };
    let system = System::find(&SystemArgs { algorithm: word.clone(), ..run.system.clone() }, None);
    system.is_ok_and(|system| system.workloads().contains(&workload))
        && !testable().any(|known| known.name == workload && known.algorithm == word)
}

/// Gives transactions Maelstrom's defaults. Maelstrom accepts their options for every workload, so others get a note.
fn fit_transactions(workload: &str, system: &System, wanted: &mut TransactionArgs) -> Result<()> {
    if system.asks() == Ask::Txn {
        wanted.default_to_maelstrom();
        return Ok(());
    }

    for model in &wanted.consistency_models {
        check_model(workload, model)?;
    }
    // `shaping` names the given options that shape transactions, such as `--key-count`.
    for option in wanted.shaping() {
        note_wrapped(&format!("{option} has no effect: {workload} has no transactions"));
    }
    *wanted = TransactionArgs::default();
    Ok(())
}

/// Fails unless temblor checks this consistency model for a workload without transactions.
fn check_model(workload: &str, model: &str) -> Result<()> {
    // For single operations, strict serializability is linearizability. `property_of` maps any name of one of Elle's
    // models to temblor's property.
    let is_linearizable = model.trim() == "linearizable" || property_of(model.trim()) == Some(MODEL);
    if workload == "lin-kv" && is_linearizable {
        return Ok(());
    }

    let is_known = model == "linearizable" || property_of(model).is_some();
    let suggestion = suggested(model, ["linearizable"].into_iter().chain(levels()));
    if !is_known && !suggestion.is_empty() {
        return Err(usage(format!("unknown consistency model {model}{suggestion}")));
    }
    Err(usage(format!(
        "temblor can't check whether {workload} is {model}: it checks lin-kv for linearizable, and other models \
         only for txn-list-append and txn-rw-register"
    )))
}

/// Translates Maelstrom's options to the arguments of `temblor run`.
fn as_run(args: &TestArgs) -> RunArgs {
    let mut run = args.run.clone();
    run.judge.availability_ppm = args.availability;
    run.wishes.latency_dist = match args.latency_dist {
        Distribution::Constant => Latency::Constant,
        Distribution::Uniform => Latency::Uniform,
        Distribution::Exponential => Latency::Exponential,
    };
    run.wishes.requests = Some(requests(args.time_limit_us(), args.exact_rate));
    run
}

/// Treats the program as Maelstrom would, and judges it by the workload's properties.
fn as_maelstrom(run: &mut RunArgs) -> Result<()> {
    // The program takes the place of the workload's bundled algorithm. A given plan determines the workload.
    let planned = run.plan.as_deref().and_then(generator::workload).filter(|name| !name.is_empty());
    let workload = workload(planned.as_deref().or(run.wishes.workload.as_deref()).unwrap_or(WORKLOAD))?;
    workload.algorithm.clone_into(&mut run.system.algorithm);
    if run.upgrade_to.is_some() && run.system.over.is_none() {
        // An upgrade restarts nodes, and Maelstrom has no option to allow that. So stack the algorithm on (`over`) one
        // whose fault model includes restarts.
        run.system.over = System::find(&run.system, None)?.restarting_layer().map(str::to_owned);
        note_wrapped("an upgrade restarts each node; it can keep its state in $TEMBLOR_DATA_DIR or in a service");
    }

    // Require the workload's properties, and that no node crashes (`survives`). The user's consistency models replace
    // the default one.
    let models = &run.wishes.transactions.consistency_models;
    let promises = workload.properties.iter().copied().filter(|name| *name != MODEL || models.is_empty());
    let promises = promises.chain(["survives"]).map(str::to_owned);
    run.judge.require_by_default(promises);

    let wishes = &mut run.wishes;
    if wishes.names.is_empty() {
        let count = *wishes.nodes.get_or_insert(NODE_COUNT);
        wishes.names = (0..count).map(|number| format!("n{number}")).collect();
    }
    if run.plan.is_none() {
        wishes.settle.get_or_insert(WAIT_US);
    }
    wishes.workload = Some(workload.name.to_owned());
    // The number of requests is fixed already. With a rate, the planner would add more for its faults.
    wishes.rate = 0;
    // Maelstrom allows any fault, and does not mind if one has no effect.
    wishes.beyond_model = true;
    wishes.may_miss = true;
    Ok(())
}

/// The workloads that replies alone can judge: Maelstrom's, and some of ours. Only these list `properties`.
fn testable() -> impl Iterator<Item = &'static Workload> {
    WORKLOADS.iter().filter(|workload| !workload.properties.is_empty())
}

/// Looks up a workload that this command can test.
fn workload(name: &str) -> Result<&'static Workload> {
    testable().find(|workload| workload.name == name).ok_or_else(|| {
        let known: Vec<&str> = testable().map(|workload| workload.name).collect();
        let meant = suggested(name, known.iter().copied());
        usage(format!("unknown workload {name}{meant} (known: {})", known.join(", ")))
    })
}

/// Applies the names that the user gave the nodes. A number of nodes overrides them, as in Maelstrom.
fn name_nodes(args: &TestArgs, wishes: &mut WishArgs) -> Result<()> {
    let mut names = args.node.clone();
    if let Some(path) = &args.nodes_file {
        let text =
            read_named(path, PLAN_MAX).map_err(|error| usage(format!("failed to read {}: {error}", path.display())))?;
        names.extend(text.split_whitespace().map(str::to_owned));
        if !(1..=128).contains(&names.len()) {
            return Err(usage(format!("{} must name 1 to 128 nodes", path.display())));
        }
    }
    generator::check_names(&names).map_err(usage)?;
    if names.is_empty() {
        return Ok(());
    }

    if wishes.nodes.is_some() {
        note_wrapped("the names of the nodes have no effect: their number overrides them");
    } else {
        wishes.nodes = u16::try_from(names.len()).ok();
        wishes.names = names;
    }
    Ok(())
}

/// The number of requests in a run of this length: at least one, unless the rate is 0.
fn requests(length_us: u64, rate: f64) -> u64 {
    #[expect(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "it is a small number that is not negative"
    )]
    let count = (length_us as f64 / 1e6 * rate) as u64;
    if rate > 0.0 { count.max(1) } else { count }
}
