//! Finds cycles in the dependency graph of transactions: its strongly connected components (Tarjan 1972), and a
//! shortest cycle to show as the witness of an anomaly.
//!
//! The [`Graph`] stores the incoming edges of each vertex, so all searches run backwards. A transaction may have
//! several vertices, which its [`Layout`] maps back to it. An edge without a dependency, such as that from a
//! transaction's start to its commit, adds nothing to the length of a path.

use std::collections::VecDeque;

use super::graph::{Edge, Graph, InEdge, Layout};
use crate::ledger::transactions::NONE;

/// How much work a search may still do, in edges.
#[derive(Debug)]
pub(super) struct Budget(pub u64);

/// The strongly connected components of a graph.
pub(super) struct Components {
    /// All vertices. Outside cycles, each comes after its predecessors, and otherwise as late as its number allows.
    pub order: Vec<u32>,
    /// How many components have a cycle.
    pub cyclic_count: u64,
    /// By vertex: its component, or [`NONE`] if it is on no cycle.
    component_of: Vec<u32>,
}

/// Shortest paths that end at one vertex, by their number of dependencies.
pub(super) struct Paths {
    /// The vertices that the last search reached, nearest first.
    pub reached: Vec<u32>,
    /// By vertex: the next vertex on its path and the edge to it, if the last search reached it.
    next: Vec<Option<(u32, InEdge)>>,
    /// The edges still to follow, nearest first.
    queue: VecDeque<Candidate>,
}

/// An edge into the vertex `to`, and the length of the path that begins with that edge.
struct Candidate {
    length: u32,
    to: u32,
    in_edge: InEdge,
}

/// The state of Tarjan's algorithm, with an explicit stack in place of recursion.
struct Tarjan<'a> {
    graph: &'a Graph,
    /// By vertex: 0 before its visit, [`NONE`] once it has a component, and in between the lowest position in
    /// `stack` that it reaches.
    lowlink: Vec<u32>,
    /// The visited vertices that have no component yet. Positions count from 1.
    stack: Vec<u32>,
    /// The path of the depth-first search.
    path: Vec<Frame<'a>>,
}

/// A vertex on the path of the depth-first search.
struct Frame<'a> {
    vertex: u32,
    /// The position of the vertex in [`Tarjan::stack`].
    position: u32,
    /// The incoming edges of the vertex that the search has not finished with.
    remaining_edges: &'a [InEdge],
}

/// The two ends of the path that a search looks for, and a limit on its length.
#[derive(Clone, Copy)]
pub(super) struct Goal {
    /// Where the paths end.
    pub end: u32,
    /// The search stops when it finds a path from here.
    pub origin: u32,
    /// The longest path of interest.
    pub length_max: u32,
}

impl Budget {
    /// Uses up some of the budget.
    pub(crate) fn spend(&mut self, amount: usize) {
        self.0 = self.0.saturating_sub(amount as u64);
    }

    /// Whether nothing is left.
    pub(crate) fn is_spent(&self) -> bool {
        self.0 == 0
    }
}

impl Components {
    /// The components of a graph.
    pub(super) fn of(graph: &Graph) -> Components {
        let vertices = graph.in_edges.len();
        let mut components =
            Components { order: Vec::with_capacity(vertices), cyclic_count: 0, component_of: vec![NONE; vertices] };
        let mut tarjan = Tarjan { graph, lowlink: vec![0; vertices], stack: Vec::new(), path: Vec::new() };
        for root in 0..vertices as u32 {
            if tarjan.lowlink[root as usize] == 0 {
                tarjan.search_from(root, &mut components);
            }
        }
        components
    }

    /// Appends a component to `order`, and numbers it if it has a cycle.
    fn add_component(&mut self, members: &[u32]) {
        self.order.extend(members);
        if members.len() > 1 {
            for member in members {
                self.component_of[*member as usize] = self.cyclic_count as u32;
            }
            self.cyclic_count += 1;
        }
    }

    /// A shortest cycle, or the shortest that this budget suffices for. There must be one.
    ///
    /// Each cycle is looked for from its first transaction, so a search only visits later ones, and most searches end
    /// at once.
    pub(crate) fn shortest_cycle(&self, graph: &Graph, mut budget: Budget) -> Vec<Edge> {
        let layout = graph.layout;
        let mut paths = Paths::new(graph);
        let mut shortest = Vec::new();
        for (&component, end) in self.component_of.iter().zip(0..).filter(|(component, _)| **component != NONE) {
            // Follow only the edges within this component that come from this transaction or a later one.
            let is_allowed = |in_edge: &InEdge| {
                self.component_of[in_edge.from as usize] == component && layout.owner(in_edge.from) >= layout.owner(end)
            };
            let in_edges = |vertex| graph.in_edges.get(vertex).iter().copied().filter(is_allowed);

            // Only a shorter cycle is of interest. Before the first one, the subtraction wraps to "no limit".
            let goal = Goal { end, origin: end, length_max: (shortest.len() as u32).wrapping_sub(1) };
            if paths.search(goal, in_edges, &mut budget) {
                shortest = edges_between_transactions(layout, &paths.path(end, end));

                // Close the cycle at its first transaction, whichever vertex the search began at.
                let first = shortest[0].from;
                shortest.last_mut().expect("a cycle has edges").to = first;
            }

            // No cycle is shorter than two edges.
            if shortest.len() == 2 || !shortest.is_empty() && budget.is_spent() {
                break;
            }
        }
        shortest
    }
}

