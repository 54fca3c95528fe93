//! Writes the notes about a run's logs, which help the user to fix a pattern that matches nothing.
//!
//! The description gives each daemon patterns for its log lines, each for one kind of event (its key), such as
//! `deliver`. Teardown calls `notes_on_logs` once, after all logs have been read.

use super::LogCollector;
use crate::config::flushed::Flushed;
use crate::executor::processes::Setup;
use crate::store::event_logs::matches::Matches;

/// Notes about what was read from the logs, and about the patterns that no line has matched.
///
/// `logging_daemons` has, for each node, the positions in the description of its daemons that have patterns.
pub(in crate::executor::processes) fn notes_on_logs(
    collector: &mut LogCollector,
    setup: &Setup<'_>,
    logging_daemons: &[Vec<usize>],
) -> Vec<String> {
    // Begin with the lines that matched but could not be used, and with a `probe` command that failed.
    let mut notes: Vec<String> = collector.skip_reasons.values().cloned().collect();
    notes.extend(collector.probes.failure.clone());
    let Some(real) = &setup.launch.real else { return notes };

    // Some runs read only claims to lead from the logs, and need fewer details.
    let collects_all_events = collector.events.is_some();

    for (position, daemon) in real.description.process.iter().enumerate() {
        let log_files = format!("{}.{}", daemon.name, if collects_all_events { "*log" } else { "log" });
        let flushes = collector.flushes.get(&position).copied().unwrap_or_default();
        let match_stats = collector.match_stats_of(position, daemon);

        // Say what has matched on each node that runs this daemon.
        for (node, name) in setup.plan.nodes.iter().enumerate() {
            if collects_all_events && logging_daemons[node].contains(&position) {
                notes.push(format!("{name}: nodes/{name}.{log_files}, {}", match_stats.of_node(node)));
            }
        }

        if daemon.flushed == Some(Flushed::AtOnce) && flushes.shows_buffering() {
            notes.push(format!(
                "{} has `flushed = true`, but its lines came in batches, so it counts as buffered",
                daemon.name
            ));
        }
        if matches!(daemon.flushed, Some(Flushed::Within(_))) && flushes.delay_us(daemon.flushed).is_none() {
            notes.push(format!("{} wrote its lines only at its exit, so it counts as buffered", daemon.name));
        }

        notes.extend(notes_on_unmatched(match_stats, &log_files, collects_all_events));
    }
    notes
}

/// Notes on the patterns of one daemon that no line in its `log_files` has matched.
fn notes_on_unmatched(match_stats: &Matches, log_files: &str, collects_all_events: bool) -> Vec<String> {
    let mut notes = Vec::new();
    for (key, hint) in match_stats.unmatched() {
        let has_other_pattern_matched = match_stats.has(key);
        if !has_other_pattern_matched {
            let advice = if collects_all_events { ", and check that the program flushes its lines" } else { "" };
            notes.push(format!("{hint}; compare it with nodes/*.{log_files}{advice}"));
        } else if collects_all_events {
            // For claims to lead alone, one matching pattern is enough: a description may have one for each version of
            // its program.
            notes.push(format!("{hint}; other patterns of `{}` matched", key.name()));
        }
    }
    notes
}
