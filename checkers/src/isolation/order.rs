//! Maintains a topological order of a graph while edges are added (Marchetti-Spaccamela, Nanni and Rohnert 1996).
//!
//! The order implies an order of the versions of each key. A search checks that by a sweep, which visits the
//! transactions in order. If the search adds an edge that moves transactions, the sweep goes back to the first of them.

use std::collections::BTreeMap;
use std::rc::Rc;

use super::cycles::{Budget, Goal, Paths, edges};
use super::graph::{Dependency, Edge, Graph, InEdge};
use super::versions::Versions;
use crate::ledger::transactions::NONE;
use crate::linearizability::hashing::NumberMap;

/// How many cycles are kept as the evidence for an assumption.
pub const EVIDENCE_MAX: usize = 32;

/// A topological order of a graph's vertices, and the position of a sweep through it.
pub struct DynamicOrder<'a> {
    /// The versions of all keys.
    pub versions: &'a Versions<'a>,
    /// The edges that are certain.
    pub graph: &'a Graph,
    /// The remaining budget of the search.
    pub budget: Budget,
    /// The result of the last search for paths.
    pub paths: Paths,
    vertices: Vec<u32>,
    positions: Vec<u32>,
    /// By vertex: the added edges that lead to it, with their assumptions.
    added: NumberMap<Vec<(InEdge, Edge, u32)>>,
    /// The assumptions in force, by number: their edges and justification.
    assumptions: BTreeMap<u32, (Vec<Edge>, Justification)>,
    assumption_count: u32,
    /// How many vertices the sweep has passed.
    swept: u32,
    /// By key: its last version so far.
    current: Vec<u32>,
    /// For each version so far: the position of its writer, its key, and the version before it.
    passed: Vec<(u32, u32, u32)>,
    /// By version that has been overwritten: the position of the next writer.
    overwritten: Vec<u32>,
}

/// The guesses and cycles from which an edge follows.
#[derive(Clone, Debug, Default)]
pub struct Justification {
    /// The numbers of the guessed assumptions that the edge rests on, sorted.
    pub guesses: Vec<u32>,
    /// The cycles that rule out anything else.
    pub evidence: Vec<Rc<[Edge]>>,
    /// Whether there were more such cycles than are kept.
    pub is_truncated: bool,
}

/// A cycle that an assumption would close.
#[derive(Debug)]
pub struct Conflict {
    /// The cycle, beginning with the edge of the assumption.
    pub cycle: Vec<Edge>,
    /// The justification of the cycle's other edges.
    pub justification: Justification,
}

impl Justification {
    /// Merges another justification into this one.
    pub fn join(&mut self, other: &Justification) {
        self.guesses.extend(&other.guesses);
        self.guesses.sort_unstable();
        self.guesses.dedup();
        self.is_truncated |= other.is_truncated;
        other.evidence.iter().for_each(|cycle| self.keep(Rc::clone(cycle)));
    }

    /// Adds a cycle to the evidence, if there is one.
    pub fn cite(&mut self, cycle: &[Edge]) {
        if !cycle.is_empty() {
            self.keep(cycle.into());
        }
    }

    fn keep(&mut self, cycle: Rc<[Edge]>) {
        let is_full = self.evidence.len() == EVIDENCE_MAX;
        if is_full && self.is_truncated || self.evidence.iter().any(|kept| is_same_cycle(kept, &cycle)) {
            return;
        }
        if is_full { self.is_truncated = true } else { self.evidence.push(cycle) }
    }
}

/// Whether two cycles have the same edges.
pub fn is_same_cycle(one: &[Edge], other: &[Edge]) -> bool {
    one.len() == other.len() && one.iter().all(|edge| other.contains(edge))
}

