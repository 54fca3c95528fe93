//! Builds the links and partitions around one node, for scenes, items, storms and broken connections.

use crate::plan::{Direction, Kind, Link, PartitionMode};

/// A partition that cuts exactly `links`. The plan shows the `label`, such as `isolate-one`, but the run ignores it.
pub(super) fn labelled_partition(label: &str, mode: PartitionMode, links: Vec<Link>) -> Kind {
    Kind::Partition { shape: label.to_owned(), mode, cut: links, around_leader: None }
}

/// A partition that cuts exactly `links`, and has no label.
pub(super) fn partition_of(mode: PartitionMode, links: Vec<Link>) -> Kind {
    labelled_partition("", mode, links)
}

/// The links between a node and some peers.
pub(super) fn links_between(node: &str, peers: &[String], direction: Direction) -> Vec<Link> {
    let mut links = Vec::new();
    if direction != Direction::In {
        links.extend(peers.iter().map(|peer| (node.to_owned(), peer.clone())));
    }
    if direction != Direction::Out {
        links.extend(peers.iter().map(|peer| (peer.clone(), node.to_owned())));
    }
    links
}
