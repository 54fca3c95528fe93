//! The table of checkers: every property, in the order of the reports.
//!
//! To add one: a file in `properties/`, and a row in `table/`.

mod feed;
mod of_clients;
mod of_nodes;

use crate::options::FifoGaps;
use crate::property::Property;
pub(crate) use feed::Feed;
use of_clients::OF_CLIENTS;
use of_nodes::OF_NODES;

/// The property that only a history in virtual time can show.
pub const COMMIT_ON_QUORUM: &str = "commit-on-quorum";

/// A property's entry in the table.
pub struct Checker {
    /// The property's name in files.
    pub name: &'static str,
    /// What can violate the property.
    pub kind: PropertyKind,
    /// The definition, in words.
    pub definition: &'static str,
    /// Where the definition comes from.
    pub source: &'static str,
    /// What `exercised` counts: the occasions on which the property could have failed.
    pub exercise: &'static str,
    /// The events without which the property can't hold.
    pub(crate) feed: Feed,
    /// Starts a checker on a new history, for this form of FIFO order.
    pub(crate) start: fn(FifoGaps) -> Box<dyn Property>,
}

impl Checker {
    /// The `f` of the nodes' report that the checker needs, such as `deliver` or `leader`; `None` if it needs other
    /// events.
    pub fn report(&self) -> Option<&'static str> {
        self.feed.report()
    }

    /// Describes the events that the checker needs.
    pub fn events(&self) -> String {
        self.feed.events()
    }
}

/// The checker of this property.
pub fn find(name: &str) -> Option<&'static Checker> {
    CHECKERS.iter().find(|checker| checker.name == name)
}

/// What can violate a property.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PropertyKind {
    /// A bad event violates the property. That is a proof, whatever comes later.
    Safety,
    /// A missing good event violates the property. It is checked after the drain.
    Liveness,
    /// Either can violate the property.
    Both,
}

impl PropertyKind {
    /// The name of this kind.
    pub fn name(self) -> &'static str {
        match self {
            PropertyKind::Safety => "safety",
            PropertyKind::Liveness => "liveness",
            PropertyKind::Both => "both",
        }
    }
}

/// Every checker, in the order of the reports.
pub const CHECKERS: &[Checker] = &{
    // Concatenate the two halves at compile time. The first row only fills the array until it is overwritten.
    let mut all = [const { Checker { ..OF_NODES[0] } }; OF_NODES.len() + OF_CLIENTS.len()];
    let mut at = 0;
    while at < all.len() {
        let row = if at < OF_NODES.len() { &OF_NODES[at] } else { &OF_CLIENTS[at - OF_NODES.len()] };
        all[at] = Checker { ..*row };
        at += 1;
    }
    all
};
