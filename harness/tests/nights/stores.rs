//! A step that is gone, a run that is cut short, a call that is never answered, and a host that runs out of space.

use serde_json::{Value, json};

use crate::command::Temblor;
use crate::described::assert_says;
use crate::runner::Need;

const STORE: &str = "format = 1\nabout = 'a set in a file'\nnodes = 1\nrate = 20\nmodel = { settle = '2s', patience = '200ms' }\n\
                     adapter = { command = ['python3', '-S', '{here}/store.py'], asks = ['g-set'], ready = '10s' }\n\
                     promises.g-set = ['reads-complete', 'reads-invent-nothing']\n";

fn store(build: &str) -> Temblor {
    let temblor = Temblor::new();
    temblor.write("store.py", include_str!("store.py"));
    temblor.write("store.toml", STORE);
    temblor.write("build", build);
    temblor
}

fn restart(id: u32, at_us: u64) -> Value {
    json!({ "id": id, "when": { "at_us": at_us }, "fault": { "restart": { "node": "n1" } } })
}

#[apply(trial!)]
#[needs(Need::PYTHON, Need::Machines, Need::Fuse)]
fn a_crash_follows_its_step_to_a_new_name_and_a_real_fix_closes() {
    let temblor = store("moves aside");
    let at = json!({ "call": "rename", "file": "aside", "nth": 1, "after": true });
    let crash = json!({ "crash-at-io": { "node": "n1", "at": at, "crash": "kill" } });
    // The node serves between two restarts. Otherwise random plans would stand in for this one, and might find the flaw first.
    let faults =
        [restart(1, 50_000), restart(2, 850_000), json!({ "id": 3, "when": { "at_us": 850_001 }, "fault": crash })];
    let scenes = json!([
        { "at_us": 100_000, "wait_us": 10_000_000, "until": ["ready"] },
        { "at_us": 900_000, "wait_us": 10_000_000, "until": [{ "fault": 3 }, "ready"] },
    ]);
    temblor.write_plan("store.toml --time-limit 1s", &json!({ "faults": faults, "scenes": scenes }));
    temblor.violate_in_time("run store.toml --plan plan.json --beyond-model");
    temblor.run("regressions add").expect(0);

    temblor.write("build", "copies-and-moves aside");
    assert_says(&temblor.run("regressions verify --close --new-plans 0").expect(1), "moved to a neighbouring call");
    temblor.shell("rm -r regressions/*.plans").expect(0);

    temblor.write("build", "moves backup");
    assert_says(&temblor.run("replay --times 1").expect(3), "the crash at `rename aside` never came");
    let verified = temblor.run("regressions verify --close").expect(1);
    assert_says(&verified, "still there: the crash at `rename aside` never came, but with the crash at `rename ");

    temblor.write("build", "none -");
    assert_says(&temblor.run("regressions verify --close --new-plans 2").expect(0), "fixed and closed");
}

#[apply(trial!)]
#[needs(Need::PYTHON, Need::Machines)]
fn a_run_that_was_cut_gets_its_verdict_in_the_next_search() {
    let temblor = store("hangs -");
    let search = "run store.toml --nemesis restart --time-limit 1s --no-feedback --jobs 2 --for 5s";
    // The first run of a search is never cut, and finds the same hang.
    let first = temblor.run(&format!("{search} --seed 1"));
    assert_says(&first, " cut short. Seed 1.");
    assert!(temblor.read("results/latest/junit.xml").contains("cut short when the search ended"));
    let learned = &temblor.json_lines("results/search-store.learned.json")[0];
    let progress = learned["worklists"].as_object().unwrap().values().next().unwrap();
    let cut = Vec::from_iter(progress["unfinished"].as_object().unwrap().values().map(|plan| &plan["seed"]));

    temblor.shell("rm -rf results/search-store.regressions").expect(0);
    temblor.violate_in_time(&format!("{search} --seed 2"));
    let runs = temblor.json_lines("results/latest/runs.jsonl");
    assert!(runs.iter().any(|run| cut.contains(&&run["seed"]) && run["took_ms"].as_u64() > Some(5_000)), "{runs:?}");
}

