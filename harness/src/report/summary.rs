//! Formats a verdict for the terminal, in 80 columns: the run in figures, one line per property, the violations, and a
//! closing line.
//!
//! A property that did not hold is only a violation if the system promises it in this run. An OK names the promises
//! that are untested.

mod properties;
mod witnesses;

use std::fmt::Write as _;

use temblor_checkers::isolation;
use temblor_checkers::statistics::{Polled, Quantiles, Visibility};
use temblor_checkers::tested::Tested;
use temblor_checkers::verdict::{Counts, Judgement, Outcome, PropertyVerdict, Standing, Verdict};
use temblor_workloads::faults::{FAULTS, FaultEntry};

use crate::host::text::{counted, listed, verdict_first, wrap};
use crate::store::ranking::names;
use crate::systems::daemons::test_commands::TESTS_PASS;

/// The orders by which broadcast is classified.
const ORDERS: [&str; 4] = ["fifo-order", "causal-order", "total-order", "gap-free-order"];
/// With fewer requests, the time to recover is mostly the wait for the next one.
const REQUESTS_MIN: u64 = 20;

/// The whole verdict: a summary of the run, each property, the violations, and a closing line. `setup` has lines on the
/// nodes. `promises_line` is the line that the user could add to a description, to promise what did not hold.
pub(crate) fn in_full(verdict: &Verdict, setup: &str, promises_line: Option<&str>) -> String {
    let body =
        properties::all(verdict) + &how_to_require(verdict, promises_line) + &witnesses::of_each_property(verdict);
    with_verdict_and_figures(verdict, setup, &body)
}

/// The verdict at the end of a run: one line for what nobody promised, and only the first violation's witness.
pub(crate) fn in_brief(verdict: &Verdict, setup: &str) -> String {
    let body = properties::promised(verdict) + &witnesses::first(verdict);
    with_verdict_and_figures(verdict, setup, &body)
}

/// Puts the verdict and the run's figures above `body`.
fn with_verdict_and_figures(verdict: &Verdict, setup: &str, body: &str) -> String {
    let mut text = setup.to_owned();
    for figure in figures(verdict) {
        push_line(&mut text, &figure);
    }
    verdict_first(&closing(verdict), &format!("{text}\n{body}"))
}

/// How to turn the properties that did not hold, and that nobody promised, into violations. Empty if there are none.
fn how_to_require(verdict: &Verdict, promises_line: Option<&str>) -> String {
    let unpromised = unpromised(verdict);
    if unpromised.is_empty() {
        return String::new();
    }
    if let Some(setting) = promises_line {
        return format!("\nTo treat these as violations, set this under [promises]:\n  {}\n", wrap(setting, 4));
    }
    let flags: String = unpromised.chunks(3).map(|names| format!("  --require {}\n", names.join(","))).collect();
    format!("\nTo require these properties instead of the promised ones, use:\n{flags}")
}

/// The properties that did not hold, and that nobody promised.
pub(crate) fn unpromised(verdict: &Verdict) -> Vec<&str> {
    let broken = verdict
        .properties
        .iter()
        .filter(|property| property.standing == Standing::NotPromised && property.judgement == Judgement::Invalid);
    broken.filter(|property| is_worth_a_line(property, &verdict.counts)).map(|property| &*property.property).collect()
}

/// The run in figures: requests, faults, recovery, and what became of the clients' data.
pub(crate) fn figures(verdict: &Verdict) -> Vec<String> {
    let mut figures = Vec::from_iter(activity_line(verdict));
    figures.push(effective_faults_line(&verdict.counts));
    if !verdict.counts.left_out.is_empty() {
        let names = verdict.counts.left_out.join(", ");
        figures.push(wrap(&format!("left out of the heal, and not checked in the end: {names}"), 0));
    }
    if let Some(profile) = verdict.disk_profile() {
        figures.push(format!("disks: served by temblor, with the guarantees of {profile}"));
    }

    match &verdict.outages {
        Some(outages) if verdict.counts.invoked > 0 => figures.extend(super::outages::figures(outages)),
        _ => figures.extend(recovery_line(&verdict.counts)),
    }

    figures.extend(visibility_line(verdict));
    figures.extend(unpolled_messages(verdict));
    figures.extend(strongest_isolation(verdict));
    figures
}

