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
    for (code, top, allowed, exit) in [
        ("assert 0, 'the term fell'", "", "[]", 1),
        ("assert 0, 'the term fell'", "", "['<crashes>']", 0),
        ("None.term", "", "['<crashes>']", 1),
        ("None.term", "memory-safe = false", "[]", 0),
        (caught, "", "[]", 0),
    ] {
        let command = "command = ['sh', '-c', '[ -e been ] && exec sleep 600; : > been; exec python3 {here}/bug.py']";
        let second = format!("[[process]]\nname = 'second'\n{command}\nrestart = 'always'\nallowed = {allowed}");
        let temblor = applier(&format!("{top}\nready = ['sh', '-c', 'test -e started && test -e loaded']"), 0, &second);
        temblor.write("bug.py", format!("import time\nopen('loaded', 'w')\ntime.sleep(1)\n{code}\n"));
        temblor.run_in_time("run store.toml --nemesis none --time-limit 2s --seed 1", exit);
    }
}

#[apply(trial!)]
#[needs(Need::PYTHON, Need::Machines)]
fn every_report_names_a_promise_that_is_untested() {
    // Only n1 sends, so no message depends on one of another sender.
    let script =
        "for n in 1 2 3; do [ {name} = n1 ] && echo sent $n; echo got $n from n1; done >&2; : > done; exec sleep 600";
    let daemon = format!(
        "command = ['sh', '-c', '{script}']\nbroadcast = ['sent <number>']\ndeliver = ['got <number> from <sender>']"
    );
    let temblor = system("promises.logs = ['fifo-order', 'causal-order']\nready = ['test', '-e', 'done']", &daemon);

    let run = "run store.toml --nemesis none --time-limit 1s --seed 1";
    let ended = temblor.run_in_time(&format!("{run} --fail-untested"), 0);
    assert!(ended.out_has("untested: causal-order") && !ended.out_has("causal broadcast"), "{}", ended.out);
    temblor.run("check results/latest --fail-unexercised").expect(3);
    assert_says(&temblor.run(&format!("{run} --runs 2 --fail-unexercised")).expect(3), "causal-order is untested");

    for (key, code) in [("", 0), ("fail-unexercised = true", 3)] {
        let scenario = "[[scenario]]\nsystems = ['store.toml']\nfaults = ['none']\ntime-limit = '1s'";
        temblor.write("campaign.toml", format!("runs = 2\ncanary = false\n{key}\n{scenario}"));
        assert_says(
            &temblor.run("campaign campaign.toml --seed 1").expect(code),
            "untested in store.toml: causal-order",
        );
        for (file, text) in
            [("index.html", "ntested in store.toml: causal-order"), ("junit.xml", "causal-order is untested")]
        {
            assert!(temblor.read(&format!("results/latest/{file}")).contains(text), "{file}");
        }
    }
}

#[apply(trial!)]
#[needs(Need::PYTHON, Need::Machines)]
fn a_campaign_does_not_pass_with_a_node_that_hangs() {
    let temblor =
        applier("ready = { command = ['sh', '-c', 'test -e started && ! test -e hangs'], limit = '4s' }", 600, "");
    let scenario = "[[scenario]]\nsystems = ['store.toml']\nfaults = ['pause']\ntime-limit = '1s'";
    temblor.write("campaign.toml", format!("runs = 1\ncanary = false\n{scenario}"));

    temblor.run("campaign campaign.toml --seed 1").expect(3);
    for file in ["index.html", "junit.xml", "runs.jsonl"] {
        assert!(temblor.read(&format!("results/latest/{file}")).contains("did not succeed again"), "{file}");
    }
}

#[apply(trial!)]
#[needs(Need::Machines)]
fn a_single_election_tests_nothing() {
    let script = "[ {name} = n1 ] && echo won 1 >&2; : > done; exec sleep 600";
    let top = "promises.logs = ['one-leader-per-term', 'eventual-leadership']\nready = ['test', '-e', 'done']";
    let temblor = system(top, &format!("command = ['sh', '-c', '{script}']\nleader = ['won <term>']"));

    assert_says(
        &temblor.run_in_time("run store.toml --nemesis none --time-limit 1s --seed 1", 0),
        "untested: one-leader-per-term",
    );
    temblor.run("check results/latest --fail-untested").expect(4);
}

#[apply(trial!)]
#[needs(Need::Machines)]
fn a_replicas_command_that_prints_nothing_is_named() {
    let temblor = system(
        "replicas.command = ['true']\nready = ['true']",
        "command = ['sleep', '600']\n[[test]]\nname = 'load'\nwhen = 'during'\nkinds = ['put']\ncommand = ['sleep', '600']",
    );
    assert_says(&temblor.run_in_time("run store.toml --nemesis none --time-limit 1s --seed 1", 4), "printed nothing");
}

#[apply(trial!)]
#[needs(Need::PYTHON, Need::Machines)]
fn an_expected_line_hides_no_other_however_often_it_comes() {
    let script = "for n in $(seq 12); do echo lost peer $(cat /proc/sys/kernel/random/uuid); seq 50; sleep 0.1; done; echo bad checksum; : > done; exec sleep 600";
    let second = format!(
        "[[process]]\nname = 'second'\ncommand = ['sh', '-c', '{script}']\nforbidden = ['lost peer', 'bad checksum']\n\
         [[expected]]\nname = 'known'\nwitness = 'lost peer'"
    );
    let temblor = applier("ready = ['test', '-e', 'done']", 0, &second);
    assert_says(
        &temblor.run("run store.toml --nemesis none --time-limit 1s --seed 1 --runs 2").expect(1),
        "bad checksum",
    );
}

#[apply(trial!)]
fn settled_logs_show_two_final_leaders_without_failing() {
    let temblor = Temblor::new();
    temblor.write("n1.log", "won=1\n");
    temblor.write("n2.log", "won=2\nresigned\nwon=3\n");

    let check = "check n1.log n2.log --text leader=won=<term> --settled";
    let line = "one-leader-in-the-end not promised, did not hold";
    assert_says(&temblor.run(&format!("{check} --text steps-down=resigned")).expect(0), line);
}

#[apply(trial!)]
fn a_history_without_times_is_explained_without_times() {
    let temblor = Temblor::new();
    let ops = [("invoke", "write", 1), ("ok", "write", 1), ("invoke", "read", 0), ("ok", "read", 2)];
    let lines = ops.map(|(kind, f, value)| format!("{{:process 0 :type :{kind} :f :{f} :value {value}}}\n"));
    temblor.write("history.edn", lines.concat());

    let ended = temblor.run("explain history.edn --model register");
    assert!(ended.out_has("reads 2") && !ended.out_has(".000"), "{}", ended.said());
}

#[apply(trial!)]
fn the_verdict_says_when_a_dequeue_without_a_reply_decides_it() {
    for (unanswered, code, text) in [(2, 0, "acknowledged-survives untested: 2 of 3"), (1, 1, "VIOLATION")] {
        let mut requests = vec![("enqueue", "ok", "1"), ("enqueue", "ok", "2"), ("enqueue", "ok", "3")];
        requests.extend(vec![("dequeue", "info", "nil"); unanswered]);
        requests.push(("drain", "ok", "[3]"));

        let mut history = String::new();
        for (client, (f, end, value)) in requests.into_iter().enumerate() {
            for kind in ["invoke", end] {
                history += &format!("{{:process {client} :type :{kind} :f :{f} :value {value}}}\n");
            }
        }
        let temblor = Temblor::new();
        temblor.write("history.edn", history);
        assert_says(&temblor.run("check history.edn").expect(code), text);
    }
}
