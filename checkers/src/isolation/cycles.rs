//! Finds cycles in the dependency graph of transactions: its strongly connected components (Tarjan 1972), and a
//! shortest cycle to show as the witness of an anomaly.
//!
//! The [`Graph`] stores the incoming edges ([`Link`]s) of each vertex, so all searches run backwards. A transaction may
//! have several vertices; the [`Layout`] maps each to its *owner*. A link without a dependency is only plumbing, such
//! as that from a transaction's start to its commit, and adds nothing to the length of a path.

use std::collections::VecDeque;

use super::graph::{Edge, Graph, Layout, Link};
use crate::ledger::transactions::NONE;

/// How much work a search may still do, in edges.
#[derive(Debug)]
pub struct Effort(pub u64);

/// The strongly connected components of a graph.
pub struct Components {
    /// The vertices. Outside cycles, each comes after its predecessors and otherwise as late as its number allows.
    pub order: Vec<u32>,
    /// How many components have a cycle.
    pub cyclic: u64,
    /// By vertex: its component, or [`NONE`] if it is on no cycle.
    component_of: Vec<u32>,
}

/// Shortest paths that end at one vertex, by their number of dependencies.
pub struct Paths {
    /// The vertices that the last search reached, nearest first.
    pub reached: Vec<u32>,
    /// By vertex: the next vertex on its path and the edge to it, if the last search reached it.
    next: Vec<Option<(u32, Link)>>,
    /// The links still to follow, nearest first.
    queue: VecDeque<Candidate>,
}

/// A link into the vertex `to`, and the length of the path that begins with that link.
struct Candidate {
    length: u32,
    to: u32,
    link: Link,
}

/// The state of Tarjan's algorithm, with an explicit stack in place of recursion.
struct Tarjan<'a> {
    graph: &'a Graph,
    /// By vertex: 0 before its visit, [`NONE`] once it has a component, and in between the lowest position in
    /// `unplaced` that it reaches.
    lowest: Vec<u32>,
    /// The visited vertices that have no component yet. Positions count from 1.
    unplaced: Vec<u32>,
    /// The path of the depth-first search.
    path: Vec<Frame<'a>>,
}

/// A vertex on the path of the depth-first search.
struct Frame<'a> {
    vertex: u32,
    /// The position of the vertex in [`Tarjan::unplaced`].
    position: u32,
    remaining_links: &'a [Link],
}

/// What a search for paths looks for.
#[derive(Clone, Copy)]
pub struct Goal {
    /// Where the paths end.
    pub end: u32,
    /// The search stops when it finds a path from here.
    pub origin: u32,
    /// The longest path of interest.
    pub length_max: u32,
}

impl Effort {
    /// Uses up some of the budget.
    pub fn spend(&mut self, amount: usize) {
        self.0 = self.0.saturating_sub(amount as u64);
    }

    /// Whether nothing is left.
    pub fn is_spent(&self) -> bool {
        self.0 == 0
    }
}

impl Components {
    /// The components of a graph.
    pub fn of(graph: &Graph) -> Components {
        let vertices = graph.links.len();
        let mut found =
            Components { order: Vec::with_capacity(vertices), cyclic: 0, component_of: vec![NONE; vertices] };
        let mut tarjan = Tarjan { graph, lowest: vec![0; vertices], unplaced: Vec::new(), path: Vec::new() };
        for root in 0..vertices as u32 {
            if tarjan.lowest[root as usize] == 0 {
                tarjan.search_from(root, &mut found);
            }
        }
        found
    }

    /// Adds a component.
    fn add_component(&mut self, members: &[u32]) {
        self.order.extend(members);
        if members.len() > 1 {
            for member in members {
                self.component_of[*member as usize] = self.cyclic as u32;
            }
            self.cyclic += 1;
        }
    }

    /// A shortest cycle, or the shortest that this effort finds. There must be one.
    ///
    /// Each cycle is looked for from its first transaction, so a search only visits later ones, and most searches end
    /// at once.
    pub fn shortest_cycle(&self, graph: &Graph, mut effort: Effort) -> Vec<Edge> {
        let layout = graph.layout;
        let mut paths = Paths::new(graph);
        let mut shortest = Vec::new();
        for (&component, end) in self.component_of.iter().zip(0..).filter(|(component, _)| **component != NONE) {
            let is_inside = |link: &Link| {
                self.component_of[link.from as usize] == component && layout.owner(link.from) >= layout.owner(end)
            };
            let links = |vertex| graph.links.get(vertex).iter().copied().filter(is_inside);

            // Only a shorter cycle is of interest. Before the first one, the subtraction wraps to "no limit".
            let goal = Goal { end, origin: end, length_max: (shortest.len() as u32).wrapping_sub(1) };
            if paths.search(goal, links, &mut effort) {
                shortest = edges(layout, &paths.path(end, end));
                let first = shortest[0].from;
                shortest.last_mut().expect("a cycle has edges").to = first;
            }

            // No cycle is shorter than two edges.
            if shortest.len() == 2 || !shortest.is_empty() && effort.is_spent() {
                break;
            }
        }
        shortest
    }
}

