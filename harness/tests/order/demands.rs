//! What a run finds out or demands about programs that only log: outcomes of sends, flushing, and work after `settle`.

use serde_json::{Value, json};

use super::{HERE, assert_says, describe};
use crate::command::Temblor;
use crate::runner::{Need, Trial};

const DURABLE: &str = "promises.logs = ['validity', 'no-creation']";
const LIVE: &str = "subscriptions = 'from-now'\npromises.logs = ['fifo-order', 'no-creation']";
const FLUSHED: &str = "flushed = true";
const ON_A_TIMER: &str = "flushed = '600ms'";
const OUTCOMES: &str = "acknowledged = ['confirmed <id>']\nabandoned = ['gave up <id>']";
const PROBE: &str = "probe = ['sh', '-c', 'echo {id} >>{data}/../spool']";
const PLAIN_OK: &str = "OK: every promised property held";

/// A run of `spool.py`. Each client has a story, and more keys.
#[derive(Clone, Copy)]
struct Row {
    name: &'static str,
    promises: &'static str,
    publisher: (&'static str, &'static str),
    subscriber: (&'static str, &'static str),
    /// Whether the publisher's role is declared to be a client, so that the run may stop it.
    has_client: bool,
    /// The nodes to kill, each with the time in ms.
    kills: &'static [(&'static str, u64)],
    code: i32,
    text: &'static str,
}

