//! Translates the flags of a search to the tables of its campaign file.
//!
//! Every struct is taken apart without `..`, and an unused field is an error, so a forgotten flag does not compile.

#![deny(unused_variables)]

use anyhow::Result;
use clap::ValueEnum as _;
use temblor_workloads::draw::Latency;
use toml::{Table, Value};

use super::{scenario_of, set, time};
use crate::cli::args::{RunArgs, SearchArgs};
use crate::config::options::{JudgeArgs, SystemArgs, WishArgs};
use crate::config::transactions::TransactionArgs;
use crate::host::exit::usage;
use crate::systems::System;

/// The top level, `[search]`, and the only `[[scenario]]`.
pub(super) struct Tables {
    file: Table,
    search: Table,
    scenario: Table,
}

impl Tables {
    pub(super) fn of(args: &RunArgs, search: &SearchArgs, system: &System) -> Result<Self> {
        let RunArgs {
            system: SystemArgs { algorithm: _, over, fanout, http },
            bug,
            wishes,
            judge,
            executor,
            machines,
            init_timeout,
            // These four are `args.foreign()`.
            bin: _,
            upgrade_to: _,
            bin_args: _,
            env: _,
            // A search keeps going anyway.
            keep_going: _,
            // An argument of the campaign, like `json`, `jobs` and `seed` below.
            out: _,
            plan,
            verify,
            log_stderr,
            runs,
        } = args;
        let JudgeArgs { require, fifo_gaps, availability_ppm, json: _, implied: _ } = judge;
        let SearchArgs {
            time: budget,
            fail_fast,
            no_feedback,
            resume,
            trust: _,
            jobs: _,
            shard: _,
            verbose: _,
            // A search never passes on untested runs.
            fail_untested: _,
            fail_unexercised,
            typed: _,
        } = search;

        let conflicts = [plan.is_some(), *verify, *log_stderr, *runs > 1, resume.is_some()];
        assert!(!conflicts.contains(&true), "the command line refuses these beside --for");
        if availability_ppm.is_some() {
            return Err(usage("a search can't check --availability; use --runs instead of --for".to_owned()));
        }

        let mut tables =
            Self { file: Table::new(), search: Table::new(), scenario: scenario_of(system, over.as_deref()) };
        set(&mut tables.file, "time", budget.map(time));
        set(&mut tables.file, "fail-unexercised", fail_unexercised.then_some(true));
        set(&mut tables.search, "feedback", no_feedback.then_some(false));
        set(&mut tables.search, "fail-fast", fail_fast.then_some(true));
        set(&mut tables.search, "machines", machines.then_some(true));
        set(&mut tables.search, "require", require.clone());
        set(
            &mut tables.search,
            "fifo-gaps",
            fifo_gaps.and_then(|gaps| Some(gaps.to_possible_value()?.get_name().to_owned())),
        );

        set(&mut tables.scenario, "bug", bug.as_deref());
        set(&mut tables.scenario, "node", args.foreign().map(Value::try_from).transpose()?);
        set(&mut tables.scenario, "executors", Some(vec![executor.name()]));
        set(&mut tables.scenario, "fanout", *fanout);
        set(&mut tables.scenario, "http", http.then_some(true));
        set(&mut tables.scenario, "init-timeout", Some(time(*init_timeout)));
        tables.add_plan_options(wishes, search, system)?;
        if system.real().is_some() && wishes.workload.is_none() {
            set(&mut tables.scenario, "workloads", Some(system.workloads_for(require.as_deref().unwrap_or_default())));
        }
        Ok(tables)
    }

    pub(crate) fn into_file(self) -> Table {
        let Self { mut file, search, scenario } = self;
        set(&mut file, "canary", Some(false));
        set(&mut file, "search", Some(search));
        set(&mut file, "scenario", Some(vec![scenario]));
        file
    }

    fn add_plan_options(&mut self, wishes: &WishArgs, flags: &SearchArgs, system: &System) -> Result<()> {
        let WishArgs {
            nemesis,
            beyond_model,
            nodes,
            time_limit,
            rate,
            workload,
            chain_depth,
            burst_size,
            topology,
            nemesis_interval,
            latency,
            concurrency,
            settle,
            disk,
            transactions,
            names,
            latency_dist,
            requests,
            // Set by `temblor test`, which takes the flags and the defaults of Maelstrom.
            may_miss: is_maelstrom,
            seed: _,
        } = wishes;
        let Self { search, scenario, file: _ } = self;
        let faults = if nemesis.is_empty() { system.nemesis() } else { nemesis.clone() };
        let workload = system.real().map(|_| system.workloads()[0]).or(workload.as_deref());

        // A search varies the settings that the user has not typed. Under `temblor test`, the defaults count as typed,
        // except for the number of nodes.
        let is_fixed = |flag| flags.typed.contains(flag) || *is_maelstrom;
        let has_fixed_size = !is_maelstrom
            || ["nodes", "node", "node-count", "nodes-file"].iter().any(|flag| flags.typed.contains(*flag));

        set(scenario, "faults", Some(vec![faults.join(",")]));
        set(scenario, "nodes", nodes.filter(|_| has_fixed_size).map(|nodes| vec![i64::from(nodes)]));
        set(scenario, "workloads", workload.map(|name| vec![name]));
        set(scenario, "time-limit", time_limit.map(time));
        set(scenario, "rate", is_fixed("rate").then_some(*rate));
        set(scenario, "latency", is_fixed("latency").then(|| time(*latency)));
        set(scenario, "chain-depth", Some(*chain_depth));
        set(scenario, "burst-size", Some(*burst_size));
        set(scenario, "topology", Some(topology.name()));
        set(scenario, "nemesis-interval", nemesis_interval.map(time));
        set(scenario, "concurrency", concurrency.map(|clients| clients.text()));
        set(scenario, "beyond-model", beyond_model.then_some(true));

        set(search, "settle", settle.map(time));
        set(search, "disk", disk.map(|profile| profile.option_name()));
        set(search, "node-names", (has_fixed_size && !names.is_empty()).then(|| names.clone()));
        set(search, "latency-dist", (*latency_dist != Latency::Constant).then_some(Value::try_from(latency_dist)?));
        set(search, "requests", requests.filter(|_| is_fixed("rate")).map(Value::try_from).transpose()?);
        // `test` has an interval even if the user has not asked for one.
        set(search, "storms", (*is_maelstrom && !flags.typed.contains("nemesis-interval")).then_some(true));
        // The default time limit of `test` is not the user's choice.
        set(search, "short-first", (time_limit.is_some() && !flags.typed.contains("time-limit")).then_some(true));
        set(search, "maelstrom", is_maelstrom.then_some(true));
        self.add_transactions(transactions);
        Ok(())
    }

    fn add_transactions(&mut self, shape: &TransactionArgs) {
        // The models are among the required properties by now.
        let TransactionArgs {
            consistency_models: _,
            key_count,
            min_txn_length,
            max_txn_length,
            max_writes_per_key,
            blind_writes,
        } = shape;
        set(&mut self.search, "key-count", *key_count);
        set(&mut self.search, "min-txn-length", *min_txn_length);
        set(&mut self.search, "max-txn-length", *max_txn_length);
        set(&mut self.search, "max-writes-per-key", *max_writes_per_key);
        set(&mut self.search, "blind-writes", blind_writes.then_some(true));
    }
}
