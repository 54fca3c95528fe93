//! Upgrades, of a described system and of the user's own node. The store of `upgrades/store.py` is both, in several versions.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;

use serde_json::{Value, json};
use temblor::internal::Definition;
use temblor::testing::Check;

use super::{assert_says, describe, trial};
use crate::command::Temblor;
use crate::runner::Trial;

const SOURCE: &str = include_str!("upgrades/store.py");
const QUICK: &str = "--nodes 2 --time-limit 1s --rate 100 --settle 2s --seed 1";
/// A campaign of one short run of the store as a node; the line with its programs is missing.
pub(crate) const ONE_RUN: &str = "runs = 1\ncanary = false\n[[scenario]]\nalgorithms = ['g-set over durable-eager']\nnodes = [2]\n\
                           faults = ['none']\ntime-limit = '500ms'\n";
/// A script starts the daemon, so it has to find each version by the same name.
const DESCRIPTION: &str = "\
format = 1
about = 'a set'
programs = ['store']
path = ['{here}/old']
version = ['store', '--version']
each.peers = '{address}'
process = [{ name = 'store', command = ['sh', '-c', 'exec store daemon {data} {address} {peers}'] }]
adapter = { command = ['{here}/adapter', 'adapter', '{address}'], asks = ['g-set'] }
model.patience = '100ms'
promises.g-set = ['reads-complete', 'reads-invent-nothing']
";

pub(crate) fn trials() -> Vec<Trial> {
    let cases: [(&str, fn()); 9] = [
        ("a correct upgrade and its downgrade are OK, with mixed versions", correct),
        ("an upgrade to a version that misreads old files is caught, replayed and verified", misread),
        ("an upgrade and a downgrade have commands before and after them", commands),
        ("an upgrade stops when an upgraded node has failed", stops),
        ("an upgrade of a node keeps its arguments and its files", own_node),
        ("an upgrade in a campaign has its own row, and is resumed", campaign),
        ("an upgrade is for the roles that start its program, also in a campaign with aimed faults", roles),
        ("an upgrade in a Check is judged", check),
        ("an upgrade that can't work is refused before anything starts", refusals),
    ];
    cases.map(|(name, case)| trial(name, case)).into()
}

/// Writes the store in one of its versions: `old`, `new`, or `misreads`.
pub(crate) fn write_version(temblor: &Temblor, path: &str, version: &str) {
    let file = temblor.file(path);
    fs::create_dir_all(file.parent().unwrap()).unwrap();
    temblor.write(path, SOURCE.replace("VERSION = \"old\"", &format!("VERSION = {version:?}")));
    fs::set_permissions(file, Permissions::from_mode(0o755)).unwrap();
}

fn project() -> Temblor {
    let temblor = Temblor::new();
    for (path, version) in [("adapter", "old"), ("old/store", "old"), ("store-2", "new"), ("bad/store", "misreads")] {
        write_version(&temblor, path, version);
    }
    temblor.write("store.toml", DESCRIPTION);
    temblor
}

/// The nodes of the latest run in the order of their starts, each with its version.
fn starts(temblor: &Temblor) -> Vec<(String, String)> {
    let ops = temblor.json_lines("results/latest/history.jsonl");
    let starts = ops.iter().filter(|op| op["f"] == "start" && op["value"]["version"].is_string());
    let text = |value: &Value| value.as_str().unwrap().to_owned();
    starts.map(|op| (text(&op["process"]), text(&op["value"]["version"]))).collect()
}

fn versions(temblor: &Temblor) -> Value {
    temblor.json_lines("results/latest/history.jsonl")[0]["value"]["versions"].clone()
}

fn correct() {
    let temblor = project();
    describe(&temblor, "upgrade.downgrade = true");
    temblor.run_in_time(&format!("run store.toml --upgrade-to store=store-2 --nemesis downgrade {QUICK}"), 0);
    assert_eq!(versions(&temblor), json!({ "old": "version old", "new": "version new" }));
    let starts = starts(&temblor);
    let all: Vec<&str> = starts.iter().map(|(_, version)| version.as_str()).collect();
    assert!(all.starts_with(&["old", "old", "new"]) && all.ends_with(&["old"]), "{starts:?}");
    // The history says what really ran.
    for node in ["n1", "n2"] {
        let recorded =
            starts.iter().filter(|(name, _)| name == node).map(|(_, version)| format!("version {version}\n"));
        assert_eq!(temblor.read(&format!("results/latest/nodes/{node}.store.log")), recorded.collect::<String>());
    }
    let record: Value = serde_json::from_str(&temblor.read("results/latest/run.json")).unwrap();
    assert_eq!(record["upgrade"]["system"]["version"], "store; version new");
    assert_ne!(record["node"]["hash"], record["upgrade"]["node"]["hash"]);
    // These versions have no numbers, so they are not known to be patch releases.
    describe(&temblor, "upgrade.downgrade = 'patch'");
    let run = format!("run store.toml --upgrade-to store=store-2 --nemesis downgrade {QUICK}");
    assert_says(&temblor.run(&run).expect(3), "only a patch release can go back");
    // Now the script always starts the old file.
    temblor.write("store.toml", DESCRIPTION.replace("exec store", "PATH={here}/old:$PATH; exec store"));
    let unused = temblor.run_in_time(&format!("run store.toml --upgrade-to bad/store --nemesis none {QUICK}"), 2);
    assert_says(&unused, "no node used bad/store");
    temblor.nothing_is_left();
}

