//! Recovers: after the heal, every restarted node gets ready, no daemon keeps exiting, and all of the system serves
//! requests again.
//!
//! Only a history whose clients kept asking can show this; its header has `settle_us`. Each key, lock and log has to be
//! served again. If one stays unserved while a node is faulty, it may be gone with that node, so the property is
//! unknown. It is also unknown if the attempts were too few to prove anything. For programs that only log, [`outages`] takes the
//! place of requests.

mod exits;
mod outages;
mod parts;

use crate::ledger::Ledger;
use crate::ledger::faults::Moment;
use crate::ledger::nodes::VersionChange;
use crate::ledger::service::Period;
use crate::op::Node;
use crate::proof::{CitedOp, OpRef, Proof};
use crate::property::{Finding, HistoryEnd, NodeReport, Note, Property, listed};
use crate::tally::{Tally, ViolationKind};
use crate::text::seconds;

/// The name of the property.
pub(crate) const NAME: &str = "recovers";
/// How often the only node that serves may change after the heal.
const FAILOVERS_MAX: u64 = 1;

/// Checks `recovers`. The ledger records the requests, so only the exits of daemons are recorded here.
#[derive(Default)]
struct Recovers {
    exits: exits::Exits,
}

/// A checker of `recovers`.
pub(crate) fn recovers() -> Box<dyn Property> {
    Box::<Recovers>::default()
}

impl Property for Recovers {
    fn reported(&mut self, ledger: &Ledger, report: &NodeReport) {
        self.exits.record(ledger, report);
    }

    fn finish(self: Box<Self>, end: &HistoryEnd<'_>) -> Finding {
        let service = &end.ledger.service;
        let mut tally = Tally::new();
        let (Some(healed), Some(settle_us)) = (service.healed, end.settle_us) else {
            // Without a heal and a time to settle there is no deadline to miss. So it makes no difference whether the
            // host was busy or the history is cut short, and the finding is not one of liveness.
            let why = "the history does not show that clients kept asking after a heal";
            let unknown = end.promises.contains_key(NAME).then(|| why.to_owned());
            return Finding::of_safety(tally, 0).unknown_if_held(unknown);
        };
        let last_heal = service.last_heal().unwrap_or(healed);
        check_restarts(last_heal, &mut tally, end);

        let before_heal = service.of(Period::FaultFree).and(&service.of(Period::Faulty)).all();
        let after_heal = service.of(Period::Healed).all();
        // A system that never served was probably set up wrongly.
        if before_heal.succeeded > 0 && after_heal.asked > 0 && service.served(after_heal) == 0 {
            tally.add(None, ViolationKind::Independent, end.last.index, || {
                serves_nothing_proof(after_heal.asked, healed, end)
            });
        }

        let settle_ns = settle_us.saturating_mul(1_000);
        let unserved_doubt = check_unserved_parts(healed, settle_ns, &mut tally, end);
        let exits_doubt = self.exits.check(last_heal, settle_ns, &mut tally, end);
        let has_violation = tally.total() > 0;

        if service.is_first_start {
            // Many correct systems don't survive a fault in their first start. One shape lets users expect all such
            // failures.
            tally = tally.map(|proof| Proof { shape: super::survives::FIRST_START, ..proof });
        }

        let is_exercised = after_heal.asked > 0 || self.exits.has_any;
        let mut finding = end.finding_of_liveness(tally, u64::from(is_exercised));
        if !has_violation {
            // These are signs that the system has not fully recovered, but no proof. Only the first one is reported.
            finding = finding
                .unknown_if_held(partly_served(end))
                .unknown_if_held(unserved_doubt.or(exits_doubt))
                .unknown_if_held(unreadable_key(end))
                .unknown_if_held(node_without_reads(end));
        }
        finding = finding.worst(outages::check(end));

        // The verdict names the nodes that did not have to come back because their disks failed.
        Finding { note: end.excused().map(Note::Excused), ..finding.unknown_if_held(failed_ready_checks(end)) }
    }
}

/// Adds a violation for each correct node that did not come back from a restart.
fn check_restarts(last_heal: Moment, tally: &mut Tally<Proof>, end: &HistoryEnd<'_>) {
    for node in end.processes.iter().copied().filter(|node| !end.ledger.faulty(*node)) {
        if let Some((at, status)) = &end.ledger.nodes.get(node).gave_up {
            tally.add(None, ViolationKind::Independent, at.index, || failed_restart_proof(node, *at, status, end));
        } else if let Some(at) = end.ledger.service.unready.get(&node) {
            tally.add(None, ViolationKind::Independent, at.index, || never_ready_proof(node, *at, last_heal, end));
        }
    }
}

