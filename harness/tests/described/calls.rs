//! Faults of single remote calls: each form in a plan, and a search that tries every call.

use serde_json::{Value, json};

use super::{assert_says, trial};
use crate::command::Temblor;
use crate::runner::{Need, Trial};

const GO_DRIVER: &str = "/usr/share/gocode/src/github.com/go-sql-driver/mysql/driver.go";

pub(super) fn trials() -> Vec<Trial> {
    vec![
        trial("each fault of a call leaves its evidence, and an idempotent server passes", each_form),
        trial("trying every call of a test finds an unsafe retry with one fault", every_call),
        trial("a call that only the first request makes is tried too", first_request),
        trial("calls: a search finds a client that only retries after a gateway's error", gateway_errors),
        trial("calls: each occurrence is tried before rarer faults, and the rest count as not tried", each_occurrence),
        trial("calls: a search finds one unsafe retry among 32 of grpcio", || {
            suite("grpc", "gRPC shop.Till/Charge from client1 to n1: n1 replied OK, but client1 got a close")
        })
        .and([Need::Module("pytest"), Need::Module("grpc")]),
        trial("calls: a search finds one unsafe retry among 32 commits", || {
            suite("postgresql", "COMMIT (INSERT) from")
        })
        .and([Need::Module("pytest"), Need::Module("psycopg"), Need::Program("pg_ctlcluster")]),
        trial("calls: a message that fail-on no longer matches is no fix", reworded),
        trial("calls: items share the seed of their tests, and only S3 may report a conflict", conflict),
        trial("calls: a path with a random word is hit by its position", random_path),
        trial("calls: a change of the unsafe call's payload is no fix", half_fix).and([
            Need::Module("pytest"),
            Need::Module("psycopg"),
            Need::Program("pg_ctlcluster"),
        ]),
        trial("calls: the writes of real drivers have their names", drivers)
            .and(["go", "mariadbd", "pg_ctlcluster", "redis-server", GO_DRIVER].map(Need::Program))
            .and(["mysql.connector", "psycopg", "redis"].map(Need::Module)),
        trial("calls: keepalives notice a cut through the proxy, and data waits for its end", || {
            script(include_str!("../stores/keepalives.py"))
        }),
        trial("calls: a server that has just begun to listen is behind the proxy too", || {
            script(include_str!("../stores/late_listener.py"))
        }),
    ]
}

fn orders(flag: &str, client: &str) -> Temblor {
    let temblor = Temblor::new();
    temblor.write("orders.py", include_str!("../stores/orders.py"));
    let text = format!(
        "format = 1\nabout = 'orders'\nmodel = {{ crashes = 'recover', faulty = 'all', settle = '1s', patience = '200ms' }}\n\
    role.web.process = [{{ name = 'web', command = [RUN, 'serve', '{flag}'] }}]\nrole.web.action = [{{ name = 'tidy', command = ['true'] }}]\n{client}"
    );
    temblor.write("orders.toml", text.replace("RUN", "'python3', '-S', '{here}/orders.py'"));
    temblor
}

fn drivers() {
    let temblor = Temblor::new();
    temblor.write("servers.toml", include_str!("../stores/drivers/servers.toml"));
    temblor.write("commit.go", include_str!("../stores/drivers/commit.go"));
    temblor.write("clients.py", include_str!("../stores/drivers/clients.py"));
    temblor.shell("GO111MODULE=off GOPATH=/usr/share/gocode GOCACHE=$PWD/cache go build commit.go").expect(0);
    let ended = temblor.run_in_time("up servers.toml -- python3 clients.py", 0);
    assert_eq!(ended.out.matches(": 8 of 8").count(), 6, "{}", ended.out);
}