fn commands() {
    let temblor = project();
    let steps = || {
        let ops = temblor.json_lines("results/latest/history.jsonl").into_iter();
        let step = |op: Value| match (op["f"].as_str()?, op["type"].as_str()?) {
            ("upgrade-command", _) => Some(op["value"]["output"].as_str()?.to_owned()),
            (f @ ("upgrade" | "downgrade"), "ok") => Some(f.to_owned()),
            _ => None,
        };
        Vec::from_iter(ops.filter_map(step)).join(" ")
    };
    let keys = ["before", "finish", "before-downgrade", "finish-downgrade"];
    let commands = keys.map(|key| format!("upgrade.{key} = ['echo', '{key}']")).join("\n");
    describe(&temblor, &commands);
    let run = |faults: &str| format!("run store.toml --upgrade-to store=store-2 --nemesis {faults} {QUICK}");
    temblor.run_in_time(&run("none"), 0);
    assert_eq!(steps(), "before upgrade upgrade finish");
    describe(&temblor, "upgrade.downgrade = true");
    temblor.run_in_time(&run("downgrade").replace("--nodes 2", "--nodes 1"), 0);
    assert_eq!(steps(), "before upgrade finish before-downgrade downgrade finish-downgrade");
    describe(
        &temblor,
        "upgrade.downgrade = false\nupgrade.limit = '1s'\nupgrade.finish = ['sh', '-c', 'echo too old; exit 7']",
    );
    assert_says(
        &temblor.run(&run("none")).expect(3),
        "upgrade.finish did not succeed within 1 s; it ended with code 7: too old",
    );
    describe(&temblor, "upgrade.before = ['sleep', '600']");
    assert_says(&temblor.run(&run("none")).expect(3), "no node got the new version; upgrade.before has failed");
    temblor.nothing_is_left();
}

fn stops() {
    let temblor = project();
    temblor.write("store-2", "#!/bin/sh\necho unknown format >&2; exit 1\n");
    let ended = temblor.run(&format!("run store.toml --upgrade-to store=store-2 --nemesis none {QUICK}")).expect(1);
    assert_eq!(starts(&temblor).iter().filter(|(_, version)| version == "new").count(), 1);
    assert_says(&ended, "has failed since its version changed");
}

fn misread() {
    let temblor = project();
    // The time is too short for two restarts. Only the second node has stored enough by then to misread it.
    let run =
        "run store.toml --bin old/store --upgrade-to bad/store --nemesis none --nodes 2 --time-limit 300ms --rate 400";
    let run = format!("{run} --settle 1s --seed 1 --out found");
    assert_says(&temblor.run_in_time(&run, 1), "reads-invent-nothing");
    // The new program of a stranger's run is a command from a file.
    temblor
        .shell("cp -r found/latest/ theirs && sed -i s,bad/store,other/store, theirs/run.json && cp -r bad other")
        .expect(0);
    assert_says(&temblor.run("replay theirs").expect(2), "other/store)");
    temblor.run("export found/latest --format zip --out found.zip").expect(0);
    assert_says(&temblor.run_in_time("replay found.zip --times 1", 1), "returned in 1 of 1 run");
    temblor.run_in_time("replay found.zip --times 1 --upgrade-to store-2", 0);
    // As a campaign would keep it, which takes many more runs.
    let mut plan: Value = serde_json::from_str(&temblor.read("found/latest/plan.json")).unwrap();
    plan["algorithm"] = json!("../store.toml");
    let kept = json!({ "format": 1, "property": "reads-invent-nothing", "violation": "", "shape": "", "sentence": "",
                       "executor": "processes", "node": { "upgrade-to": "./other/store" }, "plan": plan });
    fs::create_dir(temblor.file("regressions")).unwrap();
    temblor.write("regressions/one.json", kept.to_string());
    assert_says(&temblor.run("regressions verify").expect(2), "other/store)");
    assert_says(&temblor.run("regressions verify --trust").expect(1), "1 still");
}

fn own_node() {
    let temblor = project();
    let test = |new: &str| format!("test -w g-set --bin old/store --upgrade-to {new} --env COLOUR=red {QUICK} -- a");
    temblor.run_in_time(&test("store-2"), 0);
    let incarnations = "version old\nwith ['a'] red\nversion new\nwith ['a'] red\n";
    assert_eq!(temblor.read("results/latest/nodes/n0.stderr"), incarnations);
    assert!(versions(&temblor)["new"].as_str().unwrap().starts_with("store-2 ("));
    assert_says(&temblor.run_in_time(&test("bad/store"), 1), "reads-invent-nothing");
    assert_says(&temblor.run("shrink results/latest -x lockstep").expect(2), "--executor processes");
}

