//! Collects the programming errors in a run's logs, apart from those that a failure of the run already shows.
//!
//! Each node's latest error stays in its `last_logged_error`, because an exit may follow whose witness quotes it.
//! Earlier ones move to `logged_errors`, which `run.json` lists.

use temblor_checkers::status::FATAL_WITHIN_NS;

use super::Nodes;

use crate::run::state::Run;
use crate::store::logged_errors::{LoggedError, LoggedErrors};
use crate::systems::daemons::ForbiddenMatch;

impl Nodes {
    /// Records an error from a node's logs.
    pub(in crate::run) fn handle_logged_error(&mut self, node: usize, error: LoggedError, run: &Run<'_>) {
        // The latest error is held back, because its program may be dying of it.
        if let Some((earlier, _)) = self.states[node].last_logged_error.replace((error, run.now_ns)) {
            self.logged_errors.add(earlier);
        }
    }

    /// Drops the error that a program logged right before an exit that is a violation. The witness quotes it.
    pub(super) fn drop_error_behind_exit(&mut self, node: usize, daemon: Option<&str>, run: &Run<'_>) {
        let now_ns = run.now_ns;
        self.states[node].last_logged_error.take_if(|(error, logged_ns)| {
            error.process == daemon.unwrap_or(ForbiddenMatch::ADAPTER)
                && now_ns.saturating_sub(*logged_ns) <= FATAL_WITHIN_NS
        });
    }

    /// All errors, including those that are still held back.
    pub(in crate::run) fn all_logged_errors(&self) -> LoggedErrors {
        let mut all = self.logged_errors.clone();
        for (error, _) in self.states.iter().filter_map(|node| node.last_logged_error.as_ref()) {
            all.add(error.clone());
        }
        all
    }
}