fn each_form() {
    let client =
        "role.app = { after = 'web', faulty = 'all', adapter = { command = [RUN, 'web1'], asks = ['g-set'] } }";
    let temblor = orders("idempotent", &format!("{client}\npromises.g-set = ['reads-complete']"));
    let forms = [
        (json!({ "caller": { "status": 500 } }), json!(["200", "500", "200", null])),
        (json!({ "server": "never", "caller": { "status": 503 } }), json!([null, "503", "200", null])),
        (json!({ "server": "late", "caller": "reset" }), json!(["200", "a reset", "200", null])),
        (json!({ "caller": { "bytes": 9 } }), json!(["200", "the first 9 bytes", "200", null])),
        (json!({ "caller": "slices" }), json!(["200", "the reply in slices", null, null])),
        (json!({ "caller": "silence" }), json!(["200", "no reply", "200", null])),
        (json!({ "hold": "write" }), json!(["200", "a close", "200", "a write"])),
        (json!({ "caller": "reply", "hold": { "action": "tidy" } }), json!(["200", "the reply", null, "tidy"])),
        (json!({ "caller": "kill" }), json!(["200", "SIGKILL", null, null])),
    ];
    let (mut faults, mut operations, mut scenes) = (Vec::new(), Vec::new(), Vec::new());
    for ((fault, _), id) in forms.iter().zip(1..) {
        let mut fault = fault.clone();
        (fault["links"], fault["name"]) = (json!([["app1", "web1"]]), json!(format!("POST /orders/{id}")));
        faults.push(json!({ "id": id, "when": { "at_us": 10 * id }, "fault": { "call": fault } }));
        operations.push(json!({ "when": { "at_us": 10 * id + 1 }, "node": "app1", "add": id }));
        scenes.push(
            json!({ "at_us": 10 * id + 2, "wait_us": 60_000_000, "until": [{ "answered": ["app1"] }], "lifts": [id] }),
        );
    }
    temblor.write_plan(
        "orders.toml --time-limit 1s",
        &json!({ "faults": faults, "operations": operations, "scenes": scenes, "length_us": 200 }),
    );
    temblor.run_in_time("run orders.toml --plan plan.json", 0);
    let ops = temblor.json_lines("results/latest/history.jsonl");
    for ((_, expected), id) in forms.iter().zip(1..) {
        let hit = &ops.iter().rfind(|op| op["f"] == "call" && op["value"]["id"] == id).unwrap()["value"]["hit"];
        assert_eq!(json!([hit["reply"], hit["got"], hit["retry"]["reply"], hit["held_for"]]), *expected, "{id}");
    }
    assert!(ops.iter().any(|op| op["f"] == "restart" && op["type"] == "ok"));
    assert!(!temblor.read("results/latest/history.jsonl").contains("hunter2"));
    temblor.nothing_is_left();
}

fn every_call() {
    let temblor = orders(
        "",
        "test = [{ name = 'load', when = 'during', command = [RUN, 'web1', 'test'] }, { name = 'check', command = [RUN, 'web1', 'check'] }]",
    );
    let ended =
        temblor.run("run orders.toml --nemesis call --for 1h --fail-fast --jobs 1 --seed 1 --shard 1/1").expect(1);
    for text in ["an order is there twice", "-> web:80 POST /orders/*", "done, but closed", "not tested:"] {
        assert_says(&ended, text);
    }
    let runs = temblor.json_lines("results/latest/runs.jsonl");
    let folder = format!(
        "results/latest/{}",
        runs.iter().find(|run| run["failure"].is_object()).unwrap()["folder"].as_str().unwrap()
    );
    let plan: Value = serde_json::from_str(&temblor.read(&format!("{folder}/plan.json"))).unwrap();
    assert_eq!(plan["faults"].as_array().unwrap().len(), 1);
    assert_says(&temblor.run(&format!("explain {folder}")), "POST /orders/*");
}

fn first_request() {
    let client = "role.app = { after = 'web', adapter = { command = [RUN, 'web1', 'creates'], asks = ['g-set'] } }";
    let temblor = orders("idempotent", &format!("{client}\npromises.g-set = ['reads-repeat-nothing']"));
    let ended = temblor.run("run orders.toml --nemesis call --for 4m --fail-fast --jobs 1 --seed 1").expect(1);
    assert_says(&ended, "at the call app -> web:80 POST /first/*");
    assert_says(&temblor.run("export --format markdown").expect(0), "failure 1 of 1");
    temblor.run("export --format zip --out run.zip").expect(0);
    temblor.run("check run.zip").expect(1);
}

fn gateway_errors() {
    let temblor = orders(
        "",
        "test = [{ name = 'load', when = 'during', command = [RUN, 'web1', 'gateway'] }, { name = 'check', command = [RUN, 'web1', 'check'] }]",
    );
    let ended = temblor.run("run orders.toml --nemesis call --for 4m --fail-fast --jobs 1 --seed 1").expect(1);
    assert_says(&ended, "an order is there twice");
    assert_says(&ended, "done, but 504");
}

fn each_occurrence() {
    let temblor = orders(
        "idempotent",
        "test = [{ name = 'load', when = 'during', judges = true, command = [RUN, 'web1', 'many'] }]",
    );
    let scenario = "[[scenario]]\nsystems = ['orders.toml']\nfaults = ['call']";
    temblor.write("night.toml", format!("seed = 1\njobs = 1\nruns = 9\ncanary = false\nsearch = {{}}\n{scenario}"));
    temblor.run_in_time("campaign night.toml", 0);
    let items = temblor.json_lines("results/latest/worklist.jsonl");
    let count =
        |outcome: &str| items.iter().filter(|of| of["fault"] == "done, but closed" && of["outcome"] == outcome).count();
    assert_eq!([count("held"), count("not-tried")], [6, 15]);
}

