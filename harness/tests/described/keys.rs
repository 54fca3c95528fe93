//! Every key of a description changes something: the plan, the first line of the history, a machine, or what temblor says.

use std::fs;
use std::path::Path;

use temblor::internal::{Description, Executor, Membership, System, SystemArgs, WishArgs, drawn};
use toml::{Table, Value};

use super::{assert_says, describe, registers, trial};
use crate::runner::Trial;

const BASE: &str = "format = 1\nabout = 'a'\nprograms = ['sh']\nversion = ['echo', '2']\neach.all = '{name}'\nvariant.v.about = 'b'\n\
    file = [{ path = '{data}/f', text = '{all}' }]\nprepare = [{ all = ['sh'] }]\nprocess = [{ name = 'd', command = ['true'], leader = ['l'] }]\n\
    action = [{ name = 'a', command = ['true'] }]\nadapter = { command = ['true'], asks = ['echo'] }\nmodel = {}\n\
    promises = { echo = ['echoes-exact'], lin-kv = ['linearizable'] }";

/// Another value for each key.
const CHANGES: &str = "format = 2\nprograms = ['true']\npath = ['/opt']\nversion = ['echo', '1']\nnodes = 4\nmin-nodes = 4\n\
    max-nodes = 2\nserver = false\nnemesis = ['pause']\neach.all = '{number}'\nvariant.v.nodes = 5\npromises.echo = []\n\
    file = { path = '{data}/g', text = 'a', others = 'b', mode = '400' }\nupgrade.downgrade = true\n\
    replicas.command = ['true']\n\
    membership.remove = ['true']\nsetup = [{ command = ['sh'] }]\nrole.more.process = [{ name = 'm', command = ['true'] }]\n\
    prepare = { all = ['true'], first = ['true'], others = ['true'], environment.A = 'b' }\n\
    process = { name = 'e', command = ['sh'], environment.A = 'b', environment-since.2.A = 'b', leader = [], events.e = ['x'], notable = ['x'], restart = 'always' }\n\
    action = { name = 'b', command = ['sh'], on = 'leader' }\n\
    adapter = { command = ['sh'], asks = ['lin-kv'], ready = '99s', environment.A = 'b', venv = '{here}/venv', supports = ['delete'], events.e = ['x'] }\n\
    model = { crashes = 'stop', faulty = 'minority', settle = '9s', patience = '2s', refusals = 'observe' }";

/// The keys that only a whole command shows. From `survives` on, the tests of disks, real systems, own workloads, roles, membership,
/// crashes, recovery, searches, versions, own tests and launchers have them; those of images have the first thirteen.
const OF_COMMANDS: [&str; 45] = [
    "localhost",
    "tmpfs",
    "init",
    "image",
    "entrypoint",
    "user",
    "folder",
    "stop-signal",
    "data",
    "in",
    "source",
    "node",
    "in-turn",
    "about",
    "install",
    "breaks",
    "unset",
    "rate",
    "survives",
    "disk",
    "needs-all-nodes",
    "fixed-primary",
    "workload",
    "ready",
    "after",
    "joined",
    "recovers-from",
    "memory-safe",
    "lock",
    "majority",
    "forbidden",
    "allowed",
    "expected",
    "min-version",
    "max-version",
    "fixed-in",
    "python-modules",
    "test",
    "antithesis",
    "limit",
    "launcher",
    "started-as",
    "data-folder",
    "on-restart",
    "ports",
];

/// Those that the tests of order and leaders have.
const OF_LOGS: [&str; 31] = [
    "wildcards",
    "routes",
    "consumer-groups",
    "restart-forgets",
    "leadership",
    "works",
    "subscribed",
    "subscriptions",
    "subscribes",
    "redelivery",
    "session",
    "acknowledged",
    "refused",
    "abandoned",
    "flushed",
    "acknowledges-first",
    "may-fail",
    "probe",
    "installed",
    "state",
    "start",
    "term",
    "gaps",
    "settled",
    "broadcast",
    "deliver",
    "vote",
    "follows",
    "steps-down",
    "identity",
    "log-file",
];

pub(super) fn trials() -> Vec<Trial> {
    vec![
        trial("every key of a description changes something", every_key),
        trial("keys that a command shows", of_commands),
    ]
}

