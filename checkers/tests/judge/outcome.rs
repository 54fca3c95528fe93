//! The outcome of a judgement: what makes it inconclusive, what is in force, and what is counted.

use expect_test::expect;
use temblor_checkers::header::{Condition, Crashes, Header};
use temblor_checkers::judge::{Judge, JudgeError, Tail};
use temblor_checkers::options::Options;

use crate::judge::random::find;
use crate::judge::script::{header, judge, names, ops, render};
use crate::judge::twin::OF_STORES;
use crate::judge::twin::{OF_A_SINGLE_VALUE, OF_APPENDS, OF_BANKS, OF_BATCHES, OF_QUEUES, TWINS, majority};

#[test]
fn a_majority_is_more_than_half() {
    let mut header = header(5, &[]);
    header.promises.insert("agreement".to_owned(), Condition::WhileMajorityLives);
    let killed = |dead: &[usize]| {
        let kill = |n: &usize| {
            format!(
                "nemesis invoke kill {{\"id\":{n},\"node\":\"n{n}\"}} \n n{n} exits signal 9 \n nemesis ok kill {{\"id\":{n}}} \n"
            )
        };
        format!(
            "n1 broadcasts m1 \n n1 delivers m1 \n {} nemesis ok drained",
            dead.iter().map(kill).collect::<String>()
        )
    };
    let standing = |script: &str, header: &Header| {
        let verdict = judge(Some(header), &ops(script), &Options::default());
        let agreement = verdict.properties.into_iter().find(|p| p.property == "agreement");
        format!("{:?}", agreement.expect("it is judged").standing)
    };
    expect!["Promised"].assert_eq(&standing(&killed(&[4, 5]), &header));
    expect![[r#"NotInForce("only 2 of 5 nodes are correct")"#]].assert_eq(&standing(&killed(&[3, 4, 5]), &header));
    header.nodes.pop();
    expect![[r#"NotInForce("only 2 of 4 nodes are correct")"#]].assert_eq(&standing(&killed(&[3, 4]), &header));
}

#[test]
fn what_is_required_replaces_what_is_promised() {
    let script = ops("n1 broadcasts m1 \n n1 delivers m1 \n n1 delivers m1 \n nemesis ok drained");
    let require = |name: &str| Options { require: Some(vec![name.to_owned()]), ..Options::default() };
    let promised = header(1, &["no-duplication"]);
    expect!["Clean, none"].assert_eq(&render(&judge(Some(&promised), &script, &require("no-creation"))));
    expect![[r#"
        Violation, none
        no-duplication Invalid Promised, 1 violations, exercised 0
          n1 delivered m1 more than once [duplicate]
            1. line 1: n1 delivers m1 (the first delivery)
            2. line 2: n1 delivers m1 (the second delivery)
    "#]]
    .assert_eq(&render(&judge(None, &script, &require("no-duplication"))));
}

#[test]
fn more_nodes_than_can_be_judged_make_everything_unknown() {
    let crowd = ops("n1 broadcasts m1 \n n1 delivers m1 \n n1025 delivers m1 \n nemesis ok drained");
    let (names, mut judge) = (names(1025), Judge::new(None, &Options::default()).expect("no promises"));
    crowd.iter().for_each(|op| judge.op(op, &names));
    expect![[r#"
        Inconclusive(["no-duplication is unknown: temblor can check at most 1024 nodes", "no-creation is unknown: temblor can check at most 1024 nodes"]), at least none
        no-duplication Unknown Promised, 0 violations, exercised 0
          because temblor can check at most 1024 nodes
        no-creation Unknown Promised, 0 violations, exercised 1
          because temblor can check at most 1024 nodes
    "#]].assert_eq(&render(&judge.finish(&names, Tail::Whole).into_verdict(&names)));
}

#[test]
fn a_torn_last_line_is_a_history_cut_short_even_behind_the_end() {
    let script = ops("n1 broadcasts m1 \n n1 delivers m1 \n nemesis ok drained");
    let (names, mut judge) = (names(1), Judge::new(Some(header(1, &[])), &Options::default()).expect("no promises"));
    script.iter().for_each(|op| judge.op(op, &names));
    expect![[r#"Inconclusive(["the history is cut short"]), uniform-reliable and fifo-total"#]]
        .assert_eq(&render(&judge.finish(&names, Tail::Torn).into_verdict(&names)));
}

#[test]
fn what_happened_is_counted() {
    let script = ops(r#"
        c1 asks n1 m1
        n1 broadcasts m1
        c1 ok n1 m1
        c1 asks n1 m2
        c1 refused n1 m2
        c1 asks n1 m3
        c1 unsure n1 m3
        c2 asks n1 m4
        n1 delivers m1
        n2 delivers m1
        nemesis invoke pause {"id":1,"class":"pause","node":"n2"}
        nemesis ok pause {"id":1,"class":"pause","node":"n2"}
        nemesis ok resume {"id":1,"class":"pause","node":"n2"}
        nemesis invoke loss {"id":2,"class":"link","links":[["n1","n2"]]}
        nemesis ok loss {"id":2,"class":"link","links":[["n1","n2"]]}
        nemesis kills n1 #3
        nemesis ok heal
        nemesis ok drained
        n2 delivers m1"#);
    let verdict = judge(Some(&header(2, &[])), &script, &Options::default());
    expect![[r#"
        Counts {
            ops: 21,
            invoked: 4,
            acknowledged: 1,
            failed: 1,
            indeterminate: 2,
            broadcasts: 1,
            deliveries: 2,
            hits: {
                "kill": 1,
                "link": 1,
                "pause": 1,
            },
            recoveries: {
                "kill": Recoveries {
                    seen: 0,
                    unseen: 1,
                    median_us: 0,
                    longest_us: 0,
                },
                "loss": Recoveries {
                    seen: 0,
                    unseen: 1,
                    median_us: 0,
                    longest_us: 0,
                },
                "pause": Recoveries {
                    seen: 0,
                    unseen: 1,
                    median_us: 0,
                    longest_us: 0,
                },
            },
            crashed: 1,
            cut_short: false,
            left_out: [],
        }"#]]
    .assert_eq(&format!("{:#?}", verdict.counts));
}

#[test]
fn an_occasion_to_fail_is_a_message_that_met_a_fault() {
    let exercised = |script: &str| {
        let verdict = judge(Some(&header(2, &[])), &ops(script), &Options::default());
        verdict.properties.iter().map(|p| format!("{} {}, ", p.property, p.exercised)).collect::<String>()
    };
    let pair = "n1 broadcasts m1 \n n1 broadcasts m2";
    let received = "n1 delivers m1 \n n1 delivers m2 \n n2 delivers m1 \n n2 delivers m2";
    let cut = r#"nemesis invoke partition {"id":1,"class":"partition","cut":[["n1","n2"]]}"#;
    let lifted = r#"nemesis ok partition {"id":1,"class":"partition","cut":[["n1","n2"]]}"#;
    let end = "nemesis ok drained";
    expect!["validity 2, no-duplication 0, no-creation 4, agreement 0, uniform-agreement 0, fifo-order 0, causal-order 0, total-order 0, uniform-total-order 0, one-order 0, gap-free-order 0, stable-log 0, one-leader-per-term 0, eventual-leadership 0, one-leader-in-the-end 0, one-leader-at-a-time 0, all-follow-the-leader 0, rising-terms 0, one-vote-per-term 0, log-matching 0, leader-append-only 0, leader-completeness 0, commit-order 0, state-machine-safety 0, commit-on-quorum 0, consensus-agreement 0, consensus-integrity 0, consensus-validity 0, termination 0, charged-at-most-once 0, acknowledged-is-charged 0, failed-is-not-charged 0, no-invented-charge 0, reads-complete 0, reads-invent-nothing 0, reads-repeat-nothing 0, reads-lose-nothing 0, reads-omit-refused 0, counter-bounds 0, counter-sums 0, offsets-unique 0, sends-in-order 0, polls-invent-nothing 0, polls-in-order 0, log-complete 0, no-lost-message 0, acknowledged-survives 0, commits-never-ahead 0, commits-never-behind 0, mutual-exclusion 0, fencing 0, lease-kept 0, no-lost-update 0, watch-order 0, watch-complete 0, watch-consistent 0, total-constant 0, no-overdraft 0, transfers-survive 0, batches-survive 0, batches-atomic 0, deletes-stay 0, nothing-invented 0, dequeued-once 0, dequeued-in-order 0, echoes-exact 0, ids-unique 0, linearizable 0, read-uncommitted 0, read-committed 0, cursor-stability 0, monotonic-atomic-view 0, read-atomic 0, causal-cerone 0, prefix 0, consistent-view 0, parallel-snapshot-isolation 0, snapshot-isolation 0, repeatable-read 0, serializable 0, strong-session-read-uncommitted 0, strong-session-read-committed 0, strong-session-read-atomic 0, strong-session-causal 0, strong-session-snapshot-isolation 0, strong-session-serializable 0, strong-read-uncommitted 0, strong-read-committed 0, strong-snapshot-isolation 0, strict-serializable 0, tests-pass 0, assertions-hold 0, replicas-agree 0, availability 0, majority-serves 0, recovers 0, survives 2, "].assert_eq(&exercised(&format!("{cut}\n{lifted}\n{pair}\n{received}\n{end}")));
    expect!["validity 2, no-duplication 2, no-creation 4, agreement 2, uniform-agreement 0, fifo-order 1, causal-order 0, total-order 0, uniform-total-order 0, one-order 0, gap-free-order 0, stable-log 0, one-leader-per-term 0, eventual-leadership 0, one-leader-in-the-end 0, one-leader-at-a-time 0, all-follow-the-leader 0, rising-terms 0, one-vote-per-term 0, log-matching 0, leader-append-only 0, leader-completeness 0, commit-order 0, state-machine-safety 0, commit-on-quorum 0, consensus-agreement 0, consensus-integrity 0, consensus-validity 0, termination 0, charged-at-most-once 0, acknowledged-is-charged 0, failed-is-not-charged 0, no-invented-charge 0, reads-complete 0, reads-invent-nothing 0, reads-repeat-nothing 0, reads-lose-nothing 0, reads-omit-refused 0, counter-bounds 0, counter-sums 0, offsets-unique 0, sends-in-order 0, polls-invent-nothing 0, polls-in-order 0, log-complete 0, no-lost-message 0, acknowledged-survives 0, commits-never-ahead 0, commits-never-behind 0, mutual-exclusion 0, fencing 0, lease-kept 0, no-lost-update 0, watch-order 0, watch-complete 0, watch-consistent 0, total-constant 0, no-overdraft 0, transfers-survive 0, batches-survive 0, batches-atomic 0, deletes-stay 0, nothing-invented 0, dequeued-once 0, dequeued-in-order 0, echoes-exact 0, ids-unique 0, linearizable 0, read-uncommitted 0, read-committed 0, cursor-stability 0, monotonic-atomic-view 0, read-atomic 0, causal-cerone 0, prefix 0, consistent-view 0, parallel-snapshot-isolation 0, snapshot-isolation 0, repeatable-read 0, serializable 0, strong-session-read-uncommitted 0, strong-session-read-committed 0, strong-session-read-atomic 0, strong-session-causal 0, strong-session-snapshot-isolation 0, strong-session-serializable 0, strong-read-uncommitted 0, strong-read-committed 0, strong-snapshot-isolation 0, strict-serializable 0, tests-pass 0, assertions-hold 0, replicas-agree 0, availability 0, majority-serves 0, recovers 0, survives 2, "].assert_eq(&exercised(&format!("{pair}\n{cut}\n{lifted}\n{received}\n{end}")));
    expect!["validity 2, no-duplication 2, no-creation 4, agreement 2, uniform-agreement 0, fifo-order 1, causal-order 0, total-order 0, uniform-total-order 0, one-order 0, gap-free-order 0, stable-log 0, one-leader-per-term 0, eventual-leadership 0, one-leader-in-the-end 0, one-leader-at-a-time 0, all-follow-the-leader 0, rising-terms 0, one-vote-per-term 0, log-matching 0, leader-append-only 0, leader-completeness 0, commit-order 0, state-machine-safety 0, commit-on-quorum 0, consensus-agreement 0, consensus-integrity 0, consensus-validity 0, termination 0, charged-at-most-once 0, acknowledged-is-charged 0, failed-is-not-charged 0, no-invented-charge 0, reads-complete 0, reads-invent-nothing 0, reads-repeat-nothing 0, reads-lose-nothing 0, reads-omit-refused 0, counter-bounds 0, counter-sums 0, offsets-unique 0, sends-in-order 0, polls-invent-nothing 0, polls-in-order 0, log-complete 0, no-lost-message 0, acknowledged-survives 0, commits-never-ahead 0, commits-never-behind 0, mutual-exclusion 0, fencing 0, lease-kept 0, no-lost-update 0, watch-order 0, watch-complete 0, watch-consistent 0, total-constant 0, no-overdraft 0, transfers-survive 0, batches-survive 0, batches-atomic 0, deletes-stay 0, nothing-invented 0, dequeued-once 0, dequeued-in-order 0, echoes-exact 0, ids-unique 0, linearizable 0, read-uncommitted 0, read-committed 0, cursor-stability 0, monotonic-atomic-view 0, read-atomic 0, causal-cerone 0, prefix 0, consistent-view 0, parallel-snapshot-isolation 0, snapshot-isolation 0, repeatable-read 0, serializable 0, strong-session-read-uncommitted 0, strong-session-read-committed 0, strong-session-read-atomic 0, strong-session-causal 0, strong-session-snapshot-isolation 0, strong-session-serializable 0, strong-read-uncommitted 0, strong-read-committed 0, strong-snapshot-isolation 0, strict-serializable 0, tests-pass 0, assertions-hold 0, replicas-agree 0, availability 0, majority-serves 0, recovers 0, survives 2, "].assert_eq(&exercised(&format!("{cut}\n{pair}\n{received}\n{lifted}\n{end}")));
    expect!["validity 2, no-duplication 0, no-creation 4, agreement 0, uniform-agreement 0, fifo-order 0, causal-order 0, total-order 0, uniform-total-order 0, one-order 0, gap-free-order 0, stable-log 0, one-leader-per-term 0, eventual-leadership 0, one-leader-in-the-end 0, one-leader-at-a-time 0, all-follow-the-leader 0, rising-terms 0, one-vote-per-term 0, log-matching 0, leader-append-only 0, leader-completeness 0, commit-order 0, state-machine-safety 0, commit-on-quorum 0, consensus-agreement 0, consensus-integrity 0, consensus-validity 0, termination 0, charged-at-most-once 0, acknowledged-is-charged 0, failed-is-not-charged 0, no-invented-charge 0, reads-complete 0, reads-invent-nothing 0, reads-repeat-nothing 0, reads-lose-nothing 0, reads-omit-refused 0, counter-bounds 0, counter-sums 0, offsets-unique 0, sends-in-order 0, polls-invent-nothing 0, polls-in-order 0, log-complete 0, no-lost-message 0, acknowledged-survives 0, commits-never-ahead 0, commits-never-behind 0, mutual-exclusion 0, fencing 0, lease-kept 0, no-lost-update 0, watch-order 0, watch-complete 0, watch-consistent 0, total-constant 0, no-overdraft 0, transfers-survive 0, batches-survive 0, batches-atomic 0, deletes-stay 0, nothing-invented 0, dequeued-once 0, dequeued-in-order 0, echoes-exact 0, ids-unique 0, linearizable 0, read-uncommitted 0, read-committed 0, cursor-stability 0, monotonic-atomic-view 0, read-atomic 0, causal-cerone 0, prefix 0, consistent-view 0, parallel-snapshot-isolation 0, snapshot-isolation 0, repeatable-read 0, serializable 0, strong-session-read-uncommitted 0, strong-session-read-committed 0, strong-session-read-atomic 0, strong-session-causal 0, strong-session-snapshot-isolation 0, strong-session-serializable 0, strong-read-uncommitted 0, strong-read-committed 0, strong-snapshot-isolation 0, strict-serializable 0, tests-pass 0, assertions-hold 0, replicas-agree 0, availability 0, majority-serves 0, recovers 0, survives 2, "].assert_eq(&exercised(&format!("{pair}\n{received}\n{cut}\n{lifted}\n{end}")));
    let paused = r#"
        nemesis invoke pause {"id":1,"class":"pause","node":"n2"}
        nemesis ok pause {"id":1,"class":"pause","node":"n2"}"#;
    expect!["validity 2, no-duplication 2, no-creation 4, agreement 2, uniform-agreement 0, fifo-order 1, causal-order 0, total-order 0, uniform-total-order 0, one-order 0, gap-free-order 0, stable-log 0, one-leader-per-term 0, eventual-leadership 0, one-leader-in-the-end 0, one-leader-at-a-time 0, all-follow-the-leader 0, rising-terms 0, one-vote-per-term 0, log-matching 0, leader-append-only 0, leader-completeness 0, commit-order 0, state-machine-safety 0, commit-on-quorum 0, consensus-agreement 0, consensus-integrity 0, consensus-validity 0, termination 0, charged-at-most-once 0, acknowledged-is-charged 0, failed-is-not-charged 0, no-invented-charge 0, reads-complete 0, reads-invent-nothing 0, reads-repeat-nothing 0, reads-lose-nothing 0, reads-omit-refused 0, counter-bounds 0, counter-sums 0, offsets-unique 0, sends-in-order 0, polls-invent-nothing 0, polls-in-order 0, log-complete 0, no-lost-message 0, acknowledged-survives 0, commits-never-ahead 0, commits-never-behind 0, mutual-exclusion 0, fencing 0, lease-kept 0, no-lost-update 0, watch-order 0, watch-complete 0, watch-consistent 0, total-constant 0, no-overdraft 0, transfers-survive 0, batches-survive 0, batches-atomic 0, deletes-stay 0, nothing-invented 0, dequeued-once 0, dequeued-in-order 0, echoes-exact 0, ids-unique 0, linearizable 0, read-uncommitted 0, read-committed 0, cursor-stability 0, monotonic-atomic-view 0, read-atomic 0, causal-cerone 0, prefix 0, consistent-view 0, parallel-snapshot-isolation 0, snapshot-isolation 0, repeatable-read 0, serializable 0, strong-session-read-uncommitted 0, strong-session-read-committed 0, strong-session-read-atomic 0, strong-session-causal 0, strong-session-snapshot-isolation 0, strong-session-serializable 0, strong-read-uncommitted 0, strong-read-committed 0, strong-snapshot-isolation 0, strict-serializable 0, tests-pass 0, assertions-hold 0, replicas-agree 0, availability 0, majority-serves 0, recovers 0, survives 2, "].assert_eq(&exercised(&format!("{paused}\n{pair}\n{received}\n{end}")));
    let healed = "nemesis ok heal";
    expect!["validity 2, no-duplication 0, no-creation 4, agreement 0, uniform-agreement 0, fifo-order 0, causal-order 0, total-order 0, uniform-total-order 0, one-order 0, gap-free-order 0, stable-log 0, one-leader-per-term 0, eventual-leadership 0, one-leader-in-the-end 0, one-leader-at-a-time 0, all-follow-the-leader 0, rising-terms 0, one-vote-per-term 0, log-matching 0, leader-append-only 0, leader-completeness 0, commit-order 0, state-machine-safety 0, commit-on-quorum 0, consensus-agreement 0, consensus-integrity 0, consensus-validity 0, termination 0, charged-at-most-once 0, acknowledged-is-charged 0, failed-is-not-charged 0, no-invented-charge 0, reads-complete 0, reads-invent-nothing 0, reads-repeat-nothing 0, reads-lose-nothing 0, reads-omit-refused 0, counter-bounds 0, counter-sums 0, offsets-unique 0, sends-in-order 0, polls-invent-nothing 0, polls-in-order 0, log-complete 0, no-lost-message 0, acknowledged-survives 0, commits-never-ahead 0, commits-never-behind 0, mutual-exclusion 0, fencing 0, lease-kept 0, no-lost-update 0, watch-order 0, watch-complete 0, watch-consistent 0, total-constant 0, no-overdraft 0, transfers-survive 0, batches-survive 0, batches-atomic 0, deletes-stay 0, nothing-invented 0, dequeued-once 0, dequeued-in-order 0, echoes-exact 0, ids-unique 0, linearizable 0, read-uncommitted 0, read-committed 0, cursor-stability 0, monotonic-atomic-view 0, read-atomic 0, causal-cerone 0, prefix 0, consistent-view 0, parallel-snapshot-isolation 0, snapshot-isolation 0, repeatable-read 0, serializable 0, strong-session-read-uncommitted 0, strong-session-read-committed 0, strong-session-read-atomic 0, strong-session-causal 0, strong-session-snapshot-isolation 0, strong-session-serializable 0, strong-read-uncommitted 0, strong-read-committed 0, strong-snapshot-isolation 0, strict-serializable 0, tests-pass 0, assertions-hold 0, replicas-agree 0, availability 0, majority-serves 0, recovers 0, survives 2, "].assert_eq(&exercised(&format!("{paused}\n{healed}\n{pair}\n{received}\n{end}")));
    let failed = r#"nemesis fail partition {"id":1,"class":"partition"}"#;
    expect!["validity 2, no-duplication 0, no-creation 4, agreement 0, uniform-agreement 0, fifo-order 0, causal-order 0, total-order 0, uniform-total-order 0, one-order 0, gap-free-order 0, stable-log 0, one-leader-per-term 0, eventual-leadership 0, one-leader-in-the-end 0, one-leader-at-a-time 0, all-follow-the-leader 0, rising-terms 0, one-vote-per-term 0, log-matching 0, leader-append-only 0, leader-completeness 0, commit-order 0, state-machine-safety 0, commit-on-quorum 0, consensus-agreement 0, consensus-integrity 0, consensus-validity 0, termination 0, charged-at-most-once 0, acknowledged-is-charged 0, failed-is-not-charged 0, no-invented-charge 0, reads-complete 0, reads-invent-nothing 0, reads-repeat-nothing 0, reads-lose-nothing 0, reads-omit-refused 0, counter-bounds 0, counter-sums 0, offsets-unique 0, sends-in-order 0, polls-invent-nothing 0, polls-in-order 0, log-complete 0, no-lost-message 0, acknowledged-survives 0, commits-never-ahead 0, commits-never-behind 0, mutual-exclusion 0, fencing 0, lease-kept 0, no-lost-update 0, watch-order 0, watch-complete 0, watch-consistent 0, total-constant 0, no-overdraft 0, transfers-survive 0, batches-survive 0, batches-atomic 0, deletes-stay 0, nothing-invented 0, dequeued-once 0, dequeued-in-order 0, echoes-exact 0, ids-unique 0, linearizable 0, read-uncommitted 0, read-committed 0, cursor-stability 0, monotonic-atomic-view 0, read-atomic 0, causal-cerone 0, prefix 0, consistent-view 0, parallel-snapshot-isolation 0, snapshot-isolation 0, repeatable-read 0, serializable 0, strong-session-read-uncommitted 0, strong-session-read-committed 0, strong-session-read-atomic 0, strong-session-causal 0, strong-session-snapshot-isolation 0, strong-session-serializable 0, strong-read-uncommitted 0, strong-read-committed 0, strong-snapshot-isolation 0, strict-serializable 0, tests-pass 0, assertions-hold 0, replicas-agree 0, availability 0, majority-serves 0, recovers 0, survives 2, "].assert_eq(&exercised(&format!("{cut}\n{failed}\n{pair}\n{received}\n{end}")));
    // The next message could have overtaken the one that was late, though the fault was over by then.
    let (late, next) = pair.split_once('\n').expect("a pair");
    let overtaking = exercised(&format!("{late}\n{cut}\n{lifted}\n{next}\n{received}\n{end}"));
    assert!(overtaking.contains("fifo-order 1, "), "{overtaking}");
}

#[test]
fn an_unknown_property_is_refused_by_name() {
    let options = Options { require: Some(vec!["happiness".to_owned()]), ..Options::default() };
    let refused = temblor_checkers::judge::Judge::new(None, &options).err();
    assert_eq!(refused, Some(JudgeError::UnknownProperty("happiness".to_owned())));
    expect!["unknown property `happiness`; the properties are: validity, no-duplication, no-creation, agreement, uniform-agreement, fifo-order, causal-order, total-order, uniform-total-order, one-order, gap-free-order, stable-log, one-leader-per-term, eventual-leadership, one-leader-in-the-end, one-leader-at-a-time, all-follow-the-leader, rising-terms, one-vote-per-term, log-matching, leader-append-only, leader-completeness, commit-order, state-machine-safety, commit-on-quorum, consensus-agreement, consensus-integrity, consensus-validity, termination, charged-at-most-once, acknowledged-is-charged, failed-is-not-charged, no-invented-charge, reads-complete, reads-invent-nothing, reads-repeat-nothing, reads-lose-nothing, reads-omit-refused, counter-bounds, counter-sums, offsets-unique, sends-in-order, polls-invent-nothing, polls-in-order, log-complete, no-lost-message, acknowledged-survives, commits-never-ahead, commits-never-behind, mutual-exclusion, fencing, lease-kept, no-lost-update, watch-order, watch-complete, watch-consistent, total-constant, no-overdraft, transfers-survive, batches-survive, batches-atomic, deletes-stay, nothing-invented, dequeued-once, dequeued-in-order, echoes-exact, ids-unique, linearizable, read-uncommitted, read-committed, cursor-stability, monotonic-atomic-view, read-atomic, causal-cerone, prefix, consistent-view, parallel-snapshot-isolation, snapshot-isolation, repeatable-read, serializable, strong-session-read-uncommitted, strong-session-read-committed, strong-session-read-atomic, strong-session-causal, strong-session-snapshot-isolation, strong-session-serializable, strong-read-uncommitted, strong-read-committed, strong-snapshot-isolation, strict-serializable, tests-pass, assertions-hold, replicas-agree, availability, majority-serves, recovers, survives"].assert_eq(&refused.map(|e| e.to_string()).unwrap_or_default());
}

#[test]
fn every_checker_has_a_twin_and_says_what_it_checks() {
    for checker in temblor_checkers::table::CHECKERS {
        let twins = TWINS.iter().map(|twin| twin.0).chain(OF_STORES.map(|twin| twin.0));
        let mut twins = twins
            .chain(OF_BANKS.iter().chain(&OF_QUEUES).chain(&OF_BATCHES).chain(&OF_APPENDS).map(|twin| twin.0))
            .chain([majority::NAME, crate::judge::twin::copies::NAME])
            .chain(crate::judge::twin::leaders_in_time::NAMES)
            .chain(crate::judge::twin::own_tests::TWINS.map(|twin| twin.0));
        // The twin of all isolation levels is in `tests/isolation`.
        let is_level = temblor_checkers::isolation::is_level(checker.name);
        assert!(is_level || twins.any(|name| name == checker.name), "{} has no twin", checker.name);
        assert!(!checker.definition.is_empty() && !checker.source.is_empty() && !checker.exercise.is_empty());
    }
}

#[test]
fn where_nobody_speaks_of_a_single_value_it_is_not_judged() {
    let script = "n1 broadcasts m1 \n n1 delivers m1 @1 \n n1 delivers m2 @2 \n nemesis ok drained";
    let header = Header { crashes: Crashes::Recover, ..header(3, &["no-creation"]) };
    let verdict = judge(Some(&header), &ops(script), &Options::default());
    for name in OF_A_SINGLE_VALUE {
        let property = find(&verdict, name);
        assert_eq!((property.violations, property.reason.is_some()), (0, true), "{name}");
    }
}
