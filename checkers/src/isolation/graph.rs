//! Builds the graph of the certain dependencies between transactions, in a form in which every cycle breaks a given
//! isolation [`Rule`].
//!
//! A transaction is one vertex, or two if it may read from an earlier snapshot: its start and its commit. An rw edge
//! leads from a start to a commit and all others from a commit, so no cycle has two rw in a row (Cerone and Gotsman
//! 2016).
//!
//! Helper vertices keep the graph linear in the history. One after each transaction stands for "this and all earlier
//! ones have returned", and one for a version with many readers stands for all of them.
//!
//! A rule's [`Cycles`] selects the edges: ww only (`Writes`), also wr (all others), and also rw (see [`counts_rw`]).
//! Its [`Timing`] adds the edges of each client's order, those of real time, or neither.

use super::flat_lists::FlatLists;
use super::levels::{Cycles, Rule, Timing};
use super::versions::{Interpretation, Versions};
use crate::ledger::transactions::NONE;
use crate::linearizability::hashing::NumberMap;
use crate::op::Kind;

/// Up to this many readers of a version get an edge each.
const FEW_READERS: usize = 4;

/// Why one transaction comes before another one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Dependency {
    /// The second overwrote the first.
    Ww,
    /// The second read from the first.
    Wr,
    /// The first missed a write of the second.
    Rw,
    /// The same client ran the first before the second.
    Session,
    /// The first returned before the second was sent.
    RealTime,
}

/// An edge between transactions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Edge {
    /// The earlier transaction.
    pub from: u32,
    /// The later transaction.
    pub to: u32,
    /// The reason.
    pub dependency: Dependency,
    /// The micro-operation of each transaction that shows the dependency, if they are known already.
    pub ops: Option<(u32, u32)>,
    /// Whether the edge assumes an order of writes that no read shows.
    pub is_inferred: bool,
}

/// An edge between vertices, as stored at its target.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct InEdge {
    /// The source.
    pub from: u32,
    /// `None` out of a helper vertex, and from a start to its commit.
    pub dependency: Option<Dependency>,
}

/// How transactions map to vertices.
#[derive(Clone, Copy, Debug)]
pub(super) struct Layout {
    rule: Rule,
    /// Each transaction has a commit vertex, perhaps a start, and perhaps a helper, in this order.
    vertices_per_transaction: u32,
    /// How many transactions there are.
    transactions: u32,
}

/// The dependency graph for one rule.
pub(super) struct Graph {
    /// How transactions map to vertices.
    pub layout: Layout,
    /// By vertex: the edges that lead to it.
    pub in_edges: FlatLists<InEdge>,
    /// By version: the reads whose rw edges count.
    pub readers: FlatLists<u32>,
}

/// A graph under construction. Vertices are built strictly in order: `add_edge` adds an edge into the current vertex,
/// and `close_vertex` moves on to the next.
struct Builder<'a> {
    versions: &'a Versions<'a>,
    graph: Graph,
    /// A buffer for the edges to the start of a transaction, which come after those to its commit.
    edges_to_start: Vec<InEdge>,
    /// By client: its latest transaction so far.
    last_of_client: NumberMap<u32>,
    /// The versions that have a helper vertex, in the order of those vertices.
    versions_with_helper: Vec<u32>,
    /// By version: its helper vertex.
    helper_of_version: NumberMap<u32>,
    /// By version with many readers: the first of them that overwrote it.
    first_overwriting_reader: NumberMap<u32>,
}

impl Layout {
    /// The vertex at which a transaction takes effect.
    pub(super) fn commit(self, transaction: u32) -> u32 {
        transaction * self.vertices_per_transaction
    }

    /// The vertex at which a transaction reads.
    pub(super) fn start(self, transaction: u32) -> u32 {
        self.commit(transaction) + u32::from(self.has_snapshots())
    }

    /// The transaction that a vertex belongs to. Those of the helpers of versions are beyond the last one.
    pub(super) fn owner(self, vertex: u32) -> u32 {
        vertex / self.vertices_per_transaction
    }

    /// The transaction that commits at this vertex, if any.
    pub(crate) fn committing(self, vertex: u32) -> Option<u32> {
        Some(self.owner(vertex)).filter(|owner| self.commit(*owner) == vertex && *owner < self.transactions)
    }

