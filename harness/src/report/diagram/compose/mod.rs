//! Turns the evidence into a diagram: events become rows in the order of time, frames become arrows between rows, and faults
//! become spans over them.

mod answers;
mod cluster;
mod earlier;
mod kinds;
mod ops;
mod troubles;
mod ways;

use std::collections::BTreeSet;

use temblor_checkers::verdict::Witness;

use super::evidence::{Evidence, OpMeaning, RelevantOp};
use super::frames::Frames;
use super::passage::{self, Passage};
use super::traffic::{Traffic, UNTOUCHED};
use super::{Cluster, Diagram, Fate, Row, calls, lanes, machines};
use crate::host::sort::SortCold;
use crate::store::roster::Roster;
use crate::store::shrunk::Shrunk;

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
    compose_with(Material { property, witness, evidence, frames, traffic, roster: &Roster::default() }, None)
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

/// The same for a cluster with roles, members and versions, and with the faults that shrinking has left.
pub(crate) fn compose_with(material: Material<'_>, shrunk: Option<&Shrunk>) -> Diagram {
    let necessary = shrunk.and_then(|shrunk| Some((earlier::necessary(shrunk, material.evidence)?, shrunk.is_minimal)));
    if let Some((faults, is_minimal)) = necessary {
        let mut diagram = annotated(material, &faults, Some(&faults));
        let sentence = earlier::verdict_of_shrinking(&faults, is_minimal, material.evidence);
        if faults.len() < material.evidence.faults.len() {
            // The usual sentences would blame the others too.
            let needed = Vec::from_iter(faults.iter().map(|at| &material.evidence.faults[*at]));
            let effects = [calls::sentences(&needed), machines::sentences(&needed)].concat();
            diagram.suspicion.get_or_insert([vec![sentence.clone()], effects].concat().join(". ") + ".");
        }
        diagram.cluster.necessary = Some(sentence);
        return diagram;
    }
    let diagram = annotated(material, &[], None);
    if !needs_guess(material, &diagram) {
        return with_kills_of_servers(material).or_else(|| with_faults_before(material, &diagram)).unwrap_or(diagram);
    }
    let scene = arrange(material, &[]);
    let guessed = scene.guess();
    let mut diagram = annotated(material, &guessed, None);
    let guess =
        scene.about_guess(&guessed).filter(|_| needs_guess(material, &diagram) || scene.drawn_faults().is_empty());
    diagram.cluster.causes.extend(guess);
    diagram
}

/// The witness of a failed test may name only the test's machine, so kills of servers during the test would go unmentioned.
fn with_kills_of_servers(material: Material<'_>) -> Option<Diagram> {
    let scene = (material.property == "tests-pass").then(|| arrange(material, &[]))?;
    let kills = scene.undrawn_kills();
    let sentence = scene.about_guess(&kills)?;
    let mut diagram = annotated(material, &kills, None);
    diagram.cluster.causes.push(sentence);
    Some(diagram)
}

/// Packets don't show what they carry, so the faults between the steps may all have come after the harm was done.
fn with_faults_before(material: Material<'_>, plain: &Diagram) -> Option<Diagram> {
    let scene = arrange(material, &[]);
    let said = plain.cause().unwrap_or_default().to_lowercase();
    let mut faults = earlier_faults(material, &scene);
    faults.retain(|at| !said.contains(&format!("{} ", material.evidence.faults[*at].name())));
    let mut diagram = (!faults.is_empty()).then(|| annotated(material, &faults, None))?;
    diagram.obstacles.splice(..0, faults.iter().map(|at| scene.about_first_step(&material.evidence.faults[*at])));
    Some(diagram)
}

fn earlier_faults(material: Material<'_>, scene: &Scene<'_>) -> Vec<usize> {
    if material.traffic.is_some_and(Traffic::is_of_packets) { scene.undrawn_at_first_step() } else { Vec::new() }
}

/// Whether the words above a violation name no fault.
fn needs_guess(Material { witness, .. }: Material<'_>, diagram: &Diagram) -> bool {
    let names_fault = |cause: String| !cause.trim_end_matches('.').ends_with(UNTOUCHED) || cause.contains(". ");
    witness.shape != "story" && !witness.shape.is_empty() && !diagram.cause().is_some_and(names_fault)
}

/// The drawing with these faults, and the sentences and tables around it. Of the faults of machines, `only` these count.
fn annotated(material: Material<'_>, blamed: &[usize], only: Option<&[usize]>) -> Diagram {
    let Material { witness, evidence, traffic, .. } = material;
    let suspects = match only {
        Some(faults) => faults.iter().map(|at| &evidence.faults[*at]).collect(),
        None => machines::suspects(witness, &evidence.faults, &evidence.nodes),
    };
    let is_blamed = |at: &usize| blamed.contains(at) || suspects.iter().any(|of| of.id == evidence.faults[*at].id);
    let mut diagram = arrange(material, &Vec::from_iter((0..evidence.faults.len()).filter(is_blamed))).into_diagram();
    if let Some(traffic) = traffic {
        diagram.tables.extend(traffic.table(&evidence.nodes));
        (diagram.obstacles, diagram.advice) = (traffic.causes(evidence), traffic.advice());
    }
    let of_calls = calls::sentences(&calls::shown(witness, evidence, blamed));
    // The trace does not show what became of a call.
    diagram.obstacles.retain(|sentence| of_calls.is_empty() || !sentence.ends_with(UNTOUCHED));
    diagram.obstacles.splice(..0, [of_calls, machines::sentences(&suspects)].concat());
    diagram.tables.extend(machines::table(&suspects));
    diagram
}

/// The ids of the faults that may have caused a violation.
pub(crate) fn blamed(material: Material<'_>) -> BTreeSet<u64> {
    let (scene, faults) = (arrange(material, &[]), &material.evidence.faults);
    let of_machines =
        machines::suspects(material.witness, faults, &material.evidence.nodes).into_iter().map(|fault| fault.id);
    let ids = BTreeSet::from_iter(
        scene
            .drawn_faults()
            .into_iter()
            .chain(earlier_faults(material, &scene))
            .map(|at| faults[at].id)
            .chain(of_machines),
    );
    if ids.is_empty() { scene.guess().into_iter().map(|at| faults[at].id).collect() } else { ids }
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
