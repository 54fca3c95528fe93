//! Recovers: after the heal, every restarted node gets ready, no daemon keeps exiting, and all of the system serves requests again.
//!
//! Only a history whose clients kept asking can show this; its first line has `settle_us`. A *part* of the system is one key, lock or
//! log. If a part stays unserved while a node is faulty, it may be gone with that node, so the property is unknown. It is also
//! unknown if the attempts were too few to prove anything.

mod exits;
mod parts;

use crate::ledger::Ledger;
use crate::ledger::faults::Moment;
use crate::ledger::nodes::VersionChange;
use crate::ledger::service::Period;
use crate::op::Node;
use crate::proof::{OpRef, Point, Proof};
use crate::property::{Ending, Finding, NodeReport, Property, Remark, listed};
use crate::tally::{Rank, Tally};
use crate::text::seconds;

/// The name of the property.
pub const NAME: &str = "recovers";
/// How often the only node that serves may change after the heal.
const FAILOVERS: u64 = 1;

#[derive(Default)]
struct Recovers {
    exits: exits::Exits,
}

/// A checker of `recovers`.
pub fn recovers() -> Box<dyn Property> {
    Box::<Recovers>::default()
}

impl Property for Recovers {
    fn reported(&mut self, ledger: &Ledger, report: &NodeReport) {
        self.exits.take(ledger, report);
    }

    fn finish(self: Box<Self>, end: &Ending<'_>) -> Finding {
        let service = &end.ledger.service;
        let mut tally = Tally::new();
        let (Some(healed), Some(settle_us)) = (service.healed, end.settle_us) else {
            // Nothing was owed by any time, so there is no obligation for a late or cut history to excuse.
            let why = "the history does not show that clients kept asking after a heal";
            let unknown = end.promises.contains_key(NAME).then(|| why.to_owned());
            return Finding::of_safety(tally, 0).or_unknown(unknown);
        };
        let last_heal = service.last_heal().unwrap_or(healed);
        for node in end.processes.iter().copied().filter(|node| !end.ledger.faulty(*node)) {
            match (&end.ledger.nodes.get(node).gave_up, service.unready.get(&node)) {
                (Some((at, status)), _) => tally.add(None, Rank::First, at.index, || gave_up(node, *at, status, end)),
                (None, Some(at)) => tally.add(None, Rank::First, at.index, || never_ready(node, *at, last_heal, end)),
                (None, None) => {}
            }
        }
        let before = service.of(Period::Calm).and(&service.of(Period::Faulty)).all();
        let after = service.of(Period::Healed).all();
        // A system that never served was probably set up wrongly.
        if before.succeeded > 0 && after.asked > 0 && service.served(after) == 0 {
            tally.add(None, Rank::First, end.last.index, || serves_nothing(after.asked, healed, end));
        }
        let settle_ns = settle_us.saturating_mul(1_000);
        let doubt_of_parts = unserved(healed, settle_ns, &mut tally, end);
        let doubt_of_exits = self.exits.judge(last_heal, settle_ns, &mut tally, end);
        let has_violation = tally.count(|_| true) > 0;
        if service.is_first_start {
            // Many correct systems don't survive a fault in their first start. One shape lets users expect all such failures.
            tally = tally.map(|proof| Proof { shape: super::survives::FIRST_START, ..proof });
        }
        let is_exercised = after.asked > 0 || self.exits.has_any;
        let mut finding = end.finding_of_liveness(tally, u64::from(is_exercised));
        if !has_violation {
            // Signs that the system is not quite back, but no proof. Only the first one is reported.
            finding = finding
                .or_unknown(partly_served(end))
                .or_unknown(doubt_of_parts.or(doubt_of_exits))
                .or_unknown(unread(end))
                .or_unknown(left_behind(end));
        }
        // The verdict names the nodes that did not have to come back because their disks failed.
        Finding { remark: end.excused().map(Remark::Excused), ..finding.or_unknown(failed_checks(end)) }
    }
}

