//! Shortcuts: reopening a crash state on a reused machine, without an ordinary start.
//!
//! A shortcut is only trusted if the state passes. After any other result, the state is reopened with an ordinary
//! start. Shortcuts are switched off if they keep failing for states that an ordinary start passes.

use std::sync::Mutex;
use std::sync::atomic::{AtomicI64, Ordering};

use anyhow::Result;
use temblor_checkers::check::check;
use temblor_checkers::verdict::Verdict;

use super::runs::outcome;
use super::states::CrashState;
use super::{Store, Worker};
use crate::executor::processes::{ReplyCache, Setup, Shortcut};
use crate::runner::engine::outcome::RunOutcome;
use crate::runner::execution::header;
use crate::store::folder::RunFolder;

/// Shortcuts are given up once their misses outnumber their hits by this much.
const MISSES_MAX: i64 = 6;

/// The state of shortcuts that all threads share.
#[derive(Debug)]
pub(super) struct Shortcuts {
    /// Shortcuts are used while this is positive. Each hit adds 1, and each miss takes 1 away.
    credit: AtomicI64,
    cache: Mutex<ReplyCache>,
}

/// The machine that one thread reuses for its shortcuts.
pub(super) struct ReusedMachine {
    pub shortcut: Shortcut,
    pub folder: RunFolder,
}

/// The result of reopening a state by a shortcut.
pub(super) struct ShortcutResult {
    pub verdict: Verdict,
    /// Whether the store's replies came from the cache.
    pub is_cached: bool,
}

impl ShortcutResult {
    pub(crate) fn has_passed(&self) -> bool {
        outcome(&self.verdict) == RunOutcome::Ok
    }
}

impl Shortcuts {
    /// Enables shortcuts if they suit the store: a library that is judged only by its replies and its log, and whose
    /// machine keeps nothing but its data directory.
    pub(super) fn of(store: &Store<'_>) -> Self {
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

    pub(crate) fn are_used(&self) -> bool {
        self.credit.load(Ordering::Relaxed) > 0
    }

    /// Counts a state that passed by a shortcut.
    pub(crate) fn count_hit(&self) {
        self.credit.fetch_add(1, Ordering::Relaxed);
    }

    /// Counts a state that passed only with an ordinary start.
    pub(crate) fn count_miss(&self) {
        self.credit.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Worker<'_, '_> {
    /// Reopens a state by a shortcut. Returns `None` if shortcuts are off or gave no verdict.
    pub(super) fn try_shortcut(&mut self, state: &CrashState) -> Result<Option<ShortcutResult>> {
        let runner = &self.explorer.runner;
        let shortcuts = &self.explorer.shortcuts;
        if !shortcuts.are_used() {
            return Ok(None);
        }
        let plan = &state.plan();
        let continuation = self.short_timeout_continuation(state);
        let spec = runner.spec(plan);
        let Store { system, launch, init_timeout_us, .. } = runner.store;

        // A custom checker needs the files of an ordinary run.
        let header = &header(&spec)?;
        if header.checker.is_some() {
            return Ok(None);
        }

        let ReusedMachine { shortcut, folder } = match &mut self.machine {
            Some(machine) => machine,
            empty => empty.insert(ReusedMachine { shortcut: Shortcut::default(), folder: runner.run_folder()? }),
        };
        let setup = Setup {
            plan,
            header,
            launch,
            folder,
            bound_ms: system.bound_ms(plan),
            init_timeout_us,
            interrupts: &self.slot.interrupts,
        };
        let reopened = self.slot.beside_runs(|| shortcut.history(&setup, &continuation, &shortcuts.cache));
        let Some((history, is_cached)) = reopened else {
            return Ok(None);
        };
        let verdict = check(|| Ok(&history[..]), spec.options).ok();
        Ok(verdict.map(|verdict| ShortcutResult { verdict, is_cached }))
    }
}
