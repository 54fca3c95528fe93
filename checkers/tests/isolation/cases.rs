//! Histories by hand, and what their verdicts say.
//!
//! A line is a client and its micro-operations, as JSON without quotes around `f`. It is sent and acknowledged at once, unless it
//! begins with `invoke`, `ok`, `fail` or `info`: then it is only that op.

use std::fmt::Write as _;

use expect_test::{Expect, expect};
use serde_json::{Value, json};
use temblor_checkers::isolation::{property_of, weakest_broken};
use temblor_checkers::verdict::Judgement;

use super::{judged, level};

fn lines(script: &str) -> String {
    let mut ops = Vec::new();
    for line in script.lines().map(str::trim).filter(|line| !line.is_empty()) {
        let (head, txn) = line.split_once(": ").expect("a client and its micro-operations");
        let quoted = ["r", "w", "append"]
            .iter()
            .fold(txn.to_owned(), |txn, f| txn.replace(&format!("[{f},"), &format!("[\"{f}\",")));
        let txn: Value = serde_json::from_str(&format!("[{quoted}]")).expect("JSON");
        let (kinds, client) =
            head.split_once(' ').map_or((vec!["invoke", "ok"], head), |(kind, client)| (vec![kind], client));
        for kind in kinds {
            ops.push((client.parse::<u32>().expect("a client").into(), kind, "txn", json!({"txn": txn})));
        }
    }
    ops.push((json!("nemesis"), "ok", "drained", Value::Null));
    let line = |(index, (process, kind, f, value)): (usize, &(Value, _, _, _))| {
        json!({"index": index, "time": index, "process": process, "type": kind, "f": f, "value": value}).to_string()
            + "\n"
    };
    ops.iter().enumerate().map(line).collect()
}

/// Shows the strongest levels that held, the first witness of the weakest broken ones, and why the strongest one is unknown.
fn check(script: &str, expected: Expect) {
    let verdict = judged(&lines(script), &["strict-serializable"]);
    let mut text = format!("held: {}\n", verdict.classification.join(", "));
    for broken in weakest_broken(&verdict.properties) {
        let witness = &broken.witnesses[0];
        let _ = writeln!(text, "not {}: {}", broken.property, witness.sentence);
        witness.steps.iter().for_each(|step| _ = writeln!(text, "  {} | {}", step.what, step.fact));
    }
    text.extend(level(&verdict, "strict-serializable").reason.iter().map(|why| format!("unknown: {why}\n")));
    expected.assert_eq(&text);
}

