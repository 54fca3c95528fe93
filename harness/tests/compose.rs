//! `temblor new system --from`: what a compose file becomes. Nothing here needs Compose or an image.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use expect_test::{Expect, expect, expect_file};
use serde_json::{Value, json};
use toml::Table;

use crate::command::{Ended, Temblor, link};

const NEW: &str = "new system s --from compose.json";

fn translate(temblor: &Temblor, services: &Value) -> Ended {
    temblor.write("compose.json", json!({ "name": "p", "services": services }).to_string());
    temblor.run(NEW)
}

fn description(temblor: &Temblor) -> Value {
    json!(temblor.read("s-test/s.toml").parse::<Table>().expect("a description is TOML"))
}

fn translated(services: &Value) -> Value {
    let temblor = Temblor::new();
    translate(&temblor, services).expect(0);
    description(&temblor)
}

/// Compares the roles, each with its nodes and what it waits for, and the places of the jobs.
fn check(services: &Value, expected: &Expect) {
    let description = translated(services);
    let each = |list: &Value, key: &str| {
        let values = list.as_array().into_iter().flatten().map(|entry| entry.pointer(key).and_then(Value::as_str));
        Vec::from_iter(values.flatten()).join(" ")
    };
    let mut text = String::new();
    for (name, role) in description["role"].as_object().expect("there are roles") {
        text += &format!("{name}: {}; faulty {}", each(&role["node"], "/hosts/0"), role["faulty"].as_str().unwrap());
        text += if role["in-turn"] == true { "; in turn" } else { "" };
        let sidecars = if role["process"][1].is_null() { String::new() } else { each(&role["process"], "/name") };
        let parts = [
            ("after", each(&role["after"], "")),
            ("after the start of", each(&role["after-start"], "")),
            ("prepared by", each(&role["prepare"], "/image")),
            ("runs", sidecars),
        ];
        text.extend(parts.iter().filter(|(_, names)| !names.is_empty()).map(|(key, names)| format!("; {key} {names}")));
        text += "\n";
    }
    for step in description["setup"].as_array().into_iter().flatten() {
        text +=
            &format!("set-up on {}: {}\n", step["on"].as_str().unwrap(), step["image"].as_str().unwrap_or("health"));
    }
    expected.assert_eq(&text);
}

#[track_caller]
fn refused(temblor: &Temblor, ended: Ended, words: &str) {
    let said = ended.expect(2).said();
    assert!(said.contains(words), "{said}");
    assert!(!temblor.file("s-test").exists(), "something was written");
}

fn bind(source: &str, target: &str) -> Value {
    json!({ "type": "bind", "source": source, "target": target })
}

fn volume(source: &str, target: &str) -> Value {
    json!({ "type": "volume", "source": source, "target": target })
}

fn waits(service: &str, condition: &str) -> Value {
    json!({ service: { "condition": format!("service_{condition}") } })
}

