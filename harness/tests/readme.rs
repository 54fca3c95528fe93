//! README and the pages of `harness/docs` are true: their tables are the tables of the code, their links lead somewhere, and
//! their commands run. `manual/transcripts.rs` checks the output that they show.
//!
//! `TEMBLOR_UPDATE=1 cargo test -p temblor --test suite readme` rewrites the tables.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use temblor_checkers::table::CHECKERS;
use temblor_node::algorithms::{ALGORITHMS, Algorithm, Settings, system};
use temblor_node::bugs::BUGS;
use temblor_node::layer::Layer;
use temblor_workloads::faults::FAULTS;
use temblor_workloads::lectures::topics::{TOPICS, Topic};
use temblor_workloads::lectures::{SCENES, Scene};
use temblor_workloads::workloads::WORKLOADS;

use crate::command::Temblor;

pub(crate) fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("the package stands in the workspace").to_owned()
}

/// README and the pages of `harness/docs`.
pub(crate) fn pages() -> Vec<PathBuf> {
    let folder = fs::read_dir(root().join("harness/docs")).expect("the pages are there");
    let pages = folder.map(|entry| entry.expect("the folder can be read").path()).filter(|path| path.is_file());
    std::iter::once(root().join("README.md")).chain(pages).collect()
}

fn read(page: &Path) -> String {
    fs::read_to_string(page).expect("the page is there")
}

/// Compares a page with what it should be, or writes it.
fn settle(page: &Path, expected: &str) {
    let now = read(page);
    if std::env::var_os("TEMBLOR_UPDATE").is_some() {
        fs::write(page, expected).expect("the page can be written");
    } else if now != expected {
        let first = now.lines().zip(expected.lines()).find(|(old, new)| old != new);
        let page = page.display();
        panic!("{page} is out of date; TEMBLOR_UPDATE=1 writes it anew. First difference: {first:#?}");
    }
}

fn temblor(arguments: &[&str]) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_temblor"));
    command.args(arguments).current_dir(root()).env("LC_ALL", "C.UTF-8").output().expect("temblor starts")
}

#[apply(trial!)]
fn tables_are_what_the_code_says() {
    let mut tables = 0;
    for page in pages() {
        let (text, count) = with_tables(&read(&page));
        tables += count;
        settle(&page, &text);
    }
    assert_eq!(tables, TABLES.len(), "every table has one place");
}

/// Writes a table as it is now.
type Table = fn() -> String;

/// The tables of the code.
const TABLES: &[(&str, Table)] = &[
    ("algorithms", algorithms),
    ("checkers", checkers),
    ("faults", faults),
    ("workloads", workloads),
    ("bugs", bugs),
    ("matrix", matrix),
    ("presets", presets),
    ("topics", topics),
    ("scenes", scenes),
];

/// Replaces each table by what it is now, and counts them.
fn with_tables(text: &str) -> (String, usize) {
    let (mut result, mut rest, mut count) = (String::new(), text, 0);
    while let Some((before, after)) = rest.split_once("<!-- table: ") {
        let (name, after) = after.split_once(" -->\n").expect("a table has a name");
        let (_, after) = after.split_once("<!-- end -->").expect("every table has an end");
        let (_, table) = TABLES.iter().find(|(known, _)| *known == name).expect("the code has this table");
        result.push_str(&format!("{before}<!-- table: {name} -->\n{}<!-- end -->", table()));
        (rest, count) = (after, count + 1);
    }
    (result + rest, count)
}

#[apply(trial!)]
fn commands_do_what_the_pages_say() {
    let results = Temblor::new();
    let out = results.folder().to_str().expect("a path in UTF-8");
    let text: String = pages().iter().map(|page| read(page)).collect();
    let blocks = text.split("```sh\n").skip(1).map(|block| block.split("```").next().unwrap_or_default());
    let lines = blocks.flat_map(str::lines).filter_map(|line| line.strip_prefix("cargo run -- "));
    let mut count = 0;
    for line in lines {
        let (command, comment) = line.split_once("  # ").unwrap_or((line, "exit 0"));
        let latest = format!("{out}/latest");
        let mut arguments: Vec<&str> =
            command.split_whitespace().map(|word| if word == "results/latest" { &latest } else { word }).collect();
        if arguments[0] == "run" {
            arguments.extend(["--out", out]);
        }
        let expected: i32 = comment.trim_start_matches("exit ").parse().expect("a comment is an exit code");
        let stands =
            |output: &Output| output.status.code() == Some(expected) || !matches!(output.status.code(), Some(0 | 3));
        let output = results.unless_delayed(|| temblor(&arguments), stands);
        let said = String::from_utf8_lossy(&output.stderr).into_owned();
        assert_eq!(output.status.code(), Some(expected), "{command}\n{said}");
        count += 1;
    }
    assert!(count >= 4, "the pages have no commands");
}

/// README is one page, which a stranger reads to the end.
#[apply(trial!)]
fn readme_stays_short() {
    let bytes = read(&root().join("README.md")).len();
    assert!(bytes <= 9_000, "README has {bytes} bytes");
}