impl<'a> DynamicOrder<'a> {
    /// Begins with these vertices, which must be in a topological order.
    pub fn new(versions: &'a Versions<'a>, graph: &'a Graph, vertices: Vec<u32>, budget: Budget) -> DynamicOrder<'a> {
        let mut positions = vec![0; vertices.len()];
        vertices.iter().zip(0..).for_each(|(vertex, position)| positions[*vertex as usize] = position);
        DynamicOrder {
            versions,
            graph,
            budget,
            paths: Paths::new(graph),
            vertices,
            positions,
            added: NumberMap::default(),
            assumptions: BTreeMap::new(),
            assumption_count: 0,
            swept: 0,
            current: (0..versions.history.keys.len() as u32).map(|key| versions.initial(key)).collect(),
            passed: Vec::new(),
            overwritten: vec![NONE; versions.len()],
        }
    }

    /// The transaction that commits next in the sweep; `None` at the end.
    pub fn next(&mut self) -> Option<u32> {
        loop {
            match self.graph.layout.committing(*self.vertices.get(self.swept as usize)?) {
                Some(transaction) => return Some(transaction),
                None => self.swept += 1,
            }
        }
    }

    /// Moves the sweep past the transaction that commits next.
    pub fn pass(&mut self, transaction: u32) {
        for version in self.versions.written_by(transaction) {
            let key = self.versions.history.op(version).key;
            let previous = std::mem::replace(&mut self.current[key as usize], version);
            self.overwritten[previous as usize] = self.swept;
            self.passed.push((self.swept, key, previous));
        }
        self.budget.spend(1 + self.versions.history.ops_of(transaction).len());
        self.swept += 1;
    }

    /// Takes the sweep back to a position, if it is past it.
    pub fn rewind(&mut self, position: u32) {
        while let Some((_, key, previous)) = self.passed.pop_if(|(passed, ..)| *passed >= position) {
            self.current[key as usize] = previous;
            self.overwritten[previous as usize] = NONE;
        }
        self.swept = self.swept.min(position);
    }

    /// The last version of a key that the sweep has passed.
    pub fn current(&self, key: u32) -> u32 {
        self.current[key as usize]
    }

    /// The position at which a version was overwritten, if the sweep has passed it.
    pub fn overwritten(&self, version: u32) -> Option<u32> {
        Some(self.overwritten[version as usize]).filter(|position| *position != NONE)
    }

    /// The position of a transaction's commit.
    pub fn position(&self, transaction: u32) -> u32 {
        self.positions[self.graph.layout.commit(transaction) as usize]
    }

    /// Whether the order agrees with an edge.
    pub fn keeps(&self, edge: &Edge) -> bool {
        let (from, to) = self.graph.layout.ends(edge.from, edge.to, edge.dependency);
        self.positions[from as usize] < self.positions[to as usize]
    }

    /// Whether a ww edge leads from one transaction to the other one.
    pub fn overwrites(&self, from: u32, to: u32) -> bool {
        let (from, to) = self.graph.layout.ends(from, to, Dependency::Ww);
        let in_edge = InEdge { from, dependency: Some(Dependency::Ww) };
        self.graph.in_edges.get(to).contains(&in_edge)
            || self.added.get(&to).into_iter().flatten().any(|added| added.0 == in_edge)
    }

    /// The number that the next assumption gets.
    pub fn next_number(&self) -> u32 {
        self.assumption_count
    }

    /// Adds edges, unless they close a cycle. They must all lead to the same transaction.
    pub fn assume(&mut self, edges: Vec<Edge>, justification: Justification) -> Result<(), Conflict> {
        edges.iter().try_for_each(|edge| self.reorder_for(edge))?;
        for edge in &edges {
            let (from, to) = self.graph.layout.ends(edge.from, edge.to, edge.dependency);
            let in_edge = InEdge { from, dependency: Some(edge.dependency) };
            self.added.entry(to).or_default().push((in_edge, *edge, self.assumption_count));
        }
        self.assumptions.insert(self.assumption_count, (edges, justification));
        self.assumption_count += 1;
        Ok(())
    }

    /// Takes back a guess and all that rests on it. Returns the first edge of the guess.
    pub fn retract(&mut self, guess: u32) -> Edge {
        let first = self.assumptions[&guess].0[0];
        self.budget.spend((self.assumption_count - guess) as usize);
        let dependents =
            self.assumptions.range(guess..).filter(|(_, (_, justification))| justification.guesses.contains(&guess));
        for number in dependents.map(|(number, _)| *number).collect::<Vec<_>>() {
            for edge in self.assumptions.remove(&number).into_iter().flat_map(|(edges, _)| edges) {
                let (_, to) = self.graph.layout.ends(edge.from, edge.to, edge.dependency);
                self.added.entry(to).or_default().retain(|(.., assumption)| *assumption != number);
            }
        }
        first
    }

    /// Searches backwards from a vertex, along the edges that `admits` accepts, as far as a position.
    pub fn search(&mut self, goal: Goal, earliest: u32, admits: impl Fn(&InEdge) -> bool) -> bool {
        let in_edges = |vertex: u32| {
            let added = self.added.get(&vertex).into_iter().flatten().map(|(in_edge, ..)| in_edge);
            let all = self.graph.in_edges.get(vertex).iter().chain(added).copied();
            all.filter(|in_edge| self.positions[in_edge.from as usize] >= earliest && admits(in_edge))
        };
        self.paths.search(goal, in_edges, &mut self.budget)
    }

    /// The path that the last search found between two vertices, and the justification of its edges.
    pub fn path(&self, from: u32, end: u32) -> (Vec<Edge>, Justification) {
        let path = self.paths.path(from, end);
        let mut justification = Justification::default();
        let mut path_edges = edges(self.graph.layout, &path);
        for (edge, (to, in_edge)) in
            path_edges.iter_mut().zip(path.iter().filter(|(_, in_edge)| in_edge.dependency.is_some()))
        {
            let added = self.added.get(to).into_iter().flatten().find(|(added, ..)| added == in_edge);
            if let Some((_, added, number)) = added
                && !self.graph.in_edges.get(*to).contains(in_edge)
            {
                *edge = *added;
                justification.join(&self.assumptions[number].1);
            }
        }
        (path_edges, justification)
    }

    /// Moves the source of an edge, and all that must come before it, in front of its target.
    fn reorder_for(&mut self, edge: &Edge) -> Result<(), Conflict> {
        let (from, to) = self.graph.layout.ends(edge.from, edge.to, edge.dependency);
        let first = self.positions[to as usize];
        let last = self.positions[from as usize];
        if last < first {
            return Ok(());
        }
        if self.search(Goal { end: from, origin: to, length_max: NONE }, first, |_| true) {
            let (mut cycle, justification) = self.path(to, from);
            cycle.insert(0, *edge);
            return Err(Conflict { cycle, justification });
        }

        let window = &mut self.vertices[first as usize..=last as usize];
        let (moved, others): (Vec<u32>, Vec<u32>) =
            window.iter().partition(|vertex| **vertex == from || self.paths.has_reached(**vertex));
        for ((slot, vertex), position) in window.iter_mut().zip(moved.into_iter().chain(others)).zip(first..) {
            *slot = vertex;
            self.positions[vertex as usize] = position;
        }
        self.budget.spend((last - first) as usize / 4);
        self.rewind(first);
        Ok(())
    }
}
