//! Runs that are interrupted: by SIGKILL, by a person, by the system; and runs side by side.
//!
//! The moments are chosen by what the history holds, so that each is met on a slow machine too.

use std::collections::BTreeSet;
use std::path::PathBuf;

use crate::command::{Ended, Running, Temblor, count_in_history, until};
use nix::sys::signal::Signal::{self, SIGINT, SIGKILL, SIGTERM};
use nix::sys::signal::kill;
use nix::unistd::Pid;

/// A run that does not end by itself within a test.
const LONG: &str = "run fifo --nodes 3 --nemesis pause,partition --seed 4 --time-limit 60s";
/// A run whose drain lasts as long as the model allows: a message is never delivered where it must be.
const SLOW_DRAIN: &str = "run eager --bug forgets-itself --nodes 3 --nemesis none --seed 4 --time-limit 300ms";
/// The `f` of each life's first line.
const START: &str = r#""f":"start""#;
const DELIVER: &str = r#""f":"deliver""#;
const HEALED: &str = r#""type":"ok","f":"heal""#;
const INTERRUPTED: &str = r#""f":"interrupted""#;
const DRAINED: &str = r#""f":"drained""#;

/// A run that has written `word` `count` times.
fn started(temblor: &Temblor, words: &str, (word, count): (&str, usize)) -> Running {
    let running = temblor.start(words);
    let results = temblor.file("results");
    until(&format!("{count} times {word}"), || count_in_history(&results, word) >= count);
    running
}

/// Interrupts a run once it has written `word` this often, and returns its end.
fn interrupted(temblor: &Temblor, words: &str, at: (&str, usize), signal: Signal) -> Ended {
    let running = started(temblor, words, at);
    running.signal(signal);
    let ended = running.end();
    assert!(temblor.processes().is_empty(), "left: {:#?}", temblor.processes());
    ended
}

fn in_history(temblor: &Temblor, word: &str) -> bool {
    count_in_history(&temblor.file("results"), word) > 0
}

#[apply(trial!)]
fn sigkill_at_any_moment_leaves_a_readable_history_and_no_process() {
    let moments =
        [("{", 0), ("{", 1), (START, 1), (START, 3), (DELIVER, 1), (DELIVER, 4), (DELIVER, 60), (DELIVER, 150)];
    for moment in moments {
        let temblor = Temblor::new();
        let ended = interrupted_for_good(&temblor, moment);
        assert_eq!(ended.code, None, "{moment:?}");
        temblor.nothing_is_left();
        if temblor.file("results").exists() {
            is_cut_short(&temblor);
        }
    }
}

/// SIGKILL of the process that the user started; the others end in their own time.
fn interrupted_for_good(temblor: &Temblor, moment: (&str, usize)) -> Ended {
    let running = started(temblor, LONG, moment);
    running.signal(SIGKILL);
    running.end()
}

/// Every run folder is readable, and judged as what it is.
fn is_cut_short(temblor: &Temblor) {
    for folder in temblor.run_folders("results") {
        let path = folder.display();
        if !folder.join("history.jsonl").exists() {
            temblor.run(&format!("check {path}")).expect(2);
            continue;
        }
        let judged = temblor.run(&format!("check {path}"));
        // Nothing was acknowledged or delivered: that outranks it.
        // Deliveries are counted behind the requests, if nodes reported anything.
        let delivered = judged.out.contains(" unknown), ") && !judged.out_has(" 0 deliveries");
        let code = if judged.out_has(" (0 acknowledged") && !delivered { 4 } else { 3 };
        let judged = judged.expect(code);
        let said = judged.out.split_whitespace().collect::<Vec<_>>().join(" ");
        assert!(said.contains("cut short"), "{}", judged.out);
        temblor.run(&format!("explain {path}")).expect(0);
    }
}

#[apply(trial!)]
fn the_first_interrupt_heals_drains_and_judges() {
    for signal in [SIGINT, SIGTERM, Signal::SIGHUP] {
        let temblor = Temblor::new();
        let ended = interrupted(&temblor, LONG, (DELIVER, 20), signal).expect(3);
        assert!(ended.said().contains(&format!("interrupted by {signal}")), "{}", ended.err);
        assert!(ended.out.contains("INCONCLUSIVE") && ended.out.contains("interrupted"), "{}", ended.out);
        assert!([INTERRUPTED, HEALED, DRAINED].iter().all(|word| in_history(&temblor, word)));
        let again = temblor.run("check results/latest").expect(3);

        // `check` has a line for each property that was not promised and did not hold, where `run` has one for all.
        let summary = Vec::from_iter(ended.out.lines().filter(|line| !line.contains("not promised")));
        let repeated = Vec::from_iter(again.out.lines().filter(|line| summary.contains(line) && !line.is_empty()));
        let expected = Vec::from_iter(summary.iter().copied().filter(|line| !line.is_empty()));
        assert_eq!(repeated, expected, "{}", again.out);
    }
}