#[apply(trial!)]
fn the_index_has_every_page() {
    let (folder, index) = (root().join("harness/docs"), read(&root().join("harness/docs/README.md")));
    for entry in std::fs::read_dir(folder).unwrap() {
        let name = entry.unwrap().file_name().into_string().unwrap();
        assert!(name == "README.md" || !name.ends_with(".md") || index.contains(&format!("]({name})")), "{name}");
    }
}

/// The targets of links within the repository exist, and so do their headings.
#[apply(trial!)]
fn links_lead_somewhere() {
    let others = ".github/CONTRIBUTING ARCHITECTURE CHANGELOG checkers/HISTORY harness/ci/CI node/PROTOCOL \
                  node/WRITE-YOUR-OWN workloads/PLAN";
    for page in pages().into_iter().chain(others.split(' ').map(|name| root().join(name).with_extension("md"))) {
        let text = read(&page);
        let links = text.split("](").skip(1).filter_map(|rest| rest.split(')').next());
        for link in links.filter(|link| !link.starts_with("http")) {
            let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
            let target = if file.is_empty() { page.clone() } else { page.with_file_name(file) };
            let exists = target.exists() && (anchor.is_empty() || anchors(&read(&target)).any(|its| its == anchor));
            assert!(exists, "{} links to {link}, which is absent", page.display());
        }
    }
}

/// The anchors that GitHub gives the headings of a page.
fn anchors(text: &str) -> impl Iterator<Item = String> {
    let headings = text.lines().filter(|line| line.starts_with('#')).map(|line| line.trim_start_matches(['#', ' ']));
    let is_dropped = |c: char| !c.is_alphanumeric() && !"-_".contains(c);
    headings.map(move |heading| heading.to_lowercase().replace(' ', "-").replace(is_dropped, ""))
}

fn table(head: &str, rows: impl Iterator<Item = String>) -> String {
    let columns = head.matches('|').count() - 1;
    format!("{head}\n|{}\n{}", " --- |".repeat(columns), rows.map(|row| row + "\n").collect::<String>())
}

/// The demo's matrix, in virtual time, where it is always the same.
fn matrix() -> String {
    let results = tempfile::tempdir().expect("a temporary directory");
    let out = results.path().to_str().expect("a path in UTF-8");
    let output = temblor(&["demo", "--executor", "sim", "--out", out]);
    let printed = String::from_utf8(output.stdout).expect("output is UTF-8");
    let table = printed.lines().skip_while(|line| !line.trim_start().starts_with("none "));
    let rows: String = table.take_while(|line| !line.is_empty()).map(|line| format!("{line}\n")).collect();
    format!("```text\n{rows}```\n")
}

/// The topics of the lectures, in their order.
fn topics() -> String {
    let code = |names: &[&str]| names.iter().map(|name| format!("`{name}`")).collect::<Vec<_>>().join(", ");
    let row = |topic: &Topic| {
        let scenes = topic.scenes.iter().map(|name| format!("[{name}](#{name})")).collect::<Vec<_>>().join(", ");
        let cells = [scenes, topic.remark.to_owned()].into_iter().filter(|cell| !cell.is_empty());
        format!("| {} | {} | {} |", topic.name, cells.collect::<Vec<_>>().join(". "), code(topic.algorithms))
    };
    table("| topic | scenes | algorithms |", TOPICS.iter().map(row))
}

/// Each scene of the lectures with its commands and its picture, in virtual time, where it is always the same.
fn scenes() -> String {
    let results = tempfile::tempdir().expect("a temporary directory");
    let out = results.path().to_str().expect("a path in UTF-8");
    let (mut text, mut part) = (String::new(), "");
    for scene in SCENES {
        if scene.part != part {
            part = scene.part;
            text.push_str(&format!("## {part}\n"));
        }
        let Scene { name, system: command, what, better, .. } = scene;
        let output = temblor(&["lectures", name, "--out", out]);
        let printed = String::from_utf8(output.stdout).expect("output is UTF-8");
        let (_, picture) = printed.split_once("\n\n").expect("a picture stands below a sentence");
        let better = match *better {
            "" => String::new(),
            better => format!("temblor run {better} --plan {name} -x sim  # does better\n"),
        };
        let of_plan = ["lectures", "separations"].map(|folder| format!("workloads/{folder}/{name}.json"));
        let plan =
            link("plan", of_plan.iter().find(|file| root().join(file).exists()).expect("every scene has a plan"));
        let words: Vec<&str> = command.split(' ').collect();
        let over = words.iter().position(|word| *word == "--over").map(|at| words[at + 1]);
        let layers = layers(system(words[0], over).expect("a scene runs an algorithm"));
        text.push_str(&format!(
            "### {name}\n{what}\n\n```text\n{}\n```\n\n```sh\ntemblor lectures {name}\n\
             temblor run {command} --plan {name}  # on real processes\n{better}```\nSource: {plan}, {layers}\n\n",
            picture.trim_end()
        ));
    }
    text
}

