//! Health checks, conditions and restart policies mean what they mean in Compose.

use serde_json::{Value, json};

use super::{IDLE, QUIET, assert_says, build, described, trial};
use crate::command::Temblor;
use crate::runner::Trial;

const RUN: &str = "run s-test/s.toml --nemesis none --time-limit 300ms --settle 1s --seed 1";

pub(super) fn trials() -> Vec<Trial> {
    vec![
        trial("the first health check waits for its interval", &[], early),
        trial("a health check ends at its timeout, and runs in the shell of its image", &["env"], timeout),
        trial("a job waits for the health check of an image", &[], of_image),
        trial("a container that exits during the start is restarted", &[], restarted),
        trial("a health check without its program is named at once", &[], broken),
        trial("a check of the wrong port names the open ones", &["bash"], wrong_port),
        trial("an image without a health check needs no `true`", &[], without_true),
        trial("a port after the service's own name beats the usual one", &[], own_port),
        trial("a role that waits for a start does not wait for health", &[], started),
        trial("the commands for Antithesis in an image are the workload", &[], workload),
    ]
}

/// A service that runs a script, and then stays.
fn store(script: &str, check: &Value) -> Value {
    json!({ "image": "d.tar", "command": ["sh", "-c", format!("{script}; {IDLE}")], "healthcheck": check })
}

fn translated(config: &Value, more: &str, services: &Value) -> Temblor {
    let temblor = Temblor::new();
    build(&temblor, "d.tar", config, more);
    temblor.write("compose.json", json!({ "services": services }).to_string());
    temblor.run("new system s --from compose.json").expect(0);
    temblor
}

fn without_true() {
    assert!(!super::TOOLS.contains("true"));
    let temblor = super::running(IDLE, "ready = { in = 'd', healthcheck = true, retries = 0, limit = '10s' }");
    let ended = temblor.run("run store.toml --nemesis pause --time-limit 3s --seed 1");

    assert_says(&ended, "faults that took effect: ");
    assert!(!ended.said().contains("unavailable") && !ended.said().contains("did not succeed"), "{}", ended.said());
}

fn own_port() {
    let service = json!({ "image": "d.tar", "environment": { "PATRONI_RESTAPI_LISTEN": "patroni:8001" } });
    let temblor = translated(&json!({ "Cmd": ["sh"] }), "", &json!({ "patroni": service }));
    let description = temblor.read("s-test/s.toml");
    assert!(description.matches("8001").count() > 1 && !description.contains("8008"), "{description}");
}

fn early() {
    let check = json!({ "test": ["CMD", "ls", "/up"], "interval": "3s" });
    let store = store(": >/up; sleep 0.3; rm /up; sleep 1; : >/up", &check);
    translated(&json!({}), "", &json!({ "store": store })).run_in_time(RUN, 0);
}

fn timeout() {
    let script = "[ $$OF_SHELL ] || exit 1; if mkdir /first; then sleep 600; fi";
    let store = store(":", &json!({ "test": ["CMD-SHELL", script], "interval": "100ms", "timeout": "1s" }));
    let config = json!({ "Shell": ["env", "OF_SHELL=1", "sh", "-c"] });
    translated(&config, "--program env", &json!({ "store": store })).run_in_time(RUN, 0);
}

fn of_image() {
    let mut store = store("sleep 1; echo loaded >/out/state", &Value::Null);
    store["volumes"] = json!([{ "type": "volume", "source": "out", "target": "/out" }]);
    let job = json!({
        "image": "d.tar", "command": ["cat", "/out/state"], "volumes": store["volumes"],
        "depends_on": { "store": { "condition": "service_healthy" } },
    });
    let check = json!({ "Test": ["CMD", "ls", "/out/state"], "StartPeriod": 60e9 as u64, "StartInterval": 3e8 as u64 });
    let temblor = translated(&json!({ "Healthcheck": check }), "", &json!({ "store": store, "init": job }));
    temblor.run_in_time(RUN, 0);
    assert_eq!(temblor.read("results/latest/nodes/store1.setup-1.log"), "loaded\n");
}

fn restarted() {
    let mut store =
        store("mkdir /first && exit 1; : >/up", &json!({ "test": ["CMD", "ls", "/up"], "interval": "300ms" }));
    store["restart"] = json!("on-failure");
    store["labels"] = json!({ "temblor.as": "daemon" });
    assert_says(&translated(&json!({}), "", &json!({ "store": store })).run_in_time(RUN, 0), "exited 1 time");
}

fn broken() {
    let store = store(":", &json!({ "test": ["CMD-SHELL", "probe || exit 1"], "interval": "1s" }));
    let ended = translated(&json!({}), "", &json!({ "store": store })).run(RUN).expect(4);
    ["store1 is unhealthy", "probe || exit 1", "not found"].iter().for_each(|words| assert_says(&ended, words));
}

fn wrong_port() {
    let script = "import socket, time; kept = socket.create_server(('', 7001)); time.sleep(600)";
    let process = format!("process = [{{ name = 'd', command = ['python3', '-c', {script:?}] }}]");
    let ended =
        described(&format!("{process}\nready = {{ port = 7000, interval = '1s', retries = 3 }}")).run(QUIET).expect(4);
    ["n1 is not ready yet", "/7000", "open TCP ports: 7001"].iter().for_each(|words| assert_says(&ended, words));
}

fn started() {
    let process = |script: &str| format!("process = [{{ name = 'd', command = ['sh', '-c', '{script}; {IDLE}'] }}]");
    let (first, second) = (process(":"), process("touch ../front"));
    let temblor = described(&format!(
        "{first}\nready = ['test', '-e', '../front']\nrole.front.after-start = 'node'\nrole.front.{second}"
    ));
    temblor.run_in_time(QUIET, 0);
}

fn workload() {
    let temblor = Temblor::new();
    temblor.write("driver", "#!/bin/sh\nls /begun\n");
    temblor.shell("chmod +x driver").expect(0);
    build(&temblor, "d.tar", &json!({}), "--copy driver=/opt/antithesis/test/v1/a/parallel_driver_look");
    let set_up = r#": >/begun; echo '{"antithesis_setup":{"status":"complete"}}' >$$ANTITHESIS_OUTPUT_DIR/sdk.jsonl"#;
    let services = json!({ "store": store("ls", &json!({ "disable": true })), "client": store(set_up, &Value::Null) });
    temblor.write("compose.json", json!({ "services": services }).to_string());
    temblor.run("new system s --from compose.json").expect(0);
    temblor.run_in_time(RUN, 0);
    assert!(temblor.read("results/latest/history.jsonl").contains("parallel_driver_look"));
}
