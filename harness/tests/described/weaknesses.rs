//! A system or a variant that is meant to fail says why it has held.

use super::{assert_says, describe, registers};
use crate::command::Temblor;
use crate::runner::Need;

const QUIET: &str = "run store.toml --nemesis none --time-limit 1s --seed 1";
const LACKS: &str = "version 2.4.1 does not have the bug that breaks linearizable: it was fixed in 2.4";
const MEANT: &str = "this variant is meant to break linearizable";

fn weak_store(version: &str) -> Temblor {
    let temblor = registers("none");
    let lines = "breaks = ['linearizable']\nfixed-in = '2.4'\nvariant.weak.breaks = ['linearizable']";
    describe(&temblor, &format!("version = ['echo', 'store v{version}']\n{lines}"));
    temblor
}

#[apply(trial!)]
#[needs(Need::PYTHON, Need::Machines)]
fn a_run_says_that_its_version_lacks_the_bug() {
    let temblor = weak_store("2.4.1");
    assert_says(&temblor.run_in_time(QUIET, 0), LACKS);
    assert_says(&temblor.run_in_time(&format!("{QUIET} --runs 2"), 0), LACKS);

    temblor.write("search.toml", super::searches::search("store.toml", "runs = 1\nsearch = {}"));
    assert_says(&temblor.run_in_time("campaign search.toml", 0), LACKS);

    let older = weak_store("2.3.9").run_in_time(QUIET, 0);
    assert!(!older.err_has("does not have the bug") && !older.err_has(MEANT), "{}", older.err);
}

#[apply(trial!)]
#[needs(Need::PYTHON, Need::Machines)]
fn a_variant_with_its_own_weakness_does_not_inherit_the_fix() {
    assert_says(&weak_store("2.4.1").run_in_time(&format!("{QUIET} --variant weak"), 0), MEANT);
}

#[apply(trial!)]
fn a_fix_needs_a_version_and_a_weakness() {
    for lines in ["fixed-in = '2'\nbreaks = ['linearizable']", "fixed-in = '2'\nversion = ['true']"] {
        let temblor = registers("none");
        describe(&temblor, lines);
        assert_says(&temblor.run(QUIET).expect(2), "this needs `breaks`, and `version`");
    }
}
