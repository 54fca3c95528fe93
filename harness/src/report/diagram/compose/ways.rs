//! Adds the arrows to the diagram of a violation, which has a *lane* for each drawn node and a *row* for each event.
//!
//! Each arrow stands for a [`Passage`]: a *frame* (network message), with the broadcast message that it carried and the
//! delivery that it caused. An arrow stays within one row if nothing else happened while the frame travelled. It ends
//! at its delivery, unless something happened in between. So the drawing distinguishes a delay on the link from a delay
//! at the node. Times within [`LAG_NS`] count as simultaneous, and an [`Origin`] identifies a row while rows move.
//!
//! The `Draft` is the diagram under construction, and its `entries` are the rows. Its `witness` has the ops (*steps*)
//! that prove the violation, and `evidence.seen` all relevant ops; an `op` here is an index into the latter. The parent
//! module calls `drop_irrelevant_passages`, then `add_arrows` once the other rows exist, and `drawn_arrows` at the end.

use super::super::evidence::OpMeaning;
use super::super::passage::{LAG_NS, Passage};
use super::super::{Arrow, Fate, Row};
use super::{Draft, DraftArrow, Entry, Origin};

impl Draft<'_> {
    /// Removes unimportant frames: those that caused a delivery outside the drawing, and those that arrived after the
    /// violation's last step, unless their message was never delivered.
    pub(super) fn drop_irrelevant_passages(&mut self) {
        let mut passages = std::mem::take(&mut self.passages);
        let last = self.window().1;
        passages.retain(|passage| match passage.delivery {
            Some(op) => self.find(Origin::Op(op)).is_some(),
            None => self.lane(passage.to).is_some() && (passage.ended <= last || self.is_never_delivered(passage)),
        });
        self.passages = passages;
    }

    /// Adds an arrow for each passage between two lanes, with the rows that it needs.
    pub(super) fn add_arrows(&mut self) {
        for at in 0..self.passages.len() {
            let passage = self.passages[at].clone();
            let Some(to) = self.lane(passage.to) else { continue };
            let Some(from) = self.lane(passage.from) else {
                self.name_sender(&passage);
                continue;
            };

            let end = self.arrival(at, &passage);
            let begin = self.departure(at, end, &passage);
            self.arrows.push(DraftArrow {
                rows: (begin, end),
                lanes: (from, to),
                fate: if passage.arrived { Fate::Arrived } else { Fate::Lost },
                carries: passage.carries,
                why: passage.why,
            });
        }

        self.infer_arrows();
    }

    /// Whether a frame arrived at a node that never delivers its message: the node that skipped it or, if the violation
    /// is that a message is missing at the end of the run, any running node without it.
    fn is_never_delivered(&self, passage: &Passage) -> bool {
        // The witness's `node` is the one that broke the property, and its `shape` is the kind of violation.
        let guilty = Some(&self.evidence.nodes[passage.to]) == self.witness.node.as_ref();
        let never = match self.witness.shape.as_str() {
            // Under gap-free order, a gap only shows that two sequences differ. The message may be delivered later.
            "gap" => guilty && self.property != "gap-free-order",
            "missing" | "undelivered" => !self.is_down(passage.to),
            _ => false,
        };
        passage.arrived && passage.message.is_some() && passage.delivery.is_none() && never
    }

    /// Names the sender in the note of a frame's delivery, for a sender that has no lane.
    fn name_sender(&mut self, passage: &Passage) {
        let Some(row) = passage.delivery.and_then(|op| self.find(Origin::Op(op))) else { return };
        let note = format!("from {}{}", self.evidence.nodes[passage.from], with_comma(&passage.note));
        append_note(&mut self.entries[row].row.note, &note);
    }

    /// The row where passage number `at` arrives: the delivery that it caused, unless something happened in between.
    fn arrival(&mut self, at: usize, passage: &Passage) -> Origin {
        if let Some(origin) = passage.delivery.map(Origin::Op)
            && let Some(row) = self.find(origin)
        {
            let prompt = self.entries[row].row.time <= passage.ended + LAG_NS;
            if prompt || !self.has_row_between(passage.ended, self.entries[row].row.time) {
                append_note(&mut self.entries[row].row.note, &passage.note);
                return origin;
            }
        }
        // Otherwise the arrival or loss gets a row of its own.
        let never = self.is_never_delivered(passage);
        let details = with_comma(&passage.note);
        let note = match passage.message {
            Some(message) if passage.delivery.is_some() => format!("m{message} arrives{details}, and waits"),
            Some(message) if never => format!("m{message} arrives{details}, is never delivered"),
            Some(message) if passage.arrived => format!("m{message} arrives{details}"),
            _ => passage.note.clone(),
        };
        let row = Row { time: passage.ended, note, wrong: never, ..Row::default() };
        self.entries.push(Entry { origin: Origin::Arrives(at), row });
        Origin::Arrives(at)
    }

    /// The row where a frame leaves: the one in which it arrives, unless something else happened on its way.
    fn departure(&mut self, at: usize, end: Origin, passage: &Passage) -> Origin {
        if passage.ended <= passage.sent + LAG_NS || !self.has_row_between(passage.sent, passage.ended) {
            return end;
        }
        // Start at the broadcast if the frame left right then, and otherwise in a new row.
        if let Some(entry) = self.entries.iter().find(|entry| self.is_broadcast_of(entry, passage)) {
            return entry.origin;
        }
        let note = match passage.carries.as_str() {
            "" => String::new(),
            "packets" => "packets leave".to_owned(),
            carries => format!("{carries} leaves"),
        };
        let row = Row { time: passage.sent, note, ..Row::default() };
        self.entries.push(Entry { origin: Origin::Leaves(at), row });
        Origin::Leaves(at)
    }

    /// Whether a row is the broadcast by which a frame was sent.
    fn is_broadcast_of(&self, entry: &Entry, passage: &Passage) -> bool {
        let (Origin::Op(op), Some(message)) = (entry.origin, passage.message) else { return false };
        let op = &self.evidence.seen[op];
        op.node == Some(passage.from)
            && op.what == OpMeaning::Broadcast(message)
            && passage.sent < entry.row.time + LAG_NS
    }

    /// Explains the deliveries that no known frame caused. An arrow from the broadcast at least shows the source.
    fn infer_arrows(&mut self) {
        for at in 0..self.entries.len() {
            let Origin::Op(op) = self.entries[at].origin else { continue };
            let OpMeaning::Deliver(message) = self.evidence.seen[op].what else { continue };
            if self.passages.iter().any(|passage| passage.delivery == Some(op)) {
                continue;
            }

            if self.has_one_frame(message, op) {
                append_note(&mut self.entries[at].row.note, "no second copy arrived");
            } else if let Some(arrow) = self.arrow_from_broadcast(message, op) {
                self.arrows.push(arrow);
            }
        }
    }

    /// The arrow from the broadcast of a message to its delivery `op`, if both are drawn, on different lanes.
    fn arrow_from_broadcast(&self, message: u64, op: usize) -> Option<DraftArrow> {
        let seen = &self.evidence.seen;
        let broadcast = seen.iter().position(|seen| seen.what == OpMeaning::Broadcast(message))?;
        let from = self.lane(seen[broadcast].node?)?;
        let to = self.lane(seen[op].node?)?;
        if from == to || self.find(Origin::Op(broadcast)).is_none() {
            return None;
        }

        Some(DraftArrow {
            rows: (Origin::Op(broadcast), Origin::Op(op)),
            lanes: (from, to),
            fate: Fate::Inferred,
            carries: format!("m{message}"),
            why: String::new(),
        })
    }

    /// Whether a single frame brought the message to the node of a delivery, and led to another delivery there.
    fn has_one_frame(&self, message: u64, op: usize) -> bool {
        let seen = &self.evidence.seen;
        let Some(arrived) = seen[op].node.and_then(|node| self.frames.arrived.get(&(message, node))) else {
            return false;
        };
        // A frame that a fault has duplicated does not count as a single one.
        if !matches!(arrived.as_slice(), [only] if only.fate != "doubled") {
            return false;
        }

        let carriers = self.passages.iter().filter(|passage| passage.message == Some(message));
        carriers.filter_map(|passage| passage.delivery).any(|other| other != op && seen[other].node == seen[op].node)
    }

    /// Whether any row lies strictly between two times.
    fn has_row_between(&self, from: u64, to: u64) -> bool {
        self.entries.iter().any(|entry| from < entry.row.time && entry.row.time < to)
    }

    /// The finished arrows, without those whose rows were removed.
    pub(super) fn drawn_arrows(&self) -> Vec<Arrow> {
        self.arrows.iter().filter_map(|arrow| self.resolve(arrow)).collect()
    }

    fn resolve(&self, arrow: &DraftArrow) -> Option<Arrow> {
        let (from, to) = arrow.lanes;
        let end = self.find(arrow.rows.1)?;
        // A node may report a broadcast after its delivery, but an arrow never goes back in time.
        let begin = self.find(arrow.rows.0)?.min(end);
        Some(Arrow {
            from: (from, begin),
            to: (to, end),
            fate: arrow.fate,
            carries: arrow.carries.clone(),
            why: arrow.why.clone(),
        })
    }
}

fn with_comma(text: &str) -> String {
    if text.is_empty() { String::new() } else { format!(", {text}") }
}

/// Appends a clause to a note, after a comma if needed.
fn append_note(note: &mut String, more: &str) {
    if !note.is_empty() && !more.is_empty() {
        note.push_str(", ");
    }
    note.push_str(more);
}
