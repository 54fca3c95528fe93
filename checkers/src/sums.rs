//! Subset sums: which sums a selection of numbers can have. The checker of counters needs this, because any subset of
//! the adds without a reply may have taken effect.
//!
//! For small numbers, each sum is one bit, and adding a number shifts the bits. If that takes too long, we accept every
//! multiple of the common divisor between the least and the greatest sum. This may accept too many sums, but never too
//! few.

use std::collections::BTreeMap;

/// How many words may be shifted for one set of numbers.
const MAX_WORD_SHIFTS: u128 = 1 << 26;

/// The possible sums of a selection of numbers.
pub(crate) struct Sums {
    /// The least sum: all negative numbers.
    least: i128,
    greatest: i128,
    /// The greatest common divisor; 0 if all numbers are 0.
    divisor: i128,
    /// One bit per multiple of `divisor` from the least sum on; `None` if there are too many.
    bits: Option<Vec<u64>>,
}

impl Sums {
    /// The sums of these numbers, given with their counts.
    pub(crate) fn of(numbers: &BTreeMap<i64, u64>) -> Sums {
        let with_counts = || numbers.iter().map(|(number, count)| (i128::from(*number), i128::from(*count)));
        let least = with_counts().filter(|(number, _)| *number < 0).map(|(number, count)| number * count).sum();
        let greatest = with_counts().filter(|(number, _)| *number > 0).map(|(number, count)| number * count).sum();
        let divisor = with_counts().map(|(number, _)| number).fold(0, gcd);
        let mut sums = Sums { least, greatest, divisor, bits: None };
        // A number that occurs many times becomes a few steps, each of which a selection may take or leave. Starting
        // from the least sum, leaving out a negative number is the same as adding its absolute value.
        let steps: Vec<u128> = with_counts()
            .filter(|(number, _)| *number != 0)
            .flat_map(|(number, count)| {
                binary_parts(count.unsigned_abs()).map(move |part| part * number.unsigned_abs())
            })
            .map(|step| step / divisor.unsigned_abs())
            .collect();

        let words = steps.iter().sum::<u128>() / 64 + 1;
        if words.saturating_mul(steps.len() as u128 + 1) <= MAX_WORD_SHIFTS {
            let mut bits = vec![0; words as usize];
            bits[0] = 1;
            steps.iter().for_each(|step| add_optional_step(&mut bits, *step as usize));
            sums.bits = Some(bits);
        }
        sums
    }

    /// Whether some selection has this sum.
    pub(crate) fn has(&self, sum: i128) -> bool {
        if !(self.least..=self.greatest).contains(&sum) {
            return false;
        }
        let distance = sum - self.least;
        if self.divisor == 0 || distance % self.divisor != 0 {
            return distance == 0;
        }
        let step = (distance / self.divisor) as usize;
        self.bits.as_ref().is_none_or(|bits| bits[step / 64] >> (step % 64) & 1 == 1)
    }

    /// The least and the greatest sum.
    pub(crate) fn ends(&self) -> (i128, i128) {
        (self.least, self.greatest)
    }
}

/// Numbers whose subset sums are exactly 0 to `count`: 1, 2, 4, ..., and the rest.
fn binary_parts(count: u128) -> impl Iterator<Item = u128> {
    let mut left = count;
    let mut next = 1;
    std::iter::from_fn(move || {
        let part = next.min(left);
        left -= part;
        next *= 2;
        (part > 0).then_some(part)
    })
}

/// Adds an optional `step` to every sum.
fn add_optional_step(bits: &mut [u64], step: usize) {
    // Computes `bits |= bits << step`, from the highest word down.
    let words = step / 64;
    let rest = step % 64;
    for at in (words..bits.len()).rev() {
        let low = if rest > 0 && at > words { bits[at - words - 1] >> (64 - rest) } else { 0 };
        bits[at] |= bits[at - words] << rest | low;
    }
}

fn gcd(a: i128, b: i128) -> i128 {
    if b == 0 { a.abs() } else { gcd(b, a % b) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sums(numbers: &[i64]) -> Sums {
        let mut counts = BTreeMap::new();
        numbers.iter().for_each(|number| *counts.entry(*number).or_default() += 1);
        Sums::of(&counts)
    }

    #[test]
    fn every_choice_has_its_sum_and_no_other_sum_is_possible() {
        for numbers in [&[][..], &[0], &[3, 3, 3], &[-1, 5, 5, -7, 130], &[64, 128, -64, 1], &[6, -10, 6, 14, -4, 0, 2]]
        {
            let choices = 0..1_u32 << numbers.len();
            let sum = |choice: u32| (0..numbers.len()).filter(|at| choice >> at & 1 == 1).map(|at| numbers[at]).sum();
            let possible: std::collections::BTreeSet<i64> = choices.map(sum).collect();
            let sums = sums(numbers);
            for sum in -300..300 {
                assert_eq!(sums.has(i128::from(sum)), possible.contains(&sum), "{numbers:?} {sum}");
            }
        }
    }

    #[test]
    fn what_would_take_too_long_is_taken_for_possible_between_the_ends() {
        let sums = sums(&[i64::MAX, i64::MIN + 1, 7 * 1_000_003]);
        assert!(sums.has(0));
        assert!(!sums.has(i128::from(i64::MAX) + 7 * 1_000_003 + 1));
        assert!(!sums.has(1), "all of them are multiples of 7");
    }
}
