//! `check` and `explain` on one log file for each node.

use super::assert_says;
use crate::command::Temblor;

/// The logs of p1, p2, ..., with `,` for the end of a line; the flags; the exit code; and a part of the output.
const CASES: &[(&str, &str, i32, &str)] = &[
    ("b 1,d 1 1,|d 1 1,", "", 0, "not checked: liveness"),
    ("b 1,b 2,|d 1 2,d 1 1,", "", 0, "--require fifo-order"),
    ("b 1,d 1 1,|", "", 0, "1 broadcast, 1 delivery"),
    ("b 1,d 1 1,|", "--settled", 3, "the log is missing, since the file is empty"),
    ("b 1,d 1 1,|", "--settled --whole", 1, "but p2 never did"),
    ("b 1,d 1 1,|", "--settled --crashed 2", 0, "OK"),
    ("b 1,d 1 1,|", "--require agreement", 3, "add --settled"),
    ("b 1,d 1 1,|", "--require fifo-order", 3, "in the log of p2"),
    ("b 1,d 1 1,|", "--crashed p3", 2, "no such node"),
    ("b 1,d 1 1,|", "--settled --whole --crashed p1 --require uniform-agreement", 1, "p1, which crashed, delivered"),
    // A crashed node's log is a prefix.
    ("b 1,|d 1 1,d 1 2,", "", 1, "which nobody broadcast"),
    ("b 1,|d 1 1,d 1 2,", "--crashed p1.txt", 3, "the lost end of a log: 1"),
    ("b 1,b 3,|d 1 2,", "--crashed 1", 1, "which nobody broadcast"),
    ("|d 1 2,d 1 1,", "--crashed 1 --require fifo-order", 1, r#"m2 is "p1:2""#),
    ("b 1,b 2,|d 1 1,d 1 2,d 1 4,", "--crashed 1 --require fifo-order", 1, "but never"),
    ("b 1,d 1 1,|d 1 1,d 1 1", "--crashed 2", 0, "the unfinished last line of p2.txt"),
    ("b 1,d 1 1,|d 1 1,d 1 1", "--settled", 1, "more than once"),
    ("b 1,d 1 1,|d 1 1,|d 2 1,d 1 1,", "--crashed 2 --require causal-order", 1, "which p2 had delivered before"),
    ("d 1 1,b 1,|d 1 1,", "--require causal-order", 4, "causal-order is untested"),
    // Numbers that begin anew.
    (
        "b 1,b 2,b 1,b 2,d 2 1,|b 1,d 2 1,d 1 1,d 1 2,d 1 1,d 1 2,",
        "--require fifo-order,no-duplication",
        3,
        "incarnations: 4",
    ),
    ("b 1,b 2,b 1,b 2,|d 1 1,d 1 2,d 1 2,d 1 1,", "--require fifo-order,no-duplication", 1, "VIOLATION of fifo-order"),
    ("b 1,b 2,b 1,b 2,|d 1 1,d 1 1,d 1 1,", "--require fifo-order,no-duplication", 1, "VIOLATION of no-duplication"),
    // Names.
    ("b 1,d 0 1,d 1 1,d 1 2,|b 1,b 2,", "", 3, "not a known node"),
    ("b 1,d 1 1,d 7 1,", "", 3, "not a known node"),
    ("b 1\r,hello\r,d 01 1\r,", "", 0, "1 unrecognized line from p1.txt:2 on"),
    // Other texts.
    (
        "9:00 got a,9:01 got b,forgot a,|got b,got a,",
        "--text 'deliver=got <id>' --require total-order,no-duplication",
        1,
        "VIOLATION of total-order.",
    ),
    ("got a,|got a,", "--text 'deliver=got <id>' --require fifo-order", 3, "a `broadcast` pattern"),
    ("put a,got a,got a,|put a,", "--text 'deliver=got <id>' --text 'broadcast=put <id>'", 3, "p1 and p2 both sent"),
    ("p1 won (x) 3,|p1 won () 3,", "--text 'leader={name} won (<*>) <term>'", 0, "OK"),
    ("b 1,", "--text 'deliver=got'", 2, "needs either <id>"),
    ("hello,", "--logs", 3, "no log line matched"),
];

pub(super) fn write(logs: &str) -> Temblor {
    let temblor = Temblor::new();
    (1..)
        .zip(logs.split('|'))
        .for_each(|(number, log)| temblor.write(&format!("p{number}.txt"), log.replace(',', "\n")));
    temblor
}

#[apply(trial!)]
fn each_set_of_logs_has_its_verdict() {
    for (logs, flags, code, text) in CASES {
        let ended = write(logs).shell(&format!("temblor check p*.txt {flags}"));
        assert_eq!(ended.code, Some(*code), "{logs} {flags}: {}", ended.said());
        assert_says(&ended, text);
    }
}

#[apply(trial!)]
fn a_witness_has_the_lines_of_each_file_whatever_their_order() {
    let temblor = write("|b 1,b 2,||||||||,,,d 2 2,d 2 1,");
    let explained = temblor.shell("temblor explain p*.txt --require fifo-order").expect(0);
    assert_says(&explained, "p2 broadcasts p2:2 2");
    assert_says(&explained, "p10 delivers p2:2 4");
    temblor.shell("mkdir all && gzip p2.txt && mv p*.txt* all && temblor check all --require fifo-order").expect(1);
}

#[apply(trial!)]
fn the_logs_of_a_run_are_not_taken_for_one_node_each() {
    let temblor = write("b 1|d 1 1");
    temblor.write("log-times.txt", "");
    assert_says(&temblor.run("check . --text leader=won").expect(2), "has several logs for each node");
}

#[apply(trial!)]
fn report_takes_several_logs_and_check_takes_the_latest_run() {
    let temblor = Temblor::new();
    temblor.write("a.log", "won 2\n");
    temblor.write("b.log", "won 2\n");
    temblor.run("report a.log b.log --text leader=won<*><term>").expect(0);
    assert!(temblor.read("report.html").contains("a and b both led term 2"));
    temblor.run("check").expect(2);
    let bug = temblor_node::bugs::BUGS[0];
    temblor.run(&format!("run {} -x sim --bug {1} --plan {1}", bug.algorithm, bug.name)).expect(1);
    for command in ["check", "replay --runs 1"] {
        temblor.run(command).expect(1);
    }
    assert_eq!(temblor.run("shrink --for 5s").code, temblor.run("shrink --budget 5s").code);
}
