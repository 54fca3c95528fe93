//! Compiles the Rust examples of the user docs. This file has a copy of each, and a test finds the missing copies.
//!
//! Doctests would not do: they skip the body of a `#[test]`, and the examples name programs that don't exist.

use std::fs;
use std::path::Path;

use temblor::Check;

/// The folders with the user docs.
const FOLDERS: [&str; 6] = [".", "checkers", "harness/ci", "harness/docs", "node", "workloads"];
/// The pages in those folders that show temblor's own code.
const FOR_CONTRIBUTORS: [&str; 3] = ["ARCHITECTURE.md", "extending.md", "testing.md"];

#[rustfmt::skip]
const _: fn() = || {
    // Cargo sets these variables in the user's project.
    macro_rules! env { ($name:literal) => { $name }; }

    Check::by("my-test/my.toml").run();

    temblor::testing::Check::by("tests/my-store.toml").explore(500);

    Check::by("my-store.toml").node("1.0/my-store").upgrade_to(env!("CARGO_BIN_EXE_my-store")).run();

    fn my_node_keeps_its_order() {
        temblor::testing::Check::by("fifo").node(env!("CARGO_BIN_EXE_my-node")).nemesis("partition,kill").seeds(1..=5).run();
    }
    my_node_keeps_its_order();
};

/// The Rust blocks of a page, and the calls of `Check` within its sentences.
fn examples(page: &str) -> Vec<&str> {
    let blocks = page.split("```rust").skip(1).filter_map(|rest| Some(rest.split_once('\n')?.1.split_once("```")?.0));
    let spans = page.split('`').filter(|span| span.starts_with("Check::by("));
    blocks.chain(spans).collect()
}

fn without_whitespace(code: &str) -> String {
    code.split_whitespace().collect()
}

#[apply(trial!)]
fn every_rust_example_of_the_user_docs_is_compiled() {
    let compiled = without_whitespace(include_str!("doc_examples.rs"));
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let paths = FOLDERS.iter().flat_map(|folder| fs::read_dir(root.join(folder)).unwrap());
    let pages = paths.map(|entry| entry.unwrap().path()).filter(|path| path.extension() == Some("md".as_ref()));

    let mut count = 0;
    for path in pages.filter(|path| !FOR_CONTRIBUTORS.iter().any(|name| path.ends_with(name))) {
        for example in examples(&fs::read_to_string(&path).unwrap()) {
            let code = without_whitespace(&example.replace("#[test]", ""));
            assert!(compiled.contains(&code), "copy this example of {} to {}:\n{example}", path.display(), file!());
            count += 1;
        }
    }
    assert!(count >= 4, "only {count} examples were found");
}
