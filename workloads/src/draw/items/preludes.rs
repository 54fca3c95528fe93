//! The preludes of each state, from short to long, and when each is recorded.
//!
//! A recording competes with the items of earlier recordings, so its rank is on their scale. It is one of the stages
//! below, plus a small offset that only orders the recordings within a stage.

use super::situations::{Prelude, State};

/// Ordinary service, which all other steps are compared with, and catching up, which replaces a node's files.
const FIRST: u32 = 0;
/// The other states without a prelude. They are short, and wait only for the few best faults of the first recordings.
const BASIC: u32 = 7;
/// A few hundred writes are cheap, and often bring a snapshot or a new segment.
const WITH_DATA: u32 = 14;
/// Data together with a second condition, or in a state that mostly repeats a follower's steps.
const COMBINED: u32 = 20;
/// Long preludes whose steps a cheaper recording has probably shown.
const SLOW: u32 = 28;
/// Enough writes for thresholds at their production defaults. Each run can take a minute.
const LAST: u32 = 40;

pub(super) const PLAIN: Prelude =
    Prelude { writes: 0, restarts: false, actions: false, is_long: false, is_busy: false, peer_lags: false };
const SOME_WRITES: Prelude = Prelude { writes: 250, ..PLAIN };
const RESTARTS: Prelude = Prelude { restarts: true, ..SOME_WRITES };
const ACTIONS: Prelude = Prelude { actions: true, ..SOME_WRITES };
const BUSY: Prelude = Prelude { is_busy: true, ..SOME_WRITES };
const LAGGING: Prelude = Prelude { peer_lags: true, ..PLAIN };
const MANY_WRITES: Prelude = Prelude { writes: 1_200, is_long: true, ..PLAIN };
const EVERYTHING: Prelude = Prelude { actions: true, restarts: true, ..MANY_WRITES };
const MOST_WRITES: Prelude = Prelude { writes: 12_000, ..PLAIN };

impl Prelude {
    pub(super) fn is_short(self) -> bool {
        self.writes <= SOME_WRITES.writes
    }
}

/// The preludes of a state, each with the rank of its recording.
pub(super) fn of(state: &State) -> &'static [(Prelude, u32)] {
    match state {
        State::IsFarBehind => &[
            (SOME_WRITES, FIRST),
            (RESTARTS, FIRST),
            (ACTIONS, WITH_DATA + 4),
            (BUSY, WITH_DATA),
            (MANY_WRITES, COMBINED),
            (EVERYTHING, SLOW),
            (MOST_WRITES, LAST),
        ],
        State::Follows => &[(PLAIN, FIRST), (SOME_WRITES, WITH_DATA), (MANY_WRITES, COMBINED + 4), (MOST_WRITES, LAST)],
        State::Leads => &[(PLAIN, BASIC + 2), (SOME_WRITES, COMBINED + 1), (MANY_WRITES, SLOW + 4)],
        State::Recovers => &[(PLAIN, BASIC), (SOME_WRITES, WITH_DATA + 4), (ACTIONS, COMBINED + 4)],
        State::Acts(_) => &[
            (PLAIN, BASIC + 1),
            (BUSY, COMBINED + 4),
            (ACTIONS, COMBINED + 1),
            (MANY_WRITES, SLOW + 4),
            (LAGGING, COMBINED),
        ],
        State::Joins => &[(PLAIN, FIRST), (SOME_WRITES, WITH_DATA + 2), (BUSY, COMBINED)],
        State::IsDeposed => &[(PLAIN, BASIC), (RESTARTS, COMBINED)],
        State::IsNeeded => &[
            (PLAIN, FIRST),
            (SOME_WRITES, COMBINED),
            (RESTARTS, COMBINED),
            (ACTIONS, COMBINED + 4),
            (MANY_WRITES, SLOW + 4),
        ],
        State::BacksUp => &[(PLAIN, BASIC + 3), (SOME_WRITES, COMBINED), (MANY_WRITES, SLOW + 4)],
        State::IsElected | State::Leaves => &[(PLAIN, BASIC + 3)],
        State::Votes | State::FirstStart => &[(PLAIN, BASIC + 5)],
    }
}