#[apply(trial!)]
#[needs(Need::PYTHON, Need::Machines, Need::Program("curl"))]
fn a_call_fault_ends_when_its_test_has_reached_the_limit() {
    let temblor = Temblor::new();
    temblor.write(
        "web.toml",
        "format = 1\nabout = 'a client without a timeout'\nnodes = 1\nnemesis = ['call']\nmodel.settle = '2s'\nready.port = 8080\n\
         process = [{ name = 'web', command = ['python3', '-m', 'http.server', '8080'] }]\n\
         [[test]]\nname = 'get'\nwhen = 'during'\njudges = true\nlimit = '3s'\n\
         command = ['sh', '-c', 'sleep 0.2; until curl -sf n1:8080; do sleep 0.1; done']\n",
    );
    let silence = json!({ "call": { "caller": "silence", "links": [["client1", "n1"]] } });
    let scene = json!({ "at_us": 1, "wait_us": 600_000_000, "until": ["tested"], "lifts": [1] });
    let keys = json!({ "faults": [{ "id": 1, "when": { "at_us": 0 }, "fault": silence }], "scenes": [scene] });
    temblor.write_plan("web.toml --time-limit 1s", &keys);
    assert_says(&temblor.run_in_time("run web.toml --plan plan.json", 0), "its client may have no timeout");
}

#[apply(trial!)]
#[needs(Need::PYTHON, Need::Machines, Need::Root)]
fn a_full_disk_of_the_host_is_no_violation_and_hides_none() {
    for (build, search, code) in
        [("pads", "", 5), ("reserves", "", 5), ("pads", "--for 20s", 5), ("pads-and-invents", "", 1)]
    {
        let temblor = store(&format!("{build} -"));
        let run =
            format!("temblor run store.toml --nemesis none --time-limit 4s --rate 20 --seed 1 --out small {search}");
        let script = format!("mount -t tmpfs -o size=6m none small; {run}; code=$?; ls small >files; exit $code");
        assert_says(&temblor.shell(&format!("mkdir small; unshare -m sh -c '{script}'")).expect(code), "is full");
        assert!(!temblor.read("files").contains("regressions"), "{build}");
    }
}

#[apply(trial!)]
#[needs(Need::PYTHON, Need::Machines)]
fn a_campaign_quotes_the_error_of_a_build_that_does_not_start() {
    let temblor = store("");
    temblor.write("store.py", "import no_such_module");
    temblor.write("night.toml", "runs = 1\ncanary = false\n[[scenario]]\nsystems = ['store.toml']\nfaults = ['none']");
    for (command, code) in [("campaign night.toml", 4), ("explain results/latest/runs/000000", 0)] {
        let ended = temblor.run(command).expect(code);
        assert!(ended.out_has("No module named 'no_such_module'"), "{}", ended.said());
    }
}

#[apply(trial!)]
#[needs(Need::PYTHON, Need::Machines)]
fn a_replica_whose_read_goes_back_has_the_rest_of_its_time_to_settle() {
    for (afterwards, code) in [("none", 0), ("forgets", 1), ("wavers", 1)] {
        let temblor = store(&format!("wavers {afterwards}"));
        temblor.write("store.toml", STORE.replace("'2s'", "'9s'"));
        let adds = [1, 2].map(|element| json!({ "when": { "at_us": element }, "node": "n1", "add": element }));
        temblor.write_plan("store.toml --time-limit 300ms", &json!({ "operations": adds }));
        temblor.run_in_time("run store.toml --plan plan.json", code);
        let ops = temblor.json_lines("results/latest/history.jsonl");
        let last = ops.iter().rfind(|op| op["f"] == "read").unwrap();
        assert!(last["time"].as_u64() > Some(9_000_000_000), "{last}");
    }
}
