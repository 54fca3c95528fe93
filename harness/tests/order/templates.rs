//! The output of `temblor new system` for a broadcast, a broker, a work queue, an election and a singleton works as it is.

use serde_json::json;

use super::{assert_says, property, verdict};
use crate::command::Temblor;
use crate::runner::Need;

const QUIET: &str = "run my-test/my.toml --nodes 2 --nemesis none --time-limit 0.3 --settle 0.5";

/// A description from a template, for daemons that only run these commands.
fn described(flag: &str, commands: &str) -> Temblor {
    let temblor = Temblor::new();
    temblor.write("node.sh", format!("{commands}; touch up; exec sleep 99"));
    temblor.run(&format!("new system my {flag} -- sh node.sh {{number}}")).expect(0);

    let description = temblor.read("my-test/my.toml").replacen("about =", "ready = ['test', '-e', 'up']\nabout =", 1);
    temblor.write("my-test/my.toml", description);
    temblor
}

#[apply(trial!)]
#[needs(Need::Machines)]
fn the_template_for_an_election_compares_terms() {
    for (term, code, text) in [("$1", 0, "one-leader-per-term held"), ("7", 1, "VIOLATION of one-leader-per-term")] {
        let temblor = described("--election", &format!("echo became leader in term {term}"));
        assert_says(&temblor.run_in_time(QUIET, code), text);
    }
}

#[apply(trial!)]
#[needs(Need::Machines)]
fn the_template_for_a_broadcast_finds_a_swap_and_the_files_name_its_ids_and_form() {
    let temblor = described("--broadcast", "[ $1 = 2 ] || { echo sent a; echo sent b; }; echo got b; echo got a");
    assert_says(&temblor.run_in_time(QUIET, 1), "VIOLATION of fifo-order");

    let verdict = verdict(&temblor);
    assert_eq!(property(&verdict, "fifo-order")["witnesses"][0]["message_ids"], json!(["b", "a"]));
    assert!(temblor.read("results/latest/report.html").contains("of its sender (no gaps)."));

    temblor.run_in_time(&format!("{QUIET} --fifo-gaps allowed"), 1);
    assert!(temblor.read("results/latest/report.html").contains("no earlier message of its sender (gaps allowed)."));
}

#[apply(trial!)]
#[needs(Need::Machines)]
fn a_stray_match_in_another_stream_is_quoted() {
    let sender = "echo sent a; echo sent b; echo join sent to n2 timed out >&2";
    let temblor = described("--broadcast", &format!("[ $1 = 2 ] || {{ {sender}; }}; echo got a; echo got b"));

    let ended = temblor.run_in_time(&format!("{QUIET} --require fifo-order"), 3);
    assert_says(&ended, "n1's `broadcast` lines are in several streams");
    assert_says(&ended, r#"nodes/n1.my.log:1: "join sent to n2 timed out""#);
}

#[apply(trial!)]
#[needs(Need::Machines, Need::Program("/usr/sbin/mosquitto"), Need::Program("mosquitto_sub"))]
fn the_template_for_a_broker_tells_a_restart_from_a_loss() {
    for (fault, code, text) in [("kill", 0, "fifo-order held"), ("pause", 1, "in one session, but never")] {
        let temblor = Temblor::new();
        let limits = if code == 1 { "max_queued_messages 1\nmax_inflight_messages 1\n" } else { "" };
        temblor.write("m.conf", format!("listener 1883\nallow_anonymous true\n{limits}"));
        temblor.run("new system my --broker -- /usr/sbin/mosquitto -c m.conf").expect(0);

        let fault = json!({ "id": 1, "when": { "at_us": 2_000_000 }, "for_us": 2_000_000, "fault": { fault: { "node": "sub1" } } });
        temblor.write_plan("my-test/my.toml --time-limit 5 --settle 2", &json!({ "faults": [fault] }));
        assert_says(&temblor.run_in_time("run my-test/my.toml --plan plan.json", code), text);
    }
}

#[apply(trial!)]
#[needs(Need::Machines, Need::Program("redis-server"))]
fn the_template_for_a_work_queue_finds_a_lost_job() {
    for (filter, code, text) in [("*", 0, "validity held"), ("*[!7]", 1, "VIOLATION of validity")] {
        let temblor = Temblor::new();
        let take = "job=$(redis-cli -h $SERVER BLPOP jobs 0 | tail -1)";
        // The worker is written after the description, as by a user who first looks at which lines to log.
        temblor.run("new system my --work-queue -- sh worker.sh").expect(0);
        temblor.write("worker.sh", format!("while {take}; do case $job in {filter}) echo handled $job;; esac; done"));
        assert_says(&temblor.run_in_time("run my-test/my.toml --nemesis none --time-limit 1 --settle 2", code), text);

        if code == 1 {
            assert_says(&temblor.run("explain results/latest"), "missing at worker1, worker2 (2 nodes)");
        }
    }
}

#[apply(trial!)]
#[needs(Need::Machines, Need::Program("redis-server"))]
fn the_template_for_a_singleton_finds_two_active_copies() {
    for (option, code, text) in [("NX", 0, "eventual-leadership held"), ("", 1, "VIOLATION of one-leader-at-a-time")] {
        let temblor = Temblor::new();
        let lock = format!("redis-cli -h $SERVER SET lock 1 {option} | grep -q OK");
        temblor
            .write("app.sh", format!("if {lock}; then echo became active; else echo standing by; fi; exec sleep 99"));
        temblor.run("new system my --singleton -- sh app.sh").expect(0);
        assert_says(&temblor.run_in_time("run my-test/my.toml --nemesis none --time-limit 1 --settle 2", code), text);
    }
}

#[apply(trial!)]
#[needs(Need::Machines)]
fn a_last_session_that_never_gets_anything_is_not_ok() {
    let sender = "touch up; for id in $(seq 999); do echo sent $id; sleep 0.01; echo got $id; sleep 0.01; done";
    let temblor = described("--broadcast", &format!("[ $1 = 2 ] || {{ {sender}; }}; echo got 1; echo installed view"));
    let description = temblor
        .read("my-test/my.toml")
        .replace("# subscriptions", "subscriptions")
        .replace("# session", "session")
        .replace("\"agreement\",", "");
    temblor.write("my-test/my.toml", description);

    let ended = temblor.run_in_time("run my-test/my.toml --nodes 2 --nemesis none --time-limit 1 --settle 3", 1);
    assert_says(&ended, "n2 got neither");
}
