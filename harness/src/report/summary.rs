//! Formats a verdict for people: at most 80 columns, one line per property, then the violations.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use temblor_checkers::copies;
use temblor_checkers::isolation;
use temblor_checkers::outage::Outage;
use temblor_checkers::statistics::{Polled, Quantiles, Visibility};
use temblor_checkers::verdict::{
    Counts, Judgement, OTHER_WORKLOAD, Outcome, PropertyVerdict, Standing, Verdict, Witness,
};
use temblor_workloads::faults::{FAULTS, FaultEntry};

use crate::host::text::{counted, listed, wrap};
use crate::report::diagram::cycle::Cycle;
use crate::report::diagram::text::{Charset, Colours, Style};
use crate::report::excused_losses;
use crate::report::unexercised::{IMPLIED, Promises};
use crate::store::ranking::{broken, names};
use crate::systems::daemons::ASSERTIONS_HOLD;
use crate::systems::daemons::test_commands::TESTS_PASS;

/// The orders by which broadcast is classified.
const ORDERS: [&str; 4] = ["fifo-order", "causal-order", "total-order", "gap-free-order"];
/// With fewer requests, the time to recover is mostly the wait for the next one.
const REQUESTS_MIN: u64 = 20;

/// The whole verdict: a summary of the run, each property, the violations, and a closing line.
pub fn verdict(verdict: &Verdict) -> String {
    verdict_with(verdict, None)
}

/// The same with the outages of a real system.
pub(crate) fn verdict_with(verdict: &Verdict, outages: Option<&[Outage]>) -> String {
    with_properties(verdict, outages, None, |_| true)
}

/// The same at the end of a run. A clean one leaves out what nobody promised, unless it did not hold.
/// `promising` is the line of its description that would promise those.
pub(crate) fn of_run(verdict: &Verdict, outages: Option<&[Outage]>, promising: Option<&str>) -> String {
    let tells = |of: &PropertyVerdict| of.standing != Standing::NotPromised || of.judgement == Judgement::Invalid;
    with_properties(verdict, outages, promising, |property| verdict.outcome != Outcome::Clean || tells(property))
}

fn with_properties(
    verdict: &Verdict,
    outages: Option<&[Outage]>,
    promising: Option<&str>,
    is_shown: impl Fn(&PropertyVerdict) -> bool,
) -> String {
    let mut text = String::new();
    figures_with(verdict, outages).iter().for_each(|figure| line(&mut text, figure));
    text.push('\n');
    let shown = verdict.properties.iter().filter(|property| is_worth_a_line(property, &verdict.counts));
    let is_idle = |of: &&PropertyVerdict| matches!(&of.standing, Standing::NotInForce(why) if why == OTHER_WORKLOAD);
    let (idle, shown): (Vec<_>, Vec<_>) = shown.filter(|property| is_shown(property)).partition(is_idle);
    let width = shown.iter().map(|property| property.property.len()).max().unwrap_or(0).max(20);
    shown.iter().for_each(|property| text.push_str(&self::property(property, &verdict.outcome, width)));
    if !idle.is_empty() {
        let names = Vec::from_iter(idle.iter().map(|of| &*of.property)).join(", ");
        let why = if names == ASSERTIONS_HOLD { "no assertion was reached" } else { "their workloads did not run" };
        line(&mut text, &format!("  -   {}", wrap(&format!("not checked, because {why}: {names}"), 6)));
    }
    match (&unpromised(verdict)[..], promising) {
        ([], _) => {}
        (_, Some(promising)) => line(
            &mut text,
            &format!("\nTo treat these as violations, set this under [promises]:\n  {}", wrap(promising, 4)),
        ),
        (names, None) => line(
            &mut text,
            &format!("\nTo require these properties instead of the promised ones, use:{}", required(names)),
        ),
    }
    let mut told = Vec::new();
    broken(verdict).into_iter().for_each(|property| text.push_str(&violations(property, &mut told)));
    let _ = writeln!(text, "\n{}", closing(verdict));
    text
}

/// The properties that did not hold, and that nobody promised.
pub(crate) fn unpromised(verdict: &Verdict) -> Vec<&str> {
    let broken = verdict
        .properties
        .iter()
        .filter(|of| of.standing == Standing::NotPromised && of.judgement == Judgement::Invalid);
    broken.filter(|of| is_worth_a_line(of, &verdict.counts)).map(|of| &*of.property).collect()
}

/// The flags that require these properties, a few to a line.
fn required(names: &[&str]) -> String {
    names.chunks(3).map(|names| format!("\n  --require {}", names.join(","))).collect()
}

