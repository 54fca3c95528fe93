//! Availability: at least the required share of all requests succeeds. Nobody promises this; the user may require it.

use crate::proof::Proof;
use crate::property::{Finding, HistoryEnd, Property};
use crate::tally::{Tally, ViolationKind};

/// 100 %, in parts per million.
pub(crate) const ALL_PPM: u32 = 1_000_000;

struct Availability;

/// A checker of the share of successful requests.
pub(crate) fn availability() -> Box<dyn Property> {
    Box::new(Availability)
}

impl Property for Availability {
    fn finish(self: Box<Self>, end: &HistoryEnd<'_>) -> Finding {
        let is_required = end.promises.contains_key("availability");
        let requested = if is_required { end.requests.asked } else { 0 };
        let succeeded = end.requests.ok;
        let required_ppm = end.availability_ppm;

        let mut tally = Tally::new();

        // This is `succeeded / requested < required_ppm / ALL_PPM`, without a division.
        if u128::from(succeeded) * u128::from(ALL_PPM) < u128::from(requested) * u128::from(required_ppm) {
            let percent = f64::from(required_ppm) * 100.0 / f64::from(ALL_PPM);
            let sentence = format!("only {succeeded} of {requested} requests succeeded, but {percent} % have to");
            let cited_ops = vec![end.cite_end("no more replies will come".to_owned())];
            tally.add(None, ViolationKind::Independent, end.last.index, || Proof {
                sentence,
                cited_ops,
                nodes: Vec::new(),
                messages: Vec::new(),
                shape: "unavailable",
                consequence_of: None,
            });
        }
        end.finding_of_liveness(tally, requested)
    }
}
