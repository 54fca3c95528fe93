//! Assembles the HTML report of a run: the verdict, the violations with their diagrams, a table of all properties,
//! latency charts, a viewer for the whole trace, and the environment. Sibling modules render the larger parts.
//!
//! Text from a run is untrusted, so it goes through [`safe_text`] or [`harmless`], which escape control characters.

use maud::{DOCTYPE, Html, html};
use temblor_checkers::table::CHECKERS;
use temblor_checkers::verdict::{Judgement, Outcome, PropertyVerdict, Standing, Verdict, Witness};

use super::facts::Facts;
use super::latency::LatencySeries;
use super::trace::Packed;
use super::{bars, drawing, explorer, panels, safe_text};
use crate::host::text::{capitalised, clipped, counted, harmless};
use crate::report::diagram::Times;
use crate::report::diagram::cycle::Cycle;
use crate::report::diagram::{Diagram, Table};
use crate::report::log_excerpt::Logged;
use crate::report::summary;
use crate::report::violations::violations;

const STYLE: &str = include_str!("style.css");

/// The longest paragraph about a cause, in columns. Only overlong names in a history reach it.
const CAUSE_MAX: usize = 2_000;

/// One violation with its drawing.
#[derive(Clone, Copy, Debug)]
pub struct DrawnViolation<'a> {
    /// The property.
    pub property: &'a str,
    /// The proof of the violation.
    pub witness: &'a Witness,
    /// The diagram of the witness.
    pub diagram: &'a Diagram,
}

/// The content of the page.
#[derive(Debug)]
pub(crate) struct Page<'a> {
    /// The verdict.
    pub verdict: &'a Verdict,
    /// The violations to show in full, in their order.
    pub violations: &'a [DrawnViolation<'a>],
    /// The number of further violations.
    pub more: u64,
    /// What the nodes logged before the first violation.
    pub logged: &'a [Logged],
    /// Where the run took place, and how to repeat it.
    pub facts: &'a Facts,
    /// Latency and throughput.
    pub latency: &'a LatencySeries,
    /// The whole trace.
    pub trace: &'a Packed,
    /// Sentences on how another tool's history was read.
    pub conversion_notes: &'a [String],
    /// A table of the nodes, if they were not all alike.
    pub nodes: Option<&'a Table>,
    /// The error of a node that has crashed, if the first witness lacks it.
    pub error: Option<&'a str>,
}