/// How many requests or messages the run had; `None` if it needed none.
fn activity_line(verdict: &Verdict) -> Option<String> {
    let counts = &verdict.counts;
    if counts.invoked > 0 {
        return Some(request_counts(counts));
    }
    if counts.deliveries > 0 && !counts.cut_short {
        let broadcasts = counted(counts.broadcasts, "broadcast", "broadcasts");
        return Some(format!("{broadcasts}, {}", counted(counts.deliveries, "delivery", "deliveries")));
    }

    // "0 requests" is only worth saying of a history that is cut short or has nothing to judge, and never if the run
    // consists of the user's own tests.
    let has_tests =
        verdict.properties.iter().any(|property| property.property == TESTS_PASS && property.promised.is_some());
    let is_incomplete = counts.cut_short || matches!(verdict.outcome, Outcome::Nothing(_));
    (is_incomplete && !has_tests).then(|| request_counts(counts))
}

/// Whether to show a property: the user asked for it, or something could have broken it.
pub(crate) fn is_worth_a_line(property: &PropertyVerdict, counts: &Counts) -> bool {
    // That no node crashed means nothing in another tool's history, which records no starts and exits.
    if property.property == "survives" && property.exercised == 0 && property.judgement == Judgement::Valid {
        return false;
    }

    // Only requests or fresh messages can show that a system works again.
    if property.property == "recovers"
        && property.judgement == Judgement::Valid
        && property.exercised + counts.invoked == 0
        && property.reason.is_none()
    {
        return false;
    }

    let asked_for = property.standing != Standing::NotPromised;
    // One line of the figures sums up the other isolation levels.
    if property.property == "recovers" || isolation::is_level(&property.property) {
        return asked_for;
    }
    // A history without requests comes from log files. Those leave liveness unknown, which one sentence says elsewhere.
    if counts.invoked == 0 && property.judgement == Judgement::Unknown {
        return asked_for;
    }
    // If nodes report no deliveries at all, that they "did not deliver" what they broadcast means nothing.
    let is_meaningful = counts.deliveries > 0 || property.property != "validity";
    asked_for || is_meaningful && (property.judgement == Judgement::Invalid || property.exercised > 0)
}

/// The closing line, with the outcome in words, not only as a colour.
pub fn closing(verdict: &Verdict) -> String {
    let text = match &verdict.outcome {
        Outcome::Clean => return passed(verdict),
        Outcome::Violation => format!("VIOLATION of {}.", names(verdict)),
        Outcome::Inconclusive(reasons) => format!("INCONCLUSIVE: {}.", reasons.join("; ")),
        Outcome::Nothing(reason) => format!("NOTHING TO JUDGE: {reason}."),
    };
    wrap(&text, 0)
}

/// The closing line of a run that is OK, and a line with its untested promises if it has any.
fn passed(verdict: &Verdict) -> String {
    let promises = Tested::of(verdict);
    let untested = promises.untested();
    let result = match untested[..] {
        [] => "every promised property held",
        _ if promises.is_nothing_tested() => "no promise was violated",
        _ => "every tested promise held",
    };
    let mut text = wrap(&format!("OK: {result}.{}", broadcast_classification(verdict)), 0);
    if !untested.is_empty() {
        text += &format!("\n{}", wrap(&format!("untested: {}", untested.join(", ")), 2));
    }
    text
}

/// The sentence that names the kinds of broadcast that the deliveries fit. Empty if there are none, if a promised
/// order is untested, or if the run is about transactions.
fn broadcast_classification(verdict: &Verdict) -> String {
    let models = verdict.classification.iter().filter(|model| !model.ends_with("none")).map(String::as_str);
    let models: Vec<&str> = models.collect();
    let has_untested_order = Tested::of(verdict).untested().iter().any(|name| ORDERS.contains(name));
    if models.is_empty() || has_untested_order || strongest_isolation(verdict).is_some() {
        return String::new();
    }
    format!(" The deliveries are consistent with {} broadcast.", models.join(" and "))
}

