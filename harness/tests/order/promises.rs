//! Which promises a run owes, and what it says about the others.

use super::{HERE, assert_says, describe};
use crate::command::Temblor;
use crate::runner::Need;

/// An adapter that a script leaves alone, beside daemons that lead this term.
fn with_leaders(term: &str, promises: &str) -> Temblor {
    let temblor = Temblor::new();
    temblor.write("use.sh", "echo >/dev/udp/$TEMBLOR_ADDRESS/7000; sleep 1");
    // A script may end as soon as the nodes are ready, so each adapter waits for its daemon's line.
    let script = "until test -e {data}/up; do sleep 0.02; done; exec \"$0\" adapter silent . -";
    let adapter =
        format!("adapter = {{ command = ['sh', '-c', '{script}', '{HERE}/player.py'], asks = ['broadcast'] }}");
    let process = format!(
        "process = [{{ name = 'p', command = ['sh', '-c', 'echo leads {term}; touch up; exec sleep 99'], leader = ['leads <term>'] }}]"
    );
    describe(
        &temblor,
        &format!("{adapter}\n{process}\npromises.broadcast = ['fifo-order', 'reads-complete', {promises}]"),
    );
    temblor
}

#[apply(trial!)]
#[needs(Need::PYTHON, Need::Machines)]
fn up_keeps_the_promises_that_need_no_workload() {
    let up = "up my.toml --plain -- bash use.sh";
    assert_says(&with_leaders("1", "'one-leader-per-term'").run_in_time(up, 1), "both led term 1");
    let correct = with_leaders("{number}", "'one-leader-per-term'").run_in_time(up, 0);
    assert_says(&correct, "not checked, because their workloads did not run: fifo-order, reads-complete");

    let unpromised = with_leaders("1", "");
    assert_says(&unpromised.run_in_time(up, 0), "not promised, did not hold: one-leader-per-term");
    // Its adapter forgets every message, so a run fails, and is verbose.
    let verbose = unpromised.run_in_time("run my.toml --nemesis none --time-limit 1s --seed 1", 1);
    assert_says(&verbose, r#"under [promises]: broadcast = ["fifo-order", "reads-complete","#);
    assert_says(&verbose, r#""one-leader-per-term"]"#);
}

#[apply(trial!)]
#[needs(Need::PYTHON, Need::Machines)]
fn a_script_takes_the_place_of_the_workload() {
    let temblor = with_leaders("{number}", "");
    let send = r#"send() { temblor ctl send '{"op":"invoke","process":"a","f":"broadcast","value":{"node":"n1","message":"'$1'"}}'
        temblor ctl send '{"op":"ok","process":"a"}'; }; send x; send y"#;
    let up = |rest: &str, code| {
        temblor.write("script.sh", format!("set -e; {send}; {rest}"));
        temblor.run_in_time("up my.toml --plain -- sh script.sh", code)
    };
    let refused =
        up("for it in 'deliver 1' 'broadcast x' 'exit' 'leader term=1'; do temblor ctl report n2 $it || true; done", 3);
    for text in [
        "all numbers or all strings",
        "must be unique",
        "unknown f exit",
        "no promised property checks leader",
        "no node reported `deliver`",
    ] {
        assert_says(&refused, text);
    }
    assert_says(&up("temblor ctl report n2 deliver y", 1), "VIOLATION of fifo-order");
    temblor.write("my.toml", temblor.read("my.toml") + "\ngaps = 'allowed'");
    up("temblor ctl report n2 deliver y", 0);
}

#[apply(trial!)]
#[needs(Need::PYTHON)]
fn a_bundled_model_asks_only_for_the_reports_that_a_node_offers() {
    let temblor = Temblor::new();
    let run = |offers: &str, code| {
        let player = std::fs::read_to_string(format!("{HERE}/player.py")).unwrap();
        temblor.write("node.py", player.replace("messages=[]", &format!("observe={offers}")));
        temblor.run_in_time(
            &format!(
                "run election --nodes 2 --nemesis none --rate 0 --settle 1s --time-limit 0.2 --bin python3 -- {} node correct . -",
                temblor.file("node.py").display()
            ),
            code,
        )
    };
    assert_says(&run("['leader']", 0), "one-vote-per-term not checked: no node reported `vote`");
    assert_says(&run("['leader', 'vote']", 3), "one-vote-per-term is unknown: no node reported `vote`");
}
