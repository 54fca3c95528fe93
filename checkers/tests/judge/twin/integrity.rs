//! No duplication: no life of a node delivers twice what was broadcast. No creation: whatever is delivered has a sender.

use temblor_checkers::header::Crashes;
use temblor_checkers::op::Kind;

use super::Past;

pub(super) fn no_duplication(past: &Past) -> Vec<Option<u16>> {
    let mut violations = Vec::new();
    for p in past.nodes() {
        for m in past.messages().into_iter().filter(|m| past.sender(*m).is_some()) {
            let deliveries = past.deliveries(p, m);
            for (nth, at) in deliveries.iter().enumerate() {
                let before =
                    deliveries[..nth].iter().any(|earlier| past.incarnation(p, *earlier) == past.incarnation(p, *at));
                let restarted =
                    nth > 0 && past.restarts(p).iter().any(|restart| (deliveries[nth - 1]..*at).contains(restart));
                let excused = past.header.crashes == Crashes::Recover && restarted;
                if before && !excused {
                    violations.push(past.sender(m));
                }
            }
        }
    }
    violations
}

pub(super) fn no_creation(past: &Past) -> Vec<Option<u16>> {
    let invented = past.messages().into_iter().filter(|m| past.sender(*m).is_none());
    let deliveries = invented.flat_map(|m| past.nodes().into_iter().flat_map(move |p| past.deliveries(p, m)));
    let refused = past.messages().into_iter().filter(|m| {
        let [asked, acknowledged, refused] =
            [Kind::Invoke, Kind::Ok, Kind::Fail].map(|kind| past.requests(*m, kind).len());
        let is_delivered = past.nodes().into_iter().any(|p| past.delivered(p, *m));
        past.header.settle_us.is_some() && asked <= 1 && acknowledged == 0 && refused > 0 && is_delivered
    });
    vec![None; deliveries.count() + refused.count()]
}