impl Tarjan<'_> {
    /// Adds the components of all unvisited vertices from which `root` can be reached.
    #[inline]
    fn search_from(&mut self, root: u32, found: &mut Components) {
        self.enter(root);
        while let Some(frame) = self.path.last_mut() {
            if let Some(next) = frame.next_unvisited(&mut self.lowest) {
                self.enter(next);
                continue;
            }

            // A vertex that reaches nothing below itself forms a component with all vertices above it.
            if self.lowest[frame.vertex as usize] == frame.position {
                let first = frame.position as usize - 1;
                let members = &self.unplaced[first..];
                for member in members {
                    self.lowest[*member as usize] = NONE;
                }
                found.add_component(members);
                self.unplaced.truncate(first);
            }
            self.path.pop();
        }
    }

    /// Begins the visit of a vertex.
    #[inline]
    fn enter(&mut self, vertex: u32) {
        self.unplaced.push(vertex);
        let position = self.unplaced.len() as u32;
        self.lowest[vertex as usize] = position;
        self.path.push(Frame { vertex, position, remaining_links: self.graph.links.get(vertex) });
    }
}

impl Frame<'_> {
    /// Consumes links up to the first unvisited neighbour, and returns that. Its link remains, so that the next call
    /// takes over the neighbour's lowest position.
    #[inline]
    fn next_unvisited(&mut self, lowest: &mut [u32]) -> Option<u32> {
        while let Some((link, rest)) = self.remaining_links.split_first() {
            if lowest[link.from as usize] == 0 {
                return Some(link.from);
            }
            lowest[self.vertex as usize] = lowest[self.vertex as usize].min(lowest[link.from as usize]);
            self.remaining_links = rest;
        }
        None
    }
}

impl Paths {
    /// Room for searches in a graph.
    pub fn new(graph: &Graph) -> Paths {
        Paths { reached: Vec::new(), next: vec![None; graph.links.len()], queue: VecDeque::new() }
    }

    /// Searches backwards along the `links` of each vertex. Returns whether there is a path from the origin. This is a
    /// 0-1 breadth-first search: links that add no length go to the front of the queue.
    pub fn search<I: Iterator<Item = Link>>(
        &mut self,
        goal: Goal,
        links: impl Fn(u32) -> I,
        effort: &mut Effort,
    ) -> bool {
        for vertex in self.reached.drain(..) {
            self.next[vertex as usize] = None;
        }
        self.queue.clear();

        let mut vertex = goal.end;
        let mut length = 0;
        loop {
            for link in links(vertex) {
                effort.spend(1);
                match link.dependency {
                    None => self.queue.push_front(Candidate { length, to: vertex, link }),
                    Some(_) if length < goal.length_max => {
                        self.queue.push_back(Candidate { length: length + 1, to: vertex, link })
                    }
                    Some(_) => {}
                }
            }

            let Some(nearest) = self.pop_unreached() else { return false };
            vertex = nearest.link.from;
            length = nearest.length;
            self.next[vertex as usize] = Some((nearest.to, nearest.link));
            self.reached.push(vertex);
            if vertex == goal.origin {
                return true;
            }
        }
    }

    /// Takes the nearest link from the queue whose source has no path yet.
    #[inline]
    fn pop_unreached(&mut self) -> Option<Candidate> {
        loop {
            let candidate = self.queue.pop_front()?;
            if !self.has_reached(candidate.link.from) {
                return Some(candidate);
            }
        }
    }

    /// Whether the last search reached a vertex.
    pub fn has_reached(&self, vertex: u32) -> bool {
        self.next[vertex as usize].is_some()
    }

    /// The path that the last search found from a vertex to its end: each edge with its target.
    pub fn path(&self, from: u32, end: u32) -> Vec<(u32, Link)> {
        let mut path = Vec::new();
        let mut vertex = from;
        while let Some((to, link)) = self.next[vertex as usize] {
            path.push((to, link));
            if to == end {
                break;
            }
            vertex = to;
        }
        path
    }
}

/// Converts a path into edges between transactions. A link without a dependency only extends the previous edge.
pub fn edges(layout: Layout, path: &[(u32, Link)]) -> Vec<Edge> {
    let mut edges: Vec<Edge> = Vec::new();
    for (to, link) in path {
        let from = layout.owner(link.from);
        let to = layout.owner(*to);
        match (link.dependency, edges.last_mut()) {
            (Some(dependency), _) => edges.push(Edge { from, to, dependency, ops: None, is_inferred: false }),
            (None, Some(last)) => last.to = to,
            (None, None) => {}
        }
    }
    edges
}
