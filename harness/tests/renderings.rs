//! The same witness in three renderings: text, page, and sequence diagram. For every planted bug, what the sentence names is
//! drawn; for every property there is its text and its sequence diagram in `renderings/`, made of the first bug that violates it, and
//! the pages of a few, which together have all that a page can show.
//!
//! `UPDATE_EXPECT=1 cargo test -p temblor --test suite renderings` makes them again; look at them before they are committed.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use crate::command::Temblor;
use temblor::internal::{
    Charset, Colours, Diagram, DrawnViolation, Fate, History, Style, diagram, in_full, mermaid, violations,
};
use temblor_checkers::options::Options;
use temblor_checkers::verdict::Witness;
use temblor_node::bugs::{BUGS, BugEntry};

/// The properties whose pages are kept. Each has panels and marks that the others lack.
const PAGES: &[&str] = &[
    "agreement",
    "consensus-agreement",
    "failed-is-not-charged",
    "gap-free-order",
    "leader-completeness",
    "linearizable",
    "survives",
];

/// The properties whose texts are also kept in ASCII, which together have every sign.
const IN_ASCII: &[&str] = &["agreement", "gap-free-order", "one-leader-per-term", "survives"];

const STYLE: Style = Style { charset: Charset::Unicode, colours: Colours::Without };

/// What a bug's demonstration shows of the property that it violates.
struct Shown {
    bug: &'static BugEntry,
    /// The property of the violation that is shown first.
    first: String,
    witness: Witness,
    diagram: Diagram,
}

/// Every planted bug, demonstrated.
fn all() -> Vec<Shown> {
    BUGS.iter().filter_map(shown).collect()
}

/// `None` for a bug whose demonstration can't be run in memory.
fn shown(bug: &'static BugEntry) -> Option<Shown> {
    let temblor = Temblor::new();
    let plan = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("../workloads/demonstrations/{}.json", bug.name));
    let ended = temblor.run(&format!("run {} --bug {} -x sim --plan {}", bug.algorithm, bug.name, plan.display()));
    assert_eq!(ended.code, Some(1), "{}: {}", bug.name, ended.err);
    let history = History::open(&temblor.file("results/latest")).unwrap();
    let verdict = history.judge(&Options::default()).unwrap();
    let violations = violations(&verdict);
    let first = violations.first()?.0.property.clone();
    let violation = violations.into_iter().find(|(property, _)| property.property == bug.property)?;
    let diagram = diagram(&history, &verdict, violation).unwrap();
    Some(Shown { bug, first, witness: violation.1.clone(), diagram })
}

/// The words of a text that name something: nodes, and messages by number.
fn named(text: &str, first: char) -> BTreeSet<String> {
    let words = text.split(|c: char| !c.is_ascii_alphanumeric());
    let is_named = |word: &&str| {
        let rest = word.strip_prefix(first).unwrap_or("");
        !rest.is_empty() && rest.chars().all(|c| c.is_ascii_digit())
    };
    words.filter(is_named).map(str::to_owned).collect()
}

/// Everything that the drawing says in words.
fn drawn(diagram: &Diagram) -> String {
    let mut words: Vec<String> = diagram.lanes.clone();
    for row in &diagram.rows {
        words.extend(row.marks.iter().map(|mark| mark.label.clone()));
    }
    words.extend(diagram.arrows.iter().map(|arrow| arrow.carries.clone()));
    for table in &diagram.tables {
        words.extend(table.head.iter().cloned());
        words.extend(table.rows.iter().flat_map(|row| row.cells.clone()));
    }
    for order in &diagram.orders {
        words.extend(order.items.iter().map(|item| format!("m{}", item.message)));
    }
    for holders in &diagram.holders {
        words.push(format!("m{}", holders.message));
        for list in [&holders.had, &holders.has, &holders.lacks, &holders.down] {
            words.extend(list.iter().cloned());
        }
    }
    words.join(" ")
}

