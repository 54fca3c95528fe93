//! Checks that a real system ran the files of `--bin` and `--upgrade-to`. A script of its description may start another
//! file of the same name.

use std::io;
use std::path::PathBuf;

use anyhow::Result;
use nix::sys::inotify::{AddWatchFlags, Inotify};
use temblor_checkers::verdict::{Outcome, Verdict};

use crate::config::node_command::NodeCommand;
use crate::host::exit::usage;
use crate::host::inotify;
use crate::systems::program::searched;
use crate::systems::upgrade::VERSION;
use crate::testbed::images::is_image_file;

/// Watches whether anything opens or executes these files.
pub(super) struct BinWatch {
    /// The files of `--bin`, each with its watch, or the error with which the kernel refused one.
    old: Vec<(PathBuf, io::Result<Inotify>)>,
    /// The files of `--upgrade-to`.
    new: Vec<(PathBuf, io::Result<Inotify>)>,
}

impl BinWatch {
    pub(super) fn begin(command: &NodeCommand) -> Self {
        Self { old: watch_files(command), new: command.new_version().as_ref().map(watch_files).unwrap_or_default() }
    }

    /// A note on each file that the kernel has refused to watch.
    pub(super) fn refusals(&self) -> impl Iterator<Item = String> {
        self.old.iter().chain(&self.new).filter_map(|(file, watch)| {
            let error = watch.as_ref().err()?;
            Some(format!("failed to check that a node used {}: inotify: {error}", file.display()))
        })
    }

    /// Fails if a file has not been opened. The new ones count only if the run would pass as one with an upgrade.
    pub(super) fn check(&self, verdict: &Verdict) -> Result<()> {
        // `hits` counts the hits of each fault class, and upgrades have the class `VERSION`.
        let has_upgraded = verdict.counts.hits.get(VERSION).is_some_and(|hits| *hits > 0);
        let new = self.new.iter().filter(|_| has_upgraded && verdict.outcome == Outcome::Clean);

        // Reading a watch fails if it has no event, which means that nothing has opened its file.
        let is_unopened = |watch: &io::Result<Inotify>| watch.as_ref().is_ok_and(|watch| watch.read_events().is_err());
        match self.old.iter().chain(new).find(|(_, watch)| is_unopened(watch)) {
            Some((file, _)) => Err(usage(format!(
                "no node used {}, so this run did not test it; use the program in one of the description's \
                 commands, or let scripts find it in the PATH that they inherit",
                file.display()
            ))),
            None => Ok(()),
        }
    }
}

fn watch_files(version: &NodeCommand) -> Vec<(PathBuf, io::Result<Inotify>)> {
    let mut watches = Vec::new();
    for (_, file) in version.files() {
        // An image is opened before the run, and a daemon always starts from it.
        if !is_image_file(&file) {
            let watch = inotify::watch(&searched(&file), AddWatchFlags::IN_OPEN | AddWatchFlags::IN_ONESHOT);
            watches.push((file, watch));
        }
    }
    watches
}
