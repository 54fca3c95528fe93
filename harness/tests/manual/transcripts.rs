//! The commands in the manual's `console` blocks print what the manual shows. `docs/testing.md` explains the notation.
//!
//! Each page is one test, which follows it from top to bottom in an empty folder.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use crate::command::Temblor;
use crate::readme::{pages, root};
use crate::runner::{Need, Trial};

/// The line that stands for any omitted output.
const OMITTED: &str = "...";

/// What pages need besides temblor.
const NEEDS: &[(&str, &[Need])] = &[
    ("install.md", &[Need::Machines, Need::Fuse]),
    ("tutorial.md", &[Need::Program("redis-server"), Need::PYTHON, Need::Machines]),
    ("systems.md", &[Need::Program("etcd"), Need::PYTHON, Need::Machines]),
    ("reading-a-failure.md", &[Need::Program("jq")]),
    ("searches.md", &[Need::PYTHON, Need::Machines, Need::Fuse]),
    ("jq.md", &[Need::Program("jq")]),
];
/// The pages whose output depends on having the host to themselves: `doctor` measures it, and searches run for a time.
const ALONE: &[&str] = &["install.md", "searches.md"];

/// Whether the numbers in a command's output are compared. In real time, they differ from run to run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Numbers {
    Exact,
    Vary,
}

/// One thing that a reader of a page does.
#[derive(Debug, PartialEq, Eq)]
enum Step {
    Write { path: String, text: String },
    Run { command: String, exit_code: i32, shown: String, numbers: Numbers },
}

pub(crate) fn trials() -> Vec<Trial> {
    let mut trials = Vec::new();
    for page in pages() {
        let text = fs::read_to_string(&page).unwrap();
        if !text.contains("```console") {
            continue;
        }

        let name = format!("{} shows real output", page.strip_prefix(root()).unwrap().display());
        let needs = NEEDS.iter().find(|(name, _)| page.ends_with(name)).map_or(&[][..], |(_, needs)| needs);
        let trial = Trial::needing(needs, name, move || follow(&steps(&text)));
        trials.push(if ALONE.iter().any(|name| page.ends_with(name)) { trial.alone() } else { trial });
    }
    trials
}

fn follow(steps: &[Step]) {
    assert!(!steps.is_empty(), "the page has no commands");
    let temblor = Temblor::new();
    for step in steps {
        match step {
            Step::Write { path, text } => write(&temblor.file(path), text),
            Step::Run { command, exit_code, shown, numbers } => {
                // One page explains a history that it takes from a checkout.
                let script = command.replace(" harness/tests/", &format!(" '{}'/harness/tests/", root().display()));
                let ended = temblor.in_time(|| temblor.shell(&script), *exit_code);
                let printed = if ended.out.is_empty() { ended.err } else { ended.out };
                assert!(is_excerpt(shown, &printed, *numbers), "$ {command}\n{printed}\nbut the page shows:\n{shown}");
            }
        }
    }
}

fn write(file: &Path, text: &str) {
    fs::create_dir_all(file.parent().unwrap()).unwrap();
    fs::write(file, text).unwrap();
    if text.starts_with("#!") {
        fs::set_permissions(file, fs::Permissions::from_mode(0o755)).unwrap();
    }
}

/// The files and commands of a page, in their order.
fn steps(page: &str) -> Vec<Step> {
    let mut steps = Vec::new();
    let mut file = None;
    let mut numbers = Numbers::Exact;
    let mut lines = page.lines();
    while let Some(line) = lines.next() {
        if let Some(path) = line.strip_prefix("<!-- file: ").and_then(|rest| rest.strip_suffix(" -->")) {
            file = Some(path.to_owned());
        }
        if line == "<!-- numbers vary -->" {
            numbers = Numbers::Vary;
        }
        let Some(language) = line.strip_prefix("```") else { continue };

        let block = Vec::from_iter(lines.by_ref().take_while(|line| *line != "```"));
        if let Some(path) = file.take() {
            steps.push(Step::Write { path, text: block.join("\n") + "\n" });
        } else if language == "console" {
            steps.extend(block.chunk_by(|_, next| !next.starts_with("$ ")).map(|lines| command_step(lines, numbers)));
        }
    }
    steps
}

/// A line with a prompt, the lines that continue its command, and its output.
fn command_step(lines: &[&str], numbers: Numbers) -> Step {
    let mut command = lines[0].strip_prefix("$ ").expect("a console block begins with a prompt").to_owned();
    let mut rest = lines[1..].iter();
    while command.ends_with('\\') || has_open_quote(&command) {
        command.push('\n');
        command.push_str(rest.next().expect("the command has an end"));
    }

    let exit_code = command.rsplit_once("# exit ").map_or(0, |(_, code)| code.parse().expect("an exit code"));
    Step::Run { command, exit_code, shown: Vec::from_iter(rest.copied()).join("\n"), numbers }
}

