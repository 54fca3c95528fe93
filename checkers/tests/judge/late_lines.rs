//! What the arrival of log lines excuses: messages from after the heal, and lines of a logger that lags.

use serde_json::{Value, json};
use temblor_checkers::header::{Crashes, Header};
use temblor_checkers::options::Options;
use temblor_checkers::verdict::{Judgement, PropertyVerdict};

use crate::judge::script::header;
use crate::judge::timed::Timed;

const NODES: [&str; 3] = ["n1", "n2", "n3"];

/// Lines of a script, each with its time in ms.
type Lines = Vec<(u64, String)>;

/// The verdict on one property of a run whose broadcasts and deliveries come from logs.
fn judged(property: &str, messaging: &Value, lines: Lines) -> PropertyVerdict {
    judged_among(&[property], messaging, &json!({}), lines)
}

/// The same for the first of several promises. `summary` is what the reader of the logs reports.
fn judged_among(promises: &[&str], messaging: &Value, summary: &Value, lines: Lines) -> PropertyVerdict {
    let guarantees = json!({ "logs": { "broadcast": NODES, "deliver": NODES }, "messaging": messaging });
    judged_under(guarantees, promises, summary, lines)
}

fn judged_under(guarantees: Value, promises: &[&str], summary: &Value, mut lines: Lines) -> PropertyVerdict {
    lines.sort_by_key(|(ms, _)| *ms);
    let end_ms = lines[lines.len() - 1].0;
    lines.push((end_ms, format!("nemesis info logs-read {summary}")));
    lines.push((end_ms, "nemesis ok drained".to_owned()));

    let header = Header { crashes: Crashes::Recover, ..header(3, promises) };
    let mut first = json!(header);
    first["guarantees"] = guarantees;
    let mut history = json!({ "index": 0, "time": 0, "process": "nemesis", "type": "info", "f": "run", "value": first })
        .to_string() + "\n";
    for (index, (ms, line)) in (1..).zip(lines) {
        let words: Vec<&str> = line.splitn(4, ' ').collect();
        let value: Value = words.get(3).map_or(json!({}), |value| serde_json::from_str(value).unwrap());
        let op = json!({
            "index": index, "time": ms * 1_000_000, "process": words[0], "type": words[1], "f": words[2], "value": value,
        });
        history += &format!("{op}\n");
    }

    let verdict = temblor_checkers::check::check(|| Ok(history.as_bytes()), &Options::default()).unwrap();
    verdict.properties.into_iter().find(|judged| judged.property == promises[0]).unwrap()
}

