//! Formats the outages of a real system: the times in which its clients got no service.

use std::collections::BTreeMap;

use temblor_checkers::outage::Outage;

use super::summary::ms;
use crate::host::text::wrap;

/// The longest outage with its cause, in a few words. `outages` is sorted with the longest first.
pub(crate) fn longest(outages: &[Outage]) -> String {
    let Some(outage) = outages.first() else { return "longest outage: under 50 ms, as clients saw it".to_owned() };
    let cause = outage.cause.as_ref().map_or("not attributed to a fault".to_owned(), |cause| format!("after {cause}"));
    let end = if outage.has_ended { "" } else { "; it did not end" };
    format!("longest outage: {} {cause}{end}", ms(outage.length_us))
}

/// The lines for a summary: the longest outage for each kind of fault, and the longest of all.
pub(super) fn figures(outages: &[Outage]) -> Vec<String> {
    // The outages are sorted, so the first of each fault is its longest.
    let mut by_fault = BTreeMap::new();
    for outage in outages {
        if let Some(fault) = &outage.fault {
            by_fault.entry(fault).or_insert(outage);
        }
    }

    let each = by_fault.into_iter().map(|(fault, outage)| match outage.has_ended {
        true => format!("{fault} {}", ms(outage.length_us)),
        false => format!("{fault} never"),
    });
    let each = Vec::from_iter(each);
    let by_fault_line =
        (!each.is_empty()).then(|| format!("back in service after: {} (longest per fault)", each.join(", ")));
    by_fault_line.into_iter().chain([longest(outages)]).map(|line| wrap(&line, 0)).collect()
}