/// Names the nodes whose `ready` command fails in the end. That is no violation, because some commands only succeed at
/// a start.
fn failed_ready_checks(end: &HistoryEnd<'_>) -> Option<String> {
    let failed = &end.ledger.service.failed_checks;
    let (_, reason) = failed.first()?;
    let nodes = listed(failed.iter().map(|(node, _)| end.name(*node).to_owned()).collect());
    Some(format!("the `ready` command of {nodes} did not succeed again after the heal ({reason})"))
}

/// Names a node that the others may need, and that is not back.
fn unavailable_node(end: &HistoryEnd<'_>) -> Option<String> {
    let ledger = end.ledger;
    let is_missing = |node: &&Node| {
        let state = ledger.nodes.get(**node);
        let is_away = ledger.faulty(**node) || state.is_excused() || state.down.is_some();
        is_away && (ledger.members.has(**node) || ledger.members.is_changing(**node))
    };
    end.processes.iter().find(is_missing).map(|node| format!("{} is faulty", end.name(*node)))
}

/// Adds a violation for each key, lock or log that is provably no longer served. Returns a doubt about the first one
/// that is unserved without proof.
fn check_unserved_parts(
    healed: Moment,
    settle_ns: u64,
    tally: &mut Tally<Proof>,
    end: &HistoryEnd<'_>,
) -> Option<String> {
    let ledger = end.ledger;
    let unavailable_node = unavailable_node(end);
    let mut doubt = None;
    for part in parts::unserved(end) {
        // Keys are written again only at the very end, after the final reads. If the host was busy then, those writes
        // had no time.
        let was_host_busy = ledger.parts.rewrite.is_some_and(|rewrite| {
            part.first_failure_line() > rewrite.index && ledger.service.late_ns(rewrite.time, end.last.time) > 0
        });
        let excuse = unavailable_node
            .clone()
            .or(was_host_busy.then(|| "the harness or a node waited for a processor".to_owned()));
        match (part.proof(healed, settle_ns, end), excuse) {
            (Some(proof), None) => tally.add(None, ViolationKind::Independent, part.first_failure_line(), || proof),
            (Some(proof), Some(excuse)) => doubt = doubt.or(Some(format!("{}, but {excuse}", proof.sentence))),
            (None, _) => doubt = doubt.or_else(|| part.doubt(end)),
        }
    }
    doubt
}

/// Describes a system that served only reads or only writes after the heal.
fn partly_served(end: &HistoryEnd<'_>) -> Option<String> {
    let service = &end.ledger.service;
    let after_heal = service.of(Period::Healed);
    let mut kinds = [(after_heal.writes(), "write"), (after_heal.reads(), "read")].into_iter();
    let (_, kind) = kinds.find(|(replies, _)| replies.asked > 0 && service.served(*replies) == 0)?;
    let advice = latest_error(end).unwrap_or("--settle gives the system more time".to_owned());
    Some(format!("no {kind} succeeded after the heal ({advice})"))
}

/// Describes the first key that no client could read after the heal.
fn unreadable_key(end: &HistoryEnd<'_>) -> Option<String> {
    end.ledger.service.unread.first().map(|key| format!("no read of key {key} succeeded after the heal"))
}

/// The latest error of some node, if any has one. Nodes with failed disks are preferred.
fn latest_error(end: &HistoryEnd<'_>) -> Option<String> {
    let nodes = end.processes.iter().map(|node| (node, end.ledger.nodes.get(*node)));
    let nodes = nodes.filter_map(|(node, state)| Some((state.disk_fault.is_none(), *node, state.error.as_ref()?)));
    nodes.min().map(|(_, node, error)| format!("{}: {error}", end.name(node)))
}

/// Describes a correct node that was asked after the heal and served no read.
///
/// In many systems only the leader serves, so that is suspicious only if every initial member has served reads earlier.
/// Reads under faults could be due to changes of the leader, so they count only if the nodes are peers.
fn node_without_reads(end: &HistoryEnd<'_>) -> Option<String> {
    let service = &end.ledger.service;
    let correct = end.correct();
    let node = correct.iter().find(|node| service.read_after_heal.get(node) == Some(&false))?;
    // If the serving node of a real system kept changing after the heal, the system has no single leader.
    let are_peers = end.ledger.guarantees.is_some() && service.reader_changes > FAILOVERS_MAX;
    let error =
        end.ledger.nodes.get(*node).error.as_ref().map_or(String::new(), |error| format!("its last error: {error}; "));
    let mut initial_members =
        end.initial_replicas().filter(|node| correct.contains(node) || end.ledger.members.has_left(*node));
    let all_served_earlier = initial_members.all(|node| {
        service.read_before_faults.contains(&node) || are_peers && service.read_under_faults.contains(&node)
    });
    if !all_served_earlier {
        return None;
    }

    let name = end.name(*node);
    Some(format!(
        "{name} served no read after the heal, though every node did at first ({error}if it needs more time, raise \
         --settle)"
    ))
}

