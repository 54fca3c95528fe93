//! The list of properties in a summary: a mark, the name and the result of each.

use temblor_checkers::verdict::{Judgement, OTHER_WORKLOAD, Outcome, PropertyVerdict, Standing, Verdict};

use super::{is_worth_a_line, push_line, unpromised};
use crate::host::text::{WIDTH, columns, counted, wrap};
use crate::store::ranking::{broken, is_broken};
use crate::systems::daemons::ASSERTIONS_HOLD;

/// The column in which a property's name begins.
const NAME_COLUMN: usize = 6;
/// The most broken promises that each get a line in a brief list.
const BROKEN_MAX: usize = 4;

/// A line for each property that was asked for, or that something could have broken.
pub(super) fn all(verdict: &Verdict) -> String {
    let shown = verdict.properties.iter().filter(|property| is_worth_a_line(property, &verdict.counts));
    property_lines(shown, &verdict.outcome)
}

/// The promised properties, the broken ones first, and one line for the others that did not hold. Beside a violation,
/// the promises that held share a line too, and so do those that had nothing to check.
pub(super) fn promised(verdict: &Verdict) -> String {
    let mut own_lines = broken(verdict);
    let mut unlisted = 0;
    // One bug often breaks many promises, and the closing line names them all.
    if own_lines.len() > BROKEN_MAX {
        unlisted = own_lines.split_off(1).len();
    }

    let mut held = Vec::new();
    let mut untested = Vec::new();
    for property in unbroken_promises(verdict) {
        let has_remark = property.judgement != Judgement::Valid || property.reason.is_some();
        if verdict.outcome != Outcome::Violation || has_remark {
            own_lines.push(property);
        } else if property.exercised > 0 {
            held.push(property.property.as_str());
        } else {
            untested.push(property.property.as_str());
        }
    }

    let mut text = property_lines(own_lines.into_iter(), &verdict.outcome);
    if unlisted > 0 {
        let after_first = text.find('\n').map_or(0, |end| end + 1);
        text.insert_str(after_first, &format!("FAIL  {unlisted} more properties, which the verdict names\n"));
    }
    push_names(&mut text, "  ok  ", "", &held);
    push_names(&mut text, "  -   ", "untested: ", &untested);
    if let Some(line) = unpromised_line(&unpromised(verdict)) {
        push_line(&mut text, &line);
    }
    text
}

/// The properties that were asked for and are worth showing, apart from the violated ones.
fn unbroken_promises(verdict: &Verdict) -> impl Iterator<Item = &PropertyVerdict> {
    verdict.properties.iter().filter(|property| {
        let is_asked_for = property.standing != Standing::NotPromised;
        is_asked_for && !is_broken(property) && is_worth_a_line(property, &verdict.counts)
    })
}

/// Adds a line that several properties share, unless there are none.
fn push_names(text: &mut String, mark: &str, label: &str, names: &[&str]) {
    if !names.is_empty() {
        let list = format!("{label}{}", names.join(", "));
        push_line(text, &format!("{mark}{}", wrap(&list, NAME_COLUMN)));
    }
}

/// One line with as many of these names as fit, and the count of the rest. `None` if there are no names.
fn unpromised_line(names: &[&str]) -> Option<String> {
    let mut line = None;
    for count in (1..=names.len()).rev() {
        let mut text = format!("  -   not promised, did not hold: {}", names[..count].join(", "));
        if count < names.len() {
            text += &format!(" and {} more", names.len() - count);
        }
        let fits = columns(&text) <= WIDTH;
        line = Some(text);
        if fits {
            break;
        }
    }
    line
}

