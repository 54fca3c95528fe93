//! A Slurm of one machine: its controller and its daemon from the distribution's packages, for the time of a test.
//!
//! They need a network with name resolution, and no other Slurm beside them: a network namespace of their own, in which the loopback
//! has a second address.

use std::fs;
use std::path::Path;
use std::process::Command;

use serde_json::Value;

use super::MIXED;
use super::engines::{recipe, shards};
use crate::command::Temblor;
use crate::described::shards::{held_items, searched_store};

/// `HERE` is the folder of the test, `NODE` the machine's name.
const CONFIGURATION: &str = "\
ClusterName=temblor
SlurmctldHost=NODE(10.99.0.1)
AuthType=auth/none
CredType=cred/none
SlurmUser=root
SlurmdUser=root
StateSaveLocation=HERE/state
SlurmdSpoolDir=HERE/spool
SlurmctldPidFile=HERE/slurmctld.pid
SlurmdPidFile=HERE/slurmd.pid
SlurmctldLogFile=HERE/slurmctld.log
SlurmdLogFile=HERE/slurmd.log
ProctrackType=proctrack/linuxproc
TaskPlugin=task/none
MpiDefault=none
SelectType=select/cons_tres
SelectTypeParameters=CR_CPU_Memory
SlurmdParameters=config_overrides
ReturnToService=2
SlurmctldPort=26817
SlurmdPort=26818
NodeName=NODE NodeAddr=10.99.0.1 CPUs=8 RealMemory=16384 State=UNKNOWN
PartitionName=all Nodes=NODE Default=YES MaxTime=INFINITE State=UP
";

/// Starts both, runs the commands in `jobs.sh`, and ends both.
const SCRIPT: &str = "
set -u
ip link set lo up && ip addr add 10.99.0.1/32 dev lo
export SLURM_CONF=$PWD/slurm.conf PATH=$PATH:/usr/sbin:/sbin TEMBLOR=$PWD/temblor XDG_STATE_HOME=$PWD/trust
slurmctld -D -i & controller=$!
slurmd -D & daemon=$!
for try in $(seq 100); do sinfo -h -o %T 2>/dev/null | grep -q idle && break; sleep 0.2; done
sinfo
submit() { sbatch --wait --export=ALL --chdir=$PWD --output=$PWD/job-%a.log \"$@\"; }
. ./jobs.sh
kill $daemon $controller
wait
";

/// Starts temblor, and lets the test know the process and the scratch folder of each shard.
const WRAPPER: &str = r#"#!/bin/sh
echo $$ >"pid-$SLURM_ARRAY_TASK_ID"
echo "$TEMBLOR_SCRATCH" >>scratch-folders
exec ./temblor "$@"
"#;

/// On the first night, a shard is killed that has saved an aimed item, and still has some of its nine runs to make.
const NIGHTS: &str = r#"
chmod +x wrapper
SEED=1 JOBS=1 TEMBLOR=$PWD/wrapper submit --array=1-4 slurm.sh night.toml $PWD/monday & night=$!
while kill -0 $night 2>/dev/null && ! [ -e killed ]; do
  for shard in 1 2 3 4; do
    [ "$(cat monday/$shard/latest/runs.jsonl 2>/dev/null | grep -c '"line":"run"')" -le 6 ] || continue
    if grep -sv 'no fault\|plain fault' monday/$shard/latest/worklist.jsonl | grep -q '"outcome":"held"'; then
      kill -KILL $(cat pid-$shard) && printf $shard >killed && break
    fi
  done
  sleep 0.1
done
wait $night
sh merge.sh monday >monday.log 2>&1
cp -R results/latest/ after-monday
sed -i 's/runs = 36/runs = 15/' night.toml
SEED=2 JOBS=1 submit --array=1-3 slurm.sh night.toml $PWD/tuesday
"#;

/// Runs commands while Slurm is up, and returns the ends of all logs.
fn with_slurm(temblor: &Temblor, commands: &str) -> String {
    let here = temblor.folder().display().to_string();
    let name = Command::new("hostname").arg("-s").output().map(|output| output.stdout).unwrap_or_default();
    let name = String::from_utf8_lossy(&name).trim().to_owned();
    for folder in ["state", "spool"] {
        fs::create_dir(temblor.file(folder)).unwrap();
    }
    temblor.write("slurm.conf", CONFIGURATION.replace("HERE", &here).replace("NODE", &name));
    temblor.write("jobs.sh", commands);
    for script in ["slurm.sh", "merge.sh"] {
        fs::copy(recipe(script), temblor.file(script)).unwrap();
    }

    let mut command = Command::new("unshare");
    command.args(["-n", "--kill-child", "-f", "timeout", "-k", "5", "300", "sh", "-c", SCRIPT]);
    let output = command.current_dir(temblor.folder()).output().unwrap();

    let logs = ["slurmctld.log", "slurmd.log", "job-1.log", "job-2.log"];
    let logs = logs.iter().filter_map(|name| fs::read_to_string(temblor.file(name)).ok());
    let last: Vec<String> = logs.map(|log| log.lines().rev().take(15).collect::<Vec<_>>().join("\n")).collect();
    format!(
        "{}\n{}\n{}",
        String::from_utf8_lossy(&output.stdout),
        String::from_utf8_lossy(&output.stderr),
        last.join("\n--\n")
    )
}

pub(super) fn array() {
    let temblor = Temblor::new();
    temblor.write("mixed.toml", MIXED);
    let logs = with_slurm(&temblor, "SEED=5 submit --array=1-3 slurm.sh mixed.toml $PWD/shards");

    let shards = shards(&temblor, "shards");
    assert_eq!(shards.len(), 3, "{logs}");
    let merged = temblor.run(&format!("merge {} --out whole", shards.join(" "))).expect(1);
    assert!(merged.err_has("shard 3/3: "), "{}", merged.err);
    temblor.nothing_is_left();
}

pub(super) fn killed_shard() {
    let temblor = searched_store();
    // Long preludes would take most of the time at the usual rate.
    temblor.write("night.toml", temblor.read("night.toml") + "\nrate = 150");
    temblor.write("wrapper", WRAPPER);
    let logs = with_slurm(&temblor, NIGHTS);

    assert!(temblor.file("killed").exists(), "{logs}");
    let killed = temblor.read("killed");
    assert!(temblor.read("monday.log").contains(&format!("shard {killed}/4 did not finish")), "{logs}");
    let saved = held_items(&temblor, "after-monday");
    assert!(saved.is_superset(&held_items(&temblor, &format!("monday/{killed}/latest"))));

    // The number of tries of an item only rises if a shard has run it.
    let results = |file: &str| {
        let learned: Value = serde_json::from_str(&temblor.read(file)).unwrap();
        learned["worklists"].as_object().unwrap().values().next().unwrap()["results"].clone()
    };
    let monday = results("results/night.learned.json");
    let mut new_items = 0;
    for shard in 1..=3 {
        let tuesday = results(&format!("tuesday/{shard}/night.learned.json"));
        for key in &saved {
            assert!(monday[key].is_object() && tuesday[key] == monday[key], "shard {shard} repeated {key}");
        }
        new_items += held_items(&temblor, &format!("tuesday/{shard}/latest")).difference(&saved).count();
    }
    assert_ne!(new_items, 0, "{logs}");

    assert!(temblor.read("scratch-folders").lines().all(|folder| !Path::new(folder).exists()));
    temblor.nothing_is_left();
}