/// Names the nodes whose `ready` command fails in the end. That is no violation, because some commands only succeed at a start.
fn failed_checks(end: &Ending<'_>) -> Option<String> {
    let failed = &end.ledger.service.failed_checks;
    let (_, reason) = failed.first()?;
    let nodes = listed(failed.iter().map(|(node, _)| end.name(*node).to_owned()).collect());
    Some(format!("the `ready` command of {nodes} did not succeed again after the heal ({reason})"))
}

/// A node that the others may need, and that is not back, in words.
fn missing(end: &Ending<'_>) -> Option<String> {
    let ledger = end.ledger;
    let is_missing = |node: &&Node| {
        let state = ledger.nodes.get(**node);
        let is_away = ledger.faulty(**node) || state.is_excused() || state.down.is_some();
        is_away && (ledger.members.has(**node) || ledger.members.is_changing(**node))
    };
    end.processes.iter().find(is_missing).map(|node| format!("{} is faulty", end.name(*node)))
}

/// Adds a violation for each part that is provably no longer served. Returns why the first other unserved part proves nothing.
fn unserved(healed: Moment, settle_ns: u64, tally: &mut Tally<Proof>, end: &Ending<'_>) -> Option<String> {
    let (ledger, missing) = (end.ledger, missing(end));
    let mut doubt = None;
    for part in parts::unserved(end) {
        // Keys are written again only at the very end, after the final reads. If the host was busy then, those writes had no time.
        let is_late = ledger.parts.rewrite.is_some_and(|rewrite| {
            part.began() > rewrite.index && ledger.service.late_ns(rewrite.time, end.last.time) > 0
        });
        let excuse = missing.clone().or(is_late.then(|| "the harness or a node waited for a processor".to_owned()));
        match (part.proof(healed, settle_ns, end), excuse) {
            (Some(proof), None) => tally.add(None, Rank::First, part.began(), || proof),
            (Some(proof), Some(excuse)) => doubt = doubt.or(Some(format!("{}, but {excuse}", proof.sentence))),
            (None, _) => doubt = doubt.or_else(|| part.doubt(end)),
        }
    }
    doubt
}

/// Describes a system that served only reads or only writes after the heal.
fn partly_served(end: &Ending<'_>) -> Option<String> {
    let service = &end.ledger.service;
    let after = service.of(Period::Healed);
    let mut kinds = [(after.writes(), "write"), (after.reads(), "read")].into_iter();
    let (_, what) = kinds.find(|(replies, _)| replies.asked > 0 && service.served(*replies) == 0)?;
    let advice = errors(end).unwrap_or("--settle gives the system more time".to_owned());
    Some(format!("no {what} succeeded after the heal ({advice})"))
}

/// Describes the first key that no client could read after the heal.
fn unread(end: &Ending<'_>) -> Option<String> {
    end.ledger.service.unread.first().map(|key| format!("no read of key {key} succeeded after the heal"))
}

/// The latest error of some node, if any has one. Those of nodes with failed disks come first.
fn errors(end: &Ending<'_>) -> Option<String> {
    let each = end.processes.iter().map(|node| (node, end.ledger.nodes.get(*node)));
    let each = each.filter_map(|(node, state)| Some((state.impairment.is_none(), *node, state.error.as_ref()?)));
    each.min().map(|(_, node, error)| format!("{}: {error}", end.name(node)))
}