fn held(shown: &Shown, troubles: &mut Vec<String>) {
    let Shown { bug, witness, diagram, .. } = shown;
    let mut told = drawn(diagram);
    if bug.property.starts_with("reads-") {
        // A read's content is shown at its step: it may be thousands of messages.
        witness.steps.iter().for_each(|step| told.push_str(&format!(" {}", step.fact)));
    }
    let mut nothing = true;
    for first in ['n', 'm'] {
        for name in named(&witness.sentence, first) {
            nothing = false;
            if !named(&told, first).contains(&name) {
                troubles.push(format!("{}: {name} is named and not drawn: {}", bug.name, witness.sentence));
            }
        }
    }
    // A statistic is about all of them, and of an object clients are named and not nodes.
    let is_of_object = [" key ", " log ", " lock ", " T1 "].iter().any(|word| witness.sentence.contains(word));
    if nothing && bug.algorithm != "gossip" && !is_of_object {
        troubles.push(format!("{}: the sentence names nothing: {}", bug.name, witness.sentence));
    }
    // Each step has its mark or its row.
    for step in 1..=witness.steps.len() {
        if !diagram.rows.iter().any(|row| row.step == Some(step)) {
            troubles.push(format!("{}: step {step} is not drawn", bug.name));
        }
    }
    // A frame that a fault dropped or delayed names the fault.
    let cause = diagram.cause().unwrap_or_default();
    for arrow in diagram.arrows.iter().filter(|arrow| arrow.fate == Fate::Lost) {
        if arrow.why.is_empty() || cause.is_empty() {
            troubles.push(format!("{}: a frame with {} is lost, and nothing says why", bug.name, arrow.carries));
        }
    }
}

fn folder() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/renderings")
}

fn compare(name: &str, text: &str, troubles: &mut Vec<String>) {
    let path = folder().join(name);
    if std::env::var_os("UPDATE_EXPECT").is_some() {
        std::fs::create_dir_all(folder()).unwrap();
        std::fs::write(&path, text).unwrap();
    }
    if std::fs::read_to_string(&path).unwrap_or_default() != text {
        troubles.push(format!("{} is not what is rendered now (UPDATE_EXPECT=1 makes it again)", path.display()));
    }
}

/// How many bugs are first explained by the property that their table lists, and by which one the others are.
fn score(all: &[Shown]) -> String {
    let others: Vec<&Shown> = all.iter().filter(|shown| shown.first != shown.bug.property).collect();
    let mut text =
        format!("{} of {} bugs are first explained by their own property.\n", all.len() - others.len(), all.len());
    for Shown { bug, first, .. } in others {
        text.push_str(&format!("{}: {first} before {}\n", bug.name, bug.property));
    }
    text
}

#[apply(trial!)]
fn what_a_sentence_names_is_drawn_and_every_property_has_its_pictures() {
    let (all, mut troubles) = (all(), Vec::new());
    compare("score.txt", &score(&all), &mut troubles);
    let mut of_property: BTreeMap<&str, &Shown> = BTreeMap::new();
    for shown in &all {
        held(shown, &mut troubles);
        of_property.entry(shown.bug.property).or_insert(shown);
    }
    for (property, Shown { witness, diagram, .. }) in &of_property {
        let text = in_full(property, witness, diagram, STYLE);
        assert!(text.lines().all(|line| line.chars().count() <= 80), "{property}:\n{text}");
        compare(&format!("{property}.txt"), &text, &mut troubles);
        // Each sign has another one in the same place.
        let plain = in_full(property, witness, diagram, Style { charset: Charset::Ascii, ..STYLE });
        assert!(plain.is_ascii() && plain.lines().count() == text.lines().count(), "{property}:\n{plain}");
        if IN_ASCII.contains(property) {
            compare(&format!("{property}-ascii.txt"), &plain, &mut troubles);
        }
        compare(&format!("{property}.mmd"), &mermaid(&witness.sentence, diagram), &mut troubles);
        let page = DrawnViolation { property, witness, diagram }.section(0).into_string();
        // A line for each element, so that a change can be read.
        if PAGES.contains(property) {
            compare(&format!("{property}.html"), &(page.replace("><", ">\n<") + "\n"), &mut troubles);
        }
    }
    let judged: BTreeSet<&str> = BUGS.iter().map(|bug| bug.property).collect();
    let pictured: BTreeSet<&str> = of_property.keys().copied().collect();
    assert_eq!(judged, pictured, "a property has no picture");
    assert!(troubles.is_empty(), "{}", troubles.join("\n"));
}