/// A line for each property. Those that belong to other workloads share one line at the end.
fn property_lines<'v>(properties: impl Iterator<Item = &'v PropertyVerdict>, outcome: &Outcome) -> String {
    let (of_other_workloads, shown): (Vec<_>, Vec<_>) = properties
        .partition(|property| matches!(&property.standing, Standing::NotInForce(why) if why == OTHER_WORKLOAD));
    let width = shown.iter().map(|property| property.property.len()).max().unwrap_or(0).max(20);
    let mut text = String::from_iter(shown.iter().map(|property| property_line(property, outcome, width)));

    if !of_other_workloads.is_empty() {
        let names = Vec::from_iter(of_other_workloads.iter().map(|property| &*property.property)).join(", ");
        let why = if names == ASSERTIONS_HOLD { "no assertion was reached" } else { "their workloads did not run" };
        push_line(&mut text, &format!("  -   {}", wrap(&format!("not checked, because {why}: {names}"), NAME_COLUMN)));
    }
    text
}

/// The line of one property, with its name padded to `width`.
fn property_line(property: &PropertyVerdict, outcome: &Outcome, width: usize) -> String {
    let (mark, rest) = match (&property.judgement, &property.standing) {
        (Judgement::Valid, Standing::NotPromised) => ("  -  ", "not promised, held".to_owned()),
        (Judgement::Valid, _) => {
            let checks = counted(property.exercised, "check", "checks");
            // Nothing is "ok" in a run that has no verdict.
            let (mark, held) = match (outcome, property.exercised) {
                (_, 0) if property.property == "recovers" && property.reason.is_none() => {
                    ("  -  ", "untested: no request followed the faults".to_owned())
                }
                (_, 0) => ("  -  ", "untested".to_owned()),
                (Outcome::Clean | Outcome::Violation, _) => ("  ok ", format!("held ({checks})")),
                _ => ("  -  ", format!("no violation ({checks})")),
            };
            (mark, property.reason.as_ref().map_or(held.clone(), |reason| format!("{held}: {reason}")))
        }
        (Judgement::Unknown, Standing::NotInForce(why)) => ("  -  ", format!("not checked: {why}")),
        (Judgement::Unknown, _) => ("  ?  ", property.reason.clone().unwrap_or_default()),
        (Judgement::Invalid, Standing::Promised) => ("FAIL ", times(property.violations)),
        (Judgement::Invalid, Standing::NotInForce(why)) => ("  -  ", format!("did not hold, not promised: {why}")),
        (Judgement::Invalid, Standing::NotPromised) => {
            ("  -  ", format!("not promised, did not hold in {}", counted(property.violations, "case", "cases")))
        }
    };
    format!("{mark} {:<width$} {}\n", property.property, wrap(&rest, width + 7))
}

fn times(count: u64) -> String {
    if count == 1 { "violated once".to_owned() } else { format!("violated {count} times") }
}

#[cfg(test)]
mod tests {
    use temblor_checkers::verdict::{Judgement, Outcome, PropertyVerdict, Standing};

    #[test]
    fn no_property_is_ok_in_a_run_without_a_verdict() {
        let held = PropertyVerdict {
            property: "survives".to_owned(),
            promised: None,
            standing: Standing::Promised,
            judgement: Judgement::Valid,
            status: None,
            reason: None,
            exercised: 3,
            violations: 0,
            witnesses: Vec::new(),
        };
        let line = |outcome| super::property_line(&held, &outcome, 8);
        assert_eq!(line(Outcome::Clean), "  ok  survives held (3 checks)\n");
        for outcome in [Outcome::Nothing(String::new()), Outcome::Inconclusive(Vec::new())] {
            assert_eq!(line(outcome), "  -   survives no violation (3 checks)\n");
        }
    }

    #[test]
    fn what_was_not_promised_takes_one_line() {
        let names = ["uniform-agreement", "causal-order", "total-order", "one-order"];
        let line = |count: usize| super::unpromised_line(&names[..count]);
        assert_eq!(line(0), None);
        assert_eq!(line(3).unwrap(), "  -   not promised, did not hold: uniform-agreement, causal-order, total-order");
        assert_eq!(line(4).unwrap(), "  -   not promised, did not hold: uniform-agreement, causal-order and 2 more");
    }
}
