//! Builds the links and partitions around one node, for scenes, items, storms and broken connections.

use crate::plan::{Direction, Kind, Link, PartitionMode};

/// A partition that cuts exactly `links`. `shape` is only a label.
pub(super) fn partition_of(shape: &str, mode: PartitionMode, links: Vec<Link>) -> Kind {
    Kind::Partition { shape: shape.to_owned(), mode, cut: links, around_leader: None }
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
