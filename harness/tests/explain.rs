//! What `temblor explain` shows of histories that no planted bug leaves: the whole output, within 80 columns. It stands in the folder
//! `explanations`, to be looked at as a reader of it would; `renderings` has the others.
//!
//! The histories are written in short: `TIME_US PROCESS WHAT ...` a line, where `!` is the nemesis and `c1` client 1; the traces
//! as `SENT_US ARRIVED_US FROM TO KEY FATE [FAULT]`, with the body for `KEY` if a frame has none.

#![allow(clippy::too_many_lines, reason = "a test holds the whole output that it expects")]

use std::fs;
use std::path::Path;
use std::process::Command;

use expect_test::expect_file;
use temblor::internal::columns;

mod calls;
mod clusters;
mod diagnosis;
mod earlier;
mod messages;
mod terminal;

/// A run of a few nodes, in short.
struct Story {
    nodes: usize,
    property: &'static str,
    history: String,
    trace: &'static str,
}

impl Story {
    /// Writes the run's files.
    fn write_to(&self, folder: &Path) {
        let nodes: Vec<String> = (1..=self.nodes).map(|n| format!("\"n{n}\"")).collect();
        let header = format!(
            "\"type\":\"info\",\"f\":\"run\",\"value\":{{\"format\":1,\"system\":\"story\",\"nodes\":[{}],\"crashes\":\"stop\",\
             \"faulty_max\":9,\"ok\":\"taken\",\"promises\":{{\"{}\":\"always\"}}}}",
            nodes.join(","),
            self.property
        );
        let mut lines = vec![(0, "\"nemesis\"".to_owned(), header)];
        lines.extend(self.history.lines().map(str::trim).filter(|line| !line.is_empty()).map(op));
        let line = |(index, (time, process, rest)): (usize, &(u64, String, String))| {
            format!("{{\"index\":{index},\"time\":{},\"process\":{process},{rest}}}\n", time * 1000)
        };
        let history: String = lines.iter().enumerate().map(line).collect();
        fs::write(folder.join("history.jsonl"), history).unwrap();
        if !self.trace.is_empty() {
            let frames: String = self.trace.lines().map(str::trim).filter(|line| !line.is_empty()).map(frame).collect();
            fs::write(folder.join("messages.jsonl"), format!("{{\"format\":1,\"f\":\"messages\"}}\n{frames}")).unwrap();
        }
    }

    fn explained(&self, arguments: &[&str]) -> String {
        let folder = tempfile::tempdir().unwrap();
        self.write_to(folder.path());
        explain(folder.path(), arguments)
    }

    /// Everything that is shown is as in the folder `explanations`; UPDATE_EXPECT=1 writes it anew.
    #[track_caller]
    fn is_explained(&self, name: &str) {
        expect_file![format!("explanations/{name}.txt")].assert_eq(&self.explained(&[]));
    }
}

/// What `explain` prints, where the locale is UTF-8; no line is too wide.
#[track_caller]
fn explain(path: &Path, arguments: &[&str]) -> String {
    let mut command = Command::new(env!("CARGO_BIN_EXE_temblor"));
    let output = command.arg("explain").arg(path).args(arguments).env("LC_ALL", "C.UTF-8").output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let text = String::from_utf8(output.stdout).unwrap();
    let wide = text.lines().find(|line| columns(line) > 80);
    assert_eq!(wide, None, "wider than 80 columns");
    text
}

/// An op: its time in us, its process, and the rest of its line.
fn op(line: &str) -> (u64, String, String) {
    let words: Vec<&str> = line.splitn(4, ' ').collect();
    let [time, process, f, value] = words[..] else { panic!("too short: {line}") };
    let (kind, f, value) = match (process, f) {
        ("!", "end") => {
            let (f, value) = value.split_once(' ').unwrap();
            ("ok", f, value.to_owned())
        }
        ("!", "drained") => ("ok", f, value.to_owned()),
        ("!", _) => ("invoke", f, value.to_owned()),
        (client, "asks" | "ok") if client.starts_with('c') => {
            let (node, message) = value.split_once(' ').unwrap();
            let kind = if f == "asks" { "invoke" } else { "ok" };
            (kind, "broadcast", format!("{{\"node\":\"{node}\",\"message\":{message}}}"))
        }
        (client, "invoke" | "returns") if client.starts_with('c') => {
            let (request, value) = value.split_once(' ').unwrap();
            (if f == "invoke" { f } else { "ok" }, request, value.to_owned())
        }
        _ => ("info", f, value.to_owned()),
    };
    let process = match process {
        "!" => "\"nemesis\"".to_owned(),
        client if client.starts_with('c') => client[1..].to_owned(),
        node => format!("\"{node}\""),
    };
    (time.parse().unwrap(), process, format!("\"type\":\"{kind}\",\"f\":\"{f}\",\"value\":{value}"))
}

