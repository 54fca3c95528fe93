//! Histories from elsewhere, through the command line: stores, files as people save them, flags, and the export for Jepsen.

use std::io::Write;
use std::path::Path;
use std::str::FromStr;

use serde_json::{Value, json};

use crate::command::{Temblor, link};

/// A stale read in line 9, during a partition.
const STALE: &str = "; by hand

{:process 0, :type :invoke, :f :write, :value 1}
{:process 0, :type :ok, :f :write, :value 1}
{:process :nemesis, :type :info, :f :start-partition, :value :one}
{:process 1, :type :invoke, :f :write, :value 2}
{:process 1, :type :ok, :f :write, :value 2}
{:process 2, :type :invoke, :f :read}
{:process 2, :type :ok, :f :read, :value 1}
";

/// Serializable, but not in real time.
const LATE: &str = "0\t:invoke\t:txn\t[[:append 1 1]]\n0\t:ok\t:txn\t[[:append 1 1]]
1\t:invoke\t:txn\t[[:r 1 nil]]\n1\t:ok\t:txn\t[[:r 1 []]]\n1\t:invoke\t:txn\t[[:r 1 nil]]\n1\t:ok\t:txn\t[[:r 1 [1]]]\n";

/// The example in HISTORY.md.
fn example() -> String {
    let page = std::fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("../checkers/HISTORY.md")).unwrap();
    let section = page.split_once("## Example: your own broadcast").unwrap().1;
    section.split_once("```jsonl\n").unwrap().1.split_once("```").unwrap().0.to_owned()
}

