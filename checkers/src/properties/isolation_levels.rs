//! Checks the isolation levels of transactions. The first level that is asked for its finding runs the analysis for all
//! of them.

use crate::isolation::analysis::{Analysis, Status};
use crate::isolation::levels::Level;
use crate::property::{Finding, HistoryEnd, Property};
use crate::tally::{Tally, ViolationKind};

/// The checker of a level, identified by its position in the table of levels.
struct Isolation(usize);

/// A checker of the level at this position.
pub(crate) fn level(position: usize) -> Box<dyn Property> {
    Box::new(Isolation(position))
}

impl Property for Isolation {
    fn finish(self: Box<Self>, end: &HistoryEnd<'_>) -> Finding {
        let is_promised = |level: &Level| end.promises.contains_key(level.name);
        let analysis = end.isolation.get_or_init(|| Analysis::of(&end.ledger.transactions, &is_promised));
        let mut finding = Finding::of_safety(Tally::new(), analysis.exercised);
        match &analysis.levels[self.0] {
            Status::Holds => {}
            Status::Unknown(why) => finding.unknown = Some(why.clone().into()),
            Status::Broken(explanations) => {
                for ((explanation, count), order) in explanations.iter().zip(0..) {
                    finding.tally.add(None, ViolationKind::Independent, order, || explanation.proof(end.names));
                    finding.tally.count_more(None, count - 1);
                }
            }
        }
        finding
    }
}
