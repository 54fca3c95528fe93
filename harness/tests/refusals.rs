//! What is refused before anything runs: exit code 2, with what is wrong and what there is instead.
#![allow(clippy::too_many_lines, reason = "a test here is a list of commands and what each prints")]

use std::path::Path;

use expect_test::expect;

use crate::command::{Temblor, link};
use crate::exit_codes::{PLAN, check, check_all, histories};

#[apply(trial!)]
fn an_absent_path_is_2_before_anything_is_judged() {
    let temblor = histories();
    std::fs::create_dir(temblor.file("hollow")).expect("the folder can be made");
    // Nobody can open it, not even root.
    link(Path::new("loop"), &temblor.file("loop"));
    check_all(
        &temblor,
        2,
        &["check nowhere.jsonl", "check hollow", "explain nowhere.jsonl", "explain", "explain loop", "replay loop"],
        expect![[r#"
            $ temblor check nowhere.jsonl
            error: nowhere.jsonl does not exist; `temblor run` writes its history to
            results/latest
            $ temblor check hollow
            error: hollow has no history.jsonl; pass a run directory, such as
            results/latest, or use `temblor check --text` for log files
            $ temblor explain nowhere.jsonl
            error: nowhere.jsonl does not exist; `temblor run` writes its history to
            results/latest
            $ temblor explain
            error: results/latest does not exist; `temblor run` writes its history to
            results/latest
            $ temblor explain loop
            error: failed to open loop: Too many levels of symbolic links (os error 40)
            $ temblor replay loop
            error: failed to open loop/plan.json: Too many levels of symbolic links (os
            error 40)
        "#]],
    );
    let ended = check(
        &temblor,
        "check violation.jsonl nowhere.jsonl",
        2,
        expect![[r#"
        error: nowhere.jsonl does not exist; `temblor run` writes its history to
        results/latest
    "#]],
    );
    assert_eq!(ended.out, "", "a violation that is not shown is not masked");
}

#[apply(trial!)]
fn a_demo_of_what_does_not_exist_is_2() {
    let temblor = Temblor::new();
    check_all(
        &temblor,
        2,
        &["demo --algorithms fifo,fofo"],
        expect![[r#"
            $ temblor demo --algorithms fifo,fofo
            error: unknown system fofo; did you mean fifo?
        "#]],
    );
    assert!(!temblor.file("results").exists(), "nothing was begun");
}

#[apply(trial!)]
fn a_wrong_command_line_is_2() {
    let temblor = Temblor::new();
    check_all(
        &temblor,
        2,
        &[
            "run fifo --nope",
            "run",
            "rum fifo",
            "run fifo --nodes 0",
            "run fifo --runs 0",
            "run fifo --time-limit 5x",
            "run fifo --time-limit 0",
            "run fifo --time-limit -5s",
            "run fifo --init-timeout 0",
            "campaign smoke --for 0",
            "run fifo --seed -1",
            "run fifo --seed 1.5",
            "run fifo --plan a.json --seed 7",
            "run fifo --seed 18446744073709551615 --runs 2",
            "list nonsense",
        ],
        expect![[r#"
            $ temblor run fifo --nope
            error: unexpected argument '--nope' found

              tip: a similar argument exists: '--nodes'
              tip: to pass '--nope' as a value, use '-- --nope'

            Usage: temblor run --nodes <N> <SYSTEM> [-- <ARGS>...]

            For more information, try '--help'.
            $ temblor run
            error: specify a system: `temblor run etcd`, another from `temblor list`, or
            your NAME.toml
            $ temblor rum fifo
            error: unrecognized subcommand 'rum'

              tip: a similar subcommand exists: 'run'

            Usage: temblor <COMMAND>

            For more information, try '--help'.
            $ temblor run fifo --nodes 0
            error: invalid value '0' for '--nodes <N>': 0 is not in 1..=128

            For more information, try '--help'.
            $ temblor run fifo --runs 0
            error: invalid value '0' for '--runs <N>': 0 is too small

            For more information, try '--help'.
            $ temblor run fifo --time-limit 5x
            error: invalid value '5x' for '--time-limit <TIME>': unknown unit of time: "x"

              tip: use us, ms, s, m, h or d; plain numbers are seconds

            For more information, try '--help'.
            $ temblor run fifo --time-limit 0
            error: invalid value '0' for '--time-limit <TIME>': it must be longer than 0

            For more information, try '--help'.
            $ temblor run fifo --time-limit -5s
            error: --time-limit -5s: no option takes a negative number
            $ temblor run fifo --init-timeout 0
            error: invalid value '0' for '--init-timeout <TIME>': it must be longer than 0

            For more information, try '--help'.
            $ temblor campaign smoke --for 0
            error: invalid value '0' for '--for <TIME>': it must be longer than 0

            For more information, try '--help'.
            $ temblor run fifo --seed -1
            error: --seed -1: no option takes a negative number
            $ temblor run fifo --seed 1.5
            error: invalid value '1.5' for '--seed <N>': not a whole number

            For more information, try '--help'.
            $ temblor run fifo --plan a.json --seed 7
            error: the argument '--plan <FILE>' cannot be used with '--seed <N>'

            Usage: temblor run --plan <FILE> <SYSTEM> [-- <ARGS>...]

            For more information, try '--help'.
            $ temblor run fifo --seed 18446744073709551615 --runs 2
            error: seed 18446744073709551615 is too large for 2 runs
            $ temblor list nonsense
            error: invalid value 'nonsense' for '[TABLE]'
              [possible values: systems, workloads, faults, checkers, algorithms, bugs,
              plans]

            For more information, try '--help'.
        "#]],
    );
    assert!(!temblor.file("results").exists(), "decided before anything runs");
}

#[apply(trial!)]
fn an_unknown_name_is_2_and_the_known_ones_are_said() {
    let temblor = histories();
    check_all(
        &temblor,
        2,
        &[
            "run fiffo",
            "plan fiffo",
            "run fifo --over fiffo",
            "run eager --over retransmit",
            "run fifo --bug skips-gaps",
            "run fifo --bug no-deduplication",
            "run fifo --nemesis partitions",
            "run fifo --nemesis none,kill",
            "run fifo --workload broadcasts",
            "run fifo --require fifo",
            "check clean.jsonl --require fifo",
            "run fifo --bin nowhere",
            "test --bin nowhere --consistency-models linear",
            "test --bin nowhere --consistency-models read-committed",
            "test --bin nowhere -w broadcast --consistency-models linearizable",
            "test --bin nowhere --latency 5x",
        ],
        expect![[r#"
            $ temblor run fiffo
            error: unknown system fiffo; did you mean fifo?
            $ temblor plan fiffo
            error: unknown system fiffo; did you mean fifo?
            $ temblor run fifo --over fiffo
            error: fifo does not run over fiffo; it has: eager, retransmit, best-effort,
            durable-eager
            $ temblor run eager --over retransmit
            error: eager does not run over retransmit; it has: durable-links
            $ temblor run fifo --bug skips-gaps
            error: unknown bug skips-gaps; did you mean skips-gap? (fifo has
            ignores-numbers, skips-gap, releases-newest-first)
            $ temblor run fifo --bug no-deduplication
            error: no-deduplication is a bug in retransmit, not in fifo; fifo has
            ignores-numbers, skips-gap, releases-newest-first
            $ temblor run fifo --nemesis partitions
            error: unknown fault partitions; did you mean partition? (known: all, bitflip,
            call, clock, clock-drift, clock-jump, clock-strobe, connection, crash-at-io,
            crash-during-recovery, crash-loop, delay, disk, disk-full, disk-slow, downgrade,
            duplicate, flap, fsync-error, half-open, io, jitter, kill, kill-all, link,
            lose-unsynced, loss, none, partition, pause, power-failure, rate, read-error,
            reorder, reset-connections, restart, rolling-restart, silent-drop, stall-at-io,
            stutter, torn-write, truncate-tail, upgrade, version, wipe)
            $ temblor run fifo --nemesis none,kill
            error: --nemesis none can't be combined with faults
            $ temblor run fifo --workload broadcasts
            error: unknown workload broadcasts; did you mean broadcast? (known: broadcast,
            burst, chat, payments, echo, unique-ids, lin-kv, g-set, g-counter, pn-counter,
            kafka, lock, watch, txn-list-append, txn-rw-register, bank, queue, batches,
            appends)
            $ temblor run fifo --require fifo
            error: unknown property `fifo`; did you mean fifo-order? (see `temblor list
            properties`)
            $ temblor check clean.jsonl --require fifo
            error: unknown property `fifo`; did you mean fifo-order? (see `temblor list
            properties`)
            $ temblor run fifo --bin nowhere
            error: the program nowhere does not exist: No such file or directory (os error
            2)
            $ temblor test --bin nowhere --consistency-models linear
            error: unknown consistency model linear; did you mean linearizable?
            $ temblor test --bin nowhere --consistency-models read-committed
            error: temblor can't check whether lin-kv is read-committed: it checks lin-kv
            for linearizable, and other models only for txn-list-append and txn-rw-register
            $ temblor test --bin nowhere -w broadcast --consistency-models linearizable
            error: temblor can't check whether broadcast is linearizable: it checks lin-kv
            for linearizable, and other models only for txn-list-append and txn-rw-register
            $ temblor test --bin nowhere --latency 5x
            error: invalid value '5x' for '--latency <TIME>': not a latency

              tip: write 100ms, 2s or plain milliseconds

            For more information, try '--help'.
        "#]],
    );
    assert!(!temblor.file("results").exists(), "decided before anything runs");
}

#[apply(trial!)]
fn a_fault_outside_the_model_is_2_with_a_hint() {
    let temblor = Temblor::new();
    check_all(
        &temblor,
        2,
        &["run fifo --over best-effort --nemesis loss", "plan fifo --over best-effort --nemesis half-open --seed 1"],
        expect![[r#"
        $ temblor run fifo --over best-effort --nemesis loss
        error: loss is outside the system model of fifo over best-effort, which does not
        claim to tolerate it; add --beyond-model to inject it anyway
        $ temblor plan fifo --over best-effort --nemesis half-open --seed 1
        error: half-open is outside the system model of fifo over best-effort, which
        does not claim to tolerate it; add --beyond-model to inject it anyway
    "#]],
    );
    let plan = PLAN.replace("best-effort", "fifo\", \"over\": \"best-effort");
    temblor.write("lossy.json", plan);
    check_all(
        &temblor,
        2,
        &["run fifo --over best-effort --plan lossy.json"],
        expect![[r#"
        $ temblor run fifo --over best-effort --plan lossy.json
        error: lossy.json, line 12, column 5: partition is outside the model of fifo
        (set "beyond_model": true or use --beyond-model)
    "#]],
    );
    let kill = r#"{"id": 1, "when": {"at_us": 0}, "fault": {"kill": {"node": "n1"}}}"#;
    let kills: Vec<String> =
        (1..=3).map(|n| kill.replace("\"id\": 1", &format!("\"id\": {n}")).replace("n1", &format!("n{n}"))).collect();
    let begin = PLAN.find("    {\"id\": 1").expect("the plan has a fault");
    temblor.write("deadly.json", format!("{}    {}\n  ]\n}}\n", &PLAN[..begin], kills.join(",\n    ")));
    check_all(
        &temblor,
        2,
        &["run best-effort --plan deadly.json"],
        expect![[r#"
        $ temblor run best-effort --plan deadly.json
        error: deadly.json, line 14, column 5: the plan kills 3 nodes, but the model
        allows 2
    "#]],
    );
    assert!(!temblor.file("results").exists(), "decided before anything runs");
}

#[apply(trial!)]
fn a_bad_plan_is_2_with_file_and_line() {
    let temblor = Temblor::new();
    for (name, from, to) in [
        ("comma.json", "\"seed\": 7,", "\"seed\": 7"),
        ("key.json", "\"seed\"", "\"seeed\""),
        ("node.json", "\"node\": \"n1\"", "\"node\": \"n9\""),
        ("link.json", "\"n3\", \"n2\"]]", "\"n3\", \"n9\"]]"),
        ("newer.json", "\"format\": 1", "\"format\": 2"),
    ] {
        temblor.write(name, PLAN.replace(from, to));
    }
    temblor.write("plan.json", PLAN);
    check_all(
        &temblor,
        2,
        &[
            "run best-effort --plan nowhere.json",
            "run best-effort --plan comma.json",
            "run best-effort --plan key.json",
            "run best-effort --plan node.json",
            "run best-effort --plan link.json",
            "run best-effort --plan newer.json",
            "run fifo --plan plan.json",
        ],
        expect![[r#"
            $ temblor run best-effort --plan nowhere.json
            error: failed to read the plan nowhere.json: No such file or directory (os error
            2), and no plan has this name (see `temblor list plans`)
            $ temblor run best-effort --plan comma.json
            error: comma.json, line 5, column 3: expected `,` or `}`
            $ temblor run best-effort --plan key.json
            error: key.json, line 4, column 9: unknown field `seeed`, expected one of
            `format`, `algorithm`, `over`, `fanout`, `http`, `topology`, `clients_max`,
            `overdue_us`, `workload`, `seed`, `nodes`, `length_us`, `settle_us`,
            `maelstrom`, `surroundings`, `beyond_model`, `requested`, `faulty`, `unprobed`,
            `scenes`, `sizes`, `requests`, `bodies`, `operations`, `faults`, `rules`
            $ temblor run best-effort --plan node.json
            error: node.json, line 9, column 5: unknown node n9; the plan's nodes are n1,
            n2, n3
            $ temblor run best-effort --plan link.json
            error: link.json, line 12, column 5: unknown node n9; the plan's nodes are n1,
            n2, n3
            $ temblor run best-effort --plan newer.json
            error: newer.json, line 2, column 13: format 2 is too new; this temblor reads up
            to format 1
            $ temblor run fifo --plan plan.json
            error: plan.json, line 3, column 16: the plan is for best-effort, not for fifo
        "#]],
    );
    assert!(!temblor.file("results").exists(), "decided before anything runs");
}
