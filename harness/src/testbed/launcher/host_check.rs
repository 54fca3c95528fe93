//! Tests whether launchers work here, by trying each feature of the kernel that they need.

use std::path::Path;

use anyhow::{Context as _, Result, anyhow};
use nix::sys::ptrace::{self, Options};
use nix::sys::signal::{Signal, kill};

use super::Workspace;
use crate::host::containment::{Wait, fork, reap};
use crate::testbed::machines::{Refusal, examine_shared_localhost, try_contained};

/// Runs the test within a containment, as in a run. There must be no other thread.
pub(crate) fn examine_contained() -> Result<(), Refusal> {
    try_contained(|| examine().map_err(|error| Refusal::from_output(&format!("{error:#}"))))
}

fn examine() -> Result<()> {
    let Some(child) = fork()? else {
        loop {
            std::thread::park();
        }
    };
    let traced = ptrace::seize(child, Options::empty());
    kill(child, Signal::SIGKILL)?;
    reap(child, Wait::Block);
    traced.context("this user may not trace a child process")?;

    examine_shared_localhost().map_err(|refusal| anyhow!("{refusal}"))?;

    let scratch = tempfile::tempdir()?;
    let [logs, project] = ["logs", "project"].map(|name| Path::join(scratch.path(), name));
    std::fs::create_dir(&project)?;
    Workspace::create(&logs, &project).map(drop)
}
