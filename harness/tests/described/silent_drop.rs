//! `silent-drop` finds a subscriber that has no heartbeat.

use serde_json::json;

use super::assert_says;
use crate::command::Temblor;
use crate::runner::Need;

const PROGRAM: &str = r#"import os, socket, sys, time
server = sys.argv[1] == "serve" and socket.create_server(("", 7000))
while True:
    try:
        with server.accept()[0] if server else socket.create_connection(("db1", 7000)) as link:
            link.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, 1)
            link.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPINTVL, 1)
            link.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, sys.argv[1] == "keepalive")
            os.mkdir("connected")
            try:
                link.recv(1)
            finally:
                os.rmdir("connected")
    except OSError:
        time.sleep(0.1)
"#;

const DESCRIPTION: &str = r#"format = 1
about = "a subscriber"
model = { settle = "4s", patience = "200ms" }
test = [
    { name = "load", on = "db.first", when = "during", command = ["sleep", "1"] },
    { name = "subscribed", on = "db.first", command = ["test", "-e", "{data}/connected"] },
]
role.db.process = [{ name = "server", command = ["python3", "{here}/program.py", "serve"] }]
role.app.process = [{ name = "client", command = ["python3", "{here}/program.py", "MODE"] }]
role.app.ready = ["test", "-e", "{data}/connected"]
"#;

/// A folder with `pair.toml`, and a plan with three drops. An idle subscriber meets only the first.
fn subscriber(mode: &str) -> Temblor {
    let temblor = Temblor::new();
    temblor.write("program.py", PROGRAM);
    temblor.write("pair.toml", DESCRIPTION.replace("MODE", mode));
    let fault = json!({ "silent-drop": { "links": [["app1", "db1"]] } });
    let faults =
        [1, 2, 3].map(|id| json!({ "id": id, "when": { "at_us": id * 200_000 }, "for_us": 150_000, "fault": fault }));
    temblor.write_plan("pair.toml --time-limit 1s", &json!({ "faults": faults }));
    temblor
}

#[apply(trial!)]
#[needs(Need::PYTHON, Need::Machines)]
fn a_subscriber_that_sends_nothing_never_notices() {
    let temblor = subscriber("idle");
    temblor.violate_in_time("run pair.toml --plan plan.json");
    assert_says(&temblor.run("explain results/latest"), "was silent-drop #1");
}

#[apply(trial!)]
#[needs(Need::PYTHON, Need::Machines)]
fn a_subscriber_with_keepalives_connects_again() {
    subscriber("keepalive").run_in_time("run pair.toml --plan plan.json", 0);
}

#[apply(trial!)]
#[needs(Need::PYTHON)]
fn it_is_drawn_by_name_only_and_refused_in_virtual_time() {
    let temblor = subscriber("idle");
    for (nemesis, is_drawn) in [("silent-drop:app/db", true), ("connection", false), ("all", false)] {
        let plan = temblor.run(&format!("plan pair.toml --nemesis {nemesis} --time-limit 120s --seed 1")).expect(0);
        assert_eq!(plan.out.contains(r#"{"silent-drop":"#), is_drawn, "{nemesis}");
    }
    let ended = temblor.run("run raft --executor sim --nemesis silent-drop --seed 1").expect(2);
    assert_says(&ended, "silent-drop only works in real time");
}