fn request_counts(counts: &Counts) -> String {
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

/// A copy of the verdict for display. The stored one counts the faults that took effect by class, such as `disk`. The
/// copy moves some of them to their own names, such as `power-failure`.
pub(crate) fn with_named_faults(verdict: &Verdict) -> Verdict {
    let mut shown = verdict.clone();
    let effective_faults = &mut shown.counts.hits;
    for fault in FAULTS.iter().filter(|fault| has_own_count(fault)) {
        let own_count = verdict.effects.get(&(fault.class.to_owned(), fault.name.to_owned()));
        if let Some((own_count, class_count)) = own_count.zip(effective_faults.get_mut(fault.class)) {
            *class_count = class_count.saturating_sub(*own_count);
            *effective_faults.entry(fault.name.to_owned()).or_default() += own_count;
        }
    }
    effective_faults.retain(|_, count| *count > 0);
    shown
}

/// Whether a fault is shown under its own name: `--nemesis CLASS` leaves it out because it was added later, or its
/// class says little about what happened.
fn has_own_count(fault: &FaultEntry) -> bool {
    fault.name != fault.class && (fault.is_only_by_name() || ["disk", "kill", "io", "clock"].contains(&fault.class))
}

fn effective_faults_line(counts: &Counts) -> String {
    let effective_faults = &counts.hits;
    if effective_faults.is_empty() {
        return "faults that took effect: none recorded".to_owned();
    }
    let parts: Vec<String> = effective_faults.iter().map(|(name, count)| format!("{name} {count}")).collect();
    wrap(&format!("faults that took effect: {}", parts.join(", ")), 0)
}

/// How long the service needed to recover after each fault.
fn recovery_line(counts: &Counts) -> Option<String> {
    if counts.invoked < REQUESTS_MIN {
        return None;
    }

    // `seen` counts the recoveries that were measured after each kind of fault.
    let measured: Vec<_> = counts.recoveries.iter().filter(|(_, recoveries)| recoveries.seen > 0).collect();
    let longest = measured.iter().map(|(_, recoveries)| recoveries.longest_us).max()?;
    let medians: Vec<String> =
        measured.iter().map(|(fault, times)| format!("{fault} {}", ms(times.median_us))).collect();
    let mut text = format!("back in service after: {}", medians.join(", "));
    if measured.iter().any(|(_, recoveries)| recoveries.seen > 1) {
        let _ = write!(text, " (medians; at most {})", ms(longest));
    }
    Some(wrap(&text, 0))
}

/// How long the clients' elements or messages took to become visible everywhere.
fn visibility_line(verdict: &Verdict) -> Option<String> {
    let visibility = verdict.statistics.as_ref()?.visibility.as_ref()?;
    let Visibility { stale, duplicated, stable_latencies, .. } = visibility;
    // Leave out the latencies if a node lacks an element in the end, since that never became visible everywhere.
    let is_incomplete = verdict
        .properties
        .iter()
        .any(|property| property.property == "reads-complete" && property.judgement == Judgement::Invalid);
    let mut text = String::new();
    if !is_incomplete && let Some(latencies) = stable_latencies {
        let Quantiles { median_us, p95_us, p99_us, longest_us, .. } = latencies;
        let [median, p95, p99, longest] = [median_us, p95_us, p99_us, longest_us].map(|us| ms(*us));
        text = format!("visible everywhere after: {median} (median), {p95} (95 %), {p99} (99 %), {longest} at most; ");
    }

    text += &format!("{}, {stale} stale, {duplicated} duplicated", lost_elements(visibility));
    Some(wrap(&text, 0))
}

/// How many elements are gone, and how many only some nodes have.
fn lost_elements(visibility: &Visibility) -> String {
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
fn unpolled_messages(verdict: &Verdict) -> Option<String> {
    let Polled { acknowledged, unseen } = verdict.statistics.as_ref()?.logs?;
    let messages = counted(acknowledged, "acknowledged message", "acknowledged messages");
    Some(wrap(&format!("never returned by a poll: {unseen} of {messages}"), 0))
}

/// The strongest isolation levels that held, and the anomalies that broke the next ones.
fn strongest_isolation(verdict: &Verdict) -> Option<String> {
    let held = isolation::classification(&verdict.properties);
    if held.is_empty() {
        return None;
    }

    let next = isolation::weakest_broken(&verdict.properties)
        .into_iter()
        .filter_map(|level| Some(format!("; not {}, because of {}", level.property, level.witnesses.first()?.shape)));
    Some(wrap(&format!("strongest isolation: {}{}", held.join(" and "), next.collect::<String>()), 0))
}

/// Microseconds as whole milliseconds, or with one decimal below ten.
pub(super) fn ms(us: u64) -> String {
    if us < 10_000 { format!("{}.{} ms", us / 1_000, us / 100 % 10) } else { format!("{} ms", us / 1_000) }
}

fn push_line(text: &mut String, line: &str) {
    text.push_str(line.trim_end());
    text.push('\n');
}

#[cfg(test)]
mod tests {
    use temblor_checkers::verdict::{Counts, Recoveries};

    #[test]
    fn a_single_recovery_is_not_called_a_median() {
        let line = |seen, longest_us| {
            let kill = Recoveries { seen, unseen: 0, median_us: 20_000, longest_us };
            let counts = Counts { invoked: 100, recoveries: [("kill".to_owned(), kill)].into(), ..Counts::default() };
            super::recovery_line(&counts).unwrap()
        };
        assert_eq!(line(1, 20_000), "back in service after: kill 20 ms");
        assert_eq!(line(3, 50_000), "back in service after: kill 20 ms (medians; at most 50 ms)");
    }
}