const RIGHT: Row = Row {
    name: "a correct queue",
    promises: DURABLE,
    publisher: ("right", OUTCOMES),
    subscriber: ("right", FLUSHED),
    has_client: false,
    kills: &[("sub1", 1_000)],
    code: 0,
    text: PLAIN_OK,
};
const LOST: Row = Row { code: 1, text: "VIOLATION of validity", ..RIGHT };
const DOUBT: Row = Row { code: 3, ..RIGHT };
const DRAINED: Row = Row { has_client: true, subscriber: ("lags", FLUSHED), kills: &[], ..RIGHT };
const ROWS: &[Row] = &[
    RIGHT,
    // What a kill has cut off.
    Row { name: "a flushed log lacks a message", subscriber: ("sleeps", FLUSHED), ..LOST },
    Row { name: "a log without the key lacks one", subscriber: ("sleeps", ""), code: 3, text: FLUSHED, ..RIGHT },
    Row { name: "a buffered log lacks one", subscriber: ("sleeps", "flushed = false"), text: "is buffered", ..DOUBT },
    Row {
        name: "a busy client has one in hand",
        subscriber: ("computes", FLUSHED),
        text: "`acknowledges-first = true`",
        ..DOUBT
    },
    Row {
        name: "a busy client acknowledges first",
        subscriber: ("computes", "flushed = true\nacknowledges-first = true"),
        ..RIGHT
    },
    Row {
        name: "a busy client logs first",
        subscriber: ("computes", "flushed = true\nacknowledges-first = false"),
        ..LOST
    },
    Row { name: "a logger on a timer loses its last lines", subscriber: ("timer", ON_A_TIMER), ..RIGHT },
    Row {
        name: "a timer explains no loss that later lines have overtaken",
        publisher: ("drops", OUTCOMES),
        subscriber: ("timer", ON_A_TIMER),
        kills: &[("sub1", 1_800)],
        text: "unlikely to be among its lost lines",
        ..DOUBT
    },
    Row {
        name: "a timer excuses no loss that was overdue at the kill",
        publisher: ("drops", OUTCOMES),
        subscriber: ("timer", ON_A_TIMER),
        kills: &[("sub1", 4_500)],
        ..LOST
    },
    Row {
        name: "a timer excuses nothing without a kill",
        publisher: ("drops", OUTCOMES),
        subscriber: ("timer", ON_A_TIMER),
        kills: &[],
        ..LOST
    },
    Row {
        name: "a timer excuses the last lines of a backlog",
        subscriber: ("timer-behind", ON_A_TIMER),
        kills: &[("sub1", 3_000)],
        ..RIGHT
    },
    Row {
        name: "a timer excuses no more than the receiver can have worked off",
        subscriber: ("timer-prefetches", ON_A_TIMER),
        kills: &[("sub1", 3_000)],
        text: "unlikely to be among its lost lines",
        ..DOUBT
    },
    Row { name: "batches are no buffering", subscriber: ("batches", FLUSHED), ..LOST },
    Row {
        name: "a later kill excuses no earlier loss",
        publisher: ("drops", OUTCOMES),
        subscriber: ("waits", FLUSHED),
        ..LOST
    },
    // What became of a send.
    Row { name: "an acknowledged loss", publisher: ("drops", OUTCOMES), kills: &[("pub1", 1_000)], ..LOST },
    Row {
        name: "a loss before a crash",
        publisher: ("drops", ""),
        kills: &[("pub1", 1_000)],
        text: "untested: validity",
        ..RIGHT
    },
    Row { name: "sends that time out", publisher: ("times-out", OUTCOMES), ..RIGHT },
    Row { name: "sends that time out unseen", publisher: ("times-out", ""), ..LOST },
    // The demand.
    Row { name: "a loss after the heal", publisher: ("drops-late", ""), kills: &[], ..LOST },
    Row { name: "a slow subscriber", promises: LIVE, subscriber: ("slow", FLUSHED), ..RIGHT },
    Row { name: "a backlog", subscriber: ("crawls", FLUSHED), kills: &[], code: 3, text: "a backlog", ..RIGHT },
    Row { name: "a deaf subscriber", promises: LIVE, subscriber: ("deaf", FLUSHED), text: "sub1 got neither", ..LOST },
    Row { name: "a silent publisher", publisher: ("finishes", ""), text: "pub1 sent nothing", ..DOUBT },
    Row {
        name: "every send fails after a restart",
        publisher: ("refused", "flushed = true\nacknowledged = ['confirmed <id>']\nabandoned = ['gave up <id>']"),
        kills: &[("pub1", 1_000)],
        text: "VIOLATION of recovers",
        ..LOST
    },
    Row {
        name: "a publisher ends with an acknowledged send",
        publisher: ("finishes", OUTCOMES),
        text: "untested: no fresh message arrived",
        ..RIGHT
    },
    Row { name: "a probe arrives", publisher: ("finishes", PROBE), kills: &[], ..RIGHT },
    Row { name: "a probe finds a deaf node", publisher: ("finishes", PROBE), subscriber: ("deaf", FLUSHED), ..LOST },
    Row {
        name: "an earlier kill cannot find a probe in hand",
        publisher: ("finishes", PROBE),
        subscriber: ("busy-then-deaf", FLUSHED),
        ..LOST
    },
    Row {
        name: "a probe fails",
        publisher: ("finishes", "probe = ['false', '{id}']"),
        text: "the `probe` command failed",
        ..DOUBT
    },
    // The stop of the senders.
    Row { name: "a backlog is worked off", ..DRAINED },
    Row { name: "the newest jobs come first", subscriber: ("newest-first", FLUSHED), ..DRAINED },
    Row { name: "a loss behind a backlog", publisher: ("drops-late", OUTCOMES), code: 1, text: LOST.text, ..DRAINED },
    Row {
        name: "a publisher ignores SIGTERM",
        publisher: ("drops-and-stays", OUTCOMES),
        kills: &[],
        has_client: true,
        ..LOST
    },
    Row {
        name: "an outbox stops with its publisher",
        publisher: ("outbox", OUTCOMES),
        code: 3,
        text: "server = true",
        ..DRAINED
    },
    Row { name: "the stop cuts off a publisher's last lines", publisher: ("timer", ON_A_TIMER), ..DRAINED },
    Row { name: "a subscriber ends with its publisher", publisher: ("says-goodbye", OUTCOMES), ..DRAINED },
    Row {
        name: "SIGTERM frees a job",
        subscriber: ("hoards", FLUSHED),
        code: 3,
        text: "when it was stopped",
        ..DRAINED
    },
    Row {
        name: "failing sends have not settled",
        promises: "settled = true\npromises.logs = ['validity']",
        publisher: ("refused", OUTCOMES),
        subscriber: ("lags", FLUSHED),
        kills: &[("pub1", 1_500)],
        text: "every send failed after the heal",
        ..DOUBT
    },
    // Stretches without faults.
    Row {
        name: "a restart cures a node that was deaf for long",
        subscriber: ("deaf-once", FLUSHED),
        kills: &[("sub1", 1_000), ("sub1", 7_000)],
        text: "without faults",
        ..LOST
    },
    Row {
        name: "a restart cures one before it is due",
        subscriber: ("deaf-once", FLUSHED),
        kills: &[("sub1", 1_000), ("sub1", 4_800)],
        text: "sub1 delivered nothing",
        ..DOUBT
    },
    Row {
        name: "a live subscriber goes deaf late in a stretch",
        promises: LIVE,
        subscriber: ("tires", FLUSHED),
        kills: &[("sub1", 7_000)],
        text: "sub1 got neither",
        ..LOST
    },
    Row {
        name: "a restart frees a publisher",
        publisher: ("blocked-once", FLUSHED),
        kills: &[("pub1", 1_000), ("pub1", 7_000)],
        text: "pub1 logged no successful send",
        ..DOUBT
    },
    Row {
        name: "a life is too short to subscribe",
        subscriber: ("deaf-once", FLUSHED),
        kills: &[("sub1", 1_000), ("sub1", 2_000)],
        ..RIGHT
    },
];

