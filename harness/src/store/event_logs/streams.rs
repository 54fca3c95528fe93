//! Splits and filters a node's events so that their order can be trusted. Lines are only ordered within one output
//! stream, such as stdout, and only within one start of a program.

use std::collections::{BTreeMap, BTreeSet};

use temblor_checkers::logs::Summary;

use super::gaps::FIRST_NUMBER;
use super::texts::PatternKey;
use super::{Ending, Event, EventKind, Intact, LogSegment};

impl Event {
    /// The key of the events whose order among each other matters.
    fn order_key(&self) -> PatternKey {
        match &self.kind {
            EventKind::Broadcast { .. } => PatternKey::Broadcast,
            EventKind::Deliver { .. } | EventKind::Session { .. } => PatternKey::Deliver,
            EventKind::Send { .. } => PatternKey::Acknowledged,
            EventKind::Applied(applied) => applied.key,
            EventKind::Start | EventKind::Gap => PatternKey::Start,
            EventKind::Election(matched) if matches!(matched.key, PatternKey::Vote | PatternKey::Works) => matched.key,
            EventKind::Election(_) => PatternKey::Leader,
        }
    }
}

impl LogSegment {
    /// Drops the lines that a program wrote to two streams, and notes which events still have no common one. For each
    /// key of those, returns the quote of a line that is missing from the stream with the most.
    pub(super) fn choose_streams(&mut self, summary: &mut Summary) -> Vec<(PatternKey, u32)> {
        let mut strays = Vec::new();
        let mut lengths: BTreeMap<u8, usize> = BTreeMap::new();
        self.events.iter().for_each(|event| *lengths.entry(event.stream).or_default() += 1);
        if lengths.len() < 2 {
            return strays;
        }
        for key in [PatternKey::Broadcast, PatternKey::Deliver, PatternKey::Vote, PatternKey::Leader] {
            let events = &self.events;
            let of = |stream: u8| events.iter().filter(move |it| it.stream == stream && it.order_key() == key);
            let longest = lengths.iter().max_by_key(|(stream, length)| (of(**stream).count(), **length));
            let longest = *longest.expect("there are several").0;
            let mut pairs = lengths.keys().flat_map(|stream| of(*stream).zip(of(longest)));
            let stray = pairs.find(|(one, other)| one.kind != other.kind).map(|(stray, _)| stray.at.quote);

            // Claims to lead are in the history already, so their copies need those of the lines that end them.
            if let Some(quote) = stray {
                strays.push((key, quote));
                summary.unordered.insert(key.name().to_owned());
            } else if key != PatternKey::Leader {
                self.events.retain(|event| event.order_key() != key || event.stream == longest);
            }
        }
        let of_messages =
            self.events.iter().filter(|event| matches!(event.order_key(), PatternKey::Broadcast | PatternKey::Deliver));
        summary.separate_streams |= BTreeSet::from_iter(of_messages.map(|event| event.stream)).len() > 1;
        strays
    }

    /// Splits the segment where its numbers begin anew, because something other than temblor restarted the program.
    pub(super) fn split_at_restarts(mut self) -> Vec<Self> {
        let mut segments = Vec::new();
        // The restart may have come anywhere between two broadcasts.
        for last in self.last_broadcasts().into_iter().rev() {
            segments.push(Self { events: self.events.split_off(last + 1), ..self });
            (self.ended, self.ending) = (self.events[last].at, Ending::Killed);
            self.intact = Intact::default();
            self.busy_threads = None;
        }
        segments.push(self);
        segments.reverse();
        segments
    }

    /// The positions of the broadcasts after which the numbers begin anew.
    fn last_broadcasts(&self) -> Vec<usize> {
        let mut lasts = Vec::new();
        let mut first = None;
        let mut previous = None;
        let mut follows_gap = false;
        let mut lacks_first = false;
        for (at, event) in self.events.iter().enumerate() {
            follows_gap |= event.kind == EventKind::Gap;
            let Some(key) = event.kind.broadcast() else { continue };
            match previous.replace((at, key)) {
                None => (first, lacks_first) = (Some(key), follows_gap),
                Some((last, last_key)) => {
                    let is_first =
                        if lacks_first { key <= FIRST_NUMBER && key <= last_key } else { Some(key) == first };
                    if is_first || follows_gap && key < last_key {
                        lasts.push(last);
                    }
                }
            }
            follows_gap = false;
        }
        lasts
    }
}
