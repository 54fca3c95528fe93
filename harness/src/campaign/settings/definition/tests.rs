//! Tests of campaign files and the cells that they give.

use std::path::Path;

use temblor_workloads::plan::{Fault, Kind, When};

use super::Definition;

fn define(text: &str) -> Result<Definition, String> {
    Definition::new("test", text, Path::new(".")).map_err(|mistake| mistake.show("test.toml", text))
}

#[test]
fn lists_are_multiplied_and_what_no_model_allows_is_left_out() {
    let definition = define(
        "[[scenario]]\nalgorithms = ['fifo', 'raft']\nfaults = ['none', 'kill', 'disk']\nnodes = [3, 5]\n\
         executors = ['sim', 'lockstep']\n",
    )
    .unwrap();
    // fifo stores nothing on disk.
    assert_eq!(definition.cells.len(), (3 + 2) * 2 * 2);
    assert_eq!(definition.left_out.len(), 4);
    assert!(definition.left_out[0].starts_with("fifo under disk: "), "{}", definition.left_out[0]);
}

#[test]
fn a_description_is_found_from_the_folder_of_the_campaign() {
    let folder = tempfile::tempdir().unwrap();
    let toy = "format = 1\nabout = 'a toy'\nadapter = { command = ['true'], asks = ['lin-kv'] }\n\
               promises = { lin-kv = ['linearizable'] }\nvariant.fast = { about = 'faster' }\n";
    std::fs::write(folder.path().join("toy.toml"), toy).unwrap();
    let text = "[[scenario]]\nalgorithms = ['toy.toml', 'toy.toml over fast']\nfaults = ['none']\n";
    let definition = Definition::new("test", text, folder.path()).unwrap();
    assert_eq!(definition.cells.len(), 2);
    assert!(definition.cells[0].system.name().ends_with("/toy.toml"), "{}", definition.cells[0].system.name());
}

#[test]
fn a_description_gives_its_rate_and_the_names_of_its_actions() {
    let folder = tempfile::tempdir().unwrap();
    let toy = "format = 1\nabout = 'a toy'\nrate = 120\nadapter = { command = ['true'], asks = ['lin-kv'] }\n\
               promises = { lin-kv = ['linearizable'] }\naction = [{ name = 'compact', command = ['true'] }]\n";
    std::fs::write(folder.path().join("toy.toml"), toy).unwrap();
    let define = |more: &str| {
        Definition::new("test", &format!("[[scenario]]\nalgorithms = ['toy.toml']\n{more}"), folder.path())
    };
    let cells = define("faults = ['compact', 'admin']").unwrap().cells;
    assert_eq!((cells.len(), cells[0].wishes.rate, cells[0].classes()), (2, 120, vec!["admin"]));
    assert_eq!(define("faults = ['none']\nrate = 7").unwrap().cells[0].wishes.rate, 7);
    assert!(define("faults = ['compakt']").unwrap_err().message.contains("did you mean compact?"));
}

#[test]
fn programs_are_multiplied_too() {
    let text = "[[scenario]]\nalgorithms = ['fifo', 'eager']\nfaults = ['none', 'kill']\nnodes = [3]\n\
                programs = [{ bin = 'true' }, { bin = 'cat', args = ['-u'] }, { bin = 'false' }]\n";
    let definition = define(text).unwrap();
    assert_eq!(definition.cells.len(), 2 * 3 * 2);
    let programs: Vec<_> =
        definition.cells.iter().filter_map(|cell| Some(cell.foreign.as_ref()?.bin.clone())).collect();
    assert_eq!(programs.iter().filter(|bin| bin.ends_with("cat")).count(), 4);
}

#[test]
fn a_users_node_is_split_for_longer_than_a_slow_election_takes() {
    let text = "[[scenario]]\nalgorithms = ['kv']\nfaults = ['partition']\nnode = { bin = 'true' }\n";
    let cell = define(text).unwrap().cells.remove(0);
    for seed in 0..20 {
        assert!(cell.plan(0, seed).unwrap().faults.iter().any(|fault| fault.for_us > Some(4_000_000)), "{seed}");
    }
}

#[test]
fn what_maelstroms_users_know_is_in_every_plan() {
    let text = "[[scenario]]\nalgorithms = ['broadcast']\nfaults = ['partition']\nnodes = [4]\nexecutors = ['sim']\n\
                topology = 'line'\nlatency = '20ms'\nnemesis-interval = '500ms'\nconcurrency = '2n'\n";
    let plan = define(text).unwrap().cells[0].plan(0, 1).unwrap();
    assert_eq!((plan.topology.name(), plan.clients_max), ("line", Some(8)));
    let delays = |fault: &Fault| matches!(&fault.fault, Kind::Delay { delay_us: 20_000, links } if links.len() == 12);
    assert!(plan.faults.iter().any(delays));
    let begins: Vec<u64> = plan
        .faults
        .iter()
        .filter_map(|fault| match (&fault.when, &fault.fault) {
            (When::AtUs(at_us), Kind::Partition { .. }) => Some(*at_us),
            _ => None,
        })
        .collect();
    assert!(begins.len() > 1 && begins.iter().all(|at_us| at_us % 500_000 == 0), "{begins:?}");
}

#[test]
fn every_name_is_looked_up_before_anything_runs() {
    for (line, words) in [
        ("algorithms = ['fifo', 'fifi']", "fifi"),
        ("algorithms = ['fifo']\nfaults = ['kill', 'kil']", "unknown fault \"kil\""),
        ("algorithms = ['fifo']\nfaults = ['none,kill']", "can't be combined"),
        ("algorithms = ['fifo']\nexecutors = ['simulator']", "unknown executor simulator"),
        ("algorithms = ['fifo']\nworkloads = ['chatter']", "unknown workload chatter"),
        ("algorithms = ['fifo']\nnodes = [0]", "1 to 128 nodes"),
        ("algorithms = ['fifo']\ntopology = 'ring'", "\"ring\": unknown topology; use one of "),
        ("algorithms = ['fifo']\nconcurrency = 'many'", "\"many\": not a number of requests; write 10, or 4n"),
        ("algorithms = ['fifo']\nfaults = ['disk']", "this scenario can't run"),
        ("algorithms = ['fifo']\nbug = 'votes-twice'", "votes-twice is a bug in raft"),
        ("algorithms = ['fifo']\nnode = { bin = './no-such-program' }", "no-such-program"),
        ("algorithms = ['fifo']\nprograms = [{ bin = 'true' }, { bin = './nor-this' }]", "nor-this"),
        (
            "algorithms = ['fifo']\nexecutors = ['sim']\nprograms = [{ bin = 'true' }]",
            "sim only runs temblor's own nodes",
        ),
    ] {
        let error = define(&format!("[[scenario]]\n{line}\n")).unwrap_err();
        assert!(error.contains(words) && error.contains("test.toml, line "), "{error}");
    }
    assert!(define("runs = 3\nscenario = []\n").unwrap_err().contains("no [[scenario]]"));
}
