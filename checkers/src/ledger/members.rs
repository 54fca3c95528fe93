//! Tracks cluster membership through a history, since only members have obligations. The history's header lists the
//! nodes, their roles and the spares.
//!
//! A node is a member until the nemesis begins its `leave`, and again once its `join` has succeeded; a `replace`
//! consists of both. It joins with an empty disk, so it is a new process under the old name. This successor gets a new
//! [`Node`], with an empty past in every checker, and the old one stays out for good.
//!
//! A `Node` is an index into `Names`, the table of node names. With n1 to n3 as the nodes 0 to 2, replacing n2 adds
//! node 3, also named n2. Then `first` maps 3 to 1, and `current` maps 1 to 3.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::Arc;

use super::nodes::MAX_NODES;
use crate::header::Header;
use crate::op::{Event, Kind, Names, Node, Op, Other, Process};

/// The class of the faults that change the members.
const CLASS: &str = "membership";
/// The names of the faults that change the members.
const CHANGES: [&str; 3] = ["leave", "join", "replace"];
/// Why an order is unknown if the judge forgot messages because it did not expect a new node.
pub(crate) const UNANNOUNCED: &str =
    "a node joined, but the first line does not have `membership` among the `requested` faults";

/// Who belongs to the system. Without a header, every node does.
#[derive(Clone, Debug, Default)]
pub(crate) struct Members {
    /// The roles; a header without any has one for all nodes.
    pub roles: Vec<Role>,
    /// Whether the header lets us expect that nodes join.
    pub is_dynamic: bool,
    /// Whether a node has left or joined.
    pub has_changed: bool,
    /// By node.
    memberships: Vec<Membership>,
    /// By node of the header: the process that has its name now.
    current: Vec<Node>,
    /// The names of all processes, once a name has had two.
    names: Option<Arc<Names>>,
    /// The changes that have begun and not succeeded: the node's name, and the `f`.
    unfinished: BTreeSet<(String, &'static str)>,
}

/// What the nodes of a role share.
#[derive(Clone, Debug)]
pub(crate) struct Role {
    /// The role's name, if the system has roles.
    pub name: Option<String>,
    /// Whether the role's nodes get client requests.
    pub serves: bool,
    /// How many of the role's nodes may be faulty.
    pub faulty_max: usize,
}

/// The membership of one process.
#[derive(Clone, Copy, Debug)]
struct Membership {
    /// The first process with its name.
    first: Node,
    role: usize,
    /// Whether the process was a member at the beginning.
    is_initial_member: bool,
    state: State,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Spare,
    Joining,
    Member,
    Leaving,
    Out,
}

/// What an op means for a process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Transition {
    /// The process begins to leave while it runs, rather than as part of a `replace`.
    Leaves(Node),
    /// The process begins to join.
    Joins(Node),
    /// The process has become a member.
    Joined(Node),
}

impl Members {
    /// The members at the beginning. The nodes of a history are those of its header, in their order.
    pub(crate) fn new(header: &Header) -> Members {
        let mut roles = Vec::new();
        for role in &header.roles {
            roles.push(Role {
                name: Some(role.name.clone()),
                serves: role.serves,
                faulty_max: role.faulty_max as usize,
            });
        }
        // The last role is for the nodes that have no other.
        roles.push(Role { name: None, serves: true, faulty_max: header.faulty_max as usize });

        let current = Vec::from_iter((0..header.nodes.len().min(MAX_NODES) as u16).map(Node));
        let mut memberships = Vec::new();
        for (&first, name) in current.iter().zip(&header.nodes) {
            let role = header.roles.iter().position(|role| role.nodes.contains(name)).unwrap_or(header.roles.len());
            let is_initial_member = !header.spares.contains(name);
            let state = if is_initial_member { State::Member } else { State::Spare };
            memberships.push(Membership { first, role, is_initial_member, state });
        }

        // The header lists the faults that the user requested, as `name` or `name:target`.
        let is_change = |name: &String| name.split(':').next().is_some_and(|f| f == CLASS || CHANGES.contains(&f));
        let is_dynamic = !header.spares.is_empty() || header.requested.iter().any(is_change);
        Members { roles, is_dynamic, memberships, current, ..Members::default() }
    }

    /// Whether a process is a member now.
    pub(crate) fn has(&self, node: Node) -> bool {
        self.memberships.get(node.at()).is_none_or(|membership| membership.state == State::Member)
    }

    /// Whether a process was a member at the beginning.
    pub(crate) fn is_initial_member(&self, node: Node) -> bool {
        self.memberships.get(node.at()).is_none_or(|membership| membership.is_initial_member)
    }

    /// Whether a process has begun to leave or to join, and has not finished.
    pub(crate) fn is_changing(&self, node: Node) -> bool {
        self.memberships
            .get(node.at())
            .is_some_and(|membership| matches!(membership.state, State::Joining | State::Leaving))
    }

    /// Whether a process has been a member, and is none now.
    pub(crate) fn has_left(&self, node: Node) -> bool {
        self.memberships
            .get(node.at())
            .is_some_and(|membership| matches!(membership.state, State::Leaving | State::Out))
    }

    /// Whether the role of a process gets client requests.
    #[inline]
    pub(crate) fn serves(&self, node: Node) -> bool {
        self.memberships.get(node.at()).is_none_or(|membership| self.roles[membership.role].serves)
    }

