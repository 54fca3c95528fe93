//! The fault of a single call is drawn with its true reply and its retry.

use serde_json::{Value, json};

use super::explain;
use crate::command::Temblor;

/// A test of client1 fails. Fault 1 meets no call, and fault 2 hits one; `more` changes its evidence.
fn failed_test(server: &str, more: &Value) -> Temblor {
    let header = json!({ "format": 1, "system": "shop", "nodes": ["web1", "web2", "client1"], "crashes": "recover", "faulty_max": 1,
        "ok": "taken", "promises": { "tests-pass": "always" } });
    let mut hit = json!({ "from": "client1", "to": "web1", "port": 8000, "name": "POST /charges", "at_ns": 20_000_000, "reply": "200",
        "got": "500", "got_ns": 22_000_000, "retry": { "to": "web2", "at_ns": 30_000_000, "reply": "201" } });
    hit.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    let armed = |id: u64| json!({ "id": id, "class": "connection", "server": server, "links": [["client1", "web1"], ["client1", "web2"]] });
    let test = json!({ "node": "client1", "name": "pay", "when": "during", "judges": true, "counts": true, "status": "code 1" });
    let ops = [
        (0, "info", "run", header),
        (1, "invoke", "call", armed(1)),
        (2, "invoke", "call", armed(2)),
        (10, "invoke", "test", test.clone()),
        (50, "fail", "test", test),
        (60, "info", "call", json!({ "id": 1, "class": "connection", "reason": "no such call came" })),
        (60, "ok", "call", json!({ "id": 2, "class": "connection", "hit": hit })),
        (70, "ok", "heal", json!({})),
        (80, "ok", "drained", json!({})),
    ];
    let lines = ops.into_iter().enumerate().map(|(index, (ms, kind, f, value))| {
        let process = if f == "test" { json!(1) } else { json!("nemesis") };
        json!({ "index": index, "time": ms * 1_000_000, "process": process, "type": kind, "f": f, "value": value })
            .to_string()
            + "\n"
    });
    let temblor = Temblor::new();
    temblor.write("history.jsonl", String::from_iter(lines));
    temblor
}

/// Returns the explanation, which has these parts in this order.
#[track_caller]
fn assert_explains(temblor: &Temblor, parts: &[&str]) -> String {
    let text = explain(&temblor.file("history.jsonl"), &[]);
    // Without the lanes, a folded note is in one piece.
    let words = Vec::from_iter(text.split_whitespace().filter(|word| word.is_ascii())).join(" ");
    let mut rest = words.as_str();
    for part in parts {
        rest = rest.split_once(part).unwrap_or_else(|| panic!("no {part:?} in\n{text}")).1;
    }
    text
}

#[apply(trial!)]
fn a_wrong_reply_is_drawn_and_a_fault_that_met_no_call_is_not() {
    let parts = [
        "Call #2 hit POST /charges from client1 to web1: web1 replied 200, but client1 got 500, held for a write.",
        "The retry went to web2, which replied 201.",
        "calls POST /charges",
        "true reply: 200",
        "the caller gets 500",
        "retries the call",
        "the retry gets 201",
        "it hits POST /charges at 20 ms",
    ];
    let text = assert_explains(&failed_test("now", &json!({ "held_for": "a write" })), &parts);
    assert!(text.contains("call client1 → web1") && !text.contains("#1"), "{text}");
}

#[apply(trial!)]
fn a_call_arrives_after_its_retry_or_never() {
    let late = failed_test("late", &json!({ "late_ns": 40_000_000 }));
    assert_explains(
        &late,
        &["web1 got it late", "held back", "gets 500", "retries", "arrives late", "true reply: 200"],
    );
    let never = failed_test("never", &json!({ "reply": null, "got": "503", "retry": null }));
    assert_explains(&never, &["web1 did not reply, and client1 got 503.", "dropped", "gets 503"]);
}

#[apply(trial!)]
fn hostile_evidence_stays_text() {
    let evil = "<img src=x>\u{1b}[2J\n\u{202e}".repeat(40);
    let retry = json!({ "to": evil, "at_ns": u64::MAX, "reply": evil });
    let more = json!({ "name": evil, "reply": evil, "got": evil, "held_for": evil, "got_ns": u64::MAX, "late_ns": 0, "retry": retry });
    let temblor = failed_test("now", &more);
    assert!(!assert_explains(&temblor, &["Call #2 hit <img"]).contains(['\u{1b}', '\u{202e}']));
    temblor.run("report history.jsonl --out page.html");
    let page = temblor.read("page.html");
    assert!(page.contains("true reply: &lt;img") && !page.contains("<img src=x>"));
}

#[apply(trial!)]
fn a_call_fault_is_not_counted_as_a_connection_fault() {
    let ended = failed_test("now", &json!({})).run("check history.jsonl").expect(1);
    assert!(ended.out.contains("faults that took effect: call 1\n"), "{}", ended.out);
}
