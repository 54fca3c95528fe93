//! Explanations and pages of clusters with roles, and with members and versions that change.

use std::path::Path;
use std::process::Command;

use expect_test::expect_file;
use serde_json::json;

use super::{explain, op};

/// A client reaches two databases. One is upgraded, the other replaced, and a write is lost.
const HISTORY: &str = r#"
    1000 db1 start {"incarnation":1,"version":"old"}
    1000 db2 start {"incarnation":1,"version":"old"}
    2000000 c1 invoke add {"node":"client1","element":7}
    2002000 c1 returns add {"node":"client1","element":7}
    2500000 ! partition {"id":1,"class":"partition","on":"db/dcs","mode":"drop","cut":[["db1","dcs1"],["dcs1","db1"]]}
    3000000 ! kill-process {"id":2,"class":"kill","fault":"kill","on":"db.patroni","node":"db1","process":"patroni"}
    3400000 ! end kill-process {"id":2,"class":"kill","fault":"kill","on":"db.patroni","node":"db1"}
    3500000 ! end partition {"id":1,"class":"partition","on":"db/dcs","blocked":[["db1","dcs1",3]]}
    4000000 ! replace {"id":3,"class":"membership","node":"db2"}
    4000100 ! leave {"of":3,"class":"membership","node":"db2"}
    4000200 ! kill {"of":3,"class":"kill","node":"db2"}
    4001000 db2 exit {"status":"signal 9"}
    4500000 ! end leave {"of":3,"class":"membership","node":"db2"}
    4600000 ! join {"of":3,"class":"membership","node":"db2"}
    4700000 db2 start {"incarnation":2,"version":"old"}
    5000000 ! end join {"of":3,"class":"membership","node":"db2"}
    5000100 ! end replace {"id":3,"class":"membership","node":"db2"}
    7000000 ! upgrade {"id":4,"class":"version","node":"db1"}
    7100000 ! kill {"of":4,"class":"kill","node":"db1"}
    7101000 db1 exit {"status":"signal 9"}
    7200000 db1 start {"incarnation":2,"version":"new"}
    7300000 ! end upgrade {"id":4,"class":"version","node":"db1"}
    8000000 ! end heal {}
    9000000 c1 invoke read {"node":"client1"}
    9002000 c1 returns read {"node":"client1","value":[]}
    9100000 ! drained {}
"#;

fn write(folder: &Path) {
    let role = |name: &str, nodes: &[&str]| json!({ "name": name, "nodes": nodes, "serves": name == "client", "faulty_max": 1 });
    let header = json!({
        "format": 1, "system": "story", "nodes": ["db1", "client1", "dcs1", "db2"], "crashes": "recover", "faulty_max": 3,
        "ok": "delivered", "promises": { "acknowledged-survives": "always" }, "versions": { "old": "1.0", "new": "<b>1.1" },
        "roles": [role("dcs", &["dcs1"]), role("db", &["db1", "db2"]), role("client", &["client1"])],
    });
    let first = (0, "\"nemesis\"".to_owned(), format!(r#""type":"info","f":"run","value":{header}"#));
    let ops = [first].into_iter().chain(HISTORY.lines().map(str::trim).filter(|line| !line.is_empty()).map(op));
    let line = |(index, (time, process, rest)): (usize, (u64, String, String))| {
        format!("{{\"index\":{index},\"time\":{},\"process\":{process},{rest}}}\n", time * 1000)
    };
    std::fs::write(folder.join("history.jsonl"), ops.enumerate().map(line).collect::<String>()).unwrap();
}

fn output(folder: &Path, arguments: &[&str]) -> String {
    let output = Command::new(env!("CARGO_BIN_EXE_temblor")).args(arguments).arg(folder).output().unwrap();
    String::from_utf8(output.stdout).unwrap()
}

#[apply(trial!)]
fn a_diagram_has_roles_absences_versions_and_the_faults_of_processes() {
    let folder = tempfile::tempdir().unwrap();
    write(folder.path());
    expect_file!["../explanations/cluster.txt"].assert_eq(&explain(folder.path(), &[]));
    let mermaid = output(folder.path(), &["export", "--format", "mermaid"]);
    expect_file!["../explanations/cluster.mmd"].assert_eq(&mermaid);
}

#[apply(trial!)]
fn the_summary_the_page_and_the_exports_know_the_nodes() {
    let folder = tempfile::tempdir().unwrap();
    write(folder.path());
    assert!(output(folder.path(), &["check"]).contains("\ndb1 ran the new version from 7.2 s\n"));
    assert!(output(folder.path(), &["export", "--format", "perfetto"]).contains("\"db1 (db)\""));
    assert!(output(folder.path(), &["export", "--format", "shiviz"]).contains("db/db1 {"));
    output(folder.path(), &["report"]);
    let page = std::fs::read_to_string(folder.path().join("report.html")).unwrap();
    for text in [">from 4.0 s to 5.0 s<", ">from 7.2 s<", ">not a member<", "The new version is &lt;b&gt;1.1."] {
        assert!(page.contains(text), "{text}");
    }
}