fn campaign() {
    let temblor = project();
    temblor.write("c.toml", format!("{ONE_RUN}programs = [{{ bin = 'old/store', upgrade-to = './store-2' }}]"));
    assert_says(&temblor.run_in_time("campaign c.toml", 0), "2 restarts");
    let junit = temblor.read("results/latest/junit.xml");
    assert!(junit.contains("(upgrade from store to store-2)"), "{junit}");
    temblor.run("campaign --resume results/latest").expect(0);
    temblor.shell("sed -i s,store-2,bad/store, results/latest/campaign.toml").expect(0);
    temblor.run("campaign --resume results/latest").expect(2);
}

fn roles() {
    let temblor = project();
    let roles = "role.db = { nodes = 2, process = [{ name = 'store', command = ['store'] }] }\n\
                 role.web = { after = 'db', process = [{ name = 'd', command = ['sleep'] }], adapter = { command = ['true'], asks = ['g-set'] } }";
    let others =
        DESCRIPTION.lines().filter(|line| ["each", "process", "adapter"].iter().all(|key| !line.starts_with(key)));
    temblor.write("store.toml", others.chain([roles]).collect::<Vec<_>>().join("\n"));
    let define = |faults: &str| {
        let text = format!(
            "[[scenario]]\nalgorithms = ['store.toml']\nnodes = [3]\nnode.upgrade-to = 'bad/store'\nfaults = ['{faults}']"
        );
        Definition::new("test", &text, temblor.folder())
    };
    let cell = define("kill:db.store,partition:web/db").unwrap().cells.remove(0);
    let plan = cell.plan(0, 1).unwrap();
    assert_eq!(plan.nodes, ["db1", "db2", "web1", "web2", "web3"]);
    assert_eq!(plan.requested, ["kill:db.store", "partition:web/db", "upgrade:db"]);
    assert_eq!(cell.classes(), ["kill", "partition", "version"]);
    assert!(define("kill:db.stoer").unwrap_err().message.contains("did you mean db.store?"));
    let other = temblor.run("run store.toml --upgrade-to bad/store --nemesis upgrade:web").expect(2);
    assert_says(&other, "the new program is for db");
}

fn check() {
    let temblor = project();
    let check = Check::by("g-set").over("durable-eager").nodes(2).nemesis("none").results(temblor.file("results"));
    let check = check.node(temblor.file("old/store")).upgrade_to(temblor.file("bad/store"));
    let error = check.try_run().unwrap_err().to_string();
    assert!(error.contains("VIOLATION of reads-"), "{error}");
}

fn refusals() {
    let temblor = project();
    temblor.shell("temblor plan store.toml --upgrade-to bad/store --nemesis none >with.json").expect(0);
    temblor.shell("temblor plan store.toml --nemesis none >without.json").expect(0);
    temblor.write("stops.toml", format!("{DESCRIPTION}model.crashes = 'stop'"));
    temblor.write(
        "lockstep.toml",
        format!("{ONE_RUN}executors = ['lockstep']\nnode = {{ bin = 'sh', upgrade-to = 'sh' }}"),
    );
    temblor.write("old.toml", format!("{}node.bin = 'sh'", ONE_RUN.replace("none", "kill,upgrade")));
    for (words, said) in [
        ("run store.toml --upgrade-to absent/store", "absent/store does not exist"),
        ("run store.toml --upgrade-to store-2", "--upgrade-to store="),
        ("run store.toml --upgrade-to store=store-2 --upgrade-to store=bad/store", "--upgrade-to specifies two files"),
        ("run store.toml --plan with.json", "pass the new program with --upgrade-to"),
        ("run store.toml --nemesis upgrade", "pass the new program with --upgrade-to"),
        ("run store.toml --plan without.json --upgrade-to bad/store", "without.json has no upgrade"),
        ("run stops.toml --upgrade-to bad/store", "model.crashes = \"recover\""),
        ("run kv --upgrade-to store-2", "pass your old program with --bin"),
        ("run kv --bin old/store --upgrade-to store.toml", "not executable"),
        ("run kv --bin old/store --upgrade-to store-2 -x lockstep", "--executor processes"),
        ("run g-set --bin old/store --upgrade-to store-2", "add --over durable-eager"),
        ("test -w g-set --upgrade-to store-2", "name the old version too"),
        ("campaign lockstep.toml", "line 9: an upgrade requires --executor processes"),
        ("campaign old.toml", "line 6: an upgrade needs a new version"),
    ] {
        assert_says(&temblor.run(words).expect(2), said);
    }
    assert!(!temblor.file("results").exists());
}
