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
    /// Keeps one copy of the lines that a program wrote to two streams.
    ///
    /// If two streams have different lines of one kind, their order is unknown, and the `summary` says so. For each
    /// such kind, this returns the quote of a line that the fullest stream lacks.
    pub(super) fn choose_streams(&mut self, summary: &mut Summary) -> Vec<(PatternKey, u32)> {
        let mut strays = Vec::new();
        let mut counts_by_stream: BTreeMap<u8, usize> = BTreeMap::new();
        self.events.iter().for_each(|event| *counts_by_stream.entry(event.stream).or_default() += 1);
        if counts_by_stream.len() < 2 {
            return strays;
        }

        for key in [PatternKey::Broadcast, PatternKey::Deliver, PatternKey::Vote, PatternKey::Leader] {
            let events = &self.events;
            let events_in =
                |stream: u8| events.iter().filter(move |event| event.stream == stream && event.order_key() == key);
            let fullest_stream =
                counts_by_stream.iter().max_by_key(|(stream, length)| (events_in(**stream).count(), **length));
            let fullest_stream = *fullest_stream.expect("there are several").0;
            let mut pairs =
                counts_by_stream.keys().flat_map(|stream| events_in(*stream).zip(events_in(fullest_stream)));
            let stray = pairs.find(|(one, other)| one.kind != other.kind).map(|(stray, _)| stray.at.quote);

            // Keep the copies of lines about leading. The history already has each copy of a claim, and so needs each
            // copy of the line that ends it.
            if let Some(quote) = stray {
                strays.push((key, quote));
                summary.unordered.insert(key.name().to_owned());
            } else if key != PatternKey::Leader {
                self.events.retain(|event| event.order_key() != key || event.stream == fullest_stream);
            }
        }

        let message_events =
            self.events.iter().filter(|event| matches!(event.order_key(), PatternKey::Broadcast | PatternKey::Deliver));
        summary.separate_streams |= BTreeSet::from_iter(message_events.map(|event| event.stream)).len() > 1;
        strays
    }

    /// Splits the segment where its numbers begin anew, because something other than temblor restarted the program.
    pub(super) fn split_at_restarts(mut self) -> Vec<Self> {
        let mut segments = Vec::new();
        // The restart may have come anywhere between two broadcasts.
        for last in self.last_broadcasts().into_iter().rev() {
            segments.push(Self { events: self.events.split_off(last + 1), ..self });
            self.ended = self.events[last].at;
            self.ending = Ending::Killed;
            self.intact = Intact::default();
            self.busy_threads = None;
        }
        segments.push(self);
        segments.reverse();
        segments
    }

    /// The positions of the broadcasts after which the numbers begin anew.
    fn last_broadcasts(&self) -> Vec<usize> {
        let mut positions = Vec::new();
        let mut first_number = None;
        let mut previous = None;
        let mut follows_gap = false;
        let mut may_hide_first = false;
        for (at, event) in self.events.iter().enumerate() {
            follows_gap |= event.kind == EventKind::Gap;
            let Some(number) = event.kind.broadcast() else { continue };
            match previous.replace((at, number)) {
                None => {
                    first_number = Some(number);
                    may_hide_first = follows_gap;
                }
                Some((last, last_number)) => {
                    // The numbers begin anew if they return to the first one, or go back across a gap. If a gap hides
                    // the first one, 0 or 1 counts as that.
                    let is_first = if may_hide_first {
                        number <= FIRST_NUMBER && number <= last_number
                    } else {
                        Some(number) == first_number
                    };
                    if is_first || follows_gap && number < last_number {
                        positions.push(last);
                    }
                }
            }
            follows_gap = false;
        }
        positions
    }
}
