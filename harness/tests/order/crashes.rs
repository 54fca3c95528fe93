//! What a kill excuses in logs and what it does not, and what publishers owe.

use serde_json::{Value, json};

use super::files::write;
use super::{HERE, assert_no_violation, assert_says, describe, property};
use crate::command::{Ended, Temblor};
use crate::runner::Need;

const IDS: &str = "--text 'broadcast=b <id>' --text 'deliver=d <id>' --text start=up --settled";
const NUMBERS: &str = "--text 'broadcast=b <number>' --text 'deliver=d <number>'";
const INDEXES: &str = "--text 'broadcast=b <id>' --text 'deliver=d <id> <pos>' --text start=up --require fifo-order";
const SIX: &str = "up,b 1,b 2,b 3,b 4,b 5,b 6,d 1,d 2,d 3,d 4,d 5,d 6,";

/// The log of a node beside one with [`SIX`]; the required properties; the exit code; and a part of the output.
const RESTARTS: &[(&str, &str, i32, &str)] = &[
    (
        "up,d 1,up,d 4,d 5,d 6,",
        "fifo-order,causal-order,gap-free-order,agreement",
        3,
        "a killed node lacks deliveries (2)",
    ),
    ("up,d 1,up,d 2,d 3,d 5,d 6,", "fifo-order,agreement", 3, "may have cut off"),
    ("up,d 1,up,d 2,d 3,d 5,d 6,", "agreement", 3, "may have cut off"),
    ("up,d 1,up,d 2,d 3,d 5,d 6,", "fifo-order,no-duplication", 1, "but never"),
    ("up,d 1,up,d 2,d 3,d 5,d 6,", "causal-order,no-duplication", 1, "but never"),
    ("up,d 1,up,d 2,d 3,d 5,d 6,", "gap-free-order,no-duplication", 1, "which p1 delivered first"),
    ("up,d 1,d 3,up,d 4,d 5,d 6,", "total-order,agreement", 1, "but p2 never did"),
    ("up,d 1,d 4,d 3,up,d 5,d 6,", "fifo-order,agreement", 1, "VIOLATION of fifo-order."),
    ("up,d 1,up,", "agreement", 3, "a killed node lacks deliveries (5)"),
    ("up,d 1,up,d 2,d 3,d 3,", "no-duplication", 1, "more than once"),
    ("up,d 1,d 2,up,d 2,d 3,", "no-duplication", 3, "again after a restart"),
    ("up,d 1,up,d 3,d 2,", "fifo-order", 3, "unless they repeat lines"),
    ("up,d 1,up,d 3,d 2,", "fifo-order,no-duplication", 1, "VIOLATION of fifo-order"),
    ("up,d 1,up,d 2,d 4,d 3,", "fifo-order", 1, "VIOLATION of fifo-order"),
    ("up,d 1,up,d 2,d 4,d 3,", "total-order", 1, "VIOLATION of total-order"),
];

