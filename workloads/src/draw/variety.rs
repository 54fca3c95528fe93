//! Draws what a search varies besides the faults: the number of nodes, the workload, the length and the rate.
//!
//! A bug may need four nodes or a burst that is longer than a window, and short runs leave time for more. Nobody knows
//! beforehand, so a search tries all of these. For a single run, the user chooses them.

use super::Wishes;
use crate::chance::mix;
use crate::generator::Generator;
use crate::plan::Ask;
use crate::workloads;

/// Salts the seed for these draws.
const SALT: u64 = 0x56_41_52_49_45_54_59;
/// The sizes of clusters. Small ones are quick, and show most bugs.
const SIZES: &[usize] = &[3, 3, 3, 3, 4, 4, 5, 5, 5, 5, 6, 7];
/// The shortest and the longest main phase, us.
const LENGTH_US: (u64, u64) = (400_000, 4_000_000);
/// The fewest and the most requests of a run.
const REQUESTS: (u64, u64) = (8, 250);
/// The delay of slow links, against time-outs of 25 to 300 ms.
const LATENCY_US: (u64, u64) = (1_000, 50_000);
/// The length and the rate of a run for a statistical property, which needs many messages.
const STATISTIC_LENGTH_US: u64 = 3_000_000;
const STATISTIC_RATE: u32 = 200;
/// One run in this many for a statistical property is fault-free.
const RUNS_PER_FAULT_FREE: u32 = 3;

/// Draws the nodes of a run and the options for its plan from the seed.
pub fn vary(asks: Ask, is_statistic: bool, seed: u64) -> (Vec<String>, Wishes) {
    let mut rng = Generator::new(mix(seed, &[SALT]));
    let size = SIZES[rng.random_range(0..SIZES.len())];
    let nodes = (1..=size).map(|number| format!("n{number}")).collect();
    let workloads: Vec<_> = workloads::of(asks).collect();

    let workload = workloads[rng.random_range(0..workloads.len())].name.to_owned();
    let length_us = rng.log_uniform(LENGTH_US.0, LENGTH_US.1);
    let requests = rng.log_uniform(REQUESTS.0, REQUESTS.1);
    let mut options = Wishes {
        workload,
        length_us,
        rate: u32::try_from((requests * 1_000_000).div_ceil(length_us)).expect("a few hundred in a moment"),
        chain_depth: rng.random_range(1..=6),
        burst_size: u32::try_from(rng.log_uniform(2, 128)).expect("a small number"),
        ..Wishes::default()
    };

    if rng.random_range(0..3) == 0 {
        options.latency_us = rng.log_uniform(LATENCY_US.0, LATENCY_US.1);
    }

    if is_statistic {
        options.length_us = STATISTIC_LENGTH_US;
        options.rate = STATISTIC_RATE;
        options.latency_us = 0;
        if rng.random_range(0..RUNS_PER_FAULT_FREE) == 0 {
            options.nemesis = vec!["none".to_owned()];
        }
    }
    (nodes, options)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::vary;
    use crate::plan::Ask;

    #[test]
    fn a_search_has_all_sizes_all_workloads_short_runs_and_long_ones() {
        let drawn: Vec<_> = (0..300).map(|seed| vary(Ask::Broadcast, false, seed)).collect();
        let sizes: BTreeSet<usize> = drawn.iter().map(|(nodes, _)| nodes.len()).collect();
        assert_eq!(sizes, (3..=7).collect());
        let workloads: BTreeSet<&str> = drawn.iter().map(|(_, options)| options.workload.as_str()).collect();
        assert_eq!(workloads.len(), 3);
        let short = drawn.iter().filter(|(_, options)| options.length_us < 1_000_000).count();
        assert!((60..200).contains(&short), "{short}");
        assert_eq!(vary(Ask::Broadcast, false, 7), drawn[7]);
    }
}
