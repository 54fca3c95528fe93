//! The filters with which subscribers name groups, in the dialects of brokers.
//!
//! MQTT 5.0, 4.7 "Topic Names and Topic Filters" and 4.8.2 "Shared Subscriptions"; the NATS manual, "Subject-Based
//! Messaging"; AMQP 0-9-1, 3.1.3.3 "The Topic Exchange Type".

use serde::{Deserialize, Serialize};

/// The characters that are wildcards in some dialect.
const WILDCARDS: [char; 4] = ['*', '+', '#', '>'];

/// A dialect of filters.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Wildcards {
    /// A `*` at the end matches any text.
    #[default]
    Prefix,
    /// Levels are separated by `/`. `+` matches one, and a final `#` any number.
    Mqtt,
    /// Tokens are separated by `.`. `*` matches one, and a final `>` one or more.
    Nats,
    /// Words are separated by `.`. `*` matches one, and `#` any number.
    Amqp,
}

impl Wildcards {
    pub(crate) fn is_default(&self) -> bool {
        *self == Self::default()
    }

    /// Whether a filter stands for a group.
    pub(crate) fn matches(self, filter: &str, group: &str) -> bool {
        let filter = self.without_share(filter);
        let separator = self.separator();
        match self {
            Self::Prefix => filter.strip_suffix('*').map_or(filter == group, |prefix| group.starts_with(prefix)),
            // A broker's own topics need a filter that names them.
            Self::Mqtt if group.starts_with('$') && filter.starts_with(['+', '#']) => false,
            _ => self.matches_levels(filter.split(separator), &Vec::from_iter(group.split(separator))),
        }
    }

    /// The text with which all groups begin that a filter stands for.
    pub(crate) fn prefix(self, filter: &str) -> &str {
        let filter = self.without_share(filter);
        match filter.split_once(WILDCARDS) {
            Some((prefix, _)) => prefix.strip_suffix(self.separator()).unwrap_or(prefix),
            None => filter,
        }
    }

    /// Whether a filter seems to be written for another broker: it has a character that is a wildcard elsewhere, but
    /// plain text in this dialect.
    pub(crate) fn is_foreign(self, filter: &str) -> bool {
        let Some((single_wildcard, multi_wildcard)) = self.symbols() else {
            return filter.strip_suffix('*').unwrap_or(filter).contains(WILDCARDS);
        };
        let mut levels = filter.split(self.separator());
        let last = levels.next_back().filter(|level| *level != multi_wildcard);
        let is_wildcard = |level: &str| level == single_wildcard || self == Self::Amqp && level == multi_wildcard;
        levels.chain(last).any(|level| level.contains(WILDCARDS) && !is_wildcard(level))
    }

    /// Matches the levels of a filter against those of a group, by dynamic programming.
    fn matches_levels<'a>(self, filter: impl Iterator<Item = &'a str>, group: &[&str]) -> bool {
        let Some((single_wildcard, multi_wildcard)) = self.symbols() else { return false };
        let mut filter = filter.peekable();

        // By number of levels: whether the filter so far matches that many levels of the group.
        let mut matched = vec![false; group.len() + 1];
        matched[0] = true;
        while let Some(level) = filter.next() {
            let is_multi = level == multi_wildcard && (self == Self::Amqp || filter.peek().is_none());

            // Consume one level of the group. NATS's `>` needs at least one, while `#` may match none.
            if !is_multi || self == Self::Nats {
                for count in (0..group.len()).rev() {
                    matched[count + 1] =
                        matched[count] && (is_multi || level == single_wildcard || level == group[count]);
                }
                matched[0] = false;
            }

            // Consume any number of further levels.
            if is_multi && let Some(first) = matched.iter().position(|is_matched| *is_matched) {
                matched[first..].fill(true);
            }
        }
        matched[group.len()]
    }

    /// The wildcards for one level, and for many.
    fn symbols(self) -> Option<(&'static str, &'static str)> {
        match self {
            Self::Prefix => None,
            Self::Mqtt => Some(("+", "#")),
            Self::Nats => Some(("*", ">")),
            Self::Amqp => Some(("*", "#")),
        }
    }

    fn separator(self) -> char {
        if self == Self::Mqtt { '/' } else { '.' }
    }

    /// A filter without the `$share/NAME/` of a shared subscription.
    fn without_share(self, filter: &str) -> &str {
        let shared = filter.strip_prefix("$share/").and_then(|rest| rest.split_once('/'));
        shared.filter(|_| self == Self::Mqtt).map_or(filter, |(_, filter)| filter)
    }
}

#[cfg(test)]
mod tests {
    use super::Wildcards::{Amqp, Mqtt, Nats, Prefix};

    #[test]
    fn filters_match_what_their_brokers_would_deliver() {
        for (dialect, filter, matching, others) in [
            (Prefix, "a/*", "a/ a/b a/b/c", "a b/a/c"),
            (Prefix, "a/#", "a/#", "a/b"),
            (Mqtt, "a/#", "a a/ a/b a/b/c", "ab b/a"),
            (Mqtt, "a/+", "a/ a/b", "a a/b/c"),
            (Mqtt, "+/+", "/a a/b", "a $SYS/a"),
            (Mqtt, "#", "a a/b /", "$SYS/a"),
            (Mqtt, "$SYS/#", "$SYS/a", "a"),
            (Mqtt, "$share/workers/a/+", "a/b", "workers/a/b"),
            (Nats, "a.>", "a.b a.b.c", "a ab.c"),
            (Nats, "*.b", "a.b", "b a.b.c"),
            (Nats, "a*", "a*", "ab"),
            (Nats, ">", "a a.b", ""),
            (Amqp, "a.#", "a a.b a.b.c", "ab b.a"),
            (Amqp, "#.c.#", "c a.c a.c.d.e", "a.b"),
            (Amqp, "a.#.z", "a.z a.b.c.z", "a.z.b"),
            (Amqp, "*.*", "a.b", "a a.b.c"),
        ] {
            for group in matching.split_whitespace() {
                assert!(dialect.matches(filter, group), "{filter} {group}");
                assert!(group.starts_with(dialect.prefix(filter)), "{filter} {group}");
            }
            for group in others.split_whitespace() {
                assert!(!dialect.matches(filter, group), "{filter} {group}");
            }
        }
    }

    #[test]
    fn a_wildcard_of_another_dialect_is_noticed() {
        for (dialect, own, foreign) in [
            (Prefix, "a a/* *", "a/# a/+ */b a.>"),
            (Mqtt, "a a/+/b a/# #", "a/* a/#/b a.> a+"),
            (Nats, "a a.* a.>", "a/* a.# >.a"),
            (Amqp, "a #.a a.*", "a.> a/#"),
        ] {
            assert!(own.split(' ').all(|filter| !dialect.is_foreign(filter)), "{own}");
            assert!(foreign.split(' ').all(|filter| dialect.is_foreign(filter)), "{foreign}");
        }
    }
}
