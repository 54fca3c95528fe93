//! Nodes that differ, with and without images.

use super::{IDLE, QUIET, assert_refuses, assert_says, describe, described, trial};
use crate::command::Temblor;
use crate::runner::Trial;

pub(super) fn trials() -> Vec<Trial> {
    vec![
        trial("listed nodes have their own names, commands, variables and files", &["getent"], own),
        trial("nodes start in turn, and their set-up follows", &[], in_turn),
        trial("wrong lists of nodes are refused", &[], refusals),
    ]
}

/// Two nodes on the host's files. Each says what it has.
fn listed() -> Temblor {
    let temblor = described(
        "nodes = 2
process = [{ name = 'd', command = ['sh', '{here}/d.sh', 'usual'], environment = { A = 'a', B = '{brace}name}' } }]
node = [{ hosts = ['pg-0', 'db'], environment.A = 'own', file = [{ path = 'f', source = '{here}/source' }] }, \
        { hosts = ['pg-1.example', 'n1'], command = ['sh', '{here}/d.sh', '{host} {db.address}'], \
          file = [{ path = 'f', text = '{name}' }] }]",
    );
    temblor.write("source", "{name}");
    temblor.write("d.sh", format!("echo $(uname -n) $1 $A $B $(cat f) $(getent hosts db n1); touch up; {IDLE}"));
    describe(&temblor, "ready = ['test', '-e', 'up']");
    temblor
}

fn own() {
    let temblor = listed();
    temblor.run_in_time(QUIET, 0);
    let hosts = "10.77.0.1 pg-0 db 10.77.0.2 pg-1.example n1 n2";
    assert_eq!(
        ["n1", "n2"].map(|node| temblor.read(&format!("results/latest/nodes/{node}.d.log"))),
        [
            format!("pg-0 usual own {{name}} {{name}} {hosts}\n"),
            format!("pg-1.example pg-1.example 10.77.0.1 a {{name}} n2 {hosts}\n")
        ]
    );
    describe(&temblor, "variant.v.process = [{ name = 'd', command = ['more'] }]");
    temblor.write("d.sh", format!("echo $2; touch up; {IDLE}"));
    temblor.run_in_time(&format!("{QUIET} --variant v"), 0);
    assert_eq!(["n1", "n2"].map(|node| temblor.read(&format!("results/latest/nodes/{node}.d.log"))), ["more\n"; 2]);
}

fn in_turn() {
    let temblor = described(&format!(
        "nodes = 3\nin-turn = true\nready = ['test', '-e', 'up']
process = [{{ name = 'd', command = ['sh', '-c', 'echo {{name}} >>../order; sleep 0.3; echo up >>../order; touch up; {IDLE}'] }}]
setup = [{{ on = 'others', command = ['test', '-e', '../n3/up'] }}]"
    ));
    temblor.run_in_time(QUIET, 0);
    assert_eq!(temblor.read("results/latest/nodes/order").replace('\n', " "), "n1 up n2 up n3 up ");
    describe(&temblor, "ready = { command = ['test', '{name}', '=', 'n1'], retries = 2 }");
    assert_says(&temblor.run(&format!("{QUIET} --init-timeout 1s")), "n2 is unhealthy");
    assert!(!temblor.file("results/latest/nodes/n3.d.log").exists());
}

fn refusals() {
    let temblor = listed();
    assert_says(&temblor.run(&format!("{QUIET} --nodes 3")).expect(2), "at most 2 nodes");
    describe(&temblor, "node = [{}, {}]");
    for (lines, words) in [
        ("nodes = 3", "lists 2 nodes"),
        ("node = [{ hosts = ['a b'] }, {}]", "is not a valid hostname"),
        ("node = [{ hosts = [\"a\\n1.2.3.4 b\"] }, {}]", "is not a valid hostname"),
        ("node = [{ host = ['a'] }, {}]", "did you mean `hosts`?"),
        ("node = [{ command = ['no-such-program'] }, {}]", "needs no-such-program"),
        ("node = [{ command = [] }, {}]", "a command is empty"),
        ("node = [{ user = 'a' }, {}]", "`user` requires `image`"),
    ] {
        assert_refuses(&temblor, lines, words);
    }
}
