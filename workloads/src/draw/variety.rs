//! Variety: what a search draws beside the faults: how many nodes, what clients do, for how long and how often.
//!
//! A mistake may need four nodes, a burst that is longer than a window, or a run that is over soon, so that another can follow. Nobody knows
//! beforehand, so a search has all of it. For a single run, the user chooses these.

use super::{Wishes, log_uniform};
use crate::chance::mix;
use crate::generator::Generator;
use crate::plan::Ask;
use crate::workloads;

/// Sets these draws apart from all others.
const VARIETY: u64 = 0x56_41_52_49_45_54_59;
/// Sizes of clusters; small ones are quick, and show most.
const SIZES: &[usize] = &[3, 3, 3, 3, 4, 4, 5, 5, 5, 5, 6, 7];
/// The shortest and the longest main phase, us.
const LENGTH_US: (u64, u64) = (400_000, 4_000_000);
/// The fewest and the most requests of a run.
const REQUESTS: (u64, u64) = (8, 250);
/// The delay of slow links, against time-outs of 25 to 300 ms.
const LATENCY_US: (u64, u64) = (1_000, 50_000);
/// A statistic needs as many messages as this, and a run without faults now and then.
const STATISTIC: (u64, u32) = (3_000_000, 200);
const CALM_STATISTIC: u32 = 3;

/// The nodes of a run, and what its plan is drawn from, as a function of the seed.
pub fn vary(asks: Ask, is_statistic: bool, seed: u64) -> (Vec<String>, Wishes) {
    let mut chance = Generator::new(mix(seed, &[VARIETY]));
    let size = SIZES[chance.random_range(0..SIZES.len())];
    let nodes = (1..=size).map(|number| format!("n{number}")).collect();
    let workloads: Vec<_> = workloads::of(asks).collect();
    let workload = workloads[chance.random_range(0..workloads.len())].name.to_owned();
    let length_us = log_uniform(&mut chance, LENGTH_US.0, LENGTH_US.1);
    let requests = log_uniform(&mut chance, REQUESTS.0, REQUESTS.1);
    let mut wishes = Wishes {
        workload,
        length_us,
        rate: u32::try_from((requests * 1_000_000).div_ceil(length_us)).expect("a few hundred in a moment"),
        chain_depth: chance.random_range(1..=6),
        burst_size: u32::try_from(log_uniform(&mut chance, 2, 128)).expect("a small number"),
        ..Wishes::default()
    };
    if chance.random_range(0..3) == 0 {
        wishes.latency_us = log_uniform(&mut chance, LATENCY_US.0, LATENCY_US.1);
    }
    if is_statistic {
        (wishes.length_us, wishes.rate, wishes.latency_us) = (STATISTIC.0, STATISTIC.1, 0);
        if chance.random_range(0..CALM_STATISTIC) == 0 {
            wishes.nemesis = vec!["none".to_owned()];
        }
    }
    (nodes, wishes)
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
        let workloads: BTreeSet<&str> = drawn.iter().map(|(_, wishes)| wishes.workload.as_str()).collect();
        assert_eq!(workloads.len(), 3);
        let short = drawn.iter().filter(|(_, wishes)| wishes.length_us < 1_000_000).count();
        assert!((60..200).contains(&short), "{short}");
        assert_eq!(vary(Ask::Broadcast, false, 7), drawn[7]);
    }
}