fn frame(line: &str) -> String {
    let words: Vec<&str> = line.split(' ').collect();
    let [sent, arrived, from, to, key, fate] = words[..6] else { panic!("too short: {line}") };
    let arrived = arrived.parse().map_or("null".to_owned(), |us: u64| (us * 1000).to_string());
    let fault = words.get(6).map_or(String::new(), |fault| format!(",\"fault\":{fault}"));
    let (key, fault) = match key.starts_with('{') {
        true => ("0".repeat(16), format!("{fault},\"body\":{key:?}")),
        false => (key.replace("tcp:", "tcp "), fault),
    };
    format!(
        "{{\"in\":{}000,\"out\":{arrived},\"from\":\"{from}\",\"to\":\"{to}\",\"key\":\"{key}\",\"bytes\":9,\"what\":\"{fate}\"{fault}}}\n",
        sent
    )
}

#[apply(trial!)]
fn a_stale_read_shows_actions_shutdowns_events_and_the_node_that_served() {
    let history = r#"
        1000000 n2 event {"name":"long-ago"}
        9000000 c1 invoke write {"node":"n1","key":4,"value":17}
        9002000 c1 returns write {"node":"n1","key":4,"value":17}
        9100000 c1 invoke write {"node":"n1","key":4,"value":18}
        9102000 c1 returns write {"node":"n1","key":4,"value":18},"served_by":"n1"
        9200000 ! shutdown {"id":1,"class":"admin","node":"n2"}
        9319000 ! kill {"of":1,"class":"admin","node":"n2"}
        9320000 n2 exit {"status":"signal 9"}
        9320100 ! end kill {"of":1,"class":"admin","node":"n2","status":"signal 9"}
        9400000 ! action {"id":2,"class":"admin","node":"n1","name":"compact"}
        9412000 ! end action {"id":2,"class":"admin","node":"n1","name":"compact","status":"code 0","output":"compacted revision 9\n","took_us":12000}
        9420000 n1 event {"name":"compaction"}
        9600000 n2 start {"incarnation":2}
        9610000 ! end shutdown {"id":1,"class":"admin","node":"n2","stopped_us":120000}
        9620000 n2 event {"name":"snapshot"}
        9650000 n2 event {"name":"snapshot"}
        9700000 c2 invoke read {"node":"n2","key":4}
        9702000 c2 returns read {"node":"n2","key":4,"value":17},"served_by":"n3"
    "#;
    Story { nodes: 3, property: "linearizable", history: history.to_owned(), trace: "" }.is_explained("maintenance");
}

#[apply(trial!)]
fn the_steps_of_a_cycle_are_never_named_backwards() {
    let history = r#"
        1000 c3 invoke txn {"node":"n1","txn":[["w",0,1],["w",3,4]]}
        1100 c3 returns txn {"node":"n1","txn":[["w",0,1],["w",3,4]]}
        2000 c1 invoke txn {"node":"n1","txn":[["r",3,null],["w",3,6],["r",0,null]]}
        2100 c2 invoke txn {"node":"n2","txn":[["r",0,null],["w",0,5],["r",3,null]]}
        2500 ! partition {"id":1,"class":"partition","mode":"drop","cut":[["n1","n2"]]}
        3000 c1 returns txn {"node":"n1","txn":[["r",3,4],["w",3,6],["r",0,1]]}
        5000 c2 returns txn {"node":"n2","txn":[["r",0,1],["w",0,5],["r",3,4]]}
    "#;
    let trace = "4000 - n1 n2 hello dropped 1";
    let text = Story { nodes: 2, property: "serializable", history: history.to_owned(), trace }.explained(&[]);
    // The last step is the earliest transaction, which wrote what the others read.
    assert!(text.replace('\n', " ").contains("During steps 2 to 4,"), "{text}");
}