/// The run in figures: requests, faults, recovery, and what became of the clients' data.
pub fn figures(verdict: &Verdict) -> Vec<String> {
    figures_with(verdict, None)
}

/// The same with the outages of a real system.
pub(crate) fn figures_with(verdict: &Verdict, outages: Option<&[Outage]>) -> Vec<String> {
    let outages = outages.filter(|_| verdict.counts.invoked > 0);
    let has_tests = verdict.properties.iter().any(|of| of.property == TESTS_PASS && of.promised.is_some());
    let always = match verdict.counts {
        Counts { invoked: 0, broadcasts, deliveries: deliveries @ 1.., cut_short: false, .. } => Some(format!(
            "{}, {}",
            counted(broadcasts, "broadcast", "broadcasts"),
            counted(deliveries, "delivery", "deliveries")
        )),
        Counts { invoked: 0, cut_short, .. }
            if has_tests || !cut_short && !matches!(verdict.outcome, Outcome::Nothing(_)) =>
        {
            None
        }
        _ => Some(happened(&verdict.counts)),
    };
    let always = always.into_iter().chain([faults(&verdict.counts)]);
    let disks =
        verdict.disk_profile().map(|profile| format!("disks: served by temblor, with the guarantees of {profile}"));
    always
        .chain(disks)
        .chain(outages.map_or_else(|| Vec::from_iter(recoveries(&verdict.counts)), super::outages::figures))
        .chain(visibility(verdict))
        .chain(unseen(verdict))
        .chain(strongest_isolation(verdict))
        .collect()
}

/// Whether to show a property: the user asked for it, or something could have broken it. If nodes report no deliveries, that they
/// "did not deliver" what they broadcast means nothing.
pub fn is_worth_a_line(property: &PropertyVerdict, counts: &Counts) -> bool {
    // Histories of others have no lives of nodes.
    if property.property == "survives" && property.exercised == 0 && property.judgement == Judgement::Valid {
        return false;
    }
    let asked_for = property.standing != Standing::NotPromised;
    // One line of the figures sums up the other isolation levels.
    if property.property == "recovers" || isolation::is_level(&property.property) {
        return asked_for;
    }
    // Log files leave liveness open, which one sentence says.
    if counts.invoked == 0 && property.judgement == Judgement::Unknown {
        return asked_for;
    }
    let is_told = counts.deliveries > 0 || property.property != "validity";
    asked_for || is_told && (property.judgement == Judgement::Invalid || property.exercised > 0)
}

/// The closing line, with the outcome in words, not only as a colour.
pub fn closing(verdict: &Verdict) -> String {
    let consistent = || {
        let models = verdict.classification.iter().filter(|model| !model.ends_with("none")).map(String::as_str);
        let models: Vec<&str> = models.collect();
        let has_untested_order = Promises::of(verdict).unexercised().iter().any(|name| ORDERS.contains(name));
        if models.is_empty() || has_untested_order || strongest_isolation(verdict).is_some() {
            String::new()
        } else {
            format!(" The deliveries are consistent with {} broadcast.", models.join(" and "))
        }
    };
    let text = match &verdict.outcome {
        Outcome::Clean if !is_tested(verdict) => {
            format!("OK, but untested: nothing in this history could have violated {}.", promised(verdict))
        }
        Outcome::Clean => match excused_losses::of_run(verdict) {
            Some(caveat) => format!("OK, but {caveat}. Every other promised property held{}.", unexercised(verdict)),
            None => format!("OK: every promised property held{}.{}", unexercised(verdict), consistent()),
        },
        Outcome::Violation => format!("VIOLATION of {}.", names(verdict)),
        Outcome::Inconclusive(reasons) => format!("INCONCLUSIVE: {}.", reasons.join("; ")),
        Outcome::Nothing(reason) => format!("NOTHING TO JUDGE: {reason}."),
    };
    wrap(&text, 0)
}

/// Turns "OK, but untested" into "nothing to judge".
pub(crate) fn fail_if_untested(verdict: &mut Verdict) {
    if verdict.outcome == Outcome::Clean && !is_tested(verdict) {
        verdict.outcome =
            Outcome::Nothing(format!("nothing in this history could have violated {}", promised(verdict)));
    }
}

/// The end of an OK's sentence, which names the promises that nothing could have violated.
fn unexercised(verdict: &Verdict) -> String {
    match Promises::of(verdict).unexercised()[..] {
        [] => String::new(),
        [name @ copies::PROPERTY] => format!(", but {name} is untested: no compared copy had changed"),
        [name] => format!(", but {name} is untested: nothing in this history could have violated it"),
        [ref names @ .., last] => {
            format!(
                ", but {} and {last} are untested: nothing in this history could have violated them",
                names.join(", ")
            )
        }
    }
}

