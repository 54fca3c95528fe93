//! What a PostgreSQL server still owes its client, by the types of the messages of both (manual, "Message Flow").

use super::progress::Progress;

/// A message begins with its type and its length.
const HEADER: usize = 5;
/// The server answers none of Parse, Bind, Describe, Execute and Close before a Sync or a Flush.
const DEFERRED: &[u8] = b"PBDEC";
/// CopyData, CopyDone and CopyFail.
const COPY_MESSAGES: &[u8] = b"dcf";

/// The protocol state of one connection.
#[derive(Debug, Default)]
pub(super) struct Flow {
    /// How often the server has yet to send ReadyForQuery.
    ready_messages_owed: usize,
    /// Whether the server waits for the rows of a COPY, and whether the client has ended them before it was asked.
    pub is_copying: bool,
    has_ended_copy_early: bool,
    /// Whether the client's latest message ended a COPY.
    follows_copy: bool,
    /// Whether the client has sent messages that no Sync has followed yet.
    is_unsynced: bool,
    /// Whether the next reply is one byte, which accepts or refuses encryption.
    awaits_encryption_reply: bool,
    /// The header of the server's present message so far, and how many bytes of its body are still to come.
    header: Vec<u8>,
    body_bytes_left: usize,
}

impl Flow {
    pub(crate) fn owes_reply(&self) -> bool {
        self.ready_messages_owed > 0 || self.is_copying
    }

    /// Parses the beginning of a message of the client. Returns what it means for the turn.
    pub(super) fn request(&mut self, message: &[u8]) -> Progress {
        let kind = message[0];
        // SSLRequest or GSSENCRequest.
        self.awaits_encryption_reply = matches!(message, [0, 0, 0, 8, 4, 0xD2, 0x16, _]);
        // After an error, the server drops the rest of a COPY.
        if COPY_MESSAGES.contains(&kind) && !self.owes_reply() && !self.is_unsynced {
            return Progress::Unanswered;
        }
        // A Flush after a Sync has nothing to flush. psycopg sends one, which may arrive after the Sync's reply.
        if kind == b'H' && !self.is_unsynced && !self.is_copying {
            return Progress::Unanswered;
        }
        let ends_copy = kind != b'd' && COPY_MESSAGES.contains(&kind);
        let follows_copy = std::mem::replace(&mut self.follows_copy, ends_copy && self.is_copying);
        match kind {
            _ if ends_copy && !self.is_copying => self.has_ended_copy_early = true,
            _ if ends_copy => {
                self.is_copying = false;
                self.ready_messages_owed += 1;
            }
            // A Sync shares the reply of the CopyDone before it, and is ignored during a COPY.
            b'S' if follows_copy && self.ready_messages_owed > 0 || self.is_copying => {}
            // Query and Sync.
            b'Q' | b'S' => self.ready_messages_owed += 1,
            _ => {}
        }
        self.is_unsynced = DEFERRED.contains(&kind) || self.is_unsynced && !b"QS".contains(&kind);
        if DEFERRED.contains(&kind) { Progress::WithinPipeline } else { Progress::Complete }
    }

    /// Parses bytes of the server. Returns whether it has begun to wait for rows.
    pub(super) fn reply(&mut self, mut bytes: &[u8]) -> bool {
        if std::mem::take(&mut self.awaits_encryption_reply) && bytes.len() == 1 {
            return false;
        }
        let mut awaits_rows = false;
        while let Some(kind) = self.next_type(&mut bytes) {
            match kind {
                // CopyInResponse.
                b'G' if !std::mem::take(&mut self.has_ended_copy_early) => {
                    awaits_rows = true;
                    self.is_copying = true;
                    self.ready_messages_owed = 0;
                }
                // ErrorResponse.
                b'E' => {
                    awaits_rows = false;
                    self.is_copying = false;
                }
                // ReadyForQuery.
                b'Z' => {
                    self.ready_messages_owed = self.ready_messages_owed.saturating_sub(1);
                    self.has_ended_copy_early = false;
                }
                _ => {}
            }
        }
        awaits_rows
    }

    /// Consumes the server's bytes through the next header, and returns its type; `None` if that has not all arrived.
    fn next_type(&mut self, bytes: &mut &[u8]) -> Option<u8> {
        let count = self.body_bytes_left.min(bytes.len());
        self.body_bytes_left -= count;
        *bytes = &bytes[count..];
        let (taken, rest) = bytes.split_at((HEADER - self.header.len()).min(bytes.len()));
        self.header.extend(taken);
        *bytes = rest;
        let [kind, length @ ..] = *self.header.first_chunk::<HEADER>()?;
        self.header.clear();
        self.body_bytes_left = (u32::from_be_bytes(length) as usize).saturating_sub(length.len());
        Some(kind)
    }
}
