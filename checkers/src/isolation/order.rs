//! Maintains a topological order of a graph while edges are added (Marchetti-Spaccamela, Nanni and Rohnert 1996).
//!
//! The order implies an order of the versions of each key. A search checks that by a sweep, which visits the
//! transactions in order. If the search adds an edge that moves transactions, the sweep goes back to the first of them.

use std::collections::BTreeMap;
use std::rc::Rc;

use super::cycles::{Budget, Goal, Paths, edges_between_transactions};
use super::graph::{Dependency, Edge, Graph, InEdge};
use super::versions::Versions;
use crate::ledger::transactions::NONE;
use crate::linearizability::hashing::NumberMap;

/// How many excluding cycles a [`Justification`] keeps.
pub(crate) const EXCLUDING_CYCLES_MAX: usize = 32;

/// A topological order of a graph's vertices, and the position of a sweep through it.
pub(super) struct DynamicOrder<'a> {
    /// The versions of all keys.
    pub versions: &'a Versions<'a>,
    /// The edges that are certain.
    pub graph: &'a Graph,
    /// The remaining budget of the search.
    pub budget: Budget,
    /// The result of the last search for paths.
    pub paths: Paths,
    /// The vertices in their present order.
    vertices: Vec<u32>,
    /// By vertex: its index in `vertices`.
    positions: Vec<u32>,
    /// By vertex: the assumed edges that lead to it.
    added_edges: NumberMap<Vec<AddedEdge>>,
    /// The assumptions in force, by number.
    assumptions: BTreeMap<u32, Assumption>,
    /// How many assumptions were ever made, including retracted ones.
    assumption_count: u32,
    /// How many vertices the sweep has passed.
    sweep_position: u32,
    /// By key: its last version so far.
    current_versions: Vec<u32>,
    /// The overwrites that the sweep has passed, so that `rewind` can undo them.
    overwrite_log: Vec<Overwrite>,
    /// By version that has been overwritten: the position of the next writer.
    overwritten_at: Vec<u32>,
}

/// Edges that the search has added together, because it guessed or derived an order of two writes.
struct Assumption {
    edges: Vec<Edge>,
    justification: Justification,
}

/// An edge of an assumption, as stored at its target vertex.
struct AddedEdge {
    /// The edge between vertices.
    in_edge: InEdge,
    /// The same edge between transactions.
    edge: Edge,
    /// The number of the assumption.
    assumption: u32,
}

/// A write that the sweep has passed.
struct Overwrite {
    /// The position of the writer's commit.
    position: u32,
    key: u32,
    /// The version that the write replaced.
    previous: u32,
}

/// The guesses and cycles from which an edge follows.
#[derive(Clone, Debug, Default)]
pub(super) struct Justification {
    /// The numbers of the guessed assumptions that the edge rests on, sorted.
    pub guesses: Vec<u32>,
    /// The cycles that the opposite orders of writes would close, and that therefore force the edge.
    pub excluding_cycles: Vec<Rc<[Edge]>>,
    /// Whether there were more such cycles than are kept.
    pub is_truncated: bool,
}

/// A cycle that an assumption would close.
#[derive(Debug)]
pub(super) struct Conflict {
    /// The cycle, beginning with the edge of the assumption.
    pub cycle: Vec<Edge>,
    /// The justification of the cycle's other edges.
    pub justification: Justification,
}

impl Justification {
    /// Merges another justification into this one.
    pub(super) fn join(&mut self, other: &Justification) {
        self.guesses.extend(&other.guesses);
        self.guesses.sort_unstable();
        self.guesses.dedup();
        self.is_truncated |= other.is_truncated;
        other.excluding_cycles.iter().for_each(|cycle| self.add_cycle(Rc::clone(cycle)));
    }

    /// Adds an excluding cycle, unless it is empty.
    pub(crate) fn cite(&mut self, cycle: &[Edge]) {
        if !cycle.is_empty() {
            self.add_cycle(cycle.into());
        }
    }

    /// Keeps a cycle, unless it is known already or the list is full.
    fn add_cycle(&mut self, cycle: Rc<[Edge]>) {
        let is_full = self.excluding_cycles.len() == EXCLUDING_CYCLES_MAX;
        if is_full && self.is_truncated || self.excluding_cycles.iter().any(|kept| is_same_cycle(kept, &cycle)) {
            return;
        }
        if is_full { self.is_truncated = true } else { self.excluding_cycles.push(cycle) }
    }
}

