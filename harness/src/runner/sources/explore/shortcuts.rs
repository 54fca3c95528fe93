//! When states are reopened by a shortcut. Only its OK counts: anything else is left to an ordinary start.

use std::sync::Mutex;
use std::sync::atomic::{AtomicI64, Ordering};

use anyhow::Result;
use temblor_checkers::check::check_typed;
use temblor_checkers::steps::TypedVerdict;

use super::states::State;
use super::{Store, Worker};
use crate::executor::processes::{ReplyCache, Setup, Shortcut};
use crate::runner::execution::header;

/// They are given up when so many more states have held only with an ordinary start than with a shortcut.
const MISSES_MAX: i64 = 6;

/// What all threads share.
#[derive(Debug)]
pub(super) struct Shortcuts {
    credit: AtomicI64,
    cache: Mutex<ReplyCache>,
}

impl Shortcuts {
    /// They suit a library whose replies and log are all that is judged, and whose machine keeps nothing but its data directory.
    pub fn of(store: &Store<'_>) -> Self {
        let is_plain = store
            .system
            .real()
            .is_some_and(|real| !real.description.has_tests() && real.description.antithesis.is_none());
        let is_suited =
            is_plain && store.is_library() && store.system.node_names(1).len() == 1 && store.launch.images().is_empty();
        Self {
            credit: AtomicI64::new(if store.shortcuts && is_suited { MISSES_MAX } else { 0 }),
            cache: Mutex::default(),
        }
    }

    pub fn are_used(&self) -> bool {
        self.credit.load(Ordering::Relaxed) > 0
    }

    /// Counts a state that has held.
    pub fn count(&self, by_shortcut: bool) {
        self.credit.fetch_add(if by_shortcut { 1 } else { -1 }, Ordering::Relaxed);
    }
}

impl Worker<'_, '_> {
    /// The verdict of a state, and whether its replies were known; `None` if no shortcut led to one.
    pub(super) fn by_shortcut(&mut self, state: &State) -> Result<Option<(TypedVerdict, bool)>> {
        let (trials, shortcuts) = (&self.explorer.trials, &self.explorer.shortcuts);
        if !shortcuts.are_used() {
            return Ok(None);
        }
        let (plan, continuation) = (&state.plan(), self.hastily(state));
        let (order, Store { system, launch, init_timeout_us, .. }) = (trials.order(plan), trials.store);
        let header = &header(&order)?;
        if header.checker.is_some() {
            return Ok(None);
        }
        let (shortcut, folder) = match &mut self.shortcut {
            Some(both) => both,
            none => none.insert((Shortcut::default(), trials.run_folder()?)),
        };
        let setup = Setup {
            plan,
            header,
            launch,
            folder,
            bound_ms: system.bound_ms(plan),
            init_timeout_us,
            interrupts: self.interrupts,
        };
        let history = shortcut.history(&setup, &continuation, &shortcuts.cache);
        Ok(history.and_then(|(history, is_cached)| Some((check_typed(|| Ok(&history[..]), order.options).ok()?, is_cached))))
    }
}