fn has_open_quote(command: &str) -> bool {
    let without_comment = command.split("  # ").next().unwrap_or_default();
    without_comment.matches('\'').count() % 2 == 1
}

/// Whether `shown` is what was printed, apart from the lines that it omits and the places where lines break.
fn is_excerpt(shown: &str, printed: &str, numbers: Numbers) -> bool {
    let lines = Vec::from_iter(shown.lines());
    let parts = lines.split(|line| line.trim() == OMITTED).map(|part| words(&part.join("\n"), numbers));
    has_parts(&words(printed, numbers), &Vec::from_iter(parts))
}

/// Whether `printed` begins with the first part, ends with the last one, and has the others in between, in order.
fn has_parts(printed: &[String], parts: &[Vec<String>]) -> bool {
    let (first, later) = parts.split_first().expect("a split has a part");
    let Some(rest) = printed.strip_prefix(first.as_slice()) else { return false };
    if later.is_empty() {
        return rest.is_empty();
    }
    (0..=rest.len()).any(|omitted| has_parts(&rest[omitted..], later))
}

fn words(text: &str, numbers: Numbers) -> Vec<String> {
    let comparable = |word: &str| {
        let is_run_folder = word.split('/').any(|part| part.starts_with("20") && part.contains("Z-"));
        if numbers == Numbers::Vary || is_run_folder { without_numbers(word) } else { word.to_owned() }
    };
    // Whether a diagram marks a gap in time depends on its length.
    let lines = text.lines().filter(|line| numbers == Numbers::Exact || !line.contains('⋮'));
    lines.flat_map(str::split_whitespace).map(comparable).collect()
}

/// A word without its digits, and without what depends on a number: a plural, or the unit of a time.
fn without_numbers(word: &str) -> String {
    let word = word.replace(|c: char| c.is_ascii_digit() || c == '.' || c == ',', "");
    let word = word.trim_end_matches([':', ';', ')']);
    if ["ms", "s", "min", "h"].contains(&word) { "time".to_owned() } else { word.trim_end_matches('s').to_owned() }
}

#[apply(trial!)]
fn a_page_must_show_what_was_printed_and_mark_what_it_omits() {
    let printed = "OK: all held\n3 runs in 1.5 s\nfiles: results/20261123T081500Z-fifo-7\n";
    let exact = |shown| is_excerpt(shown, printed, Numbers::Exact);
    assert!(exact("OK: all\nheld 3 runs in 1.5 s\nfiles: results/20270101T000000Z-fifo-7"));
    assert!(exact("OK: all held\n..."));
    assert!(exact("...\n3 runs in 1.5 s\n..."));
    assert!(!exact(""));
    assert!(!exact("OK: all held"));
    assert!(!exact("3 runs in 1.5 s\n..."));
    assert!(!exact("...\n3 runs in 1.5 s\n...\nOK: all held\n..."));
    assert!(!exact("...\n4 runs in 1.5 s\n..."));

    assert!(is_excerpt("...\n1 run in 900 ms\n...", printed, Numbers::Vary));
    assert!(!is_excerpt("...\n3 faults in 1.5 s\n...", printed, Numbers::Vary));
}

#[apply(trial!)]
fn only_named_files_and_console_blocks_are_steps() {
    let page = "```sh\nfalse\n```\n<!-- file: a -->\n```text\n$ b\n```\n\
                ```console\n$ jq '.\n| .' a  # exit 2\nbad\n```\n\
                <!-- numbers vary -->\n```console\n$ true\n```\n";
    let expected = [
        Step::Write { path: "a".into(), text: "$ b\n".into() },
        Step::Run {
            command: "jq '.\n| .' a  # exit 2".into(),
            exit_code: 2,
            shown: "bad".into(),
            numbers: Numbers::Exact,
        },
        Step::Run { command: "true".into(), exit_code: 0, shown: String::new(), numbers: Numbers::Vary },
    ];
    assert_eq!(steps(page), expected);
}

#[apply(trial!)]
fn the_guide_is_short_and_each_of_its_pages_shows_output() {
    let docs = root().join("harness/docs");
    let index = fs::read_to_string(docs.join("README.md")).unwrap();
    let guide = index.split("\n## ").find(|part| part.starts_with("Guide\n")).unwrap();

    let mut word_count = 0;
    for row in guide.lines().filter(|line| line.starts_with("| [")) {
        let name = row.split(['(', ')']).nth(1).unwrap();
        let page = fs::read_to_string(docs.join(name)).unwrap();
        let shows_output = |step: &Step| matches!(step, Step::Run { shown, .. } if shown.lines().count() > 1);
        assert!(steps(&page).iter().any(shows_output), "{name} shows no output");
        word_count += page.split_whitespace().count();
    }
    assert!((1..=15_000).contains(&word_count), "the guide has {word_count} words");
}
