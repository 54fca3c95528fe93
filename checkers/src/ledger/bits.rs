//! A growable bit set. Checkers use it for sets of messages or nodes, and compare those 64 members at a time.

/// A set of small numbers, one bit each.
#[derive(Clone, Debug, Default)]
pub(crate) struct Bits {
    words: Vec<u64>,
}

impl Bits {
    /// Inserts a number. Returns whether it was absent.
    pub(crate) fn insert(&mut self, number: usize) -> bool {
        let word = number / 64;
        let bit = 1 << (number % 64);
        if word >= self.words.len() {
            self.words.resize(word + 1, 0);
        }

        let absent = self.words[word] & bit == 0;
        self.words[word] |= bit;
        absent
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.words.is_empty()
    }

    /// Whether the set contains a number.
    pub(crate) fn contains(&self, number: usize) -> bool {
        self.word(number / 64) >> (number % 64) & 1 == 1
    }

    /// The numbers from 64 * `word` on, as bits; 0 beyond the end.
    pub(crate) fn word(&self, word: usize) -> u64 {
        self.words.get(word).copied().unwrap_or(0)
    }

    /// Moves all numbers of `other` into this set.
    pub(crate) fn absorb(&mut self, other: &mut Bits) {
        if self.words.len() < other.words.len() {
            self.words.resize(other.words.len(), 0);
        }
        for (mine, theirs) in self.words.iter_mut().zip(&other.words) {
            *mine |= theirs;
        }
        other.words.clear();
    }
}

/// The positions of the ones of a word, lowest first.
pub(crate) fn ones(mut word: u64) -> impl Iterator<Item = usize> {
    std::iter::from_fn(move || {
        if word == 0 {
            return None;
        }
        let number = word.trailing_zeros() as usize;

        // Clear the lowest one.
        word &= word - 1;
        Some(number)
    })
}