/// The logs of p1, p2, ...; the flags; the exit code; and a part of the output.
const SENDERS: &[(&str, &[&str], i32, &str)] = &[
    // A node's lost lines can't hold what it sent after its restart.
    ("up,d 1,|up,up,b 1,", &[IDS], 1, "p2 broadcast m1 but never delivered it"),
    ("up,b 1,|up,up,d 1,b 2,|up,d 2,d 1,", &[IDS, "--require causal-order"], 1, "which p2 had delivered"),
    // A killed sender owes nothing, until somebody delivers its message.
    ("up,b 1,up,b 2,d 2,|up,d 2,", &[IDS], 0, "a crash of their sender can explain: 1"),
    ("up,b 1,up,b 2,d 2,|up,d 2,|up,d 1,d 2,", &[IDS], 1, "but p2 never did"),
    ("up,b 1,b 2,|up,d 1,d 2,", &[IDS, "--require fifo-order"], 0, "assumed: p1 only sends"),
    ("up,b 1,b 2,|up,d 1,d 2,", &[IDS, "--require total-order"], 3, "in the log of p1"),
    ("up,b 1,b 2,|up,d 1,d 2,|up,", &[IDS, "--require fifo-order"], 3, "in the log of p3"),
    ("up,b 1,b 2,|up,d 1,d 2,", &[IDS], 1, "add --publishers p1"),
    ("up,b 1,b 2,|up,d 1,d 2,", &[IDS, "--publishers p1"], 0, "OK"),
    ("up,b 1,b 2,|up,d 1,", &[IDS, "--publishers p1"], 1, "no correct receiver delivered it"),
    ("up,b 1,b 2,|up,d 1,|up,d 2,", &[IDS, "--publishers p1 --require validity --crashed p3"], 0, "OK"),
    ("up,b 1,|up,d 1,", &[IDS, "--publishers p1 --crashed p2"], 3, "no node that receives messages is correct"),
    ("up,b 1,", &[IDS, "--publishers p7"], 2, "--publishers p7: no such node"),
    // A message that the last life sends again is owed again.
    ("up,b 1,b 2,up,b 2,b 3,|up,d 1,d 3,", &[IDS, "--publishers p1"], 3, "no correct receiver delivered it"),
    ("up,b 1,b 2,up,b 2,b 3,|up,d 1,d 3,d 2,", &[NUMBERS, "--text start=up --require fifo-order"], 1, "VIOLATION"),
    ("up,b 1,b 2,up,b 2,b 3,|up,d 1,d 2,d 3,", &[IDS, "--publishers p1 --require validity,fifo-order"], 0, "OK"),
    // A lost line needs a free index.
    ("up,b a,b b,b c,|up,d a 1,up,d c 2,", &[INDEXES], 3, "may have cut off"),
    ("up,b a,b b,b c,|up,d a 1,up,d c 3,", &[INDEXES], 3, "may have cut off"),
    // Numbers without a sender.
    ("d 1,d 3,d 2,", &["--text 'deliver=d <number>' --require fifo-order"], 1, "assumed: one sender"),
    ("d 1,d 2,d 3,", &["--text 'deliver=d <number>' --require fifo-order"], 0, "assumed: one sender"),
    ("d 1,d 3,d 1,d 2,", &["--text 'deliver=d <number>' --require fifo-order"], 3, "may be several senders"),
    ("b 1,b 2,b 3,|d 1,d 3,", &[NUMBERS, "--require fifo-order"], 1, "but never"),
    ("b 1,|b 1,|d 1,", &[NUMBERS], 2, "several nodes broadcast (p1, p2)"),
    // Reused numbers excuse only the messages that some line fits.
    (
        "b 1,d 1 1,b 1,d 1 1,b 2,d 1 2,d 2 1,|b 1,d 2 1,d 1 1,d 1 1,",
        &["--settled --require agreement"],
        3,
        "p2 logged no delivery that fits number 2",
    ),
    ("b 1,d 1 1,b 1,d 1 1,d 2 1,|b 1,d 2 1,|d 1 1,d 1 1,", &["--settled --require agreement"], 1, "but p3 never did"),
];

#[track_caller]
fn check(logs: &str, flags: &str, code: i32, text: &str) {
    let ended = write(logs).shell(&format!("temblor check p*.txt {flags}"));
    assert_eq!(ended.code, Some(code), "{logs} {flags}: {}", ended.said());
    assert_says(&ended, text);
}

#[apply(trial!)]
fn files_excuse_only_what_fits_at_the_restart() {
    for (log, properties, code, text) in RESTARTS {
        check(&format!("{SIX}|{log}"), &format!("{IDS} --require {properties}"), *code, text);
    }
}

#[apply(trial!)]
fn files_show_what_each_sender_owes() {
    for (logs, flags, code, text) in SENDERS {
        check(logs, &flags.join(" "), *code, text);
    }
}

#[apply(trial!)]
fn files_with_an_excused_loss_are_not_called_reliable() {
    for (log, is_reliable) in [("up,d 1,up,d 2,d 3,d 4,d 5,d 6,", true), ("up,d 1,up,d 3,d 4,d 5,d 6,", false)] {
        let ended = write(&format!("{SIX}|{log}"))
            .shell(&format!("temblor check p*.txt {IDS} --require no-creation"))
            .expect(0);
        assert_eq!(ended.out.contains("reliable"), is_reliable, "{}", ended.said());
    }
}

