//! What a run cost in messages, and how many of its requests succeeded.

use temblor_checkers::statistics::Availability;
use temblor_checkers::verdict::Verdict;
use temblor_workloads::plan::Plan;

use crate::cli::args::RunArgs;
use crate::host::text::counted;
use crate::store::record::RunRecord;
use crate::store::record::facts::Traffic;

/// The network cost of a broadcast: frames and bytes, including retransmissions and acknowledgements.
pub(super) struct Cost {
    /// Messages, or packets between machines.
    unit: &'static str,
    frames: u64,
    /// The size of the frames; `None` if services took part, because their messages have no known size.
    bytes: Option<u64>,
    requests: u64,
    /// What the cost is divided by, such as "per broadcast".
    per: &'static str,
    /// Reads that Maelstrom would not have asked for.
    extra_reads: u64,
}

impl Cost {
    /// The cost of a run; `None` if it had no requests, or no messages between nodes. `temblor test` counts as
    /// Maelstrom does: everything that clients do, with one last read for each node.
    pub(super) fn of(args: &RunArgs, plan: &Plan, run: &RunRecord) -> Option<Self> {
        let counts_as_maelstrom = args.wishes.may_miss;
        let verdict = run.verdict();
        let Traffic { mut frames, bytes, are_packets } = run.facts().traffic()?;
        if counts_as_maelstrom {
            // Maelstrom counts a service as a server too.
            frames += 2 * run.facts().served;
        }

        let asked_by_kind = verdict
            .statistics
            .iter()
            .flat_map(|statistics| statistics.availability.values().map(|counts| counts.asked));
        let mut extra_reads = 0;
        let (requests, per) = match verdict.counts.broadcasts {
            _ if counts_as_maelstrom => {
                let asked = requests(verdict).asked;
                if plan.workload == "broadcast" {
                    // Maelstrom waits and reads once; temblor reads until all is there, and such reads cost no
                    // messages.
                    extra_reads = asked.saturating_sub((plan.operations.len() + plan.nodes.len()) as u64);
                }
                (asked - extra_reads, "per operation (msgs-per-op)")
            }
            broadcasts @ 1.. => (broadcasts, "per broadcast"),
            _ => (asked_by_kind.sum::<u64>().max(verdict.counts.acknowledged), "per request"),
        };

        let unit = if are_packets { "packets" } else { "messages" };
        let bytes = (!counts_as_maelstrom).then_some(bytes);
        (requests > 0 && frames > 0).then_some(Self { unit, frames, bytes, requests, per, extra_reads })
    }
}

impl std::fmt::Display for Cost {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { unit, frames, bytes, requests, per, extra_reads } = self;
        let tenths = frames * 10 / requests;
        let size = bytes.map_or(String::new(), |bytes| format!(" and {} bytes", bytes / requests));
        write!(f, "{}.{} {unit}{size} {per}, {frames} in total", tenths / 10, tenths % 10)?;
        match extra_reads {
            0 => Ok(()),
            extra_reads => {
                write!(f, "; excluding {} spent polling for the final state", counted(extra_reads, "read", "reads"))
            }
        }
    }
}

/// The share of requests that succeeded, in words.
pub(super) fn available(verdict: &Verdict) -> String {
    let Availability { asked, ok } = requests(verdict);
    if asked == 0 {
        return "availability: unknown, because clients sent no requests".to_owned();
    }
    let percent = ok as f64 * 100.0 / asked as f64;
    format!("availability: {percent:.2} % ({ok} of {asked} requests succeeded)")
}

/// How many requests there were, and how many succeeded.
fn requests(verdict: &Verdict) -> Availability {
    let by_request = verdict.statistics.iter().flat_map(|statistics| statistics.availability.values());
    let (asked, ok) = by_request.fold((0, 0), |(asked, ok), counts| (asked + counts.asked, ok + counts.ok));
    // Registers have no statistics by kind of request.
    let (asked, ok) = if asked > 0 { (asked, ok) } else { (verdict.counts.invoked, verdict.counts.acknowledged) };
    Availability { asked, ok }
}