/// The example with the deliveries of b the other way round.
fn swapped() -> String {
    let delivery = |id: &str| format!(r#""b","type":"info","f":"deliver","value":"{id}""#);
    let text = example().replace(&delivery("a-1"), &delivery("x")).replace(&delivery("a-2"), &delivery("a-1"));
    text.replace(&delivery("x"), &delivery("a-2"))
}

fn unwrapped(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut packed = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    packed.write_all(bytes).unwrap();
    packed.finish().unwrap()
}

/// The last column of the numbered steps of an explanation.
fn lines_of(explanation: &str) -> Vec<u64> {
    let rows = explanation.lines().skip_while(|line| !line.ends_with("  line")).skip(1);
    let is_step = |row: &&str| row.get(..4).is_some_and(|number| number.trim().parse::<u8>().is_ok());
    rows.filter(is_step).map(|row| row.rsplit(' ').next().unwrap().parse().unwrap()).collect()
}

#[apply(trial!)]
fn the_example_for_your_own_broadcast_does_what_it_says() {
    let temblor = Temblor::new();
    temblor.write("chat.jsonl", example());
    temblor.run("check chat.jsonl").expect(0);
    temblor.write("swapped.jsonl", swapped());
    let said = unwrapped(&temblor.run("check swapped.jsonl").expect(1).out);
    assert!(said.contains("fifo-order: ") && said.contains(r#"m2 is "a-2""#), "{said}");
    let text = example();
    let (before, last) = text.trim_end().rsplit_once('\n').unwrap();
    temblor.write("short.jsonl", format!("{before}\n"));
    let said = unwrapped(&temblor.run("check short.jsonl").expect(3).out);
    assert!(said.contains(&last.replace("7000000", "6000000")), "{said}");
}

#[apply(trial!)]
fn files_as_people_save_them_give_the_same_verdict() {
    let (temblor, text) = (Temblor::new(), swapped());
    let ops: Vec<Value> = text.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    let saved: [(&str, Vec<u8>); 8] = [
        ("blank", format!("\n{}", text.replace('\n', "\r\n \r\n")).into()),
        ("no-lf", text.trim_end().into()),
        ("bom", format!("\u{feff}{text}").into()),
        ("utf16", format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect()),
        ("gzip", gzip(text.as_bytes())),
        ("array", json!(ops).to_string().into()),
        ("pretty-array", format!("{:#}", json!(ops)).into()),
        ("pretty", ops.iter().map(|op| format!("{op:#}\n")).collect::<String>().into()),
    ];
    temblor.write("plain", &text);
    let expected = temblor.run("check plain --json").expect(1).out;
    for (name, bytes) in saved {
        temblor.write(name, bytes);
        assert_eq!(temblor.run(&format!("check {name} --json")).expect(1).out, expected, "{name}");
    }
    let lines = |name: &str| lines_of(&temblor.run(&format!("explain {name}")).expect(0).out);
    assert!(lines("plain").len() > 1);
    assert_eq!(lines("blank"), lines("plain").iter().map(|line| 2 * line).collect::<Vec<_>>());
    temblor.write("bomb", gzip(&vec![b'\n'; 3 << 20]));
    assert!(temblor.run("check bomb").expect(5).said().contains("bytes of blank lines"));
    temblor.write("torn", &gzip(text.as_bytes())[..40]);
    assert!(temblor.run("check torn").expect(5).said().contains("the compressed file is damaged"));
}

#[apply(trial!)]
fn explanations_have_the_lines_of_the_file_its_faults_and_what_was_assumed() {
    let temblor = Temblor::new();
    temblor.write("stale.edn", STALE);
    let explained = temblor.run("explain stale.edn").expect(0).out;
    assert_eq!(lines_of(&explained), [4, 5, 7, 9], "{explained}");
    assert!(explained.contains("partition") && explained.contains("assumed: the register starts empty"), "{explained}");
    let verdict: Value = serde_json::from_str(&temblor.run("check stale.edn --json").expect(1).out).unwrap();
    assert_eq!(verdict["reading"]["model"], "register");
    temblor.run("report stale.edn --initial 3").expect(0);
    let page = temblor.read("report.html");
    assert!(page.contains("the register starts as 3") && page.contains("\">9</a>"));
    assert!(temblor.run("check stale.edn --model bank").expect(5).said().contains("the model `bank` has no requests"));
    temblor.run("check stale.edn --model nothing").expect(2);
    temblor.write("own.jsonl", example());
    temblor.run("check own.jsonl --model set").expect(2);
}

#[apply(trial!)]
fn a_store_leads_to_its_last_run_whose_log_names_the_level() {
    let temblor = Temblor::new();
    let [old, new] = ["20260105T100000.000Z", "20260106T100000.000Z"].map(|time| format!("store/test/{time}"));
    for run in [&old, &new] {
        std::fs::create_dir_all(temblor.file(run)).unwrap();
        temblor.write(&format!("{run}/history.txt"), LATE);
    }
    temblor.write(&format!("{new}/jepsen.log"), "lein run test --consistency-models serializable\n");
    for path in ["store", "store/test", &new, &format!("{new}/history.txt")] {
        assert!(
            unwrapped(&temblor.run(&format!("check {path}")).expect(0).out).contains("as in the test's log"),
            "{path}"
        );
    }
    temblor.run("check store --consistency-models strong-serializable").expect(1);
    link(&temblor.file(&old), &temblor.file("store/latest"));
    temblor.run("check store").expect(1);
    temblor.run("check store/latest --consistency-models PL-3").expect(0);
    temblor.run("check store/latest --consistency-models happy").expect(2);
}

#[apply(trial!)]
fn the_export_for_jepsen_is_edn_and_keeps_the_verdict() {
    let temblor = Temblor::new();
    let histories = [
        (STALE, ":f :read, :value [0 1]"),
        (LATE, ":f :txn, :value [[:r 1 [1]]]"),
        ("0 :ok :add 1\n0 :ok :read #{}\n", ":value [], :node \"system\", :final? true"),
        ("0 :ok :transfer {:from 0 :to 1 :amount 3}\n0 :ok :read {0 -3, 1 103}\n", ":value {0 -3, 1 103}"),
        ("0 :ok :enqueue 1\n0 :fail :dequeue nil :empty\n", ":error :empty"),
        ("0 :ok :send [[:send 7 [0 1]]]\n0 :ok :poll [[:poll {7 [[0 2]]}]]\n", "[[:poll {\"7\" [[0 2]]}]]"),
    ];
    for (history, shape) in histories {
        temblor.write("history", history);
        let exported = temblor.run("export history --format jepsen").expect(0).out;
        assert!(exported.contains(shape), "{exported}");
        exported.lines().for_each(|line| drop(edn_rs::Edn::from_str(line).expect(line)));
        temblor.write("exported", exported);
        let closing =
            |name: &str| temblor.run(&format!("check {name}")).expect(1).out.lines().nth(1).map(str::to_owned);
        assert_eq!(closing("exported"), closing("history"));
    }
}

#[apply(trial!)]
fn the_guess_that_nil_is_no_result_hides_no_lost_write() {
    // Each op is a process, a type, a function and a value.
    let lost = "0 invoke write [7 1],0 ok write [7 1],1 invoke read [7 nil],1 ok read [7 nil]";
    let concurrent = "0 invoke write [7 1],1 invoke read [7 nil],0 ok write [7 1],1 ok read [7 nil]";
    let other_key = "0 invoke write [7 1],0 ok write [7 1],1 invoke read [8 nil],1 ok read [8 nil]";
    let seen = "0 invoke write [7 1],1 invoke read [7 nil],1 ok read [7 1],1 invoke read [7 nil],1 ok read [7 nil],0 ok write [7 1]";
    let temblor = Temblor::new();
    for (ops, flags, code) in [
        (concurrent, "", 0),
        (concurrent, "--initial 0", 3),
        (other_key, "", 0),
        (seen, "", 3),
        (lost, "--model register", 1),
        (lost, "--model cas-register", 0),
        (lost, "", 3),
    ] {
        let mut history = String::new();
        for op in ops.split(',').chain(["1 invoke read [7 nil]", "1 ok read [7 1]"]) {
            let [process, kind, f, value] = Vec::from_iter(op.splitn(4, ' '))[..] else { panic!("{op}") };
            history += &format!("{{:process {process} :type :{kind} :f :{f} :value {value}}}\n");
        }
        temblor.write("history.edn", format!("[{history}]"));
        temblor.run(format!("check history.edn {flags}").trim_end()).expect(code);
    }

    let said = unwrapped(&temblor.run("check history.edn").out);
    assert!(said.contains("using the model cas-register") && said.contains("nil in line 4"), "{said}");
    temblor.write("single.edn", temblor.read("history.edn").replace("[7 1]", "1").replace("[7 nil]", "nil"));
    temblor.run("check single.edn").expect(0);
    temblor.write("results.edn", "{:valid? true}");
    temblor.run("check .").expect(0);
}

#[apply(trial!)]
fn another_verdict_in_the_results_comes_with_the_flags_that_give_it() {
    let request = |f: &str, asked: &str, answered: &str| format!("0 :invoke :{f} {asked}\n0 :ok :{f} {answered}\n");
    let write = request("write", "1", "1");
    let overdraft = request("read", "nil", "{0 100, 1 0}") + &request("read", "nil", "{0 101, 1 -1}");
    for (history, log, is_valid, code, flags) in [
        (write.clone() + &request("read", "nil", "nil"), "", true, 1, "--model cas-register"),
        (request("read", "nil", "0") + &write, "", false, 3, "--initial nil"),
        (
            request("add", "2", "2") + &request("read", "nil", "0") + &request("read", "nil", "2"),
            "",
            true,
            1,
            "--model pn-counter",
        ),
        (
            LATE.to_owned(),
            ":consistency-models [:serializable]",
            false,
            0,
            "--consistency-models strong-snapshot-isolation",
        ),
        (
            LATE.to_owned(),
            ":consistency-models [:strict-serializable]",
            true,
            1,
            "--consistency-models strong-session-serializable",
        ),
        (overdraft, ":negative-balances? true", false, 0, "--require no-overdraft"),
    ] {
        let temblor = Temblor::new();
        temblor.write("history.txt", history);
        temblor.write("jepsen.log", log);
        temblor.write("results.edn", format!("{{:valid? {is_valid}}}"));
        let said = unwrapped(&temblor.run("check .").expect(code).out);
        let word = if is_valid { "valid" } else { "invalid" };
        assert!(said.contains(&format!("this history is {word}; {flags} gives that verdict")), "{said}");
        assert!(!temblor.run(&format!("check . {flags}")).expect(i32::from(!is_valid)).out_has("results.edn says"));
    }
}