/// A suite of the benchmark, after a search that has failed.
fn searched(name: &str) -> Temblor {
    let temblor = Temblor::new();
    let read = |file: &str| {
        std::fs::read_to_string(format!("{}/benches/calls/tests/{file}", env!("CARGO_MANIFEST_DIR"))).unwrap()
    };
    let tests = format!("test_{name}.py");
    temblor.write(&tests, read(&tests));
    temblor.write("suite.toml", read(&format!("{name}.toml")) + "environment.UNSAFE_AT = '3'\n");
    let ended = temblor.run("run suite.toml --for 1h --fail-fast --jobs 1 --seed 1 --shard 1/1").expect(1);
    assert_says(&ended, "done, but closed at #3");
    temblor
}

fn half_fix() {
    let temblor = searched("postgresql");
    let changed = r#"DO NOTHING" + " RETURNING key" * (number == 3)"#;
    temblor.write("test_postgresql.py", temblor.read("test_postgresql.py").replace("DO NOTHING\"", changed));
    assert_says(
        &temblor.run("regressions verify --trust --regressions results/search-suite.regressions").expect(1),
        "still there",
    );
}

fn reworded() {
    let patterns = "fail-on = ['there twice'], may-fail = ['AssertionError']";
    let load = format!("{{ name = 'load', when = 'during', {patterns}, command = [RUN, 'web1', 'slug'] }}");
    let temblor = orders("", &format!("test = [{load}, {{ name = 'up', command = ['true'] }}]"));
    temblor.run("run orders.toml --nemesis call --for 1h --fail-fast --jobs 1 --seed 1").expect(1);
    temblor.write("orders.py", temblor.read("orders.py").replace("an order is there twice", "duplicate"));
    let ended =
        temblor.run("regressions verify --close --trust --regressions results/search-orders.regressions").expect(3);
    assert_says(&ended, "still fails, with a message that `fail-on` does not match");
}

fn conflict() {
    let temblor = orders(
        "idempotent",
        "test = [{ name = 'load', when = 'during', judges = true, command = [RUN, 'web1', 'locks'] }]",
    );
    let scenario = "[[scenario]]\nsystems = ['orders.toml']\nfaults = ['call']";
    temblor.write("night.toml", format!("seed = 1\njobs = 1\nruns = 4\ncanary = false\nsearch = {{}}\n{scenario}"));
    temblor.run_in_time("campaign night.toml", 0);
    let items = temblor.json_lines("results/latest/worklist.jsonl");
    let conflicts = Vec::from_iter(items.iter().filter(|of| of["fault"] == "lost, and 409"));
    assert!(conflicts.len() == 1 && conflicts[0].to_string().contains("PUT /bucket"), "{conflicts:?}");
    let held = items.iter().filter(|of| of["outcome"] == "held").count();
    let seeds = temblor.read("seeds");
    let first = seeds.lines().next().unwrap();
    assert!(held >= 2 && seeds.lines().filter(|seed| *seed == first).count() >= held, "{held}: {seeds}");
}

fn random_path() {
    let temblor =
        orders("", "test = [{ name = 'load', when = 'during', judges = true, command = [RUN, 'web1', 'slug'] }]");
    let ended = temblor.run("run orders.toml --nemesis call --for 1h --fail-fast --jobs 1 --seed 1").expect(1);
    assert_says(&ended, "done, but closed at #1");
}

fn suite(name: &str, words: &str) {
    let temblor = searched(name);
    let runs = temblor.json_lines("results/latest/runs.jsonl");
    let folder = runs.iter().find(|run| run["failure"].is_object()).unwrap()["folder"].as_str().unwrap();
    assert_says(&temblor.run(&format!("explain results/latest/{folder}")), words);
    let items = temblor.json_lines("results/latest/worklist.jsonl");
    assert!(items.iter().any(|of| of["item"].as_str().unwrap().starts_with("done, but closed at #32")));
    assert!(!json!(items).to_string().contains("hunter2"));
}

fn script(program: &str) {
    let temblor = Temblor::new();
    temblor.write("peers.py", program);
    temblor.write(
        "peers.toml",
        "format = 1\nabout = 'a'\nnodes = 1\nnemesis = ['partition', 'call']\nmodel.settle = '200ms'\nready.port = 80\n\
         process = [{ name = 'a', command = ['python3', '{here}/peers.py'] }]\ntest = [{ name = 'up', command = ['true'] }]",
    );
    temblor.run_in_time(&format!("up peers.toml -- python3 peers.py {}", env!("CARGO_BIN_EXE_temblor")), 0);
}
