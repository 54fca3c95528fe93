//! What a run knows reaches its verdict: a node that hangs, a promise without a check, and an exception under a restart policy.

use serde_json::json;

use super::assert_says;
use crate::command::Temblor;
use crate::runner::Need;

/// Applies entries. After a pause it hangs for as many seconds as its argument says, and a file shows that.
const HANGS: &str = r#"import itertools, os, signal, sys, time
def hang(*_):
    signal.signal(signal.SIGCONT, signal.SIG_DFL)  # One resume may send the signal twice.
    open("hangs", "w").close()
    time.sleep(float(sys.argv[1]))
    os.remove("hangs")
signal.signal(signal.SIGCONT, hang)
open("started", "w").close()
for index in itertools.count(1):
    print(f"applied e{index} at {index}", flush=True)
    time.sleep(0.2)
"#;

/// A system that is judged by its logs, with these lines at the top, and these in its daemon's table.
fn system(top: &str, daemon: &str) -> Temblor {
    let temblor = Temblor::new();
    temblor.write("hangs.py", HANGS);
    let head = "format = 1\nabout = 'a server'\nnodes = 2\nmodel.settle = '1s'";
    temblor.write("store.toml", format!("{head}\n{top}\n[[process]]\nname = 'server'\n{daemon}"));
    temblor
}

fn applier(top: &str, hang_s: u32, more: &str) -> Temblor {
    let daemon = format!(
        "command = ['python3', '{{here}}/hangs.py', '{hang_s}']\ndeliver = ['applied <entry> at <pos>']\n{more}"
    );
    system(&format!("promises.logs = ['state-machine-safety']\n{top}"), &daemon)
}

#[apply(trial!)]
#[needs(Need::PYTHON, Need::Machines)]
fn a_node_without_an_adapter_has_to_be_ready_again_after_the_heal() {
    let ready = "ready = { command = ['sh', '-c', 'test -e started && ! test -e hangs'], limit = '10s' }";
    for (hang_s, code) in [(3, 0), (600, 3)] {
        let temblor = applier(ready, hang_s, "");
        let pause =
            json!({ "id": 1, "when": { "at_us": 300_000 }, "for_us": 200_000, "fault": { "pause": { "node": "n2" } } });
        temblor.write_plan("store.toml --time-limit 1s", &json!({ "faults": [pause] }));

        let ended = temblor.run_in_time("run store.toml --plan plan.json", code);
        assert_eq!(ended.out_has("the `ready` command of n2 did not succeed again"), code == 3, "{}", ended.said());
    }
}

#[apply(trial!)]
#[needs(Need::PYTHON, Need::Machines)]
fn a_restart_policy_excuses_no_failed_assertion_and_under_memory_safe_no_null() {
    let caught =
        "import traceback\ntry: assert 0\nexcept Exception: traceback.print_exc()\nraise SystemExit('no peers')";
    for (code, top, forbidden, exit) in [
        ("assert 0, 'the term fell'", "", "['<crashes>']", 1),
        ("assert 0, 'the term fell'", "memory-safe = true", "[]", 0),
        ("None.term", "memory-safe = true", "[]", 1),
        ("None.term", "", "['<crashes>']", 0),
        (caught, "memory-safe = true", "['<crashes>']", 0),
    ] {
        let command = "command = ['sh', '-c', '[ -e been ] && exec sleep 600; : > been; exec python3 {here}/bug.py']";
        let second = format!("[[process]]\nname = 'second'\n{command}\nrestart = 'always'\nforbidden = {forbidden}");
        let temblor = applier(&format!("{top}\nready = ['sh', '-c', 'test -e started && test -e loaded']"), 0, &second);
        temblor.write("bug.py", format!("import time\nopen('loaded', 'w')\ntime.sleep(1)\n{code}\n"));
        temblor.run_in_time("run store.toml --nemesis none --time-limit 2s --seed 1", exit);
    }
}

#[apply(trial!)]
#[needs(Need::PYTHON, Need::Machines)]
fn every_report_names_a_promise_that_no_run_exercised() {
    // Only n1 sends, so no message depends on one of another sender.
    let script =
        "for n in 1 2 3; do [ {name} = n1 ] && echo sent $n; echo got $n from n1; done >&2; : > done; exec sleep 600";
    let daemon = format!(
        "command = ['sh', '-c', '{script}']\nbroadcast = ['sent <number>']\ndeliver = ['got <number> from <sender>']"
    );
    let temblor = system("promises.logs = ['fifo-order', 'causal-order']\nready = ['test', '-e', 'done']", &daemon);

    let run = "run store.toml --nemesis none --time-limit 1s --seed 1";
    let ended = temblor.run_in_time(&format!("{run} --fail-untested"), 0);
    assert!(ended.out_has("but causal-order is untested") && !ended.out_has("causal broadcast"), "{}", ended.out);
    temblor.run("check results/latest --fail-unexercised").expect(3);
    assert_says(&temblor.run(&format!("{run} --runs 2 --fail-unexercised")).expect(3), "no run exercised causal-order");

    for (key, code) in [("", 0), ("fail-unexercised = true", 3)] {
        let scenario = "[[scenario]]\nsystems = ['store.toml']\nfaults = ['none']\ntime-limit = '1s'";
        temblor.write("campaign.toml", format!("runs = 2\ncanary = false\n{key}\n{scenario}"));
        assert_says(&temblor.run("campaign campaign.toml --seed 1").expect(code), "no run exercised causal-order");
        for file in ["index.html", "junit.xml"] {
            assert!(temblor.read(&format!("results/latest/{file}")).contains("run exercised causal-order"), "{file}");
        }
    }
}
