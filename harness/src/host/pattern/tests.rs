//! Tests of templates, their folding, and stack traces.

use super::{Templates, Wildcard, contains, folded, is_stack_frame, template};

#[test]
fn a_template_has_no_numbers_ids_or_times_and_matches_its_line() {
    for (line, expected) in [
        ("12:M 26 Dec 2026 15:16:24.123 * Ready to accept connections", "*:M * Ready to accept connections"),
        (
            r#"{"ts":"2026-12-26T15:16:24.1Z","msg":"8e9e05c52164694d became leader at term 2"}"#,
            r#"{"ts":"*","msg":"* became leader at term *"}"#,
        ),
        (
            "[7] 10.0.0.2:6222 - rid:9 - Route for 'S-RxFqTk' [1 2 3] in JetStream",
            "[* - rid:* - Route for 'S-*] in JetStream",
        ),
        ("größe 5 ✓", "größe * ✓"),
        ("request 1f0e4c2a-aabe-4c1d-beef-0123456789ab ends", "request * ends"),
        ("peer ab:0c:de:fa:11:cd is 01ARZ3NDEKTSV4RRFFQ69G5FAV", "peer * is *"),
        ("token +Qz/k9XbT2mWq7LpA4+Ef/ of MFRGGZDFMZTWQZLK", "token * of *"),
        ("a.FileTxnLog - NIOServerCnxnFactory-1 a.Leader", "a.FileTxnLog - NIOServerCnxnFactory-* a.Leader"),
    ] {
        assert_eq!(template(line), expected);
        assert!(contains(line, expected), "{line}");
    }
    assert!(!contains("b then a", "a*b"));
}

#[test]
fn a_pattern_has_no_random_name_and_matches_its_path() {
    for (path, expected) in [
        ("member/wal/0000000000000000-00000000000000af.wal", "member/wal/*.wal"),
        ("state.gpzdtn", "state.*"),
        ("state.KXPLgl", "state.*"),
        ("state.backup", "state.backup"),
        ("db/tmpab_cdefg.json", "db/*.json"),
        ("db/.tmpabCdef", "db/.*"),
        ("blobs/x-k9XbT2mWq7LpA4_Ef/meta", "blobs/*/meta"),
        ("shard-1/5.log", "shard-*/*.log"),
        ("version-2/currentEpoch.tmp", "version-*/currentEpoch.tmp"),
    ] {
        assert_eq!(template(path), expected);
        assert!(Wildcard::new(expected).matches_file(path), "{path}");
    }
}

#[test]
fn a_long_prefix_hides_no_message() {
    for words in [40, 1_000] {
        let long = "wörd ".repeat(words);
        for line in [format!("{long}it leads"), format!(r#"{{"a": "{long}", "message": "it leads", "b": "{long}"}}"#)] {
            let template = template(&line);
            assert!(template.contains("it leads") && template.len() < 610 && contains(&line, &template), "{template}");
        }
    }
}

#[test]
fn only_a_word_with_many_values_is_folded() {
    let fold = |form: &str, words: &str| {
        let all = Vec::from_iter(words.split(' ').map(|word| form.replace('%', word)));
        let mut folded = folded(&Vec::from_iter(all.iter().map(String::as_str)));
        folded.dedup();
        folded
    };
    let many = "ada bob carol dave eve frank grace heidi";
    assert_eq!(fold("user % logs in", many), ["user * logs in"]);
    assert_eq!(fold("state.%", "gazdon * ab_*"), ["state.*"]);
    assert_eq!(fold("db/%.sst", "qwerty asdfgh yuiopa lokiju mnebvc"), ["db/*.sst"]);
    assert_eq!(fold("token % ends", "* */cfg"), ["token * ends"]);
    assert_eq!(fold("db/%", many).len(), 8);
    assert_eq!(fold("* became % at term *", "leader follower candidate").len(), 3);
}

#[test]
fn frames_are_told_from_messages() {
    let frames = "goroutine 1 [running]:
go.etcd.io/bbolt.(*DB).page(...)
runtime.throw({0x101ca85?, 0x4abec5?})
\truntime/panic.go:1047 +0x5d fp=0xc000193c18
created by net/http.(*Server).Serve in goroutine 1
\tat java.base/sun.nio.ch.Net.poll(Native Method)
\t... 3 more
  File \"a.py\", line 3, in main
    self.run()
  12: core::panicking::panic_fmt
             at ./src/main.rs:4:5
    at Socket.emit (node:events:517:28)
#3  0x00007f in main () at a.c:3
redis-server *:6379(aeMain+0x1d)[0x55d0c1]
rax    0x0
RAX:0000000000000000 R8 :00007f0000000001";
    let messages = "panic: no leader
java.io.EOFException
Caused by: java.io.IOException: no snapshot
ValueError: bad(1)
thread 'a' panicked at a.rs:1:9:
store.go:12: saved a snapshot
at term 3
created by admin
1: ready
starting...
snapshot.saved
zxid 0x100";
    frames.lines().for_each(|line| assert!(is_stack_frame(line), "{line}"));
    messages.lines().for_each(|line| assert!(!is_stack_frame(line), "{line}"));
}

#[test]
fn a_remembered_template_is_that_of_the_line() {
    let mut templates = Templates::default();
    for number in 0..3_000_u32 {
        let word = String::from_iter(number.to_string().bytes().map(|digit| char::from(digit + b'g' - b'0')));
        for line in [format!("term {number} at 10.0.0.{}", number % 256), format!("{number:x} is {word}")] {
            assert_eq!(templates.of(&line), template(&line));
        }
    }
}
