//! Histories of others, as they stand in their files. EDN comes as JSON.

use std::io::Read;

use expect_test::{Expect, expect};
use serde_json::Value;
use temblor_checkers::check::check;
use temblor_checkers::foreign::{Foreign, Source};
use temblor_checkers::options::Options;

fn judged(text: &str, expected: Expect) {
    let source = if Source::is_log(text.as_bytes()) { Source::Log } else { Source::Maps };
    let verdict = check(|| Ok(Foreign::new(text.as_bytes(), source)), &Options::default());
    let found = match verdict {
        Ok(verdict) => {
            let witnesses = verdict.properties.iter().flat_map(|property| &property.witnesses);
            let sentences: String = witnesses.map(|witness| format!("{}\n", witness.sentence)).collect();
            format!("{}: {:?}\n{sentences}", verdict.system, verdict.outcome)
        }
        Err(error) => format!("{error}\n"),
    };
    expected.assert_eq(&found);
}

#[test]
fn a_log_of_jepsen_is_a_register() {
    let log = "INFO  jepsen.util - 0\t:invoke\t:read\tnil\nINFO  jepsen.util - 0\t:ok\t:read\tnil
INFO  jepsen.util - 2\t:invoke\t:write\t4\nINFO  jepsen.core - Sleeping\nINFO  jepsen.util - 2\t:info\t:write\t:timed-out
INFO  jepsen.util - 1\t:invoke\t:cas\t[4 0]\nINFO  jepsen.util - 1\t:ok\t:cas\t[4 0]\nINFO  jepsen.util - 3\t:invoke\t:cas\t[0 1]\n";
    judged(
        &format!("{log}INFO  jepsen.util - :nemesis\t:info\t:start\tnil\n"),
        expect![[r#"
        a register, from a Jepsen log: Clean
    "#]],
    );
    judged(
        &format!("{log}INFO  jepsen.util - 3\t:fail\t:cas\t[0 1]\n"),
        expect![[r#"
            a register, from a Jepsen log: Violation
            client 3 did not find 0 in key 0, but only 0 was possible
        "#]],
    );
    judged(
        &format!("{log}INFO  jepsen.util - 3\t:fail\t:cas\t:timed-out\n"),
        expect![[r#"
        a register, from a Jepsen log: Clean
    "#]],
    );
}

#[test]
fn edn_of_jepsen_is_a_register_or_many() {
    let write = r#"{"type":"invoke","f":"write","value":3,"process":0}
{"type":"ok","f":"write","value":3,"process":0}
"#;
    let refused = r#"{"type":"invoke","f":"cas","value":[3,4],"process":1}
{"type":"fail","f":"cas","value":[3,4],"process":1}
"#;
    let nothing = "[2,\"invoke\",\"read\",null]\n[2,\"ok\",\"read\",null]\n";
    let stale = "[2,\"invoke\",\"read\",null]\n[2,\"ok\",\"read\",0]\n";
    judged(
        &format!("{write}{refused}{nothing}"),
        expect![[r#"
        registers, from a Jepsen history in EDN: Clean
    "#]],
    );
    judged(
        &format!("{write}{refused}{stale}"),
        expect![[r#"
            registers, from a Jepsen history in EDN: Violation
            client 2 read 0 from key 0, but only 3 was possible
        "#]],
    );
    let many = r#"{"type":"invoke","f":"write","value":[17,3],"process":0,"time":5,"index":0}
{"type":"invoke","f":"cas","value":[18,[0,3]],"process":1,"time":6,"index":1}
{"type":"ok","f":"cas","value":[18,[0,3]],"process":1,"time":7,"index":2}
{"type":"ok","f":"write","value":[17,3],"process":0,"time":8,"index":3}
{"type":"invoke","f":"read","value":[17,null],"process":0,"time":9,"index":4}
{"type":"ok","f":"read","value":[17,4],"process":0,"time":10,"index":5}
"#;
    judged(
        many,
        expect![[r#"
        registers, from a Jepsen history in EDN: Violation
        client 0 read 4 from key 17, though no accepted request wrote it
    "#]],
    );
    judged(
        &format!("{write}{{\"type\":\"invoke\",\"f\":\"add\",\"value\":3,\"process\":0}}\n"),
        expect![[r#"
            form 3: unknown operation "add" in a history of registers
        "#]],
    );
}

#[test]
fn a_register_may_begin_as_nil_or_as_0() {
    let first = r#"{"type":"invoke","f":"cas","value":[null,3],"process":1}
{"type":"ok","f":"cas","value":[null,3],"process":1}
"#;
    judged(
        first,
        expect![[r#"
        registers, from a Jepsen history in EDN: Clean
    "#]],
    );
    judged(
        &first.replace("null", "0"),
        expect![[r#"
        registers, from a Jepsen history in EDN: Clean
    "#]],
    );
    judged(
        &first.replace("null", "2"),
        expect![[r#"
        registers, from a Jepsen history in EDN: Violation
        client 1 replaced 2 by 3 in key 0, though no accepted request wrote it
    "#]],
    );
}

/// Most ops take a shorter way.
#[test]
fn a_plain_op_means_the_same_as_any_other() {
    let mut text = String::from("{\"process\":9,\"type\":\"invoke\",\"f\":\"write\",\"value\":1}\n");
    let values = ["null", "0", "17", "[3,null]", "[3,4]", "[3,[4,5]]", "-1", "\"a\"", "[3,4,5]"];
    for (client, value) in values.iter().enumerate() {
        for (f, end) in ["read", "write", "cas"].iter().flat_map(|f| ["ok", "fail", "info"].map(|end| (f, end))) {
            if *f == "cas" && !matches!(*value, "[3,4]" | "[3,[4,5]]") {
                continue;
            }
            for kind in ["invoke", end] {
                text += &format!(
                    "{{\"index\":7,\"time\":{},\"process\":{client},\"type\":\"{kind}\",\"f\":\"{f}\",\"value\":{value}}}\n",
                    text.len()
                );
            }
        }
    }
    // A read without a value may say so, or not.
    let translated = |text: &str| -> Vec<Value> {
        let mut read = String::new();
        Foreign::new(text.as_bytes(), Source::Maps).read_to_string(&mut read).expect("it is in memory");
        read.replace(",\"value\":null}", "}").lines().map(|line| serde_json::from_str(line).expect("JSON")).collect()
    };
    assert_eq!(translated(&text), translated(&text.replace("{\"index\"", "{\"else\":null,\"index\"")));
}

#[test]
fn a_text_that_was_never_written_is_empty() {
    let read = |value: &str| {
        format!(
            "{{\"process\":1,\"type\":\"invoke\",\"f\":\"get\",\"key\":\"0\",\"value\":null}}\n\
             {{\"process\":1,\"type\":\"ok\",\"f\":\"get\",\"key\":\"0\",\"value\":\"{value}\"}}\n"
        )
    };
    judged(
        &read(""),
        expect![[r#"
        texts by key, from a Porcupine history: Clean
    "#]],
    );
    judged(
        &read("x"),
        expect![[r#"
        texts by key, from a Porcupine history: Violation
        client 1 read "x" from key "0", though no accepted request wrote it
    "#]],
    );
    let put = read("x").replace("get", "put").replace("null", "\"x\"");
    judged(
        &(put + &read("")),
        expect![[r#"
        texts by key, from a Porcupine history: Violation
        client 1 read "" from key "0", but only "x" was possible
    "#]],
    );
}

#[test]
fn what_makes_no_sense_is_named_with_its_place() {
    let write = r#"{"type":"invoke","f":"write","value":3,"process":0}
{"type":"info","f":"start","value":{"n5":["n2"]},"process":"nemesis"}
{"type":"ok","f":"write","value":3,"process":0}
"#;
    judged(
        &format!("{write}{}", r#"{"type":"invoke","f":"cas","value":1,"process":0}"#),
        expect![[r#"
        form 4: a cas needs two values; found 1
    "#]],
    );
    judged(
        &write.replace("invoke", "ok"),
        expect![[r#"
        form 1: client 0 has a reply and no open request
    "#]],
    );
    judged(
        &write.replace("\"ok\"", "\"invoke\""),
        expect![[r#"
        form 3: client 0 has a second request before the reply to its first
    "#]],
    );
    judged(
        &write.replace(r#""ok","f":"write""#, r#""ok","f":"read""#),
        expect![[r#"
        form 3: client 0 has a reply to a read, but asked for a write
    "#]],
    );
    judged(
        &write.replace("\"write\"", "\"txn\""),
        expect![[r#"
        form 1: no transaction support yet; temblor judges registers and texts
    "#]],
    );
    judged(
        r#"{"process":0,"type":"invoke","f":"append","key":"0","value":"x"}
{"process":1,"type":"invoke","f":"get","value":null}
"#,
        expect![[r#"
            form 2: a read of no key
        "#]],
    );
    let log = "INFO  jepsen.core - Running test\nINFO  jepsen.util - 0\t:invoke\t:write\t4\n";
    judged(
        &format!("{log}INFO  jepsen.util - 1\t:invoke\t:cas\t[4\n"),
        expect![[r#"
        line 3: expected a value, found [4
    "#]],
    );
    judged(
        &format!("{log}INFO  jepsen.util - 0\t:info\t:write\tjava.net.SocketTimeoutException\n"),
        expect![[r#"
        a register, from a Jepsen log: Nothing("no request was acknowledged and nothing was delivered")
    "#]],
    );
    let new = log.replace("INFO  jepsen.util -", "2020-01-01 12:00:00,123{GMT}\tINFO\t[jepsen worker 0] jepsen.util:");
    judged(
        &format!("{new}{}", new.replace(":invoke", ":ok")),
        expect![[r#"
        a register, from a Jepsen log: Clean
    "#]],
    );
}

#[test]
fn data_of_porcupine_is_texts_by_key() {
    let text = r#"{"process":0,"type":"invoke","f":"append","key":"0","value":"x 0 0 y"}
{"process":0,"type":"ok","f":"append","key":"0","value":"x 0 0 y"}
{"process":1,"type":"invoke","f":"put","key":"1","value":"x 0 0 y"}
{"process":2,"type":"invoke","f":"get","key":"0","value":null}
"#;
    judged(
        &format!("{text}{}\n", r#"{"process":2,"type":"ok","f":"get","key":"0","value":"x 0 0 y"}"#),
        expect![[r#"
        texts by key, from a Porcupine history: Clean
    "#]],
    );
    judged(
        &format!("{text}{}\n", r#"{"process":2,"type":"ok","f":"get","key":"0","value":""}"#),
        expect![[r#"
            texts by key, from a Porcupine history: Violation
            client 2 read "" from key "0", but client 0's append "x 0 0 y" is missing, though it was acknowledged earlier
        "#]],
    );
}

#[test]
fn what_is_about_something_else_stays_as_it_is() {
    for text in [
        "",
        "{}\n",
        "{\"f\":\"run\",\"process\":\"nemesis\"}\n{\"f\":\"write\",\"process\":1,\"value\":3}\n",
        "[1]\n\n3",
    ] {
        let mut read = String::new();
        Foreign::new(text.as_bytes(), Source::Maps).read_to_string(&mut read).expect("it is in memory");
        assert_eq!(read, text);
    }
}

#[test]
fn a_text_of_which_only_a_part_was_written_is_a_violation() {
    judged(
        r#"{"process":0,"type":"invoke","f":"get","key":"0","value":null}
{"process":1,"type":"invoke","f":"append","key":"0","value":"y"}
{"process":0,"type":"ok","f":"get","key":"0","value":"xy"}
"#,
        expect![[r#"
            texts by key, from a Porcupine history: Violation
            client 0 read "xy" from key "0", though no accepted request wrote it
        "#]],
    );
}

/// A client reads 1 and 2 in turn, and each change needs one more of the lost writes.
#[test]
fn of_a_large_core_the_last_operations_are_shown() {
    let op = |client, kind, f, value| {
        format!("{{\"process\": {client}, \"type\": \"{kind}\", \"f\": \"{f}\", \"value\": {value}}}\n")
    };
    let lost = (0..120).map(|at| op(at, "invoke", "write", 1 + at % 2) + &op(at, "info", "write", 1 + at % 2));
    let reads = (0..121).map(|at| op(200, "invoke", "read", 0) + &op(200, "ok", "read", 1 + at % 2));
    judged(
        &lost.chain(reads).collect::<String>(),
        expect![[r#"
        registers, from a Jepsen history in EDN: Violation
        client 200 read 1 from key 0, which fits no order of the operations; the search shows this, but there are too many orders to confirm it by trying them all; the proof takes 241 operations, and here are the last 100
    "#]],
    );
}
