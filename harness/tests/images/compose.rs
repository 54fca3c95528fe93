//! From a compose file to a verdict, with real etcd.

use serde_json::{Value, json};

use super::{assert_says, build, trial};
use crate::command::Temblor;
use crate::runner::Trial;

/// Every key that was acknowledged before the faults has to be there after them.
const SUITE: &str = "set -e; ask() { etcdctl --endpoints=$ENDPOINTS --command-timeout=3s \"$@\"; }
ask put run-$TEMBLOR_SEED x; [ -n \"$(ask get run-$TEMBLOR_SEED)\" ]; for key in $(cat /suite/keys); do [ -n \"$(ask get $key)\" ]; done
echo run-$TEMBLOR_SEED >/suite/keys";

pub(super) fn trials() -> Vec<Trial> {
    const ETCD: &[&str] = &["etcd", "etcdctl"];
    vec![
        trial("three etcd images and a test service of a compose file pass under all faults", ETCD, cluster),
        trial("a single one that keeps its data in memory does not", ETCD, forgetful),
        trial("the bundled etcd runs from an image", ETCD, bundled),
    ]
}

/// Translates a file with so many members, as `docker compose config` gives it.
fn translated(members: usize, folder: &str) -> Temblor {
    let temblor = Temblor::new();
    build(&temblor, "etcd.tar", &json!({ "Cmd": ["etcd"] }), "--program etcd --program etcdctl");
    let names = Vec::from_iter((0..members).map(|number| format!("etcd{number}")));
    let all = |entry: &dyn Fn(&String) -> String| Vec::from_iter(names.iter().map(entry)).join(",");
    let member = |name: &String| {
        let environment = json!({
            "ETCD_NAME": name, "ETCD_DATA_DIR": folder, "ETCD_HEARTBEAT_INTERVAL": "50", "ETCD_ELECTION_TIMEOUT": "500",
            "ETCD_INITIAL_CLUSTER": all(&|name| format!("{name}=http://{name}:2380")),
            "ETCD_LISTEN_PEER_URLS": "http://0.0.0.0:2380", "ETCD_INITIAL_ADVERTISE_PEER_URLS": format!("http://{name}:2380"),
            "ETCD_LISTEN_CLIENT_URLS": "http://0.0.0.0:2379", "ETCD_ADVERTISE_CLIENT_URLS": format!("http://{name}:2379"),
        });
        let (volume, check) =
            (json!({ "type": "volume", "source": name, "target": "/data" }), ["CMD", "etcdctl", "get", "a"]);
        let service = json!({ "image": "etcd.tar", "environment": environment, "volumes": [volume], "healthcheck": { "test": check, "interval": "200ms" } });
        (name.clone(), service)
    };
    let mut services = Value::Object(names.iter().map(member).collect());
    services["tester"] = json!({
        "image": "etcd.tar", "command": ["sh", "/suite/run.sh"],
        "environment": { "ENDPOINTS": all(&|name| format!("{name}:2379")) },
        "volumes": [{ "type": "bind", "source": temblor.file("suite"), "target": "/suite" }],
    });
    temblor.shell("mkdir suite; touch suite/keys").expect(0);
    temblor.write("suite/run.sh", SUITE);
    temblor.write("compose.json", json!({ "name": "store", "services": services }).to_string());
    temblor.run("new system store --from compose.json --test tester").expect(0);
    temblor
}

fn cluster() {
    let temblor = translated(3, "/data/etcd");
    let ended = temblor.run_in_time("run store-test/store.toml --nemesis all --time-limit 8s --settle 8s --seed 1", 0);
    ["faults that took effect: ", "ok tests-pass"].iter().for_each(|words| assert_says(&ended, words));
    temblor.nothing_is_left();
}

fn forgetful() {
    let temblor = translated(1, "/dev/shm/etcd");
    let ended = temblor.run_in_time("run store-test/store.toml --nemesis kill --time-limit 5s --settle 3s --seed 1", 1);
    assert_says(&ended, "VIOLATION of tests-pass.");
}

fn bundled() {
    let temblor = Temblor::new();
    build(&temblor, "etcd.tar", &json!({ "Entrypoint": ["/opt/etcd"] }), "--program etcd=/opt/etcd");
    temblor.run_in_time("run etcd --bin etcd.tar --nodes 1 --nemesis none --time-limit 1s --seed 1", 0);
    assert!(temblor.read("results/latest/nodes/n1.machine.json").contains("\"/opt/etcd\""));
    assert!(temblor.read("results/latest/run.json").contains("etcd Version: "));
}
