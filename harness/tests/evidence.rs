//! A command passes only if its runs have tested the promises in its scope, and draws further plans to get there.

use serde_json::Value;

use crate::command::Temblor;

#[apply(trial!)]
fn a_required_promise_has_to_be_tested() {
    let temblor = Temblor::new();
    for (command, required, code, word) in [
        ("run fifo --nemesis none --runs 3", "fifo-order", 4, "NOTHING TO JUDGE: "),
        ("run raft --nemesis partition", "fifo-order,stable-log", 3, "INCONCLUSIVE: stable-log is untested"),
    ] {
        let command = format!("{command} -x sim --nodes 3 --seed 1");
        temblor.run(&command).expect(0);
        assert!(temblor.run(&format!("{command} --require {required}")).expect(code).out_has(word));
        temblor.run("check results/latest").expect(code);
    }
}

#[apply(trial!)]
fn the_words_the_json_and_the_exit_code_agree() {
    let temblor = Temblor::new();
    let command = "run raft -x sim --nodes 3 --nemesis partition --seed 1 --fail-unexercised";
    assert!(
        temblor.run(command).expect(3).out.starts_with("INCONCLUSIVE: stable-log and uniform-agreement are untested")
    );

    let printed: Value = serde_json::from_str(&temblor.run(&format!("{command} --json")).expect(3).out).unwrap();
    let stored: Value = serde_json::from_str(&temblor.read("results/latest/verdict.json")).unwrap();
    assert!(printed["outcome"]["inconclusive"].is_array(), "{printed}");
    assert_eq!(stored["outcome"], printed["outcome"]);
}

#[apply(trial!)]
fn further_plans_test_what_the_first_one_left_out() {
    let temblor = Temblor::new();
    let mut further_plans = 0;
    for seed in 1..=6 {
        let ended = temblor.run(&format!("run zab -x sim --nodes 3 --time-limit 2s --seed {seed}")).expect(0);
        assert!(ended.out.starts_with("OK: every promised property held"), "{}", ended.out);
        further_plans += ended.err.matches("drawing another plan").count();
    }
    assert!(further_plans > 0);

    let scenario =
        "[[scenario]]\nsystems = ['zab']\nfaults = ['all']\nnodes = [3]\nexecutors = ['sim']\ntime-limit = '2s'";
    temblor.write("campaign.toml", format!("runs = 1\ncanary = false\n{scenario}"));
    for seed in 1..=4 {
        assert!(!temblor.run(&format!("campaign campaign.toml --seed {seed}")).expect(0).out_has("untested"));
    }
}

#[apply(trial!)]
fn a_given_plan_passes_and_names_what_it_left_untested() {
    let temblor = Temblor::new();
    temblor.run("run fifo -x sim --nodes 3 --nemesis none --seed 1").expect(0);
    temblor.write("plan.json", temblor.read("results/latest/plan.json"));

    let ended = temblor.run("run fifo -x sim --plan plan.json").expect(0);
    assert_eq!(ended.out.lines().nth(1), Some("untested: agreement, fifo-order, no-duplication"));
    temblor.run("run fifo -x sim --plan plan.json --fail-unexercised").expect(3);
}

#[apply(trial!)]
fn the_histories_of_one_system_add_up() {
    let temblor = Temblor::new();
    for nemesis in ["none", "partition"] {
        temblor.run(&format!("run fifo -x sim --nodes 3 --nemesis {nemesis} --seed 1 --out {nemesis}")).expect(0);
    }
    temblor.run("check none/latest --require fifo-order").expect(4);
    let ended = temblor.run("check none/latest partition/latest --require fifo-order").expect(0);
    assert!(ended.out.ends_with("OK: all histories together\n"), "{}", ended.out);
}

#[apply(trial!)]
fn deliveries_that_a_log_file_may_have_lost_are_a_doubt() {
    let temblor = Temblor::new();
    temblor.write("pub.log", String::from_iter((1..=1_000).map(|id| format!("sent:{id}\n"))));
    temblor.write("sub.log", "started\ngot:1\nstarted\ngot:999\ngot:1000\n");
    let patterns = "--text broadcast=sent:<id> --text deliver=got:<id> --text start=started";
    let command = format!("check pub.log sub.log --publishers pub --settled --require validity,fifo-order {patterns}");
    assert!(temblor.run(&command).expect(3).out_has("a killed node lacks deliveries (997)"));
}
