//! Lists the programming errors whose stack traces are in the logs. A program may have caught them, so they are not
//! violations.

use serde::{Deserialize, Serialize};

use crate::host::pattern::template;
use crate::host::text::{harmless, wrap};

/// How many different errors are listed.
const LISTED_MAX: usize = 20;

/// The logged errors of one run, or of many.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LoggedErrors(Vec<LoggedError>);

/// All logged errors of one process with the same type and place.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct LoggedError {
    /// The daemon, or `adapter`. Empty in the overflow entry, which counts all errors beyond [`LISTED_MAX`].
    pub process: String,
    /// The line of the first such exception. This is untrusted text.
    pub error: String,
    /// Where the exception was raised: `store.py:12`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub place: Option<String>,
    /// The entry of `forbidden` that would make the error a violation.
    pub forbidden: String,
    pub count: u64,
}

impl LoggedErrors {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn add(&mut self, new: LoggedError) {
        let has_room = self.0.len() < LISTED_MAX || new.process.is_empty();
        match self.0.iter_mut().find(|known| known.is_same(&new)) {
            Some(same) => same.count = same.count.saturating_add(new.count),
            None if has_room => self.0.push(new),
            None => self.add(LoggedError { count: new.count, ..LoggedError::default() }),
        }
    }

    pub(crate) fn add_all(&mut self, others: &Self) {
        others.0.iter().cloned().for_each(|error| self.add(error));
    }

    /// The list for a terminal; empty if there are none.
    pub(crate) fn text(&self) -> String {
        if self.is_empty() {
            return String::new();
        }
        let lines = String::from_iter(self.0.iter().map(LoggedError::text));
        format!("Programming errors in the logs (no violation, but each may be a bug):\n{lines}")
    }
}

impl LoggedError {
    /// Messages often quote data, so the type and the place identify an error.
    fn is_same(&self, other: &Self) -> bool {
        self.process == other.process
            && self.forbidden == other.forbidden
            && self.place == other.place
            && (self.place.is_some() || template(&self.error) == template(&other.error))
    }

    fn text(&self) -> String {
        let Self { process, error, place, forbidden, count } = self;
        if process.is_empty() {
            return format!("  and {count} more\n");
        }

        let place = place.as_ref().map_or(String::new(), |place| format!(" at {place}"));
        let quote = format!("{count}x {process}{place}: {error}");
        let advice = format!("to make it a violation, add \"{forbidden}\" to the `forbidden` list of {process}");
        format!("  {}\n    {}\n", wrap(&harmless(&quote), 4), wrap(&harmless(&advice), 4))
    }
}

#[cfg(test)]
mod tests {
    use super::{LISTED_MAX, LoggedError, LoggedErrors};

    fn key_error(key: &str, line: usize) -> LoggedError {
        LoggedError {
            process: "store".to_owned(),
            error: format!("KeyError: '{key}'"),
            place: Some(format!("store.py:{line}")),
            forbidden: "KeyError".to_owned(),
            count: 1,
        }
    }

    #[test]
    fn errors_are_counted_by_their_type_and_place() {
        let mut errors = LoggedErrors::default();
        errors.add(key_error("term\x1b[2J", 9));
        errors.add(key_error("vote", 9));
        errors.add(key_error("vote", 31));

        expect_test::expect![[r#"
            Programming errors in the logs (no violation, but each may be a bug):
              2x store at store.py:9: KeyError: 'term\u{1b}[2J'
                to make it a violation, add "KeyError" to the `forbidden` list of store
              1x store at store.py:31: KeyError: 'vote'
                to make it a violation, add "KeyError" to the `forbidden` list of store
        "#]]
        .assert_eq(&errors.text());
    }

    #[test]
    fn errors_beyond_the_limit_are_only_counted() {
        let mut errors = LoggedErrors::default();
        (0..LISTED_MAX + 5).for_each(|line| errors.add(key_error("term", line)));
        errors.add_all(&errors.clone());

        assert_eq!(errors.0.len(), LISTED_MAX + 1);
        assert!(errors.text().ends_with("  and 10 more\n"));
    }
}
