//! What the logs of running programs prove: in several streams, after a kill, and when they are only written in the end.

use serde_json::json;

use super::{HERE, assert_says, describe};
use crate::command::{Ended, Temblor};
use crate::runner::Need;

const QUIET: &str = "run my.toml --nemesis none --time-limit 1";

fn chat(traits: &str, keys: &str) -> Temblor {
    let temblor = Temblor::new();
    let process = format!(
        "[[process]]\nname = 'chat'\ncommand = ['sh', '-c', 'exec {HERE}/chat.py {{number}} {{peers}} {traits}']\n\
         environment.PYTHONUNBUFFERED = ''\nlog-file = 'events'\nbroadcast = ['sent <number>']\ndeliver = ['got <number> from <sender>']"
    );
    let promises = "promises.logs = ['fifo-order', 'no-creation', 'validity', 'agreement']";
    describe(
        &temblor,
        &format!("each.peers = '{{address}}'\nready = ['test', '-e', 'ready']\n{promises}\n{keys}\n{process}"),
    );
    temblor
}

/// A run in which n2, or only its daemon, is killed and started again.
fn with_restart(temblor: &Temblor, is_of_daemon: bool, flags: &str, code: i32) -> Ended {
    let mut fault =
        json!({ "id": 1, "when": { "at_us": 600_000 }, "for_us": 50_000, "fault": { "kill": { "node": "n2" } } });
    if is_of_daemon {
        fault["on"] = json!("node.chat");
    }
    temblor.write_plan(&format!("my.toml --time-limit 2 {flags}"), &json!({ "faults": [fault] }));
    temblor.run_in_time("run my.toml --plan plan.json", code)
}