pub(super) fn trials() -> impl Iterator<Item = Trial> {
    let needs = &[Need::PYTHON, Need::Machines];
    ROWS.iter().map(move |row| Trial::needing(needs, format!("spool: {}", row.name), move || row.run()))
}

impl Row {
    fn run(&self) {
        let temblor = Temblor::new();
        let role = |part: &str, (story, keys): (&str, &str), pattern: &str| {
            let is_server = part == "sub" || !self.has_client;
            format!(
                "[role.{part}]\nserver = {is_server}\nready = ['test', '-e', '/run/up']\n[[role.{part}.process]]\nname = '{part}'\n\
                 command = ['{HERE}/spool.py', '{part}', '{{data}}/../spool', '{story}']\n{pattern}\n{keys}\n"
            )
        };
        let subscriber = role("sub", self.subscriber, "deliver = ['got <id>']");
        let publisher = role("pub", self.publisher, "broadcast = ['sent <id>']");
        describe(&temblor, &format!("{}\n{subscriber}{publisher}", self.promises));

        let kills = (1..).zip(self.kills).map(|(id, (node, at_ms))| kill(id, node, *at_ms));
        let length_ms = self.kills.last().map_or(1_000, |(_, at_ms)| *at_ms) + 300;
        let words = format!("my.toml --time-limit {length_ms}ms --settle 2");
        temblor.write_plan(&words, &json!({ "faults": Vec::from_iter(kills) }));
        assert_says(&temblor.run_in_time("run my.toml --plan plan.json", self.code), self.text);
    }
}

fn kill(id: u64, node: &str, at_ms: u64) -> Value {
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
    for (refuses, code) in [("[ $n -gt 3 ]", 3), ("[ $((n % 3)) = 0 ]", 0)] {
        let temblor = Temblor::new();
        let works = "works() { echo confirmed $1; echo got $1 on $2; }";
        let round = format!(
            "echo sent a$n on news; works a$n news; echo sent b$n on orders; {refuses} && echo gave up b$n || works b$n orders"
        );
        temblor.write("app.sh", format!("{works}; for n in $(seq 999); do {round}; sleep 0.1; done"));
        describe(
            &temblor,
            &format!(
                "nodes = 1\n{DURABLE}\n[[process]]\nname = 'app'\ncommand = ['sh', '{{here}}/app.sh']\n{FLUSHED}\n\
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
