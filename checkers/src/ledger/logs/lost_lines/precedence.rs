//! A directed graph of what has to come before what. It may have cycles, since logs may contradict each other.

use crate::ledger::messages::Id;

/// A vertex. The first ones are the messages, by their ids. The others are helpers from [`GraphBuilder::add_after`].
pub(super) type Vertex = u32;

/// A graph that is being built.
pub(super) struct GraphBuilder {
    messages: usize,
    vertices: usize,
    edges: Vec<(Vertex, Vertex)>,
}

/// A finished graph, as the successors of each vertex in compressed sparse row form.
pub(super) struct Precedence {
    messages: usize,
    /// By vertex: where its successors begin in `targets`. One more entry marks the end.
    offsets: Vec<u32>,
    targets: Vec<Vertex>,
}

impl GraphBuilder {
    pub(super) fn new(messages: usize) -> Self {
        Self { messages, vertices: messages, edges: Vec::new() }
    }

    /// Adds a vertex that comes after these.
    pub(super) fn add_after(&mut self, earlier: impl IntoIterator<Item = Vertex>) -> Vertex {
        let vertex = Vertex::try_from(self.vertices).expect("so many lines don't fit into memory");
        self.vertices += 1;
        self.edges.extend(earlier.into_iter().map(|earlier| (earlier, vertex)));
        vertex
    }

    /// Puts a message after a vertex, if there is one.
    pub(crate) fn add_edge(&mut self, earlier: Option<Vertex>, later: Id) {
        if let Some(earlier) = earlier {
            self.edges.push((earlier, later.0));
        }
    }

    /// The graph with edges from earlier to later vertices.
    pub(crate) fn forwards(&self) -> Precedence {
        self.build(self.edges.iter().copied())
    }

    /// The graph with all edges reversed.
    pub(crate) fn backwards(&self) -> Precedence {
        self.build(self.edges.iter().map(|&(from, to)| (to, from)))
    }

    /// Groups the edges by their source, with a counting sort.
    fn build(&self, edges: impl Iterator<Item = (Vertex, Vertex)> + Clone) -> Precedence {
        let mut offsets = vec![0_u32; self.vertices + 1];
        for (from, _) in edges.clone() {
            offsets[from as usize] += 1;
        }
        for vertex in 1..offsets.len() {
            offsets[vertex] += offsets[vertex - 1];
        }

        let mut targets = vec![0; self.edges.len()];
        for (from, to) in edges {
            offsets[from as usize] -= 1;
            targets[offsets[from as usize] as usize] = to;
        }
        Precedence { messages: self.messages, offsets, targets }
    }
}

impl Precedence {
    /// Searches from each source in turn, and gives its label to the messages that no earlier source has reached. A
    /// source does not reach itself, except through a cycle. If the sources are sorted by label, that yields the
    /// minimum or maximum over all predecessors in linear time.
    pub(crate) fn first_to_reach(&self, sources: impl IntoIterator<Item = (Vertex, u32)>) -> Vec<Option<u32>> {
        let mut labels = vec![None; self.messages];
        let mut is_reached = vec![false; self.offsets.len()];
        let mut stack = Vec::new();

        for (source, label) in sources {
            stack.extend_from_slice(self.successors(source));
            while let Some(vertex) = stack.pop() {
                if std::mem::replace(&mut is_reached[vertex as usize], true) {
                    continue;
                }
                if let Some(message_label) = labels.get_mut(vertex as usize) {
                    *message_label = Some(label);
                }
                stack.extend_from_slice(self.successors(vertex));
            }
        }
        labels
    }

    /// Kahn's algorithm: a cycle is what remains after removing all vertices without predecessors.
    pub(crate) fn has_cycle(&self) -> bool {
        let mut predecessors = vec![0_u32; self.offsets.len() - 1];
        for &target in &self.targets {
            predecessors[target as usize] += 1;
        }

        let mut ready = Vec::from_iter((0..).zip(&predecessors).filter(|(_, count)| **count == 0).map(|(at, _)| at));
        while let Some(vertex) = ready.pop() {
            for &next in self.successors(vertex) {
                predecessors[next as usize] -= 1;
                if predecessors[next as usize] == 0 {
                    ready.push(next);
                }
            }
        }
        predecessors.iter().any(|count| *count > 0)
    }

    fn successors(&self, vertex: Vertex) -> &[Vertex] {
        &self.targets[self.offsets[vertex as usize] as usize..self.offsets[vertex as usize + 1] as usize]
    }
}