#[apply(trial!)]
fn a_run_in_virtual_time_is_written_as_it_happens_and_interrupted_like_any_other() {
    // It takes minutes, whatever the machine.
    let endless = "run raft --nodes 9 --nemesis none --seed 4 --rate 1 --time-limit 36000s";
    for executor in ["sim", "lockstep"] {
        let temblor = Temblor::new();
        let ended = interrupted(&temblor, &format!("{endless} -x {executor}"), (DELIVER, 20), SIGINT).expect(3);
        assert!(ended.said().contains("interrupted by SIGINT"), "{}", ended.err);
        assert!([INTERRUPTED, HEALED, DRAINED].iter().all(|word| in_history(&temblor, word)), "{executor}");
        temblor.run("check results/latest").expect(3);
    }
}

#[apply(trial!)]
fn an_interrupt_while_nodes_start_ends_the_run() {
    let temblor = Temblor::new();
    // `tail` reads its input to the end and answers nothing.
    let words = "run best-effort --nodes 2 --nemesis none --bin /usr/bin/tail -- -n 0 -f /dev/null";
    let ended = interrupted(&temblor, words, (START, 2), SIGINT);
    // Nothing was asked of any node: there is nothing to judge.
    let ended = ended.expect(4);
    assert!(ended.said().contains("interrupted by SIGINT"), "{}", ended.err);
    assert!(in_history(&temblor, INTERRUPTED));
    temblor.run("check results/latest").expect(4);
}

#[apply(trial!)]
fn an_interrupt_during_the_drain_ends_it() {
    for signal in [SIGINT, SIGTERM] {
        let temblor = Temblor::new();
        let ended = interrupted(&temblor, SLOW_DRAIN, (HEALED, 1), signal).expect(3);
        assert!(ended.said().contains(&format!("interrupted by {signal}")), "{}", ended.err);
        assert!(in_history(&temblor, INTERRUPTED));
        temblor.run("check results/latest").expect(3);
    }
}

#[apply(trial!)]
fn the_second_interrupt_ends_the_run_at_once() {
    let temblor = Temblor::new();
    let running = started(&temblor, SLOW_DRAIN, (DELIVER, 4));
    running.signal(SIGINT);
    until("the interrupt is heeded", || in_history(&temblor, INTERRUPTED));
    running.signal(SIGINT);
    let ended = running.end().expect(3);
    assert!(!in_history(&temblor, DRAINED), "the drain was not waited for");
    assert!(ended.said().contains("files: results/"), "{}", ended.err);
    assert!(temblor.processes().is_empty(), "left: {:#?}", temblor.processes());
    temblor.run("check results/latest").expect(3);
}

#[apply(trial!)]
fn a_run_whose_harness_was_stopped_is_repeated() {
    let temblor = Temblor::new();
    // The run goes on to its end, which must not come before the signal.
    let words = "run fifo --nodes 3 --nemesis none --seed 4 --time-limit 5s";
    let running = started(&temblor, words, (DELIVER, 20));
    kill(controller(&temblor), Signal::SIGSTOP).expect("the controller is there");
    let ended = running.end().expect(0);
    assert!(ended.err.contains("the host was late, so it ran again"), "{}", ended.err);
}

/// A campaign of one run, whose first attempts are suspended.
fn suspended(temblor: &Temblor, attempts: usize) -> Ended {
    let scenario = "systems = ['fifo']\nfaults = ['none']\nexecutors = ['processes']\nnodes = [3]\ntime-limit = '3s'";
    temblor.write("night.toml", format!("runs = 1\ncanary = false\n[[scenario]]\n{scenario}"));
    let running = temblor.start("campaign night.toml");
    let history = || {
        let campaigns = std::fs::read_dir(temblor.file("results")).into_iter().flatten().flatten();
        let read = |campaign: std::fs::DirEntry| {
            std::fs::read_to_string(campaign.path().join("runs/000000/history.jsonl")).ok()
        };
        campaigns.filter_map(read).collect::<String>()
    };
    for _ in 0..attempts {
        until("a new attempt", || {
            Some(history()).is_some_and(|ops| ops.contains(DELIVER) && !ops.contains(INTERRUPTED))
        });
        kill(controller(temblor), Signal::SIGSTOP).expect("the controller is there");
        until("the suspension", || history().contains(INTERRUPTED));
    }
    running.end()
}

