//! The witnesses in a summary: the sentences that prove its violations.

use temblor_checkers::isolation;
use temblor_checkers::verdict::{PropertyVerdict, Verdict, Witness};

use super::push_line;
use crate::host::text::wrap;
use crate::report::diagram::cycle::Cycle;
use crate::report::diagram::text::{Charset, Colours, Style};
use crate::store::ranking::{broken, violations};
use crate::systems::daemons::ASSERTIONS_HOLD;
use crate::systems::daemons::test_commands::TESTS_PASS;

/// The most witnesses to show for one property.
const WITNESSES_MAX: usize = 3;

/// The witness that `temblor explain` begins with. Empty if no violation has one.
pub(super) fn first(verdict: &Verdict) -> String {
    let Some(&(property, witness)) = violations(verdict).first() else { return String::new() };

    // For the user's tests and assertions, show several witnesses: nothing else names the other ones that failed.
    let is_about_user_checks = [TESTS_PASS, ASSERTIONS_HOLD].contains(&property.property.as_str());
    let mut text = if is_about_user_checks {
        of_property(property, &mut Vec::new())
    } else {
        format!("\n{}", in_words(property, witness))
    };

    if broken(verdict).len() > 1 || !is_about_user_checks && property.violations > 1 {
        push_line(&mut text, "(`temblor check` and `run --verbose` show more violations)");
    }
    text
}

/// The first witnesses of each broken promise.
pub(super) fn of_each_property(verdict: &Verdict) -> String {
    let mut text = String::new();
    let mut printed = Vec::new();
    for property in broken(verdict) {
        text.push_str(&of_property(property, &mut printed));
    }
    text
}

/// The first violations of a property. Isolation levels share their witnesses, so those in `printed` are skipped.
fn of_property<'v>(property: &'v PropertyVerdict, printed: &mut Vec<&'v Witness>) -> String {
    let is_isolation_level = isolation::is_level(&property.property);
    let (already_printed, new): (Vec<_>, Vec<_>) =
        property.witnesses.iter().partition(|witness| is_isolation_level && printed.contains(witness));
    if is_isolation_level && new.is_empty() {
        return String::new();
    }

    let mut text = String::from("\n");
    for witness in new.iter().take(WITNESSES_MAX) {
        text.push_str(&in_words(property, witness));
        printed.push(witness);
    }
    // Count the rest from all violations: a level keeps only one witness for each kind of anomaly.
    let shown = (already_printed.len() + new.len().min(WITNESSES_MAX)) as u64;
    if property.violations > shown {
        push_line(&mut text, &format!("... and {} more", property.violations - shown));
    }
    text
}

/// The sentence of a witness, and its cycle of transactions if it has one.
fn in_words(property: &PropertyVerdict, witness: &Witness) -> String {
    let mut text = String::new();
    push_line(&mut text, &wrap(&format!("{}: {}", property.property, witness.sentence), 0));
    if let Some(cycle) = Cycle::of(witness) {
        text.push_str(&cycle.text(Style { charset: Charset::Ascii, colours: Colours::Without }));
    }
    text
}
