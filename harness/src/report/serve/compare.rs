//! Two runs side by side: the differences in their facts and verdicts, and the first difference between their
//! histories.

use std::collections::BTreeSet;
use std::io::Read;
use std::path::Path;

use anyhow::{Context, Result};
use maud::{Html, html};
use temblor_checkers::options::Options;
use temblor_checkers::verdict::{PropertyVerdict, Verdict};

use super::paths::encoded;
use crate::report::diagram::Diagram;
use crate::report::html::{DrawnViolation, Facts, document, property_words, safe_text};
use crate::report::summary::is_worth_a_line;
use crate::report::violations::{diagram, violations};
use crate::store::diff::Difference;
use crate::store::history::History;

/// The most bytes of a history to compare.
const COMPARED_BYTES_MAX: u64 = 256 << 20;

/// One of the two runs, with the diagram of its first violation and the bytes of its history.
struct ComparedRun {
    path: String,
    facts: Facts,
    verdict: Verdict,
    /// The property and the diagram of its first violation.
    first_violation: Option<(String, Diagram)>,
    bytes: Vec<u8>,
}

/// The page for two runs, each with its folder below the root.
///
/// # Errors
/// A history can't be read.
pub(super) fn page(root: &Path, a: &Path, b: &Path) -> Result<String> {
    let a = ComparedRun::read(root, a)?;
    let b = ComparedRun::read(root, b)?;
    let body = html! {
        header { h1 { "Two runs" } p { a href="/" { "All runs" } } }
        main {
            (facts(&a, &b))
            (properties(&a, &b))
            (first_difference(&a, &b))
            section { h2 { "What went wrong" } div class="sides" { (a.shown("a", 0)) (b.shown("b", 1)) } }
        }
    };
    Ok(document("temblor: two runs", &body))
}

impl ComparedRun {
    fn read(root: &Path, folder: &Path) -> Result<Self> {
        let history = History::open(folder)?;
        let verdict = history.judge(&Options::default())?;
        let first_violation = match violations(&verdict).first().copied() {
            Some((property, witness)) => {
                Some((property.property.clone(), diagram(&history, &verdict, (property, witness))?))
            }
            None => None,
        };

        let mut bytes = Vec::new();
        history.bytes()?.take(COMPARED_BYTES_MAX).read_to_end(&mut bytes).with_context(|| history.failed())?;
        let path = folder.strip_prefix(root).unwrap_or(folder).display().to_string();
        let facts = Facts::of(folder, first_violation.is_some());
        Ok(Self { path, facts, verdict, first_violation, bytes })
    }

    fn fact(&self, title: &str) -> &str {
        self.facts.rows.iter().find(|(name, _)| *name == title).map_or("", |(_, value)| value)
    }

    /// The run's side of the page, with its first violation drawn. `at` keeps the ids of the two drawings apart.
    fn shown(&self, name: &str, at: usize) -> Html {
        let all = violations(&self.verdict);
        html! {
            div {
                h3 { (name) ": " a href=(format!("/run/{}", encoded(&self.path))) { (safe_text(&self.path)) } }
                @match (&self.first_violation, all.first()) {
                    (Some((property, diagram)), Some((_, witness))) => {
                        p { strong { (safe_text(&witness.sentence)) } }
                        (DrawnViolation { property, witness, diagram }.drawn(at))
                    }
                    _ => p { "No violation was found." },
                }
            }
        }
    }
}

fn facts(a: &ComparedRun, b: &ComparedRun) -> Html {
    let mut titles: Vec<&str> = Vec::new();
    for (title, _) in a.facts.rows.iter().chain(&b.facts.rows) {
        if !titles.contains(title) {
            titles.push(title);
        }
    }
    html! {
        section {
            h2 { "What ran" }
            div class="scroll" tabindex="0" role="region" aria-label="What ran" {
                table {
                    thead { tr { th scope="col" { span class="unseen" { "Fact" } } th scope="col" { "a" } th scope="col" { "b" } } }
                    tbody {
                        tr { th scope="row" { "Run" } td { (safe_text(&a.path)) } td { (safe_text(&b.path)) } }
                        @for title in titles { (row(title, a.fact(title), b.fact(title))) }
                    }
                }
            }
        }
    }
}

/// A row, with a mark if the values differ.
fn row(title: &str, a: &str, b: &str) -> Html {
    html! {
        tr {
            th scope="row" { (title) @if a != b { " " span class="faint" { "(differs)" } } }
            td class=(if a == b { "" } else { "doubtful" }) { (safe_text(a)) }
            td class=(if a == b { "" } else { "doubtful" }) { (safe_text(b)) }
        }
    }
}

fn properties(a: &ComparedRun, b: &ComparedRun) -> Html {
    let shown = |side: &ComparedRun| {
        let is_listed = |property: &&PropertyVerdict| is_worth_a_line(property, &side.verdict.counts);
        let names = side.verdict.properties.iter().filter(is_listed).map(|property| property.property.clone());
        names.collect::<BTreeSet<String>>()
    };
    let words = |side: &ComparedRun, name: &str| {
        let found = side.verdict.properties.iter().find(|property| property.property == name);
        found.map_or_else(String::new, |property| property_words(property).1)
    };
    html! {
        section {
            h2 { "All properties" }
            div class="scroll" tabindex="0" role="region" aria-label="All properties" {
                table {
                    thead { tr { th scope="col" { "Property" } th scope="col" { "a" } th scope="col" { "b" } } }
                    tbody { @for name in shown(a).union(&shown(b)) { (row(name, &words(a, name), &words(b, name))) } }
                }
            }
        }
    }
}

fn first_difference(a: &ComparedRun, b: &ComparedRun) -> Html {
    html! {
        section {
            h2 { "Where the histories diverge" }
            @match Difference::first(&a.bytes, &b.bytes) {
                None => p { "The histories are the same, byte for byte." },
                Some(difference) => {
                    p { "At line " (difference.line) ". In virtual time one plan gives one history; on real processes no two runs are alike." }
                    pre tabindex="0" { (safe_text(&difference.to_string())) }
                }
            }
        }
    }
}
