//! Computes the statistics that Maelstrom's users expect: how long an element took to become visible everywhere, how
//! many were lost, stale or duplicated, and how many requests succeeded. The terms are those of Jepsen's set-full
//! checker.

use crate::ledger::Ledger;
use crate::ledger::elements::{Element, LatestReads};
use crate::ledger::reads::Reads;
use crate::ledger::requests::NEVER;
use crate::ledger::topics::Topics;
use crate::op::{Names, Node};
use crate::statistics::{Availability, Polled, Quantiles, Statistics, Visibility};

/// What became of an element, counting from when it was known: its request returned `ok`, or a read returned it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ElementOutcome {
    /// Some read began after all reads that lack the element, and returned it. Holds the latency in ns: the time from
    /// when the element was known until the last read that lacks it began.
    Stable(u64),
    /// A read that began after the element was known lacks it, and no later read returns it.
    Lost,
    /// No read shows whether the element is there.
    NeverRead,
}

/// The statistics of a history; `None` if clients only broadcast and never read.
pub(crate) fn statistics(ledger: &Ledger, names: &Names) -> Option<Statistics> {
    let counts = ledger.requests.counts.iter();
    let availability =
        counts.map(|(f, count)| (f.clone(), Availability { asked: count.asked, ok: count.ok })).collect();
    let visibility = ledger.reads.elements.are_read().then(|| visibility(&ledger.reads, names));
    let statistics = Statistics { visibility, logs: polled(&ledger.topics), availability };
    (statistics != Statistics::default()).then_some(statistics)
}

/// How many acknowledged messages of logs no poll returned; `None` if there were none to return.
fn polled(topics: &Topics) -> Option<Polled> {
    let entries = topics.topics.values().flat_map(|topic| topic.entries.values());
    let acknowledged = entries.filter(|entry| entry.acknowledged != NEVER);
    let mut polled = Polled::default();
    for entry in acknowledged {
        polled.acknowledged += 1;
        if !entry.is_polled {
            polled.unseen += 1;
        }
    }
    (polled.acknowledged > 0).then_some(polled)
}

/// Counts what became of each element that a client added or broadcast.
fn visibility(reads: &Reads, names: &Names) -> Visibility {
    let elements = &reads.elements;
    let final_reads = reads.last.iter().filter(|(_, read)| !read.is_overtaken);
    let final_reads: Vec<_> = final_reads.map(|(node, read)| (*node, read.asked, read.found.elements())).collect();

    let mut visibility = Visibility { duplicated: elements.repeated.len() as u64, ..Visibility::default() };
    let mut latencies = Vec::new();
    for (id, element) in elements.iter().filter(|(_, element)| element.asked != NEVER) {
        visibility.attempts += 1;

        // Compare the nodes' final reads. One lacks the element only if it began after the element was known to exist.
        let known_since_line = element.acknowledged.min(element.shown);
        let is_in_any_final_read = final_reads.iter().any(|(.., found)| found.contains(id.at()));
        let lacking =
            final_reads.iter().filter(|(_, asked, found)| known_since_line < *asked && !found.contains(id.at()));
        let lacking: Vec<Node> = lacking.map(|(node, ..)| *node).collect();
        if is_in_any_final_read && !lacking.is_empty() {
            visibility.partly_missing += 1;
            visibility.missing_at.extend(lacking.iter().map(|node| names.name(*node).to_owned()));
        } else if !lacking.is_empty() {
            visibility.gone += 1;
        }

        // Independently of that, classify the element by the latest reads with and without it.
        match outcome_of(element, elements.latest_reads(id)) {
            ElementOutcome::Stable(latency_ns) => {
                visibility.stale += u64::from(latency_ns > 0);
                latencies.push(latency_ns / 1_000);
            }
            ElementOutcome::Lost => visibility.lost += 1,
            ElementOutcome::NeverRead => visibility.never_read += 1,
        }
    }

    visibility.stable = latencies.len() as u64;
    latencies.sort_unstable();
    visibility.stable_latencies = quantiles(&latencies);
    visibility
}

fn outcome_of(element: &Element, LatestReads { present_ns, absent_ns }: LatestReads) -> ElementOutcome {
    match (present_ns, absent_ns) {
        (Some(_), None) => ElementOutcome::Stable(0),
        (Some(present), Some(absent)) if present > absent => {
            ElementOutcome::Stable(absent.saturating_sub(element.known_ns))
        }
        (_, Some(absent)) if element.known_ns < absent => ElementOutcome::Lost,
        _ => ElementOutcome::NeverRead,
    }
}

/// The quantiles of sorted numbers.
fn quantiles(sorted_us: &[u64]) -> Option<Quantiles> {
    let at = |percent: usize| sorted_us[(sorted_us.len() * percent / 100).min(sorted_us.len() - 1)];
    let least_us = *sorted_us.first()?;
    let longest_us = *sorted_us.last()?;
    Some(Quantiles { least_us, median_us: at(50), p95_us: at(95), p99_us: at(99), longest_us })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quantiles_are_those_of_jepsen() {
        assert_eq!(quantiles(&[]), None);
        let of = |count: u64| quantiles(&(0..count).collect::<Vec<_>>()).map(|q| [q.median_us, q.p95_us, q.p99_us]);
        assert_eq!(of(1), Some([0, 0, 0]));
        assert_eq!(of(4), Some([2, 3, 3]));
        assert_eq!(of(1_000), Some([500, 950, 990]));
    }
}
