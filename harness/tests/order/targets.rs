//! When generated faults begin, and what they hit, in systems of servers and clients that only log.

use serde_json::{Value, json};

use super::{assert_says, describe};
use crate::command::Temblor;
use crate::runner::Need;

const QUEUE: &str = "consumer-groups = ['worker']\npromises.logs = ['validity']\n\
    [role.server]\nprocess = [{ name = 'server', command = ['sleep', '99'] }]\n\
    [role.producer]\nprocess = [{ name = 'producer', command = ['echo', '{server.first.address}'], broadcast = ['sent <id>'] }]\n\
    [role.worker]\nnodes = 2\n\
    process = [{ name = 'worker', command = ['echo', '{server.first.address}'], deliver = ['got <id>'] }]\n";

/// The ops of the latest run.
pub(super) fn ops(temblor: &Temblor) -> Vec<Value> {
    temblor.read("results/latest/history.jsonl").lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

fn first_index(temblor: &Temblor, f: &str) -> u64 {
    ops(temblor).iter().find(|op| op["f"] == f).unwrap()["index"].as_u64().unwrap()
}

#[apply(trial!)]
#[needs(Need::Machines)]
fn generated_faults_wait_for_a_slow_starter_but_stored_ones_do_not() {
    let messages = "broadcast = ['sent <id>']\ndeliver = ['got <id>']\nsubscribed = ['subscribed']";
    for (keys, promise, patterns, lines, f) in [
        ("subscriptions = 'from-now'", "no-creation", messages, "echo sent $n; echo got $n", "deliver"),
        ("", "eventual-leadership", "leader = ['won <term>']", "echo won $n", "leader"),
    ] {
        let temblor = Temblor::new();
        temblor.write("app.sh", format!("echo subscribed; sleep 3; for n in $(seq 999); do {lines}; sleep 0.2; done"));
        describe(
            &temblor,
            &format!(
                "nodes = 1\n{keys}\npromises.logs = ['{promise}']\n[[process]]\nname = 'app'\n\
                 command = ['sh', '{{here}}/app.sh']\nflushed = true\n{patterns}"
            ),
        );
        let drawn = temblor.run("plan my.toml --nemesis pause --time-limit 1 --seed 1").expect(0).out;
        temblor.write("plan.json", &drawn);
        temblor.run("run my.toml --plan plan.json --settle 3");
        assert!(first_index(&temblor, f) < first_index(&temblor, "pause"));

        temblor.write("plan.json", drawn.replace(r#","warms_up":true"#, ""));
        temblor.run("run my.toml --plan plan.json --settle 3");
        assert!(first_index(&temblor, f) > first_index(&temblor, "pause"));
    }
}

#[apply(trial!)]
#[needs(Need::Machines)]
fn the_wait_for_a_working_system_is_bounded() {
    let temblor = Temblor::new();
    let process = "[[process]]\nname = 'app'\ncommand = ['sleep', '99']\nleader = ['won <term>']";
    describe(&temblor, &format!("nodes = 1\npromises.logs = ['one-leader-per-term']\n{process}"));
    let ended = temblor.run("run my.toml --nemesis pause --time-limit 1 --seed 1 --init-timeout 2");
    assert_says(&ended, "the faults began before a node had claimed to lead");
}

#[apply(trial!)]
fn a_plan_names_the_roles_that_it_takes_for_servers() {
    let temblor = Temblor::new();
    describe(&temblor, QUEUE);
    assert_says(&temblor.run("plan my.toml --seed 1").expect(0), "servers: server; clients: producer, worker");
}

#[apply(trial!)]
fn the_workers_are_paused_before_the_first_crash_of_their_server() {
    let temblor = Temblor::new();
    describe(&temblor, QUEUE);
    for seed in 1..=10 {
        let drawn = temblor.run(&format!("plan my.toml --nemesis kill:server --time-limit 10 --seed {seed}")).expect(0);
        let plan: Value = serde_json::from_str(&drawn.out).unwrap();
        let faults = plan["faults"].as_array().unwrap();
        let at_us = |fault: &Value| fault["when"]["at_us"].as_u64().unwrap_or(0);

        let kills_us = Vec::from_iter(faults.iter().filter(|fault| fault["fault"].get("pause").is_none()).map(at_us));
        for worker in ["worker1", "worker2"] {
            let pause = faults.iter().find(|fault| fault["fault"]["pause"]["node"] == worker).unwrap();
            let paused = at_us(pause) + 100_000..at_us(pause) + pause["for_us"].as_u64().unwrap();
            assert!(kills_us.iter().any(|kill_us| paused.contains(kill_us)), "{}", drawn.out);
        }
    }
}

#[apply(trial!)]
#[needs(Need::PYTHON, Need::Machines)]
fn a_run_is_extended_with_links_that_carry_traffic() {
    let temblor = Temblor::new();
    let send = "import socket, sys, time\nlink = socket.socket(type=socket.SOCK_DGRAM)\n\
                for n in range(9999):\n    link.sendto(b'.', (sys.argv[1], 7000))\n    \
                print(f'sent {sys.argv[2]}-{n}\\ngot {sys.argv[2]}-{n}')\n    time.sleep(0.05)\n";
    temblor.write("app.py", send);
    describe(
        &temblor,
        "promises.logs = ['no-creation']\n[role.server]\nprocess = [{ name = 'server', command = ['sleep', '99'] }]\n\
         [role.app]\nnodes = 2\n[[role.app.process]]\nname = 'app'\nbroadcast = ['sent <id>']\ndeliver = ['got <id>']\n\
         command = ['python3', '{here}/app.py', '{server.first.address}', '{name}']\nflushed = true",
    );
    let cut = json!({ "partition": { "mode": "drop", "cut": [["app1", "app2"], ["app2", "app1"]] } });
    let faults = json!([{ "id": 1, "when": { "at_us": 0 }, "for_us": 200_000, "fault": cut }]);
    let surroundings = json!({ "overtime_us": 15_000_000, "warms_up": true });
    let keys = json!({ "faults": faults, "requested": ["partition"], "surroundings": surroundings });
    temblor.write_plan("my.toml --time-limit 0.5", &keys);
    assert_says(&temblor.run_in_time("run my.toml --plan plan.json", 0), "extended by 1 more fault");
}
