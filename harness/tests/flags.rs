//! `run`, `test`, `--runs`, `--for` and `replay` honour each flag, or name it in a refusal or a note. A new flag needs a row here.

use std::collections::BTreeSet;

use serde_json::Value;

use crate::command::Temblor;
use crate::described::assert_says;
use crate::runner::{Need, Trial};

/// A system with flags that go together. Each has a text that it leaves in the files or the output of a run.
struct Group {
    name: &'static str,
    base: &'static str,
    needs: &'static [Need],
    flags: &'static [(&'static str, &'static str)],
}

/// In place of such a text: the plan is a different one without the flag.
const SHAPES: &str = "";
const MODES: [&str; 5] = ["run", "run --runs 2", "run --for 1us", "test", "test --for 1us"];

const GROUPS: &[Group] = &[
    Group {
        name: "plans",
        base: "fifo",
        needs: &[],
        flags: &[
            ("--executor sim", r#""executor":"sim""#),
            ("--variant retransmit", r#""over":"retransmit""#),
            ("--nemesis partition", r#""class":"partition""#),
            ("--nodes 2", r#""nodes":["n1","n2"]"#),
            ("--time-limit 400ms", r#""length_us":400000"#),
            ("--workload burst", r#""workload":"burst""#),
            ("--topology line", r#""topology":"line""#),
            ("--concurrency 3n", r#""clients_max":6"#),
            ("--settle 4s", r#""settle_us":4000000"#),
            ("--init-timeout 17s", r#""init_timeout_us":17000000"#),
            ("--fifo-gaps allowed", r#""fifo_gaps":"allowed""#),
            ("--require no-creation", r#""require":["no-creation"]"#),
            ("--beyond-model", r#""beyond_model":true"#),
            ("--json", "stdout: {"),
            ("--rate 90", SHAPES),
            ("--latency 3", SHAPES),
            ("--burst-size 3", SHAPES),
            ("--nemesis-interval 50ms", SHAPES),
        ],
    },
    Group {
        name: "gossip",
        base: "gossip -x sim -w chat --nodes 3 --nemesis none --time-limit 300ms --rate 60",
        needs: &[],
        flags: &[("--fanout 2", r#""fanout":2"#), ("--chain-depth 2", SHAPES)],
    },
    Group {
        name: "transactions",
        base: "txn-store -x sim --nodes 1 --nemesis none --time-limit 300ms --rate 60",
        needs: &[],
        flags: &[
            ("--bug reads-locally", r#""bug":"reads-locally""#),
            ("--consistency-models read-committed", r#""read-committed""#),
            ("--key-count 1", SHAPES),
            ("--min-txn-length 3", SHAPES),
            ("--max-txn-length 9", SHAPES),
            ("--max-writes-per-key 2", SHAPES),
        ],
    },
    Group {
        name: "HTTP",
        base: "rpc --nodes 2 --nemesis none --time-limit 100ms",
        needs: &[],
        flags: &[("--http", r#""http":true"#)],
    },
    Group {
        name: "machines",
        base: "eager --nodes 1 --nemesis none --time-limit 100ms",
        needs: &[Need::Machines],
        flags: &[("--machines", r#""in_machines":true"#)],
    },
    Group {
        name: "disks",
        base: "fifo --over durable-eager --nodes 1 --nemesis none --time-limit 100ms",
        needs: &[Need::Machines, Need::Fuse],
        flags: &[("--disk posix", r#""profile":"posix""#)],
    },
    Group {
        name: "programs",
        base: "fifo --over durable-eager --nodes 2 --nemesis upgrade --time-limit 1s --rate 10",
        needs: &[],
        flags: &[
            ("--bin ./old", r#"/old""#),
            ("--upgrade-to ./new", r#""version":"new""#),
            ("--env COLOUR=red", r#""COLOUR":"red""#),
            ("-- fifo --over durable-eager", r#""bin_args":["fifo","#),
        ],
    },
];

/// Those that only `test` has, or that mean something else there.
const OF_TEST: &[Group] = &[
    Group {
        name: "Maelstrom",
        base: "-w echo --time-limit 0.2 --settle 1s --latency 3",
        needs: &[],
        flags: &[
            ("--node-count 2", r#""nodes":["n0","n1"]"#),
            ("--latency-dist uniform", r#""uniform""#),
            ("--rate 20", r#""type":"ok","f":"echo""#),
            ("--bin ./old -- echo", r#""maelstrom":true"#),
        ],
    },
    Group {
        name: "names",
        base: "fifo -x sim --time-limit 0.2",
        needs: &[],
        flags: &[
            ("--node n7", r#""nodes":["n7","#),
            ("--nodes-file names", r#","n9"]"#),
            ("--log-net-send", "--log-net-send has no effect"),
            ("--log-net-recv", "--log-net-recv has no effect"),
            ("--logging-json", "--logging-json has no effect"),
            ("--leave-db-running", "--leave-db-running has no effect"),
            ("--no-ssh", "--no-ssh has no effect"),
            ("--username u", "--username has no effect"),
            ("--password p", "--password has no effect"),
            ("--ssh-private-key k", "--ssh-private-key has no effect"),
            ("--strict-host-key-checking", "--strict-host-key-checking has no effect"),
        ],
    },
];

/// Those that a search refuses, with the words that they need, and what they leave elsewhere.
const NOT_FOR_SEARCHES: &[(&str, &str)] = &[
    ("--plan skips-gap -x sim", r#""f":"deliver""#),
    ("--log-stderr --nodes 1 --nemesis none --time-limit 0.1 --bin ./old -- fifo", "old version"),
    ("--availability 0.5 --require survives -x sim --time-limit 0.1", r#""availability_ppm":500000"#),
];

/// Those about the series of runs, which the functions at the end of this file test. Every run here has `--seed` and `--out`.
const OF_SERIES: &str = "--runs --for --jobs --keep-going --fail-fast --fail-untested --fail-unexercised --no-feedback --shard --verbose --resume --trust --verify --seed --out --times --variant";

pub(crate) fn trials() -> Vec<Trial> {
    let all = GROUPS.iter().flat_map(|group| MODES.map(|mode| (group, mode)));
    let of_test =
        OF_TEST.iter().flat_map(|group| ["test", "test --runs 2", "test --for 1us"].map(|mode| (group, mode)));
    let trial = |(group, mode): (&'static Group, &'static str)| {
        Trial::needing(group.needs, format!("{mode} honours the flags of {}", group.name), move || honours(group, mode))
    };
    all.chain(of_test).map(trial).collect()
}

fn folder() -> Temblor {
    let temblor = Temblor::new();
    for name in ["old", "new"] {
        temblor.write(name, format!("#!/bin/sh\necho {name} version >&2\nexec {:?} node \"$@\"", temblor.program()));
    }
    temblor.shell("chmod +x old new; echo n9 >names").expect(0);
    temblor
}

/// The plan of the run in a folder, and all that the run has recorded.
fn files(temblor: &Temblor, run: &str) -> (String, String) {
    let compact = |name| serde_json::from_str::<Value>(&temblor.read(&format!("{run}/{name}"))).unwrap().to_string();
    (
        compact("plan.json"),
        [compact("plan.json"), compact("run.json"), temblor.read(&format!("{run}/history.jsonl"))].join("\n"),
    )
}

/// The same for a new run, with its output.
fn evidence(temblor: &Temblor, mode: &str, words: &str) -> (String, String) {
    let seed = if words.contains("--plan") { "" } else { "--seed 77" };
    let ended = temblor.shell(&format!("rm -rf out kept; temblor {mode} {seed} --out out {words}"));
    assert!(temblor.file("out/latest").exists(), "{mode} {words}: {}", ended.err);
    assert_says(&ended, seed.trim_start_matches('-'));
    let (plan, all) = if mode.contains("--for") {
        // A search keeps no clean run, so its campaign makes the first one again.
        temblor.shell(
            "cp out/latest/campaign.toml . && temblor campaign campaign.toml --runs 1 --keep all --seed 77 --out kept",
        );
        files(temblor, "kept/latest/runs/000000")
    } else {
        files(temblor, "out/latest")
    };
    (plan, format!("stdout: {}\n{}\n{all}", ended.out, ended.said()))
}

fn honours(Group { base, flags, .. }: &Group, mode: &str) {
    let temblor = folder();
    let without = |left_out: &str| {
        let others = Vec::from_iter(flags.iter().map(|(flag, _)| *flag).filter(|flag| *flag != left_out));
        evidence(&temblor, mode, &format!("{base} {}", others.join(" ")))
    };
    let (plan, all) = without("");
    let replayed = (mode == "run").then(|| {
        let out = temblor.run("replay out/latest --times 1 --executor processes --out again --json").out;
        let (again, all) = files(&temblor, temblor.run_folders("again")[0].to_str().unwrap());
        assert_eq!(again, plan);
        format!("stdout: {out}{}", all.replace(r#""executor":"processes""#, r#""executor":"sim""#))
    });
    for (flag, text) in *flags {
        assert!(*text != SHAPES || without(flag).0 != plan, "{flag} changes nothing");
        assert!(all.contains(text), "{flag} left no {text} in {all:.3000}");
        assert!(replayed.as_ref().is_none_or(|all| all.contains(text)), "the replay lost {flag}");
    }
}

fn flags_of(verb: &str) -> BTreeSet<String> {
    let command = temblor::internal::command();
    command
        .find_subcommand(verb)
        .unwrap()
        .get_arguments()
        .filter_map(|flag| Some(format!("--{}", flag.get_long()?)))
        .collect()
}

#[apply(trial!)]
fn every_flag_has_a_row_and_a_verb_without_it_refuses_it_by_name() {
    let rows = GROUPS.iter().chain(OF_TEST).flat_map(|group| group.flags).chain(NOT_FOR_SEARCHES);
    let tested = BTreeSet::from_iter(
        rows.filter_map(|(words, _)| words.split(' ').next()).chain(OF_SERIES.split(' ')).map(str::to_owned),
    );
    for verb in ["run", "test", "replay"] {
        let own = flags_of(verb);
        assert_eq!(Vec::from_iter(own.difference(&tested)), [""; 0], "{verb}");
        for flag in tested.difference(&own).filter(|flag| *flag != "--") {
            let refusal = temblor::internal::command().try_get_matches_from(["temblor", verb, flag]).unwrap_err();
            let is_alias = refusal.kind() == clap::error::ErrorKind::InvalidValue;
            assert!(is_alias || refusal.to_string().contains(flag), "{verb} {flag}: {refusal}");
        }
    }
}

#[apply(trial!)]
fn a_search_refuses_by_name_what_only_other_runs_honour() {
    let temblor = folder();
    for (words, text) in NOT_FOR_SEARCHES {
        let flag = words.split(' ').next().unwrap();
        for mode in MODES {
            if mode.contains("--for") || !flags_of(mode.split(' ').next().unwrap()).contains(flag) {
                assert_says(&temblor.run(&format!("{mode} fifo {words}")).expect(2), flag);
            } else {
                assert!(evidence(&temblor, mode, &format!("fifo {words}")).1.contains(text), "{mode} {flag}");
            }
        }
    }
}

#[apply(trial!)]
fn the_flags_of_a_series_are_honoured_or_refused() {
    for verb in ["run", "test"] {
        let temblor = Temblor::new();
        let failing = format!(
            "{verb} best-effort --bug wrong-number -x sim --nodes 2 --nemesis none --time-limit 0.3 --rate 20 --seed 1"
        );
        for (flags, code, text) in [
            ("--runs 3 --verify", 1, "1 of 3 runs"),
            ("--runs 3 --jobs 2 --keep-going", 1, "3 of 3 runs"),
            ("--log-stderr", 1, "--log-stderr has no effect"),
            ("--fail-fast", 2, "--fail-fast"),
            ("--runs 2 --no-feedback", 1, "--no-feedback has no effect"),
            ("--verbose", 1, "not promised"),
            ("--trust", 1, "--trust has no effect"),
            ("--for 1h --verify", 2, "--verify"),
            ("--for 1h --runs 2", 2, "--runs"),
            ("--for 1h --fail-fast --no-feedback --jobs 1", 1, "1 new failure"),
        ] {
            assert_says(&temblor.run(&format!("{failing} {flags}")).expect(code), text);
        }
        assert!(temblor.read("results/latest/campaign.toml").contains("feedback = false"));
        assert!(temblor.read("results/latest/invocation.json").contains(r#""jobs": 1"#));
        assert_says(
            &temblor.run(&format!("{verb} --resume results/latest --rate 3")).expect(1),
            "--rate has no effect",
        );
    }
}

#[apply(trial!)]
fn a_failure_of_a_search_keeps_what_was_required_until_replay_overrides_it() {
    let temblor = Temblor::new();
    let search = "run eager -x sim --nodes 2 --nemesis reorder -w burst --time-limit 0.3 --require fifo-order --for 1h --fail-fast --jobs 1 --seed 1";
    temblor.run(search).expect(1);
    temblor.run("regressions verify --regressions results/latest/regressions").expect(1);
    let replay = |flags: &str| {
        temblor.run(&format!("replay {} {flags}", temblor.run_folders("results/latest/runs")[0].display()))
    };
    assert_says(&replay("--times 2").expect(1), "identical 2 times");
    replay("--times 1 --require no-creation").expect(0);
    assert_says(&replay("--variant other").expect(2), "--variant");
}

#[apply(trial!)]
fn a_search_of_an_algorithm_varies_only_what_was_not_typed() {
    let temblor = Temblor::new();
    for (flags, is_fixed) in [("", false), ("--latency 0 --rate 0.5", true)] {
        temblor.run(&format!("test fifo -x sim --for 1us {flags}"));
        let campaign = temblor.read("results/latest/campaign.toml");
        assert_eq!(["latency =", "requests = 5\n"].map(|key| campaign.contains(key)), [is_fixed; 2], "{campaign}");
    }
    assert_says(&temblor.run("test fifo -x sim --for 1h --nodes a,b").expect(2), "is not the name of a node");
}

/// A node that exits at its first echo, until it is fixed. It relies on its name.
const ECHO: &str = r#"import json, os, sys
for request in map(json.loads, sys.stdin):
    assert request["dest"] == "n0"
    body = request["body"]
    assert body["type"] == "init" or os.path.exists("fixed")
    reply = body | {"type": body["type"] + "_ok", "in_reply_to": body["msg_id"]}
    print(json.dumps({"src": "n0", "dest": request["src"], "body": reply}), flush=True)
"#;

#[apply(trial!)]
#[needs(Need::PYTHON)]
fn a_fix_is_verified_with_the_nodes_of_its_search() {
    let temblor = Temblor::new();
    temblor.write("echo.py", ECHO);
    let search =
        "test -w echo --node-count 1 --rate 20 --time-limit 0.3 --settle 0.3 --for 1h --fail-fast --jobs 1 --seed 1";
    temblor.run(&format!("{search} --bin python3 -- {}", temblor.file("echo.py").display())).expect(1);
    temblor.write("fixed", "");
    temblor.run("regressions verify --new-plans 1 --regressions results/latest/regressions").expect(0);
}
