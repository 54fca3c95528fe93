//! Log files as people have them, and replicated logs in them.

use super::assert_says;
use crate::command::{Ended, Temblor};

/// The logs of n1, n2, ..., with `;` for the end of a line; the arguments of `check`; the exit code; and a part of the output.
type Case = (&'static str, &'static str, i32, &'static str);

const FORMS: &[Case] = &[
    // Whose line it is.
    ("S1 won term 2;S2 won term 2;", "n1.log LEADER", 3, "add --text 'node=PATTERN'"),
    ("S1 won term 2;S2 won term 2;", "n1.log --text 'leader=<node> won term <term>'", 1, "S1 and S2 both led term 2"),
    ("a: won term 2;won term 2;b: won term 3;", "n1.log LEADER --text 'node=<node>: '", 3, "n1.log:2 matches"),
    ("a: sent x;a: got x;b: got x;", "n1.log MESSAGES", 1, "add --text 'node=PATTERN'"),
    (
        "a: sent x;a: got x;b: got x;",
        "n1.log MESSAGES --text 'node=<node>: '",
        0,
        "a: n1.log, 2 lines; matches: broadcast 1, deliver 1",
    ),
    (
        "RUN;a won term 1;b won term 2;RUN;b won term 1;a won term 2;",
        "n1.log --text 'leader=<node> won term <term>' --text run=RUN",
        0,
        "2 test runs",
    ),
    // Numbers and words.
    ("won term 0x1;|won term 0x2;", ". LEADER", 0, "OK: every"),
    ("won term 1,001;|won term 1,002;", ". LEADER", 0, "OK: every"),
    ("won term 12.;|won term 12, at last;", ". LEADER", 1, "term 12"),
    ("won term 3.1;|won term 3.2;", ". LEADER", 3, "not a whole number"),
    ("won term 1a;|won term 1b;", ". LEADER", 3, "<term:hex>"),
    ("won term 2;|won term 2 at last", ". LEADER", 1, "term 2"),
    ("won term 2;won term 3;|won term 2", ". LEADER", 3, "add a newline"),
    ("won term 2;won term 3;|won term 2", ". LEADER --crashed n2", 0, "unfinished last line"),
    ("won term 2;|won term 3", ". LEADER", 0, "OK: every"),
    (r#"{"msg":"sent x","ts":1};|{"msg":"got x","ts":3};"#, ". MESSAGES", 0, "OK: every"),
    (
        "won the election;|term 2;won the election;",
        ". --text leader=won --text 'term=term <term>'",
        3,
        "no `term` line",
    ),
    ("up;won term 2;up;won term 2;|up;", ". LEADER --text start=up", 1, "term 2"),
    ("idle;won the term 2;|idle;", ". LEADER", 3, "the closest line is: won the term 2"),
    ("got x at 1;|", ". --text 'deliver=got <id> at <offset>'", 3, "<offset> is not a placeholder"),
    ("won term 9;won term a;|won term 8;won term a;", ". LEADER", 3, "<term:hex>"),
    ("won term 2,5 votes;|won term 2,4 votes;", ". LEADER", 1, "term 2"),
    ("won term 1 won term 2;|won term 2;", ". LEADER", 3, "twice"),
    ("won term 1;won term 2, up;|won term 2;", ". LEADER --text start=up", 3, "matches `start` too"),
    (
        "t1: a won 2;t1: b won 2;t2: c won 3;",
        "n1.log --text 'node=<node>: ' --text 'leader=<self> won <term>'",
        3,
        "both a and b",
    ),
    ("won term 2;|won\u{a0}term 2;", ". LEADER", 1, "term 2"),
    (r#"{"won":1};{"won":2};|{"won":2,};"#, r#". --text 'leader={"won":<term>}'"#, 3, "not valid JSON"),
    // What was tested.
    ("got a;got b;|got a;got b;", ". --text 'deliver=got <id>' --require total-order --fail-untested", 0, "OK: every"),
    ("won term 2;won term 2;|idle;", ". LEADER", 0, "no promise was violated"),
    ("won term 2;won term 2;|idle;", ". LEADER --fail-untested", 4, "NOTHING TO JUDGE"),
];

const EXCERPTS: &[Case] = &[
    ("term 6;...;won;|term 6;won;", ". --text leader=won --text 'term=term <term>'", 3, "no `term` line"),
    ("won term 1;[snip];won term 3;|won term 2;", ". LEADER", 0, "OK: every"),
    ("a@1;b@2;c@3;|a@1;(1 more lines);c@3;", ". ENTRIES", 3, "n2.log:2 stands for lines"),
    ("a@1;b@2;c@3;|a@1;...;x@3;", ". ENTRIES", 1, "different entries at index 3"),
    ("10:00:03 c@3;10:00:02 b@2;10:00:01 a@1;|a@1;", ". ENTRIES", 2, "newest lines first"),
    ("10:00:03 won term 3;10:00:02 won term 2;10:00:01 won term 1;|won term 2;", ". LEADER", 1, "term 2"),
    (
        "May 12 10:00:00 up;May 12 10:00:01 won term 4;May 12 10:00:00 up;May 12 10:00:01 won term 4;|won term 5;",
        ". LEADER --text start=up",
        0,
        "copies of earlier lines",
    ),
    ("00:00:00 up;00:00:01 won term 4;00:00:00 up;00:00:01 won term 4;|up;", ". LEADER --text start=up", 1, "term 4"),
    ("May 12 10:00:00 got a;May 12 10:00:00 got a;|sent a;", ". MESSAGES", 1, "no-duplication"),
    ("won term 1;10:00:00 won;term 2;|won term 2;", ". LEADER", 3, "join them"),
    ("won term 1;> 10:00:00 w;> on te;> rm 2;|won term 2;", ". LEADER", 3, "join them"),
    ("won term 1;10:00:00 won term 65;3.;|10:00:01 won term 65;4.;", ". LEADER", 3, "go on in the next line"),
    ("10:00:00 won term 1;10:00:01 idle;  at a.B;10:00:02 won term 3;|won term 2;", ". LEADER", 0, "OK: every"),
    ("won term 1;**won** term 2;|won term 2;", ". LEADER", 3, "remove them"),
    ("at 1 a;at 2 b;|at 1 a;at 2 b <-- here;", ". --text 'deliver=at <pos> <entry>'", 3, "remark"),
    ("a@1;b@2;c@3;|a@1;--;c@3;", ". ENTRIES", 3, "stands for lines"),
    (
        "Dec 31 06:44:24 won term 5;Jan 01 06:44:24 up;Dec 31 06:44:24 won term 5;|won term 6;",
        ". LEADER --text start=up",
        0,
        "copies",
    ),
    (r#"{"won":1};{"won":{"long":"2"}};|{"won":2};"#, r#". --text 'leader={"won":<term>}'"#, 3, "not a whole number"),
    ("at 1 set;|at 1 ;", ". --text 'deliver=at <pos> <entry>'", 1, "different entries"),
    (
        "g won 2;|n2 leads 2;g won 3;",
        ". --text 'leader=<group> won <term>' --text 'follows=<node> leads <term>'",
        3,
        "<group>",
    ),
    ("term 2;g won;|term 2;g won;", ". --text 'leader=<group> won' --text 'term=term <term>'", 1, "term 2"),
    ("won term 2;|null leads 3;won term 3;", ". LEADER --text 'follows=<node> leads <term>'", 0, "OK: every"),
];

const NAMES: &[Case] = &[
    ("n1 leads 3;|n2 leads 3;", ". FOLLOWS", 1, "term 3"),
    ("n1 leads 3;|n1 leads 3;", ". FOLLOWS", 0, "OK: every"),
    ("east leads 3;|west leads 3;", ". FOLLOWS", 3, "pass ID=empty.log"),
    ("east leads 3;|west leads 3;||", "n1.log n2.log east=n3.log west=n4.log FOLLOWS", 1, "in term 3"),
    ("idle;|id=1 won term 5;|id=2 1 leads 5;", ". LEADER FOLLOWS", 3, "the lines of n2 have the ID 1"),
    ("idle;|id=1 won term 5;|id=2 1 leads 5;", ". LEADER FOLLOWS --text 'identity=id=<node> '", 0, "OK: every"),
    ("idle;|id=2 won term 5;|id=3 1 leads 5;", ". LEADER FOLLOWS", 1, "n3 followed n1"),
    ("idle;|gid=3 won term 5;|gid=3 1 leads 5;", ". LEADER FOLLOWS", 1, "n3 followed n1"),
    ("idle;|tid=3 won term 5;|tid=7 1 leads 5;", ". LEADER FOLLOWS", 1, "n3 followed n1"),
    ("idle;|pid=8 node_id=1 won term 5;|pid=9 node_id=2 1 leads 5;", ". LEADER FOLLOWS", 3, "have the ID 1"),
    ("region 1 won term 5;|region 2 won term 5;", ". LEADER", 1, "of one region"),
    ("won 0xf0000;|won 0x100000;", ". --text 'leader=won 0x<term:hex>0000'", 0, "OK: every"),
    ("won 0x100000;|won 0x100000;", ". --text 'leader=won 0x<term:hex>0000'", 1, "term 16"),
];

const INDEXES: &[Case] = &[
    ("up;a@1;b@2;c@3;|up;a@1;b@2;b@2;c@3;", ". ENTRIES --require no-duplication", 1, "n2 applied index 2 twice"),
    ("up;b@1;x@1;c@2;|up;b@1;b@1;x@1;x@1;c@2;", ". ENTRIES --require no-duplication", 1, "n2 applied index 1 twice"),
    ("up;a@1;b@2;|up;a@1;b@2;b@2;c@3;", ". ENTRIES --require no-duplication", 0, "OK"),
    ("a@1;b@1;c@2;|a@1;b@1;up;x@2;", ". ENTRIES --settled", 1, "different entries at index 2"),
    ("a@1;b@2;b@2;c@3;up;|a@1;b@2;b@2;c@3;", ". ENTRIES", 0, "OK: every"),
    ("up;a@1;b@2;a@1;|up;a@1;", ". ENTRIES", 1, "applied index 1 twice"),
    ("a@1;b@2;snapshot 1;c@3;|a@1;", ". ENTRIES", 0, "snapshots out of order"),
    ("a@1;x@2;snapshot 3;|a@1;c@3;snapshot 3;|a@1;c@3;", ". ENTRIES --settled", 1, "at index 2, but n2 never did"),
    (
        "a@1 1;b@1 2;c@2 3;|a@1 1;b@1 2,;c@2 4;",
        ". --text 'deliver=<id>@<pos> <hash>'",
        1,
        "different states at index 2",
    ),
    (
        "at 1 seserver up;at 1 set;|at 1 set;",
        ". --text 'deliver=at <pos> <entry>' --text 'start=server up'",
        3,
        "cut it short",
    ),
    (r#"m="at 1 {"k":"a"}";|m="at 1 {"k":"b"}";"#, ". --text 'deliver=at <pos> <entry>'", 1, "different entries"),
    ("a@0;a@2;b@2;c@5;|a@0;a@2;b@2;c@5;", ". ENTRIES --settled", 0, "OK: every"),
    ("a@1;b@2;|a@1;c@2;", ". ENTRIES", 1, "n1 and n2 applied different entries at index 2"),
    ("a@1;b@2;c@3;|a@1;c@3;", ". ENTRIES", 1, "n2 went from index 1 to 3"),
    ("a@1;b@2;c@3;|a@1;snapshot 2;c@3;", ". ENTRIES --settled", 0, "content was not checked"),
    ("a@1;b@2;c@3;|snapshot 1;c@3;", ". ENTRIES", 1, "n2 went from index 1 to 3"),
    ("a@1;b@2;c@3;|up;a@1;up;c@3;", ". ENTRIES --settled", 0, "OK: every"),
    ("a@1;b@2;c@2;d@3;|a@1;b@2;d@3;", ". ENTRIES", 1, "has an extra"),
    ("a@1;b@2;c@2;d@3;|up;a@1;b@2;up;a@1;b@2;c@2;", ". ENTRIES", 0, "OK: every"),
    ("a@1;hash x 1;|snapshot 1;hash y 1;", ". ENTRIES", 1, "different states at index 1"),
    ("a@1;b@2;|a@1;", ". ENTRIES --settled", 1, "but n2 never did"),
    ("a@1;a@2;|a@1;a@2;", ". ENTRIES --require no-duplication", 0, "OK"),
    (
        "a@1;a@2;|a@1;a@2;",
        ". --text 'deliver=<id>@<pos>' --require no-duplication",
        1,
        "at index 1, and again at index 2",
    ),
    ("a@18446744073709551615;|b@18446744073709551615;", ". ENTRIES", 1, "index 18446744073709551615"),
];

const NEAR_MISSES: &[Case] = &[
    ("won term 2;|won term Some(2);", ". LEADER", 3, "<term> is Some(2)"),
    ("won term 2;|won term T2;", ". LEADER", 3, "<term> is T2"),
    ("won term 2;|won #033[1mterm 2#033[0m;", ". LEADER", 1, "term 2"),
    ("won term 2;|won term Some(3);", ". LEADER --text 'leader=won term Some(<term>)'", 0, "OK: every"),
    ("won term 2;won term 3;|won term limit is 2;lost term 2;", ". LEADER", 0, "OK: every"),
    ("at 1;at v2 of the schema;at 2;", ". OFFSETS", 0, "OK: every"),
    ("gewählt 2;|gew\u{fffd}hlt 2;", ". --text 'leader=gewählt <term>'", 3, "another encoding"),
    ("gewählt 2;gewählt 3;|gewollt 2;", ". --text 'leader=gewählt <term>'", 0, "OK: every"),
    ("won term 2;|PK\u{3}\u{4}", ". LEADER", 5, "compressed with zip"),
    ("leader is 3;|leader is 3;", ". --text 'follows=leader is <node>'", 2, "needs a `leader` pattern"),
    ("sent a;sent b;|sent a;|got a;got b;", ". MESSAGES --settled --publishers n1,n2", 3, r#"n1 and n2 both sent "a""#),
    ("sent a;sent a;sent b;|got a;got b;", ". MESSAGES --settled --publishers n1", 0, "OK: every"),
    // An acknowledgement doesn't show when its message was sent.
    (
        "up;sent b;ok b;ok a;|got a;got b;",
        ". MESSAGES --text 'acknowledged=ok <id>' --publishers n1 --cut n1:1 --require fifo-order",
        3,
        "lines are missing after",
    ),
    (
        "sent a on t;|got a;|idle;",
        ". --text 'broadcast=sent <id> on <group>' --text 'deliver=got <id>' --wildcards mqtt \
         --subscribes 'n2=$share/g/t' --subscribes 'n3=$share/g/t'",
        2,
        "--consumer-group",
    ),
];

const OFFSETS: &[Case] = &[
    ("at 5;at 4;at 3;at 2;", ". OFFSETS", 3, "keep going back"),
    ("at 5;at 4;at 3;at 2;", ". OFFSETS --whole", 1, "offset 5 before offset 4"),
    ("at 7;at 8;at 5;at 6;at 7;at 8;at 9;", ". OFFSETS", 0, "OK: every"),
    ("at 90;at 91;at 50;at 51;at 0;at 1;", ". OFFSETS", 0, "OK: every"),
    ("at 90;at 91;at 0;at 1;at 7;", ". OFFSETS", 1, "never the offsets 2 to 6"),
    ("at 90;at 91;at 0;at 2;at 1;at 3;", ". OFFSETS", 1, "offset 2 before offset 1"),
    ("at 7;at 8;at 3;at 4;at 7;at 8;", ". OFFSETS", 1, "never the offsets 5 to 6"),
];

const RECORDS: &[Case] = &[
    (r#"{"won":2};|{"members":[{"id":1,"won":2}]};"#, r#". --text 'leader={"won":<term>}'"#, 3, "inside an array"),
    (r#"{"won":2};|[{"id":1,"won":2}];"#, r#". --text 'leader={"won":<term>}'"#, 1, "both led term 2"),
    (r#"{"all":[{"won":2}]};|{"all":[{"won":2}]};"#, r#". --text 'leader={"all":[{"won":<term>}]}'"#, 1, "term 2"),
    (r#"[{"at":1},{"at":2}];[{"at":3}, {"x":0,"at":4}];{"at":5} {"at":6};{"at":7};"#, ". RECORDS", 0, "deliver 7"),
    (r#"[{"at":1},{"at":3},{"at":2}];"#, ". RECORDS", 1, "offset 3 before offset 2"),
    (r#"{"z":[{"a":[{"at":1}]},{"at":2}],"a":{"b":[{"at":3}]}};"#, ". RECORDS", 0, "deliver 3"),
    (r#"{"log":"[{\"at\":1},{\"at\":2},{\"at\":4}]\n"};"#, ". RECORDS", 1, "never offset 3"),
    (r#"[{"at":1},{"at":2},{"a;[{"at":4}];"#, ". RECORDS", 3, "not valid JSON"),
    (
        r#"{"t":"a","all":[1,2]};{"t":"b","all":[9]};{"t":"a","all":[3]};"#,
        r#". --text 'deliver={"t":<group>,"all":[<pos>]}'"#,
        0,
        "deliver 4",
    ),
    (
        r#"[{"sent":"a"},{"got":"a"},{"sent":"b"},{"got":"b"}];|[{"got":"b"},{"got":"a"}];"#,
        r#". --text 'broadcast={"sent":<id>}' --text 'deliver={"got":<id>}' --require causal-order"#,
        1,
        "VIOLATION of causal-order",
    ),
    (
        r#"{"t":"a","p":0,"at":5};{"t":"b","p":0,"at":1};{"t":"a","p":0,"at":6};{"t":"a","p":1,"at":1};{"t":"a","p":0,"at":8};"#,
        r#". --text 'deliver={"t":<group>,"p":<group>,"at":<pos>}'"#,
        1,
        r#"in group "a/0", n1 delivered offset 8"#,
    ),
    (
        "t=a p=0 at 5;t=b p=0 at 9;t=a p=0 at 6;t=a p=0 at 8;",
        ". --text 'deliver=t=<group> p=<group> at <pos>'",
        1,
        r#""a/0""#,
    ),
];

const CLOCKS: &[Case] = &[
    ("1700000060000 at 3;1700000050000 at 2;1700000040000 at 1;", ". OFFSETS", 2, "newest lines first"),
    (
        r#"{"ts":1700000060,"at":3};{"ts":1700000050,"at":2};{"ts":1700000040,"at":1};"#,
        ". RECORDS",
        2,
        "newest lines first",
    ),
    (
        "1/9/2027 1:00:00 PM at 3;1/9/2027 9:05:00 AM at 2;1/9/2027 9:04:00 AM at 1;",
        ". OFFSETS",
        2,
        "newest lines first",
    ),
    ("10:00:01 active;10:03:00 idle;|10:01:00 active;10:02:15 standby;", ". ACTIVE", 3, "add --clock-skew"),
    (
        "10:00:01 active;10:03:00 idle;|10:01:00 active;10:02:15 standby;",
        ". ACTIVE --clock-skew 1",
        1,
        "both led for 75",
    ),
    // The overlap may be 1 s, and the skew.
    (
        "10:00:01.0 active;10:01:02.9 standby;|10:01:00.0 active;10:02:00.0 idle;",
        ". ACTIVE --clock-skew 2",
        0,
        "OK: every",
    ),
    (
        "10:00:01.0 active;10:01:03.1 standby;|10:01:00.0 active;10:02:00.0 idle;",
        ". ACTIVE --clock-skew 2",
        1,
        "both led",
    ),
    (
        "2027-01-09T11:00:01+01:00 active;2027-01-09T11:01:00+01:00 standby;|2027-01-09T10:01:00Z active;2027-01-09T12:00:00Z idle;",
        ". ACTIVE --clock-skew 0",
        0,
        "OK: every",
    ),
    // A leader that crashes logs nothing more.
    ("10:00:01 active;|10:01:00 active;10:02:15 standby;", ". ACTIVE --clock-skew 1", 3, "list it in --crashed"),
    ("10:00:01 active;|10:01:00 active;10:02:15 standby;", ". ACTIVE --clock-skew 1 --crashed n1", 0, "OK: every"),
    ("10:00:01 active;|10:01:00 active;10:02:15 standby;", ". ACTIVE --clock-skew 1 --settled", 1, "both led for 75"),
    (
        "10:00:01 active;10:01:30 idle;|10:01:00 active;10:02:15 standby;",
        ". ACTIVE --clock-skew 1 --crashed n1",
        1,
        "both led for 30",
    ),
    (
        "10:00:00 up;10:00:01 active;10:03:00 up;|10:00:00 up;10:01:00 active;10:02:15 standby;",
        ". ACTIVE --clock-skew 1 --text start=up",
        0,
        "OK: every",
    ),
    ("10:00:01 active;standby;|10:01:00 active;", ". ACTIVE --clock-skew 1", 3, "no timestamp"),
    ("10:00:09 active;10:00:01 standby;|10:01:00 active;", ". ACTIVE --clock-skew 1", 3, "goes back"),
    ("Jan  9 10:00:01 active;|2027-01-09 10:01:00 active;", ". ACTIVE --clock-skew 1", 3, "can't be compared"),
    // The order between workers.
    (
        "10:00:01.0 at 1;10:00:05.0 at 2;|10:00:02.0 at 3;",
        ". OFFSETS --consumer-group n1,n2 --clock-skew 2",
        1,
        "before n1",
    ),
    (
        "10:00:01.0 at 1;10:00:05.0 at 2;|10:00:02.0 at 3;",
        ". OFFSETS --consumer-group n1,n2 --clock-skew 3",
        0,
        "OK: every",
    ),
];

fn shell(logs: &str, line: &str) -> Ended {
    let temblor = Temblor::new();
    std::fs::create_dir(temblor.file("logs")).unwrap();
    for (number, log) in (1..).zip(logs.split('|')) {
        temblor.write(&format!("logs/n{number}.log"), log.replace(';', "\n"));
    }
    let line = line
        .replace("LEADER", "--text 'leader=won term <term>'")
        .replace("OFFSETS", "--text 'deliver=at <pos>'")
        .replace("RECORDS", r#"--text 'deliver={"at":<pos>}'"#)
        .replace("ACTIVE", "--text leader=active --text steps-down=standby --require one-leader-at-a-time")
        .replace("FOLLOWS", "--text 'follows=<node> leads <term>'")
        .replace("MESSAGES", "--text 'broadcast=sent <id>' --text 'deliver=got <id>'")
        .replace("ENTRIES", "--text 'deliver=<entry>@<pos>' --text 'installed=snapshot <pos>' --text 'state=hash <hash> <pos>' --text start=up");
    temblor.shell(&format!("cd logs && {line}"))
}

#[apply(trial!)]
fn each_set_of_logs_has_its_verdict() {
    for (logs, arguments, code, text) in
        [FORMS, EXCERPTS, NAMES, INDEXES, NEAR_MISSES, OFFSETS, RECORDS, CLOCKS].concat()
    {
        let ended = shell(logs, &format!("temblor check {arguments}"));
        assert_eq!(ended.code, Some(code), "{logs} {arguments}: {}", ended.said());
        assert_says(&ended, text);
    }
}

#[apply(trial!)]
fn no_file_is_left_out_in_silence() {
    let logs = "won term 1;|won term 2;";
    let rotated = "echo won term 1 | gzip >n2.log.1.gz && temblor check LEADER";
    assert_says(&shell(logs, &format!("{rotated} .")).expect(3), "left out: ./n2.log.1.gz");
    assert_says(&shell(logs, &format!("{rotated} *")).expect(2), "looks like a rotated part");
    shell(logs, &format!("{rotated} n1.log n2=n2.log.1.gz n2=n2.log")).expect(1);
    shell(logs, "cp n1.log n1.1.log && temblor check . LEADER").expect(3);
    shell(logs, "mv n1.log node && mv n2.log node-2 && temblor check * LEADER").expect(0);
    let stray = "mv n1.log p1.out && mv n2.log peers && temblor check . --settled";
    assert_says(&shell("b 1;d 1 1;|localhost;", stray).expect(2), "list the log files");
}

#[apply(trial!)]
fn a_long_line_is_read() {
    shell(&format!("won term 1;|{} won term 1;", "x".repeat(2 << 20)), "temblor check . LEADER").expect(1);
}

#[apply(trial!)]
fn explain_quotes_the_lines_and_uses_the_ids_of_the_program() {
    let logs = "sent tx-7;sent tx-9;got tx-7;|idle;9:01 got tx-9;9:02 got tx-7;";
    let explained = shell(logs, "temblor explain n1.log n2=- MESSAGES --require fifo-order <n2.log").expect(0);
    assert_says(&explained, "n1.log:2 | sent tx-9");
    assert_says(&explained, ":3 | 9:02 got tx-7");
    assert!(!explained.out.contains("m1") && !explained.out.contains("m2"), "{}", explained.out);
}

#[apply(trial!)]
fn explain_quotes_the_earlier_line_with_the_term() {
    let command = "temblor explain n1.log n2.log --text leader=won --text 'term=term <term>'";
    assert_says(&shell("term 1;term 2;won;|term 2;won;", command).expect(0), "n1.log:2 | term 2");
}

#[apply(trial!)]
fn entries_that_are_not_utf_8_stay_different() {
    shell("a@1;|a@1;", r"printf 'b\376@2\n' >>n1.log; printf 'b\377@2\n' >>n2.log; temblor check . ENTRIES").expect(1);
}