impl Page<'_> {
    /// The page as HTML.
    pub(crate) fn html(&self) -> String {
        let (_, word, _) = self.word();
        let markup = html! {
            (DOCTYPE)
            html lang="en" {
                head {
                    meta charset="utf-8";
                    meta http-equiv="Content-Security-Policy" content=(explorer::policy());
                    meta name="viewport" content="width=device-width, initial-scale=1";
                    meta name="color-scheme" content="light dark";
                    title { (word) ": " (safe_text(&self.verdict.system)) }
                    style { (Html::from_already_escaped_const(STYLE)) }
                }
                body {
                    (self.header())
                    main {
                        (self.violation_sections())
                        (self.omitted_violations())
                        (self.properties())
                        @if let Some(nodes) = self.nodes { (nodes_section(nodes)) }
                        (self.latency.charts())
                        (explorer::explorer(self.trace))
                        (self.environment())
                    }
                }
            }
        };
        markup.into_string()
    }

    /// The drawn violations, with the nodes' logs after the first.
    fn violation_sections(&self) -> Html {
        html! {
            @for (at, violation) in self.violations.iter().enumerate() {
                @if at == 1 { h2 { "Other violations after this one" } }
                (violation.section(at))
                @if at == 0 { (self.logged()) }
            }
        }
    }

    /// The outcome: its class in the style sheet, its word, and the path of its symbol.
    fn word(&self) -> (&'static str, &'static str, &'static str) {
        word(match self.verdict.outcome {
            Outcome::Violation => "violation",
            Outcome::Clean => "clean",
            Outcome::Inconclusive(_) => "inconclusive",
            Outcome::Nothing(_) => "nothing",
        })
    }

    /// The top of the page: the verdict, its likely cause, and the commands that repeat or explain the run.
    fn header(&self) -> Html {
        let (class, word, symbol) = self.word();
        html! {
            header class=(class) {
                p class="verdict" {
                    svg width="28" height="28" viewBox="0 0 24 24" aria-hidden="true" { path d=(symbol) {} }
                    strong { (word) }
                    span class="system" { (safe_text(&self.verdict.system)) }
                }
                h1 { (self.sentence()) }
                @if let Some(error) = self.error { p class="cause" { (safe_text(error)) } }
                (self.cause())
                @for sentence in self.conversion_notes { p { (capitalised(&safe_text(sentence))) "." } }
                @if !self.conversion_notes.is_empty() { p class="faint" { "The whole trace below shows the ops as temblor converted them, with their own line numbers." } }
                @if let Some(shrunk) = &self.facts.shrunk { p { (shrunk) } }
                dl class="commands" {
                    @for (command, what) in &self.facts.commands { div { dt { (what) } dd { code { (harmless(command)) } } } }
                }
            }
        }
    }

    /// The likely cause of the first violation, if there is one.
    fn cause(&self) -> Html {
        let Some(first) = self.violations.first() else { return html! {} };
        let paragraphs = first.diagram.cause_paragraphs();
        let effective_faults = &self.verdict.counts.hits;

        html! {
            @for paragraph in &paragraphs { p class="cause" { (clipped(&harmless(paragraph), CAUSE_MAX)) } }
            @if paragraphs.is_empty() && effective_faults.is_empty() {
                p class="cause" { "No fault took effect in this run." }
            }
        }
    }

    /// The headline: the first violation in a sentence, or else the closing line of the summary.
    fn sentence(&self) -> String {
        let Some(first) = self.violations.first() else { return super::closing(&summary::closing(self.verdict)) };
        let sentence = format!("{}.", safe_text(first.witness.sentence.trim_end_matches('.')));

        // A node's name keeps its case.
        let begins_with_node = first.diagram.lanes.iter().any(|node| sentence.split(' ').next() == Some(node));
        if begins_with_node { sentence } else { capitalised(&sentence) }
    }

    /// The violations that are not drawn. A verdict keeps only a few examples of each property.
    fn omitted_violations(&self) -> Html {
        let with_witness = violations(self.verdict).len().saturating_sub(self.violations.len()) as u64;
        html! {
            @if self.more > 0 {
                p class="faint" {
                    (counted(self.more, "more violation is", "more violations are")) " not shown"
                    @if let (Some(command), 1..) = (self.facts.explanation(), with_witness) {
                        "; " code { (harmless(command)) " --all" } " shows "
                        @if with_witness < self.more { (with_witness) " of them" } @else if with_witness == 1 { "it" } @else { "them" }
                    }
                    "."
                }
            }
        }
    }

    fn logged(&self) -> Html {
        html! {
            @if !self.logged.is_empty() {
                section {
                    h2 { "Selected lines from the logs in nodes/ (times are approximate)" }
                    div class="scroll" tabindex="0" role="region" aria-label="Logs" {
                        table {
                            thead { tr { th scope="col" { "Time" } th scope="col" { "Node" } th scope="col" { "Line" } } }
                            tbody {
                                @for line in self.logged {
                                    tr {
                                        td class="n" { (line.time_ms) " ms" }
                                        td { (safe_text(&line.node)) }
                                        td { (safe_text(&line.text)) }
                                    }
                                }
                            }
                        }
                    }
                }
            }
        }
    }

    fn properties(&self) -> Html {
        let shown =
            self.verdict.properties.iter().filter(|property| summary::is_worth_a_line(property, &self.verdict.counts));
        html! {
            section {
                h2 { "All properties" }
                div class="scroll" tabindex="0" role="region" aria-label="All properties" {
                    table tabindex="0" {
                        thead { tr { th scope="col" { "Property" } th scope="col" { "Verdict" } th scope="col" { "Checks" } } }
                        tbody { @for property in shown { (property_row(property)) } }
                    }
                }
                @for figures in summary::figures(self.verdict) { p class="figures" { (super::sentence(&figures)) "." } }
            }
        }
    }

    fn environment(&self) -> Html {
        html! {
            section {
                h2 { "Environment" }
                dl class="facts" { @for (title, value) in &self.facts.rows { div { dt { (title) } dd { (safe_text(value)) } } } }
            }
        }
    }
}

fn nodes_section(nodes: &Table) -> Html {
    html! {
        section {
            h2 { "Nodes" }
            div class="scroll" tabindex="0" role="region" aria-label="Nodes" { (panels::table(nodes)) }
        }
    }
}

