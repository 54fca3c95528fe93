//! Chooses the workloads of a real system that a search alternates between, so that each required property gets
//! exercised.

use temblor_checkers::table::find;
use temblor_workloads::workloads;

use super::System;

impl System {
    /// Whether the system's workload produces the events that a property is about, or the property needs no workload.
    pub(crate) fn can_feed(&self, property: &str) -> bool {
        // A checker lists the request types, or the workloads, that can exercise its property.
        let sends = |f: &&str| {
            self.workloads()
                .into_iter()
                .filter_map(workloads::find)
                .flat_map(|workload| workload.requests)
                .any(|request| request.f == *f)
        };

        let fits = |name: &&str| sends(name) || self.workloads().contains(name);
        self.promises(property)
            || find(property).is_some_and(|checker| checker.fed_by().is_none_or(|names| names.iter().any(fits)))
    }

    /// The workloads that can exercise the required properties, the default first.
    pub(crate) fn workloads_for(&self, required: &[String]) -> Vec<&'static str> {
        let names = self.real().into_iter().flat_map(|real| &real.description.adapter.asks);
        let systems = Vec::from_iter(names.filter_map(|name| self.clone().serving(name.get_ref()).ok()));

        // A property that every workload exercises does not narrow the choice.
        let selective =
            Vec::from_iter(required.iter().filter(|property| !systems.iter().all(|system| system.can_feed(property))));
        let fitting = systems
            .iter()
            .filter(|system| selective.is_empty() || selective.iter().any(|property| system.can_feed(property)));
        let fitting = Vec::from_iter(fitting.flat_map(Self::workloads));
        if fitting.is_empty() { self.workloads() } else { fitting }
    }
}