#[apply(trial!)]
fn files_that_are_named_after_nodes_have_their_roles() {
    let temblor = Temblor::new();
    describe(
        &temblor,
        "promises.logs = ['validity', 'agreement', 'no-creation', 'fifo-order']\n\
         role.broker.process = [{ name = 'b', command = ['true'] }]\n\
         role.pub.process = [{ name = 'p', command = ['true'], broadcast = ['sent <id>'], start = ['up'] }]\n\
         role.sub.process = [{ name = 's', command = ['true'], deliver = ['got <id>'], start = ['up'] }]",
    );
    temblor.write("broker1.log", "sent PUBACK\n");
    temblor.write("pub1.log", "up\nsent 1\nup\nsent 2\ngot PUBACK\n");
    temblor.write("sub1.log", "up\ngot 1\ngot 2\n");
    let command = "temblor check *.log --texts-from my.toml --settled";

    // Neither the killed life nor a single receiver could have failed.
    let verdict = temblor.shell(&format!("{command} --json")).expect(0).verdicts().remove(0);
    assert_eq!(["validity", "agreement"].map(|name| property(&verdict, name)["exercised"].clone()), [1, 0]);

    // A subscriber's lost lines hold no broadcasts.
    temblor.write("pub1.log", "up\nsent 1\nsent 2\n");
    temblor.write("sub1.log", "up\ngot 1\nup\ngot 2\ngot 3\n");
    assert_says(&temblor.shell(command).expect(1), "which nobody broadcast");
}

fn kill(node: &str, at_ms: u64, for_ms: u64) -> Value {
    json!({ "id": 1, "when": { "at_us": at_ms * 1_000 }, "for_us": for_ms * 1_000, "fault": { "kill": { "node": node } } })
}

/// Runs `bus.py` for five seconds, with these settings and further keys of its process and its plan.
fn run_bus(settings: &str, keys: &str, plan: &Value, flags: &str, code: i32) -> Ended {
    bus(settings, keys, plan).run_in_time(&format!("run my.toml --plan plan.json {flags}"), code)
}

fn bus(settings: &str, keys: &str, plan: &Value) -> Temblor {
    let temblor = Temblor::new();
    temblor.write(
        "my.toml",
        format!(
            "format = 1\nabout = 'a test'\nmodel.settle = '3s'\neach.peers = '{{address}}'\nready = ['test', '-e', 'ready']\n\
             promises.logs = ['fifo-order', 'agreement']\n[[process]]\nname = 'bus'\ndeliver = ['deliver <id>']\n{keys}\n\
             command = ['sh', '-c', 'exec {HERE}/bus.py {{here}} {{name}} {{peers}} {settings}']"
        ),
    );
    temblor.write_plan("my.toml --time-limit 5", plan);
    temblor
}

const SENDS: &str = "broadcast = ['broadcast <id>']";

#[apply(trial!)]
#[needs(Need::PYTHON, Need::Machines)]
fn an_early_kill_excuses_no_later_damage() {
    let plan = json!({ "faults": [kill("n2", 200, 100)] });
    assert_says(&run_bus("flaw=deaf at=90", SENDS, &plan, "", 1), "VIOLATION of agreement.");
    assert_says(&run_bus("flaw=lost at=120", SENDS, &plan, "--require fifo-order", 1), "but never");
    assert_says(&run_bus("flaw=repeated at=120", SENDS, &plan, "--require no-duplication", 1), "more than once");
}

#[apply(trial!)]
#[needs(Need::PYTHON, Need::Machines)]
fn a_lost_buffer_is_no_violation() {
    let all = "--require validity,agreement,no-duplication,no-creation,causal-order,gap-free-order";
    let temblor = bus("view=buffered", SENDS, &json!({ "faults": [kill("n2", 2_000, 500)] }));
    assert_no_violation(&temblor.run(&format!("run my.toml --plan plan.json {all}")));
}