/// The second is from the beginning of a run of `temblor run etcd --variant serializable --seed 1`.
#[apply(trial!)]
fn a_request_that_took_no_time_has_a_visible_bar() {
    let temblor = Temblor::new();
    let settings = "--nemesis partition --nodes 3 --rate 10 --time-limit 2s --seed 2 -x sim";
    temblor.run(&format!("run kv --bug reads-as-deposed-leader {settings}")).expect(1);
    let page = temblor.read("results/latest/report.html");
    assert!(page.contains(r#"<rect class="bar wrong" x="96" y="42" width="6""#), "{page}");
}

#[apply(trial!)]
fn the_pictures_of_readme_are_what_a_page_draws() {
    let temblor = Temblor::new();
    let command = include_str!("../../README.md").lines().find(|line| line.contains("--bug quorum-of-half")).unwrap();
    temblor.shell(command.trim_start_matches("$ ")).expect(1);
    compare_picture("readme-leaders.svg", "Raft", &temblor.file("results/latest"), "one-leader-per-term");
    compare_picture(
        "readme.svg",
        "etcd with local reads",
        &folder().join("../histories/etcd-stale-read"),
        "linearizable",
    );
}

fn compare_picture(file: &str, title: &str, run: &Path, property: &str) {
    let history = History::open(run).unwrap();
    let verdict = history.judge(&Options::default()).unwrap();
    let violation = violations(&verdict)[0];
    assert_eq!(violation.0.property, property);
    let (witness, diagram) = (violation.1, diagram(&history, &verdict, violation).unwrap());
    let page = DrawnViolation { property, witness, diagram: &diagram }.drawn(0).into_string();
    let between = |text: &str, from: &str, to: &str| {
        text.split_once(from).and_then(|(_, rest)| rest.split_once(to)).expect(from).0.to_owned()
    };
    let (head, drawing) = between(&page, "<svg class=\"witness\"", "</svg>")
        .split_once('>')
        .map(|(a, b)| (a.to_owned(), b.to_owned()))
        .unwrap();
    let [width, height] =
        ["width", "height"].map(|key| between(&head, &format!(" {key}=\""), "\"").parse::<f64>().unwrap());
    let sheet = include_str!("../src/report/html/style.css");
    let rules = sheet.lines().filter(|line| line.starts_with("svg"));
    let style = Vec::from_iter(sheet.lines().take_while(|line| !line.starts_with('*')).chain(rules)).join("\n");
    let mut cause = String::new();
    let mut top = 50.0;
    let mut widest = width;
    for sentence in diagram.cause().unwrap().split_inclusive(". ").map(str::trim_end) {
        cause += &format!("<text x=\"16\" y=\"{top}\" style=\"font-size: 14px; fill: var(--fault)\">{sentence}</text>");
        top += 20.0;
        widest = widest.max(7.5 * sentence.chars().count() as f64);
    }

    let wide = widest + 32.0;
    let high = height + top + 14.0;
    let svg = format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" class=\"witness\" width=\"{wide}\" height=\"{high}\" viewBox=\"0 0 {wide} {high}\">\
         <style>\n{style}\n</style><rect width=\"100%\" height=\"100%\" rx=\"6\" style=\"fill: var(--ground)\"/>\
         <text x=\"16\" y=\"28\" style=\"font-size: 17px; font-weight: 600; fill: var(--wrong)\">{title}: {}.</text>\
         {cause}\
         <g transform=\"translate(16 {top})\">{drawing}</g></svg>\n",
        witness.sentence
    );
    let mut troubles = Vec::new();
    compare(file, &svg.replace("><", ">\n<"), &mut troubles);
    assert!(troubles.is_empty(), "{}", troubles.join("\n"));
}