/// A link from a page of `harness/docs` to a file of the repository.
fn link(text: &str, file: &str) -> String {
    format!("[{text}](../../{file})")
}

/// All files below a folder of the repository.
fn files(folder: &str) -> Vec<String> {
    let entries = fs::read_dir(root().join(folder)).expect("the folder is there").flatten();
    let mut paths: Vec<String> = entries.map(|entry| format!("{folder}/{}", entry.file_name().display())).collect();
    paths.sort();
    paths.into_iter().flat_map(|path| if root().join(&path).is_dir() { files(&path) } else { vec![path] }).collect()
}

/// Links to the files of an algorithm's layers, from top to bottom, and of the machine or data type that a service replicates.
fn layers(algorithm: &Algorithm) -> String {
    let sources: Vec<(String, String)> =
        files("node/src").into_iter().map(|file| (read(&root().join(&file)), file)).collect();
    let link_of = |layer: Box<dyn Layer>| {
        let text = format!("{layer:?}");
        let mut names = text.split(|c: char| !c.is_alphanumeric());
        let name = names.next().unwrap_or_default();
        let heads = [" ", "<"].map(|end| format!(" Layer for {name}{end}"));
        let file = sources.iter().find(|(text, _)| heads.iter().any(|head| text.contains(head)));
        let own = link(name, &file.expect("every layer has its file").1);
        let first = names.find(|name| name.starts_with(char::is_uppercase)).unwrap_or_default();
        let is_one =
            |file: &str| (file.contains("/machines/") || file.contains("/crdts/")) && !file.ends_with("mod.rs");
        let head = format!(" struct {first} {{");
        let replicated = sources.iter().find(|(text, file)| is_one(file) && text.contains(&head));
        replicated.map_or(own.clone(), |(_, file)| format!("{own} of {}", link(first, file)))
    };
    (algorithm.build)(Settings::default()).into_iter().map(link_of).collect::<Vec<_>>().join(" over ")
}

fn algorithms() -> String {
    let row = |algorithm: &Algorithm| {
        let over = algorithm.over.map_or(String::new(), |over| format!(" over `{over}`"));
        let promise = |(property, condition): &(&str, &str)| match *condition {
            "always" => (*property).to_owned(),
            condition => format!("{property} {}", condition.replace('-', " ")),
        };
        let promises: Vec<String> =
            algorithm.promises.iter().filter(|(property, _)| *property != "survives").map(promise).collect();
        let (promises, layers) = (promises.join(", "), layers(algorithm));
        format!("| `{}`{over} | {} | {promises} | {layers} |", algorithm.name, algorithm.what)
    };
    table("| name | what it does | promises | source |", ALGORITHMS.iter().map(row))
}

fn presets() -> String {
    let row = |preset: &temblor::internal::Preset| format!("| `{}` | {} |", preset.name, preset.what);
    table("| preset | what it is for |", temblor::internal::PRESETS.iter().map(row))
}

fn checkers() -> String {
    let code =
        ["table/of_clients.rs", "table/of_nodes.rs"].map(|file| read(&root().join("checkers/src").join(file))).concat();
    let row = |checker: &temblor_checkers::table::Checker| {
        let line =
            code.split(&format!("name: \"{}\"", checker.name)).nth(1).and_then(|rest| rest.split("start: ").nth(1));
        let file = match line.and_then(|line| line.trim_start_matches("|_| ").split("::").next()) {
            None if temblor_checkers::isolation::is_level(checker.name) => "isolation/levels".to_owned(),
            module => format!("properties/{}", module.expect("it is in a module")),
        };
        let name = link(&format!("`{}`", checker.name), &format!("checkers/src/{file}.rs"));
        format!("| {name} | {} | {} | {} |", checker.definition, checker.kind.name(), checker.events())
    };
    table("| name | what it requires | kind | needs |", CHECKERS.iter().map(row))
}

fn faults() -> String {
    let row = |fault: &temblor_workloads::faults::FaultEntry| {
        format!("| `{}` | {} | {} | {} |", fault.name, fault.class, fault.what, fault.evidence)
    };
    table("| name | class | what happens | evidence |", FAULTS.iter().map(row))
}

fn workloads() -> String {
    let row = |workload: &temblor_workloads::workloads::Workload| {
        let options = if workload.options.is_empty() { String::new() } else { format!("`{}`", workload.options) };
        format!("| `{}` | {} | {options} |", workload.name, workload.what)
    };
    table("| name | what clients do | extra option |", WORKLOADS.iter().map(row))
}

fn bugs() -> String {
    let row = |bug: &temblor_node::bugs::BugEntry| {
        let needs = bug.needs.unwrap_or("nothing");
        let name = link(&format!("`{}`", bug.name), &format!("workloads/demonstrations/{}.json", bug.name));
        format!("| {name} | `{}` | {} | {} | {needs} |", bug.algorithm, bug.property, bug.what)
    };
    table("| name | in | violates | what is wrong | needs |", BUGS.iter().map(row))
}