#[apply(trial!)]
fn agreement_shows_who_has_it_and_who_has_not_up_to_the_end() {
    let rest = (4..=50).filter(|n| *n != 9).map(|n| format!("{} n{n} deliver 1\n", 40_000 + n));
    let (begin, end) = (
        r#"
        12000 ! partition {"id":1,"class":"partition","mode":"drop","cut":[["n1","n3"]]}
        34000 n1 broadcast 1
        36000 n2 deliver 1
        36500 ! kill {"id":2,"class":"kill","node":"n1"}
        38000 n1 exit {"status":"signal 9"}
        38100 ! end kill {"id":2,"class":"kill","node":"n1","status":"signal 9"}
        "#,
        r#"
        814000 ! end partition {"id":1,"class":"partition","blocked":[["n1","n3",1]]}
        814100 ! heal {}
        2814000 ! drained {"unmet":1}
        "#,
    );
    let story = Story {
        nodes: 50,
        property: "agreement",
        history: format!("{begin}{}{end}", rest.collect::<String>()),
        trace: "
            34200 35000 n1 n2 relay/1 passed
            34300 - n1 n3 relay/1 dropped 1
        ",
    };
    story.is_explained("agreement");
}

#[apply(trial!)]
fn a_message_that_is_held_hangs_in_front_of_the_node() {
    let story = Story {
        nodes: 3,
        property: "fifo-order",
        history: r#"
            10000 ! partition {"id":1,"class":"partition","mode":"hold","cut":[["n1","n3"],["n3","n1"],["n2","n3"],["n3","n2"]]}
            20000 n1 broadcast 1
            30000 n2 deliver 1
            40000 ! kill {"id":2,"class":"kill","node":"n2"}
            40500 n2 exit {"status":"signal 9"}
            41000 ! end kill {"id":2,"class":"kill","node":"n2","status":"signal 9"}
            50000 n1 broadcast 2
            90000 ! end partition {"id":1,"class":"partition","blocked":[["n1","n3",2]]}
            90500 n3 deliver 2
            90600 n3 deliver 1
            900000 ! drained {}
        "#
        .to_owned(),
        trace: "
            20100 90100 n1 n3 send/1 held 1
            50100 90200 n1 n3 send/2 held 1
            20200 21000 n1 n2 send/1 passed
        ",
    };
    story.is_explained("held");
}

#[apply(trial!)]
fn without_a_trace_arrows_run_from_broadcast_to_delivery() {
    let story = Story {
        nodes: 2,
        property: "fifo-order",
        history: r#"
            20000 n1 broadcast 1
            50000 n1 broadcast 2
            90000 n2 deliver 2
            95000 n2 deliver 1
            900000 ! drained {}
        "#
        .to_owned(),
        trace: "",
    };
    story.is_explained("without-trace");
}

#[apply(trial!)]
fn one_order_shows_the_cycle() {
    let story = Story {
        nodes: 3,
        property: "one-order",
        history: r#"
            10000 n1 broadcast 1
            10100 n2 broadcast 2
            10200 n3 broadcast 3
            11000 n1 deliver 1
            11100 n1 deliver 2
            12000 n2 deliver 2
            12100 n2 deliver 3
            13000 n3 deliver 3
            13100 n3 deliver 1
            900000 ! drained {}
        "#
        .to_owned(),
        trace: "",
    };
    story.is_explained("one-order");
}

/// n3 misses a write, while a delay and a partition are in force.
fn stale_read(trace: &'static str) -> Story {
    let history = r#"
        10000 ! partition {"id":1,"class":"partition","mode":"drop","cut":[["n2","n3"]]}
        11000 ! delay {"id":2,"class":"link","links":[["n1","n3"]]}
        20000 c1 invoke write {"node":"n1","key":0,"value":36}
        25000 c1 returns write {"node":"n1","key":0,"value":36}
        40000 c2 invoke read {"node":"n3","key":0}
        41000 c2 returns read {"node":"n3","key":0,"value":null}
        90000 ! end partition {"id":1,"class":"partition","blocked":[["n2","n3",2]]}
        900000 ! drained {}
    "#;
    Story { nodes: 3, property: "linearizable", history: history.to_owned(), trace }
}

#[apply(trial!)]
fn the_fault_that_dropped_a_value_is_blamed_and_not_the_one_that_was_merely_in_force() {
    let trace = r#"
        20100 20200 n1 n2 {"type":"forward","value":36} passed
        21000 - n2 n3 {"type":"replicate","seq":4,"value":36} dropped 1
        21000 21100 n2 n1 {"type":"replicate","seq":4,"value":36} passed
        30000 - n2 n3 {"type":"ping","seq":36} dropped 1
    "#;
    stale_read(trace).is_explained("bodies");
}

#[apply(trial!)]
fn of_a_real_system_the_flows_are_shown() {
    let trace = "
        5000 5100 n2 n3 tcp:41000>2380 passed
        5000 5100 n1 n2 tcp:2380>41002 passed
        12000 - n2 n3 tcp:41000>2380 dropped 1
    ";
    stale_read(trace).is_explained("flows");
}
