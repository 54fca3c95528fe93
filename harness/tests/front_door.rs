//! The command line speaks of systems.

use crate::command::Temblor;

#[apply(trial!)]
fn help_and_lists_lead_with_real_systems() {
    let temblor = Temblor::new();
    let help = temblor.run("run --help").expect(0).out;
    let places = [
        "[SYSTEM]",
        "such as etcd",
        "The system:",
        "--variant <",
        "--over]",
        "--nodes",
        "Faults:",
        "Many runs:",
        "Broadcasts:",
        "--fanout",
    ];
    assert!(places.map(|text| help.find(text).expect(text)).is_sorted(), "{help}");
    assert_eq!(temblor.run("list").expect(0).out, temblor.run("list systems").expect(0).out);
    assert_eq!(temblor.run("list properties").expect(0).out, temblor.run("list checkers").expect(0).out);
}

#[apply(trial!)]
fn what_was_meant_comes_before_any_list() {
    let temblor = Temblor::new();
    for (command, beginning) in [
        ("run etdc", "error: unknown system etdc; did you mean etcd?"),
        ("plan etcd -w linkv", "error: etcd does not support the workload linkv; did you mean lin-kv?"),
        ("run fifo --require linearisable", "error: unknown property `linearisable`; did you mean linearizable?"),
    ] {
        let said = temblor.run(command).expect(2).said();
        assert!(said.starts_with(beginning), "{said}");
    }
}

#[apply(trial!)]
fn a_clean_run_shows_what_was_promised_and_check_shows_the_rest() {
    let temblor = Temblor::new();
    let run = temblor.run("run kafka -x sim --seed 1").expect(0).out;
    assert!(run.contains("ok  log-complete") && !run.contains("not promised, held"), "{run}");
    assert!(temblor.run("check results/latest").expect(0).out_has("not promised, held"));
}

#[apply(trial!)]
fn what_was_not_promised_takes_one_line_unless_verbose() {
    let temblor = Temblor::new();
    let run = "run fifo -x sim --plan answer-first";

    let brief = temblor.run(run).expect(0).out;
    assert_eq!(brief.matches("did not hold").count(), 1, "{brief}");
    assert!(brief.contains("not promised, did not hold: causal-order") && !brief.contains("--require"), "{brief}");

    let verbose = temblor.run(&format!("{run} --verbose")).expect(0);
    assert!(verbose.out.matches("did not hold").count() > 1 && verbose.out_has("--require causal-order"));
}

#[apply(trial!)]
fn a_run_shows_its_first_violation_and_names_the_others() {
    let temblor = Temblor::new();
    let run = "run raft --bug quorum-of-half --nodes 4 --nemesis partition -x sim --seed 6";
    let witnesses = ["one-leader-per-term: ", "log-matching: ", "agreement: "];

    for command in [run, "replay"] {
        let brief = temblor.run(command).expect(1);
        assert_eq!(witnesses.map(|start| brief.out.contains(start)), [true, false, false], "{}", brief.out);
        assert!(brief.out_has("VIOLATION of one-leader-per-term, log-matching,"), "{}", brief.out);
        assert!(brief.out.lines().count() <= 20, "{}", brief.out);
    }
    for command in [&format!("{run} --verbose"), "check"] {
        let full = temblor.run(command).expect(1).out;
        assert!(witnesses.iter().all(|start| full.contains(start)), "{full}");
    }
}

#[apply(trial!)]
fn beside_a_violation_the_promises_with_nothing_to_check_share_a_line() {
    let brief = Temblor::new().run("run raft --bug votes-twice --plan votes-twice -x sim").expect(1).out;
    assert_eq!(brief.matches("untested").count(), 1, "{brief}");
    assert!(brief.contains("  -   untested: no-duplication, agreement,"), "{brief}");
    assert!(brief.contains("  ok  validity, no-creation,"), "{brief}");
}

#[apply(trial!)]
fn a_campaign_names_its_systems_in_either_way() {
    let temblor = Temblor::new();
    let campaign = |keys: &str| {
        let rest = "faults = ['none']\nnodes = [3]\nexecutors = ['sim']";
        temblor.write("c.toml", format!("runs = 1\ncanary = false\n[[scenario]]\n{keys}\n{rest}"));
        temblor.run("campaign c.toml")
    };
    ["systems", "algorithms"].iter().for_each(|key| drop(campaign(&format!("{key} = ['fifo']")).expect(0)));
    assert!(campaign("systems = ['fifo']\nalgorithms = ['fifo']").expect(2).said().contains("duplicate"));
}

#[apply(trial!)]
fn a_new_system_on_s3_gives_every_client_the_dummy_keys() {
    let temblor = Temblor::new();
    for (name, flags, program, clients) in [("a", "", "minio", 1), ("b", " seaweedfs --test pytest", "weed", 3)] {
        temblor.run(&format!("new system {name} --s3{flags}")).expect(0);
        let file = format!("{name}-test/{name}.toml");
        assert!(temblor.run(&format!("plan {file} --nemesis none")).expect(0).out.contains("client2"));
        let description = temblor.read(&file);
        assert!(description.contains(&format!("programs = [\"{program}\"]")));
        assert_eq!(description.matches("\nAWS_ACCESS_KEY_ID = \"dummykey\"").count(), clients);
    }
    assert!(temblor.file("a-test/a-adapter.py").exists() && !temblor.file("b-test/adapter.py").exists());
    temblor.run("new system c --s3 --library").expect(2);
    let server = include_str!("../src/cli/templates/s3/minio.toml");
    assert!(include_str!("../benches/calls/stores.toml").contains(server), "the benchmark has another server");
}

#[apply(trial!)]
fn a_copy_of_a_bundled_system_has_every_file_that_it_names() {
    let temblor = Temblor::new();
    for (system, description) in temblor::internal::bundled() {
        temblor.run(&format!("new system mine --like {system} --folder {system}")).expect(0);
        let named = description.split("{here}/").skip(1).filter_map(|rest| rest.split(['"', '\'', ' ']).next());
        let library = (description.contains(".py") && description.contains("adapter")).then_some("adapter.py");
        for file in named.chain(library).chain(["campaign.toml"]) {
            assert!(temblor.file(&format!("{system}/{file}")).is_file(), "{system} lacks {file}");
        }
        let plan = |name: &str| temblor.run(&format!("plan {name} --seed 1")).expect(0).out.lines().count();
        assert_eq!(plan(&format!("{system}/mine.toml")), plan(system));
    }
    assert!(!temblor.file("etcd/redis.py").exists() && temblor.file("etcd/transactions.py").exists());
    assert!(temblor.run("new system mine --like etdc").expect(2).said().contains("did you mean etcd?"));
}

#[apply(trial!)]
fn the_suggested_command_has_no_flag_twice() {
    let temblor = Temblor::new();
    let flags = "-x lockstep --nodes 2 --nemesis delay --time-limit 1s --seed 1";
    let said = temblor.run(&format!("run fifo --runs 1 --bin ./temblor {flags} -- node fifo")).expect(0).err;
    assert!(said.contains("--runs 20") && !said.contains("--runs 1 "), "{said}");
}
