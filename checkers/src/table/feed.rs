//! The events that each property is about. `judge/evidence.rs` looks for them.

/// What a history must have before a property can hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Feed {
    /// The start of a node.
    Start,
    Deliveries,
    /// Deliveries, and the broadcasts to compare them with.
    Broadcasts,
    /// The order of the deliveries at each node.
    DeliveryOrder,
    /// The order of the deliveries at each node, and of each node's broadcasts.
    SenderOrder,
    Leaders,
    Terms,
    Votes,
    Entries,
    Commits,
    /// A request of one of these kinds.
    Requests(&'static [&'static str]),
    /// Operations on registers. This and the next two variants share the request `read`.
    Registers,
    /// Reads of a set or of messages.
    Elements,
    /// Reads of a counter.
    Sums,
    AnyRequest,
    Tests,
    Assertions,
    /// A comparison of the replicas' copies.
    Copies,
}

impl Feed {
    /// The `f` of the report, if nodes report these events.
    pub(crate) fn report(self) -> Option<&'static str> {
        match self {
            Self::Deliveries | Self::Broadcasts | Self::DeliveryOrder | Self::SenderOrder => Some("deliver"),
            Self::Leaders => Some("leader"),
            Self::Terms => Some("term"),
            Self::Votes => Some("vote"),
            Self::Entries => Some("append"),
            Self::Commits => Some("commit"),
            _ => None,
        }
    }

    /// Whether these are broadcasts or deliveries.
    pub(crate) fn is_of_messages(self) -> bool {
        matches!(self, Self::Deliveries | Self::Broadcasts | Self::DeliveryOrder | Self::SenderOrder)
    }

    /// Whether these are the events of an order of messages.
    pub(crate) fn is_of_order(self) -> bool {
        matches!(self, Self::DeliveryOrder | Self::SenderOrder)
    }

    /// Whether these are claims to lead, terms or votes.
    pub(crate) fn is_of_elections(self) -> bool {
        matches!(self, Self::Leaders | Self::Terms | Self::Votes)
    }

    /// Whether clients send these events to some object.
    pub(crate) fn is_of_objects(self) -> bool {
        matches!(self, Self::Requests(_) | Self::Registers | Self::Elements | Self::Sums)
    }

    /// Describes the events, for a verdict.
    pub(crate) fn events(self) -> String {
        let words = match self {
            Self::Requests(kinds) => return format!("`{}` requests", kinds.join("` or `")),
            Self::Start => "a start",
            Self::Deliveries | Self::DeliveryOrder => "deliveries",
            Self::Broadcasts | Self::SenderOrder => "broadcasts and deliveries",
            Self::Leaders => "claims to lead",
            Self::Terms => "terms or votes",
            Self::Votes => "votes",
            Self::Entries => "log entries",
            Self::Commits => "commits",
            Self::Registers => "operations on registers",
            Self::Elements => "reads of a set or of messages",
            Self::Sums => "reads of a counter",
            Self::AnyRequest => "requests",
            Self::Tests => "executions of tests",
            Self::Assertions => "assertions",
            Self::Copies => "comparison of the replicas (it needs `[replicas]` and at least two nodes)",
        };
        words.to_owned()
    }
}

impl super::Checker {
    /// The requests or workloads of which the property needs one; `None` if any will do.
    pub fn fed_by(&self) -> Option<&'static [&'static str]> {
        match self.feed {
            Feed::Requests(kinds) => Some(kinds),
            Feed::Registers => Some(&["lin-kv"]),
            Feed::Elements => Some(&["g-set", "broadcast", "appends"]),
            Feed::Sums => Some(&["g-counter", "pn-counter"]),
            feed => feed.is_of_messages().then_some(&["broadcast"]),
        }
    }
}
