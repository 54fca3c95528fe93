//! Runs under a limit of open files: they take no more than they say, and where that is too much they say so and do nothing.

use crate::command::Temblor;

/// A short run; how many nodes stands behind it.
const RUN: &str = "run eager --nemesis none --seed 7 --time-limit 100ms --nodes";

#[apply(trial!)]
fn too_many_nodes_are_refused_with_both_numbers_before_anything_starts() {
    let temblor = Temblor::new();
    let ended = temblor.run_below("ulimit -n 256", &format!("{RUN} 100")).expect(5);
    let said = ended.said();
    assert!(said.contains("100 nodes need 30164 open files, but the limit is 256, enough for 7 nodes"), "{said}");
    assert!(said.contains("ulimit -n 30164"), "{said}");
    assert!(ended.out.is_empty() && !temblor.file("results").exists(), "nothing is left behind");
    temblor.nothing_is_left();
}

#[apply(trial!)]
fn a_run_needs_no_more_descriptors_than_it_says() {
    let temblor = Temblor::new();
    temblor.run_below("ulimit -n 144", &format!("{RUN} 5")).expect(0);
    let said = temblor.run_below("ulimit -n 143", &format!("{RUN} 5")).expect(5).said();
    assert!(said.contains("5 nodes need 144 open files, but the limit is 143, enough for 4 nodes"), "{said}");
}

#[apply(trial!)]
fn the_soft_limit_is_raised_as_far_as_the_run_needs_it() {
    let temblor = Temblor::new();
    temblor.run_below("ulimit -n 256 && ulimit -S -n 32", &format!("{RUN} 5")).expect(0);
}

#[apply(trial!)]
fn virtual_time_needs_no_network_and_so_no_descriptors() {
    let temblor = Temblor::new();
    temblor.run_below("ulimit -n 64", &format!("{RUN} 50 --executor sim")).expect(0);
}

#[apply(trial!)]
fn with_hardly_any_descriptors_it_says_so_and_does_not_panic() {
    let temblor = Temblor::new();
    temblor.run("run fifo -x sim --require total-order --seed 1 --time-limit 1s").expect(1);
    let runs = ["sim", "lockstep", "processes"].map(|executor| format!("{RUN} 3 --executor {executor}"));
    for words in runs.iter().map(String::as_str).chain(["shrink", "campaign smoke", "demo -x sim"]) {
        let said = temblor.run_below("ulimit -n 8", words).expect(5).said();
        assert!(said.contains("open file") && !said.contains("panicked"), "{words}: {said}");
    }
}
