//! `temblor test`: runs a node written for Maelstrom, with Maelstrom's options.
//!
//! If the two programs differ, this command behaves like Maelstrom: the names of nodes, the defaults, neighbours only for the
//! broadcast workload, and ten quiet seconds before the last reads. A fault without an effect does not make a run doubtful.

use anyhow::Result;
use temblor_workloads::draw::Latency;

use super::{note, run};
use crate::cli::{Distribution, JudgeArgs, RunArgs, SystemArgs, TestArgs, WishArgs, transactions};
use crate::exit::{Exit, usage};
use crate::words::suggested;

/// A workload, the bundled system for it, and its properties.
struct Row {
    workload: &'static str,
    algorithm: &'static str,
    promises: &'static [&'static str],
}

/// Maelstrom's workloads, and `lock`.
const TABLE: &[Row] = &[
    Row { workload: "broadcast", algorithm: "broadcast", promises: READS },
    Row { workload: "echo", algorithm: "echo", promises: &["echoes-exact"] },
    Row { workload: "unique-ids", algorithm: "unique-ids", promises: &["ids-unique"] },
    Row { workload: "g-set", algorithm: "g-set", promises: READS },
    Row { workload: "g-counter", algorithm: "g-counter", promises: &["counter-sums"] },
    Row { workload: "pn-counter", algorithm: "pn-counter", promises: &["counter-sums"] },
    Row { workload: "lin-kv", algorithm: "kv", promises: &["linearizable"] },
    Row {
        workload: "kafka",
        algorithm: "kafka",
        promises: &["offsets-unique", "polls-invent-nothing", "polls-in-order", "no-lost-message"],
    },
    Row { workload: "lock", algorithm: "lock", promises: &["mutual-exclusion"] },
];
const READS: &[&str] = &["reads-complete", "reads-invent-nothing", "reads-repeat-nothing"];
/// The consistency models of Elle, which Maelstrom uses, and `linearizable`.
const MODELS: &[&str] = &[
    "linearizable",
    "strict-serializable",
    "serializable",
    "snapshot-isolation",
    "repeatable-read",
    "read-atomic",
    "read-committed",
    "read-uncommitted",
    "causal",
    "sequential",
    "consistent-view",
    "cursor-stability",
    "monotonic-atomic-view",
    "monotonic-snapshot-read",
    "monotonic-view",
    "parallel-snapshot-isolation",
    "strong-serializable",
    "strong-session-serializable",
    "strong-session-snapshot-isolation",
    "strong-snapshot-isolation",
    "update-serializable",
];
/// The longest fault, as a part of the run, so that there is at least one fault and some time after it.
const PART: u64 = 4;

/// Tests a node.
pub fn test(args: &TestArgs) -> Result<Exit> {
    if let Some(why) = transactions(&args.workload) {
        return Err(usage(why));
    }
    let Some(row) = TABLE.iter().find(|row| row.workload == args.workload) else {
        let known: Vec<&str> = TABLE.iter().map(|row| row.workload).collect();
        let (name, meant) = (&args.workload, suggested(&args.workload, known.iter().copied()));
        return Err(usage(format!("unknown workload {name}{meant} (known: {})", known.join(", "))));
    };
    args.consistency_models.iter().try_for_each(|model| judges(model, row))?;
    if args.log_net_send || args.log_net_recv {
        note("every message is in messages.jsonl in the run folder");
    }
    run::run(&as_run(args, row))
}

/// Checks that this workload is judged by this consistency model.
fn judges(model: &str, row: &Row) -> Result<()> {
    let name = row.workload;
    match model {
        "linearizable" if row.promises.contains(&model) => Ok(()),
        _ if MODELS.contains(&model) => {
            Err(usage(format!("temblor can't check whether {name} is {model}, only whether lin-kv is linearizable")))
        }
        _ => {
            let meant = suggested(model, MODELS.iter().copied());
            Err(usage(format!("unknown consistency model {model}{meant} (known: {})", MODELS.join(", "))))
        }
    }
}

/// The same as arguments of `temblor run`.
fn as_run(args: &TestArgs, row: &Row) -> RunArgs {
    let names = if args.nodes.is_empty() {
        (0..args.node_count).map(|number| format!("n{number}")).collect()
    } else {
        args.nodes.clone()
    };
    let (length_us, nodes) = (args.time_limit, u16::try_from(names.len()).unwrap_or(u16::MAX));
    let wishes = WishArgs {
        nemesis: args.nemesis.clone(),
        beyond_model: true,
        nodes: Some(nodes),
        time_limit: Some(length_us),
        workload: Some(row.workload.to_owned()),
        topology: args.topology,
        nemesis_interval: Some(args.nemesis_interval.min(length_us / PART).max(1)),
        latency: args.latency,
        concurrency: Some(args.concurrency),
        seed: args.seed,
        names,
        latency_dist: match args.latency_dist {
            Distribution::Constant => Latency::Constant,
            Distribution::Uniform => Latency::Uniform,
            Distribution::Exponential => Latency::Exponential,
        },
        requests: Some(requests(length_us, args.rate)),
        settle: Some(args.settle),
        may_miss: true,
        ..WishArgs::default()
    };
    let required = args.availability.map(|_| "availability");
    let promises = row.promises.iter().copied().chain(["survives"]).chain(required).map(str::to_owned).collect();
    RunArgs {
        system: SystemArgs { algorithm: row.algorithm.to_owned(), over: None, fanout: None, http: false },
        bug: None,
        bin: Some(args.bin.clone()),
        bin_args: args.bin_args.clone(),
        env: Vec::new(),
        wishes,
        plan: None,
        executor: args.executor,
        verify: false,
        init_timeout: args.init_timeout,
        log_stderr: args.log_stderr,
        machines: false,
        runs: args.test_count,
        keep_going: false,
        out: args.out.clone(),
        judge: JudgeArgs { require: Some(promises), availability_ppm: args.availability, ..JudgeArgs::default() },
    }
}

/// The number of requests in a run of this length: at least one, unless the rate is 0.
fn requests(length_us: u64, rate: f64) -> u64 {
    #[expect(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "it is a small number that is not negative"
    )]
    let count = (length_us as f64 / 1e6 * rate) as u64;
    count.max(u64::from(rate > 0.0))
}
