//! Log files that are not whole.

use temblor_workloads::chance::mix;

use super::assert_says;
use super::files::write;
use crate::command::Temblor;

const SWAP: &str = "d 2 40,d 2 42,d 2 41,b 58,b 59,d 1 58,d 1 59,|d 2 40,d 2 41,d 2 42,d 1 58,d 1 59,";
const TAIL: &str = "d 2 41,b 58,d 1 58,d 2 42,d 2 43,|d 1 57,b 43,d 2 43,d 1 58,";
const ENTRIES: &str = "applied x=1 at index 1,applied y=2 at index 2,|applied x=1 at index 1,applied y=2 at index 2,|";
const BY_INDEX: &str = "--text 'deliver=applied <entry> at index <pos>' --settled";
const BY_ID: &str = "--text 'broadcast=put <id>' --text 'deliver=got <id>'";
const CHAT: &str = "--text 'broadcast=sent <number>' --text 'deliver=got <number> from <sender>'";
const SYSLOG: &str = "--text 'node= <node> chat['";
const LEADERS: &str = "--text 'leader=won <term>' --text 'steps-down=lost' --settled";

/// The logs of p1, p2, ..., with `,` for the end of a line; the flags; the exit code; and a part of the output.
const CASES: &[(&str, &[&str], i32, &str)] = &[
    // Numbers show that the beginning is missing.
    (SWAP, &["--require fifo-order"], 1, "p1.txt:2: d 2 42"),
    (TAIL, &[], 3, "the first broadcast is number 58"),
    (TAIL, &["--whole"], 1, "which nobody broadcast"),
    (TAIL, &["--require fifo-order --text 'deliver=d <sender> <number>'"], 3, "no log has message 1"),
    ("b 58,b 59,b 60,|d 1 58,d 1 60,", &["--require fifo-order"], 1, "p2 skipped"),
    ("b 58,b 59,|d 1 58,d 1 99,", &[], 1, "p2.txt:2: d 1 99"),
    ("b 58,d 1 58,d 1 58,", &[], 1, "more than once"),
    ("b 58,b 59,d 1 58,d 1 59,|d 1 59,", &["--require gap-free-order"], 3, "missing lines"),
    ("b 58,b 59,b 60,d 1 58,d 1 59,d 1 60,|d 1 58,d 1 60,", &["--require gap-free-order"], 1, "right after"),
    ("b 58,d 1 58,b 59,d 1 59,|d 1 58,d 1 59,b 7,", &["--require agreement --settled"], 0, "OK"),
    ("b 58,d 1 58,b 59,|d 1 58,d 1 59,", &["--require validity --settled"], 1, "never delivered it"),
    ("b 8,b 9,b 1,b 2,|d 1 7,d 1 8,d 1 9,d 1 1,d 1 2,", &["--require fifo-order"], 3, "INCONCLUSIVE"),
    // Whole logs keep their verdicts.
    ("b 1,b 2,|d 1 2,", &["--require fifo-order"], 1, "but never"),
    (
        "b 100,b 101,d 1 100,d 1 101,|d 1 100,d 1 101,",
        &["--require fifo-order,no-creation,agreement --settled"],
        0,
        "OK",
    ),
    ("b 10,b 20,|d 1 5,", &[], 1, "which nobody broadcast"),
    ("b 1,d 1 1,|d 1 1,b 2,|d 2 2,", &["--require causal-order"], 1, "but never"),
    // A log is missing.
    ("b 1,d 1 1,d 3 1,|d 1 1,d 3 1,|", &[], 3, "the file is empty"),
    ("b 1,d 1 1,d 3 1,|d 1 1,d 3 1,", &[], 3, "pass NAME=empty.log"),
    (ENTRIES, &[BY_INDEX], 3, "it lacks lines"),
    (ENTRIES, &[BY_INDEX, "--whole"], 1, "but p3 never did"),
    ("won 1,|won 2,|", &["--text 'leader=won <term>'"], 0, "OK"),
    ("won 1,lost,|", &[LEADERS, "--require eventual-leadership"], 3, "ceased to lead"),
    ("won 1,|won 2,|", &[LEADERS, "--require one-leader-in-the-end"], 1, "still lead"),
    // Only the user knows.
    ("put b,got a,|got b,", &[BY_ID], 1, "assumed: the logs are whole"),
    ("put b,got a,|got b,", &[BY_ID, "--cut p2:start"], 3, "broadcasts may be in the missing lines"),
    ("put c,got b,got a,got c,|got a,got b,got c,", &[BY_ID, "--require total-order"], 3, "it skips deliveries"),
    (
        "put c,got b,got a,got c,|got a,got b,got c,",
        &[BY_ID, "--require total-order --cut all:start"],
        1,
        "total-order",
    ),
    ("b 1,b 2,b 3,|d 1 1,d 1 3,", &["--require fifo-order --cut p2:1"], 3, "missing after line 1"),
    ("b 1,b 2,b 3,|d 1 1,d 1 3,", &["--require fifo-order --cut p2:2"], 1, "p2 skipped"),
    ("b 1,b 2,b 3,|d 1 1,d 1 3,", &["--require fifo-order --cut 2"], 3, "missing anywhere"),
    ("b 1,b 2,b 3,|d 1 3,d 1 1,", &["--require fifo-order --cut all"], 1, "VIOLATION"),
    ("b 1,d 1 1,|d 1 1,d 1 2,", &["--settled --cut p1:end"], 3, "the end is missing"),
    ("won 1,|won 2,", &[LEADERS, "--require one-leader-in-the-end --cut p1:end"], 3, "ceased to lead"),
    ("b 1,", &["--cut p7:start"], 2, "--cut p7: no such node"),
    ("b 1,", &["--cut :end"], 2, "--cut"),
    ("b 1,", &["--cut ''"], 2, "--cut"),
    ("b 1,b 2,b 3,|d 1 1,d 1 3,", &["--require fifo-order --cut 'p1:end, p2:1'"], 3, "missing after line 1"),
    ("b 1,", &["--cut p1:middle"], 2, "write NODE, NODE:start"),
    ("b 1,b 2,|d 1 1,", &["--cut p2:50"], 2, "the log has no such line"),
    (
        "applied a at index 1,applied b at index 1,|applied a at index 1,applied b at index 1,",
        &[BY_INDEX, "--cut all"],
        3,
        "anywhere",
    ),
    (
        "t n1 chat[ sent 1,t n1 chat[ sent 2,t n1 chat[ got 1 from n1,t n2 chat[ got 2 from n1,",
        &[CHAT, SYSLOG, "--require fifo-order --cut n2:3"],
        3,
        "skipped",
    ),
    // A restart may be missing.
    ("b 2,d 1 2,|d 1 1,d 1 2,", &["--cut p1:start --crashed p1"], 3, "missing lines"),
    ("b 1,d 1 1,|d 1 1,d 1 1,", &["--cut p1:end --crashed p1"], 3, "may have restarted"),
    ("|d 1 1,d 1 2,d 1 1,", &["--crashed p1"], 3, "may have restarted"),
    ("b 1,b 2,b 3,|d 1 1,d 1 3,d 1 2,", &["--cut p1:start --crashed p1 --require fifo-order"], 1, "VIOLATION"),
    (
        "up,put a,got a,put b,got b,|got b,up,got a,",
        &[BY_ID, "--text start=up --require fifo-order --cut p2:start"],
        3,
        "missing lines",
    ),
    (
        "up,put a,got a,put b,got b,|up,got b,got a,got b,",
        &[BY_ID, "--text start=up --require fifo-order --cut p2"],
        3,
        "INCONCLUSIVE",
    ),
    // A `start` pattern that doesn't come first.
    ("sent 1,|got 2 from 1,", &[CHAT, "--text start=started"], 1, "which nobody broadcast"),
    ("put b,|got a,got b,", &[BY_ID, "--text start=started"], 3, "no `start` line comes first"),
    ("started,put b,|started,got a,", &[BY_ID, "--text start=started"], 1, "which nobody broadcast"),
    ("sent 1,|got 1 from 1,got 1 from 1,", &[CHAT, "--text start=started"], 1, "more than once"),
    ("sent 1,|started,got 1 from 1,got 1 from 1,", &[CHAT, "--text start=started"], 3, "may have restarted"),
    ("got 1 from 2,|sent 1,got 1 from 1,got 1 from 1,", &[CHAT, "--text start=started"], 3, "INCONCLUSIVE"),
    // Collectors.
    (
        "t n1 chat[7]: sent 1,t n2 chat[8]: got 1 from n1,t n1 chat[7]: sent 2,t n1 chat[7]: sent 3,\
         t n2 systemd-journald[3]: Suppressed 1 messages from chat.service,t n2 chat[8]: got 3 from n1,",
        &[CHAT, SYSLOG, "--require fifo-order"],
        3,
        "p1.txt:5 says that lines were dropped",
    ),
    (
        "t n1 chat[7]: sent 1,t n2 chat[8]: got 1 from n1,t n1 chat[7]: sent 2,t n1 chat[7]: sent 3,\
         t n1 systemd-journald[3]: Suppressed 1 messages from chat.service,t n2 chat[8]: got 3 from n1,",
        &[CHAT, SYSLOG, "--require fifo-order"],
        1,
        "but never",
    ),
    ("sent 1,imjournal: 9 messages lost due to rate-limiting,sent 3,|got 2 from 1,", &[CHAT], 3, "dropped"),
    ("sent 1,sent 3,Forwarding to syslog missed 1 messages.,|got 2 from 1,", &[CHAT], 3, "dropped"),
    (
        "t n1 chat[7]: sent 1,t n2 chat[8]: got 1 from n1,t n2 last message repeated 2 times,",
        &[CHAT, SYSLOG],
        1,
        "more than once",
    ),
    (
        "t n1 chat[7]: sent 1,t n2 chat[8]: got 1 from n1,t n2 cron: hi,t n2 last message repeated 2 times,",
        &[CHAT, SYSLOG],
        0,
        "OK",
    ),
    (
        "t n2 chat[8]: got 1 from n1,t n1 chat[7]: sent 1,t n2 last message repeated 2 times,",
        &[CHAT, SYSLOG],
        3,
        "repeats a line",
    ),
    ("put a,|got a,chat[8]: message repeated 3 times: [ got a],", &[BY_ID], 1, "VIOLATION of no-duplication."),
    (
        "b 1,b 2,d 1 1,|d 1 2,Notice: journal has been rotated since unit was started,",
        &["--require fifo-order"],
        3,
        "rotated",
    ),
    ("-- No entries --,|d 1 1,b 1,", &["--logs"], 3, "the file is empty"),
    ("b 1,|d 1 1,last message repeated 2 times,", &["--cut p2:1"], 3, "missing after"),
    ("put a,|n2 app[1]: got a,n2 sshd[7]: last message repeated 2 times,", &[BY_ID], 0, "OK"),
    (
        "t 1 chat[ sent 1,t 1 chat[ sent 2,t 1 chat[ got 1 from 1,t 2 chat[ up,Jan 1 h: Suppressed 4 messages from x,t 2 chat[ got 2 from 1,",
        &[CHAT, SYSLOG, "--require fifo-order"],
        3,
        "dropped",
    ),
    // What `check` shows and assumes.
    ("=== RUN,S0 won 1,=== RUN,S2 won 1,", &["--text 'leader=S<self> won <term>'"], 1, "p1.txt:2: S0 won 1"),
    ("S0 won 1,S2 won 1,", &["--text 'leader=S<self> won <term>'"], 1, "one life of one cluster"),
    ("applied 1,|applied 1,", &["--text 'deliver=applied <pos>'"], 0, "whether nodes apply the same entries"),
];