fn every_key() {
    let (folder, changes) = (tempfile::tempdir().unwrap(), CHANGES.parse::<Table>().unwrap());
    let usual = effects(folder.path(), BASE).unwrap();
    assert_eq!(usual, effects(folder.path(), BASE).unwrap());
    let sections = ["", "file", "prepare", "process", "action", "adapter", "model"];
    for section in sections {
        // The reader lists all keys when it meets an unknown one, so a new key can't be forgotten here.
        let refusal = Description::parse(&changed(section, "?", 1.into()), None).unwrap_err().message;
        let keys: Vec<&str> = refusal.split('`').skip(3).step_by(2).collect();
        assert!(keys.len() >= 2, "{refusal}");
        for key in keys.into_iter().filter(|key| {
            !sections.contains(key)
                && !OF_LOGS.contains(key)
                && (!OF_COMMANDS.contains(key) || (section, *key) == ("adapter", "ready"))
        }) {
            let value = changes.get(section).map_or(changes.get(key), |section| section.get(key));
            let text = changed(section, key, value.unwrap_or_else(|| panic!("{section} {key} needs a change")).clone());
            match effects(folder.path(), &text) {
                Ok(effects) => assert_ne!(effects, usual, "{section} {key} changes nothing"),
                Err(error) => assert_eq!(key, "format", "{error}"),
            }
        }
    }
}

fn changed(section: &str, key: &str, value: Value) -> String {
    let mut whole = Value::Table(BASE.parse().unwrap());
    let part = if section.is_empty() { &mut whole } else { &mut whole[section] };
    let part = if part.is_array() { &mut part[0] } else { part };
    part.as_table_mut().unwrap().insert(key.to_owned(), value);
    toml::to_string(&whole).unwrap()
}

fn effects(folder: &Path, text: &str) -> anyhow::Result<String> {
    let (path, data) = (folder.join("a.toml"), folder.join("data"));
    fs::write(&path, text)?;
    let args =
        SystemArgs { algorithm: path.display().to_string(), over: Some("v".to_owned()), fanout: None, http: false };
    let system = System::find(&args, None)?;
    let plan = drawn(
        &system,
        &WishArgs { rate: 1, chain_depth: 1, burst_size: 1, ..WishArgs::default() },
        Executor::Processes,
        1,
    )?;
    let real = system.real().unwrap();
    let identity = real.identity();
    let mut effects =
        format!("{:?}", (&plan, system.header(&plan)?, system.ready_us(), &identity["version"], &identity["programs"]));
    let commands: Vec<_> = real.commands().collect();
    effects += &format!("{:?}", (system.setting(plan.nodes.clone()), &identity["notable"], commands));
    for node in 0..2 {
        let machine =
            real.machine_spec(Membership { names: &plan.nodes, node, is_new: true }, data.clone(), folder.into())?;
        effects += &format!(
            "{:?}",
            (
                machine,
                fs::read(data.join("f")).ok(),
                fs::metadata(data.join("f")).map(|it| it.permissions()).ok(),
                real.claims(folder, "n1").len()
            )
        );
        fs::remove_dir_all(&data)?;
    }
    Ok(effects)
}

fn of_commands() {
    let temblor = registers("none");
    let listed = temblor.run("list systems").expect(0);
    assert_says(&listed, "key-value store, replicated by Raft");
    assert_says(&listed, "linearizable, reads-complete");
    temblor.shell("python3 -m venv --without-pip venv").expect(0);
    let adapter =
        r#"['python3', '-c', 'import os, sys; sys.exit([sys.prefix[-4:], *map(os.getenv, ["AB", "B", "C"])])']"#;
    let more = "unset = ['A*']\nadapter.venv = '{here}/venv'\nadapter.environment.C = '{name}'";
    describe(&temblor, &format!("adapter.command = {adapter}\n{more}"));
    assert_says(
        &temblor.shell("AB=1 B=2 temblor run store.toml --nemesis none").expect(4),
        "['venv', None, '2', 'n1']",
    );
    describe(&temblor, "programs = ['absent']\ninstall = 'get it'");
    assert_says(&temblor.run("run store.toml").expect(2), "try: get it");
}