    /// Whether no other node has its role.
    pub(crate) fn is_alone(&self, node: Node) -> bool {
        let role = self.memberships.get(node.at()).map(|membership| membership.role);
        self.memberships.iter().filter(|other| Some(other.role) == role).count() == 1
    }

    /// The index of a process's role in `roles`.
    pub(crate) fn role(&self, node: Node) -> usize {
        self.memberships.get(node.at()).map_or(0, |membership| membership.role)
    }

    /// The first process with the same name. Other nodes know a process only by its name.
    pub(crate) fn first(&self, node: Node) -> Node {
        self.memberships.get(node.at()).map_or(node, |membership| membership.first)
    }

    /// The processes that took over a name.
    pub(crate) fn successors(&self) -> impl Iterator<Item = Node> + use<> {
        (self.current.len()..self.memberships.len().min(MAX_NODES)).map(|at| Node(at as u16))
    }

    /// The names of all processes, if some name has been reused. [`Names::find`] gives the process that has it now.
    #[inline]
    pub(crate) fn renamed(&self) -> Option<Arc<Names>> {
        self.names.clone()
    }

    /// The names of a history, and after them those of the processes that took one over.
    pub(crate) fn with_successors<'a>(&self, names: &'a Names) -> Cow<'a, Names> {
        let mut all = Cow::Borrowed(names);
        for membership in &self.memberships[self.current.len()..] {
            all.to_mut().push(names.name(membership.first));
        }
        all
    }

    /// The process that has the name of a node of the header now.
    pub(crate) fn current(&self, node: Node) -> Node {
        self.current.get(node.at()).copied().unwrap_or(node)
    }

    /// Redirects an op to the process that now has the name of its node. The parser only knows each name's first
    /// process.
    pub(crate) fn translated<'a>(&self, op: &'a Op) -> Cow<'a, Op> {
        let mut op = Cow::Borrowed(op);
        if let Process::Node(node) = op.process {
            op.to_mut().process = Process::Node(self.current(node));
        } else if !matches!(op.event, Event::Other(_))
            && let Event::Request { node, .. }
            | Event::Read { node, .. }
            | Event::Write { node, .. }
            | Event::Cas { node, .. }
            | Event::Unavailable { node } = &mut op.to_mut().event
        {
            *node = self.current(*node);
        }
        op
    }

    /// The changes that have not succeeded, in words.
    pub(crate) fn unfinished(&self) -> impl Iterator<Item = String> {
        let is_step_of_replace =
            |name: &String, f: &str| f != "replace" && self.unfinished.contains(&(name.clone(), "replace"));
        self.unfinished.iter().filter(move |(name, f)| !is_step_of_replace(name, f)).map(|(name, f)| match *f {
            "leave" => format!("{name} had not finished leaving when the run ended"),
            "join" => format!("{name} had not finished joining when the run ended"),
            _ => format!("the replacement of {name} was unfinished when the run ended"),
        })
    }

    /// Records an op of the nemesis, if it changes the membership. `names` are those of all processes.
    pub(crate) fn record_op(&mut self, kind: Kind, Other { f, value }: &Other, names: &Names) -> Option<Transition> {
        let f = CHANGES.into_iter().find(|change| change == f)?;
        if value["class"] != CLASS || self.memberships.is_empty() {
            return None;
        }
        let name = value["node"].as_str()?;
        let node = names.find(name).filter(|node| node.at() < self.memberships.len());

        // A change is unfinished until it has a definite outcome at a known node.
        let change = (crate::text::shortened(name), f);
        if matches!(kind, Kind::Ok | Kind::Fail) && node.is_some() {
            self.unfinished.remove(&change);
        } else if self.unfinished.len() < MAX_NODES {
            self.unfinished.insert(change.clone());
        }

        let mut node = node?;
        let (state, transition) = match (f, kind, self.memberships[node.at()].state) {
            ("leave", Kind::Invoke, State::Member) if self.unfinished.contains(&(change.0, "replace")) => {
                (State::Leaving, None)
            }
            ("leave", Kind::Invoke, State::Member) => (State::Leaving, Some(Transition::Leaves(node))),
            ("leave", Kind::Fail, State::Leaving) => (State::Member, None),
            ("leave", Kind::Ok, _) | ("join", Kind::Fail, State::Joining) => (State::Out, None),
            ("join", Kind::Invoke, State::Spare) => (State::Joining, Some(Transition::Joins(node))),
            ("join", Kind::Invoke, State::Leaving | State::Out) => {
                node = self.add_successor(node, names)?;
                (State::Joining, Some(Transition::Joins(node)))
            }
            ("join", Kind::Ok, State::Joining | State::Spare) => (State::Member, Some(Transition::Joined(node))),
            _ => return None,
        };

        self.has_changed |= kind == Kind::Ok;
        self.memberships[node.at()].state = state;
        transition
    }

    /// Gives the name of a process to a new one. Stops at one more than `MAX_NODES`, which is enough to show that there
    /// are too many.
    fn add_successor(&mut self, old: Node, names: &Names) -> Option<Node> {
        if self.memberships.len() != names.len() || names.len() > MAX_NODES {
            return None;
        }

        self.memberships[old.at()].state = State::Out;
        let membership = Membership { is_initial_member: false, ..self.memberships[old.at()] };
        let mut all = names.of_nodes();
        let new = all.push(names.name(old))?;
        self.memberships.push(membership);
        self.current[membership.first.at()] = new;
        self.names = Some(Arc::new(all));
        Some(new)
    }
}