/// Describes a correct node that was asked after the heal and served no read.
///
/// In many systems only the leader serves, so that is suspicious only if every initial member has served reads earlier. Reads under
/// faults could be due to changes of the leader, so they count only if the nodes are peers.
fn left_behind(end: &Ending<'_>) -> Option<String> {
    let (service, correct) = (&end.ledger.service, end.correct());
    let node = correct.iter().find(|node| service.read_after_heal.get(node) == Some(&false))?;
    // A real system (only that has guarantees) in which the serving node kept changing after the heal has no single leader.
    let are_peers = end.ledger.guarantees.is_some() && service.reader_changes > FAILOVERS;
    let error =
        end.ledger.nodes.get(*node).error.as_ref().map_or(String::new(), |error| format!("its last error: {error}; "));
    end.founders()
        .filter(|node| correct.contains(node) || end.ledger.members.has_left(*node))
        .all(|node| service.read_in_calm.contains(&node) || are_peers && service.read_under_faults.contains(&node))
        .then(|| format!("{} served no read after the heal, though every node did at first ({error}if it needs more time, raise --settle)", end.name(*node)))
}

fn never_ready(node: Node, restarted: Moment, healed: Moment, end: &Ending<'_>) -> Proof {
    let name = end.name(node);
    let points = vec![
        Point::known(restarted, "nemesis", format!("restarts {name}"), "it has to get ready"),
        heal(healed, end),
        end.last_point(format!("{name} is still not ready")),
    ];
    let state = end.ledger.nodes.get(node);
    let cause = state.next_version.or(state.version).map_or("restart", VersionChange::name);
    let sentence = format!("{name} was not ready {} after its {cause}{}", since(restarted, end), error_of(node, end));
    Proof { sentence, points, nodes: vec![node], messages: Vec::new(), shape: "never-ready", consequence_of: None }
}

fn gave_up(node: Node, exited: Moment, status: &str, end: &Ending<'_>) -> Proof {
    let (name, state) = (end.name(node), end.ledger.nodes.get(node));
    let impairment = state.impairment.as_ref().expect("only such a node gives up");
    let fault = &impairment.fault;
    let points = vec![
        Point::known(impairment.at, name, format!("gets an error from {fault}"), "it may stop"),
        Point::find(OpRef::Line(state.started), "the fault is over, so it has to come back"),
        Point::known(exited, name, format!("exits ({status})"), "it stays down"),
    ];
    let sentence = format!("{name} did not come back when it was restarted after {fault}{}", error_of(node, end));
    Proof { sentence, points, nodes: vec![node], messages: Vec::new(), shape: "never-opens", consequence_of: None }
}

fn error_of(node: Node, end: &Ending<'_>) -> String {
    end.ledger.nodes.get(node).error.as_ref().map_or(String::new(), |error| format!(": {error}"))
}

fn serves_nothing(asked: u64, healed: Moment, end: &Ending<'_>) -> Proof {
    let mut points = vec![heal(healed, end)];
    if let Some((first, last)) = end.ledger.service.failures {
        points.push(Point::find(OpRef::Line(first.index), "the first attempt"));
        points.extend((first.index < last.index).then(|| Point::find(OpRef::Line(last.index), "the last attempt")));
    }
    points.push(end.last_point("no request has succeeded since the heal".to_owned()));
    let errors = errors(end).map_or(String::new(), |errors| format!(" ({errors})"));
    // Final tests and the comparison of replicas may go on long after the last request.
    let until = end.ledger.service.failures.map_or(end.last, |(_, last)| last);
    let time = seconds(until.time.saturating_sub(healed.time));
    let sentence = format!("the system served none of {asked} requests in the {time} after the heal{errors}");
    Proof {
        sentence,
        points,
        nodes: end.correct(),
        messages: Vec::new(),
        shape: "serves-nothing",
        consequence_of: None,
    }
}

fn heal(at: Moment, end: &Ending<'_>) -> Point {
    let left = end.ledger.nodes.iter().filter(|(_, state)| state.unhealed);
    let left = Vec::from_iter(left.map(|(node, _)| end.name(node).to_owned()));
    let but = if left.is_empty() { String::new() } else { format!(" but those of {}", listed(left)) };
    Point::known(at, "nemesis", format!("lifts all faults{but}"), "the system has to come back")
}

fn since(begin: Moment, end: &Ending<'_>) -> String {
    seconds(end.last.time.saturating_sub(begin.time))
}