fn flat(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

#[apply(trial!)]
fn a_cluster_with_a_job_and_a_test_becomes_a_description_with_copies_of_its_files() {
    let temblor = Temblor::new();
    temblor.write("compose.json", include_str!("compose/store.json"));
    temblor.write("store.conf", "allow 172.30.0.0/24\nseed 172.30.0.10\nother 172.30.0.100\n");
    temblor.write("token", "word");
    fs::set_permissions(temblor.file("store.conf"), fs::Permissions::from_mode(0o640)).unwrap();
    let out = flat(&temblor.run(&format!("{NEW} --test suite")).expect(0).out);
    let text = temblor.read("s-test/s.toml");
    expect_file!["compose/store.toml"].assert_eq(&text);
    assert_eq!(temblor.read("s-test/files/token"), "word");
    assert!(temblor.read("s-test/campaign.toml").contains("\"s.toml\""));
    let remarks =
        text.lines().skip_while(|line| !line.contains("Left for you")).map_while(|line| line.strip_prefix('#'));
    assert!(out.contains(&flat(&String::from_iter(remarks))), "the output has each comment: {out}");
}

#[apply(trial!)]
fn services_that_differ_in_a_number_or_as_primary_and_replica_are_one_role() {
    let (db, other) = (json!({ "image": "db:1" }), json!({ "image": "other" }));
    let replica = json!({ "image": "pg", "depends_on": waits("pg-primary", "started") });
    let services = json!({
        "db10": db, "db2": db, "db1": { "image": "db:2" }, "db3": other, "pg-a-replica": other,
        "pg-arbiter": replica, "pg-replica-1": replica, "pg-primary": { "image": "pg" },
        "shard1-a": db, "shard1-b": db, "shard2-a": db, "shard2-b": db,
        "lb": { "image": "haproxy" }, "all": { "image": "web", "scale": 2 }, "off": { "image": "web", "scale": 0 },
    });
    check(
        &services,
        &expect![[r#"
        db-node: db1 db2 db10; faulty minority
        db3: db3; faulty all
        lb: lb; faulty none
        pg: pg-primary pg-arbiter pg-replica-1; faulty minority; in turn
        pg-a-replica: pg-a-replica; faulty all
        server: p-all-1 p-all-2; faulty all-but-one
        shard1: shard1-a shard1-b; faulty all-but-one
        shard2: shard2-a shard2-b; faulty all-but-one
    "#]],
    );
}

#[apply(trial!)]
fn no_node_is_called_like_the_host_of_another() {
    let etcd = json!({ "image": "etcd" });
    check(
        &json!({ "etcd0": etcd, "etcd1": etcd, "etcd2": etcd }),
        &expect![[r#"
        etcd-node: etcd0 etcd1 etcd2; faulty minority
    "#]],
    );
}

#[apply(trial!)]
fn one_time_jobs_never_become_roles_and_daemons_with_such_names_do() {
    let script = |image: &str, text: &str| json!({ "image": image, "entrypoint": ["sh", "-c", text] });
    let services = json!({
        "db": script("db", "until psql -h x; do sleep 1; done; exec postgres"),
        "consul-bootstrap": { "image": "consul", "command": ["agent", "-bootstrap"] },
        "cassandra-seed": { "image": "cassandra" },
        "db-init": { "image": "by-name", "depends_on": waits("db", "started") },
        "topics": script("by-program", "echo 'a; server'\nkafka-topics.sh --bootstrap-server db:1 --create\necho done"),
        "rs": script("by-document", "mongosh --host db <<EOF\nrs.initiate();\nserver\nEOF"),
        "cluster": { "image": "by-verb", "command": ["init", "--host=db"] },
        "marked": { "image": "by-label", "labels": { "temblor.as": "job" }, "depends_on": waits("db", "started") },
        "setup": script("stays", "psql -h db; tail -f /dev/null"),
        "toolbox": { "image": "idle", "command": ["sleep", "infinity"] },
        "tests": { "image": "suite" },
        "kafka-ui": { "image": "ui", "privileged": true },
    });
    check(
        &services,
        &expect![[r#"
        cassandra-seed: cassandra-seed; faulty all
        consul-bootstrap: consul-bootstrap; faulty all
        db: db; faulty all
        setup: setup; faulty none
        set-up on db.first: by-verb
        set-up on db.first: by-name
        set-up on db.first: by-label
        set-up on db.first: by-document
        set-up on db.first: by-program
    "#]],
    );
}

#[apply(trial!)]
fn a_circle_of_roles_loses_its_weakest_dependency_and_no_role_waits_for_health_that_needs_it() {
    let services = json!({
        "a1": { "image": "a" },
        "a2": { "image": "a", "depends_on": waits("b", "started") },
        "b": { "image": "b", "depends_on": waits("a1", "healthy") },
        "left": { "image": "m", "healthcheck": { "test": ["CMD", "join", "right:1"] } },
        "right": { "image": "m", "depends_on": waits("left", "started") },
        "agent": { "image": "agent", "network_mode": "service:b" },
    });
    check(
        &services,
        &expect![[r#"
        a: a1 a2; faulty all-but-one
        b: b; faulty all; after a; runs b agent
        left: left; faulty all
        right: right; faulty all; after the start of left
    "#]],
    );
}

#[apply(trial!)]
fn a_job_that_fills_a_volume_prepares_each_node_unless_its_result_is_random() {
    let with = |command: &str| {
        let node = json!({ "image": "db", "volumes": [volume("v", "/conf")], "depends_on": waits("fill", "completed_successfully") });
        let job = json!({ "image": "tool", "command": [command, "/out/x"], "volumes": [volume("v", "/out")] });
        translated(&json!({ "db1": node, "db2": node, "fill": job }))["role"]["db"].clone()
    };
    let role = with("render");
    assert_eq!(role["prepare"], json!([{ "image": "tool", "all": ["render", "/conf/x"], "data": ["/conf"] }]));
    assert_eq!(role["process"][0]["data"], json!(["/conf"]));
    let role = with("openssl");
    assert_eq!(role["prepare"], Value::Null);
    assert_eq!(role["process"][0]["file"], json!([{ "path": "/conf", "source": "{here}/files/volumes/v" }]));
}

#[apply(trial!)]
fn without_a_test_only_checks_that_can_fail_are_written() {
    let last = |service: Value| translated(&json!({ "app": service }))["test"][2]["command"].to_string();
    let checked =
        |test: &str| json!({ "image": "x", "expose": ["81"], "healthcheck": { "test": ["CMD-SHELL", test] } });
    assert!(last(checked("ping || exit 1")).contains("ping"));
    for always in ["exit 0", "echo ok", "ping || true"] {
        assert!(last(checked(always)).contains("app/81"), "{always}");
    }
    assert!(last(json!({ "image": "x" })).contains("exit 1"));
}

#[apply(trial!)]
fn a_test_that_is_no_service_is_a_command_unless_it_is_a_misspelt_one() {
    let temblor = Temblor::new();
    temblor.write("compose.json", json!({ "services": { "db": { "image": "db" } } }).to_string());
    refused(
        &temblor,
        temblor.run(&format!("{NEW} --test no-such-suite")),
        "neither a service in this file nor a program",
    );
    temblor.run(&format!("{NEW} --test ./check.sh")).expect(0);
    let tests = description(&temblor)["test"].clone();
    assert_eq!([0, 1, 2].map(|at| tests[at]["when"].clone()), ["before", "during", "after"]);
    assert_eq!(tests[2]["command"], json!(["./check.sh"]));
}

#[apply(trial!)]
fn texts_stay_text() {
    let temblor = Temblor::new();
    let texts = ["\"\"\"\n[role.x]\n\\ ''' \u{1b}[2J\r\n\"", "a\n", "it's \"\u{202e}", "{\"a\": {1...4}}"];
    let service = json!({
        "image": "x", "command": texts, "odd\nformat = 2\u{1b}[2J": 1,
        "environment": { "A": "$$$$ $${data} {adress} {Db.address}", "a.b c": "" },
    });
    let out = translate(&temblor, &json!({ "a\n[b]": service })).expect(0).out;
    assert!(!(out + &temblor.read("s-test/s.toml")).contains(['\u{1b}', '\u{202e}', '\r']));
    let process = &description(&temblor)["role"]["a-b"]["process"][0];
    assert_eq!(process["command"], json!(texts));
    assert_eq!(
        process["environment"],
        json!({ "A": "$$ ${brace}data} {brace}adress} {brace}Db.address}", "a.b c": "" })
    );
}

#[apply(trial!)]
fn a_folder_of_the_host_is_data_or_a_copy_and_an_archive_stays_where_it_is() {
    let temblor = Temblor::new();
    for folder in ["empty", "seeded", "conf"] {
        fs::create_dir(temblor.file(folder)).unwrap();
    }
    ["empty/.gitkeep", "seeded/a", "conf/b", "db.tar"].iter().for_each(|file| temblor.write(file, "x"));
    let volumes =
        [("empty", "/a"), ("absent", "/b"), ("seeded", "/data"), ("conf", "/etc/db"), ("lost.conf", "/x.conf")];
    let volumes = volumes.map(|(source, target)| bind(source, target));
    let out = translate(&temblor, &json!({ "db": { "image": "db.tar", "volumes": volumes } })).expect(0).out;
    let process = &description(&temblor)["role"]["db"]["process"][0];
    assert_eq!((&process["image"], &process["data"]), (&json!("{here}/../db.tar"), &json!(["/a", "/b", "/data"])));
    assert_eq!([0, 1, 2].map(|at| process["file"][at]["path"].clone()), ["/data", "/etc/db", "/x.conf"]);
    assert_eq!(temblor.read("s-test/files/conf/b"), "x");
    assert!(flat(&out).contains("./lost.conf was not found"), "{out}");
}

#[apply(trial!)]
fn the_host_and_bad_input_are_refused_by_name_and_nothing_is_written() {
    let (temblor, outside) = (Temblor::new(), tempfile::tempdir().unwrap());
    fs::write(outside.path().join("x"), "x").unwrap();
    link(outside.path(), &temblor.file("away"));
    fs::create_dir(temblor.file("round")).unwrap();
    link(Path::new("."), &temblor.file("round/again"));
    fs::File::create(temblor.file("large")).unwrap().set_len(65 << 20).unwrap();
    for (key, value, words) in [
        ("privileged", json!(true), "services.db.privileged"),
        ("devices", json!([{ "source": "/dev/x" }]), "services.db.devices"),
        ("pid", json!("host"), "services.db.pid is host"),
        ("network_mode", json!("host"), "services.db.network_mode is host"),
        ("network_mode", json!("service:gone"), "there is no service gone"),
        ("volumes", json!([bind("engine.sock", "/s")]), "services.db.volumes includes engine.sock"),
        ("volumes", json!([bind(outside.path().to_str().unwrap(), "/etc/x")]), "is outside the Compose file"),
        ("volumes", json!([bind("away", "/etc/x")]), "./away is a symlink that points outside"),
        ("volumes", json!([bind("round", "/etc/x")]), "32 levels"),
        ("volumes", json!([bind("large", "/etc/x")]), "the limit of 64 MB"),
        ("command", json!("serve"), "services.db.command: invalid type"),
        ("restart", json!("often"), "services.db.restart"),
        ("healthcheck", json!({ "interval": "soon" }), "services.db.healthcheck.interval"),
        ("image", json!("db:"), "is not a valid image name"),
        ("scale", json!(1_000_000_000), "at most 100 nodes"),
        ("labels", json!({ "temblor.as": "job" }), "none of the enabled services is a daemon"),
    ] {
        let mut service = json!({ "image": "db" });
        service[key] = value;
        refused(&temblor, translate(&temblor, &json!({ "db": service })), words);
    }
    for (text, words) in
        [("{\n\"services\": ", "line 2"), ("[]", "no services"), (&" ".repeat(5 << 20), "limit of 4 MB")]
    {
        temblor.write("compose.json", text);
        refused(&temblor, temblor.run(NEW), words);
    }
}

#[apply(trial!)]
fn compose_sees_only_the_variables_that_are_passed() {
    let temblor = Temblor::new();
    let new = |flags: &str| {
        temblor.shell(&format!("PATH=$PWD/bin A=a B=b C=c ./temblor new system s --from compose.yaml {flags}"))
    };
    temblor.write("compose.yaml", "services:\n");
    refused(&temblor, new(""), "reading YAML needs `docker compose`");
    fs::create_dir(temblor.file("bin")).unwrap();
    let script = r#"#!/bin/sh
        case "$*" in
        version*) echo 2.30.0;;
        *--variables*) echo '{"A": {}, "B": {}, "C": {}}';;
        *--environment*) ;;
        *--profile*) echo '{"services": {"db": {"image": "db", "command": ["'"$A-$B-$C-$D"'"]}, "x": {"image": "x", "profiles": ["y"]}}}';;
        *) printf '%s\n' 'level=warning msg="The \"B\" variable is not set."' >&2; echo '{"services": {"db": {}}}';;
        esac"#;
    // Another thread's child could hold a file open that this process wrote, and then it can't be executed.
    temblor.write("script", script);
    temblor.shell("cp script bin/docker-compose && chmod +x bin/docker-compose").expect(0);
    refused(&temblor, new("--env TEMBLOR_UNSET"), "your shell has no such variable");
    let out = flat(&new("--env A --env D=d").expect(0).out);
    assert_eq!(description(&temblor)["role"]["db"]["process"][0]["command"], json!(["a---d"]));
    for words in ["B: not set", "C: the value in your shell was not used", "x: the whole service (its profile is off"] {
        assert!(out.contains(words), "{out}");
    }
}

#[apply(trial!)]
fn the_incarnation_of_a_container_becomes_keys_of_its_process() {
    let check = json!({ "test": ["CMD-SHELL", "ping"], "interval": "1m0.5s", "timeout": "250ms", "retries": 7 });
    let roles = &translated(&json!({
        "a": { "image": "a", "restart": "on-failure:3", "init": true, "tmpfs": ["/tmp:size=1m"], "healthcheck": check },
        "b": { "image": "b", "restart": "no", "deploy": { "restart_policy": { "delay": "2s" } },
               "healthcheck": { "disable": true }, "depends_on": waits("a", "healthy") },
    }))["role"];
    let [a, b] = ["a", "b"].map(|name| &roles[name]["process"][0]);
    assert_eq!(
        json!([a["restart"], a["init"], a["tmpfs"]]),
        json!([{ "when": "on-failure", "attempts": 3 }, true, ["/tmp"]])
    );
    assert_eq!(json!([b["restart"], roles["b"]["ready"]]), json!([{ "when": "always", "delay": "2s" }, null]));
    let ready = ["shell", "interval", "timeout", "retries"].map(|key| &roles["a"]["ready"][key]);
    assert_eq!(json!(ready), json!(["ping", "60.5s", "0.25s", 7]));
}

#[apply(trial!)]
fn published_ports_are_on_localhost_and_so_is_the_port_of_a_command() {
    let ports = json!([{ "target": 80, "published": "8000-8001" }, { "target": 53, "published": 5353, "protocol": "udp" }, { "target": 9 }]);
    let expected = json!([
        { "port": 8000, "node": "web1", "to": 80 }, { "port": 5353, "node": "web1", "to": 53, "protocol": "udp" },
        { "port": 8001, "node": "web2", "to": 80 },
    ]);
    assert_eq!(translated(&json!({ "web": { "image": "web", "scale": 2, "ports": ports } }))["localhost"], expected);
    let temblor = Temblor::new();
    temblor.run("new system s --test true -- sleep 7000").expect(0);
    assert_eq!(description(&temblor)["localhost"], json!([7000]));
}

#[apply(trial!)]
fn the_port_that_a_server_is_given_beats_its_usual_one() {
    for (script, port) in
        [("serve $$PORT", 7001), ("serve --port $${OTHER:-7002}", 7002), ("serve /etc/a.conf", 7003), ("serve", 6379)]
    {
        let temblor = Temblor::new();
        temblor.write("a.conf", "# port 1\nport 7003\n");
        let service = json!({
            "image": "redis", "command": ["sh", "-c", script], "environment": { "PORT": "7001" },
            "ports": [{ "target": 6379, "published": "7001" }], "volumes": [bind("a.conf", "/etc/a.conf")],
        });
        translate(&temblor, &json!({ "redis": service })).expect(0);
        assert_eq!(description(&temblor)["role"]["redis"]["ready"]["port"], port, "{script}");
    }
}

#[apply(trial!)]
fn a_console_is_kept_if_its_script_works_on_the_system() {
    for (script, is_kept) in [("join db; sleep infinity", true), ("echo db >/tmp/conf; /app/console", false)] {
        let services = json!({ "db": { "image": "db" }, "console": { "image": "x", "command": ["sh", "-c", script] } });
        assert_eq!(translated(&services)["role"]["console"].is_object(), is_kept, "{script}");
    }
}

#[apply(trial!)]
fn a_byte_order_mark_is_skipped_and_a_limit_above_that_of_the_host_is_left_to_do() {
    let temblor = Temblor::new();
    let service = json!({ "image": "redis", "ulimits": { "memlock": { "soft": -1, "hard": -1 } } });
    temblor.write("compose.json", format!("\u{feff}{}", json!({ "services": { "db": service } })));
    let out = flat(&temblor.shell(&format!("ulimit -l 8; temblor {NEW}")).expect(0).out);
    assert!(
        out.contains("Left for you to do: - db: ulimits.memlock is unlimited, but the host's limit is 8192"),
        "{out}"
    );
}