/// The class of an outcome in the style sheet, its word, and the path of its symbol.
pub(crate) fn word(outcome: &str) -> (&'static str, &'static str, &'static str) {
    match outcome {
        "clean" => ("clean", "All guarantees held", "M4 13L10 19L20 6"),
        "violation" => ("violation", "Violation", "M5 5L19 19M19 5L5 19"),
        "failed" => ("violation", "Failed", "M12 4V14M12 18V20"),
        "nothing" => ("inconclusive", "Nothing to judge", "M5 12H19"),
        _ => ("inconclusive", "Inconclusive", "M12 4V14M12 18V20"),
    }
}

impl DrawnViolation<'_> {
    /// The section for the violation at position `at`. All but the first are collapsed.
    pub fn section(&self, at: usize) -> Html {
        let DrawnViolation { property, witness, .. } = self;
        html! {
            section class="violation" {
                @if at == 0 {
                    h2 { (property) " does not hold" }
                    @if let Some(checker) = CHECKERS.iter().find(|checker| checker.name == *property) {
                        p class="faint" { "The guarantee: " (self.diagram.guarantee.unwrap_or(checker.definition)) "." }
                    }
                    (self.drawn(at))
                } @else {
                    details {
                        summary {
                            h3 { (property) ": " (safe_text(&witness.sentence)) }
                            @if witness.consequence_of.is_some() { span class="faint" { " a consequence" } }
                        }
                        (self.drawn(at))
                    }
                }
            }
        }
    }

    /// The violation's drawing with all panels; `at` distinguishes it from others on the page.
    pub fn drawn(&self, at: usize) -> Html {
        let DrawnViolation { witness, diagram, .. } = self;
        html! {
            @if let Some(earlier) = &witness.consequence_of {
                p class="faint" { "A consequence of an earlier violation: " (safe_text(earlier)) "." }
            }
            @if let Some(cycle) = Cycle::of(witness) { (cycle.html()) }
            (bars::bars(&witness.bars, diagram.times, at))
            figure {
                div class="scroll" tabindex="0" role="region" aria-label=(format!("Violation {}: what happened", at + 1)) {
                    (drawing::drawing(diagram, at, &witness.sentence))
                }
                figcaption {
                    (drawing::legend(diagram))
                    p class="faint" {
                        "Each column is one event. Events are in time order, but the distances are not to scale."
                        @if diagram.times == Times::Measured { " Times are in ms." }
                        @if !diagram.others.is_empty() {
                            " Not drawn: " (safe_text(&crate::host::text::listed(diagram.others.iter().map(String::as_str)))) "."
                        }
                    }
                }
            }
            div class="scroll" tabindex="0" role="region" aria-label=(format!("Violation {}: why it is wrong", at + 1)) {
                (panels::steps(witness, diagram))
            }
            div class="panels" {
                (panels::orders(diagram))
                (panels::holders(diagram))
                (panels::tables(diagram))
                (panels::quotes(diagram))
            }
        }
    }
}

/// The result of a property: its class in the style sheet, and words.
pub(crate) fn property_words(property: &PropertyVerdict) -> (&'static str, String) {
    match (&property.judgement, &property.standing) {
        (Judgement::Invalid, Standing::Promised) => {
            ("wrong", format!("violated, {}", counted(property.violations, "time", "times")))
        }
        (Judgement::Invalid, Standing::NotInForce(why)) => ("", format!("did not hold, not promised: {why}")),
        (Judgement::Invalid, Standing::NotPromised) => ("", "not promised, did not hold".to_owned()),
        (Judgement::Unknown, Standing::NotInForce(why)) => ("", format!("not checked: {why}")),
        (Judgement::Unknown, _) => ("", format!("unknown: {}", property.reason.clone().unwrap_or_default())),
        (Judgement::Valid, Standing::NotPromised) => ("faint", "not promised, held".to_owned()),
        (Judgement::Valid, _) if property.exercised == 0 => ("", "held, but there was nothing to check".to_owned()),
        (Judgement::Valid, _) => {
            ("", property.reason.as_ref().map_or("held".to_owned(), |reason| format!("held: {reason}")))
        }
    }
}

fn property_row(property: &PropertyVerdict) -> Html {
    let (class, words) = property_words(property);
    // A count of 0 is left blank: a broken property was exercised, whatever the count says.
    let checks = if property.exercised == 0 { String::new() } else { property.exercised.to_string() };
    html! { tr class=(class) { th scope="row" { (property.property) } td { (safe_text(&words)) } td class="n" { (checks) } } }
}
