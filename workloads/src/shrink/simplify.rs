//! Simplifies the entries that the shrinker could not remove: shorter faults, rounder times and smaller requests.

use super::Shrinker;
use super::candidates::with_smaller_body;
use super::list::thin_out;
use crate::plan::{Kind, When, round};

/// Round times, us, the roundest first.
const ROUND_US: &[u64] = &[1_000_000, 100_000, 10_000, 1_000];

/// Simplifies the remaining entries.
pub(crate) fn simplify(shrinker: &mut Shrinker<'_>) {
    for index in 0..shrinker.best.faults.len() {
        shorten(shrinker, index);
        simplify_fault(shrinker, index);
        round_fault(shrinker, index);
    }
    for index in 0..shrinker.best.operations.len() {
        round_operation(shrinker, index);
    }

    // Drop the list of faults that the user requested, and the other details that don't matter.
    let mut plan = shrinker.best.clone();
    plan.requested.clear();
    shrinker.attempt(plan);
    heal_all_nodes(shrinker);
    remove_large_values(shrinker);
    smaller_bodies(shrinker);
}

/// Drops single operations from transactions.
fn smaller_bodies(shrinker: &mut Shrinker<'_>) {
    for number in shrinker.best.bodies.keys().copied().collect::<Vec<_>>() {
        while shrinker.goes_on()
            && with_smaller_body(&shrinker.best, number).into_iter().any(|smaller| shrinker.attempt(smaller))
        {}
    }
}

/// Makes large values small again.
fn remove_large_values(shrinker: &mut Shrinker<'_>) {
    thin_out(shrinker.best.sizes.len(), |range| {
        let mut plan = shrinker.best.clone();
        for number in shrinker.best.sizes.keys().take(range.end).skip(range.start) {
            plan.sizes.remove(number);
        }
        shrinker.attempt(plan);
        shrinker.best.sizes.len()
    });
}

/// Lets the heal reach all nodes, and lets all nodes get requests after it.
fn heal_all_nodes(shrinker: &mut Shrinker<'_>) {
    let mut plan = shrinker.best.clone();
    plan.faulty.clear();
    shrinker.attempt(plan);
    let mut plan = shrinker.best.clone();
    plan.unprobed.clear();
    shrinker.attempt(plan);
}

/// Lets a fault last until the heal, or halves its length as often as possible.
fn shorten(shrinker: &mut Shrinker<'_>, index: usize) {
    let mut endless = shrinker.best.clone();
    if endless.faults[index].for_us.take().is_some() {
        shrinker.attempt(endless);
    }
    // An action ends by itself; its length is only a time-out.
    if matches!(shrinker.best.faults[index].fault, Kind::Action { .. }) {
        return;
    }

    while let Some(for_us @ 2_000..) = shrinker.best.faults[index].for_us {
        let mut plan = shrinker.best.clone();
        plan.faults[index].for_us = Some(round(for_us / 2));
        if let Kind::LoseUnsynced { wait_us, .. } | Kind::PowerFailure { wait_us, .. } = &mut plan.faults[index].fault {
            *wait_us = (*wait_us).min(for_us / 4);
        }
        if !shrinker.attempt(plan) {
            return;
        }
    }
}

fn simplify_fault(shrinker: &mut Shrinker<'_>, index: usize) {
    let mut plan = shrinker.best.clone();
    plan.faults[index].fault.simplify();
    shrinker.attempt(plan);
}

fn round_fault(shrinker: &mut Shrinker<'_>, index: usize) {
    for when in rounder(&shrinker.best.faults[index].when) {
        let mut plan = shrinker.best.clone();
        plan.faults[index].when = when;
        if shrinker.attempt(plan) {
            return;
        }
    }
}

fn round_operation(shrinker: &mut Shrinker<'_>, index: usize) {
    for when in rounder(&shrinker.best.operations[index].when) {
        let mut plan = shrinker.best.clone();
        plan.operations[index].when = when;
        if shrinker.attempt(plan) {
            return;
        }
    }
}

/// Rounder forms of a trigger, the roundest first.
fn rounder(when: &When) -> Vec<When> {
    let rounded = |time_us: u64| {
        ROUND_US.iter().map(move |unit| time_us / unit * unit).filter(move |round_us| *round_us < time_us)
    };
    match when {
        When::AtUs(at_us) => rounded(*at_us).map(When::AtUs).collect(),
        When::After(anchor) => {
            let delayed = |delay_us| When::After(crate::plan::Anchor { delay_us, ..anchor.clone() });
            let mut delays: Vec<u64> = (anchor.delay_us > 0).then_some(0).into_iter().collect();
            delays.extend(rounded(anchor.delay_us).filter(|delay_us| *delay_us > 0));
            delays.into_iter().map(delayed).collect()
        }
    }
}