#[test]
fn a_write_cycle_breaks_every_level() {
    check(
        "1: [append,1,1], [append,2,1]
         2: [append,1,2], [append,2,2]
         3: [r,1,[1,2]], [r,2,[2,1]]",
        expect![[r#"
            held: none
            not read-uncommitted: G0 (write cycle): T1 (client 1) must come before T2 (client 2), and T2 before T1
              T1: append 1 1, append 2 1 | T3 read key 1 as [1 2], so T1 appended 1 before T2 appended 2 (ww)
              T2: append 1 2, append 2 2 | T3 read key 2 as [2 1], so T2 appended 2 before T1 appended 1 (ww)
              T3: r 1 [1 2], r 2 [2 1] | this shows that 1 comes before 2 in key 1
        "#]],
    );
}

#[test]
fn an_append_that_is_applied_twice_breaks_every_level() {
    check(
        "1: [append,1,1] \n 2: [r,1,[1,1]]",
        expect![[r#"
        held: none
        not read-uncommitted: duplicate-elements: T2 read key 1 as [1 1], which has 1 more often than it was appended
          T1: append 1 1 | it appends 1
          T2: r 1 [1 1] | its read repeats 1
    "#]],
    );
}

#[test]
fn dirty_and_impossible_reads_break_read_committed() {
    check(
        "fail 1: [append,1,1] \n 2: [r,1,[1]]",
        expect![[r#"
        held: read-uncommitted
        not read-committed: G1a (aborted read): T2 read key 1 as [1], though T1, which appended 1, failed
          T1 (failed): append 1 1 | it failed, so none of its writes may take effect
          T2: r 1 [1] | it reads T1's 1
    "#]],
    );
    check(
        "1: [w,1,1], [w,1,2] \n 2: [r,1,1]",
        expect![[r#"
        held: read-uncommitted
        not read-committed: G1b (intermediate read): T2 read key 1 as 1, though T1 wrote 1 and then 2
          T1: w 1 1, w 1 2 | its last write to key 1 is 2
          T2: r 1 1 | it sees 1, so it read in the middle of T1
    "#]],
    );
    check(
        "1: [w,1,1], [r,2,1] \n 2: [w,2,1], [r,1,1]",
        expect![[r#"
        held: read-uncommitted
        not read-committed: G1c (circular information flow): T1 (client 1) must come before T2 (client 2), and T2 before T1
          T1: w 1 1, r 2 1 | T2 read key 1 as 1, which T1 wrote (wr)
          T2: w 2 1, r 1 1 | T1 read key 2 as 1, which T2 wrote (wr)
    "#]],
    );
    check(
        "1: [w,1,1] \n 2: [r,1,3]",
        expect![[r#"
            held: read-uncommitted
            not read-committed: garbage-read: T1 read key 1 as 3, but no transaction wrote 3 to it
              T1: r 1 3 | nobody wrote 3
        "#]],
    );
    check(
        "1: [append,1,1] \n 2: [r,1,\"none\"]",
        expect![[r#"
            held: none
            not read-uncommitted: garbage-read: T1 read key 1 as "none", which is not a list
              T1: r 1 "none" | a read must return a list or null
        "#]],
    );
    check(
        "1: [r,1,[1]], [append,1,1]",
        expect![[r#"
        held: read-uncommitted
        not read-committed: future-read: T1 read key 1 as [1] before it appended 1 itself
          T1: r 1 [1], append 1 1 | it reads 1 before it writes it
    "#]],
    );
    check(
        "1: [append,1,1], [append,1,2] \n 2: [r,1,[2]]",
        expect![[r#"
        held: read-uncommitted
        not read-committed: reordered-appends: T1 appended 1 and then 2, but T2 read key 1 as [2]
          T1: append 1 1, append 1 2 | it appends 1 and then 2
          T2: r 1 [2] | it reads 2 without 1 before it
    "#]],
    );
    check(
        "1: [append,1,1] \n 2: [append,1,2] \n 1: [r,1,[1]] \n 2: [r,1,[2]]",
        expect![[r#"
        held: read-uncommitted
        not read-committed: incompatible-order: T1 read key 1 as [1] and T2 read it as [2]; neither list is a prefix of the other
          T1: r 1 [1] | element 1 of its list is 1
          T2: r 1 [2] | element 1 of its list is 2
    "#]],
    );
}

#[test]
fn read_committed_allows_lost_updates_and_reads_that_go_back() {
    check(
        "1: [w,1,1] \n 1: [r,1,1], [w,1,2] \n 2: [r,1,1], [w,1,3]",
        expect![[r#"
        held: read-committed
        not snapshot-isolation: lost-update (G-single): T1 and T2 both read key 1 as 1, and both wrote it
          T1: r 1 1, w 1 2 | T1 read key 1 as 1, which T2 overwrote with 3 (rw)
          T2: r 1 1, w 1 3 | T2 read key 1 as 1, which T1 overwrote with 2 (rw)
          T3: w 1 1 | it wrote 1 to key 1
    "#]],
    );
    check(
        "1: [w,1,1] \n 2: [r,1,1], [r,1,null]",
        expect![[r#"
            held: read-committed
            not snapshot-isolation: G-single (a cycle with one missed write): T1 (client 1) must come before T2 (client 2), and T2 before T1
              T1: w 1 1 | T2 read key 1 as 1, which T1 wrote (wr)
              T2: r 1 1, r 1 null | T2 read key 1 as null, before T1 wrote 1 (rw)
        "#]],
    );
    check(
        "1: [append,1,1], [r,1,null]",
        expect![[r#"
            held: read-committed
            not snapshot-isolation: internal (a transaction contradicts itself): T1 read key 1 as [] after it appended 1
              T1: append 1 1, r 1 [] | its reads and writes of key 1 contradict each other
        "#]],
    );
}

#[test]
fn a_lost_update_is_one_violation() {
    let verdict = judged(&lines("1: [r,1,null], [w,1,1] \n 2: [r,1,null], [w,1,2]"), &["serializable"]);
    let found = level(&verdict, "serializable");
    assert_eq!((found.violations, found.witnesses.len()), (1, 1));
}

#[test]
fn the_witness_of_cursor_stability_is_about_the_key_that_was_read_and_written() {
    let script = "1: [append,1,1], [append,2,1] \n 2: [r,2,[]], [r,1,[]], [r,1,[1]], [append,2,2]";
    let verdict = judged(&lines(script), &["cursor-stability"]);
    let mut facts = level(&verdict, "cursor-stability").witnesses[0].steps.iter().map(|step| step.fact.as_str());
    assert_eq!(facts.next_back(), Some("T2 read key 2 as [], without T1's 1 (rw)"));
}

#[test]
fn a_cycle_leaves_out_the_appends_in_between() {
    check(
        "1: [append,1,1] \n 1: [append,1,2] \n 1: [append,1,3], [append,2,1]
         2: [r,1,[]], [r,2,[1]]
         3: [r,1,[1,2,3]]",
        expect![[r#"
            held: read-committed
            not snapshot-isolation: G-single (a cycle with one missed write): T1 (client 1) must come before T2 (client 2), and T2 before T1
              T1: append 1 3, append 2 1 | T2 read key 2 as [1], with T1's 1 (wr)
              T2: r 1 [], r 2 [1] | T2 read key 1 as [], without T1's 3 (rw)
        "#]],
    );
}

#[test]
fn a_long_fork_breaks_snapshot_isolation() {
    check(
        "1: [append,1,1] \n 2: [append,2,1]
         3: [r,1,[1]], [r,2,[]]
         4: [r,1,[]], [r,2,[1]]",
        expect![[r#"
            held: read-committed
            not snapshot-isolation: G-nonadjacent (a cycle with several missed writes): each of T1 to T4 must come before the next, and T4 before T1
              T1: append 1 1 | T2 read key 1 as [1], with T1's 1 (wr)
              T2: r 1 [1], r 2 [] | T2 read key 2 as [], without T3's 1 (rw)
              T3: append 2 1 | T4 read key 2 as [1], with T3's 1 (wr)
              T4: r 1 [], r 2 [1] | T4 read key 1 as [], without T1's 1 (rw)
        "#]],
    );
}

#[test]
fn write_skew_breaks_serializability() {
    check(
        r#"invoke 1: [r,"x",null], [append,"y",1]
           2: [r,"y",[]], [append,"x",1]
           ok 1: [r,"x",[]], [append,"y",1]"#,
        expect![[r#"
            held: strong-snapshot-isolation
            not serializable: G2-item (write skew): T1 (client 2) must come before T2 (client 1), and T2 before T1
              T1: r "y" [], append "x" 1 | T1 read key "y" as [], without T2's 1 (rw)
              T2: r "x" [], append "y" 1 | T2 read key "x" as [], without T1's 1 (rw)
        "#]],
    );
}

#[test]
fn a_stale_read_of_a_blind_write_is_inferred_from_the_order_in_time() {
    check(
        "1: [w,1,1] \n 2: [w,1,2] \n 3: [r,1,1]",
        expect![[r#"
        held: strong-session-serializable
        not strong-snapshot-isolation: G-single-realtime (stale read): T1 (client 3) must come before T2 (client 2), and T2 before T1
          T1: r 1 1 | T1 read key 1 as 1, which T2 overwrote with 2 (rw); 2 can't have come first, because T3 returned before T2 was sent
          T2: w 1 2 | T2 returned before T1 was sent (realtime)
          T3: w 1 1 | it wrote 1 to key 1
    "#]],
    );
    check(
        "1: [w,1,1] \n 1: [w,1,2] \n 1: [r,1,1]",
        expect![[r#"
        held: serializable
        not strong-session-snapshot-isolation: G-single-process (stale read): T1 (client 1) must come before T2 (client 1), and T2 before T1
          T1: r 1 1 | T1 read key 1 as 1, which T2 overwrote with 2 (rw); 2 can't have come first, because client 1 ran T3 before T2
          T2: w 1 2 | client 1 ran T2 before T1 (process)
          T3: w 1 1 | it wrote 1 to key 1
    "#]],
    );
}

#[test]
fn a_store_that_forgets_everything_is_not_strictly_serializable() {
    check(
        "1: [append,1,1] \n 2: [r,1,null]",
        expect![[r#"
        held: strong-session-serializable
        not strong-snapshot-isolation: G-single-realtime (stale read): T1 (client 1) must come before T2 (client 2), and T2 before T1
          T1: append 1 1 | T1 returned before T2 was sent (realtime)
          T2: r 1 [] | T2 read key 1 as [], without T1's 1 (rw)
    "#]],
    );
}

#[test]
fn a_transaction_without_a_reply_counts_once_it_is_seen() {
    check(
        "invoke 1: [append,1,1], [append,2,1] \n 2: [r,2,[]] \n 2: [append,3,1] \n 2: [r,3,[1]]",
        expect![[r#"
        held: strict-serializable
    "#]],
    );
    check(
        "invoke 1: [append,1,1], [append,2,1] \n 2: [r,1,[1]] \n 3: [r,2,[]]",
        expect![[r#"
            held: strong-session-serializable
            not strong-snapshot-isolation: G-single-realtime (stale read): each of T1 to T3 must come before the next, and T3 before T1
              T1: r 1 [1] | T1 returned before T2 was sent (realtime)
              T2: r 2 [] | T2 read key 2 as [], without T3's 1 (rw)
              T3 (outcome unknown): append 1 1, append 2 1 | T1 read key 1 as [1], with T3's 1 (wr)
        "#]],
    );
}

#[test]
fn keys_and_values_may_be_anything() {
    check(
        r#"1: [w,{"a":1,"b":2},[1,2]], [append,-1,18446744073709551615]
           2: [r,{"b":2,"a":1},[1,2]], [r,-1,[18446744073709551615]]"#,
        expect![[r#"
            held: strict-serializable
        "#]],
    );
}

#[test]
fn repeated_values_are_judged_as_far_as_possible() {
    check(
        "1: [w,1,1] \n 1: [w,1,2] \n 1: [w,1,1] \n 2: [r,1,1]",
        expect![[r#"
        held: strict-serializable
    "#]],
    );
    check(
        "1: [append,1,1] \n 1: [append,1,1] \n 2: [r,1,[1,1]]",
        expect![[r#"
        held: strict-serializable
    "#]],
    );
    check(
        "fail 1: [append,1,1] \n 1: [append,1,1] \n 2: [r,1,[1]]",
        expect![[r#"
        held: strict-serializable
    "#]],
    );
    check(
        "1: [append,1,1] \n 1: [append,1,1] \n 2: [r,1,[1]]",
        expect![[r#"
        held: at least strong-session-serializable
        unknown: key 1 got the value 1 more than once, so it is not known which one was read
    "#]],
    );
}

#[test]
fn without_invocations_real_time_is_only_known_to_hold_if_the_order_of_the_lines_fits() {
    check(
        "ok 1: [append,1,1] \n ok 2: [r,1,[1]]",
        expect![[r#"
        held: strict-serializable
    "#]],
    );
    check(
        "ok 2: [r,1,[1]] \n ok 1: [append,1,1]",
        expect![[r#"
        held: at least strong-session-serializable
        unknown: some transactions have no invocation, so it is not known when they were sent
    "#]],
    );
}

#[test]
fn a_transaction_that_is_not_understood_is_never_ok() {
    check(
        "1: [append,1,1], [\"increment\",1,1] \n 2: [r,1,[1]]",
        expect![[r#"
        held: 
        unknown: in the op with index 0, ["increment",1,1] is not a read, a write or an append
    "#]],
    );
    check(
        "invoke 1: [append,1,1], [r,1,null] \n ok 1: [append,1,1]",
        expect![[r#"
        held: 
        unknown: in the op with index 1, the reply does not have the micro-operations of the request
    "#]],
    );
    check(
        "1: [append,1,1] \n 1: [w,1,2]",
        expect![[r#"
        held: 
        unknown: key 1 is used both as a list and as a register
    "#]],
    );
    check(
        "1: [w,1,1e30]",
        expect![[r#"
        held: 
        unknown: in the op with index 0, ["w",1,1e+30] has a number that is too large to compare; write it as a string
    "#]],
    );
}

#[test]
fn reads_that_return_nothing_exercise_nothing() {
    let verdict = judged(&lines("1: [r,1,null] \n 1: [append,1,1]"), &["serializable"]);
    let found = level(&verdict, "serializable");
    assert_eq!((found.judgement, found.exercised, verdict.classification.len()), (Judgement::Valid, 0, 0));
}

#[test]
fn models_have_the_names_that_elle_gives_them() {
    let names = ["strong-serializable", "PL-2", ":repeatable-read", "linearizable", "update-serializable"];
    let expected = [Some("strict-serializable"), Some("read-committed"), Some("repeatable-read"), None, None];
    assert_eq!(names.map(property_of), expected);
}

#[test]
fn a_witness_with_blind_writes_has_the_name_of_its_cycle_and_every_other_order() {
    // The second writer of x has missed the first one.
    check(
        "invoke 0: [r,0,null],[w,0,1],[w,1,1]
        invoke 1: [r,1,null],[w,0,2]
        ok 0: [r,0,null],[w,0,1],[w,1,1]
        ok 1: [r,1,null],[w,0,2]",
        expect![[r#"
            held: read-committed
            not snapshot-isolation: G-single (a cycle with one missed write): T1 (client 1) must come before T2 (client 0), and T2 before T1
              T1: r 1 null, w 0 2 | T1 and T2 both wrote to key 0, 2 before 1 (ww); 1 can't have come first, because T1 read key 1 as null, before T2 wrote 1
              T2: r 0 null, w 0 1, w 1 1 | T2 read key 0 as null, before T1 wrote 2 (rw)
        "#]],
    );
    // Snapshot isolation allows two missed writes in a row, unless both write the same key.
    check(
        "invoke 0: [r,1,null],[w,0,1],[w,1,1]
        invoke 1: [r,0,null],[w,0,2],[w,1,2]
        ok 0: [r,1,null],[w,0,1],[w,1,1]
        ok 1: [r,0,null],[w,0,2],[w,1,2]",
        expect![[r#"
            held: read-committed
            not snapshot-isolation: G-single (a cycle with one missed write): T1 (client 0) must come before T2 (client 1), and T2 before T1
              T1: r 1 null, w 0 1, w 1 1 | T1 read key 1 as null, before T2 wrote 2 (rw)
              T2: r 0 null, w 0 2, w 1 2 | T2 and T1 both wrote to key 0, 2 before 1 (ww); 1 can't have come first, because T2 read key 0 as null, before T1 wrote 1
        "#]],
    );
    check(
        "invoke 0: [r,2,null],[w,1,1]
        invoke 1: [w,0,3],[r,1,null],[w,1,2]
        invoke 2: [w,2,1],[r,1,null],[w,0,5]
        ok 0: [r,2,null],[w,1,1]
        ok 1: [w,0,3],[r,1,null],[w,1,2]
        ok 2: [w,2,1],[r,1,null],[w,0,5]",
        expect![[r#"
            held: read-committed
            not snapshot-isolation: G-single (a cycle with one missed write): T1 (client 0) must come before T2 (client 1), and T2 before T1
              T1: r 2 null, w 1 1 | T1 and T2 both wrote to key 1, 1 before 2 (ww); if 2 came first and 5 came before 3 in key 0, there is another cycle: T2 and T1 both wrote to key 1, 2 before 1, and T1 read key 2 as null, before T3 wrote 1, and T3 and T2 both wrote to key 0, 5 before 3
              T2: w 0 3, r 1 null, w 1 2 | T2 read key 1 as null, before T1 wrote 1 (rw)
              T3: w 2 1, r 1 null, w 0 5 | it rules out another order of these writes; if 3 came before 5 in key 0, there is a cycle: T3 read key 1 as null, before T2 wrote 2, and T2 and T3 both wrote to key 0, 3 before 5
        "#]],
    );
}