/// Explains that a restarted node never got ready.
fn never_ready_proof(node: Node, restarted: Moment, healed: Moment, end: &HistoryEnd<'_>) -> Proof {
    let name = end.name(node);
    let cited_ops = vec![
        CitedOp::known(restarted, "nemesis", format!("restarts {name}"), "it has to get ready"),
        cite_heal(healed, end),
        end.cite_end(format!("{name} is still not ready")),
    ];
    let state = end.ledger.nodes.get(node);
    let cause = state.next_version.or(state.version).map_or("restart", VersionChange::name);
    let sentence =
        format!("{name} was not ready {} after its {cause}{}", time_since(restarted, end), error_suffix(node, end));
    Proof { sentence, cited_ops, nodes: vec![node], messages: Vec::new(), shape: "never-ready", consequence_of: None }
}

/// Explains that a node which had a disk fault exited again when it was restarted after that fault.
fn failed_restart_proof(node: Node, exited: Moment, status: &str, end: &HistoryEnd<'_>) -> Proof {
    let name = end.name(node);
    let state = end.ledger.nodes.get(node);
    let disk_fault = state.disk_fault.as_ref().expect("only such a node gives up");
    let fault = &disk_fault.fault;
    let cited_ops = vec![
        CitedOp::known(disk_fault.at, name, format!("gets an error from {fault}"), "it may stop"),
        CitedOp::find(OpRef::Line(state.started), "the fault is over, so it has to come back"),
        CitedOp::known(exited, name, format!("exits ({status})"), "it stays down"),
    ];
    let sentence = format!("{name} did not come back when it was restarted after {fault}{}", error_suffix(node, end));
    Proof { sentence, cited_ops, nodes: vec![node], messages: Vec::new(), shape: "never-opens", consequence_of: None }
}

/// A node's last error, as a suffix for a sentence.
fn error_suffix(node: Node, end: &HistoryEnd<'_>) -> String {
    end.ledger.nodes.get(node).error.as_ref().map_or(String::new(), |error| format!(": {error}"))
}

/// Explains that none of the `asked` requests after the heal succeeded.
fn serves_nothing_proof(asked: u64, healed: Moment, end: &HistoryEnd<'_>) -> Proof {
    let mut cited_ops = vec![cite_heal(healed, end)];
    if let Some((first, last)) = end.ledger.service.failures {
        cited_ops.push(CitedOp::find(OpRef::Line(first.index), "the first attempt"));
        if first.index < last.index {
            cited_ops.push(CitedOp::find(OpRef::Line(last.index), "the last attempt"));
        }
    }
    cited_ops.push(end.cite_end("no request has succeeded since the heal".to_owned()));

    let errors = latest_error(end).map_or(String::new(), |errors| format!(" ({errors})"));
    // Final tests and the comparison of replicas may go on long after the last request.
    let until = end.ledger.service.failures.map_or(end.last, |(_, last)| last);
    let time = seconds(until.time.saturating_sub(healed.time));
    let sentence = format!("the system served none of {asked} requests in the {time} after the heal{errors}");
    Proof {
        sentence,
        cited_ops,
        nodes: end.correct(),
        messages: Vec::new(),
        shape: "serves-nothing",
        consequence_of: None,
    }
}

/// The heal as an op of a witness.
fn cite_heal(at: Moment, end: &HistoryEnd<'_>) -> CitedOp {
    let left_out_by_heal = end.ledger.nodes.iter().filter(|(_, state)| state.left_out_by_heal);
    let left_out_by_heal = Vec::from_iter(left_out_by_heal.map(|(node, _)| end.name(node).to_owned()));
    let exceptions =
        if left_out_by_heal.is_empty() { String::new() } else { format!(" but those of {}", listed(left_out_by_heal)) };
    CitedOp::known(at, "nemesis", format!("lifts all faults{exceptions}"), "the system has to come back")
}

/// The time from `begin` to the end of the history, in words.
fn time_since(begin: Moment, end: &HistoryEnd<'_>) -> String {
    seconds(end.last.time.saturating_sub(begin.time))
}