#[apply(trial!)]
fn a_campaign_repeats_a_suspended_run_and_says_why() {
    let temblor = Temblor::new();
    assert!(suspended(&temblor, 1).expect(0).out_has("1 run on a late host: repeated, because"));
    assert!(temblor.read("results/latest/runs.jsonl").contains(r#""repeated_because":["the run was interrupted"#));
}

#[apply(trial!)]
fn a_short_series_repeats_a_suspended_run_like_a_campaign() {
    let temblor = Temblor::new();
    let running =
        started(&temblor, "run fifo --nodes 3 --nemesis none --seed 4 --time-limit 3s --runs 2", (DELIVER, 4));
    kill(controller(&temblor), Signal::SIGSTOP).expect("the controller is there");
    let ended = running.end().expect(0);
    assert!(ended.out_has("2 of 2 runs, 0 with a violation"), "{}", ended.said());
    assert!(ended.said().contains("1 run on a late host: repeated, because"), "{}", ended.said());
}

#[apply(trial!)]
fn a_plan_that_is_late_again_when_it_runs_alone_fails_a_campaign() {
    let temblor = Temblor::new();
    suspended(&temblor, 3).expect(3);
    assert!(temblor.read("results/latest/campaign.json").contains("its plan was late again when it ran alone"));
}

/// The process that conducts the run.
fn controller(temblor: &Temblor) -> Pid {
    let folder = temblor.folder().to_str().expect("a plain name");
    let of = |pid: &i32, file: &str| std::fs::read_to_string(format!("/proc/{pid}/{file}")).unwrap_or_default();
    let entries = std::fs::read_dir("/proc").expect("these tests need /proc").flatten();
    let mut pids = entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    let found = pids.find(|pid| of(pid, "comm") == "temblor-control\n" && of(pid, "cmdline").contains(folder));
    Pid::from_raw(found.expect("there is a controller"))
}

#[apply(trial!)]
fn a_violation_before_the_interrupt_is_a_violation() {
    let temblor = Temblor::new();
    let words = "run best-effort --bug wrong-number --nodes 3 --nemesis none --seed 4 --time-limit 60s";
    let ended = interrupted(&temblor, words, (DELIVER, 60), SIGINT).expect(1);
    assert!(ended.out_has("VIOLATION of no-creation"), "{}", ended.out);
    temblor.run("check results/latest").expect(1);
}

#[apply(trial!)]
fn an_interrupt_ends_the_runs_that_were_to_follow() {
    let temblor = Temblor::new();
    let ended = interrupted(&temblor, &format!("{LONG} --runs 1000"), (DELIVER, 20), SIGINT).expect(3);
    assert!(ended.out_has("1 of 1000 runs"), "{}", ended.out);
    assert_eq!(temblor.run_folders("results").len(), 1);
}

#[apply(trial!)]
fn an_interrupt_keeps_the_smallest_plan() {
    let temblor = Temblor::new();
    let plan = format!("{}/../workloads/demonstrations/skips-gap.json", env!("CARGO_MANIFEST_DIR"));
    temblor.violate_in_time(&format!("run fifo --bug skips-gap --plan {plan}"));
    let running = temblor.start("shrink results/latest --executor processes --budget 10m");
    until("the search has begun", || temblor.file("results/latest/shrunk.json").exists());
    running.signal(SIGINT);
    let ended = running.end().expect(3);
    assert!(ended.out.contains("shrunk: ") && ended.out.contains("SIGINT"), "{}", ended.out);
    assert!(ended.err_has("plan:  results/") && ended.err.contains("shrunk.json"), "{}", ended.err);
    let next = ended.err.split_once("next:  temblor ").expect("the command that runs the plan").1;
    temblor.violate_in_time(next.trim_end());
    temblor.nothing_is_left();
}

#[apply(trial!)]
fn runs_side_by_side_do_not_disturb_each_other() {
    for count in [2, 10] {
        let temblor = Temblor::new();
        let words = "run fifo --nodes 2 --nemesis none --seed 4 --time-limit 300ms --rate 20";
        let running: Vec<Running> = (0..count).map(|_| temblor.start(words)).collect();
        let said: BTreeSet<String> = running.into_iter().map(|one| folder_of(&one.end().expect(0))).collect();
        let folders: BTreeSet<PathBuf> = temblor.run_folders("results").into_iter().collect();
        let named: BTreeSet<PathBuf> = said.iter().map(|name| temblor.file(name)).collect();
        assert_eq!(named, folders);
        assert_eq!(folders.len(), count);
        let latest = std::fs::canonicalize(temblor.file("results/latest")).expect("the link leads somewhere");
        assert!(folders.iter().any(|folder| folder.canonicalize().is_ok_and(|folder| folder == latest)));
        let all: Vec<String> = said.into_iter().collect();
        temblor.run(&format!("check {}", all.join(" "))).expect(0);
        assert!(temblor.processes().is_empty(), "left: {:#?}", temblor.processes());
    }
}

/// The folder that a run says its files are in.
fn folder_of(ended: &Ended) -> String {
    let line = ended.err.lines().find_map(|line| line.strip_prefix("files: "));
    line.unwrap_or_else(|| panic!("no folder in {}", ended.err)).to_owned()
}