/// Whether two cycles have the same edges.
pub(crate) fn is_same_cycle(one: &[Edge], other: &[Edge]) -> bool {
    one.len() == other.len() && one.iter().all(|edge| other.contains(edge))
}

impl<'a> DynamicOrder<'a> {
    /// Begins with these vertices, which must be in a topological order.
    pub(super) fn new(
        versions: &'a Versions<'a>,
        graph: &'a Graph,
        vertices: Vec<u32>,
        budget: Budget,
    ) -> DynamicOrder<'a> {
        let mut positions = vec![0; vertices.len()];
        vertices.iter().zip(0..).for_each(|(vertex, position)| positions[*vertex as usize] = position);
        DynamicOrder {
            versions,
            graph,
            budget,
            paths: Paths::new(graph),
            vertices,
            positions,
            added_edges: NumberMap::default(),
            assumptions: BTreeMap::new(),
            assumption_count: 0,
            sweep_position: 0,
            current_versions: (0..versions.history.keys.len() as u32).map(|key| versions.initial(key)).collect(),
            overwrite_log: Vec::new(),
            overwritten_at: vec![NONE; versions.len()],
        }
    }

    /// The transaction that commits next in the sweep; `None` at the end.
    pub(crate) fn next_transaction(&mut self) -> Option<u32> {
        loop {
            match self.graph.layout.committing(*self.vertices.get(self.sweep_position as usize)?) {
                Some(transaction) => return Some(transaction),
                None => self.sweep_position += 1,
            }
        }
    }

    /// Moves the sweep past the transaction that commits next.
    pub(crate) fn advance_past(&mut self, transaction: u32) {
        for version in self.versions.written_by(transaction) {
            let key = self.versions.history.op(version).key;
            let previous = std::mem::replace(&mut self.current_versions[key as usize], version);
            self.overwritten_at[previous as usize] = self.sweep_position;
            self.overwrite_log.push(Overwrite { position: self.sweep_position, key, previous });
        }
        self.budget.spend(1 + self.versions.history.ops_of(transaction).len());
        self.sweep_position += 1;
    }

    /// Takes the sweep back to a position, if it is past it.
    pub(super) fn rewind(&mut self, position: u32) {
        while let Some(Overwrite { key, previous, .. }) = self.overwrite_log.pop_if(|last| last.position >= position) {
            self.current_versions[key as usize] = previous;
            self.overwritten_at[previous as usize] = NONE;
        }
        self.sweep_position = self.sweep_position.min(position);
    }

    /// The last version of a key that the sweep has passed.
    pub(crate) fn current_version(&self, key: u32) -> u32 {
        self.current_versions[key as usize]
    }

    /// The position at which a version was overwritten, if the sweep has passed it.
    pub(crate) fn overwritten_at(&self, version: u32) -> Option<u32> {
        Some(self.overwritten_at[version as usize]).filter(|position| *position != NONE)
    }

    /// The position of a transaction's commit.
    pub(super) fn position(&self, transaction: u32) -> u32 {
        self.positions[self.graph.layout.commit(transaction) as usize]
    }

    /// Whether the order agrees with an edge.
    pub(crate) fn agrees_with(&self, edge: &Edge) -> bool {
        let (from, to) = self.graph.layout.ends(edge.from, edge.to, edge.dependency);
        self.positions[from as usize] < self.positions[to as usize]
    }

    /// Whether a ww edge leads from one transaction to the other one.
    pub(crate) fn overwrites(&self, from: u32, to: u32) -> bool {
        let (from, to) = self.graph.layout.ends(from, to, Dependency::Ww);
        let in_edge = InEdge { from, dependency: Some(Dependency::Ww) };
        self.graph.in_edges.get(to).contains(&in_edge)
            || self.added_edges.get(&to).into_iter().flatten().any(|added| added.in_edge == in_edge)
    }

    /// The number that the next assumption gets.
    pub(crate) fn next_assumption_number(&self) -> u32 {
        self.assumption_count
    }

    /// Adds edges, unless they close a cycle. They must all lead to the same transaction.
    pub(crate) fn assume(&mut self, edges: Vec<Edge>, justification: Justification) -> Result<(), Conflict> {
        edges.iter().try_for_each(|edge| self.reorder_for(edge))?;
        for edge in &edges {
            let (from, to) = self.graph.layout.ends(edge.from, edge.to, edge.dependency);
            let in_edge = InEdge { from, dependency: Some(edge.dependency) };
            let added = AddedEdge { in_edge, edge: *edge, assumption: self.assumption_count };
            self.added_edges.entry(to).or_default().push(added);
        }
        self.assumptions.insert(self.assumption_count, Assumption { edges, justification });
        self.assumption_count += 1;
        Ok(())
    }

    /// Takes back a guess and all that rests on it. Returns the first edge of the guess.
    pub(crate) fn retract(&mut self, guess: u32) -> Edge {
        let first = self.assumptions[&guess].edges[0];
        self.budget.spend((self.assumption_count - guess) as usize);

        // A guess lists itself in its justification, so this includes it.
        let dependents =
            self.assumptions.range(guess..).filter(|(_, assumption)| assumption.justification.guesses.contains(&guess));
        for number in dependents.map(|(number, _)| *number).collect::<Vec<_>>() {
            for edge in self.assumptions.remove(&number).into_iter().flat_map(|assumption| assumption.edges) {
                let (_, to) = self.graph.layout.ends(edge.from, edge.to, edge.dependency);
                self.added_edges.entry(to).or_default().retain(|added| added.assumption != number);
            }
        }
        first
    }

    /// Searches backwards from `goal.end` along the certain and the added edges that `admits` accepts. Ignores the
    /// vertices before the position `earliest`. Returns whether it reached `goal.origin`.
    pub(super) fn search(&mut self, goal: Goal, earliest: u32, admits: impl Fn(&InEdge) -> bool) -> bool {
        let in_edges = |vertex: u32| {
            let added_edges = self.added_edges.get(&vertex).into_iter().flatten().map(|added| &added.in_edge);
            let all = self.graph.in_edges.get(vertex).iter().chain(added_edges).copied();
            all.filter(|in_edge| self.positions[in_edge.from as usize] >= earliest && admits(in_edge))
        };
        self.paths.search(goal, in_edges, &mut self.budget)
    }

    /// The path that the last search found between two vertices, and the justification of its edges.
    pub(super) fn path(&self, from: u32, end: u32) -> (Vec<Edge>, Justification) {
        let path = self.paths.path(from, end);
        let mut justification = Justification::default();
        let mut path_edges = edges_between_transactions(self.graph.layout, &path);
        for (edge, (to, in_edge)) in
            path_edges.iter_mut().zip(path.iter().filter(|(_, in_edge)| in_edge.dependency.is_some()))
        {
            // An edge that is not certain rests on the assumption that added it.
            let added = self.added_edges.get(to).into_iter().flatten().find(|added| added.in_edge == *in_edge);
            if let Some(added) = added
                && !self.graph.in_edges.get(*to).contains(in_edge)
            {
                *edge = added.edge;
                justification.join(&self.assumptions[&added.assumption].justification);
            }
        }
        (path_edges, justification)
    }

    /// Moves the source of an edge, and all that must come before it, in front of its target.
    fn reorder_for(&mut self, edge: &Edge) -> Result<(), Conflict> {
        let (from, to) = self.graph.layout.ends(edge.from, edge.to, edge.dependency);
        let target_position = self.positions[to as usize];
        let source_position = self.positions[from as usize];
        if source_position < target_position {
            return Ok(());
        }

        // If the target already leads to the source, the edge would close a cycle.
        if self.search(Goal { end: from, origin: to, length_max: NONE }, target_position, |_| true) {
            let (mut cycle, justification) = self.path(to, from);
            cycle.insert(0, *edge);
            return Err(Conflict { cycle, justification });
        }

        // Between the two ends, move the source and its predecessors to the front. Both groups keep their own order.
        let window = &mut self.vertices[target_position as usize..=source_position as usize];
        let (moved, others): (Vec<u32>, Vec<u32>) =
            window.iter().partition(|vertex| **vertex == from || self.paths.has_reached(**vertex));
        for ((slot, vertex), position) in window.iter_mut().zip(moved.into_iter().chain(others)).zip(target_position..)
        {
            *slot = vertex;
            self.positions[vertex as usize] = position;
        }
        self.budget.spend((source_position - target_position) as usize / 4);
        self.rewind(target_position);
        Ok(())
    }
}