impl Tarjan<'_> {
    /// Adds the components of all unvisited vertices from which `root` can be reached.
    #[inline]
    fn search_from(&mut self, root: u32, components: &mut Components) {
        self.enter(root);
        while let Some(frame) = self.path.last_mut() {
            if let Some(next) = frame.next_unvisited(&mut self.lowlink) {
                self.enter(next);
                continue;
            }

            // A vertex that reaches nothing below itself forms a component with all vertices above it.
            if self.lowlink[frame.vertex as usize] == frame.position {
                let first = frame.position as usize - 1;
                let members = &self.stack[first..];
                for member in members {
                    self.lowlink[*member as usize] = NONE;
                }
                components.add_component(members);
                self.stack.truncate(first);
            }
            self.path.pop();
        }
    }

    /// Begins the visit of a vertex.
    #[inline]
    fn enter(&mut self, vertex: u32) {
        self.stack.push(vertex);
        let position = self.stack.len() as u32;
        self.lowlink[vertex as usize] = position;
        self.path.push(Frame { vertex, position, remaining_edges: self.graph.in_edges.get(vertex) });
    }
}

impl Frame<'_> {
    /// Consumes edges up to the first unvisited neighbour, and returns that. Its edge remains, so that the next call
    /// takes over the neighbour's lowest position.
    #[inline]
    fn next_unvisited(&mut self, lowlink: &mut [u32]) -> Option<u32> {
        while let Some((in_edge, rest)) = self.remaining_edges.split_first() {
            if lowlink[in_edge.from as usize] == 0 {
                return Some(in_edge.from);
            }
            lowlink[self.vertex as usize] = lowlink[self.vertex as usize].min(lowlink[in_edge.from as usize]);
            self.remaining_edges = rest;
        }
        None
    }
}

impl Paths {
    /// Allocates the buffers for searches in a graph.
    pub(super) fn new(graph: &Graph) -> Paths {
        Paths { reached: Vec::new(), next: vec![None; graph.in_edges.len()], queue: VecDeque::new() }
    }

    /// Searches backwards along the `in_edges` of each vertex. Returns whether there is a path from the origin. This is
    /// a 0-1 breadth-first search: edges that add no length go to the front of the queue.
    pub(super) fn search<I: Iterator<Item = InEdge>>(
        &mut self,
        goal: Goal,
        in_edges: impl Fn(u32) -> I,
        budget: &mut Budget,
    ) -> bool {
        for vertex in self.reached.drain(..) {
            self.next[vertex as usize] = None;
        }
        self.queue.clear();

        let mut vertex = goal.end;
        let mut length = 0;
        loop {
            for in_edge in in_edges(vertex) {
                budget.spend(1);
                match in_edge.dependency {
                    None => self.queue.push_front(Candidate { length, to: vertex, in_edge }),
                    Some(_) if length < goal.length_max => {
                        self.queue.push_back(Candidate { length: length + 1, to: vertex, in_edge })
                    }
                    Some(_) => {}
                }
            }

            let Some(nearest) = self.pop_unreached() else { return false };
            vertex = nearest.in_edge.from;
            length = nearest.length;
            self.next[vertex as usize] = Some((nearest.to, nearest.in_edge));
            self.reached.push(vertex);
            if vertex == goal.origin {
                return true;
            }
        }
    }

    /// Takes the nearest edge from the queue whose source has no path yet.
    #[inline]
    fn pop_unreached(&mut self) -> Option<Candidate> {
        loop {
            let candidate = self.queue.pop_front()?;
            if !self.has_reached(candidate.in_edge.from) {
                return Some(candidate);
            }
        }
    }

    /// Whether the last search reached a vertex.
    pub(super) fn has_reached(&self, vertex: u32) -> bool {
        self.next[vertex as usize].is_some()
    }

    /// The path that the last search found from a vertex to its end: each edge with its target.
    pub(super) fn path(&self, from: u32, end: u32) -> Vec<(u32, InEdge)> {
        let mut path = Vec::new();
        let mut vertex = from;
        while let Some((to, in_edge)) = self.next[vertex as usize] {
            path.push((to, in_edge));
            if to == end {
                break;
            }
            vertex = to;
        }
        path
    }
}

/// Converts a path into edges between transactions. An edge without a dependency only extends the previous edge.
pub(crate) fn edges_between_transactions(layout: Layout, path: &[(u32, InEdge)]) -> Vec<Edge> {
    let mut edges: Vec<Edge> = Vec::new();
    for (to, in_edge) in path {
        let from = layout.owner(in_edge.from);
        let to = layout.owner(*to);
        match (in_edge.dependency, edges.last_mut()) {
            (Some(dependency), _) => edges.push(Edge { from, to, dependency, ops: None, is_inferred: false }),
            (None, Some(last)) => last.to = to,
            (None, None) => {}
        }
    }
    edges
}
