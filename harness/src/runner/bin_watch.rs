//! Evidence that a real system ran the files of `--bin` and `--upgrade-to`. A script of its description may start another file of the same name.

use std::path::PathBuf;

use anyhow::Result;
use nix::sys::inotify::{AddWatchFlags, InitFlags, Inotify};
use temblor_checkers::verdict::{Outcome, Verdict};

use crate::config::node_command::NodeCommand;
use crate::host::exit::usage;
use crate::systems::program::searched;
use crate::systems::upgrade::VERSION;
use crate::testbed::images::is_image_file;

/// Watches whether anything opens or executes these files.
pub(super) struct BinWatch {
    old: Vec<(PathBuf, Inotify)>,
    new: Vec<(PathBuf, Inotify)>,
}

impl BinWatch {
    /// Leaves out the files that the kernel refuses to watch.
    pub fn begin(command: &NodeCommand) -> Self {
        let watch = |file: PathBuf| {
            // An image is opened before the run, and a daemon always starts from it.
            (!is_image_file(&file)).then_some(())?;
            let inotify = Inotify::init(InitFlags::IN_NONBLOCK | InitFlags::IN_CLOEXEC).ok()?;
            inotify.add_watch(&searched(&file), AddWatchFlags::IN_OPEN | AddWatchFlags::IN_ONESHOT).ok()?;
            Some((file, inotify))
        };
        let watch_all =
            |version: &NodeCommand| version.files().into_iter().filter_map(|(_, file)| watch(file)).collect();
        Self { old: watch_all(command), new: command.new_version().as_ref().map(watch_all).unwrap_or_default() }
    }

    /// Fails if a file has not been opened. The new ones count only if the run would pass as one with an upgrade.
    pub fn check(&self, verdict: &Verdict) -> Result<()> {
        let has_upgraded = verdict.counts.bites.get(VERSION).is_some_and(|bites| *bites > 0);
        let new = self.new.iter().filter(|_| has_upgraded && verdict.outcome == Outcome::Clean);
        match self.old.iter().chain(new).find(|(_, inotify)| inotify.read_events().is_err()) {
            Some((file, _)) => Err(usage(format!(
                "no node used {}, so this run did not test it; use the program in one of the description's \
                 commands, or let scripts find it in the PATH that they inherit",
                file.display()
            ))),
            None => Ok(()),
        }
    }
}
