//! Consumers' logs without the sender's, consumer groups, and the names of groups.

use serde_json::json;

use super::files::write;
use super::{assert_says, describe};
use crate::command::Temblor;
use crate::runner::Need;

const NUMBERS: &str = "--text 'deliver=got <number>' --require fifo-order";
const OFFSETS: &str = "--text 'deliver=<group>@<pos>'";
const MOVES: &str = "--text 'session=move <group>' --subscriptions from-now";
const GROUP: &str = "--consumer-group p1,p2";
const TOPICS: &str = "--text 'broadcast=b <id> <group>' --text 'deliver=d <id> <group>' --publishers p1 --settled";
const SESSIONS: &str = "--text 'session=s <group>' --subscriptions from-now --require fifo-order";
const HINT: &str = r#"`gaps = "allowed"`"#;
const PLAIN_OK: &str = "OK: every promised property held";

/// The logs, the flags, the exit code, and a part of the output.
const CASES: &[(&str, &[&str], i32, &str)] = &[
    // Numbers.
    ("got 1,got 2,got 5,got 6,", &[NUMBERS], 1, HINT),
    ("got 1,got 2,got 5,got 6,", &[NUMBERS, "--fifo-gaps allowed"], 0, PLAIN_OK),
    ("got 7001,got 7002,got 7003,", &[NUMBERS], 0, PLAIN_OK),
    ("got 10,got 20,got 30,", &[NUMBERS], 0, PLAIN_OK),
    ("got 10,got 20,got 40,", &[NUMBERS], 1, HINT),
    ("got 1,got 2,got 18446744073709551615,", &[NUMBERS], 1, HINT),
    ("b 1,b 2,b 5,|got 1,got 2,got 5,", &[NUMBERS, "--text 'broadcast=b <number>' --publishers p1"], 0, PLAIN_OK),
    ("a:1,b:1,a:2,b:2,a:3,", &["--text 'deliver=<sender>:<number>' --require fifo-order"], 0, PLAIN_OK),
    ("a:1,b:1,a:2,b:2,a:4,", &["--text 'deliver=<sender>:<number>' --require fifo-order"], 1, HINT),
    // Offsets.
    ("x@910,y@30,x@911,y@31,x@912,", &[OFFSETS], 0, PLAIN_OK),
    ("x@910,y@30,x@911,y@31,x@1400,", &[OFFSETS], 1, "the offsets 912 to 1399"),
    ("x@910,x@911,x@1400,", &[OFFSETS, "--fifo-gaps allowed"], 0, PLAIN_OK),
    ("x@0,x@2,x@4,", &[OFFSETS], 0, PLAIN_OK),
    ("x@1,x@3,x@2,", &[OFFSETS, "--fifo-gaps allowed"], 1, "offset 3 before offset 2"),
    ("x@5,x@6,x@3,x@4,x@5,x@6,x@7,", &[OFFSETS], 0, PLAIN_OK),
    ("x@50,x@51,x@52,x@0,x@1,", &[OFFSETS], 0, PLAIN_OK),
    ("x@2,x@1,x@3,x@2,x@4,", &[OFFSETS], 1, "offset 2 before offset 1"),
    ("x@1,x@900,", &[OFFSETS], 0, "untested: fifo-order"),
    ("x@1,x@2,x@3,x@2,", &[OFFSETS, "--require no-duplication"], 3, "went back to an earlier offset"),
    ("x@1,x@2,x@3,", &[OFFSETS, "--redelivery in-order"], 0, "untested: fifo-order"),
    ("x@1,x@2,up,x@5,", &[OFFSETS, "--text start=up"], 3, "may have cut off"),
    // A partition moves, and comes back.
    ("x@1,x@2,move x,x@5,x@6,|move x,x@3,x@4,", &[OFFSETS, MOVES], 0, PLAIN_OK),
    ("x@1,x@2,move x,x@4,x@6,|move x,x@2,x@3,", &[OFFSETS, MOVES], 1, "offset 5"),
    ("x@1,x@2,x@5,x@6,|x@2,x@3,x@4,", &[OFFSETS, GROUP], 0, "no common clock"),
    ("x@1,x@2,x@5,x@6,|x@2,x@3,", &[OFFSETS, GROUP], 1, "none of p1 and p2 delivered offset 4"),
    ("x@1,x@2,|x@2,x@3,", &[OFFSETS, GROUP, "--require no-duplication"], 1, "p1 and p2 both delivered offset 2"),
    ("x@1,|x@2,", &[OFFSETS, GROUP, "--require total-order"], 2, "can't be checked for a consumer group"),
    ("x@1,|x@2,", &[OFFSETS, GROUP, "--consumer-group p2"], 2, "in a consumer group already"),
    // Filters.
    ("b 1 a/b,b 2 c,|d 1 a/b,d 2 c,|d 2 c,", &[TOPICS, "--subscribes 'p3=c,a/#'"], 3, "set `wildcards`"),
    ("b 1 a/b,b 2 c,|d 1 a/b,d 2 c,|d 2 c,", &[TOPICS, "--subscribes 'p3=c,a/#' --wildcards mqtt"], 1, "agreement"),
    ("b 1 a.b,b 2 c,|d 1 a.b,d 2 c,|d 2 c,", &[TOPICS, "--subscribes 'p3=c,a.>' --wildcards nats"], 1, "agreement"),
    ("b 1 a.b,b 2 c,|d 1 a.b,d 2 c,|d 2 c,", &[TOPICS, "--subscribes 'p3=#' --wildcards amqp"], 1, "agreement"),
    ("b 1 a,b 2 c,|d 1 a,d 2 c,|d 2 c,", &[TOPICS, "--subscribes p3=c,quiet"], 0, "untested: p3 subscribes to"),
    ("b 1 a/b,b 2 a/b,b 3 a/b,|d 1 a/b,s a/#,d 3 a/b,", &[TOPICS, SESSIONS], 4, "matches no group"),
    ("b 1 a/b,b 2 a/b,b 3 a/b,|d 1 a/b,s a/#,d 3 a/b,", &[TOPICS, SESSIONS, "--wildcards mqtt"], 0, "OK: every"),
    ("b 1 a/b,b 2 a/b,b 3 a/b,|s a/#,d 1 a/b,d 3 a/b,", &[TOPICS, SESSIONS], 1, "in one session"),
    ("b 1 a,b 2 a,b 3 a,|d 1 a,s ['a'],d 3 a,", &[TOPICS, SESSIONS], 0, "OK: every"),
    ("b 1 a,b 2 a,b 3 a,|d 1 a-0,s a-0,d 3 a-0,", &[TOPICS, SESSIONS], 0, "OK: every"),
    ("b 1 a,b 2 a,b 3 a,|d 1 a,s /a,d 3 a,", &[TOPICS, SESSIONS], 4, "matches no group"),
    ("b 1 a,b 2 a,|d 1 a,s quiet,d 2 a,", &[TOPICS, SESSIONS], 4, "no message has that group"),
    ("b 1 a,b 2 a,b 3 a,|d 1 a,s quiet,d 3 a,", &[TOPICS, SESSIONS], 1, "in one session"),
    ("b 1 a,b 2 a,b 3 a,b 4 c,|d 1 a,s c,d 3 a,", &[TOPICS, SESSIONS], 1, "in one session"),
    // Routes.
    ("b 1 a,b 2 c,|d 1 c,d 2 c,", &[TOPICS], 1, r#"was sent in group "a", but p2 delivered it in "c""#),
    ("b 1 a,b 2 c,|d 1 a,d 1 c,d 2 c,", &[TOPICS, "--route a=c"], 0, "OK: every tested promise held"),
    ("b 1 a,b 2 a,|d 1 a,d 2 a,d 2 dead,", &[TOPICS], 0, r#"groups (sent/delivered): "a" 2/2, "dead" 0/1"#),
    (
        "b 1 a,b 2 a,|d 1 a,d 2 a,|d 2 dead,",
        &[TOPICS, "--subscribes p3=dead --require fifo-order,agreement"],
        0,
        PLAIN_OK,
    ),
    // The summary counts gaps.
    (
        "b 1 a,b 2 a,b 3 a,b 4 a,b 5 a,|d 1 a,d 4 a,d 5 a,",
        &[TOPICS, "--require fifo-order"],
        1,
        "2 messages for good, in 1 gap",
    ),
];

#[apply(trial!)]
fn each_set_of_logs_has_its_verdict() {
    for (logs, flags, code, text) in CASES {
        let ended = write(logs).shell(&format!("temblor check p*.txt {}", flags.join(" ")));
        assert_eq!(ended.code, Some(*code), "{logs} {flags:?}: {}", ended.said());
        assert_says(&ended, text);
    }
}

#[apply(trial!)]
fn a_list_of_groups_that_is_cut_short_counts_for_all() {
    let temblor = write("b 1 a,b 2 a,b 3 a,b 4 c,");
    temblor.write("p2.txt", "d 1 a\ns ['c', 'a']\nd 3 a\n");
    assert_says(&temblor.shell(&format!("temblor check p*.txt {TOPICS} {SESSIONS}")).expect(4), "matches no group");
}

#[apply(trial!)]
fn a_group_that_is_too_long_is_reported_with_its_line() {
    let ended = write(&format!("b 1 {},|d 1 a,", "x".repeat(1_001))).shell(&format!("temblor check p*.txt {TOPICS}"));
    assert_says(&ended.expect(3), "p1.txt:1");
}

#[apply(trial!)]
fn the_picture_of_a_gap_has_only_the_messages_of_its_sender() {
    let temblor = write("b a1,b a2,b a3,|b other,|d a1,d other,d a3,");
    let flags = "--text 'broadcast=b <id>' --text 'deliver=d <id>' --publishers p1,p2 --require fifo-order";
    let explained = temblor.shell(&format!("temblor explain p*.txt {flags}")).expect(0).out;
    let row = explained.lines().find(|line| line.contains("p3 delivered  ")).unwrap_or_else(|| panic!("{explained}"));
    assert!(row.contains("a1") && !row.contains("other"), "{explained}");
}

#[apply(trial!)]
fn a_history_is_no_run_to_report() {
    let temblor = Temblor::new();
    temblor.write("history.jsonl", "");
    assert_says(&temblor.run("export history.jsonl --format markdown").expect(2), "is not a run directory");
}

/// Describes a publisher that sends 1 to 3 at once, and two workers that run a script with their number as `$1`.
fn workers(keys: &str, script: &str) -> Temblor {
    let temblor = Temblor::new();
    temblor.write("worker.sh", format!("{script}; exec sleep 99"));
    let roles = "[role.pub]\nprocess = [{ name = 'pub', broadcast = ['sent <id>'], flushed = true, \
                 command = ['sh', '-c', 'sleep 1; echo sent 1; echo sent 2; echo sent 3; exec sleep 99'] }]\n\
                 [role.worker]\nnodes = 2\n[[role.worker.process]]\nname = 'worker'\ndeliver = ['got <id>']\n\
                 subscribed = ['confirmed']\nsession = ['subscribing']\nflushed = true\n\
                 command = ['sh', '{here}/worker.sh', '{number}']";
    describe(&temblor, &format!("promises.logs = ['fifo-order']\n{keys}\n{roles}"));
    temblor
}

#[apply(trial!)]
#[needs(Need::Machines)]
fn order_holds_across_the_workers_of_a_consumer_group() {
    let key = "consumer-groups = ['worker']";
    for (keys, first, second, code, text) in [
        (key, "got 1; echo got 2", "got 2; echo got 3", 0, PLAIN_OK),
        (key, "got 1; echo got 3", "got 2", 1, "worker1 delivered m3 before worker2 delivered m2"),
        (key, "got 1", "got 3", 1, "none of worker1 and worker2 delivered m2"),
        ("gaps = 'allowed'", "got 1; echo got 3", "got 2", 0, PLAIN_OK),
    ] {
        let temblor =
            workers(keys, &format!("sleep $((1 + $1)); if [ $1 = 1 ]; then echo {first}; else echo {second}; fi"));
        assert_says(&temblor.run_in_time("run my.toml --nemesis none --time-limit 3", code), text);
    }
}

#[apply(trial!)]
#[needs(Need::Machines)]
fn a_confirmed_subscription_owes_its_first_messages() {
    for (line, code, text) in [("confirmed", 1, "after the subscription was confirmed"), ("subscribing", 0, "OK")] {
        let temblor = workers("subscriptions = 'from-now'", &format!("echo {line}; sleep 2; echo got 3"));
        assert_says(&temblor.run_in_time("run my.toml --nemesis none --time-limit 2", code), text);
    }
}

#[apply(trial!)]
fn a_description_with_wrong_rules_is_refused() {
    for (keys, text) in [
        ("consumer-groups = ['worker1']", "the roles are pub, worker"),
        ("consumer-groups = ['worker', 'worker']", "twice"),
        ("wildcards = 'kafka'", "mqtt"),
        ("leadership.overlap = '1ms'", "below 100ms"),
    ] {
        assert_says(&workers(keys, "true").run("plan my.toml").expect(2), text);
    }
}

#[apply(trial!)]
#[needs(Need::Machines)]
fn a_message_may_die_with_the_only_node_that_had_it() {
    for (keys, code) in [("restart-forgets = true", 0), ("", 1)] {
        let temblor = Temblor::new();
        let script = "if [ {number} = 1 ]; then echo sent a; echo got a; else sleep 0.2; echo got a; mkdir old && echo sent b && echo got b; fi";
        describe(
            &temblor,
            &format!(
                "nodes = 2\n{keys}\nsettled = true\npromises.logs = ['agreement']\n[[process]]\nname = 'app'\nflushed = true\n\
                 command = ['sh', '-c', '{script}; exec sleep 99']\nbroadcast = ['sent <id>']\ndeliver = ['got <id>']"
            ),
        );
        let kill = json!({ "id": 1, "when": { "at_us": 1_000_000 }, "for_us": 100_000, "fault": { "kill": { "node": "n2" } } });
        temblor.write_plan("my.toml --time-limit 2", &json!({ "faults": [kill] }));
        temblor.run_in_time("run my.toml --plan plan.json", code);
    }
}

#[apply(trial!)]
#[needs(Need::Machines)]
fn a_description_can_have_wildcards_and_routes() {
    let wildcards = "wildcards = 'mqtt'";
    let routes = "routes.'shop/a' = ['shop/b']";
    for (keys, code, text) in [
        (format!("{wildcards}\n{routes}"), 0, "OK"),
        (wildcards.to_owned(), 1, "VIOLATION of no-creation"),
        (routes.to_owned(), 3, "wildcards"),
    ] {
        let temblor = Temblor::new();
        let script = "echo sent 1 on shop/a; echo sent 2 on shop/b; echo got 1 on shop/a; echo got 1 on shop/b; echo got 2 on shop/b";
        describe(
            &temblor,
            &format!(
                "nodes = 1\n{keys}\nsubscribes.n1 = ['shop/+']\npromises.logs = ['validity', 'no-creation']\n\
                 [[process]]\nname = 'app'\nflushed = true\ncommand = ['sh', '-c', '{script}; exec sleep 99']\n\
                 broadcast = ['sent <id> on <group>']\ndeliver = ['got <id> on <group>']"
            ),
        );
        assert_says(&temblor.run_in_time("run my.toml --nemesis none --time-limit 0.5", code), text);
    }
}
