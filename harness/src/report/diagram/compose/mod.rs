//! Turns the evidence into a diagram: events become rows in the order of time, frames become arrows between rows, and faults
//! become spans over them.

mod answers;
mod blamed;
mod cluster;
mod kinds;
mod ops;
mod troubles;
mod ways;

use temblor_checkers::verdict::Witness;

use super::diagnosis::{Diagnosis, Observations};
use super::evidence::{Evidence, OpMeaning, RelevantOp};
use super::frames::Frames;
use super::passage::{self, Passage};
use super::traffic::{Traffic, UNTOUCHED};
use super::{Cluster, Diagram, Fate, Row, calls, lanes, machines};
use crate::host::sort::SortCold;
use crate::store::roster::Roster;

/// The most rows of a diagram; rows that are not steps are dropped first.
const ROWS_MAX: usize = 48;

/// The source of a row, used while rows are added and removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Origin {
    /// An op, as a position in [`Evidence::seen`].
    Op(usize),
    /// The beginning of a fault, as a position in [`Evidence::faults`].
    Begin(usize),
    /// Its end.
    End(usize),
    /// A frame leaves, as a position in the list of passages.
    Leaves(usize),
    /// It arrives, or is lost.
    Arrives(usize),
    /// A node becomes a member.
    Joined,
}

/// A row with its source.
struct Entry {
    origin: Origin,
    row: Row,
}

/// The diagram under construction.
struct Scene<'a> {
    property: &'a str,
    witness: &'a Witness,
    evidence: &'a Evidence,
    frames: &'a Frames,
    roster: &'a Roster,
    /// The faults that the words above the drawing name, as positions in [`Evidence::faults`]. They and their nodes are drawn.
    blamed: &'a [usize],
    lanes: Vec<usize>,
    entries: Vec<Entry>,
    passages: Vec<Passage>,
    ways: Vec<Way>,
}

/// An arrow, while rows are added and removed.
struct Way {
    /// The rows where it begins and ends.
    rows: (Origin, Origin),
    /// The lanes.
    lanes: (usize, usize),
    fate: Fate,
    carries: String,
    why: String,
}

/// The diagram of a witness of a property.
pub fn compose(
    property: &str,
    witness: &Witness,
    evidence: &Evidence,
    frames: &Frames,
    traffic: Option<&Traffic>,
) -> Diagram {
    let material = Material { property, witness, evidence, frames, traffic, roster: &Roster::default() };
    compose_with(material, &Diagnosis::new(material, &Observations::default(), None))
}

/// A witness, and what is known about its run.
#[derive(Clone, Copy)]
pub(crate) struct Material<'a> {
    pub property: &'a str,
    pub witness: &'a Witness,
    pub evidence: &'a Evidence,
    pub frames: &'a Frames,
    pub traffic: Option<&'a Traffic>,
    pub roster: &'a Roster,
}

/// The diagram of a witness that follows its diagnosis, with the sentences and tables around it.
pub(crate) fn compose_with(material: Material<'_>, diagnosis: &Diagnosis) -> Diagram {
    let Material { witness, evidence, traffic, .. } = material;
    // A story shows a run in which nothing went wrong.
    let is_violation = witness.shape != "story" && !witness.shape.is_empty();
    let opening = if is_violation { diagnosis.opening(material) } else { None };
    let followed = if is_violation { diagnosis.followed() } else { &[] };
    let mut blamed = Vec::from_iter(followed.iter().map(|suspect| suspect.position));
    blamed.sort_unstable();
    let faults = Vec::from_iter(blamed.iter().map(|at| &evidence.faults[*at]));

    let mut diagram = arrange(material, &blamed).into_diagram();
    if let Some(traffic) = traffic {
        diagram.tables.extend(traffic.table(&evidence.nodes));
        diagram.obstacles = traffic.causes(evidence);
        diagram.advice = traffic.advice();
    }

    let is_shrunk = opening.as_ref().is_some_and(|opening| opening.has_cleared_faults);
    let of_calls = calls::sentences(&if is_shrunk { faults.clone() } else { calls::shown(witness, evidence, &blamed) });
    // The trace does not show what became of a call.
    diagram.obstacles.retain(|sentence| of_calls.is_empty() || !sentence.ends_with(UNTOUCHED));
    diagram.obstacles.splice(..0, [of_calls, machines::sentences(&faults)].concat());
    diagram.tables.extend(machines::table(&faults));
    diagram.cluster.opening = opening;
    diagram
}