#[apply(trial!)]
#[needs(Need::PYTHON, Need::Machines)]
fn numbers_may_begin_anew_after_a_kill() {
    for (traits, is_of_daemon) in [("endless", false), ("file", true), ("at-exit", false)] {
        assert_says(&with_restart(&chat(traits, ""), is_of_daemon, "", 3), "their numbers fit several incarnations");
    }
    assert_says(&with_restart(&chat("swaps-later", ""), false, "", 1), r#"is "n2/2:3""#);
}

#[apply(trial!)]
#[needs(Need::PYTHON, Need::Machines, Need::Fuse)]
fn a_log_file_is_read_from_a_served_disk() {
    assert_says(&with_restart(&chat("file swaps-later", ""), false, "--disk ext4", 1), "VIOLATION of fifo-order.");
}

#[apply(trial!)]
#[needs(Need::PYTHON, Need::Machines)]
fn a_file_that_is_written_at_sigterm_is_judged() {
    assert_says(&chat("at-exit", "").run_in_time(QUIET, 0), "24 broadcasts, 72 deliveries");
    assert_says(&chat("at-exit swaps", "").run_in_time(QUIET, 1), "VIOLATION of fifo-order.");
    assert_says(&chat("at-exit loses", "").run_in_time(QUIET, 3), "set `settled = true`");
    assert_says(&chat("at-exit loses", "settled = true").run_in_time(QUIET, 1), "VIOLATION of agreement.");
}

#[apply(trial!)]
#[needs(Need::PYTHON, Need::Machines)]
fn a_spare_pattern_is_noted_without_blaming_the_program() {
    let temblor = chat("", "");
    let description = temblor.read("my.toml").replace("['sent <number>']", "['sent <number>', 'posted <number>']");
    temblor.write("my.toml", description);

    let ended = temblor.run_in_time(QUIET, 0);
    assert_says(&ended, "other patterns of `broadcast` matched");
    assert!(!ended.said().contains("flushes its lines"), "{}", ended.said());
}

#[apply(trial!)]
#[needs(Need::PYTHON, Need::Machines)]
fn lines_that_never_leave_their_buffer_prove_nothing() {
    assert_says(&chat("buffered", "").run_in_time(QUIET, 3), "no log line matched the `deliver` pattern");
    assert_says(&chat("stderr endless loses", "").run_in_time(QUIET, 1), "VIOLATION of agreement.");
}

#[apply(trial!)]
#[needs(Need::PYTHON, Need::Machines)]
fn only_lines_of_one_stream_are_ordered() {
    let temblor = chat("stderr at-exit", "");
    temblor.run_in_time(QUIET, 0);
    assert_says(&temblor.run("check results/latest --require causal-order").expect(3), "are in one stream");
}

/// Runs nodes that print these texts, and `down` at SIGTERM if they resign.
fn elected([one, two]: [&str; 2], resigns: bool, promise: &str, code: i32) -> Ended {
    let temblor = Temblor::new();
    let trap = if resigns { "trap 'echo down; exit 0' TERM" } else { ":" };
    let script = format!(
        "{trap}; if [ {{number}} = 1 ]; then printf '{one}'; else printf '{two}'; fi; touch ready; sleep 99 & wait"
    );
    let texts = "leader = ['leads <term>'], steps-down = ['down'], vote = ['votes <node> in <term>'], \
        follows = ['follows <node> in <term>'], identity = ['I am <node>']";
    let process = format!("process = [{{ name = 'p', command = ['sh', '-c', {script:?}], {texts} }}]");
    describe(
        &temblor,
        &format!("nodes = 2\nready = ['test', '-e', 'ready']\npromises.logs = ['{promise}']\n{process}"),
    );
    temblor.run_in_time("run my.toml --nemesis none --time-limit 0.1", code)
}

#[apply(trial!)]
#[needs(Need::Machines)]
fn a_leader_that_never_steps_down_is_found() {
    let promise = "one-leader-in-the-end";
    assert_says(&elected(["leads 1\n", "leads 2\n"], false, promise, 1), "n1 and n2 still lead in the end");
    elected(["leads 1\ndown\n", "leads 2\n"], false, promise, 0);
    elected(["leads 1\nfollows 2 in 2\n", "leads 2\n"], false, promise, 0);
    elected(["leads 1\ndown\n", ""], false, "eventual-leadership", 1);
    elected(["leads 1\nfollows 1 in 1\n", ""], false, "eventual-leadership", 0);
    // temblor's own SIGTERM neither hides two leaders, nor leaves the system without one.
    elected(["leads 1\n", "leads 2\n"], true, promise, 3);
    elected(["leads 1\n", ""], true, "eventual-leadership", 0);
}

#[apply(trial!)]
#[needs(Need::Machines)]
fn votes_and_followers_come_from_logs() {
    let twice = elected(["votes {address}:80 in 3\nvotes 7f3a in 3\n", "I am 7f3a\n"], false, "one-vote-per-term", 1);
    assert_says(&twice, "n1 voted for n1 and for n2 in term 3");
    assert_says(&elected(["votes 1 in 3\nvotes 7f3a in 3\n", ""], false, "one-vote-per-term", 3), "not a known node");
    elected(["leads 1\n", "follows n2 in 1\n"], false, "one-leader-per-term", 1);
    // The unfinished line may have been `leads 12`.
    elected(["leads 1\n", "leads 1"], false, "one-leader-per-term", 0);
}

#[apply(trial!)]
fn a_wrong_text_is_refused_with_its_line() {
    let temblor = Temblor::new();
    for (keys, error) in [
        ("deliver = ['got <number>']", "needs either <id>, or <sender> and <number>"),
        ("broadcast = ['sent <id>']", "also needs a `deliver` pattern"),
        ("broadcast = ['sent <number>'], deliver = ['got <id>']", "must identify messages in the same way"),
        ("vote = ['for <id> in <term>']", "can't contain <id>"),
        ("log-file = '/var/log/x'", "must be under {data}"),
    ] {
        describe(&temblor, &format!("process = [{{ name = 'p', command = ['true'], {keys} }}]"));
        let ended = temblor.run("plan my.toml").expect(2);
        assert_says(&ended, error);
        assert_says(&ended, "my.toml, line 4");
    }
}
