//! Counters: every choice of the adds that may have happened.

use super::Past;
use super::reads::{final_reads, unread};
use super::requests::{binds, requests};

/// Of one final read: what was read, what has to be in it, and every sum of what else may be.
struct Sum {
    read: Option<i64>,
    must: Vec<i64>,
    others: Vec<i64>,
}

fn sums(past: &Past) -> Vec<Sum> {
    let adds: Vec<_> = requests(past).into_iter().filter(|add| add.f == "add" && add.may_be()).collect();
    let adds: Vec<_> = adds.iter().filter_map(|add| Some((add, add.part("delta").as_i64()?))).collect();
    let sum = |(asked, at, found): (usize, usize, &serde_json::Value)| {
        let (mut must, mut others) = (Vec::new(), vec![0]);
        for (add, delta) in adds.iter().filter(|(add, _)| add.asked < at) {
            if add.ok().is_some_and(|(ok, _)| ok < asked) && binds(past, add.node) {
                must.push(*delta);
            } else {
                others = others.iter().flat_map(|sum| [*sum, sum + delta]).collect();
            }
        }
        Sum { read: found.as_i64(), must, others }
    };
    final_reads(past).into_iter().map(sum).collect()
}

impl Sum {
    fn permits(&self, read: i64) -> bool {
        self.others.contains(&(read - self.must.iter().sum::<i64>()))
    }

    /// Whether nearly all adds would not be missed, or seen if they were counted twice.
    fn is_vague(&self) -> bool {
        let must: Vec<i64> = self.must.iter().copied().filter(|delta| *delta != 0).collect();
        let is_hidden = |read: i64, delta: i64| self.permits(read - delta) && self.permits(read + delta);
        let hidden = |read: i64| must.iter().filter(|delta| is_hidden(read, **delta)).count();
        self.read.is_some_and(|read| 10 * (must.len() - hidden(read)) < must.len())
    }
}

pub(super) fn counter_sums(past: &Past) -> Vec<Option<u16>> {
    let wrong = |sum: &Sum| !sum.read.is_some_and(|read| sum.permits(read));
    sums(past).iter().filter(|sum| wrong(sum)).map(|_| None).collect()
}

/// Whether nothing can be said though nothing is wrong.
pub(super) fn undecided(past: &Past) -> bool {
    unread(past) || sums(past).iter().any(Sum::is_vague)
}

/// The reads that returned a number: where they began and ended, and the number.
pub(super) fn reads(past: &Past) -> Vec<(usize, usize, i64)> {
    let reads = requests(past).into_iter().filter(|request| request.f == "read");
    reads.filter_map(|read| Some((read.asked, read.ok()?.0, read.ok()?.1["value"].as_i64()?))).collect()
}

pub(super) fn counter_bounds(past: &Past) -> Vec<Option<u16>> {
    let adds: Vec<_> = requests(past).into_iter().filter(|add| add.f == "add" && add.may_be()).collect();
    let is_outside = |(asked, at, read): &(usize, usize, i64)| {
        let mut sums = vec![0];
        for add in adds.iter().filter(|add| add.asked < *at) {
            let with = sums.iter().map(|sum| sum + add.part("delta").as_i64().unwrap_or(0));
            let is_due = add.ok().is_some_and(|(ok, _)| ok < *asked);
            sums = with.chain(sums.iter().copied().filter(|_| !is_due)).collect();
            sums.sort_unstable();
            sums.dedup();
        }
        sums.iter().all(|sum| sum < read) || sums.iter().all(|sum| sum > read)
    };
    reads(past).iter().filter(|read| is_outside(read)).map(|_| None).collect()
}