fn arrange<'a>(material: Material<'a>, blamed: &'a [usize]) -> Scene<'a> {
    let Material { property, witness, evidence, frames, traffic, roster } = material;
    let concerned = lanes::concerned(witness, evidence);
    let of_traffic = traffic.map_or_else(Vec::new, |traffic| traffic.passages(evidence));
    let shown = calls::shown(witness, evidence, blamed);
    let of_calls = Vec::from_iter(shown.into_iter().flat_map(|fault| calls::passages(fault, &evidence.nodes)));
    let victims = blamed.iter().flat_map(|at| evidence.faults[*at].victims());
    let hit = Vec::from_iter(of_calls.iter().flat_map(|way| [way.from, way.to]).chain(victims));
    let lanes = lanes::choose(witness, evidence, frames, (&of_traffic, &hit), roster);
    let (passages, entries, ways) = (passage::all(evidence, frames, &concerned), Vec::new(), Vec::new());
    let mut scene = Scene { property, witness, evidence, frames, roster, blamed, lanes, entries, passages, ways };
    scene.add_ops();
    scene.add_events();
    scene.sort();
    scene.choose_passages();
    scene.passages.extend(of_traffic);
    scene.add_faults();
    scene.passages.extend(of_calls);
    scene.add_joins();
    scene.sort();
    scene.add_passages();
    scene.sort();
    scene.merge_kills();
    scene.shorten();
    scene
}

impl Scene<'_> {
    /// Sorts by time. In virtual time many events have the same time: then the order of the file counts, frames come after what
    /// nodes did, and the end of a node comes after the frames that it had sent.
    fn sort(&mut self) {
        let kill = |at: usize| self.evidence.faults[at].f == "kill";
        let exits: Vec<&RelevantOp> =
            self.evidence.seen.iter().filter(|seen| matches!(seen.what, OpMeaning::Exits(_))).collect();
        let key = |entry: &Entry| match entry.origin {
            Origin::Op(at) => {
                let seen = &self.evidence.seen[at];
                let lives_again =
                    |exit: &&RelevantOp| (exit.node, exit.time) == (seen.node, seen.time) && exit.index < seen.index;
                let place = match seen.what {
                    OpMeaning::Exits(_) => 2,
                    _ if exits.iter().any(lives_again) => 3,
                    _ => 0,
                };
                (entry.row.time, place, seen.index)
            }
            Origin::Begin(at) => (entry.row.time, if kill(at) { 2 } else { 0 }, self.evidence.faults[at].began.0),
            Origin::End(at) => (entry.row.time, 0, self.evidence.faults[at].ended.map_or(0, |(index, _)| index)),
            Origin::Leaves(at) | Origin::Arrives(at) => (entry.row.time, 1, at as u64),
            Origin::Joined => (entry.row.time, 0, u64::MAX),
        };
        let mut entries = std::mem::take(&mut self.entries);
        entries.sort_cold_by_key(key);
        self.entries = entries;
    }

    /// Removes rows while there are too many: first lost frames and the actions of other nodes, but never steps or faults.
    fn shorten(&mut self) {
        while self.entries.len() > ROWS_MAX {
            let lost = |entry: &Entry| matches!(entry.origin, Origin::Arrives(_) | Origin::Leaves(_));
            let op = |entry: &Entry| matches!(entry.origin, Origin::Op(_)) && entry.row.step.is_none();
            let Some(at) = self.entries.iter().rposition(lost).or_else(|| self.entries.iter().rposition(op)) else {
                return;
            };
            self.entries.remove(at);
        }
    }

    fn into_diagram(self) -> Diagram {
        let (arrows, spans) = (self.drawn_arrows(), self.spans());
        let cluster = Cluster { row_kinds: self.row_kinds(), ..self.cluster() };
        let (orders, arrangement, holders) = (self.orders(), self.arrangement(), self.holders());
        let name = |node: usize| self.evidence.nodes[node].clone();
        let others = (0..self.evidence.nodes.len()).filter(|node| !self.lanes.contains(node)).map(name).collect();
        let lanes = self.lanes.iter().copied().map(name).collect();
        let rows = self.entries.into_iter().map(|entry| entry.row).collect();
        let (tables, suspicion) = (self.evidence.tables.clone(), self.evidence.suspicion.clone());
        Diagram {
            lanes,
            others,
            rows,
            arrows,
            spans,
            orders,
            arrangement,
            holders,
            tables,
            suspicion,
            cluster,
            ..Diagram::default()
        }
    }

    /// From the first step to the last, ns.
    fn window(&self) -> (u64, u64) {
        let faults = self.witness.steps.iter().filter(|step| !super::is_fault(step, &self.evidence.steps));
        let times: Vec<u64> = faults.map(|step| step.time).collect();
        (times.iter().min().copied().unwrap_or(0), times.iter().max().copied().unwrap_or(0))
    }

    fn step(&self, index: u64) -> Option<usize> {
        self.witness.steps.iter().position(|step| step.index == index).map(|at| at + 1)
    }

    fn lane(&self, node: usize) -> Option<usize> {
        self.lanes.iter().position(|lane| *lane == node)
    }

    fn find(&self, origin: Origin) -> Option<usize> {
        self.entries.iter().position(|entry| entry.origin == origin)
    }
}