/// Each node sends a message every 100 ms, for 3 s. `arrives` gets a receiver, a sender and the time of the send.
fn broadcasts(arrives: impl Fn(&str, &str, u64) -> bool) -> Lines {
    let mut lines = Vec::from_iter(NODES.map(|node| (0, format!(r#"{node} info start {{"incarnation":1}}"#))));
    for ms in (100..=3_000).step_by(100) {
        for (number, sender) in (ms..).zip(NODES) {
            lines.push((ms, format!("{sender} info broadcast {number}")));
            for receiver in NODES.into_iter().filter(|receiver| arrives(receiver, sender, ms)) {
                lines.push((ms + 1, format!("{receiver} info deliver {number}")));
            }
        }
    }
    lines
}

/// A run that heals before the last 20 messages of each node. n1 lacks so many of the last ones from n2.
fn deaf_in_the_end(missing: u64) -> Lines {
    let mut lines =
        broadcasts(|receiver, sender, ms| (receiver, sender) != ("n1", "n2") || ms <= 3_000 - 100 * missing);
    lines.push((1_050, "nemesis ok heal".to_owned()));
    lines
}

#[test]
fn a_receiver_may_lack_only_half_of_one_senders_messages_from_after_the_heal() {
    let agreement = |missing| judged("agreement", &json!({}), deaf_in_the_end(missing));
    assert_eq!(agreement(10).judgement, Judgement::Valid);

    let deaf = agreement(11);
    assert_eq!(deaf.judgement, Judgement::Unknown);
    assert!(deaf.reason.as_ref().unwrap().starts_with("n1 lacks 11 of the 20 messages of n2"), "{deaf:?}");
    assert_eq!(agreement(21).judgement, Judgement::Invalid, "one of these was due");
}

#[test]
fn so_may_an_open_session() {
    let fifo = |missing| judged("fifo-order", &json!({ "subscriptions": "from-now" }), deaf_in_the_end(missing));
    assert_eq!(fifo(10).judgement, Judgement::Valid);

    let deaf = fifo(11);
    assert_eq!(deaf.judgement, Judgement::Unknown);
    assert!(deaf.reason.as_ref().unwrap().contains("n1 lacks 11 of the 20 messages of n2"), "{deaf:?}");
}

#[test]
fn a_session_that_begins_late_owes_nothing_for_the_time_before() {
    // The last message of each sender is still on its way.
    let mut lines = broadcasts(|receiver, _, ms| receiver != "n1" || ms < 500 || (2_600..3_000).contains(&ms));
    lines.push((1_050, "nemesis ok heal".to_owned()));
    lines.push((2_550, "n1 info session".to_owned()));
    assert_eq!(judged("fifo-order", &json!({ "subscriptions": "from-now" }), lines).judgement, Judgement::Valid);
}

#[test]
fn a_log_that_may_be_unflushed_has_the_same_bound() {
    for (property, messaging) in [("agreement", json!({})), ("fifo-order", json!({ "subscriptions": "from-now" }))] {
        let judgement = |missing| {
            let mut lines = deaf_in_the_end(missing);
            lines.push((3_002, r#"n1 info log-cut {"final":true}"#.to_owned()));
            judged(property, &messaging, lines).judgement
        };
        assert_eq!([judgement(10), judgement(11)], [Judgement::Valid, Judgement::Unknown], "{property}");
    }
}

/// n1 begins a session at 2,050 ms, and then gets only so many of the last ten messages of n2.
fn late_session(heard: u64, has_heard_before: bool) -> PropertyVerdict {
    let mut lines = broadcasts(|receiver, sender, ms| match (receiver, sender) {
        ("n1", "n2") if ms < 2_050 => has_heard_before,
        ("n1", "n2") => ms <= 2_000 + 100 * heard,
        _ => true,
    });
    lines.push((1_050, "nemesis ok heal".to_owned()));
    lines.push((2_050, "n1 info session".to_owned()));
    judged("fifo-order", &json!({ "subscriptions": "from-now" }), lines)
}

#[test]
fn a_session_that_begins_late_may_lack_only_half_of_the_messages_since() {
    assert_eq!(late_session(5, true).judgement, Judgement::Valid);

    let deaf = late_session(4, true);
    assert_eq!(deaf.judgement, Judgement::Unknown);
    assert!(deaf.reason.as_ref().unwrap().contains("n1 lacks 6 of the 10 messages of n2"), "{deaf:?}");
}

#[test]
fn a_new_session_has_to_hear_the_senders_of_earlier_ones() {
    let deaf = late_session(0, true);
    assert_eq!(deaf.judgement, Judgement::Unknown);
    assert!(deaf.reason.as_ref().unwrap().contains("n1 got none of the 10 messages of n2"), "{deaf:?}");

    assert_eq!(late_session(0, false).judgement, Judgement::Valid, "it may not subscribe to what n2 sends");
}

#[test]
fn a_buffered_log_hides_no_deaf_session() {
    let fifo = |lines| {
        let summary = json!({ "may_be_buffered": true });
        judged_among(&["fifo-order"], &json!({ "subscriptions": "from-now" }), &summary, lines)
    };
    let mut lines = broadcasts(|receiver, _, ms| receiver != "n1" || ms < 2_050);
    lines.push((1_050, "nemesis ok heal".to_owned()));
    lines.push((2_050, "n1 info session".to_owned()));
    let deaf = fifo(lines.clone());
    assert_eq!(deaf.judgement, Judgement::Unknown);
    assert!(deaf.reason.as_ref().unwrap().ends_with("so flush each line"), "{deaf:?}");

    // The session begins after all sends, and only their lines come later.
    for (ms, line) in &mut lines {
        if line.contains("session") {
            *ms = 3_500;
        } else if line.contains("broadcast") && *ms > 2_050 {
            *ms = 4_000;
        }
    }
    assert_eq!(fifo(lines).judgement, Judgement::Valid);
}

#[test]
fn reconnecting_excuses_no_deafness() {
    let fifo = |is_deaf: fn(&str, u64) -> bool| {
        let mut lines = broadcasts(|receiver, sender, ms| receiver != "n1" || !is_deaf(sender, ms));
        lines.push((1_050, "nemesis ok heal".to_owned()));
        lines.extend((1_050..3_000).step_by(200).map(|ms| (ms, "n1 info session".to_owned())));
        judged("fifo-order", &json!({ "subscriptions": "from-now" }), lines).judgement
    };
    assert_eq!(fifo(|_, ms| ms > 1_050), Judgement::Unknown);
    assert_eq!(fifo(|sender, ms| sender == "n2" && ms > 2_050), Judgement::Unknown);
    assert_eq!(fifo(|sender, ms| sender == "n2" && ms > 2_250), Judgement::Valid, "eight are too few");
    assert_eq!(fifo(|_, ms| (1_050..2_850).contains(&ms)), Judgement::Valid, "its last session hears");
}

#[test]
fn a_node_may_take_a_while_to_connect() {
    // n2 has finished when n1 connects, and n1 gets all that follows.
    for first_session in ["n1 info session", r#"n1 info start {"incarnation":2}"#] {
        let mut lines = broadcasts(|receiver, _, ms| receiver != "n1" || !(1_000..2_550).contains(&ms));
        lines.retain(|(ms, line)| *ms < 2_550 || !line.ends_with("01"));
        lines.push((1_040, first_session.to_owned()));
        lines.push((1_050, "nemesis ok heal".to_owned()));
        lines.push((2_550, "n1 info session".to_owned()));
        let fifo = judged("fifo-order", &json!({ "subscriptions": "from-now" }), lines);
        assert_eq!(fifo.judgement, Judgement::Valid, "{first_session}: {fifo:?}");
    }
}

/// Spreads the messages of each sender over the groups `g0` to `g9`, in turn.
fn in_groups(mut lines: Lines) -> Lines {
    for (ms, line) in &mut lines {
        if let Some((sender, number)) = line.split_once(" info broadcast ") {
            *line = format!(r#"{sender} info broadcast {{"message":{number},"group":"g{}"}}"#, *ms / 100 % 10);
        }
    }
    lines
}

#[test]
fn the_bound_holds_for_all_groups_together() {
    let from_now = json!({ "subscriptions": "from-now" });
    let by_pattern = json!({ "subscribes": { "n1": ["g*"] } });
    for (property, messaging) in [("fifo-order", from_now), ("agreement", json!({})), ("agreement", by_pattern)] {
        let judgement = |missing| judged(property, &messaging, in_groups(deaf_in_the_end(missing))).judgement;
        assert_eq!([judgement(10), judgement(11)], [Judgement::Valid, Judgement::Unknown], "{property} {messaging}");
    }
}

#[test]
fn a_new_session_has_to_hear_some_group() {
    let fifo = |heard_from_ms| {
        let mut lines = broadcasts(|receiver, _, ms| receiver != "n1" || ms >= heard_from_ms);
        lines.push((1_050, "nemesis ok heal".to_owned()));
        judged("fifo-order", &json!({ "subscriptions": "from-now" }), in_groups(lines)).judgement
    };
    assert_eq!(fifo(3_100), Judgement::Unknown);
    assert_eq!(fifo(3_000), Judgement::Valid, "it only subscribed late");
}

#[test]
fn a_silent_session_that_spans_the_heal_counts_if_nothing_arrives_later() {
    // Only six messages follow n1's last reconnection.
    let lines = |heard_from_ms| {
        let mut lines = broadcasts(|receiver, _, ms| receiver != "n1" || ms < 500 || ms >= heard_from_ms);
        lines.extend([1_040, 2_850].map(|ms| (ms, "n1 info session".to_owned())));
        lines.push((1_050, "nemesis ok heal".to_owned()));
        lines
    };
    for arrange in [|lines| lines, in_groups] {
        let fifo = |ms| judged("fifo-order", &json!({ "subscriptions": "from-now" }), arrange(lines(ms)));
        let deaf = fifo(3_100);
        assert_eq!(deaf.judgement, Judgement::Unknown);
        assert!(deaf.reason.as_ref().unwrap().contains("n1 got none of the 60 messages"), "{deaf:?}");
        assert_eq!(fifo(3_000).judgement, Judgement::Valid);
    }
}

/// Puts each message into a group of its own.
fn give_keys(lines: &mut Lines) {
    for (_, line) in lines {
        if let Some((sender, number)) = line.split_once(" info broadcast ") {
            *line = format!(r#"{sender} info broadcast {{"message":{number},"group":"key{number}"}}"#);
        }
    }
}

#[test]
fn hearing_messages_without_a_group_excuses_no_deafness() {
    for (session, ungrouped_ms) in [(r#"n1 info session {"group":"key*"}"#, 50), ("n1 info session", 2_050)] {
        let mut lines = broadcasts(|receiver, _, _| receiver != "n1");
        give_keys(&mut lines);
        lines.push((1_050, "nemesis ok heal".to_owned()));
        lines.push((1_060, session.to_owned()));
        lines.push((ungrouped_ms, "n2 info broadcast 7".to_owned()));
        lines.extend(NODES.map(|node| (ungrouped_ms + 1, format!("{node} info deliver 7"))));
        let fifo = judged("fifo-order", &json!({ "subscriptions": "from-now" }), lines);
        assert_eq!(fifo.judgement, Judgement::Unknown, "{session}");
    }
}

#[test]
fn a_late_flush_does_not_move_messages_into_the_last_session() {
    // n1 is away from 1,500 ms on, and reconnects after the last send. The senders' last lines come after that.
    let mut lines = broadcasts(|receiver, _, ms| receiver != "n1" || ms <= 1_500);
    give_keys(&mut lines);
    for (ms, line) in &mut lines {
        if line.contains("broadcast") && *ms > 1_500 {
            *ms = 4_000;
        }
    }
    lines.push((1_050, "nemesis ok heal".to_owned()));
    lines.extend([50, 3_500].map(|ms| (ms, "n1 info session".to_owned())));
    let summary = json!({ "may_be_buffered": true });
    let fifo = judged_among(&["fifo-order"], &json!({ "subscriptions": "from-now" }), &summary, lines);
    assert_eq!(fifo.judgement, Judgement::Valid, "{fifo:?}");
}

#[test]
fn a_session_that_delivered_in_one_group_is_not_silent_in_the_others() {
    // n1 is away for the last 15 messages of each sender.
    let fifo = |heard_until_ms| {
        let mut lines = broadcasts(|receiver, _, ms| receiver != "n1" || ms <= heard_until_ms);
        give_keys(&mut lines);
        lines.push((1_050, "nemesis ok heal".to_owned()));
        lines.extend([1_060, 3_500].map(|ms| (ms, "n1 info session".to_owned())));
        judged("fifo-order", &json!({ "subscriptions": "from-now" }), lines).judgement
    };
    assert_eq!(fifo(1_500), Judgement::Valid);
    assert_eq!(fifo(1_000), Judgement::Unknown, "neither session delivered");
}

#[test]
fn other_groups_are_no_backlog_of_a_subscriber() {
    // The last message of its group is still on its way.
    let mut lines = broadcasts(|receiver, _, ms| receiver != "n1" || ms == 1_000 || ms == 2_000);
    lines.push((1_050, "nemesis ok heal".to_owned()));
    let subscribes = json!({ "n1": ["g0"] });
    let from_now = json!({ "subscribes": subscribes, "subscriptions": "from-now" });
    for (property, messaging) in [("fifo-order", from_now), ("agreement", json!({ "subscribes": subscribes }))] {
        assert_eq!(judged(property, &messaging, in_groups(lines.clone())).judgement, Judgement::Valid, "{property}");
    }
}

#[test]
fn nor_are_messages_without_a_group() {
    let mut early = broadcasts(|receiver, _, ms| receiver != "n1" || ms < 1_550);
    let late = Vec::from_iter(early.extract_if(.., |(ms, _)| *ms > 1_550));
    let mut lines = [in_groups(early), late].concat();
    lines.push((1_050, "nemesis ok heal".to_owned()));
    let messaging = json!({ "subscribes": { "n1": ["g*"] }, "subscriptions": "from-now" });
    assert_eq!(judged("fifo-order", &messaging, lines.clone()).judgement, Judgement::Valid);

    let to_all = json!({ "subscriptions": "from-now" });
    assert_eq!(
        judged("fifo-order", &to_all, lines.clone()).judgement,
        Judgement::Unknown,
        "n1 subscribes to these too"
    );

    // If sessions are by group, nothing shows whether n1 was connected for the messages without one.
    lines.push((3_500, r#"n1 info session {"group":"g*"}"#.to_owned()));
    assert_eq!(judged("fifo-order", &to_all, lines).judgement, Judgement::Valid);
}

#[test]
fn a_member_that_joins_again_keeps_its_subscriptions() {
    let mut lines = broadcasts(|_, _, _| true);
    for (ms, change) in [(20, "leave"), (60, "join")] {
        let value = r#"{"id":1,"class":"membership","node":"n3"}"#;
        lines.push((ms, format!("nemesis invoke {change} {value}")));
        lines.push((ms + 10, format!("nemesis ok {change} {value}")));
    }
    lines.push((65, r#"n3 info start {"incarnation":1}"#.to_owned()));
    lines.push((1_050, "nemesis ok heal".to_owned()));
    let agreement = judged("agreement", &json!({ "subscribes": { "n1": ["g0"] } }), in_groups(lines));
    assert_eq!(agreement.judgement, Judgement::Valid, "{agreement:?}");
}

#[test]
fn workers_are_behind_only_if_none_of_them_hears_a_sender() {
    let validity = |is_lost: fn(&str) -> bool| {
        let mut lines = broadcasts(|receiver, sender, ms| sender != "n2" || ms < 1_050 || !is_lost(receiver));
        lines.push((1_050, "nemesis ok heal".to_owned()));
        judged("validity", &json!({}), lines).judgement
    };
    assert_eq!(validity(|receiver| receiver == "n1"), Judgement::Valid);
    assert_eq!(validity(|_| true), Judgement::Unknown);
}

/// Kills and restarts n2. So many of its broadcasts are cut off, and their deliveries show up `apart_ms` from each
/// other, after `silent_ms`.
fn kill(at_ms: u64, lost_broadcasts: u64, silent_ms: u64, apart_ms: u64) -> Lines {
    let mut lines = vec![(at_ms - 10, r#"nemesis invoke kill {"id":1,"class":"kill","node":"n2"}"#.to_owned())];
    for number in 1..=lost_broadcasts {
        lines.push((at_ms, format!("n2 info broadcast {number}")));
        lines.push((at_ms + silent_ms + apart_ms * number, format!("n1 info deliver {number}")));
    }
    lines.push((at_ms, "n2 info log-cut".to_owned()));
    lines.push((at_ms, r#"n2 info exit {"status":"signal 9"}"#.to_owned()));
    lines.push((at_ms, r#"nemesis ok kill {"id":1,"class":"kill","node":"n2"}"#.to_owned()));
    lines.push((at_ms + 40, r#"n2 info start {"incarnation":2}"#.to_owned()));
    lines
}

/// n2 is killed at 1,050 ms, and its log lacks the messages of n1 that show up in the next second.
fn killed(lost_broadcasts: u64, silent_ms: u64, apart_ms: u64) -> Judgement {
    judged("fifo-order", &json!({}), lines_of_killed(lost_broadcasts, silent_ms, apart_ms)).judgement
}

fn lines_of_killed(lost_broadcasts: u64, silent_ms: u64, apart_ms: u64) -> Lines {
    let mut lines = broadcasts(|receiver, sender, ms| match (receiver, sender) {
        (_, "n2" | "n3") => false,
        ("n2", _) => !(1_050..2_050).contains(&ms),
        _ => true,
    });
    lines.retain(|(_, line)| !line.starts_with("n2 info broadcast") && !line.starts_with("n3 info broadcast"));

    lines.extend(kill(1_050, lost_broadcasts, silent_ms, apart_ms));
    lines
}

#[test]
fn a_kill_can_show_that_all_logs_lag() {
    assert_eq!(killed(0, 10, 0), Judgement::Invalid, "nothing suggests a lag");
    assert_eq!(killed(10, 10, 100), Judgement::Unknown);
    assert_eq!(killed(10, 900, 10), Judgement::Unknown, "it began to send just before the kill");
    assert_eq!(killed(10, 900, 0), Judgement::Invalid, "one flush is no lag");
    assert_eq!(killed(3, 10, 300), Judgement::Invalid, "nor are a few");
    assert_eq!(killed(4, 10, 10), Judgement::Invalid, "this lag is too short to hide a second");
}

#[test]
fn a_restarted_logger_need_not_lag_like_its_last_incarnation() {
    let mut lines = lines_of_killed(10, 900, 10);
    lines.push((1_200, "n2 info broadcast 77".to_owned()));
    assert_eq!(judged("fifo-order", &json!({}), lines).judgement, Judgement::Unknown);
}

#[test]
fn killing_a_pure_receiver_does_not_hide_a_senders_lag() {
    // Messages without a `broadcast` line trickle in for a second after n2's kill. n3 is killed three times meanwhile.
    let fifo = |unlogged: u64| {
        let mut lines =
            broadcasts(|receiver, sender, ms| sender == "n1" && (receiver != "n2" || !(1_050..2_050).contains(&ms)));
        lines.retain(|(_, line)| !line.starts_with("n2 info broadcast") && !line.starts_with("n3 info broadcast"));
        lines.extend(kill(1_050, 0, 0, 0));
        lines.extend((1..=unlogged).map(|number| (1_060 + 100 * number, format!("n1 info deliver {number}"))));
        for at_ms in [1_400, 1_700, 2_000] {
            lines.extend(kill(at_ms, 0, 0, 0).into_iter().map(|(ms, line)| (ms, line.replace("n2", "n3"))));
        }

        let guarantees = json!({ "logs": { "broadcast": ["n1", "n2"], "deliver": NODES } });
        let summary = json!({ "anonymous": true, "unlogged": unlogged });
        judged_under(guarantees, &["fifo-order"], &summary, lines).judgement
    };
    assert_eq!(fifo(10), Judgement::Unknown);
    assert_eq!(fifo(0), Judgement::Invalid, "nothing suggests a lag");
}

#[test]
fn a_receiver_may_log_earlier_than_all_others() {
    // The lines of n2 and n1 are 2 s late, so the kill cuts off those from 4,100 ms on. n3 gets just one of these messages.
    let no_creation = |delivered_ms| {
        let mut lines = Vec::from_iter(NODES.map(|node| (0, format!(r#"{node} info start {{"incarnation":1}}"#))));
        lines.extend((100..=4_000).step_by(100).map(|ms| (ms + 2_000, format!("n2 info broadcast {ms}"))));
        lines.extend((100..6_000).step_by(100).map(|ms| (ms + 2_001, format!("n1 info deliver {ms}"))));
        lines.push((delivered_ms, "n3 info deliver 4301".to_owned()));
        lines.extend(kill(6_050, 0, 0, 0));
        lines.push((9_000, "nemesis ok heal".to_owned()));
        let summary = json!({ "anonymous": true, "unlogged": 20 });
        judged_among(&["no-creation", "fifo-order"], &json!({}), &summary, lines).judgement
    };
    assert_eq!(no_creation(4_302), Judgement::Unknown);
    assert_eq!(no_creation(3_000), Judgement::Invalid, "n2 logged what it sent a second later");
}

#[test]
fn a_lag_that_all_logs_share_excuses_no_invented_message() {
    let no_creation = |invented_ms| {
        let mut lines = broadcasts(|_, _, _| true);
        lines.push((invented_ms, "n3 info deliver 77777".to_owned()));
        lines.extend(kill(3_020, 4, 10, 450));
        lines.push((6_000, "nemesis ok heal".to_owned()));
        let summary = json!({ "anonymous": true, "unlogged": 1 });
        judged_among(&["no-creation", "fifo-order"], &json!({}), &summary, lines).judgement
    };
    assert_eq!(no_creation(1_901), Judgement::Invalid, "n2 logged many broadcasts after it");
    assert_eq!(no_creation(2_901), Judgement::Unknown, "the kill can have cut off its line");
}

#[test]
fn a_buffered_line_that_comes_after_a_return_is_no_violation() {
    for (flushing, judgement) in [("buffered", Judgement::Unknown), ("declared", Judgement::Invalid)] {
        let logs = json!({ "broadcast": ["n0"], "deliver": ["n1", "n2", "n3"] });
        let guarantees = json!({ "logs": logs, "watches_logs": true, "faulty_return": true });
        let mut history = Timed::new("agreement", &json!({ "settle_us": 1_000_000, "guarantees": guarantees }));
        history.node(0, "broadcast", json!("a"));
        history.node(1, "deliver", json!("a"));
        history.node(3, "deliver", json!("a"));
        history.nemesis("ok", "heal", json!({ "faulty": ["n3"] }));

        history.now_ms = 3_000;
        history.nemesis("info", "return", json!({ "nodes": ["n3"] }));
        history.node(2, "deliver", json!("a"));
        history.nemesis("ok", "heal", json!({}));
        let flushing = json!({ "n0": "declared", "n1": "declared", "n2": flushing, "n3": "declared" });
        history.nemesis("info", "logs-read", json!({ "anonymous": true, "flushing": flushing }));

        let found = history.judge();
        assert_eq!(found.judgement, judgement, "{found:?}");
    }
}
