//! The help of `run`, `test` and `plan`: their flags under headings, the usual ones first.

/// Each heading with the names of its flags. One that is not here stays under "Options".
const HEADINGS: [(&str, &[&str]); 8] = [
    ("The system", &["over", "nodes", "node_count", "node", "nodes_file", "bin", "upgrade_to", "env", "init_timeout"]),
    (
        "Faults",
        &["nemesis", "nemesis_interval", "beyond_model", "latency", "latency_dist", "disk", "settle", "plan", "seed"],
    ),
    ("Load", &["workload", "time_limit", "rate", "concurrency"]),
    ("Many runs", &["for", "runs", "jobs", "keep_going", "fail_fast", "no_feedback", "shard", "resume", "trust"]),
    (
        "Verdict and output",
        &["require", "availability", "fail_untested", "fail_unexercised", "json", "verbose", "out", "log_stderr"],
    ),
    ("Transactions", &["consistency_models", "key_count", "min_txn_length", "max_txn_length", "max_writes_per_key"]),
    ("Algorithms and your own nodes", &["executor", "verify", "machines", "bug", "http"]),
    ("Broadcasts", &["fanout", "topology", "chain_depth", "burst_size", "fifo_gaps"]),
];

/// A verb with its flags in this order. clap lists headings as it meets them.
pub(in crate::cli) fn grouped(verb: clap::Command) -> clap::Command {
    let flags = HEADINGS.iter().flat_map(|(heading, names)| names.iter().map(move |name| (*heading, *name)));
    flags.enumerate().fold(verb, |verb, (place, (heading, name))| {
        let is_there = verb.get_arguments().any(|flag| flag.get_id() == name);
        // That moves it to the end.
        if is_there { verb.mut_arg(name, |flag| flag.help_heading(heading).display_order(place)) } else { verb }
    })
}

#[cfg(test)]
mod tests {
    #[test]
    fn every_flag_of_run_and_test_has_a_heading() {
        let command = crate::cli::command();
        let flags = ["run", "test"].into_iter().flat_map(|verb| command.find_subcommand(verb).unwrap().get_arguments());
        let shown = flags.filter(|flag| !flag.is_positional() && !flag.is_hide_set());
        let without = shown.filter(|flag| flag.get_help_heading().is_none()).map(|flag| flag.get_id().as_str());
        assert_eq!(Vec::from_iter(without), [""; 0]);
    }
}
