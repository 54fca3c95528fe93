//! Questions about the table of algorithms.

use super::{ALGORITHMS, Algorithm};
use crate::bugs::BugEntry;
use crate::model::Timing;

/// The algorithm does not exist, or not over this layer.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct UnknownSystem(pub String);

/// The algorithm with this name over this layer, or over its default.
pub fn system(name: &str, over: Option<&str>) -> Result<&'static Algorithm, UnknownSystem> {
    let mut of_name = ALGORITHMS.iter().filter(|algorithm| algorithm.name == name).peekable();
    if of_name.peek().is_none() {
        let mut names: Vec<&str> = ALGORITHMS.iter().map(|algorithm| algorithm.name).collect();
        names.dedup();
        return Err(UnknownSystem(format!("unknown algorithm {name}; the algorithms are {}", names.join(", "))));
    }
    let layers: Vec<&str> = of_name.clone().filter_map(|algorithm| algorithm.over).collect();
    let fits = |algorithm: &&Algorithm| over.is_none() || algorithm.over == over;
    of_name.find(fits).ok_or_else(|| {
        let choice = if layers.is_empty() { "no choice of layers".to_owned() } else { layers.join(", ") };
        UnknownSystem(format!("{name} does not run over {}; it has: {choice}", over.unwrap_or_default()))
    })
}

impl BugEntry {
    /// Whether its algorithm is one of consensus. Then the clock decides which node leads, so a plan only shows the bug
    /// reliably in virtual time.
    pub fn is_of_consensus(&self) -> bool {
        let of_consensus = |algorithm: &&Algorithm| algorithm.model.timing == Timing::PartiallySynchronous;
        ALGORITHMS.iter().filter(of_consensus).any(|algorithm| algorithm.name == self.algorithm)
    }
}