    /// The source and the target of an edge.
    pub(super) fn ends(self, from: u32, to: u32, dependency: Dependency) -> (u32, u32) {
        match dependency {
            Dependency::Rw => (self.start(from), self.commit(to)),
            Dependency::Ww if self.rule.cycles == Cycles::Prefix => (self.commit(from), self.commit(to)),
            _ => (self.commit(from), self.start(to)),
        }
    }

    /// The helper vertex that stands for "this transaction and all earlier ones have returned".
    fn helper(self, transaction: u32) -> u32 {
        self.start(transaction) + 1
    }

    /// Whether a transaction's start is a vertex of its own.
    fn has_snapshots(self) -> bool {
        matches!(self.rule.cycles, Cycles::Prefix | Cycles::Nonadjacent)
    }
}

impl Graph {
    /// Builds the graph for a rule. Some rules forbid a transaction to miss a write of one that it has seen. For those,
    /// the graph lacks the rw edges that depend on what was seen, which the module `visibility` checks.
    pub(super) fn of(versions: &Versions<'_>, rule: Rule) -> Graph {
        let history = versions.history;
        let mut layout = Layout { rule, vertices_per_transaction: 1, transactions: history.transactions.len() as u32 };
        if layout.has_snapshots() {
            layout.vertices_per_transaction += 1;
        }
        if rule.timing != Timing::Unconstrained {
            layout.vertices_per_transaction += 1;
        }

        let reads =
            (0..history.ops.len() as u32).filter(|op| !history.op(*op).is_write() && counts_rw(rule, versions, *op));
        let readers = FlatLists::sorted(versions.len(), reads.filter_map(|read| Some((versions.base(read)?, read))));

        let mut builder = Builder {
            versions,
            graph: Graph { layout, in_edges: FlatLists::new(), readers },
            edges_to_start: Vec::new(),
            last_of_client: NumberMap::default(),
            versions_with_helper: Vec::new(),
            helper_of_version: NumberMap::default(),
            first_overwriting_reader: NumberMap::default(),
        };
        for transaction in 0..layout.transactions {
            builder.add_transaction(transaction);
        }

        // The helpers of versions come after the vertices of all transactions.
        for version in std::mem::take(&mut builder.versions_with_helper) {
            builder.add_reader_edges(version, NONE);
            builder.close_vertex();
        }
        builder.graph
    }
}

/// Whether a rule counts the rw edges of a read.
#[inline]
fn counts_rw(rule: Rule, versions: &Versions<'_>, read: u32) -> bool {
    match rule.cycles {
        Cycles::Prefix | Cycles::Nonadjacent | Cycles::Any => true,
        // Both forbid lost updates. `Single` (G-single) leaves its other rw edges to the module `visibility`.
        Cycles::Cursor | Cycles::Single => versions.is_read_before_write(read),
        _ => false,
    }
}

