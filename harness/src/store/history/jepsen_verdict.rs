//! Compares temblor's verdict with the one in a Jepsen test's `results.edn`. If they differ, the test has probably made
//! other assumptions, so this tries the usual flags to find those that give its verdict.

use std::fs::File;

use temblor_checkers::check::check;
use temblor_checkers::foreign::{Settings, value};
use temblor_checkers::isolation::{is_level, weakest_broken};
use temblor_checkers::options::Options;
use temblor_checkers::verdict::{Judgement, Outcome, PropertyVerdict, Standing, Verdict};

use super::foreign::{Converted, convert};
use super::unpacked;

/// The values of `--model` and of `--initial`.
type Flags = (Option<&'static str>, Option<&'static str>);

/// Other ways to read a history with this model.
fn alternatives(model: &str) -> &'static [Flags] {
    match model {
        "register" | "cas-register" => &[
            (None, Some("nil")),
            (None, Some("0")),
            (Some("cas-register"), None),
            (Some("register"), None),
            (Some("cas-register"), Some("0")),
        ],
        "single-register" | "independent-register" | "rw-register" | "long-fork" => {
            &[(None, Some("nil")), (None, Some("0"))]
        }
        "counter" | "pn-counter" => &[(Some("pn-counter"), None), (Some("counter"), None)],
        "bank" => &[(None, Some("100"))],
        _ => &[],
    }
}

/// The test's own verdict and the flags that give it, in words; `None` if it has none, or the same.
pub(crate) fn if_different(
    original: &File,
    converted: &Converted,
    options: &Options,
    verdict: &Verdict,
) -> Option<String> {
    let reading = converted.imported.reading.as_ref()?;
    let (jepsen_outcome, word) =
        if reading.was_valid? { (Outcome::Clean, "valid") } else { (Outcome::Violation, "invalid") };
    let is_decided = matches!(verdict.outcome, Outcome::Clean | Outcome::Violation);
    if verdict.outcome == jepsen_outcome {
        return None;
    }

    // Convert and check the history again under each alternative.
    let gives_jepsen_outcome = |(model, initial): &&Flags| {
        let mut settings: Settings = converted.settings.clone();
        settings.model = model.map(str::to_owned).or(settings.model);
        settings.initial = initial.and_then(|initial| value(initial).ok()).or(settings.initial);
        let Ok(Some(other)) = convert(original, &settings) else { return false };
        check(|| unpacked(&other.file), options).is_ok_and(|verdict| verdict.outcome == jepsen_outcome)
    };
    let flags = alternatives(&reading.model).iter().find(gives_jepsen_outcome).map(|(model, initial)| {
        let flags = [model.map(|model| format!("--model {model}")), initial.map(|value| format!("--initial {value}"))];
        Vec::from_iter(flags.into_iter().flatten()).join(" ")
    });

    match flags.or_else(|| other_properties(verdict).filter(|_| is_decided)) {
        Some(flags) => Some(format!("results.edn says that this history is {word}; {flags} gives that verdict")),
        None => is_decided.then(|| {
            format!("results.edn says that this history is {word}; none of the usual flags gives that verdict")
        }),
    }
}

/// The flag that selects the properties with the opposite result: broken ones if this verdict is clean, and else those
/// that held. Isolation levels have a flag of their own.
fn other_properties(verdict: &Verdict) -> Option<String> {
    let name = |property: &PropertyVerdict| property.property.clone();
    let promised = || verdict.properties.iter().filter(|property| property.standing == Standing::Promised);
    let checks_isolation = promised().any(|property| is_level(&property.property));
    let is_clean = verdict.outcome == Outcome::Clean;
    let (flag, names): (_, Vec<String>) = match (checks_isolation, is_clean) {
        (true, true) => {
            ("--consistency-models", weakest_broken(&verdict.properties).into_iter().take(1).map(name).collect())
        }
        (true, false) => {
            let held = verdict.classification.iter().map(|level| level.trim_start_matches("at least "));
            ("--consistency-models", held.filter(|level| is_level(level)).map(str::to_owned).collect())
        }
        (false, true) => {
            let broken = verdict.properties.iter().filter(|property| property.judgement == Judgement::Invalid);
            ("--require", broken.map(name).collect())
        }
        (false, false) => {
            ("--require", promised().filter(|property| property.judgement == Judgement::Valid).map(name).collect())
        }
    };
    (!names.is_empty()).then(|| format!("{flag} {}", names.join(",")))
}
