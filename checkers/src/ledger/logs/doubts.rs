//! Explains to the user why programs' logs are not enough to decide a property.
//!
//! Events are parsed from log output with one pattern for each key (`broadcast`, `deliver`, `leader`, ...). The parser
//! lists its problems in `Logs::summary`. Each method here turns one of them into a sentence, or returns `None` if it
//! did not occur. A `report` is the `f` of the op that a property needs; several keys may supply it.

use super::{BROADCAST, DELIVER, Logs};
use crate::logs::{FLUSH_HINT, Flushing};
use crate::text::quoted;

impl Logs {
    /// Why the lines with this key have no order.
    pub(crate) fn unordered(&self, key: &str) -> Option<String> {
        let keys = match key {
            "leader" => "leader`, `follows` and `steps-down",
            DELIVER if self.declares("subscribed") => "deliver` and `subscribed",
            DELIVER if self.declares("session") => "deliver` and `session",
            _ => key,
        };
        if !self.summary.unordered.contains(key) {
            return None;
        }

        let why = format!("`{keys}` lines are in several streams, and only lines of one stream are ordered");
        Some(match self.summary.stray_lines.get(key) {
            Some((node, line)) => format!("{node}'s {why} (narrow the pattern if it should not match {line})"),
            None => format!("a node's {why}"),
        })
    }

    /// Why some lines that feed this report were not understood.
    pub(crate) fn unknown_name(&self, report: &str) -> Option<String> {
        let key = match report {
            "leader" => "follows",
            "term" => "vote",
            key => key,
        };
        let name = quoted(self.summary.unknown_names.get(key)?);
        let missing =
            if self.summary.is_from_external_files() { "; for a node without a log, pass NAME=empty.log" } else { "" };
        Some(format!(
            "a `{key}` line names {name}, which is not a known node (an `identity` pattern can name each node{missing})"
        ))
    }

    /// Reports a line that names an unknown node `0`. The program then counts its nodes from 0, so that every other
    /// number means the wrong node.
    pub(crate) fn misnumbered(&self) -> Option<String> {
        let (key, _) = self.summary.unknown_names.iter().find(|(_, name)| *name == "0")?;
        self.unknown_name(key)
    }

    /// Reports an id that names two broadcasts.
    pub(crate) fn reused(&self) -> Option<String> {
        let id = quoted(self.summary.reused.as_ref()?);
        Some(format!("the id {id} was broadcast twice (name such messages by <sender> and <number>)"))
    }

    /// Why one number may name two messages.
    pub(crate) fn unclear_numbers(&self) -> Option<String> {
        if let Some(number) = self.summary.repeated_number {
            let advice = "add <sender> to the `deliver` pattern, or use <id>";
            return Some(format!("a node delivered number {number} twice, so there may be several senders ({advice})"));
        }
        let node = self.summary.unseen_restart.as_ref()?;
        Some(format!("the numbers of {node} go back, and it may have restarted in the missing lines of its log"))
    }

    /// Why the history lacks events that the logs have.
    pub(crate) fn unread(&self) -> Option<String> {
        if self.summary.truncated {
            return Some("the logs have more events than temblor reads".to_owned());
        }

        // `leader` lines are recorded as they come, so they are complete even without the parser's final summary.
        let is_unread = !self.has_summary && self.declared.keys().any(|key| key != "leader");
        is_unread.then(|| "the run ended before its logs were read".to_owned())
    }

    /// Why a line that feeds this report was not used.
    pub(crate) fn skipped(&self, report: &str) -> Option<String> {
        let keys: &[&str] = match report {
            DELIVER => &[
                DELIVER,
                BROADCAST,
                "acknowledged",
                "refused",
                "abandoned",
                "installed",
                "state",
                "start",
                "session",
                "subscribed",
            ],
            "leader" => &["leader", "follows", "steps-down", "works", "term", "start"],
            _ => &["vote", "term"],
        };
        keys.iter().find_map(|key| self.summary.skipped.get(*key)).cloned()
    }

    /// Why a property is in doubt if this many deliveries are missing, and only a guess puts them among lost lines.
    pub(crate) fn cut_off(&self, count: u64) -> Option<String> {
        if count == 0 {
            return None;
        }

        // The advice is for the receiver whose log shows the least.
        let habits = self.monitor.iter().flat_map(|monitor| &monitor.habits);
        let killed = habits.filter(|(node, _)| self.get(**node).is_some_and(|log| !log.cuts.is_empty()));
        let receivers = killed.filter(|(node, _)| self.declares_at(DELIVER, **node)).map(|(_, habits)| habits);
        let weakest = receivers.max_by_key(|habits| (habits.delay_ns.is_none(), habits.flushing));
        let why = match weakest.map(|habits| (habits.flushing, habits.delay_ns, habits.acknowledges_first)) {
            Some((Some(Flushing::Declared), _, None)) => {
                "a thread was busy at the kill (if the program acknowledges a \
                message before it logs it, set `acknowledges-first = true` on its process; if not, `acknowledges-first \
                = false`)"
                    .to_owned()
            }
            Some((Some(Flushing::Undeclared), ..)) => "the kill may have cut off their lines (if the program writes \
                each line at once, set `flushed = true` on its process; for a logger on a timer, `flushed = \"1s\"`)"
                .to_owned(),
            Some((Some(Flushing::Buffered), None, _)) => format!("its log is buffered ({FLUSH_HINT})"),
            Some(_) => "they are unlikely to be among its lost lines, but the logs can't rule that out".to_owned(),
            None => "the kill may have cut off their lines".to_owned(),
        };
        Some(format!("a killed node lacks deliveries ({count}); {why}"))
    }

    /// The deliveries that no order compares, in words.
    pub(crate) fn left_out(&self) -> Option<String> {
        let count = self.summary.ambiguous;
        (count > 0).then(|| format!("deliveries not compared, since their numbers fit several incarnations: {count}"))
    }
}
