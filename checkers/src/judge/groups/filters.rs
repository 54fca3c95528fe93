//! Finds the groups that the filters in `subscribes` and in `session` ops stand for, and the filters that stand for
//! none.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use super::recording::{Recording, Rerouted};
use crate::messaging::{Messaging, Wildcards};
use crate::property::Finding;
use crate::text::{quoted, shortened};

const DIALECT_HINT: &str = "set `wildcards` to mqtt, nats or amqp, as the broker's filters need";

/// Which `session` ops apply to which group.
pub(super) struct SessionFilters<'a> {
    /// By group: the filters that match it.
    by_group: BTreeMap<&'a str, Vec<&'a str>>,
    /// The filters that match no group, but seem to be misspelt or in another dialect. Their ops apply to all groups.
    unmatched: Vec<&'a str>,
    /// The first other filter that matches no group. It may be for one without messages.
    unused: Option<&'a str>,
    /// The broker's syntax of wildcards.
    wildcards: Wildcards,
    /// The filters of all `session` ops, sorted.
    all: Vec<&'a str>,
}

impl Recording {
    /// Whether a filter that matches nothing may be another spelling of a group, such as `orders-0` or `/orders` for
    /// `orders`. If no message names its group, any filter may be.
    fn may_spell_group(&self, filter: &str) -> bool {
        // Either a prefix or suffix of the filter is a group, or the filter is a prefix of a group.
        let mut parts = filter.char_indices().flat_map(|(at, _)| [&filter[..at], &filter[at..]]);
        let next = self.group_numbers.range::<str, _>((Bound::Included(filter), Bound::Unbounded)).next();
        self.group_numbers.is_empty()
            || parts.any(|part| self.group_numbers.contains_key(part))
            || next.is_some_and(|(name, _)| name.starts_with(filter))
    }

    /// The names of the groups that match a filter.
    pub(super) fn matching<'a>(&'a self, filter: &str, wildcards: Wildcards) -> impl Iterator<Item = &'a str> {
        let prefix = wildcards.prefix(filter);
        let names = self
            .group_numbers
            .range::<str, _>((Bound::Included(prefix), Bound::Unbounded))
            .map(|(name, _)| name.as_str());
        // A filter without wildcards can only match the first of them.
        let count = if filter == prefix { 1 } else { usize::MAX };
        names
            .take(count)
            .take_while(move |name| name.starts_with(prefix))
            .filter(move |name| wildcards.matches(filter, name))
    }
}

impl<'a> SessionFilters<'a> {
    /// Matches the filter of each `session` op against the groups that have messages.
    pub(super) fn new(recording: &'a Recording, rerouted: &[Rerouted<'a>], wildcards: Wildcards) -> Self {
        // A receiver may have a name of its own for a group.
        let mut aliases: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
        for delivery in rerouted.iter().filter(|delivery| !delivery.are_both_groups_sent_to) {
            aliases.entry(delivery.to).or_default().insert(delivery.from);
        }

        let all = Vec::from_iter(recording.shared.sessions.keys().map(String::as_str));
        let mut filters =
            Self { by_group: BTreeMap::new(), unmatched: Vec::new(), unused: None, wildcards, all: all.clone() };
        for filter in all {
            let mut groups = BTreeSet::from_iter(recording.matching(filter, wildcards));
            // A filter may be a list, such as `['a', 'b']`. The placeholder `<group>` of a log pattern matches only one
            // word, so a trailing comma shows that it has cut such a list short.
            let is_truncated = groups.is_empty() && filter.ends_with(',');
            if groups.is_empty() && !is_truncated {
                groups.extend(listed_filters(filter).flat_map(|part| recording.matching(part, wildcards)));
            }
            let aliased_groups = Vec::from_iter(groups.iter().filter_map(|name| aliases.get(name)).flatten().copied());
            groups.extend(aliased_groups);

            // A foreign filter uses the wildcards of another kind of broker.
            if groups.is_empty() && (is_truncated || wildcards.is_foreign(filter) || recording.may_spell_group(filter))
            {
                filters.unmatched.push(filter);
            } else if groups.is_empty() {
                filters.unused.get_or_insert(filter);
            }
            for group in groups {
                filters.by_group.entry(group).or_default().push(filter);
            }
        }
        filters
    }

    /// The filters that apply to a group, or to the messages without one.
    pub(crate) fn of_group(&self, group: Option<&str>) -> Vec<&'a str> {
        let mut filters = self.unmatched.clone();
        match group {
            Some(group) => filters.extend(self.by_group.get(group).into_iter().flatten()),
            None => {
                let matches_everything =
                    |filter: &&str| self.wildcards.matches(filter, "") && !self.is_unmatched(filter);
                filters.extend(self.all.iter().copied().filter(matches_everything));
            }
        }
        filters
    }

    /// Whether this filter matches no group, and seems to be a mistake.
    pub(crate) fn is_unmatched(&self, filter: &str) -> bool {
        self.unmatched.binary_search(&filter).is_ok()
    }

    /// Why the sessions may not be those that the user means.
    pub(crate) fn describe_mistake(&self) -> Option<String> {
        let Some(filter) = self.unmatched.first() else {
            return Some(format!("a session is for {}, but no message has that group", quoted(self.unused?)));
        };
        let hint = if self.wildcards.is_foreign(filter) { format!(" ({DIALECT_HINT})") } else { String::new() };
        Some(format!("a session is for {}, which matches no group, so it counts for all{hint}", quoted(filter)))
    }
}

/// The filters in a text such as `['a', 'b']`.
fn listed_filters(text: &str) -> impl Iterator<Item = &str> {
    let is_punctuation = |c: char| c.is_whitespace() || ",;'\"`[](){}".contains(c);
    text.split(is_punctuation).filter(|part| !part.is_empty())
}

/// A filter in `subscribes` that matches no group. Its node may receive nothing, and no check would show that.
pub(super) struct UnusedFilter {
    why: String,
    /// Whether the filter has a wildcard or a placeholder that was taken for plain text.
    is_misread: bool,
}

impl UnusedFilter {
    /// Finds an unused filter, preferably a misread one.
    pub(super) fn find(recording: &Recording, messaging: &Messaging) -> Option<Self> {
        let wildcards = messaging.wildcards;
        let all =
            messaging.subscribes.iter().flat_map(|(node, filters)| filters.iter().map(move |filter| (node, filter)));
        let unused = all.filter(|(_, filter)| recording.matching(filter, wildcards).next().is_none());

        let each = unused.map(|(node, filter)| {
            let mut why =
                format!("{} subscribes to {}, but no message has that group", shortened(node), quoted(filter));
            if wildcards.is_foreign(filter) {
                why += &format!(" ({DIALECT_HINT})");
            }
            Self { why, is_misread: wildcards.is_foreign(filter) || filter.contains('{') }
        });
        each.min_by_key(|unused| !unused.is_misread)
    }

    /// Makes a finding about the messages that subscribers must get unknown or untested, because of this filter.
    pub(crate) fn qualify(&self, finding: Finding) -> Finding {
        let why = Some(self.why.clone());
        if self.is_misread { finding.unknown_if_held(why) } else { finding.untested_if_held(why) }
    }
}