#[apply(trial!)]
#[needs(Need::PYTHON, Need::Machines)]
fn a_killed_daemon_can_not_have_logged_what_it_missed() {
    let mut fault = kill("n2", 1_000, 3_000);
    fault["on"] = json!("node.bus");
    assert_says(&run_bus("restart=skips", SENDS, &json!({ "faults": [fault] }), "", 1), "FAIL fifo-order");
}

/// Runs one node with a daemon for each of these scripts. The first logs broadcasts, and the second deliveries.
fn run_daemons([sender, receiver]: [&str; 2], killed: Option<&str>, code: i32) -> Ended {
    let temblor = Temblor::new();
    let key = if killed == Some("sub") { "flushed = false" } else { "" };
    describe(
        &temblor,
        &format!(
            "nodes = 1\nready = ['test', '-e', 'ready']\npromises.logs = ['validity', 'fifo-order', 'no-creation']\n\
             [[process]]\nname = 'pub'\ncommand = ['sh', '-c', {sender:?}]\nbroadcast = ['b <id>']\n\
             [[process]]\nname = 'sub'\ncommand = ['sh', '-c', {receiver:?}]\ndeliver = ['d <id>']\n{key}"
        ),
    );

    let mut faults = Vec::new();
    if let Some(daemon) = killed {
        faults.push(kill("n1", 500, 100));
        faults[0]["on"] = json!(format!("node.{daemon}"));
    }
    temblor.write_plan("my.toml --time-limit 2", &json!({ "faults": faults }));
    temblor.run_in_time("run my.toml --plan plan.json", code)
}

#[apply(trial!)]
#[needs(Need::Machines)]
fn the_kill_of_one_daemon_excuses_no_line_of_another() {
    let sender = "[ -e ready ] && touch restarted || seq -f 'b %g' 3 >&2; touch ready; sleep 99";
    let receiver = "[ -e seen ] && touch restarted || echo d 1 >&2; touch seen; \
        until [ -e restarted ]; do sleep 0.1; done; echo d 3 >&2; sleep 99";
    assert_says(&run_daemons([sender, receiver], Some("pub"), 1), "VIOLATION of fifo-order.");
    assert_says(&run_daemons([sender, receiver], Some("sub"), 3), "its log is buffered");
}

#[apply(trial!)]
#[needs(Need::Machines)]
fn messages_that_are_sent_at_sigterm_are_not_owed() {
    let script =
        |first: &str, last: &str| format!("trap '{last}; exit 0' TERM; echo {first} >&2; touch ready; sleep 99 & wait");
    let sender = script("b 1", "seq -f \"b %g\" 2 6 >&2");
    assert_says(&run_daemons([&sender, &script("d 1", ":")], None, 0), "the end of the run can explain: 5");

    // The sender did not get to log its last message.
    run_daemons([&script("b 1", ":"), &script("d 1", "echo d 2 >&2")], None, 0);
}

#[apply(trial!)]
#[needs(Need::PYTHON, Need::Machines)]
fn deliveries_alone_show_which_messages_had_their_time() {
    assert_says(&run_bus("lag=6", "", &json!({}), "--require agreement", 0), "the end of the run can explain");
    assert_says(&run_bus("flaw=deaf at=30", "", &json!({}), "--require agreement", 1), "but n2 never did");
}

#[apply(trial!)]
#[needs(Need::PYTHON, Need::Machines)]
fn flushed_logs_are_judged_before_a_left_out_node_returns() {
    // n3 hears only n2, so it falls behind until n2 returns. The partition keeps n2's last messages from it.
    let cut = json!({ "id": 1, "when": { "at_us": 3_000_000 }, "fault": { "partition": { "cut": [["n2", "n3"]] } } });
    let plan = json!({ "faulty": ["n2"], "faults": [cut] });

    // These deliveries come in batches, which on stdout would look like a buffer.
    assert_says(&run_bus("only-relay=n2 >&2", "", &plan, "--require agreement", 1), "but n3 never did");
    assert_no_violation(&bus("view=buffered", "", &plan).run("run my.toml --plan plan.json --require agreement"));
}
