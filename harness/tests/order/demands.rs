//! What a run finds out or demands about programs that only log: outcomes of sends, flushing, and work after `settle`.

use serde_json::{Value, json};

use super::{assert_says, describe};
use crate::command::Temblor;
use crate::runner::Need;

pub(super) const DURABLE: &str = "promises.logs = ['validity', 'no-creation']";
pub(super) const LIVE: &str = "subscriptions = 'from-now'\npromises.logs = ['fifo-order', 'no-creation']";
pub(super) const FLUSHED: &str = "flushed = true";
pub(super) const OUTCOMES: &str = "acknowledged = ['confirmed <id>']\nabandoned = ['gave up <id>']";
pub(super) const PLAIN_OK: &str = "OK: every promised property held";

pub(super) fn kill(id: u64, node: &str, at_ms: u64) -> Value {
    json!({ "id": id, "when": { "at_us": at_ms * 1_000 }, "for_us": 100_000, "fault": { "kill": { "node": node } } })
}

/// Describes nodes that run this shell script, with their number as `$1`, and log an election.
fn election(script: &str, keys: &str) -> Temblor {
    let temblor = Temblor::new();
    temblor.write("node.sh", format!("{script}; exec sleep 99"));
    describe(
        &temblor,
        &format!(
            "promises.logs = ['eventual-leadership', 'one-leader-in-the-end']\n[[process]]\nname = 'app'\n\
         command = ['sh', '{{here}}/node.sh', '{{number}}']\nleader = ['won <term>']\nsteps-down = ['resigned']\n{keys}"
        ),
    );
    temblor
}

#[apply(trial!)]
#[needs(Need::Machines)]
fn an_election_under_way_gets_another_settle() {
    // The demand lasts from about 3 s to 6 s.
    for (successor, code) in [("sleep 4.5; echo won 2", 0), ("true", 1)] {
        let temblor =
            election(&format!("if [ $1 = 1 ]; then echo won 1; sleep 0.5; echo resigned; else {successor}; fi"), "");
        let ended = temblor.run_in_time("run my.toml --nodes 2 --nemesis none --time-limit 0.1 --settle 3", code);
        assert_says(&ended, ["eventual-leadership held", "VIOLATION of eventual-leadership"][code as usize]);
    }
}

#[apply(trial!)]
#[needs(Need::Machines)]
fn a_restart_does_not_hide_a_long_time_without_one_leader() {
    // The kill of n1 ends the first stretch, and its second life leads.
    for (first_incarnation, other, keys, code, text) in [
        ("echo won 1; echo resigned", "true", FLUSHED, 1, "elected no leader"),
        ("echo won 1; echo resigned", "true", "", 3, FLUSHED),
        ("echo won 1", "echo won 2; sleep 4; echo resigned", FLUSHED, 1, "both stayed leaders"),
        ("echo won 1", "echo won 2; sleep 0.5; echo resigned", FLUSHED, 0, PLAIN_OK),
    ] {
        let script = format!(
            "if [ $1 = 2 ]; then {other}; elif [ -e old ]; then echo won 3; else touch old; {first_incarnation}; fi"
        );
        let temblor = election(&script, keys);
        temblor.write_plan("my.toml --nodes 2 --time-limit 4", &json!({ "faults": [kill(1, "n1", 3_000)] }));
        assert_says(&temblor.run_in_time("run my.toml --plan plan.json", code), text);
    }
}

#[apply(trial!)]
#[needs(Need::Machines)]
fn a_buffered_log_that_lacks_its_end_proves_nothing_about_leaders() {
    let one = "[ $1 = 1 ] && echo won 1 && echo resigned || echo won 2";
    let none = "echo won $1; echo resigned";
    let two = "echo won $1";
    for (script, flushed_code) in [(one, 0), (none, 1), (two, 1)] {
        let run = "run my.toml --nodes 2 --nemesis none --time-limit 0.1";
        election(script, FLUSHED).run_in_time(run, flushed_code);
        assert_says(&election(script, "flushed = false").run_in_time(run, 3), "n1 buffers its log");
    }
}

#[apply(trial!)]
#[needs(Need::Machines)]
fn a_buffered_log_that_ends_between_two_leaders_is_no_violation() {
    let script = "[ $1 = 2 ] || { echo won 1; trap 'echo resigned; exit' TERM; sleep 99 & wait; }";
    let ended =
        election(script, "flushed = false").run_in_time("run my.toml --nodes 2 --nemesis none --time-limit 0.1", 3);
    assert_says(&ended, "n1 buffers its log");
}