#[apply(trial!)]
fn each_set_of_cut_logs_has_its_verdict() {
    let mut wrong = Vec::new();
    for (logs, flags, code, text) in CASES {
        let ended = write(logs).shell(&format!("temblor check p*.txt {}", flags.join(" ")));
        let said = Vec::from_iter(ended.out.split_whitespace().chain(ended.err.split_whitespace())).join(" ");
        if ended.code != Some(*code) || !said.contains(text) {
            wrong.push(format!("{logs} {flags:?}: {said}"));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[apply(trial!)]
fn a_cut_may_lie_between_the_files_of_one_log() {
    let temblor = write("b 1,d 1 1,b 2,b 3,|d 1 1,|d 1 3,");
    let check = "temblor check 1=p1.txt 2=p2.txt 2=p3.txt --require fifo-order";
    temblor.shell(check).expect(1);
    for cut in ["p2.txt:end", "p3.txt:start"] {
        assert_says(&temblor.shell(&format!("{check} --cut {cut}")).expect(3), "missing between p2.txt and p3.txt");
    }
}

#[apply(trial!)]
fn a_replica_of_compose_is_its_service_unless_it_has_several() {
    let temblor = Temblor::new();
    let check = "temblor check all.log --text 'node=<node> |' --text 'leader=won <term>' --text 'follows=following <node> in <term>'";
    let lines = "n1-1 | won 1\nn2-1 | following n1 in 1\nn2-1 | won 2\nn1-1 | following 2 in 2\n";
    temblor.write("all.log", lines);
    temblor.shell(&format!("{check} --crashed n2")).expect(0);
    temblor.write("all.log", lines.replace("n1-1 | following 2", "n1-2 | following n2"));
    assert_says(&temblor.shell(check).expect(3), r#"names "n1", which is not a known node"#);
}

#[apply(trial!)]
fn a_lack_of_memory_has_a_message_and_an_exit_code() {
    let temblor = Temblor::new();
    let ended =
        temblor.shell("ulimit -v 300000; seq -f 'got %01000.0f' 9999999 | temblor check - --text 'deliver=got <id>'");
    assert_says(&ended.expect(5), "temblor ran out of memory");
}

#[apply(trial!)]
fn a_description_may_end_in_capitals() {
    let temblor = write("won 1,|won 1,");
    temblor.write(
        "MY.TOML",
        "format = 1\nabout = 'a'\nprocess = [{ name = 'p', command = ['true'], leader = ['won <term>'] }]",
    );
    temblor.shell("temblor check p*.txt --texts-from MY.TOML").expect(1);
    temblor.run("plan MY.TOML").expect(0);
}

/// The logs of three nodes that deliver everything in one order, at their own pace.
fn correct_logs(seed: u64) -> Vec<Vec<String>> {
    let (mut logs, mut order) = (vec![Vec::new(); 3], Vec::new());
    let (mut sent, mut delivered) = ([0; 3], [0; 3]);
    for step in 0..2_000 {
        let node = mix(seed, &[step]) as usize % 3;
        if step < 150 && mix(seed, &[step, 1]).is_multiple_of(4) {
            sent[node] += 1;
            logs[node].push(format!("b {}", sent[node]));
            order.push(format!("d {} {}", node + 1, sent[node]));
        } else if let Some(line) = order.get(delivered[node]) {
            logs[node].push(line.clone());
            delivered[node] += 1;
        }
    }
    logs
}

/// Cuts a fifth out of each log, declares that, and returns the exit code.
fn check_cut(logs: &[Vec<String>], seed: u64, place: &str) -> Option<i32> {
    let (mut texts, mut flags) = (Vec::new(), String::new());
    for (node, log) in (1..).zip(logs) {
        let length = 1 + mix(seed, &[node, 2]) as usize % (log.len() / 5);
        let (first, place) = match place {
            "start" => (0, place.to_owned()),
            "end" => (log.len() - length, place.to_owned()),
            "anywhere" => (log.len() / 10, place.to_owned()),
            _ => (log.len() / 10, (log.len() / 10).to_string()),
        };
        texts.push([&log[..first], &log[first + length..]].concat().join(",") + ",");
        flags += &format!(" --cut p{node}:{place}");
    }
    let all = "fifo-order,causal-order,total-order,gap-free-order,no-creation,no-duplication,validity,agreement";
    write(&texts.join("|")).shell(&format!("temblor check p*.txt --settled --require {all}{flags}")).code
}

#[apply(trial!)]
fn a_declared_cut_raises_no_alarm_and_hides_no_violation_in_the_other_lines() {
    for seed in 0..24 {
        let place = ["start", "line", "end", "anywhere"][seed as usize % 4];
        let mut logs = correct_logs(seed);
        assert!(matches!(check_cut(&logs, seed, place), Some(0 | 3)), "{seed}");
        let log = &mut logs[1];
        let [one, other] =
            Vec::from_iter((log.len() / 2..log.len()).filter(|at| log[*at].starts_with('d')).take(2))[..]
        else {
            unreachable!()
        };
        match seed / 4 % 3 {
            0 => log.swap(one, other),
            1 => log.insert(other, log[one].clone()),
            _ => drop(log.remove(one)),
        }
        let is_proven = seed / 4 % 3 < 2 || place != "anywhere";
        assert_eq!(check_cut(&logs, seed, place), Some(if is_proven { 1 } else { 3 }), "{seed}");
    }
}