/// Whether any promised property could have failed.
fn is_tested(verdict: &Verdict) -> bool {
    of_promises(verdict).any(|property| property.exercised > 0) || of_promises(verdict).next().is_none()
}

fn promised(verdict: &Verdict) -> String {
    listed(of_promises(verdict).map(|property| property.property.as_str()))
}

/// The promises whose checks show that a run has tested something. Without a fault, any first election gives a leader in the end.
fn of_promises(verdict: &Verdict) -> impl Iterator<Item = &PropertyVerdict> {
    let promised = verdict.properties.iter().filter(|property| property.standing == Standing::Promised);
    promised.filter(|property| match property.property.as_str() {
        "eventual-leadership" => !verdict.counts.bites.is_empty(),
        name => !IMPLIED.contains(&name),
    })
}

fn happened(counts: &Counts) -> String {
    let mut text = format!(
        "{} ({} acknowledged, {} refused, {} unknown)",
        counted(counts.invoked, "request", "requests"),
        counts.acknowledged,
        counts.failed,
        counts.indeterminate
    );
    if counts.broadcasts + counts.deliveries > 0 {
        let _ = write!(text, ", {}", counted(counts.deliveries, "delivery", "deliveries"));
    }
    if counts.cut_short {
        text.push_str("; the history is cut short");
    }
    wrap(&text, 0)
}

/// The verdict for display. Its file counts faults by class. Those that `--nemesis CLASS` leaves out, or whose class says
/// little about what happened, get their own counts.
pub(crate) fn with_named_faults(verdict: &Verdict, effects: &BTreeMap<(String, String), u64>) -> Verdict {
    let mut shown = verdict.clone();
    let bites = &mut shown.counts.bites;
    let has_own_count =
        |fault: &&FaultEntry| fault.is_added() || ["disk", "kill", "io", "clock"].contains(&fault.class);
    for fault in FAULTS.iter().filter(has_own_count).filter(|fault| fault.name != fault.class) {
        let own = effects.get(&(fault.class.to_owned(), fault.name.to_owned()));
        if let Some((own, of_class)) = own.zip(bites.get_mut(fault.class)) {
            *of_class = of_class.saturating_sub(*own);
            *bites.entry(fault.name.to_owned()).or_default() += own;
        }
    }
    bites.retain(|_, count| *count > 0);
    shown
}

fn faults(counts: &Counts) -> String {
    let bites: Vec<String> = counts.bites.iter().map(|(name, count)| format!("{name} {count}")).collect();
    match bites.as_slice() {
        [] => "faults that took effect: none recorded".to_owned(),
        bites => wrap(&format!("faults that took effect: {}", bites.join(", ")), 0),
    }
}

/// How long the service needed to recover after each fault.
fn recoveries(counts: &Counts) -> Option<String> {
    if counts.invoked < REQUESTS_MIN {
        return None;
    }
    let seen: Vec<_> = counts.recoveries.iter().filter(|(_, recoveries)| recoveries.seen > 0).collect();
    let longest = seen.iter().map(|(_, recoveries)| recoveries.longest_us).max()?;
    let medians: Vec<String> = seen.iter().map(|(fault, of)| format!("{fault} {}", ms(of.median_us))).collect();
    Some(wrap(&format!("back in service after: {} (medians; at most {})", medians.join(", "), ms(longest)), 0))
}

/// How long the clients' elements or messages took to become visible everywhere.
fn visibility(verdict: &Verdict) -> Option<String> {
    let visibility = verdict.statistics.as_ref()?.visibility.as_ref()?;
    let Visibility { stale, duplicated, stable_latencies, .. } = visibility;
    // An element that a node lacks in the end is not visible everywhere.
    let is_lacking = |of: &PropertyVerdict| of.property == "reads-complete" && of.judgement == Judgement::Invalid;
    let latencies = stable_latencies.as_ref().filter(|_| !verdict.properties.iter().any(is_lacking));
    let latencies = latencies.map(|latencies| {
        let Quantiles { median_us, p95_us, p99_us, longest_us, .. } = latencies;
        let [median, p95, p99, longest] = [median_us, p95_us, p99_us, longest_us].map(|us| ms(*us));
        format!("visible everywhere after: {median} (median), {p95} (95 %), {p99} (99 %), {longest} at most; ")
    });
    let text = format!("{}{}, {stale} stale, {duplicated} duplicated", latencies.unwrap_or_default(), lost(visibility));
    Some(wrap(&text, 0))
}

