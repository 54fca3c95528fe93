//! Adds the arrows to the diagram of a violation: one for each frame that is worth drawing ([`DrawnFrame`]).
//!
//! An arrow stays within one row if nothing else happened while the frame travelled. It ends at the delivery that it
//! caused, unless something happened in between. So the drawing distinguishes a delay on the link from a delay at the
//! node. Times within [`LAG_NS`] count as simultaneous.
//!
//! These methods turn the draft's `drawn_frames` into its `arrows`, and add rows to its `entries` where an arrow needs
//! them. The parent module calls `drop_irrelevant_frames`, then `add_arrows` once the other rows exist, and
//! `drawn_arrows` at the end. An op is passed as its position in `history.ops()`.

use super::super::drawn_frame::{DrawnFrame, LAG_NS};
use super::super::evidence::OpMeaning;
use super::super::{Arrow, Fate, Row};
use super::{DiagramDraft, DraftArrow, RowEntry, RowSource};

impl DiagramDraft<'_> {
    /// Removes unimportant frames: those that caused a delivery outside the drawing, and those that arrived after the
    /// violation's last step, unless their message was never delivered.
    pub(super) fn drop_irrelevant_frames(&mut self) {
        let mut drawn_frames = std::mem::take(&mut self.drawn_frames);
        let last = self.witness_period_ns().1;
        drawn_frames.retain(|frame| match frame.delivery {
            Some(op) => self.find_row(RowSource::Op(op)).is_some(),
            None => self.lane(frame.to).is_some() && (frame.ended <= last || self.is_never_delivered(frame)),
        });
        self.drawn_frames = drawn_frames;
    }

    /// Adds an arrow for each drawn frame between two lanes, with the rows that it needs.
    pub(super) fn add_arrows(&mut self) {
        for at in 0..self.drawn_frames.len() {
            let frame = self.drawn_frames[at].clone();
            let Some(to) = self.lane(frame.to) else { continue };
            let Some(from) = self.lane(frame.from) else {
                self.note_undrawn_sender(&frame);
                continue;
            };

            let end = self.arrival_row(at, &frame);
            let begin = self.departure_row(at, end, &frame);
            self.arrows.push(DraftArrow {
                rows: (begin, end),
                lanes: (from, to),
                fate: if frame.arrived { Fate::Arrived } else { Fate::Lost },
                carries: frame.carries,
                why: frame.why,
            });
        }

        self.infer_arrows();
    }

    /// Whether a frame arrived at a node that never delivers its message: the node that skipped it or, if the violation
    /// is that a message is missing at the end of the run, any running node without it.
    fn is_never_delivered(&self, frame: &DrawnFrame) -> bool {
        // The witness's `node` is the one that broke the property, and its `shape` is the kind of violation.
        let is_violating_node = Some(&self.history.nodes[frame.to]) == self.witness.node.as_ref();
        let stays_undelivered = match self.witness.shape.as_str() {
            // The node skipped the message. Under `gap-free-order`, that only shows that two sequences differ, and it
            // may still deliver the message later.
            "gap" => is_violating_node && self.property != "gap-free-order",
            "missing" | "undelivered" => !self.final_state.is_down(frame.to),
            _ => false,
        };
        frame.arrived && frame.message.is_some() && frame.delivery.is_none() && stays_undelivered
    }

    /// Names the sender in the note of a frame's delivery, for a sender that has no lane.
    fn note_undrawn_sender(&mut self, frame: &DrawnFrame) {
        let Some(row) = frame.delivery.and_then(|op| self.find_row(RowSource::Op(op))) else { return };
        let note = format!("from {}{}", self.history.nodes[frame.from], with_comma(&frame.note));
        append_note(&mut self.entries[row].row.note, &note);
    }

    /// The row where drawn frame number `at` arrives: the delivery that it caused, unless something happened in
    /// between.
    fn arrival_row(&mut self, at: usize, frame: &DrawnFrame) -> RowSource {
        if let Some(source) = frame.delivery.map(RowSource::Op)
            && let Some(row) = self.find_row(source)
        {
            let is_immediate = self.entries[row].row.time <= frame.ended + LAG_NS;
            if is_immediate || !self.has_row_between(frame.ended, self.entries[row].row.time) {
                append_note(&mut self.entries[row].row.note, &frame.note);
                return source;
            }
        }
        // Otherwise the arrival or loss gets a row of its own.
        let stays_undelivered = self.is_never_delivered(frame);
        let details = with_comma(&frame.note);
        let note = match frame.message {
            Some(message) if frame.delivery.is_some() => format!("m{message} arrives{details}, and waits"),
            Some(message) if stays_undelivered => format!("m{message} arrives{details}, is never delivered"),
            Some(message) if frame.arrived => format!("m{message} arrives{details}"),
            _ => frame.note.clone(),
        };
        let row = Row { time: frame.ended, note, wrong: stays_undelivered, ..Row::default() };
        self.entries.push(RowEntry { source: RowSource::Arrives(at), row });
        RowSource::Arrives(at)
    }

    /// The row where a frame leaves: the one in which it arrives, unless something else happened on its way.
    fn departure_row(&mut self, at: usize, end: RowSource, frame: &DrawnFrame) -> RowSource {
        if frame.ended <= frame.sent + LAG_NS || !self.has_row_between(frame.sent, frame.ended) {
            return end;
        }
        // Start at the broadcast if the frame left right then, and otherwise in a new row.
        if let Some(entry) = self.entries.iter().find(|entry| self.is_broadcast_of(entry, frame)) {
            return entry.source;
        }
        let note = match frame.carries.as_str() {
            "" => String::new(),
            "packets" => "packets leave".to_owned(),
            carries => format!("{carries} leaves"),
        };
        let row = Row { time: frame.sent, note, ..Row::default() };
        self.entries.push(RowEntry { source: RowSource::Leaves(at), row });
        RowSource::Leaves(at)
    }

    /// Whether a row is the broadcast by which a frame was sent.
    fn is_broadcast_of(&self, entry: &RowEntry, frame: &DrawnFrame) -> bool {
        let (RowSource::Op(op), Some(message)) = (entry.source, frame.message) else { return false };
        let op = &self.history.ops()[op];
        op.node == Some(frame.from) && op.what == OpMeaning::Broadcast(message) && frame.sent < entry.row.time + LAG_NS
    }

    /// Explains the deliveries that no known frame caused. An arrow from the broadcast at least shows the source.
    fn infer_arrows(&mut self) {
        for at in 0..self.entries.len() {
            let RowSource::Op(op) = self.entries[at].source else { continue };
            let OpMeaning::Deliver(message) = self.history.ops()[op].what else { continue };
            if self.drawn_frames.iter().any(|frame| frame.delivery == Some(op)) {
                continue;
            }

            if self.is_redelivery_without_frame(message, op) {
                append_note(&mut self.entries[at].row.note, "no second copy arrived");
            } else if let Some(arrow) = self.arrow_from_broadcast(message, op) {
                self.arrows.push(arrow);
            }
        }
    }

    /// The arrow from the broadcast of a message to its delivery `op`, if both are drawn, on different lanes.
    fn arrow_from_broadcast(&self, message: u64, op: usize) -> Option<DraftArrow> {
        let ops = self.history.ops();
        let broadcast = ops.iter().position(|op| op.what == OpMeaning::Broadcast(message))?;
        let from = self.lane(ops[broadcast].node?)?;
        let to = self.lane(ops[op].node?)?;
        if from == to || self.find_row(RowSource::Op(broadcast)).is_none() {
            return None;
        }

        Some(DraftArrow {
            rows: (RowSource::Op(broadcast), RowSource::Op(op)),
            lanes: (from, to),
            fate: Fate::Inferred,
            carries: format!("m{message}"),
            why: String::new(),
        })
    }

    /// Whether the node of the delivery `op` got its message in a single frame, which already caused another delivery.
    fn is_redelivery_without_frame(&self, message: u64, op: usize) -> bool {
        let ops = self.history.ops();
        let Some(arrived) = ops[op].node.and_then(|node| self.frames.arrived.get(&(message, node))) else {
            return false;
        };
        // A frame that a fault has duplicated does not count as a single one.
        if !matches!(arrived.as_slice(), [only] if only.fate != "doubled") {
            return false;
        }

        let carriers = self.drawn_frames.iter().filter(|frame| frame.message == Some(message));
        carriers.filter_map(|frame| frame.delivery).any(|other| other != op && ops[other].node == ops[op].node)
    }

    /// Whether any row lies strictly between two times.
    fn has_row_between(&self, from: u64, to: u64) -> bool {
        self.entries.iter().any(|entry| from < entry.row.time && entry.row.time < to)
    }

    /// The finished arrows, without those whose rows were removed.
    pub(super) fn drawn_arrows(&self) -> Vec<Arrow> {
        self.arrows.iter().filter_map(|arrow| self.resolve(arrow)).collect()
    }

    /// Replaces the sources of an arrow's rows with their final positions; `None` if one of them was removed.
    fn resolve(&self, arrow: &DraftArrow) -> Option<Arrow> {
        let (from, to) = arrow.lanes;
        let end = self.find_row(arrow.rows.1)?;
        // A node may report a broadcast after its delivery, but an arrow never goes back in time.
        let begin = self.find_row(arrow.rows.0)?.min(end);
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