impl Builder<'_> {
    /// Adds the vertices of a transaction, with the edges into them.
    fn add_transaction(&mut self, transaction: u32) {
        let versions = self.versions;
        let layout = self.graph.layout;
        let Rule { cycles, timing } = layout.rule;

        // The commit vertex comes first. The edges into the start wait in `edges_to_start`.
        let mut edges_to_start = std::mem::take(&mut self.edges_to_start);
        for op in versions.history.ops_of(transaction) {
            let Some(base) = versions.base(op) else { continue };
            let is_write = versions.history.op(op).is_write();
            if is_write {
                self.add_rw_edges(base, transaction);
            }

            let Some(writer) = versions.writer(base).filter(|writer| *writer != transaction) else { continue };
            let from = layout.commit(writer);
            if is_write && cycles == Cycles::Prefix {
                // Writers may overlap under this rule, so ww only orders their commits.
                self.add_edge(from, Some(Dependency::Ww));
            } else if is_write {
                edges_to_start.push(InEdge { from, dependency: Some(Dependency::Ww) });
            } else if cycles != Cycles::Writes {
                edges_to_start.push(InEdge { from, dependency: Some(Dependency::Wr) });
            }
        }

        // Without snapshots, the start is the same vertex as the commit.
        if layout.has_snapshots() {
            self.add_edge(layout.start(transaction), None);
            self.close_vertex();
        }
        for in_edge in edges_to_start.drain(..) {
            self.graph.in_edges.push(in_edge);
        }
        self.edges_to_start = edges_to_start;

        if timing != Timing::Unconstrained {
            self.add_timing_edges(transaction);
        }
        self.close_vertex();
    }

    /// Adds the session or real-time edge into a transaction's start, closes that vertex, and adds the edges into its
    /// helper.
    fn add_timing_edges(&mut self, number: u32) {
        let transaction = self.versions.history.transaction(number);
        let layout = self.graph.layout;
        let is_session = layout.rule.timing == Timing::Session;
        let has_returned = transaction.outcome == Kind::Ok;
        // A transaction is untimed if it has no invocation, and a history if such a transaction may have committed.
        let is_untimed = transaction.sent_after == NONE;
        let needs_clients = is_session || self.versions.history.is_untimed;
        let previous_of_client =
            if needs_clients { self.last_of_client.insert(transaction.client, number) } else { None };

        // Find the last transaction that had ended when this one was sent; `sent_after` counts those. If the history
        // lacks the invocation, only the client's own order is certain.
        let predecessor = if is_session {
            previous_of_client
        } else if is_untimed {
            // The analysis either assumes nothing, or guesses that transactions ran in the order of their ends.
            match self.versions.interpretation {
                Interpretation::Cautious => previous_of_client,
                Interpretation::Likeliest => number.checked_sub(1),
            }
        } else {
            transaction.sent_after.checked_sub(1)
        };
        if let Some(earlier) = predecessor
            && self.versions.is_committed(number)
        {
            self.add_edge(layout.helper(earlier), None);
        }
        self.close_vertex();

        // Helpers form a chain. A transaction joins it only if it was acknowledged; otherwise it may take effect later.
        let previous_in_chain = if is_session { previous_of_client } else { number.checked_sub(1) };
        if let Some(earlier) = previous_in_chain {
            self.add_edge(layout.helper(earlier), None);
        }
        if has_returned {
            self.add_edge(
                layout.commit(number),
                Some(if is_session { Dependency::Session } else { Dependency::RealTime }),
            );
        }
    }

    /// Adds the rw edges from the readers of a version to a transaction that overwrites it.
    fn add_rw_edges(&mut self, version: u32, writer: u32) {
        let history = self.versions.history;
        let layout = self.graph.layout;
        let readers = self.graph.readers.get(version);
        if readers.len() <= FEW_READERS {
            return self.add_reader_edges(version, writer);
        }

        // A writer that is one of the readers gets direct edges, because through the helper it would come before
        // itself.
        if !layout.has_snapshots()
            && readers.binary_search_by_key(&writer, |read| history.op(*read).transaction).is_ok()
        {
            return match *self.first_overwriting_reader.entry(version).or_insert(writer) {
                first if first == writer => self.add_reader_edges(version, writer),
                // Two readers that both overwrite the version form a cycle, so one edge is enough.
                first => self.add_edge(layout.start(first), Some(Dependency::Rw)),
            };
        }

        // All other writers get one edge from the version's helper, which stands for all its readers.
        let helper = *self.helper_of_version.entry(version).or_insert_with(|| {
            self.versions_with_helper.push(version);
            // Take the next free vertex after those of all transactions. `Graph::of` adds the edges into it.
            layout.commit(layout.transactions) + self.versions_with_helper.len() as u32 - 1
        });
        self.add_edge(helper, None);
    }

    /// Adds an rw edge into the current vertex from each transaction that read a version, other than `except`, which
    /// may be `NONE`.
    fn add_reader_edges(&mut self, version: u32, except: u32) {
        let Graph { layout, in_edges, readers } = &mut self.graph;
        let readers = readers.get(version).iter().map(|read| self.versions.history.op(*read).transaction);
        for reader in readers.filter(|reader| *reader != except) {
            in_edges.push(InEdge { from: layout.start(reader), dependency: Some(Dependency::Rw) });
        }
    }

    /// Adds an edge into the current vertex.
    fn add_edge(&mut self, from: u32, dependency: Option<Dependency>) {
        self.graph.in_edges.push(InEdge { from, dependency });
    }

    /// Moves on to the next vertex.
    #[inline]
    fn close_vertex(&mut self) {
        self.graph.in_edges.close();
    }
}