/// How many elements are gone, and how many only some nodes have.
fn lost(visibility: &Visibility) -> String {
    let Visibility { lost, gone, partly_missing, missing_at, .. } = visibility;
    let nodes = listed(missing_at.iter().map(String::as_str));
    match (gone, partly_missing) {
        (0, 0) => format!("{lost} lost"),
        (_, 0) => format!("{gone} lost on all nodes that were read"),
        (0, _) => format!("{partly_missing} missing at {nodes}"),
        _ => format!("{gone} lost on all nodes that were read, {partly_missing} more missing at {nodes}"),
    }
}

/// The acknowledged messages of logs that no poll returned.
fn unseen(verdict: &Verdict) -> Option<String> {
    let Polled { acknowledged, unseen } = verdict.statistics.as_ref()?.logs?;
    let messages = counted(acknowledged, "acknowledged message", "acknowledged messages");
    Some(wrap(&format!("never returned by a poll: {unseen} of {messages}"), 0))
}

/// The strongest isolation levels that held, and the anomalies that broke the next ones.
fn strongest_isolation(verdict: &Verdict) -> Option<String> {
    let held = isolation::classification(&verdict.properties);
    let next = isolation::weakest_broken(&verdict.properties)
        .into_iter()
        .filter_map(|level| Some(format!("; not {}, because of {}", level.property, level.witnesses.first()?.shape)));
    (!held.is_empty())
        .then(|| wrap(&format!("strongest isolation: {}{}", held.join(" and "), next.collect::<String>()), 0))
}

/// Microseconds as whole milliseconds, or with one decimal below ten.
pub(super) fn ms(us: u64) -> String {
    if us < 10_000 { format!("{}.{} ms", us / 1_000, us / 100 % 10) } else { format!("{} ms", us / 1_000) }
}

/// A line; the names of all properties take up this width.
fn property(property: &PropertyVerdict, outcome: &Outcome, width: usize) -> String {
    let (mark, rest) = match (&property.judgement, &property.standing) {
        (Judgement::Valid, Standing::NotPromised) => ("  -  ", "not promised, held".to_owned()),
        (Judgement::Valid, _) => {
            let checks = counted(property.exercised, "check", "checks");
            // Nothing is "ok" in a run that has no verdict.
            let (mark, held) = match (outcome, property.exercised) {
                (Outcome::Clean | Outcome::Violation, 0) if property.property == "recovers" => {
                    ("  ok ", "held, but no request was recorded after the heal".to_owned())
                }
                (Outcome::Clean | Outcome::Violation, 0) => {
                    ("  ok ", "held, but there was nothing to check".to_owned())
                }
                (Outcome::Clean | Outcome::Violation, _) => ("  ok ", format!("held ({checks})")),
                (_, 0) => ("  -  ", "nothing to check".to_owned()),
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

/// The first violations of a property. Isolation levels share their witnesses; `told` has those that were shown already.
fn violations<'v>(property: &'v PropertyVerdict, told: &mut Vec<&'v Witness>) -> String {
    let is_level = isolation::is_level(&property.property);
    let (known, new): (Vec<_>, Vec<_>) = property.witnesses.iter().partition(|of| is_level && told.contains(of));
    if is_level && new.is_empty() {
        return String::new();
    }
    let mut text = String::from("\n");
    for witness in new.iter().take(3) {
        line(&mut text, &wrap(&format!("{}: {}", property.property, witness.sentence), 0));
        let style = Style { charset: Charset::Ascii, colours: Colours::Without };
        text.extend(Cycle::of(witness).map(|cycle| cycle.text(style)));
        told.push(witness);
    }
    // A level keeps only one witness for each kind of anomaly.
    let shown = if is_level { known.len() + new.len().min(3) } else { (known.len() + new.len()).min(3) } as u64;
    if property.violations > shown {
        line(&mut text, &format!("... and {} more", property.violations - shown));
    }
    text
}

fn times(count: u64) -> String {
    if count == 1 { "violated once".to_owned() } else { format!("violated {count} times") }
}

fn line(text: &mut String, line: &str) {
    text.push_str(line.trim_end());
    text.push('\n');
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
            reason: None,
            exercised: 3,
            violations: 0,
            witnesses: Vec::new(),
        };
        let line = |outcome| super::property(&held, &outcome, 8);
        assert_eq!(line(Outcome::Clean), "  ok  survives held (3 checks)\n");
        for outcome in [Outcome::Nothing(String::new()), Outcome::Inconclusive(Vec::new())] {
            assert_eq!(line(outcome), "  -   survives no violation (3 checks)\n");
        }
    }
}