#[apply(trial!)]
#[needs(Need::Machines)]
fn a_claim_ends_with_the_kill_of_its_daemon() {
    for (other, code) in [("true", 1), ("sleep 1; echo won 2", 0)] {
        let script = format!("if [ $1 = 2 ]; then {other}; elif mkdir old; then echo won 1; fi");
        let temblor = election(&script, FLUSHED);
        let mut fault = kill(1, "n1", 500);
        fault["on"] = json!("node.app");
        temblor.write_plan("my.toml --nodes 2 --time-limit 1", &json!({ "faults": [fault] }));
        temblor.run_in_time("run my.toml --plan plan.json", code);
    }
}

#[apply(trial!)]
#[needs(Need::Machines)]
fn a_flush_at_sigterm_does_not_make_a_log_flushed() {
    let temblor = election(
        "echo >>lives; [ $1 != 1 ] || trap 'echo won $(wc -l <lives); sleep 0.3; exit' TERM; sleep 99 & wait; exit",
        "",
    );
    let mut fault = kill(1, "n1", 500);
    fault["fault"] = json!({ "shutdown": { "node": "n1" } });
    let keys = json!({ "faults": [fault], "faulty": ["n3"], "surroundings": { "faulty_return": true } });
    temblor.write_plan("my.toml --nodes 3 --time-limit 2", &keys);
    let ended = temblor.run("run my.toml --plan plan.json");
    super::assert_no_violation(&ended);
    assert_says(&ended, "n1 buffers its log");
}

#[apply(trial!)]
#[needs(Need::Machines)]
fn a_run_does_not_wait_for_a_restarted_daemon_while_a_node_leads() {
    let temblor = election("[ $1 = 1 ] || echo won 1", "");
    let mut fault = kill(1, "n1", 500);
    fault["on"] = json!("node.app");
    temblor.write_plan("my.toml --nodes 2 --time-limit 1", &json!({ "faults": [fault] }));
    temblor.run_in_time("run my.toml --plan plan.json", 0);

    let history = temblor.read("results/latest/history.jsonl");
    let last: Value = serde_json::from_str(history.lines().last().unwrap()).unwrap();
    // The start-up time of a node is 30 s.
    assert!(last["time"].as_u64().unwrap() < 20_000_000_000, "{last}");
}

/// Describes one daemon that sends and delivers messages, with more keys.
fn peer(temblor: &Temblor, command: &str, keys: &str) {
    describe(
        temblor,
        &format!(
            "nodes = 1\n{DURABLE}\n[[process]]\nname = 'app'\ncommand = [{command}]\n\
             broadcast = ['sent <id>']\ndeliver = ['got <id>']\n{keys}"
        ),
    );
}

#[apply(trial!)]
#[needs(Need::Machines)]
fn a_subscriber_may_miss_the_only_message_of_a_topic_only_if_it_has_reconnected() {
    // The demand begins after about 3.3 s, and the second message of `news` is the only one that it waits for.
    for (after_loss, code) in [("true", 1), ("echo subscribed", 3)] {
        let temblor = Temblor::new();
        let chatter = "for n in $(seq 999); do echo sent c$n on chat; echo got c$n on chat; sleep 0.1; done";
        let news = "echo sent 1 on news; echo got 1 on news; sleep 3.7; echo sent 2 on news";
        temblor.write("app.sh", format!("echo subscribed; ({news}; sleep 1; {after_loss}) & {chatter}"));
        describe(
            &temblor,
            &format!(
                "nodes = 1\n{LIVE}\n[[process]]\nname = 'app'\ncommand = ['sh', '{{here}}/app.sh']\n{FLUSHED}\n\
                 broadcast = ['sent <id> on <group>']\ndeliver = ['got <id> on <group>']\nsubscribed = ['subscribed']"
            ),
        );
        temblor.run_in_time("run my.toml --nemesis none --time-limit 0.3 --settle 3", code);
    }
}

#[apply(trial!)]
#[needs(Need::Machines)]
fn a_topic_that_refuses_every_send_is_in_doubt_while_another_works() {
    for (refuses, keys, code) in
        [("[ $n -gt 3 ]", "", 3), ("[ $n -gt 3 ]", "settled = true", 3), ("[ $((n % 3)) = 0 ]", "", 0)]
    {
        let temblor = Temblor::new();
        let works = "works() { echo got $1 on $2; echo confirmed $1; }";
        let round = format!(
            "echo sent a$n on news; works a$n news; echo sent b$n on orders; {refuses} && echo gave up b$n || works b$n orders"
        );
        temblor.write("app.sh", format!("{works}; for n in $(seq 999); do {round}; sleep 0.1; done"));
        describe(
            &temblor,
            &format!(
                "nodes = 1\n{keys}\n{DURABLE}\n[[process]]\nname = 'app'\ncommand = ['sh', '{{here}}/app.sh']\n{FLUSHED}\n\
                 broadcast = ['sent <id> on <group>']\ndeliver = ['got <id> on <group>']\n{OUTCOMES}"
            ),
        );
        let ended = temblor.run_in_time("run my.toml --nemesis none --time-limit 1", code);
        assert_says(&ended, if code == 0 { PLAIN_OK } else { "every send to group \"orders\" failed" });
    }
}

