//! Groups, sessions and redelivery in log files, and through an adapter.

use super::{HERE, assert_says, describe};
use crate::command::{Ended, Temblor};
use crate::runner::Need;

const BY_ID: &str = "--text 'broadcast=sent <id> <group>' --text 'deliver=got <id>'";
const TWO_TOPICS: &str = "sent a1 A, sent b1 B, sent a2 A, sent b2 B";
const ONE_TOPIC: &str = "sent 1 A, sent 2 A, sent 3 A, sent 4 A";

/// Runs a command on the logs of a publisher and two subscribers. Commas separate their lines.
fn on_logs(command: &str, logs: [&str; 3], flags: &str) -> Ended {
    let temblor = Temblor::new();
    for (name, log) in ["p.log", "s1.log", "s2.log"].into_iter().zip(logs) {
        temblor.write(name, format!("up\n{}\n", log.replace(", ", "\n")));
    }
    temblor.shell(&format!("temblor {command} p.log s1.log s2.log --text start=up --publishers p --settled {flags}"))
}

#[apply(trial!)]
fn each_topic_has_its_own_order_and_is_owed_unless_subscriptions_are_declared() {
    for (log, flags, code, text) in [
        ("got a1, got a2, got b1, got b2", "", 0, "OK"),
        ("got a1, got b2, got a2, got b1", "", 1, r#"in group "B", s2 delivered"#),
        ("got a1, got a2", "", 1, r#"in group "B", s1 delivered"#),
        ("got a1, got a2", "--subscribes s2=A", 0, "OK"),
        ("got a1", "--subscribes 's2=A*'", 1, r#"in group "A", s1 delivered"#),
        ("got a1", "--subscribes s3=A", 2, "--subscribes s3"),
    ] {
        let flags = format!("{BY_ID} --require fifo-order,total-order,agreement {flags}");
        assert_says(&on_logs("check", [TWO_TOPICS, "got b1, got b2, got a1, got a2", log], &flags).expect(code), text);
    }
}

#[apply(trial!)]
fn the_picture_leaves_out_other_topics() {
    let logs = [TWO_TOPICS, "got b1, got b2", "got b2, got a1, got b1"];
    let ended = on_logs("explain", logs, &format!("{BY_ID} --require fifo-order"));
    assert!(ended.out_has("b2") && !ended.out_has("a1"), "{}", ended.said());
}

#[apply(trial!)]
fn each_topic_may_count_from_one() {
    let flags =
        "--text 'broadcast=sent <number> <group>' --text 'deliver=got <sender> <number> <group>' --require fifo-order";
    for (log, code) in [("got p 1 A, got p 2 A, got p 1 B", 0), ("got p 1 B, got p 2 A, got p 1 A", 1)] {
        on_logs("check", ["sent 1 A, sent 1 B, sent 2 A", "got p 1 B", log], flags).expect(code);
    }
}

#[apply(trial!)]
fn a_session_may_begin_late_but_has_no_hole_and_does_not_go_deaf() {
    for (log, flags, code, text) in [
        ("got 3, got 4", "", 0, "OK"),
        ("got 1, joined, got 3, got 4", "", 0, "OK"),
        ("got 1, got 3, got 4", "", 1, "in one session, but never"),
        ("got 2, got 3", "", 1, "in its last session, but never"),
        ("got 2, got 3, joined", "", 0, "OK"),
        ("got 3, got 4", "--require agreement", 2, "can't be checked with subscriptions from-now"),
    ] {
        let flags = format!("{BY_ID} --text session=joined --subscriptions from-now {flags}");
        assert_says(&on_logs("check", [ONE_TOPIC, "joined, got 4", log], &flags).expect(code), text);
    }
}

#[apply(trial!)]
fn redeliveries_are_counted_and_their_order_is_checked_on_request() {
    for (again, flags, code, text) in [
        ("got 2, got 1", "", 0, "redeliveries, whose order is not checked: 2"),
        ("got 2, got 1", "--redelivery in-order", 1, "the restarted s2 delivered"),
        ("got 1, got 3", "--redelivery in-order", 0, "after each restart: 2"),
    ] {
        let logs = [ONE_TOPIC, "got 1, got 2", &format!("got 1, got 2, got 3, up, {again}")];
        assert_says(&on_logs("check", logs, &format!("{BY_ID} --require fifo-order {flags}")).expect(code), text);
    }
}

#[apply(trial!)]
fn a_description_can_ask_for_redelivery_in_order() {
    let temblor = Temblor::new();
    temblor.write("n1.log", "up\nsent 1\nsent 2\ngot 1\ngot 2\n");
    temblor.write("n2.log", "up\ngot 1\ngot 2\nup\ngot 2\ngot 1\n");

    let daemon =
        "{ name = 'p', command = ['true'], broadcast = ['sent <id>'], deliver = ['got <id>'], start = ['up'] }";
    for (order, code) in [("any-order", 0), ("in-order", 1)] {
        describe(&temblor, &format!("redelivery = '{order}'\npromises.logs = ['fifo-order']\nprocess = [{daemon}]"));
        temblor.run("check n1.log n2.log --texts-from my.toml").expect(code);
    }
}

#[apply(trial!)]
fn one_id_in_two_topics_means_two_messages() {
    let logs = ["sent 1 A, sent 1 B", "got 1 A, got 1 B", "got 1 A"];
    for (pattern, code, text) in
        [("<id> <group>", 1, r#"in group "B""#), ("<id>", 3, "add <group> to the `deliver` pattern")]
    {
        let flags = format!("--text 'broadcast=sent <id> <group>' --text 'deliver=got {pattern}'");
        assert_says(&on_logs("check", logs, &flags).expect(code), text);
    }
}

#[apply(trial!)]
fn sessions_prove_nothing_about_a_lost_topic_or_across_the_restart_of_a_sender() {
    let lost_topic = String::from_iter((10..20).map(|id| format!("sent {id} B, "))) + "sent 1 A, sent 4 A";
    for (sent, text) in
        [(&*lost_topic, "no node delivered any"), ("sent 1 A, up, sent 3 A, sent 4 A", "restarted sender")]
    {
        let ended = on_logs("check", [sent, "got 4", "got 1, got 4"], &format!("{BY_ID} --subscriptions from-now"));
        assert_says(&ended.expect(3), text);
    }
}

#[apply(trial!)]
fn a_session_of_one_topic_excuses_no_hole_in_another() {
    for (group, code) in [("A", 0), ("*", 0), ("B", 1), ("B*", 1)] {
        let flags = format!("{BY_ID} --subscriptions from-now --text 'session=joined <group>'");
        on_logs("check", [ONE_TOPIC, "got 4", &format!("got 1, joined {group}, got 4")], &flags).expect(code);
    }
}

/// One node that delivers its own messages, but skips the third one. Its argument says what it reports instead.
const ADAPTER: &str = r#"import itertools, sys
from adapter import observer, serve
count = itertools.count()
def broadcast(message):
    is_skipped = next(count) == 2
    with observer.broadcasting(message, "other" if is_skipped and sys.argv[1] == "group" else "news"):
        if not is_skipped:
            observer.deliver(message)
        elif sys.argv[1] == "session":
            observer.session()
serve(lambda _: True, {"broadcast message": broadcast}, reports=["broadcast", "deliver"])
"#;

#[apply(trial!)]
#[needs(Need::PYTHON, Need::Machines)]
fn an_adapter_reports_groups_and_sessions() {
    for (report, keys, code) in [
        ("group", "subscribes.n1 = ['news']\npromises.broadcast = ['fifo-order', 'validity']", 0),
        ("group", "promises.broadcast = ['validity']", 1),
        ("session", "subscriptions = 'from-now'\npromises.broadcast = ['fifo-order', 'no-creation']", 0),
        ("nothing", "subscriptions = 'from-now'\npromises.broadcast = ['fifo-order']", 1),
    ] {
        let temblor = Temblor::new();
        temblor.write("client.py", ADAPTER);
        temblor.write("adapter.py", std::fs::read_to_string(format!("{HERE}/../../systems/adapter.py")).unwrap());
        let adapter =
            format!("adapter = {{ command = ['python3', '{{here}}/client.py', '{report}'], asks = ['broadcast'] }}");
        describe(&temblor, &format!("nodes = 1\nrate = 20\n{adapter}\n{keys}"));
        temblor.run_in_time("run my.toml --nemesis none --time-limit 1s --seed 1", code);
    }
}
