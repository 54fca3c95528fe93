//! Random decisions without a random stream: each is a pure function of its inputs.
//!
//! Whether a frame is lost must not depend on the number of earlier frames; otherwise every shrinking step would change
//! all later decisions. So we hash the seed, the fault, the link, the frame key and its occurrence, and compare the
//! hash with a threshold, all in integers. The function must never change, because the histories of deterministic
//! executors depend on it. A test pins its values. The mixing step is the finaliser of SplitMix64 (Steele, Lea and
//! Flood 2014).

/// Mixes numbers into one. Each bit of the result depends on every bit of the input.
pub fn mix(seed: u64, parts: &[u64]) -> u64 {
    parts.iter().fold(finalise(seed), |state, part| finalise(state ^ finalise(*part)))
}

/// Hashes a string of bytes and its length.
pub fn of_bytes(bytes: &[u8]) -> u64 {
    let (chunks, rest) = bytes.as_chunks::<8>();
    let mut state = finalise(bytes.len() as u64);
    for chunk in chunks {
        let word = u64::from_le_bytes(*chunk);
        state = finalise(state ^ word);
    }
    let mut last = [0; 8];
    last[..rest.len()].copy_from_slice(rest);
    finalise(state ^ u64::from_le_bytes(last))
}

/// Whether an event with a probability of `ppm` millionths happens, given its hash.
pub fn happens(hash: u64, ppm: u32) -> bool {
    // The upper half of the product is the hash scaled to 0..1,000,000, without a division and with negligible bias.
    ((u128::from(hash) * 1_000_000) >> 64) < u128::from(ppm)
}

fn finalise(number: u64) -> u64 {
    let mut z = number.wrapping_add(0x9E37_79B9_7F4A_7C15);
    z = (z ^ (z >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
    z = (z ^ (z >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
    z ^ (z >> 31)
}

#[cfg(test)]
mod tests {
    use super::{happens, mix, of_bytes};

    #[test]
    fn the_function_is_fixed_for_ever() {
        assert_eq!(mix(0, &[]), 0xE220_A839_7B1D_CDAF);
        assert_eq!(mix(7, &[1, 2]), GOLDEN_MIX);
        assert_eq!(of_bytes(b"relay/17"), GOLDEN_BYTES);
    }

    const GOLDEN_MIX: u64 = 0xF239_3773_88B0_1D44;
    const GOLDEN_BYTES: u64 = 0x4F7E_2B26_CCE1_8CC6;

    #[test]
    fn order_and_length_count() {
        assert_ne!(mix(7, &[1, 2]), mix(7, &[2, 1]));
        assert_ne!(of_bytes(b"a"), of_bytes(b"a\0"));
    }

    #[test]
    fn a_chance_comes_to_pass_as_often_as_it_says() {
        for ppm in [0, 1_000, 200_000, 500_000, 999_000, 1_000_000] {
            let hits = (0..100_000).filter(|n| happens(mix(7, &[*n]), ppm)).count() as i64;
            let expected = i64::from(ppm) / 10;
            assert!((hits - expected).abs() <= 600, "{ppm}: {hits}");
        }
    }
}