#[apply(trial!)]
#[needs(Need::Machines, Need::Program("cc"))]
fn a_plain_printf_is_line_buffered_unless_the_description_objects() {
    for (flags, keys, code) in [("", "", 0), ("-fsanitize=address", "", 0), ("", "environment.LD_PRELOAD = ''", 3)] {
        let temblor = Temblor::new();
        temblor.write(
            "app.c",
            "#include <stdio.h>\n#include <unistd.h>\n\
             int main(void) { for (int n = 1;; n++) { printf(\"sent %d\\ngot %d\\n\", n, n); usleep(200000); } }",
        );
        temblor.shell(&format!("cc {flags} -o app app.c")).expect(0);
        peer(&temblor, "'{here}/app'", keys);
        temblor.run_in_time("run my.toml --nemesis none --time-limit 0.5", code);
    }
}

#[apply(trial!)]
#[needs(Need::Machines)]
fn visible_buffering_overrules_the_key_with_a_note() {
    let temblor = Temblor::new();
    temblor.write(
        "app.sh",
        "for n in $(seq 99); do seq ${n}000 ${n}499 | sed 's/.*/sent &\\ngot &/' >block; cat block; sleep 0.4; done",
    );
    peer(&temblor, "'sh', '{here}/app.sh'", FLUSHED);
    assert_says(&temblor.run_in_time("run my.toml --nemesis none --time-limit 0.5", 0), "flushed = true");
}

#[apply(trial!)]
#[needs(Need::Machines)]
fn a_failure_is_not_fixed_while_its_property_is_in_doubt() {
    let temblor = Temblor::new();
    let rewrite = |count: u32, lost: u32| {
        let works = format!("echo confirmed $n; [ $n = {lost} ] || echo got $n");
        let body =
            format!("echo sent $n; if [ $n -le {count} ]; then {works}; else echo gave up $n; break; fi; sleep 0.05");
        temblor.write("app.sh", format!("for n in $(seq 999); do {body}; done; exec sleep 99"));
    };
    peer(&temblor, "'sh', '{here}/app.sh'", &format!("{FLUSHED}\n{OUTCOMES}"));
    rewrite(999, 5);
    temblor.violate_in_time("run my.toml --nemesis none --time-limit 0.5");
    temblor.run("regressions add results/latest").expect(0);

    // The program gives up a send, and falls silent.
    let verify = "regressions verify --close --new-plans 1";
    rewrite(6, 0);
    assert_says(&temblor.run(verify).expect(3), "its runs were inconclusive");

    rewrite(999, 0);
    assert_says(&temblor.run(verify).expect(0), "fixed and closed");
}

#[apply(trial!)]
#[needs(Need::PYTHON, Need::Machines)]
fn a_slower_sender_is_no_fix_but_backpressure_is() {
    let temblor = Temblor::new();
    temblor.write("bursts.py", include_str!("bursts.py"));
    peer(&temblor, "'python3', '{here}/bursts.py'", &format!("{FLUSHED}\n{OUTCOMES}"));
    let rewrite = |burst: u32, when_full: &str| temblor.write("bursts.txt", format!("{burst} {when_full}"));
    rewrite(12, "confirmed");
    temblor.violate_in_time("run my.toml --nemesis none --time-limit 0.5");
    temblor.run("regressions add results/latest").expect(0);

    let verify = "regressions verify --close --new-plans 1";
    rewrite(1, "confirmed");
    assert_says(&temblor.run(verify).expect(3), "its load is too light");

    rewrite(12, "gave up");
    assert_says(&temblor.run(verify).expect(0), "fixed and closed");
}

#[apply(trial!)]
fn keys_that_cannot_work_are_refused() {
    for (keys, text) in [
        ("acknowledged = ['confirmed']", "<id>"),
        ("probe = ['true']", "{id}"),
        ("probe = ['echo', '{id}', '{group}']", "the patterns have <group>"),
    ] {
        let temblor = Temblor::new();
        peer(&temblor, "'true'", keys);
        assert_says(&temblor.run("plan my.toml").expect(2), text);
    }
}
